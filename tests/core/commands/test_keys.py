"""KEYS on tables of any size: other clients have their turns between its steps, but it shows one moment."""

from collections.abc import Callable
from itertools import count

import pytest
from tests.core.replica.test_transactions import FORWARD, pipeline, talk
from tests.kit.hand import CLIENT, Cell
from tests.redis_server.witness import Reader

from fastpaxos_live.reference.commands import scan
from fastpaxos_live.spec.errors import ERR_KEYS
from fastpaxos_live.spec.limits import KEYS_BYTES_MAX, KEYS_SLOTS_MAX, WORK_MAX
from fastpaxos_live.testing import request

OTHER = CLIENT + 1
MANY = KEYS_SLOTS_MAX * 2 // 3 + 1  # the table has more than KEYS_SLOTS_MAX slots
LONG = [b"%d" % number * (KEYS_BYTES_MAX // 2) for number in range(7)]  # a step lists two
LARGE = pytest.mark.parametrize("core", ["cython", pytest.param("python", marks=pytest.mark.long)])


class Listed(Cell):
    """A cell with a second client, whose replies are kept apart."""

    def __init__(self, core: str, replicas: int = 3, **more: int) -> None:
        super().__init__(core, replicas, redirect=FORWARD, **more)
        self.other = b""
        self.at = self.start().master()
        for replica in self.replicas.values():
            replica.open_client(OTHER)

    def hear(self, me: int, client: int, data: bytes) -> None:
        if client == OTHER:
            self.other += data
        else:
            super().hear(me, client, data)

    def begin(self, me: int, pattern: bytes = b"*") -> None:
        """Send KEYS, and a request whose reply shows the end."""
        self.replies[me] = b""
        self.feed_client(me, b"KEYS " + pattern, b"PING")

    def is_done(self, me: int) -> bool:
        return self.replies[me].endswith(b"+PONG\r\n")

    def keys(self, me: int) -> list[bytes]:
        self.until(lambda: self.is_done(me))
        keys = Reader(self.replies[me]).next()
        assert isinstance(keys, list), keys
        return sorted(keys)


def with_long_keys(core: str, **more: int) -> Listed:
    cell = Listed(core, **more)
    for key in LONG:
        assert pipeline(cell, cell.at, request(b"SET", key, b""), replies=1) == b"+OK\r\n"
    return cell


@LARGE
@pytest.mark.parametrize("where", [pytest.param("master", marks=pytest.mark.long), "follower"])
def test_a_large_table(core: str, where: str) -> None:
    """It grows meanwhile. No turn does much, and the other client has its replies before KEYS ends."""
    cell = Listed(core)
    me, master = cell.at if where == "master" else cell.others(cell.at)[0], cell.replicas[cell.at]
    assert talk(cell, me, f"DEBUG POPULATE {MANY}") == ["OK"]
    cell.begin(me, b"key:*")
    efforts = [master.effort()[0]]
    for _ in range(4):
        cell.step()
        efforts.append(master.effort()[0])
    assert 0 < max(after - before for before, after in zip(efforts, efforts[1:], strict=False)) < 3 * WORK_MAX
    master.feed_client(OTHER, b"DEBUG POPULATE %d more\r\n" % (MANY + 10))
    cell.until(lambda: cell.other)
    assert cell.other == b"+OK\r\n" and not cell.replies[me]
    assert cell.keys(me) == sorted(b"key:%d" % number for number in range(MANY))
    assert talk(cell, me, "KEYS key:777?7", "MULTI", "KEYS *", "EXEC")[-1] == "[-ERR]"


def test_long_keys_after_a_reply_that_is_not_taken_yet(core: str) -> None:
    cell = with_long_keys(core, replicas=1)
    cell.deaf.add(cell.at)
    cell.feed_client(cell.at, b"SET new 1", b"KEYS *")
    cell.run(20_000)
    reader = Reader(cell.replicas[cell.at].drain_client(CLIENT))
    assert reader.raw() == b"+OK\r\n"
    assert sorted(reader.next()) == [*LONG, b"new"] and not reader.more()  # type: ignore[call-overload]


def test_a_follower_waits_longer_than_for_a_write(core: str) -> None:
    cell = with_long_keys(core, write_timeout_us=60_000)
    me = cell.others(cell.at)[0]
    cell.begin(me, b"3*")
    for _ in range(5):
        cell.step(20_000)
    assert cell.keys(me) == [LONG[3]]


def test_a_key_that_has_expired_is_not_listed(core: str) -> None:
    cell = Listed(core)
    talk(cell, cell.at, "SET due 1 PX 10", "SET stays 1")
    cell.now_us += 20_000
    cell.begin(cell.at)
    assert cell.keys(cell.at) == [b"stays"]


def test_steps_of_a_master_that_was_replaced_do_not_count(core: str) -> None:
    """It has not seen the keys that the new one has written before the request came."""
    cell = with_long_keys(core)
    old = cell.at
    paused = cell.replicas.pop(old)
    new = cell.master()
    assert talk(cell, new, "MSET a 1 b 1 c 1 d 1 e 1 f 1") == ["OK"]
    cell.replicas[old] = paused
    cell.begin(old, b"?")
    assert cell.keys(old) == [b"a", b"b", b"c", b"d", b"e", b"f"]


# --- changes between the steps
JOBS = range(24)


class Busy(Listed):
    """A cell of one whose KEYS takes about twenty steps. Each job has one key, `ready` at first."""

    def __init__(self, core: str, **more: int) -> None:
        super().__init__(core, replicas=1, **more)
        self.populate = f"DEBUG POPULATE {MANY if core == 'cython' else 150}"
        talk(self, 1, self.populate, *(f"SET job{job}:ready v" for job in JOBS))

    def meanwhile(self, change: Callable[[int], list[str]]) -> bytes:
        """Return the reply to KEYS of the jobs. In each turn another client sends a transaction."""
        self.begin(1, b"job*")
        for turn in count():
            self.replicas[1].feed_client(OTHER, "\r\n".join(["MULTI", *change(turn), "EXEC", ""]).encode())
            self.step()
            if self.is_done(1):
                assert b"\r\n-" not in self.other and b"\r\n*" in self.other, "some changes have taken effect"
                return self.replies[1].removesuffix(b"+PONG\r\n")
            assert turn < 200
        raise AssertionError


@pytest.fixture
def busy(core: str, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Busy]:
    for name, value in ("KEYS_SLOTS_MAX", 0), ("SCAN_KEYS_MAX", 8), ("LOOKUP_BYTES", WORK_MAX // 8):
        monkeypatch.setattr(scan, name, value)  # the reference core would take long for a large table
    return lambda **more: Busy(core, **more)


def jobs_in(reply: bytes) -> list[str]:
    """Return the state of each job, which must be the same for all."""
    names = [name.decode().split(":") for name in Reader(reply).next()]  # type: ignore[union-attr]
    assert sorted(job for job, _ in names) == sorted(f"job{job}" for job in JOBS)
    return sorted({state for _, state in names})


def renamed(turn: int) -> list[str]:
    return [f"RENAME job{job}:{turn - 1 if turn else 'ready'} job{job}:{turn}" for job in JOBS]


def to_and_fro(turn: int) -> list[str]:
    old, new = ("taken", "ready") if turn % 2 else ("ready", "taken")
    return [f"RENAME job{job}:{old} job{job}:{new}" for job in JOBS]


@pytest.mark.parametrize("change", [renamed, to_and_fro])
@pytest.mark.parametrize("size", [1, 20_000])
def test_a_key_that_is_renamed_meanwhile_is_listed_once(busy, change, size):
    cell = busy()
    talk(cell, 1, *(f"SETRANGE job{job}:ready {size} v" for job in JOBS))
    assert len(jobs_in(cell.meanwhile(change))) == 1


@pytest.mark.parametrize("change", ["PING", "SET job{}:ready again NX", "PERSIST job{}:ready"])
def test_keys_that_expire_meanwhile_are_listed_together(busy, change):
    cell = busy()
    talk(cell, 1, "MULTI", *(f"PEXPIRE job{job}:ready 12" for job in JOBS), "EXEC")
    reply = cell.meanwhile(lambda turn: ["INCR n", *(change.format(job) for job in JOBS[::2])])
    assert jobs_in(reply) == ["ready"]


def test_listings_that_overlap_each_show_one_moment(busy):
    cell, conns = busy(), range(OTHER + 1, OTHER + 4)
    heard = dict.fromkeys(conns, b"")

    def hear(me, conn, data):
        if conn in heard:
            heard[conn] += data
        else:
            Busy.hear(cell, me, conn, data)

    cell.hear = hear

    def change(turn):
        if turn % 3 == 2 and (conn := conns.start + turn // 3) in conns:
            cell.replicas[1].open_client(conn)
            cell.replicas[1].feed_client(conn, b"KEYS job*\r\n")
        return to_and_fro(turn)

    assert len(jobs_in(cell.meanwhile(change))) == 1
    cell.until(lambda: all(heard.values()))
    assert [len(jobs_in(reply)) for reply in heard.values()] == [1, 1, 1]


def test_a_flush_meanwhile_leaves_no_half(busy):
    cell = busy()
    anew = ["FLUSHDB", *(f"SET job{job}:anew v" for job in JOBS)]
    assert len(jobs_in(cell.meanwhile(lambda turn: anew if turn == 8 else ["INCR n"]))) == 1


def swapping(cell: Busy) -> bytes:
    talk(cell, 1, "SELECT 1", cell.populate, *(f"SET job{job}:other v" for job in JOBS), "SELECT 0")
    return cell.meanwhile(lambda turn: ["SWAPDB 0 1"] if turn % 4 == 3 else ["INCR n"])


def test_a_listing_that_must_begin_again_and_again_takes_one_step(busy):
    assert len(jobs_in(swapping(busy()))) == 1


def test_that_step_has_the_limit_of_large_reads(busy):
    assert swapping(busy(step_cost_max=5_000_000)) == ERR_KEYS


@pytest.mark.long
def test_more_changed_names_than_are_kept(busy):
    cell, long = busy(), "x" * (4 << 20)

    def change(turn):
        data = b"".join(request(name, f"{turn}{long}".encode(), b"v") for name in (b"SET", b"DEL"))
        cell.replicas[1].feed_client(OTHER, data)
        return renamed(turn)

    assert len(jobs_in(cell.meanwhile(change))) == 1
