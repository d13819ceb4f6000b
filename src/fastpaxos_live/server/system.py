"""The process around a service: its clocks, randomness, figures from the kernel, and connections."""

import os
import platform
import resource
import secrets
import sys
import time
from collections.abc import Callable
from dataclasses import dataclass
from functools import cache
from typing import Any

from ..config.memory import memory_bytes
from ..host.cluster.calls import Send as SendToCell
from ..service.system import Certificate, DiskUse, DumpSink, IoThreads, ProcessFacts, Tunnel, Usage
from ..service.users.table import Send
from .logging import lines_dropped
from .memory import may_get_huge_pages
from .processors import processors
from .sockets import raise_file_limit
from .tls.certificates import Certificates
from .tls.clients import HANDSHAKES_MAX
from .tunnels import OsTunnel

STATM_BYTES_MAX = 256


@cache
def statm() -> int:
    """Open the kernel's memory figures of this process, once, so that INFO works when no descriptor is left."""
    return os.open("/proc/self/statm", os.O_RDONLY | os.O_CLOEXEC)


@dataclass(kw_only=True)
class OsSystem:
    """Implements `service.system.System`. The process supplies the functions that need its edge."""

    event_loop: str = ""
    secret: bytes | None
    certificates: Certificates | None
    profile: Callable[[], dict[str, Any]]
    watch_turns: Callable[[bool], None]
    stop: Callable[[bool], None]
    send_own: Send
    send_to_cell: SendToCell
    send_dump: Callable[[int, bool, DumpSink], None]
    io_threads: Callable[[], IoThreads] = IoThreads
    disk_use: Callable[[], DiskUse] = DiskUse
    open_tunnel: Callable[[str, DumpSink, Callable[[str], None]], Tunnel] = OsTunnel

    wall_ns = staticmethod(time.time_ns)
    memory_bytes = staticmethod(memory_bytes)
    lines_dropped = staticmethod(lines_dropped)

    def __post_init__(self) -> None:
        statm()
        self.process = ProcessFacts(
            id=os.getpid(),
            os=f"{platform.system()} {platform.release()} {platform.machine()}",
            address_bits=64 if sys.maxsize > 1 << 32 else 32,
            machine_bytes=os.sysconf("SC_PHYS_PAGES") * resource.getpagesize(),
            event_loop=self.event_loop,
            has_huge_pages=may_get_huge_pages(),
        )

    def random_hex(self, digits: int) -> str:
        return secrets.token_hex(digits)[:digits]

    def resident_bytes(self) -> int:
        return int(os.pread(statm(), STATM_BYTES_MAX, 0).split()[1]) * resource.getpagesize()

    def usage(self) -> Usage:
        own = resource.getrusage(resource.RUSAGE_SELF)
        children = resource.getrusage(resource.RUSAGE_CHILDREN)
        return Usage(own.ru_stime, own.ru_utime, children.ru_stime, children.ru_utime, own.ru_maxrss * 1024)

    def certificate(self) -> Certificate | None:
        if self.certificates is None:
            return None
        return Certificate(self.certificates.days_left, self.certificates.is_due)

    def allow_clients(self, count: int, *, warns: bool = False) -> int:
        for_threads = 2 * (processors() - 1)  # each I/O thread has an epoll set and an eventfd
        return raise_file_limit(count, HANDSHAKES_MAX if self.certificates else 0, warns=warns, spare=for_threads)
