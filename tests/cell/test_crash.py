"""Kill -9 at random moments: nothing acknowledged is lost, and a new master serves."""

import random
import threading
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from tests.kit.sampling import MORE

from fastpaxos_live.testing import Cell, Closed, Connection, request, wait_until

WRITERS = 4
PIPELINE_MAX = 8
COUNTER = b"counter"
ROUNDS = 5 * MORE  # with snapshots
ACKNOWLEDGED_BEFORE_CRASH = 100  # at least: a round without traffic proves nothing
# Errors that mean "definitely not applied"; after any other the outcome is unknown.
REFUSED = (b"-CLUSTERDOWN", b"-TRYAGAIN")


@dataclass
class Record:
    """The outcomes of writes as clients know them. Keys are unique, and a key's value is derived from it."""

    acknowledged: set[bytes] = field(default_factory=set)
    refused: set[bytes] = field(default_factory=set)
    unknown: set[bytes] = field(default_factory=set)
    counted: int = 0
    counted_unknown: int = 0

    def note(self, key: bytes, reply: bytes | None) -> None:
        """Record the outcome of one write; None if no reply came."""
        if reply and reply[:1] in b"+:":
            if key == COUNTER:
                self.counted += 1
            else:
                self.acknowledged.add(key)
        elif reply and reply.startswith(REFUSED):
            if key != COUNTER:
                self.refused.add(key)
        elif key == COUNTER:
            self.counted_unknown += 1
        else:
            self.unknown.add(key)


def value_of(key: bytes) -> bytes:
    return b"value of " + key


class Writer(threading.Thread):
    """A client that sends pipelines of SETs and INCRs to any replica until `finish`."""

    def __init__(self, cell: Cell, name: str, seed: int) -> None:
        super().__init__(name=name)
        self.record = Record()
        self._ports = list(cell.ports.values())
        self._random = random.Random(seed)
        self._stop_asked = threading.Event()
        self._written = 0

    def run(self) -> None:
        while not self._stop_asked.is_set():
            try:
                with Connection(self._random.choice(self._ports)) as connection:
                    while not self._stop_asked.is_set():
                        self._write(connection)
            except ConnectionError:
                self._stop_asked.wait(0.01)  # the replica is down: spare the processor, try another

    def _write(self, connection: Connection) -> None:
        keys = [self._key() for _ in range(self._random.randint(1, PIPELINE_MAX))]
        replies: list[bytes] = []
        try:
            connection.send(
                b"".join(
                    request(b"INCR", key) if key == COUNTER else request(b"SET", key, value_of(key)) for key in keys
                )
            )
            for _ in keys:
                replies.append(connection.reply())
        except TimeoutError:
            raise Closed from None
        finally:
            for key, reply in zip(keys, [*replies, *[None] * len(keys)], strict=False):
                self.record.note(key, reply)

    def _key(self) -> bytes:
        if self._random.random() < 0.25:
            return COUNTER
        self._written += 1
        return f"{self.name}:{self._written}".encode()

    def finish(self) -> Record:
        """Stop writing; return the record."""
        self._stop_asked.set()
        self.join()
        return self.record


def wait_for_traffic(writers: list[Writer], floor: int) -> None:
    """Wait until this many writes were acknowledged."""
    wait_until(
        lambda: sum(len(writer.record.acknowledged) for writer in writers) >= floor,
        f"{floor} acknowledged writes",
    )


def crash(cell: Cell, kind: str, rng: random.Random) -> list[int]:
    """Kill replicas by the kind of round; return the victims."""
    master = cell.master()
    followers = [i for i in cell.ids if i != master]
    victims = {"master": [master], "all": list(cell.ids), "follower": [rng.choice(followers)]}[kind]
    cell.kill(*victims)
    if kind == "master" and rng.random() < 0.5:
        assert cell.wait_ready() != master  # the others go on without it
    return victims


def read(cell: Cell, keys: list[bytes]) -> list[bytes | None]:
    """Read the values of at least one key, again if the master changes meanwhile."""

    def values() -> list[bytes | None]:
        with cell.client(cell.master()) as client:
            return client.mget(keys)

    return wait_until(values, "values")


def check_database(cell: Cell, records: list[Record]) -> None:
    """Compare the master's data with the records of all clients."""
    for record in records:
        for keys, allowed in (
            (record.acknowledged, lambda key: (value_of(key),)),
            (record.unknown, lambda key: (value_of(key), None)),
            (record.refused, lambda key: (None,)),
        ):
            ordered = sorted(keys)
            values = read(cell, ordered) if ordered else []
            wrong = [k for k, v in zip(ordered, values, strict=True) if v not in allowed(k)]
            assert not wrong, f"{len(wrong)} of {len(ordered)} keys are wrong: {wrong[:5]}"
    counter = int(read(cell, [COUNTER])[0] or 0)
    counted = sum(record.counted for record in records)
    assert counted <= counter <= counted + sum(record.counted_unknown for record in records)


def take_snapshots(cell: Cell) -> None:
    """Have each replica take one snapshot after the other until each has one since its start; then others go on."""

    def taken() -> bool:
        infos = {i: cell.info(i) for i in cell.ids}
        for i, info in infos.items():
            if not info["rdb_bgsave_in_progress"]:
                with cell.client(i) as client:
                    client.bgsave()
        return all(info["rdb_saves"] for info in infos.values())

    wait_until(taken, "a snapshot of each replica")


def run_rounds(
    cell: Cell, kinds: list[str], seed: int, before: Iterable[Record] = (),
    prepare_crash: Callable[[Cell], None] = lambda cell: None,
) -> None:
    rng = random.Random(seed)
    records = list(before)
    for number, kind in enumerate(kinds, 1):
        floor = rng.randint(ACKNOWLEDGED_BEFORE_CRASH, 5 * ACKNOWLEDGED_BEFORE_CRASH)
        prepare_crash(cell)
        writers = [Writer(cell, f"{number}.{w}", rng.getrandbits(32)) for w in range(WRITERS)]
        for writer in writers:
            writer.start()
        try:
            wait_for_traffic(writers, floor)
            victims = crash(cell, kind, rng)
            cell.start(*victims)
            cell.wait_ready()
        finally:
            records += [writer.finish() for writer in writers]
        cell.wait_ready()
        cell.wait_equal()
        check_database(cell, records)
        print(f"round {number}: {kind} {victims}, {floor} writes acknowledged before")


@pytest.mark.parametrize(
    ("core", "kinds"),
    [
        ("cython", {"master": 1, "all": 1}),
        pytest.param("cython", {"master": 3 * MORE, "all": 3 * MORE, "follower": MORE}, marks=pytest.mark.long),
        pytest.param("python", {"master": 2, "all": 1, "follower": 1}, marks=pytest.mark.long),
    ],
)
def test_nothing_acknowledged_is_lost(tmp_path: Path, core: str, kinds: dict[str, int], fresh_seed: int) -> None:
    rounds = [kind for kind, count in kinds.items() for _ in range(count)]
    random.Random(fresh_seed).shuffle(rounds)
    with Cell(tmp_path, core=core) as cell:
        run_rounds(cell, rounds, fresh_seed)


@pytest.mark.long
def test_nothing_is_lost_while_snapshots_replace_the_log(tmp_path: Path, fresh_seed: int) -> None:
    """All replicas are killed at once, after a snapshot of each, and often in the middle of the next one."""
    # With that many, a snapshot is still under way when the writers have begun.
    keys = [b"before:%d" % number for number in range(100_000)]
    with Cell(tmp_path, limits={"segment_bytes": 1 << 17, "snapshot_s": 1}) as cell:
        with cell.client(cell.master()) as client:
            client.mset({key: value_of(key) for key in keys})
        run_rounds(cell, ["all"] * ROUNDS, fresh_seed, [Record(acknowledged=set(keys))], take_snapshots)
        assert all(cell.info(i)["instance_compacted"] for i in cell.ids)
