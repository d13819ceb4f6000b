"""Checks the files of a stopped replica, byte by byte, without changing any (PML 5.1, 7).

A start checks the log as well, but only up to the first damage, and only one snapshot. It removes a write that a crash
cut short.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from functools import partial
from itertools import groupby
from typing import NamedTuple

from ...interfaces import Config, LogMember
from ...spec.limits import GROUP_ALIGN
from ..datadir import Meta, damaged_texts, read_meta
from ..files import Directory, LostState
from ..groups import BLOCK_BYTES, Progress, Read, ReadAhead, next_group, reader_of, whole_groups
from ..names import META, snapshot_name, snapshots, unknown_files
from ..reconstruct import Damage, LogReader, Reconstruction, files_in_use, reconstruct, replay_config
from ..recovery import LogCorrupt, Recovery, judge, stray_bytes
from ..segments import SEGMENT_HEADER_BYTES, BadSegment, check_header, file_name, file_number
from ..snapshots import BadSnapshot, Handle, check_snapshot


class Verified(NamedTuple):
    """The contents of a directory."""

    meta: Meta | None  # None: the log can't be judged
    files: int
    size: int  # bytes checked
    instances: int  # the last one in the log, chosen or not
    cut_short: bool  # a crash cut short the last write; the next start removes the rest of it
    damages: list[Damage]
    is_complete: bool = False  # the files still lead to all entries: `recover` would lose none


MakeMember = Callable[[Config], LogMember]


class _Unreadable:
    """The blocks of the log that can't be read. There may be many, and each is read more than once."""

    def __init__(self, directory: Directory) -> None:
        self._directory = directory
        self._blocks: dict[tuple[str, str], set[int]] = {}  # where they begin, by file and reason

    def add(self, name: str, byte: int, what: str) -> None:
        if byte < self._directory.size(name):  # otherwise the file is too short, which its length shows
            self._blocks.setdefault((name, what), set()).add(byte)

    def damages(self) -> Iterator[Damage]:
        """Yield one damage for all blocks that follow each other."""
        for (name, what), blocks in self._blocks.items():
            for _, run in groupby(enumerate(sorted(blocks)), lambda each: each[1] - each[0] * BLOCK_BYTES):
                places = [byte for _, byte in run]
                upto = f", up to byte {places[-1] + BLOCK_BYTES}" if len(places) > 1 else ""
                yield Damage(name, places[0], what + upto)


def verify(directory: Directory, make: MakeMember, progress: Progress | None = None) -> Verified:
    """Check all files of a locked directory. Raises DataDirError, OSError."""
    try:
        meta = read_meta(directory)
    except LostState as error:
        return Verified(None, 0, 0, 0, False, [Damage(META, 0, str(error))])
    damages = [Damage(name, 0, what) for name, what in damaged_texts(directory)]
    damages += [Damage(name, 0, "it is unknown, and a start refuses it") for name in unknown_files(directory)]
    sound = _check_snapshots(directory, meta, damages)
    unreadable = _Unreadable(directory)
    numbers = _check_headers(directory, meta, damages, unreadable)
    names = [META, *map(snapshot_name, snapshots(directory)), *map(file_name, numbers)]
    size = sum(map(directory.size, names))

    def load(reader: LogReader, instance: int) -> Callable[[], bool]:
        return partial(reader.fits_snapshot, instance, sound[instance].history)

    try:
        best = reconstruct(
            directory, files_in_use(directory, meta), lambda: LogReader(make(replay_config(meta))), load, usable=sound,
            progress=progress)
    except LostState:
        best = None
    if meta.begins.instance and (best is None or best.snapshot < meta.begins.instance):
        damages.append(Damage(META, 0, f"no snapshot has the entries up to instance {meta.begins.instance}"))
    if best is None:
        return Verified(meta, len(names), size, 0, False, [*damages, *unreadable.damages()])
    damages += [
        Damage(snapshot_name(instance), 0, "the log does not lead to it") for instance in sound
        if best.snapshot < instance <= best.replica.highest()]
    later, cut_short = _check_log(directory, meta, numbers, best, unreadable, progress)
    damages += [*unreadable.damages(), *(damage for damage in later if damage not in damages)]
    return Verified(meta, len(names), size, best.replica.highest(), cut_short, damages, not best.missing)


def _check_snapshots(directory: Directory, meta: Meta, damages: list[Damage]) -> dict[int, Handle]:
    # Returns the sound ones, by instance.
    sound = {}
    for instance in snapshots(directory):
        name = snapshot_name(instance)
        try:
            with closing(directory.open(name)) as file:
                handle = check_snapshot(file, meta.cell_id, alone=True)
            if handle.instance != instance:
                raise BadSnapshot("it shows another instance")
            sound[instance] = handle
        except (BadSnapshot, OSError) as error:
            what = getattr(error, "strerror", None) or str(error)
            damages.append(Damage(name, getattr(error, "byte", 0), what))
    return sound


def _check_log(
    directory: Directory, meta: Meta, numbers: list[int], best: Reconstruction[LogReader], unreadable: _Unreadable,
    progress: Progress | None,
) -> tuple[list[Damage], bool]:
    # Returns the damages of the log in order, and whether a crash cut its last write short.
    for block in best.unreadable:
        unreadable.add(*block)
    damages = {damage[:2]: damage for damage in reversed(best.damages) if damage not in best.unreadable}
    files = files_in_use(directory, meta)

    def note(position: int, what: str) -> None:
        damage = files.damage_at(position, what)
        damages.setdefault(damage[:2], damage)

    found: Recovery | None = best.found
    read = reader_of(directory, files.names, meta.segment_bytes, unreadable.add)
    if best.damages:  # the reconstruction needs only some of the groups after the first one
        end = (numbers[-1] + 1) * meta.segment_bytes if numbers else 0
        found = _find_more_damage(ReadAhead(read, end, progress), best.sound, end, meta, note)
    stray = [] if found is None else stray_bytes(read, found)
    for position in stray:
        note(position, "it has changed, where nothing was written; a start clears it")
    return sorted(damages.values()), found is not None and found.tail == "torn" and not stray


def _find_more_damage(
    read: Read, position: int, end: int, meta: Meta, note: Callable[[int, str], None]
) -> Recovery | None:
    # Looks for more damages after the one at that position, and notes them. Returns the log's end if that is clear.
    while (position := next_group(read, position + GROUP_ALIGN, end, meta.cell_id)) < end:
        last = position
        for group in whole_groups(read, position, end, meta):
            last, position = position, position + group.length
        try:
            return Recovery(position, *judge(read, position, end, meta.cell_id, meta.replica_id), last)
        except LogCorrupt as error:
            note(position, str(error))
    return None


def _check_headers(directory: Directory, meta: Meta, damages: list[Damage], unreadable: _Unreadable) -> list[int]:
    # Returns the numbers of the log's files up to the first one that is missing.
    known = {number for number in map(file_number, directory.names()) if number is not None}
    number, numbers = meta.begins.position // meta.segment_bytes, []
    while number in known:
        name = file_name(number)
        try:
            with closing(directory.open(name)) as file:
                check_header(file.pread(SEGMENT_HEADER_BYTES, 0), meta.segment_header(number))
        except BadSegment as error:
            damages.append(Damage(name, 0, str(error)))
        except OSError as error:
            unreadable.add(name, 0, f"it can't be read: {error.strerror}")
        if directory.size(name) != SEGMENT_HEADER_BYTES + meta.segment_bytes:
            damages.append(Damage(name, directory.size(name), "it has another length"))
        numbers.append(number)
        number += 1
    if not numbers and meta.boots or any(later > number for later in known):
        damages.append(Damage(file_name(number), 0, "it is missing"))
    return numbers
