"""The interface of a run for its clients, faults and checks."""

from collections.abc import Callable
from typing import NamedTuple, Protocol

from ...peers.seats import Membership
from ..checks.outcome import Happened
from ..checks.requests import Request
from .disk import Disk, SimFile
from .machine import Machine
from .members import Members, Site


class Restart(NamedTuple):
    """The disks that a tool has left, and what a cell that starts on them must have."""

    cause: str
    disks: dict[int, Disk]  # by replica
    stale: set[int]  # replicas that must rebuild; they start after the others
    kept: int  # up to this instance the log is that of the first phase
    instances: int  # of the log before the tool added to it
    time_ms: int  # the log time then
    level: int = 1  # the highest that the cell may have before another finish
    known: Membership | None = None  # the members of that log, if they were changed
    machines: dict[int, Machine] | None = None  # that have these disks, if the members were changed


class Backup(NamedTuple):
    """A snapshot that `backup` has downloaded and accepted."""

    cause: str
    began: int  # true time (us) of the command
    instance: int
    file: SimFile


class World(Site, Protocol):
    """A part of `sim.runs.simulation.Simulation`. Times are true times in microseconds."""

    heal_at: int  # when the faults end
    load_until: int  # when clients stop sending new requests
    count_reply: Callable[[str], None]  # counts an error or a time-out
    completed: int  # requests answered
    active_seconds: set[int]  # in which they were
    members: Members
    note_fault: Callable[[str, str], None]  # records what a fault with that name does now
    happened: list[Happened]
    history: list[Request]
    backups: list[Backup]
    finished_in: int | None  # the epoch of the last master that began to raise the level for an operator
    restart: Restart | None  # what the last `recover` has left

    def is_settled(self, since: int) -> bool:
        """Return whether the cell was healthy at `since`, and had been for a while, under the current master."""
