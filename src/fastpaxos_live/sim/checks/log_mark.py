"""The mark of a log must never cover a byte that a loss of power could take: on a majority, that stops the cell."""

from ...disk.datadir import read_meta
from ...disk.files import LostState
from ...disk.log_mark import read_mark
from ...disk.segments import SEGMENT_HEADER_BYTES, file_number
from ..cell.disk import Disk
from .invariants import Violation


def check_mark(disk: Disk) -> None:
    """Raise Violation unless the log of an undamaged disk is durable up to its mark."""
    with disk.untroubled():
        try:
            meta = read_meta(disk)
        except LostState:
            return
        mark = read_mark(disk, meta)
    for name, file in disk.files.items():
        if (number := file_number(name)) is not None and (byte := file.first_unsynced()) is not None:
            if (position := number * meta.segment_bytes + byte - SEGMENT_HEADER_BYTES) < mark:
                raise Violation(f"{disk.path} has the mark {mark}, but its log is not synced at position {position}")
