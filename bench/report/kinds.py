"""How the report shows each kind of result besides its tables: figures, and the one metric that compares runs.

Other commands write the results, perhaps in older or newer versions: a value that a row lacks is shown as a gap.
"""

import math
import statistics
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from fastpaxos_live.ops.words import size_text
from fastpaxos_live.server.edge.stages import stage_label

from . import curves as curves_of
from . import latencies, leases, likeness, paper, seconds
from .aims import about_aim, about_rates, about_round_trips, about_tail
from .choice import all_rows, more_text
from .figures import SERIES_MAX, Axis, Dots, Figure, Lines, Number, Series, short
from .machine import busy_remark, emulation
from .results import Row
from .tables import GAP, Result, Table, parts_of

RATE = Axis("requests/s", log=True)
TITLES = {
    "redis WAIT 1": "Redis, WAIT 1", "redis WAIT 2": "Redis, WAIT 2", "zookeeper": "ZooKeeper",
    "compiled alone": "cell of 1", "valkey WAITAOF": "Valkey, WAITAOF", "that": "other version",
}  # fmt: skip
_FOR_PROGRAMS = ("target", "targets", "met")  # keys of a row that no page shows
_CUT = 3  # the intervals of two noisy rounds would dwarf the curves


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


def drawn(row: Any, key: str) -> Number:
    """Return a figure of a row for a picture; None if it is no number, or if the row withholds it."""
    return number(latencies.shown(row, key)) if isinstance(row, dict) else None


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


def rounded_text(value: float) -> str:
    """Return three significant digits, or two decimals below 1: no rate or time here is more exact."""
    value = float(f"{value:.3g}") if value >= 1 else value  # rounding twice would turn 0.8152 into 0.81
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


def bytes_text(value: Any) -> str:
    """Return a size in bytes as text, with its unit."""
    found = number(value)
    return GAP if found is None else size_text(found)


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


# --- cells side by side: quick, peers
def _cell(result: Result) -> str:
    # The commands that record no number of replicas always start three.
    return f"cell of {figure_text(inner(result, 'settings', 'replicas') or 3)}"


def system(result: Result, key: str) -> str:
    """Return the name of a system in the manual's words. A result's keys name a cell after its core."""
    if key == "compiled alone":
        return "cell of 1"
    kinds = {"compiled": "", "reference": ", reference core", "compiled with leases": ", leases"}
    return _cell(result) + kinds[key] if key in kinds else key


def peer_title(run: Result, name: str) -> str:
    """Return the name of a system of `peers`, with its version."""
    if name in ("compiled", "compiled with leases"):
        return system(run, name)
    version = run["settings"]["versions"].get(name, "")
    return "PySyncObj" if name == "pysyncobj" else TITLES.get(name) or version.rpartition(".")[0] or name


def peer_versus(run: Result) -> dict[str, str]:
    """Return the keys of a row's ratios to the faster lone server, by the title of their cell."""
    keys = {"compiled alone": "alone", "compiled": "faster"}
    return {peer_title(run, name): key for name, key in keys.items() if name in run["settings"]["guarantees"]}


def _contest_points(result: Result) -> dict[str, Number]:
    rows = result["rows"]
    return {
        f"{load_text(row)}: {system(result, name)}": number(inner(row, "results", name, "rps"))
        for row in rows
        for name in names_in([row], "results")
    }


def _contest_figures(kind: str) -> Callable[[Sequence[Result]], list[list[Figure]]]:
    def figures(runs: Sequence[Result]) -> list[list[Figure]]:
        rows = runs[-1]["rows"]
        labels = [load_text(row) for row in rows]

        def dots(key: str, title: str, axis: Axis) -> Figure:
            found = {
                system(runs[-1], name): [drawn(inner(row, "results", name), key) for row in rows]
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


def _table1_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    return [[dots] for dots in table1_dots(runs[-1]["rows"])]


def table1_dots(rows: Sequence[Row]) -> list[Dots]:
    """Return the two halves of the paper's table, each in its unit, and then the mean latency and the p99."""

    def dots(key: str, title: str, unit: str, some: Sequence[Row], theirs: dict[str, str]) -> Dots:
        lines: dict[str, dict[str, Number]] = {}
        for row in some:
            values = {name: number(row.get(other)) for name, other in theirs.items()}
            values[f"{row.get('core')}, {row.get('replicas')} replicas"] = drawn(row, key)
            size = int(number(row.get("value_bytes")) or 0)
            lines.setdefault(paper.label(row.get("workers", 0), size), {}).update(values)
        names = dict.fromkeys(name for of in lines.values() for name in of if of[name])
        series: dict[str, Sequence[Number]] = {name: [of.get(name) for of in lines.values()] for name in names}
        name = "kilobytes" if unit == "KB/s" else key.replace("figure", "rps")
        return Dots(f"table1-{name}", title, list(lines), series, Axis(unit, log=True))

    paxos, figures = "Paxos (2006, 5 servers)", {"3DB (2006, 5 servers)": "paper_figure_3db"}
    found = [
        dots("figure", title, unit, [row for row in rows if row.get("unit") == unit], figures | {paxos: "paper_figure"})
        for unit, title in (("ops/s", "Ops/s throughput (more is better)"), ("KB/s", "KB/s throughput"))
    ]
    derived = {"Paxos, derived from its rate": "paper_mean_ms"}
    found.append(dots("mean_ms", "Mean latency (the paper prints none)", "ms", rows, derived))
    return [one for one in (*found, dots("p99_ms", "p99, where there are enough writes", "ms", rows, {})) if one.values]


# --- sweep
def _setting(row: Row) -> str:
    window = "" if row.get("window") == 0 else f", window {figure_text(row.get('window'))}"
    return f"{bytes_text(row.get('batch_bytes'))}{window}{more_text(row)}{' (again)' if row.get('copy') else ''}"


def _core(row: Row) -> str:
    return figure_text(row.get("core", "compiled"))


def deployment(result: Result) -> str:
    """Return how the cell of a sweep was reached and made up, after a comma; "" for the plain way."""
    ways = {"proxy": ", behind the proxy", "witness": ", with a witness"}
    return "".join(text for key, text in ways.items() if inner(result, "settings", key))


def _sweep_points(result: Result) -> dict[str, Number]:
    where = deployment(result)
    return {
        f"{_core(row)}, {row.get('fsync')}, {_setting(row)}: {load_text(row)}{where}": number(row.get("rps"))
        for row in all_rows(result)
    }


def advice_sentences(result: Result) -> list[str]:
    """Return all sentences of a sweep's advice."""
    has_aim, tail = bool(result["advice"].get("aim")), [*about_tail(result)]
    sentences = [*about_aim(result), *tail * has_aim, *likeness.sentences(result), *about_round_trips(result)]
    sentences += [*result["advice"]["sentences"], *leases.sentences(result)]
    sentences += [result["advice"].get("result"), *about_rates(result), *tail * (not has_aim)]
    return [str(sentence) for sentence in (*sentences, about_control(result)) if sentence]


def about_control(result: Result) -> str:
    """Return a warning if a sweep has found a difference between equal settings."""
    differs = any(control.get("differs") for control in result.get("controls", ()))
    return "The control differed from an equal setting, so doubt all small differences of this run." * differs


def advice_table(result: Result) -> Table | None:
    """Return the advice of a sweep, with the command that applies it."""
    sentences, lines = inner(result, "advice", "sentences"), inner(result, "advice", "toml")
    if not isinstance(sentences, list) or not isinstance(lines, str):
        return None
    where = " on the emulated hardware" if "machine" in result and emulation(result) else ""
    heading = f"for the {inner(result, 'advice', 'core')} core{deployment(result)}{where}"
    code = str(result["advice"].get("changes", result["advice"].get("command", f"# cell.toml\n{lines}")))
    return Table("Advice", [heading], [[one] for one in advice_sentences(result)], prose=True, code=code)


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
        return _with_points(batch_curves(plain))
    baseline = next((row for row in plain if "versus" not in row), plain[0])
    aim_ms = number(inner(result, "settings", "p99_ms"))
    by_size, by_load = curves_of.by_batch_size(rows), curves_of.by_load(plain, baseline)
    return _with_points([*by_size, *batch_curves(plain), *by_load, *curves_of.by_offered_rate(offered, aim_ms)])


def _with_points(pairs: list[list[Lines]]) -> list[list[Lines]]:
    kept = ([one for one in pair if any(any(series.y) for series in one.series)] for pair in pairs)
    return [*filter(None, kept)]


def batch_curves(rows: Sequence[Row]) -> list[list[Lines]]:
    """Return rate and p99 against the batch limit, a line for each policy, for each load with several limits."""

    def line_name(row: Row) -> str:
        window = f", window {row['window']}" if row.get("window") else ""
        return figure_text(row.get("fsync")) + window + more_text(row)

    def curves(name: str, title: str, shown: list[Row], key: str, unit: str) -> Lines:
        limits, series = sorted({row["batch_bytes"] for row in shown}), []
        for line, mine in _groups(shown, line_name).items():
            mine.sort(key=lambda row: row["batch_bytes"])
            x, y = [limits.index(row["batch_bytes"]) for row in mine], [drawn(row, key) for row in mine]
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
    rows = [row for row in rows if drawn(row, "p99_ms")]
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


def failover_lines(run: Result) -> dict[str, Row]:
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


def _failover_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    series = []
    for at, run in enumerate(runs):
        gaps = _gaps(run)
        shares: list[Number] = [100 * (n + 1) / len(gaps) for n in range(len(gaps))]
        series.append(Series(run_name(run) + _fault(run), gaps, shares, muted=at < len(runs) - SERIES_MAX))
    title = "Distribution: faults whose gap in writes was at most so long"
    figures: list[Figure] = [Lines("failover-gaps", title, series, Axis("gap in ms"), Axis("faults, %"), stepped=True)]
    if beside := _newest_beside(runs):
        lines = failover_lines(beside)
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


def _profiled(result: Result) -> dict[str, Row]:
    # Returns the profiles of the master and of a follower, as far as the run has them.
    replicas = [one for one in result.get("replicas", ()) if isinstance(one, dict) and "kinds" in one]
    return dict(zip(("master", "follower"), replicas, strict=False))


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
                [Series(name, x, [drawn(inner(row, *at), of) for row in mine]) for name, (*at, of) in series.items()],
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
        for key in "results", "ratios":
            if isinstance(of := row.get(key), dict):
                row[key] = {system(result, name): figures for name, figures in of.items()}
    keys = list(dict.fromkeys(key for row in rows for key in row if key not in _FOR_PROGRAMS))
    cells = [[any_text(row.get(key)) for key in keys] for row in rows]
    return [Table(title, [key.replace("_", " ") for key in keys], cells, folded)]


def _tables(result: Result) -> list[Table]:
    return [part for part in parts_of(result) if isinstance(part, Table)] or plain_tables(result)


def _latency_points(result: Result) -> dict[str, Number]:
    return {figure_text(row.get("name")): number(row.get("value")) for row in result["rows"]}


def _recovery_label(row: Row) -> str:
    keys = number(row.get("keys"))
    return figure_text(row.get("what")) + (f", {short(keys)} keys" if keys is not None else "")


def _recovery_points(result: Result) -> dict[str, Number]:
    return {_recovery_label(row): number(row.get("seconds")) for row in result["rows"]}


def _catchup_points(result: Result) -> dict[str, Number]:
    return {f"by {row.get('source')}": number(row.get("seconds")) for row in result["rows"]}


def _load_points(result: Result) -> dict[str, Number]:
    name = inner(result, "settings", "workload") or "SETs and GETs"
    return {f"{name}: {row.get('requests')}": number(row.get("rps")) for row in result["rows"][:1]}


def _no_points(result: Result) -> dict[str, Number]:
    return {}


def _no_figures(runs: Sequence[Result]) -> list[list[Figure]]:
    return []


def run_name(result: Result) -> str:
    """Return the name of a run: its date and commit, and whether the machine was busy."""
    date = str(result.get("date") or "undated")[:16].replace("T", " ")
    commit = str(result.get("commit") or "")
    name = f"{date} {commit[:8]}{'+' if commit.endswith('-changed') else ''}".strip()
    return f"{name} (busy)" if busy_remark(result) else name


KINDS = {
    "against": Kind(
        "Against another commit", "Fresh cells of two commits in turns: ratio of medians with its 95 % interval.",
        "this / that", True, _against_points, _tables, _against_figures,
    ),
    "quick": Kind(
        "Quick comparison", "Both cores and one redis-server alone, every write on disk before its reply.",
        "requests/s", True, _contest_points, _tables, _contest_figures("quick"),
    ),
    "beside": Kind(
        "Beside Redis", "A workload on a cell and on one redis-server alone, every write on disk before its reply.",
        "requests/s", True, _contest_points, _tables, _contest_figures("beside"),
    ),
    "peers": Kind(
        "Peers", "The same loads on a cell and on other systems.",
        "requests/s", True, _contest_points, _tables, _contest_figures("peers"),
    ),
    "table1": Kind(
        "Table 1 of the paper", "Workers that each wait for their answer: section 8 of Paxos Made Live.",
        "operations/s", True, _table1_points, _tables, _table1_figures,
    ),
    "latency": Kind(
        "Latency", "One client beside the disk and the loopback, and tails at half of the peak.",
        "value", False, _latency_points, _tables, _no_figures,
    ),
    "failover": Kind(
        "Failover", "How long no write is answered after the master failed.",
        "gap in ms", False, _failover_points, _tables, _failover_figures,
    ),
    "outage": Kind(
        "Outage", "Writes while the master is killed or cut off, and the acknowledged ones that are lost.",
        "pause in ms", False, _outage_points, _tables, _outage_figures,
    ),
    "recovery": Kind(
        "Recovery", "From the start of a process to serving, and the memory it then has.",
        "seconds", False, _recovery_points, _tables, _no_figures,
    ),
    "snapshot": Kind(
        "Snapshots", "The latency of writes while replicas take snapshots, compared with other times.",
        "p99 without / with", True, _snapshot_points, _tables, _snapshot_figures,
    ),
    "catchup": Kind(
        "Catch-up", "A replica that was down catches up while clients write.",
        "seconds", False, _catchup_points, _tables, _no_figures,
    ),
    "scale": Kind(
        "Scale", "Keys, values, connections and replicas, each varied alone around one cell.",
        "requests/s", True, _scale_points, _tables, _scale_figures,
    ),
    "cells": Kind(
        "Cells", "The work of a master, and the traffic between cells, as a cluster grows.",
        "processor ns an operation", False, _cells_points, _tables, _cells_figures,
    ),
    "move": Kind(
        "Moves", "How long a client's writes pause when their slots move to another cell.",
        "pause in ms", False, _move_points, _tables, _move_figures,
    ),
    "sweep": Kind(
        "Sweep", "Batch limits, fsync policy and I/O threads under many loads. The load 50x16 has 50 clients with 16 "
        "requests in flight each. Whiskers span the middle half of the rounds, unless a title says otherwise.",
        "requests/s", True, _sweep_points, _tables, _sweep_figures,
    ),
    "load": Kind(
        "Load", "A workload on a running server, second by second.",
        "requests/s", True, _load_points, _tables, lambda runs: [[*pair] for pair in seconds.figures(runs)],
    ),
    "profile": Kind(
        "Profile", "Where the master's loop spends its time, in one row of a sweep.",
        "ns an operation", False, _profile_points, _tables, _profile_figures,
    ),
    "hotpath": Kind(
        "Hot path", "What the code of each part costs, without sockets and disk.",
        "ns per operation", False, _hotpath_points, _tables, _hotpath_figures,
    ),
}  # fmt: skip


def kind_of(name: str) -> Kind:
    """Return how to show a kind; one without an entry gets only its tables."""
    return KINDS.get(name) or Kind(name, "", "", True, _no_points, _tables, _no_figures)
