"""Makes cells a cluster, or parts of one. They get no slots here."""

from collections.abc import Callable, Sequence
from typing import Any

import redis

from ...config.logged import EVENTS, MAXMEMORY
from ...host.cluster.calls import Create, Join, Look, View
from ...host.cluster.plans import claims
from ...host.cluster.slots import NOBODY, owners
from ...spec.cluster import CELLS_MAX
from ..errors import CommandFailed
from ..health.settings import record_in
from ..words import counted
from .cells import Cluster, Remote
from .shared import lost_by_mirror, mirror

LEARNING_S = 10.0  # for a new cell to reach the others


def check_new(cluster: Cluster, given: Sequence[Remote], is_agreed: bool) -> None:
    """Raise CommandFailed if one of these cells can't be added. Without a map, the first one will have all slots."""
    if len(cluster.cells) > CELLS_MAX:
        raise CommandFailed(f"a cluster has at most {CELLS_MAX} cells, and this would make {len(cluster.cells)}")
    lowest, *others = sorted(cluster.cells.values(), key=lambda cell: cell.view.level)
    if others and lowest.view.level < others[-1].view.level:
        raise CommandFailed(
            f"{lowest} has level {lowest.view.level}, and {others[-1]} has {others[-1].view.level}. Slots move only "
            "within a level: first run `fastpaxos-live upgrade finish` for each cell")
    if cluster.map is not None and given[0].view.map is None:
        joined = next(cell for cell in given if cell.view.map)
        raise CommandFailed(
            f"{joined} is in a cluster, and {given[0]} is not: name the former first to add cells to its cluster. To "
            "be a new cell elsewhere, it must leave by `cluster remove`, and only then get empty directories")
    for cell in given[cluster.map is None :]:
        if cell.view.map is None and cell.view.keys:
            raise CommandFailed(
                f"{cell} has {counted(cell.view.keys, 'key')}, and a new cell must be empty: only the first cell of a "
                "new cluster keeps its data")
    if cluster.map is None and given[0].view.keys and not is_agreed:
        raise CommandFailed(
            f"{given[0]} has data. In a cluster its clients must be cluster clients, and the keys of each request must "
            "be in one slot: add --yes if they are")


def check_nothing_lost(cluster: Cluster, given: Sequence[Remote]) -> None:
    """Raise CommandFailed if a new cell has users or libraries of its own, which `equip` would remove."""
    model = next((cell for cell in cluster.cells.values() if claims(cell.view)), given[0])
    for cell in (cell for cell in given if cell.view.map is None and cell is not model):
        try:
            lost = lost_by_mirror(cell, model)
        except redis.RedisError as error:
            raise CommandFailed(f"can't compare the users and functions of {cell} and {model}: {error}") from None
        if lost:
            raise CommandFailed(
                f"{cell} would lose {lost}, since a new cell gets those of {model}",
                "Give that cell the same ones, or add --force.")


def create(cluster: Cluster, first: Remote) -> None:
    cluster.map = first.ensure(lambda view: None if view.map else Create(first.id)).map


def join(cluster: Cluster, cell: Remote, is_suspended: bool = False) -> None:
    """Give a cell without a map that of the cluster. Raises CommandFailed."""
    assert cluster.map is not None
    known = tuple(one.view.cell for one in cluster.cells.values() if claims(one.view))
    request = Join(cell.id, cluster.map.cluster, cluster.map.key, known, is_suspended)
    cell.ensure(lambda view: None if view.map else request)
    cluster.check(cell)


def await_map(cluster: Cluster, cell: Remote) -> None:
    """Wait until a cell knows an owner for each slot. Raises CommandFailed."""

    def due(view: View) -> Look | None:
        return Look(cell.id) if view.map is None or NOBODY in owners(view.map.ranges) else None

    try:
        cell.ensure(due, LEARNING_S)
    except CommandFailed:
        for id, reason in cell.view.silent.items():
            raise CommandFailed(f"{cell} can't reach {cluster.cells.get(id, 'another cell')}: {reason}") from None
        raise


def equip(cell: Remote, model: Remote, say: Callable[[str], None], *, is_dry: bool = False) -> None:
    """Give a cell without slots the users, libraries and logged settings of another one. Raises CommandFailed."""
    try:
        mirror(cell, model, say, is_dry=is_dry)
        if not is_dry:
            _copy_logged(cell, model, say)
    except redis.RedisError as error:
        raise CommandFailed(f"{cell} did not get the users, functions and settings of {model}: {error}") from None


def _copy_logged(cell: Remote, model: Remote, say: Callable[[str], None]) -> None:
    ours, theirs = _settings(model), _settings(cell)
    for name, value in ours.items():
        # `maxmemory` is not copied, since each cell has the limit that fits its machines.
        if name != MAXMEMORY and theirs.get(name) != value:
            cell.ask("FPL.CONFIG", "SET", name, value)
            say(f"{cell} has got the cluster's setting {name} = {value}")


def _settings(cell: Remote) -> dict[str, Any]:
    info = cell.info()
    events: Any = cell.connection().config_get(EVENTS)  # INFO lists it only if it is logged
    return record_in(info, "settings_of_file") | record_in(info, "settings_of_cell") | dict(events)
