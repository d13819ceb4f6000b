"""Real cells on machines with slow or full disks, little memory or processor time, and bad links."""

import errno
import json
import os
import subprocess
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path
from threading import Event

import pytest
import redis
from bench.systems.disks import Call, Disks, Fault
from tests.cell.test_disk_space import small_disk
from tests.kit import CORES, clusters
from tests.kit.programs import require_tool, run
from tests.kit.sampling import MORE
from tests.kit.sickness import causes, lead, lose_packets, small_machine, starved

from fastpaxos_live.client import Client
from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.server.footprint import Capacity
from fastpaxos_live.testing import HOST, Cell, Connection, request, wait_until

MIB = 1 << 20


def writes(client, *arguments):
    with suppress(redis.ResponseError):
        return client.set(*arguments)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("sync_ms", [400, 2000])
def test_slow_disks_elect_a_master(tmp_path, sync_ms):
    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", env=disks.env, limits={"write_timeout_ms": 20_000}) as cell:
        cell.wait_counting()
        disks.strike(Fault("*", Call.SYNC, delay_ms=sync_ms))
        cell.kill(cell.master())
        client = cell.client(cell.running()[0])
        wait_until(lambda: writes(client, "k", 1), "a write", 60)


@pytest.mark.long
def test_a_starved_master_hands_over(tmp_path):
    with Cell(tmp_path, lease={"replica_ms": 2000}) as cell:
        master = cell.wait_ready()
        with starved(cell, master):
            wait_until(lambda: cell.master() != master, "another master")
            wait_until(lambda: "starved" in causes(cell, cell.master()), "the cause")
        assert "hardly gets a processor" in cell.log(master).read_text()
        wait_until(lambda: "starved" not in causes(cell, cell.master()), "its end")


@pytest.mark.long
def test_the_preferred_replica_rests_after_it_has_given_way(tmp_path):
    with Cell(tmp_path, lease={"replica_ms": 2000}, settings={"prefer": "r1"}) as cell:
        with starved(cell, lead(cell, 1)):
            wait_until(lambda: cell.master() != 1, "another master")
        client = cell.client(2)
        client.set("timer", 1, ex=45)
        wait_until(lambda: cell.master() == 1 or not client.exists("timer"), "the time after which it would return", 60)
        assert cell.master() != 1


@pytest.mark.long
def test_a_master_with_lossy_links_hands_over(tmp_path):
    with Cell(tmp_path, lease={"replica_ms": 1000}) as cell:
        lead(cell, 3)
        lose_packets(cell, 0.08)
        wait_until(lambda: "lossy_link" in causes(cell, 1), "the cause")
        wait_until(lambda: cell.master() != 3, "another master")


def test_a_master_that_is_cut_off_lets_sentinel_clients_go(tmp_path):
    with Cell(tmp_path, limits={"wait_master_ms": 1000}) as cell, Connection(cell.ports[3]) as client:
        cell.client(1).sentinel_masters()  # it is enough that one replica was asked
        lead(cell, 3)
        wait_until(lambda: cell.info(3).get("failures_tolerated") == 1, "the facts of all")
        lose_packets(cell, 1)
        assert client.is_closed()
        assert cell.client(3).sentinel_get_master_addr_by_name("mymaster") is None
        assert cell.client(3).sentinel_master("mymaster")["is_sdown"]
        with Connection(cell.ports[3]) as node:
            node.ask(b"CLIENT", b"SETINFO", b"LIB-NAME", b"node-redis")
            assert node.ask(b"SENTINEL", b"MASTER", b"mymaster").startswith(b"-CLUSTERDOWN")


@pytest.mark.long
def test_a_library_that_retries_repeats_no_write_in_a_stall(tmp_path):
    def count(key, at, size):
        client = redis.Redis(HOST, cell.ports[at], socket_timeout=None)  # with its default retries
        while not is_over.is_set():
            pipeline = client.pipeline(transaction=False)
            for _ in range(size):
                pipeline.incr(key)
            for reply in pipeline.execute(raise_on_error=False):
                most[key] += "nothing was done" not in str(reply) and "CLUSTERDOWN" not in str(reply)

    most, is_over = Counter(), Event()
    with Cell(tmp_path, limits={"wait_master_ms": 2000, "write_timeout_ms": 4000}) as cell:
        cell.client(lead(cell, 3)).sentinel_masters()
        with ThreadPoolExecutor(8) as pool:
            counting = [pool.submit(count, n, 3, 1 + n % 2 * 4) for n in range(8)]
            wait_until(lambda: len(+most) == 8, "writes of all")
            cell.pause(1), cell.pause(2)
            wait_until(lambda: "closing the connections" in cell.log(3).read_text(), "the dismissal")
            cell.resume(1), cell.resume(2)
            cell.wait_ready()
            is_over.set()
            [each.result() for each in counting]
        assert all(int(cell.client(1).get(key)) <= count for key, count in most.items())


@pytest.mark.long
def test_sentinel_clients_leave_a_starved_replica(tmp_path):
    with Cell(tmp_path, lease={"replica_ms": 2000}) as cell:
        master = cell.wait_ready()
        client = redis.Sentinel([(HOST, cell.ports[master % 3 + 1])]).master_for("mymaster")
        counts = [client.incr("n")]
        with starved(cell, master):
            wait_until(lambda: counts.append(client.incr("n")) or client.info()["tcp_port"] != cell.ports[master],
                       "a client at the successor")
        assert counts == [*range(1, len(counts) + 1)]


@pytest.mark.long
@pytest.mark.parametrize("fsync", ["always", "interval:100", "never"])
def test_slow_syncs_cause_no_election(tmp_path, fsync):
    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", env=disks.env, settings={"fsync": fsync}, lease={"boost_ms": 1000}) as cell:
        cell.wait_counting()
        master = cell.master()
        client, epoch = cell.client(master), cell.info(master)["epoch"]
        for delay_ms in 150, 1200:  # a boost that has begun when the disks slow down can't be taken back
            disks.strike(Fault("*", Call.SYNC, delay_ms=delay_ms))
            client.set("timer", 1, px=3000)
            wait_until(lambda: client.incr("n") and not client.exists("timer"), "the time of some boosts")
        assert cell.info(cell.master())["epoch"] == epoch


@pytest.mark.long
@pytest.mark.parametrize("slow", [0, 1], ids=["source", "target"])
def test_slots_move_between_slow_disks(tmp_path, slow):
    disks = Disks(tmp_path, 1)
    with ExitStack() as stack:
        cells = [
            stack.enter_context(Cell(tmp_path / f"c{n}", 1, settings={"name": f"c{n}", "id": n + 1},
                                     env=disks.env if n == slow else {})) for n in (0, 1)]
        clusters.tool("add", *cells)
        key = clusters.key_in(clusters.slots_of(cells[0]))
        disks.strike(Fault("*", Call.SYNC, delay_ms=700))
        cells[0].client(1).set(key, 1)
        clusters.tool("move", cells[1], key_slot(key.encode()), "--wait", "30s")
        assert cells[1].client(1).get(key) == b"1"


@pytest.mark.long
@pytest.mark.timed
def test_a_busy_master_stays(tmp_path):
    with Cell(tmp_path, limits={"segment_bytes": 64 * MIB}) as cell:
        before = cell.info(master := cell.wait_ready())
        command = [require_tool("redis-benchmark"), "-h", HOST, "-p", str(cell.ports[master]), "-q", "-l"]
        with pytest.raises(subprocess.TimeoutExpired):
            subprocess.run([*command, *"-t set,get -c 200 -P 32 -r 1000000 -d 100".split()], stdout=subprocess.DEVNULL,
                           timeout=60 * float(os.environ.get("MINUTES", MORE / 2)))
        assert cell.info(master)["epoch"] == before["epoch"] and "hands over" not in cell.log(master).read_text()


def test_followers_name_a_long_script(tmp_path):
    with Cell(tmp_path, limits={"busy_ms_max": 15_000, "write_timeout_ms": 60_000}) as cell:
        master = cell.wait_ready()
        follower = master % 3 + 1
        with Connection(cell.ports[master]) as client:
            client.send(request(b"EVAL", b"while true do end", b"0"))
            wait_until(lambda: cell.info(follower)["long_step"], "the announcement")
            said = run("status", "--check", f"{HOST}:{cell.ports[follower]}").stdout
            assert f"r{master} runs a long script" in said and "no master" not in said
            assert cell.info(follower)["ready"] == 1


@pytest.mark.parametrize("core", CORES)
def test_on_a_full_disk_one_reads_backs_up_and_deletes(tmp_path, core):
    disks = Disks(tmp_path, 1)
    with Cell(tmp_path / "cell", 1, core, limits={"segment_bytes": 1 << 17}, env=disks.env) as cell:
        client, count = cell.client(1), 0
        disks.strike(Fault("*.new", Call.WRITE, errno.ENOSPC))
        for size in 5000, 100:
            while writes(client, count, bytes(size)) and writes(client, "brief", 1, 1):
                count += 1
        wait_until(lambda: not writes(client, "", ""), "the last byte")
        wait_until(lambda: client.get("brief") is None, "an expiry")
        keys = client.dbsize()
        assert keys == len([*client.scan_iter()]) == len(client.keys()) >= count
        assert client.eval("return #redis.call('GET', '0')", 0) == 5000
        with pytest.raises(redis.ResponseError, match="disk full"):
            client.eval("redis.call('DEL', '0') redis.call('SET', 'new', string.rep('x', 200))", 0)
        assert json.loads(run("backup", cell.addresses(), tmp_path / "copy", "--json").stdout)["keys"] == keys
        assert client.delete(0) == 1 and client.pipeline().unlink(1).execute() == [1]
        with Client(cell.addresses()) as own:
            assert own.delete(2) == 1
        with pytest.raises(redis.ResponseError, match="disk full"):
            while True:
                client.delete("missing")
        assert client.flushall()


@pytest.mark.long
def test_deletions_free_a_disk_that_the_data_has_filled(tmp_path):
    env = small_disk(tmp_path, Disks(tmp_path, 1), 1)
    with Cell(tmp_path / "cell", 1, limits={"segment_bytes": 2 * MIB}, env=env) as cell:
        client, count = cell.client(1), 0
        with suppress(AssertionError):  # until it stays full for longer than a retry
            while wait_until(partial(writes, client, count, bytes(100_000)), "room", 8):
                count += 1
        assert client.delete(*range(3, count)) == count - 3
        for _ in range(100):
            wait_until(lambda: writes(client, "k", bytes(100_000)), "room")


def kib(cell, field):
    return int(Path(f"/proc/{cell.pid(1)}/status").read_text().split(f"{field}:")[1].split()[0])


@pytest.mark.long
@pytest.mark.parametrize("policy", ["noeviction", "allkeys-lru"])
def test_values_that_change_their_size_stay_within_the_memory(tmp_path, policy):
    env = {1: small_machine(tmp_path, 1024 * MIB)}
    with Cell(tmp_path / "cell", 1, limits={"segment_bytes": 64 * MIB}, env=env) as cell:
        client, parts = cell.client(1), [range(first, first + 1000) for first in range(0, 550_000, 1000)]
        client.config_set("maxmemory-policy", policy)
        for part in parts:
            client.mset(dict.fromkeys(part, bytes(1000)))
        for part in parts:
            client.delete(*(key for key in part if key % 4))
        with suppress(redis.OutOfMemoryError):
            for first in range(0, 30_000, 30):
                client.mset({f"large {key}": bytes(30_000) for key in range(first, first + 30)})
        print(f"peak {kib(cell, 'VmHWM') >> 10} MiB, data {cell.info(1)['used_memory'] >> 20} MiB")
        assert kib(cell, "VmHWM") < 1024 << 10 and cell.info(1)["used_memory"] > 400 * MIB
        assert policy != "noeviction" or "memory_short" in causes(cell, 1)
        for part in parts:
            client.delete(*part)
        wait_until(lambda: kib(cell, "RssAnon") << 10 < cell.info(1)["used_memory"] + 200 * MIB, "free memory")
        wait_until(lambda: writes(client, "k", bytes(30_000)), "room")


def test_growth_beyond_the_ceiling_costs_as_much_data_and_no_more():
    capacity = Capacity(1024 * MIB)
    capacity.note(960 * MIB, 500 * MIB)
    for resident in (*range(962, 990, 2), 988, 988):
        capacity.note(resident * MIB, capacity.bytes)
    assert capacity.bytes == 472 * MIB


def fragmented() -> Capacity:
    """Return the capacity of a process at its ceiling of 960 MiB, after half of its 500 MiB of data were deleted."""
    capacity = Capacity(1024 * MIB)
    for store in 500, 250:
        capacity.note(960 * MIB, store * MIB)
    return capacity


def test_growth_without_writes_costs_only_as_much_as_lasts():
    capacity = fragmented()
    for resident in (964, 968, 962) * 20:  # snapshots, of which the first has left 2 MiB
        capacity.note(resident * MIB, 250 * MIB)
        assert capacity.bytes >= (500 - (resident - 960)) * MIB
    assert capacity.bytes == 498 * MIB


@pytest.mark.parametrize("growth", [3, 40])
def test_growth_beside_small_writes_costs_nothing_once_it_has_passed(growth):
    capacity, store = fragmented(), 250
    for resident in (960 + growth, 960) * 20:
        store += 2
        capacity.note(resident * MIB, store * MIB)
    assert capacity.bytes == 500 * MIB


def test_pages_that_were_given_back_are_taken_again_for_free():
    capacity = fragmented()
    for resident in range(940, 961, 2):
        capacity.note(resident * MIB, (resident - 690) * MIB)
    assert capacity.bytes == 500 * MIB


def test_slow_growth_of_a_full_cache_costs_as_much():
    capacity = Capacity(1024 * MIB)
    capacity.note(960 * MIB, 500 * MIB)
    for resident in range(960 * MIB, 980 * MIB, MIB // 8):
        capacity.note(resident, capacity.bytes)
    assert capacity.bytes // MIB == 480


def test_writes_that_miss_the_holes_are_stopped_until_more_is_deleted():
    capacity = fragmented()
    capacity.note(962 * MIB, 252 * MIB)
    assert capacity.bytes == 250 * MIB
    for resident, store in (962, 200), (965, 200), (965, 220), (967, 240):  # small writes fit
        capacity.note(resident * MIB, store * MIB)
        assert capacity.bytes > store * MIB


def test_deletions_can_hide_writes_that_miss_the_holes_only_within_the_leeway():
    capacity, resident, store = fragmented(), 960, 250
    while capacity.bytes > store * MIB:
        resident, store = resident + 2, store - 1
        capacity.note(resident * MIB, store * MIB)
    assert resident == 994


def test_a_script_stays_within_a_small_container(tmp_path):
    copy = "local all = {} for i = 1, 80 do all[i] = redis.call('GET', i) redis.call('COPY', i, -i) end"
    with Cell(tmp_path / "cell", 1, env={1: small_machine(tmp_path, 256 * MIB)}) as cell:
        client = cell.client(1)
        for key in range(1, 81):
            client.setrange(key, MIB, key)
        with pytest.raises(redis.ResponseError):
            client.eval(copy, 0)
        assert kib(cell, "VmHWM") < 256 << 10 and client.dbsize() == 80
