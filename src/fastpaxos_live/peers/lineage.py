"""Which of two logs with the same cell id gives way to the other.

A log's *lineage* is its founding, which `--new` draws, and its generation, which `recover` and `restore` begin. Both
are a time followed by RANDOM_BITS. Replicas of different lineages never connect, so they never compare logs. The way in
which the later lineage began decides what a replica must see before it gives up its log:

| the later lineage is a | the earlier one gives way          | the later one gives way |
|------------------------|------------------------------------|-------------------------|
| recovery               | to one member that it has dialled  | never                   |
| restore                | to a majority                      | to a majority           |
| founding               | never                              | to a majority           |

A generation also has an *origin*. That of a restore names its backup: of two backups in one generation, each gives way
to a majority. So does each of two restores of one backup, which differ in their epochs. The origin of a recovery is its
time: a log with later writes is its *rival*, and never gives way to it.

docs/internals/roster.md has the reasons.

Majorities are counted by name, among peers that have called or answered in the last 15 s. Learners and strangers don't
count. Nor does an empty disk: it takes the lineage of the first peer that it meets, and would count that peer twice. It
adopts a recovery only from a member that it has dialled, or it would pass the recovery of a copy on to the members that
dial it. An address that a member has left is no proof either: the old machine may still be there. Where a restore parts
the two, a caller counts only after the member of its name has not been connected for 2 s: it may belong to a restored
copy whose file has kept this replica's address.

A restored log has no epoch until a master has begun one in it. Three rules cover that time:

* If a peer's notes say that this disk was rolled back, and one of the two has no epoch, they may be notes of another
  restore's disk. So the replica refuses that peer, and gives way only to a majority. Fresh disks that are a majority
  thus choose their epoch undisturbed, and a single one rebuilds.
* A replica without an epoch treats a peer that its own notes accuse in the same way. One with an epoch only refuses
  that peer until it has one, too: it must not give up writes for disks that were really rolled back.
* A replica that gets its epoch closes the connections of peers that had stated another one.

If a replica that the second restore forgot has no note of a fresh disk, and reaches it first, the two continue the
first restore. No write of the second one exists by then.

Lower ids dial every 0.1 s, and higher ones call back at once. So a recovered replica that its rivals can reach usually
ends within its start-up wait.

A cell that was founded or restored with an outdated file has not heard of its other voters, so no majority of its own
can correct it. So its replica also gives way if the members of the earlier lineage have its name, and a majority of
*their* voters shows that lineage, with the named disks. Fewer would let one forgotten machine end a cell that was begun
anew on purpose. There are three special cases:

* A cell of one asks nobody when it begins, so it gives way to any member of an older founding whose generation does not
  look later. With `bootstrap = "all"` it first waits 3 s for such a call. Writes to the second cell are then only in
  the files set aside.
* If the earlier lineage has its members from a file, as after a restore, the replica can't adopt them. It ends, and
  rebuilds once its own file lists them.
* A restored replica stays if a majority of the members in its own file is missing from the earlier one's, since it
  would only rebuild from these. In any other case the voters that `restore --other-members` left out end the restored
  cell, if a majority of them starts with its data.

The generation of a restore has the time at which its day ends, and a recovery after it is later still. So a generation
may look later than a founding that really came after it, and the age of the foundings decides where it can:

* A restored disk does not give way to a younger founding, unless that has a later generation. The two refuse each other
  until their operator decides, and each serves if it has a majority of its own.
* A younger founding gives way to the majority of an older one's voters, also if that was restored. If it was recovered,
  this holds only while that generation is ahead of the clock, or while the replica is a cell of one that has not begun.
  Otherwise the callers may be a drill with a cell that was abandoned on purpose.

Two restores of one backup on one day have the same generation, origin and disk ids. But each gets an epoch from the
clock chosen, which grows by 2^20 each second, while an election adds one. So logs whose epochs are 2^19 or more apart
are of different restores. A log without an epoch has no write, and fits any other.
"""

from enum import Enum, auto
from typing import NamedTuple

from xxhash import xxh64_intdigest

from ..codec.frames import members_decode, members_founding, value_level
from ..codec.stamps import EPOCHS
from ..spec.formats import FIRST_FOUNDING, FIRST_GENERATION
from ..spec.levels import LEVEL_GENERATIONS

RANDOM_BITS = 16  # of a generation, after its time. In that of a restore they are zero, in that of a recovery never.


class Lineage(NamedTuple):
    """A founding, generation, origin or epoch of 0 is not known yet, and fits any other."""

    generation: int
    founding: int
    level: int  # that the disk needs
    origin: int = 0  # of the generation: the log hash of its backup, or the wall time (ms) of its recovery
    epoch: int = 0  # of a restored log, once a master has begun one there

    def is_like(self, other: Lineage) -> bool:
        """Return whether two replicas may have parts of the same log."""
        fits = _fit(self.generation, other.generation) and _fit(self.founding, other.founding)
        return fits and not self.has_other_backup(other)

    def has_other_backup(self, other: Lineage) -> bool:
        """Return whether the same generation was restored from two backups, or twice."""
        is_same_restore = self.generation == other.generation and is_restored(self.generation)
        return is_same_restore and not (_fit(self.origin, other.origin) and are_of_one_restore(self.epoch, other.epoch))


class Dispute(Enum):
    """How a peer's lineage stands to the own one."""

    RECOVERED = auto()  # it is a later recovery
    ABANDONED = auto()  # the own one is
    RESTORED = auto()  # it is a later restore
    NOT_RESTORED = auto()  # the own one is
    FOUNDED_LATER = auto()
    FOUNDED_EARLIER = auto()
    OTHER_BACKUP = auto()


def _fit(one: int, other: int) -> bool:
    return one == other or not one or not other


def are_of_one_restore(epoch: int, other: int) -> bool:
    """Return whether two epochs may be of one log. An election adds one, and a later restore EPOCHS for each second."""
    return abs(epoch - other) < EPOCHS // 2 or not epoch or not other


def is_restored(generation: int) -> bool:
    """Return whether this generation of a cell began with a backup."""
    return generation > 0 and not generation % (1 << RANDOM_BITS)


def is_recovered(generation: int) -> bool:
    """Return whether this generation of a cell began with `recover`, or with a restore by release 0.1.0."""
    return generation > FIRST_GENERATION and not is_restored(generation)


def restored_disk_id(generation: int, replica: int, backup: int) -> int:
    """Return the id that each machine computes for that replica's disk, from the backup with this log hash."""
    return xxh64_intdigest(b"%d %d" % (generation, replica), backup) or 1


def has_written_since(written_ms: int, recovered: Lineage, has_log: bool) -> bool:
    """Return whether a write at that wall time came after the recovery of a replica's lineage.

    Without an origin, the time of the generation counts, which is never earlier. A replica without a log may have lost
    the origin in a restart, so it proves nothing.
    """
    return written_ms > (recovered.origin or (recovered.generation >> RANDOM_BITS if has_log else 0))


def new_founding(wall_ms: int, random_bits: int) -> int:
    """Return the founding of a cell that begins at that time."""
    return max(1, wall_ms) << RANDOM_BITS | random_bits % (1 << RANDOM_BITS)


def founding_of(members: bytes) -> int:
    """Return the founding of the cell with this members entry; 0 if the log has had no such entry yet."""
    was_chosen = value_level(members) > 1 or any(member.disk_id for member in members_decode(members))
    return members_founding(members) or (FIRST_FOUNDING if was_chosen else 0)


def dispute(own: Lineage, theirs: Lineage) -> Dispute:
    """Return how two lineages that are not alike stand to each other."""
    if own.has_other_backup(theirs):
        return Dispute.OTHER_BACKUP
    has_two_foundings = not _fit(own.founding, theirs.founding)

    def start(lineage: Lineage) -> tuple[int, int]:
        founding = lineage.founding if has_two_foundings else 0
        return max(lineage.generation, founding), founding

    earlier, later = sorted((own, theirs), key=start)
    if has_two_foundings and (later.generation <= later.founding or _fit(own.generation, theirs.generation)):
        return Dispute.FOUNDED_LATER if theirs.founding > own.founding else Dispute.FOUNDED_EARLIER
    # Release 0.1.0 did not mark the generations of its restores.
    if is_restored(later.generation) or later.level < LEVEL_GENERATIONS <= earlier.level:
        return Dispute.RESTORED if later is theirs else Dispute.NOT_RESTORED
    return Dispute.RECOVERED if later is theirs else Dispute.ABANDONED


_ODD_ONE = (
    "disk was restored from a backup without the other one: the disks that a majority of the cell shares will be used; "
    "restore all replicas with the same --generation, or empty the odd directory")
_TWICE = (
    "cell was founded with {new} while an older one had data: empty the directories of the one that is not wanted")

REFUSED = {
    Dispute.RECOVERED: (
        "it was recovered and counts only if this replica finds it at a member's address: stop it if it is a copy; "
        "or else update this replica's configuration or start it on an empty directory with --join"),
    Dispute.ABANDONED: "the cell went on without its disk",
    Dispute.RESTORED: f"its {_ODD_ONE}",
    Dispute.NOT_RESTORED: f"this replica's {_ODD_ONE}",
    Dispute.FOUNDED_LATER: f"its {_TWICE}",
    Dispute.FOUNDED_EARLIER: f"this replica's {_TWICE}",
    Dispute.OTHER_BACKUP: (
        "it was restored from another backup than this replica, or in another attempt: the restore that a majority "
        "has will be used; if there is none, restore one file on all machines"),
}
"""Why a replica that keeps its log refuses the peer. Here and in LOST, {new} stands for `wording.new_flag`."""

_CHOICE = (
    "To keep these writes, move the recovered directory away. To give them up, stop all replicas, and repeat "
    "`recover --yes` there")

RIVALS = {
    Dispute.RECOVERED: f"it was recovered, but this replica has taken writes since. {_CHOICE}",
    Dispute.ABANDONED: f"it has taken writes since this replica's log was recovered. {_CHOICE}",
}
"""Why a replica refuses a rival."""

OUTNUMBERED = {
    Dispute.RECOVERED: f"the cell goes on from a recovered log, but this replica has taken writes since. {_CHOICE}",
    Dispute.ABANDONED: f"this replica's log was recovered, but the cell has taken writes since. {_CHOICE}",
}
"""Why a replica ends among rivals, and keeps its files."""

LOST = {
    Dispute.RECOVERED: "lost state: the cell went on without this disk (see `recover`)",
    Dispute.RESTORED: "lost state: a majority of the cell was restored from a backup, without this disk",
    Dispute.NOT_RESTORED: (
        "lost state: this disk was restored from a backup, and a majority of the cell was not with it"),
    Dispute.FOUNDED_EARLIER: "lost state: {new} has founded this cell a second time, and the first one has its data",
    Dispute.OTHER_BACKUP: (
        "lost state: a majority of the cell was restored from another backup than this disk, or in another attempt"),
}
"""Why a replica gives up its log; in any other dispute it never does."""
