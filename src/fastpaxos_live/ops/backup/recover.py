"""Restarts a cell from the log of one replica."""

import secrets
import time
from collections.abc import Sequence
from datetime import UTC, datetime
from typing import Any

from ..._select import load_core
from ...disk.tools.recover import next_generation, recover_cell
from ...disk.tools.survey import FoundLog, survey
from ...server.files import OsDirectory, kernel_boot_id
from ..words import number_text
from .directories import log_name


def survey_left(directory: OsDirectory) -> FoundLog | None:
    """Return the newest log in a locked directory, or None if it has no log. Raises DataDirError."""
    return survey(directory, load_core("cython").Replica)


def go_on(directory: OsDirectory, chosen: FoundLog, others: Sequence[FoundLog] = ()) -> None:
    """Begin the next generation of the cell with this log; `others` are the other logs of its directory."""
    recover_cell(directory, chosen, others, time.time(), secrets.randbits(64), kernel_boot_id())


def later_generation(generation: int = 0) -> int:
    """Return the generation of a recovery that happens now, after that one."""
    return next_generation(generation, time.time(), secrets.randbits(64))


def describe(log: FoundLog) -> dict[str, Any]:
    """Return the end of the log, for the operator."""
    written = datetime.fromtimestamp((log.time_ms + log.offset_ms) / 1000, UTC).isoformat(" ", "milliseconds")
    said = {"cell": log.meta.cell, "replica": log.meta.replica}
    return {
        **said, "sequence_number": number_text(log.newest), "instances": log.instances, "time": written,
        "damage": log.damage, "rank": list(log.rank), "log": log_name(log.prefix),
        **({"needs_repair": True} if log.has_map else {}),
    }  # fmt: skip
