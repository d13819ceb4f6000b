"""What the core does for an operation: instructions, bytes hashed and bytes copied, from a run of load/driven.py."""

import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from ..load.errors import LoadError
from ..load.generator import Load, own_keys
from ..systems import builds

DRIVER = Path(__file__).parents[1] / "load/driven.py"
REQUESTS = DRIVER.with_name("callgrind.c")
ROLES = ("master", "follower")
CALLGRIND = (
    "valgrind", "--quiet", "--tool=callgrind", "--instr-atstart=no", "--collect-atstart=no", "--compress-strings=no",
    "--compress-pos=no",
)  # fmt: skip
# Callgrind counts `rep movsb` and `rep stosb` once for each byte. With these thresholds glibc uses vector loops.
TUNABLES = ":".join(f"glibc.cpu.x86_rep_{name}_threshold={1 << 44:#x}" for name in ("movsb", "stosb"))
CORE = re.compile(r"/fastpaxos_live/_core\.[^/]*$")
LIBC = re.compile(r"/(libc[.-]|ld-musl)[^/]*$")
SHOWN = 300

Counts = dict[str, float]


@dataclass(frozen=True)
class OnMembers(Load):
    """HSET or ZADD of the members of one collection, which are its `keys`. Only the cores take this load."""

    command: str = "HSET"


class Unavailable(Exception):
    """Something can't be counted on this machine; the text says why, in one line."""


def client_requests(directory: Path) -> Path:
    """Compile the library through which the driver talks to callgrind. Raises Unavailable."""
    for tool in ("valgrind", "gcc"):
        if shutil.which(tool) is None:
            raise Unavailable(f"{tool} is not installed (Debian: apt install {tool})")
    library = directory / "callgrind.so"
    if subprocess.run(["gcc", "-shared", "-fPIC", "-o", library, REQUESTS], capture_output=True).returncode:
        raise Unavailable("gcc can't compile a file with valgrind/callgrind.h (Fedora: dnf install valgrind-devel)")
    return library


def measure(
    source: Path, load: Load, library: Path | None, directory: Path, is_single: bool = False
) -> dict[str, Counts]:
    """Return the counts an operation, by role, of the package below `source`. Raises LoadError.

    Instructions are counted only with the `library` of `client_requests`. With `is_single` the cell is in no cluster,
    whatever the load's keys are.
    """
    asked = {
        "clients": load.shape.clients, "depth": load.shape.depth, "read_share": load.read_share,
        "value_bytes": load.value_bytes, "keys": load.keys,
        "command": load.command if isinstance(load, OnMembers) else "", "cells": 1 if is_single else load.cells,
    }  # fmt: skip
    # Under callgrind, finding them would take minutes.
    numbers = own_keys(load.keys, load.cells) if load.cells > 1 and not asked["command"] else ()
    command = [sys.executable, "-P", str(DRIVER), json.dumps(asked)]
    if library:
        command = [*CALLGRIND, "--callgrind-out-file=profile", *command, str(library)]
    env = {**os.environ, **builds.variables(source), "PYTHONHASHSEED": "0", "GLIBC_TUNABLES": TUNABLES}
    with tempfile.TemporaryDirectory(dir=directory) as place:
        done = subprocess.run(
            command, cwd=place, env=env, input=" ".join(map(str, numbers)), capture_output=True, text=True)
        if done.returncode:
            said = done.stderr.strip().splitlines()[-1:] or [f"exit code {done.returncode}"]
            raise LoadError(f"the cores of {source} failed: {said[0][:SHOWN]}")
        found = json.loads(done.stdout)
        if not Path(found["core"]).is_relative_to(source):
            raise LoadError(f"{found['core']} was loaded, not the code in {source}")
        for number, role in enumerate(ROLES if library else (), 1):  # the dumps have numbers
            with Path(place, f"profile.{number}").open(errors="replace") as profile:
                found[role]["instructions"] = instructions(profile)
    return {role: {name: total / found["operations"] for name, total in found[role].items()} for role in ROLES}


def instructions(profile: Iterable[str]) -> int:
    """Return the instructions in a profile of callgrind that the core executed, or the C library for it.

    What Python does to call the core and to make its results is left out: a server calls the core from C.
    """
    total, in_core, to_libc, is_call = 0, False, False, False
    for line in profile:
        key, _, rest = line.rstrip("\n").partition("=")
        if key == "ob":
            in_core = bool(CORE.search(rest))
        elif key == "cob":  # holds for the next call only
            to_libc = bool(LIBC.search(rest))
        elif key == "calls":  # the next line has the cost of these calls, with all that they call
            is_call = True
        elif line[:1].isdigit():
            if in_core and (to_libc or not is_call):
                total += sum(map(int, line.split()[1:2]))
            to_libc = is_call = False
    return total
