"""Every command, one row each: its arguments, how the core encodes it, and its entry in COMMAND.

The arity and the key positions follow from the arguments. A command without `Core` is answered by a function in
`service/commands/`. A command that needs a new operation also has a row in `operations.py`.
"""

from .operations import *
from .rows import *
from .syntax import arity_of, keys_of
from .types import GROUPS as _OF_TYPES

GROUPS: dict[str, list[Command]] = {}

OF_PROXY = "noscript no_multi no_auth skip_slowlog"  # an id or a password is the right
CONDITIONS = "IFEQ value|IFNE value|IFDEQ digest|IFDNE digest"
GROUPS["string"] = [
    Command(
        "append", "key value", WRITE, "2.0.0", "Appends to a value, or creates it.", Core("append", OP_APPEND), "O(V)",
        key_flags="RW insert"),
    Command(
        "decr", "key", WRITE, "1.0.0", "Subtracts one from an integer; no key counts as 0.",
        Core("keys", OP_INCRBY, 0, -1), "O(1)", key_flags="RW access update"),
    Command(
        "decrby", "key decrement", WRITE, "1.0.0", "Subtracts a number from an integer.",
        Core("number", OP_INCRBY, 0, -1), "O(1)", key_flags="RW access update"),
    Command(
        "delex", f"key [condition={CONDITIONS}]", DELETE, "8.4.0",
        "Deletes a key if its value or digest is, or is not, this one.", Core("delex", OP_DELEX), "O(V)",
        key_flags="RW delete variable_flags"),
    Command(
        "delifeq", "key value", DELETE, "9.0.0", "Deletes a key if it has this value, as in Valkey.",
        Core("pairs", OP_DELIFEQ), "O(V)", key_flags="RW access delete"),
    Command(
        "digest", "key", READ, "8.4.0", "Returns the XXH3 hash of a value, for IFDEQ and IFDNE.", Core("keys", OP_XXH3),
        "O(V)", key_flags="RO access"),
    Command(
        "get", "key", READ, "1.0.0", "Returns the value of a key.", Core("keys", OP_GET), "O(V)",
        key_flags="RO access"),
    Command(
        "getdel", "key", DELETE, "6.2.0", "Returns the value of a key and deletes it.", Core("keys", OP_GETDEL), "O(V)",
        key_flags="RW access delete"),
    Command(
        "getex", f"key [expiration={TIMES}|PERSIST]", DELETE, "6.2.0", "Returns a value and sets when its key expires.",
        Core("getex", OP_GETEX), "O(V)", key_flags="RW access update"),
    Command(
        "getrange", "key start end", "readonly", "2.4.0", "Returns a part of a value.", Core("getrange", OP_GETRANGE),
        "O(R)", key_flags="RO access"),
    Command(
        "getset", "key value", WRITE, "1.0.0", "Returns the old value and sets a new one.",
        Core("pairs", OP_SET, FLAG_GET), "O(V)", key_flags="RW access update"),
    Command(
        "incr", "key", WRITE, "1.0.0", "Adds one to an integer; no key counts as 0.", Core("keys", OP_INCRBY, 0, 1),
        "O(1)", key_flags="RW access update"),
    Command(
        "incrby", "key increment", WRITE, "1.0.0", "Adds a number to an integer.", Core("number", OP_INCRBY, 0, 1),
        "O(1)", key_flags="RW access update"),
    Command(
        "incrbyfloat", "key increment:double", WRITE, "2.6.0", "Adds a floating-point number.",
        Core("incrbyfloat", OP_INCRBYFLOAT), "O(1)", key_flags="RW access update"),
    Command(
        "increx",
        "key [increment=BYFLOAT float:double|BYINT integer:integer] [SATURATE] [LBOUND lowerbound] [UBOUND upperbound] "
        f"[expiration={TIMES}|PERSIST] [ENX]", WRITE, "8.8.0",
        "Adds to a number within bounds, and sets when its key expires.", Core("increx", OP_INCREX), "O(1)",
        key_flags="RW access update"),
    Command(
        "lcs", "key1:key key2:key [LEN] [IDX] [MINMATCHLEN len:integer] [WITHMATCHLEN]", "readonly", "7.0.0",
        "Returns the longest common subsequence of two values.", Core("lcs", OP_LCS), "O(V * V)",
        key_flags="RO access"),
    Command(
        "mget", "key...", READ, "1.0.0", "Returns the values of several keys atomically.", Core("keys", OP_MGET),
        "O(A + V)", key_flags="RO access", tips="request_policy:multi_shard"),
    Command(
        "mset", "<key value>...", "write denyoom", "1.0.1", "Sets several keys at once.", Core("pairs", OP_MSET),
        "O(A + V)", key_flags="OW update", tips="request_policy:multi_shard response_policy:all_succeeded"),
    Command(
        "msetex", f"numkeys:integer <key value>... [condition=NX|XX] [expiration={TIMES}|KEEPTTL]",
        "write denyoom movablekeys", "8.4.0", "Sets several keys, and when they expire, if none or all of them exist.",
        Core("msetex", OP_MSETEX), "O(A + V)", key_flags="OW update",
        tips="request_policy:multi_shard response_policy:all_succeeded"),
    Command(
        "msetnx", "<key value>...", "write denyoom", "1.0.1", "Sets several keys if none of them exists.",
        Core("pairs", OP_MSETNX), "O(A + V)", key_flags="OW insert"),
    Command(
        "psetex", "key milliseconds value", "write denyoom", "2.6.0", "Sets a value and its TTL in milliseconds.",
        Core("setex", OP_SET, 0, 1), "O(V)", key_flags="OW update"),
    Command(
        "set", f"key value [condition=NX|XX|{CONDITIONS}] [GET] [expiration={TIMES}|KEEPTTL]", "write denyoom",
        "1.0.0", "Sets the value of a key.", Core("set", OP_SET), "O(V)",
        key_flags="RW access update variable_flags"),
    Command(
        "setex", "key seconds value", "write denyoom", "2.0.0", "Sets a value and its TTL in seconds.",
        Core("setex", OP_SET, 0, 1000), "O(V)", key_flags="OW update"),
    Command(
        "setnx", "key value", WRITE, "1.0.0", "Sets a value if the key does not exist.", Core("pairs", OP_SETNX),
        "O(V)", key_flags="OW insert"),
    Command(
        "setrange", "key offset value", "write denyoom", "2.2.0", "Overwrites a part of a value.",
        Core("setrange", OP_SETRANGE), "O(V)", key_flags="RW update"),
    Command(
        "strlen", "key", READ, "2.2.0", "Returns the length of a value.", Core("keys", OP_STRLEN), "O(1)",
        key_flags="RO", example="STRLEN {k}"),
    Command(
        "substr", "key start end", "readonly", "1.0.0", "Returns a part of a value, as GETRANGE does.",
        Core("getrange", OP_GETRANGE), "O(R)", key_flags="RO access"),
]

UNIT = "index_unit=BYTE|BIT"
GROUPS["bitmap"] = [
    Command(
        "bitcount", f"key [index=start end [{UNIT}]]", "readonly", "2.6.0", "Counts the ones in a value.",
        Core("bitcount", OP_BITCOUNT), "O(R)", key_flags="RO access"),
    Command(
        "bitfield",
        "key [operation=GET encoding offset|<write=[OVERFLOW <WRAP|SAT|FAIL>] "
        "<write_operation=SET encoding offset value:integer|INCRBY encoding offset increment>>]...", "write denyoom",
        "3.2.0", "Reads, sets and adds to integers of any length within a value.", Core("bitfield", OP_BITFIELD),
        "O(A + V)", key_flags="RW access update variable_flags"),
    Command(
        "bitfield_ro", "key [GET encoding offset]...", READ, "6.0.0", "Reads integers of any length within a value.",
        Core("bitfield", OP_BITFIELD_RO), "O(A)", key_flags="RO access"),
    Command(
        "bitop", "<operation=AND|OR|XOR|NOT|DIFF|DIFF1|ANDOR|ONE> destkey:key key...", "write denyoom", "2.6.0",
        "Sets a key to a combination of the bits of other values.", Core("bitop", OP_BITOP), "O(A + V)",
        key_flags="OW update|RO access"),
    Command(
        "bitpos", f"key bit [index=start [end_index=end [{UNIT}]]]", "readonly", "2.8.7",
        "Returns the position of the first bit that is 0, or 1.", Core("bitpos", OP_BITPOS), "O(R)",
        key_flags="RO access"),
    Command(
        "getbit", "key offset", READ, "2.2.0", "Returns a bit of a value.", Core("bit", OP_BITFIELD_RO), "O(1)",
        key_flags="RO access"),
    Command(
        "setbit", "key offset value:integer", "write denyoom", "2.2.0",
        "Sets a bit of a value, and returns the old one.", Core("bit", OP_BITFIELD), "O(V)",
        key_flags="RW access update"),
]

GROUPS["generic"] = [
    Command(
        "copy", "source:key destination:key [DB destination-db:integer] [REPLACE]", "write denyoom", "6.2.0",
        "Copies a value and its deadline to another key.", Core("copy", OP_COPY), "O(V)",
        key_flags="RO access|OW update"),
    Command(
        "del", "key...", "write", "1.0.0", "Deletes keys.", Core("keys", OP_DEL), "O(A)", key_flags="RM delete",
        tips=SUM),
    Command(
        "dump", "key", "readonly", "2.6.0", "Returns a value as RESTORE takes it, here and in Redis.",
        Core("keys", OP_DUMP), "O(V)", key_flags="RO access", tips=RANDOM),
    Command(
        "exists", "key...", READ, "1.0.0", "Counts how many of the keys exist.", Core("keys", OP_EXISTS), "O(A)",
        key_flags="RO", tips=SUM),
    Command(
        "expire", "key seconds [condition=NX|XX|GT|LT]", DELETE, "1.0.0", "Sets the time to live in seconds.",
        Core("expire", OP_EXPIRE, FLAG_RELATIVE, 1000), "O(1)", key_flags="RW update"),
    Command(
        "expireat", "key unix-time-seconds [condition=NX|XX|GT|LT]", DELETE, "1.2.0",
        "Sets when a key expires, as Unix seconds.", Core("expire", OP_EXPIRE, FLAG_ABSOLUTE, 1000), "O(1)",
        key_flags="RW update"),
    Command(
        "expiretime", "key", READ, "7.0.0", "Returns when a key expires, as Unix seconds.",
        Core("keys", OP_TTL, FLAG_ABSOLUTE, 1000), "O(1)", key_flags="RO access"),
    Command(
        "keys", "pattern", "readonly", "1.0.0", "Returns all keys that match a pattern.", Core("keys", OP_KEYS), "O(N)",
        acl="@keyspace @dangerous", tips=f"request_policy:all_shards {UNORDERED}"),
    Command(
        "move", "key db:integer", DELETE, "1.0.0", "Moves a key to another database.", Core("move", OP_MOVE, FLAG_NX),
        "O(V)", key_flags="RW access update"),
    container(
        "object", "2.2.3", "Describes how Redis would store a value.",
        Command(
            "encoding", "key", "readonly", "2.2.3", "Returns the encoding that the value has in Redis.",
            Core("object"), key_flags="RO", tips=RANDOM),
        Command(
            "freq", "key", "readonly", "4.0.0", "Returns how often the key is used, under an `-lfu` policy.",
            Core("object"), key_flags="RO", tips=RANDOM),
        Command(
            "idletime", "key", "readonly", "2.2.3", "Returns the seconds since its last use, under an `-lru` policy.",
            Core("object"), key_flags="RO", tips=RANDOM),
        Command(
            "refcount", "key", "readonly", "2.2.3", "Returns 1, or for a small number what Redis returns.",
            Core("object"), key_flags="RO", tips=RANDOM),
        acl="", core=Core("object"), help_since="6.2.0", complexity="O(1)"),
    Command(
        "persist", "key", DELETE, "2.2.0", "Removes the time to live of a key.", Core("keys", OP_PERSIST), "O(1)",
        key_flags="RW update"),
    Command(
        "pexpire", "key milliseconds [condition=NX|XX|GT|LT]", DELETE, "2.6.0",
        "Sets the time to live in milliseconds.", Core("expire", OP_EXPIRE, FLAG_RELATIVE, 1), "O(1)",
        key_flags="RW update"),
    Command(
        "pexpireat", "key unix-time-milliseconds [condition=NX|XX|GT|LT]", DELETE, "2.6.0",
        "Sets when a key expires, as Unix milliseconds.", Core("expire", OP_EXPIRE, FLAG_ABSOLUTE, 1), "O(1)",
        key_flags="RW update"),
    Command(
        "pexpiretime", "key", READ, "7.0.0", "Returns when a key expires, in milliseconds.",
        Core("keys", OP_TTL, FLAG_ABSOLUTE, 1), "O(1)", key_flags="RO access"),
    Command(
        "pttl", "key", READ, "2.6.0", "Returns the time to live in milliseconds.", Core("keys", OP_TTL, 0, 1), "O(1)",
        key_flags="RO access", tips=RANDOM),
    Command(
        "randomkey", "", "readonly", "1.0.0", "Returns a random key.", Core("keys", OP_RANDOMKEY), "O(1)",
        tips=f"request_policy:all_shards response_policy:special {RANDOM}"),
    Command(
        "rename", "key newkey:key", "write", "1.0.0", "Renames a key.", Core("keys", OP_RENAME), "O(V)",
        key_flags="RW access delete|OW update"),
    Command(
        "renamenx", "key newkey:key", DELETE, "1.0.0", "Renames a key if the new name is unused.",
        Core("keys", OP_RENAME, FLAG_NX), "O(V)", key_flags="RW access delete|OW insert"),
    Command(
        "restore", "key ttl:integer serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency:integer]",
        "write denyoom", "2.6.0", "Sets a value that DUMP returned, here or in Redis.", Core("restore", OP_RESTORE),
        "O(V)", key_flags="OW update", acl="@keyspace @dangerous"),
    Command(
        "scan", "cursor:integer [MATCH pattern] [COUNT count:integer] [TYPE type]", "readonly", "2.8.0",
        "Returns some keys, and a cursor for the next ones.", Core("scan", OP_SCAN), "O(count)",
        tips=f"{RANDOM} request_policy:special response_policy:special"),
    Command(
        "touch", "key...", READ, "3.2.1", "Counts how many of the keys exist, and notes their use.",
        Core("keys", OP_EXISTS, EXISTS_USES), "O(A)", key_flags="RO", tips=SUM),
    Command(
        "ttl", "key", READ, "1.0.0", "Returns the time to live in seconds.", Core("keys", OP_TTL, 0, 1000), "O(1)",
        key_flags="RO access", tips=RANDOM),
    Command(
        "type", "key", READ, "1.0.0", "Returns the type of a value.", Core("keys", OP_TYPE), "O(1)", key_flags="RO"),
    Command(
        "unlink", "key...", DELETE, "4.0.0", "Deletes keys.", Core("keys", OP_DEL), "O(A)", key_flags="RM delete",
        tips=SUM),
    Command(
        "wait", "numreplicas timeout", "blocking", "3.0.0",
        "Returns how many other replicas are known to have the earlier writes.", acl="@connection",
        tips="request_policy:all_shards response_policy:agg_min"),
    Command(
        "waitaof", "numlocal:integer numreplicas timeout", "blocking", "7.2.0",
        "Returns how many disks are known to have synced the earlier writes.", acl="@connection",
        tips="request_policy:all_shards response_policy:agg_min"),
]

BY_SHARD = f"{RANDOM} request_policy:all_shards response_policy:special"
LOADS = "admin noscript no_async_loading"
GROUPS["server"] = [
    container(
        "acl", "6.0.0", "Shows and changes the users of the cell.",
        Command("cat", "[categoryname]", DESCRIBING, "6.0.0", "Lists the categories, or the commands of one."),
        Command(
            "deluser", "username...", ADMIN, "6.0.0", "Deletes users, and closes their connections.", tips=EACH_NODE),
        Command(
            "dryrun", "username command [arg...]", ADMIN, "7.0.0", "Returns whether a user may make a request."),
        Command("genpass", "[bits:integer]", DESCRIBING, "6.0.0", "Returns a random password."),
        Command("getuser", "username", ADMIN, "6.0.0", "Returns the rules of a user."),
        Command("list", "", ADMIN, "6.0.0", "Returns the rules of all users."),
        Command("load", "", ADMIN, "6.0.0", "Is refused: there is no ACL file."),
        Command(
            "log", "[operation=count:integer|RESET]", ADMIN, "6.0.0", "Returns what this replica has refused lately."),
        Command("save", "", ADMIN, "6.0.0", "Is refused: each change is stored at once.", tips=EACH_NODE),
        Command(
            "setuser", "username [rule...]", ADMIN, "6.0.0", "Creates or changes a user, on all replicas.",
            tips=EACH_NODE),
        Command("users", "", ADMIN, "6.0.0", "Returns the names of all users."),
        Command("whoami", "", DESCRIBING, "6.0.0", "Returns the user of the connection."),
        acl="", help_since="6.0.0"),
    Command(
        "bgrewriteaof", "", "admin noscript no_async_loading", "1.0.0",
        "Takes a snapshot at this replica, and compacts its log.", acl="@dangerous"),
    Command(
        "bgsave", "[SCHEDULE]", "admin noscript no_async_loading", "1.0.0",
        "Takes a snapshot at this replica; CANCEL aborts one.", acl="@dangerous"),
    container(
        "command", "2.8.13", "Describes the commands.",
        Command("count", "", "loading stale", "2.8.13", "Returns the number of commands.", acl="@connection"),
        Command(
            "docs", "[command-name...]", "loading stale", "7.0.0", "Returns the documentation of commands.",
            acl="@connection", tips=UNORDERED),
        Command(
            "getkeys", "command [arg...]", "loading stale", "2.8.13", "Returns the keys of a request.",
            acl="@connection"),
        Command(
            "getkeysandflags", "command [arg...]", "loading stale", "7.0.0",
            "Returns the keys of a request, and its use of each.", acl="@connection"),
        Command(
            "info", "[command-name...]", "loading stale", "2.8.13", "Describes commands.", acl="@connection",
            tips=UNORDERED),
        Command(
            "list", "[FILTERBY <filterby=MODULE module-name|ACLCAT category|PATTERN pattern>]", "loading stale",
            "7.0.0", "Returns the names of commands.", acl="@connection", tips=UNORDERED),
        acl="@connection", tips=UNORDERED, alone=True),
    container(
        "config", "2.0.0", "Shows settings under their Redis names.",
        Command("get", "parameter...", ADMIN, "2.0.0", "Returns the settings whose names match."),
        Command("resetstat", "", ADMIN, "2.0.0", "Sets the counters of INFO to zero.", tips=EACH_NODE),
        Command("rewrite", "", ADMIN, "2.8.0", "Is refused: replicas never write cell.toml.", tips=EACH_NODE),
        Command(
            "set", "<parameter value>...", ADMIN, "2.0.0",
            "Changes some settings, most for the whole cell; of all others it accepts only the present value.",
            tips=EACH_NODE)),
    Command(
        "debug", "subcommand [arg...]", "admin noscript loading stale", "1.0.0",
        "Answers test programs that were written for Redis; SLEEP delays only the reply.", Core("debug"),
        acl="@dangerous"),
    Command(
        "dbsize", "", READ, "1.0.0", "Returns the number of keys.", Core("keys", OP_DBSIZE), "O(1)", acl="@keyspace",
        tips="request_policy:all_shards response_policy:agg_sum"),
    Command(
        "flushall", "[async=ASYNC|SYNC]", "write", "1.0.0", "Deletes the keys of all databases.",
        Core("flush", OP_FLUSH, FLUSH_ALL), "O(1)", acl="@keyspace @dangerous", tips=ALL),
    Command(
        "flushdb", "[async=ASYNC|SYNC]", "write", "1.0.0", "Deletes all keys of a database.", Core("flush", OP_FLUSH),
        "O(1)", acl="@keyspace @dangerous", tips=ALL),
    Command(
        "info", "[section...]", "loading stale", "1.0.0", "Describes the replica and its cell.", acl="@dangerous",
        tips="nondeterministic_output request_policy:all_shards response_policy:special"),
    Command(
        "lastsave", "", "loading stale fast", "1.0.0", "Returns when this replica took its last snapshot.",
        acl="@admin @dangerous", tips=RANDOM),
    Command("lolwut", "[VERSION version:integer]", READ, "5.0.0", "Returns the version of Redis that INFO reports."),
    container(
        "latency", "2.8.13", "Shows the latency spikes of this replica, and the times of commands.",
        Command("doctor", "", ADMIN, "2.8.13", "Describes the spikes, with advice.", tips=BY_NODE),
        Command("graph", "event", ADMIN, "2.8.13", "Draws the spikes of an event.", tips=BY_NODE),
        Command(
            "histogram", "[command...]", ADMIN, "7.0.0", "Returns the distribution of each command's times.",
            tips=BY_NODE),
        Command("history", "event", ADMIN, "2.8.13", "Returns the spikes of an event.", tips=BY_NODE),
        Command("latest", "", ADMIN, "2.8.13", "Returns the last and the highest spike of each event.", tips=BY_NODE),
        Command(
            "reset", "[event...]", ADMIN, "2.8.13", "Forgets the spikes of some events, or all.",
            tips="request_policy:all_nodes response_policy:agg_sum"),
        help_since="2.8.13"),
    container(
        "memory", "4.0.0", "Shows how much memory a key takes, or the replica.",
        Command("doctor", "", "", "4.0.0", "Says where to look for a lack of memory.", tips=BY_SHARD),
        Command("malloc-stats", "", "", "4.0.0", "Says that the allocator has no statistics.", tips=BY_SHARD),
        Command("purge", "", "", "4.0.0", "Has no effect: free memory is returned without it.", tips=ALL),
        Command("stats", "", "", "4.0.0", "Returns the sizes of INFO memory under Redis's names.", tips=BY_SHARD),
        Command(
            "usage", "key [SAMPLES count:integer]", "readonly", "4.0.0",
            "Returns how many bytes of memory a key takes, with its value.", Core("memory"), key_flags="RO"),
        core=Core("memory"), help_since="4.0.0", complexity="O(1)"),
    container(
        "module", "4.0.0", "Says that a cell has no modules.",
        Command("list", "", "admin noscript", "4.0.0", "Returns no modules.", tips=UNORDERED),
        Command("load", "path [arg...]", LOADS, "4.0.0", "Is refused."),
        Command("loadex", "path [CONFIG name value]... [ARGS args...]", LOADS, "7.0.0", "Is refused."),
        Command("unload", "name", LOADS, "4.0.0", "Is refused.")),
    Command("monitor", "", ADMIN, "1.0.0", "Shows each request that this replica gets."),
    Command("replconf", "[option...]", f"{ADMIN} allow_busy", "3.0.0", "Takes the options for SYNC."),
    Command(
        "role", "", CONNECTION, "2.8.12", "Returns the role of this replica, and the other replicas.",
        acl="@admin @dangerous"),
    Command(
        "save", "", "admin noscript no_async_loading no_multi", "1.0.0",
        "Takes a snapshot at this replica, and waits for it.", acl="@dangerous"),
    Command(
        "shutdown", "[nosave_save=NOSAVE|SAVE] [NOW] [FORCE] [ABORT]", f"{ADMIN} no_multi allow_busy", "1.0.0",
        "Stops this replica, as SIGTERM does."),
    Command(
        "sync", "", "admin noscript no_async_loading no_multi", "1.0.0",
        "Sends a dump.rdb to `redis-cli --rdb`, but no writes after it.", acl="@dangerous"),
    container(
        "slowlog", "2.2.12", "Shows the slow requests of this replica's clients.",
        Command(
            "get", "[count:integer]", "admin loading stale", "2.2.12", "Returns the newest entries.",
            tips=f"request_policy:all_nodes {RANDOM}"),
        Command(
            "len", "", "admin loading stale", "2.2.12", "Returns the number of entries.",
            tips=f"request_policy:all_nodes response_policy:agg_sum {RANDOM}"),
        Command("reset", "", "admin loading stale", "2.2.12", "Forgets all entries.", tips=EACH_NODE),
        help_since="6.2.0"),
    Command(
        "failover", "[target=TO host port:integer [FORCE]] [ABORT] [TIMEOUT milliseconds]", "admin noscript stale",
        "6.2.0", "At the master, begins to hand over to another replica; FORCE is refused.", acl="@dangerous"),
    container(
        "fpl.config", "0.4.0", "Shows and changes the settings of the cell; `fastpaxos-live config` sends it.",
        Command("get", "", ADMIN, "0.4.0", "Returns each one's name, value, source, and value without the cell's."),
        Command("reset", "name...", ADMIN, "0.4.0", "Lets each replica's configuration hold again."),
        Command("set", "<name value>...", ADMIN, "0.4.0", "Changes settings of the cell, also its fsync policy."),
        Command(
            "try", "seconds:integer [setting=<name value>]...", ADMIN, "0.5.0",
            "Puts settings into force for that long, in place of any earlier trial."),
        help_since="0.4.0"),
    container(
        "fpl.member", "0.2.0", "Shows and changes the members of the cell; `fastpaxos-live member` sends it.",
        Command("cell", "", ADMIN, "0.2.0", "Returns what `serve --join` must know of the cell, as JSON."),
        Command(
            "change",
            "[add=ADD name client peer admin]... [move=MOVE name client peer admin]... [PROMOTE new]... "
            "[REMOVE old]... [FORCE] [DRYRUN]",
            "admin noscript no_multi", "0.2.0", "Changes the members, at the master, and returns them as JSON."),
        Command("list", "", DESCRIBING, "0.2.0", "Returns the members as JSON."),
        help_since="0.2.0"),
    container(
        "fpl.proxy", "0.8.0", "Serves `fastpaxos-live proxy`.",
        Command(
            "bind", "id term [WATCHED]", OF_PROXY, "0.9.0",
            "Ties the connection to one mastership, and marks its steps.",
            acl="@connection"),
        Command(
            "master", "[level]", "noscript no_multi skip_slowlog", "0.8.0",
            "Describes the master, and pushes each change.", acl="@connection"),
        Command(
            "resume", "[position]", "noscript no_multi skip_slowlog", "0.8.0",
            "Gives pushes a position, or begins with the messages after one.", acl="@pubsub"),
        Command(
            "settle", "id term step:integer since:integer", OF_PROXY, "0.9.0",
            "Ends a bound connection, and returns the replies that its last step has had.", acl="@connection"),
        Command(
            "share", "[cell [protover:integer index:integer [username password]]]", OF_PROXY, "0.9.0",
            "Prepares a spare connection for that cell; alone, it returns the cell for which this replica can read.",
            acl="@connection"),
        help_since="0.8.0"),
    container(
        "fpl.tunnel", "0.5.0", "Leads a tool that reaches only this port to another port of the cell.",
        Command(
            "open", "address", "admin noscript no_multi skip_slowlog", "0.5.0",
            "Connects to a member's client or admin address, and pushes what comes from there."),
        Command("send", "bytes", "admin noscript no_multi skip_slowlog", "0.5.0", "Sends bytes there."),
        help_since="0.5.0"),
    Command(
        "fpl.upgrade", "level:integer", "admin noscript no_multi", "0.2.0",
        "Begins to raise the cell's level, at the master; `fastpaxos-live upgrade finish` sends it.", acl="@dangerous"),
    Command(
        "swapdb", "index1:integer index2:integer", DELETE, "4.0.0", "Swaps two databases.", Core("swapdb", OP_SWAPDB),
        "O(1)", acl="@keyspace @dangerous"),
    Command(
        "time", "", "loading stale fast", "2.6.0", "Returns the time of this replica's clock: seconds, microseconds.",
        tips=RANDOM),
]

RUNS = "noscript stale skip_monitor no_mandatory_keys movablekeys"
CALLED = "numkeys:integer [key...] [arg...]"
EVAL, EVAL_RO = Core("eval", OP_SCRIPT), Core("eval", OP_SCRIPT, SCRIPT_READS)
SCRIPT, FUNCTION = Core("script", OP_SCRIPT), Core("function", OP_SCRIPT)
ITS_COMMANDS = "that of its commands"
FIRST_ONLY = "request_policy:all_shards response_policy:one_succeeded"
EVERYWHERE = "request_policy:all_nodes response_policy:all_succeeded"
GROUPS["scripting"] = [
    Command(
        "eval", f"script {CALLED}", RUNS, "2.6.0", "Runs a Lua script atomically, and stores it.", EVAL, ITS_COMMANDS,
        key_flags="RW access update"),
    Command(
        "evalsha", f"sha1 {CALLED}", RUNS, "2.6.0", "Runs a stored script.", EVAL, ITS_COMMANDS,
        key_flags="RW access update"),
    Command(
        "eval_ro", f"script {CALLED}", f"readonly {RUNS}", "7.0.0", "Runs a Lua script that may not write.", EVAL_RO,
        ITS_COMMANDS, key_flags="RO access"),
    Command(
        "evalsha_ro", f"sha1 {CALLED}", f"readonly {RUNS}", "7.0.0", "Runs a stored script that may not write.",
        EVAL_RO, ITS_COMMANDS, key_flags="RO access"),
    Command(
        "fcall", f"function {CALLED}", RUNS, "7.0.0", "Runs a function of a library atomically.", EVAL, ITS_COMMANDS,
        key_flags="RW access update"),
    Command(
        "fcall_ro", f"function {CALLED}", f"readonly {RUNS}", "7.0.0", "Runs a function that may not write.", EVAL_RO,
        ITS_COMMANDS, key_flags="RO access"),
    container(
        "function", "7.0.0", "Stores libraries of functions in the cell.",
        Command("dump", "", "noscript", "7.0.0", "Returns all libraries as a payload for RESTORE.", FUNCTION, "O(V)"),
        Command(
            "delete", "library-name", "write noscript", "7.0.0", "Removes a library.", FUNCTION, "O(V)", tips=ALL),
        Command(
            "flush", "[async=ASYNC|SYNC]", "write noscript", "7.0.0", "Removes all libraries.", FUNCTION, "O(1)",
            tips=ALL),
        Command("kill", "", "noscript allow_busy", "7.0.0", "Fails: a function ends by its budget.", tips=FIRST_ONLY),
        Command(
            "list", "[LIBRARYNAME library-name-pattern] [WITHCODE]", "noscript", "7.0.0", "Describes the libraries.",
            FUNCTION, "O(V)", tips=UNORDERED),
        Command(
            "load", "[REPLACE] function-code", "write denyoom noscript", "7.0.0", "Stores a library.", FUNCTION, "O(V)",
            tips=ALL),
        Command(
            "restore", "serialized-value [policy=FLUSH|APPEND|REPLACE]", "write denyoom noscript", "7.0.0",
            "Stores the libraries of a payload from DUMP.", FUNCTION, "O(V)", tips=ALL),
        Command(
            "stats", "", "noscript allow_busy", "7.0.0", "Counts libraries and functions.", FUNCTION, "O(V)",
            tips=f"{RANDOM} request_policy:all_shards response_policy:special"),
        acl="", help_since="7.0.0", core=FUNCTION),
    container(
        "script", "2.6.0", "Stores scripts in the cell.",
        Command("debug", "<mode=YES|SYNC|NO>", "noscript", "3.2.0", "Accepts only NO: there is no debugger."),
        Command(
            "exists", "sha1...", "noscript", "2.6.0", "Returns whether scripts are stored.", SCRIPT, "O(A)",
            tips="request_policy:all_shards response_policy:agg_logical_and"),
        Command(
            "flush", "[async=ASYNC|SYNC]", "noscript", "2.6.0", "Removes all scripts.", SCRIPT, "O(1)",
            tips=EVERYWHERE),
        Command("kill", "", "noscript allow_busy", "2.6.0", "Fails: a script ends by its budget.", tips=FIRST_ONLY),
        Command(
            "load", "script", "noscript stale", "2.6.0", "Stores a script, and returns its SHA-1.", SCRIPT, "O(V)",
            tips=EVERYWHERE),
        acl="", core=SCRIPT),
]

# Redis does not have those that begin with FPL.; their `since` is the version of this program.
GROUPS["transactions"] = [
    Command(
        "discard", "", f"{CONNECTION} allow_busy", "2.0.0", "Drops all requests since MULTI, and all watched keys.",
        Core("discard")),
    Command(
        "exec", "", "noscript loading stale skip_slowlog", "1.2.0", "Executes all requests since MULTI, or none.",
        Core("exec"), "that of its parts"),
    Command(
        "multi", "", f"{CONNECTION} allow_busy", "1.2.0", "Queues the next requests until EXEC.", Core("multi")),
    Command(
        "unwatch", "", f"{CONNECTION} allow_busy", "2.2.0", "Forgets all watched keys.", Core("unwatch")),
    Command(
        "watch", "key...", f"{CONNECTION} allow_busy", "2.2.0", "Makes EXEC fail if one of the keys has changed.",
        Core("watch"), "O(A)", key_flags="RO"),
    Command(
        "fpl.changes", "cursor [MATCH pattern] [BLOCK milliseconds:integer] [COUNT count:integer]",
        "readonly blocking noscript no_multi", "0.2.0", "Returns the changes of keys after a cursor, in order.",
        acl="@keyspace", tips=RANDOM),
    Command(
        "fpl.cursor", "", "noscript fast", "0.2.0", "Returns a cursor for FPL.CHANGES that stands for this moment.",
        Core("keys", OP_CURSOR), "O(1)", acl="@keyspace @read"),
    Command(
        "fpl.stopchanges", "", "admin noscript", "0.2.0",
        "Makes the replicas keep no changes until the next FPL.CURSOR.",
        Core("keys", OP_STOPCHANGES), "O(1)", acl=""),
    Command(
        "fpl.follow", "expected position", "write admin", "0.3.0",
        "Moves the position of `import --follow`, and returns the former one. While there is one, no key expires.",
        Core("pairs", OP_FOLLOW), "O(1)", acl=""),
    Command(
        "fpl.epoch", "", READ, "0.1.0", "Returns the epoch of the master.", Core("keys", OP_EPOCH), "O(1)",
        acl="@keyspace"),
    Command(
        "fpl.multiop",
        "[test=IF <condition=ABSENT key|PRESENT key|VALUE key relation value|VERSION key relation version:integer|"
        "EPOCH relation epoch:integer>]... [then=THEN numargs:integer command [arg...]]... "
        "[otherwise=ELSE numargs:integer command [arg...]]... [needs=NEEDS numargs:integer command]... "
        "[PIPELINED]",
        "write denyoom", "0.1.0",
        "Evaluates tests, and executes the commands for their outcome, atomically.", Core("multiop"),
        "that of its parts", acl="@keyspace @transaction"),
    Command(
        "fpl.session", "<OPEN|CLOSE session|SETTLE session number token|session number command [arg...]>",
        "write denyoom", "0.1.0",
        "Executes a request exactly once, however often it is repeated.", Core("session"), "that of its parts",
        acl="@keyspace @transaction"),
    Command(
        "fpl.version", "key", READ, "0.1.0", "Returns the version of a key, which each write changes; 0: no key.",
        Core("keys", OP_VERSION), "O(V)", key_flags="RO", acl="@keyspace"),
]

GROUPS["connection"] = [
    Command(
        "auth", "[username] password", f"{CONNECTION} no_auth allow_busy", "1.0.0", "Authenticates the connection."),
    container(
        "client", "2.4.0", "Lists and names connections.",
        Command("caching", "<mode=YES|NO>", DESCRIBING, "6.0.0", "Says whether the next request is tracked."),
        Command("getname", "", DESCRIBING, "2.6.9", "Returns the connection's name."),
        Command("getredir", "", DESCRIBING, "6.0.0", "Returns the connection that gets this one's invalidations."),
        Command("id", "", DESCRIBING, "5.0.0", "Returns the connection's number."),
        Command("info", "", DESCRIBING, "6.2.0", "Describes this connection.", tips=RANDOM),
        Command(
            "kill",
            "<filter=ip:port:string|<new-format=[ID client-id:integer]|"
            "[TYPE <normal_master_slave_pubsub=NORMAL|MASTER|SLAVE|REPLICA|PUBSUB>]|[USER username]|"
            "[ADDR ip:port:string]|[LADDR ip:port:string]|[SKIPME <YES|NO>]|[MAXAGE seconds]>...>",
            ADMIN, "2.4.0", "Closes connections of this replica, or by ID of any."),
        Command(
            "list", "[TYPE <NORMAL|MASTER|REPLICA|PUBSUB>] [ID client-id...]", ADMIN, "2.4.0",
            "Describes the connections of this replica, and the named ones of the others.", tips=RANDOM),
        Command("no-evict", "<enabled=ON|OFF>", ADMIN, "7.0.0", "Only sets the flag in CLIENT LIST."),
        Command(
            "no-touch", "<enabled=ON|OFF>", DESCRIBING, "7.2.0", "Has no effect: every access counts for eviction."),
        Command(
            "pause", "timeout [mode=WRITE|ALL]", ADMIN, "3.0.0", "Postpones the requests that this replica gets."),
        Command(
            "reply", "<ON|OFF|SKIP>", DESCRIBING, "3.2.0", "Drops the replies to this connection, or the next one."),
        Command(
            "setinfo", "<attr=LIB-NAME libname|LIB-VER libver>", DESCRIBING, "7.2.0",
            "Names the client's library and its version.", tips=EACH_NODE),
        Command("setname", "connection-name", DESCRIBING, "2.6.9", "Names the connection.", tips=EACH_NODE),
        Command(
            "tracking",
            "<status=ON|OFF> [REDIRECT client-id] [PREFIX prefix]... [BCAST] [OPTIN] [OPTOUT] [NOLOOP]", DESCRIBING,
            "6.0.0", "Tells the connection when keys that it may have cached change."),
        Command("trackinginfo", "", DESCRIBING, "6.2.0", "Describes how this connection is tracked."),
        Command(
            "unblock", "client-id:integer [timeout_error=TIMEOUT|ERROR]", ADMIN, "5.0.0",
            "Ends the wait of a blocking command."),
        Command("unpause", "", ADMIN, "6.2.0", "Ends CLIENT PAUSE."),
        acl=""),
    Command("echo", "message", "loading stale fast", "1.0.0", "Returns its argument.", Core("echo")),
    Command(
        "hello", "[arguments=protover [AUTH username password] [SETNAME clientname]]",
        f"{CONNECTION} no_auth allow_busy", "6.0.0", "Chooses the version of RESP."),
    Command("ping", "[message]", "fast", "1.0.0", "Answers PONG, or its argument.", Core("ping"), tips=ALL),
    Command("quit", "[ignored...]", f"{CONNECTION} no_auth allow_busy", "1.0.0", "Closes the connection."),
    Command("reset", "", f"{CONNECTION} no_auth allow_busy", "6.2.0", "Resets the state of the connection.",
        Core("call")),
    Command("select", "index", "loading stale fast", "1.0.0", "Chooses a database, 0 to 15.", Core("select")),
]

SUBSCRIBING = "pubsub noscript loading stale"
PUBSUB = "pubsub loading stale"

GROUPS["pubsub"] = [
    Command(
        "psubscribe", "pattern...", SUBSCRIBING, "2.0.0", "Receives the messages of channels that match.",
        Core("subscribe")),
    Command(
        "publish", "channel message", f"{PUBSUB} fast", "2.0.0", "Sends a message to the subscribers at all replicas.",
        Core("pairs", OP_PUBLISH), "O(V)"),
    container(
        "pubsub", "2.8.0", "Describes the subscriptions in the cell.",
        Command("channels", "[pattern]", PUBSUB, "2.8.0", "Returns the channels that have subscribers."),
        Command("numpat", "", PUBSUB, "2.8.0", "Returns the number of patterns that have subscribers."),
        Command("numsub", "[channel...]", PUBSUB, "2.8.0", "Returns the number of subscribers of each channel."),
        Command("shardchannels", "[pattern]", PUBSUB, "7.0.0", "Returns the shard channels that have subscribers."),
        Command(
            "shardnumsub", "[shardchannel...]", PUBSUB, "7.0.0",
            "Returns the number of subscribers of each shard channel."),
        help_since="6.2.0"),
    Command("punsubscribe", "[pattern...]", SUBSCRIBING, "2.0.0", "Ends subscriptions to patterns.", Core("subscribe")),
    Command(
        "spublish", "shardchannel:key message", f"{PUBSUB} fast", "7.0.0", "Sends a message to a shard channel.",
        Core("pairs", OP_PUBLISH, PUBLISH_SHARD), "O(V)", key_flags="not_key"),
    Command(
        "ssubscribe", "shardchannel:key...", SUBSCRIBING, "7.0.0", "Receives the messages of shard channels.",
        Core("subscribe"), key_flags="not_key"),
    Command("subscribe", "channel...", SUBSCRIBING, "2.0.0", "Receives the messages of channels.", Core("subscribe")),
    Command(
        "sunsubscribe", "[shardchannel:key...]", SUBSCRIBING, "7.0.0", "Ends subscriptions to shard channels.",
        Core("subscribe"), key_flags="not_key"),
    Command("unsubscribe", "[channel...]", SUBSCRIBING, "2.0.0", "Ends subscriptions to channels.", Core("subscribe")),
]

GROUPS["cluster"] = [
    container(
        "cluster", "3.0.0", "Describes the cluster, or a single cell as a cluster of one shard.",
        Command("info", "", "stale", "3.0.0", "Describes the state of the cluster.", tips=RANDOM),
        Command("keyslot", "key:string", "stale", "3.0.0", "Returns the hash slot of a key."),
        Command("myid", "", "stale", "3.0.0", "Returns the node id of this replica."),
        Command("myshardid", "", "stale", "7.2.0", "Returns the id of this cell as a shard.", tips=RANDOM),
        Command("nodes", "", "stale", "3.0.0", "Lists the replicas as nodes.", tips=RANDOM),
        Command("shards", "", "loading stale", "7.0.0", "Returns each cell as a shard, with its nodes.", tips=RANDOM),
        Command(
            "slots", "", "loading stale", "3.0.0",
            "Maps the slots to the master and the other replicas of their cells.",
            tips=RANDOM)),
    container(
        "fpl.cluster", "0.3.0", "Joins cells to a cluster, and moves slots between them.",
        Command(
            "call", "request", "admin noscript no_multi skip_slowlog", "0.3.0",
            "Takes a request of another cell or of `fastpaxos-live cluster`, at the master.")),
    Command(
        "asking", "", "fast", "3.0.0", "Has no effect: a slot moves at one moment, so there is no ASK.",
        acl="@connection"),
    Command(
        "readonly", "", "loading stale fast", "3.0.0", "Lets any replica answer reads; writes are redirected.",
        acl="@connection"),
    Command("readwrite", "", "loading stale fast", "3.0.0", "Asks for redirects to the master.", acl="@connection"),
]

GROUPS["sentinel"] = [
    container(
        "sentinel", "2.8.4", "Tells clients in Sentinel mode where the master is.",
        Command("get-master-addr-by-name", "name:string", DESCRIBING, "2.8.4", "Returns the address of the master."),
        Command("master", "name:string", DESCRIBING, "2.8.4", "Describes the master."),
        Command("masters", "", DESCRIBING, "2.8.4", "Lists the one master."),
        Command("replicas", "name:string", DESCRIBING, "5.0.0", "Lists the followers."),
        Command("sentinels", "name:string", DESCRIBING, "2.8.4", "Lists the other replicas, as Sentinels."),
        Command("slaves", "name:string", DESCRIBING, "2.8.4", "Lists the followers.")),
]

for _group, _rows in _OF_TYPES.items():
    GROUPS[_group] = GROUPS.get(_group, []) + _rows


def _complete(command: Command, group: str, container: str = "") -> Command:
    words = 2 if container else 1
    keys = keys_of(command.syntax, words)
    if "movablekeys" in command.flags:  # as in Redis, only a key that comes first has a position
        keys = (1, 1, 1) if keys[0] == 1 else (0, 0, 0)
    return command._replace(
        name=f"{container}|{command.name}" if container else command.name, group=group,
        arity=arity_of(command.syntax, words), keys=keys,
        subcommands=tuple(_complete(sub, group, command.name) for sub in command.subcommands),
    )  # fmt: skip


COMMANDS = {
    command.name: _complete(command, group)
    for group, command in sorted(((g, c) for g, rows in GROUPS.items() for c in rows), key=lambda pair: pair[1].name)
}


def examples(keys: dict[str, str]) -> list[str]:
    """Return the examples of the commands in these groups, each with the key that is given for its group."""
    return [one.example.format(k=keys[one.group]) for one in COMMANDS.values() if one.example and one.group in keys]


def twins_in(twins: str) -> list[list[Command]]:
    """Return the alternatives in a value of `rights.TWINS`, each with its commands."""
    return [[_twin(name) for name in names.split()] for names in twins.split(" or ")]


def _twin(name: str) -> Command:
    command = COMMANDS.get(name.partition("|")[0])
    rows = (command, *command.subcommands) if command else ()
    absent = Command(name, "", ADMIN, "", "")  # the twins that a cell lacks are all administrative in Redis
    return next((row for row in rows if row.name == name), absent)


# Missing commands of Redis, with a hint for the log: one line for each client.
HINTS = {
    "PSYNC": "no redis-server can be a replica of a cell: `redis-cli --rdb` or `fastpaxos-live export` copies all keys",
}
