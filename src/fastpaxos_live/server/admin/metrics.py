"""/metrics, in the text format of Prometheus: the fields of INFO that name a metric, and the counters of the edge.

A scrape takes all readings at once, and then formats them in slices between which the loop serves its clients. A
thread would not help there: it holds the GIL for 5 ms at a time.
"""

import asyncio
import re
from collections.abc import Callable, Iterator, Mapping
from importlib import import_module
from itertools import accumulate
from types import ModuleType, SimpleNamespace
from typing import Any, NamedTuple

from ...service.info.fields import Field
from ...service.info.sections import SECTIONS
from ...service.info.sections.common import UNKNOWN
from ...service.info.view import View

CONTENT_TYPE = "text/plain; version=0.0.4"
SLICE_SAMPLES = 32  # a slice ends with the metric that reaches this number
WORDS = {"ok": 1, "up": 1, "err": 0, "down": 0}  # as redis_exporter reads them
MICROSECONDS = {"us": 1, "ms": 1000, "days": 86_400_000_000}  # by the unit in the name of a field
_LINK = re.compile(r"\[([^]]+)\]\([^)]+\)")  # descriptions are also in the manual, and link to its pages

UP = "redis_up", "Always 1, for dashboards that were made for redis_exporter."
STAGES = "fastpaxos_loop_seconds_total", "The time that the loop has spent in each `stage`."


class Histogram(NamedTuple):
    """One of the edge's histograms, with a bucket for each power of two."""

    name: str
    measure: str  # in profile.pxi
    powers: range
    description: str


HISTOGRAMS = (
    Histogram("fastpaxos_commit_duration_seconds", "chosen_us", range(5, 25),
              "At the master: from the proposal of a batch until a majority has it."),
    Histogram("fastpaxos_reply_duration_seconds", "replied_us", range(5, 25),
              "At the master: from the proposal of a batch until its replies are sent."),
    Histogram("fastpaxos_sync_duration_seconds", "durable_us", range(5, 25),
              "From the submission of a write to the log until it is durable, as the fsync policy has it."),
    Histogram("fastpaxos_batch_operations", "batch_operations", range(1, 17), "At the master: operations in a batch."),
    Histogram("fastpaxos_batch_size_bytes", "batch_bytes", range(6, 27), "At the master: the size of a batch."),
)  # fmt: skip


class Sample(NamedTuple):
    """One line of a metric."""

    labels: Mapping[str, str]
    value: float
    suffix: str = ""  # of the name, in a histogram


class Family(NamedTuple):
    """A metric with its samples."""

    name: str
    description: str
    samples: list[Sample]
    is_histogram: bool = False


_library: ModuleType | None = None


async def scrape(view: Callable[[], View], counters: Callable[[], dict[str, Any]]) -> str:
    """Return the text for a replica's readings, and the counters of its edge."""
    global _library
    if _library is None:  # it brings an HTTP server and client, so only a replica that is scraped loads it
        _library = await asyncio.to_thread(import_module, "prometheus_client")
    parts, samples = [], 0
    for family in families(view(), counters()):
        parts.append(_text(_library, family))
        samples += len(family.samples)
        if samples >= SLICE_SAMPLES:
            samples = 0
            await asyncio.sleep(0)
    return b"".join(parts).decode()


def _text(library: ModuleType, family: Family) -> bytes:
    kind = "histogram" if family.is_histogram else "counter" if family.name.endswith("_total") else "gauge"
    metric = library.Metric(family.name.removesuffix("_total"), _LINK.sub(r"\1", family.description), kind)
    for sample in family.samples:
        metric.add_sample(family.name + sample.suffix, sample.labels, sample.value)
    text: bytes = library.generate_latest(SimpleNamespace(collect=lambda: [metric]))
    return text


def families(view: View, counters: dict[str, Any]) -> Iterator[Family]:
    """Yield all metrics, also those that have no samples now. The plain edge has no counters."""
    yield Family(*UP, [Sample({}, 1)])
    for section in SECTIONS.values():
        for field in section.fields:
            description = f"INFO's {field.name}. {field.description}"
            if field.metric:
                number = _number(field, field.value_in(view))
                yield Family(field.metric, description, [] if number is None else [Sample({}, number)])
            for series in field.series:
                values = series.values(view).items()
                samples = [Sample(dict(zip(series.labels, key, strict=True)), value) for key, value in values]
                yield Family(series.name, description, samples)
    yield Family(*STAGES, [Sample({"stage": stage}, ns / 1e9) for stage, ns in counters.get("stages_ns", {}).items()])
    for histogram in HISTOGRAMS:
        samples = _buckets(histogram, **counters["histograms"][histogram.measure]) if counters else []
        yield Family(histogram.name, histogram.description, samples, is_histogram=True)


def _number(field: Field, value: Any) -> float | None:
    if value is None or value == UNKNOWN:
        return None
    number = float(WORDS.get(value, value))
    unit = next((word for word in field.name.split("_") if word in MICROSECONDS), None)
    return number * MICROSECONDS[unit] / 1e6 if unit else number


def _buckets(histogram: Histogram, sum: int, buckets: list[int]) -> list[Sample]:
    # The edge's buckets exclude their upper bounds, and those of Prometheus include them. Times are rounded down to
    # microseconds, so there the same bound is right. Counts get the one below: 1, 3, 7.
    is_time = histogram.measure.endswith("_us")
    below = [0, *accumulate(buckets)]  # by bucket: the number of values in those before it
    samples = []
    for power in histogram.powers:
        bound, first = 1 << power, 1 << power if power < 3 else (power - 2) * 8  # as `profile_bucket`
        samples.append(Sample({"le": str(bound / 1e6 if is_time else float(bound - 1))}, below[first], "_bucket"))
    return [
        *samples, Sample({"le": "+Inf"}, below[-1], "_bucket"), Sample({}, below[-1], "_count"),
        Sample({}, sum / 1e6 if is_time else sum, "_sum"),
    ]  # fmt: skip
