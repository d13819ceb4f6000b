"""FPL.SESSION: a request is executed exactly once, however often it arrives, on both cores."""

from typing import Any

import pytest
from tests.core.commands.test_databases import talk
from tests.core.commands.test_multiop import told
from tests.core.store.probes import PROBES, SEED, T
from tests.core.store.test_snapshot import load, snapshot
from tests.kit.hand import Cell
from tests.kit.solo import Solo
from xxhash import xxh64_intdigest

from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.disk.snapshots import living_in
from fastpaxos_live.reference.commands.request import REPLY, WRITE
from fastpaxos_live.spec.errors import ERR_NO_SESSION, ERR_NOT_SHORT
from fastpaxos_live.spec.formats import ENTRIES_VERSION
from fastpaxos_live.spec.levels import LEVEL_IDLE_SESSIONS, LEVEL_KEPT_REPLIES, LEVEL_SETTLING
from fastpaxos_live.spec.limits import (
    LONG_REPLY_MS,
    SESSION_ID_BYTES_MAX,
    SESSION_MS,
    SESSION_REPLY_BYTES_MAX,
    SESSIONS_AT,
    SESSIONS_BYTES_MAX,
    SESSIONS_MAX,
)
from fastpaxos_live.spec.operations import OP_INCRBY, OP_SESSION, OP_SESSION_OPEN, SESSION_RESP3
from fastpaxos_live.testing import request

FIRST = "1000000-2"  # the session that the first write of a probe opens


def session(make: Any, text: str, resp: int = 2) -> list[str]:
    """Return the replies to requests of a new probe; `S` is a session that is open."""
    probe = make(SEED, 1 << 20, resp)
    opened, *replies = talk(probe, f"FPL.SESSION OPEN; {text}".replace("; S ", f"; FPL.SESSION {FIRST} "))
    assert told(opened) == FIRST
    probe.check()
    return replies


TALKS = {
    "S 1 INCR n; S 1 INCR n; S 2 INCR n; S 1 INCR n; GET n": "1 1 2 -ERR 2",
    "S 5 INCR n; S 5 DEL n; S 9223372036854775807 INCR n": "1 1 2",
    "S 1 SET k v; S 1 SET k w; GET k": "OK OK v",
    "S 1 SET k v GET; S 1 SET k w GET; S 2 SET k w GET; GET k": "- - v w",
    "S 1 GETSET k v; S 2 GETDEL k; S 2 GETDEL k; EXISTS k": "- v v 0",
    "SET k word; S 1 INCR k; SET k 5; S 1 INCR k; S 2 INCR k": "OK -ERR OK -ERR 6",
    "S 1 GET k; S 1 PING; S 1 SET k v; S 1 GET k; S 7 STRLEN k; S 2 INCR n": "- PONG OK v 1 1",
    "S 1 FPL.MULTIOP IF ABSENT n THEN 2 INCR n THEN 1 DBSIZE; S 1 INCR n; S 2 fpl.multiop THEN 2 INCR n":
        "[[1] [1 1]] [[1] [1 1]] [[] [2]]",
    "SELECT 3; S 1 INCR n; SELECT 0; S 1 INCR n; S 2 INCR n; S 3 INCR n; SELECT 3; GET n": "OK 1 OK 1 1 2 OK 1",
    "S 1 INCR n; FLUSHALL; S 1 INCR n; SWAPDB 0 1; S 1 INCR n; DBSIZE; SCAN 0": "1 OK 1 OK 1 0 [0 []]",
    "FPL.SESSION close 1000000-2; S 1 INCR n; FPL.SESSION CLOSE 1000000-2; EXISTS n": "1 -NOSESSION 0 0",
    "FPL.SESSION open; FPL.SESSION 1000000-3 1 INCR n; S 1 INCR n": "1000000-3 1 2",
    "FPL.SESSION none 1 INCR n; EXISTS n": "-NOSESSION 0",
}  # fmt: skip
WITHIN = "this command is not allowed in FPL.SESSION"
NUMBER = "the number of a request must be an integer above 0"
REFUSED = {
    "FPL.SESSION": "wrong number of arguments for 'fpl.session' command",
    "FPL.SESSION CLOSE": "syntax error",
    "FPL.SESSION OPEN now": "syntax error",
    "S 1": "syntax error",
    "S 0 INCR n": NUMBER,
    "S -1 INCR n": NUMBER,
    "S x INCR n": NUMBER,
    "S 9223372036854775808 INCR n": NUMBER,
    "S 1 INCR": "wrong number of arguments for 'incr' command",
    "S 1 INCRBY n x": "value is not an integer or out of range",
    "S 1 dance": "unknown command 'dance', with args beginning with: ",
    "S 1 SELECT 1": WITHIN,
    "S 1 INFO": WITHIN,
    "S 1 MULTI": WITHIN,
    "S 1 fpl.session OPEN": WITHIN,
    "S 1 FPL.MULTIOP THEN 2 FPL.SESSION OPEN": "this command is not allowed in FPL.MULTIOP",
    "FPL.MULTIOP THEN 2 FPL.SESSION OPEN": "this command is not allowed in FPL.MULTIOP",
}  # fmt: skip


@PROBES
@pytest.mark.parametrize("resp", [2, 3])
@pytest.mark.parametrize("talked", TALKS)
def test_what_a_session_does(make: Any, talked: str, resp: int) -> None:
    replies = [told(reply.replace("_", "$-1")) for reply in session(make, talked, resp)]
    assert " ".join(replies) == TALKS[talked]


@PROBES
@pytest.mark.parametrize("refused", REFUSED)
def test_a_request_that_is_invalid_does_not_count(make: Any, refused: str) -> None:
    assert session(make, f"{refused}; DBSIZE; S 1 INCR n") == [f"-ERR {REFUSED[refused]}", ":0", ":1"]


@PROBES
def test_a_reply_is_repeated_in_its_version_of_resp(make: Any) -> None:
    probe = make(SEED, 1000, 2)
    probe.run(op_encode(OP_SESSION_OPEN, 0, 0, []), T)
    incr = op_encode(OP_INCRBY, 0, 1, [(b"n", b"")])
    asked = [op_encode(OP_SESSION, flags, 1, [(FIRST.encode(), incr)]) for flags in (0, SESSION_RESP3, 0)]
    other = b"-ERR this was done, but its reply is in another version of RESP\r\n"
    assert [probe.run(one, T) for one in asked] == [b":1\r\n", other, b":1\r\n"]


@PROBES
@pytest.mark.parametrize("more", [0, 1])
def test_a_long_reply_is_repeated_only_for_a_while(make: Any, more: int) -> None:
    size = SESSION_REPLY_BYTES_MAX - len(b"$65536\r\n\r\n") + more
    probe = make(SEED, 1 << 20, 2)
    probe.set_level(LEVEL_SETTLING)
    probe.feed(request(b"FPL.SESSION", b"OPEN") + request(b"SET", b"k", b"v" * size), T)
    asked = request(b"FPL.SESSION", FIRST.encode(), b"1", b"GETDEL", b"k")
    first, again = probe.feed(asked, T), probe.feed(asked, T)
    assert first == b"$%d\r\n%b\r\n" % (size, b"v" * size)
    assert again == first
    later = T + LONG_REPLY_MS + 1
    other = probe.feed(request(b"FPL.SESSION", b"OPEN"), later).split()[1]
    probe.feed(request(b"FPL.SESSION", other, b"1", b"INCR", b"n"), later)
    again = probe.feed(asked, later)
    assert again == first if not more else again.startswith(b"-ERR this was done, but its reply is too long")
    assert probe.feed(request(b"EXISTS", b"k"), T) == b":0\r\n"


@PROBES
@pytest.mark.parametrize("level", [LEVEL_KEPT_REPLIES - 1, LEVEL_KEPT_REPLIES])
def test_all_sessions_together_keep_only_so_much(make: Any, level: int) -> None:
    def ask(id: bytes, key: bytes, time_ms: int = T) -> bytes:
        return probe.feed(request(b"FPL.SESSION", id, b"1", b"GETEX", key, b"PERSIST"), time_ms)

    probe, page = make(SEED, 1 << 20, 2), b"v" * 60_000
    probe.set_level(level)
    probe.feed(request(b"MSET", b"long", page, b"short", page[:2000]), T)
    *ids, short, other = probe.feed(request(b"FPL.SESSION", b"OPEN") * 400, T).split()[1::2]
    [whole], kept = {ask(id, b"long") for id in ids}, ask(short, b"short")
    assert {ask(id, b"none") for id in ids} == {whole}
    assert (probe.stored() < SESSIONS_BYTES_MAX + 200_000) == (level >= LEVEL_KEPT_REPLIES)
    ask(other, b"none", later := T + LONG_REPLY_MS + 1)
    assert (ask(ids[0], b"none", later), ask(short, b"none", later)) == (whole, kept)
    assert ask(ids[-1], b"none", later) == (ERR_NOT_SHORT if level >= LEVEL_KEPT_REPLIES else whole)
    assert probe.weighed()[0] == probe.weighed()[1]


LONG = ["GETDEL k", "SET k w GET", "FPL.MULTIOP THEN 2 INCR n THEN 2 GET k", f"BITFIELD k{' INCRBY u8 0 1' * 1000}"]


@PROBES
@pytest.mark.parametrize("command", LONG, ids=lambda command: command.split()[0])
def test_the_bound_of_a_repetition_has_a_reply_that_is_not_made_yet(make: Any, command: str) -> None:
    probe = make(SEED, 1 << 20, 2)
    probe.feed(request(b"FPL.SESSION", b"OPEN") + request(b"SET", b"k", b"v" * 60_000), T)
    once, again = (
        probe.encode(request(b"FPL.SESSION", FIRST.encode(), b"1", *words.encode().split()))[1]
        for words in (command, "DEL x")
    )
    bound = probe.bound(again, once)
    reply = probe.run(once, T)
    assert probe.run(again, T) == reply
    assert 2000 < len(reply) <= bound


@PROBES
def test_no_operation_has_a_longer_id_than_sessions_have(make: Any) -> None:
    """With a value that was packed it might exceed a frame."""
    probe = make(SEED, 1 << 20, 2)
    kinds, made = zip(*(
        probe.encode(request(b"FPL.SESSION", b"1" * size, b"1", b"INCR", b"n"))
        for size in (SESSION_ID_BYTES_MAX, SESSION_ID_BYTES_MAX + 1)
    ), strict=True)  # fmt: skip
    assert (kinds, made[1]) == ((WRITE, REPLY), ERR_NO_SESSION)


@PROBES
@pytest.mark.parametrize("hidden", [0, pytest.param(SESSIONS_MAX, marks=pytest.mark.long)])
def test_a_new_session_ends_the_idlest_one(make: Any, hidden: int) -> None:
    def count(id: bytes, time_ms: int) -> bytes:
        return probe.feed(request(b"FPL.SESSION", id, b"1", b"INCR", b"n"), time_ms)

    probe, opening = make(SEED, 1000, 2), request(b"FPL.SESSION", b"OPEN")
    probe.set_level(LEVEL_IDLE_SESSIONS)
    probe.feed(opening * hidden, T - SESSION_MS)
    busy, idle = probe.feed(opening * 2, T).split()[1::2]
    assert count(idle, T + 1) == b":1\r\n"
    leaked = probe.feed(opening * (SESSIONS_MAX - 2), T + 2).split()[1::2]
    assert count(busy, T + 3) == b":2\r\n"
    assert probe.feed(opening * 101, T + 4).count(b"$") == 101
    assert count(idle, T + 5).startswith(b"-NOSESSION ")
    assert count(busy, T + 5) == b":2\r\n"
    first = sorted(leaked, key=lambda id: xxh64_intdigest(id, SEED))[:101]  # the order that all replicas share
    closed = probe.feed(b"".join(request(b"FPL.SESSION", b"CLOSE", id) for id in first), T + 5)
    assert closed == b":0\r\n" * 100 + b":1\r\n"
    probe.check()


@PROBES
def test_sessions_expire_and_have_a_bound(make: Any) -> None:
    probe = make(SEED, 1000, 2)
    opening = request(b"FPL.SESSION", b"OPEN")
    assert probe.feed(opening * SESSIONS_MAX, T).count(b"$") == SESSIONS_MAX
    assert probe.feed(opening, T + 5) == b"-ERR too many sessions: at most 16384\r\n"
    asked = [request(b"FPL.SESSION", FIRST.encode(), b"%d" % number, b"INCR", b"n") for number in (1, 2)]
    assert probe.feed(asked[0], T + SESSION_MS - 1) == b":1\r\n"
    assert probe.feed(opening, T + SESSION_MS).startswith(b"$")
    assert probe.feed(asked[1], T + 2 * SESSION_MS - 2) == b":2\r\n"
    assert probe.feed(asked[1], T + 3 * SESSION_MS - 2).startswith(b"-NOSESSION ")
    assert probe.feed(request(b"GET", b"n"), T) == b"$1\r\n2\r\n"
    probe.check()


@PROBES
def test_a_snapshot_has_the_sessions(make: Any) -> None:
    probe, again = make(SEED, 1000, 2), make(SEED, 1000, 2)
    asked = [request(b"FPL.SESSION", b"%d-%d" % (T, number), b"1", b"INCR", b"n") for number in range(2, 102)]
    probe.feed(request(b"FPL.SESSION", b"OPEN") * 100 + b"".join(asked), T)
    chunks = snapshot(probe)
    assert [(database, count) for _, database, count, _ in chunks] == [(0, 0), (0, 1), (SESSIONS_AT, 100)]
    keys = living_in([(database, count, data, ENTRIES_VERSION) for _, database, count, data in chunks[1:]], T)
    assert [one.key for one in keys] == [b"n"]
    assert all(load(again, chunk) for chunk in chunks)
    again.check()
    assert again.state() == probe.state()
    assert snapshot(again) == chunks
    assert again.feed(b"".join(asked), T) == b"".join(b":%d\r\n" % number for number in range(1, 101))


# --- in a cell
def opened(cell: Cell, master: int) -> bytes:
    """Open a session, and return the beginning of its requests."""
    return b"FPL.SESSION %b " % told(cell.ask(master, b"FPL.SESSION OPEN").decode()).encode()


@pytest.mark.parametrize("arrives", [False, True])
def test_a_request_is_repeated_after_a_failover(core: str, arrives: bool) -> None:
    """The first master gets no acknowledgements; its log entry reaches the others, or not."""
    cell = Cell(core).start()
    first = cell.master()
    incr = opened(cell, first) + b"1 INCR n"
    cell.settle()
    cell.cut = {(other, first) for other in cell.others(first)}
    cell.replies[first] = b""
    cell.feed_client(first, incr)
    cell.run(5_000 if arrives else 0)
    cell.isolate(first)
    second = cell.master(*cell.others(first))
    assert cell.ask(second, incr) == b":1\r\n"
    cell.cut.clear()
    cell.until(lambda: cell.replies[first])
    assert cell.replies[first] == (b":1\r\n" if arrives else b"-TRYAGAIN the master changed, nothing was done\r\n")
    cell.settle()
    assert cell.ask_other(second, incr) == b":1\r\n"
    assert {cell.get(me, b"n") for me in cell.ids} == {b"1"}
    assert len({cell.replicas[me].status()["state_sum"] for me in cell.ids}) == 1


def test_an_idle_master_ends_sessions(core: str) -> None:
    solo = Solo(core)
    assert solo.ask("FPL.SESSION OPEN").startswith(b"$")
    assert solo.replica.status()["sessions"] == 1
    assert b"\r\nsessions:1\r\n" in solo.ask("INFO replica")
    assert solo.ask("INFO keyspace") == b"$12\r\n# Keyspace\r\n\r\n"
    solo.now += 1000 * SESSION_MS
    for _ in range(10):
        solo.turn()
    assert solo.replica.status()["sessions"] == 0
