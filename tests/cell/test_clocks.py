"""No step of the wall clocks moves a deadline, and the cell's time follows them."""

import json
import time
from datetime import UTC, datetime
from threading import Thread

import pytest
from tests.kit import clusters
from tests.kit.programs import run
from tests.kit.sickness import Clocks, causes, lead

from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.testing import Cell, wait_until

HOUR_S = 3600


def wait_for_offset(cell, seconds):
    wait_until(lambda: round(cell.info(cell.master())["clock_offset_ms"] / 1000) == seconds, "the offset")


def test_a_lock_outlives_corrected_clocks(tmp_path):
    clocks = Clocks(tmp_path / "clock", -HOUR_S)
    with Cell(tmp_path / "cell", env=dict.fromkeys((1, 2, 3), clocks.variables)) as cell:
        master = cell.wait_ready()
        wait_until(lambda: all(cell.info(id).get("failures_tolerated") == 1 for id in cell.ids), "the master's facts")
        clocks.set(0)
        assert cell.client(master).set("lock", "a", nx=True, ex=600)
        assert cell.client(lead(cell, master % 3 + 1)).ttl("lock") > 500  # before the offset is logged
        wait_for_offset(cell, HOUR_S)
        cell.client(cell.master()).set("later", "1")  # so that all have recorded the offset as chosen
        cell.wait_equal()
        cell.restart(*cell.ids)
        assert 500 < cell.client(cell.wait_ready()).ttl("lock") <= 600


@pytest.mark.long
@pytest.mark.parametrize("then", ["the third starts", "the slow one is set", "a lock is taken"])
def test_a_slow_clock_at_a_start_moves_no_deadline(tmp_path, then):
    clocks = {id: Clocks(tmp_path / f"clock{id}", 0) for id in (1, 2, 3)}
    with Cell(tmp_path / "cell", env={id: each.variables for id, each in clocks.items()}) as cell:
        client, at = cell.client(cell.wait_ready()), int(time.time()) + 2 * HOUR_S
        assert client.set("token", "1", ex=600) and client.set("later", "1", exat=at)
        cell.wait_equal()
        cell.kill()
        for id, ahead_s in (1, HOUR_S), (2, -24 * HOUR_S), (3, HOUR_S):  # the cell was down for an hour
            clocks[id].set(ahead_s)
        cell.start(1, 2)
        master = cell.master()  # `wait_ready` writes, which would keep the lag
        assert cell.client(master).exists("token"), "one clock alone can't end a time to live"
        if then == "a lock is taken":
            assert cell.client(1).set("lock", "a", nx=True, ex=600)
            cell.start(3)
            wait_until(lambda: cell.info(1)["clock_offset_ms"] > 0, "the offset")
            assert cell.client(1).ttl("lock") > 500
            return
        clocks[2].set(HOUR_S) if then == "the slow one is set" else cell.start(3)
        wait_until(lambda: not cell.client(1).exists("token"), "the time of a majority")
        assert cell.client(1).expiretime("later") == at and cell.info(1)["clock_offset_ms"] == 0


@pytest.mark.long
def test_one_wrong_clock_changes_nothing(tmp_path):
    clocks = Clocks(tmp_path / "clock", 0)
    with Cell(tmp_path / "cell", env={1: clocks.variables}) as cell:
        client = cell.client(lead(cell, 1))
        clocks.set(HOUR_S)
        client.set("timer", "1", ex=4)
        wait_until(lambda: not client.exists("timer"), "the time in which the cell would have followed")
        assert cell.info(1)["clock_offset_ms"] == 0 and "clock_offset" in causes(cell, 1)


def test_absolute_times_and_the_tools_follow_corrected_clocks(tmp_path):
    clocks = Clocks(tmp_path / "clock", 2 * HOUR_S)
    with Cell(tmp_path / "cell", 1, env={1: clocks.variables}) as cell:
        client = cell.client(1)
        clocks.set(0)
        wait_until(lambda: "cell_time" in causes(cell, 1) or cell.info(1)["clock_offset_ms"], "a warning")
        wait_for_offset(cell, -2 * HOUR_S)
        at = int(time.time() + HOUR_S) * 1000
        client.set("k", "1", pxat=at)
        client.execute_command("HSETEX", "h", "PXAT", at, "FIELDS", 1, "f", "1")
        assert abs(int(client.xadd("s", {"f": "1"}).split(b"-")[0]) / 1000 - time.time()) < 60
        assert abs(cell.info(1)["time_ms"] / 1000 - time.time()) < 60
        keys = {line["key"]: line for line in map(json.loads, run("export", cell.addresses()).stdout.splitlines())}
        assert keys["k"]["expires_ms"] == keys["h"]["field_expires_ms"]["f"] == at
        cell.restart(1)  # from the snapshot
        assert cell.client(cell.wait_ready()).pexpiretime("k") == at


@pytest.mark.long
def test_replay_finds_a_time_before_a_start_with_a_wrong_clock(tmp_path):
    clocks = Clocks(tmp_path / "clock", 0)
    with Cell(tmp_path / "cell", 1, env={1: clocks.variables}) as cell:

        def mistake(key):
            cell.client(1).set(key, "1")
            before = time.time() + 0.1
            wait_until(lambda: time.time() > before + 0.1, "a later time")
            cell.client(1).flushall()
            cell.stop(1)
            return datetime.fromtimestamp(before, UTC).isoformat()

        times = {"early": mistake("early")}
        clocks.set(2 * HOUR_S)
        cell.start(1)
        cell.wait_ready()
        clocks.set(0)
        wait_for_offset(cell, -2 * HOUR_S)
        times["late"] = mistake("late")
        for key, until in times.items():
            done = run("replay", cell.data(1), "--until", until, "--dump")
            assert json.loads(done.stdout)["key"] == key and ("the clocks were set" in done.stderr) == (key == "early")


@pytest.mark.long
def test_slots_move_between_cells_with_different_offsets(tmp_path):
    clocks = Clocks(tmp_path / "clock", -HOUR_S)
    with clusters.cells(tmp_path, 1, env={1: clocks.variables}) as [one], Cell(
        tmp_path / "c2", 1, settings={"name": "c2", "id": 2}
    ) as other:
        clocks.set(0)
        wait_for_offset(one, HOUR_S)
        clusters.tool("add", one, other)
        client, at, ids = clusters.client(one), int(time.time() + 600) * 1000, []
        client.set("{b}k", "1", pxat=at)
        client.hset("{b}h", mapping=dict.fromkeys(range(20_000), "value"))
        client.execute_command("HPEXPIREAT", "{b}h", at, "FIELDS", 10_000, *range(10_000))
        client.pexpireat("{b}h", at + 1)
        client.xgroup_create("{b}s", "g", mkstream=True)
        for target in other, one:
            mover = Thread(target=clusters.tool, args=("move", target, key_slot(b"b")))
            mover.start()
            while mover.is_alive():
                client.set("{b}lock", "1", ex=600)
                client.set("{b}far", "1", ex=10**12)
                ids.append(client.xadd("{b}s", {"f": "1"}))
                client.xreadgroup("g", "c", {"{b}s": ">"})
            there = target.client(1)
            assert (there.pexpiretime("{b}k"), there.pexpiretime("{b}h")) == (at, at + 1)
            assert there.execute_command("HPEXPIRETIME", "{b}h", "FIELDS", 2, 9_999, 10_000) == [at, -1]
            assert 500 < there.ttl("{b}lock") <= 600 and [id for id, _ in there.xrange("{b}s")] == ids
            assert 0 < there.xpending_range("{b}s", "g", "-", "+", 1)[0]["time_since_delivered"] < 600_000
            assert "another effect" not in target.log(1).read_text()
