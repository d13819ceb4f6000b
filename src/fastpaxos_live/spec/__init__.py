"""The definitions that both cores share: the protocol as state machines, their messages, and tables."""

from pathlib import Path

# In the order in which the machines take an event.
MACHINES = (
    "acceptor", "crash", "majority", "election", "coordinator", "boost", "membership", "reign", "confirmation",
    "handover", "lessor", "holder",
)
TABLES = [
    Path(__file__).parent / f"{name}.py"
    for name in (
        "formats", "limits", "operations", "drops", "levels", "handover_codes", "rights", "events", "pushes",
        "collections", "eviction", "cluster",
    )
]
SPECS = [Path(__file__).parent / f"machines/{name}.py" for name in MACHINES]
MOVE = [Path(__file__).parent / "machines/move.py"]
CONNECTION = [Path(__file__).parent / f"machines/{name}.py" for name in ("replies", "connection")]


def compiled_with(name: str) -> list[Path]:
    """Return the files that are compiled together with the one of this name."""
    return next((files for files in (CONNECTION, MOVE) if name in {path.stem for path in files}), SPECS)
