"""A command of a later level: refused below it, and never sent to a program that lacks it.

No command is above LEVEL_MIN, so one of level 2 stands for those of a future level. Only the reference core can be made
to serve at level 1 while it knows level 2.
"""

from typing import Any

import pytest
from tests.core.replica.test_transactions import FORWARD, agree, pipeline, talk
from tests.kit.hand import CELL_ID, STEP_US, Cell

from fastpaxos_live.codec.frames import frame_encode, value_encode
from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.spec.errors import ERR_EXEC_LEVEL, ERR_LEVEL
from fastpaxos_live.spec.formats import ACCEPT, HEARTBEAT, OPERATIONS, STREAM_DATA
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import OP_DEL, OP_DELIFEQ, OP_SESSION
from fastpaxos_live.testing import request

OLD = {"level_max": 1, "level_stored": 1}
ARRIVALS = [(1, OP_DEL, True), (1, OP_DELIFEQ, False), (2, OP_DELIFEQ, True)]


class Leveled(Cell):
    """A cell whose directories record the levels unless the disk is held."""

    def __init__(self, core: str, replicas: int = 3, **more: Any) -> None:
        super().__init__(core, replicas, **{"redirect": FORWARD, "level_stored": 1, **more})

    def step(self, us: int = STEP_US) -> None:
        super().step(us)
        for me, replica in self.replicas.items():
            if me not in self.held and (level := replica.level_wanted()):
                replica.level_stored(level)

    def upgrade(self, *ids: int) -> None:
        """Restart these replicas with the new program."""
        for me in ids:
            self.stop(me)
            self.own.pop(me)
            self.boot(me)
            self.until(lambda: len({replica.status()["master"] for replica in self.replicas.values()} - {0}) == 1)
        self.master()
        self.run(100_000)
        self.settle()


def old_cell(core: str) -> Leveled:
    cell = Leveled(core)
    cell.own = dict.fromkeys(cell.ids, OLD)
    cell.ready()
    assert cell.ask(cell.master(), b"SET k v") == b"+OK\r\n"
    cell.settle()
    return cell


@pytest.fixture
def lenient(monkeypatch: pytest.MonkeyPatch) -> str:
    """Return the name of a core that serves at each level."""
    monkeypatch.setattr("fastpaxos_live.reference.log.levels.LEVEL_MIN", 1)
    return "python"


@pytest.fixture
def me(cell: Leveled, where: str) -> int:
    return cell.place(where)


@pytest.fixture
def cell(lenient: str) -> Leveled:
    """Return a cell of level 1 whose replicas all run the new program."""
    cell = old_cell(lenient)
    cell.upgrade(*cell.others(cell.master()), cell.master())
    return cell


def refuses_each_form(cell: Cell, me: int) -> None:
    [session] = talk(cell, me, "FPL.SESSION OPEN")
    before = cell.replicas[cell.master()].status()["operations"]
    for line in (
        "DELIFEQ k v", "FPL.MULTIOP THEN 2 GET k ELSE 3 DELIFEQ k v", f"FPL.SESSION {session} 1 DELIFEQ k v",
        f"FPL.SESSION {session} 1 FPL.MULTIOP THEN 3 DELIFEQ k v",
    ):
        assert cell.ask(me, line.encode()) == ERR_LEVEL, line
    for before_it, last in ((["WATCH w", "MULTI"], "PING"), (["MULTI"], "SELECT 1")):
        assert talk(cell, me, *before_it, "SET other 1", "DELIFEQ k v", last)[-3:] == ["QUEUED"] * 3
        assert cell.ask(me, b"EXEC") == ERR_EXEC_LEVEL
    assert cell.replicas[cell.master()].status()["operations"] == before
    # Nothing is watched any more, the database is the same, and the session has not used its number.
    assert talk(cell, me, "SET w 1", "MULTI", "MGET k other", "EXEC")[-1] == "[[v -]]"
    assert talk(cell, me, f"FPL.SESSION {session} 1 INCR n") == ["1"]


def test_a_program_refuses_what_it_lacks(core: str) -> None:
    cell = old_cell(core)
    refuses_each_form(cell, cell.master())


def test_it_is_refused_before_the_log_until_the_level_rises(cell: Leveled, me: int) -> None:
    assert b"`fastpaxos-live upgrade finish`" in ERR_LEVEL
    refuses_each_form(cell, me)
    assert cell.replicas[cell.master()].raise_level() == []
    assert talk(cell, me, "DELIFEQ k other", "MULTI", "DELIFEQ k v", "DELIFEQ k v", "EXEC")[::4] == ["0", "[1 0]"]
    agree(cell)


def test_a_refusal_keeps_its_place_in_a_pipeline(cell: Leveled, me: int) -> None:
    sent = [request(*line.split()) for line in (b"SET a 1", b"DELIFEQ a 1", b"INCR a")]
    assert pipeline(cell, me, *sent, replies=3) == b"+OK\r\n" + ERR_LEVEL + b":2\r\n"


def test_it_is_never_forwarded_to_an_older_program(lenient: str) -> None:
    cell = old_cell(lenient)
    follower = cell.place("follower")
    cell.upgrade(follower)
    assert cell.ask(follower, b"DELIFEQ k v") == ERR_LEVEL
    assert talk(cell, follower, "MULTI", "DELIFEQ k v", "EXEC", "GET k")[2:] == ["-EXECABORT", "v"]
    delifeq = op_encode(OP_DELIFEQ, 0, 0, [(b"k", b"v")])
    forwarded = b"".join(sent.frame.payload for sent in cell.sent(STREAM_DATA))
    assert b"GET" in forwarded and b"DELIFEQ" not in forwarded and delifeq not in forwarded


def test_it_waits_while_the_program_of_the_master_is_unknown(lenient: str) -> None:
    """A request in the outbox would leave as soon as the channel opens, whichever program is at its end."""
    cell = old_cell(lenient)
    master, follower = cell.master(), cell.place("follower")
    cell.upgrade(follower)
    replica = cell.replicas[follower]
    replica.meet_level(master, LEVEL_MAX)
    replica.close_peer(master, 1)
    cell.replies[follower] = b""
    cell.feed_client(follower, b"DELIFEQ k v")
    cell.run(10_000)
    replica.meet_level(master, 1)
    replica.open_peer(master, 1)
    cell.until(lambda: cell.replies[follower])
    assert (cell.replies[follower], cell.sent(STREAM_DATA)) == (ERR_LEVEL, [])


def test_a_follower_that_lags_behind_the_rise_lets_the_master_decide(cell: Leveled) -> None:
    master, follower = cell.master(), cell.place("follower")
    cell.cut.add((master, follower))
    cell.replicas[master].raise_level()
    cell.until(lambda: cell.replicas[master].levels().current == LEVEL_MAX)
    cell.replies[follower] = b""
    cell.feed_client(follower, b"DELIFEQ k v")
    cell.step()
    assert cell.sent(STREAM_DATA) and cell.replicas[follower].levels().needed == 1
    cell.cut.clear()
    cell.until(lambda: cell.replies[follower])
    assert cell.replies[follower] == b":1\r\n"


def test_the_first_requests_of_a_new_cell_wait_for_its_rise(core: str) -> None:
    cell = Leveled(core).start()
    for me in cell.ids:
        cell.feed_client(me, b"DELIFEQ k v")
    cell.until(lambda: all(cell.replies.values()))
    assert set(cell.replies.values()) == {b":0\r\n"}


@pytest.mark.parametrize("wrap", [pytest.param("alone", marks=pytest.mark.long), "session"])
@pytest.mark.parametrize(("most", "opcode", "taken"), ARRIVALS)
def test_arrival_takes_what_the_program_supports(core: str, wrap: str, most: int, opcode: int, taken: bool) -> None:
    cell = Cell(core, level_max=most).ready()
    master, follower = cell.master(), cell.place("follower")
    cell.until(lambda: cell.sent(HEARTBEAT))
    beat = cell.sent(HEARTBEAT)[0].frame
    operation = op_encode(opcode, 0, 0, [(b"k", b"")])
    if wrap == "session":
        operation = op_encode(OP_SESSION, 0, 1, [(b"id", op_multiop([], [], [operation]))])
    value = value_encode(CELL_ID, 1, 1, 1, OPERATIONS, operation)
    frame = frame_encode(CELL_ID, ACCEPT, master, 1, number=beat.number, instance=beat.instance + 1, payload=value)
    assert cell.replicas[follower].feed_peer(master, 0, frame) == taken


@pytest.mark.long(but=2)
def test_delifeq(core: str, where: str) -> None:
    """The replies are those of Valkey 9.1."""
    cell = Leveled(core).ready()
    me, long = cell.place(where), "x" * 20_000
    for lines, replies in (
        ("DELIFEQ k v; DELIFEQ k; DELIFEQ k v w", "0 -ERR -ERR"),
        ("SET k abc; DELIFEQ k ab; DELIFEQ k abcd; DELIFEQ k ABC; DELIFEQ k abc; EXISTS k", "OK 0 0 0 1 0"),
        ('DELIFEQ k ""; SET k ""; DELIFEQ k ""', "0 OK 1"),
        ("INCR k; DELIFEQ k 01; DELIFEQ k 1", "1 0 1"),
        (f"SET k {long}; APPEND k y; DELIFEQ k {long}x; DELIFEQ k {long}y", "OK 20001 0 1"),
        ("SET k v; SELECT 2; DELIFEQ k v; SET k v; DELIFEQ k v; SELECT 0; GET k", "OK OK 0 OK 1 OK v"),
        ("WATCH k; DELIFEQ k w; MULTI; PING; EXEC", "OK 0 OK QUEUED [PONG]"),
        ("WATCH k; DELIFEQ k v; MULTI; PING; EXEC", "OK 1 OK QUEUED -"),
        ("SET k v PXAT 1; DELIFEQ k v", "OK 0"),
    ):
        assert talk(cell, me, *lines.split("; ")) == replies.split(), lines[:60]
    agree(cell)
