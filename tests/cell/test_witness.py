"""Cells of real processes with a witness: it has no keys, and still no acknowledged write is lost."""

import json
import shutil
import subprocess
import time
from pathlib import Path
from urllib.request import urlopen

import pytest
import redis
from tests.cell.test_disk_space import DISK_BYTES, KEYS, LIMITS, VALUE_BYTES, Writer

from fastpaxos_live.config.cell import ConfigError, load_config
from fastpaxos_live.disk.names import snapshot_instance
from fastpaxos_live.host.exits import STAY_DOWN
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.spec.errors import ERR_WITNESS
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, Connection, wait_until

W = 3


def roles(cell):
    """Return the master, and the other full replica."""
    master = cell.master()
    return master, 3 - master


def snapshots(cell, i):
    return {snapshot_instance(path.name): path for path in cell.data(i).iterdir() if snapshot_instance(path.name)}


def count(cell, i, times):
    client = cell.client(i)
    return [client.incr("counter") for _ in range(times)][-1]


def copy_snapshot(cell, source):
    """Let a full replica take a snapshot, and wait until the witness has the same file."""
    cell.client(source).save()
    instance = cell.info(source)["snapshot_instance"]
    wait_until(lambda: instance in snapshots(cell, W), "a copy")
    assert snapshots(cell, W)[instance].read_bytes() == snapshots(cell, source)[instance].read_bytes()


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("witness"), lease=LONG_LEASE, witnesses=[W]) as cell:
        cell.client(cell.master()).set("key", "value")
        yield cell


def test_a_witness_answers_no_command_as_if_there_were_no_data(shared):
    refusal = ERR_WITNESS + f"{HOST}:{shared.ports[shared.master()]}".encode()
    requests = [
        [b"GET", b"key"], [b"SET", b"key", b"other"], [b"DBSIZE"], [b"SCAN", b"0"], [b"KEYS", b"*"], [b"RANDOMKEY"],
        [b"BLPOP", b"list", b"0"], [b"EVAL", b"return 1", b"0"], [b"SCRIPT", b"EXISTS", b"0" * 40],
        [b"MEMORY", b"USAGE", b"key"], [b"WATCH", b"key"], [b"PUBLISH", b"news", b"text"], [b"SUBSCRIBE", b"news"],
        [b"PSUBSCRIBE", b"__key*"], [b"PUBSUB", b"CHANNELS"], [b"CLIENT", b"TRACKING", b"ON"], [b"CLUSTER", b"SLOTS"],
        [b"FPL.CURSOR"], [b"FPL.EPOCH"], [b"FPL.CHANGES", b"0"], [b"SYNC"], [b"FUNCTION", b"LIST"],
        [b"DEBUG", b"DIGEST"],
    ]  # fmt: skip
    for words in requests:
        with Connection(shared.ports[W]) as connection:
            assert connection.ask(*words) == refusal, words
    for name, command in COMMANDS.items():
        if command.keys[0] and not command.subcommands:
            with Connection(shared.ports[W]) as connection:
                assert connection.ask(name.encode(), *[b"1"] * (abs(command.arity) - 1))[:1] == b"-", name
    with pytest.raises(redis.ResponseError, match="this replica is a witness"):
        shared.client(W).pipeline().get("key").execute()
    assert shared.info(W)["witness"] == 1 and "db0" not in shared.info(W)


def test_a_witness_shows_no_checksum_of_the_state(shared):
    for i in shared.ids:
        with urlopen(f"http://{HOST}:{shared.admin_ports[i]}/status") as reply:
            for fields in (shared.info(i), json.load(reply)):
                assert ("state_checksum" in fields) == (i != W)


def test_lists_for_clients_omit_the_witness_and_it_is_a_sentinel(shared):
    master, follower = (shared.ports[i] for i in roles(shared))
    client, name = shared.client(shared.master()), "mymaster"
    assert [int(each[1]) for each in client.role()[2]] == [follower]
    assert client.info()["connected_slaves"] == 1
    assert str(shared.ports[W]) not in str(client.execute_command("CLUSTER SLOTS"))
    sentinel = redis.Sentinel([(HOST, shared.ports[W])])
    assert sentinel.discover_master(name) == (HOST, master)
    assert sentinel.discover_slaves(name) == [(HOST, follower)]
    assert len(client.execute_command("SENTINEL", "SENTINELS", name)) == 2
    with shared.client(W).pubsub() as events:
        events.subscribe("+switch-master")
        assert events.get_message(timeout=10)["type"] == "subscribe"
    with pytest.raises(redis.ResponseError, match="is a witness"):
        client.execute_command("FAILOVER", "TO", HOST, shared.ports[W])


def test_a_witness_copies_snapshots_and_asks_for_one(shared):
    master, follower = roles(shared)
    copy_snapshot(shared, follower)
    count(shared, master, 3)
    shared.wait_equal()
    assert shared.client(W).save()
    assert max(snapshots(shared, W)) == shared.info(master)["instance_applied"]
    assert not shared.info(master)["rdb_saves"]


@pytest.mark.parametrize(
    ("core", "entries", "copies"), [("cython", 1, 0), ("cython", 100, 0), ("cython", 20, 3), ("python", 20, 3)]
)
@pytest.mark.long
def test_nothing_is_lost_with_the_only_store_that_had_it(tmp_path, core, entries, copies):
    with Cell(tmp_path, core=core, witnesses=[W], restarts=True) as cell:
        master, follower = roles(cell)
        cell.client(master).mset({f"key {number}": number for number in range(1000)})
        cell.kill(follower)
        for _ in range(copies):
            count(cell, master, entries)
            copy_snapshot(cell, master)
        last = count(cell, master, entries)
        cell.kill(master)
        shutil.rmtree(cell.data(master))
        cell.start(follower)
        assert cell.wait_ready() == follower
        assert (cell.client(follower).get("counter"), cell.client(follower).dbsize()) == (b"%d" % last, 1001)
        assert ("snapshot installed" in cell.log(follower).read_text()) == bool(copies)
        cell.start(master)
        cell.wait_counting()
        cell.wait_equal()


def small_disk(directory):
    library, source = directory / "small_disk.so", Path(__file__).with_name("small_disk.c")
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, source, "-ldl"], check=True)
    env = {"LD_PRELOAD": str(library), "FPL_SMALL_BYTES": str(4 * DISK_BYTES)}
    return {W: env | {"FPL_SMALL_DISK": str((directory / "cell" / f"r{W}").resolve())}}


@pytest.mark.long
def test_logs_are_compacted_while_the_other_store_is_away(tmp_path):
    with Cell(tmp_path / "cell", limits=LIMITS, env=small_disk(tmp_path), witnesses=[W], restarts=True) as cell:
        master, follower = roles(cell)
        cell.kill(follower)
        writer = Writer(cell.client(master))
        wait_until(lambda: writer.write() and cell.client(master).save(), "the first snapshot without the other store")
        for _ in range(20 * 4 * DISK_BYTES // VALUE_BYTES):
            assert writer.write(), "a write was refused"
            time.sleep(2 * VALUE_BYTES / DISK_BYTES)  # an eighth of the disk between two looks at it
            if writer.count % KEYS == 0:  # and a busy machine may take seconds for a copy
                wait_until(lambda: not any(cell.info(i)["rdb_bgsave_in_progress"] for i in (master, W)), "snapshots")
        assert cell.info(master)["instance_compacted"] > cell.info(master)["instance_applied"] // 2
        cell.kill(master)
        cell.start(follower)
        assert cell.wait_ready() == follower
        assert dict(zip(writer.said, cell.client(follower).mget(writer.said), strict=True)) == writer.said


@pytest.mark.long
def test_a_wiped_witness_rebuilds_and_a_follower_becomes_one_and_back(tmp_path):
    with Cell(tmp_path, witnesses=[W], restarts=True, password="first") as cell:
        master, follower = roles(cell)
        client = cell.client(master)
        client.execute_command("ACL", "SETUSER", "app", "on", ">old", "+@all", "~*")
        for _ in range(2):
            count(cell, master, 5)
            for i in (master, follower):
                cell.client(i).save()
        cell.kill(W)
        shutil.rmtree(cell.data(W))
        cell.start(W)
        cell.wait_counting()
        assert snapshots(cell, W) and cell.client(W, username="app", password="old").ping()
        client.execute_command("ACL", "SETUSER", "app", "<old", ">new")
        for _ in range(2):
            cell.wait_equal()
            with pytest.raises(redis.AuthenticationError):
                cell.client(W, username="app", password="old").ping()
            assert cell.client(W, username="app", password="new").ping()
            cell.restart(W)
        for i, witnesses in ((W, set()), (follower, {follower})):
            cell.witnesses = witnesses
            cell.restart(i)
            cell.wait_counting()
            cell.wait_equal()
        last = count(cell, cell.wait_ready(), 1)
        cell.kill(master)
        assert cell.wait_ready() == W and cell.client(W).get("counter") == b"%d" % last


@pytest.mark.long
def test_a_witness_heals_a_damaged_snapshot(tmp_path):
    with Cell(tmp_path, witnesses=[W], restarts=True) as cell:
        master, follower = roles(cell)
        count(cell, master, 5)
        copy_snapshot(cell, follower)
        [path] = snapshots(cell, W).values()
        with path.open("r+b") as file:
            file.seek(path.stat().st_size // 2)
            file.write(b"damage")
        count(cell, master, 5)
        wait_until(lambda: "the damage is healed" in cell.log(W).read_text(), "the cure")
        before = len(cell.log(W).read_text())
        cell.restart(W)
        cell.wait_counting()
        assert "rebuild" not in cell.log(W).read_text()[before:]


@pytest.mark.long
def test_five_members_survive_any_two_and_hand_over_with_one_down(tmp_path):
    with Cell(tmp_path, 5, witnesses=[4, 5]) as cell:
        wait_until(lambda: cell.info(cell.master())["failures_tolerated"] == 2, "two tolerated failures")
        first = cell.master()
        down, second = sorted({1, 2, 3} - {first})
        cell.kill(down)
        last = count(cell, first, 3)
        cell.client(first).execute_command("FAILOVER", "TIMEOUT", 30_000)
        wait_until(lambda: cell.master() == second, "a hand-over")
        cell.kill(second)
        assert cell.wait_ready() == first and count(cell, first, 1) == last + 1
        cell.kill(first)
        cell.start(down)
        assert cell.wait_ready() == down and count(cell, down, 1) == last + 2


def test_a_file_with_a_majority_of_witnesses_is_refused(tmp_path):
    config = Cell(tmp_path).config
    config.write_text(config.read_text().replace('name = "r2"', 'name = "r2"\nwitness = true'))
    assert [replica.name for replica in load_config(config).full_replicas] == ["r1", "r3"]
    config.write_text(config.read_text().replace('name = "r3"', 'name = "r3"\nwitness = true'))
    with pytest.raises(ConfigError, match="at most 1 of 3 can be one, not r2 and r3"):
        load_config(config)


@pytest.mark.long
def test_a_second_witness_is_refused_by_itself_and_by_the_master(tmp_path):
    with Cell(tmp_path, witnesses=[W]) as cell:
        master, follower = roles(cell)
        cell.witnesses |= {follower, 4}
        cell.restart(follower)
        assert cell.wait_end(follower) == STAY_DOWN
        assert "with r3, this replica would complete a majority of witnesses" in cell.log(follower).read_text()
        cell.witnesses.remove(follower)
        cell.start(follower)
        cell.wait_counting()
        cell.join()
        with pytest.raises(AssertionError, match="witnesses must be fewer than a majority"):
            cell.member("replace", f"r{follower}", "r4")
        cell.member("replace", "r3", "r4")
        cell.kill(master)
        assert cell.wait_ready() == follower
