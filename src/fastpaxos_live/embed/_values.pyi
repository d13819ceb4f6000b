"""The work for each value of an embedded log: its future, its place in a bundle, and the call of `on_value`."""

from collections.abc import Callable, Generator, Sequence
from concurrent.futures import Future
from typing import Any, TypeVar

_T = TypeVar("_T")

VALUE_COST: int
WAITING_BYTES_MAX: int
BUNDLE_VALUES_MAX: int
BUNDLE_BYTES_MAX: int
ENTRY_BYTES_MAX: int

class Result(Future[_T]):
    """A Future that can be awaited, and that makes its Condition only when a thread needs it."""

    def __await__(self) -> Generator[Any, None, _T]: ...
    def settle(self, result: Any = None, error: BaseException | None = None) -> None:
        """End it, unless it has ended or was cancelled."""

    def abandon(self) -> None:
        """End it with Ended, unless it has ended or was cancelled."""

    def skip(self, number: int) -> None:
        """End it, since the snapshot with this number has its value."""

class Intake:
    """The requests that the program has made, until the member takes them. Any thread may add one."""

    is_awake: bool  # the member will look again by itself, so `add` need not wake it
    thread: int | None  # the id of the thread that ends its futures, and so must not wait for them
    cause: BaseException | None  # of each Ended

    def __init__(self, wake: Callable[[], object]) -> None: ...
    def __len__(self) -> int: ...
    def add(self, value: bytes, wants_reply: bool = False, epoch: int | None = None) -> Result[Any]:
        """Queue a value. The future has Busy, Ended or ValueError if it is not taken. Raises TypeError, ValueError."""

    def join(self) -> tuple[bytes, bool, list[Result[Any]]] | None:
        """Take the next values; return their entry's body, whether that is a bundle, and their futures."""

    def take_all(self) -> list[Result[Any]]:
        """Take all requests. They can still be cancelled."""

    def close(self) -> None:
        """End all requests, and all later ones, with Ended."""

class Values:
    """The values of one entry, on their way to the program."""

    left: int  # that have not come out

    def __init__(
        self, data: bytes, start: int, is_bundle: bool, last: int, epoch: int, results: Sequence[Result[Any]]
    ) -> None:
        """Take the values in `data` from `start` on. The last of them has the number `last`, and the last future."""

    def deliver(self, on_value: Callable[[int, bytes], object], until_ns: int) -> None:
        """Give the program one value, and more until that time of `now_ns`; end their futures."""

    def take(self, batch: list[tuple[int, bytes]]) -> None:
        """Add all values that count to a batch, with their numbers. `end` must follow."""

    def end(self, replies: list[object] | None) -> None:
        """End the futures, with the program's replies to that whole batch."""

    def rest(self) -> bytes:
        """Return the values that are left, as a bundle; nothing if there are none."""

    def abandon(self) -> None:
        """End the futures that are left with Ended."""

def now_ns() -> int:
    """Return a monotonic time that is cheap to read, and moves in steps of a few milliseconds."""
