"""A master hands over if large writes keep holding it up, and the links between the others are faster."""

from contextlib import ExitStack, contextmanager

import pytest
from tests.kit.proxy import Line, Proxy
from tests.kit.sickness import causes, lead

from fastpaxos_live.testing import HOST, Cell, free_ports, wait_until

pytestmark = pytest.mark.long
MIB = 1 << 20


@contextmanager
def slowed(folder, *slow):
    """Yield a cell with the master r3. The connections that each replica in `slow` takes share 11 MiB/s."""
    ports = dict(zip(slow, free_ports(len(slow)), strict=True))
    env = {id: {"FASTPAXOS_LISTEN_PEER": f"{HOST}:{port}"} for id, port in ports.items()}
    limits = {"value_bytes_max": 32 * MIB, "segment_bytes": 64 * MIB, "snapshot_log_bytes": 1 << 40}
    cell = Cell(folder, limits=limits, env=env)
    with ExitStack() as stack:
        for id, port in ports.items():
            stack.enter_context(Proxy(cell.peer_ports[id], port, Line(11 * MIB)))
        stack.enter_context(cell).wait_counting()
        lead(cell, 3)
        yield cell


def test_a_master_with_a_slow_link_hands_over_between_large_writes(tmp_path):
    with slowed(tmp_path, 3) as cell:
        client = cell.client(3)
        for _ in range(12):
            assert client.set("large", bytes(12 * MIB))
            if cell.info(3)["role"] != "master":
                break
        assert cell.master() != 3
        wait_until(lambda: "slow_link" in causes(cell, cell.master()), "the finding")


@pytest.mark.parametrize(("slow", "writes", "mib"), [((2, 3), 10, 12), ((3,), 1, 32)], ids=["all links", "one write"])
def test_the_master_stays_if_another_would_gain_little(tmp_path, slow, writes, mib):
    with slowed(tmp_path, *slow) as cell:
        client = cell.client(3)
        for _ in range(writes):
            assert client.set("large", bytes(mib * MIB))
        client.set("timer", 1, ex=4)  # longer than a sick master takes to give way
        wait_until(lambda: client.incr("small") and not client.exists("timer"), "the timer")
        assert "hands over" not in cell.log(3).read_text() and "slow_link" not in causes(cell, 3)
