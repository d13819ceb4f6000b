"""The log of rows: a replica's record of the rows it takes, on both cores, and the server's log of it."""

import asyncio
import logging

import pytest
from tests.kit.hand import LEASE_US, config

from fastpaxos_live.cores import load_core
from fastpaxos_live.interfaces import Replica
from fastpaxos_live.server import logging as rows
from fastpaxos_live.server.logging import RowLog
from fastpaxos_live.spec.limits import TRANSITIONS_MAX

START_US = 1_000_000
# The changes at a start.
STARTED = {
    "acceptor.silent_until": (0, START_US + LEASE_US), "acceptor.lease_stored": (0, LEASE_US),
    "acceptor.longest": (0, LEASE_US),
}  # fmt: skip


@pytest.fixture
def replica(core: str) -> Replica:
    """Return the only replica of a cell."""
    return load_core(core).Replica(config(1, 1, beat_us=50_000))


def test_nothing_is_noted_unless_asked(replica: Replica) -> None:
    replica.start(START_US, 1)
    assert replica.drain_rows() == []
    replica.trace_rows(True)
    replica.turn(START_US + LEASE_US, 1)
    assert replica.drain_rows() != []
    assert replica.drain_rows() == []
    replica.turn(START_US + 2 * LEASE_US, 1)
    replica.trace_rows(False)
    assert replica.drain_rows() == []


def test_a_row_with_what_it_changed(replica: Replica) -> None:
    replica.trace_rows(True)
    replica.start(START_US, 1)
    first, second, *_ = replica.drain_rows()
    assert first == (START_US, "acceptor.start", "Start", STARTED)
    assert second[:3] == (START_US, "election.begin", "Start")
    assert second[3].keys() == {"election.pause"}
    replica.turn(START_US + LEASE_US, 1)
    assert replica.drain_rows()[0] == (
        START_US + LEASE_US, "acceptor.end_silence", "Tick", {"acceptor.state": (0, 1)}
    )  # fmt: skip


def test_the_oldest_are_forgotten(replica: Replica) -> None:
    replica.start(START_US, 1)
    now = START_US
    while not replica.status()["serving"]:
        now += LEASE_US
        replica.turn(now, 1)
        if group := replica.drain_disk():
            replica.durable(group[0] + len(group[1]))
    replica.trace_rows(True)
    for _ in range(TRANSITIONS_MAX + 10):
        now += 50_000
        replica.turn(now, 1)
    noted = replica.drain_rows()
    assert len(noted) == TRANSITIONS_MAX
    assert noted[-1][0] == now
    assert noted[0][0] > START_US + 10 * 50_000


@pytest.mark.parametrize("debug", [True, False])
def test_the_server_logs_rows_at_debug_only(
    replica: Replica, caplog: pytest.LogCaptureFixture, debug: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    logged: list[dict] = []

    class Log:
        def debug(self, event: str, **fields: object) -> None:
            logged.append({"event": event, **fields})

    monkeypatch.setattr(rows, "log", Log())
    caplog.set_level(logging.DEBUG if debug else logging.INFO)
    loop = asyncio.new_event_loop()
    row_log = RowLog(loop, replica)
    row_log.start()
    replica.start(START_US, 1)
    loop.run_until_complete(asyncio.sleep(0.1))
    first = {"boot_us": START_US, "row": "acceptor.start", "message": "Start"}
    assert logged[:1] == ([{"event": "row", **first, "changed": STARTED}] if debug else [])
    replica.turn(START_US + LEASE_US, 1)
    row_log.stop()
    assert len(logged) > 1 if debug else not logged
    loop.close()
