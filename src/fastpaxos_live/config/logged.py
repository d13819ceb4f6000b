"""The settings that CONFIG SET stores in the log of a cell, as texts by name (docs/internals/settings.md)."""

from collections.abc import Mapping
from difflib import get_close_matches
from typing import NamedTuple

from ..spec.eviction import POLICIES
from .redis_only import OLD_NAMES
from .rows import Scope
from .settings import BY_NAME

MAXMEMORY = "maxmemory"
POLICY = "maxmemory-policy"
EVENTS = "notify-keyspace-events"
OBEYS = "obey_appendfsync"

# The log has these marks beside the settings.
OBEYS_GENERATION = "obey_generation"  # the generation of the cell when its operator set OBEYS
HAS_MAXMEMORY = "has_maxmemory"  # MAXMEMORY holds also without eviction; a table stored at level 3 may have a stale one

# Lists begin with these settings.
_FIRST = (
    "fsync obey_appendfsync batch_bytes window maxmemory maxmemory-policy maxmemory-clients client-query-buffer-limit "
    "client-output-buffer-limit timeout tcp-keepalive tracking-table-max-keys notify-keyspace-events"
).split()
OF_CELL = tuple(dict.fromkeys([*_FIRST, *(name for name, row in BY_NAME.items() if row.use.scope is Scope.CELL)]))
"""The names of the settings that a change sets for the whole cell."""

OF_TRIALS = tuple(name for name in BY_NAME if BY_NAME[name].use.may_be_tried)
"""The names of the settings that a trial may change. It changes them at all replicas."""

_SPELLINGS = {"appendfsync": "fsync"} | {old: name for old, name in OLD_NAMES.items() if name in OF_CELL}
_SPELLINGS |= {word.replace("_", "-"): name for name in OF_CELL for word in (BY_NAME[name].key, name)}


class Row(NamedTuple):
    """A setting, as FPL.CONFIG GET returns it."""

    name: str
    value: str
    source: str  # "cell", "file", "default" or "trial"
    own: str  # the value at this replica after a reset, or after the trial


def setting_named(word: str) -> str:
    """Return the name of a setting of the cell, given its name in Redis or its key in the file. Raises ValueError."""
    spelling = word.strip().lower().replace("_", "-")
    for table in "limits", "cell", "redis":
        spelling = spelling.removeprefix(f"{table}.")
    if spelling in _SPELLINGS:
        return _SPELLINGS[spelling]
    for name, row in BY_NAME.items():
        if spelling in (name, row.key.replace("_", "-")) and not row.use.is_fixed:
            command = "CONFIG SET" if spelling == name else f"CONFIG SET {name}"
            raise ValueError(f"'{word}' is a setting of each replica: send {command} to those that should change")
    close = get_close_matches(spelling, _SPELLINGS, 1, 0.75)
    advice = f"did you mean {_SPELLINGS[close[0]]}?" if close else "`fastpaxos-live config get` lists them"
    raise ValueError(f"'{word}' is not among the settings that a serving cell can change: {advice}")


def tried_named(word: str) -> str:
    """Return the name of a setting that a trial may change, as `setting_named` does. Raises ValueError."""
    spelling = word.strip().lower().replace("_", "-").removeprefix("limits.")
    name = spelling if spelling in OF_TRIALS else _SPELLINGS.get(spelling)
    if name not in OF_TRIALS:
        raise ValueError(f"a trial can't change '{word}', only {', '.join(sorted(OF_TRIALS))}")
    return str(name)


def evicts(settings: Mapping[str, str]) -> bool:
    """Return whether these settings have a policy that evicts keys."""
    return POLICIES.get(settings.get(POLICY, ""), 0) > 0


def has_limit(logged: Mapping[str, str]) -> bool:
    """Return whether the `maxmemory` among these logged settings holds."""
    return HAS_MAXMEMORY in logged or evicts(logged)
