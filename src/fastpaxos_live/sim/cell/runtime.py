"""The runtime of a host in virtual time.

A job runs as a whole at the end of its time, so a crash can fall between any two jobs, and `Died` ends one halfway.
Work on the loop takes virtual time, too: the runtime's clock then runs ahead, and the replica's turns wait for it.
"""

import sys
from collections import deque
from collections.abc import Callable
from contextlib import nullcontext
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from ...disk.datadir import InstallFailed
from ...disk.scrub import Damaged
from ...disk.snapshots import BadSnapshot
from ...host.limits import HostLimits
from ...host.runtime import ANY_THREAD, Job
from .disk import Died
from .environment import Environment, Process
from .plan import Plan

NOTES_US = 1_000_000  # between two writes of the notes about the peers' disks
PART_BYTES = 1 << 10  # of a snapshot that a peer fetches
PINNED_LEASES = 10  # a snapshot that a peer fetches is kept this long
FACTS_AGE_LEASES = 3.5  # for which the facts of a peer count; they are sent once a lease
LATE = 0.2  # a timer fires late by up to this share of its delay, so that replicas do not run in lockstep

Queue = deque[tuple[int, Job[Any]]]
"""The jobs of a thread, each with the true time at which it is done."""


def small_limits(plan: Plan, fetch_bytes: int) -> HostLimits:
    """Return limits that runs of a few seconds with small stores reach."""
    lease_s, period_s = plan.lease_us / 1e6, plan.snapshot_us / 1e6
    check_s = min(period_s / 2 or lease_s, lease_s) if period_s or plan.snapshot_log_bytes else 1.0
    limits = HostLimits(
        snapshot_log_bytes=plan.snapshot_log_bytes, snapshot_period_s=period_s, snapshots_kept=plan.snapshots_kept,
        snapshot_check_s=check_s, retry_s=4 * lease_s, full_retry_s=lease_s, outdated_bytes=64 << 10,
        turn_repeat_s=lease_s, snapshot_growth_bytes=64 << 10, sleep_s_max=lease_s / 10, poll_s=plan.beat_us / 2e6,
        confirm_s=10 * lease_s, log_wait_s=4 * lease_s, slow_step_s=4 * lease_s, snapshot_state_bytes=4 << 10,
        space_check_s=lease_s if plan.disk_bytes else 5.0, free_step_bytes=16 << 10, free_at_once_bytes=64 << 10,
        freed_s=lease_s, part_bytes=PART_BYTES, transfer_check_s=lease_s / 2, answer_s=2 * lease_s,
        transfer_retry_s=4 * lease_s, pin_s=PINNED_LEASES * lease_s, pin_growth_bytes=1 << 20, fetch_bytes=fetch_bytes,
        vote_check_s=lease_s / 4, notes_s=NOTES_US / 1e6 / (1 + LATE), evidence_s=lease_s,
        facts_check_s=lease_s, facts_s=lease_s / 2, facts_age_s=FACTS_AGE_LEASES * lease_s,
        starved_s=6 * lease_s, clock_s=2 * lease_s, scrub_bytes_per_s=plan.scrub_bytes_per_s, scrub_pause_s=2 * lease_s,
        files_check_s=lease_s if plan.scrub_bytes_per_s else 0,
        fit_s=2 * lease_s, fit_poll_s=lease_s / 20, change_s=6 * lease_s,
        rest_s=8 * lease_s, wait_master_s=plan.wait_master_us / 1e6, dismissal_s=2 * lease_s,
        step_down_s=2 * max(plan.patience_us / 1e6, lease_s) - lease_s,
        crash_wait_s=5 * lease_s, absent_s=2 * lease_s,
        drain_s=4 * lease_s, drain_grace_s=lease_s / 2, drain_quiet_s=lease_s / 10, drain_poll_s=lease_s / 20)
    return replace(limits, **plan.limits)


class _Log:
    """Passes on the text of each log event."""

    def __init__(self, take: Callable[[str], None]) -> None:
        self._take = take

    def info(self, event: str, **_: object) -> None:
        self._take(event)

    warning = error = info

    def exception(self, event: str) -> None:
        """Let the run fail, unless the exception that the host goes on after comes from the disk."""
        if (error := sys.exc_info()[1]) is not None and not isinstance(error, OSError):
            raise error
        self._take(event)


@dataclass(slots=True)
class _Timer:
    call: Callable[[], None] | None

    def cancel(self) -> None:
        self.call = None


class VirtualRuntime:
    """Implements `host.runtime.Runtime` for one process run. It has its own source of randomness."""

    new_lock = nullcontext

    def __init__(self, world: Environment, node: Process, random: Random, on_event: Callable[[str], None]) -> None:
        self.log = _Log(on_event)
        self.is_dead = False  # the process has ended: nothing runs any more
        self.busy_until = 0  # true time until which the loop is blocked
        self._world = world
        self._node = node
        self._random = random
        self._threads: dict[str, Queue] = {}

    def _true_now(self) -> int:
        now = self._world.now
        return now if now > self.busy_until else self.busy_until

    def now(self) -> float:
        return (self._node.boot_us() + self._true_now() - self._world.now) / 1e6

    def boot_us(self) -> int:
        return self._node.boot_us()

    def wall_ms(self) -> int:
        return self._node.wall_ms()

    def random_id(self) -> int:
        return self._random.getrandbits(64)

    def boot_id(self) -> str:
        return self._node.boot_id()

    def call_later(self, delay_s: float, call: Callable[[], None]) -> _Timer:
        timer = _Timer(call)
        if not self.is_dead:
            delay_us = int(delay_s * 1e6 * (1 + LATE * self._random.random()))
            self._world.at(self._true_now() + 1 + delay_us, self._fire, timer)
        return timer

    def _fire(self, timer: _Timer) -> None:
        if self.is_dead or timer.call is None:
            return
        free_at = max(self.busy_until, self._node.paused_until, self._node.stalled_until)
        if free_at > self._world.now:
            self._world.at(free_at + 1, self._fire, timer)  # a turn that has waited, too, comes first
        else:
            timer.call()

    def submit(self, thread: str, job: Job[Any]) -> None:
        if self.is_dead:
            return
        queue = job.handle = deque() if thread == ANY_THREAD else self._threads.setdefault(thread, deque())
        begins = max(self._true_now(), queue[-1][0] if queue else 0)
        queue.append((begins + 1 + int(self._random.random() * self._world.plan.disk_us[1]), job))
        self._world.at(queue[-1][0], self._go_on, queue)

    def _go_on(self, queue: Queue) -> None:
        node = self._node
        free_at = max(node.disk_hangs_until, node.paused_until)
        if free_at > self._world.now and not self.is_dead:
            self._world.at(free_at, self._go_on, queue)
        else:
            self._work(queue, self._world.now)

    def _work(self, queue: Queue, until: int) -> None:
        # Runs the jobs that are done by that true time.
        while queue and queue[0][0] <= until and not self.is_dead:
            job = queue.popleft()[1]
            job.run()
            self._node.observe_host()
            if isinstance(job.error, Died):
                job.is_done = False  # the host never learns of it
                self._node.fail(job.error)
            elif job.error is not None and not isinstance(job.error, OSError | BadSnapshot | InstallFailed | Damaged):
                raise job.error
            else:
                job.reported.set()

    def block(self, job: Job[Any], timeout_s: float) -> None:
        if job.is_done or self.is_dead:
            return
        until = self._true_now() + 1 + int(timeout_s * 1e6)
        if self._node.disk_hangs_until <= self._world.now:
            until = min(until, job.handle[-1][0])
            self._work(job.handle, until)
        self.busy_until = max(self.busy_until, until)

    def timed[T](self, work: Callable[[], T]) -> tuple[T, float]:
        step_us = self._world.plan.snapshot_step_us
        self.busy_until = self._true_now() + step_us
        return work(), step_us / 1e6

    def truncate(self, name: str, size: int) -> bool:
        file = self._node.disk.open(name)
        file.damage(file.data[:size])
        return True
