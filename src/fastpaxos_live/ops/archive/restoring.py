"""Makes a backup of a moment in an archive, from which `restore` and the other readers of backups go on.

It fetches the newest base before that moment, and then the log, 64 small objects at a time.
"""

import shutil
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from ...codec.times import shifted
from ...disk.snapshots import snapshot_name
from ...disk.tools.replay import Moment, save
from ...disk.tools.slots import RECORD_KEY
from ...host.cluster.slots import Range, Ranges, slots_text
from ...host.cluster.state import Map
from ...peers.lineage import RANDOM_BITS, is_restored
from ...server.files import OsDirectory
from ...spec.cluster import ClusterRecord
from ...spec.formats import packing
from ...spec.limits import INSTANCE_MAX, USERS_AT
from .. import feedback
from ..backup.cell_files import SUFFIX, flaw_of, map_in, slots_in
from ..errors import CommandFailed
from ..files import lack_of_room
from ..words import size_text, time_text
from .generation import numbers_in
from .reading import StoredHistory, by_beginning, chosen, histories_at
from .wholeness import Lacks, Part, in_use, lacks_among, lacks_beside, warn_of_lack
from .wholeness import map_in as _map_in

AHEAD_MS = 365 * 86_400_000  # by which the generation of a recovery may be ahead of the clock


class _NotFounded(CommandFailed):
    """The moment is before a cell's first entry."""


def history_at(url: str, cell_id: int | None, moment: Moment) -> StoredHistory:
    """Return the history of a cell that has that moment, without a replay. Raises CommandFailed, InputError.

    Without an id, the URL must name one cell.
    """
    found = histories_at(url)
    if cell_id not in found and len(found) > 1:
        raise _several_cells(found)
    return _usable(found.get(cell_id or 0) or next(iter(found.values())), moment)


def _several_cells(found: dict[int, list[StoredHistory]]) -> CommandFailed:
    listed = (f"{each[0].url.rpartition('/')[0]}  {each[-1].name}" for each in found.values())
    return CommandFailed("the archive has several cells: take each one from its own URL", "\n".join(listed))


def _usable(histories: Sequence[StoredHistory], moment: Moment) -> StoredHistory:
    history = chosen(histories, moment)
    history.check_reach(moment)
    if history.unusable and moment == Moment():
        raise CommandFailed(
            f"the latest history of cell {history.name} has lost its base or its note: {history.unusable[-1]}",
            f"To do without its writes, restore this one: {history.url}  {history.reach_text}",
        )
    return history


def generations_beside(history: StoredHistory) -> set[int]:
    """Return the generations that the archive has of that cell, as `restore` prints them."""
    numbers = numbers_in(history.generation.store, history.cell_id).values()
    # A fork whose first history was removed looks like a generation of the far future.
    most = history.now_ms + AHEAD_MS
    return {number >> RANDOM_BITS for number in numbers if is_restored(number) or number >> RANDOM_BITS < most}


@contextmanager
def backup_at(url: str, cell_id: int | None, moment: Moment) -> Iterator[tuple[Path, str]]:
    """Yield a temporary file with the state of a cell at that moment, and the URL of its history; see `history_at`."""
    history = history_at(url, cell_id, moment)
    with backup_of(history, moment) as path:
        yield path, history.url


@contextmanager
def backup_of(history: StoredHistory, moment: Moment, tell: Callable[[Lacks], None] | None = None) -> Iterator[Path]:
    """Yield a temporary file with the state at a moment that the history has. Raises CommandFailed.

    `tell` first gets all that the archive lacks of the cell's cluster.
    """
    with _folder() as folder:
        instance, map, given_ms = _save(history, moment, folder)
        if map is not None and map.gifts and moment.instance == INSTANCE_MAX:
            _check_gifts(history, map, given_ms, moment)
        if map is not None and tell is not None:
            tell(lacks_beside(Part(history, map), moment))
        yield folder / snapshot_name(instance)


@contextmanager
def backups_at(url: str, moment: Moment, on_flaw: Callable[[str], None] = warn_of_lack) -> Iterator[Path]:
    """Yield what `backup` would have made at that moment: a temporary file, or a directory for a cluster.

    `on_flaw` first gets what the archive surely lacks of a cluster. Raises CommandFailed, InputError.
    """

    def tell(lacks: Lacks) -> None:
        lacks.tell(on_flaw, warn_of_lack)

    found = histories_at(url)
    if len(found) == 1:
        with backup_of(_usable(next(iter(found.values())), moment), moment, tell) as path:
            yield path
        return
    if moment.instance < INSTANCE_MAX:
        raise _several_cells(found)
    with _folder() as folder:
        saved, parts = {}, []
        for cell_id, histories in found.items():  # some may have joined later, or left earlier
            if not any(one.has(moment) for one in histories):
                continue
            with suppress(_NotFounded):
                instance, map, _ = _save(history := _usable(histories, moment), moment, folder)
                parts += [Part(history, map)] if map else []
                saved[cell_id] = (folder / snapshot_name(instance)).rename(folder / f"{cell_id:016x}{SUFFIX}")
                if map is None or not slots_in(map):
                    saved.pop(cell_id).unlink()
        paths = [saved.pop(part.history.cell_id) for part in in_use(parts)]
        for path in saved.values():
            path.unlink()
        lacks = lacks_among(parts, found, moment)
        flaw = flaw_of({path: map_in(path) for path in paths})
        lacks.tell(warn_of_lack if flaw else on_flaw, warn_of_lack)
        if not paths:
            raise _several_cells(found)
        if flaw:
            raise CommandFailed(f"the archive has no whole cluster at that moment: {flaw}", _several_cells(found).more)
        yield folder


@contextmanager
def _folder() -> Iterator[Path]:
    try:
        folder = tempfile.TemporaryDirectory(prefix="fastpaxos-")
    except OSError as error:
        raise lack_of_room(error) from None
    with folder as name:
        yield Path(name)


def _save(history: StoredHistory, moment: Moment, folder: Path) -> tuple[int, Map | None, int]:
    # Returns the instance, the map, and the time at which the cell last gave slots away, if it still knows that.
    _check_room(history, moment, folder)
    state = history.state_at(moment)
    if not state.instance:
        raise _NotFounded(f"cell {history.name} did not exist yet: its archive reaches {history.reach_text}")
    try:
        with closing(OsDirectory(folder)) as directory:
            directory.enter(make=False)
            save(state.replica, directory, history.cell_id)
    except OSError as error:
        raise lack_of_room(error) from None
    record = state.replica.get(RECORD_KEY, USERS_AT)
    horizon_ms = packing(ClusterRecord).unpack(record)[1] if record else 0
    return state.instance, _map_in(state), shifted(horizon_ms, state.replica.cell_clock().offset_ms)


def _check_room(history: StoredHistory, moment: Moment, folder: Path) -> None:
    # The state may be smaller than its base, so this only warns.
    sizes = [note.about.size for note in history.notes if moment.has(note.head.last, note.head.time_ms)]
    if sizes and (free := shutil.disk_usage(folder).free) < sizes[-1]:
        feedback.warn(
            f"warning: {folder.parent} has {size_text(free)} free, and the base has {size_text(sizes[-1])}: "
            "TMPDIR can name another place"
        )


def _check_gifts(source: StoredHistory, map: Map, given_ms: int, moment: Moment) -> None:
    """Fail if the cell has given slots away that their new cell has not taken at that moment.

    A restore of both would discard the keys on either side. A slot that both claim is safe: a repair takes the later.
    If the archive has nothing of the new cell, that one comes from elsewhere or is lost, and `lacks_beside` says so.
    """
    found = histories_at(source.generation.store.url)
    for gift in map.gifts:
        given = [one for one in map.ranges if (one.owner, one.revision) == (gift.target, gift.revision)]
        if given and gift.target in found and not _has_taken(found[gift.target], given, moment):
            target = cell.name if (cell := map.cell(gift.target)) else f"{gift.target:#x}"
            slots = slots_text(tuple((one.first, one.last) for one in given), 4)
            safe = f"--until '{time_text(given_ms - 1)}'" if given_ms else "an earlier --until"
            raise CommandFailed(
                f"cell {source.name} had given the slots {slots} to cell {target}, whose archive lacks them at that "
                f"moment. Restore all cells with {safe}",
                "With an instance as --until, this cell is restored whatever the others have.",
            )


def _has_taken(histories: Sequence[StoredHistory], given: Sequence[Range], moment: Moment) -> bool:
    def covers(ranges: Ranges) -> bool:
        pairs = ((own, one) for own in ranges for one in given if own.first <= one.last and one.first <= own.last)
        return bool(ranges) and all(own.revision >= one.revision for own, one in pairs)

    if not (having := [one for one in histories if one.has(moment) or one.latest_ms < moment.time_ms]):
        return False
    history = by_beginning(having)[-1]
    if any(covers(note.about.ranges) for note in history.notes if moment.has(note.head.last, note.head.time_ms)):
        return True
    map = _map_in(history.state_at(moment))
    return map is not None and covers(map.ranges)
