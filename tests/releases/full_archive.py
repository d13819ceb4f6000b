"""A cell with what level 5 stores, and its archive: released entries of a stream, a logged limit, and a trial.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

import subprocess
import sys
from contextlib import contextmanager

from fastpaxos_live.testing import Cell, wait_until

TRIAL_S = 86_400
SETTINGS = {"batch_requests": "333", "window": "7"}  # the second one is on trial


def cell(directory, variables=None):
    """Return the cell, which has one replica."""
    return Cell(directory, 1, env={1: variables or {}})


def write(client):
    """Release two of three pending entries, change a setting, and try another one."""
    for id in 1, 2, 3:
        client.xadd("jobs", {"pay": id}, id=f"{id}-0")
    client.xgroup_create("jobs", "workers", 0)
    client.xreadgroup("workers", "first", {"jobs": ">"})
    client.execute_command("XNACK", "jobs", "workers", "SILENT", "IDS", 2, "1-0", "2-0")
    client.execute_command("FPL.CONFIG", "SET", "batch_requests", SETTINGS["batch_requests"])
    client.execute_command("FPL.CONFIG", "TRY", TRIAL_S, "window", SETTINGS["window"])
    client.save()
    client.rpush("orders", "before the restore")


@contextmanager
def archived(cell, url):
    """Run an archiver. At the end, wait until it has marked the end of its history again, and stop it."""

    def marks():
        return {*url.glob("*/*/end/*")}

    earlier = marks()
    process = subprocess.Popen([sys.executable, "-m", "fastpaxos_live", "archive", cell.addresses(), str(url)])
    try:
        wait_until(lambda: marks() - earlier, "a base and a mark", 90)
        yield
        earlier = marks()
        wait_until(lambda: marks() - earlier, "a mark after the last write", 90)
    finally:
        process.terminate()
        assert process.wait(30) == 0


def described(cell):
    """Return a cell's orders, the owners of its pending entries, and the settings that `write` changes."""
    with cell.client(1, protocol=2, decode_responses=True) as client:
        rows = client.execute_command("FPL.CONFIG", "GET")
        return {
            "orders": client.lrange("orders", 0, -1),
            "pending": {
                one["message_id"]: one["consumer"] for one in client.xpending_range("jobs", "workers", "-", "+", 9)
            },
            "consumers": [one["name"] for one in client.xinfo_consumers("jobs", "workers")],
            "settings": {name: value for name, value, *_ in rows if name in SETTINGS},
        }
