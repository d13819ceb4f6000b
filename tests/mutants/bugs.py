"""The planted bugs, one line each (PML 6.3: a test is as strong as the bugs it finds)."""

from fastpaxos_live.mutants import in_catchup, in_disk, in_host, in_log, in_replica, in_store, specification
from fastpaxos_live.mutants.core_mutant import SPEC, Mutant

# The plan that shows each of the specification's known mistakes soon; "relay" shows the others.
PLAN_OF = {
    "accepted below the promise": "lossy",
    "a promise counts without all its entries": "lossy",
    "entries of two promises make one": "aimed",
    "proposes below a reported chosen mark": "aimed",
    "acknowledgements of an older number count": "aimed",
    "the lease is moved by a resend": "aimed",
    "the master's lease is as long as the grants": "drift",
    "promises in the silence after a restart": "restart",
    "the epoch instance counts when it is proposed": "lossy",
    "a boost goes on after a foreign entry": "usurp",
    "a boost counts a promise without its entries": "usurp",
    "a refused propose raises the refuser": "aimed",
    "a promise in the log is forgotten": "restart",
    "a replica with a new disk votes at once": "disk",
    "a grant ignores the span": "mixed",
    "the silence follows the new setting": "mixed",
    "a longer span is granted before it is durable": "mixed",
}

# The same for connections. The others need requests that no client here sends: the model check covers them.
CONNECTION_PLAN_OF = {
    "a connection goes on though a reply is lost": "relay",
    "a reply overtakes those of another replica": "eager",
    "a read overtakes those that batches owe": "relay",
    "a request is passed on while batches owe replies": "eager",
    "a write is done while the master owes replies": "relay",
    "replies without a lease leave at the end": "eager",
    "the database changes though the transaction was not executed": "eager",
    "the database does not change with the transaction": "eager",
    "a request follows before it is known whether the transaction was executed": "eager",
}

# Chance hardly reaches these: 20 to 30 steps in one order, in a cell of five. The model check finds them.
UNSIMULATED = {
    "an attempt goes on with the promise of a lost disk",
    "a reign goes on with the promise of a lost disk",
    "values are proposed above a change that is not chosen",
}

# Exceptions that they raise before any check finds them.
RAISES = {"one promise is a majority": "IndexError"}

AROUND = tuple(one for part in (in_log, in_catchup, in_store, in_replica, in_host, in_disk) for one in part.MUTANTS)

# Names that bugs had in a release: `sim --mutant` takes them, too.
FORMER_NAMES = {
    "promise not durable before it is told": "promise sent before it is durable",
    "own promise told before it is durable": "own promise sent before it is durable",
    "send held reads when the mastership ends": "replies without a lease leave at the end",
    "take another's batch for the own one": "take another replica's batch for its own",
    "tell of a failed batch before what is in flight": "report a failed batch before the requests in flight",
    "answer a read behind a write at once": "a read overtakes those that batches owe",
    "count what was accepted below an entry as chosen on replay":
        "count entries accepted below an entry as chosen on replay",
    "forward while own replies are outstanding": "a request is passed on while batches owe replies",
    "expire keys by the own clock": "expire keys by each replica's clock",
}  # fmt: skip

PLANTED = (
    *(
        Mutant(
            mutant.name, SPEC + mutant.file, mutant.old, mutant.new,
            PLAN_OF.get(mutant.name, "relay"), RAISES.get(mutant.name, ""),
        )
        for mutant in specification.MUTANTS if mutant.name not in UNSIMULATED
    ),
    *(
        Mutant(mutant.name, SPEC + mutant.file, mutant.old, mutant.new, CONNECTION_PLAN_OF[mutant.name])
        for mutant in specification.CONNECTION_MUTANTS if mutant.name in CONNECTION_PLAN_OF
    ),
    *AROUND,
)

BY_NAME = {mutant.name: mutant for mutant in PLANTED}
BY_NAME |= {former: BY_NAME[name] for former, name in FORMER_NAMES.items()}
