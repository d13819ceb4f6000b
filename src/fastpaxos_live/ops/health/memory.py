"""When `status` and `doctor` warn of a cell's memory."""

from ..cluster.survey import databases_of
from ..remote.query import Info
from ..words import size_text

PERCENT = 90  # as in the alert FastpaxosMemoryNearlyFull
NEARLY_FULL = f"the data takes over {PERCENT} % of the memory limit"
REMEDY = "delete keys or raise the limit"


def _can_evict(master: Info) -> bool:
    policy, databases = master.get("maxmemory_policy", ""), databases_of(master)
    return policy.startswith("allkeys") or policy.startswith("volatile") and any(int(db["expires"]) for db in databases)


def nearly_full(master: Info | None) -> str:
    """Return the warning, or "". It leaves out the use, or `up` would print it anew with each change."""
    if not master or not master.get("maxmemory") or _can_evict(master):
        return ""
    if 100 * (master["used_memory"] - master.get("mem_not_counted_for_evict", 0)) <= PERCENT * master["maxmemory"]:
        return ""
    return f"{NEARLY_FULL} of {size_text(master['maxmemory'])}, and at the limit writes get -OOM"
