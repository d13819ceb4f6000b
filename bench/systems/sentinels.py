"""Valkey with two replicas and three Sentinels, whose servers can be killed and started again."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from fastpaxos_live.config.cell import Lease
from fastpaxos_live.testing import HOST, Connection, connect, free_ports, wait_until

from .contestants import REPLICAS, process
from .partition import Network

NAME = "mymaster"
MISSING = "Valkey is not installed (conda-forge: valkey-server; or --valkey PATH)"
DOWN_AFTER_MS = Lease().election_timeout_ms  # as long as a cell bears a master's silence; Valkey's default is 30 s
FAILOVER_TIMEOUT_MS = 3000  # twice this passes before a Sentinel tries again; the default is 3 minutes
SETTINGS = (
    f"2 replicas, 3 Sentinels, appendfsync always, down-after-milliseconds {DOWN_AFTER_MS}, "
    f"failover-timeout {FAILOVER_TIMEOUT_MS}")


class Watched:
    """The running servers, by port, and the ports of their Sentinels. `may_be_cut` gives them a `network`."""

    def __init__(self, directory: Path, program: str, stack: ExitStack, may_be_cut: bool = False) -> None:
        self._directory, self._program, self._stack = directory, program, stack
        ports = free_ports(2 * REPLICAS)
        self.ports, self.sentinels = ports[:REPLICAS], ports[REPLICAS:]
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        self.network = Network(stack, ports, self._pids) if may_be_cut else None
        self._public = self.network.public if self.network else {port: port for port in ports}

    def _pids(self) -> dict[int, int]:
        return {port: one.pid for port, one in self._processes.copy().items()}

    def own_port(self, announced: int) -> int:
        """Return the port of the server that the Sentinels know by this one."""
        return next(port for port, public in self._public.items() if public == announced)

    def start(self, port: int, master: int) -> None:
        """Start a server; unless it is the master, it follows that one."""
        lines = ['save ""', "appendonly yes", "appendfsync always", "repl-diskless-sync-delay 0"]
        lines.append(f"replica-announce-port {self._public[port]}")
        self._run(port, lines + [f"replicaof {HOST} {self._public[master]}"] * (port != master))

    def rejoin(self, port: int) -> None:
        """Start a master that was killed, as a replica, once it has a successor."""
        self.start(port, wait_until(lambda: (named := self.master()) != port and named, "another master"))

    def start_sentinel(self, port: int, master: int) -> None:
        self._run(port, [
            f"sentinel monitor {NAME} {HOST} {self._public[master]} 2", f"sentinel announce-port {self._public[port]}",
            f"sentinel down-after-milliseconds {NAME} {DOWN_AFTER_MS}",
            f"sentinel failover-timeout {NAME} {FAILOVER_TIMEOUT_MS}",
        ], "--sentinel")  # fmt: skip

    def _run(self, port: int, lines: list[str], *options: str) -> None:
        folder = self._directory / str(port)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "conf").write_text("\n".join([f"bind {HOST}", f"port {port}", *lines, ""]))
        self._processes[port] = self._stack.enter_context(
            process([self._program, "./conf", *options], folder / "log", cwd=folder, no_delay=True))
        wait_until(lambda: connect(port).ping(), self._program)

    def kill(self, port: int) -> None:
        self._processes[port].kill()
        self._processes[port].wait()

    def master(self) -> int:
        """Return the port of the master if all Sentinels name it, else 0."""
        named = {int(connect(port).sentinel_master(NAME)["port"]) for port in self.sentinels}
        return self.own_port(named.pop()) if len(named) == 1 else 0

    def is_whole(self) -> bool:
        """Return whether each Sentinel knows the others, and two replicas that follow the master."""
        for sentinel in map(connect, self.sentinels):
            master, replicas = sentinel.sentinel_master(NAME), sentinel.sentinel_slaves(NAME)
            following = [one for one in replicas if one["flags"] == "slave" and one["master-link-status"] == "ok"]
            if master["flags"] != "master" or min(len(following), master["num-other-sentinels"]) < REPLICAS - 1:
                return False
        return self.master() > 0


def named_master(sentinel: Connection) -> int:
    """Return the port that a Sentinel gives for the master. Raises OSError."""
    if sentinel.ask(b"SENTINEL", b"GET-MASTER-ADDR-BY-NAME", NAME.encode()) != b"*2":
        raise ConnectionError("it names no master")
    sentinel.reply()
    return int(sentinel.reply())


@contextmanager
def watched(directory: Path, program: str, may_be_cut: bool = False) -> Iterator[Watched]:
    """Run all six processes."""
    with ExitStack() as stack:
        system = Watched(directory, program, stack, may_be_cut)
        first = system.ports[0]
        for port in system.ports:
            system.start(port, first)
        wait_until(lambda: connect(first).wait(REPLICAS - 1, 1000) == REPLICAS - 1, "Valkey replicas that follow")
        for port in system.sentinels:
            system.start_sentinel(port, first)
        wait_until(system.is_whole, "Sentinels that know each other")
        yield system
