"""The interface of a run for its replicas, clients and faults: time, randomness, and each other."""

from collections.abc import Callable
from random import Random
from typing import TYPE_CHECKING, NamedTuple, Protocol

from .disk import Disk, SimFile

if TYPE_CHECKING:
    from ..._api import Config, Replica
    from ..judge.invariants import CellCheck
    from ..judge.outcome import Happened, Outcome
    from ..judge.requests import Request
    from ..judge.trace import Trace
    from .network import Network
    from .node import Node
    from .plan import Plan
    from .streams import Streams


class Restart(NamedTuple):
    """The disks that a tool has left, and what a cell that starts on them must have."""

    cause: str
    disks: dict[int, Disk]  # by replica
    stale: set[int]  # replicas that must rebuild; they start after the others
    kept: int  # up to this instance the log is that of the first phase
    instances: int  # of the log before the tool added to it
    time_ms: int  # the log time then


class Backup(NamedTuple):
    """A snapshot that `backup` has downloaded and accepted."""

    cause: str
    began: int  # true time (us) of the command
    instance: int
    file: SimFile


class World(Protocol):
    """The part of `sim.runs.simulation.Simulation` that its members use. Times are true times in microseconds."""

    seed: int
    plan: "Plan"
    random: Random
    now: int
    faulty: bool  # faults may still happen
    heal_at: int  # when they end
    fetched_at: int  # when a replica last got a part of another one's snapshot; a master may need that replica
    load_until: int  # when clients stop sending new requests
    cell_id: int
    hash_seed: int
    drift_ppm_max: int
    new_replica: "Callable[[Config], Replica]"
    nodes: "list[Node]"  # by id, from 1
    network: "Network"
    streams: "Streams"
    check: "CellCheck"
    trace: "Trace"
    outcome: "Outcome"
    count: Callable[[str], None]  # counts a fault by its kind
    count_reply: Callable[[str], None]  # counts an error or a time-out
    completed: int  # requests answered
    elected: list[tuple[int, int]]  # when a replica began to serve, and which one
    happened: "list[Happened]"
    history: "list[Request]"
    written: list[list[bytes]]  # by id: groups for the disk
    backups: list[Backup]
    restart: Restart | None  # what the last `recover` has left

    def at(self, time: int, call: Callable, *arguments: object) -> None:
        """Schedule a call at that time, or now if it has passed."""

    def after(self, delay: int, call: Callable, *arguments: object) -> None:
        """Schedule a call after that many microseconds."""

    def is_settled(self, since: int) -> bool:
        """Return whether the cell was healthy at `since`, and had been for a while, under the current master."""

    def count_election(self, replica: int) -> None:
        """Record that a replica began to serve."""
