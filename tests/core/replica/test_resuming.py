"""A follower's clients get their replies although the master dies, and each write takes effect once."""

import pytest
from tests.kit.hand import CELL_ID, CLIENT, LEASE_US, Cell

from fastpaxos_live.codec.frames import frame_encode, value_header
from fastpaxos_live.codec.ops import op_code, op_count, op_places
from fastpaxos_live.spec.formats import ACCEPT, HEARTBEAT, STREAM_DATA, STREAM_REPLIES, VALUE_BYTES
from fastpaxos_live.spec.limits import LOGGED_REPLY_BYTES_MAX, OWN_REPLIES_BYTES_MAX
from fastpaxos_live.spec.operations import OP_MARKS

NOT_DONE = b"-TRYAGAIN the master changed, nothing was done\r\n"
UNKNOWN = b"-UNKNOWN "
FATES = ("never arrived", "not chosen", "accepted", "applied")


class Failover(Cell):
    """The client is at `me`, which may be the next master or not."""

    def begin(self, is_successor=False):
        self.old = self.ready().master()
        first = self.old % 3 + 1  # the next id runs first
        self.me = first if is_successor else first % 3 + 1
        self.run(2 * 50_000)
        return self

    def send(self, fate, *requests):
        """Let the master take the requests that far, but answer none."""
        self.replies[self.me] = b""
        self.lose = {STREAM_REPLIES} | {"never arrived": {STREAM_DATA}, "not chosen": {ACCEPT}}.get(fate, set())
        self.lose |= set() if fate == "applied" else {HEARTBEAT}
        self.feed_client(self.me, *requests)
        self.run(100_000 if fate == "applied" else 10_000)

    def fail_over(self):
        self.stop(self.old)
        self.lose = set()
        self.master()
        self.run(20_000)
        return self.replies[self.me]

    def is_closed(self):
        return self.replicas[self.me].is_closing(CLIENT)


@pytest.fixture(params=[False, True], ids=["at a follower", "at the successor"])
def cell(core, request):
    cell = Failover(core).begin(request.param)
    yield cell
    if cell.old not in cell.replicas:
        assert (cell.master() == cell.me) == request.param


@pytest.mark.parametrize("fate", FATES)
def test_a_pipeline_is_answered_and_takes_effect_once(cell, fate):
    cell.ask(cell.me, b"RPUSH q a b c")
    cell.send(fate, b"GET n", b"INCR n", b"INCR n", b"LRANGE q 0 1", b"LTRIM q 2 -1", b"LLEN q", b"GET n")
    assert cell.fail_over() == b"$-1\r\n:1\r\n:2\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n+OK\r\n:1\r\n$1\r\n2\r\n"
    assert cell.ask(cell.me, b"INCR n") == b":3\r\n"


@pytest.mark.parametrize("fate", FATES)
def test_a_transaction_and_a_script(cell, fate):
    script = b"EVAL \"redis.call('incr', 'n'); return {'got', redis.call('incr', 'n')}\" 0"
    cell.send(fate, b"SELECT 0", b"MULTI", b"INCR n", b"LPOP n", b"EXEC", script)
    wrong = b"-WRONGTYPE Operation against a key holding the wrong kind of value\r\n"
    assert cell.fail_over() == b"+OK\r\n+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n:1\r\n%b*2\r\n$3\r\ngot\r\n:3\r\n" % wrong
    assert cell.ask(cell.me, b"GET n") == b"$1\r\n3\r\n"


@pytest.mark.parametrize("fate", FATES)
def test_a_pop_loses_no_element(cell, fate):
    cell.ask(cell.me, b"RPUSH q a b")
    cell.send(fate, b"BLPOP q 0")
    assert cell.fail_over() == b"*2\r\n$1\r\nq\r\n$1\r\na\r\n"
    assert cell.ask(cell.me, b"LLEN q") == b":1\r\n"


@pytest.mark.parametrize("fate", FATES)
def test_a_pop_that_finds_nothing_goes_on_waiting(cell, fate):
    cell.send(fate, b"BLPOP q 0")
    assert cell.fail_over() == b""
    other = next(id for id in cell.replicas if id != cell.me)
    cell.ask(other, b"RPUSH q a")
    cell.until(lambda: cell.replies[cell.me] == b"*2\r\n$1\r\nq\r\n$1\r\na\r\n")


def test_a_pop_is_not_repeated_for_a_client_that_has_gone(cell):
    cell.feed_client(cell.me, b"BLPOP q 0")
    cell.run(10_000)
    cell.lose = {STREAM_DATA}
    cell.ask(cell.old, b"RPUSH q a")
    cell.run(100_000)
    cell.replicas[cell.me].end_client(CLIENT)
    assert cell.fail_over() == b"" and cell.is_closed()
    assert cell.ask(next(id for id in cell.replicas if id != cell.me), b"LLEN q") == b":1\r\n"


@pytest.mark.parametrize("fate", FATES)
def test_a_transaction_never_runs_without_its_tests(cell, fate):
    cell.ask(cell.me, b"WATCH k")
    cell.send(fate, b"MULTI", b"SET k 1", b"EXEC", b"EXISTS k")
    outcome = b"*-1\r\n:0\r\n" if fate in FATES[:2] else b"*1\r\n+OK\r\n:1\r\n"
    assert cell.fail_over() == b"+OK\r\n+QUEUED\r\n" + outcome


def test_a_refused_write_is_not_done_after_a_later_one(cell):
    cell.ask(cell.me, b"SET k old")
    cell.replicas[cell.old].limit_memory(1)
    cell.send("accepted", b"SET k new", b"DEL k")
    assert cell.fail_over() == NOT_DONE + b":1\r\n"
    assert cell.ask(cell.me, b"EXISTS k") == b":0\r\n"


@pytest.mark.parametrize("requests, known", [
    ((b"INCR n", b"PUBLISH news 1", b"INCR n"), b":1\r\n"),
    ((b"PUBLISH news 1",), b""),
    ((b"MULTI", b"GET n", b"PUBLISH news 1", b"EXEC"), b"+OK\r\n+QUEUED\r\n+QUEUED\r\n"),
    ((b"EVAL \"redis.call('incr', 'n'); return string.rep('x', %d)\" 0" % LOGGED_REPLY_BYTES_MAX,), b""),
])  # fmt: skip
def test_what_the_log_does_not_show_stays_unknown(core, requests, known):
    cell = Failover(core).begin()
    cell.send("applied", *requests)
    assert cell.fail_over().startswith(known + UNKNOWN) and cell.is_closed()


def test_nothing_follows_a_part_of_a_reply(core):
    cell = Failover(core).begin()
    cell.ask(cell.old, b"SETRANGE k 2000000 x")
    cell.feed_client(cell.me, b"GET k")
    cell.until(lambda: cell.replies[cell.me])
    reply = cell.fail_over()
    assert len(reply) < 2_000_000 and set(reply.removeprefix(b"$2000001\r\n")) == {0} and cell.is_closed()


def test_a_long_read_does_not_hold_up_the_log(core):
    cell = Failover(core).begin()
    cell.ask(cell.old, b"RPUSH q a")
    cell.ask(cell.old, b"SETRANGE k %d x" % OWN_REPLIES_BYTES_MAX)
    cell.send("accepted", b"BITCOUNT k", b"LINDEX q 0", b"DEL q")
    assert cell.fail_over() == NOT_DONE + b"$1\r\na\r\n:1\r\n"


def test_the_reads_before_a_mark_share_a_budget(core):
    cell = Failover(core).begin()
    cell.ask(cell.old, b"SETRANGE k %d x" % (1 << 20))
    cell.send("applied", *[b"BITCOUNT k"] * 20, b"INCR n")
    assert cell.fail_over() == b":4\r\n" * 16 + NOT_DONE * 4 + b":1\r\n"


def test_what_a_stopping_master_has_not_begun_goes_to_the_next_one(cell):
    cell.replicas[cell.old].refuse_requests()
    cell.replies[cell.me] = b""
    cell.wire.clear()
    cell.feed_client(cell.me, b"PUBLISH news 1", b"INCR n")
    cell.run(100_000)
    assert len(cell.sent(STREAM_DATA)) == 1
    assert cell.fail_over() == b":0\r\n:1\r\n"


def test_a_master_that_is_elected_again_does_not_run_an_old_stream(core):
    """Its origin takes the new epoch for the end of that stream."""
    cell = Failover(core, write_timeout_us=500_000)
    cell.own[1] = {"election_us": 1}
    cell.begin().slow[cell.me, cell.old] = 0
    cell.feed_client(cell.me, b"INCR n")
    cell.step()
    late = bytes(cell.under_way[cell.me, cell.old, 1])
    cell.replicas[cell.old].pretend_deposed()
    cell.until(lambda: cell.replies[cell.me])
    assert cell.replies[cell.me].startswith(b"-TRYAGAIN ") and cell.master() == cell.old
    cell.feed(cell.old, cell.me, 1, late)
    cell.run(10_000)
    assert cell.ask(cell.old, b"EXISTS n") == b":0\r\n"


def test_marks_of_an_earlier_process_are_not_taken_for_own_ones(core):
    cell = Failover(core).begin()
    cell.held = {cell.old, *cell.others(cell.old)}
    cell.feed_client(cell.me, b"INCRBY n 100")
    cell.run(5000)
    cell.stop(cell.me)
    cell.boot(cell.me)
    cell.held = {cell.old, *cell.others(cell.old)} - {cell.me}
    cell.until(lambda: cell.replicas[cell.me].status()["master"] == cell.old)
    cell.lose = {STREAM_DATA}
    cell.feed_client(cell.me, b"INCR n")
    cell.run(5000)
    cell.held, cell.replies[cell.me] = set(), b""
    cell.until(lambda: cell.get(cell.me, b"n") == b"100")
    assert cell.fail_over() == b":101\r\n"


def test_the_same_master_on_a_new_connection_decides_nothing(core):
    cell = Failover(core).begin()
    cell.send("never arrived", b"INCR n")
    cell.lose = set()
    for one, other in ((cell.me, cell.old), (cell.old, cell.me)):
        cell.replicas[one].open_peer(other, 1)
    cell.run(10_000)
    assert cell.replies[cell.me].startswith(UNKNOWN + b"the connection to the master broke")


@pytest.mark.parametrize("is_at_rival", [True, False])
def test_a_master_that_boosts_past_a_rival_leaves_no_request_waiting(core, is_at_rival):
    cell = Failover(core).begin()
    [rival] = set(cell.ids) - {cell.old, cell.me}
    number = (cell.replicas[cell.me].status()["promised"] >> 24) + 1 << 24 | rival << 16 | 1
    cell.lose, cell.cut = {STREAM_DATA}, {(cell.old, cell.me), (cell.me, cell.old)}
    cell.replies[cell.me] = b""
    cell.feed_client(cell.me, *[b"INCR n"] * (not is_at_rival))
    cell.run(LEASE_US * 3 // 2)
    for _ in range(2):  # the first one only gets a promise
        cell.replicas[cell.me].feed_peer(rival, 0, frame_encode(CELL_ID, HEARTBEAT, rival, 1, number, extra=LEASE_US))
        cell.run(2000)
    cell.feed_client(cell.me, *[b"INCR n"] * is_at_rival)
    cell.run(1000)
    cell.lose, cell.cut = set(), set()
    cell.until(lambda: cell.replies[cell.me], 4 * LEASE_US)
    assert cell.replies[cell.me].startswith(UNKNOWN) and cell.master() == cell.old


def test_without_a_next_master_the_outcome_stays_unknown(core):
    cell = Failover(core, write_timeout_us=1_000_000).begin()
    cell.send("never arrived", b"INCR n")
    for id in cell.others(cell.me):
        cell.stop(id)
    cell.run(1_000_000)
    assert cell.replies[cell.me] == b""
    cell.run(250_000)
    assert cell.replies[cell.me].startswith(UNKNOWN + b"no majority answered")


def test_a_run_of_writes_has_one_mark_and_nothing_is_kept_after_its_replies(core):
    cell = Failover(core).begin()
    replica = cell.replicas[cell.me]
    before = replica.status()["operations"]
    cell.wire.clear()
    cell.feed_client(cell.me, *[b"INCR n"] * 100)
    cell.run(100_000)
    [value] = [sent.frame.payload for sent in cell.sent(ACCEPT) if sent.receiver == cell.me]
    *_, last = op_places(value, VALUE_BYTES)
    assert (value_header(value).operations, op_code(value, last), op_count(value[last:])) == (100, OP_MARKS, 1)
    assert (replica.status()["operations"], replica.memory()["clients"]) == (before + 100, 0)
