"""No request changes the master of real processes with the default settings, and other clients get their turns."""

from concurrent.futures import ThreadPoolExecutor
from threading import Event

import pytest
from tests.kit.sampling import MORE

from fastpaxos_live.testing import Cell, Connection, request

pytestmark = pytest.mark.long

ENDLESS = [
    b"while true do end",
    b"for i = 1, 1e9 do redis.call('HSET', 'h', i % 5000, i) redis.call('HLEN', 'h') redis.call('HGETALL', 'h') end",
    b"local a, b = redis.call('GET', 'a'), redis.call('GET', 'b') while b < a or a < b do end",
    b"while true do redis.call('COPY', 'a', 'c', 'REPLACE') end",
]
# Each takes as long to apply as to run, at each replica. The second one also has the most bytes that a request may log.
LARGEST = [
    b"for i = 1, ARGV[1] do redis.call('ZUNIONSTORE', 'copy', 1, 'z') end return 1",
    b"for i = 1, ARGV[1] * 12000 do redis.call('SET', i, ('x'):rep(50)) end return 1",
]


@pytest.fixture
def cell(tmp_path):
    with Cell(tmp_path) as cell:
        cell.wait_ready()
        yield cell


def count_until(cell, id, done, counts):
    with Connection(cell.ports[id]) as connection:
        while not done.wait(0.01):
            counts.append(connection.ask(b"INCR", b"n"))
            assert connection.ask(b"EXISTS", b"n") == b":1"


@pytest.mark.timed
def test_the_master_stays(cell):
    master, done, counts, sizes = cell.master(), Event(), [], [24] * len(LARGEST)
    accepted = set()
    with Connection(cell.ports[master % 3 + 1]) as connection, ThreadPoolExecutor() as pool:
        epoch = connection.ask(b"FPL.EPOCH")
        connection.ask(b"ZADD", b"z", *(b"%d" % (number // 2) for number in range(200_000)))
        connection.ask(b"SETBIT", b"a", b"%d" % (8 << 20), b"1")
        connection.ask(b"SETBIT", b"b", b"%d" % ((8 << 20) + 1), b"1")
        others = [pool.submit(count_until, cell, id, done, counts) for id in cell.ids]
        try:
            for round in range(10 * MORE + 30):  # a slow machine needs more rounds to reach sizes within the budget
                if round >= 10 * MORE and len(accepted) == len(LARGEST):
                    break
                before, which = len(counts), round // 2 % len(LARGEST)
                if round % 2:
                    reply = connection.ask(b"EVAL", LARGEST[which], b"0", b"%d" % sizes[which])
                    assert reply == b":1" or reply.startswith(b"-ERR nothing was done"), reply
                    accepted |= {which} if reply == b":1" else set()
                    sizes[which] = sizes[which] * 5 // 4 + 1 if reply == b":1" else sizes[which] * 3 // 4
                else:
                    reply = connection.ask(b"EVAL", ENDLESS[round // 2 % len(ENDLESS)], b"0")
                    assert b"budget of 2000 ms" in reply, reply
                assert len(counts) > before or not round
        finally:
            done.set()
        for other in others:
            other.result()
        assert connection.ask(b"FPL.EPOCH") == epoch
    assert sorted(int(count[1:]) for count in counts) == [*range(1, len(counts) + 1)]
    assert cell.info(master)["long_steps"] >= 5 * MORE and "a large request held up" in cell.log(master).read_text()
    assert len(accepted) == len(LARGEST)
    cell.wait_equal()


def test_a_long_step_is_in_the_slow_log(cell):
    with Connection(cell.ports[cell.master()]) as connection:
        connection.send(request(b"EVAL", b"return 1", b"0") + request(b"EVAL", b"for i = 1, 4e7 do end return 2", b"0"))
        assert [connection.reply(), connection.reply()] == [b":1", b":2"]
    assert any(b"4e7" in entry["command"] for entry in cell.client(cell.master()).slowlog_get())
