"""`fastpaxos-live sim`: simulates whole cells in one process, each determined by one seed."""

from collections.abc import Iterable, Iterator
from contextlib import suppress
from dataclasses import replace
from enum import StrEnum
from itertools import count
from pathlib import Path
from random import SystemRandom
from typing import TYPE_CHECKING, Annotated

import typer

from ..ops.errors import CommandFailed
from ..sim.checks.excuses import overused
from ..sim.checks.outcome import Outcome
from ..sim.runs.campaign import LARGE, Campaign
from ..sim.runs.case import Case, check_settings, parse_names, parse_setting
from ..sim.runs.plans import PLANS
from ..sim.runs.shrink import ShrinkFailed, shrink
from ..sim.runs.workers import SpreadFailed, spread
from .choices import Core, seconds_option
from .errors import from_source_tree
from .output.sim import counting, print_campaign, print_catches, print_shrunk, story

if TYPE_CHECKING:
    from ..mutants.score import Catch

FAILURES = Path("soak-failures.txt")
SEEDS = "0:20"
SEEDS_TEXT_MAX = 100
SECONDS_MAX = 100_000.0
FIRST_SEEDS = 1 << 32  # a soak starts at a random seed below this

Plan = StrEnum("Plan", [name.upper() for name in PLANS])  # type: ignore[misc]


def sim(
    seeds: Annotated[str, typer.Option(metavar="A:B", help="Run the seeds A to B-1.")] = SEEDS,
    seed: Annotated[int | None, typer.Option(min=0, help="Run this seed only.")] = None,
    plan: Annotated[
        Plan, typer.Option(metavar="NAME", help=f"The mix of load and faults: {', '.join(PLANS)}.")
    ] = Plan["SWARM"],
    core: Annotated[Core, typer.Option(help="Which core to run.")] = Core.CYTHON,
    mutant: Annotated[str, typer.Option(metavar="NAME", help="Run the core with this planted bug.")] = "",
    seconds: Annotated[float, seconds_option("Virtual time of each run.", 1.0, SECONDS_MAX)] = 10.0,
    only: Annotated[str | None, typer.Option(metavar="NAMES", help="No other faults than these, or 'none'.")] = None,
    without: Annotated[str | None, typer.Option(metavar="NAMES", help="All faults but these.")] = None,
    settings: Annotated[
        list[str] | None, typer.Option("--set", metavar="FIELD=VALUE", help="Set a field of the plan.")
    ] = None,
    trace: Annotated[bool, typer.Option("--trace", help="Print a line for each event (with --seed).")] = False,
    rows: Annotated[bool, typer.Option("--rows", help="With --trace, also print state machine transitions.")] = False,
    smaller: Annotated[bool, typer.Option("--shrink", help="Minimize a failing run (with --seed).")] = False,
    soak: Annotated[bool, typer.Option("--soak", help="Run new seeds until Ctrl-C.")] = False,
    mutants: Annotated[bool, typer.Option("--mutants", help="Find planted bugs; needs a checkout.")] = False,
    store_seeds: Annotated[
        bool, typer.Option("--store-seeds", help="With --mutants, rewrite the checkout's tests/mutants/seeds.json.")
    ] = False,
    jobs: Annotated[int, typer.Option(min=1, help="Worker processes.")] = 1,
    dask: Annotated[str | None, typer.Option(metavar="ADDRESS", help="Run on the Dask cluster there.")] = None,
    coverage: Annotated[bool, typer.Option("--coverage", help="Count state machine transitions and faults.")] = False,
    min_operations: Annotated[
        float | None, typer.Option(min=0, help="Fail if there are fewer operations per virtual second.")] = None,
    min_faults: Annotated[
        float | None, typer.Option(min=0, help="Fail if there are fewer faults per virtual second.")] = None,
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Simulate cells with faults, and check every reply. The same seed gives the same run."""
    modes = {"--trace": trace, "--shrink": smaller, "--soak": soak, "--mutants": mutants}
    _check_modes([name for name, given in modes.items() if given], seed, rows)
    if store_seeds and not mutants:
        raise typer.BadParameter("needs --mutants", param_hint="--store-seeds")
    if mutants:
        _mutants(jobs, store_seeds, as_json)
        return
    if seed is not None and seeds != SEEDS:
        raise typer.BadParameter("--seed and --seeds exclude each other", param_hint="--seed")
    wanted = _seeds(seeds) if seed is None else range(seed, seed + 1)
    case = _case(Case(wanted[0], core.language, plan.value, seconds, mutant), only, without, settings or [])
    if smaller:
        _shrink(case, as_json)
    campaign = Campaign()
    if trace:
        campaign.add(case.world(print, rows).run())
    elif soak:
        _soak(campaign, case, SystemRandom().randrange(FIRST_SEEDS) if seed is None else seed, jobs, dask)
    else:
        for _ in _run(campaign, case, wanted, len(wanted), jobs, dask):
            pass
    print_campaign(campaign, coverage, as_json)
    if campaign.violations:
        raise _failure(campaign, case)
    if calm := campaign.calm(min_operations, min_faults):
        raise CommandFailed(f"the runs were too quiet: {calm}")
    # The bounds are those of the default runs: other plans and settings aim at what needs an excuse.
    if case == Case(case.seed, case.core) and campaign.seeds >= LARGE:
        if excused := overused(campaign.excuses, campaign.seeds):
            raise CommandFailed(f"the checks excused too much: {excused}")


def _check_modes(given: list[str], seed: int | None, rows: bool) -> None:
    if len(given) > 1:
        raise typer.BadParameter(f"not together with {given[0]}", param_hint=given[1])
    if rows and "--trace" not in given:
        raise typer.BadParameter("needs --trace", param_hint="--rows")
    for name in given:
        if name in ("--trace", "--shrink") and seed is None:
            raise typer.BadParameter("needs --seed", param_hint=name)


def _seeds(text: str) -> range:
    first, colon, end = text.partition(":")
    numbers = colon and first.isdecimal() and end.isdecimal() and len(text) <= SEEDS_TEXT_MAX
    if not (numbers and int(first) < int(end)):
        raise typer.BadParameter(f"{text!r} is not A:B with A below B", param_hint="--seeds")
    return range(int(first), int(end))


def _case(case: Case, only: str | None, without: str | None, settings: list[str]) -> Case:
    if case.mutant and case.mutant not in from_source_tree("mutants.bugs").BY_NAME:
        raise typer.BadParameter(f"there is no {case.mutant!r}; --mutants names them", param_hint="--mutant")
    case = replace(case, only=_names("--only", only), without=_names("--without", without) or ())
    try:
        case = replace(case, settings=tuple(map(parse_setting, settings)))
        check_settings(case)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--set") from None
    return case


def _names(option: str, text: str | None) -> tuple[str, ...] | None:
    try:
        return None if text is None else parse_names(text)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint=option) from None


def _run(
    campaign: Campaign, case: Case, seeds: Iterable[int], total: int | None, jobs: int, dask: str | None
) -> Iterator[Outcome]:
    """Yield each outcome after adding it to the campaign."""
    cases = (replace(case, seed=seed) for seed in seeds)
    with counting("{task.fields[rate]:.0f} virtual s/CPU s, violations: {task.fields[violations]}") as progress:
        task = progress.add_task("seeds", total=total, rate=0.0, violations=0)
        try:
            for outcome in spread(cases, jobs, dask):
                campaign.add(outcome)
                rate, violations = campaign.virtual_per_cpu_second, len(campaign.violations)
                progress.update(task, advance=1, rate=rate, violations=violations)
                yield outcome
        except SpreadFailed as error:
            raise CommandFailed(str(error)) from None


def _headline(case: Case, outcome: Outcome) -> str:
    return f"seed {outcome.seed}: {outcome.violation}; see it again with: {case.command('--trace')}"


def _failure(campaign: Campaign, case: Case) -> CommandFailed:
    first, *others = campaign.violations
    case = replace(case, seed=first.seed)
    more = "".join(f"\nseed {other.seed} as well: {other.violation}" for other in others)
    return CommandFailed(_headline(case, first), story(case, first) + more)


def _soak(campaign: Campaign, case: Case, first: int, jobs: int, dask: str | None) -> None:
    typer.echo(f"from seed {first} on, until Ctrl-C; violations go to {FAILURES}", err=True)
    told = 0
    with suppress(KeyboardInterrupt):
        for _ in _run(campaign, case, count(first), None, jobs, dask):
            for outcome in campaign.violations[told:]:
                _record_failure(case, outcome)
                told += 1
    for outcome in campaign.violations[told:]:  # Ctrl-C came before these were recorded
        _record_failure(case, outcome)


def _record_failure(case: Case, outcome: Outcome) -> None:
    case = replace(case, seed=outcome.seed)
    text = f"{_headline(case, outcome)}\n{story(case, outcome)}\n\n"
    with FAILURES.open("a") as file:
        file.write(text)
    typer.echo(_headline(case, outcome), err=True)


def _shrink(case: Case, as_json: bool) -> None:
    with counting("runs: {task.fields[runs]}, faults and conditions left: {task.fields[left]}") as progress:
        task = progress.add_task("shrinking", total=None, runs=1, left="?")
        try:
            shrunk = shrink(
                case, told=lambda tried, runs: progress.update(task, runs=runs, left=len(tried.only or ()))
            )
        except ShrinkFailed as error:
            raise CommandFailed(str(error)) from None
    if shrunk is None:
        raise CommandFailed(f"seed {case.seed} shows no violation: there is nothing to shrink")
    print_shrunk(shrunk, as_json)
    raise CommandFailed(_headline(shrunk.case, shrunk.outcome))


def _mutants(jobs: int, store_seeds: bool, as_json: bool) -> None:
    planted, score = from_source_tree("mutants.bugs").PLANTED, from_source_tree("mutants.score")
    catches: list[Catch] = []
    with counting("not found: {task.fields[escaped]}") as progress:
        task = progress.add_task("mutants", total=len(planted), escaped=0)
        for one in score.catch_all(planted, jobs):
            catches.append(one)
            progress.update(task, advance=1, escaped=sum(not one.caught_by for one in catches))
    print_catches(catches, as_json)
    if store_seeds:
        score.store_seeds(catches)
    errors = [one.name for one in catches if one.planting_error]
    escaped = [one.name for one in catches if not (one.caught_by or one.planting_error)]
    wrong = [("planted wrong", errors), ("not found", escaped)]
    if said := [f"{what}: {', '.join(names)}" for what, names in wrong if names]:
        raise CommandFailed("; ".join(said))
