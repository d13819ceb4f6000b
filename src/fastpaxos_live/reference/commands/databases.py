"""Commands on whole databases: SELECT, DBSIZE, SWAPDB, FLUSHDB and FLUSHALL."""

from ...codec.integer import parse_integer
from ...codec.ops import Operation
from ...codec.reply import OK, integer
from ...spec.errors import ERR_INDEX, ERR_SYNTAX
from ...spec.limits import DATABASES_MAX
from ...spec.operations import FLUSH_ALL, OP_FLUSH, OP_SWAPDB
from .call import Call
from .request import SELECT, Encoded, Refused, Request, operation, option_of

INT_MAX = (1 << 31) - 1


def database_of(request: Request, at: int) -> int:
    """Return an argument as the number of a database. Raises Refused."""
    number = request.integer(at)
    if not ~INT_MAX <= number <= INT_MAX:
        raise Refused(b"value is out of range, value must between %d and %d" % (~INT_MAX, INT_MAX))
    if not 0 <= number < DATABASES_MAX:
        raise Refused(ERR_INDEX)
    return number


def encode_select(request: Request) -> Encoded:
    return Encoded(SELECT, bytes([database_of(request, 1)]))


def run_dbsize(call: Call) -> bytes:
    return integer(call.store.size)


def encode_swapdb(request: Request) -> Encoded:
    numbers = []
    for text, which in zip(request.args[1:], (b"first", b"second"), strict=True):
        number = parse_integer(text)
        if number is None or not ~INT_MAX <= number <= INT_MAX:
            raise Refused(b"invalid %b DB index" % which)
        numbers.append(number)
    if not all(0 <= number < DATABASES_MAX for number in numbers):
        raise Refused(ERR_INDEX)
    return operation(OP_SWAPDB, numbers[0], numbers[1], [])


def check_swapdb(op: Operation) -> bool:
    return op.flags < DATABASES_MAX


def run_swapdb(call: Call) -> bytes:
    call.all.swap(call.flags, call.arg)
    call.changed()
    return OK


def encode_flush(request: Request) -> Encoded:
    if [*map(option_of, request.args[1:])] not in ([], [b"ASYNC"], [b"SYNC"]):
        raise Refused(ERR_SYNTAX)
    return operation(OP_FLUSH, request.row.flags, 0, [])


def run_flush(call: Call) -> bytes:
    call.all.shared.flush()
    if call.flags & FLUSH_ALL:
        call.all.clear()
    else:
        call.all.flush(call.store)
    return OK
