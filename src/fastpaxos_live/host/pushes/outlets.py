"""The connections that get pushes, and the bound on what waits for each."""

from contextlib import suppress
from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.reply import bulk
from ...spec.pushes import MARK_CACHING, MARK_LISTENS, SUBSCRIBER_HARD_BYTES, SUBSCRIBER_SOFT_BYTES, SUBSCRIBER_SOFT_S
from .driver import Driver

GATHERED_BYTES_MAX = 64 << 10  # of one connection's pushes that go to the core in one call
PUSH_WORK = 64  # counted for each push, besides its bytes


class BufferLimit(NamedTuple):
    """A class of `client-output-buffer-limit`, in bytes; 0: no limit."""

    hard: int
    soft: int = 0
    seconds: int = 0  # for which a connection may be above `soft`


SUBSCRIBER_LIMIT = BufferLimit(SUBSCRIBER_HARD_BYTES, SUBSCRIBER_SOFT_BYTES, SUBSCRIBER_SOFT_S)
OTHER_LIMIT = BufferLimit(256 << 20)  # well above the longest reply, which counts, too


@dataclass(slots=True, eq=False)
class Listener:
    """A connection that gets pushes."""

    conn: int
    resp: int = 2
    marks: int = 0
    is_gone: bool = False
    is_monitor: bool = False
    names: tuple[dict[bytes, None], ...] = field(default_factory=lambda: ({}, {}, {}))  # its subscriptions, by kind
    gathered: bytearray = field(default_factory=bytearray)  # pushes that the core does not have yet
    above_since: float | None = None  # when it exceeded the soft limit
    name_bytes: int = 0  # of its subscriptions
    overheard: frozenset[tuple[int, bytes]] = frozenset()  # kinds and names of those that get only announcements
    withheld: bytearray | None = None  # if its pushes have positions (history.py): those that wait for the next one
    resumes_at: bytes = b""  # a position. It gets no push until it has got the messages after that

    def is_subscriber(self) -> bool:
        return any(self.names)

    def gets_messages(self) -> bool:
        """Return whether it has a subscription that gets more than the replica's announcements."""
        return sum(map(len, self.names)) > len(self.overheard)


def head(resp: int, count: int) -> bytes:
    """Return the beginning of a push with that many values."""
    return b">%d\r\n" % count if resp == 3 else b"*%d\r\n" % count


class Outlets:
    """The listeners of one replica."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self._replica = driver, driver.replica
        self.listeners: dict[int, Listener] = {}  # by connection
        self.limit = SUBSCRIBER_LIMIT
        self.other_limit = OTHER_LIMIT
        self.work = 0  # for the pushes so far
        self.closed = 0  # connections that exceeded their limit
        self.were_cut: list[Listener] = []  # they were cut off, and still have their subscriptions
        self.gathering: list[Listener] = []
        self.position: bytes | None = b""  # of the last message; empty: it has none. None: it is still to come
        self._withholding: list[Listener] = []

    def of(self, conn: int, resp: int = 2) -> Listener:
        """Return the listener of a connection; a new one speaks `resp`."""
        if (listener := self.listeners.get(conn)) is None:
            listener = self.listeners[conn] = Listener(conn, resp)
        return listener

    def mark(self, listener: Listener, marks: int, is_on: bool) -> None:
        """Give these marks to a connection, or take them."""
        marks = listener.marks | marks if is_on else listener.marks & ~marks
        listener.marks = marks & ~MARK_CACHING
        if not listener.is_gone:
            with suppress(KeyError):  # it is gone, but the driver has not said so yet
                self._replica.mark_client(listener.conn, marks)

    def mark_listening(self, listener: Listener) -> None:
        """Exempt a connection from the idle timeout for as long as it has any reason to wait for pushes."""
        self.mark(listener, MARK_LISTENS, listener.is_monitor or listener.is_subscriber())

    def push(self, conn: int, data: bytes, limited: bool = True) -> None:
        """Push whole RESP values outside of a turn. `limited`: close the connection if too much waits for it."""
        self._send(self.of(conn), data, limited)
        self._driver.touch()

    def gather(self, listener: Listener, data: bytes) -> None:
        """Push at the next `flush`, or earlier."""
        self.work += PUSH_WORK + len(data)
        if not listener.gathered:
            if len(data) > GATHERED_BYTES_MAX:
                self._send(listener, data, True)
                return
            self.gathering.append(listener)
        listener.gathered += data
        if len(listener.gathered) > GATHERED_BYTES_MAX:
            self._send_gathered(listener)

    def flush(self) -> None:
        gathering, self.gathering = self.gathering, []
        for listener in gathering:
            if listener.gathered:
                self._send_gathered(listener)

    def reach(self, position: bytes) -> None:
        """Take the position of all messages so far, and push what has waited for it."""
        self.position = position
        withholding, self._withholding = self._withholding, []
        for listener in withholding:
            self.tell_position(listener)

    def tell_position(self, listener: Listener) -> None:
        """Push the position to a connection that gets them, with all before it, as soon as there is one."""
        if listener.withheld is not None:
            self._send_gathered(listener)

    def waiting_bytes(self, conn: int) -> int:
        """Return the size of the replies and pushes that a connection has not taken. Raises KeyError."""
        return self._replica.push(conn, b"")

    def cut(self, listener: Listener) -> None:
        """Close a connection at once."""
        if not listener.is_gone:
            listener.is_gone = True
            self.were_cut.append(listener)
            with suppress(KeyError):
                self._replica.cut_client(listener.conn)

    def _send_gathered(self, listener: Listener) -> None:
        self._send(listener, bytes(listener.gathered), True)
        listener.gathered.clear()

    def _send(self, listener: Listener, data: bytes, limited: bool) -> None:
        if listener.is_gone or listener.resumes_at:
            return
        if (withheld := listener.withheld) is not None:
            if self.position is None:
                if not withheld:
                    self._withholding.append(listener)
                withheld += data
                self.enforce_limit(listener, len(withheld))
                return
            data = b">2\r\n" + bulk(self.position) + bulk(bytes(withheld) + data)
            withheld.clear()
        try:
            waiting = self._replica.push(listener.conn, data)
        except KeyError:
            return
        if limited:
            self.enforce_limit(listener, waiting)

    def enforce_limit(self, listener: Listener, waiting: int) -> None:
        """Close a connection if that many bytes may not wait for it."""
        if self._exceeds(listener, waiting):
            self.closed += 1
            self.cut(listener)
            if self.closed.bit_count() == 1:  # ever more seldom
                self._driver.log.warning(
                    "closed a client connection", reason="it does not read its pushes: client-output-buffer-limit",
                    bytes=waiting, so_far=self.closed)

    def _exceeds(self, listener: Listener, waiting: int) -> bool:
        hard, soft, seconds = self.limit if listener.is_subscriber() else self.other_limit
        if not 0 < soft <= waiting:
            listener.above_since = None
        elif listener.above_since is None:
            listener.above_since = self._driver.now()
        elif self._driver.now() - listener.above_since > seconds:
            return True
        return 0 < hard <= waiting
