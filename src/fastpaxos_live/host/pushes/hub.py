"""The pushes of one replica: it takes the core's notices in order, and tells the core what to report.

A *notice* is a message, a change, or an operation of a tracked connection. The hub takes them in steps of about ten
milliseconds, after a turn and before its replies leave. With the compiled core, `_compiled.pyx` does the same for each
usual message, change and read, on the same objects, without Python bytecode. A connection that neither subscribes nor
is tracked pays one test of a flag for each request.

A loss has these effects:

* If the ring of changes overflows (the change `lost`), all tracked keys are invalidated. Subscribers are closed if
  keyspace events are on.
* If the queue of notices overflows, or a replica with subscribers is stranded (`NOTICE_LOST`), all tracked keys are
  invalidated, and the subscribers are closed.
* Messages are lost by a gap, at the end of an epoch, or when 32 MiB wait. Tracked connections go on. Subscribers are
  closed, unless their replica makes all that they hear. For lost messages of another cell, the master skips a serial
  number, so that each replica finds a gap.
"""

import re
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, NamedTuple

from ...codec.users import table_revision
from ...cores import CORES
from ...interfaces import Notice
from ...spec import pushes as spec
from ...spec.events import EVENT_LOST, EVENT_NEW
from ...spec.operations import PUBLISH_SHARD
from .audience import BEHIND_WORK, CHANGES, CHANNEL, PARCELS, RECEIVER_WORK, SHARD, STEP_NAMES, Audience
from .channels import SENTINEL_CHANNELS, Channels
from .driver import Driver
from .history import History
from .keyspace import Keyspace
from .outlets import Listener, Outlets
from .tracking import CHANNEL as INVALIDATIONS
from .tracking import Mode, Tracking

if TYPE_CHECKING:
    from ._compiled import CompiledHub

STEP_WORK = 8 << 20  # of one `poll`: about ten milliseconds
_SHARES = 8  # a delivery does not pause within this part of a step, so the compiled hub can finish each usual one
_LOSSES = {
    spec.LOST_IN_QUEUE: "messages and events come faster than they can be delivered",
    spec.LOST_ON_THE_WAY: "messages from the master did not arrive",
    spec.LOST_BEHIND: "this replica has not kept up with a master for wait_master_ms",
    spec.LOST_BETWEEN_CELLS: "messages from another cell of the cluster did not arrive",
    spec.LOST_WITH_MASTER: "the last master may have confirmed messages that did not arrive",
}
_OF_MESSAGES = spec.LOST_ON_THE_WAY, spec.LOST_BETWEEN_CELLS, spec.LOST_WITH_MASTER  # nothing else is lost
_KEYSPACE = re.compile(rb"__key(space|event)?[@*]")
_OF_EVENTS = re.compile(rb"__key|(_|__|__k|__ke)?[*?\[\\]")  # a pattern that may match their channels
_TABLE_BYTE_WORK = 64  # for reading a table of users
_END_WORK = 4096  # for ending a connection's pushes, and again for each of its subscriptions


def _awaits_published(listener: Listener) -> bool:
    # Whether it has a subscription besides those for which each replica makes the messages itself.
    return bool(listener.names[SHARD]) or any(
        name != INVALIDATIONS and name not in SENTINEL_CHANNELS and not _KEYSPACE.match(name)
        for names in listener.names for name in names)


class PushCounts(NamedTuple):
    """What INFO shows of one replica."""

    subscribers: int = 0
    channels: int = 0
    patterns: int = 0
    shard_channels: int = 0
    tracked: int = 0  # connections
    keys: int = 0  # in the table of tracked keys
    readers: int = 0  # the connections of those keys
    prefixes: int = 0
    closed: int = 0  # connections that did not read their pushes


class Hub:
    """Subscriptions, keyspace events and tracking. Its driver calls `poll` whenever the core has notices."""

    def __init__(self, driver: Driver) -> None:
        self._driver, self.replica = driver, driver.replica
        self.outlets = Outlets(driver)
        self.audience = Audience(driver, self.tell_core)
        self.channels = Channels(self.outlets, self.audience, self.tell_core)
        self.keyspace = Keyspace(self.channels)
        self.history = History(driver, self.outlets, self.channels, self.tell_core)
        self.tracking = Tracking(self.outlets)
        self.on_users: Callable[[], None] = lambda: None  # their table has changed: rights, or logged settings
        self.on_cluster: Callable[[], None] = lambda: None  # for NOTICE_CLUSTER
        self.on_relay: Callable[[bytes, bytes], None] = lambda channel, message: None
        self.on_overflow: Callable[[], None] = lambda: None  # messages for other cells may be among the lost notices
        self.events_in: Callable[[bytes], str | None] = lambda table: None  # the keyspace events that a table sets
        self.revision = 0  # of the last table that was taken
        self.notices: deque[Notice] = deque()  # taken from the core, and left for the next step
        self._is_continued = self._is_watching = False  # calls are scheduled
        self._ended = 0  # the work for connections that have ended since the last step
        self.compiled: CompiledHub | None = None
        if type(driver.replica).__module__ == CORES["cython"]:
            from . import _compiled

            self.compiled = _compiled.CompiledHub(self)

    def tell_core(self) -> None:
        replica, audience, is_here = self.replica, self.audience, self.channels.has_subscribers()
        may_begin = self.revision < replica.users_revision()  # the notice of a table is on its way
        listens = bool(self.tracking.modes or is_here and (self.keyspace.events or may_begin))
        if listens != ((CHANGES, b"") in audience.own):
            audience.change((CHANGES, b""), 1 if listens else -1)
            audience.report()
        if (has_parcels := self.history.has_parcels()) != ((CHANGES, PARCELS) in audience.own):
            audience.change((CHANGES, PARCELS), 1 if has_parcels else -1)
            audience.report()
        self.history.follow_cell(PARCELS in audience.totals[CHANGES] and not replica.is_witness())
        replica.set_audience((self.compiled or audience).count if any(audience.totals[:CHANGES]) else None, is_here)
        replica.listen_to_changes(listens)
        replica.announce_commits(audience.totals[CHANGES].get(b"", 0) > listens)

    def counts(self) -> PushCounts:
        outlets, tracking = self.outlets, self.tracking
        channels, patterns, shards = map(len, self.channels.receivers)
        return PushCounts(
            sum(map(Listener.is_subscriber, outlets.listeners.values())), channels, patterns, shards,
            len(tracking.modes), len(tracking.table), tracking.readers, len(tracking.prefixes), outlets.closed)

    # --- connections
    def mark(self, conn: int, marks: int, is_on: bool) -> None:
        """Give marks of spec/pushes.py to a connection, or take them."""
        self.outlets.mark(self.outlets.of(conn), marks, is_on)

    def set_protocol(self, conn: int, resp: int) -> None:
        if (listener := self.outlets.listeners.get(conn)) is not None and listener.resp != resp:
            listener.resp = resp
            self.channels.follow_protocol(listener)

    def track(self, listener: Listener, mode: Mode | None) -> None:
        """Execute CLIENT TRACKING ON, or OFF for None."""
        if mode is None:
            self.tracking.end(listener)
        else:
            self.tracking.begin(listener, mode)
            self._keep_watching()
        self.tell_core()

    def reset(self, conn: int) -> None:
        """End the subscriptions and the tracking of a connection."""
        if (listener := self.outlets.listeners.get(conn)) is not None:
            self._end(listener)

    def _end(self, listener: Listener) -> None:
        self._ended += _END_WORK * (1 + sum(map(len, listener.names)))
        self.channels.clear(listener)
        self.history.forget(listener)
        self.track(listener, None)

    def forget(self, conn: int) -> None:
        """Forget a connection that is gone."""
        if (listener := self.outlets.listeners.get(conn)) is not None:
            listener.is_gone = True
            del self.outlets.listeners[conn]
            self.outlets.were_cut.append(listener)
            self._end_gone()

    def _end_gone(self) -> None:
        # Thousands may go at one moment, as when their proxy ends.
        gone = self.outlets.were_cut
        while gone and self._ended < STEP_WORK:
            if sum(map(len, gone[-1].names)) > STEP_NAMES:
                self._ended += _END_WORK * STEP_NAMES
                self.channels.clear(gone[-1], STEP_NAMES)
            else:
                self._end(gone.pop())
        if gone:
            self.continue_soon()

    # --- settings
    def choose_events(self, letters: str) -> None:
        """Take a valid value of `notify-keyspace-events`."""
        self.keyspace.choose(letters)
        self.tell_core()

    def announce(self, channel: bytes, message: bytes) -> None:
        """Deliver a message of this replica itself, but not to the pattern `*`: applications don't expect it there."""
        if self.channels.has_subscribers() or any(self.channels.overhearers):
            self.channels.under_way.append(self.channels.announcing(channel, message))
            self.continue_soon()

    # --- notices
    def poll(self) -> None:
        """Make pushes of some notices. Call this also before a request changes what its connection gets."""
        self.audience.receiver_work = RECEIVER_WORK
        if self.compiled is None:
            self._step()
        elif self.compiled.step(STEP_WORK, STEP_WORK // _SHARES):
            return
        self.tracking.evict()
        self.tracking.broadcast()
        self.outlets.flush()
        self._end_gone()
        if self.channels.under_way or self.notices or self.tracking.is_too_large():
            self.audience.receiver_work = BEHIND_WORK
            self.continue_soon()

    def _step(self) -> None:
        notices, outlets, patterns = self.notices, self.outlets, self.audience.patterns
        under_way = self.channels.under_way
        if not notices:
            notices += self.replica.drain_notices()
        most = outlets.work + patterns.work + STEP_WORK
        while (under_way or notices) and outlets.work + patterns.work < most:
            if under_way:
                self.channels.proceed(STEP_WORK // _SHARES)
            else:
                self.take(*notices.popleft())

    def continue_soon(self) -> None:
        """Have `poll` called after the present step."""
        if not self._is_continued:
            self._is_continued = True
            self._driver.call_later(0, self._continue)

    def _continue(self) -> None:
        self._is_continued, self._ended = False, 0
        self.poll()
        self._driver.touch()

    def take(self, kind: int, conn: int, detail: int, database: int, key: bytes, data: bytes) -> None:
        if kind == spec.NOTICE_MESSAGE:
            if self.history.keepers:
                self.history.add(key, data, SHARD if detail & PUBLISH_SHARD else CHANNEL)
            self.channels.deliver(key, data, SHARD if detail & PUBLISH_SHARD else CHANNEL)
        elif kind == spec.NOTICE_POSITION:
            self.history.mark(data, detail == spec.POSITION_TAIL)
        elif kind == spec.NOTICE_CHANGE:
            if self.tracking.modes and detail != EVENT_NEW:
                self.tracking.on_change(conn, detail, key)
            if detail in self.keyspace.events:
                self.keyspace.on_change(detail, database, key)
            elif detail == EVENT_LOST and self.keyspace.events:  # the ring has only changes
                self._close_subscribers(spec.LOST_IN_QUEUE)
        elif kind == spec.NOTICE_LOST and detail in _OF_MESSAGES:
            self._close_subscribers(detail)
        elif kind == spec.NOTICE_LOST:
            self.tracking.on_change(conn, EVENT_LOST, key)
            self._close_subscribers(detail)
            self.follow_users(self.replica.users())  # their notice may be among the lost ones
            if detail == spec.LOST_IN_QUEUE:
                self.on_overflow()
            self.on_cluster()
        elif kind == spec.NOTICE_CLUSTER:
            self.on_cluster()
        elif kind == spec.NOTICE_RELAY:
            self.on_relay(key, data)
        elif kind == spec.NOTICE_OPERATION:
            self.tracking.on_operation(conn, detail, data)
        else:
            self.follow_users(data)

    def follow_users(self, table: bytes) -> None:
        """Take a table of users, with its logged settings."""
        self.outlets.flush()
        if table_revision(table) > self.revision:
            self.revision = table_revision(table)
            self.outlets.work += _TABLE_BYTE_WORK * len(table)
            self.history.follow_users(table)
            if (letters := self.events_in(table)) is not None:
                self.keyspace.choose(letters)
        self.on_users()
        self.tell_core()

    def _close_subscribers(self, why: int) -> None:
        # They have missed something, and nothing else would tell them.
        listeners = [one for one in self.outlets.listeners.values() if one.gets_messages()]
        if why in _OF_MESSAGES:
            listeners = [*filter(_awaits_published, listeners)]
        if listeners:
            self._driver.log.warning(f"closed all subscribers: {_LOSSES[why]}")
        for listener in listeners:
            self.outlets.cut(listener)
        self.history.clear()

    def may_get_events(self, listener: Listener) -> bool:
        """Return whether keyspace events may be among a connection's messages. No history has those."""
        channels, patterns, _ = listener.names
        may_match = any(map(_KEYSPACE.match, channels)) or any(map(_OF_EVENTS.match, patterns))
        return may_match and bool(self.keyspace.events)

    # --- a replica that may miss changes
    def _keep_watching(self) -> None:
        if self.tracking.modes and not self._is_watching:
            self._is_watching = True
            self._driver.call_later(self._driver.limits.facts_s, partial(self._watch, self.replica.confirm()))
            self._driver.touch()

    def _watch(self, round: int) -> None:
        self._is_watching = False
        status = self.replica.status()
        is_master = status["lease_us_left"] and self.replica.is_confirmed(round)
        if not (is_master if status["serving"] else status["master"] and status["caught_up"]):
            self.tracking.invalidate_all()
            self.outlets.flush()
            self._driver.touch()
        self._keep_watching()
