"""`fastpaxos-live member`: lists and changes the members of a running cell, and passes on the mastership."""

import json
import re
import sys
from collections.abc import Sequence
from contextlib import closing
from enum import StrEnum
from itertools import count
from pathlib import Path
from typing import Annotated

import typer
from rich.table import Table

from ..config.layout import PORT, Place, parse_places
from ..config.settings import NAME, ROLES
from ..host.member_changes import Request
from ..ops.errors import CommandFailed
from ..ops.members.changes import (
    NEAR_INSTANCES,
    Row,
    change,
    check_replacement,
    client_of,
    host_text,
    join_steps,
    rows_of,
    transfer,
    voters_in,
)
from ..ops.members.requests import PATIENCE_S, Remote, View
from ..ops.remote.query import ADDRESS_HELP
from ..text import Address, InputError, escape, hide_passwords, parse_address, quoted
from ..text.hosts import parse_endpoint, split_list
from .access import is_file, program
from .choices import seconds_option
from .output.terminal import output


class Action(StrEnum):
    LIST = "list"
    ADD = "add"
    PROMOTE = "promote"
    REPLACE = "replace"
    REMOVE = "remove"
    MOVE = "move"
    TRANSFER = "transfer"


USAGE = {
    Action.LIST: "",
    Action.ADD: "NAME=HOST[:PORT] ...",
    Action.PROMOTE: "NAME ...",
    Action.REPLACE: "OLD NEW=HOST[:PORT] ...",
    Action.REMOVE: "NAME ...",
    Action.MOVE: "NAME=HOST[:PORT] ...",
    Action.TRANSFER: "[NAME]",
}


def member(
    action: Annotated[Action, typer.Argument(
        metavar="ACTION", case_sensitive=False, help="list, add, promote, replace, remove, move or transfer.")],
    address: Annotated[str, typer.Argument(
        metavar="HOST:PORT", help=f"{ADDRESS_HELP} `list` also takes a backup, an archive or a data directory.")],
    names: Annotated[list[str] | None, typer.Argument(
        metavar="[NAME...]", help="Members; a new one, or one that moves, as NAME=HOST[:PORT].")] = None,
    learner: Annotated[bool, typer.Option("--learner", help="With `add`: don't wait, and don't promote.")] = False,
    peer: Annotated[str | None, typer.Option(
        metavar="HOST:PORT", help="The address for peers of the one NAME=HOST. Default: its port + 1000.")] = None,
    admin: Annotated[str | None, typer.Option(
        metavar="HOST:PORT", help="The same for admin HTTP. Default: its port + 2000.")] = None,
    force: Annotated[bool, typer.Option(
        "--force", help="Allow an even number of voters, or moving a majority at once.")] = False,
    dry_run: Annotated[bool, typer.Option("--dry-run", help="Check the change and show its result only.")] = False,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    wait: Annotated[float, seconds_option("How long to wait for new replicas to start and catch up.", 0)] = 3600,
    as_toml: Annotated[bool, typer.Option(
        "--toml", help="With `list`: print the `[[replica]]` tables for a restore; with --config, the whole file.",
    )] = False,
    config: Annotated[Path | None, typer.Option(
        metavar="FILE", help="The cell's file, for its password, its CA, and its addresses if none is given.")] = None,
) -> None:
    """List or change the members of a running cell, or pass on the mastership.

    `add` names new replicas as learners, waits until they have caught up, and makes them voters in one change.
    `promote` does so with learners. `replace OLD NEW=HOST` removes OLD in that same change. `remove` takes members out,
    dead or alive, and `move` gives them new addresses. `transfer` makes NAME the master, or else the best follower.
    A change that would lose the majority is refused. After an interruption or an error, repeat the command.
    """
    items = split_list(" ".join(names or []))
    others = {role: text for role, text in (("peer", peer), ("admin", admin)) if text is not None}
    check_usage(action, items, learner, others)
    if as_toml and (as_json or action is not Action.LIST):
        raise InputError("--toml is for `member list`, without --json")
    if action is Action.LIST:
        _list(address, config, as_toml=as_toml, as_json=as_json, dry_run=dry_run)
        return
    with closing(Remote(address)) as cell:
        try:
            if action is Action.TRANSFER:
                result = transfer(cell, items[0] if items else None, dry_run)
            else:
                before = cell.at_master(cell.master, min(wait, PATIENCE_S))
                request = request_of(action, items, before, others)._replace(force=force, dry_run=dry_run)
                result = change(cell, request._replace(promote=()) if learner else request, wait)
                result |= {"changed": rows_of(result) != rows_of(before), "next": next_steps(before, result)}
        except KeyboardInterrupt:
            raise CommandFailed("interrupted; the same command continues where this one stopped") from None
        except CommandFailed as error:
            unsure = "; the change may have been made: repeat the command" if cell.is_unsure else ""
            raise CommandFailed(f"{error}{unsure}", error.more) from None
    _print(result, as_json=as_json, dry_run=dry_run, is_change=True)


def _list(source: str, config: Path | None, *, as_toml: bool, as_json: bool, dry_run: bool) -> None:
    from ..ops.members.recorded import stored_view, toml_of  # late: a change needs none of its imports
    from .places import backup_in, file_or_url, is_archive

    if is_file(source) or is_archive(source):
        with backup_in(file_or_url(source)) as path:
            view = stored_view(path)
    elif "/" in source and "://" not in source:
        raise InputError(f"there is no file or directory {quoted(source)}")
    else:
        with closing(Remote(source)) as cell:
            view = cell.members()
    if as_toml:
        sys.stdout.buffer.write(toml_of(view, config).encode())  # TOML is UTF-8 in any locale
    else:
        _print(view, as_json=as_json, dry_run=dry_run, is_change=False)


def _print(result: View, *, as_json: bool, dry_run: bool, is_change: bool) -> None:
    result = {"changed": False, "next": []} | result | {"dry_run": dry_run}
    if as_json:
        print(json.dumps(result, indent=2))
    else:
        show(result, is_change)


def check_usage(action: Action, items: Sequence[str], learner: bool, others: dict[str, str]) -> None:
    """Raise InputError unless the arguments fit the action."""
    placed = [item for item in items if "=" in item]
    fits = {
        Action.LIST: not items,
        Action.ADD: bool(items),
        Action.REPLACE: bool(items) and len(items) % 2 == 0 and not any("=" in old for old in items[::2]),
        Action.MOVE: bool(items) and placed == items,
        Action.TRANSFER: len(items) <= 1 and not placed,
    }.get(action, bool(items) and not placed)
    if not fits:
        raise InputError(f"expected `{f'member {action} HOST:PORT {USAGE[action]}'.strip()}`")
    if learner and action is not Action.ADD:
        raise InputError("--learner is for `member add`")
    if others and len(placed) != 1:
        raise InputError("--peer and --admin need exactly one NAME=HOST[:PORT]")
    for item in items:
        if item in placed:
            parse_places(item)
        elif not re.match(NAME, item):
            is_new = action in (Action.ADD, Action.REPLACE)
            advice = "give a new replica as NAME=HOST[:PORT]" if is_new else "`member list` shows those of the members"
            raise InputError(f"{quoted(hide_passwords(item))} is not a name; {advice}")
    for text in others.values():
        parse_address(text)


def request_of(action: Action, items: Sequence[str], view: View, others: dict[str, str]) -> Request:
    """Return the whole change that a command asks for. Raises InputError."""
    if action is Action.REMOVE:
        return Request(remove=tuple(items))
    if action is Action.PROMOTE:
        return Request(promote=tuple(items))
    old, new = (items[::2], items[1::2]) if action is Action.REPLACE else ((), items)
    members = {row["name"]: row for row in view["members"]}
    placed: list[Row] = []
    for item in new:
        if "=" in item:
            placed.append(row_of(item, members.get(item.partition("=")[0]), [*members.values(), *placed]) | others)
        elif item not in members:
            raise InputError(f"{quoted(item)} is not a learner: give a new replica as NAME=HOST[:PORT]")
    for leaving, item in zip(old, new, strict=False):
        check_replacement(leaving, item.partition("=")[0], [*placed, *members.values()], view)
    texts = tuple(" ".join([row["name"], *(str(parse_address(row[role])) for role in ROLES)]) for row in placed)
    if action is Action.MOVE:
        return Request(move=texts)
    return Request(add=texts, promote=tuple(item.partition("=")[0] for item in new), remove=tuple(old))


def row_of(item: str, known: Row | None, members: Sequence[Row]) -> Row:
    """Return the name and addresses for NAME=HOST[:PORT].

    A member keeps its ports unless another is given, so that a repeated command means the same. A new one without a
    port gets the first that is free on its host.
    """
    (place,) = parse_places(item)
    port = parse_endpoint(item.partition("=")[2])[1]
    if known is not None:
        client = parse_address(known["client"])
        if place.host == client.host and port in (None, client.port):
            return known
        if port is None:
            return known | {role: str(Address(place.host, parse_address(known[role]).port)) for role in ROLES}
    if port is not None:
        return place.row()
    taken = {row[role] for row in members for role in ROLES}
    rows = (Place(place.name, place.host, first).row() for first in count(PORT))
    return next(row for row in rows if taken.isdisjoint(row[role] for role in ROLES))


def next_steps(before: View, after: View) -> list[str]:
    """Return what is left for the operator to do."""
    old, new = rows_of(before), rows_of(after)
    waiting = [row for row in after["members"] if row["standing"] == "learner"]
    steps = join_steps(after, [row for row in waiting if not row["connected"]])
    if waiting:
        names = " ".join(row["name"] for row in waiting)
        step = f"to let learners vote, run `{program()} member promote {client_of(after)} {names}`"
        even = f"with {names} the voters would be an even number: add another learner, or use `member replace`"
        steps.append(step if len(new) % 2 else even)
    steps += [
        f"disable the service of {name}, but don't stop it: it exits once the others can do without it"
        for name in old if name not in new]
    moved = [name for name in old if name in new and old[name][1:] != new[name][1:]]
    voters = voters_in(after)
    # A replica with an empty directory can only rebuild from a majority of the others.
    data = "its data directory" + " or an empty one" * (len({*voters} - {*moved}) > len(voters) // 2)
    steps += [
        f"if {name} moves to another machine, start it there with {data}, and the new addresses in its file or "
        "as --address" for name in moved
    ]  # fmt: skip
    steps += [
        f"unless the certificate of {row['name']} has its new host, run `fastpaxos-live cert CA_DIR --renew "
        f"{row['name']}={host_text(row)}` (add the hosts that it must keep, with commas), and copy its two files"
        for row in after["members"] if row["name"] in moved and after["has_tls"]
    ]  # fmt: skip
    if old != new:
        steps.append(f"check the cell with `{program()} status --wait 1m {client_of(after)}`")
    return steps


def show(result: View, is_change: bool) -> None:
    console, voters = output(), len(voters_in(result))
    state = "" if not is_change else " (unchanged)" if not result["changed"] else ""
    state = " (dry run: nothing was changed)" if result["dry_run"] and result["changed"] else state
    view = "" if result["serving"] else f"; as {result['replica']} knows it"
    master = result["master"] or ("another voter" if result["serving"] else "none")
    title = f"cell {result['cell']}: {voters} voter{'s' * (voters != 1)}, master {master}"
    console.print(escape(title + view + state))
    table = Table(box=None, pad_edge=False)
    for heading in ("name", "standing", *ROLES, "state"):
        table.add_column(heading, overflow="fold")
    for row in result["members"]:
        state = state_of(row, result) + ", witness" * row.get("witness", False)
        table.add_row(*(escape(row[key]) for key in ("name", "standing", *ROLES)), state)
    console.print(table)
    for step in result["next"] * (not result["dry_run"]):
        print(escape(f"next: {step}"))


def state_of(row: Row, view: View) -> str:
    if not row["connected"]:
        return "not connected"
    if row["name"] == view["master"]:
        return "master"
    if row["silent"]:
        return "silent"
    return f"{row['behind']} behind" if (row["behind"] or 0) > NEAR_INSTANCES else "connected"
