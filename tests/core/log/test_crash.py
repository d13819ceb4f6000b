"""After a crash of a machine, a majority with its replica needs one more (the machines `crash` and `majority`)."""

import pytest
from tests.core.replica.test_confirmed_reads import NEW, OK, OLD, Behind
from tests.kit.hand import BEAT_US, LEASE_US, Cell

from fastpaxos_live.spec.formats import ACCEPT, HEARTBEAT, PROPOSE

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
    for me in honest[1:]:
        reboot(cell, me)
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


def named_cell(core, replicas, **more):
    cell = Cell(core, replicas, quorum_reads=True, **more)
    cell.disks = {me: (100 + me, 1) for me in cell.ids}
    assert cell.ask(cell.ready().master(), b"SET key old") == OK
    cell.settle()
    return cell


def lose_power(cell, me, synced):
    cell.stop(me)
    del cell.groups[me][synced:]
    reboot(cell, me)


def fails(cell, me, request):
    cell.replies[me] = b""
    cell.feed_client(me, request)
    cell.run(LONG_US)
    return cell.replies[me][:1] in (b"", b"-")


def separate(cell, some, others):
    cell.cut |= {pair for one in some for other in others for pair in ((one, other), (other, one))}


def after_a_forgotten_successor(core, replicas=3, **more):
    """Return a cell whose frozen master goes on beside a disk that has lost the next one, and those two."""
    cell = named_cell(core, replicas, **more)
    old = cell.master()
    elsewhere, lagging = cell.others(old)[: replicas // 2 + 1], cell.others(old)[replicas // 2 + 1 :]
    synced = {me: len(cell.groups[me]) for me in cell.ids}
    frozen, at = {me: cell.replicas.pop(me) for me in (old, *lagging)}, cell.now_us
    new = cell.master(*elsewhere)
    assert cell.ask(new, b"SET key new") == OK
    liar = next(me for me in elsewhere if me != new)
    cell.replicas |= {me: Behind(replica, cell.now_us - at) for me, replica in frozen.items()}
    separate(cell, set(elsewhere) - {liar}, (old, liar, *lagging))
    lose_power(cell, liar, synced[liar])
    return cell, old, liar


@pytest.mark.parametrize("replicas", [3, 5])
@pytest.mark.parametrize("request_", [b"GET key", b"SET other 1", b"PUBLISH channel message"])
@pytest.mark.parametrize("is_forwarded", [False, True])
def test_a_former_master_does_nothing_beside_a_disk_that_has_forgotten_its_successor(
    core, replicas, request_, is_forwarded
):
    cell, old, liar = after_a_forgotten_successor(core, replicas)
    cell.run(3 * BEAT_US)
    assert old in cell.serving() and cell.replicas[liar].has_crashed()
    assert fails(cell, liar if is_forwarded else old, request_)
    cell.cut.clear()
    cell.until(lambda: not cell.replicas[liar].has_crashed())
    cell.settle()
    assert {cell.get(me, b"key") for me in cell.ids} == {b"new"}


@pytest.mark.parametrize("request_", [b"GET key", b"PUBLISH channel message"])
def test_each_kind_of_answer_shows_the_crash_by_itself(core, request_):
    cell, old, _ = after_a_forgotten_successor(core)
    cell.lose = {ACCEPT, HEARTBEAT}
    assert fails(cell, old, request_)


def test_a_former_master_gets_no_lease_from_that_disk(core):
    cell, old, _ = after_a_forgotten_successor(core)
    left_us = cell.replicas[old].status()["lease_us_left"]
    cell.run(left_us)
    assert old in cell.serving() and not cell.replicas[old].status()["lease_us_left"]


def test_a_frozen_candidate_may_still_count_on_a_forgotten_promise(core):
    cell = named_cell(core, 5)
    master = cell.master()
    candidate, liar, *others = cell.others(master)
    synced, frozen, at = len(cell.groups[liar]), cell.replicas.pop(master), cell.now_us
    separate(cell, [liar], others)
    separate(cell, others[:1], others[1:])
    cell.lose = {PROPOSE}
    cell.until(lambda: cell.sent(PROPOSE))
    cell.lose = set()
    separate(cell, [candidate], others)
    cell.until(lambda: cell.rows(candidate, "coordinator.promised") == 2)
    cell.cut.clear()
    cell.isolate(candidate)
    cell.replicas[master] = Behind(frozen, cell.now_us - at)
    lose_power(cell, liar, synced)
    cell.run(LEASE_US)
    assert cell.ask(master, b"GET key") == OLD  # four of five go on
    cell.isolate(others[0])  # which may elect the candidate now
    assert fails(cell, master, b"SET key new")


@pytest.mark.parametrize("replicas", [3, 4, 5])
def test_a_lone_reboot_costs_the_master_nothing_and_soon_counts_again(core, replicas):
    cell = named_cell(core, replicas)
    master = cell.master()
    rebooted, *others = cell.others(master)
    lose_power(cell, rebooted, len(cell.groups[rebooted]))
    began = cell.now_us
    assert cell.ask(master, b"SET key new") == OK and cell.ask(master, b"GET key") == NEW
    assert cell.now_us < began + BEAT_US
    cell.run(4 * BEAT_US)
    for me in others[: (replicas - 1) // 2]:
        cell.stop(me)
    assert cell.ask(master, b"SET key old") == OK and cell.ask(rebooted, b"GET key") == OLD
    assert sum(cell.rows(me, "coordinator.stand") for me in cell.replicas if me != master) == 0


@pytest.mark.parametrize("replicas", [3, 5])
def test_after_a_crash_of_all_a_bare_majority_soon_suffices_again(core, replicas):
    cell = named_cell(core, replicas)
    for me in cell.ids:
        cell.stop(me)
    for me in cell.ids:
        reboot(cell, me)
    master = cell.master()
    cell.run(4 * BEAT_US)
    for me in cell.others(master)[: replicas // 2]:
        cell.stop(me)
    assert cell.ask(master, b"SET key new") == OK and cell.ask(master, b"GET key") == NEW
    assert not any(cell.rows(me, "election.resigned") for me in cell.replicas)


def test_four_of_five_that_have_crashed_serve_and_after_the_wait_three(core):
    cell = named_cell(core, 5)
    for me in cell.ids:
        cell.stop(me)
    for me in cell.ids[:4]:
        reboot(cell, me)
    master = cell.master()
    for request, reply in (b"SET key new", OK), (b"GET key", NEW), (b"PUBLISH channel message", b":0\r\n"):
        assert cell.ask(master, request) == reply
    cell.run(WAIT_US)
    cell.stop(cell.others(master)[0])
    assert cell.ask(master, b"SET key old") == OK
    assert not any(replica.has_crashed() for replica in cell.replicas.values())


def test_a_rebooted_replica_commits_beside_a_partner_that_answers_but_stores_nothing(core):
    cell = named_cell(core, 3)
    master = cell.master()
    rebooted, hanging = cell.others(master)
    cell.held.add(hanging)
    cell.stop(rebooted)
    cell.replies[master] = b""
    cell.feed_client(master, b"SET key new")
    cell.run(BEAT_US)
    reboot(cell, rebooted)
    cell.until(lambda: cell.replies[master] == OK, LEASE_US)
    cell.until(lambda: not cell.replicas[rebooted].has_crashed(), LEASE_US)
