"""`fastpaxos_live.client` in a cluster: each write is executed once, while slots move and masters are killed."""

import asyncio
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import islice

import pytest
import redis
from redis.crc import key_slot
from tests.kit import clusters
from tests.kit.clusters import cells, cluster, key_in, slots_of, tool, waiting_cells

from fastpaxos_live.client import AsyncClient, Client, CursorLost
from fastpaxos_live.multiop import MultiOp, absent, epoch, value
from fastpaxos_live.request_keys import first_key
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.testing import HOST, wait_until

LOW, HIGH = key_in(range(100)), key_in(range(16000, 16384))  # of the first cell of two, and of the second
TAG = f"{{{LOW}}}"


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("cluster"), 2) as made:
        yield made


@pytest.fixture
def pair(shared):
    """Two empty cells, with LOW at the first and HIGH at the second."""
    if key_slot(LOW.encode()) not in slots_of(shared[0]):
        move(LOW, shared[0])
    with Client(shared[0].addresses()) as client:
        wait_until(client.flushall, "the move to end")
    return shared


@pytest.fixture
def client(pair):
    with Client(pair[1].addresses()) as made:
        yield made


def move(key, cell):
    tool("move", cell, key_slot(key.encode()))


def direct(cell):
    return cell.client(cell.master())


@pytest.mark.parametrize(("line", "key"), [
    ("GET k", "k"), ("BITOP AND k a b", "k"), ("OBJECT ENCODING k", "k"), ("XGROUP CREATE k g $", "k"),
    ("EVAL s 1 k a", "k"), ("EVAL s 0 a", None), ("FCALL_RO f 2 k j", "k"), ("ZUNION 2 k j", "k"),
    ("BLMPOP 0 1 k LEFT", "k"), ("MSETEX 1 k v", "k"), ("XREAD COUNT 1 BLOCK 0 STREAMS k j 0 0", "k"),
    ("XREADGROUP GROUP streams streams STREAMS k >", "k"), ("SPUBLISH k m", "k"), ("PUBLISH k m", None),
    ("FPL.MULTIOP IF EPOCH = 1 IF VALUE k = v THEN 2 GET j", "k"), ("FPL.MULTIOP THEN 1 PING ELSE 2 GET k", "k"),
    ("GET", None), ("EVAL s x k", None), ("XREAD", None), ("FPL.MULTIOP THEN 0", None), ("FPL.MULTIOP IF x", None),
    ("FPL.MULTIOP THEN -2 GET k", None), ("NOTHING k", None),
])  # fmt: skip
def test_the_key_of_a_request(line, key):
    assert first_key(line.split()) == key
    assert first_key(line.encode().split()) == (key and key.encode())


def test_no_command_with_keys_is_left_out():
    for command in (one for each in COMMANDS.values() for one in (each, *each.subcommands) if one.key_flags):
        if not command.name.startswith("xread"):
            assert first_key([*command.name.split("|"), *"1111"]), command.name


@pytest.mark.parametrize("options", [{"protocol": 2}, {"protocol": 3, "decode_responses": True, "db": 2}])
def test_requests_go_straight_to_their_cells(pair, options):
    for cell in pair:
        direct(cell).config_resetstat()
    with Client(f"localhost:{pair[0].ports[1]}", pair[1].addresses(), **options) as client:
        for key in (LOW, HIGH, "ü", 17, b"\xff"):
            assert (client.incr(key), int(client.get(key))) == (1, 1)
        for key in (LOW, HIGH):
            assert client.pipeline().incr(key).exists(key).execute() == [2, 1]
            assert client.pipeline().exists(key).execute() == [1]
            assert MultiOp(epoch >= 1, value(key) == 2).then("INCR", key).execute(client).replies == [3]
            assert client.eval("return redis.call('incr', KEYS[1])", 1, key) == 4
        assert client.ping() and client.eval("return 1", 0) == 1
    for cell in pair:
        assert not {"errorstat_MOVED", "errorstat_GONE"} & direct(cell).info("errorstats").keys()
        assert cell.info(1)["sessions"] == 0


def test_what_needs_several_cells_at_one_moment_is_refused(client):
    for request in (
        lambda: client.mset({LOW: 1, HIGH: 1}),
        lambda: client.mget(LOW, HIGH),
        client.pipeline().set(LOW, 1).set(HIGH, 1).execute,
    ):
        with pytest.raises(redis.ResponseError, match="same slot"):
            request()
    for request in (
        client.pipeline().set(LOW, 1).dbsize().execute,
        lambda: client.config_set("maxmemory", 0),
        lambda: client.execute_command("FPL.EPOCH"),
        client.pubsub_channels,
    ):
        with pytest.raises(redis.RedisError, match="only one cell of the cluster"):
            request()
    assert client.dbsize() == 0


def test_commands_about_all_keys_cover_all_cells(pair, client):
    assert client.randomkey() is None
    keys = {b"key%d" % n for n in range(40)}
    for key in keys:
        client.set(key, 1)
    assert all(direct(cell).dbsize() for cell in pair)
    assert sorted(client.keys()) == sorted(client.scan_iter(count=3)) == sorted(keys)
    assert client.dbsize() == len(keys) and client.randomkey() in keys
    assert client.flushdb() and not any(direct(cell).dbsize() for cell in pair)


def test_a_scan_misses_no_key_that_moves_to_a_cell_which_it_has_passed(pair, client):
    move(LOW, pair[1])
    client.set(LOW, 1), client.set(other := key_in(range(100, 200)), 1)
    cursor, found = client.scan(0, count=1000)
    assert cursor and found == [other.encode()]
    move(LOW, pair[0])
    while cursor:
        cursor, keys = client.scan(cursor)
        found += keys
    assert LOW.encode() in found


def test_scripts_and_functions_reach_all_cells(pair, client):
    count = client.register_script("return redis.call('incr', KEYS[1])")
    assert (count([LOW]), count([HIGH]), client.script_exists(count.sha)) == (1, 1, [True])
    direct(pair[1]).script_flush()
    assert client.script_exists(count.sha) == [False]
    peek = "function(keys) return redis.call('get', keys[1]) end"
    client.function_load(f"#!lua name=own\nredis.register_function('peek', {peek})")
    move(LOW, pair[1])
    assert (count([LOW]), client.fcall("peek", 1, LOW)) == (2, b"2")
    assert client.function_delete("own")
    with pytest.raises(redis.ResponseError, match="GONE 1"):  # no redirection, so it must not run again
        client.eval("redis.call('incr', KEYS[1]) return redis.error_reply('GONE 1 h:1')", 1, HIGH)
    assert client.get(HIGH) == b"2"


def test_each_kind_of_request_follows_its_slot(pair):
    requests = [
        lambda client: client.get(LOW) is None,
        lambda client: client.pipeline().exists(LOW).execute() == [0],
        lambda client: client.sort(LOW) == [],
        lambda client: client.eval("return redis.call('exists', KEYS[1])", 1, LOW) == 0,
        lambda client: client.spublish(LOW, "m") == 0,
        lambda client: client.incr(LOW) == 1,
    ]
    clients = [Client(pair[0].addresses()) for _ in requests]
    assert all(one.delete(LOW) == 0 for one in clients)
    move(LOW, pair[1])
    for request, one in zip(requests, clients, strict=True):
        with one:
            assert request(one)


def test_blocking_commands_follow_their_slot(pair, client):
    with ThreadPoolExecutor() as pool:
        popped = pool.submit(client.blpop, TAG + "list", 30)
        read = pool.submit(client.xread, {TAG + "stream": "$"}, block=30_000)
        wait_until(lambda: pair[0].info(1)["blocked_clients"] == 2, "both to wait")
        move(LOW, pair[1])
        client.rpush(TAG + "list", "a", "b"), client.xadd(TAG + "stream", {"f": "v"})
        assert popped.result()[1] == b"a" and read.result()
    assert client.lrange(TAG + "list", 0, -1) == [b"b"]


def test_a_message_reaches_a_subscriber_at_another_cell(pair, client):
    with Client(pair[0].addresses()) as other, other.pubsub() as subscriber:
        subscriber.subscribe("news")
        assert subscriber.get_message(timeout=30)["type"] == "subscribe"
        client.publish("news", "hello")
        assert subscriber.get_message(timeout=30)["data"] == b"hello"


def test_a_watch_covers_all_cells(pair, client):
    watch = client.watch("k*")
    assert watch.get(0) is None
    client.set(LOW, 1), client.set(HIGH, 1), client.incr(LOW)
    changes = [watch.get(30) for _ in range(3)]
    assert [one.event for one in changes if one.key == LOW.encode()] == ["set", "incrby"]
    assert [one.event for one in changes if one.key == HIGH.encode()] == ["set"]
    with Client(pair[0].addresses()) as other:
        again = other.watch("k*", cursor=changes[0].cursor)
        assert {again.get(30)[:3], again.get(30)[:3]} == {one[:3] for one in changes[1:]}
    move(LOW, pair[1])
    assert [watch.get(30)[:2] for _ in pair] == [("slots", None)] * 2
    client.delete(LOW)
    assert (watch.get(30)[:2], watch.get(0.06)) == (("del", LOW.encode()), None)
    with pytest.raises(CursorLost):
        [*islice(client.watch(cursor="1-1-0"), 2)]


def test_the_client_for_asyncio(pair):
    async def main():
        async with AsyncClient(pair[0].addresses()) as client:
            watch = await client.watch()
            assert await asyncio.gather(client.incr(LOW), client.incr(HIGH)) == [1, 1]
            assert {(await watch.get(30)).key for _ in pair} == {LOW.encode(), HIGH.encode()}
            move(LOW, pair[1])
            assert await client.pipeline().incr(LOW).execute() == [2]
            assert {key async for key in client.scan_iter()} == {LOW.encode(), HIGH.encode()}

    asyncio.run(main())


def test_a_multiop_with_the_cluster_client_of_redis_py(pair):
    with clusters.client(pair[0]) as client:
        assert all(MultiOp(absent(key)).then("SET", key, 1).execute(client) for key in (LOW, HIGH))


def test_a_write_whose_reply_is_lost_is_not_repeated_at_the_next_owner(pair, client):
    """The first attempt is executed, and its slot moves before the client knows that."""
    assert client.incr(LOW) == 1
    pool = client.replicas.of(pair[0].addresses()).connection_pool
    pool.disconnect()
    pool.reset()

    class Losing(pool.connection_class):
        is_due = True

        def read_response(self, *args, **options):
            reply = super().read_response(*args, **options)
            if reply == 2 and Losing.is_due:
                Losing.is_due = False
                move(LOW, pair[1])
                self._sock.shutdown(socket.SHUT_RDWR)
                return super().read_response(*args, **options)
            return reply

    pool.connection_class = Losing
    assert (client.incr(LOW), Losing.is_due, client.incr(LOW)) == (2, False, 3)


def test_pipelines_and_watched_transactions(pair, client):
    def double(pipeline):
        count = int(pipeline.get(LOW)) * int(pipeline.get(HIGH))
        if key_slot(LOW.encode()) in slots_of(pair[0]):
            move(LOW, pair[1])
        pipeline.multi()
        pipeline.set(LOW, count)

    assert client.pipeline(transaction=False).incr(LOW).incr(HIGH).execute() == [1, 1]
    assert client.pipeline(transaction=False).get(LOW).dbsize().execute() == [b"1", 2]
    for key in (LOW, HIGH):
        assert client.pipeline().incr(key).ttl(key).time().execute()[:2] == [2, -1]
    assert (client.transaction(double, LOW), client.get(LOW)) == ([True], b"4")
    with pytest.raises(redis.RedisError, match="only one cell of the cluster"):
        client.transaction(lambda pipeline: pipeline.multi() or pipeline.flushall(), LOW)


def test_a_user_who_may_not_list_the_cells_is_told_so(pair):
    direct(pair[0]).execute_command("ACL", "SETUSER", "blind", "on", ">secret", "~*", "+@all", "-cluster", "-info")
    with Client(pair[0].addresses(), username="blind", password="secret") as client:
        for request in (
            client.keys, client.scan, client.dbsize, client.randomkey, client.flushall, client.watch,
            lambda: client.script_load("return 1"), lambda: client.get(HIGH), lambda: client.incr(HIGH),
        ):
            with pytest.raises(redis.exceptions.NoPermissionError, match="needs CLUSTER NODES"):
                request()
        for cell in pair:
            direct(cell).execute_command("ACL", "SETUSER", "blind", "on", ">secret", "~*", "+@all")
        assert client.incr(HIGH) == client.dbsize() == 1


def test_such_a_user_is_told_when_its_cell_has_become_a_cluster(tmp_path):
    def is_told():
        try:
            client.get(LOW)
        except redis.exceptions.NoPermissionError:
            return True

    with cells(tmp_path, 2) as (old, new):
        direct(old).execute_command("ACL", "SETUSER", "blind", "on", ">secret", "~*", "+@all", "-cluster")
        with Client(old.addresses(), username="blind", password="secret") as client:
            assert client.keys() == []
            tool("add", old, new, "--yes")
            wait_until(is_told, "the next list of members")


@pytest.mark.long
def test_the_first_request_after_a_cell_has_become_a_cluster_covers_all_cells(tmp_path, monkeypatch):
    monkeypatch.setattr("fastpaxos_live.client.cell.LISTED_S", 1e9)
    with cells(tmp_path, 2) as (old, new):
        clients = [Client(old.addresses()) for _ in range(4)]
        assert all(one.mset({LOW: 1, HIGH: 1}) for one in clients)
        tool("add", old, new, "--yes")
        assert len(clients[0].keys()) == len({*clients[1].scan_iter()}) == 2
        assert direct(new).script_exists(clients[2].script_load("return 1")) == [True]
        assert clients[3].flushall() and not direct(new).dbsize()


def test_a_cell_that_waits_for_its_cluster_is_passed_over(pair, client, tmp_path):
    client.set(HIGH, 1)
    with waiting_cells(tmp_path, 1, id=99) as (waiting,):
        with Client(waiting.addresses(), pair[0].addresses()) as other:
            assert other.keys() == [HIGH.encode()]
        with Client(waiting.addresses()) as alone:
            assert alone.ping()
            with pytest.raises(redis.exceptions.ClusterDownError):
                alone.keys()
            tool("add", waiting)
            assert alone.keys() == []


@contextmanager
def counting(client, threads):
    """Let threads count; each reply must be one more than the last. Yields what waits until all have gone on."""
    keys = [key_in(range(n * 16384 // threads, (n + 1) * 16384 // threads)) for n in range(threads)]
    counts, stop = dict.fromkeys(keys, 0), threading.Event()
    script = client.register_script("return redis.call('incr', KEYS[1])")
    ways = client.incr, lambda key: client.pipeline().incr(key).execute()[0], lambda key: script([key])

    def count(key):
        while not stop.is_set():
            assert ways[counts[key] % len(ways)](key) == counts[key] + 1 == int(client.get(key))
            counts[key] += 1

    def go_on():
        goals = {key: counts[key] + 10 for key in keys}
        wait_until(lambda: any(one.done() for one in running) or all(
            counts[key] >= goal for key, goal in goals.items()), "all counters to go on")
        for one in running:
            with suppress(TimeoutError):
                one.result(0)

    with ThreadPoolExecutor(threads) as pool:
        running = [pool.submit(count, key) for key in keys]
        try:
            go_on()
            yield go_on
            go_on()
        finally:
            stop.set()
    for one in running:
        one.result()
    assert {key: int(client.get(key)) for key in client.scan_iter()} == {key.encode(): counts[key] for key in keys}


def test_clients_go_on_while_their_cell_becomes_a_cluster_and_is_replaced(tmp_path):
    with cells(tmp_path, 2) as (old, new), Client(old.addresses()) as client, Client(old.addresses()) as idle:
        watch = client.watch("watched")
        client.set("watched", 1), client.delete("watched")
        with counting(client, 2) as go_on:
            tool("add", old, new, "--yes")
            go_on()
            assert idle.delete(f"{{{HIGH}}}") == idle.delete(TAG) == 0  # a session at each cell
            events = (change.event for change in iter(lambda: watch.get(0), None))
            assert [event for event in events if event != "slots"] == ["set", "del"]
            tool("remove", old)
            go_on()
            known = idle._seed.router.cells()
            wait_until(lambda: not any(cell._is_listed(cell.address) for cell in known), "a pause")
            old.kill(1)
            assert idle.delete(TAG) == 0
        client.set("watched", 2)
        assert watch.get(30).event == "slots"
        assert next(change for change in watch if change.key).event == "set"


@pytest.mark.long
def test_counters_stay_exact_while_slots_move_and_masters_are_killed(tmp_path):
    with cluster(tmp_path, 2, replicas=3) as pair, ThreadPoolExecutor(1) as pool:
        with Client(f"{HOST}:{pair[0].ports[2]}", retry_timeout=60) as client, counting(client, 8) as go_on:
            for round in range(8):
                target, victim = pair[round % 2], pair[round // 2 % 2]
                moving = pool.submit(tool, "move", target, "1000-15000")
                if round % 3:
                    go_on()
                victim.kill(master := victim.master())
                go_on()
                victim.start(master)
                with suppress(AssertionError):  # the tool may give up
                    moving.result()
                tool("move", target, "1000-15000")
                victim.wait_counting()
                assert len(client.keys()) == 8
