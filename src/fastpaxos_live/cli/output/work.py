"""Tables of where the loops of a master and a follower spend their time, alone or beside an earlier profile."""

import json
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from rich.table import Table
from rich.text import Text

from ...server.admin.work import KINDS
from ...text import InputError, escape, read_text
from .style import bare_table

Profile = Mapping[str, Any]  # of one replica, as `server.admin.profile.difference` returns it

FILE_BYTES_MAX = 16 << 20
COMMANDS_MAX = 10
SHARE_MIN = 0.0005  # a row below this in each column would show only zeros


def by_role(result: Mapping[str, Any]) -> dict[str, Profile]:
    """Return the profiles of the master and of one follower, as far as a result has them by kind of work."""
    found: dict[str, Profile] = {}
    for replica in result["replicas"]:
        if "kinds" in replica:
            found.setdefault("master" if replica["replica"] == result["master"] else "follower", replica)
    return found


def read_earlier(file: Path) -> dict[str, Profile]:
    """Return `by_role` of the result in a file. Raises InputError."""
    text = read_text(file, FILE_BYTES_MAX)
    try:
        found = by_role(json.loads(text))
        list(work_tables(found, found))
    except ValueError, LookupError, TypeError, RecursionError:
        found = {}
    if not found:
        raise InputError(f"{escape(str(file))} has no profile by kind of work: expected the output of `profile --json`")
    return found


def work_tables(now: Mapping[str, Profile], earlier: Mapping[str, Profile] | None = None) -> Iterator[Table]:
    """Yield the table by kind of work, and that by command. Profiles are compared by their time for an operation."""
    yield from _table("kind of work", _rows(now, "kinds", "kind"), earlier and _rows(earlier, "kinds", "kind"), "op")
    commands = _rows(now, "commands", "command")
    yield from _table("command", commands, earlier and _rows(earlier, "commands", "command"), "call")


Rows = dict[str, dict[str, tuple[float, float | None]]]  # by role and name: the share, and the nanoseconds of one


def _rows(profiles: Mapping[str, Profile], key: str, name: str) -> Rows:
    time = "ns_per_operation" if key == "kinds" else "ns_per_call"
    return {role: {row[name]: (row["share"], row[time]) for row in one[key]} for role, one in profiles.items()}


def _table(label: str, now: Rows, earlier: Rows | Mapping[str, Any] | None, unit: str) -> Iterator[Table]:
    shares = {name: share for rows in (*(earlier or {}).values(), *now.values()) for name, (share, _) in rows.items()}
    names = [name for name in shares if any(rows.get(name, (0,))[0] >= SHARE_MIN for rows in now.values())]
    if unit == "call":
        names = sorted(names, key=lambda name: [-rows.get(name, (0,))[0] for rows in now.values()])[:COMMANDS_MAX]
    if not names:
        return
    table = bare_table()
    table.add_column(label, no_wrap=True)
    for role in now:
        for heading in (role, f"ns/{unit}", *(["before", "speed-up"] if earlier else [])):
            table.add_column(heading, justify="right", no_wrap=True)
    is_explained = unit == "op" and not earlier
    if is_explained:
        table.add_column("what the loop does")
    for name in names:
        cells = [text for role, rows in now.items() for text in _cells(rows.get(name), earlier, role, name)]
        table.add_row(Text(escape(name)), *cells, *([KINDS.get(name, "")] if is_explained else []))
    yield table


def _cells(
    found: tuple[float, float | None] | None, earlier: Mapping[str, Any] | None, role: str, name: str
) -> Sequence[str]:
    share, ns = found or (None, None)
    cells = ["-" if share is None else f"{share:.1%}", _nanoseconds(ns)]
    if not earlier:
        return cells
    before = earlier.get(role, {}).get(name, (0, None))[1]
    return [*cells, _nanoseconds(before), f"{before / ns:.2f}" if ns and before else "-"]


def _nanoseconds(ns: float | None) -> str:
    return "-" if ns is None else f"{ns:,.0f}"
