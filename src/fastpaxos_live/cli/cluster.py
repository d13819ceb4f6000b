"""`fastpaxos-live cluster`: joins cells to a cluster, moves slots between them, and repairs it after a restore."""

import json
import re
from collections.abc import Callable, Sequence
from contextlib import ExitStack, closing
from enum import StrEnum
from typing import Annotated, Any, NamedTuple

import redis
import typer

from ..client import code_of
from ..host.cluster.calls import Look
from ..host.cluster.plans import Transfer, balance, claims, gather
from ..host.cluster.slots import ALL_SLOTS, Slots, count, runs
from ..spec.cluster import SLOTS_OF_CLUSTER
from ..text import InputError, escape, quoted
from .choices import seconds_option
from .clusters import joining, repair
from .clusters.cells import PATIENCE_S, Cluster, Remote
from .clusters.moves import Mover, Plan, forecast, planned
from .errors import CommandFailed

_RUN = re.compile(r"([0-9]{1,9})(?:-([0-9]{1,9}))?")


class _Action(StrEnum):
    ADD = "add"
    MOVE = "move"
    REMOVE = "remove"
    REPAIR = "repair"
    CALL = "call"


class _Options(NamedTuple):
    is_dry: bool
    patience_s: float
    say: Callable[[str], None]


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
    options = _Options(dry_run, wait, lines.append if as_json else lambda line: print(escape(line), flush=True))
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
            return _call(cells, words, as_json)
        elif action == _Action.REPAIR:
            moves = _repair(cells, given[0], options, accept_loss, alone)
        elif action == _Action.ADD:
            moves = _add(cells, given, options, yes)
        else:
            cells.settle()
            is_move = action == _Action.MOVE
            moves = _move(cells, lambda own: gather(own, slots, given[0].id), options) if is_move else _remove(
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


def _move(cells: Cluster, plan: Plan, options: _Options) -> list[Transfer]:
    if not (moves := planned(cells, plan)):
        options.say("no slot has to move")
    for move in moves if options.is_dry else ():
        options.say(f"would move {forecast(cells, move)}")
    if options.is_dry or not moves:
        return moves
    mover = Mover(cells, plan, options.patience_s, options.say)
    mover.run()
    return mover.done


def _add(cells: Cluster, given: list[Remote], options: _Options, is_agreed: bool) -> list[Transfer]:
    if cells.map is not None:
        cells.settle()
    joining.check_new(cells, given, is_agreed)
    is_new, staying = cells.map is None, [*cells.cells]
    if is_new and not options.is_dry:
        joining.create(cells, given[0])
    if is_new:
        options.say(f"{given[0]} {'would become' if options.is_dry else 'is'} the first cell of a new cluster")
    for cell in () if options.is_dry else given:
        if not claims(cell.view):
            joining.equip(cell, next(one for one in cells.cells.values() if claims(one.view)), options.say)
            joining.join(cells, cell)
            joining.await_map(cells, cell)
    first = {given[0].id: ALL_SLOTS} if is_new and options.is_dry else {}
    return _move(cells, lambda own: balance(own | first, staying), options)


def _remove(cells: Cluster, cell: Remote, options: _Options) -> list[Transfer]:
    staying = [id for id, other in cells.cells.items() if other is not cell and claims(other.view)]
    if not staying:
        return _leave(cell, options)
    moves = _move(cells, lambda own: balance(own, staying) if own[cell.id] else [], options)
    for other in () if options.is_dry else (cells.cells[id] for id in staying):
        try:
            other.ensure(lambda view: Look(view.cell.id) if view.map and view.map.cell(cell.id) else None)
        except CommandFailed as error:
            more = f"It may still send clients to {cell}, which has no slots: keep that running, and repeat this."
            raise CommandFailed(str(error), more) from None
    if not options.is_dry:
        options.say(f"{cell} has no slots, and no other cell needs it: it can be stopped")
    return moves


def _leave(cell: Remote, options: _Options) -> list[Transfer]:
    if not options.is_dry:
        repair.leave(cell, options.patience_s)
    options.say(
        f"{cell} {'would be' if options.is_dry else 'is'} a single cell, with its keys. If its configuration has "
        "`cluster = true`, it serves them only once its replicas have restarted without that")
    return []


def _repair(cells: Cluster, cell: Remote, options: _Options, accepts_loss: bool, is_alone: bool) -> list[Transfer]:
    if is_alone and not cell.view.is_suspended:
        raise CommandFailed(f"{cell} was not restored or recovered: `cluster remove` takes it out of its cluster")
    if is_alone:
        return _leave(cell, options)
    if not repair.repair(
        cells, options.say, accepts_loss=accepts_loss, is_dry=options.is_dry, patience_s=options.patience_s
    ):
        options.say("no cell needs a repair")
    return []


def _call(cells: Cluster, words: Sequence[str], as_json: bool) -> None:
    cells.settle()
    rows = []
    for cell in sorted(cells.cells.values(), key=lambda cell: claims(cell.view)):
        try:
            reply, error = _plain(_raw(cell, words)), None
        except redis.RedisError as failure:
            reply, error = None, _error_text(failure)
        rows.append({"cell": cell.name, "address": str(cell.addresses[0]), "reply": reply, "error": error})
        if not as_json:
            text = f"(error) {error}" if error else reply if isinstance(reply, str) else json.dumps(reply)
            print(escape(f"{cell}: {text}".replace("\r\n", "\n"), keep="\n"), flush=True)
    if as_json:
        print(json.dumps(rows, indent=2))
    if failed := sum(row["error"] is not None for row in rows):
        raise CommandFailed(f"the command failed at {failed} of {len(rows)} cells")


def _error_text(error: redis.RedisError) -> str:
    # redis-py takes the codes that it knows out of the text.
    code = code_of(error) if isinstance(error, redis.ResponseError) else ""
    return str(error) if str(error).startswith(code) else f"{code} {error}"


def _raw(cell: Remote, words: Sequence[str]) -> Any:
    # Without redis-py's conversions, and with the arguments' own bytes.
    with cell.client().client() as client:
        connection: Any = client.connection
        connection.send_command(*(word.encode(errors="surrogateescape") for word in words))
        return connection.read_response()


def _plain(reply: Any) -> Any:
    if isinstance(reply, dict):
        return {str(_plain(name)): _plain(value) for name, value in reply.items()}
    if isinstance(reply, list | set):
        return [*map(_plain, reply)]
    return reply.decode(errors="backslashreplace") if isinstance(reply, bytes) else reply if (
        reply is None or isinstance(reply, int)) else str(reply)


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
