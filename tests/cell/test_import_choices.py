"""`import` spares what a cell has, takes only the chosen keys, and foresees in a dry run what it would meet."""

import cProfile
import json
import pstats

import pytest
from tests.cell import test_moving_in
from tests.cell.test_moving_in import LIBRARY, asker, source

from fastpaxos_live.cli.application import run
from fastpaxos_live.ops.migrate.compare import partitions
from fastpaxos_live.ops.migrate.read import server
from fastpaxos_live.ops.migrate.read.tally import Tally
from fastpaxos_live.ops.migrate.selection import Selection
from fastpaxos_live.ops.remote.query import parse_info
from fastpaxos_live.testing import HOST
from fastpaxos_live.text import InputError, parse_url

running, here, imported = test_moving_in.running, test_moving_in.here, test_moving_in.imported  # fixtures

FILL = """for i = 1, ARGV[1] / 5 do
    redis.call('SET', 'text:' .. i, string.rep(i, 20), 'EX', 9000); redis.call('HSET', 'hash:' .. i, 'a', i, 'b', 'x')
    redis.call('RPUSH', 'list:' .. i, i, 'x'); redis.call('SADD', 'set:' .. i, i); redis.call('ZADD', 'z:' .. i, i, 'x')
end"""


@pytest.fixture
def there(tmp_path):
    with source(tmp_path, "Redis 7", "--databases", "30") as found:
        yield found


def test_users_and_libraries_of_the_cell_stay_unless_they_are_to_be_replaced(running, here, imported, there):
    url, ask = there
    for side, own in (here, 1), (ask, 2):
        side("ACL", "SETUSER", "app", "on", f">secret{own}", "~*", "+@all")
        side("ACL", "SETUSER", "same", "on", ">secret", "~a*", "+get", "(~b +set)")
        side("FUNCTION", "LOAD", LIBRARY.format("shared", own))
    ask("ACL", "SETUSER", "new", "on", ">secret")
    ask("FUNCTION", "LOAD", LIBRARY.format("new", 3))
    foreseen, (code, out, err) = imported(url, "--dry-run"), imported(url)
    assert (code, err) == foreseen[::2] == (0, "warning: not copied: the library shared, the user app\n")
    assert "the user app: the cell keeps its own, with other passwords; --replace" in out
    assert asker(running.ports[1], username="app", password="secret1")("FCALL", "shared", 0) == 1
    assert here("FCALL", "new", 0) == 3 and here("ACL", "GETUSER", "new")
    assert imported(url, "--strict")[0] == 1
    assert imported(url, "--replace")[::2] == imported(url, "--strict")[::2] == (0, "")
    assert asker(running.ports[1], username="app", password="secret2")("FCALL", "shared", 0) == 2


@pytest.mark.parametrize("side", ["source", "cell"])
def test_a_user_without_admin_gets_a_warning(here, imported, there, monkeypatch, side):
    url, ask = there
    ask("SET", "key", 1)
    ask("ACL", "SETUSER", "app", "on", ">secret")
    (here if side == "cell" else ask)("ACL", "SETUSER", "mover", "on", ">word", "~*", "+@all", "-@admin")
    if side == "cell":
        monkeypatch.setenv("FASTPAXOS_USER", "mover")
        monkeypatch.setenv("FASTPAXOS_PASSWORD", "word")
    else:
        url = url.replace("//", "//mover:word@")
    for options in ["--dry-run"], []:
        code, out, err = imported(url, *options)
        assert code == 0 and f"the {side} refuses ACL LIST" in out and "warning: not copied" in err
        assert here("EXISTS", "key") == (not options)
    assert imported(url, "--strict")[0] == 1


def test_a_dry_run_knows_whether_the_keys_fit(here, imported, there):
    def used():
        info = parse_info(here("INFO", "memory"))
        return info["used_memory"] - info["mem_not_counted_for_evict"]

    (url, ask), limit = there, here("CONFIG", "GET", "maxmemory")[1]
    ask("EVAL", FILL, 0, 5000)
    ask("CONFIG", "SET", "notify-keyspace-events", "Ex")
    said, before = json.loads(imported(url, "--dry-run", "--json")[1]), used()
    assert said["left_out_settings"] == {"databases": "30", "notify-keyspace-events": "xE"}
    try:
        here("CONFIG", "SET", "maxmemory", before + said["memory_bytes"] * 3 // 4)
        code, _, err = imported(url, "--dry-run")
        assert code == 1 and "so it would refuse keys" in err and not here("DBSIZE")
        here("CONFIG", "SET", "maxmemory", before + said["memory_bytes"] * 3 // 2)
        assert imported(url)[0] == 0 and 0.85 < (used() - before) / said["memory_bytes"] < 1.15
        code, out, _ = imported(url, "--dry-run")
        assert code == 0 and "5000 keys of the cell would be overwritten" in out
    finally:
        here("CONFIG", "SET", "maxmemory", limit)


@pytest.mark.long
@pytest.mark.parametrize("rules", ["~* +@all -restore", "~* +@all -set", "~text:* +@all", "~[^t]* +@all"])
def test_a_dry_run_finds_a_lack_of_rights(here, imported, there, monkeypatch, rules):
    url, ask = there
    ask("EVAL", FILL, 0, 10)
    here("ACL", "SETUSER", "mover", "on", ">word", *rules.split())
    monkeypatch.setenv("FASTPAXOS_USER", "mover")
    monkeypatch.setenv("FASTPAXOS_PASSWORD", "word")
    code, _, err = imported(url, "--dry-run")
    assert code == 1 and "NOPERM" in err and not here("DBSIZE")
    assert imported(url)[0] == 1


@pytest.mark.parametrize("name", ["", "dump.rdb"])
def test_keys_and_databases_are_left_out_or_mapped(running, here, imported, there, tmp_path, name):
    url, ask = there
    ask("MSET", "a:kept", 1, "a:tmp", 1, "b", 1)
    ask("SETRANGE", "a:tmp:long", 17 << 20, "x")
    ask("XADD", "a:stream", "*", "f", 1)
    for key, database in ("a:kept", 20), ("a:stream", 20), ("a:kept", 1):
        ask("COPY", key, f"{key}{database}", "DB", database)
    ask("SAVE")
    place, options = tmp_path / name if name else url, ["--match", "a:*", "--exclude", "*:tmp*", "--db", "0,20:1"]
    assert imported(place, *options, "--strict") == (0, "4 keys were written\nnot selected: 4\n", "")
    assert sorted(here("KEYS", "*")) == [b"a:kept", b"a:stream"]
    mapped = asker(running.ports[1], password=test_moving_in.PASSWORD, db=1)
    assert sorted(mapped("KEYS", "*")) == [b"a:kept20", b"a:stream20"]
    here("SET", "other", 1)
    compare = ["compare", str(place), f"{HOST}:{running.ports[1]}", *options]
    assert run(compare) == 0 and mapped("DEL", "a:kept20") and run(compare) == 1
    assert imported(place, "--db", "20")[0] == imported(f"{url}/0", "--db", "1")[0] == 2


def test_a_user_who_may_only_read_gets_a_large_collection(here, imported, there, monkeypatch):
    url, ask = there
    ask("RPUSH", "list", 1, 2)
    ask("ACL", "SETUSER", "reader", "on", ">word", "~*", "+@read", "+info")
    monkeypatch.setattr(server, "DUMP_BYTES_MAX", 0)
    assert imported(url.replace("//", "//reader:word@"))[0] == 0 and here("LLEN", "list") == 2


def test_a_source_may_close_an_idle_connection(there):
    url, ask = there
    ask("EVAL", FILL, 0, 2500)
    count = 0
    for batch in server.all_keys(parse_url(url), Tally(1000), False):
        count += batch.count
        ask("CLIENT", "KILL", "TYPE", "normal")
    assert count == 2500


def test_a_log_has_exact_trims_with_a_limit(here, imported, tmp_path):
    lines = [*(f"XADD log MAXLEN = 3 LIMIT 100 {id}-0 a 1" for id in range(1, 6)), "XTRIM log MINID = 4-0 LIMIT 100"]
    (tmp_path / "appendonly.aof").write_text("\n".join(lines))
    assert imported(tmp_path / "appendonly.aof")[0] == 0 and here("XLEN", "log") == 2


def test_how_databases_are_named():
    assert Selection.of(None, None, ["db3, 20 = 1,", "3"]).databases == {3: 3, 20: 1}
    for wrong in "", "x", "-1", "1:", "1:2,1:3", "0,1:0":
        with pytest.raises(InputError, match="--db"):
            Selection.of(None, None, [wrong])


@pytest.mark.long
def test_python_does_nothing_for_each_key(running, here, there, tmp_path, capfdbinary, monkeypatch):
    def calls(*words):
        profile = cProfile.Profile()
        assert profile.runcall(run, [*words]) == 0
        return pstats.Stats(profile).total_calls

    monkeypatch.setenv("FASTPAXOS_PASSWORD", test_moving_in.PASSWORD)
    monkeypatch.setattr(partitions, "HELD_BYTES", 1 << 20)
    (url, ask), cell, dump, count = there, f"{HOST}:{running.ports[1]}", str(tmp_path / "dump.rdb"), 50_000
    commands = [["import", dump, cell], ["import", url, cell], ["compare", dump, cell]]
    commands += [["export", cell, "--format", format] for format in ("json", "resp", "rdb")]
    ask("SAVE")
    for_none = [min(calls(*words), calls(*words)) for words in commands]
    ask("EVAL", FILL, 0, count)
    ask("SAVE")
    for words, least in zip(commands, for_none, strict=True):
        assert calls(*words) - least < 2 * count, words
    here("HSET", "hash:7", "b", "y")
    here("RENAME", "set:9", "new")
    here("PERSIST", "text:1")
    capfdbinary.readouterr()
    assert run(["compare", url, cell, "--json"]) == 1
    said = json.loads(capfdbinary.readouterr().out)
    assert [each["key"] for each in said["differing_keys"]] == ["set:9", "new", "hash:7", "text:1"]
    assert said["keys"] == {"a": count, "b": count}
