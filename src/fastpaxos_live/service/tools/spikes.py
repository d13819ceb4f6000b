"""The latency monitor: for each kind of event, the times at which it took `latency-monitor-threshold` or longer."""

from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from ...host.runtime import Runtime
from ...interfaces import ReplicaDriver

SAMPLES_MAX = 160  # of an event, one for each second, as in Redis
GRAPH_COLUMNS = 80
GRAPH_ROWS = 4
GRAPH_MARKS = "_o#"
LOOK_S = 0.01  # between two looks at the event loop and the master
LOOKS_PER_PROFILE = 20  # the edge's histograms take longer to read
MEASURES = {"durable_us": "log-write", "chosen_us": "commit"}  # of the edge, and their events

ADVICE = {
    "command": "SLOWLOG GET shows the slow requests. Their times include the waits for disks and other replicas.",
    "fast-command": "Short requests waited for something else: see the other events, and SLOWLOG GET.",
    "log-write": "This replica's disk was slow. Give the log a disk of its own; `fastpaxos-live doctor` checks it.",
    "commit": "A majority was slow to store writes. `fastpaxos-live status` shows replicas that lag.",
    "event-loop": "The process did not run, or one step took long. Check for swapping, limits on the CPU, and large "
    "requests; `fastpaxos-live profile` shows where the time goes.",
    "no-master": "This replica knew no master. Its log says why the master changed.",
}


@dataclass(slots=True)
class Series:
    """The spikes of one event."""

    samples: deque[tuple[int, int]] = field(default_factory=lambda: deque(maxlen=SAMPLES_MAX))  # Unix time, ms
    highest_ms: int = 0  # also among the samples that were dropped


class Spikes:
    """The latency monitor of one replica. It costs nothing while its threshold is 0."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, profile: Callable[[], dict[str, Any]]) -> None:
        """`profile` returns the counters of the edge."""
        self._replica = replica
        self._runtime = runtime
        self.profile = profile
        self.events: dict[str, Series] = {}
        self.threshold_ms = 0
        self._is_looking = False
        self._masterless_at: float | None = None
        self._buckets: dict[str, list[int]] = {}  # by measure, at the last look

    def set_threshold(self, threshold_ms: int) -> None:
        """Record the events that take `threshold_ms` or longer; with 0, record none."""
        self.threshold_ms = threshold_ms
        if threshold_ms and not self._is_looking:
            self._is_looking = True
            self._masterless_at = None
            self._buckets = {}
            self._look(self._runtime.now(), 0)

    def add(self, event: str, took_ms: int) -> None:
        """Record an event if it has reached the threshold."""
        if not 0 < self.threshold_ms <= took_ms:
            return
        series = self.events.setdefault(event, Series())
        now = self._runtime.wall_ms() // 1000
        series.highest_ms = max(series.highest_ms, took_ms)
        if series.samples and series.samples[-1][0] == now:
            took_ms = max(took_ms, series.samples.pop()[1])
        series.samples.append((now, took_ms))

    def _look(self, due: float, looks: int) -> None:
        if not self.threshold_ms:
            self._is_looking = False
            return
        now = self._runtime.now()
        self._runtime.call_later(LOOK_S, lambda: self._look(now + LOOK_S, looks + 1))
        self.add("event-loop", int((now - due) * 1000))
        if not self._replica.status()["master"]:
            self._masterless_at = self._masterless_at or now
        elif self._masterless_at is not None:
            self.add("no-master", int((now - self._masterless_at) * 1000))
            self._masterless_at = None
        if looks % LOOKS_PER_PROFILE == 0 and (histograms := self.profile().get("histograms")):
            for measure, event in MEASURES.items():
                buckets = histograms[measure]["buckets"]
                before = self._buckets.get(measure, buckets)
                self._buckets[measure] = buckets
                grown = [at for at, count in enumerate(buckets) if count != before[at]]
                self.add(event, _least_of_bucket(grown[-1]) // 1000 if grown else 0)

    def graph(self, event: str) -> str:
        """Return the reply to LATENCY GRAPH: a column for each spike, with its age below."""
        series = self.events[event]
        now = self._runtime.wall_ms() // 1000
        samples = list(series.samples)
        low = min(ms for _, ms in samples)
        high = max(ms for _, ms in samples)
        steps = GRAPH_ROWS * len(GRAPH_MARKS)
        blocks = []
        for first in range(0, len(samples), GRAPH_COLUMNS):
            columns = []
            for at, ms in samples[first : first + GRAPH_COLUMNS]:
                row, mark = divmod(min((ms - low) * steps // max(high - low, 1), steps - 1), len(GRAPH_MARKS))
                columns.append(f"{GRAPH_MARKS[mark] + '|' * row:>{GRAPH_ROWS}} {_age(now - at)}")
            rows = range(max(map(len, columns)))
            blocks.append("".join("".join(column[row : row + 1] or " " for column in columns) + "\n" for row in rows))
        head = f"{event} - high {high} ms, low {low} ms (all time high {series.highest_ms} ms)"
        return f"{head}\n{'-' * GRAPH_COLUMNS}\n" + "\n".join(blocks)

    def report(self) -> str:
        """Return the reply to LATENCY DOCTOR."""
        if not self.events:
            if self.threshold_ms:
                return f"No event has taken {self.threshold_ms} ms or longer at this replica.\n"
            return "The latency monitor is off. CONFIG SET latency-monitor-threshold MILLISECONDS turns it on.\n"
        lines = ["This replica has seen latency spikes.", ""]
        for number, (event, series) in enumerate(self.events.items(), 1):
            times = [ms for _, ms in series.samples]
            mean = sum(times) / len(times)
            period_s = max(self._runtime.wall_ms() / 1000 - series.samples[0][0], 1) / len(times)
            lines.append(
                f"{number}. {event}: {len(times)} latency spikes (average {mean:.0f}ms, mean deviation "
                f"{sum(abs(ms - mean) for ms in times) / len(times):.0f}ms, period {period_s:.2f} sec). "
                f"Worst all time event {series.highest_ms}ms."
            )
        return "\n".join([*lines, "", *(f"- {event}: {ADVICE[event]}" for event in self.events), ""])


def _least_of_bucket(bucket: int) -> int:
    # The inverse of the edge's `profile_bucket`.
    return bucket if bucket < 8 else (8 + bucket % 8) << bucket // 8 - 1


def _age(seconds: int) -> str:
    size, unit = next((pair for pair in ((86400, "d"), (3600, "h"), (60, "m")) if seconds >= pair[0]), (1, "s"))
    return f"{seconds // size}{unit}"
