"""One run, named completely by the options of a `sim` command line. It is the same run on every machine."""

import shlex
from ast import literal_eval
from collections.abc import Callable
from dataclasses import dataclass, fields, replace
from functools import cache
from random import Random
from time import process_time
from types import ModuleType
from typing import Any

from ...cores import load_core
from ..cell.plan import Plan
from ..checks.outcome import Outcome
from ..faults.permanent import PERMANENT
from .plans import FAULTS, PLANS
from .simulation import Simulation, seldom_collected

NOTHING = "none"  # an empty list of names
DRAWN = {"replicas", "faults", "drift_ppm", "wall_offset_ms"}  # fields of a plan that depend on each other

# Fields of a plan that make a whole run hard, and their harmless values. These are the "conditions" that
# `--only` and `--without` can name.
HARMLESS: dict[str, Any] = {
    "lossy": False, "loss": 0.0, "repeat": 0.0, "corrupt": 0.0, "delay_tail": 0.0, "split": 0.0, "read_fails": 0.0,
    "delay_us": (30, 200), "turn_us": (0, 20), "disk_us": (80, 300), "boost_us": 600_000_000, "batch_bytes": 1 << 20,
    "segment_bytes": 1 << 20, "fsync": "always", "bandwidth": 0, "send_bytes": 4 << 20, "slow": (),
    "lease_percent": (), "windows": (), "batches": (), "redirects": (), "timeouts_us": (), "changes": 0.0,
    "eager": 0.0, "seated": 0.0, "resp3": 0.0, "slow_readers": 0.0, "long_keys": 0.0, "slips": 0,
}  # fmt: skip
HARMLESS_AT_EACH = {"drift_ppm": 0, "wall_offset_ms": 0}  # like HARMLESS, for fields with a value for each replica
CONDITIONS = (*HARMLESS, *HARMLESS_AT_EACH)
KINDS = (*FAULTS, PERMANENT)


@dataclass(frozen=True, slots=True)
class Case:
    """One run, by name.

    `only` and `without` choose among the faults (`crash#3`, or `crash` for all of them) and CONDITIONS.
    """

    seed: int
    core: str = "cython"  # or "python"
    plan: str = "swarm"  # one of PLANS
    seconds: float = 10.0
    mutant: str = ""  # a name in `mutants.bugs.BY_NAME`: run that mutant instead of the core
    only: tuple[str, ...] | None = None  # nothing else goes wrong
    without: tuple[str, ...] = ()
    settings: tuple[tuple[str, Any], ...] = ()  # fields of the plan, and the values to set

    def takes(self, name: str) -> bool:
        """Return whether this fault or condition happens, if the seed draws it."""
        names = {name, name.partition("#")[0]}
        return (self.only is None or not names.isdisjoint(self.only)) and names.isdisjoint(self.without)

    def draw(self, random: Random) -> Plan:
        """Draw the plan, remove the conditions that are left out, and apply the settings."""
        plan = PLANS[self.plan](random)
        harmless = {name: value for name, value in conditions(plan).items() if not self.takes(name)}
        return replace(plan, **(harmless | dict(self.settings)))

    def world(
        self, show: Callable[[str], None] | None = None, rows: bool = False, core: ModuleType | None = None
    ) -> Simulation:
        """Return the simulation, ready to run; `core` replaces the core that the case names."""
        if core is None:
            core = _mutant(self.mutant) if self.mutant else load_core(self.core)
        return Simulation(self.seed, core, self.seconds, show, self.draw, rows, self.takes)

    def command(self, *options: str) -> str:
        """Return the command line that runs this case, followed by `options`."""
        words = ["fastpaxos-live", "sim", "--seed", str(self.seed)]
        words += ["--mutant", self.mutant] if self.mutant else ["--core", self.core]
        words += ["--plan", self.plan, "--seconds", f"{self.seconds:g}"]
        if self.only is not None:
            words += ["--only", ",".join(self.only) or NOTHING]
        if self.without:
            words += ["--without", ",".join(self.without)]
        for name, value in self.settings:
            words += ["--set", f"{name}={','.join(map(str, value)) if isinstance(value, tuple) else value}"]
        return shlex.join([*words, *options])


def run_case(case: Case) -> Outcome:
    """Run a case and return its outcome."""
    began = process_time()
    with seldom_collected():  # until the world is garbage: else the collector walks it thrice, and frees it late
        outcome = case.world().run()
    outcome.cpu_seconds = process_time() - began  # with the making of the world, and its collection
    return outcome


def conditions(plan: Plan) -> dict[str, Any]:
    """Return the standing conditions of this plan, each with its harmless value."""
    harmless = HARMLESS | {name: (value,) * plan.replicas for name, value in HARMLESS_AT_EACH.items()}
    return {name: value for name, value in harmless.items() if getattr(plan, name) != value}


def parse_names(text: str) -> tuple[str, ...]:
    """Parse names of faults and conditions with commas between them. Raises ValueError."""
    names = []
    for name in () if text == NOTHING else text.split(","):
        kind, mark, number = name.partition("#")
        names.append(name)
        if not (kind in KINDS and (not mark or number.isdecimal()) or name in CONDITIONS):
            raise ValueError(f"there is no fault {name!r}; there are: {', '.join((*KINDS, *CONDITIONS))}")
    return tuple(names)


def parse_setting(text: str) -> tuple[str, Any]:
    """Parse FIELD=VALUE of a plan; the parts of a tuple have commas between them. Raises ValueError."""
    name, mark, value = text.partition("=")
    known = [field.name for field in fields(Plan) if field.name not in DRAWN]
    if not mark or name not in known:
        raise ValueError(f"{text!r} is not FIELD=VALUE; the fields are: {', '.join(known)}")
    try:
        return name, literal_eval(value)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return name, value  # a word, such as always


def check_settings(case: Case) -> None:
    """Check that the set values have the form of the plan's values. Raises ValueError."""
    drawn = replace(case, settings=()).draw(Random(case.seed))
    for name, value in case.settings:
        own = getattr(drawn, name)
        if not _fits(value, own):
            raise ValueError(f"{name} is {own!r} in this plan: {value!r} is not of that form")
        if type(own) in (int, float) and value < 0:
            raise ValueError(f"{name} can't be negative: {value!r}")


def _fits(value: Any, own: Any) -> bool:
    if isinstance(own, tuple):
        return isinstance(value, tuple) and len(value) == len(own) and all(map(_fits, value, own))
    return type(value) is type(own) or (type(own) is float and type(value) is int)


@cache
def _mutant(name: str) -> ModuleType:
    from ...mutants.bugs import BY_NAME  # only in the source tree

    return BY_NAME[name].load()
