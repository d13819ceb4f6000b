"""Find the functions that the rows of spec/ name in the command groups. For the compiled core the build does this."""

from typing import Any

from ...spec.operations import FUNCTIONS
from . import (
    bits,
    connection,
    databases,
    debug,
    dump,
    feed,
    keys,
    multiop,
    publish,
    request,
    scan,
    scripts,
    sessions,
    strings,
    users,
)

_GROUPS = (
    feed, request, strings, bits, keys, databases, scan, dump, debug, multiop, sessions, users, scripts, connection,
    publish,
)  # fmt: skip


def function(role: str, name: str) -> Any:
    """Return the function `role_name` of whichever group has it."""
    for group in _GROUPS:
        if found := getattr(group, f"{role}_{name}", None):
            return found
    raise ImportError(f"spec/ names {role}_{name}, which no command group has")


def functions(role: str) -> dict[int, Any]:
    """Return the functions of a role by opcode."""
    return {opcode: function(role, name) for opcode, name in FUNCTIONS[role].items()}
