"""A lock whose holder may pause for any time: Chubby's sequencers, also known as fencing tokens.

A lock with a time to live does not stop a holder that wakes up after it has run out. So the holder gets a number, the
version of the lock's key, which is higher for each new holder. Whatever the lock guards checks that number.

Start this twice, with a cell running. Each process waits for the lock, and writes the lines that you type to both a key
and an SQLite file. Suspend the first with Ctrl-Z, let the second write, and resume the first.

    .venv/bin/python examples/sequencers.py 127.0.0.1:7001 report.db
"""

import sqlite3
import sys
import time
from contextlib import closing
from threading import Thread

from fastpaxos_live.client import Client
from fastpaxos_live.multiop import MultiOp, absent, version

LOCK, ALIVE = "lock", "lock:alive"
POLL_S = 0.05


def acquire(cell: Client, ttl_ms: int) -> int:
    """Wait for the lock, and return its sequencer.

    The time to live is on a key of its own, so that extending it leaves the version of the lock as it is.
    """
    take = MultiOp(absent(ALIVE)).then("SET", ALIVE, "", "PX", ttl_ms).then("SET", LOCK, "").then("FPL.VERSION", LOCK)
    while not (outcome := take.execute(cell)):
        time.sleep(POLL_S)
    return outcome.replies[-1]


def if_held(cell: Client, sequencer: int, *command: str | int) -> bool:
    """Execute a command unless the lock has had a later holder. For data in the cell, that is all the fencing."""
    return bool(MultiOp(version(LOCK) == sequencer).then(*command).execute(cell))


def write_file(path: str, sequencer: int, text: str) -> bool:
    """Write, unless a later holder has written. A resource outside the cell remembers the highest sequencer."""
    with closing(sqlite3.connect(path)) as file, file:
        file.execute("CREATE TABLE IF NOT EXISTS report (id PRIMARY KEY, sequencer, text)")
        change = "INSERT INTO report VALUES (1, :n, :text) ON CONFLICT DO UPDATE SET sequencer = :n, text = :text"
        return file.execute(f"{change} WHERE sequencer <= :n", {"n": sequencer, "text": text}).rowcount == 1


def main(address: str, path: str, ttl_ms: int) -> None:
    """Hold the lock until the input ends."""
    cell = Client(address)
    sequencer = acquire(cell, ttl_ms)

    def keep_alive() -> None:
        while if_held(cell, sequencer, "PEXPIRE", ALIVE, ttl_ms):
            time.sleep(ttl_ms / 3000)

    Thread(target=keep_alive, daemon=True).start()
    print("sequencer", sequencer, flush=True)
    for text in map(str.strip, sys.stdin):
        results = if_held(cell, sequencer, "SET", "report", text), write_file(path, sequencer, text)
        print("key {}, file {}".format(*("written" if done else "refused" for done in results)), flush=True)
    if_held(cell, sequencer, "DEL", ALIVE, LOCK)


if __name__ == "__main__":
    if len(sys.argv) not in (3, 4):
        sys.exit("usage: sequencers.py HOST:PORT FILE [TTL_MS]")
    main(sys.argv[1], sys.argv[2], int(sys.argv[3]) if len(sys.argv) == 4 else 3000)
