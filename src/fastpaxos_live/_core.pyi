"""The compiled core: the same names as `reference_core`, and single steps and counts for tests and benchmarks."""

from collections.abc import Callable, Iterator, Sequence
from typing import Any

from . import interfaces

LogMember: type[interfaces.LogMember]
Replica: type[interfaces.Replica]
Probe: Any  # as in `reference.api.probe`, which wheels lack
ForestProbe: Any
ROW_NAMES: tuple[str, ...]
MESSAGE_NAMES: tuple[str, ...]
SNAPSHOT_NAMES: tuple[str, ...]
DROP_NAMES: tuple[str, ...]
LOSS_RULES: tuple[int, int, int, int, int, int]

def bytes_handled() -> tuple[int, int]: ...
def prefer_huge_pages() -> None: ...
def split_huge_pages() -> None: ...
def give_back_pages(block: int, size: int) -> None: ...
def use_vectors(is_wanted: bool) -> bool: ...
def xxh3_variants(data: bytes, start: int, seed: int) -> dict[str, int]: ...
def operation_of(words: Sequence[bytes]) -> bytes:
    """Return the operation of a request in database 0, or b"" if it has none."""

def drain_packed(member: interfaces.LogMember) -> bytes:
    """Do what `drain_values` does, but return the entries packed: each is its size in 4 bytes, and its value."""

def walk_packed(data: bytes, hash: int, most: int) -> tuple[int, int, int, int]:
    """Pass at most that many packed entries. Return their number and bytes, the log hash, and their latest time."""

class Losses:
    """Joins the losses of single entries to runs, and keeps the large ones."""

    def __init__(self, large_keys: int) -> None: ...
    def add(
        self, instance: int, time_ms: int, had: tuple[int, ...], lost: tuple[int, ...], flushed: int, is_all: bool
    ) -> None:
        """Take the next entry, with its keys and bytes. If it adds data, its loss is negative."""
    def end(self) -> None:
        """End the runs under way."""
    def drain(self) -> list[dict[str, Any]]:
        """Return the large runs that have ended, with the fields of `Loss` in core/api/losses.pyx."""

class Replayer:
    """Applies packed entries to a replica that has no other log.

    Its times are log times, or with `is_wall` wall times by the clock offset of each entry's own moment.
    """

    time_ms: int  # of the last entry applied

    def __init__(self, replica: interfaces.Replica, is_wall: bool) -> None: ...
    def apply(self, data: bytes, at: int, until_instance: int, until_ms: int) -> int:
        """Apply the entries from that byte up to that instance and time; return the next byte. Raises ValueError."""
    def watch(self, losses: Losses | None) -> None:
        """Report the loss of each further entry."""
    def collect(self, take: Callable[[int, bytes], object] | None) -> None:
        """Hand over the keys that clients delete: `take` gets a database, and a chunk as a snapshot has them."""
    def drain_repeated(self) -> list[tuple[int, bytes]]:
        """Return a database and a key for each time that one was handed over again."""

class Executor:
    """Databases with any numbers, on which the requests of a file run. An error comes as its reply, and b"" means none.

    A list whose only member ends with `mark` is a stand-in for a value that no cell can hold.
    """

    selected: int  # the database
    in_transaction: bool
    mark: bytes | None  # None: there are no stand-ins

    def __init__(self, plain: set[bytes], timeless: set[bytes], expired_ms: int, least_ms: int) -> None:
        """`feed` and `find` remove a key with a deadline up to `expired_ms`. `feed` runs the `timeless` at time 0."""
    def feed(self, data: bytes, time_ms: int) -> tuple[int, int]:
        """Execute the first requests; return their bytes and their number.

        It takes SELECT, MULTI, EXEC and the `plain` commands, as whole arrays. It stops before any other request, and
        before one that fails, names a stand-in, or has an absolute deadline below `least_ms`.
        """
    def load(self, data: bytes, database: int, time_ms: int) -> bytes:
        """Execute all requests, whatever their keys are, up to the first error."""
    def encode(self, words: list[bytes]) -> tuple[bytes, bytes]:
        """Return the operation of a request, or b"" and its reply."""
    def run(self, op: bytes, target: int, time_ms: int) -> bytes:
        """Run an operation of `encode`. `target` is the database that COPY and MOVE know as 1."""
    def find(self, database: int, key: bytes) -> tuple[str, int, bytes] | None:
        """Return the type and the deadline of a key, and its member if it is a stand-in."""
    def databases(self) -> list[int]: ...
    def swap(self, one: int, other: int) -> None: ...
    def clear(self, database: int) -> None: ...
    def chunks(self, database: int) -> Iterator[tuple[int, bytes]]:
        """Yield all keys as a snapshot has them: the number in each chunk, and its bytes. Raises ValueError."""
