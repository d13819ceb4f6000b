"""`python -m bench churn`: whether the master is stable, for a simulated day and for some minutes at full load.

A simulated cell with the default leases serves for a day and boosts its sequence number every 5 minutes. PML 5.2
expects that Paxos runs in full for less than 1 % of the instances. Then a real cell gets as many writes as it answers.
Its master may change only after a stall of the machine, which a sleeping control process detects.
"""

import time
from dataclasses import replace
from pathlib import Path
from random import Random
from typing import Any

import msgspec
from rich.console import Console

from fastpaxos_live.config.cell import Lease
from fastpaxos_live.cores import load_core
from fastpaxos_live.sim.cell.plan import Plan
from fastpaxos_live.sim.runs.plans import duel_plan
from fastpaxos_live.sim.runs.simulation import Simulation
from fastpaxos_live.testing import Cell

from ..load.measuring import Steps
from ..load.noise import Stalls, beside, witness
from ..report import results
from ..report.tables import Parts, Printer, Table
from ..systems import contestants
from .failover import pressure

EXCUSE_S = 0.5  # a stall of this length may cost a mastership ...
SINCE_S = 2.0  # ... if it ended at most so long before the change was noticed
POLL_S = 0.05
SEED = 1
SHARE_MAX = 0.01  # of the instances with a full round


def run(hours: float, minutes: float, console: Console) -> dict[str, Any]:
    """Run both parts. `wrong` of the result has a line for each failed check."""
    with results.workspace() as (directory, facts), Steps(2, console) as step:
        step(f"{hours:g} simulated hours")
        rows = [_simulated(hours)]
        step(f"{minutes:g} minutes at full load")
        changes, stalls = _loaded(directory, minutes)
    excused = [change for change in changes if _excuses(stalls, change)]
    longest = max((till - since for since, till in stalls), default=0.0)
    rows.append({"part": "real", "minutes": minutes, "changes": len(changes), "excused": len(excused),
                 "longest_stall_ms": 1000 * longest})
    settings = {"hours": hours, "minutes": minutes, "lease": msgspec.structs.asdict(Lease())}
    return results.result("churn", facts, settings, rows, wrong=wrong(rows))


def wrong(rows: list[results.Row]) -> list[str]:
    """Return a line for unexplained master changes, and for too many full rounds."""
    simulated, real = rows
    found = []
    if simulated["changes"]:
        found.append(f"the simulated cell changed its master {simulated['changes']} times")
    if simulated["full_share"] >= SHARE_MAX:
        found.append(f"{simulated['full_share']:.2%} of the instances took a full round")
    if real["changes"] > real["excused"]:
        found.append(f"{real['changes'] - real['excused']} changes of master at full load, without a stall")
    return found


def _simulated(hours: float) -> results.Row:
    lease = Lease()

    def draw(random: Random) -> Plan:
        return replace(
            duel_plan(random), replicas=3, lease_us=lease.replica_ms * 1000, lease_master_us=lease.master_ms * 1000,
            patience_us=lease.election_timeout_ms * 1000, beat_us=lease.heartbeat_ms * 1000,
            election_us=lease.election_jitter_ms * 1000,
            boost_us=lease.boost_ms * 1000, disk_us=(500, 4000), think_us=500_000, faults={},
        )  # fmt: skip

    outcome = Simulation(SEED, load_core("cython"), hours * 3600, draw=draw).run()
    assert not outcome.violation, outcome.violation
    boosts = outcome.rows["boost.boosted"]
    return {
        "part": "simulated", "hours": hours, "changes": outcome.elections - 1, "instances": outcome.instances,
        "boosts": boosts, "full_share": (boosts + outcome.elections) / outcome.instances,
    }  # fmt: skip


def _loaded(directory: Path, minutes: float) -> tuple[list[float], Stalls]:
    """Return when the master changed, and the stalls that the witness saw."""
    changes, before = [], 0
    with beside(witness) as pipe, Cell(directory / "cell", limits=contestants.SHIPPED, with_parent=True) as cell:
        with pressure(cell):
            end = time.monotonic() + minutes * 60
            while time.monotonic() < end:
                epoch = int(cell.info(cell.master())["epoch"])  # each mastership has another one
                if before and epoch > before:
                    changes.append(time.monotonic())
                before = epoch
                time.sleep(POLL_S)
        pipe.send("end")
        return changes, pipe.recv()


def _excuses(stalls: Stalls, change: float) -> bool:
    return any(till - since >= EXCUSE_S and change - SINCE_S <= till <= change for since, till in stalls)


def tables(result: dict[str, Any]) -> Parts:
    """Yield both parts."""
    simulated, real = result["rows"]
    table = Table.headed("master changes", "", "changes", "after a stall")
    table.add_row(f"{simulated['hours']:g} simulated hours", str(simulated["changes"]), "")
    table.add_row(f"{real['minutes']:g} minutes at full load", str(real["changes"]), str(real["excused"]))
    yield table
    yield (
        f"instances with a full round: {simulated['full_share']:.3%} of {simulated['instances']:,} "
        f"({simulated['boosts']} boosts)"
    )
    yield f"longest stall of the machine at full load: {real['longest_stall_ms']:.0f} ms"
    yield from result["wrong"]


show = Printer(tables)
