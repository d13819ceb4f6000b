"""Brings back the keys of an earlier moment, in a cell or in all cells of a cluster."""

from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import closing
from typing import NamedTuple

import redis

from ...codec.glob import Glob, PatternTooLong
from ...codec.slots import key_slot
from ...disk.compaction import TIME_MAX
from ...disk.snapshots import Entry
from ...disk.tools.replay import Moment, entries
from ...disk.tools.slots import MAP_KEY
from ...host.cluster.plans import claims
from ...host.cluster.slots import Slots, each, runs
from ...host.pushes.patterns import matches
from ...spec.cluster import OWNER_SELF, SLOTS_OF_CLUSTER
from ...spec.limits import INSTANCE_MAX, PATTERN_BYTES_MAX, USERS_AT
from ...text import InputError
from .. import feedback
from ..cluster.cells import Cluster
from ..cluster.layout import is_in_cluster, remote_of
from ..errors import CommandFailed
from ..migrate.write.importer import cells_of, target_of
from ..migrate.write.spread import targets_around
from ..migrate.write.target import Target
from ..remote.query import answering
from ..remote.retries import NotYet
from ..words import counted
from .archive import Archive
from .keys import Outcomes, Writer

BATCH_KEYS, BATCH_BYTES = 1000, 4 << 20
RECORD_BYTES = 100  # that Python takes for a member of a collection, besides its text


class Selection:
    """The keys that match any of the patterns, in any of the databases. Where none is given, all count."""

    def __init__(self, patterns: Sequence[bytes] = (), databases: Collection[int] = ()) -> None:
        """Read the patterns. Raises InputError."""
        try:
            self._globs = [(Glob(pattern), len(pattern)) for pattern in patterns]
        except PatternTooLong:
            raise InputError(f"a pattern has at most {PATTERN_BYTES_MAX} bytes") from None
        self._databases = databases
        self.slots: set[int] | None = None  # None: all

    def has(self, entry: Entry) -> bool:
        if self._databases and entry.database not in self._databases:
            return False
        if self.slots is not None and key_slot(entry.key) not in self.slots:
            return False
        return not self._globs or any(matches(glob, size, entry.key) for glob, size in self._globs)


class State(NamedTuple):
    """The earlier state of one cell."""

    cell: str
    instance: int  # the last one applied
    time_ms: int
    keys: int
    slots: frozenset[int] | None  # None: it was in no cluster


class Report(NamedTuple):
    """The result of an undo."""

    states: list[State]
    outcomes: Outcomes
    evicted: int  # keys, meanwhile
    missing_slots: Slots  # a cell had them that is in the cluster no more


def archives_at(address: str, one_cell: bool = False) -> list[Archive]:
    """Return the archive of the named cell, and those of the others in its cluster. Raises CommandFailed."""
    named = Target(answering(address))
    try:
        cells = [] if one_cell else targets_around(named)
    except NotYet as error:
        raise CommandFailed(str(error), "--one-cell goes on without the other cells") from None
    others = [cell for cell in cells if cell.info["cell_id"] != named.info["cell_id"]]
    archives = []
    for cell in named, *others:
        try:
            archives.append(Archive(cell))
        finally:
            cell.close()
    return archives


def bring_back(
    archives: Sequence[Archive], moment: Moment, selection: Selection, *, replaces: bool = False, is_dry: bool = False,
    one_cell: bool = False,
) -> Report:
    """Write the keys of that moment. An instance is one of the first cell, and brings back only that cell's keys.

    With `one_cell` no other cell is asked, so only the keys of its present slots come back. Raises CommandFailed.
    """
    is_of_one = one_cell or moment.instance < INSTANCE_MAX
    archives = archives[:1] if is_of_one else archives
    for archive in sorted(archives, key=lambda archive: -archive.earliest_ms):
        archive.check_reach(moment)
    target = Target(archives[0].address) if one_cell else target_of(str(archives[0].address), is_dry)
    if isinstance(target, Target) and is_in_cluster(target.info):
        with closing(Cluster([own := remote_of(target.info)])) as cluster:
            cluster.check_service()
        selection.slots = {*each(claims(own.view))}
    writer = Writer(target, replaces=replaces, is_dry=is_dry)
    evictions = {} if is_dry else {cell: cell.evictions() for cell in cells_of(target)}
    try:
        states = [_of_cell(archive, moment, selection, writer) for archive in archives]
    except (redis.RedisError, CommandFailed, KeyboardInterrupt) as error:
        count = 0 if is_dry else writer.outcomes.restored.count + writer.outcomes.replaced.count
        done = f"; at least {counted(count, 'key')} came back, and another run brings the rest" * bool(count)
        raise CommandFailed(f"{str(error) or 'interrupted'}{done}", getattr(error, "more", "")) from None
    finally:
        for cell in cells_of(target):
            cell.close()
    shares = [state.slots for state in states if state.slots is not None]
    missing = set(range(SLOTS_OF_CLUSTER)).difference(*shares) if shares and not is_of_one else set()
    evicted = sum(cell.evicted_since(before) for cell, before in evictions.items() if before)
    return Report(states, writer.outcomes, evicted, runs(missing))


def _of_cell(archive: Archive, moment: Moment, selection: Selection, writer: Writer) -> State:
    state = archive.state_at(moment)
    time_ms = archive.wall_ms(state.time_ms) if moment.time_ms == TIME_MAX else moment.time_ms
    map, count = state.replica.get(MAP_KEY, USERS_AT), 0
    with feedback.progress() as bar:
        task = bar.add_task("keys", total=state.replica.status()["keys"])
        # The log's deadlines ignore steps of the clocks, so only the present offset gives them back unchanged.
        for batch in _batches(entries(state.replica, time_ms, offset_ms=archive.offset_ms)):
            chosen = [*filter(selection.has, batch)]
            writer.write(chosen, archive.now_ms, lambda text: bar.update(task, description=text))
            count += len(batch)
            bar.update(task, completed=count, description=counted(count, "key"))
    slots = frozenset(slot for slot in range(SLOTS_OF_CLUSTER) if map[slot] == OWNER_SELF) if map else None
    return State(archive.name, state.instance, time_ms, count, slots)


def _batches(found: Iterable[Entry]) -> Iterator[list[Entry]]:
    batch: list[Entry] = []
    size = 0
    for entry in found:
        batch.append(entry)
        records = entry.collection.records if entry.collection else ()
        size += len(entry.key) + len(entry.value) + sum(RECORD_BYTES + len(key) + len(value) for key, value in records)
        if len(batch) == BATCH_KEYS or size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    yield batch
