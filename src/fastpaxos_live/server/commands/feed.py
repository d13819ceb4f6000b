"""FPL.CHANGES: the changes of keys after a cursor (docs/develop/watch.md)."""

from ...host.changes import BadQuery, parse_query
from .context import Args, Client, Context
from .reply import LATER, CommandError


def fpl_changes(context: Context, client: Client, args: Args) -> object:
    try:
        context.replica.watch_changes(client.conn, parse_query(args[1:]))
    except BadQuery as error:
        raise CommandError(str(error)) from None
    context.touch()
    return LATER
