"""The scopes in which the model check looks for the specifications' known mistakes (`specification.py`)."""

from dataclasses import dataclass

from fastpaxos_live.check.scopes import ONE_CONNECTION
from fastpaxos_live.mutants import specification, sub_leases
from fastpaxos_live.mutants.spec_mutant import SpecMutant

# The scope for each mistake; those not listed use "one instance".
SCOPE_OF = {
    "own promise not durable before the propose": "three rounds",
    "entries of two promises make one": "two in flight",
    "a newer commit index commits an older number's entry": "two in flight, marks",
    "an acknowledgement covers older numbers": "two in flight",
    "the lease counts from the receipt": "held reads",
    "the lease is moved by a resend": "lease and writes",
    "the master's lease is as long as the grants": "lease and reads",
    "a grant ignores the lease duration": "lease and reads, other settings",
    "the silence follows the new setting": "lease and reads, other settings",
    "a longer lease is granted before its duration is durable": "lease and reads, other settings",
    "promises while it grants a lease to another": "lease and reads",
    "promises in the silence after a restart": "lease and reads",
    "a heartbeat of an old number renews": "lease and reads",
    "the epoch instance counts when it is proposed": "two in flight",
    "a read is confirmed by an older answer": "confirmed reads, heartbeats",
    "a replica confirms the master that it has followed last": "held reads",
    "an answer counts for a later round": "confirmed reads",
    "one answer confirms a round": "confirmed reads of five",
    "an answer to an earlier process counts": "confirmed reads, elected again",
    "confirm a master that has a successor": "confirmed reads",
    "only elections heed a crash": "a lying disk",
    "elections do not heed a crash": "a lying disk",
    "a replica votes as usual once it has its promise": "a lying disk is trusted again",
    "a boost does not heed a crash": "a lying disk, boost",
    "a lease does not heed a crash": "a lying disk and leases",
    "a confirmation does not heed a crash": "a lying disk, reads",
    "a crashed follower vouches for its master": "a lying disk",
    "any heartbeat ends the mark of a crash": "a lying disk, reads",
    "three of four partners end the mark of a crash": "a forgotten promise",
    "an answer from before the crash ends the doubt": "a lying disk",
    "the grants are released before the reign has ended": "hand-over",
    "the grants are released when a hand-over begins": "hand-over",
    "the release of an older number ends a newer grant": "hand-over, elected again",
    "a witness takes over": "hand-over, witness",
    "a token names a replica, and no number": "token, elected again",
    "a token ends a grant at once, though the master has lent": "token and sub-lease",
    "a boost goes on after a foreign entry": "boost",
    "a boost counts a promise without its entries": "boost",
    "a replica with a new disk votes at once": "rebuild of three",
    "an attempt goes on with the promise of a lost disk": "a lost promise",
    "a reign goes on with the promise of a lost disk": "a lost promise",
    "values are proposed above a change that is not chosen": "a lost promise",
    "a change needs only the old voters": "one to three",
    "a new voter enlists without a promise": "one to three",
    "a new voter enlists before its promise is durable": "one to three",
    "a change is taken over without the new voters": "a change taken over",
    "a master writes while its change is in flight": "one to three",
    "the acknowledgement of a removed replica counts": "three to one",
    "the grant of a removed replica counts": "lease and a removal",
    "the promise of a removed replica counts": "lease and a removal",
    "a grant ends when another master is followed": "an old majority",
    "a part of an entry renews the lease": "arriving bytes",
    "a part of an entry is acknowledged as a whole": "arriving bytes",
    "the timer of arriving bytes replaces the grant": "arriving bytes",
    "a master reads while its entry is being taken": "arriving bytes",
}
# No scope can show it, only a disk that forgets: the static check finds it.
UNEXPLORED = {"a refused propose raises the refuser"}
# Messages that make no difference to the correct protocol may make one to these.
NOTHING_FORGOTTEN = {
    "accepted below the promise", "acknowledgements of an older number count",
    "the release of an older number ends a newer grant", "a token names a replica, and no number",
    "an answer to an earlier process counts", "an answer from before the crash ends the doubt",
}  # fmt: skip


@dataclass(frozen=True, slots=True)
class Known:
    """A mutant, and the scope in which the model check looks for it, or None.

    `forget`: the check may drop messages that make no difference to the correct protocol.
    """

    mutant: SpecMutant
    scope: str | None = "one instance"
    forget: bool = True


MUTANTS = tuple(
    Known(
        mutant, None if mutant.name in UNEXPLORED else SCOPE_OF.get(mutant.name, "one instance"),
        mutant.name not in NOTHING_FORGOTTEN,
    )
    for mutant in specification.MUTANTS
) + tuple(Known(mutant, scope) for mutant, scope in sub_leases.OF_SPECIFICATION.items())
OF_CONNECTION = tuple(Known(mutant, ONE_CONNECTION.name) for mutant in specification.CONNECTION_MUTANTS)
