"""Planted bugs in the host of a replica."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "keep the notes about others' disks in memory only", "peers/notes",
        "self._known = dict(past.notes)", "self._known = {}",
        "rollback",
    ),
    Mutant(
        "compare only how often a disk was started", "peers/notes",
        'from {began}" if began < note.instance else ""', 'from {began}" if began < 0 else ""',
        "rollback",
    ),
    Mutant(
        "go on though a peer knows more of the disk", "peers/notes",
        'raise Forgotten(f"lost state: the others know more of this disk: {lost}")', "return",
        "rollback",
    ),
    Mutant(
        "give up each snapshot for which too much changes", "host/snapshots",
        "self._attempt += 1", "pass",
        "steady",
    ),
)
