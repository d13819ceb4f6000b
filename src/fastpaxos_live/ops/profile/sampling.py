"""Samples the stacks of a replica's process: with py-spy, and with perf where that is allowed."""

import ctypes
import os
import shutil
import signal
import socket
import subprocess
import sysconfig
import tempfile
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import dataclass, field
from enum import StrEnum
from pathlib import Path
from typing import Any

from ...server.admin.profile import difference
from ...text import Address
from ..errors import CommandFailed
from . import perf
from .counters import Delayed, read
from .flame import Node, draw, fold, name_python
from .viewer import nameless_share

_WRITER_DOES = {"write_us": "writes and syncs the log", "wait_us": "a write waits for it"}

ACCEPT_S = 2.0  # for the replica to accept a connection
POLL_S = 0.02
PART_S = 4  # of one run of a sampler, which reports only at its end
LATE_S = 15.0  # that py-spy may take longer, on a busy machine
NATIVE = ("--native", "--idle")
# Beside perf, py-spy only reads the memory of the process. Its rate is no multiple of a timer's.
BESIDE_PERF = ("--nonblocking", "--gil", "--rate=499")
PR_SET_PTRACER = 0x59616D61


class Sampler(StrEnum):
    """The programs that can sample, as an option."""

    perf = "perf"
    py_spy = "py-spy"


@dataclass
class Sampled:
    """The tree of a master's work, and sentences on how it was sampled."""

    sampler: Sampler
    root: Node = field(default_factory=Node)
    notes: list[str] = field(default_factory=list)


def find_py_spy() -> str:
    """Return the path of py-spy. Raises CommandFailed.

    pip puts it next to this program, and that directory is in PATH only while the environment is activated.
    """
    found = shutil.which("py-spy", path=sysconfig.get_path("scripts")) or shutil.which("py-spy")
    if found is None:
        raise CommandFailed("a flame graph needs py-spy (pip install 'fastpaxos-live[plots]')")
    return found


def launch_traceable(command: list[str], **options: Any) -> subprocess.Popen[bytes]:
    """Start a process that this one's other children may sample. Under Yama, as on Ubuntu, only root could."""
    prctl, parent = ctypes.CDLL(None).prctl, ctypes.c_ulong(os.getpid())
    return subprocess.Popen(command, preexec_fn=lambda: prctl(PR_SET_PTRACER, parent, 0, 0, 0), **options)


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
        advice = "" if error.filename else "; run it on the master's machine, in its container"
        raise CommandFailed(f"--flame: {error.filename or admin}: {error.strerror or error}{advice}") from None
    raise CommandFailed(
        f"--flame: process {pid} here is not the master at {admin}; run it on the master's machine, in its container")


def _holds(pid: int, port: int, other_port: int) -> bool:
    """Return whether a process has a descriptor for a TCP connection between these ports: see proc_net(5)."""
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
    """Record a still flame graph of this replica's loop as SVG, its C functions included. Raises CommandFailed.

    py-spy does not see the log writer, which is no thread of Python. With an admin address, its counters stand in.
    """
    first = read(admin) if admin else None
    root, waits = fold(_run_py_spy(pid, seconds, NATIVE))
    if not root.samples + waits:
        raise Delayed("py-spy took no sample of the master's loop: give more --seconds")
    writer = {}
    if first is not None:
        found = difference(first, read(admin))
        writer = {what: found["writer"][key] / 1e6 / found["seconds"] for key, what in _WRITER_DOES.items()}
    try:
        file.write_text(draw(root, waits, writer), encoding="utf-8")
    except OSError as error:
        raise CommandFailed(f"can't write {file}: {error.strerror}") from None


def sample(
    pid: int, seconds: float, sampler: Sampler | None, is_master: Callable[[], bool], say: Callable[[str], None]
) -> Sampled:
    """Sample a process for about that time, while it is the master; by default with perf, if that works.

    `say` gets the progress. Raises CommandFailed.
    """
    no_perf = "" if sampler else perf.obstacle(pid)
    found = Sampled(sampler or (Sampler.py_spy if no_perf else Sampler.perf))
    root, waits, deadline = found.root, 0, time.monotonic() + seconds
    python, no_python = "", ""
    while (left_s := deadline - time.monotonic()) > 0:
        say(f"{found.sampler}: {root.samples:,} samples, {left_s:.0f} s left")
        if found.sampler is Sampler.perf:
            with ThreadPoolExecutor(1) as pool:
                beside = pool.submit(_run_py_spy, pid, min(PART_S, left_s), BESIDE_PERF, 1.0)
                perf.sample(pid, min(PART_S, left_s), root)
            try:
                python += beside.result()
            except CommandFailed as error:
                no_python = str(error).partition("\n")[0]
        else:
            waits += fold(_run_py_spy(pid, min(PART_S, left_s), NATIVE), root)[1]
        if not is_master():
            found.notes.append("Sampling ended when the master changed, so the last samples may be of another role.")
            break
    name_python(root, python)
    if nameless := round(100 * nameless_share(root)):
        why = f", since Python's come from py-spy: {no_python}" * bool(no_python)
        found.notes.append(f"{nameless}% of the samples lack the name of a function{why}.")
    what = "all threads at work" if found.sampler is Sampler.perf else f"the loop at work, and {waits:,} of it waiting"
    found.notes.insert(0, f"{found.sampler} took {root.samples:,} samples of {what}.")
    if no_perf:
        found.notes.append(f"perf would take ten times as many, without stopping the master, but {no_perf}.")
    return found


def _run_py_spy(pid: int, seconds: float, options: Sequence[str], late_s: float = LATE_S) -> str:
    seconds = max(1, round(seconds))
    with tempfile.NamedTemporaryFile() as raw:
        command = [find_py_spy(), "record", f"--output={raw.name}", "--format=raw", "--threads", *options]
        with subprocess.Popen(
            [*command, "--duration", str(seconds), "--pid", str(pid)],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.PIPE, text=True, errors="replace",
        ) as spy:  # fmt: skip
            try:
                try:
                    said = spy.communicate(timeout=seconds + late_s)[1]
                except subprocess.TimeoutExpired:
                    spy.send_signal(signal.SIGINT)  # it counts samples, not seconds; this makes it write what it has
                    said = spy.communicate(timeout=LATE_S)[1]
            except subprocess.TimeoutExpired:
                raise Delayed("py-spy does not end") from None
            finally:
                spy.kill()
                spy.wait()  # or it might write the file again, after its removal
        if spy.returncode:
            raise CommandFailed(f"py-spy failed: {said.strip() or f'exit code {spy.returncode}'}")
        return Path(raw.name).read_text(encoding="utf-8", errors="replace")
