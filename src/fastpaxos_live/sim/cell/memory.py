"""The memory of a simulated replica, in which a fault may change a bit (PML 6.2)."""

from random import Random
from typing import NamedTuple

from ...disk.files import UNFINISHED
from ...disk.memory_faults import Fault, text_of
from ...disk.names import snapshot_instance
from ...spec.eviction import POLICY_VOLATILE
from ...spec.formats import FAULT_START, FAULT_STATE
from ...spec.limits import CHECKED_BYTES, DATABASES_MAX, GROWN_ENTRY, GROWN_SHARE, STATES_COMPARED
from ...spec.operations import EDITED_BYTES
from ..checks.excuses import Excuse
from ..checks.invariants import Violation
from .environment import Environment, Process

VALUE_BYTES_MIN = 8  # a shorter value, such as a counter, may be written again as the fault made it
TRIES = 20  # to find a suitable value
SWEEPS = 4  # SWAPDB may hide a key from one
WEIGHED_EACH = 32  # turns between two counts of the memory that all entries take
TABLE_SHARE = 8  # of the limit, by which a cache of tiny values may exceed it


class Flipped(NamedTuple):
    """A value with a changed bit."""

    key: bytes
    value: bytes  # as it is now
    sweeps: int  # of all entries, until then
    summed: bool = False  # a write may subtract the wrong fact from the sum: no use of a long value checks all of it
    resized: bool = False  # it is the head of a large collection, and now states another size


class Memory:
    """The faults in the memory of one replica's process, until it finds them."""

    def __init__(self, world: Environment, node: Process) -> None:
        self.node = node
        self.world = world
        self.forget()

    def forget(self) -> None:
        """Begin with a new process."""
        self.values: list[Flipped] = []
        self.sum = False  # a database's sum is wrong
        self._compared_until = -1  # up to this instance, peers may ask for a hash from when it was
        self.turns = 0
        self._in_snapshot = b""  # a corrupt entry, which the snapshot under way must not write

    def flip(self, random: Random) -> str | None:
        """Change a bit of any value, preferably one with a deadline; return its key, or None without one."""
        replica = self.node.replica
        databases = replica.status()["databases"]
        if not databases:
            return None
        bit, weight = random.getrandbits(16), replica.weighed()
        for tries in range(TRIES):
            database, place = random.choice([*databases]), random.getrandbits(64)
            key, deadline = replica.flip(database, place, bit) or (b"", 0)  # the last fault may hide the only key
            value = replica.get(key, database) or b""
            is_value = len(value) >= VALUE_BYTES_MIN and bit % (8 * len(value) + 64) < 8 * len(value)
            if is_value and (deadline or tries > TRIES // 2):
                self.values.append(Flipped(key, value, replica.checks()["sweeps"], resized=replica.weighed() != weight))
                if len(value) > EDITED_BYTES and not self.world.outcome.trace_hash_at_long_flip:
                    self.world.outcome.trace_hash_at_long_flip = self.world.trace.digest()
                if self.world.plan.snapshot_us and not self.node.saving.busy and random.random() < 0.5:
                    self._in_snapshot = key + value
                    self.node.saving.ask()  # a periodic one seldom begins before the fault is found
                return repr(key)
            replica.flip(database, place, bit)
        return None

    def flip_deadline(self, random: Random) -> str | None:
        """Change a bit of any deadline; return its key, or None without one."""
        replica = self.node.replica
        databases = replica.status()["databases"]
        for _ in range(TRIES if databases else 0):
            database, place, bit = random.choice([*databases]), random.getrandbits(64), random.getrandbits(16)
            if databases[database][1] and (key := replica.flip_fact(database, place, bit)) is not None:
                is_long = len(replica.get(key, database) or b"") > CHECKED_BYTES
                self.values.append(Flipped(key, bytes(VALUE_BYTES_MIN), replica.checks()["sweeps"], is_long))
                self.sum = self.sum or is_long
                return repr(key)
        return None

    def flip_sum(self, random: Random) -> bool:
        """Change a bit of the sum over database 0, if the others have compared the state before."""
        checks = self.node.replica.checks()
        if self.sum or checks["doubted"] or not checks["same_us"]:
            return False
        self.node.replica.flip_sum(0, random.randrange(64))
        self.sum = True
        return True

    def is_found(self) -> bool:
        """Return whether the replica has found a fault, and ends. Call this after a turn, before any output leaves."""
        node = self.node
        found = node.replica.fault()
        if found is None:
            if self.values:
                self._check_sweeps()
            if self.world.plan.eviction and self.world.plan.steady_us:
                self._check_table()
            self.turns += 1
            if not self.turns % WEIGHED_EACH:
                self._weigh()
            return False
        fault, instance = Fault._make(found), node.replica.glance().applied
        text = text_of(fault, instance)
        was_wrong = fault.what == FAULT_STATE and instance <= self._compared_until
        if not (self.values or self.sum or was_wrong) or fault.what == FAULT_START:
            raise Violation(f"replica {node.id} is wrong about its memory or its disk: {text}")
        self.world.count("fault_found")
        node.halted = True
        node.host.faults.found(found)
        return True

    def check_snapshot(self) -> None:
        """Check the file of a snapshot that began just after a bit was flipped."""
        node = self.node
        if not node.saving.busy:
            self._in_snapshot = b""
        for name, file in node.disk.files.items() if self._in_snapshot else ():
            is_written = name.endswith(UNFINISHED) and snapshot_instance(name.removesuffix(UNFINISHED))
            if is_written and self._in_snapshot in file.data:
                raise Violation(f"replica {node.id} writes a corrupt value to {name}")

    def _weigh(self) -> None:
        counted, actual = self.node.replica.weighed()
        if counted != actual and any(flipped.resized for flipped in self.values):
            self.world.outcome.excuses.add(Excuse.FLIPPED_SIZE)
        elif counted != actual:
            raise Violation(f"replica {self.node.id} counts {counted} bytes of memory for a store that takes {actual}")
        # A script that has begun to write goes on, and those of the clients begin with a DEL.
        plan = self.world.plan
        limit = 0 if plan.scripts and plan.eviction & POLICY_VOLATILE else plan.memory_bytes_max
        if limit and counted > 2 * limit and counted > limit + limit // GROWN_SHARE + self._largest_write():
            raise Violation(f"the store of replica {self.node.id} takes {counted} bytes of memory, twice the limit")

    def _check_table(self) -> None:
        # The steady client's writes are tiny, so only a larger table can take its cache far beyond the limit.
        taken, limit = self.node.replica.memory()["store"], self.world.plan.memory_bytes_max
        if taken > limit + limit // TABLE_SHARE:
            raise Violation(f"replica {self.node.id} has grown its table to {taken} bytes in all, of {limit} allowed")

    def _largest_write(self) -> int:
        # As in Redis, a write that comes below the limit is taken whole, and an MSET of all keys may exceed it alone.
        return max(sum(GROWN_ENTRY + len(value) for value in request.values) for request in self.world.history)

    def _check_sweeps(self) -> None:
        # The entries may be gone, by FLUSHALL: no check finds them then.
        replica = self.node.replica
        sweeps = replica.checks()["sweeps"]
        for flipped in [*self.values]:
            if sweeps > flipped.sweeps + SWEEPS:
                if any(replica.get(flipped.key, number) == flipped.value for number in range(DATABASES_MAX)):
                    raise Violation(f"replica {self.node.id} checked all entries, and not the value of {flipped.key!r}")
                self.values.remove(flipped)

    def is_honest(self, instance: int, state_sum: int) -> bool:
        """Return whether the state sum can be compared. A wrong one becomes right when the database is cleared."""
        if not self.sum:
            return True
        known = self.world.check.states.get(instance)
        if known is not None and known[0] == state_sum and not any(flipped.summed for flipped in self.values):
            self.sum, self._compared_until = False, instance + STATES_COMPARED
        return not self.sum
