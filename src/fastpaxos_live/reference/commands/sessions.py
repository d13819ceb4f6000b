"""Sessions: requests of clients that are executed exactly once, however often they arrive.

A session is an entry of a database that no client can select. Its value is the number of the last request, and the
reply to it. So snapshots, checksums, expiry and the scrubber work as for keys. Whether a
request was executed is decided here, where log entries are applied: two copies of it may be in flight at the same time.

A session's id includes the time, so that a cell restored twice from one backup never issues it again.

Sessions don't count against the limit of memory, or retries would displace data. They have their own bound.
"""

from ...codec.check import is_repeatable
from ...codec.integer import parse_integer
from ...codec.ops import DEADLINE_MAX, gives_value, is_sent_once, op_code, op_decode, op_encode, op_has
from ...codec.reply import bulk, integer
from ...spec.errors import (
    ERR_EARLIER,
    ERR_IDLE_IN_SESSION,
    ERR_NO_SESSION,
    ERR_NOT_IN_SESSION,
    ERR_NOT_KEPT,
    ERR_NOT_SHORT,
    ERR_OTHER_RESP,
    ERR_SESSIONS,
    ERR_SETTLED,
    ERR_SYNTAX,
)
from ...spec.formats import SESSION_BYTES, SessionRecord, packing
from ...spec.levels import LEVEL_IDLE_SESSIONS, LEVEL_KEPT_REPLIES, LEVEL_SETTLING
from ...spec.limits import (
    GROWN_BYTES,
    LONG_REPLIES_BYTES_MAX,
    LONG_REPLY_MS,
    SESSION_FRESH_MS,
    SESSION_ID_BYTES_MAX,
    SESSION_MS,
    SESSION_REPLY_BYTES_MAX,
    SESSION_SHORT_BYTES_MAX,
    SESSIONS_AT,
    SESSIONS_BYTES_MAX,
    SESSIONS_MAX,
)
from ...spec.operations import (
    BLOCKS,
    OP_BITFIELD,
    OP_REPLY,
    OP_SESSION,
    OP_SESSION_CLOSE,
    OP_SESSION_OPEN,
    PUBLISHES,
    SESSION_ONCE,
    SESSION_RESP3,
)
from ...spec.types.blocking import FRUITLESS
from ..store.databases import Databases
from ..store.store import Store
from .call import Call
from .ownership import gone, is_elsewhere, slot_of
from .request import CALL, EXEC, READ, REPLY, WRITE, Encoded, Refused, Request, on_keys, operation, option_of

_RECORD = packing(SessionRecord)


def encode_session(request: Request) -> Encoded:
    """Encode `OPEN`, `CLOSE session`, `SETTLE session number token`, or `session [+]number command...`."""
    args, what = request.args, option_of(request.args[1])
    if len(args) == 2 and what == b"OPEN":
        return operation(OP_SESSION_OPEN, 0, 0, [])
    if len(args) == 3 and what == b"CLOSE":
        return on_keys(OP_SESSION_CLOSE, 0, 0, args[2:])
    if len(args) < 4:
        raise Refused(ERR_SYNTAX)
    is_settling = len(args) == 5 and what == b"SETTLE"
    is_once = not is_settling and args[2].startswith(b"+")
    id, number = args[1 + is_settling], parse_integer(args[2 + is_settling][is_once:]) or 0
    if number <= 0:
        raise Refused(b"the number of a request must be an integer above 0")
    if len(id) > SESSION_ID_BYTES_MAX:  # no session has such an id
        raise Refused(ERR_NO_SESSION)
    if is_settling:
        if not 0 < len(args[4]) <= SESSION_ID_BYTES_MAX or not args[4].isalnum():
            raise Refused(ERR_SYNTAX)
        reply = op_encode(OP_REPLY, 0, 0, [(b"", ERR_SETTLED + args[4] + b"\r\n")])
        return Encoded(WRITE, enclose(id, number, request.resp, reply))
    inner = Encoded(CALL) if args[3].upper() == args[0].upper() else request.nested(args[3:])
    if inner.kind == EXEC and len(args) == 4 and not is_once:
        return inner  # replica/transaction.py encloses the transaction
    if inner.kind > REPLY:
        raise Refused(ERR_NOT_IN_SESSION)
    if not needs_session(inner):
        return inner
    if op_code(inner.data, 0) in BLOCKS and not is_repeatable(inner.data):  # a try can't run on the copies
        raise Refused(ERR_IDLE_IN_SESSION)
    return Encoded(WRITE, enclose(id, number, request.resp, inner.data, is_once))


def needs_session(request: Encoded) -> bool:
    """Return whether a second copy of this request would have an effect of its own."""
    return request.kind == WRITE or request.kind == READ and op_has(request.data, PUBLISHES)


def enclose(id: bytes, number: int, resp: int, inner: bytes, is_once: bool = False) -> bytes:
    """Return an operation as the request of a session."""
    return op_encode(OP_SESSION, SESSION_RESP3 * (resp == 3) | SESSION_ONCE * is_once, number, [(id, inner)])


def _sessions(call: Call) -> Store:
    # Returns the sessions, after removing some expired ones.
    store = call.all.of(SESSIONS_AT)
    store.step()
    return store


def _put(call: Call, id: bytes, number: int, resp: int, reply: bytes) -> None:
    deadline = min(call.time_ms + SESSION_MS, DEADLINE_MAX)
    call.all.of(SESSIONS_AT).put(id, _RECORD.pack(number, resp) + reply, deadline)


def _end_idlest(store: Store) -> None:
    # Ends the session that would expire next. That is as safe as its expiry: no id is issued again, and no request of
    # an unknown session is executed.
    if store.expiring:  # the deadlines are frozen after a memory fault
        store.delete(store.expiry.at(len(store.expiry) - store.expiring).key)


def run_session_open(call: Call) -> bytes:
    if (store := _sessions(call)).size >= SESSIONS_MAX:
        if call.all.level < LEVEL_IDLE_SESSIONS:
            return ERR_SESSIONS
        _end_idlest(store)
    # No other write has this stamp. A cell that is restored twice from the same files may reuse stamps, but not at the
    # same time.
    id = b"%d-%d" % (call.time_ms, call.all.shared.stamp)
    if user := call.arg & 0xFFFFFFFF:  # a restricted one: see replica/access.py
        id += b"u%d" % user
    _put(call, id, 0, 2, b"")
    return bulk(id)


def run_session_close(call: Call) -> bytes:
    return integer(_sessions(call).delete(call.items[0][0]))


def is_settled(all: Databases, operation: bytes) -> bool:
    """Return whether this is a request that its session will not execute any more, whichever writes are in flight."""
    if op_code(operation, 0) != OP_SESSION:
        return False
    _, _, number, [(id, _)] = op_decode(operation, 0)
    value = all.of(SESSIONS_AT).whole(id)
    return value is None or number <= _RECORD.unpack_from(value)[0]


def unrecorded(all: Databases, operation: bytes) -> bytes:
    """Return the operation in a session's request if no record is needed while it changes nothing; else the argument.

    No second copy asks for its reply, and SETTLE rightly says that it has done nothing. Only a record extends the life
    of the session, so there is one from time to time.
    """
    if not is_sent_once(operation) or is_settled(all, operation):
        return operation
    [(id, inner)] = op_decode(operation, 0).items
    is_fresh = all.of(SESSIONS_AT).deadline(id) + SESSION_FRESH_MS > all.shared.time_ms + SESSION_MS
    return inner if is_fresh else operation


def version_of(call: Call) -> int:
    """Return the version of RESP for the reply to a session's request."""
    return 3 if call.flags & SESSION_RESP3 else 2


def answered(call: Call) -> bytes | None:
    """Return the reply to a request that must not be executed now; None: it is a new one."""
    value = _sessions(call).whole(call.items[0][0])
    if value is None:
        return ERR_NO_SESSION
    number, resp = _RECORD.unpack_from(value)
    if call.arg != number:
        return ERR_EARLIER if call.arg < number else None
    if resp != version_of(call):
        return ERR_OTHER_RESP
    return long_reply(call.all, call.items[0][0], value) or value[SESSION_BYTES:]


def long_reply(all: Databases, id: bytes, value: bytes) -> bytes:
    """Return the last reply of a session with this value, if it was too long for that, and is still known here."""
    if value[SESSION_BYTES:] not in (ERR_NOT_KEPT, ERR_NOT_SHORT):
        return b""
    wanted = id, _RECORD.unpack_from(value)[0]
    return next((reply for _, request, reply in reversed(all.long_replies) if request == wanted), b"")


def _keep_long(call: Call, reply: bytes) -> None:
    # Each replica has computed it. It is no part of the state, so one that has restarted may lack it.
    kept, size = call.all.long_replies, len(reply) * (len(reply) <= LONG_REPLIES_BYTES_MAX)
    while kept and kept[0][0] + LONG_REPLY_MS < call.time_ms:
        kept.popleft()
    while size and size + sum(len(one[2]) for one in kept) > LONG_REPLIES_BYTES_MAX:
        kept.popleft()
    if size:
        kept.append((call.time_ms, (call.items[0][0], call.arg), reply))


def keep(call: Call, reply: bytes) -> None:
    """Keep the reply to a new request, and extend the deadline of the session."""
    is_full = call.all.level >= LEVEL_KEPT_REPLIES and call.all.of(SESSIONS_AT).stored > SESSIONS_BYTES_MAX
    is_long = len(reply) > (SESSION_SHORT_BYTES_MAX if is_full else SESSION_REPLY_BYTES_MAX)
    error = ERR_NOT_KEPT if len(reply) > SESSION_REPLY_BYTES_MAX else ERR_NOT_SHORT
    _keep_long(call, reply if is_long and call.all.level >= LEVEL_SETTLING else b"")
    _put(call, call.items[0][0], call.arg, version_of(call), error if is_long else reply)


def run_session(call: Call) -> bytes:
    """Execute the operation of a request, unless the session has had this request or a later one."""
    reply = answered(call)
    if reply is not None:
        return reply
    shared, resp = call.all.shared, version_of(call)
    seen = shared.hits, shared.misses
    if shared.cluster.map and is_elsewhere(shared.cluster, slot := slot_of(call.items[0][1])):
        reply = gone(shared.cluster, slot)  # it is kept, or a late copy could run once the slot is back
    else:
        reply = call.nested(call.items[0][1], resp, True)  # all replicas keep the reply
    if not call.asked:
        shared.hits, shared.misses = seen
        shared.failures.clear()
    if reply[0] != FRUITLESS:  # else its client waits, and the next try has the same number
        keep(call, reply)
    return reply


def has_long_reply(write: bytes) -> bool:
    """Return whether a session may have to keep a long reply. Each result of BITFIELD is shorter than its step."""
    return gives_value(write) or op_code(write, 0) == OP_BITFIELD and len(write) > GROWN_BYTES
