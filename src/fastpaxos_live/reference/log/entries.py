"""Log entries by instance: the newest ones in a ring of SLOTS, and an index of the applied ones on disk.

Compaction removes the entries that a snapshot covers (PML 5.5). The log on disk then starts at a write group from which
on it has the last record of each later instance.

The index has 16 bytes for each applied instance, so catch-up reads exactly the chosen frame. The compiled core copies a
batch into the write group, and a short one into each link's buffer. It sends one of 32 KiB or more straight from the
ring, and copies it only if its place there is needed first. So no slow follower or disk pins another's memory. A
follower's ring takes over the buffer in which a long entry arrived.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

from ...codec.frames import extend_log_hash
from ...spec.formats import HASH_KNOWN, HEADER_BYTES
from ...spec.limits import SLOTS, SLOTS_BYTES_MAX
from .disk import LogDisk
from .extents import Extents
from .machines import Machines, Message

LOW_HALF = 0xFFFFFFFF  # the part of the log hash that the index keeps and replicas compare


class Entry(NamedTuple):
    """An accepted or learned entry."""

    instance: int
    number: int  # sequence number at which it was accepted
    sent: int  # when it was proposed, by the proposer's clock
    value: bytes
    position: int  # of its frame in the log
    length: int  # of that frame
    needed: bool  # even a replica with a full disk must take it


class Place(NamedTuple):
    """Where the frame of an applied entry is in the log."""

    position: int
    length: int
    hash: int  # the log hash up to this entry


class InFlight(NamedTuple):
    """The entries that a master has proposed and does not know to be chosen."""

    entries: int
    size: int  # of their values


@dataclass(slots=True)
class Entries:
    """The entries of one replica's log."""

    machines: Machines
    disk: LogDisk
    extents: Extents
    slots: list[Entry | None] = field(default_factory=lambda: [None] * SLOTS)  # by instance modulo SLOTS
    size: int = 0  # of the values in them
    highest: int = 0  # instance in the log, at any number
    applied: int = 0  # last instance delivered
    hash: int = 0  # the log hash up to `applied`
    compacted: int = 0  # the entries up to this instance are only in snapshots
    unplaced: int = 0  # the entries up to this instance have no Place: they are compacted, or a witness's older ones
    unplaced_hash: int = 0  # the log hash up to `unplaced`
    index: list[Place] = field(default_factory=list)  # of each applied instance after that
    sought: int = 0  # the instance of the snapshot that a witness loads or copies
    sought_hash: int = 0  # HASH_KNOWN and the log hash up to there, once that is below `unplaced`; 0: unknown

    def find(self, instance: int) -> Entry | None:
        """Return an entry if it is in memory."""
        entry = self.slots[instance % SLOTS]
        return entry if entry is not None and entry.instance == instance else None

    def holds(self, instance: int) -> bool:
        """Return whether an entry is in memory."""
        return self.find(instance) is not None

    def get(self, instance: int) -> Entry:
        """Return an entry that must be in memory."""
        entry = self.slots[instance % SLOTS]
        assert entry is not None and entry.instance == instance
        return entry

    def accepted_at(self, instance: int) -> int:
        """Return the number at which an entry was accepted there, or 0."""
        entry = self.find(instance)
        return entry.number if entry else 0

    def store(self, position: int, m: Message, value: bytes) -> None:
        """Store an entry whose frame is, or will be, at `position` in the log."""
        slot = m.instance % SLOTS
        if before := self.slots[slot]:
            self.size -= len(before.value)
            if before.instance == m.instance:
                self.disk.replace(before.position)
        self.slots[slot] = Entry(m.instance, m.number, m.sent, value, position, HEADER_BYTES + len(value), bool(m.yes))
        self.size += len(value)
        self.highest = max(self.highest, m.instance)
        self.disk.out_of_space = False

    def note_applied(self, entry: Entry, checksum: int) -> None:
        """Add the next entry to the index and the log hash."""
        if self.extents.settings.witness:
            self.extents.add(entry.instance, entry.number, entry.position, entry.length, self.hash)
            self._thin_index()
        self.applied = entry.instance
        self.hash = extend_log_hash(self.hash, checksum)
        self.index.append(Place(entry.position, entry.length, self.hash & LOW_HALF))

    def _thin_index(self) -> None:
        # Drops the older half of a full index. An entry without a place counts as durable.
        last = self.unplaced
        if len(self.index) >= self.extents.settings.places_max:
            while last < self.unplaced + len(self.index) // 2 and self.is_durable(last + 1):
                last += 1
        if self.unplaced <= self.sought < last:
            self.sought_hash = HASH_KNOWN | self.hash_at(self.sought)
        self._drop_places(last)

    def _drop_places(self, last: int) -> None:
        self.unplaced_hash = self.hash_at(last)
        del self.index[: last - self.unplaced]
        self.unplaced = last

    def evict(self) -> None:
        """Drop old applied entries from memory. The last one stays, and others up to SLOTS_BYTES_MAX in all."""
        total = 0
        for instance in range(self.applied, max(0, self.applied - SLOTS), -1):
            if entry := self.find(instance):
                total += len(entry.value)
                if total > SLOTS_BYTES_MAX and instance < self.applied:
                    self.slots[instance % SLOTS] = None
                    self.size -= len(entry.value)

    def in_flight(self) -> InFlight:
        """Return how many entries are in flight, and their size."""
        instances = range(self.machines.acceptor.chosen + 1, self.machines.reign.proposed + 1)
        return InFlight(len(instances), sum(len(self.get(instance).value) for instance in instances))

    def is_indexed(self, instance: int) -> bool:
        """Return whether an instance is applied, and has a place."""
        return self.unplaced < instance <= self.applied

    def place(self, instance: int) -> Place:
        """Return where an indexed instance is."""
        assert self.unplaced < instance
        return self.index[instance - self.unplaced - 1]

    def hash_at(self, instance: int) -> int:
        """Return the log hash up to an indexed instance, or up to the one before all those."""
        return self.unplaced_hash if instance == self.unplaced else self.place(instance).hash

    def leads_to(self, instance: int, hash: int) -> bool:
        """Return whether this is known to have been the log hash when that instance was applied."""
        if instance < self.unplaced:
            is_sought = self.compacted <= instance == self.sought
            return is_sought and self.sought_hash == HASH_KNOWN | hash & LOW_HALF
        return instance <= self.applied and self.hash_at(instance) == hash & LOW_HALF

    def is_durable(self, instance: int) -> bool:
        """See `interfaces.LogInterface.keeps`."""
        if instance <= self.unplaced:
            return True
        place = self.place(instance)
        return place.position + place.length <= self.disk.durable_position

    def needs_from(self, instance: int) -> int:
        """See `interfaces.LogInterface.needs_from`.

        An entry is accepted at most SLOTS above the commit index, so the records of higher instances come after all
        those chosen up to here. While an entry's last record is not durable, the one that it replaces is needed, too:
        this replica may have acknowledged the entry with that one.
        """
        disk = self.disk
        positions = [
            self._position(at)
            for at in range(instance + 1, min(self.highest, instance + SLOTS) + 1)
            if at <= self.applied or self.holds(at)
        ]
        positions += [position for position in (disk.replaced, disk.replacing) if position]
        return disk.start(min([disk.durable_position, *positions]))

    def _position(self, instance: int) -> int:
        # Returns that of the instance's last record, or an earlier one.
        if instance <= self.unplaced:
            return self.extents.of(instance).position if instance > self.compacted else self.disk.first
        return self.place(instance).position if instance <= self.applied else self.get(instance).position

    def compact(self, instance: int, position: int, hash: int) -> None:
        """See `interfaces.LogInterface.forget_log`."""
        self._drop_places(max(instance, self.unplaced))
        self.extents.compact(instance, position, hash)
        self.compacted = instance
        self.disk.compact(position)
