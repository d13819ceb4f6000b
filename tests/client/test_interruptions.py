"""An exception at any step of a request, as a signal's handler raises it, leaves a client sound."""

import asyncio
import dis
import gc
import inspect
import os
import subprocess
import sys
from contextlib import suppress
from itertools import count
from traceback import walk_stack

import pytest
import redis
import redis.asyncio
from tests.cell.test_like_redis_py import KINDS

from fastpaxos_live import client as package
from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client import cell as cell_module
from fastpaxos_live.testing import LONG_LEASE, WAIT_S, Cell, wait_until

OURS, REDIS_PY = os.path.dirname(package.__file__), os.path.dirname(redis.__file__)
FINALIZED = "__del__", "<genexpr>"  # Python ignores an exception in a finalizer, which may close such a generator
PLACES = 2

pytestmark = pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore:coroutine .* never awaited")


class Alarm(Exception):
    """As a job's time limit."""


class Striker:
    """Raises at the n-th line, call or return in the client or in redis-py, or cancels the task there."""

    def __init__(self, n, error):
        self.left, self._error, self.place = n, error, ""

    def __enter__(self):
        self._task = asyncio.current_task()
        sys.settrace(self._trace)

    def __exit__(self, *_):
        sys.settrace(None)

    def _trace(self, frame, event, _):
        if not frame.f_code.co_filename.startswith((OURS, REDIS_PY)):
            return None
        is_yield = event == "return" and frame.f_code.co_flags & (inspect.CO_GENERATOR | inspect.CO_COROUTINE)
        # The line `try:` has no instruction and no handler, and Python runs no signal's handler there.
        is_empty = event == "line" and frame.f_code.co_code[frame.f_lasti] == dis.opmap["NOP"]
        self.left -= event != "exception" and not is_yield and not is_empty
        if self.left or any(one.f_code.co_name in FINALIZED for one, _ in walk_stack(frame)):
            self.left = self.left or 1
            return self._trace
        sys.settrace(None)
        self.place = f"{event} at {frame.f_code.co_filename}:{frame.f_lineno}"
        if self._error is not asyncio.CancelledError:
            raise self._error
        self._task.cancel()
        return None


async def done(result):
    return await result if inspect.isawaitable(result) and not hasattr(result, "command_stack") else result


async def read(client, pipeline, token):
    assert await done(client.echo(token)) == token


async def write(client, pipeline, token):
    assert await done(client.incr(token)) == await done(client.incr(token + b"twin")) == 1


async def refused(client, pipeline, token):
    with pytest.raises(redis.ResponseError, match=token.decode()):
        await done(client.eval("return redis.error_reply(ARGV[1])", 0, token))


async def wait(client, pipeline, token):
    assert await done(client.blpop(token, 0.001)) is None


async def select(client, pipeline, token):
    assert await done(client.select(1 + int(token) % 2))


async def multiop(client, pipeline, token):
    assert await done(pipeline.incr(token).incr(token + b"twin").get(token).execute()) == [1, 1, b"1"]


async def transaction(client, pipeline, token):
    pipeline.incr(token).incr(token + b"twin").client_getname()
    assert (await done(pipeline.execute()))[:2] == [1, 1]


async def unwrapped(client, pipeline, token):
    assert (await done(client.pipeline(False).echo(token).client_id().echo(token).execute()))[::2] == [token] * 2


async def watched(client, pipeline, token):
    await done(pipeline.watch(token, "watched"))
    pipeline.multi()
    assert await done(pipeline.incr(token).incr(token + b"twin").execute()) == [1, 1]


async def unwatched(client, pipeline, token):
    await done(pipeline.watch("watched"))
    await done(pipeline.reset())


async def first(client, pipeline, token):
    for replica in client.replicas.made.values():
        await done(replica.connection_pool.disconnect(inuse_connections=False))
        getattr(replica, "close_lines", int)()
    assert await done(client.get("db")) == b"1"


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), replicas=1, fsync="never", lease=LONG_LEASE) as made:
        yield made


async def check(client, pipeline, admin, token, is_atomic):
    # Each kind of connection gives its own reply, from one database, and watches nothing.
    await done(pipeline.reset())
    admin.incr("watched")
    assert await done(client.eval("return ARGV[1]", 0, token)) == await done(client.echo(token)) == token
    await done(pipeline.watch("other"))
    pipeline.multi()
    database, once, twin = await done(pipeline.get("db").get(token).get(token + b"twin").execute())
    assert await done(client.get("db")) == (await done(client.blmove("dbs", "dbs", 1))) == database
    assert {once, twin} <= {None, b"1"} and (once == twin or not is_atomic)
    assert not any(places.holders for places in client._places.values())


def sweep(cell, kind, step, error, stride=1, **options):
    """Interrupt a step at each of its points, and return their number."""
    name, admin = f"c{next(NAMES)}", cell.client(1, db=1)
    admin.flushall()
    for database in 1, 2:
        cell.client(1, db=database).pipeline().set("db", database).rpush("dbs", database).execute()
    client = kind(cell.addresses(), db=1, client_name=name, max_connections=PLACES, retry_timeout=WAIT_S / 6, **options)
    pipeline = client.pipeline()

    async def struck(striker, token):
        with striker:
            await step(client, pipeline, token)
            await asyncio.sleep(0)

    def finish(work):
        task = loop.create_task(asyncio.wait_for(work, WAIT_S / 3))
        while not task.done():  # a KeyboardInterrupt leaves the loop, which the program may run again
            with suppress(KeyboardInterrupt, asyncio.CancelledError):
                loop.run_until_complete(task)
        return task.result()

    def connections():
        finish(asyncio.sleep(0))
        return [one for one in admin.client_list() if one["name"] == name]

    loop, kept = asyncio.new_event_loop(), []
    loop.set_exception_handler(lambda *_: None)
    finish(step(client, pipeline, b"0"))
    for n in count(1, stride):
        try:
            finish(struck(striker := Striker(n, error), b"%d" % n))
        except error as raised:
            kept.append(raised)  # with all that its frames refer to
        finally:
            print(n, striker.place)
        finish(check(client, pipeline, admin, b"%d" % n, is_atomic=step is not write))
        if striker.left > 0:
            break
    kept.clear()
    gc.collect()
    wait_until(lambda: len(connections()) <= 8, "the lost connections to close")
    ids = [session.id for session in client._seed.sessions]
    assert len(ids) == len({*ids}) <= PLACES
    finish(done(client.aclose() if kind is AsyncClient else asyncio.sleep(0, client.close())))
    wait_until(lambda: not connections(), "all connections to close")
    loop.close()
    return n


NAMES = count()
STEPS = read, write, refused, wait, select, multiop, transaction, unwrapped, watched, unwatched, first


@pytest.fixture(autouse=True)
def same_steps(monkeypatch):
    monkeypatch.setattr(cell_module, "LISTED_S", 1e9)


@KINDS
@pytest.mark.parametrize(("step", "stride"), [(write, 3), (transaction, 67), (watched, 97)])
def test_some_steps(cell, kind, step, stride):
    assert sweep(cell, kind, step, KeyboardInterrupt, stride) > 100


@pytest.mark.long(only=10)
@pytest.mark.parametrize("step", STEPS)
@pytest.mark.parametrize(
    ("kind", "error"),
    [
        (Client, Alarm),
        (Client, KeyboardInterrupt),
        (AsyncClient, Alarm),
        (AsyncClient, KeyboardInterrupt),
        (AsyncClient, asyncio.CancelledError),
    ],
)
def test_each_step(cell, kind, step, error):
    assert sweep(cell, kind, step, error) > 50


@pytest.mark.long
@KINDS
@pytest.mark.parametrize("step", [write, multiop])
def test_each_step_of_the_long_way(cell, kind, step):
    own = (redis if kind is Client else redis.asyncio).Connection
    assert sweep(cell, kind, step, KeyboardInterrupt, connection_class=own, protocol=2) > 50


ARGUMENTS = """
import asyncio, sys, pytest, redis
from fastpaxos_live.client import AsyncClient, Client

class Odd(float):
    def __repr__(self):
        raise ValueError

class Shorter(bytes):
    def __buffer__(self, flags):
        raise ValueError

async def main(client, done):
    for _ in range(2):
        for value in 10**5000, Odd():
            for call in client.set, lambda *words: client.pipeline().set(*words).execute(), client.echo:
                with pytest.raises(ValueError):
                    await done(call(*["k", value][call == client.echo :]))
        assert await done(client.incr("odd"))
    await done(client.set("k", Shorter(b"v")))
    await done(client.eval("redis.setresp(3) return {map={[{1}]=1}}", 0))

async def plain(value):
    return value

for client, done in (Client(sys.argv[1], protocol=3), plain), (AsyncClient(sys.argv[1], protocol=3), lambda one: one):
    with pytest.raises((ValueError, TypeError, redis.InvalidResponse)):
        asyncio.run(main(client, done))
"""


def test_no_argument_crashes_the_interpreter(cell):
    subprocess.run([sys.executable, "-c", ARGUMENTS, cell.addresses()], check=True)
    assert cell.client(1).get("odd") == b"4"
