"""Machines on one network, made of namespaces: each has its own name, address, processes and file tree.

A machine's tree is an overlay on this one's, in memory, so its root can add users and remove files without effect
outside. Every namespace is held by a process that waits for the end of a pipe: when the tests end, however they do, the
kernel removes the machines with all their processes, mounts and links.
"""

import ctypes
import os
import shlex
import signal
import subprocess
import sys
from collections.abc import Callable, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass
from http.client import HTTPConnection
from pathlib import Path
from typing import IO, Any, Self, TypeVar

import pytest
import redis
from redis.backoff import NoBackoff
from redis.retry import Retry
from tests.kit import ROOT
from tests.kit.programs import require_tool

from fastpaxos_live.testing import WAIT_S

T = TypeVar("T")

PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
PROGRAM = Path(sys.executable).with_name("fastpaxos-live")
SUBNET = "10.77.0"
CLIENT_PORT, ADMIN_PORT = 7001, 9001
CLONE_NEWNET = 0x40000000

# $1 is an empty directory; the other arguments are directories that every user of the machine must be able to read,
# such as a Python in root's home. The modes of their parents change before anything is bound, so only in the overlay.
BOOT = r"""
set -e; umask 022
read -r pid _ < /proc/self/stat
mount -t tmpfs layers "$1"; cd "$1"; shift
mkdir upper work root
mount -t overlay tree -o lowerdir=/,upperdir=upper,workdir=work root
for place in dev run home opt var/lib var/backups etc/cron.d var/spool; do
    mkdir -p root/$place; mount -t tmpfs -o mode=755 empty root/$place
done
for path; do
    mkdir -p "root$path"
    while path=${path%/*}; [ "$path" ]; do chmod o+x "root$path"; done
done
for path; do mount --bind -o ro "$path" "root$path"; done
for device in null zero random urandom; do touch root/dev/$device; mount --bind /dev/$device root/dev/$device; done
ln -s /proc/self/fd root/dev/fd
mount -t proc proc root/proc
cd root; pivot_root . mnt; cd /; umount -l /mnt
echo "$pid"
read -r _
"""


def require_namespaces() -> None:
    """Skip the test unless it may make machines."""
    for tool in ("unshare", "nsenter", "setpriv", "pivot_root", "ip", "useradd"):
        require_tool(tool)
    tried = subprocess.run("unshare --net --mount --uts --pid --fork ip link add name br0 type bridge".split(),
                           capture_output=True, text=True)
    if os.geteuid() or tried.returncode:
        pytest.skip(f"only root can make namespaces with several users in them: {tried.stderr.strip()}")
    if "overlay" not in Path("/proc/filesystems").read_text():
        pytest.skip("the kernel has not loaded overlayfs")


@dataclass(frozen=True)
class Sandbox:
    """How a service manager or a container engine confines a process: no new privileges, and a read-only tree."""

    writable: Sequence[str] = ()
    is_first: bool = False  # the process has id 1, so the kernel drops the signals for which it has no handler

    def command(self) -> list[str]:
        steps = [f"mount --rbind {path} {path}" for path in map(shlex.quote, self.writable)]
        steps += [f"mount -o remount,bind,ro {path}" for path in ("/", "/var/lib", "/var/backups", "/home", "/opt")]
        own = ["--pid", "--fork", "--mount-proc"] * self.is_first
        return ["unshare", "--mount", *own, "sh", "-ec", "; ".join([*steps, 'exec setpriv --nnp "$@"']), "sh"]


class Machine:
    """A host or a container."""

    def __init__(self, name: str, address: str, pid: int, log: Path) -> None:
        self.name, self.address, self.pid, self.log = name, address, pid, log
        self.exports = ""  # the lines with `export` that its operator has typed

    def path(self, path: str) -> Path:
        """Return where this process finds a file of the machine."""
        return Path(f"/proc/{self.pid}/root") / path.lstrip("/")

    def command(
        self, words: Sequence[object], user: str = "root", env: Mapping[str, str] = {}, cwd: str = "/",
        sandbox: Sandbox | None = None,
    ) -> list[str]:
        """Return a command that runs `words` here, with no other variables. `user` is a name, or UID:GID[:GROUP]."""
        uid, _, groups = user.partition(":")
        gid, _, more = groups.partition(":")
        return [
            "nsenter", f"--target={self.pid}", "--net", "--mount", "--uts", "--pid", "env", f"--chdir={cwd}",
            *(sandbox.command() if sandbox else []),
            "setpriv", f"--reuid={uid}", f"--regid={gid or uid}", f"--groups={more}" if more else "--clear-groups",
            "env", "-i", *(f"{name}={value}" for name, value in {"PATH": PATH, **env}.items()), *map(str, words),
        ]  # fmt: skip

    def attempt(self, words: Sequence[object], timeout: float = 2 * WAIT_S, **how: Any) -> subprocess.CompletedProcess:
        return subprocess.run(
            self.command(words, **how), stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=timeout,
            umask=0o022)

    def run(self, line: str | Sequence[object], **how: Any) -> str:
        """Return the output of a shell's line, or of a command; it must succeed."""
        done = self.attempt(["sh", "-ec", line] if isinstance(line, str) else line, **how)
        with self.log.open("a") as log:
            log.write(f"{self.name}$ {line}\n{done.stdout}{done.stderr}")
        assert done.returncode == 0, f"{self.name}$ {line}\n{done.stdout}{done.stderr}"
        return done.stdout

    def start(self, words: Sequence[object], **how: Any) -> subprocess.Popen:
        """Start a command, which writes to the machine's log."""
        with self.log.open("a") as log:
            return subprocess.Popen(self.command(words, **how), stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def thread(self) -> ThreadPoolExecutor:
        """Return a thread of this process whose sockets are those of the machine."""
        def enter() -> None:
            with open(f"/proc/{self.pid}/ns/net") as namespace:
                if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), CLONE_NEWNET):
                    raise OSError(ctypes.get_errno(), "setns")

        return ThreadPoolExecutor(1, initializer=enter)

    def call(self, function: Callable[[], T]) -> T:
        """Return the result of a function whose sockets are those of the machine."""
        with self.thread() as thread:
            return thread.submit(function).result()

    def ask(self, to: Machine, *words: object) -> Any:
        """Return the reply of the replica at `to`. Raises redis.RedisError."""
        def ask() -> Any:
            with client(to) as connection:
                return connection.execute_command(*words)

        return self.call(ask)

    def get(self, to: Machine, path: str, port: int = ADMIN_PORT) -> int:
        """Return the status of an HTTP request, or 0 if there is no answer."""
        def get() -> int:
            with closing(HTTPConnection(to.address, port, timeout=WAIT_S)) as connection, suppress(OSError):
                connection.request("GET", path)
                return connection.getresponse().status
            return 0

        return self.call(get)

    def know(self, names: Mapping[str, str]) -> None:
        """Let these names, and no others, resolve to their addresses."""
        lines = [f"{address} {name}\n" for name, address in {"localhost": "127.0.0.1", **names}.items()]
        self.path("/etc/hosts.new").write_text("".join(lines))
        self.path("/etc/hosts.new").chmod(0o644)
        self.path("/etc/hosts.new").replace(self.path("/etc/hosts"))

    def copy(self, source: str, to: Machine, directory: str, user: str = "root", cwd: str = "/") -> None:
        """Copy a file or a tree, with its modes, into a directory of another machine."""
        packed = subprocess.run(
            self.command(["tar", "-c", source], user, cwd=cwd), capture_output=True, check=True).stdout
        subprocess.run(to.command(["tar", "-xp"], user, cwd=directory), input=packed, check=True)


def client(to: Machine) -> redis.Redis:
    """Return a client that does not retry; it must connect from a machine's `thread`."""
    files = [to.path("/etc/fastpaxos/password"), *to.path("/home").glob("*/cell/password")]
    password = next((file.read_text().strip() for file in files if file.exists()), None)
    return redis.Redis(to.address, CLIENT_PORT, password=password, socket_timeout=WAIT_S, retry=Retry(NoBackoff(), 0))


def innermost(process: subprocess.Popen) -> int:
    """Return the id of the program that `Machine.start` started: nsenter and unshare fork, and pass on no signals."""
    pid = process.pid
    while Path(f"/proc/{pid}/comm").read_text().strip() in ("nsenter", "unshare"):
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
        if not children:
            break
        pid = int(children[0])
    return pid


def stop(process: subprocess.Popen, how: signal.Signals = signal.SIGTERM, timeout: float = WAIT_S) -> int:
    """Send a signal to a program of `Machine.start`, and return its exit code."""
    if process.poll() is None:
        with suppress(FileNotFoundError, ProcessLookupError):
            os.kill(innermost(process), how)
    return process.wait(timeout)


class Network:
    """A bridge with machines. Nothing leads out of it."""

    def __init__(self, place: Path) -> None:
        require_namespaces()
        self.place = place
        self.machines: dict[str, Machine] = {}
        self.ending = ExitStack()
        self._pid = self._hold("--net", "sh", "-c", "echo $$; read -r _")
        self._ip("link add name switch up type bridge")

    def _hold(self, *words: object) -> int:
        """Start the process that holds namespaces, and return the id that it prints."""
        holder = self.ending.enter_context(subprocess.Popen(
            ["unshare", *map(str, words)], stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True))
        output: IO[bytes] = holder.stdout
        return int(output.readline())

    def _ip(self, line: str) -> None:
        subprocess.run(["nsenter", f"--target={self._pid}", "--net", "ip", *line.split()], check=True)

    def add(self, name: str, readable: Iterable[Path] = (), is_outside: bool = False) -> Machine:
        """Start a machine, which knows no names but localhost. `is_outside`: on this process's network instead."""
        layers = self.place / f"{name}.layers"
        layers.mkdir(exist_ok=True)
        paths = (ROOT, sys.prefix, sys.base_prefix, *sys.path, *readable)
        wanted = {Path(path).resolve() for path in paths}
        wanted = {path for path in wanted if path.parts[1:2] not in ((), ("usr",))}  # the overlay has these
        shown = [path for path in wanted if path.is_dir() and not wanted & {*path.parents}]
        pid = self._hold(*["--net"] * (not is_outside), "--mount", "--uts", "--pid", "--fork", "--kill-child",
                         "bash", "-c", BOOT, "boot", layers, *shown)
        number = len(self.machines) + 1
        machine = self.machines[name] = Machine(name, f"{SUBNET}.{number}", pid, self.place / f"{name}.log")
        for parent in Path(sys.base_prefix).parents:  # it may be a link, as pyenv's are, whose place is not in `shown`
            if not parent.stat().st_mode & 0o001:
                machine.run(f"chmod o+x {shlex.quote(str(parent))}")
        if not is_outside:
            self._ip(f"link add name port{number} up master switch type veth peer name eth0 netns {pid}")
            machine.run(f"""
                hostname {name}; echo 'hosts: files' > /etc/nsswitch.conf
                ip link set lo up; ip link set eth0 up; ip address add {machine.address}/24 dev eth0""")
            machine.know({})
        return machine

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.ending.close()
        for machine in self.machines.values():  # pytest shows this if the test has failed
            if machine.log.exists():
                print(f"--- {machine.name}\n{machine.log.read_text()[-6000:]}")
