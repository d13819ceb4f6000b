"""Large files shrink in steps, unless their content may still be of use."""

import asyncio
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from fastpaxos_live.server import removals, snapshot_files
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.server.removals import STEP_BYTES, free, free_gently, retire

DATA = b"x" * 3 * STEP_BYTES


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[OsDirectory]:
    """Yield a directory with the files `a` and `b`."""
    monkeypatch.setattr(removals, "ROOM_BYTES", 0)
    for name in "ab":
        (tmp_path / name).write_bytes(DATA)
    found = OsDirectory(tmp_path)
    found.enter(make=False)
    yield found
    found.close()


@pytest.mark.parametrize(("growth", "expected"), [(0, [6, 5, 4, 3, 2, 1, 0]), (2 * STEP_BYTES, [6, 5, 1])])
def test_files_shrink_in_steps_and_faster_than_the_log_grows(
    directory: OsDirectory, growth: int, expected: list[int]
) -> None:
    left: list[float] = []
    face: Any = SimpleNamespace(delivered=lambda: 0, needs_from=lambda _: growth * len(left))

    async def run(work: Callable[..., bool], *args: object) -> bool:
        left.append(sum(map(directory.size, directory.names())) / STEP_BYTES)
        return work(*args)

    for name in "ab":
        retire(directory, name)
        assert name not in directory.names()
    asyncio.run(free_gently(directory, face, run))
    assert (left, directory.names()) == (expected, [])


def test_a_reader_gets_all_of_a_file(directory: OsDirectory, tmp_path: Path) -> None:
    with (tmp_path / "a").open("rb") as file:
        retire(directory, "a")
        free(directory, STEP_BYTES)
        assert directory.names() == ["b"]
        assert file.read() == DATA


@pytest.mark.parametrize("link", [Path.hardlink_to, Path.symlink_to])
def test_a_file_stays_whole_under_another_name(
    directory: OsDirectory, tmp_path: Path, link: Callable[[Path, Path], None]
) -> None:
    link(tmp_path / "c", tmp_path / "a")
    retire(directory, "c")
    free(directory, STEP_BYTES)
    assert {name: directory.size(name) for name in directory.names()} == {"a": len(DATA), "b": len(DATA)}


def test_with_little_room_files_go_at_once(directory: OsDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(removals, "ROOM_BYTES", 1 << 62)
    retire(directory, "a")
    assert not free(directory, STEP_BYTES)
    assert directory.names() == ["b"]


def test_no_snapshot_goes_if_retired_files_make_room(directory: OsDirectory, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(snapshot_files, "ROOM_S", 0)
    retire(directory, "a")
    data_dir: Any = SimpleNamespace(
        directory=directory, meta=None, aside=False, keep_newest=lambda: directory.unlink("b"))
    face: Any = SimpleNamespace(delivered=lambda: 0, needs_from=lambda _: 0)

    async def make_room() -> None:
        files = snapshot_files.SnapshotFiles(asyncio.get_running_loop(), face, data_dir, cast(Any, None), tuple)
        await files.make_room(lambda: len(directory.names()) > 1)
        assert directory.names() == ["b"]
        await files.make_room(lambda: True)
        assert directory.names() == []
        files.close()

    asyncio.run(make_room())
