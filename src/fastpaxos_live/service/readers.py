"""The programs that read this replica's files at the admin port, for `upgrade`. They must know the cell's level."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import NamedTuple

READERS_MAX = 32
RECENT_S = 25 * 3600.0  # so that a daily job shows
LOG = "/undo"
FUTILE = 3  # snapshots in a row, after which their reader has to pause
IN_A_ROW_S = 10.0  # at most between one snapshot and the request for the next
PAUSE_S, PAUSE_MAX_S = 15.0, 300.0

_AGENT = re.compile(r"fastpaxos-live/([\w.+]{1,32}) \(level ([0-9]{1,6})\)", re.ASCII)


class Who(NamedTuple):
    """All that tells one reader from another, since each request has a connection of its own."""

    host: str
    user: str
    path: str
    version: str  # "": it states neither that nor its level, as no release before 0.7.0 does


@dataclass
class Reader:
    """What a reader has done."""

    level: int  # the highest that it can read. If it states none: the cell's, at its last request
    seen_at: float
    futile: int = 0  # snapshots that it has asked for in a row, without reading any log
    is_at_snapshot: bool = False  # its last block was of one. A working archiver goes on to the log, even if idle
    owes_pause: bool = False
    paused_until: float = 0.0

    @property
    def is_slowed(self) -> bool:
        return self.futile >= FUTILE and self.is_at_snapshot


class Readers:
    """Keeps the recent ones, and slows down one that asks for snapshots which it can't read.

    The archiver of an earlier release takes a higher level for damage, and asks for one snapshot after the other. Its
    BGSAVE looks like any other, so it is its next reading that is refused: then it asks for nothing, and logs why.
    """

    def __init__(self, now: Callable[[], float], level: Callable[[], int]) -> None:
        self._now, self._level = now, level
        self._readers: dict[Who, Reader] = {}  # the latest last

    def recent(self) -> list[tuple[Who, Reader, int]]:
        """Return each reader with the seconds since its last request."""
        ages = ((who, reader, self._now() - reader.seen_at) for who, reader in self._readers.items())
        return [(who, reader, int(age_s)) for who, reader, age_s in ages if age_s < RECENT_S]

    def admit(
        self, address: str, user: str, path: str, agent: str, *, is_of_log: bool = False, is_of_snapshot: bool = False
    ) -> str:
        """Note a request with that User-Agent. Return why it is refused, or ""."""
        stated, now = _AGENT.fullmatch(agent), self._now()
        who = Who(_host_of(address), user, path, stated[1] if stated else "")
        reader = self._readers[who] = self._readers.pop(who, Reader(0, now))
        reader.level, reader.seen_at = int(stated[2]) if stated else self._level(), now
        reader.is_at_snapshot = is_of_snapshot or reader.is_at_snapshot and not is_of_log
        if len(self._readers) > READERS_MAX:
            del self._readers[next(iter(self._readers))]
        if is_of_log and not stated or path != LOG:  # the snapshots have helped it, or were for backups
            self._acquit(who._replace(path=LOG, version=""))
        if reader.owes_pause:
            pause_s = min(PAUSE_S * 2 ** min(reader.futile - FUTILE, 16), PAUSE_MAX_S)
            reader.owes_pause, reader.paused_until = False, now + pause_s
        if now >= reader.paused_until:
            return ""
        return (
            f"this program asks for snapshots and reads none. It may be too old for level {self._level()}: restart it "
            "with the cell's version"
        )

    def note_snapshot(self, address: str, user: str, since_last_s: float) -> None:
        """Note a BGSAVE SCHEDULE, so long after the end of the last snapshot."""
        who, now = Who(_host_of(address), user, LOG, ""), self._now()
        if (reader := self._readers.get(who)) is None or now > reader.seen_at + IN_A_ROW_S:
            return
        # A reader asks for none during its pause. So this is another program, and the earlier ones may have been, too.
        if now < reader.paused_until or min(since_last_s, now - reader.paused_until) > IN_A_ROW_S:
            self._acquit(who)
        reader.futile += 1
        reader.owes_pause = reader.is_slowed

    def _acquit(self, who: Who) -> None:
        if (reader := self._readers.get(who)) is not None:
            reader.futile, reader.owes_pause, reader.paused_until = 0, False, 0.0


def _host_of(address: str) -> str:
    return address.rpartition(":")[0]
