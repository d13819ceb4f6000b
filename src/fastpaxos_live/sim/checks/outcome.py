"""The outcome of a run."""

from collections import Counter
from dataclasses import dataclass, field
from typing import NamedTuple

from .excuses import Excuse


class Happened(NamedTuple):
    """A fault that happened."""

    time: int  # true time (us)
    name: str  # kind#number
    what: str  # the replicas that it hit, and for how long


@dataclass(slots=True)
class Outcome:
    """The result of one run, with its statistics."""

    seed: int
    violation: str | None = None
    raised: str = ""  # class of the exception that the replica raised, if any
    details: str = ""  # the traceback of that exception
    searches_given_up: int = 0  # by `linear.py`
    schedule: list[Happened] = field(default_factory=list)  # the faults, if there was a violation
    virtual_seconds: float = 0.0
    active_seconds: int = 0  # virtual seconds in which a request was answered
    cpu_seconds: float = 0.0
    trace_hash: str = ""
    operations: int = 0  # answered requests
    instances: int = 0
    elections: int = 0
    faults: Counter[str] = field(default_factory=Counter)
    replies: Counter[str] = field(default_factory=Counter)  # errors and time-outs
    rows: Counter[str] = field(default_factory=Counter)  # of the replicas' machines: how often each was taken
    changes: Counter[str] = field(default_factory=Counter)  # of members that were chosen, by kind
    follower_reads: int = 0  # reads that were answered under a sub-lease
    excuses: set[Excuse] = field(default_factory=set)  # without which it might not have passed
    futile_writes: int = 0  # writes that were answered as reads
    # The hash up to the first flipped bit in a long value, which the reference may notice earlier: it checks it all.
    trace_hash_at_long_flip: str = ""
