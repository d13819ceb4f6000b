"""The snapshots of a running replica, in virtual time, as `server/snapshots.py` and `server/transfers.py` have them."""

from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import TYPE_CHECKING, Any

from ...disk.beginning import beginning_after, next_begin
from ...disk.datadir import InstallFailed
from ...disk.snapshots import KEPT, BadSnapshot, Handle, SnapshotWriter
from ...disk.transfer import Part, Receiver, Window, read_part
from ...spec.formats import SNAPSHOT_FETCH, SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE, SNAPSHOT_PART
from .disk import Died

if TYPE_CHECKING:
    from .node import Node


PART_BYTES = 1 << 10  # sent at a time: the states are small, and processes should end between two parts
PINNED_LEASES = 10  # a snapshot that was asked for is kept for so long, with the log after it


class Replaced(Exception):
    """The process ends, since its next life begins with another replica's snapshot."""


class Snapshots:
    """Takes a snapshot every now and then, step by step between the replica's turns, and gets one if it lacks one."""

    def __init__(self, node: "Node") -> None:
        self.node = node
        self.world = node.world
        self.random = Random(f"{node.world.seed} snapshots {node.id}")  # other draws are as without snapshots

    def start(self) -> None:
        """Begin with a life of the replica."""
        others = {*range(1, self.world.plan.replicas + 1)} - {self.node.id}
        self.receiver = Receiver(self.node.disk, self.world.cell_id, others)
        self.window = Window(PART_BYTES)
        self.heard = 0  # when the last frame about a snapshot is handled
        self.asked = 0  # when another replica was asked last
        self.begun = 0  # when the last snapshot began, by the replica's clock
        self.pins: dict[int, int] = {}  # by instance: until when others may want the rest of that snapshot
        if self.world.plan.snapshot_us:
            self._later(self.world.plan.snapshot_us, self._begin)
            self._later(self.world.plan.lease_us // 2, self._resume)

    def _later(self, mean_us: int, then: Callable[..., None], *args: Any) -> None:
        self.world.after(1 + int(self.random.random() * 2 * mean_us), self._go_on, self.node.boots, then, args)

    def _go_on(self, boots: int, then: Callable[..., None], args: tuple) -> None:
        node, world = self.node, self.world
        if boots != node.boots or node.replica is None:
            return
        if max(node.disk_hangs_until, node.paused_until, node.stalled_until) > world.now:
            world.at(max(node.disk_hangs_until, node.paused_until, node.stalled_until), self._go_on, boots, then, args)
            return
        try:
            then(*args)
        except Died as error:
            node.fail(error)

    # --- taken here
    def _begin(self) -> None:
        node = self.node
        if (begun := node.replica.begin_snapshot()) is None:
            self._later(self.world.plan.snapshot_us, self._begin)
            return
        self.begun = node.boot_us()
        writer = SnapshotWriter(node.disk, self.world.cell_id, Handle._make((*begun, node.replica.members())))
        try:
            writer.begin()
        except OSError:
            writer.discard()
            self._end()
        else:
            self._later(self.world.plan.disk_us[1], self._step, writer)

    def _step(self, writer: SnapshotWriter) -> None:
        state, *chunk = self.node.replica.step_snapshot()
        try:
            if chunk[-1]:
                writer.add(*chunk)
            if state == SNAPSHOT_MORE:
                self._later(self.world.plan.disk_us[1], self._step, writer)
                return
            if state == SNAPSHOT_GIVEN_UP:
                writer.discard()
                self._end()
                return
        except OSError:
            writer.discard()
            self._end()
            return
        self._finish(writer)

    def _finish(self, writer: SnapshotWriter) -> None:
        replica = self.node.replica
        is_same = self.world.plan.replicas == 1 or replica.checks()["same_us"] > self.begun
        if not (is_same and replica.keeps(writer.instance)):
            self._later(self.world.plan.disk_us[1], self._finish, writer)
            return
        try:
            writer.finish([instance for instance, until in self.pins.items() if until > self.world.now])
            self.world.count("snapshots")
            self._cut()
        except (OSError, BadSnapshot):
            writer.discard()
        self._end()

    def _end(self) -> None:
        self.node.replica.end_snapshot()
        self._later(self.world.plan.snapshot_us, self._begin)

    def _cut(self) -> None:
        node, keep = self.node, self.world.plan.snapshots_kept
        if keep < KEPT and not node.data_dir.keep_newest():
            return
        handle = next_begin(node.disk, self.world.cell_id, node.data_dir.meta.begins, keep)
        if handle is not None:
            begins = beginning_after(node.replica, handle)
            assert node.data_dir.cut(begins)
            self.world.check.shortened(node.id, begins.position, begins.instance)
            node.replica.forget_log(begins.instance, begins.position)
            node.storage.drop_before(begins.position)
            node.sure = False  # the damaged part may be gone
            self.world.count("log_cut")

    # --- from one replica to another
    def _resume(self) -> None:
        with suppress(OSError):  # then it begins again
            self.receiver.resume()
        if self.receiver.offset:
            self.world.count("snapshot_resumed")
        self._look()

    def _look(self) -> None:
        if self.world.now >= self.asked + 2 * self.world.plan.lease_us:
            self._ask()
        self._later(self.world.plan.lease_us // 2, self._look)

    def _ask(self, *, answered: bool = False) -> None:
        if lacking := self.node.replica.lacks():
            self.asked = self.world.now
            receiver, now_s = self.receiver, self.world.now / 1e6
            wanted = receiver.ask(lacking)
            if answered:
                requests = self.window.go_on(receiver.source, wanted, receiver.size, now_s)
            else:
                requests = self.window.begin(receiver.source, wanted, now_s)
            for request in requests:
                self._send(receiver.source, SNAPSHOT_FETCH, request)

    def _send(self, peer: int, type: int, part: Part) -> None:
        self.node.replica.send_part(peer, type, *part)
        self.node.has_room()  # to a turn, which sends it

    def hear(self, parts: list[tuple[int, int, int, int, int, bytes]]) -> None:
        """Take what other replicas sent about snapshots."""
        for peer, type, *fields in parts:
            then = self._give if type == SNAPSHOT_FETCH else self._take
            took = 1 + int(self.random.random() * 2 * self.world.plan.disk_us[1])
            self.heard = max(self.heard, self.world.now) + took  # one at a time, in order
            self.world.at(self.heard, self._go_on, self.node.boots, then, (peer, Part._make(fields)))

    def _give(self, peer: int, wanted: Part) -> None:
        with suppress(OSError):  # it asks again
            part = read_part(self.node.disk, wanted, PART_BYTES)
            self.pins[part.instance] = self.world.now + PINNED_LEASES * self.world.plan.lease_us
            self._send(peer, SNAPSHOT_PART, part)

    def _take(self, peer: int, part: Part) -> None:
        self.world.fetched_at = self.world.now
        try:
            taken = self.receiver.take(peer, part)
            if isinstance(taken, Handle):
                self._install(taken)
            elif taken:
                self._ask(answered=True)
        except (OSError, BadSnapshot):
            self.receiver.discard()

    def _install(self, handle: Handle) -> None:
        replica = self.node.replica
        if handle.instance <= replica.glance()[0]:
            self.receiver.discard()  # the log went on after all
            return
        begins = beginning_after(replica, handle)
        try:
            self.node.data_dir.install(begins, counts=replica.life() > 0)
        except InstallFailed as error:
            self.node.fail(Replaced(str(error)))
            return
        self.world.check.shortened(self.node.id, begins.position, begins.instance)
        self.world.count("snapshot_installed")
        self.node.fail(Replaced(f"with instance {handle.instance}"))
