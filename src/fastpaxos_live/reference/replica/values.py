"""Values: propose the open batch, and apply chosen values."""

from typing import TYPE_CHECKING

from ...codec.frames import Frame, value_encode, value_header
from ...codec.ops import op_places
from ...spec.formats import EPOCH, FEATURE_VERSIONS, FEATURES, MEMBERS, NOOP, OPERATIONS, VALUE_BYTES
from ...spec.limits import FLIGHT_BYTES_MAX, SHOWN_AHEAD_MS
from ..commands.apply import run
from ..commands.check import EPOCH_BYTES, value_is_sound
from . import connection as machine
from .client import Batch
from .replies import CHANGED, FULL

if TYPE_CHECKING:
    from .state import ReplicaState


class Values:
    """The layer above the log, with the functions that the log calls."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica

    def seal(self) -> bool:
        """Propose the open batch if it has content and the window has room; return whether it was proposed."""
        replica = self.replica
        batch, log = replica.open, replica.log
        if not (batch.count or batch.force or log.wants_value()) or not log.may_propose():
            return False
        flying, size = log.in_flight()
        if flying >= replica.config["window"] or flying and size + VALUE_BYTES + len(batch.body) > FLIGHT_BYTES_MAX:
            return False
        if (batch.count or batch.force) and log.full(len(batch.body)):  # there was room when the requests came
            replica.replies.fail_open(FULL)
            return False
        replica.sealed_ms = replica.clock_ms()
        value = value_encode(
            replica.seed, replica.sealed_ms, replica.dbs.shared.epoch, batch.count, OPERATIONS, bytes(batch.body))
        batch.checksum = value_header(value).checksum
        batch.sealed_us = replica.now
        batch.body.clear()
        replica.open = Batch()
        if batch.hooks:
            replica.flights[log.proposed() + 1] = batch
            replica.memory_limit.flying += batch.growth.memory
        log.propose(value)
        return True

    def deliver(self, instance: int, value: bytes) -> None:
        """Apply a chosen value; batches of another epoch have no effect."""
        replica = self.replica
        header = value_header(value)
        if instance <= replica.loaded:  # the snapshot has its effects
            replica.history.append((instance, header.checksum))
            return
        if header.kind == EPOCH:
            replica.dbs.shared.least_ms = replica.time_ms + SHOWN_AHEAD_MS
        replica.time_ms = max(replica.time_ms, header.time_ms)
        replica.counted.expired += replica.dbs.expire(replica.time_ms)
        batch = replica.flights.pop(instance, None)
        if header.kind == EPOCH:
            self._open_epoch(value[VALUE_BYTES:])
        elif header.kind == MEMBERS:
            replica.dbs.leap(header.epoch)
        elif header.kind == OPERATIONS and header.epoch == replica.dbs.shared.epoch:
            replica.operations += header.operations
            if batch is not None and batch.checksum == header.checksum:
                replica.replies.apply(value, batch)
                batch = None
            else:
                for at in op_places(value, VALUE_BYTES):
                    run(replica.dbs, value, at, replica.time_ms, 2, None)
        if batch is not None:
            replica.replies.fail(batch)
        replica.memory_limit.look()
        replica.log.note_work(replica.dbs.handled)
        replica.history.append((instance, header.checksum))
        replica.comparing.on_applied(instance)

    def _open_epoch(self, payload: bytes) -> None:
        replica = self.replica
        replica.dbs.shared.epoch += 1
        replica.opened = int.from_bytes(payload[:EPOCH_BYTES], "little")
        if int.from_bytes(payload[EPOCH_BYTES:], "little") & FEATURE_VERSIONS:
            replica.dbs.count_versions()
        replica.dbs.shared.created.begin(replica.dbs.shared.stamp)

    def on_role(self) -> None:
        """Note the beginning or the end of a mastership."""
        if self.replica.serving():
            self.replica.elections += 1
            return
        self.replica.replies.fail_open(CHANGED)
        holds, self.replica.reads_held = self.replica.reads_held, []
        for client in holds:
            if client.sending == machine.SENDING_HELD:
                self.replica.replies.close(client, CHANGED)

    def on_opening(self, walls: list[int], quorum: int) -> None:
        """Begin a mastership; `walls` has the wall clocks of the replicas that promised."""
        replica = self.replica
        replica.master_clock.begin(replica.time_ms, replica.wall, walls, quorum, replica.now)
        replica.sealed_ms = 0

    def is_sound(self, value: bytes) -> bool:
        """Return whether this value from a peer can be applied."""
        return value_is_sound(self.replica.seed, value)

    def on_frame(self, peer: int, frame: Frame) -> bool:
        return self.replica.forwarding.on_frame(peer, frame)

    def gap_value(self, before: bytes) -> bytes:
        time_ms = value_header(before).time_ms if before else self.replica.time_ms
        return value_encode(self.replica.seed, time_ms, 0, 0, NOOP, b"")

    def epoch_value(self, number: int) -> bytes:
        replica = self.replica
        payload = number.to_bytes(EPOCH_BYTES, "little") + FEATURES.to_bytes(8, "little")
        return value_encode(replica.seed, replica.clock_ms(), 0, 0, EPOCH, payload)

    def show_state(self) -> int:
        return self.replica.comparing.show()

    def hear_state(self, master: int, hash: int) -> bool:
        return self.replica.comparing.hear(master, hash)

    def confirm_state(self, shown_at: int) -> None:
        self.replica.comparing.confirm(shown_at)
