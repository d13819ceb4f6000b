"""Compile the specifications, then the extensions. pyproject.toml has everything else about the package.

Environment variables:

* FPL_EXTENSIONS=NAME,... builds only these of EXTENSIONS, or `none`: then nothing is generated, either.
* FPL_QUICK=1 compiles without optimisation, for editing (`make quick`). Benchmarks refuse such a build.
* FPL_SYMBOLS=1 adds debug information to the usual build, so that profilers show lines and inlined functions.
* FPL_NATIVE=1 compiles for the processor of this machine.
* FPL_DEBUG=1 compiles for a debugger, with the expensive assertions (macro FPL_DEBUG).
* FPL_ANNOTATE=1 writes Cython's HTML pages next to the C files.
* FPL_TRACE=1 lets sys.settrace see the lines of Cython code, including nogil code (slow; docs/measure/profile.md).
* FPL_SANITIZE=1 adds GCC's address and undefined behaviour sanitizers and the expensive assertions (`make asan`).
  With FPL_SANITIZE=thread it is the thread sanitizer (`make tsan`).
"""

import filecmp
import os
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext
from setuptools.command.build_py import build_py
from setuptools.errors import CompileError

# The slowest first: they are compiled in parallel, in this order. A replica needs all but `check` and `mutants`.
EXTENSIONS = {
    "core": "fastpaxos_live._core",
    "check": "fastpaxos_live.check._explore",
    "mutants": "fastpaxos_live.mutants._explore",
    "edge": "fastpaxos_live.server.edge._edge",
    "lua": "fastpaxos_live.scripts.lua._lua",
    "dumps": "fastpaxos_live.disk.tools.dumps._dumps",
    "pushes": "fastpaxos_live.host.pushes._compiled",
}

# Modules for work on the project itself: single steps of the reference, planted bugs, the code generator. Builds in
# place and those in separate directories (FPL_TRACE, FPL_SANITIZE) include them; wheels do not.
WORKSHOP = {
    "fastpaxos_live._generate", "fastpaxos_live.mutants", "fastpaxos_live.reference.api.probe",
    "fastpaxos_live.spec.sound",
}  # fmt: skip

# Wheels have bench/ as fastpaxos_live.bench, with its Cython modules compiled. It is not in `package-dir`: a second
# entry there would make an editable install hook into every import.
BENCH = Path("bench")
BENCH_TESTS = {"conftest.py", "test_hotpath.py"}

PROCESSORS = len(os.sched_getaffinity(0))
PROGRESS_S = 15  # between two lines about a step that still runs
QUICK_SYMBOL = "fastpaxos_quick_build"  # bench/systems/builds.py looks for it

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


def is_workshop(command: build_ext | build_py) -> bool:
    return is_set("FPL_TRACE") or is_set("FPL_SANITIZE") or command.editable_mode or getattr(command, "inplace", False)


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
        if self.inplace and is_set("FPL_QUICK"):  # beside the optimised build, so that going back is only a copy
            self.build_lib, self.build_temp = "build/quick/lib", "build/quick/temp"

    def run(self) -> None:
        if is_workshop(self):
            self.extensions = [one for one in self.extensions if not Path(one.sources[0]).is_relative_to(BENCH)]
        else:
            self.extensions = [one for one in self.extensions if not WORKSHOP & {one.name, one.name.rpartition(".")[0]}]
        super().run()

    def build_extension(self, ext: Extension) -> None:
        name = ext.name.removeprefix("fastpaxos_live.")
        if ext.name == EXTENSIONS["mutants"]:
            generate(mutants=True)  # takes seconds, for which the core need not wait
        translated = self._translate(Path(ext.sources[0]), name)
        if "-O3" in ext.extra_compile_args and self._has_gcc():
            shorten_optimisation(ext)
        # Other flags make another library, which setuptools does not notice. They are written last, since a linker that
        # is interrupted leaves a part of its file.
        flags, text = Path(self.build_temp, f"{name}.flags"), " ".join(ext.extra_compile_args)
        ext.sources = [str(translated)]
        library = Path(self.get_ext_fullpath(ext.name))
        if self.force or not flags.exists() or flags.read_text() != text or is_older(library, [translated]):
            flags.unlink(missing_ok=True)
            library.unlink(missing_ok=True)
            with progress(f"compiling {name}"):
                super().build_extension(ext)
            flags.write_text(text)

    def copy_extensions_to_source(self) -> None:
        """Put this build's libraries in place, also over newer ones. Running processes keep their files."""
        for ext in self.extensions:
            file = self.get_ext_filename(ext.name)
            built, placed = Path(self.build_lib, file), Path("src", file)
            if not placed.exists() or not filecmp.cmp(built, placed):
                os.replace(shutil.copy2(built, placed.with_name("incomplete.so")), placed)

    def _has_gcc(self) -> bool:
        try:
            return b"Free Software Foundation" in subprocess.check_output([*self.compiler.compiler_so, "--version"])
        except (OSError, subprocess.CalledProcessError):  # compiling will say what is wrong
            return False

    def _translate(self, source: Path, name: str) -> Path:
        """Return the C file of a source; Cython runs if a file that it read the last time has changed."""
        if source.suffix == ".c":
            return source
        target = Path("build/trace/cython" if is_set("FPL_TRACE") else "build/cython") / source.with_suffix(".c")
        if self.force or is_stale(target):
            target.parent.mkdir(parents=True, exist_ok=True)
            # Cython holds the GIL, so the threads of a parallel build each need a process.
            command = [sys.executable, "-c", CYTHON, "-3", "--depfile", "-Isrc", "-o", str(target), str(source)]
            command += ["-Xlinetrace=True"] * is_set("FPL_TRACE") + ["--annotate"] * is_set("FPL_ANNOTATE")
            depfile(target).unlink(missing_ok=True)  # written last: an interrupted run leaves none
            begun = time.time()
            with progress(f"translating {name} to C"):
                if subprocess.run(command).returncode:
                    raise CompileError(f"{source} does not compile")
            os.utime(target, (begun, begun))  # a file that was saved meanwhile counts as changed
        return target


def shorten_optimisation(ext: Extension) -> None:
    """Add the flags with which GCC optimises an extension in less time."""
    # The code that sets a module up runs once, and its few functions are by far the longest.
    ext.extra_compile_args.append('-DCYTHON_SMALL_CODE=__attribute__((cold, optimize("O0")))')
    if ext.name == EXTENSIONS["core"]:
        # At link time GCC first decides what to inline in the whole unit, and then compiles its parts in parallel.
        ext.extra_compile_args.append("-flto")
        ext.extra_link_args += [*ext.extra_compile_args, f"-flto={PROCESSORS}"]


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


def is_older(target: Path, sources: list[Path]) -> bool:
    return not target.exists() or max(path.stat().st_mtime_ns for path in sources) > target.stat().st_mtime_ns


def depfile(target: Path) -> Path:
    return target.with_suffix(".c.dep")


def is_stale(target: Path) -> bool:
    try:
        lines = depfile(target).read_text().splitlines()[1:]  # a rule for make, with a file on each line
        read = [Path(line.strip(" \\").replace("\\ ", " ")) for line in lines]
        return not read or is_older(target, read)
    except OSError:
        return True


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
    elif is_set("FPL_QUICK"):
        flags += ["-O0", "-g" if is_set("FPL_SYMBOLS") else "-g0"]
    else:
        flags += ["-O3", "-g" if is_set("FPL_SYMBOLS") else "-g0"]
        if name == EXTENSIONS["core"]:
            # The core is one large unit: with GCC's default budget, new code anywhere costs the hot path its inlining.
            flags.append("--param=inline-unit-growth=90")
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
    names = ["core" if name == "probe" else name for name in names]  # which contains it
    names += ["pushes", "dumps"] * ("core" in names)  # a replica with that core needs them
    if unknown := set(names) - {*EXTENSIONS, "none"}:
        sys.exit(f"FPL_EXTENSIONS: there is no extension {min(unknown)}; there are: {', '.join(EXTENSIONS)}")
    return [name for name in EXTENSIONS if not names or name in names]


if sys.byteorder != "little":
    sys.exit("fastpaxos_live: frames and files are little-endian, and so must this machine be")

sys.path.insert(0, "src")
from fastpaxos_live.smc.ir import SpecError  # noqa: E402

try:
    from fastpaxos_live._generate import generate

    if wanted():
        generate(mutants=False)
except (SpecError, ValueError) as error:
    sys.exit(str(error))

setup(
    cmdclass={"build_py": BuildModules, "build_ext": BuildExtensions},
    ext_modules=[extension(EXTENSIONS[name]) for name in wanted()] + (bench_extensions() if wanted() else []),
)
