"""What keeps a replay like its traffic, and what a capture asks a server for that."""

import json
import threading
from contextlib import closing, contextmanager
from dataclasses import replace
from itertools import chain
from random import Random

import pytest
from bench.__main__ import app
from bench.capture import sources, text
from bench.capture.asking import Asking, Stored
from bench.capture.model import Model
from bench.capture.traffic import Lines, Traffic
from bench.load import driver, real, workload_file
from bench.load.driver import Driver, Server
from bench.load.real import Counts
from bench.report import aims, likeness
from tests.bench.test_capture import MARK, line
from tests.bench.test_capture import capture as capture
from tests.bench.test_replay import fresh_redis

from fastpaxos_live.client.login import Login
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, connect, wait_until
from fastpaxos_live.text import Address


def lines_of(requests):
    return [line(*map(str, words), at=at / 1000, client=client) for at, (client, *words) in enumerate(requests)]


@contextmanager
def replayed(workload, directory, seconds=0.3):
    with fresh_redis(directory) as port, connect(port) as client:
        with closing(Driver([Server(Address(HOST, port))])) as sender:
            sender.prepare(workload)
            yield client, sender.measure(replace(workload, rate=20_000, overlap=True), seconds).flawless("the replay")


def test_what_is_bounded_in_the_traffic_is_bounded_in_the_replay(capture, tmp_path):
    requests = []
    for n in range(400):
        chat, entry, job = f"chat:{n // 20}", f"17-{n}", "j" * (n % 9 + 1)
        commands = (
            f"RPUSH {chat} v; LRANGE {chat} 0 -1; XADD orders * f v; XREADGROUP GROUP g c COUNT 9 STREAMS orders >; "
            f"XACK orders g {entry}; XDEL orders {entry}; LPUSH active {job}; LREM active -1 {job}"
        )
        requests += [(f"h:{n % 8}", *one.split()) for one in commands.split(";")]
    workload = capture(lines_of(requests))[2]
    with replayed(workload, tmp_path / "redis") as (client, found):
        assert found.answered > 4000 and max(map(client.llen, client.keys("capture:chat:*"))) <= 20
        assert client.xlen("capture:orders") < 200 and client.xinfo_groups("capture:orders")[0]["pending"] < 100
        assert len({*client.lrange("capture:active", 0, -1)}) == 1, "LREM must find what was pushed"


def test_new_keys_are_told_from_old_ones_that_are_first_seen(capture):
    def shares(new_share):
        random, requests = Random(1), []
        for n in range(3000):
            key = f"session:{100_000 + n if n % 5 == 0 and random.random() < new_share else random.randrange(3000)}"
            requests.append((f"h:{n % 9}", *(["GET", key] if n % 5 else ["SET", key, "v"])))
        return {one.commands[0][0]: one.new_keys for one in capture(lines_of(requests))[2].requests}

    assert shares(0) == {"GET": 0, "SET": 0} and shares(0.5) == {"GET": 0, "SET": pytest.approx(0.5, abs=0.15)}


def test_a_script_stays_one_whenever_the_capture_began(capture, tmp_path):
    def requests(first):
        for n in range(30):
            yield "h:1", *(first if n == 0 else ("EVALSHA", "ab" * 20)), 1, f"limit:{n}", "x" * 300
            yield "lua", "INCR", f"limit:{n}"
            yield from (
                ("h:2", "MULTI"),
                ("h:2", "EVALSHA", "cd" * 20, 0),
                ("lua", "SET", "last", "v"),
                ("h:2", "EXEC"),
            )

    workload = capture(lines_of(requests(("EVALSHA", "ab" * 20))))[2]
    assert workload.requests == capture(lines_of(requests(("EVAL", "return 1" + " " * 5000))))[2].requests
    assert {" ".join(words[0] for words in one.commands) for one in workload.requests} == {"EVALSHA", "MULTI EVAL EXEC"}
    with replayed(workload, tmp_path / "redis", 0.05) as (client, _):
        assert client.get("capture:last") == b"x" and client.keys("capture:limit:*")


@pytest.mark.parametrize(
    ("clients", "more", "overlap"), [(1, [], True), (12, [], False), (1, [("h:0", "BLPOP", "queue", 1)], False)]
)
def test_a_capture_says_whether_it_takes_connections_for_shared(capture, clients, more, overlap):
    found, _, workload = capture(lines_of([(f"h:{n % clients}", "GET", "k") for n in range(48)] + more))
    assert workload.overlap == overlap and f"overlap = {json.dumps(not overlap)}" in " ".join(found["guessed"])


def test_the_outputs_of_two_servers_in_one_file_have_the_rate_of_both(tmp_path, capsys):
    (file := tmp_path / "both.log").write_text("".join(2 * lines_of([("h:1", "GET", "k")] * 1001)))
    assert not app(["capture", str(file), "--out", str(tmp_path), "--json"], standalone_mode=False)
    said = capsys.readouterr()
    assert json.loads(said.out)["rate"] == 2000 and "the time steps back" in said.err


@contextmanager
def server_of(kind, directory):
    """Yield the port of a server that knows idle times."""
    if kind == "redis":
        with fresh_redis(directory / "redis") as port:
            yield port
    else:
        with Cell(directory, 1, lease=LONG_LEASE, fsync="never") as cell:
            cell.client(cell.master()).config_set("maxmemory-policy", "allkeys-lru")
            yield cell.ports[1]


@pytest.mark.long
@pytest.mark.parametrize("kind", ["redis", "cell"])
def test_sizes_are_found_without_touching_idle_times(tmp_path, kind):
    with server_of(kind, tmp_path) as port, connect(port) as client:
        client.set("page", "v" * 20_000), client.sadd("set", *(f"member{n:06}" for n in range(300)))
        wait_until(lambda: client.object("idletime", "set") >= 2, "an idle time")
        with asking_at(port) as asking:
            page, members, missing = asking.keys([(0, "page"), (0, "set"), (1, "page")])
        assert min(client.object("idletime", key) for key in ("page", "set")) >= 2
    assert page.bytes == pytest.approx(20_000, rel=0.25) and missing.type == "none"
    assert members.bytes / (12 + members.overhead) == pytest.approx(300, rel=0.35)


@pytest.mark.long
@pytest.mark.parametrize(("rights", "has_counts"), [("+monitor", False), ("+monitor +info", True)])
def test_a_refusal_leaves_the_guesses_and_names_no_key(tmp_path, capsys, rights, has_counts):
    with fresh_redis(tmp_path / "redis") as port, connect(port) as client:
        client.execute_command("ACL", "SETUSER", "listener", "on", f">{MARK}", *rights.split())
        client.set(f"page:{MARK}", "v" * 5000)
        done = threading.Event()
        reader = threading.Thread(
            target=lambda: [client.get(f"page:{MARK}") for _ in iter(lambda: done.wait(0.01), True)]
        )
        reader.start()
        try:
            words = ["capture", f"redis://listener:{MARK}@{HOST}:{port}", "--seconds", "0.5", "--out", str(tmp_path)]
            assert not app(words, standalone_mode=False)
        finally:
            done.set(), reader.join()
        assert {entry["count"] for entry in client.acl_log()} == {1}, "a refused command was sent again"
    said, written = "".join(capsys.readouterr()), (tmp_path / "capture.toml").read_text()
    assert MARK not in said + written and "__data:100__" in written and "remaining sizes are guesses" in said
    assert bool(workload_file.read(str(tmp_path / "capture.toml")).real) == has_counts


@contextmanager
def asking_at(port, login=None):
    with driver.connect(Address(HOST, port), login or Login()) as sock, closing(Asking(sock)) as asking:
        asking.info()
        yield asking


@pytest.mark.long
def test_a_key_is_asked_for_once_and_a_stream_never_for_its_memory(tmp_path):
    """Redis walks through all consumers of a stream for that, and serves nobody meanwhile."""
    with fresh_redis(tmp_path / "redis") as port, connect(port) as client, asking_at(port) as asking:
        client.xadd("events", {"f": "v"}), client.sadd("set", "member")
        assert [one.type for one in asking.keys([(0, "events"), (0, "set")] * 12)] == ["stream", "set"] * 12
        calls = {name: of["calls"] for name, of in client.info("commandstats").items()}
    assert (calls["cmdstat_type"], calls["cmdstat_memory|usage"]) == (2, 1)


@pytest.mark.long
def test_a_refused_command_is_not_sent_again(tmp_path):
    with fresh_redis(tmp_path / "redis") as port, connect(port) as client:
        client.execute_command(*"ACL SETUSER listener on >word ~* +@all -object".split())
        keys = [(0, f"set:{n}") for n in range(20) if client.sadd(f"set:{n}", "member")]
        with asking_at(port, Login(user="listener", password=b"word")) as asking:
            assert len(asking.keys(keys)) == 20
        assert [entry["count"] for entry in client.acl_log()] == [1]


@pytest.mark.long
def test_a_cell_that_refuses_info_keeps_its_idle_times(tmp_path):
    with server_of("cell", tmp_path) as port, connect(port) as client:
        client.execute_command(*"ACL SETUSER listener on >word ~* +@all -info".split())
        client.set("page", "v")
        wait_until(lambda: client.object("idletime", "page") >= 2, "an idle time")
        with asking_at(port, Login(user="listener", password=b"word")) as asking:
            assert asking.keys([(0, "page")])[0].type == "string"
        assert client.object("idletime", "page") >= 2


@pytest.mark.long
def test_a_server_is_not_asked_about_the_traffic_of_another(tmp_path, monkeypatch):
    """Behind a proxy, or a name with several addresses, the second connection may reach another one."""
    with fresh_redis(tmp_path / "first") as first, fresh_redis(tmp_path / "second") as second, connect(first) as client:
        ports, said = iter((first, second)), []
        monkeypatch.setattr(sources, "_connect", lambda _, login: driver.connect(Address(HOST, next(ports)), login))
        with sources.hearing(Address(HOST, first), Login(), 0.5, said.append, lambda _: client.get("k"), True) as heard:
            assert heard.traffic.commands and (heard.ask, heard.real) == (None, None) and "another server" in said[0]


def scripts_of(*calls):
    requests = (one for sent, call in calls for one in (("h:1", sent, "name", 0), ("lua", *call.split())))
    return lines_of([*requests] * 10)


def test_the_bytes_of_replies_go_to_the_scripts_that_read_them():
    Lines(traffic := Traffic()).feed("".join(scripts_of(("EVALSHA", "INCR count"), ("EVALSHA", "GET page"))).encode())
    traffic.end()
    sizes = {kind.names()[-1]: kind.reply_bytes for kind in Model(traffic, (), Counts(1, 20, bytes_out=50_000)).kinds}
    assert sizes["get"] > 10 * sizes["incr"] and sum(sizes.values()) == pytest.approx(5000, abs=2)


@pytest.mark.parametrize("sent", ["FCALL", "FCALL_RO", "EVALSHA"])
def test_a_capture_says_that_a_script_stands_for_a_function(capture, sent):
    guessed = " ".join(capture(scripts_of((sent, "GET page")))[0]["guessed"])
    assert ("stands for FCALL" in guessed) == (sent == "FCALL")


def modelled(requests, counts=None, ask=None):
    Lines(traffic := Traffic()).feed("".join(lines_of(requests)).encode())
    traffic.end()
    model = Model(traffic, (), counts, ask)
    return workload_file.parse(text.file_text(model, text.summary(model, traffic, 1)), "file")


@pytest.mark.parametrize(("kind", "words"), [("list", "LINDEX 0"), ("set", "SCARD"), ("hash", "HGET name")])
@pytest.mark.parametrize(("length", "each"), [(5000, 8000), (10**6, 100)])
def test_a_large_collection_is_written_by_a_request_that_a_cell_takes(kind, words, length, each):
    name, *rest = words.split()
    requests = [("h:1", name, f"feed:{n % 3}", *rest) for n in range(30)]
    workload = modelled(requests, ask=lambda keys: [Stored(kind, length * each, length)] * len(keys))
    assert 100 * each < workload.written_bytes() < 16 << 20


def test_each_key_of_an_mget_misses_as_often_as_the_real_ones(tmp_path):
    random = Random(1)
    requests = [("h:1", "MGET", *(f"page:{n}" for n in random.sample(range(200), 10))) for _ in range(100)]
    with replayed(modelled(requests, Counts(1, 100, hits=600, misses=400)), tmp_path / "redis", 0.1) as (client, _):
        hits, misses = map(client.info().get, ("keyspace_hits", "keyspace_misses"))
    assert hits / (hits + misses) == pytest.approx(0.6, abs=0.05)


def test_an_mset_adds_as_many_keys_as_the_real_one(tmp_path):
    pairs = [(f"page:{n}" if n % 2 else f"page:{n % 20}", "v") for n in range(1000)]
    requests = [("h:1", "MSET", *chain(*pairs[at : at + 10])) for at in range(0, 1000, 10)]
    workload = modelled(requests, Counts(1, 100, added_keys=500))
    with replayed(workload, tmp_path / "redis", 0.1) as (client, found):
        added = sum(int(key.rpartition(b":")[2]) >= workload.keyspaces[0].keys for key in client.keys())
    assert added / found.answered == pytest.approx(5, rel=0.15)


@pytest.mark.parametrize(
    "command", ["SET k{}:__key__ __data:1K__", "MSET k{}:__key__ __data:1K__ __other_key__ __data:1K__"]
)
def test_the_new_keys_of_all_requests_have_one_bound(command):
    request = f'[[request]]\ncommand = "{command}"\nnew_keys = 1\n'
    workload = workload_file.parse("".join(map(request.format, range(8))), "file")
    kinds, _ = Driver([])._kinds(Server(Address(HOST, 1)), workload)
    assert 0.5 < sum(kind.new_max * 1024 for kind in kinds) / driver.NEW_BYTES_MAX <= 1


@pytest.mark.parametrize("overlap", [False, True])
def test_the_last_line_of_a_yes_names_the_overlap_that_it_rests_on(overlap):
    advice = {"fsync": "always", "aim": [{"fsync": "always", "is_kept": True, "rate": 300}]}
    assert ("overlap" in aims.answer({"advice": advice, "settings": {"p99_ms": 10, "overlap": overlap}})) == overlap


@pytest.mark.parametrize(("rate", "is_too_much"), [(300, False), (3000, True)])
def test_a_yes_is_a_no_for_a_small_pool_of_clients_that_wait(rate, is_too_much):
    row = {"fsync": "always", "is_kept": True, "rate": rate, "rps": rate, "p50_ms": 8, "p99_ms": 9}
    row |= {"clients": 4, "depth": 1, "value_bytes": 100}
    result = {"advice": {"fsync": "always", "aim": [row]}, "settings": {"p99_ms": 10, "overlap": True}}
    assert ("about 24 connections, and have 4" in " ".join(aims.about_aim(result))) == is_too_much
    assert ("No if" in aims.answer(result)) == is_too_much


@pytest.mark.parametrize(
    ("busy_share", "crowded_ms", "is_clear"), [(0, 0, True), (0, 10, True), (1, 0, False), (0, 300, False)]
)
def test_a_cell_that_has_waited_for_processors_is_not_blamed(busy_share, crowded_ms, is_clear):
    """Its backlog outlasts the waits, so few of the slow requests are next to one."""
    row = {"fsync": "always", "is_kept": False, "rate": 900, "samples": 900, "slow_requests": 800, "watched_ms": 1000}
    row |= {"paused_requests": 0, "paused_ms": crowded_ms, "crowded_ms": crowded_ms}
    result = {"advice": {"fsync": "always", "aim": [row]}, "settings": {"p99_ms": 10}}
    [said] = aims.about_tail(result := result | {"machine": {"busy_share": busy_share}})
    assert ("the cell is to blame" in said) == ("uncertain" not in aims.answer(result)) == is_clear


@pytest.mark.parametrize(
    ("taken", "is_crowded"), [({}, False), ({"crowded_ms": 90}, True), ({"crowded_ms": 90, "throttled_ms": 99}, False)]
)
def test_busy_processors_are_no_pause_of_the_machine(taken, is_crowded):
    row = {"fsync": "always", "is_kept": False, "rate": 300, "samples": 900, "slow_requests": 50, "paused_requests": 50}
    row |= {"pauses": 5, "paused_ms": 100, "longest_pause_ms": 20, **taken}
    result = {"advice": {"fsync": "always", "aim": [row]}, "settings": {"p99_ms": 10}}
    for said in (*aims.about_tail(result), aims.answer(result)):
        assert ("busy" in said, "is to blame" in said or "has paused" in said) == (is_crowded, not is_crowded)


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        ({}, "The replay is like the real traffic"),
        ({"added_keys": 510, "added_bytes": 1_200_000}, "The replay is like the real traffic"),
        ({"bytes_out": 10**5}, "with 0.01 times the bytes out. So a server may keep up with less"),
        ({"hits": 1000, "misses": 0}, "heavier than the real traffic, with a hit rate of 1.00 for 0.80"),
        ({"added_keys": 0}, "lighter than the real traffic, with less growth of keys"),
        ({"hits": None}, "not compared: hit rate"),
    ],
)  # fmt: skip
def test_a_difference_is_named_with_its_direction(changes, said):
    counts = Counts(10, 1000, 1000, 10**6, 10**7, 800, 200, 500, 10**6)
    assert said in " ".join(likeness.sentences({"likeness": real.compared(counts, replace(counts, **changes))}))


def test_a_growth_that_differs_within_its_noise_is_named_as_that():
    rows = real.compared(Counts(10, 1000, added_keys=15), Counts(10, 1000, added_keys=2))
    [said] = likeness.sentences({"likeness": rows})
    assert "but for the growth of keys, where so short a time can't tell" in said
