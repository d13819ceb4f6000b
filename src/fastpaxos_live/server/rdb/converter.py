"""Converts a snapshot to a dump.rdb, for `redis-cli --rdb`.

Another process does the work (`program.py`). The loop only passes the bytes on as fast as the client takes them.
"""

import asyncio
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import structlog

from ...disk.names import snapshot_name
from ...host.exits import reason_of
from ...service.commands.sync import CLIENT_GONE
from ...service.system import DumpSink
from . import program

log = structlog.get_logger()

PART_BYTES = 128 << 10
WAITING_BYTES_MAX = 1 << 20  # for the client
POLL_S = 0.005  # between two looks whether the client has taken some
STALL_S = 60.0  # for a client that takes nothing
PIN_S = 1.0  # between two renewals of the snapshot's pin, at most


class NotSent(Exception):
    """The text says why the client gets no further bytes."""


class Converter:
    """Implements `System.send_dump` for the snapshots in one data directory."""

    def __init__(self, data: Path, pin: Callable[[int, int], None]) -> None:
        """`pin` keeps the snapshot with an instance and a size for some more seconds."""
        self._data = data
        self._pin = pin
        self._task: asyncio.Task[None] | None = None  # the loop keeps only a weak reference

    def __call__(self, instance: int, with_keys: bool, sink: DumpSink) -> None:
        self._task = asyncio.get_running_loop().create_task(self._serve(instance, with_keys, sink))

    async def _serve(self, instance: int, with_keys: bool, sink: DumpSink) -> None:
        failure = ""
        try:
            await self._convert(instance, with_keys, sink)
        except (NotSent, OSError, RuntimeError) as error:
            failure = str(error) if isinstance(error, NotSent) else reason_of(error)
        except Exception:  # only this request fails
            log.exception("a request failed", command="sync")
            failure = "internal error"
        sink.end(failure)

    async def _convert(self, instance: int, with_keys: bool, sink: DumpSink) -> None:
        path = self._data / snapshot_name(instance)
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                process, size = await asyncio.to_thread(_start, path, theirs, with_keys)
            ours.setblocking(False)
            pinning = asyncio.create_task(self._keep_pinned(instance, size))
            try:
                while part := await asyncio.get_running_loop().sock_recv(ours, PART_BYTES):
                    await pass_on(sink, part)
            except BaseException:
                process.kill()
                raise
            finally:
                pinning.cancel()
                _, errors = await asyncio.to_thread(process.communicate)
        if process.returncode:
            lines = errors.decode(errors="replace").splitlines()
            raise NotSent(lines[-1] if lines else f"the converter has ended with status {process.returncode}")

    async def _keep_pinned(self, instance: int, size: int) -> None:
        # A large snapshot that later ones replace is cut short, also while it is open.
        while True:
            self._pin(instance, size)
            await asyncio.sleep(PIN_S)


async def pass_on(sink: DumpSink, data: bytes) -> None:
    """Send bytes, and wait until the client has taken most of them. Raises NotSent."""
    if not sink.is_open():
        raise NotSent(CLIENT_GONE)
    sink.send(data)
    deadline = time.monotonic() + STALL_S
    await asyncio.sleep(0)  # `sock_recv` need not let others run
    while sink.is_open() and sink.waiting_bytes() > WAITING_BYTES_MAX:
        if time.monotonic() > deadline:
            raise NotSent("the client does not read")
        await asyncio.sleep(POLL_S)


def _start(snapshot: Path, output: socket.socket, with_keys: bool) -> tuple[subprocess.Popen[bytes], int]:
    # Returns the converter, and the size of the snapshot. Raises OSError.
    command = [sys.executable, "-P", "-m", program.__name__, *[program.NO_KEYS] * (not with_keys)]
    with snapshot.open("rb") as file:
        size = os.fstat(file.fileno()).st_size
        return subprocess.Popen(
            command,
            stdin=file,
            stdout=output.fileno(),
            stderr=subprocess.PIPE,
            start_new_session=True,
            env=os.environ | {"OPENBLAS_NUM_THREADS": "1"},
        ), size  # numpy would start a thread for each processor
