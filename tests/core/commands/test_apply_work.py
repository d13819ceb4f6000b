"""Short operations on long values count by their work, in both cores alike, and a turn ends by it."""

from itertools import islice, pairwise
from random import Random

import pytest
from tests.kit.hand import CELL_ID, Cell, config
from tests.redis_server.types.beside import NAMES, generator

from fastpaxos_live.disk.recovery import replay
from fastpaxos_live.reference.commands.dispatch import operation_of
from fastpaxos_live.spec.formats import FETCH, NACK
from fastpaxos_live.spec.levels import LEVEL_PIECES
from fastpaxos_live.testing import request as encoded

LONG = 100_000
WRITES = 150  # more than a master keeps in memory
TURN = 4 * LONG


def works(core: str, *requests: bytes, **settings: int) -> list[int]:
    """Return by how much the requests raise the count at the master, and at a follower."""
    cell = Cell(core, **settings).start()
    master = cell.master()
    both = master, cell.others(master)[0]
    assert cell.ask(master, b"SETRANGE long %d x" % (LONG - 1)) == b":%d\r\n" % LONG
    cell.settle()
    before = [cell.replicas[me].status()["apply_work"] for me in both]
    for request in requests:
        assert not cell.ask(master, request).startswith(b"-")
    cell.settle()
    return [cell.replicas[me].status()["apply_work"] - was for me, was in zip(both, before, strict=True)]


@pytest.mark.long(but=3)
@pytest.mark.parametrize("requests", [
    [b"COPY long other"], [b"BITOP NOT other long"], [b"GETEX long EX 100"], [b"SET long short GET"],
    [b"SETRANGE other %d x" % LONG], [b"MULTI", b"RENAME long other", b"BITCOUNT other", b"EXEC"],
])  # fmt: skip
def test_work_on_a_long_value_counts(requests: list[bytes]) -> None:
    compiled = works("cython", *requests)
    assert compiled == works("python", *requests)
    assert min(compiled) >= LONG


def test_a_series_of_small_changes_counts_a_long_value_once_in_an_old_log_and_else_not() -> None:
    """Below LEVEL_PIECES, the state checksum has a hash over all of the value."""
    requests = b"SETBIT long 7 1", b"APPEND long x", b"SETRANGE long 5 x", b"BITFIELD long INCRBY u8 0 1"
    compiled = works("cython", *requests, level_max=LEVEL_PIECES - 1)
    assert compiled == works("python", *requests, level_max=LEVEL_PIECES - 1)
    assert all(2 * LONG < work < 3 * LONG for work in compiled)
    assert works("cython", *requests) == works("python", *requests) < [2 * LONG] * 2


@pytest.mark.parametrize("name", NAMES)
@pytest.mark.parametrize("is_large", [False, pytest.param(True, marks=pytest.mark.long)])
def test_any_command_counts_the_same_in_both_cores(name: str, is_large: bool) -> None:
    """The count ends turns and asks for snapshots, so a shortcut of one core must count, too."""
    cells = [Cell(core, 1).start() for core in ("cython", "python")]
    for args in islice(generator(name).requests(Random(300), is_large), 1000 if is_large else 300):
        if operation_of(args):
            for cell in cells:  # in a transaction, no command blocks
                assert cell.ask(cell.master(), b"MULTI") == b"+OK\r\n"
                cell.ask(1, encoded(*args).removesuffix(b"\r\n"))
                cell.ask(1, b"EXEC")
            compiled, reference = (cell.replicas[1].status()["apply_work"] for cell in cells)
            assert compiled == reference, args


def test_reads_and_plain_writes_do_not_count() -> None:
    requests = b"GET long", b"BITCOUNT long", b"SET a b", b"INCR n", b"MULTI", b"GET long", b"EXEC", b"DEL long"
    assert works("cython", *requests) == works("python", *requests) == [0, 0]


def costly_writes(cell: Cell, master: int) -> None:
    assert cell.ask(master, b"SETRANGE long %d x" % (LONG - 1)) == b":%d\r\n" % LONG
    for _ in range(WRITES):
        assert cell.ask(master, b"COPY long other REPLACE") == b":1\r\n"


def longest_turn(cell: Cell, master: int, late: int) -> int:
    """Step until the follower has applied all; return the most work of a step."""
    most, replica = 0, cell.replicas[late]
    for _ in range(20 * WRITES):
        before = replica.status()["apply_work"]
        cell.step()
        most = max(most, replica.status()["apply_work"] - before)
        if replica.delivered() == cell.replicas[master].delivered():
            return most
    raise AssertionError("it does not catch up")


def test_catch_up_ends_its_turn_by_work_and_the_follower_answers(core: str) -> None:
    cell = Cell(core, apply_work_max=TURN).start()
    master = cell.master()
    late = cell.others(master)[0]
    cell.stop(late)
    costly_writes(cell, master)
    cell.boot(late)
    cell.until(lambda: cell.get(late, b"other"))
    assert cell.ask(late, b"STRLEN other") == b":%d\r\n" % LONG
    assert cell.replicas[late].delivered() < WRITES // 2
    assert cell.replicas[late].wakeup() <= cell.now_us
    assert longest_turn(cell, master, late) <= 2 * TURN


def test_log_entries_that_come_at_once_after_a_pause_are_applied_in_turns(core: str) -> None:
    cell = Cell(core, apply_work_max=TURN).start()
    master = cell.master()
    late = cell.others(master)[0]
    cell.settle()
    cell.slow[master, late] = 0
    costly_writes(cell, master)
    cell.slow[master, late] = 1 << 30
    cell.wire.clear()
    assert longest_turn(cell, master, late) <= 2 * TURN
    assert not cell.sent(FETCH) and not cell.sent(NACK)


def test_a_replay_reports_its_progress_by_work(core: str) -> None:
    """A start can be stopped only there."""
    cell = Cell(core).start()
    master = cell.master()
    costly_writes(cell, master)
    log, replica, works = cell.log(master), cell.make(config(master, replay_work_max=TURN)), [0]
    end, _ = replay(
        replica, lambda at, size: log[at : at + size], len(log), CELL_ID,
        lambda *_: works.append(replica.status()["apply_work"]))
    assert end == len(log) and works[-1] > WRITES * LONG
    assert max(after - before for before, after in pairwise(works)) <= 2 * TURN
