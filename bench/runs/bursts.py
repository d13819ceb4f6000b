"""Saturates a server on a small machine, with bursts of requests that all wait when it begins."""

import os
import signal
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any, NamedTuple

from fastpaxos_live.testing import HOST, WAIT_S, connect, request

from ..load.errors import LoadError
from ..load.process_counts import processor_ns
from ..load.redis_benchmark import Shape
from .commands import END, receive

KEYS_PER_MEMBER = 5  # each large collection has a fifth as many members, and there are as many small hashes
BURSTS = 60  # of a round
VALUE = "v" * 100
FILL_ITEMS = 100  # in one request
FILL_DEPTH = 200


class Case(NamedTuple):
    """A load. In `text`, {key} stands for a random number below that of the keys, and {member} likewise."""

    name: str
    shape: Shape
    text: str


def _contents(keys: int, members: int) -> Iterator[bytes]:
    fields = " ".join(f"f{number} the-value-number-{number}" for number in range(10))
    for command, count, item in (
        ("MSET", keys, f"k{{0}} {VALUE}"),
        ("HSET hash", members, "m{0} {0}"),
        ("ZADD sorted", members, "{0} m{0}"),
    ):
        for first in range(0, count, FILL_ITEMS):
            items = " ".join(map(item.format, range(first, min(count, first + FILL_ITEMS))))
            yield f"{command} {items}\r\n".encode()
    yield from (f"HSET h{number} {fields}\r\n".encode() for number in range(members))


def fill(ports: Sequence[int], keys: int, members: int) -> None:
    """Store so many strings in each server, and collections of so many members."""
    with ExitStack() as stack:
        links = [stack.enter_context(socket.create_connection((HOST, port), WAIT_S)) for port in ports]
        contents = _contents(keys, members)
        while pipeline := b"".join(islice(contents, FILL_DEPTH)):
            for link in links:
                link.sendall(pipeline + request(b"PING", END))
            for link in links:
                receive(link)


def draw_bursts(case: Case, keys: int, count: int, random: Random) -> list[list[bytes]]:
    """Return what each client sends in each burst."""
    ranges = {"{key}": keys, "{member}": keys // KEYS_PER_MEMBER}
    parts = [word.partition("{") for word in case.text.split()]

    def one() -> bytes:
        return request(
            *(
                f"{head}{random.randrange(ranges[brace + rest]) if brace else ''}".encode()
                for head, brace, rest in parts
            )
        )

    clients, depth = case.shape.clients, case.shape.depth
    return [[b"".join(one() for _ in range(depth)) for _ in range(clients)] for _ in range(count)]


def _await_replies(link: socket.socket, case: Case) -> None:
    # Each reply of these commands has a known number of lines, since all keys and members exist.
    command, *arguments = case.text.split()
    lines = {"MGET": 1 + 2 * len(arguments), "GET": 2, "HGET": 2, "ZSCORE": 2}.get(command, 1) * case.shape.depth
    while lines > 0:
        data = link.recv(1 << 20)
        if not data or data.startswith(b"-"):
            raise LoadError(f"{case.name}: {data[:200].decode(errors='replace').strip() or 'the connection has ended'}")
        lines -= data.count(b"\n")


def _thread_ns(pid: int) -> int:
    return int(Path(f"/proc/{pid}/task/{pid}/schedstat").read_text().split()[0])


def times_us(port: int, pid: int, case: Case, bursts: list[list[bytes]], of: int = 0) -> list[float]:
    """Return the time of the executing thread and of the process for one request; those `of` another process if given.

    The server is stopped while a burst is sent, so it finds all requests waiting, as at its peak, however slow this
    generator is.
    """
    clocks: list[Callable[[int], int]] = [_thread_ns, processor_ns]
    with ExitStack() as stack:
        links = [stack.enter_context(socket.create_connection((HOST, port), WAIT_S)) for _ in bursts[0]]
        for number, burst in enumerate(bursts):
            if number == 1:  # the first one pays for the new connections
                before = [clock(of or pid) for clock in clocks]
            os.kill(pid, signal.SIGSTOP)
            try:
                for link, data in zip(links, burst, strict=True):
                    link.sendall(data)
            finally:
                os.kill(pid, signal.SIGCONT)
            for link in reversed(links):  # to wait for the last reply first takes least from the server's cores
                _await_replies(link, case)
        requests = (len(bursts) - 1) * case.shape.clients * case.shape.depth
        return [(clock(of or pid) - ns) / 1000 / requests for clock, ns in zip(clocks, before, strict=True)]


def pid_of(port: int) -> int:
    """Return the process of the server at this port."""
    with connect(port) as client:
        info: Any = client.info("server")
    return int(info["process_id"])
