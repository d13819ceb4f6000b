"""Fixtures that run a test on both cores, and with its client at the master and at a follower."""

import pytest
from tests.kit import CORES


@pytest.fixture(params=CORES)
def core(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture(params=["master", "follower"])
def where(request: pytest.FixtureRequest) -> str:
    return request.param
