"""`room` is the size of the largest collection that a batch takes, as `Items` counts it."""

from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, TypeVar

from ....codec.rdb_items import Item, Message, Run
from .snapshot import Scope

_Label = TypeVar("_Label")
type _Side = tuple[str, int, bytes] | bytes | None  # the type, deadline and digest of a key; or its note

class Patterns:
    """Chooses the keys that match a wanted pattern, if there is any, and no excluded one."""

    def __init__(self, wanted: Sequence[bytes], excluded: Sequence[bytes]) -> None: ...
    def has(self, key: bytes) -> bool: ...

class Batch:
    """Short strings, hashes, lists, sets and sorted sets of one database. No member expires, or is there twice."""

    database: int
    count: int
    size: int  # bytes
    longest: int  # no argument of `to_writes` is longer
    memory: int  # about the bytes that a cell needs for them

    def moved_to(self, database: int) -> Batch: ...
    def living(self, time_ms: int) -> Batch: ...
    def matching(self, patterns: Patterns) -> Batch: ...
    def divided(self, owners: list[int]) -> dict[int, Batch]:
        """Return the keys of each owner; `owners` has one for each slot."""
    def expired(self, time_ms: int) -> Batch: ...
    def split(self, labels: Iterable[_Label]) -> dict[_Label, Batch]:
        """Return the keys with each label; there is one for each key. Raises ValueError."""
    def keys(self) -> list[bytes]: ...
    def versions(self) -> list[int]:
        """Return what FPL.VERSION gave for each key of a snapshot."""
    def rows(self) -> list[tuple[bytes, str, Any, int]]:
        """Return the name, the type, the bytes or items, and the deadline of each key."""

def memory_for(type: int, name: int, members: int, size: int, expires: bool) -> int:
    """Return about the memory that a cell needs for a key whose name and value have so many bytes."""

def from_dump(data: bytes, at: int, database: int, room: int) -> tuple[Batch, int]:
    """Return some of the keys at a place of a dump.rdb, or none, and the place after them."""

def items_from_dump(
    data: bytes, at: int, kind: int, parts: int, run: type[Run], room: int
) -> tuple[list[Item], int, int]:
    """Read some of a collection's members or nodes; return their items, the next place, and how many parts are left."""

def from_chunk(data: bytes, at: int, version: int, database: int, scope: Scope) -> tuple[Batch, int, int]:
    """Return keys at a place of a snapshot's chunk, the place after them, and their number with the skipped ones."""

def from_lines(text: str, at: int, decode: Callable[[str], Any], deadlines: range, room: int) -> tuple[Batch, int]:
    """Return the keys in some lines at a place of a text in JSON, or none, and the place after them."""

def runs_of(records: list[tuple[bytes, bytes]], templates: dict[int, bytes], run: type[Run], room: int) -> list[Run]:
    """Return the messages in records of a stream's main tree. Raises ValueError."""

def messages_in(run: bytes, message: type[Message]) -> list[Message]:
    """Return the messages in the data of a run."""

def records_in(piece: bytes, tree: int) -> list[tuple[bytes, bytes]]:
    """Return the records of one tree in the value of a piece. Raises ValueError."""

def requests_for(heads: Iterable[bytes], keys: Iterable[bytes]) -> bytes:
    """Return a request for each key: its head, and the key as the last word."""

def commands_in(data: bytes, at: int) -> Iterator[tuple[bytes, tuple[int, bytes], int]]:
    """Yield each whole command: its name in lower case, its form of `to_commands`, and its end. Raises ValueError."""

def words_in(bulks: bytes) -> list[bytes]:
    """Return the words in bulk strings. Raises ValueError."""

def replies_in(data: bytearray, error: Callable[[bytes], object]) -> tuple[list[Any], int]:
    """Return the whole replies, and their size. Raises ValueError."""

def from_replies(
    keys: list[bytes], types: list[bytes], replies: list[Any], since_ms: int, database: int, room: int
) -> tuple[Batch, list[int]]:
    """Return a batch, and the indexes of the keys that it lacks.

    Each key has a reply to GET or DUMP, and one with its deadline, which counts from `since_ms`.
    """

def expand_lzf(data: bytes, size: int) -> bytes | None: ...
def extend_crc64(crc: int, data: bytes) -> int: ...
def to_dump(batch: Batch) -> bytes: ...
def members_to_dump(records: Iterable[tuple[bytes, bytes]], type: int) -> bytes:
    """Return records of a collection's main tree as a dump has them. Raises ValueError."""

def to_node(run: bytes, length: int, is_tight: bool) -> bytes:
    """Return the listpack for a run. `is_tight`: as Redis 8.8 writes it, where no size begins with a group of zeros."""

def to_adds(run: bytes, key: bytes) -> list[tuple[int, bytes]]:
    """Return an XADD for each message of a run, in the form of `to_commands`."""

def to_writes(batch: Batch, replaces: bool = True) -> bytes:
    """Return a SET or a RESTORE for each key. Without `replaces`, these leave a key alone that exists."""

def to_commands(batch: Batch) -> list[tuple[int, bytes]]:
    """Return the requests of `to_writes`, each as the number of its words, and these as bulk strings."""

def to_resp(batch: Batch) -> bytes: ...
def to_json(batch: Batch) -> bytes: ...
def to_summaries(batch: Batch, side: int) -> bytes: ...
def noted_summary(database: int, key: bytes, end_ms: int, note: bytes, side: int) -> bytes:
    """Return the summary of a key that `joined` leaves to its caller."""

def partitioned(summaries: bytes, count: int) -> list[bytes]:
    """Divide summaries by the hashes of their keys. Each part keeps their order."""

def joined(
    summaries: bytes, now_ms: int, tolerance_ms: int
) -> tuple[tuple[int, int], list[tuple[int, bytes, _Side, _Side]]]:
    """Return the number of living keys of each side, and the keys that may differ. A key's last summary counts."""
