"""The tables of a cell and of a cluster."""

from collections.abc import Sequence
from datetime import timedelta
from typing import Any

from rich.cells import cell_len
from rich.console import Console, ConsoleOptions, Group, RenderResult
from rich.text import Text

from ...host.cluster.slots import count, slots_text
from ...host.tolerance import NOTE, PROBLEM
from ...ops.cluster.overview import SERVING
from ...ops.health import verdict as health
from ...ops.health.summary import AWAY, cell_verdict, cluster_verdict, findings_of, role_of
from ...ops.words import counted, counted_slots, number_text, size_text
from ...spec.cluster import SLOTS_OF_CLUSTER
from ...text import escape
from .style import GAP, STYLES, Lines, bare_table, labelled, remedy

ROLE_STYLES = {"master": "bold green", "candidate": "yellow", "down": "bold red"}
AT_LEFT = ("name", "client", "role", "voting", "version", "cell", "state", "ranges", "master")
# A narrow terminal drops them in order.
OPTIONAL = ("seqno", "lease", "epoch", "committed", "voting", "applied", "ranges", "copied", "memory", "keys", "lag")
_UP = "up"  # the state of a replica against which nothing is known


class Columns:
    """A table that leaves out whole columns to fit the width of a console, and never a part of a value."""

    def __init__(self, columns: dict[str, list[Text]]) -> None:
        self._columns = columns

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        widths = {
            heading: max(cell_len(str(cell)) for cell in (heading, *cells)) for heading, cells in self._columns.items()
        }
        for heading in OPTIONAL:
            if heading in widths and sum(widths.values()) + GAP * (len(widths) - 1) > options.max_width:
                del widths[heading]
        table = bare_table()
        for heading in widths:
            table.add_column(heading, justify="left" if heading in AT_LEFT else "right", overflow="fold")
        for cells in zip(*(self._columns[heading] for heading in widths), strict=True):
            table.add_row(*cells)
        yield table


def title(report: dict[str, Any]) -> str:
    """Return the first line. It tells of hosts only where fewer of them may fail than of the replicas."""
    tolerated, of_hosts = report["failures_tolerated"], report.get("host_failures_tolerated")
    return (
        f"cell {report['cell']}: master {report['master'] or 'none'}, "
        f"tolerates {tolerated} of {report['failures_configured']} failures"
        + (f" of processes, {of_hosts} of hosts" if of_hosts is not None and of_hosts < tolerated else "")
    )


def advice(causes: Sequence[dict[str, Any]]) -> list[Text]:
    """Return a line for each cause, and one for its remedy unless it is harmless."""
    return [
        line for cause in causes
        for line in (labelled(cause["severity"], cause["text"]), *remedy(cause["remedy"] * (cause["severity"] != NOTE)))
    ]  # fmt: skip


def cell_table(report: dict[str, Any], rates: dict[str, float] | None = None, *, paxos: bool = False) -> Group:
    """Return the result of `report` for people; `rates` are operations/s by replica name."""
    return cell_view(report, findings_of(report), rates, paxos=paxos)


def cell_view(
    report: dict[str, Any], findings: Sequence[dict[str, Any]], rates: dict[str, float] | None, *, paxos: bool = False
) -> Group:
    columns: dict[str, list[Text]] = {}
    # Just after a replica's end, the others know only that their links to it are down.
    down = {row["name"] for row in report["replicas"] if row["role"] == "down"}
    causes = [one for one in report.get("causes", ()) if one["kind"] in AWAY or down.isdisjoint(one["replicas"])]
    for row in report["replicas"]:
        values = {"name": row["name"], "client": row["client"], "role": role_of(row)}
        values |= _paxos_values(row) if paxos else _values(row, causes)
        if not paxos and any(each.get("witness") for each in report["replicas"]):
            values["copied"] = None if row["copy_age_s"] is None else f"{timedelta(seconds=row['copy_age_s'])} ago"
        if rates is not None:
            values["op/s"] = f"{rates[row['name']]:,.0f}" if row["name"] in rates else None
        styles = {"role": ROLE_STYLES.get(row["role"], ""), "state": "" if values.get("state") == _UP else "yellow"}
        for heading, value in values.items():
            columns.setdefault(heading, []).append(Text(text(value), styles.get(heading, "")))
    return _view(title(report), columns, [labelled(report["health"], cell_verdict(report)), *advice(findings)])


def _view(heading: str, columns: dict[str, list[Text]], lines: Sequence[Text]) -> Group:
    return Group(Lines(Text(text(heading))), Columns(columns), Lines(*lines))


def _state(row: dict[str, Any], causes: Sequence[dict[str, Any]]) -> str:
    # As `stateOf` in page.js.
    for cause in causes:
        if row["name"] in cause["replicas"] and (cause["severity"] == PROBLEM or cause["kind"] in AWAY):
            return str(cause["kind"]).replace("_", " ")
    if row["role"] == "down":
        return "no answer"
    return _UP if row["ready"] or row["standing"] == "learner" else "not ready"


def _values(row: dict[str, Any], causes: Sequence[dict[str, Any]]) -> dict[str, object]:
    lag = None if row["lag"] is None else f"{row['lag']:,}"
    return {"state": _state(row, causes), **_data_values(row), "lag": lag}


def _data_values(row: dict[str, Any]) -> dict[str, object]:
    if row["keys"] is None:
        return {"keys": None, "memory": None}
    return {"keys": f"{row['keys']:,}", "memory": size_text(row["used_memory"])}


def _paxos_values(row: dict[str, Any]) -> dict[str, object]:
    return {
        "seqno": number_text(row["sequence_number"]),
        "epoch": row["epoch"],
        "committed": row["instance_committed"],
        "applied": row["instance_applied"],
        "lease": f"{row['lease_ms_left']}ms" if row["lease_ms_left"] else None,
        "voting": "yes" if row["voting"] else "no",
    }


def text(value: object) -> str:
    """Return a value for a terminal. It may be anything that the other end of a connection sent."""
    return "-" if value is None else escape(str(value))


def cluster_table(cluster: dict[str, Any], findings: Sequence[dict[str, Any]] | None = None) -> Group:
    """Return the result of `overview` for people, with these findings in place of its causes."""
    columns: dict[str, list[Text]] = {}
    for row in cluster["cells"]:
        for heading, value in _cell_values(row).items():
            style = STYLES.get(str(value), "bold red") if heading == "state" else ""
            columns.setdefault(heading, []).append(Text(text(value), style))
    lines = [labelled(*cluster_verdict(cluster))]
    for one in cluster["causes"] if findings is None else findings:
        lines += [labelled(one["severity"], one["text"]), *remedy(one["remedy"])]
    lines += [labelled("move", line) for row in cluster["cells"] if (line := _activity(row))]
    served = f"{counted(len(cluster['cells']), 'cell')}, {cluster['slots_served']} of {SLOTS_OF_CLUSTER} slots served"
    return _view(f"cluster {cluster['id'] or 'none'}: {served}", columns, lines)


def _cell_values(row: dict[str, Any]) -> dict[str, object]:
    state = row["state"] if row["state"] != SERVING else health.DEGRADED if row["problems"] else health.HEALTHY
    return {
        "cell": row["name"], "state": state, "slots": row["slot_count"], "ranges": slots_text(row["slots"], 2),
        **_data_values(row), "master": row["master"], "client": row["address"],
        "tolerates": f"{row['failures_tolerated']} of {row['failures_configured']}" if row["master"] else None,
    }  # fmt: skip


def _activity(row: dict[str, Any]) -> str:
    if move := row["move"]:
        verb = "copies" if row["phase"] == "loading" else "has copied, and waits for,"
        done = "" if move["keys"] is None else f": {counted(move['keys'], 'key')} and {size_text(move['bytes'])} so far"
        slots = f"{counted_slots(count(move['slots']))} ({slots_text(move['slots'], 4)})"
        return f"{row['name']} {verb} {slots} from {move['source']}{done}"
    if row["phase"] == "sweeping":
        return f"{row['name']} deletes keys of other cells"
    return f"{row['name']} sends keys to another cell" if row["sending"] else ""
