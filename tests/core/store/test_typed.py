"""Collections in the store: their entries, the older commands on them, snapshots, and memory corruption."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import KINDS, SEED, T, tidy
from tests.core.store.test_snapshot import Chunk, load, rest, snapshot
from tests.kit.examples import for_core

from fastpaxos_live.codec.chunks import entries_of, entry_encode, piece_encode
from fastpaxos_live.disk.snapshots import Members, living_in
from fastpaxos_live.spec.collections import TYPE_HASH, TYPE_LIST, TYPE_SET, TYPE_ZSET
from fastpaxos_live.spec.commands import COMMANDS, examples
from fastpaxos_live.spec.errors import ERR_WRONGTYPE
from fastpaxos_live.spec.formats import (
    ENTRIES_VERSION,
    FAULT_VALUE,
    FORM_COLLECTION,
    SECTION_END,
    SECTION_ENTRIES,
    SNAPSHOT_GIVEN_UP,
    SNAPSHOT_MORE,
)
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import SCRUB_BYTES, SESSIONS_AT, SNAPSHOT_CHUNK_BYTES
from fastpaxos_live.testing import request

CORES = pytest.mark.parametrize("core", KINDS)
TYPES = "hash", "set", "list", "zset", "stream"
LIMITS = {
    "hash_entries": 512, "hash_bytes": 64, "set_integers": 512, "zset_entries": 128, "zset_bytes": 64,
    "stream_entries": 100, "hll_sparse_bytes": 3000, "set_entries": 128, "set_bytes": 64, "list_size": -2,
}  # fmt: skip


def new(core: str) -> Any:
    probe = KINDS[core](SEED, 1 << 22, 2)
    probe.set_level(LEVEL_MAX)
    return probe


def ask(probe: Any, line: str, time_ms: int = T) -> bytes:
    return bytes(probe.feed(request(*line.encode().split()), time_ms))


def adding(kind: str, key: str, numbers: range, width: int = 1) -> list[str]:
    """Return the requests that add members of at least that many digits."""
    if kind == "stream":
        return [f"XADD {key} * f {number:0{width}}" for number in numbers]
    name = {"hash": "HSET", "set": "SADD", "list": "RPUSH", "zset": "ZADD"}[kind]
    first = {"hash": "f{} ", "zset": "{} "}.get(kind, "")
    return [f"{name} {key} " + " ".join(first.format(number) + f"{number:0{width}}" for number in numbers)]


def fill(probe: Any, kind: str, key: str, count: int, width: int = 1) -> None:
    for line in adding(kind, key, range(count), width):
        assert not ask(probe, line).startswith(b"-")


def is_consistent(probe: Any) -> bool:
    probe.check()
    counted, weighed, _ = probe.weighed()
    return counted == weighed and probe.fault() is None


# --- the older commands
REFUSED = (
    "APPEND k v", "BITCOUNT k", "BITFIELD k SET u8 0 1", "BITFIELD k GET u8 0", "BITFIELD_RO k GET u8 0",
    "BITOP OR s k", "BITPOS k 1", "DECR k", "DECRBY k 1", "DELIFEQ k v", "GET k", "GETBIT k 0", "GETDEL k",
    "GETEX k EX 1", "GETEX k EX x", "GETRANGE k 0 1", "GETSET k v", "INCR k", "INCRBY k 1", "INCRBYFLOAT k 1",
    "SET k v GET", "SETBIT k 0 1", "SETRANGE k 0 v", "SUBSTR k 0 1",
    "BITOP ONE s k", "DIGEST k", "INCREX k", "INCREX k BYFLOAT 1", "SET k v IFNE v",
)  # fmt: skip
UNCHANGED = {
    "LCS k s": b"-ERR The specified keys must contain string values\r\n", "MGET k": b"*1\r\n$-1\r\n",
    "DELEX k IFNE v": b"-ERR Key should be of string type if conditions are specified\r\n",
    "MSETEX 1 k v NX": b":0\r\n", "MSETNX k v": b":0\r\n", "SETNX k v": b":0\r\n", "SET k v NX": b"$-1\r\n",
    "FPL.MULTIOP IF VALUE k != v IF PRESENT k": b"*2\r\n*2\r\n:0\r\n:1\r\n*0\r\n",
}  # fmt: skip
REPLACING = "MSET k v", "PSETEX k 9 v", "SET k v", "SET k v XX KEEPTTL", "SETEX k 9 v", "BITOP OR k s"
EXAMPLES = examples({"string": "k", "bitmap": "k"})


def test_each_command_on_strings_has_a_case_with_a_collection() -> None:
    wanted = {name.upper() for name, command in COMMANDS.items() if command.group in ("string", "bitmap")}
    assert len(wanted) > 20 and wanted <= {line.split()[0] for line in (*REFUSED, *UNCHANGED, *REPLACING, *EXAMPLES)}


@CORES
@pytest.mark.parametrize("count", [2, 130])
def test_an_example_on_strings_refuses_a_collection_or_takes_it_for_no_value(core: str, count: int) -> None:
    for line in for_core(core, EXAMPLES):
        probe = new(core)
        fill(probe, "hash", "k", count)
        assert ask(probe, line) in (ERR_WRONGTYPE, ask(new(core), line)) and is_consistent(probe), line


@CORES
@pytest.mark.parametrize("count", [2, 130])
def test_commands_on_strings_never_read_a_collection(core: str, count: int) -> None:
    probe = new(core)
    ask(probe, "SET s v")
    fill(probe, "hash", "k", count)
    before = probe.state(), probe.version(b"k")
    for line, reply in (dict.fromkeys(REFUSED, ERR_WRONGTYPE) | UNCHANGED).items():
        assert (ask(probe, line), (probe.state(), probe.version(b"k"))) == (reply, before), line
    for line in REPLACING:
        ask(probe, line)
        assert ask(probe, "GET k") == b"$1\r\nv\r\n" and is_consistent(probe), line
        ask(probe, "DEL k")
        fill(probe, "hash", "k", count)


@CORES
@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize("count", [2, 130])
def test_a_copy_goes_its_own_way_and_all_memory_comes_back(core: str, kind: str, count: int) -> None:
    probe = new(core)
    empty = probe.weighed()
    fill(probe, kind, "a", 3 if kind == "stream" else count, 4)
    digest = ask(probe, "DEBUG DIGEST-VALUE a")
    for line in "PEXPIRE a 5", "COPY a b", *adding(kind, "a", range(500, 502)), "RENAME b " + "c" * 200:
        assert not ask(probe, line).startswith(b"-")
    assert ask(probe, "DEBUG DIGEST-VALUE " + "c" * 200) == digest != ask(probe, "DEBUG DIGEST-VALUE a")
    assert ask(probe, "PTTL a") == b":5\r\n" and ask(probe, "TYPE a") == b"+%b\r\n" % kind.encode()
    assert ask(probe, "MOVE " + "c" * 200 + " 1") == b":1\r\n" and is_consistent(probe)
    assert ask(probe, f"SCAN 0 TYPE {kind.upper()}").endswith(b"*1\r\n$1\r\na\r\n")
    assert all(ask(probe, f"SCAN 0 TYPE {other}").endswith(b"*0\r\n") for other in ("string", "none", "hashes"))
    probe.expire(T + 5)
    tidy(probe)
    assert probe.state()[:3] == (0, 0, 0) and probe.weighed() == empty


@CORES
def test_a_copy_and_a_deletion_leave_the_members_to_later_steps(core: str) -> None:
    probe = new(core)
    fill(probe, "list", "a", 3000, 100)
    memory, usage = probe.weighed()[0], int(ask(probe, "MEMORY USAGE a")[1:])
    assert 300_000 < usage < 400_000
    ask(probe, "COPY a b")
    assert probe.weighed()[0] == memory + usage
    ask(probe, "DEL a")
    tidy(probe)
    assert ask(probe, "LINDEX b 2999").endswith(b"2999\r\n") and is_consistent(probe)


@CORES
def test_the_encoding_follows_the_members_and_the_settings(core: str) -> None:
    probe = new(core)
    for kind in TYPES:
        fill(probe, kind, kind, 129)

    def encodings() -> list[bytes]:
        return [ask(probe, f"OBJECT ENCODING {kind}").split()[1] for kind in TYPES]

    assert encodings() == [b"listpack", b"intset", b"listpack", b"skiplist", b"stream"]
    try:
        probe.limit_encodings(LIMITS | {"hash_bytes": 3, "set_integers": 128, "zset_entries": 129, "list_size": 128})
        assert encodings() == [b"hashtable", b"hashtable", b"quicklist", b"listpack", b"stream"]
    finally:
        probe.limit_encodings(LIMITS)
    for line in "SADD set x", "DEL set", "SADD set 1 x", "SREM set x":
        ask(probe, line)
        assert line == "DEL set" or encodings()[1] == (b"hashtable" if line == "SADD set x" else b"listpack")


@CORES
def test_a_key_that_comes_again_among_many_has_one_collection(core: str) -> None:
    probe = new(core)
    keys = [f"s{number}" for number in range(12)]
    for key in keys:
        for line in f"XADD {key} 1-1 f v", f"XGROUP CREATE {key} g 0":
            ask(probe, line)
    reply = ask(probe, f"XREADGROUP GROUP g c STREAMS {' '.join(keys * 2)} {'> ' * 24}")
    assert reply.count(b"1-1") == 12 and is_consistent(probe)


# --- snapshots
def changes(random: Random) -> Iterator[str]:
    """Yield requests that make, change, copy and remove collections of all types and sizes."""
    while True:
        kind = random.choice(TYPES)
        key, other = (f"{kind}{random.randrange(2)}" + random.choice(("", "", "k" * 4100)) for _ in range(2))
        first, count = random.randrange(999), random.choice((1, 3, 12 if kind == "stream" else 150))
        yield from adding(kind, key, range(first, first + count), random.choice((1, 1, 900)))
        yield random.choice((
            f"COPY {key} {other} REPLACE", f"RENAME {key} {other}", f"DEL {other}", f"SET {other} v", f"MOVE {key} 1",
            f"PEXPIRE {key} 100", f"PERSIST {key}", "LTRIM list0 50 -2", "LPOP list1 200", "ZREMRANGEBYRANK zset0 0 99",
            "XTRIM stream0 MAXLEN 3", "SPOP set0 99", "HDEL hash1 nothing", "SUNIONSTORE set1 set0 set1",
            "LMOVE list0 list1 LEFT RIGHT", random.choice(("SWAPDB 0 1", "FLUSHDB", "PING", "PING", "PING")),
        ))  # fmt: skip


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(12))
def test_both_cores_write_the_state_in_which_a_snapshot_began(seed: int) -> None:
    random = Random(seed)
    lines, probes = changes(random), [new(core) for core in KINDS]

    def change(count: int) -> None:
        for _, line in zip(range(count), lines, strict=False):
            assert len({ask(probe, line) for probe in probes}) == 1, line[:99]

    change(120)
    for probe in probes:
        fill(probe, "list", "list0", 400, 900)
    want, state = snapshot(probes[0]), probes[0].state()
    assert all(len(chunk[3]) < SNAPSHOT_CHUNK_BYTES + 10_000 for chunk in want)
    assert all(probe.begin_snapshot() for probe in probes)
    steps = [[probe.step_snapshot()] for probe in probes]
    while any(taken[-1][0] == SNAPSHOT_MORE for taken in steps):
        change(random.choice((1, 5, 25)))
        for probe, taken in zip(probes, steps, strict=True):
            taken += [probe.step_snapshot()] if taken[-1][0] == SNAPSHOT_MORE else []
            probe.tidy()
    for core, probe, taken in zip(KINDS, probes, steps, strict=True):
        assert [tuple(step[1:]) for step in taken if step[-1]] == want
        probe.end_snapshot()
        tidy(probe)
        again = new(core)
        assert all(load(again, chunk) for chunk in want) and load(again, (SECTION_END, 0, 0, b""))
        assert again.state() == state and snapshot(again) == want and is_consistent(again) and is_consistent(probe)
    assert len({(probe.state(), probe.weighed()) for probe in probes}) == 1


@CORES
@pytest.mark.parametrize("line", ["FLUSHDB", "SELECT 1"])
def test_a_snapshot_keeps_nothing_for_a_newer_key_of_the_same_name(core: str, line: str) -> None:
    probe = new(core)
    ask(probe, "SET k old")
    assert probe.begin_snapshot() and ask(probe, line) == b"+OK\r\n"
    kept = probe.kept()
    assert ask(probe, "SET k new") == b"+OK\r\n" and ask(probe, "DEL k") == b":1\r\n"
    assert probe.kept() == kept


def test_a_snapshot_counts_the_nodes_that_only_it_still_has() -> None:
    probe = new("compiled")
    fill(probe, "list", "a", 10_000, 100)
    assert probe.begin_snapshot()
    kept = []
    for line in "LSET a 5000 x", "LSET a 5000 y", "LTRIM a 0 4999", "DEL a":
        ask(probe, line)
        kept.append(probe.kept())
    assert 1000 < kept[0] == kept[1] < 30_000 and 500_000 < kept[2] < 700_000 and 1_000_000 < kept[3] < 1_300_000
    assert len(rest(probe)) > 8 and probe.kept() == 0


def stored(kind: str, count: int, width: int = 1) -> list[Chunk]:
    probe = new("reference")
    fill(probe, kind, "k", count, width)
    return snapshot(probe)[1:]


def test_the_offline_tools_join_the_pieces() -> None:
    for count in 2, 400:
        chunks = [(*chunk[1:], ENTRIES_VERSION) for chunk in stored("list", count, 900)]
        [entry] = living_in(chunks, T)
        members = [(b"%0900d" % number, b"") for number in range(count)]
        assert (entry.key, entry.value, entry.collection) == (b"k", b"", Members(TYPE_LIST, members, []))


@CORES
def test_a_malformed_collection_is_not_loaded(core: str) -> None:
    [(_, _, _, large)], [(_, _, _, packed)] = stored("hash", 130), stored("hash", 2)
    pieces, head = (entry_encode(*entry) for entry in entries_of(large, 1))
    [(_, value, *_)] = entries_of(packed, 1)

    def piece(kind: int, *records: tuple[int, bytes, bytes]) -> bytes:
        return piece_encode(kind, iter(records), 999)

    def loads(count: int, chunk: bytes, database: int = 0) -> bool:
        probe = new(core)
        return load(probe, (SECTION_ENTRIES, database, count, chunk)) and load(probe, (SECTION_END, 0, 0, b""))

    assert loads(1, pieces + head) and loads(1, packed) and not loads(1, packed, SESSIONS_AT)
    for count, chunk in (
        (0, pieces), (1, head), (2, pieces + head), (0, pieces + head), (1, pieces * 2 + head),
        (2, pieces + packed + head), (2, pieces + entry_encode(b"s", b"v", 0, 0, 0) + head),
        (1, pieces.replace(b"f129", b"g129") + head), (1, pieces + piece(TYPE_SET, (0, b"m", b"")) + head),
        *((1, entry_encode(b"k", wrong, 0, FORM_COLLECTION, 0)) for wrong in (b"", value[:-1], b"\7" + value[1:])),
    ):  # fmt: skip
        assert not loads(count, chunk)
    for chunk in (
        piece(TYPE_HASH, (1, b"f", b"v")), piece(TYPE_SET, (0, b"m", b"v")), piece(TYPE_ZSET, (0, b"m", b"\xff" * 8)),
        piece(TYPE_ZSET, (0, b"m", b"1")), piece(1, (0, b"m", b"")), piece(TYPE_SET, (0, b"m", b""), (0, b"m", b"")),
        *(entry_encode(b"", wrong, 0, FORM_COLLECTION, 0) for wrong in (b"\0", b"\0\3", b"\0\3" + b"\xff" * 8)),
    ):  # fmt: skip
        assert not load(new(core), (SECTION_ENTRIES, 0, 0, chunk))


# --- memory corruption
READS = {
    "hash": "HGETALL k", "set": "SMEMBERS k", "list": "LRANGE k 0 -1", "zset": "ZRANGE k 0 -1",
    "stream": "XRANGE k - +",
}  # fmt: skip


@CORES
@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize("finder", ["read", "scrubber", "snapshot"])
def test_a_flipped_bit_is_found(core: str, kind: str, finder: str) -> None:
    for count, bit in (2, 20), (130, 200), (130, 201):  # in a packed value, a head, and a leaf
        probe = new(core)
        fill(probe, kind, "k", 3 if kind == "stream" else count, 4)  # a stream is always large
        assert probe.flip(0, 0, bit) == (b"k", 0) and probe.fault() is None
        if finder == "read":
            ask(probe, READS[kind])
        elif finder == "scrubber":
            probe.scrub()
        else:
            assert probe.begin_snapshot() and probe.step_snapshot()[0] == SNAPSHOT_MORE
            assert probe.step_snapshot()[0] == SNAPSHOT_GIVEN_UP
        assert probe.fault()[:3] == (FAULT_VALUE, 0, b"k")


@CORES
def test_a_fault_that_is_planted_twice_in_an_empty_stream_is_gone(core: str) -> None:
    """The simulator takes a fault back in this way."""
    probe = new(core)
    assert ask(probe, "XGROUP CREATE k group $ MKSTREAM") == b"+OK\r\n"
    assert probe.flip(0, 0, 201) == probe.flip(0, 0, 201) == (b"k", 0)
    assert ask(probe, "XRANGE k - +") == b"*0\r\n" and probe.fault() is None


@CORES
@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize("is_flushed", [False, True])
def test_a_planted_fault_in_a_member_spares_the_copies_of_its_key(core: str, kind: str, is_flushed: bool) -> None:
    probe = new(core)
    if is_flushed:  # a snapshot has yet to write older keys of these names
        ask(probe, "MSET k old copy old")
        assert probe.begin_snapshot() and ask(probe, "FLUSHDB") == b"+OK\r\n"
    fill(probe, kind, "k", 130, 4)
    whole = ask(probe, READS[kind])
    assert ask(probe, "COPY k copy") == b":1\r\n"
    flipped = probe.flip(0, 0, 201)[0].decode()
    spared = "k" if flipped == "copy" else "copy"
    assert ask(probe, READS[kind].replace("k", spared)) == whole and probe.fault() is None
    ask(probe, READS[kind].replace("k", flipped))
    assert probe.fault()[:3] == (FAULT_VALUE, 0, flipped.encode())


@CORES
@pytest.mark.parametrize(("before", "after", "is_found"), [("PING", "DEL k", True), ("PEXPIRE k 5000", "PING", False)])
def test_a_planted_fault_reaches_a_snapshot_until_the_key_changes(
    core: str, before: str, after: str, is_found: bool
) -> None:
    probe = new(core)
    fill(probe, "hash", "k", 130, 4)
    assert probe.begin_snapshot()
    ask(probe, before)
    probe.flip(0, 0, 201)
    ask(probe, after)
    assert probe.step_snapshot()[0] == SNAPSHOT_MORE
    assert (probe.step_snapshot()[0] == SNAPSHOT_GIVEN_UP) == is_found == (probe.fault() is not None)


def test_the_scrubber_takes_a_large_collection_in_the_same_bounded_steps_in_both_cores() -> None:
    steps = []
    for probe in map(new, KINDS):
        for kind in "list", "zset":
            fill(probe, kind, kind, 500, 900)
        steps.append([probe.scrub() for _ in range(14)])
        assert probe.flip(0, 0, 2 * 499 + 1)
        for _ in range(14):
            probe.scrub()
        assert probe.fault()[0] == FAULT_VALUE
    assert steps[0] == steps[1] and steps[0][2][1:] == (0, 0) and steps[0][-1][1] == 1
    assert max(size for size, *_ in steps[0]) <= SCRUB_BYTES + 100
