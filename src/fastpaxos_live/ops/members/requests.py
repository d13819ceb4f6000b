"""Requests about the members of a cell (FPL.MEMBER), sent to whichever replica is its master."""

import json
from typing import Any

import redis

from ...client.login import Login, refusal_of
from ...codec.reply import UNKNOWN_COMMAND
from ...host.member_changes import Request
from ...spec.levels import LEVEL_MIN
from ...text import Address, parse_address
from ..errors import CommandFailed
from ..remote.cell import RemoteCell
from ..remote.query import Asker, OldCell, trouble_text
from ..remote.retries import NotYet, Waiting

View = dict[str, Any]
"""The reply to FPL.MEMBER LIST."""

ANSWER_S = 30.0  # the master's own waits within one change are shorter
PATIENCE_S = 20.0  # for an election, or for another change to end


class Denied(CommandFailed):
    """A replica has answered that the user lacks a right."""


class Remote(RemoteCell):
    """A cell whose members are listed or changed."""

    patience_s = PATIENCE_S

    def __init__(self, addresses: str, login: Login | None = None) -> None:
        """Ask as that user; by default as that of the environment. Raises InputError."""
        super().__init__((login or Login.of_environment()).addresses(addresses), ANSWER_S, login)
        self._quick = Asker(login=login)
        self.waiting = Waiting()
        self.is_unsure = False  # a change may have been made without a reply

    def close(self) -> None:
        self._quick.close()
        super().close()

    def members(self) -> View:
        """Return the master's view; without a master, that of another replica. Raises CommandFailed."""
        found: View | None = None
        troubles: dict[Address, CommandFailed] = {}
        for address in self.candidates():
            try:
                view = self._list(address)
            except OldCell:
                raise
            except CommandFailed as error:
                troubles[address] = error
                continue
            if found is None or view["serving"] or view["instance"] > found["instance"]:
                found = view
                rows = sorted(view["members"], key=lambda row: row["name"] != view["master"])
                self.note_members([address, *(parse_address(row["client"]) for row in rows)])
            if view["serving"]:
                break
        if found is None:
            if denied := next((error for error in troubles.values() if isinstance(error, Denied)), None):
                raise denied
            causes = dict.fromkeys(map(str, troubles.values()))
            text = f"no replica answers at {','.join(map(str, troubles))}: {', '.join(causes)}"
            raise NotYet(text) if self.named else CommandFailed(text)
        return found

    def _list(self, address: Address) -> View:
        connection = self._quick.connection(address)
        try:
            view: View = json.loads(connection.execute_command("FPL.MEMBER", "LIST"))
            why = self.stranger(address, view)
        except redis.exceptions.NoPermissionError as error:
            raise Denied(str(error)) from None
        except redis.ResponseError as error:
            if UNKNOWN_COMMAND not in str(error):
                raise CommandFailed(refusal_of(error) or str(error)) from None
            self._quick.ask(address)  # which refuses an old cell
            raise CommandFailed("not a fastpaxos-live replica") from None
        except Exception as error:  # redis-py fails in many ways on the replies of other services
            connection.close()
            raise CommandFailed(trouble_text(error)) from None
        if why:
            raise CommandFailed(why)
        if view["level"] < LEVEL_MIN:
            self._quick.ask(address)  # the cell is old, or this replica is new
        return view

    def master(self) -> View:
        """Return the master's view. Raises CommandFailed."""
        view = self.members()
        if view["serving"]:
            return view
        if master := next((row for row in view["members"] if row["name"] == view["master"]), None):
            raise NotYet(f"the master {master['name']} does not serve at {master['client']}")
        raise NotYet(f"a change needs a master, and there is none: see `fastpaxos-live status {self.addresses[0]}`")

    def why_not_ready(self, client: str) -> str:
        """Return what the member with that client address says of itself, if it answers."""
        return str((self._quick.ask(parse_address(client)) or {}).get("not_ready_reason", ""))

    def send(self, *words: str | int) -> Any:
        """Send a request to the replica whose view was returned last, and return the reply. Raises CommandFailed."""
        try:
            return self.connection().execute_command(*words)
        except redis.exceptions.TryAgainError as error:
            raise NotYet(str(error)) from None
        except redis.ResponseError as error:
            code, _, reason = str(error).partition(" ")
            self.is_unsure |= code == "UNKNOWN"
            raise (NotYet(reason) if code in ("TRYAGAIN", "UNKNOWN") else CommandFailed(str(error))) from None
        except redis.RedisError as error:
            self.is_unsure = True
            raise NotYet(f"no reply from the master at {self.addresses[0]}: {trouble_text(error)}") from None

    def after_failure(self, failure: Exception) -> None:
        self.waiting.pause(str(failure))

    def change(self, request: Request, wait_s: float = PATIENCE_S) -> View:
        """Have the master carry out a request, and return the members after it. Raises CommandFailed."""
        def attempt() -> View:
            self.master()
            view: View = json.loads(self.send("FPL.MEMBER", "CHANGE", *words_of(request)))
            return view

        return self.at_master(attempt, wait_s)


def words_of(request: Request) -> list[str]:
    """Return the arguments of FPL.MEMBER CHANGE."""
    words = [word for text in request.add for word in ("ADD", *text.split())]
    words += [word for text in request.move for word in ("MOVE", *text.split())]
    words += [word for name in request.promote for word in ("PROMOTE", name)]
    words += [word for name in request.remove for word in ("REMOVE", name)]
    return words + ["FORCE"] * request.force + ["DRYRUN"] * request.dry_run
