"""A pipeline with `transaction=False` is one MultiOp, but its commands are not those of a transaction."""

from contextlib import closing

import pytest
import redis
from tests.cell.test_like_redis_py import KINDS, using
from tests.client.test_messages import STANDALONE, through
from tests.kit.proxies import Wire

from fastpaxos_live.client import Client, pipelines
from fastpaxos_live.client import cell as cell_module
from fastpaxos_live.testing import Cell

TIME = "local time = redis.call('TIME') redis.call('INCR', KEYS[1]) return time[1] * 1000000 + time[2]"
USERS = pytest.mark.parametrize("login", [{}, {"username": "sessionless", "password": "x"}], ids=["default", "bare"])


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, fsync="never", settings=STANDALONE) as made:
        made.client(1).execute_command("ACL SETUSER sessionless on >x allkeys +@all -fpl.session")
        made.client(1).set("long", bytes(100_000))
        yield made


def test_a_read_of_too_many_members_is_not_followed_by_their_deletion(cell):
    with Client(cell.addresses()) as client:
        for first in range(0, 210_000, 10_000):
            client.zadd("votes", dict.fromkeys(range(first, first + 10_000), 1))
        with pytest.raises(redis.ResponseError, match="Command # 2.*may visit"):
            client.pipeline(False).incr("counted").zrange("votes", 0, -1, withscores=True).delete("votes").execute()
        assert client.zcard("votes") == 210_000 and client.get("counted") == b"1"


@KINDS
@USERS
@pytest.mark.parametrize("form", ["logged", "scripted", "one by one", "too much"])
def test_nothing_runs_behind_a_refused_read(cell, kind, login, form):
    with using(kind, cell.ports[1], **login) as (client, done):
        pipeline = client.pipeline(False)
        if form == "scripted":
            pipeline.eval("return 1", 0)
        elif form == "one by one":
            pipeline.rpush("list", 1).blpop("list", 1)
        elif form == "too much":
            done(client.set("huge", bytes(1 << 20)))
            for _ in range(70):
                pipeline.get("huge")
        pipeline.set("before", 1).lcs("long", "long").delete("long").get("before")
        *_, before, refused, deleted, read = done(pipeline.execute(raise_on_error=False))
        assert before is True and "too long for LCS" in str(refused)
        assert "refused an earlier command" in str(deleted) and str(read) == str(deleted)
        assert done(client.exists("long"))


@USERS
def test_other_errors_stop_nothing(cell, login):
    with Client(cell.addresses(), **login) as client:
        error, stored = client.pipeline(False).lrange("long", 0, -1).set("after", 1).execute(raise_on_error=False)
        assert "WRONGTYPE" in str(error) and stored is True


@KINDS
@USERS
@pytest.mark.parametrize("count", [100, 2500])
def test_each_script_has_its_own_time(cell, kind, login, count):
    with using(kind, cell.ports[1], **login) as (client, done):
        done(client.delete("runs"))
        pipeline = client.pipeline(False).set("first", 1).mget([])
        for _ in range(count):
            pipeline.eval(TIME, 1, "runs")
        first, nothing, *times, last = done(pipeline.set("last", 1).execute())
        assert first is True and nothing == [] and last is True
        assert times == sorted({*times}) and len(times) == int(done(client.get("runs"))) == count


def test_the_scripts_of_a_transaction_share_their_time(cell):
    with Client(cell.addresses()) as client:
        one, other = client.pipeline().eval(TIME, 1, "runs").eval(TIME, 1, "runs").execute()
        assert one == other


def test_scripts_run_once_if_their_reply_is_lost(cell, monkeypatch):
    monkeypatch.setattr(cell_module, "LISTED_S", 1e9)
    with closing(wire := Wire(cell.ports[1])), through(wire, Client) as (client, _):
        client.delete("runs")
        pipeline = client.pipeline(False)
        for _ in range(1500):
            pipeline.eval(TIME, 1, "runs")
        wire.budgets["down"] = 0
        assert len({*pipeline.execute()}) == int(client.get("runs")) == 1500 and wire.cuts == 1


@KINDS
def test_an_older_cell_gets_the_multiop_without_the_word(cell, kind, monkeypatch):
    monkeypatch.setattr(pipelines, "_PIPELINED", "UNKNOWN")
    with using(kind, cell.ports[1]) as (client, done):
        done(client.delete("old"))
        for number in 1, 2:
            assert done(client.pipeline(False).incr("old").get("old").execute()) == [number, b"%d" % number]
            monkeypatch.setattr(pipelines, "_PIPELINED", None)  # it can't be sent
