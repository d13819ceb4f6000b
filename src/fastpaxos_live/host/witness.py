"""Ends a witness whose cell can't have it as one (docs/operate/members.md)."""

from collections.abc import Collection

from ..codec.frames import members_decode
from ..spec.formats import VOTER
from .context import Context
from .exits import NoWitness

_CURE = "start it without --witness, FASTPAXOS_WITNESS and `witness = true`"


async def watch_witness(context: Context) -> None:
    """Check the members, until the process stops. No level ends a witness: a master raises one that is too low."""
    while not (problem := _majority(context)):
        if await context.stopping.wait(context.limits.vote_check_s):
            return
    context.fail(NoWitness(problem))


def _majority(context: Context) -> str:
    # Of two witnesses that would be a majority, the one that began later ends. So the cell keeps the other one.
    roster, own = context.roster, context.data_dir.meta.replica_id
    if not context.replica.incarnation() or not roster.is_applied:
        return ""
    began = {id: (roster.witnesses[roster.reachable[id].name], id) for id in roster.witness_ids}
    earlier = {id for id, at in began.items() if own in began and at[0] and at <= began[own]}
    in_force = [each.replica for each in members_decode(context.replica.members()) if each.standing == VOTER]
    if in_force == [own]:
        return f"this replica is the only voter, and a witness never leads: {_CURE}, on a machine that fits the data"
    if own in roster.voters and are_majority(earlier, roster.voters):
        others = " and ".join(roster.seats[id].name for id in sorted(earlier & {*roster.voters} - {own}))
        return f"with {others}, this replica would complete a majority of witnesses, which has no keys: {_CURE}"
    return ""


def are_majority(witnesses: Collection[int], voters: Collection[int]) -> bool:
    """Return whether some majority of the voters has no full replica."""
    return 2 * sum(id in witnesses for id in voters) > len(voters)
