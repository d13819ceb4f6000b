"""Commands on hashes. members.py has those that they share with sets."""

from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.ops import Operation
from ...codec.real import INFINITE, REAL_BYTES_MAX, add_reals, format_real, parse_real
from ...codec.reply import OK, array, bulk, integer
from ...spec.collections import TYPE_HASH
from ...spec.errors import ERR_INFINITE, ERR_OVERFLOW, ERR_REAL, ERR_REPLY
from ...spec.events import EVENT_HINCRBY, EVENT_HINCRBYFLOAT, EVENT_HSET
from ...spec.operations import COST_DIGIT, COST_REAL, REPLY_BYTES_MAX
from ...spec.types.hashes import (
    ERR_HASH_INFINITE,
    ERR_HASH_INTEGER,
    ERR_HASH_REAL,
    ERR_HMSET_ARITY,
    ERR_HSET_ARITY,
    HSET_OK,
)
from ..store.collection import Collection
from ..store.store import Store
from .call import Call
from .collections import collection, commit


def run_hget(call: Call) -> bytes:
    value = collection(call, 0, TYPE_HASH).get(call.words[0])
    return call.null if value is None else bulk(value)


def run_hmget(call: Call) -> bytes:
    values = list(map(collection(call, 0, TYPE_HASH).get, call.words))
    if sum(len(value) for value in values if value) > REPLY_BYTES_MAX:
        return ERR_REPLY
    return array([call.null if value is None else bulk(value) for value in values])


def run_hstrlen(call: Call) -> bytes:
    return integer(len(collection(call, 0, TYPE_HASH).get(call.words[0]) or b""))


def run_hset(call: Call) -> bytes:
    if len(call.words) % 2:
        return ERR_HMSET_ARITY if call.flags & HSET_OK else ERR_HSET_ARITY
    c = collection(call, 0, TYPE_HASH)
    added = sum(map(c.put, call.words[::2], call.words[1::2]))
    commit(call, c, EVENT_HSET)
    call.changed(len(call.words) // 2)
    return OK if call.flags & HSET_OK else integer(added)


def _set_field(call: Call, c: Collection, value: bytes, event: int) -> None:
    c.put(call.words[0], value)
    commit(call, c, event)
    call.changed()


def run_hsetnx(call: Call) -> bytes:
    c = collection(call, 0, TYPE_HASH)
    is_new = c.get(call.words[0]) is None
    if is_new:
        _set_field(call, c, call.words[1], EVENT_HSET)
    return integer(is_new)


def run_hincrby(call: Call) -> bytes:
    increment = call.integer(1)
    c = collection(call, 0, TYPE_HASH)
    text = c.get(call.words[0])
    number = 0 if text is None else parse_integer(text)
    if number is None:
        return ERR_HASH_INTEGER
    number += increment
    if not INTEGER_MIN <= number <= INTEGER_MAX:
        return ERR_OVERFLOW
    _set_field(call, c, b"%d" % number, EVENT_HINCRBY)
    return integer(number)


def run_hincrbyfloat(call: Call) -> bytes:
    increment = parse_real(call.words[1])
    if increment is None:
        return ERR_REAL
    if abs(increment) == INFINITE:
        return ERR_HASH_INFINITE
    c = collection(call, 0, TYPE_HASH)
    text = c.get(call.words[0])
    number = 0 if text is None else parse_real(text)
    if number is None:
        return ERR_HASH_REAL
    total = add_reals(number, increment)
    if total is None:
        return ERR_INFINITE
    _set_field(call, c, format_real(total), EVENT_HINCRBYFLOAT)
    return bulk(format_real(total))


def cost_hincrbyfloat(store: Store, op: Operation, lengths: list[int], usual: int) -> int:
    # To find the stored number would take longer than most sums.
    return COST_REAL + COST_DIGIT * REAL_BYTES_MAX
