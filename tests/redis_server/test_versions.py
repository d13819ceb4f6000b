"""A key has another version after a write if and only if Redis's WATCH notices that write."""

import time
from random import Random

import pytest
from tests.core.store.probes import PROBES
from tests.redis_server.resp_requests import KEYS, Sensible
from tests.redis_server.witness import Redis

from fastpaxos_live.spec.errors import ERR_LCS
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 1 << 20


def is_judged(args: list[bytes]) -> bool:
    # With several steps BITFIELD may restore the value, or fail after it has made a key.
    return args[0].upper() != b"BITFIELD" or len(args) < 7


@PROBES
@pytest.mark.parametrize("writes", [1000, pytest.param(2500, marks=pytest.mark.long)])
def test_versions(make, port: int, writes: int) -> None:
    random = Random(6)
    writer, watcher = Redis(port), Redis(port)
    assert writer.ask(b"FLUSHALL") == b"+OK\r\n"
    probe = make(1, VALUE_BYTES_MAX, 2)
    requests = Sensible(random, int(time.time() * 1000))
    seen = set()
    for _ in range(writes):
        key, args = random.choice(KEYS), requests.args()
        if args[0].upper() == b"SELECT":
            continue  # the watched keys are those of database 0
        assert watcher.ask(b"WATCH", key) == b"+OK\r\n"
        before = probe.version(key)
        reply = probe.feed(request(*args), int(time.time() * 1000))
        writer.ask(*args)
        changed = probe.version(key) != before
        assert watcher.ask(b"MULTI") == b"+OK\r\n"
        noticed = watcher.ask(b"EXEC") == b"*-1\r\n"
        if is_judged(args) and not reply.startswith(ERR_LCS[:-2]):
            assert changed == noticed, (key, args)
            seen.add((args[0], changed))
    assert len([name for name, changed in seen if changed]) > 20
    writer.close()
    watcher.close()
