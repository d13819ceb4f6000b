"""Operations on keys, independent of their values: `run_x` executes `OP_X`."""

from ...codec.reply import ERR_NO_KEY, NONE, OK, STRING, integer
from ...spec.operations import FLAG_ABSOLUTE, FLAG_GT, FLAG_LT, FLAG_NX, FLAG_XX, FLUSH_ALL
from ..store.store import Store
from .call import Call


def run_exists(call: Call) -> bytes:
    return integer(sum(value is not None for value in call.read()))


def run_type(call: Call) -> bytes:
    return NONE if call.read()[0] is None else STRING


def run_ttl(call: Call) -> bytes:
    key = call.items[0][0]
    if call.read()[0] is None:
        return integer(-2)
    deadline = call.store.deadline(key)
    if not deadline:
        return integer(-1)
    ms = deadline if call.flags & FLAG_ABSOLUTE else max(deadline - max(call.time_ms, call.all.shared.least_ms), 0)
    return integer((ms + call.arg // 2) // call.arg)  # arg is the unit in ms


def run_del(call: Call) -> bytes:
    deleted = sum(call.store.delete(key) for key, _ in call.items)
    call.changed(deleted)
    return integer(deleted)


def run_expire(call: Call) -> bytes:
    key, flags, deadline = call.items[0][0], call.flags, call.deadline()
    if call.store.get(key) is None:
        return integer(0)
    old = call.store.deadline(key)  # no deadline counts as infinitely late
    if (
        (flags & FLAG_NX and old)
        or (flags & FLAG_XX and not old)
        or (flags & FLAG_GT and (not old or deadline <= old))
        or (flags & FLAG_LT and old and deadline >= old)
    ):
        return integer(0)
    call.move_deadline(key, deadline)
    return integer(1)


def run_persist(call: Call) -> bytes:
    key = call.items[0][0]
    if not call.store.deadline(key):
        return integer(0)
    call.store.set_deadline(key, 0)
    call.changed()
    return integer(1)


def _copy(call: Call, target: Store, destination: bytes) -> bool:
    # Copies the value and the deadline of the first key to another one, perhaps of another database, unless that exists
    # and must not.
    source = call.items[0][0]
    other = target.get(destination)
    if call.flags & FLAG_NX and other is not None:
        return False
    if source != destination or target is not call.store:
        value = call.store.whole(source) or b""
        target.put(destination, value, call.store.deadline(source), call.store.form(source))
    call.changed()
    return True


def run_copy(call: Call) -> bytes:
    return integer(call.read(0, 1)[0] is not None and _copy(call, call.target(), call.items[-1][0]))


def run_move(call: Call) -> bytes:
    key = call.items[0][0]
    return integer(call.store.get(key) is not None and _copy(call, call.target(), key) and call.store.delete(key))


def run_rename(call: Call) -> bytes:
    source, destination = call.items[0][0], call.items[-1][0]
    if call.store.get(source) is None:
        return ERR_NO_KEY
    if done := source != destination and _copy(call, call.store, destination):
        call.store.delete(source)
    return integer(done) if call.flags & FLAG_NX else OK


def run_dbsize(call: Call) -> bytes:
    return integer(call.store.size)


def run_swapdb(call: Call) -> bytes:
    call.all.swap(call.flags, call.arg)
    call.changed()
    return OK


def run_flush(call: Call) -> bytes:
    call.all.shared.flush()
    if call.flags & FLUSH_ALL:
        call.all.clear()
    else:
        call.store.clear()
    return OK
