"""MONITOR, SLOWLOG, LATENCY HISTOGRAM and CLIENT LIST show what a redis-server shows, at the master and a follower."""

import re
from collections.abc import Iterator
from shlex import split as words
from typing import Any

import pytest
from tests.redis_server.comparison import entries
from tests.redis_server.served import Served
from tests.redis_server.test_transactions import Clients, Peers
from tests.redis_server.witness import Reader

TALKS = [
    """SET k v ; get k ; INCR k ; GET ; NOSUCH x ; SET k v x ; SELECT 3 ; MSET a 1 b 2 ; PING ; CLIENT GETNAME""",
    """MULTI ; SET k v ; TIME ; GET k ; EXEC ; MULTI ; SET k w ; NOSUCH ; EXEC ; MULTI ; DEL k ; DISCARD ; EXEC""",
    """WATCH k ; MULTI ; MULTI ; WATCH k ; INCR n ; RESET ; CONFIG GET hz ; DEBUG SLEEP 0 ; CLIENT NOSUCH ; ECHO ''""",
    """AUTH hush ; AUTH joe hush ; HELLO 2 AUTH joe hush SETNAME me ; CONFIG SET hz 10 masterauth hush""",
    """CONFIG SET masterauth '' ; ACL SETUSER 'not a name' on >hush ; SET 'a "b"' '\\\a\b\t\n\r\0\x7f\xe9'""",
    f"""SET k {"x" * 128} ; SET k {"x" * 129} ; DEL {"k " * 31} ; DEL {"k " * 32} ; CLIENT SETNAME me ; GET k""",
]


def say(clients: Clients | Peers, name: str, talk: str) -> Any:
    """Send the requests of a talk, and return the last reply."""
    replies = [clients.ask(name, *(word.encode("latin-1") for word in words(line))) for line in talk.split(" ; ")]
    return Reader(replies[-1]).next()


@pytest.fixture(params=["aaa", "bbb"], ids=["master", "follower"])
def both(request: pytest.FixtureRequest, served: Served, port: int) -> Iterator[tuple[Clients, Peers]]:
    both = Clients(served, request.param), Peers(port)
    yield both
    for clients in both:
        say(clients, "c", "CONFIG SET slowlog-log-slower-than 10000 ; FLUSHALL")
        clients.close()


def monitored(clients: Clients | Peers, talk: str) -> list[bytes]:
    say(clients, "b", "MONITOR")
    say(clients, "a", f"{talk} ; ECHO end")
    if isinstance(clients, Clients):
        data = clients.served.replies(clients.at["b"], clients.conns["b"], b'"end"\r\n')
    else:
        data = b""
        while not data.endswith(b'"end"\r\n'):
            data += clients.conns["b"].line()
    assert say(clients, "b", "RESET").text == b"+RESET"
    return [re.sub(rb"^\+\d+\.\d{6} \[(\d+) 127.0.0.1:\d+\]", rb"\1", line) for line in data.splitlines()]


def test_monitor(both: tuple[Clients, Peers]) -> None:
    for talk in TALKS:
        here, there = (monitored(clients, talk) for clients in both)
        assert here == there and b"hush" not in b"".join(here)


def logged(clients: Clients | Peers, talk: str) -> list[object]:
    log = say(clients, "a", f"CONFIG SET slowlog-log-slower-than 0 ; SLOWLOG RESET ; {talk} ; SLOWLOG GET -1")
    ids = [int(entry[0].text[1:]) for entry in log]
    assert ids == list(range(ids[0], ids[-1] - 1, -1))
    return [(entry[3], entry[5]) for entry in log]


def test_slowlog(both: tuple[Clients, Peers]) -> None:
    for talk in [TALKS[0], "MULTI ; SET k v ; GET k ; EXEC", *TALKS[3:]]:
        here, there = (logged(clients, talk) for clients in both)
        assert here == there


@pytest.mark.parametrize("asked", ["", "set CLIENT nosuch", "client|id get"])
def test_histograms_and_percentiles(both: tuple[Clients, Peers], asked: str) -> None:
    def seen(clients: Clients | Peers) -> object:
        talk = "CONFIG RESETSTAT ; SET k v ; SET k v ; GET k ; GET ; CLIENT ID ; CLIENT GETNAME"
        found = dict(entries(say(clients, "a", f"{talk} ; LATENCY HISTOGRAM {asked}")))
        percentiles = re.sub(rb"=\d+\.\d{3}", b"", say(clients, "a", "INFO latencystats"))
        return {name: (one[:3], one[3][-1]) for name, one in found.items()}, sorted(percentiles.splitlines())

    assert seen(both[0]) == seen(both[1])


def test_client_info(both: tuple[Clients, Peers]) -> None:
    def seen(clients: Clients | Peers) -> list[bytes]:
        say(clients, "b", "CLIENT SETNAME other ; CLIENT NO-EVICT on ; MONITOR")
        lines = say(clients, "a", "CLIENT SETNAME asks ; CLIENT LIST").splitlines()
        return re.findall(rb" (?:flags|qbuf|argv-mem)=\S+", b"".join(re.findall(rb"name=[oa].*", b"\n".join(lines))))

    assert seen(both[0]) == seen(both[1])
