"""Brings back keys, in a cell or in all cells of a cluster: those of an earlier moment, or those of a mistake."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, suppress
from typing import NamedTuple

import redis

from ...disk.compaction import TIME_MAX
from ...disk.snapshots import Entry
from ...disk.tools.past import Gap, Replay
from ...disk.tools.replay import Moment, chunks_of
from ...disk.tools.slots import MAP_KEY
from ...host.cluster.plans import claims
from ...host.cluster.slots import Slots, each, runs
from ...spec.cluster import SLOTS_OF_CLUSTER
from ...spec.limits import INSTANCE_MAX, USERS_AT
from .. import feedback
from ..cluster.cells import Cluster, Remote
from ..cluster.layout import is_in_cluster
from ..errors import CommandFailed
from ..migrate.batch import Batch, count_of
from ..migrate.write.importer import cells_of, target_of
from ..migrate.write.spread import targets_around
from ..migrate.write.target import Target
from ..remote.query import answering
from ..remote.retries import NotYet
from ..words import counted
from .archive import LiveHistory
from .chunks import Splitter
from .conflicts import Conflicts
from .deleted import Period, return_keys, slots_in
from .history import History
from .keys import Outcomes, Writer, versions_in
from .selection import BATCH_BYTES, BATCH_KEYS, RECORD_BYTES, Selection, groups

__all__ = ["BATCH_BYTES", "BATCH_KEYS", "RECORD_BYTES", "Report", "Selection", "State", "archives_at", "bring_back"]


class State(NamedTuple):
    """The earlier state of one cell."""

    cell: str
    instance: int  # the last one applied
    time_ms: int
    keys: int
    slots: frozenset[int] | None  # None: it was in no cluster
    left_out: int = 0  # chosen keys that were written after it, and then deleted


class Report(NamedTuple):
    """The result of an undo."""

    states: list[State]
    outcomes: Outcomes
    evicted: int  # keys, meanwhile
    missing_slots: Slots  # a cell had them that is in the cluster no more
    periods: Sequence[tuple[str, range]] = ()  # of a mistake: each cell, and its instances


def archives_at(address: str, one_cell: bool = False) -> list[LiveHistory]:
    """Return the history of the named cell, and those of the others in its cluster. Raises CommandFailed."""
    named = Target(answering(address))
    try:
        cells = [] if one_cell else targets_around(named)
    except NotYet as error:
        raise CommandFailed(str(error), "--one-cell goes on without the other cells") from None
    others = [cell for cell in cells if cell.info["cell_id"] != named.info["cell_id"]]
    archives = []
    for cell in named, *others:
        try:
            archives.append(LiveHistory(cell))
        finally:
            cell.close()
    return archives


def bring_back(
    archives: Sequence[History], moment: Moment, selection: Selection, *, replaces: bool = False, is_dry: bool = False,
    one_cell: bool = False,
) -> Report:
    """Write the keys of that moment. An instance is one of the first cell, and brings back only that cell's keys.

    With `one_cell` no other cell is asked, so only the keys of its present slots come back. Raises CommandFailed.
    """
    is_of_one = one_cell or moment.instance < INSTANCE_MAX
    archives = archives[:1] if is_of_one else archives
    for archive in sorted(archives, key=lambda archive: -archive.earliest_ms):
        archive.check_reach(moment)
    states, outcomes, evicted = _writing(
        archives[0], selection, replaces, is_dry, one_cell,
        lambda writer: [_of_cell(archive, moment, selection, writer) for archive in archives])
    return Report(states, outcomes, evicted, () if is_of_one else _missing([state.slots for state in states]))


def _missing(shares: Sequence[frozenset[int] | None]) -> Slots:
    known = [share for share in shares if share is not None]
    return runs(set(range(SLOTS_OF_CLUSTER)).difference(*known) if known else set())


def bring_back_deleted(
    histories: Sequence[History], period: Period, selection: Selection, conflicts: Conflicts, *, replaces: bool = False,
    is_dry: bool = False, one_cell: bool = False,
) -> Report:
    """Write the keys that were deleted in a period. The rest is as in `bring_back`."""
    is_of_one = one_cell or min(period.after.instance, period.until.instance) < INSTANCE_MAX
    histories = histories[:1] if is_of_one else histories
    for history in histories:
        history.option = "--deleted"
        history.check_reach(period.after)
        history.check_reach(period.until)
    found, outcomes, evicted = _writing(
        histories[0], selection, replaces, is_dry, one_cell,
        lambda writer: [return_keys(one, period, selection, writer, conflicts) for one in histories])
    periods = [(one.name, instances) for one, (instances, _) in zip(histories, found, strict=True)]
    return Report([], outcomes, evicted, () if is_of_one else _missing([slots for _, slots in found]), periods)


def _writing[T](
    named: History, selection: Selection, replaces: bool, is_dry: bool, one_cell: bool, work: Callable[[Writer], T]
) -> tuple[T, Outcomes, int]:
    # Returns the result of the work, its outcomes, and the number of keys that were evicted meanwhile.
    assert named.address is not None, "the history belongs to a running cell"
    target = Target(named.address) if one_cell else target_of(str(named.address), is_dry)
    if isinstance(target, Target) and is_in_cluster(target.info):
        with closing(Cluster([own := Remote.around(target.info)])) as cluster:
            cluster.check_service()
        selection.slots = {*each(claims(own.view))}
    writer = Writer(target, replaces=replaces, is_dry=is_dry)
    evictions = {} if is_dry else {cell: cell.evictions() for cell in cells_of(target)}
    try:
        result = work(writer)
    except (redis.RedisError, CommandFailed, KeyboardInterrupt) as error:
        count = 0 if is_dry else writer.outcomes.restored.count + writer.outcomes.replaced.count
        done = f"; at least {counted(count, 'key')} came back, and another run brings the rest" * bool(count)
        raise CommandFailed(f"{str(error) or 'interrupted'}{done}", getattr(error, "more", "")) from None
    finally:
        for cell in cells_of(target):
            cell.close()
    return result, writer.outcomes, sum(cell.evicted_since(before) for cell, before in evictions.items() if before)


def _of_cell(history: History, moment: Moment, selection: Selection, writer: Writer) -> State:
    state = history.state_at(moment)
    time_ms = history.wall_ms(state.time_ms) if moment.time_ms == TIME_MAX else moment.time_ms
    map, count = state.replica.get(MAP_KEY, USERS_AT) or b"", 0
    # The log's deadlines ignore steps of the clocks, so only the present offset gives them back unchanged.
    splitter = Splitter(history.offset_ms, time_ms, map)
    with feedback.progress() as bar:
        task = bar.add_task("keys", total=state.replica.status()["keys"])

        def keys() -> Iterator[Batch | Entry]:
            nonlocal count
            for chunk in chunks_of(state.replica):
                for part in splitter.keys_in(*chunk):
                    count += count_of(part)
                    yield part
                bar.update(task, completed=count, description=counted(count, "key"))

        for group in groups(selection.among(keys())):
            writer.write(group, history.now_ms, lambda text: bar.update(task, description=text))
    return State(history.name, state.instance, time_ms, count, slots_in(state), _left_out(history, state, selection))


def _left_out(history: History, state: Replay, selection: Selection) -> int:
    # Returns how many chosen values were written after that state, and then deleted. This advances the state.
    splitter, stamp, count = Splitter(0), state.replica.cluster_state().stamp, 0

    def take(database: int, chunk: bytes) -> None:
        nonlocal count
        for part in selection.among(splitter.keys_in(database, chunk, with_members=False)):
            count += sum(map(max(stamp, 1).__lt__, versions_in(part)))

    state.replayer.collect(take)
    with suppress(Gap, CommandFailed):  # the keys are back already, and this only leads to a warning
        state.advance_to(Moment(history.committed))
    return count
