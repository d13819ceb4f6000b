"""Values on their way out of the log: the program gets each once and in order, alone or in a snapshot.

A program with its state on disk names a position at its start, and gets only what follows. Its files are often ahead of
the log's commit index, which reaches the disk later. They count once the log has got there, with the same hash.

The hash identifies the state even after a recovery. A position also proves that its entry was chosen, so a start
commits up to it if the own log has that hash. Otherwise the member hands on nothing until the log gets there. It asks
for a barrier, whose answer covers all that was chosen before the start: a position beyond that is of another history.

Such a program gets an entry only once the own log has it, so that `recover` can go on from both.
"""

from collections import deque
from collections.abc import Callable
from typing import Any, BinaryIO, NamedTuple

from ..codec.frames import value_header
from ..disk.progress import Moment, Origin, Position, Progress
from ..interfaces import LogMember
from ..spec.formats import EPOCH, NOOP, VALUE_BYTES
from ._values import VALUE_COST, Result, Values
from .errors import WrongState
from .program import Entry, Program, ignore
from .submissions import Submissions

CUT_BYTES = 1 << 20  # of log between two cuts
ENTRY_BYTES = 128  # that an entry takes in the log besides its value, roughly
CUTS_MAX = 2048  # more than the log that is kept for peers has

_REBUILD = "bring the right files, or remove them and this member's directory, so that it rebuilds from the others"


class Cut(NamedTuple):
    """A moment behind which the log may be trimmed."""

    moment: Moment
    position: int  # a write group after this place in the log has a commit index that reaches the moment
    size: int  # of all entries up to there, in this run of the member


class Delivery:
    """What one run of a program has been handed. It outlasts a member that is rebuilt, and so replays its log."""

    def __init__(self, session: int, submissions: Submissions, program: Program, check: Callable[[], None]) -> None:
        """Call `check`, which may raise, before the program gets anything. `restart` must follow."""
        self._session = session
        self._submissions = submissions
        self._program = program
        self._check = check
        self._handed = 0  # the last entry that the program has been handed values or a snapshot of
        self.head = 0  # the instance of the last value in it
        self.ahead: Position | None = None  # of the program's files, until the log has got there
        self.awaited = 0  # the last entry with the values of another member, which waits to learn that it is chosen

    def restart(self, member: LogMember) -> None:
        """Go on with this member, whose log comes out from the beginning."""
        self._member = member
        self._snapshot: tuple[Moment, Callable[[], BinaryIO]] | None = None  # the values in it are left out
        self.size = self._cut_size = 0  # as in `Cut`, now and at the last one
        self.cuts: deque[Cut] = deque(maxlen=CUTS_MAX)
        self.progress = Progress(member.members())

    def needs(self, snapshot: Moment) -> bool:
        """Return whether the program lacks values that a snapshot has."""
        handle, ahead = snapshot.handle, self.ahead
        if ahead is None:
            return handle.instance > self._handed
        if handle.instance != ahead.instance:
            return handle.instance > ahead.instance
        return handle.history != ahead.history or snapshot.number > ahead.number

    def begin_after(self, snapshot: Moment, open: Callable[[], BinaryIO]) -> None:
        """Leave out the values in a snapshot. If the log leads to it, and the program `needs` it, `open` its data."""
        self._snapshot = snapshot, open
        self._look_for(snapshot, open)

    def go_on(self) -> bool:
        """Hand the program what is chosen; return whether some of that waits for the own disk. Raises WrongState."""
        member, program = self._member, self._program
        for instance, value in member.drain_values():
            self._open(instance, value)
        while program.limit < min(self._handed, self.progress.instance) and member.keeps(program.limit + 1):
            program.allow(program.limit + 1)
        return program.limit < self._handed

    def replay(self) -> None:
        """Hand the program what has come from the disk. Raises WrongState."""
        for instance, value in self._member.drain_values():
            self._open(instance, value)
        self._program.allow(self._handed)

    def reached(self, instance: int) -> int | None:
        """Return the instance that a barrier gives whose answer is this entry; None: the log has not got there.

        Raises WrongState: the answer covers all that was chosen before this run.
        """
        progress = self.progress
        if self._snapshot is not None or instance > progress.instance:
            return None
        if self.ahead is not None:
            raise self._foreign(self.ahead)
        self._check()
        return progress.instance + progress.extra

    def _open(self, instance: int, value: bytes) -> None:
        header, progress, submissions = value_header(value), self.progress, self._submissions
        origin = progress.add(instance, header, value)
        if self._snapshot is not None:
            return self._look_for(*self._snapshot)
        if self.ahead is not None and instance == self.ahead.instance:
            is_bundle = origin is not None and origin.is_bundle
            self._meet(self.ahead, self._values(value, VALUE_BYTES) if is_bundle else self._values(b"", 0))
        if origin is not None:
            self._note_cut(len(value))
            if self.ahead is None:
                self._check()
                if instance > self._handed:
                    self._take(instance, value, origin)
        elif header.kind == EPOCH:
            submissions.begin_epoch()
        elif header.kind == NOOP and header.time_ms:
            submissions.has_timestamp = True

    def _note_cut(self, size: int) -> None:
        self.size += ENTRY_BYTES + size
        if self.size >= self._cut_size + CUT_BYTES:
            self._cut_size = self.size
            self.cuts.append(Cut(self.progress.now(), self._member.appended_position(), self.size))

    def _take(self, instance: int, value: bytes, origin: Origin) -> None:
        submissions, results = self._submissions, []
        if origin.session == self._session:
            assert submissions.is_next(origin.ticket), "values of a member came out of the log in another order"
            results = submissions.finish(origin.ticket)
        else:
            self.awaited = instance
        self._hand(self._values(value, VALUE_BYTES, results, origin.is_bundle), origin, len(value))

    def _values(
        self, data: bytes, start: int, results: list[Result[Any]] | None = None, is_bundle: bool = True
    ) -> Values:
        progress = self.progress
        return Values(data, start, is_bundle, progress.instance + progress.extra, progress.token, results or ())

    def _hand(self, values: Values, origin: Origin | None, size: int) -> None:
        progress = self.progress
        self._handed, self.head = progress.instance, progress.instance + progress.extra
        if values.left or origin is not None:
            entry = Entry(values, progress.mark(), origin, size + VALUE_COST * max(values.left, 1))
            self._program.add(entry, origin is None or origin.session == self._session)

    def _meet(self, ahead: Position, values: Values) -> None:
        # The log has got to the entry of the program's position, which may lie within these values.
        progress = self.progress
        if progress.position(0).history != ahead.history:
            raise self._foreign(ahead)
        self.ahead = None
        self._check()
        while values.left and progress.instance + progress.extra - values.left < ahead.number:
            values.deliver(ignore, 0)
        self._program.allow(progress.instance)
        self._program.begin_at(moment := progress.now(values.rest()), values)
        self._hand(values, None, len(moment.rest))

    def _foreign(self, ahead: Position) -> WrongState:
        return WrongState(
            f"the program's files have values that this log lacks, up to instance {ahead.number}: `recover` has "
            f"dropped them, or the files belong to another log; {_REBUILD}"
        )

    def _look_for(self, snapshot: Moment, open: Callable[[], BinaryIO]) -> None:
        progress, ahead = self.progress, self.ahead
        if not progress.is_at(snapshot):
            return
        progress.resume(snapshot)
        self._snapshot = None
        if ahead is not None and not ahead.shares_founding(progress.position(0)):
            raise self._foreign(ahead)  # before a snapshot could overwrite them
        if self.needs(snapshot):
            self._load(snapshot, open)
        elif ahead is None:
            self._check()
        elif ahead.instance == progress.instance:
            self._meet(ahead, self._values(snapshot.rest, 0))

    def _load(self, snapshot: Moment, open: Callable[[], BinaryIO]) -> None:
        progress = self.progress
        if snapshot.is_bare and self._program.callbacks.on_sync is None:
            raise WrongState(f"only a program's own files have the values up to instance {snapshot.number}: this Log "
                             "needs on_sync")  # fmt: skip
        if snapshot.is_bare:
            raise WrongState(
                f"the program's files are at instance {self.ahead.number if self.ahead else self.head}, but the log is "
                f"trimmed up to {snapshot.number}: {_REBUILD}"
            )
        self.ahead = None
        self._check()
        data, results = open(), self._submissions.finish(progress.ticket(self._session))
        skipped = len(results) - self._values(snapshot.rest, 0).left * (progress.last_session() == self._session)
        values = self._values(snapshot.rest, 0, results[skipped:])
        self._program.allow(progress.instance)
        self._program.load(progress.now(snapshot.rest), values, data, results[:skipped])
        self._hand(values, None, len(snapshot.rest))
