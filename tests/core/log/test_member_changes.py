"""Changes of members: learners, the promises of the new voters, and what follows for leases and elections."""

from collections.abc import Iterator

import pytest
from tests.kit.hand import BEAT_US, CELL_ID, CLIENT, LEASE_US, Cell, config

from fastpaxos_live.codec.frames import (
    Member,
    frame_encode,
    members_are_sound,
    members_decode,
    members_encode,
    members_managed,
)
from fastpaxos_live.cores import load_core
from fastpaxos_live.spec import formats as F
from fastpaxos_live.spec.formats import LEARNER, REMOVED, RETURNING, VOTER
from fastpaxos_live.spec.limits import REPLICAS_MAX

OK = b"+OK\r\n"
GIVE_UP_US = 2 * LEASE_US


class Changing(Cell):
    """A cell of the first replicas, which any id can join; replica 1 is its master."""

    def __init__(self, core: str, first: int = 3) -> None:
        super().__init__(core, REPLICAS_MAX)
        self.make = lambda settings: load_core(core).Replica(settings | {"replicas": first})
        self.own = {me: {"election_us": 1 if me == 1 else 200_000} for me in self.ids}
        for me in range(1, first + 1):
            self.disks[me] = 1000 + me, 1
            self.boot(me)
        assert self.master() == 1
        self.run(4 * BEAT_US)
        self.settle()

    def step(self, us: int = 10_000) -> None:
        super().step(us)

    def entry(self, standings: dict[int, int], at: int = 1) -> bytes:
        members = members_decode(self.replicas[at].members())
        members += [Member(id, REMOVED, 1, 0, b"") for id in range(len(members) + 1, max(standings) + 1)]
        return members_encode(CELL_ID, 0, [m._replace(out=standings.get(m.replica, m.out)) for m in members])

    def begin(self, standings: dict[int, int], at: int = 1) -> int:
        return self.replicas[at].change_members(self.entry(standings, at))

    def change(self, standings: dict[int, int], at: int = 1) -> None:
        assert self.begin(standings, at) == 0
        self.until(lambda: not self.replicas[at].is_changing())
        assert self.standings(at).items() >= standings.items()

    def standings(self, me: int) -> dict[int, int]:
        return {member.replica: member.out for member in members_decode(self.replicas[me].members())}

    def add_learners(self, *ids: int, disk: int = 1000) -> None:
        self.change(dict.fromkeys(ids, LEARNER))
        for me in ids:
            self.groups[me], self.disks[me] = [], (disk + me, 0)
            self.boot(me)
        self.settle()

    def wait_voting(self, *ids: int) -> None:
        self.until(lambda: all(self.replicas[me].status()["voting"] for me in ids))

    def accepted_members(self, me: int) -> Iterator[bytes]:
        for frames in self.records(me):
            yield from (f.payload for f in frames if f.type == F.ACCEPT and f.payload[28] == F.MEMBERS)


@pytest.fixture
def cell(core: str) -> Changing:
    return Changing(core)


def test_one_grows_to_three_and_five_and_shrinks_back(core: str) -> None:
    cell = Changing(core, 1)
    for step, (ids, quorum) in enumerate([((2, 3), 2), ((4, 9), 3)]):
        cell.add_learners(*ids)
        cell.change(dict.fromkeys(ids, VOTER))
        assert cell.ask(ids[1], b"SET k%d v" % step) == OK
        assert cell.replicas[1].status()["quorum"] == quorum
    cell.wait_voting(2, 3, 4, 9)
    cell.stop(1)
    cell.stop(2)
    master = cell.master()
    cell.change({id: REMOVED for id in (1, 2, 3, 4, 9) if id != master}, master)
    for me in list(cell.replicas):
        cell.stop(me)
    cell.boot(master)
    assert cell.master() == master
    assert [cell.ask(master, b"GET k%d" % step) for step in (0, 1)] == [b"$1\r\nv\r\n"] * 2
    assert cell.replicas[master].beyond() == 0


def test_both_cores_send_and_store_the_same_bytes() -> None:
    def history(core: str) -> tuple:
        cell = Changing(core)
        cell.add_learners(5, 7)
        cell.change({2: REMOVED, 3: LEARNER, 5: VOTER, 7: VOTER})
        cell.stop(2)
        assert cell.ask(3, b"SET k v") == OK
        cell.wait_voting(5, 7)
        cell.stop(1)
        cell.master()
        seen = [(r.peer_states(), r.drops(), r.rows(), r.members(), r.status()) for r in cell.replicas.values()]
        return cell.wire, cell.groups, seen

    assert history("python") == history("cython")


def test_a_learner_stays_warm_and_counts_for_nothing(cell: Changing) -> None:
    cell.add_learners(4)
    assert cell.ask(4, b"SET k v") == OK
    cell.run(6 * LEASE_US)  # longer than a new disk waits for its admission
    assert cell.get(4, b"k") == b"v" and cell.replicas[4].incarnation() == 0
    states, chosen = cell.replicas[1].peer_states(), cell.replicas[1].delivered()
    assert [id for id, state in enumerate(states) if state.connected] == [1, 2, 3, 4]
    assert (states[4].disk_id, states[4].voted_us, states[4].commit, states[4].behind) == (1004, 0, chosen, 0)
    assert min(states[4].answered_us, states[2].voted_us) > cell.now_us - 2 * BEAT_US
    cell.stop(2)
    cell.stop(3)
    cell.until(lambda: not cell.serving())


def test_writes_go_on_within_a_heartbeat_of_a_change_that_needs_new_voters(core: str) -> None:
    cell = Changing(core, 1)
    cell.add_learners(2, 3)
    cell.run(LEASE_US)
    cell.step = lambda us=1000: Cell.step(cell, us)  # type: ignore[method-assign]
    began = cell.now_us
    cell.change({2: VOTER, 3: VOTER})
    assert cell.ask(1, b"SET k v") == OK
    assert cell.now_us - began < BEAT_US


@pytest.mark.parametrize("fault", ["dead", "disk hangs"])
def test_a_change_whose_new_voters_do_not_promise_has_no_effect(core: str, fault: str) -> None:
    cell = Changing(core, 1)
    cell.add_learners(2)
    before = cell.replicas[1].members(), cell.replicas[1].members_instance()
    assert cell.begin({2: VOTER}) == 0
    cell.stop(2) if fault == "dead" else cell.held.add(2)
    assert cell.ask(1, b"SET k v") == OK and cell.replicas[1].is_changing()
    cell.until(lambda: not cell.replicas[1].is_changing(), GIVE_UP_US + 2 * BEAT_US)
    assert (cell.replicas[1].members(), cell.replicas[1].members_instance()) == before
    assert cell.ask(1, b"SET k w") == OK


def test_a_lost_call_is_repeated(cell: Changing) -> None:
    cell.lose = {F.ENLIST}
    assert cell.begin({3: REMOVED}) == 0
    cell.run(2 * BEAT_US)
    cell.lose = set()
    cell.until(lambda: cell.standings(1)[3] == REMOVED, 4 * BEAT_US)


def test_the_promise_of_another_disk_does_not_count(core: str) -> None:
    cell = Changing(core, 1)
    cell.add_learners(2)
    assert cell.begin({2: VOTER}) == 0
    cell.stop(2)
    cell.groups[2], cell.disks[2] = [], (2002, 0)
    cell.boot(2)
    cell.until(lambda: not cell.replicas[1].is_changing())
    assert cell.sent(F.ENLISTED) and cell.standings(1)[2] == LEARNER


def leave_unchosen(cell: Changing, standings: dict[int, int]) -> None:
    """Let the master die when its followers have accepted a change, and nobody knows it to be chosen."""
    before = len(list(cell.accepted_members(2)))
    cell.lose = {F.ACK}
    assert cell.begin(standings) == 0
    cell.until(lambda: len(list(cell.accepted_members(2))) > before)
    cell.stop(1)
    cell.lose = set()


def test_a_change_is_taken_over_only_with_the_promises_of_the_new_voters(cell: Changing) -> None:
    cell.add_learners(4, 5)
    leave_unchosen(cell, {2: REMOVED, 3: REMOVED, 4: VOTER, 5: VOTER})
    cell.wire.clear()
    cell.lose = {F.ENLISTED}
    cell.run(8 * LEASE_US)
    assert cell.sent(F.ENLIST) and not cell.sent(F.ACCEPT)
    cell.lose = set()
    assert cell.ask(cell.master(4, 5), b"SET k v") == OK


def test_a_candidate_takes_over_its_own_removal(cell: Changing) -> None:
    cell.add_learners(4)
    leave_unchosen(cell, {2: REMOVED, 4: VOTER})
    cell.until(lambda: cell.standings(2)[2] == REMOVED)
    assert cell.rows(2, "reign.reopen_change") == 1
    cell.run(BEAT_US)
    cell.stop(2)
    assert cell.ask(cell.master(3, 4), b"SET k v") == OK


def test_a_voter_that_missed_a_change_learns_it_from_one_that_has_left(core: str) -> None:
    cell = Changing(core, 5)
    cell.lose = {F.ACCEPT}
    assert cell.begin({4: REMOVED, 5: REMOVED}) == 0
    cell.until(lambda: cell.rows(1, "membership.ready"))
    cell.cut, cell.lose = {(1, 2), (1, 3)}, set()
    cell.until(lambda: cell.standings(4)[4] == cell.standings(5)[5] == REMOVED)
    cell.stop(1)
    assert cell.standings(2)[4] == cell.standings(3)[4] == VOTER
    assert cell.ask(cell.master(2, 3), b"SET k v") == OK


def test_new_voters_that_follow_a_removed_master_learn_the_change_from_one_that_asks_them(cell: Changing) -> None:
    cell.add_learners(4, 5, 6)
    before = len([*cell.accepted_members(2)])
    assert cell.begin({2: REMOVED, 3: REMOVED, 4: VOTER, 5: VOTER, 6: VOTER}) == 0
    cell.until(lambda: len([*cell.accepted_members(2)]) > before)
    cell.stop(6)
    cell.cut = {(1, other) for other in cell.others(1)}
    cell.until(lambda: cell.standings(1)[2] == REMOVED)
    cell.isolate(1)
    cell.run(8 * LEASE_US)
    assert [cell.standings(me)[2] for me in (1, 2, 3, 4, 5)] == [REMOVED] + [VOTER] * 4
    cell.cut = {(1, 2), (1, 3), (2, 1), (3, 1)}  # a process drops the replicas that its own log has removed
    cell.until(lambda: cell.standings(4)[2] == cell.standings(5)[2] == REMOVED)
    cell.isolate(2)
    cell.isolate(3)
    assert cell.ask(cell.master(1, 4, 5), b"SET k v") == OK


def test_stale_voters_that_were_a_majority_never_serve(cell: Changing) -> None:
    cell.add_learners(4, 5)
    cell.isolate(2)
    cell.lose = {F.ACK}
    assert cell.begin({2: REMOVED, 3: REMOVED, 4: VOTER, 5: VOTER}) == 0
    cell.until(lambda: cell.rows(1, "reign.change") == 3)
    cell.lose = set()
    cell.until(lambda: not cell.replicas[1].is_changing() or cell.sent(F.ACK, sender=3) and cell.cut.add((1, 3)))
    cell.cut = {(a, b) for a in cell.ids for b in cell.ids if (a in (2, 3)) != (b in (2, 3))}
    assert cell.standings(1)[3] == REMOVED and cell.standings(3)[3] == VOTER
    end = cell.now_us + 6 * LEASE_US
    cell.until(lambda: cell.serving() != [1] or cell.now_us > end)
    assert cell.serving() == [1] and cell.rows(2, "reign.begin") + cell.rows(3, "reign.begin")
    assert cell.ask(1, b"SET k v") == OK


def test_a_voter_catches_up_over_several_changes_from_a_master_that_it_never_knew(cell: Changing) -> None:
    cell.stop(3)
    cell.add_learners(4, 5, 6)
    cell.change({4: VOTER, 5: VOTER, 6: VOTER, 2: REMOVED})
    cell.wait_voting(4, 5, 6)
    cell.stop(1)
    cell.stop(2)
    master = cell.master()
    cell.change({1: REMOVED}, master)
    cell.boot(3)
    cell.stop(next(id for id in (4, 5, 6) if id != master))
    assert cell.ask(master, b"SET k v") == OK


def test_an_id_is_used_again_with_another_disk_and_incarnation(cell: Changing) -> None:
    cell.change({3: REMOVED})
    cell.stop(3)
    cell.add_learners(3, disk=2000)
    assert cell.replicas[3].incarnation() == 0
    cell.change({3: VOTER})
    assert members_decode(cell.replicas[1].members())[2] == Member(3, VOTER, 2, 2003, b"")
    cell.stop(2)
    assert cell.ask(1, b"SET k v") == OK


def test_the_grant_of_an_earlier_voter_is_no_lease_from_the_next_one_of_its_id(core: str) -> None:
    cell = Changing(core, 2)
    cell.change({2: LEARNER})
    cell.lose = {F.HEARTBEAT}
    cell.change({2: VOTER})
    assert cell.replicas[1].status()["lease_us_left"] == 0
    cell.lose = set()
    cell.until(lambda: cell.replicas[1].status()["lease_us_left"])


def test_a_grant_binds_although_another_master_is_followed(cell: Changing) -> None:
    def send(type: int, round: int, **fields: int) -> None:
        cell.feed(2, 3, 0, frame_encode(CELL_ID, type, 3, 1, round << 24 | 3 << 16 | 1, **fields))
        cell.step()

    cell.isolate(2)
    send(F.ENLIST, 50)
    send(F.HEARTBEAT, 50, sent=1, extra=LEASE_US)
    assert cell.replicas[2].status()["master"] == 3
    send(F.PROPOSE, 51)
    assert not cell.sent(F.PROMISE)
    cell.run(LEASE_US)
    send(F.PROPOSE, 60)
    cell.until(lambda: cell.sent(F.PROMISE), BEAT_US)


def test_a_managed_cell_admits_a_new_disk_and_ignores_its_configuration(cell: Changing) -> None:
    cell.add_learners(4)
    for me in (1, 2, 3):
        cell.stop(me)
    cell.more["texts"] = ["moved"] * 3
    cell.groups[3], cell.disks[3] = [], (2003, 0)
    cell.stop(4)
    for me in (1, 2, 3):
        cell.boot(me)
    cell.wait_voting(3)
    members = cell.replicas[3].members()
    assert members_managed(members)
    assert members_decode(members)[2:] == [Member(3, VOTER, 2, 2003, b""), Member(4, LEARNER, 1, 0, b"")]


def test_refusals(cell: Changing) -> None:
    master = cell.replicas[1]
    assert cell.begin({4: LEARNER}, at=2) == F.CHANGE_NOT_MASTER
    assert cell.begin({1: LEARNER}) == F.CHANGE_OWN
    assert cell.begin({2: RETURNING}) == F.CHANGE_STALE
    assert cell.begin({4: VOTER}) == F.CHANGE_ABSENT
    first, second, third = members_decode(master.members())
    for members in ([first, second], [first, second, third._replace(incarnation=2)]):
        assert master.change_members(members_encode(CELL_ID, 0, members)) == F.CHANGE_STALE
    for bad in (b"", master.members()[:-1], *(
        members_encode(CELL_ID, 0, members) for members in ([first, third], [first, second, third._replace(out=4)])
    )):
        with pytest.raises(ValueError, match="record"):
            master.change_members(bad)
    assert not master.is_changing()
    assert cell.begin({4: LEARNER}) == 0
    assert cell.begin({5: LEARNER}) == F.CHANGE_BUSY
    cell.until(lambda: not master.is_changing())
    assert cell.begin({4: VOTER}) == F.CHANGE_ABSENT


@pytest.mark.parametrize(("standing", "level", "managed", "sound"), [
    (RETURNING, 1, False, True), (LEARNER, 2, False, False), (VOTER, 1, True, False), (REMOVED, 2, True, True),
])  # fmt: skip
def test_new_standings_need_a_managed_entry(core: str, standing: int, level: int, managed: bool, sound: bool) -> None:
    value = members_encode(CELL_ID, 0, [Member(1, VOTER, 1, 0, b""), Member(2, standing, 1, 0, b"")], level, managed)
    assert members_are_sound(value) == sound
    replica = load_core(core).Replica(config(1, 2))
    if sound:
        replica.begin_log(0, 7, 0, value)
        assert (replica.members(), replica.members_instance()) == (value, 7)
    else:
        with pytest.raises(ValueError, match="members"):
            replica.begin_log(0, 7, 0, value)


def test_the_full_disk_of_a_voter_is_not_made_up_for_by_learners(cell: Changing) -> None:
    cell.add_learners(4, 5)
    for me in (2, 3):
        cell.replicas[me].limit_log(len(cell.log(me)) + 4096)
    cell.run(2 * BEAT_US)
    assert b"full" in cell.ask(1, b"SET k " + b"v" * 10_000)


def test_moved_names_the_address_that_was_set(cell: Changing) -> None:
    cell.replicas[2].set_address(1, "a:1")
    cell.replicas[2].set_client(CLIENT, 2, True)
    assert cell.ask(2, b"GET k").endswith(b" a:1\r\n")
