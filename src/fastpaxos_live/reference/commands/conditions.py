"""Writes that depend on a value or on its digest: the conditions of SET, DELEX, and DIGEST."""

from xxhash import xxh3_64_hexdigest

from ...codec.reply import OK, bulk, integer
from ...spec import operations as spec
from ...spec.errors import ERR_CONDITION, ERR_CONDITION_TYPE, ERR_DIGEST, ERR_SYNTAX
from ...spec.events import EVENT_EXPIRE
from .call import Call
from .request import Encoded, Refused, Request, option_of

CONDITIONS = {b"IFEQ": 0, b"IFNE": spec.IF_NOT, b"IFDEQ": spec.IF_DIGEST, b"IFDNE": spec.IF_DIGEST | spec.IF_NOT}
_DIGEST_BYTES = 16


def _digest(value: bytes) -> bytes:
    return xxh3_64_hexdigest(value).encode()


def run_xxh3(call: Call) -> bytes:
    call.read()
    value = call.store.whole(call.keys[0])
    return call.null if value is None else bulk(_digest(value))


def _holds(call: Call, value: bytes, operand: bytes) -> bool:
    if call.flags & spec.IF_DIGEST:
        if len(operand) != _DIGEST_BYTES:
            raise Refused(ERR_DIGEST)
        value, operand = _digest(value), operand.lower()
    return (value == operand) != bool(call.flags & spec.IF_NOT)


def assign(call: Call, key: bytes, value: bytes) -> None:
    """Give a key a value as SET does, with the deadline that the flags ask for."""
    call.changed()
    if not call.flags & (spec.FLAG_RELATIVE | spec.FLAG_ABSOLUTE):
        keeps = call.flags & spec.FLAG_KEEP and call.store.find(key) is not None
        call.store.put(key, value, call.store.deadline(key) if keeps else 0)
    elif call.deadline() <= call.time_ms:
        call.store.delete(key)
    else:
        call.store.put(key, value, call.deadline())
        call.store.report(key, EVENT_EXPIRE)


def set_if(request: Request, flags: int, ms: int, at: int) -> Encoded:
    """Encode a SET whose condition is the argument `at`."""
    condition, operand = request.args[at : at + 2]
    value = len(operand).to_bytes(4, "little") + operand + request.args[2]
    return request.single(spec.OP_SET_IF, flags | CONDITIONS[option_of(condition)], ms, value)


def run_set_if(call: Call) -> bytes:
    key, both = call.items[0]
    if (end := 4 + int.from_bytes(both[:4], "little")) > len(both):
        return ERR_SYNTAX
    if call.flags & spec.FLAG_GET:
        call.read()
    elif call.flags & spec.FLAG_NX and call.store.find(key) is not None:
        return call.null
    if (old := call.store.whole(key)) is None:
        holds = call.flags & (spec.IF_NOT | spec.FLAG_XX) == spec.IF_NOT
    else:
        holds = not call.flags & spec.FLAG_NX and _holds(call, old, both[4:end])
    if holds:
        assign(call, key, both[end:])
    if call.flags & spec.FLAG_GET and old is not None:
        return bulk(old)
    return OK if holds and not call.flags & spec.FLAG_GET else call.null


def encode_delex(request: Request) -> Encoded:
    args = request.args
    if len(args) == 2:
        return request.single(spec.OP_DEL)
    if len(args) != 4:
        raise request.bad_arity()
    return request.single(spec.OP_DELEX, CONDITIONS.get(option_of(args[2]), spec.IF_UNKNOWN), 0, args[3])


def run_delex(call: Call) -> bytes:
    key, operand = call.items[0]
    entry = call.store.checked(key)
    if entry is None:
        return integer(0)
    if entry.is_collection:
        return ERR_CONDITION_TYPE
    if call.flags & spec.IF_UNKNOWN:
        return ERR_CONDITION
    deleted = _holds(call, entry.value, operand) and call.store.delete(key)
    call.changed(deleted)
    return integer(deleted)
