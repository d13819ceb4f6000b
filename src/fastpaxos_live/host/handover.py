"""Passes the mastership on, and waits for the outcome. The core's `log/handover.py` has the course of one attempt."""

from ..spec import handover_codes as H
from .context import Context
from .runtime import Cancelled, sleep

# These may be gone a moment later, as just after a replica's start. An attempt that fails so hardly delays a request.
PASSING = frozenset({H.HAND_UNREACHABLE, H.HAND_LAGS, H.HAND_UNABLE, H.HAND_NO_MAJORITY})

REASONS = {
    H.HAND_RELEASED: "the master has stepped down, but no successor has taken over yet",
    H.HAND_NOT_MASTER: "this replica is not the master",
    H.HAND_LEVEL: (
        "a hand-over needs a higher level of the cell. When all replicas run the new version, raise it with "
        "`fastpaxos-live upgrade finish`"),
    H.HAND_UNDER_WAY: "another hand-over is under way",
    H.HAND_NO_VOTER: "only another voting member can take over",
    H.HAND_UNREACHABLE: "the successor is not connected, or does not answer",
    H.HAND_LAGS: "the successor lags behind the master",
    H.HAND_UNABLE: "the successor has just started, is stopping, or has a full or hanging disk",
    H.HAND_NO_MAJORITY: "too few voters can take part in an election now",
    H.HAND_SLOW: "the successor did not store the last entries in time",
    H.HAND_BUSY: "the requests under way did not end in time",
    H.HAND_ABORTED: "the hand-over was aborted",
    H.HAND_DEPOSED: "the mastership ended meanwhile",
}


class HandOverFailed(Exception):
    """The mastership was not passed on. `reason` is a code of spec/handover_codes.py, and the text is for users."""

    def __init__(self, reason: int) -> None:
        super().__init__(REASONS[reason])
        self.reason = reason


async def hand_over(context: Context, to: int = 0, timeout_s: float | None = None) -> int:
    """Make that replica the master, or the best one for 0; return the new master. Raises HandOverFailed.

    Until the time-out this waits for a successor to be ready, while the cell serves. With a time-out of 0 there is one
    attempt. If the successor fails at the last moment, the result is another replica, or even this one.
    """
    replica, limits = context.replica, context.limits
    end = context.now() + (limits.hand_over_s if timeout_s is None else timeout_s)
    while (outcome := await attempt(context, replica.hand_over(to))) != H.HAND_RELEASED:
        if outcome not in PASSING or context.now() + limits.hand_over_retry_s >= end:
            raise HandOverFailed(outcome)
        await sleep(limits.hand_over_retry_s)
    return await successor(context)


async def attempt(context: Context, outcome: int) -> int:
    """Wait for the end of the attempt that began with this result of `hand_over`; return its outcome.

    The core bounds its time. Cancelling the task aborts it.
    """
    if outcome != H.HAND_BEGUN:
        return outcome
    context.touch()
    try:
        while (outcome := context.replica.hand_over_state().outcome) == H.HAND_BEGUN:
            await sleep(context.limits.hand_over_poll_s)
    except Cancelled:
        context.replica.abort_hand_over()
        context.touch()
        raise
    return outcome


async def successor(context: Context) -> int:
    """Wait until this replica, which has stepped down, knows the next master; return it. Raises HandOverFailed."""
    end = context.now() + context.limits.hand_over_s
    while not (master := context.replica.hand_over_state().master):
        if context.now() >= end:
            raise HandOverFailed(H.HAND_RELEASED)
        await sleep(context.limits.hand_over_poll_s)
    context.log.info("the mastership was handed over", master=master)
    return master


async def hand_over_before_stop(context: Context) -> None:
    """Pass the mastership on, if this replica has it and a successor is ready. A stop does not wait for one."""
    try:
        await hand_over(context, timeout_s=0)
    except HandOverFailed as error:
        if error.reason not in (H.HAND_NOT_MASTER, H.HAND_LEVEL, H.HAND_NO_VOTER):
            context.log.info("stopping without a hand-over", reason=str(error))
