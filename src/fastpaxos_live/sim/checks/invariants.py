"""The invariants: conditions that hold in a cell after every turn of any replica, whatever fails.

 1. An instance has one value: all replicas apply the same one, in every incarnation. No later acceptance contradicts
    a value that the acceptances on the disks have made chosen (`Chosen`), and no other value is committed or learned.
 2. Each replica applies 1, 2, 3, ... in each incarnation; the database and its epoch are a function of the instance.
 3. At most one replica at a time serves under a lease, in true time.
 4. No promise goes back: not in a running process, and not across a crash once it was durable or sent.
 5. The epoch never goes back. One mastership has one epoch, and no other has the same. Clients are shown the epoch of
    the mastership under way. So two replies agree if and only if one mastership lasted all the time between (PML 5.3).
 6. For one lease after a start a replica makes no new promise; it only repeats earlier ones. While a master may still
    rely on an answer of this replica, also from before a restart, the replica promises nothing to any other. A
    master relies on none once it has sent RELEASE, which it does only after its mastership.
 7. A master relies on an answer for no longer than the replica would be silent after a restart. Promises, including the
    candidate's own, and acknowledgements are sent only when they are durable.
 8. A proposal at a number lies above the commit indexes in the promises of a majority for it. If a master goes
    on in its epoch at a higher number, that majority had nothing there with a number above the previous one.
 9. However many keys there are, the work that a log entry causes in the database besides its operations is bounded.
10. A replica ends when it reads a corrupt part of its log that a later group records as durable.
11. A non-voting replica, whose disk is new, neither answers a master nor runs for election.
12. A compacted log keeps the last durable record of each entry that no snapshot has.
13. Each majority above is one of the voters in force at its instance, with the disks that the log names. A change of
    voters is proposed only at a number that a majority of the new voters has durably promised.
14. A member can hand out everything up to its commit index, and a witness never serves (`witness.py`).
"""

from bisect import bisect_left
from collections.abc import Callable, Collection
from operator import sub
from struct import Struct

from ...codec.frames import BadFrame, frame_decode, frame_length, members_decode
from ...spec.formats import (
    ACCEPT,
    ACK,
    ENLIST,
    ENTRY,
    GROUP_MAGIC,
    HEADER_BYTES,
    HEARTBEAT,
    HEARTBEAT_ACK,
    LEARN,
    MEMBERS,
    PROMISE,
    PROMISED,
    PROPOSE,
    RELEASE,
    VALUE_BYTES,
    VOTER,
)
from ...spec.limits import FLUSHED_SLOTS, MOVED_SLOTS, REMOVED_KEYS, REMOVED_KEYS_EACH, SWEPT_SLOTS
from .trace import Fields, frames_of, number_text

_OF_MEMBERS = {PROPOSE, PROMISE, ACCEPT, ACK, HEARTBEAT, HEARTBEAT_ACK}
_MEMBERS = MEMBERS.to_bytes(4, "little")  # as the kind in a value's header
_GROUP = Struct("<16xI4xQQQ")  # of a write group's header: length, position, bytes of frames, promise


class Violation(Exception):
    """Something that must not happen; the text is one line."""


Voters = dict[int, int]
"""A configuration: the id of each voter, and the disk with which it votes, or 0 for any."""

Vote = tuple[int, int]
"""A replica's id, and that of its disk."""


def voters_of(value: bytes) -> Voters:
    """Return the configuration of a members entry."""
    return {member.replica: member.disk_id for member in members_decode(value) if member.standing == VOTER}


def is_majority(votes: Collection[Vote], voters: Voters) -> bool:
    """Return whether these are the votes of more than half of a configuration."""
    half = len(voters) // 2
    return len(votes) > half and len({id for id, disk_id in votes if voters.get(id) in (0, disk_id)}) > half


class Chosen:
    """The durable acceptances on all disks, and the values that they make chosen.

    A value is chosen when a majority has accepted it at one number: a majority of the last members entry that is chosen
    below its instance. From then on no replica may accept another value there at a higher number. Every method raises
    Violation.
    """

    is_blind = False  # it knows nothing of what is chosen

    def __init__(self, replicas: int) -> None:
        self.mark = 0  # all instances up to here are chosen
        self.voters: Voters = dict.fromkeys(range(1, replicas + 1), 0)  # of the instance after the mark
        self.on_members: Callable[[bytes], None] = lambda value: None  # takes each chosen members entry
        self._votes: dict[int, dict[int, tuple[int, set[Vote]]]] = {}  # instance -> number -> value's checksum, votes
        self._values: dict[int, tuple[int, int]] = {}  # chosen: instance -> number, value's checksum
        self._entries: dict[int, bytes] = {}  # the members entries among all values, by checksum
        self._configurations = [(0, self.voters)]  # each with the instance that brought it
        self._newest = 0  # the highest number of any acceptance
        self._forgotten: dict[Vote, int] = {}  # the promise that each lying disk has lost

    def voters_at(self, instance: int) -> Voters:
        """Return the configuration that decides an instance, up to the one after the mark."""
        return self._configurations[max(0, bisect_left(self._configurations, (instance,)) - 1)][1]

    def proposed(self) -> list[Voters]:
        """Return the configurations that some replica has accepted, and that may still be chosen."""
        checksums = [checksum for votes in self._votes.values() for checksum, _ in votes.values()]
        return [voters_of(self._entries[checksum]) for checksum in checksums if checksum in self._entries]

    def forget_promise(self, replica: int, disk_id: int, number: int) -> None:
        """Record that a disk has lost this promise. If it has elected a master, votes against it choose nothing."""
        self._forgotten[replica, disk_id] = max(number, self._forgotten.get((replica, disk_id), 0))

    def accepted(
        self, replica: int, number: int, instance: int, checksum: int, disk_id: int = 0, members: bytes = b""
    ) -> None:
        """Record that `replica` has durably accepted the value with this checksum; `members`: it is that entry."""
        self._newest = max(self._newest, number)
        chosen = self._values.get(instance)
        if chosen is not None:
            if number > chosen[0]:
                self._compare(instance, chosen[1], number, checksum)
            return
        if members:
            self._entries[checksum] = members
        known, who = self._votes.setdefault(instance, {}).setdefault(number, (checksum, set()))
        if known != checksum:
            raise Violation(f"number {number_text(number)} proposed two values at instance {instance}")
        if number >= min(self._newest, self._forgotten.get((replica, disk_id), 0)):
            who.add((replica, disk_id))
        while instance == self.mark + 1 and self._choose(instance):
            instance += 1

    def _choose(self, instance: int) -> bool:
        # The configuration of an instance is known only when all below it are chosen.
        votes = self._votes.get(instance)
        if votes is None:
            return False
        numbers = [number for number, (_, who) in votes.items() if is_majority(who, self.voters)]
        if not numbers:
            return False
        number = min(numbers)
        checksum = votes[number][0]
        for other, (value, _) in self._votes.pop(instance).items():
            if other > number:
                self._compare(instance, checksum, other, value)
        self._values[instance], self.mark = (number, checksum), instance
        if members := self._entries.get(checksum):
            self.voters = voters_of(members)
            self._configurations.append((instance, self.voters))
            self.on_members(members)
        return True

    @staticmethod
    def _compare(instance: int, chosen: int, number: int, checksum: int) -> None:
        if checksum != chosen:
            raise Violation(
                f"{checksum:016x} is accepted at number {number_text(number)}, but {chosen:016x} was chosen at "
                f"instance {instance} before"
            )

    def learned(self, replica: int, instance: int, checksum: int) -> None:
        """Record that `replica` has durably learned this value as chosen."""
        if self._values.get(instance, (0, None))[1] != checksum:
            raise Violation(f"replica {replica} learned {checksum:016x} at instance {instance}: that is not chosen")


class ReplicaView:
    """The state of one replica that the checks remember."""

    __slots__ = (
        "applied", "promised", "told", "kept", "epoch", "serving_until", "quiet_until",
        "committed", "recovered", "seen", "worked", "values", "accepted", "reign", "reigns", "leads", "led", "granted",
        "records", "replica_id", "disk_id", "was_removed",
    )

    def __init__(self, replica_id: int = 0) -> None:
        self.replica_id = replica_id
        self.was_removed = False
        self.disk_id = 0  # of its newest process
        self.told = 0  # highest number in a promise or an acknowledgement that left: survives a crash
        self.kept = 0  # highest promise that is durable: survives a crash
        self.granted: dict[int, tuple[int, int]] = {}
        """Master -> number, and the newest time of its clock that an answer to it named. Survives a crash, too."""
        self.accepted: dict[int, int] = {}  # number -> everything accepted at it up to that instance is durable
        self.reign = 0  # the number accepted last, durably
        self.records: dict[int, int] = {}  # instance -> position of the group with its last durable record
        self.begin(0)

    def begin(self, quiet_until: int, recovered: int = 0) -> None:
        """Begin an incarnation, silent until `quiet_until` (us, its clock), with the promise `recovered`."""
        self.applied = 0
        self.promised = 0
        self.reigns: int | None = None  # the epoch in which it serves
        self.leads = self.led = 0  # the number of its heartbeats and proposals, and the previous one
        self.committed = 0
        self.values = 0  # applied when the work was checked last
        self.worked = (0, 0, 0, 0, 0, 0)  # the work at that check
        self.epoch = 0
        self.serving_until = 0  # true time until which the replica believes that only it may answer reads
        self.quiet_until = quiet_until
        self.recovered = recovered
        self.seen: tuple[int, ...] = ()  # at the last turn


class CellCheck:
    """The invariants of one cell. Every method raises Violation."""

    def __init__(
        self, replicas: int, relies: Callable[[int, int], int] = lambda master, sent: 0,
        exceeds: Callable[[int, int, int], bool] | None = None,
    ) -> None:
        """Create the checks of a cell.

        `relies` returns how long (us) a master may still rely on an answer to a frame that it sent at that time of its
        clock. `exceeds` returns whether a replica grants a master a longer lease than the replica's disk knows.
        """
        self.relies = relies
        self.exceeds = exceeds
        self.views = [ReplicaView(id) for id in range(replicas + 1)]  # by machine
        self.values: dict[int, int] = {}  # instance -> checksum of the value applied there
        self.applied_at: list[int] = []  # true time when the first replica did so, from instance 1 on
        self.states: dict[int, tuple[int, int]] = {}  # instance -> state checksum, epoch
        self.beside_keys: dict[int, object] = {}  # instance -> the state that a witness has, too
        self.chosen = Chosen(replicas)
        self.masters: dict[int, int] = {}  # epoch -> the replica that served in it
        self.began: list[tuple[int, int]] = []  # true time at which each mastership began, and its epoch
        self.promises: dict[int, dict[int, list[tuple[int, dict[int, int]]]]] = {}
        """Number -> replica that promised it -> each time: its commit index, and the number of each entry it sent."""
        self.kept: dict[int, int] = {}  # id -> the highest promise that was durable on any of its disks
        self.lowest: dict[int, int] = {}  # number -> the lowest instance that was proposed at it
        self.released: dict[int, int] = {}  # master -> the last number for which it has sent RELEASE

    def applied(self, replica: int, entries: list[tuple[int, int]], now: int) -> None:
        """Check the (instance, checksum) pairs that `replica` had applied by true time `now`."""
        view = self.views[replica]
        for instance, checksum in entries:
            if instance != view.applied + 1:
                raise Violation(f"replica {replica} applied instance {instance} after {view.applied}")
            view.applied = instance
            known = self.values.get(instance)
            if known is None:
                self.values[instance] = checksum
                self.applied_at.append(now)
            elif known != checksum:
                raise Violation(
                    f"replica {replica} applied {checksum:016x} at instance {instance}, another {known:016x}"
                )

    def is_stale(self, replica: int) -> bool:
        """Return whether it may still have a log that the cell has abandoned."""
        return False

    def loaded(self, replica: int, instance: int) -> None:
        """Note that `replica` starts from a snapshot: its log has no entries up to `instance`."""
        if instance not in self.values:
            raise Violation(f"replica {replica} has a snapshot of instance {instance}, which no replica applied")
        self.views[replica].applied = instance

    def glance(
        self, replica: int, seen: tuple[int, int, int, int, int, bool, int], now: int, lease_end: int,
        honest: bool = True,
    ) -> None:
        """Check the `Replica.glance` after a turn at true time `now`; the lease ends at true time `lease_end`.

        Without `honest` a fault has changed the state checksum.
        """
        view = self.views[replica]
        applied, committed, promised, epoch, state_sum, serving, _ = seen
        reigns = epoch if serving else None
        if reigns != view.reigns:
            self._mastership(replica, reigns, now)
        if serving and lease_end > now:
            self._serving(replica, now, lease_end)
        else:
            view.serving_until = 0
        state = applied, committed, promised, epoch, state_sum
        if state == view.seen:
            return
        view.seen = state
        if applied != view.applied:
            raise Violation(f"replica {replica} reports {applied} as applied, but delivered up to {view.applied}")
        if applied and honest:
            known = self.states.setdefault(applied, (state_sum, epoch))
            if known != (state_sum, epoch):
                raise Violation(
                    f"state divergence at instance {applied}: replica {replica} has {state_sum:016x} in epoch {epoch}, "
                    f"another {known[0]:016x} in epoch {known[1]}"
                )
        if epoch < view.epoch:
            raise Violation(f"replica {replica}: the epoch went back from {view.epoch} to {epoch}")
        view.epoch = epoch
        if committed < view.committed or committed < applied:
            raise Violation(f"replica {replica}: committed {committed} after {view.committed}, applied {applied}")
        if committed > self.chosen.mark:
            raise Violation(f"replica {replica}: committed {committed}, but only {self.chosen.mark} are chosen")
        view.committed = committed
        if promised < view.promised or promised < view.told or promised < view.kept:
            highest = max(view.promised, view.told, view.kept)
            raise Violation(
                f"replica {replica}: promise {number_text(promised)} is lower than {number_text(highest)}"
            )
        view.promised = promised

    def worked(self, replica: int, work: tuple[int, int, int, int, int, int]) -> None:
        """Check the `Replica.work` after a turn."""
        view = self.views[replica]
        if work == view.worked:
            return
        operations, added, moved, swept, removed, _ = map(sub, work, view.worked)
        values = view.applied - view.values
        if (
            moved > MOVED_SLOTS * added
            or swept > SWEPT_SLOTS * added + FLUSHED_SLOTS * operations
            or removed > REMOVED_KEYS * values + 2 * REMOVED_KEYS_EACH * operations  # MOVE: from two databases
        ):
            raise Violation(
                f"replica {replica} moved {moved} and swept {swept} slots, and removed {removed} expired keys, "
                f"to apply {operations} operations of {values} entries with {added} new keys"
            )
        view.worked = work
        view.values = view.applied

    def _mastership(self, replica: int, epoch: int | None, now: int) -> None:
        # It now serves in another epoch than before, or no longer.
        view = self.views[replica]
        before, view.reigns = view.reigns, epoch
        if epoch is None:
            return
        if before is not None:
            raise Violation(f"replica {replica}: epoch {epoch} began within its mastership of epoch {before}")
        if epoch in self.masters:
            raise Violation(f"replica {replica} serves in epoch {epoch}, as replica {self.masters[epoch]} did")
        self.masters[epoch] = replica
        self.began.append((now, epoch))

    def shown_epoch(self, epoch: int, asked: int) -> None:
        """Check an epoch that the answer to a request shows; the client sent it at that true time."""
        if epoch not in self.masters:
            raise Violation(f"a client was shown epoch {epoch}, in which no replica has served")
        index = bisect_left(self.began, (asked, 0))
        if index and epoch < self.began[index - 1][1]:
            raise Violation(
                f"a client was shown epoch {epoch}, and asked for it at {asked / 1e6:.6f}, when replica "
                f"{self.masters[self.began[index - 1][1]]} served in epoch {self.began[index - 1][1]}"
            )

    def _serving(self, replica: int, now: int, lease_end: int) -> None:
        view = self.views[replica]
        view.serving_until = lease_end
        for rival in self.views:
            if rival.serving_until > now and rival is not view:
                raise Violation(
                    f"two masters: replica {replica} serves until {lease_end / 1e6:.6f}, "
                    f"replica {self.views.index(rival)} until {rival.serving_until / 1e6:.6f}"
                )

    def sent(self, replica: int, frames: list[Fields], boot_us: int, before: int | None = None) -> None:
        """Check the frames that `replica` sends in one turn, at `boot_us` of its clock, by their headers.

        Within a turn, frames to different peers have no order. If the frames waited for a full connection,
        `before` is the highest number that the replica had answered when they began to wait.
        """
        view = self.views[replica]
        told = view.told
        lowest = told if before is None else before
        shown: dict[int, int] = {}
        for fields in frames:
            kind, number = fields[0], fields[5]
            # At its removal, answers may be waiting for its disk, and a candidate sends a last heartbeat.
            if not fields[4] and kind in _OF_MEMBERS and (not view.was_removed or kind in (PROPOSE, ACCEPT)):
                raise Violation(f"replica {replica} takes part in {number_text(number)}, while it is non-voting")
            if kind == ENLIST and self.chosen.voters_at(view.applied + 1).keys() == {view.replica_id}:
                self.lowest.setdefault(number, view.applied + 1)  # no frame need have shown a sole voter's proposals
            if (kind == ACCEPT or kind == HEARTBEAT) and number > view.leads:
                view.led, view.leads = view.leads, number
            if kind == HEARTBEAT_ACK:
                self._grants(replica, number, fields[8])
            elif kind == ACCEPT:
                self._proposes(replica, number, fields[6])
            elif kind == RELEASE and number >> 16 & 0xFF == replica:
                self._releases(replica, number)
            elif kind == ENTRY:
                shown[fields[6]] = fields[9]
            elif kind == PROPOSE:
                self._is_kept(replica, number)
            elif kind == ACK and not fields[6]:  # a long ACCEPT is arriving; its number may not be promised yet
                if fields[8]:
                    raise Violation(f"replica {replica} grants a lease for a part of a frame")
            elif kind == ACK or kind == PROMISE:
                if number < lowest:
                    raise Violation(
                        f"replica {replica} answers {number_text(number)} after it answered {number_text(lowest)}"
                    )
                told = max(told, number)
                if kind == ACK:
                    self._grants(replica, number, fields[8])
                if kind == PROMISE:
                    self._promises(replica, fields, shown, boot_us)
                    shown = {}
                elif fields[6] > view.accepted.get(number, 0):
                    raise Violation(
                        f"replica {replica} acknowledges instance {fields[6]} at {number_text(number)}: durable there "
                        f"is {view.accepted.get(number, 0)}"
                    )
        if told != view.told:
            view.told = told
            view.seen = ()  # check the next glance, even if nothing changes

    def renumber(self, machine: int, number: int) -> None:
        """Give a machine another number, which has no other; a new machine gets its present one."""
        self.views[number], self.views[machine] = self.views[machine], ReplicaView(machine)

    def ended(self, replica: int) -> None:
        """End an incarnation of this replica."""
        self.views[replica].begin(0)

    def begun(self, replica: int) -> None:
        """Begin an incarnation of this replica with the state on its disk.

        It relies on no answer that an earlier one received, whose clock may have been another one.
        """
        self.views[replica].recovered = self.views[replica].promised
        for view in self.views:
            view.granted.pop(replica, None)

    def renewed(self, replica: int) -> None:
        """Forget what this replica promised and accepted on a disk that it has lost.

        What others may still rely on stays: its leases, and the values that its acceptances made chosen.
        """
        view = self.views[replica]
        view.told = view.kept = view.reign = 0
        view.accepted.clear()
        view.records.clear()

    def _grants(self, replica: int, number: int, sent: int) -> None:
        master = number >> 16 & 0xFF  # the replica that the number belongs to
        granted = self.views[replica].granted
        if number <= self.views[master].recovered:
            return  # of an earlier incarnation of the master, which relies on no answer any more
        if sent and (number, sent) > granted.get(master, (0, 0)):
            granted[master] = number, sent
            if self.exceeds is not None and self.exceeds(replica, master, sent):
                raise Violation(
                    f"replica {replica} grants replica {master} a longer lease than its silence after a start"
                )

    def _releases(self, replica: int, number: int) -> None:
        view = self.views[replica]
        if view.reigns is not None and view.leads <= number:
            raise Violation(f"replica {replica} releases the grants for {number_text(number)}, while it serves")
        self.released[replica] = max(number, self.released.get(replica, 0))

    def _is_kept(self, replica: int, number: int) -> None:
        if number > self.views[replica].kept:
            raise Violation(f"replica {replica} reports its promise {number_text(number)}, which is not durable")

    def _promises(self, replica: int, fields: Fields, shown: dict[int, int], boot_us: int) -> None:
        view, number, mark = self.views[replica], fields[5], fields[7]
        if boot_us < view.quiet_until and number > view.recovered:
            raise Violation(f"replica {replica} promises {number_text(number)} in the silence after its start")
        self._is_kept(replica, number)
        # Only the masters that it answered at the highest number matter: a majority had promised that number, so older
        # leases are over.
        for master, (at, sent) in view.granted.items():
            if at < max(view.granted.values())[0] or at > number or master in (view.replica_id, number >> 16 & 0xFF):
                continue  # or it promised before it answered, and both leave in one turn
            if at > self.released.get(master, 0) and (left := self.relies(master, sent)) > 0:
                raise Violation(
                    f"replica {replica} promises {number_text(number)}, and replica {master} may rely on its answer "
                    f"for {left} us more"
                )
        self.promises.setdefault(number, {}).setdefault(view.replica_id, []).append((mark, shown))

    def _proposes(self, replica: int, number: int, instance: int) -> None:
        low = self.lowest.get(number)
        if low is not None and instance >= low:
            return
        self.lowest[number] = instance
        if not self._has_majority(replica, number, instance, lambda mark, shown: mark < instance):
            raise Violation(
                f"replica {replica} proposes instance {instance} at {number_text(number)}: no majority promised that "
                f"with a lower commit index"
            )
        view = self.views[replica]
        if low is not None or view.reigns is None:
            return

        def is_free(mark: int, shown: dict[int, int]) -> bool:
            return mark < instance and all(n < view.led for at, n in shown.items() if at >= instance)

        if not self._has_majority(replica, number, instance, is_free):
            raise Violation(
                f"replica {replica} goes on at {number_text(number)} with instance {instance}: no majority promised "
                f"that with nothing newer than {number_text(view.led)} there"
            )

    def _has_majority(
        self, replica: int, number: int, instance: int, counts: Callable[[int, dict[int, int]], bool]
    ) -> bool:
        # Whether the replica and those whose promise counts are a majority of the configuration of that instance.
        voters, promises = self.chosen.voters_at(instance), self.promises.get(number, {})
        promised = {id for id, told in promises.items() if any(counts(*one) for one in told)}
        return len(voters.keys() & {self.views[replica].replica_id, *promised}) > len(voters) // 2

    def revived(
        self, replica: int, begins: int, entries: list[tuple[int, int]],
        seen: tuple[int, int, int, int, int, bool, int], has_keys: bool = True,
    ) -> None:
        """Check a replica that recovered from a copy of its disk alone: the entries that it applied, and its glance.

        Its log begins after instance `begins`.
        """
        view = self.views[replica]
        applied, _, promised, epoch, state_sum, _, _ = seen
        if entries != [(instance, self.values.get(instance)) for instance in range(begins + 1, applied + 1)]:
            raise Violation(f"the disk of replica {replica} holds other values than were applied")
        if has_keys and self.states.get(applied, (state_sum, epoch)) != (state_sum, epoch):
            raise Violation(f"the disk of replica {replica} replays to a diverging state at instance {applied}")
        if promised < max(view.told, view.kept):
            raise Violation(f"the disk of replica {replica} has lost a promise")

    def unsynced(self, replica: int, group: bytes) -> None:
        """Check a write group that need not be synced, whatever the policy: it may only repeat a promise."""
        kept = self.views[replica].kept
        if any(fields[0] == PROMISED and fields[5] > kept for _, _, fields in frames_of(group[HEADER_BYTES:])):
            raise Violation(f"replica {replica} does not ask for a sync of a promise")

    def durable(self, replica: int, groups: bytes) -> None:
        """Record write groups that are durable."""
        view = self.views[replica]
        at = 0
        while at < len(groups):
            length, position, size, promised = _GROUP.unpack_from(groups, at)
            if promised > view.kept:
                view.kept = promised
                self.kept[view.replica_id] = max(promised, self.kept.get(view.replica_id, 0))
                view.seen = ()  # check the next glance, even if nothing changes
            frames = groups[at + HEADER_BYTES : at + HEADER_BYTES + size]
            for start, end, fields in frames_of(frames):
                if fields[0] == ACCEPT or fields[0] == LEARN:
                    head = frames[start + HEADER_BYTES : min(end, start + HEADER_BYTES + VALUE_BYTES)]
                    members = frames[start + HEADER_BYTES : end] if head[28:32] == _MEMBERS else b""
                    self._logged(replica, fields, int.from_bytes(head[:8], "little"), members)
                    view.records[fields[6]] = position
            at += length

    def shortened(self, replica: int, position: int, instance: int) -> None:
        """Check a compaction up to this position, after a snapshot that has all entries up to `instance`."""
        view = self.views[replica]
        view.records = {at: record for at, record in view.records.items() if at > instance}
        for at, record in view.records.items():
            if record < position:
                raise Violation(
                    f"the log of replica {replica} begins at {position} after instance {instance}: it lacks the record "
                    f"of instance {at} at {record}"
                )

    def handed_on(self, replica: int, cell_id: int, position: int, data: bytes, is_witness: bool = False) -> None:
        """Check a part of the log with which a replica goes on; it begins with the frame that the replica asked for."""
        if is_witness and data[8:12] == GROUP_MAGIC.to_bytes(4, "little"):
            return  # its first extent
        try:
            frame_decode(cell_id, data, 0, frame_length(cell_id, data, 0))
        except BadFrame:
            raise Violation(f"replica {replica} goes on though its log is corrupt at {position}") from None

    def _changes_voters(self, number: int, instance: int, voters: Voters) -> None:
        promised = [id for id in voters if self.kept.get(id, 0) >= number]
        if voters.keys() != self.chosen.voters.keys() and len(promised) <= len(voters) // 2:
            raise Violation(
                f"the voters {[*voters]} are proposed at instance {instance}, but only {promised} have promised "
                f"{number_text(number)}")

    def _logged(self, replica: int, fields: Fields, checksum: int, members: bytes) -> None:
        view, number, instance = self.views[replica], fields[5], fields[6]
        if fields[0] == ACCEPT:
            if members and instance == self.chosen.mark + 1:
                self._changes_voters(number, instance, voters_of(members))
            self.chosen.accepted(view.replica_id, number, instance, checksum, view.disk_id, members)
            view.reign = number
        else:
            self.chosen.learned(replica, instance, checksum)
        if instance > view.accepted.get(view.reign, 0):
            view.accepted[view.reign] = instance
