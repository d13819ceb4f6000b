"""Which programs that read a cell's files may be too old for a level. The replicas list them (service/readers.py)."""

import time
from collections.abc import Sequence
from typing import Any, NamedTuple
from urllib.parse import unquote

from .. import __version__
from ..spec.levels import LEVEL_MAX, RELEASES
from .errors import CommandFailed
from .remote.query import Info
from .words import time_text

AGENT = f"fastpaxos-live/{__version__} (level {LEVEL_MAX})"  # with which this program reads
QUIET_S = 10  # an archiver asks each second

_PROGRAMS = {"/undo": "an archiver, `undo` or `deletions`", "/snapshot": "`backup` or `export`"}


class TooOld(CommandFailed):
    """The cell has a level that this program can't read. No further attempt helps."""


def check_level(info: Info) -> None:
    """Raise TooOld unless this program can read the files of the replica with this INFO."""
    if (level := int(info.get("level", 1))) > LEVEL_MAX:
        raise TooOld(
            f"cell {info['cell']} has level {level}, and this program reads only up to level {LEVEL_MAX}: start it "
            f"again with the cell's version, {info['fastpaxos_version']}"
        )


class Program(NamedTuple):
    """A program that may be too old."""

    host: str
    user: str
    path: str
    version: str  # "": it states none
    level: int
    age_s: int  # of its last request
    is_replaced: bool = False  # it is quiet, and a program that is new enough has read the same since

    @property
    def last_request(self) -> str:
        return time_text(1000 * int(time.time() - self.age_s))

    def text(self, level: int) -> str:
        """Return a sentence that names it and its cure."""
        who = f"{_PROGRAMS.get(self.path, self.path)} at {self.host} (user {self.user})"
        last = f"its last request was at {self.last_request}, {self.age_s} s ago"
        if self.is_replaced:
            return f"{who} may have been too old for level {level}; {last}, and a newer program has read since"
        what = f"has version {self.version}, which is" if self.version else "states no version, and may be"
        needs = f"version {RELEASES[level]} or later" if level in RELEASES else "the cell's version"
        return f"{who} {what} too old for level {level}; {last}. Restart it with {needs}"

    def described(self) -> dict[str, Any]:
        """Return it for machines."""
        return {
            "host": self.host, "user": self.user, "path": self.path, "version": self.version or None,
            "level": self.level, "last_request": self.last_request, "replaced": self.is_replaced,
        }  # fmt: skip


def _listed(info: Info) -> list[Program]:
    rows = (info[f"reader{number}"] for number in range(1, info.get("readers", 0) + 1) if f"reader{number}" in info)
    return [
        Program(row["host"], unquote(row["user"]), row["path"], row["version"], int(row["level"]), int(row["idle"]))
        for row in rows
    ]  # fmt: skip


def too_old(infos: Sequence[Info | None], level: int) -> list[Program]:
    """Return the recent readers of these replicas that may not read that level, each once."""
    listed = sorted((reader for info in infos if info for reader in _listed(info)), key=lambda one: -one.age_s)
    latest = {(one.host, one.user, one.path, one.version): one for one in listed}.values()
    new = [one for one in latest if one.level >= level]

    def is_replaced(old: Program) -> bool:
        return old.age_s >= QUIET_S and any(one.path == old.path and one.age_s < old.age_s for one in new)

    return [one._replace(is_replaced=is_replaced(one)) for one in latest if one not in new]


def blind_spots(infos: Sequence[Info | None]) -> list[str]:
    """Return why these replicas may not know of a running reader."""
    return [
        f"{info['replica']} has only just started" if "readers" in info else f"{info['replica']} lists no readers"
        for info in infos
        if info and ("readers" not in info or info["uptime_in_seconds"] < QUIET_S)
    ]
