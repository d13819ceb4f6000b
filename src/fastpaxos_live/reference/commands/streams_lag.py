"""How far a consumer group has read. As in Redis this is unknown while a deleted entry may lie ahead of it."""

from typing import NamedTuple

from ...codec.collection import Collection
from ...codec.streams_records import Group, Head, head_of, id_at
from .streams_args import one_more


class Extent(NamedTuple):
    """What the counters of a stream's groups depend on."""

    head: Head
    length: int
    first: int  # the ID of the first entry, or 0

    def position(self, id: int) -> int:
        """Return how many entries were added up to an ID, or -1 if the stream does not tell."""
        head = self.head
        if not head.added or id == head.last or (not self.length and id < head.last):
            return head.added
        if id > self.first or head.max_deleted >= self.first or 0 < id < head.max_deleted:
            return -1
        return head.added - self.length + (id == self.first)

    def is_counted(self, group: Group) -> bool:
        """Return whether the group has a counter, and XDEL has left no gap from its last entry on."""
        return group.read >= 0 and not 0 < self.head.max_deleted >= group.last

    def advance(self, group: Group, id: int) -> None:
        """Move a group to the next entry."""
        if group.last >= self.first and self.is_counted(group):
            group.read = one_more(group.read)
        else:
            group.read = self.position(id)
        group.last = id

    def lag(self, group: Group) -> int | None:
        """Return how many entries a group has yet to deliver, or None."""
        if not self.length or max(group.last, self.head.max_deleted) < self.first:
            return self.length
        read = group.read if self.is_counted(group) else self.position(group.last)
        return None if read < 0 else self.head.added - read


def extent_of(c: Collection) -> Extent:
    """Return that of a stream."""
    return Extent(head_of(c), c.count, id_at(c, 0))
