"""FPL.MULTIOP with PIPELINED, in both cores."""

import pytest
from tests.kit.hand import Cell

from fastpaxos_live.codec.ops import op_level
from fastpaxos_live.reference.commands.dispatch import encode
from fastpaxos_live.spec.errors import ERR_LCS, ERR_STOPPED, ERR_SYNTAX
from fastpaxos_live.spec.levels import LEVEL_PIPELINED
from fastpaxos_live.testing import request

REFUSED = b"FPL.MULTIOP THEN 2 INCR n THEN 3 LCS k k THEN 2 DEL k"
FORMS = pytest.mark.parametrize("in_session", [False, True])


@FORMS
@pytest.mark.parametrize("where", ["master", "follower"])
def test_all_replicas_stop_at_a_refused_read(core: str, in_session: bool, where: str) -> None:
    cell = Cell(core, redirect=2).start()
    me = cell.place(where)
    cell.ask(me, b"SETRANGE k 100000 x")
    head = b"FPL.SESSION %b 1 " % cell.ask(me, b"FPL.SESSION OPEN").split()[1] if in_session else b""
    *_, counted, refused, stopped = cell.ask(me, head + REFUSED + b" pipelined").splitlines(keepends=True)
    assert counted == b":1\r\n" and refused.startswith(ERR_LCS[:-2]) and stopped == ERR_STOPPED
    cell.settle()
    assert len({replica.status()["state_sum"] for replica in cell.replicas.values()}) == 1
    assert cell.ask(me, REFUSED).endswith(b":2\r\n" + refused + b":1\r\n")


def test_the_word_comes_last(core: str) -> None:
    cell = Cell(core, 1).start()
    assert cell.ask(1, b"FPL.MULTIOP PIPELINED THEN 2 INCR n") == ERR_SYNTAX
    assert cell.ask(1, b"FPL.MULTIOP THEN 3 SET k PIPELINED").endswith(b"+OK\r\n")
    assert cell.ask(1, b"FPL.MULTIOP THEN 2 INCR n NEEDS 1 EXEC PIPELINED").endswith(b":1\r\n")


def test_the_reply_ends_when_the_times_are_spent(core: str) -> None:
    cell, script = Cell(core, 1).start(), b"return redis.call('TIME')[2] % 1000"
    cell.replies[1] = b""
    cell.feed_client(1, request(b"FPL.MULTIOP", *[b"THEN", b"3", b"EVAL", script, b"0"] * 1001, b"PIPELINED"))
    cell.until(lambda: cell.replies[1])
    _, _, count, *times = cell.replies[1].split()
    assert int(count[1:]) == len(times) > 100 and times == [b":%d" % us for us in range(1000 - len(times), 1000)]


@FORMS
def test_it_needs_its_level(in_session: bool) -> None:
    words = (b"FPL.SESSION id 1 " * in_session + REFUSED).split()
    without, pipelined = (op_level(encode(each, 2, 1000, 0).data) for each in (words, [*words, b"PIPELINED"]))
    assert without < pipelined == LEVEL_PIPELINED
