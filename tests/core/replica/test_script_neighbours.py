"""Early readers beside leases and monitors, and scripts beside the writes and waiters of their batch."""

import pytest
from tests.access.guarded import OK, Guarded
from tests.core.replica.test_script_waits import READER, call, entries, is_answered, sent, stall
from tests.core.replica.test_scripts import ANY, agree, say, script
from tests.kit.cells import Cell, bulk
from tests.kit.moves import THEIRS, Owner, map_with
from tests.pushes.talking import Talking

from fastpaxos_live.host.cluster.reign import Step, steps_encode
from fastpaxos_live.scripts import listing
from fastpaxos_live.spec.cluster import STEP_MAP
from fastpaxos_live.testing import request


def with_scripts(core, **settings):
    """Return a cell whose master knows ANY as a writer, and READER as a reader."""
    cell = Guarded(core, redirect=2, window=1, **settings)
    say(cell.connect(cell.serving), script(ANY, "0 DEL k"), script(READER, "0 GET k"), call("GET k", READER))
    return cell


def links_of(cell, id):
    return {(*pair, channel) for other in cell.ids for pair in ((id, other), (other, id)) for channel in (0, 1)}


def test_a_master_that_was_paused_gives_a_reader_no_old_value(core):
    cell = with_scripts(core)
    old = cell.serving
    client = cell.connect(old, "SET k old")
    cell.cut = links_of(cell, old)
    cell.fail_over()
    cell.connect(cell.serving, "SET k new")
    cell.down = set()
    client.send(call("GET k", READER))
    cell.run(20)
    assert b"old" not in cell[old].drain_client(client.conn)


@pytest.mark.parametrize("quorum_reads", [0, 1])
def test_a_reader_waits_for_a_majority_only_under_quorum_reads(core, quorum_reads):
    cell = with_scripts(core, quorum_reads=quorum_reads)
    stall(cell)
    cell.stuck = links_of(cell, cell.serving)
    reader = sent(cell, call("EXISTS k", READER))
    assert is_answered(reader) == (not quorum_reads)
    cell.stuck = set()
    assert reader.reply() == b":0\r\n"


@pytest.mark.parametrize("read", ["SCAN 0 COUNT 1000", "KEYS *", "RANDOMKEY"])
def test_a_reader_lists_a_lock_whose_renewal_is_in_flight(core, read):
    cell = with_scripts(core)
    cell.connect(cell.serving, "SET lock v PX 20")
    stall(cell, "PEXPIRE lock 9000")
    cell.run(25)
    reader = sent(cell, call(read, READER))
    cell.hanging = set()
    assert bulk(b"lock") in reader.reply()


SCANS = """
local cursor, counts = '0', {0, 0}
for pass = 1, 2 do
    repeat
        local page = redis.call('SCAN', cursor)
        for _, key in ipairs(page[2]) do
            counts[pass] = counts[pass] + 1
            if tonumber(key) % 3 == 0 then redis.call('PERSIST', key) else redis.call('DEL', key) end
        end
        cursor = page[1]
    until cursor == '0'
    if #ARGV == 0 then break end
end
return counts
""".replace("\n", " ")


def test_only_the_pages_of_a_scan_with_a_written_key_are_merged(core, monkeypatch):
    cell, merged, page = with_scripts(core), [], listing._Merge.page
    monkeypatch.setattr(listing._Merge, "page", lambda *args: merged.append(1) or page(*args))
    client, fill = cell.connect(cell.serving), "MSET " + " ".join(f"{key} v" for key in range(300))
    client.send(fill, script(SCANS))
    assert [client.reply(), client.reply()] == [OK, b"*2\r\n:300\r\n:0\r\n"] and len(merged) <= 1
    client.send(fill, script(SCANS, "0 again"))
    assert [client.reply(), client.reply()] == [OK, b"*2\r\n:300\r\n:100\r\n"] and len(merged) > 10
    agree(cell)


def test_a_monitor_sees_the_write_of_a_reader_once(core):
    cell = with_scripts(core)
    client = cell.connect(cell.serving)
    cell[cell.serving].tap_all(True)
    client.send(call("INCR n", READER))
    Cell.step(cell)  # without the service, which would take the lines
    assert [line.arguments[0] for line in cell[cell.serving].drain_tap()] == [b"INCR", b"EVALSHA"]


def test_the_pushes_of_a_script_serve_waiters_in_their_order_and_also_at_followers(core):
    cell = with_scripts(core)
    producer = cell.connect(cell.serving)
    waiters = [sent(cell, "BLPOP jobs 0") for _ in range(3)]
    remote = sent(cell, "BLPOP jobs 0", where="follower")
    say(producer, call("RPUSH jobs a b c"))
    assert [waiter.reply()[-3:-2] for waiter in waiters] == [b"a", b"b", b"c"]
    for _ in range(20):
        sent(cell, "BLPOP jobs 0")
        say(producer, call("RPUSH jobs d"))
    assert is_answered(remote), "the master's own waiters have taken all jobs"


def test_a_repeated_marker_costs_one_try_however_many_workers_idle(core):
    cell = with_scripts(core)
    clients = [cell.connect(cell.serving) for _ in range(100)]
    for client in clients:
        client.send("BZPOPMIN the-marker 0")
    cell.run(10)
    cell.frames.clear()
    say(cell.connect(cell.serving), *[call("ZADD the-marker 0 0")] * 50)
    cell.run(10)
    assert sum(map(is_answered, clients)) == 1
    writes = sum(data.count(b"the-marker") for _, to, _, data in cell.frames if to == cell.place("follower"))
    assert writes == 50 + 1


def test_a_cache_that_pops_the_push_of_a_script_hears_of_it(core):
    cell = Talking(core)
    cell.open("cache", cell.serving)
    cell.open("producer", cell.serving)
    cell.ask("cache", "HELLO 3; CLIENT TRACKING ON NOLOOP; LLEN jobs; BLPOP jobs 0")
    assert cell.ask("producer", f'EVAL "{ANY}" 0 RPUSH jobs a b') == b":2\r\n"
    heard = cell.heard("cache")
    assert b"invalidate" in heard and bulk(b"a") in heard


def test_undone_scripts_keep_the_writes_before_them_and_offer_nothing(core):
    cell = with_scripts(core)
    waiter = sent(cell, "BLPOP jobs 0")
    before = entries(cell)
    stall(cell)
    plain = sent(cell, "SETRANGE long 10000 x", "INCR n")
    undone = [sent(cell, "MULTI", call("RPUSH jobs undone"), "INCR n", "FPL.CURSOR", "EXEC") for _ in range(10)]
    last = sent(cell, call("INCR n"), call("STRLEN long"), call("RPUSH jobs kept"))
    cell.hanging = set()
    assert [plain.reply(), last.reply(), last.reply()] == [b":10001\r\n", b":2\r\n", b":10001\r\n"]
    assert waiter.reply().endswith(bulk(b"kept")) and entries(cell) == before + 2
    for client in undone:
        first, *_, result = (client.reply() for _ in range(5))
        assert first == OK and result.startswith(b"-")
    agree(cell)


def test_a_function_whose_library_counts_loses_no_write(core):
    cell = with_scripts(core)
    client = cell.connect(cell.serving)
    code = b"""#!lua name=lib
local n = 0
redis.register_function('hit', function() n = n + 1 if n == 3 then redis.call('INCRBY', 'hits', n) n = 0 end end)"""
    cell[client.id].feed_client(client.conn, request(b"FUNCTION", b"LOAD", code))
    assert client.reply() == bulk(b"lib")
    for _ in range(3):
        client.ask("FCALL hit 0")
    assert client.ask("GET hits") == bulk(b"3")


def test_a_script_that_was_unknown_does_not_count_as_a_reader(core):
    cell = with_scripts(core)
    client, source = cell.connect(cell.serving), f"{ANY} -- new"
    assert client.ask(call("INCR n", source)).startswith(b"-NOSCRIPT")
    say(client, script(source, "0 GET n"))
    assert client.ask(call("INCR n", source)) == b":1\r\n" and cell[client.id].counts()["calls"]["incr"] == 1


def test_a_reader_that_comes_while_the_copies_are_in_use_waits_for_their_batch(core):
    cell = with_scripts(core)
    writer, reader = cell.connect(cell.serving), cell.connect(cell.serving)
    cell.hanging = set(cell.ids)
    reader.send(call("EXISTS k"), call("GET k", READER))
    writer.send(call("SET k new"), call("GET k", READER))
    cell.run(3)
    assert [reader.reply(), reader.reply()] == [b":0\r\n", b"$-1\r\n"] and not is_answered(writer)
    cell.hanging = set()
    assert [writer.reply(), writer.reply()] == [OK, bulk(b"new")]


def test_a_script_does_not_see_a_write_whose_slot_has_left_during_the_drain(core):
    cell = Owner(core, replicas=3, window=1)
    cell.replica.propose_steps(steps_encode(cell.state, [Step(STEP_MAP, map_with(THEIRS))]))
    before = cell.replica.highest()
    cell.until(lambda: cell.replica.highest() > before)
    cell.post("SET {m}k 1", script(ANY, "0 DBSIZE"))
    refused, seen = cell.answers(2)
    assert refused.startswith("-MOVED") and [seen] == cell.say("DBSIZE") == [0]
