"""Requests about scripts, and the two operations with which the master logs what no command could.

OP_SCRIPT only carries a request to the master, which runs it and logs its writes instead (replica/scripts.py).
"""

from ...codec.ops import Operation
from ...codec.reply import OK
from ...spec.errors import ERR_OPERATION
from ...spec.limits import SCRIPTS_AT
from ...spec.operations import (
    CATALOG_CLEAR,
    CATALOG_DELETE,
    OP_SCRIPT,
    SCRIPT_CHANGES,
)
from .call import Call
from .request import Command, Encoded, Request, encode_call, on_keys

# The subcommands that the master runs: their arity, and the flags of their operation.
_SCRIPT = {b"EXISTS": (-3, 0), b"FLUSH": (-2, 0), b"LOAD": (3, 0)}
_FUNCTION = {
    b"DELETE": (3, SCRIPT_CHANGES), b"DUMP": (2, 0), b"FLUSH": (-2, SCRIPT_CHANGES),
    b"LIST": (-2, 0), b"LOAD": (-3, SCRIPT_CHANGES), b"RESTORE": (-3, SCRIPT_CHANGES), b"STATS": (2, 0),
}  # fmt: skip


def encode_eval(request: Request) -> Encoded:
    return on_keys(OP_SCRIPT, request.row.flags, 0, request.args)


def encode_script(request: Request) -> Encoded:
    return _subcommand(request, _SCRIPT)


def encode_function(request: Request) -> Encoded:
    return _subcommand(request, _FUNCTION)


def _subcommand(request: Request, known: dict[bytes, tuple[int, int]]) -> Encoded:
    arity, flags = known.get(request.args[1].upper(), (0, 0))
    if not arity or not Command(arity, encode_call).fits(len(request.args)):
        return encode_call(request)
    return on_keys(OP_SCRIPT, flags, 0, request.args)


def run_script(call: Call) -> bytes:
    return ERR_OPERATION  # no master logs it


def check_catalog(op: Operation) -> bool:
    return op.flags <= CATALOG_CLEAR


def run_catalog(call: Call) -> bytes:
    """Change the database with the stored scripts and libraries. Only the master knows what its entries mean."""
    store, (key, value) = call.all.of(SCRIPTS_AT), call.items[0]
    if call.flags == CATALOG_CLEAR:
        call.all.shared.flush()
        store.clear()
    elif call.flags == CATALOG_DELETE:
        store.delete(key)
    else:
        store.put(key, value, 0)
    return OK
