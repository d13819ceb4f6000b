"""Operations that only MultiOp needs, and those about versions and epochs: `run_x` executes `OP_X`."""

from ...codec.ops import op_database, op_decode, op_encode
from ...codec.reply import integer
from ...spec.limits import DATABASES_MAX
from ...spec.operations import OP_TEST, TEST_EPOCH, TEST_NOWHERE, TEST_PRESENT, TEST_UNCHANGED, TEST_VERSION
from ..store.created import created_hash
from ..store.databases import Databases
from .call import Call


def run_test(call: Call) -> bytes:
    key, wanted = call.items[0]
    if call.flags & TEST_EPOCH:
        order = _order(call.all.shared.epoch, call.arg)
    elif call.flags & TEST_VERSION:
        order = _order(call.store.version(key), call.arg)
    elif call.flags & TEST_UNCHANGED:
        return integer(_is_unchanged(call, key))
    else:
        value = call.store.whole(key)
        if value is None:
            return integer(0)
        order = (value > wanted) - (value < wanted)
    return integer(call.flags >> (order + 1) & 1)  # as TEST_LESS, TEST_EQUAL and TEST_GREATER are


def _is_unchanged(call: Call, key: bytes) -> bool:
    # Returns whether a key is as it was after write `arg`. If other keys came into the database since, this is known
    # only of a key that no database had.
    store, since = call.store, call.arg
    version, swapped = store.version(key), call.all.shared.created.swapped(store.number) > since
    if version or call.flags & TEST_PRESENT:
        return call.flags & TEST_PRESENT > 0 and 0 < version <= since and not swapped
    if swapped and not call.flags & TEST_NOWHERE:
        return False
    databases = range(DATABASES_MAX) if swapped else [store.number]
    return all(store.created(key, number) <= since for number in databases)


def watch(all: Databases, database: int, key: bytes) -> bytes:
    """Return the test that a key is as it is now."""
    having = all.having(key)
    flags = TEST_PRESENT if database in having else 0 if having else TEST_NOWHERE
    if database not in having:
        all.shared.created.watch(created_hash(key, database), all.shared.stamp)
    return op_encode(OP_TEST, TEST_UNCHANGED | flags, all.shared.stamp, [(key, b"")], database)


def stayed_missing(all: Databases, test: bytes) -> bool:
    """Return whether this is the test of a watched key that has been missing ever since, as far as is known here."""
    _, flags, since, [(key, _)] = op_decode(test, 0)
    created, database = all.shared.created, op_database(test, 0)
    if flags & ~TEST_NOWHERE != TEST_UNCHANGED or created.swapped(database) > since:
        return False
    return 0 < created.watched(created_hash(key, database)) <= since


def _order(number: int, other: int) -> int:
    return (number > other) - (number < other)


def run_version(call: Call) -> bytes:
    call.read()
    return integer(call.store.version(call.items[0][0]))


def run_epoch(call: Call) -> bytes:
    return integer(call.all.shared.epoch)


def run_literal(call: Call) -> bytes:
    return call.items[0][1]
