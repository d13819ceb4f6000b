"""Which requests are plain: they go to one cell, don't block, and leave their connection as it is.

Most requests are, and one look-up tells a client all that it must know of them.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any

from ..request_keys import parts
from ..request_kinds import is_write
from ..spec.commands import COMMANDS
from .requests import LONG_WORDS, MESSAGES, READING_SCRIPTS, SCRIPTS, is_read

MULTIOP = "FPL.MULTIOP"


@dataclass(frozen=True, slots=True, eq=False)
class Plan:
    """How a plain request is sent."""

    in_session: bool
    is_shared: bool  # tasks may share a connection for it, since it holds up no request behind it
    needs_time: bool = False  # see `requests.needs_time`


READ = Plan(in_session=False, is_shared=True)
WRITE = Plan(in_session=True, is_shared=True)
SCRIPT = Plan(in_session=True, is_shared=False)
MESSAGE = Plan(in_session=True, is_shared=False)  # without `retry_publish` it is sent once, and in no session
LONG = Plan(in_session=True, is_shared=False, needs_time=True)


def _plans() -> dict[Any, Plan]:
    plans = {"ping": READ, **dict.fromkeys(MESSAGES, MESSAGE), **dict.fromkeys(SCRIPTS, SCRIPT)}
    for name, command in COMMANDS.items():
        flags = command.flags.split()
        has_keys = command.keys[0] or "movablekeys" in flags
        if has_keys and "blocking" not in flags and name not in READING_SCRIPTS and not name.startswith("fpl."):
            if is_write(name) or is_read([name]):
                plans.setdefault(name, WRITE if is_write(name) else READ)
    return {spelled: plan for name, plan in plans.items() for spelled in (name, name.upper())}


PLANS = _plans()
"""By the name of a command, in lower and in upper case."""


def plan_of_multiop(plans: set[Plan | None], words: int) -> Plan | None:
    """Return the plan of a MultiOp whose commands have these plans, or None if it is not plain."""
    if None in plans:
        return None
    if words > LONG_WORDS or plans.isdisjoint((WRITE, SCRIPT)):
        return LONG
    return WRITE if plans.isdisjoint((SCRIPT, MESSAGE)) else SCRIPT


def plan_of(args: Sequence[Any]) -> Plan | None:
    """Return the plan of a request, or None if it is not plain."""
    if args[0] != MULTIOP:
        return PLANS.get(args[0])
    return plan_of_multiop({PLANS.get(part[0]) for part in parts(args)}, len(args))
