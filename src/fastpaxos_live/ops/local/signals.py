"""Lets a supervisor wait for signals and for its threads at once."""

import os
import select
import signal
import time

STOPS = frozenset({signal.SIGINT, signal.SIGTERM, signal.SIGHUP})


class Signals:
    """Wakes the main thread when the process is asked to stop, or when one of its children has ended.

    Python writes the number of each signal into a pipe. A handler that sets a `threading.Event` could run while the
    same thread holds the event's lock in `wait`, and block forever.
    """

    def __init__(self) -> None:
        self._stopping = False
        self._reader, self._writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        signal.set_wakeup_fd(self._writer, warn_on_full_buffer=False)
        for number in (*STOPS, signal.SIGCHLD):
            if number != signal.SIGHUP or signal.getsignal(number) != signal.SIG_IGN:  # as under nohup
                signal.signal(number, lambda *_: None)  # without a handler, nothing is written

    def wake(self) -> None:
        """End the present or the next `wait`. Any thread may call this."""
        os.write(self._writer, b"\0")

    def wait(self, seconds: float) -> bool:
        """Wait for the next signal or `wake`, for at most that long. Return whether a stop was requested."""
        deadline = time.monotonic() + seconds
        while not self._stopping and select.select([self._reader], [], [], max(0, deadline - time.monotonic()))[0]:
            numbers = {*os.read(self._reader, 4096)}
            self._stopping = not STOPS.isdisjoint(numbers)
            # SIGCHLD also tells of a child that is paused or resumed, which a tool may do many times a second.
            if numbers != {signal.SIGCHLD} or _has_a_child_ended():
                break
        return self._stopping


def _has_a_child_ended() -> bool:
    try:
        return os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT) is not None
    except ChildProcessError:  # the last one has been reaped
        return True
