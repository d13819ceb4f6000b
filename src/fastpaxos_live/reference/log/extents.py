"""A witness's sparse index of its log, which bounds its memory (docs/internals/protocol.md, "Witnesses").

An *extent* is a part of the log whose entries have consecutive instances, one number, and ascending positions. An
instance and a number identify a value, so a reader finds the entries among the other records there.

The witness knows the places of at most its last 262,144 entries, and before those one extent for each MiB of log. A
reader follows the log hash from the extent's beginning.
"""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field

from ...codec.frames import BadFrame, Frame, extend_log_hash, frame_decode, frame_length, value_header
from ...spec.formats import ACCEPT, GROUP_MAGIC, HEADER_BYTES, LEARN
from ...spec.limits import GROUP_ALIGN
from .settings import LogSettings

_GROUP_MAGIC = GROUP_MAGIC.to_bytes(4, "little")
_PADDING = 0xFF


@dataclass(slots=True)
class Extent:
    """Applied entries that one read of the log brings."""

    first: int
    last: int
    position: int  # of the first one's frame, or of a write group before it
    end: int  # of the last one's frame
    number: int
    hash: int  # the log hash before the first one


@dataclass(slots=True)
class Extents:
    """Those of all applied entries that are not compacted. Only a witness has any."""

    settings: LogSettings
    all: list[Extent] = field(default_factory=list)

    def add(self, instance: int, number: int, position: int, length: int, hash: int) -> None:
        """Add the next entry; `hash` is the log hash before it."""
        s, end = self.settings, position + length
        last = self.all[-1] if self.all else None
        if (
            last is not None
            and last.number == number
            and last.end <= position
            and end - last.position <= s.fetch_bytes
            and last.position // s.segment_bytes == position // s.segment_bytes  # a gap may follow a file
        ):
            last.last, last.end = instance, end
        else:
            self.all.append(Extent(instance, instance, position, end, number, hash))

    def of(self, instance: int) -> Extent:
        """Return the extent of an instance that has one."""
        return self.all[bisect_right(self.all, instance, key=lambda extent: extent.first) - 1]

    def compact(self, instance: int, position: int, hash: int) -> None:
        """Forget the entries up to an instance with this log hash. The log now begins at that position."""
        self.all = [extent for extent in self.all if extent.last > instance]
        if self.all and (kept := self.all[0]).first <= instance:
            kept.first, kept.position, kept.hash = instance + 1, max(kept.position, position), hash

    def entries_in(self, extent: Extent, position: int, data: bytes) -> Iterator[tuple[Frame, int]]:
        """Yield the extent's entries in these bytes of the log, each with the log hash before it, up to any damage."""
        seed, at, instance, hash = self.settings.cell_id, extent.position - position, extent.first, extent.hash
        while instance <= extent.last and 0 <= at <= len(data) - HEADER_BYTES:
            try:
                length = frame_length(seed, data, at)
            except BadFrame:
                if data[at] != _PADDING and data[at + 8 : at + 12] != _GROUP_MAGIC:
                    return
                at += GROUP_ALIGN - (position + at) % GROUP_ALIGN  # a group's header has that length
                continue
            try:
                frame = frame_decode(seed, data, at, length) if at + length <= len(data) else None
            except BadFrame:
                frame = None
            if frame is None:
                return
            if frame.type in (ACCEPT, LEARN) and (frame.instance, frame.number) == (instance, extent.number):
                yield frame, hash
                instance, hash = instance + 1, extend_log_hash(hash, value_header(frame.payload).checksum)
            at += length
