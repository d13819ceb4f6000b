"""Creates a cell from a backup (PML 7).

Each replica gets a copy, and a log whose first entry names the new disks as the members. So all of them vote from the
start. That entry and the ids of the disks follow from the snapshot and the generation, so each replica can be restored
on its own machine.

The epoch must differ from that of each earlier cell, so it follows from the clock. The machines' clocks differ, so each
log has it in a second entry that is only accepted, at a number of its replica. The first master gets one chosen.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from contextlib import closing, suppress
from functools import partial

from ...codec.frames import members_decode, members_founding, value_level
from ...codec.stamps import EPOCHS, epoch_at
from ...peers.lineage import RANDOM_BITS, is_restored, restored_disk_id
from ...peers.seats import Seat, membership_of, seat_of
from ...spec.formats import REMOVED
from ...spec.limits import SEGMENT_BYTES
from ..compaction import Beginning
from ..datadir import DataDirError, Identity, Meta, check_owner, format_of, lock, read_fields, read_meta, write_meta
from ..files import UNFINISHED, Directory, File, LostState, Readable
from ..groups import learned_group, members_value
from ..log_mark import void_mark
from ..names import MEMBERS
from ..removal import log_sets, remove_members, remove_unfinished, set_aside
from ..snapshots import OF_DATABASES, Handle, cell_of, check_snapshot, snapshot_name
from ..storage import Storage
from .recover import DAY_S
from .survey import FoundLog, MakeReplica, survey_all

COPY_BYTES = 4 << 20  # at a time
RESTORE_ENTRIES = 2  # that a restore adds to the log
BACKUPS = 1 << 20  # generations that the backups restored on one day are spread over


class Refused(Exception):
    """The restore must not go on; the text is one line for the operator."""


class Restore:
    """One run of `restore`: `examine` each directory that it replaces, then `decide`, then `write` each replica."""

    def __init__(self, file: Readable, now_s: float, *, discard_newer: bool, generation: int | None = None) -> None:
        """Check all of the backup. `generation` is the operator's, as the command prints it. Raises BadSnapshot."""
        self.cell_id = cell_of(file)
        self.handle = check_snapshot(file, self.cell_id, wanted=OF_DATABASES)
        self.generation = 0  # of the restored cell, after `decide`
        self.doubt = ""  # why the old cell may have had more than its logs show
        self._file = file
        self._now_s = int(now_s)
        self._discard_newer = discard_newer
        self._wanted = generation
        self._archived = 0
        self._logs: list[FoundLog] = []
        self._members: list[tuple[tuple[int, int], list[Seat]]] = []  # of the directories, by generation and instance

    def examine(self, directory: Directory, identity: Identity, make: MakeReplica) -> None:
        """Note the logs in a replica's locked directory. Raises DataDirError if it is another replica's."""
        identity = owner_of(directory, identity)
        if any(log_sets(directory).values()):
            logs, unusable = survey_all(directory, make, identity)
            doubts = [str(error) for _, error in unusable]
            doubts += [f"{directory.path} may have had more: {log.damage}" for log in logs if log.damage]
            self._logs += logs
            self.doubt = doubts[0] if doubts else self.doubt
            self._members += [
                ((log.meta.generation, log.instances), _named(log.members)) for log in logs if not log.prefix]
        with suppress(KeyError, TypeError, ValueError):  # a replica may have heard of members that its log lacks
            if (known := membership_of((read_fields(directory, MEMBERS) or {})["members"])) is not None:
                self._members.append((known[:2], [*known.present().values()]))

    def compare(self, configured: Sequence[Seat], *, other_members: bool = False) -> list[str]:
        """Return how the members to be restored differ from the newest ones of the old directories or the backup.

        Raises Refused if voters are left out, which could go on as a second cell, unless `other_members` allows it.
        """
        found = [each for each in self._members if each[1]]
        (_, instance), newest = max(found, key=lambda each: each[0], default=((0, -1), []))
        source = "the data directory"
        if instance < self.handle.instance:
            source, newest = "the backup", _named(self.handle.members)
        old, new = ({seat.name: seat for seat in seats} for seats in (newest, configured))
        is_elsewhere = not found and {seat.peer for seat in newest}.isdisjoint(seat.peer for seat in configured)
        if not old or is_elsewhere:
            return []
        lacking = sorted(old.keys() - new.keys())
        if not other_members and (voters := [name for name in lacking if old[name].is_voter]):
            raise Refused(
                f"{source} has the voters {', '.join(voters)}, which the configuration lacks, and they could go on as "
                "a second cell: `fastpaxos-live member list --toml` writes the present members. If they are gone for "
                "good, add --other-members")
        differences = {
            "lacks": lacking, "adds": [name for name in new if name not in old],
            "has other addresses for": [name for name in new if name in old and old[name].text() != new[name].text()],
            "makes voters of the learners": [name for name in new if name in old and not old[name].is_voter]}
        return [
            f"compared with {source}, the configuration {what} {', '.join(names)}"
            for what, names in differences.items() if names]

    def follow(self, generation: int) -> None:
        """Note a generation that the cell has had, as an archive shows it. The next one must be another history."""
        self._archived = max(self._archived, generation)

    def decide(self, *, whole_cell: bool) -> None:
        """Choose a generation after those of the old logs. Raises Refused, also if writes might be lost unasked.

        Each machine that restores this backup on the same day (UTC) finds the same generation. Its time is the end of
        that day, so that it is later than each recovery so far.
        """
        if not self._discard_newer:
            self._check_nothing_is_lost()
        # A repetition on one machine must lead to the same generation as on the others.
        used = [log.meta for log in self._logs if whole_cell or log.meta.lives or not is_restored(log.meta.generation)]
        latest = max((meta.generation >> RANDOM_BITS for meta in used), default=0)
        if self._wanted is not None and self._wanted <= latest:
            raise Refused(f"the cell has had generation {latest} already: give all replicas a higher --generation")
        midnight = (self._now_s // DAY_S + 1) * DAY_S * 1000
        least = max(midnight, latest + 1, self._archived + 1)
        self.generation = (self._wanted or least + self.handle.history % BACKUPS) << RANDOM_BITS

    def _check_nothing_is_lost(self) -> None:
        handle = self.handle
        logs = [log for log in self._logs if not self._has_only_this_backup(log)]
        instances = max((log.instances for log in logs), default=0)
        if instances > handle.instance:  # whatever they are: the last one may be a write that was acknowledged
            seconds = max(0, max(log.time_ms for log in logs) - handle.time_ms) / 1000
            raise Refused(
                f"the cell has {instances - handle.instance} more instances than the backup, from the {seconds:.0f} s "
                "after it: --discard-newer gives them up")
        if logs and max(log.epoch for log in logs) // EPOCHS != handle.epoch // EPOCHS:
            raise Refused(
                "the backup is from before or after another `restore` or `recover`, so the cell may have writes that "
                "it lacks: --discard-newer gives them up")
        if self.doubt:
            raise Refused(f"{self.doubt}; if there is nothing newer, use --discard-newer")

    def _has_only_this_backup(self, log: FoundLog) -> bool:
        begins, handle = log.meta.begins, self.handle
        return (
            is_restored(log.meta.generation) and (begins.instance, begins.history) == (handle.instance, handle.history)
            and log.instances <= handle.instance + RESTORE_ENTRIES)

    def write(
        self, directory: Directory, identity: Identity, replicas: Iterable[int], fsync: str, segment_bytes: int,
        copied: Callable[[int], None] = lambda size: None,
    ) -> None:
        """Restore one of the `replicas` in its locked directory; `copied` counts bytes. Raises as `fill` does."""
        assert self.generation, "`decide` comes first"
        handle = self.handle
        disks = {each: restored_disk_id(self.generation, each, handle.history) for each in replicas}
        # The backup may have been restored elsewhere, or before. The time gives each restored cell its own epochs.
        own_epoch = epoch_at(self._now_s, max([handle.epoch, *(log.epoch for log in self._logs)])) + EPOCHS
        fill(
            directory, identity, disks, handle, partial(self._copy, copied), self.generation, handle.epoch + EPOCHS,
            fsync, segment_bytes, own_epoch)

    def _copy(self, copied: Callable[[int], None], file: File) -> None:
        at = 0
        while part := self._file.pread(COPY_BYTES, at):
            file.pwrite(part, at)
            at += len(part)
            copied(len(part))


def owner_of(directory: Directory, identity: Identity) -> Identity:
    """Return that replica as its directory has it. Raises DataDirError if the directory is another replica's."""
    with suppress(LostState):  # after changes of members, a replica's id is not its place in the configuration
        if (meta := read_meta(directory)).replica == identity.replica:
            identity = identity._replace(replica_id=meta.replica_id)
    check_owner(directory, identity)
    return identity


def _named(members: bytes) -> list[Seat]:
    # Returns the members of an entry that have names. Those that `restore` and `recover` write may have none.
    return [seat for seat in map(seat_of, members_decode(members)) if seat.name and seat.standing != REMOVED]


def lock_empty(directory: Directory) -> None:
    """Lock a directory for a new replica, and create it if it is missing. Raises DataDirError unless it is empty."""
    directory.enter(make=True)
    lock(directory)
    if any(log_sets(directory).values()):
        raise DataDirError(f"data directory {directory.path} is not empty, so it can't be formatted")


def fill(
    directory: Directory, identity: Identity, disks: Mapping[int, int], handle: Handle, copy: Callable[[File], None],
    generation: int, epoch: int, fsync: str, segment_bytes: int = SEGMENT_BYTES, own_epoch: int = 0,
) -> None:
    """Fill a locked directory of that replica for the new cell. Its old files are set aside once the copy is checked.

    `disks` has the id of each member's disk, and `copy` writes the snapshot with this handle to a file. The epoch is at
    least `epoch` from now on, which is the same for all replicas, and at least the `own_epoch` of one of them. Raises
    OSError, and BadSnapshot if the copy is damaged.
    """
    name = snapshot_name(handle.instance)
    directory.claim()
    with closing(directory.create(name + UNFINISHED)) as file:
        try:
            copy(file)
            file.sync()
            check_snapshot(file, identity.cell_id)
        except BaseException:
            with suppress(OSError):
                remove_unfinished(directory, name + UNFINISHED)
            raise
    if log_sets(directory)[""]:
        set_aside(directory)
    remove_members(directory)
    void_mark(directory)
    directory.rename(name + UNFINISHED, name)
    level = value_level(handle.members)
    meta = Meta(
        format=format_of(level), **identity._asdict(), disk_id=disks[identity.replica_id], incarnation=1,
        segment_bytes=segment_bytes, fsync=fsync, boots=1, boot_id="", clean=True, generation=generation,
        begins=Beginning(0, handle.instance, handle.history, handle.members.hex()), origin=handle.history)
    incarnation = 1 + max(member.incarnation for member in members_decode(handle.members))
    number = (handle.opened >> 24) + 1 << 24 | meta.replica_id << 16 | incarnation
    founding = members_founding(handle.members)
    chosen = [(handle.instance + 1, members_value(meta.cell_id, epoch, incarnation, disks, level, founding))]
    accepted = members_value(meta.cell_id, own_epoch, incarnation, disks, level, founding) if own_epoch else b""
    with closing(Storage(directory, meta.segment_header(), fresh=True)) as storage:
        storage.write(0, learned_group(meta, incarnation, 0, number, chosen, accepted))
        storage.sync()
    write_meta(directory, meta)  # last: without it no start takes the directory for a member's
