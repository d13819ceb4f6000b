"""What the kernel counts for a process and all its threads. Nothing here stops the process, as ptrace would."""

import ctypes
import os
import platform
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

TRACEPOINTS = [Path(top, "tracing/events/raw_syscalls/sys_enter/id") for top in ("/sys/kernel", "/sys/kernel/debug")]
PERF_EVENT_OPEN = {"x86_64": 298, "aarch64": 241, "riscv64": 241, "ppc64le": 319}  # numbers of the system call
# struct perf_event_attr in its first version, see perf_event_open(2): type, size, config, and later the flags.
ATTRIBUTES = struct.Struct("=IIQ24xQ16x")
PERF_TYPE_TRACEPOINT, INHERIT, PERF_FLAG_FD_CLOEXEC = 2, 1 << 1, 1 << 3


def why_no_system_calls() -> str:
    """Return why system calls can't be counted here; "" if they can."""
    if platform.machine() not in PERF_EVENT_OPEN:
        return f"the number of perf_event_open on {platform.machine()} is not known"
    try:
        os.close(_counter(os.getpid()))
    except OSError as error:
        return (
            f"{error.filename}: {error.strerror}; "
            "it takes root, and tracefs (mount -t tracefs nodev /sys/kernel/tracing)"
        )
    return ""


def _counter(thread: int) -> int:
    """Return a descriptor that counts the system calls of a thread, and of those that it starts. Raises OSError."""
    tracepoint = int(next(filter(os.path.exists, TRACEPOINTS), TRACEPOINTS[0]).read_text())
    attributes = ctypes.create_string_buffer(
        ATTRIBUTES.pack(PERF_TYPE_TRACEPOINT, ATTRIBUTES.size, tracepoint, INHERIT))
    number, *rest = map(ctypes.c_long, (PERF_EVENT_OPEN[platform.machine()], thread, -1, -1, PERF_FLAG_FD_CLOEXEC))
    descriptor: int = ctypes.CDLL(None, use_errno=True).syscall(number, attributes, *rest)
    if descriptor < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()), "perf_event_open")
    return descriptor


@contextmanager
def system_call_counters(pid: int) -> Iterator[list[int]]:
    """Count the system calls of a process; yield the descriptors for `read`. Raises OSError."""
    with ExitStack() as stack:
        descriptors = []
        for thread in os.listdir(f"/proc/{pid}/task"):
            with suppress(ProcessLookupError):  # it has ended meanwhile
                descriptors.append(_counter(int(thread)))
                stack.callback(os.close, descriptors[-1])
        yield descriptors


def processor_ns(pid: int) -> int:
    return time.clock_gettime_ns(~pid << 3 | 2)  # the clock of clock_getcpuclockid(3)


def read(pid: int, counters: list[int]) -> dict[str, float]:
    """Return the totals of a process so far, without those that this kernel does not have."""
    stat = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()  # from the third field on
    found: dict[str, float] = {
        "page_faults": int(stat[7]) + int(stat[9]),
        "processor_ns": processor_ns(pid),
    }
    with suppress(FileNotFoundError):
        lines = Path(f"/proc/{pid}/io").read_text().splitlines()
        found["disk_bytes"] = int(dict(line.split(": ") for line in lines)["write_bytes"])
    if counters:
        found["system_calls"] = sum(int.from_bytes(os.read(one, 8), "little") for one in counters)
    return found
