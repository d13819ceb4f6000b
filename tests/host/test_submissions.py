"""A log of arbitrary values: each submitted value is in it once, and all members see the same log."""

from random import Random

import pytest
from tests.kit.hand import CELL_ID, config
from tests.kit.logs import Logs

from fastpaxos_live.codec.frames import frame_encode, value_encode, value_header
from fastpaxos_live.disk.progress import TICKETS_MAX, Progress
from fastpaxos_live.embed import Busy
from fastpaxos_live.embed._values import ENTRY_BYTES_MAX
from fastpaxos_live.spec.formats import ACCEPT, ACK, NACK, NOOP, OPERATIONS
from fastpaxos_live.spec.limits import FRAME_BYTES_MAX, VALUE_BYTES_MAX


@pytest.fixture(params=["cython", "python"])
def core(request: pytest.FixtureRequest) -> str:
    return request.param


def test_values_come_out_everywhere_in_the_same_order(core: str) -> None:
    cell = Logs(core).start()
    values = [b"%d at %d" % (number, me) for number in range(20) for me in cell.ids]
    for number, value in enumerate(values):
        cell.submit(number % 3 + 1, value)
    cell.until(lambda: all(len(seen) == len(values) for seen in cell.seen.values()))
    assert cell.seen[1] == cell.seen[2] == cell.seen[3]
    assert {value: instance for instance, value in cell.seen[1]} == cell.out
    assert sorted(cell.out) == sorted(values)
    for me in cell.ids:  # the values that one member submits keep their order
        own = [value for _, value in cell.seen[1] if value in values[me - 1 :: 3]]
        assert own == values[me - 1 :: 3]


def test_a_value_that_reaches_a_master_before_it_serves_is_kept(core: str) -> None:
    cell = Logs(core).start()
    for me in cell.ids:
        cell.submit(me, b"%d" % me)
    cell.until(lambda: any(one.chosen() for one in cell.replicas.values()))
    cell.lose = {ACK}  # the epoch has begun, and the entry that raises the level is not chosen
    cell.run(200_000)
    assert not any(one.status()["serving"] for one in cell.replicas.values())
    cell.lose = set()
    cell.until(lambda: len(cell.out) == len(cell.ids))


def test_a_log_is_replayed_to_who_starts_again(core: str) -> None:
    cell = Logs(core).start()
    for number in range(5):
        cell.submit(2, b"%d" % number)
    cell.until(lambda: len(cell.out) == 5 and cell.seen[1] == cell.seen[2] == cell.seen[3])
    before = cell.seen[1]
    cell.stop(1)
    cell.boot(1)
    cell.until(lambda: cell.seen[1] == before)


@pytest.mark.long(but=2)
@pytest.mark.parametrize("seed", range(6))
def test_each_value_is_there_once_whatever_happens(core: str, seed: int) -> None:
    """Members are killed and cut off while all submit; a killed member never learns the outcome of its last values."""
    random = Random(seed)
    cell = Logs(core, boost_us=1_500_000).start()
    sessions: dict[tuple[int, int], list[bytes]] = {}
    for number in range(400):
        me = random.choice(list(cell.replicas))
        value = b"%d" % number
        cell.submit(me, value)
        sessions.setdefault((me, cell.runs[me]), []).append(value)
        cell.run(random.choice((1, 3, 20)) * 1000)
        what = random.random()
        if what < 0.02 and len(cell.replicas) == 3:
            cell.stop(random.choice(list(cell.ids)))
        elif what < 0.04:
            for gone in cell.ids - cell.replicas.keys():
                cell.boot(gone)
        elif what < 0.05:
            cell.isolate(random.choice(list(cell.ids)))
        elif what < 0.08:
            cell.reconnect()
    cell.cut.clear()
    for gone in cell.ids - cell.replicas.keys():
        cell.boot(gone)
    cell.reconnect()
    living = {value for (me, session), values in sessions.items() if session == cell.runs[me] for value in values}
    cell.until(lambda: living <= cell.out.keys() and cell.seen[1] == cell.seen[2] == cell.seen[3], 30_000_000)
    seen = [value for _, value in cell.seen[1]]
    assert len(seen) == len(set(seen))
    assert cell.out.items() <= {value: instance for instance, value in cell.seen[1]}.items()
    for values in sessions.values():  # the chosen values of each session are its first ones, in order
        own = [value for value in seen if value in set(values)]
        assert own == values[: len(own)]


def led_by_the_first(core):
    cell = Logs(core, window=4)
    cell.disks = {me: (me, 1) for me in cell.ids}
    cell.own = {1: {"election_us": 1000}, 3: {"election_us": 5_000_000}}
    assert cell.ready().master() == 1
    return cell


def propose_and_die(cell, master, submitter, *values):
    cell.lose = {ACCEPT}
    for value in values:
        cell.submit(submitter, value)
        cell.run(20_000)
    cell.stop(master)
    cell.lose.clear()


def test_no_value_overtakes_one_that_a_former_master_has_displaced(core):
    cell = led_by_the_first(core)
    propose_and_die(cell, 1, 1, b"old 1", b"old 2")
    cell.master(2)
    cell.settle()
    propose_and_die(cell, 2, 3, b"first", b"second")
    before, cell.slow[1, 3] = cell.replicas[3].highest(), 20
    cell.boot(1)
    cell.until(lambda: cell.replicas[3].highest() > before)  # "old 2", in the place of "first"
    cell.stop(1)
    cell.boot(2)
    cell.until(lambda: len(cell.out) == 2)
    assert [value for _, value in cell.seen[3]] == [b"first", b"second"]


def test_a_no_op_of_the_serving_master_does_not_end_its_epoch(core):
    cell = led_by_the_first(core)
    progress = cell.programs[1].session.delivery.progress
    epoch = progress.epoch
    cell.feed(1, 3, 0, frame_encode(CELL_ID, NACK, 3, 1, number=progress.opened, instance=progress.instance + 1))
    cell.run(20_000)
    assert NOOP in [value_header(sent.frame.payload).kind for sent in cell.wire if sent.frame.type == ACCEPT]
    assert progress.epoch == epoch


def test_who_submits_too_much_is_told(core: str) -> None:
    cell = Logs(core, replicas=3)
    cell.boot(1)
    large = bytes(VALUE_BYTES_MAX)
    assert "at most" in str(cell.submit(1, large + b"x").exception(0))
    results = [cell.submit(1, large) for _ in range(8)]
    assert [result.done() for result in results] == [False] * 7 + [True] and isinstance(results[-1].exception(), Busy)


def test_only_what_can_be_read_back_is_proposed(core: str) -> None:
    cell = Logs(core).start()
    member = cell.replicas[cell.master()].member
    sealed = value_encode(CELL_ID, 0, 0, 1, OPERATIONS, b"some bytes")
    for value in (b"no header", sealed[:-1], value_encode(CELL_ID + 1, 0, 0, 1, OPERATIONS, b"of another cell")):
        with pytest.raises(ValueError, match="a header that fits it"):
            member.propose(value)
    with pytest.raises(ValueError, match="fit into a frame"):
        member.propose(value_encode(CELL_ID, 0, 0, 1, OPERATIONS, bytes(FRAME_BYTES_MAX)))
    with pytest.raises(ValueError, match="fit into a frame"):
        member.send(cell.others(cell.master())[0], bytes(FRAME_BYTES_MAX))
    assert member.propose(sealed)


@pytest.mark.parametrize("said", [b"", b"x" * 15, b"x" * 24, bytes(25 + ENTRY_BYTES_MAX)], ids=len)
def test_what_no_member_sends_changes_nothing(core: str, said: bytes) -> None:
    cell = Logs(core).start()
    master = cell.master()
    assert cell.replicas[cell.others(master)[0]].member.send(master, said)
    cell.run(10_000)
    cell.submit(master, b"next")
    cell.until(lambda: b"next" in cell.out)
    assert [value for _, value in cell.seen[master]] == [b"next"]


def test_a_member_that_lost_its_log_does_not_take_old_values_for_its_own(core: str) -> None:
    """It starts from nothing, and submits as many values as its former session, before it knows the log."""
    cell = Logs(core).start()
    old, new = ([b"%b %d" % (word, number) for number in range(5)] for word in (b"old", b"new"))
    for value in old:
        cell.submit(3, value)
    cell.until(lambda: len(cell.out) == len(cell.seen[1]) == len(cell.seen[2]) == 5)
    cell.stop(3)
    cell.groups[3], cell.spans[3] = [], 0
    cell.boot(3)
    for value in new:
        cell.submit(3, value)
    cell.until(lambda: len(cell.out) == len(cell.seen[1]) == len(cell.seen[3]) == 10)
    assert [value for _, value in cell.seen[1]] == old + new == [value for _, value in cell.seen[3]]
    assert {value: instance for instance, value in cell.seen[1]} == cell.out


def test_a_snapshot_says_which_submissions_are_in_it(core: str) -> None:
    """A member that goes on with another one's snapshot neither repeats these values nor waits for them."""
    cell = Logs(core).start()
    me, other = cell.others(cell.master())
    cell.submit(me, b"known")
    cell.until(lambda: b"known" in cell.out and len(cell.seen[other]) == 1)
    cell.cut |= {(sender, me) for sender in cell.others(me)}  # it does not hear what becomes of the next one
    cell.submit(me, b"in the snapshot")
    cell.until(lambda: len(cell.seen[other]) == 2)
    cell.submit(me, b"later")
    assert cell.out.keys() == {b"known"}
    moment, _ = snapshot = cell.programs[other].snapshot()
    cell.cut.clear()
    cell.install(me, snapshot)
    assert cell.out[b"in the snapshot"] == moment.number == cell.seen[other][-1][0]
    cell.until(lambda: b"later" in cell.out and len(cell.seen[other]) == 3)
    assert [value for _, value in cell.seen[other]] == [b"known", b"in the snapshot", b"later"]
    assert cell.seen[me] == cell.seen[other]
    assert cell.programs[me].snapshot()[0] == cell.programs[other].snapshot()[0]


def test_only_a_log_that_leads_to_a_snapshot_goes_on_after_it(core: str) -> None:
    cell = Logs(core, replicas=1).start()
    for number in range(3):
        cell.submit(1, b"%d" % number)
    cell.until(lambda: len(cell.out) == 3)
    moment = cell.programs[1].snapshot()[0]
    other = moment._replace(handle=moment.handle._replace(history=1))
    for snapshot, leads in ((moment, True), (other, False)):
        driven = cell.make_member(config(1, 1))
        loaded: list[bool] = []
        fits = driven.begin_after(snapshot, lambda loaded=loaded: loaded.append(True))  # type: ignore[misc]
        assert not loaded
        driven.feed_log(cell.log(1))
        assert fits() == leads == bool(loaded)
        assert cell.seen[1] == []


def test_the_tickets_of_old_lives_are_forgotten() -> None:
    progress = Progress(b"")
    for session in range(TICKETS_MAX + 1):
        progress.came_out(1, session + 1)
        progress.came_out(session + 2, 7)
    assert (progress.ticket(1), progress.ticket(2), progress.ticket(4)) == (TICKETS_MAX + 1, 0, 7)
