"""After a crash of a machine, an election hears one more (spec/crash.py)."""

import pytest
from tests.kit.hand import LEASE_US, Cell

WAIT_US = 20 * LEASE_US
LONG_US = 8 * LEASE_US  # for several elections


def reboot(cell: Cell, me: int, absent: tuple[int, ...] = ()) -> None:
    cell.boot(me)
    cell.replicas[me].note_crash({*cell.ids} - {me, *absent}, WAIT_US)


def after_power_loss(core: str, replicas: int = 3) -> tuple[Cell, list[int], int, list[int]]:
    """Return a stopped cell, the honest disks with its last write, the disk that has lost that, and the others."""
    cell = Cell(core, replicas)
    cell.disks = {me: (100 + me, 1) for me in cell.ids}
    master = cell.ready().master()
    lagging, (liar, *honest) = cell.others(master)[: (replicas - 1) // 2], cell.others(master)[(replicas - 1) // 2 :]
    for me in lagging:
        cell.isolate(me)
    synced = len(cell.groups[liar])
    assert cell.ask(master, b"SET paid 1") == b"+OK\r\n"
    for me in cell.ids:
        cell.stop(me)
    del cell.groups[liar][synced:]
    cell.cut.clear()
    return cell, [master, *honest], liar, lagging


@pytest.mark.parametrize("replicas", [3, 5])
@pytest.mark.parametrize("have_all_crashed", [True, False])
def test_a_bare_majority_with_a_crashed_disk_waits_for_one_more(core, replicas, have_all_crashed):
    cell, honest, liar, lagging = after_power_loss(core, replicas)
    reboot(cell, liar)
    for me in lagging:
        reboot(cell, me) if have_all_crashed else cell.boot(me)
    written = {me: len(groups) for me, groups in cell.groups.items()}
    cell.run(LONG_US)
    assert not cell.serving() and not any(cell.rows(me, "coordinator.stand") for me in cell.replicas)
    assert all(len(cell.groups[me]) <= written[me] + 2 for me in cell.ids)  # only the seals of an idle log
    reboot(cell, honest[0])
    cell.until(cell.serving, 3 * LEASE_US)
    assert cell.ask(liar, b"GET paid") == b"$1\r\n1\r\n"
    cell.until(lambda: not any(replica.has_crashed() for replica in cell.replicas.values()))


def test_a_prevote_does_not_stand_for_a_promise(core):
    cell, (honest,), liar, (lagging,) = after_power_loss(core)
    for me in cell.ids:
        reboot(cell, me)
    cell.held.add(honest)
    cell.until(lambda: cell.rows(liar, "coordinator.stand") + cell.rows(lagging, "coordinator.stand"))
    cell.run(LEASE_US)
    assert not any(cell.rows(me, "coordinator.elected") for me in cell.ids)
    cell.held.clear()
    assert cell.ask(cell.master(), b"GET paid") == b"$1\r\n1\r\n"


def test_any_majority_elects_when_the_wait_is_over(core):
    cell, _, liar, (lagging,) = after_power_loss(core)
    began = cell.now_us
    reboot(cell, liar)
    reboot(cell, lagging)
    cell.until(cell.serving, WAIT_US + 3 * LEASE_US)
    assert cell.now_us >= began + WAIT_US


def test_nobody_waits_for_a_replica_that_each_crashed_one_knew_to_be_absent(core):
    cell, (honest,), liar, (absent,) = after_power_loss(core)
    reboot(cell, honest, (absent,))
    reboot(cell, liar)
    cell.run(LONG_US)
    assert not cell.serving()
    cell.stop(liar)
    reboot(cell, liar, (absent,))
    cell.until(cell.serving, 3 * LEASE_US)


def test_nobody_waits_for_a_replica_that_returns_with_another_disk(core):
    cell, (honest,), liar, (lagging,) = after_power_loss(core)
    reboot(cell, honest)
    reboot(cell, lagging)
    cell.groups[liar], cell.disks[liar] = [], (999, 0)
    cell.boot(liar)
    cell.until(cell.serving, 3 * LEASE_US)
    assert cell.ask(lagging, b"GET paid") == b"$1\r\n1\r\n"


def test_nobody_waits_for_a_late_founder_that_has_no_vote_yet(core):
    cell = Cell(core)
    cell.disks = {me: (100 + me, 1) for me in cell.ids}
    cell.boot(1)
    cell.boot(2)
    assert cell.ask(cell.master(), b"SET k v") == b"+OK\r\n"
    for me in (1, 2):
        cell.stop(me)
        reboot(cell, me)
    cell.boot(3)
    cell.until(cell.serving, 3 * LEASE_US)


def test_three_of_four_overlap_in_two_and_need_not_wait(core):
    cell, honest, liar, lagging = after_power_loss(core, 4)
    for me in (liar, *lagging, honest[0]):
        reboot(cell, me)
    cell.until(cell.serving, 3 * LEASE_US)
    assert cell.ask(liar, b"GET paid") == b"$1\r\n1\r\n"


@pytest.mark.parametrize("has_caught_up", [True, False])
def test_a_failover_waits_only_until_a_rebooted_follower_has_caught_up(core, has_caught_up):
    cell = Cell(core).ready()
    master, follower = cell.master(), cell.place("follower")
    cell.stop(follower)
    assert cell.ask(master, b"SET k v") == b"+OK\r\n"
    reboot(cell, follower)
    if has_caught_up:
        cell.until(lambda: not cell.replicas[follower].has_crashed(), LEASE_US)  # within its start-up wait
    cell.stop(master)
    cell.run(3 * LEASE_US)
    assert bool(cell.serving()) == has_caught_up
