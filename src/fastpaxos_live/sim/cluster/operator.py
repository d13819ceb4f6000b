"""Operators who join the cells and then move slots at random, also at the same time."""

from functools import partial
from random import Random

from ...host.cluster import calls
from ...host.cluster.calls import Refusal, View
from ...host.cluster.plans import strangers
from ...host.cluster.slots import ALL_SLOTS, Slots, owned, owners, runs
from ...host.runtime import sleep
from ...spec.cluster import PHASE_IDLE
from ..checks.invariants import Violation
from .cells import SLOTS, Cell, Cells, running

_WRONG = ("ERR a part had another effect", "ERR the source has sent an invalid part", "ERR its reply")


class Operator:
    """One of them. Its requests may arrive long after it has given up."""

    def __init__(self, cells: Cells, seed: str) -> None:
        self._cells, self._random = cells, Random(seed)
        self._lease_s = cells.all[0].plan.lease_us / 1e6
        self.error = ""  # of the last move

    async def _ask(self, cell: Cell, request: calls.Request) -> View | None:
        nodes = running(cell.nodes[1:])
        if not (masters := [node for node in nodes if node.serving]):
            await sleep(self._lease_s / 4)
            return None
        address = self._random.choice(masters).place.address.client
        try:
            return await calls.ask(partial(self._cells.send, None), address, "", request, View, 2 * self._lease_s)
        except Refusal as refusal:
            self.error = str(refusal)
            await sleep(self._lease_s / 10)
            return None

    async def _look(self, cell: Cell) -> View:
        while (view := await self._ask(cell, calls.Look(cell.cell_id))) is None:
            pass
        return view

    async def _look_joined(self, cell: Cell) -> View:
        while (view := await self._look(cell)).map is None:  # with wrong clocks, a view may be outdated
            pass
        return view

    async def introduce(self) -> None:
        """Tell each cell of those whose master it can't know, as `cluster repair` does."""
        while True:
            await sleep(8 * self._lease_s)
            views = [await self._look(cell) for cell in self._cells.all]
            for cell, view in zip(self._cells.all, views, strict=True):
                if not cell.faulty and (lost := strangers(view, [one.cell for one in views])):
                    cell.count("introduced")
                    await self._ask(cell, calls.Look(cell.cell_id, cells=lost))

    async def join(self) -> None:
        """Make the first cell a cluster while it serves, and add the others."""
        first, *others = self._cells.all
        while (view := await self._look(first)).map is None:
            await self._ask(first, calls.Create(first.cell_id))
        for cell in others:
            while (await self._look(cell)).map is None:
                await self._ask(cell, calls.Join(cell.cell_id, view.map.cluster, view.map.key, (view.cell,)))
            self._cells.joined.append(cell)

    async def run(self, think_s: float) -> None:
        first = self._cells.all[0]
        while first.now < first.load_until:
            await self._cells.think(self._random, think_s)
            if len(self._cells.joined) > 1:
                await self.move()

    def _choose(self, view: View) -> Slots:
        assert view.map is not None
        ranges, random = view.map.ranges, self._random
        holders = {slot: min(owners(ranges, ((slot, slot),))) for slot in SLOTS.values()}
        if not (foreign := [slot for slot, owner in holders.items() if owner != view.cell.id]):
            return ()
        source = holders[wanted := random.choice(foreign)]
        if random.random() < 0.15:  # so that cells drop out of the maps, and return
            return owned(ranges, source)
        return runs(slot for slot in foreign if slot == wanted or holders[slot] == source and random.random() < 0.5)

    async def move(self) -> bool:
        """Let some cell pull some slots, and return whether it has got them."""
        target = self._random.choice(self._cells.joined)
        slots = self._choose(await self._look_joined(target))
        if not slots or (view := await self._ask(target, calls.Pull(target.cell_id, slots))) is None:
            return False
        while view.phase != PHASE_IDLE:
            await sleep(self._lease_s / 10)
            view = await self._look_joined(target)
        self.error = view.progress.error if view.progress else ""
        if self.error.startswith(_WRONG):
            raise Violation(f"a move of {slots} failed: {self.error}")
        assert view.map is not None
        has_moved = owners(view.map.ranges, slots) == {target.cell_id}
        target.count("move" if has_moved else "move_dropped")
        return has_moved


def unsettled(cells: Cells) -> str | None:
    """Return what is missing until each slot has one owner, whom all cells know."""
    if len(cells.joined) < len(cells.all):
        return "not all cells have joined"
    for id, state in cells.states.items():
        if state.phase != PHASE_IDLE:
            return f"cell {id:x} is still in phase {state.phase}"
        for owner in owners(state.map.ranges, ALL_SLOTS):
            theirs = cells.states.get(owner)
            if theirs is None or owned(theirs.map.ranges, owner) != owned(state.map.ranges, owner):
                return f"cell {id:x} is wrong about the slots of {owner:x}"
    return None
