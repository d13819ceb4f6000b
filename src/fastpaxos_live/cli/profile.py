"""`fastpaxos-live profile`: where the replicas' loops spend their time."""

import json
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager, nullcontext
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table
from rich.text import Text

from .. import busy_machine
from ..host.tolerance import NOTE
from ..ops import feedback
from ..ops.errors import CommandFailed
from ..ops.profile import perf, viewer
from ..ops.profile.counters import Delayed
from ..ops.profile.measure import (
    follower_process,
    is_master,
    loaded_cell,
    master_process,
    measure,
    summary,
    work_summary,
)
from ..ops.profile.sampling import Sampler, find_py_spy, sample
from ..server.edge.stages import DOES, stage_label
from ..text import Address, escape
from .choices import seconds_option
from .output.style import Lines, bare_table, labelled
from .output.terminal import live_line, output
from .output.work import Profile, by_role, read_earlier, work_tables
from .status import DEFAULT

MEASURES = {  # histograms of the edge, with labels for people
    "durable_us": "sync wait, us: write submitted -> durable",
    "chosen_us": "commit wait, us: batch proposed -> on a majority",
    "replied_us": "reply wait, us: batch proposed -> replies sent",
    "batch_operations": "operations per batch",
    "batch_bytes": "bytes per batch",
}
_OTHER_PICTURES = (".png", ".jpg", ".jpeg", ".gif", ".webp", ".avif", ".bmp", ".tif", ".tiff", ".pdf", ".eps", ".ps")


def profile(
    address: Annotated[
        str, typer.Argument(metavar="[HOST:PORT]", help="A replica's client address, or a comma-separated list.")
    ] = DEFAULT,
    start: Annotated[bool, typer.Option("--start", help="Profile a temporary cell under redis-benchmark.")] = False,
    seconds: Annotated[float, seconds_option("How long to measure.", 0.1, 3600)] = 5.0,
    clients: Annotated[int, typer.Option(min=1, max=10_000, help="With --start: connections.")] = 50,
    depth: Annotated[int, typer.Option(min=1, max=10_000, help="With --start: the pipeline depth.")] = 16,
    command: Annotated[str, typer.Option(help="With --start: the redis-benchmark test, such as set or get.")] = "set",
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
    out: Annotated[Path | None, typer.Option(help="Also plot the stages to this .png file (matplotlib).")] = None,
    flame: Annotated[
        Path | None,
        typer.Option(help="Write the master's flame graph: .html to explore, .json for speedscope, .svg."),
    ] = None,
    sample_seconds: Annotated[float, seconds_option("For .html and .json: how long to sample then.", 0.1, 3600)] = 20.0,
    sampler: Annotated[Sampler | None, typer.Option(help="For .html and .json; by default perf, if it works.")] = None,
    follower: Annotated[bool, typer.Option("--follower", help="For .html and .json: sample a follower.")] = False,
    against: Annotated[
        Path | None, typer.Option(metavar="FILE", help="Compare with an earlier profile, saved from --json.")
    ] = None,
) -> None:
    """Show where the replicas spend their time: by kind of work, by command, and by stage of their event loops.

    Only the compiled core has the counters. --flame slows the master down, and must run on its machine and in its
    container. `bench profile` has the settings and loads of a sweep.
    """
    _check_outputs(out, flame, follower)
    earlier = read_earlier(against) if against else None
    busy = busy_machine.remark(busy_machine.share()) if start else ""
    try:
        with _progress() as say:
            say("starting a cell" if start else "asking the cell")
            with loaded_cell(clients, depth, command) if start else nullcontext(address) as addresses:
                say(f"counting the stages for {seconds:g} s")
                if flame is not None and flame.suffix.lower() in viewer.SUFFIXES:
                    load = f"{command.upper()} {clients}x{depth}" if start else ""
                    result = _measure_and_sample(
                        addresses, seconds, flame, sample_seconds, sampler, load, say, follower)
                else:
                    result = measure(addresses, seconds, flame)
    except Delayed as error:
        raise CommandFailed(f"{error}; {busy}" if busy else str(error), error.more) from None
    if out is not None:
        plot(result, out)
    if busy:
        print(f"{busy}, so the stages seem longer than they are", file=sys.stderr)
    if as_json:
        print(json.dumps(result, indent=2))
    else:
        _show(result, earlier)
        for note in result.get("sampling", {}).get("notes", ()):
            print(escape(note))
        for file in filter(None, (out, flame)):
            print(escape(f"wrote {file}"))
        if flame is not None and flame.suffix.lower() not in viewer.SUFFIXES:
            print("that is a still picture; --flame FILE.html has zoom and search")


def _check_outputs(out: Path | None, flame: Path | None, follower: bool) -> None:
    """Refuse files that can't be written, before the time for measuring is spent."""
    if out is not None and out.suffix != ".png":
        raise typer.BadParameter("--out takes a .png file")
    if flame is not None and flame.suffix.lower() in _OTHER_PICTURES:
        raise typer.BadParameter(f"--flame writes SVG, HTML or JSON, not {flame.suffix}: give it an .html file")
    for file in filter(None, (out, flame)):
        if not file.parent.is_dir():
            raise CommandFailed(f"can't write {file}: there is no directory {file.parent}")
        if file.is_dir():
            raise CommandFailed(f"can't write {file}: it is a directory")
    if flame is not None:
        viewer.check_installed(flame)
        if flame.suffix.lower() not in viewer.SUFFIXES:
            find_py_spy()
    if follower and (flame is None or flame.suffix.lower() not in viewer.SUFFIXES):
        raise typer.BadParameter("--follower needs --flame with an .html or .json file")


@contextmanager
def _progress() -> Iterator[Callable[[str], None]]:
    line = live_line()
    try:
        yield lambda text: line.update(text, refresh=line.is_started)
    finally:
        line.stop()


def _measure_and_sample(
    addresses: str | list[Address], seconds: float, file: Path, sample_s: float, sampler: Sampler | None, load: str,
    say: Callable[[str], None], of_follower: bool = False,
) -> dict[str, Any]:
    # One after the other, since sampling lengthens the stages. `load` is that of a temporary cell.
    name, pid = follower_process(addresses) if of_follower else ("", master_process(addresses))
    if not load and not sampler and (why := perf.obstacle(pid)):
        feedback.warn(f"{why}, so in {seconds:g} s py-spy begins to stop the replica for each sample; Ctrl-C ends this")
    result = measure(addresses, seconds, None)
    found = sample(pid, sample_s, sampler, lambda: is_master(addresses, pid) != of_follower, say)
    replica = next(one for one in result["replicas"] if one["replica"] == name or not name)
    role = "a follower" if of_follower else "the master"
    title = f"{role.capitalize()} under {load}" if load else f"{replica['replica']}, {role} of cell {result['cell']}"
    viewer.write(file, found.root, title, [summary(replica), *work_summary(replica), *found.notes])
    sampling = {"sampler": found.sampler, "samples": found.root.samples, "notes": found.notes}
    return result | {"sampling": sampling | {"functions": viewer.functions(found.root)}}


def _show(result: dict[str, Any], earlier: dict[str, Profile] | None = None) -> None:
    console, replicas, roles = output(), result["replicas"], result.get("roles", {})
    measured = f"measured for {replicas[0]['seconds']:.1f} s"
    console.print(escape(f"cell {result['cell']}: master {result['master'] or 'none'}, {measured}"))
    for work in work_tables(by_role(result), earlier):
        console.print("", work)
    for replica in replicas:
        console.print(heading(replica, result["master"], roles.get(replica["replica"], "")))
        console.print(table(replica))
        if (batches := distributions(replica)).row_count:
            console.print("", batches)
        if replica["writer"]["groups"]:
            console.print(Lines(Text(groups(replica["writer"]))))
    if rows := result.get("sampling", {}).get("functions"):
        console.print("", functions_table(rows))
    if down := [name for name, role in roles.items() if role == "down"]:
        console.print("", Lines(labelled(NOTE, f"no answer from {', '.join(down)}")))
    if not any(replica["operations"] for replica in replicas):
        console.print("", Lines(labelled(NOTE, "the cell had no load; --start profiles a temporary cell under load")))


def heading(replica: dict[str, Any], master: str | None, role: str = "") -> str:
    role = escape(role) or ("master" if replica["replica"] == master else "follower")
    rounds, operations = (replica[name] / replica["seconds"] for name in ("rounds", "operations"))
    return (
        f"\n{escape(replica['replica'])} ({role}): busy {replica['busy_share']:.1%} of the time, "
        f"{rounds:,.0f} rounds/s, {operations:,.0f} op/s"
    )


def groups(writer: dict[str, int]) -> str:
    size, wait_us, write_us = (writer[name] / writer["groups"] for name in ("bytes", "wait_us", "write_us"))
    return (
        f"log writer: {writer['groups']:,} writes of {size:,.0f} bytes, each waits {wait_us:,.0f} us and is written "
        f"and synced in {write_us:,.0f} us"
    )


def table(replica: dict[str, Any]) -> Table:
    """Return a table of one replica's stages, each followed by its parts, and `idle` last."""
    shown = bare_table()
    shown.add_column("stage", no_wrap=True)
    for heading in ("share", "us/round", "ns/op"):
        shown.add_column(heading, justify="right", no_wrap=True)
    shown.add_column("what the loop does")
    for row in sorted(replica["stages"], key=lambda row: row["stage"] == "idle"):
        for name, found in ((row["stage"], row), *((f"  {part['part']}", part) for part in row["parts"])):
            figures = texts(found["us_per_round"], found["ns_per_operation"])
            shown.add_row(stage_label(name), f"{found['share']:.1%}", *figures, DOES.get(name.strip(), ""))
    return shown


def distributions(replica: dict[str, Any]) -> Table:
    """Return a table of one replica's groups and batches: how long they waited, and how large batches were."""
    shown = bare_table()
    shown.add_column("log writes and batches")
    for heading in ("number", "mean", "p50", "p99"):
        shown.add_column(heading, justify="right")
    for name, what in MEASURES.items():
        row = replica["distributions"][name]
        if row["count"]:
            shown.add_row(what, f"{row['count']:,}", *texts(row["mean"]), f"{row['p50']:,}", f"{row['p99']:,}")
    return shown


def functions_table(rows: Iterable[dict[str, Any]]) -> Table:
    """Return a table of the functions with the most samples."""
    shown = bare_table()
    for heading in ("function", "part", "own share"):
        shown.add_column(heading, justify="right" if heading == "own share" else "left")
    for row in rows:
        shown.add_row(Text(escape(row["function"])), row["part"], f"{row['share']:.1%}")
    return shown


def texts(*numbers: float | None) -> Iterable[str]:
    return ("-" if number is None else f"{number:,.1f}" for number in numbers)


def plot(result: dict[str, Any], file: Path) -> None:
    """Plot the shares of the stages, with one bar for each replica. Raises CommandFailed."""
    try:
        from matplotlib.figure import Figure
    except ImportError:
        raise CommandFailed("--out needs matplotlib (pip install 'fastpaxos-live[plots]')") from None
    figure = Figure(figsize=(13, 4), layout="constrained")
    axes = figure.subplots()
    names = [replica["replica"] for replica in result["replicas"]]
    left = [0.0] * len(names)
    for number, stage in enumerate(row["stage"] for row in result["replicas"][0]["stages"]):
        shares = [replica["stages"][number]["share"] for replica in result["replicas"]]
        axes.barh(names, shares, left=left, label=f"{stage_label(stage)}: {DOES[stage]}" if stage in DOES else stage)
        left = [begin + share for begin, share in zip(left, shares, strict=True)]
    axes.invert_yaxis()
    axes.set_xlabel("share of the time")
    axes.legend(loc="center left", bbox_to_anchor=(1, 0.5))
    try:
        figure.savefig(file)
    except OSError as error:
        raise CommandFailed(f"can't write {file}: {error.strerror}") from None
