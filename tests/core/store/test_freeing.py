"""A write that removes many values of some pages each leaves the return of their memory to later turns."""

import pytest
from tests.compat.redis_server.resp_requests import request
from tests.core.store.test_block import MIB, PLAIN_ALLOCATOR
from tests.kit.allocator import in_use

from fastpaxos_live import _probe

VALUE = bytes(255 << 10)  # not a large block, and some pages of any size
KEYS = [b"%d" % number for number in range(64)]
REMOVALS = {"DEL": (b"DEL", *KEYS), "MSET": (b"MSET", *(word for key in KEYS for word in (key, b"short")))}


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("command", REMOVALS)
def test_memory_is_returned_in_steps(command: str) -> None:
    """Each page takes the system about as long as all the rest of a DEL, and the cost of a request has none of them."""
    probe = _probe.Probe(3, MIB, 2)
    before = in_use()
    probe.put(KEYS, VALUE)
    levels = [in_use()]
    assert probe.feed(request(*REMOVALS[command]), 1) in (b":64\r\n", b"+OK\r\n")
    levels.append(in_use())
    while probe.tidy():
        levels.append(in_use())
    levels.append(in_use())
    assert max(first - second for first, second in zip(levels, levels[1:], strict=False)) < 5 * MIB
    assert levels[-1] < before + MIB
