"""The operations of the store, one row each: its opcode, its properties, and the functions that implement it.

A request becomes an operation, and the log holds the operations that write. An opcode never changes its meaning: a new
command, or a new option with another effect, gets a row with `level=` the level that no release has yet.
spec/formats.py has the layout, and types/ the rows for collections.
"""

from .properties import *
from .types import OPERATIONS as _OF_TYPES
from .types import hashes, opcodes_of, sets, sorted_sets, storing_first, streams

# strings
OP_GET = row(1, READS, GIVES_VALUE)
OP_MGET = row(2, READS, SEVERAL_ITEMS, GIVES_VALUE)
OP_STRLEN = row(4, READS)
OP_GETRANGE = row(8, READS, ON_RANGE, GIVES_VALUE, handled="getrange")
OP_LCS = row(9, READS, SEVERAL_ITEMS, TAKES_LONG, handled="lcs", cost="lcs")
OP_SET = row(16, WRITES, NEEDS_MEMORY)
OP_SETNX = row(17, WRITES, NEEDS_MEMORY, NEEDS_ABSENCE, run="msetnx")
OP_MSET = row(18, WRITES, SEVERAL_ITEMS, NEEDS_MEMORY)
OP_MSETNX = row(19, WRITES, SEVERAL_ITEMS, NEEDS_MEMORY)
OP_INCRBY = row(21, WRITES, NEEDS_MEMORY)
OP_APPEND = row(22, WRITES, TAKES_LONG, NEEDS_MEMORY, APPENDS)
OP_GETDEL = row(25, WRITES, GIVES_VALUE)
OP_GETEX = row(26, WRITES, GIVES_VALUE)
OP_SETRANGE = row(28, WRITES, TAKES_LONG, NEEDS_MEMORY, FILLS, length="setrange")
OP_INCRBYFLOAT = row(29, WRITES, GIVES_VALUE, NEEDS_MEMORY, handled="incrbyfloat", cost="incrbyfloat")
OP_DELIFEQ = row(36, WRITES, level=2)
OP_MSETEX = row(39, WRITES, SEVERAL_ITEMS, NEEDS_MEMORY, level=3)

# conditions: the value of OP_SET_IF is the size of the operand in 4 bytes, the operand, and the new value
OP_SET_IF = row(37, WRITES, GIVES_VALUE, NEEDS_MEMORY, level=3)
OP_DELEX = row(38, WRITES, TAKES_LONG, level=3)
OP_XXH3 = row(43, READS, TAKES_LONG, level=3)

# increx: the value is the increment, the lower bound and the upper one, as texts with a space after the first two
OP_INCREX = row(40, WRITES, NEEDS_MEMORY, level=3)
OP_INCREXFLOAT = row(41, WRITES, GIVES_VALUE, NEEDS_MEMORY, level=3, handled="increxfloat", cost="increxfloat")

# bits
OP_BITCOUNT = row(10, READS, ON_RANGE, TAKES_LONG)
OP_BITPOS = row(11, READS, ON_RANGE, TAKES_LONG)
OP_BITFIELD_RO = row(12, READS, check="bitfield", cost="bitfield")
OP_BITOP = row(30, WRITES, SEVERAL_ITEMS, TAKES_LONG, NEEDS_MEMORY, COPIES)
OP_BITOP_MORE = row(42, WRITES, SEVERAL_ITEMS, TAKES_LONG, NEEDS_MEMORY, COPIES, level=3, run="bitop")
OP_BITFIELD = row(31, WRITES, TAKES_LONG, NEEDS_MEMORY, FILLS, check="bitfield", length="bitfield", cost="bitfield")

# keys
OP_EXISTS = row(3, READS, SEVERAL_ITEMS)
OP_TYPE = row(5, READS)
OP_TTL = row(6, READS, check="ttl")
OP_DEL = row(20, WRITES, SEVERAL_ITEMS)
OP_EXPIRE = row(23, WRITES)
OP_PERSIST = row(24, WRITES, KEEPS_LENGTH)
OP_COPY = row(32, WRITES, SEVERAL_ITEMS, TO_DATABASE, TAKES_LONG, NEEDS_MEMORY, COPIES)
OP_RENAME = row(33, WRITES, SEVERAL_ITEMS, TAKES_LONG, COPIES)
OP_MOVE = row(34, WRITES, TO_DATABASE, TAKES_LONG, COPIES)

# databases
OP_DBSIZE = row(7, READS, NO_ITEMS, ON_ALL_KEYS)
OP_FLUSH = row(27, WRITES, NO_ITEMS, EMPTIES)
OP_SWAPDB = row(35, WRITES, NO_ITEMS, TO_DATABASE, LENGTHENS, EMPTIES, check="swapdb")

# feed
OP_CURSOR = row(60, WRITES, NO_ITEMS, level=2)
OP_STOPCHANGES = row(61, WRITES, NO_ITEMS, level=2)

# scan: the item of SCAN and KEYS has a pattern in place of a key
OP_SCAN = row(64, READS, KEYLESS, ON_ALL_KEYS, TAKES_LONG, DUE_TAKES_LONG, VARYING, bound="listing", handled="listing")
OP_KEYS = row(65, READS, KEYLESS, ON_ALL_KEYS, TAKES_LONG, VARYING, bound="listing", handled="listing")
OP_RANDOMKEY = row(66, READS, NO_ITEMS, ON_ALL_KEYS, TAKES_LONG, VARYING, bound="listing", handled="listing")

# dump
OP_RESTORE = row(48, WRITES, NEEDS_MEMORY)
OP_DUMP = row(68, READS, GIVES_VALUE, visits="all")
OP_MISTAKE = row(69, READS)

# debug
OP_DIGEST = row(13, READS, SEVERAL_ITEMS, GIVES_VALUE, TAKES_LONG)
OP_OBJECT = row(67, READS, VARYING)

# multiop
OP_MULTIOP = row(49, WRITES, MULTIOPS, GIVES_VALUE)
OP_MULTIOP_RO = row(70, READS, MULTIOPS, run="multiop")
OP_TEST = row(71, READS, TESTS, TAKES_LONG, check="test")
OP_VERSION = row(72, READS, TAKES_LONG)
OP_EPOCH = row(73, READS, NO_ITEMS)

# sessions
OP_SESSION = row(50, WRITES, SESSIONS, GIVES_VALUE)
OP_SESSION_OPEN = row(51, WRITES, NO_ITEMS, SESSIONS)
OP_SESSION_CLOSE = row(52, WRITES, KEYLESS, SESSIONS)

# users: the item has their table (rights.py), and `arg` is the revision that it replaces
OP_USERS = row(53, WRITES, KEYLESS, level=2)

# evict: an item has a key, its version and its database. `arg` is the revision of the settings that chose them
OP_EVICT = row(59, WRITES, KEYLESS, SEVERAL_ITEMS, level=3)

# follow: the item has the expected position, and the new one
OP_FOLLOW = row(208, WRITES, KEYLESS, GIVES_VALUE, level=3, bound="follow")

# cluster: a step of spec/cluster.py. For STEP_KEYS, `arg` is the number of keys
OP_CLUSTER = row(62, WRITES, KEYLESS, level=3, check="cluster")

# clock: `arg` is the new clock offset, in ms
OP_CLOCK = row(209, WRITES, NO_ITEMS, level=4, check="clock")
CLOCK_LAG = 1  # flag, from LEVEL_LAG on: `arg` is the bound of a lag, for an epoch that began below that level

# scripts: the keys of OP_SCRIPT are the words of its request. OP_REPLY gives a session the reply that it must keep
OP_SCRIPT = row(54, WRITES, KEYLESS, SEVERAL_ITEMS, SCRIPTS, level=2)
OP_CATALOG = row(55, WRITES, KEYLESS, NEEDS_MEMORY, level=2, check="catalog")
OP_REPLY = row(56, WRITES, KEYLESS, GIVES_VALUE, level=2, run="literal", bound="literal")

# publish: the item has a channel and a message
OP_PUBLISH = row(58, READS, KEYLESS, VARYING, PUBLISHES, level=2)

# connection
OP_LITERAL = row(74, READS, KEYLESS, bound="literal")
# Only at the end of a log entry: the key of each item is a MarkRecord or a ProxyRecord.
OP_MARKS = row(57, READS, KEYLESS, SEVERAL_ITEMS, level=3, run="literal", bound="literal")

globals().update(_OF_TYPES)

# What follows from the rows.
NAMES = {opcode: name[3:].lower() for name, opcode in [*globals().items()] if name.startswith("OP_")}
FUNCTIONS["run"] = NAMES | FUNCTIONS["run"]
KEYLESS |= NO_ITEMS
LENGTHENS |= COPIES | MOVES | FILLS | APPENDS
IN_PLACE = FILLS | APPENDS
KEEPS_LENGTH |= IN_PLACE
CONTAINERS = MULTIOPS | {OP_SESSION}
ENDS_ENTRY = {OP_MARKS}
OF_HOST = {OP_CLUSTER, OP_CLOCK}  # no request encodes them: they end a batch
PARTS = (READS | WRITES) - CONTAINERS - SESSIONS - TESTS - ENDS_ENTRY - OF_HOST  # in the two lists of a MultiOp
IN_MARKS = PARTS & READS | {OP_MULTIOP_RO}
IN_SESSION = WRITES - SESSIONS - OF_HOST
# What may use the last part of a full log (LEFT_BY_WRITES). A session's requests count as what they contain.
FLUSHES = {OP_FLUSH}
DELETES = {OP_DEL, OP_SESSION_OPEN, OP_SESSION_CLOSE}
BRINGS_NO_RELIEF = WRITES - FLUSHES - DELETES - CONTAINERS - {OP_SCRIPT, OP_CATALOG, OP_REPLY}
SWAPS = {OP_SWAPDB}
REPLAYED = WRITES - CONTAINERS - KEYLESS  # by a cell that gets their slot
CHANGES_KEYS = REPLAYED | FLUSHES | SWAPS
ON_OWN_KEYS = PARTS - KEYLESS - ON_OTHER_KEYS  # the slots of their items alone decide whether a cell executes them
ON_MEMBERS = WORDS - opcodes_of("hyperloglog")  # whose values are strings
VISITS = set(FUNCTIONS["visits"])
BY_WORDS = {opcode for opcode, name in FUNCTIONS["visits"].items() if name == "words"}
REVISITS = opcodes_of("generic")  # SORT takes several steps for each member
_ON_SCORES = opcodes_of("sorted-set") | opcodes_of("geo")
_LOOKING_UP = {hashes.OP_RANDOM_MEMBERS, sets.OP_SCOMBINE, sets.OP_SINTERCARD}
# A member takes about as long as a change of one. A list loses a range of members at once.
SLOW_VISITS = VISITS & (WRITES - opcodes_of("list") | _ON_SCORES | _LOOKING_UP)
_ON_DEADLINES = {hashes.OP_HEXPIRE, hashes.OP_HPERSIST, hashes.OP_HGETDEL, hashes.OP_HGETEX, hashes.OP_HSETEX}
# Each word is a member that is searched.
SEARCHES_EACH = BY_WORDS | _ON_DEADLINES | {
    hashes.OP_MEMBERS_DELETE, sets.OP_SADD, sets.OP_SMISMEMBER, sorted_sets.OP_ZREM, streams.OP_XDEL, streams.OP_XACK,
    streams.OP_XDELEX, streams.OP_XACKDEL, hashes.OP_HTTL}
PUTS_MEMBER = {_OF_TYPES[name] for name in ("OP_HSET", "OP_SADD", "OP_ZADD")}  # worth a prefetch
# These may return the entries of streams, which take up to a template more room in a reply.
GIVES_ENTRIES = {
    OP_DUMP, streams.OP_XRANGE, streams.OP_XREAD, streams.OP_XREADGROUP, streams.OP_XREADGROUP_CLAIM, streams.OP_XCLAIM,
    streams.OP_XAUTOCLAIM, streams.OP_XINFO_STREAM}
# The keys of pending entries share their prefix, so each comparison of a search goes down to a leaf.
ON_PENDING = {streams.OP_XACK, streams.OP_XACKDEL, streams.OP_XNACK}
IN_TWO_ORDERS = _ON_SCORES | _ON_DEADLINES | ON_PENDING  # a member is in two trees, or has numbers to convert
DROPS_DEADLINES = {hashes.OP_MEMBERS_DELETE, hashes.OP_HSET}  # of fields, each of which is in two more places
STORES_FIRST = COPIES & storing_first()  # the others of COPIES and MOVES give their last key the members
# After these a collection may have more members.
GAINS = (ON_MEMBERS & (NEEDS_MEMORY | MOVES)) | REGROUPS | {OP_COPY, OP_RENAME, OP_MOVE}
GIVES_VALUE |= VISITS
# These writes visit many members, but only reply with a number or an id.
GIVES_NUMBER = STORES_FIRST | {
    _OF_TYPES[f"OP_{name}"]
    for name in "LINSERT LREM ZREMRANGE XGROUP_DELCONSUMER XADD_REFS XTRIM_REFS XNACK GEORADIUSSTORE SORTSTORE".split()}
TAKES_LONG |= {opcode for opcode in ON_MEMBERS & VISITS & READS if FUNCTIONS["visits"][opcode] not in ("one", "words")}
GROWS = LENGTHENS | GAINS
MAKES_REAL = {OP_INCRBYFLOAT, OP_INCREXFLOAT}  # its value may be longer than the operation, up to REAL_BYTES_MAX
REPLACES = {OP_DEL, OP_SET, OP_MSET}  # without FLAG_NX and FLAG_GET, nothing is left of the values of its keys
PIECEWISE = {OP_BITFIELD_RO, OP_GETRANGE, OP_STRLEN, OP_EXISTS, OP_TYPE, OP_TTL}  # reads at most some bytes of a string
ON_PREFIX = {OP_TEST, OP_VERSION}  # of a long string it reads no more bytes than its item has
MAY_OUTGROW = CONTAINERS | {sorted_sets.OP_ZREMRANGE}  # its own limits don't keep it within HANDLED_BYTES_MAX
# Only strings and the values of hashes may be large: a pop must be able to deliver any member, and a script to hold it.
TAKES_LARGE = {
    OP_SET, OP_SETNX, OP_SET_IF, OP_MSET, OP_MSETNX, OP_MSETEX, OP_APPEND, OP_SETRANGE, OP_RESTORE, hashes.OP_HSET,
    hashes.OP_HSETNX, hashes.OP_HSETEX, _OF_TYPES["OP_RESTORE_WORDS"], _OF_TYPES["OP_RESTORE_FIELDS"]}
LIMITS_SUM = {OP_MGET, OP_DIGEST, OP_BITOP, OP_BITOP_MORE}  # refuses values of more than REPLY_BYTES_MAX in all
# As in Redis, these are no use of a key, for eviction. The parts of a container count by themselves.
IS_NO_USE = CONTAINERS | {OP_EXISTS, OP_TYPE, OP_TTL, OP_OBJECT, OP_DIGEST, OP_TEST, OP_VERSION}
ON_HISTORY = {OP_CURSOR, OP_STOPCHANGES}  # the copies know nothing of the history of changes
SETS_TABLE = {OP_USERS}  # and with it perhaps another fsync policy
ENDS_SCRIPTS = ON_HISTORY | {OP_FOLLOW, OP_USERS, OP_EVICT}  # the copies can't show the whole effect to a later script
MULTIPLIES = NEEDS_MEMORY & (LENGTHENS - APPENDS - MOVES)  # may need far more memory than the request has bytes

# The `arg` of OP_GET, OP_BITCOUNT and OP_BITPOS: a deferred error in the request, which is reported only if the key
# exists. OP_MISTAKE always reports it, except that with FLAG_NX a key that exists is the error.
MISTAKE_INTEGER = 1
MISTAKE_TIME = 2
MISTAKE_SYNTAX = 3
MISTAKE_TTL = 4
MISTAKE_DUMP = 5
MISTAKE_DATA = 6
MISTAKE_LENGTH = 7

FLAG_NX = 1  # SET: only if the key is missing. MSET: only those keys. EXPIRE: only if it has no deadline
FLAG_XX = 2  # SET: only if the key is present. EXPIRE: only if it has a deadline
FLAG_GT = 4  # EXPIRE: only to a later deadline
FLAG_LT = 8  # EXPIRE: only to an earlier deadline
FLAG_GET = 16  # SET: reply with the old value
FLAG_KEEP = 32  # SET: keep the deadline
FLAG_RELATIVE = 64  # `arg` is a time to live in ms from the log time when it is applied
FLAG_ABSOLUTE = 128  # `arg` is a deadline in wall clock ms. TTL: the reply is the deadline, not the time left

# Other flags of single operations.
LCS_LEN = 1  # reply with the length only
LCS_IDX = 2  # reply with the ranges that match
LCS_WITHMATCHLEN = 4  # reply with the length of each range, too
BITS_UNIT = 1  # BITCOUNT, BITPOS: the range is one of bits, not of bytes
BITS_ONES = 2  # BITPOS: look for a one, not for a zero
BITS_OPEN = 4  # BITPOS: zeros follow the value
BITOP_AND = 0
BITOP_OR = 1
BITOP_XOR = 2
BITOP_NOT = 3
EXISTS_USES = 1  # EXISTS: it is TOUCH
BITOP_DIFF = 4  # these four are of OP_BITOP_MORE
BITOP_DIFF1 = 5
BITOP_ANDOR = 6
BITOP_ONE = 7
IF_NOT = 4  # SET_IF, DELEX: the value must differ from the operand
IF_DIGEST = 8  # SET_IF, DELEX: the operand is a digest
IF_UNKNOWN = 16  # DELEX: there is no such condition, which is an error only if the key exists
INCREX_ENX = 1  # a key that has a deadline keeps it. With neither FLAG_KEEP nor a time, it loses it
INCREX_SATURATE = 2
PUBLISH_SHARD = 1  # PUBLISH: to a shard channel
PUBLISH_RELAYED = 2  # PUBLISH: it comes from another cell of the cluster
FLUSH_ALL = 1  # FLUSH: all databases
FIELD_ALONE = 1  # BITFIELD: reply with the only result, not with an array
SCAN_OTHERS = 1  # SCAN: no strings
SCAN_TYPE_AT = 1  # SCAN: the bit at which the wanted type begins, unless all flags are 0
OBJECT_ENCODING = 0
OBJECT_REFCOUNT = 1
OBJECT_IDLETIME = 2
OBJECT_FREQ = 3
OBJECT_MEMORY = 4  # MEMORY USAGE
OBJECT_ALL = 5  # DEBUG OBJECT
OBJECT_LENGTHS = 6  # DEBUG SDSLEN

SESSION_RESP3 = 1  # SESSION: the reply is one of RESP3, not of RESP2
SESSION_ONCE = 2  # SESSION: its client sends no second copy; from LEVEL_SETTLING on
MULTIOP_PLAIN = 1  # MULTIOP: reply as EXEC does: only what the operations reply, or null if a test failed
MULTIOP_PIPELINED = 2  # or: no command runs behind one that a limit refuses, and each script has its own TIME
CATALOG_PUT = 0
CATALOG_DELETE = 1
CATALOG_CLEAR = 2
SCRIPT_CHANGES = 4  # it changes libraries, so its user needs the category "write"
SCRIPT_READS = 8  # it is one of the _RO forms

# The flags of TEST: the results that pass, and what is compared. By default that is the key's value with the item's.
TEST_LESS = 1
TEST_EQUAL = 2
TEST_GREATER = 4
TEST_VERSION = 8  # compare its version with `arg`; that of a missing key is 0, and it has no value to compare
TEST_EPOCH = 16  # compare the epoch with `arg`
TEST_UNCHANGED = 32  # compare the key with its state after write `arg` (WATCH), which the next two flags describe
TEST_PRESENT = 1  # it existed
TEST_NOWHERE = 2  # no database had such a key
TEST_FLAGS = 63

# The `arg` of MULTIOP: how many of the parts are tests, how many run if all tests succeed, and how many run otherwise.
PARTS_COUNT_BITS = 20

# How Redis would have stored a value, for OBJECT. It depends on the write that made the value.
FORM_SET = 0  # as a number if it looks like one, else by its length
FORM_TEXT = 1  # by its length: INCRBYFLOAT
FORM_RAW = 2  # as a separate string: APPEND, SETRANGE, SETBIT, BITFIELD and BITOP

# The `arg` of SCAN: a cursor. Its lowest bits are the COUNT.
SCAN_COUNT_BITS = 16

# The action of a step of BITFIELD, and its overflow mode.
FIELD_GET = 0
FIELD_SET = 1
FIELD_INCRBY = 2
OVERFLOW_WRAP = 0
OVERFLOW_SAT = 1
OVERFLOW_FAIL = 2

REPLY_BYTES_MAX = 64 << 20  # of values in one reply: it is built in one go, and nothing else runs meanwhile
# These limit one command for the same reason. All replicas must agree on them.
VISITED_MAX = 1_000_000  # members of collections that it visits
CHANGED_MAX = 300_000  # members that it adds or removes one by one
UNION_APART_MIN = 1024  # members from which on a set may stay apart in a union: a smaller result may have to be sorted
LOOKUP_VISITS = 2  # a look-up of a member counts as so many visits, as does the distance of a place
SCORE_VISITS = 5  # a member that is returned with its score or position counts as so many visits
VISITS_UNSURE = 1 << 30  # a function `visits` adds this if one more member can make the operation visit all of them
BITOP_BYTES_MAX = 64 << 20  # of values in one BITOP, for the same reason. All replicas must agree on it
PARTS_MAX = 1 << 16  # of an FPL.MULTIOP: as many look-ups as one batch may do. More need LEVEL_MANY_PARTS
MANY_PARTS_MAX = (1 << PARTS_COUNT_BITS) - 1  # of a transaction. Only tiny parts reach this before PARTS_BYTES_MAX
WATCHED_KEYS = PARTS_MAX  # missing keys whose creation the master notes exactly, at least: 4 MiB for twice as many
PARTS_BYTES_MAX = 32 << 20  # of a MULTIOP: with a full batch before it, it must fit into a frame
# A MULTIOP does nothing if its parts would return and copy more bytes of values: nothing else runs meanwhile.
# All replicas must agree on this, and on what counts.
HANDLED_BYTES_MAX = 64 << 20
HANDLED_SHARE = 16  # bytes that count as one if they are only read, as for a checksum
# KEYS, SCAN and RANDOMKEY always count the same, since the replicas' tables differ.
HANDLED_KEYS = 16 << 20
HANDLED_SCAN = 1 << 20
HANDLED_RANDOMKEY = 64 << 10
HANDLED_VISIT = 68  # for a member of a collection besides its bytes, so that no part exceeds VISITED_MAX
HANDLED_CHANGE = 224  # for a member of an operation of SLOW_VISITS, so that no part exceeds CHANGED_MAX
# If a bound was too low, further parts on collections fail once the writes, or the reads, have visited too much.
AFFORDED_MAX = 3 * VISITED_MAX  # the members that they may really visit
AFFORDED_LEAST = 32  # only commands with more members count: for fewer, a core may take a shortcut
# The digest of a long value follows from the checksums of its pieces. From LEVEL_PIECES on, replicas compare it.
EDITED_BYTES = 12 << 10  # a longer value is long, as a dense HyperLogLog is
PIECE_BYTES = 4 << 10
# From LEVEL_CHANGES on, a value that an earlier part has changed in place is not read again as a whole.
CHANGE_BYTES = 16 << 10  # of such a value that APPEND or SETRANGE reads, besides those that it writes
CHANGE_STEP = 8 << 10  # of such a value that BITFIELD reads, and again for each step
CHANGED_BYTES_MAX = 64 << 20  # the length of all such values together
LARGE_CHANGED_BYTES_MAX = 256 << 20  # the same from LEVEL_LARGE_VALUES on

# The cost of a request: about the nanoseconds for which it holds up each replica, on the machine of
# results.md. Only the master computes it, so replicas need not agree on these numbers. Before a request runs,
# an upper bound chooses its way. On the copies, a meter counts what it has done, and only that refuses it.
# tests/cell/test_costs.py compares them with the clock.
COST_MAX = 200_000_000  # of a request that enters the log as it is: a third of the default election timeout
COST_BYTE = 3  # for each byte of the operation: it is copied into the batch, the log and the frames
COST_PART = 100  # for each part
COST_READ_KEY = 200  # for each key that a part reads, in a store that fits no cache
COST_WRITTEN_KEY = 400  # for each key that a part writes
COST_SWAPPED_KEY = 300  # after SWAPDB, for each key in each database that has keys
# A word costs as much as a key. SEARCHES_EACH doubles that, and so do IN_TWO_ORDERS and ON_PENDING.
COST_TIMED_FACTOR = 4  # for the words of DROPS_DEADLINES, in a database where some field has a deadline
COST_READ_KIB = 140  # for each KiB of a value that is read or changed in place
COST_COPIED_KIB = 2000  # for each KiB that is returned or copied
COST_KEPT_KIB = 1000  # for each KiB that a snapshot copies before its first change: any replica may be taking one
COST_FREED_KIB = 100  # for each KiB that is removed or replaced on the copies
COST_FILLED_KIB = 400  # for each KiB that SETRANGE or BITFIELD fills with zeros
COST_VISIT = 60  # for each member that a command has visited
COST_CHANGE = 400  # for each member that one of SLOW_VISITS has changed, if that is more than the visits cost
COST_REPLIED_BYTE = 2  # for each byte of the reply to a large read, ...
VISIT_BYTES = 8  # ... of which each visit adds about so many to those of the members
COST_REAL = 1000  # for INCRBYFLOAT
COST_DIGIT = 10  # for each digit of the numbers of INCRBYFLOAT
COST_STEP = 100  # for each step of BITFIELD
COST_LCS_BYTE = 10  # for each byte of the values of LCS
COST_LCS_PAIRS = 16  # that many pairs of bytes of those values cost 1
COST_SPARSE_BYTE = 6  # for each byte of a short HyperLogLog, whose runs are decoded one by one
COST_CLAIM = 5000  # for each word of XCLAIM besides: it moves an entry in two orders, and reads it
COST_GEO_SEARCH = 10_000  # for the nine areas of a search, however few members they have
COST_PATTERN_BYTE = 64  # for each byte of a pattern
COST_SCRIPT = 10_000  # for each script, at the master
COST_CALL = 2000  # for each command of a script
COST_ANSWER = 20_000  # for each such command that Python answers
COST_ANSWER_BYTE = 200  # for each byte of Python's reply
COST_PUBLISH = 5000  # for each message of a script, whose receivers the driver counts
COST_LOOK = 1_000_000  # between two looks at the clock and the memory, during a request on the copies
COST_LONG_TIMES = 4  # a long step may count this many times its time, since the costs are of worst cases
COST_CLOCKED_TIMES = 64  # that factor if a clock decides: a COPY in the cache takes a tenth of its cost
SCRIPT_COST_MAX = 100_000_000  # of the commands of a request with scripts, in a step that is not announced
COST_TIMED = 200_000  # a script that costs this much is always timed, as a request with WORK_HEAVY is
SCRIPTS_COST_MAX = 10_000_000  # above this a batch takes no more scripts
CAUGHT_UP_MAX = 256  # other writes that the copies run at a time, so that a script can follow them in their batch
READERS_SLOTS = 4096  # scripts and functions of which the master remembers whether they only read
COST_KEPT_SHARE = 4  # from LEVEL_PIECES on, the values that a batch changes in place may have so many times its limit
COST_FREE_KEYS = 32 << 10  # no cost is computed for a command with at most that many keys: the other limits keep it low
COST_FREE_BYTES = 256  # no cost is computed for a MultiOp of at most that many bytes, either
