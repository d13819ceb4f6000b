"""Real clients of a proxy, while its master dies, hangs or hands over."""

import errno
import os
import signal
import threading
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from itertools import count

import pytest
import redis
from bench.systems.disks import Call, Disks, Fault
from redis.backoff import NoBackoff
from redis.retry import Retry
from tests.kit.programs import assert_one_line, run
from tests.kit.proxies import Connection, Wire, proxy_to

from fastpaxos_live.testing import HOST, WAIT_S, Cell, free_ports, request, wait_until


def plain(port, **options):
    return redis.Redis(HOST, port, socket_timeout=WAIT_S, retry=Retry(NoBackoff(), 0), **options)


def answers(port):
    with Connection(port) as connection:
        return connection.ask(b"PING") == b"+PONG\r\n"


def strike(cell, fault):
    old = cell.master()
    if fault == "hand-over":
        cell.client(old).execute_command("FAILOVER")
    else:
        (cell.kill if fault == "kill" else cell.pause)(old)
    others = [number for number in cell.members() if number != old]
    wait_until(lambda: any(cell.info(number)["replica_role"] == "master" for number in others), "the next master")
    if fault != "hand-over":
        (cell.start if fault == "kill" else cell.resume)(old)
    cell.wait_counting()


@pytest.mark.parametrize(
    "settings",
    [
        {},
        pytest.param({"reads": "lease"}, marks=pytest.mark.long),
        pytest.param({"core": "python"}, marks=pytest.mark.long),
        pytest.param({"password": "secret", "tls": True}, marks=pytest.mark.long),
    ],
    ids=str,
)
def test_no_client_notices(tmp_path, settings):
    stop, env, options, login = threading.Event(), {}, [], {}

    def write(client):
        for number in count(1):
            with client.pipeline() as pipeline:
                assert pipeline.incr("a").publish("news", number).execute()[0] == number
            assert client.incr("b") == number and client.rpush("jobs", number)
            if stop.is_set():
                return client.rpush("jobs", 0) and client.publish("news", 0) and number

    def work(client):
        return [*iter(lambda: int(client.blpop("jobs")[1]), 0)]

    def hear(subscriber):
        return [*iter(lambda: int(subscriber.get_message(timeout=WAIT_S)["data"]), 0)]

    with Cell(tmp_path, **settings) as cell:
        if settings.get("tls"):
            tls = cell.tls_dir
            env, login = {"FASTPAXOS_PASSWORD": "secret"}, {"username": "app", "password": "own"}
            options = ["--tls-dir", tls, "--tls-cert", tls / "replica-r1.crt", "--tls-key", tls / "replica-r1.key"]
            login |= {"ssl": True, "ssl_ca_certs": str(tls / "ca.crt")}
            rights = "on >own ~a ~b ~jobs &news +@read +@write +@pubsub +@transaction +@connection"
            cell.client(cell.master()).execute_command("ACL", "SETUSER", "app", *rights.split())
        follower = f"{HOST}:{cell.ports[cell.master() % 3 + 1]}"
        with proxy_to(follower, *options, env=env) as proxy, ThreadPoolExecutor() as threads:
            subscribers = [plain(proxy.port, protocol=resp, **login).pubsub() for resp in (2, 3)]
            for subscriber in subscribers:
                subscriber.subscribe("news")
                assert subscriber.get_message(timeout=WAIT_S)["type"] == "subscribe"
            written = threads.submit(write, plain(proxy.port, **login))
            results = [
                threads.submit(work, plain(proxy.port, **login)),
                *(threads.submit(hear, s) for s in subscribers),
            ]
            try:
                for fault in "kill", "hand-over", "hang":
                    strike(cell, fault)
            finally:
                stop.set()
            numbers = [*range(1, written.result() + 1)]
            assert [result.result() for result in results] == [numbers] * 3


@pytest.mark.long
def test_a_request_leaves_a_master_that_hangs(tmp_path):
    with Cell(tmp_path) as cell, proxy_to(cell.addresses()) as proxy, ThreadPoolExecutor() as threads:
        client = plain(proxy.port)
        assert client.incr("n") == 1
        cell.pause(old := cell.master())
        try:
            wait_until((second := threads.submit(client.incr, "n")).done, "the reply", 20)
        finally:
            cell.resume(old)
        assert second.result() == 2


@pytest.mark.long
def test_waits_caches_and_the_messages_of_others_outlast_a_kill(tmp_path):
    metrics = free_ports(1)[0]
    with Cell(tmp_path) as cell, proxy_to(cell.addresses(), "--metrics", f"{HOST}:{metrics}") as proxy:
        with Connection(proxy.port) as reader, Connection(proxy.port) as cache, Connection(proxy.port) as subscriber:
            cache.ask(b"HELLO", b"3")
            assert cache.ask(b"CLIENT", b"TRACKING", b"ON") == b"+OK\r\n" and cache.ask(b"GET", b"key") == b"_\r\n"
            subscriber.ask(b"PSUBSCRIBE", b"n*")
            reader.send(request(b"XREAD", b"BLOCK", b"0", b"STREAMS", b"s", b"$"))
            wait_until(lambda: cell.info(cell.master())["blocked_clients"], "the wait")
            os.kill(proxy.pid, signal.SIGSTOP)
            cell.kill(cell.master())
            direct = cell.client(cell.master())
            direct.xadd("s", {"f": "meanwhile"})
            direct.publish("news", "meanwhile")
            os.kill(proxy.pid, signal.SIGCONT)
            assert b"meanwhile" in reader.reply() and b"meanwhile" in subscriber.reply()
            assert cache.reply() == b">2\r\n$10\r\ninvalidate\r\n_\r\n"
        assert b"fastpaxos_proxy_moves_total 1.0" in urllib.request.urlopen(f"http://{HOST}:{metrics}/metrics").read()


@pytest.mark.parametrize("end", [Cell.kill, pytest.param(Cell.stop, marks=pytest.mark.long)])
def test_a_subscriber_that_has_moved_counts_once(tmp_path, end):
    """Socket.IO waits for as many servers as NUMSUB counts."""
    with Cell(tmp_path) as cell, proxy_to(cell.addresses()) as proxy, Connection(proxy.port) as subscriber:
        subscriber.ask(b"SUBSCRIBE", b"c")
        others = {*cell.members()} - {old := cell.master()}
        wait_until(lambda: all(cell.client(one).pubsub_numsub("c") == [(b"c", 1)] for one in others), "the reports")
        end(cell, old)
        wait_until(lambda: all("peer has died" in cell.log(one).read_text() for one in others), "the token")
        with plain(proxy.port) as client:
            client.publish("c", "moved")
            assert b"moved" in subscriber.reply()
            assert client.pubsub_numsub("c") == [(b"c", 1)] and client.publish("c", "again") == 1


@pytest.mark.long
def test_without_a_master_nothing_of_a_transaction_or_behind_a_select_runs(tmp_path):
    with Cell(tmp_path, 1) as cell, proxy_to(cell.addresses(), "--wait", "1") as proxy:
        with Connection(proxy.port) as queued, Connection(proxy.port) as selecting:
            assert queued.ask(b"MULTI") == b"+OK\r\n"
            cell.kill(1)
            assert queued.ask(b"INCR", b"n").startswith((b"-CLUSTERDOWN", b"-UNKNOWN")) and queued.is_closed()
            selecting.send(request(b"SELECT", b"1") + request(b"INCR", b"n"))
            assert selecting.reply().startswith(b"-CLUSTERDOWN") and selecting.is_closed()
            with Connection(proxy.port) as leaving:
                leaving.send(request(b"INCR", b"n"))
            cell.start(1)
            wait_until(lambda: answers(proxy.port), "the master")
            assert plain(proxy.port).incr("n") == 1


def test_a_stop_answers_what_has_come_and_removes_the_socket(alone, tmp_path):
    with proxy_to(alone.addresses(), "--socket", tmp_path / "s") as proxy, Connection(proxy.port) as waiting:
        assert redis.Redis(unix_socket_path=str(tmp_path / "s")).set("stop", 1)
        waiting.send(request(b"BLPOP", b"never", b"0"))
        wait_until(lambda: alone.info(1)["blocked_clients"], "the wait")
        proxy.terminate()
        assert waiting.is_closed() and proxy.wait(WAIT_S) == 0
    assert not (tmp_path / "s").exists()


@pytest.mark.long
def test_refusals_at_the_start(alone, proxy, tmp_path, monkeypatch):
    port = free_ports(1)[0]
    assert_one_line(run("proxy", alone.addresses(), "--port", proxy.port), 1, "in use")
    assert_one_line(run("proxy", alone.addresses(), "--bind", "0.0.0.0"), 2, "--tls-cert")
    assert_one_line(run("proxy", alone.addresses(), "--tls-cert", tmp_path / "none"), 2, "No such file")
    with Cell(tmp_path / "locked", 1, password="secret") as cell:
        for code, password in ("NOAUTH", ""), ("WRONGPASS", "another"):
            monkeypatch.setenv("FASTPAXOS_PASSWORD", password)
            done = run("proxy", cell.addresses(), "--port", port)
            last = done.stderr.splitlines()[-1]
            assert done.returncode == 1 and f"refuses the proxy: {code}" in last and "FASTPAXOS_PASSWORD" in last


@pytest.mark.long
def test_a_full_disk_leaves_no_write_in_doubt(tmp_path):
    disks = Disks(tmp_path, 1)
    with Cell(tmp_path / "cell", 1, limits={"segment_bytes": 1 << 17}, env=disks.env) as cell:
        with closing(wire := Wire(cell.ports[1])), proxy_to(wire.address) as proxy:
            client = plain(proxy.port)
            disks.strike(Fault("*.new", Call.WRITE, errno.ENOSPC))
            with pytest.raises(redis.ResponseError, match="disk full"):
                for number in count():
                    client.set(number, bytes(1000))
            for number, direction in enumerate(["up", "down"]):
                wire.budgets[direction] = 0
                assert client.delete(number) == 1 and not wire.budgets
            wire.budgets["down"] = 0
            with pytest.raises(redis.ResponseError, match="disk full"):
                client.set("more", bytes(1000))
