"""The readings from which INFO, /metrics and the page are made."""

from collections import Counter, defaultdict
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass
from functools import cached_property
from hashlib import sha256
from zlib import crc32

from ...config.cell import CellConfig, ReplicaConfig
from ...config.logged import Row
from ...host.cluster.agent import Agent
from ...host.cluster.slots import Range, Slots, owned
from ...host.cluster.state import Cell as OtherCell
from ...host.cluster.state import State
from ...host.facts import follower_lags
from ...host.founding import founds_second_cell
from ...host.handover import Failover
from ...host.host import Host
from ...host.pushes.hub import Hub, PushCounts
from ...host.saving import Saving
from ...host.settings import FSYNC_POLICY
from ...host.tolerance import Assessment
from ...host.transfers import Progress
from ...interfaces import Checks, Levels, Memory, Status, Waiting
from ...interfaces import Counts as CoreCounts
from ...peers.secret import Secret
from ...scripts import catalog
from ...spec.commands import COMMANDS
from ...spec.limits import SCRIPTS_AT, USERS_AT
from ..cell import Cell
from ..counters import Counters
from ..readers import Readers
from ..settings import Settings
from ..system import IoThreads, System, Usage
from ..tools.tools import Tools
from ..topology import Cluster
from ..users.gate import Gate

CONTAINERS = {name for name, command in COMMANDS.items() if command.subcommands and not command.core}


def state_checksum(status: Status) -> int:
    """Return a checksum of the state that replicas have in common, as clients see it; 0: there are no keys.

    The raw checksum would leak the seed of the key hashes: a client could compare it before and after a write.
    """
    total = status["state_sum"]
    return total and int.from_bytes(sha256(total.to_bytes(8, "little")).digest()[:8], "little")


def failures_tolerated(status: Status) -> int | None:
    """Return how many more replicas may fail by the acknowledgements alone; None except at the master.

    That is all that can be known of a replica without a host. `host.tolerance.assess` has the whole rule.
    """
    if status["role"] != "master":
        return None
    return max(0, len(status["heard"]) - len(status["lagging"]) - status["quorum"]) if status["serving"] else 0


def assessment_of(status: Status, cell: CellConfig, assess: Callable[[], Assessment] | None) -> Assessment:
    """Return the host's assessment, or without a host what the status alone shows."""
    return assess() if assess else Assessment(failures_tolerated(status), len(cell.voters) - cell.quorum, None, ())


@dataclass
class View:
    """The readings of one replica at one moment."""

    _: KW_ONLY
    system: System
    uptime_s: int
    status: Status
    counts: CoreCounts
    drops: dict[str, int]
    cell: CellConfig
    me: ReplicaConfig
    counters: Counters
    saving: Saving
    checks: Checks
    memory: Memory
    not_ready_reason: str
    levels: Levels
    failover: tuple[str, str]  # the state of a FAILOVER, and why the last one failed
    assess: Callable[[], Assessment] | None
    certificate_days: int | None
    is_certificate_due: bool
    pushes: PushCounts
    stored: catalog.Counts  # scripts and libraries
    secret_step: str | None
    tools: Tools | None
    waiting: Waiting
    blocked: int  # clients that wait, or that CLIENT PAUSE has postponed
    generation: int
    denied: Mapping[str, int]  # refusals, by their reason in ACL LOG
    is_copying: bool  # FPL.FOLLOW has set a position
    cluster: State | None
    silent_cells: Mapping[int, str]  # by id: why another cell does not answer
    is_moving: bool  # the cell is the target or the source of a move
    callers: tuple[OtherCell, ...]  # the cells that poll this one while it is suspended
    needs_map: bool
    fsync: str  # the policy in force
    values: Mapping[str, str]  # of CONFIG GET
    settings: tuple[Row, ...]  # the settings that the log holds
    file_settings: tuple[Row, ...] = ()  # as `Settings.file_rows`
    trial_settings: tuple[Row, ...] = ()  # as `Settings.trial_rows`
    offset_ms: int = 0  # turns log times into wall times
    shared: Callable[[], dict[str, int]] = dict  # returns checksums of what the cells of a cluster must have in common
    without_backup: Callable[[], list[bytes]] = list  # as `Gate.without_backup`
    now: float = 0.0  # by the runtime's clock
    masterless_s: int = -1  # as `Sentinel.masterless_s`, while no master is known
    transfer: Progress | None = None  # while this replica needs a peer's snapshot
    readers: Readers | None = None
    founds_second_cell: bool = False  # as in `host/founding.py`
    is_alone: bool = False  # it is for a client that would connect to each replica that INFO names

    @cached_property
    def slots(self) -> defaultdict[int, Slots]:
        """The slots of the cluster by their owner."""
        ranges: defaultdict[int, list[Range]] = defaultdict(list)
        for one in self.cluster.map.ranges if self.cluster else ():  # in one pass, since there may be thousands
            ranges[one.owner].append(one)
        return defaultdict(tuple, {owner: owned(tuple(some), owner) for owner, some in ranges.items()})

    @cached_property
    def assessment(self) -> Assessment:
        """The health of the cell."""
        return assessment_of(self.status, self.cell, self.assess)

    @cached_property
    def resident(self) -> int:
        """The resident bytes of the process."""
        return self.system.resident_bytes()

    @cached_property
    def usage(self) -> Usage:
        """The processor time and the peak memory of the process."""
        return self.system.usage()

    @cached_property
    def io_threads(self) -> IoThreads:
        """The state of the I/O threads."""
        return self.system.io_threads()

    @property
    def is_standalone(self) -> bool:
        """Whether the replica calls itself a single Redis."""
        return self.is_alone or self.cell.is_standalone

    @property
    def is_master(self) -> bool:
        """Whether this replica is the master."""
        return self.status["role"] == "master"

    @property
    def master(self) -> ReplicaConfig | None:
        """The master, if this replica knows one."""
        return self.cell.by_id(self.status["master"])

    @property
    def named_master(self) -> ReplicaConfig:
        """The master that ROLE names: a replica of Redis always has one."""
        return Cluster(self.cell, self.me).master(self.status)


class Viewer:
    """Takes the readings of a replica from its parts."""

    def __init__(
        self,
        host: Host,
        system: System,
        *,
        cell: Cell,
        settings: Settings,
        counters: Counters,
        saving: Saving,
        failover: Failover,
        hub: Hub,
        agent: Agent,
        tools: Tools,
        denied: Mapping[str, int],
        gate: Gate,
        masterless_s: Callable[[], int] = lambda: -1,
        readers: Readers | None = None,
    ) -> None:
        self._host = host
        self._system = system
        self._cell = cell
        self._settings = settings
        self._counters = counters
        self._saving = saving
        self._failover = failover
        self._hub = hub
        self._agent = agent
        self._tools = tools
        self._denied = denied
        self._gate = gate
        self._masterless_s = masterless_s
        self._readers = readers
        self._secret_step = None if system.secret is None else Secret.of(system.secret).step

    def view(self) -> View:
        """Return the present readings."""
        host = self._host
        replica = host.context.replica
        agent = self._agent
        status = replica.status()
        waiting = replica.waiting()
        postponed = self._tools.pause.postponed()
        certificate = self._system.certificate()
        return View(
            system=self._system,
            uptime_s=int(host.runtime.now() - self._counters.started),
            status=status,
            counts=self._counters.since(self.read_counts()),
            drops=replica.drops(),
            cell=self._cell.config,
            me=self._cell.me,
            counters=self._counters,
            saving=self._saving,
            checks=replica.checks(),
            memory=replica.memory(),
            not_ready_reason=self._cell.readiness.why_not(status),
            levels=replica.levels(),
            failover=(self._failover.state(), self._failover.error),
            assess=self._cell.readiness.assess,
            certificate_days=certificate.days_left if certificate else None,
            is_certificate_due=bool(certificate and certificate.is_due),
            pushes=self._hub.counts(),
            stored=catalog.counts_of(replica.get),
            secret_step=self._secret_step,
            tools=self._tools,
            waiting=waiting,
            blocked=len({*postponed, *replica.blocked()}) if postponed else waiting.clients,
            generation=host.roster.generation,
            denied=self._denied,
            is_copying=bool(replica.get(b"position", USERS_AT)),
            cluster=agent.applied.state(),
            silent_cells=agent.silent(),
            is_moving=agent.is_moving(),
            callers=agent.callers(),
            readers=self._readers,
            needs_map=self._cell.config.cluster or agent.is_claimed,
            fsync=host.tuning.in_force if host.tuning else self._settings[FSYNC_POLICY],
            values=self._settings.values,
            settings=self._settings.logged_rows,
            file_settings=self._settings.file_rows,
            trial_settings=self._settings.trial_rows,
            offset_ms=replica.cell_clock().offset_ms,
            shared=self._shared,
            without_backup=self._gate.without_backup,
            founds_second_cell=founds_second_cell(host.context),
            now=host.runtime.now(),
            masterless_s=-1 if status["master"] else self._masterless_s(),
            transfer=host.transfers.progress() if not status["caught_up"] and replica.lacks() else None,
        )

    def read_counts(self) -> CoreCounts:
        """Return the core's counters since the start, and bring the refusals up to date."""
        counts = self._host.context.replica.counts()
        totals = counts.get("refusals", {}) | {"pushes": self._hub.outlets.closed}
        self._counters.refusals.follow(totals, self._host.runtime.now())
        return counts

    def _shared(self) -> dict[str, int]:
        functions = self._host.context.replica.get(b"digest", SCRIPTS_AT)
        return {"functions": crc32(functions or b""), "users": self._gate.checksum()}


def undo_since(view: View) -> int | None:
    """Return the wall time in seconds of the oldest state that `undo` reaches; 0 if that is the empty one."""
    oldest_ms = view.system.disk_use().oldest_ms
    return (oldest_ms + view.offset_ms) // 1000 if oldest_ms else oldest_ms


def follower_lag(view: View) -> dict[str, int]:
    """Return `follower_lags` by name; nothing at a follower."""
    lags = follower_lags(view.status) if view.is_master else {}
    return {other.name: lags[other.id] for other in view.cell.replicas if other.id in lags}


def command_calls(view: View) -> dict[str, list[int]]:
    """Return the calls, rejected calls and failed calls of each command."""
    # The core counts all requests that Python answers as well, but not by their subcommands. Some are answered by both.
    counts = view.counts
    python = view.counters
    answered = python.calls.keys() | python.rejected_calls.keys()
    names = {name for name in (*counts["calls"], *counts["rejected"], *counts["failed"]) if name} - CONTAINERS
    lines = dict.fromkeys(names, (counts["calls"], counts["rejected"], counts["failed"]))
    lines |= dict.fromkeys(answered, (python.calls, python.rejected_calls, python.failed_calls))
    for name in answered & {"ping", "time", "wait", "waitaof"}:
        lines[name] = (
            Counter(counts["calls"]) - python.rejected_calls,
            Counter(counts["rejected"]) + python.rejected_calls,
            Counter(counts["failed"]) + python.failed_calls,
        )
    if "debug" in lines:
        lines["debug"] = counts["calls"], counts["rejected"], python.failed_calls + Counter(counts["failed"])
    return {name: [count.get(name, 0) for count in lines[name]] for name in sorted(lines)}
