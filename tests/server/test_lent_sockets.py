"""I/O threads serve Unix sockets, take no signals, and show in the profile."""

import json
import re
import signal
from pathlib import Path
from tempfile import TemporaryDirectory
from urllib.request import urlopen

import pytest
import redis
from tests.server.test_io_threads import SHAKEN

from fastpaxos_live.testing import HOST, WAIT_S, Cell, wait_until


@pytest.fixture(scope="module")
def cell():
    with TemporaryDirectory() as folder:  # the path of a socket must be short
        settings = {"unixsocket": f"{folder}/socket"}
        with Cell(folder, 1, fsync="interval:10", env={1: SHAKEN}, settings=settings) as cell:
            yield cell


def test_the_calls_on_a_unix_socket_are_lent(cell):
    with redis.Redis(unix_socket_path=str(cell.directory / "socket"), socket_timeout=WAIT_S) as client:
        before = client.info("cpu")
        assert [client.incr("n") for _ in range(50)] == [*range(1, 51)]
        after = client.info("cpu")
    for field in "io_threaded_reads_processed", "io_threaded_writes_processed":
        assert after[field] - before[field] >= 25, "the loop makes some after each recall"


@pytest.mark.parametrize("name", ["io-1", "log-syncer"])
def test_a_thread_blocks_the_signals_that_must_outlast_a_restart(cell, name):
    def statuses():
        texts = (path.read_text() for path in Path(f"/proc/{cell.pid(1)}/task").glob("*/status"))
        return [text for text in texts if text.startswith(f"Name:\t{name}\n")]

    [status] = wait_until(statuses, "the thread")
    blocked = int(re.search(r"SigBlk:\t(\w+)", status)[1], 16)
    assert all(blocked >> (number - 1) & 1 for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP))


def test_the_profile_has_each_thread(cell):
    with urlopen(f"http://{HOST}:{cell.admin_ports[1]}/profile", timeout=WAIT_S) as response:
        threads = json.load(response)["io_threads"]
    assert threads.keys() == {"io-1", "io-2"}
    assert threads["io-1"]["jobs"] > 0 and threads["io-1"]["cpu_ns"] > 0
