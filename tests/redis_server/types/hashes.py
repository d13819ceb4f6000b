"""Requests on hashes, and what those on sets share with them."""

from collections.abc import Iterator
from random import Random

from tests.redis_server.witness import Map

KEYS = [b"hash:a", b"hash:b", b"hash:c"]
ODD = [b"", b"x", b"01", b"1.5", b" 1", b"-0", b"9223372036854775808", b"\0"]
NUMBERS = [b"0", b"1", b"-1", b"7", b"-300", b"9223372036854775807", b"-9223372036854775808"]
REALS = [b"0.1", b"-2.5e3", b"1e17", b"3", b".5", b"inf", b"-inf", b"nan", b"1e"]
PATTERNS = [b"*", b"f1*", b"*[0-4]", b"?", b"", b"*\\"]


def spoiled(random: Random, args: list[bytes]) -> list[bytes]:
    """Return the request, now and then with an argument too few, too many or odd, or in lower case."""
    luck = random.random()
    if luck < 0.03 and len(args) > 1:
        return args[:-1]
    if luck < 0.06:
        return [*args, random.choice(ODD)]
    if luck < 0.08 and len(args) > 2:
        return [*args[:-1], random.choice(ODD)]
    return [arg.lower() for arg in args] if luck < 0.12 else args


def scan_options(random: Random) -> list[bytes]:
    args = [random.choice([b"0"] * 12 + [b"", b"+0", b"x", b"18446744073709551616"])]
    for _ in range(random.randrange(3)):
        args += random.choice([
            [b"MATCH", random.choice(PATTERNS)], [b"COUNT", b"4000"], [b"COUNT", b"4000"],
            [b"COUNT", random.choice([b"0", b"3", b"-1", b"x"])], [b"TYPE", b"string"]][: random.choice([3, 5])])
    return args


def random_count(random: Random) -> bytes:
    return random.choice([b"0", b"1", b"2", b"5", b"40", b"5000", b"-1", b"-3", b"-40", *NUMBERS[-2:]])


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    size = 300 if large else 12

    def field() -> bytes:
        return b"f%d" % random.randrange(size) if random.random() < 0.7 else random.choice([b"n", b"r", b"", b"7"])

    def value() -> bytes:
        return random.choice([*NUMBERS, *REALS[:6], *ODD, random.randbytes(random.randrange(200 if large else 20))])

    def fill(key: bytes) -> list[bytes]:
        return [b"HSET", key, *(text for at in range(size * 2 // 3) for text in (b"f%d" % at, value()))]

    yield [b"SET", b"hash:string", b"1"]
    yield from map(fill, KEYS[:2])
    while True:
        key = random.choice(KEYS * 5 + [b"hash:string", b"hash:none"])
        fields = [field() for _ in range(random.randint(1, 4))]
        pairs = [text for one in fields for text in (one, value())]
        name, *rest = random.choice([
            [b"HSET", *pairs], [b"HMSET", *pairs], [b"HSETNX", *pairs[:2]], [b"HDEL", *fields], [b"HDEL", *fields],
            [b"HGET", fields[0]], [b"HMGET", *fields], [b"HEXISTS", fields[0]], [b"HSTRLEN", fields[0]], [b"HLEN"],
            [b"HGETALL"], [b"HKEYS"], [b"HVALS"], [b"HSCAN", *scan_options(random)], [b"HRANDFIELD"],
            [b"HRANDFIELD", random_count(random), *[b"WITHVALUES"] * random.randrange(2)],
            [b"HINCRBY", random.choice([b"n", fields[0]]), random.choice(NUMBERS)],
            [b"HINCRBYFLOAT", random.choice([b"r", fields[0]]), random.choice(REALS)], [b"TYPE"],
        ])
        if key == b"hash:none":
            yield [b"DEL", key]
        yield spoiled(random, [name, key, *rest])
        if random.random() < 0.01:
            key = random.choice(KEYS)
            yield [b"HDEL", key, *(b"f%d" % at for at in range(size)), b"n", b"r", b"", b"7"]
            yield fill(key)


def _in_order(reply: object, step: int) -> list[object]:
    items = reply.items if isinstance(reply, Map) else reply
    assert isinstance(items, list)
    return sorted(items[at : at + step] for at in range(0, len(items), step))


def alike_unordered(ours: object, theirs: object, step: int = 1) -> bool:
    """Return whether both have the same members, or pairs of them."""
    is_same_kind = type(ours) is type(theirs) and isinstance(ours, list | Map)
    return is_same_kind and _in_order(ours, step) == _in_order(theirs, step)


def alike_scans(ours: object, theirs: object, step: int) -> bool:
    """Return whether both have the same members, unless one has more to come."""
    if not isinstance(ours, list) or not isinstance(theirs, list):
        return False
    return (ours[0], theirs[0]) != (b"0", b"0") or alike_unordered(ours[1], theirs[1], step)


def alike_samples(ours: object, theirs: object) -> bool:
    """Return whether both have the same shape."""
    if type(ours) is not type(theirs):
        return False
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(alike_samples, ours, theirs))
    return isinstance(ours, bytes)


def alike(args: list[bytes], ours: object, theirs: object) -> bool:
    name = args[0].upper()
    if name == b"HSCAN":
        return alike_scans(ours, theirs, 2)
    if name == b"HRANDFIELD":
        return alike_samples(ours, theirs)
    return name in (b"HGETALL", b"HKEYS", b"HVALS") and alike_unordered(ours, theirs, 1 + (name == b"HGETALL"))
