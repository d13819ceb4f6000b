"""The cell of the service test: its processes, their supervisor, and connections to them."""

import asyncio
import os
import random
import ssl
import subprocess
import time
from collections import Counter, deque
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from dataclasses import dataclass, field
from enum import IntEnum
from itertools import count
from pathlib import Path
from secrets import token_hex
from typing import Any, TypeVar, cast

import tomli_w
from tests.cell.pauses_history import Garbled, History, Reply, parse
from tests.cell.pauses_machines import Machine, Machines

from fastpaxos_live.host.exits import AGAIN, STAY_DOWN
from fastpaxos_live.ops.setup.authority import for_replica, new_authority
from fastpaxos_live.testing import JOINED_OFFSETS, PROGRAM, Closed, free_ports, request

T = TypeVar("T")

PATIENCE_S = 120.0  # for whatever must happen in the end. The time limits of replies are tested by pauses.py
ASK_S = 5.0
LOOK_S = 0.2
# Small log files and frequent snapshots: a disk is full at once, and a replica that lags needs a snapshot.
LIMITS = {"segment_bytes": 1 << 17, "snapshot_log_bytes": 1 << 19, "write_timeout_ms": 4000, "wait_master_ms": 2000}
SNAPSHOT_S = 5
READS = (*["everywhere"] * 4, "lease", "quorum")  # each start draws one


class Stage(IntEnum):
    """How far a replica has come from the old release."""

    old = 0
    new = 1
    tls_optional = 2
    secure = 3


class Stuck(Exception):
    """A replica has ended without a reason, or the cell has not done in time what it must: the run can't go on."""


@dataclass(eq=False)
class Replica:
    """A member, or one that is about to be one."""

    name: str
    machine: Machine
    stage: Stage
    has_joined: bool  # else it is in the configuration
    process: subprocess.Popen[bytes] | None = None  # None while it is meant to be down
    starts: int = 0
    is_leaving: bool = False
    is_witness: bool = False  # from its next start on
    power: asyncio.Lock = field(default_factory=asyncio.Lock)  # held by whoever stops or ends the process

    @property
    def data(self) -> Path:
        return self.machine.disk / self.name


class Wire(asyncio.Protocol):
    """A connection on which one task sends some requests, and waits for their replies."""

    def __init__(self, site: Site, replica: Replica, user: str) -> None:
        self.replica, self.user, self.number = replica, user, next(site.connections)
        self.is_open = False
        self._site = site
        self._buffer = bytearray()
        self._replies: deque[tuple[Reply, float]] = deque()
        self._wanted = 0
        self._enough = asyncio.Event()

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport, self.is_open = cast(asyncio.Transport, transport), True

    def connection_lost(self, error: Exception | None) -> None:
        self.is_open = False
        self._enough.set()

    def close(self) -> None:
        self.is_open = False
        self._transport.abort()

    def data_received(self, data: bytes) -> None:
        self._buffer += data
        at, now = 0, self._site.now()
        try:
            while at < len(self._buffer) and (found := parse(self._buffer, at)) is not None:
                self._replies.append((found[0], now))
                at = found[1]
        except Garbled as error:
            self._site.history.violation("wrong reply", f"{self.replica.name}: no reply at all: {error}")
            self.close()
        del self._buffer[:at]
        if len(self._replies) >= self._wanted:
            self._enough.set()

    async def exchange(self, requests: Sequence[bytes], timeout: float) -> deque[tuple[Reply, float]]:
        """Return the replies with their times; fewer if the connection ends. Raise TimeoutError."""
        if self.is_open:
            self._wanted = len(requests)
            self._enough.clear()
            self._transport.write(b"".join(requests))
            async with asyncio.timeout(timeout):
                await self._enough.wait()
        replies, self._replies = self._replies, deque()
        if len(replies) > len(requests):
            self._site.history.violation("extra reply", f"{self.replica.name}: {replies[-1][0]!r:.80}")
        return replies

    async def ask(self, *words: bytes, timeout: float = ASK_S) -> Reply:
        """Return the reply to one request. Raise OSError."""
        if not (replies := await self.exchange([request(*words)], timeout)):
            raise Closed
        return replies[0][0]


class Site:
    """The replicas on their machines. `history` takes the violations, and `note` the events."""

    def __init__(self, directory: Path, machines: Machines, chooser: random.Random, core: str) -> None:
        self.directory, self.machines, self.chooser, self.core = directory, machines, chooser, core
        self.programs: dict[Stage, dict[str, str]] = {}  # the variables that choose a replica's program
        self.replicas: list[Replica] = []
        self.history = History()
        self.counts: Counter[str] = Counter()
        self.connections = count(1)
        self.has_users = self.has_tls = False  # as far as clients are concerned
        self.passwords = {user: token_hex(16) for user in ("default", "app", "guest")}
        (self.port,) = free_ports(1, JOINED_OFFSETS)
        self._began = time.monotonic()
        self._names = (f"r{number}" for number in count(1))
        self._founders: list[Replica] = []
        self._authority = new_authority()
        self._authority.save(directory / "tls", "ca")
        self._tls = ssl.create_default_context(cafile=directory / "tls/ca.crt")
        self._environ = {name: value for name, value in os.environ.items() if not name.startswith("FASTPAXOS_")}
        for name, text in {"secret": token_hex(32), "password": self.passwords["default"]}.items():
            (directory / name).touch(0o600)
            (directory / name).write_text(text)

    def now(self) -> float:
        """Return the seconds since the beginning."""
        return time.monotonic() - self._began

    def note(self, text: str) -> None:
        with (self.directory / "events.log").open("a") as log:
            print(f"{time.strftime('%H:%M:%S', time.gmtime())} {self.now():8.3f} {text}", file=log)

    # --- processes
    def found(self, size: int, stage: Stage) -> None:
        """Start a new cell."""
        self._founders = [self.add(stage, has_joined=False) for _ in range(size)]
        self.has_tls = stage is Stage.secure
        for replica in self.replicas:
            self.start(replica)

    def add(self, stage: Stage = Stage.secure, has_joined: bool = True) -> Replica:
        """Return a replica with a new name, on a free machine."""
        used = [replica.machine for replica in self.replicas]
        machine = self.chooser.choice([machine for machine in self.machines.all if machine not in used])
        self.replicas.append(replica := Replica(next(self._names), machine, stage, has_joined))
        for_replica(self._authority, replica.name, [machine.address]).save(
            self.directory / "tls", f"replica-{replica.name}")
        return replica

    @property
    def stores(self) -> list[Replica]:
        """The replicas that have keys."""
        return [replica for replica in self.replicas if not replica.is_witness]

    def has_room_for_witness(self) -> bool:
        """Return whether the witnesses would stay a minority with one more, also at the cell's smallest size."""
        return 2 * (len(self.replicas) - len(self.stores) + 1) < len(self._founders)

    def address(self, replica: Replica, offset: int = 0) -> str:
        return f"{replica.machine.address}:{self.port + offset}"

    def addresses(self, without: Replica | None = None) -> str:
        return ",".join(self.address(replica) for replica in self.replicas if replica is not without)

    def log(self, replica: Replica) -> Path:
        return self.directory / f"{replica.name}.log"

    def start(self, replica: Replica) -> None:
        words: list[object] = [*replica.machine.prefix, *PROGRAM, "serve", "--name", replica.name, "--with-parent"]
        env = self._environ | replica.machine.env | self.programs[min(replica.stage, Stage.new)]
        words += ["--witness"] * replica.is_witness
        reads = self.chooser.choice(READS)
        if replica.has_joined:
            words += ["--join", self.addresses(without=replica), "--address", self.address(replica)]
            words += ["--data", replica.data, "--tls-dir", self.directory / "tls"]
            words += ["--secret-file", self.directory / "secret", "--password-file", self.directory / "password"]
            env |= {"FASTPAXOS_READS": reads}
        else:
            words += ["--config", self._configure(replica, reads), *["--new"] * (not replica.starts)]
        replica.starts += 1
        kind = replica.stage.name + ", witness" * replica.is_witness
        self.note(f"{replica.name} starts at {self.address(replica)}: {kind}, reads = {reads}")
        with self.log(replica).open("ab") as log:
            replica.process = subprocess.Popen(
                [*map(str, words), "--core", self.core], stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=env,
                start_new_session=True)  # Ctrl-C is for the test

    def _configure(self, replica: Replica, reads: str) -> Path:
        cell: dict[str, object] = {"name": "service", "id": 4711, "secret": "secret"}
        limits = dict(LIMITS)
        if replica.stage >= Stage.new:
            cell["reads"], limits["snapshot_s"] = reads, SNAPSHOT_S
        if replica.stage >= Stage.tls_optional:
            cell |= {"requirepass_file": "password", "tls_dir": "tls", "tls_optional": replica.stage < Stage.secure}
        else:
            cell["insecure"] = True
        rows = [
            {"name": one.name, "data": str(one.data)}
            | {key: self.address(one, at) for key, at in zip(("client", "peer", "admin"), JOINED_OFFSETS, strict=True)}
            for one in self._founders
        ]  # fmt: skip
        path = self.directory / f"{replica.name}.toml"
        path.write_text(tomli_w.dumps({"cell": cell, "limits": limits, "replica": rows}))
        return path

    async def end(self, replica: Replica, how: int) -> int | None:
        """Send a signal, and return the exit code; None if no process ran. The caller holds `replica.power`."""
        self._look_after(replica, may_start=False)
        process, replica.process = replica.process, None
        if process is None:
            return None
        process.send_signal(how)
        try:
            await self.until(lambda: _at_once(process.poll() is not None), f"the end of {replica.name}", 0.02)
        finally:
            process.kill()
        return process.returncode

    def kill_all(self) -> None:
        for replica in self.replicas:
            if replica.process is not None:
                replica.process.kill()
                replica.process.wait()

    async def supervise(self) -> None:
        """Start replicas again that have ended, as a service manager does. Raise Stuck."""
        while True:
            await asyncio.sleep(LOOK_S)
            for replica in self.replicas:
                if not replica.power.locked():
                    self._look_after(replica, may_start=True)

    def _look_after(self, replica: Replica, may_start: bool) -> None:
        if replica.process is None or (code := replica.process.poll()) is None:
            return
        replica.process = None
        said = self.log(replica).read_bytes()[-2000:].decode(errors="replace").strip().rpartition("\n")[2]
        self.note(f"{replica.name} has ended with code {code}: {said}")
        if code == STAY_DOWN and replica.is_leaving:
            return
        is_joining = replica.has_joined and not (replica.data / "meta.json").exists()  # it needs a cell that answers
        if not (code == AGAIN and replica.stage is Stage.old or code == 1 and is_joining):
            raise Stuck(f"{replica.name} ended by itself with code {code}: {said}")
        if may_start:
            self.start(replica)

    async def command(self, *words: str) -> str:
        """Run a tool until it succeeds, as its messages advise, and return its output. Raise Stuck."""
        env = self._environ | self.programs[Stage.new]
        if self.has_tls:
            env |= {"FASTPAXOS_CA_FILE": str(self.directory / "tls/ca.crt")}
        env |= {"FASTPAXOS_PASSWORD_FILE": str(self.directory / "password")} if self.has_users else {}

        async def attempt() -> str:
            process = await asyncio.create_subprocess_exec(
                *PROGRAM, *words, "--json", stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                env=env, start_new_session=True)
            try:
                output, errors = (part.decode(errors="replace") for part in await process.communicate())
            finally:
                if process.returncode is None:
                    process.kill()
            self.note(f"`{' '.join(words)}`: exit code {process.returncode} {errors.strip()}")
            if process.returncode not in (0, 1) or "Traceback" in errors:
                self.history.violation("broken tool", f"{' '.join(words)}: {errors[-400:]}")
            return "" if process.returncode else output

        return await self.until(attempt, f"`{' '.join(words)}`")

    # --- connections
    async def connect(self, replica: Replica, user: str = "default") -> Wire:
        """Return a connection, with TLS and a login if the cell has them by now. Raise OSError."""
        async with asyncio.timeout(ASK_S):
            _, wire = await asyncio.get_running_loop().create_connection(
                lambda: Wire(self, replica, user), replica.machine.address, self.port,
                ssl=self._tls if self.has_tls else None)
        if not self.has_tls and not self.has_users:
            wire.user = ""
            return wire
        try:
            if (reply := await wire.ask(b"AUTH", user.encode(), self.passwords[user].encode())) != (b"+", b"OK"):
                raise ConnectionRefusedError(reply)  # a replica that catches up may not know the user yet
        except BaseException:
            wire.close()
            raise
        return wire

    async def ask(self, replica: Replica, *words: bytes) -> Any:
        """Return the value of a reply on a new connection; None for an error, or if there is no reply."""
        with suppress(OSError), closing(await self.connect(replica)) as wire:
            kind, value = await wire.ask(*words)
            return None if kind == b"-" else value
        return None

    async def info(self, replica: Replica) -> dict[str, str]:
        """Return the fields of INFO; none if the replica does not answer."""
        lines = (await self.ask(replica, b"INFO") or b"").decode(errors="replace").splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    async def master(self) -> Replica:
        """Wait for a replica that serves as master. Raise Stuck."""
        async def serving() -> Replica | None:
            for replica in list(self.replicas):
                if (await self.info(replica)).get("serving") == "1":
                    return replica
            return None

        return await self.until(serving, "a master")

    async def until(self, find: Callable[[], Awaitable[T | None]], what: str, pause_s: float = LOOK_S) -> T:
        """Repeat `find` until its result is true, and return that. Raise Stuck."""
        try:
            async with asyncio.timeout(PATIENCE_S):
                while not (found := await find()):
                    await asyncio.sleep(pause_s)
                return found
        except TimeoutError:
            raise Stuck(f"waited {PATIENCE_S:g} s for {what}") from None


async def _at_once[T](value: T) -> T:
    return value
