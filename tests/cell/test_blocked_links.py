"""A follower is not ready while its link to the master drops its requests, and stays ready while the master is slow."""

import asyncio
import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from threading import Event

import pytest
import redis
from bench.systems.disks import Call, Disks, Fault
from tests.kit.programs import run
from tests.kit.sickness import causes, lead, lose_large_packets, lose_packets

from fastpaxos_live.server.peers.blockages import HALF_OPEN_POLLS, Blockages, loses_large_packets
from fastpaxos_live.service.readiness import BLOCKED
from fastpaxos_live.testing import HOST, Cell, wait_until

LARGE = bytes(4000)
WARNING = "passes only some traffic"
PATIENT = {"lease": {"replica_ms": 2000}, "limits": {"write_timeout_ms": 4000}}


def reason(cell, id):
    return cell.info(id).get("not_ready_reason") or ""


@contextmanager
def repeating(cell, id, *commands):
    """Send each command again and again on a connection of its own. Yield a list that gets the good replies."""
    is_over, replies = Event(), []

    def repeat(command):
        client = redis.Redis(HOST, cell.ports[id], socket_timeout=30, retry=None)
        while not is_over.is_set():
            with suppress(redis.RedisError):
                replies.append(bool(client.execute_command(*command)))

    with ThreadPoolExecutor(len(commands)) as pool:
        sending = [pool.submit(repeat, command) for command in commands]
        try:
            yield replies
        finally:
            is_over.set()
    for each in sending:
        each.result()


def test_a_probe_finds_no_fault_with_a_peer_that_reads_nothing_or_is_gone():
    with socket.create_server((HOST, 0)) as listener:
        endpoints = [(socket.AF_INET, listener.getsockname())]
        assert not asyncio.run(loses_large_packets(endpoints))
    assert not asyncio.run(loses_large_packets(endpoints))


def test_heartbeats_without_a_channel_for_requests_are_a_blocked_link():
    blockages = Blockages(None)
    with socket.create_server((HOST, 0)) as listener, socket.create_connection(listener.getsockname()) as channel:
        with listener.accept()[0] as master:
            master.send(b"heartbeat")
            blockages.add(3, 0, channel.fileno())
            assert [blockages.poll() for _ in range(HALF_OPEN_POLLS)][-2:] == [(), (3,)]
            blockages.add(3, 1, channel.fileno())
            assert blockages.poll() == ()


@pytest.mark.long
@pytest.mark.parametrize("lost", ["requests", "replies"])
def test_a_follower_is_not_ready_while_large_packets_are_lost(tmp_path, lost):
    master, follower = (3, 1) if lost == "requests" else (1, 3)  # r3 gets no large packet
    with Cell(tmp_path, **PATIENT) as cell:
        cell.client(lead(cell, master)).set("large", LARGE)
        cell.wait_equal()
        lose_large_packets(cell, 1400)
        with repeating(cell, follower, ("SET", "k", LARGE) if lost == "requests" else ("GET", "large")):
            wait_until(lambda: reason(cell, follower) == BLOCKED, "the verdict")
        # Without large requests the verdict stands, and its probes hold up no small ones.
        wait_until(lambda: causes(cell, master) == {"local", "lossy_link"}, "the cause")
        client = cell.client(follower)
        client.set("timer", 1, ex=10)
        wait_until(lambda: reason(cell, follower) != BLOCKED or not client.exists("timer"), "some probes")
        assert reason(cell, follower) == BLOCKED and not reason(cell, 2)
        done = run("doctor", cell.addresses())
        assert done.returncode and f"r{follower} is not ready" in done.stdout and "MTU" in done.stdout
        lose_large_packets(cell, 1 << 20)
        wait_until(lambda: not reason(cell, follower), "its end, without any request")
        assert client.set("k", LARGE) and client.get("large") == LARGE
        assert "no connection to a peer" not in cell.log(3).read_text().partition("master elected")[2]


def check_unblocked(cell, id, *commands):
    """Keep up a load for longer than a verdict takes. Return its good replies."""
    with repeating(cell, id, *commands) as replies:
        until = cell.info(id)["uptime_in_seconds"] + 15
        wait_until(lambda: reason(cell, id) == BLOCKED or cell.info(id)["uptime_in_seconds"] > until, "15 s")
    assert not any(WARNING in cell.log(each).read_text() for each in cell.ids)
    return replies


LOADS = {
    "small requests": [("INCR", "k")] * 32,
    "large requests": [("SET", "k", bytes(8 << 20)), ("GET", "k")] * 4,
    "long scripts": [("EVAL", "while true do end", 0), ("SET", "k", bytes(8 << 20))],
    "CLIENT PAUSE": [("CLIENT", "PAUSE", 9000, "WRITE"), ("SET", "k", bytes(8 << 20))],
    "blocking commands": [("BLPOP", "list", 9), ("WAIT", 5, 9000)],
}


@pytest.mark.long
@pytest.mark.parametrize("load", LOADS)
def test_load_blocks_no_link(tmp_path, load):
    with Cell(tmp_path, fsync="never", lease=PATIENT["lease"]) as cell:
        lead(cell, 3)
        check_unblocked(cell, 1, *LOADS[load])


@pytest.mark.long
def test_a_master_with_slow_syncs_blocks_no_link(tmp_path):
    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", env=disks.env, lease={"replica_ms": 5000}, limits={"write_timeout_ms": 1000}) as cell:
        cell.wait_counting()
        follower = cell.master() % 3 + 1
        disks.strike(Fault("*", Call.SYNC, delay_ms=1500))
        check_unblocked(cell, follower, *[("SET", "k", bytes(1 << 20))] * 8)


@pytest.mark.long
def test_a_paused_master_blocks_no_link(tmp_path):
    with Cell(tmp_path, fsync="never", lease={"replica_ms": 15_000}) as cell:
        master = cell.wait_ready()
        follower = master % 3 + 1
        wait_until(lambda: not reason(cell, follower), "a ready follower")
        cell.pause(master)
        until = cell.info(follower)["uptime_in_seconds"] + 15
        with repeating(cell, follower, *[("SET", "k", bytes(8 << 20))] * 4):
            wait_until(lambda: reason(cell, follower) or cell.info(follower)["uptime_in_seconds"] > until, "15 s")
            said = reason(cell, follower)
            cell.resume(master)
        assert said in ("", "no master") and WARNING not in cell.log(follower).read_text()


@pytest.mark.long
def test_a_link_that_is_slow_for_its_losses_is_not_blocked(tmp_path):
    with Cell(tmp_path, fsync="never", **PATIENT) as cell:
        lead(cell, 3)
        lose_packets(cell, 0.1)
        assert check_unblocked(cell, 1, *[("SET", "k", bytes(100_000))] * 4)
