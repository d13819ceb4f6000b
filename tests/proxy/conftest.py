import pytest
from tests.kit.proxies import Connection, proxy_to

from fastpaxos_live.testing import LONG_LEASE, Cell


@pytest.fixture(scope="module")
def alone(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("alone"), 1, lease=LONG_LEASE) as cell:
        yield cell


@pytest.fixture(scope="module")
def proxy(alone):
    with proxy_to(alone.addresses(), "--memory", "32MiB") as process:
        with Connection(process.port) as first:
            first.ask(b"PING")
        yield process
