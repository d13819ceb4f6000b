"""A client of the proxy gets the replies of a direct connection, wherever the connection to the master breaks."""

import re
import shlex
import socket
from itertools import count, takewhile
from random import Random

import pytest
from tests.kit.proxies import Connection, Wire, proxy_to

from fastpaxos_live.host.lingering import LINGER_S
from fastpaxos_live.proxy.kinds import BY_NAME, WRITE
from fastpaxos_live.testing import HOST, WAIT_S, request, wait_until

STEPS = {
    "reads": "MGET a b; PING; EXISTS a",
    "a write": "INCR n",
    "a mixed pipeline": "RPUSH l x; LRANGE l 0 -1; DEL l; INCR n; GET n",
    "refusals": "INCR n; SET a; INCR l m; INCR n",
    "whole transactions": "MULTI; INCR n; TTL n; EXEC; INCR n; MULTI; GET n; EXEC",
    "a transaction with a pop": "MULTI; INCR n; BLPOP none 0; EXEC",
    "an aborted transaction": "MULTI; INCR n; NOTHING; EXEC; MULTI; INCR n; DISCARD",
    "a script": "EVAL \"redis.call('PUBLISH', 'c', 'm') return redis.call('INCR', 'n')\" 0",
    "a script's own error": "EVAL \"redis.call('INCR', 'n') return redis.error_reply('TRYAGAIN mine')\" 0",
    "no change": "LPOP none; BLPOP none 0.001; EVAL \"return redis.call('GET', 'n')\" 0; BLPOP none 0.001; INCR n",
    "a pop": "RPUSH l x y; BLPOP l 0; LLEN l",
    "state": "SELECT 2; CLIENT SETNAME me; INCR n; CLIENT GETNAME; SELECT 0",
    "streams": "XADD s 1-1 f v; XGROUP CREATE s g 0; XREADGROUP GROUP g c BLOCK 0 STREAMS s >; XREAD STREAMS s 0",
}
OF_SERVER = b"info time lastsave lolwut role wait waitaof readonly readwrite asking fpl.cursor".split()
OTHERS = [
    "WATCH n; INCR n; MULTI; INCR n; EXEC; WATCH n; GET n; MULTI; INCR n; EXEC; UNWATCH",
    "MULTI; SELECT 3; INCR n; EXEC; GET n; SELECT 0; EXEC; DISCARD; MULTI; MULTI; WATCH a; EXEC; MULTI; EXEC",
    "MULTI; DISCARD x; EXEC; MULTI; INCR n; EXEC x; GET n; MULTI; INCR n; RESET; GET n",
    "SUBSCRIBE c; UNSUBSCRIBE c; SUBSCRIBE; PUNSUBSCRIBE; PSUBSCRIBE c*; PING; PUNSUBSCRIBE c*; GET n",
    "BLPOP none 0.01; BLPOP none -1; RPUSH l x; BLPOP l 1_0; BLPOP l 1e30",
    "XREAD BLOCK 5 STREAMS s $; WAIT 0 0; NOTHING a b; SCRIPT EXISTS abc",
    "FPL.MULTIOP THEN 2 INCR n; INCR n; FPL.MULTIOP THEN 2 INCR n; PUBLISH c m; SET a b; SCAN 0 MATCH a; SET c d",
]


def words_of(text):
    return [[word.encode() for word in shlex.split(line)] for line in text.split("; ")]


def replies(port, resp, requests, is_pipelined=True, before=lambda: None):
    with Connection(port) as connection:
        connection.ask(b"HELLO", b"%d" % resp)
        connection.ask(b"FLUSHALL")
        before()
        if is_pipelined:
            connection.send(b"".join(request(*words) for words in requests))
        found = [connection.reply() if is_pipelined else connection.ask(*words) for words in requests]
        return [*found, connection.ask(b"MGET", b"n", b"a")]


@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("is_pipelined", [False, True])
def test_replies_are_those_of_a_direct_connection(alone, proxy, resp, is_pipelined):
    for text in [*STEPS.values(), *OTHERS]:
        requests = words_of(text)
        assert replies(proxy.port, resp, requests, is_pipelined) == replies(alone.ports[1], resp, requests), text


@pytest.mark.parametrize("is_pipelined", [False, True])
def test_each_command_of_the_relay_with_any_arguments(alone, proxy, fresh_seed, is_pipelined):
    random = Random(fresh_seed)
    drawn = b"spop srandmember hrandfield zrandmember randomkey scan keys xadd fpl.version fpl.epoch".split()
    names = [name for name, kind in BY_NAME.items() if kind <= WRITE and name not in drawn and name not in OF_SERVER]
    names = [name for name in names if not any(word in name for word in (b"ttl", b"exp", b"setex", b"scan"))]
    requests = [
        [name, *random.choices([b"a", b"b", b"1", b"2", b"0", b"-1"], k=random.randrange(5))] for name in names * 6
    ]
    random.shuffle(requests)
    direct, proxied = (replies(port, 3, requests, is_pipelined) for port in (alone.ports[1], proxy.port))
    assert [*zip(requests, proxied, strict=False)] == [*zip(requests, direct, strict=False)]


@pytest.fixture(scope="module")
def wired(alone):
    wire = Wire(alone.ports[1])
    with proxy_to(wire.address) as process:
        yield wire, process.port
    wire.close()


def cut_runs(wired, resp, requests, direction, stride, is_pipelined=True):
    """Yield the replies with a cut at each byte."""
    wire, port = wired
    for at in count(0, stride):
        cuts = wire.cuts
        found = replies(port, resp, requests, is_pipelined, lambda at=at: wire.budgets.update({direction: at}))
        wire.budgets.clear()
        if wire.cuts == cuts:
            assert at > 0
            return
        yield found


@pytest.mark.parametrize("stride", [23, pytest.param(1, marks=pytest.mark.long)])
@pytest.mark.parametrize("direction", ["up", "down"])
def test_a_cut_at_any_byte_changes_no_reply(alone, wired, direction, stride):
    for number, (name, text) in enumerate(STEPS.items()):
        resp, requests = 2 + number % 2, words_of(text)
        expected = replies(alone.ports[1], resp, requests)
        for found in cut_runs(wired, resp, requests, direction, stride):
            assert found == expected, name


@pytest.mark.parametrize("direction", ["up", "down"])
def test_after_a_cut_a_watched_transaction_is_done_once_or_answers_null(wired, direction):
    requests = words_of("WATCH n; MULTI; INCR n; EXEC")
    outcomes = {tuple(found[-2:]) for found in cut_runs(wired, 2, requests, direction, 3, is_pipelined=False)}
    assert outcomes == {(b"*1\r\n:1\r\n", b"*2\r\n$1\r\n1\r\n$-1\r\n"), (b"*-1\r\n", b"*2\r\n$-1\r\n$-1\r\n")}


def test_a_long_job_outlasts_a_cut(alone, wired):
    job, (wire, port) = b"j" * (1 << 20), wired
    with Connection(port) as connection:
        connection.ask(b"RPUSH", b"jobs", job, b"next")
        wire.budgets["down"] = 1000
        assert connection.ask(b"LPOP", b"jobs") == b"$%d\r\n%b\r\n" % (len(job), job)
        assert not wire.budgets and connection.ask(b"LLEN", b"jobs") == b":1\r\n"


def next_shown(monitor, word):
    """Return the address and the words of the next request that has this word."""
    head, *parts = next(line for line in iter(monitor.reply, None) if b'"%b"' % word in line).split(b'"')
    return head.split()[2].rstrip(b"]"), parts[::2]


def test_after_a_cut_a_wait_has_only_the_rest_of_its_time(alone, proxy):
    with Connection(proxy.port) as connection, Connection(alone.ports[1]) as monitor:
        monitor.ask(b"MONITOR")
        connection.send(request(b"BLPOP", b"rest", b"100"))
        address, first = next_shown(monitor, b"BLPOP")
        alone.client(1).brpop("none", 0.8)
        alone.client(1).client_kill(address.decode())
        assert float(next_shown(monitor, b"BLPOP")[1][-1]) < float(first[-1]) - 0.01


def test_no_tool_shows_the_id_of_a_connection(alone, wired):
    """Whoever knows it can ask for the connection's last replies."""
    (wire, port), direct = wired, alone.client(1)
    direct.config_set("slowlog-log-slower-than", 0)
    with Connection(alone.ports[1]) as monitor, Connection(port) as connection:
        monitor.ask(b"MONITOR")
        connection.ask(b"PING")
        wire.budgets["down"] = 0
        assert connection.ask(b"SET", b"shown", b"1") == b"+OK\r\n" and not wire.budgets
        connection.ask(b"ECHO", b"end")
        shown = b"".join(takewhile(lambda line: b"ECHO" not in line, iter(monitor.reply, None)))
    shown += b"".join(entry["command"] for entry in direct.slowlog_get(128))
    direct.config_set("slowlog-log-slower-than", 10_000)
    assert b"shown" in shown and b"STEP" not in shown
    assert {*re.findall(rb"(BIND|SETTLE)\W+(\w*)", shown)} == {(b"BIND", b"redacted"), (b"SETTLE", b"redacted")}


@pytest.mark.parametrize("rule", ["-fpl.multiop", "-multi", "-exec", "-@transaction", "-incr", "-fpl.session"])
def test_a_transaction_needs_the_rights_of_a_direct_connection(alone, proxy, rule):
    """The rule comes while the user is connected, and has made a transaction."""
    admin, requests = alone.client(1), words_of("MULTI; INCR n; EXEC; INCR n; MULTI; SET a b; GET n; EXEC; MGET n a")
    found = []
    for port in alone.ports[1], proxy.port:
        admin.execute_command("ACL", "SETUSER", "ruled", "reset", "on", ">x", "~*", "+@all")
        admin.delete("n", "a")
        with Connection(port) as connection:
            connection.ask(b"AUTH", b"ruled", b"x")
            for change in "on", rule:
                admin.execute_command("ACL", "SETUSER", "ruled", change)
                connection.send(b"".join(request(*words) for words in requests))
                found.append([connection.reply() for _ in requests])
    assert found[2:] == found[:2]


def test_requests_that_change_nothing_take_no_entry(alone, proxy):
    requests = words_of("LPOP none; BLPOP none 0.001; SET lock 2 NX; EVAL \"return redis.call('GET', 'lock')\" 0")
    with Connection(proxy.port) as connection:
        connection.ask(b"SET", b"lock", b"1")
        first, before = [connection.ask(*words) for words in requests], alone.info(1)["instance_applied"]
        assert first == [b"$-1\r\n", b"*-1\r\n", b"$-1\r\n", b"$1\r\n1\r\n"]
        assert [connection.ask(*words) for words in requests * 25] == first * 25
    assert alone.info(1)["instance_applied"] < before + 20  # the log time has entries of its own


def everything(port, data):
    with socket.create_connection((HOST, port), WAIT_S) as sock:
        sock.sendall(data)
        sock.shutdown(socket.SHUT_WR)
        return sock.makefile("rb").read()


@pytest.mark.parametrize(
    "data",
    [
        b'DEL n\r\n\r\nSET n "1"\nINCR n\r\n*0\r\n*-1\r\nGET n\r\nQUIT\r\nINCR n\r\n',
        b"SET n 5\r\n*1\r\n$x\r\nGET n\r\n",
        b"*2\r\n:1\r\n",
        b"DEL n\r\n*2\r.$4\r.INCR..$1\r\nn\n\n*2\r\n$4\r\nINCR\r\n$1\r.n\r\nINCR n\r\n",
        b'GET "open\r\n',
        b"*1\r\n$999999999999\r\n",
        b"POST / HTTP/1.1\r\nHost: here\r\n\r\nSET n 7\r\n",
        b"\x16\x03\x01\x02\x00\x01\x00\n",
        b"DEL l\r\nRPUSH l x\r\nBLPOP l 0\r\nBLPOP l 0\r\nPING\r\n",
        b"CLIENT REPLY OFF\r\nSET n 1\r\nINCR n\r\nCLIENT REPLY ON\r\nCLIENT REPLY SKIP\r\nINCR n\r\nGET n\r\n",
    ],
)
def test_odd_input_and_a_half_closed_connection(alone, proxy, data):
    found = []
    for port in proxy.port, alone.ports[1]:
        alone.client(1).flushall()
        found.append(everything(port, data))
    assert found[0] == found[1]


@pytest.mark.parametrize("last", [b"QUIT\r\n", b"*1\r\n$x\r\n"])
def test_the_last_replies_reach_a_client_that_goes_on_sending(alone, proxy, last):
    value, found = bytes(1 << 20), []
    alone.client(1).set("value", value)
    for port in proxy.port, alone.ports[1]:
        with socket.socket() as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            sock.settimeout(WAIT_S)
            sock.connect((HOST, port))
            sock.sendall(b"GET value\r\n" + last)
            found.append(b"")
            while data := sock.recv(1 << 16):
                found[-1] += data
                sock.sendall(b"PING\r\n")
    assert found[0] == found[1] and value in found[0]


def test_a_closed_client_that_reads_no_replies_learns_it_from_its_next_writes(proxy):
    with socket.create_connection((HOST, proxy.port), WAIT_S) as sock:
        sock.sendall(b"CLIENT REPLY OFF\r\nQUIT\r\n")
        assert not sock.recv(1)

        def fails():
            try:
                sock.sendall(b"PING\r\n")
            except OSError:
                return True

        wait_until(fails, "a failed write", LINGER_S / 2)


def test_a_request_that_is_too_large_harms_neither_its_connection_nor_its_transaction(proxy):
    with Connection(proxy.port) as connection:
        connection.ask(b"MULTI")
        connection.ask(b"SET", b"small", b"1")
        assert connection.ask(b"SET", b"large", bytes(9 << 20)).startswith(b"-ERR request too large")
        assert connection.ask(b"EXEC").startswith(b"-EXECABORT")
        assert connection.ask(b"EXISTS", b"small") == b":0\r\n"
        assert connection.ask(b"FPL.PROXY", b"STEP", b"9", b"9").startswith(b"-ERR the proxy is one plain Redis")


def test_a_pipeline_far_above_the_memory_passes_and_a_client_that_never_reads_is_closed(proxy):
    with Connection(proxy.port) as other, Connection(proxy.port) as deaf:
        other.ask(b"SET", b"value", bytes(1 << 20))
        with pytest.raises(OSError):
            for _ in range(200):
                deaf.send(request(b"GET", b"value") * 50_000)
        other.send(request(b"SET", b"value", bytes(100_000)) * 1000)
        assert {other.reply() for _ in range(1000)} == {b"+OK\r\n"}


def test_short_connections_leave_nothing_open(alone, proxy):
    before = alone.info(1)["sessions"]
    for _ in range(30):
        with Connection(proxy.port) as connection:
            connection.ask(b"SET", b"short", b"1")
    assert alone.info(1)["sessions"] <= before
    wait_until(lambda: alone.info(1)["connected_clients"] < 5, "the end of their connections")


def test_random_bytes_harm_no_other_client(proxy, fresh_seed):
    random = Random(fresh_seed)
    whole = b"".join(request(*words) for text in STEPS.values() for words in words_of(text) if b"0" not in words)
    with Connection(proxy.port) as other:
        for _ in range(100):
            data = bytearray(whole)
            for _ in range(random.randrange(1, 4)):
                at = random.randrange(len(data))
                data[at : at + random.randrange(3)] = random.choice([b"", b"\r\n", b"*", b"$", b"-1", b"9", b"\0"])
            everything(proxy.port, data)
            assert other.ask(b"PING") == b"+PONG\r\n"


def test_a_master_without_room_for_the_next_connection_doubles_no_write(alone, wired):
    (wire, port), direct = wired, alone.client(1, single_connection_client=True)
    with Connection(port) as connection:
        connection.ask(b"SET", b"full", b"0")
        refused, limit = direct.info()["rejected_connections"], direct.config_get("maxclients")["maxclients"]
        direct.config_set("maxclients", 1)
        wire.budgets["down"] = 0
        connection.send(request(b"INCR", b"full") * 3)
        wait_until(lambda: direct.info()["rejected_connections"] > refused + 1, "refusals")
        direct.config_set("maxclients", limit)
        assert [connection.reply() for _ in range(3)] == [b":1\r\n", b":2\r\n", b":3\r\n"]


def test_no_cache_stays_stale(alone, wired):
    wire, port = wired
    alone.client(1).execute_command("ACL", "SETUSER", "fresh", "on", ">x", "~*", "+@all")
    with Connection(port) as connection:
        for words in words_of("HELLO 3 AUTH fresh x; CLIENT TRACKING ON OPTIN; CLIENT CACHING YES; MULTI; GET c; EXEC"):
            connection.ask(*words)
        alone.client(1).set("c", 1)
        assert connection.reply() == b">2\r\n$10\r\ninvalidate\r\n*1\r\n$1\r\nc\r\n"
        wire.budgets["down"] = 0
        connection.send(b"".join(request(*words) for words in words_of("SET d 1; GET c; SET d 2")))
        while connection.reply() != b"$1\r\n1\r\n":
            pass
        assert [connection.reply(), connection.ask(b"PING")] == [b"+OK\r\n", b">2\r\n$10\r\ninvalidate\r\n_\r\n"]


@pytest.mark.parametrize("first", [(b"CLIENT", b"SETNAME", b"leaving"), (b"INFO",), (b"PING",)])
def test_the_writes_of_a_client_that_leaves_at_once_are_done(alone, proxy, first):
    direct = alone.client(1)
    direct.delete("left")
    with Connection(proxy.port) as leaving:
        leaving.send(request(*first) + request(b"RPUSH", b"left", b"x") * 1000 + request(b"BLPOP", b"left", b"0"))
    wait_until(lambda: direct.llen("left") >= 999, "the writes")
