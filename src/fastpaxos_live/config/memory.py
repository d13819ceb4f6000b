"""How much memory this process can use, and the default limit for data that follows from it."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from ..spec.limits import REQUEST_SLACK, SNAPSHOT_KEPT_BYTES_MAX
from ..spec.operations import REPLY_BYTES_MAX

GROUPS = Path("/sys/fs/cgroup")  # the control groups of the system, or of the container
OWN_GROUPS = Path("/proc/self/cgroup")  # those of this process
PROCESSES = Path("/proc")
SHARE = 4  # 1/SHARE of the memory may be used for clients at most, and at most the rest for data
PROCESS_BYTES = 72 << 20  # of a replica without data: Python and its libraries, the log in memory, the log's buffers
LARGE_VALUES_BYTES = 512 << 20  # with less memory the default for values is lower: a write needs many copies of one
DATA_BYTES_MIN = 1 << 20  # the default limit for data is never less; 0 would mean that there is no limit

_RECLAIMABLE = "active_file", "inactive_file", "slab_reclaimable"


def memory_bytes(groups: Path = GROUPS, own: Path = OWN_GROUPS) -> int:
    """Return the memory of the machine, or of the smallest control group of this process, such as a container."""
    return min([_machine_bytes(), *(limit for limit, _ in _limited(groups, text_in(own)))])


def free_bytes(groups: Path = GROUPS, own: Path = OWN_GROUPS) -> tuple[int, int]:
    """Return how much more memory this process can take, and the size of the machine or group that allows no more."""
    available = re.search(r"^MemAvailable: +(\d+) kB", text_in(PROCESSES / "meminfo"), re.M)
    found = [(int(available[1]) << 10 if available else _machine_bytes(), _machine_bytes())]
    for limit, directory in _limited(groups, text_in(own)):
        held = held_in(directory)
        found.append((limit - (_anonymous_beside(own) if held is None else held), limit))
    return min(found)


def smallest_group(groups: Path = GROUPS, own: Path = OWN_GROUPS) -> Path | None:
    """Return the directory of the control group whose limit `memory_bytes` returns, if there is one."""
    return min(_limited(groups, text_in(own)), default=(0, None))[1]


def held_in(group: Path) -> int | None:
    """Return the memory of a control group that the kernel can't reclaim, such as that of all processes and sockets."""
    used = text_in(group / "memory.current") or text_in(group / "memory.usage_in_bytes")
    if not used.isdigit():
        return None
    counts = {name: int(size) for name, size in re.findall(r"^(\w+) (\d+)$", text_in(group / "memory.stat"), re.M)}
    reclaimable = (counts.get(f"total_{name}", counts.get(name, 0)) for name in _RECLAIMABLE)  # version 1 has totals
    return int(used) - sum(reclaimable)


def _anonymous_beside(own: Path) -> int:
    # Some sandboxes show the limit of a group, but not its use.
    groups = text_in(own)
    statuses = (text_in(each / "status") for each in PROCESSES.glob("[0-9]*") if text_in(each / "cgroup") == groups)
    return sum(int(size) << 10 for status in statuses for size in re.findall(r"^RssAnon:\s+(\d+)", status, re.M))


def data_limit(memory: int) -> int:
    """Return how much of its `memory` a replica may fill with data, so that writes are refused before it is killed.

    The process itself and the old values that a snapshot keeps come on top of the data. In a small container they take
    more than the share that is left for clients.
    """
    left = memory - PROCESS_BYTES
    beside_snapshot = max(left // 2, left - SNAPSHOT_KEPT_BYTES_MAX)
    return max(DATA_BYTES_MIN, min(beside_snapshot, memory * (SHARE - 1) // SHARE))


def clients_limit(left: int, value_bytes_max: int, request_bytes_max: int) -> int:
    """Return how much the buffers of all clients may hold, if the process has that much memory `left` for them.

    A reply is built before the limit is checked. And a buffer that has grown leaves its smaller block with the
    allocator, so buffers take up to half as much again as they hold.
    """
    reply, request = max(REPLY_BYTES_MAX, 2 * value_bytes_max), max(request_bytes_max, value_bytes_max + REQUEST_SLACK)
    return max(2 * request, (left - reply) * 2 // 3)


def _machine_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def _limited(groups: Path, own: str) -> set[tuple[int, Path]]:
    """Return each limit below the machine's memory, with the directory of its group."""
    limits = ((int(text), directory) for text, directory in _limits(groups, own) if text.isdigit())
    return {(limit, directory) for limit, directory in limits if limit < _machine_bytes()}


def _limits(groups: Path, own: str) -> Iterator[tuple[str, Path]]:
    """Yield the settings that may limit the memory: of both versions of control groups, and of all groups above.

    `own` has a line for each hierarchy: its number, its controllers, and the group of this process. In a container that
    group may not be visible, but the one at the top is that of the container.
    """
    for line in ["0::/", "0:memory:/", *own.splitlines()]:
        _, controllers, group = line.split(":", 2)
        parts = [part for part in group.split("/") if part not in ("", "..")]
        for depth in range(len(parts) + 1):
            if not controllers:
                # Above memory.high the kernel lets a process sleep for up to seconds, which costs a master its lease.
                directory = groups.joinpath(*parts[:depth])
                yield from ((text_in(directory / name), directory) for name in ("memory.max", "memory.high"))
            elif "memory" in controllers.split(","):
                directory = groups.joinpath("memory", *parts[:depth])
                yield text_in(directory / "memory.limit_in_bytes"), directory
                # Version 1 also shows the limit of groups above that are not visible.
                above = re.findall(r"^hierarchical_memory_limit (\d+)", text_in(directory / "memory.stat"), re.M)
                yield from ((text, directory) for text in above)


def text_in(file: Path) -> str:
    """Return the text of a file of the kernel, or "" if it can't be read."""
    try:
        return os.fsdecode(file.read_bytes()).strip()
    except OSError:
        return ""
