"""Replies at each replica of a cell: READONLY, hanging replicas, counters, idle clients, hints."""

import re

import pytest
from structlog.testing import capture_logs
from tests.kit.bare import Clock
from tests.kit.cells import DEFAULTS
from tests.redis_server.served import Served

from fastpaxos_live.codec.reply import unknown
from fastpaxos_live.service.lookup import HINTED_MAX, HintLog, hint_of
from fastpaxos_live.testing import request

LEASE_MS = DEFAULTS["lease_us"] // 1000


class Client:
    """A connection to one replica of a cell."""

    def __init__(self, served: Served, id: int) -> None:
        self.served, self.id, self.conn = served, id, served.open(id)

    def ask(self, line: str) -> str:
        """Return the reply to one request whose arguments have no spaces."""
        self.served.feed(self.id, self.conn, request(*line.encode().split(b" ")))
        return self.served.replies(self.id, self.conn, b"\r\n").decode()

    def fields(self, line: str) -> dict[str, str]:
        return dict(re.findall(r"^(\w+):(.*)\r$", self.ask(line), re.M))


@pytest.fixture
def served(core: str) -> Served:
    return Served(core)


def follower(served: Served) -> int:
    return served.serving % 3 + 1


def test_readonly_reads_are_answered_at_any_replica(served: Served) -> None:
    client = Client(served, follower(served))
    assert client.ask("SET a 1") == "+OK\r\n"
    assert client.ask("READONLY") == "+OK\r\n"
    assert client.ask("GET a") == "$1\r\n1\r\n"
    assert client.ask("SET a 2").startswith("-MOVED 15495 ")
    assert client.ask("GETDEL a").startswith("-MOVED 15495 ")
    assert client.ask("MGET a b") == "*2\r\n$1\r\n1\r\n$-1\r\n"
    assert " flags=r " in client.ask("CLIENT INFO")
    other = Client(served, served.serving)
    assert other.ask("SET a 3") == "+OK\r\n"
    assert client.ask("GET a") == "$1\r\n3\r\n", "as fresh as any read"
    assert client.ask("CLUSTER KEYSLOT a") == ":15495\r\n"
    assert client.ask("GET a") == "$1\r\n3\r\n"
    assert client.ask("READWRITE") == "+OK\r\n"
    assert client.ask("GET a").startswith("-MOVED 15495 ")
    assert client.ask("READONLY") == "+OK\r\n"
    assert client.ask("RESET") == "+RESET\r\n"
    assert client.ask("SET a 4") == "+OK\r\n", "forwarded, as for a client that knows nothing of clusters"


def test_a_pipeline_of_reads_and_writes_after_readonly(served: Served) -> None:
    client = Client(served, follower(served))
    assert client.ask("SET a 1") == "+OK\r\n"
    lines = ["READONLY", "GET a", "SET a 2", "GET a", "STRLEN a", "DEL a", "ECHO end"]
    served.feed(client.id, client.conn, b"".join(request(*line.encode().split()) for line in lines))
    replies = served.replies(client.id, client.conn, b"end\r\n").decode()
    moved = r"-MOVED 15495 127\.0\.0\.1:700\d\r\n"
    value = r"\$1\r\n1\r\n"
    assert re.fullmatch(rf"\+OK\r\n{value}{moved}{value}:1\r\n{moved}\$3\r\nend\r\n", replies), replies


def test_a_replica_that_hangs_is_told_within_two_leases(served: Served) -> None:
    master = Client(served, served.serving)
    hangs = follower(served)
    other = next(id for id in served.ids if id not in (hangs, served.serving))
    address = f"127.0.0.1:{7000 + hangs}@"
    client = Client(served, other)
    assert "fail" not in master.ask("CLUSTER NODES")
    assert master.fields("INFO replication")["connected_slaves"] == "2"
    served.down.add(hangs)
    served.run(2 * LEASE_MS)
    (line,) = (line for line in master.ask("CLUSTER NODES").splitlines() if address in line)
    assert " slave,fail " in line and line.endswith(" disconnected")
    assert master.ask("CLUSTER SHARDS").count("\r\nfail\r\n") == 1
    assert f":{7000 + hangs}\r\n" not in master.ask("CLUSTER SLOTS")
    fields = master.fields("INFO replication")
    assert fields["connected_slaves"] == "1"
    assert f"port={7000 + other}," in fields["slave0"]
    assert str(7000 + hangs) not in master.ask("ROLE")
    assert "fail" not in client.ask("CLUSTER NODES"), "the third replica can't know"
    served.replicas[other].close_peer(hangs, 0)
    assert "fail" in client.ask("CLUSTER NODES"), "but when the connection is gone it does"


def test_a_master_that_hangs_is_told_by_the_others(served: Served) -> None:
    others = [id for id in served.ids if id != served.serving]
    client = Client(served, others[0])
    assert client.fields("INFO replication")["master_link_status"] == "up"
    served.down |= {served.serving, others[1]}  # or another master would be elected
    served.run(2 * LEASE_MS)
    line = next(line for line in client.ask("CLUSTER NODES").splitlines() if "0-16383" in line)
    assert " master,fail " in line
    assert client.fields("INFO replication")["master_link_status"] == "down"
    assert f":{7000 + served.serving}\r\n" in client.ask("CLUSTER SLOTS"), "the slots have to be someone's"


def test_sentinel_names_no_master_that_has_lost_its_majority(served: Served) -> None:
    client, asked = Client(served, served.serving), "SENTINEL GET-MASTER-ADDR-BY-NAME mymaster"
    assert str(7000 + served.serving) in client.ask(asked)
    served.down |= {id for id in served.ids if id != served.serving}
    served.run(LEASE_MS * 5 // 4)
    assert client.fields("INFO replication")["role"] == "master"
    assert str(7000 + served.serving) not in client.ask(asked)


def test_busy_clients_are_listed_as_such(served: Served) -> None:
    watcher, client = Client(served, served.serving), Client(served, served.serving)
    id = int(client.ask("CLIENT ID")[1:])
    served.run(2500)
    client.ask("GET a")
    lines = [dict(re.findall(r"([\w-]+)=(\S*)", line)) for line in watcher.ask("CLIENT LIST").splitlines()[1:] if line]
    assert [(row["idle"], row["cmd"]) for row in lines] == [("0", "client|list"), ("0", "get")]
    served.run(2500)
    assert "idle=2 " in watcher.ask(f"CLIENT LIST ID {id}")
    client.ask("NOSUCH")
    assert " cmd=NULL " in watcher.ask(f"CLIENT LIST ID {id}")


TRANSACTION = {  # the requests of a client, and what a redis-server lists of it after each: flags, and queued commands
    "GET a": ("N", "-1"), "WATCH a": ("N", "-1"), "MULTI": ("x", "0"), "SET a 1": ("x", "1"), "PING": ("x", "2"),
    "CLIENT ID": ("x", "3"), "NOSUCH": ("x", "3"), "DEL a": ("x", "3"), "DISCARD": ("N", "-1"),
}  # fmt: skip


def test_clients_with_a_transaction_are_listed_as_such(served: Served) -> None:
    for id in (served.serving, follower(served)):
        watcher, client = Client(served, id), Client(served, id)
        for line, wanted in TRANSACTION.items():
            client.ask(line)
            assert re.findall(r" flags=(\w+) .* multi=(\S+) ", watcher.ask("CLIENT LIST"))[1] == wanted, line
        for line in ("READONLY", "MULTI"):
            client.ask(line)
        assert " flags=xr " in watcher.ask("CLIENT LIST")


def test_requests_and_errors_of_the_core_are_counted(served: Served) -> None:
    client, other = Client(served, served.serving), Client(served, follower(served))
    client.ask("CONFIG RESETSTAT")
    for line in ("SET a x", "SET e 1", "APPEND e 2", "GET a", "GET none", "MGET a none a", "EXISTS a a none", "INCR a"):
        client.ask(line)
    for line in ("TTL a", "TTL none", "TYPE a", "STRLEN none", "GETEX a", "GETDEL none", "SET a x GET", "SET a", "NO"):
        client.ask(line)
    assert other.ask("INCR a").startswith("-ERR value")
    stats = client.fields("INFO stats errorstats commandstats")
    # The first CONFIG RESETSTAT was counted before it took effect; INFO itself counts.
    assert stats["total_commands_processed"] == "18"
    assert (stats["keyspace_hits"], stats["keyspace_misses"]) == ("9", "6")
    assert stats["total_error_replies"] == "4", "of the forwarded one as well"
    assert stats["errorstat_ERR"] == "count=4"
    assert stats["cmdstat_get"].startswith("calls=2,")
    assert stats["cmdstat_info"].startswith("calls=1,")
    assert int(stats["total_net_input_bytes"]) > 400
    assert int(stats["total_net_output_bytes"]) > 100
    follows = other.fields("INFO stats commandstats")
    assert follows["cmdstat_incr"].startswith("calls=1,")
    assert follows["total_error_replies"] == "0"


FAILURES = {  # requests, and what all replicas together count of their errors: by code, and by command
    "MULTI; INCR k; APPEND k x; INCR k; SET k v x; EXEC": {"ERR": 3, "incr": 2, "set": 1},
    "MULTI; INCR k; CLIENT SETNAME a\nb; DISCARD": {},
    "MULTI; CLIENT SETNAME a\nb; EXEC": {"ERR": 1, "client|setname": 1},
    "MULTI; NOSUCH; EXEC": {"ERR": 1, "EXECABORT": 1, "exec": 1},
    "MULTI; GET k; EXEC; GET k": {},
    "MULTI; EVAL return(1) 0; INCR k; SELECT 99; EXEC": {"ERR": 2, "incr": 1, "select": 1},
    "FPL.MULTIOP THEN 2 INCR k THEN 2 GET k": {"ERR": 1},
    "FPL.SESSION none 1 INCR k": {"NOSESSION": 1, "incr": 1},
    "RESTORE k 0 x; GET": {"BUSYKEY": 1, "restore": 1, "ERR": 1},
}


@pytest.mark.parametrize("asked", FAILURES)
def test_each_error_is_counted_once(served: Served, asked: str, where: str) -> None:
    """tests/redis_server/test_stats.py compares the counts with those of a redis-server."""
    client = Client(served, served.serving if where == "master" else follower(served))
    for line in ("SET k v", *asked.split("; ")):
        client.ask(line)
    found: dict[str, int] = {}
    for id in served.ids:
        info = Client(served, id).ask("INFO errorstats commandstats")
        for name, count in re.findall(r"^(?:cmdstat|errorstat)_(\S+):\S+=(\d+)\r$", info, re.M):  # failed_calls is last
            found[name] = found.get(name, 0) + int(count)
    assert {name: count for name, count in found.items() if count} == FAILURES[asked]


def test_expired_keys_and_the_rate_of_requests_are_counted(served: Served) -> None:
    client = Client(served, served.serving)
    client.ask("SET a 1 PX 20")
    client.ask("SET b 1")
    served.run(300)
    for _ in range(40):
        client.ask("GET a")
    served.run(1200)
    client.ask("GET b")
    stats = client.fields("INFO stats")
    assert stats["expired_keys"] == "1"
    assert 20 <= int(stats["instantaneous_ops_per_sec"]) <= 45 or stats["instantaneous_ops_per_sec"] == "0"
    for n in range(8):
        served.run(200)
        client.ask(f"SET c{n} 1")
    assert 3 <= int(client.fields("INFO stats")["instantaneous_ops_per_sec"]) <= 10


def test_idle_clients_are_disconnected(served: Served) -> None:
    idle, busy = Client(served, follower(served)), Client(served, follower(served))
    idle.ask("SET a 1")
    assert busy.ask("CONFIG SET timeout 5") == "+OK\r\n"
    assert busy.ask("CONFIG GET timeout").endswith("$1\r\n5\r\n")
    for _ in range(4):
        served.run(1200)
        busy.ask("GET a")
    assert not served.replicas[idle.id].is_closing(idle.conn)
    for _ in range(2):
        served.run(1000)
        busy.ask("GET a")
    assert served.replicas[idle.id].is_closing(idle.conn)
    assert idle.conn in served.replicas[idle.id].drain_clients()
    assert busy.ask("CONFIG SET timeout 0") == "+OK\r\n"
    served.run(8000)
    assert not served.replicas[busy.id].is_closing(busy.conn)


def test_a_client_that_waits_for_a_reply_is_not_idle(served: Served) -> None:
    client = Client(served, served.serving)
    client.ask("CONFIG SET timeout 1")
    for id in served.ids:
        if id != served.serving:
            served.down.add(id)
    served.feed(client.id, client.conn, request(b"SET", b"a", b"1"))
    served.run(4000)
    assert not served.replicas[client.id].is_closing(client.conn)


@pytest.mark.parametrize(
    ("line", "reply"),
    [
        ("CONFIG SET timeout 70 TIMEOUT 70", "argument 'TIMEOUT') - duplicate parameter"),
        ("CONFIG SET save  save ", "argument 'save') - duplicate parameter"),
        ("CONFIG SET daemonize yes", "argument 'daemonize') - can't set immutable config"),
        ("CONFIG SET timeout -1", "argument 'timeout') - argument must be between 0 and 2147483647 inclusive"),
        ("CONFIG SET timeout 70 nosuch 1", "Unknown option or number of arguments for CONFIG SET - 'nosuch'"),
        ("SELECT 4294967296", "ERR value is out of range, value must between -2147483648 and 2147483647"),
        ("CLIENT SETINFO LIB-NAME a\tb", "ERR LIB-NAME cannot contain spaces, newlines or special characters."),
    ],
)
def test_texts_of_refusals(line: str, reply: str) -> None:
    client = Client(Served("cython"), 1)
    assert reply in client.ask(line)
    assert client.ask("CONFIG GET timeout").endswith("$1\r\n0\r\n"), "all of a CONFIG SET, or nothing"


# --- missing commands


def test_a_hint_is_logged_once_for_a_host_and_the_reply_stays(served: Served) -> None:
    clients = [Client(served, served.serving) for _ in range(2)]
    with capture_logs() as logs:
        for client in clients:
            for line in ("PSYNC a b", "psync a", "NOSUCH a", "GET a"):
                reply = client.ask(line)
                if "SYNC" in line.upper():
                    assert reply == f"-{unknown(line.encode().split()).decode()}\r\n"
    assert [(entry["command"], entry["hint"]) for entry in logs] == [("PSYNC", hint_of("psync"))]


def test_hints_have_an_end() -> None:
    hints = HintLog(Clock(int))
    with capture_logs() as logs:
        for n in range(HINTED_MAX + 10):
            hints.tell(f"10.0.{n // 256}.{n % 256}:1", "SCAN", "a sentence")
    assert len(logs) == HINTED_MAX
