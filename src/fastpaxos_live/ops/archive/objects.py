"""The names and the bytes of the objects in an archive (docs/internals/formats.md).

A header has 96 bytes: the magic, the version and the kind as u16, and the other fields of `Head` as u64, of which
`offset_ms` is signed. Then come three more u64: the payload's size, its XXH3, and the XXH3 of the header up to there.
Without entries, `first` is `last` plus 1.
"""

import re
from collections.abc import Collection
from enum import IntEnum
from struct import Struct
from typing import NamedTuple

import msgspec
from xxhash import xxh3_64_intdigest

from ...disk.tools.past import Gap
from ...host.cluster.slots import Ranges

MAGIC, VERSION = b"FPLA", 1
ENTRIES_MAX = 1 << 16  # in one object, so the one with an instance has a name near it
BASES = "base"  # the folder of the backups, which have no header of this kind
ID = re.compile("[0-9a-f]{16}")  # of a cell or a generation, as the name of its folder
NUMBER = re.compile("[0-9]{20}")

_HEAD = Struct("<4sHHQQQQQQQqQQ")
_CHECKSUM = Struct("<Q")
HEAD_BYTES = _HEAD.size + _CHECKSUM.size


class Kind(IntEnum):
    """What an object is. Its folder has that name, in lower case."""

    LOG = 1  # chosen entries
    NOTE = 2  # about a base, which counts only once it has one
    END = 3  # says that the log had no more entries at that time


class Damaged(Gap):
    """An object is damaged, missing or foreign; the text names it."""


class Missing(Damaged):
    """An object is missing."""


class Head(NamedTuple):
    """The header of an object. Only those of the log have entries: in the others, `first` follows `last`."""

    kind: int
    cell_id: int
    generation: int
    first: int
    last: int
    before: int  # the log hash
    after: int
    time_ms: int  # the wall time of its last entry or state
    offset_ms: int  # the cell's clock offset

    @property
    def folder(self) -> str:
        return Kind(self.kind).name.lower()

    @property
    def name(self) -> str:
        """Its name within the generation."""
        number = name_of(self.first if self.kind == Kind.LOG else self.last)
        return f"{self.folder}/{number}" + f".{name_of(self.time_ms)}" * (self.kind == Kind.END)


class About(msgspec.Struct, frozen=True):
    """The payload of a note."""

    cell: str  # its name
    size: int  # of the base; 0: the empty state, which needs none
    follows_gap: bool = False  # the archiver has missed entries before it
    ranges: Ranges = ()  # of its map, in a cluster
    # The notes that release 0.5.0 has stored lack the following.
    founding: int = 0  # of the cell
    began_ms: int = 0  # the wall time of the restore or recovery that began the history
    written: tuple[int, int] | None = None  # bounds for the wall time of the last client's write in the base


def name_of(number: int) -> str:
    return f"{number:020}"


def fork_of(generation: int, number: int) -> int:
    """Return what stands for the generation in a further history of it; the first one has the number 0."""
    return xxh3_64_intdigest(b"%d %d" % (generation, number)) if number else generation


def forks_among(generation: int, numbers: Collection[int]) -> list[int]:
    """Return a generation, and then those of these numbers that stand for its further histories, in their order."""
    found = [generation]
    while (following := fork_of(generation, len(found))) in numbers:
        found.append(following)
    return found


def roots_among(numbers: Collection[int]) -> dict[int, int]:
    """Return the cell's own generation for each of these folders, the oldest first. A fork's number has no order."""
    forks = {fork for number in numbers for fork in forks_among(number, numbers)[1:]}
    return {each: number for number in sorted(numbers) if number not in forks for each in forks_among(number, numbers)}


def encode(head: Head, payload: bytes = b"") -> bytes:
    fields = _HEAD.pack(MAGIC, VERSION, *head, len(payload), xxh3_64_intdigest(payload))
    return b"".join((fields, _CHECKSUM.pack(xxh3_64_intdigest(fields)), payload))


def head_of(data: bytes) -> Head:
    """Return the header at the beginning of an object. Raises ValueError."""
    if len(data) < HEAD_BYTES or not data.startswith(MAGIC):
        raise ValueError("is cut short" if MAGIC.startswith(data[:4]) else "is no object of an archive")
    if _CHECKSUM.unpack_from(data, _HEAD.size)[0] != xxh3_64_intdigest(data[: _HEAD.size]):
        raise ValueError("has a damaged header")
    _, version, *fields, _, _ = _HEAD.unpack_from(data)
    if version != VERSION or fields[0] not in tuple(Kind):
        raise ValueError(f"has format {version}, and this program reads format {VERSION}")
    return Head(*fields)


def payload_of(data: bytes) -> bytes:
    """Return what follows a valid header. Raises ValueError."""
    *_, size, checksum = _HEAD.unpack_from(data)
    payload = data[HEAD_BYTES:]
    if len(payload) != size or xxh3_64_intdigest(payload) != checksum:
        raise ValueError("is cut short" if len(payload) < size else "is damaged")
    return payload
