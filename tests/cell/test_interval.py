"""Under `fsync = "interval:MS"` writes go on beside a sync, but a slow disk does not widen the possible loss."""

import errno
import os
import signal
import time

import pytest
import redis
from bench.systems.disks import FOREVER_MS, LOGS, Call, Disks, Fault

from fastpaxos_live.testing import Cell, Connection, wait_until

HANGS = Fault(LOGS, Call.SYNC, delay_ms=FOREVER_MS)
IMPATIENT = {"write_timeout_ms": 500}


@pytest.fixture
def disks(tmp_path):
    return Disks(tmp_path, 1)


def cell_with(tmp_path, disks, interval_ms, **options):
    return Cell(tmp_path / "cell", 1, fsync=f"interval:{interval_ms}", env=disks.env, **options)


def begin_sync(link, disks, fault):
    """Write until a sync has met the fault."""
    disks.strike(fault)
    assert link.ask(b"SET", b"k", b"first") == b"+OK"
    wait_until(lambda: disks.struck(1), "a sync")


def test_writes_go_on_while_a_sync_hangs(tmp_path, disks):
    with cell_with(tmp_path, disks, 3000) as cell, Connection(cell.ports[1]) as link:
        begin_sync(link, disks, HANGS)
        assert link.ask(b"SET", b"k", b"second") == b"+OK"
        disks.release()


@pytest.mark.parametrize("core", ["cython", "python"])
def test_no_write_is_confirmed_while_an_unsynced_one_is_an_interval_old(tmp_path, disks, core):
    with cell_with(tmp_path, disks, 100, core=core, limits=IMPATIENT) as cell, Connection(cell.ports[1]) as link:
        disks.strike(HANGS)
        with Connection(cell.ports[1]) as first:  # the sync of an earlier write may hang before this one is confirmed
            first.ask(b"SET", b"k", b"first")
        wait_until(lambda: disks.struck(1), "a sync")
        time.sleep(0.1)  # the age itself is the condition
        assert link.ask(b"SET", b"k", b"second").startswith((b"-UNKNOWN", b"-TRYAGAIN"))
        wait_until(lambda: cell.info(1)["disk_stalled_ms"], "a stalled disk")
        disks.release()
        wait_until(lambda: cell.client(1).set("k", "third"), "a write")


@pytest.mark.parametrize("core", ["cython", "python"])
def test_waitaof_waits_for_the_sync(tmp_path, disks, core):
    with cell_with(tmp_path, disks, 2000, core=core) as cell, cell.client(1) as client:
        disks.strike(HANGS)
        client.set("k", "first")
        wait_until(lambda: disks.struck(1), "a sync")
        assert client.waitaof(1, 0, 50) == [0, 0]
        disks.release()
        assert client.waitaof(1, 0, 0) == [1, 0]


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", ["cython", "python"])
def test_waitaof_counts_the_syncs_of_followers_through_a_failover(tmp_path, core):
    with Cell(tmp_path, 3, fsync="interval:100", core=core) as cell:
        for followers in 2, 1:
            for i in cell.running():
                with cell.client(i) as client:
                    wait_until(lambda: client.incr("n"), "a write")
                    assert client.waitaof(1, followers, 0) == [1, followers]
            cell.kill(cell.master())


def test_the_end_of_a_trial_confirms_no_write_before_its_sync(tmp_path, disks):
    with Cell(tmp_path / "cell", 1, env=disks.env) as cell, cell.client(1) as client:
        client.execute_command("FPL.CONFIG", "TRY", 2, "fsync", "never")
        wait_until(lambda: cell.info(1)["fsync"] == "never", "the relaxed policy")
        disks.strike(HANGS)
        client.set("k", "unsynced")
        wait_until(lambda: client.config_get("appendfsync") == {"appendfsync": "always"}, "the end of the trial")
        assert client.waitaof(1, 0, 50) == [0, 0]
        disks.release()
        assert client.waitaof(1, 0, 0) == [1, 0]


def test_a_failed_sync_ends_an_idle_replica(tmp_path, disks):
    with cell_with(tmp_path, disks, 200) as cell, Connection(cell.ports[1]) as link:
        client = cell.client(1)  # the sync of the cell's first entries must not fail before the write is confirmed
        assert client.set("k", "earlier") and client.waitaof(1, 0, 0) == [1, 0]
        begin_sync(link, disks, Fault(LOGS, Call.SYNC, errno.EIO))
        assert cell.wait_end(1) != 0 and "fdatasync of the log failed" in cell.log(1).read_text()


@pytest.mark.long(but=1)
@pytest.mark.parametrize("policy", ["always", "interval:1"])
def test_a_change_of_the_policy_waits_for_the_sync_under_way(tmp_path, disks, policy):
    with cell_with(tmp_path, disks, 2000, limits=IMPATIENT) as cell, Connection(cell.ports[1]) as link:
        begin_sync(link, disks, HANGS)
        reply = link.ask(b"FPL.CONFIG", b"SET", b"fsync", policy.encode())
        assert reply.startswith(b"-UNKNOWN") or policy != "always"
        with pytest.raises(redis.ResponseError, match="UNKNOWN|nothing was done"):
            for number in range(100):
                cell.client(1).set("k", number)
        assert disks.struck(1) == 1, "two syncs of one file must never run together"
        disks.release()
        wait_until(lambda: cell.info(1)["fsync"] == policy, "the new policy")


@pytest.mark.long(but=1)
@pytest.mark.parametrize("interval_ms", [1, 30])
def test_slow_syncs_of_tiny_files_leave_a_whole_log(tmp_path, disks, interval_ms):
    with cell_with(tmp_path, disks, interval_ms, limits={"segment_bytes": 1 << 16}) as cell:
        disks.strike(Fault(LOGS, Call.SYNC, delay_ms=5))
        with cell.client(1) as client:
            for number in range(100):
                client.set(number, bytes([number]) * 20_000)
        assert cell.stop(1) == 0
        disks.release()
        cell.start(1)
        assert cell.client(cell.wait_ready()).mget(range(100)) == [bytes([n]) * 20_000 for n in range(100)]


def test_a_write_during_a_sync_gets_a_sync_of_its_own(tmp_path, disks):
    with cell_with(tmp_path, disks, 2000) as cell, Connection(cell.ports[1]) as link:
        begin_sync(link, disks, HANGS)
        assert link.ask(b"SET", b"k", b"second") == b"+OK"
        disks.strike(Fault(LOGS, Call.SYNC))  # the first one ends
        assert wait_until(lambda: disks.struck(1), "the next sync") == 1


@pytest.mark.long
def test_a_stop_keeps_the_group_that_waits_for_an_old_sync(tmp_path, disks):
    with cell_with(tmp_path, disks, 1000, limits=IMPATIENT) as cell, Connection(cell.ports[1]) as link:
        begin_sync(link, disks, HANGS)
        time.sleep(0.5)  # the age itself is the condition
        assert link.ask(b"SET", b"k", b"held").startswith(b"-UNKNOWN")
        os.kill(cell.pid(1), signal.SIGTERM)
        assert link.is_closed()
        disks.release()
        assert cell.wait_end(1) == 0
        cell.start(1)
        assert cell.client(cell.wait_ready()).get("k") == b"held"


@pytest.mark.long
def test_no_promise_is_confirmed_beside_a_sync_that_will_fail(tmp_path):
    disks = Disks(tmp_path, 3)
    with Cell(tmp_path / "cell", fsync="interval:8000", env=disks.env) as cell:
        master = cell.master()
        sick, healthy = (id for id in cell.ids if id != master)
        disks.strike(HANGS._replace(error=errno.EIO), sick)
        assert cell.client(master).set("k", "v")
        wait_until(lambda: disks.struck(sick), "a sync")
        cell.kill(master)
        wait_until(lambda: cell.info(sick)["disk_stalled_ms"], "a promise that waits")
        assert disks.struck(sick) == 1, "a second sync of that file could succeed falsely"
        disks.release()
        assert cell.wait_end(sick) != 0 and cell.info(healthy)["role"] != "master"
