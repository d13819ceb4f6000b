"""A replay's figures beside those of the real traffic, and what their differences mean for a result."""

from collections.abc import Iterator
from typing import Any

from ..load.real import FACTOR, FIGURES, HIT_RATE_GAP, differences
from .tables import GAP, Table

TITLES = {"rps": "requests/s", "hit_rate": "hit rate"} | {name: figure.title for name, figure in FIGURES.items()}
MEANINGS = {"lighter": "a server may keep up with less", "heavier": "a server may keep up with more"}


def tables(result: dict[str, Any]) -> Iterator[Table]:
    """Yield the comparison, if the result has one."""
    if rows := result.get("likeness"):
        table = Table.headed("The captured traffic and its replay", "", "real", "replay", "", name="likeness")
        for row in rows:
            remark = "differs, or noise" if row.get("may_be_noise") else row["replay_is"]
            table.add_row(TITLES[row["figure"]], _text(row["real"]), _text(row["replay"]), remark)
        yield table


def _text(value: float | None) -> str:
    return GAP if value is None else f"{value:,.0f}" if abs(value) >= 100 else f"{round(value, 2) + 0:.3g}"


def is_unlike(result: dict[str, Any]) -> bool:
    """Return whether a replay differs much from its traffic."""
    return any(row["replay_is"] for row in result.get("likeness") or ())


def sentences(result: dict[str, Any]) -> Iterator[str]:
    """Yield how far the result holds for the real traffic; nothing if the workload has no real figures."""
    rows = result.get("likeness") or []
    for direction, meaning in MEANINGS.items():
        if found := [*differences(rows, direction)]:
            yield (
                f"Uncertain: the replay is {direction} than the real traffic, with {' and '.join(found)}. "
                f"So {meaning} of that traffic than these figures say."
            )
    if rows and not is_unlike(result):
        unknown = [TITLES[row["figure"]] for row in rows[2:] if (row["real"] is None) != (row["replay"] is None)]
        noisy = " and ".join(FIGURES[row["figure"]].noun for row in rows if row.get("may_be_noise"))
        yield (
            f"The replay is like the real traffic, within a factor of {FACTOR:g} and a hit rate of {HIT_RATE_GAP:g}"
            + f" (not compared: {', '.join(unknown)})" * bool(unknown)
            + f", but for the {noisy}, where so short a time can't tell a difference from noise" * bool(noisy)
            + "."
        )
