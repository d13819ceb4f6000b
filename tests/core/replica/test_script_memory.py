"""What only the master remembers: the variables of libraries, and which scripts were used lately."""

from random import Random

import pytest
from tests.access.guarded import Connection, Guarded
from tests.core.replica.test_scripts import agree, say, script, sha, word

from fastpaxos_live.scripts import catalog
from fastpaxos_live.testing import request

LEDGER = """#!lua name=%s
local seen = {}
local function is_new(name) local was = seen[name] seen[name] = true return not was end
redis.register_function('Book_%s', function(_, args)
    return is_new(args[1]) and redis.call('RPUSH', 'ledger', args[1]) or 'seen'
end)
redis.register_function{function_name = 'peek_%s', flags = {'no-writes'}, callback = function(_, args)
    return {is_new(args[1]) and 'new' or 'seen', type(redis.call(unpack(args, 2)))}
end}"""
SLOW = ["LINSERT long BEFORE missing x"] * 60  # these need a long step


def load(client: Connection, code: str) -> bytes:
    client.cell[client.id].feed_client(client.conn, request(b"FUNCTION", b"LOAD", code.encode()))
    return client.reply()


def with_ledgers(core: str, **settings: int) -> tuple[Guarded, Connection]:
    cell = Guarded(core, redirect=2, **settings)
    client = cell.connect(cell.serving)
    for name in "ab":
        load(client, LEDGER % (name, name, name))
    assert say(client, "FCALL book_a 0 first", "FCALL book_b 0 first") == ["1", "2"]
    return cell, client


@pytest.mark.parametrize("is_warm", [False, True])
def test_a_function_that_is_repeated_in_a_long_step_forgets_its_first_run(core: str, is_warm: bool) -> None:
    cell, client = with_ledgers(core, busy_us_max=2_000_000, step_cost_max=100_000)
    say(client, "RPUSH long" + " x" * 200, "FCALL book_a 0 first" if is_warm else "FUNCTION STATS")
    steps = cell[cell.serving].status()["long_steps"]
    lines = "MULTI", "FCALL BOOK_A 0 second", *SLOW, "FCALL book_b 0 first", "EXEC"
    replies = say(client, *lines)[-1].strip("[]").split()
    assert cell[cell.serving].status()["long_steps"] == steps + 1
    assert (replies[0], replies[-1]) == ("3", "seen"), "the library that had not run keeps its variables"
    assert say(client, "FCALL book_a 0 second") == ["seen"]
    agree(cell)


def test_a_function_whose_request_is_refused_forgets_that_run(core: str) -> None:
    _, client = with_ledgers(core, memory_bytes_max=4 << 20)
    greedy = [f"SETRANGE k{number} 1000000 x" for number in range(8)]
    assert say(client, "MULTI", "FCALL book_a 0 second", *greedy, "EXEC")[-1] == "-OOM"
    assert say(client, "FCALL book_a 0 second", "FCALL book_b 0 first") == ["3", "seen"]


def test_a_reader_whose_early_run_is_dropped_forgets_it_once(core: str) -> None:
    cell, client = with_ledgers(core)
    assert [say(client, f"FCALL_RO peek_a 0 {name} EXISTS k")[0] for name in "xy"] == ["[new number]"] * 2
    for name, other in ("z", "new"), ("w", "seen"):
        client.must("SET k v PX 20")
        cell.now += 21_000
        assert say(client, f"FCALL_RO peek_a 0 {name} EXISTS k") == ["[new number]"]
        assert say(client, "FCALL_RO peek_a 0 x EXISTS k") == [f"[{other} number]"]


def test_a_master_that_returns_forgets_the_runs_that_it_has_lost(core: str) -> None:
    cell, client = with_ledgers(core)
    first = cell.serving
    cell.cut = {(first, id, channel) for id in cell.ids for channel in (0, 1)}
    client.send("FCALL book_a 0 second")
    cell.until(lambda: any(cell[id].glance().serving for id in cell.ids if id != first))
    cell.cut = set()
    while not cell[first].glance().serving or cell[first].status()["elections"] < 2:
        cell.run(300)
        if (master := cell.master()) != first:
            cell.down = {master}
            cell.master()
            cell.down = set()
    assert say(cell.connect(first), "LLEN ledger", "FCALL book_a 0 second") == ["2", "3"]


def test_server_is_a_second_name_of_redis(core: str) -> None:
    cell = Guarded(core, redirect=2)
    client = cell.connect(cell.serving)
    uses = "return {server == redis, server.call('INCR', 'n')}", "local server = 7 return server", "server.call = 1"
    assert say(client, *map(script, uses)) == ["[1 1]", "7", "-ERR"]
    own = "#!lua name=own\nlocal server = redis server.register_function('f', function() end)"
    assert load(client, own) == b"$3\r\nown\r\n"
    loaded = load(client, "#!lua name=v\nserver.register_function('g', function() return server.call('INCR', 'n') end)")
    assert loaded == b"$1\r\nv\r\n"
    cell.fail_over()
    assert say(cell.connect(cell.serving), "FCALL g 0") == ["2"]


@pytest.mark.parametrize("bound", ["count", "bytes"])
def test_the_scripts_that_stay_are_those_used_last(core: str, monkeypatch: pytest.MonkeyPatch, bound: str) -> None:
    kept = 24
    name, most = ("EVALUATED_MAX", kept) if bound == "count" else ("SCRIPTS_BYTES_MAX", kept * (9 + 256))
    monkeypatch.setattr(catalog, name, most)
    cell, random = Guarded(core, redirect=2), Random(1)
    client, sources, used = cell.connect(cell.serving), [f"return {number}" for number in range(10, 46)], []
    exists = "SCRIPT EXISTS " + " ".join(map(sha, sources))
    for source in sources:
        say(client, f"SCRIPT LOAD {word(source + ' -- loaded')}")
    for _ in range(30):
        lines = []
        for source in random.choices(sources, k=8):
            lines.append(f"EVALSHA {sha(source)} 0" if source in used and random.random() < 0.5 else script(source))
            lines.append(f"EVALSHA {sha(source + ' -- loaded')} 0")
            used = [*(other for other in used if other != source), source][-kept:]
        *replies, found = say(client, *lines, exists)
        assert "-NOSCRIPT" not in replies and found.strip("[]").split() == [str(int(one in used)) for one in sources]
    assert b"number_of_cached_scripts:%d\r\n" % (kept + len(sources)) in client.ask("INFO memory")
    agree(cell)


def test_a_script_in_use_writes_nothing_and_outlasts_a_failover(core: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(catalog, "EVALUATED_MAX", 10)
    cell = Guarded(core, redirect=2)
    client, use = cell.connect(cell.serving), f"EVALSHA {sha('return 1')} 0"
    say(client, script("return 1"))
    for number in range(22):
        say(client, script(f"return -{number}"))
        before = cell[cell.serving].glance().applied
        assert say(client, use) == ["1"] and cell[cell.serving].glance().applied == before
    cell.fail_over()
    assert say(cell.connect(cell.serving), script("return 2"), use) == ["2", "1"]
