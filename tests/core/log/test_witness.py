"""A witness votes, and hands out its log, without keys and with a sparse index."""

import pytest
from tests.kit.hand import CELL_ID, LEASE_US, Cell, config

from fastpaxos_live.codec.chunks import entry_encode, state_encode
from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.codec.times import OFFSET_KEY
from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.groups import members_value
from fastpaxos_live.disk.snapshots import Handle, SnapshotWriter, load_snapshot
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.formats import COMPARE, PREVOTE, PROPOSE, SECTION_ENTRIES, SECTION_STATE
from fastpaxos_live.spec.handover_codes import HAND_NO_VOTER
from fastpaxos_live.spec.limits import SNAPSHOT_CHUNK_BYTES, USERS_AT

W = 3


def with_witness(core, **more):
    cell = Cell(core, **more)
    cell.own[W] = {"witness": True, "places_max": 4}
    cell.start()
    for id in (1, 2):
        cell.replicas[id].meet_witness(W, True)
    cell.master()
    cell.settle()
    return cell


def count(cell, master, times):
    return [cell.ask(master, b"INCR counter") for _ in range(times)][-1]


def test_alone_it_never_runs_for_election_and_sleeps(core):
    cell = with_witness(core)
    assert cell.replicas[cell.master()].hand_over(W) == HAND_NO_VOTER
    cell.isolate(W)
    cell.run(4 * LEASE_US)
    assert not [sent for sent in cell.wire if sent.sender == W and sent.frame.type in (PREVOTE, PROPOSE)]
    assert cell.replicas[W].wakeup() > cell.now_us + 10_000


@pytest.mark.parametrize("fetch_bytes", [700, 1 << 20])
def test_a_store_catches_up_from_its_extents_across_takeovers(core, fetch_bytes):
    cell = with_witness(core, fetch_bytes=fetch_bytes)
    master = cell.master()
    follower = 3 - master
    cell.stop(follower)
    for _ in range(3):
        last = count(cell, master, 30)
        cell.stop(master)
        cell.boot(master)
        cell.master(master)
    cell.stop(master)
    cell.boot(follower)
    cell.master(follower)
    cell.settle()
    assert b":%b\r\n" % cell.get(follower, b"counter") == last == b":90\r\n"
    assert cell.get(W, b"counter") is None
    assert cell.replicas[W].status()["operations"] == cell.replicas[follower].status()["operations"]


def test_it_reads_the_log_hash_of_an_old_entry(core):
    cell = with_witness(core)
    master, witness = cell.master(), cell.replicas[W]
    count(cell, master, 5)
    instance, history, *_ = cell.replicas[master].begin_snapshot()
    cell.replicas[master].end_snapshot()
    count(cell, master, 30)
    assert witness.leads_to(instance, history) is None
    cell.step()
    assert (witness.leads_to(instance, history), witness.leads_to(instance, history ^ 1)) == (True, False)


def test_it_has_no_opinion_on_the_state(core):
    cell = with_witness(core)
    master = cell.master()
    count(cell, master, 3)
    cell.run(LEASE_US)
    cell.replicas[3 - master].flip_sum(0, 3)
    cell.wire.clear()
    early = frame_encode(CELL_ID, COMPARE, master, 1, instance=cell.replicas[W].delivered() + 1, extra=7, flags=1)
    cell.feed(W, master, 1, early)
    count(cell, master, 1)
    cell.run(3 * LEASE_US)
    assert {sent.sender for sent in cell.sent(COMPARE)} == {1, 2}
    assert [cell.replicas[id].fault() for id in cell.ids] == [None] * 3
    checks = cell.replicas[master].checks()
    assert checks["differed_us"] > cell.now_us - LEASE_US > checks["same_us"] > 0
    assert not cell.replicas[W].checks()["doubted"]


def test_it_takes_no_sub_lease(core):
    cell = with_witness(core, sub_leases=True)
    assert [bool(replica.sub_lease_wait()) for replica in cell.replicas.values()] == [True, True, False]


def test_it_loads_only_the_users_of_a_snapshot_with_long_chunks(core):
    long, disk = bytes(8 * SNAPSHOT_CHUNK_BYTES), Disk("r3")
    offset = entry_encode(OFFSET_KEY, (7).to_bytes(8, "little"), 0, 0, 0)
    writer = SnapshotWriter(disk, CELL_ID, Handle(5, 0, 0, 1, 1, 3, 0, members_value(CELL_ID, 1, 1, {1: 5})))
    writer.begin()
    writer.add(SECTION_STATE, 0, 0, state_encode(0, [1]) + long)
    writer.add(SECTION_ENTRIES, 0, 1, entry_encode(b"key", long, 0, 0, 0))
    writer.add(SECTION_ENTRIES, USERS_AT, 2, entry_encode(b"other", long, 0, 0, 0) + offset)
    writer.finish()
    witness = load_core(core).Replica(config(W, witness=True))
    load_snapshot(witness, disk, CELL_ID, 5)
    assert (witness.cell_clock().offset_ms, witness.get(b"key"), witness.get(b"other", USERS_AT)) == (7, None, None)
