"""What Redis 8 has added to strings, bits and sorted sets."""

from collections.abc import Iterator
from random import Random

from tests.redis_server.types.hashes import spoiled
from xxhash import xxh3_64_hexdigest

SINCE = (8, 8)
KEYS = [b"a", b"b", b"c", b"n", b"list"]
VALUES = [b"", b"v", b"7", b"-3", b"2.5", b"\xf0\x0f\xaa", b"9223372036854775807", b"-9223372036854775808"]
INTEGERS = [b"0", b"1", b"-1", b"5", b"-20", b"100", b"9223372036854775807", b"-9223372036854775808", b"x"]
REALS = [b"0", b"0.1", b"-2.5", b"1e3", b"7", b"-0", b"1e-5", b"123456789.125", b"1e30", b"x"]


class Requests:
    """Each method returns one request."""

    def __init__(self, random: Random, large: bool) -> None:
        self.random, self.values = random, [*VALUES, b"long" * (5000 if large else 70)]

    def one(self, *choices):
        return self.random.choice(choices)

    def shuffled(self, *options):
        """Return each option with the chance that comes before it, in any order."""
        chosen = [words for chance, *words in options if self.random.random() < chance]
        return [word for words in self.random.sample(chosen, len(chosen)) for word in words]

    def deadline(self, other):
        return self.one(
            [b"EXAT", b"%d" % self.random.randrange(4 * 10**9, 5 * 10**9)], [b"pxat", b"%d" % (5 * 10**12)], [other],
            self.one([b"PXAT", b"1"], [b"EX", b"0"], [b"PX", b"x"], [b"KEEPTTL"], [b"PERSIST"]))

    def condition(self):
        name, value = self.one(b"IFEQ", b"ifne", b"IFDEQ", b"ifdne"), self.one(*self.values)
        digest = xxh3_64_hexdigest(value).encode()
        return [name, self.one(digest, digest.upper()) if len(name) == 5 else value]

    def set(self):
        deadline, exists = self.deadline(b"KEEPTTL"), self.one(b"NX", b"XX")
        options = self.shuffled((0.7, *self.condition()), (0.05, *self.condition()), (0.1, exists), (0.3, *deadline))
        if self.random.random() < 0.05:  # with GET, Redis sends two replies for a digest of another length
            return [b"SET", self.one(*KEYS), b"v", b"IFDEQ", b"abc"]
        return [b"SET", self.one(*KEYS), self.one(*self.values), *options, *self.shuffled((0.3, b"GET"))]

    def delex(self):
        odd = self.one([], [b"IFEQ"], [b"IF", b"v"], [b"IFDNE", b"abc"])
        return [b"DELEX", self.one(*KEYS), *self.one(self.condition(), self.condition(), odd)]

    def digest(self):
        return [b"DIGEST", self.one(*KEYS)]

    def msetex(self):
        count = self.one(1, 2, 3)
        pairs = [word for _ in range(count) for word in (self.one(*KEYS), self.one(*self.values))]
        deadline = self.one([b"KEEPTTL"], [b"EXAT", b"4000000000"], [b"PXAT", b"5000000000000"], [b"EX", b"0"])
        options = self.shuffled((0.2, b"NX"), (0.3, b"xx"), (0.6, *deadline), (0.03, b"GET"))
        return [b"MSETEX", self.one(*[b"%d" % count] * 9, b"0", b"9", b"x"), *pairs, *options]

    def increx(self):
        name, numbers = self.one((b"BYINT", INTEGERS), (b"byfloat", REALS))
        bounds = numbers + [b"inf", b"-inf"] * (numbers is REALS)
        return [b"INCREX", self.one(b"n", b"n", *KEYS), *self.shuffled(
            (0.8, name, self.one(*numbers)), (0.3, b"LBOUND", self.one(*bounds)), (0.3, b"ubound", self.one(*bounds)),
            (0.4, b"SATURATE"), (0.4, *self.deadline(b"PERSIST")), (0.15, b"ENX"), (0.02, b"BYFLOAT", b"inf"),
        )]  # fmt: skip

    def bitop(self):
        sources = self.random.choices(KEYS[:4] * 5 + KEYS, k=self.one(1, 2, 2, 3, 4))
        return [b"BITOP", self.one(b"DIFF", b"diff1", b"ANDOR", b"ONE"), self.one(b"c", b"bits"), *sources]

    def combine(self):
        name, *keys = self.one([b"ZUNION"], [b"ZINTER"], [b"ZUNIONSTORE", b"z3"], [b"ZINTERSTORE", b"z3"])
        weights = [self.one(b"2", b"-1", b"0.5", b"inf") for _ in range(3)]
        options = self.shuffled((0.5, b"WEIGHTS", *weights), (1, b"AGGREGATE", b"count"), (0.1, b"AGGREGATE", b"MAX"))
        return [name, *keys, b"3", b"z1", b"set", b"z2", *options, *[b"WITHSCORES"] * (not keys)]

    def look(self):
        key = self.one(*KEYS, b"bits")
        return self.one([b"MGET", key], [b"PEXPIRETIME", key], [b"ZRANGE", b"z3", b"0", b"-1", b"WITHSCORES"])


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    made = Requests(random, large)
    makers = [made.set, made.increx, made.look] * 3 + [made.delex, made.digest, made.msetex, made.bitop, made.combine]
    yield from map(bytes.split, (b"ZADD z1 1 x 2 y 3 z", b"ZADD z2 5 y 6 z 7 w", b"SADD set z y v"))
    while True:
        yield from ([b"DEL", b"list", b"n"], [b"RPUSH", b"list", b"x"])
        for _ in range(40):
            args = random.choice(makers)()
            yield spoiled(random, args) if args[0] in (b"DELEX", b"DIGEST") else args
