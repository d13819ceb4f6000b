"""Function libraries and users, which are read from the source's masters and not from their streams.

FUNCTION can't run in a script, and each master of a cluster sends it. So the tool takes it as a signal to read the
libraries, as it does at each start and at the cutover. No stream has the users.
"""


from ... import feedback
from ...errors import CommandFailed
from ..read.extras import Extras, libraries_in
from ..read.tally import Tally
from ..report import Report
from ..write.extras import copy_libraries, copy_users
from ..write.spread import asking_all
from .cell import Destination
from .cells import Destinations
from .source import Source


def check_whole(tally: Tally) -> None:
    """Raise CommandFailed with all that the tally has left out."""
    report = Report(0, [], [], tally, False)
    if failure := report.failure(True):
        _, *lines = report.lines()
        failure = failure.replace("--allow-partial, ", "").removesuffix("; see --allow-partial")  # not with --follow
        raise CommandFailed(failure, "\n".join(lines))


def libraries_at(cell: Destination) -> dict[bytes, bytes]:
    """Return the code of each library of the cell. Raises CommandFailed."""
    return libraries_in(cell.ask("FUNCTION", "LIST", "WITHCODE"))


def mirror_libraries(source: Source, cells: Destinations) -> Tally:
    """Give each cell the libraries of the source, and no others; the tally has those that it can't get.

    Raises RedisError, CommandFailed.
    """
    extras = Extras(libraries={})
    for shard in source.shards:
        extras.read_libraries(shard.client)
    tally = Tally(cells.longest, extras=extras)
    assert extras.libraries is not None
    for cell in () if any(loss.name is None for loss in extras.losses) else cells.all:
        cell.check_owner()  # FUNCTION can't run in the script that tests the position
        missing = dict(extras.libraries)
        for name, code in libraries_at(cell).items():
            if missing.get(name) == code:
                del missing[name]
            else:  # before any is loaded, since a function may have moved to another library
                cell.ask("FUNCTION", "DELETE", name)
        copy_libraries(Extras(missing, losses=extras.losses), tally, cell.target.ask)
    return tally


def bring_users(source: Source, cells: Destinations, *, is_dry: bool) -> list[bytes]:
    """Copy the users, and return their names. Raises RedisError, and CommandFailed if one is left out."""
    extras = Extras(users={})
    for shard in source.shards:
        extras.read_users(shard.client)
    tally = Tally(cells.longest, extras=extras)
    names = copy_users(extras, tally, None if is_dry else asking_all([cell.target for cell in cells.all]))
    check_whole(tally)
    for note in () if is_dry else tally.notes:
        feedback.warn(note)
    return names
