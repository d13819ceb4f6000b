"""Compile the specifications, then the extensions. pyproject.toml has everything else about the package.

Environment variables:

* FPL_EXTENSIONS=NAME,... builds only these of EXTENSIONS, or `none`: then nothing is generated, either.
* FPL_QUICK=1 compiles without optimisation, for editing (`make quick`). Benchmarks refuse such a build.
* FPL_UNITS=0 compiles the core of a checkout as one unit, as for a wheel. Otherwise tools/units.py divides it.
* FPL_CACHE=DIRECTORY keeps what has been compiled there, in place of build/cache. Checkouts may share one.
* FPL_SYMBOLS=1 adds debug information to the usual build, so that profilers show lines and inlined functions.
* FPL_NATIVE=1 compiles for the processor of this machine.
* FPL_DEBUG=1 compiles for a debugger, with the expensive assertions (macro FPL_DEBUG).
* FPL_ANNOTATE=1 writes Cython's HTML pages next to the C files.
* FPL_TRACE=1 lets sys.settrace see the lines of Cython code, including nogil code (slow; docs/measure/profile.md).
* FPL_SANITIZE=1 adds GCC's address and undefined behaviour sanitizers and the expensive assertions (`make asan`).
  With FPL_SANITIZE=thread it is the thread sanitizer (`make tsan`).
"""

import sys

if sys.platform != "linux":  # before the imports that other systems lack
    sys.exit("fastpaxos_live runs only on Linux: use a container or a virtual machine. Redis clients may run anywhere")

import fcntl
import hashlib
import os
import re
import runpy
import shutil
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from copy import deepcopy
from dataclasses import dataclass, field
from functools import cached_property, partial
from pathlib import Path
from typing import Any

import Cython
from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.errors import CompileError

# The slowest first: they are compiled in parallel, in this order. A replica needs all but `check` and `mutants`, which
# a checkout compiles when they are imported (check/building.py).
EXTENSIONS = {
    "core": "fastpaxos_live._core",
    "check": "fastpaxos_live.check._explore",
    "mutants": "fastpaxos_live.mutants._explore",
    "edge": "fastpaxos_live.server.edge._edge",
    "lua": "fastpaxos_live.scripts.lua._lua",
    "dumps": "fastpaxos_live.disk.tools.dumps._dumps",
    "pushes": "fastpaxos_live.host.pushes._compiled",
    "embed": "fastpaxos_live.embed._values",
    "relay": "fastpaxos_live.proxy._relay",
    "proxy": "fastpaxos_live.server.edge._proxy",
}

# Modules for work on the project itself: single steps of the reference, planted bugs, the code generator. Builds in
# place and those in separate directories (FPL_TRACE, FPL_SANITIZE) include them; wheels do not.
WORKSHOP = {
    "fastpaxos_live.generate", "fastpaxos_live.mutants", "fastpaxos_live.reference.api.probe",
    "fastpaxos_live.spec.sound",
}  # fmt: skip

# Wheels have bench/ as fastpaxos_live.bench, with its Cython modules compiled. It is not in `package-dir`: a second
# entry there would make an editable install hook into every import.
BENCH = Path("bench")
BENCH_TESTS = {"conftest.py", "test_hotpath.py"}

PROCESSORS = len(os.sched_getaffinity(0))
PROGRESS_S = 15  # between two lines about a step that still runs
QUICK_SYMBOL, UNITS_SYMBOL = "fastpaxos_quick_build", "fastpaxos_built_in_units"  # for bench/systems/builds.py

# C files, objects and libraries, each named by a hash of all that it is made from. The times of files play no part.
CACHE = Path(os.environ["FPL_CACHE"]).resolve() if os.environ.get("FPL_CACHE") else Path("build/cache")
CACHE_BYTES_MAX = 400 << 20  # a whole build has about 60 MiB

# Cython's tree lives until its process ends. Searching it for garbage, and freeing it, would take half of the time.
CYTHON = """
import gc, os, sys
gc.disable()
from Cython.Compiler.Main import setuptools_main
setuptools_main()
sys.stdout.flush()
os._exit(0)
"""


def is_set(name: str) -> bool:
    return os.environ.get(name, "0") not in ("", "0")


CYTHON_OPTIONS = ["-3", "-Isrc"]
CYTHON_OPTIONS += ["-Xlinetrace=True"] * is_set("FPL_TRACE") + ["--annotate"] * is_set("FPL_ANNOTATE")


def is_workshop(command: build_ext | build_py) -> bool:
    return is_set("FPL_TRACE") or is_set("FPL_SANITIZE") or command.editable_mode or getattr(command, "inplace", False)


class UnknownOutput(Exception):
    """Cython's output for a unit is not what tools/units.py expects, as it may be after a new version."""


@dataclass
class Part:
    """What becomes one object file: an extension, or a unit of the core."""

    name: str
    source: Path
    module: str  # as Cython is to call it
    text: list[str]  # all that Cython reads of the project
    flags: list[str] = field(default_factory=list)  # besides those of its extension
    unit: Any = None  # a Unit of tools/units.py


class BuildModules(build_py):
    """The build_py command, with the benchmarks and without the WORKSHOP modules in wheels."""

    def run(self) -> None:
        super().run()
        for source in [] if is_workshop(self) else sorted(BENCH.rglob("*")):
            if source.suffix in (".py", ".c", ".cjs") and source.name not in BENCH_TESTS:
                target = Path(self.build_lib, "fastpaxos_live", source)
                self.mkpath(str(target.parent))
                self.copy_file(str(source), str(target))

    def find_package_modules(self, package: str, package_dir: str) -> list[tuple[str, str, str]]:
        modules = super().find_package_modules(package, package_dir)
        # A Python file with the name of an extension compiles that on demand, which only a checkout can do.
        modules = [one for one in modules if f"{package}.{one[1]}" not in EXTENSIONS.values()]
        return [one for one in modules if self._ships(package, one[1])]

    def find_data_files(self, package: str, src_dir: str) -> list[str]:
        return [name for name in super().find_data_files(package, src_dir) if self._ships(package, Path(name).stem)]

    def _ships(self, package: str, stem: str) -> bool:
        return is_workshop(self) or not WORKSHOP & {package, f"{package}.{stem}"}


class BuildExtensions(build_ext):
    """The build_ext command: on all processors; for wheels, with the extensions of bench/ and without the WORKSHOP."""

    def finalize_options(self) -> None:
        super().finalize_options()
        self.parallel = self.parallel or PROCESSORS

    def run(self) -> None:
        if is_workshop(self):
            self.extensions = [one for one in self.extensions if not Path(one.sources[0]).is_relative_to(BENCH)]
        else:
            self.extensions = [one for one in self.extensions if not WORKSHOP & {one.name, one.name.rpartition(".")[0]}]
        # One unit is less work in all, and only there do tracebacks, Cython's pages and line tracing name the sources.
        is_editing = (self.inplace or self.editable_mode) and not any(map(is_set, ("FPL_TRACE", "FPL_ANNOTATE")))
        self.in_units = is_editing and os.environ.get("FPL_UNITS") != "0"
        self.has_failed = False
        CACHE.mkdir(parents=True, exist_ok=True)
        with alone(), ThreadPoolExecutor(self.parallel) as self.pool:
            try:
                super().run()
            finally:
                self.has_failed = True  # after Ctrl-C, too, no further step begins
        trim_cache()

    def build_extension(self, ext: Extension) -> None:
        if ext.name == EXTENSIONS["mutants"]:
            generate(mutants=True)  # takes seconds, for which the core need not wait
        try:
            self._build(deepcopy(ext), is_divided=self.in_units and ext.name == EXTENSIONS["core"])
        except UnknownOutput:
            sys.stderr.write(
                f"warning: tools/units.py does not know the output of Cython {Cython.__version__}, so the core is "
                "compiled as one unit. That takes minutes after each edit\n")
            self._build(ext, is_divided=False)

    def _build(self, ext: Extension, is_divided: bool) -> None:
        name, source = ext.name.removeprefix("fastpaxos_live."), Path(ext.sources[0])
        parts = parts_of_core(ext) if is_divided else [Part(name, source, ext.name, included(source))]
        ext.extra_link_args += [f"-Wl,--defsym={UNITS_SYMBOL}=0"] * is_divided
        if "-O3" in ext.extra_compile_args and "Free Software Foundation" in self._compiler_version:
            # The code that sets a module up runs once, and its few functions are by far the longest.
            parts[0].flags.append('-DCYTHON_SMALL_CODE=__attribute__((cold, optimize("O0")))')
            if is_divided:
                parts[0].flags.append("-O2")  # it calls into Python all the time, and takes by far the longest
                # In small units GCC inlines more, and then warns of results that a callee sets only on success.
                ext.extra_compile_args.append("-Wno-maybe-uninitialized")
            elif ext.name == EXTENSIONS["core"]:
                # At link time GCC first decides what to inline in the whole unit, and then compiles it in parallel.
                parts[0].flags.append("-flto")
                ext.extra_link_args += [*ext.extra_compile_args, *parts[0].flags, f"-flto={PROCESSORS}"]
        objects = [*self.pool.map(partial(self._compile, ext), parts)]
        if None in objects:  # another one has failed, and says why
            return

        def link(library: Path) -> None:
            with progress(f"linking {name}"):
                self.compiler.link_shared_object(
                    objects, str(library), libraries=self.get_libraries(ext), library_dirs=ext.library_dirs,
                    extra_postargs=ext.extra_link_args)

        inputs = [[Path(one).name for one in objects], self.compiler.linker_so, ext.libraries, ext.extra_link_args]
        place(self._cached(f"{name}.so", inputs, link), Path(self.get_ext_fullpath(ext.name)))

    def copy_extensions_to_source(self) -> None:
        """Put this build's libraries in place, also over newer ones."""
        for ext in self.extensions:
            file = self.get_ext_filename(ext.name)
            place(Path(self.build_lib, file), Path("src", file))

    @cached_property
    def _compiler_version(self) -> str:
        try:
            return subprocess.check_output([*self.compiler.compiler_so, "--version"], text=True)
        except (OSError, subprocess.CalledProcessError):  # compiling will say what is wrong
            return ""

    def _processor(self, flags: list[str]) -> list[str]:
        """Return what `native` stands for in these flags, if they have it: a cache may move to another machine."""
        command = [*self.compiler.compiler_so, *flags]
        if not any(flag.endswith("=native") for flag in command):
            return []
        return [subprocess.run([*command, "-E", "-dM", "-xc", os.devnull], capture_output=True, text=True).stdout]

    def _cached(self, name: str, inputs: list[object], make: Callable[[Path], object]) -> Path:
        """Return the file that `make` writes for these inputs. It gets its name in the CACHE when it is complete."""
        stem, _, suffix = name.rpartition(".")
        path = CACHE / f"{stem}-{hashlib.sha256(repr(inputs).encode()).hexdigest()[:32]}.{suffix}"
        if self.force or not path.exists() or not path.stat().st_size:  # a crash of the machine may leave it empty
            with tempfile.TemporaryDirectory(dir=CACHE) as directory:
                make(Path(directory, name))
                os.replace(Path(directory, name), path)
        os.utime(path)
        return path

    def _compile(self, ext: Extension, part: Part) -> str | None:
        """Return the object file of a part, or None if the build has failed elsewhere."""
        flags = [*ext.extra_compile_args, *part.flags]

        def compile_c(target: Path) -> None:
            with progress(f"compiling {part.name}"):
                made = self.compiler.compile([str(c_file)], str(target.parent), ext.define_macros, extra_postargs=flags)
            os.replace(made[0], target)

        if self.has_failed:
            return None
        try:
            inputs = [part.text, part.module, str(part.source), CYTHON_OPTIONS, Cython.__version__]
            c_file = self._cached(f"{part.name}.c", inputs, partial(translate, part))
            tools = [self.compiler.compiler_so, self._compiler_version, sys.version, sys.base_prefix, sys.abiflags]
            tools += self._processor(flags)
            return str(self._cached(f"{part.name}.o", [c_file.name, flags, ext.define_macros, tools], compile_c))
        except BaseException as error:
            self.has_failed |= not isinstance(error, UnknownOutput)
            raise


def included(source: Path) -> list[str]:
    """Return the text of a source, and that of all files that it includes or may cimport."""
    text = source.read_text(encoding="utf-8")
    files = [source.parent / name for name in re.findall(r"""^ *include +["'](.+?)["']""", text, re.M)]
    if re.search(r"^ *from +(\.|fastpaxos_live)\S* +cimport", text, re.M) or source.with_suffix(".pxd").exists():
        text += "".join(path.read_text(encoding="utf-8") for path in sorted(Path("src").rglob("*.pxd")))
    return [text, *(one for file in files if file.exists() for one in included(file))]


def interface(module: str) -> list[str]:
    """Return the text of a module's .pxd file, if it has one."""
    path = Path("src", *module.split(".")).with_suffix(".pxd")
    return [path.read_text(encoding="utf-8")] if path.exists() else []


def parts_of_core(ext: Extension) -> list[Part]:
    """Write the units of the core to build/units, and return them; the first one is the module."""
    units = runpy.run_path("tools/units.py")
    source, parts = Path(ext.sources[0]), []
    try:
        divided = units["divide"](source)
    except units["UnitError"] as error:
        raise CompileError(str(error)) from None
    for unit in divided:
        path = Path("build/units", f"{unit.name}.pyx")
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(unit.text, encoding="utf-8")
        if unit.name == units["MODULE"]:
            texts = [unit.text, *interface(ext.name)]
            parts.append(Part(f"_core.{unit.name}", path, ext.name, texts, [*units["C_FLAGS"]], unit))
        else:
            flags = [*units["C_FLAGS"], *units["PLAIN_C_FLAGS"]]
            parts.append(Part(f"_core.{unit.name}", path, f"{unit.name}._core", [unit.text], flags, unit))
    return parts


def translate(part: Part, target: Path) -> None:
    """Write the C code of a part."""
    if part.source.suffix == ".c":
        shutil.copy(part.source, target)
        return
    # Cython's pages are written beside this file, and its plugin for coverage reads it.
    made = Path("build/trace/cython" if is_set("FPL_TRACE") else "build/cython") / part.source.with_suffix(".c")
    made.parent.mkdir(parents=True, exist_ok=True)
    # Cython holds the GIL, so the threads of a parallel build each need a process.
    command = [sys.executable, "-c", CYTHON, *CYTHON_OPTIONS, f"--module-name={part.module}", "-o", made, part.source]
    with progress(f"translating {part.name} to C"):
        done = subprocess.run(command, stderr=subprocess.PIPE, text=True)
    sys.stderr.write(part.unit.located(done.stderr) if part.unit else done.stderr)
    if done.returncode:
        raise CompileError(f"{part.name} does not compile")
    if part.unit and not part.unit.knows(made.read_text(encoding="utf-8")):
        raise UnknownOutput
    if part.unit and (trouble := part.unit.trouble(made.read_text(encoding="utf-8"))):
        raise CompileError(trouble)
    if ([part.unit.text, *interface(part.module)] if part.unit else included(part.source)) != part.text:
        raise CompileError(f"a source of {part.name} was saved while Cython read it: build again")
    shutil.copy(made, target)


def place(built: Path, target: Path) -> None:
    """Copy a library, unless it is there already. Running processes keep their files."""
    target.parent.mkdir(parents=True, exist_ok=True)
    if not target.exists() or built.read_bytes() != target.read_bytes():
        os.replace(shutil.copy(built, target.with_name("incomplete.so")), target)


def trim_cache() -> None:
    """Delete the files that have been unused for the longest time."""
    total = 0
    with suppress(FileNotFoundError):  # another checkout does the same
        ours = [path for path in CACHE.iterdir() if re.fullmatch(r".+-[0-9a-f]{32}\.(c|o|so)", path.name)]
        for path in sorted(ours, key=lambda path: -path.stat().st_mtime):
            if (total := total + path.stat().st_size) > CACHE_BYTES_MAX:
                path.unlink()


@contextmanager
def alone() -> Iterator[None]:
    """Wait for another build in this tree, such as that of a test which needs a model checker."""
    with open("pyproject.toml", "rb") as file:
        try:
            fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            with progress("waiting for another build"):
                fcntl.flock(file, fcntl.LOCK_EX)
        except OSError:  # some network file systems lock only files that are open for writing
            pass
        yield


@contextmanager
def progress(step: str) -> Iterator[None]:
    """Print a line when a step begins, and further ones while it lasts."""
    begun, ended = time.monotonic(), threading.Event()

    def remind() -> None:
        while not ended.wait(PROGRESS_S):
            sys.stderr.write(f"  still {step} ({time.monotonic() - begun:.0f} s)\n")

    sys.stderr.write(f"{step}\n")
    threading.Thread(target=remind, daemon=True).start()
    try:
        yield
    finally:
        ended.set()


def extension(name: str) -> Extension:
    # Frames are read through pointers into byte buffers: no strict aliasing.
    flags = ["-std=gnu11", "-pipe", "-fno-strict-aliasing", "-Wall", "-fstack-protector-strong"]
    flags.append("-ffp-contract=off")  # all replicas must compute the same scores, with or without fused multiply-add
    # In `for i in range(CONSTANT)` Cython compares an unsigned variable with the constant, which is an int; the warning
    # finds nothing else here. -Wconversion is off for a similar reason: a bint made from a wider 0 or 1 triggers it.
    flags.append("-Wno-sign-compare")
    flags.append("-Wno-unused-function")  # extensions share files, and each uses only some functions
    flags.append("-Wno-misleading-indentation")  # it reads the lines of the C file again, for half a minute
    kinds = "thread" if os.environ.get("FPL_SANITIZE") == "thread" else "address,undefined"
    sanitizers = [f"-fsanitize={kinds}"] if is_set("FPL_SANITIZE") else []
    if sanitizers:
        flags += [*sanitizers, "-O1", "-g1", "-fno-omit-frame-pointer", "-DFPL_DEBUG"]
    elif is_set("FPL_DEBUG"):
        flags += ["-O0", "-g3", "-DFPL_DEBUG"]
    elif is_set("FPL_QUICK") or is_set("FPL_TRACE"):  # with a call in each line, optimising takes very long
        flags += ["-O0", "-g" if is_set("FPL_SYMBOLS") else "-g0"]
    else:
        flags += ["-O3", "-g" if is_set("FPL_SYMBOLS") else "-g0"]
        if name == EXTENSIONS["core"]:
            # With GCC's default budgets, new code anywhere in a unit or a caller costs the hot path its inlining.
            flags += ["--param=inline-unit-growth=90", "--param=large-function-insns=8000"]
    if is_set("FPL_NATIVE"):
        flags.append("-march=native")
    return Extension(
        name,
        [f"src/{name.replace('.', '/')}.pyx"],
        define_macros=[("CYTHON_TRACE_NOGIL", "1")] if is_set("FPL_TRACE") else [],
        extra_compile_args=flags,
        extra_link_args=sanitizers + [f"-Wl,--defsym={QUICK_SYMBOL}=0"] * is_set("FPL_QUICK"),
    )


def bench_extensions() -> list[Extension]:
    flags = ["-std=gnu11", "-O3", "-g0", "-Wno-unused-function"]  # as bench/load/build.py has them for a checkout
    # The libraries for LD_PRELOAD are no modules, but are built like them, so that a wheel needs no compiler.
    return [
        Extension(
            ".".join(["fastpaxos_live", *path.with_suffix("").parts]), [str(path)], extra_compile_args=[*flags],
            libraries=["dl"] * (path.suffix == ".c"))
        for path in sorted([*BENCH.rglob("*.pyx"), *BENCH.glob("preload/*.c")])
    ]


def wanted() -> list[str]:
    """Return the keys of the extensions to build."""
    names = os.environ.get("FPL_EXTENSIONS", "").replace(",", " ").split()
    names += ["pushes", "dumps", "embed", "relay", "proxy"] * ("core" in names)  # they go with that core
    if unknown := set(names) - {*EXTENSIONS, "none"}:
        sys.exit(f"FPL_EXTENSIONS: there is no extension {min(unknown)}; there are: {', '.join(EXTENSIONS)}")
    return [name for name in EXTENSIONS if not names or name in names]


if sys.byteorder != "little":
    sys.exit("fastpaxos_live: frames and files are little-endian, and so must this machine be")

sys.path.insert(0, "src")
from fastpaxos_live.smc.ir import SpecError  # noqa: E402

try:
    from fastpaxos_live.generate import generate

    if wanted():
        with alone():
            generate(mutants=False)
except (SpecError, ValueError) as error:
    sys.exit(str(error))

setup(
    cmdclass={"build_py": BuildModules, "build_ext": BuildExtensions},
    ext_modules=[extension(EXTENSIONS[name]) for name in wanted()] + (bench_extensions() if wanted() else []),
)
