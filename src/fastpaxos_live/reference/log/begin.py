"""Where the log begins.

Its first part may be gone, since a snapshot has all values up to an instance (PML 5.5). Then the log on the disk begins
with the write group from which on it has the last record of each later instance.
"""

from typing import TYPE_CHECKING

from ...spec.limits import SLOTS
from . import machines as M

if TYPE_CHECKING:
    from .catchup import CatchUp
    from .disk import LogDisk
    from .entries import Entries
    from .events import Events
    from .history import History
    from .members import Members


class HasBeginning:
    """The beginning of a log, for the layer above."""

    me: int
    seed: int
    replicas: int
    machines: M.Machines
    acceptor: M.Acceptor
    entries: "Entries"
    disk: "LogDisk"
    history: "History"
    members: "Members"
    events: "Events"
    catchup: "CatchUp"

    def begin(self, position: int, instance: int, history: int, members: bytes) -> None:
        """See `_api.Face.begin_log`."""
        entries, disk = self.entries, self.disk
        assert not entries.applied and not disk.base
        entries.begins = entries.applied = entries.highest = instance
        entries.begins_history = history & 0xFFFFFFFF
        self.history.state = history
        disk.begins = disk.base = disk.durable_position = disk.vouched = position
        M.acceptor_step(self.machines, M.Message(M.M_RECORD, self.me, 0, mark=instance), [])
        self.members.change(members)

    def begins(self) -> int:
        """Return the instance up to which the log has no values."""
        return self.entries.begins

    def memory(self) -> int:
        """Return the bytes of memory for the newest values, and for the places of all from the beginning on."""
        return self.entries.memory()

    def know_chosen(self, instance: int) -> None:
        """Note that everything up to this instance is chosen, since a snapshot of this replica has it.

        The log may not say so: its last mark may be older than the snapshot.
        """
        entries = self.entries
        if all(map(entries.holds, range(entries.applied + 1, instance + 1))):
            M.acceptor_step(self.machines, M.Message(M.M_RECORD, self.me, 0, mark=instance), [])
            self.events.apply_chosen()

    def keeps(self, instance: int) -> bool:
        """See `_api.Face.keeps`."""
        if instance <= self.entries.begins:
            return True
        position, length, _ = self.entries.place(instance)
        return position + length <= self.disk.durable_position

    def needs_from(self, instance: int) -> int:
        """See `_api.Face.needs_from`.

        An entry is accepted at most SLOTS above the chosen mark. So those further up come after all those chosen here.
        While an entry's last record is on its way to the disk, the one that it replaces is needed, too: this replica
        may have acknowledged the entry with that one.
        """
        entries, disk = self.entries, self.disk
        places = [
            entries.place(at).position if at <= entries.applied else entries.get(at).position
            for at in range(instance + 1, min(entries.highest, instance + SLOTS) + 1)
            if at <= entries.applied or entries.holds(at)
        ]
        places += [place for place in (disk.replaced, disk.replacing) if place]
        return disk.start(min([disk.durable_position, *places]))

    def forget(self, instance: int, position: int) -> None:
        """See `_api.Face.forget_log`."""
        entries = self.entries
        entries.begins_history = entries.history_at(instance)
        del entries.index[: instance - entries.begins]
        entries.begins = instance
        self.disk.forget(position)

    def lacks(self) -> list[int]:
        """See `_api.Face.lacks`."""
        catchup = self.catchup
        all_asked = catchup.fetch_skip + 1 >= catchup.gone_skip + self.replicas
        return sorted(catchup.gone) if all_asked and catchup.gone_first == self.acceptor.chosen + 1 else []

    def named(self) -> bytes:
        """See `_api.Face.members`."""
        return self.members.in_force()

    def beyond(self) -> int:
        """See `_api.Face.beyond`."""
        return self.members.beyond
