"""INCREX: a counter with bounds and a deadline."""

from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.ops import Operation
from ...codec.real import INFINITE, REAL_BYTES_MAX, add_reals, format_real, parse_real
from ...codec.reply import array, bulk, integer
from ...spec import errors
from ...spec import operations as spec
from ...spec.events import EVENT_EXPIRE, EVENT_PERSIST
from ...spec.limits import REAL_WORK
from ..store.store import Store
from .call import Call, Handled
from .options import Options
from .request import Encoded, Refused, Request
from .strings import TIMES, cost_incrbyfloat

_REAL_STEPS = 3  # it converts so many times as much as INCRBYFLOAT


def _number(text: bytes, is_real: bool, name: bytes) -> int:
    number = parse_real(text) if is_real else parse_integer(text)
    if number is None:
        raise Refused(name + (b" is not a valid float" if is_real else b" is not an integer or out of range"))
    return number


def _bounds(low: bytes | None, high: bytes | None, is_real: bool) -> tuple[int, int]:
    least, most = (1 - INFINITE, INFINITE - 1) if is_real else (INTEGER_MIN, INTEGER_MAX)
    return (
        least if low is None else _number(low, is_real, b"LBOUND"),
        most if high is None else _number(high, is_real, b"UBOUND"))


def encode_increx(request: Request) -> Encoded:
    options, is_real, flags, time_at, unit = Options(request.args, 2), False, spec.FLAG_KEEP, 0, 0
    by = low = high = None
    while options.left:
        if by is None and ((is_real := options.take(b"BYFLOAT", 1)) or options.take(b"BYINT", 1)):
            if abs(_number(by := options.text(), is_real, b"Increment")) == INFINITE:
                raise Refused(errors.ERR_INCREX_INCREMENT)
        elif low is None and options.take(b"LBOUND", 1):
            low = options.text()
        elif high is None and options.take(b"UBOUND", 1):
            high = options.text()
        elif not flags & spec.INCREX_SATURATE and options.take(b"SATURATE"):
            flags |= spec.INCREX_SATURATE
        elif not flags & spec.INCREX_ENX and (flags & spec.FLAG_KEEP or time_at) and options.take(b"ENX"):
            flags |= spec.INCREX_ENX
        elif flags & spec.FLAG_KEEP and not flags & spec.INCREX_ENX and options.take(b"PERSIST"):
            flags ^= spec.FLAG_KEEP
        elif flags & spec.FLAG_KEEP and (name := next((name for name in TIMES if options.take(name, 1)), None)):
            flags, unit, time_at = flags ^ spec.FLAG_KEEP | TIMES[name][0], TIMES[name][1], options.skip()
        else:
            raise Refused(errors.ERR_SYNTAX)
    least, most = _bounds(low, high, is_real)
    if least > most:
        raise Refused(errors.ERR_INCREX_BOUNDS)
    if flags & spec.INCREX_ENX and not time_at:
        raise Refused(errors.ERR_INCREX_ENX)
    ms = request.time_ms(time_at, unit, flags & (spec.FLAG_RELATIVE | spec.FLAG_ABSOLUTE), 1) if time_at else 0
    texts = b" ".join([by or b"1", low or b"", high or b""])
    return request.single(spec.OP_INCREXFLOAT if is_real else spec.OP_INCREX, flags, ms, texts)


def _operands(call: Call, is_real: bool) -> tuple[int, int, int]:
    # The increment and the bounds. The encoder has checked them.
    by, low, high = (*call.items[0][1].split(b" ", 2), b"", b"")[:3]
    try:
        return _number(by, is_real, b""), *_bounds(low or None, high or None, is_real)
    except Refused:
        raise Refused(errors.ERR_SYNTAX) from None


def _store(call: Call, text: bytes, form: int) -> None:
    key = call.keys[0]
    old = call.store.deadline(key)
    keeps = call.flags & spec.FLAG_KEEP or call.flags & spec.INCREX_ENX and old
    expires = not keeps and call.flags & (spec.FLAG_RELATIVE | spec.FLAG_ABSOLUTE)
    if expires and call.deadline() <= call.time_ms:
        call.changed(call.store.delete(key))
        return
    call.store.put(key, text, old if keeps else call.deadline() if expires else 0, form)
    call.changed()
    if expires or old and not keeps:
        call.store.report(key, EVENT_EXPIRE if expires else EVENT_PERSIST)


def run_increx(call: Call) -> bytes:
    by, least, most = _operands(call, False)
    text = call.store.get(call.keys[0])
    old = 0 if text is None else parse_integer(text)
    if old is None:
        return errors.ERR_INTEGER
    new = max(least, min(old + by, most))
    if new != old + by and not call.flags & spec.INCREX_SATURATE:
        return array([integer(old), integer(0)])
    if not INTEGER_MIN <= new - old <= INTEGER_MAX:
        return errors.ERR_INCREX_APPLIED
    _store(call, b"%d" % new, spec.FORM_SET)
    return array([integer(new), integer(new - old)])


def _reals(call: Call, *numbers: int) -> bytes:
    return array([b",%b\r\n" % text if call.resp == 3 else bulk(text) for text in map(format_real, numbers)])


def run_increxfloat(call: Call) -> bytes:
    by, least, most = _operands(call, True)
    text = call.store.get(call.keys[0])
    old = 0 if text is None else parse_real(text)
    if old is None or abs(old) == INFINITE:
        return errors.ERR_REAL if old is None else errors.ERR_INCREX_VALUE
    if (total := add_reals(old, by)) is None:
        return errors.ERR_INFINITE
    new = max(least, min(total, most))
    if new != total and not call.flags & spec.INCREX_SATURATE:
        return _reals(call, old, 0)
    if (applied := add_reals(new, -old)) is None:
        return errors.ERR_INCREX_APPLIED_REAL
    _store(call, format_real(new), spec.FORM_TEXT)
    return _reals(call, new, applied)


def handled_increxfloat(op: Operation, lengths: list[int]) -> Handled:
    return Handled(2 * REAL_BYTES_MAX, _REAL_STEPS * REAL_WORK)


def cost_increxfloat(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    return _REAL_STEPS * cost_incrbyfloat(store, op, lengths, usual)
