"""`python -m bench duels`: how long elections take if masters fall silent and all others notice it at the same time.

The cells are simulated, so the result is the same on each machine: leases and election timeouts of 120 ms, jitter of
2 ms, and disks whose syncs take 2 to 20 ms.
"""

from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import count
from random import Random
from typing import Any

import numpy as np
from rich.console import Console

from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.runs.plans import duel_plan
from fastpaxos_live.sim.runs.simulation import Simulation

from ..load.measuring import Steps
from ..report import results
from ..report.tables import Parts, Printer, Table

SIZES = (3, 5)
RUN_S = 40.0  # of virtual time in one run
CUT_LEASES = 6  # a master is cut off for at most so long; a cut that the end of the faults shortens does not count


def run(times: int, console: Console) -> dict[str, Any]:
    """Depose at least `times` masters of each size of cell. A row is a size; times are in leases."""
    rows = []
    with Steps(len(SIZES), console) as step:
        for replicas in SIZES:
            step(f"{replicas} replicas")
            gaps = _gaps(replicas, times)
            low, median, most = np.percentile(gaps, (0, 50, 100))
            rows.append({"replicas": replicas, "masters": times, "min": low, "median": median, "max": most})
    return results.result("duels", results.facts(results.DATA), {"times": times}, rows)


def _gaps(replicas: int, times: int) -> Sequence[float]:
    gaps: list[float] = []
    seeds = count()
    while len(gaps) < times:
        gaps += gaps_of(next(seeds), replicas)
    return gaps[:times]


def gaps_of(seed: int, replicas: int) -> Iterator[float]:
    """Yield how long each election of a run took: from the cut to the next serving master, in leases."""

    def draw(random: Random) -> Plan:
        return replace(duel_plan(random), replicas=replicas)

    simulation = Simulation(seed, load_core("cython"), RUN_S, draw=draw)
    outcome = simulation.run()
    assert not outcome.violation, f"seed {seed}: {outcome.violation}"
    lease_us = simulation.plan.lease_us
    for fault in simulation.happened:
        if fault.time < simulation.heal_at - CUT_LEASES * lease_us:
            served = next((time for time, _ in simulation.elected if time > fault.time), simulation.now)
            yield (served - fault.time) / lease_us


def tables(result: dict[str, Any]) -> Parts:
    """Yield the distributions."""
    table = Table.headed("time without a master, in leases", "replicas", "masters", "shortest", "median", "longest")
    for row in result["rows"]:
        figures = (f"{row[key]:.2f}" for key in ("min", "median", "max"))
        table.add_row(str(row["replicas"]), str(row["masters"]), *figures)
    yield table


show = Printer(tables)
