"""Entries in flight: evenly paced, fewer while scripts come, and never sent again in a storm."""

from collections import deque
from statistics import median

import pytest
from tests.kit.hand import Cell

from fastpaxos_live.spec.formats import ACCEPT, NACK
from fastpaxos_live.spec.limits import PACE_US_MIN, PACED_ENTRIES, PACED_IN_SYNC, SCRIPTS_PACE_US, WINDOW_MAX
from fastpaxos_live.testing import request

STEP_US = 200


class Delayed(Cell):
    """A cell whose links take some time; `delays` has it for each way, by the replica at either end."""

    def __init__(self, core, **more):
        super().__init__(core, **more)
        self.delays = dict.fromkeys(self.ids, 0)
        self.flying = {}  # by sender, receiver and channel: time of arrival, and bytes
        self.answers = deque()

    def passed(self, sender, receiver, channel, data):
        line = self.flying.setdefault((sender, receiver, channel), deque())
        if data:
            line.append((self.now_us + max(self.delays[sender], self.delays[receiver]), data))
        arrived = b""
        while line and line[0][0] <= self.now_us:
            arrived += line.popleft()[1]
        return arrived

    def carry(self, me):
        for other in self.others(me):
            for channel in (0, 1):
                if arrived := self.passed(other, me, channel, b""):
                    self.feed(me, other, channel, arrived)
        super().carry(me)

    def hear(self, me, client, data):
        self.answers += [self.now_us] * data.count(b"+OK")

    def write(self, master, count):
        """Send a SET in each step; return the time that each took."""
        sent = []
        self.wire.clear()
        for _ in range(count):
            sent.append(self.now_us)
            self.feed_client(master, b"SET k v")
            self.step(STEP_US)
        while len(self.answers) < count:
            self.step(STEP_US)
        return [self.answers.popleft() - at for at in sent]


def delayed(core, round_trip_us, **more):
    cell = Delayed(core, **more)
    cell.delays = dict.fromkeys(cell.ids, round_trip_us // 2)
    master = cell.ready().master()
    for _ in range(600):  # two heartbeats, with steps that are short enough to measure them
        cell.step(STEP_US)
    return cell, master


@pytest.mark.parametrize(("window", "round_trips"), [(0, (1, 1.2)), (1, (1.4, 2))])
def test_over_a_distance_a_write_waits_for_one_round_trip(core, window, round_trips):
    cell, master = delayed(core, 20_000, window=window)
    took = cell.write(master, 300)
    assert round_trips[0] <= median(took) / 20_000 <= round_trips[1]
    assert len({sent.frame.instance for sent in cell.sent(ACCEPT)}) <= PACED_ENTRIES * 300 * STEP_US / 20_000 + 2


def test_a_near_majority_takes_entries_at_the_shortest_interval(core):
    cell, master = delayed(core, 0, window=0)
    near, far = cell.others(master)
    cell.delays[far] = 10_000
    cell.held = {near}
    before = cell.replicas[master].highest()
    for _ in range(20):
        cell.feed_client(master, b"SET k v")
        cell.step(STEP_US)
    assert cell.replicas[master].highest() == before + 20 * STEP_US // PACE_US_MIN


def test_a_paced_batch_needs_no_other_event_to_leave(core):
    cell, master = delayed(core, 20_000, window=0)
    for _ in range(2):
        cell.feed_client(master, b"SET k v")
        cell.step(STEP_US)
    assert 0 < cell.replicas[master].wakeup() - cell.now_us <= 20_400 // PACED_ENTRIES


def test_a_gap_is_filled_once_however_often_it_is_reported(core):
    cell = Delayed(core)
    master = cell.start().master()
    far = cell.others(master)[0]
    cell.delays[far] = 100_000
    cell.run(500_000)
    cell.cut = {(master, far)}
    cell.write(master, 1)
    cell.cut = set()
    cell.wire.clear()
    for _ in range(50):
        cell.feed_client(master, b"SET k v")
        cell.run(10_000)
    copies = [sent.frame.instance for sent in cell.sent(ACCEPT) if sent.receiver == far]
    assert len(cell.sent(NACK)) > 5 and max(map(copies.count, copies)) == 2
    cell.settle()


class SlowDisks(Delayed):
    """Each disk finishes its write after every `SYNC_STEPS` steps."""

    SYNC_STEPS = 40
    steps = 0  # since the disks became slow; 0: they are not

    def step(self, *arguments):
        self.steps += bool(self.steps)
        self.held = set(self.ids) if self.steps % self.SYNC_STEPS else set()
        super().step(*arguments)


def entries_of(cell, master, count):
    """Return how many entries that many SETs take, one in each step."""
    before = cell.replicas[master].highest()
    cell.write(master, count)
    return cell.replicas[master].highest() - before


def test_entries_leave_during_a_sync_unless_a_script_has_just_waited(core):
    cell = SlowDisks(core, window=0)
    cell.delays = dict.fromkeys(cell.ids, 2000)
    master = cell.ready().master()
    for _ in range(600):
        cell.step(STEP_US)
    cell.steps = 1
    entries_of(cell, master, 400)  # the master learns how long a sync takes
    assert 5 * 10 <= entries_of(cell, master, 10 * SlowDisks.SYNC_STEPS) <= (PACED_IN_SYNC + 2) * 10
    cell.feed_client(master, b"SET k v")
    cell.step(STEP_US)
    cell.feed_client(master, request(b"EVAL", b"return redis.call('set', 'k', 'w')", b"0"))
    for _ in range(4 * SlowDisks.SYNC_STEPS):
        cell.step(STEP_US)
    assert len(cell.answers) == 2
    cell.answers.clear()
    assert entries_of(cell, master, 10 * SlowDisks.SYNC_STEPS) <= 15
    cell.steps = 0
    cell.run(SCRIPTS_PACE_US)
    cell.steps = 1
    assert entries_of(cell, master, 10 * SlowDisks.SYNC_STEPS) >= 5 * 10


@pytest.mark.parametrize(("window", "flying"), [(0, WINDOW_MAX), (2, 2)])
def test_a_full_batch_leaves_at_once_unless_the_window_is_fixed(core, window, flying):
    cell, master = delayed(core, 0, window=window)
    cell.replicas[master].limit_batches(1 << 20, window, 1)
    cell.held = set(cell.ids)
    before = cell.replicas[master].highest()
    for _ in range(WINDOW_MAX + 10):
        cell.feed_client(master, b"SET k v")
        cell.step(STEP_US)
    assert cell.replicas[master].highest() == before + flying


@pytest.mark.long(but=1)
def test_a_burst_of_large_writes_does_not_depose_the_master_of_a_thin_link(core):
    cell = Cell(core, window=0)
    master = cell.ready().master()
    for _ in range(600):
        cell.step(STEP_US)
    epoch, count = cell.replicas[master].status()["epoch"], 24
    cell.slow = {(master, other): 50_000 for other in cell.others(master)}  # 5 MB/s
    cell.replies[master] = b""
    cell.feed_client(master, request(b"SET", b"k", bytes(500_000)) * count)
    for _ in range(300):
        cell.step(10_000)
    assert (cell.replies[master], cell.replicas[master].status()["epoch"]) == (b"+OK\r\n" * count, epoch)
