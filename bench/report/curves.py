"""The curves of a sweep, with a line for each fsync policy: by the size of batches, by load, and by offered rate."""

from collections.abc import Callable, Sequence
from statistics import quantiles

from .choice import load_text, median_key, setting_text
from .figures import SERIES_MAX, Axis, Lines, Series
from .latencies import shown
from .results import Row

RATE = Axis("requests/s", log=True)
P50 = Axis("p50 in ms", log=True)
P99 = Axis("p99 in ms", log=True)


def by_batch_size(rows: Sequence[Row]) -> list[list[Lines]]:
    """Return rate and p99 against the size that the batches had, for each load and core with limits in requests."""
    pairs = []
    for at, key in enumerate(dict.fromkeys(_panel(row) for row in rows if row.get("batch_requests")), 1):
        mine = [row for row in rows if _panel(row) == key and not row["copy"]]
        limited = next(row for row in mine if row["batch_requests"])
        mine = [row for row in mine if all(row[name] == limited[name] for name in ("batch_bytes", "window"))]
        mine = [row for row in mine if row["io_threads"] == limited["io_threads"]]
        x = Axis("writes in a batch, as measured", log=True)
        pairs.append(_pair(f"sweep-sizes-{at}", f"at {key}", mine, lambda row: row["batch_operations"], x))
    return pairs


def by_load(rows: Sequence[Row], baseline: Row) -> list[list[Lines]]:
    """Return rate and p99 of the rows with the limits of that one, if they have several loads."""
    names = ("core", "batch_bytes", "window", "batch_requests", "io_threads", "value_bytes", "copy")
    mine = [row for row in rows if all(row.get(name) == baseline.get(name) for name in names)]
    loads = list(dict.fromkeys(f"{row['clients']}x{row['depth']}" for row in mine))
    if len(loads) < 2:
        return []

    def place(row: Row) -> float:
        return loads.index(f"{row['clients']}x{row['depth']}")

    return [_pair("sweep-loads", "by load", mine, place, Axis("clients x pipeline"), loads)]


def by_offered_rate(rows: Sequence[Row], aim_ms: float | None = None) -> list[list[Lines]]:
    """Return p50 and p99 against the rate that was offered. The latter has the long windows, which decide."""
    if not rows:
        return []
    x, where = Axis("requests/s offered", from_zero=True), f"by offered rate, {load_text(rows[0])}"
    medians, tails = (_series(rows, lambda row: row["rate"], key) for key in ("p50_ms", "p99_ms"))
    for look, policy in enumerate(dict.fromkeys(row["fsync"] for row in rows)):
        if mine := [row for row in rows if row["fsync"] == policy and "long_window" in row]:
            rates, times = [row["rate"] for row in mine], [shown(row["long_window"], "p99_ms") for row in mine]
            texts = ["kept" if row["is_kept"] else "not kept" for row in mine]
            hollow = look, SERIES_MAX + look
            tails.append(Series(f"{policy}, long window", rates, times, texts, look=hollow, is_joined=False))
    return [
        [
            Lines("sweep-rates-p50", f"p50 {where}", medians, x, P50),
            Lines("sweep-rates-p99", f"p99 {where}", tails, x, P99, aim=aim_ms),
        ]
    ]


def _panel(row: Row) -> str:
    return load_text(row) + ("" if row["core"] == "compiled" else f", {row['core']} core")


def _pair(
    name: str, where: str, rows: Sequence[Row], place: Callable[[Row], float], x: Axis, labels: Sequence[str] = ()
) -> list[Lines]:
    first = "rps", "Throughput", RATE
    if rows[0].get("rate"):  # all settings have that throughput
        first = (key := median_key(rows[0])), "p50" if key == "p50_ms" else "p50 of writes", P50
    return [
        Lines(f"{name}-{key}", f"{title} {where}", _series(rows, place, key), x, y, x_labels=labels)
        for key, title, y in (first, ("p99_ms", "p99", P99))
    ]


def _series(rows: Sequence[Row], place: Callable[[Row], float], key: str) -> list[Series]:
    found = []
    for look, policy in enumerate(dict.fromkeys(row["fsync"] for row in rows)):
        mine = sorted((row for row in rows if row["fsync"] == policy), key=place)
        mine = [row for row in mine if shown(row, key) is not None]
        x, y = [place(row) for row in mine], [row[key] for row in mine]
        ranges = [middle_half(row, key) for row in mine]
        found.append(Series(policy, x, y, list(map(setting_text, mine)), look=(look, look), y_ranges=ranges))
    return found


def middle_half(row: Row, key: str) -> tuple[float, float]:
    """Return the quartiles of the rounds. The confidence interval of a few rounds would dwarf a curve."""
    rounds = row.get(f"{key}_of_rounds")
    if not isinstance(rounds, list) or len(rounds) < 2 or not all(isinstance(one, int | float) for one in rounds):
        return row[key], row[key]
    low, _, high = quantiles(rounds, method="inclusive")
    return min(low, row[key]), max(high, row[key])
