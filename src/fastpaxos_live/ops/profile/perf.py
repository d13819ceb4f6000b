"""Samples a replica with Linux's perf, which does not stop it and sees all threads, but no names of Python's.

Python can name its frames for perf, but perf then loses their callers, since it can't unwind through the trampolines.
So `flame.name_python` names these samples afterwards.
"""

import os
import re
import subprocess
import tempfile
from collections.abc import Iterator
from itertools import dropwhile, groupby, takewhile
from operator import itemgetter

from ..errors import CommandFailed
from .counters import Delayed
from .flame import INTERPRETER, OTHER_THREADS, PYTHON_CODE, Node

# Without the kernel's share, a profile would lack most of the work. With `:uk`, perf fails rather than leave it out.
RECORD = ("record", "--no-buildid", "--no-buildid-cache", "--no-bpf-event", "--event=cpu-clock:uk", "--freq=997")
SLACK_S = 60.0

_FRAME = re.compile(r"^\s*[0-9a-f]+ (\S+) \((?:.*/)?(.*)\)$", re.M)
_OURS = re.compile(r"_(core|edge|lua|compiled|dumps)\.")
# Cython's module and the number of a method; the C library's prefixes; the suffixes of GCC and of versions.
_DECORATION = re.compile(
    r"^__pyx_\w*?_\d+(?:_core|_edge|_lua|_compiled|_dumps|uvloop_4loop)_\d*|^__(?:GI_+)?(?:libc_)?|[.@].*")
_PYTHON = ("python", "libpython")  # the files of the interpreter
_EVALUATING = "_PyEval_EvalFrameDefault"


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
    # The kernel counts for the system call.
    frames = [(name, file) for name, file in frames if not file.startswith(("[kernel", "[unknown", "vmlinux"))]
    frames = [(name, file) for name, file in frames if ".ko" not in file]
    in_python = [*takewhile(lambda frame: frame[1].startswith(_PYTHON), reversed(frames))]
    if in_python and (len(in_python) == len(frames) or any(name.startswith(_EVALUATING) for name, _ in in_python)):
        yield from (PYTHON_CODE if is_loop else OTHER_THREADS, INTERPRETER)
        return
    starts = [at for at, (name, _) in enumerate(frames) if "_take_rounds" in name or "_writer_main" in name]
    if starts:
        yield "compiled loop" if is_loop else "log writer", "server"
        frames = frames[starts[-1] + 1 :]
    else:
        yield ("event loop", "Python") if is_loop else OTHER_THREADS
        own = list(dropwhile(lambda frame: not _OURS.match(frame[1]), frames))
        frames = own or [*takewhile(lambda frame: frame[1] == frames[-1][1], reversed(frames))][::-1]
    last = None
    for file, run in groupby(frames, itemgetter(1)):
        for frame in _named([name for name, _ in run], file):
            if frame != last:
                yield (last := frame)


def _named(names: list[str], file: str) -> Iterator[tuple[str, str]]:
    # Of frames of one file that follow each other. A stripped library, such as Lua's, names only the functions that it
    # exports, so the others count for those.
    names = [name for name in names if name != "[unknown]"] or [file]
    if file.startswith(_PYTHON):
        is_code = any(name.startswith(_EVALUATING) for name in names)
        yield INTERPRETER if is_code or names == [file] else (_DECORATION.sub("", names[0]), "Python")
        return
    kind = "server" if file.startswith("_edge") else "core" if _OURS.match(file) else "system"
    for name in names:
        plain = name if name == file else _DECORATION.sub("", name)
        yield re.sub(r"^([A-Z][A-Za-z]+)_\d*", r"\1.", plain) if "__pyx_" in name else plain, kind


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
