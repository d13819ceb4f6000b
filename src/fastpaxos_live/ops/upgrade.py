"""Finds the next step of a rolling upgrade, and finishes it by raising the cell's level (spec/levels.py)."""

import re
import time
from collections.abc import Callable, Sequence
from enum import Enum, auto
from typing import Any

import redis

from .. import __version__
from ..spec.levels import LEVEL_MAX, RELEASES
from ..text import parse_address
from .errors import CommandFailed
from .health.survey import surveyed
from .health.verdict import Report, Waiting
from .readers import QUIET_S, Program, blind_spots, too_old
from .remote.query import Asker, Survey, trouble_text

Row = dict[str, Any]

SHOWN = ("name", "client", "role", "version", "level", "level_needed", "level_supported")  # of a row of `status`


class Heeded(Enum):
    """Which readers that may be too old keep an upgrade from being finished."""

    NONE = auto()
    RUNNING = auto()  # those that have read within QUIET_S
    RECENT = auto()  # also the quiet ones, until a new one of their kind has read


def progress_of(cell: Report, readers: Sequence[Program] = ()) -> dict[str, Any]:
    """Return the JSON of `upgrade`, from that of `status` and from `old_readers`."""
    return {
        "cell": cell["cell"],
        "master": cell["master"],
        "level": cell["level"],
        "rollback_possible": rollback_verdict(cell),
        "earliest_version": RELEASES.get(highest(cell, "level_needed")) if answering(cell) else None,
        "next": dict(zip(("action", "replica", "text"), next_step(cell, readers), strict=True)),
        "warnings": _warnings(cell, readers),
        "readers": [reader.described() for reader in readers],
        "replicas": [{key: row[key] for key in SHOWN} | {"standing": row.get("standing")} for row in cell["replicas"]],
    }


def old_readers(survey: Survey, cell: Report) -> list[Program]:
    """Return the recent readers that may be too old for the end of the upgrade, as of that report."""
    return too_old(survey.infos, target_of(cell))


def _warnings(cell: Report, readers: Sequence[Program]) -> list[str]:
    # What the end of the upgrade will break, and afterwards what it has broken.
    target = target_of(cell)
    if all(row["level"] == target for row in answering(cell)):
        return [reader.text(target) for reader in readers if not reader.is_replaced]
    return [
        f"at level {target}, `archive`, `verify`, `backup`, `export`, `restore`, `deletions` and `undo` of earlier "
        "releases can't read the cell's files: upgrade the program wherever these run, as in cron jobs",
        *(reader.text(target) for reader in readers)]


def answering(cell: Report) -> list[Row]:
    return [row for row in cell["replicas"] if row["role"] != "down"]


def highest(cell: Report, key: str) -> int:
    return max((row[key] for row in answering(cell)), default=1)


def target_of(cell: Report) -> int:
    """Return the level at which an upgrade ends: that of this program, or of a replica that is newer."""
    return max(highest(cell, "level_supported"), LEVEL_MAX)


def may_roll_back(cell: Report) -> bool:
    """Return whether no replica that answers has begun the rise to that level."""
    return highest(cell, "level_needed") < target_of(cell)


def rollback_verdict(cell: Report) -> bool | None:
    """Return whether a rollback is possible; None: the rise may have begun at a replica that does not answer."""
    is_open = may_roll_back(cell)
    return None if is_open and answering(cell) != cell["replicas"] else is_open


def release_of(version: str) -> list[int]:
    return [int(number) for number in re.findall("[0-9]{1,9}", version)[:3]]


def next_step(cell: Report, readers: Sequence[Program] = ()) -> tuple[str, str | None, str]:
    """Return the action, the replica that it concerns, and a line for the operator."""
    up, target = answering(cell), target_of(cell)
    newest = max([__version__, *(row["version"] for row in up)], key=release_of)
    old = [row for row in up if release_of(row["version"]) < release_of(newest) or row["level_supported"] < target]
    shut_out = [row for row in old if row["level_supported"] < highest(cell, "level_needed")]
    is_done = not old and all(row["level"] == target for row in cell["replicas"])
    if is_done:
        return "none", None, "nothing to do"
    if cell["problems"] and not shut_out:  # waiting does not help a replica that its peers refuse
        down = next((row["name"] for row in cell["replicas"] if row["role"] == "down"), None)
        return "wait", down, f"wait, since {'; '.join(cell['problems'])}"
    if old:
        row = min(shut_out or old, key=lambda row: row["role"] == "master")  # the master last: one election is enough
        return "upgrade", row["name"], f"restart {row['name']} with version {newest}"
    effect = "ends rollback" if may_roll_back(cell) else "has begun, and is not complete"
    command = f"fastpaxos-live upgrade finish {up[0]['client']} --check-readers"
    if may_roll_back(cell) and not all(reader.is_replaced for reader in readers):
        return "finish", None, f"upgrade these readers, and run `{command}`, which {effect}"
    return "finish", None, f"run `{command}`, which {effect}"


def obstacles(cell: Report, target: int) -> list[str]:
    """Return the replicas that are down or too old for that level, each in a few words."""
    needs = f"version {RELEASES[target]} or later" if target in RELEASES else f"one with level {target}"
    return [
        f"{row['name']} ({row['client']}) does not answer" if row["role"] == "down"
        else f"{row['name']} runs version {row['version']}, and needs {needs}"
        for row in cell["replicas"] if (row["level_supported"] or 0) < target
    ]  # fmt: skip


def _await_readers(survey: Survey, target: int, wait_s: float, heeded: Heeded) -> list[str]:
    """Return why a reader may be too old. One that was just restarted or stopped gets the time to show that."""
    deadline, waiting = time.monotonic() + min(wait_s, 1.5 * QUIET_S), Waiting()
    while True:
        infos = survey.ask()[2]
        old = [reader for reader in too_old(infos, target) if not reader.is_replaced]
        reasons = [reader.text(target) for reader in old if heeded is Heeded.RECENT or reader.age_s < QUIET_S]
        if not (reasons := reasons or blind_spots(infos)) or time.monotonic() >= deadline:
            return reasons
        waiting.pause("a reader of the cell's files may be too old")


def finish(
    asker: Asker, survey: Survey, wait_s: float, warn: Callable[[str], None] = lambda text: None,
    *, heeded: Heeded = Heeded.RUNNING,
) -> Report:
    """Raise the level, and return a report in which all replicas have it. Raises CommandFailed.

    A master that fails meanwhile may take the request with it. So it is repeated, to whichever replica is master.
    """
    cell = surveyed(survey)
    target, deadline, waiting = target_of(cell), time.monotonic() + wait_s, Waiting()
    has_begun = not may_roll_back(cell)  # or may have

    def failed(reason: str) -> CommandFailed:
        if has_begun:
            return CommandFailed(
                f"level {target} is not confirmed on all replicas: {reason}. Don't roll back: fix that, and try again")
        return CommandFailed(f"the upgrade can't be finished: {reason}. Nothing was changed")

    if reasons := obstacles(cell, target):
        raise failed("; ".join(reasons))
    if heeded is not Heeded.NONE and not has_begun:
        if reasons := _await_readers(survey, target, wait_s, heeded):
            advice = (
                "If each of these is gone or new enough, leave out --check-readers." if heeded is Heeded.RECENT
                else "To finish although that cuts them off, add --ignore-readers.")
            raise CommandFailed(str(failed("a reader may be too old")), "\n".join([*reasons, advice]))
        cell, deadline = surveyed(survey), time.monotonic() + wait_s
    for warning in _warnings(cell, old_readers(survey, cell)):
        warn(warning)
    while lacking := [row["name"] for row in cell["replicas"] if (row["level"] or 0) < target]:
        master = next((row for row in cell["replicas"] if row["name"] == cell["master"]), None)
        has_begun |= not may_roll_back(cell)
        reasons = obstacles(cell, target) or cell["problems"] or [f"{', '.join(lacking)} did not apply it yet"]
        reason = "; ".join(reasons)
        if master and master["level_needed"] < target:
            try:
                asker.connection(parse_address(master["client"])).execute_command("FPL.UPGRADE", target)
                has_begun = True
            except redis.ResponseError as error:
                reason = f"{master['name']} refuses: {error}"
            except redis.RedisError as error:
                has_begun, reason = True, f"{master['name']} did not answer: {trouble_text(error)}"
        if time.monotonic() >= deadline:
            raise failed(reason)
        waiting.pause(reason)
        cell = surveyed(survey)
    return cell
