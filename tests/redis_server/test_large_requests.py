"""Scripts and transactions on large collections and long values: a cell refuses none that Redis runs in 0.3 s."""

from time import monotonic

import pytest
from tests.redis_server.witness import Redis

from fastpaxos_live.spec.operations import PARTS_MAX
from fastpaxos_live.testing import Cell, request

QUICK_S = 0.3
MEMBERS = 100_000
# {i} is the number of the repetition. One member of each collection has 600 kB, and there are 40 strings of 1 MiB.
COMMANDS = """
    LREM list 1 m{i} | LPOP list | LRANGE list 0 124 | LINDEX list {i} | LPOS list m{i} | LTRIM list 1 -1 |
    RPOPLPUSH list other | LSET list {i} x | LINSERT list BEFORE m{i} x | HGET hash m{i} | HDEL hash m{i} |
    HSET hash n{i} v | HINCRBY hash n 1 | HLEN hash | SISMEMBER set m{i} | SREM set m{i} | SMOVE set few m{i} |
    SINTERCARD 2 set few | SDIFFSTORE made few set | ZRANGE zset 0 99 | ZREM zset m{i} | ZINCRBY zset 1 m{i} |
    ZPOPMIN zset 10 | ZREMRANGEBYRANK zset 0 9 | ZRANGEBYSCORE zset {i} +inf LIMIT 0 10 | ZCOUNT zset 0 {i} |
    ZRANK zset m{i} | ZUNIONSTORE made 1 few | XRANGE stream 1-{i} + COUNT 5 | XDEL stream 1-{i} |
    XADD stream 2-{i} f v | SETBIT long1 {i} 1 | GETRANGE long2 {i} {i} | STRLEN long3 | APPEND long4 x |
    BITCOUNT long5 | COPY long6 copy REPLACE | EXPIRE long7 1000{i} | DEL long{i} | SET long{i} v | EXISTS long{i}
""".split("|")
FILL = b"""
    redis.call('FLUSHALL') redis.call('SADD', 'few', 'a', 'm5')
    for i = 1, 40 do redis.call('SETRANGE', 'long' .. i, 2^20, 'x') end
    for i = 1, ARGV[1] do
        local m = i == tonumber(ARGV[1]) - 1 and ('x'):rep(6e5) or 'm' .. i
        if ARGV[2] == 'list' then redis.call('RPUSH', 'list', m)
        elseif ARGV[2] == 'hash' then redis.call('HSET', 'hash', m, i)
        elseif ARGV[2] == 'set' then redis.call('SADD', 'set', m)
        elseif ARGV[2] == 'zset' then redis.call('ZADD', 'zset', i, m)
        elseif ARGV[2] == 'stream' then redis.call('XADD', 'stream', '1-' .. i, 'f', m) end
    end"""
STATED = (b"the writes of a request may have", b"the reply to a request may have")


@pytest.fixture(scope="module")
def ours(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1) as cell:
        connection = Redis(cell.ports[cell.wait_ready()])
        connection._socket.settimeout(60)
        yield connection


def run(server, command, count, as_script):
    """Return the reply to that many repetitions on fresh data, and their seconds."""
    words = command.split()
    kind = next((word for word in words if word in ("list", "hash", "set", "zset", "stream")), "")
    assert server.ask(b"EVAL", FILL, b"0", b"%d" % (MEMBERS if kind else 0), kind.encode()) == b"$-1\r\n"
    if as_script:
        call = ", ".join(f"'{word}'".replace("{i}", "' .. i .. '") for word in words)
        last = b"EVAL", f"local r for i = 1, {count} do r = redis.pcall({call}) end return r".encode(), b"0"
    else:
        server.send(b"MULTI\r\n" + "".join(command.format(i=i + 1) + "\r\n" for i in range(count)).encode())
        assert {server.line() for _ in range(count + 1)} == {b"+OK\r\n", b"+QUEUED\r\n"}
        last = (b"EXEC",)
    began = monotonic()
    server.send(request(*last))
    server._stream.peek(1)
    seconds = monotonic() - began
    return server.reply(), seconds


@pytest.mark.long(only=10)
@pytest.mark.timed
@pytest.mark.parametrize("as_script", [True, False], ids=["script", "transaction"])
@pytest.mark.parametrize("command", [command.strip() for command in COMMANDS])
def test_what_redis_runs_quickly_is_not_refused(redis, ours, command, as_script):
    # COPY verifies its source, and needs most of the budget. A noisy moment can then decide, but not three.
    assert any(agree(redis, ours, command, as_script) for _ in range(3))


def agree(redis, ours, command, as_script):
    redis._socket.settimeout(60)
    count = min(int(500 * QUICK_S / run(redis, command, 500, as_script)[1]), 1_000_000 if as_script else PARTS_MAX)
    while (theirs := run(redis, command, count, as_script))[1] > QUICK_S:
        count = int(count * 0.9 * QUICK_S / theirs[1])
    reply, seconds = run(ours, command, count, as_script)
    print(f"{count} {command}, as a script: {as_script}: {seconds:.2f} s, Redis {theirs[1]:.2f} s")
    if seconds > 2 and b"busy_ms_max" in reply[:200]:
        return False
    assert any(limit in reply[:100] for limit in STATED) or reply[:200] == theirs[0][:200] and reply == theirs[0]
    return True
