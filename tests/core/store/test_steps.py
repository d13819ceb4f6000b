"""No step of the store takes long, however many keys there are, and no client can see that work is done in parts."""

import ctypes
import os
import re
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path
from typing import Any

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st
from tests.core.store.probes import KINDS, MIB, PROBES, SEED, T, apply, pair, set_operation, tidy
from tests.core.store.test_block import PLAIN_ALLOCATOR
from tests.kit.allocator import mallinfo
from xxhash import xxh64_intdigest

from fastpaxos_live import _core
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.mutants.core_mutant import load_mutant
from fastpaxos_live.reference.api import probe as reference_probe
from fastpaxos_live.server.memory import give_back
from fastpaxos_live.spec import limits
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import (
    FLAG_KEEP,
    OP_DBSIZE,
    OP_DEL,
    OP_EXISTS,
    OP_FLUSH,
    OP_GET,
    OP_INCRBY,
    OP_MSET,
    OP_MSETNX,
    OP_PERSIST,
    OP_SET,
    OP_TTL,
)

Values = list[tuple[int, list[bytes]]]
"""The time of each, and its operations."""


def new_keys(operation: bytes) -> int:
    """Return the most keys that an operation can add."""
    return int.from_bytes(operation[4:8], "little")


def excess(probe: Any, values: Values) -> str | None:
    """Apply the log entries; return a description of the first that took more work than allowed, or None."""
    before = probe.work()
    for time_ms, operations in values:
        apply(probe, time_ms, operations)
        now = probe.work()
        _, moved, swept, removed, size = (b - a for a, b in zip(before, now, strict=True))
        keys = sum(map(new_keys, operations))
        flushes = sum(not new_keys(operation) for operation in operations)
        steps = 1 + len(operations)  # each step removes expired keys
        if moved > limits.MOVED_SLOTS * keys:
            return f"{moved} slots moved for {keys} new keys"
        if swept > limits.SWEPT_SLOTS * keys + limits.FLUSHED_SLOTS * flushes:
            return f"{swept} slots swept for {keys} new keys and {flushes} times FLUSHALL"
        if removed > limits.REMOVED_KEYS + limits.REMOVED_KEYS_EACH * len(operations):
            return f"{removed} keys removed by {len(operations)} operations"
        if size >= steps * (limits.REMOVED_BYTES + LARGEST):
            return f"{size} bytes removed by {len(operations)} operations"
        before = now
    return None


LARGEST = 1 << 20  # value in these tests
FLUSH = op_encode(OP_FLUSH, 0, 0, [])
KEYS = st.integers(0, 6000)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("keys"), KEYS, st.integers(0, 3000), st.sampled_from([0, 0, T, T + 5])),
        st.tuples(st.just("delete"), KEYS, st.integers(0, 300), st.just(0)),
        st.tuples(st.just("flush"), st.just(0), st.integers(1, 3), st.just(0)),
        st.tuples(st.just("time"), st.just(0), st.integers(0, 4), st.just(0)),
        st.tuples(st.just("tidy"), st.just(0), st.just(1), st.just(0)),
    ),
    max_size=12,
)  # fmt: skip
Steps = list[tuple[str, int, int, int]]
# The steps that reveal each planted bug below.
GROWTH: Steps = [("keys", 0, 100, 0)]
DUE: Steps = [("keys", 0, 3000, T), ("time", 0, 4, 0)]
SHRINKS: Steps = [("keys", 0, 3000, 0), ("delete", 9, 2991, 0), ("keys", 9, 900, T), ("delete", 0, 800, 0)]
FLUSHES: Steps = [("keys", 0, 3000, 0), ("flush", 0, 1, 0), ("keys", 0, 20, 0), ("flush", 0, 1, 0)]


def values_of(steps: Steps) -> Iterator[tuple[str, Values]]:
    """Yield the log entries of each step; new keys come first one alone, then 500 in each entry."""
    time_ms = 1
    for what, first, count, deadline_ms in steps:
        values: Values = []
        if what == "keys":
            names = [b"%d" % key for key in range(first, first + count)]
            parts = [names[:1]] + [names[at : at + 500] for at in range(1, count, 500)]
            values = [(time_ms, [set_operation(key, b"v", deadline_ms) for key in part]) for part in parts]
        elif what == "delete":
            values = [(time_ms, [op_encode(OP_DEL, 0, 0, [(b"%d" % key, b"")])]) for key in range(first, first + count)]
        elif what == "flush":
            values = [(time_ms, [FLUSH] * count)]
        elif what == "time":
            time_ms = max(time_ms, T + 2 * count)
            values = [(time_ms, [])]
        yield what, values


def run(probe: Any, steps: Steps) -> str | None:
    for what, values in values_of(steps):
        if what == "tidy":
            probe.tidy()
        problem = excess(probe, values)
        if problem:
            return problem
    return None


@settings(deadline=None, max_examples=25)
@given(STEPS)
@example(GROWTH)
@example(DUE)
@example(FLUSHES)
@example(SHRINKS)
@example([*SHRINKS[:3], ("time", 0, 4, 0), ("keys", 5000, 50, 0)])
def test_each_log_entry_does_a_bounded_part_in_both_cores(steps: Steps) -> None:
    probes = pair(SEED, 1000)
    found = [run(probe, steps) for probe in probes]
    assert found == [None, None]
    reference, compiled = probes
    compiled.check()
    assert compiled.state() == reference.state()
    assert compiled.work() == reference.work()
    assert compiled.weighed() == reference.weighed()
    assert compiled.tidy() == reference.tidy()


PLANTED = {
    "grow at once": (
        "reference/store/store",
        "shared.moved += self.move(MOVED_SLOTS)", "shared.moved += self.move(self.old_slots)", GROWTH),
    "remove all that is expired at once": (
        "reference/store/store",
        "while keys and room > 0 and 0 < self.next_deadline", "while 0 < self.next_deadline", DUE),
    "finish clearing at once when the next clear comes": (
        "reference/store/table",
        "self.swept += self.sweep(FLUSHED_SLOTS)", "self.swept += self.sweep(self.garbage)", FLUSHES),
    "clear at once": (
        "reference/store/table", "self.shared.garbage += slots", "self.shared.swept += slots", FLUSHES),
    "finish sweeping with the next new key": (
        "reference/store/store",
        "shared.swept += shared.sweep(SWEPT_SLOTS)", "shared.swept += shared.sweep(shared.garbage)",
        FLUSHES[:3]),
    "remove as much with each write as with each value": (
        "reference/store/store", "self.remove_expired(REMOVED_KEYS_EACH,", "self.remove_expired(1024,",
        [("keys", 0, 6000, T), ("time", 0, 0, 0), ("keys", 9000, 2, 0)]),
}  # fmt: skip


@pytest.mark.parametrize("name", PLANTED)
def test_a_planted_bug_is_found(name: str) -> None:
    module, old, new, steps = PLANTED[name]
    package = load_mutant(old, new, module).__package__
    probe = import_module(f"{package}.probe").Probe(SEED, 1000, 2)
    assert run(probe, steps) is not None
    assert run(reference_probe.Probe(SEED, 1000, 2), steps) is None


@PROBES
def test_large_values_are_removed_by_their_bytes(make: Any) -> None:
    probe = make(SEED, LARGEST, 2)
    for key in range(40):
        apply(probe, 1, [set_operation(b"%d" % key, b"v" * LARGEST, T)])
    apply(probe, T, [])
    parts = [probe.work()[3]]
    while probe.state()[3]:
        apply(probe, T, [])
        parts.append(probe.work()[3] - sum(parts))
    assert parts == [16, 16, 8]


@PROBES
def test_expired_keys_are_removed_as_fast_as_they_come(make: Any) -> None:
    """A cell that is never idle removes keys as fast as it gets them."""
    probe = make(SEED, 1000, 2)
    for i in range(4):
        keys = [set_operation(b"%d" % key, b"v", T + i + 1) for key in range(3000 * i, 3000 * (i + 1))]
        apply(probe, T + i, keys)
    apply(probe, T + 9, [])
    assert probe.work()[3] >= 3 * 3000


# --- invisible parts
HIDDEN = 1400


def with_hidden(make: Any) -> Any:
    """Return a probe with more expired keys than one log entry removes, and with keys that are still valid."""
    probe = make(SEED, 1000, 2)
    apply(probe, 1, [set_operation(b"%d" % key, b"v", T) for key in range(HIDDEN)])
    apply(probe, 1, [*(set_operation(key, b"v", T + 1) for key in (b"stays", b"last")), set_operation(b"plain")])
    apply(probe, T, [])
    probe.check()
    return probe


def ask(probe: Any, opcode: int, *keys: bytes, arg: int = 0, flags: int = 0, value: bytes = b"") -> bytes:
    return probe.run(op_encode(opcode, flags, arg, [(key, value) for key in keys]), T)


@PROBES
def test_hidden_keys_are_not_there(make: Any) -> None:
    probe = with_hidden(make)
    assert probe.work()[3] == limits.REMOVED_KEYS
    assert probe.state()[:2] == (3, 2)
    assert ask(probe, OP_DBSIZE) == b":3\r\n"
    for key in (b"%d" % key for key in range(HIDDEN)):
        assert ask(probe, OP_GET, key) == b"$-1\r\n"
        assert ask(probe, OP_EXISTS, key, b"stays") == b":1\r\n"
        assert ask(probe, OP_TTL, key, arg=1) == b":-2\r\n"
    assert not probe.reads_expired(op_encode(OP_DBSIZE, 0, 0, []), T)
    assert probe.reads_expired(op_encode(OP_DBSIZE, 0, 0, []), T + 1)
    assert not probe.reads_expired(op_encode(OP_GET, 0, 0, [(b"7", b"")]), T + 1)
    assert probe.reads_expired(op_encode(OP_GET, 0, 0, [(b"stays", b"")]), T + 1)


@PROBES
@pytest.mark.parametrize(
    ("opcode", "flags", "arg", "value", "reply"),
    [
        (OP_DEL, 0, 0, b"", b":0\r\n"),
        (OP_PERSIST, 0, 0, b"", b":0\r\n"),
        (OP_INCRBY, 0, 5, b"", b":5\r\n"),
        (OP_MSETNX, 0, 0, b"new", b":1\r\n"),
        (OP_SET, FLAG_KEEP, 0, b"new", b"+OK\r\n"),
    ],
)
def test_a_write_to_a_hidden_key_creates_a_new_one(
    make: Any, opcode: int, flags: int, arg: int, value: bytes, reply: bytes
) -> None:
    probe = with_hidden(make)
    for number in range(HIDDEN):  # hidden or removed, it is the same
        key = b"%d" % number
        assert ask(probe, opcode, key, arg=arg, flags=flags, value=value) == reply
        if opcode in (OP_DEL, OP_PERSIST):
            continue
        assert ask(probe, OP_TTL, key, arg=1) == b":-1\r\n"
        assert probe.state()[:2] == (4 + number, 2)
    probe.check()
    while 0 < probe.state()[3] <= T:
        apply(probe, T, [])
    probe.check()
    assert probe.state()[0] == (3 if opcode in (OP_DEL, OP_PERSIST) else 3 + HIDDEN)


@PROBES
def test_what_is_hidden_is_cleared_as_well(make: Any) -> None:
    probe = with_hidden(make)
    apply(probe, T, [FLUSH, op_encode(OP_MSET, 0, 0, [(b"a", b"1"), (b"b", b"2")])])
    fresh = make(SEED, 1000, 2)
    apply(fresh, T, [op_encode(OP_MSET, 0, 0, [(b"a", b"1"), (b"b", b"2")])])
    assert probe.state() == fresh.state()
    while probe.tidy():
        probe.check()
    assert probe.state() == fresh.state()


@pytest.mark.long(but=1)
@pytest.mark.parametrize("spread", [1, 50, 100_000], ids=lambda spread: f"{spread} deadlines")
def test_any_number_of_deadlines(spread: int) -> None:
    """Compare the tree of deadlines, wide and deep, with the sorted list of the reference."""
    probes = pair(SEED, 1000)
    for i in range(12):
        keys = range(3000 * i, 3000 * i + 2500)
        operations = [set_operation(b"%d" % (key * 31 % 9000), b"v", T + key * 7919 % spread) for key in keys]
        operations += [op_encode(OP_DEL, 0, 0, [(b"%d" % key, b"")]) for key in range(i, 9000, 17)]
        operations += [op_encode(OP_PERSIST, 0, 0, [(b"%d" % key, b"")]) for key in range(i, 9000, 23)]
        for probe in probes:
            apply(probe, T - 1 + i * spread // 14, operations)
        reference, compiled = probes
        compiled.check()
        assert compiled.state() == reference.state()
        assert compiled.work() == reference.work()


# --- memory, which is also given back in parts


def resident() -> int:
    with open("/proc/self/statm") as file:
        return int(file.read().split()[1]) * os.sysconf("SC_PAGE_SIZE")


def tidied(probe: Any) -> int:
    """Let a probe give its memory back in turns, none of which returns much. Return the bytes still resident."""
    last, left = resident(), True
    while left:
        left = probe.tidy()
        assert last - resident() < 16 * MIB
        last = resident()
    return last


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("size", [50_000, 100_000, 250_000])
def test_much_memory_is_not_given_back_at_once(size: int) -> None:
    give_back()
    probe, total = _core.Probe(SEED, 1000, 2), 100 * MIB
    for key in range(total // size):
        apply(probe, T, [set_operation(b"%d" % key, b"v" * size)])
    apply(probe, T, [FLUSH])
    first = resident()
    assert first - tidied(probe) > total // 2


@PLAIN_ALLOCATOR
def test_memory_of_small_keys_is_given_back_as_well() -> None:
    give_back()
    probe, first = _core.Probe(SEED, 1000, 2), resident()
    probe.put([b"%d" % key for key in range(400_000)], b"v" * 200)
    full = resident()
    apply(probe, T, [FLUSH])
    assert tidied(probe) - first < (full - first) // 3


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("left", [0, 40_000])
def test_memory_of_deleted_keys_is_given_back_when_no_key_is_left(left: int) -> None:
    """The last ones are deleted as well, or cleared."""
    give_back()
    probe, first = _core.Probe(SEED, 1000, 2), resident()
    keys = [b"%d" % key for key in range(400_000)]
    probe.put(keys, b"v" * 200)
    full = resident()
    for at in range(left, len(keys), 1000):
        probe.run(op_encode(OP_DEL, 0, 0, [(key, b"") for key in keys[at : at + 1000]]), T)
        probe.tidy()
    if left:
        apply(probe, T, [FLUSH])
    assert tidied(probe) - first < (full - first) // 3


def test_what_is_left_of_a_large_value_is_given_back_by_turns_as_well() -> None:
    """This also happens without further writes; afterwards no work is left."""
    probe = _core.Probe(SEED, 1000, 2)
    apply(probe, T, [set_operation(b"a", b"v" * 30 * MIB)])
    apply(probe, T, [op_encode(OP_DEL, 0, 0, [(b"a", b"")])])
    turns = 1
    while probe.tidy():
        turns += 1
    assert 2 <= turns <= 9


def test_small_blocks_are_joined_one_by_one() -> None:
    give_back()
    before = mallinfo().fsmblks  # of other threads, from earlier on
    probe = _core.Probe(SEED, 1000, 2)
    for first in range(0, 50_000, 100):
        apply(probe, T, [set_operation(b"%d" % key) for key in range(first, first + 100)])
    apply(probe, T, [FLUSH])
    tidy(probe)
    assert mallinfo().fsmblks <= before  # free blocks that wait to be joined


@PROBES
@pytest.mark.parametrize("level", range(1, LEVEL_MAX + 1))
def test_the_removal_of_expired_keys_stays_within_a_level(make: Any, level: int) -> None:
    """Replicas with different effects would diverge, and exit. tests/releases/test_frozen_levels.py has the others."""
    sums = dict.fromkeys((1, 2, 3, 4, 5), 6210030151262190589)
    sums |= dict.fromkeys((6, 7, 8, 9), 13960286263573713621)  # by their pieces
    probe = make(SEED, limits.VALUE_BYTES_MAX, 2)
    probe.set_level(level)
    apply(probe, T, [set_operation(b"large %d" % number, b"v" * 4 * MIB, T + 1) for number in range(8)])
    apply(probe, T, [set_operation(b"%d" % number, b"v", T + 2) for number in range(3 * limits.REMOVED_KEYS)])
    seen = [probe.state()[2]]
    for time_ms in (T + 1, T + 2, T + 2):
        apply(probe, time_ms, [set_operation(b"new %d" % number, b"v", T + 9) for number in range(5)])
        seen.append(probe.state()[2])
    assert xxh64_intdigest(repr(seen).encode()) == sums[level]


def test_the_last_blocks_of_a_large_heap_are_freed_a_few_in_each_turn() -> None:
    """Each of them joins two long gaps, and glibc may take 80 us to file the new one."""
    probe, turns = KINDS["compiled"](SEED, limits.VALUE_BYTES_MAX, 2), 0
    probe.feed(b"".join(b"SETRANGE large%d %d x\r\n" % (number, 7 * MIB) for number in range(10)), T)
    apply(probe, T, [set_operation(b"%d" % number) for number in range(5000)])
    tidy(probe)
    apply(probe, T, [FLUSH])
    while probe.tidy():
        turns += 1
    assert 5000 // 100 < turns < 5000 // 10


@PLAIN_ALLOCATOR
def test_the_gaps_of_a_sweep_do_not_wait_for_a_later_allocation(tmp_path: Path) -> None:
    """That would file up to 10,000 of them at once, in tens of milliseconds."""
    mallinfo()  # skips the test without glibc
    libc, path = ctypes.CDLL(None), tmp_path / "heap"
    libc.fopen.restype = ctypes.c_void_p
    file, report = ctypes.c_void_p(libc.fopen(bytes(path), b"w")), libc.malloc_info
    libc.fputs(b" ", file)  # allocates the buffer now
    probe = KINDS["compiled"](SEED, limits.VALUE_BYTES_MAX, 2)
    probe.feed(b"".join(b"SETRANGE large%d %d x\r\n" % (number, 7 * MIB) for number in range(10)), T)
    apply(probe, T, [set_operation(b"%d" % number, bytes(150)) for number in range(100_000)])  # too long for fastbins
    tidy(probe)
    apply(probe, T, [FLUSH])
    for _ in range(30):
        probe.tidy()
    report(0, file)
    libc.fclose(file)
    assert sum(map(int, re.findall(r'<unsorted [^>]*count="(\d+)"', path.read_text()))) < 2 * limits.TIDIED_SLOTS
