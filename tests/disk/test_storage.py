"""The segment files on a real disk."""

import errno
import os
import resource
import stat
import time
from contextlib import closing, contextmanager, suppress
from glob import glob
from threading import Thread
from types import SimpleNamespace

import pytest

from fastpaxos_live.disk.names import snapshot_name
from fastpaxos_live.disk.recovery import Recovery
from fastpaxos_live.disk.segments import SEGMENT_HEADER_BYTES, SegmentHeader, encode_header, file_name
from fastpaxos_live.disk.storage import SLICE_BYTES, NoSpace, Storage, StorageError
from fastpaxos_live.server import files
from fastpaxos_live.server.files import OsDirectory, OsFile

SEGMENT = 8192
HEADER = SegmentHeader(cell_id=7, replica=2, disk_id=99, number=0, segment_bytes=SEGMENT)


def open_storage(path, *, fresh=False, header=HEADER):
    directory = OsDirectory(path)
    directory.enter(make=False)
    try:
        return Storage(directory, header, fresh=fresh)
    except StorageError:
        directory.close()
        raise


@pytest.fixture
def storage(tmp_path):
    found = open_storage(tmp_path, fresh=True)
    yield found
    found.close()


def names(path):
    return sorted(os.listdir(path))


def pattern(size, start=0):
    return bytes((start + at * 7) % 255 + 1 for at in range(size))


def test_the_first_file_is_whole_at_once(storage, tmp_path):
    assert names(tmp_path) == ["log.00000000"]
    file = tmp_path / "log.00000000"
    assert file.stat().st_size == SEGMENT_HEADER_BYTES + SEGMENT
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert storage.end == SEGMENT
    assert storage.read(0, SEGMENT) == bytes(SEGMENT)


def test_what_is_written_is_read(storage, tmp_path):
    data = pattern(3 * SEGMENT)
    storage.write(100, data)
    storage.sync()
    assert storage.read(100, len(data)) == data
    assert storage.read(0, 100) == bytes(100)
    assert names(tmp_path) == [file_name(number) for number in range(4)]
    again = open_storage(tmp_path)
    assert again.end == 4 * SEGMENT
    assert again.read(SEGMENT - 5, 10) == data[SEGMENT - 105 : SEGMENT - 95]
    again.close()


def test_reading_behind_the_end_fails(storage):
    with pytest.raises(StorageError, match="log.00000001 is missing"):
        storage.read(SEGMENT - 1, 2)


def test_a_file_is_prepared_once(storage, tmp_path):
    storage.write(0, pattern(100))
    storage.prepare(1)
    storage.write(SEGMENT, pattern(100, 3))
    storage.prepare(1)
    assert storage.read(SEGMENT, 100) == pattern(100, 3)


@pytest.mark.parametrize(("size", "files"), [(SEGMENT - 64, 1), (SEGMENT, 2), (SEGMENT + 64, 2), (2 * SEGMENT, 3)])
def test_a_write_that_reaches_the_end_of_a_file_makes_the_next_one(storage, tmp_path, size, files):
    storage.write(0, pattern(size))
    assert len(names(tmp_path)) == files


def test_the_next_file_is_there_before_a_byte_is_written(storage, monkeypatch):
    def full(name):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(storage.directory, "create", full)
    with pytest.raises(OSError, match="No space"):
        storage.write(0, pattern(SEGMENT + 64))
    assert storage.read(0, SEGMENT) == bytes(SEGMENT)


def test_what_the_disk_cannot_read_is_lost(storage, monkeypatch):
    """Memory may be available again soon; a block that the disk can't read is lost (PML 5.1)."""

    def fails(*_):
        raise OSError(error, os.strerror(error))

    monkeypatch.setattr(os, "pread", fails)
    error = errno.ENOMEM
    with pytest.raises(OSError, match="Cannot allocate memory"):
        storage.read(0, 64)
    error = errno.EIO
    with pytest.raises(StorageError, match=r"^lost state: \S+/log.00000000 can't be read: Input/output error$"):
        storage.read(0, 64)


def test_what_a_shorter_file_had_is_lost(storage, tmp_path):
    end = SEGMENT_HEADER_BYTES + 100
    os.truncate(tmp_path / "log.00000000", end)
    assert storage.read(0, 100) == bytes(100)
    with pytest.raises(StorageError, match=rf"^lost state: \S+/log.00000000 ends at byte {end}$"):
        storage.read(0, 101)


class Fails:
    """Makes file operations fail: `operations` has an error for each name, after `passes` successful calls."""

    def __init__(self, storage, monkeypatch):
        self.operations = {}
        self.passes = 0
        self.calls = []
        for name in ("create", "rename"):
            monkeypatch.setattr(storage.directory, name, self.spy(name, getattr(storage.directory, name)))
        for name in ("pwrite", "fdatasync"):
            monkeypatch.setattr(os, name, self.spy(name, getattr(os, name)))

    def spy(self, name, work):
        def call(*args):
            self.calls.append(name)
            if name in self.operations:
                self.passes -= 1
                if self.passes < 0:
                    raise OSError(self.operations[name], os.strerror(self.operations[name]))
            return work(*args)

        return call


@pytest.mark.parametrize("error", [errno.ENOSPC, errno.EDQUOT, errno.EMFILE, errno.ENFILE])
@pytest.mark.parametrize("operation", ["create", "pwrite", "fdatasync", "rename"])
def test_a_full_disk_can_be_retried(storage, tmp_path, monkeypatch, operation, error):
    fails = Fails(storage, monkeypatch)
    fails.operations[operation] = error
    for _ in range(2):
        with pytest.raises(NoSpace):
            storage.prepare(1)
        with pytest.raises(NoSpace):
            storage.write(SEGMENT - 64, pattern(64))
    assert storage.read(0, SEGMENT) == bytes(SEGMENT)
    assert storage.limit == SEGMENT - SEGMENT // 4
    if operation == "pwrite":  # of any file
        fails.operations.clear()
    storage.write(0, pattern(SEGMENT - 64))  # this write does not need the new file
    fails.operations.clear()
    storage.write(SEGMENT - 64, pattern(SEGMENT))
    storage.sync()
    assert names(tmp_path) == ["log.00000000", "log.00000001"]
    again = open_storage(tmp_path)
    assert again.read(0, 2 * SEGMENT - 64) == pattern(SEGMENT - 64) + pattern(SEGMENT)
    again.close()


@pytest.mark.parametrize("operation", ["create", "pwrite", "fdatasync", "rename"])
def test_other_errors_are_final(storage, monkeypatch, operation):
    Fails(storage, monkeypatch).operations[operation] = errno.EIO
    with pytest.raises(OSError, match="Input/output error") as raised:
        storage.prepare(1)
    assert not isinstance(raised.value, NoSpace)


def test_a_sync_that_failed_does_not_succeed_later(storage, monkeypatch):
    """The kernel reports the error only once."""
    storage.write(0, pattern(64))
    fails = Fails(storage, monkeypatch)
    fails.operations["fdatasync"] = errno.EIO
    for _ in range(2):
        with pytest.raises(OSError, match="Input/output error"):
            storage.sync()
        fails.operations.clear()


def test_a_full_disk_in_a_write_is_final(storage, monkeypatch):
    Fails(storage, monkeypatch).operations["pwrite"] = errno.ENOSPC
    with pytest.raises(OSError, match="No space") as raised:
        storage.write(0, pattern(64))
    assert not isinstance(raised.value, NoSpace)


@pytest.mark.parametrize(("operation", "creates"), [("pwrite", 1), ("fdatasync", 2)])
def test_only_what_was_synced_is_not_written_again(tmp_path, monkeypatch, operation, creates):
    monkeypatch.setattr(files, "allocates_safely", lambda _: False)
    slices = 4
    header = HEADER._replace(segment_bytes=slices * SLICE_BYTES)
    storage = open_storage(tmp_path, fresh=True, header=header)
    fails = Fails(storage, monkeypatch)
    fails.operations[operation], fails.passes = errno.ENOSPC, slices // 2 + (operation == "pwrite")  # and the header
    with pytest.raises(NoSpace):
        storage.prepare(1)
    fails.operations.clear()
    storage.prepare(1)
    assert fails.calls.count("create") == creates
    assert fails.calls.count("fdatasync") == slices + (creates - 1) * (slices // 2 + 1)
    assert storage.read(slices * SLICE_BYTES, SLICE_BYTES) == bytes(SLICE_BYTES)
    storage.close()


@contextmanager
def no_free_descriptors():
    limits, taken = resource.getrlimit(resource.RLIMIT_NOFILE), []
    try:
        resource.setrlimit(resource.RLIMIT_NOFILE, (max(map(int, os.listdir("/proc/self/fd"))) + 1, limits[1]))
        with pytest.raises(OSError, match="Too many open files"):
            while True:
                taken.append(os.dup(0))
        yield
    finally:
        resource.setrlimit(resource.RLIMIT_NOFILE, limits)
        for file in taken:
            os.close(file)


def test_the_log_goes_on_without_descriptors(storage, tmp_path):
    """The open descriptors are enough: a prepared file stays open, some are spare, and old files are closed."""
    for number in range(3):
        storage.write(number * SEGMENT, pattern(SEGMENT))
        storage.sync()
    with no_free_descriptors():
        for number in range(3, 20):
            storage.write(number * SEGMENT, pattern(SEGMENT, number))
            storage.sync()
    assert storage.read(19 * SEGMENT, SEGMENT) == pattern(SEGMENT, 19)


def test_files_are_listed_without_descriptors(storage):
    """The watch over the files needs that, and stops the log while it can't check them."""
    names = storage.directory.names()
    with no_free_descriptors():
        for _ in range(10):
            assert storage.directory.names() == names


def test_the_log_loses_no_descriptor_to_other_files_or_clients(storage, monkeypatch):
    """Another thread writes a small file for long, and the loop accepts a client whenever a file has been closed."""
    def close_and_accept(file):
        close(file)
        with suppress(OSError):
            accepted.append(os.dup(0))

    def close_file(file):
        with monkeypatch.context() as patch:
            patch.setattr(os, "close", close_and_accept)
            usual(file)

    close, usual, accepted = os.close, OsFile.close, []
    monkeypatch.setattr(OsFile, "close", close_file)
    try:
        with no_free_descriptors(), closing(storage.directory.create("notes")):
            for number in range(10):
                storage.write(number * SEGMENT, pattern(SEGMENT, number))
                storage.sync()
    finally:
        for file in accepted:
            close(file)


def test_two_threads_without_descriptors(tmp_path, monkeypatch):
    """Both threads share the spare descriptors of a directory: neither closes a file of the other."""
    directory = OsDirectory(tmp_path)
    directory.enter(make=False)
    for name in ("a", "b"):
        file = directory.create(name)
        file.pwrite(name.encode(), 0)
        file.close()
    wrong = []

    def read(name):
        for _ in range(200):
            try:
                file = directory.open(name)
            except OSError as error:
                if error.errno == errno.EMFILE:
                    continue
                wrong.append(error)
                return
            try:
                if file.pread(1, 0) != name.encode():
                    wrong.append(name)
                file.close()
            except OSError as error:
                wrong.append(error)

    close, threads = os.close, [Thread(target=read, args=(name,)) for name in ("a", "b")]
    with closing(directory), no_free_descriptors(), monkeypatch.context() as patch:
        patch.setattr(os, "close", lambda file: (close(file), time.sleep(0.001)))
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
    assert wrong == []


def test_a_write_to_several_files_after_another_one(storage):
    for at in range(3):
        storage.write(at * SEGMENT, pattern(SEGMENT))
    storage.write(3 * SEGMENT, pattern(3 * SEGMENT))
    storage.sync()
    assert storage.read(3 * SEGMENT, 3 * SEGMENT) == pattern(3 * SEGMENT)


def test_every_file_written_to_is_synced_older_first(storage, tmp_path, monkeypatch):
    storage.prepare(1)
    storage.prepare(2)
    synced = []
    fdatasync = os.fdatasync

    def spy(file):
        synced.append(os.path.basename(os.readlink(f"/proc/self/fd/{file}")))
        fdatasync(file)

    monkeypatch.setattr(os, "fdatasync", spy)
    storage.prepare(3)
    synced.clear()
    storage.write(SEGMENT - 10, pattern(SEGMENT + 20))
    assert synced == []
    storage.sync()
    assert synced == ["log.00000000", "log.00000001", "log.00000002"]
    storage.sync()
    assert len(synced) == 3
    storage.write(2 * SEGMENT + 10, pattern(10))
    storage.sync()
    assert synced[3:] == ["log.00000002"]


@pytest.mark.parametrize(("damage", "text"), [
    (lambda files: [file.unlink() for file in files], "lost state: .*log.00000000 is missing"),
    (lambda files: files[1].unlink(), "lost state: .*log.00000001 is missing"),
    (lambda files: os.truncate(files[0], 5000), "has 5000 bytes, want 12288"),
    (lambda files: files[2].rename(files[0]), "number mismatch: got 2, want 0"),
    (lambda files: files[0].write_bytes(encode_header(HEADER._replace(disk_id=1)) + bytes(SEGMENT)), "disk_id mis"),
])  # fmt: skip
def test_wrong_files_are_refused(storage, tmp_path, damage, text):
    storage.prepare(2)
    damage(sorted(tmp_path.iterdir()))
    with pytest.raises(StorageError, match=text):
        open_storage(tmp_path)


def test_settling_zeroes_the_rejected_end(storage, tmp_path):
    storage.write(0, pattern(3 * SEGMENT))
    storage.sync()
    cut = SEGMENT + 640
    again = open_storage(tmp_path)
    again.settle(Recovery(cut, 2 * SEGMENT + 100, "torn", 0), cut)
    assert names(tmp_path) == ["log.00000000", "log.00000001"]
    assert again.end == 2 * SEGMENT
    assert again.read(0, cut) == pattern(3 * SEGMENT)[:cut]
    assert again.read(cut, SEGMENT - 640) == bytes(SEGMENT - 640)
    again.close()


def test_settling_zeroes_no_more_than_it_must(storage):
    storage.write(0, pattern(2000))
    storage.settle(Recovery(640, 1000, "torn", 0), 640)
    expected = pattern(2000)
    assert storage.read(0, 2000) == expected[:640] + bytes(360) + expected[1000:]


def test_a_file_that_settling_removed_is_read_no_more(storage, tmp_path):
    """Another file gets its number later; a read then returns the new file's data."""
    data = pattern(2 * SEGMENT)
    storage.write(0, data)
    storage.sync()
    again = open_storage(tmp_path)
    assert again.read(SEGMENT, SEGMENT) == data[SEGMENT:]  # as recovery does it
    again.settle(Recovery(100, 2 * SEGMENT, "torn", 0), 100)
    again.write(100, data[::-1])
    assert again.read(SEGMENT, 100) == data[::-1][SEGMENT - 100 : SEGMENT]
    again.close()


def test_settling_at_a_border(storage, tmp_path):
    storage.write(0, pattern(2 * SEGMENT))
    again = open_storage(tmp_path)
    again.settle(Recovery(SEGMENT, 2 * SEGMENT, "torn", 0), SEGMENT)
    assert names(tmp_path) == ["log.00000000", "log.00000001"]
    assert again.read(SEGMENT, SEGMENT) == bytes(SEGMENT)
    again.close()


def test_settling_syncs_what_a_killed_process_left(storage, tmp_path, monkeypatch):
    storage.write(0, pattern(SEGMENT + 100))
    again = open_storage(tmp_path)
    synced = []
    monkeypatch.setattr(os, "fdatasync", synced.append)
    again.settle(Recovery(SEGMENT + 128, SEGMENT + 128, "clean", 0), SEGMENT + 128)
    assert len(synced) == 2
    again.close()


@pytest.mark.parametrize("doubtful", [0, 100])
def test_no_file_that_is_removed_stays_open(storage, tmp_path, doubtful):
    """It would keep its blocks, also on a full disk."""
    storage.prepare(1)
    storage.read(0, 100)
    storage.settle(SimpleNamespace(position=100, dirty=0), doubtful)
    (tmp_path / snapshot_name(1)).touch()
    storage.drop_before(SEGMENT)
    opened = [os.path.realpath(path) for path in glob("/proc/self/fd/*")]
    assert [path for path in opened if str(tmp_path / file_name(0)) in path] == []


def test_a_file_that_shrinks_while_it_is_removed_is_no_loss(storage, tmp_path):
    storage.write(0, pattern(SEGMENT + 100))
    (tmp_path / snapshot_name(1)).touch()
    storage.drop_before(SEGMENT, lambda name: os.truncate(tmp_path / name, 0))
    with pytest.raises(BlockingIOError, match="was compacted"):
        storage.read(0, 100)
