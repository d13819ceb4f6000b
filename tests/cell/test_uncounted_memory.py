"""Limits count the bytes in buffers, so a buffer must not keep much more memory than that."""

from contextlib import ExitStack
from pathlib import Path

import pytest

from fastpaxos_live.spec.limits import SLOTS, SLOTS_BYTES_MAX
from fastpaxos_live.testing import LONG_LEASE, Cell, Connection, request, wait_until

pytestmark = pytest.mark.unforked

LONG = b"x" * 900_000
STRIDE = 17  # entries from one long one to the next: each gets another slot, and the cache never has to evict one


@pytest.mark.long
def test_a_short_entry_does_not_keep_the_memory_of_a_long_one(tmp_path: Path) -> None:
    assert (SLOTS // STRIDE + 1) * len(LONG) < SLOTS_BYTES_MAX
    with Cell(tmp_path, fsync="never", limits={"snapshot_log_bytes": 0}, lease=LONG_LEASE) as cell:
        with Connection(cell.ports[cell.wait_ready()]) as client:
            before = {i: cell.memory(i) for i in cell.ids}
            for number in range(SLOTS // 2 * STRIDE):
                assert client.ask(b"SET", b"key", b"" if number % STRIDE else LONG) == b"+OK"
        cell.wait_equal()
        wait_until(lambda: all(cell.memory(i) < before[i] + 4 * SLOTS_BYTES_MAX for i in cell.ids), "free memory")


def test_a_slow_request_does_not_keep_the_memory_of_an_earlier_one(tmp_path: Path) -> None:
    count, sent, whole = 200, 20_000, request(b"ECHO", LONG)
    with Cell(tmp_path, 1, fsync="never") as cell, ExitStack() as stack:
        port = cell.ports[cell.wait_ready()]
        fast, *slow = (stack.enter_context(Connection(port)) for _ in range(1 + count))
        before = cell.memory(1)
        for client in slow:
            fast.ask(b"ECHO", bytes(250_000))  # leaves spare blocks
            client.send(whole[:sent])
            fast.ask(b"PING")
        wait_until(lambda: cell.memory(1) < before + 3 * count * sent, "free memory")
        slow[0].send(whole[sent:])
        assert slow[0].reply() == LONG
