"""Replays the undo files and the log in use (../undo.py), also while their replica goes on writing.

A member of the log reads the files, and finds the chosen entries. A replica gets only those, so it can stop after any
one of them. All times here are log times.
"""

from collections.abc import Callable, Iterator
from contextlib import closing
from typing import NamedTuple

from ..._api import ChosenEntry, Config, LogMember, Replica
from ...codec.frames import frame_encode, group_encode, value_header
from ...spec.formats import LEARN
from ...spec.limits import GROUP_ALIGN
from ..files import Readable
from ..groups import CHUNK_BYTES, Progress, group_header
from ..reconstruct import replay_config
from ..segments import pieces
from ..snapshots import BadSnapshot, _handle, load_file
from ..undo import Base, Manifest


class Past(NamedTuple):
    """The files of one replica, wherever they are, and the core that replays them."""

    manifest: Manifest
    open: Callable[[str], Readable]  # raises FileNotFoundError, as a read may, for a file that has gone
    make: Callable[[Config], Replica]
    make_member: Callable[[Config], LogMember]


class Gap(Exception):
    """The files lead no further: the replica has missed entries, or a file is damaged or gone."""


class Replay:
    """A state that moves forward from a base. Its methods raise Gap, and the errors of reading."""

    def __init__(self, past: Past, base: Base, progress: Progress = lambda done, total: None) -> None:
        self._past, self._base, self._progress = past, base, progress
        self._meta = meta = past.manifest.meta
        self.replica, self._member = past.make(replay_config(meta)), past.make_member(replay_config(meta))
        self.instance, self.time_ms = base.instance, base.time_ms  # of the last entry applied
        self._fed = 0  # the position in the log that is made up for the replica
        self._total = base.size + past.manifest.end - base.position
        if base.instance:
            self._load()

    def _load(self) -> None:
        base, cell_id = self._base, self._meta.cell_id
        try:
            with closing(self._past.open(base.name)) as file:
                handle = _handle(file, cell_id)
                self._member.begin_log(base.position, handle.instance, handle.history, handle.members)
                self.replica.begin_log(0, handle.instance, handle.history, handle.members)
                load_file(
                    self.replica, file, cell_id, lambda: self._progress(self.replica.memory()["stored"], self._total))
        except (BadSnapshot, FileNotFoundError) as error:
            raise Gap(f"the snapshot of instance {base.instance} is damaged or gone: {error}") from None

    def _read(self, position: int, size: int) -> bytes:
        parts = []
        for piece in pieces(position, size, self._meta.segment_bytes):
            try:
                with closing(self._past.open(self._past.manifest.files.logs[piece.number])) as file:
                    parts.append(file.pread(piece.size, piece.offset))
            except (KeyError, FileNotFoundError):
                break
        return b"".join(parts)

    def chosen(self) -> Iterator[ChosenEntry]:
        """Yield the entries after the base. This works once."""
        manifest, position, size = self._past.manifest, self._base.position, CHUNK_BYTES
        while position < manifest.end:
            data = self._read(position, min(size, manifest.end - position))
            if consumed := self._member.feed_log(data):
                position, size = position + consumed, CHUNK_BYTES
                self._progress(self._total - (manifest.end - position), self._total)
                yield from self._member.drain_values()
            elif (group := group_header(data, 0, self._meta.cell_id)) is not None and group.length > size:
                size = group.length
            else:
                raise Gap(f"the log has a gap after instance {self._member.delivered()}")
        self._member.fits_snapshot(manifest.chosen, 0)  # commits up to there
        yield from self._member.drain_values()
        if self._member.delivered() < manifest.chosen:
            raise Gap(f"the log has a gap after instance {self._member.delivered()}")

    def apply(self, entry: ChosenEntry) -> None:
        """Apply the next of the chosen entries."""
        cell_id, replica_id = self._meta.cell_id, self._meta.replica_id
        frame = frame_encode(cell_id, LEARN, replica_id, 1, 0, entry.instance, payload=entry.value)
        group = group_encode(cell_id, replica_id, 1, self._fed, GROUP_ALIGN, 0, entry.instance, frame)
        if self.replica.feed_log(group) != len(group):
            raise Gap(f"this program can't apply the entry of instance {entry.instance}")
        self._fed += len(group)
        self.instance, self.time_ms = entry.instance, max(self.time_ms, value_header(entry.value).time_ms)

    def advance(self, is_wanted: Callable[[int, int], bool]) -> bool:
        """Apply entries while their instance and time are wanted; return False if the log ends before that."""
        if not is_wanted(self.instance + 1, self.time_ms):
            return True
        for entry in self.chosen():
            if not is_wanted(entry.instance, value_header(entry.value).time_ms):
                return True
            self.apply(entry)
            if not is_wanted(self.instance + 1, self.time_ms):  # a gap may follow
                return True
        return False
