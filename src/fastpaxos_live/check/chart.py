"""The way to a violation as a message sequence chart in plain text: a column for each replica, a line for each step."""

from typing import Any

WIDTH = 34
SHOWN = ("number", "instance", "commit", "sent", "accepted", "high", "value", "lease", "yes")


def number_text(number: int) -> str:
    """Return a number of the explored world as round.replica."""
    return f"{number >> 2}.{number & 3}" if number else "0"


def field_text(name: str, value: int) -> str:
    """Return a field as `n=2.1` or `instance=1`, with numbers as round.replica."""
    if name in ("number", "accepted"):
        return f"{name[0]}={number_text(value)}"
    return f"{name}={value}"


def chart(steps: list[tuple[str, int, Any, list[str], list[dict]]]) -> str:
    """Return the chart of these steps, which `Explorer.replay` returned."""
    replicas = len(steps[0][4]) if steps else 0
    lines = ["step  " + "".join(f"replica {r}".ljust(WIDTH) for r in range(1, replicas + 1))]
    before: list[dict] = []
    for index, (kind, replica, what, rows, states) in enumerate(steps, 1):
        if isinstance(what, dict):
            shown = " ".join(field_text(name, what[name]) for name in SHOWN if what[name])
            text = f"{what['sender']} > {what['type']} {shown}"
        elif kind == "teach":
            text = f"learns from {what}"
        elif kind == "install":
            text = f"installs a snapshot of {what}"
        elif kind == "part":
            text = f"{what} > a part of an Accept"
        elif kind == "challenge":
            text = f"refused by {what}" if what else "due to boost"
        else:
            text = kind
        cells = [""] * replicas
        cells[replica - 1] = text
        lines.append(f"{index:4}  " + "".join(cell.ljust(WIDTH) for cell in cells).rstrip())
        if rows:
            cells[replica - 1] = "  " + ", ".join(rows)
            lines.append("      " + "".join(cell.ljust(WIDTH) for cell in cells).rstrip())
        now = states[replica - 1]
        if before:
            changed = [f"{name}={now[name]}" for name in now if now[name] != before[replica - 1][name]]
            if changed:
                cells[replica - 1] = "  " + " ".join(changed)
                lines.append("      " + "".join(cell.ljust(WIDTH) for cell in cells).rstrip())
        before = states
    return "\n".join(lines)
