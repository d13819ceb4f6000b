"""The clients' requests: each command, its spelling, its form in the log, and its answer."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, fields
from enum import IntEnum, auto
from operator import attrgetter
from typing import Final, NamedTuple

from ...codec import ops
from ...reference.commands.dispatch import encode
from ...reference.commands.request import REPLY
from ...spec import operations
from . import lua

DATABASES: Final = (0, 0, 0, 1, 7, 8)  # as often as each one here
SHUFFLED: Final = (7, 8)  # databases that clients also clear and swap, and between which they move keys
TYPED_DATABASE: Final = 3  # has all collections, and only their clients use it
PROXIED_DATABASE: Final = 9  # its clients are behind a proxy, and know each of their replies
ACCOUNTS: Final = (b"a0", b"a1", b"a2")  # hold numbers that only transfers change: their sum is always 0
COMPARED: Final = (b"rv0", b"rv1")  # only written by a client that knows the value: no such change may be lost
FOREVER: Final = 1 << 62
OK: Final = "OK"  # the only simple string; all other text is bytes
NOT_A_NUMBER: Final = b"ERR value is not an integer or out of range"
WRONG_ARITY: Final = b"ERR wrong number of arguments for 'get' command"
NO_SESSION: Final = b"NOSESSION nothing was done: this session has expired, was closed, or never began"
LATER_REQUEST: Final = b"ERR nothing was done: this session has had a later request"
OF_CELL: Final = (  # the beginnings of errors that say nothing of the data
    b"TRYAGAIN ", b"CLUSTERDOWN ", b"MOVED ", b"UNKNOWN ", b"OOM ", b"ERR disk ", b"ERR nothing was done")


class Kind(IntEnum):
    """Commands of the simulated clients, reads first."""

    GET = auto()
    MGET = auto()
    EXISTS = auto()
    STRLEN = auto()
    PTTL = auto()
    SELECT = auto()  # says nothing of data, also as a part of a transaction
    SCAN = auto()
    VERSION = auto()
    EPOCH = auto()
    IF_ABSENT = auto()  # tests of a MultiOp
    IF_PRESENT = auto()
    IF_VALUE = auto()
    IF_VERSION = auto()
    IF_EPOCH = auto()
    IF_UNCHANGED = auto()  # of a transaction: since WATCH
    WATCH = auto()
    MULTI = auto()
    QUEUED = auto()  # one of the commands between MULTI and EXEC
    WRONG = auto()  # a command there that can't be executed
    ABORTED = auto()  # the EXEC after it
    SET = auto()
    SET_NX = auto()
    SET_XX = auto()
    SET_PX = auto()
    PSETEX = auto()
    SETNX = auto()
    GETSET = auto()
    MSET = auto()
    MSETNX = auto()
    APPEND = auto()
    SETRANGE = auto()
    INCR = auto()
    INCRBY = auto()
    INCRBYFLOAT = auto()
    DEL = auto()
    GETDEL = auto()
    DELIFEQ = auto()
    GETEX = auto()
    PEXPIRE = auto()
    PERSIST = auto()
    MOVE = auto()
    FLUSHDB = auto()
    SWAPDB = auto()
    INCR_TEXT = auto()  # always fails
    MULTIOP = auto()  # may be a read
    EXEC = auto()  # has the commands since MULTI as its parts
    FLUSHALL = auto()
    OPEN = auto()  # a session
    CLOSE = auto()
    TYPED = auto()  # any command on collections, a read or a write: see `typed`


class Command(NamedTuple):
    """A row of the table COMMANDS.

    In `words`, bytes are sent as they are; k is the key, v the value, n the number, kk all keys, vv all values, kv all
    pairs, and parts those of a MultiOp. Commands without weight are sent on special occasions. Only commands with an
    opcode can be parts.
    """

    words: list[str | bytes]
    weight: int  # how often it is sent
    fits: Callable[[Request, object], bool]  # may this be the answer, whatever is stored?
    opcode: int = 0
    flags: int = 0
    names: frozenset[str] = frozenset()  # the words that are not bytes

    def has(self, *words: str) -> bool:
        """Return whether one of these is among its words."""
        return not self.names.isdisjoint(words)


def _row(
    words: str, weight: int, fits: Callable[[Request, object], bool], opcode: int = 0, flags: int = 0
) -> Command:
    said = [word if word.islower() else word.encode() for word in words.split()]
    return Command(said, weight, fits, opcode, flags, frozenset(filter(str.islower, words.split())))


# --- possible answers
def begin_value(key: bytes) -> bytes:
    """Return the beginning of all values of a key, which exposes a value that is shown for another key."""
    return key + b"="


def is_counter(key: bytes) -> bool:
    """Return whether a key holds a number, as INCR makes it."""
    return key.startswith((b"c", b"a"))


def _value(key: bytes, reply: object) -> bool:
    if reply is None:
        return True
    if not isinstance(reply, bytes):
        return False
    return reply.lstrip(b"-").isdigit() if is_counter(key) else reply.startswith(begin_value(key))


def _one_value(request: Request, reply: object) -> bool:
    return _value(request.keys[0], reply)


def _all_values(request: Request, reply: object) -> bool:
    return isinstance(reply, list) and len(reply) == len(request.keys) and all(map(_value, request.keys, reply))


def _ok(_: Request, reply: object) -> bool:
    return reply == OK


def _ok_or_none(_: Request, reply: object) -> bool:
    return reply is None or reply == OK


def _up_to_all_keys(request: Request, reply: object) -> bool:
    return isinstance(reply, int) and 0 <= reply <= len(request.keys)


def _yes_or_no(_: Request, reply: object) -> bool:
    return isinstance(reply, int) and 0 <= reply <= 1


def _length_with_it(request: Request, reply: object) -> bool:
    return isinstance(reply, int) and reply >= len(request.values[0])


def _session(_: Request, reply: object) -> bool:
    return isinstance(reply, bytes) and reply.replace(b"-", b"").isdigit()


def _number(_: Request, reply: object) -> bool:
    return isinstance(reply, int)


def _cursor_and_keys(_: Request, reply: object) -> bool:
    if not isinstance(reply, list) or len(reply) != 2 or not isinstance(reply[1], list):
        return False
    keys = all(isinstance(key, bytes) and key[:1] in (b"r", b"c", b"a") for key in reply[1])
    return isinstance(reply[0], bytes) and reply[0].isdigit() and keys


def _not_a_number(_: Request, reply: object) -> bool:
    return reply == NOT_A_NUMBER


def _results_and_replies(request: Request, reply: object) -> bool:
    if not isinstance(reply, list) or len(reply) != 2 or not all(isinstance(some, list) for some in reply):
        return False
    parts = request.executed(reply[0])
    answers = reply[0] + reply[1]
    return len(answers) == len(parts) and not any(map(Request.misfit, parts, answers))


def _not_of_cell(_: Request, reply: object) -> bool:
    return not isinstance(reply, bytes) or not reply.startswith(OF_CELL)


def _queued(_: Request, reply: object) -> bool:
    return reply == "QUEUED"


def _wrong_arity(_: Request, reply: object) -> bool:
    return reply == WRONG_ARITY


def _aborted(_: Request, reply: object) -> bool:
    return isinstance(reply, bytes) and reply.startswith(b"EXECABORT ")


def _null_or_replies(request: Request, reply: object) -> bool:
    # It is null only if a watched key has changed.
    assert request.parts is not None
    if reply is None:
        return len(request.parts.tests) > 0
    then = request.parts.then
    return isinstance(reply, list) and len(reply) == len(then) and not any(map(Request.misfit, then, reply))


# Reading a member of an enumeration takes four times as long as looking one up in a set.
_SPECIAL = frozenset((Kind.TYPED, Kind.EXEC, Kind.SELECT, Kind.INCRBYFLOAT, Kind.IF_EPOCH))  # in their encoding
_BY_ONE = frozenset((Kind.INCR, Kind.PTTL))
_OF_EPOCH = Kind.EPOCH, Kind.IF_EPOCH
_VERSION_IS = operations.TEST_VERSION | operations.TEST_EQUAL
_VERSION_ABOVE = operations.TEST_VERSION | operations.TEST_GREATER
_EPOCH_IS = operations.TEST_EPOCH | operations.TEST_EQUAL
COMMANDS: Final = {
    Kind.GET: _row("GET k", 28, _one_value, operations.OP_GET),
    Kind.MGET: _row("MGET kk", 5, _all_values, operations.OP_MGET),
    Kind.EXISTS: _row("EXISTS kk", 1, _up_to_all_keys, operations.OP_EXISTS),
    Kind.STRLEN: _row("STRLEN k", 1, _number, operations.OP_STRLEN),
    Kind.PTTL: _row("PTTL k", 2, _number, operations.OP_TTL),
    Kind.SELECT: _row("SELECT n", 0, _ok, operations.OP_LITERAL),
    Kind.SCAN: _row("SCAN n COUNT 3", 5, _cursor_and_keys),
    Kind.VERSION: _row("FPL.VERSION k", 0, _number, operations.OP_VERSION),
    Kind.EPOCH: _row("FPL.EPOCH", 0, _number, operations.OP_EPOCH),
    Kind.IF_ABSENT: _row("ABSENT k", 0, _yes_or_no, operations.OP_TEST, _VERSION_IS),
    Kind.IF_PRESENT: _row("PRESENT k", 0, _yes_or_no, operations.OP_TEST, _VERSION_ABOVE),
    Kind.IF_VALUE: _row("VALUE k = v", 0, _yes_or_no, operations.OP_TEST, operations.TEST_EQUAL),
    Kind.IF_VERSION: _row("VERSION k = n", 0, _yes_or_no, operations.OP_TEST, _VERSION_IS),
    Kind.IF_EPOCH: _row("EPOCH = n", 0, _yes_or_no, operations.OP_TEST, _EPOCH_IS),
    Kind.WATCH: _row("WATCH k", 0, _ok),
    Kind.MULTI: _row("MULTI", 0, _ok),
    Kind.QUEUED: _row("vv", 0, _queued),
    Kind.WRONG: _row("GET", 0, _wrong_arity),
    Kind.ABORTED: _row("EXEC", 0, _aborted),
    Kind.SET: _row("SET k v", 20, _ok, operations.OP_SET),
    Kind.SET_NX: _row("SET k v NX", 3, _ok_or_none, operations.OP_SET, operations.FLAG_NX),
    Kind.SET_XX: _row("SET k v XX", 2, _ok_or_none, operations.OP_SET, operations.FLAG_XX),
    Kind.SET_PX: _row("SET k v PX n", 3, _ok, operations.OP_SET, operations.FLAG_RELATIVE),
    Kind.PSETEX: _row("PSETEX k n v", 2, _ok, operations.OP_SET, operations.FLAG_RELATIVE),
    Kind.SETNX: _row("SETNX k v", 2, _yes_or_no, operations.OP_SETNX),
    Kind.GETSET: _row("GETSET k v", 3, _one_value, operations.OP_SET, operations.FLAG_GET),
    Kind.MSET: _row("MSET kv", 6, _ok, operations.OP_MSET),
    Kind.MSETNX: _row("MSETNX kv", 2, _yes_or_no, operations.OP_MSETNX),
    Kind.APPEND: _row("APPEND k v", 5, _length_with_it, operations.OP_APPEND),
    Kind.SETRANGE: _row("SETRANGE k n v", 0, _length_with_it, operations.OP_SETRANGE),
    Kind.INCR: _row("INCR k", 4, _number, operations.OP_INCRBY),
    Kind.INCRBY: _row("INCRBY k n", 8, _number, operations.OP_INCRBY),
    Kind.INCRBYFLOAT: _row("INCRBYFLOAT k n", 3, _one_value, operations.OP_INCRBYFLOAT),
    Kind.DEL: _row("DEL kk", 4, _up_to_all_keys, operations.OP_DEL),
    Kind.GETDEL: _row("GETDEL k", 3, _one_value, operations.OP_GETDEL),
    Kind.DELIFEQ: _row("DELIFEQ k v", 2, _yes_or_no, operations.OP_DELIFEQ),
    Kind.GETEX: _row("GETEX k PX n", 1, _one_value, operations.OP_GETEX, operations.FLAG_RELATIVE),
    Kind.PEXPIRE: _row("PEXPIRE k n", 2, _yes_or_no, operations.OP_EXPIRE, operations.FLAG_RELATIVE),
    Kind.PERSIST: _row("PERSIST k", 1, _yes_or_no, operations.OP_PERSIST),
    Kind.MOVE: _row("MOVE k n", 0, _yes_or_no, operations.OP_MOVE, operations.FLAG_NX),
    Kind.FLUSHDB: _row("FLUSHDB", 0, _ok, operations.OP_FLUSH),
    Kind.SWAPDB: _row("SWAPDB 7 n", 0, _ok, operations.OP_SWAPDB, flags=7),
    Kind.INCR_TEXT: _row("INCRBY k n", 0, _not_a_number, operations.OP_INCRBY),
    Kind.MULTIOP: _row("FPL.MULTIOP parts", 0, _results_and_replies, operations.OP_MULTIOP),
    Kind.EXEC: _row("EXEC", 0, _null_or_replies, operations.OP_MULTIOP),
    Kind.FLUSHALL: _row("FLUSHALL", 0, _ok, operations.OP_FLUSH, operations.FLUSH_ALL),
    Kind.OPEN: _row("FPL.SESSION OPEN", 0, _session, operations.OP_SESSION_OPEN),
    Kind.CLOSE: _row("FPL.SESSION CLOSE k", 0, _yes_or_no, operations.OP_SESSION_CLOSE),
    Kind.TYPED: _row("vv", 0, _not_of_cell),
}


def place_of(database: int, key: bytes) -> bytes:
    """Return the name of a key among those of all databases."""
    return b"%d/%b" % (database, key) if database else key


def database_of(place: bytes) -> int:
    """Return the database of a key with that name."""
    return int(place.rpartition(b"/")[0] or b"0")


EPOCH_PLACE: Final = place_of(-1, b"epoch")  # the epoch is kept as if it were the version of such a key


class Parts(NamedTuple):
    """The lists of a MultiOp (PML 5.6): requests that are never sent alone."""

    tests: tuple[Request, ...]
    then: tuple[Request, ...]
    otherwise: tuple[Request, ...] = ()


def without_tests(operation: bytes) -> bytes:
    """Return an operation as its client knows it: the master adds a test to a transaction for each watched key."""
    if ops.op_code(operation, 0) != operations.OP_MULTIOP:
        return without_timeout(operation)
    _, flags, arg, _ = ops.op_decode(operation, 0)
    if not flags & operations.MULTIOP_PLAIN:
        return operation
    return ops.op_multiop([], [*ops.op_parts(operation)][ops.op_counts(arg)[0] :], [], flags)


def without_timeout(operation: bytes) -> bytes:
    """Return a blocking operation without its `arg`, in which the log has the kind of a try, and any other as it is."""
    at = ops.op_inner(operation, 0) if ops.op_code(operation, 0) == operations.OP_SESSION else 0
    if ops.op_code(operation, at) not in operations.BLOCKS:
        return operation
    return operation[: at + 8] + bytes(8) + operation[at + 16 :]


def typed(request: Request, words: Sequence[bytes]) -> Request:
    """Give a request of Kind.TYPED its words, which the reference core encodes."""
    kind, request.code = encode(list(words), 2, FOREVER, request.database)
    assert kind < REPLY, (words, request.code)
    request.keys, request.values = tuple([key for key, _ in ops.op_decode(request.code, 0).items]), tuple(words)
    return request


def record_of(session: bytes, number: int, flags: int) -> bytes:
    """Return the operation by which the checks know a script in a session."""
    reply = ops.op_encode(operations.OP_REPLY, 0, 0, [(b"", b"")])
    return ops.op_encode(operations.OP_SESSION, flags, number, [(session, reply)])


class Numbered(NamedTuple):
    """The place of a write in a session: it is executed once, however often it is sent."""

    session: bytes
    number: int
    resp: int  # version of RESP of the reply
    asked: int = 0  # when it was sent first


Answer = tuple["Request", object]
"""A request and its reply."""


@dataclass(slots=True, eq=False)
class Request:
    """One request, as its client saw it. Times are in microseconds."""

    kind: Kind
    keys: tuple[bytes, ...]
    values: tuple[bytes, ...] = ()  # one for each key, or none
    number: int = 0  # milliseconds to live, an increment, an offset, another database, or a cursor
    client: int = 0
    connection: int = 0  # no other one of the run has this number
    asked: int = 0
    answered: int = FOREVER  # FOREVER: the outcome is unknown
    failed: bool = False  # definitely not applied
    reply: object = None  # bytes, int, None, OK, or a list of those
    database: int = 0
    home: int | None = None  # perhaps it was for this database instead: that will never be known
    parts: Parts | None = None
    known: bytes | None = None  # for IF_VERSION: the value that the key had in this version
    once: Numbered | None = None
    place: int = field(default=0, repr=False)  # for the checks: the place in the log that explains it,
    shown: int = field(default=0, repr=False)  # and the time (ms) from which its remaining time counts, or 0
    script: bytes = b""  # EVAL or EVALSHA: a MultiOp, or every other part of a transaction, is sent in Lua (`lua.py`)
    code: bytes = field(default=b"", repr=False)  # for TYPED: its operation

    def waits_ms(self) -> int | None:
        """Return the time-out of a blocking command, 0 for none; None for any other command."""
        if self.kind != Kind.TYPED or ops.op_code(self.code, 0) not in operations.BLOCKS:
            return None
        _, flags, arg, _ = ops.op_decode(self.code, 0)
        return arg if flags & operations.FLAG_BLOCKS else None

    def has_timed_out(self) -> bool:
        """Return whether it is a blocking command that has waited in vain."""
        return self.reply is None and self.answered < FOREVER and self.waits_ms() is not None

    def places(self) -> list[bytes]:
        """Return the names of its keys among those of all databases."""
        return [place_of(self.database, key) for key in self.keys]

    def has(self, kind: Kind) -> bool:
        """Return whether it is of this kind, or has such a part."""
        return self.kind == kind or any(part.kind == kind for parts in self.parts or () for part in parts)

    def shown_places(self) -> list[bytes]:
        """Return the same for the keys that its answer shows: for a SCAN, those that it lists."""
        if self.parts is not None:
            some = [place for parts in self.parts for part in parts for place in part.shown_places()]
            return list(dict.fromkeys(some))
        if self.kind in _OF_EPOCH:
            return [EPOCH_PLACE]
        if self.kind == Kind.SCAN and isinstance(self.reply, list):
            return [place_of(self.database, key) for key in self.reply[1]]
        return self.places()

    def executed(self, results: list) -> tuple[Request, ...]:
        """Return the parts of a MultiOp that are executed if its tests have these results, with the tests."""
        assert self.parts is not None
        return self.parts.tests + (self.parts.then if all(results) else self.parts.otherwise)

    def answers(self) -> list[Answer]:
        """Return the requests that were executed, each with its reply: of a MultiOp its parts, else itself."""
        if self.is_refused(self.reply):
            return []
        if self.parts is None:
            return [(self, self.reply)]
        if self.kind == Kind.EXEC and self.reply is None:
            return []
        assert isinstance(self.reply, list)
        results, replies = ([1] * len(self.parts.tests), self.reply) if self.kind == Kind.EXEC else self.reply
        return list(zip(self.executed(results), results + replies, strict=True))

    def is_refused(self, reply: object) -> bool:
        """Return whether it is in the log, but had no effect: its session did not execute it."""
        return self.once is not None and reply in (NO_SESSION, LATER_REQUEST)

    def balance(self) -> int:
        """Return the sum of the accounts, if the answer shows all of them at one moment: it must be 0."""
        if self.parts is None and self.keys != ACCOUNTS:
            return 0
        return sum(
            int(value or 0) for part, reply in self.answers()
            if part.keys == ACCOUNTS and isinstance(reply, list) for value in reply
        )  # fmt: skip

    def shown_epochs(self) -> list[int]:
        """Return the epochs in which it was executed, as the answer says."""
        if self.parts is None and self.kind not in _OF_EPOCH:
            return []
        return [
            reply if part.kind == Kind.EPOCH else part.number for part, reply in self.answers()
            if isinstance(reply, int) and (part.kind == Kind.EPOCH or part.kind == Kind.IF_EPOCH and reply)
        ]  # fmt: skip

    def _routine(self, writes: bool) -> tuple[bytes, bytes]:
        # The master runs a source at once while that has only read. So half of the clients have a new one for their
        # reads twice a second, and write with the one before.
        if self.client % 2:
            return b"EVAL", b"%b --%d" % (lua.MULTIOP, self.asked // 500_000 - writes)
        return self.script, lua.MULTIOP if self.script == b"EVAL" else lua.MULTIOP_SHA

    def words(self) -> list[bytes]:
        """Return the request as it is sent."""
        words = [b"FPL.SESSION", self.once.session, b"%d" % self.once.number] if self.once is not None else []
        if self.script and self.kind == Kind.MULTIOP:
            mark = self._mark()
            command, source = self._routine(writes=bool(mark))
            return [*words, command + (b"" if mark else b"_RO"), source, b"0", mark, *self._words_of_parts()]
        for word in COMMANDS[self.kind].words:
            if isinstance(word, bytes):
                words.append(word)
            elif word == "k":
                words.append(self.keys[0])
            elif word == "v":
                words.append(self.values[0])
            elif word == "n":
                words.append(b"%d" % self.number)
            elif word == "kk":
                words += self.keys
            elif word == "vv":
                words += self.values
            elif word == "parts":
                words += self._words_of_parts()
            else:
                words += [part for pair in zip(self.keys, self.values, strict=True) for part in pair]
        return words

    def _mark(self) -> bytes:
        return lua.MARK + self.encoded() if self.operation() else b""

    def _words_of_parts(self) -> list[bytes]:
        assert self.parts is not None
        words = [word for test in self.parts.tests for word in (b"IF", *test.words())]
        for name, commands in ((b"THEN", self.parts.then), (b"ELSE", self.parts.otherwise)):
            for command in commands:
                said = command.words()
                words += [name, b"%d" % len(said), *said]
        return words

    def operation(self) -> bytes:
        """Return a write as it must be in the log, or nothing for a read. A time-out only shows that a key is empty."""
        if self.kind != Kind.TYPED and COMMANDS[self.kind].opcode not in operations.WRITES:
            return b""
        operation = without_timeout(self.encoded())
        if ops.is_read(ops.op_code(operation, 0)) or self.once is None and self.has_timed_out():
            return b""
        if self.once is None:
            return operation
        flags = operations.SESSION_RESP3 if self.once.resp == 3 else 0
        if self.script:
            return record_of(self.once.session, self.once.number, flags)
        return ops.op_encode(
            operations.OP_SESSION, flags, self.once.number, [(self.once.session, operation)], self.database)

    def encoded(self) -> bytes:
        """Return the request as an operation (docs/internals/formats.md)."""
        row = COMMANDS[self.kind]
        if self.parts is None and self.kind not in _SPECIAL:
            return self._encoded_with(row, self.keys)
        if self.kind == Kind.TYPED:
            return self.code
        if self.kind == Kind.EXEC:
            assert self.parts is not None
            return ops.op_multiop([], [part.encoded() for part in self.parts.then], [], operations.MULTIOP_PLAIN)
        if self.parts is not None:
            tests, then, otherwise = ([part.encoded() for part in parts] for parts in self.parts)
            return ops.op_place(ops.op_multiop(tests, then, otherwise), self.database)
        if self.kind == Kind.SELECT:  # the replica has executed it, and only its reply is left
            return ops.op_encode(row.opcode, 0, 0, [(b"", b"+OK\r\n")])
        if self.kind == Kind.INCRBYFLOAT:
            return ops.op_encode(row.opcode, row.flags, 0, [(self.keys[0], b"%d" % self.number)], self.database)
        return self._encoded_with(row, (b"",))  # IF_EPOCH

    def _encoded_with(self, row: Command, keys: tuple[bytes, ...]) -> bytes:
        values = self.values or (b"",) * len(keys)
        # The words of an APPEND don't contain the largest size of a value: that is a setting of the replicas.
        # PTTL counts in units of 1 ms.
        arg = self.number if "n" in row.names or row.opcode == operations.OP_APPEND else int(self.kind in _BY_ONE)
        return ops.op_encode(row.opcode, row.flags, arg, list(zip(keys, values, strict=True)), self.database)

    def queued(self) -> list[Request]:
        """Return the requests that must come directly before an EXEC."""
        assert self.parts is not None
        begin, said = altered(self, kind=Kind.MULTI, parts=None), [part.words() for part in self.parts.then]
        first = int(self.parts.then[0].kind == Kind.SELECT)
        for at in range(first, len(said), 2) if self.script else ():
            said[at] = [b"EVAL", lua.COMMAND, b"0", self._mark() if at == first else b"", *said[at]]
        return [begin, *(altered(begin, kind=Kind.QUEUED, values=tuple(words)) for words in said)]

    def misfit(self, reply: object) -> bool:
        """Return whether this can't be the answer, whatever is stored: then it belongs to another request."""
        return not COMMANDS[self.kind].fits(self, reply) and not self.is_refused(reply)

    def __str__(self) -> str:
        """Describe the request for an explanation."""
        text = b" ".join(word[:40] for word in altered(self, script=b"").words()[:60]) + b" in Lua" * bool(self.script)
        end = "" if self.answered == FOREVER else f", answered {self.answered / 1e6:.6f} {self.reply!r:.200}"
        where = f" in database {self.database}" if self.database else ""
        return f"{text.decode('latin-1')!r}{where} of client {self.client}, asked {self.asked / 1e6:.6f}{end}"


_POSITIONS = {one.name: at for at, one in enumerate(fields(Request))}
_FIELDS = attrgetter(*_POSITIONS)


def altered(request: Request, **changes: object) -> Request:
    """Return what `dataclasses.replace` does, in a fraction of the time."""
    values = [*_FIELDS(request)]
    for name, value in changes.items():
        values[_POSITIONS[name]] = value
    return Request(*values)
