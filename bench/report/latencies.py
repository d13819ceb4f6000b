"""Latencies as text: only with enough samples, and as a bound where requests got no good reply."""

from collections.abc import Iterable, Iterator, Sequence

from .results import Row
from .withholding import withheld

FLAWS = {"errors": "errors", "late": "no reply", "misses": "misses"}  # keys of a row, and their headings


def latency_text(row: Row, key: str, form: str) -> str:
    """Return a percentile of a row, or its longest latency."""
    if key in row.get("bounds", ()):
        return f">{row[key]:{form}}" if row[key] else "failed"
    return "-" if shown(row, key) is None else f"{row[key]:{form}}"


def shown(row: Row, key: str) -> float | None:
    """Return a figure of a row for a table or a picture; None if the row lacks or withholds it."""
    return None if key in row.get("withheld", withheld(row)) else row.get(key)


def p99_text(row: Row) -> str:
    """Return the p99 of a row for a sentence."""
    return "over " * ("p99_ms" in row.get("bounds", ())) + ms_text(row["p99_ms"])


def ms_text(ms: float) -> str:
    """Return a time for a sentence, with no more digits than a table has."""
    return f"{ms:,.0f} ms" if ms >= 100 else f"{round(ms, 2):.3g} ms"


def latency_notes(rows: Sequence[Row], keys: Iterable[str]) -> Iterator[str]:
    """Yield the notes that these latencies of the rows need."""
    texts = [latency_text(row, key, "g") for key in keys for row in rows if key in row]
    if "-" in texts:
        yield "-: too few samples for that percentile; measure for longer"
    if any(text.startswith(">") for text in texts):
        yield ">: a lower bound, since a request that fails or gets no reply counts as slower than all others"
    if any(row.get("misses") for row in rows):
        yield "misses: replies that are nil or empty, as for missing keys; they cost a server less than values"
