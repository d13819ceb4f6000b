"""`fastpaxos-live profile`: where the replicas' loops spend their time."""

import io
import json
import os
import shutil
import socket
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Annotated, Any

import typer
from rich.table import Table
from rich.text import Text

from .. import _busy
from ..host.tolerance import NOTE
from ..server.admin.profile import difference
from ..server.edge.stages import DOES
from ..text import Address, escape, parse_address
from .choices import seconds_option
from .errors import CommandFailed
from .flame import draw, fold
from .query import Asker, fetch, members_of
from .status import DEFAULT, _role, report
from .style import Lines, bare_table, labelled
from .terminal import output

MEASURES = {  # histograms of the edge, with labels for people
    "durable_us": "sync wait, us: write submitted -> durable",
    "chosen_us": "commit wait, us: batch proposed -> on a majority",
    "replied_us": "reply wait, us: batch proposed -> replies sent",
    "batch_operations": "operations per batch",
    "batch_bytes": "bytes per batch",
}
_WRITER_DOES = {"write_us": "writes groups, with their syncs", "wait_us": "a group waits for it"}
WARM_UP_S = 0.5  # of load before the first reading
REQUESTS_MIN = 100  # with fewer requests there is no load yet
_LOAD_S = 5.0  # for those to come

ACCEPT_S = 2.0  # for the replica to accept a connection
POLL_S = 0.02
_OTHER_PICTURES = (".png", ".jpg", ".jpeg", ".gif", ".webp", ".avif", ".bmp", ".tif", ".tiff", ".pdf", ".eps", ".ps")


class _Delayed(CommandFailed):
    """A failure that a busy machine may have caused."""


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
    flame: Annotated[Path | None, typer.Option(help="Also write the master's flame graph (py-spy, .svg).")] = None,
) -> None:
    """Show where the replicas spend their time, by stage of their event loops.

    Only the compiled core has the counters. --flame slows the master down, and must run on its machine and in its
    container.
    """
    if out is not None and out.suffix != ".png":
        raise typer.BadParameter("--out takes a .png file")
    if flame is not None and flame.suffix.lower() in _OTHER_PICTURES:
        raise typer.BadParameter(f"--flame writes SVG, not {flame.suffix}: give it a .svg file")
    for file in filter(None, (out, flame)):
        if not file.parent.is_dir():
            raise CommandFailed(f"can't write {file}: there is no directory {file.parent}")
    if flame is not None:
        find_py_spy()
    busy = _busy.remark(_busy.share()) if start else ""
    if not start:
        result = measure(address, seconds, flame)
    else:
        try:
            with _loaded_cell(clients, depth, command) as addresses:
                result = measure(addresses, seconds, flame)
        except _Delayed as error:
            raise CommandFailed(f"{error}; {busy}" if busy else str(error), error.more) from None
    if out is not None:
        plot(result, out)
    if busy:
        print(f"{busy}, so the stages seem longer than they are", file=sys.stderr)
    if as_json:
        print(json.dumps(result, indent=2))
    else:
        _show(result)
        for file in filter(None, (out, flame)):
            print(escape(f"wrote {file}"))


def _show(result: dict[str, Any]) -> None:
    console, replicas, roles = output(), result["replicas"], result.get("roles", {})
    measured = f"measured for {replicas[0]['seconds']:.1f} s"
    console.print(escape(f"cell {result['cell']}: master {result['master'] or 'none'}, {measured}"))
    for replica in replicas:
        console.print(heading(replica, result["master"], roles.get(replica["replica"], "")))
        console.print(table(replica))
        if (batches := distributions(replica)).row_count:
            console.print("", batches)
        if replica["writer"]["groups"]:
            console.print(Lines(Text(groups(replica["writer"]))))
    if down := [name for name, role in roles.items() if role == "down"]:
        console.print("", Lines(labelled(NOTE, f"no answer from {', '.join(down)}")))
    if not any(replica["operations"] for replica in replicas):
        console.print("", Lines(labelled(NOTE, "the cell had no load; --start profiles a temporary cell under load")))


@contextmanager
def _loaded_cell(clients: int, depth: int, command: str, below: Path | None = None) -> Iterator[list[Address]]:
    from ..testing import HOST, Cell, wait_until  # needed only with --start

    if not shutil.which("redis-benchmark"):
        raise CommandFailed("--start needs redis-benchmark (apt-get install redis-tools)")
    with ExitStack() as stack:
        cell = Cell(stack.enter_context(tempfile.TemporaryDirectory(dir=below)), lease=_busy.LEASE, with_parent=True)
        logs = cell._log_output = io.StringIO()
        try:
            master = stack.enter_context(cell).wait_ready()
            before = wait_until(lambda: int(cell.info(master)["total_commands_processed"]), "INFO")
        except AssertionError as error:
            raise _Delayed(f"the temporary cell did not start: {error}", _last_lines(logs.getvalue())) from None
        # -l: until it is killed
        load = ["redis-benchmark", "-l", "-q", "-r", "100000", "-c", str(clients), "-P", str(depth)]
        process = subprocess.Popen(
            [*load, "-t", command, "-h", HOST, "-p", str(cell.ports[master])],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
        )
        stack.callback(process.wait)
        stack.callback(process.kill)

        def requests() -> int:
            time.sleep(WARM_UP_S)  # not more often: INFO counts as a request, too
            return int(cell.info(master)["total_commands_processed"])

        try:
            wait_until(lambda: requests() >= before + REQUESTS_MIN, "requests", _LOAD_S)
        except AssertionError:
            raise CommandFailed(f"redis-benchmark sends no requests; is {command} one of its tests?") from None
        yield [Address(HOST, port) for port in cell.ports.values()]


def _last_lines(logs: str) -> str:
    # Of each replica in the output of `Cell.show_logs`.
    return "\n".join(escape(part.strip().splitlines()[-1]) for part in logs.split("--- ") if part.strip())


def measure(addresses: str | list[Address], seconds: float, flame: Path | None) -> dict[str, Any]:
    """Compare two readings of all replicas that answer, the master first. Raises CommandFailed."""
    with closing(Asker()) as asker:
        info = asker.ask_any(addresses if isinstance(addresses, str) else ",".join(map(str, addresses)))
        members = members_of(info)
        cell = str(info["cell"])
        before = report(cell, members, asker.ask_all(members))
        rows = [row for row in before["replicas"] if row["role"] != "down"]
        if not rows:
            raise _Delayed(f"no replica answers at the cell's own addresses: {before['problems'][0]}")
        rows.sort(key=lambda row: row["role"] != "master")
        if flame is not None:
            if before["master"] is None or rows[0]["pid"] is None:
                raise _Delayed(f"--flame needs the master's process: {', '.join(before['problems'])}")
            check_process(rows[0]["pid"], parse_address(rows[0]["admin"]))
        first = [read(row["admin"]) for row in rows]
        if flame is None:
            time.sleep(seconds)
        else:
            record(rows[0]["pid"], seconds, flame, rows[0]["admin"])
        second = [read(row["admin"]) for row in rows]
        after = report(cell, members, asker.ask_all(members))
    if before["master"] != after["master"]:
        raise _Delayed(f"the master changed during the measurement: {before['master']}, then {after['master']}")
    for old, new in zip(first, second, strict=True):
        if new["rounds"] < old["rounds"] or new["time_ns"] <= old["time_ns"]:
            raise CommandFailed(f"{new['replica']} restarted during the measurement")
    replicas = [difference(*pair) for pair in zip(first, second, strict=True)]
    roles = {row["name"]: _role(row) for row in before["replicas"]}
    return {"cell": cell, "master": before["master"], "replicas": replicas, "roles": roles}


def read(admin: str) -> dict[str, Any]:
    """Fetch /profile from an admin address. Raises CommandFailed."""
    counters = fetch(parse_address(admin), "/profile")
    if "stages_ns" not in counters:
        raise CommandFailed(f"{counters['replica']} runs the python core, which has no profile counters")
    return counters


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
        f"log writer: {writer['groups']:,} groups of {size:,.0f} bytes, each waits {wait_us:,.0f} us and is written "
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
            shown.add_row(name, f"{found['share']:.1%}", *figures, DOES.get(name.strip(), ""))
    return shown


def distributions(replica: dict[str, Any]) -> Table:
    """Return a table of one replica's groups and batches: how long they waited, and how large batches were."""
    shown = bare_table()
    shown.add_column("groups and batches")
    for heading in ("number", "mean", "p50", "p99"):
        shown.add_column(heading, justify="right")
    for name, what in MEASURES.items():
        row = replica["distributions"][name]
        if row["count"]:
            shown.add_row(what, f"{row['count']:,}", *texts(row["mean"]), f"{row['p50']:,}", f"{row['p99']:,}")
    return shown


def texts(*numbers: float | None) -> Iterable[str]:
    return ("-" if number is None else f"{number:,.1f}" for number in numbers)


def plot(result: dict[str, Any], file: Path) -> None:
    """Plot the shares of the stages, with one bar for each replica. Raises CommandFailed."""
    try:
        from matplotlib.figure import Figure
    except ImportError:
        raise CommandFailed("--out needs matplotlib (pip install 'fastpaxos-live[bench]')") from None
    figure = Figure(figsize=(13, 4), layout="constrained")
    axes = figure.subplots()
    names = [replica["replica"] for replica in result["replicas"]]
    left = [0.0] * len(names)
    for number, stage in enumerate(row["stage"] for row in result["replicas"][0]["stages"]):
        shares = [replica["stages"][number]["share"] for replica in result["replicas"]]
        axes.barh(names, shares, left=left, label=f"{stage}: {DOES[stage]}" if stage in DOES else stage)
        left = [begin + share for begin, share in zip(left, shares, strict=True)]
    axes.invert_yaxis()
    axes.set_xlabel("share of the time")
    axes.legend(loc="center left", bbox_to_anchor=(1, 0.5))
    try:
        figure.savefig(file)
    except OSError as error:
        raise CommandFailed(f"can't write {file}: {error.strerror}") from None


def find_py_spy() -> str:
    """Return the path of py-spy. Raises CommandFailed.

    pip puts it next to this program, and that directory is in PATH only while the environment is activated.
    """
    found = shutil.which("py-spy", path=sysconfig.get_path("scripts")) or shutil.which("py-spy")
    if found is None:
        raise CommandFailed("--flame needs py-spy (pip install 'fastpaxos-live[bench]')")
    return found


def check_process(pid: int, admin: Address) -> None:
    """Raise CommandFailed unless the process with this id here is the one that answers at this address.

    A replica knows its id only in its own pid namespace. On another machine or outside of its container, that id
    belongs to an unrelated process, or to another replica. So the process must hold the other end of a new connection.
    """
    try:
        with socket.create_connection(admin, ACCEPT_S) as sock:
            deadline = time.monotonic() + ACCEPT_S
            while Path(f"/proc/{pid}").exists() and time.monotonic() < deadline:
                if _holds(pid, admin.port, sock.getsockname()[1]):
                    return
                time.sleep(POLL_S)
    except PermissionError:
        raise CommandFailed(
            f"--flame: process {pid} belongs to another user; run it as root, where the master runs") from None
    except OSError as error:
        raise CommandFailed(f"--flame: {error.filename or admin}: {error.strerror or error}") from None
    raise CommandFailed(
        f"--flame: process {pid} here is not the master at {admin}; run it on the master's machine, in its container")


def _holds(pid: int, port: int, other_port: int) -> bool:
    # Returns whether a process has a descriptor for a TCP connection between these ports: see proc_net(5).
    names = set()
    for descriptor in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):  # it was closed meanwhile
            names.add(os.readlink(descriptor))
    for table in Path(f"/proc/{pid}/net").glob("tcp*"):
        for _, local, remote, *rest in map(str.split, table.read_text().splitlines()[1:]):
            if (local[-4:], remote[-4:]) == (f"{port:04X}", f"{other_port:04X}") and f"socket:[{rest[6]}]" in names:
                return True
    return False


def record(pid: int, seconds: float, file: Path, admin: str = "") -> None:
    """Record a flame graph of this replica's loop, its C functions included. Raises CommandFailed.

    py-spy does not see the log writer, which is no thread of Python. With an admin address, its counters stand in.
    """
    first = read(admin) if admin else None
    root, waits = fold(_sample(pid, seconds))
    if not root.samples + waits:
        raise _Delayed("py-spy took no sample of the master's loop: give more --seconds")
    writer = {}
    if first is not None:
        found = difference(first, read(admin))
        writer = {what: found["writer"][key] / 1e6 / found["seconds"] for key, what in _WRITER_DOES.items()}
    try:
        file.write_text(draw(root, waits, writer), encoding="utf-8")
    except OSError as error:
        raise CommandFailed(f"can't write {file}: {error.strerror}") from None


def _sample(pid: int, seconds: float) -> str:
    with tempfile.NamedTemporaryFile() as raw:
        command = [find_py_spy(), "record", f"--output={raw.name}", "--format=raw", "--native", "--threads", "--idle"]
        done = subprocess.run(
            [*command, "--duration", str(max(1, round(seconds))), "--pid", str(pid)],
            capture_output=True, text=True, errors="replace",
        )  # fmt: skip
        if done.returncode:
            raise CommandFailed(f"py-spy failed: {done.stderr.strip()}")
        return Path(raw.name).read_text(encoding="utf-8", errors="replace")
