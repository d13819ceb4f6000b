"""`fastpaxos-live compare`: names the keys and libraries that differ between two servers or files."""

import json
import math
import sqlite3
import sys
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from itertools import islice
from typing import Annotated, Any, NamedTuple

import typer
from rich import markup

from ..spec.limits import BULK_BYTES_MAX
from ..text import STANDARD, InputError, Url, escape, is_url
from . import comparison as kinds
from .choices import seconds_option
from .comparison import KINDS, SIDES, Comparison, Difference, differing_libraries, first_of_each_kind
from .entries import _key_fields
from .errors import CommandFailed
from .import_ import _url_of, is_address
from .libraries import LEFT_OUT
from .sources import files, server
from .sources.extras import Extras
from .sources.tally import _NAMED_MAX, TOO_LONG, Found, Tally, _place, now_ms
from .terminal import progress

STEP_KEYS = 5000  # of one side, before it is the other's turn
TITLES = {
    kinds.ONLY_IN_A: "only in A", kinds.ONLY_IN_B: "only in B", kinds.TYPE: "another type",
    kinds.VALUE: "another value", kinds.DEADLINE: "another deadline", kinds.UNREADABLE: "a value that can't be read",
}  # fmt: skip
SIDE_HELP = "A cell as HOST:PORT, any server as redis://HOST:PORT, or a file that `import` reads."


class _Result(NamedTuple):
    keys: list[int]  # of each side
    counts: Counter[str]  # of differences, by kind
    named: list[Difference]
    libraries: dict[bytes, str]  # the kind of each difference


def compare(
    first: Annotated[str, typer.Argument(metavar="A", help=SIDE_HELP)],
    second: Annotated[str, typer.Argument(metavar="B", help="The same.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    limit: Annotated[
        int, typer.Option(min=0, metavar="N", help="Name at most this many keys for each kind of difference.")
    ] = _NAMED_MAX,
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
) -> None:
    """Name the keys and function libraries that differ between two servers or files.

    It compares types, values and expiry times, in all databases or the one in a URL (redis://HOST:PORT/3), and exits
    with 1 if anything differs. Stop the writes first: a key that changes meanwhile may show up as a difference.
    """
    if first == second == STANDARD:
        raise typer.BadParameter("only one side can be standard input")
    places = [_place_of(text, password_file) for text in (first, second)]
    databases = {place.database for place in places if isinstance(place, Url)} - {None}
    if len(databases) > 1:
        raise InputError("the URLs name different databases: keys are compared within the same one")
    database = next(iter(databases), None)
    tallies = [
        Tally(BULK_BYTES_MAX, takes_collections=True, _extras=Extras(None if no_functions else {}), _databases=math.inf)
        for _ in SIDES]
    sources = [_keys(place, tally, database, one_node) for place, tally in zip(places, tallies, strict=True)]
    try:
        result = _compared(sources, tallies, round(1000 * tolerance), limit, as_replica)
    except sqlite3.Error as error:
        raise CommandFailed(f"a temporary file (TMPDIR can name another place): {error}") from None
    print(json.dumps(_fields(result), indent=2) if as_json else "\n".join(_lines(result)))
    if result.counts or result.libraries:
        raise CommandFailed(f"{result.counts.total()} keys and {len(result.libraries)} libraries differ")


def _place_of(text: str, password_file: str | None) -> Url | str:
    if is_url(text):
        return _url_of(text, password_file)
    return server._CellUrl.of(text) if is_address(text) else text


def _keys(place: Url | str, tally: Tally, database: int | None, one_node: bool) -> Iterator[Found]:
    if isinstance(place, Url):
        return server._keys(place._replace(database=database), tally, one_node)
    return (found for found in files._keys(place, tally) if database in (None, found.database))


def _compared(
    sources: list[Iterator[Found]], tallies: list[Tally], tolerance_ms: int, limit: int, as_replica: bool
) -> _Result:
    with closing(Comparison(as_replica)) as comparison, progress() as bar:
        task = bar.add_task("reading", total=None)

        def show(text: str) -> None:
            bar.update(task, description=markup.escape(text))

        for tally in tallies:
            tally.show = show
        _read(comparison, sources, show)
        for side, tally in zip(SIDES, tallies, strict=True):
            _check_whole(side, tally)
        show("comparing")
        now = now_ms()
        counts, named = first_of_each_kind(comparison.differences(now, tolerance_ms), limit)
        libraries = differing_libraries(*(tally._extras.libraries or {} for tally in tallies))
        return _Result([comparison.count(side, now) for side in SIDES], counts, named, libraries)


def _read(comparison: Comparison, sources: list[Iterator[Found]], show: Callable[[str], None]) -> None:
    # The sides take turns, so a mistake in the second one is noticed at once.
    unfinished, read = dict(zip(SIDES, sources, strict=True)), dict.fromkeys(SIDES, 0)
    while unfinished:
        for side, source in list(unfinished.items()):
            count = comparison.add(side, islice(source, STEP_KEYS))
            read[side] += count
            if count < STEP_KEYS:
                del unfinished[side]
            show("reading: {a} keys of A, {b} of B".format(**read))


def _check_whole(side: str, tally: Tally) -> None:
    if TOO_LONG in tally._named:
        database, key, _ = tally._named[TOO_LONG][0]
        raise CommandFailed(f"{side.upper()}: {_place(database, key)} has more than {BULK_BYTES_MAX} bytes")
    for _, name, cause in tally._extras.losses:
        subject = "" if name is None else f"the library {escape(name)}: "
        raise CommandFailed(f"{side.upper()}: {subject}{cause}; see --no-functions")
    for note in tally.notes:
        if note != LEFT_OUT:  # they are not wanted then
            print(f"{side.upper()}: {escape(note)}", file=sys.stderr)


def _fields(result: _Result) -> dict[str, Any]:
    def of_key(each: Difference) -> dict[str, Any]:
        sides = {
            name: side and {"type": side.type, **({"expires_ms": side.deadline} if side.deadline else {})}
            for name, side in zip(SIDES, (each.a, each.b), strict=True)}
        return {**_key_fields(each.key), "database": each.database, "difference": each.kind, **sides}

    return {
        "equal": not result.counts and not result.libraries,
        "keys": dict(zip(SIDES, result.keys, strict=True)),
        "differences": {kind: result.counts[kind] for kind in KINDS},
        "differing_keys": [*map(of_key, result.named)],
        "differing_libraries": [{"name": escape(name), "difference": kind} for name, kind in result.libraries.items()],
    }


def _lines(result: _Result) -> Iterator[str]:
    yield "A has {} keys, and B has {}".format(*result.keys)
    for kind in filter(result.counts.get, KINDS):
        yield f"{TITLES[kind]}: {result.counts[kind]}"
        named = [each for each in result.named if each.kind == kind]
        yield from (f"  {_place(each.database, each.key)}{_detail(each)}" for each in named)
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
