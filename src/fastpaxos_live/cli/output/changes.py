"""What `up` prints while it runs: a few lines for each thing that happens.

A replica that restarts passes through several problems within a second or two, and none needs anybody's attention. So
the end of a process, a new master and a new verdict are told at once, and the other findings only if they last.
"""

import re
from collections.abc import Iterable, Mapping, Sequence

from rich.text import Text

from ...host.tolerance import NOTE, PROBLEM
from ...ops.health.findings import ENDED, Finding
from ...ops.health.verdict import HEALTHY, HINT
from .style import labelled, remedy

LASTING_S = 3.0  # a finding is told once it has held for so long, and so is its end
_PROGRESS = re.compile(r"\d+ (?=instances|%|s left|ms\b)")  # figures that change while a finding stays the same


class Changes:
    """Compares each state of a cell or cluster with what has been told of it."""

    def __init__(self) -> None:
        self.told: dict[str, Finding] = {}  # by their texts without progress
        self._differs_at: dict[str, float] = {}  # since when a finding has held untold, or has been gone
        self._masters: dict[str, str] = {}
        self._health = self._verdict = ""
        self.has_table = False  # a live table shows the findings, so they need no lines

    def lines(
        self, now: float, health: str, verdict: str, masters: Mapping[str, str], findings: Sequence[Finding]
    ) -> list[Text]:
        """Return what is new. `masters` has a text for each cell that has one; without `health` there is no verdict."""
        found = {_PROGRESS.sub("", one["text"]): one for one in findings if one["severity"] != NOTE}
        self._differs_at = {key: self._differs_at.get(key, now) for key in found.keys() ^ self.told.keys()}
        lasting = {key for key, since in self._differs_at.items() if now >= since + LASTING_S}
        new = {
            key: one for key, one in found.items()
            if key not in self.told and (key in lasting or one["kind"] == ENDED or one["severity"] == HINT)}
        ends = [labelled(PROBLEM, one["text"]) for one in new.values() if one["kind"] == ENDED]
        lines = ends + [labelled("master", said) for cell, said in masters.items() if said != self._masters.get(cell)]
        resolved = self._forget(found, lasting, health)
        gist = _PROGRESS.sub("", verdict)
        has_cause = any(one["severity"] == PROBLEM for one in (*new.values(), *resolved))
        if health and (health != self._health or has_cause and gist != self._verdict):
            lines.append(labelled(health, verdict))
            self._health, self._verdict = health, gist
        self._masters = dict(masters)
        details = [
            line for one in new.values() if one["kind"] != ENDED
            for line in (labelled(one["severity"], one["text"]), *remedy(one["remedy"]))]
        details += [labelled("resolved", one["text"]) for one in resolved]
        self.told |= new
        self._differs_at = {key: at for key, at in self._differs_at.items() if (key in found) != (key in self.told)}
        return lines if self.has_table else lines + details

    def _forget(self, found: Mapping[str, Finding], lasting: set[str], health: str) -> list[Finding]:
        """Forget the told findings that are over, and return those whose end is news."""
        problems = {key: one for key, one in found.items() if one["severity"] == PROBLEM}
        has_others = not problems.keys().isdisjoint(self.told)  # so no `healthy` will follow
        gone = {key: one for key, one in self.told.items() if key not in found}
        resolved = []
        for key, one in gone.items():
            is_implied = one["severity"] == PROBLEM and (health == HEALTHY or _is_replaced(one, problems.values()))
            if one["severity"] == HINT or is_implied or one["kind"] == ENDED and not has_others:
                del self.told[key]
            elif one["kind"] == ENDED or key in lasting:
                resolved.append(self.told.pop(key))
        return resolved


def _is_replaced(old: Finding, problems: Iterable[Finding]) -> bool:
    """Return whether one of its replicas has another problem now."""
    # A process that is back has passing problems, so only another end replaces its end.
    later = (each for each in problems if old["kind"] != ENDED or each["kind"] == ENDED)
    return any({*old.get("replicas", ())} & {*each.get("replicas", ())} for each in later)
