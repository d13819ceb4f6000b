"""HAProxy with deploy/haproxy.cfg, on a machine without DNS. tests/queues has its failovers."""

import pytest
from tests.deploy.files import DEPLOY
from tests.deploy.machines import PROGRAM, Network
from tests.kit.programs import require_tool

from fastpaxos_live.testing import wait_until

pytestmark = pytest.mark.long


def test_it_starts_although_the_names_of_lost_replicas_are_gone(network: Network) -> None:
    haproxy, cli = require_tool("haproxy"), require_tool("redis-cli")
    machine = network.add("application")
    machine.know({"r1.example": "127.0.0.1"})
    machine.run([haproxy, "-c", "-f", DEPLOY / "haproxy.cfg"])
    machine.start([haproxy, "-f", DEPLOY / "haproxy.cfg"])
    machine.start([PROGRAM, "up", "--replicas", 1, "--port", 7001, "--data", "/run/cell"])
    wait_until(lambda: machine.attempt([cli, "-h", "127.0.0.1", "PING"]).stdout == "PONG\n", "a reply through HAProxy")
