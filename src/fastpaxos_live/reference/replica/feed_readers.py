"""FPL.CHANGES: calls that read the feed, and wait for it (docs/internals/feed.md).

The driver parses a call, and the core answers it. Watchers take turns within a budget of their own, so neither many of
them nor a long search holds up the replica.

A replica has every change from its *floor* to its *end*. The floor is where the history began, the end of the loaded
snapshot, or the last change that was dropped, whichever is latest. A cursor is judged in this order:

1. NOHISTORY if it names another history and is not beyond the end: this replica has applied that position, and the
   history there is another one or has ended since.
2. NOHISTORY if it names another history that is older than the log time: one that begins in an entry still to come
   can't be.
3. If it is beyond the end, the replica lags. The call waits, and then gets TRYAGAIN.
4. TRIMMED if it is below the floor, since there may be a gap.

A replica that is cut off would show no changes for ever, so it answers CLUSTERDOWN once it has had no master for
`wait_master_ms`. Waiting calls are visited after an entry is applied, and at least ten times a second, to notice closed
connections. Their budget in a turn is as large as that of all other requests, and one call may use a quarter of it.
"""

from collections import deque
from dataclasses import dataclass

from ...codec.glob import Glob, pattern_work
from ...codec.reply import array, bulk, integer, line, null
from ...codec.users import Check, Demand
from ...interfaces import Change, ChangesQuery
from ...spec import events
from ...spec.commands import COMMANDS
from ...spec.errors import (
    ERR_BEHIND,
    ERR_COST,
    ERR_NO_AUTH,
    ERR_NO_HISTORY,
    ERR_NO_MASTER,
    ERR_NO_WATCHING,
    ERR_STOPPING,
    ERR_STRANDED,
    ERR_TRIMMED,
    ERR_WORK,
)
from ...spec.limits import INSTANCE_MAX, PATTERN_WORK_MAX, WATCHERS_US, WORK_CHANGE
from ...spec.rights import DENIED_COST, DENIED_KEY, KEY_READ
from ..commands.feed import reply_cursor
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from ..store.feed import Position, Reader
from . import connection as machine
from .admission import Admission
from .client import Client
from .clock import Clock
from .requests import Requests


@dataclass(slots=True)
class Watcher:
    """One call."""

    client: Client
    query: ChangesQuery
    glob: Glob | None
    position: Position  # no change before it is left to show
    began_at: int
    reader: Reader | None = None  # at that position; None: this replica has not reached it yet


class _Refused(Exception):
    """The call ends with this error."""


class Watchers:
    """The calls of FPL.CHANGES that one replica has not answered yet."""

    def __init__(self, clock: Clock, log: PaxosLog, dbs: Databases, admission: Admission, requests: Requests) -> None:
        self.clock, self.log, self.admission, self.requests = clock, log, admission, requests
        self.shared, self.feed = dbs.shared, dbs.shared.feed
        self.wait_us, self.work_max = admission.config["wait_master_us"], requests.scheduler.work_max
        self.waiting: deque[Watcher] = deque()
        self._seen = 0  # the last instance when they were last visited
        self._due_at = 0  # when to visit them although nothing was applied
        self._work = 0  # in this turn

    def add(self, client: Client, query: ChangesQuery) -> None:
        glob = None if query.pattern is None else Glob(query.pattern)
        self.waiting.append(Watcher(client, query, glob, (query.instance, query.number), self.clock.now))
        self._due_at = 0

    def wakeup(self) -> int:
        """Return when `serve` has something to do."""
        if not self.waiting:
            return INSTANCE_MAX
        return 0 if self._seen != self.feed.instance or self.requests.is_stopping else self._due_at

    def serve(self) -> None:
        """Visit each watcher, as far as the budget allows."""
        if self.clock.now < self.wakeup():
            return
        self._seen, self._due_at, self._work = self.feed.instance, self.clock.now + WATCHERS_US, 0
        for _ in range(len(self.waiting)):
            if self._work >= self.work_max:
                self._due_at = 0
                return
            watcher = self.waiting.popleft()
            if watcher.client.connection != machine.CONNECTION_CALLING:
                continue
            try:
                reply = self._visit(watcher)
            except _Refused as error:
                reply = error.args[0]
            if reply:
                self.requests.answer(watcher.client, reply, close=False, refused=False)
            else:
                self.waiting.append(watcher)

    def _visit(self, watcher: Watcher) -> bytes:
        # Returns the reply, or nothing if the call goes on.
        feed, history = self.feed, watcher.query.history
        is_behind = feed.end() < watcher.position
        if self.requests.is_stopping:
            return ERR_STOPPING
        # A history that is yet to begin here can't be older than the log time.
        if history != feed.history and (not is_behind or history < self.shared.time_ms):
            return ERR_NO_HISTORY
        if is_behind:
            return b"" if self._waits(watcher, self.wait_us) else ERR_BEHIND
        if watcher.position < feed.floor:
            return ERR_TRIMMED
        found = self._search(watcher)
        if not found:
            if watcher.position < feed.end():
                self._due_at = 0
                return b""
            if self.admission.is_stranded:
                return ERR_NO_MASTER if self.admission.masterless else ERR_STRANDED
            if self._waits(watcher, watcher.query.block_us):
                return b""
        return array([reply_cursor(history, watcher.position), array(found)])

    def _waits(self, watcher: Watcher, us: int) -> bool:
        # Returns whether the call may still wait. The end of the input may mean that the client is gone.
        ends_at = watcher.began_at + us
        if self.clock.now >= ends_at or watcher.client.receiving == machine.RECEIVING_ENDED:
            return False
        self._due_at = min(self._due_at, ends_at)
        return True

    def _search(self, watcher: Watcher) -> list[bytes]:
        # Advances the position, and returns the changes to show on the way.
        found: list[bytes] = []
        most = self._work + self.work_max // 4
        watcher.reader = watcher.reader or self.feed.seek(watcher.position)
        while len(found) < watcher.query.most and self._work <= most:
            change = self.feed.next(watcher.reader)
            if change is None:
                watcher.position = self.feed.end()
                break
            watcher.position = change.instance, change.number
            self._work += WORK_CHANGE
            if self._is_wanted(watcher, change) and self._may_read(watcher.client, change):
                key = null(watcher.client.resp) if change.event in events.WITHOUT_KEY else bulk(change.key)
                found.append(array([
                    line(events.NAMES[change.event].encode()), key, integer(change.version),
                    reply_cursor(watcher.query.history, watcher.position)]))
                self._work += len(found[-1])
        return found

    def _is_wanted(self, watcher: Watcher, change: Change) -> bool:
        if change.event in (events.EVENT_FLUSHALL, events.EVENT_SLOTS):
            return True
        if change.database != watcher.client.database or change.event == events.EVENT_NEW:
            return False
        if watcher.glob is None or change.event in events.WITHOUT_KEY:
            return True
        allowed = watcher.glob.work = pattern_work(len(watcher.query.pattern or b""), len(change.key))
        matches = watcher.glob.matches(change.key)
        self._work += allowed - max(watcher.glob.work, 0)
        if watcher.glob.work < 0:
            raise _Refused(ERR_WORK)
        return matches

    def _may_read(self, client: Client, change: Change) -> bool:
        # The rights are the present ones: they may have changed while the call waited.
        if not client.is_guarded:
            return True
        if client.grant is None:
            raise _Refused(ERR_NO_AUTH)
        check = Check(client.grant)
        keys = [] if change.event in events.WITHOUT_KEY else [(change.key, KEY_READ)]
        reason = check.denial(Demand(COMMANDS["fpl.changes"], None, keys))
        self._work += PATTERN_WORK_MAX - max(check.work, 0)
        if reason and reason != DENIED_KEY:
            raise _Refused(ERR_COST if reason == DENIED_COST else ERR_NO_WATCHING)
        return not reason
