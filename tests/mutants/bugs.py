"""The planted bugs, one line each (PML 6.3: a test is as strong as the bugs it finds)."""

import tomllib
from pathlib import Path

from fastpaxos_live.mutants import (
    in_catchup,
    in_cluster,
    in_collections,
    in_disk,
    in_failover,
    in_feed,
    in_follower_reads,
    in_health,
    in_host,
    in_levels,
    in_log,
    in_members,
    in_proxy,
    in_pushes,
    in_repairs,
    in_replica,
    in_scripts,
    in_service,
    in_slips,
    in_store,
    in_witness,
    specification,
)
from fastpaxos_live.mutants.core_mutant import SPEC, Mutant

# The plan that shows each of the specification's known mistakes soon; "failover" shows the others.
PLAN_OF = {
    "the first value reported wins": "stale_value",
    "accepted below the promise": "lossy",
    "a promise counts without all its entries": "lossy",
    "entries of two promises make one": "targeted",
    "proposes below a reported commit index": "targeted",
    "acknowledgements of an older number count": "targeted",
    "the lease is moved by a resend": "late_nack",
    "the master's lease is as long as the grants": "drift",
    "promises in the silence after a restart": "restart",
    "the epoch instance counts when it is proposed": "lossy",
    "a boost goes on after a foreign entry": "stale_master",
    "a boost counts a promise without its entries": "stale_master",
    "a refused propose raises the refuser": "targeted",
    "a promise in the log is forgotten": "restart",
    "a replica with a new disk votes at once": "disk",
    "the grants are released before the reign has ended": "hand_over",
    "the grants are released when a hand-over begins": "hand_over",
    "a grant ignores the lease duration": "mixed",
    "the silence follows the new setting": "mixed",
    "a longer lease is granted before its duration is durable": "mixed",
    "a part of an entry renews the lease": "long_entries",
    "a part of an entry is acknowledged as a whole": "long_entries",
    "a read is confirmed by an older answer": "vm_pause",
    "confirm a master that has a successor": "vm_pause",
    "one answer confirms a round": "forgotten_master",
    "only elections heed a crash": "forgotten_master",
    "elections do not heed a crash": "lying_disk",
}

# The same for connections. The others need requests that no client here sends: the model check covers them.
CONNECTION_PLAN_OF = {
    "a connection goes on though a reply is lost": "failover",
    "a reply overtakes those of another replica": "open_loop",
    "a read overtakes those that batches owe": "failover",
    "a request is passed on while batches owe replies": "open_loop",
    "a write is done while the master owes replies": "failover",
    "a push overtakes the replies of another replica": "pushes",
    "replies without a lease leave at the end": "open_loop",
    "the database changes though the transaction was not executed": "open_loop",
    "the database does not change with the transaction": "open_loop",
    "a request follows before it is known whether the transaction was executed": "open_loop",
}

# Chance hardly reaches these: 20 to 30 steps in one order, in a cell of five. The model check finds them.
UNSIMULATED = {
    "the release of an older number ends a newer grant",  # a frame would have to outlast two changes of master
    "a token names a replica, and no number",  # the same
    "a token ends a grant at once, though the master has lent",
    "an attempt goes on with the promise of a lost disk",
    "a reign goes on with the promise of a lost disk",
    "values are proposed above a change that is not chosen",
    # These need a change of members, and a fault at one of its steps.
    "a change needs only the old voters",
    "a new voter enlists without a promise",
    "a new voter enlists before its promise is durable",
    "a change is taken over without the new voters",
    "a master writes while its change is in flight",
    "the acknowledgement of a removed replica counts",
    "the grant of a removed replica counts",
    "the promise of a removed replica counts",
    "a grant ends when another master is followed",
    # These need a long entry, and an election within its lease.
    "the timer of arriving bytes replaces the grant",
    "a master reads while its entry is being taken",
    "a witness takes over",  # a master would have to forget who is one
    # These need an answer that is overtaken by a change of master.
    "an answer counts for a later round",
    "an answer to an earlier process counts",
    "an answer from before the crash ends the doubt",
    # The other frames of a crashed replica mostly show the crash first.
    "a boost does not heed a crash",
    "a lease does not heed a crash",
    "a confirmation does not heed a crash",
    "a crashed follower vouches for its master",
    # These need a partner that answers the crashed replica, but not the master, or that is frozen as a candidate.
    "any heartbeat ends the mark of a crash",
    "three of four partners end the mark of a crash",
    "a replica votes as usual once it has its promise",  # the master would have to fail before the next commit
}

# Exceptions that they raise before any check finds them.
RAISES = {"one promise is a majority": "IndexError"}

# These are left to a test of their situation.
SCENARIO_OF = {
    name: f"{file}::{test}"
    for file, tests in tomllib.loads(Path(__file__).with_name("scenarios.toml").read_text()).items()
    for name, test in tests.items()}

IN_CODE = tuple(
    one for part in (
        in_log, in_catchup, in_store, in_replica, in_host, in_disk, in_levels, in_follower_reads, in_health, in_members,
        in_scripts, in_feed, in_pushes, in_collections, in_slips, in_failover, in_cluster, in_repairs, in_service,
        in_proxy, in_witness)
    for one in part.MUTANTS)
AROUND = tuple(one for one in IN_CODE if one.name not in SCENARIO_OF)

ALL = (
    *(
        Mutant(
            mutant.name, SPEC + mutant.file, mutant.old, mutant.new,
            PLAN_OF.get(mutant.name, "failover"), RAISES.get(mutant.name, ""),
        )
        for mutant in specification.MUTANTS if mutant.name not in UNSIMULATED
    ),
    *(
        Mutant(mutant.name, SPEC + mutant.file, mutant.old, mutant.new, CONNECTION_PLAN_OF[mutant.name])
        for mutant in specification.CONNECTION_MUTANTS if mutant.name in CONNECTION_PLAN_OF
    ),
    *IN_CODE,
)
PLANTED = tuple(mutant for mutant in ALL if mutant.name not in SCENARIO_OF)  # the simulator must find these

BY_NAME = {mutant.name: mutant for mutant in ALL}
