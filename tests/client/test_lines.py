"""The short way of plain requests, with real cells: it gives what redis-py's own way gives."""

import asyncio
import gc
import operator
import os
import random
from concurrent.futures import ThreadPoolExecutor
from enum import IntEnum

import pytest
import redis
import redis.asyncio
import uvloop
from tests.cell.test_like_redis_py import KINDS, using

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client import cell as cell_module
from fastpaxos_live.client.async_lines import SHARED_BYTES_MAX
from fastpaxos_live.client.places import AsyncPlaces
from fastpaxos_live.client.plans import PLANS
from fastpaxos_live.multiop import MultiOp, present
from fastpaxos_live.request_kinds import TIMEOUTS
from fastpaxos_live.testing import WAIT_S, Cell, wait_until


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), replicas=1, fsync="never") as made:
        yield made


@pytest.fixture
def cell(shared, monkeypatch):
    monkeypatch.setattr(cell_module, "LISTED_S", 1e9)  # so no request takes the long way by chance
    with shared.client(1) as admin:
        admin.flushall()
    return shared


def connections(cell, name):
    with cell.client(1) as admin:
        return [one for one in admin.client_list() if one["name"] == name]


class Level(IntEnum):
    HIGH = 3


CALLS = (
    lambda c: c.set("k", "ä"),
    lambda c: c.set("k", "v", get=True),
    lambda c: c.set("k", 1, nx=True),
    lambda c: c.set("bytes", bytearray(b"a")),
    lambda c: c.set("view", memoryview(b"abc")[1:]),
    lambda c: c.set("level", Level.HIGH),
    lambda c: c.set("float", 1e300),
    lambda c: c.set("k", True),
    lambda c: c.set("k", None),
    lambda c: c.set("k", "\udc80"),
    lambda c: c.set("large", b"x" * 300_000),
    lambda c: c.mget("k", "bytes", "view", "level", "float", "large", "none"),
    lambda c: c.mget([]),
    lambda c: c.set("raw", b"\xff"),
    lambda c: c.get("raw"),
    lambda c: c.dump("bytes"),
    lambda c: c.incr("k"),
    lambda c: c.incrbyfloat("n", 0.5),
    lambda c: c.hset("h", mapping={"a": 1}),
    lambda c: c.hgetall("h"),
    lambda c: c.sadd("s", 1, 2),
    lambda c: c.smembers("s"),
    lambda c: c.zadd("z", {"a": 1.5}),
    lambda c: c.zrange("z", 0, -1, withscores=True, score_cast_func=str),
    lambda c: c.xadd("x", {"a": 1}, id="1-1"),
    lambda c: c.xrange("x"),
    lambda c: c.eval("return {KEYS[1], 2}", 1, "k"),
    lambda c: c.evalsha("0" * 40, 0),
    lambda c: c.publish("news", 1),
    lambda c: c.execute_command("get", "k"),
    lambda c: c.execute_command("GET"),
    lambda c: c.ping(),
    lambda c: c.pipeline().set("k", 1).hgetall("h").zrange("z", 0, -1, withscores=True).exists("k").execute(),
    lambda c: c.pipeline(False).set("k", "v").incr("k").get("k").execute(),
    lambda c: [str(one) for one in c.pipeline(False).get("k").llen("k").execute(False)] if type(c) is Client else 0,
    lambda c: MultiOp(present("k")).then("GET", "k").execute(c),
)


@KINDS
@pytest.mark.parametrize("protocol", [2, 3])
@pytest.mark.parametrize("decodes", [False, True])
def test_both_ways_give_the_same(cell, kind, protocol, decodes):
    def outcomes(**options):
        with using(kind, cell.ports[1], protocol=protocol, decode_responses=decodes, **options) as (client, done):
            done(client.flushall())
            for call in CALLS:
                try:
                    yield done(call(client))
                except (redis.RedisError, UnicodeError) as error:
                    yield type(error), str(error)

    own = (redis if kind is Client else redis.asyncio).Connection
    assert [*outcomes()] == [*outcomes(connection_class=own)]


@KINDS
def test_a_plain_request_passes_no_pool(cell, kind):
    with using(kind, cell.ports[1]) as (client, done), pytest.MonkeyPatch.context() as patch:
        script = client.register_script("return 7")
        for _ in range(2):
            replies = client.incr("n"), client.get("n"), script(), client.pipeline().incr("n").get("n").execute()
            assert [*map(done, replies)][2] == 7
            for replica in client.replicas.made.values():
                patch.setattr(replica.connection_pool, "get_connection", None)


def test_no_plain_request_waits_or_concerns_all_keys():
    assert PLANS.keys().isdisjoint({*TIMEOUTS, "xread", "xreadgroup", "keys", "scan", "flushall", "select", "eval_ro"})


@pytest.mark.parametrize("run", [asyncio.run, uvloop.run])
def test_tasks_share_two_connections_and_get_their_own_replies(cell, run):
    async def task(client, number):
        for turn in range(1, 5):
            assert await client.incrby(f"n{number}", number) == turn * number
            assert await client.get(f"n{number}") == b"%d" % (turn * number)

    async def main():
        async with AsyncClient(cell.addresses(), client_name="sharing", max_connections=20) as client:
            await asyncio.gather(*(task(client, number) for number in range(500)))
            assert len(connections(cell, "sharing")) == 2
            assert len(client._seed.sessions) <= 20

    run(main())
    wait_until(lambda: not connections(cell, "sharing"), "the lines to close")


def test_a_reply_of_many_tls_records_comes_whole(tmp_path):
    value = random.Random(1).randbytes(1 << 20)

    async def main():
        async with AsyncClient(cell.addresses(), ssl_ca_certs=str(cell.tls_dir / "ca.crt")) as client:
            await client.mset({"long": value, "short": "s"})
            assert await asyncio.gather(*map(client.get, ["long", "short"] * 2)) == [value, b"s"] * 2

    with Cell(tmp_path, replicas=1, fsync="never", tls=True) as cell:
        asyncio.run(main()), uvloop.run(main())


def test_cancelled_tasks_leave_the_replies_of_the_others_alone(cell):
    chance = random.Random(7)

    async def task(client, number):
        for turn in range(20):
            await client.set(number, turn)
            assert await client.get(number) == b"%d" % turn

    async def main():
        async with AsyncClient(cell.addresses(), max_connections=10) as client:
            tasks = [asyncio.create_task(task(client, number)) for number in range(100)]
            for victim in chance.sample(tasks, 60):
                await asyncio.sleep(0)
                victim.cancel()
            await asyncio.wait(tasks)
            assert all(one.cancelled() or one.result() is None for one in tasks)
            assert sum(one.cancelled() for one in tasks) == 60
            assert not client._places[asyncio.get_running_loop()].holders and len(client._seed.sessions) <= 10

    asyncio.run(main())


def test_a_task_that_is_cancelled_as_its_turn_comes_passes_it_on():
    async def main():
        client = AsyncClient("h:1", max_connections=1)
        places = client._places_of(asyncio.get_running_loop(), AsyncPlaces)
        assert places.take("holder") and not places.take("other")
        first, second = (asyncio.create_task(client.run_in_turn(one for one in ())) for _ in range(2))
        await asyncio.sleep(0)
        places.release("holder")
        first.cancel()
        await second
        assert first.cancelled() and not places.holders

    asyncio.run(main())


def test_a_reply_that_is_no_text_fails_only_its_task(cell):
    async def main():
        async with AsyncClient(cell.addresses(), decode_responses=True) as client:
            await client.mset({"a": "1", "raw": b"\xff", "b": "2"})
            calls = client.get("a"), client.mget("raw", "a"), client.get("b")
            return await asyncio.gather(*calls, return_exceptions=True)

    first, raw, last = asyncio.run(main())
    assert (first, type(raw), last) == ("1", UnicodeDecodeError, "2")


def test_held_writes_scripts_and_large_requests_hold_up_no_read(cell):
    async def main():
        async with AsyncClient(cell.addresses(), client_name="held", socket_timeout=WAIT_S) as client:
            await asyncio.gather(*(client.incr("n") for _ in range(3)))
            with cell.client(1) as admin:
                admin.client_pause(int(1000 * WAIT_S), all=False)
                try:
                    script = client.eval("return redis.call('INCR', KEYS[1])", 1, "n")
                    held = asyncio.gather(client.incr("n"), script, client.set("k", bytes(SHARED_BYTES_MAX)))
                    while len(connections(cell, "held")) < 4:
                        assert await client.get("n") == b"3"
                finally:
                    admin.client_unpause()
            await held
            assert await client.get("n") == b"5"

    asyncio.run(main())


@KINDS
def test_lines_follow_a_change_of_state(cell, kind):
    with using(kind, cell.ports[1]) as (client, done):
        assert [done(client.incr("n")), done(client.get("n"))] == [1, b"1"]
        done(client.select(1))
        assert [done(client.get("n")), done(client.incr("n", 5)), done(client.get("n"))] == [None, 5, b"5"]
        done(client.reset())
        assert [done(client.incr("n")), done(client.get("n"))] == [2, b"2"]


@KINDS
def test_invalidations_are_no_replies(cell, kind):
    with using(kind, cell.ports[1], protocol=3) as (client, done):
        done(client.client_tracking_on())
        for count in range(1, 4):
            assert [done(client.incr("n")), done(client.get("n"))] == [count, b"%d" % count]


@KINDS
def test_invalidations_that_a_hook_has_asked_for_are_no_replies(cell, kind):
    def track(connection):
        connection.on_connect(), connection.send_command("CLIENT TRACKING ON"), connection.read_response()

    async def track_async(connection):
        await connection.on_connect(), await connection.send_command("CLIENT TRACKING ON")
        await connection.read_response()

    hook = track if kind is Client else track_async
    with using(kind, cell.ports[1], protocol=3, redis_connect_func=hook) as (client, done):
        for count in range(1, 4):
            assert [done(client.incr("n")), done(client.get("n"))] == [count, b"%d" % count]


@KINDS
@pytest.mark.parametrize(
    ("options", "text"), [({"encoding": "latin-1"}, "\xe4"), ({"encoding_errors": "surrogateescape"}, "\udce4")]
)
def test_texts_have_the_encoding_of_the_client(cell, kind, options, text):
    with using(kind, cell.ports[1], decode_responses=True, **options) as (client, done), cell.client(1) as admin:
        assert [done(client.set("k", text)), done(client.get("k")), admin.get("k")] == [True, text, b"\xe4"]


@KINDS
def test_a_view_with_gaps_gives_its_own_bytes(cell, kind):
    with using(kind, cell.ports[1]) as (client, done):
        assert [done(client.set("k", memoryview(b"abcdef")[::2])), done(client.get("k"))] == [True, b"ace"]


@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_loops_that_have_ended_leave_no_connections(cell):
    client = AsyncClient(cell.addresses(), client_name="loops")
    assert [asyncio.run(client.incr("n")) for _ in range(5)] == [1, 2, 3, 4, 5]
    gc.collect()
    wait_until(lambda: len(connections(cell, "loops")) <= 2, "the lines of earlier loops to close")
    assert len(client._places) == 1
    asyncio.run(client.aclose())
    gc.collect()


@KINDS
def test_a_connection_that_was_closed_while_idle_leaves_no_doubt(cell, kind):
    """With a doubt, the write would fail with a ConnectionError, since its session is gone."""
    with using(kind, cell.ports[1], client_name="idle") as (client, done), cell.client(1) as admin:
        assert [done(client.incr("n")) for _ in range(2)] == [1, 2]
        assert admin.execute_command("FPL.SESSION", "CLOSE", client._seed.sessions[-1].id)
        for one in connections(cell, "idle"):
            admin.client_kill_filter(_id=one["id"])
        wait_until(lambda: not connections(cell, "idle"), "the connections to end")
        done(asyncio.sleep(0))  # a loop sees the end of a connection only while it runs
        assert done(client.incr("n")) == 3


@KINDS
def test_a_silent_replica_times_out_and_each_write_counts_once(cell, kind):
    with using(kind, cell.ports[1], socket_timeout=0.5, retry_timeout=0) as (client, done):
        done(client.incr("n")), done(client.incr("n"))
        cell.pause(1)
        try:
            with pytest.raises(redis.TimeoutError):
                done(client.incr("n", 10))
        finally:
            cell.resume(1)
        assert (count := done(client.incr("n"))) in (3, 13)
        assert done(client.get("n")) == b"%d" % count


@KINDS
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_a_child_leaves_the_lines_and_sessions_of_its_parent_alone(cell, kind):
    async def count(client, key):
        for number in range(1, 201):
            reply = client.incr(key)
            assert (await reply if kind is AsyncClient else reply) == number

    with using(kind, cell.ports[1], client_name="forked") as (client, done):
        done(count(client, "before"))
        before = {one["id"] for one in connections(cell, "forked")}
        if not (child := os.fork()):
            code = 1
            try:
                asyncio.run(count(client, "child"))
                code = 0
            finally:
                os._exit(code)
        done(count(client, "parent"))
        assert os.waitpid(child, 0)[1] == 0
        assert before <= {one["id"] for one in connections(cell, "forked")}


def test_threads_get_their_own_replies(cell):
    def count(number):
        return [client.incrby(f"n{number}", number) for _ in range(50)] == [number * at for at in range(1, 51)]

    with Client(cell.addresses(), max_connections=3, client_name="threads") as client, ThreadPoolExecutor(8) as pool:
        assert all(pool.map(count, range(8)))
        assert len(connections(cell, "threads")) <= 3


@pytest.mark.long
@pytest.mark.parametrize(
    ("run", "options"), [(asyncio.run, {"protocol": 3}), (uvloop.run, {"protocol": 2}), (asyncio.run, {"ssl": True})]
)
def test_500_tasks_count_through_ten_kills_and_hangs(tmp_path, run, options):
    counts, is_over = [0] * 500, False

    async def task(client, number):
        while not is_over:
            counts[number] += 1
            assert await client.incrby(f"n{number}", number + 1) == counts[number] * (number + 1)
            assert int(await client.get(f"n{number}")) == counts[number] * (number + 1)

    def break_masters():
        for turn in range(10):
            master, before = cell.master(), [*counts]
            (cell.pause if turn % 2 else cell.kill)(master)
            wait_until(lambda before=before: min(map(operator.sub, counts, before)) > 1, "all to go on")
            (cell.resume if turn % 2 else cell.start)(master)
            cell.wait_ready()
            cell.wait_counting()

    async def main():
        nonlocal is_over
        tls = {"ssl_ca_certs": str(cell.tls_dir / "ca.crt")} if cell.tls_dir else {}
        async with AsyncClient(cell.addresses(), **options, **tls) as client, asyncio.TaskGroup() as group:
            for number in range(500):
                group.create_task(task(client, number))
            try:
                await asyncio.to_thread(break_masters)
            finally:
                is_over = True

    with Cell(tmp_path, tls="ssl" in options) as cell:
        run(main())
        found = cell.client(cell.master()).mget(f"n{number}" for number in range(500))
    assert [*map(int, found)] == [count * (number + 1) for number, count in enumerate(counts)]
