"""A replica on a system that refuses something: a thread, an address, a line on stderr."""

import asyncio
import fcntl
import os
import signal
import socket
import subprocess
import sys
import threading

import pytest
from tests.kit.names import Names

from fastpaxos_live.server.peers import resolver
from fastpaxos_live.server.sockets import Listener
from fastpaxos_live.testing import HOST, WAIT_S, free_ports

OUT_OF_MEMORY = """
import resource
from fastpaxos_live import _core
probe = _core.Probe(3, 1 << 29, 2)
resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
resource.setrlimit(resource.RLIMIT_AS, (300 << 20, 300 << 20))
probe.feed(b"SETRANGE a 400000000 x\\r\\n", 1)
"""


def test_a_fatal_error_ends_the_process_although_stderr_is_not_read():
    reader, writer = os.pipe()
    with open(reader, "rb"), open(writer, "wb", buffering=0) as full:
        full.write(bytes(fcntl.fcntl(full, fcntl.F_SETPIPE_SZ, 4096)))
        ended = subprocess.run([sys.executable, "-c", OUT_OF_MEMORY], stderr=full, timeout=WAIT_S)
    assert ended.returncode == -signal.SIGABRT


def test_a_name_is_looked_up_again_after_a_lack_of_threads(monkeypatch):
    Names(monkeypatch, peer=[HOST])
    monkeypatch.setattr(resolver, "REFRESH_S", 0.0)

    def refuse(_):
        raise RuntimeError("can't start new thread")

    async def test():
        names = resolver.Resolver(asyncio.get_running_loop(), ("peer", 1))
        with monkeypatch.context() as limited, pytest.raises(OSError, match="can't start new thread"):
            limited.setattr(threading.Thread, "start", refuse)
            await names.endpoints()
        assert await names.endpoints() == [(socket.AF_INET, (HOST, 1))]

    asyncio.run(test())


def test_a_link_local_address_without_a_zone_is_left_out(monkeypatch):
    Names(monkeypatch, me=[HOST, "fe80::1"])  # as /etc/hosts or a name server gives it
    [port] = free_ports(1)

    async def test():
        listener = Listener(asyncio.get_running_loop(), ("me", port), print)
        socket.create_connection((HOST, port)).close()
        listener.close()

    asyncio.run(test())
