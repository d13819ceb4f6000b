"""The arguments of a request besides its keys, as an operation of WORDS has them in the value of its first item.

That value is empty without words. Otherwise it has their number, where each one ends (4 bytes each), and their bytes.
"""

import struct
from collections.abc import Sequence
from itertools import accumulate, pairwise


def pack_words(words: Sequence[bytes]) -> bytes:
    """Return the value with these words."""
    if not words:
        return b""
    return struct.pack(f"<{1 + len(words)}I", len(words), *accumulate(map(len, words))) + b"".join(words)


def unpack_words(value: bytes) -> list[bytes]:
    """Return the words in a value. Raise ValueError if `pack_words` can't have made it."""
    if not value:
        return []
    count = int.from_bytes(value[:4], "little")
    start = 4 + 4 * count
    if not count or start > len(value):
        raise ValueError("the number of words is wrong")
    ends = (0, *struct.unpack_from(f"<{count}I", value, 4))
    if start + ends[-1] != len(value) or any(before > end for before, end in pairwise(ends)):
        raise ValueError("the lengths of the words are wrong")
    return [value[start + before : start + end] for before, end in pairwise(ends)]
