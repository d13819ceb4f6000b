"""A recovered directory that starts at another address takes its cell along.

The log has the addresses of the cell that it came from. If that cell lives on, as in a drill, the copy must neither
listen at them nor hand them to the replicas that rebuild from it.

So if its first start is at an address that neither the log nor its last configuration has given it, all members take
the addresses of its file.
"""

from collections.abc import Sequence
from contextlib import closing

from ..disk.datadir import DataDirError, lock, read_meta
from ..disk.files import Directory, LostState
from ..disk.tools.recover import salvage
from ..disk.tools.survey import MakeReplica, survey_all
from ..peers.lineage import is_recovered
from ..peers.seats import Seat
from .roster import configured_before, former_addresses, recall


def relocate(
    directory: Directory, cell_id: int, name: str, configured: Sequence[Seat], make: MakeReplica, boot_id: str
) -> bool:
    """Give the members their configured addresses, if this is the first start after `recover`, and at a new address.

    Return whether it did; the directory is closed in any case. Raises DataDirError, LostState and OSError.
    """
    with closing(directory):
        if not _has_moved(directory, cell_id, name, configured):
            return False
        lock(directory)
        in_use = [log for log in survey_all(directory, make)[0] if not log.prefix]
        for log in in_use[:1]:
            salvage(directory, log, log.meta.generation, boot_id, configured)
        return bool(in_use)


def _has_moved(directory: Directory, cell_id: int, name: str, configured: Sequence[Seat]) -> bool:
    recalled = recall(directory, cell_id, name)
    if recalled is None or (logged := recalled.known.named(name)) is None:
        return False
    try:
        meta = read_meta(directory)
    except (DataDirError, LostState):  # the start deals with these
        return False
    if not (before := configured_before(directory)):
        return False
    # An address that the log has given up, or with which it has run already, only shows that the configuration is old.
    known = {logged.peer, before, *former_addresses(directory)}
    is_first_start = is_recovered(meta.generation) and meta.incarnation > 0 and not meta.lives
    return is_first_start and any(seat.name == name and seat.peer not in known for seat in configured)
