"""Requests that exceed an ordinary step: the master announces them, and nobody takes its silence for its end."""

import pytest
from tests.core.replica.test_transactions import FORWARD, agree, pipeline, talk
from tests.kit.hand import BEAT_US, CELL_ID, LEASE_US, Cell

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.scripts.lua import payload
from fastpaxos_live.spec.formats import ACCEPT, BUSY, PREVOTE, PREVOTE_REPLY, PROPOSE, STREAM_REPLIES
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import STALL_LEASES, STALL_US_MIN
from fastpaxos_live.testing import request

BUSY_US = 4 * LEASE_US  # longer than a follower, and the master itself, wait for each other
PUSHES = "\"for i = 1, 300 do redis.call('RPUSH', 'list', i) end return redis.call('LLEN', 'list')\" 0"
LONG = f"EVAL {PUSHES}".encode()
OTHER = 6
STALL_US = max(STALL_US_MIN, STALL_LEASES * LEASE_US)


def start(core, **more):
    settings = {"busy_us_max": BUSY_US, "step_cost_max": 300_000} | more
    cell = Cell(core, redirect=FORWARD, **settings)
    cell.disks = {me: (100 + me, 1) for me in cell.ids}
    return cell.ready()


def count(cell, master):
    return cell.replicas[master].status()["long_steps"]


def begin(cell, me):
    """Send the long script, and return after the turn in which it has run."""
    master = cell.master()
    before, cell.replies[me] = count(cell, master), b""
    cell.feed_client(me, LONG)
    cell.until(lambda: count(cell, master) > before)
    return master


def hang(cell, me, us):
    """Let the others go on while a replica takes no turn. It then finds what they have sent."""
    cell.slow |= {(other, me): 0 for other in cell.others(me)}
    replica, carry = cell.replicas[me], cell.carry
    cell.replicas[me], cell.carry = Silent(), lambda sender: sender == me or carry(sender)
    cell.run(us)
    cell.replicas[me], cell.carry = replica, carry
    cell.slow = dict.fromkeys(cell.slow, 1 << 30)


class Silent:
    def __getattr__(self, name):
        return lambda *args: {"drain_clients": [], "drain_reads": []}.get(name)


def elections(cell):
    return sum(replica.status()["elections"] for replica in cell.replicas.values())


@pytest.mark.parametrize("where", ["master", "follower"])
def test_a_script_runs_again_in_a_long_step_and_has_its_effect_once(core, where):
    cell = start(core)
    me = cell.place(where)
    assert cell.ask(me, LONG) == b":300\r\n"
    kinds = [sent.frame.type for sent in cell.wire if sent.frame.type == BUSY or len(sent.frame.payload) > 9000]
    assert kinds[0] == BUSY and ACCEPT in kinds and count(cell, cell.master()) == 1
    cell.until(lambda: cell.sent(BUSY)[-1].frame.sent == 0, 4 * BEAT_US)
    assert talk(cell, me, "LLEN list") == ["300"]
    agree(cell)


def test_a_session_keeps_the_reply_of_the_long_step(core):
    cell = start(core)
    me = cell.place("follower")
    [session] = talk(cell, me, "FPL.SESSION OPEN")
    assert talk(cell, me, *[f"FPL.SESSION {session} 1 EVAL {PUSHES}"] * 2, "LLEN list") == ["300"] * 3


def test_the_master_stays_while_it_runs_and_while_all_apply(core):
    cell = start(core, boost_us=LEASE_US)
    me, before = cell.place("follower"), elections(cell)
    master = begin(cell, me)
    hang(cell, master, BUSY_US)
    assert [cell.replicas[other].status()["master"] for other in cell.others(master)] == [master] * 2
    cell.step()
    cell.step(BUSY_US)
    cell.until(lambda: cell.replies[me])
    cell.run(2 * BUSY_US)
    assert (cell.replies[me], cell.serving(), elections(cell)) == (b":300\r\n", [master], before)


def test_a_long_step_does_not_hide_a_disk_that_hangs(core):
    cell = start(core)
    master = cell.master()
    cell.held.add(master)
    cell.feed_client(master, b"SET key 1")
    cell.run(STALL_US * 3 // 4)
    begin(cell, master)
    cell.held |= {*cell.ids}  # so the step lasts
    cell.run(STALL_US // 2)
    assert cell.replicas[master].status()["disk_stalled_ms"]


def test_a_follower_that_missed_the_announcement_gets_no_vote(core):
    cell = start(core)
    master = cell.master()
    cell.cut.add((master, cell.others(master)[0]))
    begin(cell, master)
    hang(cell, master, BUSY_US)
    assert cell.sent(PREVOTE_REPLY) and not cell.sent(PROPOSE)


def replaced_after(cell, master):
    began = cell.now_us
    cell.stop(master)
    cell.master()
    return cell.now_us - began


def test_a_master_that_is_killed_meanwhile_is_replaced_as_soon_as_ever(core):
    usual, busy = start(core), start(core)
    assert replaced_after(busy, begin(busy, busy.master())) <= replaced_after(usual, usual.master()) + BEAT_US


def test_its_successor_stays_while_it_applies_the_entry(core):
    cell = start(core)
    master = begin(cell, cell.master())
    cell.step()
    cell.stop(master)
    cell.until(lambda: any(sent.frame.sender != master for sent in cell.sent(ACCEPT)))
    successor, before = cell.sent(ACCEPT)[-1].frame.sender, len(cell.sent(PREVOTE))
    cell.step()
    hang(cell, successor, BUSY_US)
    cell.until(lambda: cell.serving())
    assert (cell.serving(), len(cell.sent(PREVOTE))) == ([successor], before)
    assert talk(cell, successor, "LLEN list") == ["300"]
    cell.until(lambda: cell.sent(BUSY)[-1].frame.sent == 0, 4 * BEAT_US)


def test_a_master_that_never_returns_is_replaced_after_the_announced_time(core):
    cell = start(core)
    master = begin(cell, cell.master())
    cell.isolate(master)
    cell.until(lambda: set(cell.serving()) - {master}, BUSY_US + 3 * LEASE_US)
    cell.until(lambda: master not in cell.serving(), 4 * (BUSY_US + LEASE_US))


def test_other_requests_get_as_much_time_as_a_long_step_took(core):
    cell = start(core)
    master = begin(cell, cell.master())
    cell.feed_client(master, LONG)
    cell.step(BUSY_US // 2)
    cell.replicas[master].open_client(OTHER)
    ended = cell.now_us
    while count(cell, master) == 1:
        cell.replicas[master].feed_client(OTHER, request(b"INCR", b"n"))
        cell.run(BEAT_US)
    assert cell.now_us - ended >= BUSY_US // 2
    cell.run(BEAT_US)
    assert b":20\r\n" in cell.replies[master] and b":600\r\n" in cell.replies[master]


def test_a_request_waits_behind_those_that_needed_a_long_step_earlier(core):
    cell = start(core)
    master = begin(cell, cell.master())
    cell.step(BUSY_US // 2)
    for client in (OTHER, OTHER + 1):
        cell.replicas[master].open_client(client)
    for client in (OTHER, OTHER + 1):
        cell.replicas[master].feed_client(client, LONG.replace(b"', i)", b"', %d)" % client) + b"\r\n")
        cell.run(BEAT_US)
    cell.until(lambda: b":900" in cell.replies[master], 4 * BUSY_US)
    assert talk(cell, master, "LINDEX list 300", "LINDEX list 600") == [str(OTHER), str(OTHER + 1)]


def test_one_that_waits_too_long_is_told_what_for(core):
    cell = start(core, write_timeout_us=4 * BUSY_US)
    master, others = begin(cell, cell.master()), range(OTHER, OTHER + 4)
    for client in others:
        cell.replicas[master].open_client(client)
        cell.replicas[master].feed_client(client, LONG + b"\r\n")
    while cell.replies[master].count(b"\n") <= len(others):
        steps = count(cell, master)
        cell.step(BUSY_US)
        cell.until(lambda n=steps: count(cell, master) > n or cell.replies[master].count(b"\n") > len(others))
    refused = cell.replies[master].count(b"-TRYAGAIN the request got no long step")
    assert refused and talk(cell, master, "LLEN list") == [str(300 * (1 + len(others) - refused))]


def test_the_origin_of_a_request_hears_that_it_still_waits(core):
    cell = start(core)
    begin(cell, cell.place("follower"))
    assert any(not sent.frame.payload for sent in cell.sent(STREAM_REPLIES))


def test_the_refusal_names_the_setting(core):
    cell = start(core, busy_us_max=2000)
    endless = b"EVAL \"redis.call('SET', 'k', 1) while true do end\" 0"
    assert b"budget of 2 ms, which [limits] busy_ms_max sets" in cell.ask(cell.master(), endless)
    assert talk(cell, cell.master(), "EXISTS k") == ["0"]


def test_the_edges_of_polygons_send_a_transaction_to_the_copies():
    cell = start("cython", step_cost_max=100_000_000, busy_us_max=100 * LEASE_US)
    master = cell.master()
    points = " ".join(f"0.{at:07} 0 m{at}" for at in range(5000))
    search = "GEOSEARCH g BYPOLYGON 3000 -1 -1 1 -1" + " 0 1" * 2998 + " COUNT 1"
    requests = [request(*line.encode().split()) for line in (f"GEOADD g {points}", "MULTI", *[search] * 5, "EXEC")]
    replies = pipeline(cell, master, *requests, replies=8)
    assert replies.count(b"*1\r\n") == 5, replies


def test_the_clock_ends_a_transaction_without_a_script(core):
    ticks = iter(range(1 << 30))
    cell = start(core, interpreter={"clock": lambda: next(ticks)})
    master = cell.master()
    talk(cell, master, "SETRANGE k 8000000 x")
    assert b"busy_ms_max sets" in cell.ask(master, b"FPL.MULTIOP THEN 2 INCR n" + b" THEN 2 BITCOUNT k" * 300)
    assert talk(cell, master, "EXISTS n") == ["0"]


@pytest.mark.parametrize("busy_us", [0, 5_000_000])
def test_a_busy_machine_gives_a_script_a_long_step_and_no_refusal(core, busy_us):
    ticks = iter([0, 1])
    clocks = {"clock": lambda: 1, "wall": lambda: next(ticks, 1) + 1}
    cell = start(core, interpreter=clocks, step_cost_max=100_000_000, busy_us_max=busy_us)
    assert cell.ask(cell.master(), b'EVAL "for i = 1, 1e5 do end return 1" 0') == b":1\r\n"
    assert count(cell, cell.master()) == bool(busy_us)


def test_a_busy_machine_does_not_refuse_a_library(core):
    ticks = iter(range(1 << 30))
    cell = start(core, interpreter={"clock": lambda: 1, "wall": lambda: next(ticks) + 1}, step_cost_max=100_000_000)
    source = b"#!lua name=a\nfor i = 1, 1e5 do end redis.register_function('f', function() end)"
    assert pipeline(cell, cell.master(), request(b"FUNCTION", b"LOAD", source), replies=1) == b"$1\r\na\r\n"


def test_the_libraries_of_a_request_share_one_long_step(core):
    ticks = iter(range(1, 1 << 30))
    cell = start(core, interpreter={"clock": lambda: next(ticks) / 1000}, step_cost_max=100_000_000)
    source = b"#!lua name=a%d\nfor i = 1, 1e5 do end redis.register_function('f%d', function() end)"
    for count, reply in ((20, b"+OK"), (200, b"-ERR nothing was done: the request exceeded its budget")):
        libraries = payload.pack([source % (number, number) for number in range(count)])
        restore = request(b"FUNCTION", b"RESTORE", libraries, b"FLUSH")
        assert pipeline(cell, cell.master(), restore, replies=1).startswith(reply)


@pytest.mark.parametrize("busy_us", [0, 5_000_000])
def test_a_function_runs_although_its_libraries_take_longer_than_an_ordinary_step(core, busy_us):
    ticks = iter(range(1, 1 << 30))
    interpreter = {"clock": lambda: next(ticks) / 1000}
    cell = start(core, interpreter=interpreter, step_cost_max=100_000_000, busy_us_max=busy_us)
    master = cell.master()
    source = b"#!lua name=a%d\nfor i = 1, 1e5 do end redis.register_function('f%d', function() return 7 end)"
    for number in range(60):
        assert pipeline(cell, master, request(b"FUNCTION", b"LOAD", source % (number, number)), replies=1)[:1] == b"$"
    assert b"budget" in cell.ask(master, b'EVAL "while true do end" 0')  # the next request has a new interpreter
    assert cell.ask(master, b"FCALL f0 0") == b":7\r\n"


@pytest.mark.parametrize("within", [(), (b"FPL.MULTIOP", b"THEN", b"6001")], ids=["script", "multiop"])
def test_the_clock_is_seen_while_the_keys_of_one_command_are_copied(core, within):
    looks = []
    cell = start(core, interpreter={"clock": lambda: looks.append(1) or 1}, step_cost_max=100_000_000)
    master, keys = cell.master(), [b"key:%d" % number for number in range(6000)]
    pipeline(cell, master, request(b"MSET", *(word for key in keys for word in (key, bytes(1024)))), replies=1)
    looks.clear()
    if within:
        words = (*within, b"DEL", *keys, *(b"THEN", b"2", b"KEYS", b"x") * 5)  # KEYS sends it to the copies
    else:
        words = (b"EVAL", b"return redis.call('DEL', unpack(KEYS))", b"6000", *keys)
    assert b":6000\r\n" in pipeline(cell, master, request(*words), replies=1)
    assert len(looks) >= 8  # one for each millisecond that the copies count


def test_a_low_setting_allows_none(core):
    cell = start(core, busy_us_max=0)
    assert b"busy_ms_max allows more" in cell.ask(cell.master(), LONG)
    assert not cell.sent(BUSY) and talk(cell, cell.master(), "EXISTS list") == ["0"]


def test_an_announcement_beyond_any_limit_ends_the_connection(core):
    cell = start(core)
    master = begin(cell, cell.master())
    frame = frame_encode(CELL_ID, BUSY, master, 1, cell.sent(BUSY)[0].frame.number, sent=1 << 62)
    assert not cell.replicas[cell.others(master)[0]].feed_peer(master, 0, frame)


def test_the_libraries_that_a_transaction_must_run_again_take_none_of_its_budget(core):
    ticks = iter(range(1, 1 << 30))
    cell = start(core, interpreter={"clock": lambda: next(ticks) / 1000}, busy_us_max=0, step_cost_max=20_000_000)
    master = cell.master()
    source = b"#!lua name=a%d\nfor i = 1, 1e5 do end "
    source += b"redis.register_function('f%d', function() for i = 1, 5e3 do end end)"
    for number in range(60):
        assert pipeline(cell, master, request(b"FUNCTION", b"LOAD", source % (number, number)), replies=1)[:1] == b"$"
    assert b"budget" in cell.ask(master, b'EVAL "while true do end" 0')
    lines = "MULTI", 'EVAL "for i = 1, 5e3 do end" 0', "FCALL f0 0", "INCR n", "EXEC"
    assert talk(cell, master, *lines)[-1] == "[- - 1]"


@pytest.mark.parametrize("line", [b"FUNCTION STATS", b"FUNCTION DELETE a1"])
def test_libraries_that_outlast_a_long_step_hold_up_no_request_longer_and_are_not_begun_anew(core, line):
    now = [0.0]

    def log(level, text):  # each library takes 0.15 s
        now[0] += 0.15

    interpreter = {"clock": lambda: now[0], "log": log}
    cell = start(core, interpreter=interpreter, step_cost_max=100_000_000, busy_us_max=2_000_000)
    master = cell.master()
    source = b"#!lua name=a%d\nredis.log(0, '') redis.register_function('f%d', function() return 7 end)"
    for number in range(25):
        assert pipeline(cell, master, request(b"FUNCTION", b"LOAD", source % (number, number)), replies=1)[:1] == b"$"
    master = fail_over(cell)
    began, steps = now[0], count(cell, master)
    assert b"busy_ms_max sets" in cell.ask(master, line)
    assert count(cell, master) == steps + 1 and now[0] - began < 0.2 + 2 + 2 * 0.15
    end_interpreter(cell)
    assert cell.ask(master, line)[:1] in b"*+"


def fail_over(cell):
    cell.stop(cell.master())
    return cell.master()


@pytest.mark.parametrize("loss", ["master", "interpreter"])
def test_a_function_waits_only_for_its_own_library(core, loss):
    cell, _, _ = with_slow_log(core)
    for name in "abcdefg":
        slow = f"redis.register_function('slow_{name}', function() {TAKES % 1.5} return 1 end)"
        computed = f"redis.register_function('x' .. '{name}', function() end)"
        assert load(cell, name, f"{TAKES % 0.18} {slow} {computed}")[:1] == b"$"
    (fail_over if loss == "master" else end_interpreter)(cell)
    assert cell.ask(cell.master(), b"FCALL slow_g 0") == b":1\r\n"
    assert [cell.ask(cell.master(), b"FCALL %b 0" % name)[:4] for name in (b"xe", b"none")] == [b"$-1\r", b"-ERR"]


def with_slow_log(core):
    """Return a cell in which redis.log takes the seconds of its text, times the factor in the list."""
    now, factor = [0.0], [1]

    def log(level, text):
        now[0] += float(text) * factor[0]

    interpreter = {"clock": lambda: now[0], "log": log}
    return start(core, interpreter=interpreter, step_cost_max=100_000_000, busy_us_max=2_000_000), now, factor


def load(cell, name, code):
    source = f"#!lua name={name}\n{code} redis.register_function('f{name}', function() return 7 end)"
    return pipeline(cell, cell.master(), request(b"FUNCTION", b"LOAD", source.encode()), replies=1)


def end_interpreter(cell):
    assert b"of memory" in cell.ask(cell.master(), b'EVAL "return string.rep(\'x\', 2e8)" 0')


TAKES = "for i = 1, 5e3 do end redis.log(0, '%s') for i = 1, 5e3 do end"


@pytest.mark.parametrize("line", [b"FCALL fa 0", b"FUNCTION STATS"])
def test_a_stored_library_that_has_become_slow_gets_a_long_step(core, line):
    cell, _, factor = with_slow_log(core)
    assert load(cell, "a", TAKES % 0.05)[:1] == b"$"
    factor[0] = 10  # as on a slower machine, or beside a long string
    end_interpreter(cell)
    assert cell.ask(cell.master(), line)[:1] in b":*"


def test_a_new_library_has_no_more_steps_in_a_long_step(core, monkeypatch):
    monkeypatch.setattr("fastpaxos_live.scripts.lua.functions.STEPS_MAX", 100_000)
    cell, _, _ = with_slow_log(core)
    for name in "abcd":
        assert load(cell, name, TAKES % 0.08)[:1] == b"$"
    fail_over(cell)
    steps = count(cell, cell.master())
    assert b"budget of 100000 steps" in load(cell, "e", "for i = 1, 2e5 do end")
    assert count(cell, cell.master()) == steps + 1


def test_a_new_library_stretches_no_ordinary_step(core):
    cell, now, _ = with_slow_log(core)
    assert load(cell, "a", TAKES % 0.09)[:1] == b"$"
    fail_over(cell)
    steps = count(cell, cell.master())
    assert load(cell, "b", TAKES % 0.19)[:1] == b"$"
    assert count(cell, cell.master()) == steps + 1
    began = now[0]
    assert b"FUNCTION LOAD timeout" in load(cell, "c", f"while true do {TAKES % 0.01} end")
    assert now[0] - began < 1


def test_a_request_whose_long_step_ended_its_master_is_not_sent_again(core):
    cell = start(core)
    master = cell.master()
    origin, other = cell.others(master)
    cell.replies[origin] = cell.replies[other] = b""
    cell.feed_client(origin, LONG)
    cell.until(lambda: cell.replicas[origin].status()["long_step"])
    cell.feed_client(other, b"SET innocent 1")
    cell.stop(master)
    cell.until(lambda: cell.replies[origin] and cell.replies[other])
    assert cell.replies[origin].startswith(b"-TRYAGAIN") and cell.replies[other] == b"+OK\r\n"
    assert not count(cell, origin) and not count(cell, other)


def test_a_request_whose_long_step_has_run_is_sent_again_if_its_entry_is_lost(core):
    cell = start(core, level_stored=LEVEL_MAX)
    origin = cell.place("follower")
    cell.lose = {ACCEPT}
    master = begin(cell, origin)
    cell.stop(master)
    cell.lose = set()
    cell.until(lambda: cell.replies[origin])
    assert cell.replies[origin] == b":300\r\n"
