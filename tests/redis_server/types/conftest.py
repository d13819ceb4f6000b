"""The types are compared with each version of Redis that is installed."""

from collections.abc import Iterator

import pytest
from tests.redis_server.witness import each_version, redis_server


@pytest.fixture(scope="module", params=each_version())
def port(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    with redis_server(tmp_path_factory.mktemp("redis"), program=request.param) as free:
        yield free
