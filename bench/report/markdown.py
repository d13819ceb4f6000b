"""`python -m bench tables`: the tables and pictures of the README and the performance page, from results.

A page marks the place of a table with `<!-- bench: NAME -->` and `<!-- end -->`.
"""

import math
import re
import textwrap
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from functools import partial
from itertools import pairwise, takewhile
from pathlib import Path
from typing import Any

from . import choice, headlines, overviews, paper
from .figures import Axis, Bars, Dots, to_png
from .intervals import _deviation_text
from .kinds import Result, _failover_lines
from .machine import _busy_remark, emulation
from .printed import Show as Show
from .printed import printed
from .report import ReportError, need, read
from .results import Row
from .timeline import ABOUT, FILE, draw

OURS = "compiled"
ONE = "compiled alone"
ALONE = ("redis alone", "valkey alone")
FASTER = "redis or valkey"
TITLES = {
    "redis WAIT 1": "Redis, WAIT 1", "redis WAIT 2": "Redis, WAIT 2", "zookeeper": "ZooKeeper", ONE: "cell of 1",
    "valkey WAITAOF": "Valkey, WAITAOF",
}  # fmt: skip
# What the short tables show.
_ALIKE = ("valkey WAITAOF", "etcd")
_ALIKE_LOADS = ("SET 1 x 1, 5 B", "SET 50 x 1, 100 B", "SET 50 x 16, 100 B", "GET 50 x 1, 100 B")
_MAIN_LOADS = (
    *_ALIKE_LOADS, "GET 50 x 16, 100 B", "SET 16 x 1, 64 KiB", "HSET 50 x 1", "ZADD 50 x 16", "script of a GET 50 x 1",
    "script of 2 writes 50 x 16", "connect, GET, close 50 x 1", "BullMQ jobs 50 x 1",
)  # fmt: skip
# What the README says: two loads at which a cell is strong, its reads, and those at which it is weak.
_SAID = {
    "SET 50 x 1, 100 B": "With 50 clients, a {} commits **{} writes**",
    "SET 50 x 16, 100 B": "With pipelines of 16, it commits **{1} writes**",
    "GET 50 x 1, 100 B": "Without pipelines, it answers **{1} reads**",
    "SET 1 x 1, 5 B": "A single client waits for replication each time, and gets **{1} writes**",
    "BullMQ jobs 50 x 1": "Scripts cost more than in Redis: BullMQ completes **{1} jobs**",
}
_NAMED = {"etcd": "etcd", "redis alone": "Redis without replicas"}
_COSTLY = (2, 3, 5, math.inf)  # multiples of the time that Redis takes for a command
PICTURES = "docs/measure"  # beside the page of results
PLACE = re.compile(r"(<!-- bench: ([\w-]+) -->\r?\n).*?(<!-- end -->)", re.S)
_PICTURED = ("outage", "headline", "throughput", "sweep", "paper", "sentinels")  # their figures are also in a picture
_BUSY = re.compile(r"^\*While this was measured, (.*)\.\*$", re.M)  # as `_marked` writes it
_NAMED_MAX = 3  # rows or columns in a message


def make(
    paths: Sequence[Path],
    out: Path,
    shows: Mapping[str, Show] | None = None,
    check: Callable[[dict[str, str]], None] | None = None,
) -> dict[str, str]:
    """Draw the pictures into `out`, and return the tables by name, each from the newest run that has it.

    The kinds of `shows` get the tables that these functions print. A table says so if the machine was busy.
    `check` sees the tables before anything is written, and may raise. Raises ReportError.
    """
    need("matplotlib")
    runs = sorted(read(paths), key=lambda run: str(run.get("date")))
    runs = [run for run in runs if "incomplete" not in run]
    emulated = [run for run in runs if "emulated_sync_ms" in run["machine"]]
    runs = [run for run in runs if run not in emulated]  # all other tables describe the real disk
    try:
        tables = _tables(runs) | _ratios(runs) | _reads_beside_writers([*runs, *emulated])
        for kind, show in (shows or {}).items():
            # Waits in commits are always measured on emulated hardware.
            in_commits = [run for run in emulated if run["kind"] == kind == "commits"]
            if run := in_commits[-1] if in_commits else _newest(runs, kind, lambda run: True):
                tables |= _marked([run], {kind: _printed(show, run)})
        if not tables:
            raise ReportError(f"no current result of peers, sweep, latency or failover in {', '.join(map(str, paths))}")
        if check:
            check(tables)
        out.mkdir(parents=True, exist_ok=True)
        if run := _newest(runs, "peers", _has_rivals):
            to_png(_ratios_picture(run), out)
        if run := _newest(runs, "sweep", _has_intervals):
            overviews.draw(run, out)
        if run := _newest(runs, "table1", _has_five):
            overviews.draw(run, out)
        if run := _newest(runs, "failover", lambda run: "beside" in run):
            to_png(_failover_picture(run), out)
        if run := _newest(runs, "outage", lambda run: True):
            draw(run, out)
    except (KeyError, TypeError) as error:
        raise ReportError(f"a result is incomplete: {error}") from None
    except OSError as error:
        raise ReportError(f"{error.filename or out}: {error.strerror}") from None
    return tables


def put(page: Path, tables: dict[str, str]) -> list[str]:
    """Replace the marked tables of a page, and return the names of those that stay as they are. Raises ReportError."""
    text = _text_of(page)
    new = PLACE.sub(lambda at: f"{at[1]}{tables[at[2]]}\n{at[3]}" if at[2] in tables else at[0], text)
    try:
        page.write_bytes(new.encode())
    except OSError as error:
        raise ReportError(f"{page}: {error.strerror}") from None
    return [found[2] for found in PLACE.finditer(text) if found[2] not in tables]


def _text_of(page: Path) -> str:
    try:
        text = page.read_bytes().decode()
    except (OSError, UnicodeError) as error:
        raise ReportError(f"{page}: {getattr(error, 'strerror', error)}") from None
    if not PLACE.search(text):
        raise ReportError(f"{page}: no place is marked with <!-- bench: NAME --> and <!-- end -->")
    return text


def _objections(
    pages: Sequence[Path], out: Path, tables: dict[str, str], allow_busy: bool, allow_partial: bool
) -> Iterator[str]:
    """Yield why these tables should not go into the pages, nor their pictures into `out`. Raises ReportError."""
    pictured = {name: table for name, table in tables.items() if name in _PICTURED}
    named = {page.resolve() for page in pages}
    neighbours = [page for page in sorted(out.glob("*.md")) if page.resolve() not in named and _has_places(page)]
    for page in (*pages, *neighbours):
        new = tables if page in pages else pictured
        for place in PLACE.finditer(_text_of(page)):
            if (name := place[2]) not in new:
                continue
            if not allow_busy and (busy := _BUSY.search(new[name])):
                yield f"{page}, {name}: {busy[1]} (--allow-busy writes it, with that remark)"
            if not allow_partial and (lost := _lost(place[0], new[name])):
                yield f"{page}, {name}: the results lack {lost} (--allow-partial writes it all the same)"


def _lost(old: str, new: str) -> str:
    """Name the rows, or else the columns, whose figures the new tables lack; "" if they have all."""
    kept = _filled(new)
    lost, kept_rows = _filled(old) - kept, {row for row, _ in kept}
    rows = [row for row, _ in lost if row not in kept_rows]
    names = [repr(name) for name in dict.fromkeys(rows or (column for _, column in lost))]
    more = f" and {len(names) - _NAMED_MAX} more" if len(names) > _NAMED_MAX else ""
    return f"{'the rows' if rows else 'figures under'} {', '.join(names[:_NAMED_MAX])}{more}" if lost else ""


def _filled(text: str) -> Counter[tuple[str, str]]:
    """Count the cells with content in Markdown tables, by the names of their row and column."""
    found: Counter[tuple[str, str]] = Counter()
    for table in re.findall(r"(?:^\|.*\n?)+", text, re.M):
        header, *lines = ([cell.strip() for cell in line.strip()[1:-1].split("|")] for line in table.splitlines())
        for first, *cells in lines[1:]:
            row = ", ".join([first, *takewhile(lambda cell: cell[:1].isalpha(), cells)])
            found.update((_name(row), _name(title)) for title, cell in zip(header[1:], cells, strict=False) if cell)
    return found


def _name(text: str) -> str:
    # Versions, measured round trips, and which load is the best or the worst vary from run to run.
    return " ".join(re.sub(r"\d+(\.\d+)+|(?<=st of )\d+: .*", "", text).split())


def _has_places(page: Path) -> bool:
    return page.is_file() and PLACE.search(page.read_text(errors="replace")) is not None


def _marked(runs: Iterable[Result], tables: dict[str, str]) -> dict[str, str]:
    """Return the tables of these runs, with a remark below each if the machine was busy in any."""
    busy = next(filter(None, map(_busy_remark, runs)), "")
    return {name: f"{table}\n\n*While this was measured, {busy}.*" if busy else table for name, table in tables.items()}


def _tables(runs: Sequence[Result]) -> dict[str, str]:
    tables = {}
    if run := _newest(runs, "peers", _has_rivals):
        tables |= _marked([run], {"headline": _headline(run), "machine": _machine(run)})
        tables |= _marked([run], {"throughput": _throughput(run), "costs": _costs(run)})
        if sentences := [*_in_words(run)]:
            tables |= _marked([run], {"in-words": _bullets(sentences)})
    if run := _newest(runs, "peers", lambda run: "load" in run["rows"][0] and bool(_others(run))):
        tables |= _marked([run], {"others": _replicated(run, _others(run), run["rows"])})
        if names := [name for name in _others(run) if name in _ALIKE]:
            rows = [row for row in run["rows"] if row["load"] in _ALIKE_LOADS]
            tables |= _marked([run], {"alike": _replicated(run, names, rows)})
    if run := _newest(runs, "sweep", _has_intervals):
        picture = "![Throughput and p99 by the size of batches, by load and by offered rate](sweep.png)"
        tables |= _marked([run], {"sweep": f"{_sweep(run)}\n\n{picture}"})
    if run := _newest(runs, "table1", _has_five):
        picture = "![Throughput and latency of both cores and of the paper](table1.png)"
        tables |= _marked([run], {"paper": _paper(run), "paper-picture": picture})
        tables |= _marked([run], {"paper-in-words": _bullets(_paper_in_words(run))})
    if run := _newest(runs, "latency", lambda run: True):
        tables |= _marked([run], {"lone": _lone(run), "tails": _tails(run)})
    if distant := {run["settings"]["delay_ms"]: run for run in runs if run["kind"] == "latency" and "distance" in run}:
        tables |= _marked(distant.values(), {"distance": _distance([distant[delay] for delay in sorted(distant)])})
    empty = [run for run in runs if run["kind"] == "failover" and not run["settings"].get("fill_mib")]
    if faults := {run["settings"]["fault"]: run for run in empty}:
        tables |= _marked(faults.values(), {"failover": _failover(faults)})
    if run := _newest(runs, "failover", lambda run: "beside" in run):
        tables |= _marked([run], {"sentinels": _sentinels(run)})
    if run := _newest(runs, "outage", lambda run: True):
        tables |= _marked([run], {"outage": _outage(run), "outage-picture": f"![{ABOUT}]({PICTURES}/{FILE})"})
    if run := _newest(runs, "cost", lambda run: len(run["settings"]["parts"]) > 1 and _is_single(run)):
        tables |= _marked([run], {"operation": _operation(run)})
    if run := _newest(runs, "commands", lambda run: bool(run["settings"].get("is_all") and run["mean"])):
        tables |= _marked([run], {"commands": _commands(run)})
    return tables


def _ratios(runs: Sequence[Result]) -> dict[str, str]:
    table1, peers = _newest(runs, "table1", _has_five), _newest(runs, "peers", lambda run: "ranges" in run["rows"][0])
    saturation = _newest(runs, "saturation", lambda run: "ratio_of_rounds" in run["rows"][0])
    if not (table1 and peers and saturation):
        return {}
    rows = (
        [other, load, f"**{_rounded(ratio)}**", f"{_rounded(low)} to {_rounded(high)}"]
        for other, load, ratio, low, high in headlines.lines(table1, peers, saturation))
    return _marked([table1, peers, saturation], {"ratios": _table(headlines.COLUMNS, rows)})


def _newest(runs: Sequence[Result], kind: str, fits: Callable[[Result], bool]) -> Result | None:
    near = (run for run in reversed(runs) if run["kind"] == kind and run["rows"] and not emulation(run))
    return next(filter(fits, near), None)


def _is_single(run: Result) -> bool:
    return bool(run["settings"].get("cells", 1) == 1)


def _has_rivals(run: Result) -> bool:
    return any(row.get("faster") for row in run["rows"])


def _has_five(run: Result) -> bool:
    return any(row["replicas"] == 5 for row in run["rows"])


def _has_intervals(run: Result) -> bool:
    return "rps_low" in run["rows"][0]


def _table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["|" + "".join(f" {cell} |" if cell else " |" for cell in cells) for cells in (columns, *rows)]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])


def _printed(show: Show, run: Result) -> str:
    return "\n\n".join(f"*{table.title}*\n\n{_table(table.columns, table.rows)}" for table in printed(show, run))


def _rounded(value: float) -> str:
    """Return three significant digits, or two decimals below 1: no figure here is more exact."""
    value = float(f"{value:.3g}") if value >= 1 else value  # rounding twice would turn 0.8152 into 0.81
    return f"{value:,.0f}" if value >= 100 else f"{value:.1f}" if value >= 10 else f"{value:.2f}"


# --- peers
def _title(run: Result, name: str) -> str:
    if name == OURS:
        return f"cell of {run['settings']['replicas']}"
    version = run["settings"]["versions"].get(name, "")
    return "PySyncObj" if name == "pysyncobj" else TITLES.get(name) or version.rpartition(".")[0] or name


def _names(run: Result) -> list[str]:
    return [name for name in (OURS, ONE, *ALONE) if name in run["settings"]["guarantees"]]


def _others(run: Result) -> list[str]:
    return [name for name in run["settings"]["guarantees"] if name not in (OURS, ONE, *ALONE)]


def _cells(row: Row, names: Sequence[str], text: Callable[[dict[str, Any]], str]) -> list[str]:
    return [text(row["results"][name]) if name in row["results"] else "" for name in names]


def _rate(figures: dict[str, Any]) -> str:
    return _rounded(figures["rps"])


def _with_spread(key: str, figures: dict[str, Any]) -> str:
    return f"{_rounded(figures[key])} {_deviation_text(figures.get(f'{key}_of_rounds', ()))}".rstrip()


def _ratio(of: dict[str, Any] | None) -> str:
    return f"{of['ratio']:.2f} ({of['low']:.2f} to {of['high']:.2f})" if of else ""


def _main_rows(run: Result) -> list[Row]:
    rows = [row for row in run["rows"] if row["faster"]]
    return [row for row in rows if row["load"] in _MAIN_LOADS] or rows


def _versus(run: Result) -> dict[str, str]:
    # Returns the keys of a row's ratios to the faster lone server, by the title of their cell.
    return {_title(run, name): key for name, key in ((ONE, "alone"), (OURS, "faster")) if name in _names(run)}


def _headline(run: Result) -> str:
    def ratios(row: Row) -> list[str]:
        return [f"{row[key]['ratio']:.2f}" for key in _versus(run).values()]

    names = [name for name in _names(run) if name in ALONE]
    rows = ([row["load"], *_cells(row, names, _rate), *ratios(row)] for row in _main_rows(run))
    cells = (f"{title} / the faster" for title in _versus(run))
    return _table(["requests/s", *(_title(run, name) for name in names), *cells], rows)


def _ratios_picture(run: Result) -> Bars:
    rows, rivals = _main_rows(run), " and ".join(_title(run, name) for name in _names(run) if name in ALONE)
    shown = {f"{row['load']}: {cell}": row[key] for cell, key in _versus(run).items() for row in rows}
    title = f"Cells against the faster of {rivals}, each alone. Every write is synced."
    ratios, lows, highs = ([of[key] for of in shown.values()] for key in ("ratio", "low", "high"))
    axis = Axis(f"ratio of requests/s: median and range of {run['settings']['rounds']} rounds")
    return Bars("throughput", title, list(shown), ratios, lows, highs, axis)


def _machine(run: Result) -> str:
    facts, settings = run["machine"], run["settings"]
    return (
        f"Measured on {run['date'][:10]} with {facts['processors']} cores ({facts['processor']}), Linux and "
        f"{facts['file_system']}; an fdatasync takes {facts['fdatasync_us_p50'] / 1000:.2f} ms.\n"
        f"The systems took turns in {settings['rounds']} rounds of {settings['seconds']:g} s for each load."
    )


def _throughput(run: Result) -> str:
    names, versus = [name for name in _names(run) if name in ALONE], _versus(run)
    rows = (
        [row["load"], *_cells(row, names, _rate), *(_ratio(row[key]) for key in versus.values())] for row in run["rows"]
    )
    cells = (f"{title} / the faster (range)" for title in versus)
    return _table(["requests/s", *(_title(run, name) for name in names), *cells], rows)


def _costs(run: Result) -> str:
    def table(key: str, title: str) -> str:
        rows = ([row["load"], *_cells(row, _names(run), partial(_with_spread, key))] for row in _main_rows(run))
        return _table([title, *(_title(run, name) for name in _names(run))], rows)

    return table("p99_ms", "p99, ms") + "\n\n" + table("cpu_us", "processor time, \N{MICRO SIGN}s a request")


def _replicated(run: Result, names: Sequence[str], rows: Sequence[Row]) -> str:
    rate = partial(_with_spread, "rps")
    lines = ([row["load"], *_cells(row, (OURS, *names), rate)] for row in rows if row["results"].keys() & names)
    return _table(["requests/s", *(_title(run, name) for name in (OURS, *names))], lines)


def _bullets(sentences: Iterable[str]) -> str:
    return "\n".join(textwrap.fill(one, 120, initial_indent="* ", subsequent_indent="  ") for one in sentences)


def _in_words(run: Result) -> Iterator[str]:
    results = {row["load"]: row["results"] for row in run["rows"]}
    for load, said in _SAID.items():
        if OURS in (of := results.get(load, {})):
            others = "; ".join(f"{title}: {_rate(of[name])}" for name, title in _NAMED.items() if name in of)
            yield f"{said.format(_title(run, OURS), _rate(of[OURS]))} a second ({others})."


def _commands(run: Result) -> str:
    # A list, since a table would lose rows whenever a command has become cheaper.
    ratios = {row["name"]: row["ratio"] for row in run["rows"] if row["ratio"]}
    lines = [
        f"Beside {run['settings']['redis']}, the cell takes less time in {sum(one < 1 for one in ratios.values())} of "
        f"{len(ratios)} rows. Its mean speed-up is **{1 / run['mean']:.2f}**."]
    for low, high in pairwise(_COSTLY):
        if named := [f"{name} ({1 / ratio:.2f})" for name, ratio in ratios.items() if low <= ratio < high]:
            lines.append(f"At most 1/{low} as fast: {'; '.join(named)}.")
    return _bullets(lines)


# --- sweep, latency, failover
def _sweep(run: Result) -> str:
    def text(row: Row) -> str:
        spread = f" {_deviation_text(row['rps_of_rounds'])}".rstrip()
        figures = f"{_rounded(row['rps'])}{spread} ({_rounded(row['p99_ms'])})"
        return f"**{figures}**" if row.get("versus", {}).get("verdict", choice.EQUAL) != choice.EQUAL else figures

    loads = dict.fromkeys(map(choice.load_text, run["rows"]), "")
    policies = [row["fsync"] for row in run["rows"]]
    lines: dict[tuple[str, str], dict[str, str]] = {}
    rows = choice.all_rows(run)
    for row in sorted(rows, key=lambda row: (row["core"], policies.index(row["fsync"]), -row["batch_bytes"])):
        if not row["copy"]:
            lines.setdefault((row["core"], choice.setting_text(row)), dict(loads))[choice.load_text(row)] = text(row)
    return _table(["core", "fsync, batch limit", *loads], ([*key, *cells.values()] for key, cells in lines.items()))


def _paper(run: Result) -> str:
    rows = [row for row in run["rows"] if row["replicas"] == 5]
    lines = (
        [
            paper.label(ours["workers"], ours["value_bytes"]), ours["unit"], f"{ours['paper_figure']:g}",
            *(_rounded(row["figure"]) for row in (python, ours)),
            " / ".join(map(_rounded, (ours["paper_mean_ms"], python["mean_ms"], ours["mean_ms"]))),
        ]
        for ours, python in zip(rows[::2], rows[1::2], strict=True)
    )  # fmt: skip
    return _table(["workers x value", "unit", "paper", "Python reference", "compiled", "their mean latency, ms"], lines)


def _paper_in_words(run: Result) -> Iterator[str]:
    rows = [row for row in run["rows"] if row["replicas"] == 5]
    ours, python = max(zip(rows[::2], rows[1::2], strict=True), key=lambda pair: pair[0]["workers"])
    yield (
        f"Under the paper's load of {ours['workers']} workers, five replicas reach **{_rounded(ours['figure'])} "
        f"{ours['unit']}** with the compiled core, and {_rounded(python['figure'])} with the Python reference. The "
        f"paper's five machines of 2006 reached {ours['paper_figure']:g}."
    )


def _reads_beside_writers(runs: Sequence[Result]) -> dict[str, str]:
    keys = [f"{of}GET beside 5 writers, p{percent} us" for of in ("", "redis alone, ") for percent in (50, 99)]
    near = (run for run in runs if run["kind"] == "latency" and not run["settings"].get("delay_ms"))
    disks = {emulation(run) or "the real one": run for run in near if _values(run).keys() >= {*keys}}
    rows = ([disk, *(_values(run)[key] for key in keys)] for disk, run in disks.items())
    table = _table(["disk", "cell, p50", "p99", "Redis alone, p50", "p99"], rows)
    return _marked(disks.values(), {"beside-writers": table}) if disks else {}


def _values(run: Result) -> dict[str, str]:
    return {row["name"]: _rounded(row["value"]) for row in run["rows"]}


def _lone(run: Result) -> str:
    names = ("SET 1 x 1", "GET 1 x 1", "sync with two others", "loopback round trip")
    values = _values(run)
    return _table(["", "p50", "p99"], ([name, values[f"{name}, p50 us"], values[f"{name}, p99 us"]] for name in names))


def _tails(run: Result) -> str:
    values, keys = _values(run), ("requests/s", "p50 us", "p99 us")
    rows = (
        [load, *(values[f"{of}{load} at half of the peak, {key}"] for of in ("", "redis alone, ") for key in keys)]
        for load in ("SET 50 x 1", "SET 50 x 16", "GET 50 x 1", "GET 50 x 16")
    )
    return _table(["load", "cell, requests/s", "p50", "p99", "Redis alone, requests/s", "p50", "p99"], rows)


def _distance(runs: Sequence[Result]) -> str:
    rows, keys = [], ("requests/s", "p50 us", "p99 us", "p50 / (round trip + sync)")
    for run in runs:
        values, found = _values(run), run["distance"]
        for load in ("SET 1 x 1", "SET 50 x 1", "SET 50 x 16"):
            rows.append([f"{found['round_trip_ms']:.2f} ms", load, *(values[f"{load}, {key}"] for key in keys)])
    return _table(["round trip", "load", "requests/s", "p50", "p99", "p50 / (round trip + sync)"], rows)


def _operation(run: Result) -> str:
    columns = {
        "instructions": "instructions", "hashed_bytes": "bytes hashed", "copied_bytes": "bytes copied",
        "system_calls": "system calls", "page_faults": "page faults", "disk_bytes_a_byte": "disk bytes a byte",
    }  # fmt: skip
    rows = (
        [f"`{row['load']}`", row["at"], *(_count(row["results"]["this"].get(name)) for name in columns)]
        for row in run["rows"]
        if (row["at"], row["read_share"]) != ("follower", 1)
    )
    return _table(["load", "at the", *columns.values()], rows)


def _count(value: float | None) -> str:
    return "" if value is None else _rounded(value) if value >= 0.01 else "< 0.01"


def _sentinels(run: Result) -> str:
    rows = (
        [name, f"{of['median_ms']:,.0f}", f"{of['max_ms']:,.0f}", str(of["errors"]), str(len(of["lost"]))]
        for name, of in _failover_lines(run).items()
    )
    return _table(["clients", "median pause, ms", "longest", "writes without OK", "acknowledged and lost"], rows)


def _outage(run: Result) -> str:
    keys = ("pause_ms", "acknowledged", "lost")
    rows = ([row["system"], row["fault"], *(f"{row[key]:,.0f}" for key in keys)] for row in run["rows"])
    return f"{_table(['system', 'fault', 'pause, ms', 'acknowledged', 'of those, lost'], rows)}\n\n![{ABOUT}]({FILE})"


def _failover_picture(run: Result) -> Dots:
    lines, (*_, (rival, theirs)) = _failover_lines(run), run["beside"].items()
    labels = [f"{name}: {of['errors']} errors, {len(of['lost'])} lost" for name, of in lines.items()]
    title = f"The master is killed {run['settings']['times']} times under writes. {rival}: {theirs['settings']}."
    values = {name: [of[f"{name}_ms"] for of in lines.values()] for name in ("median", "max")}
    return Dots("failover", title, labels, {**values}, Axis("pause of writes, ms", log=True))


def _failover(runs: dict[str, Result]) -> str:
    faults = {
        "kill": "kill -9", "stop": "SIGSTOP", "cut": "no packets pass", "hang": "its disk hangs",
        "transfer": "FAILOVER", "term": "SIGTERM",
    }  # fmt: skip
    rows = (
        [f"`{fault}`: {text}", *(f"{runs[fault]['summary'][f'{key}_ms']:,.0f}" for key in ("min", "median", "max"))]
        for fault, text in faults.items()
        if fault in runs
    )
    return _table(["fault at the master", "min", "median", "max"], rows)
