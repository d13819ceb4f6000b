"""The connection on which a master treats the tool as its replica.

A master closes a replica that takes its bytes too slowly. So a thread takes them at once, and they wait in files.

FAILOVER picks a replica that has acknowledged the last byte, so the tool acknowledges one byte less than the cell has.
WAIT is content with that, since it adds bytes to the stream. Only a master that shuts down gets the exact offset.
"""

import os
import re
import socket
import tempfile
import threading
import time
from collections import deque
from collections.abc import Iterator
from contextlib import suppress
from typing import IO, Any

import redis

from ....text import Url
from ...errors import CommandFailed
from ...files import lack_of_room
from ..entries import encoded
from ..read.server import connect
from .source import Mark, Shard

PART_BYTES = 1 << 20
# A busy master sends tens of thousands of packets a second, so after a short part the thread lets more arrive.
FEW_BYTES = 8 << 10  # a part of less is short
GATHER_S = 0.002  # the wait after a short part
FILE_BYTES = 64 << 20  # of a spool; a file that has been read is freed
LINE_BYTES_MAX = 1 << 12
ACK_S = 0.1
SILENCE_S = 60.0  # a master sends something every few seconds, also while it prepares its dump
VALKEY = "9.0.0"  # without this claim, Valkey sends a format that lacks fields that expire


class Spool:
    """A queue of bytes in temporary files, for one writer and one reader. Each method raises CommandFailed."""

    def __init__(self) -> None:
        self._files: deque[IO[bytes]] = deque()
        self.written = self._read = 0

    def write(self, data: bytes) -> None:
        """Add bytes at the end."""
        try:
            while data:
                if not (at := self.written % FILE_BYTES):
                    self._files.append(tempfile.TemporaryFile(prefix="fastpaxos-", buffering=0))
                size = os.pwrite(self._files[-1].fileno(), data[: FILE_BYTES - at], at)
                data, self.written = data[size:], self.written + size
        except OSError as error:
            raise lack_of_room(error) from None

    def read(self) -> bytes:
        """Remove and return the first bytes, or nothing if it is empty."""
        at = self._read % FILE_BYTES
        if not (size := min(self.written - self._read, FILE_BYTES - at, PART_BYTES)):
            return b""
        try:
            data = os.pread(self._files[0].fileno(), size, at)
        except OSError as error:
            raise lack_of_room(error) from None
        self._read += len(data)
        if at + len(data) == FILE_BYTES:
            self._files.popleft().close()
        return data

    def close(self) -> None:
        """Free the files."""
        while self._files:
            self._files.pop().close()


def check_link(shard: Shard) -> None:
    """Fail unless a master would take a replica. Raises CommandFailed, RedisError."""
    for request in ("REPLCONF", "capa", "eof"), ("PSYNC", "?", "none"):  # with a number, it would begin a dump
        try:
            shard.client.execute_command(*request)
        except redis.ResponseError as error:
            if "not an integer" not in str(error):
                raise CommandFailed(f"{shard.url} takes no replica: {error}") from None


class Link:
    """The dump and the stream of one master. `arrived` is set whenever there is news."""

    def __init__(self, url: Url, mark: Mark | None, arrived: threading.Event) -> None:
        """Ask for all after a mark, or for a dump. Raises RedisError, CommandFailed."""
        self.url, self._asked, self._arrived = url, mark, arrived
        self.start: Mark | None = None  # where the stream begins, once that and any dump have arrived
        self.is_refused = False  # the master can't continue at the mark
        self.acknowledged = mark.offset if mark else 0  # what the cell has, so that WAIT at the source tells the truth
        self.is_awaited = False  # by a master that shuts down
        self.dump, self.stream = Spool(), Spool()
        self._failure: Exception | None = None
        self._rest, self._acked_at, self._is_closed = b"", 0.0, False
        self._client = connect(url).client()
        try:
            self._client.execute_command("REPLCONF", "capa", "eof", "capa", "psync2")
        except redis.ResponseError as error:
            self._client.close()
            raise CommandFailed(f"{url} takes no replica: {error}") from None
        with suppress(redis.ResponseError):
            self._client.execute_command("REPLCONF", "version", VALKEY)
        self._connection: Any = self._client.connection
        self._socket: socket.socket = self._connection._sock
        self._thread = threading.Thread(target=self._run, daemon=True)
        self._thread.start()

    def check(self) -> None:
        """Raise RedisError or CommandFailed if nothing more will arrive."""
        if self._failure is not None:
            raise self._failure

    def close(self) -> None:
        """Close the connection, and free the files."""
        self._is_closed = True
        self._thread.join()
        self._connection.disconnect()
        self._client.close()
        self.dump.close()
        self.stream.close()

    def _run(self) -> None:
        try:
            self._socket.settimeout(ACK_S)
            self.start = self._begin()
            self._arrived.set()
            while not self.is_refused:
                self.stream.write(data := self._receive())
                self._arrived.set()
                if len(data) < FEW_BYTES:
                    time.sleep(GATHER_S)
        except OSError as error:
            self._failure = redis.ConnectionError(f"the link has failed: {error.strerror or error}")
        except Exception as error:  # the main thread raises it
            self._failure = error
        self._arrived.set()

    def _begin(self) -> Mark | None:
        asked = self._asked
        place = (asked.id.encode(), b"%d" % (asked.offset + 1)) if asked else (b"?", b"-1")
        self._socket.sendall(encoded([b"PSYNC", *place]))
        line = self._line()
        if asked and (found := re.fullmatch(rb"\+CONTINUE(?: (\w{40}))?", line)):
            return asked._replace(id=found[1].decode()) if found[1] else asked
        if not (found := re.fullmatch(rb"\+FULLRESYNC (\w{40}) ([0-9]{1,19})", line)):
            raise CommandFailed(f"{self.url} answers PSYNC with {line.decode(errors='replace')}")
        if asked:
            self.is_refused = True
            return None
        for part in self._parts_of_dump():
            self.dump.write(part)
        return Mark(found[1].decode(), int(found[2]), 0)

    def _parts_of_dump(self) -> Iterator[bytes]:
        if not (found := re.fullmatch(rb"\$(?:([0-9]{1,19})|EOF:(.{40}))", line := self._line())):
            raise CommandFailed(f"{self.url} sends no dump, but {line.decode(errors='replace')}")
        if end := found[2]:  # nothing follows this mark before the first acknowledgement
            last = b""
            while last != end:
                data = last + self._receive()
                yield data[: -len(end)]
                last = data[-len(end) :]
            return
        left = int(found[1])
        while left:
            data = self._receive()
            yield data[:left]
            left, self._rest = max(0, left - len(data)), data[left:]

    def _line(self) -> bytes:
        data = b""
        while b"\r\n" not in data and len(data) < LINE_BYTES_MAX:
            data = (data + self._receive()).lstrip(b"\n")  # these are signs of life
        line, _, self._rest = data.partition(b"\r\n")
        return line[:LINE_BYTES_MAX]

    def _receive(self) -> bytes:
        data, self._rest, until = self._rest, b"", time.monotonic() + SILENCE_S
        while not data:
            now = time.monotonic()
            if self._is_closed or now > until:
                raise redis.TimeoutError(f"it has sent nothing for {SILENCE_S:g} s")
            if self.start is not None and now >= self._acked_at + ACK_S:
                self._acked_at = now
                # FAILOVER picks a replica that has acknowledged the last byte. WAIT sends more bytes before it waits.
                offset = self.acknowledged if self.is_awaited else max(self.acknowledged - 1, 0)
                self._socket.sendall(encoded([b"REPLCONF", b"ACK", b"%d" % offset]))
            with suppress(TimeoutError):
                if not (data := self._socket.recv(PART_BYTES)):
                    raise redis.ConnectionError("it has closed the link; its log says why")
        return data
