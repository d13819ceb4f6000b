"""What redis-py does on a cell, `Client` and `AsyncClient` do; and they execute nothing twice."""

import asyncio
import gc
import weakref
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from inspect import isawaitable

import pytest
import redis
import redis.asyncio

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.spec.limits import SESSIONS_MAX
from fastpaxos_live.testing import HOST, WAIT_S, Cell, wait_until

KINDS = pytest.mark.parametrize("kind", [Client, AsyncClient])


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), replicas=1) as made:
        yield made


@pytest.fixture
def cell(shared):
    shared.client(1).flushall()
    return shared


@contextmanager
def using(kind, port, **options):
    """Yield a client, and a function that waits for the result of a call."""

    async def awaited(result):
        return await result

    def done(result):
        return runner.run(awaited(result)) if isawaitable(result) else result

    with asyncio.Runner() as runner:
        client = kind(host=HOST, port=port, **options)
        try:
            yield client, done
        finally:
            done(getattr(client, "aclose", client.close)())


def many(pipeline):
    for number in range(70_000):
        pipeline.set(number, 1)


PIPELINES = {
    "ttl": lambda p: p.incr("n").ttl("n"),
    "publish": lambda p: p.incr("n").publish("done", "n").keys(),
    "not about data": lambda p: p.incr("n").config_get("databases").mget([]),
    "wrong arguments": lambda p: p.incr("n").execute_command("GET").incr("n"),
    "wrong option": lambda p: p.incr("n").execute_command("SET", "k", "v", "SOON").incr("n"),
    "wrong type": lambda p: p.incr("n").llen("n").incr("n"),
    "blocking": lambda p: p.incr("n").blpop("none", 0.001),
    "select": lambda p: p.incr("n").select(1).incr("n", 5),
    "many": many,
}


@pytest.mark.parametrize("transaction", [True, False])
@pytest.mark.parametrize("case", [pytest.param(one, marks=[pytest.mark.long] * (one == "many")) for one in PIPELINES])
def test_a_pipeline_has_the_results_of_redis_py(cell, case, transaction):
    found = []
    for kind in (redis.Redis, Client, AsyncClient):
        with using(kind, cell.ports[1], socket_timeout=WAIT_S) as (client, done):
            done(client.flushall())
            PIPELINES[case](pipeline := client.pipeline(transaction))
            try:
                results = done(pipeline.execute())
            except redis.ResponseError as error:
                results = str(error)
            found.append((results, done(client.get("n"))))
    if case == "wrong option" and transaction:  # Redis executes the other commands, and the clients execute none
        assert found[0][1] == b"2"
        found[0] = found[0][0], None
    assert found[0] == found[1] == found[2]


@KINDS
def test_watch(cell, kind):
    with using(kind, cell.ports[1], max_connections=1) as (client, done):
        pipeline = client.pipeline()
        done(pipeline.watch("n")), done(client.incr("n"))
        assert done(pipeline.get("n")) == b"1"
        pipeline.multi()
        with pytest.raises(redis.WatchError):
            done(pipeline.incr("n").execute())
        assert done(client.transaction(lambda p: p.multi() or p.incr("n"), "n")) == [2]


def losing(cell, reply):
    """Return a client whose connection breaks in place of the first such reply, and the replies yet to be lost."""
    left = [reply]

    class Losing(redis.Connection):
        def read_response(self, *args, **options):
            if (found := super().read_response(*args, **options)) in left:
                left.clear()
                raise redis.ConnectionError("lost")
            return found

    return Client(cell.addresses(), connection_class=Losing, retry_on_error=[redis.ConnectionError]), left


def test_what_has_no_session_is_not_sent_again(cell):
    with losing(cell, 7)[0] as client:
        with pytest.raises(redis.ConnectionError, match="lost"):
            client.pipeline(False).incr("n", 7).time().execute()
        assert client.get("n") == b"7"


@pytest.mark.parametrize(("reply", "request_of"), [
    ([[], [7, -1]], lambda client: client.pipeline().incr("n", 7).ttl("n").execute()),
    ([7], lambda client: client.transaction(lambda p: p.multi() or p.incr("n", 7), "n")),
])  # fmt: skip
def test_a_transaction_whose_reply_is_lost_is_executed_once(cell, reply, request_of):
    client, left = losing(cell, reply)
    with client:
        assert (request_of(client)[0], client.get("n"), left) == (7, b"7", [])


@KINDS
def test_all_connections_follow_a_change_of_state(cell, kind):
    cell.client(1).execute_command("ACL", "SETUSER", "other", "on", ">secret", "~*", "+@all")
    with using(kind, cell.ports[1], decode_responses=True) as (client, done):

        def state():
            found = done(client.client_info()), *done(client.pipeline(False).client_info().execute())
            return {(one["db"], one["name"], one["user"]) for one in found}

        first = state()
        done(client.select(3)), done(client.client_setname("me")), done(client.auth("secret", "other"))
        assert state() == {(3, "me", "other")}
        assert cell.client(1).client_kill_filter(user="other")
        assert state() == {(3, "me", "other")}
        done(client.reset())
        assert state() == first


def test_a_user_needs_only_the_rights_that_redis_py_does(cell):
    admin = cell.client(1)
    admin.execute_command("ACL", "SETUSER", "few", "on", ">secret", "~*", "+incrby", "+keys", "+client")
    admin.acl_log_reset()
    with Client(cell.addresses(), username="few", password="secret") as client:
        assert (client.incr("n"), client.pipeline(False).incr("n").execute(), client.keys()) == (1, [2], [b"n"])
    assert admin.acl_log() == []


def test_a_single_connection_can_be_unblocked(cell):
    with Client(cell.addresses()) as client, client.client() as single, ThreadPoolExecutor() as pool:
        id, popped = single.client_id(), pool.submit(single.blpop, "none", WAIT_S)
        wait_until(lambda: client.client_unblock(id), "the wait")
        assert popped.result(WAIT_S / 2) is None


def test_names_of_commands_are_not_encoded(cell):
    with Client(cell.addresses(), encoding="utf-16", protocol=2) as client:
        assert (client.incr("n"), client.pipeline().incr("n").execute()) == (1, [2])


@pytest.mark.long
@KINDS
@pytest.mark.parametrize(("options", "runs"), [({}, 1), ({"socket_timeout": 0.5}, 2)])
def test_a_slow_script_is_not_sent_again_and_again(cell, kind, options, runs):
    before = cell.info(1)["long_steps"]
    with using(kind, cell.ports[1], **options) as (client, done), pytest.raises(redis.ResponseError, match="budget"):
        done(client.eval_ro("while true do end", 0))
    assert cell.info(1)["long_steps"] - before <= runs


@KINDS
def test_a_dropped_client_needs_no_garbage_collection(cell, kind):
    async def task():
        client = kind(cell.addresses(), client_name="dropped")
        for call in (lambda c: c.incr("n"), lambda c: c.pipeline().incr("n").time().execute()):
            if isawaitable(result := call(client)):
                await result
        return weakref.ref(client)

    gc.disable()
    try:
        assert asyncio.run(task())() is None
        with cell.client(1) as admin:
            wait_until(lambda: all(one["name"] != "dropped" for one in admin.client_list()), "its connections to end")
    finally:
        gc.enable()


@pytest.mark.long
def test_leaked_sessions_lock_nobody_out(tmp_path):
    with Cell(tmp_path) as cell, Client(cell.addresses()) as early:
        assert early.incr("n") == 1
        for count in (SESSIONS_MAX + 100, 1000):
            leak = cell.client(cell.master()).pipeline(transaction=False)
            for _ in range(count):
                leak.execute_command("FPL.SESSION", "OPEN")
            leak.execute()
            cell.client(master := cell.master()).save()
            cell.kill(master)
            assert early.incr("n") + 1 == Client(cell.addresses()).incr("n")
            cell.start(master)
        cell.wait_ready()
        cell.wait_equal()
        assert (early.get("n"), cell.info(1)["sessions"]) == (b"5", SESSIONS_MAX)


@pytest.mark.long
@KINDS
@pytest.mark.parametrize("redirect", ["auto", "moved"])
def test_a_client_of_one_host_goes_on_without_it(tmp_path, kind, redirect):
    def count(pipeline):
        if not killed:
            killed.append(cell.master())
            cell.kill(*killed)
        pipeline.multi()
        pipeline.incr("n")

    killed = []
    with Cell(tmp_path, env={i: {"FASTPAXOS_REDIRECT": redirect} for i in (1, 2, 3)}) as cell:
        with using(kind, cell.ports[cell.master()]) as (client, done):
            assert done(client.transaction(count, "n")) == [1]
        cell.start(*killed)
        cell.wait_ready()
        for transaction in (True, False):
            with using(kind, cell.ports[cell.master() % 3 + 1]) as (client, done):
                assert done(client.pipeline(transaction).time().set("k", 1).execute())[1] is True


@pytest.mark.long
@KINDS
def test_a_unix_socket(tmp_path, kind):
    with Cell(tmp_path, env={i: {"FASTPAXOS_UNIXSOCKET": f"{tmp_path}/{i}.sock"} for i in (1, 2, 3)}) as cell:
        follower = cell.master() % 3 + 1
        with using(kind, None, unix_socket_path=tmp_path / f"{follower}.sock") as (client, done):
            assert done(client.incr("n")) == 1 and "U" in done(client.client_info())["flags"]
            cell.kill(follower)
            assert done(client.incr("n")) == 2


@pytest.mark.parametrize("text", ["TRYAGAIN later", "LOADING later"])
def test_the_error_of_a_script_is_no_reason_to_retry(cell, text):
    with using(Client, cell.ports[1]) as (client, _):
        before = cell.info(1)["total_error_replies"]
        with pytest.raises(redis.RedisError, match="later"):
            client.eval("redis.call('INCR', 'n') return redis.error_reply(ARGV[1])", 0, text)
        assert client.get("n") == b"1" and cell.info(1)["total_error_replies"] < before + 10


@pytest.mark.long
def test_a_pipeline_of_scripts_may_take_longer_than_one_request(cell):
    script = "local till = os.clock() + 0.01 while os.clock() < till do end return redis.call('INCR', 'n')"
    with using(Client, cell.ports[1]) as (client, _), client.pipeline(transaction=False) as pipeline:
        for _ in range(300):
            pipeline.eval(script, 0)
        assert pipeline.execute() == [*range(1, 301)]
