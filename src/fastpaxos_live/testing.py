"""Test kit: a cell of real processes on loopback ports, to crash, pause and restart.

    with Cell(tmp_path) as cell:
        cell.client(cell.master()).set("key", "value")
        cell.kill(cell.master())
        cell.wait_ready()

Replicas are named by their number, 1..n; those that `join` later get the next ones. The kit needs redis-py
(`pip install redis`).
"""

import json
import os
import random
import signal
import socket
import subprocess
import sys
import time
from collections import deque
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Self, TextIO

import redis
import tomli_w
from redis.backoff import NoBackoff
from redis.retry import Retry

HOST = "127.0.0.1"
# A lease for tests in which the master must stay the same while the machine is overloaded.
LONG_LEASE = {"replica_ms": 4000, "master_ms": 3500}
WAIT_S = 60.0  # a busy machine elects in seconds; only a cell that never elects takes this long
LOG_TAIL_BYTES = 4000
PORTS_FROM, PORTS_TO = 10_000, 60_000
PROGRAM = (sys.executable, "-m", "fastpaxos_live")
JOINED_OFFSETS = (0, 1000, 2000)  # of the ports for clients, peers and admin HTTP, as `serve --join` has them

_reserved: deque[socket.socket] = deque(maxlen=256)  # the oldest are released


def wait_until[T](condition: Callable[[], T], what: str, timeout: float = WAIT_S) -> T:
    """Poll `condition` until its value is true, and return that value.

    A client's error (connection refused, timeout, error reply) counts as "not yet". After `timeout` seconds, raises
    AssertionError, which names `what`.
    """
    deadline = time.monotonic() + timeout
    while True:
        last_error, begun = "", time.thread_time()
        try:
            if value := condition():
                return value
        except (redis.RedisError, OSError) as error:
            last_error = f" (last: {error})"
        if time.monotonic() > deadline:
            raise AssertionError(f"waited {timeout:g} s for {what}{last_error}")
        # An expensive condition is polled less often: it would take the processor from what it waits for.
        time.sleep(min(max(0.02, 8 * (time.thread_time() - begun)), 0.1))


def free_ports(count: int, offsets: Sequence[int] = (0,)) -> list[int]:
    """Return consecutive loopback ports on which no process listens; those `offsets` above them are free as well.

    They lie below the range from which the kernel takes the ports of outgoing connections. As long as this process
    runs, the kit gives them to no other process. So no process takes a port while its replica is down.
    """
    ephemeral = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split()[0])
    above = ephemeral if ephemeral > 2 * PORTS_FROM else PORTS_TO
    chooser = random.SystemRandom()
    while True:
        first = chooser.randrange(PORTS_FROM, above - count - max(offsets))
        ports = list(range(first, first + count))
        if _reserve([port + offset for offset in offsets for port in ports]):
            return ports


def _reserve(ports: list[int]) -> bool:
    """Mark the ports as taken if all are free; return whether they were."""
    marks = []
    for port in ports:
        mark = socket.socket(socket.AF_UNIX)
        marks.append(mark)
        try:
            mark.bind(f"\0fastpaxos-port-{port}")  # the kernel frees it with the process
        except OSError:
            break
        if not _is_free(port):
            break
    else:
        _reserved.extend(marks)
        return True
    for mark in marks:
        mark.close()
    return False


def _is_free(port: int) -> bool:
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((HOST, port))
        except OSError:
            return False
    return True


def connect(port: int, timeout: float = WAIT_S, **options: Any) -> redis.Redis:
    """Return a redis-py client that never repeats a command, so that an unknown outcome stays visible."""
    return redis.Redis(
        HOST,
        port,
        socket_timeout=timeout,
        retry=Retry(NoBackoff(), 0),
        retry_on_error=[],
        **options,
    )


def listens(port: int) -> bool:
    """Return whether a process accepts connections at that port of the loopback interface."""
    with socket.socket() as probe:
        return probe.connect_ex((HOST, port)) == 0


class Closed(ConnectionError):
    """The other side closed the connection."""


class Connection:
    """A client that sends exactly the bytes that the test wants, valid or not, and reads replies one by one.

    `receive_buffer` bounds the received bytes that the kernel buffers for it (0: the system's default).
    """

    def __init__(self, port: int, timeout: float = WAIT_S, receive_buffer: int = 0) -> None:
        self.socket = socket.socket()
        if receive_buffer:
            self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, receive_buffer)
        self.socket.settimeout(timeout)
        self.socket.connect((HOST, port))
        self._file = self.socket.makefile("rb")

    def send(self, data: bytes) -> None:
        """Send these bytes as they are."""
        self.socket.sendall(data)

    def reply(self) -> bytes:
        """Read one reply. Raises Closed.

        Returns a simple string, error or integer with its first byte, the content of a bulk string, and b"$-1" or b"_"
        for null.
        """
        try:
            line = self._file.readline()
            if not line.endswith(b"\r\n"):
                raise Closed
            if line[:1] != b"$" or line == b"$-1\r\n":
                return line[:-2]
            bulk = self._file.read(int(line[1:]) + 2)
            if len(bulk) < int(line[1:]) + 2:
                raise Closed
            return bulk[:-2]
        except ConnectionError:
            raise Closed from None

    def ask(self, *arguments: bytes) -> bytes:
        """Send one request, and return its reply."""
        self.send(request(*arguments))
        return self.reply()

    def is_closed(self) -> bool:
        """Read the remaining replies, and return whether the other side closes within the timeout."""
        try:
            while self._file.read(65536):
                pass
        except ConnectionError:
            pass
        except TimeoutError:
            return False
        return True

    def close(self) -> None:
        """Close this side."""
        self._file.close()
        self.socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: object, trace: object) -> None:
        self.close()


def request(*arguments: bytes) -> bytes:
    """Encode a request in RESP."""
    parts = [b"*%d\r\n" % len(arguments)]
    parts += [b"$%d\r\n%s\r\n" % (len(argument), argument) for argument in arguments]
    return b"".join(parts)


def inherited() -> dict[str, str]:
    # On a machine that runs a real replica, FASTPAXOS_DATA and the like would take precedence over the test's file.
    return {name: value for name, value in os.environ.items() if not name.startswith("FASTPAXOS_")}


class Cell:
    """A cell of `replicas` processes, each a `fastpaxos-live serve`, with all files below `directory`.

    `core` is "cython" or "python", and `fsync` the cell's policy. `limits` and `lease` become the tables of these names
    in the configuration. `env` adds variables to the environment of single replicas, by id. `with_parent` ends the
    replicas with the thread that started them, even if that is killed. `secret` says whether the cell has a secret.
    `restarts` lets a replica restart itself, as after a peer's snapshot; otherwise it exits with code 75. `password` is
    the replicas' `requirepass`, which `client` sends. With `tls` the cell demands TLS, and has a CA in `tls_dir`.
    `settings` are further keys of `[cell]`: the cells of a cluster need different values of `id`. The replicas in
    `witnesses` start as such; a test may change that set between two starts.

    A second Cell on the same directory continues with the data, on other ports. On leaving the context the processes
    are killed; if an exception is the cause, the end of their output is printed.
    """

    log_output: TextIO | None = None  # of `show_logs`, in place of standard output

    def __init__(
        self,
        directory: str | os.PathLike[str],
        replicas: int = 3,
        core: str = "cython",
        fsync: str = "always",
        limits: Mapping[str, int] | None = None,
        lease: Mapping[str, int] | None = None,
        env: Mapping[int, Mapping[str, str]] | None = None,
        with_parent: bool = False,
        secret: bool = True,
        restarts: bool = False,
        reads: str = "quorum",
        password: str | None = None,
        tls: bool = False,
        settings: Mapping[str, object] | None = None,
        witnesses: Collection[int] = (),
    ) -> None:
        self.witnesses = set(witnesses)
        self.password = password
        self._environ = inherited() | ({"FASTPAXOS_REQUIREPASS": password} if password else {})
        self._environ["FPL_TRUSTS_CLOCK"] = "1"  # or a restart would wait for that on a machine that has just booted
        if password and not secret:
            self._environ["FASTPAXOS_INSECURE"] = "true"
        if "bootstrap" not in (settings or {}):  # a test may start only a majority; `start` gives `--new` only once
            self._environ["FASTPAXOS_BOOTSTRAP"] = "majority"
        self.directory = Path(directory).absolute()  # a configuration takes paths as relative to its own directory
        self.ids = range(1, replicas + 1)
        self.core = core
        ports = free_ports(3 * replicas)
        self.ports = dict(zip(self.ids, ports, strict=False))
        self.peer_ports = dict(zip(self.ids, ports[replicas:], strict=False))
        self.admin_ports = dict(zip(self.ids, ports[2 * replicas :], strict=False))
        self.config = self.directory / "cell.toml"
        self._env = env or {}
        self._with_parent = with_parent
        self._restarts = restarts
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self._proxies: dict[int, subprocess.Popen[bytes]] = {}  # by port
        self._begun: set[int] = set()  # replicas that were started before
        self._joined: set[int] = set()  # those that the configuration lacks
        self._removed: set[int] = set()
        self.directory.mkdir(parents=True, exist_ok=True)
        self.tls_dir = self.directory / "tls" if tls else None
        if self.tls_dir is not None:
            self._environ["FASTPAXOS_CA_FILE"] = str(self.tls_dir / "ca.crt")
            self._certify(*self.ids)
        kinds = {"client": self.ports, "peer": self.peer_ports, "admin": self.admin_ports}
        tables = {
            "cell": {"name": "test", "id": 4711, "fsync": fsync, **({"secret": "secret"} if secret else {})}
            | ({"reads": reads} if reads != "quorum" else {}) | ({"tls_dir": "tls"} if tls else {})
            | dict(settings or {}),
            # Small log files: a test cell is formatted quickly, and its log crosses file boundaries.
            "limits": {"segment_bytes": 4 << 20, **(limits or {})},
            "lease": dict(lease or {}),
            "replica": [
                {"name": f"r{i}", **{key: f"{HOST}:{of[i]}" for key, of in kinds.items()}, "data": str(self.data(i))}
                for i in self.ids
            ],
        }
        self.config.write_text(tomli_w.dumps(tables), encoding="utf-8")

    def _certify(self, *ids: int) -> None:
        if self.tls_dir is not None:
            command = [*PROGRAM, "cert", str(self.tls_dir), "--renew", *(f"r{i}={HOST}" for i in ids)]
            subprocess.run(command + ["--new-ca"] * (not self.tls_dir.exists()), check=True, stdout=subprocess.DEVNULL)

    def data(self, i: int) -> Path:
        """Return the directory of replica i's files."""
        return self.directory / f"r{i}"

    def config_of(self, i: int) -> Path:
        """Return the configuration with which replica i is started; a subclass may give each replica another one."""
        return self.config

    def name_of(self, i: int) -> str:
        """Return the name under which replica i is started."""
        return f"r{i}"

    def log(self, i: int) -> Path:
        """Return the file with everything that replica i printed."""
        return self.directory / f"r{i}.log"

    # --- processes

    def start(self, *ids: int) -> None:
        """Start these replicas, or all. At its first start, a replica's empty directory is formatted for a new cell."""
        for i in ids or self.members():
            command = [*PROGRAM, "serve", "--config", str(self.config_of(i))]
            if i in self._joined:
                command += ["--join", self.addresses(), "--address", f"{HOST}:{self.ports[i]}"]
                command += ["--data", str(self.data(i))]
            command += ["--name", self.name_of(i), "--core", self.core]
            command += ["--with-parent"] if self._with_parent else []
            command += ["--witness"] if i in self.witnesses else []
            self.data(i).mkdir(exist_ok=True)
            if i not in self._begun | self._joined and not any(self.data(i).iterdir()):
                command.append("--new")
            self._begun.add(i)
            with self.log(i).open("ab") as log:
                self._processes[i] = self.launch(
                    command,
                    stdin=subprocess.DEVNULL,
                    stdout=log,
                    stderr=log,
                    env={**self._environ, "FASTPAXOS_RESTART": str(self._restarts), **self._env.get(i, {})},
                )

    @staticmethod
    def launch(command: list[str], **options: Any) -> subprocess.Popen[bytes]:
        return subprocess.Popen(command, **options)

    def kill(self, *ids: int) -> None:
        """Send SIGKILL to these replicas, or to all at once, and wait until they are gone."""
        victims = [self._processes.pop(i) for i in ids or list(self._processes)]
        for process in victims:
            process.kill()
        for process in victims:
            process.wait()

    def stop(self, i: int, how: signal.Signals = signal.SIGTERM) -> int:
        """Send SIGTERM (or SIGINT) to replica i, and return its exit code."""
        self._processes[i].send_signal(how)
        return self.wait_end(i)

    def wait_end(self, i: int) -> int:
        """Wait until replica i has ended, and return its exit code."""
        process = self._processes.pop(i)
        try:
            return process.wait(WAIT_S)
        except subprocess.TimeoutExpired:
            process.kill()
            process.wait()
            raise AssertionError(f"r{i} did not end within {WAIT_S:g} s") from None

    def restart(self, *ids: int) -> None:
        """Kill those of these replicas (or of all) that run, and start them all again."""
        ids = ids or tuple(self.members())
        if running := [i for i in ids if i in self._processes]:
            self.kill(*running)
        self.start(*ids)

    def pause(self, i: int) -> None:
        """Send SIGSTOP: replica i keeps its memory and connections, and does nothing."""
        self._processes[i].send_signal(signal.SIGSTOP)

    def resume(self, i: int) -> None:
        """Send SIGCONT, after `pause`."""
        self._processes[i].send_signal(signal.SIGCONT)

    def pid(self, i: int) -> int:
        """Return the process id of replica i."""
        return self._processes[i].pid

    def running(self) -> list[int]:
        """Return the ids of the replicas that were started, and not killed, stopped or removed since."""
        return sorted(self._processes.keys() - self._removed)

    def memory(self, i: int) -> int:
        """Return the resident bytes of replica i's process."""
        status = Path(f"/proc/{self.pid(i)}/status").read_text()
        return next(int(line.split()[1]) << 10 for line in status.splitlines() if line.startswith("VmRSS"))

    def revive(self) -> None:
        """Start the replicas again that ended by themselves, as `fastpaxos-live up` does."""
        for i in self.running():
            if self._processes[i].poll() is not None:
                self.start(i)

    def check_alive(self) -> None:
        """Raise AssertionError if a replica ended by itself."""
        for i in self.running():
            if (code := self._processes[i].poll()) is not None:
                raise AssertionError(f"r{i} ended by itself with code {code}")

    # --- members

    def members(self) -> list[int]:
        """Return the replicas that `member` has not removed."""
        return [i for i in self.ids if i not in self._removed]

    def addresses(self) -> str:
        """Return the client addresses of the members, as a list for a command."""
        return ",".join(f"{HOST}:{self.ports[i]}" for i in self.members())

    def reserve(self) -> int:
        """Return the number of a further replica, which has its ports; `start` lets it join as a learner."""
        self.ids = range(1, len(self.ids) + 2)
        i, (port,) = self.ids[-1], free_ports(1, JOINED_OFFSETS)
        self.ports[i], self.peer_ports[i], self.admin_ports[i] = (port + offset for offset in JOINED_OFFSETS)
        self._joined.add(i)
        self._certify(i)
        return i

    def join(self, count: int = 1) -> list[int]:
        """Start further replicas, and return their numbers once they are learners that know the master."""
        new = [self.reserve() for _ in range(count)]
        self.start(*new)

        def have_joined() -> bool:
            self.check_alive()
            return all(self.info(i)["master"] for i in new)

        wait_until(have_joined, "learners")
        return new

    def member(self, action: str, *words: str) -> dict[str, Any]:
        """Run `fastpaxos-live member`, as in `member("promote", "r4", "r5")`, and return its JSON.

        Replicas that it removes no longer count as running; `wait_end` has their exit code. Raises AssertionError with
        its message if it fails.
        """
        command = [*PROGRAM, "member", action, self.addresses(), "--json", f"--wait={WAIT_S}", *words]
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, env=self._environ)
        if done.returncode:
            raise AssertionError(done.stderr)
        result: dict[str, Any] = json.loads(done.stdout)
        names = {row["name"] for row in result["members"]}
        self._removed |= {i for i in self.ids if self.name_of(i) in {*words} - names and not result["dry_run"]}
        return result

    # --- clients

    def client(self, i: int, **options: Any) -> redis.Redis:
        """Return a redis-py client of replica i; see `connect`."""
        tls = {} if self.tls_dir is None else {"ssl": True, "ssl_ca_certs": str(self.tls_dir / "ca.crt")}
        return connect(self.ports[i], **{"password": self.password, **tls, **options})

    def start_proxy(self, *options: str) -> int:
        """Start a `fastpaxos-live proxy` with these options, and return its port once it listens.

        Its clients use no TLS, and log in as at a replica. It ends with the context.
        """
        (port,) = free_ports(1)
        command = [*PROGRAM, "proxy", self.addresses(), "--bind", HOST, "--port", str(port), *options]
        command += ["--with-parent"] if self._with_parent else []
        with self._proxy_log(port).open("ab") as log:
            process = self.launch(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, env=self._environ)
        self._proxies[port] = process
        wait_until(lambda: process.poll() is not None or listens(port), "the proxy")
        if process.poll() is not None:
            raise AssertionError(self._proxy_log(port).read_text(encoding="utf-8", errors="replace"))
        return port

    def _proxy_log(self, port: int) -> Path:
        return self.directory / f"proxy-{port}.log"

    def info(self, i: int) -> dict[str, Any]:
        """Return INFO of replica i."""
        with self.client(i, timeout=2.0) as client:
            return client.info()

    def master(self) -> int:
        """Wait for a replica that serves as master, and return its id."""
        return wait_until(self._find_master, "a master")

    def _find_master(self) -> int:
        self.check_alive()
        epochs = {}
        for i in self.running():
            try:
                info = self.info(i)
            except (redis.RedisError, OSError):
                continue  # it is starting, or paused
            if info["serving"]:
                epochs[i] = info["epoch"]
        return max(epochs, key=epochs.__getitem__, default=0)

    def wait_ready(self) -> int:
        """Wait until a master answers a write and all running replicas accept clients; return the master's id."""

        def serves() -> int:
            master = self._find_master()
            if master and all(listens(self.ports[i]) for i in self.running()):
                if {"cluster_id", "cluster_awaited"} & self.info(master).keys():
                    return master  # it may not have the key's slot
                with self.client(master, timeout=5.0) as client, suppress(redis.ReadOnlyError):  # it follows a Redis
                    client.set("fastpaxos:ready", "1")
                    client.delete("fastpaxos:ready")
                return master
            return 0

        return wait_until(serves, "a master that answers writes, and replicas that accept clients")

    def wait_counting(self) -> None:
        """Wait until all running replicas vote.

        A replica is silent for one lease after its start, and one that starts late in a new cell must rebuild. Until
        then the cell may need each of the others. A learner never votes, so promote or stop it first.
        """

        def votes(i: int) -> bool:
            info = self.info(i)
            # Before it has met a peer, a new replica can't know that it is late.
            return bool(info["instance_applied"] and info.get("incarnation", 1) and info["voting"])

        wait_until(lambda: all(map(votes, self.running())), "voting replicas")

    def wait_equal(self) -> None:
        """Wait until all running replicas have applied the same instance, and hold the same data.

        Nothing may be written meanwhile.
        """

        def equal() -> bool:
            self.check_alive()
            infos = {i: self.info(i) for i in self.running()}
            sums = {info.get("state_checksum") for i, info in infos.items() if i not in self.witnesses} - {None}
            return len({info["instance_applied"] for info in infos.values()}) == 1 and len(sums) <= 1

        wait_until(equal, "replicas with equal state")

    # --- context

    def show_logs(self) -> None:
        """Print the end of the output of each replica and proxy."""
        logs = {f"r{i}, port {self.ports[i]}": self.log(i) for i in self.ids}
        for title, log in (logs | {f"proxy, port {port}": self._proxy_log(port) for port in self._proxies}).items():
            if log.exists():
                tail = log.read_bytes()[-LOG_TAIL_BYTES:].decode(errors="replace")
                print(f"--- {title}\n{tail}", file=self.log_output, flush=True)

    def __enter__(self) -> Self:
        try:
            self.start()
            self.wait_ready()
            self.wait_counting()
            self.wait_equal()
        except BaseException:
            self.kill()
            self.show_logs()
            raise
        return self

    def __exit__(self, kind: type[BaseException] | None, error: object, trace: object) -> None:
        for process in self._proxies.values():
            process.kill()
            process.wait()
        self.kill()
        if kind is not None:
            self.show_logs()
