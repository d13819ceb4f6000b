"""`check --mutants`: which planted bugs the static check and the model check find, or else the simulator."""

from collections.abc import Iterator
from dataclasses import dataclass
from time import monotonic

from ..check.run import explore, explore_connection, in_workers
from ..check.scopes import ONE_CONNECTION, SCOPES
from ..smc.ir import SpecError, Unit
from ..smc.lint import lint
from ..spec import compiled_with
from . import score
from .bugs import AROUND, RAISES
from .core_mutant import SPEC, Mutant
from .scopes import MUTANTS, OF_CONNECTION, Known

KNOWN = MUTANTS + OF_CONNECTION
COUNT = len(KNOWN) + len(AROUND)


@dataclass(slots=True)
class Caught:
    """The result for one mutant. `caught_by` is empty if no check noticed it."""

    name: str
    caught_by: str
    what: str
    seconds: float
    chart: str = ""


def catch(number: int) -> Caught:
    """Return the check that notices a mutant.

    Numbers 1..len(KNOWN) are mutants of the specifications, later ones those of the code around them. The static check
    and the exploration are both tried; if neither finds anything, simulations run.
    """
    if number > len(KNOWN):
        return _simulated(AROUND[number - len(KNOWN) - 1])
    known = KNOWN[number - 1]
    begun = monotonic()
    try:
        unit = known.mutant.unit(compiled_with(known.mutant.file))
    except ValueError as error:  # the quoted rule has changed
        return Caught(known.mutant.name, "", str(error), 0.0)
    found = _explored(number, known, unit) if known.scope else None
    try:
        lint(unit)
    except SpecError as error:
        text = str(error).splitlines()[0].split(": ", 1)[1]
        if found:
            found.caught_by = f"static check; {found.caught_by}"
            found.what = f"{text}; {found.what}"
        else:
            found = Caught(known.mutant.name, "static check", text, 0.0)
    if found is None:
        m = known.mutant
        found = _simulated(Mutant(m.name, SPEC + m.file, m.old, m.new, raises=RAISES.get(m.name, "")))
    found.seconds = round(monotonic() - begun, 2)
    return found


def _explored(number: int, known: Known, unit: Unit) -> Caught | None:
    first = next(scope for scope in SCOPES if scope.name == known.scope)
    if first == ONE_CONNECTION:
        found = explore_connection(unit)
    else:
        found = explore(first, mutant=number, forget=known.forget)
    if not found.violation:
        return None
    by = f"model check, {first.name}, {found.depth} steps, {found.states} states"
    return Caught(known.mutant.name, by, found.violation, 0.0, found.chart)


def _simulated(mutant: Mutant) -> Caught:
    found = score.catch(mutant)
    by = f"simulation, plan {mutant.plan}, seed {found.seed}" if found.violation else ""
    return Caught(mutant.name, by, found.violation or found.planting_error or "", round(found.seconds, 2))


def catch_all(jobs: int) -> Iterator[Caught]:
    """Yield the result for every mutant in order: those of the specifications, then those of the code around them."""
    return in_workers(jobs, catch, range(1, COUNT + 1))
