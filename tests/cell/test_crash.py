"""Real replicas after a crash of their machines: the record in meta.json, and what operators see."""

import json
import urllib.error
import urllib.request
from contextlib import closing

import pytest
from tests.cell.test_rebuild import edit_meta
from tests.kit.programs import run

from fastpaxos_live.disk.datadir import read_meta
from fastpaxos_live.server.files import OsDirectory
from fastpaxos_live.testing import Cell, wait_until


def meta(cell, i):
    with closing(OsDirectory(cell.data(i))) as directory:
        directory.enter(make=False)
        return read_meta(directory)


def cut_power(cell, *ids):
    cell.kill(*ids)
    for i in ids:
        edit_meta(cell.data(i), boot_id="before")


def readiness(cell, i):
    try:
        with urllib.request.urlopen(f"http://127.0.0.1:{cell.admin_ports[i]}/readyz") as reply:
            return reply.read().decode()
    except urllib.error.HTTPError as error:
        return error.read().decode()
    except OSError:
        return ""


def test_two_of_three_wait_for_the_third_and_say_so(tmp_path):
    with Cell(tmp_path) as cell:
        cell.wait_counting()
        cell.client(1).set("k", "v")
        cut_power(cell, 1, 2, 3)
        cell.start(2, 3)
        waits = "after a crash the election waits for r1 for up to 1"
        wait_until(lambda: waits in readiness(cell, 2), "the reason")
        assert waits in run("status", f"127.0.0.1:{cell.ports[3]}").stdout
        causes = json.loads(run("status", "--json", f"127.0.0.1:{cell.ports[3]}").stdout)["causes"]
        assert [cause["replicas"] for cause in causes if cause["kind"] == "crash_wait"] == [["r1"]]
        assert cell.stop(2) == 0 and meta(cell, 2).crashed  # not even a clean stop ends the mark
        cell.start(2)
        wait_until(lambda: waits in readiness(cell, 2), "the reason")
        cell.start(1)
        cell.wait_counting()
        assert cell.client(2).get("k") == b"v"
        wait_until(lambda: not any(meta(cell, i).crashed for i in cell.ids), "the end of the marks")
        cell.kill(1, 2, 3)  # which is no crash of a machine
        cell.start(2, 3)
        cell.master()


@pytest.mark.long
def test_nobody_waits_for_a_replica_that_was_down_before(tmp_path):
    with Cell(tmp_path) as cell:
        cell.wait_counting()
        cell.kill(3)
        wait_until(lambda: meta(cell, 1).absent == meta(cell, 2).absent == (3,), "the record")
        cut_power(cell, 1, 2)
        cell.start(1, 2)
        assert cell.client(cell.master()).set("k", "v")
        cell.start(3)
        wait_until(lambda: meta(cell, 1).absent == meta(cell, 2).absent == (), "the end of the record")


def test_a_log_without_its_sync_mark_counts_as_crashed(tmp_path):
    with Cell(tmp_path) as cell:
        cell.wait_counting()
        cell.client(1).set("k", "v")
        cell.kill(1, 2, 3)
        (cell.data(2) / "lock").unlink()
        cell.start(2, 3)
        wait_until(lambda: "waits for r1" in readiness(cell, 3), "the reason")
