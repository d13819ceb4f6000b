"""Cases for every command: the same requests to a cell and to a redis-server.

Each line of tests/data/commands/*.txt is a case: requests as one types them at redis-cli, with ` ; ` between them. All
their replies are compared. Each case begins without keys. A line that begins with `given` has requests that come before
each of the next cases.

A line may give several cases:

* `{a|b}`: one with each of the alternatives. Equal braces in a line always take the same one.
* `<NX> <EX 5>`: one with each order of these parts.

`{x*100}` is a text that is repeated, and `dump(x)` the payload of a value for RESTORE.
"""

import re
from collections.abc import Callable, Iterator
from itertools import permutations
from typing import NamedTuple

from tests.kit import ROOT
from tests.redis_server.comparison import END, Difference, differ, rules
from tests.redis_server.witness import AUTH_BUG, Line, Reader, Version, split

from fastpaxos_live.codec.rdb import pack
from fastpaxos_live.reference.commands import parse
from fastpaxos_live.testing import request

DATA = ROOT / "tests/data" / "commands"
CASES_EACH = 100  # in a connection
ALONE = (b"HELLO", b"QUIT", b"RESET")  # a case with one of these has its own connection
FAR_S = 10_000_000_000  # cases have deadlines that are much nearer, and some at fixed times far beyond

Requests = list[list[bytes]]

_CHOICE = re.compile(r"\{((?:[^{}|]|\{[^{}]*\})*\|(?:[^{}]|\{[^{}]*\})*)\}")
_PART = re.compile(r"<([^<>]*)>")
_REPEATED = re.compile(rb"\{([^{}]+)\*(\d+)\}", re.DOTALL)
_PAYLOAD = re.compile(rb"dump\((.*)\)", re.DOTALL)


class Case(NamedTuple):
    """Requests whose replies are compared."""

    place: str  # file and line
    text: str
    given: Requests
    asked: Requests


def expanded(line: str) -> Iterator[str]:
    """Yield the cases that a line gives."""
    if found := _CHOICE.search(line):
        for choice in found[1].split("|"):
            yield from expanded(line.replace(found[0], choice))
        return
    for order in permutations(_PART.findall(line)):
        parts = iter(order)
        yield _PART.sub(lambda _, parts=parts: next(parts), line)


def requests(line: str) -> Requests:
    """Return the requests of a case."""
    found: Requests = [[]]
    for word in parse.split(line.encode()):
        if word == b";":
            found.append([])
            continue
        word = _REPEATED.sub(lambda part: part[1] * int(part[2]), word)
        found[-1].append(_PAYLOAD.sub(lambda part: pack(part[1]), word))
    return found


def cases() -> Iterator[Case]:
    """Yield all cases of all files."""
    for path in sorted(DATA.glob("*.txt")):
        given: Requests = []
        for number, line in enumerate(path.read_text().splitlines(), 1):
            if line.startswith("given "):
                given = requests(line.removeprefix("given "))
            elif line and not line.startswith("#"):
                for text in expanded(line):
                    yield Case(f"{path.name}:{number}", text, given, requests(text))


Mode = Callable[[Case], Requests]
"""How a case is sent."""


def plain(case: Case) -> Requests:
    """Send the requests as they are."""
    return case.asked


def in_transaction(case: Case) -> Requests:
    """Send the requests between MULTI and EXEC."""
    return [[b"MULTI"], *case.asked, [b"EXEC"]]


MODES = [plain, in_transaction]
NOT_QUEUED = (b"HELLO", b"COMMAND")  # takes effect at once; has another arity. Both are in differences.md


def answers(case: Case, mode: Mode, replies: list[bytes]) -> list[tuple[list[bytes], bytes]]:
    """Return each request of the case with its reply; those in the reply to EXEC come last."""
    asked = mode(case)
    if mode is in_transaction and len(replies) == len(asked) and replies[-1][:1] == b"*":
        inner = split(replies[-1].partition(b"\r\n")[2])
        return [*zip(asked[:-1], replies[:-1], strict=True), *zip(case.asked, inner, strict=False)]
    return list(zip(asked, replies, strict=False))


class Talk(NamedTuple):
    """Cases on one connection."""

    cases: list[Case]
    before: Requests  # the first requests
    mode: Mode

    def data(self) -> bytes:
        """Return all requests; an ECHO marks the end."""
        whole = [*self.before, *(one for case in self.cases for one in self._all(case)), [b"ECHO", END]]
        return b"".join(request(*one) for one in whole)

    def _all(self, case: Case) -> Requests:
        return [[b"SELECT", b"0"], [b"FLUSHALL"], *case.given, *self.mode(case)]

    def replies(self, found: list[bytes]) -> Iterator[tuple[Case, list[bytes]]]:
        """Yield each case with the replies to its requests, without those to the requests before them."""
        at = len(self.before)
        for case in self.cases:
            end = at + len(self._all(case))
            yield case, found[end - len(self.mode(case)) : end]
            at = end


def talks(resp: int, mode: Mode, version: Version) -> list[Talk]:
    """Return all cases for that Redis, in connections."""
    not_queued = (*NOT_QUEUED, b"AUTH") if version >= AUTH_BUG else NOT_QUEUED
    found: list[Talk] = []
    begins = True
    for case in cases():
        alone = any(args[0].upper() in ALONE for args in case.asked)
        if mode is in_transaction and any(args[0].upper() in not_queued for args in case.asked):
            continue
        if begins or alone or len(found[-1].cases) == CASES_EACH:
            found.append(Talk([], [[b"HELLO", b"%d" % resp]], mode))
        found[-1].cases.append(case)
        begins = alone
    return found


class Failure(NamedTuple):
    """A case in which the replies are different."""

    case: Case
    difference: Difference

    def __str__(self) -> str:
        return f"{self.case.place}: {self.case.text[:200]}\n{self.difference}"


def failures(talk: Talk, here: list[bytes], there: list[bytes], follower: bool, version: Version) -> Iterator[Failure]:
    """Yield the differences that allowed.md does not list."""
    at = {"any", "follower" if follower else "master"}
    for (case, ours), (_, theirs) in zip(talk.replies(here), talk.replies(there), strict=True):
        pairs = zip(answers(case, talk.mode, ours), answers(case, talk.mode, theirs), strict=False)
        for (args, one), (_, other) in pairs:
            difference = differ(args, one, other, version) or time_difference(args, one, other)
            if difference is not None and not any(rule.fits(at, version, difference) for rule in rules()):
                yield Failure(case, difference)
        if len(ours) != len(theirs):
            yield Failure(case, Difference("all", f"{len(ours)} replies", f"{len(theirs)} replies"))


def time_difference(args: list[bytes], ours: bytes, theirs: bytes) -> Difference | None:
    """Return None unless these are times that differ by more than the time between two requests."""
    name = args[0].upper()
    if ours == theirs or name not in (b"TTL", b"PTTL", b"EXPIRETIME", b"PEXPIRETIME"):
        return None
    here, there = Reader(ours).next(), Reader(theirs).next()
    assert isinstance(here, Line) and isinstance(there, Line)
    unit = 1000 if name[:1] == b"P" else 1
    x, y = int(here.text[1:]), int(there.text[1:])
    far = max(x, y) > FAR_S * unit
    if name.endswith(b"TTL") and (far or abs(x - y) <= 2 * unit) or name.endswith(b"TIME") and not far:
        return None  # `differ` has compared the clocks
    return Difference(str(args), str(x), str(y))
