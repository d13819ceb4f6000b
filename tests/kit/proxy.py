"""A proxy that can lose the far side of its connections without closing the near side, as a sidecar may."""

import socket
import threading
import time
from contextlib import suppress

from fastpaxos_live.testing import HOST


class Line:
    """A bandwidth that connections share."""

    def __init__(self, bytes_per_s):
        self.bytes_per_s, self.passed = bytes_per_s, 0
        self._free_at, self._lock = 0.0, threading.Lock()

    def wait(self, size):
        """Return when that many bytes have passed. A late wake-up costs no bandwidth."""
        with self._lock:
            self.passed += size
            due = self._free_at = max(self._free_at, time.monotonic() - 0.01) + size / self.bytes_per_s
        time.sleep(max(0, due - time.monotonic()))


class Proxy:
    """Passes the connections to `port` on to `target`, in threads. A `line` slows them."""

    def __init__(self, port, target, line=None):
        self._line = line
        self._listener, self._target = socket.create_server((HOST, port)), target
        self._sockets, self._forgotten = [], set()
        threading.Thread(target=self._accept, name="proxy", daemon=True).start()

    @staticmethod
    def is_own_thread():
        return threading.current_thread().name == "proxy"

    def forget(self):
        """Swallow all that the present connections bring, their ends too. New connections work."""
        self._forgotten.update(self._sockets)

    def _accept(self):
        with suppress(OSError):
            while near := self._listener.accept()[0]:
                try:
                    far = socket.create_connection((HOST, self._target))
                except OSError:
                    near.close()
                    continue
                self._sockets += near, far
                for ends in (near, far), (far, near):
                    threading.Thread(target=self._carry, args=ends, daemon=True).start()

    def _carry(self, source, sink):
        with suppress(OSError):
            sink.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while data := source.recv(1 << 18):
                if self._line is not None:
                    self._line.wait(len(data))
                if source not in self._forgotten:
                    sink.sendall(data)
        with suppress(OSError):
            if source not in self._forgotten:
                sink.shutdown(socket.SHUT_RDWR)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for sock in self._listener, *self._sockets:
            with suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)
            sock.close()
