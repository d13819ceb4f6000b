"""Which settings hold in a cell, by its INFO."""

from collections.abc import Iterator, Sequence
from typing import Any

from ...config.settings import LARGE_ELECTION_TIMEOUT_MS
from ..cluster.survey import record_of
from ..remote.query import Info


def record_in(info: Info, field: str) -> dict[str, str]:
    """Return the settings that a field lists."""
    return record_of(info[field]) if info.get(field) else {}


def summary(master: Info | None) -> dict[str, Any] | None:
    """Return for `doctor` the policy, and the settings that replace the configured ones; None if that is unknown."""
    if master is None or "fsync" not in master:
        return None
    own = record_in(master, "settings_replaced")
    of_file = {"fsync": master["fsync"]} | record_in(master, "settings_of_file")
    return {name: {"value": value, "source": "file", "after_reset": value} for name, value in of_file.items()} | {
        name: {"value": value, "source": "cell", "after_reset": own.get(name)}
        for name, value in record_in(master, "settings_of_cell").items()} | {
        name: {"value": value, "source": "trial", "after_reset": None}
        for name, value in record_in(master, "settings_of_trial").items()}


def differences(answers: Sequence[Info]) -> list[str]:
    """Return a warning if the files of the replicas differ in settings that should hold for the whole cell."""
    found = [record_in(info, "settings_of_file") for info in answers if "settings_of_file" in info]
    logged = {name for info in answers for name in record_in(info, "settings_of_cell")}  # some replicas may lag
    names = sorted(name for name in {name for one in found for name in one} - logged
                   if len({one.get(name) for one in found}) > 1)
    if not names:
        return []
    loss = ", so a failover may evict keys" if {"maxmemory", "maxmemory-policy"} & {*names} else ""
    return [f"the files of the replicas differ in {', '.join(names)}{loss}: make them equal, or use `config set`"]


def of_large_values(answers: Sequence[Info]) -> Iterator[str]:
    """Yield a warning for each way in which the cell does not suit the large values that some replica allows."""
    found = {str(info["replica"]): record_in(info, "settings_of_large_values") for info in answers}
    if not any(found.values()):
        return
    if len({(one.get("value_bytes_max"), one.get("request_bytes_max")) for one in found.values()}) > 1:
        yield "the replicas differ in value_bytes_max or request_bytes_max, so some refuse large values"
    hasty = [name for name, one in found.items() if one and int(one["election_timeout_ms"]) < LARGE_ELECTION_TIMEOUT_MS]
    if hasty:
        yield (
            f"a large value may depose the master: raise election_timeout_ms to {LARGE_ELECTION_TIMEOUT_MS} at "
            f"{', '.join(hasty)}")
