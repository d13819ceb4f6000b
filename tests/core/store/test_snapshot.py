"""Snapshots of the store: whatever happens meanwhile, the chunks show the state in which the snapshot began."""

from functools import partial
from itertools import product
from random import Random
from struct import pack
from typing import Any

import pytest
from tests.core.store.probes import KINDS, SEED, T, tidy
from tests.core.store.test_collisions import colliding_keys

from fastpaxos_live.codec.chunks import entries_of, state_decode, state_encode
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.spec.formats import (
    ENTRIES_VERSION,
    SECTION_ENTRIES,
    SECTION_STATE,
    SNAPSHOT_LAST,
    SNAPSHOT_MORE,
    FieldRecord,
    packing,
)
from fastpaxos_live.spec.limits import ENTRY_LARGE, SNAPSHOT_CHUNK_BYTES, STORES_MAX
from fastpaxos_live.spec.operations import (
    FIELD_ALONE,
    FIELD_SET,
    FLAG_ABSOLUTE,
    FLAG_NX,
    FLUSH_ALL,
    OP_APPEND,
    OP_BITFIELD,
    OP_DEL,
    OP_EXPIRE,
    OP_FLUSH,
    OP_MOVE,
    OP_PERSIST,
    OP_RENAME,
    OP_SET,
    OP_SWAPDB,
)

CLEAR_FIRST_BIT = packing(FieldRecord).pack(0, 0, FIELD_SET, 0, 1, 0, 0)  # half of the time this changes nothing

Chunk = tuple[int, int, int, bytes]
"""Its section, its database, the number of entries, and their bytes."""


def new(core: str) -> Any:
    return KINDS[core](SEED, 1 << 20, 2)


def change(random: Random, keys: int, clears: bool) -> tuple[str, Any]:
    """Return a change of the databases: operations, or a time to expire keys."""
    key, database = b"key %d" % random.randrange(keys), random.choice((0, 0, 1, 9))
    match random.random():
        case x if x < 0.5:
            deadline = T + random.randrange(2000) if random.random() < 0.3 else 0
            value = random.randbytes(random.choice((0, 5, 100, 3000)))
            return "run", op_encode(OP_SET, FLAG_ABSOLUTE if deadline else 0, deadline, [(key, value)], database)
        case x if x < 0.55:
            return "run", op_encode(OP_MOVE, FLAG_NX, random.choice((0, 1, 9)), [(key, b"")], database)
        case x if x < 0.555:
            one, other = random.choices((0, 1, 9), k=2)
            return "run", op_encode(OP_SWAPDB, one, other, [])
        case x if x < 0.6:
            return "run", op_encode(OP_BITFIELD, FIELD_ALONE, 0, [(key, CLEAR_FIRST_BIT)], database)
        case x if x < 0.65:
            return "run", op_encode(OP_APPEND, 0, 0, [(key, b"more")], database)
        case x if x < 0.85:
            return "run", op_encode(OP_DEL, 0, 0, [(key, b"")], database)
        case x if x < 0.95:
            return "run", op_encode(OP_EXPIRE, FLAG_ABSOLUTE, T + random.randrange(2000), [(key, b"")], database)
        case x if x < 0.999 or not clears:
            return "expire", T + random.randrange(1000)
    return "run", op_encode(OP_FLUSH, random.choice((0, FLUSH_ALL)), 0, [], database)


def load(probe: Any, chunk: Chunk) -> bool:
    section, database, count, data = chunk
    return probe.load(section, ENTRIES_VERSION if section == SECTION_ENTRIES else 1, database, count, data)


def do(probe: Any, what: str, data: Any) -> None:
    if what == "run":
        probe.run(data, T)
    else:
        probe.expire(data)


def rest(probe: Any) -> list[Chunk]:
    """Take the snapshot in progress to its end."""
    chunks = []
    state = SNAPSHOT_MORE
    while state == SNAPSHOT_MORE:
        state, *chunk = probe.step_snapshot()
        if chunk[-1]:
            chunks.append(tuple(chunk))
    assert state == SNAPSHOT_LAST
    return chunks


def snapshot(probe: Any) -> list[Chunk]:
    """Return the chunks of a snapshot that nothing disturbs."""
    assert probe.begin_snapshot()
    assert not probe.begin_snapshot()
    chunks = rest(probe)
    probe.end_snapshot()
    tidy(probe)
    return chunks


@pytest.mark.long(but=3)
@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize(("keys", "seed"), [(3, 1), (40, 2), (2000, 3), (4000, 4), (300, 5)])
def test_a_snapshot_shows_the_state_in_which_it_began(core: str, keys: int, seed: int) -> None:
    random = Random(seed)
    probe, calm = new(core), new(core)
    for _ in range(2):
        for _ in range(2 * keys):
            one = change(random, keys, clears=False)
            do(probe, *one)
            do(calm, *one)
        want, state = snapshot(calm), probe.state()
        assert probe.begin_snapshot()
        chunks = []
        more = SNAPSHOT_MORE
        while more == SNAPSHOT_MORE:
            more, *chunk = probe.step_snapshot()
            chunks += [tuple(chunk)] if chunk[-1] else []
            for _ in range(random.choice((0, 1, 30, 1000))):
                one = change(random, 4 * keys, clears=keys == 2000)
                do(probe, *one)
                do(calm, *one)
            if random.random() < 0.5:
                probe.tidy()
        assert more == SNAPSHOT_LAST
        assert chunks == want
        probe.end_snapshot()
        tidy(probe)
        probe.check()
        assert probe.state() == calm.state()

        again = new(core)
        assert all(map(partial(load, again), chunks))
        again.check()
        assert again.state()[2] == state[2]
        assert snapshot(again) == want


@pytest.mark.parametrize("core", KINDS)
def test_each_key_comes_once_while_the_table_grows(core: str) -> None:
    for begin in range(40):
        for keys in range(1, 50):
            probe = new(core)
            probe.put([b"%d %d" % (begin, key) for key in range(keys)], b"")
            assert probe.begin_snapshot()
            assert sum(count for *_, count, _ in rest(probe)) == keys


@pytest.mark.long(but=2)
@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("left", [1, 40, 900])
def test_each_key_comes_once_while_the_table_shrinks(core: str, left: int) -> None:
    """It may then have fewer slots than the snapshot has parts."""
    probe, calm = new(core), new(core)
    keys = [b"%d" % key for key in range(20_000)]
    for each in (probe, calm):
        each.put(keys, b"v" * 20)
    want = snapshot(calm)
    assert len(want) > 4 and probe.begin_snapshot()
    chunks = [tuple(probe.step_snapshot()[1:]) for _ in range(3)]
    for first in range(left, len(keys), 5000):
        probe.run(op_encode(OP_DEL, 0, 0, [(key, b"") for key in keys[first : first + 5000]]), T)
        chunks.append(tuple(probe.step_snapshot()[1:]))
        probe.tidy()
    probe.put([b"new %d" % key for key in range(300)], b"")
    assert [*filter(lambda chunk: chunk[-1], chunks), *rest(probe)] == want
    probe.end_snapshot()
    probe.check()
    assert probe.state()[0] == left + 300


@pytest.mark.parametrize("core", KINDS)
def test_a_chunk_may_end_between_keys_with_equal_hashes(core: str) -> None:
    random = Random(1)
    keys = colliding_keys(3, 100)
    random.shuffle(keys)
    probe, calm = new(core), new(core)
    for key in keys:
        for each in (probe, calm):
            each.run(op_encode(OP_SET, 0, 0, [(key, key * 20)]), T)
    want = snapshot(calm)
    assert len(want) > 3
    assert probe.begin_snapshot()
    chunks, more = [], SNAPSHOT_MORE
    while more == SNAPSHOT_MORE:
        more, *chunk = probe.step_snapshot()
        chunks.append(tuple(chunk))
        for key in random.sample(keys, 20):
            probe.run(op_encode(random.choice((OP_DEL, OP_SET)), 0, 0, [(key, b"new")]), T)
    assert chunks == want


def test_both_cores_write_the_same_bytes() -> None:
    random = Random(7)
    probes = [new(core) for core in KINDS]
    for _ in range(10_000):
        one = change(random, 5000, clears=False)
        for probe in probes:
            do(probe, *one)
    first, second = map(snapshot, probes)
    assert first == second
    sizes: dict[int, list[int]] = {}
    for section, database, _, data in first[1:]:
        assert section == SECTION_ENTRIES
        sizes.setdefault(database, []).append(len(data))
    assert list(sizes) == [0, 1, 9]
    assert len(sizes[0]) > 3
    for each in sizes.values():
        assert all(SNAPSHOT_CHUNK_BYTES <= size < SNAPSHOT_CHUNK_BYTES + 3100 for size in each[:-1])


@pytest.mark.parametrize("core", KINDS)
def test_without_keys_there_is_only_the_state(core: str) -> None:
    probe = new(core)
    assert probe.begin_snapshot()
    assert probe.step_snapshot() == (SNAPSHOT_LAST, SECTION_STATE, 0, 0, state_encode(1, []))


def changes_of(key: bytes, size: int) -> list[bytes]:
    """Return each way in which an entry can change, or be written without a change."""
    item = [(key, b"")]
    return [
        op_encode(OP_EXPIRE, FLAG_ABSOLUTE, 3 * T, item), op_encode(OP_PERSIST, 0, 0, item),
        op_encode(OP_EXPIRE, FLAG_ABSOLUTE, T, item), op_encode(OP_BITFIELD, FIELD_ALONE, 0, [(key, CLEAR_FIRST_BIT)]),
        op_encode(OP_APPEND, 0, 0, [(key, b"more" * 10)]), op_encode(OP_SET, 0, 0, [(key, b"n" * size)]),
        op_encode(OP_RENAME, 0, 0, [*item, (key + b" renamed", b"")]), op_encode(OP_DEL, 0, 0, item),
    ]


@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("size", [ENTRY_LARGE - 20, 5 * ENTRY_LARGE])
@pytest.mark.parametrize("ending", ["at once", "in steps", "cleared", "given up"])
def test_an_entry_is_kept_whatever_happens_to_it(core: str, size: int, ending: str) -> None:
    """Each key meets another sequence of three changes. The snapshot may borrow, copy or take over its entry."""
    probe, calm = new(core), new(core)
    ways = {b"%d" % key: way for key, way in enumerate(product(range(len(changes_of(b"", 0))), repeat=3))}
    for number, key in enumerate(ways):
        for each in (probe, calm):
            each.run(op_encode(OP_SET, FLAG_ABSOLUTE * (number % 3 > 0), 2 * T, [(key, key.ljust(size))]), T)
    want = snapshot(calm)
    assert probe.begin_snapshot()
    chunks = []
    for turn in range(3):
        for key, way in ways.items():
            for each in (probe, calm):
                each.run(changes_of(key, size)[way[turn]], T)
        if ending != "at once":
            chunks += [tuple(probe.step_snapshot()[1:]) for _ in range(3)]
    for each in (probe, calm) if ending == "cleared" else ():
        each.run(op_encode(OP_FLUSH, 0, 0, []), T)
    if ending != "given up":
        assert [*filter(lambda chunk: chunk[-1], chunks), *rest(probe)] == want
    probe.end_snapshot()
    tidy(probe)
    probe.check()
    assert snapshot(probe) == snapshot(calm)


@pytest.mark.parametrize("core", KINDS)
def test_one_log_entry_may_change_any_number_of_large_entries(core: str) -> None:
    probe, count, size = new(core), 4, 4 << 20
    for way in (0, 4, 7):
        for key in range(count):
            probe.run(op_encode(OP_SET, 0, 0, [(b"%d" % key, bytes(size))]), T)
        assert probe.begin_snapshot()
        for key in range(count):
            probe.run(changes_of(b"%d" % key, 0)[way], T)
        assert sum(entries for *_, entries, _ in rest(probe)) == count
        probe.end_snapshot()
        tidy(probe)


@pytest.mark.parametrize("core", KINDS)
def test_a_chunk_that_is_invalid_is_refused(core: str) -> None:
    source = new(core)
    for i in range(10):
        source.run(op_encode(OP_SET, 0, 0, [(b"key %d" % i, b"value")]), T)
    state, (section, database, count, data) = snapshot(source)
    assert len(list(entries_of(data, count))) == 10
    for bad, many in ((data[:-1], count), (data + b"x", count), (data, count + 1), (data, count - 1), (b"", 1)):
        assert not load(new(core), (section, database, many, bad))
    assert not load(new(core), (section, STORES_MAX, count, data))
    assert not load(new(core), (SECTION_STATE + 1, 0, 0, b""))
    assert not load(new(core), (*state[:3], state[3] + b"x"))
    assert not load(source, state)  # there are keys already


@pytest.mark.parametrize("core", KINDS)
def test_versions_come_with_their_keys(core: str) -> None:
    source, copy = new(core), new(core)
    for number in range(3):
        for database in (0, 7):
            source.run(op_encode(OP_SET, 0, 0, [(b"key %d" % number, b"")], database), T)
    chunks = snapshot(source)
    assert state_decode(chunks[0][3]) == (7, [3, *[0] * 6, 3, *[0] * 8])
    assert all(map(partial(load, copy), chunks))
    for probe in (source, copy):
        found = [probe.version(b"key %d" % number, database) for number in range(3) for database in (0, 7)]
        assert found == [2, 3, 4, 5, 6, 7]
        assert probe.version(b"key 0", 1) == 0
        probe.run(op_encode(OP_SET, 0, 0, [(b"key 0", b"")], 7), T)
        assert probe.version(b"key 0", 7) == 8
        assert probe.version(b"key 0") == 2


@pytest.mark.parametrize("core", KINDS)
def test_entries_of_an_earlier_version_are_read(core: str) -> None:
    probe = new(core)
    chunk = b"".join(pack("<IIQ", 1, 2, deadline) + key + b"vw" for key, deadline in ((b"a", 0), (b"b", T)))
    assert probe.load(SECTION_STATE, 1, 0, 0, state_encode(0, [2]))
    assert probe.load(SECTION_ENTRIES, 1, 0, 2, chunk)
    assert probe.state()[:2] == (2, 1)
    assert [probe.version(key) for key in (b"a", b"b", b"c")] == [1, 1, 0]
    assert [*entries_of(chunk, 2, version=1)] == [(b"a", b"vw", 0, 0, 0), (b"b", b"vw", T, 0, 0)]


@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("is_completed", [True, False])
def test_a_table_that_is_cleared_meanwhile_is_freed_afterwards(core, is_completed):
    probe = new(core)
    for number in range(3000):
        probe.run(op_encode(OP_SET, 0, 0, [(b"key %d" % number, b"")]), T)
    tidy(probe)
    assert probe.begin_snapshot()
    probe.run(op_encode(OP_FLUSH, FLUSH_ALL, 0, []), T)
    assert not probe.tidy()
    rest(probe) if is_completed else probe.end_snapshot()
    assert probe.tidy()
