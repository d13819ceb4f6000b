"""It takes the kernel about 0.1 s to take back a gigabyte, so clients that close together must not fill one turn."""

import ctypes
from pathlib import Path

import pytest
from tests.core.store.test_block import PLAIN_ALLOCATOR
from tests.kit.solo import Solo

from fastpaxos_live.testing import request

MIB = 1 << 20
CLIENTS, REPLY_MIB = range(2, 18), 30

pytestmark = [pytest.mark.long, PLAIN_ALLOCATOR]


def resident_mib():
    return int(Path("/proc/self/status").read_text().partition("RssAnon:")[2].split()[0]) >> 10


def ask_all(solo):
    for client in CLIENTS:
        solo.open(client)
        solo.replica.feed_client(client, request(b"MGET", *[b"k"] * REPLY_MIB))


@pytest.fixture
def closed():
    """Return a replica whose clients have closed since its last turn, and the memory that it took before."""
    solo = Solo("cython", clients_bytes_max=1 << 32)
    assert solo.send(request(b"SET", b"k", b"v" * MIB)) == b"+OK\r\n"
    ctypes.CDLL(None).malloc_trim(0)  # or the replies would fill the pages that earlier tests have freed
    empty = resident_mib()
    ask_all(solo)
    for _ in 2 * [*CLIENTS]:
        solo.turn()
    full = resident_mib()
    assert full - empty > 400
    for client in CLIENTS:
        solo.replica.close_client(client)
    return solo, full


def test_their_memory_is_returned_in_steps(closed):
    solo, full = closed
    sizes = [full, resident_mib()]
    for _ in range(8):
        solo.turn()
        sizes.append(resident_mib())
    assert max(map(int.__sub__, sizes, sizes[1:])) < 170 and full - sizes[-1] > 400


def test_new_clients_need_no_memory_besides_it(closed):
    solo, full = closed
    for _ in range(3):
        ask_all(solo)
        assert resident_mib() < full + 100
        for client in CLIENTS:
            solo.replica.close_client(client)
