"""Shows and changes the settings of a serving cell, or of all cells of its cluster."""

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import Any

import redis

from ..client.login import Login
from ..client.requests import means
from ..config.logged import Row, setting_named, tried_named
from ..config.settings import BY_NAME
from ..host.settings import FSYNC_POLICY
from ..spec.outcomes import Outcome
from ..text import InputError
from . import feedback
from .cluster.cells import Cluster, Remote
from .errors import CommandFailed
from .health.settings import record_in
from .remote.query import Asker, Member, Survey, best_informed, trouble_text
from .remote.retries import PATIENCE_S, NotYet, Waiting, retried

TIMEOUT_S = 15.0  # of a change, which may have to sync much
FOLLOW_S = 5.0  # for the replicas outside the majority

Result = dict[str, Any]


class Target:
    """One cell. Its methods raise CommandFailed."""

    def __init__(self, asker: Asker, address: str, login: Login) -> None:
        self._asker, self._login, self._survey = asker, login, Survey(asker, address)
        self.look()

    def look(self) -> None:
        """Ask all replicas."""
        self.name, members, infos = self._survey.ask()
        self.answers = {member: info for member, info in zip(members, infos, strict=True) if info}
        self.silent = [member.name for member in members if member not in self.answers]
        if not self.answers:
            raise NotYet(self._asker.no_answer(*(member.client for member in members)))
        self.info = best_informed([*self.answers.values()])
        self.best = next(member for member, info in self.answers.items() if info is self.info)

    def ask(self, member: Member, *words: str) -> Any:
        """Return the reply to FPL.CONFIG."""
        request = (word.encode(errors="surrogateescape") for word in words)
        try:
            with self._login.connect(member.client, socket_timeout=TIMEOUT_S) as connection:
                return connection.execute_command("FPL.CONFIG", *request)
        except redis.ResponseError as error:
            raise (NotYet if means(error, Outcome.TRANSIENT) else CommandFailed)(f"cell {self.name}: {error}") from None
        except redis.RedisError as error:
            raise NotYet(f"cell {self.name}: {member.name} does not answer: {trouble_text(error)}") from None

    def check_files(self) -> None:
        """Fail unless all replicas are configured with one policy. Without the cell's they would refuse each other."""
        if FSYNC_POLICY not in record_in(self.info, "settings_of_cell"):
            return
        advice = "`config set` changes the policy whatever the files say"
        if self.silent:
            raise CommandFailed(f"cell {self.name}: {', '.join(self.silent)} must answer to reset fsync; {advice}")
        own = {
            member.name: record_in(info, "settings_replaced").get(FSYNC_POLICY, info.get("fsync"))
            for member, info in self.answers.items()}
        if len({*own.values()}) > 1:
            found = ", ".join(f"{name} has {policy}" for name, policy in own.items())
            raise CommandFailed(f"cell {self.name}: the replicas were started with different fsync ({found}); {advice}")

    def change(self, words: Sequence[str], patience_s: float) -> None:
        """Make a request that may be repeated, and give all replicas that answer a moment to follow."""
        waiting, has_failed = Waiting(), False

        def attempt() -> None:
            nonlocal has_failed
            if has_failed:
                self.look()
            has_failed = True
            self.ask(self.best, *words)

        retried(attempt, lambda failure: waiting.pause(str(failure)), patience_s)
        policy = {row.name: row.value for row in self.rows()}[FSYNC_POLICY]  # the rows of a trial come last
        until = time.monotonic() + FOLLOW_S
        while (late := self._late(policy)) and time.monotonic() < until:
            time.sleep(0.01)
        if late or self.silent:
            feedback.warn(f"cell {self.name}: {', '.join(late + self.silent)} will follow after catching up")

    def _late(self, policy: str) -> list[str]:
        self.look()
        wanted = policy, self.info.get("settings_of_cell")
        return [
            member.name for member, info in self.answers.items()
            if (info.get("fsync"), info.get("settings_of_cell")) != wanted]

    def rows(self) -> list[Row]:
        return rows_of(self.ask(self.best, "GET"))

    def result(self, names: Sequence[str]) -> Result:
        return {
            "cell": self.name, "replica": self.best.name, "address": str(self.best.client),
            "settings": {
                row.name: {"value": row.value, "source": row.source, "after_reset": row.own}
                for row in self.rows() if not names or row.name in names},
            "fsync_in_force": {member.name: info.get("fsync") for member, info in self.answers.items()}
            | dict.fromkeys(self.silent),
        }


def rows_of(reply: Any) -> list[Row]:
    """Return the rows in the reply to FPL.CONFIG GET."""
    return [Row(*(word.decode(errors="backslashreplace") for word in row[: len(Row._fields)])) for row in reply]


@contextmanager
def _targets(address: str, is_alone: bool, login: Login | None) -> Iterator[list[Target]]:
    login = login or Login.of_environment()
    with closing(Asker(login=login)) as asker:
        given = Target(asker, address, login)
        if is_alone or "cluster_id" not in given.info:
            yield [given]
            return
        try:
            with closing(Cluster([Remote.around(given.info, login)])) as cluster:
                cluster.settle()  # it refuses a restored copy, whose map leads to the live cells
                cells = sorted(cluster.cells.values(), key=str)
        except CommandFailed as error:
            raise CommandFailed(f"{error}; --one-cell leaves out the other cells of the cluster") from None
        yield [Target(asker, ",".join(map(str, cell.addresses)), login) for cell in cells]


def _names(words: Sequence[str], name_of: Callable[[str], str] = setting_named) -> list[str]:
    try:
        return [*map(name_of, words)]
    except ValueError as error:
        raise InputError(str(error)) from None


def show(address: str, names: Sequence[str] = (), *, is_alone: bool = False, login: Login | None = None) -> Result:
    """Return the JSON of `config`, for these settings or all. Raises CommandFailed, InputError."""
    names = _names(names)
    with _targets(address, is_alone, login) as cells:
        return {"cells": [cell.result(names) for cell in cells]}


def change(
    address: str, values: Mapping[str, object], *, is_alone: bool = False, wait_s: float = PATIENCE_S,
    login: Login | None = None,
) -> Result:
    """Give the settings these values, and return them as `show` does."""
    names = _names([*values])
    for name, value in zip(names, values.values(), strict=True):
        if value == "" and _is_size(name):
            feedback.warn(f"{name} has an empty value, which counts as 0")
    pairs = (str(word) for pair in zip(names, values.values(), strict=True) for word in pair)
    with _targets(address, is_alone, login) as cells:
        return _change_all(cells, ["SET", *pairs], names, wait_s)


def begin_trial(
    address: str, values: Mapping[str, object], seconds: int, *, is_alone: bool = False, wait_s: float = PATIENCE_S,
    login: Login | None = None,
) -> Result:
    """Put these values into force for that long, and return them as `show` does. Without values, end the trial."""
    names = _names([*values], tried_named)
    pairs = (str(word) for pair in zip(names, values.values(), strict=True) for word in pair)
    with _targets(address, is_alone, login) as cells:
        return _change_all(cells, ["TRY", str(seconds), *pairs], names, wait_s)


def reset(
    address: str, names: Sequence[str], *, is_alone: bool = False, wait_s: float = PATIENCE_S,
    login: Login | None = None,
) -> Result:
    """Let each replica's own values of these settings hold again, and return them as `show` does."""
    names = _names(names)
    with _targets(address, is_alone, login) as cells:
        for cell in cells if FSYNC_POLICY in names else ():
            cell.check_files()
        return _change_all(cells, ["RESET", *names], names, wait_s)


def _is_size(name: str) -> bool:
    # Only a size takes an empty value for a number.
    try:
        return BY_NAME[name].parse("") == "0"
    except ValueError:
        return False


def _change_all(cells: Sequence[Target], words: Sequence[str], names: Sequence[str], wait_s: float) -> Result:
    for done, cell in enumerate(cells):
        try:
            cell.change(words, wait_s)
        except CommandFailed as error:
            more = f"; {done} of {len(cells)} cells have the change, so run the command again"
            raise CommandFailed(f"{error}{more * bool(done)}") from None
    return {"cells": [cell.result(names) for cell in cells]}
