"""Both kinds of checksums: XXH3 itself, what a chained frame covers, and logs that have entries of both kinds."""

import platform
from pathlib import Path
from random import Random

import pytest
from tests.core.log.test_levels import Leveled
from tests.core.store.probes import pair
from tests.kit.hand import CELL_ID, CLIENT, LEASE_US, config
from xxhash import xxh3_64_intdigest, xxh64_intdigest

from fastpaxos_live import _core
from fastpaxos_live.codec.frames import frame_encode, value_encode, value_hash, value_header, value_level
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.spec.formats import (
    ACCEPT,
    ENTRY,
    HASH_XXH3,
    HASH_XXH64,
    HEADER_BYTES,
    LEARN,
    NOOP,
    OPERATIONS,
    STREAM_DATA,
    VALUE_BYTES,
    VERSION,
    VERSION_CHAINED,
)
from fastpaxos_live.spec.levels import LEVEL_MAX, LEVEL_XXH3
from fastpaxos_live.spec.operations import OP_SET
from fastpaxos_live.testing import request

NUMBER = 1 << 24 | 1 << 16 | 1
OK = b"+OK\r\n"


def value(level, size=300, seed=CELL_ID):
    return value_encode(seed, 5, 0, 1, OPERATIONS, op_encode(OP_SET, 0, 0, [(b"k", Random(1).randbytes(size))]), level)


def accept(payload, type=ACCEPT):
    return frame_encode(CELL_ID, type, 1, 1, NUMBER, 1, payload=payload)


def as_version(frame, version):
    """Return the frame with another version, and the checksums that go with it."""
    data = bytearray(frame)
    data[12], data[22:24] = version, bytes(2)
    data[22:24] = xxh64_intdigest(data[8:HEADER_BYTES], CELL_ID).to_bytes(8, "little")[:2]
    covered = data[8 : HEADER_BYTES + VALUE_BYTES] if version == VERSION_CHAINED else data[8:]
    return xxh64_intdigest(covered, CELL_ID).to_bytes(8, "little") + bytes(data[8:])


def follower(core, **more):
    replica = load_core(core).Replica(config(2, **more))
    replica.start(1, 1)
    replica.open_peer(1, 0)
    return replica


def batches(frames):
    """Return the values with operations that these frames have."""
    values = [frame.payload for frame in frames if frame.type in (ACCEPT, LEARN, ENTRY)]
    return [one for one in values if value_header(one).kind == OPERATIONS and value_header(one).operations]


def stored(cell, me):
    return batches(frame for group in cell.records(me) for frame in group)


def test_each_variant_of_xxh3_is_that_of_the_package():
    random = Random(1)
    cases = [(size, random.randrange(64)) for size in (*range(2200), 65535, 65536, 65537, (1 << 20) + 1)]
    cases += [(size, start) for size in (3, 8, 16, 128, 240, 241, 1024, 1025, 3000) for start in range(64)]
    for size, start in cases:
        for data, seed in (random.randbytes(start + size), random.getrandbits(64)), (b"\xff" * (start + size), 0):
            assert set(_core.xxh3_variants(data, start, seed).values()) == {xxh3_64_intdigest(data[start:], seed)}


def test_the_widest_vectors_of_the_processor_are_used():
    wanted = {"x86_64": ["sse2"], "aarch64": ["neon"]}.get(platform.machine(), [])
    wanted += ["avx2"] * ("avx2" in Path("/proc/cpuinfo").read_text().split())
    assert list(_core.xxh3_variants(b"", 0, 0)) == ["portable", *wanted]


@pytest.mark.parametrize("level", [1, LEVEL_XXH3])
def test_each_flipped_bit_makes_a_frame_invalid(level):
    frame = accept(value(level))
    assert frame[12] == (VERSION if level == 1 else VERSION_CHAINED) and value_level(frame[HEADER_BYTES:]) == level
    for probe in pair(CELL_ID, 1000):
        assert probe.verify_frames(frame) == 1
        for bit in range(8 * len(frame)):
            flipped = bytearray(frame)
            flipped[bit // 8] ^= 1 << bit % 8
            assert probe.verify_frames(bytes(flipped)) == 0


def test_a_frame_is_chained_only_to_its_own_value():
    chained = accept(value(LEVEL_XXH3))
    other = value_encode(CELL_ID, 6, 0, 1, OPERATIONS, chained[HEADER_BYTES + VALUE_BYTES :], LEVEL_XXH3)
    unchained = accept(value(1)), accept(value(LEVEL_XXH3), STREAM_DATA), accept(bytes(VALUE_BYTES - 1))
    for probe in pair(CELL_ID, 1000):
        assert probe.verify_frames(chained[:HEADER_BYTES] + other) == 0
        assert probe.verify_frames(as_version(chained, VERSION_CHAINED + 1)) == 0
        for frame in unchained:
            assert (probe.verify_frames(frame), probe.verify_frames(as_version(frame, VERSION_CHAINED))) == (1, 0)


@pytest.mark.parametrize("version", [VERSION, VERSION_CHAINED])
def test_a_value_that_changed_in_the_memory_of_its_sender_is_refused(core, version):
    intact = value(LEVEL_XXH3)
    assert follower(core).feed_peer(1, 0, as_version(accept(intact), version))
    assert not follower(core).feed_peer(1, 0, as_version(accept(intact[:-1] + bytes([intact[-1] ^ 1])), version))


@pytest.mark.parametrize(("kind", "hash"), [(NOOP, HASH_XXH3), (OPERATIONS, HASH_XXH3 + 1)])
@pytest.mark.parametrize("function", [xxh3_64_intdigest, xxh64_intdigest])
def test_a_checksum_that_no_replica_makes_is_refused(core, kind, hash, function):
    rest = value_encode(CELL_ID, 5, 0, 0, kind, b"")[8:-2] + hash.to_bytes(2, "little")
    assert not follower(core).feed_peer(1, 0, accept(function(rest, CELL_ID).to_bytes(8, "little") + rest))


def test_xxh3_needs_its_level(core):
    assert not follower(core, level_max=1).feed_peer(1, 0, accept(value(LEVEL_XXH3)))
    replica = follower(core, level_stored=1)
    replica.turn(2 * LEASE_US, 1)
    assert replica.feed_peer(1, 0, accept(value(LEVEL_XXH3), LEARN))
    assert replica.drain_disk() is None and replica.level_wanted() == LEVEL_XXH3
    with pytest.raises(ValueError, match="level in force"):
        load_core(core).LogMember(config(1)).propose(value(LEVEL_XXH3))
    with pytest.raises(ValueError, match="header that fits"):
        load_core(core).LogMember(config(1)).propose(value(LEVEL_XXH3, seed=CELL_ID + 1))


def test_entries_keep_their_checksums_in_catch_up_takeover_and_replay(core):
    cell = Leveled(core, [LEVEL_XXH3 - 1] * 3).ready()  # for entries with XXH64
    master = cell.master()
    late, other = cell.others(master)
    assert cell.ask(master, b"SET k v") == OK
    cell.isolate(late)
    assert cell.ask(master, b"SET a 1") == OK
    assert {value_hash(one) for one in batches(sent.frame for sent in cell.wire)} == {HASH_XXH64}
    cell.restart(LEVEL_MAX)
    master = cell.master(master, other)
    [other] = set(cell.others(master)) - {late}
    assert cell.ask(master, b"SET b 2") == OK
    cell.cut.add((other, master))  # the next entry stays open
    cell.feed_client(master, b"SET c 3")
    cell.until(lambda: len(set(stored(cell, other))) == 4)
    written = list(dict.fromkeys(stored(cell, master)))
    assert [value_hash(one) for one in written] == [HASH_XXH64, HASH_XXH64, HASH_XXH3, HASH_XXH3]
    cell.stop(master)
    cell.cut.clear()
    assert cell.ask(cell.master(), b"SET d 4") == OK
    cell.run(2 * LEASE_US)
    for me in late, other:
        assert list(dict.fromkeys(stored(cell, me)))[:4] == written
        cell.replace(me, LEVEL_MAX)
        assert [cell.get(me, key) for key in (b"k", b"a", b"b", b"c", b"d")] == [b"v", b"1", b"2", b"3", b"4"]


def test_each_replica_hashes_an_entry_once():
    cell, size = Leveled("cython", [LEVEL_MAX] * 3).ready(), 1 << 20
    cell.until(lambda: cell.levels() == [LEVEL_MAX] * 3)
    master, before = cell.master(), _core.bytes_handled()[0]
    cell.replicas[master].feed_client(CLIENT, request(b"SET", b"k", bytes(size), b"XX"))  # the store gets nothing
    cell.until(lambda: cell.replies[master] == b"$-1\r\n")
    cell.settle()
    assert (_core.bytes_handled()[0] - before) // size == len(cell.ids)
