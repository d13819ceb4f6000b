"""SHUTDOWN: the same stop as after SIGTERM."""

from ...host.runtime import Runtime
from ...host.saving import Saving
from ...interfaces import ReplicaDriver
from ..arguments import SYNTAX, option
from ..reply import OK, CommandError
from ..request import Request
from ..system import System
from ..waiting import Future
from .client import REPLIES

OPTIONS = frozenset((b"NOSAVE", b"SAVE", b"NOW", b"FORCE", b"ABORT"))
FAILED = "ERR Errors trying to SHUTDOWN. Check logs."


class ShutdownCommands:
    """The command that stops a replica."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, system: System, saving: Saving) -> None:
        self._replica = replica
        self._log = runtime.log
        self._system = system
        self._saving = saving
        self._waiting: list[Future[bool]] = []  # one for each SHUTDOWN SAVE; it gets whether the replica stops

    async def shutdown(self, request: Request) -> object:
        options = set(map(option, request.args[1:]))
        if options - OPTIONS or b"ABORT" in options and len(options) > 1 or {b"SAVE", b"NOSAVE"} <= options:
            raise CommandError(SYNTAX)
        if b"ABORT" in options:
            return self._abort()
        client = request.client
        self._log.info("SHUTDOWN", client=client.address, user=client.user, options=b" ".join(sorted(options)).decode())
        if b"SAVE" in options:
            await request.shield(self._save_and_stop(request, options))
        else:
            self._stop(request, options)  # the log has every write
        return OK

    async def _save_and_stop(self, request: Request, options: set[bytes]) -> None:
        stops: Future[bool] = Future()

        def on_saved(has_failed: bool) -> None:
            if has_failed and b"FORCE" not in options and stops.value is None:
                self._log.error("SHUTDOWN SAVE failed, the replica goes on", reason=self._saving.refusal)
            stops.set(not has_failed or b"FORCE" in options)

        self._waiting.append(stops)
        self._saving.waiting.append(on_saved)
        if not self._saving.busy:
            self._saving.ask()
        await stops.get()
        self._waiting.remove(stops)
        if not stops.value:
            raise CommandError(FAILED)
        self._stop(request, options)

    def _stop(self, request: Request, options: set[bytes]) -> None:
        # As in Redis the client gets no reply: the end of its connection tells it that the replica serves no more.
        if request.client.is_open:
            self._replica.mute_client(request.client.conn, REPLIES.index(b"OFF"))
        self._system.stop(b"NOW" in options)

    def _abort(self) -> object:
        undecided = [stops for stops in self._waiting if stops.value is None]
        if not undecided:
            raise CommandError("ERR No shutdown in progress.")
        for stops in undecided:
            stops.set(False)
        return OK
