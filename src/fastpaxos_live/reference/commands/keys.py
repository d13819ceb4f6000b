"""Commands on keys, whatever their values are: existence, deadlines, copying and renaming."""

from ...codec.integer import INTEGER_MIN
from ...codec.ops import Operation
from ...codec.reply import OK, TYPE_NAMES, integer, line
from ...spec.errors import ERR_NO_KEY, ERR_SAME, ERR_SYNTAX
from ...spec.operations import FLAG_ABSOLUTE, FLAG_GT, FLAG_LT, FLAG_NX, FLAG_XX, OP_COPY, OP_EXPIRE, OP_MOVE
from ..store.entry import type_of
from ..store.store import Store
from .call import Call
from .databases import database_of
from .options import Options
from .request import Encoded, Refused, Request, on_keys, option_of

_CONDITIONS = {b"NX": FLAG_NX, b"XX": FLAG_XX, b"GT": FLAG_GT, b"LT": FLAG_LT}


def run_exists(call: Call) -> bytes:
    return integer(sum(entry is not None for entry in call.find()))


def run_type(call: Call) -> bytes:
    return line(TYPE_NAMES[type_of(call.find()[0])])


def run_del(call: Call) -> bytes:
    deleted = sum(call.store.delete(key) for key, _ in call.items)
    call.changed(deleted)
    return integer(deleted)


# --- deadlines
def check_ttl(op: Operation) -> bool:
    return op.arg > 0  # a unit of time


def run_ttl(call: Call) -> bytes:
    key = call.items[0][0]
    if call.find()[0] is None:
        return integer(-2)
    deadline = call.store.deadline(key)
    if not deadline:
        return integer(-1)
    now = max(call.time_ms, call.all.shared.least_ms)
    ms = call.to_wall(deadline) if call.flags & FLAG_ABSOLUTE else max(deadline - now, 0)
    return integer((ms + call.arg // 2) // call.arg)  # arg is the unit in ms


def encode_expire(request: Request) -> Encoded:
    conditions, row = 0, request.row
    for arg in request.args[3:]:
        if option_of(arg) not in _CONDITIONS:
            raise Refused(b"Unsupported option " + arg.partition(b"\0")[0].rstrip(b"\r\n"))
        conditions |= _CONDITIONS[option_of(arg)]
    if conditions & FLAG_NX and conditions != FLAG_NX:
        raise Refused(b"NX and XX, GT or LT options at the same time are not compatible")
    if conditions & FLAG_GT and conditions & FLAG_LT:
        raise Refused(b"GT and LT options at the same time are not compatible")
    ms = request.time_ms(2, row.arg, row.flags, -(-INTEGER_MIN // row.arg))
    return request.single(OP_EXPIRE, row.flags | conditions, ms)


def run_expire(call: Call) -> bytes:
    key, flags, deadline = call.items[0][0], call.flags, call.deadline()
    if call.store.find(key) is None:
        return integer(0)
    old = call.store.deadline(key)  # no deadline counts as infinitely late
    if (
        (flags & FLAG_NX and old)
        or (flags & FLAG_XX and not old)
        or (flags & FLAG_GT and (not old or deadline <= old))
        or (flags & FLAG_LT and old and deadline >= old)
    ):
        return integer(0)
    call.move_deadline(key, deadline)
    return integer(1)


def run_persist(call: Call) -> bytes:
    key = call.items[0][0]
    if not call.store.deadline(key):
        return integer(0)
    call.store.set_deadline(key, 0)
    call.changed()
    return integer(1)


# --- COPY, MOVE and RENAME
def encode_copy(request: Request) -> Encoded:
    args, flags, target, options = request.args, FLAG_NX, request.database, Options(request.args, 3)
    while options.left:
        if options.take(b"REPLACE"):
            flags = 0
        elif options.take(b"DB", 1):
            target = database_of(request, options.skip())
        else:
            raise Refused(ERR_SYNTAX)
    if target == request.database and args[1] == args[2]:
        raise Refused(ERR_SAME)
    return on_keys(OP_COPY, flags, target, args[1:3])


def encode_move(request: Request) -> Encoded:
    target = database_of(request, 2)
    if target == request.database:
        raise Refused(ERR_SAME)
    return request.single(OP_MOVE, request.row.flags, target)


def _copy(call: Call, target: Store, destination: bytes) -> bool:
    # Copies the value and the deadline of the first key to another one, perhaps of another database, unless that exists
    # and must not.
    source = call.items[0][0]
    other = target.find(destination)
    if call.flags & FLAG_NX and other is not None:
        return False
    if source != destination or target is not call.store:
        entry = call.store.checked(source)
        assert entry is not None
        target.put_copy(destination, entry)
    call.changed()
    return True


def run_copy(call: Call) -> bytes:
    return integer(call.find(0, 1)[0] is not None and _copy(call, call.target(), call.items[-1][0]))


def run_move(call: Call) -> bytes:
    key = call.items[0][0]
    return integer(call.store.find(key) is not None and _copy(call, call.target(), key) and call.store.delete(key))


def run_rename(call: Call) -> bytes:
    source, destination = call.items[0][0], call.items[-1][0]
    if call.store.find(source) is None:
        return ERR_NO_KEY
    if done := source != destination and _copy(call, call.store, destination):
        call.store.delete(source)
    return integer(done) if call.flags & FLAG_NX else OK
