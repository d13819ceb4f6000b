"""Transactions: FPL.MULTIOP (PML 5.6) and its tests, versions and epochs. MULTI and EXEC become a MultiOp, too.

The syntax is `[IF test]... [THEN count command...]... [ELSE count command...]...`, where `count` is the number of
words of the command that follows, its name included. A last `NEEDS 1 MULTI` or `NEEDS 1 EXEC` executes nothing: the
check of rights takes it for one more command.

With PIPELINED at the end, no command runs behind one that a limit refuses. That depends on the reads, which all
replicas run only in a session; any other such write runs on the copies.
"""

from ...codec.integer import INTEGER_MAX, parse_integer
from ...codec.ops import (
    Operation,
    is_read,
    op_code,
    op_counts,
    op_database,
    op_decode,
    op_encode,
    op_multiop,
    op_places,
    op_size,
)
from ...codec.refusals import limit_of
from ...codec.reply import array, integer, null_array
from ...spec import operations as spec
from ...spec.errors import ERR_AFFORDED, ERR_HANDLED, ERR_INSIDE, ERR_PARTS, ERR_REPLY, ERR_STOPPED, ERR_SYNTAX
from ...spec.limits import DATABASES_MAX
from ..store.created import created_hash
from ..store.databases import Databases
from ..store.table import Failure
from .call import Call, mistake
from .request import (
    DISCARD,
    EXEC,
    MULTI,
    READ,
    REPLY,
    UNWATCH,
    WATCH,
    WRITE,
    Encoded,
    Refused,
    Request,
    on_keys,
    option_of,
)
from .sizes import parts_bytes_max

_RELATIONS = {
    b"=": spec.TEST_EQUAL, b"!=": spec.TEST_LESS | spec.TEST_GREATER, b"<": spec.TEST_LESS,
    b"<=": spec.TEST_LESS | spec.TEST_EQUAL, b">": spec.TEST_GREATER, b">=": spec.TEST_GREATER | spec.TEST_EQUAL,
}  # fmt: skip
_NEEDS = [b"NEEDS", b"1", b"MULTI"], [b"NEEDS", b"1", b"EXEC"]
_TEST_WORDS = {b"ABSENT": 2, b"PRESENT": 2, b"VALUE": 4, b"VERSION": 4, b"EPOCH": 3}


# --- encoding
def encode_multiop(request: Request) -> Encoded:
    args, at, room = request.args, 1, parts_bytes_max(request.value_bytes_max)
    lists: dict[bytes, list[bytes]] = {b"IF": [], b"THEN": [], b"ELSE": []}
    for word, parts in lists.items():
        while at < len(args) and option_of(args[at]) == word:
            part, at = (_test if word == b"IF" else _command)(request, at + 1)
            parts.append(part)
            room -= len(part)
            if sum(map(len, lists.values())) > spec.PARTS_MAX or room < 0:
                raise Refused(ERR_PARTS)
    while [*map(option_of, args[at : at + 1]), *map(bytes.upper, args[at + 1 : at + 3])] in _NEEDS:
        at += 3
    is_pipelined = at + 1 == len(args) and option_of(args[at]) == b"PIPELINED"
    if at + is_pipelined < len(args):
        raise Refused(ERR_SYNTAX)
    data = op_multiop(lists[b"IF"], lists[b"THEN"], lists[b"ELSE"], spec.MULTIOP_PIPELINED * is_pipelined)
    return Encoded(READ if is_read(op_code(data, 0)) else WRITE, data)


def _command(request: Request, at: int) -> tuple[bytes, int]:
    """Return the operation of the command whose word count is at `at`, and the index of the word after it."""
    args = request.args
    count = parse_integer(args[at]) if at < len(args) else None
    if count is None or not 0 < count < len(args) - at:
        raise Refused(ERR_SYNTAX)
    if args[at + 1].upper() in (b"FPL.MULTIOP", b"FPL.SESSION"):
        raise Refused(ERR_INSIDE)
    end = at + 1 + count
    kind, data = request.nested(args[at + 1 : end])
    if kind > REPLY:
        raise Refused(ERR_INSIDE)
    if kind == REPLY:
        if data.startswith(b"-"):
            raise Refused(data)
        return op_encode(spec.OP_LITERAL, 0, 0, [(b"", data)]), end
    if op_code(data, 0) == spec.OP_MISTAKE:  # the command fails, whatever the data is
        raise Refused(mistake(op_decode(data, 0).arg))
    return data, end


def _test(request: Request, at: int) -> tuple[bytes, int]:
    """Return the same for the test at `at`."""
    args, database = request.args, request.database
    subject = option_of(args[at]) if at < len(args) else b""
    end = at + _TEST_WORDS.get(subject, len(args))
    if end > len(args):
        raise Refused(ERR_SYNTAX)
    key = b"" if subject == b"EPOCH" else args[at + 1]
    if subject in (b"ABSENT", b"PRESENT"):
        flags = spec.TEST_VERSION | (spec.TEST_EQUAL if subject == b"ABSENT" else spec.TEST_GREATER)
        return op_encode(spec.OP_TEST, flags, 0, [(key, b"")], database), end
    relation = _RELATIONS.get(args[end - 2])
    if relation is None:
        raise Refused(ERR_SYNTAX)
    if subject == b"VALUE":
        return op_encode(spec.OP_TEST, relation, 0, [(key, args[end - 1])], database), end
    flags = spec.TEST_EPOCH if subject == b"EPOCH" else spec.TEST_VERSION
    return op_encode(spec.OP_TEST, flags | relation, request.integer(end - 1), [(key, b"")], database), end


# --- requests about transactions, which replica/transaction.py executes
def encode_multi(request: Request) -> Encoded:
    return Encoded(MULTI)


def encode_exec(request: Request) -> Encoded:
    return Encoded(EXEC)


def encode_discard(request: Request) -> Encoded:
    return Encoded(DISCARD)


def encode_unwatch(request: Request) -> Encoded:
    return Encoded(UNWATCH)


def encode_watch(request: Request) -> Encoded:
    return Encoded(WATCH, on_keys(spec.OP_EXISTS, 0, 0, request.args[1:]).data)


# --- execution
def run_multiop(call: Call) -> bytes:
    """Execute a MultiOp (PML 5.6): all of its tests, then the operations for their outcome.

    Nothing else runs meanwhile, so it does nothing if that would handle too many bytes of values. All replicas agree.
    """
    call.all.shared.failures.clear()
    call.all.afforded = [0, 0]
    data = call.items[0][1]
    parts = [data[at : at + op_size(data, at)] for at in op_places(data, 0)]
    tests, count, _ = op_counts(call.arg)
    if call.engine.handled_bytes(call.all, parts[:tests]) > spec.HANDLED_BYTES_MAX:
        return ERR_HANDLED
    results = [call.nested(test, call.resp, call.asked) for test in parts[:tests]]
    passed = all(result == integer(1) for result in results)
    chosen = parts[tests : tests + count] if passed else parts[tests + count :]
    plain = call.flags & spec.MULTIOP_PLAIN
    if plain and not passed:
        return null_array(call.resp)
    if call.engine.handled_bytes(call.all, chosen) > spec.HANDLED_BYTES_MAX:
        return ERR_HANDLED
    replies: list[bytes] = []
    replied, is_stopped = 0, False
    for number, part in enumerate(chosen):
        replies.append(ERR_STOPPED if is_stopped else _part(call, part, replied))
        replied += len(replies[-1])
        if call.asked and replies[-1].startswith(b"-"):
            call.all.shared.failures.append(Failure(number, replies[-1]))
            is_stopped |= call.flags & spec.MULTIOP_PIPELINED > 0 and limit_of(replies[-1]) > 0
    return array(replies) if plain else array([array(results), array(replies)])


def _part(call: Call, part: bytes, replied: int) -> bytes:
    # Executes an operation of a MultiOp, after replies of `replied` bytes. Reads run only where a client waits.
    if is_read(op_code(part, 0)) and not call.asked and op_code(part, 0) not in spec.PUBLISHES:
        return b""
    if op_code(part, 0) in spec.ON_ALL_KEYS and replied > spec.HANDLED_BYTES_MAX:  # there are very long keys
        return ERR_REPLY
    if op_code(part, 0) in spec.VISITS and is_read(op_code(part, 0)) and replied > 4 * spec.HANDLED_BYTES_MAX:
        return ERR_REPLY  # its bound was too low
    if op_code(part, 0) in spec.VISITS and call.all.afforded[is_read(op_code(part, 0))] > spec.AFFORDED_MAX:
        return ERR_AFFORDED
    return call.nested(part, call.resp, call.asked)


def run_version(call: Call) -> bytes:
    call.find()
    return integer(call.store.version(call.items[0][0]))


def run_epoch(call: Call) -> bytes:
    return integer(call.all.shared.epoch)


# --- tests
def check_test(op: Operation) -> bool:
    return op.flags <= spec.TEST_FLAGS


def run_test(call: Call) -> bytes:
    key, wanted = call.items[0]
    if call.flags & spec.TEST_EPOCH:
        order = _order(call.all.shared.epoch, call.arg)
    elif call.flags & spec.TEST_VERSION:
        order = _order(_tested_version(call, key), call.arg)
    elif call.flags & spec.TEST_UNCHANGED:
        return integer(_is_unchanged(call, key))
    else:
        value = call.store.string(key)
        if value is None:
            return integer(0)
        order = (value > wanted) - (value < wanted)
    return integer(call.flags >> (order + 1) & 1)  # as TEST_LESS, TEST_EQUAL and TEST_GREATER are


def _tested_version(call: Call, key: bytes) -> int:
    # A hash has changed once a field is hidden, but gets its next version only when that is removed.
    return INTEGER_MAX if 0 < call.store.first_field(key) <= call.all.shared.time_ms else call.store.version(key)


def _order(number: int, other: int) -> int:
    return (number > other) - (number < other)


def _is_unchanged(call: Call, key: bytes) -> bool:
    # Returns whether a key is as it was after write `arg`. If other keys came into the database since, this is known
    # only of a key that no database had.
    store, since = call.store, call.arg
    version, swapped = _tested_version(call, key), call.all.shared.created.swapped(store.number) > since
    if version or call.flags & spec.TEST_PRESENT:
        return call.flags & spec.TEST_PRESENT > 0 and 0 < version <= since and not swapped
    if swapped and not call.flags & spec.TEST_NOWHERE:
        return False
    databases = range(DATABASES_MAX) if swapped else [store.number]
    return all(call.all.shared.created.created(key, number) <= since for number in databases)


def watch(all: Databases, database: int, key: bytes) -> bytes:
    """Return the test that a key is as it is now."""
    having = all.having(key)
    flags = spec.TEST_PRESENT if database in having else 0 if having else spec.TEST_NOWHERE
    if database not in having:
        all.shared.created.watch(created_hash(key, database), all.shared.stamp)
    return op_encode(spec.OP_TEST, spec.TEST_UNCHANGED | flags, all.shared.stamp, [(key, b"")], database)


def stayed_missing(all: Databases, test: bytes) -> bool:
    """Return whether this is the test of a watched key that has been missing ever since, as far as is known here."""
    _, flags, since, [(key, _)] = op_decode(test, 0)
    created, database = all.shared.created, op_database(test, 0)
    if flags & ~spec.TEST_NOWHERE != spec.TEST_UNCHANGED or created.swapped(database) > since:
        return False
    return 0 < created.watched(created_hash(key, database)) <= since
