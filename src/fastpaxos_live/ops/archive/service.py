"""The process of `archive`: an archiver for each cell of a cluster, and their metrics.

An id is no identity: a restored cell has that of its original, and a map with the addresses of the old site. So only
the cells in service say where the others are, and of two descriptions of one id, that of the later repair counts.
"""

import secrets
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, closing, suppress
from threading import Event, Thread

import redis
import structlog
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from ...host.cluster.calls import Look, Refusal, View
from ...host.cluster.plans import claims
from ...host.cluster.state import Cell
from ...text import Address, parse_address
from ..cluster.cells import Remote
from ..cluster.layout import is_in_cluster
from ..errors import CommandFailed
from ..metrics import serve_metrics
from ..migrate.write.target import Target
from ..remote.query import answering, members_of
from .archiver import Archiver, Options
from .store import Store, StoreFailed

SURVEY_S = 1.0  # between two looks for new cells
GONE_S = 60.0  # a cell that no other one names is left after so long without an answer
STOP_S = 10.0  # for the last round, and requests under way
REFUSED_S = 180.0  # of refused credentials, after which a supervised archiver ends

GAUGES = {
    "lag_seconds": ("The age of the oldest committed entry that may not be in the archive.", "lag_s", 1),
    "instance": ("The last log entry in the archive.", "instance", 1),
    "base_timestamp_seconds": ("The time of the newest base; 0 while it or its log is lost.", "base_ms", 1000),
}
COUNTERS = {
    "uploaded_bytes": ("Bytes of bases and entries that this process has stored.", "uploaded_bytes", 1),
    "gaps": ("Times that entries were missed or lost, so that a new base was needed.", "gaps", 1),
    "errors": ("Failed attempts, at the cell or at the store.", "errors", 1),
}


def check_store(store: Store) -> None:
    """Fail unless the store refuses to create an object twice, on which the order of the log rests."""
    name = f"probe.{secrets.token_hex(8)}"
    is_created = store.create(name, b"first")
    try:
        is_safe = is_created and not store.create(name, b"second") and store.read(name) == b"first"
    finally:
        with suppress(StoreFailed):  # the archiver may lack the right to delete
            store.remove(name)
    if not is_safe:
        raise CommandFailed(f"{store.url} has replaced an object: an archive needs a store with conditional writes")


class _Unchecked:
    """A store that was too full for `check_store`. Retention can free it, and it gets the check before any object."""

    def __init__(self, store: Store) -> None:
        self._store, self._is_checked, self.url = store, False, store.url
        self.folders, self.names, self.read, self.remove = store.folders, store.names, store.read, store.remove

    def _checked(self) -> Store:
        if not self._is_checked:
            check_store(self._store)
            self._is_checked = True
        return self._store

    def create(self, name: str, data: bytes) -> bool:
        return self._checked().create(name, data)

    def upload(self, name: str, parts: Iterable[bytes], size: int) -> None:
        self._checked().upload(name, parts, size)


class _Running:
    """An archiver in its thread, which ends with the process even if a request hangs."""

    def __init__(self, cell: Target, store: Store, options: Options) -> None:
        self.stop, self.result = Event(), Future[None]()
        self.archiver = Archiver(cell, store, options, self.stop)
        self.remote = Remote(int(cell.info["cell_id"], 16), self.archiver.name, cell.addresses)
        self.view: View | None = None  # the last one, while the cell is in a cluster
        self.thread = Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self) -> None:
        try:
            self.archiver.run()
            self.result.set_result(None)
        except BaseException as error:
            self.result.set_exception(error)

    def look(self) -> bool:
        """Renew the view, and return whether the cell has answered."""
        master = self.archiver.follower.master
        if not is_in_cluster(master):
            self.view = None
            return True
        members = sorted(members_of(master), key=lambda member: member.name != master["replica"])
        self.remote.note_members(member.client for member in members)
        with suppress(Refusal):
            self.view = self.remote.call(Look(self.remote.id))
            return True
        return False

    def others(self) -> tuple[Cell, ...] | None:
        """Return the other cells that own slots, or None if this one does not say."""
        if not self.look():
            return None
        return _named_by(self.view) if self.view else ()

    def is_at(self, cell: Cell) -> bool:
        """Return whether this is the cell of that description, or a later one."""
        if self.view is not None:
            return _fits(self.view.cell, cell)
        return any(str(member.client) in cell.addresses for member in members_of(self.archiver.follower.master))


def _named_by(view: View) -> tuple[Cell, ...]:
    # The map of a cell that awaits its repair is that of its backup. But its callers count on it, at these addresses.
    return view.map.cells if view.map and view.is_in_service else view.callers


def _fits(found: Cell, described: Cell) -> bool:
    return found.repair > described.repair or found.is_like(described)


def _rank(cell: Cell) -> tuple[int, int]:
    return cell.repair, cell.epoch


class Service:
    """Archives a cell, and unless `one_cell` all others of its cluster. Its methods raise CommandFailed, InputError.

    A stop fails if it may leave writes out. If it `is_supervised`, it also fails when a restart may bring new keys.
    """

    def __init__(
        self, address: str, store: Store, options: Options, one_cell: bool = False, *, is_supervised: bool = False
    ) -> None:
        self._store, self._options, self._one_cell = store, options, one_cell
        self._refused_s: Callable[[], float] = getattr(store, "refused_s", float)  # a directory has no credentials
        self._is_supervised = is_supervised
        self._log = structlog.get_logger()
        self._cells: dict[int, _Running] = {}
        self._awaited: dict[int, tuple[str, float]] = {}  # cells that are not archived: the name, and since when
        self._gone: set[int] = set()  # cells that don't answer, and have no slots by the map of one that does
        self._left: list[_Running] = []  # stopped, while their threads end
        self._cluster = ""  # the id of the named cell's
        self._named = Target(answering(address))
        self._named_id = int(self._named.info["cell_id"], 16)
        try:
            check_store(store)
        except StoreFailed as error:
            if not (error.is_full and options.keep_s):
                raise
            self._store = _Unchecked(store)

    @property
    def is_stuck(self) -> bool:
        """After `run`: whether a thread still waits for a request, which would keep the process from ending."""
        return any(cell.thread.is_alive() for cell in (*self._cells.values(), *self._left))

    def run(self, stop: Event, metrics: Address | None = None) -> None:
        """Archive until `stop` is set, or until an archive turns out to have another history."""
        with ExitStack() as stack:
            if metrics is not None:
                stack.callback(serve_metrics(metrics, self))
            stack.callback(self._end)
            self._cells[self._named_id] = _Running(self._named, self._store, self._options)
            while not stop.is_set():
                for cell in self._cells.values():
                    if cell.result.done():
                        cell.result.result()
                if not self._one_cell:
                    self._survey()
                self._check_credentials()
                stop.wait(SURVEY_S)
            if not self._one_cell:  # a cell may have joined or moved in the last second
                self._survey()
        if lacking := self._lacking():
            raise CommandFailed(f"{self._store.url} may lack the last writes of cell {', '.join(lacking)}")

    def _check_credentials(self) -> None:
        if self._is_supervised and (refused_s := self._refused_s()) >= REFUSED_S:
            raise CommandFailed(
                f"{self._store.url} has refused the credentials for {refused_s:.0f} s: a new start reads them again"
            )

    def _lacking(self) -> list[str]:
        # A cell that has given all its slots away may be switched off.
        cells = (cell for id, cell in self._cells.items() if id not in self._gone)
        owners = [cell for cell in cells if not (cell.view and cell.view.map and not claims(cell.view))]
        names = {cell.archiver.name for cell in owners if not cell.archiver.is_complete}
        return sorted(names | {name for name, _ in self._awaited.values()})

    def _end(self) -> None:
        for cell in self._cells.values():
            cell.stop.set()
        until = time.monotonic() + STOP_S
        for cell in self._cells.values():
            cell.thread.join(max(0.0, until - time.monotonic()))
            cell.remote.close()
            is_right = cell.remote.id not in self._awaited or not cell.archiver.is_complete
            is_right &= cell.remote.id not in self._gone
            if is_right and (not cell.result.done() or cell.result.exception() is None):
                self._say_how_far(cell.archiver)
        for name, _ in self._awaited.values():
            self._log.warning("stopped, and the archive may lack writes", cell=name)

    def _say_how_far(self, archiver: Archiver) -> None:
        log, counts = self._log.bind(cell=archiver.name, instance=archiver.counts.instance), archiver.counts
        if archiver.is_complete:
            log.info("stopped, and the archive has all that the cell had committed")
        else:
            known = {} if archiver.wanted is None else {"committed": archiver.wanted}
            log.warning("stopped, and the archive may lack writes", **known, lag_s=round(counts.lag_s, 1))

    def _survey(self) -> None:
        said = {id: cell.others() for id, cell in self._cells.items()}
        if (own := self._cells[self._named_id].view if self._named_id in self._cells else None) and own.map:
            self._cluster = own.map.cluster
        named = self._described()
        missed = {
            id: (cell.name, "a cell of the cluster does not answer as the map describes it")
            for id, cell in named.items()
            if not (id in self._cells and self._cells[id].is_at(cell)) and not self._add(cell)
        }
        views = self._views()
        for view in () if any(view.is_in_service and claims(view) for view in views) else views:
            for cell in view.map.cells if view.map and view.is_suspended else ():
                if cell.id not in self._cells:
                    missed.setdefault(cell.id, (cell.name, "a cell is not archived until `cluster repair` has run"))
        for id in missed.keys() - self._awaited.keys():
            self._log.warning(missed[id][1], cell=missed[id][0])
        self._awaited = {id: self._awaited.get(id, (name, time.monotonic())) for id, (name, _) in missed.items()}
        counted = {one.id for cells in said.values() for one in cells or ()}  # the last view of a silent cell won't do
        unnamed = {id for id, cells in said.items() if cells is None and id not in counted}
        has_witness = any(view.is_in_service and claims(view) and said.get(view.cell.id) is not None for view in views)
        self._gone = unnamed if has_witness else set()
        for id in unnamed:
            if any(cells is not None for cells in said.values()) and self._cells[id].archiver.counts.lag_s > GONE_S:
                self._log.info("the cell has left the cluster", cell=self._cells[id].archiver.name)
                self._leave(self._cells.pop(id))

    def _views(self) -> list[View]:
        views = (cell.view for cell in self._cells.values())
        return [view for view in views if view and view.map and view.map.cluster == self._cluster]

    def _described(self) -> dict[int, Cell]:
        """Return the cells that others name, by their latest descriptions."""

        def latest(views: list[View]) -> dict[int, Cell]:
            return {one.id: one for one in sorted((one for view in views for one in _named_by(view)), key=_rank)}

        # Neither a cell that was replaced nor one that has left knows the cluster any more.
        views = self._views()
        named = latest(views)
        views = [view for view in views if view.cell.repair >= named.get(view.cell.id, view.cell).repair]
        return latest([view for view in views if claims(view)] or views)

    def _add(self, cell: Cell) -> bool:
        """Archive the cell of that description, in place of any other one with its id. Return whether it answers."""
        for member in cell.members:
            with suppress(CommandFailed, Refusal, redis.RedisError):
                target = Target(parse_address(member.client))
                if int(target.info["cell_id"], 16) != cell.id:
                    continue
                if (former := self._cells.get(cell.id)) is not None:
                    with closing(Remote(cell.id, cell.name, target.addresses)) as remote:
                        if not _fits(remote.call(Look(cell.id)).cell, cell):
                            continue
                self._cells[cell.id] = running = _Running(target, self._store, self._options)
                if former is not None:
                    self._log.info("the cell has moved", cell=cell.name, to=member.client)
                    self._leave(former)
                    for _, field, _ in COUNTERS.values():
                        counts = running.archiver.counts
                        setattr(counts, field, getattr(counts, field) + getattr(former.archiver.counts, field))
                return former is not None or not running.look() or running.is_at(cell)
        return False

    def _leave(self, cell: _Running) -> None:
        cell.stop.set()
        cell.remote.close()
        self._left = [one for one in (*self._left, cell) if one.thread.is_alive()]

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics, as a collector of Prometheus does."""
        # A new cell may have the name of one that has left.
        archivers = {cell.archiver.name: cell.archiver for cell in [*self._cells.values()]}
        for family, rows in (GaugeMetricFamily, GAUGES), (CounterMetricFamily, COUNTERS):
            for name, (text, field, unit) in rows.items():
                metric = family(f"fastpaxos_archive_{name}", text, labels=["cell"])
                values = {cell: getattr(one.counts, field) / unit for cell, one in archivers.items()}
                for cell, since in self._awaited.values() if field == "lag_s" else ():
                    values[cell] = max(values.get(cell, 0.0), time.monotonic() - since)
                for cell, value in values.items():
                    metric.add_metric([cell], value)
                yield metric
