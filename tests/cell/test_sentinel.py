"""Clients in Sentinel mode find the master at any replica."""

import pytest
import redis
from redis.sentinel import MasterNotFoundError, Sentinel

from fastpaxos_live.testing import HOST, WAIT_S, Cell, Connection, wait_until

PASSWORD = "a long enough password"


def sentinel_at(cell, id, protocol=2):
    options = {"password": cell.password, "socket_timeout": WAIT_S, "protocol": protocol}
    return Sentinel([(HOST, cell.ports[id])], sentinel_kwargs=options, min_other_sentinels=2, **options)


def test_each_replica_names_the_master_that_it_follows(tmp_path):
    with Cell(tmp_path, password=PASSWORD, env={id: {"FASTPAXOS_SENTINEL_NAME": "jobs"} for id in (1, 2, 3)}) as cell:
        master = cell.wait_ready()
        address = {id: (HOST, port) for id, port in cell.ports.items()}
        follower, other = (id for id in cell.ids if id != master)
        for id, protocol in zip(cell.ids, (2, 3, 2), strict=True):
            sentinel = sentinel_at(cell, id, protocol)
            assert sentinel.discover_master("jobs") == address[master]
            wait_until(lambda s=sentinel: len(s.discover_slaves("jobs")) == 2, "both followers")
            assert sorted(sentinel.discover_slaves("jobs")) == sorted([address[follower], address[other]])
            assert sentinel.master_for("jobs").incr("n") == id
        asked = cell.client(follower, protocol=2)
        assert {each["port"] for each in asked.sentinel_sentinels("jobs")} == {cell.ports[master], cell.ports[other]}
        assert asked.sentinel_get_master_addr_by_name("mymaster") is None
        with pytest.raises(redis.ResponseError, match="No such master"):
            asked.sentinel_master("mymaster")
        wait_until(lambda: "sentinel_name" in cell.log(follower).read_text(), "a hint in the log")
        with Connection(cell.ports[follower]) as stranger:
            assert stranger.ask(b"SENTINEL", b"MASTERS").startswith(b"-NOAUTH")

        events, application = asked.pubsub(), asked.pubsub()
        events.subscribe("+switch-master")
        application.psubscribe("*")
        assert events.get_message(timeout=WAIT_S) and application.get_message(timeout=WAIT_S)
        cell.kill(master)
        heard = events.get_message(timeout=WAIT_S)["data"].decode()
        successor = cell.master()
        assert heard == f"jobs {HOST} {cell.ports[master]} {HOST} {cell.ports[successor]}"
        assert sentinel_at(cell, follower).discover_master("jobs") == address[successor]
        assert address[master] not in sentinel_at(cell, follower).discover_slaves("jobs")
        asked.publish("news", "first")
        assert application.get_message(timeout=WAIT_S)["data"] == b"first"

        cell.kill(other)
        wait_until(lambda: not cell.info(follower)["serving"] and asked.role()[3:4] == [b"connect"], "no master")
        assert asked.sentinel_get_master_addr_by_name("jobs") is None
        with pytest.raises(MasterNotFoundError):
            sentinel_at(cell, follower).discover_master("jobs")


def test_an_answer_waits_for_the_election(tmp_path):
    with Cell(tmp_path, lease={"election_jitter_ms": 3000, "replica_ms": 500}) as cell:  # so it waits long
        master = cell.wait_ready()
        asked = cell.client(master % 3 + 1)
        assert asked.sentinel_get_master_addr_by_name("mymaster")[1] == cell.ports[master]
        cell.kill(master)
        wait_until(lambda: "master_link_status" in (info := asked.info()) and (
            f"r{master}" not in str(info["connected_replicas"])) or info["serving"], "the broken link")
        assert asked.sentinel_get_master_addr_by_name("mymaster")[1] == cell.ports[cell.master()]
