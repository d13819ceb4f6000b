"""`fastpaxos-live deletions`: the recent large deletions of a running cell or cluster."""

import json
from typing import Annotated, Any

import typer

from ..ops.errors import CommandFailed
from ..ops.remote.query import ADDRESS_HELP
from ..ops.undo.archive import Archive
from ..ops.undo.deletions import LARGE_KEYS, Deletion, Search
from ..ops.undo.undo import archives_at
from ..ops.words import counted, size_text, time_text
from ..text import escape
from .moments import FORMS, METAVAR, just_before


def deletions(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    since: Annotated[str | None, typer.Option(
        metavar=METAVAR, help=f"Search only from then on, which is faster: {FORMS}.")] = None,
    keys: Annotated[int, typer.Option(min=1, metavar="N", help="A loss of this many keys is large.")] = LARGE_KEYS,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Ask no other cell of a cluster.")] = False,
) -> None:
    """Show the recent large deletions, each with the command that undoes it.

    Each FLUSHALL and FLUSHDB counts, and any loss of many keys or of a tenth of the data. This replays the log, so it
    needs as much memory as a replica.
    """
    archives = archives_at(address, one_cell)
    moment = just_before("0" if since is None else since, archives[0].now_ms)
    is_of_one = since is not None and since.strip().isdecimal()  # each cell counts its own instances
    searches = [Search(archive, moment, keys) for archive in (archives[:1] if is_of_one else archives)]
    for search in searches:
        search.run()
    found = sorted(((one, each.archive) for each in searches for one in each.found), key=lambda pair: pair[0].time_ms)
    earliest_ms = max(search.archive.earliest_ms for search in searches)
    if as_json:
        earliest = time_text(earliest_ms) if earliest_ms else None
        rows = [_fields(*pair) | {"undo": _remedy(*pair, one_cell)} for pair in found]
        print(json.dumps({"earliest": earliest, "deletions": rows}, indent=2))
    else:
        for one, archive in found:
            print(escape(_line(one, archive) + f" in cell {archive.name}" * (len(archives) > 1)))
            print(escape(f"  -> {_remedy(one, archive, one_cell)}"))
        print(f"{counted(len(found), 'large deletion')}; `undo` goes back to {time_text(earliest_ms)}")
    if gaps := [f"{first} to {last} of cell {each.archive.name}" for each in searches for first, last in each.gaps]:
        raise CommandFailed(f"there may be more: no replica has given the instances {', '.join(gaps)}")


def _span_text(ms: int) -> str:
    return f"{ms // 1000} s" if ms < 120_000 else f"{ms // 60_000} min" if ms < 7_200_000 else f"{ms // 3_600_000} h"


def _line(one: Deletion, archive: Archive) -> str:
    who = (one.command or "clients") + f" of db{one.database}" * (one.database is not None)
    took_ms, age_ms = one.ended_ms - one.time_ms, max(0, archive.now_ms - one.time_ms)
    what = f"deleted {one.lost.keys:,} of {counted(one.had.keys, 'key')}" if one.lost.keys else "made values smaller"
    return (
        f"{time_text(one.time_ms)}, {_span_text(age_ms)} ago: {who} {what} ({size_text(one.lost.size)})"
        + f" over {_span_text(took_ms)}" * (took_ms > 999))


def _remedy(one: Deletion, archive: Archive, one_cell: bool) -> str:
    database = f" --database {one.database}" * (one.database is not None)
    shrunk = " --replace --match KEY" * (not one.lost.keys)  # alone, --replace would take back all later writes
    return f"fastpaxos-live undo {archive.address} --before {one.instance}{database}{' --one-cell' * one_cell}{shrunk}"


def _fields(one: Deletion, archive: Archive) -> dict[str, Any]:
    return {
        "cell": archive.name, "instance": one.instance, "time": time_text(one.time_ms),
        "ended": time_text(one.ended_ms), "command": one.command or None, "database": one.database,
        "keys": one.lost.keys, "bytes": one.lost.size, "keys_before": one.had.keys,
    }  # fmt: skip
