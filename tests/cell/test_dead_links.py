"""Connections between replicas that a proxy keeps open, although they lead nowhere."""

from contextlib import contextmanager

import pytest
from tests.kit.proxy import Proxy
from tests.kit.sickness import lead

from fastpaxos_live.testing import HOST, Cell, Connection, free_ports, request, wait_until

REPLACED = "replaced a silent connection"


@contextmanager
def behind_a_proxy(folder, **options):
    """Yield a cell whose peers reach r3 through a proxy, and the proxy."""
    [port] = free_ports(1)
    cell = Cell(folder, env={3: {"FASTPAXOS_LISTEN_PEER": f"{HOST}:{port}"}}, **options)
    with Proxy(cell.peer_ports[3], port) as proxy, cell:
        cell.wait_counting()
        yield cell, proxy


@pytest.mark.long(but=1)
@pytest.mark.parametrize("restarts", [True, False])
def test_a_dead_link_is_replaced(tmp_path, restarts):
    with behind_a_proxy(tmp_path) as (cell, proxy):
        epoch = cell.info(lead(cell, 1))["epoch"]
        proxy.forget()
        if restarts:
            cell.restart(3)
        cell.client(1).set("k", 1)
        wait_until(lambda: all(cell.log(id).read_text().count(REPLACED) >= 2 for id in (1, 2)), "new connections")
        cell.wait_equal()
        assert cell.info(1)["epoch"] == epoch
        cell.kill(1)
        assert cell.client(cell.wait_ready()).get("k") == b"1"


@pytest.mark.long
def test_idle_channels_and_long_steps_keep_their_links(tmp_path):
    limits = {"busy_ms_max": 8000, "write_timeout_ms": 60_000}
    with behind_a_proxy(tmp_path, limits=limits) as (cell, _), Connection(cell.ports[1]) as client:
        lead(cell, 3)
        for _ in range(2):
            client.send(request(b"EVAL", b"while true do end", b"0"))
            assert client.reply().startswith(b"-ERR")
        assert not any(REPLACED in cell.log(id).read_text() for id in cell.ids)
