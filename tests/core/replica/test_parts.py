"""Long forwarded requests, which travel in parts, on both cores."""

from collections import defaultdict

import pytest
from tests.core.replica.test_transactions import FORWARD, agree
from tests.kit.hand import CELL_ID, Cell, frames_of

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.reference.replica.replies import CUT_OFF
from fastpaxos_live.spec.errors import ERR_UNKNOWN
from fastpaxos_live.spec.formats import STREAM_DATA, STREAM_RECORD_BYTES
from fastpaxos_live.spec.limits import REPLIES_BYTES_MAX as PART
from fastpaxos_live.testing import request

MIB = 1 << 20
VALUE = bytes(range(251)) * (2 * MIB // 251)
OK = b"+OK\r\n"


class Forwarding(Cell):
    """A cell with several clients at one follower."""

    def __init__(self, core: str) -> None:
        super().__init__(core, redirect=FORWARD)
        self.heard: dict[int, bytes] = defaultdict(bytes)
        self.ready()
        self.target, self.origin = self.master(), self.place("follower")
        for client in range(10, 15):
            self.replicas[self.origin].open_client(client)

    def hear(self, me: int, client: int, data: bytes) -> None:
        if data:
            self.heard[client] += data

    def send(self, client: int, *requests: bytes) -> None:
        self.replicas[self.origin].feed_client(client, b"".join(requests))

    def parts(self) -> int:
        return len(self.sent(STREAM_DATA, instance=0))

    def memory(self) -> int:
        return self.replicas[self.target].memory()["used"]


@pytest.fixture
def cell(core: str) -> Forwarding:
    return Forwarding(core)


def test_a_short_request_does_not_wait_for_a_long_one(core: str) -> None:
    cell = Forwarding(core)
    cell.slow[cell.origin, cell.target] = PART + 1000
    cell.send(10, request(b"SET", b"k", VALUE))
    cell.step()
    cell.send(11, request(b"GET", b"other"))
    began = cell.now_us
    cell.until(lambda: cell.heard[11])
    assert (cell.now_us - began) // 1000 < 4
    cell.until(lambda: cell.heard[10])
    assert (cell.heard[10], cell.get(cell.target, b"k")) == (OK, VALUE)
    assert cell.parts()


def test_one_stream_at_a_time_has_parts_at_the_master_and_shorter_ones_take_turns_with_it(cell: Forwarding) -> None:
    for client in (10, 11, 12):
        cell.send(client, request(b"SET", b"%d" % client, VALUE))
    cell.until(cell.parts)
    cell.send(13, request(b"SET", b"13", VALUE[: PART // 2]))
    cell.until(lambda: len(cell.heard) == 4)
    assert list(cell.heard.items()) == [(13, OK), (10, OK), (11, OK), (12, OK)]
    order = [client for sent in cell.sent(STREAM_DATA) if (client := sent.frame.extra & 0xFF) != 13]
    assert order == sorted(order)
    assert PART <= max(len(sent.frame.payload) for sent in cell.sent(STREAM_DATA)) <= PART + STREAM_RECORD_BYTES
    agree(cell)


@pytest.mark.long(but=2)
@pytest.mark.parametrize("rest", [0, 1, 2])
def test_a_pipeline_whose_last_frame_is_shorter_than_its_count(cell: Forwarding, rest: int) -> None:
    short = request(b"INCR", b"n") * 50
    value = VALUE[: 2 * PART + rest - len(short) - len(request(b"SET", b"k", bytes(PART))) + PART]
    cell.copies[STREAM_DATA] = 2
    cell.send(10, short, request(b"SET", b"k", value))
    cell.until(lambda: cell.heard[10].endswith(OK))
    assert len(cell.sent(STREAM_DATA)[-1].frame.payload) == (rest or PART) + STREAM_RECORD_BYTES
    assert (cell.get(cell.target, b"n"), cell.get(cell.target, b"k")) == (b"50", value)


def test_requests_whose_last_frame_has_not_left_are_sent_again_and_run_once(cell: Forwarding) -> None:
    before = cell.memory()
    cell.send(10, request(b"INCR", b"n"), request(b"SET", b"k", VALUE[: 3 * PART]))
    cell.until(lambda: cell.parts() == 2)
    assert cell.memory() >= before + 2 * PART
    for act in ("close_peer", "open_peer"):
        getattr(cell.replicas[cell.origin], act)(cell.target, 1)
        getattr(cell.replicas[cell.target], act)(cell.origin, 1)
    assert cell.memory() < before + PART
    cell.until(lambda: cell.heard[10] == b":1\r\n" + OK)


def test_a_client_that_leaves_frees_the_master_and_the_channel(cell: Forwarding) -> None:
    before = cell.memory()
    cell.send(10, request(b"SET", b"k", VALUE))
    cell.until(lambda: cell.parts() == 2)
    cell.replicas[cell.origin].close_client(10)
    cell.run(2000)
    assert cell.memory() < before + PART
    cell.send(11, request(b"APPEND", b"k", VALUE))
    cell.until(lambda: cell.heard[11] == b":%d\r\n" % len(VALUE))


@pytest.mark.long(but=2)
@pytest.mark.parametrize("lost", [0, 1])
def test_a_lost_part_ends_the_stream(cell: Forwarding, lost: int) -> None:
    cell.send(10, request(b"SET", b"k", VALUE[: 3 * PART]))
    cell.until(lambda: cell.parts() == lost)
    cell.lose.add(STREAM_DATA)
    cell.until(lambda: cell.parts() == lost + 1)
    cell.lose.clear()
    cell.until(lambda: cell.heard[10])
    assert (cell.heard[10], cell.get(cell.target, b"k")) == (ERR_UNKNOWN[CUT_OFF], None)


def test_parts_of_other_requests_do_not_complete_a_frame(cell: Forwarding) -> None:
    whole, master = request(b"SET", b"k", b"v"), cell.replicas[cell.target]
    for number, count, sent, payload in ((7, 0, 0, whole[:9]), (0, 1, 9, whole[9:])):
        cell.feed(cell.target, cell.origin, 1, frame_encode(
            CELL_ID, STREAM_DATA, cell.origin, 1, number=number, instance=count, sent=sent, flags=2, extra=1 << 32,
            payload=payload))
    master.turn(cell.now_us, cell.wall_ms(cell.target))
    assert [frame.flags for frame in frames_of(master.drain_peer(cell.origin, 1))] == [1 + CUT_OFF]


def test_the_next_part_leaves_as_soon_as_the_channel_has_room(cell: Forwarding) -> None:
    cell.send(10, request(b"SET", b"k", VALUE))
    cell.until(lambda: cell.parts() == 3)
    assert cell.replicas[cell.origin].wakeup() == cell.now_us


def test_both_cores_send_the_same_frames() -> None:
    cells = [Forwarding(core) for core in ("cython", "python")]
    for cell in cells:
        for client, size in zip(range(10, 15), (3 * PART, PART // 2, 10, PART, 2 * PART), strict=True):
            cell.send(client, request(b"APPEND", b"k", VALUE[:size]), request(b"STRLEN", b"k"))
        cell.until(cell.parts)
        cell.replicas[cell.origin].close_client(10)
        cell.run(30_000)
    assert len(cells[0].heard) == 4 and cells[0].heard == cells[1].heard
    assert cells[0].wire == cells[1].wire and cells[0].memory() == cells[1].memory()
