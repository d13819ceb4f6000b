"""KEYS on tables of any size: it takes steps, and other clients have their turns between them."""

import pytest
from tests.core.replica.test_transactions import FORWARD, pipeline, talk
from tests.kit.hand import CLIENT, Cell
from tests.redis_server.witness import Reader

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
