"""Pushes, and the notices from which the driver makes them (docs/internals/pushes.md).

Messages, changes and the operations of tracked connections reach the driver in one queue, in the order in which they
happened here. messages.py brings the messages here.
"""

from collections import deque
from collections.abc import Callable

from ...codec.ops import op_decode, op_places, op_size
from ...interfaces import Notice
from ...spec import pushes as spec
from ...spec.errors import ERR_CALL
from ...spec.formats import PositionRecord, packing
from ..commands.request import CALL, READ, REPLY, WRITE, may_call
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from .client import Client, Clients, Scheduler, is_malformed

_POSITION = packing(PositionRecord)


class Pushes:
    """The notices of one replica."""

    def __init__(self, log: PaxosLog, dbs: Databases, clients: Clients, scheduler: Scheduler) -> None:
        self.log, self.dbs, self.clients, self.scheduler = log, dbs, clients, scheduler
        self.count_receivers: Callable[[bytes, int], tuple[int, int]] | None = None  # the driver's
        self.has_subscribers = False  # at this replica
        self.notes_positions = False  # the driver keeps a history of the messages
        self.notices: deque[Notice] = deque()
        self.bytes = 0  # of the notices
        self.relays = 0  # at least the number of NOTICE_RELAY in this replica's last epoch as master
        self._held: deque[tuple[int, bytes]] = deque()  # messages, each with the revision of the users that it awaits
        self._held_bytes = 0
        self.users_revision: Callable[[], int]  # the replica sets it
        self.announces = False  # followers learn of each commit at once
        self.announces_until = 0  # until then they learn of it at once in any case, since clients wait there
        self.has_new_epoch = False  # they learn of it at once in this turn: their streams wait for the epoch
        self.announced = 0  # the last instance for which they did

    def end_turn(self, now: int) -> None:
        """Queue the changes, and announce the last commit if somebody waits for it."""
        log = self.log
        self.take_changes()
        announces = self.announces or now < self.announces_until or self.has_new_epoch
        self.has_new_epoch = False
        if announces and log.serving() and self.announced < log.applied() == log.proposed():
            self.announced = log.applied()
            log.tick(nudge=True)

    # --- notices
    def drain(self) -> list[Notice]:
        self.take_changes()
        notices = [self.notices.popleft() for _ in range(min(len(self.notices), spec.NOTICES_MAX))]
        self.bytes -= sum(map(_size, notices))
        return notices

    def take_changes(self, conn: int = spec.NOBODY_ID) -> None:
        """Queue the changes since the last call, as those of that connection."""
        while (change := self.dbs.shared.feed.next_unheard()) is not None:
            self._add(Notice(spec.NOTICE_CHANGE, conn, change.event, change.database, change.key, b""))

    def _add(self, notice: Notice) -> None:
        if self.bytes + _size(notice) > spec.NOTICES_BYTES_MAX and self.notices:
            self.notices.clear()
            self.bytes = 0
            self.relays += 1  # the driver skips one for the other cells
            self._add(Notice(spec.NOTICE_LOST, spec.NOBODY_ID, spec.LOST_IN_QUEUE, 0, b"", b""))
        self.notices.append(notice)
        self.bytes += _size(notice)

    def note_users(self, table: bytes = b"") -> None:
        """Give the driver a new table of users, in order with changes and messages: it has settings and rights."""
        self.take_changes()
        self._add(Notice(spec.NOTICE_USERS, spec.NOBODY_ID, 0, 0, b"", table))
        if self.has_subscribers:
            self.dbs.shared.feed.listen(True)  # keyspace events may begin here; the driver ends this otherwise
        while self._held and self._held[0][0] <= self.users_revision():
            _, messages = self._held.popleft()
            self._held_bytes -= len(messages)
            self._note_messages(messages)

    def note_cluster(self) -> None:
        self.take_changes()
        self._add(Notice(spec.NOTICE_CLUSTER, spec.NOBODY_ID, 0, 0, b"", b""))

    def lose(self, why: int) -> None:
        """Let the driver close the subscribers, which can't get all that they wait for."""
        self._held.clear()
        self._held_bytes = 0
        if self.has_subscribers:
            self._add(Notice(spec.NOTICE_LOST, spec.NOBODY_ID, why, 0, b"", b""))

    # --- marked connections
    def divert(self, client: Client) -> None:
        """Make a call of the request that a subscriber with RESP2 has just sent."""
        if not client.marks & spec.MARK_SUBSCRIBED or client.transaction != machine.TRANSACTION_OUTSIDE:
            return
        if client.kind != CALL and client.command and not is_malformed(client):
            client.answer(*((b"", CALL) if may_call(client.parser.args) else (ERR_CALL, REPLY)))

    def follow_caching(self, client: Client) -> None:
        """Relate the request that was just taken to CLIENT CACHING. A transaction counts as one."""
        if client.transaction != machine.TRANSACTION_OUTSIDE:
            return
        if client.caching == spec.CACHING_NEXT:
            if client.command != "client":
                client.caching = spec.CACHING_THIS if client.kind in (READ, WRITE) else spec.CACHING_NONE
        elif client.caching:
            client.caching = spec.CACHING_NONE if machine.connection_quiet(client) else spec.CACHING_PERHAPS

    def note_operation(self, client: Client, operation: bytes, *, is_executed: bool) -> None:
        """Note an operation of a marked connection. Before one is executed, call `take_changes`."""
        if client.marks & spec.MARK_TRACKED:
            self.take_changes(client.id if is_executed else spec.NOBODY_ID)
            self._add(Notice(
                spec.NOTICE_OPERATION, client.id, client.caching, 0, b"", operation[: op_size(operation, 0)]))
            client.caching = spec.CACHING_NONE

    def note_keys(self, client: Client, read: bytes, caching: int) -> None:
        """Note a read that a script has made, if its connection is tracked."""
        if client.marks & spec.MARK_TRACKED:
            self.take_changes()
            self._add(Notice(spec.NOTICE_OPERATION, client.id, caching, 0, b"", read))

    def note_writes(self, client: Client) -> None:
        """Note that the changes since `take_changes` are those of a tracked connection's script."""
        self.take_changes(client.id)
        self._add(Notice(spec.NOTICE_OPERATION, client.id, 0, 0, b"", b""))

    # --- messages
    def count(self, channel: bytes, flags: int) -> int:
        """Return how many subscriptions in the cell a message to this channel has."""
        receivers, work = self.count_receivers(channel, flags) if self.count_receivers else (0, 0)
        self.scheduler.spent += work  # it shortens the turn, but is the driver's effort
        return receivers

    def note_relay(self, channel: bytes, message: bytes) -> None:
        self.relays += 1
        self._add(Notice(spec.NOTICE_RELAY, spec.NOBODY_ID, 0, 0, channel, message))

    def _note_messages(self, messages: bytes) -> None:
        for at in op_places(messages, 0):
            _, flags, _, [(channel, message)] = op_decode(messages, at)
            self.note_message(channel, message, flags)

    def note_message(self, channel: bytes, message: bytes, flags: int) -> None:
        if self.has_subscribers:
            self.take_changes()
            self._add(Notice(spec.NOTICE_MESSAGE, spec.NOBODY_ID, flags, 0, channel, message))

    def note_position(self, epoch: int, serial: int, logged: int, detail: int = 0) -> None:
        """Tell the driver that it has had all messages up to here, if that is so."""
        if self.notes_positions and not self._held:
            data = _POSITION.pack(epoch, serial, logged)
            self._add(Notice(spec.NOTICE_POSITION, spec.NOBODY_ID, detail, 0, b"", data))

    def take(self, revision: int, messages: bytes) -> None:
        """Queue messages as soon as the users have that revision."""
        if not messages or not self.has_subscribers:
            return
        if not self._held and revision <= self.users_revision():
            self._note_messages(messages)
        elif self._held_bytes + len(messages) > spec.HELD_BYTES_MAX and self._held:
            self.lose(spec.LOST_ON_THE_WAY)
        else:
            self._held.append((revision, messages))
            self._held_bytes += len(messages)


def _size(notice: Notice) -> int:
    return spec.NOTICE_BYTES + len(notice.key) + len(notice.data)
