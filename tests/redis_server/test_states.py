"""INFO has Redis's fields also without a master, and while a replica catches up. Monitors read them just then."""

import random
import shutil

import pytest
from bench.systems.disks import FOREVER_MS, Call, Disks, Fault
from tests.access.guarded import Guarded
from tests.cell.test_undo import SMALL, compact
from tests.redis_server.witness import HOST, redis_server

from fastpaxos_live.testing import Cell, connect, wait_until

DOWN = {"master_link_down_since_seconds"}
SYNCING = {f"master_sync_{name}" for name in "total_bytes read_bytes left_bytes perc last_io_seconds_ago".split()}
VARYING = ("cmdstat_", "latency_", "errorstat_", "db", "cause", "disk_", "undo_")  # with data, or a first reading


def replication_at(client):
    return dict(line.split(":", 1) for line in client.ask("INFO replication").decode().splitlines() if ":" in line)


@pytest.mark.long
def test_these_are_the_fields_that_redis_adds_and_it_drops_none(tmp_path):
    slow = "--repl-diskless-sync-delay", "0", "--rdb-key-save-delay", "100000"
    with redis_server(tmp_path, *slow) as port, redis_server(tmp_path) as other:
        master, replica = connect(port), connect(other)
        master.mset(dict.fromkeys(range(20), 1))

        def fields_when(name, value):
            found = wait_until(lambda: (info := replica.info("replication")).get(name) == value and info, name)
            return found.keys()

        replica.replicaof(HOST, port)
        syncing, healthy = fields_when("master_sync_in_progress", 1), fields_when("master_link_status", "up")
        master.shutdown(nosave=True, now=True)
        down = fields_when("master_link_status", "down")
    assert (down - healthy, syncing - healthy) == (DOWN, DOWN | SYNCING)
    assert {name for name in healthy - (down & syncing) if "link_up_since" not in name} <= {"master_client_id"}


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_follower_without_a_master_says_since_when(core):
    cell = Guarded(core)
    client = cell.connect(cell.place("follower"))
    cell.services[client.id].poll()
    healthy = replication_at(client)
    cell.down |= set(cell.ids) - {client.id}
    cell.until(lambda: replication_at(client)["master_link_status"] == "down")
    began = cell.now
    cell.run(3000)
    down = replication_at(client)
    assert down.keys() == healthy.keys() | DOWN and not healthy.keys() & DOWN
    assert int(down["master_link_down_since_seconds"]) == pytest.approx((cell.now - began) / 1e6, abs=1)
    assert down["master_port"] == healthy["master_port"]
    cell.down.clear()
    cell.until(lambda: not replication_at(client).keys() & DOWN)


@pytest.mark.long
def test_a_replica_that_starts_alone_and_then_needs_a_snapshot_lacks_no_field(tmp_path):
    def fields():
        return cell.client(3).info("everything")

    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", limits=SMALL, env=disks.env) as cell:
        cell.client(1).set("long", random.randbytes(8 << 20))
        follower = cell.client(cell.master() % 3 + 1).info("everything")
        usual = {name for name in follower if not name.startswith(VARYING)}
        cell.kill(3)
        compact(cell)
        cell.kill()
        shutil.rmtree(cell.data(3))
        cell.start(3)
        alone = wait_until(fields, "r3")
        assert usual | DOWN <= alone.keys() and alone["master_link_down_since_seconds"] == -1

        disks.strike(Fault("*.part", Call.SYNC, delay_ms=FOREVER_MS), 3)
        cell.start(1, 2)
        syncing = wait_until(lambda: (info := fields()).get("master_sync_read_bytes") and info, "a part of a snapshot")
        assert usual | SYNCING <= syncing.keys() and syncing["master_sync_in_progress"] == 1
        total, read, left = (syncing[f"master_sync_{name}_bytes"] for name in ("total", "read", "left"))
        assert total == read + left and syncing["master_sync_perc"] == pytest.approx(100 * read / total, abs=0.01)
        assert syncing["master_sync_last_io_seconds_ago"] >= 0
        disks.release(3)
