"""The memory that the store counts against the allocator's, and its size of a snapshot against the real one."""

import gc
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import KINDS, MIB, tidy
from tests.core.store.test_block import PLAIN_ALLOCATOR, child
from tests.core.store.test_snapshot import load, snapshot
from tests.core.store.test_typed import TYPES, adding, ask, changes, is_consistent, new
from tests.kit.allocator import in_use

from fastpaxos_live.spec.formats import SECTION_END, SECTION_ENTRIES, SNAPSHOT_MORE
from fastpaxos_live.spec.limits import SNAPSHOT_CHUNK_BYTES

BUFFERS = 64 << 10  # of a probe, and what the allocator caches
SHAPES = [
    *((1, 300), (130, 10), (200, 1), (1000, 10), (130, 300)),
    *(pytest.param(*shape, marks=pytest.mark.long) for shape in (
        (1, 1), (1, 5000), (50, 10), (130, 1), (130, 100), (200, 10), (200, 300), (1000, 1), (1000, 250), (1000, 5000),
        (1_000_000, 1), (1_000_000, 100))),
]  # fmt: skip


def fill(probe: Any, kind: str, keys: list[str], count: int, width: int) -> None:
    step = max(1, 2000 // (width + 10))
    for first in range(0, count, step):
        numbers = range(first, min(first + step, count))
        if kind == "stream":
            lines = [f"XADD @ {number + 1}-0 f {number:0{width}}" for number in numbers]
        else:
            lines = adding(kind, "@", numbers, width)
        for key in keys:
            data = "".join(line.replace("@", key) + "\r\n" for line in lines).encode()
            assert not probe.feed(data, 1).startswith(b"-")


def thin(probe: Any, kind: str, key: str, count: int, width: int) -> None:
    """Remove three of four members."""
    if kind == "list":
        ask(probe, f"LTRIM {key} {count // 2} {count * 3 // 4}")
        return
    name, form = {"hash": ("HDEL", "f{}"), "stream": ("XDEL", "{}-0")}.get(kind, (kind[0] + "REM", f"{{:0{width}}}"))
    gone, step = [number for number in range(count) if number % 4], max(1, 2000 // (width + 10))
    for first in range(0, len(gone), step):
        assert ask(probe, f"{name} {key} " + " ".join(map(form.format, gone[first : first + step]))).startswith(b":")


def check_stored(probe: Any) -> list[Any]:
    chunks = snapshot(probe)
    size = sum(len(chunk[3]) for chunk in chunks if chunk[0] == SECTION_ENTRIES)
    assert probe.stored() <= size <= probe.stored() + probe.stored() // 4096
    return chunks


def baseline() -> int:
    gc.collect()  # or the probes of other tests might be freed during this one
    return in_use()


def check_memory(probe: Any, before: int) -> None:
    # The default limit leaves a third of the data to spare.
    tidy(probe)
    used, counted = in_use() - before, probe.weighed()[0]
    assert 0.75 * counted - BUFFERS < used < counted * 4 / 3 + BUFFERS


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize(("count", "width"), SHAPES)
def test_memory_and_snapshot_are_as_counted(kind: str, count: int, width: int) -> None:
    keys = [f"key{number}" for number in range(1 + 400_000 // (count * (width + 10) + 100))]
    probe, again = new("compiled"), new("compiled")
    for each in probe, again:  # the notes on created keys are allocated once
        ask(each, "SET a 1")
        ask(each, "DEL a")
    before = baseline()
    fill(probe, kind, keys, count, width)
    check_memory(probe, before)
    for key in keys:
        thin(probe, kind, key, count, width)
    check_memory(probe, before)
    for key in keys:
        assert ask(probe, f"COPY {key} copy:{key}") == b":1\r\n"
    chunks = check_stored(probe)
    assert load(again, chunks[0])
    before = baseline() - again.weighed()[0]
    assert all(load(again, chunk) for chunk in chunks[1:]) and load(again, (SECTION_END, 0, 0, b""))
    check_memory(again, before)
    assert (again.stored(), again.weighed()[0] - again.weighed()[2]) == (
        probe.stored(), probe.weighed()[0] - probe.weighed()[2])


@PLAIN_ALLOCATOR
def test_leaves_join_when_values_become_short() -> None:
    probe = new("compiled")
    ask(probe, "SET a 1")
    before = baseline()
    for width in 250, 1:
        fill(probe, "hash", ["hash"], 20_000, width)
        check_memory(probe, before)


def test_each_kind_of_write_counts_for_the_snapshot() -> None:
    random = Random(1)
    lines, probes = changes(random), [new(core) for core in KINDS]
    strings = "SET s 1|SET s 22|APPEND s 333|SETRANGE s 40000 x|RENAME s longer|MOVE longer 2|INCR n|EXPIRE n 9|DEL n"
    for line in [*strings.split("|"), *(next(lines) for _ in range(150))]:
        assert len({(ask(probe, line), probe.stored()) for probe in probes}) == 1, line[:99]
    check_stored(probes[1])


@PLAIN_ALLOCATOR
@pytest.mark.parametrize("kind", ["hash", "zset"])
def test_a_snapshot_keeps_no_members_that_it_has_written(kind: str) -> None:
    probe = new("compiled")
    fill(probe, kind, ["key"], 20_000, 100)
    want, size = snapshot(probe), probe.weighed()[0]
    tidy(probe)
    before = baseline()
    assert probe.begin_snapshot()
    ask(probe, adding(kind, "key", range(20_000, 20_001), 100)[0])
    steps = [probe.step_snapshot() for _ in range(len(want) * 3 // 4)]
    fill(probe, kind, ["key"], 20_000, 100 + (kind == "hash"))
    ask(probe, "ZUNIONSTORE key 1 key" if kind == "zset" else "PING")
    tidy(probe)
    assert in_use() - before - sum(len(step[-1]) for step in steps) < size // 2 and 0 < probe.kept() < size // 2
    while steps[-1][0] == SNAPSHOT_MORE:
        steps.append(probe.step_snapshot())
    assert [tuple(step[1:]) for step in steps if step[-1]] == want and probe.kept() == 0


@pytest.mark.parametrize("kind", TYPES)
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 12))])
def test_the_members_that_a_snapshot_drops_stay_in_the_store(kind: str, seed: int) -> None:
    random, (probe, twin) = Random(seed), (new("compiled"), new("compiled"))
    width, flushes = random.choice((300, 100)), seed % 4 == 3
    count = 5 * SNAPSHOT_CHUNK_BYTES // width

    def change(*lines: str) -> None:
        for line in lines:
            assert ask(probe, line) == ask(twin, line), line[:99]

    for each in probe, twin:
        fill(each, kind, ["key"], count, width)
    if kind == "stream":
        change("XGROUP CREATE key g 0", "XREADGROUP GROUP g c COUNT 5000 STREAMS key >")
    change("COPY key copy")
    want, steps = snapshot(probe), []
    assert probe.begin_snapshot()
    while not steps or steps[-1][0] == SNAPSHOT_MORE:
        key, first = random.choice(("key", "copy")), random.randrange(2 * count)
        change(*adding(kind, key, range(first, first + 5), random.choice((1, width))), random.choice((
            f"PEXPIRE {key} 100", f"COPY {key} third REPLACE", f"RENAME third {key}", "DEL copy", "HDEL key f1",
            "XTRIM key MAXLEN 999", "LTRIM key 500 -500", "ZPOPMIN key 500", "SPOP key 500",
            "FLUSHDB" if flushes else "PING",
        )))  # fmt: skip
        probe.tidy()
        steps.append(probe.step_snapshot())
    assert [tuple(step[1:]) for step in steps if step[-1]] == want
    assert flushes or probe.kept() == 0  # a flushed store counts until the next snapshot
    probe.end_snapshot()
    tidy(probe)
    assert snapshot(probe) == snapshot(twin) and is_consistent(probe)


INTERLEAVED = """
from fastpaxos_live.server.memory import give_back
give_back()
probe.set_level(2)
def resident():
    return int(open("/proc/self/statm").read().split()[1]) * __import__("mmap").PAGESIZE
def run(line):
    assert not probe.feed(line + b"\\r\\n", 1).startswith(b"-")
    while probe.tidy():
        pass
before = resident()
for number in range(10_000):
    for key in b"abcd":
        run(b"RPUSH %c %b" % (key, bytes([key]) * 1000))
above = [bytearray(200_000) for _ in range(3)]  # or the heap would simply shrink
for key in b"abcd":
    run(b"DEL %c" % key)
print(resident() - before)
"""


@PLAIN_ALLOCATOR
def test_collections_that_grew_together_return_their_pages() -> None:
    ended = child(INTERLEAVED)
    assert ended.returncode == 0, ended.stderr
    assert int(ended.stdout) < 8 * MIB


# With an unlimited stack, Linux puts mappings below the heap.
MAPPED_BELOW = """
import os, resource, sys
soft, hard = resource.getrlimit(resource.RLIMIT_STACK)
if soft != hard:
    resource.setrlimit(resource.RLIMIT_STACK, (hard, hard))
    os.execv(sys.executable, sys.orig_argv)
probe.set_level(2)
for _ in range(6000):
    probe.feed(b"RPUSH a %b\\r\\n" % (b"a" * 1000), 1)
probe.feed(b"DEL a\\r\\n", 1)
print(sum(1 for _ in iter(probe.tidy, False)))
"""


@PLAIN_ALLOCATOR
def test_a_trim_ends_soon_if_its_blocks_do_not_come_from_the_heap() -> None:
    ended = child(MAPPED_BELOW, MALLOC_MMAP_THRESHOLD_="131072")
    assert ended.returncode == 0, ended.stderr
    assert 0 < int(ended.stdout) < 1000
