"""Samples the stacks of a replica's process with py-spy."""

import os
import shutil
import socket
import subprocess
import sysconfig
import tempfile
import time
from contextlib import suppress
from pathlib import Path

from ...server.admin.profile import difference
from ...text import Address
from ..errors import CommandFailed
from .counters import Delayed, read
from .flame import draw, fold

_WRITER_DOES = {"write_us": "writes groups, with their syncs", "wait_us": "a group waits for it"}

ACCEPT_S = 2.0  # for the replica to accept a connection
POLL_S = 0.02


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
        raise Delayed("py-spy took no sample of the master's loop: give more --seconds")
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
