"""`fastpaxos-live deletions`: the large deletions of a running cell or cluster, or those in its archive."""

import json
import shlex
from typing import Annotated, Any

import typer

from ..ops.archive.reading import StoredHistory, histories_at, is_archive, of_running, searched
from ..ops.archive.wholeness import tell_lacks
from ..ops.errors import CommandFailed
from ..ops.remote.query import ADDRESS_HELP
from ..ops.undo.deletions import LARGE_KEYS, Deletion, Search
from ..ops.undo.history import History
from ..ops.undo.undo import archives_at
from ..ops.words import counted, size_text, time_text
from ..text import escape
from .access import given_options
from .moments import FORMS, METAVAR, just_before
from .places import Part


def deletions(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT|URL", help=f"{ADDRESS_HELP} Or an archive.")],
    since: Annotated[str | None, typer.Option(
        metavar=METAVAR, help=f"Search only from then on, which is faster: {FORMS}.")] = None,
    keys: Annotated[int, typer.Option(min=1, metavar="N", help="A loss of this many keys is large.")] = LARGE_KEYS,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    one_cell: Annotated[bool, typer.Option("--one-cell", help="Ask no other cell of a cluster.")] = False,
    archive: Annotated[str | None, typer.Option(metavar="URL", help="Search this archive of the cell instead.")] = None,
) -> None:
    """Show the recent large deletions, each with the command that undoes it.

    Each FLUSHALL and FLUSHDB counts, and any loss of many keys or of a tenth of the data. This replays the log, so it
    needs as much memory as a replica.
    """
    histories = _histories(address, archive, one_cell)
    moment = just_before("0" if since is None else since, histories[0].now_ms)
    is_of_one = since is not None and since.strip().isdecimal()  # each cell counts its own instances
    if is_of_one and len(histories) > 1 and histories[0].address is None:
        raise CommandFailed(
            "each cell counts its own instances: give --since a time, or name one of these URLs",
            "\n".join(f"{one.url}  {one.name}" for one in histories if isinstance(one, StoredHistory)))
    searches = [Search(history, moment, keys) for history in (histories[:1] if is_of_one else histories)]
    for search in searches:
        search.run()
    flaws: list[str] = []
    if not one_cell and archive is None:  # otherwise `of_running` has compared it with the running cluster
        shares = {one.archive: one.share for one in searches if isinstance(one.archive, StoredHistory)}
        tell_lacks(shares, flaws.append)
    found = sorted(((one, each.archive) for each in searches for one in each.found), key=lambda pair: pair[0].time_ms)
    earliest_ms = max(search.archive.earliest_ms for search in searches)
    if as_json:
        earliest = time_text(earliest_ms) if earliest_ms else None
        print(json.dumps({"earliest": earliest, "deletions": [_fields(*pair, one_cell) for pair in found]}, indent=2))
    else:
        for one, history in found:
            print(escape(_line(one, history) + f" in cell {history.name}" * (len(histories) > 1)))
            remedy = _remedy(one, history, one_cell, by_moment=one.entries is None)
            print(escape(f"  -> {remedy} --dry-run"), escape(f"  -> {remedy}"), sep="\n")
        print(f"{counted(len(found), 'large deletion')}; `undo` goes back to {time_text(earliest_ms)}")
        if ends := [each.archive.latest_ms for each in searches if isinstance(each.archive, StoredHistory)]:
            print(f"the archive ends at {time_text(min(ends))}")
    Part("--one-cell", one_cell).judge(address, flaws)
    if gaps := [f"{first} to {last} of cell {each.archive.name}" for each in searches for first, last in each.gaps]:
        lacking = "the archive lacks" if isinstance(histories[0], StoredHistory) else "no replica has given"
        raise CommandFailed(f"there may be more: {lacking} the instances {', '.join(gaps)}")


def _histories(address: str, archive: str | None, one_cell: bool) -> list[History]:
    if archive is not None:
        return [*of_running(archive, address, None, one_cell)]
    if not is_archive(address):
        return [*archives_at(address, one_cell)]
    return [*map(searched, histories_at(address).values())]


def _span_text(ms: int) -> str:
    return f"{ms // 1000} s" if ms < 120_000 else f"{ms // 60_000} min" if ms < 7_200_000 else f"{ms // 3_600_000} h"


def _line(one: Deletion, history: History) -> str:
    who = (one.command or "clients") + f" of db{one.database}" * (one.database is not None)
    took_ms, age_ms = one.ended_ms - one.time_ms, max(0, history.now_ms - one.time_ms)
    verb = "deleted" if one.entries else "emptied"
    what = f"{verb} {one.lost.keys:,} of {counted(one.had.keys, 'key')}" if one.lost.keys else "made values smaller"
    what = "deleted large keys" if one.entries and not one.lost.keys else what
    return (
        f"{time_text(one.time_ms)}, {_span_text(age_ms)} ago: {who} {what} ({size_text(one.lost.size)})"
        + f" over {_span_text(took_ms)}" * (took_ms > 999))


def _remedy(one: Deletion, history: History, one_cell: bool, *, by_moment: bool) -> str:
    words = ["fastpaxos-live", "undo", str(history.address or "HOST:PORT")]
    if by_moment or one.entries is None:
        words += "--before", str(one.instance)
    else:
        words += "--deleted", "..".join(map(str, dict.fromkeys(one.entries)))
    words += ["--database", str(one.database)] * (one.database is not None) + ["--one-cell"] * one_cell
    if by_moment and not one.lost.keys:  # alone, --replace would take back all later writes
        words += "--replace", "--match", "KEY"
    if isinstance(history, StoredHistory):
        words += "--archive", history.url
    return shlex.join([*words, *given_options()])


def _fields(one: Deletion, history: History, one_cell: bool) -> dict[str, Any]:
    return {
        "cell": history.name, "instance": one.instance, "time": time_text(one.time_ms),
        "ended": time_text(one.ended_ms), "command": one.command or None, "database": one.database,
        "keys": one.lost.keys, "bytes": one.lost.size, "keys_before": one.had.keys,
        "undo": _remedy(one, history, one_cell, by_moment=True), "entries": one.entries,
        "undo_deleted": one.entries and _remedy(one, history, one_cell, by_moment=False),
    }  # fmt: skip
