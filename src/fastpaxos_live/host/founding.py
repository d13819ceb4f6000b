"""A *founder*: a replica that runs with `--new`, and waits for the members that its configuration lists.

If all of those have empty disks, they found a cell without asking anybody else. So while they are members, they must be
a majority of the voters, or the loss of a minority's disks would begin an empty cell beside the data. Each founder
tells its peers its list, in HELLO and in its facts. What counts is the configuration that its next start would read, so
an edit needs no restart.
"""

from collections.abc import Collection, Iterable

from ..peers.seats import Seat
from ..spec.formats import REMOVED
from .context import Context

REREAD_S = 1.0  # a change of members waits longer than that for a new list (`fit_s`)


def are_minority(listed: Collection[str], seats: Iterable[Seat]) -> bool:
    """Return whether all that a founder lists are among these members, yet no majority of the voters."""
    votes = {seat.name: seat.is_voter for seat in seats if seat.standing != REMOVED}
    are_members = bool(listed) and all(name in votes for name in listed)
    return are_members and 2 * sum(votes[name] for name in listed) <= sum(votes.values())


def founds_second_cell(context: Context) -> bool:
    """Return whether this replica is a founder whose listed members are a minority."""
    roster = context.roster
    return are_minority(roster.founders.get(roster.name, ()), roster.seats.values())


async def reread_founding(context: Context) -> None:
    """Bring this replica's own list in `Roster.founders` up to date."""
    if context.reads_founders is not None:
        context.roster.founders[context.roster.name] = await context.run(context.reads_founders)


async def watch_founding(context: Context) -> None:
    """Keep that list up to date while the cell has other members, and warn when it is a minority."""
    has_warned = False
    while not await context.stopping.wait(REREAD_S):
        if context.peers:
            await reread_founding(context)
        if (is_second := founds_second_cell(context)) and not has_warned:
            context.log.warning(
                "the listed members are a minority, and with empty directories would found a second log: list all "
                "voters, or don't start this one as new",
                listed=",".join(context.roster.founders[context.roster.name]),
            )
        has_warned = is_second
