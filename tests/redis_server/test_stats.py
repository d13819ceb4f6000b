"""What INFO counts of requests and errors: the same as a redis-server, also for the commands of a transaction.

A request counts where its client is connected, an error where the reply is made: so the sums over all replicas matter.
"""

import re
from collections import Counter
from collections.abc import Callable

import pytest
from tests.redis_server.served import Served
from tests.redis_server.test_transactions import Clients, Peers
from tests.redis_server.witness import AUTH_BUG, version_at

TALKS = """
a SET k v ; a GET k ; a GET none ; a INCR k ; a INCR n ; a GET ; a GET k l ; a NOSUCH ; a SET k v x ; a INCRBY n x
a SET k v ; a MULTI ; a INCR k ; a SET l 1 ; a INCRBYFLOAT k 1 ; a GET k ; a INCR k ; a EXEC
a SET k v ; a MULTI ; a GET k ; a INCR k ; a EXEC ; a MULTI ; a STRLEN k ; a RENAME none k ; a EXEC
a MULTI ; a SET k v x ; a EXPIRE k x ; a MSET k v l ; a PING x y ; a EXEC
a MULTI ; a SET k v x ; a EXPIRE k x ; a GETEX k EX 0 ; a SELECT 99 ; a EXEC
a EXEC ; a DISCARD ; a MULTI ; a MULTI ; a WATCH k ; a NOSUCH ; a EXEC ; a MULTI ; a GET ; a EXEC
a MULTI ; a HELLO 9 ; a AUTH x y ; a EXEC ; a CLIENT NOSUCH ; a HELLO 9 ; a AUTH x y
a MULTI ; a CLIENT SETNAME ; a EXEC ; a CLIENT ID x
a SET k v ; a RESTORE k 0 x ; a COPY k ; a MULTI ; a RESTORE new 0 x ; a APPEND k w ; a EXEC
""".strip().splitlines()

Ask = Callable[[bytes], bytes]


def counted(info: bytes) -> Counter[str]:
    """Return what the sections say, without the connection's own questions."""
    found: Counter[str] = Counter()
    for name, fields in re.findall(r"^(?:cmdstat|errorstat)_(\S+):(\S+)", info.decode(), re.M):
        for field, count in re.findall(r"(\w+)=(\d+)(?=,|$)", fields):
            if "usec" not in field and name not in ("config|resetstat", "info") and int(count):
                found[f"{name} {field}"] += int(count)
    return found


def stats(talk: str, clients: Clients | Peers, everywhere: list[Ask]) -> Counter[str]:
    """Return the sums over all replicas after this talk."""
    clients.ask("a", b"FLUSHALL")
    for ask in everywhere:
        ask(b"CONFIG RESETSTAT")
    for line in talk.split(" ; "):
        name, *args = line.split(" ")
        clients.ask(name, *(arg.encode() for arg in args))
    return sum((counted(ask(b"INFO commandstats errorstats")) for ask in everywhere), Counter())


@pytest.mark.parametrize("places", ["abc", "bac"])
@pytest.mark.parametrize("talk", TALKS)
def test_each_talk(served: Served, port: int, talk: str, places: str) -> None:
    if "MULTI ; a HELLO 9 ; a AUTH" in talk and version_at(port) >= AUTH_BUG:
        pytest.skip("this Redis leaves out the reply to AUTH")

    def there(line: bytes) -> bytes:
        return peers.ask("b", *line.split())

    def here(place: str) -> Ask:
        return lambda line: watchers.ask(place, *line.split())

    peers, watchers = Peers(port), Clients(served, "abc")
    clients = Clients(served, places)
    found = stats(talk, clients, [here(place) for place in "abc"])
    assert found == stats(talk, peers, [there])
    for one in (peers, watchers, clients):
        one.close()


def test_info_shows_earlier_writes(served: Served) -> None:
    """Also at another replica than the master, which applies them a little later."""
    clients = Clients(served, "bac")
    clients.ask("a", b"FLUSHALL")
    for keys in range(1, 30):
        clients.ask("a", b"SET", b"%d" % keys, b"v")
        assert b"db0:keys=%d," % keys in clients.ask("a", b"INFO", b"keyspace")
    clients.close()
