"""Values on their way out of the log: the program gets each once and in order, alone or in a snapshot.

A bundle may take the program long. So a turn gives it only a slice of time, and heartbeats go on in between.
"""

from collections import deque
from collections.abc import Callable

from ..codec.frames import value_header
from ..disk.progress import Moment, Progress
from ..interfaces import ChosenEntry, LogMember
from ..spec.formats import EPOCH, NOOP, VALUE_BYTES
from ._values import Values, now_ns
from .submissions import Submissions

FOREVER = (1 << 64) - 1


class Delivery:
    """What one run of a program has got. It outlasts a member that is rebuilt, and so replays its log."""

    def __init__(
        self,
        session: int,
        submissions: Submissions,
        on_value: Callable[[int, bytes], object],
        check: Callable[[], None],
    ) -> None:
        """Call `check`, which may raise, before the program gets anything. `restart` must follow."""
        self._session = session
        self._submissions = submissions
        self._on_value = on_value
        self._check = check
        self._delivered = 0  # the last entry that the program has got values or a snapshot of
        self._given: Progress | None = None  # up to there; a log that is replayed again has less for a while
        self._values = Values(b"", 0, True, 0, 0, ())  # of that entry
        self.awaited = 0  # the last entry with the values of another member, which waits to learn that it is chosen

    def restart(self, member: LogMember) -> None:
        """Go on with this member, whose log comes out from the beginning."""
        self._values.deliver(self._on_value, FOREVER)
        self._member = member
        self._chosen: deque[ChosenEntry] = deque()
        self._snapshot: tuple[Moment, Callable[[], None]] | None = None  # the values in it are left out
        self.progress = Progress(member.members())

    def begin_after(self, snapshot: Moment, load: Callable[[], None]) -> None:
        """Leave out the values in a snapshot. If the log leads to it, and the program lacks them, call `load`."""
        self._snapshot = snapshot, load
        self._look_for(snapshot, load)

    def go_on(self, until_ns: int = FOREVER) -> bool:
        """Deliver what is chosen, at least one value, and more until that time. Return whether some are left."""
        chosen = self._chosen
        chosen += self._member.drain_values()
        while True:
            if self._values.left:
                self._values.deliver(self._on_value, until_ns)
                if now_ns() >= until_ns:
                    return bool(self._values.left or chosen)
            if not chosen:
                return False
            self._open(*chosen.popleft())

    def has(self, instance: int) -> bool:
        """Return whether the program has got all values of the log up to this entry."""
        return self._snapshot is None and instance <= self.progress.instance - bool(self._values.left)

    def number(self) -> int:
        """Return the instance number that the program has reached, as `on_value` counts them."""
        progress = self._given or self.progress
        return progress.instance + progress.extra - self._values.left

    def moment(self) -> Moment:
        """Return the moment after the last value that the program has got."""
        return (self._given or self.progress).now(self._values.rest())

    def close(self) -> None:
        """End the futures of the values that the program won't get."""
        self._values.abandon()

    def _open(self, instance: int, value: bytes) -> None:
        header, progress, submissions = value_header(value), self.progress, self._submissions
        origin = progress.add(instance, header, value)
        if self._snapshot is not None:
            self._look_for(*self._snapshot)
        elif origin is not None:
            self._check()
            if instance > self._delivered:
                results = []
                if origin.session == self._session:
                    assert submissions.is_next(origin.ticket), "values of a member came out of the log in another order"
                    results = submissions.finish(origin.ticket)
                else:
                    self.awaited = instance
                self._delivered, self._given = instance, progress
                last = instance + progress.extra
                self._values = Values(value, VALUE_BYTES, origin.is_bundle, last, progress.token, results)
        elif header.kind == EPOCH:
            submissions.begin_epoch()
        elif header.kind == NOOP and header.time_ms:
            submissions.has_timestamp = True

    def _look_for(self, snapshot: Moment, load: Callable[[], None]) -> None:
        progress = self.progress
        if not progress.is_at(snapshot):
            return
        progress.resume(snapshot)
        self._snapshot = None
        self._check()
        if progress.instance <= self._delivered:
            return
        last, ticket = progress.instance + progress.extra, progress.ticket(self._session)
        self._delivered, self._given = progress.instance, progress
        self._values = Values(snapshot.rest, 0, True, last, progress.token, ())
        load()
        results = self._submissions.finish(ticket)
        skipped = len(results) - self._values.left * (progress.last_session() == self._session)
        self._values = Values(snapshot.rest, 0, True, last, progress.token, results[skipped:])
        for result in results[:skipped]:
            result.skip(snapshot.number)
