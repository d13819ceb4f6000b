"""Joins the new cells of a local cluster."""

import subprocess
import sys
import time
from collections.abc import Iterable
from pathlib import Path

from ...config.durable import sync
from ...config.environment import local_environment
from .. import feedback
from ..errors import CommandFailed
from .cell import CLUSTER, CLUSTER_DRAFT
from .child import REFUSED_S, message_of

_ADD_LOG = "cluster.log"  # of the last `cluster add`


class Joining:
    """Makes new cells a cluster. That takes a process, so that replicas are restarted meanwhile."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self.is_done = (directory / CLUSTER).exists()
        self._adding: subprocess.Popen[bytes] | None = None
        self._add_at = 0.0  # monotonic

    def advance(self, addresses: Iterable[str]) -> bool:
        """Return whether the cells are joined. Raises CommandFailed."""
        log = self._directory / _ADD_LOG
        try:
            if self.is_done or time.monotonic() < self._add_at:
                pass
            elif self._adding is None:
                with log.open("wb") as file:
                    self._adding = subprocess.Popen(
                        [sys.executable, "-m", "fastpaxos_live", "cluster", "add", *addresses],
                        stdin=subprocess.DEVNULL, stdout=file, stderr=file, env=local_environment(),
                        start_new_session=True)
            elif self._adding.poll() == 0:
                (self._directory / CLUSTER_DRAFT).rename(self._directory / CLUSTER)
                sync(self._directory)
                self.is_done = True
            elif self._adding.returncode is not None:  # the remedy may need the cells, so they go on
                *_, last = "no output", *log.read_text(errors="replace").splitlines()
                feedback.say(f"`cluster add` has failed, and will be repeated: {message_of(last)}")
                self._adding, self._add_at = None, time.monotonic() + REFUSED_S
        except OSError as error:
            raise CommandFailed(f"{error.filename or log}: {error.strerror}") from None
        return self.is_done

    def close(self) -> None:
        if self._adding is not None:
            self._adding.kill()
            self._adding.wait()
