"""`fastpaxos-live undo`: brings keys back as they were, into the serving cell."""

import json
import os
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Annotated, Any

import typer

from ..disk.tools.replay import Moment
from ..host.cluster.slots import slots_text
from ..ops import feedback
from ..ops.archive.reading import StoredHistory, of_running
from ..ops.errors import CommandFailed
from ..ops.migrate.entries import key_fields
from ..ops.migrate.read.tally import key_text, shown
from ..ops.remote.query import ADDRESS_HELP
from ..ops.undo.conflicts import Conflicts
from ..ops.undo.deleted import Period
from ..ops.undo.history import History
from ..ops.undo.keys import Keys
from ..ops.undo.undo import Report, Selection, archives_at, bring_back, bring_back_deleted
from ..ops.words import counted, time_text
from ..spec.limits import DATABASES_MAX, INSTANCE_MAX
from ..text import STANDARD, escape
from .moments import FORMS, METAVAR, just_before, period_of


def undo(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    before: Annotated[str | None, typer.Option(
        metavar=METAVAR, help=f"The moment to go back to: {FORMS}.")] = None,
    match: Annotated[list[str] | None, typer.Option(
        metavar="PATTERN", help="Only keys that match, as in 'user:*'. It may be repeated.")] = None,
    database: Annotated[list[int] | None, typer.Option(
        "--database", "--db", "-n", min=0, max=DATABASES_MAX - 1,
        help="Only this database. It may be repeated.")] = None,
    replace: Annotated[bool, typer.Option("--replace", help="Also overwrite keys that were written since.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Count the keys, but write none.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Ask no other cell of a cluster.")] = False,
    deleted: Annotated[str | None, typer.Option(
        metavar="FIRST..LAST", help="The log entries or the times of the mistake; without LAST, up to now.")] = None,
    save: Annotated[Path | None, typer.Option(
        metavar="FILE", help="With --deleted: write the values that can't return to this file, as JSON lines.")] = None,
    prefix: Annotated[str | None, typer.Option(
        metavar="TEXT", help="With --deleted: write those values to keys with this prefix.")] = None,
    archive: Annotated[str | None, typer.Option(metavar="URL", help="Read this archive of the cell.")] = None,
) -> None:
    """Bring back deleted keys, while the cell serves. It deletes none.

    With --deleted, each key that was deleted in that range returns with the last value that it had. It fails if a key
    has another value now. With --before, all keys that are missing now return as they were at one moment.

    In a cluster a time means all cells, and a number the named one. This replays the log, so it needs as much memory
    as a replica.
    """
    if before is None and deleted is None:
        raise typer.BadParameter(
            "say when the mistake began, as in --deleted 10m.. or --before 10m; `fastpaxos-live deletions` finds it")
    if before is not None and (deleted, save, prefix) != (None, None, None):
        raise typer.BadParameter("--before goes with none of --deleted, --save and --prefix")
    if prefix == "":
        raise typer.BadParameter("--prefix needs a text, such as undone:")
    if str(save) == STANDARD:
        raise typer.BadParameter("--save needs the name of a file")
    selection = Selection([*map(os.fsencode, match or ())], database or ())
    how = {"replaces": replace, "is_dry": dry_run, "one_cell": one_cell}
    if deleted is not None:
        conflicts = Conflicts(save, None if prefix is None else os.fsencode(prefix))
        histories = _histories(address, archive, one_cell, lambda now_ms: period_of(deleted, now_ms, warns=False)[0])
        period = Period(*period_of(deleted, histories[0].now_ms))
        for history in histories if period.until == Moment() else ():
            if isinstance(history, StoredHistory):
                history.reach_present()
        report = bring_back_deleted(histories, period, selection, conflicts, **how)
        return _end_deleted(report, conflicts, dry_run, as_json, bool(match or database))
    histories = _histories(address, archive, one_cell, partial(just_before, before or "", warns=False))
    report = bring_back(histories, just_before(before or "", histories[0].now_ms), selection, **how)
    if as_json:
        print(json.dumps(_fields(report, dry_run), indent=2))
    else:
        print(*map(escape, _lines(report, dry_run)), sep="\n")
    for state in (state for state in report.states if state.left_out):
        feedback.warn(
            f"this leaves out later writes: in cell {state.cell}, {counted(state.left_out, 'value')} written after "
            f"that moment got deleted since. --deleted {state.instance + 1}.. brings back the last value of each key")
    _check_slots(report)
    if report.outcomes.too_long.count:
        raise CommandFailed("keys were left out: raise `[limits] value_bytes_max`, and run the command again")
    if report.evicted:
        raise CommandFailed(f"the cell has evicted {counted(report.evicted, 'key')} meanwhile, so some may be missing")
    if not any(keys.count for keys in vars(report.outcomes).values()):
        raise CommandFailed(f"there was no {'such ' * bool(match or database)}key then: see `fastpaxos-live deletions`")


def _check_slots(report: Report) -> None:
    if report.missing_slots:
        raise CommandFailed(
            f"none of these cells had the slots {slots_text(report.missing_slots, 4)} then. If their cell was removed, "
            "start it and name it; if they were just moving, go back a second more")


def _histories(address: str, archive: str | None, one_cell: bool, moment: Callable[[int], Moment]) -> list[History]:
    if archive is None:
        return [*archives_at(address, one_cell)]
    begins = moment(time.time_ns() // 1_000_000)
    return [*of_running(archive, address, begins, one_cell or begins.instance < INSTANCE_MAX)]


def _end_deleted(report: Report, conflicts: Conflicts, is_dry: bool, as_json: bool, is_narrowed: bool) -> None:
    """Print the result of --deleted, and fail unless each value has returned, has expired, or was handed over."""
    if as_json:
        cells = [{"name": name, "first": one.start, "last": one.stop - 1} for name, one in report.periods]
        listed = [{"database": number, **key_fields(key)} for number, key in conflicts.keys]
        print(json.dumps(_fields(report, is_dry) | {"cells": cells, "conflicts": listed}, indent=2))
    else:
        for number, key in conflicts.keys:
            print(f"can't return: {key_text(number, key)}")
        print(*map(escape, _deleted_lines(report, conflicts, is_dry)), sep="\n")
    sys.stdout.flush()
    _check_slots(report)
    if conflicts.unsaved:
        remedy = "--save FILE or --prefix TEXT hands them over, and --replace overwrites the present values"
        remedy = "choose another --prefix, or add --save FILE" if conflicts.prefix else remedy
        again = "Add --match for these keys, or another run also brings back what the application has used up since."
        raise CommandFailed(
            f"{counted(conflicts.unsaved, 'deleted value')} can't return: {remedy}", "" if is_dry else again)
    if report.evicted:
        raise CommandFailed(f"the cell has evicted {counted(report.evicted, 'key')} meanwhile, so some may be missing")
    if not any(keys.count for keys in vars(report.outcomes).values()):
        raise CommandFailed(
            f"no {'such ' * is_narrowed}key was deleted then: see `fastpaxos-live deletions`",
            "For keys that were overwritten, were emptied or have expired, use --before.")


def _deleted_lines(report: Report, conflicts: Conflicts, is_dry: bool) -> Iterator[str]:
    for name, period in report.periods:
        yield f"cell {name}: " + (f"log entries {period.start} to {period.stop - 1}" if period else "no log entry then")
    outcomes = report.outcomes
    for keys, text, is_named in (
        (outcomes.restored, "would come back" if is_dry else "came back", is_dry),
        (outcomes.replaced, "would be replaced" if is_dry else "replaced", is_dry),
        (outcomes.unchanged, "back already", False),
        (outcomes.expired, "expired since", False),
        (outcomes.kept, "written again since, and kept", False),
        (outcomes.too_long, "longer than the cell allows", False),
    ):
        if keys.count or keys is outcomes.restored:
            yield _line(keys, text, is_named)
    if conflicts.keys and conflicts.file:
        yield f"{counted(len(conflicts.keys), 'deleted value')} {'would be ' * is_dry}saved in {conflicts.file}"
    if conflicts.prefixed:
        verb = "would be" if is_dry else "now"
        yield f"{counted(conflicts.prefixed, 'deleted value')} {verb} under the prefix {shown(conflicts.prefix or b'')}"


def _line(keys: Keys, text: str, is_named: bool) -> str:
    names = [f"db{database} " * bool(database) + shown(key) for database, key in keys.first if is_named]
    listed = f": {', '.join(names)}{', ...' * (keys.count > len(names))}" if names else ""
    return f"{counted(keys.count, 'key')} {text}{listed}"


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
        if keys.count or keys is outcomes.restored:
            yield _line(keys, text, is_named)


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
