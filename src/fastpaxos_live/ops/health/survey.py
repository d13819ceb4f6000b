"""Asks a running cell, and its cluster, for a report."""

from typing import Any

from ..cluster.overview import overview
from ..cluster.survey import Reading
from ..errors import CommandFailed
from ..remote.query import Info, Member, Survey
from .report import report, silence

SHOWN_DOWN = "down from here"  # how the hints about such a member begin


class ClusterSurvey(Survey):
    """Keeps its last answers, from which the other cells of a cluster are found."""

    _last: tuple[str, list[Member], list[Info | None]]

    def ask(self) -> tuple[str, list[Member], list[Info | None]]:
        self._last = super().ask()
        return self._last

    def with_cluster(self, result: dict[str, Any]) -> dict[str, Any]:
        """Return the last report, with the key `cluster` if the cell is in one or waits for one."""
        if not result["replicas"] or self._first is None:
            return result
        name, members, infos = self._last
        own = [info for info in infos if info and info["cell_id"] == self._first["cell_id"]]
        if not any("cluster_id" in info or "cluster_awaited" in info for info in own):
            return result
        reading = Reading(self._first["cell_id"], name, members, infos)
        return result | {"cluster": overview([reading], self._asker.login, report)}


def look(cell: Survey) -> dict[str, Any]:
    """Return a report of the cell, with no replicas if none has answered yet."""
    try:
        return surveyed(cell)
    except CommandFailed as error:
        return report("", [], []) | {"cell": None, "failures_configured": None, "problems": [str(error)]}


def surveyed(survey: Survey) -> dict[str, Any]:
    """Return `report` for a running cell, with all that is known of the members that it shows as down."""
    cell, members, infos = survey.ask()
    result = report(cell, members, infos)
    masters = (info for info in infos if info and info["replica"] == result["master"])
    heard = next((str(info["active_replicas"]) for info in masters), "").split(",")
    for member, info, row in zip(members, infos, result["replicas"], strict=True):
        if row["role"] != "down":
            continue
        said = explained = silence(cell, member, info)
        if member in survey.strangers:
            explained = f"{member.name} ({member.client}) {survey.strangers[member]}"
        elif refusal := survey.refusal(member):
            explained += f": {refusal}"
        result["problems"] = [explained if problem == said else problem for problem in result["problems"]]
        if not member.is_voter:
            result["hints"].append(f"{SHOWN_DOWN}: {explained}; it is a learner, on which the cell does not count")
        elif member.name in heard:
            result["hints"].append(
                f"{SHOWN_DOWN}: {result['master']} still hears {member.name}, so the tolerance counts it as up")
    if not any(infos) and (named := survey.ask_named()):
        result["hints"].append(
            f"{SHOWN_DOWN}: {named['replica']} answers at the given address, but no member at the one that it lists. "
            "From outside their network, forward a client port. "
            "If their addresses have changed, tell the cell with `fastpaxos-live member move`")
    return result
