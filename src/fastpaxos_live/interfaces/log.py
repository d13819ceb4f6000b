"""The interface of the replicated log, which a replica and the member of an embedded log share."""

from collections.abc import Iterable
from typing import NamedTuple, Protocol

from .config import Config


class Channel(NamedTuple):
    peer: int
    channel: int  # 0: consensus; 1: forwarding, catch-up and snapshots


class DiskWrite(NamedTuple):
    """A group of log records to be written."""

    position: int
    data: bytes
    must_sync: bool  # under any fsync policy


class DiskRead(NamedTuple):
    """A part of the log to be read, for a peer that catches up."""

    position: int
    length: int


class SnapshotFrame(NamedTuple):
    """A frame about a snapshot; `send_part` takes the same fields."""

    peer: int
    type: int  # one of `spec.formats.OF_DRIVER`
    instance: int
    offset: int
    size: int
    data: bytes


class PeerDisk(NamedTuple):
    """What a replica has reported of its disk."""

    disk_id: int
    instance: int  # that disk has the log up to here; 0: it has reported nothing


class PeerState(NamedTuple):
    """What a replica knows of another one since their last handshake. Only a master gets answers regularly."""

    connected: bool  # both channels are open
    disk_id: int  # 0: unknown
    answered_us: int  # when it last answered, as a voter or not (boot_us); 0: never
    voted_us: int  # when it last answered as a voter; 0: never
    commit: int  # it has the log up to this instance, as it reported
    behind: int  # chosen entries that it lacks; for a non-voting one, those that it lacked when it last answered


class Levels(NamedTuple):
    """The levels of a replica (spec/levels.py)."""

    current: int  # in force after the last entry applied
    needed: int  # the highest that its log has had, or is about to get: no program of a lower one may run or connect
    supported: int  # the highest of this program
    peers: list[int]  # by id, `supported` of each connected replica and of this one; 0: it is not connected


class HandOverState(NamedTuple):
    """How far a replica's last hand-over has got."""

    outcome: int  # a code of spec/handover_codes.py
    master: int  # the master that can be reached now, or 0


class Divergence(NamedTuple):
    """A master whose log hash differs from this replica's."""

    master: int  # 0: none does
    instance: int  # up to which the logs were compared


class Transition(NamedTuple):
    """A step of a state machine."""

    boot_us: int
    row: str
    message: str
    changed: dict[str, tuple[int, int]]  # by variable, except for maps: the values before and after


class ChosenEntry(NamedTuple):
    instance: int
    value: bytes


class Message(NamedTuple):
    peer: int
    data: bytes


class LogInterface(Protocol):
    """The part of the interface that belongs to the log, whatever the layer above: disk, peers and time."""

    # --- start: the log is replayed before any other feed
    def feed_log(self, data: bytes | memoryview) -> int:
        """Replay whole groups from the start of `data`; return the number of bytes consumed (a multiple of 64).

        The replay stops before the first byte that does not begin a complete valid group. `disk/recovery.py` decides
        how to go on from there. With `replay_work_max` it may stop after any group: then feed the rest again.
        """

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        """Note, before `feed_log`, that the log begins at this position: a snapshot has everything up to `instance`.

        `history` is the log hash up to there, and `members` a log entry of the kind MEMBERS with the members then.
        Raises ValueError for another kind of entry.
        """

    def fits_snapshot(self, instance: int, history: int) -> bool:
        """Return, after the replay, whether the log reaches that snapshot and has its hash; else the state is wrong."""

    def start(self, boot_us: int, wall_ms: int) -> None:
        """End the replay, and stay silent for one lease or `silence_us`, while earlier grants may last."""

    # --- feeds
    def clock(self, boot_us: int, wall_ms: int) -> None:
        """Set the time.

        The driver samples the time after it receives bytes and before it feeds them: a grant must never seem older than
        the frame that it answers.
        """

    def beyond(self) -> int:
        """Return how many members the log names that this replica's configuration lacks.

        Without them a majority of the others may lack chosen entries, so such a replica must not start. With managed
        members the result is 0.
        """

    def incarnation(self) -> int:
        """Return the incarnation of the disk with which this replica votes, or 0 if it does not vote yet."""

    def is_back(self) -> bool:
        """Return whether this replica votes, and that is durable in its log."""

    def highest(self) -> int:
        """Return the last instance that this replica has accepted or learned; 0: the log is empty."""

    def newest(self) -> int:
        """Return the sequence number at which the entry of `highest` was proposed; 0: the log is empty.

        If only a snapshot has that entry, return the number at which its last epoch began.
        """

    def stored(self) -> list[PeerDisk]:
        """Return by replica id what each has reported: it must still have that after a restart (`peers/notes.py`)."""

    def log_divergence(self) -> Divergence:
        """Return the master that has another entry chosen where this replica knows a chosen one.

        That happens only if a disk has lost durable data. The replica must stop, and must not rebuild: its log may be
        the only one that has an acknowledged write.
        """

    def is_taken(self, peer: int, disk_id: int) -> bool:
        """Return whether that replica is connected with its voting disk, and `disk_id` is another one."""

    def meet_peer(self, peer: int, disk_id: int, begun: bool) -> None:
        """Note which disk a peer has, and whether its `highest` was above 0 when it said so.

        Call this after each handshake of channel 0, before `open_peer`.
        """

    def sub_lease_wait(self) -> int:
        """Return how long (us) this replica, as the master, waits for the end of a sub-lease; 0: it lends none."""

    def note_death(self, peer: int, wait_us: int) -> None:
        """Note that the process of the newest channel 0 will never run again, and take a turn.

        `wait_us`, at most SPAN_US_MAX, is its `sub_lease_wait`.
        """

    def open_peer(self, peer: int, channel: int) -> None:
        """Open a channel after a successful handshake; data queued for an older connection is dropped."""

    def feed_peer(self, peer: int, channel: int, data: bytes) -> bool:
        """Feed bytes received after the handshake; False means a bad frame, and the driver closes the connection."""

    def close_peer(self, peer: int, channel: int) -> None: ...

    def durable(self, position: int) -> None:
        """Note that everything below this log position is as durable as the policy asks."""

    def durable_position(self) -> int:
        """Return the position up to which the log is known to be durable."""

    def appended_position(self) -> int:
        """Return a position that `durable_position` reaches once all that was appended so far is durable."""

    def limit_log(self, position: int, end: int = 0) -> None:
        """Limit the log's growth because the disk is full; `position` 0 lifts the limit.

        The log should not grow beyond `position`: the replica refuses writes before that, if they can be refused. Other
        writes may go on a little, up to `end` if that is given.
        """

    def read_done(self, position: int, data: bytes) -> int:
        """Feed the answer to one of `drain_reads`, in order; `data` is empty if the read failed.

        Return an instance whose record is corrupted, or 0. The replica has then lost data that it promised to keep
        (PML 5.1), and must stop.
        """

    # --- snapshots and compaction (PML 5.5); disk/snapshots.py has the files
    def delivered(self) -> int:
        """Return the last instance that the log has handed to the layer above."""

    def keeps(self, instance: int) -> bool:
        """Return whether the disk has all entries up to this applied instance, so that a start leads to it.

        Raises ValueError if the instance was not applied.
        """

    def needs_from(self, instance: int) -> int:
        """Return the position up to which the log may be compacted once a snapshot of `instance` is durable."""

    def commit_us(self) -> int:
        """Return how long the next commit or promise may take, judged by recent commits and the slowest syncs."""

    def relax_syncs(self, is_relaxed: bool) -> None:
        """Tell the replica whether the driver syncs only the groups that ask for it; at first it syncs each."""

    def note_crash(self, partners: Iterable[int], wait_us: int) -> None:
        """Tell a replica that has just started that its machine has crashed; see spec/machines/crash.py."""

    def has_crashed(self) -> bool:
        """Return whether it may still lack an entry or a promise that it had before `note_crash`."""

    def is_caught_up(self) -> bool:
        """Return whether it is the master, or hears one and keeps up with its commit index."""

    def cut_log(self) -> None:
        """Write a group at which the log may begin, although it is not the first of a file. A turn must follow."""

    def skip_log(self, position: int) -> None:
        """Write a group at the beginning of the file after that position's, unless the log is there already.

        That leaves a gap, which no start can replay: the log must soon be compacted beyond it. A turn must follow.
        """

    def note_unlinked(self, is_unlinked: bool) -> None:
        """While the log's open file is lost and no other can be made, refuse entries as on a full disk."""

    def abstain(self, abstains: bool) -> None:
        """Begin or cease to stay out of elections, as with a stalled disk. Only a replica that is no master may begin.

        It still takes the entries of a master. A turn must follow.
        """

    def is_witness(self) -> bool:
        """Return `Config.witness`."""

    def leads_to(self, instance: int, history: int) -> bool | None:
        """Return whether this was the log hash when that instance was applied. A witness keeps that hash from now on.

        None: a witness reads it from its log; a turn must follow, and then another call.
        """

    def forget_log(self, instance: int, position: int, history: int = 0) -> None:
        """Note that the log is compacted up to the position that `needs_from` has returned for this instance.

        A witness needs `history`, the log hash up to there.
        Raises ValueError if the log has not applied that much, or is compacted further.
        """

    def lacks(self) -> list[int]:
        """Return the peers that have compacted what this replica lacks; none while any peer's log may have it."""

    def reads_ahead(self) -> int:
        """Return how many parts of the log were sent ahead of their requests: it grows while a peer lags far."""

    def drain_parts(self) -> list[SnapshotFrame]:
        """Return the frames about snapshots that peers have sent."""

    def send_part(self, peer: int, type: int, instance: int, offset: int, size: int, part: bytes) -> bool:
        """Send a frame of a type in `spec.formats.OF_DRIVER`; return False if the channel is closed or full.

        Raises ValueError for another type, and for a part that is too long.
        """

    # --- members. Any id up to REPLICAS_MAX may connect, whatever its standing. Lists by id end at the highest id that
    # the configuration, a members entry or a handshake has had, except that of `peer_states`.
    def members(self) -> bytes:
        """Return a log entry that names the current members."""

    def members_instance(self) -> int:
        """Return the instance of the last members entry applied, or of a later snapshot that the log began with."""

    def change_members(self, members: bytes) -> int:
        """Begin to change the members to those of this entry; return 0, or a reason (CHANGE_* in spec/formats.py).

        Only the records of the entry count. They are those of `members` with other standings and texts, and perhaps
        further ones. The log sets the disk id and the incarnation of each new voter, and marks the entry as managed.

        A majority of the new voters must first promise the master's number. If they don't within two election
        timeouts, the change ends without any effect. Raises ValueError for bytes that are no list of records.
        """

    def is_changing(self) -> bool:
        """Return whether this master is busy with a members entry, up to when its disk has that it is chosen.

        Once that is over, a change has taken effect if `members_instance` has moved and `members` shows it. If not, it
        never will, provided that the mastership has lasted.
        """

    def peer_states(self) -> list[PeerState]:
        """Return the state of each replica by id, from 0 to REPLICAS_MAX; this one is connected and answers now."""

    # --- levels (spec/levels.py)
    def levels(self) -> Levels: ...

    def meet_level(self, peer: int, level_max: int) -> None:
        """Note the highest level of a peer's program, after each handshake. `feed_peer` refuses one that is too low."""

    def meet_witness(self, peer: int, is_witness: bool) -> None:
        """Note whether a peer is a witness, after each handshake. No promise or vote depends on it."""

    def raise_level(self) -> list[int]:
        """Begin to raise the cell to the highest level of this program, and return [].

        If members are not connected, or don't support it, do nothing and return them. Raises ValueError unless this
        replica is the master.
        """

    def level_wanted(self) -> int:
        """Return a level that the driver must record durably, or 0. Until then `drain_disk` returns nothing."""

    def level_stored(self, level: int) -> None:
        """Note that the result of `level_wanted` is durable. It is the `level_stored` of the next start."""

    # --- hand-over
    def hand_over(self, to: int) -> int:
        """Begin to pass the mastership to that replica, or to the best one for 0. A turn must follow.

        Return 0, or the code of spec/handover_codes.py that says why it can't begin. Within HANDOVER_LEASES leases, or
        more after time-outs, this replica has stepped down or given up. `host/handover.py` waits for that.
        """

    def abort_hand_over(self) -> None:
        """Stay master, unless this replica has stepped down already. A turn must follow."""

    def hand_over_state(self) -> HandOverState: ...

    # --- leases
    def lease_duration_wanted(self) -> int:
        """Return a lease duration (us) that the driver must make durable; 0: there is nothing to do.

        It is the `silence_us` of the next start. Until `lease_duration_stored`, the replica grants no lease that is
        longer than the previous one.
        """

    def lease_duration_stored(self, span_us: int) -> None:
        """Note that the result of `lease_duration_wanted` is durable, and that nothing newer was written."""

    def turn(self, boot_us: int, wall_ms: int) -> None:
        """End a turn, with a freshly sampled clock: timers, sealing, then the lease check that releases reads."""

    # --- drains
    def drain_peers(self) -> list[Channel]:
        """Return the connections to peers that have output, in ascending order."""

    def drain_peer(self, peer: int, channel: int) -> bytes: ...

    def drain_disk(self) -> DiskWrite | None:
        """Return the next group; None if there is none, or until `durable` has reached the end of the last one."""

    def drain_reads(self) -> list[DiskRead]: ...

    def wakeup(self) -> int:
        """Return when `turn` must be called at the latest (boot_us).

        The compiled core sometimes returns an earlier time than the reference, while it has memory to free, which it
        does in parts.
        """

    # --- inspection
    def rows(self) -> dict[str, int]:
        """Return how often each row of the state machines was taken, by name."""

    def drops(self) -> dict[str, int]:
        """Return how many frames were dropped since the start, by the reasons that `spec/drops.py` names."""

    def trace_rows(self, on: bool) -> None:
        """Start or stop recording rows for `drain_rows`; a stop discards the recorded ones."""

    def drain_rows(self) -> list[Transition]:
        """Return the rows taken since the last call, at most the last 4096, without those of a replay."""


class LogMember(LogInterface, Protocol):
    """A log for applications other than the store (PML figure 2).

    Values have a header that states their kind (`spec/formats.py`). They come out as they were proposed, in the same
    order on every member.
    """

    def __init__(self, config: Config) -> None:
        """Create a member from the settings up to `election_us`, and `window`."""

    def propose(self, value: bytes) -> bool:
        """Propose a value; return False if that is not possible now.

        Only the master proposes, with a limited number of values in flight, and only if the disks have free space.

        Raises ValueError for a value whose header does not fit it, and for one that is too long for a frame.
        """

    def drain_values(self) -> list[ChosenEntry]:
        """Return the entries chosen since the last call; this includes those of a replay."""

    def send(self, peer: int, data: bytes) -> bool:
        """Send data to another member; return False if its channel is closed or full.

        Raises ValueError for data that is too long for a frame.
        """

    def drain_heard(self) -> list[Message]:
        """Return what members have sent. Only data that was on its way when a channel was closed is lost."""

    def tell_commit(self) -> None:
        """As the master, send a heartbeat now. Otherwise members learn of a commit only with the next entry or beat."""

    def hold_entries(self, is_held: bool) -> None:
        """Let the entries that peers send wait, as behind a slow disk, while the program has values left to apply."""

    def confirm(self) -> int:
        """Ask a majority whether this member is still the master; return the round for `is_confirmed`."""

    def is_confirmed(self, round: int) -> bool:
        """Return whether it is the master, and `chosen` is at least what any member had when `confirm` was called."""

    def master(self) -> int:
        """Return the master that can be reached now, or 0."""

    def chosen(self) -> int:
        """Return the instance up to which everything is known to be chosen."""
