"""FPL.MULTIOP, epochs and versions (PML 5.3, 5.6), on both cores."""

from random import Random
from struct import pack
from typing import Any

import pytest
from tests.core.commands.test_databases import talk
from tests.core.store.probes import MIB, PROBES, SEED, T, apply
from tests.kit.hand import Cell

from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.codec.rdb import seal
from fastpaxos_live.reference.commands.dispatch import encode
from fastpaxos_live.spec.errors import ERR_HANDLED
from fastpaxos_live.spec.operations import HANDLED_BYTES_MAX, OP_RANDOMKEY, OP_SET, OP_TEST, PARTS_MAX, TEST_EQUAL
from fastpaxos_live.testing import request

TALKS = {  # the replies to the last request
    "FPL.MULTIOP": "[[] []]",
    "FPL.MULTIOP IF ABSENT k THEN 3 SET k v ELSE 2 GET k": "[[1] [OK]]",
    "SET k old; FPL.MULTIOP IF ABSENT k THEN 3 SET k v ELSE 2 GET k": "[[0] [old]]",
    "SET k a; FPL.MULTIOP if present k if value k = a if value k != b then 2 get k": "[[1 1 1] [a]]",
    "SET k b; FPL.MULTIOP IF VALUE k < b IF VALUE k <= b IF VALUE k > ab IF VALUE k >= bb": "[[0 1 1 0] []]",
    "FPL.MULTIOP IF VALUE k != a IF VERSION k = 0 IF VERSION k < 1": "[[0 1 1] []]",
    "SET k a; SET k b; FPL.MULTIOP IF VERSION k = 3 IF VERSION k > 3 IF EPOCH = 0 IF EPOCH > 0": "[[1 0 1 0] []]",
    "FPL.MULTIOP THEN 3 SET k v THEN 2 GET k THEN 2 DEL k THEN 2 GET k": "[[] [OK v 1 -]]",
    "SET k v; FPL.MULTIOP THEN 2 INCR k THEN 2 INCR n THEN 1 PING": "[[] [-ERR 1 PONG]]",
    "SELECT 3; SET k v; FPL.MULTIOP IF PRESENT k THEN 3 MOVE k 0 THEN 2 GET k": "[[1] [1 -]]",
    "SET a 1; SET b 2; FPL.MULTIOP THEN 3 SWAPDB 0 1 THEN 1 DBSIZE THEN 1 FLUSHALL": "[[] [OK 0 OK]]",
    "SET k v; FPL.MULTIOP THEN 3 APPEND k w; FPL.VERSION k": "4",
    "FPL.VERSION k": "0",
    "FPL.EPOCH": "0",
}  # fmt: skip
INSIDE = "this command is not allowed in FPL.MULTIOP"
REFUSED = {
    "FPL.MULTIOP THEN": "syntax error",
    "FPL.MULTIOP THEN 0": "syntax error",
    "FPL.MULTIOP THEN x GET k": "syntax error",
    "FPL.MULTIOP THEN 3 GET k": "syntax error",
    "FPL.MULTIOP THEN 1 GET k": "wrong number of arguments for 'get' command",
    "FPL.MULTIOP ELSE 2 GET k THEN 2 GET k": "syntax error",
    "FPL.MULTIOP IF ABSENT": "syntax error",
    "FPL.MULTIOP IF VALUE k v": "syntax error",
    "FPL.MULTIOP IF VALUE k == v": "syntax error",
    "FPL.MULTIOP IF VERSION k = x": "value is not an integer or out of range",
    "FPL.MULTIOP IF EPOCH = 1 GET k": "syntax error",
    "FPL.MULTIOP THEN 3 SET k v THEN 4 SET k v x": "syntax error",
    "FPL.MULTIOP THEN 3 SET k v THEN 2 SELECT 1": INSIDE,
    "FPL.MULTIOP THEN 3 SET k v THEN 1 INFO": INSIDE,
    "FPL.MULTIOP THEN 3 SET k v THEN 1 MULTI": INSIDE,
    "FPL.MULTIOP THEN 3 fpl.multiop THEN 1 PING": INSIDE,
    "FPL.MULTIOP THEN 3 SET k v THEN 4 RESTORE new 0 garbage": "DUMP payload version or checksum are wrong",
    "FPL.MULTIOP THEN 3 SET k v THEN 5 RESTORE k -1 garbage REPLACE": "Invalid TTL value, must be >= 0",
    "FPL.MULTIOP THEN 1 dance": "unknown command 'dance', with args beginning with: ",
}


def told(reply: str) -> str:
    """Return a reply in short: arrays in brackets, a null as a dash, and errors by their code."""
    lines = iter(reply.split("\r\n"))

    def next_one() -> str:
        kind, text = (line := next(lines))[0], line[1:]
        if line in ("$-1", "*-1"):
            return "-"
        if kind == "*":
            return f"[{' '.join(next_one() for _ in range(int(text)))}]"
        if kind == "$":
            return next(lines)
        return f"-{text.split()[0]}" if kind == "-" else text

    return next_one()


@PROBES
@pytest.mark.parametrize("talked", TALKS)
def test_what_a_multiop_does(make: Any, talked: str) -> None:
    probe = make(SEED, 1000, 2)
    assert told(talk(probe, talked)[-1]) == TALKS[talked]
    probe.check()


@PROBES
@pytest.mark.parametrize("refused", REFUSED)
def test_a_multiop_that_is_invalid_does_nothing(make: Any, refused: str) -> None:
    probe = make(SEED, 1000, 2)
    assert talk(probe, f"{refused}; DBSIZE") == [f"-ERR {REFUSED[refused]}", ":0"]


# --- bounds
LONG = "1 SETRANGE k 8388606 x"
ORDINARY = [  # the requests before it, and its parts
    "| 9000 SET {n} {n}; 9000 GET {n}; 9000 INCR n",
    "| 5000 INCRBYFLOAT k 1.5; 5000 GET k",
    "| 9000 APPEND k x",
    "| 1 DEL day; 2000 SETBIT day 1{n}00 1",
    f"{LONG} | 1 DEL k; 30 SETBIT k 5 1",
    f"{LONG} | 30 SETBIT k 5 1; 10 BITCOUNT k; 1000 GETRANGE k 0 99; 1000 GETRANGE k -9 -1; 1 GET k; 1 COPY k l",
    f"| {LONG}; 5000 GET {{n}}; 5000 APPEND {{n}} x; 5000 SET {{n}} GET",
]  # fmt: skip
TOO_MUCH = [
    f"{LONG} | 9 GET k",
    f"{LONG} | 9 COPY k {{n}}",
    f"{LONG} | 9 BITOP NOT {{n}} k",
    f"{LONG} | 200 APPEND k x",
    f"{LONG} | 200 SETBIT k 5 1",
    f"{LONG} | 200 BITCOUNT k",
    "| 9 SETRANGE {n} 8388606 x",
    f"| {LONG}; 9 GET k",
    f"| {LONG}; 1 COPY k l; 1 RENAME l m; 8 GET m",
    f"| 1 SET k {'x' * 4000}; 3000 APPEND k {'x' * 1000}; 30 GET k",
    f"@1 {LONG} | 1 SWAPDB 0 1; 9 GET k",
    "1 SETRANGE a 3000 x; 1 SETRANGE b 3000 x | 20 LCS a b LEN",
    "| 5 KEYS *", "| 65 SCAN 0", "| 1025 RANDOMKEY",
]  # fmt: skip


def operations(text: str) -> list[bytes]:
    """Return an operation for each request: `@database count request; ...`, where {n} is its number."""
    found = []
    for line in filter(None, map(str.strip, text.split(";"))):
        place, _, line = line.rpartition("@")[2].partition(" ") if line.startswith("@") else ("0", "", line)
        count, _, words = line.partition(" ")
        for number in range(int(count)):
            args = words.replace("{n}", str(number)).encode().split()
            found.append(encode(args, 2, 8 * MIB, int(place))[1])
    return found


def at_once(make: Any, text: str) -> tuple[bytes, bool]:
    """Return the reply to a MultiOp, and whether it has changed anything. All replicas agree on that."""
    before, _, parts = text.partition("|")
    multiop = op_multiop([], [*operations("1 SET new 1"), *operations(parts)], [])
    leader, follower = make(SEED, 8 * MIB, 2), make(SEED, 8 * MIB, 2)
    for probe in (leader, follower):
        apply(probe, T, operations(before))
    state = leader.state()
    reply = leader.run(multiop, T)
    apply(follower, T, [multiop])
    assert leader.state() == follower.state()
    return reply, leader.state() != state


@pytest.mark.long(but=2)
@PROBES
@pytest.mark.parametrize("text", ORDINARY, ids=lambda text: text[:60])
def test_ordinary_commands_are_all_done(make: Any, text: str) -> None:
    reply, changed = at_once(make, text)
    assert changed and reply.startswith(b"*2\r\n*0\r\n*") and b"-ERR" not in reply


@PROBES
@pytest.mark.parametrize("text", TOO_MUCH, ids=lambda text: text[:60])
def test_nothing_is_done_of_what_would_take_too_long(make: Any, text: str) -> None:
    """An apply can't be stopped half-way, and no part of a MultiOp may be done alone."""
    assert at_once(make, text) == (ERR_HANDLED, False)


@PROBES
def test_tests_of_long_values_have_a_bound_together(make: Any) -> None:
    probe = make(SEED, 8 * MIB, 2)
    apply(probe, T, operations(LONG))
    test = op_encode(OP_TEST, TEST_EQUAL, 0, [(b"k", b"x")])
    assert told(probe.run(op_multiop([test] * 100, [], []), T).decode()) == f"[[{' '.join('0' * 100)}] []]"
    assert probe.run(op_multiop([test] * 200, [], []), T) == ERR_HANDLED


@PROBES
def test_replies_with_long_keys_have_a_bound_together(make: Any) -> None:
    """How long the keys are is not known before."""
    probe = make(SEED, 8 * MIB, 2)
    apply(probe, T, [op_encode(OP_SET, 0, 0, [(b"k" * 8 * MIB, b"")])])
    reply = probe.run(op_multiop([], [op_encode(OP_RANDOMKEY, 0, 0, [])] * 20, []), T)
    assert HANDLED_BYTES_MAX < len(reply) < HANDLED_BYTES_MAX + 9 * MIB
    assert reply.endswith(b"-ERR reply too large: at most 67108864 bytes of values\r\n")


@PROBES
def test_whether_many_scans_find_a_key_that_has_expired_is_not_looked_up(make: Any) -> None:
    """It would take a minute, before anything is counted. So each such key of the database counts."""
    probe = make(SEED, MIB, 2)
    apply(probe, T, operations("100 SET {n} 1; 1 SET due 1 PXAT 2000000"))
    scans = [encode([b"SCAN", b"%d" % cursor, b"COUNT", b"1"], 2, MIB)[1] for cursor in range(3)]
    assert not any(probe.reads_expired(scan, 2 * T) for scan in scans)
    assert probe.reads_expired(op_multiop([], scans, []), 2 * T)
    assert not probe.reads_expired(op_multiop([], scans, []), 2 * T - 1)


@pytest.mark.long(but=1)
@PROBES
def test_the_number_of_parts_has_a_bound(make: Any) -> None:
    probe = make(SEED, MIB, 2)
    assert probe.feed(request(b"FPL.MULTIOP", *[b"THEN", b"1", b"PING"] * PARTS_MAX), T).count(b"PONG") == PARTS_MAX
    reply = probe.feed(request(b"FPL.MULTIOP", *[b"THEN", b"1", b"PING"] * (PARTS_MAX + 1)), T)
    assert reply.startswith(b"-ERR FPL.MULTIOP takes at most 65536 tests and commands of 33554432 bytes in all, or ")


@pytest.mark.long(but=1)
@PROBES
@pytest.mark.long
def test_values_that_come_packed_have_a_bound_together(make: Any) -> None:
    """Otherwise a small request would make an operation that is longer than any frame."""
    probe = make(SEED, 8 * MIB, 2)
    repeats = 8 * MIB // 264 - 1
    zeros = b"\0\0" + b"\xe0\xff\0" * repeats  # a zero, and then 264 more each time
    sizes = pack(">BIBI", 0x80, len(zeros), 0x80, 1 + 264 * repeats)
    restore = [b"THEN", b"4", b"RESTORE", b"new", b"0", seal(b"\0\xc3" + sizes + zeros)]
    assert told(probe.feed(request(b"FPL.MULTIOP", *restore * 3), T).decode()) == "[[] [OK -BUSYKEY -BUSYKEY]]"
    assert probe.feed(request(b"FPL.MULTIOP", *restore * 5), T).startswith(b"-ERR FPL.MULTIOP takes at most ")


# --- in a cell
def test_a_multiop_is_one_operation_at_each_replica(core: str) -> None:
    cell = Cell(core, redirect=2).start()
    master = cell.master()
    for number, me in enumerate((master, *cell.others(master))):
        before = cell.replicas[master].status()["operations"]
        reply = cell.ask(me, b"FPL.MULTIOP IF ABSENT k%d THEN 5 MSET k%d 1 n 2 THEN 2 INCR n" % (number, number))
        assert told(reply.decode()) == "[[1] [OK 3]]"
        cell.settle()
        assert cell.replicas[master].status()["operations"] == before + 1
    assert {cell.get(me, b"n") for me in cell.ids} == {b"3"}
    assert len({cell.replicas[me].status()["state_sum"] for me in cell.ids}) == 1


def test_reads_together_need_no_disk(core: str) -> None:
    cell = Cell(core).start()
    master = cell.master()
    cell.ask(master, b"SET k v")
    cell.settle()
    cell.held |= set(cell.ids)
    asked = b"FPL.MULTIOP IF PRESENT k IF EPOCH = 1 THEN 2 GET k THEN 2 TTL k ELSE 1 DBSIZE"
    assert told(cell.ask(master, asked).decode()) == "[[1 1] [v -1]]"


def test_reads_together_find_no_key_that_has_expired(core: str) -> None:
    cell = Cell(core).start()
    master = cell.master()
    assert cell.ask(master, b"SET k v PX 300") == b"+OK\r\n"
    found = []
    while not found or found[-1] != "[[0] [0]]":
        left = told(cell.ask(master, b"PTTL k").decode())
        found.append(told(cell.ask(master, b"FPL.MULTIOP IF PRESENT k THEN 2 GET k ELSE 1 DBSIZE").decode()))
        assert left != "-2" or found[-1] == "[[0] [0]]"
    assert set(found) == {"[[1] [v]]", "[[0] [0]]"}


# --- epochs
def disturb(cell: Cell, master: int, random: Random) -> None:
    """Do something that may end the mastership, or not."""
    what = random.choice(["nothing", "pause", "cut", "stop", "disk", "pretend"])
    if what == "cut":
        cell.isolate(master)
    elif what == "stop":
        cell.stop(master)
    elif what == "disk":
        cell.held = {master}
    elif what == "pretend":
        cell.replicas[master].pretend_deposed()
    cell.run(random.choice([1_000, 100_000, 400_000, 3_000_000]))
    cell.cut.clear()
    cell.held.clear()
    if what == "stop":
        cell.boot(master)


@pytest.mark.long(but=2)
@pytest.mark.parametrize("seed", range(4))
def test_two_reads_of_the_epoch_agree_if_and_only_if_no_other_master_was_between(core: str, seed: int) -> None:
    """PML 5.3; here the epochs of different replicas differ as well."""
    random = Random(seed)
    cell = Cell(core).start()
    starts = dict.fromkeys(cell.ids, 0)
    found: dict[tuple[int, int, int], bytes] = {}
    for _ in range(15):
        master = cell.master()
        number = cell.replicas[master].status()["elections"]
        epoch = cell.ask(master, b"FPL.EPOCH")
        assert found.setdefault((master, starts[master], number), epoch) == epoch
        assert cell.ask_other(master, b"FPL.EPOCH") == epoch or cell.master() != master
        replica = cell.replicas[master]
        disturb(cell, master, random)
        starts[master] += cell.replicas[master] is not replica
    assert len(set(found.values())) == len(found) > 2


@pytest.mark.parametrize("replicas", [1, 3])
def test_the_epoch_changes_also_if_the_same_replica_is_master_again(core: str, replicas: int) -> None:
    """The hook of PML 6.3: the master pretends that it is not, and is elected again without a restart."""
    cell = Cell(core, replicas).start()
    masters, epochs = [], []
    for _ in range(replicas + 1):
        masters.append(cell.master())
        epochs.append(cell.ask(masters[-1], b"FPL.EPOCH"))
        cell.run(1_000_000)
        assert cell.ask(masters[-1], b"FPL.EPOCH") == epochs[-1]
        cell.replicas[masters[-1]].pretend_deposed()
    assert len(set(epochs)) == len(epochs) > len(set(masters))


def test_an_operation_of_an_epoch_is_not_done_in_another(core: str) -> None:
    cell = Cell(core).start()
    first = cell.master()
    epoch = cell.ask(first, b"FPL.EPOCH")[1:-2]
    write = b"FPL.MULTIOP IF EPOCH = %b THEN 3 SET k v" % epoch
    cell.isolate(first)
    cell.replies[first] = b""
    cell.feed_client(first, write)
    second = cell.master(*cell.others(first))
    assert told(cell.ask(second, write).decode()) == "[[0] []]"
    cell.cut.clear()
    cell.until(lambda: cell.replies[first])
    assert cell.replies[first] == b"-TRYAGAIN the master changed, nothing was done\r\n"
    cell.settle()
    assert {cell.get(me, b"k") for me in cell.ids} == {None}
