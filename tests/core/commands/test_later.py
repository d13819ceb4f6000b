"""What Redis 8 and Valkey 9 have added, with their replies written down. types/later_*.py compares more with Redis."""

import pytest
from tests.access.guarded import Guarded
from tests.core.commands.test_streams import Both
from tests.core.store.probes import T
from tests.kit import CORES
from tests.kit.feed import Watched

from fastpaxos_live.spec import events
from fastpaxos_live.spec.operations import CHANGED_MAX
from fastpaxos_live.spec.types.streams import STREAM_CLAIMS_MAX, STREAM_IDLE_LOOKS

OF_V = "f7042be43fb80714"  # the digest of "v"
MAX = 2**63 - 1
# Entries 1 to 5. Both groups have delivered three; g has acknowledged the second, and h the second and the third.
GROUPS = (
    "XGROUP CREATE s g 0 MKSTREAM; XGROUP CREATE s h 0; " + "".join(f"XADD s {n} f v; " for n in range(1, 6))
    + "XREADGROUP GROUP g c COUNT 3 STREAMS s >; XREADGROUP GROUP h c COUNT 3 STREAMS s >; XACK s g 2; XACK s h 2 3"
)  # fmt: skip
CASES = [  # the requests before, those whose replies count, and these
    ("SET k v", "DIGEST k; DIGEST none", [OF_V, None]),
    ("SET k v", "SET k w IFEQ x; SET k w IFEQ v GET; SET k x IFNE w; GET k", [None, "v", None, "w"]),
    ("SET k v", f"SET k w IFDNE {OF_V}; SET k w IFDEQ {OF_V.upper()} PX 9; PTTL k", [None, "+OK", 9]),
    ("SET k v PX 9", "SET k w IFEQ v KEEPTTL; PTTL k; SET k x IFEQ w; PTTL k", ["+OK", 9, "+OK", -1]),
    ("DEL k", "SET k v IFEQ v; SET k v IFNE v XX; SET k v IFNE v", [None, None, "+OK"]),
    ("SET k v", "SET k w IFDEQ ab; SET k w NX IFEQ v", ["-ERR must be exactly 16", "-ERR syntax"]),
    ("SET k v", f"DELEX k IFEQ w; DELEX k IFDEQ {OF_V}; DELEX k IFNE v", [0, 1, 0]),
    ("RPUSH k v", "SET k v IFNE v; DELEX k IFNE v; DELEX k", ["-WRONGTYPE", "-ERR Key should be of string", 1]),
    ("SET a 0", "MSETEX 2 a 1 b 2 NX; MSETEX 2 a 1 b 2 XX; MSETEX 2 a 1 b 2 PX 9; PTTL b", [0, 0, 1, 9]),
    ("SET a 0 PX 9", "MSETEX 1 a 1 XX KEEPTTL; PTTL a; MSETEX 1 a 1 PXAT 1; EXISTS a", [1, 9, 1, 0]),
    ("DEL n", "INCREX n UBOUND 0; EXISTS n; INCREX n BYINT 9 UBOUND 5 SATURATE", [[0, 0], 0, [5, 5]]),
    ("INCREX n PX 9 ENX", "INCREX n PX 99 ENX; PTTL n; INCREX n PERSIST; PTTL n", [[2, 1], 9, [3, 1], -1]),
    (f"SET n {MAX}", f"INCREX n; INCREX n UBOUND -{MAX} SATURATE", [[MAX, 0], "-ERR applied increment"]),
    ("SET n 1.5", "INCREX n BYFLOAT -9 LBOUND 0.25 SATURATE; INCREX n", [["0.25", "-1.25"], "-ERR value is not"]),
    ("SET n 1", "INCREX n BYFLOAT 1 LBOUND inf UBOUND inf SATURATE", ["-ERR applied increment would be Inf"]),
    ("MSET x 7 y 1 z 3", "BITOP DIFF k x y z; BITCOUNT k; BITOP DIFF1 k y x; BITCOUNT k", [1, 1, 1, 2]),
    ("MSET x 7 y 1 z 3", "BITOP ANDOR k x y z; GET k; BITOP ONE k x y z; BITPOS k 1", [1, "3", 1, 5]),
    ("ZADD x 5 a 6 b; SADD y b", "ZUNION 2 x y WEIGHTS 1 3 AGGREGATE COUNT WITHSCORES", [["a", "1", "b", "4"]]),
    (GROUPS, "XDELEX s ACKED IDS 4 1 2 3 4; XDELEX s IDS 2 1 1; XACK s g 1", [[2, 1, 2, 2], [1, -1], 1]),
    (GROUPS, "XDELEX s DELREF IDS 1 1; XACK s g 1; XACK s h 1", [[1], 0, 0]),
    (GROUPS, "XACKDEL s g ACKED IDS 3 1 2 3; XLEN s; XACKDEL s h ACKED IDS 1 1; XLEN s", [[2, -1, 1], 4, [1], 3]),
    (GROUPS, "XTRIM s MAXLEN 0 ACKED; XTRIM s MINID 4 DELREF; XACK s g 1 3", [1, 2, 0]),
    (GROUPS, "XADD s ACKED MAXLEN 1 6 f v; XLEN s; XADD s KEEPREF MAXLEN 1 7 f v; XACK s g 1", ["6-0", 5, "7-0", 1]),
    (GROUPS, "XNACK s g SILENT IDS 2 1 2; XPENDING s g - 1 9", [1, [["1-0", b"", -1, 0]]]),
    (GROUPS, "XNACK s g FATAL IDS 2 5 6 FORCE; XAUTOCLAIM s g d 9999 0 JUSTID", [1, ["0-0", ["5-0"], []]]),
    (GROUPS + "; XNACK s g FAIL IDS 1 1", f"XAUTOCLAIM s g d {MAX} 0 JUSTID", [["0-0", ["1-0"], []]]),
    (GROUPS + "; XCLAIM s g c 0 3 IDLE 70 JUSTID; XCLAIM s g c 0 1 IDLE 60 JUSTID",
     "XREADGROUP GROUP g d CLAIM 65 COUNT 2 STREAMS s >; XREADGROUP GROUP g d CLAIM 9 COUNT 1 NOACK STREAMS s >; "
     "XREADGROUP GROUP g d CLAIM 0 COUNT 1 STREAMS s 0; XPENDING s g 1 1 1", [
        [["s", [["3-0", ["f", "v"], 70, 1], ["4-0", ["f", "v"], 0, 0]]]], [["s", [["1-0", ["f", "v"], 60, 1]]]],
        [["s", [["1-0", ["f", "v"]]]]], [["1-0", "d", 0, 3]]]),
    (GROUPS + "; XGROUP SETID s g $; XDEL s 3; XTRIM s MINID 2", "XREADGROUP GROUP g d CLAIM 0 STREAMS s >", [None]),
    ("ZADD z 1 a 2 b; SADD s a", "ZSCAN z 0 NOSCORES; SSCAN s 0 NOSCORES", [["0", ["a", "b"]], "-ERR syntax"]),
    ("DEL s", "XADD s IDMP producer 1 * f v", ["-ERR a cell has no idempotent producers"]),
    ("GEOADD g 1 1 a 2 2 b 9 9 c 1 3 d", "GEOSEARCH g BYPOLYGON 3 0 0 4.5 0 4 5 WITHDIST DESC", [
        [["a", "216821.0985"], ["b", "99636.9962"]]]),
]  # fmt: skip


@pytest.mark.parametrize(("before", "lines", "expected"), CASES, ids=[lines for _, lines, _ in CASES])
def test_replies(before: str, lines: str, expected: list) -> None:
    ask = Both(*before.split("; "))
    for line, reply in zip(lines.split("; "), expected, strict=True):
        found = ask(line)
        assert found == reply or str(reply).startswith("-") and found.startswith(reply), line


def test_a_backlog_is_trimmed_in_several_requests() -> None:
    groups = 999
    ask = Both(*(f"XGROUP CREATE s {n} 9999 MKSTREAM" for n in range(groups)))
    probe = ask.probes[-1]  # the reference core would take seconds
    probe.feed(b"".join(b"XADD s %d f v\r\n" % n for n in range(1, 401)), T)
    each = CHANGED_MAX // (1 + groups)
    assert probe.feed(b"XTRIM s MAXLEN 0 ACKED\r\n" * 2, T) == b":%d\r\n:%d\r\n" % (each, 400 - each)


def test_idle_entries_of_a_backlog_are_claimed_in_several_requests() -> None:
    probe, count = Both("XGROUP CREATE s g 0 MKSTREAM").probes[-1], STREAM_IDLE_LOOKS + STREAM_CLAIMS_MAX
    probe.feed(b"XADD s * f v\r\n" * count + b"XREADGROUP GROUP g c STREAMS s >\r\n", T)
    claim = b"XREADGROUP GROUP g d CLAIM 9 STREAMS s >\r\n"
    assert probe.feed(claim, T + 8) == b"*-1\r\n"
    assert probe.feed(claim, T + 9).count(b":9\r\n:1\r\n") == STREAM_CLAIMS_MAX
    probe.feed(b"XTRIM s MAXLEN 2\r\n", T + 9)  # the pending entries stay, and hide no others
    assert probe.feed(claim, T + 9).count(b":9\r\n:1\r\n") == 2


@pytest.mark.parametrize("core", CORES)
def test_a_condition_needs_the_right_to_read(core: str) -> None:
    cell = Guarded(core)
    admin = cell.connect(cell.serving, "ACL SETUSER u on nopass +@all ~*")
    cell.settle()
    guesses = ["SET k v IFEQ v", f"SET k v IFDNE {OF_V}", "DELEX k IFNE v"]
    queued = [cell.connect(cell.place("follower"), "AUTH u x", "MULTI") for _ in range(4)]
    assert {client.ask(line) for client, line in zip(queued, [*guesses, "DELEX k"], strict=True)} == {b"+QUEUED\r\n"}
    admin.ask("ACL SETUSER u resetkeys %W~*")
    assert [client.ask("EXEC")[:4] for client in queued] == [b"-EXE"] * 3 + [b"*1\r\n"]
    assert [queued[0].ask(line)[:7] for line in (*guesses, "MSETEX 1 k v")] == [b"-NOPERM"] * 3 + [b":1\r\n"]


@pytest.mark.parametrize("core", CORES)
def test_their_events(core: str) -> None:
    cell = Watched(core, 1)
    cell.ready().replicas[1].listen_to_changes(True)
    for line, names in [
        ("MSETEX 2 a 1 b 2 EX 9", "new set expire new set expire"), ("SET a 3 IFEQ 1 EX 9", "set expire"),
        ("SET a 3 IFEQ 1", ""), ("INCREX a PERSIST", "incrby persist"), ("INCREX a UBOUND 0", ""),
        ("INCREX a BYFLOAT 1 EX 9", "incrbyfloat expire"), ("DELEX b IFNE 1", "del"), ("XADD s 1 f v", "new xadd"),
        ("XADD s MAXLEN 1 ACKED 2 f v", "xadd xtrim"), ("XDELEX s IDS 1 2", "xdel"),
    ]:  # fmt: skip
        cell.do(1, *line.encode().split())
        assert " ".join(events.NAMES[change.event] for change in cell.changes(1)) == names, line
