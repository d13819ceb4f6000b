"""`python -m bench report`: one page and PNGs from result files, with comparisons of runs of the same kind."""

import math
import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from html import escape
from importlib.util import find_spec
from pathlib import Path
from typing import Any
from urllib.parse import quote

from . import results
from .figures import SERIES_MAX, Axis, Figure, Lines, Number, Series, TooManySeriesError, to_html, to_png
from .kinds import (
    KINDS,
    Kind,
    Result,
    Table,
    advice_table,
    any_text,
    bytes_text,
    figure_text,
    kind_of,
    run_name,
)
from .machine import beside, build, busy_remark, emulation, place, rival_versions
from .tables import parts_of

TITLE = "fastpaxos_live: benchmarks"
TERMS = (
    "A replica runs one of two cores: <i>compiled</i> is the one in Cython that users get, and <i>reference</i> its "
    "twin in plain Python. p50 and p99 are the times within which half and 99 % of the requests were answered."
)
PAGE, FIGURES = "report.html", "figures"
NEEDED = ("plotly", "matplotlib")
RUNS_MAX = 8  # columns that keep a table of runs readable; it has the newest runs
OPEN_MAX = 2  # earlier runs of a kind that are unfolded at first
_LONG_COLUMNS = 80  # a text that would make its row tall in a narrow column
SAME = 0.02  # a smaller difference is not worth a mark

STYLE = """
:root { color-scheme: light; --ink: #22262a; --quiet: #5b646d; --line: #e1e5e9; --accent: #0072b2; }
* { box-sizing: border-box; }
body { margin: 0; background: #f4f6f8; color: var(--ink); font: 15px/1.5 system-ui, sans-serif;
       -webkit-text-size-adjust: 100%; }
main, header { max-width: 1160px; margin: 0 auto; padding: 0 16px; }
header { padding-top: 28px; }
h1 { font-size: 1.7rem; line-height: 1.2; margin: 0 0 4px; }
h2 { font-size: 1.3rem; margin: 0 0 2px; }
h3 { font-size: 1rem; margin: 22px 0 6px; }
p { margin: 2px 0; }
.quiet { color: var(--quiet); font-size: .87rem; overflow-wrap: anywhere; }
nav { display: flex; flex-wrap: wrap; gap: 8px; margin: 14px 0 4px; }
nav a { padding: 3px 12px; border: 1px solid var(--line); border-radius: 999px; background: white;
        color: var(--accent); text-decoration: none; }
section { background: white; border: 1px solid var(--line); border-radius: 10px; padding: 18px 20px 20px;
          margin: 18px 0; }
.side { display: grid; grid-template-columns: repeat(auto-fit, minmax(min(100%, 330px), 1fr)); gap: 0 20px;
        align-items: end; }
.side > div { min-width: 0; }
/* plotly's toolbar gets a strip of its own above a figure, where it covers neither legend nor points. */
.figure { padding-top: 26px; }
.figure .js-plotly-plot .plotly .modebar { top: -26px; height: 26px; }
.wide { overflow-x: auto; }
table { border-collapse: collapse; font-size: .87rem; font-variant-numeric: tabular-nums; }
th, td { padding: 4px 12px 4px 0; text-align: left; vertical-align: top; border-bottom: 1px solid var(--line); }
th { color: var(--quiet); font-weight: 600; vertical-align: bottom; }
.number { text-align: right; white-space: nowrap; }
td:first-child { min-width: 9rem; }
.long { min-width: 16rem; }
.better { color: #0060a0; } .worse { color: #b34700; }
summary { cursor: pointer; color: var(--accent); margin-top: 18px; }
.run { margin-top: 18px; border-top: 1px solid var(--line); } .run > summary { font-weight: 600; }
.prose td:not(:last-child) { min-width: 0; white-space: nowrap; }
@media (max-width: 600px) {
  section { padding: 14px 12px; } main, header { padding: 0 8px; }
  /* A table of up to five columns can fit; wider ones scroll. */
  th.number { white-space: normal; } td:first-child:nth-last-child(-n + 5) { min-width: 4rem; }
  /* Sentences get the whole width, below the other cells of their row. */
  .prose tr { display: flex; flex-wrap: wrap; padding: 6px 0; border-bottom: 1px solid var(--line); }
  .prose :is(th, td) { padding: 0 12px 0 0; border: 0; }
  .prose td:not(:last-child) { font-weight: 600; white-space: normal; }
  .prose td:last-child { flex-basis: 100%; padding: 0; }
}
"""
# A run is drawn when it is unfolded: plotly needs its width, and hundreds of plots would hold up the page.
SCRIPT = """
for (const run of document.querySelectorAll(".run")) {
  const template = run.querySelector("template");
  run.ontoggle = () => run.open && template.replaceWith(document.importNode(template.content, true));
  run.ontoggle();
}
"""


class ReportError(Exception):
    """The report can't be made; the text says why, in one line."""


def make(paths: Sequence[Path], out: Path) -> list[Path]:
    """Write the page and the PNGs for all results in these files and directories; return the paths written.

    Raises ReportError.
    """
    need(*NEEDED)
    runs = _by_kind([_with_link(run, out) for run in read(paths)])
    try:
        (out / FIGURES).mkdir(parents=True, exist_ok=True)
        page = out / PAGE
        page.write_text("".join(_page(runs)), encoding="utf-8")
        pngs = [to_png(figure, out / FIGURES) for kind in runs for figure in _figures(kind, runs[kind])]
    except OSError as error:
        raise ReportError(f"{error.filename or out}: {error.strerror}") from None
    except TooManySeriesError as error:
        raise ReportError(str(error)) from None
    return [page, *pngs]


def pictures(result: Result, out: Path) -> list[Path]:
    """Write the PNGs of one result, and return their paths. Raises ReportError."""
    need("matplotlib")
    try:
        (out / FIGURES).mkdir(parents=True, exist_ok=True)
        return [to_png(figure, out / FIGURES) for figure in _figures(result["kind"], [result])]
    except OSError as error:
        raise ReportError(f"{error.filename or out}: {error.strerror}") from None
    except TooManySeriesError as error:
        raise ReportError(str(error)) from None


def need(*packages: str) -> None:
    """Raise ReportError unless these packages are installed."""
    if missing := [name for name in packages if find_spec(name) is None]:
        raise ReportError(f"pictures need {', '.join(missing)} (pip install 'fastpaxos-live[plots]')")


# --- results
def read(paths: Sequence[Path]) -> list[Result]:
    """Return all results, each once. Raises ReportError."""
    found: dict[tuple[Any, ...], Result] = {}
    for path in paths:
        for file in sorted([*path.glob("*.json"), *path.glob("runs/*.json")]) if path.is_dir() else [path]:
            for result in _load(file):
                # Loads may run side by side, so only their figures tell them apart.
                rows = str(result["rows"]) if result["kind"] == "load" else ""
                found.setdefault((result["kind"], str(result.get("date")), str(result.get("commit")), rows), result)
    if not found:
        raise ReportError(f"no results in {', '.join(map(str, paths))}: run another command of bench first")
    return list(found.values())


def _load(file: Path) -> list[Result]:
    try:
        found = results.load_kept(file) if file.suffix == ".xz" else [results.load(file)]
    except ValueError as error:
        raise ReportError(str(error)) from None
    for result in found:
        rows = result["rows"]
        good = isinstance(result["kind"], str) and isinstance(result["machine"], dict)
        if not good or not isinstance(rows, list) or not all(isinstance(row, dict) for row in rows):
            raise ReportError(f"{file}: not a result of bench")
    return found


def _by_kind(found: Sequence[Result]) -> dict[str, list[Result]]:
    """Return the runs of each kind, oldest first. Kinds are in the order of KINDS, unknown ones last."""
    order = [*KINDS, *sorted({result["kind"] for result in found} - KINDS.keys())]
    runs = {kind: [result for result in found if result["kind"] == kind] for kind in order}
    return {kind: sorted(mine, key=lambda run: str(run.get("date"))) for kind, mine in runs.items() if mine}


def machine_line(result: Result) -> str:
    """Return the machine and the versions that all kinds of runs depend on, in one line."""
    facts = result["machine"]

    def fact(name: str) -> str:
        return figure_text(facts.get(name))

    cython = f", Cython {fact('cython')}" * (facts.get("cython", "unknown") != "unknown")  # a wheel runs without it
    return (
        f"{fact('processors')} x {fact('processor')}, {bytes_text(facts.get('memory_bytes'))}, {fact('system')}, "
        f"{fact('file_system')}; Python {fact('python')}{cython}, uvloop {fact('uvloop')}; "
        f"fastpaxos_live {fact('fastpaxos_live')}{build(result)}"
    )


def disk_line(result: Result) -> str:
    """Return the speed of the disk when the run began."""
    p50, p99 = (figure_text(result["machine"].get(f"fdatasync_us_{name}")) for name in ("p50", "p99"))
    return f"fdatasync of a small append {p50} \u00b5s (p99 {p99} \u00b5s){place(result)}"


# --- comparing runs
def _compared(kind: Kind, runs: Sequence[Result]) -> tuple[list[str], dict[str, list[Number]]]:
    """Return the names of the newest runs, and each line's metric in each of them; the newest run's lines first."""
    shown = runs[-RUNS_MAX:]
    points = [  # other hardware makes another line
        {"; ".join(filter(None, (line, emulation(run)))): value for line, value in kind.points(run).items()}
        for run in shown
    ]
    lines = dict.fromkeys(line for of in reversed(points) for line in of)
    return [run_name(run) for run in shown], {line: [of.get(line) for of in points] for line in lines}


def _change(kind: Kind, first: Number, value: Number) -> tuple[str, str]:
    """Return how much a value differs from the first run's, and the CSS class that colours it."""
    if first is None or value is None or first <= 0:
        return "", ""
    change = value / first - 1
    better = (change > 0) == kind.more_is_better
    return f" ({change:+.0%})", "" if abs(change) < SAME else "better" if better else "worse"


def _comparison(name: str, kind: Kind, runs: Sequence[Result]) -> Figure | None:
    """Return a figure of how each line changed since the first quiet run; those that changed most are in colour."""
    names, lines = _compared(kind, runs)
    busy = [bool(busy_remark(run)) for run in runs[-RUNS_MAX:]]
    series: list[tuple[float, Series]] = []
    for line, values in lines.items():
        known = [value for value, is_busy in zip(values, busy, strict=True) if value and value > 0 and not is_busy]
        if len(known) < 2:
            continue
        shares: list[Number] = [None if value is None else value / known[0] for value in values]
        moved = max(abs(math.log(value / known[0])) for value in known)
        series.append((moved, Series(line, [float(n) for n in range(len(names))], shares)))
    if not series:
        return None
    series.sort(key=lambda one: one[0], reverse=True)
    bright = SERIES_MAX if len(series) <= SERIES_MAX else SERIES_MAX // 2
    shown = [Series(one.name, one.x, one.y, (), at >= bright) for at, (_, one) in enumerate(series)]
    better = "more" if kind.more_is_better else "less"
    title = f"Change between runs: {kind.unit}, first run = 1 ({better} is better)"
    return Lines(f"{name}-runs", title, shown, Axis(""), Axis("times the first run"), x_labels=names)


def _figures(name: str, runs: Sequence[Result]) -> Iterator[Figure]:
    kind = kind_of(name)
    for group in kind.figures(runs):
        yield from group
    if (comparison := _comparison(name, kind, runs)) is not None:
        yield comparison


def _plots(groups: Sequence[Sequence[Figure]], suffix: str = "") -> Iterator[str]:
    for group in groups:
        yield '<div class="side">\n'
        for figure in group:
            html = to_html(replace(figure, name=figure.name + suffix))
            yield f"<div><h3>{escape(figure.title)}</h3>\n<div class=figure>{html}</div></div>\n"
        yield "</div>\n"


# --- the page
def _with_link(run: Result, out: Path) -> Result:
    """Return the run with the way from the page to its flame graph: a relative one, so that the folder may move."""
    flame = str(run.get("flame", ""))
    return run | {"flame_link": os.path.relpath(flame, out) if os.path.isfile(flame) else ""}


def _page(runs: dict[str, list[Result]]) -> Iterator[str]:
    from plotly.offline import get_plotlyjs

    newest = max((run for mine in runs.values() for run in mine), key=lambda run: str(run.get("date")))
    yield '<!DOCTYPE html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
    yield '<meta name="viewport" content="width=device-width, initial-scale=1">\n'
    yield f"<title>{escape(TITLE)}</title>\n<style>{STYLE}</style>\n"
    yield f"<script>{get_plotlyjs()}</script>\n</head>\n<body>\n<header>\n<h1>{escape(TITLE)}</h1>\n"
    yield f"<p>Newest run: {escape(run_name(newest))}</p>\n"
    yield f'<p class="quiet">{escape(machine_line(newest))}</p>\n<p class="quiet">{TERMS}</p>\n<nav>'
    for at, name in enumerate(runs):
        yield f'<a href="#kind-{at}">{escape(kind_of(name).title)}</a>'
    yield "</nav>\n</header>\n<main>\n"
    if "sweep" in runs and (advice := advice_table(runs["sweep"][-1])):
        yield '<section id="advice">\n'
        yield from _table(replace(advice, title=f"Advice of the newest sweep, {run_name(runs['sweep'][-1])}"))
        yield "</section>\n"
    for at, (name, mine) in enumerate(runs.items()):
        yield f'<section id="kind-{at}">\n'
        yield from _section(name, mine, machine_line(newest))
        yield "</section>\n"
    yield f"</main>\n<script>{SCRIPT}</script>\n</body>\n</html>\n"


def _section(name: str, runs: Sequence[Result], usual: str) -> Iterator[str]:
    """Yield the newest run of a kind, the comparison of runs, and then each earlier run."""
    kind = kind_of(name)
    yield f"<h2>{escape(kind.title)}</h2>\n<p>{_with_code(kind.about)}</p>\n"
    yield from _run(kind, runs, usual)
    if len(runs) > 1:
        yield from _runs(name, kind, runs)
    for age, run in enumerate(reversed(runs[:-1]), 1):
        parts = [f"Earlier run: {run_name(run)}", *_differences(run, runs[-1]), emulation(run)]
        title = "; ".join(filter(None, parts))
        yield f"<details class=run{' open' * (age <= OPEN_MAX)}><summary>{escape(title)}</summary><template>\n"
        yield from _run(kind, [run], usual, f"-earlier-{age}")
        yield "</template></details>\n"


def _settings(run: Result) -> dict[str, str]:
    settings = run["settings"] if isinstance(run["settings"], dict) else {}
    return {key.replace("_", " "): any_text(value) for key, value in settings.items()}


def _differences(run: Result, other: Result) -> list[str]:
    """Return the settings of a run that the other one does not share, if they are short enough for a heading."""
    theirs = _settings(other)
    return [f"{key}: {text}" for key, text in _settings(run).items() if text != theirs.get(key) and len(text) <= 40]


def _run(kind: Kind, runs: Sequence[Result], usual: str, suffix: str = "") -> Iterator[str]:
    """Yield the plots and tables of the last of these runs; its machine only if that is not the `usual` one."""
    run = runs[-1]
    where = "" if machine_line(run) == usual else f"; {machine_line(run)}"
    yield f'<p class="quiet">{escape(f"{run_name(run)}; {disk_line(run)}{where}{beside(run)}")}</p>\n'
    if busy := busy_remark(run):
        yield f'<p class="worse">{escape(busy.capitalize())}, so rates and times are unsteady.</p>\n'
    if emulated := emulation(run):
        yield f"<p><b>{escape(emulated.capitalize())}.</b></p>\n"
    if why := run.get("incomplete"):
        yield f'<p class="worse">This run is incomplete: {escape(str(why))}.</p>\n'
    if link := run.get("flame_link"):
        yield f'<p><a href="{quote(os.fsencode(link))}">Flame graph, with zoom and search</a></p>\n'
    yield from _plots(kind.figures(runs), suffix)
    settings = Table("Settings of this run", ["setting", "value"], list(_settings(run).items()), folded=True)
    for part in (*kind.tables_of_runs(runs), *(parts_of(run) or kind.tables(run)), settings):
        if isinstance(part, str):
            yield f'<p class="quiet">{_with_code(part)}</p>\n'
        elif suffix or part.title != "Advice":  # that of the newest run heads the page
            yield from _table(part)


def _runs(name: str, kind: Kind, runs: Sequence[Result]) -> Iterator[str]:
    busy = [bool(busy_remark(run)) for run in runs[-RUNS_MAX:]]
    if any(busy):
        yield '<p class="worse">The machine was busy in the runs marked so: they say nothing about a change.</p>\n'
    if (figure := _comparison(name, kind, runs)) is not None:
        yield f"<h3>{escape(figure.title)}</h3>\n<div class=figure>{to_html(figure)}</div>\n"
    names, lines = _compared(kind, runs)
    if lines:
        note = f"; the newest {RUNS_MAX} of {len(runs)}" if len(runs) > RUNS_MAX else ""
        yield f"<details><summary>All runs: {escape(kind.unit)}{note}</summary>\n<div class=wide><table><tr><th>"
        yield "".join(f"<th class=number>{escape(label)}" for label in names)
        for line, values in lines.items():
            first = next((at for at, value in enumerate(values) if value is not None and not busy[at]), len(values))
            yield f"\n<tr><td>{escape(line)}"
            for at, value in enumerate(values):
                is_compared = at > first and not busy[at]
                change, style = _change(kind, values[first], value) if is_compared else ("", "")
                yield f'<td class="number {style}">{escape(figure_text(value) + change)}'
        yield "\n</table></div></details>\n"
    # A product that a run left out is no difference.
    rivals = {pair for run in runs for pair in rival_versions(run).items()}
    if len({machine_line(run) for run in runs}) > 1 or len(dict(rivals)) < len(rivals):
        rows = [[run_name(run), machine_line(run) + beside(run)] for run in runs]
        yield from _table(Table("These runs differ in machine or versions", ["run", "machine"], rows))


def _with_code(text: str) -> str:
    return re.sub("`([^`]+)`", r"<code>\1</code>", escape(text))


def _table(table: Table) -> Iterator[str]:
    if not table.rows:
        return
    columns, *rows = table.lines()
    right = map(table.has_numbers, range(len(columns)))
    long = [not table.prose and max(map(len, cells)) > _LONG_COLUMNS for cells in zip(*rows, strict=True)]
    style = [" class=number" if numbers else " class=long" * long[at] for at, numbers in enumerate(right)]
    title = escape(table.title)
    yield f"<details><summary>{title}</summary>\n" if table.folded else f"<h3>{title}</h3>\n"
    yield f"<div class=wide><table{' class=prose' if table.prose else ''}><tr>"
    yield "".join(f"<th{style[at]}>{escape(column)}" for at, column in enumerate(columns))
    for row in rows:
        yield "\n<tr>" + "".join(f"<td{style[at]}>{_with_code(cell)}" for at, cell in enumerate(row))
    code = f"<pre class=wide>{escape(table.code)}</pre>\n" if table.code else ""
    yield f"\n</table></div>\n{code}" + ("</details>\n" if table.folded else "")
