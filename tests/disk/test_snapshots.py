"""Snapshots in files: damage is noticed, two are kept, and a start uses one only if the log leads to it."""

from copy import deepcopy
from typing import Any

import pytest
from tests.kit.hand import CELL_ID, config

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.snapshots import (
    KEPT,
    BadSnapshot,
    Handle,
    SnapshotWriter,
    check_snapshot,
    load_snapshot,
    snapshot_name,
    snapshots,
)
from fastpaxos_live.reference.api.probe import Probe
from fastpaxos_live.sim.cell.disk import Disk, SimFile
from fastpaxos_live.spec.formats import SNAPSHOT_BYTES
from fastpaxos_live.spec.limits import SNAPSHOT_CHUNK_BYTES

MEMBERS = load_core("python").Replica(config(1)).members()


def take(disk: Disk, instance: int, keys: int = 30, size: int = 20, history: int = 5) -> Handle:
    """Write a snapshot of a store with that many keys."""
    probe = Probe(CELL_ID, 1 << 20, 2)
    probe.put([b"key %d" % i for i in range(keys)], bytes(size))
    handle = Handle(instance, history, 1000, 2, 9, keys, probe.state()[2], MEMBERS)
    writer = SnapshotWriter(disk, CELL_ID, handle)
    writer.begin()
    assert probe.begin_snapshot()
    more = True
    while more:
        state, *chunk = probe.step_snapshot()
        more = not state
        if chunk[-1]:
            writer.add(*chunk)
    writer.finish()
    return handle


def load(disk: Disk, instance: int) -> Any:
    replica = load_core("cython").Replica(config(1))
    load_snapshot(replica, disk, CELL_ID, instance)
    return replica


def test_a_snapshot_is_loaded_as_it_was() -> None:
    disk = Disk("r1")
    handle = take(disk, 7, keys=300, size=SNAPSHOT_CHUNK_BYTES // 50)
    replica = load(disk, 7)
    assert replica.glance()[4] == handle.state_sum
    assert replica.get(b"key 299") == bytes(SNAPSHOT_CHUNK_BYTES // 50)
    assert not replica.fits_snapshot(7, handle.history)  # there is no log that leads to it


def test_a_snapshot_outlives_a_change_of_the_secret() -> None:
    """The seed of the hashes follows from it, and with it the sum over the state."""
    disk = Disk("r1")
    take(disk, 7)
    replica = load_core("cython").Replica(config(1) | {"hash_seed": CELL_ID + 1})
    load_snapshot(replica, disk, CELL_ID, 7)
    assert replica.get(b"key 29") == bytes(20)


def test_the_newest_are_kept() -> None:
    disk = Disk("r1")
    for instance in range(1, 6):
        take(disk, instance)
    assert snapshots(disk) == [5, 4]
    assert len(snapshots(disk)) == KEPT


def test_every_bit_and_every_length() -> None:
    disk = Disk("r1")
    take(disk, 7)
    whole = bytes(disk.files[snapshot_name(7)].data)
    for at in range(len(whole)):
        damaged = deepcopy(disk)
        damaged.files[snapshot_name(7)].flip(at, 1 << at % 8)
        with pytest.raises(BadSnapshot):
            load(damaged, 7)
        damaged.files[snapshot_name(7)].damage(whole[:at])
        with pytest.raises(BadSnapshot):
            load(damaged, 7)


def test_a_snapshot_of_another_cell_or_version_is_refused_by_name() -> None:
    disk = Disk("r1")
    take(disk, 7)
    with pytest.raises(BadSnapshot, match="cell id mismatch"):
        load_snapshot(load_core("cython").Replica(config(1)), disk, CELL_ID + 1, 7)
    disk.files[snapshot_name(7)].flip(12, 2)
    with pytest.raises(BadSnapshot, match="format version 0, this program reads 2"):
        load(disk, 7)


def test_a_snapshot_that_reads_back_otherwise_gets_no_name() -> None:
    disk = Disk("r1")
    writer = SnapshotWriter(disk, CELL_ID, Handle(7, 5, 1000, 2, 9, 0, 0, MEMBERS))
    writer.begin()
    disk.files[snapshot_name(7) + ".new"].flip(20, 1)
    with pytest.raises(BadSnapshot):
        writer.finish()
    writer.discard()
    assert disk.names() == []


def test_a_snapshot_that_is_abandoned_leaves_nothing() -> None:
    disk = Disk("r1")
    writer = SnapshotWriter(disk, CELL_ID, Handle(7, 5, 1000, 2, 9, 0, 0, MEMBERS))
    writer.begin()
    writer.abandoned = True
    with pytest.raises(BadSnapshot, match="abandoned"):
        writer.finish()
    writer.discard()
    assert disk.names() == []


def test_a_header_that_can_not_be_written_leaves_nothing() -> None:
    disk = Disk("r1")
    disk.trouble = lambda operation: OSError(28, "No space left on device") if operation == "write" else None
    writer = SnapshotWriter(disk, CELL_ID, Handle(7, 5, 1000, 2, 9, 0, 0, MEMBERS))
    with pytest.raises(OSError, match="No space"):
        writer.begin()
    writer.discard()
    assert disk.names() == []


def test_a_part_of_a_snapshot_is_short_and_not_damaged() -> None:
    disk = Disk("r1")
    take(disk, 7)
    file = disk.files[snapshot_name(7)]
    for end in range(SNAPSHOT_BYTES, len(file.data)):
        part = SimFile(disk)
        part.damage(file.data[:end])
        with pytest.raises(BadSnapshot, match=f"it ends at byte {end}, in chunk"):
            check_snapshot(part, CELL_ID)
