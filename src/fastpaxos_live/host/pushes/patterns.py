"""The patterns that have subscribers, indexed by their literal beginnings: a message meets few others."""

import re
from collections import Counter

from ...codec.glob import Glob, pattern_work

PREFIX_BYTES_MAX = 64
TEST_WORK = 4096  # of one pattern against one channel, in the unit of `work_max`
_LITERAL = re.compile(rb"[^*?[\\]{0,%d}" % PREFIX_BYTES_MAX)


def matches(glob: Glob, size: int, name: bytes) -> bool:
    """Return whether a name matches a pattern of that size; False if that takes too long to find out."""
    glob.work = pattern_work(size, len(name))
    return glob.matches(name) and glob.work >= 0


def _prefix(pattern: bytes) -> bytes:
    found = _LITERAL.match(pattern)
    assert found is not None
    return found[0]


class Patterns:
    """A set of patterns."""

    def __init__(self) -> None:
        self._by_prefix: dict[bytes, dict[bytes, Glob | None]] = {}  # a pattern is read when it is first needed
        self._lengths: Counter[int] = Counter()  # of these prefixes
        self.work = 0  # for all matches so far

    def add(self, pattern: bytes) -> None:
        prefix = _prefix(pattern)
        self._lengths[len(prefix)] += prefix not in self._by_prefix
        self._by_prefix.setdefault(prefix, {})[pattern] = None

    def remove(self, pattern: bytes) -> None:
        prefix = _prefix(pattern)
        del self._by_prefix[prefix][pattern]
        if not self._by_prefix[prefix]:
            del self._by_prefix[prefix]
            self._lengths -= Counter([len(prefix)])

    def matching(self, channel: bytes) -> list[bytes]:
        found = []
        for length in self._lengths:
            if length > len(channel) or (patterns := self._by_prefix.get(channel[:length])) is None:
                continue
            self.work += TEST_WORK * len(patterns)
            for pattern, glob in patterns.items():
                if len(pattern) == length + 1 and pattern.endswith(b"*"):
                    found.append(pattern)
                    continue
                if glob is None:
                    glob = patterns[pattern] = Glob(pattern)
                if matches(glob, len(pattern), channel):
                    found.append(pattern)
        return found
