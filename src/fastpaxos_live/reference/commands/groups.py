"""Find the functions that the rows of spec/ name in the command groups. For the compiled core the build does this."""

from importlib import import_module
from pkgutil import iter_modules
from typing import Any

from ...spec.operations import FUNCTIONS
from . import __path__

_CALLERS = {"apply", "bounds", "cost", "dispatch", "groups", "parse", "rehash", "reply_bounds", "scratch", "weights"}
_GROUPS = [import_module(f".{one.name}", __package__) for one in iter_modules(__path__) if one.name not in _CALLERS]


def function(role: str, name: str) -> Any:
    """Return the function `role_name` of whichever group has it."""
    for group in _GROUPS:
        if found := getattr(group, f"{role}_{name}", None):
            return found
    raise ImportError(f"spec/ names {role}_{name}, which no command group has")


def functions(role: str) -> dict[int, Any]:
    """Return the functions of a role by opcode."""
    return {opcode: function(role, name) for opcode, name in FUNCTIONS[role].items()}
