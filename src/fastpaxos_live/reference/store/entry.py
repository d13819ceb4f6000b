"""Entries with their checksums, and finding the flipped bit after memory corruption (PML 6.2)."""

from typing import NamedTuple

from xxhash import xxh64_intdigest

from ...spec.limits import BLOCK_HEAD, BLOCK_STEP, CHECKED_BYTES, ENTRY_FIELD, ENTRY_HEAD, ENTRY_LARGE, ENTRY_SIZE_MAX


class Entry(NamedTuple):
    """A value, and what else is known of its key."""

    value: bytes
    check: int  # XXH64 of the value, seeded with the XXH64 of the key, and mixed with the following fields
    deadline: int  # ms, 0: none
    form: int  # how Redis would have stored the value (FORM_SET and so on)
    version: int  # `Shared.stamp` when it last changed


def _mixed(deadline: int, form: int, version: int) -> int:
    return ((version << 2 | form) * 0x9E3779B185EBCA87 + deadline * 0xC2B2AE3D27D4EB4F) % (1 << 64)


def sealed(value: bytes, digest: int, deadline: int, form: int, version: int) -> Entry:
    """Return the entry with these fields and its check; `digest` is that of the value."""
    return Entry(value, digest ^ _mixed(deadline, form, version), deadline, form, version)


def entry_digest(entry: Entry) -> int:
    """Return the digest of the value, as stored. It is wrong if any field is corrupt."""
    return entry.check ^ _mixed(*entry[2:])


def entry_sum(entry: Entry) -> int:
    """Return what this entry adds to the state checksum."""
    if not entry.deadline:
        return entry_digest(entry)
    return xxh64_intdigest(entry.deadline.to_bytes(8, "little"), entry_digest(entry))


def entry_memory(key: bytes, entry: Entry) -> int:
    """Return the bytes of memory that the compiled core needs for this entry."""
    size = len(key) + len(entry.value)
    fields = (entry.deadline > 0 or size >= ENTRY_LARGE) + 2 * (len(key) > ENTRY_SIZE_MAX)
    return -(-(ENTRY_HEAD + ENTRY_FIELD * fields + size + BLOCK_HEAD) // BLOCK_STEP) * BLOCK_STEP


class Fault(NamedTuple):
    """The first fault that was found."""

    what: int  # FAULT_VALUE and so on
    store: object  # where; None: no single database
    key: bytes
    value: bytes  # up to CHECKED_BYTES of it
    bit: int  # the one that has changed, as `changed_bit` returns it


def changed_bit(data: bytes, seed: int, checksum: int) -> int:
    """Return which bit has changed since `data` had this checksum, -1: not a single one, or the data is too long.

    Bits after the end of the data are those of the checksum itself.
    """
    difference = xxh64_intdigest(data, seed) ^ checksum
    if difference.bit_count() == 1:
        return 8 * len(data) + difference.bit_length() - 1
    tried = bytearray(data)
    for bit in range(8 * len(data) if len(data) <= CHECKED_BYTES else 0):
        tried[bit >> 3] ^= 1 << (bit & 7)
        if xxh64_intdigest(tried, seed) == checksum:
            return bit
        tried[bit >> 3] ^= 1 << (bit & 7)
    return -1
