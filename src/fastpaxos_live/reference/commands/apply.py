"""Validate and execute operations, and answer questions about a read before it runs.

The result is deterministic: it depends only on the store, the operation and the log time.
"""

from collections.abc import Callable

from ...codec.check import Checks, operations_are_sound, sound_size
from ...codec.frames import members_are_sound, value_header, value_is_intact
from ...codec.ops import (
    is_read,
    op_code,
    op_database,
    op_decode,
    op_level,
    op_parts,
    op_places,
    op_size,
    part_asks_time,
    part_keys,
)
from ...spec.errors import ERR_OPERATION, ERR_WRONGTYPE
from ...spec.formats import EPOCH, FEATURES, MEMBERS, NOOP, OP_BYTES, OPERATIONS, VALUE_BYTES
from ...spec.limits import FAR_MS, FUTILE_KEYS_MAX, TIME_MS_MAX
from ...spec.operations import (
    EXISTS_USES,
    FLAG_GET,
    FLAG_NX,
    IS_NO_USE,
    KEYLESS,
    MOVES,
    MULTIOPS,
    NEEDS_ABSENCE,
    NEEDS_SOURCE,
    ON_ALL_KEYS,
    ON_OTHER_KEYS,
    OP_EXISTS,
    OP_FLUSH,
    OP_SCAN,
    OP_SET,
    REPLAYED,
    SHOWS_IDLE,
)
from ...spec.types.hashes import OP_HTTL
from ..store.databases import Databases
from ..store.entry import WrongType
from .bounds import handled_bytes
from .call import Call, Engine
from .collections import end_call
from .groups import functions
from .ownership import refusal
from .reply_bounds import note_work
from .request import Refused
from .scan import scan_reads_expired
from .steps import export_write

# After the header of a log entry that opens an epoch: with the number only, with features, and with a lag.
EPOCH_BYTES = 8
EPOCH_BYTES_MAX = 16
EPOCH_BYTES_LAGGING = 24
EPOCH_BYTES_SERIAL = 40

_RUN: dict[int, Callable[[Call], bytes]] = functions("run")
_CHECK: Checks = functions("check")


# --- validation, once, when a log entry arrives from a peer. Applying it checks nothing more.
def value_is_sound(seed: int, value: bytes) -> bool:
    """Return whether the checksum is right, the kind is known, and the body has the stated number of whole writes."""
    if not value_is_intact(seed, value):
        return False
    header = value_header(value)
    if header.time_ms > TIME_MS_MAX:
        return False
    if header.kind == OPERATIONS:
        return operations_are_sound(value, header.operations, _CHECK)
    if header.kind == MEMBERS:
        return members_are_sound(value)
    return header.operations == 0 and (
        header.kind == EPOCH and _epoch_is_sound(value[VALUE_BYTES:])
        or header.kind == NOOP and len(value) == VALUE_BYTES
    )


def epoch_fields(payload: bytes) -> tuple[int, int, int]:
    """Return what an epoch's entry has: its master's number, the features, and the bound of its clock's lag."""
    number, features, lag_ms = (int.from_bytes(payload[at : at + 8], "little") for at in (0, 8, 16))
    return number, features, lag_ms


def epoch_serial(payload: bytes) -> tuple[int, int]:
    """Return the epoch and the serial number after which no message was confirmed; zeroes if the entry lacks them."""
    return int.from_bytes(payload[24:32], "little"), int.from_bytes(payload[32:40], "little")


def _epoch_is_sound(payload: bytes) -> bool:
    # A program must not ignore a feature that it does not know.
    _, features, lag_ms = epoch_fields(payload)
    is_whole = len(payload) in (EPOCH_BYTES, EPOCH_BYTES_MAX, EPOCH_BYTES_LAGGING, EPOCH_BYTES_SERIAL)
    return is_whole and not features & ~FEATURES and lag_ms < FAR_MS


def operations_level(value: bytes) -> int:
    """Return the level that the operations of a sound log entry need."""
    places = op_places(value, VALUE_BYTES) if value_header(value).kind == OPERATIONS else ()
    return max((op_level(value, at) for at in places), default=1)


def multiop_size(data: bytes) -> int:
    """Return the size of the MultiOp with which the data begins, or 0 if there is no whole one."""
    return sound_size(data, 0, MULTIOPS, _CHECK)


# --- execution
def run(all: Databases, data: bytes | memoryview, at: int, time_ms: int, resp: int, out: bytearray | None) -> None:
    """Execute the operation at `data[at:]` at log time `time_ms`, and append its reply to `out`.

    `resp` is the RESP version of the reply, 2 or 3. Without `out` there is no reply. Before a write, the caller must
    expire keys up to `time_ms`. For a read, `time_ms` only decides how much time is left.
    """
    all.applies = not is_read(op_code(data, at))
    reply = _execute(all, data, at, time_ms, resp, out is not None)
    if out is not None:
        out += reply


def _execute(all: Databases, data: bytes | memoryview, at: int, time_ms: int, resp: int, asked: bool) -> bytes:
    cluster = all.shared.cluster
    if not cluster.map or cluster.replayed:
        return _perform(all, data, at, time_ms, resp, asked)
    operation, handled = bytes(data[at : at + op_size(data, at)]), all.handled
    if error := refusal(cluster, operation):
        return error
    reply = _perform(all, data, at, time_ms, resp, asked)
    if op_code(data, at) in REPLAYED:
        export_write(all, operation, all.handled - handled)
    elif op_code(data, at) == OP_FLUSH:
        cluster.break_export()
    return reply


def may_be_futile(operation: bytes) -> bool:
    """Return whether the presence of its keys can show that a write does nothing."""
    if (opcode := op_code(operation, 0)) == OP_SET:
        return operation[17] & (FLAG_NX | FLAG_GET) == FLAG_NX
    return opcode in NEEDS_SOURCE or opcode in NEEDS_ABSENCE


def is_futile(all: Databases, operation: bytes) -> bool:
    """Return whether it shows that now, for such a write. A key of another type is present."""
    op, store = op_decode(operation, 0), all.of(op_database(operation, 0))
    items = op.items[:1] if op.opcode in MOVES else op.items
    return len(items) <= FUTILE_KEYS_MAX and any(store.peek(key) for key, _ in items) != (op.opcode in NEEDS_SOURCE)


def run_futile(all: Databases, operation: bytes, time_ms: int, resp: int) -> bytes:
    """Run such a write outside of the log, and return its reply."""
    all.applies, changes = False, all.shared.changes
    reply = _perform(all, operation, 0, time_ms, resp, asked=True, is_futile=True)
    assert all.shared.changes == changes, "a futile write must change nothing"
    return reply


def _perform(
    all: Databases, data: bytes | memoryview, at: int, time_ms: int, resp: int, asked: bool, is_futile: bool = False
) -> bytes:
    op = op_decode(data, at)
    call = Call(_ENGINE, all, op_database(data, at), op, time_ms, resp, asked)
    if not is_read(op.opcode) and not is_futile:
        all.shared.stamp += all.shared.stamp > 0
        all.shared.feed.write = op, call.store.number
        call.store.step()
    if all.applies:
        note_work(all, bytes(data[at : at + op_size(data, at)]))
    try:
        return _RUN[op.opcode](call) if op.opcode in _RUN else ERR_OPERATION
    except Refused as error:
        return error.reply
    except WrongType:
        return ERR_WRONGTYPE
    finally:
        end_call(call)
        if all.uses and (op.opcode not in IS_NO_USE or op.opcode == OP_EXISTS and op.flags & EXISTS_USES):
            store = all.of(op_database(data, at))
            for key in call.keys[: part_keys(bytes(data[at : at + OP_BYTES]))]:
                if store.peek(key):
                    all.uses.note(store.hash(key) + store.number)


_ENGINE = Engine(_execute, handled_bytes, _CHECK)


# --- questions about a read
def shows_time_left(all: Databases, data: bytes | memoryview, at: int) -> bool:
    """Return whether the reply has an idle time, or the time left to a key or a field that has a deadline."""
    return any(
        op_code(part, 0) in SHOWS_IDLE
        or part_asks_time(part) and _has_deadline(all, part)
        for part in op_parts(data, at)
    )


def _has_deadline(all: Databases, part: bytes) -> bool:
    store, key = all.of(op_database(part, 0)), op_decode(part, 0).items[0][0]
    return (store.first_field(key) if op_code(part, 0) == OP_HTTL else store.deadline(key)) > 0


def reads_expired(all: Databases, data: bytes | memoryview, at: int, clock_ms: int) -> bool:
    """Return whether this read touches a key that is not hidden yet, but whose deadline the clock has reached.

    So does one on a hash with a field whose deadline the clock has reached, until that field is removed.
    For a MultiOp with a SCAN, any such key of the database counts: to list the keys of each SCAN would take too long.
    """
    due = any(_reads_expired(all, part, clock_ms) for part in op_parts(data, at))
    if due and op_code(data, at) == OP_SCAN:
        return scan_reads_expired(all.of(op_database(data, at)), data, at, clock_ms)
    return due


def _reads_expired(all: Databases, part: bytes, clock_ms: int) -> bool:
    store = all.of(op_database(part, 0))
    if 0 < store.next_field <= clock_ms and op_code(part, 0) not in KEYLESS:
        keys = (key for key, _ in op_decode(part, 0).items)
        if op_code(part, 0) in ON_OTHER_KEYS or any(0 < store.first_field(key) <= clock_ms for key in keys):
            return True
    if not 0 < store.next_deadline <= clock_ms:
        return False
    if op_code(part, 0) in ON_ALL_KEYS or op_code(part, 0) in ON_OTHER_KEYS:
        return store.newly_expired(clock_ms) > 0
    entries = (store.peek(key) for key, _ in op_decode(part, 0).items)
    return any(entry is not None and 0 < entry.deadline <= clock_ms for entry in entries)
