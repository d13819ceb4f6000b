"""The files of snapshots: nothing stays of one that fails."""

import errno
from pathlib import Path

import pytest

from fastpaxos_live.disk.groups import members_value
from fastpaxos_live.disk.snapshots import Handle, SnapshotWriter, snapshots
from fastpaxos_live.server.files import OsDirectory

CELL = 7


def write(directory: OsDirectory, instance: int) -> None:
    """Write a snapshot as `SnapshotFiles.save` does."""
    members = members_value(CELL, 1, 1, {1: 5})
    writer = SnapshotWriter(directory, CELL, Handle(instance, 0, 0, 1, 1, 0, 0, members))
    try:
        writer.begin()
        writer.add_data(b"x" * 5000)
        writer.finish()
    finally:
        writer.discard()


@pytest.mark.parametrize("step", ["create", "names", "open", "rename"])
def test_a_snapshot_that_fails_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, step: str) -> None:
    directory = OsDirectory(tmp_path)
    directory.enter(make=False)
    (tmp_path / "log.00000000").write_bytes(b"")
    write(directory, 1)
    before = sorted(tmp_path.iterdir())

    def fail(*_: object) -> None:
        raise OSError(errno.EIO, "Input/output error")

    for instance in (2, 3):
        with monkeypatch.context() as patch, pytest.raises(OSError, match="Input/output error"):
            patch.setattr(directory, step, fail)
            write(directory, instance)
        assert sorted(tmp_path.iterdir()) == before
    write(directory, 4)
    assert snapshots(directory) == [4, 1]
    directory.close()
