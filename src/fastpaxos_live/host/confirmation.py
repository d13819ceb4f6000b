"""For work that must see all acknowledged writes, as a read does: a master waits until it is confirmed."""

from .context import Context
from .runtime import sleep

POLL_S = 0.001


async def is_confirmed(context: Context, timeout_s: float) -> bool:
    """Return whether this replica is the master, and has all that was acknowledged before the call."""
    replica, deadline = context.replica, context.now() + timeout_s
    round = replica.confirm()
    context.touch()
    pause_s = POLL_S
    while True:
        await sleep(pause_s)  # also for a lease, which only a later turn checks by the present time
        if replica.is_confirmed(round):
            return True
        if context.now() >= deadline or not replica.status()["serving"]:
            return False
        pause_s = min(2 * pause_s, timeout_s / 8)
