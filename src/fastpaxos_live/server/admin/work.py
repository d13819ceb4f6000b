"""Divides the busy time of a loop by kind of work and by command, from two readings of its /profile.

The edge times each stage always, and within it each long activity. The rest of a stage is divided as in the rounds in
which all activities were timed.
"""

import re
from collections import Counter
from collections.abc import Mapping
from typing import Any

from ...spec.operations import NAMES

Reading = Mapping[str, Any]

KINDS = {
    "system calls": "receives and sends, with TLS; wakes the log writer",
    "parsing": "turns requests into operations",
    "batching": "admits writes to a batch, and closes it",
    "checksum": "computes and checks those of log entries and frames",
    "log append": "copies entries into the log's next write",
    "acceptor": "handles the messages of Paxos",
    "apply": "changes the store, and makes the replies of writes",
    "reads": "executes reads, and makes their replies",
    "scripts": "runs Lua, and requests on copies of their keys",
    "connections": "takes events, and queues replies",
    "upkeep": "runs timers, and tidies and checks the store",
    "snapshots": "encodes the data",
    "python": "answers INFO and the like, pub/sub, the admin port",
    "waiting": "has work but no processor, or waits for the GIL",
}
"""What the loop does in each kind of work."""

_OF_ACTIVITY = {"recv": "system calls", "send": "system calls", "append": "log append"}
# The kind of the time in a stage that no lap names.
_OF_STAGE = {
    "sort": "connections",
    "peers": "acceptor",
    "clients": "connections",
    "calls": "python",
    "turn": "batching",
    "disk": "log append",
    "send_peers": "acceptor",
    "send_clients": "connections",
    "outside": "python",
}


def _gain(first: Mapping[str, int], second: Mapping[str, int]) -> dict[str, int]:
    return {name: count - first.get(name, 0) for name, count in second.items() if count > first.get(name, 0)}


def _long_ns(first: Reading, second: Reading, stage: str) -> dict[str, int]:
    # Returns the activities of a stage that were always timed.
    before, after = (
        {**one["long_ns"]["stages"][stage], "waiting": one["long_ns"]["waiting"].get(stage, 0)}
        for one in (first, second)
    )
    return _gain(before, after)


def script_row(name: str) -> str:
    """Return the name of the row of a script with that digest, or of a function."""
    return f"script {name[:8]}" if re.fullmatch("[0-9a-f]{40}", name) else f"function {name}"


def _scripts(first: Reading, second: Reading, key: str) -> dict[str, int]:
    # Returns the time or the runs of each script or function, by the name of its row.
    before, after = (
        {script_row(name): of[key] for name, of in one["long_ns"].get("scripts", {}).items()} for one in (first, second)
    )
    return _gain(before, after)


def activities_ns(first: Reading, second: Reading, stage: str) -> dict[str, float]:
    """Return the time of each activity in a stage; "other" has what no lap names."""
    short = _gain(first["short_ns"]["stages"][stage], second["short_ns"]["stages"][stage])
    long = _long_ns(first, second, stage)
    rest = max(0, second["stages_ns"][stage] - first["stages_ns"][stage] - sum(long.values()))
    short = short or {"other": 1}
    return {name: long.get(name, 0) + rest * short.get(name, 0) / sum(short.values()) for name in short | long}


def kinds_ns(first: Reading, second: Reading) -> dict[str, float]:
    """Return the time of each of KINDS."""
    found = dict.fromkeys(KINDS, 0.0)
    for stage, usual in _OF_STAGE.items():
        for activity, ns in activities_ns(first, second, stage).items():
            found[usual if activity == "other" else _OF_ACTIVITY.get(activity, activity)] += ns
    found["snapshots"] = min(found["python"], second["snapshots_ns"] - first["snapshots_ns"])
    found["python"] -= found["snapshots"]
    return found


def commands_ns(first: Reading, second: Reading) -> dict[str, float]:
    """Return the time that each command has taken in the core, the longest first.

    The parts of a transaction, and the writes of another master, are known only by their operations, such as `incrby`
    for INCR. Each script has its own row, and EVALSHA keeps the time to find it and to apply its writes.
    """
    stages = [stage for stage in _OF_STAGE if stage != "outside"]
    before, after = first["short_ns"]["stages"], second["short_ns"]["stages"]
    short = sum(sum(_gain(before[stage], after[stage]).values()) for stage in stages)
    long = sum(sum(_long_ns(first, second, stage).values()) for stage in stages)
    busy = sum(second["stages_ns"][stage] - first["stages_ns"][stage] for stage in stages)
    found = Counter(_scripts(first, second, "ns"))
    for key, scale in ("short_ns", max(0, busy - long) / max(1, short)), ("long_ns", 1):
        for name, ns in _gain(first[key]["commands"], second[key]["commands"]).items():
            found[name] += round(ns * scale)
        for code, ns in _gain(first[key]["opcodes"], second[key]["opcodes"]).items():
            found[NAMES.get(int(code), f"operation {code}")] += round(ns * scale)
    return dict(found.most_common())


def work_between(first: Reading, second: Reading) -> dict[str, Any]:
    """Return `kinds` and `commands` of a profile; nothing if the readings lack the times of activities."""
    if "long_ns" not in first:
        return {}
    elapsed_ns = second["time_ns"] - first["time_ns"]
    count = second["operations"] - first["operations"]
    calls = _gain(first["requests"], second["requests"]) | _scripts(first, second, "runs")
    return {
        "kinds": [
            {"kind": kind, "share": ns / elapsed_ns, "ns_per_operation": ns / count if count else None}
            for kind, ns in kinds_ns(first, second).items()
        ],
        "commands": [
            {
                "command": name,
                "share": ns / elapsed_ns,
                "calls": calls.get(name),
                "ns_per_call": ns / calls[name] if name in calls else None,
            }
            for name, ns in commands_ns(first, second).items()
        ],
    }
