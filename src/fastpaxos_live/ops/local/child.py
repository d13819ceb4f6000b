"""The process of one local replica, with its restarts."""

import math
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path

from ...config.environment import TRUSTS_CLOCK, local_environment
from ...host.exits import AGAIN, STAY_DOWN

STABLE_S = 10.0  # a replica that ran for so long is restarted at once, any other after a back-off
BACKOFF_S = 0.1  # the first back-off; each further one is twice as long
BACKOFF_MAX_S = 5.0
REFUSED_S = 10.0  # the pause after a process that could not start: the reason may be gone by then
TAIL_BYTES = 4096
FATAL = re.compile(r""" event=(['"])(?:FATAL )?(?P<message>(?:\\.|(?!\1).)*)\1$""")  # also an end that is expected


def message_of(line: str) -> str:
    """Return the message in the last line of a replica's output, which is an error or an entry of the log."""
    logged = FATAL.search(line)
    return logged["message"] if logged else line.removeprefix("fastpaxos-live: ")


def signal_name(number: int) -> str:
    """Return the name of a signal; most real-time signals only have a number."""
    return signal.Signals(number).name if number in set(signal.Signals) else f"signal {number}"


class Child:
    """One `fastpaxos-live serve`, whose output goes to a file in the cell's directory."""

    def __init__(self, config: Path, name: str, directory: Path, core: str | None) -> None:
        self.name = name
        self.log = directory / f"{name}.log"
        self.answered = False  # since its last start
        self.problem = ""  # how it ended, one line, until it answers again
        self.restart_at = math.inf  # when to restart it (monotonic)
        self.command = [sys.executable, "-m", "fastpaxos_live", "serve", "--with-parent", "--no-restart"]
        self.command += ["--config", str(config), "--name", name]
        if core:
            self.command += ["--core", core]
        self.environment = local_environment() | {TRUSTS_CLOCK: "1"}
        self._process: subprocess.Popen[bytes] | None = None
        self._log_start = 0  # where the output of the last start begins
        self._refused = False
        self._started = 0.0
        self._backoff = 0.0  # before its last restart

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process else None

    def start(self) -> None:
        """Start the process in a new session, so that Ctrl-C at the terminal reaches only `up`. Raises OSError."""
        with self.log.open("ab") as log:
            self._log_start = log.tell()
            self._process = subprocess.Popen(
                self.command,
                stdin=subprocess.PIPE,  # closes when `up` is gone: see `serve`
                stdout=log,
                stderr=subprocess.STDOUT,
                start_new_session=True,
                env=self.environment,
            )
        self.answered = False
        self.restart_at = math.inf
        self._started = time.monotonic()

    def restart(self) -> None:
        """Start the process again. If that fails, as for lack of memory, try once more after a pause."""
        try:
            self.start()
        except OSError as error:
            where = f"{error.filename} " if error.filename else ""
            self.problem = f"{self.name} can't be started: {where}{error.strerror}"
            self._delay()

    def _delay(self) -> None:
        self._backoff = min(BACKOFF_MAX_S, max(BACKOFF_S, 2 * self._backoff))
        self.restart_at = time.monotonic() + self._backoff

    def answers(self) -> None:
        """Note that the running process has answered."""
        self.answered = True
        self.problem = ""

    def is_running(self) -> bool:
        return self._process is not None

    def has_ended(self) -> bool:
        """Return True once for each end of the process; `problem` then says how it ended."""
        if self._process is None or (code := self._process.poll()) is None:
            return False
        self._close_pipe()
        self._process = None
        if code < 0:
            how = f"was killed by {signal_name(-code)}"
        else:
            said = self.last_line().replace("--new begins a new cell", "`up` begins a new cell in a new directory")
            how = f"exited with code {code}: {said}"
        self.problem = f"{self.name} {how}"
        self._refused = code not in (0, AGAIN, STAY_DOWN) and code > 0 and not self.answered
        if self._refused:
            self.restart_at = time.monotonic() + REFUSED_S
        elif code != STAY_DOWN:
            if time.monotonic() - self._started < STABLE_S:
                self._delay()
            else:
                self._backoff, self.restart_at = 0.0, time.monotonic()
        return True

    def _close_pipe(self) -> None:
        assert self._process is not None and self._process.stdin is not None
        self._process.stdin.close()

    def refused(self) -> bool:
        """Return whether the process failed before it ever answered, so that another start may fail as well."""
        return self._refused

    def should_restart(self) -> bool:
        """Return whether it is time to restart the process."""
        return self.restart_at <= time.monotonic()

    def last_line(self) -> str:
        """Return the last line that the process has printed since its start."""
        try:
            with self.log.open("rb") as log:
                size = log.seek(0, os.SEEK_END)
                log.seek(max(self._log_start, size - TAIL_BYTES))
                lines = log.read().decode(errors="replace").splitlines()
        except OSError as error:
            return f"{self.log} can't be read: {error.strerror}"
        printed = [line for line in lines if line.strip()]
        return message_of(printed[-1]) if printed else f"no output{self._why_empty()}"

    def _why_empty(self) -> str:
        # Explains an empty log: perhaps the file can't be written.
        try:
            with self.log.open("ab") as log:
                log.write(b"\n")
        except OSError as error:
            return f", since {self.log.name} can't be written: {error.strerror}"
        return ""

    def terminate(self) -> None:
        """Send SIGTERM if the process runs."""
        if self._process:
            self._process.terminate()

    def wait(self, deadline: float) -> None:
        """Wait for the process to end until `deadline` (monotonic), then kill it."""
        if self._process is None:
            return
        try:
            self._process.wait(max(0.0, deadline - time.monotonic()))
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()
        self._close_pipe()
