"""Run the parts of `make test-long`, and print a table of their results and times.

After a failure or Ctrl-C, the next call goes on with the tests that have not passed, and with the same seeds.
"""

import argparse
import fcntl
import json
import os
import shlex
import shutil
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass
from enum import Enum, auto
from pathlib import Path
from time import monotonic, sleep, strftime, time

from rich.console import Console
from rich.table import Table
from tests.kit import ROOT, ledger
from tests.kit.sampling import MORE

MINUTES_MAX = 100  # for all parts, on two cores
PART_S_MAX = 3 * 3600 * MORE + 180 * float(os.environ.get("MINUTES") or 0)  # after that a part surely hangs
SELECTED = "long or seeded"
PROCESSORS = len(os.sched_getaffinity(0))
PROGRESS_S = 60  # between two lines about the parts that run
STOP_S = 20  # for a part to end its processes after Ctrl-C
DONE = ("passed", "skipped")


class Kind(Enum):
    """How a part shares the machine. One that waits and one that computes run at the same time."""

    WAITS = auto()  # for real processes, which leave the processors idle much of the time
    COMPUTES = auto()  # in virtual time, so it takes what is left, at a low priority
    TIMED = auto()  # it measures real time, so it runs alone


@dataclass(frozen=True, slots=True)
class Part:
    """A command, and a program without which it is skipped."""

    command: Sequence[str]
    needs: str = ""
    kind: Kind = Kind.WAITS


def _tests(kind: Kind, *directories: str, by_file: bool = False, marks: str = "") -> Part:
    workers = {Kind.WAITS: PROCESSORS + 1, Kind.COMPUTES: PROCESSORS, Kind.TIMED: (PROCESSORS + 1) // 2}[kind]
    marks = marks or ("timed" if kind is Kind.TIMED else f"({SELECTED}) and not timed")
    return Part([
        sys.executable, "-m", "pytest", "--durations=10", "-m", marks, "--reference=some", f"--numprocesses={workers}",
        f"--dist={'loadfile' if by_file else 'worksteal'}", *(f"tests/{name}" for name in directories),
    ], kind=kind)  # fmt: skip


PARTS = {
    "rest": _tests(Kind.WAITS, marks="rest"),
    "releases": _tests(Kind.WAITS, "releases", "packaging", by_file=True),
    "redis": _tests(Kind.WAITS, "redis_server", "redis_clients", "queues", by_file=True),
    "cell": _tests(Kind.WAITS, "access", "tls", "pushes", "cell", "disk", "host", "server", "cli", "client", "lint"),
    "proxy": _tests(Kind.WAITS, "proxy"),
    "deploy": _tests(Kind.WAITS, "bench", "deploy", by_file=True),
    "compat": Part(["make", "compat"], needs="redis-server"),
    "fuzz": Part(["make", "fuzz", f"ARGS=--seconds {15 * MORE}"]),
    "asan": Part(["make", "asan"]),
    "tsan": Part(["make", "tsan"]),
    "memory": Part(["make", "memory", f"ARGS=--connections {100 * MORE}"]),
    "sim": _tests(Kind.COMPUTES, "sim"),
    "mutants": _tests(Kind.COMPUTES, "mutants"),
    "core": _tests(Kind.COMPUTES, "core", "fuzz"),
    "spec": _tests(Kind.COMPUTES, "spec"),
    "check": _tests(Kind.COMPUTES, "check"),
    "timed": _tests(Kind.TIMED),
    "masterships": Part(["make", "masterships"], kind=Kind.TIMED),
    "pauses": Part(["make", "pauses", f"MINUTES={os.environ.get('MINUTES', MORE)}"], kind=Kind.TIMED),
}


@dataclass(slots=True)
class Result:
    """What became of a part, and when. Its time is that of all attempts."""

    outcome: str = "not run"
    seconds: float = 0.0
    ended: str = ""


class Run:
    """The parts that were asked for since all had last passed. Its directory has their results, logs and ledgers."""

    def __init__(self, directory: Path, is_new: bool, seed: int | None) -> None:
        self.directory = directory
        self.seed, self.seconds, self.results = int(time()) if seed is None else seed, 0.0, {}
        self.variables = {name: os.environ[name] for name in ("FPL_ALL_CASES", "MINUTES") if os.environ.get(name)}
        with suppress(FileNotFoundError):
            kept = json.loads((directory / "run.json").read_text())
            # What has passed with other inputs says nothing about these.
            is_new |= seed not in (None, kept["seed"]) or self.variables != kept["variables"]
            if not is_new and any(one["outcome"] not in DONE for one in kept["results"].values()):
                self.seed, self.seconds = kept["seed"], kept["seconds"]
                self.results = {name: Result(**one) for name, one in kept["results"].items()}

    def save(self) -> None:
        results = {name: asdict(one) for name, one in self.results.items()}
        draft = self.directory / "run.json.new"
        kept = {"seed": self.seed, "variables": self.variables, "seconds": self.seconds, "results": results}
        draft.write_text(json.dumps(kept, indent=1))
        draft.replace(self.directory / "run.json")

    def log(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def ledger(self, name: str) -> Path:
        return self.directory / f"{name}.jsonl"

    def tests(self, name: str, outcome: str) -> list[dict]:
        return [entry for entry in ledger.read(self.ledger(name)).values() if entry["outcome"] == outcome]

    def forget(self, name: str) -> None:
        self.results[name] = Result()
        self.ledger(name).unlink(missing_ok=True)


class Pool:
    """Runs parts, in their order as far as their kinds allow."""

    def __init__(self, run: Run, parts: Mapping[str, Part]) -> None:
        self.run, self.parts = run, parts
        self.waiting = list(parts)
        self.running: dict[str, subprocess.Popen] = {}
        self.begun: dict[str, float] = {}

    def finish(self) -> None:
        """Run all parts to their end, or until Ctrl-C."""
        told = last = monotonic()
        try:
            while self.waiting or self.running:
                for name in filter(self._may_start, [*self.waiting]):
                    self._start(name)
                sleep(0.1)
                passed_s, last = monotonic() - last, monotonic()
                self.run.seconds += passed_s
                for name, process in [*self.running.items()]:
                    self.run.results[name].seconds += passed_s
                    if process.poll() is not None:
                        self._end(name, "FAILED" if process.returncode else "passed")
                    elif last > self.begun[name] + PART_S_MAX:
                        self._say(f"{name} has not ended after {PART_S_MAX / 60:.0f} minutes")
                        self._stop([name], "FAILED")
                if self.running and last > told + PROGRESS_S:
                    told = last
                    self._say("; ".join(map(self._progress, self.running)))
        finally:
            self._stop([*self.running], "interrupted")

    def _may_start(self, name: str) -> bool:
        kinds = [self.parts[one].kind for one in (*self.running, name)]
        return len(kinds) == 1 or Kind.TIMED not in kinds and len(set(kinds)) == len(kinds)

    def _start(self, name: str) -> None:
        part = self.parts[name]
        self.waiting.remove(name)
        self.begun[name] = monotonic()
        if part.needs and not shutil.which(part.needs):
            return self._end(name, "skipped")
        command = ["nice"] * (part.kind is Kind.COMPUTES) + [*part.command]
        option = f"--ledger={self.run.ledger(name)}"
        command += [option] if "pytest" in command else [f"LEDGER={shlex.quote(option)}"] * ("make" in command)
        self._say(f"{name} begins; its output goes to {os.path.relpath(self.run.log(name))}")
        with self.run.log(name).open("w") as log:
            print(shlex.join(command), file=log, flush=True)
            self.running[name] = subprocess.Popen(
                command, cwd=ROOT, env=os.environ | {"FPL_SIM_SEED": str(self.run.seed)}, stdin=subprocess.DEVNULL,
                stdout=log, stderr=log, process_group=0)

    def _end(self, name: str, outcome: str) -> None:
        self.running.pop(name, None)
        result = self.run.results[name]
        result.outcome, result.ended = outcome, strftime("%b %d %H:%M")
        self.run.save()
        self._say(f"{name}: {outcome}")

    def _stop(self, names: list[str], outcome: str) -> None:
        processes = [self.running[name] for name in names]
        for process in processes:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGINT)
        for process in processes:
            with suppress(subprocess.TimeoutExpired, KeyboardInterrupt):
                process.wait(STOP_S)
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
        for name in names:
            self._end(name, outcome)

    def _progress(self, name: str) -> str:
        counts = Counter(entry["outcome"] for entry in ledger.read(self.run.ledger(name)).values())
        return f"{name}: " + (", ".join(f"{count} {outcome}" for outcome, count in counts.most_common()) or "running")

    def _say(self, text: str) -> None:
        print(f"{self.run.seconds / 60:5.1f} min  {text}", flush=True)


def _show(run: Run, parts: Mapping[str, Part]) -> None:
    table = Table("part", "result", "ended", "minutes", "skipped")
    for name, part in parts.items():
        result = run.results[name]
        reasons = Counter(entry["reason"] for entry in run.tests(name, "skipped"))
        skipped = [f"{count}: {reason}" for reason, count in reasons.most_common()]
        skipped += [f"{part.needs} is not installed"] * (result.outcome == "skipped")
        table.add_row(name, result.outcome, result.ended, f"{result.seconds / 60:.1f}", "\n".join(skipped))
        for entry in run.tests(name, "failed") if result.outcome not in DONE else ():
            print(f"{name}: FAILED {entry['test']}")
        if result.outcome == "FAILED":
            print(f"{name}: see {os.path.relpath(run.log(name))}")
    minutes = run.seconds / 60
    table.add_section()
    table.add_row("the run", f"over {MINUTES_MAX} minutes" if minutes > MINUTES_MAX else "", "", f"{minutes:.1f}")
    Console(markup=False).print(table)


def main(
    arguments: Sequence[str] | None = None, parts: Mapping[str, Part] = PARTS, directory: Path = ROOT / "build/long"
) -> int:
    """Return the exit code: 1 if a part failed or was interrupted."""
    parser = argparse.ArgumentParser(prog="python -m tests.long", description=__doc__)
    parser.add_argument("part", nargs="*", help=f"default: all, which are {', '.join(parts)}")
    parser.add_argument("--new", action="store_true", help="forget an unfinished run")
    options = parser.parse_args(arguments)
    named = " ".join(options.part).replace(",", " ").split()
    for name in named:
        if name not in parts:
            parser.error(f"there is no part {name!r}; there are: {', '.join(parts)}")
    if (seed := os.environ.get("FPL_SIM_SEED", "").strip()) and not seed.isdecimal():
        parser.error(f"FPL_SIM_SEED must be a number, not {seed!r}")
    chosen = {name: parts[name] for name in named or parts}
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "lock").open("w") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            parser.error("the long tests of this checkout are running already")
        run = Run(directory, options.new, int(seed) if seed else None)
        print(f"FPL_SIM_SEED={run.seed}" + "; the last run goes on (ARGS=--new forgets it)" * bool(run.results))
        # Nothing would be left to do if all the chosen parts have passed: then they are wanted again.
        is_repeated = all(run.results.get(name, Result()).outcome in DONE for name in chosen)
        for name in chosen:
            if is_repeated or name not in run.results:
                run.forget(name)
        run.save()
        with suppress(KeyboardInterrupt):
            Pool(run, {name: part for name, part in chosen.items() if run.results[name].outcome != "passed"}).finish()
    _show(run, chosen)
    return int(any(run.results[name].outcome not in DONE for name in chosen))


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):  # the parts have process groups of their own
        if number != signal.SIGHUP or signal.getsignal(number) is not signal.SIG_IGN:  # as under nohup
            signal.signal(number, signal.default_int_handler)
    sys.exit(main())
