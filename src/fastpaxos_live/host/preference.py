"""Returns the mastership to the replica that `[cell] prefer` names, so that a cluster's masters stay spread out."""

from collections.abc import Callable
from contextlib import suppress

from .context import Context
from .handover import HandOverFailed, hand_over, is_brief


async def prefer(
    context: Context, name: str, is_busy: Callable[[], bool], is_sick: Callable[[int], bool] = lambda id: False
) -> None:
    """Hand over to that replica whenever it has followed this master for `preferred_s`, until the process stops."""
    limits, since = context.limits, context.now()
    while not await context.stopping.wait(limits.preferred_s / 30):
        status = context.replica.status()
        id = next((seat.id for seat in context.roster.seats.values() if seat.name == name), 0)
        if id not in status["followers"] or id not in status["heard"] or id in status["lagging"] or is_sick(id):
            since = context.now()
        elif context.now() >= since + limits.preferred_s and not is_busy() and is_brief(context):
            since = context.now()
            with suppress(HandOverFailed):
                await hand_over(context, id)
