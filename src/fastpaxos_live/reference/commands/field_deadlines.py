"""Commands on the deadlines of a hash's fields, and HGETDEL. All of them name their fields after the word FIELDS."""

from ...codec import fields as timed_fields
from ...codec.collection import Collection
from ...codec.integer import parse_integer
from ...codec.reply import array, bulk, integer
from ...spec.collections import FIELD_DEADLINE_MAX, TYPE_HASH
from ...spec.errors import ERR_SYNTAX
from ...spec.events import EVENT_HDEL, EVENT_HEXPIRE, EVENT_HPERSIST, EVENT_HSET
from ...spec.levels import LEVEL_VALKEY
from ...spec.operations import FLAG_GT, FLAG_KEEP, FLAG_LT, FLAG_NX, FLAG_XX
from ...spec.types import hashes as spec
from .call import Call
from .collections import collection, commit, remove_hidden, report
from .options import Options
from .request import Refused, option_of

_CONDITIONS = {b"NX": FLAG_NX, b"XX": FLAG_XX, b"GT": FLAG_GT, b"LT": FLAG_LT}
_KEY_MISSING, _KEY_PRESENT = FLAG_GT, FLAG_LT  # NX and XX of HSETEX, whose FNX and FXX are FLAG_NX and FLAG_XX
_TIMES = {
    b"PX": 0, b"EX": spec.FIELDS_SECONDS, b"PXAT": spec.FIELDS_ABSOLUTE,
    b"EXAT": spec.FIELDS_SECONDS | spec.FIELDS_ABSOLUTE,
}  # fmt: skip
_TOO_LATE = [spec.ERR_HPEXPIRE_TIME, spec.ERR_HEXPIRE_TIME, spec.ERR_HPEXPIREAT_TIME, spec.ERR_HEXPIREAT_TIME]
_SHOWN_BYTES = 128  # of an unknown argument


# --- arguments
def _deadline(call: Call, options: Options, form: int, too_late: bytes) -> int:
    """Read a time. The deadline may have passed, but is not 0."""
    if not form & spec.FIELDS_ABSOLUTE:
        call.all.shared.timed_epoch = call.all.shared.epoch
    if (number := options.integer()) < 0:
        raise Refused(spec.ERR_FIELDS_NEGATIVE)
    deadline = number * (1000 if form & spec.FIELDS_SECONDS else 1) + call.time_ms * (not form & spec.FIELDS_ABSOLUTE)
    if deadline > FIELD_DEADLINE_MAX:
        raise Refused(too_late)
    return max(call.to_log(deadline) if form & spec.FIELDS_ABSOLUTE else deadline, 1)


def _last_fields(call: Call, at: int, not_positive: bytes = spec.ERR_FIELDS_POSITIVE) -> list[bytes]:
    """Return the fields of a request that ends with them."""
    if not call.word_is(at, b"FIELDS"):
        raise Refused(spec.ERR_FIELDS_MISSING)
    if (count := parse_integer(call.words[at + 1]) or 0) < 1:
        raise Refused(not_positive)
    if count != len(call.words) - at - 2:
        raise Refused(spec.ERR_FIELDS_COUNT)
    return call.words[at + 2 :]


def _expire_options(call: Call) -> tuple[int, list[bytes]]:
    """Return the condition and the fields of HEXPIRE: in any order, as in Redis 8, but with the errors of 7.4."""
    options, condition, fields = Options(call.words, 1), 0, None
    while options.left:
        flag = _CONDITIONS.get(option_of(call.words[options.at]), 0)
        if flag and condition in (0, flag):
            condition = flag
            options.skip()
            continue
        count = parse_integer(options.text()) or 0 if fields is None and options.take(b"FIELDS", 1) else 0
        if not 0 < count <= options.left:
            fields = None
            break
        fields = call.words[options.skip(count) : options.at]
    at = 1 + (option_of(call.words[1]) in _CONDITIONS)
    return condition, fields or _last_fields(call, at, spec.ERR_HEXPIRE_POSITIVE)


def _ex_options(call: Call, *, sets: bool) -> tuple[int, int, list[bytes]]:
    """Return flags, the deadline and the fields of HGETEX, or of HSETEX with the values. PERSIST is FLAG_KEEP."""
    options, flags, deadline, words = Options(call.words, 0), 0, 0, None
    while options.left:
        word = options.text()
        name = option_of(word)
        if name == b"FIELDS":
            if words is not None:
                raise Refused(spec.ERR_FIELDS_TWICE)
            if not options.left:
                raise Refused(spec.ERR_HSETEX_ARITY if sets else spec.ERR_HGETEX_ARITY)
            if (count := options.integer(spec.ERR_FIELDS_NUMBER, 1, spec.FIELDS_MAX) << sets) > options.left:
                raise Refused(spec.ERR_FIELDS_FEW)
            words = call.words[options.skip(count) : options.at]
        elif name in _TIMES or name == (b"KEEPTTL" if sets else b"PERSIST"):
            if deadline or flags & FLAG_KEEP:
                raise Refused(spec.ERR_HSETEX_TIMES if sets else spec.ERR_HGETEX_TIMES)
            if name not in _TIMES:
                flags |= FLAG_KEEP
            elif not options.left:
                raise Refused(spec.ERR_FIELDS_NO_TIME)
            else:
                too_late = spec.ERR_HSETEX_TIME if sets else spec.ERR_HGETEX_TIME
                deadline = _deadline(call, options, _TIMES[name], too_late)
        elif sets and name in (b"FNX", b"FXX"):
            if flags & (FLAG_NX | FLAG_XX):
                raise Refused(spec.ERR_HSETEX_CONDITIONS)
            flags |= _CONDITIONS[name[1:]]
        elif sets and name in (b"NX", b"XX") and call.all.level >= LEVEL_VALKEY:
            flags |= _KEY_MISSING if name == b"NX" else _KEY_PRESENT
            if flags & _KEY_MISSING and flags & _KEY_PRESENT:
                raise Refused(ERR_SYNTAX)
        else:
            shown = word.partition(b"\0")[0][:_SHOWN_BYTES].replace(b"\r", b" ").replace(b"\n", b" ")
            raise Refused(b"-ERR unknown argument: %b\r\n" % shown)
    if words is None:
        raise Refused(spec.ERR_FIELDS_ABSENT)
    return flags, deadline, words


# --- what the writes share
def _has_passed(call: Call, deadline: int) -> bool:
    return 0 < deadline <= max(call.time_ms, call.all.shared.time_ms)


def _move_deadline(call: Call, c: Collection, field: bytes, deadline: int) -> int:
    """Change the deadline of an existing field; delete the field if it has passed. Return HEXPIRE's reply."""
    call.changed()
    if _has_passed(call, deadline):
        timed_fields.delete(c, field)
        return spec.FIELD_DELETED
    timed_fields.set_deadline(c, field, deadline)
    call.all.shared.timed_fields += deadline > 0
    return spec.FIELD_CHANGED


def _commit_deadlines(call: Call, c: Collection, deadline: int) -> None:
    commit(call, c, EVENT_HDEL if _has_passed(call, deadline) else EVENT_HEXPIRE if deadline else EVENT_HPERSIST)


def _get_and_move(call: Call, c: Collection, fields: list[bytes], deadline: int, *, moves: bool) -> bytes:
    remove_hidden(call, c, fields)
    call.afford(len(fields), 0, sum(len(c.get(field) or b"") for field in fields))
    replies = []
    for field in fields:
        value = c.get(field)
        replies.append(call.null if value is None else bulk(value))
        if value is not None and moves and (deadline or timed_fields.deadline_of(c, field)):
            _move_deadline(call, c, field, deadline)
    _commit_deadlines(call, c, deadline)
    return array(replies)


# --- the commands
def run_httl(call: Call) -> bytes:
    c, shared = collection(call, 0, TYPE_HASH), call.all.shared
    unit = 1000 if call.flags & spec.FIELDS_SECONDS else 1
    now = max(call.time_ms, shared.least_ms)

    def left(field: bytes) -> int:
        if timed_fields.get(c, field, shared.time_ms) is None:
            return spec.FIELD_MISSING
        deadline = timed_fields.deadline_of(c, field)
        ms = call.to_wall(deadline) if call.flags & spec.FIELDS_ABSOLUTE else max(deadline - now, 0)
        return (ms + unit - 1) // unit if deadline else spec.FIELD_LASTS

    return array([integer(left(field)) for field in _last_fields(call, 0)])


def run_hexpire(call: Call) -> bytes:
    c, form = collection(call, 0, TYPE_HASH), call.flags & (spec.FIELDS_SECONDS | spec.FIELDS_ABSOLUTE)
    deadline = _deadline(call, Options(call.words, 0), form, _TOO_LATE[form])
    condition, fields = _expire_options(call)
    remove_hidden(call, c, fields)

    def expire(field: bytes) -> int:
        if c.get(field) is None:
            return spec.FIELD_MISSING
        old = timed_fields.deadline_of(c, field)  # none counts as infinitely late
        holds = {FLAG_NX: not old, FLAG_XX: old > 0, FLAG_GT: 0 < old < deadline, FLAG_LT: not 0 < old <= deadline}
        return _move_deadline(call, c, field, deadline) if holds.get(condition, True) else spec.FIELD_KEPT

    replies = [integer(expire(field)) for field in fields]
    _commit_deadlines(call, c, deadline)
    return array(replies)


def run_hpersist(call: Call) -> bytes:
    c, fields = collection(call, 0, TYPE_HASH), _last_fields(call, 0)
    remove_hidden(call, c, fields)

    def persist(field: bytes) -> int:
        if c.get(field) is None:
            return spec.FIELD_MISSING
        return _move_deadline(call, c, field, 0) if timed_fields.deadline_of(c, field) else spec.FIELD_LASTS

    replies = [integer(persist(field)) for field in fields]
    _commit_deadlines(call, c, 0)
    return array(replies)


def run_hgetdel(call: Call) -> bytes:
    return _get_and_move(call, collection(call, 0, TYPE_HASH), _last_fields(call, 0), 1, moves=True)


def run_hgetex(call: Call) -> bytes:
    c = collection(call, 0, TYPE_HASH)
    flags, deadline, fields = _ex_options(call, sets=False)
    return _get_and_move(call, c, fields, deadline, moves=deadline > 0 or flags == FLAG_KEEP)


def run_hsetex(call: Call) -> bytes:
    flags, deadline, words = _ex_options(call, sets=True)
    c, fields = collection(call, 0, TYPE_HASH), words[::2]
    if flags & (_KEY_MISSING if c.exists else _KEY_PRESENT):
        return integer(0)
    remove_hidden(call, c, fields)
    if flags & (FLAG_NX | FLAG_XX) and any((c.get(field) is None) != bool(flags & FLAG_NX) for field in fields):
        return integer(0)
    for field, value in zip(fields, words[1::2], strict=True):
        c.put(field, value)
        if not flags & FLAG_KEEP:
            _move_deadline(call, c, field, 0 if _has_passed(call, deadline) else deadline)
    call.changed(len(fields) * bool(flags & FLAG_KEEP))
    commit(call, c, EVENT_HSET)
    if _has_passed(call, deadline):
        for field in fields:
            timed_fields.delete(c, field)
        commit(call, c, EVENT_HDEL)
    elif deadline:
        report(call, 0, EVENT_HEXPIRE)
    return integer(1)
