"""Valkey with two replicas and three Sentinels, whose servers can be killed and started again."""

import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from fastpaxos_live.config.cell import Lease
from fastpaxos_live.testing import HOST, connect, free_ports, wait_until

from .contestants import REPLICAS, process

NAME = "mymaster"
DOWN_AFTER_MS = Lease().patience_ms  # as long as a cell bears a master's silence; Valkey's default is 30 s
FAILOVER_TIMEOUT_MS = 3000  # twice this passes before a Sentinel tries again; the default is 3 minutes
SETTINGS = (
    f"2 replicas, 3 Sentinels, appendfsync always, down-after-milliseconds {DOWN_AFTER_MS}, "
    f"failover-timeout {FAILOVER_TIMEOUT_MS}")


class Watched:
    """The running servers, by port, and the ports of their Sentinels."""

    def __init__(self, directory: Path, program: str, stack: ExitStack) -> None:
        self._directory, self._program, self._stack = directory, program, stack
        ports = free_ports(2 * REPLICAS)
        self.ports, self.sentinels = ports[:REPLICAS], ports[REPLICAS:]
        self._processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, port: int, master: int) -> None:
        """Start a server; unless it is the master, it follows that one."""
        lines = ['save ""', "appendonly yes", "appendfsync always", "repl-diskless-sync-delay 0"]
        self._run(port, lines + [f"replicaof {HOST} {master}"] * (port != master))

    def start_sentinel(self, port: int, master: int) -> None:
        self._run(port, [
            f"sentinel monitor {NAME} {HOST} {master} 2", f"sentinel down-after-milliseconds {NAME} {DOWN_AFTER_MS}",
            f"sentinel failover-timeout {NAME} {FAILOVER_TIMEOUT_MS}",
        ], "--sentinel")  # fmt: skip

    def _run(self, port: int, lines: list[str], *options: str) -> None:
        folder = self._directory / str(port)
        folder.mkdir(parents=True, exist_ok=True)
        (folder / "conf").write_text("\n".join([f"bind {HOST}", f"port {port}", *lines, ""]))
        self._processes[port] = self._stack.enter_context(
            process([self._program, "./conf", *options], folder / "log", cwd=folder))
        wait_until(lambda: connect(port).ping(), self._program)

    def kill(self, port: int) -> None:
        self._processes[port].kill()
        self._processes[port].wait()

    def master(self) -> int:
        """Return the port of the master if all Sentinels name it, else 0."""
        named = {int(connect(port).sentinel_master(NAME)["port"]) for port in self.sentinels}
        return named.pop() if len(named) == 1 else 0

    def is_whole(self) -> bool:
        """Return whether each Sentinel knows the others, and two replicas that follow the master."""
        for sentinel in map(connect, self.sentinels):
            master, replicas = sentinel.sentinel_master(NAME), sentinel.sentinel_slaves(NAME)
            following = [one for one in replicas if one["flags"] == "slave" and one["master-link-status"] == "ok"]
            if master["flags"] != "master" or min(len(following), master["num-other-sentinels"]) < REPLICAS - 1:
                return False
        return self.master() > 0


@contextmanager
def watched(directory: Path, program: str) -> Iterator[Watched]:
    """Run all six processes."""
    with ExitStack() as stack:
        system = Watched(directory, program, stack)
        first = system.ports[0]
        for port in system.ports:
            system.start(port, first)
        wait_until(lambda: connect(first).wait(REPLICAS - 1, 1000) == REPLICAS - 1, "Valkey replicas that follow")
        for port in system.sentinels:
            system.start_sentinel(port, first)
        wait_until(system.is_whole, "Sentinels that know each other")
        yield system
