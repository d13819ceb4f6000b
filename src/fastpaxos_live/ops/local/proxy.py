"""The proxy in front of a local cell."""

import os
import socket
import sys
import time
from pathlib import Path

from ...config.cell import CellConfig
from ...text.passwords import PASSWORD, USER
from ..errors import CommandFailed
from .cell import HOST
from .child import Child
from .replicas import Replicas
from .supervisor import POLL_S, STOP_S


def proxy_port(cell: CellConfig) -> int:
    """Return the port below those of the replicas' clients."""
    return min(replica.client.port for replica in cell.replicas) - 1


class LocalProxy(Child):
    """One `fastpaxos-live proxy`, which logs in as `up` does."""

    def __init__(self, cell: Replicas, directory: Path, port: int) -> None:
        super().__init__(cell.cell.path, "proxy", directory, None)
        self._cell, self.port = cell, port
        self.command = [sys.executable, "-m", "fastpaxos_live", "proxy", cell.clients, "--with-parent"]
        self.command += ["--config", str(cell.cell.path), "--bind", HOST, "--port", str(port)]
        names = (USER, PASSWORD, f"{PASSWORD}_FILE") if cell.takes_variables else ()
        self.environment |= {name: os.environ[name] for name in names if name in os.environ}

    def begin(self) -> bool:
        """Start it, and return True once it listens, or False if a stop is requested. Raises CommandFailed."""
        self.start()
        while not self._listens():
            if self.has_ended():
                raise CommandFailed(self.problem)
            if self._cell.signals.wait(POLL_S):
                return False
            self._cell.supervise()
        self.answers()
        return True

    def supervise(self) -> None:
        """Note its end or its return, and restart it as a replica is restarted."""
        if not self.has_ended() and self.is_running() and not self.answered and self._listens():
            self.answers()
        if self._cell.restart and self.should_restart():
            self.restart()

    def stop(self) -> None:
        """End it. It answers its last requests, so the cell should still run."""
        self.terminate()
        self.wait(time.monotonic() + STOP_S)

    def _listens(self) -> bool:
        with socket.socket() as probe:
            probe.settimeout(POLL_S)
            return probe.connect_ex((HOST, self.port)) == 0
