"""The benchmarks of collections, at small sizes; the figures are not checked."""

from pathlib import Path

import pytest
from bench.runs import collections, large
from rich.console import Console
from tests.bench.test_commands import result_of
from tests.kit.programs import require_tool

pytestmark = pytest.mark.long


def test_collections(tmp_path: Path) -> None:
    require_tool("redis-server")
    require_tool("redis-benchmark")
    sizes = ("--members", "1000", "--count", "20000")
    result = result_of(tmp_path, "collections", "--rounds", "1", "--seconds", "0.05", *sizes)
    assert [row["load"] for row in result["rows"] if row["ratio"] > 0] == list(collections.LOADS)
    assert [row["data"] for row in result["memory"] if row["ratio"] > 0] == list(collections.DATA)
    collections.show(result, Console(quiet=True))


def test_large(tmp_path: Path) -> None:
    result = result_of(tmp_path, "large", "--members", "20000")
    assert [row["type"] for row in result["rows"] if min(row["longest_ms"].values()) > 0] == list(large.ADDS)
    large.show(result, Console(quiet=True))
