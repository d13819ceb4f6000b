"""Look-ups of a long member don't make the compiled core hash it again and again."""

import pytest

from fastpaxos_live._core import ForestProbe, Probe
from fastpaxos_live.spec.collections import TYPE_LIST
from fastpaxos_live.spec.limits import LARGE_VALUE_BYTES_MAX
from fastpaxos_live.testing import request

LONG = b"x" * (1 << 20)
N = 200


def stream() -> Probe:
    probe = Probe(1, 8 << 20, 2)
    probe.set_level(2)
    probe.feed(request(b"XADD", b"s", b"1-1", b"f", LONG) + b"XGROUP CREATE s g 0\r\n", 1)
    return probe


@pytest.mark.parametrize(
    ("requests", "times"),
    [
        (b"XCLAIM s g c 0" + b" 1-1" * N + b" FORCE JUSTID\r\n", 1),
        (b"XREAD STREAMS" + b" s" * N + b" $" * N + b"\r\n", 0),
        (b"XREAD STREAMS s $\r\n" * N, 0),
        (b"XADD s * f v\r\n", 0),
        (b"HRANDFIELD h -%d\r\n" % N, 1),
        (b"HGET h f\r\n" * 3, 3),
    ],
    ids=["xclaim", "xread", "xreads", "xadd", "hrandfield", "each command verifies what it returns"],
)
def test_a_command_hashes_a_long_value_at_most_once(requests, times):
    probe, counter = stream(), ForestProbe()
    probe.feed(request(b"HSET", b"h", b"f", LONG), 1)
    before = counter.hashed
    assert not probe.feed(requests, 1).startswith(b"-")
    assert (counter.hashed - before) // len(LONG) == times


def test_a_pass_over_long_members_hashes_a_bounded_part():
    forest = ForestProbe()
    core = forest.new(TYPE_LIST)
    for _ in range(270):
        core.insert(0, LONG)
    core, before = core.share(), forest.hashed
    assert sum(1 for _ in core.walk()) == 270
    assert (forest.hashed - before) // len(LONG) == 2 * LARGE_VALUE_BYTES_MAX // len(LONG)


def test_long_names_count_for_each_key_of_xreadgroup():
    keys = [b"s"] * 100
    asked = request(b"XREADGROUP", b"GROUP", b"g", LONG, b"STREAMS", *keys, *[b">"] * len(keys))
    probe = stream()
    before = probe.state()
    assert probe.feed(asked, 1).startswith(b"-")
    assert probe.state() == before


def test_a_key_of_the_wrong_type_does_not_hide_the_others_from_the_bound_of_xread():
    probe = stream()
    probe.feed(b"SET string v\r\n", 1)
    assert probe.bound(probe.encode(b"XREAD STREAMS s string 0 0\r\n")[1]) > len(LONG)
