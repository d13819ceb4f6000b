"""Hash slots, by which clients of Redis Cluster find the node of a key."""

from binascii import crc_hqx

from ..spec.cluster import SLOTS_OF_CLUSTER
from .ops import op_decode, op_parts, part_keys


def key_slot(key: bytes) -> int:
    """Return the hash slot of a key: the CRC16 of the key, or of the text in its first {braces}."""
    opening = key.find(b"{")
    closing = key.find(b"}", opening + 1)
    if opening >= 0 and closing > opening + 1:
        key = key[opening + 1 : closing]
    return crc_hqx(key, 0) % SLOTS_OF_CLUSTER


def slot(data: bytes | memoryview, at: int) -> int:
    """Return the slot of the first key of the operation at `data[at:]`, or 0 without keys."""
    return next((key_slot(op_decode(part, 0)[3][0][0]) for part in op_parts(data, at) if part_keys(part)), 0)
