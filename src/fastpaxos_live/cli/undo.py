"""`fastpaxos-live undo`: brings keys back as they were, into the serving cell."""

import json
import os
from collections.abc import Iterator
from typing import Annotated, Any

import typer

from ..host.cluster.slots import slots_text
from ..ops.errors import CommandFailed
from ..ops.migrate.read.tally import shown
from ..ops.remote.query import ADDRESS_HELP
from ..ops.undo.undo import Report, Selection, archives_at, bring_back
from ..ops.words import counted, time_text
from ..spec.limits import DATABASES_MAX
from ..text import escape
from .moments import FORMS, METAVAR, just_before


def undo(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    before: Annotated[str | None, typer.Option(
        metavar=METAVAR, help=f"When the mistake began, as `deletions` shows it: {FORMS}.")] = None,
    match: Annotated[list[str] | None, typer.Option(
        metavar="PATTERN", help="Only keys that match, as in 'user:*'. It may be repeated.")] = None,
    database: Annotated[list[int] | None, typer.Option(
        "--database", "--db", "-n", min=0, max=DATABASES_MAX - 1,
        help="Only this database. It may be repeated.")] = None,
    replace: Annotated[bool, typer.Option("--replace", help="Also overwrite keys that were written since.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Count the keys, but write none.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Ask no other cell of a cluster.")] = False,
) -> None:
    """Bring back deleted keys as they were before a mistake, while the cell serves.

    It writes the keys that existed then and are missing now, and deletes none. In a cluster a time means all cells, and
    an instance the named one. This replays the log, so it needs as much memory as a replica.
    """
    if before is None:
        raise typer.BadParameter("say when the mistake began, as in --before 10m; `fastpaxos-live deletions` finds it")
    selection = Selection([*map(os.fsencode, match or ())], database or ())
    archives = archives_at(address, one_cell)
    moment = just_before(before, archives[0].now_ms)
    report = bring_back(archives, moment, selection, replaces=replace, is_dry=dry_run, one_cell=one_cell)
    if as_json:
        print(json.dumps(_fields(report, dry_run), indent=2))
    else:
        print(*map(escape, _lines(report, dry_run)), sep="\n")
    if report.missing_slots:
        raise CommandFailed(
            f"none of these cells had the slots {slots_text(report.missing_slots, 4)} then. If their cell was removed, "
            "start it and name it; if they were just moving, go back a second more")
    if report.outcomes.too_long.count:
        raise CommandFailed("keys were left out: raise `[limits] value_bytes_max`, and run the command again")
    if report.evicted:
        raise CommandFailed(f"the cell has evicted {counted(report.evicted, 'key')} meanwhile, so some may be missing")
    if not any(keys.count for keys in vars(report.outcomes).values()):
        raise CommandFailed(f"there was no {'such ' * bool(match or database)}key then: see `fastpaxos-live deletions`")


def _lines(report: Report, is_dry: bool) -> Iterator[str]:
    for state in report.states:
        yield f"cell {state.cell} had {counted(state.keys, 'key')} at {time_text(state.time_ms)}"
    outcomes = report.outcomes
    for keys, text, is_named in (
        (outcomes.restored, "would come back" if is_dry else "came back", is_dry),
        (outcomes.replaced, "would be replaced" if is_dry else "replaced", is_dry),
        (outcomes.kept, "written or brought back since, and kept (see --replace, with --match)", True),
        (outcomes.unchanged, "unchanged", False),
        (outcomes.expired, "expired since", False),
        (outcomes.too_long, "longer than the cell allows", True),
    ):
        names = [f"db{database} " * bool(database) + shown(key) for database, key in keys.first if is_named]
        if keys.count or keys is outcomes.restored:
            listed = f": {', '.join(names)}{', ...' * (keys.count > len(names))}" if names else ""
            yield f"{counted(keys.count, 'key')} {text}{listed}"


def _fields(report: Report, is_dry: bool) -> dict[str, Any]:
    outcomes = vars(report.outcomes)
    return {
        "dry_run": is_dry,
        "cells": [
            {"name": one.cell, "instance": one.instance, "time": time_text(one.time_ms), "keys": one.keys}
            for one in report.states],
        **{name: keys.count for name, keys in outcomes.items()},
        "evicted": report.evicted, "missing_slots": report.missing_slots,
        "examples": {
            name: [{"database": number, "key": key.decode(errors="backslashreplace")} for number, key in keys.first]
            for name, keys in outcomes.items() if keys.count},
    }  # fmt: skip
