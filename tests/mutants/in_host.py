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
        "stop without a hand-over", "host/drain", "context.spawn(hand_over_before_stop, context)",
        "context.spawn(self._wait, lambda: True)",
        "hand_over",
    ),
    Mutant(
        "hand over before the followers are quiet", "reference/log/handover",
        "return peer.links[1].up and is_heard and not self.quiet >> id & 1", "return not self.able",
        "hand_over",
    ),
    Mutant(
        "be quiet while forwarded requests are under way", "reference/replica/pause",
        "return not unsettled", "return True",
        "hand_over",
    ),
    Mutant(
        "hand over while the master's clients wait for their batch", "reference/replica/pause",
        "return not (self.batches.open.hooks or self.batches.in_flight or self.replies.held)", "return True",
        "hand_over",
    ),
    Mutant(
        "go on with requests during a pause", "reference/replica/requests",
        "if self.log.is_paused() and not client.peer:",
        "if self.log.is_paused() and self.log.serving() and not client.peer:",
        "hand_over",
    ),
    Mutant(
        "forget the tests that came back from the master", "reference/replica/transaction",
        "client.data = op_join(bytes(queue.recalled) + parts, counts, MULTIOP_PLAIN) + numbers", "pass",
        "hand_over",
    ),
    Mutant(
        "give up each snapshot for which too much changes", "host/snapshots",
        "self._attempt += 1", "pass",
        "steady",
    ),
)
