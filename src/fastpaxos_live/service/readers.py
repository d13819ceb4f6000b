"""The programs that read this replica's files at the admin port, for `upgrade`. They must know the cell's level."""

import re
from collections.abc import Callable
from typing import NamedTuple

READERS_MAX = 32
RECENT_S = 25 * 3600.0  # so that a daily job shows

_AGENT = re.compile(r"fastpaxos-live/([\w.+]{1,32}) \(level ([0-9]{1,6})\)", re.ASCII)


class Who(NamedTuple):
    """All that tells one reader from another, since each request has a connection of its own."""

    host: str
    user: str
    path: str
    version: str  # "": it states neither that nor its level, as `curl` does


class LastRead(NamedTuple):
    """What a reader has done."""

    level: int  # the highest that it can read. If it states none: the cell's, at its last request
    seen_at: float


class Readers:
    """Keeps the recent ones."""

    def __init__(self, now: Callable[[], float], level: Callable[[], int]) -> None:
        self._now, self._level = now, level
        self._readers: dict[Who, LastRead] = {}  # the latest last

    def recent(self) -> list[tuple[Who, LastRead, int]]:
        """Return each reader with the seconds since its last request."""
        ages = ((who, reader, self._now() - reader.seen_at) for who, reader in self._readers.items())
        return [(who, reader, int(age_s)) for who, reader, age_s in ages if age_s < RECENT_S]

    def note(self, address: str, user: str, path: str, agent: str) -> None:
        """Note a request with that User-Agent."""
        stated = _AGENT.fullmatch(agent)
        who = Who(address.rpartition(":")[0], user, path, stated[1] if stated else "")
        self._readers.pop(who, None)
        self._readers[who] = LastRead(int(stated[2]) if stated else self._level(), self._now())
        if len(self._readers) > READERS_MAX:
            del self._readers[next(iter(self._readers))]
