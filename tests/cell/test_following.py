"""`import --follow` keeps a cell an exact copy of a running Redis, up to the cutover.

FPL_FOLLOW_KEYS sets the number of keys in the largest test.
"""

import os
import re
import signal
import subprocess
import sys
from collections.abc import Callable
from contextlib import ExitStack, contextmanager
from typing import Any

import pytest
import redis
from tests.cell.test_moving_back import port, running  # noqa: F401
from tests.cell.test_moving_in import LIBRARY, asker
from tests.kit.following import CAUGHT_UP, Follower, fill, writing
from tests.kit.payloads import filling
from tests.kit.servers import server_of
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate.follow import cutover
from fastpaxos_live.ops.migrate.follow import fence as fencing
from fastpaxos_live.ops.migrate.follow.cell import CLAIM, CUTTING, Destination
from fastpaxos_live.ops.migrate.follow.copy import Copy
from fastpaxos_live.ops.migrate.read.extras import Extras
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, connect, free_ports, wait_until

AT_ONCE = "--repl-diskless-sync-delay", "0"


class Move:
    """A source, a cell, and the tool between them."""

    def __init__(self, source, cell, capsys, folder):
        self.there, self.here, self._capsys, self._folder = asker(source), asker(cell), capsys, folder
        self.port, self.url, self.cell = source, f"redis://{HOST}:{source}", f"{HOST}:{cell}"

    def run(self, *words, code=0):
        found = run([*words]), "".join(self._capsys.readouterr())
        assert found[0] == code, found[1]
        return found[1]

    def cut_over(self, *options, code=0):
        return self.run("import", "--cutover", self.url, self.cell, *options, code=code)

    def follower(self, *options):
        return Follower(self._folder / "follower.log", self.url, self.cell, *options)

    def spoil(self, *words):
        """Write to the cell behind the tool's back."""
        self.here("EVAL", "redis.call('FPL.FOLLOW', '', '') redis.call(unpack(ARGV))", 0, *words)

    def is_held(self):
        return b"import_following:1" in self.here("INFO")


@pytest.fixture
def moving(port, capsys, tmp_path, monkeypatch):  # noqa: F811
    @contextmanager
    def begin(*settings, release="Redis 7"):
        with redis_server(tmp_path, *AT_ONCE, *settings, program=server_of(release)) as source:
            yield Move(source, port, capsys, tmp_path)

    monkeypatch.setattr(cutover, "HELLO_S", 0)  # tests with Sentinels restore it
    yield begin
    run(["import", "--abandon", f"{HOST}:{port}"])


@pytest.fixture
def move(moving):
    with moving() as found:
        yield found


def after_the_load(monkeypatch, action):
    """Have the tool call this when it has loaded or resumed."""
    start = Copy.start
    monkeypatch.setattr(Copy, "start", lambda *args: (start(*args), action()))


@pytest.mark.parametrize("diskless", ["yes", pytest.param("no", marks=pytest.mark.long)])
def test_keys_writes_libraries_and_users_arrive(moving, monkeypatch, diskless):
    def write():
        ask("PERSIST", "renewed")
        ask("EVAL", "redis.call('INCR', 'n') redis.call('SELECT', 5) redis.call('SET', 'far', '\\r\\n')", 0)
        ask("XADD", "x", "MAXLEN", "~", 1, "LIMIT", 500, "*", "a", 1)
        ask("SADD", "wide", *range(9000))
        ask("FUNCTION", "DELETE", "gone")
        ask("FUNCTION", "LOAD", LIBRARY.format("new", 7))

    with moving("--repl-diskless-sync", diskless) as move:
        ask = move.there
        ask("SET", "n", 1)
        ask("SET", "renewed", 1, "EX", 9000)
        ask("RPUSH", "long", *range(9000))
        ask("FUNCTION", "LOAD", LIBRARY.format("gone", 1))
        ask("ACL", "SETUSER", "app", "on", ">secret", "~*", "+get")
        after_the_load(monkeypatch, write)
        said = move.cut_over()
        assert "3 keys were loaded\n1 users were written: app\nno difference\n" in said and not move.is_held()
        move.run("compare", move.url, move.cell)
        assert (move.here("GET", "n"), move.here("FCALL", "new", 0), move.here("ACL", "DELUSER", "app")) == (b"2", 7, 1)
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            ask("INCR", "n")


def test_a_source_that_refuses_a_replica_leaves_the_cell_as_it_was(move):
    move.there("ACL", "SETUSER", "default", "-psync")
    assert "psync" in move.cut_over(code=1) and not move.is_held()


def test_an_error_that_no_new_copy_of_its_key_mends_shows(move, monkeypatch):
    move.there("ACL", "SETUSER", "default", "-dump")

    def write():
        move.spoil("SET", "list", "a stray write")
        move.there("EVAL", "redis.call('INCR', 'n') redis.call('RPUSH', 'list', 1)", 0)

    after_the_load(monkeypatch, write)
    said = move.cut_over(code=1)
    assert "can't repeat 'RPUSH' 'list'" in said and "--abandon" in said and move.here("KEYS", "*") == [b"n"]
    assert move.is_held() and "no key expires" in move.run("status", move.cell)
    assert "keys stay" in move.run("import", "--abandon", move.cell) and not move.is_held()


def test_a_repeated_cutover_spares_the_cell_that_serves(move: Move) -> None:
    move.cut_over("--replace")
    move.here("SET", "live", 1)
    move.there("CONFIG", "SET", "min-replicas-to-write", 0)  # as after a restart
    for options in [], ["--replace"]:
        assert "1 keys and 0 libraries of its own" in move.cut_over(*options, code=1)
    assert move.here("EXISTS", "live") and not move.is_held()


def test_a_process_that_has_lost_the_copy_leaves_the_libraries_alone(move, monkeypatch):
    def take_over():
        move.run("import", "--abandon", move.cell)
        move.here("FUNCTION", "LOAD", "#!lua name=own\nredis.register_function('own', function() return 1 end)")

    read = Extras.read_libraries
    monkeypatch.setattr(Extras, "read_libraries", lambda *args: (take_over(), read(*args))[1])
    assert "has taken over" in move.cut_over(code=1) and move.here("FCALL", "own", 0) == 1


def test_a_full_cell_stops_the_copy(move: Move) -> None:
    _, limit = move.here("CONFIG", "GET", "maxmemory")
    move.there("EVAL", "for k = 1, 3000 do redis.call('SET', k, string.rep('x', 1000)) end", 0)
    try:
        move.here("CONFIG", "SET", "maxmemory", "1mb")
        assert "the cell is full" in move.cut_over(code=1) and move.here("DBSIZE") < 1500
        move.there("FLUSHALL")
        move.there("SET", "fits", 1)
        assert "1 keys were loaded" in move.cut_over()
    finally:
        move.here("CONFIG", "SET", "maxmemory", limit)


@pytest.mark.long
def test_a_source_that_has_lost_writes_does_not_replace_the_copy(moving: Callable[..., Any]) -> None:
    with moving() as move, move.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        move.there("SET", "saved", 1)
        wait_until(lambda: move.there("SAVE"), "the dump for the tool has ended")
        move.there("SET", "lost", 1)
        wait_until(lambda: move.here("EXISTS", "lost"), "the write has arrived")
    with moving() as restarted:
        assert restarted.there("KEYS", "*") == [b"saved"]
        assert "lacks writes that the cell has" in restarted.cut_over(code=1) and move.here("EXISTS", "lost")
        assert "1 keys were loaded" in restarted.cut_over("--replace")


@pytest.mark.long
def test_a_signal_leaves_the_source_open(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    fence, unhandled = fencing.fence_server, []
    monkeypatch.setattr(fencing, "fence_server", lambda *args: (fence(*args), signal.raise_signal(signal.SIGTERM))[0])
    former = signal.signal(signal.SIGTERM, lambda *_: unhandled.append(True))
    try:
        assert "interrupted" in move.cut_over(code=1) and not unhandled
    finally:
        signal.signal(signal.SIGTERM, former)
    assert move.there("SET", "open", 1) and move.is_held()


def test_a_source_that_stays_closed_is_named(move: Move, monkeypatch: pytest.MonkeyPatch) -> None:
    fence = fencing.fence_server

    def fail_after(*args):
        fence(*args)
        move.there("ACL", "SETUSER", "default", "-config|set")
        raise TimeoutError

    monkeypatch.setattr(fencing, "fence_server", fail_after)
    assert "run CONFIG SET min-replicas-to-write 0 min-replicas-max-lag 10 there" in move.cut_over(code=1)


def test_a_cutover_that_another_has_overtaken_leaves_the_source_closed(move: Move, monkeypatch) -> None:
    fence = fencing.fence_server

    def be_overtaken(*args):
        fence(*args)
        move.run("import", "--abandon", move.cell)
        raise KeyboardInterrupt

    monkeypatch.setattr(fencing, "fence_server", be_overtaken)
    assert "goes on refusing writes" in move.cut_over(code=1)
    move.there("CLIENT", "UNPAUSE")
    with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
        move.there("SET", "late", 1)


def test_a_failed_cutover_keeps_the_fence_of_an_earlier_one(move: Move, monkeypatch) -> None:
    fence = fencing.fence_server
    move.there("CONFIG", "SET", "min-replicas-to-write", 99)
    monkeypatch.setattr(fencing, "fence_server", lambda *args: (fence(*args), signal.default_int_handler(0, None)))
    assert fencing.STILL_FENCED in move.cut_over(code=1)
    with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
        move.there("SET", "late", 1)


def test_a_second_interruption_names_the_source_that_stays_closed(move: Move, monkeypatch) -> None:
    fence = fencing.fence_server

    def interrupt(*_):
        raise KeyboardInterrupt

    def fence_and_interrupt_twice(shard, *more):
        fence(shard, *more)
        shard.client.config_set = interrupt
        interrupt()

    monkeypatch.setattr(fencing, "fence_server", fence_and_interrupt_twice)
    assert "may still refuse writes (interrupted): run CONFIG SET min-replicas-to-write 0" in move.cut_over(code=1)
    move.there("CLIENT", "UNPAUSE")


def test_an_interruption_after_the_last_request_comes_too_late(move: Move, monkeypatch) -> None:
    apply, interruptions = Destination.apply, [KeyboardInterrupt()]

    def interrupt_at_the_end(self, step, position):
        text = self._text
        apply(self, step, position)
        if position is None and interruptions:
            self._text = text  # it has not seen the reply
            raise interruptions.pop()

    monkeypatch.setattr(Destination, "apply", interrupt_at_the_end)
    said = move.cut_over()
    assert "too late" in said and "now refuses more" in said and not move.is_held()


def test_a_plain_import_does_not_spoil_a_copy(move: Move) -> None:
    move.here("FPL.FOLLOW", "", "somewhere")
    assert "unfinished copy" in move.run("import", move.url, move.cell, code=1)


@pytest.mark.long
def test_a_master_that_hangs_does_not_use_up_the_pause(tmp_path, capsys, monkeypatch) -> None:
    with Cell(tmp_path / "cell") as cell, redis_server(tmp_path, *AT_ONCE) as source:
        master, fence = cell.master(), fencing.fence_server
        move = Move(source, cell.ports[master], capsys, tmp_path)
        move.there("SET", "k", 1)

        def hang(*args):
            cell.pause(master)
            return fence(*args)

        monkeypatch.setattr(fencing, "fence_server", hang)
        try:
            paused = re.search(r"paused for ([0-9.]+) s", move.cut_over())
        finally:
            cell.resume(master)
        assert paused and float(paused[1]) < 25  # less than the time-out of a request


def test_evictions_are_not_silent(move: Move) -> None:
    _, limit = move.here("CONFIG", "GET", "maxmemory")
    move.there("EVAL", "for k = 1, 3000 do redis.call('SET', k, string.rep('x', 1000)) end", 0)
    try:
        move.here("CONFIG", "SET", "maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
        assert "the cell has evicted" in move.run("import", move.url, move.cell, code=1)
        assert "the cell has evicted" in move.run("import", move.url, move.cell, "--allow-partial")
        move.here("FLUSHALL")
        move.there("FLUSHALL")
        move.there("SET", "fits", 1)
        assert "evicted" not in move.run("import", move.url, move.cell)
        assert "unnoticed" in move.run("import", "--cutover", "--no-compare", move.url, move.cell, code=1)
        move.here("FLUSHALL")
        assert "evicts by allkeys-lru" in move.cut_over()
    finally:
        move.here("CONFIG", "SET", "maxmemory", limit, "maxmemory-policy", "noeviction")


@pytest.mark.long
def test_a_step_whose_reply_is_lost_counts_once(move, monkeypatch):
    exchange, sent = Destination._exchange, []

    def losing(self, requests):
        replies = exchange(self, requests)
        if requests not in sent:
            sent.append(requests)
            raise redis.ConnectionError
        return replies

    monkeypatch.setattr(Destination, "_exchange", losing)
    after_the_load(monkeypatch, lambda: move.there("INCR", "n"))
    move.cut_over()
    assert move.here("GET", "n") == b"1"


@pytest.mark.long
def test_a_step_that_takes_too_long_is_divided(move, monkeypatch):
    exchange, late = Destination._exchange, redis.ResponseError("nothing was done: the request exceeded its budget")
    monkeypatch.setattr(
        Destination, "_exchange", lambda self, sent: [late] if sent[0].count(b"INCR") > 3 else exchange(self, sent))
    after_the_load(monkeypatch, lambda: move.there("EVAL", "for i = 1, 20 do redis.call('INCR', 'n') end", 0))
    move.cut_over()
    assert move.here("GET", "n") == b"20"


@pytest.mark.long
def test_a_wide_command_that_fails_is_not_skipped(move, monkeypatch):
    with monkeypatch.context() as patch:
        after_the_load(patch, lambda: (move.spoil("SET", "wide", 1), move.there("SADD", "wide", *range(9000))))
        assert "can't repeat 'SADD' 'wide'" in move.cut_over()
    assert move.here("SCARD", "wide") == 9000


@pytest.mark.long
def test_it_resumes_at_a_replica_that_was_promoted(moving):
    with moving() as old, moving("--replicaof", HOST, str(old.port)) as new:
        wait_until(lambda: b"master_link_status:up" in new.there("INFO"), "the replica has synchronized")
        assert "is a replica: name its master" in new.cut_over(code=1)
        with old.follower() as follower:
            follower.wait_for(CAUGHT_UP)
        old.there("INCR", "n")
        wait_until(lambda: new.there("GET", "n"), "the replica has the write")
        new.there("REPLICAOF", "NO", "ONE")
        new.there("INCR", "n")
        assert "resumed" in new.cut_over() and new.here("GET", "n") == b"2"


@pytest.mark.long
@pytest.mark.parametrize("stray", ["SET k other", "SET extra 1", "DEL k", "EXPIRE k 9000"])
def test_a_difference_prevents_the_cutover(move, monkeypatch, stray):
    move.there("SET", "k", 1)
    after_the_load(monkeypatch, lambda: move.spoil(*stray.split()))
    assert f'db0 "{stray.split()[1]}"' in move.cut_over(code=1)
    assert move.there("SET", "open", 1) and "failed   no copy from Redis" in move.run("doctor", move.cell, code=1)


@pytest.mark.long
@pytest.mark.parametrize("is_late", [False, True])
def test_a_source_without_config_is_watched(moving, monkeypatch, is_late):
    with moving("--rename-command", "config", "") as move:
        watch = cutover._watch
        monkeypatch.setattr(cutover, "_watch", lambda *args: (is_late and move.there("SET", "late", 1), watch(*args)))
        said = move.cut_over("--pause", "3", code=is_late)
        assert ("has taken 'SET' 'late' after the cutover" if is_late else "has taken no write") in said


@pytest.mark.long
def test_a_key_that_is_renewed_in_time_survives_a_slow_copy(move):
    with move.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        move.there("SET", "k", 1, "PX", 2000)
        assert move.there("WAIT", 1, 0) == 1 and move.here("EXISTS", "k")
        follower.process.send_signal(signal.SIGSTOP)
        renewed = move.there("PERSIST", "k")
        move.there("SET", "clock", 1, "PX", 2000)
        wait_until(lambda: not move.there("EXISTS", "clock"), "the first deadline has passed")
        follower.process.send_signal(signal.SIGCONT)
        assert "resumed" in move.cut_over() and move.here("EXISTS", "k") == renewed
        follower.wait_for("taken over")


KILLED = """import os, sys
from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate.follow import cutover
step = getattr(cutover, sys.argv[1])
setattr(cutover, sys.argv[1], lambda *args: (step(*args), os.killpg(0, 9)))
run(sys.argv[2:])"""


def killed_after(step, move):
    command = [sys.executable, "-c", KILLED, step, "import", "--cutover", move.url, move.cell]
    done = subprocess.run(command, capture_output=True, text=True, timeout=WAIT_S, process_group=0)
    assert done.returncode == -signal.SIGKILL, done.stderr
    return done.stderr


@pytest.mark.long
def test_a_killed_cutover_reopens_redis_and_the_follower_goes_on_until_a_good_one(move):
    with move.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        assert "takes writes again" in killed_after("_take_the_rest", move)
        move.there("SET", "k", 1)
        wait_until(lambda: move.here("EXISTS", "k"), "the first process follows again")
        move.cut_over()
        assert follower.process.wait(WAIT_S) == 0, follower.said


@pytest.mark.long
def test_a_cutover_that_is_killed_after_its_end_leaves_redis_closed(move):
    assert "goes on refusing writes" in killed_after("_end_copy", move)
    assert b"99" in move.there("CONFIG", "GET", "min-replicas-to-write") and not move.is_held()


@pytest.mark.long
def test_the_follower_fails_when_its_copy_is_abandoned(move):
    with move.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        move.here("EVAL", CLAIM, 0, CUTTING)  # as by a cutover that then dies with its guard
        follower.wait_for("waiting for its end")
        move.run("import", "--abandon", move.cell)
        assert follower.process.wait(WAIT_S) == 1 and not move.is_held()


@pytest.mark.long
def test_a_cluster_that_has_restarted_from_an_older_dump_does_not_replace_the_copy(port, capsys, tmp_path):  # noqa: F811
    def node(name, bus):
        return redis_server(
            tmp_path, *AT_ONCE, "--cluster-enabled", "yes", "--cluster-config-file", f"{name}.conf", "--cluster-port",
            str(bus), "--dbfilename", f"{name}.rdb")

    def await_cluster(*ports):
        wait_until(lambda: all(
            b"state:ok" in asker(one)("CLUSTER", "INFO") and b":%d@" % other in asker(one)("CLUSTER", "NODES")
            for one in ports for other in ports), "the cluster is up")

    buses = free_ports(2)
    with node("first", buses[0]) as first:
        move = Move(first, port, capsys, tmp_path)
        move.there("CLUSTER", "ADDSLOTSRANGE", 0, 8000)
        with node("second", buses[1]) as second:
            asker(second)("CLUSTER", "ADDSLOTSRANGE", 8001, 16383)
            move.there("CLUSTER", "MEET", HOST, second, buses[1])
            await_cluster(first, second)
            with move.follower() as follower:
                follower.wait_for(CAUGHT_UP)
                wait_until(lambda: b"rdb_bgsave_in_progress:0" in asker(second)("INFO"), "the tool's dump has ended")
                asker(second)("SAVE")
                asker(second)("SET", "a", 1)
                wait_until(lambda: move.here("EXISTS", "a"), "the key has arrived")
        with node("second", buses[1]) as second:
            await_cluster(first, second)
            assert "older dump" in move.cut_over(code=1) and move.here("EXISTS", "a")
        move.run("import", "--abandon", move.cell)


@pytest.mark.long
def test_breaks_of_the_link(moving, tmp_path):
    with moving("--repl-backlog-size", "16384") as move:
        with move.follower() as follower:
            follower.wait_for(CAUGHT_UP)
            move.there("SET", "deleted", 1)
            move.there("CLIENT", "KILL", "TYPE", "replica")
            follower.wait_for("resumed")
            wait_until(lambda: move.here("EXISTS", "deleted"), "the write has arrived")
        move.there("DEL", "deleted")
        for number in range(100):
            move.there("SET", number, bytes(20_000))
        with move.follower() as follower:
            follower.wait_for(CAUGHT_UP)
            assert "beginning anew" in follower.said and "100 keys were loaded" in follower.said
    with moving() as empty:
        assert "not from the data" in empty.cut_over(code=1) and empty.here("DBSIZE") == 100
        assert "0 keys were loaded" in empty.cut_over("--replace")


@pytest.mark.long
def test_what_a_cell_lacks_is_named(moving, monkeypatch):
    with moving(release="Redis 8") as move:
        after_the_load(monkeypatch, lambda: move.there("ARSET", "a", 0, "x"))
        assert "stops at 'ARSET' 'a': the cell lacks this command" in move.cut_over(code=1)
        move.run("import", "--abandon", move.cell)
        assert 'left out, of type array: 1\n  db0 "a"' in move.cut_over(code=1)
        assert "is a cell" in move.run("import", "--follow", move.cell, move.cell, code=1)


@pytest.mark.long
def test_tls_and_passwords(tmp_path, capsys, monkeypatch):
    with Cell(tmp_path / "cell", 1, lease=LONG_LEASE, password="of the cell", tls=True) as cell:
        ca, [secure] = str(cell.tls_dir / "ca.crt"), free_ports(1)
        files = "--tls-cert-file", cell.tls_dir / "replica-r1.crt", "--tls-key-file", cell.tls_dir / "replica-r1.key"
        settings = *AT_ONCE, "--tls-port", str(secure), "--tls-auth-clients", "no", "--requirepass", "of redis", *files
        with redis_server(tmp_path, *settings) as plain:
            monkeypatch.setenv("FASTPAXOS_PASSWORD", "of the cell")
            monkeypatch.setenv("FASTPAXOS_CA_FILE", ca)
            url, address = f"rediss://{HOST}:{secure}?ssl_ca_certs={ca}", f"{HOST}:{cell.ports[cell.wait_ready()]}"
            assert run(["import", "--cutover", url, address]) == 1 and "--password-file" in capsys.readouterr().err
            monkeypatch.setenv("REDISCLI_AUTH", "of redis")
            there = asker(plain, password="of redis")
            there("SET", "loaded", os.urandom(1 << 20))
            after_the_load(monkeypatch, lambda: there("SET", "followed", os.urandom(1 << 20)))
            assert run(["import", "--cutover", url, address]) == 0 and cell.client(1).dbsize() == 2


@pytest.mark.long
def test_a_cluster(port, capsys, tmp_path, monkeypatch):  # noqa: F811
    with ExitStack() as stack:
        ports, buses = [], free_ports(2)
        for bus, slots in zip(buses, [(0, 8000), (8001, 16383)], strict=True):
            settings = "--cluster-enabled", "yes", "--cluster-config-file", f"{bus}.conf", "--cluster-port", str(bus)
            ports.append(stack.enter_context(redis_server(tmp_path, *AT_ONCE, *settings)))
            asker(ports[-1])("CLUSTER", "ADDSLOTSRANGE", *slots)
        first, second = map(asker, ports)
        first("CLUSTER", "MEET", HOST, ports[1], buses[1])
        wait_until(lambda: all(b"state:ok" in ask("CLUSTER", "INFO") for ask in (first, second)), "the cluster is up")
        move = Move(ports[0], port, capsys, tmp_path)
        first("SET", "b", 1)
        second("SET", "a", 1)
        with move.follower() as follower:
            follower.wait_for(CAUGHT_UP)
            first("FLUSHALL")
            follower.wait_for("1 keys were loaded")
        for ask, key in (first, "b"), (second, "a"):
            ask("INCR", key)
            ask("FUNCTION", "LOAD", LIBRARY.format("f", 7))
        with monkeypatch.context() as patched:
            slot, target = first("CLUSTER", "KEYSLOT", "b"), second("CLUSTER", "MYID")
            patched.setattr(cutover, "_come_close", lambda _: first("CLUSTER", "SETSLOT", slot, "MIGRATING", target))
            assert "moving a slot" in move.cut_over(code=1) and move.is_held()
        first("CLUSTER", "SETSLOT", slot, "STABLE")
        with redis_server(tmp_path, *settings[:3], "empty.conf", "--cluster-port", str(free_ports(1)[0])) as empty:
            third = asker(empty)
            third("CLUSTER", "MEET", HOST, ports[0], buses[0])
            wait_until(lambda: b"known_nodes:3" in first("CLUSTER", "INFO"), "it has joined")
            wait_until(lambda: b"handshake" not in first("CLUSTER", "NODES") + third("CLUSTER", "NODES"), "it is known")
            third("CLUSTER", "SETSLOT", slot, "IMPORTING", first("CLUSTER", "MYID"))
            assert "moving a slot" in move.run("import", move.url, move.cell, "--dry-run", code=1)
        assert "resumed" in move.cut_over()
        assert (move.here("MGET", "a", "b"), move.here("FCALL", "f", 0)) == ([b"2", b"1"], 7)
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            second("INCR", "a")


@pytest.mark.long
@pytest.mark.parametrize("release", ["Redis 8", "Valkey 9"])
def test_under_writes_while_the_tool_and_the_master_are_killed(tmp_path, capsys, release):
    keys = int(os.environ.get("FPL_FOLLOW_KEYS", 3000))
    patience = WAIT_S + keys / 200
    with ExitStack() as stack:
        settings = *AT_ONCE, "--repl-backlog-size", "64mb", "--logfile", "source.log"
        source = stack.enter_context(redis_server(tmp_path, *settings, program=server_of(release)))
        cell = stack.enter_context(Cell(tmp_path / "cell"))
        move = Move(source, cell.ports[cell.wait_ready()], capsys, tmp_path)
        move.cell = cell.addresses()
        fill(source, keys)
        for args in filling(300):
            move.there(*args)
        writer = stack.enter_context(writing(source, keys))
        with move.follower() as follower:
            wait_until(lambda: follower.process.poll() or move.here("DBSIZE"), "the load has begun", patience)
        for _ in range(2):
            with move.follower() as follower:
                follower.wait_for(CAUGHT_UP, patience)
                writer.wait_rounds(30)
                cell.kill(master := cell.master())
                writer.wait_rounds(30)
                cell.start(master)
                cell.wait_ready()
                cell.wait_counting()
                assert connect(source).wait(1, round(1000 * WAIT_S)) and follower.process.poll() is None, follower.said
                writer.wait_rounds(30)
        with move.follower() as follower:
            follower.wait_for("resumed")
            said = move.cut_over()
        writer.is_ended = True
        assert "resumed" in said and "no difference" in move.run("compare", move.url, move.cell, "--as-replica")
        assert int(cell.client(cell.master()).get("counted")) == writer.counted
    with capsys.disabled():
        print(f"\n{release}, {keys} keys:", re.findall("writes were paused.*", said)[0])
