"""What the comparisons with a redis-server need."""

from collections.abc import Iterator

import pytest
from tests.redis_server.served import Served
from tests.redis_server.witness import MODEL, Redis, installed, redis_server


@pytest.fixture(scope="module")
def port(tmp_path_factory: pytest.TempPathFactory) -> Iterator[int]:
    """Run a redis-server, of the model's version if that is installed, and yield its port."""
    with redis_server(tmp_path_factory.mktemp("redis"), program=installed().get(MODEL)) as free:
        yield free


@pytest.fixture
def redis(port: int) -> Iterator[Redis]:
    """Yield a connection to the redis-server, which has no keys."""
    connection = Redis(port)
    assert connection.ask(b"FLUSHALL") == b"+OK\r\n"
    yield connection
    connection.close()


@pytest.fixture(scope="module", params=["cython", "python"])
def served(request: pytest.FixtureRequest) -> Served:
    """Return a cell of each core in this process."""
    return Served(request.param)
