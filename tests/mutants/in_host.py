"""Planted bugs in the host of a replica."""

from fastpaxos_live.mutants.core_mutant import Mutant

MUTANTS = (
    Mutant(
        "close a socket right after its last replies", "host/lingering",
        "self._deadlines[sock] = self._now() + LINGER_S", "self._deadlines[sock] = self._now()",
        "remedies",
    ),
    Mutant(
        "take any input of a closing connection for its end", "host/lingering",
        "if sock in self._deadlines and sock.discard():", "if sock in self._deadlines:",
        "remedies",
    ),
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
        "stop without a hand-over", "host/drain", "context.spawn(hand_over_before_stop, context)",
        "context.spawn(self._wait, lambda: True)",
        "hand_over",
    ),
    Mutant(
        "go on with requests during a pause", "reference/replica/requests",
        "if self.log.is_paused() and not client.peer:",
        "if self.log.is_paused() and self.log.serving() and not client.peer:",
        "hand_over",
    ),
    Mutant(
        "give up each snapshot for which too much changes", "host/snapshots",
        "self._attempt += 1", "pass",
        "steady",
    ),
    Mutant(
        "acknowledge writes before the stricter fsync policy is in force", "host/settings",
        "self._replica.hold_log_after(self._revision)", "pass",
        "settings",
    ),
    Mutant(
        "relax the fsync policy before that is recorded", "host/settings",
        "else (self._record, self._switch)", "else (self._switch, self._record)",
        "settings",
    ),
    Mutant(
        "record the stricter fsync policy before the log is synced", "host/settings",
        "steps = (self._switch, self._record) if", "steps = (self._record, self._switch) if",
        "settings",
    ),
    Mutant(
        "record the configured fsync policy at a start", "host/host",
        "self._fsync = self.tuning.in_force", "pass",
        "settings",
    ),
)
