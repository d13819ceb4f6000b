"""Reads two sources in turn, and compares them."""

from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import closing
from typing import NamedTuple

from ....spec.limits import BULK_BYTES_MAX
from ....text import Url, escape, is_url
from ... import feedback
from ...errors import CommandFailed
from ..batch import Batch
from ..read import files, server
from ..read.source import is_address, url_of
from ..read.tally import LEFT_OUT, TOO_LONG, Found, Tally, key_text, now_ms
from .comparison import SIDES, Comparison, Difference, differing_libraries, first_of_each_kind

STEP_KEYS = 5000  # of one side, before it is the other's turn


class Result(NamedTuple):
    keys: list[int]  # of each side
    counts: Counter[str]  # of differences, by kind
    named: list[Difference]
    libraries: dict[bytes, str]  # the kind of each difference


def place_of(text: str, password_file: str | None) -> Url | str:
    if is_url(text):
        return url_of(text, password_file)
    return server.CellUrl.of(text) if is_address(text) else text


def keys_at(place: Url | str, tally: Tally, database: int | None, one_node: bool) -> Iterator[Batch | Found]:
    if isinstance(place, Url):
        return server.all_keys(place._replace(database=database), tally, one_node)
    return tally.selected(found for found in files.all_keys(place, tally) if database in (None, found.database))


def compared(
    sources: list[Iterator[Batch | Found]], tallies: list[Tally], tolerance_ms: int, limit: int, as_replica: bool
) -> Result:
    with closing(Comparison(as_replica)) as comparison, feedback.progress() as bar:
        task = bar.add_task("reading", total=None)

        def show(text: str) -> None:
            bar.update(task, description=text)

        for tally in tallies:
            tally.show = show
        _read(comparison, sources, show)
        for side, tally in zip(SIDES, tallies, strict=True):
            _check_whole(side, tally)
        show("comparing")
        now = now_ms()
        counts, named = first_of_each_kind(comparison.differences(now, tolerance_ms), limit)
        libraries = differing_libraries(*(tally.extras.libraries or {} for tally in tallies))
        return Result([comparison.count(side, now) for side in SIDES], counts, named, libraries)


def _read(comparison: Comparison, sources: list[Iterator[Batch | Found]], show: Callable[[str], None]) -> None:
    # The sides take turns, so a mistake in the second one is noticed at once.
    unfinished, read = dict(zip(SIDES, sources, strict=True)), dict.fromkeys(SIDES, 0)
    while unfinished:
        for side, source in list(unfinished.items()):
            enough = read[side] + STEP_KEYS
            for found in source:
                read[side] += comparison.add(side, [found])
                if read[side] >= enough:
                    break
            else:
                del unfinished[side]
            show("reading: {a} keys of A, {b} of B".format(**read))


def _check_whole(side: str, tally: Tally) -> None:
    if TOO_LONG in tally.named:
        database, key, _ = tally.named[TOO_LONG][0]
        raise CommandFailed(f"{side.upper()}: {key_text(database, key)} has more than {BULK_BYTES_MAX} bytes")
    for _, name, cause in tally.extras.losses:
        subject = "" if name is None else f"the library {escape(name)}: "
        raise CommandFailed(f"{side.upper()}: {subject}{cause}; see --no-functions")
    for note in tally.notes:
        if note != LEFT_OUT:  # they are not wanted then
            feedback.warn(f"{side.upper()}: {note}")
