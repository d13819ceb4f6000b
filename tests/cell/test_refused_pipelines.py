"""A pipeline that the cell refuses as a whole is sent in another form only if a MultiOp can't hold it."""

import pytest
import redis
from tests.cell.test_like_redis_py import KINDS, using

from fastpaxos_live.client import Client
from fastpaxos_live.testing import Cell

LONG = "x" * (1 << 18)  # the longest value
OPENING = {"alice": b"100", "bob": b"0", "carol": b"0"}
MALFORMED = {
    "a float": lambda pipeline: pipeline.decrby("alice", 30).incrby("bob", 30.0),
    "an expiry of 0": lambda pipeline: pipeline.decrby("alice", 30).set("bob", 30, ex=0),
}
REFUSED = {
    "a key without the right": lambda pipeline: pipeline.decrby("alice", 30).incrby("carol", 30),
    "a command without the right": lambda pipeline: pipeline.append("bob", 1).delete("alice"),
    "a value that is too long": lambda pipeline: pipeline.set("bob", LONG + "x").delete("alice"),
    "a full memory": lambda pipeline: pipeline.set("bob", 100).delete("alice"),
}


@pytest.fixture(scope="module")
def shared(tmp_path_factory):
    limits = {"value_bytes_max": len(LONG), "request_bytes_max": 32 * len(LONG)}
    with Cell(tmp_path_factory.mktemp("cell"), replicas=1, limits=limits) as cell, cell.client(1) as admin:
        admin.execute_command("ACL", "SETUSER", "app", "on", ">word", "~alice", "~bob", "~big:*", "+@all", "-append")
        yield cell, admin


@pytest.fixture
def admin(shared):
    _, admin = shared
    admin.config_set("maxmemory", 0, "maxmemory-policy", "noeviction")
    admin.flushall()
    admin.mset(OPENING)
    return admin


@pytest.fixture
def app(shared, admin):
    """Return a function that connects as the restricted user."""
    return lambda kind=Client: using(kind, shared[0].ports[1], username="app", password="word")


def accounts(admin):
    return dict(zip(OPENING, admin.mget(*OPENING), strict=True))


def fill_memory(admin):
    admin.set("ballast", LONG)
    admin.config_set("maxmemory", len(LONG))


@KINDS
@pytest.mark.parametrize("case", MALFORMED)
def test_a_transaction_with_a_malformed_command_executes_nothing(admin, app, kind, case):
    with app(kind) as (client, done), pytest.raises(redis.ResponseError, match="^Command # 2 "):
        done(MALFORMED[case](client.pipeline()).execute())
    assert accounts(admin) == OPENING


@pytest.mark.parametrize("transaction", [True, False])
@pytest.mark.parametrize("case", REFUSED)
def test_a_pipeline_with_a_refused_command_executes_nothing(admin, app, case, transaction):
    if case == "a full memory":
        fill_memory(admin)
    with app() as (client, _), pytest.raises(redis.ResponseError):
        REFUSED[case](client.pipeline(transaction)).execute()
    assert accounts(admin) == OPENING


@KINDS
@pytest.mark.parametrize("case", MALFORMED)
def test_without_a_transaction_a_malformed_command_fails_alone(admin, app, kind, case):
    with app(kind) as (client, done), pytest.raises(redis.ResponseError, match="^Command # 2 "):
        done(MALFORMED[case](client.pipeline(transaction=False)).execute())
    assert accounts(admin) == OPENING | {"alice": b"70"}


@pytest.mark.parametrize(("case", "transaction"), [("a float", True), *((case, False) for case in REFUSED)])
def test_a_caller_who_reads_the_errors_gets_a_result_for_each_command(admin, app, case, transaction):
    if case == "a full memory":
        fill_memory(admin)
    with app() as (client, _):
        results = (MALFORMED | REFUSED)[case](client.pipeline(transaction)).execute(raise_on_error=False)
    assert sorted(isinstance(one, redis.ResponseError) for one in results) == [False, True]


def test_nothing_runs_behind_a_refused_command_beside_a_malformed_one(admin, app):
    fill_memory(admin)
    with app() as (client, _), pytest.raises(redis.ResponseError, match="^Command # 1 "):
        client.pipeline(transaction=False).set("bob", 100).incrby("bob", 1.0).delete("alice").execute()
    assert accounts(admin) == OPENING


def set_many(pipeline):
    for number in range(33):
        pipeline.set(f"big:{number}", LONG)
    return pipeline


@pytest.mark.parametrize("transaction", [True, False])
def test_a_pipeline_may_be_longer_than_a_request(app, transaction):
    with app() as (client, _):
        assert set_many(client.pipeline(transaction)).execute() == [True] * 33


def test_a_long_transaction_with_a_malformed_command_executes_nothing(admin, app):
    with app() as (client, _), pytest.raises(redis.ResponseError, match="^Command # 2 "):
        set_many(MALFORMED["a float"](client.pipeline())).execute()
    assert accounts(admin) == OPENING


def grow_many(pipeline):
    for number in range(30):
        pipeline.setrange(f"big:{number}", len(LONG) - 1, "x")
    return pipeline


@KINDS
def test_a_pipeline_may_write_more_than_a_cache_holds(admin, app, kind):
    admin.config_set("maxmemory", "1mb", "maxmemory-policy", "allkeys-lru")
    with app(kind) as (client, done):
        with pytest.raises(redis.ResponseError, match="far beyond"):
            done(grow_many(client.pipeline()).execute())
        assert done(grow_many(client.pipeline(transaction=False)).execute()) == [len(LONG)] * 30


def test_nothing_runs_behind_the_command_that_finds_the_memory_full(admin, app):
    admin.config_set("maxmemory", "1mb")
    with app() as (client, _), pytest.raises(redis.ResponseError, match="^Command # .*maxmemory"):
        grow_many(client.pipeline(transaction=False)).delete("alice").execute()
    assert accounts(admin) == OPENING


@pytest.mark.parametrize("transaction", [True, False])
def test_a_pipeline_of_deletions_makes_room(admin, app, transaction):
    fill_memory(admin)
    with app() as (client, _):
        assert client.pipeline(transaction).delete("alice").delete("bob").execute() == [1, 1]
