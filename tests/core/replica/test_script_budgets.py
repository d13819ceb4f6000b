"""Early readers, and scripts behind the writes of their batch, at the limits of time and memory."""

from tests.access.guarded import OK
from tests.core.replica.test_script_neighbours import with_scripts
from tests.core.replica.test_script_waits import READER, call, entries, is_answered, sent, stall
from tests.core.replica.test_scripts import agree, say, script

from fastpaxos_live.spec.errors import ERR_OVERSHOOT


def test_two_hundred_slow_readers_cause_no_election(core):
    cell = with_scripts(core)
    slow = "for i = 1, 3000000 do end return redis.call('EXISTS', 'k')"
    say(cell.connect(cell.serving), script(slow), call("", slow))
    elections = [cell[id].status()["elections"] for id in cell.ids]
    waiting = [cell.connect(cell.serving) for _ in range(200)]
    for client in waiting:
        client.send(call("", slow))
    answered = 0
    while answered < 30:  # for several leases
        ran = sum(map(is_answered, waiting)) - answered
        answered += ran
        cell.step(1000 + 50_000 * ran)  # the time that these scripts have taken
        cell.step()
    assert [cell[id].status()["elections"] for id in cell.ids] == elections and cell[cell.serving].glance().serving


def test_an_early_reader_does_not_give_a_stuck_pipeline_another_timeout(core):
    cell = with_scripts(core, write_timeout_us=30_000)
    stall(cell)
    stuck = sent(cell, call("INCR n"))
    assert stuck.reply().startswith(b"-TRYAGAIN")
    cell.step()
    assert sent(cell, call("EXISTS k", READER)).reply() == b":0\r\n"
    stuck.send(call("INCR n"))
    cell.run(3)
    assert is_answered(stuck)


def test_scripts_that_are_undone_for_memory_keep_the_large_writes_before_them(core):
    cell = with_scripts(core, memory_bytes_max=4 << 20)
    stall(cell)
    plain = sent(cell, "SETRANGE long 200000 x")
    greedy = "redis.call('DEL', 'long') for i = 1, 6 do redis.call('SETRANGE', i, 1e6, 'x') end"
    pairs = [(sent(cell, script(greedy)), sent(cell, call("APPEND long x"))) for _ in range(10)]
    cell.hanging = set()
    assert plain.reply() == b":200001\r\n"
    for size, (undone, kept) in enumerate(pairs, 200_002):
        assert [undone.reply(), kept.reply()] == [ERR_OVERSHOOT, b":%d\r\n" % size]
    assert plain.ask("EXISTS 1 6 long") == b":1\r\n"
    agree(cell)


def test_after_a_long_step_a_script_shares_the_entry_of_a_write_again(core):
    cell = with_scripts(core, busy_us_max=2_000_000, step_cost_max=300_000)
    client = cell.connect(cell.serving)
    say(client, script("for i = 1, 300 do redis.call('RPUSH', 'list', i) end"))
    assert cell[cell.serving].status()["long_steps"] == 1
    before = entries(cell)
    assert say(client, "INCR n", call("INCR n")) == ["1", "2"] and entries(cell) == before + 1


def test_a_batch_is_sealed_in_its_turn_although_the_waiters_have_spent_the_budget(core):
    cell = with_scripts(core, work_max=2000)
    waiters = [sent(cell, "BLPOP jobs 0") for _ in range(30)]
    producer, master = cell.connect(cell.serving), cell[cell.serving]
    assert producer.ask("SET k v") == OK
    before = master.highest()
    producer.send(script("for i = 10, 39 do redis.call('RPUSH', 'jobs', i) end"))
    master.turn(cell.now, cell._wall(cell.serving))
    assert master.highest() == before + 1
    producer.reply()
    assert 0 < sum(map(is_answered, waiters)) < 30
    assert [int(waiter.reply()[-4:]) for waiter in waiters] == [*range(10, 40)]
