"""MULTI, EXEC, DISCARD, WATCH and UNWATCH in a cell, on both cores: where single replicas matter.

tests/redis_server/test_transactions.py compares the replies with those of a redis-server.
"""

from fnmatch import fnmatchcase

import pytest
from tests.core.commands.test_multiop import told
from tests.kit.hand import CLIENT, Cell, config

from fastpaxos_live.codec.chunks import state_encode
from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.spec.formats import (
    CREATED_BYTES,
    ITEM_BYTES,
    OP_BYTES,
    SECTION_STATE,
    STREAM_BACKED,
    STREAM_DATA,
    STREAM_RESET,
)
from fastpaxos_live.spec.limits import REQUEST_KEYS_MAX
from fastpaxos_live.spec.operations import OP_SET, PARTS_BYTES_MAX, PARTS_MAX
from fastpaxos_live.testing import request

MIB = 1 << 20
FORWARD = 2  # `redirect`


@pytest.fixture
def cell(core: str) -> Cell:
    return Cell(core, redirect=FORWARD).ready()


def talk(cell: Cell, me: int, *lines: str) -> list[str]:
    """Send these requests one by one; return their replies in short."""
    return [told(cell.ask(me, line.encode()).decode()) for line in lines]


def pipeline(cell: Cell, me: int, *requests: bytes, replies: int) -> bytes:
    """Send these requests at once; return the last reply."""
    cell.replies[me] = b""
    cell.replicas[me].clock(cell.now_us, cell.wall_ms(me))
    cell.replicas[me].feed_client(CLIENT, b"".join(requests))
    cell.until(lambda: cell.replies[me].count(b"\r\n") >= replies)
    return cell.replies[me]


def agree(cell: Cell) -> None:
    cell.settle()
    assert len({replica.status()["state_sum"] for replica in cell.replicas.values()}) == 1


def test_a_transaction_is_one_operation_at_each_replica(cell: Cell, me: int) -> None:
    master = cell.master()
    before = cell.replicas[master].status()["operations"]
    reply = pipeline(cell, me, *map(request, [b"MULTI", b"PING", b"EXEC"]), replies=4)
    assert reply == b"+OK\r\n+QUEUED\r\n*1\r\n+PONG\r\n"
    asked = ["MULTI", "SET a 1", "INCR a", "SELECT 3", "SET a 3", "GET a", "SELECT 0", "GET a", "EXEC"]
    assert talk(cell, me, *asked) == ["OK", *["QUEUED"] * 7, "[OK 2 OK OK 3 OK 2]"]
    assert cell.replicas[master].status()["operations"] == before + 1
    agree(cell)


def test_nothing_leaves_a_follower_before_exec(cell: Cell) -> None:
    me = cell.others(cell.master())[0]
    talk(cell, me, "MULTI", "SET a 1", "GET a", "BAD", "EXEC")
    talk(cell, me, "MULTI", "SET a 1", "DISCARD")
    assert cell.sent(STREAM_DATA) == []
    talk(cell, me, "MULTI", "SET a 1", "GET a", "EXEC")
    assert [sent.frame.instance & ~STREAM_BACKED for sent in cell.sent(STREAM_DATA)] == [1]


def test_only_replicas_send_operations(cell: Cell, me: int) -> None:
    operation = op_multiop([], [op_encode(OP_SET, 0, 0, [(b"k", b"v")])], [], 1)
    cell.replicas[me].feed_client(CLIENT, request(b"FPL.EXEC", operation))
    cell.until(lambda: cell.replicas[me].drain_calls())
    assert cell.get(cell.master(), b"k") is None


def test_a_transaction_that_only_the_master_finds_too_large_ends_the_watches(core: str) -> None:
    cell = Cell(core, redirect=FORWARD, value_bytes_max=1024).ready()
    me = cell.others(cell.master())[0]
    cell.own[me] = {"value_bytes_max": MIB}
    cell.stop(me)
    cell.boot(me)
    cell.settle()
    large = f"SET k {'v' * 2000}"
    assert talk(cell, me, "WATCH w", "MULTI", large, "EXEC") == ["OK", "OK", "QUEUED", "-ERR"]
    assert talk(cell, me, "SET w 1", "MULTI", "PING", "EXEC")[-1] == "[PONG]"
    assert talk(cell, me, "WATCH w", large) == ["OK", "-ERR"]
    assert talk(cell, me, "SET w 2", "MULTI", "PING", "EXEC")[-1] == "-", "another request keeps them"


def test_requests_after_it_wait_for_a_watch(cell: Cell, me: int) -> None:
    """Neither what the client wrote before nor its own requests in the same pipeline count as changes."""
    lines = [b"SET a 1", b"WATCH a b", b"MULTI", b"SET b 2", b"EXEC", b"GET b"]
    reply = pipeline(cell, me, *[request(*line.split()) for line in lines], replies=8)
    assert reply == b"+OK\r\n+OK\r\n+OK\r\n+QUEUED\r\n*1\r\n+OK\r\n$1\r\n2\r\n"


def test_a_watched_key_that_did_not_exist(cell: Cell, me: int) -> None:
    """It may have existed meanwhile, although it is gone again: deleted, expired, or with all others."""
    other = cell.others(me)[1]
    for undo in ("DEL k", "PEXPIRE k 0", "FLUSHDB", "RENAME k l"):
        assert talk(cell, me, "WATCH k") == ["OK"]
        talk(cell, other, "SET k v", undo)
        assert talk(cell, me, "MULTI", "SET x 1", "EXEC") == ["OK", "QUEUED", "-"], undo
        assert talk(cell, me, "WATCH k", "MULTI", "PING", "EXEC")[-1] == "[PONG]", undo
    agree(cell)


def test_an_expired_key_is_watched_as_missing(cell: Cell, me: int) -> None:
    talk(cell, me, "SET k v PX 200")
    cell.run(250_000)
    assert talk(cell, me, "WATCH k", "MULTI", "PING", "EXEC") == ["OK", "OK", "QUEUED", "[PONG]"]


def test_a_write_under_way_may_still_find_an_expired_key(cell: Cell) -> None:
    """Its batch carries an earlier time. So WATCH waits until that is applied."""
    master = cell.master()
    other = cell.others(master)[0]
    talk(cell, master, "SET k old PX 200")
    cell.settle()
    cell.held |= set(cell.ids)
    cell.replies[master] = cell.replies[other] = b""
    cell.feed_client(other, b"SET k new")
    cell.run(250_000)
    cell.feed_client(master, b"WATCH k")
    cell.run(5_000)
    assert not cell.replies[master]
    cell.held.clear()
    cell.until(lambda: cell.replies[master] and cell.replies[other])
    assert talk(cell, master, "GET k") == ["new"]
    assert talk(cell, other, "DEL k") == ["1"]
    assert talk(cell, master, "MULTI", "SET k mine", "EXEC") == ["OK", "QUEUED", "-"]


def test_nothing_stays_watched_after_a_transaction(cell: Cell) -> None:
    """Not even at a new master, if the old one watched other keys."""
    master = cell.master()
    me, other = cell.others(master)
    assert talk(cell, me, "WATCH a") == ["OK"]
    cell.stop(master)
    cell.master(me, other)
    assert talk(cell, me, "WATCH b", "MULTI", "SET x 1", "EXEC") == ["OK", "OK", "QUEUED", "-"]
    assert talk(cell, other, "SET b 1") == ["OK"]
    assert talk(cell, me, "MULTI", "SET x 2", "EXEC") == ["OK", "QUEUED", "[OK]"]


def test_a_new_master_executes_no_transaction_of_keys_that_the_old_one_watched(cell: Cell) -> None:
    master = cell.master()
    me, other = cell.others(master)
    assert talk(cell, me, "SET k v", "WATCH k", "MULTI", "SET k mine") == ["OK", "OK", "OK", "QUEUED"]
    cell.stop(master)
    cell.master(me, other)
    assert talk(cell, other, "SET k new") == ["OK"]
    assert talk(cell, me, "EXEC", "GET k") == ["-", "new"]
    assert talk(cell, me, "WATCH k", "MULTI", "SET k mine", "EXEC", "GET k") == ["OK", "OK", "QUEUED", "[OK]", "mine"]


def test_a_new_master_counts_no_errors_of_the_old_one(cell: Cell) -> None:
    master = cell.master()
    assert talk(cell, master, "SET k v", "MULTI", "INCR k", "EXEC", "GET k")[-1] == "v"
    cell.settle()
    assert cell.replicas[master].counts()["errors"] == {"ERR": 1}
    cell.stop(master)
    new = cell.master(*cell.others(master))
    assert talk(cell, new, "GET k") == ["v"]
    assert cell.replicas[new].counts()["errors"] == {}


def test_a_master_that_was_deposed_passes_on_what_it_watched(cell: Cell) -> None:
    old = cell.master()
    assert talk(cell, old, "SET k v", "SET l v", "WATCH k none", "MULTI", "GET k") == ["OK", "OK", "OK", "OK", "QUEUED"]
    cell.isolate(old)
    new = cell.master(*cell.others(old))
    assert talk(cell, new, "SET other 1", "SET none 1", "DEL none") == ["OK", "OK", "1"]
    cell.cut.clear()
    cell.until(lambda: cell.replicas[old].status()["master"] == new)
    assert talk(cell, old, "EXEC") == ["-"]
    assert talk(cell, old, "WATCH k", "MULTI", "GET k", "EXEC")[-1] == "[v]"


def test_unwatch_ends_the_stream_that_watches(cell: Cell) -> None:
    me, other = cell.others(cell.master())
    for word in ("UNWATCH", "DISCARD", "EXEC x"):
        talk(cell, me, "WATCH k", *["MULTI"] * (word == "DISCARD"), word)
        talk(cell, other, "SET k 1")
        assert talk(cell, me, "MULTI", "GET k", "EXEC")[-1] == "[1]", word
    assert len(cell.sent(STREAM_RESET)) == 3
    talk(cell, me, "UNWATCH", "MULTI", "DISCARD")
    assert len(cell.sent(STREAM_RESET)) == 3


def test_moved_comes_when_a_command_is_queued(core: str) -> None:
    cell = Cell(core).start()
    master = cell.master()
    me = cell.others(master)[0]
    cell.replicas[me].set_client(CLIENT, 2, True)
    moved = f"-MOVED 12182 127.0.0.1:{7000 + master}\r\n"
    assert cell.ask(me, b"MULTI") == b"+OK\r\n"
    assert cell.ask(me, b"PING") == b"+QUEUED\r\n"
    assert cell.ask(me, b"SET foo 1").decode() == moved
    assert cell.ask(me, b"EXEC").startswith(b"-EXECABORT ")
    assert cell.ask(me, b"WATCH foo").decode() == moved
    cell.replicas[me].set_client(CLIENT, 2, True, True)  # READONLY
    cell.settle()
    assert talk(cell, me, "MULTI", "GET foo", "EXEC")[-1] == "[-]"


def test_exec_is_not_redirected(core: str) -> None:
    """The client can't follow: only this replica has the commands that were queued when it was master."""
    cell = Cell(core).start()
    old = cell.master()
    cell.replicas[old].set_client(CLIENT, 2, True)
    assert talk(cell, old, "SET l 1", "WATCH l", "MULTI", "SET k v", "GET k") == ["OK", "OK", "OK", "QUEUED", "QUEUED"]
    cell.isolate(old)
    new = cell.master(*cell.others(old))
    cell.cut.clear()
    cell.until(lambda: cell.replicas[old].status()["master"] == new)
    assert talk(cell, old, "EXEC", "GET k") == ["[OK v]", "-MOVED"]
    assert talk(cell, new, "GET k") == ["v"]


def test_comparing_watched_keys_is_work(core: str) -> None:
    """Each WATCH looks for its key among those that are watched already. A turn handles few of them."""
    cell = Cell(core, replicas=1, work_max=10_000).start()
    me = cell.master()
    assert pipeline(cell, me, request(b"WATCH", *[b"%d" % key for key in range(3000)]), replies=1) == b"+OK\r\n"
    cell.replies[me] = b""
    cell.feed_client(me, *[b"WATCH k%d" % key for key in range(100)])
    replied = [0]
    while replied[-1] < 100:
        cell.step()
        replied.append(cell.replies[me].count(b"+OK"))
    assert max(after - before for before, after in zip(replied, replied[1:], strict=False)) < 20


WITHOUT_KEYS = {  # a node of a Redis Cluster redirects none of them
    "MULTI; EXEC": "OK []",
    "MULTI; PING; EXEC": "OK QUEUED [PONG]",
    "MULTI; DBSIZE; FLUSHALL; DBSIZE; EXEC": "OK QUEUED QUEUED QUEUED [1 OK 0]",
    "WATCH k; MULTI; EXEC": "-MOVED OK []",
    "DBSIZE; RANDOMKEY; KEYS *; SCAN 0": "1 k [k] [0 [k]]",
    "FPL.EPOCH; FPL.MULTIOP IF EPOCH > 0 THEN 2 KEYS * THEN 1 PING": "1 [[1] [[k] PONG]]",
    "FPL.MULTIOP IF EPOCH > 0 THEN 2 KEYS * THEN 2 GET k": "-MOVED",
    "FPL.SESSION CLOSE x; FPL.SESSION x 1 FLUSHALL; FPL.SESSION x 1 DEL k": "0 -NOSESSION -MOVED",
}


@pytest.mark.parametrize("asked", WITHOUT_KEYS)
def test_what_has_no_keys_is_not_redirected(core: str, asked: str) -> None:
    cell = Cell(core).start()
    me = cell.others(cell.master())[0]
    cell.settle()
    talk(cell, me, "SET k v")
    cell.replicas[me].set_client(CLIENT, 2, True)
    assert " ".join(talk(cell, me, *asked.split("; "))) == WITHOUT_KEYS[asked]


def test_the_slot_is_that_of_the_first_key(core: str) -> None:
    cell = Cell(core).start()
    me = cell.others(cell.master())[0]
    cell.replicas[me].set_client(CLIENT, 2, True)
    for line, slot in (("SET foo 1", 12182), ("FPL.MULTIOP THEN 2 KEYS bar THEN 2 GET foo", 12182), ("GET {}", 15257)):
        assert cell.ask(me, line.encode()).startswith(b"-MOVED %d " % slot)
    assert cell.ask(me, request(b"GET", b"")).startswith(b"-MOVED 0 ")


def test_what_the_driver_answers_is_queued_with_its_reply(cell: Cell, me: int) -> None:
    replica = cell.replicas[me]

    def called(line: bytes, reply: bytes, refused: bool = False) -> bytes:
        cell.replies[me] = b""
        replica.feed_client(CLIENT, line + b"\r\n")
        assert [args for _, args in replica.drain_calls()] == [line.split()]
        replica.answer(CLIENT, reply, False, refused)
        cell.until(lambda: cell.replies[me])
        return cell.replies[me]

    talk(cell, me, "MULTI", "SET k v")
    assert called(b"CLIENT ID", b":7\r\n") == b"+QUEUED\r\n"
    assert called(b"CONFIG SET x y", b"-ERR no\r\n") == b"+QUEUED\r\n"
    assert talk(cell, me, "EXEC") == ["[OK 7 -ERR]"]
    talk(cell, me, "MULTI")
    assert called(b"CLIENT NONE", b"-ERR no\r\n", True) == b"-ERR no\r\n"
    assert called(b"CLIENT ID", b":7\r\n") == b"+QUEUED\r\n"
    assert talk(cell, me, "EXEC", "MULTI", "SAVE", "DISCARD") == ["-EXECABORT", "OK", "-ERR", "OK"]
    talk(cell, me, "WATCH k", "MULTI")
    assert called(b"RESET", b"+RESET\r\n") == b"+RESET\r\n"
    assert talk(cell, me, "EXEC", "SET k w", "MULTI", "GET k", "EXEC") == ["-ERR", "OK", "OK", "QUEUED", "[w]"]


def test_a_transaction_ends_in_another_database(cell: Cell, me: int) -> None:
    """The next requests are for that database if the transaction was executed, and only then."""
    asked = [request(*line.split()) for line in (b"SET k 0", b"MULTI", b"SELECT 1", b"SET k 1", b"EXEC", b"GET k")]
    assert pipeline(cell, me, *asked, replies=9).endswith(b"*2\r\n+OK\r\n+OK\r\n$1\r\n1\r\n")
    assert talk(cell, me, "SELECT 0", "MULTI", "SELECT 1", "GET k", "EXEC", "GET k") == [
        "OK", "OK", "QUEUED", "QUEUED", "[OK 1]", "1"]  # fmt: skip
    assert talk(cell, me, "SELECT 0", "MULTI", "SELECT 1", "DISCARD", "GET k") == ["OK", "OK", "QUEUED", "OK", "0"]
    assert talk(cell, me, "WATCH k", "SET k 2", "MULTI", "SELECT 1", "EXEC", "GET k") == [
        "OK", "OK", "OK", "QUEUED", "-", "2"]  # fmt: skip
    assert talk(cell, me, "MULTI", "SELECT 1", "NOSUCH", "EXEC", "GET k") == ["OK", "QUEUED", "-ERR", "-EXECABORT", "2"]


def test_no_earlier_reply_decides_the_database(cell: Cell, me: int) -> None:
    """It may be an array, like that of a transaction which was executed."""
    lines = [b"SET k 0", b"WATCH k", b"SET k 1", b"MGET k k", b"MULTI", b"SELECT 1", b"EXEC", b"GET k"]
    reply = pipeline(cell, me, *[request(*line.split()) for line in lines], replies=13)
    assert reply.endswith(b"+QUEUED\r\n*-1\r\n$1\r\n1\r\n")


def test_the_next_request_waits_for_its_database(cell: Cell) -> None:
    """Meanwhile the client is no longer in a transaction."""
    master = cell.master()
    cell.held |= set(cell.ids)
    cell.feed_client(master, b"MULTI", b"SELECT 1", b"SET k 1", b"EXEC", b"PING")
    cell.run(5_000)
    assert cell.replicas[master].client_seen(CLIENT)[2:] == (0, -1)
    assert cell.replies[master].endswith(b"+QUEUED\r\n")
    cell.held.clear()
    cell.until(lambda: cell.replies[master].endswith(b"+PONG\r\n"))
    assert cell.replicas[master].client_seen(CLIENT)[2:] == (1, -1)


@pytest.mark.parametrize("line", ["FPL.MULTIOP THEN 1 PING", "FPL.SESSION OPEN", "FPL.SESSION x 1 SET k v"])
def test_no_container_is_queued(cell: Cell, me: int, line: str) -> None:
    assert talk(cell, me, "MULTI", line, "EXEC", "EXISTS k") == ["OK", "-ERR", "-EXECABORT", "0"]


@pytest.mark.long(but=1)
def test_long_transactions(cell: Cell, me: int) -> None:
    """One may be longer than any request. Beyond the bound nothing is done, and nothing is kept."""
    value = bytes(7 * MIB)
    sets = [request(b"SET", b"%d" % number, value) for number in range(4)]
    multi, execute = request(b"MULTI"), request(b"EXEC")
    assert pipeline(cell, me, multi, *sets, execute, replies=10).endswith(b"*4\r\n" + b"+OK\r\n" * 4)
    reply = pipeline(cell, me, multi, *sets, sets[0], request(b"DEL", b"0"), execute, replies=8)
    long = b"-ERR a transaction has at most %d bytes, or a higher value_bytes_max; divide it; or do without MULTI "
    long += b"(in redis-py: pipeline(transaction=False))\r\n"
    assert long % PARTS_BYTES_MAX + b"+QUEUED\r\n-EXECABORT " in reply
    assert len(cell.get(cell.master(), b"0") or b"") == len(value)
    agree(cell)


def test_many_commands(where: str) -> None:
    """With its watched key, the transaction has more parts than an FPL.MULTIOP may have."""
    cell = Cell("cython", redirect=FORWARD).ready()
    me = cell.place(where)
    asked = request(b"WATCH", b"k") + request(b"MULTI") + request(b"INCR", b"n") * PARTS_MAX + request(b"EXEC")
    cell.replicas[me].feed_client(CLIENT, asked)
    cell.until(lambda: cell.replies[me].endswith((b":%d\r\n" % PARTS_MAX, b"errors.\r\n", b"MULTI\r\n")))
    assert b"*%d\r\n" % PARTS_MAX in cell.replies[me]
    cell.settle()
    assert {cell.get(id, b"n") for id in cell.ids} == {b"%d" % PARTS_MAX}
    assert talk(cell, me, "MULTI", "PING", "EXEC")[-1] == "[PONG]"


@pytest.mark.long
def test_only_its_bytes_limit_the_commands_of_a_transaction(where: str) -> None:
    cell = Cell("cython", redirect=FORWARD, busy_us_max=2_000_000).ready()
    me = cell.place(where)
    count = PARTS_BYTES_MAX // (OP_BYTES + ITEM_BYTES + len(b"+PONG\r\n"))
    cell.replicas[me].feed_client(CLIENT, request(b"MULTI") + request(b"PING") * count + request(b"EXEC"))
    cell.until(lambda: cell.replies[me][-9:] not in (b"", b"+QUEUED\r\n"))
    assert b"*%d\r\n+PONG" % count in cell.replies[me]


def test_a_transaction_with_too_long_a_reply_names_the_cure_for_redis_py(where: str) -> None:
    cell = Cell("cython", redirect=FORWARD).ready()
    me = cell.place(where)
    talk(cell, me, f"SETRANGE k {7 * MIB} x")
    cell.feed_client(me, b"MULTI", *[b"GET k"] * 10, b"EXEC")
    cell.until(lambda: b"-ERR" in cell.replies[me])
    assert b"transaction=False" in cell.replies[me]


MANY = "-ERR too many keys: a request or a transaction has at most 524288; divide it"
HALF = REQUEST_KEYS_MAX // 2
KEYS = {  # requests, where `*number` is that many keys, and their replies
    "one request": (f"EXISTS k *{REQUEST_KEYS_MAX - 1}; EXISTS k *{REQUEST_KEYS_MAX}", f":1; {MANY}"),
    "a write": (f"DEL k *{REQUEST_KEYS_MAX}; EXISTS k", f"{MANY}; :1"),
    "pairs": (f"MSET *{2 * REQUEST_KEYS_MAX} k x; GET k", f"{MANY}; $1"),
    "a transaction": (
        f"MULTI; DEL k; EXISTS k *{HALF}; MGET k *{HALF}; SET k x; EXEC; EXISTS k",
        f"+OK; +QUEUED; +QUEUED; {MANY}*False)); +QUEUED; "
        "-EXECABORT Transaction discarded because of previous errors.; :1"),
    "a part": (f"MULTI; DEL k *{REQUEST_KEYS_MAX}; EXEC; EXISTS k", f"+OK; {MANY}; -EXECABORT *; :1"),
    "as many as allowed": (f"MULTI; DEL k; EXISTS k *{REQUEST_KEYS_MAX - 2}; EXEC", "+OK; +QUEUED; +QUEUED; *2"),
    "with watched ones": (f"WATCH a; MULTI; DEL k *{REQUEST_KEYS_MAX - 1}; EXEC; EXISTS k", f"+OK; +OK; *{MANY}*; :1"),
    "a MultiOp": (
        f"FPL.MULTIOP THEN 2 DEL k THEN {HALF + 1} EXISTS *{HALF} ELSE {HALF + 1} EXISTS *{HALF}; EXISTS k",
        f"{MANY}; :1"),
    "a session": (f"FPL.SESSION x 1 DEL k *{REQUEST_KEYS_MAX}; EXISTS k", f"{MANY}; :1"),
}  # fmt: skip


@pytest.mark.long(but=4)
@pytest.mark.parametrize("case", KEYS)
@pytest.mark.parametrize(("core", "where"), [
    ("cython", "master"),
    pytest.param("cython", "follower", marks=pytest.mark.long),
    pytest.param("python", "follower", marks=pytest.mark.long),
])  # fmt: skip
def test_the_number_of_keys_has_a_bound(cell: Cell, me: int, case: str) -> None:
    """Nothing else runs at any replica while a request or a transaction is applied."""
    asked, wanted = KEYS[case]
    cell.ask(me, b"SET k v")
    found = []
    for line in asked.split("; "):
        words = [[b"x"] * int(word[1:]) if word[0] == "*" else [word.encode()] for word in line.split(" ")]
        found.append(cell.ask(me, request(*sum(words, []))).decode().partition("\r\n")[0])
    assert fnmatchcase("; ".join(found), wanted.replace("[", "[[]"))


def test_a_transaction_of_reads_needs_no_disk(cell: Cell) -> None:
    master = cell.master()
    talk(cell, master, "SET k v")
    cell.settle()
    cell.held |= set(cell.ids)
    assert talk(cell, master, "WATCH k none", "MULTI", "GET k", "PTTL k", "EXEC")[-1] == "[v -1]"


def test_watching_a_key_again_costs_nothing(cell: Cell, me: int) -> None:
    for _ in range(100):
        talk(cell, me, "WATCH k l")
    talk(cell, me, "MULTI", "GET k")
    cell.wire.clear()
    assert talk(cell, me, "EXEC") == ["[-]"]
    assert sum(len(sent.frame.payload) for sent in cell.sent(STREAM_DATA)) < 200


def test_a_snapshot_knows_which_keys_existed(cell: Cell) -> None:
    """A replica that begins with one comes to the same outcome of a transaction as all others."""
    master = cell.master()
    for number in range(20):
        talk(cell, master, f"SET {number} v", f"DEL {number}")
    old, copy = cell.replicas[master], cell.make(config(master))
    assert old.begin_snapshot() is not None
    chunk = old.step_snapshot().chunk
    assert copy.feed_snapshot(SECTION_STATE, 2, 0, 0, chunk)
    assert copy.begin_snapshot() is not None
    assert copy.step_snapshot().chunk == chunk
    assert len(chunk) == len(state_encode(0, [])) + 21 * CREATED_BYTES
