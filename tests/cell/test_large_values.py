"""Values of up to 128 MiB go through failures, snapshots and all tools that move data."""

import os
import random
import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from tests.cell.test_rebuild import wait_whole
from tests.cell.test_undo import compact
from tests.kit import clusters
from tests.kit.archives import Archiver, Tools
from tests.kit.following import CAUGHT_UP, Follower
from tests.redis_server.witness import redis_server
from xxhash import xxh3_64_hexdigest as digest

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops import feedback
from fastpaxos_live.spec.limits import LARGE_VALUE_BYTES_MAX
from fastpaxos_live.testing import HOST, Cell, Connection, connect, request, wait_until

pytestmark = pytest.mark.long

MIB = 1 << 20
LARGE = {"value_bytes_max": LARGE_VALUE_BYTES_MAX}
PATIENT = {"election_timeout_ms": 15_000}  # three replicas share the processors of a busy machine
BITS = 8 * LARGE_VALUE_BYTES_MAX


@pytest.fixture
def tool(capsys: pytest.CaptureFixture[str]) -> Tools:
    return Tools(capsys)


def package() -> bytes:
    return random.Random(1).randbytes(100 * MIB)


def fill(client: redis.Redis) -> list[object]:
    """Store the largest bitmap, and a large value among many fields. Return what `found` must show."""
    client.setbit("{a}bits", BITS - 1, 1)
    client.setrange("{a}bits", 5 * MIB, b"middle")
    client.hset("{a}jobs", mapping=dict.fromkeys(range(3000), "short"))
    client.hset("{a}jobs", "job", package())
    return found(client)


def found(client: redis.Redis) -> list[object]:
    """Return digests, since pytest would take minutes to show a difference of the values."""

    def read() -> list[object]:
        try:
            values = client.get("{a}bits"), client.hget("{a}jobs", "job")
        except redis.ConnectionError:  # a master that is replaced closes the connections whose replies it holds
            return []
        return [*(digest(value or b"") for value in values), client.hlen("{a}jobs")]

    return wait_until(read, "a master that stays")


def test_a_field_goes_through_a_follower_and_outlasts_the_master(tmp_path: Path) -> None:
    with Cell(tmp_path, limits=LARGE) as cell:
        master, value = cell.master(), package()
        client = cell.client(master % 3 + 1)
        epoch = client.execute_command("FPL.EPOCH")
        assert client.hset("jobs", "job", value) == 1 and client.execute_command("FPL.EPOCH") == epoch
        for _ in "before", "after":
            read = client.hget("jobs", "job"), *client.hmget("jobs", "job"), client.hscan("jobs")[1][b"job"]
            assert {*map(digest, read)} == {digest(value)}
            if master in cell.running():
                cell.kill(master)
                cell.master()


def test_they_outlast_snapshots_and_a_rebuild(tmp_path: Path) -> None:
    with Cell(tmp_path, limits=LARGE, lease=PATIENT, restarts=True) as cell:
        wait_whole(cell)
        stored, lost = fill(cell.client(cell.master())), cell.master() % 3 + 1
        compact(cell)
        cell.kill(lost)
        shutil.rmtree(cell.data(lost))
        cell.data(lost).mkdir()
        cell.start(lost)
        wait_whole(cell)
        cell.wait_equal()
        cell.kill()
        cell.start()
        assert found(cell.client(cell.wait_ready())) == stored


def test_they_come_back_from_a_backup_an_archive_and_undo(tmp_path: Path, tool: Tools) -> None:
    url, backup = tmp_path / "archive", tmp_path / "backup.fpl"
    with Cell(tmp_path / "cell", 1, limits=LARGE) as cell:
        with Archiver(cell, url) as archiver:
            archiver.wait_for(cell)
            stored = fill(client := cell.client(1))
            tool("backup", cell, backup)
            client.flushall()
            [deletion] = tool("deletions", cell)["deletions"]
            assert tool("undo", cell, "--before", deletion["instance"])["restored"] == 2 and found(client) == stored
            archiver.wait_for(cell)
        for source in url, backup:
            cell.kill()
            shutil.rmtree(cell.data(1))
            tool("restore", source, "--config", cell.config, "--name", "r1")
            cell.start()
            assert found(cell.client(cell.wait_ready())) == stored


def test_they_move_between_cells_whatever_the_setting_of_the_target(tmp_path: Path) -> None:
    with (
        Cell(tmp_path / "c1", 1, limits=LARGE, settings={"name": "c1", "id": 1}) as first,
        Cell(tmp_path / "c2", 1, settings={"name": "c2", "id": 2}) as second,
    ):
        stored = fill(first.client(1))
        clusters.tool("add", first, second, "--yes")
        assert found(second.client(1)) == stored


@pytest.mark.parametrize(
    ("size", "memory", "bitmaps"), [(LARGE_VALUE_BYTES_MAX, 0, 1), (48 * MIB, 256 * MIB, 1), (48 * MIB, 512 * MIB, 4)]
)
def test_a_bitmap_that_keeps_changing_moves_whole(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], size: int, memory: int, bitmaps: int
) -> None:
    """Its old version has to wait for its turn in the copy, also if it exceeds an eighth of the memory limit.

    Several may be too much. Then the command's advice must work.
    """

    def change() -> int:
        with clusters.client(first) as client:
            count = 0
            while not is_moved.is_set():
                assert client.setbit(keys[count % bitmaps], count * 1_000_003 % (8 * size - 1), 1) == 0
                count += 1
        return count

    is_moved, limits = threading.Event(), {"value_bytes_max": size, "memory_bytes_max": memory}
    keys = [f"{{a}}bits{n}" for n in range(bitmaps)]
    with clusters.cells(tmp_path, 2, limits=limits, lease=PATIENT) as (first, second), ThreadPoolExecutor(1) as pool:
        for key in keys:
            first.client(1).setbit(key, 8 * size - 1, 1)
        for part in range(20):
            first.client(1).mset({f"{{a}}{part}.{n}": bytes(200) for n in range(5000)})
        changes = pool.submit(change)
        try:
            code = run(["cluster", "add", first.addresses(), second.addresses(), "--yes"])
        finally:
            is_moved.set()
        if code:
            assert bitmaps > 1 and "Pause the clients that write to it" in capsys.readouterr().err
            changes.result()
            clusters.tool("add", first, second, "--yes")
        assert changes.result() > 0 and sum(map(second.client(1).bitcount, keys)) == changes.result() + bitmaps


def test_import_names_the_setting_and_copies_with_it(tmp_path: Path, tool: Tools) -> None:
    advice = f"the largest key needs [limits] value_bytes_max = {LARGE_VALUE_BYTES_MAX} at all replicas"
    with redis_server(tmp_path) as port:
        source, sources = connect(port), (tmp_path / "dump.rdb", f"redis://{HOST}:{port}")
        stored = fill(source)
        source.set("short", "1")
        source.rpush("queue", bytes(40 * MIB))
        source.save()
        with Cell(tmp_path / "usual", 1) as cell:
            for name in sources:
                assert tool("import", name, cell, code=1)["needs_value_bytes_max"] == LARGE_VALUE_BYTES_MAX
                assert advice in tool.err
        with Cell(tmp_path / "large", 1, limits=LARGE) as cell:
            for name in sources:
                cell.client(1).flushall()
                said = tool("import", name, cell, "--allow-partial")
                assert [one["key"] for one in said["left_out_keys"]] == ["queue"] and "largest key" not in tool.err
                assert found(cell.client(1)) == stored


@pytest.mark.parametrize("type", ["string", "hash", "list"])
def test_import_names_the_setting_before_its_first_write(
    tmp_path: Path, tool: Tools, monkeypatch: pytest.MonkeyPatch, type: str
) -> None:
    said, size = [], 3 * MIB
    with redis_server(tmp_path) as port, Cell(tmp_path / "cell", 1, limits={"value_bytes_max": 2 * MIB}) as cell:
        source, client, url = connect(port), cell.client(1), f"redis://{HOST}:{port}"
        source.mset(dict.fromkeys(map(str, range(3000)), "short"))
        source.set("smaller", bytes(size - 1))
        later = connect(port, db=1)
        if type == "string":
            later.set("k", bytes(size))
        elif type == "hash":
            later.hset("k", mapping=dict.fromkeys(range(20_000), "short") | {"long": bytes(size)})
        else:
            later.rpush("k", *range(3000), bytes(size))
        advice = f"the largest key needs [limits] value_bytes_max = {size} at all replicas"
        monkeypatch.setattr(feedback, "warn", lambda line: said.append((line, client.dbsize())))
        assert tool("import", url, cell, code=1)["needs_value_bytes_max"] == size
        assert [one for one in said if "largest key" in one[0]] == [(advice, 0)] and client.dbsize() == 3000
        client.flushall()
        source.config_set("repl-diskless-sync-delay", 1000)  # so no dump comes
        source.config_set("repl-diskless-sync", "yes")
        with Follower(tmp_path / "log", url, cell.addresses()) as follower:
            follower.wait_for(advice)


def test_import_makes_no_first_pass_over_a_small_server(tmp_path: Path, tool: Tools) -> None:
    with redis_server(tmp_path) as port, Cell(tmp_path / "cell", 1) as cell:
        (source := connect(port)).set("k", "v")
        assert tool("import", f"redis://{HOST}:{port}", cell)["written"] == 1
        assert "cmdstat_memory|usage" not in source.info("commandstats")


def test_all_passes_of_an_import_share_a_password_from_a_pipe(tmp_path: Path, tool: Tools) -> None:
    reader, writer = os.pipe()
    with open(reader), redis_server(tmp_path) as port, Cell(tmp_path / "cell", 1) as cell:
        with open(writer, "w") as pipe:
            pipe.write("word\n")
        connect(port).pipeline().set("k", "v").config_set("requirepass", "word").execute()
        assert tool("import", f"redis://{HOST}:{port}", cell, "--password-file", f"/dev/fd/{reader}")["written"] == 1


def test_import_follows_large_writes(tmp_path: Path) -> None:
    with redis_server(tmp_path) as port, Cell(tmp_path / "cell", 1, limits=LARGE) as cell:
        stored = fill(source := connect(port))
        source.config_set("client-output-buffer-limit", "replica 0 0 0")
        with Follower(tmp_path / "log", f"redis://{HOST}:{port}", cell.addresses()) as follower:
            follower.wait_for(CAUGHT_UP, 120)
            assert found(client := cell.client(1)) == stored
            with source.pipeline() as atomic:
                atomic.incr("n").set("{a}bits", package()).incr("n").execute()
            source.hset("{a}jobs", "job", package()[::-1])
            source.incr("n")
            wait_until(lambda: client.get("n") == b"3" or follower.process.poll(), "the last write", 120)
            assert found(client) == found(source), follower.said


def test_a_lower_or_unequal_setting_loses_nothing(tmp_path: Path, tool: Tools) -> None:
    envs = {i: {"FASTPAXOS_VALUE_BYTES_MAX": str(LARGE_VALUE_BYTES_MAX)} for i in (1, 2, 3)}
    with Cell(tmp_path, env=envs, lease=PATIENT) as cell:
        lower = cell.master() % 3 + 1
        envs[lower] = {}
        cell.restart(lower)
        stored = fill(cell.client(cell.wait_ready()))
        assert found(cell.client(lower)) == stored
        tool.code("doctor", cell)
        assert "the replicas differ in value_bytes_max" in tool.out
        cell.wait_equal()
        cell.kill()
        envs.update(dict.fromkeys(envs, {}))
        cell.start()
        client = cell.client(cell.wait_ready())
        assert found(client) == stored and len(dict(client.hscan_iter("{a}jobs"))) == 3001
        with pytest.raises(redis.ResponseError, match="value_bytes_max"):
            client.append("{a}bits", "x")
        assert client.setbit("{a}bits", 0, 1) == 0 and client.save() and client.delete("{a}bits", "{a}jobs") == 2


@pytest.mark.parametrize("is_forwarded", [False, True])
def test_ten_writes_at_once_stay_within_2_gib(tmp_path: Path, is_forwarded: bool) -> None:
    data = request(b"SET", b"k", bytes(LARGE_VALUE_BYTES_MAX))

    def write(port: int) -> bytes:
        with Connection(port, timeout=300) as connection:
            connection.send(data)
            return connection.reply()

    limits = LARGE | {"clients_bytes_max": 4 << 30, "write_timeout_ms": 60_000}
    with Cell(tmp_path, limits=limits, lease=PATIENT) as cell, ThreadPoolExecutor(10) as pool:
        at = cell.master() % 3 + 1 if is_forwarded else cell.master()
        assert [*pool.map(write, [cell.ports[at]] * 10)] == [b"+OK"] * 10
        for i in cell.ids:
            peak_kib = Path(f"/proc/{cell.pid(i)}/status").read_text().partition("VmHWM:")[2].split()[0]
            assert int(peak_kib) < 2 << 20


def test_the_largest_value_fits_into_a_forwarded_transaction_and_a_session(tmp_path: Path) -> None:
    with Cell(tmp_path, limits=LARGE | {"write_timeout_ms": 60_000, "busy_ms_max": 15_000}, lease=PATIENT) as cell:
        client, value = cell.client(cell.master() % 3 + 1), bytes(LARGE_VALUE_BYTES_MAX)
        with client.pipeline() as atomic:
            assert atomic.set("a", value).incr("n").execute() == [True, 1]
        session = client.execute_command("FPL.SESSION", "OPEN")
        assert [client.execute_command("FPL.SESSION", session, 1, "HSET", "h", "f", value) for _ in "12"] == [1, 1]
        assert client.restore("b", 0, client.dump("a")) and client.copy("b", "c") and client.rename("c", "longer")
        assert client.strlen("longer") == client.hstrlen("h", "f") == len(value)
        cell.wait_equal()
