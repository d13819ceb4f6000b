"""Workloads: their files, the keys that they name, and what a real server gets from the generator."""

import io
import json
import re
import shutil
from collections import Counter
from contextlib import closing
from dataclasses import replace

import numpy as np
import pytest
from bench.__main__ import app
from bench.load import driver, generator, workload_file
from bench.load.driver import Driver, Server
from bench.load.errors import LoadError
from bench.load.presets import PRESETS
from bench.load.redis_benchmark import Shape
from bench.load.workload import Request, Workload, encode
from bench.load.workload_file import parse_command
from bench.runs import load as load_run
from bench.systems import clusters
from redis.crc import key_slot
from rich.console import Console
from tests.bench.scripted import Scripted

from fastpaxos_live.client.login import Login, Trust
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell
from fastpaxos_live.text import Address, InputError

REQUEST = '[[request]]\ncommand = "GET k"\n'


def workload(*requests, **fields):
    lines = ([one] if isinstance(one, str) else one for one in requests)
    return Workload(tuple(Request(tuple(map(parse_command, commands))) for commands in lines), "test", **fields)


def read(tmp_path, text, encoding="utf-8"):
    (tmp_path / "w.toml").write_text(text, encoding, newline="")
    return workload_file.read(str(tmp_path / "w.toml"))


@pytest.mark.parametrize("name", PRESETS)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_a_preset_saved_on_windows_is_the_same_workload(tmp_path, name, encoding):
    saved = read(tmp_path, PRESETS[name].replace("\n", "\r\n"), encoding)
    assert replace(saved, name=name) == workload_file.read(name.upper())


@pytest.mark.parametrize(
    ("text", "line", "cause"),
    [
        (f"clients = 2\npipline = 4\n{REQUEST}", 2, "did you mean 'pipeline'"),
        (f"\nclients = 0\n{REQUEST}", 2, "from 1 to 10000"),
        (f'value_bytes = "much"\n{REQUEST}', 1, "not a size"),
        (f"zipf = nan\n{REQUEST}", 1, "a number from 0 to 10"),
        (f"{REQUEST}clients = 5\n", 3, "above the first"),
        (f"{REQUEST}{REQUEST}weight = -1\n", 5, "a number from 0"),
        ('[request]\ncommand = "GET k"\n', 1, "[[request]]"),
        ('[[requests]]\ncommand = "GET k"\n', 1, "[[request]]"),
        ('command = "GET k"\n', 1, "belongs in `[[request]]`"),
        (f'{REQUEST}[[request]]\ncommand = "GTE k"\n', 4, "unknown command 'GTE'"),
        ('[[request]]\ncommand = "SET k"\n', 2, "wrong number of arguments"),
        ('[[request]]\ncommand = "SET k __value__"\n', 2, "unknown placeholder '__value__'"),
        ('[[request]]\ncommand = "SET k __int:9-1__"\n', 2, "its lower end"),
        ('[[request]]\ncommand = "SET k __int:1..9__"\n', 2, "unknown placeholder '__int:1..9__'"),
        ('[[request]]\ncommand = "SET k __int:1-2K__"\n', 2, "has no unit"),
        ('[[request]]\ncommand = "SET k __int:1-2____data:1-2__"\n', 2, "two ranges"),
        (f'[keyspace.users]\nkeys = 5\n{REQUEST}keyspace = "user"\n', 5, "did you mean 'users'"),
        (f"keys = 1\n[keyspace.users]\nkeys = 0\n{REQUEST}", 3, "from 1 to"),
        ("recordcount=5\nrequestdistribution=hotspot\n", 2, "can be modelled: uniform"),
        ("recordcount=5\nreadproportion=0,5\n", 2, "'0,5'"),
        ("recordcount=5\n\nworkload=site.ycsb.workloads.TimeSeriesWorkload\n", 3, "can be modelled"),
        ('[[request]]\ncommand = "SET k \'v"\n', 2, "not closed"),
        ("[[request]]\ncommand = 'SET k {\"a\":1}'\n", 2, "JSON in single quotes"),
        ('[[request]]\ncommand = "SET k a\\u0000b"\n', 2, "has a NUL"),
        ('[[request]]\ncommand = "SUBSCRIBE c"\n', 2, "can't be a part of a load"),
        ('[[request]]\ncommand = ["MULTI", "INCR k"]\n', 2, "must be whole"),
        ('[[request]]\nscript = "missing.lua"\n', 2, "missing.lua"),
        (f"{REQUEST}\n[[request]]\nweight = 1\n", 4, "either `command` or `script`"),
        ("[[request]]\ncommand = GET k\n", 2, 'expected command = "GET k"'),
    ],
)
def test_a_wrong_file_gets_its_line_and_cause(tmp_path, text, line, cause):
    with pytest.raises(InputError) as refusal:
        read(tmp_path, text)
    assert f"line {line}" in str(refusal.value) and cause in str(refusal.value)


@pytest.mark.parametrize(
    ("command", "moved"),
    [
        ("SET k:__key__ k:__key__ EX 5", "SET p:k:__key__ k:__key__ EX 5"),
        ("MSET a a b b", "MSET p:a a p:b b"),
        ("ZUNIONSTORE d 2 a b WEIGHTS 1 2", "ZUNIONSTORE p:d 2 p:a p:b WEIGHTS 1 2"),
        ("XREADGROUP GROUP s c STREAMS s t > >", "XREADGROUP GROUP s c STREAMS p:s p:t > >"),
        ("SORT l STORE d", "SORT p:l STORE p:d"),
        ("GEORADIUS g 1 1 5 km STORE d", "GEORADIUS p:g 1 1 5 km STORE p:d"),
        ("XGROUP CREATE s g $ MKSTREAM", "XGROUP CREATE p:s g $ MKSTREAM"),
        ("BLMPOP 0 2 a b LEFT", "BLMPOP 0 2 p:a p:b LEFT"),
        ("PING a", "PING a"),
    ],
)
def test_a_prefix_goes_before_the_keys_and_nothing_else(command, moved):
    assert workload(command).below("p:") == workload(moved)
    assert workload(command).unconfined() == []


@pytest.mark.parametrize(
    "command",
    ["FLUSHALL", "EVAL x 1 k", "FCALL f 1 k", "PUBLISH c m", "MOVE k 1", "COPY a b DB 1", "SORT l BY w*", "SWAPDB 0 1"]
    + ["CONFIG SET maxmemory 1", "FPL.MULTIOP THEN 2 DEL k", "ZUNIONSTORE d x a b"],
)
def test_what_a_prefix_cannot_confine_is_named(command):
    assert len(workload("GET k", command).unconfined()) == 1


@pytest.mark.parametrize("key", ["k:__key__", "a:{__key__}:__rand_int__", "__key__-__key__", "constant"])
def test_a_cell_of_a_cluster_gets_the_keys_of_its_slots(key):
    numbers = np.arange(0, 300_000, 97)
    own = driver._owned(Server(Address(HOST, 1), ((0, 5000), (9000, 9999))), key, numbers)
    slots = (key_slot(key.replace("__key__", f"{number:012}").encode()) for number in numbers)
    assert list(own) == [number for number, at in zip(numbers, slots, strict=True) if at <= 5000 or 9000 <= at <= 9999]


@pytest.fixture(scope="module")
def guarded(tmp_path_factory):
    with Cell(tmp_path_factory.mktemp("guarded"), 1, password="secret", tls=True, lease=LONG_LEASE) as cell:
        yield cell


@pytest.fixture
def sender(guarded):
    guarded.client(1).flushall()
    login = Login(password=b"secret", trust=Trust(guarded.tls_dir / "ca.crt"))
    found = Driver([Server(Address(HOST, guarded.ports[1]))], login)
    yield found
    found.close()


def test_the_server_gets_what_the_generator_counts(guarded, sender):
    asked = workload(
        "INCR once",
        ["MULTI", "INCR both", "HGETALL h:__key__", "MGET s:__other_key__ none", "EXEC"],
        shape=Shape(4, 3),
        threads=2,
        keys=10,
        value_bytes=40_000,
        fill=(parse_command("HSET h:__key__ f __data__"), parse_command("SET s:__key__ 1")),
    )
    sender.prepare(asked)
    found, client = sender.measure(asked, 0.2).flawless("load"), guarded.client(1)
    once, both = (int(count) for count in found.counts.sum(axis=1))
    assert client.mget("once", "both") == [b"%d" % once, b"%d" % both] and min(once, both) > 0
    assert (found.misses, client.dbsize(), client.hstrlen("h:000000000009", "f")) == (both, 22, 40_000)


def test_an_error_within_a_reply_fails_its_request_only(sender):
    asked = workload("SET text x", ["MULTI", "SET text x", "INCR text", "EXEC"], shape=Shape(2, 2))
    found = sender.measure(asked, 0.1)
    assert (
        found.errors and found.counts[0].sum() and not found.counts[1].sum() and "not an integer" in found.first_error
    )


def test_a_load_ends_with_its_bytes(sender):
    asked = workload("SET k __data__", shape=Shape(2, 1), value_bytes=1000)
    assert 90 <= sender.measure(asked, 60, bytes_max=100 * asked.longest_bytes()).answered <= 100


@pytest.mark.parametrize("name", PRESETS)
def test_each_preset_runs_without_errors(sender, name):
    preset = replace(workload_file.read(name), keys=20, shape=Shape(2, 2))
    sender.prepare(preset)
    found = sender.measure(preset, 0.05).flawless(name)
    assert found.answered and (name in ("queue", "rate-limiter", "ycsb-d", "application") or not found.misses)


def test_a_wrong_password_is_named(guarded):
    login = Login(password=b"wrong", trust=Trust(guarded.tls_dir / "ca.crt"))
    with pytest.raises(LoadError, match="WRONGPASS"):
        Driver([Server(Address(HOST, guarded.ports[1]))], login).measure(workload("PING"), 0.05)


@pytest.mark.long
def test_a_load_reaches_each_cell_of_a_cluster(tmp_path, capsys):
    with clusters.new_cell(tmp_path, 1, 1) as first, clusters.joined(first, tmp_path, 3) as cells:
        options = "--workload", "sessions", "--keys", "3000", "--clients", "6", "--seconds", "0.5", "--json"
        assert not app(["load", first.addresses(), *options, "--out", str(tmp_path)], standalone_mode=False)
        result = json.loads(capsys.readouterr().out)
        assert (result["settings"]["cells"], result["rows"][0]["errors"], result["misses"]) == (3, 0, 0)
        assert sum(cell.client(1).dbsize() for cell in cells) == 3000
        assert all("cmdstat_getex" in cell.client(1).info("commandstats") for cell in cells)
        setup = 'setup = ["SET a 1", "SET b 1", "MULTI", "SET c 1", "EXEC"]\n'
        read(tmp_path, f'keys = 100\n{setup}fill = ["SET x:__key__ 1", "SET y:__key__ 1"]\n{REQUEST}')
        options = "--workload", str(tmp_path / "w.toml"), "--seconds", "0.2", "--out", str(tmp_path)
        assert not app(["load", first.addresses(), *options], standalone_mode=False)
        assert sum(cell.client(1).dbsize() for cell in cells) == 3203 and "no effect" not in capsys.readouterr().out
        read(tmp_path, f"{REQUEST}misses = 0.5\n")
        assert not app(["load", first.addresses(), *options], standalone_mode=False)
        assert "`misses` have no effect in a cluster" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("typed", "sent"),
    [(r'"a\r\n\x00\xff"', b"a\r\n\0\xff"), (r"a\b", rb"a\b"), ("""'{"a": 1}'""", b'{"a": 1}'), ("é", b"\xc3\xa9")],
)
def test_quotes_and_escapes_are_those_of_redis_cli(typed, sent):
    assert encode([parse_command(f"SET k {typed}")], 0)[0].endswith(b"$%d\r\n%s\r\n" % (len(sent), sent))


def test_a_subcommand_may_write():
    assert workload("XGROUP CREATECONSUMER s g __key__").may_write and not workload("XINFO GROUPS s").may_write


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
def test_beside_names_an_offered_rate(tmp_path, capsys):
    read(tmp_path, f"rate = 200\n{REQUEST}")
    words = str(tmp_path / "w.toml"), "--rounds", "1", "--seconds", "0.4", "--out", str(tmp_path)
    assert not app(["beside", *words], standalone_mode=False)
    said = capsys.readouterr().out
    assert "200/s" in said and "times the rate" not in said and "processor time" in said
    cell, *_, redis = json.loads(next(tmp_path.glob("beside*.json")).read_text())["rows"][0]["results"].values()
    assert min(cell["cpu_us"], cell["follower_cpu_us"], redis["cpu_us"]) > redis["follower_cpu_us"] == 0


@pytest.mark.long
def test_a_sweep_names_the_options_that_profile_its_workload(tmp_path, capsys, monkeypatch):
    monkeypatch.setattr("bench.cli.settings.draw_pictures", lambda *_: None)
    short = "--rounds 1 --seconds 0.05 --rates 0 --fsync never --batch-requests 0".split()
    words = "--command", "INCR n:__key__", "--keys", "7", "--out", str(tmp_path)
    assert not app(["sweep", *short, *words], standalone_mode=False)
    assert "never,1M,50x1 --command 'INCR n:__key__' --keys 7\n" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("keys = 50,000", "without commas"),
        ('\nrequest = [{command = "NOPE"}]', "line 2: unknown command"),
        ('[[request]]\nscript = "return 1"\nscript_keys = "a b"', "line 3: `script_keys` has a space"),
    ],
)
def test_slips_get_their_cause(tmp_path, text, said):
    (tmp_path / "w.toml").write_text(text)
    with pytest.raises(InputError, match=said):
        workload_file.read(str(tmp_path / "w.toml"))


def test_most_of_many_skewed_keys_occur():
    assert len(np.unique(np.frombuffer(generator.skewed(500_000, 0.99), np.uint32))) > 400_000


@pytest.mark.parametrize("text", ['load = "7 x 3"', "clients = 7\ndepth = 3", "clients = 7\npipeline = 3"])
def test_a_file_takes_each_spelling_of_a_load(tmp_path, text):
    assert read(tmp_path, f"{text}\n{REQUEST}").shape == Shape(7, 3)


def sent(asked, seed=None, windows=1):
    """Return the commands that a server gets in so many windows of 200 requests, after those of the fill."""
    asked = replace(asked, rate=4000)
    with Scripted() as server, closing(Driver([Server(server.address)], seed=seed)) as sender:
        sender.prepare(asked)
        for _ in range(windows):
            sender.measure(asked, 0.05).flawless("load")
    return [event.words for event in server.record]


def test_numbers_and_sizes_have_their_ranges():
    command = "SET k__key__:f__int:8-11__:__key__ <__data:0-3__> EX __rand_int__"
    words = sent(workload(command, keys=5, shape=Shape(2, 2), fill=(parse_command(command),)))
    assert len(words) == 205 and all(re.fullmatch(rb"k(\d{12}):f(8|9|10|11):\1", one[1]) for one in words)
    assert {one[2] for one in words} == {b"<>", b"<x>", b"<xx>", b"<xxx>"}
    assert {one[4] for one in words} == {b"1", b"2", b"3", b"4"}


def test_new_and_sequential_keys_go_on_across_threads_and_windows():
    asked = workload("MSET __new_key__ __new_key__ __next_key__ v", keys=50, shape=Shape(4, 1), threads=2)
    words = sent(asked, windows=2)
    assert sorted(int(one[1]) for one in words) == [*range(50, 450)] and all(one[1] == one[2] for one in words)
    assert Counter(int(one[3]) for one in words) == dict.fromkeys(range(50), 8)


def test_the_latest_keys_are_those_that_were_just_written():
    newest, ages = 999, []
    for name, key, *_ in sent(
        workload("SET __new_key__ v", "GET __latest_key__", keys=1000, zipf=2, shape=Shape(1, 1))
    ):
        newest = int(key) if name == b"SET" else newest
        ages += [newest - int(key)] * (name == b"GET")
    assert min(ages) >= 0 and np.median(ages) <= 2


def test_each_load_draws_other_keys_and_names_the_seed_that_repeats_them():
    def keys_of(seed):
        asked, console = workload("GET __key__", keys=10**9, shape=Shape(1, 1)), Console(file=io.StringIO())
        with Scripted() as server:
            result = load_run.run_workload([server.address], Login(), asked, 0.05, 0, console, seed=seed)
        [said] = (part for part in load_run.tables(result) if isinstance(part, str) and "--seed" in part)
        return server.record[0].words[1], int(said.split()[1])

    first, seed = keys_of(None)
    assert keys_of(seed)[0] == first != keys_of(None)[0]


def test_a_seed_chooses_the_keys():
    first, again, other = (sent(workload("GET __key__", keys=10**9, shape=Shape(1, 1)), seed) for seed in (1, 1, 2))
    assert first == again and not any(one in first for one in other)


def test_a_keyspace_has_its_own_keys_and_fill(tmp_path):
    text = (
        '[keyspace.few]\nkeys = 3\nfill = "SET a:__key__ 1"\n[[request]]\ncommand = "GET a:__key__"\nkeyspace = "few"'
    )
    words = sent(read(tmp_path, f"clients = 1\n{text}").below("p:"))
    assert [one[0] for one in words[:4]] == [b"SET"] * 3 + [b"GET"]
    assert {one[1] for one in words} == {b"p:a:%012d" % number for number in range(3)}


PROPERTIES = """\
# a comment \\
recordcount = 7
operationcount=1000
! another
workload=site.ycsb.workloads.CoreWorkload
readproportion : .5\t
updateproportion 0.25
scanproportion=0.\\
    25
readallfields=False
fieldcount=3
maxscanlength=4
"""


@pytest.mark.parametrize(
    ("encoding", "end"), [("utf-8", "\n"), ("utf-8-sig", "\r\n"), ("utf-16", "\r\n"), ("utf-8", "\r")]
)
def test_a_file_of_ycsb_is_read_as_it_is(tmp_path, sender, encoding, end):
    (tmp_path / "mine").write_text(PROPERTIES.replace("\n", end), encoding, newline="")
    found = workload_file.read(str(tmp_path / "mine"), (said := []).append)
    assert [(str(one), one.weight) for one in found.requests] == [("read", 0.5), ("update", 0.25), ("scan", 0.25)]
    assert (found.keys, found.zipf, found.shape) == (7, 0, Shape(1, 1)) and "'operationcount'" in said[0]
    sender.prepare(found := found.below("p:"))
    assert sender.measure(found, 0.02).flawless("YCSB").misses == 0


def test_the_scan_of_ycsb_returns_its_records(guarded, sender):
    scan = (preset := replace(workload_file.read("ycsb-e"), keys=9).below("p:")).requests[-1]
    sender.prepare(preset)
    records = guarded.client(1).eval(scan.script, 2, "p:bench:index", f"p:bench:user:{3:012}", f"{3:012}", 4)
    assert [len(record) for record in records] == [20] * 4


def test_subscribers_need_messages():
    with pytest.raises(InputError, match="line 3: `subscribers` needs a `command` with PUBLISH"):
        workload_file.parse('[[request]]\ncommand = "GET k"\nsubscribers = 2\n', "file")
