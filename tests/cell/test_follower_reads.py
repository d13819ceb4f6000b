"""Reads at every replica, on real processes: the setting is changed under load, and holders are paused and killed."""

from pathlib import Path

import pytest
from tests.cell.test_leases import SHORT, Counter

from fastpaxos_live.testing import Cell, wait_until


def wait_answering(cell: Cell) -> list[int]:
    """Wait until each follower has answered more reads by itself; return the followers."""
    followers = [i for i in cell.ids if i != cell.wait_ready()]
    before = {i: cell.info(i)["sub_lease_reads"] for i in followers}
    wait_until(lambda: all(cell.info(i)["sub_lease_reads"] > before[i] + 20 for i in followers), "reads at followers")
    return followers


def restart_with(cell: Cell, counter: Counter, config: str) -> None:
    cell.config.write_text(config)
    for i in cell.ids:
        assert cell.stop(i) == 0
        cell.start(i)
        wait_until(lambda i=i: cell.info(i)["serving"] or cell.info(i)["master"], f"r{i}")
        counter.wait_on(20)


@pytest.mark.long
def test_no_read_is_stale(tmp_path: Path) -> None:
    with Cell(tmp_path, lease=SHORT) as cell, Counter(cell) as counter:
        counter.wait_on(20)
        assert not any(cell.info(i)["sub_lease_held"] for i in cell.ids)
        off = cell.config.read_text()
        restart_with(cell, counter, off.replace("[cell]\n", '[cell]\nreads = "everywhere"\n'))
        for _ in range(2):
            paused = wait_answering(cell)[0]
            cell.pause(paused)
            counter.wait_on(5)
            cell.resume(paused)
        wait_answering(cell)
        master = cell.master()
        cell.kill(master)
        cell.start(master)
        wait_answering(cell)
        restart_with(cell, counter, off)
        assert not any(cell.info(i)["sub_lease_held"] for i in cell.ids)
        assert counter.stale == []
