"""Rewrite the tests of watched keys, so that EXEC does not fail because of other keys.

The test of a watched key that did not exist fails if a key in the same hash bucket was created after the write that
the test names (`store/created.py`). The master knows more: whether this very key was created so far, and which writes
are under way before the transaction. So it names a later write in the test, and other keys don't matter.
docs/internals/protocol.md, "Transactions", has the argument.
"""

from itertools import islice

from ...codec.frames import value_header
from ...codec.ops import is_read, op_code, op_counts, op_database, op_decode, op_encode, op_parts, op_request, op_size
from ...spec.formats import ITEM_BYTES, OP_BYTES, VALUE_BYTES
from ..commands.multiop import stayed_missing
from ..log.paxos import PaxosLog
from ..store.created import created_hash
from ..store.databases import Databases
from .batch import Batches
from .client import Batch

_LAST_WRITE = (1 << 63) - 1  # no write is later


def renew(dbs: Databases, log: PaxosLog, batches: Batches, transaction: bytes, at_once: bool) -> bytes:
    """Return a transaction with rewritten tests. It must run at once, or else enter a batch right now."""
    at = op_request(transaction)
    tests = list(islice(op_parts(transaction), op_counts(op_decode(transaction, at).arg)[0]))
    missing = [stayed_missing(dbs, test) for test in tests]
    under_way = [] if at_once or not any(missing) else _under_way(log, batches)
    if under_way is None:
        return transaction
    for number, test in enumerate(tests):
        if missing[number]:
            opcode, flags, _, items = op_decode(test, 0)
            written = any(created_hash(items[0][0], 0) in batch.written for batch in under_way)
            since = dbs.shared.stamp if at_once or written else _LAST_WRITE
            tests[number] = op_encode(opcode, flags, since, items, op_database(test, 0))
    head = transaction[: at + OP_BYTES + ITEM_BYTES] + b"".join(tests)
    return head + transaction[len(head) :]


def _under_way(log: PaxosLog, batches: Batches) -> list[Batch] | None:
    """Return the batches of all writes under way; None if one has timed out, or may create keys it doesn't name."""
    found = []
    for instance in range(log.applied() + 1, log.proposed() + 1):
        value = log.value(instance)
        header, batch = value_header(value), batches.in_flight.get(instance)
        if not header.operations:
            continue
        if batch is None or batch.checksum != header.checksum or batch.growth.swaps:
            return None
        _index(batch, memoryview(value)[VALUE_BYTES:])
        found.append(batch)
    with memoryview(batches.open.body) as body:
        _index(batches.open, body)
    return None if batches.open.growth.swaps else [*found, batches.open]


def _index(batch: Batch, operations: memoryview) -> None:
    """Note which keys the writes of a batch name, in any database. Each write is read only once."""
    while batch.indexed < len(operations):
        for part in op_parts(operations, batch.indexed):
            if not is_read(op_code(part, 0)):
                batch.written.update(created_hash(key, 0) for key, _ in op_decode(part, 0).items)
        batch.indexed += op_size(operations, batch.indexed)
