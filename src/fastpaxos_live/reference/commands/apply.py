"""Execute operations on the store, and answer questions about a read before it runs.

The result is deterministic: it depends only on the store, the operation and the time in force.
"""

from collections.abc import Callable

from ...codec.ops import is_read, op_code, op_counts, op_database, op_decode, op_parts, op_places, op_size
from ...codec.reply import ERR_HANDLED, ERR_OPERATION, ERR_REPLY, array, integer, null_array
from ...spec import operations
from ...spec.operations import FLAG_ABSOLUTE, HANDLED_BYTES_MAX, MULTIOP_PLAIN, ON_ALL_KEYS, OP_SCAN, OP_TTL
from ..store.databases import Databases
from . import bits, dump, fields, keys, lcs, multiop, scan, sessions, strings
from .bounds import handled_bytes
from .call import Call
from .scan import scan_is_due
from .work import note_work


def _unknown(_: Call) -> bytes:
    return ERR_OPERATION


def run(
    all: Databases, data: bytes | memoryview, at: int, time_ms: int, resp: int, out: bytearray | None
) -> None:
    """Execute the operation at `data[at:]` at the time in force `time_ms`, and append its reply to `out`.

    `resp` is the RESP version of the reply, 2 or 3. Without `out` there is no reply. Before a write, the caller must
    expire keys up to `time_ms`. For a read, `time_ms` only decides how much time is left.
    """
    all.applies = not is_read(op_code(data, at))
    reply = _reply(all, data, at, time_ms, resp, out is not None)
    if out is not None:
        out += reply


def _reply(all: Databases, data: bytes | memoryview, at: int, time_ms: int, resp: int, asked: bool) -> bytes:
    opcode, flags, arg, items = op_decode(data, at)
    call = Call(all, op_database(data, at), flags, arg, items, time_ms, resp, asked)
    if not is_read(opcode):
        all.shared.stamp += all.shared.stamp > 0
        call.store.step()
    if all.applies:
        note_work(all, bytes(data[at : at + op_size(data, at)]))
    return _RUN.get(opcode, _unknown)(call)


# --- MultiOp
def run_multiop(call: Call) -> bytes:
    """Execute a MultiOp (PML 5.6): all of its tests, then the operations for their outcome.

    Nothing else runs meanwhile, so it does nothing if that would handle too many bytes of values. All replicas agree.
    """
    call.all.shared.failures.clear()
    data = call.items[0][1]
    parts = [data[at : at + op_size(data, at)] for at in op_places(data, 0)]
    tests, count, _ = op_counts(call.arg)
    if handled_bytes(call.all, parts[:tests]) > HANDLED_BYTES_MAX:
        return ERR_HANDLED
    results = [_reply(call.all, test, 0, call.time_ms, call.resp, call.asked) for test in parts[:tests]]
    passed = all(result == integer(1) for result in results)
    chosen = parts[tests : tests + count] if passed else parts[tests + count :]
    plain = call.flags & MULTIOP_PLAIN
    if plain and not passed:
        return null_array(call.resp)
    if handled_bytes(call.all, chosen) > HANDLED_BYTES_MAX:
        return ERR_HANDLED
    replies: list[bytes] = []
    replied = 0
    for number, part in enumerate(chosen):
        replies.append(_part(call, part, replied))
        replied += len(replies[-1])
        if call.asked and replies[-1].startswith(b"-"):
            call.all.shared.failures.append((number, replies[-1]))
    return array(replies) if plain else array([array(results), array(replies)])


def run_multiop_ro(call: Call) -> bytes:
    return run_multiop(call)


def _part(call: Call, part: bytes, replied: int) -> bytes:
    # Executes an operation of a MultiOp, after replies of `replied` bytes. Reads run only where a client waits.
    if is_read(op_code(part, 0)) and not call.asked:
        return b""
    if op_code(part, 0) in ON_ALL_KEYS and replied > HANDLED_BYTES_MAX:  # there are very long keys
        return ERR_REPLY
    return _reply(call.all, part, 0, call.time_ms, call.resp, call.asked)


# --- sessions
def run_session(call: Call) -> bytes:
    """Execute the operation of a request, unless the session has had this request or a later one."""
    reply = sessions.answered(call)
    if reply is not None:
        return reply
    shared, resp = call.all.shared, sessions.version_of(call)
    seen = shared.hits, shared.misses
    reply = _reply(call.all, call.items[0][1], 0, call.time_ms, resp, True)  # all replicas keep the reply
    if not call.asked:
        shared.hits, shared.misses = seen
        shared.failures.clear()
    sessions.keep(call, reply)
    return reply


_MODULES = (strings, lcs, bits, fields, keys, scan, dump, multiop, sessions)
_NAMES = globals() | {name: one for module in _MODULES for name, one in vars(module).items()}
_RUN: dict[int, Callable[[Call], bytes]] = {
    code: _NAMES["run" + name.removeprefix("OP").lower()]
    for name, code in vars(operations).items()
    if name.startswith("OP_")
}


# --- questions about a read
def asks_time(data: bytes | memoryview, at: int) -> bool:
    """Return whether the reply to this read has the time that a key has left."""
    return any(map(_asks_time, op_parts(data, at)))


def _asks_time(part: bytes) -> bool:
    opcode, flags, _, _ = op_decode(part, 0)
    return opcode == OP_TTL and not flags & FLAG_ABSOLUTE


def is_left_time(all: Databases, data: bytes | memoryview, at: int) -> bool:
    """Return whether the reply has the time left, and the key has a deadline."""
    return any(
        _asks_time(part) and all.of(op_database(part, 0)).deadline(op_decode(part, 0)[3][0][0]) > 0
        for part in op_parts(data, at)
    )


def is_due(all: Databases, data: bytes | memoryview, at: int, clock_ms: int) -> bool:
    """Return whether this read touches a key that is not hidden yet, but whose deadline the clock has reached.

    For a MultiOp with a SCAN, any such key of the database counts: to list the keys of each SCAN would take too long.
    """
    due = any(_is_due(all, part, clock_ms) for part in op_parts(data, at))
    if due and op_code(data, at) == OP_SCAN:
        return scan_is_due(all.of(op_database(data, at)), data, at, clock_ms)
    return due


def _is_due(all: Databases, part: bytes, clock_ms: int) -> bool:
    store = all.of(op_database(part, 0))
    if not 0 < store.next_deadline <= clock_ms:
        return False
    if op_code(part, 0) in ON_ALL_KEYS:
        return store.due(clock_ms) > 0
    entries = (store.peek(key) for key, _ in op_decode(part, 0)[3])
    return any(entry is not None and 0 < entry.deadline <= clock_ms for entry in entries)
