"""A snapshot on its way to another replica: late answers, silent and damaged sources, and the disk meanwhile."""

from collections.abc import Callable
from errno import EIO, ENOSPC
from random import Random
from types import SimpleNamespace
from typing import Any

import pytest
from tests.disk.test_damage import opened
from tests.disk.test_snapshots import MEMBERS, take
from tests.host.bed import Bed
from tests.kit.hand import CELL_ID, config

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.compaction import Beginning
from fastpaxos_live.disk.datadir import InstallFailed, NoSpaceToStart, read_meta
from fastpaxos_live.disk.files import ARRIVING
from fastpaxos_live.disk.snapshots import BadSnapshot, Handle, load_snapshot, snapshot_name, snapshots
from fastpaxos_live.disk.startup import start_up
from fastpaxos_live.disk.storage import Storage
from fastpaxos_live.disk.transfer import TRIES, Part, Receiver, read_part
from fastpaxos_live.host.limits import HostLimits
from fastpaxos_live.host.snapshot_files import SnapshotFiles
from fastpaxos_live.host.throttle import GROWTH
from fastpaxos_live.host.transfers import Pins, Transfers
from fastpaxos_live.sim.cell.disk import Disk
from fastpaxos_live.spec.formats import CHUNK_BYTES, SNAPSHOT_BYTES, SNAPSHOT_FETCH
from fastpaxos_live.spec.limits import SNAPSHOT_PART_BYTES

LIMITS = HostLimits()
LARGE = {"keys": 30, "size": SNAPSHOT_PART_BYTES // 10}


@pytest.fixture
def sources() -> dict[int, Disk]:
    """Return the disks of two replicas that have taken snapshots at different instances."""
    found = {1: Disk("r1"), 2: Disk("r2")}
    take(found[1], 5)
    take(found[1], 7, **LARGE)
    take(found[2], 8, **LARGE)
    return found


def receive(receiver: Receiver, sources: dict[int, Disk]) -> Any:
    """Answer each request at once until the snapshot is complete."""
    taken: Any = True
    while taken is True:
        wanted = receiver.ask(sorted(sources))
        taken = receiver.take(receiver.source, read_part(sources[receiver.source], wanted))
    return taken


def until_whole(receiver: Receiver, peers: Callable[[], list[int]], sources: dict[int, Disk]) -> Handle:
    """Ask until a snapshot is complete. Replicas that are no sources are silent."""
    for _ in range(100):
        wanted = receiver.ask(peers())
        if receiver.source in sources:
            taken = receiver.take(receiver.source, read_part(sources[receiver.source], wanted))
            if isinstance(taken, Handle):
                return taken
    raise AssertionError("it asks without end")


def test_a_snapshot_arrives_as_it_was(sources: dict[int, Disk]) -> None:
    disk = Disk("r3")
    handle = receive(Receiver(disk, CELL_ID), sources)
    assert isinstance(handle, Handle) and handle.instance == 7
    assert disk.files[snapshot_name(7) + ARRIVING].data == sources[1].files[snapshot_name(7)].data
    assert snapshots(disk) == []  # `DataDir.install` gives it its name


def test_late_answers_do_not_throw_it_back(sources: dict[int, Disk]) -> None:
    receiver = Receiver(Disk("r3"), CELL_ID)
    wanted = receiver.ask([1, 2])
    late = read_part(sources[1], wanted)
    assert receiver.take(1, late) is True
    assert receiver.take(1, late) is False
    assert receiver.take(2, read_part(sources[2], Part(0, 0, 0))) is False
    assert receiver.offset == len(late.data)
    for _ in range(TRIES):
        assert receiver.ask([1, 2]).offset == receiver.offset and receiver.source == 1
    receiver.ask([1, 2])
    assert receiver.source == 2  # the first one is silent
    assert receive(receiver, sources).instance == 8


def test_a_damaged_snapshot_is_not_asked_for_again(sources: dict[int, Disk]) -> None:
    sources.pop(2)
    sources[1].files[snapshot_name(7)].flip(100_000, 1)
    receiver = Receiver(Disk("r3"), CELL_ID)
    with pytest.raises(BadSnapshot):
        receive(receiver, sources)
    receiver.discard()
    assert receive(receiver, sources).instance == 5


@pytest.mark.parametrize("lost", [0, 1, SNAPSHOT_PART_BYTES // 2])
def test_the_next_process_goes_on(sources: dict[int, Disk], lost: int) -> None:
    """Parts that a crash has spoiled come again, whichever replica is asked first."""
    take(sources[1], 9, keys=100, size=SNAPSHOT_PART_BYTES // 10)
    sources = {2: sources[2], 3: sources[1]}
    disk, name = Disk("r4"), snapshot_name(9) + ARRIVING
    receiver = Receiver(disk, CELL_ID)
    receiver.source = 2
    for _ in range(5):
        assert receiver.take(3, read_part(sources[3], receiver.ask([3]))) is True
    there = receiver.offset
    receiver.close()
    disk.files[name].damage(bytes(disk.files[name].data[: there - lost]) + bytes(lost))
    disk.put(snapshot_name(4) + ARRIVING, b"older")
    receiver, parts, taken = Receiver(disk, CELL_ID), 0, None
    receiver.resume()
    assert there - lost - SNAPSHOT_PART_BYTES < receiver.offset <= there
    assert disk.names() == [name]
    while not isinstance(taken, Handle):
        wanted = receiver.ask([2, 3])
        taken = receiver.take(receiver.source, read_part(sources[receiver.source], wanted))
        parts += taken is not False
        assert taken is False or receiver.size == len(sources[3].files[snapshot_name(9)].data)
    assert taken.instance == 9 and parts < len(disk.files[name].data) // SNAPSHOT_PART_BYTES
    assert disk.files[name].data == sources[3].files[snapshot_name(9)].data


@pytest.mark.parametrize("resumed", [False, True])
@pytest.mark.parametrize(("silent", "expected"), [(TRIES - 1, 9), (TRIES + 1, 8)])
def test_a_source_that_is_away_for_a_moment_is_waited_for(
    sources: dict[int, Disk], resumed: bool, silent: int, expected: int
) -> None:
    """The log knows only of replicas that answer. Another one has another snapshot, which would start over."""
    take(sources[1], 9, keys=100, size=SNAPSHOT_PART_BYTES // 10)
    disk = Disk("r3")
    receiver = Receiver(disk, CELL_ID, [1, 2])
    for _ in range(5):
        assert receiver.take(1, read_part(sources[1], receiver.ask([1, 2]))) is True
    if resumed:
        receiver.close()
        receiver = Receiver(disk, CELL_ID, [1, 2])
        receiver.resume()
    away = sources.pop(1)

    def peers() -> list[int]:
        nonlocal silent
        silent -= 1
        if silent < 0:
            sources[1] = away
        return sorted(sources)

    assert until_whole(receiver, peers, sources).instance == expected


def test_only_a_replica_that_has_what_the_log_lacks_gives_another_snapshot(sources: dict[int, Disk]) -> None:
    disk, gone = Disk("r3"), Disk("r5")
    take(gone, 9, **LARGE)
    disk.put(snapshot_name(9) + ARRIVING, bytes(gone.files[snapshot_name(9)].data[:SNAPSHOT_PART_BYTES]))
    receiver = Receiver(disk, CELL_ID, [1, 2, 4])
    receiver.resume()
    sources[4] = Disk("r4")
    take(sources[4], 3, **LARGE)
    assert until_whole(receiver, lambda: [2], sources).instance == 8


@pytest.mark.parametrize("left", [
    0,  # the same process goes on with another replica
    SNAPSHOT_BYTES + CHUNK_BYTES + len(MEMBERS), SNAPSHOT_PART_BYTES // 2, 1 << 20,
])  # fmt: skip
def test_another_snapshot_with_the_same_name_is_not_mixed_with_it(sources: dict[int, Disk], left: int) -> None:
    """After `recover` there may be other values up to an instance. Even the same chunks do not belong together then."""
    disk, other, name = Disk("r3"), Disk("r4"), snapshot_name(7)
    take(other, 7, **LARGE, history=6)
    receiver = Receiver(disk, CELL_ID)
    if left:
        disk.put(name + ARRIVING, bytes(other.files[name].data[:left]))
        receiver.resume()
    else:
        assert receiver.take(4, read_part(other, receiver.ask([4]))) is True
    assert receiver.offset
    assert receive(receiver, {1: sources[1]}).history == 5
    assert disk.files[name + ARRIVING].data == sources[1].files[name].data


def test_a_part_that_can_not_be_read_does_not_stay(sources: dict[int, Disk]) -> None:
    disk, name = Disk("r3"), snapshot_name(7) + ARRIVING
    disk.put(name, bytes(sources[1].files[snapshot_name(7)].data))
    disk.files[name].unreadable = SNAPSHOT_PART_BYTES
    receiver = Receiver(disk, CELL_ID)
    with pytest.raises(OSError, match="error"):
        receiver.resume()
    assert not disk.names()
    assert receive(receiver, sources).instance == 7


def test_a_snapshot_that_can_not_be_read_is_replaced_by_another(sources: dict[int, Disk]) -> None:
    """The other replicas may be down for long."""
    sources[1].files[snapshot_name(7)].unreadable = SNAPSHOT_PART_BYTES + 1
    assert receive(Receiver(Disk("r3"), CELL_ID), {1: sources[1]}).instance == 5


def test_a_replica_without_snapshots_says_so() -> None:
    receiver = Receiver(Disk("r3"), CELL_ID)
    with pytest.raises(BadSnapshot, match="has no snapshot"):
        receive(receiver, {1: Disk("r1")})


def test_the_log_never_begins_after_a_snapshot_that_is_gone() -> None:
    disk = Disk("r1")
    data_dir = opened(disk, 1, new=True)
    take(disk, 7)
    take(disk, 9)
    data_dir.keep_newest()
    with pytest.raises(OSError, match="is gone"):
        data_dir.compact(Beginning(0, 7, 5, MEMBERS.hex()))
    assert not read_meta(disk).begins.instance
    data_dir.compact(Beginning(0, 9, 5, MEMBERS.hex()))
    data_dir.compact(Beginning(0, 7, 5, MEMBERS.hex()))
    assert read_meta(disk).begins.instance == 9


@pytest.mark.parametrize("counts", [True, False])
def test_a_snapshot_makes_no_replica_vote(sources: dict[int, Disk], counts: bool) -> None:
    disk = Disk("r3")
    data_dir = opened(disk, 3, new=True)
    handle = receive(Receiver(disk, CELL_ID), sources)
    data_dir.install(Beginning(0, handle.instance, handle.history, handle.members.hex()), votes=counts)
    meta = read_meta(disk)
    assert (meta.begins.instance, meta.incarnation, snapshots(disk)) == (7, int(counts), [7])


def test_a_full_disk_keeps_the_newest_snapshot_that_can_be_read() -> None:
    disk = Disk("r1")
    data_dir = opened(disk, 1, new=True)
    for instance in (7, 9):
        take(disk, instance)
    disk.files[snapshot_name(9)].flip(400, 1)
    data_dir.keep_newest()
    assert snapshots(disk) == [7]


def test_a_log_is_synced_before_it_begins_later() -> None:
    """Under a relaxed policy the new copy of an entry may be in the page cache only, and the old one goes."""
    disk = Disk("r1")
    data_dir = opened(disk, 1, new=True, fsync="never")
    storage = Storage(disk, data_dir.segment_header(), fresh=True)
    take(disk, 7)
    storage.write(0, b"x" * 4096)
    data_dir.compact(Beginning(0, 7, 5, MEMBERS.hex()))
    for seed in range(5):
        disk.power_cut(Random(seed))
    assert storage.read(0, 4096) == b"x" * 4096


@pytest.mark.parametrize("damaged", [(), (7,), (9,), (7, 9)])
@pytest.mark.parametrize("taken", [(7,), (7, 9)])
def test_a_full_disk_costs_no_log_that_only_a_damaged_snapshot_replaces(
    taken: tuple[int, ...], damaged: tuple[int, ...]
) -> None:
    disk = Disk("r1")
    data_dir = opened(disk, 1, new=True)
    for instance in taken:
        take(disk, instance)
        if instance in damaged:
            disk.files[snapshot_name(instance)].flip(400, 1)
    face: Any = SimpleNamespace(delivered=lambda: 9, needs_from=lambda instance: 0, forget_log=lambda *log: None)
    storage: Any = SimpleNamespace(drop_before=lambda position, remove: None)
    bed = Bed(face, data_dir, storage)
    bed.complete(SnapshotFiles(bed.context, set).compact, 1)
    assert read_meta(disk).begins.instance == max({*taken} - {*damaged}, default=0)


def test_two_damaged_snapshots_do_not_hide_the_older_ones() -> None:
    peers = {1: Disk("r1"), 2: Disk("r2")}
    for peer, disk in peers.items():
        for instance in (5, 6 + peer):
            take(disk, instance)
        disk.files[snapshot_name(6 + peer)].flip(400, 1)
    receiver, taken = Receiver(Disk("r3"), CELL_ID), None
    for _ in range(20):
        wanted = receiver.ask([1, 2])
        try:
            taken = receiver.take(receiver.source, read_part(peers[receiver.source], wanted))
        except BadSnapshot:
            receiver.discard()
        if isinstance(taken, Handle):
            break
    assert isinstance(taken, Handle) and taken.instance == 5


@pytest.mark.parametrize("passes", range(7))
def test_a_start_copes_with_an_installation_that_failed(sources: dict[int, Disk], passes: int) -> None:
    """Whether meta.json names the snapshot by then is unknown."""
    disk, left = Disk("r3"), passes
    data_dir = opened(disk, 3, new=True)
    Storage(disk, data_dir.segment_header(), fresh=True)
    data_dir.begin("always", "boot", 1, 0)
    handle = receive(Receiver(disk, CELL_ID), sources)

    def trouble(operation: str) -> Exception | None:
        nonlocal left
        left -= 1
        return OSError(EIO, "Input/output error") if left < 0 else None

    disk.trouble = trouble
    with pytest.raises((OSError, InstallFailed)):
        data_dir.install(Beginning(0, handle.instance, handle.history, handle.members.hex()), votes=True)
    disk.trouble = None
    disk.release()
    data_dir = opened(disk, 3)
    start = start_up(data_dir, "boot", lambda _: load_core("cython").Replica(config(3)), load=load_snapshot)
    assert not data_dir.lost
    assert start.snapshot == data_dir.meta.begins.instance


@pytest.mark.parametrize("damaged", ["log.00000000", "meta.json", ""])
def test_a_start_takes_the_space_of_a_snapshot_that_has_come_in_part(damaged: str) -> None:
    """Otherwise each start would fail, since only a process that serves goes on with the parts or removes them."""
    disk, part = Disk("r3"), snapshot_name(7) + ARRIVING
    data_dir = opened(disk, 3, new=True)
    Storage(disk, data_dir.segment_header(), fresh=True).close()
    data_dir.begin("always", "boot", 1, 0)
    disk.release()
    disk.put(part, b"x")
    if damaged:
        disk.files[damaged].flip(20, 1)
    else:
        disk.lose(["reserve"])

    def trouble(operation: str) -> Exception | None:
        return OSError(ENOSPC, "No space left on device") if operation == "write" and part in disk.files else None

    def start() -> None:
        data_dir = opened(disk, 3)
        start_up(data_dir, "boot", lambda _: load_core("cython").Replica(config(3)), load=load_snapshot)
        data_dir.begin("always", "boot", 1, 0)

    disk.trouble = trouble
    with pytest.raises((OSError, NoSpaceToStart), match="No space left"):
        start()
    disk.release()
    start()


@pytest.mark.parametrize(("lacks", "delivered", "stays"), [
    ([], 6, [True, False]),  # no other replica answers, or the log goes on
    ([1], 6, [True, True]),
    ([], 7, [False, False]),
])  # fmt: skip
def test_parts_stay_while_the_log_may_need_them_and_has_room(
    sources: dict[int, Disk], lacks: list[int], delivered: int, stays: list[bool]
) -> None:
    disk = Disk("r3")
    data_dir = opened(disk, 3, new=True)
    part = snapshot_name(7) + ARRIVING
    disk.put(part, bytes(sources[1].files[snapshot_name(7)].data[:SNAPSHOT_PART_BYTES]))
    face: Any = SimpleNamespace(lacks=lambda: lacks, delivered=lambda: delivered, send_part=lambda *_: True)
    bed = Bed(face, data_dir)
    transfers = Transfers(bed.context)
    transfers.start()
    for transfers.is_disk_full, stay in zip((False, True), stays, strict=True):
        bed.advance(2 * LIMITS.transfer_retry_s)
        assert (part in disk.files) == stay


def test_a_replica_without_a_connection_does_not_hold_up_the_start_of_a_transfer() -> None:
    asked: list[int] = []
    face: Any = SimpleNamespace(
        lacks=lambda: [1, 2], delivered=lambda: 0, send_part=lambda peer, *_: asked.append(peer) or peer == 2)
    bed = Bed(face, opened(Disk("r3"), 3, new=True))
    Transfers(bed.context).start()
    bed.advance(LIMITS.answer_s)
    assert asked == [1, 2]


def test_a_request_pins_the_snapshot_that_answers_it(sources: dict[int, Disk]) -> None:
    face: Any = SimpleNamespace(delivered=int, needs_from=int, send_part=lambda *_: True)
    bed = Bed(face, SimpleNamespace(directory=sources[1], meta=SimpleNamespace(cell_id=CELL_ID)))
    transfers = Transfers(bed.context)
    transfers.on_frame(2, SNAPSHOT_FETCH, Part(0, 0, 0))
    for seconds, pinned in ((LIMITS.pin_s - 1, {7}), (2, set())):
        bed.advance(seconds)
        assert transfers.pinned() == pinned


def test_a_pin_ends_after_the_last_request() -> None:
    pins = Pins(LIMITS)
    pins.renew(0, 0, 7, 100)
    pins.renew(0, 0, 8, 100)
    pins.renew(10, 0, 7, 100)
    assert [pins.held(LIMITS.pin_s + later, 0) for later in (-1, 9, 10)] == [{7, 8}, {7}, set()]


def test_a_pin_lasts_while_its_replica_catches_up_from_the_log() -> None:
    pins = Pins(LIMITS)
    pins.renew(0, 0, 7, 100)
    pins.extend(LIMITS.pin_s - 1)
    assert pins.held(2 * LIMITS.pin_s - 2, 0) == {7}
    assert pins.held(2 * LIMITS.pin_s - 2, LIMITS.pin_growth_bytes + GROWTH * 100) == set()
    pins.extend(2 * LIMITS.pin_s)
    assert pins.held(2 * LIMITS.pin_s, 0) == set()


def test_a_slow_receiver_does_not_keep_the_log_from_being_compacted() -> None:
    pins, limit = Pins(LIMITS), 5 + LIMITS.pin_growth_bytes + GROWTH * 100
    for now_s, (position, held) in enumerate([(5, {7}), (limit - 1, {7}), (limit, set()), (limit + 1, set())]):
        pins.renew(now_s, position, 7, 100)
        assert pins.held(now_s, position) == held
