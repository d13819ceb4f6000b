"""Requests about the members of a cell (FPL.MEMBER), sent to whichever replica is its master."""

import json
import time
from collections.abc import Callable, Iterator
from typing import Any

import redis

from ..host.member_changes import Request
from ..login import Login, refusal_of
from ..text import Address, parse_address
from .errors import CommandFailed
from .health import Waiting
from .query import Asker, _is_older, trouble_text

View = dict[str, Any]
"""The reply to FPL.MEMBER LIST."""

ANSWER_S = 30.0  # the master's own waits within one change are shorter
PATIENCE_S = 20.0  # for an election, or for another change to end


class NotYet(CommandFailed):
    """A later attempt may succeed."""


class Denied(CommandFailed):
    """A replica has answered that the user lacks a right."""


class Remote:
    """The cell at some addresses. It remembers the members, so the replicas at those addresses may leave."""

    def __init__(self, addresses: str, login: Login | None = None) -> None:
        """Ask as that user; by default as that of the environment. Raises InputError."""
        self._given = (login or Login.of_environment()).addresses(addresses)
        self._known: list[Address] = []  # the likeliest master first
        self._cell_id = ""
        self._named: View = {}  # the last answer from a given address
        self._answered = self._given[0]
        self._quick, self._patient = Asker(login=login), Asker(ANSWER_S, login)
        self.waiting = Waiting()
        self.is_unsure = False  # a change may have been made without a reply

    def close(self) -> None:
        self._quick.close()
        self._patient.close()

    def members(self) -> View:
        """Return the master's view; without a master, that of another replica. Raises CommandFailed."""
        found: View | None = None
        troubles: dict[Address, CommandFailed] = {}
        for address in self._candidates():
            try:
                view = self._list(address)
            except CommandFailed as error:
                troubles[address] = error
                continue
            if found is None or view["serving"] or view["instance"] > found["instance"]:
                found = view
                rows = sorted(view["members"], key=lambda row: row["name"] != view["master"])
                self._known = [parse_address(row["client"]) for row in rows]
                self._answered = address
            if view["serving"]:
                break
        if found is None:
            if denied := next((error for error in troubles.values() if isinstance(error, Denied)), None):
                raise denied
            causes = dict.fromkeys(map(str, troubles.values()))
            text = f"no replica answers at {','.join(map(str, troubles))}: {', '.join(causes)}"
            raise NotYet(text) if self._cell_id else CommandFailed(text)
        return found

    def _candidates(self) -> Iterator[Address]:
        asked: set[Address] = set()
        while left := [each for each in (self._answered, *self._known, *self._given) if each not in asked]:
            asked.add(left[0])
            yield left[0]

    def _list(self, address: Address) -> View:
        connection = self._quick.connection(address)
        try:
            view: View = json.loads(connection.execute_command("FPL.MEMBER", "LIST"))
            self._cell_id = self._cell_id or view["cell_id"]
        except redis.exceptions.NoPermissionError as error:
            raise Denied(str(error)) from None
        except redis.ResponseError as error:
            if "unknown command" not in str(error):
                raise CommandFailed(refusal_of(error) or str(error)) from None
            is_replica = self._quick.ask(address) is not None
            old = "its version can't change members; `fastpaxos-live upgrade status` shows what to do"
            raise CommandFailed(old if is_replica else "not a fastpaxos-live replica") from None
        except Exception as error:  # redis-py fails in many ways on the replies of other services
            connection.close()
            raise CommandFailed(trouble_text(error)) from None
        if view["cell_id"] != self._cell_id:  # e.g. behind a tunnel
            raise CommandFailed("a replica of another cell")
        if address in self._given:
            self._named = view
        elif _is_older(view, self._named):
            raise CommandFailed("a replica with the log from before a recovery or restore")
        return view

    def master(self) -> View:
        """Return the master's view. Raises CommandFailed."""
        view = self.members()
        if view["serving"]:
            return view
        if master := next((row for row in view["members"] if row["name"] == view["master"]), None):
            raise NotYet(f"the master {master['name']} does not serve at {master['client']}")
        raise NotYet(f"a change needs a master, and there is none: see `fastpaxos-live status {self._answered}`")

    def why_not_ready(self, client: str) -> str:
        """Return what the member with that client address says of itself, if it answers."""
        return str((self._quick.ask(parse_address(client)) or {}).get("not_ready_reason", ""))

    def send(self, *words: str | int) -> Any:
        """Send a request to the replica whose view was returned last, and return the reply. Raises CommandFailed."""
        try:
            return self._patient.connection(self._answered).execute_command(*words)
        except redis.exceptions.TryAgainError as error:
            raise NotYet(str(error)) from None
        except redis.ResponseError as error:
            code, _, reason = str(error).partition(" ")
            self.is_unsure |= code == "UNKNOWN"
            raise (NotYet(reason) if code in ("TRYAGAIN", "UNKNOWN") else CommandFailed(str(error))) from None
        except redis.RedisError as error:
            self.is_unsure = True
            raise NotYet(f"no reply from the master at {self._answered}: {trouble_text(error)}") from None

    def repeat(self, attempt: Callable[[], View], wait_s: float = PATIENCE_S) -> View:
        """Return the result of the first attempt that does not raise NotYet; after `wait_s` that is raised, too."""
        deadline = time.monotonic() + wait_s
        while True:
            try:
                return attempt()
            except NotYet as reason:
                if time.monotonic() >= deadline:
                    raise
                self.waiting.pause(str(reason))

    def change(self, request: Request, wait_s: float = PATIENCE_S) -> View:
        """Have the master carry out a request, and return the members after it. Raises CommandFailed."""
        def attempt() -> View:
            self.master()
            view: View = json.loads(self.send("FPL.MEMBER", "CHANGE", *words_of(request)))
            return view

        return self.repeat(attempt, wait_s)


def words_of(request: Request) -> list[str]:
    """Return the arguments of FPL.MEMBER CHANGE."""
    words = [word for text in request.add for word in ("ADD", *text.split())]
    words += [word for text in request.move for word in ("MOVE", *text.split())]
    words += [word for name in request.promote for word in ("PROMOTE", name)]
    words += [word for name in request.remove for word in ("REMOVE", name)]
    return words + ["FORCE"] * request.force + ["DRYRUN"] * request.dry_run
