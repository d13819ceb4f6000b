"""The segment files of the log: which file holds a position, and the header of each file.

File number k holds the positions k * segment_bytes .. (k + 1) * segment_bytes, after its header of 4096 bytes:

| offset | type | field |
|---|---|---|
| 0 | u64 | checksum: XXH64 of bytes 8..4096, seed 0 (so that a foreign file can be identified) |
| 8 | u32 | magic 0x534C5046 ("FPLS") |
| 12 | u8 x4 | version 1, zero, replica, zero |
| 16 | u64 | cell id |
| 24 | u64 | disk id |
| 32 | u64 | file number |
| 40 | u64 | segment bytes |
"""

from typing import NamedTuple

from xxhash import xxh64_intdigest

from ..spec.formats import SEGMENT_HEADER_BYTES, SEGMENT_MAGIC, SEGMENT_VERSION, SegmentHead, packing

RESERVE_BYTES_MAX = 1 << 20

_HEADER = packing(SegmentHead)
_PREFIX = "log."


class BadSegment(Exception):
    """A segment file that can't be used; the text says why."""


class SegmentHeader(NamedTuple):
    """The owner of a segment file, and the part of the log that it holds."""

    cell_id: int
    replica: int
    disk_id: int
    number: int
    segment_bytes: int


def relief_bytes(segment_bytes: int) -> int:
    """Return the bytes before the reserve that only deletions and reads may use."""
    return min(RESERVE_BYTES_MAX, segment_bytes // 8)


def reserve_bytes(segment_bytes: int) -> int:
    """Return the bytes reserved for promises and epochs, which must be written even if no new file can be made."""
    return min(RESERVE_BYTES_MAX, segment_bytes // 4)


class Piece(NamedTuple):
    """The part of a range that lies in one file; `offset` counts from the start of the file."""

    number: int
    offset: int
    size: int


def file_name(number: int) -> str:
    """Return the name of file `number`."""
    return f"{_PREFIX}{number:08x}"


def file_number(name: str) -> int | None:
    """Return the number in a segment file's name; None for any other name."""
    digits = name.removeprefix(_PREFIX)
    try:
        number = int(digits, 16)
    except ValueError:
        return None
    return number if name == file_name(number) else None


def pieces(position: int, size: int, segment_bytes: int) -> list[Piece]:
    """Split the range of `size` bytes from `position` on into one piece for each file, in order."""
    number, inside = divmod(position, segment_bytes)
    found = []
    while size > 0:
        part = min(size, segment_bytes - inside)
        found.append(Piece(number, SEGMENT_HEADER_BYTES + inside, part))
        size -= part
        number, inside = number + 1, 0
    return found


def encode_header(header: SegmentHeader) -> bytes:
    """Return the first 4096 bytes of a segment file."""
    fields = _HEADER.pack(
        0, SEGMENT_MAGIC, SEGMENT_VERSION, 0, header.replica, 0,
        header.cell_id, header.disk_id, header.number, header.segment_bytes,
    )
    body = fields[8:].ljust(SEGMENT_HEADER_BYTES - 8, b"\0")
    return xxh64_intdigest(body).to_bytes(8, "little") + body


def read_header(data: bytes) -> SegmentHeader:
    """Return the header of a file that begins with `data`. Raises BadSegment."""
    if len(data) < SEGMENT_HEADER_BYTES:
        raise BadSegment("its header is cut short")
    checksum, magic, version, _, replica, _, *rest = _HEADER.unpack_from(data)
    if magic != SEGMENT_MAGIC:
        raise BadSegment("it is not a log file")
    if version != SEGMENT_VERSION:
        raise BadSegment(f"format version {version}, this program reads {SEGMENT_VERSION}")
    if xxh64_intdigest(data[8:SEGMENT_HEADER_BYTES]) != checksum:
        raise BadSegment("the checksum of its header is wrong")
    return SegmentHeader(rest[0], replica, *rest[1:])


def check_header(data: bytes, expected: SegmentHeader) -> None:
    """Raise BadSegment unless `data` is the header `expected`; the text names the first difference."""
    found = read_header(data)
    for field, got, want in zip(SegmentHeader._fields, found, expected, strict=True):
        if got != want:
            raise BadSegment(f"{field} mismatch: got {got}, want {want}")
