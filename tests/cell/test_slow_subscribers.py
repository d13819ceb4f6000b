"""While all clients exceed their limit, the subscribers that lag are closed, and not those that keep up."""

import socket
from contextlib import ExitStack

from fastpaxos_live.testing import HOST, Cell, request, wait_until

BURST, MESSAGE = 16, bytes(16_000)


def test_a_subscriber_that_keeps_up_outlasts_slow_ones(tmp_path):
    with Cell(tmp_path, 1) as cell, ExitStack() as stack:
        client = cell.client(cell.master())
        client.config_set("maxmemory-clients", "16mb")
        for _ in range(10):
            slow = stack.enter_context(socket.create_connection((HOST, cell.ports[1])))
            slow.sendall(request(b"SUBSCRIBE", b"news"))
        wait_until(lambda: client.pubsub_numsub("news")[0][1] == 10, "the slow subscribers")
        fast = stack.enter_context(client.pubsub())
        fast.subscribe("news")
        assert fast.get_message(timeout=30)["type"] == "subscribe"
        for _ in range(60):
            burst = client.pipeline(transaction=False)
            for _ in range(BURST):
                burst.publish("news", MESSAGE)
            burst.execute()
            assert [fast.get_message(timeout=5)["data"] for _ in range(BURST)] == [MESSAGE] * BURST
        assert client.pubsub_numsub("news")[0][1] < 11
