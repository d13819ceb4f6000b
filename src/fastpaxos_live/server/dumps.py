"""Sends a dump.rdb to a client, for `redis-cli --rdb`.

The replica takes a snapshot, another process converts it (`rdb_program.py`), and the loop only passes the bytes on as
fast as the client takes them. So the size is not known in advance, and a random mark ends the file, as in a diskless
transfer of Redis. A failure on the way can only be told by closing the connection.
"""

import asyncio
import os
import socket
import subprocess
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from secrets import token_hex

import structlog

from .._api import Status
from ..disk.names import snapshot_name
from ..host.exits import reason_of
from ..spec.pushes import MARK_LISTENS
from . import rdb_program as program
from .commands.context import Client, Context
from .commands.reply import CommandError, Encoded

log = structlog.get_logger()

PART_BYTES = 128 << 10
WAITING_BYTES_MAX = 1 << 20  # for the client
POLL_S = 0.005
CATCH_UP_S = 10.0  # for an election, and for a replica that lags
STALL_S = 60.0  # for a client that takes nothing
PIN_S = 1.0  # between two renewals of the snapshot's pin, at most


class _Failed(Exception):
    """The text says why the client gets no dump."""


class Dumps:
    """The dump that a replica is sending. There is one at a time."""

    def __init__(self, context: Context, pin: Callable[[int, int], None]) -> None:
        """`pin` keeps the snapshot with an instance and a size for some more seconds."""
        self._context, self._pin = context, pin
        self._task: asyncio.Task[None] | None = None
        self._sent = 0  # bytes

    def begin(self, client: Client, with_keys: bool) -> None:
        """Begin to answer a client's SYNC. Raises CommandError."""
        if self._task is not None and not self._task.done():
            raise CommandError("ERR this replica is sending a dump already: try again later")
        self._sent = 0
        self._task = asyncio.get_running_loop().create_task(self._serve(client, with_keys))

    async def _serve(self, client: Client, with_keys: bool) -> None:
        context = self._context
        try:
            instance = await self._snapshot(client)
            await self._convert(client, instance, with_keys)
            log.info("sent a dump", client=client.address, user=client.user, instance=instance, size=self._sent)
            return
        except (_Failed, OSError, RuntimeError) as error:
            reason = str(error) if isinstance(error, _Failed) else reason_of(error)
        except Exception:  # only this request fails
            log.exception("a request failed", command="sync")
            reason = "internal error"
        log.warning("no dump was sent", client=client.address, reason=reason)
        if not self._sent:
            context.answer(client, CommandError(f"ERR no dump was sent: {reason}"))
        elif context.numbered.get(client.id) is client:
            context.cut(client)
            context.touch()

    def _check_connected(self, client: Client) -> None:
        if self._context.numbered.get(client.id) is not client:
            raise _Failed("the client is gone")

    # --- the snapshot
    async def _snapshot(self, client: Client) -> int:
        # Returns the instance of one with all that was chosen when the master was heard next.
        saving, granted_us = self._context.saving, self._context.replica.status()["granted_us"]

        def is_current(status: Status) -> bool:
            if status["role"] == "master":
                return status["serving"] and status["lease_us_left"] > 0
            return bool(status["master"]) and status["granted_us"] != granted_us

        status = await self._status(client, is_current, "this replica hears no master, so it may lack writes")
        wanted = status["instance_committed"] + status["instances_behind"]
        await self._status(client, lambda now: now["instance_applied"] >= wanted, "this replica lags: ask the master")
        ends: asyncio.Queue[bool] = asyncio.Queue(1)  # whether a snapshot has failed
        while saving.instance < wanted:  # one that is under way may have begun too early
            saving.waiting.append(ends.put_nowait)
            if not saving.busy:
                saving.ask()
            if await ends.get():
                raise _Failed(f"no snapshot was taken: {saving.refusal}")
            self._check_connected(client)
        return saving.instance

    async def _status(self, client: Client, is_ready: Callable[[Status], bool], trouble: str) -> Status:
        deadline = time.monotonic() + CATCH_UP_S
        while not is_ready(status := self._context.replica.status()):
            self._check_connected(client)
            if time.monotonic() > deadline:
                raise _Failed(trouble)
            await asyncio.sleep(POLL_S)
        return status

    # --- the transfer
    async def _convert(self, client: Client, instance: int, with_keys: bool) -> None:
        path, mark = self._context.me.data / snapshot_name(instance), token_hex(20).encode()
        ours, theirs = socket.socketpair()
        with ours:
            with theirs:
                process, size = await asyncio.to_thread(_start, path, theirs, with_keys)
            ours.setblocking(False)
            pinning = asyncio.create_task(self._keep_pinned(instance, size))
            try:
                while part := await asyncio.get_running_loop().sock_recv(ours, PART_BYTES):
                    await self._send(client, part, mark)
            except BaseException:
                process.kill()
                raise
            finally:
                pinning.cancel()
                _, errors = await asyncio.to_thread(process.communicate)
        if process.returncode:
            lines = errors.decode(errors="replace").splitlines()
            raise _Failed(lines[-1] if lines else f"the converter has ended with status {process.returncode}")
        await self._send(client, mark, mark)

    async def _keep_pinned(self, instance: int, size: int) -> None:
        # A large snapshot that later ones replace is cut short, also while it is open.
        while True:
            self._pin(instance, size)
            await asyncio.sleep(PIN_S)

    async def _send(self, client: Client, data: bytes, mark: bytes) -> None:
        context, outlets = self._context, self._context.hub.outlets
        self._check_connected(client)
        if not self._sent:  # only now, so that an early failure can be the reply
            outlets.mark(outlets.of(client.conn, client.resp), MARK_LISTENS, True)  # a pause is no idleness of its own
            context.answer(client, Encoded(b"$EOF:%b\r\n" % mark))
        outlets.push(client.conn, data, limited=False)
        self._sent += len(data)
        deadline = time.monotonic() + STALL_S
        await asyncio.sleep(0)  # `sock_recv` need not let others run
        with suppress(KeyError):  # it is gone, which the next call notices
            while context.numbered.get(client.id) is client and outlets.waiting_bytes(client.conn) > WAITING_BYTES_MAX:
                if time.monotonic() > deadline:
                    raise _Failed("the client does not read")
                await asyncio.sleep(POLL_S)


def _start(snapshot: Path, output: socket.socket, with_keys: bool) -> tuple[subprocess.Popen[bytes], int]:
    # Returns the converter, and the size of the snapshot. Raises OSError.
    command = [sys.executable, "-P", "-m", program.__name__, *[program.NO_KEYS] * (not with_keys)]
    with snapshot.open("rb") as file:
        size = os.fstat(file.fileno()).st_size
        return subprocess.Popen(
            command, stdin=file, stdout=output.fileno(), stderr=subprocess.PIPE, start_new_session=True,
            env=os.environ | {"OPENBLAS_NUM_THREADS": "1"}), size  # numpy would start a thread for each processor
