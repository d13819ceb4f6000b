"""The checksum of `codec.crc64` for whole files."""

from functools import cache

import numpy as np

from ...codec.crc64 import crc64

LANE_BYTES = 512

_TABLE = [crc64(bytes([byte])) for byte in range(256)]


def extend(crc: int, data: bytes | bytearray) -> int:
    """Return the checksum of earlier bytes, which have the checksum `crc`, and of these.

    A CRC is linear. So numpy computes it for many parts side by side, and each is then added to the sum before it.
    """
    whole = len(data) - len(data) % LANE_BYTES if len(data) >= 64 * LANE_BYTES else 0
    if whole:
        lanes = np.frombuffer(data, np.uint8, whole).reshape(-1, LANE_BYTES)
        for lane in _of_lanes(np.zeros(len(lanes), np.uint64), lanes):
            for shifted, byte in zip(_shifts(), crc.to_bytes(8, "little"), strict=True):
                lane ^= shifted[byte]
            crc = lane
    for byte in data[whole:]:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 255]
    return crc


def _of_lanes(sums: np.ndarray, lanes: np.ndarray) -> list[int]:
    table = np.array(_TABLE, np.uint64)
    for column in np.ascontiguousarray(lanes.T):
        sums = sums >> np.uint64(8) ^ table[sums.astype(np.uint8) ^ column]
    return list(sums.tolist())


@cache
def _shifts() -> list[list[int]]:
    # For each value of each byte of a checksum: its part in the checksum after a lane of zeros.
    zeros = np.zeros((256, LANE_BYTES), np.uint8)
    return [_of_lanes(np.arange(256, dtype=np.uint64) << np.uint64(8 * at), zeros) for at in range(8)]
