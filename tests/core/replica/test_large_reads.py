"""A read by itself may exceed the limits of other commands, if its cost fits a third of the election timeout."""

import re
import socket

import pytest
from tests.kit.solo import WALL_MS, Solo
from tests.redis_server.witness import redis_server

from fastpaxos_live.spec.errors import ADVICE_PAGES, ERR_LONG_READ, ERR_REPLY, ERR_SKIPPED, ERR_VISITED
from fastpaxos_live.spec.operations import (
    CHANGED_MAX,
    COST_CHANGE,
    COST_REPLIED_BYTE,
    COST_VISIT,
    SCORE_VISITS,
    VISIT_BYTES,
    VISITED_MAX,
)
from fastpaxos_live.testing import HOST, request

NAME_BYTES = 7
STEP = 10_000
COUNT = VISITED_MAX + 5 * STEP


def names(first, end):
    return [b"%07d" % number for number in range(first, end)]


def cost(visits, size):
    return COST_VISIT * visits + COST_REPLIED_BYTE * (size + VISIT_BYTES * visits)


def filled(core, command, words=lambda name: (name,), count=COUNT, **settings):
    solo = Solo(core, **settings)
    for first in range(0, count, STEP):
        added = (word for name in names(first, first + STEP) for word in words(name))
        assert solo.send(request(command, b"k", *added))[:1] == b":"
    return solo


def array(items):
    return b"*%d\r\n" % len(items) + b"".join(b"$%d\r\n%s\r\n" % (len(item), item) for item in items)


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
def test_the_time_decides_for_a_read_by_itself_and_the_count_for_any_other(core):
    most = VISITED_MAX + STEP
    solo = filled(core, b"RPUSH", step_cost_max=cost(most, NAME_BYTES * most) // 2, busy_us_max=0)
    whole = array(names(0, most))
    assert solo.ask(f"LRANGE k 0 {most - 1}") == whole
    assert solo.ask(f"LRANGE k 0 {most}") == ERR_LONG_READ
    read = request(b"LRANGE", b"k", b"0", b"%d" % (most - 1))
    assert solo.send(request(b"SET", b"a", b"1") + read) == b"+OK\r\n" + whole, "also behind a write"
    assert solo.send(request(b"MULTI") + read + request(b"EXEC")).endswith(ERR_VISITED)
    logged = request(b"MULTI") + request(b"SET", b"a", b"2") + read + request(b"EXEC")
    assert solo.send(logged).endswith(ERR_VISITED), "all replicas keep such a reply if it is that of a session"
    assert solo.ask("LPOS k absent") == ERR_VISITED, "it has stopped at the limit, so its result would be wrong"


@pytest.mark.long
def test_a_sorted_set_of_a_million_names_is_read_with_the_default_settings():
    solo = filled("cython", b"ZADD", lambda name: (b"0", name))
    assert solo.ask("ZRANGEBYLEX k - +") == array(names(0, COUNT))
    most = 200_000_000 // cost(SCORE_VISITS, NAME_BYTES)
    assert solo.ask(f"ZRANGE k 0 {most - 1} WITHSCORES") == array([w for name in names(0, most) for w in (name, b"0")])
    assert solo.ask(f"ZRANGE k 0 {most} WITHSCORES") == ERR_LONG_READ
    assert solo.ask(f"ZRANDMEMBER k {COUNT}").count(b"$7") == COUNT and solo.ask("DUMP k")[:1] == b"$"
    assert solo.ask("ZINTERCARD 2 k k") == solo.ask("ZINTER 2 k k") == ERR_VISITED
    assert solo.ask("EVAL return#redis.call('zrange','k',0,-1) 0").startswith(ERR_VISITED.rstrip())
    assert solo.ask("ZRANGESTORE other k 0 -1")[:4] == b"-ERR" and solo.ask("EXISTS other") == b":0\r\n"


@pytest.mark.long
def test_a_large_set_is_read_but_not_intersected_or_popped():
    solo = filled("cython", b"SADD")
    assert sorted(solo.ask("SMEMBERS k").split()[2::2]) == names(0, COUNT)
    assert solo.ask("SINTER k k") == solo.ask(f"SPOP k {COUNT}") == ERR_VISITED


@pytest.mark.long
def test_no_reply_is_longer_than_the_limit_however_much_time_there_is():
    solo = filled("cython", b"RPUSH", lambda name: (name * 9,), step_cost_max=10**10)
    assert solo.ask("LRANGE k 0 -1") == ERR_REPLY[:-2] + ADVICE_PAGES


@pytest.mark.long
def test_the_consumers_of_a_large_group_are_listed():
    solo, count = Solo("cython"), 260_000
    solo.ask("XGROUP CREATE k g $ MKSTREAM")
    for first in range(0, count, 100):
        creations = (request(b"XGROUP", b"CREATECONSUMER", b"k", b"g", name) for name in names(first, first + 100))
        assert solo.send(b"".join(creations)) == b":1\r\n" * 100
    assert solo.ask("XINFO CONSUMERS k g").startswith(b"*%d\r\n" % count)
    assert solo.ask("XINFO STREAM k FULL") == ERR_VISITED


@pytest.mark.long
@pytest.mark.parametrize(("hidden", "fits"), [(450_000, True), (520_000, False)])
def test_fields_that_have_expired_count_for_the_time(hidden, fits):
    assert hidden > CHANGED_MAX and fits == (COST_CHANGE * hidden < 200_000_000)
    solo = filled("cython", b"HSET", lambda name: (name, b"v"), hidden)
    solo.ask("HSET k stays v")
    for first in range(0, hidden, STEP):
        solo.send(request(b"HPEXPIRE", b"k", b"100", b"FIELDS", b"%d" % STEP, *names(first, first + STEP)))
    solo.now += 101_000
    solo.replica.clock(solo.now, WALL_MS + solo.now // 1000)  # a turn would begin to remove them
    assert solo.ask("HGETALL k") == (array([b"stays", b"v"]) if fits else ERR_SKIPPED)


def _members(command, words):
    return lambda some: [(command, b"k", *(word for name in some for word in words(name)))]


def _consumers(some):
    for name in some:
        yield b"XADD", b"k", b"1-%d" % (1 + int(name)), b"f", b"v"
        yield b"XREADGROUP", b"GROUP", b"g", name, b"STREAMS", b"k", b">"


# By kind: how many members stay within the limit of other commands, what adds some, and reads of the same cost.
LIKE_REDIS = {
    "list": (VISITED_MAX, _members(b"RPUSH", lambda name: (name,)), ["LRANGE k 0 -1"]),
    "set": (VISITED_MAX, _members(b"SADD", lambda name: (name,)), ["SMEMBERS k", "SRANDMEMBER k 2000000"]),
    "hash": (
        VISITED_MAX, _members(b"HSET", lambda name: (name, b"")),
        ["HGETALL k", "HKEYS k", "HVALS k", "HRANDFIELD k 2000000"]),
    "zset": (
        VISITED_MAX, _members(b"ZADD", lambda name: (b"0", name)),
        ["ZRANGE k 0 -1", "ZREVRANGE k 0 -1", "ZRANGEBYSCORE k 0 0", "ZRANGEBYLEX k - +", "ZRANDMEMBER k 2000000"]),
    "consumers": (VISITED_MAX // 4, _consumers, ["XINFO CONSUMERS k g", "XPENDING k g"]),
    "groups": (
        VISITED_MAX // 4, lambda some: [(b"XGROUP", b"CREATE", b"k", name, b"$") for name in some], ["XINFO GROUPS k"]),
}  # fmt: skip


def _sent(redis, requests):
    """Return the bytes of the replies."""
    redis.sendall(requests + b"PING\r\n")
    replies = bytearray()
    while not replies.endswith(b"+PONG\r\n"):
        replies += redis.recv(1 << 20) or pytest.fail("Redis has closed the connection")
    return bytes(replies[:-7])


def _comparable(line, reply):
    """Return a reply without what may differ from Redis's: idle times, and the order where it has none."""
    if line.startswith(("S", "H", "ZRANDMEMBER")):
        return sorted(reply.split())
    return re.sub(rb"\$\d\r\n(idle|inactive)\r\n:-?\d+\r\n|\*[68]\r\n", b"", reply)


@pytest.mark.long
@pytest.mark.parametrize("kind", LIKE_REDIS)
def test_a_read_equals_that_of_redis_up_to_the_limit(tmp_path, kind):
    (usual, adding, reads), most = LIKE_REDIS[kind], VISITED_MAX + STEP
    budget = cost(most, NAME_BYTES * most) if usual == VISITED_MAX else 120_000_000  # the rows of streams are longer
    solo = Solo("cython", step_cost_max=budget // 2)

    def writes(first, end):
        for at in range(first, end, 250):
            yield [request(*words) for words in adding(names(at, at + 250))]

    begin = [request(*b"XGROUP CREATE k g $ MKSTREAM".split())] * (usual < VISITED_MAX)
    for some in filter(None, (begin, *writes(0, usual))):
        solo.send(b"".join(some))
    count, replies = usual, {}
    while True:
        for some in writes(count, count + STEP):
            solo.send(b"".join(some))
        if solo.ask(reads[0]) == ERR_LONG_READ:
            break
        count, replies = count + STEP, {line: solo.ask(line) for line in (*reads, *["DUMP k"] * (not begin))}
    assert count > usual and {solo.ask(line) for line in replies} == {ERR_LONG_READ}
    with redis_server(tmp_path) as port, socket.create_connection((HOST, port)) as redis:
        if payload := replies.pop("DUMP k", b""):  # Redis takes it, and then has the same members
            assert _sent(redis, request(b"RESTORE", b"k", b"0", payload.split(b"\r\n", 1)[1][:-2])) == b"+OK\r\n"
        for some in filter(None, (begin, *writes(0, count))) if begin else ():
            _sent(redis, b"".join(some))
        expected = {line: _comparable(line, _sent(redis, line.encode() + b"\r\n")) for line in replies}
        assert [line for line, reply in replies.items() if _comparable(line, reply) != expected[line]] == []


@pytest.mark.long
def test_pending_entries_are_not_searched_beyond_the_limit():
    solo = Solo("cython", step_cost_max=10**10)
    solo.ask("XGROUP CREATE k g $ MKSTREAM")
    add = b"for n = 1, ARGV[1] do redis.call('XADD', 'k', '*', 'f', 1) end "
    read = b"redis.call('XREADGROUP', 'GROUP', 'g', 'c', 'STREAMS', 'k', '>') return 1"
    for _ in range(0, COUNT, STEP):
        assert solo.send(request(b"EVAL", add + read, b"0", b"%d" % STEP)) == b":1\r\n"
    assert solo.ask("XPENDING k g").startswith(b"*4\r\n:%d\r\n" % COUNT)
    assert solo.ask("XPENDING k g IDLE 1000000 - + 1") == ERR_VISITED


@pytest.mark.parametrize(
    ("adding", "read"),
    [("SADD k {0}", "SRANDMEMBER k {}"), ("HSET k {0} v{0}", "HRANDFIELD k {} WITHVALUES"),
     ("ZADD k {0} m{0}", "ZRANDMEMBER k {} WITHSCORES")],
)  # fmt: skip
@pytest.mark.parametrize("members", [5, 1500])
def test_both_cores_choose_the_same_members_in_the_same_order(adding, read, members):
    """The compiled one looks them up in the order of their ranks."""
    command, _, each = adding.partition(" k ")
    filling = f"{command} k " + " ".join(map(each.format, range(members)))
    solos = [Solo(core) for core in ("cython", "python")]
    for line in filling, *map(read.format, (0, 1, -1, 2, 4, -7, 700, 1499, 1500, -4000)):
        compiled, reference = (solo.ask(line) for solo in solos)
        assert compiled == reference and compiled[:1] != b"-", line[:40]
