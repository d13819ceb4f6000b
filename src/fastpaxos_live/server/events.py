"""The latest lines of the log, for the page.

Whoever may read INFO sees them. So they keep only fields that tell of the cell, and none about users, the requests of
clients, or exceptions.
"""

import time
from collections import deque
from collections.abc import MutableMapping
from typing import Any, TypedDict

EVENTS_MAX = 50
TEXT_MAX = 500  # characters
FIELDS = (
    "peer", "peers", "master", "source", "name", "to", "before", "now", "instance", "size", "seconds", "count",
    "reason", "causes", "role", "days_left",
)  # fmt: skip


class Event(TypedDict):
    """One line of the log."""

    time_ms: int  # Unix time
    level: str
    event: str
    fields: dict[str, str]


_events: deque[Event] = deque(maxlen=EVENTS_MAX)


def keep_event(logger: object, method: str, line: MutableMapping[str, Any]) -> MutableMapping[str, Any]:
    """Keep a line above the level `debug`, and return it: a processor of structlog, for any thread."""
    if method != "debug":
        fields = {name: text for name in FIELDS if name in line and (text := _text(line[name]))}
        _events.append(
            Event(time_ms=time.time_ns() // 1_000_000, level=line["level"], event=_text(line["event"]), fields=fields))
    return line


def recent_events() -> list[Event]:
    """Return the kept lines, the newest first."""
    return list(reversed(_events.copy()))


def _text(value: object) -> str:
    return (" ".join(map(str, value)) if isinstance(value, list) else str(value))[:TEXT_MAX]
