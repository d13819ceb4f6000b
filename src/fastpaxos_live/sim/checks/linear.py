"""A search for a linearizable order of the answers, key by key, after Wing & Gong and Lowe, with a memo.

This is a second opinion next to `history.py`: it knows nothing of the log, but takes long if many outcomes are unknown.

A history is linearizable if and only if the history of each object is, so each is searched alone. An object is a key,
or all accounts of a database (`ACCOUNTS`): transfers and reads of several accounts must have one order. The parts of a
MultiOp for one object are one operation. Those for different objects count as several at the same time, as MSET, MSETNX
and MGET do. That demands less than they promise, and never more; `history.py` checks that they are one operation.

The search keeps a set of completed operations and the state that they lead to. An operation may come next if no other
missing one had been answered before it was sent. An operation of unknown outcome was never answered, and need not come
at all. The order of requests on one connection binds, too. A key with a time to live may vanish at any moment from its
deadline on, but need not; the clocks may be wrong by a stated amount.

A request of a session is one operation, however often it was sent.
"""

from bisect import bisect_right
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from heapq import heappop, heappush
from typing import Any

from ...spec.limits import SHOWN_AHEAD_MS
from .requests import ACCOUNTS, FOREVER, OK, SHUFFLED, Answer, Kind, Request, database_of, place_of

AHEAD_US = SHOWN_AHEAD_MS * 1000
GUESS_COST = 3  # a guess ranks a place as low as this many operations fewer
STATES_MAX = 20_000  # for one key; then the search gives up


READS = frozenset((Kind.GET, Kind.STRLEN, Kind.EXISTS, Kind.PTTL))
TESTS = frozenset((Kind.IF_ABSENT, Kind.IF_PRESENT, Kind.IF_VALUE, Kind.IF_VERSION, Kind.IF_UNCHANGED))
SAYS_NOTHING = frozenset((
    Kind.VERSION, Kind.EPOCH, Kind.IF_EPOCH, Kind.INCR_TEXT, Kind.WATCH, Kind.OPEN, Kind.CLOSE, Kind.SETRANGE,
))  # about a value; no other command uses the keys of SETRANGE
# Neither the effect nor the answer depends on the state before. So an operation of unknown outcome just before one of
# these might as well not have happened.
BLIND = frozenset((Kind.SET, Kind.SET_PX, Kind.FLUSHALL))
BLIND_UNKNOWN = BLIND | {Kind.DEL, Kind.GETDEL, Kind.GETSET}
ADDING = frozenset((Kind.INCRBY, Kind.INCRBYFLOAT))
# The effect on one key of a command with several keys, or with another spelling.
ON_ONE_KEY = {Kind.MGET: Kind.GET, Kind.MSET: Kind.SET, Kind.MSETNX: Kind.SETNX, Kind.PSETEX: Kind.SET_PX,
              Kind.INCR: Kind.INCRBY}


class GaveUp(Exception):
    """The search took too long: it is unknown whether the history is linearizable."""


@dataclass(slots=True, eq=False)
class Operation:
    """One operation on one key or on all accounts, as a client saw it. Times are in microseconds."""

    kind: Kind
    key: bytes
    asked: int
    value: bytes = b""  # written or appended
    number: int = 0  # microseconds to live, or an increment
    client: int = 0
    before: Operation | None = None  # the previous one on this key by the same connection
    answered: int = FOREVER  # FOREVER: the outcome is unknown
    failed: bool = False  # definitely not applied
    result: object = None  # the answer: bytes, int, None or OK
    ways: tuple[tuple[Operation, ...], ...] = ()  # for a MultiOp: the parts of each outcome that is possible
    index: int = field(default=-1, repr=False)  # place among its key's operations

    def is_idle(self) -> bool:
        """Return whether it changes nothing in any state if it changes nothing in one where its result fits."""
        return self.kind not in (Kind.MULTIOP, Kind.FLUSHALL) or all(part.kind in READS for part in self.single())

    def single(self) -> Iterator[Operation]:
        """Yield itself, or all parts of a MultiOp."""
        if self.kind == Kind.MULTIOP:
            for parts in self.ways:
                yield from parts
        else:
            yield self


# The state of a key: None when it is absent, else its value and the earliest time at which it may vanish. That of all
# accounts has the state of each in place of the value.
State = tuple[Any, int] | None


def after(state: State, op: Operation, error_us: int, latest: int) -> Iterator[State]:
    """Yield the states that `op` with its result may lead to from `state`: none if the result does not fit.

    The operation takes place at `latest` (us) at the latest.
    """
    yield from _step(state, op, error_us)
    if state is not None and state[1] < FOREVER and latest >= state[1]:
        yield from _step(None, op, error_us)


def _step(state: State, op: Operation, error_us: int) -> Iterator[State]:
    if op.kind == Kind.MULTIOP:
        for parts in op.ways:
            yield from _together(state, op.key, parts, error_us)
        return
    if op.kind == Kind.PTTL:
        if op.answered == FOREVER or _may_be_left(state, op, error_us):
            yield state
        return
    fits, new = _effect(state, op, error_us)
    if op.answered == FOREVER or op.result == fits:
        yield new


def _together(state: State, name: bytes, parts: tuple[Operation, ...], error_us: int) -> Iterator[State]:
    # Yields the state after all parts, if their results fit. Nothing expires between them.
    joint = is_joint(name)
    states = dict(state[0]) if joint and state else {name: state}
    for part in parts:
        after_it = [*_step(states.get(part.key), part, error_us)]
        if not after_it:
            return
        states[part.key] = after_it[0]
    there = tuple(sorted((key, one) for key, one in states.items() if one is not None))
    yield ((there, FOREVER) if there else None) if joint else states[name]


def _may_be_left(state: State, op: Operation, error_us: int) -> bool:
    if not isinstance(op.result, int) or op.result < 0:
        return op.result == (-2 if state is None else -1) and (state is None or state[1] == FOREVER)
    return state is not None and state[1] < FOREVER and op.answered + op.result * 1000 + error_us + AHEAD_US >= state[1]


def _effect(state: State, op: Operation, error_us: int) -> tuple[object, State]:
    # Returns the answer and the new state.
    kind = op.kind
    value, expires = (None, FOREVER) if state is None else state
    if kind == Kind.GET:
        return value, state
    if kind == Kind.STRLEN:
        return len(value or b""), state
    if kind == Kind.EXISTS:
        return int(state is not None), state
    if kind == Kind.FLUSHALL:
        return OK, None
    if kind == Kind.SET:
        return OK, (op.value, FOREVER)
    if kind == Kind.SET_PX:
        return OK, (op.value, op.asked + op.number - error_us)
    if kind == Kind.GETSET:
        return value, (op.value, FOREVER)
    if kind == Kind.SET_NX:
        return (OK, (op.value, FOREVER)) if state is None else (None, state)
    if kind == Kind.SETNX:
        return (1, (op.value, FOREVER)) if state is None else (0, state)
    if kind in ADDING:
        number = int(value or 0) + op.number
        text = b"%d" % number
        return number if kind == Kind.INCRBY else text, (text, expires)
    if kind == Kind.DELIFEQ:
        return (1, None) if value == op.value else (0, state)
    if kind == Kind.APPEND:
        text = (value or b"") + op.value
        return len(text), (text, expires)
    return _effect_on_a_key(value, expires, op, error_us)


def _effect_on_a_key(value: bytes | None, expires: int, op: Operation, error_us: int) -> tuple[object, State]:
    # For operations that do nothing without the key.
    kind = op.kind
    if value is None:
        return (0 if kind in (Kind.DEL, Kind.PEXPIRE, Kind.PERSIST) else None), None
    if kind == Kind.SET_XX:
        return OK, (op.value, FOREVER)
    if kind == Kind.DEL:
        return 1, None
    if kind == Kind.GETDEL:
        return value, None
    if kind == Kind.PERSIST:
        return int(expires < FOREVER), (value, FOREVER)
    return (1 if kind == Kind.PEXPIRE else value), (value, op.asked + op.number - error_us)  # or GETEX


class Search:
    """The search for an order that explains the answers about one key."""

    def __init__(self, operations: list[Operation], error_us: int) -> None:
        ops = sorted((op for op in operations if not op.failed), key=lambda op: op.asked)
        self.known = [op for op in ops if op.answered < FOREVER]
        self.unknown = [
            op for op in ops if op.answered == FOREVER and any(part.kind not in READS for part in op.single())]
        for some in (self.known, self.unknown):
            for index, op in enumerate(some):
                op.index = index
        self.error_us = error_us
        self.observations = Observations(ops, self.known)
        self.tried: dict[tuple[int, State, bool], list[int]] = {}
        self.states = 0
        self.heap: list[tuple[int, int, int, Place]] = []
        self.order = 0
        self.best = Place(0, 0, 0, None, False)

    def run(self) -> str | None:
        """Return None if there is such an order, else the answer that could not be explained."""
        everything = (1 << len(self.known)) - 1
        if not everything:
            return None
        self._push(self.best, 0)
        while self.heap:
            _, _, guess, place = heappop(self.heap)
            if guess:
                for move in self._guesses(place):
                    if self._is_new(move):
                        self._push(move, 0)
                continue
            moves, is_safe = self._moves(place)
            if not is_safe:
                self._push(place, 1)
            for move in moves:
                if move.done == everything:
                    return None
                if self._is_new(move):
                    self._push(move, 0)
            if self.states > STATES_MAX:
                raise GaveUp(f"gave up after {self.states} states: {self._explain()}")
        return self._explain()

    def _push(self, place: Place, guess: int) -> None:
        # The best place goes first: the one with many operations done and few guesses. Among equals, the newest.
        self.order -= 1
        cost = GUESS_COST * (place.used.bit_count() + guess) - place.done.bit_count()
        heappush(self.heap, (cost, self.order, guess, place))

    def _is_new(self, place: Place) -> bool:
        # The same result with fewer operations of unknown outcome is at least as good.
        used = self.tried.setdefault((place.done, place.state, place.guessed), [])
        if any(before & ~place.used == 0 for before in used):
            return False
        used.append(place.used)
        self.states += 1
        if place.done.bit_count() > self.best.done.bit_count():
            self.best = place
        return True

    def _candidates(self, place: Place) -> tuple[list[Operation], int]:
        # Returns the answered operations that may come next, the one answered first in front, and the time until which
        # others may have been sent.
        found = []
        limit = FOREVER
        done = place.done
        for op in self.known[place.lowest :]:
            if op.asked > limit:
                break
            if not done >> op.index & 1:
                limit = min(limit, op.answered)
                found.append(op)
        found = [op for op in found if _in_order(op, done) and not (place.guessed and op.kind in BLIND)]
        found.sort(key=lambda op: op.answered)
        return found, limit

    def _moves(self, place: Place) -> tuple[list[Place], bool]:
        # Returns the places after the answered operations that may come next, the last operation first, and whether
        # nothing is lost by doing one of them at once: then it is the only one.
        moves = []
        for op in self._candidates(place)[0]:
            for new in after(place.state, op, self.error_us, op.answered):
                move = place.answered(op, new)
                if new == place.state and op.is_idle():
                    return [move], True
                if not self.observations.exclude(op, place.state, new, move.done):
                    moves.append(move)
        moves.reverse()
        return moves, False

    def _guesses(self, place: Place) -> list[Place]:
        # An operation of unknown outcome may have happened here. Those whose effect the next answer may show come last,
        # which means that they are tried first.
        candidates, limit = self._candidates(place)
        showing: list[Place] = []
        hidden: list[Place] = []
        for op in self.unknown:
            if op.asked > limit:
                break
            if place.used >> op.index & 1 or place.guessed and op.kind in BLIND_UNKNOWN:
                continue
            for new in after(place.state, op, self.error_us, op.answered):
                if new == place.state or self.observations.exclude(op, place.state, new, place.done):
                    continue
                shows = any(
                    next(after(new, seen, self.error_us, seen.answered), self) is not self
                    for seen in candidates if seen.kind not in BLIND
                )
                (showing if shows else hidden).append(place.guess(op, new))
        return hidden + showing

    def _explain(self) -> str:
        done, state = self.best.done, self.best.state
        missing = [op for op in self.known if not done >> op.index & 1]
        op = min(missing, key=lambda op: op.answered)
        what = "nothing" if state is None else repr(state[0][-80:])
        return (
            f"key {op.key!r}: not linearizable: {done.bit_count()} operations explained, then it holds {what}, but "
            f"{op.kind.name} {op.value[:40]!r} by client {op.client}, asked {op.asked / 1e6:.6f}, answered "
            f"{op.answered / 1e6:.6f}, gave {op.result!r:.200}"
        )


class Observations:
    """Conclusions from the values in the answers: an order that makes an answer impossible is not followed any further.

    They hold only if no value is written twice or begins with another. Then no value comes back, and a value in an
    answer shows which operation wrote it, and which ones appended to it.
    """

    def __init__(self, ops: list[Operation], known: list[Operation]) -> None:
        parts = [part for op in ops for part in op.single()]
        self.written = sorted(part.value for part in parts if part.value and part.kind != Kind.DELIFEQ)
        self.tells = not any(part.kind in ADDING for part in parts) and not any(
            b.startswith(a) for a, b in zip(self.written, self.written[1:], strict=False)
        )
        self.roots: dict[bytes, bytes] = {}
        self.exactly: dict[bytes, int] = {}  # value -> the answers that show it
        self.beginning: dict[bytes, int] = {}  # first part -> the answers that show a value beginning with it
        self.appended_to: dict[bytes, bytes] = {}  # part -> the value before it was appended
        for op in known if self.tells else ():
            for part in op.single():
                if isinstance(part.result, bytes):
                    self._see(part.result, 1 << op.index)

    def _part(self, value: bytes, at: int = 0) -> bytes:
        # Returns the only written value at that offset.
        place = bisect_right(self.written, value[at:] if at else value)
        return self.written[place - 1] if place else b""

    def _root(self, value: bytes) -> bytes:
        if value not in self.roots:
            self.roots[value] = self._part(value)
        return self.roots[value]

    def _see(self, value: bytes, answer: int) -> None:
        root = self._root(value)
        self.beginning[root] = self.beginning.get(root, 0) | answer
        if value in self.exactly:
            self.exactly[value] |= answer
            return
        self.exactly[value] = answer
        at = 0
        while at < len(value):
            part = self._part(value, at)
            if not part or not value.startswith(part, at):
                return  # no operation wrote this
            self.appended_to[part] = value[:at]
            at += len(part)

    def exclude(self, op: Operation, old: State, new: State, done: int) -> bool:
        """Return whether `op` can't have led from `old` to `new`, with the answers `done` and all others to come."""
        if not self.tells:
            return False
        if op.kind == Kind.APPEND and new is not None:
            before = self.appended_to.get(op.value)
            if before is not None and before + op.value != new[0]:
                return True
        if old is None or new is not None and new[0] == old[0]:
            return False
        if new is not None and self._root(new[0]) == self._root(old[0]):
            return bool(self.exactly.get(old[0], 0) & ~done)
        return bool(self.beginning.get(self._root(old[0]), 0) & ~done)


@dataclass(frozen=True, slots=True)
class Place:
    """A position of the search: the operations done, and the state after them."""

    lowest: int  # no answered operation before that index is missing
    done: int  # bit set of answered operations
    used: int  # bit set of operations of unknown outcome
    state: State
    guessed: bool  # the last one was of unknown outcome

    def answered(self, op: Operation, state: State) -> Place:
        """Return the place after an answered operation."""
        done = self.done | 1 << op.index
        lowest = self.lowest
        while done >> lowest & 1:
            lowest += 1
        return Place(lowest, done, self.used, state, False)

    def guess(self, op: Operation, state: State) -> Place:
        """Return the place after an operation of unknown outcome."""
        return Place(self.lowest, self.done, self.used | 1 << op.index, state, True)


def _in_order(op: Operation, done: int) -> bool:
    before = op.before
    while before is not None and (before.failed or before.answered == FOREVER):
        before = before.before
    return before is None or bool(done >> before.index & 1)


def check_key(operations: list[Operation], error_us: int = 0) -> str | None:
    """Return None if these operations on one key are linearizable, else the answer that could not be explained.

    An expiry may come early by `error_us`. Raises GaveUp.
    """
    return Search(operations, error_us).run()


def operations_of(history: list[Request]) -> list[Operation]:
    """Split the requests into operations on one object each, without those that may concern all keys of a database."""
    operations = []
    last: dict[tuple[int, bytes], Operation] = {}
    done = [
        (request, _split(request)) for request in _each_once(history)
        if request.database not in SHUFFLED or request.kind == Kind.FLUSHALL
    ]  # fmt: skip
    names = dict.fromkeys(op.key for _, some in done for op in some)
    for request, some in done:
        for op in some if request.kind != Kind.FLUSHALL else [_removal(request, name) for name in names]:
            op.before = last.get((request.connection, op.key))
            last[request.connection, op.key] = op
            operations.append(op)
    return operations


def _each_once(history: list[Request]) -> Iterator[Request]:
    # Yields the requests, but those of sessions once: from the first time that one was sent to its first answer.
    sent: dict[tuple[bytes, int], list[Request]] = {}
    for request in history:
        if request.once is not None and not request.failed and not request.is_refused(request.reply):
            sent.setdefault(request.once[:2], []).append(request)
    for request in history:
        if request.once is None:
            yield request
        elif (same := sent.get(request.once[:2])) and same[0] is request:
            first = min(same, key=lambda one: one.answered)
            yield replace(request, answered=first.answered, reply=first.reply)


def _removal(request: Request, name: bytes) -> Operation:
    return Operation(
        request.kind, name, request.asked, client=request.client, answered=request.answered, failed=request.failed,
        result=request.reply)


def is_joint(name: bytes) -> bool:
    """Return whether this object is all accounts of a database."""
    return name.endswith(b"accounts")


def _object_of(place: bytes) -> bytes:
    return place_of(database_of(place), b"accounts") if place.endswith(ACCOUNTS) else place


def _split(request: Request) -> list[Operation]:
    if request.parts is None and request.keys[:1] != ACCOUNTS[:1]:
        return _on_keys(request, request.reply, request)
    ways = [[op for part, reply in way for op in _on_keys(part, reply, request)] for way in _ways(request)]
    return [
        Operation(
            Kind.MULTIOP, name, request.asked, client=request.client, answered=request.answered, failed=request.failed,
            ways=tuple([tuple([op for op in way if _object_of(op.key) == name]) for way in ways]))
        for name in dict.fromkeys(_object_of(op.key) for way in ways for op in way)
    ]  # fmt: skip


def _ways(request: Request) -> list[list[Answer]]:
    # Returns what may have been executed, with the replies.
    if request.answered < FOREVER or request.parts is None:
        return [request.answers()]
    tests, then, otherwise = request.parts
    passed: list[Answer] = [*((test, 1) for test in tests), *((part, None) for part in then)]
    return [passed, [(part, None) for part in otherwise]] if tests else [passed]


def _on_keys(part: Request, reply: object, whole: Request) -> list[Operation]:
    # Returns the operations on each key, without those whose reply says nothing about a single one.
    kind = part.kind
    if kind in TESTS:
        return _of_test(part, reply, whole)
    if kind == Kind.EXISTS and len(part.keys) > 1 or kind == Kind.MSETNX and reply == 0 or kind in SAYS_NOTHING:
        return []
    number = 1 if kind == Kind.INCR else part.number if kind in ADDING else part.number * 1000
    return [
        Operation(
            ON_ONE_KEY.get(kind, kind), place, whole.asked, part.values[index] if part.values else b"", number,
            whole.client, None, whole.answered, whole.failed, reply[index] if isinstance(reply, list) else reply)
        for index, place in enumerate(part.places())
        if kind != Kind.DEL or not index  # the second key only distinguishes requests, and is never set
    ]  # fmt: skip


def _of_test(test: Request, passed: object, whole: Request) -> list[Operation]:
    # A test is a read: of the value if that is known, else of whether the key exists.
    kind, result = Kind.EXISTS, passed
    if test.kind == Kind.IF_ABSENT:
        result = int(not passed)
    elif test.kind != Kind.IF_PRESENT:
        if not passed:
            return []
        kind, result = Kind.GET, test.values[0] if test.kind == Kind.IF_VALUE else test.known
    # Its result is known even if the outcome is not: it is that for which the parts after it are executed.
    return [Operation(kind, test.places()[0], whole.asked, client=whole.client, answered=whole.asked, result=result)]


def check_history(history: list[Request], error_us: int = 0) -> str | None:
    """Return None if the history is linearizable, else the problem of the first object that is not.

    Raises GaveUp if the search of one took too long and the others are linearizable.
    """
    keys: dict[bytes, list[Operation]] = {}
    for op in operations_of(history):
        keys.setdefault(op.key, []).append(op)
    gave_up = None
    for key in sorted(keys):
        try:
            problem = check_key(keys[key], error_us)
        except GaveUp as reason:
            gave_up = reason
        else:
            if problem:
                return problem
    if gave_up is not None:
        raise gave_up
    return None
