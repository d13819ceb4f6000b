"""The data directory of one replica: formatted once, locked while in use, never mistaken for another replica's.

`meta.json` names the format, cell, replica and disk, and records how the last process ended. The directory also holds
the lock file, a reserve block, the segment files of the log, and snapshots. Any other file is an error, since this
program can't know whether it matters; only those of the volume are ignored (`names.py`).

If the directory has lost data, its replica rebuilds from the others. The old files are set aside until it votes again
and has a newer snapshot: if more replicas have lost data, these files may be the last copy.

A clean stop needs no free space: it is recorded in the file `reserve`, which then swaps names with `meta.json`.
"""

import json
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, nullcontext, suppress
from errno import EAGAIN, EINVAL, ENOENT, ENOSYS
from typing import Annotated, Any, NamedTuple

import msgspec
from xxhash import xxh64_hexdigest

from ..codec.frames import value_level
from ..peers.wording import new_flag, worded
from ..spec.formats import FIRST_GENERATION, HEADER_BYTES
from ..spec.levels import LEVEL_CRASHES, LEVEL_LOG_END, LEVEL_MAX, LEVEL_ORIGINS
from ..spec.limits import GROUP_ALIGN, MEMBER_TEXT_BYTES_MAX, REPLICAS_MAX, SEGMENT_BYTES
from .compaction import U64, Beginning
from .files import ARRIVING, EXHAUSTED, TRANSIENT, UNFINISHED, Directory, File, LostState, OneLine
from .names import (
    FAULTS,
    JOINED,
    LOCK,
    MEMBERS,
    META,
    NOTES,
    RESERVE,
    is_aside,
    is_data,
    is_leftover,
    snapshot_instance,
    snapshot_name,
    snapshots,
    split_name,
    unknown_files,
)
from .removal import (
    begin_aside,
    discard,
    log_sets,
    remove_members,
    remove_replaced,
    remove_unfinished,
    remove_unused,
    set_aside,
    set_single_aside,
)
from .segments import SEGMENT_HEADER_BYTES, BadSegment, SegmentHeader, file_name, file_number, read_header
from .snapshots import BadSnapshot, cell_of, freeing_space, newest_sound, sync_log

# That of level 1; each level adds one. 1: the log names no members; 2: it always begins with the first instance;
# 3: epochs name no features.
FORMAT = 4

_RESERVE_BYTES = 4096 + 2 * REPLICAS_MAX * MEMBER_TEXT_BYTES_MAX  # the texts of all members are there as hex digits
RUNS_MAX = 8  # process runs that meta.json remembers

class DataDirError(OneLine):
    """The directory can't be used; the text is one line for the operator."""

class NoSpaceToStart(DataDirError):
    """The disk is too full for meta.json. Another start may succeed."""

class LevelTooHigh(DataDirError):
    """A later release has raised the directory to a level that this program does not support."""

class UnknownOwner(DataDirError):
    """No meta.json and no header of a file says whose directory it is."""

class InstallFailed(Exception):
    """A snapshot of another replica is here, but perhaps the next start will not use it. The text is one line."""

class Identity(NamedTuple):
    """The owner of a directory, according to the configuration."""

    cell_id: int
    cell: str
    replica_id: int
    replica: str

class Meta(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The contents of `meta.json`."""

    format: int
    cell_id: U64
    cell: str
    replica_id: Annotated[int, msgspec.Meta(ge=1, le=REPLICAS_MAX)]
    replica: str
    disk_id: U64  # random; distinguishes this disk from a replaced one
    incarnation: Annotated[int, msgspec.Meta(ge=0, le=1)]  # 0: its replica had another disk before
    segment_bytes: Annotated[int, msgspec.Meta(ge=GROUP_ALIGN, le=(1 << 63) - 1)]
    fsync: str  # the policy of the last process; "always" only if all that it acknowledged is synced
    boots: Annotated[int, msgspec.Meta(ge=0, lt=1 << 31)]  # starts so far; 0: formatted, and the log has no file yet
    boot_id: str  # of the kernel, at the last start
    clean: bool  # the last process synced everything before it ended
    # Of the cell; it grows when a cell goes on without a majority's disks (`recover`). 0: adopt the first peer's.
    generation: U64 = 1
    # The latest process runs: the number of each, and the last instance in the log at its start (peers/notes.py).
    lives: tuple[tuple[U64, U64], ...] = ()
    # The longest time for which a lease grant may outlive a process; 0: the version that wrote this did not record it.
    lease_us: Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)] = 0
    begins: Beginning = Beginning()  # of the log
    end: U64 = 0  # the log was durable up to this position at the last clean stop; from LEVEL_LOG_END on
    origin: U64 = 0  # of the generation (peers/lineage.py), or 0; the file has it from LEVEL_ORIGINS on
    # From LEVEL_CRASHES on (host/crash.py).
    crashed: bool = False  # the machine has crashed, and the replica has not caught up with a master since
    absent: tuple[Annotated[int, msgspec.Meta(ge=1, le=REPLICAS_MAX)], ...] = ()  # peers without which a master served

    @property
    def level(self) -> int:
        """The highest level of anything in the directory."""
        return max(1, self.format - FORMAT + 1)

    def segment_header(self, number: int = 0) -> SegmentHeader:
        """Return the header of the log's file with that number."""
        return SegmentHeader(self.cell_id, self.replica_id, self.disk_id, number, self.segment_bytes)

def format_of(level: int) -> int:
    """Return the format of a directory with entries or snapshots of that level."""
    return FORMAT + level - 1

class DataDir:
    """The locked directory of a running replica, made by `open_data_dir`."""

    def __init__(
        self, directory: Directory, meta: Meta, rebuild_meta: Meta | None, lost: str, alone: bool,
        saving: AbstractContextManager[object], is_new: bool = False,
    ) -> None:
        self.directory = directory
        self.meta = meta
        self.is_new = is_new  # it was formatted just now, for a new cell
        self.alone = alone  # the cell has no other replica; this changes with its members
        self._saving = saving
        self.lost = lost  # why the replica rebuilds, "" if it does not
        self.aside = _is_aside(directory)  # files were set aside
        self._rebuild_meta = rebuild_meta
        self._records: dict[str, dict[str, Any]] = {}  # the fields of MEMBERS, JOINED and NOTES, for `remake`

    def segment_header(self) -> SegmentHeader:
        """Return the header of the log's first file."""
        return self.meta.segment_header()

    def begin_rebuild(self, lost: LostState) -> None:
        """Set all files aside, and format the directory for a rebuild. Raises `lost` if there are no other replicas."""
        if self._rebuild_meta is None or self.alone:
            raise lost
        set_aside(self.directory)
        self.meta = msgspec.structs.replace(self._rebuild_meta, lease_us=self.meta.lease_us)
        write_meta(self.directory, self.meta)
        self.lost, self.aside = str(lost), True

    def require_rebuild(self) -> None:
        """Record that the log has lost data, so that the next start rebuilds, if there are other replicas."""
        if self._rebuild_meta is not None and not self.alone:
            with self._saving:
                require_rebuild(self.directory)

    def mark_voting(self) -> None:
        """Record that the replica votes again."""
        self._save(incarnation=1)

    def mark_nonvoting(self) -> None:
        """Record that the replica was started as new, but its cell has data."""
        self._save(incarnation=0)

    def adopt(self, generation: int) -> None:
        """Record the generation of the cell that this disk belongs to.

        Call this before the replica takes anything from others. Notes from before a rebuild would count again if they
        have that generation, and may be about the disks of another restore.
        """
        with suppress(OSError):  # they are written again within a second
            if NOTES in self.directory.names():
                self.keep_notes(generation, {})
        self._save(generation=generation, origin=0)

    def note_origin(self, origin: int) -> None:
        """Let the next change of `meta.json` record this origin. An empty disk makes one when it reaches the level."""
        with self._saving:
            self.meta = msgspec.structs.replace(self.meta, origin=origin)

    def mend(self, is_damaged: Callable[[Directory], bool]) -> bool:
        """Write `meta.json` again if it is damaged; return whether it was. Raises OSError."""
        with self._saving:
            if was_damaged := is_damaged(self.directory):
                write_meta(self.directory, self.meta)
        return was_damaged

    def lacks_records(self) -> bool:
        """Return whether `remake` has a file to write. Raises OSError."""
        with self._saving:
            for name in (MEMBERS, JOINED, NOTES):  # under the lock, since a record may just be getting its first file
                if name not in self._records and (fields := read_fields(self.directory, name)):
                    self._records[name] = fields
            return not all(map(self.directory.has, (META, *self._records)))

    def remake(self) -> None:
        """Write the files of text again that a start needs, since some were removed. Raises OSError."""
        with self._saving:
            write_meta(self.directory, self.meta)
            for name, fields in self._records.items():
                write_fields(self.directory, name, fields)
            with suppress(OSError):  # the next change of meta.json tries again
                self._keep_reserve()

    def compact(self, begins: Beginning) -> bool:
        """Record where the compacted log begins: no later start uses anything before that.

        Return False, and do nothing, if it begins there or later by now. Raises OSError, also if no snapshot has the
        entries before.
        """
        self._sync_relaxed()
        with self._saving:
            if (begins.instance, begins.position) <= (self.meta.begins.instance, self.meta.begins.position):
                return False
            if not self.directory.has(snapshot_name(begins.instance)):
                raise OSError(ENOENT, f"{snapshot_name(begins.instance)} is gone")
            self._change(begins=begins)
        self._discard(begins.instance)
        return True

    def _discard(self, instance: int) -> None:
        # The snapshot with this instance replaces the files that were set aside, if the replica votes, and took or
        # received it later. A rebuild empties the list of process runs.
        meta = self.meta
        if meta.incarnation and meta.lives and instance >= meta.lives[0][1]:
            with suppress(OSError):  # the next snapshot removes the rest
                discard(self.directory)
                self.aside = False

    def install(self, begins: Beginning, *, votes: bool) -> None:
        """Let the log begin after another replica's snapshot, which gets its name now.

        A replica that does not vote (`votes`) must not start to just because its log is not empty. Raises OSError
        before anything has changed, and InstallFailed later: then the process must end.
        """
        name = snapshot_name(begins.instance)
        self._sync_relaxed()
        with self._saving:  # until meta.json is written, the older snapshots are needed
            if begins.position < self.meta.begins.position:
                raise OSError(EAGAIN, "the log was compacted meanwhile")
            self._raise_format(value_level(bytes.fromhex(begins.members)))
            # Until meta.json names it, the snapshot is ahead of the log. This marker file excuses that.
            self.directory.create(name + UNFINISHED).close()
            self.directory.sync()
            self.directory.rename(name + ARRIVING, name)
            try:
                self.directory.sync()
                self._change(begins=begins, incarnation=self.meta.incarnation if votes else 0)
            except OSError as error:  # whether meta.json names it by now is unknown; a start finds out
                raise InstallFailed(f"{META} can't be written: {error.strerror}") from None

    def _sync_relaxed(self) -> None:
        # The part of the log that goes may have older records of entries whose newest ones were never synced.
        if self.meta.fsync != "always":
            sync_log(self.directory)

    def keep_newest(self) -> bool:
        """Keep only the newest snapshot that can be read to its end; return whether there is one.

        One that the log relies on already is not read again. Raises OSError.
        """
        known = snapshots(self.directory)
        if known == [self.meta.begins.instance]:
            self._discard(known[0])
            return True
        sound = newest_sound(self.directory, self.meta.cell_id)
        with self._saving:
            for instance in known:
                if 0 < sound < instance:
                    set_single_aside(self.directory, snapshot_name(instance))
                elif instance < sound:
                    remove_replaced(self.directory, snapshot_name(instance))
        return sound > 0

    def runs(self, highest: int) -> tuple[tuple[int, int], ...]:
        """Return the latest process runs, this one included, each with the last instance in the log at its start."""
        return *self.meta.lives[1 - RUNS_MAX :], (self.meta.boots + 1, highest)

    def notes(self) -> dict[int, list[int]] | None:
        """Return the notes about other replicas (`peers.notes.Note`), or None if they are damaged."""
        if not self.directory.has(NOTES):
            return {}
        try:
            fields = _read_json(self.directory, NOTES)
            if fields.pop("generation") != self.meta.generation:
                return {}  # the logs of that generation were abandoned
            return {int(replica): list(map(int, note)) for replica, note in fields.items()}
        except (LostState, KeyError, ValueError, TypeError):
            return None

    def keep_notes(self, generation: int, notes: Mapping[int, Sequence[int]]) -> None:
        """Make the notes about other replicas durable; they belong to that generation of the cell."""
        fields = {str(replica): list(note) for replica, note in notes.items()}
        with self._saving:
            self._keep_record(NOTES, {"generation": generation, **fields})

    def keep_members(
        self, founders: int, lines: Mapping[str, str], former: Sequence[str] = (), configured: str = ""
    ) -> None:
        """Make the newest known members durable; see `host.roster.recall`.

        `former` are the peer addresses that they have left, and `configured` is the own one in the configuration.
        """
        with self._saving:
            self._keep_record(MEMBERS, _members_fields(self.meta, founders, lines, former, configured))

    def _keep_record(self, name: str, fields: dict[str, Any]) -> None:
        write_fields(self.directory, name, fields)
        self._records[name] = fields

    def forget_members(self) -> None:
        """Remove what the directory knows of the members, since the configuration counts again. Raises OSError."""
        with self._saving:
            self._records.pop(MEMBERS, None)
            self._records.pop(JOINED, None)
            remove_members(self.directory)

    def faults(self) -> list[dict[str, Any]]:
        """Return the evidence of memory faults, the newest last; `memory_faults.py` knows the fields."""
        if not self.directory.has(FAULTS):
            return []
        try:
            return list(_read_json(self.directory, FAULTS)["faults"])
        except (LostState, KeyError, TypeError):
            return []

    def keep_faults(self, faults: list[dict[str, Any]]) -> None:
        """Make the evidence of memory faults durable."""
        _write_file(self.directory, FAULTS, _sealed({"faults": faults}))

    def begin(self, fsync: str, boot_id: str, lease_us: int, highest: int, *, has_mark: bool = True) -> None:
        """Record that a process runs with this policy on this kernel. Call this before the replica serves.

        `lease_us` is the shortest lease that this process grants. Grants of earlier processes may last longer.
        `highest` is the last instance in the log, and `has_mark` says whether the last process has left a sync mark.
        """
        with freeing_space(self.directory):
            self._save(
                format=format_of(self.meta.level), fsync=fsync, lives=self.runs(highest), boots=self.meta.boots + 1,
                lease_us=max(lease_us, self.meta.lease_us), **self._running_on(boot_id, has_mark),
            )

    def mark_unclean(self, boot_id: str) -> None:
        """Record that the log is about to be written to before `begin`, so that a torn group is no loss."""
        self._save(**self._running_on(boot_id))

    def _running_on(self, boot_id: str, has_mark: bool = True) -> dict[str, Any]:
        # The new boot id hides a crash, so the same write must record it. Without the mark, too, nothing vouches for
        # the end of the log.
        meta = self.meta
        is_unsure = meta.crashed or has_crashed(meta, boot_id) or not (meta.clean or has_mark)
        crashed = is_unsure and not self.alone and meta.level >= LEVEL_CRASHES
        return {"clean": False, "boot_id": boot_id, "crashed": crashed}

    def record_crash(self, crashed: bool, absent: tuple[int, ...]) -> None:
        """Record these two fields of `Meta`."""
        self._save(crashed=crashed, absent=absent)

    def record_lease(self, lease_us: int) -> None:
        """Record that lease grants last at most `lease_us`. Never call this during `begin` or `end`."""
        self._save(lease_us=lease_us)

    def record_fsync(self, policy: str) -> None:
        """Record another policy: a relaxed one before it is used, and "always" after the log is synced."""
        self._save(fsync=policy)

    def record_level(self, level: int) -> None:
        """Record that the directory is about to get data of that level, which programs of a lower one must not open."""
        with self._saving:
            self._raise_format(level)

    def _raise_format(self, level: int) -> None:
        if level > self.meta.level:
            self._change(format=format_of(level))

    def end(self, position: int = 0) -> None:
        """Record that the log is synced, at least up to `position`. A process that stops cleanly does this last."""
        self._save(clean=True, end=position if self.meta.level >= LEVEL_LOG_END else 0)

    def close(self) -> None:
        """Release the lock."""
        self.directory.close()

    def _save(self, **changes: Any) -> None:
        # Works on a full disk, too: the new meta.json takes the blocks of the reserve, and the old one becomes the
        # reserve. So no block is freed that another program could take before the next start or end.
        with self._saving:
            self._change(**changes)

    def _change(self, **changes: Any) -> None:
        meta = msgspec.structs.replace(self.meta, **changes)
        if self._exchange(meta):
            self.meta = meta
            return
        self._spend_reserve()
        write_meta(self.directory, meta)
        self.meta = meta
        try:
            self._keep_reserve()
        except OSError as error:
            if error.errno not in EXHAUSTED:
                raise

    def _exchange(self, meta: Meta) -> bool:
        # Returns False if there is no reserve, or if the file system does not support this.
        try:
            file = self.directory.open(RESERVE)
        except FileNotFoundError:
            return False
        try:
            _fill(file, _text(meta), _RESERVE_BYTES, self.directory.size(RESERVE))
            file.sync()
        except OSError as error:
            if error.errno in EXHAUSTED:  # the file system copies on write
                return False
            raise
        finally:
            file.close()
        try:
            self.directory.exchange(RESERVE, META)
        except OSError as error:
            if error.errno in (EINVAL, ENOSYS):
                return False
            raise
        self.directory.sync()
        return True

    def _keep_reserve(self) -> None:
        with closing(self.directory.create(RESERVE)) as file:
            try:
                file.pwrite(bytes(_RESERVE_BYTES), 0)
                file.sync()
            except OSError:
                self._spend_reserve()
                raise

    def _spend_reserve(self) -> None:
        with suppress(FileNotFoundError):
            remove_unfinished(self.directory, RESERVE)

def open_data_dir(
    directory: Directory, identity: Identity, *, new: bool, replicas: int = 0, fsync: str, disk_id: int,
    segment_bytes: int = SEGMENT_BYTES, saving: AbstractContextManager[object] | None = None,
    level_max: int = LEVEL_MAX, reuse: bool = False, first_wait_us: int = 0,
) -> DataDir:
    """Lock the directory and check its owner.

    `new` formats an empty or missing directory for a new cell; one that was used is refused, or with `reuse` opened. In
    a cell of several `replicas` an empty one, or one that has lost data, is formatted for a rebuild. `disk_id` (random)
    and `segment_bytes` matter only then. `first_wait_us` is the least start-up wait of a new cell, until one run has
    passed it. `saving` is a lock, for callers with several threads. Raises DataDirError, or LostState.
    """
    fresh = Meta(
        format=FORMAT, **identity._asdict(), disk_id=disk_id, incarnation=0, segment_bytes=segment_bytes, fsync=fsync,
        boots=0, boot_id="", clean=True, generation=0)
    may_rebuild = replicas > 1
    try:
        _enter(directory, make=new)
        with ExitStack() as on_error:
            on_error.callback(directory.close)
            lock(directory)
            if is_new := new and _is_unused(directory, identity):
                meta, lost = _format(directory, msgspec.structs.replace(fresh, lease_us=first_wait_us)), ""
            elif new and not (reuse or _has_never_run(directory)):
                advice = worded("", ': new="auto" works at every start')
                raise DataDirError(f"data directory {directory.path} is not empty, so it can't be formatted{advice}")
            else:
                meta, lost = _resume(directory, identity, fresh, may_rebuild, level_max)
            on_error.pop_all()
    except OSError as error:
        kind = NoSpaceToStart if error.errno in EXHAUSTED else DataDirError
        raise kind(f"data directory {directory.path}: {error.strerror or error}") from None
    return DataDir(directory, meta, fresh if replicas else None, lost, replicas == 1, saving or nullcontext(), is_new)

def _enter(directory: Directory, *, make: bool) -> None:
    try:
        directory.enter(make=make)
    except FileNotFoundError:
        raise DataDirError(
            f"lost state: data directory {directory.path} is missing; {new_flag()} makes one for a new cell, and on an "
            "empty one a replica rebuilds from the others") from None

def lock(directory: Directory) -> None:
    """Lock a directory that is about to be changed. Raises DataDirError, before it adds a file to a foreign one."""
    if unknown := unknown_files(directory):
        with suppress(LostState):
            read_meta(directory)  # they may be those of a higher level
        raise DataDirError(f"data directory {directory.path} holds unknown files: {', '.join(unknown)}")
    try:
        directory.lock(LOCK)
    except BlockingIOError:
        raise DataDirError(f"data directory in use: {directory.path}") from None

def _format(directory: Directory, fresh: Meta) -> Meta:
    for name in sorted(filter(is_data, directory.names())):
        remove_unused(directory, name)
    meta = msgspec.structs.replace(fresh, incarnation=1, generation=FIRST_GENERATION)
    _begin(directory, meta)
    return meta

def _resume(
    directory: Directory, identity: Identity, fresh: Meta, may_rebuild: bool, level_max: int
) -> tuple[Meta, str]:
    # Returns the contents of meta.json, and why the replica rebuilds, if it does.
    if not any(map(is_data, directory.names())):
        if not may_rebuild and _is_aside(directory):
            raise LostState(f"lost state: data directory {directory.path} has only files that were set aside")
        if not may_rebuild:
            raise DataDirError(
                f"lost state: data directory {directory.path} is empty, and no majority of others has the data; "
                f"{new_flag()} begins a new cell")
        check_owner(directory, identity)
        _begin(directory, fresh)
        return fresh, "the data directory was empty"
    try:
        meta = read_meta(directory, level_max=level_max)
        _check(directory, meta, identity)
    except LostState as error:
        if not may_rebuild or not (_has_log_of(directory, identity) or _has_only_snapshots_of(directory, identity)):
            raise
        _remove_leftovers(directory)
        with freeing_space(directory):
            set_aside(directory)
            write_meta(directory, fresh)
        return fresh, str(error)
    _remove_leftovers(directory)
    return meta, ""

def _begin(directory: Directory, fresh: Meta) -> None:
    _remove_leftovers(directory)
    directory.claim()
    with freeing_space(directory):
        write_meta(directory, fresh)

def require_rebuild(directory: Directory) -> None:
    """Record that the log of a locked directory must not be used, so that its replica rebuilds."""
    try:
        meta = read_meta(directory)
    except LostState:
        return  # it does so anyway
    first = file_name(meta.begins.position // meta.segment_bytes)
    if directory.has(first):
        begin_aside(directory, first)

def check_owner(directory: Directory, identity: Identity) -> None:
    """Raise DataDirError unless a directory has no data, or data that is known to be that replica's.

    Names may differ. A directory with the files of two owners belongs to neither.
    """
    names = [name for names in log_sets(directory).values() for name in names if directory.size(name)]
    in_use = [name for name in names if is_data(name)]
    owners = _owners(directory, in_use) or _owners(directory, names)
    for cell_id, replica_id in sorted(owners):
        if cell_id != identity.cell_id:
            raise DataDirError(
                f"data directory {directory.path} belongs to another cell: {cell_id:#x}, not {identity.cell_id:#x}")
        if replica_id not in (0, identity.replica_id):
            raise DataDirError(
                f"data directory {directory.path} belongs to another replica: id {replica_id}, not "
                f"{identity.replica_id} ({identity.replica})")
    if in_use and not owners:
        raise UnknownOwner(f"data directory {directory.path}: no file says which cell it belongs to: move it away")

def _owners(directory: Directory, names: Sequence[str]) -> set[tuple[int, int]]:
    # Returns the ids of the cells and the replicas that these files name. A snapshot names no replica: 0.
    owners = {(header.cell_id, header.replica) for name, header in log_headers(directory) if name in names}
    for name in names:
        former = split_name(name)[1]
        if former == META:
            with suppress(LostState):
                meta = read_meta(directory, name)
                owners.add((meta.cell_id, meta.replica_id))
        elif snapshot_instance(former) is not None:
            with suppress(BadSnapshot, OSError), closing(directory.open(name)) as file:
                owners.add((cell_of(file), 0))
    return owners

def has_crashed(meta: Meta, boot_id: str) -> bool:
    """Return whether the last process ended without a clean stop, on another boot of the machine."""
    return meta.boots > 0 and not meta.clean and meta.boot_id != boot_id

def has_lost_unsynced(meta: Meta, boot_id: str) -> bool:
    """Return whether the machine crashed while writes were not synced one by one."""
    return meta.fsync != "always" and has_crashed(meta, boot_id)

def check_boot(data_dir: DataDir, boot_id: str) -> None:
    """Raise LostState if promises that others rely on may be lost in a crash of the machine."""
    meta = data_dir.meta
    if not data_dir.alone and has_lost_unsynced(meta, boot_id):
        raise LostState(
            f"lost state: {data_dir.directory.path}: the machine went down while fsync was {meta.fsync}, "
            "so this replica may have forgotten its promises"
        )

def _is_aside(directory: Directory) -> bool:
    return any(map(is_aside, directory.names()))

def log_headers(directory: Directory) -> Iterator[tuple[str, SegmentHeader]]:
    """Yield the name and the header of each file of a log, also of those that were set aside, if it can be read."""
    for name in sorted(directory.names()):
        if file_number(split_name(name)[1]) is None:
            continue
        file = directory.open(name)
        try:
            yield name, read_header(file.pread(SEGMENT_HEADER_BYTES, 0))
        except BadSegment:
            continue
        except OSError as error:
            if error.errno in TRANSIENT:
                raise
        finally:
            file.close()

def _has_log_of(directory: Directory, identity: Identity) -> bool:
    # Whose directory is it, if meta.json does not say so, or says something else than expected?
    owner = identity.cell_id, identity.replica_id
    in_use = log_sets(directory)[""]
    return any((header.cell_id, header.replica) == owner for name, header in log_headers(directory) if name in in_use)

def _has_only_snapshots_of(directory: Directory, identity: Identity) -> bool:
    names = list(filter(is_data, directory.names()))
    return all(map(snapshot_instance, names)) and _owners(directory, names) == {(identity.cell_id, 0)}

def _has_never_run(directory: Directory) -> bool:
    # Did a start format it, and then fail?
    if set(filter(is_data, directory.names())) != {META, file_name(0)}:
        return False
    try:
        meta = read_meta(directory)
    except LostState:
        return False
    return meta.incarnation == 1 and not meta.boots


def _is_unused(directory: Directory, identity: Identity) -> bool:
    # Is it empty, or did a rebuild begin here and receive nothing, as after a first start that lacked --new?
    found = set(filter(is_data, directory.names()))
    if _is_aside(directory) or found != {META, file_name(0)}:
        return not (found or _is_aside(directory))
    try:
        if read_meta(directory).incarnation:
            return False
    except LostState:
        return False
    check_owner(directory, identity)
    return not has_entries(directory)

def has_entries(directory: Directory) -> bool:
    """Return whether anything was ever written to the log, if only a promise. Raises OSError."""
    if file_name(0) not in directory.names() or snapshots(directory):
        return any(is_data(name) and name != META for name in directory.names())
    with closing(directory.open(file_name(0))) as file:
        return any(file.pread(HEADER_BYTES, SEGMENT_HEADER_BYTES))

def _remove_leftovers(directory: Directory) -> None:
    # Removes the rest of unfinished writes and removals. The marker of `DataDir.install` outlasts the replay.
    names = directory.names()
    for name in sorted(filter(is_leftover, names)):
        stem = name.removesuffix(UNFINISHED)
        if snapshot_instance(stem) is None or stem not in names or directory.size(name):
            remove_unfinished(directory, name)

def _checksum(fields: dict[str, Any]) -> str:
    return xxh64_hexdigest(json.dumps(fields, sort_keys=True).encode())

def _sealed(fields: dict[str, Any]) -> bytes:
    return json.dumps({**fields, "checksum": _checksum(fields)}, indent=2).encode() + b"\n"

def _text(meta: Meta) -> bytes:
    return _sealed(meta_fields(meta))

def meta_fields(meta: Meta) -> dict[str, Any]:
    """Return the fields that its level has, for the file and for the tools that read a running replica."""
    fields: dict[str, Any] = msgspec.to_builtins(meta)
    if meta.level < LEVEL_LOG_END:  # a program of that level takes an unknown field for damage
        del fields["end"]
    if meta.level < LEVEL_ORIGINS:
        del fields["origin"]
    if meta.level < LEVEL_CRASHES:
        del fields["crashed"], fields["absent"]
    return fields

def write_meta(directory: Directory, meta: Meta) -> None:
    """Replace meta.json atomically and durably."""
    _write_file(directory, META, _text(meta), _RESERVE_BYTES, 0)  # padded, since it may become the reserve

def _fill(file: File, text: bytes, *sizes: int) -> None:
    # Writes the text, padded to the first of these sizes that fits on the disk.
    for size in sizes[:-1]:
        try:
            file.pwrite(text.ljust(size), 0)
            return
        except OSError as error:
            if error.errno not in EXHAUSTED:
                raise
    file.pwrite(text.ljust(sizes[-1]), 0)

def _write_file(directory: Directory, name: str, content: bytes, *sizes: int) -> None:
    # `sizes`: see _fill.
    with closing(directory.create(name + UNFINISHED)) as file:
        _fill(file, content, *(sizes or (0,)))
        file.sync()
    directory.rename(name + UNFINISHED, name)
    directory.sync()

def _read_json(directory: Directory, name: str, *, exactly: bool = False) -> dict[str, Any]:
    # Returns the fields without their checksum. `exactly`: the text must be as it was written, too.
    where = f"{directory.path}/{name}"
    try:
        file = directory.open(name)
    except FileNotFoundError:
        raise LostState(f"lost state: {where} is missing") from None
    try:
        text = file.pread(directory.size(name), 0)
    except OSError as error:
        if error.errno in TRANSIENT:
            raise
        raise LostState(f"lost state: {where} can't be read: {error.strerror}") from None
    finally:
        file.close()
    try:
        fields: dict[str, Any] = json.loads(text)
        checksum = fields.pop("checksum")
    except (ValueError, KeyError, TypeError, AttributeError, RecursionError):
        raise LostState(f"lost state: {where} is damaged") from None
    if checksum != _checksum(fields):
        raise LostState(f"lost state: {where} is damaged: its checksum is wrong")
    if exactly and text.rstrip(b" ") != _sealed(fields):
        raise LostState(f"{where} has the right fields, but its text has changed")
    return fields

def read_meta(directory: Directory, name: str = META, *, level_max: int = LEVEL_MAX) -> Meta:
    """Return the contents of meta.json, or of a copy. Raises LostState, or DataDirError for a newer format."""
    where = f"{directory.path}/{name}"
    fields = _read_json(directory, name)
    version = fields.get("format")
    if not isinstance(version, int):
        raise DataDirError(f"{where}: format version {version}, this program reads up to {format_of(level_max)}")
    if version > format_of(level_max):
        raise LevelTooHigh(
            f"{where}: format version {version}, this program reads up to {format_of(level_max)}: the cell was raised "
            f"to level {version - FORMAT + 1}, which can't be rolled back; run a release that supports it")
    try:
        meta = msgspec.convert(fields, Meta)
    except msgspec.ValidationError as error:
        raise LostState(f"lost state: {where} is damaged: {error}") from None
    begins = meta.begins.position, meta.begins.instance, meta.begins.history, meta.origin
    if max(meta.cell_id, meta.disk_id, meta.generation, meta.end, *begins, *map(max, meta.lives)) >> 64:  # see U64
        raise LostState(f"lost state: {where} is damaged: a number has more than 64 bits")
    return meta

def read_fields(directory: Directory, name: str) -> dict[str, Any] | None:
    """Return the fields of a file that `write_fields` wrote; None if it or the directory is missing or damaged.

    This needs no lock, since such a file is replaced as a whole.
    """
    try:
        directory.enter(make=False)
        return _read_json(directory, name) if directory.has(name) else None
    except (LostState, OSError):
        return None

def write_fields(directory: Directory, name: str, fields: dict[str, Any]) -> None:
    """Replace a file of JSON in a locked directory, atomically and durably. Raises OSError."""
    _write_file(directory, name, _sealed(fields))

def write_members(
    directory: Directory, meta: Meta, founders: int, lines: Mapping[str, str], former: Sequence[str], configured: str
) -> None:
    write_fields(directory, MEMBERS, _members_fields(meta, founders, lines, former, configured))


def _members_fields(
    meta: Meta, founders: int, lines: Mapping[str, str], former: Sequence[str], configured: str
) -> dict[str, Any]:
    owner = {"cell_id": meta.cell_id, "replica_id": meta.replica_id, "replica": meta.replica}
    known = {"founders": founders, "members": dict(lines), "former": list(former), "configured": configured}
    return {**owner, "generation": meta.generation, **known}


def damaged_texts(directory: Directory) -> Iterator[tuple[str, str]]:
    """Yield the names of files of text that have changed since they were written, with the reason.

    A start can do without them, or, if `read_meta` accepts meta.json, without the part that has changed.
    """
    for name in (META, NOTES, FAULTS, MEMBERS, JOINED):
        if directory.has(name):
            try:
                _read_json(directory, name, exactly=True)
            except LostState as error:
                yield name, str(error)

def _check(directory: Directory, meta: Meta, identity: Identity) -> None:
    for field, want in identity._asdict().items():
        got = getattr(meta, field)
        if got == want:
            continue
        what = field.replace("_", " ")
        if field.endswith("_id") and _has_log_of(directory, identity):
            raise LostState(f"lost state: {directory.path}/{META} is of another {what.split()[0]}: {got}, want {want}")
        found, wanted = (
            f"{each.cell} with id {each.cell_id:#x}" if field.startswith("cell")
            else f"{each.replica} with id {each.replica_id}" for each in (meta, identity))
        raise DataDirError(
            f"data directory {directory.path} belongs to another {what.split()[0]}: {found}, not {wanted}")
