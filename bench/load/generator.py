"""The project's load generator, loadgen.pyx. It runs for a time, not a count, and can keep a fixed rate.

Reads and writes can be mixed. It speaks RESP; over sockets that are connected already it can also speak ZooKeeper's
protocol: see zookeeper.py.
"""

import dataclasses
import socket
from binascii import crc_hqx
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from functools import cache, cached_property, lru_cache
from itertools import count, islice
from threading import Event
from typing import Any, NamedTuple, Self

import numpy as np

from fastpaxos_live.spec.cluster import SLOTS_OF_CLUSTER
from fastpaxos_live.testing import HOST, request

from . import build
from .errors import LoadError
from .redis_benchmark import KEYS, Shape

KEY = b"key:%012d"  # as redis-benchmark names them
CONNECT_S = 10.0
DRAIN_S = 10.0  # how long to wait for replies after the end
SEEDS = count(4711)  # one for each window, so that short ones do not all touch the same keys
BUFFERS_MAX = 1 << 30  # bytes of all requests under way
BURST_S = 1e-6  # a window in which each connection sends one burst
WAIT_MS = 10_000  # timeout of a WAIT

# Largest distance of a latency from the middle of its histogram bucket, relative to the latency.
RELATIVE_ERROR = 1 / 256

# What a field of a request stands for, as loadgen.pyx explains it.
FIELD_KEY, FIELD_OTHER_KEY, FIELD_NUMBER, FIELD_NEW_KEY, FIELD_NEXT_KEY, FIELD_LATEST_KEY = range(6)
FIELD_HEAD_OF_INTEGER, FIELD_HEAD_OF_DATA, FIELD_INTEGER, FIELD_DATA = range(6, 10)
FIELD_WORDS = 5  # of a field: its offset, its meaning, the ends of its range, and the other bytes of its argument
COUNTERS_BYTES = 16
PERCENTS = {"p50_ms": 50, "p99_ms": 99, "p999_ms": 99.9}
KINDS_MAX = 64
COARSE_BITS = 2  # a bucket of `Measured.timeline` joins four of the others

SKEWED_SAMPLES = 1 << 20
SKEWED_TIMES_MAX = 32  # for many keys the table is up to so many times as long, or it would lack most of the rare ones
WINDOW_S = 0.5  # the load ends at most so long after its context


class Unanswered(LoadError):
    """A measurement got no reply at all."""

    def __init__(self, text: str, measured: Measured | None = None) -> None:
        super().__init__(text)
        self.measured = measured


class Kind(NamedTuple):
    """A kind of request, as loadgen.pyx takes it."""

    text: bytes  # its commands in RESP
    fields: bytes  # the places in it that get new digits for each request
    replies: int
    share: float  # of all requests
    table: bytes  # an array of 32-bit keys to draw from; empty: all keys are equally likely
    keys: int = 0  # 0: as many as the load has
    counters: bytearray | None = None  # of new and sequential keys, if these go on from earlier runs or other threads
    new_share: float = 0.0  # of its drawn keys, which are new
    miss_share: float = 0.0  # ... and which nothing has written
    new_max: int = 1  # after so many new keys, they are used again
    depth: int = 0  # of the bursts that have it; 0: that of the load


@dataclass(frozen=True)
class Load:
    """The load to generate: `rate` requests/s, or with 0 as many as the server answers; `read_share` of them are reads.

    With `wait_replicas`, each burst ends with a WAIT for that many replicas, and counts as answered when the WAIT is.
    With `waits_for_disks` too, a WAITAOF follows, for the master's disk and for theirs. Without the WAIT it would take
    up to a second: a replica answers the master's question before it syncs, and is not asked again.
    With `transactions`, each burst is one: its requests are between MULTI and EXEC, which do not count.
    With `zipf`, the nth key has a probability in proportion to n ** -zipf; otherwise all have the same.
    With several `cells`, and without `zipf`, the keys are those that the first cell of such a cluster owns.
    With `kind`, that request takes the place of the SETs and GETs.
    With `warms_up`, each connection first sends a burst that does not count: a proxy or relay has yet to connect.
    """

    shape: Shape
    read_share: float = 0.0
    value_bytes: int = 100
    keys: int = KEYS
    rate: float = 0.0
    wait_replicas: int = 0
    transactions: bool = False
    zipf: float = 0.0
    waits_for_disks: bool = False
    cells: int = 1
    kind: Kind | None = None
    warms_up: bool = False

    def requests(self) -> list[tuple[bytes, int]]:
        """Return the write and the read, each with the offset of its key's digits."""
        key = KEY % 0
        write = request(b"SET", key, b"x" * self.value_bytes)
        read = request(b"GET", key)
        return [(text, text.index(key) + len(b"key:")) for text in (write, read)]


@dataclass(frozen=True)
class Measured:
    """The measurements. `counts` has a row for each kind of request; its buckets start at `lowest_ns`.

    In a percentile, a request that has failed or got no reply counts as slower than all that were answered. So a
    server can't gain by dropping its slow requests.
    """

    lowest_ns: np.ndarray[Any, Any]
    counts: np.ndarray[Any, Any]
    max_ns: Sequence[int]
    elapsed_s: float
    cpu_share: float  # of one processor, taken by the generator: near 1 it is the bottleneck
    errors: int  # error replies; in no histogram
    first_error: str
    misses: int  # replies that are nil or empty, as for a key that is not there
    late: int  # requests that were never answered; in the histogram with their age
    lost: int  # connections that the server closed
    ages: np.ndarray[Any, Any] | None = None  # the part of `counts` that is late
    errors_by_kind: Sequence[int] = ()
    misses_by_kind: Sequence[int] = ()
    is_gone: bool = False  # the server stopped answering, and had not come back at the end
    sent_bytes: int = 0
    received_bytes: int = 0
    silence_ns: int = 0  # the longest time without a good reply
    served: np.ndarray[Any, Any] | None = None  # at a rate: the sent requests, by their wait from the sending on
    timeline: np.ndarray[Any, Any] | None = None  # by step and for the time after the end: coarse buckets, and failures
    slow_at_ms: np.ndarray[Any, Any] | None = None  # the monotonic times in which requests were due that took too long
    slow_counts: np.ndarray[Any, Any] | None = None  # ... and how many were in each

    @cached_property
    def answered(self) -> int:
        """Requests with a good reply."""
        return int(self.counts.sum()) - self.late

    @property
    def rps(self) -> float:
        """Good replies per second."""
        return self.answered / self.elapsed_s if self.elapsed_s > 0 else 0.0

    @property
    def mean_ms(self) -> float:
        """The mean latency, from the lower ends of the buckets."""
        return float(np.average(self.lowest_ns, weights=self.counts.sum(axis=0))) / 1e6

    def of_kinds(self, rows: slice | list[int]) -> Self:
        """Return the measurements of some kinds of requests."""

        def some(values: Sequence[int]) -> list[int]:
            return [*map(int, np.array(values)[rows])] if len(values) else []

        ages = None if self.ages is None else self.ages[rows]
        errors, misses = some(self.errors_by_kind), some(self.misses_by_kind)
        return replace(
            self, counts=self.counts[rows], max_ns=some(self.max_ns), ages=ages,
            late=0 if ages is None else int(ages.sum()), errors=sum(errors), misses=sum(misses),
            errors_by_kind=errors, misses_by_kind=misses, served=None,
        )  # fmt: skip

    def percentile_ms(self, percent: float, rows: slice = slice(None)) -> float:
        """Return the middle of the bucket that holds this percentile; 0.0 if nothing was counted. See `is_bound`."""
        if rows != slice(None):
            return self.of_kinds(rows).percentile_ms(percent)
        counts = self.counts.sum(axis=0)
        answered = counts if self.ages is None else counts - self.ages.sum(axis=0)
        rank = self._rank(percent)
        return max(self._ranked_ms(counts, rank), self._ranked_ms(answered, rank))

    def served_ms(self, percent: float) -> float:
        """Return a percentile without the time that requests have waited in the generator, or those never sent."""
        if self.served is None or self.is_bound(percent) and (self.errors or self.lost):
            return self.percentile_ms(percent)
        return self._ranked_ms(self.served, int(np.ceil((int(self.served.sum()) + self.errors) * percent / 100 - 1e-9)))

    @property
    def stall_ms(self) -> float:
        """The longest time in which requests were at the server, and none got a good reply."""
        return min(self.silence_ns / 1e6, self.served_ms(100))

    def is_bound(self, percent: float) -> bool:
        """Return whether a percentile falls on a request without a good reply, so that it is only a lower bound."""
        return self._rank(percent) > self.answered

    def bounds(self) -> list[str]:
        """Return the keys of those `figures` that are only lower bounds."""
        return [key for key, percent in (PERCENTS | {"max_ms": 100}).items() if self.is_bound(percent)]

    def _rank(self, percent: float) -> int:
        return int(np.ceil((int(self.counts.sum()) + self.errors) * percent / 100 - 1e-9))

    def _ranked_ms(self, counts: np.ndarray[Any, Any], rank: int) -> float:
        # Returns the latency of that rank, or else of the last one.
        if not (total := int(counts.sum())):
            return 0.0
        index = int(np.searchsorted(np.cumsum(counts), max(1, min(rank, total))))
        low = int(self.lowest_ns[index])
        high = int(self.lowest_ns[index + 1]) - 1 if index + 1 < len(self.lowest_ns) else low
        return min((low + high) / 2, max(self.max_ns)) / 1e6

    def flawless(self, what: str) -> Self:
        """Return this object. Raises LoadError, which begins with `what`, after errors or lost connections."""
        if self.errors or self.lost:
            raise LoadError(f"{what}: {self.errors} errors ({self.first_error}), {self.lost} connections lost")
        return self

    def latencies(self) -> dict[str, float]:
        """Return the percentiles and the longest latency."""
        percentiles = {key: self.percentile_ms(percent) for key, percent in PERCENTS.items()}
        return percentiles | {"max_ms": max(self.max_ns) / 1e6}

    def figures(self) -> Figures:
        """Return the figures for a row of a result."""
        counts = {"samples": int(self.counts.sum()), "errors": self.errors, "late": self.late, "misses": self.misses}
        served = {} if self.served is None else {"served_p99_ms": self.served_ms(99), "stall_ms": self.stall_ms}
        return Figures({"rps": self.rps, **self.latencies(), **served, **counts, "generator_cpu": self.cpu_share}, self)


class Figures(dict[str, float]):
    """Figures that keep their histogram, since the percentiles of several rounds can't be derived from theirs."""

    def __init__(self, figures: Mapping[str, float], measured: Measured) -> None:
        super().__init__(figures)
        self.measured = measured

    def __or__(self, more: Any) -> Any:
        return Figures({**self, **more}, self.measured)


def measure(port: int, load: Load, seconds: float, host: str = HOST) -> Measured:
    """Load the server on `port` for `seconds`. Raises LoadError if it can't be reached or answers nothing."""
    check(load)
    wait = b"%d" % load.wait_replicas, b"%d" % WAIT_MS
    tail = request(b"WAIT", *wait) if load.wait_replicas else b""
    tail += request(b"WAITAOF", b"1", *wait) if load.waits_for_disks else b""
    head = b""
    if load.transactions:
        head, tail = request(b"MULTI"), request(b"EXEC")
    with connected(port, load.shape.clients, host) as sockets:
        if load.warms_up:
            drive(sockets, load.requests(), load, BURST_S, head, tail).flawless("the first requests")
        return drive(sockets, load.requests(), load, seconds, head, tail)


def joined(parts: Sequence[Measured]) -> Measured:
    """Return the measurements of several runs of one load, one after the other, as those of one run."""

    def sums(rows: Iterable[Sequence[int]]) -> list[int]:
        return [sum(each) for each in zip(*rows, strict=False)]

    def combined(name: str, how: Callable[[list[Any]], Any]) -> Any:
        arrays = [array for part in parts if (array := getattr(part, name)) is not None]
        return how(arrays) if arrays else None

    elapsed_s = sum(part.elapsed_s for part in parts)
    totals = "errors", "misses", "late", "lost", "sent_bytes", "received_bytes"
    return replace(
        parts[0],
        counts=np.sum([part.counts for part in parts], axis=0),
        max_ns=[max(each) for each in zip(*(part.max_ns for part in parts), strict=True)],
        elapsed_s=elapsed_s,
        cpu_share=sum(part.cpu_share * part.elapsed_s for part in parts) / (elapsed_s or 1),
        first_error=next((part.first_error for part in parts if part.first_error), ""),
        silence_ns=max(part.silence_ns for part in parts),
        **{name: combined(name, sum) for name in ("ages", "served", "timeline")},
        **{name: combined(name, np.concatenate) for name in ("slow_at_ms", "slow_counts")},
        errors_by_kind=sums(part.errors_by_kind for part in parts),
        misses_by_kind=sums(part.misses_by_kind for part in parts),
        is_gone=any(part.is_gone for part in parts),
        **{name: sum(getattr(part, name) for part in parts) for name in totals},
    )


def merged(parts: Sequence[Measured]) -> Measured:
    """Return the measurements of several threads that ran at the same time as those of one. The busiest counts."""
    busiest = max(part.cpu_share for part in parts)
    return replace(joined(parts), elapsed_s=max(part.elapsed_s for part in parts), cpu_share=busiest)


def check(load: Load) -> None:
    """Raise LoadError if the requests under way would need more than BUFFERS_MAX bytes."""
    asked = load.shape.clients * load.shape.depth * max(len(text) for text, _ in load.requests())
    if asked > BUFFERS_MAX:
        raise LoadError(f"{load.shape} with values of {load.value_bytes} bytes needs {asked >> 20} MiB of buffers")


@lru_cache(maxsize=KINDS_MAX)
def skewed(keys: int, zipf: float) -> bytes:
    """Return an array of 32-bit keys, in which each occurs as often as Zipf's law with this exponent has it."""
    below = np.cumsum(np.arange(1, keys + 1, dtype=float) ** -zipf)
    samples = SKEWED_SAMPLES * min(SKEWED_TIMES_MAX, -(-8 * keys // SKEWED_SAMPLES))
    parts = ((np.arange(at, at + SKEWED_SAMPLES) + 0.5) / samples for at in range(0, samples, SKEWED_SAMPLES))
    return b"".join(np.searchsorted(below, part * below[-1]).astype(np.uint32).tobytes() for part in parts)


@cache
def own_keys(keys: int, cells: int) -> Sequence[int]:
    """Return the numbers of that many keys, all in the slots of the first of so many cells."""
    if cells == 1:
        return range(keys)
    own = (number for number in count() if crc_hqx(KEY % number, 0) % SLOTS_OF_CLUSTER < SLOTS_OF_CLUSTER // cells)
    return tuple(islice(own, keys))


@cache
def _own_table(keys: int, cells: int) -> bytes:
    """Return them as an array of 32-bit keys; nothing for one cell, whose keys need no table."""
    return np.array(own_keys(keys, cells), np.uint32).tobytes() if cells > 1 else b""


def drive(
    sockets: Sequence[socket.socket],
    requests: list[tuple[bytes, int]],
    load: Load,
    seconds: float,
    head: bytes = b"",
    tail: bytes = b"",
    zookeeper: bool = False,
) -> Measured:
    """Load a server as `measure` does, over sockets that are connected. Raises LoadError."""
    table = skewed(load.keys, load.zipf) if load.zipf else _own_table(load.keys, load.cells)
    kinds = [load.kind] if load.kind else [
        Kind(text, fields_of([(at, FIELD_KEY)]), 1, share, table)
        for (text, at), share in zip(requests, (1 - load.read_share, load.read_share), strict=True)
    ]
    return with_answers(run_loop(
        sockets, kinds, depth=load.shape.depth, keys=load.keys, rate=load.rate, seconds=seconds, head=head, tail=tail,
        tail_min=load.wait_replicas, zookeeper=zookeeper,
        tail_passed=3 * load.waits_for_disks,  # the reply to WAIT, and the head and first number of an array
    ))  # fmt: skip


def fields_of(fields: Sequence[tuple[int, ...]]) -> bytes:
    """Return `Kind.fields` for these offsets, each with what it stands for, and if its length varies, its range."""
    return np.array([(*field, *[0] * (FIELD_WORDS - len(field))) for field in fields], np.uint64).tobytes()


def run_loop(sockets: Sequence[socket.socket], kinds: Sequence[Kind], **options: Any) -> Measured:
    """Run loadgen.pyx in this thread, with the options of its `run`. Raises LoadError."""
    try:
        loadgen = build.module("loadgen")
    except build.BuildError as error:
        raise LoadError(str(error)) from None
    descriptors = [one.fileno() for one in sockets]
    options = {"seed": next(SEEDS)} | options
    found = loadgen.run(descriptors, kinds=list(kinds), drain_seconds=DRAIN_S, **options)
    as_they_are = {field.name: found[field.name] for field in dataclasses.fields(Measured) if field.name in found}
    if (slow := found["slow"]) is not None:
        as_they_are |= {"slow_at_ms": found["start_ns"] / 1e6 + slow.nonzero()[0], "slow_counts": slow[slow > 0]}
    return Measured(
        lowest_ns=loadgen.lowest(),
        elapsed_s=found["elapsed_ns"] / 1e9,
        cpu_share=found["cpu_ns"] / max(found["took_ns"], 1),
        **as_they_are | {"ages": found["ages"] if found["late"] else None},
    )


def with_answers(measured: Measured) -> Measured:
    """Return the measurements. Raises LoadError if no request got a good reply."""
    if measured.answered == 0:
        text = f"no request was answered: {measured.first_error or 'connections were lost or silent'}"
        raise LoadError(text) if measured.errors or measured.lost else Unanswered(text, measured)
    return measured


@contextmanager
def connected(port: int, count: int, host: str = HOST) -> Iterator[list[socket.socket]]:
    """Connect that many clients. Raises LoadError."""
    with ExitStack() as stack:
        yield [stack.enter_context(connect_to(host, port)) for _ in range(count)]


def connect_to(host: str, port: int) -> socket.socket:
    try:
        connected = socket.create_connection((host, port), CONNECT_S)
    except OSError as error:
        raise LoadError(f"{host}:{port}: {error.strerror or error}") from None
    except UnicodeError:
        raise LoadError(f"{host}:{port}: the parts of a host's name have 1 to 63 characters") from None
    connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connected


@contextmanager
def stream(port: int, load: Load) -> Iterator[list[Measured]]:
    """Load the server on `port` until the context ends. Raises LoadError then.

    Yields a list to which the measurements of each window are added. All windows use the same connections.
    """
    stop = Event()
    found: list[Measured] = []

    def work() -> None:
        with connected(port, load.shape.clients) as sockets:
            while not (found and stop.is_set()):
                found.append(drive(sockets, load.requests(), load, WINDOW_S).flawless("load"))

    with ThreadPoolExecutor(1) as pool:
        working = pool.submit(work)
        try:
            yield found
        finally:
            stop.set()
        working.result()
