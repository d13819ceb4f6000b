"""Memory corruption (PML 6.2): it is found before anything is answered, and the affected replica exits."""

import mmap
import os
import re
from collections import defaultdict, deque
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import KINDS, T, tidy
from tests.core.store.test_block import PLAIN_ALLOCATOR
from tests.disk.test_datadir import open_dir
from tests.kit.hand import BEAT_US, LEASE_US, STEP_US, Cell

from fastpaxos_live import _core
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.disk.memory_faults import KEPT, Fault, blame_memory, is_open, keep_evidence, text_of
from fastpaxos_live.reference.store.databases import Databases
from fastpaxos_live.spec.formats import (
    COMPARE,
    FAULT_DEADLINE,
    FAULT_KEY,
    FAULT_START,
    FAULT_STATE,
    FAULT_SUM,
    FAULT_VALUE,
    SNAPSHOT_GIVEN_UP,
    SNAPSHOT_LAST,
    SNAPSHOT_MORE,
)
from fastpaxos_live.spec.limits import CHECKED_BYTES, ENTRY_SIZE_MAX, SCRUB_BYTES, SCRUB_SLOTS
from fastpaxos_live.spec.operations import FLAG_ABSOLUTE, OP_DEL, OP_SET

ALL_KEYS = 1 << 64

USES = """
GET key|MGET other key|GETRANGE key 0 0|STRLEN key|EXISTS other key|TYPE key|TTL key|DUMP key|OBJECT ENCODING key
GETBIT key 1|BITCOUNT key|BITPOS key 1|BITFIELD_RO key GET u8 0|LCS other key|SET key new|SET key new NX
SET key new EX 9
SETNX key new|MSET other 1 key 2|MSETNX new 1 key 2|GETSET key new|GETDEL key|GETEX key|GETEX key EX 9|INCR key
INCRBYFLOAT key 1|APPEND key more|SETRANGE key 0 new|SETBIT key 1 1|BITFIELD key GET u8 0|BITOP NOT new key
BITOP NOT key other|COPY key new|COPY other key REPLACE|RENAME key new|RENAME other key|MOVE key 1|DEL key|EXPIRE key 9
PERSIST key|DEBUG DIGEST-VALUE other key|FPL.MULTIOP IF VALUE key = 1
""".replace("\n", "|").strip("|").split("|")  # fmt: skip
WHOLE = "GET|MGET|GETSET|GETDEL|GETEX|DUMP|COPY key new|RENAME key new|MOVE|BITOP NOT new key|FPL|LCS|DEBUG"
WHOLE += "|APPEND|SETRANGE|SETBIT"  # the old bytes get a new checksum, too
OTHERS = "GET other|SET other 1|SCAN 0|KEYS *|DBSIZE|RANDOMKEY|SWAPDB 0 1|FLUSHALL|GET new".split("|")


def new(core: str, value: bytes = b"1234567") -> Any:
    probe = KINDS[core](3, 1 << 20, 2)
    probe.put([b"key"], value)
    probe.put([b"other"], b"7654321")
    return probe


def flip(probe: Any, key: bytes, bit: int, database: int = 0) -> None:
    """Change a bit of this key's value, and of no other."""
    random = Random(1)
    while probe.flip(database, place := random.getrandbits(64), bit)[0] != key:
        probe.flip(database, place, bit)


def faults(command: str, value: bytes, bit: int) -> list[Any]:
    """Return what both cores find when a command meets that bit changed."""
    found = []
    for core in KINDS:
        probe = new(core, value)
        flip(probe, b"key", bit)
        probe.feed(command.encode() + b"\r\n", T)
        found.append(probe.fault())
    return found


@pytest.mark.parametrize("command", USES)
def test_each_use_of_an_entry_checks_it(command: str) -> None:
    assert faults(command, b"1234567", 10) == [(FAULT_VALUE, 0, b"key", b"1634567", 10)] * 2


@pytest.mark.parametrize("size", [7, CHECKED_BYTES + 1])
@pytest.mark.parametrize("command", USES)
def test_each_use_of_a_deadline_checks_it(command: str, size: int) -> None:
    """Also if it has hidden the key now, or if the key gets another one: its old one is not found any more."""
    for bit in (0, 5, 19, 38):
        for core in KINDS:
            probe = new(core, b"1" * size)
            probe.feed(b"PEXPIRE key 600000\r\n", T)
            while probe.flip_fact(0, place := Random(bit).getrandbits(64), bit) != b"key":
                probe.flip_fact(0, place, bit)
                bit += 1
            probe.feed(command.encode() + b"\r\n", T)
            assert probe.fault()[:3] == (FAULT_DEADLINE, 0, b"key")
            while probe.scrub()[1] < 2:  # whatever the turn still does
                pass
            probe.expire(T + 700_000)


@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("size", [7, CHECKED_BYTES + 1])
@pytest.mark.parametrize("command", [b"FPL.VERSION key", b"FPL.MULTIOP IF VERSION key = 1 THEN 2 DEL key", b"GET key"])
def test_each_use_of_a_version_checks_it(core: str, size: int, command: bytes) -> None:
    probe = KINDS[core](3, 1 << 20, 2)
    probe.put([b"key"], b"1" * size)
    assert probe.flip_fact(0, 0, 3) == b"key"
    probe.feed(command + b"\r\n", T)
    assert probe.fault() == (FAULT_VALUE, 0, b"key", b"1" * min(size, CHECKED_BYTES), -1)


@pytest.mark.parametrize("core", KINDS)
def test_an_expired_key_whose_deadline_has_changed_is_missed(core: str) -> None:
    probe = KINDS[core](3, 1 << 20, 2)
    probe.feed(b"SET key 1 PX 50\r\n", T)
    assert probe.flip_fact(0, 0, 39) == b"key"
    probe.feed(b"SET other 1 PX 500\r\n", T)
    probe.expire(T + 60)
    assert probe.fault() == (FAULT_DEADLINE, 0, b"", b"", -1)


@pytest.mark.parametrize("core", KINDS)
def test_values_of_expired_keys_are_not_read(core: str) -> None:
    probe = KINDS[core](3, 1 << 20, 2)
    probe.feed(b"SET key value PX 50\r\n", T)
    probe.flip(0, 0, 3)
    probe.expire(T + 60)
    assert probe.fault() is None and probe.state()[0] == 0


def test_the_keys_of_the_reference_are_sorted_once() -> None:
    """The scrubber asks for them all the time, and clients add and remove some."""
    random, store = Random(7), Databases(3).of(0)
    order = store.in_order()
    for _ in range(3000):
        key = b"%d" % random.randrange(300)
        store.put(key, b"1", 0) if random.random() < 0.6 else store.delete(key)
    assert store.in_order() is order and order == sorted(order) and len(order) == store.size > 100


@pytest.mark.parametrize("command", OTHERS)
def test_no_other_entry_is_checked(command: str) -> None:
    assert faults(command, b"1234567", 10) == [None, None]


@pytest.mark.parametrize("command", USES)
def test_a_long_value_is_checked_if_all_of_it_is_used(command: str) -> None:
    value = b"1" * (CHECKED_BYTES + 1)
    is_whole = any(command.startswith(whole) for whole in WHOLE.split("|")) and command != "GETRANGE key 0 0"
    is_whole = is_whole and not command.startswith("GETBIT")
    seen = faults(command, value, 8 * CHECKED_BYTES + 3)
    assert seen == [(FAULT_VALUE, 0, b"key", value[:CHECKED_BYTES], -1) if is_whole else None] * 2


@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("size", [0, 1, 31, 32, 100, CHECKED_BYTES])
def test_the_bit_that_changed_is_known(core: str, size: int) -> None:
    value = bytes(range(256)) * 16
    for bit in {0, 7, 4 * size, 8 * size - 1, 8 * size, 8 * size + 63} - {-1}:
        probe = new(core, value[:size])
        flip(probe, b"key", bit)
        probe.feed(b"GET key\r\n", T)
        assert probe.fault()[0] == FAULT_VALUE and probe.fault()[4] == bit


def flip_in_heap(data: bytes, bit: int) -> int:
    """Change a bit of each copy of `data` that the allocator has given out; return their number."""
    with open("/proc/self/maps") as maps:
        first, *_, end = (int(at, 16) for line in maps if "[heap]" in line for at in line.split()[0].split("-"))
    # The heap may shrink meanwhile. Through this file, that is an error of a read, and no segmentation fault.
    step, pattern, places = 1 << 20, re.compile(re.escape(data)), []
    with open("/proc/self/mem", "r+b", buffering=0) as memory, mmap.mmap(-1, step + len(data) - 1) as part:
        for start in range(first, end, step):
            with suppress(OSError):
                size = os.preadv(memory.fileno(), [part], start)
                places += [start + found.start() for found in pattern.finditer(part, 0, size)]
        changed = bytes([data[bit >> 3] ^ 1 << (bit & 7)])  # `data` may be among the copies
        for at in places:
            with suppress(OSError):
                os.pwrite(memory.fileno(), changed, at + (bit >> 3))
    return len(places)


USES_OF_A_KEY: dict[str, Callable[[Any], object]] = {
    "read": lambda probe: probe.feed(b"GET %b\r\n" % key_of(7), T),
    "delete": lambda probe: probe.feed(b"DEL %b\r\n" % key_of(7), T),
    "grow": lambda probe: probe.put([b"other %d" % number for number in range(200)], b""),
    "scrub": lambda probe: [probe.scrub() for _ in range(20)],
    "keys": lambda probe: probe.feed(b"KEYS *\r\n", T),
    "scan": lambda probe: probe.feed(b"SCAN 0 COUNT 1000\r\n", T),
}


def key_of(number: int, more: int = 0) -> bytes:
    """Return a key without a copy of it that stays in memory."""
    return b"a-key-that-is-long-enough-to-be-found-with-the-number-%d" % (number + 1_000_000) + b"." * more


@PLAIN_ALLOCATOR
@pytest.mark.long(but=4)
@pytest.mark.parametrize("use", USES_OF_A_KEY)
@pytest.mark.parametrize("bit", [0, 77, 300])
def test_a_key_that_changed_is_found(use: str, bit: int) -> None:
    """Only the compiled core has keys in its own memory, twice: as a hash in the table, too."""
    probe = _core.Probe(3, 1 << 20, 2)
    probe.put([key_of(number) for number in range(80)], b"value")
    tidy(probe)
    assert flip_in_heap(key_of(7), bit)
    USES_OF_A_KEY[use](probe)
    changed = bytearray(key_of(7))
    changed[bit >> 3] ^= 1 << (bit & 7)
    assert probe.fault() == (FAULT_KEY, 0, changed, b"value", bit)


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("use", ["keys", "scan"])
def test_a_long_key_that_changed_is_not_listed(use: str) -> None:
    """Its entry has its hash, which is still right."""
    probe = _core.Probe(3, 1 << 20, 2)
    probe.put([key_of(number, ENTRY_SIZE_MAX) for number in range(80)], b"value")
    assert flip_in_heap(key_of(7, ENTRY_SIZE_MAX), 77)
    USES_OF_A_KEY[use](probe)
    assert probe.fault()[0] == FAULT_KEY


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("value_bytes", [5, 20_000])
def test_the_scrubber_finds_a_long_key_that_changed(value_bytes: int) -> None:
    probe = _core.Probe(3, 1 << 20, 2)
    probe.put([key_of(7, 5000)], bytes(value_bytes))
    assert flip_in_heap(key_of(7, 5000), 77)
    USES_OF_A_KEY["scrub"](probe)
    assert probe.fault() is not None


def filled(core: str, keys: int, value_bytes: int, databases: int = 1) -> Any:
    """Return a probe with many keys; every third one has a deadline, and some of these are expired and not removed."""
    random = Random(keys)
    probe = KINDS[core](keys, 1 << 20, 2)
    for number in range(keys):
        value = random.randbytes(random.randrange(value_bytes + 1))
        deadline = T + random.randrange(1, 3000) if number % 3 == 0 else 0
        operation = op_encode(
            OP_SET, FLAG_ABSOLUTE if deadline else 0, deadline, [(b"key %d" % number, value)], number % databases * 3)
        probe.run(operation, T)
    return probe


@pytest.mark.parametrize(
    "keys, value_bytes, databases",
    [(0, 0, 1), (1, 10, 1), (40, 100, 3), (4 * SCRUB_SLOTS, 8, 2), (50, SCRUB_BYTES // 4, 2), (700, 3000, 1)])
def test_all_entries_are_checked_in_steps(keys: int, value_bytes: int, databases: int) -> None:
    probes = [filled(core, keys, value_bytes, databases) for core in KINDS]
    checked = 0
    for sweep in (1, 2, 3):
        steps = [(0, 0, 0), (0, 0, 0)]
        while steps[0][1] < sweep:
            steps = [probe.scrub() for probe in probes]
            assert steps[0] == steps[1]
            assert steps[0][0] <= SCRUB_BYTES + value_bytes
        assert steps[0][2] - checked == keys
        checked = steps[0][2]
    assert [probe.fault() for probe in probes] == [None, None]


@pytest.mark.parametrize("core", KINDS)
def test_a_fault_in_any_entry_is_found(core: str) -> None:
    random = Random(5)
    for _ in range(20):
        probe = filled(core, 300, 100, 2)
        probe.expire(T + 1000) if random.random() < 0.5 else None
        key, _ = probe.flip(random.choice((0, 3)), random.getrandbits(64), random.getrandbits(9))
        while not probe.scrub()[1]:
            pass
        assert probe.fault()[0] == FAULT_VALUE and probe.fault()[2] == key


@pytest.mark.long(but=1)
@pytest.mark.parametrize("core", KINDS)
def test_a_replica_with_a_fault_goes_on_until_it_is_written_down(core: str) -> None:
    """Deadlines are not kept in order any more."""
    for place in range(20):
        probe, keys = KINDS[core](5, 1 << 20, 2), [b"%d" % i for i in range(2000)]
        for i, key in enumerate(keys):
            probe.run(op_encode(OP_SET, FLAG_ABSOLUTE, T + i, [(key, b"v" * 20)]), 1)
        probe.flip(0, place << 59, 3)
        probe.run(op_encode(OP_DEL, 0, 0, [(key, b"") for key in keys]), 1)
        assert probe.fault() is not None
        tidy(probe)


@pytest.mark.parametrize("core", KINDS)
@pytest.mark.parametrize("touched", [False, True])
def test_no_snapshot_has_a_fault(core: str, touched: bool) -> None:
    """Whether the bit changes before the snapshot begins, or while it is taken."""
    probe = filled(core, 2000, 300)
    assert probe.begin_snapshot()
    assert probe.step_snapshot()[0] == SNAPSHOT_MORE
    if touched:
        probe.run(op_encode(OP_SET, 0, 0, [(b"key 7", b"new")]), T)
    probe.flip(0, ALL_KEYS - (1 << 50), 3)  # one of the last entries
    state = SNAPSHOT_MORE
    while state == SNAPSHOT_MORE:
        state, *chunk = probe.step_snapshot()
    assert (state, chunk) == (SNAPSHOT_GIVEN_UP, [0, 0, 0, b""])
    assert probe.fault()[0] == FAULT_VALUE


@pytest.mark.parametrize("core", KINDS)
def test_no_snapshot_lacks_a_key_whose_version_seems_later(core):
    probe = KINDS[core](3, 1 << 20, 2)
    probe.feed(b"SET key 1\r\nSET other 2\r\n", T)
    assert probe.flip_fact(0, 0, 30) and probe.begin_snapshot()
    assert [probe.step_snapshot()[0] for _ in range(2)] == [SNAPSHOT_MORE, SNAPSHOT_GIVEN_UP]
    assert probe.fault()[0] == FAULT_SUM


# --- cells
class Far(Cell):
    """A cell in which frames may be on their way for long."""

    def __init__(self, *args: Any, **more: Any) -> None:
        super().__init__(*args, **more)
        self.away_us: dict[tuple[int, int], int] = {}  # (sender, receiver): how long
        self.late: dict[tuple[int, int, int], deque[tuple[int, bytes]]] = defaultdict(deque)

    def passed(self, sender: int, receiver: int, channel: int, data: bytes) -> bytes:
        late, arrived = self.late[sender, receiver, channel], b""
        late.append((self.now_us + self.away_us.get((sender, receiver), 0), data))
        while late and late[0][0] <= self.now_us:
            arrived += late.popleft()[1]
        return arrived


def cell_of(core: str, replicas: int = 3, **more: Any) -> Far:
    """Return a cell with some keys, whose replicas have compared their states."""
    cell = Far(core, replicas, **more)
    cell.start()
    master = cell.master()
    cell.feed_client(master, *(b"SET key%d value%d" % (number, number) for number in range(20)))
    cell.settle()
    cell.run(2 * LEASE_US)
    assert all(replica.checks()["same_us"] for replica in cell.replicas.values())
    return cell


def found(cell: Cell) -> dict[int, int]:
    """Return the replicas that found a fault, with the fault."""
    return {me: replica.fault()[0] for me, replica in cell.replicas.items() if replica.fault() is not None}


@pytest.mark.long(but=1)
def test_equal_states_stay_equal(core: str) -> None:
    """Under constant load, with expired keys, several databases, restarts and other masters."""
    cell = cell_of(core)
    for _ in range(2):
        master = cell.master()
        before = {me: cell.replicas[me].checks()["compared"] for me in cell.others(master)}
        for number in range(400):
            cell.feed_client(master, b"SET key%d %d PX 20" % (number % 30, number), b"SELECT %d" % (number % 3))
            cell.step()
        for me, compared in before.items():
            assert cell.replicas[me].checks()["compared"] > compared + 5
        assert not found(cell) and not cell.sent(COMPARE)
        cell.stop(master)
        cell.master(*cell.others(master))
        cell.boot(master)
        cell.settle()


@pytest.mark.long(but=2)
@pytest.mark.parametrize("replicas", [3, 5])
@pytest.mark.parametrize("is_master", [False, True])
def test_a_replica_that_diverges_from_a_majority_exits(core: str, replicas: int, is_master: bool) -> None:
    cell = cell_of(core, replicas)
    master = cell.master()
    odd = master if is_master else cell.others(master)[-1]
    cell.replicas[odd].flip_sum(0, 40)
    cell.until(lambda: found(cell), LEASE_US)
    cell.run(LEASE_US // 2)
    assert found(cell) == {odd: FAULT_STATE}


def test_a_state_that_was_never_right_is_known(core: str) -> None:
    cell = cell_of(core)
    odd = cell.others(cell.master())[0]
    cell.stop(odd)
    cell.boot(odd)
    cell.replicas[odd].flip_sum(0, 3)
    cell.until(lambda: found(cell))
    assert found(cell) == {odd: FAULT_START}


@pytest.mark.long(but=1)
def test_two_alone_do_not_decide(core: str) -> None:
    """Neither ends, and the one with a fault in an entry finds it soon; else the third decides when it is back."""
    cell = cell_of(core)
    master = cell.master()
    odd, away = cell.others(master)
    cell.stop(away)
    cell.replicas[odd].flip_sum(0, 3)
    cell.run(4 * LEASE_US)
    assert not found(cell)
    for _ in range(2 * LEASE_US // STEP_US):
        cell.step()
        assert all(replica.checks()["doubted"] for replica in cell.replicas.values())
    cell.boot(away)
    cell.until(lambda: found(cell))
    assert found(cell) == {odd: FAULT_STATE}


@pytest.mark.long(but=1)
@pytest.mark.parametrize("is_master", [False, True])
def test_no_other_replica_confirms_a_wrong_state(core: str, is_master: bool) -> None:
    """So it gets into no snapshot, from which a third one might start, and outvote the right one."""
    cell = cell_of(core)
    master = cell.master()
    other, away = cell.others(master)
    cell.stop(away)
    began = cell.now_us
    cell.run(LEASE_US)
    assert all(replica.checks()["same_us"] > began for replica in cell.replicas.values())
    cell.replicas[master if is_master else other].flip_sum(0, 3)
    cell.run(4 * BEAT_US)  # the last confirmation is on its way
    began = cell.now_us
    for number in range(4 * LEASE_US // STEP_US):
        cell.feed_client(master, b"SET key%d %d" % (number % 30, number))
        cell.step()
    assert all(replica.checks()["same_us"] < began for replica in cell.replicas.values())


@pytest.mark.long(but=2)
@pytest.mark.parametrize("quorum_reads", [False, True])
@pytest.mark.parametrize("away_us", [5_000, 25_000, 60_000])
def test_the_third_one_decides_from_far_away(core: str, away_us: int, quorum_reads: bool) -> None:
    """It learns of an instance later than it is asked about it, and its answer comes late."""
    cell = cell_of(core, quorum_reads=quorum_reads)
    master = cell.master()
    odd, away = cell.others(master)
    cell.away_us = {(one, other): away_us for one in cell.ids for other in cell.ids if away in (one, other)}
    cell.run(LEASE_US // 4)
    cell.replicas[odd].flip_sum(0, 3)
    end = cell.now_us + LEASE_US
    while not found(cell) and cell.now_us < end:
        cell.feed_client(master, b"SET key%d %d" % (cell.now_us % 50, cell.now_us), b"GET key1")
        cell.step()
    assert found(cell) == {odd: FAULT_STATE}


@pytest.mark.long(but=1)
def test_a_master_that_no_follower_confirms_is_not_right(core: str) -> None:
    cell = cell_of(core, 2)
    master = cell.master()
    cell.stop(master)
    cell.boot(master)
    cell.replicas[master].flip_sum(0, 3)
    cell.master()
    cell.run(3 * LEASE_US)
    assert not any(replica.checks()["same_us"] for me, replica in cell.replicas.items() if me == master)


@pytest.mark.long(but=1)
def test_a_suspicion_ends_when_the_states_agree_again(core: str) -> None:
    cell = cell_of(core)
    master = cell.master()
    odd, away = cell.others(master)
    cell.stop(away)
    cell.replicas[odd].flip_sum(0, 3)
    cell.until(lambda: cell.replicas[odd].checks()["doubted"])
    cell.replicas[odd].flip_sum(0, 3)
    cell.run(4 * LEASE_US)
    assert not any(replica.checks()["doubted"] for replica in cell.replicas.values())


def test_no_reply_leaves_after_a_fault(core: str) -> None:
    cell = Cell(core, 1).start()
    assert cell.ask(cell.master(), b"SET key value") == b"+OK\r\n"
    cell.replicas[1].flip(0, 0, 5)
    cell.replies[1] = b""
    cell.feed_client(1, b"GET key", b"SET other 1")
    cell.run(LEASE_US)
    assert cell.replies[1] == b"" and found(cell) == {1: FAULT_VALUE}


def test_no_lock_has_two_owners(core: str) -> None:
    """The deadline of a lock changes, so that it seems to be free."""
    cell = Cell(core, 1).start()
    assert cell.ask(cell.master(), b"SET lock one NX PX 600000") == b"+OK\r\n"
    cell.replicas[1].flip_fact(0, 0, 39)
    cell.replies[1] = b""
    cell.feed_client(1, b"SET lock two NX PX 600000")
    cell.run(LEASE_US)
    assert cell.replies[1] == b"" and found(cell) == {1: FAULT_DEADLINE}


def test_the_scrubber_finds_what_no_client_asks_for(core: str) -> None:
    cell = cell_of(core)
    for me in cell.ids:
        cell.replicas[me].flip(0, 1 << 63, 5)
    cell.until(lambda: len(found(cell)) == 3, 3 * LEASE_US)  # it has been idle for two, and may rest for as long


def test_the_scrubber_gets_beyond_its_first_step(core: str) -> None:
    cell = Cell(core, 1).start()
    pairs = b" ".join(b"%d v" % key for key in range(4 * SCRUB_SLOTS))
    assert cell.ask(cell.master(), b"MSET " + pairs) == b"+OK\r\n"
    cell.replicas[1].flip(0, 1 << 63, 5)
    cell.until(lambda: found(cell), 10 * LEASE_US)


def test_a_snapshot_of_a_wrong_sum_is_given_up(core: str) -> None:
    cell = Cell(core, 1).start()
    assert cell.ask(cell.master(), b"SET key value") == b"+OK\r\n"
    replica = cell.replicas[1]
    replica.flip_sum(0, 1)
    replica.begin_snapshot()
    assert [replica.step_snapshot()[0] for _ in range(2)] == [SNAPSHOT_MORE, SNAPSHOT_GIVEN_UP]
    assert replica.fault()[0] == FAULT_SUM
    assert SNAPSHOT_LAST not in (SNAPSHOT_MORE, SNAPSHOT_GIVEN_UP)


# --- evidence
@pytest.mark.parametrize("fault, text", [
    (Fault(FAULT_VALUE, 2, b"k\n", b"v", 3), "the value of key 'k\\n' of database 2 is not as it was written: bit 3"),
    (Fault(FAULT_VALUE, 0, b"k", b"v", 8), "not as it was written: a bit of its checksum has changed"),
    (Fault(FAULT_VALUE, 0, b"k" * 100, b"v", -1), "k'... of database 0 is not as it was written"),
    (Fault(FAULT_KEY, 0, b"k", b"v", 7), "key 'k' of database 0 is not as it was written: bit 7 of byte 0 has changed"),
    (Fault(FAULT_DEADLINE, 0, b"k", b"v", -1), "the deadline of key 'k'"),
    (Fault(FAULT_SUM, 4, b"", b"", -1), "the entries of database 4"),
    ])  # fmt: skip
def test_a_fault_is_one_line(fault: Fault, text: str) -> None:
    line = text_of(fault, 9)
    assert line.startswith("memory fault after instance 9: ") and text in line and "\n" not in line


def keep(path: Path, fault: Fault, times: int = 1, then: Callable[[Any], None] = lambda data_dir: None) -> Any:
    data_dir = open_dir(path, replicas=3)
    for _ in range(times):
        keep_evidence(data_dir, fault, 9, T)
    then(data_dir)
    data_dir.close()
    return open_dir(path, replicas=3)


def test_the_evidence_is_kept_for_the_next_process(tmp_path: Path) -> None:
    path = tmp_path / "r2"
    open_dir(path, new=True, replicas=3).close()
    data_dir = keep(path, Fault(FAULT_VALUE, 0, b"k", b"v", 3), KEPT + 1)
    assert is_open(data_dir) and len(data_dir.faults()) == KEPT
    assert data_dir.faults()[-1].items() >= {"key": b"k".hex(), "value": b"v".hex(), "bit": 3}.items()
    data_dir.close()
    data_dir = keep(path, Fault(FAULT_STATE, 0, b"", b"", -1), then=blame_memory)
    assert not is_open(data_dir) and data_dir.faults()[-1]["at_fault"] == "memory"
    data_dir.close()
    (path / "faults.json").write_text("{")
    data_dir = open_dir(path, replicas=3)
    assert data_dir.faults() == [] and not is_open(data_dir)


def test_another_state_is_no_memory_fault() -> None:
    for what, text in ((FAULT_STATE, "did not before"), (FAULT_START, "since it started")):
        line = text_of(Fault(what, 0, b"", b"", -1), 9)
        assert line.startswith("state divergence after instance 9: a majority") and text in line


def test_no_disk_is_thrown_away(tmp_path: Path) -> None:
    """A process that has had another state since its start is followed by one more. Then an operator decides."""
    path = tmp_path / "r2"
    open_dir(path, new=True, replicas=3).close()
    (path / "log.00000000").touch()
    data_dir = open_dir(path, replicas=3)
    for what, may_help in (
        (FAULT_START, True), (FAULT_START, False), (FAULT_START, False), (FAULT_STATE, True), (FAULT_START, True),
    ):  # fmt: skip
        assert keep_evidence(data_dir, Fault(what, 0, b"", b"", -1), 9, T) is may_help
    blame_memory(data_dir)
    assert keep_evidence(data_dir, Fault(FAULT_START, 0, b"", b"", -1), 9, T)
    data_dir.close()
    assert [file.name for file in path.glob("*log.*")] == ["log.00000000"]
