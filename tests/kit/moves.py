"""Cells of a cluster whose steps a test makes by hand, in place of `host/cluster/`."""

from collections.abc import Iterator
from types import SimpleNamespace
from typing import Any

from tests.kit.feed import Watched
from tests.kit.hand import CELL_ID, CLIENT, config

from fastpaxos_live.codec.slots import key_slot
from fastpaxos_live.disk.groups import learned_group, members_value
from fastpaxos_live.host.cluster.reign import Step, steps_encode
from fastpaxos_live.interfaces import ClusterState
from fastpaxos_live.sim.cell.link import Error, decode
from fastpaxos_live.spec import cluster as spec
from fastpaxos_live.spec.formats import ENTRIES_VERSION, SECTION_END, SNAPSHOT_MORE
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import DATABASES_MAX
from fastpaxos_live.testing import request

OTHER = "other:7002"  # the master of the other cell
MOVING = key_slot(b"m")  # the slot of the keys `{m}...`
WANTED = bytes(slot == MOVING for slot in range(spec.SLOTS_OF_CLUSTER))
OWN, THEIRS, AWAITED = spec.OWNER_SELF, spec.OWNER_FIRST, spec.OWNER_FIRST | spec.OWNER_AWAITED


def map_with(moving: int) -> bytes:
    """Return a map with this byte for MOVING. Nobody is known to have `{u}`, and the cell has all other slots."""
    owners = bytearray([OWN]) * spec.SLOTS_OF_CLUSTER
    owners[MOVING], owners[key_slot(b"u")] = moving, spec.OWNER_UNKNOWN
    return bytes(owners) + f"{OTHER}\n\n".encode()


def told(reply: object) -> Any:
    """Return a reply with text in place of bytes; an error keeps its minus sign."""
    if isinstance(reply, list):
        return [told(one) for one in reply]
    return "-" * isinstance(reply, Error) + reply.decode("latin-1") if isinstance(reply, bytes) else reply


def error(reply: bytes) -> str:
    return reply.decode().removesuffix("\r\n")


class Owner(Watched):
    """A cell in which MOVING has that byte; None: it has no map."""

    def __init__(self, core: str, moving: int | None = OWN, replicas: int = 1, **more: Any) -> None:
        super().__init__(core, replicas, **{"lease_us": 60_000, "lease_master_us": 50_000, "beat_us": 5_000} | more)
        self.start()
        self.me = self.master()
        self.until(lambda: all(one.levels().current == one.levels().supported for one in self.replicas.values()))
        if moving is not None:
            self.set_map(moving, spec.PHASE_LOADING if moving == AWAITED else spec.PHASE_IDLE)

    @property
    def replica(self) -> Any:
        return self.replicas[self.me]

    @property
    def state(self) -> ClusterState:
        return self.replica.cluster_state()

    # --- clients
    def post(self, *lines: str, conn: int = CLIENT, at: int = 0) -> None:
        """Send requests, in whose words ␣ stands for a space."""
        requests = (request(*(word.replace("␣", " ").encode() for word in line.split())) for line in lines)
        self.replicas[at or self.me].feed_client(conn, b"".join(requests))

    def answers(self, count: int, conn: int = CLIENT, at: int = 0) -> list[Any]:
        replies, place = [], (at or self.me, conn)
        for _ in range(count):
            self.until(lambda: decode(self.heard.get(place, b""), 0))
            reply, end = decode(self.heard[place], 0)
            self.heard[place] = self.heard[place][end:]
            replies.append(told(reply))
        return replies

    def say(self, *lines: str, at: int = 0) -> list[Any]:
        self.post(*lines, at=at)
        return self.answers(len(lines), at=at)

    def keys(self) -> int:
        """Return how many the databases have, with foreign ones."""
        return self.replica.status()["keys"]

    def stored(self) -> int:
        """Return the same with expired keys that are not removed yet. The cell must have no sessions or users."""
        handle = next(self.snapshot())
        self.replica.end_snapshot()
        return handle.keys - 2  # the map and the record

    def wait_ms(self, ms: int) -> None:
        """Let time pass, and the log time follow."""
        self.run(1000 * ms)
        self.take(Step())

    def is_intact(self) -> bool:
        """Return whether its memory is as it should be, and a snapshot of it gives the same state."""
        copy, (handle, *steps) = self.make(config(1, 1)), self.snapshot()
        copy.begin_log(0, handle.instance, 0, self.replica.members())  # the sum depends on the level
        sums = {one.status()["state_sum"] for one in (self.replica, _loaded(copy, handle, *steps))}
        return self.replica.fault() is None and len(set(self.replica.weighed())) == len(sums) == 1

    # --- steps
    def take(self, *steps: Step) -> int:
        """Log steps, and return the phase after them."""
        before = self.state
        self.replica.propose_steps(steps_encode(before, [*steps]))
        self.until(lambda: self.state.steps == before.steps + len(steps))
        return self.state.phase

    def set_map(self, moving: int, phase: int = spec.PHASE_IDLE, **more: int) -> int:
        return self.take(Step(spec.STEP_MAP, map_with(moving), after=(phase, False), **more))

    def give(self, **more: int) -> int:
        return self.set_map(THEIRS, spec.PHASE_SWEEPING, **more)

    def sweep(self) -> None:
        for database in range(DATABASES_MAX):
            cursor = None
            while cursor != 0:
                cursor, keys = self.replica.foreign_keys(database, cursor or 0)
                if keys:
                    self.take(Step(spec.STEP_SWEEP, keys, database))
        self.take(Step(after=(spec.PHASE_IDLE, False)))

    # --- as the source
    def export(self, bytes_max: int = 1 << 30) -> Iterator[Step]:
        """Begin to export MOVING, and return its chunks, which are made on demand."""
        self.until(lambda: self.replica.begin_export(WANTED, bytes_max))
        return self._chunks()

    def _chunks(self) -> Iterator[Step]:
        state = SNAPSHOT_MORE
        while state == SNAPSHOT_MORE:
            state, _, database, keys, chunk = self.replica.step_export()
            if chunk:
                yield self._part(spec.STEP_KEYS, chunk, database, keys)

    def writes(self, bytes_max: int = 1 << 30) -> Step:
        return self._part(spec.STEP_WRITES, self.replica.take_writes(bytes_max))

    def _part(self, *content: Any) -> Step:
        level = self.replica.levels().current
        return Step(*content, level=level, least_stamp=self.state.stamp, epoch=self.state.epoch)

    # --- as the target
    def load(self, *parts: Step) -> None:
        for part in parts:
            assert self.take(part) == spec.PHASE_LOADING

    def serve(self) -> None:
        self.set_map(OWN)

    # --- starts of a cell of one
    def snapshot(self) -> Iterator[Any]:
        """Begin a snapshot. Return its handle and then its steps, which are made on demand."""
        handles: list[Any] = [None]
        self.until(lambda: handles.append(self.replica.begin_snapshot()) or handles[-1])
        return self._snapshot(handles[-1])

    def _snapshot(self, handle: Any) -> Iterator[Any]:
        yield handle
        while (step := self.replica.step_snapshot()).state == SNAPSHOT_MORE:
            yield step
        self.replica.end_snapshot()
        yield step

    def restart(self, snapshot: Iterator[Any] | None = None) -> None:
        """Start again, with that snapshot in place of the beginning of the log."""
        make = self.make
        if snapshot is not None:
            self.make = lambda settings: _loaded(make(settings), *snapshot)
        self.boot(self.me)
        self.make = make
        self.master()

    def restore(self, epoch: int) -> None:
        """Start again after the log entry with which a restore or a recovery makes the epoch leap."""
        meta: Any = SimpleNamespace(cell_id=CELL_ID, replica_id=self.me)
        position, value = len(self.log(self.me)), members_value(CELL_ID, epoch, 1, {self.me: 0}, LEVEL_MAX)
        learned = [(self.replica.highest() + 1, value)]
        self.groups[self.me].append((position, learned_group(meta, 1, position, self.replica.newest(), learned)))
        self.restart()


def _loaded(replica: Any, handle: Any, *steps: Any) -> Any:
    replica.load_snapshot(handle.instance, handle.time_ms, handle.epoch, handle.opened)
    for _, section, database, keys, chunk in steps:
        assert not chunk or replica.feed_snapshot(section, ENTRIES_VERSION, database, keys, chunk)
    assert replica.feed_snapshot(SECTION_END, 1, 0, 0, b"")
    return replica
