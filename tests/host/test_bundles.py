"""Values that share entries, their epochs, and barriers: the production session in hand-driven cells."""

from itertools import count
from random import Random

import pytest
from tests.kit.hand import BEAT_US
from tests.kit.logs import Logs

from fastpaxos_live.codec.frames import value_header
from fastpaxos_live.disk.progress import BUNDLE
from fastpaxos_live.embed import Ended, Fenced, Skipped
from fastpaxos_live.embed._values import BUNDLE_BYTES_MAX, BUNDLE_VALUES_MAX, VALUE_COST
from fastpaxos_live.embed.messages import HEAD
from fastpaxos_live.spec.formats import ACCEPT, ACK, CONFIRMED, HEARTBEAT, OPERATIONS, STREAM_DATA
from fastpaxos_live.spec.levels import LEVEL_BUNDLES, LEVEL_MAX
from fastpaxos_live.spec.limits import VALUE_BYTES_MAX


@pytest.fixture(params=["cython", "python"])
def core(request):
    return request.param


def led(core, replicas=3, **more):
    cell = Logs(core, replicas, **more).ready()
    cell.until(lambda: all(cell.reign(me).master for me in cell.ids))
    return cell, cell.master(), *cell.others(cell.master())


def entries(cell):
    accepts = {sent.frame.instance: sent.frame.payload for sent in cell.sent(ACCEPT)}
    return [value for value in accepts.values() if value_header(value).kind == OPERATIONS]


def values_of(cell, me):
    return [value for _, value in cell.seen[me]]


def agree(cell, count):
    cell.until(lambda: all(len(cell.seen[me]) == count for me in cell.replicas))
    assert len({tuple(cell.seen[me]) for me in cell.replicas}) == 1


@pytest.mark.parametrize("place", ["master", "follower"])
def test_waiting_values_share_entries_and_have_their_own_numbers(core, place):
    cell, *_ = led(core)
    values = [b"", *(b"%d" % number for number in range(2 * BUNDLE_VALUES_MAX))]
    me = cell.place(place)
    results = [cell.submit(me, value) for value in values]
    agree(cell, len(values))
    assert len(entries(cell)) == 3
    assert cell.seen[1] == [(result.result(0), value) for result, value in zip(results, values, strict=True)]
    numbers = [number for number, _ in cell.seen[1]]
    assert numbers == list(range(numbers[0], numbers[0] + len(values)))
    before = cell.seen[2]
    cell.stop(2)
    cell.boot(2)
    cell.until(lambda: cell.seen[2] == before)


def test_a_bundle_has_a_bounded_size_and_the_longest_value_may_have_an_epoch(core):
    cell, _, follower, _ = led(core)
    for _ in range(7):
        cell.submit(follower, bytes(BUNDLE_BYTES_MAX // 4))
    longest = cell.execute(follower, bytes(VALUE_BYTES_MAX), cell.reign(follower).epoch)
    agree(cell, 8)
    assert longest.result(0) == 8 and [len(entry) // (BUNDLE_BYTES_MAX // 4) for entry in entries(cell)][:3] == [
        3,
        3,
        1,
    ]


def test_a_future_ends_between_its_value_and_the_next_one(core):
    cell, master, *_ = led(core)
    states = []
    for number in range(5):
        cell.execute(master, b"%d" % number).add_done_callback(
            lambda result: states.append((result.result(), len(cell.seen[master])))
        )
    agree(cell, 5)
    assert states == [(number, number) for number in range(1, 6)]


def test_a_value_can_be_cancelled_until_it_is_in_an_entry(core):
    cell = Logs(core)
    cell.boot(1)
    results = [cell.submit(1, b"%d" % number) for number in range(3)]
    cell.run(100_000)
    assert results[1].cancel()
    cell.boot(2), cell.boot(3)
    cell.until(results[0].running)
    assert not results[2].cancel()
    agree(cell, 2)
    assert values_of(cell, 3) == [b"0", b"2"]


def test_only_values_of_the_present_epoch_are_applied(core):
    cell, old, *others = led(core)
    first = cell.reign(old).epoch
    cell.until(cell.execute(old, b"in time", first).done)
    cell.isolate(old)
    late = [cell.execute(old, b"late", first), cell.execute(old, b"any epoch"), cell.execute(old, b"late", first)]
    cell.until(lambda: cell.reign(others[0]).epoch > first)
    cell.reconnect()
    agree(cell, 2)
    cell.until(late[2].done)
    assert [type(result.exception(0)) for result in late] == [Fenced, type(None), Fenced]
    assert values_of(cell, old) == [b"in time", b"any epoch"]
    assert [reign.master for reign in cell.programs[old].reigns] == [old, 0, cell.master()]


@pytest.mark.parametrize("own", [False, True])
def test_a_snapshot_within_an_entry_brings_the_values_after_it(core, own):
    """The member that gets it has submitted the bundle that is cut, or only one before it."""
    cell, master, me, other = led(core)
    taken, program = [], cell.programs[other]
    program.on_value = lambda _, value: value == b"cut" and taken.append(program.snapshot())
    cell.cut |= {(master, me), (other, me)}
    epoch = cell.reign(me).epoch
    skipped = [cell.submit(me, b"one"), cell.execute(me, b"two"), cell.execute(me, b"dropped", epoch + 9)]
    cell.until(lambda: len(cell.seen[other]) == 2)
    submitter = me if own else master
    cut = cell.execute(submitter, b"cut")
    after = [cell.execute(submitter, b"after", epoch), cell.execute(submitter, b"dropped", epoch + 9)]
    cell.until(lambda: len(cell.seen[other]) == 4)
    ((moment, data),) = taken
    assert moment.number == cell.seen[other][2][0]
    cell.cut.clear()
    cell.install(me, (moment, data))
    cell.submit(me, b"last")
    agree(cell, 5)
    assert skipped[0].result(0) == moment.number
    assert [type(result.exception(0)) for result in skipped[1:]] == [Skipped, Skipped]
    assert isinstance(cut.exception(0), Skipped) if own else cut.result(0) == 3
    assert after[0].result(0) == 4 and isinstance(after[1].exception(0), Fenced)


def test_a_slow_program_keeps_its_master_and_takes_no_more_than_it_applies(core, monkeypatch):
    monkeypatch.setattr("fastpaxos_live.embed.program.BACKLOG_BYTES_MAX", 100 * VALUE_COST)
    cell, master, slow, _ = led(core)
    for me in master, slow:
        cell.programs[me].slice_ns = 0  # one value in each turn
    reigns, most = {me: cell.reign(me) for me in cell.ids}, 0
    for number in range(3000):
        cell.submit(number % 2 + 1, b"%d" % number)
    cell.until(lambda: len(cell.seen[master]) == 3000)
    cell.programs[master].slice_ns = 1 << 60
    cell.until(lambda: len(cell.seen[slow]) == 3000)
    before = cell.programs[slow].backlog.applied
    for number in range(2000):
        cell.submit(master, b"more %d" % number), cell.submit(master, b"again %d" % number)
        cell.step()
        if cell.programs[slow].backlog.applied > before:
            most = max(most, cell.programs[slow].session.delivery.head - cell.programs[slow].backlog.applied)
    agree(cell, 7000)
    assert reigns == {me: cell.reign(me) for me in cell.ids}
    assert 90 < most / 2 < 1000 < cell.replicas[master].chosen()  # two values in each entry


@pytest.mark.parametrize("replicas", [1, 3, 5])
def test_a_barrier_needs_no_disk_and_no_entry(core, replicas):
    cell, master, *_ = led(core, replicas)
    cell.submit(master, b"value")
    agree(cell, 1)
    cell.held, highest = set(cell.ids), cell.replicas[master].highest()
    results = [cell.barrier(me) for me in cell.ids for _ in range(3)]
    cell.run(6000)
    assert {result.result(0) for result in results} == {cell.out[b"value"]}
    assert cell.replicas[master].highest() == highest


@pytest.mark.parametrize("place", [0, 1], ids=["master", "follower"])
def test_no_barrier_ends_beside_a_master_whose_clock_stood_still(core, place):
    cell, master, follower, *others = led(core, 5)
    frozen = {me: cell.replicas.pop(me) for me in (master, follower)}
    stopped_us = cell.now_us
    cell.submit(others[0], b"newer")
    cell.until(lambda: b"newer" in cell.out)
    running, cell.replicas, resumed_us, cell.now_us = cell.replicas, frozen, cell.now_us, stopped_us
    me = [master, follower][place]
    barrier = cell.barrier(me)
    cell.run(200_000)
    assert not barrier.done() and cell.reign(me).master == master
    cell.replicas, cell.now_us = running | frozen, resumed_us
    cell.reconnect()
    cell.until(barrier.done)
    assert barrier.result(0) >= cell.out[b"newer"] and values_of(cell, me) == [b"newer"]


def test_a_follower_waits_for_no_periodic_heartbeat(core):
    cell, master, follower, _ = led(core)
    for number in range(5):
        cell.until(cell.submit(follower, b"%d" % number).done, BEAT_US // 5)
        cell.until(cell.submit(master, b"own %d" % number).done)
        cell.until(cell.barrier(follower).done, BEAT_US // 5)
    cell.wire.clear()
    for number in range(10):
        cell.until(cell.submit(master, b"lone %d" % number).done)
    assert len(cell.sent(HEARTBEAT)) <= 2


def test_a_late_answer_ends_no_later_barrier(core):
    cell, master, follower, _ = led(core)
    cell.until(cell.barrier(follower).done)
    (answer,) = (sent.frame.payload for sent in cell.sent(STREAM_DATA) if sent.sender == master)
    cell.lose = {CONFIRMED, HEARTBEAT}
    later = cell.barrier(follower)
    cell.step()
    assert cell.replicas[master].send(follower, answer)
    cell.run(10_000)
    assert not later.done()


def test_the_values_of_an_old_log_keep_their_instances(core):
    cell, _, follower, _ = led(core, level_max=LEVEL_BUNDLES - 1)
    for number in range(6):
        cell.submit(follower, b"old %d" % number)
        agree(cell, number + 1)  # that level had no bundles
    assert len(entries(cell)) == 6
    before = cell.seen[1]
    cell.more["level_max"] = LEVEL_MAX
    for me in cell.ids:
        cell.stop(me)
    cell.start()
    barrier = cell.barrier(follower)
    cell.until(barrier.done)
    assert barrier.result(0) >= before[-1][0]
    for number in range(5):
        cell.submit(follower, b"new %d" % number)
    agree(cell, 11)
    assert cell.seen[1][:6] == before and cell.seen[1] == sorted(cell.seen[1]) and len(entries(cell)) == 7


def test_a_bundle_that_no_member_writes_harms_nobody(core):
    cell, master, follower, _ = led(core)
    epoch, random = cell.programs[master].session.delivery.progress.epoch, Random(1)
    heads = b"", b"\1\0\0\0", b"\2\0\0\0\0\0\0\0", b"\1\0\0\0\0\0\0\x40", b"\1\0\0\0\xff\xff\xff\xff"
    for ticket in range(1, 60):
        body = random.choice(heads) + random.randbytes(random.randrange(4))
        assert cell.replicas[follower].member.send(master, HEAD.pack(epoch, 99, ticket | BUNDLE) + body)
    cell.run(10_000)
    cell.submit(follower, b"last")
    cell.until(lambda: all(b"last" in values_of(cell, me) for me in cell.ids))
    assert cell.seen[1] == cell.seen[2] == cell.seen[3]


def test_the_end_of_a_session_ends_all_its_futures(core):
    cell, master, me, _ = led(core)
    cell.programs[me].slice_ns = 0
    results = [cell.submit(me, b"%d" % number) for number in range(5)]
    cell.until(results[0].done)
    cell.lose = {ACK}
    results += [cell.submit(me, b"never chosen"), cell.barrier(me)]
    cell.step()
    results += [cell.submit(me, b"waits"), cell.barrier(me)]
    cell.programs[me].session.close()
    assert all(isinstance(result.exception(0), Ended) for result in [*results[2:], cell.barrier(me)])
    assert cell.programs[me].reigns[-2:] == [(master, cell.reign(master).epoch), (0, cell.reign(master).epoch)]


class Chaos:
    """Members submit, fence and read, while they are killed, cut off, paused, and given each other's snapshots."""

    def __init__(self, core, seed):
        self.random = Random(seed)
        self.cell = Logs(core, self.random.choice((3, 3, 5)), boost_us=1_500_000)
        self.cell.options["is_batched"] = seed % 3 == 2
        self.cell.start()
        self.names = count()
        self.numbers = {}  # of each value that any program has got
        self.reached = 0  # the highest of them
        self.sent = {}  # by member and run: value, epoch, future
        self.barriers, self.stale, self.taken, self.paused, self.watched = [], [], [], {}, []

    def watch(self):
        for program in self.cell.programs.values():
            if program not in self.watched:
                self.watched.append(program)
                program.on_value = lambda number, value, program=program: self.applied(program, number, value)
                program.slice_ns = self.random.choice((0, 1 << 60))

    def applied(self, program, number, value):
        assert self.numbers.setdefault(value, number) == number
        self.reached = max(self.reached, number)
        if self.random.random() < 0.05 and number == program.backlog.moment().number:  # not within a batch
            self.taken.append(program.snapshot())

    def request(self, me):
        cell, random = self.cell, self.random
        for _ in range(random.choice((1, 1, 4, 9))):
            value, epoch = b"%d" % next(self.names), random.choice((None, None, cell.reign(me).epoch))
            self.sent.setdefault((me, cell.runs[me]), []).append((value, epoch, cell.execute(me, value, epoch)))
        program, needed = cell.programs[me], self.reached

        def check(result):
            if not result.result() >= (program.seen or [(0,)])[-1][0] >= needed:
                self.stale.append(result)

        self.barriers.append((program, barrier := cell.barrier(me)))
        barrier.add_done_callback(check)

    def fault(self):
        cell, what, me = self.cell, self.random.random(), self.random.choice(list(self.cell.replicas))
        is_whole = len(cell.replicas) == len(cell.ids)
        if what < 0.02 and is_whole:
            cell.stop(me)
        elif what < 0.04 and is_whole:
            me = cell.reign(me).master or me
            self.paused[me] = cell.replicas.pop(me)
        elif what < 0.05:
            cell.isolate(cell.reign(me).master or me)
        elif what < 0.09:
            self.mend()
        elif what < 0.13 and is_whole and self.taken and not cell.cut:
            moment, _ = snapshot = max(self.taken, key=lambda one: one[0].number)
            lagging = [me for me in cell.ids if cell.replicas[me].highest() < moment.handle.instance]
            if lagging:  # it has accepted nothing that the snapshot lacks, so it only forgets a promise
                cell.install(lagging[0], snapshot)

    def mend(self):
        self.cell.replicas |= self.paused
        self.paused.clear()
        for gone in self.cell.ids - self.cell.replicas.keys():
            self.cell.boot(gone)
        self.cell.reconnect()
        self.watch()


@pytest.mark.long(but=3)
@pytest.mark.parametrize("seed", range(30))
def test_values_and_barriers_are_linearizable_whatever_happens(core, seed):
    chaos = Chaos(core, seed)
    cell, random = chaos.cell, chaos.random
    chaos.watch()
    for _ in range(300):
        chaos.request(random.choice(list(cell.replicas)))
        cell.run(random.choice((1, 1, 3, 20, 100)) * 1000)
        chaos.fault()
    chaos.mend()
    living = [one for (me, run), each in chaos.sent.items() if run == cell.runs[me] for one in each]
    waited = [result for *_, result in living] + [one for by, one in chaos.barriers if by in cell.programs.values()]
    cell.until(lambda: all(result.done() for result in waited), 30_000_000)
    last = [cell.barrier(me) for me in cell.ids]
    cell.until(lambda: all(result.done() for result in last))
    agree(cell, len(cell.seen[1]))
    seen, values = cell.seen[1], values_of(cell, 1)
    assert not chaos.stale and seen == sorted(seen) and len({*dict(seen)}) == len({*values}) == len(seen)
    assert {value: number for number, value in seen} == chaos.numbers
    for value, epoch, result in living:
        if result.exception() is None:
            assert values[result.result() - 1] == value
        elif not isinstance(result.exception(), Skipped) or epoch is None:
            assert (type(result.exception()), value in values) in ((Fenced, False), (Skipped, True))
    for each in chaos.sent.values():
        places = [chaos.numbers[value] for value, *_ in each if value in chaos.numbers]
        plain = [value in chaos.numbers for value, epoch, _ in each if epoch is None]
        assert places == sorted(places) and plain == sorted(plain, reverse=True)
    fenced = {value: epoch for each in chaos.sent.values() for value, epoch, _ in each}
    epochs = [fenced[value] for value in values if fenced[value] is not None]
    assert epochs == sorted(epochs)
    for program in chaos.watched:
        assert [reign.epoch for reign in program.reigns] == sorted(reign.epoch for reign in program.reigns)
    own = [reign for one in chaos.watched for reign in set(one.reigns) if reign.master == one.session.me]
    masters = {reign.epoch: reign.master for reign in own}
    known = {reign for one in chaos.watched for reign in one.reigns if reign.master and reign.epoch in masters}
    assert len(masters) == len(own) and all(masters[reign.epoch] == reign.master for reign in known)
