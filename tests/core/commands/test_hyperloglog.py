"""The short ways of the compiled core through a HyperLogLog give the same as a pass over all registers."""

from random import Random

import pytest
from tests.kit.solo import Solo
from tests.redis_server.types.hyperloglog import CORRUPT, HEAD

from fastpaxos_live.testing import request

ONES = HEAD + b"\x83\x83\x81\x00\x83\x80\x87\x87\x84\x00\x87\x01" * 100 + (0x4000 + 16384 - 3200 - 1).to_bytes(2)
DIVIDED_OTHERWISE = [HEAD + b"\x80\x80\x7f\xfd", HEAD + b"\x00\x7f\xfe", HEAD + b"\x40\x00\x80\x7f\xfd"]
# The same at each place of a block, which a search takes at once.
DIVIDED_OTHERWISE += [
    HEAD + b"\x87" * before + runs + b"\x87" * 40 + (0x4000 + 16384 - 4 * (before + 40) - 2 - 1).to_bytes(2)
    for before in range(18)
    for runs in (b"\x80\x80", b"\x00\x00")
]


@pytest.mark.parametrize(
    ("value", "count"), [(b"", 2000), (ONES, 1200), *((value, 3) for value in DIVIDED_OTHERWISE + CORRUPT)],
    ids=lambda value: str(value)[-12:])
def test_one_element_changes_a_sparse_value_as_two_equal_ones_do(fresh_seed, value, count):
    solo, random, replies = Solo("cython"), Random(fresh_seed), []
    elements = [random.randbytes(6) for _ in range(count)]
    for key, times in ((b"once", 1), (b"twice", 2)):
        steps = [request(b"SET", key, value)] * bool(value)
        steps += [request(b"PFADD", key, *[element] * times) + request(b"DIGEST", key) for element in elements]
        replies.append([solo.send(b"".join(steps[at : at + 50])) for at in range(0, len(steps), 50)])
    assert replies[0] == replies[1]
    assert (b"-" in b"".join(replies[0])) == (value in CORRUPT)


def test_a_count_is_known_only_for_as_long_as_the_value_stays():
    solo, counts = Solo("cython"), []
    for change in ("PFADD p a", "PFADD p b", "PFDEBUG TODENSE p", "PFADD p c", "SETRANGE p 100 AAA", "DEL p"):
        solo.ask(change)
        counts.append(solo.ask("PFCOUNT p none"))
        assert solo.ask("PFCOUNT p") == solo.ask("PFCOUNT p") == counts[-1]
    assert [int(count[1:]) for count in counts] == [1, 2, 2, 3, 7, 0]
