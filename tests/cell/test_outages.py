"""Clients that give up, or send a request again, while a replica or the disks hang."""

import socket
import time

import pytest
import redis
from bench.systems.disks import HANGS, Disks
from tests.kit import CORES

from fastpaxos_live.config.settings import Lease
from fastpaxos_live.testing import Cell, Connection, request, wait_until

STALL_S = 2 * Lease().election_timeout_ms / 1000
GIVEN_UP = b"-TRYAGAIN the client hung up during an outage, nothing was done"
LOGIN = b"AUTH", b"app", b"password"


def write_at(cell: Cell, i: int, *words: str) -> None:
    def is_done() -> bool:
        with cell.client(i) as client:
            try:
                return client.execute_command(*words) is not None
            except redis.RedisError:
                return False

    wait_until(is_done, "a write")


@pytest.mark.long(but=2)
@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("role", ["master", "follower"])
def test_writes_that_were_given_up_at_a_stalled_replica_are_not_done(tmp_path, core: str, role: str) -> None:
    with Cell(tmp_path, core=core, witnesses={3}) as cell:
        stalled = cell.master() if role == "master" else 3 - cell.master()
        port = cell.ports[stalled]
        with Connection(port) as closed, Connection(port) as restricted, Connection(port) as admin:
            assert admin.ask(b"ACL", b"SETUSER", b"app", b"on", b">password", b"~k", b"+@all") == b"+OK"
            assert restricted.ask(*LOGIN) == b"+OK" and closed.ask(b"PING") == b"+PONG"
            cell.pause(stalled)
            stalled_until = time.monotonic() + STALL_S
            with Connection(port) as unaccepted, Connection(port) as patient:
                closed.send(request(b"SET", b"k", b"closed"))
                closed.close()
                patient.send(request(b"SET", b"patient", b"1"))
                restricted.send(request(b"EVAL", b"return redis.call('SET', KEYS[1], 'script')", b"1", b"k"))
                unaccepted.send(request(b"PING") + request(b"SET", b"k", b"unaccepted"))
                admin.send(request(b"ACL", b"SETUSER", b"late", b"on"))
                for half_closed in restricted, unaccepted, admin:
                    half_closed.socket.shutdown(socket.SHUT_WR)
                write_at(cell, 3 - stalled, "SET", "k", "new")
                wait_until(lambda: time.monotonic() > stalled_until, "a stall of that length")
                cell.resume(stalled)
                assert unaccepted.reply() == b"+PONG"
                replies = [half_closed.reply() for half_closed in (restricted, unaccepted, admin)]
                assert all(reply.startswith(b"-TRYAGAIN") for reply in replies), replies
                if role == "follower":  # a master may first take the writes, and then learn that it is none
                    assert replies == [GIVEN_UP] * 3 and patient.reply() == b"+OK"
        cell.wait_equal()
        with cell.client(cell.master()) as client:
            assert client.get("k") == b"new" and client.acl_getuser("late") is None


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", CORES)
def test_the_defaults_of_redis_py_do_not_repeat_a_write_while_all_disks_hang(tmp_path, core: str) -> None:
    disks = Disks(tmp_path)
    with Cell(tmp_path / "cell", core=core, env=disks.env) as cell:
        for count, is_master in enumerate((True, False), 1):
            asked = next(i for i in cell.ids if (i == cell.wait_ready()) == is_master)
            with redis.Redis(port=cell.ports[asked]) as client:
                client.set("ready", 1)
                disks.strike(HANGS, *cell.ids)
                with pytest.raises(redis.ResponseError, match=r"^UNKNOWN"):
                    client.incr("n")
                disks.release()
                write_at(cell, asked, "SET", "ready", "2")
                assert int(client.get("n") or 0) <= count
