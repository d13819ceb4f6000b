"""Scripts in a cell, on both cores: what they see, what enters the log, and what happens when that fails."""

import random
import re
import sys
from hashlib import sha1

import pytest
from tests.access.guarded import Connection, Guarded
from tests.core.commands.test_multiop import told
from tests.kit.cells import Cell
from tests.pushes.talking import Talking
from tests.redis_server.witness import Reader

from fastpaxos_live.codec.reply import bulk
from fastpaxos_live.scripts import catalog, runner
from fastpaxos_live.spec import errors
from fastpaxos_live.spec.errors import ERR_SHORT_STEP
from fastpaxos_live.spec.limits import SCRIPTED
from fastpaxos_live.testing import request

ANY = "return redis.pcall(unpack(ARGV))"
ADD = "return redis.call('SET', KEYS[1], (redis.call('GET', KEYS[1]) or 0) + 1) and redis.call('GET', KEYS[1])"
LOCK = "if redis.call('GET', KEYS[1]) then return 0 end redis.call('SET', KEYS[1], 'held') return 1"
COSTLY = "redis.call('SET', 'a', 1) for i = 1, 9 do redis.call('SETRANGE', i, 8000000, 'x') redis.call('GET', i) end"
LIBRARY = "#!lua name=lib\nredis.register_function('add', function(keys) return redis.call('INCR', keys[1]) end)"


def word(source: str) -> str:
    return source.replace(" ", "␣")


def script(source: str, rest: str = "0") -> str:
    return f"EVAL {word(source)} {rest}"


def sha(source: str) -> str:
    return sha1(source.encode()).hexdigest()


def say(client: Connection, *lines: str) -> list[str]:
    """Send these requests at once; return their replies in short."""
    client.send(*lines)
    return [told(client.reply().decode()) for _ in lines]


def agree(cell: Guarded) -> None:
    cell.settle()
    assert len({cell[id].status()["state_sum"] for id in cell.ids if id not in cell.down}) == 1


@pytest.fixture(params=["cython", pytest.param("python", marks=pytest.mark.long)])
def core(request: pytest.FixtureRequest) -> str:
    return request.param


@pytest.fixture
def cell(core: str) -> Guarded:
    return Guarded(core, redirect=2)


@pytest.fixture
def client(cell: Guarded, where: str) -> Connection:
    return cell.connect(cell.place(where))


def test_scripts_keep_their_order_with_other_requests(cell: Guarded, client: Connection) -> None:
    add = script(ADD, "1 n")
    assert say(client, "SET n 5", add, add, "GET n", "INCR n", add, "PING") == ["OK", "6", "7", "7", "8", "9", "PONG"]
    assert say(client, "SELECT 2", add, script("redis.call('SELECT', 0) " + ADD, "1 n"), add) == ["OK", "1", "10", "2"]
    agree(cell)


def test_scripts_and_writes_share_batches(cell: Guarded) -> None:
    clients = [cell.connect(id) for id in [*cell.ids] * 4]
    before = cell[cell.serving].glance().applied
    for number, client in enumerate(clients):
        client.send(*[script(ADD, "1 n") if number % 2 else "INCR n"] * 5)
    replies = [int(told(client.reply().decode())) for client in clients for _ in range(5)]
    assert sorted(replies) == [*range(1, 61)]
    assert cell[cell.serving].glance().applied - before <= 4
    agree(cell)


def test_scripts_that_fill_batches_starve_no_write_and_are_not_starved(core: str) -> None:
    cell, value = Guarded(core, redirect=2, batch_bytes=1000), "x" * 1200
    long = [script(ANY, f"0 SET k {value}"), f"SET k {value}"]
    for many, one in (long, long[::-1]):
        busy, other = cell.connect(cell.serving), cell.connect(cell.serving)
        busy.send(*[many] * 20)
        busy.reply()
        before = cell[cell.serving].glance().applied
        other.must(one)
        assert cell[cell.serving].glance().applied - before < 10
        assert [told(busy.reply().decode()) for _ in range(19)] == ["OK"] * 19
    agree(cell)


def commands(seed: int) -> list[str]:
    draw = random.Random(seed)
    forms = (
        "SET K V", "SET K V NX", "SET K V PXAT 9000000000000", "SET K V PXAT 1", "GET K", "DEL K K", "INCR K",
        "APPEND K V", "MGET K K", "MSETNX K V K V", "RENAME K K", "COPY K K DB D REPLACE", "MOVE K D", "PERSIST K",
        "PEXPIRETIME K", "SETRANGE K 5000 V", "BITOP OR K K K", "OBJECT ENCODING K", "FPL.VERSION K", "GETDEL K",
    ) * 3 + ("DBSIZE", "KEYS *", "KEYS a*", "SCAN 0 COUNT 100", "RANDOMKEY") * 3 + ("SWAPDB D D", "FLUSHDB")
    choices = {"K": ["a1", "a2", "b1", "b2", "c"], "V": ["1", "x"], "D": ["0", "1"]}
    return [
        " ".join(draw.choice(choices.get(word, [word])) for word in draw.choice(forms).split()) for _ in range(160)]


@pytest.mark.long(but=2)
@pytest.mark.parametrize("seed", range(40))
def test_a_command_does_in_a_script_what_it_does_alone(core: str, seed: int) -> None:
    """Twenty scripts share a batch, so each one sees copies, and the keys that earlier batches have left."""
    lines, replies = commands(seed), []
    for prefix in ("", f"EVALSHA {sha(ANY)} 0 "):
        cell = Guarded(core, logs_futile=not prefix)  # so a futile write takes a version, as it does in a script
        client, found = cell.connect(cell.serving), []
        client.ask(f"SCRIPT LOAD {word(ANY)}")
        for at in range(0, len(lines), 20):
            client.send(*(prefix + line for line in lines[at : at + 20]))
            for line in lines[at : at + 20]:
                reply = Reader(client.reply()).next()
                if line.startswith(("KEYS", "SCAN")):
                    reply = sorted(reply if line.startswith("KEYS") else reply[1])
                found.append((line, reply is None if line == "RANDOMKEY" else reply))
        agree(cell)
        replies.append([*found, client.ask("DEBUG DIGEST-VALUE a1 a2 b1 b2 c")])
    assert replies[0] == replies[1]


def test_both_cores_write_the_same() -> None:
    frames = []
    for core in ("python", "cython"):
        cell = Guarded(core, redirect=2)
        clients = [cell.connect(id) for id in cell.ids]
        lines = commands(99)[:40]
        for number, client in enumerate(clients):
            client.send(*(script(ANY, f"0 {line}") if (at + number) % 5 else line for at, line in enumerate(lines)))
        frames.append(([client.reply() for client in clients for _ in lines], cell.frames))
    assert frames[0] == frames[1]


def test_a_script_sees_the_time_of_its_batch(cell: Guarded, client: Connection) -> None:
    client.must("SET short v PX 20", "SET long v PX 1000")
    cell.now += 21_000  # before any entry can advance the log time
    looks = "return {redis.call('EXISTS', 'short'), redis.call('DBSIZE'), redis.call('PEXPIRETIME', 'long') - "
    looks += "redis.call('PTTL', 'long') - redis.call('TIME')[1] * 1000 - redis.call('TIME')[2] / 1000}"
    assert say(client, script(looks)) == ["[0 1 0]"]


@pytest.mark.parametrize(("line", "entries"), [
    ("GET k", 0), ("SCAN 0", 0), ("PEXPIRETIME k", 0), ("NOTHING", 0), ("TIME", 1), ("PTTL k", 1), ("PUBLISH c m", 1),
    ("DEL missing", 1),
])  # fmt: skip
def test_a_script_that_only_reads_needs_no_entry_unless_it_sees_the_time(cell, client, line, entries):
    client.must("SET k v EX 100")
    client.ask(script(ANY, "0 PING"))
    before = cell[cell.serving].glance().applied
    client.ask(f"EVALSHA {sha(ANY)} 0 {line}")
    assert cell[cell.serving].glance().applied - before == entries


def test_a_script_that_finds_a_key_expired_makes_that_known(cell):
    client = cell.connect(cell.serving)
    client.ask(script(ANY, "0 SET k v PX 20"))
    cell.now += 21_000
    assert say(client, script(ANY, "0 EXISTS k")) == ["0"]
    assert cell[cell.serving].counts()["expired"] == 1


def test_a_script_that_reads_the_writes_of_its_batch_waits_for_them(cell):
    writer, reader = (cell.connect(cell.serving) for _ in range(2))
    cell.hanging = set(cell.ids)
    writer.send(script(ANY, "0 SET k v"))
    reader.send(script(ANY, "0 GET k"))
    cell.run(5)
    assert not cell[reader.id].drain_client(reader.conn)
    cell.hanging = set()
    assert reader.reply() == bulk(b"v")


def test_a_deposed_master_answers_no_script_that_only_reads(cell):
    old = cell.serving
    client = cell.connect(old)
    client.ask(script(ANY, "0 SET k old"))
    cell.cut = {(*pair, channel) for id in cell.ids for pair in ((old, id), (id, old)) for channel in (0, 1)}
    cell.fail_over()
    cell.connect(cell.serving).must("SET k new")
    cell.down = set()
    client.send(script(ANY, "0 GET k"))
    cell.run(20)
    assert b"old" not in cell[old].drain_client(client.conn)


def test_scripts_that_only_read_starve_no_script(cell):
    busy, other = (cell.connect(cell.serving) for _ in range(2))
    busy.ask(script(ANY, "0 PING"))
    busy.send(*[f"EVALSHA {sha(ANY)} 0 EXISTS k"] * 5000)
    other.must(script(ANY, "0 SET k v"))
    replies = bytearray()
    cell.until(lambda: replies.extend(cell[busy.id].drain_client(busy.conn)) or len(replies) == 5000 * 4)
    assert replies.startswith(b":0\r\n") and replies.endswith(b":1\r\n")


def test_evalsha_runs_no_python():
    cell, called = Guarded("cython"), []
    client, master = cell.connect(cell.serving), cell[cell.serving]
    client.ask(f"SCRIPT LOAD {word(ADD)}")
    master.feed_client(client.conn, request(b"evalsha", sha(ADD).encode(), b"1", b"n"))
    sys.setprofile(lambda frame, event, _: event == "call" and called.append(frame.f_code.co_name))
    try:
        master.turn(cell.now, 1)
    finally:
        sys.setprofile(None)
    assert not called and master.counts()["calls"]["set"] == 1


def test_evalsha_of_a_compiled_script_ends_as_in_the_reference():
    sources = [ANY, "#!lua flags=no-writes\n" + ANY, "#!lua\n" + ANY, "while true do end", "return {err='x y'}"]
    sources.append("redis.call('SET', 'k', 2) return redis.error_reply('ERR nothing was done')")
    found = []
    for core in ("python", "cython"):
        cell = Guarded(core, step_cost_max=1_000_000, busy_us_max=0)
        client, replies = cell.connect(cell.serving), []
        for source in sources:
            for command in ("EVALSHA", "evalsha_ro"):
                for rest in ("0 INCR k", "0 GET k", "0 LPOP k", "1 a GET k", "3 a", "-1", "x", "00"):
                    cell[client.id].feed_client(client.conn, request(b"SCRIPT", b"LOAD", source.encode()))
                    client.reply()
                    replies.append(client.ask(f"{command} {sha(source)} {rest}"))
        client.ask(f"SCRIPT LOAD {word(ANY)}")
        assert say(client, "SCRIPT FLUSH", f"EVALSHA {sha(ANY)} 0 PING", "GET k") == ["OK", "-NOSCRIPT", "2"]
        assert say(client, f"EVALSHA {sha(ANY)} 0 PING") == ["-NOSCRIPT"]
        found.append(replies)
    assert found[0] == found[1]


def test_an_error_keeps_the_writes_before_it(cell: Guarded, client: Connection) -> None:
    fails = "redis.call('SET', 'k', 'x') redis.call('INCR', 'k') redis.call('SET', 'k', 'y')"
    assert say(client, script(fails), "GET k") == ["-ERR", "x"]


def test_what_a_script_may_not_call(cell: Guarded) -> None:
    client = cell.connect(cell.serving)
    barred = "MULTI", "WATCH k", "EVAL return 0", "SCRIPT FLUSH", "FPL.SESSION OPEN", "DEBUG OBJECT k", "CONFIG GET x"
    refusals = {"NOTHING": errors.ERR_SCRIPT_UNKNOWN, "GET": errors.ERR_SCRIPT_ARITY}
    refusals |= dict.fromkeys(barred, errors.ERR_SCRIPT_BARRED)
    assert {line: client.ask(script(ANY, f"0 {line}")) for line in refusals} == refusals


@pytest.mark.long
def test_a_script_above_its_budget_has_done_nothing(cell: Guarded, client: Connection) -> None:
    add = script(ADD, "1 n")
    client.send(add, script(COSTLY), add)
    assert [client.reply() for _ in range(3)] == [bulk(b"1"), ERR_SHORT_STEP % 100, bulk(b"2")]
    assert say(client, "MULTI", add, script(COSTLY), "EXEC", "GET n", "DBSIZE")[3:] == ["-ERR", "2", "1"]
    agree(cell)


def test_a_failing_interpreter_costs_one_request(cell: Guarded, monkeypatch: pytest.MonkeyPatch) -> None:
    class Failing:
        def run(self, args: list[bytes], view: runner.ScriptView) -> None:
            view.begin(False, False)
            view.call([b"SET", b"n", b"7"], 2)
            raise MemoryError

    client = cell.connect(cell.serving)
    with monkeypatch.context() as patch:
        patch.setattr(runner, "new_engine", Failing)
        assert client.ask(script(ADD, "1 n")).startswith(b"-ERR nothing was done: the interpreter has failed")
    assert say(client, script(ADD, "1 n")) == ["1"]


def test_transactions(cell: Guarded, client: Connection) -> None:
    add, other = script(ADD, "1 n"), cell.connect(cell.serving)
    assert say(client, "MULTI", "SET n 1", add, "SELECT 1", add, "GET n", "EXEC", "GET n")[6:] == ["[OK 2 OK 1 1]", "1"]
    assert say(client, "SELECT 0", "WATCH n missing", "MULTI", add, "EXEC")[4] == "[3]"
    for key in ("n", "missing"):  # the script that changes it waits for the same batch
        client.must(f"WATCH {key}", "MULTI")
        assert say(client, add) == ["QUEUED"]
        cell.hanging = set(cell.ids)
        other.send("SET first 1", script(ADD, f"1 {key}"))
        cell.run(3)
        client.send("EXEC")
        cell.run(3)
        cell.hanging = set()
        assert client.reply() == b"*-1\r\n"
    multiop = f"FPL.MULTIOP IF VALUE n = 5 THEN 4 {add} ELSE 2 GET n"
    assert say(client, add, multiop, multiop) == ["5", "[[1] [6]]", "[[0] [6]]"]
    agree(cell)


def test_a_session_runs_a_script_once(cell: Guarded, client: Connection) -> None:
    [session] = say(client, "FPL.SESSION OPEN")
    first, second = (f"FPL.SESSION {session} {number} {script(LOCK, '1 lock')}" for number in (1, 2))
    assert say(client, first, first) + say(client, first) == ["1", "1", "1"]
    cell.fail_over()
    client = cell.connect(cell.place("follower"))
    assert say(client, first, second, first, first.replace(session, "1-1")) == ["1", "0", "-ERR", "-NOSESSION"]
    agree(cell)


def test_the_reply_of_a_lost_batch_never_leaves(cell: Guarded) -> None:
    old = cell.serving
    client = cell.connect(old)
    cell.cut = {(*pair, channel) for id in cell.ids for pair in ((old, id), (id, old)) for channel in (0, 1)}
    client.send(script(LOCK, "1 lock"))
    cell.run(2)
    cell.fail_over()
    cell.cut, cell.down = set(), set()
    assert told(client.reply().decode()) == "-TRYAGAIN"
    assert say(client, "GET lock") == ["-"]


def test_scripts_time_out_without_a_majority_and_go_on_afterwards(core: str) -> None:
    cell = Guarded(core, write_timeout_us=50_000)
    flying, waiting, writing = (cell.connect(cell.serving) for _ in range(3))
    cell.hanging = set(cell.ids)
    for client, line in ((flying, script(ADD, "1 n")), (waiting, script(ADD, "1 n")), (writing, "INCR n")):
        client.send(line)
        cell.run(2)
    assert [told(client.reply().decode()) for client in (flying, waiting, writing)] == [
        "-UNKNOWN", "-TRYAGAIN", "-TRYAGAIN"]
    cell.hanging = set()
    cell.run(10)
    assert say(waiting, script(ADD, "1 n")) == ["2"]


def test_full_memory_counts_at_the_first_write(core: str) -> None:
    cell = Guarded(core, memory_bytes_max=20_000)
    client = cell.connect(cell.serving)
    fills = "for i = 1, 3 do redis.call('SETRANGE', i, 10000, 'x') end return 1"
    assert say(client, script(fills)) + say(client, script(ADD, "1 n"), script(ANY, "0 STRLEN 1")) == [
        "1", "-OOM", "10001"]
    assert say(client, script("redis.call('DEL', 1) " + ADD, "1 n")) == ["1"]


def test_stored_scripts_and_libraries_outlast_the_master(cell: Guarded) -> None:
    client = cell.connect(cell.place("follower"))
    assert say(client, script(ADD, "1 n"), f"SCRIPT LOAD {word(LOCK)}", "FLUSHALL") == ["1", sha(LOCK), "OK"]
    cell[client.id].feed_client(client.conn, request(b"FUNCTION", b"LOAD", LIBRARY.encode()))
    assert client.reply() == bulk(b"lib")
    cell.fail_over()
    client = cell.connect(cell.place("follower"))
    uses = f"EVALSHA {sha(ADD)} 1 n", f"EVALSHA {sha(LOCK)} 1 lock", "FCALL add 1 n"
    assert say(client, *uses, "SCRIPT FLUSH", *uses) == ["1", "1", "2", "OK", "-NOSCRIPT", "-NOSCRIPT", "3"]
    agree(cell)


def test_the_stored_scripts_are_bounded(cell: Guarded, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(catalog, "EVALUATED_MAX", 3)
    monkeypatch.setattr(catalog, "SCRIPTS_BYTES_MAX", 1200)
    client, sources = cell.connect(cell.serving), [f"return {number}" for number in range(6)]
    say(client, script(sources[0]), f"SCRIPT LOAD {word(sources[0])}", *map(script, sources[1:]))
    assert say(client, "SCRIPT EXISTS " + " ".join(map(sha, sources))) == ["[1 0 0 1 1 1]"]
    assert b"number_of_cached_scripts:4\r\n" in client.ask("INFO memory")
    assert say(client, *(f"SCRIPT LOAD {word(source)}" for source in sources[1:5])) == [*map(sha, sources[1:5])]
    cell[cell.serving].limit_memory(1)
    more = [f"return -{number}" for number in range(4)]  # in a full memory, these give way as those of EVAL do
    assert say(client, *(f"SCRIPT LOAD {word(source)}" for source in more)) == [*map(sha, more)]
    assert say(client, "SCRIPT EXISTS " + " ".join(map(sha, sources + more))) == ["[1 1 1 1 1 0 0 1 1 1]"]


@pytest.mark.parametrize("code", ["ERR", "OOM"])
def test_the_text_of_its_own_error_does_not_undo_a_script(cell, code):
    client = cell.connect(cell.serving)
    own = script(f"redis.call('INCR', 'n') return redis.error_reply('{code} nothing was done')")
    refused = script("redis.call('INCR', 'n') redis.call('SETBIT', 'b', 4e9, 1)")
    assert say(client, refused, refused, own, own, "GET n") == ["-ERR", "-ERR", f"-{code}", f"-{code}", "2"]
    [session] = say(client, "FPL.SESSION OPEN")
    assert say(client, *[f"FPL.SESSION {session} 1 {own}"] * 2, "GET n") == [f"-{code}", f"-{code}", "3"]


def test_the_master_checks_each_call(cell: Guarded, where: str) -> None:
    cell.connect(cell.serving, "ACL SETUSER bob on >pw +@scripting +@transaction -@write +get +set ~b*")
    cell.settle()
    client = cell.connect(cell.place(where), "AUTH bob pw")
    assert say(client, script(ADD, "1 b"), "FUNCTION LIST", "FUNCTION FLUSH") == ["1", "[]", "-NOPERM"]
    assert client.ask(script(ANY, "0 GET a")) == errors.ERR_SCRIPT_KEY
    assert client.ask(script(ANY, "0 DEL b")) == errors.ERR_SCRIPT_COMMAND % (b"User bob", b"del")
    assert b"$3\r\nlua\r\n" in cell.connect(cell.serving).ask("ACL LOG 1")
    assert say(client, "MULTI", script(ANY, "0 DEL b"), "FUNCTION LIST", "EXEC")[3] == "[-ERR []]"
    assert client.ask(script(ANY, "0 SET b 1").replace("EVAL", "EVAL_RO")) == errors.ERR_SCRIPT_WRITE


def test_declared_keys_need_rights(cell: Guarded, where: str) -> None:
    admin = cell.connect(cell.serving, "ACL SETUSER bob on >pw +@all ~b* %R~r*")
    cell.settle()
    client = cell.connect(cell.place(where), "AUTH bob pw")
    replies = {
        "1 b a": "1", "0 a": "1", "2 b a": "-NOPERM", "1 r": "-NOPERM", "2 a": "-ERR", "-1 a": "-ERR", "x a": "-ERR",
        f"{2**32 + 1} a": "-ERR",
    }  # fmt: skip
    assert {rest: say(client, script("return 1", rest))[0] for rest in replies} == replies
    assert say(client, "EVAL_RO return(1) 1 r", "EVAL_RO return(1) 1 a", "FCALL f 1 a") == ["1", "-NOPERM", "-NOPERM"]
    assert say(client, "MULTI", "EVAL return(1) 2 b1 b2 a", "EXEC")[2] == "[1]"
    say(client, "MULTI", "EVAL return(1) 2 b1 b2 a")
    admin.ask("ACL SETUSER bob resetkeys ~b1")
    cell.settle()
    assert say(client, "EXEC") == ["-EXECABORT"]


def test_the_tap_shows_the_commands_of_a_script(cell: Guarded) -> None:
    client, master = cell.connect(cell.serving, "SELECT 3"), cell[cell.serving]
    master.tap_all(True)
    client.send(script(LOCK, "1 k"))
    Cell.step(cell)  # without the driver, which would take them
    shown = [(one.conn == SCRIPTED, one.database, one.arguments[0]) for one in master.drain_tap()]
    assert shown == [(True, 3, b"GET"), (True, 3, b"SET"), (False, 3, b"EVAL")]


def test_a_message_is_sent_once_if_its_script_stands(core: str) -> None:
    cell = Talking(core)
    cell.open("listener", cell.other)
    cell.open("sender", cell.follower)
    cell.ask("listener", "SUBSCRIBE c")
    sends = "return(redis.call([[PUBLISH]],[[c]],[[m]]))"
    [session] = re.findall(r"\d+-\d+", cell.ask("sender", "FPL.SESSION OPEN").decode())
    assert [cell.ask("sender", f"FPL.SESSION {session} 1 EVAL {sends} 0") for _ in range(2)] == [b":1\r\n"] * 2
    assert cell.ask("sender", f"EVAL_RO {sends} 0").startswith(errors.ERR_SCRIPT_WRITE[:-2])
    undone = cell.ask("sender", f"MULTI; EVAL {sends} 0; FPL.CURSOR; EXEC")
    assert undone.endswith(runner.ERR_BESIDE)
    assert cell.heard("listener") == b"*3\r\n" + bulk(b"message") + bulk(b"c") + bulk(b"m")
