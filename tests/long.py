"""Run the parts of `make test-long`, also after one has failed, and print a table of their results and times."""

import argparse
import os
import shlex
import shutil
import subprocess
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from tempfile import TemporaryDirectory
from time import monotonic
from xml.etree import ElementTree

from rich.console import Console
from rich.table import Table
from tests.kit import ROOT
from tests.kit.sampling import MORE

MINUTES_MAX = 90  # for all parts, on two cores
SELECTED = "long or sample"  # any case of a sampled test may be one that `make test` left out
WORKERS = len(os.sched_getaffinity(0))


@dataclass(frozen=True, slots=True)
class Part:
    """A command, and a program without which it is skipped."""

    command: Sequence[str]
    needs: str = ""


def _tests(*directories: str, by_file: bool = False) -> Part:
    return Part([
        sys.executable, "-m", "pytest", "--durations=10", "-m", SELECTED, f"--numprocesses={WORKERS}",
        f"--dist={'loadfile' if by_file else 'worksteal'}", *(f"tests/{name}" for name in directories),
    ])  # fmt: skip


PARTS = {
    "core": _tests("core", "disk", "host", "server", "cli", "client", "fuzz", "lint"),
    "spec": _tests("spec"),
    "check": Part([sys.executable, "-m", "fastpaxos_live", "check", f"--jobs={WORKERS}"]),
    "sim": _tests("sim"),
    "mutants": _tests("mutants"),
    "cell": _tests("access", "tls", "pushes", "cell"),
    "releases": _tests("compat", by_file=True),
    "deploy": _tests("bench", "deploy", by_file=True),
    "compat": Part(["make", "compat"], needs="redis-server"),
    "asan": Part(["make", "asan"]),
    "fuzz": Part(["make", "fuzz", f"ARGS=--seconds {15 * MORE}"]),
    "memory": Part(["make", "memory", f"ARGS=--connections {100 * MORE}"]),
    "masterships": Part(["make", "masterships"]),
    "pauses": Part(["make", "pauses", f"MINUTES={os.environ.get('MINUTES', MORE)}"]),
}


@dataclass(slots=True)
class Result:
    """What became of a part. `skipped` counts its skipped tests by their reason."""

    outcome: str = "not run"
    seconds: float = 0.0
    failed: list[str] = field(default_factory=list)
    skipped: Counter[str] = field(default_factory=Counter)


def _cases(report: Path) -> list[ElementTree.Element]:
    try:
        return [*ElementTree.parse(report).iter("testcase")]
    except (OSError, ElementTree.ParseError):  # the part has no pytest, or that could not finish, as on a full disk
        return []


def run(part: Part) -> Result:
    """Run a part to its end, or until Ctrl-C."""
    if part.needs and not shutil.which(part.needs):
        return Result("skipped", skipped=Counter([f"{part.needs} is not installed"]))
    begun = monotonic()
    with TemporaryDirectory() as directory:
        # In the environment, so that it also reaches a pytest that a make target starts.
        report = Path(directory) / "report.xml"
        options = f"{os.environ.get('PYTEST_ADDOPTS', '')} --junitxml={shlex.quote(str(report))}"
        try:
            code = subprocess.call(part.command, cwd=ROOT, env=os.environ | {"PYTEST_ADDOPTS": options})
        except KeyboardInterrupt:
            return Result("interrupted", monotonic() - begun)
        result = Result("FAILED" if code else "passed", monotonic() - begun)
        for case in _cases(report):
            for child in case:
                if child.tag in ("failure", "error"):
                    result.failed.append(f"{case.get('classname')}::{case.get('name')}")
                elif child.tag == "skipped" and child.get("type") != "pytest.xfail":
                    result.skipped[child.get("message", "")] += 1
    return result


def _show(results: Mapping[str, Result]) -> None:
    table = Table("part", "result", "minutes", "skipped")
    for name, result in results.items():
        skipped = "\n".join(f"{count}: {reason}" for reason, count in result.skipped.most_common())
        table.add_row(name, result.outcome, f"{result.seconds / 60:.1f}", skipped)
        for test in result.failed:
            print(f"{name}: FAILED {test}")
    minutes = sum(result.seconds for result in results.values()) / 60
    table.add_section()
    table.add_row("all", f"over {MINUTES_MAX} minutes" if minutes > MINUTES_MAX else "", f"{minutes:.1f}")
    Console(markup=False).print(table)


def main(arguments: Sequence[str] | None = None, parts: Mapping[str, Part] = PARTS) -> int:
    """Return the exit code: 1 if a part failed or was interrupted."""
    parser = argparse.ArgumentParser(prog="python -m tests.long", description=__doc__)
    parser.add_argument("part", nargs="*", help=f"default: all, which are {', '.join(parts)}")
    names = " ".join(parser.parse_args(arguments).part).replace(",", " ").split() or list(parts)
    for name in names:
        if name not in parts:
            parser.error(f"there is no part {name!r}; there are: {', '.join(parts)}")
    results = {name: Result() for name in names}
    for name in results:
        print(f"\n=== {name}: {shlex.join(parts[name].command)}", flush=True)
        results[name] = run(parts[name])
        if results[name].outcome == "interrupted":
            break
    _show(results)
    return int(any(result.outcome not in ("passed", "skipped") for result in results.values()))


if __name__ == "__main__":
    sys.exit(main())
