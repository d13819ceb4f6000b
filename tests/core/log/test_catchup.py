"""Catch-up asks a peer that can help.

A peer that was asked without success is not asked again at once; the next one is. A peer that can't help, because its
log is damaged, says so.
"""

import pytest
from tests.kit.hand import CELL_ID, Cell, config, frames_of

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.cores import load_core
from fastpaxos_live.spec.formats import FETCH, FETCHED, HEARTBEAT

ME, MASTER = 2, 5
BEAT_US = 20_000
NUMBER = 1 << 24 | MASTER << 16 | 1


class Behind:
    """Replica 2 of five, which has no entries; the test plays the others."""

    def __init__(self, core: str) -> None:
        self.now = 1_000_000
        self.replica = load_core(core).Replica(config(ME, 5, beat_us=BEAT_US))
        self.replica.start(self.now, 0)
        for peer in (1, 3, 4, 5):
            for channel in (0, 1):
                self.replica.open_peer(peer, channel)

    def hears(self, peer: int, kind: int, **fields: int) -> list[int]:
        """Feed a frame of a peer and advance time by one beat; return the peers that are then asked for entries."""
        self.now += BEAT_US
        self.replica.clock(self.now, 0)
        channel = 0 if kind == HEARTBEAT else 1
        assert self.replica.feed_peer(peer, channel, frame_encode(CELL_ID, kind, peer, 1, **fields))
        self.replica.turn(self.now, 0)
        asked = []
        for other in (1, 3, 4, 5):
            self.replica.drain_peer(other, 0)
            asked += [other for frame in frames_of(self.replica.drain_peer(other, 1)) if frame.type == FETCH]
        return asked

    def beat(self) -> list[int]:
        return self.hears(MASTER, HEARTBEAT, number=NUMBER, commit=7)


@pytest.fixture
def behind(core: str) -> Behind:
    return Behind(core)


def test_an_empty_reply_moves_on_to_the_next_peer(behind: Behind) -> None:
    asked = []
    for _ in range(8):
        (peer,) = behind.beat()
        asked.append(peer)
        assert behind.hears(peer, FETCHED, instance=1, commit=7) == []
    assert asked == [5, 1, 3, 4, 5, 1, 3, 4]


def test_a_timeout_moves_on_to_the_next_peer(behind: Behind) -> None:
    assert behind.beat() == [5]
    asked = [peer for _ in range(6) for peer in behind.beat()]
    assert asked == [1, 3, 4]


def test_the_wait_for_an_answer_doubles_with_each_round(behind: Behind) -> None:
    """Otherwise, on a slow link, answers to the same question would delay each other."""
    gaps, last = [], 0
    for beat in range(1, 400):
        if behind.beat():
            gaps.append(beat - last)
            last = beat
    assert gaps[1:17] == [2] * 4 + [4] * 4 + [8] * 4 + [16] * 4
    asked = [peer for _ in range(200) for peer in behind.beat()]
    behind.hears(asked[-1], FETCHED, instance=1, commit=7)
    assert behind.beat() != []  # a peer that answers is not waited for


@pytest.mark.parametrize("beats_before", [0, 400])
def test_peers_without_a_connection_are_not_waited_for_longer(behind: Behind, beats_before: int) -> None:
    """After a long partition, a new master may need this replica at once."""
    for _ in range(beats_before):
        behind.beat()
    for peer in (1, 3, 4, 5):
        behind.replica.close_peer(peer, 1)
    for _ in range(400):
        behind.beat()
    behind.replica.open_peer(3, 1)
    assert [peer for _ in range(8) for peer in behind.beat()] == [3]


def test_empty_replies_do_not_lengthen_the_timeout(behind: Behind) -> None:
    """If one answer is lost after many, the question is soon repeated: this replica may need a snapshot."""
    for _ in range(40):
        (peer,) = behind.beat()
        behind.hears(peer, FETCHED, instance=1, commit=7)
    assert [len(behind.beat()) for _ in range(5)] == [1, 0, 1, 0, 1]


def test_the_wait_is_short_again_for_a_peer_that_answers(behind: Behind) -> None:
    asked = [peer for _ in range(60) for peer in behind.beat()]  # each of them several times
    for _ in range(4):
        behind.hears(asked[-1], FETCHED, instance=1, commit=7)
        asked += behind.beat()
    assert [len(behind.beat()) for _ in range(4)] == [0, 1, 0, 1]


def test_a_damaged_entry_is_reported_and_not_sent(core: str) -> None:
    cell = Cell(core).start()
    master = cell.master()
    cell.settle()
    behind = cell.others(master)[0]
    cell.isolate(behind)
    for key in (b"before", b"damaged", b"behind"):
        assert cell.ask(master, b"SET " + key + b" " + key) == b"+OK\r\n"
    cell.spoil(master, b"damaged", b"Damaged")
    cell.cut.clear()
    cell.until(lambda: cell.damaged.get(master))
    cell.until(lambda: cell.get(behind, b"damaged"))  # from the third replica
    assert cell.get(behind, b"damaged") == b"damaged"


def test_a_read_that_fails_is_no_damage(core: str) -> None:
    """The cause may be a lack of memory; the replica asks for the entries again."""
    cell = Cell(core).start()
    master = cell.master()
    assert cell.ask(master, b"SET key value") == b"+OK\r\n"
    other = cell.others(master)[0]
    cell.feed(master, other, 1, frame_encode(CELL_ID, FETCH, other, 1, instance=1))
    ((position, _),) = cell.replicas[master].drain_reads()
    assert cell.replicas[master].read_done(position, b"") == 0


def test_an_answer_that_comes_slowly_is_not_asked_for_again(core: str) -> None:
    """Otherwise each question would add to the bytes that the link still has to carry."""
    cell = Cell(core).start()
    master = cell.master()
    late, other = cell.others(master)
    cell.settle()
    cell.stop(late)
    for key in range(4):
        assert cell.ask(master, b"SET %d %b" % (key, b"v" * 60_000)) == b"+OK\r\n"
    cell.slow = dict.fromkeys([(master, late), (other, late)], 300)  # bytes a millisecond
    cell.boot(late)
    cell.wire.clear()
    cell.until(lambda: cell.get(late, b"3"))
    assert len(cell.sent(FETCH, sender=late)) == 1
