"""The compiled core: the same names as `reference_core`, and single steps and counts for tests and benchmarks."""

from collections.abc import Callable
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
