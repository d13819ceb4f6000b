"""A clumsy operator of a cluster, who restores old backups, forgets cells, runs copies, and interrupts repairs.

It also wipes cells, boots retired machines, and restores during a hand-over and on new machines. The repairs are those
of production, on up to four cells of one replica. The operator names few cells, and adds `--accept-loss` only when
asked to.

* No slot is served twice, except for a moment by a cell that was down during a repair.
* After each act, each slot has one owner, and all cells send clients to its address.
* A key keeps its last value unless the operator has replaced its cell's data, or has agreed to its loss.
* The version of a key never goes back while a cell with slots survives.
"""

from collections.abc import Callable, Collection, Sequence
from contextlib import closing, suppress
from itertools import count, pairwise

from ...codec.slots import key_slot
from ...disk.names import snapshot_name, snapshots
from ...disk.tools.recover import recover_cell
from ...disk.tools.restore import Restore
from ...disk.tools.survey import survey_all
from ...host.cluster import calls, slots
from ...host.cluster.calls import Refusal
from ...host.cluster.census import Failure
from ...host.cluster.repair import Repairer
from ...spec.cluster import PHASE_IDLE, PHASE_READY, SLOTS_OF_CLUSTER
from ..cell.disk import Disk, SimFile
from ..cell.site import DELAY_US, LEASE_US, SEGMENT_BYTES
from ..cell.world import World
from ..checks.invariants import Violation
from .machines import Interrupted, Machine, Machines, Tool

KEYS = {key: key_slot(key) for key in (b"k%d" % number for number in range(8))}
CELLS_MAX = 4
OUTAGE_US = 3_000_000  # before a restore: versions rely on the seconds that have passed

Backup = dict[int, SimFile]
"""The file of each cell that had slots."""


def _keys_in(some: slots.Slots) -> list[bytes]:
    return [key for key, slot in KEYS.items() if any(first <= slot <= last for first, last in some)]


class ClumsyOperator:
    """One cluster, and all that its operator has left lying around. Every method raises Violation."""

    def __init__(self, world: World) -> None:
        self._world, self._machines = world, Machines(world, self._watch)
        self._random = self._machines.site.random
        self._cells: dict[int, Machine] = {}  # by id
        self._forgotten: list[Machine] = []  # that were down during the last repair
        self._retired: list[Machine] = []  # replaced and switched off, and still with their disks
        self._backups: list[Backup] = []
        self._values: dict[bytes, bytes] = {}  # of the keys that must not be lost
        self._versions = dict.fromkeys(KEYS, 0)
        self._numbers = count(1)

    def run(self, acts: int) -> None:
        """Begin a cluster, and do that many things to it."""
        first = self._cells[1] = Machine(self._machines, 1)
        self._start([first])
        self._machines.call(first.address, calls.Create(1))
        self._grow()
        self._check()
        for number, act in enumerate(self._draw(acts), 1):
            name = act.__name__.lstrip("_")
            self._world.count(f"repair_{name}")
            self._world.note_fault("repairs", f"{number}: {name}")
            try:
                self._back_up()
                self._check()
                act()
                self._check()
            except (Violation, Failure) as error:
                raise Violation(f"the operator's act {number}, {name}: {error.args[0]}") from None

    def _acts(self) -> list[Callable[[], None]]:
        return [
            self._restore_before_growth, self._grow, self._move, self._restore_some, self._lose_cell, self._recover,
            self._drill, self._drill_all, self._boot_retired]

    def _draw(self, acts: int) -> list[Callable[[], None]]:
        weights = {self._restore_before_growth: 3, self._restore_some: 2, self._lose_cell: 2}
        return self._random.choices(self._acts(), [weights.get(act, 1) for act in self._acts()], k=acts)

    # --- checks
    def _watch(self) -> None:
        served = sorted(run for one in self._cells.values() if one not in self._forgotten for run in one.served)
        for before, after in pairwise(served):
            if after[0] <= before[1]:
                raise Violation(f"two cells serve slot {after[0]}")

    def _problem(self, cells: Collection[Machine]) -> str | None:
        for one in cells:
            if (state := one.state) is None or state.is_suspended or state.phase != PHASE_IDLE:
                return f"{one} is not in service, or is busy"
            for other in (other for other in cells if other is not one and other.served):
                known = state.map.cell(other.id)
                if slots.owned(state.map.ranges, other.id) != other.served:
                    return f"{one} is wrong about the slots of {other}"
                if known is None or known.addresses != {other.address}:
                    return f"{one} sends the clients of {other} elsewhere"
        total = sum(slots.count(one.served) for one in cells)
        return None if total == SLOTS_OF_CLUSTER else f"the cells serve {total} slots"

    def _check(self) -> None:
        self._machines.wait(lambda: self._problem(self._cells.values()))
        for owner, key in [(one, key) for one in self._cells.values() for key in _keys_in(one.served)]:
            value = b"%d" % next(self._numbers)
            found, version = owner.execute(b"GETSET", key, value), owner.execute(b"FPL.VERSION", key)
            if found != self._values.get(key, found):
                raise Violation(f"{owner} has {found!r} for {key!r}, not {self._values[key]!r}")
            if not isinstance(version, int) or version <= self._versions[key]:
                raise Violation(f"the version of {key!r} went back from {self._versions[key]} to {version}")
            self._values[key], self._versions[key] = value, version

    def _give_up(self, some: slots.Slots) -> None:
        for key in _keys_in(some):
            self._values.pop(key, None)

    # --- the operator's tools
    def _owners(self) -> list[Machine]:
        return [one for one in self._cells.values() if one.served]

    def _some(self, machines: Sequence[Machine]) -> list[Machine]:
        return self._random.sample(machines, self._random.randint(1, len(machines)))

    def _start(self, machines: Sequence[Machine]) -> None:
        for one in machines:
            one.start()
        self._machines.wait(lambda: [
            f"{one} is not ready" for one in machines if not one.is_serving or one.replica.levels().current == 1])

    def _back_up(self) -> None:
        instances = {one: one.replica.delivered() for one in self._owners()}
        for one in instances:
            one.saving.ask()
        self._machines.wait(lambda: [
            f"{one} has no backup" for one, at in instances.items() if max(snapshots(one.disk), default=0) < at])
        self._backups.append({one.id: SimFile(Disk("backups")) for one in instances})
        for one in instances:
            self._backups[-1][one.id].damage(one.disk.files[snapshot_name(snapshots(one.disk)[0])].data)

    def _restored(self, machine: Machine, backup: Backup) -> Machine:
        job = Restore(backup[machine.id], machine.wall_ms() / 1000, discard_newer=True)
        with closing(machine.disk) as disk:
            disk.enter(make=True)
            job.examine(disk, machine.identity, machine.site.new_replica)
            job.decide(whole_cell=True)
            job.write(disk, machine.identity, [1], "always", SEGMENT_BYTES)
        return machine

    def _pull(self, target: Machine) -> slots.Slots:
        # Begins a move, and returns its slots. No cell gives away its last ones.
        source = self._random.choice([one for one in self._owners() if one is not target] or [target])
        first, last = max(source.served, key=lambda run: run[1] - run[0])
        wanted = ((first, (first + last) // 2),) * (first < last)
        with suppress(Refusal):
            self._machines.call(target.address, calls.Pull(target.id, wanted))
        return wanted

    def _lose(self, lost: Sequence[Machine], *, may_move: bool = True) -> list[Machine]:
        # Returns the machines on which these cells go on: the same ones, or new ones.
        if may_move and self._random.random() < 0.4:
            self._give_up(self._pull(target := self._random.choice([*self._cells.values()])))
            self._machines.wait(lambda: target.state and target.state.phase not in (PHASE_IDLE, PHASE_READY), DELAY_US)
            self._machines.advance(self._random.randrange(4 * DELAY_US))
        for one in lost:
            self._give_up(one.served)
            one.stop()
            if may_move and self._random.random() < 0.5:
                self._retired.append(one)
                self._cells[one.id] = Machine(self._machines, one.id)
        self._machines.advance(OUTAGE_US)
        return [self._cells[one.id] for one in lost]

    def _run(self, given: Sequence[Machine], *, accepts_loss: bool, changes: int = -1) -> None:
        tool = Tool(self._machines, given, changes)
        with suppress(Interrupted):
            Repairer(tool, tool, accepts_loss=accepts_loss, is_dry=False, patience_s=3).run()

    def _repair(self, given: Sequence[Machine]) -> bool:
        # Returns whether the tool has asked for --accept-loss.
        accepts_loss = False
        for changes in self._random.randint(1, 5), -1:
            try:
                self._run(given, accepts_loss=accepts_loss, changes=changes)
            except Failure as failure:
                if "--accept-loss" not in " ".join(failure.args):
                    raise
                self._run(given, accepts_loss=(accepts_loss := True), changes=changes)
        return accepts_loss

    def _restart_some(self) -> None:
        # A new master takes the first word that it hears.
        for one in (some := self._some([*self._cells.values()])):
            one.stop()
        self._start(some)
        self._machines.advance(6 * LEASE_US)

    # --- acts
    def _move(self) -> None:
        self._pull(self._random.choice([*self._cells.values()]))

    def _grow(self) -> None:
        if len(self._cells) == CELLS_MAX:
            return self._move()
        self._start([new := Machine(self._machines, len(self._cells) + 1)])
        Tool(self._machines, [*self._cells.values(), new]).join(new.id, 1, is_suspended=False)
        self._cells[new.id] = new
        self._check()
        self._pull(new)

    def _restore_some(self) -> None:
        # Each from a backup of its own.
        lost = self._lose(self._some(self._owners()))
        self._start([
            self._restored(one, self._random.choice([each for each in self._backups if one.id in each]))
            for one in lost])
        self._repair([*self._cells.values()])

    def _restore_before_growth(self) -> None:
        # The operator thinks only of the cells in the backup. The others run, or are down until after the repair.
        self._grow()
        self._check()
        backup = self._random.choice(self._backups)
        newer = [one for one in self._cells.values() if one.id not in backup]
        self._forgotten = newer if self._random.random() < 0.5 else []
        theirs = [one.served for one in self._forgotten]
        for one in self._forgotten:
            one.stop()
        lost = self._lose([self._cells[id] for id in backup], may_move=False)
        self._start([self._restored(one, backup) for one in lost])
        self._repair(lost)
        if self._forgotten:
            self._start(newer)
            self._machines.wait(lambda: [f"{one} goes on beside its rival" for one in newer if one.served])
            self._forgotten = []
            for some in theirs if self._repair([*self._cells.values()]) else ():
                self._give_up(some)

    def _lose_cell(self) -> None:
        self._restart_some()  # so that the new cell may have a lower epoch
        if len(self._owners()) > 1:
            [new] = self._lose([self._random.choice(self._owners())])
            new.disk = Disk("data")
            self._start([new])
            self._repair([*self._cells.values()])

    def _recover(self) -> None:
        (one := self._random.choice(self._owners())).stop()
        best, *others = survey_all(one.disk, one.site.new_replica)[0]
        recover_cell(one.disk, best, others, one.wall_ms() / 1000, self._random.getrandbits(64), one.boot_id())
        self._start([one])
        self._repair([one])

    def _copies(self, originals: Sequence[Machine]) -> list[Machine]:
        self._start(copies := [self._restored(Machine(self._machines, one.id), self._backups[-1]) for one in originals])
        return copies

    def _end_drill(self, copies: Sequence[Machine]) -> None:
        self._restart_some()
        self._check()
        for copy in copies:
            copy.stop()

    def _drill(self) -> None:
        # A copy of one cell, which a tool without any guard may also show to the others.
        [copy] = self._copies([original := self._random.choice(self._owners())])
        others = [one for one in self._owners() if one is not original]
        described = self._machines.call(copy.address, calls.Look(copy.id)).cell
        self._machines.advance(6 * LEASE_US)  # all have heard from the original
        for other in others if self._random.random() < 0.5 else ():
            with suppress(Refusal):
                self._machines.call(other.address, calls.Look(other.id, cells=(described,)))
        if self._random.random() < 0.5:  # the others have just found it silent
            original.stop()
            self._machines.advance(6 * LEASE_US)
            original.start()
        with suppress(Failure):
            self._run([copy], accepts_loss=True)
        self._start([original])
        self._end_drill([copy])

    def _drill_all(self) -> None:
        self._repair(copies := self._copies(self._owners()))
        self._machines.wait(lambda: self._problem(copies))
        self._end_drill(copies)

    def _boot_retired(self) -> None:
        if not self._retired:
            return self._lose_cell()
        self._start([old := self._retired.pop(self._random.randrange(len(self._retired)))])
        known = {address for cell in (old.state.map.cells if old.state else ()) for address in cell.addresses}
        if self._cells[old.id].served and any(one.address in known for one in self._cells.values()):
            self._machines.wait(lambda: old.served and f"{old} goes on, though it was replaced")
        self._end_drill([old])
