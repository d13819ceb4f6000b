"""The snapshots of a replica as clients see them: BGSAVE, SAVE, LASTSAVE and INFO."""

from collections.abc import Callable
from dataclasses import dataclass, field

CANCELLED = "a client has cancelled it"


@dataclass(slots=True)
class Saving:
    """The last snapshot, and the one under way."""

    last: int = 0  # time of the last one (s), at first that of the start
    instance: int = 0  # the last instance in the newest snapshot, 0: there is no snapshot
    taken: int = 0  # since the start
    begun: int = 0  # since the start, with those that failed and the one under way
    covers: int = 0  # changes of the data before the last one, as `interfaces.Counts` counts them
    failed: bool = False  # whether the last one did
    error: str = ""  # why it did, in one line
    seconds: int = -1  # that the last one took; -1: there was none
    covering: int = 0  # as `covers`, for the one under way
    began: float | None = None  # by the monotonic clock; None: none is under way
    asked: bool = False  # a client waits for the next one
    waiting: list[Callable[[bool], None]] = field(default_factory=list)  # called at its end: has it failed?
    refusal: str = ""  # why the last waiting clients got no snapshot
    cancelled: bool = False  # a client wants the one under way given up
    # The host sets these.
    notify: Callable[[], None] = lambda: None  # called after `ask` and `cancel`
    now: Callable[[], float] = float  # the monotonic clock
    wall_ms: Callable[[], int] = int
    is_disk_error: bool = False  # the last failure was one, and so casts no doubt on the state
    loop_s: float = 0.0  # processor time that the steps of all snapshots have taken in the loop
    copied: int | None = None  # when a client has last downloaded a whole snapshot (s)

    @property
    def busy(self) -> bool:
        """Whether a snapshot is under way, or about to begin."""
        return self.asked or self.began is not None

    def ask(self) -> None:
        """Ask for a snapshot: now, or after the one under way."""
        self.asked = True
        self.notify()

    def cancel(self) -> None:
        """Have the snapshot under way given up, and forget that one was asked for."""
        self.asked, self.cancelled = False, self.began is not None
        if not self.cancelled:
            self._answer(CANCELLED)
        self.notify()

    def begin(self, changes: int) -> None:
        """Note the beginning of a snapshot, and the number of changes before it."""
        self.asked, self.began, self.covering = False, self.now(), changes
        self.begun += 1

    def end(self, instance: int, error: str = "") -> None:
        """Note its end, with its last instance, or 0 and the reason. One that was cancelled is not the last one."""
        if instance or not self.cancelled:
            self.seconds, self.failed, self.error = self.elapsed(), not instance, error
        self.began, self.cancelled, was_cancelled = None, False, self.cancelled
        if instance:
            self.last, self.instance, self.taken = self.wall_ms() // 1000, instance, self.taken + 1
            self.covers = self.covering
        self._answer(CANCELLED if was_cancelled and not instance else error)

    def _answer(self, error: str) -> None:
        waiting, self.waiting = self.waiting, []  # they asked before it began
        self.refusal = error
        for end in waiting:
            end(bool(error))

    def note_copy(self) -> None:
        """Note that a client has downloaded a whole snapshot."""
        self.copied = self.wall_ms() // 1000

    def elapsed(self) -> int:
        """Return how long the one under way has taken (s); -1: there is no such snapshot."""
        return -1 if self.began is None else int(self.now() - self.began)
