"""Samples a replica with Linux's perf, which does not stop it and sees all threads, but no names of Python's."""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from itertools import dropwhile

from ..errors import CommandFailed
from .counters import Delayed
from .flame import Node

# Without the kernel's share, a profile would lack most of the work. With `:uk`, perf fails rather than leave it out.
RECORD = ("record", "--no-buildid", "--no-buildid-cache", "--no-bpf-event", "--event=cpu-clock:uk", "--freq=997")
SLACK_S = 60.0

_FRAME = re.compile(r"^\s*[0-9a-f]+ (\S+) \((?:.*/)?(.*)\)$", re.M)
_OURS = re.compile(r"_(core|edge|lua|compiled|dumps)\.")
# Cython's module and the number of a method; the C library's prefixes; the suffixes of GCC and of versions.
_DECORATION = re.compile(r"^__pyx_\w*?_\d+_(?:core|edge|lua|compiled|dumps)_\d*|^__(?:GI_+)?(?:libc_)?|[.@].*")


def obstacle(pid: int) -> str:
    """Return why perf can't sample that process, or ""."""
    try:
        _record(pid, 0)
    except CommandFailed as error:
        return str(error)
    return ""


def sample(pid: int, seconds: float, root: Node) -> None:
    """Add the samples of that time to a tree. Raises CommandFailed."""
    fold(_record(pid, seconds), pid, root)


def fold(script: str, pid: int, root: Node) -> None:
    """Add the output of `perf script --fields=tid,ip,sym,dso` to a tree."""
    for block in script.split("\n\n"):
        thread, _, lines = block.strip().partition("\n")
        if thread.strip().isdecimal():
            root.add(_work(_FRAME.findall(lines)[::-1], int(thread) == pid), 1)


def _work(frames: list[tuple[str, str]], is_loop: bool) -> Iterator[tuple[str, str]]:
    # The kernel counts for the system call, and frames of the interpreter that follow each other count as one.
    frames = [(name, file) for name, file in frames if not file.startswith(("[kernel", "[unknown", "vmlinux"))]
    frames = [(name, file) for name, file in frames if ".ko" not in file]
    starts = [at for at, (name, _) in enumerate(frames) if "_take_rounds" in name or "_writer_main" in name]
    if starts:
        yield "compiled loop" if is_loop else "log writer", "server"
        frames = frames[starts[-1] + 1 :]
    else:
        yield "event loop" if is_loop else "other threads", "Python"
        frames = list(dropwhile(lambda frame: not _OURS.match(frame[1]), frames)) or frames[-1:]
    last = None
    for name, file in frames:
        if file.startswith(("python", "libpython")):
            frame = "interpreter", "Python"
        else:
            plain = re.sub(r"^([A-Z][A-Za-z]+)_\d*", r"\1.", _DECORATION.sub("", name)) if "__pyx_" in name else ""
            kind = "server" if file.startswith("_edge") else "core" if _OURS.match(file) else "system"
            frame = plain or (file if name == "[unknown]" else _DECORATION.sub("", name)), kind
        if frame != last:
            yield (last := frame)


def _record(pid: int, seconds: float) -> str:
    with tempfile.TemporaryDirectory() as directory:  # only its owner can read it: the file has copies of the stack
        file = f"{directory}/perf.data"
        _run(seconds, *RECORD, "--call-graph=dwarf,16384", f"--pid={pid}", f"--output={file}", "sleep", f"{seconds:f}")
        return _run(0, "script", f"--input={file}", "--no-inline", "--fields=tid,ip,sym,dso") if seconds else ""


def _run(seconds: float, *words: str) -> str:
    try:
        done = subprocess.run(
            ["perf", *words], stdin=subprocess.DEVNULL, capture_output=True, text=True, errors="replace",
            timeout=seconds + SLACK_S, env=os.environ | {"DEBUGINFOD_URLS": ""},
        )  # fmt: skip
    except OSError:
        raise CommandFailed("perf is not installed (Debian: apt install linux-perf)") from None
    except subprocess.TimeoutExpired:
        raise Delayed(f"perf {words[0]} does not end") from None
    if done.returncode and "perf_event_paranoid" in done.stderr:
        raise CommandFailed("perf needs root, or the master's user and sysctl kernel.perf_event_paranoid=1")
    if done.returncode:
        raise CommandFailed(f"perf failed: {' '.join(done.stderr.split())[:200]}")
    return done.stdout
