"""The data directory: formatted once, locked, and never mistaken for another."""

import errno
import json
import os
import secrets
import stat
from contextlib import closing, suppress

import pytest
from msgspec.structs import replace
from xxhash import xxh64_hexdigest

from fastpaxos_live.disk.datadir import Identity, Meta, check_boot, has_lost_unsynced, open_data_dir
from fastpaxos_live.disk.files import LostState
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES
from fastpaxos_live.disk.startup import REFUSALS
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.server.files import OsDirectory, kernel_boot_id
from fastpaxos_live.spec.levels import LEVEL_MAX

ME = Identity(cell_id=7, cell="main", replica_id=2, replica="r2")


def open_dir(path, identity=ME, *, new=False, replicas=1, fsync="always"):
    disk = secrets.randbits(64)
    return open_data_dir(
        OsDirectory(path), identity, new=new, replicas=replicas, fsync=fsync, disk_id=disk, segment_bytes=8192)


def refused(path, text, **how):
    with pytest.raises(REFUSALS, match=text) as error:
        open_dir(path, **how)
    assert "\n" not in str(error.value)


def write_fields(path, **changes):
    """Change fields of meta.json as a program would that knows them."""
    fields = {**json.loads((path / "meta.json").read_text()), **changes}
    del fields["checksum"]
    checksum = xxh64_hexdigest(json.dumps(fields, sort_keys=True).encode())
    (path / "meta.json").write_text(json.dumps({**fields, "checksum": checksum}))


@pytest.fixture
def path(tmp_path):
    """Return a formatted directory that is not in use."""
    open_dir(tmp_path / "r2", new=True).close()
    return tmp_path / "r2"


def test_a_directory_is_formatted_once(tmp_path):
    path = tmp_path / "deep" / "r2"
    first = open_dir(path, new=True)
    assert (first.meta.incarnation, first.meta.boots, first.meta.format) == (1, 0, 4)
    assert stat.S_IMODE(path.stat().st_mode) == 0o700
    assert {stat.S_IMODE(file.stat().st_mode) for file in path.iterdir()} == {0o600}
    first.close()
    again = open_dir(path)
    assert again.meta == first.meta
    again.close()
    refused(path, "not empty", new=True)


def test_an_empty_directory_is_lost_state(tmp_path):
    refused(tmp_path, "lost state: .*--new")
    refused(tmp_path / "missing", "lost state")
    assert not (tmp_path / "missing").exists()


def test_a_replica_that_lost_its_disk_rebuilds(tmp_path):
    first = open_dir(tmp_path, replicas=3)
    assert first.meta.incarnation == 0
    Storage(first.directory, first.segment_header(), fresh=True).close()
    first.close()
    again = open_dir(tmp_path, replicas=3)
    assert again.meta == first.meta
    again.close()
    log = tmp_path / "log.00000000"
    with log.open("r+b") as file:
        file.seek(SEGMENT_HEADER_BYTES)
        file.write(b"learned")
    refused(tmp_path, "not empty", new=True)
    with log.open("r+b") as file:
        file.seek(SEGMENT_HEADER_BYTES)
        file.write(bytes(7))
    fresh = open_dir(tmp_path, new=True)  # it was started without --new by mistake
    assert fresh.meta.incarnation == 1 and not log.exists()
    fresh.close()


def test_an_interrupted_format_can_be_repeated(tmp_path):
    (tmp_path / "meta.json.new").write_text("{")
    (tmp_path / "lock").touch()
    open_dir(tmp_path, new=True).close()
    assert not (tmp_path / "meta.json.new").exists()


def test_a_lost_meta_file_is_lost_state(path):
    (path / "log.00000000").touch()
    (path / "meta.json").unlink()
    refused(path, "lost state: .*meta.json is missing")
    refused(path, "not empty", new=True)


def test_one_process_at_a_time(path):
    with closing(open_dir(path)):  # a lock belongs to the open file, so it also excludes this process
        refused(path, "data directory in use")
    open_dir(path).close()


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({"cell_id": 8}, "another cell: main with id 0x7, not main with id 0x8"),
        ({"cell": "test"}, "another cell: main with id 0x7, not test with id 0x7"),
        ({"replica_id": 1}, "another replica: r2 with id 2, not r2 with id 1"),
        ({"replica": "r2x"}, "another replica: r2 with id 2, not r2x with id 2"),
    ],
)
def test_a_directory_of_another_owner(path, change, text):
    refused(path, text, identity=ME._replace(**change))
    open_dir(path).close()  # the refusal has released the lock


def test_unknown_files_are_named(path):
    for name in ("notes.txt", "log.1", "log.00000000x"):
        (path / name).touch()
    refused(path, "unknown files: log.00000000x, log.1, notes.txt$")


def test_unfinished_log_files_are_removed(path):
    (path / "log.00000000").touch()
    (path / "log.00000001.new").touch()
    open_dir(path).close()
    assert sorted(os.listdir(path)) == ["lock", "log.00000000", "meta.json"]


@pytest.mark.parametrize(
    "change",
    [{"incarnation": 1 << 70}, {"incarnation": -1}, {"segment_bytes": 0}, {"boots": -1}, {"lease_us": 1 << 64}],
)
def test_what_no_program_writes_is_refused(path, change):
    write_fields(path, **change)
    refused(path, f"meta.json is damaged: .*{next(iter(change))}")


def test_a_meta_file_that_is_nested_too_deeply_is_refused(path):
    (path / "meta.json").write_text("[" * 100_000)
    refused(path, "meta.json is damaged")


def test_a_newer_format_is_refused(path):
    newest, raised = LEVEL_MAX + 3, f"the cell was raised to level {LEVEL_MAX + 1}"
    write_fields(path, format=newest + 1, more=1)
    refused(path, f"format version {newest + 1}, this program reads up to {newest}: {raised}")
    (path / "file of that level").touch()
    refused(path, raised)


def test_starts_are_counted_and_ends_marked(path):
    here = open_dir(path)
    here.begin("never", "boot-a", 600_000, 0)
    here.close()
    here = open_dir(path)
    assert (here.meta.boots, here.meta.boot_id) == (1, "boot-a")
    assert (here.meta.fsync, here.meta.clean) == ("never", False)
    here.begin("always", "boot-b", 600_000, 0)
    here.end()
    here.close()
    here = open_dir(path)
    assert (here.meta.boots, here.meta.fsync, here.meta.clean) == (2, "always", True)
    here.close()


def test_a_disk_that_is_full_makes_a_good_end_no_crash(path, monkeypatch):
    here = open_dir(path)
    here.begin("never", "boot-a", 600_000, 0)
    create = OsDirectory.create

    def full(directory, name):
        if name == "meta.json.new" and "reserve" not in os.listdir(path):
            return create(directory, name)
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(OsDirectory, "create", full)
    assert (path / "reserve").stat().st_size >= (path / "meta.json").stat().st_size
    here.end()
    here.close()
    here = open_dir(path)
    assert here.meta.clean
    here.begin("never", "boot-a", 600_000, 0)
    here.close()


def test_a_disk_that_is_full_gives_no_block_back(path, monkeypatch):
    """Other processes would take it."""
    here = open_dir(path)
    here.begin("never", "boot-a", 600_000, 0)

    def taken(*_):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))

    monkeypatch.setattr(OsDirectory, "create", taken)
    for boots in range(2, 5):
        here.record_lease(700_000 + boots)
        here.end()
        here.close()
        here = open_dir(path)
        assert here.meta.clean and here.meta.lease_us == 700_000 + boots
        here.begin("never", "boot-a", 600_000, 0)
        assert (here.meta.boots, here.meta.clean) == (boots, False)
    here.close()


def test_what_an_end_leaves_is_kept_for_the_next_start(path, monkeypatch):
    """A clean stop leaves a file that the next start can use.

    The disk has space for two of these files, other processes take all remaining space whenever they can, and names
    can't be exchanged.
    """
    create = OsDirectory.create

    def unable(*_):
        raise OSError(errno.EINVAL, os.strerror(errno.EINVAL))

    monkeypatch.setattr(OsDirectory, "exchange", unable)

    def small(directory, name):
        there = set(os.listdir(path)) - {"lock"}
        if name not in there and len(there) == 2:
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        return create(directory, name)

    def others_come():
        with suppress(OSError):
            here.directory.create("lost+found").close()

    monkeypatch.setattr(OsDirectory, "create", small)
    for _ in range(3):
        here = open_dir(path)
        here.begin("never", "boot-a", 600_000, 0)
        others_come()
        here.end()
        others_come()
        here.close()
    assert json.loads((path / "meta.json").read_text())["boots"] == 3


META = Meta(
    format=1, cell_id=7, cell="main", replica_id=2, replica="r2", disk_id=1, incarnation=1,
    segment_bytes=8192, fsync="interval:100", boots=3, boot_id="before", clean=False,
)


@pytest.mark.parametrize(
    ("change", "boot_id", "allowed"),
    [
        ({}, "after", False),
        ({"fsync": "never"}, "after", False),
        ({}, "before", True),
        ({"clean": True}, "after", True),
        ({"fsync": "always"}, "after", True),
        ({"boots": 0}, "after", True),
    ],
)
def test_a_machine_crash_under_a_relaxed_policy(change, boot_id, allowed):
    assert has_lost_unsynced(replace(META, **change), boot_id) == (not allowed)


def test_a_crash_matters_only_where_others_rely_on_the_disk(path):
    here = open_dir(path, fsync="never")
    here.begin("never", "before", 600_000, 5)
    here.close()
    here = open_dir(path, replicas=1)
    check_boot(here, "after")
    here.close()
    here = open_dir(path, replicas=2)
    with pytest.raises(LostState, match="may have forgotten its promises"):
        check_boot(here, "after")
    here.close()


def damaged(path, name="meta.json"):
    (path / name).write_bytes(b"?")


def with_log(path):
    """Return the directory with a log of that replica."""
    here = open_dir(path)
    Storage(here.directory, here.segment_header(), fresh=True).close()
    here.begin("always", "boot", 600_000, 0)
    here.close()
    return path


def test_a_replica_of_a_larger_cell_rebuilds_and_keeps_what_is_left(path):
    with_log(path)
    log = (path / "log.00000000").read_bytes()
    damaged(path)
    refused(path, "meta.json is damaged", replicas=1)
    here = open_dir(path, replicas=3)
    assert (here.meta.incarnation, here.meta.boots, here.meta.generation) == (0, 0, 0)
    assert "meta.json is damaged" in here.lost and here.aside
    assert (path / "lost.log.00000000").read_bytes() == log
    here.close()
    refused(path, "not empty", new=True)
    here = open_dir(path, replicas=3)  # nothing more is lost
    assert not here.lost and here.aside
    Storage(here.directory, here.segment_header(), fresh=True).close()
    damaged(path)
    here.close()
    here = open_dir(path, replicas=3)
    assert (path / "lost.log.00000000").read_bytes() == log and not (path / "log.00000000").exists()
    here.mark_voting()
    assert (path / "lost.2.log.00000000").exists() and here.meta.incarnation == 1
    here.close()


def test_another_replicas_directory_is_left_alone(path):
    with_log(path)
    other = ME._replace(replica_id=3, replica="r3")
    refused(path, "belongs to another replica", identity=other, replicas=3)
    damaged(path)
    refused(path, "meta.json is damaged", identity=other, replicas=3)
    assert not list(path.glob("lost.*"))


def test_another_replicas_meta_file_is_lost_state(path, tmp_path):
    with_log(path)
    other = tmp_path / "r3"
    open_dir(other, ME._replace(replica_id=3, replica="r3"), new=True).close()
    (other / "meta.json").rename(path / "meta.json")
    here = open_dir(path, replicas=3)
    assert "meta.json is of another replica" in here.lost
    here.close()


def test_a_cell_that_was_renamed_keeps_its_data(path):
    with_log(path)
    refused(path, "main with id 0x7, not other with", identity=ME._replace(cell="other"), replicas=3)
    refused(path, "r2 with id 2, not second with", identity=ME._replace(replica="second"), replicas=3)
    assert not list(path.glob("lost.*"))


def test_a_log_that_must_be_rebuilt_is_lost_at_the_next_start(path):
    with_log(path)
    here = open_dir(path, replicas=3)
    here.require_rebuild()
    here.close()
    assert (path / "lost.log.00000000").exists() and not (path / "log.00000000").exists()
    here = open_dir(path)
    here.require_rebuild()  # of a cell that can't give it back
    here.close()


def test_the_last_starts_are_kept(path):
    for start in range(1, 12):
        here = open_dir(path)
        here.begin("always", "boot", 600_000, 10 * start)
        here.close()
    assert open_dir(path).meta.lives == tuple((start, 10 * start) for start in range(4, 12))


def test_notes_about_others_are_kept(path):
    here = open_dir(path)
    assert here.notes() == {}
    here.keep_notes(1, {1: (5, 6, 7, 1 << 63)})
    assert here.notes() == {1: [5, 6, 7, 1 << 63]}
    here.keep_notes(2, {1: (5, 6, 7, 8)})
    assert here.notes() == {}  # of another generation of the cell
    damaged(path, "peers.json")
    assert here.notes() is None
    here.close()
    open_dir(path).close()


def test_the_boot_id_is_the_kernels():
    assert kernel_boot_id() == kernel_boot_id()
    assert len(kernel_boot_id()) == 36


def test_a_file_in_the_way(tmp_path):
    (tmp_path / "r2").touch()
    refused(tmp_path / "r2", "File exists", new=True)
    refused(tmp_path / "r2", "Not a directory")


def test_a_used_directory_may_be_reused(path):
    with closing(open_dir(path)) as first:
        first.begin("always", "boot-a", 600_000, 0)
    how = {"new": True, "fsync": "always", "disk_id": 1, "reuse": True}
    with closing(open_data_dir(OsDirectory(path), ME, **how)) as again:
        assert again.meta == first.meta and not again.is_new
    with pytest.raises(REFUSALS, match="another replica"):
        open_data_dir(OsDirectory(path), ME._replace(replica_id=1), **how)


def test_meta_json_gets_a_new_field_only_with_a_new_format(path):
    def fields():
        return json.loads((path / "meta.json").read_text())

    with closing(open_dir(path)) as here:
        here.end(4096)
        assert fields()["format"] == 4 and "end" not in fields()
        here.record_level(2)
        here.begin("always", "boot-a", 600_000, 0)
        here.end(4096)
        assert (fields()["format"], fields()["end"]) == (5, 4096)
    before = fields()
    with pytest.raises(REFUSALS, match="format version 5, this program reads up to 4"):
        open_data_dir(OsDirectory(path), ME, new=False, replicas=3, fsync="always", disk_id=1, level_max=1)
    assert fields() == before
