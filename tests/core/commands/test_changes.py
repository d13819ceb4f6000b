"""Many small changes of a long value: they count as little as they cost."""

from random import Random

import pytest
from tests.core.commands.test_costs import FAR, LONG, lines
from tests.core.replica.test_transactions import pipeline
from tests.core.store.probes import T, pair
from tests.kit.hand import Cell
from tests.kit.solo import Solo

from fastpaxos_live.spec.levels import LEVEL_AGGREGATE_COUNT, LEVEL_MAX, LEVEL_PIECES
from fastpaxos_live.testing import request


def single(core: str, level: int = LEVEL_MAX, **more: int) -> Cell:
    cell = Cell(core, 1, level_stored=level, level_max=level, **more).start()
    cell.until(lambda: cell.serving() and cell.replicas[1].levels().current == level)
    return cell


def executed(cell: Cell, text: str) -> bytes:
    """Return the reply to EXEC; the text is as in test_costs."""
    before, queued = map(lines, text.split("|"))
    sent = [*before, request(b"MULTI"), *queued, request(b"EXEC")]
    return pipeline(cell, 1, *sent, replies=len(sent)).split(b"\r\n", len(sent) - 1)[-1][:200]


@pytest.mark.parametrize("text", [
    f"{LONG} | 30000 SETBIT k {{n}} 1", "1 SETRANGE k 8000000 x | 2000 APPEND k x, SETRANGE k {n} x, EXPIRE k 100",
    f"| 2000 BITFIELD k SET u1 {FAR} 1 INCRBY u8 0 1, SET other {{n}}",
])  # fmt: skip
def test_they_fit_into_one_transaction(text: str) -> None:
    assert executed(single("cython"), text).startswith(b"*")


@pytest.mark.parametrize("text", [
    f"| 100 DEL k, SETBIT k {FAR} 1",
    f"| 100 SET k v, SETBIT k {FAR} 1",
    f"| 100 FLUSHALL, SETBIT k {FAR} 1",
    f"{LONG} | 100 SWAPDB 0 1, SETBIT k {FAR} 1",
], ids=lambda text: text[:50])  # fmt: skip
def test_changes_that_do_take_long_are_refused(text: str) -> None:
    assert executed(single("cython"), text).startswith(b"-ERR nothing was done: the request exceeded its budget")


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_replay_uses_the_rules_of_each_instance(core: str) -> None:
    """Below LEVEL_AGGREGATE_COUNT this write is logged, and its effect is an error."""
    cell, write = single(core, LEVEL_AGGREGATE_COUNT - 1), b"ZUNIONSTORE %b 1 z AGGREGATE COUNT"
    cell.ask(1, b"ZADD z 5 a")
    assert cell.ask(1, write % b"early") == b"-ERR syntax error\r\n" and b"early" in cell.log(1)
    cell.more["level_max"] = cell.more["level_stored"] = LEVEL_MAX
    for count, key in enumerate((b"first", b"second"), 1):
        cell.stop(1)
        cell.boot(1)
        assert cell.ask(1, write % key) == b":1\r\n"
        assert cell.ask(1, b"EXISTS early first second") == b":%d\r\n" % count


def entries(core: str, before: str, text: str) -> int:
    """Return how many log entries these pipelined writes take."""
    cell, sent = single(core), lines(text)
    pipeline(cell, 1, *lines(before), replies=len(lines(before)))
    first = cell.replicas[1].status()["instance_applied"]
    pipeline(cell, 1, *sent, replies=len(sent))
    return cell.replicas[1].status()["instance_applied"] - first


def test_they_share_log_entries() -> None:
    assert entries("cython", LONG, "200 SETBIT k {n} 1, SET other v") == 1
    assert entries("cython", LONG, f"20 DEL k, SETBIT k {FAR} 1") > 1


def test_several_long_values_share_log_entries() -> None:
    before, text = f"3 SETBIT {{n}} {FAR} 1", "50 " + ", ".join(f"SETBIT {key} {FAR} 0" for key in range(3))
    assert entries("cython", before, text) == 1


@pytest.mark.parametrize("core", ["cython", "python"])
def test_transactions_that_change_a_long_value_share_log_entries(core: str) -> None:
    before = "1 SETRANGE k 8388607 x"
    assert entries(core, before, "6 MULTI, SETBIT k {n} 1, EXPIRE k 100, EXEC") == 1
    assert entries(core, before, "3 MULTI, SETBIT k {n} 1, GETRANGE k 0 999999, EXEC") == 3


@pytest.mark.parametrize("core", ["cython", "python"])
def test_results_for_the_same_key_share_log_entries(core: str) -> None:
    before = "1 SADD few 1; 40 SADD large " + " ".join(f"{{n}}.{n}" for n in range(200))
    assert entries(core, before, "20 SINTERSTORE into few large") == 1
    assert entries(core, before, "6 SUNIONSTORE other large, SINTERSTORE into few large") == 1
    assert entries(core, before, "6 SUNIONSTORE few large, SINTERSTORE into few large") > 1


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_long_value_that_stays_in_its_place_is_little_work(core: str) -> None:
    cell = single(core)
    cell.ask(1, b"SETRANGE a 999999 x")
    for text, is_moved in (b"RENAME a b", False), (b"RENAME b cc", True), (b"MOVE cc 1", False):
        before = cell.replicas[1].status()["apply_work"]
        assert cell.ask(1, text) in (b"+OK\r\n", b":1\r\n")
        assert (cell.replicas[1].status()["apply_work"] - before > 100_000) == is_moved


def test_a_value_that_stays_does_not_count_as_new_memory() -> None:
    cell, sent = single("cython", memory_bytes_max=200 << 20), lines(f"200 SETBIT k {FAR} 0")
    pipeline(cell, 1, *lines(LONG), replies=1)
    first = cell.replicas[1].status()["instance_applied"]
    pipeline(cell, 1, *sent, replies=len(sent))
    assert cell.replicas[1].status()["instance_applied"] == first + 1


@pytest.mark.parametrize(
    "text", ["BITCOUNT k 9 99", "BITPOS k 1 -99 -1 BIT", "FPL.VERSION k", "DELEX k IFEQ v", "SET k v IFEQ w"])
def test_a_read_counts_by_its_part(text: str) -> None:
    for probe in pair(1, 8 << 20):
        probe.feed(b"SETRANGE k 999999 x\r\n", T)
        operation = probe.encode(request(*text.encode().split()))[1]
        assert probe.bound(operation) > 1_000_000
        probe.set_level(LEVEL_PIECES)
        assert probe.bound(operation) < 13_000


@pytest.mark.parametrize("core", ["cython", "python"])
@pytest.mark.parametrize("fill, early, late", [
    ("SETRANGE k 3999999 x", "BITPOS k 0", "BITPOS k 1"),
    ("RPUSH k {members}", "LPOS k 0", "LPOS k 4999"),
    ("SADD k {members}", "SINTERCARD 1 k LIMIT 1", "SINTERCARD 2 k k"),
])  # fmt: skip
def test_a_search_ends_the_turn_only_if_it_goes_far(core: str, fill: str, early: str, late: str) -> None:
    solo, answered = Solo(core), []
    assert solo.ask(fill.format(members=" ".join(map(str, range(5000))))).startswith(b":")
    for text in early, late:
        solo.replica.feed_client(1, request(*text.encode().split()) * 20)
        solo.turn()
        answered.append(solo.replica.drain_client(1).count(b":"))
    assert answered[0] == 20 > answered[1]


@pytest.mark.parametrize("core", ["cython", "python"])
def test_a_long_value_that_has_gone_leaves_nothing_in_the_sum(core: str) -> None:
    sums = set()
    for size in 5, 99999:
        cell = single(core, LEVEL_PIECES - 1)
        for text in b"SET other v", b"SETRANGE k %d x" % size, b"DEL k":
            cell.ask(1, text)
        sums.add(cell.replicas[1].status()["state_sum"])
    assert len(sums) == 1


def test_both_cores_make_the_same_entries() -> None:
    text = "12 SETBIT k 1 1, APPEND k x, BITFIELD k INCRBY u8 0 1, SETRANGE j 999999 x, DEL j"
    assert entries("cython", "1 SETRANGE k 1048575 x", text) == entries("python", "1 SETRANGE k 1048575 x", text)


@pytest.mark.parametrize("level", [2, LEVEL_PIECES])
def test_both_cores_count_the_same(level: int) -> None:
    random, probes = Random(1), pair(1, 1 << 20)
    forms = [
        "SETBIT {k} {n} 1", "SETRANGE {k} {n} xy", "APPEND {k} x", "BITFIELD {k} SET u8 {n} 1 GET u8 0", "DEL {k}",
        "EXPIRE {k} 9", "PERSIST {k}", "COPY {k} a DB 1", "MOVE {k} 1", "SWAPDB 0 1", "STRLEN {k}", "FLUSHDB",
        "BITCOUNT {k} 5 {n} BIT", "BITPOS {k} 1 {n}", "FPL.VERSION {k}",
    ]  # fmt: skip
    for _ in range(60):
        parts = [
            form.format(k=random.choice("abc"), n=random.choice([1, 17_000, 200_000])).encode().split()
            for form in random.choices(forms, [9, 5, 5, 5, *[1] * 11], k=12)
        ]
        parts.append([b"ECHO", bytes(200_002)])  # `encode` allows no value that is longer than the request
        sent = request(b"FPL.MULTIOP", *(word for part in parts for word in (b"THEN", b"%d" % len(part), *part)))
        seen = []
        for probe in probes:
            probe.set_level(level)
            seen.append((probe.bound(probe.encode(sent)[1]), probe.feed(sent, T)))
        assert seen[0] == seen[1], parts
