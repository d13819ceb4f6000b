"""`fastpaxos-live cluster`, and what the cells of a cluster do for each other, on real processes."""

import errno
import os
import shutil
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager, suppress

import pytest
import redis
from bench.systems.disks import LOGS, NEW_LOGS, Call, Disks, Fault
from redis.crc import key_slot
from tests.kit.clusters import cells, client, cluster, key_in, slots_of, tool

from fastpaxos_live.cli.application import run
from fastpaxos_live.host.cluster import calls
from fastpaxos_live.ops.cluster.cells import Remote
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.spec.cluster import PHASE_IDLE
from fastpaxos_live.spec.rights import CELL_USER
from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, free_ports, wait_until
from fastpaxos_live.text import Address


def master_of(cell, **options):
    return cell.client(cell.master(), **options)


def steps(*some):
    return [cell.info(cell.master())["instance_applied"] for cell in some]


@pytest.fixture(scope="module")
def two(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("two"), 2) as made:
        yield made


def test_mistakes_are_refused_by_name_and_change_nothing(two, tmp_path, capsys):
    one, _ = two
    with cells(tmp_path, 4) as (twin, _, full, foreign):
        master_of(full).set("k", "v")
        tool("add", foreign)
        before = steps(*two, twin, full, foreign)
        for action, *words, code, said in (
            ("add", one, f"{HOST}:{free_ports(1)[0]}", 1, "refused"), ("add", one, "no:port", 2, "no:port"),
            ("add", one, full, 1, "has 1 key,"), ("add", one, foreign, 1, "another cluster"),
            ("add", one, twin, 1, "the same id"), ("add", full, 1, "--yes"), ("move", one, "5-1", 2, "5-1"),
            ("move", one, "16384", 2, "16384"), ("move", full, "1", 1, "in no cluster"),
            ("add", full, foreign, "--yes", 1, "name the former first"),
            ("add", one, f"{full.addresses()},{foreign.addresses()}", 1, "belongs to another cell"),
            ("move", f"{one.addresses()},{foreign.addresses()}", "16000", 1, "belongs to another cell"),
        ):
            capsys.readouterr()
            tool(action, *words, code=code)
            assert said in capsys.readouterr().err
        tool("move", f"{HOST}:{free_ports(1)[0]},localhost:{one.ports[1]},{one.addresses()}", "16000", "--dry-run")
        assert steps(*two, twin, full, foreign) == before


def test_messages_reach_the_other_cell_and_shard_channels_follow_their_slot(two):
    one, other = two
    channel = key_in(slots_of(one), "channel").encode()
    with master_of(other).pubsub() as far, master_of(one).pubsub() as near, Connection(other.ports[1]) as raw:
        far.subscribe("news")
        near.ssubscribe(channel)
        assert [one.get_message(timeout=WAIT_S)["type"] for one in (far, near)] == ["subscribe", "ssubscribe"]
        assert raw.ask(b"SSUBSCRIBE", channel).startswith(b"-MOVED")
        assert master_of(one).publish("news", "hello") == 0
        assert far.get_message(timeout=WAIT_S)["data"] == b"hello"
        tool("move", other, key_slot(channel))
        assert near.get_message(timeout=WAIT_S)["type"] == "sunsubscribe"


def test_a_blocked_client_follows_its_queue(two):
    one, other = two
    queue = key_in(slots_of(one), "queue")
    with ThreadPoolExecutor(1) as pool, client(one) as consumer, client(one) as producer:
        job = pool.submit(consumer.blpop, queue, 20)
        wait_until(lambda: one.info(1)["blocked_clients"], "a waiter")
        tool("move", other, key_slot(queue.encode()))
        producer.rpush(queue, "job")
        assert job.result() == (queue.encode(), b"job")


def test_no_slot_moves_while_a_clock_stands_still(two, capsys):
    one, other = two
    for held in two:
        master_of(held).execute_command("FPL.FOLLOW", "", "x")
        tool("move", other, min(slots_of(one)), code=1)
        assert "import --follow" in capsys.readouterr().err
        master_of(held).execute_command("FPL.FOLLOW", "x", "")
    tool("move", other, min(slots_of(one)))


def test_a_call_shows_maps_and_the_codes_of_errors(two, capsys):
    one, _ = two
    tool("call", one, "CONFIG", "GET", "maxmemory-policy")
    assert capsys.readouterr().out.count('"noeviction"') == 2
    tool("call", one, "GET", key_in(slots_of(one)), code=1)
    assert "(error) MOVED " in capsys.readouterr().out


def test_a_cache_takes_slots_with_more_than_it_can_keep(tmp_path):
    with cells(tmp_path, 2) as (one, other):
        master_of(one).mset({f"k{n}": "v" * 1000 for n in range(8000)})
        master_of(other).config_set("maxmemory", "2mb")
        master_of(one).config_set("maxmemory-policy", "allkeys-lru")
        tool("add", one, other, "--yes")
        assert len(slots_of(other)) == 8192 and master_of(other).dbsize() > 500


def test_a_new_cell_gets_users_and_functions(tmp_path):
    with cells(tmp_path, 2) as (one, other):
        master_of(one).function_load("#!lua name=lib\nredis.register_function('f', function() return 7 end)")
        master_of(one).execute_command("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all")
        tool("add", one, other)
        assert master_of(other, username="app", password="pw").fcall("f", 0) == 7


def test_the_key_of_the_cells_allows_only_their_calls(tmp_path, monkeypatch):
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "secret")
    with cluster(tmp_path, 2, password="secret") as (one, other):
        assert len(slots_of(other)) == 8192
        look = calls.encode(calls.Look(0))
        key = calls.reply_of(master_of(one).execute_command("FPL.CLUSTER", "CALL", look), calls.View).map.key.encode()
        with Connection(one.ports[1]) as raw:
            assert raw.ask(b"FPL.CLUSTER", b"CALL", look).startswith(b"-NOAUTH")
            assert raw.ask(b"AUTH", CELL_USER, key[::-1]).startswith(b"-WRONGPASS")
            assert raw.ask(b"AUTH", CELL_USER, key) == b"+OK"
            for request in (b"GET", b"k"), (b"INFO",), (b"ACL", b"LIST"), (b"FPL.CLUSTER", b"CALL", look):
                assert raw.ask(*request).startswith(b"-NOPERM")
            assert raw.ask(b"FPL.CLUSTER", b"CALL", b"\xc1").startswith(b"-ERR this is no request")


@pytest.mark.long
@pytest.mark.parametrize("knows_a_dead_learner", [False, True])
def test_repair_introduces_cells_that_have_lost_each_other(tmp_path, capsys, knows_a_dead_learner):
    with cluster(tmp_path, 2) as (one, other):
        tool("move", one, "0-16383")  # so that it no longer calls the other one
        other.kill(1)
        [new] = one.join()
        one.member("replace", one.name_of(1), one.name_of(new))
        if knows_a_dead_learner:
            one.wait_end(1)
            one.member(
                "add", f"r9={HOST}:{one.ports[1]}", "--learner", f"--peer={HOST}:{one.peer_ports[1]}",
                f"--admin={HOST}:{one.admin_ports[1]}")
        other.start(1)
        other.wait_ready()
        tool("repair", one, other)
        assert "has the new addresses" in capsys.readouterr().out
        with pytest.raises(redis.ResponseError, match=f":{one.ports[new]}"):
            master_of(other).get("k")
        tool("move", other, "0-9")


@pytest.mark.long
def test_a_master_without_a_lease_shows_no_map_and_says_why(tmp_path):
    with cluster(tmp_path, 1, replicas=3, lease={"election_timeout_ms": 5000}) as (cell,):
        master = cell.master()
        remote = Remote(0, "c1", [Address(HOST, cell.ports[i]) for i in (master, *{*cell.ids} - {master})])
        for i in {*cell.ids} - {master}:
            cell.kill(i)
        wait_until(lambda: not cell.info(master)["lease_held"], "the end of the lease")
        with closing(remote), pytest.raises(CommandFailed, match="no majority confirms its master"):
            remote.look(0)


def test_a_cell_without_a_majority_is_reported_with_each_silent_replica(tmp_path):
    with cells(tmp_path, 1, replicas=3) as (cell,):
        master = cell.master()
        silent = min({*cell.ids} - {master}), master  # in this order, or the other two might elect one of them
        for i in silent:
            cell.kill(i)
        remote = Remote(0, "c1", [Address(HOST, port) for port in cell.ports.values()])
        with closing(remote), pytest.raises(CommandFailed, match="no master answers") as failure:
            remote.look(0)
        assert all(f"{HOST}:{cell.ports[i]}: " in str(failure.value) for i in silent)
        hinted = str(failure.value).partition(" status ")[2].rstrip("`")
        assert {*hinted.split(",")} == {*cell.addresses().split(",")}


def test_a_dry_run_forecasts_each_share_of_a_cell_that_is_no_cluster_yet(tmp_path, capsys):
    with cells(tmp_path, 3) as made:
        with master_of(made[0]) as master:
            master.mset(dict.fromkeys(range(300), 1))
        tool("add", *made, "--yes", "--dry-run")
        assert " ".join(capsys.readouterr().out.split()).count("about 100 keys") == 2


@contextmanager
def with_disks(folder, replicas=1):
    """Yield two cells of a cluster, each with its `Disks`."""
    with ExitStack() as stack:
        made = []
        for n in 1, 2:
            (folder / f"d{n}").mkdir()
            disks = Disks(folder / f"d{n}", replicas)
            limits = {"segment_bytes": 1 << 17}
            cell = Cell(folder / f"c{n}", replicas, limits=limits, env=disks.env, settings={"id": n})
            made.append((stack.enter_context(cell), disks))
        tool("add", *(cell for cell, _ in made))
        yield made


def fill_slot(cell, count):
    """Give a slot of the cell that many keys, and return it."""
    tag = key_in(slots_of(cell))
    for first in range(0, count, 1000):
        master_of(cell).mset({f"{{{tag}}}{n}": os.urandom(3000) for n in range(count)[first : first + 1000]})
    return key_slot(tag.encode())


def ask(cell, request, kind=calls.View, **options):
    reply = master_of(cell, **options).execute_command("FPL.CLUSTER", "CALL", calls.encode(request))
    return calls.reply_of(reply, kind)


@pytest.mark.long
def test_a_source_whose_clock_has_jumped_ahead_keeps_its_slots(tmp_path):
    with cluster(tmp_path, 2) as (source, target):
        wait_until(lambda: source.info(1)["cluster_phase"] == "idle", "the sweep after the first move")
        taker, slots = ask(target, calls.Look(0)).cell, ((0, 0),)
        for move, ahead_ms in ((1, 3_600_000), (2, 0)):
            stream = ask(source, calls.Begin(0, move, slots), int)
            parts = (ask(source, calls.Next(0, stream, number), calls.Part) for number in range(100))
            last = next(part for part in parts if part.is_last)
            give = calls.Give(0, move, slots, last.stamp, taker, last.clock_ms - ahead_ms)
            assert bool(ask(source, give, calls.Answer).revision) == (not ahead_ms)


def fill_log(cell):
    with pytest.raises(redis.TimeoutError):  # steps go on while they fit, and then one waits
        for _ in range(100_000):
            ask(cell, calls.Look(0, fences=True), timeout=1)


def pull_until(target, slots, is_reached):
    """Move these slots one after the other, until a move is seen at some point. A source may refuse at first."""

    def look():
        if is_reached():
            return True
        if target.info(1)["cluster_phase"] == "idle":
            slot = min({*slots} - slots_of(target))
            ask(target, calls.Pull(0, ((slot, slot),)))
        return False

    wait_until(look, "that point of a move")


@pytest.mark.long
def test_a_full_disk_at_either_cell_is_named_and_the_move_can_be_repeated(tmp_path, capsys):
    with with_disks(tmp_path) as ((source, source_disks), (target, target_disks)):
        slot = fill_slot(source, 700)
        target_disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC))  # so it fills up during the copy
        tool("move", target, slot, "--wait=0.5", code=1)
        assert f":{target.ports[1]}) is full" in capsys.readouterr().err
        target_disks.release()
        tool("move", target, slot)

        source_disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC))
        key = key_in(slots_of(source))
        with suppress(redis.ResponseError):
            for _ in range(1000):
                master_of(source).set(key, os.urandom(5000))
        tool("move", target, key_slot(key.encode()), "--wait=0.5", code=1)
        assert f":{source.ports[1]}) is full" in capsys.readouterr().err
        give = calls.Give(0, 1, ((0, 0),), 1, ask(target, calls.Look(0)).cell)
        with pytest.raises(redis.ResponseError, match="disk is full"):
            ask(source, calls.Begin(0, 1, ((0, 0),)))
        fill_log(source)
        for request in give, calls.Look(0, fences=True):  # each repetition would leave a task that waits
            with pytest.raises(redis.exceptions.TryAgainError, match="disk is full"):
                ask(source, request)
        source_disks.release()
        tool("move", target, key_slot(key.encode()))
        assert master_of(target).dbsize() == 701


@pytest.mark.long
def test_full_followers_are_named_once_they_stop_the_cell(tmp_path, capsys):
    with with_disks(tmp_path, 3) as ((one, disks), (other, _)):
        followers, key = [i for i in one.ids if i != one.master()], key_in(slots_of(one))
        master, slots = master_of(one), sorted(slots_of(other))

        def fill(i):
            with suppress(redis.ResponseError):
                master.set(key, os.urandom(5000))
            return one.info(i)["disk_full"]

        disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC), followers[0])
        wait_until(lambda: fill(followers[0]), "a full follower")
        tool("move", one, slots[0])
        disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC), followers[1])
        wait_until(lambda: fill(followers[1]), "another one")
        wait_until(lambda: ask(one, calls.Look(0)).is_disk_full, "the master to know")  # writes would use up its log
        for target, slot in (one, slots[1]), (other, slots[0]):
            tool("move", target, slot, "--wait=0.5", code=1)
            assert "a disk of test (" in capsys.readouterr().err
        with pytest.raises(redis.exceptions.TryAgainError, match="disk is full"):
            ask(one, calls.Pull(0, ((slots[1], slots[1]),)))
        assert [ask(cell, calls.Look(0)).phase for cell in (one, other)] == [PHASE_IDLE] * 2
        # A step still fits, so a hand-over that has begun can end, and a repair can go on.
        give = calls.Give(0, 1, (), 0, ask(other, calls.Look(0)).cell)
        assert not ask(one, give, calls.Answer).revision
        ask(one, calls.Look(0, fences=True))
        disks.release()
        tool("move", one, slots[1])


@pytest.mark.long
def test_a_full_disk_is_named_and_the_repair_can_be_repeated(tmp_path, capsys):
    with with_disks(tmp_path) as ((recovered, disks), (other, _)):
        master_of(recovered).set(key := key_in(slots_of(recovered)), "kept")
        recovered.kill()
        assert run(["recover", str(recovered.data(1)), "--yes"]) == 0
        recovered.start()
        recovered.master()
        disks.strike(Fault(NEW_LOGS, Call.WRITE, errno.ENOSPC))
        fill_log(recovered)
        capsys.readouterr()
        tool("repair", recovered, other, "--wait=0.5", code=1)
        last = capsys.readouterr().err.splitlines()[-1]
        assert "nothing was repaired" in last and f":{recovered.ports[1]})" in last and "disk is full" in last
        disks.release()
        tool("repair", recovered, other)
        assert master_of(recovered).get(key) == b"kept"


@pytest.mark.long
def test_a_move_that_loses_a_cell_says_that_it_may_still_end(tmp_path, capsys):
    with with_disks(tmp_path) as ((source, _), (target, disks)), ThreadPoolExecutor(1) as pool:
        slot = fill_slot(source, 8000)
        disks.strike(Fault(LOGS, Call.WRITE, delay_ms=100))
        moving = pool.submit(tool, "move", target, slot, "--wait=1", code=1)
        wait_until(lambda: target.info(1)["cluster_phase"] == "loading", "the copy")
        target.kill()
        moving.result()
        assert "may still end it" in capsys.readouterr().err


@pytest.mark.long
@pytest.mark.timed
def test_a_repeated_command_waits_while_its_move_makes_progress(tmp_path, capsys):
    with with_disks(tmp_path) as ((source, _), (target, disks)):
        slot = fill_slot(source, 8000)
        disks.strike(Fault(LOGS, Call.WRITE, delay_ms=100))
        ask(target, calls.Pull(0, ((slot, slot),)))
        capsys.readouterr()
        tool("move", target, f"{slot}-{slot + 1}", "--wait=1")
        said = capsys.readouterr()
        assert said.out.count("moved 1 slot ") == 2 and "trying again" not in said.err
        assert master_of(target).dbsize() == 8000


@pytest.mark.long
def test_a_late_part_is_not_taken_for_one_of_another_clock(tmp_path):
    with with_disks(tmp_path) as ((source, disks), (target, _)):
        disks.strike(Fault(LOGS, Call.WRITE, delay_ms=150))  # the last part waits for a step, ...
        pull_until(target, range(99), lambda: source.info(1)["cluster_sending"])
        time.sleep(0.05)
        target.pause(1)  # ... and then in the target's socket
        time.sleep(1.5)
        target.resume(1)
        wait_until(lambda: target.info(1)["cluster_phase"] == "idle", "the end of the move")
        assert "clocks" not in target.log(1).read_text()


@pytest.mark.long
def test_a_new_master_of_the_target_ends_the_stream_of_the_last_one(tmp_path):
    with with_disks(tmp_path) as ((source, _), (target, disks)):
        slot = fill_slot(source, 2000)
        disks.strike(Fault(LOGS, Call.WRITE, delay_ms=50))
        pull_until(target, range(slot, 8192), lambda: source.info(1)["cluster_sending"])
        target.kill(1)
        disks.release()
        target.start(1)
        target.wait_ready()
        wait_until(lambda: not source.info(1)["cluster_sending"], "its end", 3)


@pytest.mark.long
def test_repair_of_a_source_that_lost_its_data_during_the_hand_over(tmp_path, capsys):
    with with_disks(tmp_path) as ((source, disks), (target, _)):
        disks.strike(Fault(LOGS, Call.WRITE, delay_ms=150))
        pull_until(target, range(99), lambda: target.info(1)["cluster_phase"] == "ready")
        source.kill(1)
        disks.release()
        shutil.rmtree(source.data(1))
        source._begun.clear()
        source.start(1)
        source.wait_ready()
        tool("repair", target, source, "--wait=5", code=1)
        assert "has lost its data" in capsys.readouterr().err
        tool("repair", target, source, "--wait=5", "--accept-loss")
        assert slots_of(source) == {*range(16384)} - slots_of(target)
        tool("move", target, "0-99")


@pytest.mark.long
def test_the_mastership_returns_to_the_preferred_replica(tmp_path):
    with cluster(tmp_path, 2, replicas=3, settings={"prefer": "r2"}) as both:
        one, other = both
        one.restart(2)
        wait_until(lambda: all(cell.master() == 2 for cell in both), "the preferred masters", 90)

        def names_the_master():
            with Connection(one.ports[2]) as raw:
                return raw.ask(b"GET", key_in(slots_of(other)).encode()).endswith(b":%d" % other.ports[2])

        wait_until(names_the_master, "the new master's address in MOVED")
        assert one.stop(2) == 0  # while the other cell's poll waits there
