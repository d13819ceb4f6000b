"""A proxy as a process, and a wire to the cell that can be cut at any byte."""

import os
import signal
import socket
import subprocess
import threading
from contextlib import contextmanager, suppress

from tests.kit import ROOT
from tests.kit.planting import PLANTED
from tests.kit.programs import command

from fastpaxos_live import testing
from fastpaxos_live.testing import HOST, WAIT_S, free_ports, inherited, listens, wait_until


@contextmanager
def proxy_to(addresses, *options, env=None, files=0):
    """Yield the process, which has the attribute `port`. It must end well at SIGTERM."""
    port = free_ports(1)[0]
    words = command("proxy", addresses, "--port", port, *options)
    if bug := os.environ.get(PLANTED):
        planting = f"import sys; sys.path.append({str(ROOT)!r}); from tests.kit.planting import plant; plant({bug!r})"
        words[1:3] = "-c", f"{planting}; from fastpaxos_live.cli import main; main()"
    words = ["prlimit", f"--nofile={files}", *words] if files else words
    with subprocess.Popen(words, env=inherited() | (env or {}), stderr=subprocess.PIPE, text=True) as process:
        try:
            process.port = port
            wait_until(lambda: process.poll() is not None or listens(port), "the proxy")
            assert process.poll() is None, process.stderr.read()
            yield process
            process.send_signal(signal.SIGTERM)
            said = process.communicate(timeout=WAIT_S)[1]
            assert process.returncode == 0 and "internal error" not in said and "Traceback" not in said, said
        finally:
            process.kill()


class Wire:
    """Carries connections to a port. Those of the proxy's clients share one budget of bytes in each direction."""

    def __init__(self, port):
        self._target, self._server = port, socket.create_server((HOST, 0))
        self.address = f"{HOST}:{self._server.getsockname()[1]}"
        self.budgets = {}  # by direction, "up" or "down": the bytes until the next cut
        self.cuts = 0
        threading.Thread(target=self._accept, daemon=True).start()

    def close(self):
        self._server.shutdown(socket.SHUT_RDWR)
        self._server.close()

    def _accept(self):
        with suppress(OSError):
            while True:
                near = self._server.accept()[0]
                far, facts = socket.create_connection((HOST, self._target)), {}
                for source, sink, direction in (near, far, "up"), (far, near, "down"):
                    source.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    threading.Thread(target=self._carry, args=(source, sink, direction, facts), daemon=True).start()

    def _carry(self, source, sink, direction, facts):
        with source, suppress(OSError):
            while data := source.recv(1 << 16):
                if direction == "up":  # a cut while a shared connection opens would interrupt no request
                    facts["opens"] = b"\r\nSHARE\r\n" in data
                    facts.setdefault("watches", b"MASTER" in data)
                is_spared = facts.get("opens", True) or facts.get("watches")  # a refusal may precede any request
                if not is_spared and direction in self.budgets:
                    if self.budgets[direction] < len(data):
                        self.cuts += 1
                        sink.sendall(data[: self.budgets.pop(direction)])
                        source.shutdown(socket.SHUT_RDWR)
                        break
                    self.budgets[direction] -= len(data)
                sink.sendall(data)
        with suppress(OSError):
            sink.shutdown(socket.SHUT_WR)


class Connection(testing.Connection):
    """Its replies are whole values, as they were sent."""

    def reply(self):
        value = self._file.readline()
        if not value:
            raise testing.Closed
        kind, count = value[:1], value[1:-2]
        if kind in b"$=" and int(count) >= 0:
            return value + self._file.read(int(count) + 2)
        if kind in b"*~>%":
            return value + b"".join(self.reply() for _ in range(int(count) * (2 if kind == b"%" else 1)))
        return value
