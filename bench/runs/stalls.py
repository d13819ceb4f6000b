"""`python -m bench stalls`: the longest time that one batch blocks a replica, whatever work the store has to do.

Each phase applies batches as a follower does. Times are processor time of the thread, so that other load on a busy
machine does not count.
"""

from collections.abc import Iterator, Sequence
from random import Random
from statistics import median
from time import thread_time_ns
from typing import Any

from rich.console import Console

from fastpaxos_live import _core
from fastpaxos_live._core import Probe
from fastpaxos_live.codec import ops
from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.config.memory import memory_bytes
from fastpaxos_live.server.memory import choose_pages, give_back
from fastpaxos_live.spec import operations
from fastpaxos_live.spec.formats import OPERATIONS
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import BATCH_BYTES

from ..report import results
from ..report.results import Row
from ..report.tables import Parts, Printer, Table

SEED = 4711
TIME_MS = 1_700_000_000_000
VALUE = b"x" * 16
FEW = 100  # writes of a batch, except where it has as many as fit
LARGE_BYTES = 8 << 20
MIDDLING_BYTES = range(10_000, 250_000, 1000)  # the system's allocator gives many of these back one by one
MOST_MS = 20.0  # the target

FLUSH = ops.op_encode(operations.OP_FLUSH, 0, 0, [])


def run(keys: int, console: Console) -> dict[str, Any]:
    """Measure all phases with that many keys, each with its own store, and the allocator set as in a replica."""
    give_back()
    choose_pages(_core, memory_bytes(), wants_huge=True)
    results.DATA.mkdir(exist_ok=True)
    facts = results.facts(results.DATA)
    rows: list[Row] = []
    for phase in (_grow, _expire, _clear, _small, _middling, _large):
        with console.status(phase.__name__.strip("_")):
            rows += phase(keys)
    settings = {
        "keys": keys,
        "values": f"{FEW} SETs of 16-byte keys and values each; full: as many as a batch holds",
        "time": "of the thread's processor, for one batch, or one turn of an idle replica",
        "aim_ms": MOST_MS,
    }
    return results.result("stalls", facts, settings, rows)


def _sets(first: int, count: int, deadline_ms: int, value: bytes) -> list[bytes]:
    flag = operations.FLAG_ABSOLUTE if deadline_ms else 0
    keys = (b"key:%012d" % key for key in range(first, first + count))
    return [ops.op_encode(operations.OP_SET, flag, deadline_ms, [(key, value)]) for key in keys]


def _value(operations: list[bytes], time_ms: int = TIME_MS) -> bytes:
    return value_encode(SEED, time_ms, 0, len(operations), OPERATIONS, b"".join(operations), LEVEL_MAX)


def _values(
    count: int, each: int = FEW, first: int = 0, deadline_ms: int = 0, value: bytes = VALUE
) -> Iterator[bytes]:
    for at in range(first, first + count, each):
        yield _value(_sets(at, min(each, first + count - at), deadline_ms, value))


class Watch:
    """A stopwatch for each step of a phase."""

    def __init__(self, what: str) -> None:
        self.what = what
        self.times: list[int] = []

    def apply(self, probe: Probe, values: Iterator[bytes] | Sequence[bytes]) -> Watch:
        for value in values:
            start = thread_time_ns()
            probe.apply(value)
            self.times.append(thread_time_ns() - start)
        return self

    def tidy(self, probe: Probe) -> Watch:
        left = True
        while left:
            start = thread_time_ns()
            left = probe.tidy()
            self.times.append(thread_time_ns() - start)
        return self

    def row(self) -> Row:
        """Return the row of the whole phase."""
        times = sorted(self.times)
        return {
            "phase": self.what,
            "steps": len(times),
            "p50_ms": median(times) / 1e6,
            "longest_ms": times[-1] / 1e6,
        }


def _probe() -> Probe:
    probe = Probe(SEED, LARGE_BYTES, 2)
    probe.set_level(LEVEL_MAX)
    return probe


def _grow(keys: int) -> list[Row]:
    full = BATCH_BYTES // len(_sets(0, 1, 0, VALUE)[0])
    rows = []
    for what, each in (("few", FEW), ("full", full)):
        rows.append(Watch(f"growing to {keys:,} keys, {what} SETs a batch").apply(_probe(), _values(keys, each)).row())
    return rows


def _expire(keys: int) -> list[Row]:
    probe, many = _probe(), keys // 10
    values = _values(many, deadline_ms=TIME_MS + 1)
    rows = [Watch(f"setting {many:,} keys with the same expiry time").apply(probe, values).row()]
    watch, due = Watch(f"{many:,} keys expire at once, in empty batches"), _value([], TIME_MS + 1)
    while probe.state()[1] or probe.work()[3] < many:
        watch.apply(probe, [due])
    return [*rows, watch.row()]


def _clear(keys: int) -> list[Row]:
    probe, many = _probe(), keys * 3 // 10
    watch = Watch(f"twice {many:,} keys and FLUSHALL, then keys again")
    for first in (0, keys):
        for value in _values(many, first=first):
            probe.apply(value)
        watch.apply(probe, [_value([FLUSH])])
    watch.apply(probe, _values(many // 10))
    return [watch.row(), Watch("freeing the rest while idle").tidy(probe).row()]


def _small(keys: int) -> list[Row]:
    """Measure the work that the allocator defers for small blocks: a larger allocation triggers it."""
    probe, many = _probe(), keys * 3 // 10
    for value in _values(many):
        probe.apply(value)
    last = [*_values(1, value=b"x" * 100_000)]
    probe.apply(_value([FLUSH]))
    while probe.tidy():
        pass  # nothing else in this process asks for a large block, so the deferred work is still to come
    watch = Watch(f"a key of 100 KB after FLUSHALL of {many:,} small keys, once all are freed")
    return [watch.apply(probe, last).row()]


def _middling(keys: int) -> list[Row]:
    probe, count = _probe(), max(keys // 1000, 1)
    random = Random(SEED)
    for first in range(count):
        probe.apply(_value(_sets(first, 1, 0, b"x" * random.choice(MIDDLING_BYTES))))
    watch = Watch(f"FLUSHALL of {count:,} keys of 10 to 250 KB").apply(probe, [_value([FLUSH])])
    return [watch.row(), Watch("freeing the rest while idle").tidy(probe).row()]


def _large(keys: int) -> list[Row]:
    probe, count = _probe(), max(keys // 40_000, 1)
    for value in _values(count, each=1, value=b"x" * LARGE_BYTES):
        probe.apply(value)
    watch = Watch(f"FLUSHALL of {count} keys of {LARGE_BYTES >> 20} MiB, then keys again")
    return [watch.apply(probe, [_value([FLUSH])]).apply(probe, _values(10 * count)).row()]


def tables(result: dict[str, Any]) -> Parts:
    """Yield one line for each phase."""
    table = Table.headed("how long a batch blocks a replica, ms", "phase", "steps", "p50", "longest")
    for row in result["rows"]:
        table.add_row(row["phase"], f"{row['steps']:,}", f"{row['p50_ms']:.3f}", f"{row['longest_ms']:.2f}")
    yield table


show = Printer(tables)
