"""Fixtures that run a test on both cores, and with its client at the master and at a follower."""

import pytest
from tests.kit.hand import Cell


@pytest.fixture(params=["cython", "python"])
def core(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(params=["master", "follower"])
def where(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def me(where: str, cell: Cell) -> int:
    """Return the replica that the client is connected to."""
    return cell.place(where)
