"""Locks shared by three processes: a replicated state machine in a few lines (PML figure 2).

Start it three times, with `a`, `b` and `c`, and type `take NAME` or `free NAME` in any of them. `new` is for the first
start only: a member that lost its directory must not vote as if it had promised nothing.

    .venv/bin/python examples/locks.py a new
"""

import json
import sys
from contextlib import suppress
from pathlib import Path
from threading import Thread
from typing import BinaryIO

from fastpaxos_live.embed import Log

CELL = 0x10C5
SNAPSHOT_VALUES = 10  # log entries between two snapshots


class Locks:
    """The holder of each lock. All members apply the same entries in the same order, so they agree."""

    def __init__(self) -> None:
        self.holders: dict[str, str] = {}
        self.applied = 0

    def apply(self, instance: int, value: bytes) -> None:
        """Apply a log entry, as `main` submits it."""
        who, what, name = value.decode().split(" ")
        holder = self.holders.get(name)
        if what == "take" and holder is None:
            self.holders[name] = who
        elif what == "free" and holder == who:
            del self.holders[name]
        self.applied += 1
        self.show(instance, name)

    def load(self, instance: int, data: BinaryIO) -> None:
        """Replace the state by the one in a snapshot."""
        before, self.holders = self.holders, json.load(data)
        for name in before | self.holders:
            self.show(instance, name)

    def show(self, instance: int, name: str) -> None:
        """Print the holder of a lock."""
        print(f"{instance} {name}: {self.holders.get(name, 'free')}", flush=True)


def main(me: str, new: bool, folder: Path, port: int) -> None:
    """Run the member `me` until its input ends."""
    members = {name: f"127.0.0.1:{port + number}" for number, name in enumerate("abc")}
    locks = Locks()

    def apply(instance: int, value: bytes) -> None:
        locks.apply(instance, value)
        if locks.applied % SNAPSHOT_VALUES == 0:  # the log before the last two snapshots is removed
            log.snapshot().taken(json.dumps(locks.holders).encode())

    log = Log(members, me, folder / me, apply, on_snapshot=locks.load, cell=CELL, new=new)

    def read() -> None:
        sys.stdin.reconfigure(errors="replace")
        for line in sys.stdin:
            words = line.split()
            if len(words) == 2 and words[0] in ("take", "free"):
                log.submit(" ".join([me, *words]).encode())
            else:
                print("take NAME, or free NAME", file=sys.stderr)
        log.stop()

    Thread(target=read, daemon=True).start()
    with suppress(KeyboardInterrupt):
        log.run()


if __name__ == "__main__":
    words = [word for word in sys.argv[1:] if word != "new"]
    if not words or words[0] not in ("a", "b", "c"):
        sys.exit("usage: locks.py a|b|c [new] [FOLDER [PORT]]")
    folder, port = [*words[1:], *("locks-data", "7301")[len(words) - 1 :]][:2]
    main(words[0], "new" in sys.argv, Path(folder), int(port))
