"""The log lines of a member go to the `logging` module, however the program has set up structlog for itself."""

import logging
from collections.abc import Callable, MutableMapping
from typing import Any

import structlog

LOGGER = "fastpaxos_live.embed"


def member_logger(name: str, name_of: Callable[[int], str | None]) -> Any:
    """Return a logger with structlog's methods. Its lines name this member, and have names in place of ids."""

    def named(id: object) -> object:
        return name_of(id) or id if isinstance(id, int) else id

    def render(logger: object, method: str, event: MutableMapping[str, Any]) -> Any:
        text, error = event.pop("event"), event.pop("exc_info", None)
        for key in event.keys() & {"peer", "source", "master"}:
            event[key] = named(event[key])
        if "peers" in event:
            event["peers"] = [named(id) for id in event["peers"]]
        fields = "".join(f" {key}={value!r}" for key, value in event.items())
        return ("%s: %s%s", name, text, fields), {"exc_info": error}

    return structlog.stdlib.BoundLogger(logging.getLogger(LOGGER), [render], {})
