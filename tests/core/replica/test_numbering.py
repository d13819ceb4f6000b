"""The numbers that name the commands of a forwarded transaction, on both cores."""

import pytest
from tests.kit import ROOT
from tests.kit.hand import CELL_ID, Cell

from fastpaxos_live.codec.frames import frame_encode
from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.spec.formats import STREAM_DATA, STREAM_RECORD_BYTES, STREAM_REPLIES
from fastpaxos_live.spec.numbering import NUMBERS
from fastpaxos_live.spec.operations import MULTIOP_PLAIN, OP_INCRBY
from fastpaxos_live.testing import request

RELEASED = (ROOT / "tests/releases/data/11d03f4/commands.txt").read_text().split()
"""The commands of that release, in the order of their numbers there."""


@pytest.fixture
def cell(core: str) -> Cell:
    return Cell(core, redirect=2).ready()


def test_the_released_numbers_stay_and_no_other_command_has_one_of_them() -> None:
    assert {name for name, number in NUMBERS.items() if number < len(RELEASED)} == set(RELEASED)
    assert [NUMBERS[name] for name in RELEASED] == list(range(len(RELEASED)))


def test_a_number_has_two_bytes(cell: Cell) -> None:
    for line in (b"MULTI", b"DELIFEQ k v", b"SET k v", b"DECRBY k 1", b"EXEC"):
        cell.ask(cell.place("follower"), line)
    [sent] = cell.sent(STREAM_DATA)
    numbers = [NUMBERS["delifeq"], 0, RELEASED.index("set"), 0, RELEASED.index("decrby"), 0]
    assert sent.frame.payload[:-STREAM_RECORD_BYTES].endswith(bytes(numbers) + b"\r\n")
    assert cell.replicas[cell.master()].counts()["failed"] == {"decrby": 1}


@pytest.mark.long(but=3)
@pytest.mark.parametrize("number", [bytes([RELEASED.index("decrby"), 0]), b"\xfe\0", b"\x11\x01", b"\xff\xff"])
def test_a_master_counts_an_error_only_under_a_number_that_it_knows(cell: Cell, number: bytes) -> None:
    failed = {"decrby": 1} if number == bytes([RELEASED.index("decrby"), 0]) else {}
    master, follower = cell.master(), cell.place("follower")
    cell.ask(master, b"SET k text")
    operation = op_multiop([], [op_encode(OP_INCRBY, 0, -1, [(b"k", b"")])], [], MULTIOP_PLAIN)
    payload = request(b"FPL.EXEC", operation + number)
    frame = frame_encode(CELL_ID, STREAM_DATA, follower, 1, instance=1, flags=2, extra=1 << 32 | 9, payload=payload)
    cell.feed(master, follower, 1, frame)
    cell.until(lambda: cell.sent(STREAM_REPLIES))
    assert cell.sent(STREAM_REPLIES)[0].frame.payload.startswith(b"*1\r\n-ERR value is not an integer")
    assert {name: count for name, count in cell.replicas[master].counts()["failed"].items() if name} == failed
