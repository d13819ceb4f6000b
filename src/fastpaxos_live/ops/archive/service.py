"""The process of `archive`: an archiver for each cell of a cluster, and their metrics."""

import secrets
import socket
import time
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future
from contextlib import ExitStack, suppress
from threading import Event, Thread

import redis
import structlog
from prometheus_client import CollectorRegistry, start_http_server
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from ...host.cluster.calls import Look, Refusal
from ...host.cluster.state import Cell
from ...text import Address, parse_address
from ...text.hosts import ANY
from ..cluster.cells import Remote
from ..cluster.layout import is_in_cluster
from ..errors import CommandFailed
from ..migrate.write.target import Target
from ..remote.query import answering, members_of
from .archiver import Archiver, Options
from .store import Store, StoreFailed

SURVEY_S = 1.0  # between two looks for new cells
GONE_S = 60.0  # a cell that no other one names is left after so long without an answer
STOP_S = 10.0  # for the last round, and requests under way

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
        self.thread = Thread(target=self._run, daemon=True)
        self.thread.start()

    def _run(self) -> None:
        try:
            self.archiver.run()
            self.result.set_result(None)
        except BaseException as error:
            self.result.set_exception(error)

    def others(self) -> tuple[Cell, ...] | None:
        """Return the other cells that own slots, or None if this one does not say."""
        master = self.archiver.follower.master
        if not is_in_cluster(master):
            return ()
        members = sorted(members_of(master), key=lambda member: member.name != master["replica"])
        self.remote.note_members(member.client for member in members)
        with suppress(Refusal):
            view = self.remote.call(Look(self.remote.id))
            return view.map.cells if view.map else ()
        return None


class Service:
    """Archives a cell, and unless `one_cell` all others of its cluster. Its methods raise CommandFailed, InputError."""

    def __init__(self, address: str, store: Store, options: Options, one_cell: bool = False) -> None:
        self._store, self._options, self._one_cell = store, options, one_cell
        self._log = structlog.get_logger()
        self._cells: dict[int, _Running] = {}
        self._awaited: dict[int, tuple[str, float]] = {}  # cells that don't answer yet: the name, and since when
        self._named = Target(answering(address))
        try:
            check_store(store)
        except StoreFailed as error:
            if not (error.is_full and options.keep_s):
                raise
            self._store = _Unchecked(store)

    @property
    def is_stuck(self) -> bool:
        """After `run`: whether a thread still waits for a request, which would keep the process from ending."""
        return any(cell.thread.is_alive() for cell in self._cells.values())

    def run(self, stop: Event, metrics: Address | None = None) -> None:
        """Archive until `stop` is set, or until an archive turns out to have another history."""
        with ExitStack() as stack:
            if metrics is not None:
                stack.callback(self._serve(metrics))
            stack.callback(self._end)
            self._cells[int(self._named.info["cell_id"], 16)] = _Running(self._named, self._store, self._options)
            while not stop.is_set():
                for cell in self._cells.values():
                    if cell.result.done():
                        cell.result.result()
                if not self._one_cell:
                    self._survey()
                stop.wait(SURVEY_S)

    def _serve(self, address: Address) -> Callable[[], None]:
        registry = CollectorRegistry()
        registry.register(self)
        hosts = ["::"] * socket.has_dualstack_ipv6() + ["0.0.0.0"] if address.host == ANY else [address.host]
        with ExitStack() as stack:
            for host in hosts:
                try:
                    server, _ = start_http_server(address.port, host, registry)
                except OSError as error:
                    raise CommandFailed(f"can't serve the metrics at {address}: {error.strerror or error}") from None
                stack.callback(server.shutdown)
                if host == "::" and not server.socket.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY):
                    break  # it serves IPv4, too
            return stack.pop_all().close

    def _end(self) -> None:
        for cell in self._cells.values():
            cell.stop.set()
        until = time.monotonic() + STOP_S
        for cell in self._cells.values():
            cell.thread.join(max(0.0, until - time.monotonic()))
            cell.remote.close()
            if not cell.result.done() or cell.result.exception() is None:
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
        named = {one.id: one for cells in said.values() for one in cells or ()}
        for id in named.keys() - self._cells.keys():
            self._add(named[id])
        if None not in said.values():
            self._awaited = {id: since for id, since in self._awaited.items() if id in named}
        for id in [id for id, cells in said.items() if cells is None and id not in named]:
            if any(cells is not None for cells in said.values()) and self._cells[id].archiver.counts.lag_s > GONE_S:
                self._log.info("the cell has left the cluster", cell=self._cells[id].archiver.name)
                self._cells.pop(id).stop.set()

    def _add(self, cell: Cell) -> None:
        for member in cell.members:
            with suppress(CommandFailed, redis.RedisError):
                target = Target(parse_address(member.client))
                if int(target.info["cell_id"], 16) == cell.id:
                    self._cells[cell.id] = _Running(target, self._store, self._options)
                    self._awaited.pop(cell.id, None)
                    return
        if cell.id not in self._awaited:
            self._awaited[cell.id] = cell.name, time.monotonic()
            self._log.warning("a cell of the cluster does not answer", cell=cell.name)

    def collect(self) -> Iterator[Metric]:
        """Yield the metrics, as a collector of Prometheus does."""
        archivers = [cell.archiver for cell in [*self._cells.values()]]
        for family, rows in (GaugeMetricFamily, GAUGES), (CounterMetricFamily, COUNTERS):
            for name, (text, field, unit) in rows.items():
                metric = family(f"fastpaxos_archive_{name}", text, labels=["cell"])
                for archiver in archivers:
                    metric.add_metric([archiver.name], getattr(archiver.counts, field) / unit)
                for cell, since in [*self._awaited.values()] if field == "lag_s" else ():
                    metric.add_metric([cell], time.monotonic() - since)
                yield metric
