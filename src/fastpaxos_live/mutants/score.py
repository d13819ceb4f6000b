"""`sim --mutants`: which planted bugs the simulator finds, and with which seed (PML 6.3)."""

import json
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path
from time import monotonic

from ..check.run import in_workers
from ..sim.checks.outcome import Outcome
from ..sim.runs.plans import PLANS
from ..sim.runs.simulation import Simulation
from . import bugs
from .core_mutant import Mutant

SEEDS = range(0, 60)  # of the mutant's plan; the first one that finds the bug ends the search
_RAISED_MAX = 3  # runs that end with an undeclared exception; a true bug may cause one before a check finds it
SECONDS = 6.0  # length of each run
SEEDS_FILE = Path(bugs.__file__).with_name("seeds.json")  # by name, the seed that found a bug last, unless that is 0


@dataclass(slots=True)
class Catch:
    """The result for one mutant. Without a run that found it there is no `seed` and no `violation`.

    `planting_error` says why the changed text could not run as a bug.
    """

    name: str
    plan: str
    seed: int | None
    violation: str | None
    seconds: float
    planting_error: str | None = None

    @property
    def caught_by(self) -> str | None:
        """The run that found it, in one line."""
        return None if self.violation is None else f"seed {self.seed} of plan {self.plan}: {self.violation}"


def is_planting_error(mutant: Mutant, outcome: Outcome) -> bool:
    """Return whether the run only shows that the planted text is wrong: it raised an undeclared exception."""
    return bool(outcome.raised) and outcome.raised != mutant.raises


def seeds_for(mutant: Mutant) -> list[int]:
    """Return the seed that found this bug last, and then SEEDS. A change of the protocol may need another one."""
    stored = json.loads(SEEDS_FILE.read_text()).get(mutant.name, 0)
    return [stored, *(seed for seed in SEEDS if seed != stored)]


def store_seeds(catches: Iterable[Catch]) -> None:
    """Rewrite SEEDS_FILE."""
    seeds = {one.name: one.seed for one in catches if one.seed}
    SEEDS_FILE.write_text(json.dumps(seeds, indent=0, sort_keys=True) + "\n")


def catch(mutant: Mutant, seeds: Iterable[int] | None = None) -> Catch:
    """Run the seeds until one finds the bug. Errors in the planted text do not raise: the result reports them."""
    begun = monotonic()

    def result(seed: int | None = None, violation: str | None = None, error: str | None = None) -> Catch:
        return Catch(mutant.name, mutant.plan, seed, violation, monotonic() - begun, error)

    try:
        core = mutant.load()
    except Exception as error:  # the text to replace has changed, or the result is not valid code
        return result(error=f"{type(error).__name__}: {error}".splitlines()[0])
    errors: list[str] = []
    for seed in seeds_for(mutant) if seeds is None else seeds:
        outcome = Simulation(seed, core, SECONDS, draw=PLANS[mutant.plan]).run()
        if outcome.violation:
            what = outcome.violation.splitlines()[0]
            if not is_planting_error(mutant, outcome):
                return result(seed, what)
            errors.append(f"seed {seed} of plan {mutant.plan}: {what}")
            if len(errors) == _RAISED_MAX:
                break
    return result(error=errors[0] if errors else None)


def catch_all(mutants: Iterable[Mutant], jobs: int) -> Iterator[Catch]:
    """Yield the result for each mutant, in order, from worker processes."""
    return in_workers(jobs, catch, mutants, tasks=None)
