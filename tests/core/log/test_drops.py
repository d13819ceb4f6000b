"""A dropped frame is counted under its reason, and under no other one, on both cores."""

from collections.abc import Callable, Iterator
from typing import Any

import pytest
from tests.kit.hand import BEAT_US, CELL_ID, LEASE_US, WALL_MS, Cell, config

from fastpaxos_live.codec.frames import frame_encode, value_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.interfaces import LogInterface
from fastpaxos_live.spec.drops import DROPS
from fastpaxos_live.spec.formats import (
    ACCEPT,
    ACK,
    ENTRY,
    FETCH,
    FETCHED,
    HEADER_BYTES,
    HEARTBEAT,
    HEARTBEAT_ACK,
    LEARN,
    NACK,
    NOOP,
    OPERATIONS,
    PROMISE,
)
from fastpaxos_live.spec.limits import CHANNEL_RESERVE, DISK_BYTES_HIGH, SERVED_MAX, SLOTS, USUAL_FRAME_BYTES_MAX

ME, PEER, THIRD = 1, 2, 3
NOW_US = 1_000_000 + LEASE_US
OWN, ITS = 1 << 24 | ME << 16 | 1, 1 << 24 | PEER << 16 | 1  # sequence numbers

Scene = Iterator[LogInterface]  # yields a log that is about to drop a frame, and then makes it do so


def member(core: str) -> Any:
    """Return member 1 of three, past its silence; the test plays the others."""
    made = load_core(core).LogMember(config(ME))
    made.start(NOW_US - LEASE_US, WALL_MS)
    for peer in (PEER, THIRD):
        for channel in (0, 1):
            made.open_peer(peer, channel)
    made.turn(NOW_US, WALL_MS)
    return made


def hear(made: Any, kind: int, incarnation: int = 1, **fields: Any) -> None:
    assert made.feed_peer(PEER, 0, frame_encode(CELL_ID, kind, PEER, incarnation, **fields))


def value(size: int = 0, kind: int = OPERATIONS) -> bytes:
    return value_encode(CELL_ID, WALL_MS, 0, 0, kind, bytes(size))


def closed(core: str) -> Scene:
    made = member(core)
    made.close_peer(PEER, 1)
    yield made
    hear(made, FETCH, instance=1)  # there are no entries yet, and the reply to that needs the other channel


def full(core: str) -> Scene:
    made = member(core)
    for size in (CHANNEL_RESERVE - HEADER_BYTES, USUAL_FRAME_BYTES_MAX):  # any frame fits up to the reserve
        assert made.send(PEER, bytes(size - HEADER_BYTES))
    while made.send(PEER, b""):  # short frames have a further reserve
        pass
    yield made
    hear(made, FETCH, instance=1)


def asked(core: str) -> Scene:
    made = member(core)
    hear(made, HEARTBEAT, number=ITS, commit=7)
    yield made
    hear(made, HEARTBEAT, number=ITS, commit=7)


def replaced(core: str) -> Scene:
    made = member(core)
    yield made
    hear(made, HEARTBEAT_ACK, incarnation=0, number=OWN)


def unasked(core: str) -> Scene:
    made = member(core)
    yield made
    hear(made, HEARTBEAT_ACK, number=OWN, sent=NOW_US + 1)


def far(core: str) -> Scene:
    made = member(core)
    yield made
    hear(made, ACCEPT, number=ITS, instance=SLOTS + 1, payload=value())


def disk_late(core: str) -> Scene:
    made = member(core)
    for instance in (1, 2, 3):
        hear(made, ACCEPT, number=ITS, instance=instance, payload=value(DISK_BYTES_HIGH * 3 // 4))
    yield made
    hear(made, ACCEPT, number=ITS, instance=4, payload=value())


def disk_full(core: str) -> Scene:
    made = member(core)
    made.limit_log(1)
    hear(made, ACCEPT, number=ITS, instance=1, payload=value(kind=NOOP))  # a new master needs it
    yield made
    hear(made, ACCEPT, number=ITS, instance=2, payload=value())


def serving(core: str) -> tuple[Any, dict[str, int]]:
    """Return a master, and the fields of a peer's request for the instance that was committed last."""
    cell = Cell(core).start()
    while cell.master() != ME:
        cell.isolate(cell.master())
        cell.run(2 * LEASE_US)
        cell.cut.clear()
    cell.settle()
    its = cell.replicas[ME]
    return its, {"number": its.status()["sequence_number"], "instance": its.status()["instance_committed"]}


def soon(core: str) -> Scene:
    master, wanted = serving(core)
    hear(master, NACK, **wanted)
    yield master
    hear(master, NACK, **wanted)


def busy(core: str) -> Scene:
    master, _ = serving(core)
    for _ in range(SERVED_MAX):
        hear(master, FETCH, instance=1)
    yield master
    hear(master, FETCH, instance=1)


def needless(core: str) -> Scene:
    made = member(core)
    yield made
    hear(made, ACK, number=OWN, instance=1)


SCENES: dict[str, Callable[[str], Scene]] = {
    scene.__name__: scene
    for scene in (
        closed, full, asked, replaced, unasked, far, disk_late, disk_full, soon, busy, needless,
    )
}  # fmt: skip


def test_each_reason_is_provoked() -> None:
    assert SCENES.keys() == DROPS.keys()


@pytest.mark.parametrize("reason", SCENES)
def test_a_frame_that_is_dropped_is_counted_once(core: str, reason: str) -> None:
    scene = SCENES[reason](core)
    made = next(scene)
    before = made.drops()
    assert next(scene, None) is None
    assert {name: count - before[name] for name, count in made.drops().items() if count != before[name]} == {reason: 1}


@pytest.mark.parametrize("kind", [ENTRY, PROMISE, HEARTBEAT_ACK, NACK, LEARN, FETCHED])
def test_answers_that_nobody_waits_for_are_needless(core: str, kind: int) -> None:
    made = member(core)
    hear(made, kind, number=OWN, instance=2, payload=value() if kind in (ENTRY, LEARN) else b"")
    assert {name: count for name, count in made.drops().items() if count} == {"needless": 1}


def dropped_in_trouble(core: str) -> list[dict[str, int]]:
    """Return the drops of each replica in a cell that loses a connection, a replica and its free disk space."""
    cell = Cell(core).start()
    master = cell.master()
    behind, other = cell.others(master)
    cell.isolate(behind)
    for i in range(2 * SLOTS):
        assert cell.ask(master, b"SET k%d 1" % i) == b"+OK\r\n"
    cell.cut.clear()
    cell.replicas[behind].limit_log(cell.replicas[behind].status()["log_position"] + 2000)
    cell.run(20 * BEAT_US)
    cell.replicas[behind].limit_log(0)
    cell.run(2 * LEASE_US)
    cell.stop(other)
    cell.run(2 * LEASE_US)
    cell.boot(other)
    cell.settle()
    return [cell.replicas[me].drops() for me in cell.ids]


def test_both_cores_drop_the_same() -> None:
    counts = dropped_in_trouble("cython")
    assert counts == dropped_in_trouble("python")
    assert {name for each in counts for name, count in each.items() if count} >= {"closed", "asked", "disk_full"}
