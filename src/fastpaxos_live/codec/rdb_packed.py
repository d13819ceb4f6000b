"""The strings in which Redis packs the elements of a small collection: listpacks, ziplists and intsets.

An element is a text or a number. Only the fields that lead forward are checked, since nothing walks backwards here.
"""

from collections.abc import Iterable, Iterator

Element = bytes | int

PACKED_END = 0xFF
LISTPACK_HEAD = 6  # bytes: its size, and the number of its elements
LISTPACK_COUNT_MAX = 0xFFFF  # stands for any higher number, too
ZIPLIST_HEAD = 10
INTSET_HEAD = 8  # the bytes of each number, and their count

_LISTPACK_NUMBERS = {0xF1: 2, 0xF2: 3, 0xF3: 4, 0xF4: 8}  # bytes, by the first one
_ZIPLIST_NUMBERS = {0xFE: 1, 0xC0: 2, 0xF0: 3, 0xD0: 4, 0xE0: 8}


class Malformed(ValueError):
    """Data that no Redis writes; the text says why."""


def text_of(element: Element) -> bytes:
    """Return an element as a client sees it."""
    return element if isinstance(element, bytes) else b"%d" % element


def _end_of(data: bytes, head: int) -> int:
    if len(data) <= head or int.from_bytes(data[:4], "little") != len(data) or data[-1] != PACKED_END:
        raise Malformed("a packed collection does not have the size that it states")
    return len(data) - 1


def of_listpack(data: bytes) -> Iterator[Element]:
    """Yield the elements of a listpack. Raises Malformed."""
    at, end = LISTPACK_HEAD, _end_of(data, LISTPACK_HEAD)
    element: Element
    while at < end:
        first = data[at]
        if first < 0x80:
            size, element = 1, first
        elif first < 0xC0:
            size = 1 + (first & 63)
            element = data[at + 1 : at + size]
        elif first < 0xE0:
            size, element = 2, ((first & 31) << 8 | data[at + 1]) - (first & 16) * 512
        elif first < 0xF0:
            size = 2 + ((first & 15) << 8 | data[at + 1])
            element = data[at + 2 : at + size]
        elif first == 0xF0:
            size = 5 + int.from_bytes(data[at + 1 : at + 5], "little")
            element = data[at + 5 : at + size]
        elif first in _LISTPACK_NUMBERS:
            size = 1 + _LISTPACK_NUMBERS[first]
            element = int.from_bytes(data[at + 1 : at + size], "little", signed=True)
        else:
            raise Malformed("a listpack has an unknown encoding")
        at += size
        # The size follows, in groups of 7 bits. For some sizes, some releases begin with a group of zeros.
        at += (size.bit_length() + 6) // 7 + (at < end and not data[at])
        if at > end:
            raise Malformed("an element exceeds its listpack")
        yield element


def of_ziplist(data: bytes) -> Iterator[Element]:
    """Yield the elements of a ziplist. Raises Malformed."""
    at, end = ZIPLIST_HEAD, _end_of(data, ZIPLIST_HEAD)
    element: Element
    while at < end:
        at += 5 if data[at] == 0xFE else 1  # the size of the element before
        first = data[at] if at < end else PACKED_END
        if first <= 0x80:
            head = (1, 2, 5)[first >> 6]
            size = head + int.from_bytes(bytes([first & 63]) + data[at + 1 : at + head], "big")
            element = data[at + head : at + size]
        elif first in _ZIPLIST_NUMBERS:
            size = 1 + _ZIPLIST_NUMBERS[first]
            element = int.from_bytes(data[at + 1 : at + size], "little", signed=True)
        elif 0xF1 <= first <= 0xFD:
            size, element = 1, first - 0xF1
        else:
            raise Malformed("a ziplist has an unknown encoding")
        at += size
        if at > end:
            raise Malformed("an element exceeds its ziplist")
        yield element


def of_intset(data: bytes) -> Iterator[Element]:
    """Yield the numbers of an intset. Raises Malformed."""
    width, count = int.from_bytes(data[:4], "little"), int.from_bytes(data[4:INTSET_HEAD], "little")
    if width not in (2, 4, 8) or len(data) != INTSET_HEAD + width * count:
        raise Malformed("an intset does not have the size that it states")
    for at in range(INTSET_HEAD, len(data), width):
        yield int.from_bytes(data[at : at + width], "little", signed=True)


def listpack(elements: Iterable[Element]) -> bytes:
    """Return the listpack of texts, and of numbers with 64 bits and a sign."""
    parts = [_packed(element) for element in elements]
    size, count = LISTPACK_HEAD + sum(map(len, parts)) + 1, min(len(parts), LISTPACK_COUNT_MAX)
    return b"".join([size.to_bytes(4, "little"), count.to_bytes(2, "little"), *parts, bytes([PACKED_END])])


def _packed(element: Element) -> bytes:
    if isinstance(element, int):
        if 0 <= element < 0x80:
            return bytes([element, 1])
        first = 0xF1 if -(1 << 15) <= element < 1 << 15 else 0xF4
        data = bytes([first]) + element.to_bytes(_LISTPACK_NUMBERS[first], "little", signed=True)
    elif len(element) < 1 << 6:
        data = bytes([0x80 | len(element)]) + element
    elif len(element) < 1 << 12:
        data = (0xE000 | len(element)).to_bytes(2, "big") + element
    else:
        data = b"\xf0" + len(element).to_bytes(4, "little") + element
    size = len(data)
    groups = 1 if size < 0x80 else ((size + 1).bit_length() + 6) // 7  # as Redis 7.0 counts them
    return data + bytes(size >> 7 * at & 0x7F | (0x80 if at < groups - 1 else 0) for at in reversed(range(groups)))
