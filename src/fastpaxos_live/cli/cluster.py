"""`fastpaxos-live cluster`: joins cells to a cluster, moves slots between them, and repairs it after a restore."""

import json
import re
from collections.abc import Sequence
from contextlib import ExitStack, closing
from enum import StrEnum
from typing import Annotated, Any

import typer

from ..host.cluster.plans import Transfer, claims, gather
from ..host.cluster.slots import Slots, count, runs
from ..ops.cluster.actions import Options, add_cells, move_slots, remove_cell, repair_cells
from ..ops.cluster.call import call_each
from ..ops.cluster.cells import PATIENCE_S, Cluster, Remote
from ..ops.errors import CommandFailed
from ..spec.cluster import SLOTS_OF_CLUSTER
from ..text import InputError, escape, quoted
from .choices import seconds_option

_RUN = re.compile(r"([0-9]{1,9})(?:-([0-9]{1,9}))?")


class _Action(StrEnum):
    ADD = "add"
    MOVE = "move"
    REMOVE = "remove"
    REPAIR = "repair"
    CALL = "call"


def cluster(
    action: Annotated[_Action, typer.Argument(
        metavar="ACTION", case_sensitive=False, help="add, move, remove, repair or call.")],
    address: Annotated[str, typer.Argument(
        metavar="HOST:PORT", help="A replica of a cell, or a comma-separated list of its replicas.")],
    words: Annotated[list[str] | None, typer.Argument(
        metavar="[WORD...]", help="More cells for `add` and `repair`, slots for `move`, a command for `call`.")] = None,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Check, and show what would be done.")] = False,
    yes: Annotated[bool, typer.Option(
        "--yes", help="With `add`: the clients of the first cell, which has data, are cluster clients.")] = False,
    accept_loss: Annotated[bool, typer.Option(
        "--accept-loss", help="With `repair`: slots that no cell has begin again without keys.")] = False,
    alone: Annotated[bool, typer.Option(
        "--alone", help="With `repair`: make a restored cell a single one, with the keys of its slots.")] = False,
    wait: Annotated[float, seconds_option(
        f"How long to try without progress. A cell without a master usually gets {PATIENCE_S:.0f} s instead.", 0,
    )] = 600,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    force: Annotated[bool, typer.Option(
        "--force", help="Move slots to a cell that seems to lack the memory, that has a laxer fsync policy, or that "
        "would lose its own users and functions.")] = False,
) -> None:
    """Join cells to a cluster, and move slots between them while they serve.

    `add CELL NEW...` adds empty cells, and gives all cells equally many slots; a single CELL becomes the first of a new
    cluster. `move CELL SLOTS` moves slots, as in 0-99,200, to that cell. `remove CELL` moves all its slots to the
    others. `repair CELL...` lets restored or recovered cells serve again. `call CELL COMMAND...` sends a command to the
    master of each cell; put `--` before one with a word that begins with a dash.

    Each action states a goal, so after any failure run it again.
    """
    words = words or []
    lines: list[str] = []
    _check_usage(action, words, yes=yes, accept_loss=accept_loss, alone=alone, dry_run=dry_run)
    slots = _parse_slots(words) if action == _Action.MOVE else ()
    options = Options(dry_run, wait, lines.append if as_json else lambda line: print(escape(line), flush=True), force)
    with ExitStack() as stack:
        named = [address, *(words if action in (_Action.ADD, _Action.REPAIR) else ())]
        given = [stack.enter_context(closing(Remote.at(text))) for text in named]
        cells = stack.enter_context(closing(Cluster(given)))
        if cells.map is None and action != _Action.ADD:
            if action != _Action.REMOVE and not alone:
                raise CommandFailed(f"{given[0]} is in no cluster")
            options.say(f"{given[0]} is in no cluster")
            moves = []
        elif action == _Action.CALL:
            return _call(cells, words, as_json, min(wait, PATIENCE_S))
        elif action == _Action.REPAIR:
            moves = repair_cells(cells, given[0], options, accept_loss, alone)
        elif action == _Action.ADD:
            moves = add_cells(cells, given, options, yes)
        else:
            cells.settle()
            is_move = action == _Action.MOVE
            moves = move_slots(cells, lambda own: gather(own, slots, given[0].id), options) if is_move else remove_cell(
                cells, given[0], options)
        if as_json:
            print(json.dumps(_result(cells, moves, dry_run, lines), indent=2))


def _check_usage(action: _Action, words: Sequence[str], **flags: bool) -> None:
    belongs = {"yes": _Action.ADD, "accept_loss": _Action.REPAIR, "alone": _Action.REPAIR}
    for name, owner in belongs.items():
        if flags[name] and action != owner:
            raise typer.BadParameter(f"--{name.replace('_', '-')} belongs to `cluster {owner}`")
    if words and (action == _Action.REMOVE or flags["alone"]):
        raise typer.BadParameter("name one cell")
    if not words and action in (_Action.MOVE, _Action.CALL):
        raise typer.BadParameter(f"after the cell, name {'slots' if action == _Action.MOVE else 'a command'}")
    if flags["dry_run"] and action == _Action.CALL:
        raise typer.BadParameter("`cluster call` has no --dry-run")


def _parse_slots(words: Sequence[str]) -> Slots:
    slots: set[int] = set()
    for word in " ".join(words).replace(",", " ").split() or [""]:
        run = _RUN.fullmatch(word)
        if run is None or not int(run[1]) <= int(run[2] or run[1]) < SLOTS_OF_CLUSTER:
            raise InputError(f"{quoted(word)} is no slot from 0 to {SLOTS_OF_CLUSTER - 1}, and no range such as 0-99")
        slots.update(range(int(run[1]), int(run[2] or run[1]) + 1))
    return runs(slots)


def _call(cells: Cluster, words: Sequence[str], as_json: bool, patience_s: float) -> None:
    rows = []
    for cell, reply, error in call_each(cells, words, patience_s):
        rows.append({"cell": cell.name, "address": str(cell.addresses[0]), "reply": reply, "error": error})
        if not as_json:
            text = f"(error) {error}" if error else reply if isinstance(reply, str) else json.dumps(reply)
            print(escape(f"{cell}: {text}".replace("\r\n", "\n"), keep="\n"), flush=True)
    if as_json:
        print(json.dumps(rows, indent=2))
    if failed := sum(row["error"] is not None for row in rows):
        raise CommandFailed(f"the command failed at {failed} of {len(rows)} cells")


def _result(cells: Cluster, moves: list[Transfer], is_dry: bool, said: list[str]) -> dict[str, Any]:
    def id_text(id: int) -> str:
        return f"{id:#018x}"

    return {
        "cluster": cells.map and cells.map.cluster, "dry_run": is_dry, "messages": said,
        "cells": [
            {"name": cell.name, "id": id_text(id), "master": str(cell.addresses[0]), "slots": claims(cell.view),
             "slot_count": count(claims(cell.view))}
            for id, cell in cells.cells.items()],
        "moves": [{"from": id_text(one.source), "to": id_text(one.target), "slots": one.slots} for one in moves],
    }  # fmt: skip
