"""Latencies as text: only with enough samples, and as a bound where requests got no good reply."""

from collections.abc import Iterable, Iterator, Sequence
from math import inf

from ..load.generator import PERCENTS
from .intervals import has_samples
from .results import Row

FLAWS = {"errors": "errors", "late": "no reply", "misses": "misses"}  # keys of a row, and their headings


def latency_text(row: Row, key: str, form: str) -> str:
    """Return a percentile of a row, or its longest latency."""
    if key in row.get("bounds", ()):
        return f">{row[key]:{form}}" if row[key] else "failed"
    return f"{row[key]:{form}}" if _has_samples(row, key) else "-"


def p99_text(row: Row) -> str:
    """Return the p99 of a row for a sentence."""
    ms = row["p99_ms"]
    return "over " * ("p99_ms" in row.get("bounds", ())) + (f"{ms:,.0f} ms" if ms >= 100 else f"{ms:.3g} ms")


def latency_notes(rows: Sequence[Row], keys: Iterable[str]) -> Iterator[str]:
    """Yield the notes that these latencies of the rows need."""
    texts = [latency_text(row, key, "g") for key in keys for row in rows]
    if "-" in texts:
        yield "-: too few samples for that percentile; measure for longer"
    if any(text.startswith(">") for text in texts):
        yield ">: a lower bound, since a request that fails or gets no reply counts as slower than all others"
    if any(row.get("misses") for row in rows):
        yield "misses: replies that are nil or empty, as for missing keys; they cost a server less than values"


def _has_samples(row: Row, key: str) -> bool:
    return key not in PERCENTS or has_samples(PERCENTS[key], row.get("samples", inf))
