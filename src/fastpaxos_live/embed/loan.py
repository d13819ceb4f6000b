"""Lends the member's event loop to the thread of `run`, whenever that has no callback to make.

A value's way from one thread to the other and back would take half as long as its commit. So the program's thread runs
the loop itself, and leaves it only for its callbacks. If it stays away, the member's thread takes over, until the
backlog is done. Only one of them runs the loop at a time. Starts and stops, which block, are for the member's thread.

The member's thread takes over once a callback has lasted 5 to 10 ms.
"""

import asyncio
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from queue import Empty, SimpleQueue
from threading import Lock
from typing import Any

import uvloop

AWAY_S = 0.005  # between two looks of the member's thread; it takes over if the loop has not run between them
GATHER_S = 0.003  # for work that no future waits for: leaving the loop for each value would delay the next commit


class Bell:
    """Wakes one thread, or ends its next wait. Unlike an Event, a signal handler may use it."""

    def __init__(self) -> None:
        self._rings: SimpleQueue[None] = SimpleQueue()

    def ring(self) -> None:
        if self._rings.empty():
            self._rings.put(None)

    def wait(self, timeout_s: float | None = None) -> None:
        with suppress(Empty):
            self._rings.get(timeout=timeout_s)


class Loan:
    """The event loop of one member."""

    _loop: asyncio.AbstractEventLoop

    def __init__(self) -> None:
        self._running = Lock()  # the loop
        self._owner, self._borrower = Bell(), Bell()
        self._is_offered = False
        self._is_lent = False  # the program's thread is running it
        self._is_recalled = False  # that thread has been told to leave it
        self._gathers = False  # it will be, within GATHER_S
        self._is_asleep = False  # the member's thread waits for the end of that
        self._returns = 0  # so far

    # --- in the member's thread
    def own(self, main: Coroutine[Any, Any, None]) -> None:
        """Run a coroutine to its end on a new loop, and raise what it raises."""
        with asyncio.Runner(loop_factory=uvloop.new_event_loop) as runner:
            loop = self._loop = runner.get_loop()
            task = loop.create_task(main)
            task.add_done_callback(lambda _: loop.stop())
            try:
                while not task.done():
                    with self._running:
                        loop.run_forever()
                    self._borrower.ring()
                    self._stand_by()
            finally:
                self._is_offered = False
            task.result()

    def _stand_by(self) -> None:
        while self._is_offered:
            returns = self._returns
            self._owner.wait(AWAY_S)
            self._is_asleep = True  # before the look, so that no return is missed
            if returns == self._returns:
                if not self._is_lent:
                    break
                self._owner.wait()
            self._is_asleep = False
        self._is_asleep = False

    # --- on the loop
    @asynccontextmanager
    async def offered(self) -> AsyncIterator[None]:
        """Let the program's thread run the loop meanwhile. What follows runs in the member's."""
        self._is_offered = True
        self._borrower.ring()
        try:
            yield
        finally:
            self._is_offered = False
            while self._is_lent:
                self._loop.stop()
                await asyncio.sleep(0)

    def wake(self, is_awaited: bool = True) -> None:
        """Tell the program's thread that it has work."""
        if not self._is_lent:
            self._borrower.ring()
        elif is_awaited and not self._is_recalled:
            self._is_recalled = True
            self._loop.stop()
        elif not is_awaited and not self._gathers:
            self._gathers = True
            self._loop.call_later(GATHER_S, self._end_gathering)

    def _end_gathering(self) -> None:
        self._gathers = False
        self.wake()

    def _give_way(self) -> None:
        if self._is_offered and not self._is_lent:
            self._loop.stop()

    # --- in the program's thread
    def wait(self, has_work: Callable[[], bool]) -> None:
        """Return after the next `wake`, or earlier, and run the loop until then if that is possible."""
        if not self._is_offered or not self._running.acquire(blocking=False):
            if self._is_offered:
                with suppress(RuntimeError):  # the loop has just been closed
                    self._loop.call_soon_threadsafe(self._give_way)
            self._borrower.wait()
            return
        try:
            if self._is_offered and not has_work():
                self._is_lent, self._is_recalled = True, False
                self._loop.run_forever()
        finally:
            self._is_lent = False
            self._returns += 1
            self._running.release()
            if self._is_asleep or not self._is_offered:
                self._owner.ring()
