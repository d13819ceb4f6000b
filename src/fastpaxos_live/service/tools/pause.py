"""CLIENT PAUSE: when it begins and ends. The core postpones the requests."""

from collections.abc import Callable

from ...host.runtime import Runtime, Timer
from ...interfaces import ReplicaDriver
from ...spec.limits import PAUSE_NONE

PAUSE_MS_MAX = 10 * 366 * 86_400_000  # timers take no more, and nobody waits for that long


class ClientPause:
    """The pause of one replica's clients."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, touch: Callable[[], None]) -> None:
        self._replica = replica
        self._runtime = runtime
        self._touch = touch
        self.mode = PAUSE_NONE
        self._ends_at = 0.0
        self._timer: Timer | None = None

    def begin(self, mode: int, ms: int) -> None:
        """Begin a pause. As in Redis, a pause under way only becomes stricter and longer."""
        seconds = min(ms, PAUSE_MS_MAX) / 1000
        if not self.mode or self._runtime.now() + seconds > self._ends_at:
            self._cancel()
            self._ends_at = self._runtime.now() + seconds
            self._timer = self._runtime.call_later(seconds, self.end)
        self._set(max(mode, self.mode))

    def end(self) -> None:
        """End the pause, if there is one."""
        self._cancel()
        self._set(PAUSE_NONE)

    def postponed(self) -> list[int]:
        """Return the connections that wait for the end of the pause."""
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
