"""The program of a replica: its release, and what the checks of levels see of its processes."""

from ...disk.names import LOCK
from ...spec.levels import LEVEL_MAX, LEVEL_MIN
from ..checks.history import applied_values
from ..checks.invariants import Violation
from ..checks.levels import check_files, is_data, level_of_frames, stated_level
from .disk import Disk
from .environment import Environment, Process


class Program:
    """A release is named by the highest level that it supports. Every method raises Violation."""

    def __init__(self, world: Environment, node: Process) -> None:
        self._world = world
        self._node = node
        self.installed = LEVEL_MAX if node.machine.has_joined else world.plan.program_level  # for the next process
        self.is_outdated = False  # that release has refused to go on: no start helps
        # Of the newest process.
        self.supported = self.installed
        self.needed = self.level = 1
        self.met: dict[int, int] = {}  # the release of each peer at the last handshake
        self._files_before: dict[str, bytes] | None = None  # at its start, if it must refuse them

    def install(self, release: int) -> None:
        """Let the next process run that release."""
        self.installed, self.is_outdated = release, False

    @property
    def starts_as_new(self) -> bool:
        """Whether it is started with --new and `bootstrap = "all"`."""
        return self._world.plan.always_new and not self._node.machine.has_joined

    # --- starts and ends
    def begin(self) -> None:
        """Begin a process."""
        node = self._node
        self.supported, self.needed, self.level = self.installed, 1, 1
        self.met.clear()
        self._files_before = self._files() if stated_level(node.disk.files) > self.supported else None
        node.disk.watch = lambda disk: self._check_disk(disk)  # unlike a method, a copy of the disk does not copy it

    def _files(self) -> dict[str, bytes]:
        return {name: bytes(file.data) for name, file in self._node.disk.files.items() if name != LOCK}

    def refuses_directory(self) -> None:
        """Check a process that does not start because of its directory's level."""
        if self._files_before != self._files():
            what = "changes" if self._files_before else "refuses"
            raise Violation(f"replica {self._node.id}, with a program of level {self.supported}, {what} its directory")
        self.is_outdated = True
        self._world.count("outdated_directory")

    def refuses_cell(self) -> None:
        """Check a process that ends because of its cell's level."""
        is_blank = not self._world.check.views[self._node.id].applied
        if not self._world.levels.may_seem_in_force(self.supported + 1, self._node.id, is_blank):
            raise Violation(f"replica {self._node.id} ends as outdated, though its program has the level of the cell")
        self.is_outdated = self.installed == self.supported
        self._world.count("outdated_cell")

    # --- turns
    def look(self, has_applied: bool) -> None:
        """Check the levels after a turn."""
        if self.level == LEVEL_MAX and not has_applied:
            return
        world, node = self._world, self._node
        self.level, self.needed, _, _ = node.replica.levels()
        applied = world.check.views[node.id].applied
        if node.serving and self.level < LEVEL_MIN:
            raise Violation(f"replica {node.id} serves at level {self.level}")
        if self.needed > world.levels.allowed and self._was_master() and self._founds_cell(applied):
            world.levels.allowed = self.supported
            world.levels.is_born_latest = world.plan.program_level == LEVEL_MAX
        world.levels.needs(node.id, self.needed, self.supported)
        world.levels.applied(node.id, applied, self.level)

    def _was_master(self) -> bool:
        # It raises the level when its epoch is applied, before it serves. If that turn stalls, it may be deposed in it.
        return self._node.replica.rows()["reign.serve"] > 0

    def _founds_cell(self, applied: int) -> bool:
        world = self._world
        if min(self.met.values(), default=self.supported) < self.supported:
            return False
        checksums = {instance: world.check.values[instance] for instance in range(1, applied + 1)}
        return not any(map(is_data, applied_values(world.written, checksums)))

    def sends(self, frames: bytes) -> None:
        """Check frames that leave."""
        if self.needed < LEVEL_MAX and (level := level_of_frames(frames)) > self.needed:
            raise Violation(f"replica {self._node.id} sends an entry of level {level} at level {self.needed}")

    def listens_to(self, peer: int) -> None:
        """Check a peer whose bytes it has taken."""
        if self.met[peer] < self.needed:
            raise Violation(f"replica {self._node.id} needs level {self.needed}, and listens to {peer}, which lacks it")

    def may_refuse(self, peer: int) -> bool:
        """Return whether it may refuse a peer's bytes because one of the two programs is outdated."""
        return min(self.supported, self.met[peer]) < self._world.levels.allowed

    def writes(self, group: bytes) -> None:
        """Check a write group that may reach the disk from now on."""
        self._check_disk(self._node.disk, group)

    def _check_disk(self, disk: Disk, *groups: bytes) -> None:
        if disk is self._node.disk and not self._node.damage:
            check_files(disk.path, disk.files, disk.durable_files, groups)
