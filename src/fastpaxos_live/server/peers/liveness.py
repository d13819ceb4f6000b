"""Finds connections to peers that lead nowhere, although the kernel reports no fault.

A proxy acknowledges all that it gets, also after it has lost the other side. So only the peer's own bytes show that a
connection works. Some channels are idle for hours, so silence counts only while this replica keeps sending.

The lower id dials again once it has kept sending on a channel for 3 s, or one and a half long steps, without an answer.
That wait doubles, up to 16 times, while new connections go silent, too, so that a slow peer can finish. To the protocol
this is a broken connection like any other, which ends no lease.
"""

import fcntl
import socket
import struct
import termios
from typing import NamedTuple

_TCP_INFO = struct.Struct("=44xI4xI")  # of `struct tcp_info`: tcpi_last_data_sent, tcpi_last_data_recv
_TICK_S = 0.02  # the kernel's times are this coarse


class _Ages(NamedTuple):
    sent_s: float
    received_s: float


class Liveness:
    """Judges one connection, whose socket the edge owns, by the kernel's times of its last bytes."""

    def __init__(self, file: int, patience_s: float) -> None:
        self._file, self._patience_s = file, patience_s
        self._asked_at: float | None = None  # the first poll that found bytes without an answer

    def _ages(self) -> _Ages:
        try:
            with socket.fromfd(self._file, socket.AF_INET, socket.SOCK_STREAM) as copy:
                sent_ms, received_ms = _TCP_INFO.unpack(
                    copy.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
                )
                has_unread = any(fcntl.ioctl(copy, termios.FIONREAD, bytes(4)))
        except OSError:  # the edge has just closed the socket, or no descriptor is left
            return _Ages(0, 0)
        # Unread bytes may fill the window, and then the peer can't send.
        return _Ages(sent_ms / 1000, 0 if has_unread else received_ms / 1000)

    def silent_s(self) -> float:
        """Return for how long the peer has sent nothing."""
        return self._ages().received_s

    def is_unanswered(self, now: float) -> bool:
        """Return whether this replica has kept sending for `patience_s` without an answer. Call this each second."""
        sent_s, received_s = self._ages()
        if self._asked_at is not None and now - received_s > self._asked_at - _TICK_S:
            self._asked_at = None
        if sent_s >= min(received_s, self._patience_s):  # the peer had the last word, or the last frame was an answer
            self._asked_at = None
        elif self._asked_at is None:
            self._asked_at = now
        return self._asked_at is not None and now >= self._asked_at + self._patience_s
