"""Machines for the service test: each has its own address, disk and clocks, and any of these can fail.

The test enters namespaces of its own, so the kernel removes its links and mounts however it ends. Without root it makes
a user namespace first. If it may not, the machines share the loopback interface and a disk, and `missing` says so.
"""

import asyncio
import ctypes
import mmap
import os
import shutil
import subprocess
from dataclasses import dataclass, field
from pathlib import Path

from bench.systems.disks import Disks

CLONE_NEWNS, CLONE_NEWUSER, CLONE_NEWNET = 0x20000, 0x10000000, 0x40000000
SUBNET = "10.78.0"
NOBODY = "02:00:00:00:00:ff"  # a hardware address that no machine has
SPEEDS_PPM = (976_000, 1_000_000, 1_024_000)  # of clocks: docs/start/guarantees.md allows 2.5 %
DISK_BYTES = 4 << 30
SLOW_LINK = "tbf rate 200kbit burst 4kb latency 500ms"
CLOCK_SOURCE = Path(__file__).with_name("pauses_clock.c")
TOOLS = ("ip", "mount", "nsenter", "unshare")


class Refusal(Exception):
    """A command that sets up or breaks a machine has failed."""


async def execute(*words: object) -> None:
    """Run a command. Raise Refusal."""
    process = await asyncio.create_subprocess_exec(*map(str, words), stderr=subprocess.PIPE)
    _, said = await process.communicate()
    if process.returncode:
        raise Refusal(f"{' '.join(map(str, words))}: {said.decode(errors='replace').strip()}")


def enter_namespaces() -> str:
    """Give this process, which must have one thread, its own network and mounts. Return why not, or ""."""
    os.environ["PATH"] += ":/usr/sbin:/sbin"
    if lacking := [tool for tool in TOOLS if not shutil.which(tool)]:
        return f"{', '.join(lacking)} not installed"
    user, group = os.geteuid(), os.getegid()
    # A child tries first, since there is no way back.
    trial = f"ip link add name switch type bridge && ip link add type veth && mount -t tmpfs none {CLOCK_SOURCE.parent}"
    tried = subprocess.run(
        ["unshare", "--net", "--mount", *["--map-root-user"] * bool(user), "sh", "-c", trial],
        capture_output=True, text=True)
    if tried.returncode:
        return f"needs root or user namespaces ({tried.stderr.strip()})"
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET | CLONE_NEWNS | CLONE_NEWUSER * bool(user)):
        return f"no namespaces ({os.strerror(ctypes.get_errno())})"
    if user:
        for name, text in {"setgroups": "deny", "uid_map": f"0 {user} 1", "gid_map": f"0 {group} 1"}.items():
            Path("/proc/self", name).write_text(text)
    subprocess.run(["mount", "--make-rprivate", "/"], check=True)
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    return ""


@dataclass(eq=False)
class Machine:
    """One host. Its programs are started with `prefix` and `env`."""

    number: int
    address: str
    disk: Path
    prefix: list[str] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)
    clock: memoryview | None = None  # the numbers of pauses_clock.c

    async def drop(self, others: list[Machine], is_on: bool) -> None:
        """Let all packets to these machines get lost without notice, or arrive again."""
        line = f"ip neighbour replace %s dev eth0 lladdr {NOBODY}" if is_on else "ip neighbour del %s dev eth0"
        await execute(*self.prefix, "sh", "-ec", "; ".join(line % other.address for other in others))

    async def throttle(self, is_on: bool) -> None:
        """Let the machine receive less than a replica needs to keep up, or all again."""
        verb, how = ("add", SLOW_LINK.split()) if is_on else ("del", [])
        await execute("tc", "qdisc", verb, "dev", f"port{self.number}", "root", *how)

    async def fill(self, is_on: bool) -> None:
        """Shrink the file system to what it holds, or give it its size again."""
        for attempts_left in reversed(range(20)):  # a file may grow in between
            size = max(shutil.disk_usage(self.disk).used, 1) if is_on else DISK_BYTES
            try:
                return await execute("mount", "--options-mode=ignore", "-o", f"remount,size={size}", self.disk)
            except Refusal:
                if not attempts_left:
                    raise


class Machines:
    """Some machines on one switch. Nothing leads out of it."""

    def __init__(self, directory: Path, no_namespaces: str) -> None:
        """`no_namespaces` is the result of `enter_namespaces`."""
        self.all: list[Machine] = []
        self.disks: Disks | None = None
        self.missing: dict[str, str] = {}  # by what is missing: why
        self._directory, self._is_own = directory, not no_namespaces
        if no_namespaces:
            self.missing = dict.fromkeys(("network", "throttle", "space"), no_namespaces)

    async def start(self, count: int, first_speed: int) -> None:
        for number in range(1, count + 1):
            address = f"{SUBNET}.{number}" if self._is_own else f"127.0.0.{number}"
            self.all.append(machine := Machine(number, address, self._directory / f"disk{number}"))
            machine.disk.mkdir()
        if self._is_own:
            await self._connect()
        try:
            self._preload(first_speed)
        except (OSError, subprocess.CalledProcessError) as error:
            self.missing["preload"] = f"needs gcc ({error})"

    async def _connect(self) -> None:
        await execute("ip", "link", "add", "name", "switch", "up", "address", "02:00:00:00:00:fe", "type", "bridge")
        await execute("ip", "address", "add", f"{SUBNET}.254/24", "dev", "switch")
        for machine in self.all:
            (handle := self._directory / f"net{machine.number}").touch()
            machine.prefix = ["nsenter", f"--net={handle}"]
            await execute("mount", "-t", "tmpfs", "-o", f"size={DISK_BYTES},mode=700", "disk", machine.disk)
            await execute("unshare", f"--net={handle}", "ip", "link", "set", "lo", "up")
            await execute("ip", "link", "add", "name", f"port{machine.number}", "up", "master", "switch", "type",
                          "veth", "peer", "name", "eth0", "netns", handle)
            own = f"ip link set eth0 up; ip address add {machine.address}/24 dev eth0"
            await execute(*machine.prefix, "sh", "-ec", own)
        try:
            await self.all[0].throttle(True)
            await self.all[0].throttle(False)
        except (Refusal, OSError) as error:
            self.missing["throttle"] = str(error)

    def _preload(self, first_speed: int) -> None:
        library = self._directory / "clock.so"
        subprocess.run(["gcc", "-shared", "-fPIC", "-O1", "-o", library, CLOCK_SOURCE, "-ldl"], check=True)
        self.disks = Disks(self._directory, len(self.all))
        for machine in self.all:
            (path := self._directory / f"clock.{machine.number}").write_bytes(bytes(16))
            with path.open("r+b") as file:
                machine.clock = memoryview(mmap.mmap(file.fileno(), 0)).cast("q")
            machine.clock[1] = SPEEDS_PPM[(first_speed + machine.number) % len(SPEEDS_PPM)]
            env = self.disks.env[machine.number]
            machine.env = env | {"LD_PRELOAD": f"{env['LD_PRELOAD']}:{library}", "FPL_CLOCK": str(path)}

    def unmount(self) -> None:
        """Let the directory be removed."""
        places = [self._directory / f"{kind}{machine.number}" for machine in self.all for kind in ("disk", "net")]
        if self._is_own and places:
            subprocess.run(["umount", "--lazy", "--quiet", *places])
