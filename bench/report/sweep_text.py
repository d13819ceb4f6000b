"""The result of a sweep as text: a table for each load, the conditions of the run, and last the advice."""

import shlex
from collections.abc import Iterator, Sequence
from functools import partial
from typing import Any

from rich.console import Console

from ..places import DATA, program
from ..systems import distance
from . import choice, grounds, intervals, likeness
from .aims import answer, is_crowded
from .intervals import ratio_text
from .kinds import advice_table, bytes_text
from .latencies import FLAWS, latency_notes, latency_text, shown
from .results import Row
from .tables import Parts, Printer, Table, print_notes

WIDE_COLUMNS = 110  # a narrower terminal gets the ratios without their intervals
TIMES = {"p50_ms": "p50 ms", "write_p50_ms": "p50 ms\nof writes", "p99_ms": "p99 ms"}
COUNTED = {"batch_operations": "writes\na batch", "syncs_per_s": "syncs\n/s"}


def tables(result: dict[str, Any], is_wide: bool = True, explains: bool = True) -> Parts:
    """Yield the tables, the notes and the advice; if it `explains`, also the notes on the method."""
    rows = choice.all_rows(result)
    policies = list(dict.fromkeys(row["fsync"] for row in rows))
    for core, load in dict.fromkeys((row["core"], choice.load_text(row)) for row in rows):
        mine = [row for row in rows if (row["core"], choice.load_text(row)) == (core, load)]
        yield _table(mine := sorted(mine, key=lambda row: policies.index(row["fsync"])), is_wide)
        yield _rounds_table(mine)
    if result.get("rate_rows"):
        yield _rates_table(result["rate_rows"])
    yield from (*grounds.tables(result), *likeness.tables(result), *distance.lines(result))
    yield from _method(result) if explains else ["--explain also prints how these figures were measured"]
    yield from _notes(result)
    if not (advice := advice_table(result)):  # a result of a release
        yield from (chosen["why"] for chosen in result["choice"])
        return
    settings = result["settings"].keys()
    if not {"program", "cell"} & settings and ("workload" not in settings or "workload_options" in settings):
        example = next(row["name"] for row in rows if choice.load_text(row) == choice.load_text(result["rows"][-1]))
        yield f"to profile a row: {program()} profile --quick {example}{_options(result)}"
    yield advice


def show(result: dict[str, Any], console: Console, explains: bool = True) -> None:
    """Print the result, and last the answer to its aim."""
    Printer(partial(tables, is_wide=console.width >= WIDE_COLUMNS, explains=explains))(result, console)
    print_notes(console, *["", answer(result)] * bool(answer(result)))


def _method(result: dict[str, Any]) -> Iterator[str]:
    settings, controls = result["settings"], result.get("controls", ())
    yield (
        "A baseline has the same policy and the default limits, or else the first; policies are compared with the "
        f"first. The intervals of all ratios hold together with a probability of {1 - settings['risk']:.0%}."
    )
    yield (
        f"loads: clients x requests under way on each; {settings['replicas']} replicas; all requests of rounds of at "
        f"least {settings['seconds']:g} s \N{PLUS-MINUS SIGN} the rounds' deviation; clearly slower rows have fewer"
    )
    yield "probably: clear to the advice, which makes fewer comparisons than the tables, but not to these"
    if controls:
        ratios = sorted(control["rps"]["value"] for control in controls)
        span = " to ".join(dict.fromkeys(f"{ratio:.2f}" for ratio in (ratios[0], ratios[-1])))
        slow, rounds = (sum(control[key] for control in controls) for key in ("slow_rounds", "rounds"))
        stalls = f"; it was slow in {slow} of {rounds} rounds of a load, which count too" if slow else ""
        yield f"control: measured once more in each round, the first setting has {span} times its own rate{stalls}"
    if result.get("rate_rows"):
        yield "at an offered rate, latency counts from when a request was due; a long window confirms the highest rate"
    if "syncs_per_s" in result["rows"][0]:
        yield "syncs: all of the master's, also those for snapshots and new log files"


def _notes(result: dict[str, Any]) -> Iterator[str]:
    settings, paused = result["settings"], result.get("pauses", {})
    if paused.get("pauses"):
        what = "the machine had no free processor" if is_crowded(paused) else "the machine itself paused"
        yield (
            f"{what} for {paused['paused_ms'] / paused['watched_ms']:.1%} of the time, and for up "
            f"to {paused['longest_pause_ms']:,.0f} ms at once; the figures include that"
        )
    if "program" in settings:
        yield "rates are the master's operations; a p99 is that of batches, from their proposal to their replies"
    rows = [*choice.all_rows(result), *result.get("rate_rows", ())]
    yield from latency_notes(rows, TIMES)
    if any("versus" in row and "rate" not in row for row in rows):
        yield (
            "a ratio of rates is the geometric mean of those within each round, from eight rounds on without their "
            "highest and lowest sixth; so it can differ from the quotient of two rows. The report has the rounds"
        )
    if repeats := sum(row.get("repeats", 0) for row in rows):
        windows = "1 window, which was" if repeats == 1 else f"{repeats} windows, which were"
        yield f"the master changed in {windows} repeated: the figures lack those pauses"
    yield settings["where"]


def _options(result: dict[str, Any]) -> str:
    options = {"--sync": result["machine"].get("emulated_sync_ms"), "--delay": result["settings"]["delay_ms"]}
    workload = result["settings"].get("workload_options")
    text = "".join(f" {name} {ms:g}" for name, ms in options.items() if ms)
    text += "".join(f" --{name}" for name in ("proxy", "witness") if result["settings"].get(name))
    if (directory := result["machine"].get("directory")) not in (None, str(DATA.resolve())):
        text += f" --data-dir {shlex.quote(directory)}"
    return f"{text} {workload}" if workload else text


def _table(rows: Sequence[Row], is_wide: bool) -> Table:
    first, rounds = rows[0], max(len(row["rps_of_rounds"]) for row in rows)
    has_reach = first.get("clients") and "load_bytes" in first  # a program's load is unknown
    reach = f" ({bytes_text(first['load_bytes'])} under way)" if has_reach else ""
    reach += f" at {first['rate']:,.0f} requests/s" if "rate" in first else ""
    title = f"{choice.load_text(first)}{reach}, {first['core']} core, {rounds} round{'s' * (rounds != 1)}"
    counted = {key: heading for key, heading in COUNTED.items() if key in first} | _flaws(rows)
    times = {key: heading for key, heading in TIMES.items() if key == "p99_ms" or "rate" in first and key in first}
    has_medians = any("p50" in row.get("versus", ()) for row in rows)
    median = choice.median_key(first)
    what = grounds.RATIOS[median if has_medians else "rps"]
    versus = f"{what} against its baseline" if is_wide else f"{what} ratio\n(?: unsure)"
    table = Table.headed(title, "fsync, batch limit", "requests/s", *times.values(), *counted.values(), versus)
    for row in rows:
        rate = f"{row['rps']:,.0f}" if "rate" in row else figure(row, "rps", ",.0f")
        figures = rate, *(_percentile(row, key) for key in times), *(f"{row[key]:,.0f}" for key in counted)
        pair = [one for one in rows if one is row or choice.setting_text(one) == row.get("versus", {}).get("baseline")]
        is_withheld = has_medians and "versus" in row and any(shown(one, median) is None for one in pair)
        ratio = "-" if is_withheld else versus_text(row) if is_wide else _short_versus(row)
        table.add_row(choice.setting_text(row), *figures, ratio)
    return table


def _rounds_table(rows: Sequence[Row]) -> Table:
    numbers = map(str, range(1, 1 + max(len(row["rps_of_rounds"]) for row in rows)))
    cells = [(choice.setting_text(row), *(f"{rps:,.0f}" for rps in row["rps_of_rounds"])) for row in rows]
    title = f"Requests/s in each round: {choice.load_text(rows[0])}, {rows[0]['core']} core"
    return Table(title, ["fsync, batch limit", *numbers], [*cells], folded=True, name="rounds")


def _flaws(rows: Sequence[Row]) -> dict[str, str]:
    return {key: heading for key, heading in FLAWS.items() if any(row.get(key) for row in rows)}


def _rates_table(rows: Sequence[Row]) -> Table:
    title = f"{choice.load_text(rows[0])} at offered rates"
    counted = {"batch_operations": COUNTED["batch_operations"]} | _flaws(rows)
    times = "p50 ms", "p99 ms", "p99 ms in a\nlong window", "kept"
    table = Table.headed(title, "fsync", "offered/s", "answered/s", *times, *counted.values())
    for row in rows:
        long = latency_text(row["long_window"], "p99_ms", ",.2f") if "long_window" in row else ""
        figures = f"{row['rate']:,.0f}", f"{row['rps']:,.0f}", _percentile(row, "p50_ms"), _percentile(row, "p99_ms")
        table.add_row(row["fsync"], *figures, long, grounds.kept_text(row), *(f"{row[key]:,.0f}" for key in counted))
    return table


def figure(row: Row, key: str, form: str) -> str:
    """Return a figure of a row with the standard deviation of its rounds."""
    return f"{row[key]:{form}} {intervals.deviation_text(row[f'{key}_of_rounds']):>5}"


def _percentile(row: Row, key: str) -> str:
    text = latency_text(row, key, ",.2f")
    return text if text == "-" else f"{text} {intervals.deviation_text(row[f'{key}_of_rounds']):>5}"


def _short_versus(row: Row) -> str:
    if not (versus := row.get("versus")):
        return ""
    return grounds.ratio_cell(versus.get("p50", versus["rps"])).removesuffix(" ?" * ("likely" in versus))


def versus_text(row: Row) -> str:
    """Return the ratio of a row to its baseline, with its interval and what follows from that."""
    if not (versus := row.get("versus")):
        return "the first baseline"
    rate = intervals.Interval(**versus.get("p50", versus["rps"]))
    verdict = "" if versus["verdict"] == choice.EQUAL else versus["verdict"]
    if rate.is_in_each_round and not rate.sign:
        low, high = map(ratio_text, rate.of_rounds)
        return f"{ratio_text(rate.value)}x, and {low} to {high} in its rounds" + f"; {verdict}" * bool(verdict)
    if "likely" in versus and not rate.is_sure:
        return f"{ratio_text(rate.value)}x, probably {versus['likely']}" + f"; {verdict}" * bool(verdict)
    if rate.low is None or rate.high is None or (rate.high >= 2 * rate.value and not rate.sign):
        return f"{ratio_text(rate.value)}x, which may be noise" + f"; {verdict}" * bool(verdict)
    verdict = verdict or ("alike" if rate.is_sure else "too noisy to tell")
    return f"{ratio_text(rate.value)}x ({ratio_text(rate.low)} to {ratio_text(rate.high)}) {verdict}"
