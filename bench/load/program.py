"""The user's own load: a program that runs beside a measurement, and whose work the cell's counters show."""

import os
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

import numpy as np

from fastpaxos_live.server.admin.profile import bounds
from fastpaxos_live.text import Address, escape

from .generator import Measured
from .redis_benchmark import SetupError

STOP_S = 5.0
OUTPUT_BYTES = 400  # of its end, in an error
# Ends the process group $0 when its input closes, as it does if this process is killed.
_GUARD = f'read line; kill -s TERM -- "-$0" && sleep {STOP_S:.0f} && kill -s KILL -- "-$0"'


class Program:
    """Runs a command line, and again whenever it has ended without an error. Its methods raise LoadError."""

    def __init__(self, line: str) -> None:
        self._line = line
        self._process: subprocess.Popen[bytes] | None = None
        self._guard: subprocess.Popen[bytes] | None = None
        self._output = tempfile.TemporaryFile()
        self._address: Address | None = None

    def keep_running(self, address: Address) -> bool:
        """Make sure that the program runs against that master; return whether it had to be started."""
        if self._process is not None and self._address == address and self.is_running():
            return False
        self._stop()
        places = {"{host}": address.host, "{port}": str(address.port)}
        words = shlex.split(self._line)
        for name, value in places.items():
            words = [word.replace(name, value) for word in words]
        self._output.seek(0)
        self._output.truncate()
        variables = {"BENCH_HOST": address.host, "BENCH_PORT": str(address.port)}
        try:
            self._process = subprocess.Popen(
                words,
                stdin=subprocess.DEVNULL,
                stdout=self._output,
                stderr=subprocess.STDOUT,
                env=os.environ | variables,
                process_group=0,  # so that its children can be ended with it
            )
        except OSError as error:
            raise SetupError(f"--run: {escape(words[0])}: {error.strerror}") from None
        self._guard = subprocess.Popen(
            ["/bin/sh", "-c", _GUARD, str(self._process.pid)],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            process_group=0,
        )
        self._address = address
        return True

    def is_running(self) -> bool:
        """Return whether the program still runs. Raises LoadError if it has failed."""
        code = self._process.poll() if self._process else 0
        if code:
            raise SetupError(f"--run: the program has failed with exit code {code}{self.last_words()}")
        return code is None

    def last_words(self) -> str:
        """Return the end of its output, after a colon; "" without any."""
        size = os.fstat(self._output.fileno()).st_size
        lines = os.pread(self._output.fileno(), OUTPUT_BYTES, max(0, size - OUTPUT_BYTES)).strip().splitlines()
        return f": {escape(lines[-1])}" if lines else ""

    def _stop(self) -> None:
        process, self._process = self._process, None
        if process is None:
            return
        for number in signal.SIGTERM, signal.SIGKILL:
            with suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, number)
                process.wait(STOP_S)
        process.wait()
        guard, self._guard = self._guard, None
        if guard is not None:
            guard.kill()
            guard.communicate()

    def close(self) -> None:
        """End the program, with its children."""
        self._stop()
        self._output.close()


def counted(first: Mapping[str, Any], second: Mapping[str, Any]) -> tuple[Measured, float]:
    """Return the times of the batches between two readings of a master's /profile, and its operations a second.

    A batch's time lasts from its proposal to its replies, so it lacks the wait of a request for that batch.
    """
    before, after = (np.array(each["histograms"]["replied_us"]["buckets"]) for each in (first, second))
    lowest_ns = bounds().astype(float) * 1000
    seconds = (second["time_ns"] - first["time_ns"]) / 1e9
    counts = (after - before)[np.newaxis]
    longest = int(lowest_ns[counts[0].nonzero()[0].max(initial=0) + 1])
    batches = Measured(lowest_ns, counts, [longest], seconds, 0.0, 0, "", 0, 0, 0)
    return batches, (second["operations"] - first["operations"]) / seconds
