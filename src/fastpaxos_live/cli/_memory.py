"""When `status` and `doctor` warn of a cell's memory. The alert FastpaxosMemoryNearlyFull has the same rule."""

from ._style import size_text
from .query import Info

PERCENT = 90
NEARLY_FULL = f"the data takes over {PERCENT} % of the memory limit"
REMEDY = "delete keys or raise the limit"


def nearly_full(master: Info | None) -> str:
    """Return the warning, or "". It leaves out the use, or `up` would print it anew with each change."""
    if not master or not master.get("maxmemory") or master.get("maxmemory_policy") != "noeviction":
        return ""
    if 100 * (master["used_memory"] - master.get("mem_not_counted_for_evict", 0)) <= PERCENT * master["maxmemory"]:
        return ""
    return f"{NEARLY_FULL}, {size_text(master['maxmemory'])}, beyond which writes get -OOM"
