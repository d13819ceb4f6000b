"""What Redis 8 has added to streams: deletions that mind the groups, XNACK, and XREADGROUP with CLAIM.

The older commands on groups come in between, and the counters that Redis 8 has corrected are compared, too.
"""

from collections.abc import Iterator
from random import Random

from tests.redis_server.types import streams
from tests.redis_server.witness import Map

SINCE = (8, 8)
ODD_WORDS = [b"x", b"ACKED", b"IDS", b"FORCE", b"RETRYCOUNT", b"1"]
CONSUMERS = [b"ann", b"bob", b""]  # Redis also shows the empty name for an entry that XNACK has released
HIDDEN = streams.HIDDEN - {b"lag", b"entries-read"}


def _timeless(reply):
    # Redis orders entries of one millisecond as they were delivered, and a cell by their IDs.
    _, entries = reply.items if isinstance(reply, Map) else reply[0]
    return sorted([id, fields, deliveries] for id, fields, _, deliveries in entries)


def alike(args: list[bytes], ours, theirs) -> bool:
    if b"CLAIM" in args and all(isinstance(reply, list | Map) for reply in (ours, theirs)):
        return _timeless(ours) == _timeless(theirs)
    if args[0] == b"XINFO" and all(isinstance(reply, list | Map) for reply in (ours, theirs)):
        return streams._info(ours, HIDDEN) == streams._info(theirs, HIDDEN)
    return streams.alike(args, ours, theirs)


class Requests(streams.Requests):
    """Each method returns one request."""

    def key(self):
        return b"s1" if self.random.random() < 0.95 else self.one(b"text", b"missing", b"s2")

    def refs(self, chance=0.8):
        return self.maybe(chance, self.one(b"KEEPREF", b"delref", b"DELREF", b"ACKED", b"acked"))

    def counted(self):
        ids = self.ids()
        return [b"IDS", self.one(*[len(ids)] * 20, 0, len(ids) + 1, b"x"), *ids]

    def trim(self):
        strategy = self.one([b"MAXLEN", self.one(0, 5, 20, 40, 200)], [b"MINID", self.id()])
        refs = self.refs(1)
        if refs != [b"KEEPREF"]:  # these trim exactly, also with ~
            strategy[1:1] = self.maybe(0.3, b"~")
        return self.one(strategy + refs, refs + strategy)

    def xadd(self, key=None):
        self.clock += 1
        return [b"XADD", self.one(b"s1", b"s1", b"s2"), *self.maybe(0.15, *self.trim()), self.clock, *self.fields()]

    def xtrim(self):
        return [b"XTRIM", self.key(), *self.trim()]

    def xdelex(self):
        return [b"XDELEX", self.key(), *self.one(self.refs() + self.counted(), self.counted() + self.refs())]

    def xackdel(self):
        return [b"XACKDEL", self.key(), self.group(), *self.refs(), *self.counted()]

    def xnack(self):
        options = self.maybe(0.2, b"RETRYCOUNT", self.one(0, 7, 7, -1)) + self.maybe(0.3, b"FORCE")
        mode = self.one(b"SILENT", b"silent", b"FAIL", b"FAIL", b"FATAL", b"x")
        return [b"XNACK", self.key(), self.group(), mode, *self.counted(), *options]

    def xreadgroup(self):
        group, count = self.one(*streams.GROUPS[:2]), self.one(1, 3, 9)
        return [b"XREADGROUP", b"GROUP", group, self.one(*CONSUMERS), b"COUNT", count, b"STREAMS", b"s1", b">"]

    def claim(self):
        idle = self.one(0, 0, streams.LONG_MS, streams.LONG_MS, -1, b"x")
        who = [b"GROUP", self.one(*streams.GROUPS[:2]), self.one(*CONSUMERS)]
        return [b"XREADGROUP", *who, b"CLAIM", idle, *self.maybe(0.2, b"NOACK"), b"STREAMS", b"s1", b">"]

    def xack(self):
        return [b"XACK", b"s1", self.group(), *self.ids()]

    def idle(self):
        return self.one(streams.LONG_MS, streams.LONG_MS, 0, 2**62)

    def xclaim(self):
        who, options = [self.group(), self.one(*CONSUMERS)], self.maybe(0.3, b"RETRYCOUNT", 3)
        options += self.maybe(0.5, b"JUSTID") + self.maybe(0.2, b"FORCE") + self.maybe(0.1, b"LASTID", self.id())
        return [b"XCLAIM", b"s1", *who, self.idle(), *self.ids(), *options]

    def xautoclaim(self):
        options = [b"COUNT", self.one(1, 3), *self.maybe(0.5, b"JUSTID")]
        return [b"XAUTOCLAIM", b"s1", self.group(), self.one(*CONSUMERS), self.idle(), self.edge(b"-"), *options]

    def history(self):
        return [b"XREADGROUP", b"GROUP", self.group(), self.one(*CONSUMERS), b"STREAMS", b"s1", self.one(0, self.id())]

    def xgroup(self):
        group, id = self.one(*streams.GROUPS[:3]), self.one(b"$", 0, self.id())
        read = self.maybe(0.6, b"ENTRIESREAD", self.one(-1, 0, 2, self.clock // 2, 5000))
        return [b"XGROUP", *self.one(
            [b"CREATE", self.key(), group, id, *read], [b"SETID", b"s1", group, id, *read], [b"DESTROY", b"s1", b""],
            [b"CREATECONSUMER", b"s1", group, b""],
            *([b"DELCONSUMER", b"s1", group, name] for name in (b"", b"", b"bob")),
        )]  # fmt: skip

    def xdel(self):
        return [b"XDEL", self.key(), self.id()]

    def xsetid(self):
        [request] = super().xsetid()
        return request

    def look(self):
        idle, consumer = self.maybe(0.3, b"IDLE", self.idle()), self.maybe(0.3, self.one(*CONSUMERS))
        rows = [b"XPENDING", b"s1", self.group(), *idle, b"-", b"+", 200, *consumer]
        return self.one(
            rows, rows, rows[:3], [b"XRANGE", self.key(), b"-", b"+"], [b"XINFO", b"GROUPS", b"s1"],
            [b"XINFO", b"STREAM", self.key(), *self.maybe(0.5, b"FULL")], [b"XINFO", b"CONSUMERS", b"s1", self.group()])


_WEIGHTS = {
    "xadd": 12, "xtrim": 1, "xdelex": 2, "xackdel": 4, "xnack": 4, "xreadgroup": 6, "xack": 2, "xclaim": 1, "claim": 1,
    "xautoclaim": 1, "history": 1, "xgroup": 4, "xdel": 0.5, "xsetid": 0.3, "look": 12,
}  # fmt: skip


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    made = Requests(random, large)
    yield [b"SET", b"text", b"1"]
    for group in streams.GROUPS[:2]:
        yield [b"XGROUP", b"CREATE", b"s1", group, b"0", b"MKSTREAM"]
        yield from ([b"XGROUP", b"CREATECONSUMER", b"s1", group, name] for name in (b"ann", b"bob"))
    while True:
        [name] = random.choices(list(_WEIGHTS), list(_WEIGHTS.values()))
        args = streams._encoded(getattr(made, name)())
        yield [*args, random.choice(ODD_WORDS)] if name != "look" and random.random() < 0.04 else args
