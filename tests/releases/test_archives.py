"""Each format of archives stays readable. `python -m tests.releases.test_archives` records a sample of a new one."""

import json
import os
import subprocess
import tarfile
import tempfile
import time
from pathlib import Path

import pytest
from tests.cell.test_archive import objects_in, value_at
from tests.cell.test_archive_histories import archive_all, found_anew, restored, serving
from tests.cell.test_undo import SMALL, compact
from tests.kit.archives import Archiver, Tools
from tests.kit.programs import command
from tests.kit.releases import release_env
from tests.releases.recorded import RELEASED_LEVELS

from fastpaxos_live.disk.tools.replay import Moment, entries
from fastpaxos_live.ops.archive.bases import expire
from fastpaxos_live.ops.archive.objects import VERSION
from fastpaxos_live.ops.archive.reading import chosen, histories_at
from fastpaxos_live.testing import Cell, wait_until

FOLDER = Path(__file__).parent / "archives"
FIRST_LEVEL = 5  # of a release with archives
FIRST = {b"key:%d" % number: b"%d" % number for number in range(20)}


@pytest.mark.parametrize("version", range(1, VERSION + 1))
def test_a_recorded_archive_is_read(version, tmp_path, capsys):
    subprocess.run(["tar", "-xJf", FOLDER / f"{version}.tar.xz", "--no-same-owner", "-C", tmp_path], check=True)
    tool, url = Tools(capsys), tmp_path / "archive"
    assert {path.name for path in url.glob("*/*/*")} == {"base", "end", "log", "note"}
    assert [(one["cell"], one["bases"]) for one in tool("verify", url)["histories"]] == [("test", 2)]
    [flush] = tool("deletions", url)["deletions"]
    history = chosen(histories_at(str(url))[4711])
    before = {entry.key: entry for entry in entries(history.state_at(Moment(flush["instance"] - 1)).replica, 0)}
    assert {key: before[key].value for key in FIRST} == FIRST and len(before[b"list"].collection.records) == 1000
    assert tool("restore", url, "--data", tmp_path / "restored")["keys"] == 1


@pytest.fixture
def former():
    """Return the variables that run 0.5.0, the first release with archives."""
    return release_env(RELEASED_LEVELS[FIRST_LEVEL])


def called(env, *words):
    done = subprocess.run(command(*words, "--json"), env=os.environ | env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.long
@pytest.mark.parametrize("level", [level for level in RELEASED_LEVELS if level >= FIRST_LEVEL])
def test_two_releases_continue_and_restore_each_others_archive(tmp_path, capsys, level):
    tool, url, former = Tools(capsys), tmp_path / "archive", release_env(RELEASED_LEVELS[level])
    with Cell(tmp_path / "cell", 1, env={1: former}) as cell:
        client = cell.client(1)
        for number, env in enumerate([former, {}, former, {}], 1):
            with Archiver(cell, url, "--base-every", 1, "--keep", "5s", env=env) as archiver:
                client.set(f"base:{number}", 1)
                client.save()
                last = archiver.wait_for(cell)
                wait_until(lambda last=last: objects_in(url, "note")[-1].name == f"{last:020}", "a base")
                client.set(f"log:{number}", 1)
                archiver.wait_for(cell)
                assert archiver.metric("gaps_total") == 0
                archiver.stop()
            assert tool("restore", url, "--data", tmp_path / f"new-{number}")["keys"] == 2 * number
            assert called(former, "restore", url, "--data", tmp_path / f"old-{number}")["keys"] == 2 * number
        assert cell.info(1)["level"] == level
    for said in tool("verify", url), called(former, "verify", url):
        assert len(said["histories"]) == 1 and not said["damages"]
    with restored(tool, url, tmp_path / "restored", env={1: former}) as cell:
        for number, env in enumerate([{}, former], 1):
            cell.client(1).set("k", number)
            archive_all(cell, url, env=env)
    assert value_at(url, b"k") == b"2" and called(former, "restore", url, "--data", tmp_path / "last")["keys"] == 9


@pytest.mark.long
def test_the_rule_for_histories_needs_nothing_that_the_first_release_lacks(tmp_path, capsys, former):
    tool, url = Tools(capsys), tmp_path / "archive"
    with Cell(tmp_path / "old", 1, env={1: former}) as old:
        old.client(1).set("k", "old")
        archive_all(old, url, env=former)
        with restored(tool, url, tmp_path / "new", env={1: former}) as new:
            new.client(1).set("k", "new")
            archive_all(new, url, env=former)
        old.restart()
        serving(old)
        archive_all(old, url, env=former)
        assert value_at(url, b"k") == b"new"
        old.client(1).set("k", "stray")
        archive_all(old, url, env=former)
    tool("restore", url, "--data", tmp_path / "copy", code=1)
    assert "has a write at" in tool.err


@pytest.mark.long
def test_a_founding_that_the_first_release_has_mixed_in_is_listed_and_expires_nothing(tmp_path, capsys, former):
    tool, url = Tools(capsys), tmp_path / "archive"
    with Cell(tmp_path / "cell", 1, limits=SMALL | {"undo_s": 0}, env={1: former}) as cell:
        cell.client(1).set("orders", 5000)
        cell.client(1).save()
        cell.client(1).incr("orders")
        archive_all(cell, url, env=former)
        earlier = [path for folder in ("note", "base", "log") for path in objects_in(url, folder)]
        found_anew(cell)
        for _ in range(10):  # beyond the end of the archive
            cell.client(1).incr("visits")
        compact(cell)
        archive_all(cell, url, env=former)
        first = objects_in(url, "note")[-1]
        with Archiver(cell, url, "--base-every", 1) as archiver:  # it continues what it finds
            cell.client(1).set("cart", 1)
            last = archiver.wait_for(cell)
            wait_until(lambda: objects_in(url, "note")[-1].name == f"{last:020}", "a base")
    [[history]] = histories_at(str(url)).values()
    assert expire(history.generation, time.time_ns() // 1_000_000, lambda: None)
    assert not first.exists() and all(path.exists() for path in earlier)
    tool("restore", url, "--data", tmp_path / "copy", code=1)
    assert "was founded anew" in tool.err
    source, _, instance = tool.err.splitlines()[1].split()[:3]
    assert value_at(source, b"orders", Moment(int(instance))) == b"5001"


def record():
    with tempfile.TemporaryDirectory() as name, Cell(Path(name) / "cell", 1) as cell:
        url, client = Path(name) / "archive", cell.client(1)
        with Archiver(cell, url) as archiver:
            client.mset(FIRST)
            archiver.wait_for(cell)
            client.save()
            client.rpush("list", *range(1000))
            client.flushall()
            client.set("last", "1")
            archiver.wait_for(cell)
            wait_until(lambda: len([*url.glob("*/*/note/*")]) == 2 and [*url.glob("*/*/end/*")], "a base and a mark")
            archiver.stop()
        FOLDER.mkdir(exist_ok=True)
        with tarfile.open(FOLDER / f"{VERSION}.tar.xz", "x:xz") as sample:
            sample.add(url, "archive")


if __name__ == "__main__":
    record()
