"""What a report means, in one sentence and a list of findings."""

from collections.abc import Sequence
from typing import Any

from ...host.tolerance import NOTE, PROBLEM, WARNING
from ...spec.cluster import SLOTS_OF_CLUSTER
from ..cluster.overview import SERVING
from ..words import counted
from . import verdict as health
from .findings import SILENCE, VERDICTS, records_in
from .notes import DURABILITY
from .report import DATA_LOST, LONG_SCRIPT

AWAY = ("missing", "silent", "never_heard", "misspelled", "refused")  # kinds of causes, as in page.js


def cell_verdict(report: dict[str, Any]) -> str:
    """Return what the cell's `health` means right now. `up` prints this alone, so it has its reason."""
    voters = [row for row in report["replicas"] if row["standing"] != "learner"]
    up, tolerated = sum(row["role"] != "down" for row in voters), report["failures_tolerated"]
    things = "replicas" if len(voters) == len(report["replicas"]) else "voters"
    if up < len(voters):
        who = f"{up} of {len(voters)} {things} {'is' if up == 1 else 'are'} up"
    else:
        who = {1: f"the only {things[:-1]} is up", 2: f"both {things} are up"}.get(up, f"all {up} {things} are up")
    if report["health"] == health.HEALTHY:
        return f"{who}, and {tolerated or 'none'} may fail"
    if report["health"] == health.UNAVAILABLE:
        return f"{who}{';' if up < len(voters) else ', but'} {_outage(report)}" if up else _nobody(report)
    if up == len(voters):
        who += f", but {_first_problem(report) or report['master'] + ' does not count on all of them'}"
    if _lacks_space(report, voters):
        return f"{who}; writes are refused, or soon will be"
    if tolerated == report["failures_configured"] > 0:
        return f"{who}; the cell serves"  # the master may still count on one that is down
    return f"{who}; " + (f"{tolerated} more may fail" if tolerated else "the next failure may stop the cell")


def _lacks_space(report: dict[str, Any], voters: Sequence[dict[str, Any]]) -> bool:
    causes = [cause for cause in report["causes"] if cause["kind"] in ("disk_full", "disk_lost")]
    full = {name for cause in causes for name in cause["replicas"]}
    up = {row["name"] for row in voters if row["role"] != "down"}
    return report["master"] in full or bool(up & full) and len(up - full) <= len(voters) // 2


def _nobody(report: dict[str, Any]) -> str:
    return "no voter answers" if any(row["role"] != "down" for row in report["replicas"]) else "no replica answers"


def _first_problem(report: dict[str, Any]) -> str:
    return next((one["text"] for one in findings_of(report) if one["severity"] == PROBLEM), "")


def _outage(report: dict[str, Any]) -> str:
    """Return why a cell with voters that answer does not serve."""
    if report["master"]:
        return f"{report['master']} has lost its lease"
    if name := report.get("master_not_answering"):
        return f"{name} {LONG_SCRIPT}" if report.get("long_step") else f"the master {name} does not answer"
    if DATA_LOST in report["hints"]:
        return "too few have kept their data to elect a master"
    why = _first_problem(report) if all(row["role"] != "down" for row in report["replicas"]) else ""
    return "the cell has no master" + (f": {why}" if why else "")


def _says_more(problem: str, cause: str) -> bool:
    return problem.startswith((f"{cause},", f"{cause} by "))


def findings_of(report: dict[str, Any]) -> list[dict[str, Any]]:
    """Return the report's findings for `status` in the form of causes, the gravest first, and each fact once."""
    causes = [dict(cause) for cause in report.get("causes", ()) if cause["kind"] != "version"]  # a hint says that
    told = {cause["text"] for cause in causes}
    away = {name: cause for cause in causes if cause["kind"] in AWAY for name in cause["replicas"]}
    found = [*causes, *(one for one in report.get("notes", ()) if one["kind"] == DURABILITY)]
    for one in records_in(report):
        name, said = one["replicas"][0] if one["kind"] == SILENCE else None, one["text"]
        if name in away and away[name]["text"].startswith(f"{name} "):
            away[name]["text"] = f"{said}, and{away[name]['text'].removeprefix(name)}"
        elif short := next((cause for cause in causes if _says_more(said, cause["text"])), None):
            short["text"] = said  # the same fact, with its figures
        elif said not in told and one["kind"] not in VERDICTS:
            found.append(one)
    return sorted(found, key=lambda one: {PROBLEM: 0, WARNING: 1, NOTE: 2}.get(one["severity"], 3))


def role_of(row: dict[str, Any]) -> str:
    if row["role"] != "replica":  # which JSON has for all of these
        return str(row["role"])
    return "learner" if row.get("standing") == "learner" else "witness" if row.get("witness") else "follower"


def cluster_verdict(cluster: dict[str, Any]) -> tuple[str, str]:
    """Return the cluster's health, and what it means. Unlike that in JSON, it counts the given cell's problems, too."""
    cells = cluster["cells"]
    if cluster["health"] == health.UNAVAILABLE:
        lost = SLOTS_OF_CLUSTER - cluster["slots_served"]
        return health.UNAVAILABLE, f"{lost} of the slots are not served" if lost else "a cell does not serve"
    if weak := [row for row in cells if row["problems"] or row["state"] != SERVING]:
        first = f"{weak[0]['name']}: " * (len(weak) > 1) + (weak[0]["problems"] or [weak[0]["state"]])[0]
        names = ", ".join(row["name"] for row in weak)
        return health.DEGRADED, f"the cluster serves, with a problem in {names} ({first})"
    if cluster["problems"]:
        return health.DEGRADED, f"the cluster serves, with a problem ({cluster['problems'][0]})"
    who = {1: "the only cell serves", 2: "both cells serve"}.get(len(cells), f"all {len(cells)} cells serve")
    tolerated = min(row["failures_tolerated"] for row in cells)
    return health.HEALTHY, who + (f", and {counted(tolerated, 'replica')} of each may fail" if tolerated else "")
