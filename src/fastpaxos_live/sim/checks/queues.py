"""The judge of job queues, which knows only what their users see, and what is left in the end.

1. A job is delivered only if it was pushed, at most once, and is then no longer in its queue.
2. A job whose push was acknowledged is delivered or still there. Only a consumer that got -UNKNOWN or lost its
   connection may have taken one unseen.
3. In a healthy cell no consumer stays blocked while its queue has a job for it, and none takes a job after it has gone.

A consumer may be late by three leases. A null must come no earlier than its time-out, and no try of that request may
have taken a job.
"""

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from .history import Log
from .requests import FOREVER, TYPED_DATABASE, Kind, Request, typed

GROUP = b"workers"
TAKEN_MAX = 2  # jobs, by a request with COUNT


class Queue(NamedTuple):
    """A key, and the requests about it; `load/queues.py` fills in the words with a `$`."""

    key: bytes
    pushes: tuple[str, ...]
    takes: tuple[str, ...]
    rest: bytes  # commands that return the jobs that are left


QUEUES = {
    "list": Queue(
        b"ql", ("RPUSH $q $job", "LPUSH $q $job"),
        ("BLPOP $q $s", "BRPOP never $q $s", "BLMPOP $s 2 $q never LEFT COUNT 2", "BLMOVE $q taken LEFT RIGHT $s",
         "BRPOPLPUSH $q taken $s"),
        b"LRANGE ql 0 -1"),
    "zset": Queue(
        b"qz", ("ZADD $q $n $job",), ("BZPOPMIN $q $s", "BZPOPMAX never $q $s", "BZMPOP $s 1 $q MIN COUNT 2"),
        b"ZRANGE qz 0 -1"),
    "stream": Queue(
        b"qx", ("XADD $q * job $job",), ("XREADGROUP GROUP $group $me COUNT 2 BLOCK $ms STREAMS $q >",),
        b"XGROUP CREATE qx %b 0; XREADGROUP GROUP %b last STREAMS qx >" % (GROUP, GROUP)),
}  # fmt: skip


class Jobs:
    """The jobs of one phase of a run. Times are true times (us)."""

    def __init__(self, phase: int) -> None:
        """Begin without jobs. Those of a phase with another number are ignored."""
        self.queues: list[Queue] = []
        self.waits: list[tuple[Request, int, int]] = []  # it waited from one time to the other, in a healthy cell
        self.gone: list[tuple[Request, int]] = []  # by then a healthy cell had had the time to see its client leave
        self._prefix = b"job%d." % phase
        self._count = 0

    def new(self) -> bytes:
        """Return a job that differs from all others."""
        self._count += 1
        return b"%b%d" % (self._prefix, self._count)

    def check(self, history: list[Request], log: Log) -> str | None:
        """Return the first problem, or None."""
        if not self.queues:
            return None
        return self._conservation(history, log) or self._liveness(log)

    def _within(self, value: object) -> Iterator[bytes]:
        if isinstance(value, list | tuple):
            for item in value:
                yield from self._within(item)
        elif isinstance(value, bytes) and value.startswith(self._prefix):
            yield value

    def _conservation(self, history: list[Request], log: Log) -> str | None:
        keys = {queue.key for queue in self.queues}
        pushed, acknowledged, unseen = set(), set(), 0
        found = Counter(self._left(log))
        for request in _distinct([request for request in history if request.database == TYPED_DATABASE]):
            parts = request.parts.then if request.parts else (request,)
            jobs = set(self._within([part.values for part in parts]))
            pushed |= jobs
            if request.answered < FOREVER:
                acknowledged |= jobs
            if request.waits_ms() is not None and keys & set(request.keys):
                found.update(self._within(request.reply))
                unseen += (TAKEN_MAX if b"COUNT" in request.values else 1) * (request.answered == FOREVER)
        if twice := [job for job, count in found.items() if count > 1]:
            return f"{twice[0]!r} was delivered twice, or is still in its queue after its delivery"
        if invented := sorted(found.keys() - pushed):
            return f"{invented[0]!r} was in a queue, though its push was refused"
        lost = sorted(acknowledged - found.keys())
        if len(lost) > unseen and not any(request.kind == Kind.FLUSHALL and not request.failed for request in history):
            return f"{len(lost)} jobs are lost, among them {lost[:3]}, and consumers may have taken {unseen} unseen"
        return None

    def _left(self, log: Log) -> Iterator[bytes]:
        view = log.view(log.model.entries)
        for queue in self.queues:
            for command in queue.rest.split(b";"):
                request = typed(Request(Kind.TYPED, (), database=TYPED_DATABASE), command.split())
                yield from self._within(view.run(request.encoded())[0])

    def _liveness(self, log: Log) -> str | None:
        for request, since, until in self.waits:
            if all(_replies(log, request, log.last_place(since), log.last_place(until))):
                return f"{request} is blocked from {since / 1e6:.6f} to {until / 1e6:.6f}, though its key has a job"
        for request, since in self.gone:
            places, _ = log.writes.get(request.operation(), ((), ()))
            if places and places[-1] > log.last_place(since):
                return f"{request} took a job after {since / 1e6:.6f}, when its client had long gone"
        return None


def _distinct(history: list[Request]) -> list[Request]:
    # Returns the requests that may have been executed. Of the copies in a session that is one, if possible answered.
    distinct: dict[object, Request] = {}
    for request in history:
        name = request.once or request
        if not request.failed and not request.is_refused(request.reply):
            if name not in distinct or request.answered < FOREVER:
                distinct[name] = request
    return [*distinct.values()]


def _replies(log: Log, request: Request, place: int, last: int) -> Iterator[object]:
    # Yields the reply that a request would get at once, in each state of its keys from one place to the other.
    while place <= last:
        seen = {key: log.seen(key, place) for key in request.places()}
        yield log.view({key: entry for key, (entry, _) in seen.items()}).run(request.encoded())[0]
        place = min(change for _, change in seen.values())
