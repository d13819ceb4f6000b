"""Requests on sets."""

from collections.abc import Iterator
from random import Random

from tests.redis_server.types.hashes import (
    NUMBERS,
    ODD,
    alike_samples,
    alike_scans,
    alike_unordered,
    random_count,
    scan_options,
    spoiled,
)

KEYS = [b"set:a", b"set:b", b"set:c", b"set:numbers"]
COMBINING = [b"SINTER", b"SUNION", b"SDIFF"]


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    size = 800 if large else 14

    def member(key: bytes) -> bytes:
        if random.random() < 0.05:
            return random.choice(NUMBERS if key == b"set:numbers" else ODD)
        number = random.randrange(size)
        return b"%d" % (number - 5) if key == b"set:numbers" or number % 2 else b"f%d" % number

    def fill(key: bytes) -> list[bytes]:
        return [b"SADD", key, *(member(key) for _ in range(size * 3 // 2 if key == b"set:numbers" else size // 2))]

    def any_key() -> bytes:
        return random.choice(KEYS * 8 + [b"set:string", b"set:none", b"set:none"])

    yield [b"SET", b"set:string", b"1"]
    yield from map(fill, KEYS)
    while True:
        key, keys = any_key(), [any_key() for _ in range(random.choice([1, 2, 2, 3, 4, 10]))]
        members = [member(key) for _ in range(random.randint(1, 4))]
        limit = random.choice([[], [b"LIMIT", random.choice([b"0", b"1", b"3", b"-1", b"x"])]])
        count = b"%d" % random.choice([len(keys)] * 8 + [0, -1, len(keys) + 1, len(keys) - 1])
        yield spoiled(random, random.choice([
            [b"SADD", key, *members], [b"SREM", key, *members], [b"SISMEMBER", key, members[0]], [b"SCARD", key],
            [b"SMISMEMBER", key, *members], [b"SMEMBERS", key], [b"SMOVE", key, keys[0], members[0]], [b"SPOP", key],
            [b"SPOP", key, random_count(random)], [b"SRANDMEMBER", key], [b"SRANDMEMBER", key, random_count(random)],
            [b"SSCAN", key, *scan_options(random)], *[[random.choice(COMBINING), *keys]] * 2,
            [random.choice(COMBINING) + b"STORE", key, *keys], [b"SINTERCARD", count, *keys, *limit], [b"TYPE", key],
        ]))
        if random.random() < 0.1:
            others = [[b"DEL", b"set:none"], [b"SET", b"set:string", b"1"]]
            yield fill(random.choice(KEYS)) if random.random() < 0.6 else random.choice(others)


def alike(args: list[bytes], ours: object, theirs: object) -> bool:
    name = args[0].upper()
    if name == b"SSCAN":
        return alike_scans(ours, theirs, 1)
    if name in (b"SPOP", b"SRANDMEMBER"):
        return alike_samples(ours, theirs)
    return name in (b"SMEMBERS", *COMBINING) and alike_unordered(ours, theirs)


def follow(args: list[bytes], ours: object, theirs: object) -> list[list[bytes]]:
    if args[0].upper() != b"SPOP":
        return []
    taken, popped = ([*reply] if isinstance(reply, list) else [reply] for reply in (theirs, ours))
    return [[b"SADD", args[1], *taken], [b"SREM", args[1], *popped]]
