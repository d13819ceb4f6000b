"""Campaigns: the runs of many seeds, and the sum of their outcomes."""

from collections import Counter
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from xxhash import xxh64

from ..checks.excuses import Excuse
from ..checks.outcome import Outcome
from ..faults import permanent
from .case import Case, run_case
from .plans import FAULTS
from .workers import spread

# Events that are counted as they happen, besides the faults that have their own schedule.
COUNTED = (
    "loss", "repeat", "corrupt", "read_fails", "tail_torn", "start_fails",
    *(f"{permanent.PERMANENT}_{kind}" for kind in permanent.KINDS),
)  # fmt: skip

# Campaigns of at least this size must reach these rates: with less traffic or fewer faults they show nothing.
LARGE = 100  # seeds
OPERATIONS_MIN = 50.0  # per virtual second
FAULTS_MIN = 0.5


def run_seed(seed: int, core: str, seconds: float = 10.0, plan: str = "swarm") -> Outcome:
    """Run one seed on the core "cython" or "python", by one of PLANS."""
    return run_case(Case(seed, core, plan, seconds))


def run_seeds(
    seeds: Iterable[int], core: str, jobs: int, seconds: float = 10.0, plan: str = "swarm"
) -> Iterator[Outcome]:
    """Yield the outcomes in the order of the seeds."""
    return spread((Case(seed, core, plan, seconds) for seed in seeds), jobs)


@dataclass(slots=True)
class Campaign:
    """The sum of outcomes."""

    seeds: int = 0
    operations: int = 0
    virtual_seconds: float = 0.0
    active_seconds: int = 0
    cpu_seconds: float = 0.0
    slowest: Outcome | None = None
    violations: list[Outcome] = field(default_factory=list)
    faults: Counter[str] = field(default_factory=Counter)
    rows: Counter[str] = field(default_factory=Counter)
    _hash: xxh64 = field(default_factory=xxh64)
    changes: Counter[str] = field(default_factory=Counter)
    follower_reads: int = 0
    excuses: Counter[Excuse] = field(default_factory=Counter)  # the runs that needed each
    futile_writes: int = 0

    def add(self, outcome: Outcome) -> None:
        """Add one run."""
        self.seeds += 1
        self.operations += outcome.operations
        self.follower_reads += outcome.follower_reads
        self.futile_writes += outcome.futile_writes
        self.virtual_seconds += outcome.virtual_seconds
        self.active_seconds += outcome.active_seconds
        self.cpu_seconds += outcome.cpu_seconds
        if self.slowest is None or outcome.cpu_seconds > self.slowest.cpu_seconds:
            self.slowest = outcome
        self.faults.update(outcome.faults)
        self.changes.update(outcome.changes)
        self.excuses.update(outcome.excuses)
        self.rows.update(outcome.rows)
        self._hash.update(outcome.trace_hash.encode())
        if outcome.violation:
            self.violations.append(outcome)

    @property
    def trace_hash(self) -> str:
        """The hash over the trace hashes of all runs, in their order."""
        return self._hash.hexdigest()

    @property
    def virtual_per_cpu_second(self) -> float:
        """Virtual seconds per CPU second."""
        return self.virtual_seconds / self.cpu_seconds if self.cpu_seconds else 0.0

    @property
    def operations_per_second(self) -> float:
        """Answered requests per virtual second, without the seconds in which no request was answered."""
        return self.operations / max(self.active_seconds, 1)

    @property
    def faults_per_second(self) -> float:
        """Faults per such second, without the kinds in COUNTED: those are too frequent to mean anything."""
        return sum(self.faults[kind] for kind in FAULTS) / max(self.active_seconds, 1)

    def fault_counts(self) -> dict[str, int]:
        """Return how often each kind happened, including kinds that never did."""
        return {kind: self.faults[kind] for kind in sorted({*FAULTS, *COUNTED, *self.faults})}

    def calm(self, operations_min: float | None = None, faults_min: float | None = None) -> str | None:
        """Return which rate per virtual second is too low, or None.

        Without a given minimum, campaigns of at least LARGE seeds have the usual one.
        """
        large = self.seeds >= LARGE
        for name, rate, given, usual in (
            ("operations", self.operations_per_second, operations_min, OPERATIONS_MIN),
            ("faults", self.faults_per_second, faults_min, FAULTS_MIN),
        ):
            least = given if given is not None else usual if large else 0.0
            if rate < least:
                return f"{rate:.2f} {name} in a virtual second; at least {least:g} are wanted"
        return None
