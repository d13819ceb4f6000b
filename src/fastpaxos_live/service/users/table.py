"""Changes of the table of users and settings: compute the next table, and store it unless another change came first.

So passwords leave this replica only as hashes, and no core interprets a rule of ACL SETUSER. The table travels on a
connection of the replica to itself, with the login of the client: it is forwarded, checked and timed out like any
other write.
"""

from collections.abc import Callable
from contextlib import suppress

from ...codec.users import request_of
from ...interfaces import ReplicaDriver
from ...spec.errors import ERR_DISCARDED, ERR_IN_DOUBT, ERR_TRY_AGAIN, ERR_USERS_BUSY, ERR_USERS_SIZE
from ...spec.rights import USERS_BYTES_MAX
from ..clients import Client
from ..reply import CommandError
from ..waiting import Conditions, Future, Lock
from .book import BadRule, Book
from .gate import Gate

# This replica gets so much time, and that of so many commits, to apply a table that the master has.
APPLY_S = 2.0
APPLY_COMMITS = 3
TRIES_MAX = 32
WAITING_MAX = 256  # changes, including those whose clients have left

STORED = b"*1\r\n:1\r\n"
OUTDATED = b"*1\r\n:0\r\n"
ABORTED = ERR_DISCARDED[1:].decode()
LOST = ERR_IN_DOUBT[1:-2].decode() % "the connection broke"
CROWDED = ERR_TRY_AGAIN[1:-2].decode() % "users or settings were changed at another replica meanwhile"

Send = Callable[[int, bytes, Callable[[bytes], None]], None]
"""Sends a request with a login, as `System.send_own` does."""


class UserTable:
    """Stores the changes that the clients of this replica ask for, one at a time."""

    def __init__(self, replica: ReplicaDriver, gate: Gate, conditions: Conditions, send: Send) -> None:
        self._replica = replica
        self._gate = gate
        self._conditions = conditions
        self._send = send
        self._lock = Lock()
        self._asker: Client | None = None  # of the present change

    def adopt(self, conn: int) -> None:
        """Take the connection on which the present change travels."""
        if self._asker is not None:
            with suppress(KeyError):  # the edge has closed it, and not yet reported that
                if self._asker.is_open:
                    return self._replica.appoint(conn, self._asker.conn)
            self._replica.cut_client(conn)

    def is_busy(self) -> bool:
        """Return whether a change is under way."""
        return len(self._lock) > 0

    async def store(self, login: int, flags: int, edit: Callable[[Book], None], asker: Client | None = None) -> Book:
        """Have the cell store an edited table, and return its users and settings. Raises CommandError.

        `flags` are those of OP_USERS. `edit` may raise BadRule, and runs again if another change comes first. As
        for any write, the change does not begin once its `asker` is gone, or has given up.
        """
        if len(self._lock) >= WAITING_MAX:
            raise CommandError.of(ERR_USERS_BUSY)
        async with self._lock:
            self._asker = asker
            for _ in range(TRIES_MAX):
                revision = self._gate.users().revision
                book, table = self._edited(edit)
                is_stored = await self._replace(login, request_of(table, revision, flags))
                patience_s = APPLY_S + APPLY_COMMITS * self._replica.commit_us() / 1e6
                has_next = await self._conditions.until(self._has_table_after, patience_s, revision)
                if is_stored:
                    return book
                if not has_next:
                    break
        raise CommandError(CROWDED)

    def _edited(self, edit: Callable[[Book], None]) -> tuple[Book, bytes]:
        users = self._gate.users()
        book = Book(users)
        try:
            edit(book)
        except BadRule as error:
            raise CommandError(f"ERR {error}") from None
        table = book.table(users.revision + 1)
        if len(table) > max(USERS_BYTES_MAX, len(users.table)):
            raise CommandError.of(ERR_USERS_SIZE % USERS_BYTES_MAX)
        return book, table

    async def _replace(self, login: int, request: bytes) -> bool:
        # Returns False if the cell has another table than the one that was edited.
        answer: Future[bytes] = Future()
        self._send(login, request, answer.set)
        reply = await answer.get() or b""
        if reply not in (STORED, OUTDATED):
            raise CommandError(reply[1:].decode().rstrip().removeprefix(ABORTED) or LOST)
        return reply == STORED

    def _has_table_after(self, revision: int) -> bool:
        return self._replica.users_revision() > revision
