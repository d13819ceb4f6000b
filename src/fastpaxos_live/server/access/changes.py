"""Changes of users: compute the next table here, and have the cell store it unless another change came first.

So passwords leave this replica only as hashes, and no core interprets a rule of ACL SETUSER. The table travels on a
connection of the replica to itself, with the login of the client: it is forwarded, checked and timed out like any
other write.
"""

import asyncio
import socket
from collections import deque
from collections.abc import Callable
from typing import NamedTuple

from ...codec.users import ARGUMENT_BYTES as ARGUMENT_BYTES
from ...codec.users import request_of as request_of
from ...spec.rights import USERS_BYTES_MAX
from .gate import Gate
from .users import BadRule, Book

POLL_S = 0.005
POLLS_MAX = 400  # while this replica applies a table that the master has
APPLY_COMMITS = 3  # and for as long as this many commits take
TRIES_MAX = 32
WAITING_MAX = 256  # changes; those of clients that have left stay, too

STORED, OUTDATED = b"*1\r\n:1\r\n", b"*1\r\n:0\r\n"
ABORTED = "EXECABORT Transaction discarded because of: "
LOST = "UNKNOWN the connection broke, it is not known whether this was done"
CROWDED = "TRYAGAIN users or settings were changed at another replica meanwhile, nothing was done"

Send = Callable[[int, bytes, Callable[[bytes], None]], None]
"""Sends a request with a login, and calls the function with the reply; with nothing if there is none."""


class Change(NamedTuple):
    """A request to change users."""

    login: int  # of its client
    flags: int  # of OP_USERS
    edit: Callable[[Book], None]  # raises BadRule; it runs again for each try
    end: Callable[[Book | str], None]  # gets the new users, or an error with its code


class UserChanges:
    """The changes that clients of this replica have asked for, one at a time."""

    def __init__(self, gate: Gate, send: Send, later: Callable[[float, Callable[[], None]], object]) -> None:
        self._gate, self._send, self._later = gate, send, later
        self._waiting: deque[Change] = deque()

    def add(self, change: Change) -> None:
        """Queue a change. Its `end` is called once, and never before this returns."""
        if len(self._waiting) >= WAITING_MAX:
            self._later(0, lambda: change.end("TRYAGAIN too many changes of users wait, nothing was done"))
            return
        self._waiting.append(change)
        if len(self._waiting) == 1:
            self._later(0, self._try)

    def _try(self, tries: int = 1) -> None:
        change, users = self._waiting[0], self._gate.users()
        book = Book.of(users.rest)
        try:
            change.edit(book)
        except BadRule as error:
            self._end(f"ERR {error}")
            return
        table = book.table(users.revision + 1, self._gate._level())
        if len(table) > max(USERS_BYTES_MAX, len(users.table)):
            self._end(f"ERR nothing was done: all users together may take {USERS_BYTES_MAX} bytes")
            return

        def applied(reply: bytes, has_it: bool) -> None:
            if reply == STORED:
                self._end(book)
            elif has_it and tries < TRIES_MAX:
                self._try(tries + 1)
            else:
                self._end(CROWDED)

        def answered(reply: bytes) -> None:
            if reply in (STORED, OUTDATED):
                polls = POLLS_MAX + int(APPLY_COMMITS * self._gate.commit_s() / POLL_S)
                self._await(users.revision + 1, lambda has_it: applied(reply, has_it), polls)
            else:
                self._end(reply[1:].decode().rstrip().removeprefix(ABORTED) or LOST)

        self._send(change.login, request_of(table, users.revision, change.flags), answered)

    def _await(self, revision: int, then: Callable[[bool], None], polls: int = POLLS_MAX) -> None:
        has_it = self._gate.users().revision >= revision
        if has_it or not polls:
            then(has_it)
        else:
            self._later(POLL_S, lambda: self._await(revision, then, polls - 1))

    def _end(self, outcome: Book | str) -> None:
        change = self._waiting.popleft()
        if self._waiting:
            self._later(0, self._try)
        change.end(outcome)


class Loopback:
    """`Send` through a pair of sockets, one of which the edge serves."""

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
        loop, reply = asyncio.get_running_loop(), b""
        try:
            ours, theirs = socket.socketpair(type=socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
        except OSError as error:
            return f"-TRYAGAIN {error.strerror}, nothing was done".encode()
        with ours:
            try:
                self._adopt(theirs, login)
            except OSError as error:
                theirs.close()
                return f"-TRYAGAIN {error}, nothing was done".encode()
            try:
                await loop.sock_sendall(ours, request)
                while reply.count(b"\r\n") < 1 + reply.startswith(b"*"):
                    if not (part := await loop.sock_recv(ours, 1024)):
                        return b""
                    reply += part
            except OSError:
                return b""
        return reply
