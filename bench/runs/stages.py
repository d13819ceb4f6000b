"""`python -m bench stages`: the master's profile under SET 50 x 16, as a result that can be saved and compared."""

from typing import Any

from rich.console import Console

from fastpaxos_live.ops.errors import CommandFailed
from fastpaxos_live.ops.profile.measure import loaded_cell, measure
from fastpaxos_live.server.edge.stages import DOES

from ..load.measuring import Steps
from ..load.redis_benchmark import LoadError, Shape
from ..report import machine, results
from ..report.tables import new_table, print_notes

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
    rows = [{key: row[key] for key in ("stage", "share", "ns_per_operation")} for row in master["stages"]]
    return results.result("stages", facts, {"seconds": seconds}, rows)


def show(result: dict[str, Any], console: Console) -> None:
    """Print the table of a run and the conditions of the run."""
    title = f"the master's loop in {result['settings']['seconds']:g} s of SET {SHAPE}"
    table = new_table(title, "stage", "share", "ns an operation")
    table.add_column("what the loop does")
    for row in result["rows"]:
        nanoseconds = f"{row['ns_per_operation'] or 0:,.0f}"
        table.add_row(row["stage"], f"{row['share']:.1%}", nanoseconds, DOES.get(row["stage"], ""))
    console.print(table)
    print_notes(console, *machine.lines(result))
