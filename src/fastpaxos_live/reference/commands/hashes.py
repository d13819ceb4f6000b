"""Commands on hashes. hashes_sets.py has those that they share with sets."""

from ...codec import fields as timed_fields
from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX, INTEGER_MIN, parse_integer
from ...codec.ops import Operation
from ...codec.real import INFINITE, REAL_BYTES_MAX, add_reals, format_real, parse_real
from ...codec.reply import OK, array, bulk, integer
from ...spec.collections import TYPE_HASH
from ...spec.errors import ADVICE_PAGES, ERR_INFINITE, ERR_OVERFLOW, ERR_REAL
from ...spec.events import EVENT_HINCRBY, EVENT_HINCRBYFLOAT, EVENT_HSET
from ...spec.operations import COST_DIGIT, COST_REAL
from ...spec.types.hashes import (
    ERR_HASH_INFINITE,
    ERR_HASH_INTEGER,
    ERR_HASH_REAL,
    ERR_HMSET_ARITY,
    ERR_HSET_ARITY,
    HSET_OK,
)
from ..store.store import Store
from .call import Call
from .collections import collection, commit, remove_hidden


def _value(call: Call, field: bytes) -> bytes | None:
    return timed_fields.get(collection(call, 0, TYPE_HASH), field, call.all.shared.time_ms)


def _open_for(call: Call, fields: list[bytes]) -> Collection:
    c = collection(call, 0, TYPE_HASH)
    remove_hidden(call, c, fields)
    return c


def run_hget(call: Call) -> bytes:
    value = _value(call, call.words[0])
    return call.null if value is None else bulk(value)


def run_hmget(call: Call) -> bytes:
    values = [_value(call, field) for field in call.words]
    if call.exceeds_reply(sum(len(value) for value in values if value)):
        return call.reply_refusal(ADVICE_PAGES)
    return array([call.null if value is None else bulk(value) for value in values])


def run_hstrlen(call: Call) -> bytes:
    return integer(len(_value(call, call.words[0]) or b""))


def run_hset(call: Call) -> bytes:
    if len(call.words) % 2:
        return ERR_HMSET_ARITY if call.flags & HSET_OK else ERR_HSET_ARITY
    c = _open_for(call, call.words[::2])
    added = sum(timed_fields.put(c, *pair) for pair in zip(call.words[::2], call.words[1::2], strict=True))
    commit(call, c, EVENT_HSET)
    call.changed(len(call.words) // 2)
    return OK if call.flags & HSET_OK else integer(added)


def _set_field(call: Call, c: Collection, value: bytes, event: int) -> None:
    c.put(call.words[0], value)
    commit(call, c, event)
    call.changed()


def run_hsetnx(call: Call) -> bytes:
    c = _open_for(call, call.words[:1])
    is_new = c.get(call.words[0]) is None
    if is_new:
        _set_field(call, c, call.words[1], EVENT_HSET)
    return integer(is_new)


def run_hincrby(call: Call) -> bytes:
    increment = call.integer(1)
    c = _open_for(call, call.words[:1])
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
    c = _open_for(call, call.words[:1])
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
