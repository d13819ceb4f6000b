"""The last messages of the cell, from which the subscribers of a proxy or of `Client` resume after a move.

Such a connection gets its pushes in *parcels*: a push of a position, and of a string with the pushes before it. At
another replica it names its last position, subscribes, and gets what came after that, unless its user lacked the right
to one of these subscriptions at the time of any such message (docs/internals/proxy.md).
"""

from collections import deque
from collections.abc import Callable, Iterator
from itertools import takewhile
from typing import NamedTuple

from ...codec.glob import Glob
from ...codec.users import Users
from ...spec.formats import PositionRecord, packing
from ...spec.pushes import HISTORY_BYTES_MAX
from ...spec.rights import LOGIN_ANONYMOUS
from .audience import PATTERN
from .channels import Channels, pushes_of
from .driver import Driver
from .outlets import Listener, Outlets

ITEM_BYTES = 200  # counted for each message and mark, besides its text
REFRESH_S = 0.25  # between two positions for a subscriber without messages, whose last one would leave the history
LINGER_S = 300.0  # for which the history outlasts the last parcels in the cell: their reader may be busy
MASTER_PUSH = b">1\r\n+master\r\n"
_TEST_WORK = 512  # of a message that a subscriber may have missed, and again for each of its patterns

_POSITION = packing(PositionRecord)


class Mark(NamedTuple):
    """A position between two messages."""

    epoch: int
    serial: int
    logged: int
    is_tail: bool  # see POSITION_TAIL


# Its channel, its text, CHANNEL or SHARD, the users at its time, and the bytes that it counts.
Message = tuple[bytes, bytes, int, Users, int]


def _size(item: Mark | Message) -> int:
    return ITEM_BYTES if isinstance(item, Mark) else item[4]


class History:
    """A replica keeps it while a proxy is connected, or a connection at any replica gets parcels."""

    def __init__(self, driver: Driver, outlets: Outlets, channels: Channels, tell_core: Callable[[], None]) -> None:
        self._driver, self._outlets, self._channels, self._tell_core = driver, outlets, channels, tell_core
        self.keepers: dict[Listener, None] = {}  # the connections of proxies: those that watch, and subscribers
        self._items: deque[Mark | Message] = deque()
        self._bytes = 0
        self._users = Users(b"", LOGIN_ANONYMOUS)
        self._uncounted_bytes = 0  # of that table, until a message keeps it
        self._told: bytes | None = b""  # the last position that all have got
        self._is_refreshing = self._is_lingering = False
        self._cell = Listener(0, is_gone=True, withheld=bytearray())  # the keeper for the parcels of all replicas
        self._unwanted_at: float | None = 0.0  # when the last of these ended; None: there are some

    def has_parcels(self) -> bool:
        """Return whether a connection of this replica gets parcels."""
        return any(one.withheld is not None and one is not self._cell for one in self.keepers)

    def follow_cell(self, has_parcels: bool) -> None:
        """Take whether a connection of any replica gets parcels, and so may come here to resume."""
        if has_parcels:
            self._unwanted_at = None
            self.keep_for(self._cell)
        elif self._unwanted_at is None:
            self._unwanted_at = self._driver.now()
            if not self._is_lingering:
                self._linger()

    def _linger(self) -> None:
        self._is_lingering = False
        if self._unwanted_at is None:
            return
        if (left_s := self._unwanted_at + LINGER_S - self._driver.now()) > 0:
            self._is_lingering = True
            self._driver.call_later(left_s, self._linger)
        else:
            self.forget(self._cell)
            self._cell.withheld = bytearray()

    def keep_for(self, listener: Listener) -> None:
        """Keep the history for as long as this connection lasts."""
        was_kept, self.keepers[listener] = bool(self.keepers), None
        if not was_kept:
            self._driver.replica.note_positions(True)
            self._driver.touch()

    def forget(self, listener: Listener) -> None:
        listener.withheld, listener.resumes_at = None, b""
        if listener in self.keepers:
            del self.keepers[listener]
            if not self.keepers:
                self._driver.replica.note_positions(False)
                self._tell_core()
                self.clear()

    def tell_of_master(self) -> None:
        """Tell the proxies that there is a master, which may be a new one."""
        for listener in self.keepers:
            if listener.withheld is None:
                self._outlets.push(listener.conn, MASTER_PUSH)

    # --- notices
    def add(self, channel: bytes, message: bytes, kind: int) -> None:
        """Take a message, before it is delivered."""
        self._outlets.position = None
        size, self._uncounted_bytes = ITEM_BYTES + len(channel) + len(message) + self._uncounted_bytes, 0
        self._append((channel, message, kind, self._users, size))

    def follow_users(self, table: bytes) -> None:
        """Take the table of users for the further messages."""
        self._users, self._uncounted_bytes = Users(table, LOGIN_ANONYMOUS), len(table)

    def mark(self, record: bytes, is_tail: bool) -> None:
        """Take a position."""
        mark = Mark(*_POSITION.unpack(record), is_tail)  # type: ignore[call-arg]
        if not self.keepers or self._items and self._items[-1] == mark:
            return
        self._append(mark)
        if not is_tail:  # another replica may have these messages in frames, where it could not find this position
            self._outlets.reach(record)
            if not self._is_refreshing:
                self._is_refreshing = True
                self._driver.call_later(REFRESH_S, self._refresh)

    def clear(self) -> None:
        """Forget all messages, since some are missing."""
        for listener in self.keepers:
            if listener.resumes_at:
                self._outlets.cut(listener)
        self._items.clear()
        self._bytes = 0
        self._outlets.reach(b"")

    def _append(self, item: Mark | Message) -> None:
        self._items.append(item)
        self._bytes += _size(item)
        while self._bytes > HISTORY_BYTES_MAX:
            self._bytes -= _size(self._items.popleft())

    def _refresh(self) -> None:
        self._is_refreshing = False
        if self._told != self._outlets.position:
            self._told = self._outlets.position
            for listener in self.keepers:
                if listener.is_subscriber():
                    self._outlets.tell_position(listener)
            self._driver.touch()

    # --- subscribers
    def has(self, position: bytes) -> bool:
        """Return whether the history has all messages after this position, and knows where they begin."""
        return len(position) == _POSITION.size and self._after(position) is not None

    def is_behind(self, position: bytes) -> bool:
        """Return whether the history ends before this position."""
        last = next((item for item in reversed(self._items) if isinstance(item, Mark)), None)
        return len(position) == _POSITION.size and last is not None and last[:3] < _POSITION.unpack(position)

    def _after(self, position: bytes) -> list[Mark | Message] | None:
        epoch, serial, logged = _POSITION.unpack(position)

        def is_later(item: Mark | Message) -> bool:
            if not isinstance(item, Mark):
                return True
            return item.epoch > epoch or item.epoch == epoch and (item.serial > serial or item.logged > logged)

        later = [*takewhile(is_later, reversed(self._items))]
        mark = self._items[-1 - len(later)] if len(later) < len(self._items) else None
        is_found = isinstance(mark, Mark) and mark.epoch == epoch and (mark.serial == serial or mark.is_tail)
        return later[::-1] if is_found else None

    def begin(self, listener: Listener, resumes_at: bytes = b"") -> None:
        """Let a connection get parcels. With a position it gets nothing until `resume`."""
        self.keep_for(listener)
        is_new = listener.withheld is None
        listener.withheld, listener.resumes_at = listener.withheld or bytearray(), resumes_at
        if is_new:
            self._tell_core()
        self._outlets.tell_position(listener)

    def resume(self, listener: Listener, may_hear: Callable[[Users], bool], then: Callable[[bool], None]) -> None:
        """Push what a connection has missed of its subscriptions. `then` learns whether that was possible.

        `may_hear` returns whether a table of users allows all these subscriptions.
        """
        self._channels.take_over(listener)
        self._channels.under_way.append(self._replaying(listener, may_hear, then))

    def _replaying(
        self, listener: Listener, may_hear: Callable[[Users], bool], then: Callable[[bool], None]
    ) -> Iterator[bool]:
        # The hub takes no notice meanwhile, so no message comes between these and the next ones.
        items = self._after(listener.resumes_at) if listener.resumes_at else None
        globs, missed = {text: Glob(text) for text in listener.names[PATTERN]}, bytearray()
        allowing = None  # the last table that was checked
        for item in items or ():
            if not isinstance(item, Mark) and not listener.is_gone:
                channel, message, kind, users, _ = item
                if users is not allowing:
                    self._outlets.work += _TEST_WORK * sum(map(len, listener.names)) + len(users.table)
                    if not may_hear(allowing := users):  # to leave the message out would be a silent loss
                        return then(False)
                missed += (pushes := pushes_of(listener, globs, channel, message, kind))
                self._outlets.work += _TEST_WORK * (1 + len(globs)) + len(pushes)
                self._outlets.enforce_limit(listener, len(missed))
                yield True
        if items is not None:
            listener.resumes_at, listener.gathered[:] = b"", missed
            self._outlets.tell_position(listener)
        then(items is not None)
