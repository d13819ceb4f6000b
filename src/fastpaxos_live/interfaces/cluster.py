"""The part of a replica's interface that the agent of a cluster uses."""

from typing import NamedTuple, Protocol


class SnapshotStep(NamedTuple):
    state: int  # SNAPSHOT_MORE; SNAPSHOT_LAST with the last chunk; SNAPSHOT_GIVEN_UP after a memory fault
    section: int
    database: int
    entries: int  # in the chunk
    chunk: bytes  # empty if the step has not completed one


class ClusterState(NamedTuple):
    """The applied state as far as moves depend on it, and the export."""

    steps: int  # as in `spec.cluster.ClusterRecord`, like the next three
    phase: int
    is_suspended: bool
    epoch: int  # at least the cell's own
    stamp: int  # of the last write
    time_ms: int  # the log time
    clock_ms: int  # at a master: its next entry has at least this time
    is_exporting: bool  # it exports, and no write was missed
    queued_bytes: int  # of the export's writes
    kept_bytes: int  # by its snapshot
    is_following: bool  # a running Redis, so its log time stands still


class MessageState(NamedTuple):
    """What a master knows of its cell's messages."""

    awaited: int  # the serial number of its last frame that needs receipts
    confirmed: int  # that of the last one that has them
    last_epoch: int  # the last earlier epoch that had messages for other cells, or may have had some
    last_count: int  # how many; INSTANCE_MAX: that is unknown


class CellClock(NamedTuple):
    """The master's clock as a replica has it. It reads `base_ms` at `base_us` since boot."""

    base_ms: int  # 0: this process has neither been master, nor copied one's clock
    base_us: int
    offset_ms: int  # wall time less log time, as applied


class ReplicaCluster(Protocol):
    """What a host needs for the cell's time, and in a cluster (spec/cluster.py), where NOTICE_CLUSTER wakes it."""

    def cluster_state(self) -> ClusterState: ...

    def cell_clock(self) -> CellClock: ...

    def copy_clock(self, base_ms: int, base_us: int, number: int = 0) -> bool:
        """Take a reading of the master's clock, for the next election. Return False if this replica leads.

        `number` is the sequence number of that master; 0: the reading is of no master.
        """

    def advance_clock(self, ms: int) -> bool:
        """As master, set the master's clock forward, so that keys expire that much sooner. Raises ValueError.

        Return False, and do nothing, while entries with the earlier time are in flight.
        """

    def propose_offset(self, offset_ms: int) -> None:
        """As master, end a batch with a change of the clock offset, unless steps are waiting. Raises ValueError."""

    def cluster_map(self) -> bytes:
        """Return the applied map; nothing without one."""

    def propose_steps(self, steps: bytes) -> None:
        """As master, end a batch with these operations, as soon as the disks have room. Raises ValueError.

        They are applied in this mastership's epoch, or never.
        """

    def require_map(self, is_on: bool) -> bool:
        """Change `Config.needs_map`, and return what it was."""

    def hold_writes(self, is_on: bool) -> None:
        """Let writes wait before they enter a batch, at most until the mastership ends."""

    def begin_export(self, slots: bytes, bytes_max: int) -> bool:
        """Begin a snapshot of the slots whose byte is not 0, and keep their writes, up to that many bytes.

        Return False while there is another snapshot or export.
        """

    def step_export(self) -> SnapshotStep:
        """Do what `step_snapshot` does, for STEP_KEYS. The snapshot ends with its last chunk."""

    def take_writes(self, bytes_max: int) -> bytes:
        """Return the next writes for STEP_WRITES, until they have and have handled that many bytes."""

    def end_export(self) -> None: ...

    def foreign_keys(self, database: int, cursor: int) -> tuple[int, bytes]:
        """Return the next cursor, and keys for STEP_SWEEP, also hidden ones. The first and the last cursor are 0."""

    def publish(self, channel: bytes, message: bytes) -> None:
        """As master, publish a message of another cell."""

    def skip_messages(self) -> None:
        """As master, let all replicas close their subscribers, since messages of another cell were lost."""

    def message_state(self) -> MessageState: ...
