"""Planted bugs in the commands that Python answers."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "confirm a strict fsync policy without a second write",
        "service/commands/config",
        "if FSYNC_POLICY in (*changed, *reset):",
        "if False:",
        "settings",
    ),
    Mutant(
        "count copies at a master without a majority",
        "service/wait",
        ' or len(status["heard"]) < status["quorum"]:',
        ":",
        "late_wait",
    ),
    Mutant(
        "count the master's copy before its disk has it",
        "service/wait",
        "return next(filter(replica.keeps, earlier), 0)",
        "return applied",
        "service",
    ),
    Mutant(
        "confirm a sync as soon as the policy is strict",
        "service/syncs",
        "self._strict_after = self._replica.highest()",
        "self._strict_after = -1",
        "syncs",
    ),
    Mutant(
        "report a written log as synced",
        "service/syncs",
        "while samples and samples[0][0] <= position:",
        "while samples:",
        "syncs",
    ),
    Mutant(
        "count copies by an answer from before the request",
        "service/wait",
        "if waiter.first_round > round:",
        "if False:",
        "service",
    ),
    Mutant(
        "name a master that lacks a majority",
        "service/sentinel",
        "usable_master(status, self._cell.me.id)",
        'status["master"]',
        "service",
    ),
    Mutant(
        "confirm a change of users that another has overtaken",
        "service/users/table",
        "return reply == STORED",
        "return True",
        "service",
    ),
    Mutant(
        "forward only the login that is valid at the follower",
        "reference/replica/forward",
        "if count and client.other_login:",
        "if False:",
        "service",
    ),
)
