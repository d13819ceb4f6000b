"""When a replica takes a turn: its inbox, its timer, and what holds it up.

A stall stops a replica inside a turn, a pause between two.
"""

from collections.abc import Callable
from typing import Protocol

from ..checks import trace as t
from ..checks.invariants import Violation
from .clock import Clock
from .environment import Environment, Process
from .runtime import VirtualRuntime

CLIENT_ITEMS = ("open_client", "feed_client", "close_client", "client_reads", "kill_client")
SPINS_MAX = 200  # turns that a replica may ask for without any time passing


class Turning(Process, Protocol):
    """The node, which does the work of a turn."""

    runtime: VirtualRuntime
    note: Callable[..., None]

    def stall_for(self, time: int) -> None: ...
    def feed_turn(self, items: list[tuple]) -> None: ...
    def end_turn(self, boot: int, wall: int) -> None: ...


class Turns:
    """Those of one machine. A planned stall outlasts its process."""

    def __init__(self, world: Environment, node: Turning, clock: Clock) -> None:
        self._world, self._node, self._clock = world, node, clock
        self.turn_us = world.plan.turn_us[0] * node.slow, world.plan.turn_us[1] * node.slow
        self.stall: tuple[int, str] | None = None  # (us, before which step) of the next turn
        self.reset()

    def reset(self) -> None:
        """Forget the events and the timer of a process that has ended."""
        self.inbox: list[tuple] = []
        self.received: list[tuple] = []  # of the current turn
        self.scheduled = False
        self.in_turn = False
        self.wake_at = 0
        self.last_wake = 0
        self.spins = 0

    def resume(self) -> None:
        """Begin the turn that a pause has put off, if there is one."""
        self._world.at(self._world.now, self._begin, self._node.boots)

    def post(self, item: tuple) -> None:
        """Put an event into the inbox; the next turn takes it."""
        node = self._node
        if node.replica is None:
            return
        self.inbox.append(item)
        if not self.scheduled and not self.in_turn:
            world = self._world
            low, high = self.turn_us
            self.scheduled = True
            world.after(low + int(world.random.random() * (high - low)), self._begin, node.boots)

    def schedule_now(self) -> None:
        """Schedule a turn without the usual delay."""
        if not self.scheduled:
            self.scheduled = True
            self._world.at(self._world.now, self._begin, self._node.boots)

    def wake(self, boots: int) -> None:
        """Schedule a turn if a timer of the process with that number is due, or else wait for it."""
        node = self._node
        if boots != node.boots or node.replica is None:
            return
        self.wake_at = 0
        if self.scheduled or self.in_turn:
            return
        due = self._clock.true_us(node.replica.wakeup())
        if due <= self._world.now:
            self.schedule_now()
        else:
            self._wake_at(due)

    def _wake_at(self, due: int) -> None:
        # One wake-up event is enough: if it comes too early, it schedules the next.
        if not self.wake_at or due < self.wake_at:
            self.wake_at = due
            self._world.at(due, self.wake, self._node.boots)

    def _begin(self, boots: int) -> None:
        node = self._node
        if boots != node.boots or node.replica is None or not self.scheduled or node.halted:
            return
        world = self._world
        if world.now < node.paused_until or world.now < node.runtime.busy_until:
            world.at(max(node.paused_until, node.runtime.busy_until), self._begin, boots)
            return
        self.scheduled = False
        self.in_turn = True
        # The clock is read after all data of peers and disk for this turn has been received.
        boot, wall = self._clock.boot_us(), self._clock.wall_ms()
        node.replica.clock(boot, wall)
        self.received, self.inbox = self.inbox, []
        if self.stall is None:
            if self.received:  # these events show the turn in the trace
                node.feed_turn(self.received)
            else:
                node.note(world.now, node.id, t.TURN, boot)
            node.end_turn(boot, wall)
            return
        world.trace.event(world.now, node.id, t.CLOCK, boot, wall)
        (time, before), self.stall = self.stall, None
        node.stall_for(time)
        if before == "turn":
            node.feed_turn(self.received)
        world.after(time, self._end_stalled, boots, before)

    def _end_stalled(self, boots: int, before: str) -> None:
        node = self._node
        if boots != node.boots or node.replica is None:
            return
        if before == "feed":
            # Clients are read after the clock was: the data that they sent during the stall belongs to this turn.
            self.received += [item for item in self.inbox if item[0] in CLIENT_ITEMS]
            self.inbox = [item for item in self.inbox if item[0] not in CLIENT_ITEMS]
            node.feed_turn(self.received)
        node.note(self._world.now, node.id, t.TURN, self._clock.boot_us())
        node.end_turn(self._clock.boot_us(), self._clock.wall_ms())

    def plan_next(self, boot: int) -> None:
        """Schedule the turn after the one that has ended at `boot`. Raises Violation."""
        if boot > self.last_wake + 2:
            self.spins = 0
        else:
            self.spins += 1
            if self.spins > SPINS_MAX:
                raise Violation(f"replica {self._node.id} asks for turn after turn without time passing")
        self.last_wake = boot
        if self.inbox:
            self.schedule_now()
        elif not self.scheduled:
            due, soonest = self._clock.true_us(self._node.replica.wakeup()), self._world.now + 1
            self._wake_at(due if due > soonest else soonest)
