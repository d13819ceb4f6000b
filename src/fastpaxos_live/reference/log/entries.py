"""Accepted, learned and applied entries, by instance."""

from typing import TYPE_CHECKING, NamedTuple

from ...codec.frames import value_header
from ...spec.formats import HEADER_BYTES
from ...spec.limits import PLACE_BYTES, SLOTS, SLOTS_BYTES_MAX
from .machines import Message

if TYPE_CHECKING:
    from .paxos import PaxosLog


class Entry(NamedTuple):
    """An accepted (or learned) entry."""

    instance: int
    number: int
    sent: int
    value: bytes
    position: int  # of its frame in the log
    length: int
    needed: bool  # even replicas with full disks must take it


class Place(NamedTuple):
    """The frame of an applied instance in the log."""

    position: int
    length: int
    history: int  # hash over all values up to this one


class Entries:
    """The newest entries in memory, and the positions of applied ones in the log."""

    def __init__(self, log: "PaxosLog") -> None:
        self.log = log
        self.slots: list[Entry | None] = [None] * SLOTS
        self.bytes = 0  # of the values in them
        self.highest = 0  # instance in the log, at any number
        self.applied = 0
        self.begins = 0  # the values up to this instance are only in snapshots
        self.begins_history = 0  # hash over them
        self.index: list[Place] = []  # of each applied instance after that

    def holds(self, instance: int) -> bool:
        """Return whether the entry is in memory."""
        entry = self.slots[instance % SLOTS]
        return entry is not None and entry.instance == instance

    def get(self, instance: int) -> Entry:
        """Return an entry that must be in memory."""
        entry = self.slots[instance % SLOTS]
        assert entry is not None and entry.instance == instance
        return entry

    def accepted_at(self, instance: int) -> int:
        """Return the number at which an entry was accepted there, or 0."""
        entry = self.slots[instance % SLOTS]
        return entry.number if entry is not None and entry.instance == instance else 0

    def store(self, position: int, m: Message, value: bytes) -> None:
        """Store an entry whose frame is, or will be, at `position` in the log."""
        if self.holds(m.instance):
            self.log.disk.replace(self.get(m.instance).position)
        self._put(m.instance, Entry(
            m.instance, m.number, m.sent, value, position, HEADER_BYTES + len(value), bool(m.yes)))
        self.highest = max(self.highest, m.instance)
        self.log.rooms.short = False

    def _put(self, instance: int, entry: Entry | None) -> None:
        before = self.slots[instance % SLOTS]
        self.bytes += (len(entry.value) if entry else 0) - (len(before.value) if before else 0)
        self.slots[instance % SLOTS] = entry

    def memory(self) -> int:
        """Return the bytes of memory for values, and for the places of the others."""
        return self.bytes + self.log.pending.bytes + PLACE_BYTES * len(self.index)

    def place(self, instance: int) -> Place:
        """Return where an applied instance is that the log has."""
        assert self.begins < instance
        return self.index[instance - self.begins - 1]

    def history_at(self, instance: int) -> int:
        """Return the hash over all values up to an applied instance that the log has, or the one before."""
        return self.begins_history if instance == self.begins else self.place(instance).history

    def apply_next(self) -> Entry:
        """Return the next entry, and mark it as applied."""
        self.applied += 1
        entry = self.get(self.applied)
        history = self.log.history.extend(value_header(entry.value).checksum)
        self.index.append(Place(entry.position, entry.length, history))
        return entry

    def forget(self) -> None:
        """Drop old applied values, which the log has as well, from memory.

        The last one always stays, and others up to SLOTS_BYTES_MAX in all.
        """
        total = 0
        for instance in range(self.applied, max(0, self.applied - SLOTS), -1):
            entry = self.slots[instance % SLOTS]
            if entry is not None and entry.instance == instance:
                total += len(entry.value)
                if total > SLOTS_BYTES_MAX and instance < self.applied:
                    self._put(instance, None)

    def in_flight(self) -> tuple[int, int]:
        """Return the number of instances proposed and not known as chosen, and the bytes of their values."""
        first, last = self.log.acceptor.chosen + 1, self.log.reign.proposed
        return max(0, last - first + 1), sum(len(self.get(i).value) for i in range(first, last + 1))
