"""The processes of one local cell, and their answers."""

import time
from dataclasses import replace
from pathlib import Path
from typing import Any

from ...client.login import Login, Trust
from ...client.password import Password
from ...config.cell import CellConfig
from ...config.password import read_password
from ...host.tolerance import PROBLEM
from ...server.members import on_this_machine
from ...spec.levels import LEVEL_MAX
from ..errors import CommandFailed
from ..health.findings import ENDED, Finding, finding_of
from ..health.report import report
from ..health.summary import AWAY, findings_of
from ..health.verdict import HINT
from ..remote.query import Asker, Info, Member
from .child import Child
from .signals import Signals

ASK_TIMEOUT_S = 1.0


def _is_of(info: Info, cell: CellConfig) -> bool:
    return info["cell_id"] is None or int(info["cell_id"], 16) == cell.id


class Replicas:
    """The processes of one cell."""

    def __init__(
        self, cell: CellConfig, directory: Path, core: str | None, *, restart: bool, signals: Signals, is_new: bool
    ) -> None:
        self._configured = cell
        self.restart = restart
        self.signals = signals
        self.is_new = is_new  # then it is ready only with the highest level, which its first master proposes
        password = read_password(cell)
        renewable = Password(password, lambda: read_password(cell)) if password else None
        self.takes_variables = not password and not is_new  # for its login
        login = Login.of_environment() if self.takes_variables else Login(password=password, renewable=renewable)
        trust = Trust.of_replica(cell.tls_dir, cell.replicas[0].name) if cell.tls_dir else None
        self.asker = Asker(ASK_TIMEOUT_S, replace(login, trust=trust))
        self.children = [Child(cell.path, replica.name, directory, core) for replica in cell.replicas]
        self.follow()
        self.ready = False
        self.infos: list[Info | None] = []  # of the members, at the last poll

    def follow(self) -> None:
        """Take the members that the replicas have recorded. A removed one is not started again."""
        self.cell = on_this_machine(self._configured)
        self.members = [
            Member(replica.name, replica.client, str(replica.peer), str(replica.admin),
                   "voter" if replica in self.cell.voters else "learner", replica.witness)
            for replica in self.cell.replicas
        ]  # fmt: skip
        names = {replica.name for replica in self.cell.replicas}
        self.children = [child for child in self.children if child.name in names or child.is_running()]

    def pause(self, most: float) -> float:
        """Return the seconds until the next restart, or `most` if that is sooner."""
        delays = [child.restart_at - time.monotonic() for child in self.children if self.restart]
        return max(0.0, min([most, *delays]))

    def poll(self) -> dict[str, Any]:
        """Query all replicas, and return the report. Restart those that died, also while another one hangs."""
        self.supervise()
        self.follow()
        asked = self.asker.begin(self.members)
        asked.add_done_callback(lambda _: self.signals.wake())
        while not asked.done() and not self.signals.wait(self.pause(ASK_TIMEOUT_S)):
            self.supervise()
        # Another cell may have these ports.
        infos = self.infos = [info if info and _is_of(info, self.cell) else None for info in asked.result()]
        by_name = {member.name: info for member, info in zip(self.members, infos, strict=True)}
        for child in self.children:
            if (info := by_name.get(child.name)) is not None and info["process_id"] == child.pid:
                child.answers()
        result = report(self.cell.name, self.members, infos)
        # The master counts on a replica for a lease after its end, and a line that is printed then would stay wrong.
        down = sum(member.is_voter and info is None for member, info in zip(self.members, infos, strict=True))
        result["failures_tolerated"] = min(result["failures_tolerated"], max(0, result["failures_configured"] - down))
        result["problems"] += [child.problem for child in self.children if child.problem and child.name in by_name]
        result["problems"] += self.asker.refusals()
        return result

    def supervise(self) -> None:
        """Check which children have ended, and restart those whose back-off is over. Raises CommandFailed."""
        for child in self.children:
            if child.has_ended():
                if child.refused() and not self.ready:
                    raise CommandFailed(child.problem)
                if not self.restart and not any(other.is_running() for other in self.children):
                    raise CommandFailed("no replica is left running")
            if self.restart and child.should_restart():
                child.restart()

    def findings(self, result: dict[str, Any]) -> list[Finding]:
        """Return those of `status`, with how a process has ended in place of the problems that follow from it."""
        ended = {child.problem: child.name for child in self.children if child.problem in result["problems"]}
        found = [finding_of(ENDED, PROBLEM, problem, [name]) for problem, name in ended.items()]
        for one in findings_of(result):
            is_trouble = one["severity"] == PROBLEM or one["kind"] in AWAY
            is_explained = is_trouble and {*one["replicas"]} & {*ended.values()}
            is_early = one["severity"] == HINT and not self.ready  # a new cell may still have its first level
            if not (one["text"] in ended or is_explained or is_early):
                found.append(one)
        return found

    @property
    def clients(self) -> str:
        """The addresses that serve clients, as a list for a command."""
        return ",".join(str(replica.client) for replica in self.cell.full_replicas)

    def has_master(self, result: dict[str, Any]) -> bool:
        """Return whether it has one. Another process may have the port of a replica that will fail for that reason."""
        own = [child for child in self.children if child.name == result["master"]]
        return bool(result["master"]) and all(child.answered for child in own)

    def is_whole(self, result: dict[str, Any]) -> bool:
        """Return whether all answer, and in a new cell also vote: one that starts after the first election rebuilds."""
        is_founded = result["level"] == LEVEL_MAX and all(row["voting"] for row in result["replicas"])
        return all(child.answered for child in self.children) and (is_founded or not self.is_new)
