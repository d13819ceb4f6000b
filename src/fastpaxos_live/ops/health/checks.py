"""Sorts the findings of a report into the checks of `doctor`."""

from typing import Any

from ...host.tolerance import NOTE, PROBLEM, WARNING
from . import memory
from . import verdict as health
from .findings import EXPLANATION, NO_SERVICE, REPLICA, WEAKENED, Finding, finding_of, records_in
from .notes import REFUSALS, RIGHTS

OK, FAILED, UNKNOWN = "ok", "failed", "unknown"

CHECKS = {
    "majority": ("a master has a majority", "no_majority no_master crash_wait clock_wait"),
    "answers": ("each replica answers here, and is ready", "replica"),
    "voters": ("each voter acknowledges, and keeps up",
               "never_heard misspelled refused missing silent unheard unreported lagging rebuilding stopping starved"),
    "links": ("the voters reach each other", "no_link lossy_link slow_link"),
    "members": ("the voters are an odd number, and nobody else wants in", "even_size stranger learner"),
    "hosts": ("no voters share a host or a disk", "shared_host local"),
    "disks": ("the disks are durable, have space, and sync within a sixth of a lease",
              "disk_full disk_stalled disk_overdue disk_damaged disk_lost disk_moved disk_healed slow_disk volatile"),
    "memory": (f"the data takes at most {memory.PERCENT} % of the memory limit, or keys can be evicted",
               "memory memory_short"),
    "clocks": ("the clocks agree in time and rate", "clock_offset clock_drift cell_time"),
    "versions": ("all run one version, and no upgrade is unfinished", "version"),
    "secret": ("no change of the secret is unfinished", "secret"),
    "certificates": ("no replica's certificate has expired, or is due for renewal", "certificate"),
    "import": ("no copy from Redis is unfinished", "import"),
    "state": ("the replicas have the same data", "diverged"),
    "processors": ("no loop is saturated while cores are idle", "saturated"),
    "files": ("the replicas take the same settings of the cell from their files", "unequal_files"),
    "founding": ("no replica would found a second cell if it lost its disk", "sole_founder"),
    "rights": ("each user that may read all data may also take a backup", RIGHTS),
    "limits": ("no limit has refused a request or a connection for a day", REFUSALS),
}  # fmt: skip
"""By name: what the check asks for, and the kinds of causes that belong to it."""
CHECK_OF = {kind: name for name, (_, kinds) in CHECKS.items() for kind in kinds.split()}
# These can't pass if a voter is silent.
NEED_ALL = (
    "links", "hosts", "disks", "clocks", "versions", "secret", "certificates", "state", "processors", "files",
    "founding", "limits",
)  # fmt: skip
NEED_FACTS = ("hosts", "clocks")  # can't pass unless a master has the facts of all

OF_CLUSTER = {
    "cells": ("each cell of the cluster answers, and has its full tolerance",
              "cell_silent cell_no_master cell_degraded cell_unreachable"),
    "memories": ("the memory of no other cell is nearly full", "cell_memory"),
    "renewals": ("no certificate of another cell is due for renewal", "cell_certificate"),
    "slots": ("each slot has exactly one cell that is in service", "rival copy no_map suspended wiped foreign unowned"),
    "functions": ("the cells have the same functions", "functions"),
    "users": ("the cells have the same users", "users"),
    "settings": ("each cell has `cluster = true`, and prefers only a member", "unguarded prefer unequal"),
    "masters": ("the masters are spread over the machines", "crowded"),
}  # fmt: skip


def diagnosis(report: health.Report, *, is_strict: bool = False) -> dict[str, Any]:
    """Return the JSON of `doctor`, from that of `status`. With `is_strict`, a certificate that is due fails."""
    found: dict[str, list[Finding]] = {name: [] for name in CHECKS}
    for finding in findings(report):
        name = CHECK_OF.get(finding["kind"], "voters")  # a later version may know more kinds
        found[name].append(_weighed(finding, is_strict))
    has_facts = report["host_failures_tolerated"] is not None
    has_all = all(row["role"] != "down" for row in report["replicas"] if row["standing"] != "learner")
    has_memory = any(row["role"] == "master" and row["used_memory"] is not None for row in report["replicas"])

    def result(name: str) -> str:
        if any(finding["severity"] != NOTE for finding in found[name]):
            return FAILED
        if found[name]:
            return NOTE
        lacks = name in NEED_ALL and not has_all or name in NEED_FACTS and not (has_facts and report["master"])
        return UNKNOWN if lacks or name == "memory" and not has_memory or not report["replicas"] else OK

    checks = [
        {"name": name, "asks": asks, "result": result(name), "findings": found[name]}
        for name, (asks, _) in CHECKS.items()
    ]  # fmt: skip
    same = (
        "cell", "master", "master_not_answering", "failures_tolerated", "failures_configured",
        "host_failures_tolerated", "settings", "cluster")
    checks += _cluster_checks(report["cluster"], is_strict) if "cluster" in report else []
    return {key: report[key] for key in same if key in report} | {
        "ok": all(check["result"] != FAILED for check in checks), "checks": checks}


def _weighed(finding: Finding, is_strict: bool) -> Finding:
    # A certificate that is due is only a note by default, since nothing is wrong yet.
    is_raised = is_strict and finding["kind"] in ("certificate", "cell_certificate")
    return finding | {"severity": WARNING} if is_raised else finding


def _cluster_checks(cluster: dict[str, Any], is_strict: bool) -> list[dict[str, Any]]:
    checks = []
    has_all = cluster["id"] and all(cell["master"] for cell in cluster["cells"])
    for name, (asks, kinds) in OF_CLUSTER.items():
        found = [_weighed(cause, is_strict) for cause in cluster["causes"] if cause["kind"] in kinds.split()]
        is_known = name in cluster["compared"] if name in ("functions", "users") else has_all
        has_failed = any(cause["severity"] != NOTE for cause in found)
        result = FAILED if has_failed else NOTE if found else OK if is_known else UNKNOWN
        checks.append({"name": name, "asks": asks, "result": result, "findings": found})
    return checks


def findings(report: health.Report) -> list[Finding]:
    """Return the causes that the replicas know, and what shows only from outside."""
    found = [*report["causes"], *(one for one in report.get("notes", ()) if one["kind"] in (RIGHTS, REFUSALS))]
    told = {cause["text"] for cause in found}
    has_reasons = any(cause["severity"] == PROBLEM for cause in found)
    for one in records_in(report):
        kind, said = one["kind"], one["text"]
        if kind == EXPLANATION or said in told or kind == WEAKENED and has_reasons:
            continue
        if kind == NO_SERVICE:
            found.insert(0, one | {"text": said.partition(":")[0]})  # its reasons follow
        elif kind == "renewal":  # nothing is wrong yet
            found.append(finding_of("certificate", NOTE, said))
        elif kind == "saturated":
            found.append(one | {"severity": NOTE})
        elif kind == "no_link":
            found.append(one | {"remedy": "open the network between their peer addresses"})
        else:
            found.append(one | {"severity": WARNING} if one["severity"] == health.HINT else one | {"kind": REPLICA})
    return found
