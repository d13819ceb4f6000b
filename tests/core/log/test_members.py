"""Which disks vote: a members entry names them, and a new disk votes when the others have chosen such an entry."""

import pytest
from tests.kit.hand import CELL_ID, LEASE_US, Cell, config

from fastpaxos_live.codec.frames import (
    frame_encode,
    group_encode,
    members_are_sound,
    members_decode,
    members_founding,
    value_encode,
)
from fastpaxos_live.cores import load_core
from fastpaxos_live.spec.formats import ACCEPT, LEARN, MEMBERS, MemberRecord, packing
from fastpaxos_live.spec.limits import GROUP_ALIGN, MEMBER_TEXT_BYTES_MAX

RECORD = packing(MemberRecord)
PATIENCE = 40 * LEASE_US


def with_disk_ids(made: Cell) -> Cell:
    made.disks = {me: (1000 + me, 1) for me in made.ids}
    return made


@pytest.fixture
def cell(core: str) -> Cell:
    return with_disk_ids(Cell(core)).start()


def newest_members(cell: Cell) -> list:
    """Return the newest members that were proposed."""
    values = [sent.frame.payload for sent in cell.wire if sent.frame.type == ACCEPT]
    newest = [value for value in values if value[28] == MEMBERS][-1]
    assert members_are_sound(newest)
    return members_decode(newest)


def named(cell: Cell) -> list[tuple[int, int, int]]:
    """Return the newest members that were proposed: replica, incarnation and disk."""
    return [(member.replica, member.incarnation, member.disk_id) for member in newest_members(cell)]


def votes(cell: Cell, me: int) -> bool:
    return bool(cell.replicas[me].status()["voting"])


def write(cell: Cell, master: int, key: bytes) -> None:
    assert cell.ask(master, b"SET %s value" % key) == b"+OK\r\n"


def lose_disk(cell: Cell, me: int, disk: int, incarnation: int) -> None:
    """Start a replica that was stopped, on an empty disk."""
    cell.groups[me] = []
    cell.spans[me] = 0
    cell.disks[me] = disk, incarnation
    cell.boot(me)


def test_a_new_cell_names_its_disks(cell: Cell) -> None:
    write(cell, cell.master(), b"key")
    assert named(cell) == [(1, 1, 1001), (2, 1, 1002), (3, 1, 1003)]


def texts(cell: Cell) -> list[bytes]:
    return [member.text for member in newest_members(cell)]


def test_the_log_has_the_names_and_addresses_of_the_replicas(core: str) -> None:
    cell = with_disk_ids(Cell(core))
    cell.more["texts"] = ["r1 host:1", "r2 host:2", "r3 host:3"]
    cell.start()
    master = cell.master()
    write(cell, master, b"key")
    assert texts(cell) == [b"r1 host:1", b"r2 host:2", b"r3 host:3"]
    count = len(cell.wire)
    cell.run(3 * LEASE_US)
    assert not any(sent.frame.type == ACCEPT and sent.frame.payload[28] == MEMBERS for sent in cell.wire[count:])
    assert all(members_decode(cell.replicas[me].members()) == newest_members(cell) for me in cell.ids)
    cell.more["texts"] = ["r1 host:1", "r2 elsewhere:" + "2" * 400, "r3 host:3"]
    for me in cell.ids:  # all have the new configuration when the last one starts
        cell.stop(me)
        cell.boot(me)
        write(cell, cell.master(), b"key%d" % me)
    cell.until(lambda: texts(cell)[1].startswith(b"r2 elsewhere"))
    write(cell, cell.master(), b"last")
    assert [named[2] for named in named(cell)] == [1001, 1002, 1003]
    other = cell.others(cell.master())[0]
    cell.run(LEASE_US)
    assert members_decode(cell.replicas[other].members()) == newest_members(cell)


def test_members_that_are_not_in_the_configuration(core: str) -> None:
    cell = with_disk_ids(Cell(core, 5))
    write(cell.start(), cell.master(), b"key")
    for replicas, beyond in ((5, 0), (3, 2), (6, 0)):
        replica = load_core(core).Replica(config(1, replicas))
        replica.feed_log(cell.log(1))
        replica.start(cell.now_us, cell.wall_ms(1))
        assert replica.beyond() == beyond


@pytest.mark.parametrize("wrong", [["one"], ["x" * (MEMBER_TEXT_BYTES_MAX + 1)] * 3, []])
def test_texts_that_do_not_fit_the_log(core: str, wrong: list[str]) -> None:
    with pytest.raises(ValueError, match="one entry for each replica"):
        load_core(core).Replica(config(1, texts=wrong))


def test_a_cell_names_the_disk_of_a_replica_when_that_is_there(core: str) -> None:
    cell = with_disk_ids(Cell(core))
    for me in (1, 2):
        cell.boot(me)
    write(cell, cell.master(), b"key")
    assert [member.disk_id > 0 for member in newest_members(cell)] == [True, True, False]
    cell.boot(3)
    cell.until(lambda: all(member.disk_id for member in members_decode(cell.replicas[3].members())))


def test_a_new_disk_is_not_admitted_with_nothing_however_short_the_log_is(cell: Cell) -> None:
    master = cell.master()
    write(cell, master, b"key")
    lost = cell.others(master)[0]
    cell.stop(lost)
    cell.lose |= {LEARN, ACCEPT}
    lose_disk(cell, lost, 77, 0)
    cell.run(10 * LEASE_US)
    assert cell.rows(master, "membership.readmit") == 0
    cell.lose.clear()
    cell.until(lambda: votes(cell, lost), PATIENCE)


def test_a_cell_keeps_the_founding_of_its_first_master(core: str) -> None:
    cell = with_disk_ids(Cell(core))
    cell.own = {me: {"founding": 500 + me} for me in cell.ids}
    first = cell.start().master()
    write(cell, first, b"key")
    cell.stop(first)
    lose_disk(cell, first, 77, 0)
    cell.until(lambda: votes(cell, first), PATIENCE)
    assert {members_founding(cell.replicas[me].members()) for me in cell.ids} == {500 + first}


def test_a_disk_that_is_lost_before_all_were_named(core: str) -> None:
    cell = with_disk_ids(Cell(core, 5))
    for me in (1, 2, 3, 4):
        cell.boot(me)
    master = cell.master()
    write(cell, master, b"key")
    lost = cell.others(master)[0] if master != 1 else 2
    cell.stop(lost)
    lose_disk(cell, lost, 77, 0)
    cell.until(lambda: votes(cell, lost), PATIENCE)
    members = {replica: (incarnation, disk) for replica, incarnation, disk in named(cell)}
    assert members.pop(lost) == (2, 77) and members.pop(5) == (1, 0)
    assert members == {me: (1, 1000 + me) for me in members}
    cell.boot(5)
    cell.until(lambda: named(cell)[-1] == (5, 2, 1005))


@pytest.mark.long(but=1)
@pytest.mark.parametrize("incarnation", [0, 1])
def test_a_replica_that_lost_its_disk_votes_again(cell: Cell, incarnation: int) -> None:
    """Incarnation 1: it was started like one of a new cell."""
    master = cell.master()
    write(cell, master, b"before")
    lost, other = cell.others(master)
    cell.stop(lost)
    write(cell, master, b"meanwhile")
    lose_disk(cell, lost, 77, incarnation)
    cell.until(lambda: named(cell)[lost - 1] == (lost, 2, 77), PATIENCE)
    cell.until(lambda: votes(cell, lost), PATIENCE)
    assert cell.get(lost, b"before") == cell.get(lost, b"meanwhile") == b"value"
    cell.stop(other)
    write(cell, cell.master(master, lost), b"after")  # the two are a majority again
    cell.stop(lost)
    cell.boot(lost)  # its new disk is enough for a restart
    write(cell, cell.master(master, lost), b"last")


def test_a_disk_is_not_replaced_while_it_may_still_answer(cell: Cell) -> None:
    master = cell.master()
    write(cell, master, b"key")
    lost = cell.others(master)[0]
    cell.run(LEASE_US)
    cell.stop(lost)
    stopped = cell.now_us
    lose_disk(cell, lost, 77, 0)
    cell.until(lambda: named(cell)[lost - 1] == (lost, 2, 77), PATIENCE)
    assert 3 * LEASE_US < cell.now_us - stopped < 6 * LEASE_US


@pytest.mark.long(but=1)
def test_a_peer_that_missed_the_naming_elects_nobody_with_a_new_disk(cell: Cell) -> None:
    """The disk was formatted for a new cell by mistake."""
    master = cell.master()
    lost, behind = cell.others(master)
    cell.isolate(behind)
    write(cell, master, b"key")
    cell.run(2 * LEASE_US)
    cell.stop(master)
    cell.stop(lost)
    cell.cut.clear()
    lose_disk(cell, lost, 77, 1)
    cell.run(PATIENCE)
    assert not cell.serving()
    cell.boot(master)
    write(cell, cell.master(), b"other")
    cell.until(lambda: votes(cell, lost) and cell.get(lost, b"key") == cell.get(lost, b"other") == b"value", PATIENCE)


def test_a_replica_learns_without_a_master_that_its_disk_is_named(cell: Cell) -> None:
    master = cell.master()
    write(cell, master, b"key")
    lost, _ = cell.others(master)
    cell.stop(lost)
    lose_disk(cell, lost, 77, 0)
    cell.until(lambda: named(cell)[lost - 1] == (lost, 2, 77), PATIENCE)
    cell.stop(lost)  # before it learns that
    cell.run(LEASE_US // 4)
    cell.stop(master)
    cell.boot(lost)
    write(cell, cell.master(), b"other")


@pytest.mark.long(but=1)
def test_a_disk_that_is_not_named_elects_nobody(cell: Cell) -> None:
    master = cell.master()
    write(cell, master, b"key")
    cell.until(lambda: all(cell.get(me, b"key") == b"value" for me in cell.ids))
    lost, other = cell.others(master)
    for me in cell.ids:
        cell.stop(me)
    lose_disk(cell, lost, 77, 1)
    cell.boot(other)
    cell.run(PATIENCE)
    assert not any(cell.replicas[me].status()["serving"] for me in (lost, other))
    cell.boot(master)
    write(cell, cell.master(), b"again")
    cell.until(lambda: votes(cell, lost), PATIENCE)


@pytest.mark.long(but=1)
def test_a_disk_that_was_replaced_elects_nobody(cell: Cell) -> None:
    """It comes back while the new one, which has more, is away."""
    master = cell.master()
    write(cell, master, b"key")
    lost, other = cell.others(master)
    cell.until(lambda: cell.get(lost, b"key") == b"value")
    cell.stop(lost)
    old = cell.groups[lost], cell.spans[lost], cell.disks[lost]
    lose_disk(cell, lost, 77, 0)
    cell.until(lambda: votes(cell, lost), PATIENCE)
    cell.isolate(other)
    write(cell, master, b"later")
    cell.stop(master)
    cell.stop(lost)
    cell.cut.clear()
    cell.groups[lost], cell.spans[lost], cell.disks[lost] = old
    cell.boot(lost)
    cell.run(PATIENCE)
    assert not cell.serving()
    cell.boot(master)
    write(cell, cell.master(), b"again")
    cell.until(lambda: votes(cell, lost) and cell.get(lost, b"later") == b"value", PATIENCE)


@pytest.mark.parametrize(
    "records",
    [
        [], [(2, 0, 1, 0, 5)], [(1, 0, 0, 0, 5)], [(1, 2, 1, 0, 5)], [(1, 0, 1, 2, 5)],
        [(1, 0, 1, 16 << 20, 5)],
        [(number, 0, 1, 0, 5) for number in range(1, 11)],
    ],
)  # fmt: skip
def test_an_invalid_members_entry_is_refused(core: str, records: list[tuple[int, ...]]) -> None:
    body = b"".join(RECORD.pack(*record) for record in records)
    for wrong in (body, body + b"x"):
        made = load_core(core).Replica(config(1))
        made.start(1, 1)
        made.open_peer(2, 0)
        value = value_encode(CELL_ID, 0, 0, 0, MEMBERS, wrong)
        assert not made.feed_peer(2, 0, frame_encode(CELL_ID, ACCEPT, 2, 1, 1 << 24 | 2 << 16 | 1, 1, payload=value))


@pytest.mark.long(but=1)
def test_a_distant_replica_votes_again_under_steady_writes(core: str) -> None:
    """Its answers are late, so it always seems to lack the newest writes."""
    cell = with_disk_ids(Cell(core, window=64, batch_bytes=1))
    cell.start()
    master = cell.master()
    write(cell, master, b"key")
    lost = cell.others(master)[0]
    cell.stop(lost)
    lose_disk(cell, lost, 77, 0)
    for pair in ((lost, master), (master, lost)):
        cell.slow[pair] = 400  # bytes in a step
    writes = 0
    while not votes(cell, lost):
        cell.feed_client(master, b"SET key%d value" % writes)
        cell.step()
        writes += 1
        assert writes < 100_000


def test_non_members_are_added_one_by_one(core: str) -> None:
    """As after a recovery: replica 1 is the only member at first."""
    cell = Cell(core)
    cell.disks = {me: (1000 + me, int(me == 1)) for me in cell.ids}
    records = [(1, 0, 2, 0, 1001), (2, 1, 2, 0, 0), (3, 1, 2, 0, 0)]
    value = value_encode(CELL_ID, 0, 1 << 20, 0, MEMBERS, b"".join(RECORD.pack(*record) for record in records))
    learned = frame_encode(CELL_ID, LEARN, 1, 2, instance=1, payload=value)
    cell.groups[1] = [(0, group_encode(CELL_ID, 1, 2, 0, GROUP_ALIGN, 0, 1, learned))]
    cell.boot(1)
    write(cell, 1, b"alone")
    assert cell.replicas[1].status()["epoch"] == (1 << 20) + 1
    cell.boot(2)
    cell.until(lambda: votes(cell, 2), PATIENCE)
    assert named(cell) == [(1, 2, 1001), (2, 3, 1002), (3, 2, 0)]
    cell.stop(2)
    cell.replies[1] = b""
    cell.feed_client(1, b"SET key value")
    cell.run(LEASE_US)
    assert cell.replies[1] == b""  # both are needed now
    cell.boot(2)
    cell.boot(3)
    cell.until(lambda: votes(cell, 3), PATIENCE)
    cell.stop(1)
    write(cell, cell.master(2, 3), b"others")


def test_a_second_process_with_the_id_of_a_voter_is_detected(cell: Cell) -> None:
    write(cell, cell.master(), b"key")
    cell.until(lambda: all(cell.replicas[me].is_back() for me in cell.ids))
    cell.run(LEASE_US)
    one = cell.replicas[1]
    assert one.is_taken(2, 77) and not one.is_taken(2, 1002)
    one.close_peer(2, 0)
    assert not one.is_taken(2, 77)


def test_peers_report_what_their_disks_have(cell: Cell) -> None:
    master = cell.master()
    write(cell, master, b"key")
    cell.run(LEASE_US)
    highest = cell.replicas[master].highest()
    for me in cell.ids:
        known = cell.replicas[me].stored()
        assert [disk for disk, _ in known] == [0, 1001, 1002, 1003]
        seen = cell.others(master) if me == master else [master]
        assert [known[other][1] for other in seen] == [highest] * len(seen)


def test_a_change_that_is_chosen_does_not_hold_up_a_master_that_does_not_know_it(core: str) -> None:
    """It waits until the members are chosen; the other one knows that they are, and accepts nothing there any more."""
    cell = with_disk_ids(Cell(core))
    cell.own = {1: {"election_us": 1}, 3: {"patience_us": PATIENCE}}
    cell.start()
    assert cell.master() == 1
    cell.cut |= {(1, 2), (2, 1)}
    cell.until(lambda: cell.replicas[1].status()["instance_committed"] == 2)
    cell.isolate(1)
    assert cell.replicas[3].status()["instance_committed"] == 1
    cell.until(lambda: cell.rows(2, "reign.begin"))
    cell.stop(3)
    cell.until(lambda: not cell.serving())
    cell.cut.clear()
    cell.master(1, 2)
