"""Which percentiles have too few samples. A result says so once, and each table and picture follows it."""

from typing import Any

from ..load.generator import PERCENTS
from .intervals import has_samples


def withheld(row: dict[str, Any]) -> list[str]:
    """Return the keys of the percentiles that a row has too few samples for."""
    samples = row.get("samples", row.get("requests") if "paper_rps" in row else None)  # as in table 1 of a release
    if not isinstance(samples, int | float):
        return []
    keys = [key for key, percent in PERCENTS.items() if key in row and not has_samples(percent, samples)]
    if "write_p50_ms" in row:  # a round without writes has the median of all rounds, so most must have some
        writes = row["writing"]["samples"]
        keys += ["write_p50_ms"] * (not has_samples(50, writes) or writes < 2 * len(row["write_p50_ms_of_rounds"]))
    return keys


def mark(found: Any) -> None:
    """Give `withheld` to each part of a result that has such percentiles. Their values stay, for programs."""
    if isinstance(found, dict) and (keys := withheld(found)):
        found["withheld"] = keys
    for part in found.values() if isinstance(found, dict) else found if isinstance(found, list) else ():
        if isinstance(part, dict | list):
            mark(part)
