"""A request that Python answers, and how its handler waits.

A handler that may wait is a coroutine function. It runs at once until its first wait, and is cancelled when its
connection ends. A script can't wait, so for its requests `until` and `in_steps` return at once.

It waits with `request.until(condition, timeout)`, and asks another replica with `peers.ask`. Conditions are tested
after each turn of the core, but only while a handler waits, so they cost other requests nothing.
"""

from collections.abc import Awaitable, Callable, Coroutine, Generator, Hashable, Iterator, Sequence
from types import coroutine
from typing import Any, cast

from ..host.pushes.audience import STEP_NAMES
from ..host.runtime import Runtime, Task, sleep
from ..spec.errors import ERR_ALONE
from ..spec.limits import SCRIPTED
from .arguments import Args
from .clients import Client
from .rate_limit import LogLimit
from .reply import CommandError, NotQueued
from .waiting import Condition, Conditions, Future, Lock

type Steps[T] = Generator[None, None, T]
"""Long work of a handler. The generator yields after every few milliseconds, and returns the result."""


def slices[T](items: Sequence[T], size: int = STEP_NAMES) -> Iterator[Sequence[T]]:
    """Yield as many items at a time as one step handles."""
    return (items[at : at + size] for at in range(0, len(items), size))


@coroutine
def _resumed[T](work: Coroutine[Any, Any, T], wait: object) -> Generator[object, None, T]:
    # Awaits a coroutine that has run until it asked for `wait`.
    try:
        while True:
            try:
                yield wait
            except GeneratorExit:  # the garbage collector may have closed `work` first
                work.close()
                raise
            except BaseException as error:
                wait = work.throw(error)
            else:
                wait = work.send(None)
    except StopIteration as end:
        return cast(T, end.value)


class Scheduler:
    """Runs the handlers that wait, for all requests of one replica."""

    def __init__(self, runtime: Runtime, conditions: Conditions) -> None:
        self.conditions = conditions
        self.steps = Lock()  # so that only one request at a time builds a long reply
        self._runtime = runtime
        self._failures = LogLimit("suppressed messages about failed requests", runtime.now, runtime.log)

    def begin(self, name: str, work: Coroutine[Any, Any, object], then: Callable[[object], None]) -> object:
        """Return the result of work that ends without a wait, as most does. Otherwise do as `start`."""
        try:
            wait = work.send(None)
        except StopIteration as end:
            return end.value
        except CommandError as error:
            return error
        except Exception:
            return self.failed(name)
        return self.start(name, _resumed(work, wait), then)

    def start(self, name: str, work: Awaitable[object], then: Callable[[object], None]) -> Task:
        """Run work for the command `name` until its first wait. `then` gets its result, or a CommandError."""

        async def run() -> None:
            try:
                result = await work
            except CommandError as error:
                result = error
            except Exception:
                result = self.failed(name)
            then(result)

        return Task(self._runtime, run, at_once=True)

    def failed(self, name: str) -> CommandError:
        """Log the present exception, and return the reply. A bug or a lack of resources fails only one request."""
        if self._failures.allows():
            self._runtime.log.exception("a request failed", command=name)
        return CommandError("ERR internal error")


class Request:
    """One request of a client, from its arrival to its reply."""

    __slots__ = ("_deliver", "_scheduler", "args", "client", "in_transaction", "name")

    def __init__(
        self,
        client: Client,
        name: str,
        args: Args,
        in_transaction: bool,
        scheduler: Scheduler,
        deliver: Callable[[Request, object], None],
    ) -> None:
        self.client = client
        self.name = name  # of the command, or "container|subcommand"
        self.args = args
        self.in_transaction = in_transaction  # it came between MULTI and EXEC
        self._scheduler = scheduler
        self._deliver = deliver

    @property
    def is_scripted(self) -> bool:
        """Whether a script has made the request."""
        return self.client.conn == SCRIPTED

    def refuse_in_transaction(self) -> None:
        """Raise NotQueued within a transaction, for a request that would take effect now and not at EXEC."""
        if self.in_transaction:
            raise NotQueued.of(ERR_ALONE)

    def answer(self, value: object) -> None:
        """Reply now, for a handler that returns LATER. `value` is what a handler would return or raise."""
        self._deliver(self, value)

    async def until(self, condition: Condition, timeout_s: float, *arguments: Hashable) -> bool:
        """Wait until `condition(*arguments)` is true, at most for that long; return whether it is.

        The condition is tested after each turn of the replica.
        """
        return await self._scheduler.conditions.until(condition, 0 if self.is_scripted else timeout_s, *arguments)

    async def in_steps[T](self, steps: Steps[T]) -> T:
        """Take the first step now, and the others between the turns of the replica; return their result."""
        try:
            next(steps)
            while self.is_scripted:
                next(steps)
            async with self._scheduler.steps:
                while True:
                    await sleep(0)
                    next(steps)
        except StopIteration as end:
            return cast(T, end.value)

    async def shield[T](self, work: Awaitable[T]) -> T:
        """Await work that must go on even if the connection ends, such as a change of several steps."""
        result: Future[object] = Future()
        self._scheduler.start(self.name, work, result.set)
        value = await result.get()
        if isinstance(value, CommandError):
            raise value
        return cast(T, value)
