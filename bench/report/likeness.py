"""A replay's figures beside those of the real traffic, and what their differences mean for a result."""

from collections.abc import Iterator
from typing import Any

from ..load.real import FACTOR, FIGURES, HIT_RATE_GAP, differences, times_text
from .tables import GAP, Table

TITLES = {"rps": "requests/s", "hit_rate": "hit rate"} | {name: figure.title for name, figure in FIGURES.items()}
EXPIRY_SHARE = 0.25  # of the round trips that write, from which on keys that only really expire are named
MEANINGS = {"lighter": "a server may keep up with less", "heavier": "a server may keep up with more"}


def tables(result: dict[str, Any]) -> Iterator[Table]:
    """Yield the comparison, if the result has one."""
    if rows := result.get("likeness"):
        table = Table.headed("The captured traffic and its replay", "", "real", "replay", "times", "", name="likeness")
        # A sweep compares in a window of its own, whose rate is not that of its rows.
        for row in rows[1:] if result.get("kind") == "sweep" else rows:
            remark = "differs, or noise" if row.get("may_be_noise") else row["replay_is"]
            table.add_row(TITLES[row["figure"]], _text(row["real"]), _text(row["replay"]), times_text(row), remark)
        yield table
        yield f"a replay differs much beyond a factor of {FACTOR:g}, or with a hit rate that is {HIT_RATE_GAP:g} off"


def _text(value: float | None) -> str:
    return GAP if value is None else f"{value:,.0f}" if abs(value) >= 100 else f"{round(value, 2) + 0:.3g}"


def is_unlike(result: dict[str, Any]) -> bool:
    """Return whether a replay differs much from its traffic."""
    return any(row["replay_is"] for row in result.get("likeness") or ())


def lacks_round_trips(result: dict[str, Any]) -> bool:
    """Return whether the replay's round trips could not be compared: a capture of 0.7, or at a cell's socket."""
    rows = result.get("likeness") or ()
    return any(row["figure"] == "round_trips" and row["real"] is None and row["replay"] is not None for row in rows)


def _lacks_expiry(rows: list[dict[str, Any]]) -> bool:
    # Each expiry takes at most one entry, and none beside a write. So it can't cost a busy cell much.
    real, replay = ({row["figure"]: row[side] or 0 for row in rows} for side in ("real", "replay"))
    missing = real.get("expired_keys", 0) - replay.get("expired_keys", 0)
    return bool(missing > EXPIRY_SHARE * real.get("writing_trips", 0))


def sentences(result: dict[str, Any]) -> Iterator[str]:
    """Yield how far the result holds for the real traffic; nothing if the workload has no real figures."""
    rows = result.get("likeness") or []
    for direction, meaning in MEANINGS.items():
        if found := [*differences(rows, direction)]:
            yield (
                f"Uncertain: the replay is {direction} than the real traffic, with {' and '.join(found)}. "
                f"So {meaning} of that traffic than these figures say."
            )
    if _lacks_expiry(rows):
        yield (
            "Keys expire in the real traffic, and far fewer in the replay. Between writes, a cell logs empty entries "
            "for that, so it may have more entries than these figures say, with fewer operations in each."
        )
    if lacks_round_trips(result):
        yield (
            "Uncertain: the capture knows no pipelines. If the clients send some, the replay is heavier than the real "
            f"traffic, and {MEANINGS['heavier']} of that traffic than these figures say. Capture it again, from "
            "clients that use TCP."
        )
    elif rows and not is_unlike(result):
        unknown = [TITLES[row["figure"]] for row in rows[2:] if (row["real"] is None) != (row["replay"] is None)]
        noisy = " and ".join(FIGURES[row["figure"]].noun for row in rows if row.get("may_be_noise"))
        yield (
            "The replay is like the real traffic"
            + f" (not compared: {', '.join(unknown)})" * bool(unknown)
            + f", but for the {noisy}, where so short a time can't tell a difference from noise" * bool(noisy)
            + "."
        )
