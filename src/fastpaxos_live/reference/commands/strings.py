"""String commands: GET, SET and their variants, counters, ranges, and LCS."""

import re
from collections.abc import Iterator
from math import prod

from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.ops import Operation
from ...codec.real import REAL_BYTES_MAX, add_reals, format_real, parse_real
from ...codec.reply import OK, array, bulk, integer, pairs
from ...spec.errors import (
    ADVICE_CLIENT,
    ADVICE_PAGES,
    ADVICE_VALUE,
    ERR_INFINITE,
    ERR_INTEGER,
    ERR_LCS,
    ERR_MSETEX_COUNT,
    ERR_MSETEX_PAIRS,
    ERR_OVERFLOW,
    ERR_REAL,
    ERR_SYNTAX,
    ERR_TOO_LONG,
    ERR_VALUE,
)
from ...spec.limits import BULK_BYTES_MAX, LCS_WORK_MAX, REAL_WORK, VALUE_BYTES_MAX
from ...spec.operations import (
    COST_DIGIT,
    COST_LCS_BYTE,
    COST_LCS_PAIRS,
    COST_REAL,
    FLAG_ABSOLUTE,
    FLAG_GET,
    FLAG_KEEP,
    FLAG_NX,
    FLAG_RELATIVE,
    FLAG_XX,
    FORM_RAW,
    FORM_SET,
    FORM_TEXT,
    LCS_IDX,
    LCS_LEN,
    LCS_WITHMATCHLEN,
    MISTAKE_INTEGER,
    MISTAKE_TIME,
    OP_APPEND,
    OP_GET,
    OP_GETEX,
    OP_GETRANGE,
    OP_INCRBYFLOAT,
    OP_LCS,
    OP_MSETEX,
    OP_SET,
    OP_SETRANGE,
    OP_STRLEN,
    REPLY_BYTES_MAX,
)
from ..store.entry import Entry
from ..store.store import Store
from .call import Call, Handled, span, span_bound
from .conditions import CONDITIONS, assign, set_if
from .options import Options
from .request import Encoded, Refused, Request, on_keys, operation, option_of, pack_range

TIMES = {
    b"EX": (FLAG_RELATIVE, 1000),
    b"PX": (FLAG_RELATIVE, 1),
    b"EXAT": (FLAG_ABSOLUTE, 1000),
    b"PXAT": (FLAG_ABSOLUTE, 1),
}
_LCS = {b"LEN": LCS_LEN, b"IDX": LCS_IDX, b"WITHMATCHLEN": LCS_WITHMATCHLEN}
_LARGE_EXPONENT = re.compile(rb"[eE](?:[^+-].{2}|[+-].{3})", re.DOTALL)


# --- reads
def run_get(call: Call) -> bytes:
    value = call.read()[0]
    if call.arg and value is not None:
        return call.mistake()
    return call.value(call.items[0][0])


def run_mget(call: Call) -> bytes:
    if not fit_reply(call.find(), call):
        return call.reply_refusal(ADVICE_PAGES)
    values = (call.store.string(key) for key, _ in call.items)
    return array([call.null if value is None else bulk(value) for value in values])


def fit_reply(entries: list[Entry | None], call: Call | None = None) -> bool:
    """Return whether the reply of this call, or of any one, may hold all strings among these."""
    size = sum(len(entry.value) for entry in entries if entry and not entry.is_collection)
    return size <= REPLY_BYTES_MAX if call is None else not call.exceeds_reply(size)


def run_strlen(call: Call) -> bytes:
    return integer(len(call.read()[0] or b""))


def encode_getrange(request: Request) -> Encoded:
    return request.single(OP_GETRANGE, value=pack_range(request.integer(2), request.integer(3)))


def run_getrange(call: Call) -> bytes:
    value = call.read()[0] or b""
    first, end = span(call.items[0][1], len(value))
    return bulk(value[first:end])


def handled_getrange(op: Operation, lengths: list[int]) -> Handled:
    return Handled(span_bound(op.items[0][1], lengths[0]))


# --- SET and its variants
def encode_set(request: Request) -> Encoded:
    flags, ms, condition = _options(request, 3)
    return set_if(request, flags, ms, condition) if condition else request.single(OP_SET, flags, ms, request.args[2])


def encode_setex(request: Request) -> Encoded:
    ms = request.time_ms(2, request.row.arg, FLAG_RELATIVE, 1)
    return request.single(OP_SET, FLAG_RELATIVE, ms, request.args[3])


def encode_getex(request: Request) -> Encoded:
    if len(request.args) == 2:
        return request.single(OP_GET)
    try:
        return request.single(OP_GETEX, *_options(request, 2)[:2])
    except Refused as error:
        if error.reply == ERR_SYNTAX:
            raise
        # Redis reports a wrong time only if the key exists.
        return request.single(OP_GET, arg=MISTAKE_INTEGER if error.reply == ERR_INTEGER else MISTAKE_TIME)


def _options(request: Request, at: int) -> tuple[int, int, int]:
    """Return the flags and the time (ms) that the options of SET, MSETEX or GETEX ask for, and where the condition is.

    An option may be repeated, and the last one counts. Any other combination of options about the deadline, or of
    conditions, is an error.
    """
    args, is_set, sets = request.args, request.row.opcode == OP_SET, request.row.opcode != OP_GETEX
    flags = time_at = condition_at = 0
    said = asked = b""  # the option about the deadline, and the condition
    while at < len(args):
        option = option_of(args[at])
        at += 1
        if option in TIMES and said in (b"", option) and at < len(args):
            said, time_at = option, at
            at += 1
        elif option == (b"KEEPTTL" if sets else b"PERSIST") and said in (b"", option):
            said = option
            flags |= FLAG_KEEP if sets else 0
        elif sets and option == b"NX" and not flags & FLAG_XX:
            flags |= FLAG_NX
        elif sets and option == b"XX" and not flags & FLAG_NX:
            flags |= FLAG_XX
        elif is_set and option == b"GET":
            flags |= FLAG_GET
        elif is_set and option in CONDITIONS and asked in (b"", option) and at < len(args):
            if flags & (FLAG_NX | FLAG_XX):  # Redis takes these only after a condition
                raise Refused(ERR_SYNTAX)
            asked, condition_at = option, at - 1
            at += 1
        else:
            raise Refused(ERR_SYNTAX)
    if said not in TIMES:
        return flags, 0, condition_at
    flag, unit = TIMES[said]
    return flags | flag, request.time_ms(time_at, unit, flag, 1), condition_at


def run_set(call: Call) -> bytes:
    (key, value), flags = call.items[0], call.flags
    exists, reply = False, b""
    if flags & FLAG_GET:
        exists, reply = call.read()[0] is not None, call.value(key)
    elif flags & (FLAG_NX | FLAG_XX | FLAG_KEEP):
        exists = call.store.find(key) is not None
    if (flags & FLAG_NX and exists) or (flags & FLAG_XX and not exists):
        return reply or call.null
    call.changed()
    deadline = call.store.deadline(key) if flags & FLAG_KEEP else 0
    if flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
        deadline = call.deadline()
        if deadline <= call.time_ms:
            call.store.delete(key)
            return reply or OK
    call.store.put(key, value, deadline)
    return reply or OK


def run_mset(call: Call) -> bytes:
    for key, value in call.items:
        if not call.flags & FLAG_NX or call.store.find(key) is None:
            call.store.put(key, value, 0)
            call.changed()
    return OK


def run_msetnx(call: Call) -> bytes:
    if any(call.store.find(key) is not None for key, _ in call.items):
        return integer(0)
    run_mset(call)
    return integer(1)


def encode_msetex(request: Request) -> Encoded:
    args = request.args
    end = 2 + 2 * Options(args, 1).integer(ERR_MSETEX_COUNT, 1, (1 << 31) - 1)
    if end > len(args):
        raise Refused(ERR_MSETEX_PAIRS)
    return operation(OP_MSETEX, *_options(request, end)[:2], list(zip(args[2:end:2], args[3:end:2], strict=True)))


def run_msetex(call: Call) -> bytes:
    if call.flags & (FLAG_NX | FLAG_XX):
        present = sum(call.store.find(key) is not None for key in call.keys)
        if present != (0 if call.flags & FLAG_NX else len(call.keys)):
            return integer(0)
    for key, value in call.items:
        assign(call, key, value)
    return integer(1)


def run_getdel(call: Call) -> bytes:
    call.read()
    reply = call.value(call.items[0][0])
    call.changed(call.store.delete(call.items[0][0]))
    return reply


def run_delifeq(call: Call) -> bytes:
    key, value = call.items[0]
    deleted = call.store.whole(key) == value and call.store.delete(key)
    call.changed(deleted)
    return integer(deleted)


def run_getex(call: Call) -> bytes:
    key = call.items[0][0]
    value = call.read()[0]
    reply = call.value(key)
    if value is not None:
        if call.flags & (FLAG_RELATIVE | FLAG_ABSOLUTE):
            call.move_deadline(key, call.deadline())
        elif call.store.deadline(key):
            call.store.set_deadline(key, 0)
            call.changed()
    return reply


# --- counters
def encode_number(request: Request) -> Encoded:
    number, row = request.integer(2), request.row
    if row.arg < 0 and number == INTEGER_MIN:
        raise Refused(b"decrement would overflow")
    return request.single(row.opcode, row.flags, number * row.arg)


def run_incrby(call: Call) -> bytes:
    key = call.items[0][0]
    text = call.store.get(key)
    number = 0 if text is None else parse_integer(text)
    if number is None:
        return ERR_INTEGER
    number += call.arg
    if not INTEGER_MIN <= number <= INTEGER_MAX:
        return ERR_OVERFLOW
    call.change(key, b"%d" % number, FORM_SET)
    return integer(number)


def encode_incrbyfloat(request: Request) -> Encoded:
    if parse_real(request.args[2]) is None:
        raise Refused(ERR_REAL)
    return request.single(OP_INCRBYFLOAT, value=request.args[2])


def run_incrbyfloat(call: Call) -> bytes:
    key, increment = call.items[0]
    text = call.store.get(key)
    old, more = parse_real(b"0" if text is None else text), parse_real(increment)
    if old is None or more is None:
        return ERR_REAL
    total = add_reals(old, more)
    if total is None:
        return ERR_INFINITE
    call.change(key, format_real(total), FORM_TEXT)
    return bulk(format_real(total))


def handled_incrbyfloat(op: Operation, lengths: list[int]) -> Handled:
    return Handled(REAL_BYTES_MAX, REAL_WORK)


def cost_incrbyfloat(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    [(key, increment)] = op.items
    entry = store.peek(key)
    return COST_REAL + COST_DIGIT * (_digits(increment) + _digits(entry.value if entry else b""))


def _digits(number: bytes) -> int:
    """Return about how many digits INCRBYFLOAT handles for a number; an exponent of three digits may mean the most."""
    number = number[:REAL_BYTES_MAX]
    return len(number) + (REAL_BYTES_MAX if _LARGE_EXPONENT.search(number) else 0)


# --- changes in place
def encode_append(request: Request) -> Encoded:
    # The operation carries the maximum length of the value, so that replicas with different settings agree.
    return request.single(OP_APPEND, 0, request.value_bytes_max, request.args[2])


def run_append(call: Call) -> bytes:
    key, tail = call.items[0]
    old = call.store.get(key)
    value = (old or b"") + tail
    if len(value) > (min(call.arg, BULK_BYTES_MAX) if call.arg > 0 else VALUE_BYTES_MAX):
        return call.advised(ERR_TOO_LONG, ADVICE_VALUE)
    call.store.whole(key)  # the old bytes get a new checksum, too
    call.change(key, value, FORM_SET if old is None else FORM_RAW)
    return integer(len(value))


def encode_setrange(request: Request) -> Encoded:
    offset, part = request.integer(2), request.args[3]
    if offset < 0:
        raise Refused(b"offset is out of range")
    if not part:  # nothing changes, and the reply is the length
        return request.single(OP_STRLEN)
    if offset + len(part) > request.value_bytes_max:
        raise Refused(ERR_TOO_LONG if offset + len(part) > BULK_BYTES_MAX else ERR_VALUE)
    return request.single(OP_SETRANGE, 0, offset, part)


def run_setrange(call: Call) -> bytes:
    key, part = call.items[0]
    end = call.arg + len(part)
    if call.arg < 0 or end > BULK_BYTES_MAX:  # the master keeps a lower limit
        return ERR_TOO_LONG
    old = call.store.whole(key) or b""
    new = old[: call.arg].ljust(call.arg, b"\0") + part + old[end:]
    call.change(key, new, FORM_RAW)
    return integer(len(new))


def length_setrange(op: Operation) -> int:
    return op.arg + len(op.items[0][1]) if op.arg >= 0 else 0


# --- LCS. Of several common subsequences with the greatest length, it returns the one that Redis finds.
def encode_lcs(request: Request) -> Encoded:
    args = request.args
    flags, least, options = 0, 0, Options(args, 3)
    while options.left:
        if flag := next((flag for name, flag in _LCS.items() if options.take(name)), 0):
            flags |= flag
        elif options.take(b"MINMATCHLEN", 1):
            least = max(options.integer(), 0)
        else:
            raise Refused(ERR_SYNTAX)
    if flags & LCS_LEN and flags & LCS_IDX:
        raise Refused(b"If you want both the length and indexes, please just use IDX.")
    return on_keys(OP_LCS, flags, least, args[1:3])


def run_lcs(call: Call) -> bytes:
    entries = call.find()
    if any(entry and entry.is_collection for entry in (entries[0], entries[-1])):
        return b"-ERR The specified keys must contain string values\r\n"
    a, b = (entry.value if entry else b"" for entry in (entries[0], entries[-1]))
    if len(a) * len(b) > LCS_WORK_MAX:
        return call.advised(ERR_LCS, ADVICE_CLIENT)
    if a and b:
        a, b = (call.store.whole(key) or b"" for key, _ in (call.items[0], call.items[-1]))
    matches = _matches(a, b)
    if not call.flags & (LCS_LEN | LCS_IDX):
        return bulk(bytes(a[i] for i, _ in reversed(matches)))
    if not call.flags & LCS_IDX:
        return integer(len(matches))
    found = [
        array([_range(i, size), _range(j, size), *([integer(size)] if call.flags & LCS_WITHMATCHLEN else [])])
        for i, j, size in _runs(matches)
        if size >= call.arg
    ]
    return pairs([bulk(b"matches"), array(found), bulk(b"len"), integer(len(matches))], call.resp)


def _range(first: int, size: int) -> bytes:
    return array([integer(first), integer(first + size - 1)])


def _matches(a: bytes, b: bytes) -> list[tuple[int, int]]:
    """Return the offsets of the common bytes in both values, the last one first."""
    if not a or not b:
        return []
    rows = [[0] * (len(b) + 1)]
    for x in a:
        above, row = rows[-1], [0]
        for j, y in enumerate(b):
            row.append(above[j] + 1 if x == y else max(above[j + 1], row[j]))
        rows.append(row)
    found = []
    i, j = len(a), len(b)
    while i and j:
        if a[i - 1] == b[j - 1]:
            i, j = i - 1, j - 1
            found.append((i, j))
        elif rows[i - 1][j] > rows[i][j - 1]:
            i -= 1
        else:
            j -= 1
    return found


def _runs(matches: list[tuple[int, int]]) -> Iterator[tuple[int, int, int]]:
    """Yield where common parts begin in both values, and their lengths; the last part first."""
    size = 0
    for at, (i, j) in enumerate(matches, 1):
        size += 1
        if matches[at : at + 1] != [(i - 1, j - 1)]:
            yield i, j, size
            size = 0


def handled_lcs(op: Operation, lengths: list[int]) -> Handled:
    return Handled(sum(lengths) + min(prod(lengths), LCS_WORK_MAX))


def cost_lcs(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    compared = prod(lengths)
    return COST_LCS_BYTE * sum(lengths) + compared // COST_LCS_PAIRS if 0 < compared <= LCS_WORK_MAX else 0
