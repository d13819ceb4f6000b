"""The patterns that have subscribers, indexed by their literal parts: a message meets few others.

They are indexed by their literal beginning and end, and then by the rarest literal part between those. A message looks
up each part of its channel that has the length of such a middle, unless testing the patterns costs less.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from ...codec.glob import Glob, pattern_work

LITERAL_BYTES_MAX = 64  # of a part in the index
SEARCHED_BYTES_MAX = 256  # of a name in which a Sieve looks for a middle, since nothing counts that work
WINDOWS_MAX = 8192  # parts of one channel that are looked up as middles
WINDOWS_EACH = 16  # so many of these cost less than the test of a pattern

# In the unit of `work_max`, which is about a nanosecond:
LOOKUP_WORK = 256  # of one look into the index, or at a pattern in it
WINDOW_WORK = 64  # of one look for a middle
TEST_WORK = 1024  # of a pattern that the index does not decide
COMPARISON_WORK = 128  # more for each comparison of such a test
READ_WORK = 512  # more for each byte of a pattern when it is first needed

_LITERAL = re.compile(rb"[^*?[\]\\]{0,%d}" % LITERAL_BYTES_MAX)
_WILD = re.compile(rb"[*?]|\\.?|\[\^?(?:\\.|[^]]-.|[^]])*]?", re.DOTALL)  # an escape or a class, as `Glob` reads them


def matches(glob: Glob, size: int, name: bytes) -> bool:
    """Return whether a name matches a pattern of that size; False if that takes too long to find out."""
    glob.work = pattern_work(size, len(name))
    return glob.matches(name) and glob.work >= 0


def _literal(text: bytes) -> bytes:
    found = _LITERAL.match(text)
    assert found is not None
    return found[0]


def _ends(pattern: bytes) -> tuple[bytes, bytes]:
    """Return bytes with which each name that matches begins, and bytes with which it ends."""
    closed = pattern.rfind(b"]")
    may_end_in_class = pattern.rfind(b"[") > closed or closed > 0 and pattern[closed - 1] in b"\\-"
    return _literal(pattern), b"" if may_end_in_class else _literal(pattern[::-1])[::-1]


def _middles(pattern: bytes) -> list[bytes]:
    """Return the literal parts between the two ends. Each name that matches has all of them."""
    return [part[:LITERAL_BYTES_MAX] for part in _WILD.split(pattern)[1:-1] if part]


class Sieve:
    """The literal parts of one pattern, which rule out most of many names at a small part of a Glob's cost."""

    def __init__(self, pattern: bytes) -> None:
        self._prefix, self._suffix = _ends(pattern)
        self._middle = max(_middles(pattern), key=len, default=b"")
        self.is_exact = pattern == self._prefix + b"*" + self._suffix  # all names that pass it match
        self._least = len(pattern) - 1 if self.is_exact else 0  # or else the ends overlap

    def sift(self, names: Iterable[bytes]) -> list[bytes]:
        """Return some of the names, among which are all that match."""
        prefix, suffix, middle, least = self._prefix, self._suffix, self._middle, self._least
        with_ends = [name for name in names if name.startswith(prefix) and name.endswith(suffix) and len(name) >= least]
        return [name for name in with_ends if len(name) > SEARCHED_BYTES_MAX or middle in name] if middle else with_ends


def _count_down(lengths: dict[int, int], length: int) -> None:
    lengths[length] -= 1
    if not lengths[length]:
        del lengths[length]


@dataclass(slots=True)
class Pattern:
    """A pattern in the index."""

    text: bytes
    is_plain: bool  # it has only a star between its two ends
    glob: Glob | None = None
    compiled: object = None  # the same, for patterns.pxi


@dataclass(slots=True)
class _Group:
    """The patterns with one beginning and one end."""

    bare: dict[bytes, Pattern] = field(default_factory=dict)  # those without a middle
    by_middle: dict[bytes, dict[bytes, Pattern]] = field(default_factory=dict)  # the others, each under one middle
    lengths: dict[int, int] = field(default_factory=dict)  # how many middles have each

    def add(self, pattern: Pattern) -> None:
        if not (middles := _middles(pattern.text)):
            self.bare[pattern.text] = pattern
            return
        middle = min(middles, key=lambda each: (len(self.by_middle.get(each, ())), -len(each)))  # the rarest
        self.lengths[len(middle)] = self.lengths.get(len(middle), 0) + (middle not in self.by_middle)
        self.by_middle.setdefault(middle, {})[pattern.text] = pattern

    def remove(self, text: bytes) -> None:
        self.bare.pop(text, None)
        for middle in _middles(text):
            if self.by_middle.get(middle, {}).pop(text, None) and not self.by_middle[middle]:
                del self.by_middle[middle]
                _count_down(self.lengths, len(middle))


@dataclass(slots=True)
class _Branch:
    """The patterns with one beginning."""

    by_suffix: dict[bytes, _Group] = field(default_factory=dict)
    lengths: Counter[int] = field(default_factory=Counter)  # of these


class Patterns:
    """A set of patterns."""

    def __init__(self) -> None:
        self.by_prefix: dict[bytes, _Branch] = {}
        self.lengths: Counter[int] = Counter()  # of these
        self.work = 0  # for all matches so far

    def add(self, pattern: bytes) -> None:
        prefix, suffix = _ends(pattern)
        if (branch := self.by_prefix.get(prefix)) is None:
            branch = self.by_prefix[prefix] = _Branch()
            self.lengths[len(prefix)] += 1
        branch.lengths[len(suffix)] += suffix not in branch.by_suffix
        branch.by_suffix.setdefault(suffix, _Group()).add(Pattern(pattern, pattern == prefix + b"*" + suffix))

    def remove(self, pattern: bytes) -> None:
        prefix, suffix = _ends(pattern)
        branch = self.by_prefix[prefix]
        (group := branch.by_suffix[suffix]).remove(pattern)
        if not group.bare and not group.by_middle:
            del branch.by_suffix[suffix]
            _count_down(branch.lengths, len(suffix))
        if not branch.by_suffix:
            del self.by_prefix[prefix]
            _count_down(self.lengths, len(prefix))

    def candidates(self, channel: bytes) -> Iterator[Iterable[Pattern]]:
        """Yield, in parts, some patterns among which are all that match a channel. The set may not change meanwhile."""
        size, left = len(channel), WINDOWS_MAX
        for group in self._groups(channel):
            yield group.bare.values()
            middles: Iterable[bytes] = group.by_middle
            if (windows := size * len(group.lengths)) <= min(left, WINDOWS_EACH * len(group.by_middle)):
                left -= windows
                self.work += WINDOW_WORK * windows
                parts = (channel[at : at + length] for length in group.lengths for at in range(size - length + 1))
                middles = dict.fromkeys(filter(group.by_middle.__contains__, parts))
            for middle in middles:
                yield group.by_middle[middle].values()

    def _groups(self, channel: bytes) -> Iterator[_Group]:
        # Yields those whose two ends fit.
        size = len(channel)
        self.work += LOOKUP_WORK * len(self.lengths)
        for first in self.lengths:
            if first <= size and (branch := self.by_prefix.get(channel[:first])) is not None:
                self.work += LOOKUP_WORK * len(branch.lengths)
                for last in branch.lengths:
                    if last <= size and (group := branch.by_suffix.get(channel[size - last :])) is not None:
                        yield group

    def test(self, pattern: Pattern, channel: bytes) -> bool:
        """Return whether a channel matches one of its candidates."""
        size = len(pattern.text)
        self.work += LOOKUP_WORK
        if pattern.is_plain:
            return len(channel) >= size - 1  # or else the ends overlap
        if pattern.glob is None:
            pattern.glob = Glob(pattern.text)
            self.work += READ_WORK * size
        is_match = matches(pattern.glob, size, channel)
        self.work += TEST_WORK + COMPARISON_WORK * (pattern_work(size, len(channel)) - pattern.glob.work)
        return is_match

    def matching(self, channel: bytes, work_max: int) -> list[bytes]:
        """Return the patterns that a channel matches, as far as that much work finds them."""
        found: list[bytes] = []
        most = self.work + work_max
        for group in self.candidates(channel):
            for pattern in group:
                if self.work >= most:
                    return found
                if self.test(pattern, channel):
                    found.append(pattern.text)
        return found
