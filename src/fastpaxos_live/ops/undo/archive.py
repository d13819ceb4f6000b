"""The earlier states of a running cell. Its replicas compact at different times, so each may fill another's gap."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

from ...disk.tools.past import Past
from ...peers.lineage import RANDOM_BITS
from ...text import parse_address
from ..errors import CommandFailed
from ..migrate.write.target import Target
from ..readers import check_level
from ..remote.query import Asker, Info, Member, file_sources, find_master
from ..remote.retries import NotYet
from ..words import time_text
from .files import TIMEOUT_S, Unreadable, past_at
from .history import History, Start

__all__ = ["LiveHistory", "Start", "master_of", "past_of"]


class LiveHistory(History):
    """The files of all replicas of a cell.

    Times are wall times, all by the cell's present clock offset. So an age is true even if clocks were set meanwhile.
    """

    def __init__(self, cell: Target) -> None:
        self.name, self.address = str(cell.info["cell"]), cell.given[0]
        self._master = master = cell.at_master(lambda: master_of(cell))
        check_level(master)
        self.cell_id = int(master["cell_id"], 16)
        self.committed = int(master["instance_committed"])  # no later write was acknowledged before the command began
        members = file_sources(master)
        with ThreadPoolExecutor(len(members)) as pool:
            answers = pool.map(lambda member: past_of(member, master, cell), members)
            found = {one.name: past for one, past in zip(members, answers, strict=True)}
        pasts = {name: past for name, past in found.items() if isinstance(past, Past)}
        self._troubles = [f"{name}: {trouble}" for name, trouble in found.items() if name not in pasts]
        self.starts = [Start(name, past, base) for name, past in pasts.items() for base in past.manifest.files.bases]
        if not self.starts:
            raise CommandFailed(f"no replica of cell {self.name} gives its files", "\n".join(self._troubles))
        newest = max((past.manifest for past in pasts.values()), key=lambda one: (one.chosen, one.now_ms))
        self.offset_ms = self._shift_ms = newest.offset_ms
        self.now_ms = newest.now_ms + newest.offset_ms

    def _too_early(self) -> CommandFailed:
        advice = "`[limits] undo_s` and `undo_bytes` say how far back it goes."
        earliest = f"{self.option} '{time_text(self.earliest_ms)}'"
        return CommandFailed(
            f"cell {self.name} does not go back that far: the earliest is {earliest}",
            "\n".join([*self._troubles, advice]))

    def _unreached(self, next_ms: int, troubles: list[str]) -> CommandFailed:
        advice = f": the next one is {self.option} '{time_text(next_ms)}'" if next_ms else ""
        text = f"no replica of cell {self.name} has the files for that moment{advice}"
        return CommandFailed(text, "\n".join(troubles))

    def _passed_over(self, troubles: list[str]) -> None:
        pass  # it is usual for a replica to lag, or to have missed entries


def past_of(member: Member, master: Info, cell: Target, timeout_s: float = TIMEOUT_S) -> Past | str:
    """Return the files of a member if they are of that master's log, or else the reason."""
    try:
        past = past_at(parse_address(member.admin), cell.login, timeout_s)
    except Unreadable as error:
        return str(error)
    meta = past.manifest.meta
    if (meta.cell_id, meta.generation >> RANDOM_BITS) != (int(master["cell_id"], 16), master.get("generation")):
        return f"{member.admin} has the log of another cell, or one from before a recovery or restore"
    return past


def master_of(cell: Target) -> Info:
    """Return the INFO of a cell's master. Raises NotYet."""
    cell.follow_master()
    with closing(Asker()) as asker:
        info = asker.ask(cell.addresses[0])
    if info is None or cell.stranger(cell.addresses[0], info) or not find_master([info]):
        raise NotYet(f"cell {cell.info['cell']} has no master: see `fastpaxos-live status {cell.given[0]}`")
    return info
