"""The session of a simulated client (FPL.SESSION): numbered writes, repeated until they are answered.

After a time-out, an error or the end of a connection, the client sends the same requests with the same numbers, mostly
to another replica, while the first copies may still be under way. Now and then it also repeats a request that was
answered. What a reply shows by itself is checked at once; the model (`sim/checks/model.py`) knows which are right.
"""

from random import Random

from ..cell.plan import REPEATED_MAX
from ..checks.invariants import Violation
from ..checks.requests import (
    COMPARED,
    FOREVER,
    LATER_REQUEST,
    NO_SESSION,
    Kind,
    Numbered,
    Request,
    altered,
    is_counter,
)

AGAIN = 0.1  # probability that an answered request is repeated before the next one
CLOSED = 0.01  # probability that a session ends before a request

# Their replies are short, so that the session keeps them. So are numbers, and the values that only SET writes.
SHORT = frozenset((
    Kind.SET, Kind.SET_NX, Kind.SET_XX, Kind.SET_PX, Kind.PSETEX, Kind.SETNX, Kind.MSET, Kind.MSETNX, Kind.APPEND,
    Kind.DEL, Kind.DELIFEQ, Kind.PEXPIRE, Kind.PERSIST, Kind.MOVE, Kind.INCR_TEXT, Kind.VERSION, Kind.EPOCH,
))  # fmt: skip
NUMBERS = frozenset((Kind.INCR, Kind.INCRBY, Kind.INCRBYFLOAT, Kind.GET, Kind.MGET))


def _is_short(request: Request) -> bool:
    if request.kind == Kind.MULTIOP:
        assert request.parts is not None
        return all(map(_is_short, (*request.parts.then, *request.parts.otherwise)))
    if request.kind == Kind.TYPED:
        return bool(request.operation())  # a write takes only a few members
    there = all(is_counter(key) or key in COMPARED for key in request.keys)
    return request.kind in SHORT or request.kind in NUMBERS and there


class Sessions:
    """The sessions of one client, one after the other, for a `share` of its writes."""

    def __init__(self, seed: int, client: int, share: float, resp: int) -> None:
        self.random = Random(f"{seed} sessions {client}")
        self.share = share
        self.resp = resp
        self.id = b""  # of the current one
        self.number = 0  # of its last request
        self.opened_by: Request | None = None  # the request that opens the next one
        self.waiting: list[Request] = []  # not answered yet, in the order of their numbers
        self.answered: Request | None = None  # the last one with an answer
        self.replies: dict[int, object] = {}  # by number

    def unanswered(self, connection: int, now: int) -> list[Request]:
        """Return the requests that must be sent again on this connection."""
        late = [request for request in self.waiting if request.failed or request.connection != connection]
        self.waiting = [request for request in self.waiting if request not in late]
        return [self._again(request, connection, now) for request in late]

    def _again(self, request: Request, connection: int, now: int) -> Request:
        copy = altered(request, connection=connection, asked=now, answered=FOREVER, failed=False, reply=None)
        self.waiting = [*self.waiting, copy][-REPEATED_MAX:]
        return copy

    def instead_of(self, request: Request) -> Request:
        """Return the request as one of the session, or one that must come before, or the request itself."""
        if not request.operation() or not _is_short(request) or self.random.random() >= self.share:
            return request
        plain = altered(request, kind=Kind.OPEN, keys=(), values=(), number=0, parts=None)
        if not self.id:
            if self.opened_by is None or self.opened_by.failed or self.opened_by.connection != request.connection:
                self.opened_by = plain
                return plain
            return request
        if self.random.random() < CLOSED:
            gone, self.id = self.id, b""
            return altered(plain, kind=Kind.CLOSE, keys=(gone,))
        if self.answered is not None and self.random.random() < AGAIN:
            return self._again(self.answered, request.connection, request.asked)
        self.number += 1
        once = Numbered(self.id, self.number, self.resp, request.asked)
        numbered = altered(request, once=once)
        self.waiting = [*self.waiting, numbered][-REPEATED_MAX:]
        return numbered

    def has_answer(self, request: Request) -> bool:
        """Return whether another copy of this request was answered."""
        once = request.once
        return once is not None and once.session == self.id and once.number in self.replies

    def learn(self, request: Request) -> None:
        """Take an answer. Raises Violation if it differs from an earlier one to the same request."""
        if request is self.opened_by:
            assert isinstance(request.reply, bytes)
            self.id, self.number, self.opened_by = request.reply, 0, None
            self.waiting, self.answered, self.replies = [], None, {}
        if request.once is None or request.once.session != self.id:
            return
        self.waiting = [one for one in self.waiting if one is not request]
        number = request.once.number
        if request.reply == NO_SESSION:
            self.id = b""
        elif request.reply == LATER_REQUEST:
            if number == self.number:
                raise Violation(f"{request}: there is no later request")
        elif request.reply != self.replies.setdefault(number, request.reply):
            raise Violation(f"{request}: the first reply was {self.replies[number]!r:.200}")
        else:
            self.answered = request
