"""The commands on collections reply as those of a real redis-server, and the same in both cores."""

import pytest
from tests.redis_server.types.beside import NAMES, compare


@pytest.mark.long(but=10)
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize(("resp", "large"), [(2, False), (3, True)])
def test_generated_requests(redis, name, resp, large):
    compare(redis, name, 0, 300, resp, large)


@pytest.mark.long(only=6)
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("large", [False, True])
def test_many_generated_requests(redis, name, resp, large):
    compare(redis, name, resp, 10_000, resp, large)
