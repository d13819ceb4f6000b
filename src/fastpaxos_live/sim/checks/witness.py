"""The rule on which a witness rests, and what it must know without keys (docs/internals/protocol.md, "Witnesses")."""

from typing import TYPE_CHECKING, Any

from ...disk.names import snapshot_name, snapshots
from ...disk.snapshots import BadSnapshot, check_snapshot
from ...interfaces import Progress
from .invariants import CellCheck, Violation

if TYPE_CHECKING:
    from ..cell.disk import Disk


class _Bytes:
    """A file that is read without the disk's faults."""

    def __init__(self, data: bytes) -> None:
        self._data = data

    def pread(self, size: int, offset: int) -> bytes:
        return self._data[offset : offset + size]

    def close(self) -> None:
        pass


def check_handed_out(check: CellCheck, replica: int, disk: Disk, cell_id: int, compacted: int) -> None:
    """Check that a replica has a whole snapshot of the entries that its log no longer has. Raises Violation."""
    for instance in snapshots(disk):
        try:
            handle = check_snapshot(_Bytes(bytes(disk.files[snapshot_name(instance)].data)), cell_id)
        except BadSnapshot:
            continue
        state = handle.state_sum, handle.epoch
        if instance >= compacted and check.states.get(instance, state) == state:
            return
    raise Violation(f"replica {replica} can't hand out the state after instance {compacted}, where its log begins")


def check_kept(check: CellCheck, id: int, replica: Any, seen: Progress) -> None:
    """Check what all replicas have at an instance, with keys or without. Raises Violation."""
    if replica.is_witness() and (seen.serving or replica.sub_lease_wait()):
        raise Violation(f"replica {id} is a witness, and may answer reads")
    state = seen.epoch, replica.users_revision(), replica.cell_clock().offset_ms
    if seen.applied and (known := check.beside_keys.setdefault(seen.applied, state)) != state:
        raise Violation(
            f"replica {id} has the epoch, the users and the clock's offset {state} at instance {seen.applied}, "
            f"another {known}"
        )
