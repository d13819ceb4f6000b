"""Several clients with transactions: every reply is that of a redis-server.

A client is at the master, at another replica, or both kinds are mixed.
"""

import time
from random import Random

import pytest
from tests.redis_server.served import Served
from tests.redis_server.witness import Reader, Redis, shown

from fastpaxos_live.testing import request, wait_until

PAUSE = "pause"  # until a key with PX 1 is expired
PAUSE_MS = 10
BRIEF_MS = 5  # the life of a key that has to last until the pause

# Requests of the clients a, b and c, in this order.
TALKS = """
a MULTI ; a SET k 1 ; a INCR k ; a GET k ; a EXEC ; a GET k
a MULTI ; a EXEC
a MULTI ; a SET k 1 ; a DISCARD ; a EXISTS k ; a EXEC ; a DISCARD
a MULTI ; a MULTI ; a PING ; a EXEC
a MULTI ; a WATCH k ; a PING ; a EXEC
a MULTI ; a SET k a ; a INCR k ; a APPEND k b ; a EXEC ; a GET k
a MULTI ; a SET k 1 ; a NOSUCH ; a SET l 1 ; a EXEC ; a EXISTS k l ; a EXEC
a MULTI ; a GET ; a PING ; a EXEC ; a PING
a MULTI ; a CLIENT NOSUCH ; a SET k 1 ; a EXEC ; a EXISTS k
a MULTI ; a SET k v x ; a EXPIRE k x ; a PING x y ; a MSET k ; a MSET k v l ; a EXEC
a MULTI ; a SAVE ; a PING ; a EXEC
a MULTI ; a SHUTDOWN ; a PING ; a EXEC
a MULTI ; a SYNC ; a PSYNC x 1 ; a DISCARD ; a PING
a MULTI ; a PING ; a EXEC x ; a EXEC
a MULTI ; a DISCARD x ; a PING ; a EXEC
a MULTI x ; a EXEC x ; a DISCARD x ; a WATCH ; a UNWATCH x ; a EXEC
a MULTI ; a UNWATCH ; a CLIENT GETNAME ; a ECHO x ; a CONFIG SET nosuch x ; a EXEC
a MULTI ; a RESET ; a EXEC ; a PING
a MULTI ; a NOSUCH ; a RESET ; a PING
a MULTI ; a SET k 1 ; b GET k ; b SET k 2 ; a INCR k ; a EXEC ; b GET k
a MULTI ; a SELECT 3 ; a SET k 3 ; a SELECT 0 ; a GET k ; a EXEC ; a SELECT 3 ; a GET k
a MULTI ; a SELECT 3 ; a SET k 3 ; a DISCARD ; a SET k 0 ; a SELECT 3 ; a GET k
a MULTI ; a SELECT 99 ; a PING ; a EXEC
a MULTI ; a SELECT 3 ; a SET k 3 ; a EXEC ; a GET k ; a SELECT 0 ; a GET k
a MULTI ; a SELECT 3 ; a GET k ; a EXEC ; a SET k 3 ; a SELECT 0 ; a EXISTS k ; a SELECT 3 ; a GET k
a MULTI ; a SELECT 3 ; a SET k 3 ; a NOSUCH ; a EXEC ; a SET k 0 ; a SELECT 3 ; a EXISTS k
a SET k 1 ; a WATCH k ; b SET k 2 ; a MULTI ; a SELECT 3 ; a EXEC ; a GET k
a SET k 1 ; a WATCH k ; a MULTI ; a SELECT 3 ; a EXEC ; a EXISTS k ; a MULTI ; a SELECT 0 ; a EXEC ; a GET k
a MULTI ; a MOVE k 1 ; a SWAPDB 0 1 ; a FLUSHALL ; a DBSIZE ; a EXEC
a MULTI ; a HELLO 9 ; a AUTH x y z ; a DEBUG NOSUCH ; a OBJECT ENCODING k ; a EXEC
a SET k 1 ; a WATCH k ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 1 ; a MULTI ; a PING ; a EXEC ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; a SET k 2 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH a b c k d ; b INCR k ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; a WATCH l ; b SET l 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b GET k ; b TTL k ; b EXISTS k ; b SET l 1 ; a MULTI ; a SET k 2 ; a EXEC ; b GET k
a SET k 1 ; a WATCH k ; b SET k 1 ; a UNWATCH ; a MULTI ; a PING ; a EXEC
a UNWATCH ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b DEL k ; b SET k 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; a MULTI ; a DISCARD ; b SET k 2 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 2 ; a MULTI ; a DISCARD ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 2 ; a RESET ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 2 ; a EXEC ; a DISCARD ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 2 ; a EXEC x ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 2 ; a MULTI ; a NOSUCH ; a EXEC ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SET k 2 ; a MULTI ; a PING ; a EXEC x ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b EXPIRE k 100 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b PERSIST k ; b SETRANGE k 0 "" ; b SET k 2 NX ; b DEL l ; a MULTI ; a PING ; a EXEC
a SET k 1 EX 100 ; a WATCH k ; b PERSIST k ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b RENAME k l ; b RENAME l k ; a MULTI ; a PING ; a EXEC
a WATCH k ; a MULTI ; a SET k 1 ; a EXEC ; a GET k
a WATCH k ; b SET k 1 ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SET k 1 ; b DEL k ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SET k 1 ; b FLUSHALL ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SET k 1 ; b MOVE k 1 ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SET k 1 PX 1 ; pause ; a MULTI ; a PING ; a EXEC
a WATCH k ; b DEL k ; b EXPIRE k 9 ; b GETDEL k ; b INCR l ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SET k a ; b INCR k ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b FLUSHALL ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b FLUSHDB ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k l ; a FLUSHALL ; a PING ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SET l 1 ; b FLUSHALL ; b FLUSHDB ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SELECT 1 ; b SET k 1 ; b FLUSHDB ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; a SELECT 1 ; a SET k 2 ; a MULTI ; a GET k ; a EXEC
a SET k 1 ; a WATCH k ; a SELECT 1 ; b SET k 2 ; a MULTI ; a GET k ; a EXEC
a WATCH k ; b SELECT 1 ; b SET k 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SWAPDB 0 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SWAPDB 0 1 ; b SWAPDB 0 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b SWAPDB 0 0 ; b SWAPDB 1 2 ; a MULTI ; a PING ; a EXEC
b SELECT 1 ; b SET k 1 ; a WATCH k ; b SWAPDB 0 1 ; a MULTI ; a PING ; a EXEC
a SET l 1 ; a WATCH k ; b SWAPDB 0 1 ; a MULTI ; a PING ; a EXEC
a WATCH k ; b SELECT 1 ; b SET k 1 ; b SWAPDB 0 1 ; b SWAPDB 0 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 PX 1 ; pause ; a WATCH k ; a MULTI ; a PING ; a EXEC
a SET k 1 PX 1 ; pause ; a WATCH k ; b GET k ; b DEL k ; b FLUSHDB ; a MULTI ; a PING ; a EXEC
a SET k 1 PX 1 ; pause ; a WATCH k ; b SET k 2 ; a MULTI ; a PING ; a EXEC
a SET k 1 PX 1 ; pause ; a WATCH k ; a SWAPDB 0 1 ; a MULTI ; a PING ; a EXEC
a SET k 1 PX 1 ; pause ; b SELECT 1 ; b WATCH k ; b SWAPDB 0 1 ; b MULTI ; b PING ; b EXEC
a SET k 1 PX 1 ; b SELECT 1 ; b SET k 1 PX 1 ; pause ; b WATCH k ; b SWAPDB 0 1 ; b MULTI ; b PING ; b EXEC
a SET k 1 PX 5 ; a WATCH k ; pause ; a MULTI ; a PING ; a EXEC
a SET k 1 ; a WATCH k ; b WATCH k ; a MULTI ; a INCR k ; b MULTI ; b INCR k ; a EXEC ; b EXEC ; c GET k
a SET k 1 ; a WATCH k ; b MULTI ; b SET k 2 ; a MULTI ; a INCR k ; b EXEC ; a EXEC ; c GET k
""".strip().splitlines()

PLACES = ["aaa", "bbb", "bab", "abc"]  # of the clients; a is the master


class Clients:
    """The clients of a cell."""

    def __init__(self, served: Served, places: str) -> None:
        self.served = served
        ids = [served.serving, *(id for id in served.ids if id != served.serving)]
        self.at = {name: ids["abc".index(place)] for name, place in zip("abc", places, strict=True)}
        self.conns = {name: served.open(id) for name, id in self.at.items()}

    def ask(self, name: str, *args: bytes) -> bytes:
        """Return the whole reply to a request."""
        id, conn, found = self.at[name], self.conns[name], b""
        self.served.feed(id, conn, request(*args))
        for _ in range(1000):
            self.served.answer(id)
            found += self.served.replicas[id].drain_client(conn)
            try:
                Reader(found).next()
                return found
            except (ValueError, AssertionError):  # not yet whole
                self.served.step()
        raise AssertionError(f"no reply to {args}")

    def pause(self) -> None:
        self.served.run(PAUSE_MS)

    def close(self) -> None:
        for name, conn in self.conns.items():
            self.served.close(self.at[name], conn)


class Peers:
    """The same clients of a redis-server."""

    def __init__(self, port: int) -> None:
        self.conns = {name: Redis(port) for name in "abc"}
        self.began = self.paused = time.monotonic()

    def ask(self, name: str, *args: bytes) -> bytes:
        return self.conns[name].ask(*args)

    def pause(self) -> None:
        self.paused = time.monotonic()
        time.sleep(PAUSE_MS / 1000)

    def close(self) -> None:
        for conn in self.conns.values():
            conn.close()


def replies(clients: Clients | Peers, talk: str) -> list[str]:
    clients.ask("a", b"FLUSHALL")
    found = []
    for line in talk.split(" ; "):
        if line == PAUSE:
            clients.pause()
            continue
        name, *args = line.replace('""', "").split(" ")
        found.append(f"{line}: {shown(Reader(clients.ask(name, *(arg.encode() for arg in args))).next())}")
    clients.close()
    return found


def witnessed(port: int, talk: str) -> list[str]:
    """Return the replies of the redis-server. It has the real clock, so a key may expire before the talk wants it."""

    def in_time() -> list[str]:
        found = replies(peers := Peers(port), talk)
        return [] if f"PX {BRIEF_MS} " in talk and peers.paused - peers.began >= BRIEF_MS / 1000 else found

    return wait_until(in_time, "a talk that reaches its pause in time")


@pytest.fixture(scope="module")
def expected(port: int) -> list[list[str]]:
    return [witnessed(port, talk) for talk in TALKS]


@pytest.mark.parametrize("places", PLACES)
def test_each_talk(served: Served, expected: list[list[str]], places: str) -> None:
    found = [replies(Clients(served, places), talk) for talk in TALKS]
    assert found == expected


ABOUT = "WATCH k;WATCH l k;UNWATCH;MULTI;MULTI;EXEC;EXEC;DISCARD".split(";")
OTHERS = (
    "GET k;SET k 1;SET l 2;DEL k;DEL k l;INCR k;APPEND k x;EXPIRE k 100;PERSIST k;RENAME k l;RENAME l k;"
    "COPY k l REPLACE;GETDEL k;SETNX k 3;MOVE k 1;FLUSHDB;PING;MSET k 1 l 2;SET k 1 XX;GETEX k EX 50;SETRANGE l 1 y;"
    "BITOP NOT l k;EXISTS k l;NOSUCH;FLUSHALL;SELECT 1;SELECT 0"
).split(";")


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(4))
def test_any_talk(served: Served, port: int, seed: int) -> None:
    """After SWAPDB, EXEC may reply null although no key has changed: then the rest is not compared."""
    random = Random(seed)
    executed = refused = 0
    for _ in range(40):
        cell, redis = Clients(served, random.choice(PLACES)), Peers(port)
        told, swapped = [], False
        for clients in (cell, redis):
            clients.ask("a", b"FLUSHALL")
        for _ in range(120):
            name, line = random.choice("aabbc"), random.choice(ABOUT if random.random() < 0.4 else OTHERS)
            line = line if random.random() < 0.99 else "SWAPDB 0 1"
            swapped |= line == "SWAPDB 0 1"
            args = line.encode().split(b" ")
            here, there = (shown(Reader(clients.ask(name, *args)).next()) for clients in (cell, redis))
            told.append(f"{name} {line}: {here}")
            if swapped and line == "EXEC" and here == "nil":
                break
            assert here == there, "\n".join(told)
            executed += here.startswith("[")
            refused += line == "EXEC" and here == "nil"
        cell.close()
        redis.close()
    assert executed > 20 and refused > 5
