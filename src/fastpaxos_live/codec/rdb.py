"""Values as in a dump of Redis: what DUMP returns and RESTORE takes.

After the value come the version of the format and a checksum.
"""

from collections.abc import Callable

from ..spec.limits import BULK_BYTES_MAX
from ..spec.operations import MISTAKE_DATA, MISTAKE_DUMP, MISTAKE_LENGTH
from .crc64 import crc64
from .integer import parse_integer

RDB_VERSION = 10  # that DUMP writes: Redis 7.0
RDB_VERSION_MAX = 14  # that RESTORE takes: Redis 8.8. Strings are the same in all versions
RDB_VALKEY = 80  # the version of Valkey 9, whose strings are the same, too
RDB_MORE_BYTES = 16  # by which a payload may be longer than its value
RDB_STRING = 0  # the type of a value
RDB_END_BYTES = 10  # after the value
RDB_NUMBER_BYTES = 11  # of the longest text that is stored as a number: of 8, 16 or 32 bits
RDB_ENCODED = 3  # in the high bits of the first byte: an encoded text follows, not a length
RDB_LZF = 3  # the encoding of a compressed text; the others are of numbers

NO_LENGTH = 1 << 64  # above any length


def pack(value: bytes) -> bytes:
    """Return the payload for a value. Redis would compress some of those with more than 20 bytes, but need not."""
    return seal(bytes([RDB_STRING]) + packed_string(value))


def packed_string(value: bytes) -> bytes:
    """Return a string as it is stored."""
    return _as_number(value) or packed_length(len(value)) + value


def packed_bytes(value: bytes) -> int:
    """Return how long the value itself is in its payload."""
    return len(_as_number(value)) or len(packed_length(len(value))) + len(value)


def seal(body: bytes, version: int = RDB_VERSION, crc: Callable[[bytes], int] = crc64) -> bytes:
    """Return a payload with the version and the checksum."""
    body += version.to_bytes(2, "little")
    return body + crc(body).to_bytes(8, "little")


def _as_number(value: bytes) -> bytes:
    """Return a value as it is stored if it is a number that is not too large, or nothing."""
    number = parse_integer(value) if len(value) <= RDB_NUMBER_BYTES else None
    if number is None:
        return b""
    for kind in range(3):
        bits = 8 << kind
        if -(1 << bits - 1) <= number < 1 << bits - 1:
            return bytes([RDB_ENCODED << 6 | kind]) + number.to_bytes(bits // 8, "little", signed=True)
    return b""


def packed_length(length: int) -> bytes:
    """Return a length, or another number of 64 bits, as it is stored."""
    if length < 1 << 6:
        return bytes([length])
    if length < 1 << 14:
        return (1 << 14 | length).to_bytes(2, "big")
    return b"\x80" + length.to_bytes(4, "big") if length < 1 << 32 else b"\x81" + length.to_bytes(8, "big")


def version_of(payload: bytes) -> int:
    """Return the version of a payload's format."""
    return int.from_bytes(payload[-RDB_END_BYTES:-8], "little")


def is_sealed(payload: bytes, crc: Callable[[bytes], int] = crc64) -> bool:
    """Return whether a payload ends with a known version and its checksum."""
    version = version_of(payload)
    is_known = len(payload) >= RDB_END_BYTES and (version <= RDB_VERSION_MAX or version == RDB_VALKEY)
    return is_known and crc(payload[:-8]) == int.from_bytes(payload[-8:], "little")


def unpack(payload: bytes, size_max: int) -> tuple[int, bytes]:
    """Return the error in a payload (MISTAKE_DUMP and so on) or 0, and the string in it."""
    if not is_sealed(payload):
        return MISTAKE_DUMP, b""
    if payload[0] != RDB_STRING:
        return MISTAKE_DATA, b""
    if payload[1] >> 6 != RDB_ENCODED:
        length, at = length_at(payload, 1)
        # As in Redis, the value may extend into the version and the checksum.
        return (0, payload[at : at + length]) if length <= len(payload) - at else (MISTAKE_DATA, b"")
    kind = payload[1] & 63
    if kind == RDB_LZF:
        return _unpack_lzf(payload, size_max)
    if kind > 2 or len(payload) < 2 + (1 << kind):
        return MISTAKE_DATA, b""
    return 0, b"%d" % int.from_bytes(payload[2 : 2 + (1 << kind)], "little", signed=True)


def length_at(payload: bytes, at: int) -> tuple[int, int]:
    """Return the length at that place, and where the payload goes on."""
    first = payload[at] if at < len(payload) else 0xFF
    kind = first >> 6
    if at == len(payload) or kind == 2 and first > 0x81:
        return NO_LENGTH, at
    more = {1: 1, 2: 8 if first & 1 else 4}.get(kind, 0)
    if len(payload) - at - 1 < more:
        return NO_LENGTH, at
    length = 0 if kind == 2 else first & 63
    at += 1
    return length << 8 * more | int.from_bytes(payload[at : at + more], "big"), at + more


def _unpack_lzf(payload: bytes, size_max: int) -> tuple[int, bytes]:
    packed, at = length_at(payload, 2)
    size, at = length_at(payload, at)
    if packed > len(payload) - at or size > BULK_BYTES_MAX:
        return MISTAKE_DATA, b""
    if size > size_max:
        return MISTAKE_LENGTH, b""
    value = expand_lzf(payload[at : at + packed], size) if size else b""  # as in Redis, whatever they are
    return (MISTAKE_DATA, b"") if value is None else (0, value)


def expand_lzf(data: bytes, size: int) -> bytes | None:
    """Return the text that LZF has compressed if it has this size, else None."""
    value = bytearray()
    at = 0
    try:
        while at < len(data) and len(value) <= size:
            control = data[at]
            if control < 32:  # new bytes
                value += data[at + 1 : at + control + 2]
                at += control + 2
                continue
            count = (control >> 5) + 2
            if count == 9:
                at += 1
                count += data[at]
            back = ((control & 31) << 8 | data[at + 1]) + 1
            at += 2
            start = len(value) - back
            if start < 0:
                return None
            # A copy that overlaps itself repeats its beginning.
            value += value[start : start + count] if count <= back else (value[start:] * (count // back + 1))[:count]
    except IndexError:
        return None
    return bytes(value) if at == len(data) and len(value) == size else None
