"""The checksum in dumps of Redis: CRC-64 with the polynomial of Jones."""

POLYNOMIAL = 0x95AC9329AC4BC9B5


def _entry(byte: int) -> int:
    for _ in range(8):
        byte = byte >> 1 ^ POLYNOMIAL * (byte & 1)
    return byte


_TABLE = [_entry(byte) for byte in range(256)]


def crc64(data: bytes) -> int:
    """Return the checksum of the data."""
    crc = 0
    for byte in data:
        crc = crc >> 8 ^ _TABLE[(crc ^ byte) & 255]
    return crc
