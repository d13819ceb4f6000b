"""The program's side of a member: a backlog of work, and the callbacks that do it in the thread of `run`.

The member's loop adds to the backlog, and never waits for a callback. So a slow program does not silence its member.
All that the program sees comes in the order of the backlog: values, snapshots, barriers and masters.
"""

from collections import deque
from collections.abc import Callable, Generator, Sequence
from typing import Any, BinaryIO, NamedTuple

from ..disk.progress import Mark, Moment, Origin, Position, Progress
from ..host.runtime import Job
from ._values import Result, Values, now_ns
from .errors import WrongState

BACKLOG_BYTES_MAX = 64 << 20  # then the member takes no entries; each value counts VALUE_COST extra
BATCH_BYTES_MAX = 4 << 20  # counted likewise; the entry that exceeds it is the last one
SLICE_NS = 10_000_000  # of `on_value`, between two looks at the end
LAST_NS = 100_000_000  # for the rest of the backlog after a stop
FOREVER = (1 << 64) - 1

type Batch = list[tuple[int, bytes]]


def ignore(*_: object) -> None:
    """Do nothing."""


class Callbacks(NamedTuple):
    """Those of `Log`."""

    on_value: Callable[[int, bytes], object] | None = None
    on_batch: Callable[[Batch], Sequence[object] | None] | None = None
    on_snapshot: Callable[[int, BinaryIO], None] | None = None
    on_sync: Callable[[], bytes] | None = None
    on_save: Callable[[], Generator[bytes]] | None = None


class Entry(NamedTuple):
    """Values of one entry of the log, whose instance is the first field of the mark."""

    values: Values
    mark: Mark
    origin: Origin | None  # None: they follow a snapshot, or a position, within their entry
    cost: int


class Call(NamedTuple):
    """Other work for the program's thread."""

    work: Callable[[], object]
    abandon: Callable[[], object] = ignore  # in its place, at the end
    may_wait: bool = False  # for later values, so that it does not end their batch


class Program:
    """One run of a program. Of each two counters, the member's loop writes one, and the callbacks' side the other."""

    def __init__(
        self, cell_id: int, callbacks: Callbacks, on_room: Callable[[], object], on_work: Callable[..., object] = ignore
    ) -> None:
        """Call `on_room` when a backlog that was full has shrunk, and `on_work` when there may be a step to do."""
        self.callbacks = callbacks
        self.applied = 0  # the instance of the last value that the program has finished
        self.steps = 0  # so far; a callback that hangs holds this up
        # The last entry that it may get. Files that are ahead of the own log could not be recovered with that.
        self.limit = FOREVER if callbacks.on_sync is None else 0
        self._cell_id = cell_id
        self._on_room, self._on_work = on_room, on_work
        self._backlog: deque[Entry | Call] = deque()  # the first one is under way
        self._added = self._done = 0  # their costs
        self._ends_ns = FOREVER
        self._progress = Progress(b"")  # up to the entry under way, while that of the member is further
        self._values = Values(b"", 0, True, 0, 0, ())  # of that entry
        self._has_stored = False  # `on_sync` has shown that the program stores its positions

    # --- on the member's loop
    def add(self, work: Entry | Call, is_awaited: bool = True) -> None:
        """Add to the backlog, also if it is full. `on_work` learns whether a future waits for it."""
        if type(work) is Entry:
            self._added += work.cost
        self._backlog.append(work)
        self._on_work(is_awaited)

    def post(self, work: Callable[[], object]) -> None:
        """Have a future ended whose outcome is known, so that its callbacks run where all others do."""
        self.add(Call(work, work, may_wait=True))

    def allow(self, instance: int) -> None:
        """Raise the `limit`."""
        if instance > self.limit:
            self.limit = instance
            self._on_work()

    def is_full(self) -> bool:
        return self._added - self._done >= BACKLOG_BYTES_MAX

    def is_busy(self) -> bool:
        return bool(self._backlog)

    def is_ready(self) -> bool:
        """Return whether `step` has something to do. Only the program's thread may ask."""
        return bool(self._backlog) and (isinstance(first := self._backlog[0], Call) or first.mark[0] <= self.limit)

    def begin_at(self, moment: Moment, values: Values) -> None:
        """Note that the program's files have the state of that moment, before it gets `values`, which are its rest."""
        self._progress, self._values, self.applied = Progress.at(moment), values, moment.number

    def load(self, moment: Moment, values: Values, data: BinaryIO, skipped: list[Result[Any]]) -> None:
        """Have the program replace its state by a snapshot, and then end the futures of the values in that."""

        def work() -> None:
            with data:
                if self.callbacks.on_snapshot is None:
                    raise RuntimeError(
                        f"only a snapshot has the values up to instance {moment.number}: this Log needs on_snapshot"
                    )
                self._progress, self._values = Progress.at(moment), values
                self.callbacks.on_snapshot(moment.number, data)
            self._sync()
            self.applied = moment.number
            for result in skipped:
                result.skip(moment.number)

        def abandon() -> None:
            data.close()
            for result in skipped:
                result.abandon()

        self.add(Call(work, abandon))

    def ask[T](self, work: Callable[[], T]) -> Job[T]:
        """Have the program make its state durable between two batches, and then do `work`."""
        job = Job(work)

        def sync_and_work() -> None:
            self._sync()
            job.run()

        self.add(Call(sync_and_work))
        return job

    def end(self) -> None:
        """Let `serve` return once the backlog is done."""
        self.limit = FOREVER
        self.add(Call(lambda: setattr(self, "_ends_ns", 0)))

    def hurry(self) -> None:
        """Let `serve` return soon, whatever is left. Any thread may call this."""
        self._ends_ns = min(self._ends_ns, now_ns() + LAST_NS)

    # --- in the program's thread
    def serve(self, wait: Callable[[Callable[[], bool]], None]) -> None:
        """Do the backlog until `end`, and `wait` for more. Raises the exceptions of the callbacks."""
        while (now := now_ns()) < self._ends_ns:
            if self.is_ready():
                self.step(now + SLICE_NS)
            else:
                wait(self.is_ready)

    def step(self, until_ns: int) -> None:
        """Do a call, a batch, or at least one value, and more of its entry until that time."""
        first = self._backlog[0]
        if isinstance(first, Call):
            first.work()
            self._backlog.popleft()
        elif self.callbacks.on_value is None:
            self._apply_batch()
        else:
            self._enter(first)
            first.values.deliver(self.callbacks.on_value, until_ns)
            self.applied = self._number()
            if not first.values.left:
                self._leave(first)
        self.steps += 1

    def close(self) -> None:
        """End the futures of all that is left. The member must have ended."""
        while self._backlog:
            work = self._backlog.popleft()
            (work.values if isinstance(work, Entry) else work).abandon()

    def moment(self) -> Moment:
        """Return the moment after the last value that the program has got."""
        return self._progress.now(self._values.rest())

    def position(self) -> bytes:
        """Return that moment as the program stores it."""
        return self._position().encode(self._cell_id)

    def stored(self) -> Position:
        """Have the program make its state durable, and return the position in it. Raises WrongState, TypeError."""
        assert self.callbacks.on_sync is not None
        if not isinstance(data := self.callbacks.on_sync(), bytes | bytearray | memoryview):
            raise TypeError(f'on_sync returns a position, or b"" for an empty state, not {type(data).__name__}')
        if (position := Position.decode(self._cell_id, bytes(data))) is None:
            raise WrongState("the position in the program's files is damaged, or belongs to a log with another `cell`")
        return position

    def _number(self) -> int:
        return self._progress.instance + self._progress.extra - self._values.left

    def _position(self) -> Position:
        return self._progress.position(self._number())

    def _sync(self) -> None:
        if self.callbacks.on_sync is not None and (stored := self.stored())[:3] != self._position()[:3]:
            raise RuntimeError(
                f"the program's files are at instance {stored.number}, but it has got all up to {self._number()}: "
                "each call of on_batch and on_snapshot must store `position()` with the state"
            )

    def _enter(self, entry: Entry) -> None:
        if entry.values is not self._values:
            self._progress.follow(entry.mark, entry.origin)
            self._values = entry.values

    def _leave(self, entry: Entry) -> None:
        self._backlog.popleft()
        self._done += entry.cost
        if self._added - self._done + entry.cost >= BACKLOG_BYTES_MAX:  # afterwards, or the member could miss it
            self._on_room()

    def _apply_batch(self) -> None:
        assert self.callbacks.on_batch is not None
        batch: Batch = []
        backlog, count, cost = self._backlog, 0, 0
        while count < len(backlog) and cost < BATCH_BYTES_MAX:
            if isinstance(work := backlog[count], Entry):
                if work.mark[0] > self.limit:
                    break
                self._enter(work)
                work.values.take(batch)
                cost += work.cost
            elif not work.may_wait:
                break
            count += 1
        size = len(batch)
        replies = None if (returned := self.callbacks.on_batch(batch)) is None else [*returned]
        if replies is not None and len(replies) != size:
            raise ValueError(f"on_batch got {size} values, and has returned {len(replies)} results")
        if not self._has_stored:  # else a program that stores none would get its values twice after a restart
            self._sync()
            self._has_stored = True
        self.applied = self._number()
        for _ in range(count):
            if isinstance(work := backlog[0], Entry):
                work.values.end(replies)
                self._leave(work)
            else:
                work.work()
                backlog.popleft()
