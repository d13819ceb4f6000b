"""`bench capture`: what it makes of real traffic can be replayed, resembles it, and gives nothing away."""

import gzip
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
import tracemalloc
from collections import Counter
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from itertools import takewhile
from pathlib import Path
from random import Random

import numpy as np
import pytest
from bench.__main__ import app
from bench.capture import sources, text, traffic
from bench.capture.calls import _UNFIT, UNFIT
from bench.capture.model import Model
from bench.capture.patterns import ID, Patterns, fitted
from bench.cli.capturing import _server
from bench.load import driver, uses, workload_file
from bench.load.arguments import meanings
from bench.load.driver import Driver, Server
from bench.load.redis_benchmark import Shape
from bench.load.workload import encode, rendered
from bench.systems.contestants import redis_server
from tests.kit import ROOT
from tests.kit.programs import require_tool
from tests.queues.test_queues import installed
from tests.redis_server.resp_requests import wild

from fastpaxos_live._core import Probe
from fastpaxos_live.client.login import Login
from fastpaxos_live.service.tools.monitor import quoted
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, Cell, connect, request, wait_until
from fastpaxos_live.text import Address

MARK = "zqsecret"
NUMBER = "7319753"
# With {m} for MARK, {n} for NUMBER, and {i} for a number that varies.
REQUESTS = """\
SET user:{m}{i}:name {m} EX {n}
SET {m}:lock {m} PX {n} NX
GET user:{m}:name
MGET user:{m}{i}:name user:{i}@{m}.org:name
INCRBY hits:{n}{i} {n}
SET hits:{n}{i} {n}
EXPIREAT hits:{n}{i} {n}000
HSET {m}:{i} {m} {m} {m}{i} {n}
HINCRBY {m}:{i} {m}count {n}
HGET {m}:{i} {m}
MULTI
ZADD board {n} {m}{i}
SADD online {m}{i}
PUBLISH {m} {m}
EXEC
ZRANGEBYSCORE board {n} +inf LIMIT 0 {n}
ZRANGE board [{m} + BYLEX
SSCAN online 0 MATCH {m}*
LPUSH queue {m}
BRPOP queue {m} 1
XADD events MAXLEN ~ {n} * {m} {m}
XREADGROUP GROUP {m} {m} COUNT 1 STREAMS events >
XACK events {m} {n}-1
SETBIT seen:{i} {n} 1
GEOADD geo 12.{n} 45.{n} {m}{i}
PFADD visits {m}{i}
KEYS {m}*
CLIENT SETNAME {m}
ECHO {m}
"""
SCRIPT = f"-- {MARK}\nredis.call('SET', KEYS[1], '{MARK}') return redis.call('PEXPIRE', KEYS[1], {NUMBER})"


def line(*words, at=0.0, client="10.0.0.1:5"):
    return f"{1_700_000_000 + at:.6f} [0 {client}] {quoted([os.fsencode(word) for word in words]).decode()}\n"


@pytest.fixture
def capture(tmp_path, capsys):
    """Return a function that captures some lines, and returns the summary, the file's text and the workload."""

    def run(lines, *options, encoding="utf-8"):
        out = tmp_path / "capture.toml"
        out.unlink(missing_ok=True)
        (tmp_path / "lines.txt").write_bytes(lines if isinstance(lines, bytes) else "".join(lines).encode(encoding))
        words = ["capture", str(tmp_path / "lines.txt"), "--out", str(out), "--json", *options]
        code, said = app(words, standalone_mode=False), capsys.readouterr()
        assert MARK not in said.out + said.err
        return said.err if code else (json.loads(said.out), out.read_text(), workload_file.read(str(out)))

    return run


@contextmanager
def capturing(address, out, *options, **variables):
    """Yield the process of a capture once it has said its cost."""
    command = [sys.executable, "-m", "bench", "capture", address, "--out", str(out), *options]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True, "process_group": 0}
    with subprocess.Popen(command, cwd=ROOT, env=os.environ | variables, **pipes) as process:
        try:
            assert "may lose half of its throughput" in process.stderr.readline()
            yield process
        finally:
            process.kill()


def is_monitored(client):
    return any("O" in one["flags"] for one in client.client_list())


def test_a_cells_traffic_is_replayed_without_errors_and_without_its_secrets(tmp_path, capture):
    login = Login(password=MARK.encode())
    with Cell(tmp_path / "cell", 1, password=MARK, lease=LONG_LEASE, fsync="never") as cell:
        client, address = cell.client(1), Address(HOST, cell.ports[1])
        client.xgroup_create("events", MARK, mkstream=True)
        loaded = client.script_load("return redis.call('INCR', KEYS[1])")
        with driver.connect(address, login) as sock, sock.makefile("rb") as monitored:
            sources._begin(sock, address)
            sock.settimeout(WAIT_S)
            for i in range(10):
                for command in REQUESTS.format(m=MARK, n=NUMBER, i=i).splitlines():
                    client.execute_command(*command.split())
                client.eval(SCRIPT, 1, f"token:{MARK}{i}", MARK)
                client.evalsha(loaded, 1, "total")
                client.auth(MARK)
            client.get("the end")
            _, written, workload = capture(b"".join(takewhile(lambda one: b"the end" not in one, monitored)))
        assert not any(secret in written for secret in (MARK, NUMBER, NUMBER[:4]))
        assert "Incomplete" not in written and "reach beyond their keys: KEYS " in written
        assert [one.subscribers for one in workload.requests if one.channels()] == [1]
        assert 'redis.call("PEXPIRE", KEYS[1], "7300000")' in written and written.count("script = ") == 2
        before = set(client.keys())
        with closing(Driver([Server(address)], login)) as sender:
            sender.prepare(workload)
            found = sender.measure(replace(workload, rate=2000, shape=Shape(20, 1)), 0.3).flawless("the replay")
        assert found.counts.sum(axis=1).all() and all(key.startswith(b"capture:") for key in {*client.keys()} - before)


def test_counters_that_are_only_set_or_read_stay_with_the_others(capture):
    commands = [("SET", f"views:{key}", "1", "NX") for key in range(30)] + [("GET", "views:30"), ("INCR", "views:0")]
    _, _, workload = capture([line(*words) for words in commands])
    assert len(workload.keyspaces) == 1 and len(workload.requests) == 3
    _, _, workload = capture([line(*words) for words in [*commands, ("SET", "views:31", "no number")]])
    assert len(workload.requests) == 4


def test_the_mix_the_sizes_the_skew_and_the_rate_are_those_of_the_traffic(capture):
    random, shares = np.random.default_rng(1), np.arange(1, 501) ** -0.9
    lines = []
    for at, key in enumerate(random.choice(500, 3000, p=shares / shares.sum())):
        words = ["SET", f"cart:{key}", "\xff" * int(random.integers(300, 401)), "EX", "86400"]
        lines.append(line(*(words if at % 5 == 0 else ["get", f"cart:{key}"]), at=at / 1000, client=f"[::1]:{at % 7}"))
    _, _, workload = capture(lines)
    (read, write), [space] = sorted(workload.requests, key=lambda one: -one.weight), workload.keyspaces
    assert (read.commands, read.weight, write.weight) == ((("GET", "capture:cart:__key__"),), 80, 20)
    assert write.commands[0][3:] == ("EX", "86400") and write.commands[0][2] == space.fill[0][2]
    low, high = map(int, write.commands[0][2].strip("_").removeprefix("data:").split("-"))
    assert (low + high) / 2 == pytest.approx(700, rel=0.02) and (workload.rate, workload.shape) == (1000, Shape(7, 1))
    assert (space.keys, space.zipf) == (pytest.approx(500, rel=0.2), pytest.approx(0.9, abs=0.1))


@pytest.mark.parametrize(("keys", "zipf"), [(5000, 0), (10_000, 1)])
def test_a_key_that_is_read_and_then_written_counts_as_drawn_once(capture, keys, zipf):
    shares = np.arange(1.0, keys + 1) ** -zipf
    drawn = np.random.default_rng(0).choice(keys, (300, 10), p=shares / shares.sum())
    lines = [
        line(name, f"page:{key}", *value, client=f"[::1]:{client}")
        for some in drawn
        for name, *value in (["GET"], ["SET", "x"], ["GET"])
        for client, key in enumerate(some)
    ]
    [space] = capture(lines)[2].keyspaces
    assert (space.keys, space.zipf) == (pytest.approx(keys, rel=0.35), pytest.approx(zipf, abs=0.25))


def test_clients_that_each_stay_with_one_key_have_no_other_keys(capture):
    lines = [line("GET", f"session:{client}", client=f"[::1]:{client}") for _ in range(40) for client in range(50)]
    assert [space.keys for space in capture(lines)[2].keyspaces] == [50]


@pytest.mark.parametrize(("keys", "zipf", "uses"), [(50, 0, 5000), (5000, 0, 3000), (20_000, 1.1, 20_000)])
def test_the_number_of_keys_is_found_although_many_were_not_seen(keys, zipf, uses):
    shares = np.arange(1.0, keys + 1) ** -zipf
    drawn = np.random.default_rng(0).choice(keys, uses, p=shares / shares.sum())
    assert fitted(Counter(drawn).values()) == (pytest.approx(keys, rel=0.35), pytest.approx(zipf, abs=0.25))


@pytest.mark.parametrize(
    ("template", "allowed", "pattern"),
    [
        ("tenant:acme:user:{}", (), "tenant:name1:user:*"),
        ("tenant:acme:user:{}", ("ACME",), "tenant:acme:user:*"),
        (":1:django.contrib.sessions.cache{}x", (), ":name1:django.contrib.sessions.*"),
        ("celery-task-meta-{:08}-feed-4bad-8add-0123456789ab", (), "celery-task-meta-*"),
        ("login:ann{}@example.org", (), "login:*"),
        ("login:ann{}.page@shop.com:count", (), "login:*:count"),
        ("cart:{{{}}}:items", (), "cart:{*}:items"),
        ("\xff\0 \"'{}", (), "*"),
    ],
)
def test_a_pattern_keeps_only_common_and_allowed_words(template, allowed, pattern):
    found = Patterns(map(template.format, range(20)), allowed).of.values()
    assert {one.replace(ID, "*") for one in found} == {pattern}


@pytest.mark.parametrize(
    ("command", "names"),
    [
        ("SET NX EX EX 5 NX", "key value . seconds ."),
        ("ZADD k GT NX 1 CH", "key . . score member"),
        ("XREAD BLOCK 1 COUNT 2 STREAMS a b 0 0", ". milliseconds . count . key key id id"),
        ("ZUNION 2 a WEIGHTS WEIGHTS 1 2", "numkeys key key . weight weight"),
        ("XADD s MAXLEN ~ 9 * f v", "key . . threshold . field value"),
        ("BLPOP a b 0", "key key timeout"),
        ("SET k v SOON", None),
    ],
)
def test_each_word_gets_its_meaning(command, names):
    found = meanings(command.split())
    assert (found and " ".join(one.name or "." for one in found[1:])) == names


def errors_of_replay(requests):
    """Return the summary of a capture of these requests, and the errors that a store has for its workload."""
    lines, random = traffic.Lines(seen := traffic.Traffic()), Random(0)
    lines.feed("".join(line(*words) for words in requests).encode())
    seen.end()
    found = text.summary(model := Model(seen), seen, 1)
    if not model.kinds:
        return found, []
    workload, store, errors = workload_file.parse(text.file_text(model, found), "capture"), Probe(0, 1 << 20, 2), []
    store.set_level(LEVEL_MAX)
    fills = (words for one in workload.keyspaces for words in one.fill)
    for words in [*workload.setup, *fills, *(words for one in workload.requests * 2 for words in one.commands)]:
        reply = store.feed(rendered(*encode([words], 1), 0, 1, random), 1)
        errors += [(words, reply)] * (reply[:1] == b"-" and reply != b"-CALL\r\n")  # that is for transactions
    return found, errors


@pytest.mark.long(but=1)
@pytest.mark.parametrize("part", range(8))
def test_each_command_is_replayed_without_an_error_or_listed(part):
    unfit = set()
    for use in [*uses.COMMANDS, *uses.SHAPES][part::8]:
        texts = (one for i in range(1, 5) for one in use.text.format(i=i, r=i).split(";") if one.strip())
        found, errors = errors_of_replay([uses.WORDS.get(word, word) for word in one.split()] for one in texts)
        assert errors == []
        unfit |= {name.lower() for name in found["left_out"].get(UNFIT, ())}
    assert {name for name in unfit if not name.startswith("fpl.")} <= {*_UNFIT, "eval", "eval_ro", "other commands"}


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(8))
def test_requests_that_servers_refuse_give_a_file_that_can_be_read(seed):
    random = Random(seed)
    assert errors_of_replay(wild(random) for _ in range(150))[0]["commands"] == 150


def test_what_is_not_replayed_is_listed_with_its_share(capture):
    commands = ["GET a", "GET a", "FLUSHALL", "RENAME a b", "JSON.GET a", f"{MARK} GET dir", "EXEC", "PING", "MULTI"]
    found, _, workload = capture(line(*one.split(), at=at) for at, one in enumerate([*commands, "SET a b"]))
    assert found["left_out"]["can't be modelled"] == {"RENAME": 0.1, "JSON.GET": 0.1, "other commands": 0.1}
    assert found["left_out"]["reach beyond their keys"] == {"FLUSHALL": 0.1} and found["modelled"] == {"GET": 0.2}
    assert found["modelled_share"] == 2 / 9 and workload.unconfined() == []


@pytest.mark.parametrize(
    ("more", "first"),
    [
        (["PING", "FPL.SESSION OPEN", "FPL.PROXY MASTER 9", "SUBSCRIBE news"] * 9, "136 commands"),
        (["SCAN 0"] * 5, "105 commands"),
        (["SCAN 0"] * 25, "Incomplete: the workload lacks 20% of the commands on data."),
        (["RENAME a b"], "Incomplete: the workload lacks the writes of RENAME."),
        (["FPL.MULTIOP IF ABSENT a THEN 2 DEL a"], "Incomplete: the workload lacks the writes of FPL.MULTIOP."),
    ],
)
def test_a_capture_that_lacks_much_or_a_write_says_so_first(tmp_path, capsys, more, first):
    (file := tmp_path / "lines.txt").write_text("".join(line(*one.split()) for one in ["GET a"] * 100 + more))
    assert not app(["capture", str(file), "--out", str(tmp_path)], standalone_mode=False)
    said = capsys.readouterr().out
    assert said.startswith(first) and ("sweep --quick" in said) != first.startswith("Incomplete")


def test_messages_are_replayed_to_as_many_subscribers(tmp_path):
    def publish(_):
        for channel in f"{MARK}:news", *(f"room:{MARK}{number}" for number in range(20)):
            client.publish(channel, MARK * 25)

    with Cell(tmp_path, 1, lease=LONG_LEASE, fsync="never") as cell, ExitStack() as stack:
        client, address = cell.client(cell.master()), Address(HOST, cell.ports[1])
        for _ in range(3):
            stack.enter_context(client.pubsub()).subscribe(f"{MARK}:news")
        stack.enter_context(client.pubsub()).psubscribe("room:*")
        wait_until(lambda: client.publish(f"{MARK}:news", "") + client.pubsub_numpat() == 4, "the subscribers")
        with sources.hearing(address, Login(), 1.0, lambda _: None, publish, True) as heard:
            model = Model(heard.traffic, (), heard.real, heard.ask)
        stack.close()
        workload = workload_file.parse(written := text.file_text(model, text.summary(model, heard.traffic, 1)), "file")
        assert MARK not in written and all(one.commands[0][2] == "__data:200__" for one in workload.requests)
        wait_until(lambda: not client.pubsub_channels() and not client.pubsub_numpat(), "the subscribers to go")
        with closing(Driver([Server(address)])) as sender:
            sender.measure(replace(workload, rate=500), 0.1).flawless("the replay")
            channels = {one.channels()[0].replace("__key__", "7" * 12): one.subscribers for one in workload.requests}
            assert sorted(channels.values()) == [1, 3]
            assert {channel: client.publish(channel, "") for channel in channels} == channels


def test_the_subscribers_of_numbered_channels_get_no_other_messages(tmp_path):
    channels = {"c:__key__": 2, "c:__key__:typing": 1, "c:news:general": 1}
    requests = (f'[[request]]\ncommand = "PUBLISH {name} x"\nsubscribers = {n}\n' for name, n in channels.items())
    workload = workload_file.parse("rate = 100\nclients = 1\n" + "".join(requests), "file")
    with Cell(tmp_path, 1, lease=LONG_LEASE, fsync="never") as cell:
        client = cell.client(cell.master())
        with closing(Driver([Server(Address(HOST, cell.ports[1]))])) as sender:
            sender.measure(workload, 0.1).flawless("the load")
            assert {name: client.publish(name.replace("__key__", "7" * 12), "") for name in channels} == channels


def test_the_message_of_a_script_that_is_left_out_counts_as_lacking(capture):
    script = [line("EVAL", "source", "0"), line("publish", "news", "x", client="lua")]
    found = capture([line("GET", "a")] * 2 + script)[0]
    assert found["left_out"] == {UNFIT: {"EVALSHA": 0.25, "PUBLISH": 0.25}} and found["modelled_share"] == 0.5


def test_a_watch_stays_with_its_end(capture):
    ours = ["WATCH cart:1", "GET cart:1", "MULTI", "SET cart:1 v", "EXEC", "WATCH lock", "UNWATCH", "UNWATCH"]
    others = ["INCR hits", "MULTI", "EXPIRE hits soon", "EXEC", "WATCH hits", "PING", "PING", "PING"]
    pairs = zip(ours, others, strict=True)
    found, _, workload = capture(line(*one.split(), client=f"h:{at}") for pair in pairs for at, one in enumerate(pair))
    requests = {" ".join(words[0] for words in one.commands) for one in workload.requests}
    assert requests == {"WATCH MULTI SET EXEC", "WATCH UNWATCH", "GET", "INCR"}
    shares = [found["modelled"], *found["left_out"].values()]
    assert sum(share for of in shares for share in of.values()) == pytest.approx(1), "each command is accounted for"


def test_the_clients_of_a_unix_socket_are_not_taken_for_one(capture):
    found, _, workload = capture(line("GET", "k", at=at, client="unix:/run/redis.sock") for at in range(9))
    assert workload.shape.clients == 50 and any("Unix socket" in guess for guess in found["guessed"])


@pytest.mark.parametrize(
    "source", ["me:{}@h:1/0", "redis:/:{}@h:1", "h:1,password=a/{}=,ssl=True", "{}@h:1", "a/{}@h:1", "{}@h"]
)
def test_a_mistyped_address_is_refused_without_its_password(source, tmp_path, capsys):
    assert app(["capture", source.format(MARK), "--out", str(tmp_path)], standalone_mode=False) == 2
    said = capsys.readouterr().err
    assert "is not an address" in said and MARK not in said


SAVED = ["OK\n", *(line("SET", f"k:{at}", 'a "b" \\ é\n', at=at) for at in range(60))]


@pytest.mark.parametrize(
    "saved",
    [
        "".join(SAVED).replace("\n", "\r\n").encode("utf-16"),
        "".join(SAVED).replace("\n", "\r").encode("utf-8-sig"),
        "".join(f"+{one}" for one in SAVED).replace("\n", " \r\n").rstrip().encode(),
        gzip.compress("".join([*SAVED, SAVED[1][:-9]]).encode()),
    ],
    ids=["PowerShell", "carriage returns", "netcat", "compressed and cut"],
)
def test_a_resaved_output_gives_the_same_file(capture, saved):
    assert capture(saved)[1] == capture(SAVED)[1] and "__data:11__" in capture(SAVED)[1]


def test_a_file_that_is_no_such_output_is_refused_without_quoting_it(capture, tmp_path, capsys):
    wrapped = ["OK\n", *(f"{one[:40]}\n{MARK}{one[40:]}" for one in SAVED[1:])]
    assert "line 3: expected the lines of" in capture(wrapped)
    assert "can be replayed" in (refusal := capture([line("PING")])) and "listen to the master" in refusal
    capture(SAVED)
    assert app(["capture", str(tmp_path / "lines.txt"), "--out", str(tmp_path)], standalone_mode=False) == 2
    assert "may have been edited" in capsys.readouterr().err


def test_memory_has_a_bound_and_the_counts_stay_exact(monkeypatch):
    monkeypatch.setattr(traffic, "SAMPLE_BYTES_MAX", 1 << 18)
    monkeypatch.setattr(traffic, "LINE_BYTES_MAX", 1 << 16)
    lines = traffic.Lines(found := traffic.Traffic())
    piece = "".join([*(line("GET", f"k{at}") for at in range(500)), line("SET", "k", "v" * 9000)]).encode()
    tracemalloc.start()
    for _ in range(30):
        lines.feed(piece)
    lines.feed(line("SET", "k", "").encode()[:-2])
    for _ in range(300):
        lines.feed(b"v" * 50_000)
    lines.feed(b'"\n')
    peak = tracemalloc.get_traced_memory()[1]
    tracemalloc.stop()
    assert {sort: one.count for sort, one in found.strata.items()} == {("get",): 15_000, ("set",): 31}
    assert peak < 1 << 20 and len(found.strata["set",].sample) == 31


@contextmanager
def monitor(send, path=None, got=None):
    """Run a server that calls `send` after MONITOR; yield its address, and an event for the end."""
    ended, got = threading.Event(), [] if got is None else got

    def serve():
        with listener.accept()[0] as client, suppress(ConnectionError):
            while (asked := client.recv(100)) and asked != request(b"MONITOR"):
                client.sendall(b"-NOPERM\r\n" if asked == request(b"INFO", b"replica") else b"+OK\r\n")
                got.append(asked)
            client.sendall(b"+OK\r\n")
            send(client)
            client.recv(1)
        ended.set()

    with socket.create_server(path or (HOST, 0), family=socket.AF_UNIX if path else socket.AF_INET) as listener:
        threading.Thread(target=serve, daemon=True).start()
        yield path or Address(*listener.getsockname()), ended


@pytest.mark.parametrize("scheme", ["redis", "unix"])
def test_a_capture_that_may_not_ask_logs_in_and_sends_nothing_but_info_and_monitor(tmp_path, capsys, scheme):
    def send(client):
        client.sendall(f"+{line('AUTH', MARK)}+{line('GET', 'k')}".encode())
        client.shutdown(socket.SHUT_WR)
        got.append(client.recv(100))

    got = []
    with monitor(send, str(tmp_path / "s") if scheme == "unix" else None, got) as (address, ended):
        words = ["capture", f"{scheme}://:{MARK}@{address}", "--no-ask", "--out", str(tmp_path)]
        code = app(words, standalone_mode=False)
        assert not code and ended.wait(WAIT_S)
    assert got == [request(b"AUTH", b"default", MARK.encode()), request(b"INFO", b"replica"), b""]
    said = capsys.readouterr()
    assert said.err.startswith("listening to") and MARK not in said.out + said.err
    assert "GET 50%" in (tmp_path / "capture.toml").read_text()


@pytest.mark.parametrize("redirect", ["auto", "standalone"])
def test_a_capture_finds_the_master_and_says_that_a_follower_is_partial(tmp_path, redirect):
    with Cell(tmp_path, lease=LONG_LEASE, fsync="never", settings={"redirect": redirect}) as cell:
        master = cell.master()
        all_ = ",".join(f"{HOST}:{cell.ports[id]}" for id in sorted(cell.ports, key=master.__eq__))
        assert _server(all_, None, None, None)[0].port == cell.ports[master]
        for id, port in cell.ports.items():
            sources.listen(Address(HOST, port), Login(), 0.05, (said := []).append, lambda text: None)
            assert any("is not the master of its cell" in one for one in said) == (id != master)


def test_a_server_without_auth_does_not_get_the_password_into_a_message():
    ours, theirs = socket.socketpair()
    with ours, theirs, pytest.raises(driver.LoadError, match="unknown command 'AUTH'$"):
        theirs.sendall(f"-ERR unknown command 'AUTH', with args beginning with: 'default' '{MARK}' \r\n".encode())
        driver.log_in(ours, Path("s"), Login(password=MARK.encode()))


def test_a_capture_that_falls_behind_disconnects_and_says_so():
    def send(client):  # its time stands still, as that of a backlog does
        while True:
            client.sendall(f"+{line('GET', 'k')}".encode())
            time.sleep(0.01)

    with monitor(send) as (address, ended):
        found, _ = sources.listen(address, Login(), WAIT_S, (said := []).append, lambda text: None)
        assert ended.wait(WAIT_S) and found.commands and "behind the server" in said[0]


@pytest.mark.long
def test_a_capture_disconnects_before_it_is_stopped(tmp_path):
    has_begun = threading.Event()

    def send(client):
        client.sendall(f"+{line('GET', 'k')}".encode())
        has_begun.set()

    with monitor(send) as (address, ended), capturing(str(address), tmp_path / "w.toml", "--seconds", "600") as process:
        assert has_begun.wait(WAIT_S) and "1 commands" in process.stderr.readline()
        process.send_signal(signal.SIGTSTP)
        assert ended.wait(WAIT_S) and "disconnected before the stop" in process.stderr.readline()
        wait_until(lambda: Path(f"/proc/{process.pid}/stat").read_text().split()[2] == "T", "the stop")
        process.send_signal(signal.SIGCONT)
        assert process.wait(WAIT_S) == 0 and "GET capture:" in (tmp_path / "w.toml").read_text()


DJANGO = """
import random, sys, django
from django.conf import settings
backend = {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": f"redis://127.0.0.1:{sys.argv[1]}"}
settings.configure(SECRET_KEY="k", CACHES={"default": backend})
django.setup()
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache
sessions = []
for number in range(600):
    session = SessionStore(random.choice(sessions) if number % 6 else None)
    if not session.get("user") or number % 4 == 0:
        session["user"] = "zqsecret" * random.randint(1, 30)
        session.save()
        sessions.append(session.session_key)
    cache.get_or_set(f"product:{int(random.paretovariate(0.5))}", "zqsecret" * 200, 300)
    cache.get_many([f"price:{random.randrange(90)}" for _ in range(random.randint(2, 6))])
    cache.add(key := f"throttle_zqsecret_{random.randrange(40)}", 0, 60) or cache.incr(key)
"""
CELERY = """
import sys
from celery import Celery
from celery.contrib.testing.worker import start_worker
app = Celery("app", broker=f"redis://127.0.0.1:{sys.argv[1]}/0", backend=f"redis://127.0.0.1:{sys.argv[1]}/1")
@app.task(name="twice")
def twice(text):
    return 2 * text
with start_worker(app, perform_ping_check=False, shutdown_timeout=60):
    for _ in range(12):
        assert all(result.get(60) for result in [twice.delay("zqsecret") for _ in range(10)])
"""


def calls(client):
    return Counter({name[8:].upper(): of["calls"] for name, of in client.info("commandstats").items()})


@pytest.mark.long
@pytest.mark.timed
@pytest.mark.parametrize("program", [DJANGO, CELERY], ids=["Django", "Celery"])
def test_the_replay_of_an_application_has_its_commands(tmp_path, monkeypatch, program):
    require_tool("redis-server")
    monkeypatch.setattr("bench.cli.settings.draw_pictures", lambda *_: None)
    library = {"PYTHONPATH": str(installed("celery"))} if program is CELERY else {}
    with redis_server(tmp_path / "redis", "--appendonly", "no") as port, connect(port) as client:
        with capturing(f"{HOST}:{port}", out := tmp_path / "app.toml", "--seconds", "600", "--json") as process:
            wait_until(lambda: is_monitored(client), "the monitor")
            subprocess.run([sys.executable, "-c", program, str(port)], env=os.environ | library, check=True)
            original = calls(client)
            process.send_signal(signal.SIGINT)
            found = json.loads(process.communicate(timeout=WAIT_S)[0])
        assert found["modelled_share"] >= 0.9 and MARK not in out.read_text()
        workload = replace(workload_file.read(str(out)), rate=8000, shape=Shape(50, 1))
        with closing(Driver([Server(Address(HOST, port))])) as sender:
            sender.prepare(workload)
            client.config_resetstat()
            sender.measure(workload, 4).flawless("the replay")
        replay = calls(client)
    usual = [name for name, share in found["modelled"].items() if share > 0.02]
    shares = [{name: of[name] / sum(map(of.get, usual)) for name in usual} for of in (replay, original)]
    assert shares[0] == pytest.approx(shares[1], rel=0.1)
    short = "--rounds 1 --seconds 0.2 --fsync always --batch-requests 0 --p99 1ms".split()
    assert not app(["sweep", "--workload", str(out), *short, "--out", str(tmp_path)], standalone_mode=False)
