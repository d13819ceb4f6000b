"""What protects a replica protects a member of an embedded log."""

import errno
import json
import os
import shutil
import stat
from concurrent.futures import ThreadPoolExecutor, wait
from dataclasses import replace
from threading import Thread

import pytest
from tests.host.test_embed_snapshots import Program, addresses

from fastpaxos_live import embed
from fastpaxos_live.disk.datadir import DataDirError
from fastpaxos_live.disk.log_mark import LogMark
from fastpaxos_live.disk.names import snapshot_name
from fastpaxos_live.embed import Ended, Log, MustRebuild
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.testing import WAIT_S, wait_until

PUBLIC = "192.0.2.1:7301"  # nothing binds or dials it
SEGMENT = 1 << 16


@pytest.fixture
def start(tmp_path, monkeypatch):
    monkeypatch.setattr(embed.member, "SEGMENT_BYTES", SEGMENT)
    programs = []

    def make(members, name, new=False):
        programs.append(program := Program(members, name, tmp_path, "cython", new))
        program.ended = threads.submit(program.log.run)
        return program

    with ThreadPoolExecutor(8) as threads:
        yield make
        for program in programs:
            program.log.stop()


def stop(program):
    program.log.stop()
    program.ended.result(WAIT_S)


def flip(path, text):
    with path.open("r+b") as file:
        file.seek(file.read().index(text))
        file.write(b"#")


def test_addresses_beyond_loopback_need_a_secret(tmp_path):
    members = addresses("a") | {"b": PUBLIC}
    with pytest.raises(ValueError, match=f"'b': {PUBLIC} is open to other machines.*`secret`, or insecure=True"):
        Log(members, "a", tmp_path, print, cell=5)
    Log(members, "a", tmp_path, print, cell=5, secret=os.urandom(32))
    Log(members, "a", tmp_path, print, cell=5, insecure=True)
    for change in "add", "move":
        with pytest.raises(ValueError, match="is open to other machines"):
            Log(addresses("a"), "a", tmp_path, print, cell=5).change_members(**{change: {"a": PUBLIC}})


def remove_log(folder):
    (folder / "log.00000000").unlink()


def remove_files(folder):
    for path in [*folder.iterdir()]:
        path.unlink(missing_ok=True)


def remove_directory(folder):
    wait_until(lambda: not shutil.rmtree(folder), "the removal")


def replace_directory(folder):
    shutil.copytree(folder.rename(folder.with_suffix(".old")), folder)


def flip_a_value(folder):
    flip(folder / "log.00000000", b"first")


@pytest.mark.long(but=1)
@pytest.mark.parametrize("spoil", [remove_log, remove_files, remove_directory, flip_a_value])
def test_a_member_with_spoiled_files_ends_and_then_rebuilds(start, spoil):
    members = addresses("a", "b", "c")
    a, b, _ = (start(members, name, new=True) for name in members)
    a.submit("first")
    a.submit("second")
    spoil(a.folder)
    with pytest.raises(MustRebuild, match="gets what it lacks from the others"):
        a.ended.result(WAIT_S)
    assert isinstance(a.log.submit(b"late").exception(WAIT_S), Ended)
    b.submit("third")
    a.folder.mkdir(exist_ok=True)
    again = start(members, "a")
    wait_until(lambda: again.state == ["first", "second", "third"], "all values")


def test_a_member_whose_directory_is_replaced_by_a_copy_ends(start):
    program = start(addresses("a"), "a", new=True)
    program.submit("first")
    replace_directory(program.folder)
    with pytest.raises(MustRebuild, match="no longer at its path"):
        stop(program)


def test_a_stop_tells_a_sole_member_that_its_log_is_lost(start):
    program = start(addresses("a"), "a", new=True)
    program.submit("first")
    remove_log(program.folder)
    with pytest.raises(MustRebuild, match="log.00000000 is lost; no other member has the values"):
        stop(program)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("damaged", ["log", "older", "newer"])
def test_damage_that_the_snapshots_replace_is_healed(start, damaged):
    program = start(members := addresses("a"), "a", new=True)
    program.submit("first")
    older = program.snapshot()
    program.submit("second")
    for _ in range(3):
        program.submit("x" * SEGMENT)
    newer = program.snapshot()
    path = (
        program.folder / {"log": "log.00000000", "older": snapshot_name(older), "newer": snapshot_name(newer)}[damaged]
    )
    flip(path, b"first")
    wait_until(lambda: not path.exists(), "the cure")
    program.submit("last")
    stop(program)
    again = start(members, "a")
    wait_until(lambda: again.state == program.state, "all values")


def test_small_files_are_made_again_and_stay_private(start):
    program = start(members := addresses("a"), "a", new=True)
    program.submit("first")
    for name in "lock", "meta.json":
        (program.folder / name).unlink()
    wait_until(
        lambda: (program.folder / "meta.json").exists() and (program.folder / "lock").stat().st_size, "the files"
    )
    with pytest.raises(DataDirError, match="in use"):
        start(addresses("a"), "a").ended.result(WAIT_S)
    stop(program)
    assert {stat.S_IMODE(path.stat().st_mode) for path in program.folder.iterdir()} == {0o600}
    assert stat.S_IMODE(program.folder.stat().st_mode) == 0o700
    again = start(members, "a")
    wait_until(lambda: again.state == ["first"], "the value")


def test_with_sync_mark_no_value_comes_out_before_its_mark_is_synced(tmp_path, monkeypatch):
    synced, sync, seen = [0], LogMark.sync, []

    def counting(mark):
        sync(mark)
        synced[0] += 1

    monkeypatch.setattr(LogMark, "sync", counting)
    log = Log(
        addresses("a"),
        "a",
        tmp_path,
        lambda *_: seen.append(synced[0]),
        cell=5,
        new=True,
        sync_mark=True,
        core="python",
    )
    (thread := Thread(target=log.run)).start()
    try:
        for _ in range(5):
            log.submit(b"value").result(WAIT_S)
    finally:
        log.stop()
        thread.join()
    assert len({*seen}) == 5


def test_values_wait_while_the_files_cannot_be_checked(start, monkeypatch, caplog):
    def refuse(_):
        raise OSError(errno.ENOMEM, "Cannot allocate memory")

    monkeypatch.setattr(embed.member, "LIMITS", replace(embed.member.LIMITS, files_check_s=0.02))
    program = start(addresses("a"), "a", new=True)
    program.submit("first")
    with monkeypatch.context() as short:
        short.setattr(OsDirectory, "is_at_path", refuse)
        wait_until(lambda: "values wait" in caplog.text, "the refusal")
        waiting = program.log.submit(b"second")
        program.log.barrier().result(WAIT_S)
        assert not wait([waiting], 0.2).done
    waiting.result(WAIT_S)
    assert program.state == ["first", "second"]


@pytest.mark.parametrize("core", ["cython", "python"])
def test_each_member_records_a_peer_that_is_absent(tmp_path, monkeypatch, core):
    monkeypatch.setattr(embed.member, "LIMITS", replace(embed.member.LIMITS, absent_s=0.1, notes_s=0.1))
    members = addresses(*"abc")
    programs = [Program(members, name, tmp_path, core, True) for name in members]

    def absent(name):
        return json.loads((tmp_path / name / "meta.json").read_text())["absent"]

    with ThreadPoolExecutor(3) as threads:
        try:
            for program in programs:
                threads.submit(program.log.run)
            programs[2].log.submit(b"value").result(WAIT_S)
            programs[2].log.stop()
            wait_until(lambda: absent("a") == absent("b") == [3], "the records")
        finally:
            for program in programs:
                program.log.stop()
