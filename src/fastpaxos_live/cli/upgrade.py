"""`fastpaxos-live upgrade`: guides a rolling upgrade, and finishes it by raising the cell's level (spec/levels.py)."""

import json
import sys
from contextlib import closing
from enum import StrEnum
from typing import Annotated, Any

import typer
from rich.console import Group
from rich.text import Text

from ..ops.health import verdict as health
from ..ops.health.summary import role_of
from ..ops.health.survey import surveyed
from ..ops.remote.query import ADDRESS_HELP, Asker, Survey
from ..ops.upgrade import SHOWN, Heeded, finish, old_readers, progress_of, release_of
from ..text import escape
from .choices import seconds_option
from .output.status import ROLE_STYLES, Columns, text
from .output.terminal import output


class Step(StrEnum):
    STATUS = "status"
    FINISH = "finish"


def upgrade(
    step: Annotated[Step, typer.Argument(metavar="status|finish", help="Show the upgrade, or finish it.")],
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    wait: Annotated[float, seconds_option("How long `finish` waits for all replicas to have the level.", 1)] = 60,
    check_readers: Annotated[bool, typer.Option(
        "--check-readers", help="Also heed old readers that are quiet, such as that of a nightly backup.")] = False,
    ignore_readers: Annotated[bool, typer.Option(
        "--ignore-readers", help="Finish although that cuts off a running archiver or another reader.")] = False,
) -> None:
    """Show the next step of a rolling upgrade, or finish it.

    `status` shows each replica's version and level, whether a rollback is possible, which readers of the cell's files
    may be too old, and what to do next. `finish` raises the cell's level once all replicas and all running readers
    have the new version. That ends rollback for good, and it does not ask first. It may be repeated.
    """
    if check_readers and ignore_readers:
        raise typer.BadParameter("choose one of --check-readers and --ignore-readers")
    heeded = Heeded.NONE if ignore_readers else Heeded.RECENT if check_readers else Heeded.RUNNING

    def warn(warning: str) -> None:
        print(f"warning: {warning}", file=sys.stderr if as_json else sys.stdout, flush=True)

    with closing(Asker()) as asker:
        cell = Survey(asker, address)
        if step is Step.FINISH:
            report = finish(asker, cell, wait, warn, heeded=heeded)
        else:
            report = health.check(lambda: surveyed(cell))
        result = progress_of(report, old_readers(cell, report))
    if as_json:
        print(json.dumps(result, indent=2))
    elif step is Step.FINISH:
        print(escape(f"cell {result['cell']} has level {result['level']} on all replicas; {rollback_text(result)}"))
    else:
        output().print(table(result))


def rollback_text(result: dict[str, Any]) -> str:
    if result["rollback_possible"] is None:
        return "only all replicas can tell whether a rollback is possible"
    if result["rollback_possible"]:
        return "a rollback is possible"
    earliest = result.get("earliest_version")
    if earliest and any(release_of(row["version"] or "") > release_of(earliest) for row in result["replicas"]):
        return f"a rollback is no longer possible, except to {earliest}"  # several releases share the level
    return "a rollback is no longer possible"


def table(result: dict[str, Any]) -> Group:
    headings = {key: key for key in SHOWN[:5]} | {"level_supported": "supports"}
    columns = {heading: [Text(text(row[key])) for row in result["replicas"]] for key, heading in headings.items()}
    columns["role"] = [Text(text(role_of(row)), ROLE_STYLES.get(row["role"], "")) for row in result["replicas"]]
    title = f"cell {result['cell']}: level {result['level'] or 'unknown'}, {rollback_text(result)}"
    warnings = [Text(f"warning: {warning}", "yellow") for warning in result.get("warnings", ())]
    return Group(Text(text(title)), Columns(columns), *warnings, Text(text(f"next: {result['next']['text']}")))
