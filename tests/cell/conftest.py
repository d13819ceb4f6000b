"""Cells of real processes, one for each core, shared by the tests of a module."""

from collections.abc import Iterator

import pytest
from tests.kit import CORES

from fastpaxos_live.testing import LONG_LEASE, Cell


@pytest.fixture(scope="module", params=CORES)
def shared_cell(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cell]:
    with Cell(tmp_path_factory.mktemp(f"cell-{request.param}"), core=request.param, lease=LONG_LEASE) as cell:
        yield cell


@pytest.fixture
def cell(shared_cell: Cell) -> Iterator[Cell]:
    """Yield a cell that must still serve, with no replica lost, at the end of the test."""
    yield shared_cell
    shared_cell.show_logs()  # pytest shows it if the test failed
    shared_cell.check_alive()
    assert shared_cell.running() == list(shared_cell.ids)
    shared_cell.wait_ready()
