"""Operations on values: `run_x` executes `OP_X`."""

from ...codec.crc64 import crc64
from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.real import add_reals, format_real, parse_real
from ...codec.reply import (
    ERR_INFINITE,
    ERR_INTEGER,
    ERR_OVERFLOW,
    ERR_REAL,
    ERR_REPLY,
    ERR_TOO_LONG,
    OK,
    array,
    bulk,
    integer,
    line,
)
from ...spec.limits import BULK_BYTES_MAX, VALUE_BYTES_MAX
from ...spec.operations import (
    FLAG_ABSOLUTE,
    FLAG_GET,
    FLAG_KEEP,
    FLAG_NX,
    FLAG_RELATIVE,
    FLAG_XX,
    FORM_RAW,
    FORM_SET,
    FORM_TEXT,
    REPLY_BYTES_MAX,
)
from .call import Call
from .ranges import span


def run_get(call: Call) -> bytes:
    value = call.read()[0]
    if call.arg and value is not None:
        return call.mistake()
    return call.value(call.items[0][0])


def run_getrange(call: Call) -> bytes:
    value = call.read()[0] or b""
    first, end = span(call.items[0][1], len(value))
    return bulk(value[first:end])


def run_mget(call: Call) -> bytes:
    return array([call.value(key) for key, _ in call.items]) if _fit(call.read()) else ERR_REPLY


def _fit(values: list[bytes | None]) -> bool:
    return sum(len(value) for value in values if value is not None) <= REPLY_BYTES_MAX


def run_digest(call: Call) -> bytes:
    if not _fit([call.store.get(key) for key, _ in call.items]):  # Redis does not count these as reads
        return ERR_REPLY
    values = [call.store.whole(key) for key, _ in call.items]
    return array([line(b"%040x" % (0 if value is None else (1 << 64) - 1 - crc64(value))) for value in values])


def run_strlen(call: Call) -> bytes:
    return integer(len(call.read()[0] or b""))


def run_set(call: Call) -> bytes:
    (key, value), flags = call.items[0], call.flags
    old, reply = None, b""
    if flags & FLAG_GET:
        old, reply = call.read()[0], call.value(key)
    elif flags & (FLAG_NX | FLAG_XX | FLAG_KEEP):
        old = call.store.get(key)
    if (flags & FLAG_NX and old is not None) or (flags & FLAG_XX and old is None):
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
        if not call.flags & FLAG_NX or call.store.get(key) is None:
            call.store.put(key, value, 0)
            call.changed()
    return OK


def run_msetnx(call: Call) -> bytes:
    if any(call.store.get(key) is not None for key, _ in call.items):
        return integer(0)
    run_mset(call)
    return integer(1)


def run_setnx(call: Call) -> bytes:
    return run_msetnx(call)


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


def run_append(call: Call) -> bytes:
    key, tail = call.items[0]
    old = call.store.get(key)
    value = (old or b"") + tail
    if len(value) > (min(call.arg, BULK_BYTES_MAX) if call.arg > 0 else VALUE_BYTES_MAX):
        return ERR_TOO_LONG
    call.store.whole(key)  # the old bytes get a new checksum, too
    call.change(key, value, FORM_SET if old is None else FORM_RAW)
    return integer(len(value))


def run_setrange(call: Call) -> bytes:
    key, part = call.items[0]
    end = call.arg + len(part)
    if call.arg < 0 or end > BULK_BYTES_MAX:  # the master keeps a lower limit
        return ERR_TOO_LONG
    old = call.store.whole(key) or b""
    new = old[: call.arg].ljust(call.arg, b"\0") + part + old[end:]
    call.change(key, new, FORM_RAW)
    return integer(len(new))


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


def run_getdel(call: Call) -> bytes:
    call.read()
    reply = call.value(call.items[0][0])
    call.changed(call.store.delete(call.items[0][0]))
    return reply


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
