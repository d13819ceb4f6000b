"""The verdict of `status --check`, from reports as `status` makes them.

A master counts on a follower for a lease after it last heard it, and for seconds after it began to lag. So one report
without problems proves little. A second one, more than a lease later, shows that the same processes have answered the
same master in between, and have applied all that was committed at the first.
"""

import time
from collections.abc import Callable
from typing import Any

from ..remote.retries import Waiting

Report = dict[str, Any]

HEALTHY, DEGRADED, UNAVAILABLE = "healthy", "degraded", "unavailable"
HINT = "hint"  # the severity of a finding that only the tools make
EXIT_CODES = {HEALTHY: 0, UNAVAILABLE: 1, DEGRADED: 3}  # 2 is wrong usage

LEASES_BETWEEN = 1.5  # of what is left of the master's lease, which ends before the followers' grants
BETWEEN_S_MIN = 0.25


def check(look: Callable[[], Report], wait_s: float = 0.0) -> Report:
    """Return the report that decides. Try again for `wait_s` seconds while the cell is not healthy."""
    deadline, waiting = time.monotonic() + wait_s, Waiting()
    while True:
        result = look()
        if result["health"] == HEALTHY:
            time.sleep(max(BETWEEN_S_MIN, LEASES_BETWEEN * _master(result)["lease_ms_left"] / 1000))
            result = confirmed(result, look())
        if result["health"] == HEALTHY or time.monotonic() >= deadline:
            return result
        waiting.pause("; ".join(result["problems"]))


def confirmed(first: Report, second: Report) -> Report:
    """Return the second report, with the problems that only a comparison with the first, healthy one shows."""
    if second["health"] != HEALTHY:
        return second
    master, problems = _master(first), []
    if (second["master"], _master(second)["epoch"]) != (first["master"], master["epoch"]):
        problems.append(f"{second['master']} has just become master")
    pids = {row["name"]: row["pid"] for row in first["replicas"] if row["standing"] != "learner"}
    for row in second["replicas"]:
        if row["standing"] == "learner":
            continue
        if row["name"] not in pids:
            problems.append(f"{row['name']} has just become a voter")
        elif row["pid"] != pids[row["name"]]:
            problems.append(f"{row['name']} has just restarted")
        elif (lag := master["instance_committed"] - row["instance_applied"]) > 0:
            problems.append(f"{row['name']} lags by at least {lag} instances")
    return second | {"problems": problems, "health": DEGRADED if problems else HEALTHY}


def _master(result: Report) -> dict[str, Any]:
    return next(row for row in result["replicas"] if row["name"] == result["master"])
