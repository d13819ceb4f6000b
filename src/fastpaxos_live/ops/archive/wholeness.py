"""Whether the archive of a cluster is whole at a moment: it has each slot, in the history that the cells' maps name.

Each cell's archive may be sound, and still be that of a site which the cluster has left. Only the maps show that.

`restore` warns of an archive that is not whole. `export`, `import`, `compare` and `deletions` fail, unless they get the
URL of one cell, or the option that accepts a part. All warn if one cell ends early. For that check they may replay
another cell, such as one that was silent, or was repaired after its last base. An instance as `--until` avoids that.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import reduce
from typing import NamedTuple

from msgspec.structs import replace

from ...disk.compaction import TIME_MAX
from ...disk.tools.past import Gap, Replay
from ...disk.tools.replay import Moment
from ...disk.tools.slots import MAP_KEY, Share
from ...host.cluster.slots import Ranges, combined, count, each, last_revision, later, owned, owners, runs, slots_text
from ...host.cluster.state import Cell, Map
from ...spec.formats import FIRST_GENERATION
from ...spec.limits import INSTANCE_MAX, USERS_AT
from .. import feedback
from ..backup.cell_files import map_of, slots_in
from ..errors import CommandFailed
from ..words import time_text
from .origins import leap_ms
from .reading import UNSEEN_MS, StoredHistory, candidates, histories_at

LEAP_MS = 2000  # by which the epoch of a restore may be ahead of the beginning of its history

Found = Mapping[int, Sequence[StoredHistory]]

_ARCHIVE_IT = (
    "If it runs, start an archiver of this release for it; otherwise look for its backup, or for another archive"
)


class Part(NamedTuple):
    """One cell at the moment."""

    history: StoredHistory
    map: Map


class Lacks(NamedTuple):
    """Sentences that name what is missing, and what to do."""

    flaws: list[str]
    doubts: list[str]  # what may be missing

    def tell(self, on_flaw: Callable[[str], None], on_doubt: Callable[[str], None]) -> None:
        for text in self.flaws:
            on_flaw(text)
        for text in self.doubts:
            on_doubt(text)


def warn_of_lack(text: str) -> None:
    feedback.warn(f"warning: {text}")


def map_in(state: Replay) -> Map | None:
    return map_of(Share(state.replica.get(MAP_KEY, USERS_AT) or b""))


def _replayed(history: StoredHistory, moment: Moment) -> Map | None:
    return map_in(history.state_at(moment))


def lacks_among(parts: Sequence[Part], found: Found, moment: Moment) -> Lacks:
    """Return what these cells lack of their clusters. `found` has all cells of the archive."""
    lacks = Lacks([], [])
    for cluster in dict.fromkeys(part.map.cluster for part in parts):
        cells = {part.history.cell_id: part for part in parts if part.map.cluster == cluster}
        if any(slots_in(part.map) for part in cells.values()):  # or only cells that have left remember it
            _judge(cells, found, moment, lacks)
    return lacks


def _latest(cells: Mapping[int, Part]) -> Ranges:
    return reduce(lambda ours, theirs: combined(ours, theirs, later), (part.map.ranges for part in cells.values()))


def in_use(parts: Sequence[Part]) -> list[Part]:
    """Return the cells to which a repair would leave slots. A restore may have gone back to before another joined."""

    def keeps_slots(part: Part) -> bool:
        cells = {one.history.cell_id: one for one in parts if one.map.cluster == part.map.cluster}
        return part.history.cell_id in owners(_latest(cells), slots_in(part.map))

    return [part for part in parts if slots_in(part.map) and keeps_slots(part)]


def _judge(cells: Mapping[int, Part], found: Found, moment: Moment, lacks: Lacks) -> None:
    latest = _latest(cells)
    names = {cell.id: cell.name for part in cells.values() for cell in part.map.cells}
    end_ms = max(cells[id].history.latest_ms if id in cells else 0 for id in owners(latest))
    for id in sorted(owners(latest)):
        part = cells.get(id)
        if part and (conflict := next(filter(None, (_conflict(other, part) for other in cells.values())), "")):
            lacks.flaws.append(conflict)
        elif missing := runs({*each(owned(latest, id))} - {*each(slots_in(part.map) if part else ())}):
            lacking = f"the archive lacks {count(missing)} slot{'s' * (count(missing) > 1)} ({slots_text(missing, 4)})"
            givers = [one.history.name for one in cells.values() if any(gift.target == id for gift in one.map.gifts)]
            lacks.flaws.append(f"{lacking}: {_why_missing(id, names, givers, found, moment)}")
        elif part and moment == Moment() and part.history.latest_ms + UNSEEN_MS < end_ms:
            lacks.doubts.append(
                f"the archive of cell {part.history.name} ends at '{time_text(part.history.latest_ms)}', and that of "
                f"another cell at '{time_text(end_ms)}'. Unless it was down, its later writes are missing. "
                f"{_ARCHIVE_IT}"
            )


def _why_missing(id: int, names: Mapping[int, str], givers: Sequence[str], found: Found, moment: Moment) -> str:
    accept = "Without that, `cluster repair --accept-loss` begins these slots without keys"
    if not id:
        return f"no cell in it knows their owner. Look for another cell's backup or archive. {accept}"
    if id not in found:
        earlier = "".join(f". Cell {name} has given it slots, so an earlier --until may have those" for name in givers)
        return f"it has nothing of cell {names.get(id, '')} (id {id:#x}). {_ARCHIVE_IT}{earlier}. {accept}"
    last = found[id][-1]
    if not candidates(found[id], moment):
        return f"cell {last.name} has them, and its archive reaches only {last.reach_text}. Take such a time for all"
    return (
        f"cell {last.name} has them by the maps of the others, but not yet by its own archive, which reaches "
        f"{last.reach_text}. Restore all cells with an earlier --until. {accept}"
    )


def _conflict(namer: Part, part: Part) -> str:
    """Return why the map of one cell names another history of a cell than this one, or ""."""
    id, history = part.history.cell_id, part.history
    rival = namer.map.rival
    named = rival if rival and rival.id == id else namer.map.cell(id)
    # The revision of a repair is its time. A history that began after it awaits a repair of its own.
    if named is None or named.repair <= max(part.map.repair, history.began_ms):
        return ""
    return (
        f"cell {history.name} was repaired at '{time_text(named.repair)}' and has run at {min(named.addresses)}, as "
        f"the map of cell {namer.history.name} says. {history.url} does not have that, and so lacks all writes since. "
        f"Name the URL of that history if `verify` lists one. {_ARCHIVE_IT}"
    )


def _fitting(
    histories: Sequence[StoredHistory], parts: Sequence[Part], map_at: Callable[[StoredHistory], Map | None]
) -> Part | None:
    """Return the first of these histories that fits the other cells, or else the first that has a map."""
    first = None
    for history in histories:
        if (map := map_at(history)) is not None:
            part = Part(history, map)
            first = first or part
            if not any(_conflict(other, part) or _conflict(part, other) for other in parts):
                return part
    return first


def lacks_at_end(found: Found, known: Mapping[str, Map | None]) -> Lacks:
    """Return what an archive lacks at its end. `known` has maps by the URL of their history. Raises CommandFailed."""
    parts: list[Part] = []
    for some in sorted((candidates(histories, Moment()) for histories in found.values()), key=len):
        if part := _fitting(some, parts, lambda one: known[one.url] if one.url in known else _replayed(one, Moment())):
            parts.append(part)
    return lacks_among(parts, found, Moment())


def lacks_beside(own: Part, moment: Moment) -> Lacks:
    """Return what the archive lacks of the cluster of one cell. It replays only the cells that may have news."""
    try:
        found = histories_at(own.history.generation.store.url, warn=lambda line: None)
        if moment.instance < INSTANCE_MAX:  # that says nothing of the other cells
            present = [_as_named(own, each[-1]) for id, each in found.items() if id != own.history.cell_id]
            return lacks_among([own, *present], found, moment)
        return _with_others(own, found, moment)
    except (CommandFailed, Gap, MemoryError) as error:
        why = str(error) or "there is too little memory"
        return Lacks([], [f"the other cells of the cluster could not be checked, so run `verify`: {why}"])


def tell_lacks(shares: Mapping[StoredHistory, Share | None], on_flaw: Callable[[str], None]) -> None:
    """Say what the archive lacks beside these histories, whose shares at their ends a replay may have found."""
    known = {history.url: map_of(share) for history, share in shares.items() if share is not None}
    if any(known.get(history.url) or history.notes[-1].about.ranges for history in shares):
        with suppress(CommandFailed):  # the caller's own replay names the damage
            found = histories_at(next(iter(shares)).generation.store.url, warn=lambda line: None)
            lacks_at_end(found, known).tell(on_flaw, warn_of_lack)


def _with_others(own: Part, found: Found, moment: Moment) -> Lacks:
    cells, doubts = {own.history.cell_id: own}, []
    left = {id: some for id, each in found.items() if id not in cells and (some := candidates(each, moment))}
    ends = left if moment.time_ms == TIME_MAX else {}
    newer = {id for id, some in ends.items() if _has_later_map(some[0], own.history, own.map.cluster)}
    while wanted := sorted(left.keys() & (owners(_latest(cells)) | newer)):
        some = left.pop(id := wanted[0])
        if id not in newer and len(some) == 1 and _is_as_named(own, some[0], moment):
            cells[id] = _as_named(own, some[0])
        elif (part := _fitting(some, [*cells.values()], lambda one: _replayed(one, moment))) is not None:
            if part.map.cluster == own.map.cluster:
                cells[id] = part
            if len(some) > 1:
                doubts.append(f"cell {part.history.name} has several histories; the nearest is {part.history.url}")
    lacks = lacks_among([*cells.values()], found, moment)
    return lacks._replace(doubts=lacks.doubts + doubts)


def _as_named(own: Part, history: StoredHistory) -> Part:
    named = own.map.cell(history.cell_id) or Cell(history.cell_id)
    return Part(history, replace(own.map, own=history.cell_id, repair=named.repair, rival=None))


def _is_as_named(own: Part, history: StoredHistory, moment: Moment) -> bool:
    """Return whether one cell's map describes this very history of another cell, so that a replay would add nothing.

    A cell that is cut off does not learn that it was replaced. And a copy that a repair has left out has no base with
    the revision of that repair.
    """
    named = own.map.cell(history.cell_id)
    notes = [note for note in history.notes if moment.has(note.head.last, note.head.time_ms)]
    if named is None or named.is_down or own.map.rival or not notes:
        return False
    if named.repair > (last_revision(ranges) if (ranges := notes[-1].about.ranges) else 0):
        return False
    began_ms = 0 if history.number == FIRST_GENERATION else history.began_ms
    if not began_ms <= leap_ms(named.epoch) <= began_ms + LEAP_MS:
        return False
    return moment.time_ms < TIME_MAX or not _has_later_map(own.history, history, own.map.cluster)


def _has_later_map(history: StoredHistory, other: StoredHistory, cluster: str) -> bool:
    """Return whether a history may have changed its map after the end of another cell's."""
    if history.entry_ms <= other.latest_ms:
        return False
    if history.oldest.time_ms > other.latest_ms:
        return bool(history.notes[-1].about.ranges)
    mark = cluster.encode()  # each step that changes a map has all of it
    return any(mark in data for data in _log_from(history, other.latest_ms))


def _log_from(history: StoredHistory, time_ms: int) -> Iterator[bytes]:
    generation = history.generation
    firsts = generation.firsts_from(history.instance_near(Moment(time_ms=time_ms)))
    return (result.result()[1].data for result in generation.fetch_spans(firsts))
