"""`fastpaxos-live recover`: restarts a cell from the log of one replica."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Annotated, Any

import typer

from ..config.environment import REPLICAS, WITNESS, load_settings, named_replica, variables
from ..disk.tools.survey import FoundLog
from ..ops.backup.directories import IN_USE, identity_of
from ..ops.backup.recover import describe, recover_directory
from ..text import escape
from .serve_early import cell_file


def recover(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="The data directory of one replica.")],
    yes: Annotated[bool, typer.Option("--yes", help="Recover the cell; without this, only show the logs.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    log: Annotated[
        str | None, typer.Option(metavar="NAME", help="Which log of the directory; by default the highest ranked.")
    ] = None,
    config: Annotated[Path | None, typer.Option(help="The cell's file, if meta.json is lost; with --name.")] = None,
    name: Annotated[str | None, typer.Option(help="Which replica of that file the directory belongs to.")] = None,
    witness: Annotated[bool, typer.Option(
        "--witness", envvar=WITNESS, help="The directory is a witness's: load no keys. --config also tells that.",
    )] = False,
) -> None:
    """Restart a cell from one replica's log, when a majority has lost its data.

    Acknowledged writes that are only in other logs are lost for the cell. No file is removed. DIR may also
    belong to a member of an embedded log.
    """
    identity = None
    if config is not None or name is not None:  # the variables alone must not tie DIR to a replica: it may be any
        config, name = named_replica(config, name)
        config = cell_file(config)
        if name is None or config is None and REPLICAS not in variables():
            raise typer.BadParameter("--config and --name go together")
        cell = load_settings(config, name)
        identity = identity_of(cell, cell.replica(name))
        witness |= cell.replica(name).witness
    chosen, said = recover_directory(directory, yes=yes, log=log, identity=identity, is_witness=witness)
    if as_json:
        print(json.dumps(said, indent=2))
        return
    others, unusable = said["others"], said["unusable"]
    for line in (*report(chosen, others), *(f"Log {each['log']} can't be used: {each['reason']}" for each in unusable)):
        print(escape(line))
    if "obstacle" in said:
        print(f"--yes refuses this log: {said['obstacle']}.")
    if witness:
        print("This is a witness, which never leads. After a recovery from its log, it must start as a full replica, "
              "on a machine that fits the data. In a cluster, `fastpaxos-live cluster repair` must follow.")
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
            f"{said['time'] or 'an unknown time'}; rank {' / '.join(map(str, said['rank']))}")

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
