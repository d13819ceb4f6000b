"""A proxy that is short of memory reads more slowly, and closes no client that goes on."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

import pytest
from tests.kit import SANITIZED
from tests.kit.proxies import Connection, proxy_to

from fastpaxos_live.server.sockets import FILES_RESERVED
from fastpaxos_live.testing import request, wait_until

MIB = 1 << 20
MEMORY = 16 * MIB


def peak_bytes(process):
    return 1024 * int(Path(f"/proc/{process.pid}/status").read_text().partition("VmHWM:")[2].split()[0])


@pytest.fixture(scope="module")
def small(alone):
    """Yield the port of a proxy, which must stay near its limit."""
    with proxy_to(alone.addresses(), "--memory", str(MEMORY)) as process:
        with Connection(process.port) as first:
            first.ask(b"PING")
        before = peak_bytes(process)
        yield process.port
        assert SANITIZED or peak_bytes(process) < before + 2 * MEMORY


def test_long_replies_wait_for_their_clients(alone, small):
    direct, values = alone.client(1), [bytes([number]) * 3 * MIB for number in range(20)]
    for number, value in enumerate(values):
        direct.set(f"taken {number}", value)
    with ExitStack() as stack:
        clients = [stack.enter_context(Connection(small)) for _ in values]
        for number, client in enumerate(clients):
            client.send(request(b"GETDEL", b"taken %d" % number))
        wait_until(lambda: not direct.keys("taken *"), "the writes")
        for client, value in reversed([*zip(clients, values, strict=True)]):
            assert client.reply() == b"$%d\r\n%b\r\n" % (len(value), value)


@pytest.mark.parametrize(
    "requests",
    [
        [request(b"SET", b"loaded", bytes(10_000))] * 200,
        [request(b"SET", b"loaded", bytes(3 * MIB))],
        [request(b"MULTI"), *[request(b"SADD", b"members", *[b"m"] * 1000)] * 150, request(b"DISCARD")],
    ],
    ids=["pipelines", "long values", "transactions"],
)
def test_many_loaders_take_turns(small, requests):
    def load(_):
        with Connection(small) as client:
            client.send(b"".join(requests))
            return {client.reply()[:1] for _ in requests}

    with ThreadPoolExecutor(20) as threads:
        assert [*threads.map(load, range(20))] == [{b"+"}] * 20


def test_clients_that_do_not_read_hold_up_no_other(alone):
    alone.client(1).set("unread", bytes(100_000))
    with proxy_to(alone.addresses(), "--memory", str(4 * MEMORY)) as proxy, ExitStack() as stack:
        *deaf, sound = [stack.enter_context(Connection(proxy.port)) for _ in range(71)]
        for client in deaf:
            client.send(request(b"GET", b"unread") * 1000)
        # With a quarter of a second for each of the others, these would take minutes.
        assert {sound.ask(b"SET", b"sound", bytes(20_000)) for _ in range(200)} == {b"+OK\r\n"}


def test_a_full_proxy_refuses_a_client_at_once(alone):
    with proxy_to(alone.addresses(), files=FILES_RESERVED + 2 * 5) as proxy, ExitStack() as stack:
        for _ in range(5):
            assert stack.enter_context(Connection(proxy.port)).ask(b"PING") == b"+PONG\r\n"
        assert stack.enter_context(Connection(proxy.port)).reply().startswith(b"-ERR max number of clients")
