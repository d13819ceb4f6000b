"""From facts to the number of failures tolerated and its causes, without a cell."""

from itertools import combinations
from typing import Any

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec import msgpack
from msgspec.structs import replace

from fastpaxos_live.host.facts import Facts, Refused, Reign, Site, decode_facts, encode_facts
from fastpaxos_live.host.health import outage_error
from fastpaxos_live.host.peer_clock import PeerClock
from fastpaxos_live.host.tolerance import Assessment, Evidence, Peer, assess, coarse, survived
from fastpaxos_live.peers.seats import Seat
from fastpaxos_live.spec.formats import LEARNER
from fastpaxos_live.spec.limits import OUTAGE_BYTES_MAX

NOON_MS = 20_000 * 86_400_000 + 12 * 3_600_000


class Known:
    """What the replicas a, b, c... of a sound cell know, with a as the master. Tests spoil it."""

    def __init__(self, size: int, learners: str = "") -> None:
        names = "abcdefghi"[:size]
        self.seats = {
            id: Seat(id, name, f"{name}:7001", f"{name}:8001", standing=LEARNER if name in learners else 0)
            for id, name in enumerate(names, 1)
        }  # fmt: skip
        self.facts = {}
        for id in self.seats:
            others = tuple(other for other in self.seats if other != id)
            site = Site("1.0", f"host{id}", "8:0")
            self.facts[id] = Facts(id, site, 1, hears=others, fit=others, lease_us=250_000, wall_ms=NOON_MS)
        voters = tuple(id for id, seat in self.seats.items() if seat.is_voter)
        self.set(1, reign=Reign(voters, voters))
        self.peers: dict[int, dict[str, Any]] = {id: {"is_known": True, "seen_ms": NOON_MS - 9000} for id in self.seats}

    def set(self, *ids: int, **changes: Any) -> Known:
        for id in ids:
            self.facts[id] = replace(self.facts[id], **changes)
        return self

    def reign(self, **changes: Any) -> Known:
        return self.set(1, reign=replace(self.facts[1].reign, **changes))

    def cut(self, *links: tuple[int, int]) -> Known:
        for near, far in (*links, *(link[::-1] for link in links)):
            others = tuple(id for id in self.facts[near].hears if id != far)
            self.set(near, hears=others, fit=others)
            if near == 1 and (reign := self.facts[1].reign):
                self.reign(active=tuple(id for id in reign.active if id != far))
        return self

    def lose(self, id: int, **peer: Any) -> Known:
        self.peers[id] |= peer
        return self.cut(*((id, other) for other in self.seats if other != id))

    def at(self, own: int = 1, *, awaited: tuple[int, ...] = ()) -> Assessment:
        hears = self.facts[own].hears
        peers = {
            id: Peer(self.facts[id] if id in hears else None, **{"is_linked": id in hears} | known)
            for id, known in self.peers.items() if id != own
        }  # fmt: skip
        evidence = Evidence(self.seats, self.facts[own], peers, NOON_MS - 60_000, awaited)
        verdict = assess(evidence)
        assert assess(coarse(evidence)) == verdict
        assert not any(set(cause.text + cause.remedy) & set(",=\n\x1b") for cause in verdict.causes)
        return verdict


def said(verdict: Assessment) -> list[str]:
    return [f"{cause.severity} {cause.kind}: {cause.text}" for cause in verdict.causes]


def test_running_clocks_and_quick_syncs_leave_the_evidence_as_it_is() -> None:
    def evidence(ms: int, sync_us: int, ahead_ms: int) -> Evidence:
        known = Known(1).set(1, wall_ms=NOON_MS + ms, clock_ms=ms, sync_us=sync_us)
        return coarse(Evidence(known.seats, known.facts[1], {}, time_ahead_ms=ahead_ms))

    assert evidence(1, 100, -1) == evidence(999, 40_000, 1)
    assert evidence(1, 100, 0) not in (evidence(1000, 100, 0), evidence(1, 50_000, 0), evidence(1, 100, 100))


@pytest.mark.parametrize("size", [1, 3, 5, 9])
def test_each_replica_of_a_sound_cell_has_nothing_to_say(size: int) -> None:
    assert {Known(size).at(id) for id in range(1, size + 1)} == {Assessment(size // 2, size // 2, size // 2, ())}


@pytest.mark.parametrize(
    ("known", "cause"),
    [
        (Known(5).lose(4), "missing: d has been missing since 11:59:51 UTC"),
        (Known(5).lose(4, is_linked=True), "silent: d has been silent since 11:59:51 UTC"),
        (Known(5).lose(4, seen_ms=NOON_MS - 50 * 3_600_000), "missing: d has been missing since 10:00:00 UTC (over 48"),
        (Known(5).lose(4, seen_ms=0), "started at 11:59:00 UTC"),
        (Known(5).lose(4, seen_ms=0, is_known=False), "never_heard: d was never heard of"),
        (Known(5).reign(lagging=(4,)), "lagging: d lags"),
        (Known(5).reign(active=(1, 2, 3, 5)), "unheard: a gets no heartbeat replies from d"),
        (Known(5).reign(active=(1, 2, 3, 5)).set(4, is_rebuilding=True), "rebuilding: d is rebuilding"),
        (Known(5).set(4, is_stopping=True), "stopping: d is stopping"),
        (Known(5).set(4, is_disk_full=True), "disk_full: the disk of d is full"),
        (Known(5).set(4, is_disk_stalled=True), "disk_stalled: the disk of d is stalled"),
        (Known(5).set(4, is_disk_overdue=True), "disk_overdue: the disk of d needs more than a lease"),
    ],
)
def test_what_takes_away_a_voter_is_the_same_at_master_and_follower(known: Known, cause: str) -> None:
    for verdict in (known.at(1), known.at(2)):
        [only] = said(verdict)
        assert verdict.tolerated == 1 and only.startswith("problem") and cause in only


@pytest.mark.parametrize(
    ("stranger", "cause"),
    [
        (Refused("dd", 4, "10.0.0.9", "unknown"), "misspelled: d was never heard of (is 'dd' the same replica?)"),
        (Refused("x", 2, "d:8001", "unknown"), "misspelled: d was never heard of (is 'x' the same replica?)"),
        (Refused("D", 5, "10.0.0.9", "unknown"), "misspelled: d was never heard of (is 'D' the same replica?)"),
        (Refused("d", 4, "10.0.0.9", "a,b\x1b"), "refused: d was never heard of (the handshake fails: a;b?)"),
        (Refused("", 0, "d:8001", "secret"), "refused: d was never heard of (the handshake fails: secret)"),
    ],
)
def test_a_refused_process_explains_a_missing_one_whoever_has_met_it(stranger: Refused, cause: str) -> None:
    known = Known(5).lose(4, seen_ms=0, is_known=False).set(3, refused=(stranger,))
    assert said(known.at(1)) == said(known.at(3)) == [f"problem {cause}"]


def test_a_stranger_that_explains_nothing_takes_nothing_away() -> None:
    verdict = Known(3).set(2, refused=(Refused("x", 7, "10.0.0.9", "unknown"),)).at()
    assert (verdict.tolerated, said(verdict)) == (
        1, ["warning stranger: a process named 'x' at 10.0.0.9 is refused: unknown"])


def test_followers_must_be_able_to_elect_without_the_master() -> None:
    assert [Known(3).cut((2, 3)).at(id).tolerated for id in (1, 2, 3)] == [0, 0, 0]
    assert said(Known(3).cut((2, 3)).at()) == ["problem no_link: b and c are not connected"]
    assert [Known(5).cut((2, 3)).at(id).tolerated for id in (1, 2, 4)] == [2, 2, 2]  # a third one reaches both
    assert Known(5).cut((2, 3), (2, 4)).at().tolerated == 1
    assert Known(3).set(2, hears=(1,)).at().tolerated == 0  # one end has noticed


def test_two_that_are_not_neighbours_may_both_be_needed() -> None:
    assert survived([[id] for id in range(1, 6)], set(combinations(range(2, 6), 2)), 3) == 0


def test_the_replica_that_reaches_a_majority_must_not_be_a_witness():
    units, cut = [[id] for id in range(1, 6)], {(1, 2), (1, 3), (2, 3)}
    assert (survived(units, cut, 3), survived(units, cut, 3, witnesses=[4, 5])) == (1, 0)


def test_a_master_with_a_full_disk_commits_nothing() -> None:
    assert Known(5).set(1, is_disk_full=True).at(2).tolerated == 0


def test_hosts_are_counted_apart_from_processes() -> None:
    known = Known(5).set(1, 2, site=Site("1.0", "one", "8:0"))
    assert known.at()[:3] == (2, 2, 1)
    assert said(known.at()) == ["warning shared_host: a and b share a host and a disk and would fail together"]
    assert "share a host and would" in said(known.set(2, site=Site("1.0", "one", "8:16")).at())[0]


def test_a_local_cell_is_no_cause_for_alarm() -> None:
    verdict = Known(3).set(1, 2, 3, site=Site("1.0", "one", "0:9", "tmpfs", is_local=True)).at()
    assert verdict[:3] == (1, 1, 0)
    assert [(cause.kind, cause.severity) for cause in verdict.causes] == [("local", "note"), ("volatile", "note")]


@pytest.mark.parametrize(
    ("known", "cause"),
    [
        (Known(4), "even_size: 4 voters tolerate no more failures than 3"),
        (Known(3).set(2, sync_us=41_667), "slow_disk: the lease of b is shorter than 6 syncs of its disk"),
        (Known(3).set(1, site=Site("1.1", "one")), "version: the version of a is 1.1 unlike the others'"),
        (Known(3).set(3, site=Site("1.0", "one", volatile="tmpfs")), "volatile: the data of c is on tmpfs"),
        (Known(3).set(3, has_diverged=True), "diverged: the state of c differs from a peer's"),
    ],
)
def test_a_warning_leaves_the_number(known: Known, cause: str) -> None:
    [only] = said(known.at())
    assert known.at().tolerated == 1 and only.startswith(f"warning {cause}")


def test_a_cell_of_one_needs_no_lease_for_hand_overs() -> None:
    assert said(Known(1).set(1, sync_us=41_667).at()) == said(Known(1).at())


def test_the_odd_clock_is_blamed_also_by_its_owner() -> None:
    known = Known(3)
    known.peers[2] |= {"ahead_ms": -5000, "drift_ppm": 30_000}
    assert said(known.at()) == [
        "warning clock_offset: the clock of b is behind the rest", "warning clock_drift: the clock of b runs fast"]
    known.peers[3] |= {"ahead_ms": -5000, "drift_ppm": 30_000}
    assert said(known.at()) == [
        "warning clock_offset: the clock of a is ahead of the rest", "warning clock_drift: the clock of a runs slow"]


def test_a_learner_adds_nothing_and_takes_nothing_away() -> None:
    known = Known(4, learners="d").set(4, is_rebuilding=True).reign(active=(1, 2, 3, 4))
    assert known.at()[:2] == (1, 1)
    assert said(known.at()) == ["note learner: d is a learner: it keeps up and does not count"]
    assert known.lose(3).at().tolerated == 0
    lost = Known(4, learners="d").lose(4).at()
    assert (lost.tolerated, [cause.severity for cause in lost.causes]) == (1, ["warning"])


def test_without_a_majority_clients_learn_who_is_missing() -> None:
    verdict = Known(3).lose(1).lose(3, seen_ms=0, is_known=False).set(2, master=0).at(2)
    assert verdict.tolerated == 0
    assert outage_error(verdict.outage) == (
        b"-CLUSTERDOWN The cell has no master: b finds 1 of 3 replicas able to vote and needs 2; a has been missing "
        b"since 11:59:51 UTC; c was never heard of; run `fastpaxos-live doctor b:7001`\r\n")
    assert Known(3).set(1, reign=None).set(1, 2, 3, master=0).at(2).outage == ""  # an election is under way


def test_waiting_is_advised_only_for_a_rebuild_that_can_end() -> None:
    def remedies(known: Known) -> list[str]:
        return [cause.remedy for cause in known.set(1, reign=None).set(1, 2, 3, master=0).at(2).causes]

    lost = remedies(Known(3).set(2, 3, is_rebuilding=True))
    assert len(lost) == 3 and all("fastpaxos-live recover" in remedy and "bring back" not in remedy for remedy in lost)
    assert any(remedy.startswith("wait:") for remedy in remedies(Known(3).lose(3).set(2, is_rebuilding=True)))
    survivor_is_down = remedies(Known(3).lose(1).set(2, 3, is_rebuilding=True))
    assert any(remedy.startswith("bring back") for remedy in survivor_is_down)
    assert not any("won't help" in remedy or "restore" in remedy for remedy in survivor_is_down)


def test_a_replacement_is_advised_only_while_a_master_can_make_it() -> None:
    assert "member replace" in Known(3).lose(3).at().causes[0].remedy
    causes = Known(3).lose(1).lose(3).set(2, master=0).at(2).causes
    assert "recover" in causes[0].remedy and not any("member replace" in cause.remedy for cause in causes)


def test_a_new_cell_blames_only_the_replica_that_it_waits_for() -> None:
    known = Known(3).lose(2, seen_ms=0, is_known=False).lose(3, seen_ms=0, is_known=False)
    known.set(1, master=0, reign=None, refused=(Refused("b", 2, "b:8001", "this replica has no data"),))
    verdict = known.at(awaited=(3,))
    assert said(verdict) == [
        "problem no_majority: a has no data and waits for c", "problem never_heard: c was never heard of"]
    assert not any("recover" in cause.remedy for cause in verdict.causes)


def test_a_long_error_keeps_what_to_run() -> None:
    error = outage_error("\N{SNOWMAN} is missing; " * 99 + "run this")
    assert len(error) == OUTAGE_BYTES_MAX - 1 and error.isascii() and error.endswith(b"...; run this\r\n")


def test_facts_of_a_later_version_are_read_and_malformed_ones_are_not() -> None:
    facts = Known(3).facts[1]
    assert decode_facts(msgpack.encode(msgpack.decode(encode_facts(facts)) | {"new": 1})) == facts
    for wrong in ({"id": 10}, {"id": 1, "hears": [1] * 10}, {"id": 1, "site": {"host": "x" * 999}}, [], {}):
        assert decode_facts(msgpack.encode(wrong)) is None


@settings(max_examples=100, deadline=None)
@given(st.integers(0, 60), st.binary(min_size=1, max_size=3))
def test_no_damaged_facts_raise(at: int, damage: bytes) -> None:
    known = Known(3)
    payload = encode_facts(known.facts[1])
    if (facts := decode_facts(payload[:at] + damage + payload[at + len(damage) :])) and facts.id == 1:
        known.facts[1] = facts
        known.at(2)


@pytest.mark.parametrize(("ppm", "way_us"), [(0, 100), (0, 400_000), (30_000, 100), (-30_000, 100)])
def test_a_clock_is_never_blamed_for_the_network(ppm: int, way_us: int) -> None:
    clock = PeerClock(5_000_000)
    for second in range(12):
        sent_us, back_us = second * 1_000_000, way_us * (second % 2)  # the delay is all on one way, then the other
        theirs = sent_us + sent_us * ppm // 1_000_000
        clock.note(7, (theirs, sent_us // 1000), (sent_us + back_us, (sent_us + back_us) // 1000), way_us)
    assert clock.ahead_ms == 0 and 0.99 * abs(ppm) <= abs(clock.drift_ppm) <= abs(ppm) and clock.drift_ppm * ppm >= 0
    clock.note(8, (1 << 60, 99_000), (20_000_000, 20_000), 100)  # another process
    assert (clock.drift_ppm, clock.ahead_ms) == (0, 78_999)
