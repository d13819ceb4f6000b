"""Reads go to a follower that is much nearer than the master, and back when that fails."""

import asyncio
import shutil
import time
from contextlib import ExitStack

import pytest
import redis
from bench.systems.distance import far_ports
from tests.kit.programs import run
from tests.kit.proxies import proxy_to

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client.near import READS
from fastpaxos_live.nearest import nearest
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, wait_until


@pytest.fixture(scope="module")
def place(tmp_path_factory):
    """Yield a cell, the follower that is near, and the addresses from there."""
    settings = {"redirect": "standalone"}  # so that a client keeps the addresses that it was given
    with ExitStack() as stack:
        cell = stack.enter_context(Cell(tmp_path_factory.mktemp("near"), lease=LONG_LEASE, settings=settings))
        master = cell.wait_ready()
        near, other = sorted({*cell.ids} - {master})
        ports = [*stack.enter_context(far_ports([cell.ports[master], cell.ports[other]], 5.0)), cell.ports[near]]
        yield cell, near, [f"{HOST}:{port}" for port in ports]


def reads_at(cell, replica):
    return cell.client(replica).info("commandstats").get("cmdstat_get", {}).get("calls", 0)


def go_near(cell, near, read):
    before = reads_at(cell, near)
    wait_until(lambda: [read() for _ in range(20)] and reads_at(cell, near) > before, "a read at the follower")


def test_only_a_follower_that_is_much_nearer_counts():
    assert nearest({"master": 0.002, "a": 0.0009, "b": 0.0002}, "master") == "b"
    assert nearest({"master": 0.002, "a": 0.0011}, "master") == "master"
    assert nearest({"master": 0.0003, "a": 0.0001}, "master") == "master"
    assert nearest({"a": 0.0001}, "master") == "master"


def test_near_reads_are_fresh_and_outlast_a_hang(place):
    cell, near, addresses = place
    with Client(*addresses, db=2) as client:
        go_near(cell, near, lambda: client.get("n"))
        assert [(client.incr("n"), client.get("n")) for _ in range(5)] == [(n, b"%d" % n) for n in range(1, 6)]
        with pytest.raises(redis.ResponseError, match="WRONGTYPE"):
            client.hget("n", "field")
        go_near(cell, near, lambda: client.get("n"))
        cell.pause(near)
        try:
            assert [client.get("n") for _ in range(5)] == [b"5"] * 5
        finally:
            cell.resume(near)


def test_a_follower_that_stalled_while_it_was_timed_is_timed_again(place):
    cell, near, addresses = place
    with Client(*addresses) as client:
        client.get("n")
        cell.pause(near)
        try:
            assert [client.get("n") for _ in range(READS + 1)] == [None] * (READS + 1)
        finally:
            cell.resume(near)
        go_near(cell, near, lambda: client.get("n"))


def test_tasks_read_near_with_the_rights_of_now(place):
    cell, near, addresses = place
    admin = cell.client(cell.master())
    admin.execute_command("ACL SETUSER reader on >pw ~* +get")
    with asyncio.Runner() as runner:
        client = AsyncClient(*addresses, username="reader", password="pw")
        go_near(cell, near, lambda: runner.run(client.get("none")))
        admin.execute_command("ACL SETUSER reader -get")
        with pytest.raises(redis.exceptions.NoPermissionError):
            runner.run(client.get("none"))
        runner.run(client.aclose())


@pytest.mark.long
def test_no_read_goes_to_another_history(tmp_path):
    """After `recover` of one replica, the other two go on as a cell of the generation before."""
    options = {"lease": LONG_LEASE, "settings": {"redirect": "standalone"}}
    with ExitStack() as stack:
        old = stack.enter_context(Cell(tmp_path / "old", **options))
        near, lone = sorted({*old.ids} - {master := old.master()})
        old.client(master).set("k", "old")
        old.wait_equal()
        old.stop(lone)
        new = Cell(tmp_path / "new", **options)
        stack.callback(new.kill)
        shutil.copytree(old.data(lone), new.data(lone))
        shutil.copy2(old.directory / "secret", new.directory / "secret")
        assert run("recover", new.data(lone), "--yes").returncode == 0
        new.start(lone)
        new.master()
        new.client(lone).set("k", "new")
        [far] = stack.enter_context(far_ports([new.ports[lone]], 2.0))
        addresses = f"{HOST}:{far}", f"{HOST}:{old.ports[near]}"
        client = stack.enter_context(Client(*addresses))
        proxied = connect(stack.enter_context(proxy_to(",".join(addresses))).port)
        until = time.monotonic() + 2.5  # each has timed its round trips by then
        while time.monotonic() < until:
            assert [client.get("k"), proxied.get("k")] == [b"new"] * 2


def test_a_near_connection_is_only_made_to_the_same_cell(place):
    cell, near, addresses = place
    with Client(*addresses) as client:
        go_near(cell, near, lambda: client.get("n"))
        client.replicas.state.near_cell = b"another.1"  # so it is as if another cell had got the follower's address
        cell.client(near).execute_command("CLIENT KILL TYPE normal")
        before = reads_at(cell, near)
        assert [client.get("n") for _ in range(5)] == [None] * 5 and reads_at(cell, near) == before
