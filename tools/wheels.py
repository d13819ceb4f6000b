"""`make wheels`: build the source distribution, and from it a manylinux wheel for each Python.

A wheel goes to dist/ only after it has been installed in a new environment, and has passed check_wheel.py there.
"""

import argparse
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Mapping, Sequence
from itertools import count
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parent.parent
OLDEST = (3, 14)
# Prints the version of an interpreter for which the extensions are written: CPython with a GIL.
PROBE = """import sys, sysconfig
if sys.implementation.name == "cpython" and not sysconfig.get_config_var("Py_GIL_DISABLED"):
    print(*sys.version_info[:2])"""
PIP = ("-m", "pip", "--quiet", "--disable-pip-version-check")

Version = tuple[int, ...]


def version_of(python: str) -> Version | None:
    """Return the version of an interpreter; None if it does not run, or no wheel can be built for it."""
    try:
        done = subprocess.run([python, "-c", PROBE], capture_output=True, text=True, stdin=subprocess.DEVNULL)
    except OSError:
        return None
    found = re.fullmatch(r"(\d+) (\d+)\n", done.stdout)
    version = tuple(map(int, found.groups())) if found else ()
    return version if version >= OLDEST else None


def choose(named: Sequence[str]) -> dict[Version, str]:
    """Return the first interpreter of each version: of those named, or else of those on PATH."""
    on_path = [
        str(path) for folder in os.get_exec_path() for path in sorted(Path(folder).glob("python3*"))
        if re.fullmatch(r"python3(\.\d+)?", path.name)
    ]  # fmt: skip
    chosen: dict[Version, str] = {}
    for python in named or on_path:
        if version := version_of(python):  # PATH may have old ones, and shims of pyenv that lead nowhere
            chosen.setdefault(version, python)
        elif named:
            sys.exit(f"wheels: {python} is no CPython 3.14 or newer with a GIL")
    if not chosen:
        sys.exit("wheels: PATH has no CPython 3.14 or newer; name one with PYTHONS=")
    return dict(sorted(chosen.items()))


def portable(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the environment without what would tie a wheel to this machine, such as FPL_NATIVE or -march in CFLAGS."""
    kept = {
        name: value for name, value in environment.items()
        if not name.startswith(("FPL_", "PYTHON")) and name not in ("CFLAGS", "CPPFLAGS", "LDFLAGS", "LD_RUN_PATH")
    }  # fmt: skip
    # A Python of conda or pyenv would put its directory into each library's search path, and auditwheel leaves that.
    kept["LDSHARED"] = f"{kept.get('CC', 'gcc')} -pthread -shared"
    kept["PATH"] = os.pathsep.join([str(Path(sys.executable).parent), kept.get("PATH", os.defpath)])  # for patchelf
    return kept


def run(*command: str | Path, **variables: str) -> None:
    """Run a command, with a line each minute, and end the program with its output if it fails."""
    environment = portable(os.environ) | variables
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as job:
        for minutes in count(1):
            try:
                output = job.communicate(timeout=60)[0]
                break
            except subprocess.TimeoutExpired:
                print(f"  still at work ({minutes} min)", file=sys.stderr, flush=True)
    if job.returncode:
        sys.exit(f"{output}wheels: this failed: {shlex.join(map(str, command))}")


def _unpacked(directory: str, names: list[str]) -> set[str]:
    """Return what is not copied: build products, and the directories of the root that MANIFEST.in leaves out."""
    if Path(directory) != ROOT:
        return {name for name in names if name == "__pycache__" or name.endswith((".so", ".egg-info"))}
    grafted = re.findall(r"^graft (\S+)", (ROOT / "MANIFEST.in").read_text(), re.M)
    return {name for name in names if not (ROOT / name).is_file() and name not in grafted}


def build_source(place: Path) -> Path:
    """Return the source distribution. It is made in a copy, since setuptools writes into the tree that it packs."""
    tree = place / "tree"
    shutil.copytree(ROOT, tree, symlinks=True, ignore=_unpacked)
    run(sys.executable, "-m", "build", "--sdist", "--outdir", place, tree, FPL_EXTENSIONS="none")
    (source,) = place.glob("*.tar.gz")
    return source


def build_wheel(base: str, source: Path, place: Path) -> Path:
    """Return a wheel for the interpreter `base`, which has served a cell."""
    python = place / "venv/bin/python"
    run(base, "-m", "venv", place / "venv")
    run(python, *PIP, "wheel", "--no-deps", "--wheel-dir", place / "plain", source)
    run(sys.executable, "-m", "auditwheel", "repair", "--wheel-dir", place / "repaired", *place.glob("plain/*.whl"))
    (wheel,) = place.glob("repaired/*.whl")
    run(python, *PIP, "install", "--only-binary", ":all:", wheel)  # no dependency may need a compiler, either
    run(python, ROOT / "tools/check_wheel.py")
    return wheel


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("python", nargs="*", help="default: one of each version on PATH")
    parser.add_argument("--out", type=Path, default=ROOT / "dist", help="default: dist")
    options = parser.parse_args()
    pythons = choose(options.python)
    options.out.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory() as directory:
        source = build_source(Path(directory))
        print(shutil.copy(source, options.out), flush=True)
        for number, python in enumerate(pythons.values(), 1):
            print(f"compiling for {python} ({number} of {len(pythons)}), which takes some minutes", flush=True)
            print(shutil.copy(build_wheel(python, source, Path(directory, str(number))), options.out), flush=True)


if __name__ == "__main__":
    main()
