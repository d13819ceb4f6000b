"""The invariants of a cell that starts on the disks which `recover` or `restore` has left."""

from collections.abc import Callable

from ...spec.limits import INSTANCE_MAX
from .invariants import CellCheck, Chosen, Violation


class _AnyQuorum(Chosen):
    """Checks nothing: the members change, and the tool has chosen entries without a majority."""

    is_blind = True

    def accepted(
        self, replica: int, number: int, instance: int, checksum: int, disk_id: int = 0, members: bytes = b""
    ) -> None:
        self.mark = INSTANCE_MAX

    def learned(self, replica: int, instance: int, checksum: int) -> None:
        self.mark = INSTANCE_MAX


class RestartedCheck(CellCheck):
    """All invariants but those about majorities. The log must begin with the first `kept` entries of `before`."""

    def __init__(self, fresh: CellCheck, before: CellCheck, kept: int, stale: set[int]) -> None:
        """Take the place of `fresh`. The `stale` replicas may replay an abandoned log until they rebuild."""
        super().__init__(len(fresh.views) - 1, fresh.relies, fresh.exceeds)
        self.values = {instance: before.values[instance] for instance in range(1, kept + 1)}
        self.applied_at = [0] * kept
        self.stale = set(stale)
        self.groups: list[bytes] = []  # all durable ones, also those that the tool wrote
        self.chosen = _AnyQuorum(len(fresh.chosen.voters))
        self._epoch_before = max(before.masters, default=0)

    def is_stale(self, replica: int) -> bool:
        return replica in self.stale

    def applied(self, replica: int, entries: list[tuple[int, int]], now: int) -> None:
        if replica not in self.stale:
            super().applied(replica, entries, now)

    def loaded(self, replica: int, instance: int) -> None:
        if replica not in self.stale:
            super().loaded(replica, instance)

    def worked(self, replica: int, work: tuple[int, int, int, int, int, int]) -> None:
        if replica not in self.stale:
            super().worked(replica, work)

    def glance(
        self, replica: int, seen: tuple[int, int, int, int, int, bool, int], now: int, lease_end: int,
        honest: bool = True,
    ) -> None:
        _, _, _, epoch, _, serving, _ = seen
        if serving and epoch <= self._epoch_before:
            raise Violation(f"replica {replica} serves in epoch {epoch}, which clients may have seen before")
        if replica not in self.stale:
            super().glance(replica, seen, now, lease_end, honest)

    def _has_majority(
        self, replica: int, number: int, instance: int, counts: Callable[[int, dict[int, int]], bool]
    ) -> bool:
        return True

    def renumber(self, machine: int, number: int) -> None:
        if machine in self.stale:
            self.stale ^= {machine, number}
        super().renumber(machine, number)

    def renewed(self, replica: int) -> None:
        self.stale.discard(replica)
        super().renewed(replica)

    def durable(self, replica: int, groups: bytes) -> None:
        super().durable(replica, groups)
        while groups:
            length = int.from_bytes(groups[16:20], "little")
            self.groups.append(groups[:length])
            groups = groups[length:]
