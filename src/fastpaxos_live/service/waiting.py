"""What the coroutines of the service wait for: a condition, a value, or their turn.

The coroutines run as tasks of `host.runtime`, so no `finally` may await.
"""

from collections import OrderedDict
from collections.abc import Callable, Hashable
from math import inf

from ..host.runtime import Event, Runtime

Condition = Callable[..., object]


class Conditions:
    """Tests the conditions that tasks wait for after each turn of the replica, and wakes those tasks.

    Tasks that wait for the same function with the same arguments share one test, however many they are.
    """

    def __init__(self, runtime: Runtime, watch_turns: Callable[[bool], None]) -> None:
        """`watch_turns(True)` asks for a call of `check` after each turn. Without waiters, turns cost nothing."""
        self._runtime = runtime
        self._watch_turns = watch_turns
        self._events: dict[tuple[Condition, tuple[Hashable, ...]], Event] = {}

    async def until(self, condition: Condition, timeout_s: float, *arguments: Hashable) -> bool:
        """Wait until `condition(*arguments)` is true, at most for that long; return whether it is."""
        deadline = self._runtime.now() + timeout_s
        while not condition(*arguments):
            left_s = deadline - self._runtime.now()
            if left_s <= 0:
                return False
            if not self._events:
                self._watch_turns(True)
            await self._events.setdefault((condition, arguments), Event()).wait(left_s)
        return True

    def check(self) -> bool:
        """Wake the tasks whose conditions hold, and forget conditions without waiters. Return whether any were."""
        count = len(self._events)
        for (condition, arguments), event in list(self._events.items()):
            if not event.waiting or condition(*arguments):
                del self._events[condition, arguments]
                event.set()
        if count and not self._events:
            self._watch_turns(False)
        return len(self._events) < count


class Future[T]:
    """A value that a callback or another task supplies once."""

    def __init__(self) -> None:
        self.value: T | None = None
        self._supplied = Event()

    def set(self, value: T) -> None:
        """Supply the value, unless there is one already."""
        if not self._supplied.is_set:
            self.value = value
            self._supplied.set()

    async def get(self, timeout_s: float = inf) -> T | None:
        """Wait for the value; return None if it has not come within that time."""
        await self._supplied.wait(timeout_s)
        return self.value


class Lock:
    """Admits one task at a time to an `async with` block, in the order of their arrival."""

    def __init__(self) -> None:
        self._line: OrderedDict[Event, None] = OrderedDict()  # the holder comes first

    def __len__(self) -> int:
        return len(self._line)

    async def __aenter__(self) -> None:
        turn = Event()
        self._line[turn] = None
        try:
            if len(self._line) > 1:
                await turn.wait()
        except BaseException:
            self._leave(turn)
            raise

    async def __aexit__(self, *_: object) -> None:
        self._leave(next(iter(self._line)))

    def _leave(self, turn: Event) -> None:
        del self._line[turn]
        if self._line:
            next(iter(self._line)).set()
