"""What a server counts of some traffic, so that a replay can be compared with the traffic that it stands for."""

import re
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from math import sqrt
from typing import Any, NamedTuple

from .generator import Measured

FACTOR = 1.5  # by which a figure of the replay may differ
HIT_RATE_GAP = 0.15
LOOKUPS_MIN = 50  # for a hit rate
KEYS_NOISE = 20  # by which the number of keys wanders, ...
MEMORY_NOISE_BYTES = 100_000  # ... and the memory, with the buffers of clients and the garbage of scripts, ...
WRITTEN_NOISE = 0.1  # ... and with this share of the bytes that come in, since large keys come and go by chance
CHECK_S = 3.0  # of the window in which a sweep compares
WARM_UP_S = 1.0  # before a comparison, since the first run of each command takes memory

Info = Mapping[str, Any]


@dataclass(frozen=True)
class Counts:
    """What happened in some seconds. None: the server does not tell."""

    seconds: float
    requests: int  # as a workload counts them, so a transaction or a script is one
    commands: int | None = None
    bytes_in: int | None = None
    bytes_out: int | None = None
    hits: int | None = None
    misses: int | None = None
    added_keys: int | None = None
    added_bytes: int | None = None  # of memory
    round_trips: int | None = None  # no server counts these: a capture infers them, and a replay's follow from its mix
    writing_trips: int | None = None  # those that may write, and so wait for a commit
    expired_keys: int | None = None

    @property
    def hit_rate(self) -> float | None:
        """The share of the reads that found their key; None if there were too few."""
        if self.hits is None or self.misses is None or self.hits + self.misses < LOOKUPS_MIN:
            return None
        return self.hits / (self.hits + self.misses)


def parsed(text: str) -> dict[str, int]:
    """Return the whole numbers in a reply to INFO, with the keys of each database under its name."""
    pairs = (line.partition(":")[::2] for line in text.splitlines())
    values = {name: value.removeprefix("keys=").partition(",")[0] for name, value in pairs}
    return {name: int(value) for name, value in values.items() if value.isdecimal() and len(value) < 19}


def is_cell(info: Info) -> bool:
    """Return whether a reply to INFO is that of a replica."""
    return "operations_applied" in info


def keys_in(info: Info) -> int:
    """Return the keys of all databases."""
    counts = (value for name, value in info.items() if name[:2] == "db" and name[2:].isdecimal())
    firsts = (re.search(r"\d+", str(count)) for count in counts)  # a client may have split the line, or not
    return sum(int(first[0]) for first in firsts if first)


def between(before: Info, after: Info, seconds: float, requests: int) -> Counts | None:
    """Return the counts between two replies to INFO; None if they have none, or if the counters were reset."""

    def added(name: str, *apart: str) -> int | None:
        if not all(isinstance(info.get(name), int) for info in (before, after)):
            return None
        first, second = (info[name] - sum(info.get(other, 0) for other in apart) for info in (before, after))
        return int(second - first)

    totals = (
        added("total_commands_processed"),
        added("total_net_input_bytes", "total_net_repl_input_bytes"),
        added("total_net_output_bytes", "total_net_repl_output_bytes"),
        added("keyspace_hits"),
        added("keyspace_misses"),
    )
    if totals[0] is None or any(total is not None and total < 0 for total in totals):
        return None
    # A cell has its clients within the first of these, and does not count the commands of scripts.
    memory = added("used_memory", "mem_not_counted_for_evict", *["mem_clients_normal"] * (not is_cell(after)))
    commands = None if is_cell(after) else totals[0]
    growth, expired = (keys_in(after) - keys_in(before), memory), added("expired_keys")
    return Counts(seconds, requests, commands, *totals[1:], *growth, expired_keys=expired and max(0, expired))


def of_replay(before: Info, after: Info, measured: Measured, trips: tuple[float, float]) -> Counts:
    """Return the counts of a load, with the `Workload.round_trips` of each request.

    Its bytes are the generator's, which lack those of INFO and of other clients.
    """
    seconds, requests = measured.elapsed_s, max(1, measured.answered)
    counts = between(before, after, seconds, requests) or Counts(seconds, requests)
    counts = replace(counts, round_trips=round(trips[0] * requests), writing_trips=round(trips[1] * requests))
    return replace(counts, bytes_in=measured.sent_bytes, bytes_out=measured.received_bytes)


class Figure(NamedTuple):
    """A line of the comparison."""

    title: str
    requests: int  # it is given for so many
    noun: str = ""  # for a sentence; "": a difference is no reason for doubt
    noise: float = 0.0


FIGURES = {
    "commands": Figure("commands a request", 1),
    "bytes_in": Figure("bytes in a request", 1, "bytes in"),
    "bytes_out": Figure("bytes out a request", 1, "bytes out"),
    "added_keys": Figure("keys added by 1,000 requests", 1000, "growth of keys", KEYS_NOISE),
    "added_bytes": Figure("bytes of memory added by a request", 1, "growth of memory", MEMORY_NOISE_BYTES),
    "round_trips": Figure("round trips for 100 requests", 100, "round trips"),
    "writing_trips": Figure("of these, those that may write", 100, "round trips that may write"),
    "expired_keys": Figure("keys expired in 100 requests", 100),
}


def compared(real: Counts, replay: Counts) -> list[dict[str, Any]]:
    """Return a row for each figure. Its `replay_is` is "lighter" or "heavier" if they differ much, or else "".

    `may_be_noise` marks a growth that differs by more than FACTOR, but by less than it wanders anyway.
    """

    def row(figure: str, theirs: float | None, ours: float | None, differs: bool, noise: float = 0) -> dict[str, Any]:
        is_noise = differs and _gap(theirs, ours) <= noise
        direction = "" if not differs or is_noise else "lighter" if (ours or 0) < (theirs or 0) else "heavier"
        return {"figure": figure, "real": theirs, "replay": ours, "replay_is": direction, "may_be_noise": is_noise}

    rows = [row("rps", *(one.requests / one.seconds if one.seconds else None for one in (real, replay)), False)]
    for name, figure in FIGURES.items():
        counts = [getattr(one, name) for one in (real, replay)]
        theirs, ours = (
            None if count is None else figure.requests * count / one.requests
            for count, one in zip(counts, (real, replay), strict=True)
        )
        noise = figure.noise * figure.requests * sqrt(real.requests**-2 + replay.requests**-2)
        if name == "added_bytes":
            noise += WRITTEN_NOISE * (real.bytes_in or 0) / real.requests
        rows.append(row(name, theirs, ours, bool(figure.noun) and _is_far(theirs, ours), noise))
    theirs, ours = real.hit_rate, replay.hit_rate
    rows.insert(4, row("hit_rate", theirs, ours, None not in (theirs, ours) and _gap(theirs, ours) > HIT_RATE_GAP))
    return rows


def _is_far(real: float | None, replay: float | None) -> bool:
    if real is None or replay is None or real == replay:
        return False
    return not (real * replay > 0 and 1 / FACTOR <= replay / real <= FACTOR)


def _gap(first: float | None, second: float | None) -> float:
    return abs((first or 0) - (second or 0))


def times_text(row: dict[str, Any]) -> str:
    """Return the replay's figure as a multiple of the real one; "" if that has no meaning."""
    real, replay = row["real"] or 0, row["replay"] or 0
    return f"{float(f'{replay / real:.2g}'):,g}" if real > 0 and replay > 0 else ""


def differences(rows: list[dict[str, Any]], direction: str) -> Iterator[str]:
    """Yield a phrase for each figure in which the replay is "lighter", or "heavier"."""
    for row in (row for row in rows if row["replay_is"] == direction):
        real, replay = row["real"], row["replay"]
        if row["figure"] == "hit_rate":
            yield f"a hit rate of {replay:.2f} for {real:.2f}"
        elif times_text(row):
            yield f"{times_text(row)} times the {FIGURES[row['figure']].noun}"
        else:
            yield f"{'less' if replay < real else 'more'} {FIGURES[row['figure']].noun}"
