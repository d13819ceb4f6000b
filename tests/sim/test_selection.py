"""Simulated clients whose transactions end in another database, and how the requests after them are checked."""

from collections import Counter
from dataclasses import replace

import pytest

from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.link import Error
from fastpaxos_live.sim.checks.history import Clocks, Log, check_answers
from fastpaxos_live.sim.checks.requests import DATABASES, FOREVER, OK, Kind, Parts, Request
from fastpaxos_live.sim.load import selection as module
from fastpaxos_live.sim.load.selection import Selection, possible
from fastpaxos_live.sim.runs.plans import PLANS
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.spec.formats import OPERATIONS

REFUSED = Error(b"TRYAGAIN the master changed, nothing was done")


def get(database: int) -> Request:
    return Request(Kind.GET, (b"r1",), database=database)


def transaction(database: int) -> Request:
    return Request(Kind.EXEC, (), database=database, parts=Parts((), (get(database),)))


def led(selection: Selection, request: Request) -> list[bytes]:
    """Return the requests that come before this one, in short."""
    return [b" ".join(before.words()) for before in selection.lead(request, watches=False)]


@pytest.fixture
def selection(monkeypatch: pytest.MonkeyPatch) -> Selection:
    monkeypatch.setattr(module, "DEPARTING", 1.0)
    monkeypatch.setattr(module, "ABORTED", 0.0)
    return Selection(1, 1, departs=True)


@pytest.mark.parametrize("reply, database", [([OK, None], 1), (None, 0), (REFUSED, 0)])
def test_the_reply_to_exec_decides_the_database(selection: Selection, reply: object, database: int) -> None:
    end, later = transaction(1), get(1)
    assert led(selection, end) == [b"MULTI", b"SELECT 1", b"GET r1"]
    assert led(selection, later) == []
    selection.learn(end, reply)
    assert later.database == database
    assert led(selection, get(database)) == []
    assert led(selection, get(7)) == [b"SELECT 7"]


def test_a_request_whose_database_matters_does_not_wait_for_the_reply(selection: Selection) -> None:
    ends = transaction(1), transaction(1)
    assert led(selection, ends[0])[0] == b"MULTI"
    assert led(selection, Request(Kind.SCAN, (), database=1)) == [b"SELECT 1"]
    first, *_ = led(selection, ends[1])
    assert first in [b"SELECT %d" % number for number in set(DATABASES) - {1}]
    later = get(1)
    assert led(selection, later) == []
    selection.learn(ends[0], None)
    assert later.database == 1
    selection.learn(ends[1], None)
    assert b"SELECT %d" % later.database == first


def test_without_a_reply_both_databases_are_possible(selection: Selection) -> None:
    led(selection, transaction(1))
    led(selection, later := get(1))
    selection.end()
    assert [request.database for request in possible([later])] == [1, 0]
    assert led(selection, get(0)) == []


def test_requests_keep_their_order_if_their_database_stays_unknown(selection: Selection) -> None:
    """They were sent at the same time as later ones whose database is known, and executed before them."""
    first, then = (Request(Kind.SET, (b"r1",), (value,), database=1) for value in (b"r1=1", b"r1=2"))
    history = [transaction(1), first, Request(Kind.SELECT, (), number=0), then]
    led(selection, history[0])
    led(selection, first)
    selection.end()
    executed = replace(first, database=0).operation() + then.operation()
    log = Log([value_encode(0, 1, 0, 2, OPERATIONS, executed)], [1000])
    assert check_answers(list(possible(history)), log, Clocks()) is None


@pytest.mark.long
def test_transactions_end_in_other_databases_in_every_way() -> None:
    ends: Counter[str] = Counter()
    for seed in range(100):
        if len(ends) == 4:
            break
        # Under `open_loop`, a client's replica learns nearly every outcome. The other two plans leave some unknown.
        made = Simulation(seed, load_core("cython"), 4.0, draw=PLANS[("open_loop", "lossy", "restart")[seed % 3]])
        assert made.run().violation is None
        for request in made.history:
            if request.kind == Kind.EXEC and request.parts.then[0].kind == Kind.SELECT:
                if request.answered == FOREVER:
                    ends["refused" if request.failed else "unknown"] += 1
                else:
                    ends["null" if request.reply is None else "executed"] += 1
    assert ends.keys() == {"executed", "null", "refused", "unknown"}, ends
