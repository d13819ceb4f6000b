"""What replicas remember of each other's disks (PML 5.1).

A disk that is rolled back, as by a backup or an image of the machine, looks sound: only its peers know that something
is missing. So each replica notes how much every peer's disk had, and in which process run. The runs on a disk are
numbered, and each replica keeps with which instance its own last runs began. If a run began below an instance that an
earlier one had, something is lost. HELLO and meta.json call the runs "lives".

Replicas exchange all this when they connect, before anything else. The one that lost something finds out itself, and
rebuilds. Its peers refuse it until then, as they refuse a second process on a copy of a directory.

They also exchange the lineage of their logs (`lineage.py`); notes count only within one.

Until it has accepted a peer, a blank disk adopts a later generation. A disk with only a promise does not: it would keep
its vote, and a majority of such disks could choose a second log. Two empty disks don't connect before one has a
generation, or its entries would reach a disk outside that. Until a blank disk votes with data, it never counts towards
a majority that makes another disk give up its log.
"""

from collections.abc import Callable, Sequence
from typing import NamedTuple, Protocol

from ..interfaces import Levels
from ..spec.formats import FIRST_GENERATION
from .lineage import LOST, REFUSED, Dispute, Lineage, dispute, is_restored
from .wording import new_flag

_U64_END = 1 << 64
_OPTIONAL = "founding", "origin", "written_ms", "epoch"  # fields of a Past that have no line if they are 0

Lives = tuple[tuple[int, int], ...]
"""Number of a process run, and the last instance on the disk when it began; the newest run comes last."""


class Note(NamedTuple):
    """In that process run, this disk had everything up to this instance."""

    disk_id: int
    run: int
    process: int  # random
    instance: int


class Past(NamedTuple):
    """What a replica says of its disk, and of those of the others, when it connects."""

    generation: int = 0  # of the cell to which the disk belongs, 0: that of the first peer it meets
    lives: Lives = ()
    process: int = 0  # random, of the newest run
    notes: tuple[tuple[int, Note], ...] = ()  # by replica
    level: int = 1  # that a program needs for this disk
    founding: int = 0  # of the cell to which the disk belongs, 0: it does not know yet
    origin: int = 0  # of the generation, 0: unknown
    written_ms: int = 0  # no write in its log has a later wall time
    epoch: int = 0  # as in `Lineage`

    @property
    def lineage(self) -> Lineage:
        return Lineage(self.generation, self.founding, self.level, self.origin, self.epoch)


class Knows(Protocol):
    """The part of `interfaces.LogInterface` that this module needs."""

    def highest(self) -> int: ...
    def incarnation(self) -> int: ...
    def is_back(self) -> bool: ...
    def stored(self) -> Sequence[tuple[int, int]]: ...
    def is_taken(self, peer: int, disk_id: int) -> bool: ...
    def levels(self) -> Levels: ...
    def meet_level(self, peer: int, level_max: int) -> None: ...


class Forgotten(Exception):
    """This replica's disk has lost something that it had; the text is one line that says what."""


def past_lines(past: Past) -> dict[str, str]:
    """Return the lines of a HELLO that state this."""
    if not past.lives:
        return {}
    return {
        "generation": str(past.generation),
        "process": str(past.process),
        "lives": ",".join(f"{run}:{instance}" for run, instance in past.lives),
        "notes": ",".join(":".join(map(str, (replica, *note))) for replica, note in past.notes),
    } | {name: str(value) for name in _OPTIONAL if (value := getattr(past, name))}


def past_of(lines: dict[str, str]) -> Past:
    """Take the disk's state out of the lines of a HELLO; an older version states none. Raises ValueError."""

    def rows(name: str, width: int) -> list[list[int]]:
        found = [[int(word) for word in row.split(":")] for row in lines.pop(name, "").split(",") if row]
        if any(len(row) != width or not all(0 <= number < _U64_END for number in row) for row in found):
            raise ValueError(name)
        return found

    generation, process = int(lines.pop("generation", "0")), int(lines.pop("process", "0"))
    lives = tuple((run, instance) for run, instance in rows("lives", 2))
    notes = tuple((replica, Note(*note)) for replica, *note in rows("notes", 5))
    optional = {name: max((row[0] for row in rows(name, 1)), default=0) for name in _OPTIONAL}
    return Past(generation, lives, process, notes, **optional)


def what_is_lost(note: Note | None, disk_id: int, lives: Lives, process: int, highest: int | None = None) -> str:
    """Return how a disk differs from the one of a note, or "" if it is that one and lacks nothing.

    `highest` is the last instance there now; only the replica itself knows that when it reads the note.
    """
    if note is None or note.disk_id != disk_id or not lives:
        return ""
    newest = lives[-1][0]
    if note.run > newest:
        return f"it was started {note.run} times, and knows of {newest}"
    if note.run == newest and note.process != process:
        return "another process runs, or ran, on a copy of it"
    began = next((instance for run, instance in lives if run > note.run), highest)
    if began is None:
        return ""
    return f"it had instance {note.instance}, and went on from {began}" if began < note.instance else ""


class Notes:
    """The notes of one replica, and the state of its own disk."""

    def __init__(
        self, disk_id: int, past: Past, log: Knows, adopt: Callable[[int], None], *, was_used: bool = False,
        founding: Callable[[], int] = lambda: 0, written_ms: Callable[[], int] = lambda: 0,
        keep_origin: Callable[[int], None] = lambda origin: None, epoch: Callable[[], int] = lambda: 0,
    ) -> None:
        """Begin the last process run of `past`, with the notes of earlier ones. `adopt` makes a generation durable.

        `was_used`: an earlier run wrote to the log, if only a promise. `founding` returns that of the cell, or 0, and
        `written_ms` and `epoch` those fields of `Past`. `keep_origin` records that of the generation.
        """
        self.disk_id = disk_id
        self._generation = past.generation
        self._origin = past.origin
        self._keep_origin = keep_origin
        self._written_ms = written_ms
        self._epoch = epoch
        self._lives = past.lives
        self._process = past.process
        self._known = dict(past.notes)
        self._founding = founding
        self._first_founding = 0  # of the first peer that stated one; it counts until the log or the roster has one
        self._generations: dict[int, int] = {}  # for `check_majority`
        self._has_met = was_used  # it has accepted a peer: in this process, or in an earlier one that left a record
        self.log = log
        self._adopt = adopt

    def known(self) -> dict[int, Note]:
        """Return the notes by replica, as of now."""
        for replica, (disk_id, instance) in enumerate(self.log.stored()):
            note = self._known.get(replica)
            if note is not None and note.disk_id == disk_id and instance > note.instance:
                self._known[replica] = note._replace(instance=instance)
        return self._known.copy()

    def past(self) -> Past:
        """Return what this replica says when it connects."""
        known = tuple(sorted(self.known().items()))
        generation, founding, level, origin, epoch = self._lineage()
        return Past(generation, self._lives, self._process, known, level, founding, origin, self._written_ms(), epoch)

    def _lineage(self) -> Lineage:
        founding = self._founding() or self._first_founding
        return Lineage(self._generation, founding, self.log.levels().needed, self._origin, self._epoch())

    def begun(self) -> bool:
        """Return whether this replica has accepted anything.

        Then a majority has promised something, and their logs are not empty.
        """
        return self.log.highest() > 0

    def votes(self) -> bool:
        """Return whether this replica votes by now, also if its disk was new at the start."""
        return self.log.is_back()

    def dispute(self, past: Past) -> Dispute | None:
        """Return how a peer's lineage stands to this disk's; None if it is the same, or this disk may adopt it."""
        own = self._lineage()
        if self.may_adopt(past):
            own = own._replace(generation=0)
        return None if own.is_like(past.lineage) else dispute(own, past.lineage)

    def may_be_other_restore(self, own: int, replica: int, disk_id: int, past: Past) -> bool:
        """Return whether a disk that seems rolled back may be of another restore, which gives out the same disk ids.

        Until both have an epoch, nothing tells the two apart. A log with an epoch may have writes, so its own notes are
        no reason to give it up.
        """
        epoch = self._epoch()
        if not is_restored(self._generation) or past.generation != self._generation or epoch and past.epoch:
            return False
        accuses = what_is_lost(self.known().get(replica), disk_id, past.lives, past.process)
        return bool(self._lost_by(own, past) or accuses and not epoch)

    def _lost_by(self, own: int, past: Past) -> str:
        return what_is_lost(dict(past.notes).get(own), self.disk_id, self._lives, self._process, self.log.highest())

    def check_majority(self, replica: int, votes: bool, past: Past, replicas: int) -> None:
        """Note the generation of a voter. Raises Forgotten if a restore parts the two, and a majority has that one.

        This is for a caller without a roster, which knows that all its `replicas` are voters.
        """
        self._generations[replica] = past.generation if votes else 0
        has_majority = [*self._generations.values()].count(past.generation) > replicas // 2
        if has_majority and (kind := self.dispute(past)) in (Dispute.RESTORED, Dispute.NOT_RESTORED):
            raise Forgotten(LOST[kind].format(new=new_flag()))

    def may_adopt(self, past: Past) -> bool:
        """Return whether this disk would take a peer's later generation, since it has nothing to give up.

        Only the first peer decides: the entries of one that is connected already would arrive in the wrong generation.
        And a disk with a promise is not blank: it would keep its vote, which belongs to the abandoned generation.
        """
        is_blank = self._generation == FIRST_GENERATION and not (self.begun() or self._has_met)
        return self._generation < past.generation and (is_blank or not self._generation)

    def join_if_blank(self, past: Past) -> None:
        """Adopt a peer's generation if this disk may."""
        if self.may_adopt(past):
            self._enter(past.generation)
            self._take_origin(past)

    def _take_origin(self, past: Past) -> None:
        # A log whose origin is unknown may be of another backup than the peer's.
        if past.origin and past.generation == self._generation and not self._origin and not self.begun():
            self._keep_origin(past.origin)
            self._origin = past.origin

    def _enter(self, generation: int) -> None:
        self._adopt(generation)
        self._generation, self._origin = generation, 0
        self._known.clear()

    def check_own(self, own: int, past: Past) -> None:
        """Compare what a peer says of the cell, and of this replica's disk, with the disk. Raises Forgotten."""
        if self.dispute(past) is Dispute.RECOVERED:
            raise Forgotten(LOST[Dispute.RECOVERED])
        if self._generation != past.generation:
            return
        if lost := self._lost_by(own, past):
            raise Forgotten(f"lost state: the others know more of this disk: {lost}")

    def problem(self, replica: int, disk_id: int, past: Past) -> str:
        """Return why a process with this disk can't be that replica, or ""."""
        if (kind := self.dispute(past)) not in (None, Dispute.RECOVERED):
            return REFUSED[kind].format(new=new_flag())
        note = self.known().get(replica) if past.generation == self._generation else None
        if lost := what_is_lost(note, disk_id, past.lives, past.process):
            return f"its disk was rolled back or copied: {lost}"
        if self.log.is_taken(replica, disk_id):
            return "it is connected already, with another disk: two processes run under this name"
        return ""

    def meet(self, replica: int, disk_id: int, past: Past) -> None:
        """Begin a note about the disk with which a peer has connected."""
        self._has_met = True
        if not past.lives:
            return
        if past.generation > self._generation:
            self._enter(past.generation)
        self._take_origin(past)
        self._first_founding = self._first_founding or past.founding
        run = past.lives[-1][0]
        note = self.known().get(replica)
        instance = note.instance if note is not None and note.disk_id == disk_id else 0
        self._known[replica] = Note(disk_id, run, past.process, instance)
