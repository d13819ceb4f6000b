"""What a host needs from the outside world, and the tasks that it runs on top of that.

The host's logic is written as coroutines, which wait only for `sleep`, an `Event`, or blocking work in a thread. The
server runs them on asyncio and real threads, the simulator in virtual time.

A simulated crash just never resumes them, and the garbage collector closes them later. So no `finally` may await.
"""

from collections.abc import Callable, Collection, Coroutine, Generator
from math import inf
from types import coroutine
from typing import Any, Protocol, cast

ANY_THREAD = "any"  # for work that needs no order
SNAPSHOT_THREAD = "snapshot"  # only one: a discard waits for the write under way
TRANSFER_THREAD = "transfer"
SCRUB_THREAD = "scrub"  # of its own, since a bad sector may hold a read for a minute
WATCH_THREAD = "files"  # of its own, so that no other work holds up the watch over the files
THREADS = ANY_THREAD, SNAPSHOT_THREAD, TRANSFER_THREAD, SCRUB_THREAD, WATCH_THREAD


class Cancelled(BaseException):
    """Raised in a task that was cancelled, at the place where it waits."""


class Timer(Protocol):
    """A call that is scheduled."""

    def cancel(self) -> None: ...


class Job[T]:
    """Blocking work for a thread, and its outcome."""

    def __init__(self, work: Callable[[], T]) -> None:
        self._work = work
        self._value: T | None = None
        self.error: Exception | None = None
        self.is_wanted = True  # False: skip it, unless it has begun
        self.is_done = False
        self.processor_s = 0.0  # that the work has taken, if the runtime measures it
        self.handle: Any = None  # for the runtime
        self.reported = Event()  # the runtime sets this on the loop, some time after `run`

    def run(self) -> None:
        """Do the work. Only this method is called in the thread."""
        try:
            if self.is_wanted:
                self._value = self._work()
        except Exception as error:
            self.error = error
        self.is_done = True

    async def result(self) -> T:
        """Wait for the work, and return or raise what it did."""
        try:
            if not self.is_done:
                await self.reported.wait()
        finally:
            self.is_wanted = False
        if self.error is not None:
            raise self.error
        return cast(T, self._value)


class Runtime(Protocol):
    """Clocks, timers and threads. All calls come from one thread, the loop, which also runs the replica."""

    log: Any  # has the methods of a structlog logger

    def now(self) -> float:
        """Return the time of a monotonic clock, in seconds."""

    def boot_us(self) -> int:
        """Return the time of the clock that the replica's turns get."""

    def wall_ms(self) -> int: ...

    def random_id(self) -> int:
        """Return 64 bits that no other process gets."""

    def boot_id(self) -> str:
        """Return a string that changes with each boot of the machine."""

    def new_lock(self) -> Any:
        """Return a context manager that excludes other threads."""

    def call_later(self, delay_s: float, call: Callable[[], None]) -> Timer:
        """Schedule a call on the loop. Even without a delay the replica gets a turn first."""

    def submit(self, thread: str, job: Job[Any]) -> None:
        """Run a job in one of THREADS, after that thread's earlier jobs. They run already, so this never fails."""

    def block(self, job: Job[Any], timeout_s: float) -> None:
        """Block the loop until a submitted job is done, at most for that long."""

    def timed[T](self, work: Callable[[], T]) -> tuple[T, float]:
        """Do work on the loop; return its result, and the processor time that it took in seconds."""

    def truncate(self, name: str, size: int) -> bool:
        """Truncate a file of the data directory; return False and do nothing if its content may still be in use."""


@coroutine
def _suspend(event: Event | None, timeout_s: float) -> Generator[tuple[Event | None, float]]:
    yield event, timeout_s


async def sleep(seconds: float) -> None:
    """Leave the loop to others for that long, and at least for one turn."""
    await _suspend(None, seconds)


class Event:
    """A flag that tasks can wait for."""

    def __init__(self) -> None:
        self.is_set = False
        self.waiting: list[Task] = []

    def set(self) -> None:
        self.is_set = True
        for task in [*self.waiting]:
            task.wake()

    def clear(self) -> None:
        self.is_set = False

    async def wait(self, timeout_s: float = inf) -> bool:
        """Wait until the flag is set, at most for that long; return whether it is."""
        if not self.is_set:
            await _suspend(self, timeout_s)
        return self.is_set


class Task:
    """A coroutine function that runs on the loop. Its exception goes to the loop, like that of any callback."""

    def __init__(
        self, runtime: Runtime, work: Callable[[], Coroutine[Any, Any, None]], *, at_once: bool = False
    ) -> None:
        """Begin after the next turn. With `at_once`, run until the first wait before this returns."""
        self.ended = Event()
        self._runtime = runtime
        self._work = work
        self._coroutine: Coroutine[Any, Any, None] | None = None
        self._is_cancelled = False
        self._is_waiting = False  # for the event or the timer; otherwise it runs, will soon, or has ended
        self._event: Event | None = None
        self._timer: Timer | None = None
        if at_once:
            self._step()
        else:
            runtime.call_later(0, self._step)

    def cancel(self) -> None:
        """Raise Cancelled in the task soon. It may still wait for its clean-up."""
        self._is_cancelled = True
        self.wake()

    def wake(self) -> None:
        """End the task's wait."""
        if not self._is_waiting:
            return
        if self._event is not None:
            self._event.waiting.remove(self)
        if self._timer is not None:
            self._timer.cancel()
        self._is_waiting, self._event, self._timer = False, None, None
        self._runtime.call_later(0, self._step)

    def _step(self) -> None:
        work = self._coroutine = self._coroutine or self._work()
        is_cancelled, self._is_cancelled = self._is_cancelled, False
        try:
            event, timeout_s = work.throw(Cancelled()) if is_cancelled else work.send(None)
        except BaseException as error:
            self.ended.set()
            if isinstance(error, StopIteration | Cancelled):
                return
            raise
        if timeout_s <= 0 or self._is_cancelled:
            self._runtime.call_later(0, self._step)
            return
        self._is_waiting, self._event = True, event
        if event is not None:
            event.waiting.append(self)
        if timeout_s < inf:
            self._timer = self._runtime.call_later(timeout_s, self.wake)


async def join(runtime: Runtime, events: Collection[Event], timeout_s: float) -> bool:
    """Wait until all these events are set, at most for that long; return whether they are."""
    deadline = runtime.now() + timeout_s
    for event in events:
        await event.wait(deadline - runtime.now())
    return all(event.is_set for event in events)
