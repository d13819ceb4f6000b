"""Requests on HyperLogLogs."""

from collections.abc import Iterator
from itertools import groupby
from random import Random

from tests.redis_server.types.hashes import spoiled

KEYS = [b"hll:a", b"hll:b", b"hll:c"]
HEAD = b"HYLL\1" + bytes(10) + b"\x80"
FOREIGN = [
    b"", b"17", b"HYLL", b"HYLL\2" + bytes(13), b"HYLL\0" + bytes(13), b"hyll\1" + bytes(11) + b"\x7f\xff",
    HEAD + b"\x7f\xfb\xff",  # sound: the largest rank that a run can have
]
CORRUPT = [HEAD, HEAD + b"\x7f", HEAD + b"\x7f\xfe", HEAD + b"\x7f\xff\x80", HEAD + b"\x7f\xfe\x81"]


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    def elements(most: int) -> list[bytes]:
        count = random.randrange(most)
        return [(b"%d" % random.randrange(20 * most) * 8)[: random.randrange(26)] for _ in range(count)]

    def any_key() -> bytes:
        return random.choice(KEYS * 6 + [b"hll:string", b"hll:hash", b"hll:none"])

    yield [b"HSET", b"hll:hash", b"f", b"1"]
    for key in KEYS[:2]:
        yield [b"PFADD", key, *(b"%b%d" % (key, at) for at in range(1600 if large else 10))]
    while True:
        key, keys = any_key(), [any_key() for _ in range(random.randint(1, 3))]
        if random.random() < 0.03:  # Redis's PFADD does not always notice these
            yield [b"SET", b"hll:corrupt", random.choice(CORRUPT)]
            yield [random.choice([b"PFCOUNT", b"PFMERGE"]), *keys[1:], b"hll:corrupt"]
        debug = [b"ENCODING", b"DECODE"] * 4 + [b"TODENSE", b"GETREG"] * large
        yield random.choice([
            *(spoiled(random, args) for args in (
                [b"PFADD", key, *elements(3)], [b"PFADD", key, *elements(200 if large else 8)], [b"PFCOUNT", key],
                [b"PFCOUNT", *keys], [b"PFMERGE", key, *keys[1:]])),
            [b"PFDEBUG", random.choice(debug), key], [b"GETRANGE", key, b"16", b"-1"],
            random.choice([
                [b"DEL", key], [b"SET", b"hll:string", random.choice(FOREIGN)], [b"GETRANGE", key, b"0", b"7"]]),
        ])


def _runs(reply: bytes, is_shown: bool) -> list[tuple[int, int]]:
    """Return the runs of a sparse value, or of the reply of DECODE, with equal neighbours joined."""
    runs, codes = [], iter(reply)
    for text in reply.split() if is_shown else ():
        *rank, length = map(int, text[2:].split(b","))
        runs.append((sum(rank), length))
    for code in () if is_shown else codes:
        zeros = (code & 63) << 8 | next(codes, 0) if code >> 6 == 1 else code
        runs.append(((code >> 2 & 31) + 1, code % 4 + 1) if code >> 7 else (0, zeros + 1))
    return [(rank, sum(length for _, length in group)) for rank, group in groupby(runs, lambda run: run[0])]


def alike(args: list[bytes], ours: object, theirs: object) -> bool:
    # Where Redis divides five or more equal registers into runs depends on the order of the elements.
    if not isinstance(ours, bytes) or not isinstance(theirs, bytes) or max(len(ours), len(theirs)) == 12288:
        return False
    return _runs(ours, args[0] == b"PFDEBUG") == _runs(theirs, args[0] == b"PFDEBUG")
