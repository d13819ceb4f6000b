"""`python -m bench reads`: what `reads = "everywhere"` gains for GET at a follower, and costs for SET."""

from contextlib import ExitStack
from pathlib import Path
from typing import Any, NamedTuple

from rich.console import Console

from fastpaxos_live.testing import Cell, wait_until

from ..load import generator, redis_benchmark
from ..load.errors import LoadError
from ..load.generator import Load
from ..load.measuring import Steps, medians
from ..load.redis_benchmark import Shape
from ..report import results
from ..report.tables import Parts, Printer
from ..systems import distance
from ..systems.contestants import SHIPPED
from .beside import RATIO, SHARED, contest

ON, OFF = "everywhere", "quorum"
SHAPES = (Shape(1, 1), Shape(50, 1), Shape(50, 16))


class Place(NamedTuple):
    """Where a load goes."""

    reads: str  # the setting of the cell
    role: str


# By command: its share of reads, and the places. The last one is compared with the first.
LOADS = {
    "GET": (1.0, (Place(ON, "master"), Place(OFF, "follower"), Place(ON, "follower"))),
    "95 % GET": (0.95, (Place(OFF, "follower"), Place(ON, "follower"))),
    "SET": (0.0, (Place(OFF, "master"), Place(ON, "master"))),
}


def run(rounds: int, seconds: float, console: Console) -> dict[str, Any]:
    """Measure two cells in turns, with progress on `console`. Raises LoadError."""
    total = rounds * len(SHAPES) * sum(len(places) for _, places in LOADS.values())
    with results.workspace() as (directory, facts), ExitStack() as stack, Steps(total, console) as step:
        cells = {reads: _filled(stack, directory / reads, reads) for reads in (OFF, ON)}
        rows = [_row(cells, command, shape, rounds, seconds, step) for command in LOADS for shape in SHAPES]
    return results.result("reads", facts, {"rounds": rounds, "seconds": seconds}, rows)


def _filled(stack: ExitStack, directory: Path, reads: str) -> Cell:
    cell = distance.new_cell(stack, directory, 0, limits=SHIPPED, reads=reads)
    cell.start()
    distance.wait_started(cell)
    redis_benchmark.fill(cell.ports[cell.master()])
    return cell


def _row(
    cells: dict[str, Cell], command: str, shape: Shape, rounds: int, seconds: float, step: Steps
) -> dict[str, Any]:
    share, places = LOADS[command]
    found: dict[Place, list[dict[str, float]]] = {place: [] for place in places}
    for _ in range(rounds):  # alternating, so that a slow minute hits all alike
        for place in places:
            step(f"{command} {shape} {_name(place)}")
            found[place].append(_measure(cells[place.reads], place, Load(shape, share), seconds))
    of = {_name(place): medians(runs) for place, runs in found.items()}
    ratio = of[_name(places[-1])]["rps"] / of[_name(places[0])]["rps"]
    return {"command": command, "clients": shape.clients, "depth": shape.depth, "results": of, "ratio": ratio}


def _measure(cell: Cell, place: Place, load: Load, seconds: float) -> dict[str, float]:
    master = cell.master()
    followers = [i for i in cell.ids if i != master]
    if place.reads == ON:
        wait_until(lambda: all(cell.info(i)["sub_lease_held"] for i in followers), "sub-leases")
    found = generator.measure(cell.ports[master if place.role == "master" else followers[0]], load, seconds)
    if cell.master() != master:
        raise LoadError("the master changed during a measurement")
    return found.flawless(_name(place)).figures()


def _name(place: Place) -> str:
    return f"{place.role}, {'on' if place.reads == ON else 'off'}"


def tables(result: dict[str, Any]) -> Parts:
    """Yield the figures of a run, and its conditions."""
    yield contest(result, "requests/s", RATIO)
    yield f'on: reads = "{ON}". Ratio: for GET of a follower to the master, else of on to off. {SHARED}'


show = Printer(tables)
