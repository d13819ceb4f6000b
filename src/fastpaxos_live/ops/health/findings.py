"""A finding is a record in the form of the causes that replicas report. Whoever finds a fact gives it its kind."""

from collections.abc import Sequence
from typing import Any

from ...host.tolerance import PROBLEM
from .verdict import HINT, Report

Finding = dict[str, Any]

# Kinds that only the tools find.
REPLICA = "replica"  # any trouble of one replica
SILENCE = "no_answer"
ENDED = "ended"  # the process of a local replica
NO_SERVICE, WEAKENED = VERDICTS = "no_master", "tolerance"  # what follows from the other problems
EXPLANATION = "explanation"  # of the table of `status`


def finding_of(kind: str, severity: str, said: str, replicas: Sequence[str] = ()) -> Finding:
    return {"kind": kind, "severity": severity, "replicas": list(replicas), "text": said, "remedy": ""}


def records_in(report: Report) -> list[Finding]:
    """Return the findings behind the problems and hints of a report. A caller may have added some as plain text."""
    known = {one["text"]: one for one in report.get("findings", ())}
    return [
        dict(known.get(said) or finding_of(kind, severity, said))
        for key, kind, severity in (("problems", REPLICA, PROBLEM), ("hints", EXPLANATION, HINT))
        for said in report.get(key, ())]
