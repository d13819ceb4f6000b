"""The grants of a master end early only when its token shows that its process has died."""

import pytest
from tests.kit.hand import CELL_ID, LEASE_MASTER_US, LEASE_US, Cell

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.peers.tokens import Death, Tokens, message_of, token_in
from fastpaxos_live.spec.formats import ENLIST, GONE, HEARTBEAT, PREVOTE

QUICK_US = 15_000  # of an election: the cell takes a step for each message and each sync


def start(core, **settings):
    cell = Cell(core, **settings).ready()
    cell.run(200_000)
    return cell, cell.master()


def die(cell, master):
    """As a large process does: its connections stay open."""
    return cell.replicas.pop(master).sub_lease_wait()


def pause_us(cell):
    begun = cell.now_us
    cell.master()
    return cell.now_us - begun


@pytest.mark.parametrize("told", [0, 1])
def test_one_peer_that_gets_the_token_is_enough(core, told):
    cell, master = start(core)
    wait_us = die(cell, master)
    cell.replicas[cell.others(master)[told]].note_death(master, wait_us)
    assert pause_us(cell) < QUICK_US


def test_a_late_heartbeat_of_the_dead_renews_nothing(core):
    cell, master = start(core)
    heartbeat = cell.sent(HEARTBEAT)[-1].frame
    die(cell, master)
    cell.held = set(cell.replicas)
    for id in cell.replicas:
        cell.replicas[id].note_death(master, 0)
    cell.step()
    late = frame_encode(CELL_ID, HEARTBEAT, master, 1, number=heartbeat.number, sent=heartbeat.sent, extra=LEASE_US)
    for id in cell.replicas:
        cell.feed(id, master, 0, late)
    cell.held = set()
    assert pause_us(cell) < QUICK_US


def test_the_token_of_one_master_leaves_the_grant_of_the_one_before(core):
    cell, master = start(core)
    follower, successor = cell.others(master)
    cell.isolate(follower)
    status = cell.replicas[follower].status()
    number = status["promised"] + (1 << 24) & ~0xFF0000 | successor << 16
    cell.feed(follower, successor, 0, frame_encode(CELL_ID, ENLIST, successor, 1, number=number))
    cell.feed(follower, successor, 0, frame_encode(CELL_ID, HEARTBEAT, successor, 1, number=number, extra=LEASE_US))
    cell.replicas[follower].note_death(successor, 0)
    cell.step()
    assert cell.sent(GONE) and cell.replicas[follower].status()["granted_us"] == status["granted_us"]


def test_the_sub_leases_of_the_dead_are_waited_for(core):
    cell, master = start(core, sub_leases=True)
    assert die(cell, master) == LEASE_MASTER_US // 2
    for id in cell.replicas:
        cell.replicas[id].note_death(master, LEASE_MASTER_US // 2)
    cell.until(lambda: cell.sent(PREVOTE))
    assert not any(replica.status()["sub_lease_us_left"] for replica in cell.replicas.values())
    assert pause_us(cell) < QUICK_US


def test_the_death_of_a_follower_or_of_a_candidate_changes_nothing(core):
    cell, master = start(core)
    follower, other = cell.others(master)
    number = cell.replicas[master].status()["promised"] + (1 << 24) & ~0xFF0000 | follower << 16
    cell.feed(other, follower, 0, frame_encode(CELL_ID, PREVOTE, follower, 1, number=number))
    die(cell, follower)
    for id in cell.replicas:
        cell.replicas[id].note_death(follower, 0)
    cell.run(100_000)
    assert cell.serving() == [master] and not cell.sent(GONE)


def test_a_prevote_gives_a_token_no_number(core):
    """The number of a pre-vote is not durable, so the next process of that replica may reign at it."""
    cell, master = start(core)
    follower = cell.others(master)[0]
    promised = cell.replicas[follower].status()["promised"]
    cell.feed(follower, master, 0, frame_encode(CELL_ID, PREVOTE, master, 1, number=promised + (1 << 24)))
    cell.replicas[follower].note_death(master, die(cell, master))
    cell.step()
    assert {sent.frame.number for sent in cell.sent(GONE)} == {promised}


def test_the_token_of_a_process_says_nothing_of_the_one_before(core):
    """A copy of its directory may run beside the master."""
    cell, master = start(core)
    cell.isolate(master)
    for id in cell.others(master):
        cell.replicas[id].open_peer(master, 0)
        cell.replicas[id].note_death(master, 0)
    cell.run(LEASE_MASTER_US - 100_000)
    assert cell.serving() == [master] and not cell.sent(GONE)


def test_only_the_token_of_the_newest_hello_counts_and_only_once():
    first, second, here = Tokens(), Tokens(), Tokens()
    first.announce(b"1" * 32, 0)
    second.announce(b"2" * 32, 7)
    assert here.meet(3, first.lines) and here.meet(3, second.lines) and not here.meet(2, {})
    assert [here.take(bytes([byte]) * 32) for byte in b"1322"] == [None, None, Death(3, 7), None]
    assert not here.meet(3, second.lines | {"token_wait_us": "9" * 30}) and here.take(b"2" * 32) is None


def test_a_message_is_a_token_only_as_a_whole():
    message = message_of(b"t" * 32)
    assert token_in(message) == b"t" * 32
    assert not any(map(token_in, (b"", message[:-1], message[:-1] + b"u", message_of(b"t"))))
