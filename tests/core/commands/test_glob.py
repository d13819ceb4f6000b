"""Patterns for names, as in Redis, at a bounded cost: both cores, and the commands that Python answers."""

from collections.abc import Callable

import pytest
from tests.redis_server.witness import Reader

from fastpaxos_live import _core
from fastpaxos_live.codec.glob import Glob, PatternTooLong
from fastpaxos_live.service.arguments import matcher
from fastpaxos_live.service.reply import CommandError
from fastpaxos_live.spec.limits import NAME_PATTERN_BYTES_MAX, PATTERN_BYTES_MAX, PATTERN_STARS_MAX
from fastpaxos_live.testing import request


def reference(pattern: bytes) -> Callable[[bytes], bool]:
    return Glob(pattern).matches


def compiled(pattern: bytes) -> Callable[[bytes], bool]:
    """Do the same with the compiled core."""

    def matches(name: bytes) -> bool:
        probe = _core.Probe(1, 1 << 20, 2)
        probe.put([name], b"")
        return Reader(probe.feed(request(b"KEYS", pattern), 1)).next() == [name]

    return matches


MATCHERS = pytest.mark.parametrize("make", [reference, compiled])


@MATCHERS
@pytest.mark.parametrize(
    ("pattern", "matching", "other"),
    [
        (b"", [b""], [b"a"]),
        (b"*", [b"", b"a"], []),
        (b"**", [b"a"], [b""]),  # as in Redis
        (b"**a**", [b"a", b"bab"], [b"", b"b"]),
        (b"a?c", [b"abc"], [b"ac", b"abbc"]),
        (b"A?C", [b"AbC"], [b"abc"]),
        (b"a[b-d]", [b"ab", b"ad"], [b"ae", b"a-", b"a"]),
        (b"a[B-D]", [b"aC"], [b"ac"]),
        (b"[a-\xff]", [b"a", b"A", b"\xff"], [b"b", b"\x80"]),  # bytes are signed numbers
        (b"a[^b]", [b"ac"], [b"ab", b"a"]),
        (b"a[-b]", [b"a-", b"ab"], [b"ac"]),
        (b"a[b-]", [b"ab", b"a^"], [b"a-", b"ac"]),  # a range from b to the bracket, and then the end
        (rb"a\*", [b"a*"], [b"ab"]),
        (rb"a[\]]", [b"a]"], [b"ab"]),
        (b"a\\", [b"a\\"], [b"a"]),
        (b"a[z-a]", [b"am"], [b"a-"]),
        (b"a[]", [], [b"a", b"a]"]),
        (b"a[^]", [b"ab"], [b"a"]),
        (b"a[", [], [b"a[", b"a"]),
        (b"a[bc", [b"ab", b"ac"], [b"a[", b"ad"]),
        (b"a.c", [b"a.c"], [b"abc"]),
        (b"*ab*ab", [b"abab", b"aabbabxab"], [b"ab", b"ababx"]),
        (b"\xff?", [b"\xff\n"], [b"\xff"]),
    ],
)
def test_patterns(make, pattern, matching, other):
    matches = make(pattern)
    assert [name for name in matching if not matches(name)] == []
    assert [name for name in other if matches(name)] == []


@MATCHERS
@pytest.mark.parametrize("part", [b"*", b"*a", b"*?", b"*[a-z]", b"a*a"])
def test_many_ways_to_match_take_no_longer(make, part):
    matches = make(part * (PATTERN_STARS_MAX - 1) + b"*x")
    assert not matches(b"a" * 20_000)
    assert matches(b"a" * 20_000 + b"x")


def test_a_pattern_has_a_bound():
    assert Glob(b"*" * PATTERN_BYTES_MAX).matches(b"x")
    with pytest.raises(PatternTooLong):
        Glob(b"*" * (PATTERN_BYTES_MAX + 1))
    assert matcher(b"*" * NAME_PATTERN_BYTES_MAX)(b"x")
    with pytest.raises(CommandError):
        matcher(b"*" * (NAME_PATTERN_BYTES_MAX + 1))


def test_names_of_settings_and_commands_match_in_any_case():
    assert matcher(b"MAX[M-O]*")(b"maxmemory")
