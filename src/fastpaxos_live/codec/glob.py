"""Redis's patterns for names: * ? [a-z] [^a] and a backslash.

The part before the first star must begin the name, and the part after the last one must end it. Each part in between is
searched from left to right, and its first place is as good as any later one. Many stars take no longer than one.
Only a long part that often matches almost can take long: the comparisons are counted, and have a bound.
"""

from itertools import groupby
from math import inf

from ..spec.limits import PATTERN_BYTES_MAX, PATTERN_STARS_MAX, PATTERN_WORK_EACH, PATTERN_WORK_LEAST, PATTERN_WORK_MAX

ANY = (1 << 256) - 1  # an element is a set of bytes, with a bit for each
STAR = -1  # no element: any bytes may be here

_BYTES = [1 << byte for byte in range(256)]


class PatternTooLong(Exception):
    """A pattern of more than PATTERN_BYTES_MAX bytes."""


def pattern_work(size: int, names: int) -> int:
    """Return how many comparisons a pattern of that size may take for names with that number of bytes in all."""
    return min(PATTERN_WORK_LEAST + PATTERN_WORK_EACH * (size + names), PATTERN_WORK_MAX)


class Glob:
    """A pattern."""

    def __init__(self, pattern: bytes) -> None:
        """Read a pattern. Raises PatternTooLong."""
        if len(pattern) > PATTERN_BYTES_MAX:
            raise PatternTooLong
        elements = _elements(pattern)
        stars = [at for at, element in enumerate(elements) if element == STAR]
        self.work = PATTERN_WORK_MAX  # comparisons left; below 0 there were too many, and no result counts
        self._elements = elements
        self._least: float = len(elements) - len(stars)  # bytes of the shortest name that matches
        if len(stars) - (elements[-1:] == [STAR]) > PATTERN_STARS_MAX:
            self._least = inf
        self._last = stars[-1] + 1 if stars else 0  # the part that ends the name begins here
        self._nothing = pattern in (b"", b"*")  # an empty name matches

    def matches(self, name: bytes) -> bool:
        """Return whether a name matches."""
        if not name:
            return self._nothing
        elements, last = self._elements, self._last
        end = len(name) - (len(elements) - last)
        if len(name) < self._least or not last and end:
            return False
        for i in range(last, len(elements)):
            self.work -= 1
            if not elements[i] >> name[end + i - last] & 1:
                return False
        i = at = 0
        first = begin = 0  # the part in progress: its first element (0: no star came yet), and its place in the name
        while i < last - 1:
            if elements[i] == STAR:
                i += 1
                first, begin = i, at
                continue
            if at == end or self.work < 0:
                return False
            self.work -= 1
            if elements[i] >> name[at] & 1:
                i += 1
                at += 1
            elif first:
                begin += 1
                i, at = first, begin
            else:
                return False
        return True


def _elements(pattern: bytes) -> list[int]:
    """Return the set of bytes that each element takes, and a STAR for each row of stars."""
    elements: list[int] = []
    at = 0
    while at < len(pattern):
        byte = pattern[at]
        at += 1
        if byte == ord("*"):
            elements.append(STAR)
        elif byte == ord("?"):
            elements.append(ANY)
        elif byte == ord("["):
            at, members = _class(pattern, at)
            elements.append(members)
        else:
            at += byte == ord("\\") and at < len(pattern)
            elements.append(_BYTES[pattern[at - 1]])
    return [element for kind, row in groupby(elements) for element in ([STAR] if kind == STAR else row)]


def _class(pattern: bytes, at: int) -> tuple[int, int]:
    # Reads the class whose opening bracket lies just before `at`. The end of the pattern closes it, too. A range takes
    # any byte after its dash, also a bracket, and may run backwards.
    negated = pattern[at : at + 1] == b"^"
    at += negated
    members = 0
    while at < len(pattern) and pattern[at : at + 1] != b"]":
        if pattern[at : at + 1] == b"\\" and at + 1 < len(pattern):
            at += 1
            members |= 1 << pattern[at]
        elif pattern[at + 1 : at + 2] == b"-" and at + 2 < len(pattern):
            members |= _range(pattern[at], pattern[at + 2])
            at += 2
        else:
            members |= 1 << pattern[at]
        at += 1
    return at + 1, members ^ ANY if negated else members


def _range(first: int, last: int) -> int:
    # As in Redis on an x86 processor, a byte is a signed number.
    low, high = sorted((first ^ 0x80, last ^ 0x80))
    return sum(1 << (byte ^ 0x80) for byte in range(low, high + 1))
