"""The cells that get a copy: a single one, or all of a cluster.

Each has a position of its own, which says what it has of its own slots. They get a step one after the other, so after a
break some are ahead. The stream then goes on at the least position, and each cell skips the commands before its own.

The resumed steps may end elsewhere than before, so each command carries its offset. Whether the source still has the
writes is tested for each cell's position. If one is void, all cells are loaded again.

A key that moved would come from a cell with another position, or pass through one whose time runs. So a position also
has a digest of all cells' slots with their revisions, and one with another digest is not resumed. A cell refuses a step
with a key that it has given away. The tool also looks at the slots every five seconds, and at the end of the cutover.
The positions are removed one by one. Once one is gone, the source's fence stays, since that cell expires keys again.
"""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from typing import Any

from xxhash import xxh3_64_hexdigest

from ....codec.slots import key_slot
from ....host.cluster.calls import Look, Refusal
from ....spec.cluster import PHASE_LOADING
from ...cluster.layout import is_in_cluster, layout_of
from ...errors import CommandFailed
from ..write.spread import spread_of
from ..write.target import Target
from .cell import TAKEN, Destination, Position
from .routing import divided
from .source import Mark
from .steps import Step

ABANDON = "`fastpaxos-live import --abandon CELL`"
MOVED = "slots have moved between the cells, so the copy must begin anew"
SEPARATOR = "/"  # in the layout of a stored position, before the digest of the cells' slots


def _offset(mark: Mark) -> int:
    return mark.offset


class Destinations:
    """Each method continues through a failover, and raises CommandFailed."""

    def __init__(self, named: Target, *, cuts_over: bool = False) -> None:
        self._spread = spread = spread_of(named)
        for remote in spread.remotes if spread else ():
            if remote.view.phase == PHASE_LOADING:
                raise CommandFailed(f"slots are moving to {remote}: run the command again when that has ended")
        self.all = [Destination(target, cuts_over=cuts_over) for target in (spread.targets if spread else [named])]
        self.longest = min(cell.longest for cell in self.all)
        self._digest = xxh3_64_hexdigest(repr(sorted(spread.layout.items())).encode()) if spread else ""
        self.positions: list[Position | None] = [None] * len(self.all)  # as the cells have them
        self.has_moved = False  # a position was set while the cells had other slots

    def close(self) -> None:
        """Close the connections that look at the slots."""
        for remote in self._spread.remotes if self._spread else ():
            remote.close()

    def look(self) -> None:
        """Read the positions."""
        self._note([cell.position() for cell in self.all])

    def claim(self) -> None:
        """Do the same, and let no request of an earlier process move them any more."""
        self._note([cell.claim() for cell in self.all])

    def release(self) -> bool:
        """Leave the copy to a follower, and return whether it was still ours in all cells. Raises RedisError."""
        return sum(cell.release() for cell in self.all) == len(self.all)

    def _note(self, stored: list[Position | None]) -> None:
        self.positions = [one and one._replace(layout=one.layout.partition(SEPARATOR)[0]) for one in stored]
        self.has_moved = any(one and one.layout.partition(SEPARATOR)[2] != self._digest for one in stored)

    def least(self) -> Position | None:
        """Return the position that all cells have reached. It is void if that of any cell is, and None likewise."""
        found = [one for one in self.positions if one is not None]
        if len(found) < len(self.all):
            return None
        if len({(one.layout, len(one.marks)) for one in found}) > 1:
            return found[0]._replace(marks=[])
        by_stream = zip(*(one.marks for one in found), strict=True)
        return found[0]._replace(marks=[min(marks, key=_offset) for marks in by_stream])

    def by_cell(self, keys: Iterable[bytes]) -> Iterator[tuple[Destination, list[bytes]]]:
        """Yield the cells that have some of these keys, each with its own."""
        groups: dict[int, list[bytes]] = {}
        for key in keys:
            groups.setdefault(self._spread.owners[key_slot(key)] if self._spread else 0, []).append(key)
        return ((self.all[number], some) for number, some in groups.items())

    def check_layout(self) -> None:
        """Fail if slots have moved since the beginning."""
        if self._spread is None:
            info: Any = self.all[0].ask("INFO", "cluster")
            if is_in_cluster(info):
                raise CommandFailed("the cell has joined a cluster, so the copy must begin anew")
            return
        for remote in self._spread.remotes:
            remote.look()
        if layout_of(self._spread.remotes) != self._spread.layout:
            raise CommandFailed(MOVED)

    @contextmanager
    def _naming(self, number: int) -> Iterator[None]:
        try:
            yield
        except CommandFailed as error:
            if self._spread is None or str(error) == TAKEN:
                raise
            remote = self._spread.remotes[number]
            with suppress(Refusal):  # one attempt: the cell may be down
                remote.call(Look(remote.id))
            if layout_of(self._spread.remotes) != self._spread.layout:
                raise CommandFailed(MOVED) from None
            error.args = (f"{remote}: {error}",)
            raise

    def apply(self, step: Step, position: Position) -> None:
        """Give each cell its commands of a step that is from no stream, and that position."""
        for number, part in enumerate(self._parts(step, [0] * len(self.all))):
            if part.commands or not step.commands or self.positions[number] != position:
                self._apply(number, part, position)
        self.has_moved = False

    def advance(self, step: Step, position: Position, stream: int) -> None:
        """Bring each cell at least to the position behind a step of that stream. Raises Refused, too."""
        held = [one.marks for one in self.positions if one is not None]
        begin = position.marks[stream].offset - step.size
        applied = [marks[stream].offset - begin for marks in held]
        assert len(held) == len(self.all) and min(applied) >= 0, "no cell is behind the stream"
        for number, part in enumerate(self._parts(step, applied)):
            if applied[number] < step.size:
                marks = [max(new, old, key=_offset) for new, old in zip(position.marks, held[number], strict=True)]
                self._apply(number, part, position._replace(marks=marks))

    def _parts(self, step: Step, applied: list[int]) -> list[Step]:
        return [step] if self._spread is None else divided(step, self._spread.owners, applied)

    def _apply(self, number: int, part: Step, position: Position) -> None:
        layout = position.layout + (SEPARATOR + self._digest) * bool(self._digest)
        with self._naming(number):
            self.all[number].apply(part, position._replace(layout=layout))
        self.positions[number] = position

    def end(self) -> None:
        """Remove the positions. After a failure it may be called again."""
        for number, cell in enumerate(self.all):
            if self.positions[number] is not None:
                with self._naming(number):
                    cell.apply(Step(), None)
                self.positions[number] = None

    @property
    def is_partly_ended(self) -> bool:
        """Whether only some cells have a position."""
        return None in self.positions and any(self.positions)
