"""Values travel between a store and a redis-server by DUMP and RESTORE, and both refuse the same payloads."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import PROBES, T
from tests.kit.payloads import content, filling
from tests.redis_server.witness import Reader, Redis

from fastpaxos_live.codec.rdb import RDB_VERSION, seal, version_of
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 1 << 20


def values(random: Random) -> Iterator[bytes]:
    """Yield values of each encoding, and at its limits."""
    for bits in (7, 15, 31, 63):
        for number in (1 << bits, -(1 << bits)):
            yield from (b"%d" % (number + more) for more in (-1, 0, 1))
    yield from (b"", b"-0", b"00", b"1" * 11, b"1" * 12, b"x" * 20, b"x" * 21)
    for size in (44, 45, 63, 64, 300, 16_383, 16_384, 70_000):
        yield random.randbytes(size)
        yield b"a few words " * (size // 12)
        yield bytes(random.choices(b"ab", k=size))


@PROBES
def test_values_travel_both_ways(make, redis: Redis) -> None:
    probe = make(1, VALUE_BYTES_MAX, 2)
    for value in values(Random(1)):
        probe.feed(request(b"SET", b"here", value), T)
        redis.ask(b"SET", b"there", value)
        ours, theirs = probe.feed(request(b"DUMP", b"here"), T), redis.ask(b"DUMP", b"there")
        assert ours[:-12] == theirs[:-12] or len(value) > 20, "Redis compresses only longer ones"
        for encoded in (ours, theirs):
            payload = Reader(encoded).next()
            assert isinstance(payload, bytes)
            assert redis.ask(b"RESTORE", b"copy", b"0", payload, b"REPLACE") == b"+OK\r\n"
            assert probe.feed(request(b"RESTORE", b"copy", b"0", payload, b"REPLACE"), T) == b"+OK\r\n"
            assert redis.ask(b"GET", b"copy") == probe.feed(request(b"GET", b"copy"), T) == b"$%d\r\n%b\r\n" % (
                len(value), value,
            )  # fmt: skip


@PROBES
def test_collections_travel_both_ways(make, redis: Redis) -> None:
    probe = make(1, VALUE_BYTES_MAX, 2)

    def here(*args: bytes) -> Any:
        return Reader(probe.feed(request(*args), T)).next()

    def there(*args: bytes) -> Any:
        return Reader(redis.ask(*args)).next()

    there(b"CONFIG", b"SET", b"sanitize-dump-payload", b"yes")
    for args in filling(130):
        there(*args)
    for key in there(b"KEYS", b"*"):
        assert here(b"RESTORE", key, b"0", there(b"DUMP", key)).text == b"+OK", key
        if key == b"stream:disputed" and version_of(there(b"DUMP", key)) != RDB_VERSION:
            assert content(there, key) == content(here, key)
            continue
        assert there(b"RESTORE", b"copy", b"0", here(b"DUMP", key), b"REPLACE").text == b"+OK", key
        assert content(there, key) == content(here, key) == content(there, b"copy"), key
        if key.startswith(b"stream"):  # this walks backwards
            assert there(b"XREVRANGE", b"copy", b"+", b"-") == there(b"XREVRANGE", key, b"+", b"-")
    there(b"CONFIG", b"SET", b"sanitize-dump-payload", b"no")


def malformed(random: Random) -> bytes:
    """Return a payload whose checksum is right."""
    body = bytearray(b"\0")
    for _ in range(random.randrange(9)):
        heads = (0xC0, 0xC1, 0xC2, 0xC3, 0xC3, 0xC3, 0xC4, 0x40, 0x80, 0x81, 0, 1, 2, 3, 5, 9, 32, 64, 0xE0, 0xFF)
        body.append(random.choice([random.choice(heads), random.randrange(256)]))
    return seal(bytes(body))


@PROBES
def test_malformed_payloads(make, redis: Redis) -> None:
    random = Random(2)
    probe = make(1, VALUE_BYTES_MAX, 2)
    good = 0
    for _ in range(6000):
        payload = malformed(random)
        args = [b"RESTORE", b"k", b"0", payload, b"REPLACE"]
        expected = redis.ask(*args)
        reply = probe.feed(request(*args), T)
        if reply == b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n":
            assert expected == b"-ERR Bad data format\r\n"
            continue
        assert reply == expected, payload
        if reply == b"+OK\r\n":
            good += 1
            assert probe.feed(request(b"GET", b"k"), T) == redis.ask(b"GET", b"k"), payload
    assert good > 500


@PROBES
@pytest.mark.parametrize(
    "lines",
    [
        "SET k 12", "SET k abc", "SET k -1", "SET k 10000", "SET k 12345678901234567890", "SET k 12|APPEND k 3",
        "APPEND k 12", "APPEND k 12|APPEND k ", "SET k 5|SETRANGE k 0 7", "SET k 5|SETRANGE k 0 ", "SETRANGE k 0 7",
        "SET k 5|INCR k", "SET k 5|APPEND k 5|INCR k", "INCR k", "SET k 5|INCRBYFLOAT k 5", "INCRBYFLOAT k 1.5",
        "INCRBYFLOAT k 100000000000000000000000", "SET k 5|SETBIT k 7 0", "SETBIT k 7 1", "BITFIELD k SET u8 0 1",
        "SET k abc|BITFIELD k SET u8 0 1", "SET k abc|BITFIELD k GET u8 0", "SET a 5|SET b 5|BITOP AND k a b",
        "SET a 5|APPEND a 5|COPY a k", "SET a 5|APPEND a 5|RENAME a k", "SET a 5|INCRBYFLOAT a 5|COPY a k",
        "SET k 5|APPEND k 5|GETSET k 5", "SET k 5|APPEND k 5|EXPIRE k 100", "SET k 5|APPEND k 5|MSET k 5",
        "SET k 5|APPEND k 5|EXPIRE k 100|PERSIST k",
    ],
)  # fmt: skip
def test_encodings(make, redis: Redis, lines: str) -> None:
    probe = make(1, VALUE_BYTES_MAX, 2)
    for line in [*lines.split("|"), "OBJECT ENCODING k", "OBJECT REFCOUNT k"]:
        args = line.encode().split(b" ")
        assert probe.feed(request(*args), T) == redis.ask(*args)
