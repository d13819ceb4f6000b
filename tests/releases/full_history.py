"""A cell with what level 4 stores: an origin, settings of the cell, a clock offset, and the files for `undo`.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

import struct
import subprocess
from pathlib import Path

from fastpaxos_live.testing import Cell, wait_until

CLOCK_SOURCE = Path(__file__).parents[1] / "cell/pauses_clock.c"
SETTINGS = {"appendfsync": "everysec", "timeout": "777", "maxmemory-clients": str(1 << 29)}
STEP_S = 86_400
FLUSHED = 9  # the database that is lost by mistake


def set_clock(directory, ahead_s):
    """Put the wall clock of the replicas that have `clock_variables` ahead by this much; running ones follow."""
    (directory / "clock").touch()
    with (directory / "clock").open("r+b") as file:  # the replicas have mapped it, so it must not be truncated
        file.write(struct.pack("qq", ahead_s, 1_000_000))


def clock_variables(directory, ahead_s):
    """Return the variables that give a replica the clock of `set_clock`."""
    subprocess.run(["gcc", "-shared", "-fPIC", "-o", directory / "clock.so", CLOCK_SOURCE, "-ldl"], check=True)
    set_clock(directory, ahead_s)
    return {"LD_PRELOAD": str(directory / "clock.so"), "FPL_CLOCK": str(directory / "clock")}


def cell(directory, variables):
    """Return the cell, which has one replica."""
    return Cell(directory, 1, limits={"segment_bytes": 1 << 16}, env={1: variables})


def write(client, clock_directory):
    """Change settings, step the clock, and lose a database; snapshots then replace the files that had it."""
    client.execute_command("FPL.CONFIG", "SET", "fsync", "interval:1000", "batch_bytes", 1 << 16)
    client.config_set("timeout", SETTINGS["timeout"], "maxmemory-clients", SETTINGS["maxmemory-clients"])
    client.set("lock", "taken before the step", ex=STEP_S // 2)
    set_clock(clock_directory, STEP_S)
    wait_until(lambda: client.incr("ticks") and client.info()["clock_offset_ms"], "a clock offset")
    client.set("lease", "taken after the step", ex=STEP_S // 2)
    client.select(FLUSHED)
    for i in range(100):
        client.set(f"lost:{i}", f"{i:4}" * 500)
    client.save()
    client.flushdb()
    client.select(0)
    for i in range(100):
        client.set("filler", f"{i:4}" * 500)
    client.save()
    client.set("last", "only in the log")


def described(cell):
    """Return a cell's settings, its clock offset, and the deadlines of its keys."""
    with cell.client(cell.master(), protocol=2, decode_responses=True) as client:
        return {
            "settings": client.config_get(*SETTINGS),
            "offset_ms": client.info()["clock_offset_ms"],
            "deadlines": {key: client.pexpiretime(key) for key in ("lock", "lease", "last")},
        }
