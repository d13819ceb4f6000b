"""Requests on streams. The witness may be Redis 7.0, so they avoid, or `alike` hides, what later versions changed."""

import re
from collections.abc import Iterator
from random import Random

from tests.redis_server.witness import Line, Map

from fastpaxos_live.spec.types.streams import ERR_XADD_SMALL

KEYS = [b"s1", b"s2", b"s3"]
GROUPS = [b"g", b"g1", b"", b"h\r\n" * 30]
CONSUMERS = [b"ann", b"anna", b"", b"bob" * 100]
MAX = b"18446744073709551615"
TOP = MAX + b"-" + MAX
LONG_MS = 10**7  # no test takes this long, so only IDLE and TIME make an entry so idle
ODD_IDS = [
    b"", b"-", b"+", b"$", b">", b"(", b"(-", b"(+", b"x", b"1-", b"-1", b"1-x", b"1-2-3", b"1--1", b"1.5", b"0",
    b"0-0", b"(0-0", b"(" + TOP, b"007", b"+2-+1", b" 3", b"3 ", b"18446744073709551616", b"0" * 127, b"0" * 128,
    b"0-*-*",
]  # fmt: skip
ODD_WORDS = [b"x", b"", b"-1", b"0", b"COUNT", b"LIMIT", b"IDLE", b"FULL", b"NOACK", b"JUSTID", b"9223372036854775808"]

# Of XINFO: the shape of Redis's tree, the clock, the fields of 7.2 and 8, and the counters that Redis 8 corrected.
HIDDEN = {
    b"radix-tree-keys", b"radix-tree-nodes", b"idle", b"seen-time", b"inactive", b"active-time", b"lag",
    b"entries-read", b"nacked-count", b"idmp-duration", b"idmp-maxsize", b"pids-tracked", b"iids-tracked",
    b"iids-added", b"iids-duplicates",
}  # fmt: skip


class Requests:
    """Each method returns one request, or a few. IDs grow with `clock`."""

    def __init__(self, random: Random, large: bool) -> None:
        self.random, self.large, self.clock = random, large, 1

    def one(self, *choices):
        return self.random.choice(choices)

    def maybe(self, chance, *words):
        return list(words) if self.random.random() < chance else []

    def key(self):
        return self.one(*KEYS) if self.random.random() < 0.93 else self.one(b"text", b"missing")

    def group(self):
        return self.one(*GROUPS[:2]) if self.random.random() < 0.85 else self.one(*GROUPS)

    def count(self):
        return self.one(1, 2, 3, 10, 150) if self.random.random() < 0.9 else self.one(0, -1, b"x", 2**63 - 1, -(2**63))

    def id(self):
        if self.random.random() < 0.04:
            return self.one(*ODD_IDS)
        ms = max(self.clock - int(self.random.expovariate(self.one(0.3, 0.05, 0.01))), 0)
        return self.one(b"%d" % ms, b"%d-0" % ms, b"%d-%d" % (ms, self.random.randrange(3)))

    def ids(self):
        return [self.id() for _ in range(self.one(1, 2, 3, 12))]

    def edge(self, whole):
        return self.one(whole, whole, self.id(), b"(" + self.id())

    def fields(self):
        sizes = (0, 1, 5, 30, 1500 if self.large else 9)
        return [self.random.randbytes(self.one(*sizes)) for _ in range(self.one(2, 2, 4, 12))]

    def trim(self):
        most = self.one(0, 5, 40, 40, 40, 40, 40, 40, -1, b"x") if not self.large else self.one(250, 300, 350)
        low = self.id() if not self.large else self.clock // 4
        strategy, threshold = self.one((b"MAXLEN", most), (b"maxlen", most), (b"MINID", low))
        more = self.maybe(0.1, *self.one((b"LIMIT", self.count()), (b"MINID", 1)))
        return [strategy, *self.maybe(0.3, b"="), threshold, *more]

    def xadd(self, key=None):
        self.clock += self.one(0, 1, 1)
        id = self.one(*[b"%d-*" % self.clock] * 4, self.clock, self.id())
        options = [] if key else self.maybe(0.1, b"NOMKSTREAM") + self.maybe(0.08, *self.trim())
        return [[b"XADD", key or self.key(), *options, id, *self.fields()]]

    def xtrim(self):
        return [[b"XTRIM", self.key(), *self.one(self.trim(), self.trim(), self.trim(), [b"LIMIT", self.count()])]]

    def xdel(self):
        return [[b"XDEL", self.key(), *self.ids()]]

    def xsetid(self):
        self.clock += 1
        added = self.maybe(0.4, b"ENTRIESADDED", self.one(-1, 0, 3, 5000))
        deleted = self.maybe(0.3, b"MAXDELETEDID", self.one(self.id(), TOP))
        return [[b"XSETID", self.key(), self.clock, *added, *deleted]]

    def xlen(self):
        return [[self.one(b"XLEN", b"XLEN", b"TYPE", b"EXISTS"), self.key()]]

    def xrange(self):
        low, high, count = self.edge(b"-"), self.edge(b"+"), self.maybe(0.8, b"COUNT", self.count())
        return [self.one([b"XRANGE", self.key(), low, high, *count], [b"XREVRANGE", self.key(), high, low, *count])]

    def xread(self):
        keys = [self.key() for _ in range(self.one(1, 1, 2, 3))]
        options = self.maybe(0.8, b"COUNT", self.count())
        options += self.maybe(0.03, *self.one([b"GROUP", 1, 2], [b"BLOCK", -1]))
        ids = [self.one(self.id(), self.id(), b"$", TOP, b"+") for _ in keys]
        return [[b"XREAD", *options, b"STREAMS", *keys, *ids]]

    def xgroup(self):
        key, group, id = self.key(), self.group(), self.one(b"$", 0, self.id())
        read = self.maybe(0.2, b"ENTRIESREAD", self.one(-2, -1, 0, 1, b"x"))
        make = self.maybe(0.5 * (key != b"missing"), b"MKSTREAM")
        return [[b"XGROUP", *self.one(
            [b"CREATE", key, group, id, *make, *read], [b"create", key, group, id, *read, *make, *make, *read],
            [b"SETID", key, group, id, *read], [b"setid", key, group, id, *read, *self.one(read, make)],
            self.one([b"DESTROY", key, group], [b"CREATECONSUMER", key, group, self.one(*CONSUMERS)]),
            [b"DELCONSUMER", key, group, self.one(*CONSUMERS)],
        )]]  # fmt: skip

    def known(self, keys, group, consumer):
        # Since 7.2 a read or claim that finds nothing creates its consumer, too.
        return [[b"XGROUP", b"CREATECONSUMER", key, group, consumer] for key in keys]

    def xreadgroup(self):
        keys, who = [self.key() for _ in range(self.one(1, 1, 2, 3))], (self.group(), self.one(*CONSUMERS))
        ids = [self.one(b">", b">", b">", 0, self.id()) for _ in keys]
        options = self.maybe(0.8, b"COUNT", self.count()) + self.maybe(0.15, b"NOACK")
        group = self.one([b"GROUP", *who, *options], [*options, b"group", *who])
        new = [key for key, id in zip(keys, ids, strict=True) if id == b">"]
        return [*self.known(new, *who), [b"XREADGROUP", *group, b"STREAMS", *keys, *ids]]

    def xack(self):
        return [[b"XACK", self.key(), self.group(), *self.ids()]]

    def claim(self, name, *words):
        key, *who = self.key(), self.group(), self.one(*CONSUMERS)
        idle = self.one(0, 0, 0, 0, -5, LONG_MS, LONG_MS, 2**63 - 1, b"x")
        return [*self.known([key], *who), [name, key, *who, idle, *words, *self.maybe(0.3, b"JUSTID")]]

    def xclaim(self):
        times = [b"IDLE", self.one(2 * LONG_MS, 2 * LONG_MS, -9, 2**62, b"x")], [b"TIME", self.one(5, -1, 2**62, b"x")]
        return self.claim(
            b"XCLAIM", *self.ids(), *self.maybe(0.5, *self.one(*times)), *self.maybe(0.3, b"FORCE"),
            *self.maybe(0.2, b"RETRYCOUNT", self.one(0, 7, -1, b"x")), *self.maybe(0.1, b"LASTID", self.id()),
        )  # fmt: skip

    def xautoclaim(self):
        return self.claim(b"XAUTOCLAIM", self.edge(b"-"), *self.maybe(0.7, b"COUNT", self.count()))

    def xpending(self):
        idle = self.maybe(0.4, b"IDLE", self.one(0, -1, LONG_MS, LONG_MS, b"x"))
        rows = [*idle, self.edge(b"-"), self.edge(b"+"), self.count(), *self.maybe(0.4, self.one(*CONSUMERS))]
        return [[b"XPENDING", self.key(), self.group(), *self.maybe(0.7, *rows)]]

    def xinfo(self):
        full = [b"FULL", *self.maybe(0.6, b"COUNT", self.count())]
        name, *words = self.one([b"STREAM"], [b"stream", *full], [b"GROUPS"], [b"CONSUMERS", self.group()])
        return [[b"XINFO", name, self.key(), *words]]

    def rough(self):
        # Nodes are Redis's as long as entries are small, and only the oldest are deleted, but never all.
        adds = []
        for _ in range(self.one(1, 1, 25)):
            self.clock += 1
            trim = self.maybe(0.3, b"MAXLEN", b"~", self.one(20, 130))
            adds.append([b"XADD", b"rough", *trim, self.clock, b"f", b"v"])
        trim = self.one([b"MAXLEN", b"~", self.one(1, 60)], [b"MINID", b"~", self.clock - self.one(0, 50)])
        trim += self.maybe(0.4, b"LIMIT", self.one(0, 50, 100))
        return [*adds, [b"XTRIM", b"rough", *self.one(trim, trim, [b"MAXLEN", 120])], [b"XLEN", b"rough"]]

    def extremes(self):
        ids = [b"*", b"0-*", b"0-1", b"5-" + MAX, b"5-*", MAX + b"-*", TOP, b"9" * 15 + b"-" + MAX, b"0-0"]
        adds = [[b"XADD", b"edge", self.one(*ids), b"f", b"v"] for _ in range(3)]
        return [[b"DEL", b"edge"], *adds, [b"XSETID", b"edge", self.one(*ids)], [b"XLEN", b"edge"]]

    def keyspace(self):
        one, other = self.random.sample(KEYS, 2)
        return [[b"COPY", one, other, b"REPLACE"] if self.large else self.one([b"DEL", one], [b"RENAME", one, other])]


_WEIGHTS = {
    "xadd": 30, "xtrim": 2, "xdel": 4, "xsetid": 1.5, "xlen": 2, "xrange": 8, "xread": 6, "xgroup": 10,
    "xreadgroup": 12, "xack": 4, "xclaim": 6, "xautoclaim": 4, "xpending": 8, "xinfo": 8, "rough": 2,
    "extremes": 1, "keyspace": 0.3,
}  # fmt: skip


def _encoded(words) -> list[bytes]:
    return [word if isinstance(word, bytes) else b"%d" % word for word in words]


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    made = Requests(random, large)
    yield [b"SET", b"text", b"1"]
    for number in range(200 if large else 15):
        yield _encoded(made.xadd(KEYS[0] if number > 15 else KEYS[number % 3])[0])
    for key in KEYS:
        yield from ([b"XGROUP", b"CREATE", key, group, b"0"] for group in GROUPS[:2])
    while True:
        [name] = random.choices(list(_WEIGHTS), list(_WEIGHTS.values()))
        *before, last = map(_encoded, getattr(made, name)())
        if random.random() < 0.04:
            last.append(random.choice(ODD_WORDS))
        yield from before
        if not (last[0] == b"XADD" and b"missing" in last):
            yield last


def _timeless(rows):
    # The idle time or the time of delivery is the last but one in the row of a pending entry.
    return [[*row[:-2], LONG_MS <= int(row[-2].text[1:]) < 10 * LONG_MS, row[-1]] for row in rows]


def _info(reply, hidden=HIDDEN):
    items = reply.items if isinstance(reply, Map) else reply
    if not isinstance(items, list) or not items or items[0] not in (b"name", b"length"):
        return [_info(item, hidden) for item in reply] if isinstance(reply, list) else reply
    fields = {name: value for name, value in zip(items[::2], items[1::2], strict=True) if name not in hidden}
    if isinstance(fields.get(b"pending"), list):
        fields[b"pending"] = _timeless(fields[b"pending"])
    return type(reply), [(name, _info(value, hidden)) for name, value in fields.items()]


def alike(args: list[bytes], ours, theirs) -> bool:
    if ours == Line(b"-CALL"):  # the server checks the arity of a subcommand
        return theirs.text.startswith(b"-ERR wrong number of arguments")
    if theirs == Line(b"-ERR Elements are too large to be stored"):  # after `ms-*`, 7.0 reads a stale errno
        return ours == Line(ERR_XADD_SMALL.strip())
    if isinstance(ours, Line) or isinstance(theirs, Line):
        return all(isinstance(one, Line) and one.text.startswith(b"-ERR Unbalanced") for one in (ours, theirs))
    if args[0] == b"XINFO":
        return _info(ours) == _info(theirs)
    if args[0] == b"XPENDING":
        return len(args) > 3 and _timeless(ours) == _timeless(theirs)
    if args[0] != b"XADD" or args[2] != b"*":
        return False
    ms = [int(re.fullmatch(rb"(\d+)-\d+", id)[1]) for id in (ours, theirs)]
    return abs(ms[0] - ms[1]) < LONG_MS
