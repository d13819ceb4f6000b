"""`python -m bench latency`: a lone SET against disk and loopback, GETs beside writers, tails at half of the peak."""

import shutil
import statistics
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from typing import Any

import numpy as np
from rich.console import Console

from fastpaxos_live.testing import connect

from ..load import generator, redis_benchmark, writes
from ..load.generator import Load, Measured
from ..load.measuring import Steps, steady
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer, Table, rounds_text
from ..systems import contestants, distance, hardware, patient
from ..systems.contestants import Contestant
from . import floor

VALUE_BYTES = 5
LONE = Load(Shape(1, 1), value_bytes=VALUE_BYTES)
LONE_TARGET = 1.6
TAIL_TARGET = 5.0
TAIL_SHAPES = (Shape(50, 1), Shape(50, 16))
COMMANDS = {"SET": 0.0, "GET": 1.0}
LONE_STEPS = 6  # measurements in a round of the lone worker
FLOOR = "sync with two others + 2 round trips"
WHERE = "all processes and the load share this machine"
WRITERS = Load(Shape(5, 1), keys=10_000)
# At a fixed rate: a reader that waits for each answer would send most of its GETs while the server is free.
READERS = Load(Shape(50, 1), 1.0, keys=WRITERS.keys, rate=500)
BESIDE = f"GET beside {WRITERS.shape.clients} writers"


def run(rounds: int, seconds: float, console: Console, delay_ms: float = 0.0) -> dict[str, Any]:
    """Measure, with progress on `console`. Raises LoadError.

    A row has a name, a value, the values of the rounds, and a target: an upper bound, or None. A percentile of
    requests is that of all rounds together, and any other value the median of the rounds. On emulated hardware, it
    measures only what that changes.
    """
    if delay_ms or hardware.sync_ms():
        return _run_emulated(rounds, seconds, console, delay_ms)
    with results.workspace() as (directory, facts):
        with (
            contestants.cell(directory / "cell", "cython") as system,
            contestants.redis_alone(directory / "redis") as redis,
        ):
            for one in (system, redis):
                redis_benchmark.fill(one.port())
            size = bytes_of_a_set(system, seconds)
            total = (LONE_STEPS + 2) * rounds + len(COMMANDS) * len(TAIL_SHAPES) * 2 * 2 * rounds
            with Steps(total, console) as step:
                rows = _lone(system, directory, size, rounds, seconds, step)
                for command, read in COMMANDS.items():
                    for shape in TAIL_SHAPES:
                        rows += _tail(system, command, Load(shape, read), TAIL_TARGET, rounds, seconds, step)
                        # For comparison: the effect of this machine's scheduler on any tail.
                        rows += _tail(redis, command, Load(shape, read), None, rounds, seconds, step)
                rows += _beside_writers([system, redis], rounds, seconds, step)
    settings = {
        "replicas": contestants.REPLICAS,
        "fsync": "always",
        "value_bytes": VALUE_BYTES,
        "value_bytes_at_half_of_the_peak": Load(Shape(1, 1)).value_bytes,
        "log_bytes_of_a_set": size,
        "rounds": rounds,
        "seconds": seconds,
        "where": WHERE,
    }
    return results.result("latency", facts, settings, rows)


def _run_emulated(rounds: int, seconds: float, console: Console, delay_ms: float) -> dict[str, Any]:
    """Measure the latency of SETs in closed loops, and of GETs beside writers; those also in Redis, if installed."""
    runs: dict[Shape, list[Measured]] = {shape: [] for shape in (LONE.shape, *TAIL_SHAPES)}
    has_redis = shutil.which("redis-server") is not None
    with (
        results.workspace() as (directory, facts),
        contestants.cell(directory / "cell", "cython", delay_ms=delay_ms) as system,
        Steps(rounds * (len(runs) + 1 + has_redis), console) as step,
        ExitStack() as stack,
    ):
        _measure(system, Load(distance.SHAPE), seconds / 2)
        for _ in range(rounds):
            for shape, mine in runs.items():
                step(f"SET {shape}")
                mine.append(_measure(system, Load(shape), seconds))
        others = [stack.enter_context(contestants.redis_alone(directory / "redis"))] if has_redis else []
        reads = _beside_writers([system, *others], rounds, seconds, step)
    p50 = {shape: [one.percentile_ms(50) for one in mine] for shape, mine in runs.items()}
    judged = distance.judge(facts, delay_ms, {system.name: statistics.median(p50[distance.SHAPE])})
    rows = []
    for shape, mine in runs.items():
        name, floor_ms = f"SET {shape.clients} x {shape.depth}", judged["round_trip_ms"] + judged["sync_ms"]
        target = judged["target"] if shape == distance.SHAPE else None
        rows += [
            _row(f"{name}, requests/s", [one.rps for one in mine]),
            *_percentile_rows(name, mine),
            _row(f"{name}, p50 / (round trip + sync)", [one / floor_ms for one in p50[shape]], target),
        ]
    settings = {"replicas": contestants.REPLICAS, "fsync": "always", "value_bytes": redis_benchmark.VALUE_BYTES}
    settings |= {"rounds": rounds, "seconds": seconds, "delay_ms": delay_ms, "where": WHERE}
    return results.result("latency", facts, settings, rows + reads, distance=judged)


def _beside_writers(systems: Sequence[Contestant], rounds: int, seconds: float, step: Steps) -> list[dict[str, Any]]:
    """Measure GETs while other clients write the same keys. The first system is the cell."""

    def measure(port: int) -> tuple[Measured, Measured]:
        with generator.stream(port, WRITERS) as written:
            read = patient.window(port, READERS, seconds, BESIDE)
        return read, generator.joined(written)

    runs: dict[str, list[tuple[Measured, Measured]]] = {}
    for system in systems:
        writes.fill(system.port(), WRITERS.keys, WRITERS.value_bytes)
    for _ in range(rounds):
        for system in systems:
            step(name := BESIDE if system is systems[0] else f"{system.name}, {BESIDE}")
            runs.setdefault(name, []).append(steady(system.name, system.port, measure))
    rows = []
    for name, mine in runs.items():
        rows += _percentile_rows(name, [read for read, _ in mine])
        rows.append(_row(f"{name}, their SETs/s", [written.rps for _, written in mine]))
    return rows


def _measure(system: Contestant, asked: Load, seconds: float) -> Measured:
    return steady(
        system.name, system.port, lambda port: generator.measure(port, asked, seconds).flawless(system.name)
    )


def bytes_of_a_set(system: Contestant, seconds: float) -> int:
    """Return how many bytes a lone SET adds to the master's log."""

    def measure(port: int) -> int:
        with connect(port) as client:
            before = client.info()["log_position"]
            found = generator.measure(port, LONE, seconds)
            return round((client.info()["log_position"] - before) / found.answered)

    return steady(system.name, system.port, measure)


def _lone(
    system: Contestant, directory: Path, size: int, rounds: int, seconds: float, step: Steps
) -> list[dict[str, Any]]:
    """Measure one worker's writes and reads, and the disk and loopback times to compare with, in turns."""
    found: dict[str, list[float]] = {}
    requests: dict[str, list[Measured]] = {"SET 1 x 1": [], "GET 1 x 1": []}

    def note(name: str, value: float) -> float:
        found.setdefault(name, []).append(value)
        return value

    for _ in range(rounds):
        step("disk alone")
        note("sync alone, p50 us", float(np.median(floor.sync_us(directory, size, seconds))))
        step("disk with others")
        syncs = floor.sync_beside_us(directory, size, seconds)
        step("loopback")
        trips = floor.round_trip_us(seconds)
        step("stalls")
        note(f"stalls of at least {floor.STALL_US} us, % of the time", floor.stalled_share(seconds) * 100)
        step("SET 1 x 1")
        written = _measure(system, LONE, seconds)
        step("GET 1 x 1")
        read = _measure(system, Load(LONE.shape, 1.0, VALUE_BYTES), seconds)
        for runs, measured in zip(requests.values(), (written, read), strict=True):
            runs.append(measured)
        for percent in (50, 99):
            sync = note(f"sync with two others, p{percent} us", float(np.percentile(syncs, percent)))
            trip = note(f"loopback round trip, p{percent} us", float(np.percentile(trips, percent)))
            took = note(f"SET 1 x 1, p{percent} us", written.percentile_ms(percent) * 1000)
            note(f"SET 1 x 1, p{percent} / ({FLOOR})", took / (sync + 2 * trip))
            note(f"GET 1 x 1, p{percent} us", read.percentile_ms(percent) * 1000)
    targets = {f"SET 1 x 1, p50 / ({FLOOR})": LONE_TARGET}
    merged = {row["name"]: row["value"] for name, runs in requests.items() for row in _percentile_rows(name, runs)}
    return [_row(name, values, targets.get(name), merged.get(name)) for name, values in found.items()]


def _tail(
    system: Contestant, command: str, asked: Load, target: float | None, rounds: int, seconds: float, step: Steps
) -> list[dict[str, Any]]:
    """Measure the peak (closed loop), then half of it at a fixed rate."""
    of = "" if target else f"{system.name}, "
    name = f"{of}{command} {asked.shape.clients} x {asked.shape.depth}"
    peaks = []
    for _ in range(rounds):
        step(f"{name}, peak")
        peaks.append(_measure(system, asked, seconds).rps)
    half = statistics.median(peaks) / 2
    fixed = Load(asked.shape, asked.read_share, asked.value_bytes, rate=half)
    runs = []
    for _ in range(rounds):
        step(f"{name}, half of the peak")
        runs.append(_measure(system, fixed, seconds))
    p50, p99 = _percentile_rows(where := f"{name} at half of the peak", runs)
    spreads = [found.percentile_ms(99) / found.percentile_ms(50) for found in runs]
    return [
        _row(f"{name}, peak, requests/s", peaks),
        _row(f"{where}, requests/s", [found.rps for found in runs]),
        p50,
        p99,
        _row(f"{where}, generator's part of a processor, %", [found.cpu_share * 100 for found in runs]),
        _row(f"{where}, p99 / p50", spreads, target, p99["value"] / p50["value"]),
    ]


def _percentile_rows(name: str, runs: Sequence[Measured]) -> list[dict[str, Any]]:
    whole = generator.joined(runs)
    return [
        _row(f"{name}, p{at} us", [one.percentile_ms(at) * 1000 for one in runs], None, whole.percentile_ms(at) * 1000)
        for at in (50, 99)
    ]


def _row(name: str, values: list[float], target: float | None = None, value: float | None = None) -> dict[str, Any]:
    value = statistics.median(values) if value is None else value
    row = {"name": name, "value": value, "of_rounds": values, "target": target}
    return row if target is None else row | {"met": value <= target}


def tables(result: dict[str, Any]) -> Parts:
    """Yield all rows."""
    settings = result["settings"]
    table = Table.headed(rounds_text(settings), "", "value")
    for row in result["rows"]:
        table.add_row(row["name"], f"{row['value']:,.{2 if row['value'] < 100 else 0}f}")
    yield table
    yield (
        f"{BESIDE}: {READERS.rate:g} GETs a second on the keys that these write. A cell answers them while its log is "
        "being synced, but Redis with appendfsync always makes them wait"
    )
    if "distance" in result:
        yield from distance.lines(result)
        return
    yield (
        f"a SET of {settings['value_bytes']} bytes adds {settings['log_bytes_of_a_set']} bytes to the log; "
        f"at half of the peak values have {settings['value_bytes_at_half_of_the_peak']} bytes, and latency counts "
        "from when a request was due. So on busy processors the p99 shows the pauses of the machine, for Redis as well"
    )
    yield (
        "a SET needs at least one sync and two round trips, which are timed apart; a sync with two others competes "
        "with two processes that sync without a break"
    )


show = Printer(tables)
