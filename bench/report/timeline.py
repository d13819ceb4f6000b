"""The picture of `bench outage`: writes over time, with a row for each system and a column for each fault."""

from pathlib import Path
from typing import Any

from .figures import COLOURS, GRID, INK, PNG_DPI
from .machine import busy_remark
from .results import Row

FAULTS = {"kill": "kill -9 of the master", "cut": "the master and its client are cut off"}
FILE = "outage.png"
ABOUT = "Writes over time through a kill of the master and a partition, with what each system lost"


def draw(result: dict[str, Any], directory: Path) -> Path:
    """Write the picture into a directory, and return its path."""
    from matplotlib.figure import Figure

    names = list(dict.fromkeys(row["system"] for row in result["rows"]))
    offered = result["settings"]["clients"] * 1000 / result["settings"]["interval_ms"]
    drawing = Figure(figsize=(9, 1.2 + 1.05 * len(names)), layout="constrained")
    grid = drawing.subplots(len(names), len(FAULTS), sharex=True, sharey=True, squeeze=False)
    for row in result["rows"]:
        _panel(grid[names.index(row["system"])][list(FAULTS).index(row["fault"])], row, offered)
    for name, (first, *_) in zip(names, grid, strict=True):
        label = f"fastpaxos_live, {name}" if name.startswith("cell") else name
        first.set_ylabel(label.replace(", ", ",\n"), rotation=0, ha="right", va="center", weight="bold")
    for title, top, bottom in zip(FAULTS.values(), grid[0], grid[-1], strict=True):
        top.set_title(title, fontsize=11, weight="bold")
        bottom.set_xlabel("seconds after the fault")
    grid[0][0].set_xlim(result["rows"][0]["times_s"][0], min(row["times_s"][-1] for row in result["rows"]))
    handles, labels = grid[0][0].get_legend_handles_labels()
    drawing.legend(handles, labels, loc="outside lower center", ncols=3, frameon=False, title=busy_remark(result))
    directory.mkdir(parents=True, exist_ok=True)
    drawing.savefig(directory / FILE, dpi=PNG_DPI)
    return directory / FILE


def _panel(axes: Any, row: Row, offered: float) -> None:
    labels = "writes/s, acknowledged and kept", "acknowledged and lost"
    axes.stackplot(row["times_s"], row["kept_rps"], row["lost_rps"], labels=labels, colors=COLOURS, step="post", lw=0)
    axes.axvspan(0, row["mended_s"], color=GRID, zorder=0, label="the fault lasts")
    style = {"color": COLOURS[1], "weight": "bold"} if row["lost"] else {"color": INK}
    axes.text(0.12, 1.2 * offered, f"{row['lost']:,} lost, pause {row['pause_ms']:,.0f} ms", **style)
    axes.set(ylim=(0, 1.5 * offered), yticks=(0, offered))
    axes.spines[["top", "right"]].set_visible(False)
