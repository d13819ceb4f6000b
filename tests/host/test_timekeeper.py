"""What a master makes of the readings of the wall clocks, in virtual time."""

from types import SimpleNamespace

import pytest
from tests.host.bed import WALL_MS, Bed

from fastpaxos_live.host.facts import Facts
from fastpaxos_live.host.timekeeper import Timekeeper
from fastpaxos_live.peers.seats import Seat
from fastpaxos_live.spec.cluster import PHASE_IDLE, PHASE_LOADING
from fastpaxos_live.spec.limits import CLOCK_BOUND_MS

HOUR_MS, DAY_MS = 3_600_000, 86_400_000


class Master(Bed):
    """Replica 1 of three, whose clock has begun without a copy. `walls` has the error of each wall clock."""

    def __init__(self, walls, lag_ms=0):
        self.walls, self.lag_ms, self.offset_ms = walls, lag_ms, 0
        self.is_relied_on, self.is_busy, self.borrowed = False, False, []
        self.epoch, self.logged_lag_ms, self.phase = 5, lag_ms, PHASE_IDLE
        self._refused_ms = max(0, max(walls.values()) + lag_ms - CLOCK_BOUND_MS)
        replica = SimpleNamespace(
            cell_clock=lambda: SimpleNamespace(base_ms=WALL_MS - self.lag_ms, base_us=0, offset_ms=self.offset_ms),
            copy_clock=self._copy, cluster_state=lambda: SimpleNamespace(phase=self.phase),
            advance_clock=self._advance, propose_offset=self._propose)
        super().__init__(replica, SimpleNamespace(directory=None))
        self.context.roster = SimpleNamespace(seats={id: Seat(id, f"r{id}") for id in (1, 2, 3)})
        self._timekeeper = Timekeeper(self.context)

    def wall_ms(self):
        return super().wall_ms() + self.walls[1]

    def _advance(self, ms):
        self.lag_ms -= 0 if self.is_busy else ms
        return not self.is_busy

    def _copy(self, time_ms, now, number=0):
        self.borrowed.append(time_ms - WALL_MS - now // 1000)

    def _propose(self, offset_ms):
        self.offset_ms, self.logged_lag_ms = offset_ms, 0

    def run(self, walls=(), delay_ms=0):
        """Set these clocks, and let seconds pass. Return how far the log time lags, and the offset."""
        self.walls |= walls
        for _ in range(40):
            self.advance(0.1)
            for id in self.walls.keys() - {1}:
                wall_ms = super().wall_ms() + self.walls[id] - delay_ms
                self._timekeeper.on_facts(Facts(id, wall_ms=wall_ms), self.now, 2000 * delay_ms)
            status = {"serving": True, "sequence_number": 7, "quorum": 2, "heard": [*self.walls], "disk_full": False}
            clocks = {"clock_offset_ms": self.offset_ms, "clock_refused_ms": self._refused_ms}
            lag = {"epoch": self.epoch, "clock_relied_on": self.is_relied_on, "clock_lag_ms": self.logged_lag_ms}
            self._timekeeper.look(status | clocks | lag, self.now)
        return self.lag_ms, self.offset_ms


@pytest.mark.parametrize("then", [{3: 0}, {2: 0}], ids=["the third comes", "the slow one is set"])
def test_a_lag_is_made_up_once_a_majority_shows_it(then):
    master = Master({1: 0, 2: -DAY_MS}, lag_ms=20_000)
    assert master.run() == (20_000, 0) and master.logged_lag_ms
    assert master.run(then) == (0, 0) and not master.logged_lag_ms


def test_the_clock_advances_once_no_entry_is_in_flight():
    master = Master({1: 0, 2: -DAY_MS}, lag_ms=20_000)
    master.run()
    master.is_busy = True
    assert master.run({3: 0}) == (20_000, 0)
    master.is_busy = False
    assert master.run() == (0, 0)


@pytest.mark.parametrize(("is_relied_on", "epoch"), [(True, 5), (False, 7)], ids=["a client", "another master"])
def test_a_lag_on_which_anybody_may_rely_becomes_the_offset(is_relied_on, epoch):
    master = Master({1: 0, 2: -DAY_MS}, lag_ms=20_000)
    master.run()
    master.is_relied_on, master.epoch = is_relied_on, epoch
    assert master.run({3: 0}) == (20_000, 20_000) and not master.logged_lag_ms


def test_an_offset_that_a_slow_clock_keeps_too_small_does_not_end_the_lag():
    """Without the logged lag, a restart of all would count the rest as downtime, and end each lock early."""
    master = Master({1: 0, 2: -DAY_MS}, lag_ms=DAY_MS + 700)
    master.is_relied_on = True
    assert master.run() == (DAY_MS + 700, 0) and master.logged_lag_ms
    assert master.run({3: 0}) == (DAY_MS + 700, DAY_MS + 700) and not master.logged_lag_ms


@pytest.mark.parametrize(("walls", "borrowed"), [
    ({1: -DAY_MS, 2: 0, 3: HOUR_MS}, [0]), ({1: -DAY_MS, 2: 0}, []), ({1: 0, 2: 0, 3: HOUR_MS}, [])])
def test_a_slow_clock_borrows_the_time_of_a_majority_before_the_first_election(walls, borrowed):
    master = Master(walls)
    master.run()
    assert master.borrowed == borrowed


@pytest.mark.parametrize(("walls", "step_ms"), [
    ({1: 0, 2: 0, 3: 0}, HOUR_MS), ({1: DAY_MS, 2: 0}, HOUR_MS), ({1: DAY_MS, 2: 0, 3: 0}, DAY_MS)])
def test_no_step_shortens_a_time_to_live(walls, step_ms):
    master = Master({**walls})
    master.run()
    assert master.run({id: max(ms, step_ms) for id, ms in walls.items()}) == (0, step_ms)


def test_the_log_claims_no_step_when_only_the_first_master_s_clock_is_ahead():
    master = Master({1: 500, 2: 0, 3: 0}, lag_ms=-500)
    assert master.run() == (-500, -500)
    [line] = master.logged
    assert line.startswith("the clocks of a majority differ from the cell's time")


def test_a_step_before_the_first_readings_is_no_lag():
    assert Master({1: 0, 2: 0, 3: 0}).run(dict.fromkeys((1, 2, 3), HOUR_MS)) == (0, HOUR_MS)


@pytest.mark.parametrize("step_ms", [-700, 150, 700])
def test_a_small_step_changes_the_offset(step_ms):
    master = Master({1: 0, 2: 0, 3: 0})
    master.run()
    assert master.run(dict.fromkeys((1, 2, 3), step_ms)) == (0, step_ms)
    assert master.run(dict.fromkeys((1, 2, 3), 0)) == (0, 0)


def test_no_offset_is_logged_while_slots_are_loaded():
    """Only a witness would take it."""
    master = Master({1: 0, 2: 0, 3: 0})
    master.run()
    master.phase = PHASE_LOADING
    assert master.run(dict.fromkeys((1, 2, 3), HOUR_MS)) == (0, 0)
    master.phase = PHASE_IDLE
    assert master.run() == (0, HOUR_MS)


def test_neither_a_long_way_nor_one_clock_changes_the_offset():
    assert Master({1: 0, 2: 0, 3: 0}).run(delay_ms=240) == (0, 0)
    assert Master({1: 700, 2: 0, 3: -700}).run() == (0, 0)


@pytest.mark.parametrize("wall_ms, copied_ms", [(0, 0), (120, 50), (HOUR_MS, -150), (-HOUR_MS, -150)])
def test_a_wall_clock_that_fits_tells_how_long_a_copy_was_on_its_way(wall_ms, copied_ms):
    follower = Master({1: wall_ms})
    follower.advance(1)
    sent_ms = Bed.wall_ms(follower) - 150
    follower._timekeeper.on_facts(Facts(2, wall_ms=sent_ms, clock_ms=sent_ms, clock_number=7), follower.now, 200_000)
    assert follower.borrowed == [copied_ms]
