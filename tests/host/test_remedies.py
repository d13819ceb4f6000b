"""When a master hands over, and when a replica lets its clients go, in virtual time."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace
from tests.host.bed import Bed

from fastpaxos_live.host.dismissal import Dismissal
from fastpaxos_live.host.facts import Facts, Reign
from fastpaxos_live.host.sickness import Sickness
from fastpaxos_live.spec.handover_codes import HAND_NO_VOTER, HAND_RELEASED

IDS = (1, 2, 3)
STEP_S = 0.5
FAULTS = {"starved": {"is_starved": True}, "lossy": {"lossy": IDS}, "full": {"is_disk_full": True}}


def facts_of(id, master, **more):
    others = tuple(other for other in IDS if other != id)
    more = {name: others if name == "lossy" else value for name, value in more.items()}
    return Facts(id, reign=Reign(IDS, IDS) if id == master else None, hears=others, fit=others, **more)


class Trio:
    """Three replicas, each with its own `Sickness`, whose hand-overs succeed at once."""

    def __init__(self):
        self.master, self.times, self.commit_us, self.fails = 1, [], 0, False
        replica = SimpleNamespace(
            hand_over=self._hand_over, commit_us=lambda: self.commit_us, hand_over_state=lambda: self)
        self._bed = Bed(replica, SimpleNamespace(directory=None))
        self._all = {id: Sickness(self._bed.context) for id in IDS}

    def _hand_over(self, to):
        self.master = self.master if self.fails else to
        self.times.append(self._bed.now / 1e6)
        return HAND_NO_VOTER if self.fails else HAND_RELEASED

    def rests(self, id):
        return self._all[id].rests()

    def run(self, seconds, fault):
        """Let each master have the fault."""
        for _ in range(int(seconds / STEP_S)):
            facts = {id: facts_of(id, self.master, rests=one.rests()) for id, one in self._all.items()}
            own = facts_of(self.master, self.master, rests=facts.pop(self.master).rests, **FAULTS.get(fault, {}))
            self._all[self.master].look(own, facts)
            self._bed.advance(STEP_S)


@pytest.mark.parametrize("fault", ["starved", "lossy"])
def test_hand_overs_get_rarer_while_the_fault_follows_the_master(fault):
    trio = Trio()
    trio.run(6000, fault)
    pauses = [round((later - earlier) / 60) for earlier, later in zip(trio.times, trio.times[1:], strict=False)]
    assert trio.times[0] < 3 and pauses == [2, 4, 8, 16, 30, 30]
    trio.run(3600, None)
    trio.run(200, fault)
    assert round((trio.times[-1] - trio.times[-2]) / 60) == 2, "the rest begins anew"


def test_a_rest_holds_for_one_reason_and_not_for_its_cause():
    trio = Trio()
    trio.run(10, "starved")
    trio.master = 1  # as by an election
    trio.run(10, "starved")
    assert len(trio.times) == 2
    for fault in "full", "lossy":
        before = len(trio.times)
        trio.run(10, fault)
        assert len(trio.times) > before


def test_a_replica_that_is_sick_only_as_master_asks_for_longer_rests():
    trio = Trio()
    for _ in range(3):
        trio.master = 1  # as `prefer` does once the rest is over
        trio.run(3, "starved")
        [rest] = trio.rests(1)
        trio.run(rest.seconds, None)
    assert rest.seconds == 480


def test_a_failed_hand_over_asks_for_no_rest():
    trio = Trio()
    trio.fails = True
    trio.run(4, "starved")
    assert trio.times and not trio.rests(1)


@pytest.mark.parametrize(("fault", "hands_over"), [("starved", False), ("full", True)])
def test_on_slow_disks_only_a_full_one_is_worth_a_hand_over(fault, hands_over):
    trio = Trio()
    trio.commit_us = 1_200_000
    trio.run(10, fault)
    assert bool(trio.times) == hands_over


class Former:
    """Replica 1, which was the master, and the calls that its `Dismissal` makes."""

    def __init__(self, has_sentinels=True):
        self.calls, self._has_sentinels = [], has_sentinels
        replica = SimpleNamespace(
            dismiss_clients=lambda is_on, _: self.calls.append(is_on), status=lambda: {"clients": 1})
        self._bed = Bed(replica, SimpleNamespace(directory=None))
        self._dismissal = Dismissal(self._bed.context)
        self.run(1, master=1)

    def run(self, seconds, master, own=None, others=None):
        status = {"master": master, "serving": master == 1, "heard": IDS, "quorum": 2, "linked": IDS}
        peers = {id: facts_of(id, master, **FAULTS.get(others, {})) for id in (2, 3)}
        facts = replace(facts_of(1, master, **FAULTS.get(own, {})), has_sentinels=self._has_sentinels)
        for _ in range(int(seconds / STEP_S)):
            self._dismissal.look(status, facts, peers)
            self._bed.advance(STEP_S)
        return self.calls


@pytest.mark.parametrize(("has_sentinels", "patience_s"), [(True, 4), (False, 35)])
def test_an_outage_lets_clients_go_once_and_only_while_it_lasts(has_sentinels, patience_s):
    former = Former(has_sentinels)
    assert former.run(patience_s - 0.5, master=0) == []
    assert former.run(100, master=0) == [True]
    assert former.run(1, master=2) == [True, False]


@pytest.mark.parametrize("fault", ["starved", "lossy"])
def test_a_sick_replica_lets_clients_go_to_a_better_master(fault):
    assert Former().run(5, master=2, own=fault, others=fault) == [], "all are sick"
    assert Former(has_sentinels=False).run(5, master=2, own=fault) == [], "no client would move"
    former = Former()
    former.run(130, master=2)
    assert former.run(5, master=2, own=fault) == [], "its mastership is long ago"
    former = Former()
    assert former.run(5, master=2, own=fault) == [True]
    assert former.run(5, master=2) == [True, False]
    assert former.run(5, master=2, own=fault) == [True, False], "those that have come back have no choice"
