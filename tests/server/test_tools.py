"""The tools in a cell without sockets: what has no counterpart in a single redis-server."""

import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest
from tests.kit.cells import DEFAULTS
from tests.redis_server.served import Served
from tests.redis_server.witness import Reader

from fastpaxos_live.service.tools.monitor import LINE_BYTES_MAX, quoted
from fastpaxos_live.service.tools.spikes import Spikes
from fastpaxos_live.service.tools.tools import SAMPLE_US
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import CALL_ARGUMENTS_MAX
from fastpaxos_live.testing import request

OK = b"+OK\r\n"


class Connection:
    def __init__(self, served: Served, id: int) -> None:
        self.served, self.id, self.conn = served, id, served.open(id)

    def send(self, line: str) -> None:
        self.served.feed(self.id, self.conn, b"".join(request(*one.encode().split()) for one in line.split(" ; ")))

    def read(self, steps: int = 8, us: int = 1000) -> bytes:
        data = b""
        for _ in range(steps):
            for id in self.served.ids:
                self.served.answer(id)
            self.served.step(us)
            data += self.served.replicas[self.id].drain_client(self.conn)
        return data

    def ask(self, line: str) -> bytes:
        self.send(line)
        return self.read()


@pytest.fixture(params=["cython", pytest.param("python", marks=pytest.mark.long)])
def served(request: pytest.FixtureRequest) -> Served:
    return Served(request.param, level_stored=LEVEL_MAX)


def at_master(served: Served) -> Connection:
    return Connection(served, served.serving)


def at_follower(served: Served) -> Connection:
    return Connection(served, served.serving % 3 + 1)


def test_a_pause_outlasts_timeouts_and_keeps_the_master(served: Served) -> None:
    admin, near, far, reader = at_master(served), at_master(served), at_follower(served), at_follower(served)
    before = served[served.serving].status()
    assert admin.ask("CLIENT PAUSE 99999999 WRITE") == OK
    assert near.ask("INCR n ; GET n") == far.ask("INCR n ; PING") == b""
    assert reader.ask("GET n ; MULTI ; GET n ; EXEC") == b"$-1\r\n+OK\r\n+QUEUED\r\n*1\r\n$-1\r\n"
    assert b"blocked_clients:1\r\n" in admin.ask("INFO clients") and b" flags=b " in admin.ask("CLIENT LIST")
    step_us = DEFAULTS["beat_us"]
    assert far.read(DEFAULTS["write_timeout_us"] * 3 // 2 // step_us, step_us) == b""
    after = served[served.serving].status()
    assert after["lease_us_left"] and (after["epoch"], after["operations"]) == (before["epoch"], before["operations"])
    assert admin.ask("CLIENT UNPAUSE") == OK
    assert (near.read()[:4], far.read()) == (b":1\r\n", b":2\r\n+PONG\r\n")


def test_scripts_and_messages(served: Served) -> None:
    admin, far = at_master(served), at_follower(served)

    def script(source: str, name: bytes = b"EVAL") -> bytes:
        served.feed(far.id, far.conn, request(name, source.encode(), b"0"))
        return far.read()

    admin.ask("CLIENT PAUSE 99999999 WRITE")
    assert script("return 1", b"EVAL_RO") == script("#!lua flags=no-writes\nreturn 1") == b":1\r\n"
    assert far.ask("SCRIPT FLUSH") == OK
    assert script("#!lua\nreturn redis.call('incr', 'no-writes')") == at_master(served).ask("PUBLISH a b") == b""
    admin.send("MONITOR ; CLIENT UNPAUSE")
    shown = re.findall(rb' (\S+)\] "(\w+)"', admin.read())
    assert shown[1:] == [(b"127.0.0.1:%d" % (7000 + far.id), b"EVAL"), (b"lua", b"incr")] and far.read() == b":1\r\n"


def test_a_pause_of_all_ends_by_itself_and_never_gets_weaker(served: Served) -> None:
    admin, other, elsewhere = at_follower(served), at_follower(served), at_master(served)
    assert admin.ask("MULTI ; CLIENT PAUSE 100 ALL ; CLIENT PAUSE 1 WRITE ; SET k v").count(b"QUEUED") == 3
    assert other.ask("PING") == b"+PONG\r\n", "it begins at EXEC"
    assert admin.ask("EXEC") == b"*3\r\n" + OK * 3
    assert other.ask("GET ; PING ; TIME").count(b"\r\n") == 1, "only the malformed request is answered"
    assert elsewhere.ask("GET k") == b"$1\r\nv\r\n"
    assert other.read(100).startswith(b"+PONG\r\n*2")
    assert admin.ask("MULTI ; CLIENT PAUSE 9999 ; DISCARD ; MULTI ; EXEC ; PING").endswith(b"+PONG\r\n")
    assert other.ask("PING") == b"+PONG\r\n"


def test_a_transaction_ends_the_pause_that_it_began(served: Served) -> None:
    admin = at_master(served)
    assert admin.ask("MULTI ; CLIENT PAUSE 99999999 WRITE ; CLIENT UNPAUSE ; EXEC").endswith(b"*2\r\n" + OK * 2)
    assert admin.ask("SET k v") == OK


def test_a_paused_master_hands_over_and_stops(served: Served) -> None:
    admin, near, far = at_master(served), at_master(served), at_follower(served)
    admin.ask("CLIENT PAUSE 99999999 WRITE")
    assert near.ask("INCR n") == far.ask("INCR n") == b""
    assert served[served.serving].hand_over(far.id) == 0
    assert far.read(60) == b":1\r\n" and served[far.id].status()["serving"]
    assert near.read() == b""
    served[near.id].refuse_requests()
    assert near.read().startswith(b"-TRYAGAIN this replica is stopping")


def test_the_master_shows_what_followers_forward(served: Served) -> None:
    monitor, far = at_master(served), at_follower(served)
    assert monitor.ask("MONITOR") == OK
    far.ask("SELECT 2 ; SET k v ; PING ; MULTI ; INCR n ; EXEC")
    source = b"[2 127.0.0.1:%d]" % (7000 + far.id)
    assert re.findall(rb"\[.*(?=\r)", monitor.read()) == [source + b' "SET" "k" "v"', source + b' "EXEC"']
    served.close(monitor.id, monitor.conn)
    far.send("SET k v")
    served.run(5)
    assert served[served.serving].drain_tap() == []


@pytest.mark.parametrize("place", [at_master, at_follower])
def test_the_time_of_a_write_includes_its_commit(served: Served, place: Callable[[Served], Connection]) -> None:
    client = place(served)
    served.delay_us = 10_000
    client.send("CONFIG SET latency-monitor-threshold 15 ; CONFIG RESETSTAT")
    client.send("SET k v ; SET k w ; SET l " + "x" * 70_000)
    assert client.read(120) == OK * 5
    served.delay_us = 0
    log: Any = Reader(client.ask("SLOWLOG GET")).next()
    log = [entry for entry in log if entry[3][0] == b"SET"]
    assert [entry[3][2][-21:] for entry in log] == [b".. (69872 more bytes)", b"v"], "the sample, and the heavy one"
    took_us = int(log[1][2].text[1:])
    assert took_us >= (20_000 if place is at_master else 40_000)
    assert b"cmdstat_set:calls=3,usec=%d," % (3 * took_us) in client.ask("INFO commandstats") + client.read(210)
    assert b"command" in client.ask("LATENCY LATEST") and b"SLOWLOG GET" in client.ask("LATENCY DOCTOR")


def test_each_command_has_one_sample_in_a_period(served: Served) -> None:
    replica, client = served[served.serving], at_master(served)
    replica.time_requests(SAMPLE_US, 10**9)
    for _ in range(3 * SAMPLE_US // 1000):
        client.send("GET k ; GET k ; STRLEN k")
        served.step()
    timed = replica.drain_timed()
    assert [(one.command, one.calls, one.arguments) for one in timed if one.command == "get"] == [
        ("get", 1, []), ("get", 41, []), ("get", 81, [])]
    assert len(timed) == 6


def test_the_time_without_a_master_is_an_event(served: Served, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("time.monotonic", lambda: served.now / 1e6)
    far = at_follower(served)
    far.ask("CONFIG SET latency-monitor-threshold 1")
    served.down.add(served.serving)
    far.read(300, 10_000)
    assert far.ask("LATENCY GRAPH no-master").split(b"\r\n")[1].startswith(b"no-master - high ")


def test_a_graph(served: Served) -> None:
    spikes = Spikes(served[1], served.services.clock, dict)
    spikes.set_threshold(10)
    for now, took_ms in ((100, 28), (100, 9), (161, 500), (161, 990), (161, 400), (162, 902)):
        served.services.clock.wall_ms = lambda now=now: 1000 * now
        spikes.add("command", took_ms)
    head, _, *rows = spikes.graph("command").splitlines()
    assert head == "command - high 990 ms, low 28 ms (all time high 990 ms)"
    assert rows == [" #o", " ||", " ||", "_||", "   ", "110", "mss"]


def test_a_line_of_a_monitor_is_bounded() -> None:
    line = quoted([b"MSET", b"k", b"\0" * (8 << 20), b"l", b"v"])
    assert len(line) < 4 * LINE_BYTES_MAX + 100 and line.endswith(b' more bytes)" "... (2 more arguments)"')


def test_shutdown_with_a_snapshot(served: Served) -> None:
    client, other, stops = at_master(served), at_master(served), served.services.stops
    saving = served.services[client.id].saving
    failed = b"-ERR Errors trying to SHUTDOWN. Check logs.\r\n"

    def save(error: str) -> None:
        saving.begin(0)
        saving.end(0 if error else 1, error)

    assert client.ask("SHUTDOWN SAVE") == b"" and other.ask("SHUTDOWN ABORT") == OK and client.read() == failed
    save("")
    assert client.ask("SHUTDOWN SAVE") == b""
    save("the disk is full")
    assert client.read() == failed and not stops
    client.ask("SHUTDOWN SAVE FORCE NOW")
    save("the disk is full")
    assert client.read() == b"" and stops == [True]


def test_limits_for_clients_take_effect(served: Served) -> None:
    for setting in ("client-query-buffer-limit 1mb", "client-query-buffer-limit 1gb maxmemory-clients 1mb"):
        client = at_master(served)
        assert client.ask(f"CONFIG SET {setting}") == OK
        served.feed(client.id, client.conn, request(b"SET", b"k", bytes(2 << 20))[:-9])
        client.read()
        assert served[client.id].is_closing(client.conn)


def test_a_standalone_follower_looks_like_a_single_server(served: Served) -> None:
    far = at_follower(served)
    cell = served.services[far.id].cell
    cell.config = replace(cell.config, redirect="standalone")
    info = far.ask("INFO") + far.read(110)
    assert {b"redis_mode:standalone", b"role:master", b"cluster_enabled:0"} <= set(info.splitlines())
    assert b"standalone" in far.ask("HELLO 2") and far.ask("ROLE").startswith(b"*3\r\n$6\r\nmaster")
    assert far.ask("CLUSTER NODES ; READONLY") == b"-ERR This instance has cluster support disabled\r\n" * 2
    assert far.ask("SELECT 1 ; MSET a 1 b 2 ; WAIT 1 0") == OK * 2 + b":1\r\n"


def test_requests_that_are_refused_for_their_form_show_no_password(served: Served) -> None:
    monitor, client = at_master(served), at_master(served)
    assert monitor.ask("MONITOR") == client.ask("CONFIG SET slowlog-log-slower-than 0") == OK
    for line in (
        "ACL SETUSER u >sesame" + " on" * 3 * CALL_ARGUMENTS_MAX, "FPL.SESSION 1-1 1 ACL SETUSER u >sesame",
        "FPL.MULTIOP THEN 2 AUTH sesame",
    ):
        assert client.ask(line).startswith(b"-ERR this command")
    for outer in "", "FPL.SESSION 1-1 1 ", "FPL.MULTIOP THEN 8 ":
        assert client.ask(f"{outer}MIGRATE host 1 k 0 1 AUTH sesame").startswith(b"-ERR unknown command")
    assert client.ask("SET k public") == OK
    for shown in (monitor.read(), client.ask("SLOWLOG GET")):
        assert b"public" in shown and b"sesame" not in shown


@pytest.mark.parametrize(("sent", "shown"), [
    ("INCR n", "INCR n"),
    ("FPL.MULTIOP THEN 2 INCR n THEN 2 GET n", "MULTI ; INCR n ; GET n ; EXEC"),
    ("FPL.MULTIOP THEN 2 INCR n THEN 2 GET n PIPELINED", "INCR n ; GET n"),
    (
        "FPL.MULTIOP THEN 3 EVAL return(redis.call('INCR','n')) 0 THEN 2 GET n PIPELINED",
        "EVAL return(redis.call('INCR','n')) 0 ; INCR n ; GET n",
    ),
    ("FPL.MULTIOP IF ABSENT n THEN 2 INCR n", "FPL.MULTIOP IF ABSENT n THEN 2 INCR n"),
    ("FPL.MULTIOP THEN 2 INCR n ELSE 2 GET n", "FPL.MULTIOP THEN 2 INCR n ELSE 2 GET n"),
])
def test_a_monitor_sees_the_commands_of_sessions(served: Served, sent, shown) -> None:
    monitor, client = at_master(served), at_master(served)
    session = client.ask("FPL.SESSION OPEN").split()[-1].decode().lstrip("+")
    assert monitor.ask("MONITOR") == OK
    assert b":1\r\n" in client.ask(f"FPL.SESSION {session} 1 {sent}")
    lines = monitor.read().decode().splitlines()
    assert " ; ".join(line.split("] ")[1].replace('"', "") for line in lines) == shown


@pytest.mark.parametrize("place", [at_master, at_follower])
@pytest.mark.parametrize(("sent", "calls"), [
    ("HINCRBY h f 1", {"hincrby": 1}),
    ("get n", {"get": 1}),
    ("FPL.MULTIOP THEN 2 INCR n THEN 2 incr n then 2 GET n PIPELINED", {"fpl.multiop": 1, "incr": 2, "get": 1}),
    (
        "FPL.MULTIOP IF ABSENT then if value if != else IF EPOCH > 0 THEN 3 SET then else ELSE 2 GET n",
        {"fpl.multiop": 1, "set": 1, "get": 1},
    ),
])
def test_statistics_have_the_commands_of_sessions(served: Served, place, sent, calls) -> None:
    client = place(served)
    session = client.ask("FPL.SESSION OPEN").split()[-1].decode().lstrip("+")
    assert client.ask("CONFIG RESETSTAT") == OK and not client.ask(f"FPL.SESSION {session} 1 {sent}").startswith(b"-")
    info = client.ask("INFO commandstats") + client.read(110)
    found = re.findall(r"cmdstat_([\w.]+):calls=([1-9]\d*)", info.decode())
    assert {name: int(count) for name, count in found if name != "info"} == calls


def test_the_slow_log_has_the_command_of_a_session(served: Served) -> None:
    client = at_master(served)
    session = client.ask("FPL.SESSION OPEN").split()[-1].decode().lstrip("+")
    assert client.ask("CONFIG SET slowlog-log-slower-than 0") == OK
    assert client.ask(f"FPL.SESSION {session} 1 RPUSH list{' x' * 40}") == b":40\r\n"
    entry = client.ask("SLOWLOG GET 1")
    assert b"*29\r\n$5\r\nRPUSH\r\n" in entry and b"(14 more arguments)" in entry and session.encode() not in entry


def test_a_monitor_sees_a_queued_session_as_it_is(served: Served) -> None:
    monitor, client = at_master(served), at_master(served)
    assert monitor.ask("MONITOR") == OK
    client.ask("MULTI ; FPL.SESSION 1 1 ; DISCARD ; PING")
    assert monitor.read().endswith(b'"PING"\r\n')


def test_a_monitor_keeps_its_protocol_when_it_subscribes(served: Served) -> None:
    monitor = at_master(served)
    assert monitor.ask("HELLO 3 ; MONITOR").endswith(OK)
    assert b">3\r\n$9\r\nsubscribe\r\n" in monitor.ask("SUBSCRIBE c")
