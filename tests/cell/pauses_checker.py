"""A history of transactions on lists, and the check that it is strictly serializable.

Each key is a list, to which a transaction appends its own number. So a read shows who has written the key, and in which
order. That gives the dependencies between transactions, as in Kingsbury and Alvaro's Elle:

* ww: it appended after the other one;
* wr: it read a list that ends with the other one's append;
* rw: it appended to a list that the other one read without that append;
* connection: it was sent after the other one, on the same connection;
* time: it was sent after the other one was answered.

The history is strictly serializable if they have no cycle. The check sorts the transactions once, and otherwise takes
linear time. It knows nothing of the log, unlike that of the simulator.
"""

import gzip
import json
import math
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import NamedTuple

WIDTH = 8  # bytes of an element: so the reply to APPEND gives its place
NO_PLACE = -1
SHOWN_MAX = 8  # transactions in the text of a cycle


class Outcome(StrEnum):
    """What the client has learned."""

    done = "done"
    refused = "refused"
    unknown = "unknown"


class Step(NamedTuple):
    """A read that found `length` elements, or an append to a list of that many; NO_PLACE if there was no reply."""

    is_append: bool
    key: int
    length: int


@dataclass(slots=True)
class Transaction:
    """One operation, however often it was sent. Only one that is done has an end: others may take effect later."""

    number: int
    how: str  # the kind of request, and where it went
    connection: int  # 0: several
    began: float
    ended: float = math.inf
    outcome: Outcome = Outcome.unknown
    steps: list[Step] = field(default_factory=list)

    def __str__(self) -> str:
        steps = (f"{'appends to' if is_append else 'reads'} {key} at {length}" for is_append, key, length in self.steps)
        times = f"{self.began:.4f} to {self.ended:.4f} s"
        return f"T{self.number} ({self.how}, {self.outcome}, {times}: {', '.join(steps)})"


Violation = tuple[str, str]  # its kind, and what shows it


def element(number: int) -> bytes:
    """Return what the transaction with that number appends."""
    return b"%07x," % number


@dataclass
class Record:
    """All transactions by number, and the longest value of each key. Each other read must be a prefix of that one."""

    transactions: list[Transaction] = field(default_factory=list)
    lists: dict[int, bytes] = field(default_factory=dict)
    forks: list[tuple[int, int, bytes]] = field(default_factory=list)  # reads that were not: transaction, key, value

    def begin(self, how: str, connection: int, now: float) -> Transaction:
        self.transactions.append(made := Transaction(len(self.transactions), how, connection, now))
        return made

    def read(self, transaction: Transaction, key: int, value: bytes) -> None:
        """Add a read to the steps of a transaction."""
        longest = self.lists.get(key, b"")
        if len(value) % WIDTH or not (longest.startswith(value) or value.startswith(longest)):
            self.forks.append((transaction.number, key, value))
            return
        if len(value) > len(longest):
            self.lists[key] = value
        transaction.steps.append(Step(False, key, len(value) // WIDTH))

    def save(self, path: Path) -> None:
        """Write compressed JSON lines: the lists and forks, and then each transaction."""
        with gzip.open(path, "wt", compresslevel=1) as file:
            lists = {key: value.decode("latin-1") for key, value in self.lists.items()}
            forks = [(number, key, value.decode("latin-1")) for number, key, value in self.forks]
            print(json.dumps({"lists": lists, "forks": forks}), file=file)
            for one in self.transactions:
                ended = None if one.ended == math.inf else one.ended
                row = one.number, one.how, one.connection, one.began, ended, one.outcome, one.steps
                print(json.dumps(row), file=file)

    @classmethod
    def load(cls, path: Path) -> Record:
        """Read what `save` wrote. Raise OSError, or ValueError for another file."""
        record = cls()
        try:
            with gzip.open(path, "rt") as file:
                head = json.loads(next(file))
                record.lists = {int(key): value.encode("latin-1") for key, value in head["lists"].items()}
                record.forks = [(number, key, value.encode("latin-1")) for number, key, value in head["forks"]]
                for _, how, connection, began, ended, outcome, steps in map(json.loads, file):
                    one = record.begin(how, connection, began)
                    one.ended, one.outcome = math.inf if ended is None else ended, Outcome(outcome)
                    one.steps = [Step(*step) for step in steps]
        except (EOFError, KeyError, StopIteration, TypeError) as error:
            raise ValueError(f"no complete history: {error!r}") from None
        return record


def check(record: Record) -> Iterator[Violation]:
    """Yield the violations of strict serializability."""
    for number, key, value in record.forks:
        text = f"{record.transactions[number]} read {key} as {value!r}, others as {record.lists.get(key, b'')!r}"
        yield "forked list", text
    graph = _Graph(record.transactions)
    for key, value in record.lists.items():
        yield from graph.add_list(key, value)
    yield from graph.add_transactions()
    yield from graph.cycles()


class _Graph:
    """The transactions that took effect. Their edges are not stored, but follow from the lists."""

    def __init__(self, transactions: list[Transaction]) -> None:
        self._all = transactions
        self._writers: dict[int, list[int]] = defaultdict(list)  # by key; NO_PLACE for an element that is no one's
        self._places: dict[int, dict[int, int]] = defaultdict(dict)  # by key and writer
        self._readers: dict[int, dict[int, list[int]]] = defaultdict(dict)  # by key and length
        self._previous = [NO_PLACE] * len(transactions)  # on its connection
        self._took_effect = bytearray(one.outcome is Outcome.done for one in transactions)

    def add_list(self, key: int, value: bytes) -> Iterator[Violation]:
        places = self._places[key]
        for place in range(len(value) // WIDTH):
            writer = self._writer_of(key, value[place * WIDTH : (place + 1) * WIDTH])
            if writer is None:
                yield "value that was never written", f"element {place} of {key}: {value!r}"
            elif writer.number in places:
                yield "written twice", f"{writer} is in {key} at {places[writer.number]} and {place}"
                writer = None
            else:
                if writer.outcome is Outcome.refused:
                    yield "refused write is visible", f"{writer} is in {key} at {place}"
                places[writer.number] = place
                self._took_effect[writer.number] = True
            self._writers[key].append(NO_PLACE if writer is None else writer.number)

    def _writer_of(self, key: int, found: bytes) -> Transaction | None:
        try:
            writer = self._all[int(found[:-1], 16)]
        except (ValueError, IndexError):
            return None
        appends = any(step.is_append and step.key == key for step in writer.steps)
        return writer if appends and found == element(writer.number) else None

    def add_transactions(self) -> Iterator[Violation]:
        last: dict[int, int] = {}  # by connection
        for one in self._all:
            if not self._took_effect[one.number]:
                continue
            if one.connection:
                self._previous[one.number] = last.get(one.connection, NO_PLACE)
                last[one.connection] = one.number
            appended = []
            for is_append, key, length in one.steps:
                place = self._places[key].get(one.number, NO_PLACE)
                if is_append:
                    appended.append(key)
                    is_taken = place != NO_PLACE or length < len(self._writers[key])
                    if length not in (NO_PLACE, place) and is_taken:
                        where = "not" if place == NO_PLACE else f"at {place}"
                        yield "lost write" if place == NO_PLACE else "wrong reply", f"{one} is {where} in {key}"
                else:
                    self._readers[key].setdefault(length, []).append(one.number)
                    if (0 <= place < length) != (key in appended):
                        yield "wrong reply", f"{one} reads {key} out of order with its own append"

    def _before(self, number: int) -> Iterator[tuple[str, int]]:
        """Yield the edges that lead to a transaction, except those of time. Some come from itself, or NO_PLACE."""
        for is_append, key, length in self._all[number].steps:
            writers = self._writers[key]
            if is_append:
                length = self._places[key].get(number, len(writers))  # what no read shows comes after all that they do
                for reader in self._readers[key].get(length, ()):
                    yield "rw", reader
            if 0 < length <= len(writers):
                yield "ww" if is_append else "wr", writers[length - 1]
        yield "connection", self._previous[number]

    def cycles(self) -> Iterator[Violation]:
        """Put the transactions in an order, and yield the cycles that prevent it.

        Next comes the one that was answered first, after all that it depends on. Whatever is left was answered later.
        So no edge of time is broken, unless one of those dependencies was sent after that answer.
        """
        new, on_path, placed = 0, 1, 2
        states = bytearray(len(self._all))
        for root in sorted((one for one in self._all if self._took_effect[one.number]), key=lambda one: one.ended):
            if states[root.number] != new:
                continue
            states[root.number] = on_path
            path = [(root.number, "", self._before(root.number))]  # each with its edge to the one before it
            while path:
                number, _, edges = path[-1]
                for edge, other in edges:
                    if other in (NO_PLACE, number) or states[other] == placed:
                        continue
                    if states[other] == on_path:
                        yield self._cycle(path, other, edge, is_closed=True)
                    elif self._all[other].began > root.ended:
                        yield self._cycle(path, other, edge, is_closed=False)
                    else:
                        states[other] = on_path
                        path.append((other, edge, self._before(other)))
                        break
                else:
                    states[path.pop()[0]] = placed

    def _cycle(self, path: list, first: int, edge: str, is_closed: bool) -> Violation:
        """Describe the cycle from `first` down the path: to itself if it `is_closed`, else to the root and by time."""
        cycle = [(first, edge)]
        for number, edge, _ in reversed(path):
            if is_closed and number == first:
                break
            cycle.append((number, edge or "time"))
        edges = [edge for _, edge in cycle]
        if "time" in edges or "connection" in edges:
            kind = "stale read" if "rw" in edges else "out of order"
        else:
            kind = "fractured read" if edges.count("rw") == 1 else "not serializable"
        text = " ".join(f"{self._all[number]} -{edge}->" for number, edge in cycle[:SHOWN_MAX])
        return kind, f"{text}{' ...' * (len(cycle) > SHOWN_MAX)} T{first}"
