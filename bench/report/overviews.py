"""The pictures that sum up a sweep, a load, or the paper's table 1."""

from pathlib import Path

from . import machine, paper, seconds
from .figures import panels_to_png
from .kinds import Result, sweep_curves, sweep_panels, table1_dots


def draw(result: Result, directory: Path) -> list[Path]:
    """Write KIND.png, and for a sweep of a second core sweep-CORE.png; return the paths. Raises OSError."""
    remarks = "".join(f" ({text})" for text in (machine.emulation(result), machine.busy_remark(result)) if text)
    rows = result["rows"]
    if result["kind"] == "load":
        title = f"The load {result['settings'].get('workload', '')}".strip() + remarks
        return [panels_to_png(title, [pair], directory / "load.png") for pair in seconds.figures([result])]
    if result["kind"] == "table1":
        title = f'Table 1 of "Paxos Made Live": workers x size of their writes, with {paper.database_text(result)}. '
        title += f"The paper has five servers; here the replicas share one machine{remarks}"
        dots = table1_dots(rows)
        pairs = [dots[at : at + 2] for at in range(0, len(dots), 2)] if len(dots) % 2 == 0 else [dots]
        return [panels_to_png(title, pairs, directory / "table1.png")]
    drawn: list[Path] = []
    for core in dict.fromkeys(row["core"] for row in rows):
        mine = [row for row in rows if row["core"] == core]
        title = "Batch limits and fsync policies. Loads are clients x pipeline; bars span the middle half of the rounds"
        if not (panels := sweep_panels(result, core)):
            title, panels = "Fsync policies", [[curves] for curves in sweep_curves(mine)]
        name = f"sweep-{core}.png" if drawn else "sweep.png"
        drawn.append(panels_to_png(title + remarks, panels, directory / name))
    return drawn
