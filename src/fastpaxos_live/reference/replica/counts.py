"""Counters of clients' requests, for INFO.

A request counts at the replica that its client is connected to. Errors, hits and misses count at the replica that makes
the reply: for forwarded requests, that is the master. The commands of a transaction, a MultiOp or a session
count like others.
"""

from ...codec.refusals import limit_of
from ...spec import refusals
from ...spec.limits import NUMBER_BYTES
from ...spec.numbering import NUMBERS
from ..store.table import Shared

RATE_US = 1_000_000
ERRORS = (
    b"ERR MOVED TRYAGAIN CLUSTERDOWN UNKNOWN NOPROTO WRONGPASS EXECABORT BUSYKEY NOSESSION OOM NOAUTH NOPERM "
    b"WRONGTYPE NOGROUP BUSYGROUP UNBLOCKED NOSCRIPT NOTBUSY INVALIDOBJ OTHER"
).split()
NAMES = {number: name for name, number in NUMBERS.items()}


class Counts:
    """The counters since the start."""

    def __init__(self) -> None:
        self.requests = 0  # from this replica's clients
        self.calls: dict[str, int] = {}  # of these, by command, without those rejected
        self.rejected: dict[str, int] = {}  # not executed, for example for their arity or a lack of memory
        self.failed: dict[str, int] = {}  # calls with an error as their reply
        self.errors = dict.fromkeys(ERRORS, 0)
        self.refusals = [0] * (1 + len(refusals.LIMITS))  # by their numbers; the first one has all other errors
        self.reads = 0  # answered here
        self.expired = 0
        self.bytes_in = 0
        self.bytes_out = 0
        self.rate = 0  # requests per second, in the last whole period
        self.rate_at = 0  # when the current period began
        self.rate_from = 0  # the number of requests at `rate_at`

    def request(self, command: str, error: bool, rejected: bool) -> None:
        """Count a request; `command` is "" if it is unknown.

        `error`: the request is invalid. `rejected`: it is not executed, so as in Redis it does not count as a call.
        """
        self.requests += 1
        if rejected:
            _add(self.rejected, command)
            return
        _add(self.calls, command)
        if error:
            _add(self.failed, command)

    def parts(self, args: list[bytes]) -> None:
        """Count the commands of a valid MultiOp. So the first letter tells each word of its syntax."""
        at = 1
        while at < len(args) and args[at][:1] in b"Ii":
            at += {b"V": 5, b"E": 4}.get(args[at + 1][:1].upper(), 3)
        while at < len(args) and args[at][:1] in b"TtEe":
            self.request(args[at + 2].lower().decode(), False, False)
            at += 2 + int(args[at + 1])

    def refuse(self, command: str) -> None:
        """Count a request as rejected that was counted as a call."""
        self.calls[command] -= 1
        _add(self.rejected, command)

    def reply(self, reply: bytes) -> None:
        """Count an error by its code, the first word of the reply."""
        if reply[:1] == b"-":
            self._code(reply)
            self.refusals[limit_of(reply)] += 1

    def _code(self, error: bytes) -> None:
        code = error[1:].partition(b" ")[0]
        self.errors[code if code in self.errors else b"OTHER"] += 1

    def failure(self, place: int, error: bytes, parts: bytes) -> None:
        """Count an error in the reply to a MultiOp; `parts` has the numbers of a transaction's commands."""
        self._code(error)
        if named := parts[NUMBER_BYTES * place : NUMBER_BYTES * (place + 1)]:
            _add(self.failed, NAMES.get(int.from_bytes(named, "little"), ""))

    def result(self, reply: bytes, command: str, parts: bytes, shared: Shared) -> None:
        """Count the errors in the reply to an operation."""
        self.reply(reply)
        if reply[:1] == b"-":
            _add(self.failed, command)
        for place, error in shared.failures:
            self.failure(place, error, parts)
            self.refusals[limit_of(error)] += 1
        shared.failures.clear()

    def update_rate(self, now: int) -> None:
        """Update the rate; called once a turn."""
        if now - self.rate_at >= RATE_US:
            self.rate = (self.requests - self.rate_from) * RATE_US // (now - self.rate_at)
            self.rate_at = now
            self.rate_from = self.requests

    def report(self, shared: Shared) -> dict:
        """Return the counters as `interfaces.Counts` has them."""
        return {
            "requests": self.requests,
            "requests_per_s": self.rate,
            "calls": dict(self.calls),
            "rejected": dict(self.rejected),
            "failed": dict(self.failed),
            "errors": {code.decode(): count for code, count in self.errors.items() if count},
            "refusals": {name: self.refusals[at] for name, at in refusals.NUMBERS.items() if self.refusals[at]},
            "hits": shared.hits,
            "misses": shared.misses,
            "changes": shared.changes,
            "expired": self.expired,
            "expired_fields": shared.expired_fields,
            "evicted": shared.evicted,
            "bytes_in": self.bytes_in,
            "bytes_out": self.bytes_out,
        }


def _add(counts: dict[str, int], command: str) -> None:
    counts[command] = counts.get(command, 0) + 1
