"""The clients' messages: each is published once, and a subscription counts from its return on."""

import errno
from contextlib import closing
from itertools import count

import pytest
import redis
from bench.systems.disks import Call, Disks, Fault
from tests.cell.test_like_redis_py import KINDS, using
from tests.kit.proxies import Wire

from fastpaxos_live.client import AsyncClient, Client
from fastpaxos_live.client import cell as cell_module
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, wait_until

STANDALONE = {"redirect": "standalone"}  # so the client knows only the wire


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, fsync="never", lease=LONG_LEASE, settings=STANDALONE) as made:
        yield made


@pytest.fixture
def heard(cell, monkeypatch):
    """Return a function that returns the messages on `c` since its last call."""
    monkeypatch.setattr(cell_module, "LISTED_S", 1e9)

    def messages():
        cell.client(1).publish("c", "end")
        return [*iter(lambda: subscriber.get_message(timeout=WAIT_S)["data"], b"end")]

    with cell.client(1).pubsub() as subscriber:
        for subscribe in subscriber.subscribe, subscriber.ssubscribe:
            subscribe("c")
            subscriber.get_message(timeout=WAIT_S)
        yield messages


def through(wire, kind, **options):
    return using(kind, int(wire.address.rpartition(":")[2]), **options)


@KINDS
@pytest.mark.parametrize("lost", ["up", "down"])
def test_a_message_comes_once_if_its_request_or_reply_is_lost(cell, heard, kind, lost):
    with closing(wire := Wire(cell.ports[1])), through(wire, kind) as (client, done):
        done(client.publish("other", "first"))
        for name in "PUBLISH", "SPUBLISH", "Publish", b"publish":
            wire.budgets[lost] = 0
            assert done(client.execute_command(name, "c", "m")) == 1
            assert not wire.budgets and heard() == [b"m"]
        wire.budgets[lost] = 0
        assert done(client.pipeline(False).publish("c", 1).publish("c", 2).execute()) == [1, 1]
        assert heard() == [b"1", b"2"]


@KINDS
@pytest.mark.parametrize("options", [{"retry_publish": False}, {"username": "bare", "password": "x"}], ids=str)
def test_without_a_session_a_message_needs_no_entry_and_is_not_repeated(cell, heard, kind, options):
    cell.client(1).execute_command("ACL SETUSER bare on >x allchannels +@pubsub +@connection")
    with closing(wire := Wire(cell.ports[1])), through(wire, kind, **options) as (client, done):
        assert [done(client.publish("c", number)) for number in range(2)] == [1, 1]
        wire.budgets["down"] = 0
        with pytest.raises(redis.ConnectionError):
            done(client.publish("c", 2))
        assert heard() == [b"0", b"1", b"2"] and not client._seed.sessions


@KINDS
@pytest.mark.parametrize("has_session", [False, True])
def test_a_cell_that_takes_no_writes_takes_messages(cell, heard, kind, has_session):
    with using(kind, cell.ports[1]) as (client, done), cell.client(1) as admin:
        admin.set("k", bytes(100_000))
        assert not has_session or done(client.incr("n"))
        admin.config_set("maxmemory", 1)
        try:
            with pytest.raises(redis.ResponseError, match="maxmemory"):
                admin.set("more", 1)
            assert [done(client.publish("c", number)) for number in range(2)] == [1, 1]
        finally:
            admin.config_set("maxmemory", 0)
        assert heard() == [b"0", b"1"]


@pytest.mark.long
def test_a_full_disk_stops_no_message(tmp_path):
    disks = Disks(tmp_path, 1)
    with Cell(tmp_path / "cell", 1, limits={"segment_bytes": 1 << 17}, env=disks.env) as cell:
        with Client(cell.addresses()) as old, Client(cell.addresses()) as new, old.pubsub() as subscriber:
            subscriber.subscribe("c")
            subscriber.get_message(timeout=WAIT_S)
            disks.strike(Fault("*.new", Call.WRITE, errno.ENOSPC))
            with pytest.raises(redis.ResponseError, match="disk full"):
                for number in count():
                    old.set(number, bytes(1000))
            for number, client in enumerate([old, new] * 2):
                assert client.publish("c", number) == 1
                assert subscriber.get_message(timeout=WAIT_S)["data"] == b"%d" % number


@pytest.mark.long
def test_subscribers_skip_a_witness_before_they_return(tmp_path):
    with Cell(tmp_path, witnesses=[3]) as cell:
        for kind in Client, AsyncClient:
            with using(kind, cell.ports[3]) as (alone, done):
                for client in alone, kind(f"{HOST}:{cell.ports[3]}", f"{HOST}:{cell.ports[1]}"):
                    done((subscriber := client.pubsub()).subscribe(channel := str(id(client))))
                    wait_until(lambda channel=channel: cell.client(1).publish(channel, "m"), "the subscription", 10)
                    assert done(subscriber.get_message(timeout=WAIT_S))["type"] == "subscribe"
                    assert done(subscriber.get_message(timeout=WAIT_S))["data"] == b"m"
                    done(getattr(subscriber, "aclose", subscriber.close)())
