"""`fastpaxos-live replay`: point-in-time recovery from the files of a stopped replica."""

import json
import sys
import time
from pathlib import Path
from typing import Annotated

import typer

from ..disk.compaction import TIME_MAX
from ..disk.datadir import read_meta
from ..disk.snapshots import Entry, entries_in
from ..disk.tools.replay import Moment, PointInTime, differences, entries, write_snapshot
from ..disk.tools.slots import share_of
from ..ops.backup.directories import opened
from ..ops.backup.replay import state_at
from ..ops.errors import CommandFailed
from ..ops.files import placed, read
from ..ops.migrate.entries import Format, fields_of, found_of, json_line, lines_of
from ..ops.words import time_text
from ..spec.limits import DATABASES_MAX, INSTANCE_MAX, SCRIPTS_AT, SESSIONS_AT, USERS_AT
from ..text import escape
from .moments import moment_of
from .output.privacy import make_output_private

DOUBT = "the last write until then may be missing: the next start finds out whether it was chosen"
ASSUMED = "if the cell has other replicas, the last write may not have been acknowledged: this log does not name them"


def replay(
    directory: Annotated[Path, typer.Argument(metavar="DIR", help="The data directory of one replica.")],
    until: Annotated[
        str | None, typer.Option(
            metavar="INSTANCE|TIME", help="When: an entry's number, a time such as '2026-03-01 14:05', or an age "
            "such as 90s, 5m, 2h, 3d; without this, after the last entry."),
    ] = None,
    get: Annotated[
        str | None, typer.Option(metavar="KEY", help="Print the value that this key had; a collection as JSON.")
    ] = None,
    database: Annotated[
        int, typer.Option("--database", "-n", min=0, max=DATABASES_MAX - 1, help="The database of that key.")
    ] = 0,
    dump: Annotated[bool, typer.Option("--dump", help="Print all keys, a line of JSON for each.")] = False,
    diff: Annotated[
        Path | None, typer.Option(metavar="DIR", help="Print the keys that differ in another replica's directory.")
    ] = None,
    save: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Write a backup of that state, which `restore` takes.")
    ] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Show what a stopped replica had at an earlier time, and change nothing.

    The exit code is 1 if there is no such key, or if there are differences.
    """
    if (get is not None) + dump + (diff is not None) + (save is not None) > 1:
        raise typer.BadParameter("choose one of --get, --dump, --diff and --save")
    if dump:
        make_output_private()
    moment = parse_moment(until) if until is not None else Moment()
    point = state_at(directory, moment)
    if point.stepped_ms:
        other = f", and the time may also mean `--until {point.later}`" * (point.later > point.instance)
        print(f"the clocks were set by {point.stepped_ms / 1000:+.0f} s later on: this is the state after instance "
              f"{point.instance}{other}. Its times and deadlines are by the clocks of then", file=sys.stderr)
    try:
        if point.instance < moment.instance != INSTANCE_MAX:
            raise CommandFailed(f"{directory} leads only to the state after instance {point.instance}")
        if diff is not None:
            compare(directory, point, diff)
        elif dump:
            for line in lines_of(entries(point.replica, point.time_ms), Format.JSON):
                sys.stdout.buffer.write(line)
        elif get is not None:
            show(point, get, database, as_json)
        else:
            summarize(point, save, as_json)
    except CommandFailed as error:
        raise CommandFailed(f"{error}; {DOUBT}" if point.undecided else str(error)) from None
    for damage in point.damages:
        print(escape(f"{directory / damage.file} is damaged at byte {damage.byte}; this state does not depend on that"),
              file=sys.stderr)
    if point.undecided or point.is_assumed:
        print(DOUBT if point.undecided else ASSUMED, file=sys.stderr)


def parse_moment(text: str) -> Moment:
    """Return the moment that a user means. Raises typer.BadParameter."""
    moment = moment_of(text, now_ms := int(1000 * time.time()))
    return moment if moment.time_ms == TIME_MAX else Moment(time_ms=min(now_ms, moment.time_ms))


def summarize(point: PointInTime, save: Path | None, as_json: bool) -> None:
    """Print which state it is, and write it to a file if that is wanted."""
    if save is not None:
        with placed(save) as files:
            write_snapshot(point, files)
        with read(save.absolute()) as file:  # "-" is a file here
            share = share_of(file)
            own = (entry for entry in entries_in(file, point.meta.cell_id) if share.has(entry.database, entry.key))
            keys = sum(not 0 < entry.deadline <= point.time_ms for entry in own)
    else:
        keys = sum(1 for _ in entries(point.replica, point.time_ms))
    when = time_text(point.time_ms)
    meta = point.meta
    said = {"cell": meta.cell, "replica": meta.replica, "instance": point.instance, "time": when, "keys": keys}
    if as_json:
        print(json.dumps({**said, "undecided": point.undecided, "saved": str(save) if save else None}, indent=2))
        return
    print(escape(f"{said['replica']} of cell {said['cell']} after instance {point.instance}, at {when}: {keys} keys"
                 + (f"; saved as {save}" if save else "")))


def show(point: PointInTime, key: str, database: int, as_json: bool) -> None:
    """Print the value of a key. Raises CommandFailed if there is no such key."""
    wanted = database, key.encode("utf-8", "surrogateescape")
    there = entries(point.replica, point.time_ms)
    found = next((entry for entry in there if (entry.database, entry.key) == wanted), None)
    if found is None:
        raise CommandFailed(f"there was no key {key!r} after instance {point.instance}, at {time_text(point.time_ms)}")
    fields = fields_of(found_of(found, point.time_ms))
    if as_json:
        print(json.dumps({"instance": point.instance, "time": time_text(point.time_ms), **fields}, indent=2))
    elif found.collection is not None:
        print(json_line({name: fields[name] for name in fields if name.startswith(("type", "value", "field"))}))
    else:
        put(found.value + b"\n")


def compare(directory: Path, point: PointInTime, other: Path) -> None:
    """Print the keys and sessions that differ between two replicas, both after the last entry that both have."""
    with opened(other) as files:
        if read_meta(files).cell_id != point.meta.cell_id:
            raise CommandFailed(f"{other} belongs to another cell than {directory}")
    second = state_at(other, Moment(point.instance))
    if second.instance < point.instance:
        point = state_at(directory, Moment(second.instance))
    count = 0
    time_ms = max(point.time_ms, second.time_ms)  # one of them may be later than the last entry
    ours, theirs = (entries(each.replica, time_ms, sessions=True) for each in (point, second))
    for place, here, there in differences(ours, theirs):
        count += 1
        said = {**name_of(*place), "here": without_key(here), "there": without_key(there)}
        print(json_line(said))
    if count:
        raise CommandFailed(f"{count} keys differ after instance {point.instance}")
    print(f"no key differs after instance {point.instance}", file=sys.stderr)


def name_of(database: int, key: bytes) -> dict[str, object]:
    """Return the place of a key, or the id of a session, for JSON."""
    if database == SESSIONS_AT:
        return {"session": key.decode(errors="backslashreplace")}
    if database == USERS_AT:
        return {key.decode(errors="backslashreplace"): True}  # "users", or the "history" of changes
    if database == SCRIPTS_AT:
        return {"scripts": key.decode(errors="backslashreplace")}
    return {name: value for name, value in fields_of(Entry(key, b"", 0, database)).items() if name != "value"}


def without_key(entry: Entry | None) -> dict[str, object] | None:
    """Return value, deadline and version for JSON."""
    if entry is None:
        return None
    fields = {name: value for name, value in fields_of(entry).items() if not name.startswith(("key", "database"))}
    return {**fields, "version": entry.version}


def put(data: bytes) -> None:
    """Print these bytes as they are; on a terminal, in a form that can't control it."""
    if sys.stdout.isatty():
        sys.stdout.write(escape(data, keep="\n\t"))
    else:
        sys.stdout.buffer.write(data)
