"""A real redis-server as the witness of Redis's replies, and a parser for replies."""

import os
import re
import shutil
import socket
import subprocess
import time
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from functools import cache, cached_property
from pathlib import Path
from typing import NamedTuple

import pytest

from fastpaxos_live.codec.rdb import unpack
from fastpaxos_live.testing import request

HOST = "127.0.0.1"
START_S = 20.0

Version = tuple[int, ...]
AUTH_BUG = (7, 2)  # from then on, a wrong password gets no reply behind other replies of a pipeline or of EXEC
MODEL = (7, 4)  # the Redis whose replies a cell gives


class Redis:
    """A connection to a redis-server that the test started."""

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection((HOST, port), 30)
        self._stream = self._socket.makefile("rb")

    def send(self, data: bytes) -> None:
        self._socket.sendall(data)

    def line(self) -> bytes:
        """Return the first line of a reply, if the rest is read piece by piece."""
        return self._stream.readline()

    def reply(self) -> bytes:
        """Return the bytes of one reply; empty at the end of the stream."""
        line = self.line()
        if line[:1] in (b"$", b"=") and line != b"$-1\r\n":
            return line + self._stream.read(int(line[1:]) + 2)
        if line[:1] in (b"*", b"%", b"~"):
            count = int(line[1:]) * (2 if line[:1] == b"%" else 1)
            return line + b"".join(self.reply() for _ in range(count))
        return line

    def ask(self, *args: bytes) -> bytes:
        self.send(request(*args))
        return self.reply()

    @cached_property
    def version(self) -> Version:
        """The first two numbers of `redis_version`. Ask while no reply is outstanding."""
        found = re.search(rb"redis_version:(\d+)\.(\d+)", self.ask(b"INFO", b"server"))
        return int(found[1]), int(found[2])

    def close(self) -> None:
        self._stream.close()
        self._socket.close()


def connect(port: int, server: subprocess.Popen[bytes]) -> Redis:
    deadline = time.monotonic() + START_S
    while True:
        try:
            return Redis(port)
        except OSError:
            assert server.poll() is None, "redis-server ended at once"
            assert time.monotonic() < deadline, "redis-server does not listen"
            time.sleep(0.02)


@cache
def installed(product: str = "Redis") -> dict[Version, str]:
    """Return the servers of "Redis" or "Valkey" by version: the one on PATH, and those that FPL_REDIS names.

    FPL_REDIS has paths of programs, with colons between them.
    """
    named = os.environ.get("FPL_REDIS", "").split(os.pathsep)
    found = {}
    for program in filter(None, [shutil.which(f"{product.lower()}-server"), *named]):
        said = subprocess.run([program, "--version"], capture_output=True, text=True, check=True).stdout
        if version := re.match(rf"{product} server v=(\d+)\.(\d+)", said):
            found[int(version[1]), int(version[2])] = program
    return found


def version_at(port: int) -> Version:
    with closing(Redis(port)) as redis:
        return redis.version


def newest() -> str | None:
    """Return the program of the newest Redis that is installed."""
    return installed()[max(installed())] if installed() else None


def each_version() -> list:
    """Return the program of each installed Redis, as parameters of a test; without any, one that skips it."""
    found = sorted(installed().items())
    return [pytest.param(program, id=".".join(map(str, version))) for version, program in found] or [None]


@contextmanager
def redis_at_least(version: Version, folder: Path, *more: str, product: str = "Redis") -> Iterator[int]:
    """Run the oldest installed server that has at least this version, such as (7, 4), and yield its port; or skip."""
    fitting = [one for one in installed(product) if one >= version]
    if not fitting:
        pytest.skip(f"FPL_REDIS names no {product} {'.'.join(map(str, version))} or later")
    with redis_server(folder, *more, program=installed(product)[min(fitting)]) as port:
        yield port


@contextmanager
def redis_server(folder: Path, *more: str, port: int = 0, program: Path | str | None = None) -> Iterator[int]:
    """Run a redis-server with these arguments and without persistence; yield its port, a free one unless given."""
    program = program or shutil.which("redis-server")
    if program is None:
        # With FPL_REQUIRE_REDIS, as in .ci/run, the test fails instead: see tests/conftest.py.
        pytest.skip("redis-server is not installed")
    with socket.create_server((HOST, port)) as probe:
        free = probe.getsockname()[1]
    arguments = ["--port", str(free), "--bind", HOST, "--save", "", "--appendonly", "no"]
    arguments += ["--enable-debug-command", "yes", *more]
    environment = os.environ | {"LC_ALL": "C"}  # SORT ALPHA follows the locale
    with subprocess.Popen([program, *arguments], stdout=subprocess.DEVNULL, cwd=folder, env=environment) as server:
        try:
            connect(free, server).close()
            yield free
        finally:
            _end(server)


def _end(server: subprocess.Popen) -> None:
    # Redis ignores SIGTERM while it writes its first append-only file.
    for _ in range(30):
        server.terminate()
        with suppress(subprocess.TimeoutExpired):
            server.wait(1)
            return
    server.kill()


class Map(NamedTuple):
    """A map of RESP3: keys and values in turn."""

    items: list[object]


class Set(list[object]):
    """A set of RESP3: never equal to an array."""

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Set) and super().__eq__(other)

    __hash__ = None  # type: ignore[assignment]


class Line(NamedTuple):
    """A reply of one line with its first byte: a simple string, an error, a number."""

    text: bytes


class Reader:
    """Replies as objects: Line, bytes (bulk and verbatim strings), None, list (arrays), Set and Map."""

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def more(self) -> bool:
        return self._at < len(self._data)

    def raw(self) -> bytes:
        """Return the bytes of the next reply."""
        start = self._at
        self.next()
        return self._data[start : self._at]

    def next(self) -> object:
        end = self._data.index(b"\r\n", self._at)
        line = self._data[self._at : end]
        self._at = end + 2
        kind = line[:1]
        if line in (b"$-1", b"*-1", b"_"):
            return None
        if kind in (b"$", b"="):
            size = int(line[1:])
            text = self._data[self._at : self._at + size]
            assert self._data[self._at + size : self._at + size + 2] == b"\r\n" and len(text) == size, "cut off"
            self._at += size + 2
            return text[4:] if kind == b"=" else text
        if kind == b"*":
            return [self.next() for _ in range(int(line[1:]))]
        if kind == b"~":
            return Set(self.next() for _ in range(int(line[1:])))
        if kind == b"%":
            return Map([self.next() for _ in range(2 * int(line[1:]))])
        assert kind in (b"+", b"-", b":", b"#", b",", b"("), line
        return Line(line)


def split(data: bytes) -> list[bytes]:
    """Return whole replies, one by one."""
    reader = Reader(data)
    found = []
    while reader.more():
        found.append(reader.raw())
    return found


def alike(args: list[bytes], ours: bytes, theirs: bytes) -> bool:
    """Return whether both replies mean the same, although Redis has another order of keys, or another encoding."""
    name = args[0].upper()
    if [name, *map(bytes.upper, args[1:])] == [b"FUNCTION", b"DUMP"]:
        return ours[:-12] == theirs[:-12]  # without the version of the format, and the checksum
    if name not in (b"SCAN", b"KEYS", b"OBJECT", b"MEMORY", b"RANDOMKEY", b"DUMP") or b"-" in (ours[:1], theirs[:1]):
        return False
    here, there = Reader(ours).next(), Reader(theirs).next()
    if isinstance(here, list) and isinstance(there, list):
        if name == b"SCAN":
            if (here[0], there[0]) != (b"0", b"0"):  # with a low COUNT there may be more
                return len(here) == len(there) == 2
            here, there = here[1], there[1]
        return name != b"MEMORY" and sorted(here) == sorted(there)
    if name == b"DUMP" and isinstance(here, bytes) and isinstance(there, bytes):
        return unpack(here, 1 << 20) == unpack(there, 1 << 20)
    if name in (b"OBJECT", b"MEMORY") and isinstance(here, Line) and isinstance(there, Line):
        return True  # an idle time, or a number of bytes
    return type(here) is type(there)


def shown(value: object) -> str:
    """Return a parsed reply as one readable line, as in the table of differences."""
    if value is None:
        return "nil"
    if isinstance(value, Line):
        return printable(value.text)
    if isinstance(value, bytes):
        return '"' + printable(value) + '"'
    if isinstance(value, Map):
        keys, values = value.items[::2], value.items[1::2]
        return "{" + ", ".join(f"{shown(k)}: {shown(v)}" for k, v in zip(keys, values, strict=True)) + "}"
    if isinstance(value, list | tuple):
        return "[" + ", ".join(map(shown, value)) + "]"
    return str(value)


def printable(data: bytes) -> str:
    """Return the data as one line of ASCII."""
    return data.decode("latin-1").encode("unicode_escape").decode()
