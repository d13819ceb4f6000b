"""A huge write is refused if its copies don't fit into the container."""

from tests.kit.solo import Solo

from fastpaxos_live.spec.errors import ERR_HUGE
from fastpaxos_live.testing import request

MIB = 1 << 20
FILL = b"local v = string.rep('x', 2^18) for i = 1, tonumber(ARGV[1]) do redis.pcall('set', 'k' .. i, v) end return 1"


def test_only_what_needs_too_many_copies_is_refused(core):
    solo = Solo(core)
    solo.replica.limit_used(solo.replica.memory()["used"] + 7 * MIB)
    half = request(b"SET", b"k", bytes(MIB // 2))
    for sent in (
        request(b"SET", b"k", bytes(3 * MIB)),
        request(b"EVAL", b"return redis.call('set', 'k', ARGV[1])", b"0", bytes(MIB)),
        request(b"EVAL", FILL, b"0", b"12"),
        request(b"MULTI") + 6 * half + request(b"EXEC"),
    ):
        assert solo.send(sent).endswith(ERR_HUGE) and solo.ask("DBSIZE") == b":0\r\n"
    assert solo.replica.memory()["refused"] == 4
    assert solo.send(request(b"SET", b"k", bytes(MIB))) == b"+OK\r\n"
    solo.replica.limit_used(0)
    assert solo.send(half) == b"+OK\r\n"
    assert solo.send(request(b"DEL", b"k", bytes(3 * MIB))) == b":1\r\n"
