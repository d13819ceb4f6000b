"""`fastpaxos-live config`: the settings that change while a cell serves."""

import json
from collections.abc import Sequence
from enum import StrEnum
from math import ceil
from typing import Annotated

import typer
from rich.text import Text

from ..ops import settings
from ..ops.remote.query import ADDRESS_HELP
from ..text import InputError, quoted
from .choices import seconds_option
from .output.status import bare_table, text
from .output.terminal import output

RELAXED = "if most machines of a cell crash together, acknowledged writes are lost, and it stops until `recover`"


class Action(StrEnum):
    GET = "get"
    SET = "set"
    RESET = "reset"


def config(
    action: Annotated[Action, typer.Argument(
        metavar="get|set|reset", case_sensitive=False, help="Show settings, change them, or undo their change.")],
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    names: Annotated[list[str] | None, typer.Argument(
        metavar="[NAME[=VALUE]...]", help="Settings, by their names in the file or in Redis.")] = None,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Leave out the other cells of its cluster.")] = False,
    wait: Annotated[float, seconds_option("How long a change waits for a master.", 0)] = 30,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    trial: Annotated[float | None, seconds_option("With set: only for this long, as a trial; 0 ends one.", 0)] = None,
) -> None:
    """Show or change the settings of a serving cell or cluster, such as its fsync policy.

    `set` stores values in the cell's log, so they hold at all replicas, outlive restarts, and win over the files.
    After `reset` the files hold again. `get` shows where each value comes from. A trial ends by itself.
    """
    if trial is not None:
        if action != Action.SET or trial and not names:
            raise InputError("--trial goes with set and a setting, as in `config set --trial 10m batch_requests=100`")
        result = settings.begin_trial(address, _values(names or ()), ceil(trial), is_alone=one_cell, wait_s=wait)
    elif action == Action.GET:
        result = settings.show(address, names or (), is_alone=one_cell)
    elif not names:
        raise InputError(f"name a setting, as in `config {action} fsync{'=always' * (action == Action.SET)}`")
    elif action == Action.SET:
        result = settings.change(address, _values(names), is_alone=one_cell, wait_s=wait)
    else:
        result = settings.reset(address, names, is_alone=one_cell, wait_s=wait)
    if as_json:
        print(json.dumps(result, indent=2))
        return
    for cell in result["cells"]:
        _print(cell)
    if trial:
        output().print(f"The trial ends in {ceil(trial)} s, or with `config set --trial 0`.", highlight=False)
    policies = {cell["settings"]["fsync"]["value"] for cell in result["cells"] if "fsync" in cell["settings"]}
    if action != Action.GET and policies - {"always"}:
        output().print(Text(f"warning: {RELAXED}", "yellow"), soft_wrap=True)


def _values(words: Sequence[str]) -> dict[str, str]:
    # Takes NAME=VALUE, and also NAME VALUE as in Redis, and NAME = VALUE as in the file.
    values, rest = {}, (word for word in words if word != "=")
    for word in rest:
        name, equals, after = word.partition("=")
        if (value := after if equals else next(rest, None)) is None:
            raise InputError(f"{quoted(name)} lacks a value: write NAME=VALUE")
        if name in values:
            raise InputError(f"{quoted(name)} is named twice")
        values[name] = value.strip().strip('"')
    return values


def _print(cell: settings.Result) -> None:
    table = bare_table()
    for heading in "setting", "value", "from", "after a reset":
        table.add_column(heading, overflow="fold")
    for name, one in cell["settings"].items():
        own = one["after_reset"] or '""' if one["source"] in ("cell", "trial") else ""
        table.add_row(*(Text(text(word)) for word in (name, one["value"] or '""', one["source"], own)))
    output().print(Text(text(f"cell {cell['cell']}, with the file of {cell['replica']}")), table)
