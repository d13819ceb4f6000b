"""Requests on sorted sets."""

from collections.abc import Iterator
from random import Random

from tests.redis_server.witness import Line

KEYS = ["z1", "z2", "z3"]
LEX = "z-lex"  # its scores are equal: otherwise Redis leaves lexicographic ranges undefined
OTHERS = ["z-none", "z-text", "z-set"]
SCORES = ["inf", "-inf", "+inf", "-0", "0.1", "1e308", "-1e308", "5e-324", "0x10", ".5", "1e17", "9007199254740993"]
JUNK = [
    "", "x", "nan", "1e400", " 1", "1 ", "(", "(x", "[", "-", "+", "-1", "0", "2", "1.5", "9223372036854775807",
    "-9223372036854775808", "9223372036854775808", "nx", "XX", "gt", "LT", "ch", "INCR", "rev", "byscore", "LIMIT",
    "withscores", "WEIGHTS", "aggregate", "min", "MAX", "count", "nx\0", "1\0",
]  # fmt: skip


def mistaken(random: Random, args: list, junk: list[str]) -> list:
    """Return a request with one argument less, more or replaced."""
    at = random.randrange(1, len(args) + 1)
    return [*args[:at], *random.choices(junk, k=random.randrange(2)), *args[at + random.randrange(2) :]]


def encoded(args: list) -> list[bytes]:
    return [str(arg).encode() for arg in args]


class Maker:
    """Each method without arguments makes one kind of request."""

    def __init__(self, random: Random, large: bool) -> None:
        self.random = random
        self.names = 400 if large else 12

    def one(self, *choices):
        return self.random.choice(choices)

    def maybe(self, *words, chance: float = 0.4) -> list:
        return list(words) if self.random.random() < chance else []

    def key(self) -> str:
        return self.random.choice(KEYS * 6 + OTHERS)

    def member(self) -> str:
        number = self.random.randrange(self.names)
        return ["", "a\0", "a", "é"][number] if number < 4 else f"m{number}" if number % 3 else str(number)

    def members(self) -> list[str]:
        return [self.member() for _ in range(self.random.randint(1, 4))]

    def score(self) -> object:
        return self.one(*[self.random.randint(-5, 20)] * 3, self.random.uniform(-5, 20), self.one(*SCORES))

    def rank(self) -> int:
        return self.one(0, -1, self.random.randint(-6, 6), self.random.randint(-self.names, self.names))

    def scores(self) -> list[str]:
        return [self.one("", "(") + str(self.one(end, self.score(), self.score())) for end in ("-inf", "+inf")]

    def lex(self) -> list[str]:
        return [self.one(end, *(mark + self.member() for mark in "[(")) for end in self.one("-+", "-+", "-+", "+-")]

    def limit(self) -> list:
        return self.maybe("LIMIT", self.random.randint(-1, 4), self.random.randint(-2, 6))

    def fill(self, key: str) -> list:
        pairs = [(0 if key == LEX else self.score(), self.member()) for _ in range(self.names * 2 // 3)]
        return ["ZADD", key, *(word for pair in pairs for word in pair)]

    def add(self) -> list:
        options = [option for option in ("NX", "XX", "gt", "LT", "CH", "INCR") if self.random.random() < 0.2]
        members = self.members()[: 1 if "INCR" in options and self.random.random() < 0.9 else None]
        return ["ZADD", self.key(), *options, *(word for member in members for word in (self.score(), member))]

    def single(self) -> list:
        return self.one(
            ["ZINCRBY", self.key(), self.score(), self.member()],
            [self.one("ZREM", "ZMSCORE"), self.key(), *self.members()],
            [self.one("ZSCORE", "ZRANK", "ZREVRANK"), self.key(), self.member()],
            ["ZCARD", self.key()],
        )

    def old_range(self) -> list:
        scores = self.maybe("WITHSCORES")
        return self.one(
            ["ZREVRANGE", self.key(), self.rank(), self.rank(), *scores],
            ["ZRANGEBYSCORE", self.key(), *self.scores(), *scores, *self.limit()],
            ["ZREVRANGEBYSCORE", self.key(), *self.scores()[::-1], *self.limit(), *scores],
            ["ZRANGEBYLEX", LEX, *self.lex(), *self.limit()],
            ["ZREVRANGEBYLEX", LEX, *self.lex()[::-1], *self.limit()],
            ["ZCOUNT", self.key(), *self.scores()],
            ["ZLEXCOUNT", LEX, *self.lex()],
        )

    def range(self) -> list:
        reverse = self.maybe("REV")
        step = -1 if reverse else 1
        words = self.one(
            [self.key(), self.rank(), self.rank()],
            [self.key(), *self.scores()[::step], "BYSCORE", *self.limit()],
            [LEX, *self.lex()[::step], "BYLEX", *self.limit()],
        )
        if self.random.random() < 0.2:
            return ["ZRANGESTORE", self.one(*KEYS), *words, *reverse]
        return ["ZRANGE", *words, *reverse, *self.maybe("WITHSCORES")]

    def remove(self) -> list:
        keys = [self.key() for _ in range(self.random.randint(1, 3))]
        return self.one(
            ["ZREMRANGEBYRANK", self.key(), self.rank(), self.rank()],
            ["ZREMRANGEBYSCORE", self.key(), *self.scores()],
            ["ZREMRANGEBYLEX", LEX, *self.lex()],
            [self.one("ZPOPMIN", "ZPOPMAX"), self.key(), *self.maybe(self.one(0, 1, 3, 1000))],
            ["ZMPOP", len(keys), *keys, self.one("MIN", "max"), *self.maybe("COUNT", self.one(1, 3, 1000))],
        )

    def combine(self) -> list:
        keys = [self.one(self.key(), self.key(), self.key(), "z-set", LEX) for _ in range(self.random.randint(1, 4))]
        name = self.one("ZUNION", "ZINTER", "ZDIFF", "ZINTERCARD")
        if name == "ZINTERCARD":
            return [name, len(keys), *keys, *self.maybe("LIMIT", self.random.randint(0, 4))]
        words = [len(keys), *keys]
        if name != "ZDIFF":
            words += self.maybe("WEIGHTS", *(self.one(0, -1, 2, self.score()) for _ in keys))
            words += self.maybe("AGGREGATE", self.one("SUM", "MIN", "max"))
        if self.random.random() < 0.3:
            return [name + "STORE", self.one(*KEYS), *words]
        return [name, *words, *self.maybe("WITHSCORES", chance=0.8)]

    def wait(self) -> list:
        """Return a blocking pop. Its last key must have a member, or the redis-server would wait."""
        keys, timeout = [*self.maybe(self.key()), KEYS[0]], self.one(0, 0, 0.5, 10, -1, "x")
        return self.one(
            [self.one("BZPOPMIN", "BZPOPMAX"), *keys, timeout],
            ["BZMPOP", timeout, self.one(0, *[len(keys)] * 5), *keys, self.one("MIN", "MAX", "MIN", "x"),
             *self.maybe("COUNT", self.one(0, 1, 3))],
        )  # fmt: skip

    def sample(self) -> list:
        return self.one(
            ["ZSCAN", self.key(), 0, *self.maybe("MATCH", "m*1*"), "COUNT", 10_000],
            ["ZRANDMEMBER", self.key(), *self.maybe(self.one(0, -3, 2, 1000), *self.maybe("WITHSCORES"), chance=0.8)],
        )


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    make = Maker(random, large)
    kinds = [make.add, make.single, make.old_range, make.range, make.combine] * 2 + [make.remove]
    while True:
        yield encoded(["DEL", *OTHERS])  # a mistake may have made one a destination
        yield encoded(["SET", "z-text", "1"])
        yield encoded(["SADD", "z-set", *(make.member() for _ in range(make.names // 2))])
        for key in *KEYS, LEX:
            yield encoded(make.fill(key))
        yield encoded(make.wait())
        yield encoded(make.sample())
        for _ in range(30):
            args = random.choice(kinds)()
            changed = mistaken(random, args, JUNK) if random.random() < 0.2 else args
            is_undefined = LEX in args and LEX not in changed and {*changed}.isdisjoint(OTHERS)
            yield encoded(args if is_undefined else changed)


def leaves(reply: object) -> list:
    if isinstance(reply, list):
        return [leaf for part in reply for leaf in leaves(part)]
    return [reply.text if isinstance(reply, Line) else reply]


def _without_signed_zeros(reply: object) -> object:
    if isinstance(reply, list):
        return [_without_signed_zeros(part) for part in reply]
    return {b"-0": b"0", Line(b",-0"): Line(b",0")}.get(reply, reply)


def alike(args: list[bytes], ours, theirs) -> bool:
    ours, theirs = _without_signed_zeros(ours), _without_signed_zeros(theirs)
    if args[0] in (b"ZRANK", b"ZREVRANK") and len(args) == 4:  # Redis 7.0 has no WITHSCORE
        return ours == Line(b"-ERR syntax error")
    if args[0] == b"ZRANDMEMBER":
        return type(ours) is type(theirs) and len(leaves(ours)) == len(leaves(theirs))
    if args[0] == b"ZSCAN":
        mine, other = (dict(zip(reply[1][::2], map(float, reply[1][1::2]), strict=True)) for reply in (ours, theirs))
        return ours[0] == theirs[0] and mine == other
    return ours == theirs
