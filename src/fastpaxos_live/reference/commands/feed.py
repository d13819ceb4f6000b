"""FPL.CURSOR and FPL.STOPCHANGES, which begin and end the history of changes for the whole cell."""

from ...codec.reply import OK, bulk
from ...spec.limits import USERS_AT
from ..store.feed import HISTORY_KEY, Position
from .call import Call


def reply_cursor(history: int, position: Position) -> bytes:
    return bulk(b"%d-%d-%d" % (history, *position))


def run_cursor(call: Call) -> bytes:
    """Return the position of this very operation, from which on every replica keeps the changes."""
    feed = call.all.shared.feed
    if not feed.history:
        feed.keep(max(call.time_ms, 1))
        call.all.of(USERS_AT).put(HISTORY_KEY, feed.history.to_bytes(8, "little"), 0)
    return reply_cursor(feed.history, (feed.instance, feed.number))


def run_stopchanges(call: Call) -> bytes:
    call.all.end_history()
    return OK
