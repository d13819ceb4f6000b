"""The checksum of `codec.crc64` for whole files."""

from .dumps._dumps import extend_crc64


def extend(crc: int, data: bytes | bytearray) -> int:
    """Return the checksum of earlier bytes, which have the checksum `crc`, and of these."""
    return extend_crc64(crc, bytes(data))
