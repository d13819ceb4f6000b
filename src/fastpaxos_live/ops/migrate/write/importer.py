"""An import from its beginning to its end, or its dry run."""

from collections.abc import Iterator
from typing import NamedTuple

import redis

from ....disk.snapshots import Entry
from ....spec.limits import VALUE_BYTES_MAX
from ....text import InputError, Url, is_url
from ... import feedback
from ...cluster.layout import is_in_cluster
from ...errors import CommandFailed
from ...remote.query import answering
from ..batch import Batch
from ..compound import Compound
from ..gaps import REFUSAL, Gaps, gaps_of
from ..read.extras import Extras
from ..read.server import announce_setting
from ..read.source import batches_of, is_address, url_of
from ..read.tally import Tally
from ..report import Forecast, Report
from ..selection import ALL, Selection
from .extras import Ask, copy_libraries, copy_users, spare_existing
from .keys import copy
from .spread import Spread, asking_all, spread_of
from .target import Target, longest_value

UNFINISHED = "the cell has an unfinished copy, which this would spoil: see --cutover and --abandon"
LOOKS_DIFFERENT = (
    "the source is a single server, but this cell looks like a cluster, where some applications look for other keys or "
    'only in database 0. Set [cell] redirect = "standalone", as `up --standalone` and `init --standalone` do, or give '
    "them a `proxy`")


class Options(NamedTuple):
    """What is imported, and how."""

    selection: Selection = ALL
    with_libraries: bool = True
    with_users: bool = True
    replace: bool = False  # libraries and users that the cell has in another form
    password_file: str | None = None
    one_node: bool = False
    may_evict: bool = False  # then a dry run only warns of that
    must_fit: bool = False  # fail if the applications of a running source would miss something
    takes_far_expiry: bool = False


def target_of(address: str, dry_run: bool) -> Target | Spread:
    named = Target(answering(address))
    target = spread_of(named) or named
    if any(cell.info.get("import_following") for cell in cells_of(target)) and not dry_run:
        raise CommandFailed(UNFINISHED)
    return target


def cells_of(target: Target | Spread | None) -> list[Target]:
    return [] if target is None else target.targets if isinstance(target, Spread) else [target]


def run(source: str, target: Target | Spread, options: Options) -> Report:
    """Copy a file or a server. Raises InputError, CommandFailed."""
    tally = _tally_for(cells_of(target), options)
    gaps = _gaps(source, cells_of(target), options)
    gaps.announce(must_fit=options.must_fit)
    if url := _url_of(source, options):
        announce_setting([url], tally, options.one_node)
    evictions = {cell: cell.evictions() for cell in cells_of(target)}
    count = copy(batches_of(source, tally, options.password_file, options.one_node), tally, target)
    try:
        if isinstance(target, Spread) and (tally.extras.libraries or tally.extras.users):
            target.survey()  # a cell may have been added
        libraries, users = _copy_extras(tally, cells_of(target), asking_all(cells_of(target)), options)
    except (redis.RedisError, CommandFailed) as error:
        raise CommandFailed(f"{error}; {count} keys had been written, but not all libraries and users") from None
    evicted = sum(cell.evicted_since(before) for cell, before in evictions.items() if before)
    return Report(count, libraries, users, tally, False, evicted=evicted, gaps=gaps)


def rehearse(source: str, target: Target | Spread | None, options: Options, for_cell: Target | None = None) -> Report:
    """Find out what `run` would do, and write nothing. Raises InputError, CommandFailed.

    Without a target, the commands and the version are those of `for_cell`.
    """
    from .rehearsal import Rehearsal  # late: it needs the interpreter of scripts

    def keys() -> Iterator[Batch | Entry | Compound]:
        for found in batches_of(source, tally, options.password_file, options.one_node):
            rehearsal.add(found)
            yield found

    cells = cells_of(target)
    tally = _tally_for(cells, options)
    gaps = _gaps(source, cells or cells_of(for_cell), options)
    gaps.announce()
    settings: dict[str, str] = {}
    tally.extras.settings = settings
    try:
        rehearsal = Rehearsal(target, cells)
        count = copy(keys(), tally, None)
        if tally.extras.hides_settings:
            tally.notes.append("the source refuses CONFIG GET, so the settings that stay behind are unknown")
        libraries, users = _copy_extras(tally, cells, rehearsal.ask if cells else None, options)
        obstacles = [UNFINISHED] if any(cell.info.get("import_following") for cell in cells) else []
        obstacles += rehearsal.obstacles(options.may_evict)
        if options.must_fit and not gaps.is_compatible:
            obstacles.append(REFUSAL)
        forecast = Forecast(rehearsal.memory, rehearsal.overwritten, rehearsal.settings_behind(settings), obstacles)
    except redis.RedisError as error:
        raise CommandFailed(f"the cell: {error}") from None
    return Report(count, libraries, users, tally, True, forecast, gaps=gaps)


def advise_standalone(cells: list[Target]) -> None:
    """Warn if the applications of a single server would take a single cell for a cluster."""
    if any(cell.info.get("cluster_enabled") and not is_in_cluster(cell.info) for cell in cells):
        feedback.warn(LOOKS_DIFFERENT)


def _gaps(source: str, cells: list[Target], options: Options) -> Gaps:
    url = _url_of(source, options)
    return gaps_of(url, cells, options.one_node) if url else Gaps()


def _url_of(source: str, options: Options) -> Url | None:
    try:
        return url_of(source, options.password_file) if is_url(source) or is_address(source) else None
    except InputError:
        return None  # reading the source reports that, with the exit code of a failed import


def _tally_for(cells: list[Target], options: Options) -> Tally:
    return Tally(
        min((longest_value(cell.client) for cell in cells), default=VALUE_BYTES_MAX),
        selection=options.selection, takes_far_expiry=options.takes_far_expiry,
        extras=Extras({} if options.with_libraries else None, {} if options.with_users else None))


def _copy_extras(
    tally: Tally, cells: list[Target], ask: Ask | None, options: Options
) -> tuple[list[bytes], list[bytes]]:
    for cell in () if options.replace else cells:
        spare_existing(tally.extras, cell.ask)
    names = copy_libraries(tally.extras, tally, ask), copy_users(tally.extras, tally, ask)
    for note in tally.notes:
        feedback.warn(note)
    return names
