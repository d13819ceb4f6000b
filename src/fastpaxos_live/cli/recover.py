"""`fastpaxos-live recover`: restarts a cell from the log of one replica."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from .._select import load_core
from ..config.environment import REPLICAS, load_settings, named_replica, variables
from ..disk.tools.survey import FoundLog, survey_all
from ..ops.backup.directories import IN_USE, identity_of, log_name, named, opened
from ..ops.backup.recover import describe, go_on
from ..ops.errors import CommandFailed
from ..text import escape
from .serve_early import _cell_file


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
