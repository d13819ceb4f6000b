"""Sessions in the simulator: what its checks say of histories with known verdicts, and what its clients send."""

from collections import Counter

import pytest
from tests.sim.test_history import MS, batch, request, verdict

from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.checks.invariants import Violation
from fastpaxos_live.sim.checks.linear import check_history
from fastpaxos_live.sim.checks.requests import FOREVER, LATER_REQUEST, NO_SESSION, OK, Kind, Numbered
from fastpaxos_live.sim.load.sessions import Sessions
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.spec.limits import SESSION_MS

ID = b"1-2"  # opened at 1 ms, by the second write


def add(asked, answered=FOREVER, reply=None, number=1, first=10):
    once = Numbered(ID, number, 2, first * MS)
    return request(Kind.INCRBY, b"c1", asked, answered, reply, number=5, once=once)


def count(asked, value):
    return request(Kind.GET, b"c1", asked, asked + 1, value)


OPEN = request(Kind.OPEN, b"", 0, 2, ID)
LOST = add(10)
AGAIN = add(30, 40, 5)
NEXT = add(50, 60, 10, number=2, first=50)
CLEARED = request(Kind.FLUSHALL, b"", 20, 25, OK)
LOG = [batch(1, OPEN), batch(12, LOST), batch(32, AGAIN)]

# Values of the log, a history, and what the history check says of it.
CASES = {
    "once": (LOG, [OPEN, LOST, AGAIN, count(41, b"5")], None),
    "twice": (LOG, [OPEN, LOST, AGAIN, count(41, b"10")], "never so"),
    "another reply": (LOG, [OPEN, LOST, add(30, 40, 10)], "not so"),
    "the first copy comes late": (
        [LOG[0], LOG[2], batch(52, NEXT), batch(62, LOST)], [OPEN, LOST, AGAIN, NEXT, count(63, b"10")], None),
    "a later request": (
        [*LOG, batch(52, NEXT), batch(72, LOST)], [OPEN, LOST, AGAIN, NEXT, add(70, 80, LATER_REQUEST)], None),
    "no later request": (LOG, [OPEN, LOST, add(30, 40, LATER_REQUEST)], "not so"),
    "refused": (LOG, [OPEN, LOST, add(30, 40, NO_SESSION)], "not so"),
    "outlives its data": (
        [*LOG[:2], batch(22, CLEARED), LOG[2]], [OPEN, LOST, CLEARED, AGAIN, count(41, None)], None),
    "expired": (
        [*LOG[:2], batch(12 + SESSION_MS, LOST)],
        [OPEN, LOST, add(11 + SESSION_MS, 13 + SESSION_MS, NO_SESSION), count(14 + SESSION_MS, b"5")], None),
}


@pytest.mark.parametrize("name", CASES)
def test_the_history_check_checks_sessions(name):
    values, history, problem = CASES[name]
    said = verdict(values, history)
    assert said is None if problem is None else problem in (said or "")


def test_the_search_takes_a_repeated_request_for_one():
    refused = add(70, 80, LATER_REQUEST)
    assert check_history([OPEN, LOST, AGAIN, refused, count(81, b"5")]) is None
    assert "not linearizable" in check_history([OPEN, LOST, AGAIN, refused, count(81, b"10")])
    assert "not linearizable" in check_history([OPEN, LOST, AGAIN, count(26, None), count(28, b"5"), count(31, None)])
    assert check_history([OPEN, LOST, count(15, b"5"), CLEARED, AGAIN, count(41, None)]) is None
    assert "not linearizable" in check_history([OPEN, LOST, count(15, b"5"), CLEARED, count(41, b"5")])


def test_a_client_notices_another_reply_to_the_same_request():
    sessions = Sessions(1, 1, 1.0, 2)
    asked = request(Kind.INCRBY, b"c1", 0, 2, 5, number=5)
    opened = sessions.instead_of(asked)
    opened.reply = ID
    sessions.learn(opened)
    sent = sessions.instead_of(asked)
    assert sent.once == Numbered(ID, 1, 2, asked.asked)
    [copy] = sessions.unanswered(sent.connection + 1, 10)
    for one, reply in ((sent, 5), (copy, 5)):
        one.reply = reply
        sessions.learn(one)
    for reply, problem in ((10, "the first reply was 5"), (LATER_REQUEST, "there is no later request")):
        copy.reply = reply
        with pytest.raises(Violation, match=problem):
            sessions.learn(copy)


def test_clients_repeat_numbered_requests():
    made = Simulation(2, load_core("cython"), 4.0, draw=PLANS["sessions"])
    assert made.run().violation is None
    sent = Counter(asked.once[:2] for asked in made.history if asked.once is not None)
    assert len(sent) > 20 and max(sent.values()) > 1
