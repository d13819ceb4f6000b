"""`fastpaxos-live compare`: names the keys and libraries that differ between two servers or files."""

import json
import math
import sqlite3
from collections.abc import Iterator
from typing import Annotated, Any

import typer

from ..ops.errors import CommandFailed
from ..ops.migrate.compare import comparison as kinds
from ..ops.migrate.compare.comparison import (
    KINDS,
    SIDES,
    Difference,
)
from ..ops.migrate.compare.sides import Result, compared, keys_at, place_of
from ..ops.migrate.entries import key_fields
from ..ops.migrate.gaps import REFUSAL, Gaps, gaps_between
from ..ops.migrate.read.extras import Extras
from ..ops.migrate.read.tally import NAMED_MAX, Tally, key_text
from ..ops.migrate.selection import Selection
from ..spec.limits import BULK_BYTES_MAX
from ..text import STANDARD, InputError, Url, escape
from .choices import seconds_option
from .places import Part, as_backup
from .selecting import Databases, Exclude, Match

TITLES = {
    kinds.ONLY_IN_A: "only in A", kinds.ONLY_IN_B: "only in B", kinds.TYPE: "another type",
    kinds.VALUE: "another value", kinds.DEADLINE: "another deadline", kinds.UNREADABLE: "a value that can't be read",
}  # fmt: skip
SIDE_HELP = "A cell as HOST:PORT, any server as redis://HOST:PORT, or a file or an archive that `import` reads."


def compare(
    first: Annotated[str, typer.Argument(metavar="A", help=SIDE_HELP)],
    second: Annotated[str, typer.Argument(metavar="B", help="The same.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    limit: Annotated[
        int, typer.Option(min=0, metavar="N", help="Name at most this many keys for each kind of difference.")
    ] = NAMED_MAX,
    tolerance: Annotated[float, seconds_option("Deadlines that are this close count as equal.", 0, 1e9)] = 1.0,
    password_file: Annotated[
        str | None,
        typer.Option(metavar="FILE", help="The password for redis:// URLs. Default: the URL's, or REDISCLI_AUTH."),
    ] = None,
    one_node: Annotated[
        bool, typer.Option("--one-node", help="Read only this node or cell of a cluster, not all of them.")
    ] = False,
    no_functions: Annotated[bool, typer.Option("--no-functions", help="Do not compare function libraries.")] = False,
    as_replica: Annotated[
        bool, typer.Option(
            "--as-replica", help="Ignore what Redis does not send to a replica or to `import --follow`: in a stream, "
            "consumers without pending entries, and the counts of deliveries and of entries read.")
    ] = False,
    match: Match = None,
    exclude: Exclude = None,
    db: Databases = None,
    require_compatible: Annotated[
        bool, typer.Option(
            "--require-compatible", help="Between a running Redis and a cell: also fail if Redis has run commands "
            "that the cell lacks, hides its statistics, or has a higher version.")
    ] = False,
) -> None:
    """Name the keys and function libraries that differ between two servers or files.

    It compares types, values and expiry times, in all databases or the one in a URL (redis://HOST:PORT/3), and exits
    with 1 if anything differs. Stop the writes first: a key that changes meanwhile may show up as a difference.
    """
    if first == second == STANDARD:
        raise typer.BadParameter("only one side can be standard input")
    part = Part("--one-node", one_node)
    with as_backup(first, None, part) as one, as_backup(second, None, part) as other:
        places = [place_of(text, password_file) for text in (one, other)]
        databases = {place.database for place in places if isinstance(place, Url)} - {None}
        selection = Selection.of(match, exclude, db)
        if databases and selection.databases:
            raise InputError("name the databases either in the URLs or with --db")
        if len(databases) > 1:
            raise InputError("the URLs name different databases: leave them out there, and use --db N:M")
        database = next(iter(databases), None)
        gaps = _gaps(places, one_node, require_compatible)
        tallies = [
            Tally(
                BULK_BYTES_MAX, selection=each, extras=Extras(None if no_functions else {}),
                databases=math.inf, takes_far_expiry=True)
            for each in (selection, selection.at_target())]
        sources = [keys_at(place, tally, database, one_node) for place, tally in zip(places, tallies, strict=True)]
        try:
            result = compared(sources, tallies, round(1000 * tolerance), limit, as_replica)
        except sqlite3.Error as error:
            raise CommandFailed(f"a temporary file (TMPDIR can name another place): {error}") from None
    print(json.dumps(_fields(result) | gaps.fields(), indent=2) if as_json else "\n".join(_lines(result)))
    gaps.announce()
    if result.counts or result.libraries:
        raise CommandFailed(f"{result.counts.total()} keys and {len(result.libraries)} libraries differ")
    if require_compatible and not gaps.is_compatible:
        raise CommandFailed(REFUSAL)


def _gaps(places: list[Url | str], one_node: bool, is_required: bool) -> Gaps:
    one, other = places
    gaps = gaps_between(one, other, one_node) if isinstance(one, Url) and isinstance(other, Url) else None
    if gaps is None and is_required:
        raise typer.BadParameter("--require-compatible needs a running server and a running cell")
    return gaps or Gaps()


def _fields(result: Result) -> dict[str, Any]:
    def of_key(each: Difference) -> dict[str, Any]:
        sides = {
            name: side and {"type": side.type, **({"expires_ms": side.deadline} if side.deadline else {})}
            for name, side in zip(SIDES, (each.a, each.b), strict=True)}
        return {**key_fields(each.key), "database": each.database, "difference": each.kind, **sides}

    return {
        "equal": not result.counts and not result.libraries,
        "keys": dict(zip(SIDES, result.keys, strict=True)),
        "differences": {kind: result.counts[kind] for kind in KINDS},
        "differing_keys": [*map(of_key, result.named)],
        "differing_libraries": [{"name": escape(name), "difference": kind} for name, kind in result.libraries.items()],
    }


def _lines(result: Result) -> Iterator[str]:
    yield "A has {} keys, and B has {}".format(*result.keys)
    for kind in filter(result.counts.get, KINDS):
        yield f"{TITLES[kind]}: {result.counts[kind]}"
        named = [each for each in result.named if each.kind == kind]
        yield from (f"  {key_text(each.database, each.key)}{_detail(each)}" for each in named)
        if 0 < len(named) < result.counts[kind]:
            yield f"  and {result.counts[kind] - len(named)} more"
    for name, kind in result.libraries.items():
        yield f"the library {escape(name)}: {'other code' if kind == kinds.VALUE else TITLES[kind]}"
    if not result.counts and not result.libraries:
        yield "no difference"


def _detail(each: Difference) -> str:
    if each.a is None or each.b is None:
        return ""
    if each.kind == kinds.DEADLINE and each.a.deadline == each.b.deadline:
        return ": of a field"
    if each.kind == kinds.DEADLINE:
        return f": {each.a.deadline or 'none'} in A, {each.b.deadline or 'none'} in B"
    return escape(f": {each.a.type}" if each.a.type == each.b.type else f": {each.a.type} in A, {each.b.type} in B")
