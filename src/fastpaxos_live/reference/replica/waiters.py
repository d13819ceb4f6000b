"""Waiters: which clients wait for which keys, and whom a change wakes (docs/internals/blocking.md).

`blocking.py` has the course of one request.

The waiters that compete for the same elements form a *line*: those of a list, of a sorted set, or of one consumer
group. Each XREAD has a line of its own. A try that finds nothing counts for its whole line. A look at a key wakes the
oldest waiters of each line, at most as many as the local state has elements for. All waiters of a group that is gone
are woken. No change tells that a pending entry has become idle, so for XREADGROUP with CLAIM the replica looks at its
state from time to time, and wakes one waiter of the line if it finds such an entry.

A line wakes nobody while tries from an earlier look are under way, unless they are in the open batch: if one of those
found nothing, a younger waiter might overtake it. A new request runs after the woken waiters of its lines.

A follower gets the reply to a pop before it applies that pop, and would wake the next waiter for the same element. So
the reply names the master's last applied instance, and the follower wakes nobody until it has applied that, too. An
idle master tells of a commit only with its next heartbeat. So a follower with waiters sends it a STREAM_WINDOW without
a stream once a second, and the master then announces each commit at once.

The master also looks at its open batch, and wakes as many waiters as the pushes in it add elements. Their pops join
that batch, as do those of waiters for a BLMOVE's destination. This is a guess: if it is wrong, a try finds nothing.

A change costs one look-up in a hash table. A look at a key counts as work of the turn, and visits at most one line for
each connection. After FLUSHDB, FLUSHALL or SWAPDB, one step marks all awaited keys, at most a million.
"""

from bisect import bisect_left, insort

from ...codec.integer import INTEGER_MAX
from ...codec.ops import op_code, op_database, op_parts, op_places
from ...codec.slots import key_slot
from ...spec import events
from ...spec.formats import STREAM_WINDOW
from ...spec.limits import INSTANCE_MAX, WAITS_US, WORK_TRY
from ...spec.operations import OP_SESSION
from ...spec.types.blocking import (
    ANNOUNCE_US,
    AWAITED_KEY_BYTES,
    AWAITS_ENTRIES,
    IDLE_LOOK_EACH_US,
    IDLE_LOOK_US,
    SESSION_TRY_US,
    TIMEOUT_S_MAX,
    UNBLOCK_TIMEOUT,
)
from ...spec.types.sorted_sets import OP_ZADD
from ..commands.awaited import awaited, claims_after_ms, elements_wanted, longest_idle_in, offered, servable
from ..commands.ownership import is_elsewhere
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from .batch import Batches
from .client import ANSWERED, DUE, IN_READY, PARKED, AwaitedKey, Client, Line, Scheduler, Waiter
from .clock import Clock

_SERVES_NOBODY = (events.EVENT_XACK, events.EVENT_XCLAIM, events.EVENT_XREADGROUP, events.EVENT_XGROUP_CREATECONSUMER)


class Waiters:
    """The waiters of one replica."""

    def __init__(self, clock: Clock, log: PaxosLog, dbs: Databases, scheduler: Scheduler, batches: Batches) -> None:
        self.clock, self.log, self.dbs, self.scheduler, self.batches = clock, log, dbs, scheduler, batches
        self.all: dict[Waiter, None] = {}  # that are in lines, the oldest first
        self.keys: dict[tuple[int, bytes], AwaitedKey] = {}
        self._lines: dict[tuple[AwaitedKey, int, bytes], Line] = {}  # those whose waiters compete
        self.own_keys = 0  # of these keys, those for which clients of this replica wait
        self.places = 0  # in all lines
        self.blocked = 0  # waiters with `is_blocked`
        self.tick = 0  # counts changes of awaited keys
        self.serial = 0  # counts waiters
        self.due: dict[AwaitedKey, None] = {}  # `serve` has to look at them
        self.due_databases = 0  # as bits: it has to look at all keys of these databases
        self.behind = 0  # nobody is woken before this instance is applied: a try has seen it
        self.deadlines: list[tuple[int, int, Waiter]] = []  # sorted
        self.told = 0  # the master that knows of these waiters
        self.tell_at = 0  # when to remind that master
        self.wants_turn = False  # a held reply waits for the next turn
        self.turns = 0  # counts such turns

    # --- coming and going
    def join(self, client: Client, pop: bytes, timeout_ms: int) -> Waiter:
        """Put a client at the end of the lines for the keys of its operation."""
        self.serial += 1
        waiter = Waiter(client, self.serial, min(timeout_ms, 1000 * TIMEOUT_S_MAX), client.caching)
        waiter.in_session = op_code(client.data, 0) == OP_SESSION
        waiter.idle_ms = claims_after_ms(self.dbs, pop)
        waiter.wanted = elements_wanted(self.dbs, pop)
        if not client.peer:
            if not self.all:
                self.dbs.shared.feed.await_changes(self._on_change)
            self.all[waiter] = None
        database, (awaits, group, names) = op_database(pop, 0), awaited(self.dbs, pop)
        for name in names:
            key = self.keys.get((database, name)) or self.keys.setdefault((database, name), AwaitedKey(database, name))
            if key.joined_by != waiter.serial:
                key.joined_by = waiter.serial
                line = self._line(key, awaits, group)
                (line.hints if client.peer else line.waiters)[waiter] = None
                waiter.lines.append(line)
                if not client.peer:
                    self.own_keys += not key.waiters
                    key.waiters += 1
                    client.waiter_bytes += AWAITED_KEY_BYTES + len(name) + len(group)
        self.places += len(waiter.lines)
        return waiter

    def _line(self, key: AwaitedKey, awaits: int, group: bytes) -> Line:
        line = Line(key, awaits, group)
        if awaits != AWAITS_ENTRIES:  # readers don't compete, so each has a line of its own
            line = self._lines.setdefault((key, awaits, group), line)
        key.lines[line] = None
        return line

    def leave(self, waiter: Waiter) -> None:
        """Take a waiter out of its lines. What it was woken for and did not take goes to the next one."""
        if waiter.state == ANSWERED:
            return
        waiter.state = ANSWERED
        self._drop_deadline(waiter)
        for line in waiter.lines:
            key = line.key
            if waiter.client.peer:
                del line.hints[waiter]
            else:
                del line.waiters[waiter]
                key.waiters -= 1
                self.own_keys -= not key.waiters
                line.woken -= waiter.is_woken
                if waiter.is_woken and waiter.idle_ms >= 0:  # there may be more idle entries
                    self._look_again(line, waiter.idle_ms)
                if line.waiters:
                    self._review(line)
            if line.waiters or line.hints:
                continue
            del key.lines[line]
            self._lines.pop((key, line.awaits, line.group), None)
            if not key.lines:
                del self.keys[key.database, key.name]
                self.due.pop(key, None)
        self.places -= len(waiter.lines)
        self.blocked -= waiter.is_blocked
        waiter.lines.clear()
        if waiter.client.peer:
            return
        del self.all[waiter]
        if not self.all:
            self.dbs.shared.feed.await_changes(None)
            self.due_databases = 0

    def _look_again(self, line: Line, idle_ms: int) -> None:
        line.looks_at = 0
        alike = (one for one in line.waiters if 0 <= one.idle_ms <= idle_ms and one.state == PARKED and one.deadline)
        if next_one := next(alike, None):
            self._drop_deadline(next_one)
            self._set_deadline(next_one, self.clock.now)

    def park(self, waiter: Waiter) -> None:
        """Note that a waiter's try has found nothing. Its client gets a turn, in which it may end or `rest`."""
        self.scheduler.queue(waiter.client)
        for line in waiter.lines:
            line.woken -= waiter.is_woken
            line.empty_at = max(line.empty_at, waiter.tried_at)
        waiter.state, waiter.is_woken = PARKED, False
        if not waiter.is_blocked:
            waiter.is_blocked = True
            self.blocked += 1
            waiter.ends_at = self.clock.now + 1000 * waiter.timeout_ms if waiter.timeout_ms else INSTANCE_MAX
            self._add_deadline(waiter)

    def rest(self, waiter: Waiter) -> None:
        """Note that a parked waiter has had its turn, and goes on waiting."""
        for line in waiter.lines:
            self._review(line)

    def _review(self, line: Line) -> None:
        if line.empty_at < line.key.changed_at or line.key.offered:
            self.due[line.key] = None

    def _add_deadline(self, waiter: Waiter) -> None:
        if waiter.asks_at <= self.clock.now:
            tells_at = INSTANCE_MAX if waiter.client.step is None else self.clock.now + WAITS_US
            waiter.asks_at = self.clock.now + SESSION_TRY_US if waiter.in_session else tells_at
        looks_at = self.clock.now + IDLE_LOOK_US if waiter.idle_ms >= 0 else INSTANCE_MAX
        if (deadline := min(waiter.ends_at, waiter.asks_at, looks_at)) < INSTANCE_MAX:
            self._set_deadline(waiter, deadline)

    def _set_deadline(self, waiter: Waiter, deadline: int) -> None:
        waiter.deadline = deadline
        insort(self.deadlines, (waiter.deadline, waiter.serial, waiter))

    def _drop_deadline(self, waiter: Waiter) -> None:
        if waiter.deadline:
            del self.deadlines[bisect_left(self.deadlines, (waiter.deadline, waiter.serial))]
            waiter.deadline = 0

    # --- changes
    def _on_change(self, event: int, database: int, name: bytes) -> None:
        if event in events.WITHOUT_KEY:
            self.due_databases |= -1 if event >= events.EVENT_FLUSHALL else 1 << database
        elif event not in _SERVES_NOBODY and (key := self.keys.get((database, name))):
            self._note_change(key)

    def _note_change(self, key: AwaitedKey) -> None:
        self.tick += 1
        key.changed_at = self.tick
        self.due[key] = None

    def _note_offers(self) -> None:
        # A pop that joins the batch of its push saves a round of Paxos, and no read can come between the two.
        batch = self.batches.open
        writes = bytes(batch.body[batch.offers_at :])
        batch.offers_at = len(batch.body)
        last = b""  # the last part with an offer
        for at in op_places(writes, 0):
            for part in op_parts(writes, at):
                name, count = offered(part)
                if count and (key := self.keys.get((op_database(part, 0), name))):
                    if part == last and op_code(part, 0) == OP_ZADD:  # as BullMQ's marker: it adds no member
                        continue
                    last = part
                    key.offered += count
                    key.coming, key.coming_in = self.coming(key) + count, self.log.proposed() + 1
                    self.due[key] = None

    def coming(self, key: AwaitedKey) -> int:
        return key.coming if self.log.applied() < key.coming_in else 0

    # --- waking
    def serve(self) -> bool:
        """Wake the waiters for which there is something now, as far as the turn allows. Return whether any was."""
        if self.log.applied() < self.behind:
            return False
        if self.due_databases:
            for key in self.keys.values():
                if self.due_databases >> key.database & 1:
                    self._note_change(key)
            self.scheduler.charge(len(self.keys))
            self.due_databases = 0
        self._note_offers()
        woken = 0
        while self.due and not self.scheduler.is_busy():
            key = next(iter(self.due))
            del self.due[key]
            offers, key.offered = key.offered, 0
            woken += sum(self._serve_line(line, 0 if line.awaits == AWAITS_ENTRIES else offers) for line in key.lines)
        return woken > 0

    def _round(self) -> int:
        # Tries that are woken with the same number enter one batch, in order. 0: that is not known.
        return self.log.proposed() if self.log.serving() else 0

    def _serve_line(self, line: Line, offers: int) -> int:
        # Returns how many it woke.
        key, round = line.key, self._round()
        self.scheduler.charge(WORK_TRY)
        if line.woken and (not round or line.round != round):
            return 0  # if one of those finds nothing, a later waiter must not have taken the next element
        wanted = offers
        if line.empty_at < key.changed_at:
            count = servable(self.dbs.of(key.database), key.name, line.awaits, line.group)
            if self.dbs.shared.cluster.map and is_elsewhere(self.dbs.shared.cluster, key_slot(key.name)):
                count = self.places  # each of them gets MOVED
            if not count:
                line.empty_at = key.changed_at
            wanted += max(count - line.woken, 0)
        woken, first_hint = 0, next((hint.serial for hint in line.hints), INSTANCE_MAX)
        for waiter in line.waiters:
            if woken == wanted or woken >= wanted - offers and waiter.serial > first_hint:
                break  # a guess must not overtake the waiters of other replicas
            if waiter.state == PARKED and waiter.client.lists & IN_READY:
                key.offered = max(key.offered, offers - woken)
                break  # it would run before older ones. `rest` brings the line back
            self.scheduler.charge(1)
            woken += self.wake(waiter)
        return woken

    def wake(self, waiter: Waiter) -> bool:
        """Let a waiter try again, if it is parked."""
        if waiter.state != PARKED:
            return False
        waiter.state, waiter.is_woken = DUE, True
        for line in waiter.lines:
            if not line.woken:
                line.round = self._round()
            line.woken += 1
        self.scheduler.queue(waiter.client)
        return True

    # --- time
    def time_out(self) -> None:
        """Give a turn to waiters whose time is up, that must ask a session or tell a proxy, or can claim an entry."""
        while self.deadlines and self.deadlines[0][0] <= self.clock.now:
            waiter = self.deadlines[0][2]
            self._drop_deadline(waiter)
            if self.clock.now < waiter.ends_at:
                is_due = self.clock.now >= waiter.asks_at
                if is_due and waiter.in_session or self._can_claim(waiter):
                    self.wake(waiter)
                elif is_due:
                    self.scheduler.queue(waiter.client)
                self._add_deadline(waiter)
                continue
            waiter.ending = waiter.ending or UNBLOCK_TIMEOUT
            self.scheduler.queue(waiter.client)

    def _can_claim(self, waiter: Waiter) -> bool:
        # By this replica's state and clock. A line has one look for all its waiters, and wakes one of them after it.
        for line in waiter.lines if waiter.state == PARKED and self.log.master() else ():
            if self.clock.now >= line.looks_at and not self.scheduler.is_busy():
                line.oldest_ms, count = longest_idle_in(self.dbs.of(line.key.database), line.key.name, line.group)
                line.looks_at = self.clock.now + IDLE_LOOK_US + IDLE_LOOK_EACH_US * count
                self.scheduler.charge(count)
            if line.oldest_ms <= max(self.clock.wall, self.clock.time_ms) - waiter.idle_ms:
                line.oldest_ms = INTEGER_MAX
                return True
        return False

    def tell_master(self) -> None:
        """Ask the master to announce each commit at once. Otherwise a wake-up would wait for its next heartbeat."""
        master, now = self.log.master(), self.clock.now
        if self.blocked and master and (master != self.told or now >= self.tell_at):
            if self.log.is_open(master, 1) and self.log.offer(master, 1, self.log.frame(STREAM_WINDOW)):
                self.told, self.tell_at = master, now + ANNOUNCE_US // 3

    def wakeup(self) -> int:
        """Return when `serve` or `time_out` has something to do."""
        if (self.due or self.due_databases) and self.log.applied() >= self.behind:
            return 0
        return self.deadlines[0][0] if self.deadlines else INSTANCE_MAX
