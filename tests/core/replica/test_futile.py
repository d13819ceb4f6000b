"""A write that will do nothing is answered as a read: with the reply of the log, and without overtaking anything."""

import pytest
from tests.core.replica.test_blocking import NULL, SOON_US, Queues, popped
from tests.kit.hand import BEAT_US, LEASE_US
from tests.kit.moves import MOVING, OTHER, THEIRS, Owner

from fastpaxos_live.reference.commands.dispatch import encode
from fastpaxos_live.spec.formats import STREAM_REPLIES
from fastpaxos_live.spec.limits import FUTILE_KEYS_MAX, PAUSE_NONE, PAUSE_WRITE, REMOVED_KEYS
from fastpaxos_live.spec.operations import NEEDS_ABSENCE, NEEDS_SOURCE, OP_SET

NIL = b"$-1\r\n"
# The key `none` is missing, and `due` has expired. `list` and `text` exist.
FUTILE = """
LPOP none; RPOP due; LPOP none 2; LPOP none 0; LPOP none -1; LPOP none x; LMPOP 2 none due LEFT COUNT 2; LMPOP 1 none UP
LMOVE none list LEFT RIGHT; LMOVE due text LEFT LEFT; LMOVE none list UP DOWN; RPOPLPUSH none list
SPOP none; SPOP due 3; SPOP none -1; ZPOPMIN none; ZPOPMAX due 2; ZPOPMIN none x; ZMPOP 2 due none MAX COUNT 2
BLPOP none due 0.001; BRPOP none 0.001; BLMPOP 0.001 1 none RIGHT; BLMOVE none list LEFT LEFT 0.001
BRPOPLPUSH none list 0.001; BZPOPMIN none due 0.001; BZPOPMAX none 0.001; BZMPOP 0.001 1 none MIN
SETNX text 1; SETNX list 1; SET text 1 NX; SET list 1 NX PX 5000; SET text 1 NX KEEPTTL; SET text 1 NX PXAT 1
SET text 1 NX EX 9223372036854775
"""
LOGGED = """
LPOP text; LMPOP 2 none text LEFT; SPOP list; BLPOP none text 1; SET text 1 NX GET; SET none 1 XX; SET text 2 XX
DEL none; MSETNX text 1; SETNX due 1; EXPIRE none 1; GETDEL none
"""


def lines_of(text):
    return [line.strip() for line in text.replace("\n", ";").split(";") if line.strip()]


def filled(core, **more):
    cell = Queues(core, **more).ready()
    cell.do("RPUSH list a", "SET text a", "RPUSH due a", "PEXPIRE due 1")
    cell.run(SOON_US)
    cell.do("SET other 1")  # its entry hides the key
    return cell


def seen(cell):
    master = cell.replicas[cell.master()]
    status = master.status()
    return status["instance_applied"], (status["state_sum"], master.cluster_state().stamp), status["futile_writes"]


def counted(cell):
    counts = cell.replicas[cell.master()].counts()
    return [counts[name] for name in ("calls", "failed", "errors", "hits", "misses", "changes")]


@pytest.mark.parametrize("resp", [2, 3])
def test_each_futile_write_has_the_reply_of_the_log_and_no_entry(core, resp):
    short, logged = filled(core), filled(core, logs_futile=True)
    assert short.replicas[short.master()].begin_snapshot()
    for line in lines_of(FUTILE):
        (applied, state, _), replies = seen(short), []
        for cell in short, logged:
            conn = cell.send(cell.master())
            cell.replicas[cell.master()].set_client(conn, resp, False)
            replies.append(cell.reply(cell.send(cell.master(), line, conn=conn)))
        assert replies[0] == replies[1] and seen(short)[:2] == (applied, state), line
    assert seen(short)[2] >= len(lines_of(FUTILE)) - 8 and not seen(logged)[2], "the parser refuses a few"
    assert counted(short) == counted(logged)
    assert short.do("SET text b", "FPL.VERSION text") > short.do("FPL.VERSION other")
    short.settle()
    assert len({replica.status()["state_sum"] for replica in short.replicas.values()}) == 1


def test_the_cases_have_each_row():
    operations = (encode(line.encode().split(), 2, 1000, 0).data for line in lines_of(FUTILE))
    assert {each[16] for each in operations if each[:1] != b"-"} == NEEDS_SOURCE | NEEDS_ABSENCE | {OP_SET}


def test_a_futile_write_takes_no_version(core):
    cell = filled(core)
    before = seen(cell)
    assert cell.do("LPOP none") == NIL and seen(cell) == (*before[:2], 1)


def test_a_futile_write_removes_no_hidden_key(core):
    cell = Queues(core).ready()
    master = cell.master()
    conn = cell.send(master, *(f"SET {number} a PX 20" for number in range(REMOVED_KEYS + 20)))
    cell.until(lambda: cell.heard[conn].count(b"\n") == REMOVED_KEYS + 20)
    cell.until(lambda: cell.replicas[master].counts()["expired"])
    before = seen(cell)
    assert cell.replicas[master].begin_snapshot().keys == 20, "some keys are hidden"
    cell.send(master, "LPOP none")
    assert seen(cell) == (*before[:2], 1)


def test_other_writes_take_the_log(core):
    cell = filled(core)
    many = f"LMPOP {FUTILE_KEYS_MAX + 1} {'none ' * (FUTILE_KEYS_MAX + 1)}LEFT"
    for line in (*lines_of(LOGGED), many):
        before = cell.operations()
        cell.do(line)
        assert cell.operations() == before + 1, line


def test_a_pop_does_not_overtake_a_push_whose_client_has_given_up(core):
    cell = Queues(core, write_timeout_us=2 * BEAT_US).ready()
    master = cell.master()
    cell.held |= {*cell.ids}
    assert cell.reply(cell.send(master, "RPUSH q a"), 8 * BEAT_US).startswith(b"-UNKNOWN")
    pop = cell.send(master, "LPOP q")
    cell.step()
    cell.held.clear()
    assert cell.reply(pop) == b"$1\r\na\r\n"


def test_a_push_and_a_pop_of_one_turn_take_one_entry(core):
    cell = Queues(core).ready()
    master, (applied, _, _) = cell.master(), seen(cell)
    _, pop = cell.send(master, "RPUSH q a"), cell.send(master, "BLPOP q 0")
    assert cell.reply(pop) == popped("q", "a") and seen(cell) == (applied + 1, seen(cell)[1], 0)


def test_a_lock_that_is_just_due_is_free(core):
    cell = Queues(core).ready()
    cell.do("SET lock a PX 3")
    cell.now_us += 4000  # without a turn, which would log the time
    assert cell.reply(cell.send(cell.master(), "SET lock b NX")) == b"+OK\r\n"


def test_a_master_that_pauses_after_the_run_does_not_reply(core):
    cell = Queues(core).ready()
    master = cell.master()
    conn, paused = cell.send(master, "LPOP q"), cell.replicas[master]
    assert paused.status()["futile_writes"] == 1
    cell.isolate(master)
    cell.now_us += 2 * LEASE_US
    cell.run(SOON_US)
    assert cell.heard[conn].startswith(b"-") and NIL not in cell.heard[conn]


def test_a_pipeline_with_a_write_gets_an_error_before_its_end(core):
    cell = Queues(core).ready()
    master = cell.master()
    conn = cell.block(master, "INCR n", "BLPOP q 0")
    cell.replicas[master].refuse_requests()
    cell.until(lambda: cell.replicas[master].is_closing(conn), SOON_US)
    assert cell.heard[conn].startswith(b":1\r\n-TRYAGAIN")


def test_of_forwarded_requests_only_a_try_needs_no_entry(core):
    cell = Queues(core).ready()
    follower, before = cell.place("follower"), cell.operations()
    assert cell.reply(cell.send(follower, "BLPOP q 0.001")) == NULL and cell.operations() == before
    assert cell.reply(cell.send(follower, "LPOP q")) == NIL and cell.operations() == before + 1


def test_a_forwarded_pop_and_a_write_behind_it_outlast_their_master(core):
    cell = Queues(core, wait_master_us=10 * LEASE_US, write_timeout_us=10 * LEASE_US).ready()
    master, follower = cell.master(), cell.place("follower")
    cell.lose.add(STREAM_REPLIES)
    conn = cell.send(follower, "LPOP q")
    cell.run(SOON_US)
    cell.send(follower, "INCR n", conn=conn)
    cell.run(SOON_US)
    cell.stop(master)
    cell.lose.clear()
    cell.until(lambda: cell.heard[conn].count(b"\n") == 2)
    assert cell.heard[conn] == NIL + b":1\r\n"


def test_a_poll_waits_while_writes_are_paused(core):
    cell = Queues(core).ready()
    master = cell.master()
    cell.replicas[master].pause_clients(PAUSE_WRITE)
    conn = cell.send(master, "LPOP q")
    cell.run(SOON_US)
    assert not cell.heard[conn]
    cell.replicas[master].pause_clients(PAUSE_NONE)
    assert cell.reply(conn) == NIL


def test_a_poll_that_a_majority_confirms_takes_no_entry(core):
    cell = Queues(core, quorum_reads=True).ready()
    before = cell.operations()
    assert cell.do("LPOP q") == NIL and cell.operations() == before


def test_a_poller_is_sent_to_the_owner_of_its_slot(core):
    assert Owner(core, THEIRS).say("LPOP {m}") == [f"-MOVED {MOVING} {OTHER}"]


def test_a_full_memory_refuses_a_lock_that_is_taken(core):
    cell = filled(core)
    cell.replicas[cell.master()].limit_memory(1)
    assert cell.do("SET text 1 NX").startswith(b"-OOM")


def test_a_full_disk_refuses_a_lock_that_is_taken_and_answers_a_poll(core):
    short, logged = filled(core), filled(core, logs_futile=True)
    for cell in short, logged:
        master = cell.replicas[cell.master()]
        master.limit_log(master.status()["log_position"] + (256 << 10))
        refusal = b"+OK\r\n"
        while refusal == b"+OK\r\n":
            refusal = cell.do(f"SET other {'v' * 2000}")
        assert cell.do(f"SET text {'v' * 2000} NX") == refusal and cell.do("LPOP none") == NIL
    assert (seen(short)[2], seen(logged)[2]) == (1, 0)
