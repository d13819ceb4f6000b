"""The tools that read an archive: what they check first, and how they fetch it."""

import json
import tempfile
import threading
import time
from collections import Counter

import pytest
from tests.cell.test_archive import now
from tests.kit import clusters
from tests.kit.archives import Archiver, Tools

from fastpaxos_live.cli.moments import moment_of
from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.disk.tools.past import Span
from fastpaxos_live.disk.undo import Base
from fastpaxos_live.ops.archive.generation import Generation
from fastpaxos_live.ops.archive.objects import Head, Kind
from fastpaxos_live.ops.archive.store import DirectoryStore
from fastpaxos_live.spec.formats import NOOP
from fastpaxos_live.testing import WAIT_S, Cell


@pytest.fixture
def tool(capsys):
    return Tools(capsys)


@pytest.fixture(scope="module")
def archived(tmp_path_factory):
    """Yield a running cell, its archive with two keys, and a time at which it had one."""
    folder = tmp_path_factory.mktemp("archived")
    with Cell(folder / "cell", 1) as cell:
        with Archiver(cell, folder / "archive") as archiver:
            cell.client(1).set("first", 1)
            moment = now()
            cell.client(1).set("second", 2)
            archiver.wait_for(cell)
        yield cell, folder / "archive", moment


def test_a_restore_checks_its_target_before_the_replay(archived, tmp_path, tool, monkeypatch):
    cell, url, _ = archived
    monkeypatch.setattr(Generation, "spans", lambda *_: pytest.fail("the log was replayed"))
    tool("restore", url, "--config", cell.config, "--name", "r1", code=1)
    assert "data directory in use" in tool.err
    other = Cell(tmp_path / "other", 1, settings={"id": 7})
    tool("restore", url, "--config", other.config, "--name", "r1", code=1)
    assert "the backup is of another one" in tool.err
    tool("restore", url, "--data", tmp_path, code=1)
    assert "neither empty nor the directory of a cell" in tool.err
    tool("restore", url, "--data", other.config / "below", code=1)
    assert "Not a directory" in tool.err


def test_a_dry_run_writes_nothing(archived, tmp_path, tool):
    _, url, moment = archived
    cell = Cell(tmp_path / "cell", 1)
    for target in ("--data", tmp_path / "new"), ("--config", cell.config, "--name", "r1"):
        before = sorted(tmp_path.rglob("*"))
        tool("restore", url, *target, "--until", "2099-01-01", "--dry-run", code=1)
        assert "would get 1 keys" in tool.text("restore", url, *target, "--until", moment, "--dry-run")
        said = tool("restore", url, *target, "--dry-run")
        assert sorted(tmp_path.rglob("*")) == before
        assert said == tool("restore", url, *target) | {"dry_run": True}
        tool("restore", url, *target, "--until", moment, "--dry-run", code=1)
        assert "--discard-newer gives them up" in tool.err


def test_what_reads_a_backup_reads_an_archive(archived, tool):
    cell, url, moment = archived
    for source in url, f"file://{url}":
        assert [json.loads(line)["key"] for line in tool.text("export", source, "--until", moment).splitlines()] == [
            "first"
        ]
        assert tool("inspect", "snapshot", source)["keys"] == 2
        assert [one["name"] for one in tool("member", "list", source)["members"]] == ["r1"]
        cell.client(1).flushall()
        tool("import", source, cell, "--until", moment)
        tool("compare", source, cell, code=1)
        tool("import", source, cell)
        tool("compare", source, cell)


def test_a_machine_without_room_for_temporary_files_is_named(archived, tool, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(tempfile, "_candidate_tempdir_list", lambda: ["/dev/null/full"])
    tool.text("export", archived[1], code=1)
    assert "TMPDIR can name another place" in tool.err and "/dev/null/full" in tool.err


@pytest.mark.long
def test_the_archive_of_a_cluster_is_exported_whole(tmp_path, tool):
    url, data = tmp_path / "archive", {f"key:{n}": n for n in range(100)}
    with clusters.cells(tmp_path, 2) as (one, two), Archiver(one, url) as archiver:
        one.client(1).mset(data)
        clusters.tool("add", one, two, "--yes")
        archiver.wait_for(one), archiver.wait_for(two)
        archiver.stop()
    assert sorted(json.loads(line)["key"] for line in tool.text("export", url).splitlines()) == sorted(data)


@pytest.mark.long
def test_an_export_leaves_out_a_cell_that_was_founded_later(tmp_path, tool):
    url = tmp_path / "archive"
    with clusters.cells(tmp_path, 2) as (one, two), Archiver(one, url) as archiver:
        one.client(1).set("k", 1)
        clusters.tool("add", one, two, "--yes")
        moment = now()
        with Cell(tmp_path / "later", 1, settings={"id": 77}) as later, Archiver(later, url) as other:
            other.wait_for(later)
        archiver.stop()
    assert json.loads(tool.text("export", url, "--until", moment))["key"] == "k"


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("2026-10-25 02:30", "occurs twice, since the clocks change. This takes '2026-10-25 00:30:00.000+00:00', not"),
        ("2026-03-29 02:30", "occurs never, since the clocks change. This takes '2026-03-29 01:30:00.000+00:00', not"),
        ("2026-10-25 02:30+01:00", ""),
        ("2026-10-25 03:30", ""),
    ],
)
def test_an_ambiguous_local_time_gets_a_warning(capsys, monkeypatch, text, said):
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")
            time.tzset()
            moment_of(text, 0)
    finally:
        time.tzset()
    warning = capsys.readouterr().err
    assert said in warning and bool(said) == bool(warning)


class Watched(DirectoryStore):
    """Holds back the reads from the 50th object on until two dozen wait, and counts those of whole objects."""

    def __init__(self, path):
        super().__init__(path)
        self.are_dozens, self.counts, self.lock = threading.Event(), Counter(), threading.Lock()

    def read(self, name, offset=0, size=None):
        number = int(name[-20:])
        with self.lock:
            self.counts["whole" if size is None else "part"] += number >= 50
            if self.counts.total() >= 24:
                self.are_dozens.set()
        assert number < 50 or self.are_dozens.wait(WAIT_S)
        return super().read(name, offset, size)


def test_small_objects_are_fetched_by_dozens_and_large_ones_by_few(tmp_path):
    generation, hash, large = Generation(store := Watched(tmp_path), 7, 1), 0, range(100, 120)
    for first in range(1, 130):
        value = value_encode(7, first, 0, 0, NOOP, bytes(200_000 * (first in large)))
        span = Span.of(first, hash, len(value).to_bytes(4, "little") + value)
        generation.create(Head(Kind.LOG, 7, 1, first, first, hash, hash := span.after, first, 0), span.data)
    instances = []
    for span in generation.spans(Base(0, 0, 0, "", 0), None, lambda done, total: None):
        instances.append(span.last)
        assert store.counts["whole"] <= max(0, span.last - large.start + 5)
    assert instances == [*range(1, 130)]
