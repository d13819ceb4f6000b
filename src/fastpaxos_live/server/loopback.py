"""A connection of a replica to itself, on which the service stores the table of users."""

import asyncio
import socket
from collections.abc import Callable

import hiredis

from ..spec.errors import ERR_TRY_AGAIN


class Loopback:
    """Implements `System.send_own` by a pair of sockets, one of which the edge serves."""

    def __init__(self, adopt: Callable[[socket.socket, int], None]) -> None:
        """`adopt` makes a socket a client with a login, which may send packed transactions. It may raise OSError."""
        self._adopt = adopt
        self._tasks: set[asyncio.Task[None]] = set()

    def __call__(self, login: int, request: bytes, then: Callable[[bytes], None]) -> None:
        async def run() -> None:
            then(await self._ask(login, request))

        task = asyncio.get_running_loop().create_task(run())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _ask(self, login: int, request: bytes) -> bytes:
        loop = asyncio.get_running_loop()
        reply, parser = b"", hiredis.Reader()
        try:
            ours, theirs = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        except OSError as error:
            return ERR_TRY_AGAIN[:-2] % f"{error.strerror}".encode()
        with ours:
            try:
                self._adopt(theirs, login)
            except OSError as error:
                theirs.close()
                return ERR_TRY_AGAIN[:-2] % str(error).encode()
            try:
                await loop.sock_sendall(ours, request)
                while parser.gets() is False:
                    if not (part := await loop.sock_recv(ours, 1024)):
                        return b""
                    reply += part
                    parser.feed(part)
            except OSError:
                return b""
        return reply
