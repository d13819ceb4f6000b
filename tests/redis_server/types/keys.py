"""The commands on keys and strings, on keys of all types."""

from collections.abc import Iterator
from random import Random

LINES = (
    "APPEND K v", "BITCOUNT K", "BITCOUNT K x y", "BITFIELD K SET u8 0 49", "BITFIELD_RO K GET u8 0", "BITOP OR K K K",
    "BITPOS K 1", "BITPOS K 1 x", "COPY K K", "COPY K K REPLACE", "DBSIZE", "DECR K", "DEL K", "EXISTS K K",
    "EXPIREAT K 4000000000", "EXPIRETIME K", "GET K", "GETBIT K 0", "GETDEL K", "GETEX K PERSIST", "GETEX K EX x",
    "GETRANGE K 0 1", "GETSET K 1", "INCR K", "INCRBYFLOAT K 1", "LCS K K", "MGET K K", "MOVE K 1", "MSET K 1",
    "MSETNX K 1 K 2", "OBJECT ENCODING K", "PERSIST K", "RENAME K K", "RENAMENX K K", "SET K 1 GET", "SET K 1 NX",
    "SET K 1 XX KEEPTTL", "SET K 1 NX GET", "SETBIT K 7 1", "SETNX K 1", "SETRANGE K 0 1", "STRLEN K", "SWAPDB 0 1",
    "TOUCH K K", "TYPE K", "UNLINK K", "HLEN K", "LLEN K", "SCARD K", "ZCARD K", "XLEN K",
)  # fmt: skip


def requests(random: Random, large: bool) -> Iterator[list[bytes]]:
    members = range(600 if large else 3)
    makers = (
        "HSET K " + " ".join(f"f{n} v" for n in members), "RPUSH K " + " ".join(map(str, members)),
        "SADD K " + " ".join(map(str, members)), "ZADD K " + " ".join(f"{n} m{n}" for n in members), "XADD K 1-1 f v",
    )  # fmt: skip
    while True:
        line = random.choice(makers if random.random() < 0.2 else LINES)
        yield [b"key%d" % random.randrange(6) if word == "K" else word.encode() for word in line.split()]


def alike(args: list[bytes], ours: object, theirs: object) -> bool:
    """Redis makes a string raw even by a SETBIT that changes nothing. It packs a list's numbers, or in 7.0 no list."""
    is_list = args[0] == b"OBJECT" and {ours, theirs} == {b"listpack", b"quicklist"}
    return is_list or args[0] == b"OBJECT" and ours in (b"int", b"embstr") and theirs == b"raw"
