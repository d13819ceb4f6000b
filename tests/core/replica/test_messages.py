"""A subscriber gets each confirmed message once and in order, or is closed, whatever happens to the master."""

import pytest
from tests.core.replica.test_transactions import FORWARD
from tests.kit.hand import BEAT_US, CELL_ID, CLIENT, LEASE_US, Cell

from fastpaxos_live.codec.frames import members_decode, members_encode
from fastpaxos_live.spec import pushes as spec
from fastpaxos_live.spec.formats import ACCEPT, CONFIRM, HEARTBEAT, LEARNER, PUBLISHED, STREAM_REPLIES, VOTER
from fastpaxos_live.spec.levels import LEVEL_MAX

CLOSED = "closed"
ZERO = b":0\r\n"


def script(text):
    return b"EVAL \"redis.call('publish', 'c', '%d'); return redis.call('incr', 'n')\" 0" % text


class Listening(Cell):
    """Each replica has subscribers. `got` has their messages."""

    def __init__(self, core, replicas=3, **more):
        super().__init__(core, replicas, redirect=FORWARD, **{"level_stored": LEVEL_MAX} | more)
        self.disks = {me: (100 + me, 1) for me in self.ids}
        self.got = {me: [] for me in self.ids}
        self.blocked = {}  # by sender and receiver: what waits on the channel of the messages
        self.old = self.ready().master()
        self.run(2 * BEAT_US)
        self.followers = [(self.old + n) % replicas + 1 for n in range(replicas - 1)]  # the first is the successor
        for me in self.ids:
            self.replicas[me].set_audience(None, True)

    def step(self, us=1000):
        super().step(us)
        for me, replica in self.replicas.items():
            for notice in replica.drain_notices():
                if notice.kind in (spec.NOTICE_MESSAGE, spec.NOTICE_LOST):
                    self.got[me].append(CLOSED if notice.kind == spec.NOTICE_LOST else int(notice.data))

    def passed(self, sender, receiver, channel, data):
        if channel and (sender, receiver) in self.blocked:
            self.blocked[sender, receiver] += data
            return b""
        return super().passed(sender, receiver, channel, data)

    def block(self, *receivers):
        self.blocked |= {(self.old, me): b"" for me in receivers}

    def unblock(self):
        while self.blocked:
            (sender, receiver), data = self.blocked.popitem()
            self.feed(receiver, sender, 1, data)
        self.run(10_000)

    def choose_voters(self, *followers):
        master = self.replicas[self.old]
        voters = self.old, *followers
        members = members_decode(master.members())
        members = [one._replace(out=VOTER if one.replica in voters else LEARNER) for one in members]
        assert not master.change_members(members_encode(CELL_ID, 0, members, LEVEL_MAX, True))
        self.run(2 * LEASE_US)

    def replace_master(self):
        """Wait for another master, and let it publish 9."""
        self.lose = set()
        self.until(lambda: set(self.serving()) - {self.old})
        [new] = set(self.serving()) - {self.old}
        assert self.ask(new, b"PUBLISH c 9") == ZERO
        self.run(2 * BEAT_US)

    def fail_over(self):
        self.stop(self.old)
        self.blocked.clear()
        self.replace_master()
        return [self.got[me] for me in self.followers]


@pytest.mark.parametrize("quorum_reads", [False, True])
@pytest.mark.parametrize("before", [[], [b"SET k 1"]], ids=["alone", "behind a write"])
def test_a_heartbeat_confirms_no_message(core, quorum_reads, before):
    cell = Listening(core, quorum_reads=quorum_reads)
    cell.block(*cell.followers)
    cell.feed_client(cell.old, *before, b"PUBLISH c 1")
    cell.run(4 * BEAT_US)
    assert ZERO not in cell.replies[cell.old]
    cell.unblock()
    assert cell.replies[cell.old] == b"+OK\r\n" * len(before) + ZERO


@pytest.mark.parametrize("quorum_reads", [False, True])
def test_a_pipeline_shares_one_round_trip_without_a_heartbeat(core, quorum_reads):
    cell = Listening(core, quorum_reads=quorum_reads)
    cell.lose = {HEARTBEAT}
    cell.feed_client(cell.old, *[b"PUBLISH c 1", b"EXISTS k"] * 50)
    cell.run(3000)
    assert cell.replies[cell.old] == ZERO * 100


@pytest.mark.parametrize("quorum_reads", [False, True])
def test_a_master_that_is_cut_off_confirms_nothing(core, quorum_reads):
    cell = Listening(core, quorum_reads=quorum_reads)
    cell.isolate(cell.old)
    assert cell.ask(cell.old, b"PUBLISH c 1").startswith(b"-UNKNOWN ")
    assert cell.fail_over() == [[9], [9]]


def test_a_cell_of_five_needs_two_receipts(core):
    cell = Listening(core, 5)
    cell.block(*cell.followers[1:])
    cell.feed_client(cell.old, b"PUBLISH c 1")
    cell.run(2 * BEAT_US)
    assert cell.replies[cell.old] == b""
    cell.feed(cell.followers[1], cell.old, 1, cell.blocked.pop((cell.old, cell.followers[1])))
    cell.until(lambda: cell.replies[cell.old] == ZERO, 5000)
    assert cell.fail_over() == [[1, 9], [1, 9], [CLOSED, 9], [CLOSED, 9]]


def test_a_cell_of_one_needs_none_and_closes_nobody_at_its_start(core):
    cell = Listening(core, 1)
    assert cell.ask(1, b"PUBLISH c 1") == ZERO
    cell.stop(1)
    cell.boot(1)
    cell.replicas[1].set_audience(None, True)
    assert cell.ask(1, b"PUBLISH c 2") == ZERO and cell.got[1] == [1, 2]


@pytest.mark.parametrize("missing", [0, 1], ids=["the successor", "another"])
def test_only_a_replica_that_lacks_a_confirmed_message_closes_its_subscribers(core, missing):
    cell = Listening(core)
    cell.block(cell.followers[missing])
    assert cell.ask(cell.old, b"PUBLISH c 1") == ZERO
    got = cell.fail_over()
    assert (got[missing], got[1 - missing]) == ([CLOSED, 9], [1, 9])


def test_a_follower_that_has_promised_another_master_confirms_nothing(core):
    cell = Listening(core, quorum_reads=True)
    cell.block(*cell.followers)
    cell.feed_client(cell.old, b"PUBLISH c 1")
    cell.step()
    old = cell.replicas.pop(cell.old)  # it hangs, and so does its clock
    now_us, late = cell.now_us, dict(cell.blocked)
    cell.replace_master()
    for me in cell.followers:
        cell.feed(me, cell.old, 1, late[cell.old, me])
        cell.replicas[me].turn(cell.now_us, cell.wall_ms(me))
        old.feed_peer(me, 1, cell.replicas[me].drain_peer(cell.old, 1))
    old.turn(now_us + 1000, cell.wall_ms(cell.old))
    assert old.glance().serving and old.drain_client(CLIENT) == b""
    cell.step()
    assert [cell.got[me] for me in cell.followers] == [[9], [9]]  # its late messages have closed nobody


@pytest.mark.parametrize("has_heard_again", [False, True])
def test_a_restarted_follower_has_forgotten_what_it_confirmed(core, has_heard_again):
    cell = Listening(core)
    witness, other = cell.followers
    cell.block(other)
    assert cell.ask(cell.old, b"PUBLISH c 1") == ZERO
    cell.stop(witness)
    if has_heard_again:
        cell.boot(witness)
        cell.run(BEAT_US)
    cell.stop(cell.old)
    if not has_heard_again:
        cell.boot(witness)
    cell.replace_master()
    assert cell.got[other] == [CLOSED, 9]


def test_an_earlier_master_cannot_remind_a_restarted_follower(core):
    cell = Listening(core)
    witness, other = cell.followers
    cell.block(witness)
    cell.ask(cell.old, b"PUBLISH c 1")
    first, late = cell.old, cell.blocked.pop((cell.old, witness))
    cell.replicas[first].hand_over(other)
    cell.old = cell.master(other)
    cell.run(2 * BEAT_US)
    cell.block(first)
    assert cell.ask(cell.old, b"PUBLISH c 2") == ZERO
    cell.stop(witness)
    cell.stop(cell.old)
    cell.boot(witness)
    cell.feed(witness, first, 1, late)
    cell.master()
    cell.run(2 * BEAT_US)
    assert cell.got[first] == [1, CLOSED]


def test_a_receipt_waits_until_its_promise_is_durable(core):
    cell = Listening(core, 5)
    successor, *others, late = cell.followers
    cell.held.add(late)
    cell.replicas[cell.old].hand_over(successor)
    cell.old = cell.master(successor)
    cell.block(*(set(cell.ids) - {successor, others[0], late}))
    cell.feed_client(successor, b"PUBLISH c 1")
    cell.run(2 * BEAT_US)
    assert cell.replies[successor] == b""
    cell.held.clear()
    cell.until(lambda: cell.replies[successor] == ZERO, 10_000)


def test_a_receipt_confirms_no_read_that_came_after_its_frame(core):
    cell = Listening(core, quorum_reads=True)
    cell.block(*cell.followers)
    cell.feed_client(cell.old, b"SET a 1", b"PUBLISH c 1")
    cell.step()
    cell.feed_client(cell.old, b"SET a 2")
    cell.step()
    cell.held = set(cell.followers)
    cell.feed_client(cell.old, b"GET a")  # it runs when the second write is applied
    cell.until(lambda: cell.sent(PUBLISHED, instance=1))
    cell.lose, cell.held = {HEARTBEAT, CONFIRM}, set()
    cell.run(5000)
    cell.unblock()
    assert cell.get(cell.old, b"a") == b"2" and cell.replies[cell.old] == b""


def test_a_restart_before_a_failover_closes_nobody(core):
    cell = Listening(core)
    restarted, other = cell.followers
    cell.stop(restarted)
    cell.boot(restarted)
    cell.run(BEAT_US)
    cell.fail_over()
    assert cell.got[other] == [9]


def test_new_voters_may_not_know_what_the_old_ones_confirmed(core):
    cell = Listening(core, 5)
    old, new = cell.followers[:2], cell.followers[2:]
    cell.choose_voters(*old)
    cell.block(*new)
    assert cell.ask(cell.old, b"PUBLISH c 1") == ZERO
    cell.choose_voters(*new)
    assert cell.fail_over()[2:] == [[CLOSED, 9], [CLOSED, 9]]


@pytest.mark.parametrize("is_rebuilding", [False, True])
def test_a_learner_confirms_nothing(core, is_rebuilding):
    cell = Listening(core)
    voter, learner = cell.followers
    if is_rebuilding:  # its id votes, but with another disk. An entry for the members makes it promise
        cell.stop(learner)
        cell.groups[learner], cell.disks[learner] = [], (999, 0)
        cell.boot(learner)
        cell.replicas[learner].set_audience(None, True)
    cell.choose_voters(*cell.followers[: 1 + is_rebuilding])
    cell.got[learner].clear()
    cell.block(voter)
    cell.feed_client(cell.old, b"PUBLISH c 1")
    cell.run(2 * BEAT_US)
    assert cell.replies[cell.old] == b"" and cell.got[learner] == [1]


def test_messages_are_confirmed_through_boosts(core):
    cell = Listening(core, boost_us=20_000)
    before = cell.replicas[cell.old].glance().promised
    for number in range(40):
        cell.ask(cell.old, b"SET k 1")
        cell.replies[cell.old] = b""
        cell.feed_client(cell.old, b"PUBLISH c %d" % number)
        cell.until(lambda: cell.replies[cell.old] == ZERO, 15_000)
    assert cell.replicas[cell.old].glance().promised > before


def test_a_hand_over_waits_for_the_messages_to_a_slow_follower(core):
    cell = Listening(core)
    successor, slow = cell.followers
    cell.replicas[cell.old].hand_over(successor)
    cell.feed_client(successor, b"PUBLISH c 1")
    cell.step()  # the pause is on its way, and the message will follow it
    cell.block(slow)
    cell.run(BEAT_US)
    cell.unblock()
    cell.replace_master()
    assert [*cell.got.values()] == [[1, 9]] * 3


@pytest.mark.parametrize("where", [0, 1], ids=["at the successor", "at a follower"])
@pytest.mark.parametrize("lost", [{ACCEPT}, {HEARTBEAT, PUBLISHED}, {HEARTBEAT}, {PUBLISHED}, set()], ids=str)
@pytest.mark.parametrize("is_script", [True, False])
def test_a_logged_message_arrives_once_and_its_request_is_answered(core, where, lost, is_script):
    cell = Listening(core)
    me = cell.followers[where]
    for replica in cell.replicas.values():
        replica.set_audience(lambda channel, flags: (7, 0), True)
    cell.lose = lost | {STREAM_REPLIES}
    requests = [script(1), script(2)] if is_script else [b"MULTI", b"INCR n", b"PUBLISH c 1", b"PUBLISH c 2", b"EXEC"]
    cell.feed_client(me, *requests)
    cell.run(2 * BEAT_US)
    cell.stop(cell.old)
    cell.lose = set()
    cell.master()
    cell.run(2 * BEAT_US)
    assert cell.replies[me].endswith(b":1\r\n:2\r\n" if is_script else b"*3\r\n:1\r\n:7\r\n:7\r\n")
    assert [cell.got[id] for id in cell.followers] == [[1, 2], [1, 2]]


def test_the_next_master_does_not_overtake_a_logged_message(core):
    cell = Listening(core, 5)
    slow = cell.followers[-1]
    cell.cut.add((cell.old, slow))
    assert cell.ask(cell.old, script(1)) == b":1\r\n"
    cell.stop(cell.old)
    new = cell.master()
    cell.slow[new, slow] = 0  # but the messages pass
    cell.blocked[new, slow] = b""
    cell.under_way.clear()
    assert cell.ask(new, b"PUBLISH c 2") == ZERO
    cell.unblock()
    cell.slow[new, slow] = 1 << 30
    cell.run(2 * LEASE_US)
    assert cell.got[slow] == [1, 2]


def test_an_entry_whose_messages_came_in_part_closes_the_subscribers(core):
    cell = Listening(core)
    me = cell.followers[0]
    cell.block(me)
    text = b"i .. string.rep(' ', %d)" % spec.MESSAGES_BYTES
    cell.ask(cell.old, b"EVAL \"for i = 1, 2 do redis.call('publish', 'c', %b) end\" 0" % text)
    cell.feed(me, cell.old, 1, cell.blocked[cell.old, me][: spec.MESSAGES_BYTES + 1000])
    assert cell.fail_over() == [[1, CLOSED, 9], [1, 2, 9]]


@pytest.mark.long
def test_the_logged_messages_that_wait_for_their_frames_have_a_bound(core):
    cell = Listening(core)
    cell.lose = {PUBLISHED}
    for _ in range(spec.HELD_BYTES_MAX >> 20):
        cell.ask(cell.old, b"EVAL \"return redis.call('publish', 'c', '1' .. string.rep(' ', 2^20))\" 0")
    assert cell.fail_over() == [[CLOSED, 9]] * 2


def test_a_message_whose_request_has_timed_out_is_sent_when_its_entry_is_chosen(core):
    cell = Listening(core, write_timeout_us=100_000)
    cell.held = set(cell.followers)
    assert cell.ask(cell.old, script(1)).startswith(b"-UNKNOWN ")
    cell.held = set()
    cell.run(2 * BEAT_US)
    assert [*cell.got.values()] == [[1]] * 3


def test_a_deposed_master_delivers_the_messages_of_its_last_entries(core):
    cell = Listening(core)
    cell.cut = {(me, cell.old) for me in cell.followers}
    cell.feed_client(cell.old, script(1), b"PUBLISH c 2")
    cell.replace_master()
    cell.cut = set()
    cell.run(2 * LEASE_US)
    assert cell.got[cell.old][0] == 1 and [cell.got[me] for me in cell.followers] == [[1, 9], [1, 9]]
    assert cell.replies[cell.old].startswith(b":1\r\n-TRYAGAIN ") and 2 not in cell.got[cell.old]


def test_a_follower_whose_promise_is_not_on_disk_holds_up_no_hand_over(core):
    cell = Listening(core, boost_us=2 * LEASE_US)
    successor, stalled = cell.followers
    cell.held, number = {stalled}, cell.replicas[cell.old].status()["sequence_number"]
    cell.until(lambda: cell.replicas[cell.old].status()["sequence_number"] > number)
    cell.run(2 * BEAT_US)
    assert cell.ask(cell.old, b"PUBLISH c 1") == ZERO
    cell.replicas[cell.old].hand_over(successor)
    cell.until(lambda: cell.serving() == [successor], BEAT_US)


def test_publish_waits_for_no_write_on_the_disks_of_the_followers(core):
    cell = Listening(core)
    cell.held = set(cell.followers)
    cell.replicas[cell.old].open_client(CLIENT + 1)
    cell.replicas[cell.old].feed_client(CLIENT + 1, b"SET a 1\r\n")
    cell.run(5000)
    cell.feed_client(cell.old, b"PUBLISH c 1")
    cell.until(lambda: cell.replies[cell.old] == ZERO, 10_000)
