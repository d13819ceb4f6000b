"""Reads the log of a program that embeds it. The values and the program's snapshots are checked, but not understood."""

from collections.abc import Callable

from ...codec.frames import group_decode, group_encode, value_header
from ...cores import load_core
from ...spec.formats import OPERATIONS
from ...spec.limits import GROUP_ALIGN
from ..datadir import Meta
from ..groups import group_header
from ..progress import Moment, Progress, embedded_name
from ..reconstruct import replay_config


def is_embedded(meta: Meta) -> bool:
    """Return whether a directory is that of an embedded log. Each release has named such a cell after its id."""
    return meta.cell == embedded_name(meta.cell_id)


class ValueReader:
    """Follows an embedded log for `reconstruct`, as a member does at its start."""

    def __init__(self, meta: Meta) -> None:
        self._meta = meta
        self.member = load_core("cython").LogMember(replay_config(meta))
        self.progress = Progress(self.member.members())
        self.promised = 0
        self.snapshot: Moment | None = None
        self._last_value = 0, 0  # its epoch and instance

    def highest(self) -> int:
        return self.member.highest()

    def delivered(self) -> int:
        return self.member.delivered()

    def begin_log(self, position: int, instance: int, history: int, members: bytes) -> None:
        self.member.begin_log(position, instance, history, members)
        self.progress.begin(instance, history, members)

    def begin_after(self, snapshot: Moment) -> Callable[[], bool]:
        """Take a snapshot before the replay; return the check that the log leads to it, for after."""
        self.snapshot = snapshot
        self._resume()
        return lambda: self.fits_snapshot(snapshot.handle.instance, snapshot.handle.history)

    def fits_snapshot(self, instance: int, history: int) -> bool:
        fits = self.member.fits_snapshot(instance, history)
        self._drain()  # the snapshot may prove that the last values are chosen
        return fits

    def feed_log(self, data: bytes) -> int:
        consumed = self.member.feed_log(data)
        self.promised = max(self.promised, self._last_promise(data, consumed))
        self._drain()
        return consumed

    def _last_promise(self, data: bytes, end: int) -> int:
        # A member does not show its promise, but each group has the highest one so far.
        at, cell_id = 0, self._meta.cell_id
        while at < end and (head := group_header(data, at, cell_id)):
            if at + head.length == end and (group := group_decode(cell_id, head.replica, head.position, data, at)):
                return group.promised
            at += head.length
        return 0

    def commit_all(self, position: int) -> tuple[int, int]:
        """Take all entries of a log that ends at that position as chosen, and return `FoundLog.last_write`."""
        meta = self._meta
        self._last_value = self.progress.epoch, self.delivered()
        self.feed_log(group_encode(meta.cell_id, meta.replica_id, 1, position, GROUP_ALIGN, 0, self.highest(), b""))
        return self._last_value

    def _drain(self) -> None:
        for instance, value in self.member.drain_values():
            header = value_header(value)
            self.progress.add(instance, header, value)
            self._resume()
            if header.kind == OPERATIONS and header.epoch == self.progress.epoch:
                self._last_value = header.epoch, instance

    def _resume(self) -> None:
        if self.snapshot is not None and self.progress.is_at(self.snapshot):
            self.progress.resume(self.snapshot)
