"""How the report shows each kind of result: tables, figures, and the one metric that compares runs.

Other commands write the results, perhaps in older or newer versions: a value that a row lacks is shown as a gap.
"""

import math
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from fastpaxos_live.ops.profile.labels import function_label, kind_label, stage_label

from . import curves as curves_of
from .aims import about_aim, about_rates
from .choice import EQUAL, all_rows, more_text
from .figures import SERIES_MAX, Axis, Dots, Figure, Lines, Number, Series, short
from .intervals import _deviation_text, has_samples, spread_text
from .machine import _busy_remark
from .results import Row

Result = dict[str, Any]

RATE = Axis("requests/s", log=True)
_CUT = 3  # the intervals of two noisy rounds would dwarf the curves
GAP = "\N{EN DASH}"


@dataclass(frozen=True)
class Table:
    """A table of texts; numbers are aligned right. A folded table shows only its title at first."""

    title: str
    columns: Sequence[str]
    rows: Sequence[Sequence[str]]
    folded: bool = False
    prose: bool = False  # the last column has sentences
    code: str = ""  # lines to copy, below the table


@dataclass(frozen=True)
class Kind:
    """How to show one kind of result. `points` returns the metric of each line of a run, in `unit`."""

    title: str
    about: str
    unit: str
    more_is_better: bool
    points: Callable[[Result], dict[str, Number]]
    tables: Callable[[Result], list[Table]]
    figures: Callable[[Sequence[Result]], list[list[Figure]]]  # of all runs, oldest first; each list is a row
    tables_of_runs: Callable[[Sequence[Result]], list[Table]] = lambda runs: []  # what the newest run may lack


# --- values out of rows
def number(value: Any) -> Number:
    """Return the value if it is a finite number, else None."""
    good = isinstance(value, int | float) and not isinstance(value, bool) and math.isfinite(value)
    return float(value) if good else None


def inner(row: Row, *keys: str) -> Any:
    """Return the value below these nested keys; None if one is missing."""
    found: Any = row
    for key in keys:
        found = found.get(key) if isinstance(found, dict) else None
    return found


def figure_text(value: Any) -> str:
    """Return a number with at least three significant digits, any other value as it is."""
    if value is None:
        return GAP
    if (found := number(value)) is None:
        return ("yes" if value else "no") if isinstance(value, bool) else str(value)
    return f"{found:,.0f}" if found == int(found) or abs(found) >= 100 else f"{found:.3g}"


def any_text(value: Any) -> str:
    """Return any value as text, including lists and maps."""
    if isinstance(value, dict):
        return "; ".join(f"{key}: {any_text(one)}" for key, one in value.items()) or GAP
    return ", ".join(map(any_text, value)) or GAP if isinstance(value, list) else figure_text(value)


def ratio_text(value: Any) -> str:
    """Return a ratio as text."""
    found = number(value)
    return GAP if found is None else f"{found:,.0f}x" if found >= 100 else f"{found:.3g}x"


def bytes_text(value: Any) -> str:
    """Return a size in bytes as text, with its unit."""
    found = number(value)
    if found is None:
        return GAP
    for limit, unit in ((2**30, "GiB"), (2**20, "MiB"), (2**10, "KiB")):
        if found >= limit:
            return f"{found / limit:.3g} {unit}"
    return f"{found:.3g} B"


def load_text(row: Row) -> str:
    """Return the load of a row as text: `SET 50x16, 100 B`."""
    if isinstance(named := row.get("load"), str):
        return named.replace(" x ", "x")
    command, clients, depth = (row.get(key) for key in ("command", "clients", "depth"))
    parts = [str(command)] if command is not None else []
    if clients is not None:
        parts.append(f"{clients}x{depth}" if depth is not None else f"{clients}")
    text = " ".join(parts)
    size = row.get("value_bytes")
    return text if size is None else f"{text}, {bytes_text(size)}" if text else bytes_text(size)


def names_in(rows: Sequence[Row], key: str) -> list[str]:
    """Return all names in the maps below `key`, in order of their first appearance."""
    return list(dict.fromkeys(name for row in rows if isinstance(row.get(key), dict) for name in row[key]))


def rest(rows: Sequence[Row], shown: Sequence[str]) -> list[str]:
    """Return the keys of plain values that are not shown yet."""
    keys = dict.fromkeys(key for row in rows for key, value in row.items() if not isinstance(value, dict | list))
    return [key for key in keys if key not in (*shown, "target", "met")]  # those two are only for programs


# --- cells side by side: quick, peers
def _cell(result: Result) -> str:
    # The commands that record no number of replicas always start three.
    return f"cell of {figure_text(inner(result, 'settings', 'replicas') or 3)}"


def _system(result: Result, key: str) -> str:
    """Return the name of a system in the manual's words. A result's keys name a cell after its core."""
    if key == "compiled alone":
        return "cell of 1"
    return {"compiled": _cell(result), "reference": f"{_cell(result)}, reference core"}.get(key, key)


def _contest_points(result: Result) -> dict[str, Number]:
    rows = result["rows"]
    return {
        f"{load_text(row)}: {_system(result, name)}": number(inner(row, "results", name, "rps"))
        for row in rows
        for name in names_in([row], "results")
    }


def _percentiles(figures: Any) -> str:
    if not isinstance(figures, dict):
        return GAP
    return f"{figure_text(figures.get('p50_ms'))} / {figure_text(figures.get('p99_ms'))}"


def _contest_tables(result: Result) -> list[Table]:
    rows = result["rows"]
    names, compared = names_in(rows, "results"), names_in(rows, "ratios")
    old_ratios = [key for key in rest(rows, ()) if key.startswith("compiled_to_")]
    others = rest(rows, ("load", "faster", "alone", "command", "clients", "depth", "value_bytes", *old_ratios))
    ratios = [f"{_system(result, 'compiled')} / {key[len('compiled_to_') :]}" for key in old_ratios]
    ratios += [f"ratio to {_system(result, name)}" for name in compared]
    systems = [_system(result, name) for name in names]
    speed = [
        [
            load_text(row),
            *(figure_text(inner(row, "results", name, "rps")) for name in names),
            *(ratio_text(row.get(key)) for key in old_ratios),
            *(ratio_text(inner(row, "ratios", name)) for name in compared),
            *(figure_text(row.get(key)) for key in others),
        ]
        for row in rows
    ]
    latency = [
        [
            load_text(row),
            *(_percentiles(inner(row, "results", name)) for name in names),
        ]
        for row in rows
    ]
    told = [
        Table(title, ["name", title.lower()], [[_system(result, name), any_text(of[name])] for name in of], prose=True)
        for key, title in (("guarantees", "What an answer means"), ("skipped", "Not measured"))
        if isinstance(of := inner(result, "settings", key), dict)
    ]
    return [
        Table("Requests/s, and ratios", ["clients x pipeline", *systems, *ratios, *others], speed),
        Table("Latency in ms: p50 / p99", ["clients x pipeline", *systems], latency),
        *told,
    ]


def _contest_figures(kind: str) -> Callable[[Sequence[Result]], list[list[Figure]]]:
    def figures(runs: Sequence[Result]) -> list[list[Figure]]:
        rows = runs[-1]["rows"]
        labels = [load_text(row) for row in rows]

        def dots(key: str, title: str, axis: Axis) -> Figure:
            found = {
                _system(runs[-1], name): [number(inner(row, "results", name, key)) for row in rows]
                for name in names_in(rows, "results")
            }
            return Dots(f"{kind}-{key}", title, labels, found, axis)

        return [
            [dots("rps", "Throughput (more is better)", RATE)],
            [dots("p99_ms", "99th percentile of latency (less is better)", Axis("p99 in ms", log=True))],
        ]

    return figures


# --- two commits
def _against_label(row: Row) -> str:
    return f"{load_text(row)}{', at a follower' if row.get('at') == 'follower' else ''}"


def _against_points(result: Result) -> dict[str, Number]:
    return {_against_label(row): number(row.get("ratio")) for row in result["rows"]}


def _against_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows, title = runs[-1]["rows"], "This / that (more is better)"
    return [[_interval_dots("against-ratio", title, _against_label, rows, "ratio of requests/s")]]


def _interval_dots(name: str, title: str, label: Callable[[Row], str], rows: Sequence[Row], unit: str) -> Dots:
    """Return a figure of the ratio in each row, with the ends of its interval."""
    ends = {"low": "low end of 95 %", "ratio": "ratio", "high": "high end of 95 %"}
    values = {name: [number(row.get(key)) for row in rows] for key, name in ends.items()}
    return Dots(name, title, [label(row) for row in rows], values, Axis(unit))


# --- with and without snapshots
def _snapshot_label(row: Row) -> str:
    return f"{figure_text(row.get('megabytes'))} MB: {load_text(row)}"


def _inverted(row: Row) -> Row:
    # Returns a row whose ratio is better above 1. The JSON has the other direction.
    ends = {"ratio": "ratio", "low": "high", "high": "low"}
    return row | {key: 1 / value if (value := number(row.get(other))) else None for key, other in ends.items()}


def _snapshot_points(result: Result) -> dict[str, Number]:
    return {_snapshot_label(row): _inverted(row)["ratio"] for row in result["rows"]}


def _snapshot_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows, title = [*map(_inverted, runs[-1]["rows"])], "p99 without snapshots / with them (more is better)"
    return [[_interval_dots("snapshot-ratio", title, _snapshot_label, rows, "ratio of p99")]]


# --- table 1
def _paper_label(row: Row) -> str:
    return f"{figure_text(row.get('workers'))} x {bytes_text(row.get('value_bytes'))}, {row.get('replicas')} replicas"


def _table1_points(result: Result) -> dict[str, Number]:
    return {f"{_paper_label(row)}: {row.get('core')}": number(row.get("rps")) for row in result["rows"]}


def _table1_tables(result: Result) -> list[Table]:
    rows = []
    for row in result["rows"]:
        ours, paper = number(row.get("rps")), number(row.get("paper_rps"))
        rows.append([
            _paper_label(row), figure_text(row.get("core")), _with_interval(row, "rps"), figure_text(paper),
            ratio_text(ours / paper if ours is not None and paper else None),
            ratio_text(paper / ours if ours and paper is not None else None),
            *(_percentile_text(row, key, "requests") for key in ("p50_ms", "p99_ms", "p999_ms")), _with_snapshots(row),
        ])  # fmt: skip
    columns = ["workers x value", "core", "operations/s", "paper, 2006", "to the paper", "of ours", "p50 ms", "p99 ms"]
    columns += ["p99.9 ms", "with snapshots / without (95 %), paper"]
    return [Table("Throughput and latency, and the paper's", columns, rows)]


def _with_snapshots(row: Row) -> str:
    ratio, low, high = (figure_text(inner(row, "snapshots", key)) for key in ("ratio", "low", "high"))
    return GAP if ratio == GAP else f"{ratio} ({low} to {high}), {figure_text(row.get('paper_snapshot_ratio'))}"


def _table1_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    return [[dots] for dots in table1_dots(runs[-1]["rows"])]


def table1_dots(rows: Sequence[Row]) -> list[Dots]:
    """Return the throughput, mean latency and p99 of each core, and of the paper as far as they follow from it."""

    def dots(key: str, title: str, unit: str) -> Dots:
        lines: dict[str, dict[str, Number]] = {}
        for row in rows:
            values = {str(row.get("core")): number(row.get(key)), "paper, 2006": number(row.get(f"paper_{key}"))}
            lines.setdefault(_paper_label(row), {}).update(values)
        names = dict.fromkeys(name for of in lines.values() for name in of if of[name])
        series = {name: [of.get(name) for of in lines.values()] for name in names}
        return Dots(f"table1-{key}", title, list(lines), {**series}, Axis(unit, log=True))

    times = dots("mean_ms", "Mean latency (less is better)", "ms"), dots("p99_ms", "p99 (the paper has none)", "ms")
    return [dots("rps", "Throughput (more is better)", "operations/s"), *(one for one in times if one.values)]


# --- sweep
def _setting(row: Row) -> str:
    window = "" if row.get("window") == 0 else f", window {figure_text(row.get('window'))}"
    return f"{bytes_text(row.get('batch_bytes'))}{window}{more_text(row)}{' (again)' if row.get('copy') else ''}"


def _core(row: Row) -> str:
    return figure_text(row.get("core", "compiled"))


def _sweep_points(result: Result) -> dict[str, Number]:
    return {
        f"{_core(row)}, {row.get('fsync')}, {_setting(row)}: {load_text(row)}": number(row.get("rps"))
        for row in all_rows(result)
    }


def _percentile_text(row: Row, key: str, samples: str) -> str:
    """Return a percentile with its spread, or a gap if the row has too few samples for it."""
    percent = {"p50_ms": 50, "p99_ms": 99, "p999_ms": 99.9}[key]
    return _with_interval(row, key) if has_samples(percent, number(row.get(samples)) or math.inf) else GAP


def _verdict_text(row: Row) -> str:
    verdict, ratio = inner(row, "versus", "verdict"), inner(row, "versus", "rps", "value")
    is_unsure = verdict == EQUAL and inner(row, "versus", "is_sure") is False
    text = "too noisy to tell" if is_unsure else figure_text(verdict)
    return text if number(ratio) is None else f"{ratio_text(ratio)}, {text}"


def _with_interval(row: Row, key: str) -> str:
    rounds = row.get(f"{key}_of_rounds")
    if isinstance(rounds, list) and rounds and all(map(number, rounds)):
        return f"{figure_text(row.get(key))} {_deviation_text(rounds)}".rstrip()
    value, high = number(row.get(key)), number(row.get(f"{key}_high"))
    return figure_text(row.get(key)) + (f" {spread_text(value, high)}" if value and high else "")


def _sweep_tables(result: Result) -> list[Table]:
    found = result.get("choice")
    choices = [one for one in found if isinstance(one, dict)] if isinstance(found, list) else []
    chosen = [
        [_core(one), figure_text(one.get("fsync")), _setting(one), figure_text(one.get("why"))] for one in choices
    ]
    rows = [
        [
            _core(row), figure_text(row.get("fsync")), _setting(row), load_text(row),
            _with_interval(row, "rps"), *(_percentile_text(row, key, "samples") for key in ("p50_ms", "p99_ms")),
            *(figure_text(row.get(key)) for key in ("batch_operations", "syncs_per_s")),
            figure_text(inner(row, "versus", "baseline")), _verdict_text(row),
        ]
        for row in all_rows(result)
    ]  # fmt: skip
    offered = [
        [figure_text(row.get(key)) for key in ("fsync", "rate", "rps")]
        + [_percentile_text(row, key, "samples") for key in ("p50_ms", "p99_ms")]
        for row in result.get("rate_rows", ())
    ]
    setting = ["core", "fsync", "batch limit"]
    columns = [*setting, "clients x pipeline, value", "requests/s", "p50 ms", "p99 ms", "writes a batch", "syncs/s"]
    columns += ["baseline", "against it"]
    return [
        advice_table(result) or Table("Which setting to choose, and why", [*setting, "why"], chosen, prose=True),
        Table("All points, with the standard deviation of their rounds", columns, rows, folded=True),
        Table("At offered rates", ["fsync", "offered/s", "answered/s", "p50 ms", "p99 ms"], offered, folded=True),
    ]


def advice_sentences(result: Result) -> list[str]:
    """Return all sentences of a sweep's advice."""
    sentences = [*about_aim(result), *result["advice"]["sentences"], result["advice"].get("result")]
    sentences += about_rates(result)
    if any(control.get("differs") for control in result.get("controls", ())):
        sentences.append("The control differed from an equal setting, so doubt all small differences of this run.")
    return [str(sentence) for sentence in sentences if sentence]


def advice_table(result: Result) -> Table | None:
    """Return the advice of a sweep, with the command that applies it."""
    sentences, lines = inner(result, "advice", "sentences"), inner(result, "advice", "toml")
    if not isinstance(sentences, list) or not isinstance(lines, str):
        return None
    heading, rows = f"for the {inner(result, 'advice', 'core')} core", [[one] for one in advice_sentences(result)]
    code = str(result["advice"].get("command", f"# cell.toml\n{lines}"))
    return Table("Advice", [heading], rows, prose=True, code=code)


def _groups(rows: Sequence[Row], label: Callable[[Row], str]) -> dict[str, list[Row]]:
    groups: dict[str, list[Row]] = {}
    for row in rows:
        groups.setdefault(label(row), []).append(row)
    return groups


def _sweep_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows = runs[-1]["rows"]
    # Curves across the loads need a limit that each load has.
    loads = len(_groups(rows, load_text))
    common = [row for of in _groups(rows, _setting).values() if len(_groups(of, load_text)) == loads for row in of]
    pairs: list[list[Figure]] = [[*pair] for pair in sweep_panels(runs[-1])]
    return [*pairs, *([curves] for curves in sweep_curves(common))]


def sweep_panels(result: Result, core: str = "") -> list[list[Lines]]:
    """Return the pairs of curves of a sweep, for one core or all."""
    rows, offered = (
        [row for row in some if core in ("", _core(row))] for some in (all_rows(result), result.get("rate_rows", []))
    )
    plain = [row for row in result["rows"] if core in ("", _core(row))]
    if "batch_rows" not in result:  # a result of a release
        return batch_curves(plain)
    baseline = next((row for row in plain if "versus" not in row), plain[0])
    by_size, by_load = curves_of.by_batch_size(rows), curves_of.by_load(plain, baseline)
    return [*by_size, *batch_curves(plain), *by_load, *curves_of.by_offered_rate(offered)]


def batch_curves(rows: Sequence[Row]) -> list[list[Lines]]:
    """Return rate and p99 against the batch limit, a line for each policy, for each load with several limits."""

    def line_name(row: Row) -> str:
        window = f", window {row['window']}" if row.get("window") else ""
        return figure_text(row.get("fsync")) + window + more_text(row)

    def curves(name: str, title: str, shown: list[Row], key: str, unit: str) -> Lines:
        limits, series = sorted({row["batch_bytes"] for row in shown}), []
        for line, mine in _groups(shown, line_name).items():
            mine.sort(key=lambda row: row["batch_bytes"])
            x, y = [limits.index(row["batch_bytes"]) for row in mine], [row[key] for row in mine]
            texts = [f"{_setting(row)}: {figure_text(row.get('batch_operations'))} writes a batch" for row in mine]
            series.append(Series(line, x, y, texts, y_ranges=[curves_of.middle_half(row, key) for row in mine]))
        labels = [bytes_text(limit) for limit in limits]
        return Lines(f"{name}-{key}", title, series, Axis("batch limit"), Axis(unit, from_zero=True), x_labels=labels)

    rows = [row for row in rows if min(number(row.get(key)) or 0 for key in ("rps", "p99_ms", "batch_bytes")) > 0]
    panels = _groups([row for row in rows if not row.get("copy")], lambda row: f"{load_text(row)}, {_core(row)} core")
    return [
        [
            curves(f"sweep-batch-{at}", f"Throughput at {load}", shown, "rps", "requests/s"),
            curves(f"sweep-batch-{at}", f"p99 at {load}", shown, "p99_ms", "p99 in ms"),
        ]
        for at, (load, shown) in enumerate(panels.items(), 1)
        if len({row["batch_bytes"] for row in shown}) > 1
    ]


def sweep_curves(rows: Sequence[Row]) -> list[Lines]:
    """Return throughput against p99 for each core and size of values: a colour for each policy, dashes for limits."""
    rows = [row for row in rows if min(number(row.get(key)) or 0 for key in ("rps", "p99_ms")) > 0]
    rows = [row for row in rows if has_samples(99, number(row.get("samples")) or math.inf)]
    policies, limits = list(_groups(rows, lambda row: figure_text(row.get("fsync")))), list(_groups(rows, _setting))
    panels = _groups(rows, lambda row: f"{_core(row)} core" + (
        f", values of {bytes_text(row.get('value_bytes'))}" * (row.get("value_bytes") != 0)))
    figures = []
    for at, (title, shown) in enumerate(panels.items(), 1):
        series = []
        for name, mine in _groups(shown, lambda row: f"{figure_text(row.get('fsync'))}, {_setting(row)}").items():
            mine.sort(key=lambda row: (number(row.get("clients")) or 0) * (number(row.get("depth")) or 0))
            look = policies.index(figure_text(mine[0].get("fsync"))), limits.index(_setting(mine[0]))
            x, y = ([number(row[key]) for row in mine] for key in ("rps", "p99_ms"))
            texts = [load_text(row) for row in mine]
            series.append(Series(name, x, y, texts, False, look, _ranges(mine, "rps"), _ranges(mine, "p99_ms")))
        loads = ", ".join(text.partition(",")[0] for text in series[0].texts)
        title = f"{title}, by fsync policy and batch limit. Points: {loads} (clients x pipeline), with 95 % intervals"
        title += f", cut at a factor of {_CUT}"
        figures.append(Lines(f"sweep-curves-{at}", title, series, RATE, Axis("p99 in ms", log=True)))
    return figures


def _ranges(rows: Sequence[Row], key: str) -> list[tuple[float, float]]:
    def end(row: Row, side: str) -> float:
        value = float(row[key])
        return min(max(number(row.get(f"{key}_{side}")) or value, value / _CUT), value * _CUT)

    return [(end(row, "low"), end(row, "high")) for row in rows]


# --- failover
def _gaps(result: Result) -> list[float]:
    return sorted(gap for row in result["rows"] if (gap := number(row.get("gap_ms"))) is not None)


def quantile(values: Sequence[float], part: float) -> Number:
    """Return the smallest of the sorted values that has at least that part of them at or below it."""
    return values[max(math.ceil(part * len(values)) - 1, 0)] if values else None


def _fault(result: Result) -> str:
    """Return the fault of a run as a remark that follows a name."""
    fault = inner(result, "settings", "fault")
    return f" ({fault})" if fault else ""


def _usual_gaps(result: Result) -> dict[str, Number]:
    gaps = _gaps(result)
    median = statistics.median(gaps) if gaps else None
    return {"median": median, "p90": quantile(gaps, 0.9), "longest": quantile(gaps, 1)}


def _failover_points(result: Result) -> dict[str, Number]:
    # Only runs with the same fault can be compared.
    return {name + _fault(result): gap for name, gap in _usual_gaps(result).items()}


def _failover_tables(result: Result) -> list[Table]:
    gaps = _gaps(result)
    values = [len(gaps), quantile(gaps, 0), *_usual_gaps(result).values()]
    columns = ["faults", "shortest", "median", "p90", "longest"]
    title = f"Gap in writes after the master failed{_fault(result)}, ms"
    return [
        Table(title, columns, [[figure_text(value) for value in values]]),
        *plain_tables(result, "Each fault", folded=True),
    ]


def _failover_lines(run: Result) -> dict[str, Row]:
    """Return the figures of each kind of client in a run with `--beside`; those that the run lacks are left out."""
    survivors = inner(run, "summary", "survivors")
    ours = dict(survivors) if isinstance(survivors, dict) else {}
    errors = [row.get("survivors_not_acknowledged") for row in run["rows"]]
    if all(isinstance(count, int) for count in errors):
        ours["errors"] = sum(errors)
    if (lost := inner(run, "summary", "lost")) is not None:
        ours["lost"] = lost
    others = {f"{name}, Sentinel mode": of for name, of in run["beside"].items()}
    return {f"{_cell(run)}, at a follower": ours} | others


def _newest_beside(runs: Sequence[Result]) -> Result | None:
    return next((run for run in reversed(runs) if isinstance(run.get("beside"), dict) and run["beside"]), None)


def _beside_tables(runs: Sequence[Result]) -> list[Table]:
    if (run := _newest_beside(runs)) is None:
        return []
    rows = [
        [
            name, *(figure_text(inner(of, key)) for key in ("median_ms", "max_ms", "errors")),
            figure_text(len(lost) if isinstance(lost := inner(of, "lost"), list) else None),
        ]
        for name, of in _failover_lines(run).items()
    ]  # fmt: skip
    columns = ["clients", "median, ms", "longest, ms", "writes without OK", "OK and lost"]
    settings = [[name, any_text(inner(of, "settings"))] for name, of in run["beside"].items()]
    return [
        Table(f"Gap in writes{_fault(run)} beside Valkey: {run_name(run)}", columns, rows),
        Table("Settings of this comparison", ["system", "settings"], settings, prose=True),
    ]


def _failover_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    series = []
    for at, run in enumerate(runs):
        gaps = _gaps(run)
        shares: list[Number] = [100 * (n + 1) / len(gaps) for n in range(len(gaps))]
        series.append(Series(run_name(run) + _fault(run), gaps, shares, muted=at < len(runs) - SERIES_MAX))
    title = "Distribution: faults whose gap in writes was at most so long"
    figures: list[Figure] = [Lines("failover-gaps", title, series, Axis("gap in ms"), Axis("faults, %"), stepped=True)]
    if beside := _newest_beside(runs):
        lines = _failover_lines(beside)
        gaps_of: dict[str, Sequence[Number]] = {
            name: [number(inner(of, key)) for of in lines.values()]
            for name, key in (("median", "median_ms"), ("longest", "max_ms"))
        }
        title = f"Gap in writes{_fault(beside)} beside Valkey (less is better)"
        figures.append(Dots("failover-beside", title, list(lines), gaps_of, Axis("gap in ms", log=True)))
    return [[figure] for figure in figures]


# --- outage
def _outage_label(row: Row) -> str:
    return f"{row.get('system')}: {row.get('fault')}"


def _outage_points(result: Result) -> dict[str, Number]:
    return {_outage_label(row): number(row.get("pause_ms")) for row in result["rows"]}


def _outage_tables(result: Result) -> list[Table]:
    keys = ("system", "fault", "pause_ms", "acknowledged", "lost")
    return plain_tables({"rows": [{key: row.get(key) for key in keys} for row in result["rows"]]}, "Pauses and losses")


def _outage_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    figures: dict[str, list[Figure]] = {}
    for at, row in enumerate(runs[-1]["rows"], 1):
        times, kept, lost = curves = [row.get(key) for key in ("times_s", "kept_rps", "lost_rps")]
        if all(isinstance(curve, list) for curve in curves):
            series = [Series("kept", times, kept), Series("lost", times, [rate or None for rate in lost])]
            title = f"{_outage_label(row)}, {figure_text(row.get('lost'))} lost"
            axes = Axis("seconds after the fault"), Axis("acknowledged writes/s")
            figures.setdefault(str(row.get("system")), []).append(Lines(f"outage-{at}", title, series, *axes, True))
    return list(figures.values())


# --- profile
def _profile_points(result: Result) -> dict[str, Number]:
    name = inner(result, "settings", "row")
    times = {stage_label(str(row.get("stage"))): number(row.get("ns_per_operation")) for row in result["rows"]}
    return {f"{name}: {stage}": time for stage, time in times.items()}


def _profile_tables(result: Result) -> list[Table]:
    title = f"Functions with the most samples: {inner(result, 'settings', 'row')}"
    labels = {"function": function_label, "part": kind_label}
    rows = [
        {key: labels[key](value) if key in labels else value for key, value in row.items()}
        for row in result.get("functions", [])
    ]
    return [*_work_tables(result), *plain_tables({"rows": rows}, title)]


def _profiled(result: Result) -> dict[str, Row]:
    # Returns the profiles of the master and of a follower, as far as the run has them.
    replicas = [one for one in result.get("replicas", ()) if isinstance(one, dict) and "kinds" in one]
    return dict(zip(("master", "follower"), replicas, strict=False))


def _work_tables(result: Result) -> list[Table]:
    def table(title: str, key: str, name: str, time: str, unit: str) -> Table:
        found = {role: {row[name]: row for row in replica[key]} for role, replica in _profiled(result).items()}
        rows = [
            [label, *(text for of in found.values() for text in texts(of.get(label), time))]
            for label in dict.fromkeys(label for of in found.values() for label in of)
        ]
        return Table(title, [name, *(f"{role}, {what}" for role in found for what in ("share", unit))], rows)

    def texts(row: Row | None, time: str) -> tuple[str, str]:
        return (GAP, GAP) if row is None else (f"{row['share']:.1%}", figure_text(row[time]))

    return [
        table("The loop's time by kind of work", "kinds", "kind", "ns_per_operation", "ns an operation"),
        table("The core's time by command", "commands", "command", "ns_per_call", "ns a call"),
    ]


def _profile_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows, name = runs[-1]["rows"], figure_text(inner(runs[-1], "settings", "row"))
    stages = [stage_label(str(row.get("stage"))) for row in rows]
    times = [number(row.get("ns_per_operation")) for row in rows]
    axis = Axis("ns an operation")
    figures: list[Figure] = [Dots("profile-stages", f"Stages: {name}", stages, {name: times}, axis)] if rows else []
    if replicas := _profiled(runs[-1]):
        kinds = [row["kind"] for row in replicas["master"]["kinds"]]
        values = {role: [number(row["ns_per_operation"]) for row in of["kinds"]] for role, of in replicas.items()}
        figures.insert(0, Dots("profile-kinds", f"Kinds of work: {name}", kinds, {**values}, axis))
    return [figures] if figures else []


# --- hotpath
def _hotpath_points(result: Result) -> dict[str, Number]:
    return {f"{row.get('part')}: {row.get('core')}": number(row.get("ns_per_operation")) for row in result["rows"]}


def _hotpath_tables(result: Result) -> list[Table]:
    parts = _groups(result["rows"], lambda row: figure_text(row.get("part")))
    cores = list(dict.fromkeys(figure_text(row.get("core")) for row in result["rows"]))
    rows = []
    for part, mine in parts.items():
        of = {figure_text(row.get("core")): row for row in mine}
        line = [part]
        for core in cores:
            rate = number(inner(of, core, "bytes_per_second"))
            line += [
                figure_text(inner(of, core, "ns_per_operation")), figure_text(None if rate is None else rate / 1e6)
            ]
        rows.append([*line, ratio_text(mine[0].get("compiled_to_reference"))])
    columns = [title for core in cores for title in (f"{core}, ns", f"{core}, MB/s")]
    return [Table("Cost of an operation", ["part", *columns, "compiled is faster"], rows)]


def _hotpath_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    parts: dict[str, dict[str, Number]] = {}
    for row in runs[-1]["rows"]:
        parts.setdefault(figure_text(row.get("part")), {})[figure_text(row.get("core"))] = number(
            row.get("ns_per_operation")
        )
    cores = dict.fromkeys(core for of in parts.values() for core in of)
    values = {core: [of.get(core) for of in parts.values()] for core in cores}
    return [[Dots("hotpath-ns", "Cost of an operation (less is better)", list(parts), values, Axis("ns", log=True))]]


# --- scale
def _scale_label(row: Row) -> str:
    values = (figure_text(row.get(key)) for key in ("keys", "clients", "replicas"))
    return "{} keys of {}, {} clients, {} replicas".format(next(values), bytes_text(row.get("value_bytes")), *values)


def _scale_points(result: Result) -> dict[str, Number]:
    return {
        f"{_scale_label(row)}: {name}": number(inner(row, "results", name, "rps"))
        for row in result["rows"]
        for name in names_in([row], "results")
    }


def _scale_tables(result: Result) -> list[Table]:
    keys = ("rss_per_key", "start_seconds", "snapshot_seconds", "longest_step_ms")
    names = names_in(result["rows"], "results")
    rows = [
        [
            _scale_label(row),
            *(figure_text(inner(row, "results", name, key)) for name in names for key in ("rps", "p99_ms")),
            *(figure_text(row.get(key)) for key in keys),
        ]
        for row in result["rows"]
    ]
    speeds = [text for name in names for text in (f"{name}/s", f"{name} p99 ms")]
    columns = ["cell", *speeds, "bytes a key", "start, s", "snapshot, s", "longest step, ms"]
    return [Table("Speed, memory, starts and snapshots", columns, rows)]


def _scale_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows = runs[-1]["rows"]
    names = names_in(rows, "results")
    speeds = {key: {name: ("results", name, key) for name in names} for key in ("rps", "p99_ms")}
    shown = (
        ("rps", "requests/s", speeds["rps"]),
        ("p99", "p99 in ms", speeds["p99_ms"]),
        ("seconds", "seconds", {"start of a replica": ("start_seconds",), "snapshot": ("snapshot_seconds",)}),
        ("memory", "bytes", {"memory (RSS) of a key": ("rss_per_key",)}),
    )
    found = []
    for axis, title in {
        "keys": "keys", "value_bytes": "bytes of a value", "clients": "connections", "replicas": "replicas",
    }.items():  # fmt: skip
        mine = [row for row in rows if row.get("axis") in (axis, "centre")]
        mine.sort(key=lambda row, axis=axis: number(row.get(axis)) or 0.0)  # type: ignore[misc]
        x = [number(row.get(axis)) for row in mine]
        curves: list[Figure] = [
            Lines(
                f"scale-{axis}-{key}", f"{unit} against {title}",
                [Series(name, x, [number(inner(row, *place)) for row in mine]) for name, place in series.items()],
                Axis(title, log=axis != "replicas"), Axis(unit, log=True),
            )
            for key, unit, series in shown
        ]  # fmt: skip
        found += [curves[:2], curves[2:]]
    return found


# --- clusters
def _cells_points(result: Result) -> dict[str, Number]:
    return {
        f"{row.get('cells')} cells: {name}": number(inner(row, "results", name, "processor_ns"))
        for row in result["rows"]
        for name in names_in([row], "results")
    }


def _cells_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows = runs[-1]["rows"]
    work = {
        key: {name: ("results", name, key) for name in names_in(rows, "results")}
        for key in ("instructions", "processor_ns")
    }  # fmt: skip
    shown = (
        ("instructions", "instructions an operation", work["instructions"]),
        ("processor", "processor ns an operation", work["processor_ns"]),
        ("idle", "bytes/s between idle cells", {"all cells": ("idle", "bytes")}),
        ("publish", "bytes for a PUBLISH", {name: ("publish", name, "bytes") for name in names_in(rows, "publish")}),
    )
    x = [number(row.get("cells")) for row in rows]
    curves: list[Figure] = [
        Lines(
            f"cells-{key}", f"{unit} against cells",
            [Series(name, x, [number(inner(row, *place)) for row in rows]) for name, place in series.items()],
            Axis("cells"), Axis(unit),
        )
        for key, unit, series in shown
    ]  # fmt: skip
    return [curves[:2], curves[2:]]


def _move_points(result: Result) -> dict[str, Number]:
    return {figure_text(row.get("data")): number(inner(row, "median", "pause_ms")) for row in result["rows"]}


def _move_tables(result: Result) -> list[Table]:
    rows = [row for row in result["rows"] if isinstance(row.get("moves"), list)]
    moves = [{"data": row.get("data"), **move} for row in rows for move in row["moves"] if isinstance(move, dict)]
    return plain_tables({"rows": moves}, "Each move")


def _move_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    rows = runs[-1]["rows"]
    waits = {"pause": "pause_ms", "longest wait": "longest_ms", "longest without a move": "control_longest_ms"}
    values: dict[str, Sequence[Number]] = {
        name: [number(inner(row, "median", key)) for row in rows] for name, key in waits.items()}
    labels = [figure_text(row.get("data")) for row in rows]
    return [[Dots("move-waits", "Waits for a write, median of the moves", labels, values, Axis("ms", log=True))]]


# --- latency, recovery, and unknown kinds
def plain_tables(result: Result, title: str = "Rows", folded: bool = False) -> list[Table]:
    """Return a table of all values in the rows."""
    rows = [dict(row) for row in result["rows"]]
    for row in rows:
        if isinstance(stage := row.get("stage"), str):
            row["stage"] = stage_label(stage)
        if isinstance(of := row.get("results"), dict):
            row["results"] = {_system(result, name): figures for name, figures in of.items()}
    keys = list(dict.fromkeys(key for row in rows for key in row))
    cells = [[any_text(row.get(key)) for key in keys] for row in rows]
    return [Table(title, [key.replace("_", " ") for key in keys], cells, folded)]


def _latency_points(result: Result) -> dict[str, Number]:
    return {figure_text(row.get("name")): number(row.get("value")) for row in result["rows"]}


def _recovery_label(row: Row) -> str:
    keys = number(row.get("keys"))
    return figure_text(row.get("what")) + (f", {short(keys)} keys" if keys is not None else "")


def _recovery_points(result: Result) -> dict[str, Number]:
    return {_recovery_label(row): number(row.get("seconds")) for row in result["rows"]}


def _recovery_tables(result: Result) -> list[Table]:
    rows, shown = result["rows"], ("what", "keys", "seconds", "rss_bytes", "rss_per_key")
    others = rest(rows, shown)
    lines = [
        [
            *(figure_text(row.get(key)) for key in shown[:3]), bytes_text(row.get("rss_bytes")),
            figure_text(row.get("rss_per_key")), *(figure_text(row.get(key)) for key in others),
        ]
        for row in rows
    ]  # fmt: skip
    columns = ["what", "keys", "seconds", "memory (RSS)", "bytes a key", *(key.replace("_", " ") for key in others)]
    return [Table("Start-up time and memory", columns, lines)]


def _catchup_points(result: Result) -> dict[str, Number]:
    return {f"by {row.get('source')}": number(row.get("seconds")) for row in result["rows"]}


def _no_points(result: Result) -> dict[str, Number]:
    return {}


def _no_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    return []


def run_name(result: Result) -> str:
    """Return the name of a run: its date and commit, and whether the machine was busy."""
    date = str(result.get("date") or "undated")[:16].replace("T", " ")
    commit = str(result.get("commit") or "")
    name = f"{date} {commit[:8]}{'+' if commit.endswith('-changed') else ''}".strip()
    return f"{name} (busy)" if _busy_remark(result) else name


KINDS = {
    "against": Kind(
        "Against another commit", "Fresh cells of two commits in turns: ratio of medians with its 95 % interval.",
        "this / that", True, _against_points, _contest_tables, _against_figures,
    ),
    "quick": Kind(
        "Quick comparison", "Both cores and one redis-server alone, every write on disk before its reply.",
        "requests/s", True, _contest_points, _contest_tables, _contest_figures("quick"),
    ),
    "beside": Kind(
        "Beside Redis", "A workload on a cell and on one redis-server alone, every write on disk before its reply.",
        "requests/s", True, _contest_points, _contest_tables, _contest_figures("beside"),
    ),
    "peers": Kind(
        "Peers", "The same loads on a cell and on other systems.",
        "requests/s", True, _contest_points, _contest_tables, _contest_figures("peers"),
    ),
    "table1": Kind(
        "Table 1 of the paper", "Workers that each wait for their answer: section 8 of Paxos Made Live.",
        "operations/s", True, _table1_points, _table1_tables, _table1_figures,
    ),
    "latency": Kind(
        "Latency", "One client beside the disk and the loopback, and tails at half of the peak.",
        "value", False, _latency_points, lambda result: plain_tables(result, "Times and ratios"), _no_figures,
    ),
    "failover": Kind(
        "Failover", "How long no write is answered after the master failed.",
        "gap in ms", False, _failover_points, _failover_tables, _failover_figures, _beside_tables,
    ),
    "outage": Kind(
        "Outage", "Writes while the master is killed or cut off, and the acknowledged ones that are lost.",
        "pause in ms", False, _outage_points, _outage_tables, _outage_figures,
    ),
    "recovery": Kind(
        "Recovery", "From the start of a process to serving, and the memory it then has.",
        "seconds", False, _recovery_points, _recovery_tables, _no_figures,
    ),
    "snapshot": Kind(
        "Snapshots", "The latency of writes while replicas take snapshots, compared with other times.",
        "p99 without / with", True, _snapshot_points, _contest_tables, _snapshot_figures,
    ),
    "catchup": Kind(
        "Catch-up", "A replica that was down catches up while clients write.",
        "seconds", False, _catchup_points, lambda result: plain_tables(result, "Times and latencies"), _no_figures,
    ),
    "scale": Kind(
        "Scale", "Keys, values, connections and replicas, each varied alone around one cell.",
        "requests/s", True, _scale_points, _scale_tables, _scale_figures,
    ),
    "cells": Kind(
        "Cells", "The work of a master, and the traffic between cells, as a cluster grows.",
        "processor ns an operation", False, _cells_points, plain_tables, _cells_figures,
    ),
    "move": Kind(
        "Moves", "How long a client's writes pause when their slots move to another cell.",
        "pause in ms", False, _move_points, _move_tables, _move_figures,
    ),
    "sweep": Kind(
        "Sweep", "Batch limits, fsync policy and I/O threads under many loads.",
        "requests/s", True, _sweep_points, _sweep_tables, _sweep_figures,
    ),
    "profile": Kind(
        "Profile", "Where the master's loop spends its time, in one row of a sweep.",
        "ns an operation", False, _profile_points, _profile_tables, _profile_figures,
    ),
    "hotpath": Kind(
        "Hot path", "What the code of each part costs, without sockets and disk.",
        "ns per operation", False, _hotpath_points, _hotpath_tables, _hotpath_figures,
    ),
}  # fmt: skip


def kind_of(name: str) -> Kind:
    """Return how to show a kind; an unknown one gets a plain table."""
    return KINDS.get(name) or Kind(name, "", "", True, _no_points, plain_tables, _no_figures)
