"""What the polls between cells pass on, and what clients see of them."""

from contextlib import ExitStack, contextmanager, suppress

import pytest
from tests.kit.clusters import cluster, slots_of, tool

from fastpaxos_live.testing import WAIT_S, Connection, wait_until


@pytest.fixture(scope="module")
def two(tmp_path_factory):
    with cluster(tmp_path_factory.mktemp("two"), 2) as made:
        yield made


@contextmanager
def subscribers(cell):
    """Have one at each replica. Its channel is quiet, so it is never closed for being slow."""
    with ExitStack() as stack:
        for port in cell.ports.values():
            stack.enter_context(Connection(port)).ask(b"SUBSCRIBE", b"quiet")
        yield


def lose_subscribers(cell, ids):
    with suppress(AssertionError):
        return wait_until(lambda: not any(cell.info(i)["pubsub_clients"] for i in ids), "their end", WAIT_S / 3)


def polls_at(client):
    return sum(row["calls"] for name, row in client.info("commandstats").items() if "fpl.cluster" in name)


def test_each_gain_of_slots_raises_the_epoch(two):
    def epoch(cell):
        with cell.client(1) as client:
            return int(client.execute_command("CLUSTER INFO")["cluster_my_epoch"])

    for target, source in two, two[::-1]:
        before = epoch(target), epoch(source)
        tool("move", target, min(slots_of(source)))
        assert epoch(target) > before[0] and epoch(source) >= before[1]


def test_polls_are_no_slow_commands(two):
    with two[0].client(1) as client:
        client.config_set("slowlog-log-slower-than", 0)
        tool("move", two[0], min(slots_of(two[1])))
        assert not [entry for entry in client.slowlog_get(128) if entry["command"].startswith(b"FPL.CLUSTER")]


@pytest.mark.long
def test_no_cell_offers_a_dead_follower(tmp_path):
    with cluster(tmp_path, 2, replicas=3) as (one, other):
        dead = min({*other.ids} - {other.master()})

        def offers(i):
            with one.client(i) as client:
                runs = client.execute_command("CLUSTER", "SLOTS")
            return any(node[1] == other.ports[dead] for run in runs for node in run[2:])

        other.kill(dead)
        wait_until(lambda: not any(map(offers, one.ids)), "its end is known")
        other.start(dead)
        wait_until(lambda: all(map(offers, one.ids)), "its return is known")


@pytest.mark.long
def test_a_burst_arrives(two):
    one, other = two
    with other.client(1).pubsub() as far, one.client(1).pipeline(transaction=False) as burst:
        far.subscribe("news")
        far.get_message(timeout=WAIT_S)
        for n in range(10_000):
            burst.publish("news", f"{n:<1000}")
        burst.execute()
        assert [int(far.get_message(timeout=WAIT_S)["data"]) for _ in range(10_000)] == [*range(10_000)]


@pytest.mark.long
def test_subscribers_that_miss_messages_of_another_cell_are_closed_at_all_replicas(tmp_path):
    with cluster(tmp_path, 2, replicas=3, lease={"election_timeout_ms": 5000}) as (one, other), subscribers(other):
        other.pause(master := other.master())
        with one.client(one.master()) as client:
            for _ in range(24):
                client.publish("news", bytes(1 << 20))
        other.resume(master)
        wait_until(lambda: not any(other.info(i)["pubsub_clients"] for i in other.ids), "their end")
        assert any("from another cell" in other.log(i).read_text() for i in other.ids)


@pytest.mark.long
@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_change_of_master_closes_subscribers_only_if_they_miss_a_message(tmp_path, core):
    with cluster(tmp_path, 2, replicas=3, core=core) as (one, other), subscribers(other):
        other.restart(restarted := other.master())
        tool("move", other, min(slots_of(one)))
        assert all(other.info(i)["pubsub_clients"] for i in {*other.ids} - {restarted})
        other.pause(master := other.master())
        with one.client(one.master()) as client:
            client.publish("news", "lost")
        other.kill(master)
        wait_until(lambda: not any(other.info(i)["pubsub_clients"] for i in {*other.ids} - {master}), "their end")


@pytest.mark.long
def test_a_message_that_dies_with_its_master_closes_the_subscribers_of_other_cells(tmp_path):
    with cluster(tmp_path, 2, replicas=3, lease={"election_timeout_ms": 5000}) as (one, other), subscribers(other):
        with one.client(one.master()) as client, other.client(1).pubsub() as far:
            far.subscribe("news")
            far.get_message(timeout=WAIT_S)
            wait_until(lambda: client.publish("news", "first") + 1 and far.get_message(timeout=0.1), "the polls")
            other.pause(master := other.master())
            for _ in range(3):  # a poll that is under way does not take all
                client.publish("news", bytes(5 << 20))
            one.kill(one.master())
            other.resume(master)
            assert lose_subscribers(other, other.ids)


@pytest.mark.long
def test_a_fetched_message_that_dies_with_its_master_closes_the_subscribers_of_that_cell(tmp_path):
    with cluster(tmp_path, 2, replicas=3, lease={"election_timeout_ms": 5000}) as (one, other), subscribers(other):
        followers = {*other.ids} - {master := other.master()}
        with one.client(one.master()) as client, other.client(master).pubsub() as far:
            far.subscribe("news")
            far.get_message(timeout=WAIT_S)
            wait_until(lambda: client.publish("news", "first") + 1 and far.get_message(timeout=1), "the polls")
            for i in followers:
                other.pause(i)
            client.publish("news", bytes(8 << 20))  # more than their sockets take
            wait_until(lambda: len(far.get_message(timeout=WAIT_S)["data"]) == 8 << 20, "the message")
            before = polls_at(client)
            wait_until(lambda: polls_at(client) > before + 1, "another poll")
            other.kill(master)
        for i in followers:
            other.resume(i)
        assert lose_subscribers(other, followers)


@pytest.mark.long
def test_the_hand_overs_of_a_cell_cost_other_cells_no_message(tmp_path):
    with cluster(tmp_path, 2, replicas=3) as (one, other), other.client(2).pubsub() as far:
        far.subscribe("news")
        far.get_message(timeout=WAIT_S)
        with one.client(1) as client:
            wait_until(lambda: client.publish("news", "") + 1 and far.get_message(timeout=1), "the polls")
        ids = other.client(2).client_list(_type="pubsub")
        for n in range(4):
            with one.client(master := one.master()) as client, client.pipeline(transaction=False) as burst:
                for _ in range(1000):
                    burst.publish("news", n)
                burst.execute_command("FAILOVER").execute()
            assert [int(far.get_message(timeout=WAIT_S)["data"]) for _ in range(1000)] == [n] * 1000
            wait_until(lambda master=master: one.master() != master, "the hand-over")
        assert [line["id"] for line in other.client(2).client_list(_type="pubsub")] == [line["id"] for line in ids]
