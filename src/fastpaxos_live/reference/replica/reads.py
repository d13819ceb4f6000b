"""Reads, and the lease check before their replies leave (PML 5.2)."""

from typing import TYPE_CHECKING

from ...codec.ops import op_code
from ...spec.limits import SHOWN_AHEAD_MS
from ...spec.operations import DUE_TAKES_LONG, OP_KEYS
from ..commands.apply import asks_time, is_due, is_left_time
from ..commands.bounds import reply_bound
from . import connection as machine
from .client import LATE_READ_HOOK, READ_HOOK, Client
from .keys import list_keys
from .replies import ERR_DISK_FULL
from .requests import ERR_COST

if TYPE_CHECKING:
    from .state import ReplicaState


class Reading:
    """The reads of one replica's clients."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica

    def read(self, client: Client) -> bool:
        replica = self.replica
        if client.sending == machine.SENDING_HELD and client.held_since:
            # Replies of earlier reads wait for a heartbeat. This one would need a later one, and keep them back, too.
            replica.turns.waiting.append(client)
            return False
        what = machine.connection_read(client)
        if not what:
            return False
        if op_code(client.data, 0) == OP_KEYS:
            return what == machine.DO_RUN and list_keys(replica, client)
        if what == machine.DO_HOOK:
            assert client.batch is not None
            if client.batch is replica.open:
                return replica.replies.hook_read(client, client.batch, READ_HOOK)
            if asks_time(client.data, 0):
                return self._read_behind_time(client)
            return replica.replies.hook_read(client, client.batch, LATE_READ_HOOK)
        if replica.requests.is_too_costly(client):
            return replica.requests.refuse(client, ERR_COST)
        if is_due(replica.dbs, client.data, 0, replica.clock_ms()) or self._is_ahead(client.data):
            return self._read_behind_time(client)
        replica.replies.read(client, replica.shown_ms())
        self.hold(client)
        return True

    def _is_ahead(self, read: bytes) -> bool:
        # Whether the read would show a time that a new master does not know of. While the disk is full, it shows an
        # earlier one.
        replica = self.replica
        return (
            replica.clock_ms() > replica.time_ms + SHOWN_AHEAD_MS
            and is_left_time(replica.dbs, read, 0)
            and not replica.log.full(len(replica.open.body))
        )

    def _read_behind_time(self, client: Client) -> bool:
        # Answers the read after a value that carries the time.
        replica = self.replica
        if replica.log.full(len(replica.open.body)):
            return replica.requests.refuse(client, ERR_DISK_FULL)
        if not replica.replies.hook_read(client, replica.open, READ_HOOK):
            if op_code(client.data, 0) in DUE_TAKES_LONG:  # `is_due` has listed its keys
                replica.turns.work(reply_bound(replica.dbs, client.data))
            return False if client.pending else replica.requests.wait_for_room(client)
        replica.room_at = replica.now
        replica.open.force = True
        return True

    def hold(self, client: Client) -> None:
        """Hold back the reply of a read, and all later ones, until the lease check."""
        if machine.connection_shown(client):
            self.replica.reads_held.append(client)
        client.held_since = 0

    def release(self) -> None:
        """Check the lease (PML 5.2): after the reads, with a clock sampled after them, before their replies leave.

        A reply that the lease does not cover waits for a heartbeat sent after the read. When a majority has answered
        that heartbeat at this master's number, no other replica can have been master at the time of the read. With
        `quorum_reads` the lease covers nothing, so no answer depends on clocks.
        """
        replica = self.replica
        covered = not replica.config.get("quorum_reads", False) and replica.log.may_read()
        still = []
        for client in replica.reads_held:
            if client.sending != machine.SENDING_HELD or client.connection == machine.CONNECTION_GONE:
                continue
            if not covered and not client.held_since:
                client.held_since = replica.now
            if covered or replica.log.confirmed(client.held_since):
                machine.connection_covered(client)
                replica.mark_ready(client)
                if client.connection == machine.CONNECTION_WAITING:
                    replica.turns.queue(client)
            else:
                still.append(client)
        replica.reads_held = still
        if still and (replica.now >= replica.nudged + replica.config["beat_us"] // 4 or self._is_answered()):
            replica.nudged = replica.now
            replica.log.tick(nudge=True)

    def _is_answered(self) -> bool:
        # The replies that still wait came after the last heartbeat that was sent for others.
        return self.replica.log.confirmed(self.replica.nudged)
