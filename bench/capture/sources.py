"""Where the lines of MONITOR come from: a server, or a file. No message quotes them."""

import fcntl
import os
import re
import select
import signal
import socket
import ssl
import sys
import termios
import time
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, suppress
from dataclasses import dataclass, replace
from math import inf
from pathlib import Path

from fastpaxos_live.client.login import Login
from fastpaxos_live.testing import request
from fastpaxos_live.text import Address, InputError, escape
from fastpaxos_live.text.files import open_bytes

from ..load import driver, real
from ..load.errors import LoadError
from ..load.real import Counts
from .asking import Ask, Asking
from .traffic import Lines, Traffic
from .trips import Reads

BEHIND_MAX_S = 1.0  # what a monitor has not read takes the server's memory
REPLY_S = 10.0
POLL_S = 0.1
PIECE_BYTES = 1 << 16
STRANGE_SHARE_MAX = 0.02  # of the lines of a file

Say = Callable[[str], None]
Place = Address | Path  # the latter is a Unix socket


def read(name: str, say: Say, progress: Say) -> tuple[Traffic, float]:
    """Return the traffic in a saved output of MONITOR, and its seconds. Raises InputError."""
    lines = Lines(traffic := Traffic())
    with open_bytes(name) as stream:
        for number, piece in enumerate(stream.pieces()):
            lines.feed(piece.replace("\r\n", "\n").replace("\r", "\n").encode())
            if number % 100_000 == 0:
                progress(f"{traffic.commands:,} commands")
    strange = lines.strange
    lines.feed(b"\n")  # Ctrl-C may have cut the last line, so that one may be strange
    traffic.end()
    if not traffic.commands or strange > max(2, STRANGE_SHARE_MAX * lines.count):
        where = f", line {lines.first_strange}" if lines.strange else ""
        raise InputError(
            f"{stream.label}{where}: expected the lines of `redis-cli monitor`, unwrapped, such as 1700000000.123456 "
            '[0 10.0.0.1:5000] "GET" "key"'
        )
    if strange:
        say(f"{strange:,} lines are not those of MONITOR, and are left out; the first is line {lines.first_strange}")
    if traffic.steps_back:
        say(
            f"the time steps back at {traffic.steps_back:,} of the lines, as between the outputs of two servers. Lines "
            f"with the same time count as simultaneous, which makes {traffic.span_s:.3g} s: check `rate` in the file"
        )
    return traffic, traffic.span_s


@dataclass
class Heard:
    """Some traffic, and what its server has told besides."""

    traffic: Traffic
    seconds: float
    real: Counts | None = None
    stored_keys: int = 0
    ask: Ask | None = None
    reads: Reads | None = None


def listen(address: Place, login: Login, seconds: float, say: Say, progress: Say) -> tuple[Traffic, float]:
    """Return the traffic of a server for so long, or until it has to stop, and its seconds. Raises LoadError."""
    with hearing(address, login, seconds, say, progress, asks=False) as heard:
        return heard.traffic, heard.seconds


@contextmanager
def hearing(address: Place, login: Login, seconds: float, say: Say, progress: Say, asks: bool) -> Iterator[Heard]:
    """Listen as `listen` does. If it `asks`, the server's keys can be asked for until the context ends."""
    traffic = Traffic()
    with closing(_connect(address, login)) as sock:
        with closing(Asking(sock)) as first:
            # Other servers have no such section, and the user may have no right to INFO.
            before = first.info() if asks else first.info(b"replica")
            if re.search(r"^replica_role:(?!master)", before, re.M):
                say(
                    f"{address} is not the master of its cell, so it shows only the requests of its own clients. For "
                    "those of all, give --config, or the addresses of all replicas with commas between them"
                )
        try:
            _begin(sock, address)
        except OSError as error:
            raise driver.failure(address, error) from None
        with _Listener(sock, traffic, say).interruptible() as listener:
            heard = Heard(traffic, listener.run(seconds, progress))
    traffic.end()
    if not (asks and traffic.commands):
        yield heard
        return
    try:
        sock = _connect(address, login)
    except LoadError:
        say("the server takes no connection for questions, so sizes, hits and growth are guesses")
        yield heard
        return
    with closing(sock), closing(Asking(sock, first.refused)) as asking:
        after = real.parsed(told := asking.info())
        if len({*re.findall(r"^run_id:(\w+)", f"{before}\n{told}", re.M)}) > 1:
            say("the connection for questions has reached another server, so sizes, hits and growth are guesses")
            yield heard
            return
        counts = real.between(real.parsed(before), after, max(heard.seconds, 0.001), 1)
        if counts is None or not listener.has_all:
            why = "the server does not tell its counters" if counts is None else "the capture has not heard all"
            say(f"{why}, so hits and growth are guesses, and a replay can't be compared with the traffic")
        elif counts.bytes_out is not None:  # they include what this capture has got
            heard.real = replace(
                counts, bytes_out=max(0, counts.bytes_out - listener.received_bytes - len(before) - 16)
            )
            heard.reads = _reads(real.parsed(before), after, counts)
        heard.stored_keys, heard.ask = real.keys_in(after), asking.keys
        yield heard
        if asking.has_failed or asking.refused - {b"INFO"}:
            say("the server has refused a question about a key, so the remaining sizes are guesses")


def _reads(before: real.Info, after: real.Info, counts: Counts) -> Reads | None:
    # The end of a connection takes a read, too, and about as many end as begin. A cell has no such count.
    names = "total_reads_processed", "total_connections_received"
    if counts.bytes_in is None or not all(name in info for name in names for info in (before, after)):
        return None
    calls, connections = (after[name] - before[name] for name in names)
    return Reads(calls - connections, counts.bytes_in)


def _connect(address: Place, login: Login) -> socket.socket:
    if isinstance(address, Address):
        return driver.connect(address, login)
    sock = socket.socket(socket.AF_UNIX)
    sock.settimeout(REPLY_S)
    with driver.setting_up(sock, address):
        sock.connect(str(address))
        driver.log_in(sock, address, login)
    return sock


def _begin(sock: socket.socket, address: Place) -> None:
    sock.settimeout(REPLY_S)
    sock.sendall(request(b"MONITOR"))
    reply = b""
    while not reply.endswith(b"\n") and len(reply) < 300 and (byte := sock.recv(1)):
        reply += byte
    if reply != b"+OK\r\n":
        why = escape(reply.lstrip(b"-").strip()) or "it has hung up"
        raise LoadError(f"{address} refuses MONITOR: {why}; a capture also reads the saved output of a user who may")
    sock.setblocking(False)


class _Listener:
    """Reads from a monitoring connection, and ends it as soon as it could become a burden."""

    def __init__(self, sock: socket.socket, traffic: Traffic, say: Say) -> None:
        self.received_bytes = 0
        self.has_all = True  # the server's counters can be taken for those of the lines that were read
        self._sock = sock
        self._traffic = traffic
        self._say = say
        self._ended_s = inf
        self._least_delay_s = inf  # of any line; the clocks of two machines differ by about that

    @contextmanager
    def interruptible(self) -> Iterator[_Listener]:
        """Let Ctrl-C end the listening, and disconnect before Ctrl-Z stops the process."""

        def suspend(*_: object) -> None:
            self.has_all = False
            self._end("disconnected before the stop, since a monitor that does not read fills the server's memory")
            signal.signal(signal.SIGTSTP, signal.SIG_DFL)
            os.kill(os.getpid(), signal.SIGTSTP)

        own = {signal.SIGTSTP: suspend, signal.SIGINT: lambda *_: self._end("interrupted")}
        handlers = {number: signal.signal(number, handler) for number, handler in own.items()}
        try:
            yield self
        finally:
            for number, handler in handlers.items():
                signal.signal(number, handler)

    def _end(self, why: str) -> None:
        if self._ended_s == inf:
            self._ended_s = time.monotonic()
            with suppress(OSError):
                unread = fcntl.ioctl(self._sock.fileno(), termios.FIONREAD, bytes(4))
                self.received_bytes += (size := int.from_bytes(unread, sys.byteorder))
                self.has_all &= size <= max(PIECE_BYTES, self.received_bytes // 20)
            # A handler may run within a call on the socket, so its descriptor must stay. Unread bytes reset the peer.
            with open(os.devnull) as nothing:
                os.dup2(nothing.fileno(), self._sock.fileno())
            if why:
                self._say(why)

    def run(self, seconds: float, progress: Say) -> float:
        """Return the seconds whose traffic has been read."""
        lines, began_s = Lines(self._traffic), time.monotonic()
        heard_s = shown_s = began_s  # all lines up to `heard_s` have been read
        while self._ended_s == inf:
            data, before = self._receive(), self._traffic.commands
            now_s = time.monotonic()
            if now_s - heard_s > BEHIND_MAX_S + POLL_S:
                self.has_all = False
                self._end(f"disconnected, since the capture was over {BEHIND_MAX_S:g} s behind the server")
            lines.feed(data)
            if self._traffic.commands > before:
                self._least_delay_s = min(self._least_delay_s, now_s - self._traffic.last_s)
                heard_s = max(heard_s, self._traffic.last_s + self._least_delay_s)
            elif not data:
                heard_s = min(now_s, self._ended_s)
            if now_s >= began_s + seconds:
                self._end("")
            elif now_s > shown_s + POLL_S:
                shown_s = now_s
                progress(f"{now_s - began_s:.0f} of {seconds:g} s, {self._traffic.commands:,} commands")
        return heard_s - began_s

    def _receive(self) -> bytes:
        # Returns b"" if nothing has come for a moment.
        try:
            if not (isinstance(self._sock, ssl.SSLSocket) and self._sock.pending()):
                select.select([self._sock], [], [], POLL_S)
            if data := self._sock.recv(PIECE_BYTES):
                self.received_bytes += len(data)
                return data
        except BlockingIOError, ssl.SSLWantReadError:
            return b""
        except OSError:
            pass
        self.has_all &= self._ended_s != inf
        self._end("the server has ended the connection")
        return b""
