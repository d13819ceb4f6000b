"""Large files shrink in steps, unless their content may still be of use."""

from pathlib import Path
from types import SimpleNamespace

import pytest
from tests.host.bed import Bed

from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.host.removals import free, free_gently, retire
from fastpaxos_live.host.snapshot_files import SnapshotFiles
from fastpaxos_live.server.files import OsDirectory, truncate_unused

STEP_BYTES = HostLimits().free_step_bytes
DATA = b"x" * 3 * STEP_BYTES


@pytest.fixture
def directory(tmp_path):
    """Yield a directory with the files `a` and `b`."""
    for name in "ab":
        (tmp_path / name).write_bytes(DATA)
    found = OsDirectory(tmp_path)
    found.enter(make=False)
    yield found
    found.close()


def bed_of(directory, log_end=lambda _: 0, free_at_once_bytes=0):
    data_dir = SimpleNamespace(directory=directory, meta=None, aside=False, keep_newest=lambda: directory.unlink("b"))
    bed = Bed(SimpleNamespace(delivered=int, needs_from=log_end), data_dir, free_at_once_bytes=free_at_once_bytes)
    bed.runtime.truncate = lambda name, size: truncate_unused(f"{directory.path}/{name}", size)
    return bed


def free_one_step(directory, name, **limits):
    context = bed_of(directory, **limits).context
    retire(context, name)
    return free(context, STEP_BYTES)


@pytest.mark.parametrize(("growth", "expected"), [(0, [6, 5, 4, 3, 2, 1, 0]), (2 * STEP_BYTES, [6, 5, 1])])
def test_files_shrink_in_steps_and_faster_than_the_log_grows(directory, growth, expected):
    left = []
    bed = bed_of(directory, lambda _: growth * len(left))

    async def run(work, *args):
        left.append(sum(map(directory.size, directory.names())) / STEP_BYTES)
        return work(*args)

    for name in "ab":
        retire(bed.context, name)
        assert name not in directory.names()
    bed.complete(free_gently, bed.context, run)
    assert (left, directory.names()) == (expected, [])


def test_a_reader_gets_all_of_a_file(directory, tmp_path):
    with (tmp_path / "a").open("rb") as file:
        free_one_step(directory, "a")
        assert directory.names() == ["b"]
        assert file.read() == DATA


@pytest.mark.parametrize("link", [Path.hardlink_to, Path.symlink_to])
def test_a_file_stays_whole_under_another_name(directory, tmp_path, link):
    link(tmp_path / "c", tmp_path / "a")
    free_one_step(directory, "c")
    assert {name: directory.size(name) for name in directory.names()} == {"a": len(DATA), "b": len(DATA)}


def test_with_little_free_space_files_go_at_once(directory):
    assert not free_one_step(directory, "a", free_at_once_bytes=1 << 62)
    assert directory.names() == ["b"]


def test_no_snapshot_goes_if_obsolete_files_free_enough(directory):
    bed = bed_of(directory)
    files = SnapshotFiles(bed.context, set)
    retire(bed.context, "a")
    bed.complete(files.free_space, lambda: len(directory.names()) > 1)
    assert directory.names() == ["b"]
    bed.complete(files.free_space, lambda: True)
    assert directory.names() == []


def test_a_full_disk_names_the_files_that_were_set_aside_once(directory):
    bed, lines = bed_of(directory), []
    bed.context.data_dir.aside, bed.context.data_dir.keep_newest = True, bool
    bed.runtime.log = SimpleNamespace(warning=lambda _, files: lines.append(files))
    files = SnapshotFiles(bed.context, set)
    for _ in range(2):
        bed.complete(files.free_space, lambda: True)
    assert lines == [f"{directory.path}/lost.*"]
