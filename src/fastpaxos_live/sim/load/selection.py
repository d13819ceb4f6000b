"""The database of a simulated client's connection, which transactions may change.

A SELECT between MULTI and EXEC holds for the requests after EXEC if the transaction was executed, and only then. The
client sends some of these requests before it knows. They are checked in the database that the reply to EXEC shows: the
log does not explain their answers if the replica took them for another one. Without that reply, both are possible.
"""

from collections import deque
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field
from random import Random

from ..checks.requests import COMMANDS, COMPARED, DATABASES, Kind, Parts, Request, altered

DEPARTING = 0.5  # share of the transactions that choose their database themselves, after MULTI
ABORTED = 0.02  # probability that a transaction with a wrong command comes before a request


@dataclass(slots=True, eq=False)
class Departure:
    """A transaction that ends in another database than it began in."""

    exec: Request
    home: int  # the database in which it began
    after: list[Request] = field(default_factory=list)  # sent after it, for the database that its outcome decides


def _is_free(request: Request) -> bool:
    # May its database be known only later? Nothing that the client knows must depend on it.
    plain = request.once is None and request.parts is None and request.kind != Kind.SCAN
    return plain and COMMANDS[request.kind].weight > 0 and request.keys[0] not in COMPARED


class Selection:
    """The database of one client's next request. `departs`: transactions may change it."""

    def __init__(self, seed: int, client: int, departs: bool) -> None:
        self.random = Random(f"{seed} selection {client}")
        self.departs = departs
        self.database = 0  # if all transactions are executed
        self.undecided: Departure | None = None  # its outcome decides the database of the next request
        self.departures: deque[Departure] = deque()  # without an answer

    def end(self) -> None:
        """End the connection. The database of the requests that still depend on a transaction will never be known."""
        for departure in self.departures:
            for request in departure.after:
                request.home = departure.home
        self.database, self.undecided = 0, None
        self.departures.clear()

    def lead(self, request: Request, watches: bool) -> Iterator[Request]:
        """Yield the requests that must come directly before this one. `watches`: the client may watch keys."""
        if self.departs and not watches and self.random.random() < ABORTED:
            yield from self._aborted(request)
        if request.kind == Kind.EXEC and self.departs and self.random.random() < DEPARTING:
            yield from self._depart(request)
        elif request.database != self.database or self.undecided is not None and not _is_free(request):
            yield self._select(request, request.database)
        elif self.undecided is not None:
            self.undecided.after.append(request)
        if request.kind == Kind.EXEC:
            yield from request.queued()

    def _select(self, request: Request, database: int) -> Request:
        self.database, self.undecided = database, None
        return _plain(request, Kind.SELECT, database)

    def _depart(self, request: Request) -> Iterator[Request]:
        assert request.parts is not None
        if self.undecided is not None or self.database == request.database:
            yield self._select(request, self._other(request))
        tests, then, _ = request.parts
        request.parts = Parts(tests, (_plain(request, Kind.SELECT, request.database), *then))
        self.undecided = Departure(request, self.database)
        self.departures.append(self.undecided)
        self.database = request.database

    def _aborted(self, request: Request) -> Iterator[Request]:
        # This transaction changes nothing, whatever the database is.
        select = _plain(request, Kind.SELECT, self._other(request))
        yield _plain(request, Kind.MULTI)
        yield altered(select, kind=Kind.QUEUED, values=tuple(select.words()))
        yield _plain(request, Kind.WRONG)
        yield _plain(request, Kind.ABORTED)

    def _other(self, request: Request) -> int:
        return self.random.choice([database for database in sorted(set(DATABASES)) if database != request.database])

    def learn(self, request: Request, reply: object) -> None:
        """Take the reply to a request, if its outcome is known."""
        if not self.departures or self.departures[0].exec is not request:
            return
        departure = self.departures.popleft()
        is_last = self.undecided is departure
        if is_last:
            self.undecided = None
        if isinstance(reply, list):
            return
        for later in departure.after:
            later.database = departure.home
        if is_last:
            self.database = departure.home


def possible(history: Iterable[Request]) -> Iterator[Request]:
    """Yield the requests in the order in which they were sent, which binds. Some come twice, once for each database."""
    for request in history:
        yield request
        if request.home is not None:
            yield altered(request, database=request.home, home=None)


def _plain(request: Request, kind: Kind, database: int = 0) -> Request:
    # Returns a request of the same client at the same moment.
    return altered(
        request, kind=kind, keys=(), values=(), number=database, database=database, parts=None, known=None, once=None)
