"""A subscriber of the clients gets each message once, whichever replica dies, or else raises MessagesLost."""

import asyncio
import queue
import threading
from contextlib import closing, contextmanager

import pytest
import redis
from tests.cell.test_like_redis_py import KINDS, using
from tests.kit.clusters import cluster
from tests.kit.proxies import Wire, proxy_to

from fastpaxos_live.client import AsyncClient, Client, MessagesLost
from fastpaxos_live.testing import WAIT_S, Cell, wait_until


@pytest.fixture(scope="module")
def cell(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("cell"), 1, fsync="never") as made:
        yield made


class Hearing:
    """A subscriber of either client."""

    def __init__(self, subscriber, done):
        self.subscriber, self.done = subscriber, done

    def call(self, name, *args):
        self.done(getattr(self.subscriber, name)(*args))

    def next(self):
        return self.done(self.subscriber.get_message(timeout=WAIT_S))

    def join(self, name, channel):
        self.call(name, channel)
        assert self.next()["type"] == name

    def until_end(self):
        """Return the messages before `end`."""
        heard = []
        while (message := self.next())["data"] not in (b"end", "end"):
            heard += [message["data"]] * message["type"].endswith("message")
        return heard


@contextmanager
def hearing(kind, *ports, **options):
    def make(host, port):
        return kind(*(f"{host}:{each}" for each in ports), **options)

    with using(make, 0) as (client, done):
        subscriber = client.pubsub()
        try:
            yield Hearing(subscriber, done)
        finally:
            done(getattr(subscriber, "aclose", subscriber.close)())


def publish(client, *messages, channel="c"):
    for message in messages:
        client.publish(channel, message)


def cut(cell, i=1):
    assert cell.client(i).client_kill_filter(_type="pubsub")


def test_no_message_is_missed_or_repeated_when_replicas_die(tmp_path):
    with Cell(tmp_path, fsync="never") as cell, Client(cell.addresses()) as client:
        master = cell.master()
        ports = [cell.ports[i] for i in sorted(cell.ids, key=lambda i: i != master)]
        with hearing(Client, *ports, protocol=2) as one, hearing(AsyncClient, *ports, protocol=3) as other:
            for each in one, other:
                each.join("subscribe", "c")
            for _ in range(2):  # the second time, the subscribers may go to the replica that has restarted
                wait_until(
                    lambda: all(cell.client(i).pubsub_numsub("c") == [(b"c", 2)] for i in cell.ids), "the counts"
                )
                cell.wait_equal()
                publish(client, "read", "end")
                assert one.until_end() == other.until_end() == [b"read"]
                publish(client, "unread")
                dead = next(i for i in cell.ids if cell.client(i).client_list(_type="pubsub"))
                cell.kill(dead)
                publish(client, "missed", "end")
                assert one.until_end() == other.until_end() == [b"unread", b"missed"]
                cell.start(dead)
                cell.wait_ready()


@KINDS
@pytest.mark.parametrize("protocol", [2, 3])
def test_each_kind_of_subscription_resumes(cell, kind, protocol):
    client = cell.client(1)
    with hearing(kind, cell.ports[1], protocol=protocol, decode_responses=True) as one:
        one.join("subscribe", "c")
        one.join("subscribe", "left")
        one.join("psubscribe", "p*")
        one.call("execute_command", "SSUBSCRIBE", "s")
        assert one.next()["type"] == "ssubscribe"
        cut(cell)
        one.call("unsubscribe", "left")
        one.call("subscribe", "new")
        for channel in "c", "p1", "left", "new":
            client.publish(channel, f"{channel} é")
        client.spublish("s", "s")
        publish(client, "end")
        assert one.until_end() == ["c é", "p1 é", "new é", "s"]
        assert one.next()["type"] == "unsubscribe" and {*one.subscriber.channels} == {"c", "new"}


@KINDS
def test_a_connection_may_break_within_a_message(cell, kind):
    with closing(wire := Wire(cell.ports[1])), hearing(kind, int(wire.address.rpartition(":")[2])) as one:
        one.join("subscribe", "c")
        for budget in range(0, 150, 30):
            wire.budgets["down"] = budget
            publish(cell.client(1), 1, 2, "end")
            assert one.until_end() == [b"1", b"2"] and not wire.budgets


@KINDS
@pytest.mark.parametrize("protocol", [2, 3])
def test_health_checks_and_positions_are_not_shown(cell, kind, protocol):
    with hearing(kind, cell.ports[1], protocol=protocol, health_check_interval=3600) as one:
        one.join("subscribe", "c")
        one.subscriber._checked_at -= 3600
        assert one.next() is None
        publish(cell.client(1), "m")
        assert one.next()["data"] == b"m"


def test_long_messages_resume_with_tls(tmp_path):
    with Cell(tmp_path, 1, fsync="never", tls=True) as cell:
        trust = {"ssl_ca_certs": cell.client(1).get_connection_kwargs()["ssl_ca_certs"]}
        with hearing(Client, cell.ports[1], **trust) as one, hearing(AsyncClient, cell.ports[1], **trust) as other:
            for each in one, other:
                each.join("subscribe", "c")
            publish(cell.client(1), long := bytes(100_000))
            cut(cell)
            publish(cell.client(1), long, "end")
            assert one.until_end() == other.until_end() == [long, long]


def test_a_later_subscription_gets_no_earlier_message(cell):
    with hearing(Client, cell.ports[1]) as one:
        one.join("subscribe", "other")
        publish(cell.client(1), "early")
        one.join("subscribe", "c")
        cut(cell)
        publish(cell.client(1), "end")
        assert one.until_end() == []


def assert_loss(one, client, channel="c"):
    """Check that the error comes once, and only when the subscription is in force again."""
    with pytest.raises(MessagesLost):
        one.next()
    publish(client, "after", "end", channel=channel)
    assert one.until_end() == [b"after"]


def test_a_restart_of_the_whole_cell_is_reported(tmp_path):
    with Cell(tmp_path, 1, fsync="never") as cell, hearing(Client, cell.ports[1]) as one:
        one.join("subscribe", "c")
        cell.kill(1)
        cell.start(1)
        cell.wait_ready()
        publish(cell.client(1), "lost")
        assert_loss(one, cell.client(1))


@KINDS
@pytest.mark.parametrize("channel", ["__keyevent@0__:set", "__redis__:invalidate", "+switch-master"])
def test_what_no_replica_keeps_is_reported(cell, kind, channel):
    cell.client(1).config_set("notify-keyspace-events", "E$")
    with hearing(kind, cell.ports[1]) as one:
        one.join("subscribe", channel)
        cut(cell)
        assert_loss(one, cell.client(1), channel)


@KINDS
def test_a_user_who_may_not_resume_learns_of_the_loss(cell, kind):
    cell.client(1).execute_command("ACL SETUSER plain on >x allchannels +@all -fpl.proxy")
    with hearing(kind, cell.ports[1], username="plain", password="x") as one:
        one.join("subscribe", "c")
        cut(cell)
        assert_loss(one, cell.client(1))


def test_more_than_a_subscriber_may_buffer_is_reported(cell):
    client = cell.client(1)
    client.config_set("client-output-buffer-limit", "pubsub 1mb 0 0")
    try:
        with hearing(Client, cell.ports[1]) as one:
            one.join("subscribe", "c")
            cut(cell)
            publish(client, *[bytes(600_000)] * 2)
            assert_loss(one, client)
    finally:
        client.config_set("client-output-buffer-limit", "pubsub 32mb 8mb 60")


def test_a_refused_subscription_does_not_end_the_others(cell):
    cell.client(1).execute_command("ACL SETUSER narrow on >x resetchannels &c +@all")
    with hearing(Client, cell.ports[1], username="narrow", password="x") as one:
        one.join("subscribe", "c")
        one.call("subscribe", "secret")
        with pytest.raises(redis.exceptions.NoPermissionError):
            one.next()
        cut(cell)
        publish(cell.client(1), "missed", "end")
        assert one.next()["channel"] == b"c"
        with pytest.raises(redis.exceptions.NoPermissionError):
            one.next()
        assert one.until_end() == [b"missed"]


def test_a_lost_connection_to_the_proxy_is_reported(cell):
    with proxy_to(cell.addresses()) as proxy, closing(wire := Wire(proxy.port)):
        with hearing(Client, int(wire.address.rpartition(":")[2])) as one:
            one.join("subscribe", "c")
            wire.budgets["down"] = 0
            publish(cell.client(1), "lost")
            assert_loss(one, cell.client(1))


def test_a_loss_in_a_cluster_is_reported(tmp_path):
    with cluster(tmp_path, 2) as (near, far), hearing(Client, near.ports[1], far.ports[1]) as one:
        one.join("subscribe", "c")
        cut(near)
        assert_loss(one, near.client(1))


def test_a_thread_without_a_handler_shows_the_loss_and_goes_on(cell, monkeypatch):
    seen = queue.Queue()
    monkeypatch.setattr(threading, "excepthook", lambda hooked: seen.put(hooked.exc_type))
    with hearing(Client, cell.ports[1]) as one:
        one.subscriber.subscribe(**{"+switch-master": lambda message: seen.put(message["data"])})
        assert one.next()["type"] == "subscribe"
        thread = one.subscriber.run_in_thread(0.01, daemon=True)
        cut(cell)
        assert seen.get(timeout=WAIT_S) is MessagesLost
        publish(cell.client(1), "after", channel="+switch-master")
        assert seen.get(timeout=WAIT_S) == b"after"
        thread.stop()
        thread.join()


def test_a_task_without_a_handler_does_the_same(cell):
    async def run():
        seen = asyncio.Queue()
        asyncio.get_running_loop().set_exception_handler(lambda _, facts: seen.put_nowait(type(facts["exception"])))
        async with AsyncClient(cell.addresses()) as client, client.pubsub() as subscriber, asyncio.timeout(WAIT_S):
            await subscriber.subscribe(**{"+switch-master": lambda message: seen.put_nowait(message["data"])})
            assert (await subscriber.get_message(timeout=WAIT_S))["type"] == "subscribe"
            task = asyncio.create_task(subscriber.run())
            cut(cell)
            assert await seen.get() is MessagesLost
            await client.publish("+switch-master", "after")
            assert await seen.get() == b"after"
            task.cancel()

    asyncio.run(run())


def test_closing_ends_a_read_in_another_thread(cell):
    with hearing(Client, cell.ports[1]) as one:
        one.join("subscribe", "closing")
        seen = queue.Queue()

        def listen():
            try:
                for message in one.subscriber.listen():
                    seen.put(message["data"])
            except redis.ConnectionError, RuntimeError:
                pass
            seen.put(None)

        threading.Thread(target=listen, daemon=True).start()
        publish(cell.client(1), "m", channel="closing")
        assert seen.get(timeout=WAIT_S) == b"m"
        one.subscriber.close()
        assert seen.get(timeout=WAIT_S) is None
        wait_until(lambda: cell.client(1).pubsub_numsub("closing") == [(b"closing", 0)], "the end of the subscription")
