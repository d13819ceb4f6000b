"""`python -m bench tables`: the tables and pictures of the README and the performance page, from results.

A page marks the place of a table with `<!-- bench: NAME -->` and `<!-- end -->`.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import takewhile
from pathlib import Path

from . import front, headlines, overviews, screen
from .figures import Axis, Bars, Dots, to_png
from .kinds import Result, advice_table, failover_lines, peer_title, peer_versus, rounded_text
from .machine import build, busy_remark, emulation
from .report import ReportError, need, read
from .tables import Table, parts_of
from .timeline import ABOUT, FILE, draw

ALONE = ("redis alone", "valkey alone")
# The loads in the picture of the ratios, if a run has more loads than these.
_MAIN_LOADS = (
    "SET 1 x 1, 5 B", "SET 50 x 1, 100 B", "SET 50 x 16, 100 B", "GET 50 x 1, 100 B", "GET 50 x 16, 100 B",
    "SET 16 x 1, 64 KiB", "HSET 50 x 1", "ZADD 50 x 16", "script of a GET 50 x 1", "script of 2 writes 50 x 16",
    "connect, GET, close 50 x 1", "BullMQ jobs 50 x 1",
)  # fmt: skip
PICTURES = "docs/measure"  # beside the page of results
KEPT = "results.json.xz"  # there, the results of the run that the pages show
PLACE = re.compile(r"(<!-- bench: ([\w-]+) -->\r?\n).*?(<!-- end -->)", re.S)
_PICTURES = {  # below these tables
    "outage": [f"![{ABOUT}]({FILE})"],
    "sweep": ["![Throughput and p99 by the size of batches, by load and by offered rate](sweep.png)"],
}
# The figures of these are also in a picture.
_PICTURED = ("outage", "throughput", "sweep", "advice", "table1", "sentinels")
_RATES = ("others", "throughput")  # the tables of `peers` that the manual also has for its further runs
_BUSY = re.compile(r"^\*While this was measured, (.*)\.\*$", re.M)  # as `_marked` writes it
_MAIN_PARTS = ("XXH3", "log append", "batch seal", "acceptor")  # of `hotpath`, for the manual
_NAMED_MAX = 3  # rows or columns in a message


def make(
    paths: Sequence[Path],
    out: Path,
    check: Callable[[dict[str, str]], None] | None = None,
) -> dict[str, str]:
    """Draw the pictures into `out`, and return the tables by name, each from the newest run that has it.

    A table says so if the machine was busy.
    `check` sees the tables before anything is written, and may raise. Raises ReportError.
    """
    need("matplotlib")
    runs = _complete(paths)
    try:
        tables = _all_tables(runs)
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


def _complete(paths: Sequence[Path]) -> list[Result]:
    return [run for run in sorted(read(paths), key=lambda run: str(run.get("date"))) if "incomplete" not in run]


def _all_tables(runs: Sequence[Result]) -> dict[str, str]:
    cloud = next(filter(_is_cloud, reversed(runs)), None)
    log = _newest(runs, "peers", _is_of_log)
    # The other tables describe the real hardware, but waits in commits are always measured on emulated one.
    runs = [run for run in runs if (not emulation(run) or run["kind"] == "commits") and not _is_of_log(run)]
    tables = _tables(runs) | _ratios(runs, cloud) | _front(runs) | _rates("cloud", cloud) | _rates("log", log)
    return {name: front.steady(text) for name, text in tables.items()}


def put(page: Path, tables: dict[str, str]) -> list[str]:
    """Replace the marked tables of a page, and return the names of those that stay as they are. Raises ReportError."""
    text = text_of(page)
    new = PLACE.sub(lambda at: f"{at[1]}{tables[at[2]]}\n{at[3]}" if at[2] in tables else at[0], text)
    try:
        page.write_bytes(new.encode())
    except OSError as error:
        raise ReportError(f"{page}: {error.strerror}") from None
    return [found[2] for found in PLACE.finditer(text) if found[2] not in tables]


def text_of(page: Path) -> str:
    try:
        text = page.read_bytes().decode()
    except (OSError, UnicodeError) as error:
        raise ReportError(f"{page}: {getattr(error, 'strerror', error)}") from None
    if not PLACE.search(text):
        raise ReportError(f"{page}: no place is marked with <!-- bench: NAME --> and <!-- end -->")
    return text


def objections_to(
    pages: Sequence[Path], out: Path, tables: dict[str, str], allow_busy: bool, allow_partial: bool
) -> Iterator[str]:
    """Yield why these tables should not go into the pages, nor their pictures into `out`. Raises ReportError."""
    pictured = {name: table for name, table in tables.items() if name in _PICTURED}
    named = {page.resolve() for page in pages}
    neighbours = [page for page in sorted(out.glob("*.md")) if page.resolve() not in named and has_places(page)]
    for page in (*pages, *neighbours):
        new = tables if page in pages else pictured
        for place in PLACE.finditer(text_of(page)):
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


def has_places(page: Path) -> bool:
    return page.is_file() and PLACE.search(page.read_text(errors="replace")) is not None


def _marked(runs: Iterable[Result], tables: dict[str, str]) -> dict[str, str]:
    """Return the tables of these runs, with a remark below each if the machine was busy in any."""
    busy = next(filter(None, map(busy_remark, runs)), "")
    return {name: f"{table}\n\n*While this was measured, {busy}.*" if busy else table for name, table in tables.items()}


def _tables(runs: Sequence[Result]) -> dict[str, str]:
    tables = {}
    for run in runs:
        own: dict[str, list[str]] = {}
        for part in parts_of(run):
            if isinstance(part, Table) and part.rows and not (part.folded or part.prose):
                own.setdefault(part.name or run["kind"], []).append(_titled(part))
        own = {name: [*texts, *_PICTURES.get(name, ())] for name, texts in own.items()}
        tables |= _marked([run], {name: "\n\n".join(texts) for name, texts in own.items()})
    if run := _newest(runs, "peers", _has_rivals):
        tables |= _marked([run], {"machine": _machine(run)})
    if (run := _newest(runs, "sweep", _has_intervals)) and advice_table(run):
        tables |= _marked([run], {"advice": "\n".join(["```text", *screen.lines(run), "```"])})
    if run := _newest(runs, "table1", _has_five):
        tables |= _marked([run], {"paper-picture": "![The paper's table 1, with both cores](table1.png)"})
    empty = [run for run in runs if run["kind"] == "failover" and not run["settings"].get("fill_mib")]
    if faults := {run["settings"]["fault"]: run for run in empty}:
        tables |= _marked(faults.values(), {"failover": _failover(faults)})
    if run := _newest(runs, "outage", lambda run: True):
        tables |= _marked([run], {"outage-picture": f"![{ABOUT}]({PICTURES}/{FILE})"})
    if run := _newest(runs, "cost", lambda run: len(run["settings"]["parts"]) > 1 and _is_single(run)):
        tables |= _marked([run], {"operation": _operation(run)})
    return tables


def _ratios(runs: Sequence[Result], cloud: Result | None = None) -> dict[str, str]:
    table1, peers = _newest(runs, "table1", _has_five), _newest(runs, "peers", lambda run: "ranges" in run["rows"][0])
    saturation = _newest(runs, "saturation", lambda run: "ratio_of_rounds" in run["rows"][0])
    if not (table1 and peers and saturation):
        return {}
    rows = (
        [one.beside, str(len(one.ratios)), _with_range(one.mean), _with_range(one.worst), one.worst.load]
        for one in headlines.comparisons(table1, peers, saturation, cloud))
    return _marked(filter(None, [table1, peers, saturation, cloud]), {"ratios": _table(headlines.COLUMNS, rows)})


def _front(runs: Sequence[Result]) -> dict[str, str]:
    table1, peers = _newest(runs, "table1", _has_five), _newest(runs, "peers", lambda run: "ranges" in run["rows"][0])
    tables = {}
    if peers and (rates := front.rates(peers)).rows:
        tables |= _marked([peers], {"rates": _table(rates.lines()[0], rates.lines()[1:])})
    if table1 and "rps_of_rounds" in table1["rows"][0]:
        sizes = front.paper_tables(table1)
        head, *five = (line[:7] for line in sizes[0].lines())
        tables |= _marked([table1], {"paper-table": "\n\n".join(map(_titled, sizes)), "paper": _table(head, five)})
    if run := _newest(runs, "hotpath", lambda run: True):
        main = run | {"rows": [row for row in run["rows"] if row["part"].startswith(_MAIN_PARTS)]}
        if parts := [part for part in parts_of(main) if isinstance(part, Table) and part.rows]:
            tables |= _marked([run], {"main-parts": _titled(parts[0])})
    return tables


def _with_range(ratio: headlines.Ratio) -> str:
    return f"**{rounded_text(ratio.value)}** ({rounded_text(ratio.low)} to {rounded_text(ratio.high)})"


def _is_cloud(run: Result) -> bool:
    """Return whether this is a run of `peers` on the hardware that the README describes."""
    emulated = run["machine"].get("emulated_sync_ms"), run["settings"].get("delay_ms")
    return run["kind"] == "peers" and emulated == (headlines.CLOUD_SYNC_MS, headlines.CLOUD_DELAY_MS)


def _is_of_log(run: Result) -> bool:
    """Return whether this is a run of `peers` for the embedded log, without the servers of the other tables."""
    return run["kind"] == "peers" and "embedded log" in run["settings"]["guarantees"] and not _has_rivals(run)


def _rates(name: str, run: Result | None) -> dict[str, str]:
    """Return the rates of a further run of `peers`, as one table with this name."""
    if run is None:
        return {}
    rates = [part for part in parts_of(run) if isinstance(part, Table) and part.rows and part.name in _RATES]
    return _marked([run], {name: "\n\n".join(map(_titled, rates))}) if rates else {}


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


def _titled(table: Table) -> str:
    columns, *rows = table.lines()
    return f"*{table.title}*\n\n{_table(columns, rows)}"


def _table(columns: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    lines = ["|" + "".join(f" {cell} |" if cell else " |" for cell in cells) for cells in (columns, *rows)]
    return "\n".join([lines[0], "|---" * len(columns) + "|", *lines[1:]])


# --- peers
def _ratios_picture(run: Result) -> Bars:
    rows = [row for row in run["rows"] if row["faster"]]
    if len(rows) > len(_MAIN_LOADS):
        rows = [row for row in rows if row["load"] in _MAIN_LOADS] or rows
    rivals = " and ".join(peer_title(run, name) for name in ALONE if name in run["settings"]["guarantees"])
    shown = {f"{row['load']}: {cell}": row[key] for cell, key in peer_versus(run).items() for row in rows}
    title = f"Cells against the faster of {rivals}, each alone. Every write is synced."
    ratios, lows, highs = ([of[key] for of in shown.values()] for key in ("ratio", "low", "high"))
    axis = Axis(f"ratio of requests/s: median and range of {run['settings']['rounds']} rounds")
    return Bars("throughput", title, list(shown), ratios, lows, highs, axis)


def _machine(run: Result) -> str:
    facts, settings = run["machine"], run["settings"]
    core = f" The core was{build(run)[1:]}." if build(run) else ""
    commit = f" at commit {str(run['commit'])[:8]}" if run.get("commit") else ""
    return (
        f"Measured on {run['date'][:10]}{commit} with {facts['processors']} cores ({facts['processor']}), Linux and "
        f"{facts['file_system']}.\nAn fdatasync takes {facts['fdatasync_us_p50'] / 1000:.2f} ms.{core}\n"
        f"The systems took turns in {settings['rounds']} rounds of {settings['seconds']:g} s for each load."
    )


# --- cost, failover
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
    return "" if value is None else rounded_text(value) if value >= 0.01 else "< 0.01"


def _failover_picture(run: Result) -> Dots:
    lines, (*_, (rival, theirs)) = failover_lines(run), run["beside"].items()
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
