"""The state of a stopped replica as it was after an earlier instance, or at an earlier time: point-in-time recovery.

A snapshot and the log after it lead there. An entry has the cell's time at which it was proposed (PML 7).
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from itertools import zip_longest
from typing import NamedTuple

from ...codec.frames import members_decode, value_header
from ...codec.times import shifted, shifted_chunk
from ...interfaces import Config, LogMember, Replica
from ...spec.formats import ACCEPT, ENTRIES_VERSION, MEMBERS, OPERATIONS, SECTION_ENTRIES, SNAPSHOT_MORE, VOTER
from ...spec.limits import DATABASES_MAX, INSTANCE_MAX, USERS_AT
from ..compaction import TIME_MAX
from ..datadir import Meta, read_meta
from ..files import Directory, LostState
from ..groups import CHUNK_BYTES, Progress, group_header, learned_group, reader_of, records
from ..reconstruct import Damage, LogFiles, LogReader, Reconstruction, foreign_log, reconstruct, replay_config, restore
from ..snapshots import BadSnapshot, Entry, Handle, SnapshotWriter, check_named, living_in, load_snapshot, read_handle
from ..undo import Manifest, take_inventory
from .past import Gap, Past, Replay
from .slots import MAP_KEY, Share
from .survey import logs_by_disk

RECENT = 2  # chunks of the log that are searched for entries which may not have been chosen
UNNAMED = 1  # the format of a directory whose log does not say how many replicas the cell has


class TooEarly(Exception):
    """The files do not go back that far."""

    def __init__(self, oldest: Handle) -> None:
        """`oldest` is the first state to which they lead."""
        super().__init__(f"the oldest state is that after instance {oldest.instance}")
        self.oldest = oldest


class _Incomplete(LostState):
    def __init__(self, missing: str, last: int) -> None:
        super().__init__(f"{missing}. The state before that is the one after instance {last}")
        self.last = last


class Moment(NamedTuple):
    """A place in a cell's log. By default it is after the last entry known to be chosen."""

    instance: int = INSTANCE_MAX
    time_ms: int = TIME_MAX

    def has(self, instance: int, time_ms: int) -> bool:
        """Return whether an entry was there by then."""
        return instance <= self.instance and time_ms <= self.time_ms


class PointInTime(NamedTuple):
    """An earlier state."""

    meta: Meta
    replica: Replica
    instance: int  # the last one applied
    time_ms: int  # its time, or the one that was asked for
    undecided: int  # entries that belong there if they were chosen, which the log does not say
    damages: tuple[Damage, ...] = ()  # of the log; none of them affects this state
    is_assumed: bool = False  # it has the last entries of a log that does not say whether they needed another replica
    stepped_ms: int = 0  # by how much the clocks were set afterwards, which makes a time ambiguous
    later: int = 0  # the instance that the time then may mean, too


def replay_until(
    directory: Directory, make: Callable[[Config], Replica], make_member: Callable[[Config], LogMember], until: Moment,
    progress: Progress | None = None,
) -> PointInTime:
    """Return the state of a locked directory's replica at that moment.

    Raises TooEarly, DataDirError, and LostState if the log is damaged before that moment.
    """

    def by_offset(offset_ms: int) -> PointInTime:
        try:
            point = _replay(directory, make, make_member, until._replace(time_ms=until.time_ms - offset_ms), progress)
        except TooEarly as error:
            raise TooEarly(error.oldest._replace(time_ms=shifted(error.oldest.time_ms, offset_ms))) from None
        return point._replace(time_ms=shifted(point.time_ms, point.replica.cell_clock().offset_ms))

    if until.time_ms == TIME_MAX:
        return by_offset(0)
    point = by_offset(last_ms := _last_offset(directory, make, make_member, progress))
    if (own_ms := point.replica.cell_clock().offset_ms) == last_ms:
        return point
    # Nothing says whether the clocks were wrong then already. The earlier state is the one without the mistake.
    with suppress(TooEarly, LostState):
        point, later = sorted((point, by_offset(own_ms)), key=lambda each: each.instance)
        point = point._replace(later=later.instance)
    return point._replace(stepped_ms=last_ms - own_ms)


def _last_offset(
    directory: Directory, make: Callable[[Config], Replica], make_member: Callable[[Config], LogMember],
    progress: Progress | None,
) -> int:
    try:
        last = _replay(directory, make, make_member, Moment(), progress)
    except _Incomplete as error:
        last = _replay(directory, make, make_member, Moment(error.last), progress)
    return last.replica.cell_clock().offset_ms


def _replay(
    directory: Directory, make: Callable[[Config], Replica], make_member: Callable[[Config], LogMember], until: Moment,
    progress: Progress | None,
) -> PointInTime:
    # All times are log times here.
    meta = read_meta(directory)
    files = next(each for each in logs_by_disk(directory, "", [meta]) if each.meta.disk_id == meta.disk_id)
    known, oldest = [], None
    for instance, prefix in sorted(files.snapshots.items(), reverse=True):
        try:
            handle = read_handle(directory, meta.cell_id, instance, prefix)
        except BadSnapshot:
            continue  # `reconstruct` goes on with another one
        if until.has(instance, handle.time_ms):
            known.append(instance)
        else:
            oldest = handle
    if meta.begins.instance and not known and oldest is not None:
        found = take_inventory(directory, meta)
        manifest = Manifest(meta, found, (max(found.logs, default=0) + 1) * meta.segment_bytes)
        return _replay_undo_files(Past(manifest, directory.open, make, make_member), until, oldest, progress)

    def check(reader: LogReader, instance: int) -> Callable[[], bool]:
        handle = check_named(directory, meta.cell_id, instance, files.snapshots[instance])
        return partial(reader.fits_snapshot, instance, handle.history)

    def feed(replica: Replica) -> set[int]:
        return _Feeder(directory, files, best, replica, make_member(config), until).run(progress)

    def load(replica: Replica, instance: int) -> Callable[[], bool]:
        return load_snapshot(replica, directory, meta.cell_id, instance, files.snapshots[instance])

    config = replay_config(meta)
    best = reconstruct(directory, files, lambda: LogReader(make_member(config)), check, usable=known, progress=progress)
    restored = restore(lambda: make(config), best.begins, [best.snapshot] if best.snapshot else [], load, feed)
    replica, instance = restored.replica, restored.replica.glance().applied
    time_ms = replica.status()["time_ms"]
    if until.time_ms < TIME_MAX:  # keys may have expired between the last entry and then
        time_ms = max(time_ms, until.time_ms)
    undecided = sum(later > instance for later in restored.found)
    is_assumed = meta.format == UNNAMED and 0 < instance == best.replica.highest()
    return PointInTime(meta, replica, instance, time_ms, undecided, tuple(best.damages), is_assumed)


def _replay_undo_files(past: Past, until: Moment, oldest: Handle, progress: Progress | None) -> PointInTime:
    # `oldest` is the first state to which the files in use lead.
    for base in reversed(past.manifest.files.bases):
        if not until.has(base.instance, base.time_ms):
            oldest = oldest._replace(instance=base.instance, time_ms=base.time_ms)
            continue
        with suppress(Gap):
            state = Replay(past, base, progress or (lambda done, total: None))
            if state.advance(until.has):
                time_ms = state.time_ms if until.time_ms == TIME_MAX else until.time_ms
                return PointInTime(past.manifest.meta, state.replica, state.instance, time_ms, 0)
    raise TooEarly(oldest)


class _Feeder:
    """Feeds a log to a replica up to a moment. A member of the log reads ahead to find the entries chosen by then."""

    def __init__(
        self, directory: Directory, files: LogFiles, best: Reconstruction[LogReader], replica: Replica,
        member: LogMember, until: Moment,
    ) -> None:
        self.directory = directory
        self.meta = files.meta
        self.replica = replica
        self.member = member
        self.until = until
        self.missing = best.missing
        begins = best.begins
        if begins.instance:
            member.begin_log(begins.position, begins.instance, begins.history, bytes.fromhex(begins.members))
        self.read = reader_of(directory, files.names, self.meta.segment_bytes)
        self.position, self.end = begins.position, best.found.position
        self.time_ms = 0
        self.last = best.snapshot  # the last entry that the files say was chosen by then
        self.chosen, self.named = begins.instance, bytes.fromhex(begins.members)  # by the log; the members after that
        self.recent: deque[bytes] = deque(maxlen=RECENT)  # the groups read last

    def run(self, progress: Progress | None) -> set[int]:
        """Feed the log, and return the instances of `PointInTime.undecided`; a snapshot may say that some were chosen.

        Raises LostState if the log is damaged before that moment.
        """
        size = CHUNK_BYTES
        while self.position < self.end:
            data = self.read(self.position, min(size, self.end - self.position))
            consumed = self.member.feed_log(data)
            if not consumed:
                group = group_header(data, 0, self.meta.cell_id)
                if group is None or not len(data) < group.length <= self.end - self.position:
                    break
                size = group.length  # read again, with all of it
                continue
            chosen = self.member.drain_values()
            there = list(self._there(chosen))
            self.last = max(self.last, there[-1][0]) if there else self.last
            if len(there) < len(chosen):
                self._end(data, there)
                return set()
            self._feed(data[:consumed], self.position)
            self.recent.append(data[:consumed])
            self.position, size = self.position + consumed, CHUNK_BYTES
            if progress is not None:
                progress(self.position, self.end)
        if self.missing and self.last < self.until.instance:  # more entries may belong to that moment
            raise _Incomplete(self.missing, self.last)
        frames = (frame for groups in self.recent for frame in records(groups, self.meta.cell_id))
        accepted = {frame.instance: frame.payload for frame in frames if frame.type == ACCEPT}
        self._end(b"", list(self._there(self._chosen_alone(accepted))))
        values = ((at, value_header(value)) for at, value in accepted.items())
        return {at for at, value in values if value.kind == OPERATIONS and self.until.has(at, value.time_ms)}

    def _feed(self, groups: bytes, position: int) -> None:
        if self.replica.feed_log(groups) != len(groups):
            raise foreign_log(self.directory, position)

    def _chosen_alone(self, accepted: dict[int, bytes]) -> Iterator[tuple[int, bytes]]:
        # Yields the entries after the last chosen one while this replica is the only member, and so a majority. If that
        # is unknown they are included, since they may have been acknowledged. `_there` must see each before the next.
        meta = self.meta
        while self.chosen + 1 in accepted:
            members = [(one.replica, one.disk_id) for one in members_decode(self.named) if one.standing == VOTER]
            if members != [(meta.replica_id, meta.disk_id)] and meta.format != UNNAMED:
                return
            yield self.chosen + 1, accepted[self.chosen + 1]

    def _there(self, chosen: Iterable[tuple[int, bytes]]) -> Iterator[tuple[int, bytes]]:
        for instance, value in chosen:
            header = value_header(value)
            self.time_ms = max(self.time_ms, header.time_ms)
            if not self.until.has(instance, self.time_ms):
                return
            self.chosen, self.named = instance, value if header.kind == MEMBERS else self.named
            yield instance, value

    def _end(self, data: bytes, there: list[tuple[int, bytes]]) -> None:
        # Feeds the groups that commit nothing later, and then a new group for each remaining entry.
        meta, at = self.meta, 0
        last = there[-1][0] if there else self.replica.glance().applied
        while (group := group_header(data, at, meta.cell_id)) is not None and group.chosen <= last:
            self._feed(data[at : at + group.length], self.position + at)
            at += group.length
        position = self.position + at
        applied = self.replica.glance().applied
        for instance, value in there:
            if instance > applied:
                learned = learned_group(meta, 1, position, 0, [(instance, value)])
                self._feed(learned, position)
                position += len(learned)


def entries(replica: Replica, time_ms: int, *, sessions: bool = False, offset_ms: int | None = None) -> Iterator[Entry]:
    """Yield all keys that have not expired by then, in an order that depends on the cell's id only.

    With `sessions` all of the state comes, also the keys that a cell of a cluster stores for a move. This takes a
    snapshot, as `write_snapshot` does; a replica that only replays its log can take one. Times are wall times,
    by the state's own clock offset unless another one is given.
    """
    share = Share() if sessions else Share(replica.get(MAP_KEY, USERS_AT) or b"")
    with _snapshot(replica) as (_, chunks):
        by = replica.cell_clock().offset_ms if offset_ms is None else offset_ms
        parts = (
            (database, count, shifted_chunk(chunk, count, by), ENTRIES_VERSION)
            for section, database, count, chunk in chunks if section == SECTION_ENTRIES)
        found = living_in(parts, time_ms, sessions=sessions)
        yield from (entry for entry in found if share.has(entry.database, entry.key))


def chunks_of(replica: Replica) -> Iterator[tuple[int, bytes]]:
    """Yield the database and the bytes of each chunk with keys, with log times. This takes a snapshot, too."""
    with _snapshot(replica) as (_, chunks):
        for section, database, _, chunk in chunks:
            if section == SECTION_ENTRIES and database < DATABASES_MAX:
                yield database, chunk


def write_snapshot(point: PointInTime, directory: Directory) -> Handle:
    """Write that state to a directory as a snapshot. Raises OSError, BadSnapshot."""
    return save(point.replica, directory, point.meta.cell_id)


def save(replica: Replica, directory: Directory, cell_id: int) -> Handle:
    """Write a snapshot of a replica in one go. Raises OSError, BadSnapshot."""
    with _snapshot(replica) as (handle, chunks):
        writer = SnapshotWriter(directory, cell_id, handle)
        try:
            writer.begin()
            for chunk in chunks:
                writer.add(*chunk)
            writer.finish()
        finally:
            writer.discard()
    return handle


@contextmanager
def _snapshot(replica: Replica) -> Iterator[tuple[Handle, Iterator[tuple[int, int, int, bytes]]]]:
    def chunks() -> Iterator[tuple[int, int, int, bytes]]:
        state = SNAPSHOT_MORE
        while state == SNAPSHOT_MORE:
            state, section, database, count, chunk = replica.step_snapshot()
            if chunk:
                yield section, database, count, chunk

    begun = replica.begin_snapshot()
    assert begun is not None, "no other snapshot is in progress"
    try:
        yield Handle._make((*begun, replica.members())), chunks()
    finally:
        replica.end_snapshot()


Place = tuple[int, bytes]
"""A database and a key in it."""


def differences(one: Iterable[Entry], other: Iterable[Entry]) -> Iterator[tuple[Place, Entry | None, Entry | None]]:
    """Yield each key that differs, with both of its entries. Both sides come in the same order (`entries`)."""
    waiting: tuple[dict[Place, Entry], dict[Place, Entry]] = {}, {}  # seen on one side only, by now
    for pair in zip_longest(one, other):
        if pair[0] == pair[1]:
            continue
        for side, entry in enumerate(pair):
            if entry is None:
                continue
            place = entry.database, entry.key
            match = waiting[1 - side].pop(place, None)
            if match is None:
                waiting[side][place] = entry
            elif match != entry:
                yield (place, entry, match) if side == 0 else (place, match, entry)
    for place, entry in waiting[0].items():
        yield place, entry, None
    for place, entry in waiting[1].items():
        yield place, None, entry
