"""CLIENT PAUSE: when it begins and ends. The core postpones the requests."""

import time
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from ..._api import ReplicaDriver
from ...spec.limits import PAUSE_NONE

PAUSE_MS_MAX = 10 * 366 * 86_400_000  # timers take no more, and nobody waits for that long


class ClientPause:
    """The pause of one replica's clients."""

    def __init__(
        self, replica: ReplicaDriver, touch: Callable[[], None], later: Callable[[float, Callable[[], None]], Any]
    ) -> None:
        self._replica, self._touch, self._later = replica, touch, later
        self.mode = PAUSE_NONE
        self._ends_at = 0.0
        self._timer: Any = None
        self._queued: dict[int, tuple[int, int]] = {}  # by connection: mode and ms of a pause that begins at its EXEC

    def begin(self, mode: int, ms: int) -> None:
        """Begin a pause. As in Redis, one under way only becomes stricter and longer."""
        seconds = min(ms, PAUSE_MS_MAX) / 1000
        if not self.mode or time.monotonic() + seconds > self._ends_at:
            self._cancel()
            self._ends_at = time.monotonic() + seconds
            self._timer = self._later(seconds, self.end)
        self._set(max(mode, self.mode))

    def end(self) -> None:
        self._cancel()
        self._set(PAUSE_NONE)

    def queue(self, conn: int, mode: int, ms: int) -> None:
        """Begin a pause when the connection's transaction is executed, which it would otherwise hold up."""
        before = self._queued.get(conn, (mode, ms))
        self._queued[conn] = max(mode, before[0]), max(ms, before[1])
        self._replica.tap_client(conn, True)

    def end_transaction(self, conn: int, is_executed: bool) -> None:
        if (queued := self._queued.pop(conn, None)) is not None:
            with suppress(KeyError):  # it is gone
                self._replica.tap_client(conn, False)
            if is_executed:
                self.begin(*queued)

    def postponed(self) -> list[int]:
        """Return the connections that wait for its end."""
        return self._replica.postponed() if self.mode else []

    def _set(self, mode: int) -> None:
        if mode != self.mode:
            self.mode = mode
            self._replica.pause_clients(mode)
            self._touch()

    def _cancel(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
