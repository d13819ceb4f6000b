"""SAVE, BGSAVE and their relatives: the snapshots of one replica."""

from ...host.saving import Saving
from ..arguments import SYNTAX
from ..reply import OK, CommandError, Simple
from ..request import Request
from ..waiting import Future

IN_PROGRESS = "ERR Background save already in progress"


async def await_snapshot(saving: Saving) -> str:
    """Wait for the snapshot under way, or else for a new one. Return why it has failed, or "" if it has not."""
    failure: Future[str] = Future()
    saving.waiting.append(lambda has_failed: failure.set(saving.refusal if has_failed else ""))
    if not saving.busy:
        saving.ask()
    return await failure.get() or ""


class SavingCommands:
    """The commands that take snapshots."""

    def __init__(self, saving: Saving) -> None:
        self._saving = saving

    async def save(self, request: Request) -> object:
        # Only this client waits: the replica serves all others meanwhile.
        if self._saving.busy:
            raise CommandError(IN_PROGRESS)
        if failure := await await_snapshot(self._saving):
            raise CommandError(f"ERR no snapshot was taken: {failure}")
        return OK

    def bgsave(self, request: Request) -> object:
        options = [argument.upper() for argument in request.args[1:]]
        if options == [b"CANCEL"]:
            return self._cancel()
        if options not in ([], [b"SCHEDULE"]):
            raise CommandError(SYNTAX)
        if self._saving.busy and not options:
            raise CommandError(IN_PROGRESS)
        return Simple(f"Background saving {self._ask(request)}")

    def bgrewriteaof(self, request: Request) -> object:
        # A snapshot compacts the log.
        return Simple(f"Background append only file rewriting {self._ask(request)}")

    def lastsave(self, request: Request) -> object:
        return self._saving.last

    def _ask(self, request: Request) -> str:
        # Asks for a snapshot, and returns Redis's word for what happens.
        is_later = self._saving.busy or request.in_transaction
        self._saving.ask()
        return "scheduled" if is_later else "started"

    def _cancel(self) -> object:
        # Redis has no such option; the texts are those of Valkey.
        if not self._saving.busy:
            raise CommandError("ERR Background saving is currently not in progress or scheduled")
        self._saving.cancel()
        if self._saving.cancelled:
            return Simple("Background saving cancelled")
        return Simple("Scheduled background saving cancelled")
