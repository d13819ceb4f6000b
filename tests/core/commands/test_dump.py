"""DUMP, RESTORE and OBJECT on both cores."""

from random import Random
from typing import Any

import pytest
from tests.core.store.probes import PROBES, pair
from tests.redis_server.witness import Reader
from xxhash import xxh64_intdigest

from fastpaxos_live.codec.crc64 import crc64
from fastpaxos_live.codec.rdb import pack, seal
from fastpaxos_live.reference.commands.scan import cursor_of
from fastpaxos_live.spec.operations import SCAN_COUNT_BITS
from fastpaxos_live.testing import request

T = 1_700_000_000_000
LIMIT = 1000
VALUE = pack(b"value")
BUSY = "-BUSYKEY Target key name already exists."
WRONG = "-ERR DUMP payload version or checksum are wrong"
BAD = "-ERR Bad data format"


def with_version(version: int) -> bytes:
    body = VALUE[:-10] + version.to_bytes(2, "little")
    return body + crc64(body).to_bytes(8, "little")


@pytest.fixture
def payloads() -> dict[str, bytes]:
    """Payloads that a line of a test names."""
    return {
        "VALUE": VALUE,
        "NOTHING": b"",
        "CUT": VALUE[:-1],
        "NEWER": with_version(15),
        "OLDER": with_version(6),
        "UNKNOWN": seal(b"\x08\x01\x01a"),
        "LONGER": seal(b"\0\xc3\x05\x43\xe9\0a\xe0\xff\0"),  # 1001 bytes, it says
        "HUGE": seal(b"\0\xc3\x05\x80\xff\xff\xff\xff\0a\xe0\xff\0"),
    }


def ask(probe: Any, line: str, payloads: dict[str, bytes], time_ms: int = T) -> str:
    """Return the reply to a request, without the last line end."""
    args = [payloads.get(word, word.encode()) for word in line.split(" ")]
    return probe.feed(request(*args), time_ms).decode("latin-1").removesuffix("\r\n")


@PROBES
@pytest.mark.parametrize(
    ("lines", "reply"),
    [
        ("RESTORE k 0 VALUE|GET k", "$5\r\nvalue"),
        ("RESTORE k 0 OLDER|GET k", "$5\r\nvalue"),
        ("RESTORE k 5000 VALUE|PTTL k", ":5000"),
        (f"RESTORE k {T + 7000} VALUE ABSTTL|PTTL k", ":7000"),
        ("RESTORE k 5 VALUE ABSTTL", "+OK"),
        ("RESTORE k 5 VALUE ABSTTL|EXISTS k", ":0"),
        ("SET k 1|RESTORE k 5 VALUE ABSTTL REPLACE|EXISTS k", ":0"),
        ("SET k 1 PX 99|RESTORE k 0 VALUE REPLACE|PTTL k", ":-1"),
        ("SET k 1|RESTORE k 0 VALUE", BUSY),
        ("SET k 1|RESTORE k 0 CUT", BUSY),
        ("SET k 1|RESTORE k x VALUE", BUSY),
        ("SET k 1|RESTORE k -1 CUT REPLACE", "-ERR Invalid TTL value, must be >= 0"),
        ("RESTORE k x CUT", "-ERR value is not an integer or out of range"),
        ("RESTORE k 0 CUT", WRONG),
        ("RESTORE k 0 NEWER", WRONG),
        ("RESTORE k 0 NOTHING", WRONG),
        ("RESTORE k 0 UNKNOWN", BAD),
        ("RESTORE k 0 HUGE", BAD),
        ("RESTORE k 0 LONGER", "-ERR string exceeds maximum allowed size (proto-max-bulk-len)"),
        ("RESTORE k 0 VALUE IDLETIME 1 FREQ 1", "-ERR syntax error"),
        ("RESTORE k 0 VALUE IDLETIME 1 IDLETIME 2", "+OK"),
        ("RESTORE k 0 VALUE FREQ 256", "-ERR Invalid FREQ value, must be >= 0 and <= 255"),
        ("DUMP k", "$-1"),
        ("OBJECT ENCODING k", "$-1"),
        ("SET k 12|OBJECT encoding k", "$3\r\nint"),
        ("SET k 1|APPEND k 2|OBJECT ENCODING k", "$3\r\nraw"),
        ("SET k 9999|OBJECT REFCOUNT k", ":2147483647"),
        ("SET k 10000|OBJECT REFCOUNT k", ":1"),
        ("SET k 1|OBJECT IDLETIME k", ":0"),
    ],
)
def test_replies(make: Any, lines: str, reply: str, payloads: dict[str, bytes]) -> None:
    probe = make(1, LIMIT, 2)
    for line in lines.split("|"):
        last = ask(probe, line, payloads)
    assert last == reply


@PROBES
@pytest.mark.parametrize(("size", "encoding"), [(0, b"embstr"), (44, b"embstr"), (45, b"raw")])
def test_encodings_of_text(make: Any, size: int, encoding: bytes) -> None:
    probe = make(1, LIMIT, 3)
    probe.feed(request(b"SET", b"k", b"x" * size), T)
    assert Reader(probe.feed(request(b"OBJECT", b"ENCODING", b"k"), T)).next() == encoding


@PROBES
@pytest.mark.parametrize("version", [11, 12, 13, 14, 80])
def test_strings_of_later_servers(make: Any, version: int) -> None:
    """Redis 7.2 to 8.8, and Valkey 9."""
    probe, payloads = make(1, LIMIT, 2), {"PAYLOAD": with_version(version)}
    assert [ask(probe, line, payloads) for line in ("RESTORE k 0 PAYLOAD", "GET k")] == ["+OK", "$5\r\nvalue"]


@PROBES
@pytest.mark.parametrize("limit", [LIMIT, 20_000])
def test_the_dump_of_the_longest_value_can_be_restored(make: Any, limit: int) -> None:
    """No other argument may be that long, and no longer value comes in this way."""
    probe, value = make(1, limit, 2), b"v" * limit
    probe.feed(request(b"SET", b"k", value), T)
    payloads = {"DUMP": Reader(probe.feed(request(b"DUMP", b"k"), T)).next(), "MORE": pack(value + b"v")}
    session = ask(probe, "FPL.SESSION OPEN", {}).split()[1]
    for line in ("restore a", f"FPL.SESSION {session} 1 RESTORE b", "FPL.MULTIOP THEN 4 RESTORE c"):
        assert ask(probe, f"{line} 0 DUMP", payloads).endswith("+OK")
    assert Reader(probe.feed(request(b"MGET", b"a", b"b", b"c"), T)).next() == [value] * 3
    for line in ("RESTORE d 0 MORE", "SET d DUMP", "MSET d RESTORE e 0 DUMP x", "RESTORE DUMP 0 x"):
        assert ask(probe, line, payloads).startswith(("-TOO_LARGE", "-ERR string exceeds"))
    assert ask(probe, "DBSIZE", {}) == ":4"


def test_the_checksum() -> None:
    assert crc64(b"123456789") == 0xE9C6D914C4B8D9CA


def test_both_cores_take_and_give_the_same_payloads() -> None:
    random = Random(3)
    probes = pair(1, 1 << 20)
    for _ in range(300):
        value = random.randbytes(random.choice((0, 3, 21, 100, 20_000)))
        text = b"\0\xc3" + random.randbytes(random.randrange(1, 30))
        for args in ([b"SET", b"k", value], [b"DUMP", b"k"], [b"RESTORE", b"l", b"0", seal(text), b"REPLACE"]):
            first, second = (probe.feed(request(*args), T) for probe in probes)
            assert first == second, args
        assert probes[0].state() == probes[1].state()


@PROBES
def test_the_address_of_a_value_does_not_show_the_hash_of_its_key(make: Any) -> None:
    """A client could compute the seed of all hashes from two of them, and choose keys that collide."""
    seed, probe = 3, make(3, LIMIT, 2)
    for key in ("", "a", "b"):
        ask(probe, f"SET {key} v", {})
        address = int(ask(probe, f"DEBUG OBJECT {key}", {}).split()[1].removeprefix("at:"), 16)
        place = int(f"{xxh64_intdigest(key.encode(), seed):064b}"[::-1], 2) >> SCAN_COUNT_BITS
        assert address == cursor_of(seed, place) != place
