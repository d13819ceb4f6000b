"""The named worlds that are explored: cells of three to five replicas, a connection, and clusters."""

from dataclasses import dataclass
from typing import Any

TIME = {"lease": 3, "master": 1, "skew": 1, "founded": 1, "beaters": 1, "until_lost": 1}
FIVE = {
    "replicas": 5, "alike": 3, "alike_end": 4, "instances": 3, "rounds": 2, "coordinators": 2, "stands": 1,
    "crashes": 0, "submits": 1, "founded": 1, "loser": 5, "losses": 1, "teach": 1 << 2 | 1 << 5,
}  # fmt: skip

# Replica 3 may hold a sub-lease of one tick. Each relation of durations allows for clocks that are a tick apart.
SUB_LEASE = {
    "sub_lease": 1, "master": 3, "lease": 5, "skew": 1, "founded": 1, "beaters": 1, "beats": 1, "borrows": 1,
    "rounds": 2, "coordinators": 1, "stands": 0, "crashes": 0, "instances": 2, "teach": 0,
}  # fmt: skip

SNAPSHOT = {
    "instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "submits": 1, "founded": 1, "cuts": 1,
    "installs": 1,
}  # fmt: skip

# No time passes, so only a RELEASE ends a grant.
HAND_OVER = {"lease": 3, "master": 1, "founded": 1, "instances": 3, "coordinators": 2, "leaves": 1, "teach": 0}

# No time passes, so only a token ends a grant.
_TOKEN = {**HAND_OVER, "leaves": 0, "tokens": 1, "crashes": 1}

# Grants last no time, as for a master that was paused with its clocks.
CONFIRMED = {
    "instances": 2, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "founded": 1, "reads": 2, "teach": 0,
}  # fmt: skip
LYING = {**CONFIRMED, "reads": 0, "liar": 3}

CHANGE = {
    "instances": 3, "rounds": 3, "coordinators": 2, "stands": 1, "crashes": 0, "submits": 1, "founded": 1, "changes": 1,
    "head_start": 1,
}  # fmt: skip


def voters(*replicas: int) -> int:
    """Return a set of replicas, as bits."""
    return sum(1 << replica for replica in replicas)


# Only replicas 1 to 3 run for election, so the new voter is 2.
REPLACE = {**CHANGE, "replicas": 4, "first": voters(1, 3, 4), "one": voters(1, 2, 3)}

# Openings: for each step its kind, the replica, and the message that it gets or the other replica.
LOST_PROMISE = (("stand", 2, 0), ("deliver", 5, "Propose"), ("deliver", 2, "Promise"), ("lose", 5, 0))
RELEASED = (("leave", 1, 0), ("resign", 1, 2), ("stand", 1, 0))
THREE_TICKS = tuple(("pass", replica, 0) for replica in range(1, 6)) * 3  # all grants end, if none is renewed
NEW_DISK = (
    *THREE_TICKS, *LOST_PROMISE, ("join", 1, 0), ("tick", 1, 0), ("deliver", 3, "Accept"), ("deliver", 4, "Accept"),
    *THREE_TICKS, ("tick", 1, 0), ("deliver", 3, "Heartbeat"), ("deliver", 1, "HeartbeatAck"),
    ("deliver", 1, "Ack"), ("deliver", 4, "Propose"), ("teach", 5, 1),
)  # fmt: skip
PROPOSED = (("request", 1, 0), ("deliver", 2, "Enlist"), ("deliver", 1, "Enlisted"), ("tick", 1, 0))
# The same where a crash may follow, so that a sync is a step of its own.
_PROPOSED_DURABLY = (*PROPOSED[:2], ("sync", 2, 0), *PROPOSED[2:], ("sync", 1, 0))
# Replica 3 is elected with the promise of replica 1, which shows it the change.
TAKEN_OVER = (
    *PROPOSED, ("stand", 3, 0), ("deliver", 1, "Propose"), ("deliver", 3, "Entry"), ("deliver", 3, "Promise"),
    ("teach", 3, 1),
)  # fmt: skip
# Replicas 4 and 5 choose their own removal, and only the master knows it.
REMOVAL = (
    *PROPOSED, ("deliver", 4, "Accept"), ("deliver", 1, "Ack"), ("deliver", 5, "Accept"), ("deliver", 1, "Ack"),
    *THREE_TICKS,
)  # fmt: skip
# They elect replica 3, which takes the change over, while replica 2 grants the master its lease.
OLD_MAJORITY = (
    *REMOVAL, ("tick", 1, 0), ("deliver", 2, "Heartbeat"), ("deliver", 1, "HeartbeatAck"), ("stand", 3, 0),
    ("deliver", 4, "Propose"), ("deliver", 3, "Entry"), ("deliver", 3, "Promise"), ("deliver", 5, "Propose"),
    ("deliver", 3, "Entry"), ("deliver", 3, "Promise"), ("tick", 3, 0), ("deliver", 2, "Enlist"),
    ("deliver", 3, "Enlisted"), ("tick", 3, 0),
)  # fmt: skip
FIVE_TO_THREE = {
    **CHANGE, **TIME, "replicas": 5, "alike": 4, "one": voters(1, 2, 3), "head_start": 0, "beats": 9, "ticks": 3,
    "teach": voters(2, 3), "submits": 0,
}  # fmt: skip
LENT = (("tick", 1, 0), ("deliver", 3, "Heartbeat"), ("deliver", 1, "Borrow"))
HOLDING = (*LENT, ("deliver", 3, "Lend"))
RESTARTED = (*HOLDING, ("submit", 1, 0), ("deliver", 3, "Accept"), ("crash", 3, 0))
_DIED_LENDING = (*HOLDING, ("crash", 1, 0))
_RETURNED = (
    ("crash", 1, 0), *(("pass", replica, 0) for replica in (1, 2, 3) * 3), ("tick", 1, 0), ("teach", 1, 2),
    ("stand", 1, 0), ("deliver", 2, "Propose"),
)  # fmt: skip
# Two masters in a row have left two batches each, which only they hold: at instances 2 and 3, and at 3 and 4.
_LEFT_OPEN = {
    "instances": 4, "rounds": 4, "coordinators": 3, "stands": 3, "crashes": 0, "submits": 4, "window": 2, "founded": 1,
    "teach": 0, "opening": (
        ("submit", 1, 0), ("submit", 1, 0), ("stand", 2, 0), ("deliver", 3, "Propose"), ("deliver", 2, "Promise"),
        ("tick", 2, 0), ("deliver", 3, "Accept"), ("deliver", 2, "Ack"), ("submit", 2, 0), ("submit", 2, 0),
    ),
}  # fmt: skip
_TWO_TICKS = tuple(("pass", replica, 0) for replica in (1, 2, 3)) * 2  # the first grants end with the next one
_ASKED_BEFORE = (
    ("hold", 1, 0), ("deliver", 2, "Confirm"), ("crash", 1, 0), ("tick", 1, 0), ("stand", 1, 0),
    ("deliver", 3, "Propose"), ("deliver", 1, "Promise"),
)  # fmt: skip


def _promise(replica: int) -> tuple[tuple[str, int, int | str], ...]:
    return ("deliver", replica, "Propose"), ("deliver", 2, "Promise")


def _roll_call(crashed: int, *others: int) -> tuple[tuple[str, int, int | str], ...]:
    answers = (step for one in others for step in (("deliver", one, "Prevote"), ("deliver", crashed, "PrevoteReply")))
    return ("tick", 1, 0), ("deliver", crashed, "Heartbeat"), *answers


_ELECTED_OF_FIVE = (("stand", 2, 0), *_promise(3), *_promise(4))
_FORGETS = (("lie", 3, 0),)
_SUCCESSOR_FORGOTTEN = (
    *(("pass", replica, 0) for replica in (1, 2, 3) * 3), *_FORGETS, ("stand", 2, 0), *_promise(3), ("tick", 2, 0),
    ("deliver", 3, "Accept"), ("lie", 3, 0),
)  # fmt: skip
_WRITE_FORGOTTEN = (*_FORGETS, ("submit", 1, 0), ("deliver", 3, "Accept"), ("lie", 3, 0), *_roll_call(3, 1, 2))
_PROMISE_FORGOTTEN = (("lie", 5, 0), ("stand", 2, 0), *_promise(5), ("lie", 5, 0), *_roll_call(5, 1, 3, 4))


def five_ticks(replicas: int) -> tuple[tuple[str, int, int], ...]:
    """Return an opening after which the grants of SUB_LEASE are over."""
    return tuple(("pass", replica, 0) for replica in range(1, replicas + 1)) * 5


@dataclass(frozen=True, slots=True)
class Scope:
    """A world to explore.

    `limits` has the fields of Bounds in world.pxi, and perhaps the `opening`: steps that were taken before the
    exploration begins. It is {} for a connection, whose limits are in connection.py. A bounded scope is too large to be
    explored completely: its limit `steps` is the length of the executions that are explored.
    """

    name: str
    text: str
    limits: dict[str, Any]
    bounded: bool = False


ONE_CONNECTION = Scope(
    "one connection", "three requests of any kind, two batches in flight, three masters one after the other", {}
)

OF_CLUSTERS = (
    Scope("moves", "a slot moves five times between two cells, with two writes",
          {"cells": 2, "moves": 5, "writes": 2, "restores": 0}),
    Scope("moves among three", "three moves, which may overlap", {"cells": 3, "moves": 3, "writes": 1, "restores": 0}),
    Scope("moves and a restore", "three moves; either cell is restored from any earlier state, and repaired",
          {"cells": 2, "moves": 3, "writes": 0, "restores": 1}),
)  # fmt: skip

SCOPES = (
    Scope(
        "one instance", "two coordinators, one instance, three elections, two crashes",
        {"instances": 1, "rounds": 2, "coordinators": 2, "stands": 3, "crashes": 2},
    ),
    Scope(
        "three rounds", "two coordinators, one instance, three elections in up to three rounds, a crash",
        {"instances": 1, "rounds": 3, "coordinators": 2, "stands": 3, "crashes": 1},
    ),
    Scope(
        "two in flight", "a master with two instances in flight, an election, a crash, no leases",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 1, "submits": 2, "window": 2,
         "founded": 1},
    ),
    Scope(
        "two in flight, marks", "the same with a heartbeat, without a crash",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "submits": 2, "window": 2,
         "founded": 1, "beats": 1},
    ),
    Scope(
        "two in flight, twice", "the same with two elections, without a crash",
        {"instances": 3, "rounds": 3, "coordinators": 2, "stands": 2, "crashes": 0, "submits": 2, "window": 2,
         "founded": 1},
    ),
    Scope("primary order", "two masters have each left two batches open; two more elections", _LEFT_OPEN),
    Scope(
        "boost", "a master that boosts, another that is elected, one instance in flight",
        {"instances": 3, "rounds": 3, "coordinators": 2, "stands": 1, "crashes": 0, "submits": 1, "founded": 1,
         "boosts": 1},
    ),
    Scope(
        "boost, two in flight", "the same with two in flight: what an older master left open is shown",
        {"instances": 3, "rounds": 3, "coordinators": 2, "stands": 1, "crashes": 0, "submits": 2, "window": 2,
         "founded": 1, "boosts": 1},
    ),
    Scope(
        "lease and reads", "six ticks of drifting clocks, heartbeats, a lease, an election, a restart",
        {"instances": 2, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 1, "beats": 9, "ticks": 6, **TIME},
    ),
    Scope(
        "lease and reads, other settings", "the same where replica 2 is set to shorter grants than the others",
        {"instances": 2, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 1, "beats": 9, "ticks": 6,
         "lease_2": 2, **TIME},
    ),
    Scope(
        "held reads", "four ticks, reads that wait for a heartbeat's confirmation, an election",
        {"instances": 2, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "beats": 9, "ticks": 4,
         "reads": 1, "unasked": 1, "teach": 0, **TIME},
    ),
    Scope("confirmed reads", "no leases; three rounds of confirmation, an election", {**CONFIRMED, "reads": 3}),
    Scope(
        "confirmed reads, heartbeats", "a round that only heartbeats ask; a tick",
        {**CONFIRMED, "reads": 1, "unasked": 1, "ticks": 1, "skew": 1, "beats": 2, "beaters": 1},
    ),
    Scope("confirmed reads, boost", "two rounds, and a boost", {**CONFIRMED, "boosts": 1, "rounds": 3}),
    Scope(
        "confirmed reads, elected again", "a master restarts while an answer is under way; a round, two elections",
        {**CONFIRMED, "instances": 3, "rounds": 3, "stands": 2, "crashes": 1, "teach": 0xFF, "opening": _ASKED_BEFORE},
    ),
    Scope(
        "confirmed reads of five", "a round, while two others elect a successor",
        {**CONFIRMED, "replicas": 5, "reads": 1, "opening": _ELECTED_OF_FIVE},
    ),
    Scope(
        "a lying disk", "a follower's disk ignores syncs, and loses its power; a write, an election, catch-up",
        {**LYING, "submits": 1, "teach": 0xFF},
    ),
    Scope("a lying disk, reads", "the same with a read and a heartbeat", {**LYING, "reads": 1, "beats": 1}),
    Scope("a lying disk, boost", "the same with a boost", {**LYING, "boosts": 1, "rounds": 3, "opening": _FORGETS}),
    Scope(
        "a lying master", "the master's disk does so; a write, a heartbeat, two elections",
        {**LYING, "liar": 1, "submits": 1, "beats": 1, "stands": 2, "rounds": 3, "opening": (("lie", 1, 0),),
         "steps": 12}, bounded=True,
    ),
    Scope(
        "a lying disk and leases", "the grants are over, and a disk forgets the next master; a tick, heartbeats",
        {**LYING, **TIME, "ticks": 4, "beats": 2, "opening": _SUCCESSOR_FORGOTTEN},
    ),
    Scope(
        "a lying disk is trusted again", "a disk has forgotten a write, and all have answered it; a tick, an election",
        {**LYING, "submits": 1, "ticks": 1, "skew": 1, "beats": 2, "beaters": 1, "reads": 1, "unasked": 1,
         "teach": voters(3), "opening": _WRITE_FORGOTTEN, "steps": 11}, bounded=True,
    ),
    Scope(
        "a forgotten promise", "one of five forgets its promise to a candidate, and the three others answer it",
        {**LYING, "replicas": 5, "liar": 5, "beats": 1, "submits": 1, "opening": _PROMISE_FORGOTTEN, "steps": 14},
        bounded=True,
    ),
    Scope(
        "lease and writes", "four ticks, a write that is sent again, an election",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "beats": 2, "ticks": 4,
         "submits": 1, "teach": 0, **TIME},
    ),
    Scope(
        "arriving bytes", "three ticks, a write of which a part arrives, an election",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "beats": 0, "ticks": 3,
         "submits": 1, "parts": 1, "teach": 0, **TIME},
    ),
    Scope(
        "hand-over", "a master with a write in flight hands over while all grants last; a restart",
        {**HAND_OVER, "rounds": 2, "stands": 1, "crashes": 1, "submits": 1},
    ),
    Scope(
        "hand-over, witness", "a master with a write in flight hands over to a witness, and is elected again",
        {**HAND_OVER, "rounds": 3, "stands": 1, "crashes": 0, "submits": 1, "witness": 2},
    ),
    Scope(
        "hand-over, boost", "a master boosts and hands over, and its successor hands back",
        {**HAND_OVER, "rounds": 4, "stands": 0, "crashes": 0, "boosts": 1, "leaves": 2},
    ),
    Scope(
        "hand-over, elected again", "a master hands over and is elected again, while its RELEASE is still under way",
        {**HAND_OVER, "rounds": 3, "stands": 2, "crashes": 0, "opening": RELEASED},
    ),
    Scope(
        "token", "a master with a write in flight dies while all grants last; an election",
        {**_TOKEN, "rounds": 2, "stands": 1, "submits": 1},
    ),
    Scope(
        "token, boost", "a master boosts and dies; an election",
        {**_TOKEN, "rounds": 3, "stands": 1, "boosts": 1},
    ),
    Scope(
        "token, elected again", "a master has died and is elected again, while its token is still under way",
        {**_TOKEN, **TIME, "rounds": 3, "stands": 2, "ticks": 3, "beats": 0, "until_lost": 0, "teach": voters(1),
         "opening": _RETURNED},
    ),
    Scope(
        "token and sub-lease", "a master that has lent has died; an election",
        {**SUB_LEASE, "tokens": 1, "crashes": 1, "ticks": 3, "coordinators": 2, "stands": 1, "teach": voters(1),
         "opening": _DIED_LENDING},
    ),
    Scope(
        "sub-lease and writes", "a tick, a request for a sub-lease, a write",
        {**SUB_LEASE, "ticks": 1, "submits": 1},
    ),
    Scope(
        "sub-lease and clocks", "a sub-lease for a holder whose clock is ahead; three ticks, a write",
        {**SUB_LEASE, "ticks": 3, "submits": 1, "opening": (("pass", 3, 0), *LENT)},
    ),
    Scope(
        "sub-lease and restart", "a holder reports a write and restarts; a tick, and another request",
        {**SUB_LEASE, "ticks": 1, "borrows": 2, "submits": 1, "crashes": 1, "opening": RESTARTED},
    ),
    Scope(
        "sub-lease and hand-over", "a master that has lent hands over; a tick",
        {**SUB_LEASE, "ticks": 1, "leaves": 1, "coordinators": 2, "stands": 1, "opening": LENT},
    ),
    Scope(
        "sub-lease and election", "a master that has lent is elected again; a tick",
        {**SUB_LEASE, "ticks": 1, "stands": 1, "opening": LENT},
    ),
    Scope(
        "sub-lease and boost", "a master that has lent boosts; a write",
        {**SUB_LEASE, "ticks": 1, "boosts": 1, "submits": 1, "opening": LENT},
    ),
    Scope(
        "sub-lease and a late boost", "a master boosts when its grants are over, and may lend; another is elected",
        {**SUB_LEASE, "ticks": 5, "beats": 0, "boosts": 1, "coordinators": 2, "stands": 1, "opening": five_ticks(3)},
    ),
    Scope(
        "sub-lease of five", "a master of five whose grants are over may lend; another is elected",
        {**SUB_LEASE, "replicas": 5, "alike": 3, "alike_end": 4, "ticks": 5, "coordinators": 2, "stands": 1,
         "until_lost": 1, "opening": (*five_ticks(5), ("stand", 2, 0), ("tick", 1, 0))},
    ),
    Scope(
        "sub-lease and members", "a master that has lent removes the holder or all others; a write",
        {**SUB_LEASE, **CHANGE, "stands": 0, "one": voters(1, 2), "other": voters(1), "opening": LENT},
    ),
    Scope(
        "sub-lease and restart, wide", "as sub-lease and restart, with a second write",
        {**SUB_LEASE, "ticks": 1, "borrows": 2, "submits": 2, "instances": 3, "crashes": 1, "opening": RESTARTED},
    ),
    Scope(
        "sub-leases, wide", "a holder; six ticks, another request, a write, a boost, an election, a restart",
        {**SUB_LEASE, "ticks": 6, "beats": 2, "borrows": 2, "submits": 1, "boosts": 1, "coordinators": 2, "stands": 1,
         "crashes": 1, "instances": 3, "rounds": 3, "teach": 0xFF, "opening": HOLDING, "steps": 10}, bounded=True,
    ),
    Scope(
        "four replicas", "four replicas of which two are interchangeable, two elections",
        {"replicas": 4, "alike": 3, "instances": 1, "rounds": 2, "coordinators": 2, "stands": 2, "crashes": 0},
    ),
    Scope(
        "five replicas, wide", "five replicas of which three are interchangeable, two elections",
        {"replicas": 5, "alike": 3, "instances": 1, "rounds": 2, "coordinators": 2, "stands": 2, "crashes": 0},
    ),
    Scope(
        "rebuild of three", "one of three loses its disk, another is elected",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "submits": 1, "founded": 1,
         "loser": 3, "losses": 1},
    ),
    Scope(
        "two take in a third", "two of three replicas are members, and add the third; another is elected",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 1, "submits": 1, "founded": 1,
         "loser": 3, "late": 1},
    ),
    Scope(
        "one to three", "a single replica makes two learners voters; an election, a write, a crash",
        {**CHANGE, "first": voters(1), "one": voters(1, 2, 3), "crashes": 1, "window": 2},
    ),
    Scope(
        "three to one", "a master removes one or both of the others, twice; an election",
        {**CHANGE, "one": voters(1), "other": voters(1, 2), "changes": 2},
    ),
    Scope(
        "a replacement", "a master of three replaces a voter by a learner; an election, a write",
        REPLACE,
    ),
    Scope(
        "add or remove", "three voters add a fourth or remove one, twice; an election",
        {**CHANGE, "replicas": 4, "first": voters(1, 2, 3), "one": voters(1, 2, 3, 4), "other": voters(1, 2),
         "changes": 2, "submits": 0, "teach": voters(2, 4)},
    ),
    Scope(
        "a change taken over", "a voter takes over its own replacement, and the new voter runs for election",
        {**REPLACE, "one": voters(1, 2, 4), "coordinators": 3, "stands": 2, "rounds": 4, "submits": 0, "ordered": 1,
         "opening": TAKEN_OVER},
    ),
    Scope(
        "a replacement, wide", "a replacement is proposed; two elections, a write and a crash",
        {**REPLACE, "coordinators": 3, "stands": 2, "rounds": 4, "crashes": 1, "ordered": 1, "window": 2,
         "opening": _PROPOSED_DURABLY, "steps": 11}, bounded=True,
    ),
    Scope(
        "lease and a removal", "two of five are removed and still answer; a lease, an election",
        {**FIVE_TO_THREE, "opening": (*REMOVAL, ("teach", 2, 1), ("teach", 3, 1))},
    ),
    Scope(
        "an old majority", "the two elect a third, which takes the removal over and runs again, under a lease",
        {**FIVE_TO_THREE, "coordinators": 3, "stands": 2, "opening": OLD_MAJORITY},
    ),
    Scope(
        "a snapshot", "a replica gets another one's snapshot, a log is compacted, another is elected",
        SNAPSHOT,
    ),
    Scope(
        "rebuild of five, wide", "one of five promises a candidate and loses its disk; two are interchangeable",
        {**FIVE, "opening": LOST_PROMISE, "steps": 16}, bounded=True,
    ),
    Scope(
        "a lost promise", "a master of five names a new disk, and a candidate has the promise of the old one",
        {**FIVE, **TIME, "beats": 2, "ticks": 6, "opening": NEW_DISK},
    ),
    Scope(
        "one instance, wide", "two coordinators, one instance, three elections in up to three rounds, two crashes",
        {"instances": 1, "rounds": 3, "coordinators": 2, "stands": 3, "crashes": 2, "steps": 20}, bounded=True,
    ),
    Scope(
        "two in flight, wide", "two in flight with a heartbeat and a crash",
        {"instances": 3, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 1, "submits": 2, "window": 2,
         "founded": 1, "beats": 1, "steps": 17}, bounded=True,
    ),
    Scope(
        "boost, wide", "a boost, two elections and a crash",
        {"instances": 3, "rounds": 3, "coordinators": 2, "stands": 2, "crashes": 1, "submits": 1, "founded": 1,
         "boosts": 1, "steps": 16}, bounded=True,
    ),
    Scope(
        "held reads, wide", "the grants are about to end; four more ticks, held reads, an election, a restart",
        {"instances": 2, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 1, "beats": 9, "ticks": 6,
         "reads": 1, "unasked": 1, **TIME, "opening": _TWO_TICKS, "steps": 13}, bounded=True,
    ),
    ONE_CONNECTION,
    *OF_CLUSTERS,
)  # fmt: skip

# Here clocks may drift further than the leases allow for: the check must find the stale read.
BEYOND = Scope(
    "beyond the drift bound", "as lease and reads, with a master's lease that is too long",
    {"instances": 2, "rounds": 2, "coordinators": 2, "stands": 1, "crashes": 0, "beats": 9, "ticks": 6,
     **TIME, "master": 2},
)  # fmt: skip

# Here no entry names a new disk. Its replica votes when it has learned an instance that began after its return, which
# is the rule of PML 5.1: the check must find that two values are chosen.
PAPER = Scope(
    "the paper's rule for lost disks", "as rebuild of five, where the replica votes again after a full instance",
    {**FIVE, "submits": 2, "paper_rule": 1, "opening": LOST_PROMISE},
)

# Here only an epoch entry ends an epoch, as below level 4: the check must find the hole in a master's batches.
LASTING_EPOCH = Scope("an epoch that outlasts a foreign entry", "as primary order", {**_LEFT_OPEN, "mistake": 4})

# Mistakes about snapshots, by the text of the violation that the check must find.
SNAPSHOT_MISTAKES = {
    "a promise was forgotten in a crash": Scope(
        "a log without the promise", "as a snapshot", {**SNAPSHOT, "mistake": 1}),
    "another value is committed than the chosen one": Scope(
        "records below a snapshot", "as a snapshot, which is not used after all", {**SNAPSHOT, "mistake": 2}),
    "something is committed that was not chosen": Scope(
        "a snapshot that claims too much", "as a snapshot, which claims an instance more", {**SNAPSHOT, "mistake": 3}),
}
