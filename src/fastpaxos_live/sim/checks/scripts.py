"""Judge the scripts in the log: each is followed by exactly the writes that the model makes of it at that place.

So a script has seen the state to which its writes are applied, and nothing has come between them. To the other checks
it is then one operation, its MultiOp (`lua.py`), with the reply of the model.
"""

from collections import deque
from collections.abc import Iterator
from itertools import islice

from ...codec import ops
from ...spec import operations
from ..cell.link import decode
from .invariants import Violation
from .lua import MARK
from .model import Model
from .requests import record_of

Done = tuple[bytes, object, list[bytes]]
"""An operation as its client knows it, its reply, and the keys that may have changed."""


def run_entry(model: Model, logged: list[bytes]) -> Iterator[Done]:
    """Execute the operations of a log entry, those of a script as one. Raises Violation."""
    left = deque(logged)
    while left:
        operation = left.popleft()
        opcode = ops.op_code(operation, 0)
        if opcode == operations.OP_CATALOG:
            model.stamp += 1
        elif opcode == operations.OP_DEL and (key := ops.op_decode(operation, 0).items[0][0]).startswith(MARK):
            yield _script(model, key.removeprefix(MARK), left)
        elif (kept := _kept(operation)) is not None:
            if kept or _is_new(model, operation):
                raise Violation(f"a session takes {kept!r:.100} for the reply of a script that is not in the log")
            yield _record(model, operation)
        else:
            yield operation, *model.run(operation)


def _script(model: Model, multiop: bytes, left: deque[bytes]) -> Done:
    parts, (tests, then, _) = list(ops.op_parts(multiop)), ops.op_counts(ops.op_decode(multiop, 0).arg)
    passed = all(model.run(test)[0] for test in parts[:tests])
    chosen = parts[tests : tests + then] if passed else parts[tests + then :]
    writes = [part for part in chosen if not ops.is_read(ops.op_code(part, 0))]
    if list(islice(left, len(writes))) != writes:
        found = [ops.op_decode(write, 0) for write in islice(left, len(writes))]
        raise Violation(f"a script has seen another state: the log has {found!r:.300} for {multiop!r:.300}")
    for _ in writes:
        left.popleft()
    resp, model.resp = model.resp, 2  # in Lua
    reply, changed = model.run(multiop)  # like the mark, it takes one stamp itself
    model.resp = resp
    if not left or not _kept(left[0]):
        return multiop, reply, changed
    record = left.popleft()
    if not _is_new(model, record):
        raise Violation(f"a script has run although its session had answered it, or had ended: {multiop!r:.300}")
    known, kept, _ = _record(model, record)
    if kept != reply:
        raise Violation(f"a session keeps {kept!r:.200} for a script whose reply is {reply!r:.200}")
    return known, reply, changed


def _kept(operation: bytes) -> bytes | None:
    # Returns the reply in the record of a script's session: nothing for a repetition. None: it is another operation.
    if ops.op_code(operation, 0) != operations.OP_SESSION:
        return None
    opcode, _, _, items = ops.op_decode(operation, ops.op_inner(operation, 0))
    return items[0][1] if opcode == operations.OP_REPLY else None


def _is_new(model: Model, record: bytes) -> bool:
    _, _, number, [(id, _)] = ops.op_decode(record, 0)
    return id in model.sessions and number > model.sessions[id][0]


def _record(model: Model, record: bytes) -> Done:
    _, flags, number, [(id, _)] = ops.op_decode(record, 0)
    reply, _ = model.run(record)
    if isinstance(reply, bytes) and (decoded := reply.endswith(b"\r\n") and decode(reply, 0, 2 + flags)):
        reply = decoded[0]
    return record_of(id, number, flags), reply, []
