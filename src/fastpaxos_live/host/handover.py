"""Passes the mastership on, and waits for the outcome. The core's `log/handover.py` has the course of one attempt."""

from math import inf

from ..spec import handover_codes as H
from ..spec.limits import HANDOVER_COMMITS
from .context import Context
from .runtime import Cancelled, Task, sleep

# These may be gone a moment later, as just after a replica's start. An attempt that fails so hardly delays a request.
PASSING = frozenset({H.HAND_UNREACHABLE, H.HAND_LAGS, H.HAND_UNABLE, H.HAND_NO_MAJORITY})

ELECTION_COMMITS = 6  # two promises and the first entry, each perhaps behind another sync

REASONS = {
    H.HAND_RELEASED: "the master has stepped down, but no successor has taken over yet",
    H.HAND_NOT_MASTER: "this replica is not the master",
    H.HAND_UNDER_WAY: "another hand-over is under way",
    H.HAND_NO_VOTER: "only another voting member can take over",
    H.HAND_UNREACHABLE: "the successor is not connected, or does not answer",
    H.HAND_LAGS: "the successor lags behind the master",
    H.HAND_UNABLE: "the successor has just started, is stopping, or has a full or hanging disk",
    H.HAND_NO_MAJORITY: "too few voters can take part in an election now",
    H.HAND_SLOW: "the successor did not store the last entries in time",
    H.HAND_BUSY: "the requests under way did not end in time",
    H.HAND_ABORTED: "the hand-over was aborted, or its time ran out",
    H.HAND_DEPOSED: "the mastership ended meanwhile",
}


class HandOverFailed(Exception):
    """The mastership was not passed on. `reason` is a code of spec/handover_codes.py, and the text is for users."""

    def __init__(self, reason: int) -> None:
        super().__init__(REASONS[reason])
        self.reason = reason


def is_brief(context: Context) -> bool:
    """Return whether a successor would serve before requests get errors. On slow disks it would not."""
    return context.commits_s(ELECTION_COMMITS) < context.limits.wait_master_s


async def hand_over(context: Context, to: int = 0, timeout_s: float | None = None) -> int:
    """Make that replica the master, or the best one for 0; return the new master. Raises HandOverFailed.

    Until the time-out this waits for a successor to be ready, while the cell serves. With a time-out of 0 there is one
    attempt. If the successor fails at the last moment, the result is another replica, or even this one. Cancelling the
    task aborts the hand-over, unless this replica has stepped down.
    """
    return await _complete(context, context.replica.hand_over(to), to, timeout_s)


async def _complete(context: Context, outcome: int, to: int, timeout_s: float | None) -> int:
    # Goes on after a first call of the replica's `hand_over` with this result.
    limits = context.limits
    usual_s = limits.hand_over_s + context.commits_s(HANDOVER_COMMITS)
    end = context.now() + (usual_s if timeout_s is None else timeout_s)
    while (outcome := await _attempt(context, outcome, end if timeout_s else inf)) != H.HAND_RELEASED:
        if outcome not in PASSING or context.now() + limits.hand_over_retry_s >= end:
            raise HandOverFailed(outcome)
        await sleep(limits.hand_over_retry_s)
        outcome = context.replica.hand_over(to)
    return await _successor(context)


async def _attempt(context: Context, outcome: int, end: float) -> int:
    # Returns the outcome of the attempt, if one has begun. The core bounds its time, too.
    if outcome != H.HAND_BEGUN:
        return outcome
    context.touch()
    try:
        while context.replica.hand_over_state().outcome == H.HAND_BEGUN and context.now() < end:
            await sleep(context.limits.hand_over_poll_s)
    except Cancelled:
        _abort(context)
        raise
    _abort(context)
    return context.replica.hand_over_state().outcome


def _abort(context: Context) -> None:
    context.replica.abort_hand_over()
    context.touch()


async def _successor(context: Context) -> int:
    began = context.now()
    while not (master := context.replica.hand_over_state().master):
        if context.now() >= began + context.limits.hand_over_s + context.commits_s(ELECTION_COMMITS):
            raise HandOverFailed(H.HAND_RELEASED)
        await sleep(context.limits.hand_over_poll_s)
    context.log.info("the mastership was handed over", master=master)
    return master


async def hand_over_before_stop(context: Context) -> None:
    """Pass the mastership on, if this replica has it and a successor is ready. A stop does not wait for one."""
    outcome = context.replica.hand_over(0)
    try:
        await _complete(context, H.HAND_BEGUN if outcome == H.HAND_UNDER_WAY else outcome, 0, 0)
    except HandOverFailed as error:
        if error.reason not in (H.HAND_NOT_MASTER, H.HAND_NO_VOTER):
            context.log.info("stopping without a hand-over", reason=str(error))


class Failover:
    """A hand-over for which nobody waits, as after the command FAILOVER."""

    def __init__(self) -> None:
        self.error = ""  # why the last one failed
        self._running: tuple[Context, Task] | None = None

    def is_running(self) -> bool:
        return self._running is not None and not self._running[1].ended.is_set

    def state(self) -> str:
        """Return Redis's word for how far it has got."""
        if self._running is None or not self.is_running():
            return "no-failover"
        return "waiting-for-sync" if self._running[0].replica.status()["serving"] else "failover-in-progress"

    def follow(self, context: Context, outcome: int, to: int, timeout_s: float | None) -> None:
        """Go on like `hand_over`, after a first call of the replica's `hand_over` with this result."""

        async def complete() -> None:
            try:
                await _complete(context, outcome, to, timeout_s)
            except HandOverFailed as error:
                self.error = str(error)
                context.log.warning("the hand-over failed", reason=self.error)

        self.error, self._running = "", (context, context.spawn(complete))

    def abort(self) -> bool:
        """Stay master; return False if there is no hand-over, or it is too late."""
        if self._running is None or self.state() != "waiting-for-sync":
            return False
        context, task = self._running
        _abort(context)
        task.cancel()
        self.error = REASONS[H.HAND_ABORTED]
        return True
