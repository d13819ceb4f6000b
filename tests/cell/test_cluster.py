"""`fastpaxos-live cluster`, and what the cells of a cluster do for each other, on real processes."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from redis.crc import key_slot
from tests.kit.clusters import cells, client, cluster, key_in, slots_of, tool

from fastpaxos_live.host._cluster import calls
from fastpaxos_live.spec.rights import CELL_USER
from fastpaxos_live.testing import HOST, WAIT_S, Connection, free_ports, wait_until


def master_of(cell, **options):
    return cell.client(cell.master(), **options)


def steps(*some):
    return [cell.info(cell.master())["instance_applied"] for cell in some]


@pytest.fixture(scope="module")
def two(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("two"), 2) as made:
        yield made


def test_mistakes_are_refused_by_name_and_change_nothing(two, tmp_path, capsys):
    one, _ = two
    with cells(tmp_path, 4) as (twin, _, full, foreign):
        master_of(full).set("k", "v")
        tool("add", foreign)
        before = steps(*two, twin, full, foreign)
        for action, *words, code, said in (
            ("add", one, f"{HOST}:{free_ports(1)[0]}", 1, "refused"), ("add", one, "no:port", 2, "no:port"),
            ("add", one, full, 1, "has 1 keys"), ("add", one, foreign, 1, "another cluster"),
            ("add", one, twin, 1, "the same id"), ("add", full, 1, "--yes"), ("move", one, "5-1", 2, "5-1"),
            ("move", one, "16384", 2, "16384"), ("move", full, "1", 1, "in no cluster"),
        ):
            capsys.readouterr()
            tool(action, *words, code=code)
            assert said in capsys.readouterr().err
        tool("move", one, "16000", "--dry-run")
        assert steps(*two, twin, full, foreign) == before


def test_messages_reach_the_other_cell_and_shard_channels_follow_their_slot(two):
    one, other = two
    channel = key_in(slots_of(one), "channel").encode()
    with master_of(other).pubsub() as far, master_of(one).pubsub() as near, Connection(other.ports[1]) as raw:
        far.subscribe("news")
        near.ssubscribe(channel)
        assert [one.get_message(timeout=WAIT_S)["type"] for one in (far, near)] == ["subscribe", "ssubscribe"]
        assert raw.ask(b"SSUBSCRIBE", channel).startswith(b"-MOVED")
        assert master_of(one).publish("news", "hello") == 0
        assert far.get_message(timeout=WAIT_S)["data"] == b"hello"
        tool("move", other, key_slot(channel))
        assert near.get_message(timeout=WAIT_S)["type"] == "sunsubscribe"


def test_a_blocked_client_follows_its_queue(two):
    one, other = two
    queue = key_in(slots_of(one), "queue")
    with ThreadPoolExecutor(1) as pool, client(one) as consumer, client(one) as producer:
        job = pool.submit(consumer.blpop, queue, 20)
        wait_until(lambda: one.info(1)["blocked_clients"], "a waiter")
        tool("move", other, key_slot(queue.encode()))
        producer.rpush(queue, "job")
        assert job.result() == (queue.encode(), b"job")


def test_no_slot_moves_while_a_clock_stands_still(two, capsys):
    one, other = two
    for held in two:
        master_of(held).execute_command("FPL.FOLLOW", "", "x")
        tool("move", other, min(slots_of(one)), code=1)
        assert "import --follow" in capsys.readouterr().err
        master_of(held).execute_command("FPL.FOLLOW", "x", "")
    tool("move", other, min(slots_of(one)))


def test_a_new_cell_gets_users_and_functions(tmp_path):
    with cells(tmp_path, 2) as (one, other):
        master_of(one).function_load("#!lua name=lib\nredis.register_function('f', function() return 7 end)")
        master_of(one).execute_command("ACL", "SETUSER", "app", "on", ">pw", "~*", "+@all")
        tool("add", one, other)
        assert master_of(other, username="app", password="pw").fcall("f", 0) == 7


def test_the_key_of_the_cells_allows_only_their_calls(tmp_path, monkeypatch):
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "secret")
    with cluster(tmp_path, 2, password="secret") as (one, other):
        assert len(slots_of(other)) == 8192
        look = calls.encode(calls.Look(0))
        key = calls.reply_of(master_of(one).execute_command("FPL.CLUSTER", "CALL", look), calls.View).map.key.encode()
        with Connection(one.ports[1]) as raw:
            assert raw.ask(b"FPL.CLUSTER", b"CALL", look).startswith(b"-NOAUTH")
            assert raw.ask(b"AUTH", CELL_USER, key[::-1]).startswith(b"-WRONGPASS")
            assert raw.ask(b"AUTH", CELL_USER, key) == b"+OK"
            for request in (b"GET", b"k"), (b"INFO",), (b"ACL", b"LIST"), (b"FPL.CLUSTER", b"CALL", look):
                assert raw.ask(*request).startswith(b"-NOPERM")
            assert raw.ask(b"FPL.CLUSTER", b"CALL", b"\xc1").startswith(b"-ERR this is no request")


def test_repair_introduces_cells_that_have_lost_each_other(tmp_path, capsys):
    with cluster(tmp_path, 2) as (one, other):
        tool("move", one, "0-16383")  # so that it no longer calls the other one
        other.kill(1)
        [new] = one.join()
        one.member("replace", one.name_of(1), one.name_of(new))
        other.start(1)
        other.wait_ready()
        tool("repair", one, other)
        assert "has the new addresses" in capsys.readouterr().out
        with pytest.raises(redis.ResponseError, match=f":{one.ports[new]}"):
            master_of(other).get("k")
        tool("move", other, "0-9")


@pytest.mark.long
def test_the_mastership_returns_to_the_preferred_replica(tmp_path):
    with cluster(tmp_path, 2, replicas=3, settings={"prefer": "r2"}) as both:
        one, other = both
        one.restart(2)
        wait_until(lambda: all(cell.master() == 2 for cell in both), "the preferred masters", 90)

        def names_the_master():
            with Connection(one.ports[2]) as raw:
                return raw.ask(b"GET", key_in(slots_of(other)).encode()).endswith(b":%d" % other.ports[2])

        wait_until(names_the_master, "the new master's address in MOVED")
        assert one.stop(2) == 0  # while the other cell's poll waits there
