"""Each format of archives stays readable. `python -m tests.releases.test_archives` records a sample of a new one."""

import json
import os
import subprocess
import tarfile
import tempfile
from pathlib import Path

import pytest
from tests.cell.test_archive import objects_in, value_at
from tests.cell.test_archive_histories import archive_all, restored
from tests.kit.archives import Archiver, Tools
from tests.kit.programs import command
from tests.kit.releases import release_env
from tests.releases.recorded import RELEASED_LEVELS

from fastpaxos_live.disk.tools.replay import Moment, entries
from fastpaxos_live.ops.archive.objects import VERSION
from fastpaxos_live.ops.archive.reading import chosen, histories_at
from fastpaxos_live.spec.levels import LEVEL_MIN
from fastpaxos_live.testing import Cell, wait_until

FOLDER = Path(__file__).parent / "archives"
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


def called(env, *words):
    done = subprocess.run(command(*words, "--json"), env=os.environ | env, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.mark.long
def test_two_releases_continue_and_restore_each_others_archive(tmp_path, capsys):
    tool, url, former = Tools(capsys), tmp_path / "archive", release_env(RELEASED_LEVELS[LEVEL_MIN])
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
        assert cell.info(1)["level"] == LEVEL_MIN
    for said in tool("verify", url), called(former, "verify", url):
        assert len(said["histories"]) == 1 and not said["damages"]
    with restored(tool, url, tmp_path / "restored", env={1: former}) as cell:
        for number, env in enumerate([{}, former], 1):
            cell.client(1).set("k", number)
            archive_all(cell, url, env=env)
    assert value_at(url, b"k") == b"2" and called(former, "restore", url, "--data", tmp_path / "last")["keys"] == 9


@pytest.mark.long
def test_an_archive_goes_on_across_the_rise_of_an_old_cell(tmp_path, capsys):
    tool, url, envs = Tools(capsys), tmp_path / "archive", {1: release_env(RELEASED_LEVELS[5])}
    with Cell(tmp_path / "cell", 1, env=envs) as cell:
        cell.client(1).set("k", "old")
        archive_all(cell, url, env=envs[1])
        with Archiver(cell, url) as archiver:  # the steps of upgrade.md
            cell.client(1).setbit("long", 1 << 20, 1)  # level 6 changes how that counts in the state checksum
            archiver.wait_for(cell)
            tool("backup", cell.addresses(), tmp_path / "before.fpl")
            assert cell.stop(1) == 0
            envs[1] = {}
            cell.start(1)
            cell.client(cell.master()).set("k", "new")
            assert cell.info(1)["level"] == LEVEL_MIN
            archiver.wait_for(cell)
            assert archiver.metric("gaps_total") == 0
            archiver.stop()
    assert not tool("verify", url)["damages"] and value_at(url, b"k") == b"new"
    assert tool("restore", url, "--data", tmp_path / "copy")["keys"] == 2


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
