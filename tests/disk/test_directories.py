"""Each command that writes meets each kind of directory. It changes none that it has not identified."""

import fcntl
import io
import json
import os
import shutil
import struct
import subprocess
import sys

import pytest
from structlog.testing import capture_logs
from tests.cell.test_tools import asked
from tests.disk.test_reconstruct import ME, SEGMENT, contents, flipped, lived
from tests.disk.test_snapshots import MEMBERS
from tests.kit.hand import CELL_ID

from fastpaxos_live.cli.application import run
from fastpaxos_live.cli.replay import parse_moment
from fastpaxos_live.disk.datadir import open_data_dir
from fastpaxos_live.disk.names import is_of_volume, snapshot_name, snapshots
from fastpaxos_live.disk.snapshots import Handle, SnapshotWriter
from fastpaxos_live.disk.startup import REFUSALS
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.ops.backup.recover import later_generation
from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.local.cell import open_cell
from fastpaxos_live.peers.lineage import is_restored
from fastpaxos_live.server import files
from fastpaxos_live.server.files import OsDirectory, warn_of_copy_on_write
from fastpaxos_live.sim.cell.disk import Disk

VOLUME = {"lost+found/": b"", ".snapshot/": b"", "..data/": b"", ".nfs000001": b"x", "aquota.user": b"x"}


def put(path, named):
    path.mkdir(exist_ok=True)
    for name, data in named.items():
        (path / name).mkdir() if name.endswith("/") else (path / name).write_bytes(data)
    return path


def seen(path):
    """Return what a directory has. An empty lock file harms no replica."""
    return {each.name: each.is_dir() or each.read_bytes() for each in path.iterdir() if each.name != "lock"}


def own():
    return contents(lived((20, 45)).disk)


def of(identity, *, new=True):
    """Return the files of another replica: meta.json, a log, a snapshot, and the rest of an unfinished write."""
    disk = Disk("other")
    data_dir = open_data_dir(disk, identity, new=new, replicas=3, fsync="never", disk_id=3, segment_bytes=SEGMENT)
    Storage(disk, data_dir.segment_header(), fresh=True)
    data_dir.begin("never", "before a crash", 1, 0)
    if new:
        writer = SnapshotWriter(disk, identity.cell_id, Handle(7, 5, 1000, 2, 9, 0, 0, MEMBERS))
        writer.begin()
        writer.finish()
    return {name: data for name, data in contents(disk).items() if name != "reserve"} | {"log.00000001.new": b"x"}


def only(named, *starts):
    return {name: data for name, data in named.items() if name.startswith(starts)}


OTHER_CELL, OTHER_REPLICA = ME._replace(cell_id=CELL_ID + 1), ME._replace(replica_id=2, replica="r2")
FOREIGN = {
    "another cell": lambda: of(OTHER_CELL),
    "another cell's, empty so far": lambda: of(OTHER_CELL, new=False),
    "another cell's log": lambda: only(of(OTHER_CELL), "log."),
    "another cell's snapshot": lambda: only(of(OTHER_CELL), "snapshot."),
    "another cell's, set aside": lambda: {f"lost.{name}": data for name, data in only(of(OTHER_CELL), "meta").items()},
    "another replica": lambda: of(OTHER_REPLICA),
    "another replica's log": lambda: only(of(OTHER_REPLICA), "log."),
    "a user's files": lambda: {"thesis.txt": b"x", "notes.new": b"x", "photos/": b""},
    "this replica's, and a user's": lambda: own() | {"thesis.txt": b"x"},
    "familiar names, other content": lambda: {"meta.json": b'{"name": "x"}', "log.00000000": b"GET /"},
}
PARTIAL = {
    "without meta.json": lambda: only(own(), "log.", "snapshot."),
    "without a log": lambda: only(own(), "meta", "snapshot."),
    "only snapshots": lambda: only(own(), "snapshot."),
    "set aside": lambda: {f"lost.{name}": data for name, data in only(own(), "meta", "log.", "snapshot.").items()},
}


def configure(path, replicas=1, fsync="always"):
    """Write the configuration of a cell; its first replica is the one of `own`."""
    lines = [f'[cell]\nname = "cell"\nid = "{CELL_ID:#x}"\nfsync = "{fsync}"\nsecret = "secret"']
    lines += ["[limits]\nsegment_bytes = 1048576"]
    for i in range(1, replicas + 1):
        lines += [f'[[replica]]\nname = "r{i}"\ndata = "r{i}"']
        lines += [f'{use} = "127.0.0.1:{at}00{i}"' for at, use in enumerate(("client", "peer", "admin"), 7)]
    path.mkdir(exist_ok=True)
    (path / "cell.toml").write_text("\n".join(lines) + "\n")
    return path / "cell.toml"


@pytest.fixture
def backup(tmp_path):
    disk = lived((20, 45)).disk
    (tmp_path / "backup").write_bytes(disk.files[snapshot_name(snapshots(disk)[0])].data)
    return tmp_path / "backup"


def serve(home, new=False, replicas=3):
    try:
        open_data_dir(OsDirectory(home / "r1"), ME, new=new, replicas=replicas, fsync="always", disk_id=9).close()
    except REFUSALS:
        return False
    return True


def up_after_a_crash(home):
    configure(home, 2, "never")
    put(home / "r2", of(OTHER_REPLICA))
    try:
        open_cell(home, None, None, None)
    except CommandFailed:
        return False
    return serve(home)


def after_a_restore(home):
    """Let `up` find the directory among those that a restore has replaced."""
    (home / "cell.toml.restored").write_text((home / "cell.toml").read_text())
    (home / "cell.toml").write_text((home / "cell.toml").read_text().replace('data = "r1"', 'data = "r1.2"'))
    open_cell(home, None, None, None)
    return not (home / "r1").exists()


def command(*words):
    return lambda home: run([word.format(home=home) for word in words]) == 0


ONE = ("--config", "{home}/cell.toml", "--name", "r1")
WRITERS = {
    "serve": serve,
    "serve, alone": lambda home: serve(home, replicas=1),
    "serve --new": lambda home: serve(home, new=True),
    "up after a crash": up_after_a_crash,
    "recover": command("recover", "{home}/r1", "--yes", *ONE),
    "restore --data": command("restore", "{home}/../backup", "--data", "{home}"),
    "restore --name": command("restore", "{home}/../backup", *ONE),
    "restore --name --discard-newer": command("restore", "{home}/../backup", *ONE, "--discard-newer"),
}
REMOVERS = {
    "restore --data --discard-newer": command("restore", "{home}/../backup", "--data", "{home}", "--discard-newer"),
    "up after a restore": after_a_restore,
}


@pytest.mark.parametrize("kind", FOREIGN)
@pytest.mark.parametrize("writer", WRITERS | REMOVERS)
def test_a_foreign_directory_stays_as_it_is(tmp_path, backup, kind, writer):
    home = configure(tmp_path / "cell").parent
    before = seen(put(home / "r1", FOREIGN[kind]()))
    assert not (WRITERS | REMOVERS)[writer](home)
    assert seen(home / "r1") == before
    assert "thesis.txt" not in before or "meta.json" in before or not (home / "r1" / "lock").exists()


@pytest.mark.parametrize("kind", PARTIAL)
@pytest.mark.parametrize("writer", WRITERS)
def test_the_rest_of_a_directory_is_kept(tmp_path, backup, kind, writer):
    home = configure(tmp_path / "cell").parent
    (home / "secret").touch(0o600)
    (home / "secret").write_text("0" * 64)
    put(home / "r1", PARTIAL[kind]())
    newest = backup.read_bytes()
    WRITERS[writer](home)
    assert newest in seen(home / "r1").values()
    logs = [data for name, data in PARTIAL[kind]().items() if "log." in name]
    assert all(any(log.rstrip(b"\0") in data for data in seen(home / "r1").values()) for log in logs)


@pytest.mark.parametrize("writer", ["serve", "serve --new", "restore --name", "restore --data", "up"])
def test_the_files_of_a_volume_are_ignored(tmp_path, backup, writer):
    home = tmp_path / "cell"
    if writer in ("restore --data", "up"):
        volume = put(home, VOLUME)
    else:
        volume = put(configure(home).parent / "r1", VOLUME)
    before = seen(volume)
    assert open_cell(home, 1, None, None) if writer == "up" else WRITERS[writer](home)
    assert {name: data for name, data in seen(volume).items() if is_of_volume(name)} == before


def test_up_after_an_interrupted_first_write(tmp_path):
    assert open_cell(put(tmp_path, {"cell.toml.new.part": b"[cell"}), 1, None, None).replicas[0].data.exists()


@pytest.mark.skipif(os.geteuid() != 0, reason="only root can become another user")
def test_a_volume_of_another_owner(tmp_path):
    """As with `fsGroup` in Kubernetes: it belongs to root, a group may write to it, and its parent can't be listed."""
    user, volume = 54321, put(tmp_path / "r1", VOLUME)
    os.chown(volume, 0, user)
    volume.chmod(0o2775)
    (volume / "lost+found").chmod(0o700)
    tmp_path.chmod(0o711)
    if (child := os.fork()) == 0:
        try:
            os.chdir(tmp_path)
            os.setgroups([])
            os.setgid(user)
            os.setuid(user)
            os._exit(0 if serve(type(tmp_path)(), new=True) and serve(type(tmp_path)()) else 1)
        finally:
            os._exit(2)
    assert os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]) == 0
    assert (volume / "meta.json").stat().st_mode & 0o777 == 0o600


def test_btrfs_is_asked_to_write_in_place(tmp_path, monkeypatch):
    """The mock of the kernel takes the flag for directories and empty files only, as btrfs does."""
    flags = {}

    def ioctl(file, request, argument):
        status = os.fstat(file)
        if request == files.FS_IOC_SETFLAGS and (not status.st_size or os.path.isdir(file)):
            flags[status.st_ino] = struct.unpack_from("I", argument)[0]
        return struct.pack("II", flags.get(status.st_ino, 0x20), 0)

    monkeypatch.setattr(fcntl, "ioctl", ioctl)
    monkeypatch.setattr(files, "file_system_type", lambda _: files.BTRFS_MAGIC)
    data_dir = open_data_dir(OsDirectory(tmp_path), ME, new=True, fsync="always", disk_id=9, segment_bytes=SEGMENT)
    Storage(data_dir.directory, data_dir.segment_header(), fresh=True).close()
    data_dir.close()
    for path in (tmp_path, tmp_path / "meta.json", tmp_path / "log.00000000", tmp_path / "lock"):
        assert flags[path.stat().st_ino] == files.FS_NOCOW_FL | 0x20
    with capture_logs() as lines:
        warn_of_copy_on_write(str(tmp_path))
        flags.clear()
        warn_of_copy_on_write(str(tmp_path))
        monkeypatch.setattr(files, "file_system_type", lambda _: files.ZFS_MAGIC)
        warn_of_copy_on_write(str(tmp_path))
    assert [line["file_system"] for line in lines] == ["btrfs", "ZFS"]


def test_the_type_of_a_file_system(tmp_path):
    said = subprocess.run(["stat", "-f", "-c", "%t", tmp_path], capture_output=True, check=True).stdout
    assert files.file_system_type(tmp_path) == int(said, 16)


def test_recover_shows_each_log_with_the_rank_that_it_uses(tmp_path, capsys):
    """A log that was recovered outranks a longer one that was abandoned."""
    life = lived((20, 45))
    recovered, abandoned = put(tmp_path / "one", contents(flipped(life, 55))), put(tmp_path / "two", own())
    asked(capsys, "recover", recovered, "--yes")
    first, second = (json.loads(asked(capsys, "recover", path, "--json")) for path in (recovered, abandoned))
    assert first["instances"] < second["instances"] and first["rank"] > second["rank"]
    assert "rank {} / {} / {}".format(*first["rank"]) in asked(capsys, "recover", recovered)
    put(recovered, PARTIAL["set aside"]())
    assert "Another log, set aside (--log lost)" in asked(capsys, "recover", recovered)
    assert "only current, lost" in asked(capsys, "recover", recovered, "--log", "other", code=1)
    asked(capsys, "recover", recovered, "--log", "lost.*", "--yes")
    assert json.loads(asked(capsys, "replay", recovered, "--json"))["instance"] == second["instances"] + 1
    shown = json.loads(asked(capsys, "recover", recovered, "--json"))
    assert [other["instances"] for other in shown["others"]] == [first["instances"]]


def test_a_restored_log_outranks_those_that_it_replaces(tmp_path, backup, capsys):
    data = put(configure(tmp_path).parent / "r1", own())
    for _ in range(2):
        asked(capsys, "recover", data, "--yes")
    asked(capsys, "restore", backup, "--config", tmp_path / "cell.toml", "--name", "r1", "--discard-newer")
    shown = json.loads(asked(capsys, "recover", data, "--json"))
    assert shown["log"] == "current" and [other["log"] for other in shown["others"]] == ["lost"]


def test_each_machine_restores_the_same_generation(tmp_path, backup, capsys, monkeypatch):
    def restored(machine, *more, code=0):
        config = configure(tmp_path / machine, 3)
        said = asked(capsys, "restore", backup, "--config", config, "--name", machine, "--json", *more, code=code)
        return said if code else json.loads(said)["generation"]

    monkeypatch.setattr("time.time", lambda: 1.8e9)
    first = restored("r1")
    assert "copy it from another replica's machine" in restored("r2", code=2)
    shutil.copy(tmp_path / "r1" / "secret", tmp_path / "r2")
    monkeypatch.setattr("time.time", lambda: 1.8e9 + 600)
    assert restored("r2") == first == restored("r1", "--discard-newer")
    recovery = later_generation(first << 16)
    assert is_restored(first << 16) and not is_restored(recovery) and first << 16 > later_generation()
    monkeypatch.setattr("time.time", lambda: 1.8e9 + 86_400)
    assert restored("r2", "--discard-newer") != first == restored("r2", "--discard-newer", "--generation", first)


def test_verify_takes_a_backup(tmp_path, backup, capsys, monkeypatch):
    assert "a backup" in asked(capsys, "verify", backup)
    whole = backup.read_bytes()
    monkeypatch.setattr(sys, "stdin", io.TextIOWrapper(io.BufferedReader(io.BytesIO(whole))))
    assert json.loads(asked(capsys, "verify", "-", "--json"))["complete"]
    for data in (whole[:-1], whole + b"x", whole[:900] + b"\xff" + whole[901:]):
        backup.write_bytes(data)
        assert f"{backup}, byte " in asked(capsys, "verify", backup, code=1)


@pytest.mark.parametrize("name", ["-", "/dev/stdin"])
def test_restore_reads_a_pipe(tmp_path, backup, name):
    words = [sys.executable, "-m", "fastpaxos_live", "restore", name, "--config", configure(tmp_path), "--name", "r1"]
    done = subprocess.run(words, input=backup.read_bytes(), capture_output=True)
    assert done.returncode == 0 and b"40 keys" in done.stdout, done.stderr


@pytest.mark.parametrize("name", ["dump.rdb", "appendonlydir", "appendonlydir/appendonly.aof.1.incr.aof", "."])
def test_restore_names_import_for_files_of_redis(tmp_path, capsys, name):
    redis = put(tmp_path / "redis", {"dump.rdb": b"REDIS0010\xfa\tredis-ver"})
    put(redis / "appendonlydir", {
        "appendonly.aof.1.incr.aof": b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n",
        "appendonly.aof.manifest": b"file appendonly.aof.1.incr.aof seq 1 type i\n"})
    said = asked(capsys, "restore", redis / name, "--data", tmp_path / "cell", code=1)
    assert "of Redis" in said and "import" in said and not (tmp_path / "cell").exists()


def test_no_name_and_no_value_controls_the_terminal(tmp_path, capsys, monkeypatch):
    data = put(tmp_path / "r1\x1b[2J", contents(lived((), b"\x1b]0;title\x07\xff\xc2\x9b").disk))
    raw = subprocess.run([sys.executable, "-m", "fastpaxos_live", "replay", data, "--get", "key1"], capture_output=True)
    assert b"\x1b]0;title\x07\xff" in raw.stdout  # a pipe gets the bytes
    monkeypatch.setattr(type(sys.stdout), "isatty", lambda _: True)
    for words in (
        ("verify", data), ("replay", data, "--get", "key1"), ("replay", data, "--dump"), ("recover", data),
        ("replay", data, "--save", tmp_path / "\x1b[2J"), ("inspect", "snapshot", tmp_path / "\x1b[2J"),
    ):
        assert asked(capsys, *words).replace("\n", "").isprintable(), words
    put(data, {"a\x1b[2J": b"", "b\n\x1b[2J": b""})
    assert run(["verify", str(data)]) == 1
    lines = capsys.readouterr().err.splitlines()
    assert sum("unknown" in line and "[2J" in line for line in lines) == 2


@pytest.mark.parametrize("age", ["90m", "1h30m", " 1.5 hours ago ", "5400s"])
def test_ages_as_people_type_them(age, monkeypatch):
    monkeypatch.setattr("time.time", lambda: 1.8e9)
    assert parse_moment(age).time_ms == 1.8e12 - 5_400_000
