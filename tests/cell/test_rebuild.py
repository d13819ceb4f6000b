"""Replicas that lose something on their disks rebuild from the others, and vote again."""

import json
import os
import random
import shutil
import signal
import threading
import time
from collections.abc import Callable
from pathlib import Path

import pytest
import redis
from tests.cell.test_up import Up, ports_of_up, status
from tests.kit.programs import assert_one_line, run
from tests.kit.sampling import MORE

from fastpaxos_live.disk.datadir import read_meta, write_meta
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES
from fastpaxos_live.host.exits import AGAIN
from fastpaxos_live.ops.local.cell import state_of
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.testing import Cell, connect, listens, wait_until

Damage = Callable[[Path, Path, random.Random], None]


def edit_meta(path: Path, **changes: object) -> None:
    """Change fields of a directory's meta.json, checksum included."""
    directory = OsDirectory(path)
    directory.enter(make=False)
    meta = read_meta(directory)
    write_meta(directory, type(meta)(**{name: getattr(meta, name) for name in meta.__struct_fields__} | changes))
    directory.close()


def stop_sound(up: Up, path: Path) -> None:
    """Stop a new cell of three. One that started late rebuilds, and meta.json records the end only some time later."""
    wait_until(lambda: all(state_of(path / f"r{id}") == "sound" for id in (1, 2, 3)), "three sound directories")
    assert up.finish(signal.SIGTERM) == 0


def wait_whole(cell: Cell) -> None:
    """Wait until all replicas vote, and have the same data."""
    cell.wait_ready()
    for id in cell.ids:
        wait_until(lambda id=id: cell.info(id)["voting"], f"the vote of r{id}")
    cell.wait_equal()


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_each_replica_may_lose_its_disk(tmp_path: Path, core: str) -> None:
    """One after the other, so that in the end no disk of the first day is left."""
    with Cell(tmp_path, core=core) as cell:
        wait_whole(cell)
        for lost in cell.ids:
            with cell.client(cell.master()) as client:
                client.set(f"before {lost}", lost)
                cell.kill(lost)
            shutil.rmtree(cell.data(lost))
            cell.data(lost).mkdir()
            cell.start(lost)
            wait_whole(cell)
        cell.kill(1)  # the other two are a majority
        with cell.client(cell.master()) as client:
            assert [client.get(f"before {lost}") for lost in cell.ids] == [b"1", b"2", b"3"]
        cell.start(1)
        cell.wait_ready()
        cell.wait_equal()


def flip(path: Path, other: Path, drawn: random.Random) -> None:
    """Flip a bit of the log or of meta.json."""
    file = path / drawn.choice(("meta.json", "log.00000000"))
    data = bytearray(file.read_bytes())
    data[drawn.randrange(2000 if file.name == "meta.json" else 5000)] ^= 1 << drawn.randrange(8)
    file.write_bytes(data)


def cut(path: Path, other: Path, drawn: random.Random) -> None:
    """Cut a file short."""
    file = path / drawn.choice(("meta.json", "log.00000000"))
    with file.open("r+b") as opened:
        opened.truncate(drawn.randrange(file.stat().st_size))


def remove(path: Path, other: Path, drawn: random.Random) -> None:
    """Remove a file."""
    (path / drawn.choice(("meta.json", "log.00000000"))).unlink()


def swap(path: Path, other: Path, drawn: random.Random) -> None:
    """Put another replica's file in place of one."""
    name = drawn.choice(("meta.json", "log.00000000"))
    shutil.copy(other / name, path / name)


def forget(path: Path, other: Path, drawn: random.Random) -> None:
    """Let the machine crash under a relaxed policy."""
    edit_meta(path, fsync="interval:100", clean=False, boot_id="another")


@pytest.mark.parametrize(
    "damage", [forget, *(pytest.param(damage, marks=pytest.mark.long) for damage in (flip, cut, remove, swap))])
def test_a_damaged_directory_heals_itself(tmp_path: Path, damage: Damage) -> None:
    drawn = random.Random(damage.__name__)
    with Cell(tmp_path) as cell:
        wait_whole(cell)
        with cell.client(cell.master()) as client:
            for i in range(30):
                client.set(f"k{i}", i)
        for lost in cell.ids[1:]:
            cell.kill(lost)
            damage(cell.data(lost), cell.data(1), drawn)
            cell.start(lost)
            wait_whole(cell)
            assert list(cell.data(lost).glob("lost.*"))

            def is_replaced(lost: int = lost) -> bool:
                cell.client(lost).incr("changes")
                cell.client(lost).save()
                return not list(cell.data(lost).glob("lost.*"))

            wait_until(is_replaced, "the end of the old files")


def empty(path: Path, other: Path, drawn: random.Random) -> None:
    """Empty a file, or the whole directory."""
    name = drawn.choice(("meta.json", "log.00000000", ""))
    if name:
        (path / name).write_bytes(b"")
    else:
        shutil.rmtree(path)


def put_back(path: Path, other: Path, drawn: random.Random) -> None:
    """Put yesterday's file, or all of them, in place of today's."""
    name = drawn.choice(("meta.json", "log.00000000", ""))
    if name:
        shutil.copy(yesterday(path) / name, path / name)
    else:
        shutil.rmtree(path)
        shutil.copytree(yesterday(path), path)


def yesterday(path: Path) -> Path:
    return path.with_name(f"yesterday-{path.name}")


@pytest.mark.long
def test_the_cell_recovers_from_any_damage(tmp_path: Path, fresh_seed: int) -> None:
    """Whatever happens to one directory, all replicas vote again by themselves, and have the same data."""
    drawn, damages = random.Random(fresh_seed), 20 * MORE

    def whole() -> bool:
        cell.revive()
        infos = [cell.info(id) for id in cell.ids]
        same = {(info["instance_applied"], info["state_checksum"]) for info in infos}
        return all(info["voting"] for info in infos) and len(same) == 1

    with Cell(tmp_path) as cell:
        wait_until(whole, "three votes")
        for id in cell.ids:
            cell.kill(id)
            shutil.copytree(cell.data(id), yesterday(cell.data(id)))
            cell.start(id)
            wait_until(whole, "three votes")
        for count in range(damages):
            with cell.client(cell.master()) as client:
                client.set(f"k{count}", count)
            lost, other = drawn.sample(cell.ids, 2)
            how = drawn.choice((flip, flip, cut, cut, remove, empty, swap, put_back))
            cell.kill(lost)
            how(cell.data(lost), cell.data(other), drawn)
            cell.start(lost)
            wait_until(whole, f"three votes after damage {count}, {how.__name__} on r{lost}")
        with cell.client(cell.master()) as client:
            assert [client.get(f"k{count}") for count in range(damages)] == [b"%d" % count for count in range(damages)]


@pytest.mark.long
def test_a_directory_that_was_put_back_is_noticed(tmp_path: Path) -> None:
    """Its own files look sound; only the others know that something is missing."""
    with Cell(tmp_path) as cell:
        wait_whole(cell)
        lost = next(id for id in cell.ids if id != cell.master())
        cell.kill(lost)
        shutil.copytree(cell.data(lost), tmp_path / "backup")
        cell.start(lost)
        cell.wait_ready()
        with cell.client(cell.master()) as client:
            client.set("later", 1)
        cell.wait_equal()
        cell.kill(lost)
        shutil.rmtree(cell.data(lost))
        (tmp_path / "backup").rename(cell.data(lost))
        cell.start(lost)
        assert cell.wait_end(lost) == AGAIN
        assert "the others know more of this disk" in cell.log(lost).read_text()
        cell.start(lost)
        wait_whole(cell)


@pytest.mark.long
def test_a_crash_of_the_machine_under_a_relaxed_policy(tmp_path: Path) -> None:
    port = ports_of_up()
    up = Up("--data", tmp_path, "--fsync", "interval:50", "--port", port, "--plain")
    try:
        up.wait_ready()
        with connect(port) as client:
            client.set("k", "v")
            epoch = client.info()["epoch"]
        stop_sound(up, tmp_path)
        for id in (1, 2, 3):
            edit_meta(tmp_path / f"r{id}", clean=False, boot_id="another")
        up.close()
        up = Up("--data", tmp_path, "--plain")
        up.wait_ready()
        assert any("the machine crashed with fsync interval:50" in line for line in up.lines)
        # While the others join, the master may close a connection.
        wait_until(lambda: status(port)["failures_tolerated"] == 1, "three votes")
        with connect(port) as client:
            assert client.get("k") == b"v"
            assert client.info()["epoch"] > epoch + 1000  # no epoch that was lost is used again
    finally:
        up.close()


@pytest.mark.long
def test_a_crash_that_left_no_entry(tmp_path: Path) -> None:
    """All replicas would rebuild, and none would have the data."""
    port = ports_of_up()
    up = Up("--data", tmp_path, "--fsync", "never", "--port", port, "--plain")
    try:
        up.wait_ready()
        stop_sound(up, tmp_path)
        for id in (1, 2, 3):
            edit_meta(tmp_path / f"r{id}", clean=False, end=0, boot_id="another")
            os.truncate(tmp_path / f"r{id}" / "lock", 0)  # its mark: nothing was synced
            for file in (tmp_path / f"r{id}").glob("log.*"):
                size = file.stat().st_size
                os.truncate(file, SEGMENT_HEADER_BYTES)
                os.truncate(file, size)
        up.close()
        (tmp_path / "r1").rename(tmp_path / "away")  # it may be the one that has everything
        assert_one_line(run("up", "--data", tmp_path, "--plain"), 1, "no other replica has any entry")
        (tmp_path / "r1").rmdir()
        (tmp_path / "away").rename(tmp_path / "r1")
        up = Up("--data", tmp_path, "--plain")
        up.wait_ready()
        assert any("the cell starts empty" in line for line in up.lines)
        with connect(port) as client:
            assert client.set("k", "v")
    finally:
        up.close()


@pytest.mark.long
def test_up_goes_on_after_a_recovery(tmp_path: Path) -> None:
    port = ports_of_up()
    up = Up("--data", tmp_path, "--port", port, "--plain")
    try:
        up.wait_ready()
        with connect(port) as client:
            client.set("k", "v")
        wait_until(lambda: len({row["instance_applied"] for row in status(port)["replicas"]}) == 1, "equal replicas")
        stop_sound(up, tmp_path)
        for name in ("r1", "r3"):
            shutil.rmtree(tmp_path / name)
        up.close()
        edit_meta(tmp_path / "r2", incarnation=0)  # it may have a part of the data, or all: only the operator can tell
        refused = run("up", "--data", tmp_path, "--plain")
        assert refused.returncode == 1 and f"recover {tmp_path}/r2" in refused.stderr
        edit_meta(tmp_path / "r2", incarnation=1)
        up = Up("--data", tmp_path, "--plain")
        wait_until(lambda: any("no master" in line for line in up.lines), "its problem")
        assert f"recover {tmp_path}/r2" in up.lines[0]
        wait_until(lambda: listens(port + 1), "r2 to run")
        assert_one_line(run("recover", tmp_path / "r2"), 1, "data directory in use")
        up.close()
        assert run("recover", tmp_path / "r2", "--yes").returncode == 0
        up = Up("--data", tmp_path, "--plain")
        up.wait_ready()
        wait_until(lambda: status(port + 1)["failures_tolerated"] == 1, "three votes")
        with connect(port + 1) as client:
            assert client.get("k") == b"v"
    finally:
        up.close()


class Writer(threading.Thread):
    """Writes one key after the other, and keeps those that were acknowledged."""

    def __init__(self, cell: Cell) -> None:
        super().__init__(daemon=True)
        self.cell = cell
        self.done: list[int] = []
        self.ends = False

    def run(self) -> None:
        number = 0
        while not self.ends:
            number += 1
            try:
                with self.cell.client(number % 3 + 1, timeout=1.0) as client:
                    client.set(f"n{number}", number)
                self.done.append(number)
            except (redis.RedisError, OSError):
                time.sleep(0.01)  # as any client would


@pytest.mark.long
def test_no_acknowledged_write_is_lost_whatever_happens_to_one_disk(tmp_path: Path, fresh_seed: int) -> None:
    """In each round a directory is damaged, emptied or put back, and later each of the other replicas is killed."""
    drawn, rounds = random.Random(fresh_seed), 4 * MORE

    def whole() -> bool:
        cell.revive()
        return all(cell.info(id)["voting"] for id in cell.ids) and cell.info(cell.master())["failures_tolerated"] == 1

    with Cell(tmp_path) as cell:
        wait_until(whole, "three votes")
        writer = Writer(cell)
        writer.start()
        for _ in range(rounds):
            lost, how = drawn.choice(cell.ids), drawn.choice((flip, cut, remove, swap, forget, shutil.rmtree, None))
            other = next(id for id in cell.ids if id != lost)
            cell.kill(lost)
            backup = tmp_path / f"backup{lost}"
            if how is None and backup.exists():
                shutil.rmtree(cell.data(lost))
                shutil.copytree(backup, cell.data(lost))
            elif how is shutil.rmtree:
                shutil.rmtree(cell.data(lost))
            elif how is not None:
                how(cell.data(lost), cell.data(other), drawn)
            cell.start(lost)
            wait_until(whole, f"three votes after {how}")
            for id in cell.ids:
                if id != lost:
                    cell.kill(id)
                    cell.start(id)
                    wait_until(whole, "three votes")
            cell.kill(lost)
            shutil.rmtree(backup, ignore_errors=True)
            shutil.copytree(cell.data(lost), backup)
            cell.start(lost)
            wait_until(whole, "three votes")
        writer.ends = True
        writer.join()
        cell.wait_equal()
        with cell.client(cell.master()) as client:
            missing = [number for number in writer.done if client.get(f"n{number}") is None]
        assert len(writer.done) > 100 * rounds and missing == []


@pytest.mark.long
def test_recover_resumes_from_the_remaining_log(tmp_path: Path) -> None:
    with Cell(tmp_path) as cell:
        wait_whole(cell)
        with cell.client(cell.master()) as client:
            client.set("k", "v")
        cell.wait_equal()
        for id in cell.ids:
            cell.kill(id)
        for id in (1, 2):
            shutil.rmtree(cell.data(id))
            cell.data(id).mkdir()
        left = cell.data(3)
        assert_one_line(run("recover", cell.data(1)), 1, "no file says which replica this is")
        shown = json.loads(run("recover", left, "--json").stdout)
        assert shown["replica"] == "r3" and not shown["recovered"]
        assert run("recover", left, "--yes").returncode == 0
        for id in cell.ids:
            cell.start(id)
        wait_whole(cell)
        cell.kill(3)  # the others have rebuilt
        with cell.client(cell.master()) as client:
            assert client.get("k") == b"v"


@pytest.mark.long
def test_a_replica_that_returns_after_a_recovery_rebuilds(tmp_path: Path) -> None:
    """Its log may say something else than what the others went on with."""
    with Cell(tmp_path) as cell:
        wait_whole(cell)
        away = next(id for id in cell.ids if id != cell.master())
        with cell.client(cell.master()) as client:
            client.set("k", "old")
        cell.wait_equal()
        for id in cell.ids:
            cell.kill(id)
        others = [id for id in cell.ids if id != away]
        shutil.rmtree(cell.data(others[1]))
        cell.data(others[1]).mkdir()
        assert run("recover", cell.data(others[0]), "--yes").returncode == 0
        for id in others:
            cell.start(id)
        with cell.client(cell.master()) as client:
            client.set("k", "new")
        cell.start(away)
        assert cell.wait_end(away) == AGAIN
        assert "the cell went on without this disk" in cell.log(away).read_text()
        cell.start(away)
        wait_whole(cell)
