"""What the parts of a simulated replica use of the run and of their node. Times are true times in microseconds."""

from collections.abc import Callable, Sequence
from random import Random
from typing import Any, Protocol

from ...host.drain import Drain
from ...host.host import Host
from ...host.saving import Saving
from ...interfaces import Config, Replica
from ...peers.seats import Membership
from ..checks.invariants import CellCheck
from ..checks.levels import LevelCheck
from ..checks.outcome import Outcome
from ..checks.requests import Request
from ..checks.trace import Trace
from .disk import Disk
from .machine import Machine
from .plan import Plan, Settings

Watch = Callable[[Any, bytes], None]
"""Called with a node, and the frames that it is about to send or to write."""


class Process(Protocol):
    """A part of `node.Node`, which explains the fields."""

    id: int
    replica_id: int
    machine: Machine
    boots: int
    starts: int
    replica: Any
    storage: Any
    data_dir: Any
    notes: Any
    program: Any
    long_steps: Any
    watcher: Any
    turns: Any
    host: Host
    drain: Drain | None
    saving: Saving
    settings: Settings
    disk: Disk
    damage: str
    slow: int
    serving: bool
    halted: bool
    served_at: int
    paused_until: int
    stalled_until: int
    disk_slow_until: int
    disk_hangs_until: int
    links: dict[int, Any]
    peers: dict[tuple[int, int], Any]

    @property
    def name(self) -> str: ...
    def calls(self, other: int) -> int: ...
    def boot_us(self) -> int: ...
    def wall_ms(self) -> int: ...
    def boot_id(self) -> str: ...
    def is_non_voting(self) -> bool: ...
    def post(self, item: tuple) -> None: ...
    def pause(self, time: int) -> None: ...
    def has_room(self) -> None: ...
    def observe_host(self) -> None: ...
    def forget(self, lost: str) -> None: ...
    def fail(self, error: Exception) -> None: ...


class Seating(Protocol):
    """A part of `members.Members`."""

    known: Membership | None
    changes: int
    watch: Watch | None

    def has(self, node: Any) -> bool: ...
    def hear(self, known: Membership | None) -> None: ...


class Environment(Protocol):
    """A part of `sim.runs.simulation.Simulation`: time, randomness, and the checks."""

    seed: int
    plan: Plan
    random: Random
    now: int
    faulty: bool  # faults may still happen
    fetched_at: int  # when a replica last got a part of a peer's snapshot; a master may need that replica
    cell_id: int
    hash_seed: int
    drift_ppm_max: int
    new_replica: Callable[[Config], Replica]
    check: CellCheck
    levels: LevelCheck
    trace: Trace
    history: list[Request]
    outcome: Outcome
    count: Callable[[str], None]  # counts a fault by its kind
    elected: list[tuple[int, int]]  # when a replica began to serve, and which one
    written: list[list[bytes]]  # by id: groups for the disk

    @property
    def nodes(self) -> Sequence[Process]:
        """The machines by number, from 1."""

    @property
    def members(self) -> Seating:
        """Who the members are."""

    def at(self, time: int, call: Callable, *arguments: object) -> None:
        """Schedule a call at that time, or now if it has passed."""

    def after(self, delay: int, call: Callable, *arguments: object) -> None:
        """Schedule a call after that many microseconds."""

    def count_election(self, replica: int) -> None:
        """Record that a replica began to serve."""

    def check_clock(self, replica: int) -> None:
        """Check the clock of a master after its turn."""
