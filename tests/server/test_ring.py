"""The loop serves many clients in one system call. `make asan` runs all tests of the edge in that way."""

import json
import os
import platform
import signal
import subprocess
import sys
from contextlib import ExitStack
from urllib.request import urlopen

import pytest

from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, request

CLIENTS = 150  # more than two calls take
# Runs a program to which io_uring_setup is refused, as by the seccomp profile of a container.
REFUSING = """
import ctypes, errno, os, struct, sys
steps = (0x20, 0, 0, 0), (0x15, 0, 1, 425), (6, 0, 0, 0x50000 | errno.EPERM), (6, 0, 0, 0x7FFF0000)
code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *step) for step in steps))
prctl = ctypes.CDLL(None).prctl
assert not prctl(38, 1, 0, 0, 0) and not prctl(22, 2, struct.pack("HP", len(steps), ctypes.addressof(code)), 0, 0)
os.execv(sys.argv[1], sys.argv[1:])
"""

pytestmark = pytest.mark.skipif(
    any(map(os.environ.get, ("FPL_LEND_ALWAYS", "FPL_RING_ALWAYS"))), reason="needs the real choice"
)


def burst(cell, links, *words):
    """Let the replica find a request of each client waiting. Return the replies, and the operations of its ring."""
    client = cell.client(1)
    before = client.info()["io_uring_operations"]
    os.kill(cell.pid(1), signal.SIGSTOP)
    try:
        for number, link in enumerate(links):
            link.send(request(*(word.replace(b"#", b"%d" % number) for word in words)))
    finally:
        os.kill(cell.pid(1), signal.SIGCONT)
    return [link.reply() for link in links], client.info()["io_uring_operations"] - before


def greeted(stack, connect, count=CLIENTS):
    links = [stack.enter_context(connect()) for _ in range(count)]
    assert all(link.ask(b"PING") == b"+PONG" for link in links)
    return links


def calls(cell):
    with urlopen(f"http://{HOST}:{cell.admin_ports[1]}/profile", timeout=WAIT_S) as response:
        found = json.load(response)["calls"]
    return found["recv"] + found["send"]


def need_ring(cell):
    if cell.info(1)["io_uring"] == "refused":
        # Containers and kernels before 6.1 refuse it. The tests of that case run there, too.
        pytest.skip(f"Linux {platform.release()} refuses io_uring here")


def test_many_clients_share_system_calls_unless_a_setting_forbids_it(tmp_path):
    numbers = [b"%d" % number for number in range(CLIENTS)]
    with Cell(tmp_path, 1) as cell, ExitStack() as stack:
        need_ring(cell)
        links, client = greeted(stack, lambda: Connection(cell.ports[1])), cell.client(1)
        assert client.info()["io_uring"] == "on" and burst(cell, links[:1], b"PING") == ([b"+PONG"], 0)
        assert burst(cell, links, b"SET", b"k#", b"#")[0] == [b"+OK"] * CLIENTS
        before = calls(cell)
        replies, operations = burst(cell, links, b"GET", b"k#")
        assert replies == numbers and operations > CLIENTS and calls(cell) - before < CLIENTS // 2

        long = b"#." * 20_000  # more than a job holds
        assert burst(cell, links[:9], b"ECHO", long)[0] == [long.replace(b"#", number) for number in numbers[:9]]

        assert client.config_set("io-uring", "no") and client.info()["io_uring"] == "off"
        assert burst(cell, links, b"GET", b"k#") == (numbers, 0)
        assert client.config_set("io-uring", "yes") and burst(cell, links, b"GET", b"k#")[1]


def test_a_replica_serves_as_well_where_the_kernel_refuses(tmp_path):
    cell = Cell(tmp_path, 1)
    cell.launch = lambda command, **options: subprocess.Popen([sys.executable, "-c", REFUSING, *command], **options)
    with cell, ExitStack() as stack:
        links = greeted(stack, lambda: Connection(cell.ports[1]), 9)
        assert burst(cell, links, b"INCR", b"k#") == ([b":1"] * 9, 0)
        assert cell.info(1)["io_uring"] == "refused"


def test_without_io_uring_a_replica_survives_a_filter_that_kills_for_it(tmp_path):
    killing = REFUSING.replace("0x50000 | errno.EPERM", "0x80000000")  # SECCOMP_RET_KILL_PROCESS
    cell = Cell(tmp_path, 1, limits={"io_uring": False})
    cell.launch = lambda command, **options: subprocess.Popen([sys.executable, "-c", killing, *command], **options)
    with cell, ExitStack() as stack:
        links = greeted(stack, lambda: Connection(cell.ports[1]), 9)
        assert burst(cell, links, b"INCR", b"k#") == ([b":1"] * 9, 0)
        assert (cell.info(1)["io_uring"], cell.info(1)["event_loop"]) == ("off", "asyncio")
        assert cell.stop(1) == 0


@pytest.mark.long
def test_the_ring_never_sends_plain_text_to_a_client_with_tls(tmp_path):
    with Cell(tmp_path, 1, tls=True, env={1: {"FPL_RING_ALWAYS": "1"}}) as cell:
        need_ring(cell)
        client = cell.client(1)
        assert [client.incr("n") for _ in range(20)] == [*range(1, 21)]
        assert client.info()["io_uring_operations"] == 0
