"""The examples in the rows of commands, and the commands that only the compiled core has."""

from collections.abc import Iterable

from fastpaxos_live.reference.commands.dispatch import LACKED
from fastpaxos_live.spec.commands import COMMANDS

ON_STRINGS = "string", "bitmap", "generic"
MAKING = dict.fromkeys(ON_STRINGS, "SET {k} 1") | {
    "hash": "HSET {k} m1 1",
    "set": "SADD {k} m1",
    "list": "RPUSH {k} m1",
    "sorted-set": "ZADD {k} 1 m1",
    "geo": "GEOADD {k} 1 1 m1",
    "hyperloglog": "PFADD {k} m1",
    "stream": "XADD {k} 1 f v",
}
"""By group: the request that makes a key for its examples."""
ROWS = [row for row in COMMANDS.values() if row.example]


def has_twin(name: str) -> bool:
    """Return whether the reference core has this command, too."""
    return name.partition("|")[0].upper().encode() not in LACKED


def for_core(core: str, lines: Iterable[str]) -> list[str]:
    """Return the lines of requests that this core can run."""
    return [line for line in lines if core in ("cython", "compiled") or all(map(has_twin, line.split()))]
