"""The payload of FUNCTION DUMP and RESTORE, in Redis's format: the code of each library as a string of an RDB file."""

from ...codec import rdb
from ...spec.errors import ERR_PAYLOAD
from ...spec.limits import LIBRARIES_BYTES_MAX
from ._lua import checksum
from .limits import PAYLOAD_BYTES_MAX
from .shebang import Refused, parse_library

LIBRARY = 245  # before each
EARLY_LIBRARY = 246  # in the release candidates of Redis 7.0


def pack(codes: list[bytes]) -> bytes:
    """Return the payload for these libraries."""
    return rdb.seal(b"".join(bytes([LIBRARY]) + rdb.packed_length(len(code)) + code for code in codes), crc=checksum)


def unpack(payload: bytes) -> list[bytes]:
    """Return the code of each library. Raises Refused."""
    if len(payload) > LIBRARIES_BYTES_MAX + rdb.RDB_END_BYTES:
        raise Refused(ERR_PAYLOAD[1:-2] % LIBRARIES_BYTES_MAX)
    body = payload[: -rdb.RDB_END_BYTES]
    if not rdb.is_sealed(payload, checksum):
        raise Refused(b"ERR DUMP payload version or checksum are wrong")
    codes: list[bytes] = []
    at, room = 0, PAYLOAD_BYTES_MAX
    while at < len(body):
        if body[at] == EARLY_LIBRARY:
            raise Refused(b"ERR Pre-GA function format not supported")
        if body[at] != LIBRARY:
            raise Refused(b"ERR given type is not a function")
        code, end = _string(body, at + 1, room)
        parse_library(code)  # so that millions of empty strings end at the first
        codes.append(code)
        at, room = end, room - (len(code) if _is_compressed(body, at + 1) else 0)
    return codes


def _is_compressed(body: bytes, at: int) -> bool:
    return body[at : at + 1] == bytes([rdb.RDB_ENCODED << 6 | rdb.RDB_LZF])


def _string(body: bytes, at: int, room: int) -> tuple[bytes, int]:
    """Return the string at that place, and where the payload goes on."""
    is_compressed = _is_compressed(body, at)
    stored, at = rdb.length_at(body, at + is_compressed)
    size, at = rdb.length_at(body, at) if is_compressed else (stored, at)
    code: bytes | None = None
    if stored <= len(body) - at:
        if is_compressed and size > room:
            raise Refused(ERR_PAYLOAD[1:-2] % PAYLOAD_BYTES_MAX)
        code = rdb.expand_lzf(body[at : at + stored], size) if is_compressed else body[at : at + stored]
    if code is None:
        raise Refused(b"ERR Failed loading library payload")
    return code, at + stored
