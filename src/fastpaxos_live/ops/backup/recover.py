"""Restarts a cell from the log of one replica."""

import secrets
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from ...codec.frames import members_founding
from ...disk.datadir import Identity
from ...disk.progress import Position
from ...disk.tools.embedded import is_embedded
from ...disk.tools.recover import next_generation, recover_cell
from ...disk.tools.survey import FoundLog, survey, survey_all
from ...server.files import OsDirectory, kernel_boot_id
from ..errors import CommandFailed
from ..words import number_text
from .directories import log_name, named, opened, replayer


def recover_directory(
    path: Path, *, yes: bool, log: str | None = None, identity: Identity | None = None, is_witness: bool = False,
    position: Position | None = None,
) -> tuple[FoundLog, dict[str, Any]]:
    """Choose a log of a directory, and with `yes` recover it; return it with the report. Raises CommandFailed.

    `position` is that of the files in which the program of an embedded log keeps its state.
    """
    with opened(path, changes=yes) as files:
        logs, unreadable = survey_all(files, replayer(is_witness), identity)
        if not logs:
            raise CommandFailed(str(unreadable[0][1]) if unreadable else f"{path}: it has no log entries")
        chosen = logs[0] if log is None else named(logs, log)
        obstacle = _obstacle(chosen, position)
        if yes and obstacle:
            raise CommandFailed(f"{path}: {obstacle}")
        if yes:
            go_on(files, chosen, logs)
    others = [describe(other) for other in logs if other is not chosen]
    unusable = [{"log": log_name(prefix), "reason": str(error)} for prefix, error in unreadable]
    return chosen, {**describe(chosen), "others": others, "unusable": unusable, "recovered": yes} | (
        {"obstacle": obstacle} if obstacle else {})


def _obstacle(log: FoundLog, position: Position | None) -> str:
    # Returns why no member could get the state after a recovery from this log.
    if not log.bare:
        return ""
    if position is None:
        return "its program keeps the state in its own files, so use `recover` of that program's Log, which checks them"
    if not position.shares_founding(Position(founding=members_founding(log.members))):
        return "the program's files belong to another log"
    if position.number < log.bare:
        return f"the log is trimmed up to instance {log.bare}, and the program's files end at {position.number}"
    if position.instance > log.instances:
        return f"the program's files have values beyond the log's end, up to instance {position.number}"
    return ""


def survey_left(directory: OsDirectory) -> FoundLog | None:
    """Return the newest log in a locked directory, or None if it has no log. Raises DataDirError."""
    return survey(directory, replayer(is_witness=False))


def go_on(directory: OsDirectory, chosen: FoundLog, others: Sequence[FoundLog] = ()) -> None:
    """Begin the next generation of the cell with this log; `others` are the other logs of its directory."""
    recover_cell(directory, chosen, others, time.time(), secrets.randbits(64), kernel_boot_id())


def later_generation(generation: int = 0) -> int:
    """Return the generation of a recovery that happens now, after that one."""
    return next_generation(generation, time.time(), secrets.randbits(64))


def describe(log: FoundLog) -> dict[str, Any]:
    """Return the end of the log, for the operator."""
    written = datetime.fromtimestamp((log.time_ms + log.offset_ms) / 1000, UTC).isoformat(" ", "milliseconds")
    is_timed = log.time_ms or not is_embedded(log.meta)  # earlier releases wrote no timestamps
    said = {"cell": log.meta.cell, "replica": log.meta.replica}
    return {
        **said, "sequence_number": number_text(log.newest), "instances": log.instances + log.extra,
        "time": written if is_timed else None, "damage": log.damage, "rank": list(log.rank),
        "log": log_name(log.prefix), **({"needs_repair": True} if log.has_map else {}),
    }  # fmt: skip
