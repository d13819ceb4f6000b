"""DUMP and RESTORE of collections on both cores."""

from random import Random

import pytest
from tests.core.store.probes import PROBES, SEED, T, pair
from tests.fuzz.targets.payloads import Payloads, Words, both
from tests.kit.payloads import content, filling, recorded
from tests.redis_server.witness import Reader

from fastpaxos_live.codec.ops import op_level
from fastpaxos_live.codec.rdb import RDB_VALKEY, pack, packed_length, seal
from fastpaxos_live.codec.rdb_items import STREAM, Consumer, Group, Message, Pending, State
from fastpaxos_live.codec.rdb_packed import listpack
from fastpaxos_live.codec.rdb_write import pack_collection
from fastpaxos_live.spec.operations import CHANGED_MAX
from fastpaxos_live.spec.types.dump import ERR_RESTORE_LARGE
from fastpaxos_live.testing import request

LIMIT = 1 << 20
OK, BAD = b"+OK\r\n", b"-ERR Bad data format\r\n"
LIST = seal(b"\x01\x02\x01a\x01b")
ONE = Message(1, [b"a", b"1"])
NAN = bytes(6) + b"\xf8\x7f"


def asker(probes):
    return lambda *args: Reader(both(probes, *args)).next()


def stream(*items):
    return pack_collection(STREAM, items)[:-10]


def packed(kind, *elements):
    data = listpack(elements)
    return bytes([kind]) + packed_length(len(data)) + data


def compressed_zeros(size):
    """Return a string of that many zeros, 1 more than a multiple of 264."""
    data = b"\0\0" + b"\xe0\xff\0" * (size // 264)
    return b"\xc3" + packed_length(len(data)) + packed_length(size) + data


@pytest.mark.parametrize("release", recorded())
def test_the_encodings_of_each_release(release):
    """The servers have executed EVERY_TYPE of tests/redis_server/test_import.py."""
    ask, many = asker(pair(SEED, LIMIT)), [(b"m%d" % number, number) for number in range(6)]
    for key, value in recorded()[release].items():
        assert ask(b"RESTORE", key, b"0", seal(value, RDB_VALKEY if "valkey" in release else 9)).text == b"+OK"
    wanted = {
        b"list": [b"a", b"1"], b"long": [b"x" * 9000, b"y"], b"numbers": [b"1", b"2"], b"words": [b"a", b"b"],
        b"set": [b"b", b"w" * 70], b"scores": [(b"a", 1)], b"zset": [*many, (b"z", float("inf"))],
        b"fields": {b"a": b"1"}, b"hash": {b"%d" % number: name for name, number in many},
    }  # fmt: skip
    assert {key: content(ask, key)[1] for key in wanted} == wanted
    assert ask(b"XRANGE", b"stream", b"-", b"3-1") == [[b"1-1", [b"a", b"1"]], [b"2-1", [b"a", b"2"]]]
    owners = [each[:2] for each in ask(b"XPENDING", b"stream", b"g", b"-", b"+", b"9")]
    assert owners == [[b"1-1", b"" if release == "redis-8.8.0" else b"c"], [b"2-1", b"c"]], "XNACK releases one"
    assert ask(b"XINFO", b"GROUPS", b"empty")[0][1] == b"g"


def test_a_copy_has_the_same_content():
    probes = pair(SEED, LIMIT)
    ask = asker(probes)
    for args in filling(130):
        ask(*args)
    for key in ask(b"KEYS", b"*"):
        payload = ask(b"DUMP", key)
        assert all(len(payload) + 16 <= probe.bound(probe.encode(request(b"DUMP", key))[1]) for probe in probes)
        assert ask(b"RESTORE", b"copy", b"0", payload, b"REPLACE").text == b"+OK"
        assert ask(b"DUMP", b"copy") == payload and content(ask, b"copy") == content(ask, key)


@pytest.mark.parametrize(
    ("lines", "reply"),
    [
        ("RESTORE k 5000 LIST|PTTL k", b":5000"),
        (f"RESTORE k {T + 7000} LIST ABSTTL|PTTL k", b":7000"),
        ("SET k 1|RESTORE k 5 LIST ABSTTL REPLACE|EXISTS k", b":0"),
        ("SET k 1 PX 99|RESTORE k 0 LIST REPLACE|PTTL k", b":-1"),
        ("SET k 1|RESTORE k 0 LIST", b"-BUSYKEY"),
        ("RESTORE k 0 LIST|RESTORE k 0 TEXT", b"-BUSYKEY"),
        ("RESTORE k 0 LIST|RESTORE k x TEXT", b"-BUSYKEY"),
        ("RESTORE k 0 LIST|RESTORE k 0 TEXT REPLACE|TYPE k", b"+string"),
        ("RESTORE k 0 LIST|RESTORE k 0 TWICE REPLACE|LLEN k", b":2"),
        ("RESTORE k -1 LIST", b"-ERR Invalid TTL"),
    ],
)
def test_options(lines, reply):
    probes, payloads = pair(SEED, LIMIT), {"LIST": LIST, "TEXT": pack(b"v"), "TWICE": seal(b"\x02\x02\x01a\x01a")}
    replies = [both(probes, *(payloads.get(word, word.encode()) for word in line.split())) for line in lines.split("|")]
    assert replies[-1].startswith(reply)


GROUP = [ONE, State(1, 0, 1), Group(b"g", 0, -1), Consumer(b"g", b"c", 5, 5), Pending(b"g", b"c", 1, 5, 1)]
INVALID = {
    "an empty list": b"\x01\x00",
    "empty nodes": b"\x12\x01" + packed(2),
    "an empty listpack": packed(16),
    "a member twice": b"\x02\x02\x011\xc0\x01",
    "a number twice": b"\x0b\x0c\x02\0\0\0\x02\0\0\0\x07\0\x07\0",
    "a field twice": packed(16, b"1", b"a", 1, b"b"),
    "a field alone": packed(16, b"a"),
    "two scores": packed(17, b"a", 1, b"a", 2),
    "NaN": b"\x05\x01\x01a" + NAN,
    "NaN as a text": packed(17, b"a", b"nan"),
    "NaN as a length": b"\x03\x01\x01a\xfd",
    "a count without end": b"\x01\x81" + b"\xff" * 8,
    "ids out of order": stream(Message(2, ONE.fields), ONE, State(2, 0, 2)),
    "the id 0-0": stream(Message(0, ONE.fields), State(1, 0, 1)),
    "no fields": stream(Message(1, []), State(1, 0, 1)),
    "a low last id": stream(ONE, State(0, 0, 1)),
    "too few added": stream(ONE, State(1, 0, 0)),
    "a consumer twice": stream(*GROUP[:4], GROUP[3]),
    "pending twice": stream(*GROUP, GROUP[4]),
    "pending for nobody": stream(*GROUP)[:-17] + b"\0",
    "a negative time": stream(*GROUP[:3], Consumer(b"g", b"c", -5, 0)),
}


@pytest.mark.parametrize("name", INVALID)
def test_no_invalid_collection_comes_in(name):
    probes = pair(SEED, LIMIT)
    assert both(probes, b"RESTORE", b"k", b"0", seal(INVALID[name])) == BAD
    assert both(probes, b"RESTORE", b"k", b"0", seal(stream(*GROUP))) == OK


@pytest.mark.parametrize(("kind", "version", "words"), [(7, 9, b"modules"), (28, 14, b"arrays")])
def test_an_error_names_what_is_not_supported(kind, version, words):
    assert words in both(pair(SEED, LIMIT), b"RESTORE", b"k", b"0", seal(bytes([kind, 1]), version))


def test_a_short_payload_does_not_expand_without_limit():
    probes = pair(SEED, 100_000)
    for count, reply in (1, OK), (2, ERR_RESTORE_LARGE):
        body = bytes([1, count]) + compressed_zeros(264 * 3000 + 1) * count
        assert both(probes, b"RESTORE", b"k", b"0", seal(body), b"REPLACE") == reply
    # Each message of a stream repeats the node's long name.
    node = packed(0, 40, 0, 1, b"n" * 30_000, 0, *(part for id in range(1, 41) for part in (2, id, 0, b"v", 4)))[1:]
    assert both(probes, b"RESTORE", b"k", b"0", seal(b"\x0f\x01\x10" + bytes(16) + node)) == ERR_RESTORE_LARGE


@pytest.mark.long
@PROBES
def test_the_limit_on_members(make):
    assert b" %d " % CHANGED_MAX in ERR_RESTORE_LARGE
    for count, reply in (CHANGED_MAX, OK), (CHANGED_MAX + 1, ERR_RESTORE_LARGE):
        payload = seal(b"\x01" + packed_length(count) + bytes(count))
        assert make(SEED, LIMIT, 2).feed(request(b"RESTORE", b"k", b"0", payload), T) == reply


@PROBES
def test_only_a_collection_needs_level_2(make):
    encoded = [make(SEED, LIMIT, 2).encode(request(b"RESTORE", b"k", b"0", each)) for each in (pack(b"v"), LIST)]
    assert [op_level(operation) for _, operation in encoded] == [1, 2]


@pytest.mark.parametrize("count", [400, pytest.param(10_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("target", [Payloads(), Words()], ids=lambda target: target.name)
def test_damaged_payloads(target, count):
    random, seeds = Random(count), [seed for seed in target.seeds() if len(seed) < 1000]

    def mutate(data):
        at, size = random.randrange(len(data) + 1), random.choice([0, 1, 1, 1, 1, 2, 8])
        near = bytes((byte + random.choice([-1, 1, 128])) % 256 for byte in data[at : at + size])
        new = random.choice([near, near, random.randbytes(size), bytes(size), random.choice(target.tokens), b""])
        return data[:at] + new + data[at + size :]

    for _ in range(count):
        data = target.change(random, random.choice(seeds), mutate)
        target.check(data if random.random() < 0.7 else mutate(data))
