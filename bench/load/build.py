"""The native parts of bench. A wheel has them compiled; a checkout compiles them into build/ when first needed."""

import fcntl
import hashlib
import importlib.util
import os
import re
import subprocess
import sys
import sysconfig
import tempfile
import threading
from functools import cache
from importlib.machinery import ExtensionFileLoader
from pathlib import Path
from types import ModuleType

from ..places import BUILD

SETUP = """
import sys
from Cython.Build import cythonize
from setuptools import Extension, setup
flags = ["-std=gnu11", "-O3", "-g0", "-Wno-unused-function"]
extension = Extension("{name}", [{source!r}], extra_compile_args=flags)
setup(
    name="{name}",
    ext_modules=cythonize([extension], build_dir="c", quiet=True),
    script_args=["--quiet", "build_ext", "--build-lib", "lib", "--build-temp", "temp"],
)
"""
PLACE = re.compile(r"^[^\s:]+:\d+:\d+: .+", re.M)  # an error, as Cython and gcc report it
SHOWN = 300
_LOADING = threading.Lock()  # a second thread would get a module whose import has not ended


class BuildError(Exception):
    """A module does not compile here; the text is one line."""


@cache
def module(name: str) -> ModuleType:
    """Return the module bench/load/NAME.pyx. Raises BuildError.

    In a checkout it is compiled if its text or the interpreter is new.
    """
    source = Path(__file__).with_name(f"{name}.pyx")
    if not source.exists():
        return importlib.import_module(f".{name}", __package__)
    tag = f"{sysconfig.get_config_var('EXT_SUFFIX')}".encode()
    digest = hashlib.sha256(source.read_bytes() + SETUP.encode() + tag).hexdigest()[:16]
    target = BUILD / "bench-extensions" / f"{name}-{digest}.so"
    target.parent.mkdir(parents=True, exist_ok=True)
    with target.with_suffix(".lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)  # one process compiles, others wait for it
        if not target.exists():
            _compile(name, source, target)
    loader = ExtensionFileLoader(name, str(target))
    spec = importlib.util.spec_from_file_location(name, target, loader=loader)
    assert spec is not None
    with _LOADING:
        found = importlib.util.module_from_spec(spec)
        loader.exec_module(found)
    return found


def library(name: str) -> Path:
    """Return the shared library of bench/preload/NAME.c. Raises BuildError."""
    source = Path(__file__).parents[1] / "preload" / f"{name}.c"
    if (shipped := source.with_suffix(sysconfig.get_config_var("EXT_SUFFIX"))).exists():
        return shipped
    target = BUILD / "bench-extensions" / f"{name}-{hashlib.sha256(source.read_bytes()).hexdigest()[:16]}.so"
    if not target.exists():
        target.parent.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=target.parent) as directory:
            made, compiler = Path(directory, target.name), os.environ.get("CC", "").split() or ["cc"]
            command = [*compiler, "-shared", "-fPIC", "-O2", "-o", str(made), str(source), "-ldl"]
            try:
                subprocess.run(command, capture_output=True, text=True, check=True)
            except (OSError, subprocess.CalledProcessError) as error:
                reasons = PLACE.findall(getattr(error, "stderr", "")) or [str(error)]
                raise BuildError(f"{source.name} does not compile: {reasons[0][:SHOWN]}") from None
            os.replace(made, target)
    return target


def preloading(name: str) -> dict[str, str]:
    """Return the variable that gives a child that library, ahead of those that it inherits. Raises BuildError."""
    return {"LD_PRELOAD": f"{_plain_path(library(name))} {os.environ.get('LD_PRELOAD', '')}".strip()}


@cache
def _plain_path(path: Path) -> str:
    # LD_PRELOAD has no way to quote its separators.
    return f"/proc/{os.getpid()}/fd/{os.open(path, os.O_RDONLY)}" if re.search(r"[\s:$]", str(path)) else str(path)


def _compile(name: str, source: Path, target: Path) -> None:
    """Compile in a temporary directory first, so that no process loads a half-written file."""
    with tempfile.TemporaryDirectory(dir=target.parent) as directory:
        script = Path(directory) / "setup.py"
        script.write_text(SETUP.format(name=name, source=str(source)))
        done = subprocess.run([sys.executable, script.name], cwd=directory, capture_output=True, text=True)
        made = list((Path(directory) / "lib").glob(f"{name}*.so"))
        if done.returncode != 0 or not made:
            said = done.stdout + done.stderr
            reasons = PLACE.findall(said) or said.strip().splitlines()[-1:] or ["no reason given"]
            raise BuildError(f"{source.name} does not compile: {reasons[0][:SHOWN]}")
        os.replace(made[0], target)
