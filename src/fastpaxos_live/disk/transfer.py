"""A snapshot on its way from one replica to a peer that needs log entries which were compacted (PML 5.5).

The receiver asks for each part (`Window`), so it sets the speed, and may go on after a broken connection or a
restart. It goes on with any replica that has the same snapshot, which the first part shows. But replicas take theirs at
different instances: so if the first one has it no more, or is silent for long, the receiver mostly has to begin again
with another snapshot. Before that it asks each other replica, also those that were away when the log asked.
"""

from collections import deque
from collections.abc import Collection
from contextlib import suppress
from errno import ENOSPC
from typing import NamedTuple

from ..spec.limits import BATCH_BYTES, SNAPSHOT_PART_BYTES
from .files import ARRIVING, TRANSIENT, Directory, File
from .snapshots import (
    BadSnapshot,
    Handle,
    arriving_instance,
    check_snapshot,
    snapshot_name,
    snapshots,
    whole_bytes,
)

TRIES = 5  # requests to one replica without an answer
PARTS_MAX = 96  # under way; with replies to clients they fit into the source's channel
SYNC_BYTES = BATCH_BYTES  # between two syncs: with fewer, the others' logs could grow many times as fast


class Part(NamedTuple):
    """A part of a snapshot, or a request for one, without data: then `size` is the instance of a damaged snapshot."""

    instance: int  # of the snapshot, 0: there is no snapshot, or the newest is wanted
    offset: int  # bytes before this part
    size: int  # of the snapshot
    data: bytes = b""


PREPARING = Part(0, 1, 0)  # in place of a part: the snapshot is being written


def read_part(
    directory: Directory, wanted: Part, size: int = SNAPSHOT_PART_BYTES, among: Collection[int] | None = None
) -> Part:
    """Return the part that is wanted. If that is not there, or can't be read, return the beginning of another snapshot.

    The newest one that can be read comes first, `among` these if given. A part has at most `size` bytes. Raises
    OSError.
    """
    known = [at for at in snapshots(directory) if at != wanted.size and (among is None or at in among)]
    places = [(instance, 0) for instance in known if instance != wanted.instance]
    if wanted.instance in known:
        places.insert(0, (wanted.instance, wanted.offset))
    failed = None
    for instance, offset in places:
        try:
            return _part(directory, instance, offset, size)
        except OSError as error:
            if error.errno in TRANSIENT:
                raise
            failed = failed or error
    if failed is not None:
        raise failed
    return Part(0, 0, 0)


def _part(directory: Directory, instance: int, offset: int, size: int) -> Part:
    name = snapshot_name(instance)
    file = directory.open(name)
    try:
        return Part(instance, offset, directory.size(name), file.pread(size, offset))
    finally:
        file.close()


class Receiver:
    """A snapshot that comes from another replica. Only `resume`, `take` and `discard` use the disk."""

    def __init__(self, directory: Directory, cell_id: int, others: Collection[int] = ()) -> None:
        """`others` are all other replicas of the cell."""
        self.abandoned = False  # another thread may set this; then `resume` and `take` end soon
        self.source = 0  # the replica that was asked last
        self.is_futile = False  # it is known that it won't answer with the next part
        self.instance = 0  # of the snapshot; 0: the newest one is wanted
        self.offset = 0  # bytes that are here
        self.size = 0  # of the snapshot, 0: unknown
        self._directory = directory
        self._cell_id = cell_id
        self._others = others
        self._peers: list[int] = []  # that have what the log lacks
        self._asked: list[int] = []  # these, and others that may have the rest of the snapshot of which a part is here
        self._lacking: set[int] = set()  # those of them that were silent, or had only other snapshots
        self._senders: set[int] = set()  # those from which the parts came, 0: an earlier process got some
        self._agreed = True  # the source's snapshot begins like the one of which a part is here
        self._damaged: dict[int, int] = {}  # by replica the instance of its snapshot that can't be used
        self._tries = 0  # requests since the last part came
        self._unsynced = 0
        self._file: File | None = None

    def resume(self) -> None:
        """Go on with the snapshot of which the last process got a part, as far as it is whole. Raises OSError."""
        found = sorted(filter(None, map(arriving_instance, self._directory.names())))
        for instance in found[:-1]:
            self._directory.unlink(snapshot_name(instance) + ARRIVING)
        if found:
            self.instance, self._senders, self._agreed = found[-1], {0}, False
            try:
                self._file = self._directory.open(snapshot_name(self.instance) + ARRIVING)
                self.offset = whole_bytes(self._file, self._cell_id, self._go_on)
            finally:
                if not self.offset:
                    self.discard()

    def ask(self, peers: list[int]) -> Part:
        """Return what to ask `source` for.

        From now on that is one of these replicas, which have what the log lacks, or another that may have the rest of
        the snapshot of which a part is here.
        """
        self._peers = peers
        self._asked = sorted({*peers} | ({*self._others} - self._lacking)) if self.offset else peers
        if self.source not in self._asked or self._tries >= TRIES or self.is_futile:
            self._lacking.add(self.source)
            self.source = min((peer for peer in self._asked if peer > self.source), default=self._asked[0])
            self._tries, self._agreed = 0, not self.offset
        self._tries, self.is_futile = self._tries + 1, False
        return Part(self.instance, self.offset if self._agreed else 0, self._damaged.get(self.source, 0))

    def note_unreachable(self) -> None:
        """Note that `source` has no connection. It is waited for only if the parts that are here may be its own."""
        self.is_futile = self._senders.isdisjoint((0, self.source))

    def take(self, peer: int, part: Part) -> Handle | bool:
        """Take a part; return whether it was the next one.

        When it was the last one, check all of the snapshot, and return its handle; `DataDir.install` gives it its name.
        Raises OSError, and BadSnapshot if it can't be used; call `discard` then.
        """
        is_same = part.instance == self.instance
        if peer == self.source and part == PREPARING:  # or after a while the next peer would write one, too
            self._tries = 0
            return False
        if peer != self.source or part.offset != (self.offset if is_same and self._agreed else 0):
            return False  # asked for before, and not any more
        if is_same and not self._agreed:
            is_same = self._agreed = self._begins_like(part)
            if is_same:
                self.size, self._tries = part.size, 0
                self._lacking.discard(peer)
                return True
        if not is_same and self._others_may_have_it():
            return False
        if not part.instance:
            self._tries = TRIES
            raise BadSnapshot("that replica has no snapshot")
        self._tries = 0
        if not is_same:
            self.discard()
            if part.size > self._directory.free():
                raise OSError(ENOSPC, f"Not enough free space for a snapshot of {part.size} bytes")
            self.instance, self.size = part.instance, part.size
            self._file = self._directory.create(snapshot_name(part.instance) + ARRIVING)
        if self._file is None or part.size != self.size or not 0 < len(part.data) <= self.size - self.offset:
            raise BadSnapshot("its parts do not fit together")
        self._lacking.discard(peer)
        self._senders.add(peer)
        self._file.pwrite(part.data, self.offset)
        self.offset += len(part.data)
        self._unsynced += len(part.data)
        if self._unsynced >= SYNC_BYTES or self.offset == self.size:
            self._file.sync()
            self._unsynced = 0
        return self._finish(self._file) if self.offset == self.size else True

    def _begins_like(self, part: Part) -> bool:
        # Is this the first part of the snapshot of which a part is here? Its header has the log hash up to
        # there. The digest at its end does not cover that, and after `recover` another snapshot may have this name.
        assert self._file is not None
        here = self._file.pread(min(len(part.data), self.offset), 0)
        return len(here) > 0 and part.data.startswith(here) and part.size > self.offset

    def _others_may_have_it(self) -> bool:
        # The source has another snapshot. Can another replica go on with the one of which a part is here?
        if not self.offset:
            return False
        self._lacking.add(self.source)
        self.is_futile = self.source not in self._peers or not self._lacking.issuperset(self._asked)
        return self.is_futile

    def _finish(self, file: File) -> Handle:
        try:
            handle = check_snapshot(file, self._cell_id, self._go_on)
            if handle.instance != self.instance:
                raise BadSnapshot(f"it shows instance {handle.instance}")
        except BadSnapshot:
            self._tries = TRIES
            if self._senders == {self.source}:  # otherwise its parts may be sound, and do not fit those of another one
                self._damaged[self.source] = self.instance
            raise
        return handle

    def close(self) -> None:
        """Close the file. A process that goes on without this would keep its space on the disk."""
        file, self._file = self._file, None
        if file is not None:
            with suppress(OSError):
                file.close()

    def _go_on(self) -> None:
        if self.abandoned:
            raise BadSnapshot("it was abandoned")

    def discard(self) -> None:
        """Remove the parts that have come, or leave that to the next `resume`. Then the newest snapshot is wanted."""
        self.close()
        if self.instance:
            with suppress(OSError):
                self._directory.unlink(snapshot_name(self.instance) + ARRIVING)
        self.instance = self.offset = self.size = self._unsynced = 0
        self._lacking, self._senders, self._agreed = set(), set(), True


class Window:
    """The requests of one `Receiver` that wait for their answers.

    With one part for each round trip, a distant replica would need minutes for a gigabyte, and the log would run away
    from it. Too many would queue in front of the replies to its clients, or in its memory. So the window doubles with
    each round trip until parts take twice as long as the quickest one did, and then shrinks, much as in TCP Vegas.
    """

    def __init__(self, part_bytes: int = SNAPSHOT_PART_BYTES) -> None:
        self._part_bytes = part_bytes
        self._asked: deque[tuple[int, float]] = deque()  # offset and time of each request
        self._of = 0, 0  # the source, and the instance of its snapshot
        self._parts = 1.0  # that may be under way
        self._least_s = 0.0  # the quickest answer since only one was under way

    def begin(self, source: int, wanted: Part, now_s: float) -> list[Part]:
        """Give up all requests, and return the only one to send: that for the part which `Receiver.ask` returned."""
        self._asked = deque([(wanted.offset, now_s)])
        self._of, self._parts = (source, wanted.instance), 1.0
        return [wanted]

    def go_on(self, source: int, wanted: Part, size: int, now_s: float) -> list[Part]:
        """Return the requests to send after a part has come; `wanted` is the next one, of `size` bytes in all."""
        if self._of != (source, wanted.instance) or not self._asked:
            return self.begin(source, wanted, now_s)
        offset, asked_s = self._asked.popleft()
        if offset + self._part_bytes != wanted.offset:
            return self.begin(source, wanted, now_s)
        if self._parts < 2 or now_s - asked_s < self._least_s:  # a single part waits for no other one
            self._least_s = now_s - asked_s
        is_quick = now_s - asked_s <= 2 * self._least_s
        self._parts = min(self._parts + 1, PARTS_MAX) if is_quick else max(self._parts - 0.5, 1)
        first = wanted.offset + len(self._asked) * self._part_bytes
        offsets = range(first, min(size, wanted.offset + int(self._parts) * self._part_bytes), self._part_bytes)
        self._asked += [(offset, now_s) for offset in offsets]
        return [wanted._replace(offset=offset) for offset in offsets]
