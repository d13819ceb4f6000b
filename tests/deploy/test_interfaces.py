"""A machine with a private and a public network, whose own name gives only loopback."""

import pytest
from tests.deploy.files import steps
from tests.deploy.machines import Network
from tests.deploy.site import Site

pytestmark = pytest.mark.long


def test_a_replica_listens_only_towards_its_peers(network: Network) -> None:
    site = Site(network)
    machine = site.machines["db2"]
    machine.run("ip link add public type veth peer name other; ip address add 198.51.100.2/24 dev public")
    _, start, use = steps("operate/deploy.md", "On several machines")
    site.follow(start)
    site.follow(use[:1])
    bound = {line.split()[3] for line in machine.run("ss --listening --tcp --numeric --no-header").splitlines()}
    assert bound == {f"{host}:{port}" for host in ("127.0.1.1", machine.address) for port in (7001, 8001, 9001)}
