"""WATCH of keys that do not exist: EXEC notices each creation of such a key, and none of another one."""

from itertools import count
from random import Random

import pytest
from tests.core.replica.test_transactions import FORWARD, agree, pipeline, talk
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.reference.store.created import created_hash
from fastpaxos_live.spec.limits import CREATED_PLACES
from fastpaxos_live.spec.operations import WATCHED_KEYS
from fastpaxos_live.testing import request

WRITER = CLIENT + 1
TWIN = next(  # has the same hash bucket as the key k
    key for key in map(str, count()) if (created_hash(key.encode(), 0) - created_hash(b"k", 0)) % CREATED_PLACES == 0)

OTHERS = [f"SET {TWIN} v", f"DEL {TWIN}", f"MSET a 1 {TWIN} 2", f"MULTI; DEL {TWIN}; INCR {TWIN}; GET k; EXEC"]
HARMLESS = ["DEL k", "SET k v XX", "SELECT 1; SET k v; DEL k; SELECT 0", "SWAPDB 2 3"]
CREATIONS = [  # the key is missing again after each
    "SET k v; DEL k", "MSET a 1 k 2; FLUSHDB", "APPEND k v; PEXPIRE k 0", "SETBIT k 9 1; RENAME k l",
    "SET a 1; COPY a k; GETDEL k", "SET a 1; RENAME a k; DEL k", "SET a 1; BITOP NOT k a; DEL k",
    "SELECT 1; SET k v; MOVE k 0; SELECT 0; DEL k", "MULTI; INCR k; DEL k; EXEC",
    "SELECT 1; SET k v; SELECT 0; SWAPDB 0 1; DEL k", "FPL.SESSION {session} {number} FPL.MULTIOP THEN 2 INCR k; DEL k",
]  # fmt: skip


class Watched(Cell):
    """A cell with a second client at the master, whose replies are dropped."""

    def __init__(self, core: str, **more: int) -> None:
        super().__init__(core, redirect=FORWARD, **more)
        self.at = self.start().master()
        self.replicas[self.at].open_client(WRITER)
        self.session, self.numbers = talk(self, self.at, "FPL.SESSION OPEN")[0], count(1)

    def hear(self, me: int, client: int, data: bytes) -> None:
        if client == CLIENT:
            super().hear(me, client, data)

    def write(self, *lines: str) -> None:
        """Let the master take these requests."""
        for line in lines:
            text = line.format(session=self.session, number=next(self.numbers))
            self.replicas[self.at].feed_client(WRITER, text.replace("; ", "\r\n").encode() + b"\r\n")

    def finish(self) -> None:
        """Apply all writes."""
        self.held.clear()
        self.run(12_000)

    def is_executed(self, me: int, *lines: str) -> bool:
        """Send a transaction while the disks are held; return whether it is executed afterwards."""
        talk(self, me, "MULTI", *lines)
        self.replies[me] = b""
        self.feed_client(me, b"EXEC")
        self.run(3_000)
        self.finish()
        assert self.replies[me][:1] == b"*"
        return self.replies[me] != b"*-1\r\n"


@pytest.mark.parametrize("applied", [True, False], ids=["applied", "under way"])
def test_other_keys_do_not_matter(core: str, where: str, applied: bool) -> None:
    cell = Watched(core)
    me = cell.place(where)
    assert talk(cell, me, "WATCH " + " ".join(f"missing:{n}" for n in range(100)) + " k") == ["OK"]
    cell.held |= set(() if applied else cell.ids)
    cell.write("MSET " + " ".join(f"other:{n} v" for n in range(2000)), f"SET {TWIN} v")
    cell.run(5_000)
    assert cell.is_executed(me, "SET done 1")
    agree(cell)


@pytest.mark.parametrize("window", [1, 4])
def test_each_creation_is_noticed_wherever_it_is(core: str, window: int) -> None:
    """It may be applied, in flight or in the open batch, at WATCH and at EXEC."""
    cell, random = Watched(core, window=window), Random(window)
    for special in [*CREATIONS, *HARMLESS, *OTHERS] * (6 if core == "cython" else 1):
        me, writes = random.choice(cell.ids), [*random.choices(OTHERS, k=3), special]
        random.shuffle(writes)
        cell.held |= set(cell.ids)
        before = random.randrange(len(writes) + 1)
        for number, line in enumerate([*writes[:before], None, *writes[before:]]):
            if line is None:
                assert talk(cell, me, "WATCH k") == ["OK"]
            else:
                cell.write(line)
            if random.random() < 0.5:
                cell.step()
            if number >= before and random.random() < 0.3:
                cell.finish()
                cell.held |= set(cell.ids)
        executed = cell.is_executed(me, "GET done" if special in OTHERS and random.random() < 0.5 else "SET done 1")
        assert special in HARMLESS or executed == (special in OTHERS), (writes, before)
    agree(cell)


@pytest.mark.parametrize(("line", "executed"), [(f"SET {TWIN} v", True), ("SET k v; DEL k", False)])
@pytest.mark.parametrize("sealed", [False, True])
def test_reads_after_a_write_of_their_client(core: str, line: str, executed: bool, sealed: bool) -> None:
    """They are answered when the batch of that write is applied."""
    cell = Watched(core)
    talk(cell, cell.at, "WATCH k")
    cell.held |= set(cell.ids)
    cell.replies[cell.at] = b""
    cell.write(line)
    cell.feed_client(cell.at, b"SET mine 1")
    if sealed:
        cell.step()
    cell.feed_client(cell.at, b"MULTI", b"GET mine", b"EXEC")
    cell.finish()
    assert cell.replies[cell.at].endswith(b"*1\r\n$1\r\n1\r\n" if executed else b"*-1\r\n")


def test_a_write_that_no_client_waits_for_any_more_still_counts(core: str) -> None:
    cell = Watched(core, write_timeout_us=50_000)
    talk(cell, cell.at, "WATCH k")
    cell.held |= set(cell.ids)
    cell.write("SET k v; DEL k")
    cell.run(70_000)
    assert not cell.is_executed(cell.at, "SET done 1")


def test_a_later_watch_hides_no_creation_from_an_earlier_one(core: str) -> None:
    cell = Watched(core)
    talk(cell, cell.at, "WATCH k")
    cell.write("SET k v; DEL k; WATCH k")
    cell.finish()
    assert not cell.is_executed(cell.at, "SET done 1")


@pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])
@pytest.mark.parametrize(("rounds", "line", "executed"), [
    (1, f"SET {TWIN} v", True), (1, "SET k v; DEL k", False), (2, "SET k v; DEL k; WATCH k", False),
])  # fmt: skip
def test_the_master_forgets_old_keys_but_misses_nothing(core: str, rounds: int, line: str, executed: bool) -> None:
    cell = Watched(core)
    me = cell.others(cell.at)[0]
    talk(cell, me, "WATCH k")
    for round in range(rounds):
        keys = [b"%d:%d" % (round, number) for number in range(WATCHED_KEYS)]
        assert pipeline(cell, cell.at, request(b"WATCH", *keys), request(b"UNWATCH"), replies=2) == b"+OK\r\n" * 2
    cell.write(line)
    cell.finish()
    assert cell.is_executed(me, "SET done 1") == executed
