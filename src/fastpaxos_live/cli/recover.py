"""`fastpaxos-live recover`: restarts a cell from the log of one replica."""

import json
import secrets
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from datetime import UTC, datetime
from pathlib import Path
from typing import Annotated, Any

import typer

from .._select import load_core
from ..disk.datadir import DataDirError, Identity, lock
from ..disk.files import LostState
from ..disk.names import LOCK, META, is_aside, is_data
from ..disk.tools.recover import next_generation, recover_cell
from ..disk.tools.survey import FoundLog, survey, survey_all
from ..server.config import CellConfig, ReplicaConfig
from ..server.environment import REPLICAS, load_settings, named_replica, variables
from ..server.files import OsDirectory, ReadOnlyDirectory, kernel_boot_id
from ..text import escape
from .errors import CommandFailed
from .serve_early import _cell_file
from .terminal import number_text

IN_USE = "current"  # the name of the log that was not set aside


def recover(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="The data directory of one replica.")],
    yes: Annotated[bool, typer.Option("--yes", help="Recover the cell; without this, only show the logs.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    log: Annotated[
        str | None, typer.Option(metavar="NAME", help="Which log of the directory; by default the highest ranked.")
    ] = None,
    config: Annotated[Path | None, typer.Option(help="The cell's file, if meta.json is lost; with --name.")] = None,
    name: Annotated[str | None, typer.Option(help="Which replica of that file the directory belongs to.")] = None,
) -> None:
    """Restart a cell from one replica's log, when a majority has lost its data.

    Acknowledged writes that are only in other logs are lost for the cell. No file is removed.
    """
    identity = None
    if config is not None or name is not None:  # the variables alone must not tie DIR to a replica: it may be any
        config, name = named_replica(config, name)
        config = _cell_file(config)
        if name is None or config is None and REPLICAS not in variables():
            raise typer.BadParameter("--config and --name go together")
        cell = load_settings(config, name)
        identity = identity_of(cell, cell.replica(name))
    with opened(directory, changes=yes) as files:
        logs, unreadable = survey_all(files, load_core("cython").Replica, identity)
        if not logs:
            raise CommandFailed(str(unreadable[0][1]) if unreadable else f"{directory}: it has no log entries")
        chosen = logs[0] if log is None else named(logs, log)
        if yes:
            go_on(files, chosen, logs)
    others = [describe(other) for other in logs if other is not chosen]
    unusable = [{"log": log_name(prefix), "reason": str(error)} for prefix, error in unreadable]
    if as_json:
        print(json.dumps({**describe(chosen), "others": others, "unusable": unusable, "recovered": yes}, indent=2))
        return
    for line in (*report(chosen, others), *(f"Log {each['log']} can't be used: {each['reason']}" for each in unusable)):
        print(escape(line))
    if yes:
        print("Start this replica first, then the others: they rebuild from this one.")
        if chosen.has_map:
            print("This is a cell of a cluster: it then serves no keys until `fastpaxos-live cluster repair` has run.")
    else:
        print("Compare this with the other replicas' directories: the best log has the highest rank, read from left to "
              "right (recoveries and restores, then epoch and instance of the last write). With --yes the cell "
              "restarts from this log, and writes that only other logs have are lost.")


def report(chosen: FoundLog, others: list[dict[str, Any]]) -> Iterator[str]:
    """Yield the lines about the chosen log, and about the others in its directory."""
    def end(said: dict[str, Any]) -> str:
        return (
            f"sequence number {said['sequence_number']}, {said['instances']} instances, the last entry written at "
            f"{said['time']}; rank {' / '.join(map(str, said['rank']))}")

    said = describe(chosen)
    yield f"{said['replica']} of cell {said['cell']}: {end(said)}"
    if chosen.prefix:
        yield f"This is log {said['log']}, which was set aside."
    if chosen.damage:
        yield f"There may have been more: {chosen.damage}"
    for damage in chosen.harmless:
        yield f"The damage in {damage.file}, byte {damage.byte}, costs no entry: a later snapshot covers it."
    for other in others:
        state = "in use" if other["log"] == IN_USE else "set aside"
        damage_text = f"; there may have been more: {other['damage']}" if other["damage"] else ""
        yield f"Another log, {state} (--log {other['log']}): {end(other)}{damage_text}"


def log_name(prefix: str) -> str:
    """Return how a user names the log whose files have this prefix."""
    return prefix.removesuffix(".") or IN_USE


def named(logs: list[FoundLog], name: str) -> FoundLog:
    """Return the log that a user names. Raises CommandFailed."""
    for log in logs:
        if log_name(log.prefix) == name.strip().rstrip(".*"):
            return log
    usable = ", ".join(log_name(log.prefix) for log in logs)
    raise CommandFailed(f"there is no log {name!r} that can be used, only {usable}")


def identity_of(cell: CellConfig, replica: ReplicaConfig) -> Identity:
    """Return the owner of that replica's directory."""
    return Identity(cell.id, cell.name, replica.id, replica.name)


@contextmanager
def opened(path: Path, *, changes: bool = False, make: bool = False) -> Iterator[OsDirectory]:
    """Lock a data directory, which the caller only reads unless it `changes` it; `make` allows an empty or missing one.

    Raises CommandFailed, also for errors of its files within the context.
    """
    directory = OsDirectory(path) if changes else ReadOnlyDirectory(path)
    try:
        directory.enter(make=make)
        is_replicas = any(is_data(name) or is_aside(name) for name in directory.names())
        if not is_replicas and (inside := min(path.glob(f"[!.]*/{META}"), default=None)) is not None:
            raise CommandFailed(f"{path} is no replica's directory: name one of those in it, such as {inside.parent}")
        if changes and (is_replicas or make):
            lock(directory)
        elif changes:
            raise CommandFailed(f"{path}: no file says which replica this is, and it has no log")
        else:
            directory.lock(LOCK)
        yield directory
    except BlockingIOError:
        raise CommandFailed(f"data directory in use: {path}") from None
    except (DataDirError, LostState) as error:
        raise CommandFailed(str(error)) from None
    except OSError as error:
        raise CommandFailed(f"{path}: {error.strerror}") from None
    finally:
        directory.close()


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
