"""FPL.CHANGES: the changes of keys after a cursor (docs/develop/watch.md)."""

from collections.abc import Callable

from ...host.changes import BadQuery, parse_query
from ...interfaces import ReplicaDriver
from ..reply import LATER, CommandError
from ..request import Request


class FeedCommands:
    """Parses FPL.CHANGES, which the core then answers."""

    def __init__(self, replica: ReplicaDriver, touch: Callable[[], None]) -> None:
        self._replica = replica
        self._touch = touch

    def fpl_changes(self, request: Request) -> object:
        try:
            self._replica.watch_changes(request.client.conn, parse_query(request.args[1:]))
        except BadQuery as error:
            raise CommandError(str(error)) from None
        self._touch()
        return LATER
