"""Find the functions that the rows of spec/ name in the command groups. For the compiled core the build does this."""

from importlib import import_module
from pkgutil import iter_modules
from typing import Any, NoReturn

from ...spec.operations import FUNCTIONS
from . import __path__

_CALLERS = {"apply", "bounds", "cost", "dispatch", "groups", "parse", "rehash", "reply_bounds", "scratch", "weights"}
_GROUPS = [import_module(f".{one.name}", __package__) for one in iter_modules(__path__) if one.name not in _CALLERS]


def function(role: str, name: str) -> Any:
    """Return the function `role_name` of whichever group has it, or None if only the compiled core has it."""
    return next(filter(None, (getattr(group, f"{role}_{name}", None) for group in _GROUPS)), None)


LACKED = {opcode for role, names in FUNCTIONS.items() for opcode, name in names.items() if not function(role, name)}
"""The opcodes of the operations that have no twin here."""


def _lacked(*_: object) -> NoReturn:
    # A reply in its place would let this replica's data differ from that of the others.
    raise RuntimeError("a peer has sent an operation that only the compiled core has: restart with --core compiled")


def functions(role: str) -> dict[int, Any]:
    """Return the functions of a role by opcode."""
    return {opcode: function(role, name) or _lacked for opcode, name in FUNCTIONS[role].items()}
