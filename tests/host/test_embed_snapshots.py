"""Snapshots of a program's state, on real files and in this process."""

import errno
import json
import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import Future
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from threading import Event, Thread
from typing import BinaryIO
from unittest.mock import patch

import pytest

from fastpaxos_live.cli.application import run
from fastpaxos_live.disk.datadir import DataDir, DataDirError
from fastpaxos_live.disk.segments import file_name
from fastpaxos_live.disk.snapshots import SnapshotWriter, snapshot_name
from fastpaxos_live.embed import Log, Snapshot
from fastpaxos_live.embed import member as member_module
from fastpaxos_live.embed.program import Call
from fastpaxos_live.host.exits import Fatal
from fastpaxos_live.server.files import OsFile
from fastpaxos_live.testing import HOST, free_ports, wait_until

WAIT_S = 60
MARK = "snapshot"  # a value at which the program asks for one
FILLER = ["x" * 2000] * 100  # more than a file of the log, and twice that is more than a master keeps in memory


@pytest.fixture(autouse=True)
def short_files(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(member_module, "SEGMENT_BYTES", 1 << 16)


@pytest.fixture(params=["cython", "python"])
def core(request: pytest.FixtureRequest) -> str:
    return request.param


class Program:
    """A program whose state is the list of all values."""

    def __init__(self, members: dict[str, str], name: str, folder: Path, core: str, new: bool = False) -> None:
        self.folder = folder / name
        self.state: list[str] = []
        self.loaded: list[int] = []  # instances of the snapshots that it got
        self.got: list[str] = []  # values that came out one by one
        self.begun: list[tuple[Snapshot, bytes]] = []
        self.log = Log(members, name, self.folder, self.apply, on_snapshot=self.load, cell=5, new=new, core=core)

    def apply(self, instance: int, value: bytes) -> None:
        self.last = instance
        self.state.append(value.decode())
        self.got.append(value.decode())
        if self.state[-1] == MARK:
            snapshot = self.log.snapshot()
            assert snapshot.instance == instance
            self.begun.append((snapshot, json.dumps(self.state).encode()))

    def load(self, instance: int, data: BinaryIO) -> None:
        self.loaded.append(instance)
        self.state = json.load(data)

    def submit(self, *values: str) -> int:
        """Give each value an entry of its own; return the instance of the last one, which names its snapshot."""
        return [self.log.submit(value.encode()).result(WAIT_S) for value in values][-1]

    def snapshot(self) -> int:
        """Take a snapshot now, and return its instance."""
        instance = self.submit(MARK)
        snapshot, data = self.begun.pop()
        snapshot.taken(data).result(WAIT_S)
        return instance

    @contextmanager
    def running(self) -> Iterator[Program]:
        thread = Thread(target=self.log.run)
        thread.start()
        try:
            yield self
        finally:
            self.log.stop()
            thread.join(WAIT_S)
            assert not thread.is_alive()


def held(folder: Path) -> list[str]:
    """Return the files below a folder that this process has open. Even if they are removed, they take room."""
    places = []
    for name in os.listdir("/proc/self/fd"):
        with suppress(FileNotFoundError):  # closed in the meantime, perhaps by a member that runs
            places.append(os.readlink(f"/proc/self/fd/{name}"))
    return [place for place in places if place.startswith(str(folder))]


def addresses(*names: str) -> dict[str, str]:
    return {name: f"{HOST}:{port}" for name, port in zip(names, free_ports(len(names)), strict=True)}


@pytest.mark.long(but=1)
def test_a_start_gets_the_newest_snapshot_and_the_values_after_it(tmp_path: Path, core: str) -> None:
    members = addresses("a")
    with Program(members, "a", tmp_path, core, new=True).running() as program:
        program.submit("one", MARK, "two", MARK, "three", MARK, "four", MARK, "five")
        (early, state), (first, _), (second, copy), (late, _) = program.begun  # all are open
        file = tmp_path / "copy"
        file.write_bytes(copy)
        second.taken(file).result(WAIT_S)
        early.taken(state).result(WAIT_S)
        first.taken(b"nothing reads it, since two are newer").cancel()
        del late  # abandoned
        expected = program.state
    with Program(members, "a", tmp_path, core).running() as program:
        assert program.submit("six") > second.instance
        assert program.loaded == [second.instance]
        assert program.got == ["four", MARK, "five", "six"]
        assert program.state == [*expected, "six"]


@pytest.mark.long(but=1)
def test_the_log_ends_before_the_older_of_two_snapshots(tmp_path: Path, core: str) -> None:
    members = addresses("a")
    with Program(members, "a", tmp_path, core, new=True).running() as program:
        for _ in range(2):
            program.submit(*FILLER)
            newest = program.snapshot()
        wait_until(lambda: not (program.folder / file_name(0)).exists(), "the first file to go")
        program.submit("after")
        expected = program.state
    with Program(members, "a", tmp_path, core).running() as program:
        program.submit("last")
        assert (program.loaded, program.got) == ([newest], ["after", "last"])
        assert program.state == [*expected, "last"]
    damaged = program.folder / snapshot_name(newest)
    damaged.write_bytes(damaged.read_bytes()[:-1])
    with Program(members, "a", tmp_path, core).running() as program:  # from the older one
        program.submit("even later")
        assert program.loaded[0] < newest
        assert program.state == [*expected, "last", "even later"]
    without = Log(members, "a", program.folder, print, cell=5, core=core)
    with pytest.raises(RuntimeError, match="needs on_snapshot"):
        without.run()


@pytest.mark.long(but=1)
def test_a_member_that_was_away_gets_a_snapshot(tmp_path: Path, core: str) -> None:
    """It replaces its state while it runs, and none of the values that it submits is lost or doubled."""
    members = addresses("a", "b", "c")
    with ExitStack() as running:
        a, b = (running.enter_context(Program(members, name, tmp_path, core, new=True).running()) for name in "ab")
        with Program(members, "c", tmp_path, core, new=True).running() as c:
            c.submit("one")
            c.submit("two")  # written with the mark that the first one is chosen
        for _ in range(2):
            a.submit(*FILLER)
            a.snapshot()
            wait_until(lambda: b.begun, "b to get there")
            snapshot, data = b.begun.pop()
            snapshot.taken(data).result(WAIT_S)
        wait_until(lambda: not any((each.folder / file_name(0)).exists() for each in (a, b)), "the first files to go")
        c = Program(members, "c", tmp_path, core)
        early = [c.log.submit(b"early %d" % number) for number in range(20)]
        with c.running():
            assert sorted(result.result(WAIT_S) for result in early) == [result.result() for result in early]
            c.submit("late")
            wait_until(lambda: a.state == b.state == c.state, "all to agree")
        assert c.got[0] == "one"
        assert len(c.loaded) == 1
        assert [value for value in a.state if "early" in value] == [f"early {number}" for number in range(20)]
        assert held(c.folder) == []


def test_a_start_gets_a_snapshot_from_within_an_entry_and_the_values_after_it(tmp_path, core):
    members, values = addresses("a"), ["one", "two", MARK, "three", "four"]
    program = Program(members, "a", tmp_path, core, new=True)
    results = [program.log.submit(value.encode()) for value in values]
    with program.running():
        numbers = [result.result(WAIT_S) for result in results]
        snapshot, data = program.begun.pop()
        snapshot.taken(data).result(WAIT_S)
        last = program.submit("five")
    assert [path.name for path in program.folder.glob("snapshot.*")] == [snapshot_name(numbers[0])]
    assert Program(members, "a", tmp_path, core).log.recover()["instances"] == last
    with Program(members, "a", tmp_path, core).running() as program:
        assert program.log.barrier().result(WAIT_S) > program.last == last
        assert (program.loaded, program.got) == ([numbers[2]], ["three", "four", "five"])


def test_a_snapshot_that_fails_changes_nothing(tmp_path: Path, core: str) -> None:
    members = addresses("a")
    with Program(members, "a", tmp_path, core, new=True).running() as program:
        program.submit("one", MARK)
        snapshot, data = program.begun.pop()
        assert isinstance(snapshot.taken(tmp_path / "missing").exception(WAIT_S), FileNotFoundError)
        with pytest.raises(TypeError, match="not str"):
            snapshot.taken("text")  # type: ignore[arg-type]
        assert not list(program.folder.glob("snapshot.*"))
        assert snapshot.taken(data).result(WAIT_S) is None
        with pytest.raises(RuntimeError, match="in the thread of `run`"):
            program.log.snapshot()
    with pytest.raises(RuntimeError, match="needs on_snapshot"):
        Log(members, "a", program.folder, print, cell=5).snapshot()


def test_a_snapshot_while_a_damaged_log_is_learned_again(tmp_path: Path, core: str) -> None:
    """It belongs to the program's state, which the new log has not reached yet."""
    members = addresses("a", "b", "c")
    with ExitStack() as running:
        programs = [running.enter_context(Program(members, name, tmp_path, core, new=True).running()) for name in "abc"]
        a = programs[0]
        for numbers in (range(10), range(10, 20)):  # the damage is in a later write group than the first values
            for number in numbers:
                last = a.submit(f"value {number}")
            wait_until(lambda: all(each.state == a.state for each in programs), "all to agree")
    damaged = a.folder / file_name(0)
    data = damaged.read_bytes()
    at = data.index(b"value 15")
    damaged.write_bytes(data[:at] + b"?" + data[at + 1 :])
    a = Program(members, "a", tmp_path, core)
    found: list[Snapshot] = []
    with a.running():
        wait_until(lambda: a.got, "the replay")
        call = Call(lambda: found.append(a.log.snapshot()))
        wait_until(lambda: a.log._member._wake(lambda: a.log._program.add(call)) or found, "a call in its thread")
        assert a.got and len(a.got) < 20
        assert found[0].instance == a.last < last


@pytest.mark.long(but=1)
def test_few_snapshots_wait_for_the_disk(tmp_path: Path, core: str) -> None:
    """A start may replay a long log, and the program reports hundreds before the first one can be written."""
    members = addresses("a")
    with Program(members, "a", tmp_path, core, new=True).running() as program:
        program.submit(*[MARK] * 50)
    program = Program(members, "a", tmp_path, core)
    taken: list[Future[None]] = []
    waiting: list[int] = []

    def apply(instance: int, value: bytes) -> None:
        program.state.append(value.decode())
        taken.append(program.log.snapshot().taken(json.dumps(program.state).encode()))
        waiting.append(len(program.log._member._reports._reports))

    program.log._program.callbacks = program.log._program.callbacks._replace(on_value=apply)
    with program.running():
        wait_until(lambda: len(taken) == 50, "the replay")
        assert [each.result(WAIT_S) for each in taken] == [None] * 50
        expected = program.state
    assert max(waiting) < 5
    with Program(members, "a", tmp_path, core).running() as program:
        program.submit("last")
        assert (program.got, program.state) == (["last"], [*expected, "last"])


def test_a_program_s_snapshot_is_no_backup(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    with Program(addresses("a"), "a", tmp_path, "cython", new=True).running() as program:
        name = snapshot_name(program.snapshot())
    assert run(["restore", str(program.folder / name), "--data", str(tmp_path / "cell")]) == 1
    assert "the state of another program" in capsys.readouterr().err
    assert not (tmp_path / "cell" / "cell.toml").exists()


def test_a_log_without_room_keeps_only_the_newest_snapshot(tmp_path: Path, core: str) -> None:
    """It takes further ones, since nothing else can make room."""
    with Program(addresses("a"), "a", tmp_path, core, new=True).running() as program:
        program.snapshot()
        log = program.log
        log._member._wake(lambda: log._member._saver.on_disk_full(True))
        for _ in range(2):
            program.submit(*FILLER)
            newest = [snapshot_name(program.snapshot())]
            wait_until(lambda want=newest: [path.name for path in program.folder.glob("snapshot.*")] == want, "one")
        wait_until(lambda: not (program.folder / file_name(4)).exists(), "a shorter log")


def test_a_member_whose_disk_fails_leaves_nothing_behind(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The program goes on, and may give the directory to another Log."""
    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "broken")

    def break_disk(self: SnapshotWriter, _: bytes) -> None:
        monkeypatch.setattr(OsFile, "sync", fail)
        program.log.submit(b"lost")
        wait_until(lambda: self.abandoned or ended.is_set(), "the end of the member")

    def report(_: Future[int]) -> None:
        snapshot, data = program.begun.pop()
        snapshot.taken(data)

    program, ended = Program(addresses("a"), "a", tmp_path, "python", new=True), Event()
    monkeypatch.setattr(SnapshotWriter, "add_data", break_disk)
    program.log.submit(MARK.encode()).add_done_callback(report)
    with pytest.raises(Fatal, match="the log can't be written"):
        program.log.run()
    left = held(tmp_path), [*program.folder.glob("snapshot.*")]
    ended.set()
    assert left == ([], [])
    assert not json.loads((program.folder / "meta.json").read_text())["clean"]


def test_a_start_that_fails_leaves_no_file_open(tmp_path: Path) -> None:
    members = addresses("a")
    with Program(members, "a", tmp_path, "cython", new=True).running() as program:
        program.submit("one")
        program.submit("two")  # so the replay knows that the first one is chosen
    with socket.create_server((HOST, int(members["a"].rpartition(":")[2]))), pytest.raises(OSError):
        Program(members, "a", tmp_path, "cython").log.run()
    assert held(tmp_path) == []
    with pytest.raises(ZeroDivisionError):
        Log(members, "a", program.folder, lambda *_: divmod(1, 0), cell=5).run()
    assert held(tmp_path) == []


@pytest.mark.parametrize("obstacle", ["address", "disk"])
def test_a_first_start_that_fails_leaves_nothing_and_can_be_repeated(tmp_path, obstacle):
    members = addresses("a")
    failing = Program(members, "a", tmp_path, "cython", new=True)
    with ExitStack() as stack:
        if obstacle == "address":
            stack.enter_context(socket.create_server((HOST, int(members["a"].rpartition(":")[2]))))
        else:
            stack.enter_context(patch.object(DataDir, "begin", side_effect=OSError(errno.ENOSPC, "full")))
        with pytest.raises(OSError) as kept:  # so that no garbage collection cleans up
            failing.log.run()
    assert kept.value.errno in (errno.EADDRINUSE, errno.ENOSPC) and held(tmp_path) == []
    with Program(members, "a", tmp_path, "cython", new=True).running() as program:
        program.submit("one")
    with pytest.raises(DataDirError, match="not empty"):
        Program(members, "a", tmp_path, "cython", new=True).log.run()


@contextmanager
def forked() -> Iterator[None]:
    """Keep a process with all descriptors of this one, like one that takes a snapshot."""
    command = [sys.executable, "-S", "-c", "import os; os.read(0, 1)"]
    files = []  # duplicates: members that run may close any descriptor before the process has begun
    for name in os.listdir("/proc/self/fd"):
        with suppress(OSError):
            files.append(os.dup(int(name)))
    try:
        process = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=files)
    finally:
        for file in files:
            os.close(file)
    with process:
        yield


def test_a_forked_process_holds_neither_directory_nor_address_nor_peers(tmp_path: Path) -> None:
    """The member begins again with a snapshot while the process lives, and then once more in another Log."""
    members = addresses("a", "b", "c")
    with ExitStack() as running:
        a, b = (running.enter_context(Program(members, name, tmp_path, "cython", new=True).running()) for name in "ab")
        with Program(members, "c", tmp_path, "cython", new=True).running() as c:
            c.submit("one")
            c.submit("two")
        for _ in range(2):
            a.submit(*FILLER)
            a.snapshot()
            wait_until(lambda: b.begun, "b to get there")
            snapshot, data = b.begun.pop()
            snapshot.taken(data).result(WAIT_S)
        wait_until(lambda: not any((each.folder / file_name(0)).exists() for each in (a, b)), "the first files to go")
        c = Program(members, "c", tmp_path, "cython")
        fail = c.log._member._end
        c.log._member._end = lambda error: (running.enter_context(forked()), fail(error))  # its first life ends
        with c.running():
            c.submit("after the snapshot")
            assert len(c.loaded) == 1
            running.enter_context(forked())
        with Program(members, "c", tmp_path, "cython").running() as c:
            c.submit("after a stop")


FORKS_AND_DIES = """import os, sys
from fastpaxos_live.embed import Log
def fork(_):
    if os.fork():
        os.kill(os.getpid(), 9)
    os.write(1, b".")
    os._exit(len(os.read(0, 1)))
log = Log({"a": sys.argv[1]}, "a", sys.argv[2], lambda *_: None, cell=5, new=True)
log.submit(b"one").add_done_callback(fork)
log.run()"""


def test_a_forked_process_does_not_keep_a_killed_member_from_starting_again(tmp_path):
    members = addresses("a")
    command = [sys.executable, "-c", FORKS_AND_DIES, members["a"], tmp_path / "a"]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.wait(WAIT_S) == -9 and process.stdout.read(1) == b"."
        with Program(members, "a", tmp_path, "cython").running() as program:
            program.submit("two")
            assert program.state == ["one", "two"]


def test_no_backup_is_advised_for_a_smaller_log(tmp_path: Path) -> None:
    members = addresses("a", "b")
    one, other = (Program(members, name, tmp_path, "cython", new=True) for name in members)
    with one.running(), other.running():
        one.submit("one")
        one.submit("two")
    with pytest.raises(DataDirError, match="1 more member .* name all members again$"):
        Program({"a": members["a"]}, "a", tmp_path, "cython").log.run()
