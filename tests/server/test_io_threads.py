"""Clients whose sockets move to I/O threads. `make tsan` runs all tests of the edge in that way."""

import os
import re
import select
import signal
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Event
from types import SimpleNamespace

import pytest
import redis

from fastpaxos_live.ops.health.checks import diagnosis
from fastpaxos_live.ops.health.report import report
from fastpaxos_live.ops.remote.query import Asker, Survey
from fastpaxos_live.server import processors
from fastpaxos_live.server.processors import Load, ThreadUse, suggestion
from fastpaxos_live.server.sockets import raise_file_limit
from fastpaxos_live.service.system import IoThreads
from fastpaxos_live.testing import LONG_LEASE, WAIT_S, Cell, Closed, Connection, listens, request, wait_until

SHAKEN = {"FPL_LEND_ALWAYS": "1"}
# The variables of a replica that makes its calls on clients' sockets in that way.
WAYS = {"threads": SHAKEN, "ring": {"FPL_RING_ALWAYS": "1"}, "singly": {"FASTPAXOS_IO_URING": "false"}}


@pytest.fixture(scope="module", params=["tcp", pytest.param("tls", marks=pytest.mark.long)])
def cell(request, tmp_path_factory):
    env = dict.fromkeys((1, 2, 3), SHAKEN)
    with Cell(tmp_path_factory.mktemp("threads"), env=env, tls=request.param == "tls", lease=LONG_LEASE) as cell:
        yield cell


def lent(cell, id):
    info = cell.info(id)
    return info["io_threaded_reads_processed"], info["io_threaded_writes_processed"]


def test_each_client_gets_its_own_replies_amid_kills_and_reconnects(cell):
    def talk(number):
        name, answered = b"%d" % number * (1 + 700 * number), 0
        while answered < 100:
            with cell.client(1 + number % 3) as client, suppress(redis.ConnectionError):
                for _ in range(10):
                    assert client.pipeline(transaction=False).echo(name).get("none").execute() == [name, None]
                    answered += 1

    def kill():
        while not is_done.wait(0.01):
            for id in cell.ids:
                with cell.client(id) as client, suppress(redis.ConnectionError):  # the last kill may reach it late
                    client.client_kill_filter(_type="normal")

    is_done = Event()
    with ThreadPoolExecutor(13) as pool:
        killer = pool.submit(kill)
        try:
            list(pool.map(talk, range(12)))
        finally:
            is_done.set()
        killer.result()
    assert all(min(lent(cell, id)) > 0 for id in cell.ids)


def test_long_values_pass_between_lent_calls(cell):
    value = os.urandom(15 << 20)
    with cell.client(cell.master()) as client:
        pipeline = client.pipeline(transaction=False).ping().set("long", value).ping().get("long").delete("long")
        assert pipeline.execute() == [True, True, True, value, 1]


@pytest.fixture(params=["threads", pytest.param("ring", marks=pytest.mark.long)])
def single(request, tmp_path):
    with Cell(tmp_path, 1, env={1: WAYS[request.param]}) as cell:
        yield cell


def fill_the_kernel(cell, link, value):
    """Ask for one short reply at a time, until a thread or the ring has left a rest. Return their number."""
    cell.client(1).set("k", value)
    for count in range(1, 10_000):
        link.send(request(b"GET", b"k"))
        wait_until(lambda count=count: cell.info(1)["keyspace_hits"] == count, "the read")
        if any(int(client["omem"]) > len(value) for client in cell.client(1).client_list()):
            return count
    raise AssertionError("the kernel takes everything")


@pytest.mark.long
def test_what_the_kernel_refuses_keeps_its_order_and_leaves_before_the_end(single):
    value = os.urandom(8000).hex().encode()
    with Connection(single.ports[1], receive_buffer=4096) as link:
        count = fill_the_kernel(single, link, value)
        link.send(request(b"QUIT"))
        assert [link.reply() for _ in range(count + 1)] == [value] * count + [b"+OK"]
        assert link.is_closed()


def test_what_the_kernel_refuses_counts_as_the_memory_of_its_client(single):
    admin, value = single.client(1), b"v" * 16_000
    admin.set("k", value)
    counted = []
    with Connection(single.ports[1], receive_buffer=4096) as link:
        for count in range(1, 10_000):
            link.send(request(b"GET", b"k"))
            wait_until(lambda count=count: admin.info()["keyspace_hits"] == count, "the read")
            if any(int(client["omem"]) for client in admin.client_list()):
                break
            counted.append(admin.info("memory")["mem_clients_normal"])
        # The kernel takes no more, so these replies stay where they are.
        outputs = sum(int(client["omem"]) for client in admin.client_list())
        wait_until(lambda: admin.info("memory")["mem_clients_normal"] > counted[0] + outputs, "the count of the rest")


@pytest.mark.long
@pytest.mark.parametrize("is_shaken", [False, True])
def test_a_thousand_clients_that_never_read_stay_within_the_limit(tmp_path, is_shaken):
    limit, margin = 8 << 20, 24 << 20  # for two mailboxes of each thread, the connections and the heap's holes

    def resident():
        return int(re.search(r"RssAnon:\s+(\d+)", Path(f"/proc/{cell.pid(1)}/status").read_text())[1]) << 10

    raise_file_limit(1100)
    limits = {"io_threads": 2, "clients_bytes_max": limit}
    with Cell(tmp_path, 1, limits=limits, env={1: SHAKEN if is_shaken else {}}) as cell, ExitStack() as stack:
        admin = cell.client(1)
        admin.set("k", b"v" * 15_000)
        links = {stack.enter_context(Connection(cell.ports[1], receive_buffer=4096)) for _ in range(1000)}
        before = most = resident()
        while len(links) > 100:
            for link in list(links):
                try:
                    link.send(request(b"GET", b"k"))
                except OSError:
                    links.remove(link)
            wait_until(lambda: admin.info("memory")["mem_clients_normal"] <= limit, "the end of a round's replies")
            most = max(most, resident())
        assert min(lent(cell, 1)) > 1000 and most - before < limit + margin


def test_a_stop_answers_each_write_that_it_has_done(single):
    def count(link):
        done = 0
        with suppress(Closed, OSError):
            while link.ask(b"INCR", b"n").startswith(b":"):
                done += 1
        return done

    with ExitStack() as stack, ThreadPoolExecutor(10) as pool:
        counts = pool.map(count, [stack.enter_context(Connection(single.ports[1])) for _ in range(10)])
        wait_until(lambda: int(single.client(1).get("n") or 0) > 200, "some writes")
        assert single.stop(1) == 0
        answered = sum(counts)
    single.start(1)
    assert int(single.client(single.wait_ready()).get("n")) == answered


def test_the_end_of_the_input_follows_its_requests_and_ends_a_blocked_client(single):
    with Connection(single.ports[1]) as link:
        link.send(request(b"SET", b"k", b"v") + request(b"BLPOP", b"jobs", b"0"))
        link.socket.shutdown(socket.SHUT_WR)
        assert link.reply() == b"+OK"
        wait_until(lambda: single.info(1)["blocked_clients"] == 0, "the end of the waiter")
    assert single.client(1).pipeline(transaction=False).rpush("jobs", 1).llen("jobs").execute() == [1, 1]


def on_the_loop(cell):
    """Return a connection whose calls are never lent."""
    link = Connection(cell.ports[1])
    assert link.ask(b"CLIENT", b"TRACKING", b"ON") == b"+OK"
    return link


def test_a_blocked_client_that_has_hung_up_takes_no_element(single):
    with on_the_loop(single) as producer:
        for _ in range(30):
            with Connection(single.ports[1]) as worker:
                worker.send(request(b"PING") + request(b"BLPOP", b"jobs", b"0"))
                assert worker.reply() == b"+PONG"
            assert [producer.ask(b"RPUSH", b"jobs", b"x"), producer.ask(b"DEL", b"jobs")] == [b":1", b":1"]


def test_no_invalidation_for_the_target_of_a_redirect_is_lent(single):
    with Connection(single.ports[1]) as target, Connection(single.ports[1]) as cache:
        id = target.ask(b"CLIENT", b"ID")[1:]
        target.send(request(b"HELLO", b"3"))
        target.socket.recv(1 << 16)
        assert cache.ask(b"CLIENT", b"TRACKING", b"ON", b"REDIRECT", id) == b"+OK"
        counts = []
        for _ in range(30):
            cache.ask(b"GET", b"k")
            cache.ask(b"SET", b"k", b"1")
            assert b"invalidate" in target.socket.recv(1 << 16)
            counts += re.findall(rb"io_threaded_writes_processed:(\d+)", cache.ask(b"INFO", b"cpu"))
        assert int(counts[-1]) - int(counts[0]) <= 2, "only the replies from before the tracking may return late"


@pytest.mark.skipif(processors.processors() < 2 or "FPL_LEND_ALWAYS" in os.environ, reason="needs the real choice")
def test_config_set_lends_the_sockets_of_many_clients_and_none_of_a_lone_one(tmp_path):
    def burst():
        os.kill(cell.pid(1), signal.SIGSTOP)
        for link in links:
            link.send(request(b"PING"))
        os.kill(cell.pid(1), signal.SIGCONT)
        assert all(link.reply() == b"+PONG" for link in links)

    with Cell(tmp_path, 1) as cell, ExitStack() as stack:
        client = cell.client(1)
        assert client.config_set("io-threads", 128) and client.info()["io_threads"] == processors.processors()
        assert all(client.ping() for _ in range(50)) and lent(cell, 1) == (0, 0)
        links = [stack.enter_context(Connection(cell.ports[1])) for _ in range(40)]
        assert all(link.ask(b"PING") == b"+PONG" for link in links)
        burst()
        wait_until(lambda: min(lent(cell, 1)) > 0, "calls of the thread")

        def is_served_by_the_loop():
            before = lent(cell, 1)
            return links[0].ask(b"PING") == b"+PONG" and lent(cell, 1) == before

        wait_until(is_served_by_the_loop, "the return of a lone client's socket")
        burst()
        assert "io-1\n" in [path.read_text() for path in Path(f"/proc/{cell.pid(1)}/task").glob("*/comm")]
        assert client.config_set("io-threads", 1)
        burst()  # some sockets may still be on their way back
        before = lent(cell, 1)
        burst()
        assert lent(cell, 1) == before


@pytest.mark.parametrize(
    ("own", "files", "count"),
    [
        ("0::/a/b", {"a/cpu.max": "250000 100000", "a/b/cpu.max": "max 100000"}, 2),
        ("0::/", {"cpu.max": "50000 100000"}, 1),
        ("3:cpu,cpuacct:/a", {"cpu/a/cpu.cfs_quota_us": "300000", "cpu/a/cpu.cfs_period_us": "100000"}, 3),
        ("3:cpu,cpuacct:/", {"cpu/cpu.cfs_quota_us": "-1", "cpu/cpu.cfs_period_us": "100000"}, 8),
    ],
)
def test_a_quota_caps_the_threads(tmp_path, monkeypatch, own, files, count):
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)))
    for name, text in (files | {"own": own}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    assert processors.processors(tmp_path, tmp_path / "own") == count


def test_threads_are_suggested_only_for_a_saturated_loop_that_sends_beside_idle_cores(single):
    busy = Load(wall=5, loop=4.9, sending=2, idle=11)
    assert suggestion(busy, 1, 8) == 3 and suggestion(busy, 1, 2) == 2 and suggestion(busy, 4, 8) == 0
    assert not any(suggestion(busy._replace(**less), 1, 8) for less in ({"loop": 4}, {"sending": 0.5}, {"idle": 4}))

    name, members, [info] = Survey(Asker(), single.addresses()).ask()
    checks = diagnosis(report(name, members, [info | {"io_threads_suggested": 3}]))["checks"]
    [check] = (check for check in checks if check["name"] == "processors")
    assert check["result"] == "note" and "CONFIG SET io-threads 3" in check["findings"][0]["text"]


@pytest.mark.long
def test_a_stop_waits_for_the_rest_that_the_kernel_has_refused(single):
    value = os.urandom(8000).hex().encode()
    with Connection(single.ports[1], receive_buffer=4096) as link:
        count = fill_the_kernel(single, link, value)
        os.kill(single.pid(1), signal.SIGTERM)
        wait_until(lambda: not listens(single.ports[1]), "the stop")
        assert [link.reply() for _ in range(count)] == [value] * count
    assert single.wait_end(1) == 0


def test_busy_threads_do_not_hide_a_starved_loop():
    spent = IoThreads(processor_s=1000.0)
    assert ThreadUse(SimpleNamespace(threads=lambda: spent)).processor_s() <= time.process_time() - 1000


def sockets_of_threads(cell):
    """Return how many sockets the loop watches only for a hang-up."""
    count = 0
    for path in Path(f"/proc/{cell.pid(1)}/fdinfo").iterdir():
        with suppress(OSError):
            masks = [int(mask, 16) for mask in re.findall(r"tfd:\s+\d+ events:\s+(\w+)", path.read_text())]
            count += sum(mask & (select.EPOLLIN | select.EPOLLRDHUP) == select.EPOLLRDHUP for mask in masks)
    return count


def is_stopped(cell):
    return all(") T " in path.read_text() for path in Path(f"/proc/{cell.pid(1)}/task").glob("*/stat"))


@contextmanager
def paused(cell):
    cell.pause(1)
    try:
        wait_until(lambda: is_stopped(cell), "the pause")
        yield
    finally:
        cell.resume(1)


@pytest.fixture
def threaded(tmp_path):
    """Start a replica that chooses by itself which sockets move."""
    if processors.processors() < 2:
        pytest.skip("needs a second processor")
    with Cell(tmp_path, 1, limits={"io_threads": 2}, env={1: {"FPL_LEND_ALWAYS": "0"}}) as cell:
        yield cell


def crowd_at_a_thread(cell, stack):
    """Return idle connections whose sockets a thread has."""

    def have_moved():
        with paused(cell):
            for link in links:
                link.send(request(b"PING"))
        assert all(link.reply() == b"+PONG" for link in links)
        return sockets_of_threads(cell) >= before + len(links)

    before = sockets_of_threads(cell)
    links = [stack.enter_context(Connection(cell.ports[1])) for _ in range(10)]
    wait_until(have_moved, "the move of the sockets")
    return links


def test_no_element_goes_to_one_of_many_workers_that_have_hung_up_together(threaded):
    raise_file_limit(3100)
    with ExitStack() as stack:
        admin = stack.enter_context(threaded.client(1))
        workers = [stack.enter_context(Connection(threaded.ports[1])) for _ in range(3000)]
        for worker in workers:
            worker.send(request(b"BLPOP", b"jobs", b"0"))
        wait_until(lambda: admin.info()["blocked_clients"] == len(workers), "the waiters")
        producer = crowd_at_a_thread(threaded, stack)[0]
        with paused(threaded):
            for worker in workers:
                worker.close()
            producer.send(request(b"RPUSH", b"jobs", b"x"))
        assert producer.reply() == b":1"
        wait_until(lambda: admin.info()["blocked_clients"] == 0, "the end of the waiters")
        assert admin.llen("jobs") == 1


def test_a_job_does_not_overtake_the_invalidation_for_a_target_that_a_thread_had(single):
    with on_the_loop(single) as producer, single.client(1) as admin:
        for _ in range(40):
            with Connection(single.ports[1]) as target, Connection(single.ports[1]) as worker:
                id = target.ask(b"CLIENT", b"ID")[1:]
                target.send(request(b"HELLO", b"3"))
                target.socket.recv(1 << 16)
                assert worker.ask(b"CLIENT", b"TRACKING", b"ON", b"REDIRECT", id) == b"+OK"
                worker.ask(b"GET", b"k")
                worker.send(request(b"BLPOP", b"jobs", b"0"))
                wait_until(lambda: admin.info("clients")["blocked_clients"] == 1, "the waiter")
                producer.send(request(b"MULTI") + request(b"SET", b"k", b"1") + request(b"RPUSH", b"jobs", b"x"))
                producer.send(request(b"EXEC"))
                assert select.select([worker.socket], [], [], WAIT_S)[0]
                assert select.select([target.socket], [], [], 0)[0], "the job came first"
                assert [producer.reply() for _ in range(6)][-1] == b":1"


def test_sockets_with_long_requests_do_not_move_for_each_of_them(threaded):
    with ExitStack() as stack:
        links = crowd_at_a_thread(threaded, stack)
        before = lent(threaded, 1)[0]
        for _ in range(10):
            with paused(threaded):
                for link in links:
                    link.send(request(b"EXISTS", *[b"k" * 1000] * 20))
            assert all(link.reply() == b":0" for link in links)
        assert lent(threaded, 1)[0] - before <= 2 * len(links)
