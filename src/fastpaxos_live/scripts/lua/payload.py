"""The payload of FUNCTION DUMP and RESTORE, in Redis's format: the code of each library as a string of an RDB file."""

from ...codec import rdb
from .limits import PAYLOAD_BYTES_MAX
from .shebang import Refused

LIBRARY = 245  # before each
EARLY_LIBRARY = 246  # in the release candidates of Redis 7.0
TOO_LONG = b"ERR the libraries of a payload have at most %d bytes; use FUNCTION LIST WITHCODE and FUNCTION LOAD"


def pack(codes: list[bytes]) -> bytes:
    """Return the payload for these libraries. Raises Refused."""
    if sum(map(len, codes)) > PAYLOAD_BYTES_MAX:
        raise Refused(TOO_LONG % PAYLOAD_BYTES_MAX)
    return rdb.seal(b"".join(bytes([LIBRARY]) + rdb.packed_length(len(code)) + code for code in codes))


def unpack(payload: bytes) -> list[bytes]:
    """Return the code of each library. Raises Refused."""
    if len(payload) > 2 * PAYLOAD_BYTES_MAX:
        raise Refused(TOO_LONG % PAYLOAD_BYTES_MAX)
    body = payload[: -rdb.RDB_END_BYTES]
    if not rdb.is_sealed(payload):
        raise Refused(b"ERR DUMP payload version or checksum are wrong")
    codes: list[bytes] = []
    at, room = 0, PAYLOAD_BYTES_MAX
    while at < len(body):
        if body[at] == EARLY_LIBRARY:
            raise Refused(b"ERR Pre-GA function format not supported")
        if body[at] != LIBRARY:
            raise Refused(b"ERR given type is not a function")
        code, at = _string(body, at + 1, room)
        codes.append(code)
        room -= len(code)
    return codes


def _string(body: bytes, at: int, room: int) -> tuple[bytes, int]:
    """Return the string at that place, and where the payload goes on."""
    is_compressed = body[at : at + 1] == bytes([rdb.RDB_ENCODED << 6 | rdb.RDB_LZF])
    stored, at = rdb._length(body, at + is_compressed)
    size, at = rdb._length(body, at) if is_compressed else (stored, at)
    code: bytes | None = None
    if stored <= len(body) - at:
        if size > room:
            raise Refused(TOO_LONG % PAYLOAD_BYTES_MAX)
        code = rdb.expand_lzf(body[at : at + stored], size) if is_compressed else body[at : at + stored]
    if code is None:
        raise Refused(b"ERR Failed loading library payload")
    return code, at + stored
