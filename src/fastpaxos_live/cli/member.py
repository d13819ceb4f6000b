"""`fastpaxos-live member`: lists and changes the members of a running cell, and passes on the mastership."""

import json
import re
import sys
from collections.abc import Sequence
from contextlib import closing
from enum import StrEnum
from itertools import count
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table

from ..host.member_changes import Request
from ..login import Trust
from ..server.layout import PORT, Place, parse_places
from ..server.settings import NAME, ROLES
from ..text import Address, InputError, did_you_mean, escape, hide_passwords, parse_address, quoted
from ..text.hosts import parse_endpoint, split_list
from ..text.tls import CA
from .access import _is_file, _program
from .choices import seconds_option
from .errors import CommandFailed
from .member_requests import PATIENCE_S, NotYet, Remote, View
from .query import ADDRESS_HELP
from .terminal import output

Row = dict[str, Any]

NEAR_INSTANCES = 1000  # a learner that is this close is worth proposing; the master decides whether it has caught up
TRANSFER_MS = 10_000  # for a successor to get ready, as after its start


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
        metavar="HOST:PORT", help=f"{ADDRESS_HELP} `list` also takes a backup or a data directory.")],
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
                before = cell.repeat(cell.master, min(wait, PATIENCE_S))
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
    from .files import file_name
    from .member_list import _as_toml, _stored_view  # late: a change needs none of its imports

    if _is_file(source):
        view = _stored_view(file_name(source))
    elif "/" in source and "://" not in source:
        raise InputError(f"there is no file or directory {quoted(source)}")
    else:
        with closing(Remote(source)) as cell:
            view = cell.members()
    if as_toml:
        sys.stdout.buffer.write(_as_toml(view, config).encode())  # TOML is UTF-8 in any locale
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


def check_replacement(old: str, new: str, rows: Sequence[Row], view: View) -> None:
    """Raise InputError for a pair that can't be meant as one. `rows` has the addresses of both."""
    if old == new:
        raise InputError(f"to keep the name {old}, give it the new machine's address with `member move`")
    leaving = next((row for row in view["members"] if row["name"] == old), None)
    if leaving is None:
        return
    if any(row["name"] == new and row["client"] == leaving["client"] for row in rows):
        raise InputError(
            f"{old} is at {leaving['client']}. A new machine with that address needs no change: start it as {old} on "
            "an empty directory")
    # An even number may be the middle of a replacement of all voters, which the same command must complete.
    if new in (voters := voters_in(view)) and len(voters) % 2:
        raise InputError(f"{new} is a voter already, and can't replace {old}: expected pairs, as in OLD NEW OLD NEW")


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


def change(cell: Remote, request: Request, wait_s: float) -> View:
    """Carry out a request: first the learners, then, once they have caught up, the voters. Raises CommandFailed."""
    patience_s = min(wait_s, PATIENCE_S)
    if request.dry_run or not request.promote:
        return cell.change(request, patience_s)
    cell.change(request._replace(dry_run=True), patience_s)  # what is refused in the end must not leave learners
    view = cell.change(Request(add=request.add), patience_s) if request.add else cell.repeat(cell.master, patience_s)
    for step in join_steps(view, [row for row in learners(view, request) if not row["connected"]]):
        print(escape(step), file=sys.stderr, flush=True)

    def attempt() -> View:
        late = [text for row in learners(cell.master(), request) if (text := lateness(cell, row))]
        if late:
            raise NotYet("; ".join(late))
        return cell.change(request._replace(add=()), patience_s)

    try:
        return cell.repeat(attempt, wait_s)
    except NotYet as reason:
        raise CommandFailed(f"{reason}. Repeat the command to go on; `member remove` takes learners out") from None


def learners(view: View, request: Request) -> list[Row]:
    return [row for row in view["members"] if row["name"] in request.promote and row["standing"] == "learner"]


def lateness(cell: Remote, row: Row) -> str:
    """Return why a learner can't vote yet, or ""."""
    if not row["connected"]:
        return f"{row['name']} is not connected at {row['peer']}"
    if row["behind"] is None or row["silent"]:
        return f"{row['name']} does not answer"
    if row["behind"] <= NEAR_INSTANCES:
        return ""
    reason = cell.why_not_ready(row["client"])  # the master sees no progress during a snapshot, or on a full disk
    own = f" ({reason})" if reason and "instances behind" not in reason else ""
    return f"{row['name']} is {row['behind']} instances behind{own}"


def transfer(cell: Remote, name: str | None, dry_run: bool) -> View:
    """Pass the mastership to that voter, or to any other. Raises CommandFailed."""
    first = cell.repeat(cell.master)
    members = {row["name"]: row for row in first["members"]}
    if name is not None and name not in members:
        raise CommandFailed(f"no member is called {quoted(name)}{did_you_mean(name, list(members))}")
    if name == first["master"]:
        return first
    chosen = [row for row in members.values() if name in (None, row["name"]) and row["name"] != first["master"]]
    if not any(row["standing"] == "voter" and row["connected"] for row in chosen):
        raise CommandFailed(f"{name} is not a connected voter" if name else "no other voter is connected")
    if dry_run:
        return first | {"changed": True, "master": name}  # without a name, the master chooses at the last moment
    to = () if name is None else ("TO", *parse_address(members[name]["client"]))
    is_sent = False

    def attempt() -> View:
        nonlocal is_sent
        view = cell.master()
        if view["master"] == name or name is None and view["master"] != first["master"]:
            return view | {"changed": True}
        info = cell.send("INFO", "replication")
        if info["master_failover_state"] == "no-failover":
            if is_sent and info["failover_error"]:
                raise CommandFailed(f"{view['master']} is still the master: {info['failover_error']}")
            cell.send("FAILOVER", *to, "TIMEOUT", TRANSFER_MS)
            is_sent = True
        raise NotYet(f"{view['master']} is still the master")

    return cell.repeat(attempt)


def rows_of(view: View) -> dict[str, tuple[str, ...]]:
    """Return all that a change can alter, by name."""
    return {row["name"]: (row["standing"], *(row[role] for role in ROLES)) for row in view["members"]}


def voters_in(view: View) -> list[str]:
    return [row["name"] for row in view["members"] if row["standing"] == "voter"]


def client_of(view: View) -> str:
    """Return the address at which a further command reaches the cell: the master's, if it stays."""
    best = min(view["members"], key=lambda row: (row["name"] != view["master"], row["standing"] != "voter"))
    return str(best["client"])


def join_steps(view: View, rows: Sequence[Row]) -> list[str]:
    files = "".join(f" --{what}-file FILE" for what in ("secret", "password") if view[f"has_{what}"])
    steps = []
    if rows and _has_tls(view):
        files += " --tls-dir DIR"
        hosts = " ".join(f"{row['name']}={_host_text(row)}" for row in rows)
        steps.append(
            f"a new replica needs a certificate: `fastpaxos-live cert CA_DIR {hosts}`; copy {CA} and its two files to "
            "DIR on its machine")
    return steps + [
        f"unless {row['name']} runs, start it on {parse_address(row['peer']).host}: `fastpaxos-live serve --join "
        f"{client_of(view)} --name {row['name']} --data DIRECTORY{files}`"
        for row in rows
    ]  # fmt: skip


def _has_tls(view: View) -> bool:
    # Replicas of 0.2.0 don't say.
    return bool(view["has_tls"] if "has_tls" in view else Trust.of_environment())


def _host_text(row: Row) -> str:
    return str(row["client"]).rpartition(":")[0]


def next_steps(before: View, after: View) -> list[str]:
    """Return what is left for the operator to do."""
    old, new = rows_of(before), rows_of(after)
    waiting = [row for row in after["members"] if row["standing"] == "learner"]
    steps = join_steps(after, [row for row in waiting if not row["connected"]])
    if waiting:
        names = " ".join(row["name"] for row in waiting)
        step = f"to let learners vote, run `{_program()} member promote {client_of(after)} {names}`"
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
        f"{row['name']}={_host_text(row)}` (add the hosts that it must keep, with commas), and copy its two files"
        for row in after["members"] if row["name"] in moved and _has_tls(after)
    ]  # fmt: skip
    if len(first := voters_in(before)) == 1 < len(voters) and first[0] in voters:
        steps.append(
            f"if the file of {first[0]} lists no other replica, take --new off its command line: on an empty disk it "
            "would found a second cell")
    if old != new:
        steps.append(f"check the cell with `{_program()} status --wait 1m {client_of(after)}`")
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
        table.add_row(*(escape(row[key]) for key in ("name", "standing", *ROLES)), state_of(row, result))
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
