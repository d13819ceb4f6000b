"""A move from a Redis that has replicas or Sentinels harms neither its failovers nor its writes."""

import os
import re
import subprocess
from contextlib import ExitStack, contextmanager, suppress

import pytest
import redis
from tests.cell.test_following import AT_ONCE, after_the_load, moving  # noqa: F401
from tests.cell.test_moving_back import port, running  # noqa: F401
from tests.kit.following import CAUGHT_UP
from tests.kit.sampling import ALL_CASES
from tests.kit.servers import server_of
from tests.queues.test_backlogs import DAYS, program
from tests.redis_server.witness import redis_server

from fastpaxos_live.ops.migrate.follow import cutover, fence
from fastpaxos_live.ops.migrate.follow.cutover import HELLO_S
from fastpaxos_live.testing import HOST, connect, free_ports, wait_until

pytestmark = pytest.mark.long
LEAST = "CONFIG", "GET", "min-replicas-to-write"


@pytest.fixture
def pair(moving, request):  # noqa: F811
    release, backlog = getattr(request, "param", "Redis 7"), ("--repl-backlog-size", "64mb")
    with moving(*backlog, release=release) as old:
        with moving(*backlog, "--replicaof", HOST, str(old.port), release=release) as new:
            old.there("SET", "n", 0)
            wait_until(lambda: b"state=online" in old.there("INFO") and connect(new.port).info().get("db0"), "a copy")
            yield old, new


@contextmanager
def sentinels(folder, master, count):
    with ExitStack() as stack, pytest.MonkeyPatch.context() as patch:
        patch.setattr(cutover, "HELLO_S", HELLO_S)
        ports = free_ports(count)
        for number in ports:
            (file := folder / f"{number}.conf").write_text(
                f"port {number}\nbind {HOST}\nsentinel monitor old {HOST} {master} {count // 2 + 1}\n"
                "sentinel down-after-milliseconds old 3000\nsentinel failover-timeout old 5000\n")
            process = subprocess.Popen([server_of("Redis 7"), file, "--sentinel"], stdout=subprocess.DEVNULL)
            stack.callback(stack.enter_context(process).kill)
        for number in ports:
            wait_until(lambda: view_of(number).get("sentinels") == count and view_of(number)["slaves"], "Sentinels")  # noqa: B023
        yield ports


def promote_by(sentinel, old, new):
    wait_until(lambda: connect(sentinel).sentinel_slaves("old")[0]["master-link-status"] == "ok", "its INFO")
    old.there("ACL", "SETUSER", "default", "-slaveof", "-replicaof")  # so the Sentinel can't end the failover
    connect(sentinel).sentinel_failover("old")
    wait_until(lambda: b"role:master" in new.there("INFO"), "the promotion")


def view_of(sentinel):
    with suppress(redis.ConnectionError):
        return connect(sentinel).info()["master0"]
    return {}


@pytest.mark.parametrize("pair", ["Redis 7", "Valkey 9"], indirect=True)
def test_failover_never_picks_the_tool_which_follows_it(pair):
    old, new = pair
    with old.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        new.there("CLIENT", "PAUSE", 60_000, "WRITE")  # so only the tool gets the last write
        old.there("INCR", "n")
        wait_until(lambda: old.here("GET", "n") == b"1", "the write has arrived")
        old.there("FAILOVER", "TIMEOUT", 1000)
        wait_until(lambda: b"waiting-for-sync" not in old.there("INFO"), "the end of the wait")
        assert b"role:master" in old.there("INFO")
        new.there("CLIENT", "UNPAUSE")
        old.there("FAILOVER")
        follower.wait_for(f"master is now {new.url}")
        new.there("INCR", "n")
        wait_until(lambda: old.here("GET", "n") == b"2", "the write has arrived")
        wait_until(lambda: b"master_link_status:up" in old.there("INFO"), "the old master follows")
    said = old.cut_over()
    assert "resumed" in said and said.count("to go back") == 2 and old.there(*LEAST)[1] == new.there(*LEAST)[1] == b"99"


def test_the_tool_does_not_hold_up_a_shutdown(moving):  # noqa: F811
    with moving("--shutdown-timeout", "3600") as move, move.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        move.there("SET", "last", 1)
        with pytest.raises(redis.ConnectionError):
            move.there("SHUTDOWN")
        assert move.here("EXISTS", "last")


def test_a_replica_that_leaves_in_the_pause_takes_no_write_and_fails_the_cutover(pair, monkeypatch):
    def promote(*args):
        refusal = fence_masters(*args)
        new.there("REPLICAOF", "NO", "ONE")
        wait_until(lambda: b"connected_slaves:1" in old.there("INFO"), "the master has noticed")
        with pytest.raises(redis.ResponseError, match="NOREPLICAS"):
            new.there("INCR", "n")
        return refusal

    (old, new), fence_masters = pair, fence.Fence.fence_masters
    monkeypatch.setattr(fence.Fence, "fence_masters", promote)
    assert f"{new.port} has left" in old.cut_over(code=1)
    assert old.there("INCR", "n") and new.there("INCR", "n") and old.is_held()


def test_there_is_no_cutover_in_the_middle_of_a_failover(pair):
    old, new = pair
    with old.follower() as follower:
        follower.wait_for(CAUGHT_UP)
    new.there("REPLICAOF", "NO", "ONE")
    new.there("SET", "kept", 1)
    old.there("SET", "dropped", 1)
    assert "takes writes of its own" in old.cut_over(code=1)
    with pytest.raises(redis.ConnectionError):
        old.there("SHUTDOWN", "NOW")
    assert "beginning anew" in old.cut_over() and sorted(old.here("KEYS", "*")) == [b"kept", b"n"]


def test_a_master_that_was_only_away_prevents_a_cutover_from_its_former_replica(pair):
    old, new = pair
    with old.follower() as follower:
        follower.wait_for(CAUGHT_UP)
        new.there("REPLICAOF", "NO", "ONE")
        old.there("SET", "kept", 1)
        wait_until(lambda: old.here("EXISTS", "kept"), "the write has arrived")
    old.there("ACL", "SETUSER", "default", "-info")
    with old.follower() as follower:
        follower.wait_for(CAUGHT_UP)
    old.there("ACL", "SETUSER", "default", "+info")
    assert f"follows {new.url}, but {old.url} takes writes" in old.cut_over(code=1)
    assert "beginning anew" in old.cut_over("--replace") and old.here("EXISTS", "kept")


@pytest.mark.parametrize("is_away", [False, True])
def test_sentinels_tell_of_a_replica_that_left_before_the_copy(pair, tmp_path, is_away):
    old, new = pair
    with sentinels(tmp_path, old.port, 1) as [sentinel]:
        promote_by(sentinel, old, new)
        if is_away:  # as it is for a moment at the end of each failover
            old.there("ACL", "SETUSER", "default", "-subscribe")
            old.there("CLIENT", "KILL", "TYPE", "pubsub")
            old.there("CONFIG", "RESETSTAT")
        assert "takes writes of its own" in old.cut_over(code=1)


@pytest.mark.parametrize("storage", [("--appendonly", "yes"), ("--save", "3600", "1")], ids=["AOF", "dump"])
def test_there_is_no_cutover_from_a_master_that_restarted_after_a_failover(moving, tmp_path, storage):  # noqa: F811
    (folder := tmp_path / "old").mkdir()
    settings = *storage, "--dir", str(folder), "--rename-command", "slaveof", ""  # so it stays a master
    with moving(*settings) as old, moving("--replicaof", HOST, str(old.port)) as new:
        old.there("SET", "n", 0)
        wait_until(lambda: connect(new.port).info().get("db0"), "a copy")
        with sentinels(tmp_path, old.port, 1):
            with pytest.raises(redis.ConnectionError):
                old.there("SHUTDOWN", "NOW")
            wait_until(lambda: b"role:master" in new.there("INFO"), "the promotion")
            new.there("INCR", "n")
            with redis_server(tmp_path, *AT_ONCE, *settings, program=server_of("Redis 7"), port=old.port):
                assert f"{new.url} takes writes of its own" in old.cut_over(code=1)


def test_a_promoted_replica_that_has_restarted_prevents_a_cutover(pair, tmp_path):
    old, new = pair
    with sentinels(tmp_path, old.port, 1) as [sentinel]:
        promote_by(sentinel, old, new)
        wait_until(lambda: view_of(sentinel)["address"] == f"{HOST}:{new.port}", "the switch")
        connect(sentinel).sentinel_set("old", "down-after-milliseconds", 600_000)
        with pytest.raises(redis.ConnectionError):
            new.there("SHUTDOWN", "NOW")
        with redis_server(tmp_path, "--appendonly", "yes", program=server_of("Redis 7"), port=new.port):
            assert f"{new.url} takes writes of its own" in old.cut_over(code=1)


def test_a_server_that_can_not_be_asked_is_named(pair, tmp_path):
    old, new = pair
    with sentinels(tmp_path, old.port, 1) as [sentinel]:
        promote_by(sentinel, old, new)
        wait_until(lambda: view_of(sentinel)["address"] == f"{HOST}:{new.port}", "the switch")
        new.there("CONFIG", "SET", "requirepass", "another")
        assert f"check that {new.url} is no second master" in old.cut_over()


def test_sentinels_get_no_long_pause(pair, tmp_path):
    old, _ = pair
    with sentinels(tmp_path, old.port, 1):
        wait_until(lambda: b"pubsub_channels:1" in old.there("INFO"), "the Sentinel listens")
        old.there("ACL", "SETUSER", "default", "-config")
        assert "allow CONFIG GET and CONFIG SET" in old.cut_over(code=1)
        assert b"client|pause" not in old.there("INFO", "commandstats") and not old.is_held()


@pytest.mark.parametrize("fails_over", [False, True])
def test_bullmq_under_three_sentinels(pair, tmp_path, capsys, monkeypatch, fails_over):
    def wait_for_jobs():
        before = log.read_text().count("finishedOn")
        wait_until(lambda: log.read_text().count("finishedOn") > before + 20, "more jobs")

    def lose_the_master():
        with suppress(redis.ConnectionError):
            old.there("SHUTDOWN")
        wait_for_jobs()

    (old, new), log, entries = pair, tmp_path / "jobs.log", 500_000 if ALL_CASES else 50_000
    command, variables = program("bullmq", "move")
    old.there("HSET", "bull:move:meta", "opts.maxLenEvents", entries)  # the worker may trim before the queue sets it
    for _ in range(entries // 10_000):
        old.there("EVAL", "for n = 1, 10000 do redis.call('XADD', 'bull:move:events', '*', 'event', n) end", 0)
    with ExitStack() as stack:
        ports = stack.enter_context(sentinels(tmp_path, old.port, 3))
        variables |= {"SENTINELS": ",".join(map(str, ports)), "ENTRIES": str(entries)}
        with log.open("w") as file:
            jobs = subprocess.Popen(command, cwd=DAYS, env=os.environ | variables, stdout=file)
        stack.callback(stack.enter_context(jobs).kill)
        wait_for_jobs()
        stack.enter_context(old.follower()).wait_for(CAUGHT_UP, 600)
        after_the_load(monkeypatch, lose_the_master if fails_over else wait_for_jobs)
        said, master = old.cut_over(), new if fails_over else old
        wait_until(lambda: log.read_text().endswith("refused\n" * 20), "BullMQ meets the fence")
        assert {view_of(number)["address"] for number in ports} == {f"{HOST}:{master.port}"}
    writes = [line.split() for line in log.read_text().splitlines() if " " in line]
    assert all(old.here("HEXISTS", f"bull:move:{id}", field) for field, id in writes)
    assert old.here("XLEN", "bull:move:events") == master.there("XLEN", "bull:move:events") >= entries
    with capsys.disabled():
        print(f"\n{entries} entries, {len(writes)} writes:", re.findall("writes were paused.*", said)[0])
