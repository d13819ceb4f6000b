"""What people read in place of the source's own names, which JSON and metrics keep."""

from ...server.edge.stages import LABELS


def stage_label(stage: str) -> str:
    """Return the label of a stage of the loop."""
    return LABELS.get(stage, stage)


def kind_label(kind: str) -> str:
    """Return the label of a kind of function in a flame graph."""
    return "server" if kind == "edge" else kind


def function_label(name: str) -> str:
    """Return the label of a function in a flame graph. Real ones keep their names, by which they can be looked up."""
    return "compiled loop" if name == "edge" else name
