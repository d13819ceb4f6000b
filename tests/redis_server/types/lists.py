"""Requests about lists. A blocking one has a short time-out, since the redis-server waits for it."""

from collections.abc import Iterator
from random import Random

KEYS = (b"l0", b"l1", b"l2", b"l0", b"l1", b"l2", b"missing", b"text")
ODD_NUMBERS = (
    b"", b"x", b"1.0", b"+1", b" 1", b"01", b"-0", b"9223372036854775807", b"-9223372036854775807",
    b"9223372036854775808", b"4294967296", b"-4294967297",
)  # fmt: skip
FORMS = {  # in lower case: a method of `Words`
    "LPUSH key elements": 4, "RPUSH key elements": 4, "LPUSHX key elements": 1, "RPUSHX key elements": 1,
    "LPOP key": 1, "RPOP key": 1, "LPOP key count": 1, "RPOP key count": 1, "LPOP key count count": 0.1,
    "LLEN key": 1, "LINDEX key index": 2, "LSET key index element": 2, "LRANGE key index index": 3,
    "LRANGE key 0 -1": 1, "LTRIM key index index": 0.2, "LTRIM key count last": 1,
    "LINSERT key side element element": 2, "LREM key count element": 2, "LPOS key element search": 4,
    "LMOVE key key end end": 3, "RPOPLPUSH key key": 1, "LMPOP counted end most": 2,
    "BLPOP keys timeout": 1, "BRPOP keys timeout": 1, "BLMOVE key key end end brief": 1,
    "BLMOVE key key LEFT RIGHT timeout": 0.3, "BRPOPLPUSH key key timeout": 1, "BLMPOP brief counted end most": 1,
    "BLMPOP timeout 1 key LEFT": 0.3, "DEL key": 0.1, "TYPE key": 0.2, "EXISTS keys": 0.2, "SET text v": 0.3,
    "COPY key key REPLACE": 0.2, "GET key": 0.1,
}  # fmt: skip


class Words:
    """The arguments of the forms."""

    def __init__(self, random: Random, large: bool) -> None:
        self.random = random
        self.length = 700 if large else 8

    def _one(self, usual, odd) -> list[bytes]:
        return [self.random.choice(odd if self.random.random() < 0.05 else usual)]

    def _number(self, low: int, high: int) -> list[bytes]:
        return self._one([b"%d" % self.random.randint(low, high)], ODD_NUMBERS)

    def key(self):
        return [self.random.choice(KEYS)]

    def keys(self):
        return self.random.choices(KEYS, k=self.random.randint(1, 3))

    def counted(self):
        keys = self.keys()
        return self._one([b"%d" % len(keys)], (b"0", b"-1", b"x", b"9", b"1", b"4294967297")) + keys

    def element(self):
        long = b"y" * (9000 if self.length > 100 else 70)
        return self._one((b"a", b"b", b"ab", b"7", b"%d" % self.random.randrange(self.length)), (b"", b"\0\r\n", long))

    def elements(self):
        return [self.element()[0] for _ in range(self.random.randint(1, 4))]

    def index(self):
        return self._number(-self.length - 2, self.length + 2)

    def last(self):
        return self._number(-4, -1)

    def count(self):
        return self._number(-2, 4)

    def end(self):
        return self._one((b"LEFT", b"RIGHT", b"left", b"Right"), (b"", b"UP", b"LEFT\0x", b"LEFTY"))

    def side(self):
        return self._one((b"BEFORE", b"after"), (b"", b"LEFT"))

    def most(self):
        return self.random.choice(([], [b"COUNT", *self.count()])) + self._rest([b"COUNT"], [b"count", b"1"], [b"x"])

    def search(self):
        names = self.random.choices((b"RANK", b"count", b"MAXLEN"), k=self.random.randint(0, 3))
        options = [word for name in names for word in (name, *(self.index() if name == b"MAXLEN" else self.count()))]
        return options + self._rest([b"RANK"], [b"x", b"1"])

    def _rest(self, *mistakes):
        return self._one([[]], mistakes)[0]

    def brief(self):
        return [b"0.001"]

    def timeout(self):
        return self._one(self.brief(), (b"-1", b"x", b"", b"nan", b"1e-3", b"0.001 "))


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    words = Words(random, large)
    while True:
        for key in KEYS[:3]:
            yield [b"DEL", key]
            yield [b"RPUSH", key, *(words.element()[0] for _ in range(words.length))]
        yield [b"SET", b"text", b"v"]
        for form in random.choices([*FORMS], [*FORMS.values()], k=200):
            args = [word for name in form.split() for word in getattr(words, name, lambda n=name: [n.encode()])()]
            would_wait = args[0].startswith(b"B") and b"missing" in args
            if args[0] == b"LSET" and len(args[2]) >= len(b"4294967296"):
                continue  # Redis 7.2 and later may cut this index to 32 bits
            if not would_wait or random.random() < 0.05:  # that takes a redis-server up to 100 ms
                yield args[:-1] if random.random() < 0.01 and len(args) < 4 else args


def alike(args: list[bytes], ours: object, theirs: object) -> bool:
    """Accept the null of a string where a move times out: a probe does not wait, and so replies as in MULTI."""
    return args[0] in (b"BLMOVE", b"BRPOPLPUSH") and ours is None and theirs is None
