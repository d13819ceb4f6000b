"""Reconstructs the newest state that a replica's files lead to, and detects lost entries (PML 5.1, 5.5).

A start, `recover`, `replay` and `verify` all call `reconstruct`. The result is the newest sound snapshot with the sound
log after it. Damage before that snapshot costs no entry: the log then begins again after the damage.

Entries are, or may be, lost if
  * the bytes after the last sound group are damage (`recovery.py`), can't be read, or lie in a file that is missing;
  * the last group is cut short, though the replica stopped cleanly;
  * the log ends before a snapshot, which gets its name only when the log on the disk has all of its entries;
  * the log ends before the instance that it had at the last start, or the position that it had at a clean stop;
  * the log ends before its mark (`log_mark.py`).

A peer's snapshot may be ahead of the log, so it is marked until `meta.json` names it.

A start stops at the first damage. The tools may resume after it, at a run of valid groups that begins no later than
just after the newest intact snapshot. Such a run has the last record of each instance that it has at all, and replay
stops at one that it lacks, so damage can't make a wrong entry count.
"""

from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import suppress
from itertools import count
from typing import NamedTuple, Protocol

from ..interfaces import Config, LogMember
from ..spec.formats import HEADER_BYTES
from ..spec.limits import REPLICAS_MAX
from .compaction import Beginning
from .datadir import DataDirError, Meta
from .files import UNFINISHED, Directory, LostState
from .groups import BLOCK_BYTES, Progress, Read, ReadAhead, group_header, next_group, reader_of, records, whole_groups
from .log_mark import read_mark
from .names import snapshot_instance, snapshot_name, split_name
from .recovery import LogCorrupt, Recovery, Replays, judge, replay, stray_bytes
from .segments import SEGMENT_HEADER_BYTES, file_name, file_number, pieces
from .snapshots import BadSnapshot, Handle, read_handle


class Begins(Protocol):
    """The part of a replica that knows where its log begins."""

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None: ...


class Reconstructs(Replays, Begins, Protocol):
    """The part of a replica, or of a member of a log, that `reconstruct` drives."""

    def highest(self) -> int: ...

    def delivered(self) -> int: ...

    def fits_snapshot(self, instance: int, history: int) -> bool: ...


type Load[R: Reconstructs] = Callable[[R, int], Callable[[], bool]]
"""Loads the snapshot with this instance, and returns the check that the log leads to it. Raises BadSnapshot."""


class Damage(NamedTuple):
    """Something that is not as it was written."""

    file: str
    byte: int  # where that was noticed, 0 if it concerns all of the file
    what: str


class LogFiles(NamedTuple):
    """A log with its snapshots. They may have been set aside."""

    meta: Meta
    names: dict[int, str]  # of the log's files, by number
    snapshots: dict[int, str]  # the prefix of each, by instance
    prefix: str = ""  # of their set (`removal.py`)

    def damage_at(self, position: int, what: str) -> Damage:
        """Return a damage at that position of the log."""
        piece = pieces(position, 1, self.meta.segment_bytes)[0]
        return Damage(self.names.get(piece.number, file_name(piece.number)), piece.offset, what)


class Reconstruction[R: Reconstructs](NamedTuple):
    """The best state that a log and its snapshots lead to."""

    replica: R  # has that state
    begins: Beginning  # of the part of the log that was used
    found: Recovery  # its end
    snapshot: int  # the last instance of the snapshot that was loaded, 0: none
    unused: list[str]  # why newer ones were not
    damages: list[Damage]  # of the log, the first one first; a replica must not go on with any
    missing: str  # why there may have been more entries; "": the damages, if any, cost none
    sound: int  # the position at which the log's sound beginning ends
    unreadable: list[Damage]  # each block that was met and could not be read


class Restored[B: Begins, T](NamedTuple):
    """A replica with all that its disk has."""

    replica: B
    found: T  # what `feed` returned
    snapshot: int  # the last instance of the snapshot that was loaded, 0: none
    unused: list[str]  # why newer ones were not


class LogReader:
    """Follows a log without applying its entries, for a reconstruction that needs no keys."""

    def __init__(self, member: LogMember) -> None:
        self._member = member
        self.begin_log, self.highest, self.fits_snapshot = member.begin_log, member.highest, member.fits_snapshot
        self.delivered = member.delivered

    def feed_log(self, data: bytes) -> int:
        consumed = self._member.feed_log(data)
        self._member.drain_values()
        return consumed


def replay_config(meta: Meta) -> Config:
    """Return the settings of a replica, or of a member of a log, that only replays its log."""
    return Config(
        cell_id=meta.cell_id, replica=meta.replica_id, replicas=REPLICAS_MAX, incarnation=1, disk_id=meta.disk_id,
        seed=0, segment_bytes=meta.segment_bytes, clients=[], lease_us=1, lease_master_us=1, beat_us=1, boost_us=1,
        election_us=1, window=1, batch_bytes=1, value_bytes_max=1, wait_master_us=1, write_timeout_us=1, redirect=0,
    )  # fmt: skip


def foreign_log(directory: Directory, position: int) -> DataDirError:
    """Return the error for a log that is whole, and has entries at that position that are not the store's."""
    return DataDirError(
        f"{directory.path}: the log has entries at position {position} that this command can't use: earlier entries "
        "are missing, or it is the log of another program")


def log_files(meta: Meta, names: Collection[str], prefix: str = "") -> LogFiles:
    """Return the log and the snapshots among these files."""
    parts = [(name, *split_name(name)) for name in names]
    logs = {number: name for name, _, former in parts if (number := file_number(former)) is not None}
    known = {instance: aside for _, aside, former in parts if (instance := snapshot_instance(former)) is not None}
    return LogFiles(meta, logs, known, prefix)


def files_in_use(directory: Directory, meta: Meta) -> LogFiles:
    """Return the log and the snapshots that were not set aside."""
    return log_files(meta, [name for name in directory.names() if not split_name(name)[0]])


def reconstruct[R: Reconstructs](
    directory: Directory, files: LogFiles, make: Callable[[], R], load: Load[R], *,
    usable: Collection[int] | None = None, progress: Progress | None = None, strict: Read | None = None,
) -> Reconstruction[R]:
    """Return the newest state that these files lead to, and change none of them.

    Only the `usable` snapshots are loaded; by default all. A start has no use for a damaged log: it passes a `strict`
    reader, and the first damage raises LostState. Raises LostState, too, if the files lead to no state at all, and
    OSError for a temporary lack of resources (TRANSIENT).
    """
    known = sorted(files.snapshots if usable is None else usable, reverse=True)
    return _Search(directory, files, make, load, progress, strict).best(known)


def is_arriving(directory: Directory, instance: int) -> bool:
    """Return whether `DataDir.install` was interrupted with this snapshot, so that the log need not lead to it."""
    return directory.has(snapshot_name(instance) + UNFINISHED)


def restore[B: Begins, T](
    make: Callable[[], B], begins: Beginning, known: Iterable[int],
    load: Callable[[B, int], Callable[[], bool]], feed: Callable[[B], T],
) -> Restored[B, T]:
    """Return a replica made from the first of the `known` snapshots that can be used, and from the log.

    `load` returns the check that the log leads to the snapshot, for after `feed`. Raises LostState if there is no such
    snapshot, and the log begins too late to do without, and OSError for a temporary lack of resources (TRANSIENT).
    """
    unused = []
    for instance in (*(instance for instance in known if instance >= begins.instance), 0):
        if not instance and begins.instance:
            break
        replica = make()
        if begins.instance:
            replica.begin_log(begins.position, begins.instance, begins.history, bytes.fromhex(begins.members))
        fits = None
        if instance:
            try:
                fits = load(replica, instance)
            except BadSnapshot as error:
                unused.append(f"{snapshot_name(instance)}: {error}")
                del replica  # the next one needs the memory
                continue
        found = feed(replica)
        if fits is None or fits():
            return Restored(replica, found, instance, unused)
        unused.append(f"{snapshot_name(instance)}: the log does not lead to it")
        del replica, fits
    raise LostState(
        f"lost state: the log begins after instance {begins.instance}, and no usable snapshot has the entries "
        f"before: {'; '.join(unused) or 'there is no snapshot'}")


class _Ahead(Exception):
    """A sound snapshot has entries that the sound beginning of the log lacks."""

    def __init__(self, instance: int, position: int) -> None:
        self.instance = instance
        self.position = position  # where that part of the log ends


class _Search[R: Reconstructs]:
    """One call of `reconstruct`."""

    def __init__(
        self, directory: Directory, files: LogFiles, make: Callable[[], R], load: Load[R], progress: Progress | None,
        strict: Read | None,
    ) -> None:
        self._directory = directory
        self._files = files
        self._meta = files.meta
        self._mark = read_mark(directory, files.meta)  # before the log, which may grow meanwhile
        self._make = make
        self._load = load
        self._progress = progress
        self._is_strict = strict is not None
        self._read = strict or reader_of(directory, files.names, files.meta.segment_bytes, self._miss)
        self._unreadable: dict[int, Damage] = {}  # by position
        self._damages: list[Damage] = []
        self._sound: int | None = None
        self._missing = ""  # after the part of the log that was replayed last

    def best(self, known: list[int]) -> Reconstruction[R]:
        """Return the best state that the `known` snapshots lead to; they are in order, the newest first."""
        begins = self._meta.begins
        try:
            best = self._replay(begins, known)
        except _Ahead as ahead:
            instance, position, highest = ahead.instance, ahead.position, 0
            self._note_ahead(instance, position)
        except LostState as lost:
            older = [instance for instance in known if instance < begins.instance]
            if self._is_strict or (earlier := self._earlier(older)) is None:
                raise
            return earlier._replace(unused=[str(lost)])
        else:
            instance, position, highest = best.snapshot, best.found.position, best.replica.highest()
            if not (best.missing and instance) or self._continuation(instance, position)[0] is None:
                return self._checked(best)
            del best  # the next one needs the memory
        later = self._after(instance, position)
        if later.replica.highest() < highest:
            del later
            return self._checked(self._replay(begins, known))
        return self._checked(later)

    def _replay(self, begins: Beginning, known: list[int]) -> Reconstruction[R]:
        # Replays the log from there on, with the first of these snapshots that it leads to. Raises _Ahead.
        position = begins.position

        def load(replica: R, instance: int) -> Callable[[], bool]:
            fits = self._load(replica, instance)

            def leads_to() -> bool:
                # Beyond its commit index, a log may have a value that a lost record replaced.
                is_short = replica.delivered() < instance
                if fits():
                    return True
                if is_short and not is_arriving(self._directory, instance):
                    raise _Ahead(instance, position)
                return False

            return leads_to

        def feed(replica: R) -> Recovery:
            nonlocal position
            end = self._end(begins.position)
            position, last = replay(replica, self._read, end, self._meta.cell_id, self._progress, begins.position)
            self._missing, self._sound = "", position if self._sound is None else self._sound
            return self._judge(position, last, end)

        replica, found, snapshot, unused = restore(self._make, begins, known, load, feed)
        return Reconstruction(
            replica, begins, found, snapshot, unused, self._damages, self._missing, self._sound or 0, [])

    def _after(self, instance: int, position: int) -> Reconstruction[R]:
        # Returns the state of this snapshot and of the log after it. The log's sound beginning ends at that position.
        start, reaches = self._continuation(instance, position)
        handle = self._handle(instance)
        if start is None:
            start = self._meta.begins.position
        elif start == position:  # no damage: the log lacks only the entries of another replica's snapshot
            start = min(start, self._meta.begins.position)
        best = self._replay(Beginning(start, instance, handle.history, handle.members.hex()), [instance])
        if not reaches and best.replica.highest() <= instance:
            self._note_ahead(instance, best.found.position)
        return best._replace(missing=self._missing)

    def _earlier(self, known: list[int]) -> Reconstruction[R] | None:
        # No snapshot has the entries before the log's beginning. Files that were to be removed may still have them.
        begins, first = self._meta.begins, min(self._files.names, default=0) * self._meta.segment_bytes
        for instance in (*known, 0):
            with suppress(BadSnapshot, LostState):
                best = self._after(instance, first) if instance else self._replay(Beginning(), [])
                replica = best.replica
                if 0 < replica.highest() < begins.instance or replica.fits_snapshot(begins.instance, begins.history):
                    return self._checked(best)
        return None

    def _continuation(self, instance: int, position: int) -> tuple[int | None, bool]:
        # Finds the last run of sound groups, from that position on, with no gap after the snapshot. Returns where
        # it begins, and whether it gets as far as the snapshot. Such a run has the last record of each instance that it
        # can commit, so no damage before it can make a stale record win.
        start, reaches = None, False
        for run, data in self._groups(position):
            for entry in (frame.instance for frame in records(data, self._meta.cell_id) if frame.instance):
                if run != start and entry > instance + 1:
                    return start, reaches
                start, reaches = run, entry >= instance or run == start and reaches
            group = group_header(data, 0, self._meta.cell_id)
            if group is not None and group.chosen > instance:
                break
        return start, reaches

    def _groups(self, position: int) -> Iterator[tuple[int, bytes]]:
        # Yields each sound group from that position on, after the position at which its run of sound groups begins.
        meta = self._meta
        for number in sorted(self._files.names):
            position = max(position, number * meta.segment_bytes)
            end = self._end(position)
            read = ReadAhead(self._read, end, self._progress)
            while (run := next_group(read, position, end, meta.cell_id)) < end:
                position = run
                for group in whole_groups(read, run, end, meta):
                    yield run, read(position, group.length)
                    position += group.length
                position += HEADER_BYTES
            position = max(position, end)

    def _end(self, position: int) -> int:
        # Returns where the files end that follow each other from that position on.
        size, names = self._meta.segment_bytes, self._files.names
        return max(position, size * next(number for number in count(position // size) if number not in names))

    def _judge(self, position: int, last: int, end: int) -> Recovery:
        # Classifies the bytes after the last sound group, and notes a loss.
        meta, found, corrupt = self._meta, Recovery(position, end, "torn", last), ""
        is_empty = position // meta.segment_bytes not in self._files.names and position == last
        try:
            tail = judge(self._read, position, 0 if is_empty else end, meta.cell_id, meta.replica_id)
            found = Recovery(position, *tail, last)
        except LogCorrupt as error:
            if self._is_strict:
                raise
            corrupt = str(error)
        unreadable = min((at for at in self._unreadable if position - BLOCK_BYTES < at < end), default=None)
        if unreadable is not None:
            self._note(self._unreadable[unreadable], named=False)
        elif corrupt:
            self._note(self._files.damage_at(position, corrupt))
        elif is_empty and meta.boots or max(self._files.names, default=0) > end // meta.segment_bytes:
            self._note(Damage(file_name(end // meta.segment_bytes), 0, "it is missing"), named=False)
        elif meta.clean and found.tail == "torn" and not stray_bytes(self._read, found):
            self._note(self._files.damage_at(
                position, f"lost state: the last group of replica {meta.replica_id}, at position {position}, lacks "
                "some sectors, and no crash explains that"))
        return found

    def _checked(self, best: Reconstruction[R]) -> Reconstruction[R]:
        # Compares the end of the log with what meta.json, the mark and the snapshots that were not loaded say of it.
        meta, highest, position = self._meta, best.replica.highest(), best.found.position
        self._missing = best.missing
        for instance in self._files.snapshots:
            if instance > highest and not is_arriving(self._directory, instance):
                with suppress(BadSnapshot):
                    self._note_ahead(self._handle(instance).instance, position)
        had = max([meta.begins.instance, *(instance for _, instance in meta.lives[-1:])])
        if highest < had and not self._missing:
            what = f"lost state: the log of replica {meta.replica_id} had instance {had}, and ends with {highest}"
            self._note(self._files.damage_at(position, what))
        if position < meta.end and not self._missing:
            self._note(self._files.damage_at(
                position, f"lost state: the log of replica {meta.replica_id} reached position {meta.end} at a clean "
                f"stop, and ends at {position}"))
        if position < self._mark and not self._missing:
            self._note(self._files.damage_at(
                position, f"lost state: the log of replica {meta.replica_id} was synced up to position {self._mark}, "
                f"and lacks the last {self._mark - position} bytes of that: the disk has lost them or ignores syncs, "
                "or the directory was copied while it was in use"))
        return best._replace(missing=self._missing, unreadable=list(self._unreadable.values()))

    def _note_ahead(self, instance: int, position: int) -> None:
        if not self._missing:
            self._note(self._files.damage_at(
                position, f"lost state: the log of replica {self._meta.replica_id} ends at position {position}, before "
                f"the end of {snapshot_name(instance)}"))

    def _note(self, damage: Damage, *, named: bool = True) -> None:
        # Notes a loss after the part that was replayed last. `named`: the text says where it is.
        place = "" if named else f"lost state: {self._directory.path}/{damage.file}, byte {damage.byte}: "
        self._missing = place + damage.what
        if self._is_strict:
            raise LostState(self._missing)
        if damage not in self._damages:
            self._damages.append(damage)

    def _miss(self, name: str, byte: int, what: str) -> None:
        number = file_number(split_name(name)[1])
        assert number is not None
        position = number * self._meta.segment_bytes + max(0, byte - SEGMENT_HEADER_BYTES)
        self._unreadable.setdefault(position, Damage(name, byte, what))

    def _handle(self, instance: int) -> Handle:
        return read_handle(self._directory, self._meta.cell_id, instance, self._files.snapshots[instance])
