"""Measures where the replicas' loops spend their time."""

import io
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Any

from ... import busy_machine
from ...client.login import Login
from ...server.admin.profile import difference
from ...text import Address, escape, parse_address
from ..errors import CommandFailed
from ..health.report import report
from ..health.summary import role_of
from ..remote.query import Asker, members_of
from .counters import Delayed, read
from .sampling import check_process, launch_traceable, record

WARM_UP_S = 0.5  # of load before the first reading
REQUESTS_MIN = 100  # with fewer requests there is no load yet
_LOAD_S = 5.0  # for those to come


@contextmanager
def loaded_cell(clients: int, depth: int, command: str, below: Path | None = None) -> Iterator[list[Address]]:
    from ...testing import HOST, Cell, wait_until  # needed only with --start

    if not shutil.which("redis-benchmark"):
        raise CommandFailed("--start needs redis-benchmark (apt-get install redis-tools)")
    with ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(dir=below))
        cell = Cell(directory, lease=busy_machine.LEASE, with_parent=True)
        cell.launch = launch_traceable  # type: ignore[method-assign]
        logs = cell.log_output = io.StringIO()
        try:
            master = stack.enter_context(cell).wait_ready()
            before = wait_until(lambda: int(cell.info(master)["total_commands_processed"]), "INFO")
        except AssertionError as error:
            raise Delayed(f"the temporary cell did not start: {error}", _last_lines(logs.getvalue())) from None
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


def _ask(asker: Asker, addresses: str | list[Address]) -> dict[str, Any]:
    return asker.ask_any(addresses if isinstance(addresses, str) else ",".join(map(str, addresses)))


def _report(addresses: str | list[Address]) -> dict[str, Any]:
    with closing(Asker()) as asker:
        members = members_of(info := _ask(asker, addresses))
        return report(str(info["cell"]), members, asker.ask_all(members))


def master_process(addresses: str | list[Address]) -> int:
    """Return the id of the master's process, which must run here. Raises CommandFailed."""
    found = _report(addresses)
    master = next((row for row in found["replicas"] if row["name"] == found["master"]), None)
    if master is None or master["pid"] is None:
        raise Delayed(f"--flame needs the master's process: {', '.join(found['problems'])}")
    check_process(master["pid"], parse_address(master["admin"]))
    return int(master["pid"])


def follower_process(addresses: str | list[Address]) -> tuple[str, int]:
    """Return the name and the id of the process of a follower that runs here. Raises CommandFailed."""
    found = _report(addresses)
    for row in found["replicas"]:
        if row["name"] != found["master"] and row["pid"] is not None and not row["witness"]:
            with suppress(CommandFailed):
                check_process(row["pid"], parse_address(row["admin"]))
                return row["name"], int(row["pid"])
    raise CommandFailed("no follower runs on this machine, in this container, and as a user whom this one may sample")


def is_master(addresses: str | list[Address], pid: int) -> bool:
    """Return whether that process is the master, or has no successor: one that is being sampled may answer late."""
    rows = _report(addresses)["replicas"]
    return all(row["pid"] == pid for row in rows if row["role"] == "master")


def summary(master: dict[str, Any]) -> str:
    """Return a sentence with the main figures of a replica of `measure`."""
    seconds = master["seconds"]
    return (
        f"Before sampling: {master['operations'] / seconds:,.0f} operations/s. The loop was busy for "
        f"{master['busy_share']:.0%} of the time, and the log writer's thread wrote and synced for "
        f"{master['writer']['write_us'] / 1e6 / seconds:.0%}."
    )


def work_summary(replica: dict[str, Any]) -> list[str]:
    """Return a sentence with the kinds of work of a replica of `measure`, which a graph shows only deep down."""
    kinds = sorted((row for row in replica.get("kinds", ()) if row["share"]), key=lambda row: -row["share"])
    busy = sum(row["share"] for row in kinds)
    shares = ", ".join(f"{row['kind']} {row['share'] / busy:.1%}" for row in kinds)
    return [f"The loop's work by its own counters: {shares}."] if kinds else []


def measure(
    addresses: str | list[Address], seconds: float, flame: Path | None, login: Login | None = None
) -> dict[str, Any]:
    """Compare two readings of all replicas that answer, the master first. Raises CommandFailed."""
    with closing(Asker(login=login)) as asker:
        members = members_of(info := _ask(asker, addresses))
        cell = str(info["cell"])
        before = report(cell, members, asker.ask_all(members))
        rows = [row for row in before["replicas"] if row["role"] != "down"]
        if not rows:
            raise Delayed(f"no replica answers at the cell's own addresses: {before['problems'][0]}")
        rows.sort(key=lambda row: (row["role"] != "master", row["witness"]))  # the second stands for the followers
        pid = master_process(addresses) if flame else 0
        first = [read(row["admin"], login) for row in rows]
        if flame is None:
            time.sleep(seconds)
        else:
            record(pid, seconds, flame, rows[0]["admin"])
        second = [read(row["admin"], login) for row in rows]
        after = report(cell, members, asker.ask_all(members))
    more = {}
    if before["master"] != after["master"]:
        change = f"the master changed during the measurement: {before['master']}, then {after['master']}"
        if flame is None:
            raise Delayed(change)
        more["sampling"] = {"notes": [change]}  # on a busy machine, py-spy itself makes a master hand over
    for old, new in zip(first, second, strict=True):
        if new["rounds"] < old["rounds"] or new["time_ns"] <= old["time_ns"]:
            raise CommandFailed(f"{new['replica']} restarted during the measurement")
    replicas = [difference(*pair) for pair in zip(first, second, strict=True)]
    roles = {row["name"]: role_of(row) for row in before["replicas"]}
    return {"cell": cell, "master": before["master"], "replicas": replicas, "roles": roles, **more}
