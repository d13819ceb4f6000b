"""`cluster repair` without its I/O: it brings restored, recovered, wiped and overruled cells back into service.

A wiped cell joins as a suspended one before the maps are read, since a ready target waits for its answer. The cells in
service get the addresses of the suspended ones, and each of these forgets all cells that took no part.

Maps from backups lack the cells that joined later. Those go on polling, so a suspended master lists its callers, and
the tool takes them in. If no cell is in service, it waits until each master has listened for two seconds.
"""

from collections.abc import Sequence
from contextlib import suppress
from typing import Protocol

from msgspec.structs import replace

from ...spec.cluster import PHASE_READY
from .calls import Look, Refusal, Repair, Request, View
from .census import COPY_ALONE, START_EMPTY, Failure, Reach, find_all, title
from .plans import Repairs, claims, least_versions, may_repair, repairs, rivals, strangers
from .slots import NOBODY, Slots, count, each, owners, runs, slots_text
from .state import Cell

LEARNING_S = 10.0  # for a cell to hear from the others


class Actions(Protocol):
    """What a repair does with its cells, besides finding them."""

    def call(self, request: Request) -> View:
        """Make a request at its cell's master, with at most one try at each replica. Raises Refusal."""

    def join(self, id: int, model: int) -> None:
        """Give an empty cell the users, functions and settings of that one, and let it join as a suspended cell."""

    def say(self, line: str) -> None:
        """Tell the operator what was done."""

    def wall_ms(self) -> int:
        """Return the Unix time."""


def _counted(number: int, thing: str) -> str:
    return f"{number} {thing}{'s' * (number != 1)}"


def _listed(slots: Slots) -> str:
    return f"{_counted(count(slots), 'slot')} ({slots_text(slots, 4)})"


def _given_up(view: View, plan: Repairs) -> Slots:
    return runs({*each(claims(view))} - {*each(plan.slots[view.cell.id])})


class Repairer:
    """One run of the command. Wherever it is interrupted, another run can follow. Its methods raise Failure."""

    def __init__(self, cells: Reach, actions: Actions, *, accepts_loss: bool, is_dry: bool, patience_s: float) -> None:
        self._cells, self._actions, self._say = cells, actions, actions.say
        self._accepts_loss, self._is_dry, self._patience_s = accepts_loss, is_dry, patience_s

    def run(self) -> bool:
        """Return whether there was something to repair."""
        needed = self._find()
        wiped = [view for id, view in self._cells.views().items() if view.map is None and id in needed]
        self._check_empty(wiped)
        has_acted = self._introduce() | self._end_rivalries()
        if not wiped and not any(view.is_suspended for view in self._joined()):
            return has_acted
        # A hand-over from a wiped cell ends only when that has joined again, and can refuse it.
        views, plan = self._plan(wiped, may_be_busy=bool(wiped) or self._is_dry)
        self._say_newer(views)
        if wiped and not self._is_dry:
            model = max(views, key=lambda view: (view.is_in_service, bool(claims(view))))
            for view in wiped:
                self._actions.join(view.cell.id, model.cell.id)
            views, plan = self._plan(wiped, may_be_busy=False)
        if plan.lost:
            verb = "would" if self._is_dry else "will"
            self._say(f"{_counted(count(plan.lost), 'slot')} {verb} begin again without keys")
        self._carry_out(views, plan)
        return True

    def _joined(self) -> list[View]:
        return [view for view in self._cells.views().values() if view.map]

    def _call(self, request: Look) -> View:
        until = self._cells.now() + self._patience_s
        while True:
            try:
                return self._actions.call(request)
            except Refusal as refusal:
                if not refusal.is_transient or self._cells.now() > until:
                    cell = self._cells.views()[request.cell].cell
                    raise Failure(f"nothing was repaired: {title(cell)}: {refusal.reason}") from None
            self._cells.pause()

    def _look(self, *, fences: bool = False) -> list[View]:
        return [self._call(Look(view.cell.id, fences)) for view in self._joined()]

    # --- who belongs to the cluster
    def _find(self) -> set[int]:
        # If all maps come from backups, a cell that has joined since shows only by its polls.
        needed, views = find_all(self._cells), self._joined()
        if any(view.is_in_service for view in views) or not any(view.awaits_callers for view in views):
            return needed
        until = self._cells.now() + LEARNING_S
        while any(view.awaits_callers for view in self._look()) and self._cells.now() < until:
            self._cells.pause()
        return find_all(self._cells)

    def _check_empty(self, wiped: Sequence[View]) -> None:
        # Nothing says whose keys these are, so they are neither served nor deleted.
        for view in (view for view in wiped if view.keys):
            raise Failure(
                f"nothing was repaired: {title(view.cell)} has {_counted(view.keys, 'key')}, but not the map of the "
                "cluster",
                f"Restore a backup from after it joined. Without one, {START_EMPTY}, and add --accept-loss.")

    def _introduce(self) -> bool:
        # Returns whether a cell in service lacked the address of another one's master.
        views = self._joined()
        outdated = {loser.cell.id for loser, _ in rivals(views)}
        serving = [view.cell for view in views if view.is_in_service and view.cell.id not in outdated]
        lost = [(view, other) for view in views for other in strangers(view, serving)]
        for view, other in lost:
            if not self._is_dry:
                self._call(Look(view.cell.id, cells=(other,)))
            self._say_introduced(view, other)
        return bool(lost)

    def _say_introduced(self, view: View, other: Cell) -> None:
        self._say(f"{title(view.cell)} {'would get' if self._is_dry else 'has'} the new addresses of {title(other)}")

    def _end_rivalries(self) -> bool:
        # Returns whether a dry run has left any. The loser decides by itself: views of two moments may show a move.
        until, told = self._cells.now() + LEARNING_S, set[tuple[int, int]]()
        while pairs := rivals(self._look()):
            loser, winner = (view.cell for view in pairs[0])
            if self._is_dry:
                self._say(f"{title(loser)} would give way to the later claim that {title(winner)} has")
                return True
            if (loser.id, winner.id) not in told:
                told.add((loser.id, winner.id))
                self._call(Look(loser.id, cells=(winner,)))
            elif self._cells.now() > until:
                raise Failure(
                    f"nothing was repaired: {title(loser)} does not give way to the later claim that {title(winner)} "
                    "has", "It must reach that cell's client ports.")
            self._cells.pause()
        return False

    # --- the plan
    def _read(self, may_be_busy: bool) -> list[View]:
        # Returns the views of one moment: two readings agree. The first fences the hand-overs of lost targets.
        until, before = self._cells.now() + self._patience_s, None
        while True:
            views = self._look(fences=before is None)
            reading = [(view.map and view.map.ranges, view.phase, view.is_suspended) for view in views]
            if reading == before and (may_be_busy or may_repair(views)):
                return views
            if before is not None and self._cells.now() > until:
                raise Failure("nothing was repaired: slots are still moving, or keys of other cells are being deleted")
            for view in () if may_be_busy else views:
                self._show_source(view)
            before = reading
            self._cells.pause()

    def _show_source(self, target: View) -> None:
        # Only its source can end a hand-over, wherever that is by now.
        if target.phase == PHASE_READY and target.map and target.map.move:
            known, source = target.map.cell(target.map.move.source), self._cells.views().get(target.map.move.source)
            if known and source and source.cell.members[0].client not in known.addresses:
                self._call(Look(target.cell.id, cells=(replace(source.cell, repair=known.repair),)))

    def _plan(self, wiped: Sequence[View], *, may_be_busy: bool) -> tuple[list[View], Repairs]:
        views = self._read(may_be_busy)
        plan = repairs(views, self._actions.wall_ms())
        if not self._accepts_loss:
            self._check_loss(views, plan, wiped)
        return views, plan

    def _check_loss(self, views: Sequence[View], plan: Repairs, wiped: Sequence[View]) -> None:
        if plan.lost:
            cause = f"{title(wiped[0].cell)} has lost its data" if wiped else "they moved after the backup was taken"
            raise Failure(
                f"no cell has {_listed(plan.lost)}: {cause}. "
                "Restore a backup that has them, or add --accept-loss to go on without their keys")
        for view in views:
            if not view.is_suspended or not view.map or (rival := view.map.rival) is None:
                continue
            if rival.id == view.cell.id:
                raise Failure(
                    f"{title(view.cell)} was replaced by {title(rival)}, which may have later writes",
                    "Start that one and stop this one, or add --accept-loss to go on with the keys of this one.")
            if view.keys and (slots := _given_up(view, plan)):
                raise Failure(
                    f"{title(view.cell)} would delete its keys in {_listed(slots)}, which an earlier repair gave to "
                    "other cells without them",
                    f"Add --accept-loss to agree. To keep them, make it a single cell with {COPY_ALONE}, and `import` "
                    "them from there.")

    def _say_newer(self, views: Sequence[View]) -> None:
        # An operator who has restored all cells of an earlier time may have forgotten one that joined since.
        restored = [view.cell.name for view in views if view.is_suspended and view.map and not view.map.rival]
        for view in (view for view in views if restored and view.is_in_service and claims(view)):
            self._say(
                f"{title(view.cell)} has gone on serving, and keeps {_counted(view.keys, 'key')} in "
                f"{_listed(claims(view))}: these may be newer than the restore of {', '.join(restored)}")

    # --- the change
    def _carry_out(self, views: Sequence[View], plan: Repairs) -> None:
        stamp, epoch = least_versions(views, self._actions.wall_ms())
        cells = tuple(
            replace(view.cell, repair=plan.revision) if view.is_suspended else view.cell for view in views)
        repaired = tuple(cell for cell in cells if cell.id in plan.slots)
        # Those in service come first: they refuse a copy, and from then on they overrule the cell that it replaces.
        for view in (view for view in views if view.is_in_service):
            if not self._is_dry:
                self._call(Look(view.cell.id, True, repaired, plan.revision, least_stamp=stamp, epoch=epoch))
            for cell in repaired:
                if view.map and (known := view.map.cell(cell.id)) and cell.members[0].client not in known.addresses:
                    self._say_introduced(view, cell)
        for view in (view for view in views if view.is_suspended):
            slots = plan.slots[view.cell.id]
            if not self._is_dry:
                self._resume(Repair(view.cell.id, view.stamp, slots, plan.revision, cells, stamp, epoch))
            verb = "would serve" if self._is_dry else "serves"
            self._say(f"{title(view.cell)} {verb} {_counted(count(slots), 'slot')}")
            if gone := _given_up(view, plan):
                self._say(f"other cells have {_listed(gone)} that it had, and their keys count")
        for id in () if self._is_dry else plan.slots:
            self._await_map(id)

    def _resume(self, request: Repair) -> None:
        cause = "has changed meanwhile: run the command again"
        try:
            self._actions.call(request)
        except Refusal as refusal:
            cause = cause if refusal.is_transient else f"refuses: {refusal.reason}"
        if (view := self._call(Look(request.cell))).is_suspended:
            cause = "has a full disk: free space, and run the command again" if view.is_disk_full else cause
            raise Failure(f"{title(view.cell)} {cause}")

    def _await_map(self, id: int) -> None:
        until = self._cells.now() + LEARNING_S
        while (view := self._cells.views()[id]).map and NOBODY in owners(view.map.ranges):
            if self._cells.now() > until:
                reasons = "; ".join(view.silent.values()) or "see its log"
                raise Failure(f"{title(view.cell)} serves, but can't reach the other cells: {reasons}")
            self._cells.pause()
            with suppress(Refusal):
                self._actions.call(Look(id))
