"""The machine and the device under a replica, so that its peers can tell which of them would fail together."""

import os
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

from .. import __version__
from ..config.cell import ReplicaConfig
from ..host.facts import Site
from ..text.hosts import is_loopback
from .files import file_system_type, kernel_boot_id

IN_MEMORY = {0x01021994: "tmpfs", 0x858458F6: "ramfs"}  # by `f_type` of statfs(2)
BLOCK_DEVICES = Path("/sys/dev/block")


def site_of(me: ReplicaConfig) -> Site:
    """Return what can be found out. Containers on one kernel count as one host, and virtual machines do not."""
    return Site(
        version=__version__, host=sha256(kernel_boot_id().encode()).hexdigest()[:16], disk=device_of(me.data),
        volatile=IN_MEMORY.get(file_system_type(me.data), ""), is_local=is_loopback(me.peer.host))


def device_of(directory: Path) -> str:
    """Return "major:minor" of the device that has the directory, for a partition that of its disk; "": unknown."""
    try:
        device = directory.stat().st_dev
    except OSError:
        return ""
    number = f"{os.major(device)}:{os.minor(device)}"
    with suppress(OSError):
        if (BLOCK_DEVICES / number / "partition").exists():
            return ((BLOCK_DEVICES / number).resolve().parent / "dev").read_text(encoding="ascii").strip()
    return number
