"""Requests on the deadlines of a hash's fields. These have passed or are far away, so no reply depends on a clock."""

from collections.abc import Iterator
from random import Random

from tests.redis_server.types import hashes

SINCE = (8, 4)  # which takes the options in any order
KEYS = [b"timed:a", b"timed:b", b"timed:c"]
SECONDS = [b"4000000000", b"4000000001", b"5000000000", b"5000000000", b"1", b"0"]
BAD_TIMES = [b"-1", b"x", b"", b"70368744177664", b"9223372036854775807"]
EXPIRES = b"HEXPIRE", b"HPEXPIRE", b"HEXPIREAT", b"HPEXPIREAT"
WORDS = [b"NX", b"XX", b"GT", b"FNX", b"FXX", b"FIELDS", b"KEEPTTL", b"PERSIST", b"EX", b"0", b"1", b"2", b"a\nb"]


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    size = 700 if large else 5

    def fields(*values: bytes) -> list[bytes]:
        some = [b"f%d" % random.randrange(min(size, 8) + 1) for _ in range(random.randint(1, 3))]
        return [b"FIELDS", b"%d" % len(some), *(word for one in some for word in (one, *values))]

    def time(unit: bytes) -> bytes:
        if random.random() < 0.05:
            return random.choice(BAD_TIMES)
        number = random.choice(SECONDS) if unit.endswith(b"AT") else b"0"
        return number + random.choice([b"000", b"001"]) if b"P" in unit[:2] and len(number) > 1 else number

    def expiry(other: bytes) -> list[bytes]:
        unit = random.choice([b"EXAT", b"PXAT", b"PXAT", b"EX", b"PX"])
        return random.choice([[], [other], [unit, time(unit)], [unit, time(unit)]])

    def mixed(*parts: list[bytes]) -> list[bytes]:
        parts = random.sample(parts, len(parts)) if random.random() < 0.2 else parts
        words = [word for part in parts for word in part]
        if random.random() < 0.1:
            words.insert(random.randrange(len(words) + 1), random.choice(WORDS))
        return words

    yield [b"SET", b"timed:string", b"1"]
    while True:
        key, expire = random.choice(KEYS * 5 + [b"timed:string"]), random.choice(EXPIRES + EXPIRES[2:] * 3)
        condition = random.choice([[], [], [b"NX"], [b"XX"], [b"GT"], [b"LT"]])
        name, *rest = random.choice([
            *[[expire, time(expire), *mixed(condition, fields())]] * 4, [b"HPERSIST", *fields()],
            [b"HEXPIRETIME", *fields()], [b"HPEXPIRETIME", *fields()], [b"HGETDEL", *fields()],
            [b"HGETEX", *mixed(expiry(b"PERSIST"), fields())],
            *[[b"HSETEX", *mixed(random.choice([[], [], [b"FNX"], [b"FXX"]]), expiry(b"KEEPTTL"), fields(b"3"))]] * 3,
            [random.choice([b"HTTL", b"HPTTL"]), b"FIELDS", b"1", b"none"], [b"HSET", *fields(b"5")[2:]],
            [b"HDEL", *fields()[2:]], [b"HINCRBY", fields()[2], b"1"], [b"HSETNX", fields()[2], b"1"], [b"HLEN"],
            [b"HGETALL"], [b"HSCAN", b"0", b"NOVALUES", b"COUNT", b"4000"], [b"PEXPIRETIME"], [b"PERSIST"],
            [b"EXPIREAT", random.choice(SECONDS[:3]), *condition], [b"COPY", random.choice(KEYS), b"REPLACE"],
            [b"HSET", *(word for at in range(size) for word in (b"f%d" % at, b"7"))],
        ])  # fmt: skip
        args = [name, KEYS[0] if name == b"COPY" and key not in KEYS else key, *rest]  # or all would become strings
        args = hashes.spoiled(random, args) if name[:1] == b"H" and name != b"HSCAN" else args
        # Only Valkey's HSETEX has these two, which test_valkey.py compares.
        yield [b"GT" if name == b"HSETEX" and word.upper() in (b"NX", b"XX") else word for word in args]


def alike(args: list[bytes], ours: object, theirs: object) -> bool:
    if args[0].upper() in EXPIRES:  # the errors are those of 7.4
        return all(b"ERR" in repr(reply).encode()[:16] for reply in (ours, theirs))
    return hashes.alike_scans(ours, theirs, 1) if args[0] == b"HSCAN" else hashes.alike(args, ours, theirs)
