"""PING and ECHO. Their replies need no data: inside a transaction such a reply becomes an OP_LITERAL."""

from ...codec.ops import Operation
from ...codec.reply import bulk
from ..store.store import Store
from .call import Call
from .request import REPLY, Encoded, Request


def encode_ping(request: Request) -> Encoded:
    if len(request.args) > 2:
        raise request.bad_arity()
    return Encoded(REPLY, b"+PONG\r\n") if len(request.args) == 1 else encode_echo(request)


def encode_echo(request: Request) -> Encoded:
    return Encoded(REPLY, bulk(request.args[1]))


def run_literal(call: Call) -> bytes:
    return call.items[0][1]


def bound_literal(store: Store, op: Operation, growth: int) -> int:
    return len(op.items[0][1])
