"""Values on their way into the log: each enters it once, whichever member it was submitted to.

A *submission* is a value, or a *bundle* of those that have waited together. It is one entry, and never changes.

A member sends its submissions to the master, which proposes them in the current epoch. They take effect only in that
epoch. When another master's epoch begins, those that have not come out of the log never will, and the member sends them
again. Within an epoch the master takes each submission of a session once, by its ticket. So a member can send again
what was on its way when a connection broke. A snapshot says which submissions of each member are in it.

An entry has no room for a time, so the master puts *timestamps* between them: no-ops with its wall time. They tell a
member that its log has taken values after another log was recovered (`peers/lineage.py`).
"""

from collections import deque
from typing import Any, NamedTuple

from ..codec.frames import value_encode
from ..disk.progress import BUNDLE, Progress, origin_fields
from ..interfaces import LogMember
from ..spec.formats import NOOP, OPERATIONS
from ._values import VALUE_COST, Intake, Result
from .messages import HEAD

UNDER_WAY_BYTES_MAX = 4 << 20  # of one member's submissions at the master, and not out of the log yet
BUNDLES_MAX = 8  # of them; further values wait, and so join
TIMESTAMP_MS = 100  # the age of the last timestamp at which a value needs a new one


class Submission(NamedTuple):
    """An entry that is not out of the log yet."""

    ticket: int
    body: bytes
    is_bundle: bool
    results: list[Result[Any]]  # of its values

    @property
    def cost(self) -> int:
        return len(self.body) + VALUE_COST * len(self.results)


class Submissions:
    """The submissions of one member, and those that it proposes as the master."""

    def __init__(self, cell_id: int, session: int, intake: Intake) -> None:
        """Take the values from `intake`. `restart` must follow."""
        self._cell_id = cell_id
        self._session = session
        self._intake = intake
        self._tickets = self._finished = 0  # the last one given, and the last one that came out of the log
        self._unsent: deque[Submission] = deque()
        self._under_way: deque[Submission] = deque()  # older than the unsent ones
        self._under_way_bytes = 0
        # As master: what has arrived, what is to be proposed, and the last ticket of each session in this epoch.
        self._heard: list[tuple[int, int, int, bytes]] = []
        self._queue: deque[tuple[int, int, bytes]] = deque()
        self._taken: dict[int, int] = {}
        self.told = 0  # the commit index that has last gone to the others

    def restart(self, member: LogMember, me: int, progress: Progress) -> None:
        """Go on with this member, whose log comes out from the beginning."""
        self._member, self._me, self._progress = member, me, progress
        self._master = 0  # the member to which the submissions under way were sent
        self._heard.clear()
        self.begin_epoch()

    def begin_epoch(self) -> None:
        """Note that the entry of a new master has come out of the log."""
        self._stamped_ms = 0  # the last timestamp that this member has proposed in this epoch
        self.has_timestamp = False  # one of this epoch has come out
        self._ends_with_timestamp = False  # no value was proposed after the last one
        self._queue.clear()
        self._taken.clear()
        self._again()

    def peer_opened(self, peer: int) -> None:
        """Send submissions again if they were on their way to this peer, since they may be lost."""
        if peer == self._master:
            self._again()

    def hear(self, epoch: int, session: int, ticket: int, body: bytes) -> None:
        """Take another member's submission. Its epoch may be one that has not come out here yet."""
        self._heard.append((epoch, session, ticket, body))

    def finish(self, ticket: int) -> list[Result[Any]]:
        """Note that the submissions up to this one are out of the log; return the futures of those that were not."""
        results = []
        while self._finished < ticket:
            if self._under_way:
                submission = self._under_way.popleft()
                self._under_way_bytes -= submission.cost
            else:  # it was waiting to be sent again
                submission = self._unsent.popleft()
            self._finished = submission.ticket
            results += submission.results
        return results

    def is_next(self, ticket: int) -> bool:
        """Return whether all earlier submissions have come out."""
        return ticket <= self._finished + 1

    def go_on(self, master: int, level: int, wall_ms: int) -> bool:
        """Send and propose; return whether something waits for room. All that the log has chosen must have come out."""
        for epoch, session, ticket, body in self._heard:
            if epoch == self._progress.epoch:  # also before this master serves: the sender would not send it again
                self._take(session, ticket, body)
        self._heard.clear()
        if master != self._master:
            self._master = master
            self._again()
        if not master:
            return False
        self._send()
        if master != self._me:
            return bool(self._unsent)
        while self._queue and self._stamp(wall_ms):
            session, ticket, body = self._queue[0]
            time, count = origin_fields(session, ticket)
            epoch = self._progress.epoch
            if not self._member.propose(value_encode(self._cell_id, time, epoch, count, OPERATIONS, body, level)):
                break
            self._queue.popleft()
            self.told = self._member.chosen()
            self._ends_with_timestamp = False
        return bool(self._queue)

    def close(self) -> None:
        """End the futures of all submissions."""
        for result in self.finish(self._tickets):
            result.abandon()

    def _stamp(self, wall_ms: int) -> bool:
        # Proposes a timestamp if one is due, and returns whether values may follow. They wait for the first one of an
        # epoch: a disk learns only from a later write that an entry is chosen, and a start counts only chosen ones.
        # Two timestamps never follow each other: with slow disks they could keep a waiting value out of the window.
        if not self._ends_with_timestamp and not 0 <= wall_ms - self._stamped_ms < TIMESTAMP_MS:
            if not self._member.propose(value_encode(self._cell_id, wall_ms, self._progress.opened, 0, NOOP, b"")):
                return False
            self._stamped_ms = wall_ms
            self._ends_with_timestamp = True
        return self.has_timestamp

    def _again(self) -> None:
        self._unsent.extendleft(reversed(self._under_way))
        self._under_way.clear()
        self._under_way_bytes = 0

    def _send(self) -> None:
        under_way = self._under_way
        while self._under_way_bytes < UNDER_WAY_BYTES_MAX and len(under_way) < BUNDLES_MAX:
            if not self._unsent:
                if (joined := self._intake.join()) is None:
                    return
                self._tickets += 1
                self._unsent.append(Submission(self._tickets, *joined))
            submission = self._unsent[0]
            ticket = submission.ticket | BUNDLE * submission.is_bundle
            if self._master == self._me:
                self._take(self._session, ticket, submission.body)
            elif not self._member.send(
                self._master, HEAD.pack(self._progress.epoch, self._session, ticket) + submission.body
            ):
                return
            under_way.append(self._unsent.popleft())
            self._under_way_bytes += submission.cost

    def _take(self, session: int, ticket: int, body: bytes) -> None:
        if ticket & ~BUNDLE > self._taken.get(session, 0):
            self._taken[session] = ticket & ~BUNDLE
            self._queue.append((session, ticket, body))
