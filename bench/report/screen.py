"""The last screen of a quick sweep: the answer, and one table. It quotes no ratio, since it has no room for rounds."""

from dataclasses import replace
from textwrap import wrap

from rich.console import Console

from . import aims, grounds, likeness
from .choice import all_rows, load_text, setting_text
from .figures import short
from .intervals import deviation_text
from .kinds import about_control, advice_table
from .latencies import latency_notes, latency_text
from .results import Row
from .tables import GAP, PROSE_COLUMNS, Result, Table, pieces, print_notes

ROWS_MAX = 8
POLICIES_MAX = 3
LIMITS = ("batch_bytes", "window", "batch_requests", "io_threads")
MORE = "All tables and advice: --explain, or the command `report`."


def sentences(result: Result) -> list[str]:
    """Return the answer, with all doubts about it."""
    limit, *others = result["advice"]["sentences"]
    others = [one for one in others if " times the " not in one and "may be noise" not in one]
    aim = [f"{aims.answer(result)}.", *aims.hints(result)] if aims.answer(result) else []
    if aim:  # the table shows whether a weaker policy would do
        others = [one.partition(": if a majority")[0].rstrip(".") + "." for one in others]
    doubts = [one.partition(", with ")[0] + "." for one in likeness.sentences(result) if one.startswith("Uncertain")]
    doubts = [*doubts[: not aim], about_control(result)]
    return [*filter(None, (*aim, limit.partition(": ")[0].partition("; ")[0].rstrip(".") + ".", *others, *doubts))]


def _aim_table(result: Result) -> tuple[Table, list[Row]]:
    table = Table.headed(load_text((rows := result["advice"]["aim"])[0]), "fsync", "answered/s", "p99 ms", "kept")
    windows = [row.get("long_window", row) for row in rows]
    for row, window in zip(rows, windows, strict=True):  # the answer rests on a p99, however few its samples are
        p99 = latency_text(window | {"withheld": ()}, "p99_ms", ",.2f")
        p99 += f" of only {window['samples']:,.0f} requests" if latency_text(window, "p99_ms", "g") == "-" else ""
        table.add_row(row["fsync"], f"{window['rps']:,.0f}", p99, grounds.kept_text(row))
    return table, [window | {"withheld": ()} for window in windows]


def _loads_table(result: Result) -> tuple[Table, list[Row]]:
    advice = result["advice"]
    rows = [row for row in all_rows(result) if row["core"] == advice["core"] and not row["copy"]]
    policies = [*dict.fromkeys(row["fsync"] for row in rows)][:POLICIES_MAX]
    loads = [*dict.fromkeys(map(load_text, rows))]
    lines: dict[str, dict[str, Row]] = {}
    # If there are too many, each load keeps the advised limits, and the heaviest one keeps the others.
    for row in sorted(rows, key=lambda row: (any(row[key] != advice[key] for key in LIMITS), -row["load_bytes"])):
        size, *more = setting_text(row).split(", ")[1:]
        words = [load_text(row).removesuffix(" of 100 B")] * (len(loads) > 1)
        words += [size] * (not more or row["batch_bytes"] != advice["batch_bytes"]) + more
        lines.setdefault(", ".join(words), {})[row["fsync"]] = row
    shown = sorted([*lines.items()][:ROWS_MAX], key=lambda line: next(iter(line[1].values()))["load_bytes"])
    title = f"{loads[0]}: " * (len(loads) == 1) + "requests/s, their deviation between rounds, and p99 in ms"
    table = Table.headed(title, "load, " * (len(loads) > 1) + "batch limit", *policies)
    for name, of in shown:
        table.add_row(name, *(_cell(of[policy]) if policy in of else GAP for policy in policies))
    return table, [row for _, of in shown for row in of.values()]


def _cell(row: Row) -> str:
    p99 = latency_text(row, "p99_ms", ".2f" if row["p99_ms"] < 10 else ".1f" if row["p99_ms"] < 100 else ".0f")
    return f"{short(row['rps'])} {deviation_text(row['rps_of_rounds']):>4} {p99:>4}"


def lines(result: Result, width: int = PROSE_COLUMNS) -> list[str]:
    """Return the screen, for a terminal of that width."""
    advice, console = advice_table(result), Console(width=width, color_system=None)
    assert advice is not None
    table, rows = (_aim_table if result["advice"].get("aim") else _loads_table)(result)
    notes = [*grounds.kept_notes(result["advice"].get("aim", ())), *latency_notes(rows, ["p99_ms"])]
    with console.capture() as printed:
        console.print(*pieces(replace(table, title=""), width))
    found = [f"{advice.title} {advice.columns[-1]}"]
    for sentence in sentences(result):
        found += wrap(sentence, min(width, PROSE_COLUMNS), initial_indent="* ", subsequent_indent="  ")
    found += [*filter(None, [advice.code]), "", table.title]
    return [*found, *filter(None, map(str.rstrip, printed.get().splitlines())), *notes, MORE]


def show(result: Result, console: Console) -> None:
    """Print the screen."""
    print_notes(console, *lines(result, console.width))
