"""SHUTDOWN: the same stop as after SIGTERM."""

import structlog

from .arguments import SYNTAX, option
from .connection import REPLIES
from .context import Args, Client, Context
from .reply import LATER, OK, CommandError

log = structlog.get_logger()

OPTIONS = frozenset((b"NOSAVE", b"SAVE", b"NOW", b"FORCE", b"ABORT"))
FAILED = "ERR Errors trying to SHUTDOWN. Check logs."


def shutdown(context: Context, client: Client, args: Args) -> object:
    options = set(map(option, args[1:]))
    if options - OPTIONS or b"ABORT" in options and len(options) > 1 or {b"SAVE", b"NOSAVE"} <= options:
        raise CommandError(SYNTAX)
    if b"ABORT" in options:
        return _abort(context)
    log.info("SHUTDOWN", client=client.address, user=client.user, options=b" ".join(sorted(options)).decode())
    if b"SAVE" not in options:  # the log has every write
        return _stop(context, client, b"NOW" in options)

    def saved(failed: bool) -> None:
        if context.shutdowns.pop(client.id, None) is None:
            return
        if failed and b"FORCE" not in options:
            log.error("SHUTDOWN SAVE failed, the replica goes on", reason=context.saving.refusal)
            context.answer(client, CommandError(FAILED))
        else:
            context.answer(client, _stop(context, client, b"NOW" in options))

    context.shutdowns[client.id] = client
    context.saving.waiting.append(saved)
    if not context.saving.busy:
        context.saving.ask()
    return LATER


def _stop(context: Context, client: Client, is_hurried: bool) -> object:
    # As in Redis the client gets no reply, and the end of its connection tells it that the replica serves no more.
    if context.clients.get(client.conn) is client:
        context.replica.mute_client(client.conn, REPLIES.index(b"OFF"))
    context.stop(is_hurried)
    return OK


def _abort(context: Context) -> object:
    if not context.shutdowns:
        raise CommandError("ERR No shutdown in progress.")
    waiting, context.shutdowns = context.shutdowns, {}
    for client in waiting.values():
        context.answer(client, CommandError(FAILED))
    return OK
