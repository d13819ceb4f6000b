"""What all parts of a running host share."""

from collections.abc import Callable, Collection, Coroutine
from dataclasses import dataclass, field
from functools import partial
from typing import Any

from ..disk.datadir import DataDir
from ..disk.storage import Storage
from ..interfaces import ReplicaDriver
from .exits import Fatal
from .limits import HostLimits
from .roster import Roster
from .runtime import ANY_THREAD, Event, Job, Runtime, Task


@dataclass(slots=True)
class Context:
    """The replica and the files of one process run, and the callbacks of its driver."""

    runtime: Runtime
    limits: HostLimits
    replica: ReplicaDriver  # under `embed` it has only the methods of a log
    data_dir: DataDir
    storage: Storage
    peers: Collection[int]  # all other replicas of the cell, learners included; it follows the roster
    touch: Callable[[], None]  # asks for a turn, since the replica has something to send
    fail: Callable[[Fatal], None]  # ends the process
    stopping: Event = field(default_factory=Event)
    roster: Roster = field(init=False)  # the host sets it
    read_files: dict[str, float] = field(init=False, default_factory=dict)  # by tools: when each was last read
    reads_founders: Callable[[], tuple[str, ...]] | None = field(init=False, default=None)  # see `founding.py`
    lacks_space: Callable[[], bool] = field(init=False)  # the host sets it to that of `Health`
    move_waits_until: float = field(init=False, default=0.0)  # a move of slots has found a snapshot under way

    @property
    def log(self) -> Any:
        """The logger."""
        return self.runtime.log

    def now(self) -> float:
        """Return the monotonic time in seconds."""
        return self.runtime.now()

    def commits_s(self, count: int) -> float:
        """Return how long that many commits may take now. A deadline that spans commits adds this."""
        return count * self.replica.commit_us() / 1e6

    def spawn(self, work: Callable[..., Coroutine[Any, Any, None]], *args: object) -> Task:
        """Start a task."""
        return Task(self.runtime, partial(work, *args))

    def submit[T](self, thread: str, work: Callable[..., T], *args: object) -> Job[T]:
        """Queue blocking work for the named thread."""
        job = Job(partial(work, *args))
        self.runtime.submit(thread, job)
        return job

    async def run[T](self, work: Callable[..., T], *args: object, thread: str = ANY_THREAD) -> T:
        """Do blocking work in a thread."""
        return await self.submit(thread, work, *args).result()
