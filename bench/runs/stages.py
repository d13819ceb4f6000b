"""`python -m bench stages`: the master's profile under SET 50 x 16, as a result that can be saved and compared."""

from typing import Any

from rich.console import Console

from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.profile.measure import loaded_cell, measure
from fastpaxos_live.server.edge.stages import DOES, stage_label

from ..load.errors import LoadError
from ..load.measuring import Steps
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer, Table

SHAPE = Shape(50, 16)


def run(seconds: float, console: Console) -> dict[str, Any]:
    """Profile a fresh cell, with progress on `console`. Raises LoadError."""
    with results.workspace() as (directory, facts), Steps(1, console) as step:
        step(f"SET {SHAPE}")
        try:
            with loaded_cell(SHAPE.clients, SHAPE.depth, "set", directory) as addresses:
                master = measure(addresses, seconds, None)["replicas"][0]
        except CommandFailed as error:
            raise LoadError(str(error)) from None
    return results.result("stages", facts, {"seconds": seconds}, rows(master))


def rows(replica: dict[str, Any]) -> list[results.Row]:
    """Return a row for each stage in a replica's profile."""
    return [{key: row[key] for key in ("stage", "share", "ns_per_operation")} for row in replica["stages"]]


def stages_table(title: str, stages: list[results.Row]) -> Table:
    """Return a table of such rows."""
    shown = Table.headed(title, "stage", "share", "ns an operation", "what the loop does")
    for row in stages:
        nanoseconds = f"{row['ns_per_operation'] or 0:,.0f}"
        shown.add_row(stage_label(row["stage"]), f"{row['share']:.1%}", nanoseconds, DOES.get(row["stage"], ""))
    return shown


def tables(result: dict[str, Any]) -> Parts:
    """Yield the table of a run."""
    yield stages_table(f"the master's loop in {result['settings']['seconds']:g} s of SET {SHAPE}", result["rows"])


show = Printer(tables)
