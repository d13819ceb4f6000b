"""The operator's commands on damaged files, on wrong places, and on disks that fail."""

import errno
import io
import json
import os
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from importlib import import_module
from pathlib import Path
from unittest.mock import Mock

import pytest
import redis
from bench.systems.disks import SNAPSHOTS, Call, Fault
from tests.cell.test_disk_full import full_cell, no_new_logs, write_until_refused
from tests.cell.test_tools import Capture, asked
from tests.redis_server.witness import redis_server

from fastpaxos_live.cli.application import run
from fastpaxos_live.disk.snapshots import Entry
from fastpaxos_live.ops.files import unwinding
from fastpaxos_live.ops.migrate.entries import DECODER, Format, entry_of, lines_of
from fastpaxos_live.ops.migrate.write.keys import write
from fastpaxos_live.ops.remote.retries import retried
from fastpaxos_live.server.files import OsFile
from fastpaxos_live.testing import HOST, Cell, connect, request

LOG = "log.00000000"
LARGE = b"x" * 20_000  # the damage is far after the first values


@pytest.fixture(scope="module")
def left(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the directory of a cell of one replica that has ended, with two backups."""
    directory = tmp_path_factory.mktemp("cell")
    with Cell(directory, 1) as cell:
        cell.wait_ready()
        client = cell.client(1)
        client.set("key", "first")
        assert run(["backup", f"{HOST}:{cell.ports[1]}", str(directory / "early")]) == 0
        for number in range(5):
            client.set(f"large {number}", LARGE)
        client.execute_command("FPL.SESSION", "OPEN")
        client.select(3)
        client.set("", "")
        client.select(0)
        assert run(["backup", f"{HOST}:{cell.ports[1]}", str(directory / "late")]) == 0
        client.set("key", "last")
        client.set("brief", "x", ex=30)
        client.set("end", "1")
        assert cell.stop(1) == 0
    return directory


@pytest.fixture
def data(left: Path, tmp_path: Path) -> Path:
    """Return a copy of that replica's directory."""
    subprocess.run(["cp", "-r", left, tmp_path / "copy"], check=True)
    (tmp_path / "copy" / "cell.toml").write_text(
        (left / "cell.toml").read_text().replace(str(left), str(tmp_path / "copy")))
    return next(path.parent for path in (tmp_path / "copy").glob("*/meta.json"))


def spoil(file: Path, at: int) -> None:
    with file.open("r+b") as opened:
        opened.seek(at)
        byte = opened.read(1)[0]
        opened.seek(at)
        opened.write(bytes([byte ^ 4]))


def written(data: Path) -> int:
    """Return the length of the first log file without the zeros at its end."""
    return len((data / LOG).read_bytes().rstrip(b"\0"))


def in_the_middle(data: Path) -> None:
    spoil(data / LOG, (data / LOG).read_bytes().index(b"brief"))  # after the last snapshot


def cut_short(data: Path) -> None:
    os.truncate(data / LOG, (data / LOG).read_bytes().index(b"large 3"))


def gone(data: Path) -> None:
    (data / LOG).unlink()


@pytest.mark.parametrize("damage", [in_the_middle, cut_short, gone])
def test_no_old_state_is_taken_for_the_last_one(data: Path, capsys: Capture, damage: Callable[[Path], None]) -> None:
    """A damaged log leads to a state, but not to the one that is asked for."""
    instance = json.loads(asked(capsys, "inspect", "snapshot", data.parent / "early", "--json"))["instance"]
    damage(data)
    for more in (["--get", "key"], ["--dump"], ["--save", data.parent / "saved"], ["--diff", data], ["--until", "0s"]):
        assert str(data / LOG) in (said := asked(capsys, "replay", data, *more, code=1)) or "log corrupt" in said
    assert not (data.parent / "saved").exists()
    if damage is not gone:
        assert asked(capsys, "replay", data, "--until", instance, "--get", "key") == "first\n"
        assert "may have been more" in asked(capsys, "recover", data)
    for backup in ("early", "late"):  # the cell may have had later entries, which can't be read
        assert "--discard-newer" in asked(capsys, "restore", data.parent / backup, "--data", data.parent, code=1)


def test_each_damage_is_found_in_its_place(data: Path, capsys: Capture) -> None:
    end = written(data)
    snapshot = max(data.glob("snapshot.*"))
    places = [
        (data / "meta.json", 30, 0), (data / "peers.json", 20, 0), (data / LOG, 100, 0), (data / LOG, end - 70, None),
        (data / LOG, end + 100_000, end + 100_000), (snapshot, 20, 0), (snapshot, snapshot.stat().st_size - 1, None),
    ]  # fmt: skip
    assert json.loads(asked(capsys, "verify", data, "--json"))["damages"] == []
    for file, at, byte in places:
        spoil(file, at)
        assert run(["verify", str(data), "--json"]) == 1
        (found, *_) = json.loads(capsys.readouterr().out)["damages"]
        assert found["file"] == file.name
        assert found["byte"] == byte if byte is not None else 0 < found["byte"] <= at
        spoil(file, at)


def test_an_unreadable_block(data: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    """It is no end of the log, and the entries before it are not lost."""
    max(data.glob("snapshot.*")).unlink()  # or the block would not be needed
    bad = (data / LOG).read_bytes().index(b"large 3") & ~4095
    pread = OsFile.pread

    def failing(file: OsFile, size: int, offset: int) -> bytes:
        path = os.readlink(f"/proc/self/fd/{file._file}")
        if path.endswith(LOG) and offset < bad + 4096 and bad < offset + size:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return pread(file, size, offset)

    monkeypatch.setattr(OsFile, "pread", failing)
    assert run(["verify", str(data), "--json"]) == 1
    damages = json.loads(capsys.readouterr().out)["damages"]
    assert {"file": LOG, "byte": bad, "what": "it can't be read: Input/output error"} in damages
    assert "can't be read" in asked(capsys, "replay", data, "--get", "key", code=1)
    assert "can't be read" in asked(capsys, "recover", data)
    last = asked(capsys, "replay", data, code=1).split()[-1]
    assert {"key": "large 0", "value": LARGE.decode()} in map(
        json.loads, asked(capsys, "replay", data, "--until", last, "--dump").splitlines())


def test_nothing_is_changed_where_a_command_only_reads(data: Path, capsys: Capture, tmp_path: Path) -> None:
    empty = tmp_path / "empty"
    empty.mkdir()
    for command in ("verify", "replay", "recover"):
        asked(capsys, command, empty, code=1)
        assert str(data) in asked(capsys, command, data.parent, code=1)  # a hint
    assert not list(empty.iterdir()) and not (data.parent / "lock").exists()
    before = {path: path.stat().st_mtime_ns for path in data.iterdir()}
    (data / "lock").unlink()  # as in a copy
    for words in (["verify", data], ["replay", data], ["recover", data], ["inspect", "meta", data / "meta.json"]):
        asked(capsys, *words)
    del before[data / "lock"]
    assert {path: path.stat().st_mtime_ns for path in data.iterdir()} == before


def test_a_backup_in_a_wrong_place(data: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    assert "must have no other files" in asked(capsys, "replay", data, "--save", data / "backup", code=1)
    (data.parent / "text").write_text("text")
    assert "not a snapshot" in asked(capsys, "restore", data.parent / "text", "--data", data.parent / "new", code=1)
    assert not (data.parent / "new").exists()
    assert "there is no file" in asked(capsys, "export", data.parent / "missing", code=1)

    def link(*_: object) -> None:
        raise PermissionError(errno.EPERM, "Operation not permitted")  # as on FAT

    monkeypatch.setattr(os, "link", link)
    asked(capsys, "replay", data, "--save", data.parent / "saved")
    assert "exists" in asked(capsys, "replay", data, "--save", data.parent / "saved", code=1)
    assert sorted(path.name for path in data.parent.iterdir() if path.name.startswith(".")) == []


def test_sessions_and_expired_keys_are_no_keys(data: Path, capsys: Capture) -> None:
    found = json.loads(asked(capsys, "inspect", "snapshot", data.parent / "late", "--json"))
    assert (found["keys"], found["sessions"]) == (7, 1)
    saved = asked(capsys, "replay", data, "--until", found["instance"], "--save", data.parent / "saved", "--json")
    assert json.loads(saved)["keys"] == 7
    new = asked(capsys, "restore", data.parent / "late", "--data", data.parent / "new", "--json")
    assert json.loads(new)["keys"] == 7
    assert len(asked(capsys, "export", data.parent / "late").splitlines()) == 7


@pytest.fixture
def target(tmp_path: Path) -> Iterator[Cell]:
    with Cell(tmp_path / "target", 1, limits={"value_bytes_max": 1 << 16}) as cell:
        cell.wait_ready()
        yield cell


def test_lines_are_utf_8_in_every_locale(target: Cell, capsys: Capture, monkeypatch: pytest.MonkeyPatch) -> None:
    address = f"{HOST}:{target.ports[1]}"

    def given(text: bytes, code: int = 0) -> str:
        # As with LC_ALL=C: bytes that are no text become halves of characters.
        stdin = io.TextIOWrapper(io.BytesIO(text), encoding="latin-1", errors="surrogateescape")
        monkeypatch.setattr("sys.stdin", stdin)
        return asked(capsys, "import", "-", address, code=code)

    given('{"key": "k", "value": "\N{SNOWMAN}"}'.encode())
    assert target.client(1).get("k") == "\N{SNOWMAN}".encode()
    assert "line 1: this is not UTF-8" in given(b'{"key": "k", "value": "\xff"}', 1)
    assert "value_base64" in given(b'{"key": "k", "value": "\\udcff"}', 1)
    assert target.client(1).get("k") == "\N{SNOWMAN}".encode()


def test_a_redis_server_with_more_than_a_cell_takes(target: Cell, capsys: Capture, tmp_path: Path) -> None:
    with redis_server(tmp_path) as port:
        source = connect(port)
        source.mset({"short": "x", "": "", "long": "x" * ((1 << 16) + 1)})
        source.lpush("list", *["x" * (1 << 16)] * 2)
        source.lpush("long list", "x" * ((1 << 16) + 1))
        words = "import", f"redis://{HOST}:{port}", f"{HOST}:{target.ports[1]}", "--json", "--allow-partial"
        said = json.loads(asked(capsys, *words))
        assert (said["written"], said["left_out"]) == (3, {"longer than the cell allows": 2})
        assert sorted(each["key"] for each in said["left_out_keys"]) == ["long", "long list"]
        assert sorted(target.client(1).keys()) == [b"", b"list", b"short"]
        for wrong in ("/all", "/1/2"):
            assert "is a number" in asked(
                capsys, "import", f"redis://{HOST}:{port}{wrong}", f"{HOST}:{target.ports[1]}", code=1)
        for url in (f"redis://user:secret@{HOST}:{port}", f"redis://{HOST}:{port}/99?password=secret"):
            assert "secret" not in asked(capsys, "import", url, f"{HOST}:{target.ports[1]}", code=1)


@pytest.mark.long
@pytest.mark.parametrize("redirect", ["auto", "moved"])
def test_an_import_goes_on_with_the_next_master(
    tmp_path: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch, redirect: str
) -> None:
    """The replica that the operator has named dies, or only names the master."""
    cell = Cell(tmp_path)
    cell.config.write_text(cell.config.read_text().replace("[cell]", f'[cell]\nredirect = "{redirect}"'))

    def entries(*_: object) -> Iterator[Entry]:
        for number in range(1200):
            if number == 700:
                cell.kill(cell.master())
            yield Entry(b"%d" % number, b"v", database=3)

    monkeypatch.setattr("fastpaxos_live.ops.migrate.write.importer.batches_of", entries)
    with cell:
        cell.wait_counting()
        named = cell.master() if redirect == "auto" else cell.master() % 3 + 1
        assert "1200 keys" in asked(capsys, "import", "-", f"{HOST}:{cell.ports[named]}")
        assert cell.client(cell.master(), db=3).dbsize() == 1200


def test_an_import_repeats_writes_that_were_refused_for_now(monkeypatch) -> None:
    target = Mock(at_master=lambda attempt: retried(attempt, lambda failure: None))
    execute = Mock(side_effect=[[b"OK", redis.ResponseError("TRYAGAIN no master")], [b"OK", b"OK"]])
    monkeypatch.setattr("fastpaxos_live.ops.migrate.write.keys.exchange", execute)
    write(target, [Entry(b"k", b"v")])
    assert execute.call_count == 2


def test_requests_for_any_redis_server() -> None:
    """The connection that gets them may have chosen another database, and the server may be an old one."""
    found = b"".join(lines_of([Entry(b"k", b"v", 5000)], Format.RESP))
    wanted = request(b"SELECT", b"0") + request(b"SET", b"k", b"v") + request(b"PEXPIREAT", b"k", b"5000")
    assert found == wanted


def test_keys_do_not_control_the_terminal() -> None:
    inspecting = import_module("fastpaxos_live.cli.inspect")
    shown = inspecting.line_of({"position": 1, "records": [{"first": "SET \x1b[2J\n"}, {"what": "accept"}]})
    assert shown == "position=1\n    first=SET \\x1b[2J\\n\n    what=accept"


def test_keys_that_had_expired_by_then(
    left: Path, data: Path, capsys: Capture, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No entry in the log says so, if nothing was written since."""
    assert asked(capsys, "replay", data, "--get", "brief") == "x\n"
    now = (left / data.name / LOG).stat().st_mtime + 1  # just after the last write, however long ago that was
    monkeypatch.setattr(time, "time", lambda: now + 3600)
    assert asked(capsys, "replay", data, "--until", "59m", "--get", "key") == "last\n"
    assert "no key 'brief'" in asked(capsys, "replay", data, "--until", "59m", "--get", "brief", code=1)
    assert asked(capsys, "replay", data, "--until", "59m", "--diff", left / data.name) == ""
    assert asked(capsys, "replay", data, "--until", "1h", "--get", "brief") == "x\n"


def test_a_command_under_nohup_outlives_its_terminal() -> None:
    before = signal.signal(signal.SIGHUP, signal.SIG_IGN)
    try:
        with unwinding():
            assert signal.getsignal(signal.SIGHUP) == signal.SIG_IGN
    finally:
        signal.signal(signal.SIGHUP, before)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("command", ["strlen", "get", "pttl"])
def test_a_redis_server_that_refuses_to_show_a_key(target: Cell, capsys: Capture, tmp_path: Path, command: str) -> None:
    """That is no key that has gone meanwhile."""
    with redis_server(tmp_path) as port:
        connect(port).set("key", "x")
        connect(port).execute_command("ACL", "SETUSER", "default", f"-{command}", "-pexpiretime")
        said = asked(capsys, "import", f"redis://{HOST}:{port}", f"{HOST}:{target.ports[1]}", code=1)
    assert "key 'key'" in said and command in said


def test_the_latest_deadline_of_a_redis_server(
    target: Cell, capsys: Capture, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    later = time.time_ns() + 10**11
    with redis_server(tmp_path) as port:
        connect(port).set("key", "x", pxat=(1 << 63) - 1)
        monkeypatch.setattr(time, "time_ns", lambda: later)
        asked(capsys, "import", f"redis://{HOST}:{port}", f"{HOST}:{target.ports[1]}")
    assert target.client(1).pexpiretime("key") == (1 << 63) - 1


@pytest.mark.long
@pytest.mark.parametrize("field", ["client", "admin"])
def test_no_backup_of_another_cell(
    target: Cell, capsys: Capture, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, field: str
) -> None:
    """A replica is reached through a tunnel, and another cell has its addresses on this machine."""
    other = Cell(tmp_path / "other", 1)
    other.config.write_text(other.config.read_text().replace("id = 4711", "id = 4712"))
    asking = import_module("fastpaxos_live.ops.remote.query")
    parse_info = asking.parse_info

    def tunneled(text: bytes, **_: object) -> object:
        info = parse_info(text)
        info["member1"][field] = f"{HOST}:{(other.ports if field == 'client' else other.admin_ports)[1]}"
        return info

    monkeypatch.setattr(asking, "parse_info", tunneled)
    monkeypatch.setattr("fastpaxos_live.disk.tools.backup.TIMEOUT_S", 1.0)
    with other:
        for number in range(20):
            (target if field == "client" else other).client(1).set("key", number)
        other.client(1).save()
        said = asked(capsys, "backup", f"{HOST}:{target.ports[1]}", tmp_path / "backup", code=1)
    assert ("no replica serves as master" if field == "client" else "another cell") in said
    assert not (tmp_path / "backup").exists()


@pytest.mark.long
@pytest.mark.parametrize("lacking", ["log", "snapshot"])
def test_a_backup_of_a_full_disk(tmp_path: Path, capsys: Capture, lacking: str) -> None:
    """It comes from memory, with each acknowledged write."""
    backup, keys = tmp_path / "backup", {"key": b"x"}
    with full_cell(tmp_path, "cython", 1) as (cell, disks):
        address = f"{HOST}:{cell.ports[1]}"
        cell.client(1).mset(keys)
        if lacking == "log":
            disks.strike(no_new_logs(errno.ENOSPC))
            write_until_refused(cell.client(1), keys)
            assert len(asked(capsys, "export", address).splitlines()) == len(keys)  # a snapshot still fits
        disks.strike(Fault(SNAPSHOTS, Call.WRITE, errno.ENOSPC))
        assert "replay" not in asked(capsys, "snapshot", address, code=1)
        assert run(["backup", address, str(backup)]) == 0 and "its memory instead" in capsys.readouterr().err
    found = map(entry_of, map(DECODER.decode, asked(capsys, "export", backup).splitlines()))
    assert {entry.key.decode(): entry.value for entry in found} == keys
