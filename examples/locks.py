"""A lock service of three processes, on asyncio and the embedded log (PML figure 2).

    .venv/bin/python examples/locks.py a        # and b, and c

Clients send lines to any of the ports 7311 to 7313: `take LOCK OWNER SECONDS`, `free LOCK TOKEN`, or `who LOCK`.
"""

import argparse
import asyncio
import json
import logging
import signal
import sys
from contextlib import closing, suppress
from pathlib import Path
from typing import BinaryIO, NamedTuple

from fastpaxos_live import embed

NAMES = ("a", "b", "c")
CELL = 0x10C5
SNAPSHOT_VALUES = 1000  # between two snapshots, which let the log drop old values
PATIENCE_S = 5  # for a majority
USAGE = "error: expected take LOCK OWNER SECONDS, free LOCK TOKEN, or who LOCK"


class Lock(NamedTuple):
    """A lock that is held."""

    owner: str
    token: int  # grows with each new owner, so a resource can refuse a former one
    ticks: int  # of the timer, until it expires


class Locks:
    """The replicated state. Only the log's thread changes it, and only by the values: no clock, and nothing random."""

    def __init__(self) -> None:
        self.held: dict[str, Lock] = {}

    def apply(self, instance: int, value: bytes) -> str:
        """Apply a value, and return the reply. An exception would stop all members, so requests are checked before."""
        match json.loads(value):
            case ["take", name, owner, seconds]:  # a repetition only renews it, so a client can retry
                lock = self.held.get(name, Lock(owner, instance, 0))
                if lock.owner != owner:
                    return f"held by {lock.owner}"
                self.held[name] = lock._replace(ticks=seconds + 1)  # the first tick may come at once
                return f"token {lock.token}"
            case ["free", name, token]:  # by token, so that a copy that comes late can't end the owner's next turn
                if name not in self.held or str(self.held[name].token) != token:
                    return "not held with this token"
                del self.held[name]
            case ["tick"]:
                aged = {name: lock._replace(ticks=lock.ticks - 1) for name, lock in self.held.items()}
                self.held = {name: lock for name, lock in aged.items() if lock.ticks}
        return "ok"

    def load(self, instance: int, data: BinaryIO) -> None:
        """Replace the state by that of a snapshot."""
        self.held = {name: Lock(*fields) for name, fields in json.load(data).items()}


class Service:
    """One member, its clients, and the timer while it is the master."""

    def __init__(self, me: str, folder: Path, port: int) -> None:
        self.loop = asyncio.get_running_loop()
        self.locks = Locks()
        self.saved = 0  # the instance of the last snapshot
        self.timer: asyncio.Task[None] | None = None
        members = {name: f"127.0.0.1:{port + number}" for number, name in enumerate(NAMES)}
        self.log = embed.Log(
            members, me, folder / me, self.apply, on_snapshot=self.locks.load, cell=CELL, new="auto",
            on_master=lambda status: self.loop.call_soon_threadsafe(self.on_master, status))

    def apply(self, instance: int, value: bytes) -> str:
        """Apply a value in the log's thread, which must not wait: another one serializes the snapshot."""
        reply = self.locks.apply(instance, value)
        if instance >= self.saved + SNAPSHOT_VALUES:
            self.saved, snapshot, copy = instance, self.log.snapshot(), dict(self.locks.held)
            self.loop.call_soon_threadsafe(
                self.loop.run_in_executor, None, lambda: snapshot.taken(json.dumps(copy).encode()))
        return reply

    def on_master(self, status: embed.Status) -> None:
        """Run the timer only at the master."""
        if self.timer is not None:
            self.timer.cancel()
        self.timer = asyncio.create_task(self.tick(status.epoch)) if status.is_master else None

    async def tick(self, epoch: int) -> None:
        """Let the locks age. The epoch drops the ticks of a master that does not know of its successor yet."""
        while True:
            await asyncio.sleep(1)
            if self.locks.held:
                with suppress(embed.Busy, embed.Ended, embed.Fenced, embed.Skipped):
                    await self.log.execute(b'["tick"]', epoch=epoch)

    async def answer(self, words: list[str]) -> str:
        """Return the reply to a request."""
        match words:
            case ["take", name, owner, seconds] if seconds.isdecimal() and len(seconds) < 7:
                return await self.log.execute(json.dumps(["take", name, owner, int(seconds)]).encode())
            case ["free", _, _]:
                return await self.log.execute(json.dumps(words).encode())
            case ["who", name]:
                await self.log.barrier()  # without it, this member may not have the newest values
                lock = self.locks.held.get(name)
                return f"held by {lock.owner}, token {lock.token}" if lock else "free"
        return USAGE

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Answer the lines of one client, until it leaves or sends one that is too long."""
        with closing(writer), suppress(ConnectionError, ValueError, asyncio.CancelledError):
            while (line := await reader.readline()).endswith(b"\n"):  # else it may be cut short
                try:
                    reply = await asyncio.wait_for(self.answer(line.decode(errors="replace").split()), PATIENCE_S)
                except (TimeoutError, embed.Busy, embed.Ended, embed.Skipped):
                    reply = "error: the outcome is unknown; try again, perhaps at another member"
                writer.write(f"{reply}\n".encode())
                await writer.drain()


async def main(me: str, folder: Path, port: int) -> None:
    """Run the member `me` until a signal, or an error of the log."""
    service = Service(me, folder, port)
    for number in signal.SIGINT, signal.SIGTERM:
        service.loop.add_signal_handler(number, service.log.stop)
    server = await asyncio.start_server(service.serve, "127.0.0.1", port + 10 + NAMES.index(me), limit=1024)
    with closing(server):
        await asyncio.to_thread(service.log.run)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description="One of the three members of a lock service.")
    parser.add_argument("name", choices=NAMES)
    parser.add_argument("--data", type=Path, default=Path("locks-data"), help="the folder of the members' directories")
    parser.add_argument("--port", type=int, default=7301, help="that of member a; its clients use this plus 10")
    given = parser.parse_args()
    logging.basicConfig(level=logging.INFO, format="%(asctime)s %(message)s")
    try:
        asyncio.run(main(given.name, given.data, given.port))
    except (OSError, embed.DataDirError, embed.LostState, embed.Fatal) as error:
        sys.exit(f"error: {error}")
