"""Requests to every command of COMMAND, both as applications send them and as no application would.

No reply depends on the moment of execution: times to live are far away or over.
"""

from random import Random

from tests.redis_server.resp_requests import (
    INTEGERS,
    KEYS,
    NAMES,
    NOT_REDIS,
    OF_TYPES,
    TRANSACTIONS,
    VALUES,
    Sensible,
)
from tests.redis_server.witness import Version

from fastpaxos_live.spec.commands import COMMANDS

LARGE = [b"L" * 20_000, b"\0\r\n\xff" * 5_000]
CONNECTS = [  # the first requests of libraries and tools
    [b"HELLO 3", b"CLIENT SETINFO LIB-NAME redis-py", b"CLIENT SETINFO LIB-VER 8.0", b"CLUSTER SLOTS", b"COMMAND"],
    [b"HELLO 3 AUTH default x SETNAME jedis", b"CLIENT SETINFO lib-name jedis", b"PING", b"CLUSTER NODES"],
    [b"HELLO 3", b"CLIENT SETNAME lettuce", b"CLUSTER NODES", b"CLIENT ID", b"INFO", b"CLUSTER MYID", b"READONLY"],
    [b"HELLO 3 SETNAME go", b"CLIENT MAINT_NOTIFICATIONS ON", b"CLIENT SETINFO LIB-NAME go-redis", b"CLUSTER SHARDS"],
    [b"INFO", b"CLUSTER SLOTS", b"READONLY", b"CLIENT SETNAME ioredis", b"CLUSTER INFO", b"READWRITE"],
    [b"COMMAND DOCS", b"COMMAND COUNT", b"COMMAND INFO get", b"COMMAND LIST", b"CLIENT LIST", b"CLIENT TRACKING OFF"],
    [b"CONFIG GET save", b"CONFIG GET appendonly", b"CLIENT NO-EVICT on", b"CLUSTER KEYSLOT a", b"ROLE", b"RESET"],
    [b"CLUSTER SLOTS", b"MULTI", b"EXEC", b"MULTI", b"PING", b"FLUSHALL", b"DBSIZE", b"EXEC", b"DBSIZE", b"SCAN 0"],
    [b"HELLO 2", b"CLIENT CAPA redirect", b"CLIENT IMPORT-SOURCE ON", b"SELECT 0", b"CLIENT REPLY", b"CLUSTER LINKS"],
]
OTHER_TALKS = [  # these show rows of the table, too
    [b"MULTI", *[b"KEYS *"] * 5, b"EXEC"],
]
# Arguments after the name of a command or subcommand without keys, mixed with arbitrary ones.
WORDS = {
    "auth": [b"default", b"", b"secret", b"joe", b"x" * 200],
    "client|getname": [],
    "client|id": [],
    "client|info": [],
    "client|kill": [b"ID", b"99999999", b"x", b"TYPE", b"master", b"ADDR", b"1.2.3.4:5", b"USER", b"skipme", b"yes"],
    "client|list": [
        b"TYPE", b"normal", b"pubsub", b"master", b"replica", b"slave", b"ID", b"0", b"-1", b"x", b"type\0",
    ],
    "client|no-evict": [b"ON", b"OFF", b"MAYBE", b"on\0"],
    "client|reply": [b"ON", b"on", b"x", b"on\0"],
    "client|no-touch": [b"ON", b"off", b"MAYBE"],
    "client|setinfo": [b"LIB-NAME", b"lib-ver", b"x", b"a b", b""],
    "client|unblock": [b"99999999", b"x", b"", b"TIMEOUT", b"error", b"error\0"],
    "client|setname": [b"", b"me", b"a b", b"tab\t", b"\xff", b"new\nline", b"n" * 64],
    "cluster|info": [],
    "cluster|keyslot": [b"foo", b"{a}b", b"", b"{}a", b"a{b}c{d}", b"\xff\0"],
    "command|getkeys": [
        b"GET", b"MSET", b"DEL", b"PING", b"SET", b"nosuch", b"a", b"1", b"SETEX", b"CLIENT", b"GETEX", b"EXPIRE",
    ],
    "command|info": [name.upper().encode() for name in sorted(COMMANDS)] + [b"nosuch", b"client|id", b"get|x", b""],
    "command|list": [b"FILTERBY", b"MODULE", b"ACLCAT", b"PATTERN", b"x", b"nosuch*"],
    "config|get": [
        b"maxmemory", b"SAVE", b"appendonly", b"timeout", b"nosuch", b"maxmem[a-o]ry", b"", b"\\m", b"data?ases",
    ],
    "config|resetstat": [],
    "config|set": [
        b"timeout", b"0", b"timeout", b"70", b"0", b"-1", b"2147483648", b"x", b"daemonize", b"yes", b"nosuch",
        b"databases", b"cluster-enabled", b"no", b"SAVE", b"", b"maxmemory-policy", b"noeviction", b"TIMEOUT",
    ],
    "config|rewrite": [],
    "dbsize": [],
    "function|dump": [],
    "function|flush": [b"ASYNC", b"sync", b"x"],
    "function|list": [b"LIBRARYNAME", b"withcode", b"WITHCODE", b"x", b"librarynamE"],
    "hello": [
        b"2", b"3", b"2", b"3", b"4", b"1", b"x", b"AUTH", b"default", b"pass", b"SETNAME", b"me", b"setname\0", b"a b",
        b"", b"03",
    ],
    "info": [
        b"server", b"CLIENTS", b"memory", b"persistence", b"stats", b"replication", b"cpu", b"cluster", b"keyspace",
        b"nosuch", b"all", b"default", b"everything", b"commandstats", b"errorstats",
    ],
    "latency|graph": [b"command", b"", b"x\0y"],
    "latency|history": [b"command", b""],
    "latency|reset": [b"command", b""],
    "select": [*INTEGERS, b"4294967296", b"-2147483648", b"2147483647", b"-2147483649", b"15"],
    "waitaof": [b"0", b"0", b"0", b"x", b"-1"],
    "wait": [b"0", b"0", b"x", b"-1", b"", b"9223372036854775808", b"1.5"],
}  # fmt: skip
CLUSTER = ["cluster|info", "cluster|keyslot", "cluster|myid", "cluster|nodes", "cluster|shards", "cluster|slots"]
CLUSTER += ["readonly", "readwrite", "cluster", "hello", "reset", "select", "command|info", "info", "client|id"]
# These would stop the comparison, or their replies depend on times: test_tools.py has them.
TOOLS = {"client|pause", "latency|doctor", "latency|histogram", "monitor", "shutdown", "slowlog|get", "slowlog|len"}
TOOLS |= {"replconf", "sync"}  # the witness would take its client for a replica
# These have a reply for each channel, and change what later requests do: test_pushes.py has them.
SUBSCRIBING = {name for name in COMMANDS if name.endswith("subscribe")}
NO_PLAIN = TOOLS | SUBSCRIBING | {"asking", "readonly", "readwrite", "cluster", "quit"}  # differ if standalone
OWN = NOT_REDIS | {sub.name for name in NOT_REDIS for sub in COMMANDS[name].subcommands}
OTHERS = [  # commands that don't exist; all leave a witness unchanged
    b"PFSELFTEST x", b"BGSAVE nosuch", b"JSON.GET a",
]  # fmt: skip
SAMPLES = [  # (of a cluster, at a follower, request): together they show each row of the table
    (cluster, follower, line.split(b" "))
    for cluster, follower, line in [
        (False, False, b"PFSELFTEST"),
        (False, False, b"LOLWUT"),
        (False, False, b"MODULE LIST"),
        (False, False, b"MODULE UNLOAD x"),
        (False, False, b"CONFIG SET maxmemory-samples 0"),
        (False, False, b"CONFIG SET maxmemory-policy x"),
        (False, False, b"CONFIG SET loglevel x"),
        (False, False, b"CLIENT PAUSE 9223372036854775807 WRITE"),
        (False, False, b"CLIENT UNPAUSE"),
        (False, False, b"BITCOUNT missing x"),
        (False, False, b"BITPOS missing 1 x"),
        (False, False, b"SCAN -1 TYPE none"),
        (False, False, b"SCAN \t0 TYPE none"),
        (False, False, b"XREAD STREAMS missing +"),
        (False, False, b"XREAD STREAMS a b c"),
        (False, True, b"ROLE"),
        (False, False, b"CLIENT GETREDIR"),
        (False, False, b"CLIENT SETINFO LIB-NAME x"),
        (False, False, b"CLIENT NO-TOUCH on"),
        (True, False, b"CLUSTER MYSHARDID"),
        (True, True, b"SELECT 1"),
        (False, False, b"COMMAND COUNT"),
        (False, False, b"COMMAND HELP"),
        (True, False, b"CLUSTER HELP"),
        (False, True, b"CLIENT HELP"),
        (False, False, b"CONFIG HELP"),
        (False, False, b"COMMAND GETKEYS nosuch"),
        (False, False, b"WAIT 0 0"),
        (False, False, b"WAITAOF 0 0 0"),
        (False, False, b"CONFIG SET proto-max-bulk-len 100mb"),
        (False, False, b"CONFIG SET maxmemory 1.5tb"),
        (False, False, b"CONFIG SET maxmemory 0"),
        (False, False, b"COMMAND INFO" + b" x" * 300),
        (False, False, b"SCRIPT DEBUG NO"),
        (False, False, b"SET a " + b"x" * 3000),
        (False, False, b"LCS a a"),
        (False, False, b"SET number 1"),
        (False, False, b"INCRBYFLOAT number 0x10"),
        (False, False, b"DEL a number"),
    ]
]


def names() -> list[str]:
    """Return every command; a container is replaced by its subcommands.

    BGREWRITEAOF, BGSAVE and SAVE are missing, because their replies depend on how long a snapshot takes. So are those
    about transactions: they change what later requests do.
    """
    found = [sub.name for command in COMMANDS.values() for sub in command.subcommands or (command,)]
    return [name for name in found if name not in ("bgrewriteaof", "bgsave", "save") and name not in TRANSACTIONS]


def shared_with(version: Version) -> set[str]:
    """Return the commands, containers and subcommands that both a cell and that Redis have."""
    every = [one for command in COMMANDS.values() for one in (command, *command.subcommands)]
    return {one.name for one in every if tuple(map(int, one.since.split(".")[:2])) <= version} - OWN


class AnyCommand:
    """Requests of one connection; with `cluster` they go to a member of a cluster, and none is about data."""

    def __init__(self, random: Random, now_ms: int, cluster: bool, version: Version) -> None:
        self._random = random
        self._data = Sensible(random, now_ms)
        shared = shared_with(version) - NO_PLAIN
        plain = [name for name in names() if name in shared and not name.startswith("cluster|")]
        plain = [name for name in plain if not name.startswith("acl|")]  # tests/access/ compares these
        plain = [name for name in plain if name.partition("|")[0] not in OF_TYPES]  # and types/ these
        self._names = CLUSTER if cluster else [*plain, "client", "command", "config"]
        self._cluster = cluster

    def args(self) -> list[bytes]:
        """Return the next request."""
        random = self._random
        if not self._cluster and random.random() < 0.5:
            return self._cased(self._data.args())
        if random.random() < 0.03:
            return self._cased(random.choice(OTHERS).split(b" "))
        name = random.choice(self._names)
        if name.upper().encode() in NAMES:
            return self._cased(self._odd(name))
        head = [word.encode() for word in name.split("|")]
        words = WORDS.get(name, [b"x"])
        if name in ("client", "command", "config", "cluster") and random.random() < 0.8:
            return self._cased([*head, random.choice([b"nosuch", b"", b"no\r\nsuch", b"s" * 200, b"\xff"]), b"x"])
        if name == "config|set" and random.random() < 0.5:
            count = 2 * random.randrange(1, 3)
        elif name == "failover":  # without arguments it would move the master, and the witness has no replica
            count = random.randrange(1, 4)
        else:
            count = random.choice([0, 0, 1, 1, 1, 2, 2, 3, 4])
        if not words:
            return self._cased(head + [b"x"] * (count if random.random() < 0.2 else 0))
        return self._cased(head + random.choices(words, k=count))

    def _cased(self, args: list[bytes]) -> list[bytes]:
        # Names and options mean the same in any case.
        random = self._random
        if random.random() < 0.3:
            args = [random.choice([args[0].lower(), args[0].upper(), args[0].title()]), *args[1:]]
        return args

    def _odd(self, name: str) -> list[bytes]:
        # Arbitrary arguments for a command about data; none can be a time that ends soon.
        random = self._random
        args = [name.upper().encode()]
        if name in ("flushall", "flushdb") and random.random() < 0.9:
            args = [b"STRLEN"]
        timed = name.startswith(("expire", "pexpire", "setex", "psetex")) and not name.endswith("time")
        numbers = [number for number in INTEGERS if number not in (b"7", b"1", b"10")]
        for i in range(random.choice([0, 1, 2, 2, 3, 3, 4, 5])):
            if i == 0:
                args.append(random.choice(KEYS))
            elif name in ("set", "getex") or timed:
                options = [b"NX", b"XX", b"GT", b"LT", b"GET", b"KEEPTTL", b"PERSIST", b"EX", b"PX", b"EXAT", b"PXAT"]
                options += [b"nx", b"Ex", b"keepTTL", b"BAD", b"ex\0", b""]
                args.append(random.choice(random.choice([options, numbers])))
            else:
                args.append(random.choice(random.choice([VALUES, INTEGERS, KEYS, LARGE])))
        return args


def pieces(random: Random, data: bytes) -> list[bytes]:
    """Return `data` as it may arrive: whole, cut anywhere, or byte by byte."""
    kind = random.randrange(4)
    if kind == 0 and len(data) < 4000:
        return [data[i : i + 1] for i in range(len(data))]
    cuts = sorted(random.sample(range(len(data)), min(len(data), kind * 3)))
    return [data[a:b] for a, b in zip([0, *cuts], [*cuts, len(data)], strict=True)]
