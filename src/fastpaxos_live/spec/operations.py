"""The operations of the store, in the form in which replicas agree on them: opcodes and flags.

Each opcode `OP_X` has a function of the same name in one of the files `db_*` of each core. spec/formats.py has the
layout.
"""

# Reads; they are never part of a value.
OP_GET = 1
OP_MGET = 2
OP_EXISTS = 3
OP_STRLEN = 4
OP_TYPE = 5
OP_TTL = 6
OP_DBSIZE = 7
OP_GETRANGE = 8
OP_LCS = 9
OP_BITCOUNT = 10
OP_BITPOS = 11
OP_BITFIELD_RO = 12
OP_DIGEST = 13

# Writes.
OP_SET = 16
OP_SETNX = 17
OP_MSET = 18
OP_MSETNX = 19
OP_DEL = 20
OP_INCRBY = 21
OP_APPEND = 22
OP_EXPIRE = 23
OP_PERSIST = 24
OP_GETDEL = 25
OP_GETEX = 26
OP_FLUSH = 27
OP_SETRANGE = 28
OP_INCRBYFLOAT = 29
OP_BITOP = 30
OP_BITFIELD = 31
OP_COPY = 32
OP_RENAME = 33
OP_MOVE = 34
OP_SWAPDB = 35
OP_RESTORE = 48
OP_MULTIOP = 49
OP_SESSION = 50
OP_SESSION_OPEN = 51
OP_SESSION_CLOSE = 52

WRITES = {code for name, code in [*globals().items()] if name.startswith("OP_") and code >= OP_SET}
LAST = max(WRITES)

# More reads. The item of SCAN and KEYS is a pattern in place of a key.
OP_SCAN = 64
OP_KEYS = 65
OP_RANDOMKEY = 66
OP_OBJECT = 67
OP_DUMP = 68
OP_MISTAKE = 69
OP_MULTIOP_RO = 70
OP_TEST = 71
OP_VERSION = 72
OP_EPOCH = 73
OP_LITERAL = 74

READS = {code for name, code in [*globals().items()] if name.startswith("OP_")} - WRITES

# These consist of other operations, their parts. MULTIOP_RO has only reads, so it is never part of a value. SESSION has
# one of the operations in IN_SESSION, perhaps a MULTIOP: then the parts of that are its parts.
MULTIOPS = {OP_MULTIOP, OP_MULTIOP_RO}
CONTAINERS = MULTIOPS | {OP_SESSION}
SESSIONS = {OP_SESSION, OP_SESSION_OPEN, OP_SESSION_CLOSE}
TESTS = {OP_TEST}
PARTS = (READS | WRITES) - CONTAINERS - SESSIONS - TESTS
IN_SESSION = WRITES - SESSIONS
# Replicas may reply differently: these depend on the size of a table, on earlier reads, or on the form of a value, and
# older snapshots lack forms.
VARYING = {OP_SCAN, OP_KEYS, OP_RANDOMKEY, OP_OBJECT}

# The number of items: one, except for these.
NO_ITEMS = {OP_DBSIZE, OP_FLUSH, OP_SWAPDB, OP_RANDOMKEY, OP_EPOCH, OP_SESSION_OPEN}
KEYLESS = NO_ITEMS | {OP_SCAN, OP_KEYS, OP_LITERAL, OP_SESSION_CLOSE}  # or their item has something else
SEVERAL_ITEMS = {OP_MGET, OP_DIGEST, OP_EXISTS, OP_MSET, OP_MSETNX, OP_DEL, OP_LCS, OP_BITOP, OP_COPY, OP_RENAME}
# The reply is as long as the stored value; so is that of FLAG_GET.
GIVES_VALUE = {
    OP_GET, OP_MGET, OP_GETDEL, OP_GETEX, OP_GETRANGE, OP_INCRBYFLOAT, OP_DUMP, OP_DIGEST, OP_MULTIOP, OP_SESSION,
}  # fmt: skip
# It takes as long as if the reply were that long, if only for the checksum.
TAKES_LONG = {
    OP_APPEND, OP_LCS, OP_BITCOUNT, OP_BITPOS, OP_SETRANGE, OP_BITOP, OP_BITFIELD, OP_COPY, OP_RENAME, OP_MOVE,
    OP_SCAN, OP_KEYS, OP_RANDOMKEY, OP_TEST, OP_VERSION, OP_DIGEST,
}  # fmt: skip
# It gives a key the value of others.
COPIES = {OP_BITOP, OP_COPY, OP_RENAME, OP_MOVE}
# These fill a value with zeros up to the place that they change.
FILLS = {OP_SETRANGE, OP_BITFIELD}
# These read only a range of the value, which their item names.
ON_RANGE = {OP_GETRANGE, OP_BITCOUNT, OP_BITPOS}
# These writes leave no value shorter than it was. Neither does an EXPIRE, unless its deadline has passed.
KEEPS_LENGTH = FILLS | {OP_APPEND, OP_PERSIST}
# A key may have a longer value after it, although the operation is short.
LENGTHENS = COPIES | {OP_APPEND, OP_SETRANGE, OP_BITFIELD, OP_SWAPDB}
# The store may grow by it, so it is refused when the memory is full. As in Redis, others are not that need a little: a
# deadline, another name. Nor is a new session: clients need one to delete keys, and there is a limit for them.
NEEDS_MEMORY = {
    OP_SET, OP_SETNX, OP_MSET, OP_MSETNX, OP_INCRBY, OP_APPEND, OP_SETRANGE, OP_INCRBYFLOAT, OP_BITOP, OP_BITFIELD,
    OP_COPY, OP_RESTORE,
}  # fmt: skip
# To find out whether it reads a key that is due takes as long as the read.
DUE_TAKES_LONG = {OP_SCAN}
# Any key may matter to the reply.
ON_ALL_KEYS = {OP_DBSIZE, OP_SCAN, OP_KEYS, OP_RANDOMKEY}
# The `arg` is a database, besides that of the keys.
TO_DATABASE = {OP_COPY, OP_MOVE, OP_SWAPDB}

# The `arg` of OP_GET, OP_BITCOUNT and OP_BITPOS: an error in the request, which is reported only if the key exists.
# OP_MISTAKE always reports it, except that with FLAG_NX a key that exists is the error.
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
FLAG_RELATIVE = 64  # `arg` is a time to live in ms from the time in force when it is applied
FLAG_ABSOLUTE = 128  # `arg` is a deadline in wall clock ms. TTL: the reply is the deadline, not the time left

# Other flags of single operations.
LCS_LEN = 1  # reply with the length only
LCS_IDX = 2  # reply with the ranges that match
LCS_WITHMATCHLEN = 4  # ... and with the length of each
BITS_UNIT = 1  # BITCOUNT, BITPOS: the range is one of bits, not of bytes
BITS_ONES = 2  # BITPOS: look for a one, not for a zero
BITS_OPEN = 4  # BITPOS: zeros follow the value
BITOP_AND = 0
BITOP_OR = 1
BITOP_XOR = 2
BITOP_NOT = 3
FLUSH_ALL = 1  # FLUSH: all databases
FIELD_ALONE = 1  # BITFIELD: reply with the only result, not with an array
SCAN_OTHERS = 1  # SCAN: only keys with values of another type, so none
OBJECT_ENCODING = 0
OBJECT_REFCOUNT = 1
OBJECT_IDLETIME = 2
OBJECT_FREQ = 3
OBJECT_MEMORY = 4  # MEMORY USAGE
OBJECT_ALL = 5  # DEBUG OBJECT
OBJECT_LENGTHS = 6  # DEBUG SDSLEN

SESSION_RESP3 = 1  # SESSION: the reply is one of RESP3, not of RESP2
MULTIOP_PLAIN = 1  # MULTIOP: reply as EXEC does: only what the operations reply, or null if a test failed

# The flags of TEST: the results that are right, if the value of a key is compared with that of the item, or ...
TEST_LESS = 1
TEST_EQUAL = 2
TEST_GREATER = 4
TEST_VERSION = 8  # ... its version with `arg`; that of a missing key is 0, and it has no value to compare
TEST_EPOCH = 16  # ... the epoch with `arg`
TEST_UNCHANGED = 32  # ... the key with its state after write `arg` (WATCH). Then the other flags describe that state:
TEST_PRESENT = 1  # it existed
TEST_NOWHERE = 2  # no database had such a key
TEST_FLAGS = 63

# The `arg` of MULTIOP: how many of the parts are tests, how many run if all tests succeed, and how many run otherwise.
PARTS_COUNT_BITS = 20

# How Redis would have stored a value, for OBJECT. It depends on the write that made the value.
FORM_SET = 0  # as a number if it looks like one, else by its length
FORM_TEXT = 1  # by its length: INCRBYFLOAT
FORM_RAW = 2  # as a separate string: APPEND, SETRANGE, SETBIT, BITFIELD and BITOP

# The `arg` of SCAN: a place in the order of the keys. Its lowest bits are the COUNT.
SCAN_COUNT_BITS = 16

# What a step of BITFIELD does, and with a number that does not fit.
FIELD_GET = 0
FIELD_SET = 1
FIELD_INCRBY = 2
OVERFLOW_WRAP = 0
OVERFLOW_SAT = 1
OVERFLOW_FAIL = 2

REPLY_BYTES_MAX = 64 << 20  # of values in one reply: it is built in one go, and nothing else runs meanwhile
BITOP_BYTES_MAX = 64 << 20  # of values in one BITOP, for the same reason. All replicas must agree on it
PARTS_MAX = 1 << 16  # of a MULTIOP: as many look-ups as one batch may do
WATCHED_KEYS = PARTS_MAX  # missing keys whose creation the master notes exactly, at least: 4 MiB for twice as many
PARTS_BYTES_MAX = 32 << 20  # of a MULTIOP: with a full batch before it, it must fit into a frame
# A MULTIOP does nothing if its parts would return and copy more bytes of values: nothing else runs meanwhile.
# All replicas must agree on this, and on what counts.
HANDLED_BYTES_MAX = 64 << 20
HANDLED_SHARE = 16  # bytes that count as one if they are only read, if only for a checksum
HANDLED_KEYS = 16 << 20  # KEYS, ...
HANDLED_SCAN = 1 << 20  # ... SCAN, ...
HANDLED_RANDOMKEY = 64 << 10  # ... and RANDOMKEY always count the same, since the replicas' tables differ

# The cost of a request: about the nanoseconds for which it holds up each replica, on the machine of
# docs/performance.md. Only the master adds it up, before the log, so replicas need not agree on these numbers.
# tests/cell/test_costs.py compares them with the clock.
COST_MAX = 200_000_000  # a third of the time after which other replicas run for election
COST_BYTE = 3  # for each byte of the operation: it is copied into the batch, the log and the frames
COST_PART = 100  # for each part, ...
COST_READ_KEY = 200  # ... each key that it reads, in a store that fits no cache, ...
COST_WRITTEN_KEY = 400  # ... each key that it writes, ...
COST_SWAPPED_KEY = 300  # ... and after SWAPDB for each key in each database that has keys
COST_READ_KIB = 140  # for each KiB of a value that is read or changed in place, ...
COST_COPIED_KIB = 2000  # ... that is returned or copied, ...
COST_KEPT_KIB = 1000  # ... that a snapshot copies before its first change: any replica may be taking one, ...
COST_FILLED_KIB = 400  # ... or that SETRANGE or BITFIELD fills with zeros
COST_REAL = 1000  # for INCRBYFLOAT, ...
COST_DIGIT = 10  # ... and for each digit of its numbers
COST_STEP = 100  # for each step of BITFIELD
COST_LCS_BYTE = 10  # for each byte of the values of LCS, ...
COST_LCS_PAIRS = 16  # ... and one for that many pairs of their bytes
COST_PATTERN_BYTE = 64  # for each byte of a pattern
COST_FREE_KEYS = 32 << 10  # no cost is computed for a command with at most that many keys, ...
COST_FREE_BYTES = 256  # ... or for a MultiOp of at most that many bytes: the other limits keep it low
