"""Streams and their consumer groups. codec/streams_records.py has the layout."""

from ..properties import *
from ..rows import *

# `arg` of these two: stream-node-max-entries at the replica that encoded them.
OP_XADD = row(163, WRITES, WORDS, NEEDS_MEMORY, level=2, words=3)
OP_XTRIM = row(164, WRITES, WORDS, level=2, words=2)
OP_XDEL = row(165, WRITES, WORDS, level=2, words=1)
OP_XSETID = row(166, WRITES, WORDS, NEEDS_MEMORY, level=2, words=1)
OP_XLEN = row(167, READS, WORDS, level=2)
OP_XRANGE = row(168, READS, WORDS, level=2, words=2, visits="xrange")
OP_XREAD = row(169, READS, WORDS, SEVERAL_ITEMS, BLOCKS, level=2, words=2, visits="xread")
OP_XREADGROUP = row(170, WRITES, WORDS, SEVERAL_ITEMS, BLOCKS, REGROUPS, level=2, words=5, run="xread", visits="xread")
OP_XGROUP_CREATE = row(171, WRITES, WORDS, NEEDS_MEMORY, REGROUPS, level=2, words=3)
OP_XGROUP_SETID = row(172, WRITES, WORDS, REGROUPS, level=2, words=3)
OP_XGROUP_DESTROY = row(173, WRITES, WORDS, level=2, words=2)
OP_XGROUP_CREATECONSUMER = row(174, WRITES, WORDS, NEEDS_MEMORY, level=2, words=3)
OP_XGROUP_DELCONSUMER = row(175, WRITES, WORDS, level=2, words=3, visits="xgroup_delconsumer")
OP_XACK = row(176, WRITES, WORDS, level=2, words=2)
OP_XCLAIM = row(177, WRITES, REGROUPS, WORDS, level=2, words=4, visits="words")
OP_XAUTOCLAIM = row(178, WRITES, REGROUPS, WORDS, level=2, words=4, visits="xautoclaim")
OP_XPENDING = row(179, READS, WORDS, level=2, words=1, visits="xpending")
OP_XPENDING_RANGE = row(180, READS, WORDS, SHOWS_IDLE, level=2, words=2, visits="xpending_range")
OP_XINFO_STREAM = row(181, READS, WORDS, level=2, words=1, visits="xinfo_stream")
OP_XINFO_GROUPS = row(182, READS, WORDS, level=2, words=1, visits="xinfo_groups")
OP_XINFO_CONSUMERS = row(183, READS, WORDS, SHOWS_IDLE, level=2, words=2, visits="xinfo_consumers")
OP_XDELEX = row(184, WRITES, WORDS, level=3, words=3, visits="xdelex")
OP_XACKDEL = row(185, WRITES, WORDS, level=3, words=4, visits="xdelex")
# XADD and XTRIM with KEEPREF, DELREF or ACKED.
OP_XADD_REFS = row(186, WRITES, WORDS, NEEDS_MEMORY, level=3, words=3, run="xadd", visits="trim_refs")
OP_XTRIM_REFS = row(187, WRITES, WORDS, level=3, words=2, run="xtrim", visits="trim_refs")
OP_XNACK = row(195, WRITES, REGROUPS, WORDS, level=3, words=5, visits="words")
OP_XREADGROUP_CLAIM = row(
    196, WRITES, WORDS, SEVERAL_ITEMS, BLOCKS, REGROUPS, level=3, words=7, run="xread", visits="xread")

# What a deletion does about the groups that have yet to deliver an entry, or have it pending: their references.
REFS_UNSAID = 0  # as REFS_KEEP
REFS_KEEP = 1
REFS_DELETE = 2
REFS_ACKED = 3  # an entry that has any stays

XRANGE_REVERSE = 1  # a flag

# The first byte of a key in TREE_EXTRA.
STREAM_HEAD = 0
STREAM_GROUP = 1
STREAM_CONSUMER = 2
STREAM_NAME = 3
STREAM_PENDING = 4
STREAM_OWNED = 5
STREAM_TEMPLATE = 6

# Short entries, which have only their values and the number of a template.
STREAM_TEMPLATES_MAX = 16  # of a stream; the numbers are below the "*" with which any other entry begins
STREAM_TEMPLATES_FROM = 2  # entries that a stream must have for a new template: a tiny one would only grow
STREAM_TEMPLATE_BYTES = 2048  # of one, at most
STREAM_SHORT_BYTES = 8192  # of the reply for a short entry, at most
STREAM_SHORT_HEAD = 3  # bytes before its values
STREAM_LONG_VALUE = 100  # from this length on, this byte and two more give the length

STREAM_OTHER_OWNER = 1 << 62  # the bit between the numbers of the consumer "" and of the owner of released entries

STREAM_ID_BYTES_MAX = 127  # as a client writes it

# Redis trims with `~` by whole nodes. Here a node is only a number of entries.
STREAM_NODE_BYTES = 8192  # of entries of the mean size: about those that fill Redis's 4096
STREAM_NODE_ENTRIES = 100  # the default, and what XINFO assumes
STREAM_TRIM_NODES = 100  # the default LIMIT, in nodes
STREAM_TRIM_MAX = 1_000_000  # the most that the default LIMIT is, in entries

STREAM_CLAIMS = 100  # the default COUNT of XAUTOCLAIM
STREAM_CLAIMS_MAX = 10_000  # the largest COUNT that has an effect: the cursor leads to the rest
STREAM_CLAIM_TRIES = 10  # pending entries that it looks at, for each of COUNT
STREAM_IDLE_LOOKS = 100_000  # pending entries among which one XREADGROUP with CLAIM searches, in all its streams
STREAM_IDLE_SORTED = 1000  # it takes the longest idle of the first so many that it could claim, or of COUNT
STREAM_SHOWN = 10  # the default COUNT of XINFO STREAM FULL
STREAM_FRAMING_BYTES = 64  # the most that a reply has for an entry, beyond its stored bytes
STREAM_FEW = 1000  # up to this, a COUNT is the bound for admission, whatever the stream has
STREAM_ROW_VISITS = 4  # a group, consumer or pending entry counts as so many members: it needs look-ups and labels

# Each %s stands for an argument.
ERR_STREAM_ID = b"-ERR Invalid stream ID specified as stream command argument\r\n"
ERR_STREAM_START = b"-ERR invalid start ID for the interval\r\n"
ERR_STREAM_END = b"-ERR invalid end ID for the interval\r\n"
ERR_STREAM_MISSING = b"-ERR no such key\r\n"
ERR_STREAM_GROUP = b"-NOGROUP No such consumer group '%s' for key name '%s'\r\n"
ERR_STREAM_KEY_OR_GROUP = b"-NOGROUP No such key '%s' or consumer group '%s'\r\n"
ERR_XADD_ARITY = b"-ERR wrong number of arguments for 'xadd' command\r\n"
ERR_XADD_ZERO = b"-ERR The ID specified in XADD must be greater than 0-0\r\n"
ERR_XADD_SMALL = b"-ERR The ID specified in XADD is equal or smaller than the target stream top item\r\n"
ERR_XADD_EXHAUSTED = b"-ERR The stream has exhausted the last possible ID, unable to add more items\r\n"
ERR_XTRIM_BOTH = b"-ERR syntax error, MAXLEN and MINID options at the same time are not compatible\r\n"
ERR_XTRIM_NEITHER = b"-ERR syntax error, XTRIM must be called with a trimming strategy\r\n"
ERR_XTRIM_MAXLEN = b"-ERR The MAXLEN argument must be >= 0.\r\n"
ERR_XTRIM_LIMIT = b"-ERR The LIMIT argument must be >= 0.\r\n"
ERR_XTRIM_LIMIT_ALONE = b"-ERR syntax error, LIMIT cannot be used without specifying a trimming strategy\r\n"
ERR_XTRIM_LIMIT_EXACT = b"-ERR syntax error, LIMIT cannot be used without the special ~ option\r\n"
ERR_XSETID_ADDED = b"-ERR entries_added must be positive\r\n"
ERR_XSETID_GIVEN = b"-ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id\r\n"
ERR_XSETID_DELETED = b"-ERR The ID specified in XSETID is smaller than current max_deleted_entry_id\r\n"
ERR_XSETID_SMALL = b"-ERR The ID specified in XSETID is smaller than the target stream top item\r\n"
ERR_XSETID_LENGTH = b"-ERR The entries_added specified in XSETID is smaller than the target stream length\r\n"
ERR_XREAD_UNBALANCED = (
    b"-ERR Unbalanced 'xread' list of streams: for each stream key an ID or '$' must be specified.\r\n"
)
ERR_XREAD_GROUP = b"-ERR The GROUP option is only supported by XREADGROUP. You called XREAD instead.\r\n"
ERR_XREAD_NOACK = b"-ERR The NOACK option is only supported by XREADGROUP. You called XREAD instead.\r\n"
ERR_XREAD_CLAIM = b"-ERR The CLAIM option is only supported by XREADGROUP. You called XREAD instead.\r\n"
ERR_XREADGROUP_IDLE = b"-ERR min-idle-time is not an integer or out of range\r\n"
ERR_XREADGROUP_NEGATIVE = b"-ERR min-idle-time must be a positive integer\r\n"
ERR_XREAD_NEW = (
    b"-ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> option.\r\n"
)
ERR_XREADGROUP_UNBALANCED = (
    b"-ERR Unbalanced 'xreadgroup' list of streams: for each stream key an ID or '>' must be specified.\r\n"
)
ERR_XREADGROUP_OPTION = b"-ERR Missing GROUP option for XREADGROUP\r\n"
ERR_XREADGROUP_MISSING = b"-NOGROUP No such key '%s' or consumer group '%s' in XREADGROUP with GROUP option\r\n"
ERR_XREADGROUP_LAST = (
    b"-ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of this consumer by "
    b"specifying a proper ID, or use the > ID to get new messages. The $ ID would just return an empty result set.\r\n"
)
ERR_XREADGROUP_NEWEST = ERR_XREADGROUP_LAST.replace(b"$", b"+")
ERR_XREADGROUP_KEY_GONE = b"-UNBLOCKED the stream key no longer exists\r\n"
ERR_XREADGROUP_GONE = b"-NOGROUP the consumer group this client was blocked on no longer exists\r\n"
ERR_XGROUP_SYNTAX = b"-ERR unknown subcommand or wrong number of arguments for '%s'. Try XGROUP HELP.\r\n"
ERR_XGROUP_READ = b"-ERR value for ENTRIESREAD must be positive or -1\r\n"
ERR_XGROUP_KEY = (
    b"-ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use the MKSTREAM "
    b"option to create an empty stream automatically.\r\n"
)
ERR_XGROUP_BUSY = b"-BUSYGROUP Consumer Group name already exists\r\n"
ERR_XCLAIM_MIN_IDLE = b"-ERR Invalid min-idle-time argument for XCLAIM\r\n"
ERR_XCLAIM_IDLE = b"-ERR Invalid IDLE option argument for XCLAIM\r\n"
ERR_XCLAIM_TIME = b"-ERR Invalid TIME option argument for XCLAIM\r\n"
ERR_XCLAIM_RETRYCOUNT = b"-ERR Invalid RETRYCOUNT option argument for XCLAIM\r\n"
ERR_XCLAIM_OPTION = b"-ERR Unrecognized XCLAIM option '%s'\r\n"
ERR_XAUTOCLAIM_MIN_IDLE = b"-ERR Invalid min-idle-time argument for XAUTOCLAIM\r\n"
ERR_XAUTOCLAIM_COUNT = b"-ERR COUNT must be > 0\r\n"
ERR_XADD_IDEMPOTENT = b"-ERR a cell has no idempotent producers\r\n"
ERR_XDELEX_COUNT = b"-ERR Number of IDs must be a positive integer\r\n"
ERR_XDELEX_IDS = b"-ERR The `numids` parameter must match the number of arguments\r\n"
ERR_XNACK_MODE = b"-ERR mode must be SILENT, FAIL, or FATAL\r\n"
ERR_XNACK_COUNT = b"-ERR numids must be a positive integer\r\n"
ERR_XNACK_IDS = b"-ERR number of IDs doesn't match numids\r\n"
ERR_XNACK_NO_IDS = b"-ERR syntax error, expected IDS keyword\r\n"
ERR_XNACK_RETRYCOUNT = b"-ERR Invalid RETRYCOUNT value, must be >= 0\r\n"
ERR_XNACK_OPTION = b"-ERR Unrecognized XNACK option '%s'\r\n"
ERR_XINFO_SYNTAX = b"-ERR unknown subcommand or wrong number of arguments for '%s'. Try XINFO HELP.\r\n"

_TRIM = "<strategy=MAXLEN|MINID> [operator==|~] threshold [LIMIT count:integer]"
_REFS = "[condition=KEEPREF|DELREF|ACKED]"
_IDS = "<ids=IDS numids:integer id...>"
_READ = "[COUNT count:integer] [BLOCK milliseconds]"
_STREAMS = "<streams=STREAMS key... id...>"
_GROUP_ID = "key groupname <id=id|$>"
_ENTRIES_READ = "[ENTRIESREAD entries_read:integer]"

COMMANDS: list[Command] = [
    Command(
        "xack", "key group id...", DELETE, "5.0.0", "Removes entries from the pending ones of a group.",
        Core("words", OP_XACK), "O(M log N)", key_flags="RW update"),
    Command(
        "xackdel", f"key group {_REFS} {_IDS}", DELETE, "8.2.0", "Acknowledges entries, and deletes them.",
        Core("words", OP_XACKDEL), "O(M log N)", key_flags="RW update delete"),
    Command(
        "xadd", f"key [NOMKSTREAM] {_REFS} [trim={_TRIM}] <id_or_auto=*|id> <field value>...", WRITE, "5.0.0",
        "Appends an entry to a stream, which it may create and trim.", Core("trimming", OP_XADD), "O(log N)",
        key_flags="RW update", tips="nondeterministic_output"),
    Command(
        "xautoclaim", "key group consumer min-idle-time start:string [COUNT count:integer] [JUSTID]", DELETE, "6.2.0",
        "Gives a consumer the next pending entries that have been idle for so long.", Core("words", OP_XAUTOCLAIM),
        "O(M log N)", key_flags="RW delete", tips="nondeterministic_output"),
    Command(
        "xclaim",
        "key group consumer min-idle-time id... [IDLE ms:integer] [TIME unix-time-milliseconds] "
        "[RETRYCOUNT count:integer] [FORCE] [JUSTID] [LASTID id]",
        DELETE, "5.0.0", "Gives a consumer these pending entries, if they have been idle for so long.",
        Core("words", OP_XCLAIM), "O(M log N)", key_flags="RW update", tips="nondeterministic_output"),
    Command(
        "xdel", "key id...", DELETE, "5.0.0", "Deletes entries of a stream.", Core("words", OP_XDEL), "O(M log N)",
        key_flags="RW delete"),
    Command(
        "xdelex", f"key {_REFS} {_IDS}", DELETE, "8.2.0",
        "Deletes entries, perhaps with their pending ones, or only if all groups have acknowledged them.",
        Core("words", OP_XDELEX), "O(M log N)", key_flags="RW delete"),
    container(
        "xgroup", "5.0.0", "Manages the consumer groups of a stream.",
        Command(
            "create", f"{_GROUP_ID} [MKSTREAM] {_ENTRIES_READ}", "write denyoom", "5.0.0",
            "Creates a group that reads after an ID, or after the last entry ($).", Core("xgroup", OP_XGROUP_CREATE),
            key_flags="RW insert"),
        Command(
            "createconsumer", "key groupname consumername", "write denyoom", "6.2.0", "Creates a consumer.",
            Core("xgroup"), key_flags="RW insert"),
        Command(
            "delconsumer", "key groupname consumername", "write", "5.0.0",
            "Deletes a consumer and its pending entries.", Core("xgroup"), "O(M log N)", key_flags="RW delete"),
        Command(
            "destroy", "key groupname", "write", "5.0.0", "Deletes a group.", Core("xgroup"), key_flags="RW delete"),
        Command(
            "setid", f"{_GROUP_ID} {_ENTRIES_READ}", "write", "5.0.0", "Sets the ID after which a group reads.",
            Core("xgroup"), key_flags="RW update"),
        acl="", core=Core("xgroup"), complexity="O(log N)"),
    container(
        "xinfo", "5.0.0", "Describes a stream, its groups or their consumers.",
        Command(
            "consumers", "key groupname", "readonly", "5.0.0", "Lists the consumers of a group.",
            Core("xinfo", OP_XINFO_CONSUMERS), key_flags="RO access", tips="nondeterministic_output"),
        Command(
            "groups", "key", "readonly", "5.0.0", "Lists the groups of a stream.", Core("xinfo"),
            key_flags="RO access"),
        Command(
            "stream", "key [full=FULL [COUNT count:integer]]", "readonly", "5.0.0", "Describes a stream.",
            Core("xinfo"), key_flags="RO access"),
        acl="", core=Core("xinfo"), complexity="O(M log N)"),
    Command(
        "xlen", "key", READ, "5.0.0", "Returns the number of entries in a stream.", Core("words", OP_XLEN), "O(1)",
        key_flags="RO"),
    Command(
        "xnack", f"key group <mode=SILENT|FAIL|FATAL> {_IDS} [RETRYCOUNT count:integer] [FORCE]", DELETE, "8.8.0",
        "Releases pending entries, so that any consumer can claim them at once.", Core("words", OP_XNACK),
        "O(M log N)", key_flags="RW update"),
    Command(
        "xpending", "key group [filters=[IDLE min-idle-time:integer] start:string end:string count:integer [consumer]]",
        "readonly", "5.0.0", "Returns the entries that a group has delivered and nobody has acknowledged.",
        Core("xpending", OP_XPENDING), "O(M log N)", key_flags="RO access", tips="nondeterministic_output"),
    Command(
        "xrange", "key start:string end:string [COUNT count:integer]", "readonly", "5.0.0",
        "Returns the entries in a range of IDs.", Core("words", OP_XRANGE), "O(log N + M)", key_flags="RO access"),
    Command(
        "xread", f"{_READ} {_STREAMS}", "readonly blocking movablekeys", "5.0.0",
        "Returns the entries after an ID of each stream, or waits for some.", Core("xread", OP_XREAD),
        "O(log N + M)", key_flags="RO access"),
    Command(
        "xreadgroup", f"<GROUP group consumer> {_READ} [CLAIM min-idle-time:integer] [NOACK] {_STREAMS}",
        "write blocking movablekeys", "5.0.0",
        "Delivers new or idle entries to a consumer or waits for some, or returns its pending ones.",
        Core("xread", OP_XREADGROUP), "O(M log N)", key_flags="RO access"),
    Command(
        "xrevrange", "key end:string start:string [COUNT count:integer]", "readonly", "5.0.0",
        "Returns the entries in a range of IDs, the last one first.", Core("words", OP_XRANGE, XRANGE_REVERSE),
        "O(log N + M)", key_flags="RO access"),
    Command(
        "xsetid", "key last-id [ENTRIESADDED entries_added:integer] [MAXDELETEDID max_deleted_entry_id]", WRITE,
        "5.0.0", "Sets the last ID and the counters of a stream.", Core("words", OP_XSETID), "O(log N)",
        key_flags="RW update"),
    Command(
        "xtrim", f"key <trim={_TRIM}> {_REFS}", "write", "5.0.0", "Deletes the oldest entries of a stream.",
        Core("trimming", OP_XTRIM), "O(log N)", key_flags="RW delete", tips="nondeterministic_output"),
]  # fmt: skip
