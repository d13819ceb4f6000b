"""Soon after a boot, the first election waits for clocks that are not synchronised yet."""

from collections.abc import Collection
from pathlib import Path

import pytest
import redis
from tests.kit.sickness import UNSYNCHRONISED_US, Clocks, causes

from fastpaxos_live.config.environment import TRUSTS_CLOCK
from fastpaxos_live.testing import Cell, wait_until

HOUR_S = 3600
WAITS = "the clock is not synchronised"


def machines(folder: Path, count: int, witnesses: Collection[int] = ()) -> tuple[Cell, dict[int, Clocks]]:
    """Return a cell whose replicas run as under `serve`, and their clocks."""
    clocks = {id: Clocks(folder / f"clock{id}", 0) for id in range(1, count + 1)}
    env = {id: each.variables | {TRUSTS_CLOCK: ""} for id, each in clocks.items()}
    return Cell(folder / "cell", count, env=env, witnesses=witnesses), clocks


@pytest.mark.long(but=1)
@pytest.mark.parametrize(("count", "witnesses"), [(1, ()), (3, ()), (3, (3,))])
def test_keys_outlast_a_boot_with_fast_clocks(tmp_path: Path, count: int, witnesses: tuple[int, ...]) -> None:
    cell, clocks = machines(tmp_path, count, witnesses)
    with cell:
        assert cell.client(cell.wait_ready()).set("session", 1, ex=HOUR_S)
        cell.kill()
        for each in clocks.values():
            each.set(2 * HOUR_S)
            each.boot(5)
        cell.start()
        wait_until(lambda: "clock_wait" in causes(cell, 1) or cell.info(1)["master"], "the wait")
        if count > 1:  # the error takes seconds
            with pytest.raises(redis.ResponseError, match="waits for a synchronised clock"):
                cell.client(1).set("early", 1)
        for id in cell.ids:  # the first ones must not go by the clocks of those that still wait
            clocks[id].synchronise()
            wait_until(lambda id=id: "no longer" in cell.log(id).read_text(), "the end of a wait")
        assert HOUR_S / 2 < cell.client(cell.wait_ready()).ttl("session") <= HOUR_S


@pytest.mark.long
def test_the_wait_ends_a_minute_after_the_boot(tmp_path: Path) -> None:
    cell, clocks = machines(tmp_path, 1)
    with cell:
        cell.wait_ready()
        cell.kill()
        clocks[1].boot(5)
        cell.start()
        wait_until(lambda: "clock_wait" in causes(cell, 1), "the wait")
        clocks[1].boot(60)
        cell.wait_ready()
        assert "still not synchronised" in cell.log(1).read_text()


@pytest.mark.long
def test_a_replica_that_boots_beside_a_master_follows_it_and_votes(tmp_path: Path) -> None:
    cell, clocks = machines(tmp_path, 3)
    with cell:
        assert cell.client(master := cell.wait_ready()).set("session", 1, ex=HOUR_S)
        cell.kill(booted := master % 3 + 1)
        clocks[booted].set(2 * HOUR_S)
        clocks[booted].boot(5)
        cell.start(booted)
        cell.wait_counting()
        cell.kill(master)
        assert cell.client(cell.wait_ready()).ttl("session") > 0
        assert "the cell has had a master" in cell.log(booted).read_text()


@pytest.mark.long
@pytest.mark.parametrize(
    ("seconds_ago", "error_us", "is_local"),
    [(5, 1000, False), (5, -1, False), (60, UNSYNCHRONISED_US, False), (5, UNSYNCHRONISED_US, True)],
    ids=["synchronised", "refused call", "old boot", "local cell"],
)
def test_who_does_not_wait(tmp_path: Path, seconds_ago: int, error_us: int, is_local: bool) -> None:
    clocks = Clocks(tmp_path / "clock", 0)
    clocks.boot(5)  # a new directory has no key to lose
    with Cell(tmp_path / "cell", 1, env={1: clocks.variables | ({} if is_local else {TRUSTS_CLOCK: ""})}) as cell:
        cell.wait_ready()
        cell.kill()
        clocks.boot(seconds_ago, error_us)
        cell.start()
        cell.wait_ready()
        assert WAITS not in cell.log(1).read_text()
