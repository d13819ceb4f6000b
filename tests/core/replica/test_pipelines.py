"""A pipeline shares its log entries, at the master and at a follower, and has the replies of its single requests."""

from itertools import count
from random import Random

import pytest
from tests.core.replica.test_resuming import FATES, NOT_DONE, Failover
from tests.kit import pipelines
from tests.kit.hand import CLIENT, Cell
from tests.kit.solo import Solo

from fastpaxos_live._core import bytes_handled
from fastpaxos_live.spec.formats import STREAM_DATA
from fastpaxos_live.spec.limits import PAUSE_ALL, PAUSE_NONE
from fastpaxos_live.testing import request

ENTRIES_MAX = 4
END = b"$3\r\nend\r\n"
MIB = 1 << 20
CALLS = (
    '"local r, i = {}, 1 while ARGV[i] do r[#r + 1] = redis.pcall(unpack(ARGV, i + 1, i + ARGV[i])) '
    'i = i + ARGV[i] + 1 end return r"'
)


def new_cell(core):
    cell = Cell(core, value_bytes_max=16 * MIB, batch_bytes=MIB).ready()
    for replica in cell.replicas.values():
        replica.answer_locally(lambda: 1000 * cell.now_us, True)
    return cell


@pytest.fixture
def cell(core):
    return new_cell(core)


def together(cell, me, lines):
    """Return the replies to a pipeline, and the number of its log entries."""
    master = cell.replicas[cell.master()]
    before, cell.replies[me] = master.status()["instance_applied"], b""
    cell.replicas[me].feed_client(CLIENT, pipelines.encoded([*lines, "ECHO end"]))
    cell.until(lambda: cell.replies[me].endswith(END))
    return cell.replies[me].removesuffix(END), master.status()["instance_applied"] - before


def one_by_one(lines):
    cell = new_cell("cython")
    return b"".join(cell.ask(cell.master(), line.encode()) for line in lines)


def as_script(lines):
    return f"EVAL {CALLS} 0 " + " ".join(f"{len(line.split())} {line}" for line in lines)


@pytest.mark.parametrize("number", range(3))
def test_a_generated_pipeline(cell, me, fresh_seed, number):
    lines = pipelines.generated(fresh_seed + number, 120, (*pipelines.ALL, "WAIT 1 0", "MULTI; WAIT 1 0; EXEC"))
    replies, entries = together(cell, me, lines)
    assert replies == one_by_one(lines)
    assert entries <= ENTRIES_MAX


@pytest.mark.parametrize("fate", FATES)
@pytest.mark.parametrize("is_successor", [False, True])
def test_a_generated_pipeline_outlives_its_master(core, fresh_seed, fate, is_successor):
    # A script that has written nothing may get TRYAGAIN.
    kinds = [kind for kind in pipelines.ALL if pipelines.UNLOCK not in kind]
    lines, cell = pipelines.generated(fresh_seed + FATES.index(fate), 40, kinds), Failover(core).begin(is_successor)
    cell.send(fate, *map(str.encode, lines))
    cell.fail_over()
    cell.run(100_000)
    assert cell.replies[cell.me] == one_by_one(lines)


def test_a_script_that_only_reads_between_writes_outlives_its_master(core):
    lines, cell = [as_script(["INCR n"]), as_script(["GET n"]), "INCR n"], Failover(core).begin()
    cell.send("applied", *map(str.encode, lines))
    assert cell.fail_over() == one_by_one(lines)


def test_a_later_frame_leaves_waiting_requests_their_database(cell):
    master, me = cell.master(), cell.place("follower")
    cell.held = set(cell.replicas)
    for lines in ([b"SET a 0", b"KEYS a", b"SET b 0", b"SELECT 1"], [b"SET c 1"]):
        cell.feed_client(me, *lines)
        cell.run(5000)
    cell.held = set()
    cell.run(20_000)
    assert [[cell.replicas[master].get(key, number) for key in (b"a", b"b", b"c")] for number in (0, 1)] == [
        [b"0", b"0", None], [None, None, b"1"]]


def test_own_replies_are_given_when_the_requests_around_them_fail(core):
    cell = Failover(core, write_timeout_us=300_000).begin()
    cell.replicas[cell.old].refuse_requests()
    cell.replicas[6 - cell.old - cell.me].refuse_requests()
    cell.replies[cell.me] = b""
    cell.feed_client(cell.me, b"INCR n", b"SELECT 1", b"MULTI", b"INCR n", b"EXEC", b"PING")
    cell.run(10_000)
    cell.stop(6 - cell.old - cell.me)
    cell.stop(cell.old)
    cell.until(lambda: cell.replies[cell.me].endswith(b"+PONG\r\n"))
    assert [line.split()[0] for line in cell.replies[cell.me].splitlines()] == [
        NOT_DONE.split()[0], b"+OK", b"+OK", b"+QUEUED", NOT_DONE.split()[0], b"+PONG"]


def test_a_lost_echo_is_no_unknown_outcome(core):
    cell = Failover(core).begin()
    cell.held, cell.replies[cell.me] = set(cell.replicas), b""
    cell.feed_client(cell.me, b"INCR n")
    cell.run(5000)
    cell.lose, cell.held = {STREAM_DATA}, set()
    cell.feed_client(cell.me, b"PING")
    cell.until(lambda: cell.replies[cell.me] == b":1\r\n")
    cell.replicas[cell.me].close_peer(cell.old, 1)
    cell.run(5000)
    assert cell.replies[cell.me] == b":1\r\n+PONG\r\n" and not cell.is_closed()


def test_time_never_goes_back_and_shares_the_entry_at_the_master(cell, me):
    cell.replicas[me].answer_locally(count(0, 1000).__next__, True)
    replies, entries = together(cell, me, ["SET a 1", "TIME"] * 20)
    times = [int(line) for line in replies.split()[5::6]]
    assert entries == (1 if me == cell.master() else 20) and len(times) == 20 and times == sorted(set(times))


def test_time_at_the_master_comes_after_the_write_before_it(cell):
    master, cell.held = cell.master(), set(cell.replicas)
    cell.feed_client(master, b"SET a 1", b"TIME")
    cell.run(20_000)
    cell.held, synced = set(), cell.now_us
    *_, seconds, _, micros = together(cell, master, [])[0].split()
    assert 1_000_000 * int(seconds) + int(micros) >= synced


def test_time_is_read_after_a_pause(cell, me):
    cell.replicas[me].pause_clients(PAUSE_ALL)
    cell.feed_client(me, b"TIME")
    cell.run(20_000)
    cell.replicas[me].pause_clients(PAUSE_NONE)
    ended = cell.now_us
    *_, seconds, _, micros = together(cell, me, [])[0].split()
    assert 1_000_000 * int(seconds) + int(micros) >= ended


def test_a_long_member_does_not_change_the_order_of_a_set(cell):
    master = cell.master()
    members = [b"x" * 400_000, *(b"%d" % number for number in range(200))]
    cell.replicas[master].feed_client(CLIENT, pipelines.request(b"SADD", b"s", *members))
    together(cell, master, [])
    first, _ = together(cell, master, [line := "SORT_RO s BY nosort LIMIT 0 1"])
    assert together(cell, master, ["SET a 1", *[line] * 5])[0] == b"+OK\r\n" + first * 5


def test_a_script_sees_the_versions_of_the_writes_before_it(cell, me):
    versions = ["FPL.VERSION a", "FPL.VERSION b", "FPL.VERSION c"]
    writes = ["SET a 1", "MULTI", "SET b 1", "GET b", "SWAPDB 0 1", "SWAPDB 0 1", "EXEC", "SET c 1"]
    undone = "EVAL \"redis.call('del', 'a') redis.call('setbit', 'a', 4e9, 1)\" 0"
    for before in ([], [undone]):
        replies, entries = together(cell, me, [as_script(["SET a 0"]), *writes, *before, as_script(versions)])
        assert entries == 1 and replies.endswith(b"*3\r\n" + together(cell, me, versions)[0])


def test_a_write_that_exceeds_the_budget_ends_the_batch_of_scripts(cell):
    master = cell.master()
    together(cell, master, [f"SETRANGE k {12 * MIB} x"])
    replies, entries = together(cell, master, [as_script(["SET a 1"]), "RENAME k b", as_script(["STRLEN b", "DEL a"])])
    assert replies.endswith(b":%d\r\n:1\r\n" % (12 * MIB + 1)) and entries == 2


@pytest.mark.parametrize(("fill", "step"), [
    ("RPUSH k {short} {long}", "LPOP k"), ("ZADD k {pairs} 99 {long}", "ZPOPMIN k"),
    ("HSET k {pairs} f {long}", "HINCRBY k 1 1; HGET k 1"),
])  # fmt: skip
def test_a_long_member_costs_its_neighbours_no_entries(cell, me, fill, step):
    short, lines = [*map(str, range(40))], step.split(";") * 30
    filling = fill.format(short=" ".join(short), pairs=" ".join(sorted(short * 2)), long="{}")
    together(cell, me, [filling.format("x")])
    expected, _ = together(cell, me, [*lines, "DEL k"])
    cell.replicas[me].feed_client(CLIENT, pipelines.request(*filling.format("x" * MIB).encode().split()))
    together(cell, me, [])
    replies, entries = together(cell, me, [*lines, "DEL k"])
    assert replies == expected and entries <= ENTRIES_MAX


def test_scripts_on_a_long_bitmap_share_their_entry():
    cell = new_cell("cython")
    together(cell, cell.master(), [f"SETBIT k {64 * MIB - 1} 1"])
    lines = [as_script([f"SETBIT k {i * 600_011 + j * 999} 1" for j in range(7)]) for i in range(100)]
    replies, entries = together(cell, cell.master(), [*lines, "BITCOUNT k"])
    assert replies.endswith(b":701\r\n") and entries <= ENTRIES_MAX


PIECEWISE = (
    "SETBIT k {bit} 1", "GETBIT k {bit}", "SETRANGE k {at} abcdefgh", "GETRANGE k {at} {end}", "GETRANGE k -4100 -4090",
    "APPEND k more", "STRLEN k", "BITFIELD k INCRBY u50 {bit} 5 GET u9 3", "EXPIRE k 1000", "PERSIST k", "TYPE k",
)  # fmt: skip
WHOLE = ("BITCOUNT k", "COPY k c REPLACE", "RENAME k c", "DEL k", "EXPIRE k 0", "SWAPDB 0 1", "SORT l BY no GET *")


def test_a_script_sees_all_of_a_string_of_which_it_has_copied_pieces(cell, fresh_seed):
    random, master = Random(fresh_seed), cell.master()

    def line(kinds):
        at = max(4096 * random.randrange(7) + random.randrange(-9, 9), 0)
        return random.choice(kinds).format(at=at, end=at + 20, bit=8 * at + 3)

    for whole in WHOLE * 2:
        edited = ["SETBIT k 9 1"] * random.randrange(2)
        fill = ["FLUSHALL", f"SET k {random.randbytes(10_300).hex()}", "RPUSH l k", *edited]
        lines = [*map(line, [PIECEWISE] * 12), whole, *map(line, [PIECEWISE] * 4), "DIGEST k", "DIGEST c"]
        lines += ["SWAPDB 0 1", "DIGEST k"]
        together(cell, master, fill)
        expected = b"*%d\r\n" % len(lines) + together(cell, master, lines)[0]
        together(cell, master, fill)
        assert together(cell, master, [as_script(lines)])[0] == expected


def test_the_long_replies_of_a_pipeline_are_copied_once():
    solo, size = Solo("cython"), 100_000
    solo.ask(f"SET k {'v' * size}")
    gets = request(b"GET", b"k") * 10
    solo.send(gets)  # leaves spare blocks, into which a growing buffer is copied
    _, before = bytes_handled()
    assert len(solo.send(gets)) > 10 * size
    assert bytes_handled()[1] - before < 12 * size
