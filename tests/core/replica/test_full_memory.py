"""The limit for the memory of the store: when it is full, the master refuses writes that need more."""

from itertools import count
from pathlib import Path
from types import SimpleNamespace

import pytest
from structlog.testing import capture_logs
from tests.core.replica.test_later_commands import Leveled
from tests.kit import CORES
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.config.cell import parse_config, replica_config
from fastpaxos_live.config.memory import DATA_BYTES_MIN, PROCESS_BYTES, data_limit, memory_bytes
from fastpaxos_live.config.settings import BY_NAME
from fastpaxos_live.server import monitors
from fastpaxos_live.spec.limits import REMOVED_KEYS

REFUSED = b"-OOM command not allowed when used memory > 'maxmemory'.\r\n"
REFUSED_EXEC = b"-EXECABORT Transaction discarded because of: " + REFUSED[1:]
LIMIT = 100_000
VALUE = b"x" * 1000


def full_cell(core: str, **more: int) -> tuple[Cell, int]:
    """Return a cell whose memory is full, and its master."""
    cell = Cell(core, memory_bytes_max=LIMIT, redirect=2, **more).start()
    master = cell.master()
    assert cell.write_until(master, REFUSED, VALUE) < LIMIT // len(VALUE)
    return cell, master


def test_writes_are_refused_until_there_is_memory(core: str) -> None:
    cell, master = full_cell(core)
    follower = cell.others(master)[0]
    memory = cell.replicas[master].memory()
    assert LIMIT < memory["store"] < LIMIT + 2 * len(VALUE)
    assert memory["refused"] == 1
    for me in (master, follower):
        assert cell.ask(me, b"SET new 1") == REFUSED
        assert cell.ask(me, b"GET new") == b"$-1\r\n"
        assert cell.ask(me, b"GET k0") == b"$1000\r\n" + VALUE + b"\r\n"
    assert cell.ask(follower, b"DEL k0 k1 k2") == b":3\r\n"
    assert cell.ask(follower, b"SET new 1") == b"+OK\r\n"
    assert cell.ask(follower, b"FLUSHALL") == b"+OK\r\n"
    assert cell.write_until(master, REFUSED, VALUE) > 80


def test_only_the_limit_of_the_master_counts(core: str) -> None:
    cell = Cell(core, redirect=2).start()
    master = cell.master()
    for me in cell.others(master):
        cell.replicas[me].limit_memory(1)
    for i in range(20):
        assert cell.ask(cell.others(master)[0], b"SET k%d %b" % (i, VALUE)) == b"+OK\r\n"
    cell.settle()
    assert len({replica.status()["state_sum"] for replica in cell.replicas.values()}) == 1
    cell.stop(master)
    assert cell.ask(cell.master(*cell.others(master)), b"SET new 1") == REFUSED


@pytest.mark.parametrize("write", [b"SET %d " + VALUE, b"COPY large %d", b"SETRANGE %d 20000 x", b"MSET a%d 1 b%d 2"])
def test_writes_under_way_count(core: str, write: bytes) -> None:
    """They all come before any of them is applied."""
    cell = Cell(core, memory_bytes_max=LIMIT).start()
    master = cell.master()
    assert cell.ask(master, b"SET large %b" % (20 * VALUE)) == b"+OK\r\n"
    cell.settle()
    cell.replies[master] = b""
    cell.feed_client(master, *[write % ((i,) * write.count(b"%d")) for i in range(2000)], b"ECHO end")
    cell.until(lambda: cell.replies[master].endswith(b"end\r\n"))
    assert REFUSED in cell.replies[master]
    memory = cell.replicas[master].memory()
    assert LIMIT < memory["store"] and memory["entries"] < LIMIT + 21_000


@pytest.mark.parametrize("write", [b"SET large %b" % (20 * VALUE), b"SETRANGE large 19000 x", b"SETBIT large 150000 1"])
def test_writes_wait_for_those_that_may_need_no_memory(core: str, write: bytes) -> None:
    cell = Cell(core, memory_bytes_max=LIMIT).start()
    master = cell.master()
    assert cell.ask(master, b"SET large %b" % (20 * VALUE)) == b"+OK\r\n"
    cell.settle()
    cell.replies[master] = b""
    cell.feed_client(master, *[write] * 50, b"MULTI", b"SET a 1", b"EXEC", b"ECHO end")
    cell.until(lambda: cell.replies[master].endswith(b"end\r\n"))
    assert b"-" not in cell.replies[master]


@pytest.mark.parametrize("core", CORES)
def test_an_almost_full_store_is_not_slow(core: str) -> None:
    """Its values are replaced all the time, and need no more memory."""
    cell, value = Cell(core, memory_bytes_max=LIMIT).start(), VALUE[:100]
    master = cell.master()
    cell.write_until(master, REFUSED, value)
    assert cell.ask(master, b"DEL k0 k1") == b":2\r\n"
    cell.settle()
    before, cell.replies[master] = cell.replicas[master].status()["instance_applied"], b""
    cell.feed_client(master, *[b"SET k%d %b" % (i, value) for i in range(2, 102)], b"ECHO end")
    cell.until(lambda: cell.replies[master].endswith(b"end\r\n"))
    assert cell.replies[master].count(b"+OK") == 100
    assert cell.replicas[master].status()["instance_applied"] < before + 30


@pytest.mark.parametrize("core", CORES)
def test_writes_wait_for_the_memory_of_expired_keys(core: str) -> None:
    """More keys expire than one log entry removes."""
    cell = Cell(core, memory_bytes_max=3 * LIMIT).start()
    master = cell.master()
    at = cell.wall_ms(master) + 300
    cell.feed_client(master, *[b"SET k%d 1 PXAT %d" % (i, at) for i in range(3 * REMOVED_KEYS + 500)], b"ECHO end")
    cell.until(lambda: cell.replies[master].endswith(b"end\r\n"))
    assert REFUSED in cell.replies[master]
    full = cell.replicas[master].memory()["entries"]
    cell.until(lambda: cell.replicas[master].memory()["entries"] < full)
    assert cell.ask(master, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$200000\r\n" + 200 * VALUE) == b"+OK\r\n"
    assert cell.replicas[master].memory()["store"] > 3 * LIMIT
    assert cell.ask(master, b"SET a 1") == b"+OK\r\n"


def transaction(*commands: bytes) -> list[bytes]:
    return [b"MULTI", *commands, b"EXEC"]


def roomy_cell(core: str) -> tuple[Cell, int]:
    """Return a cell that has a sorted set of 200 kB and a limit of 2 MB, and its master, which has two clients."""
    cell = Leveled(core, memory_bytes_max=20 * LIMIT).ready()
    cell.until(lambda: not cell.ask(cell.master(), b"ZCARD z").startswith(b"-"))
    master = cell.master()
    assert cell.ask(master, b"ZADD z " + b" ".join(b"1 %d%b" % (n, VALUE) for n in range(50))) == b":50\r\n"
    assert cell.ask(master, b"ZADD z " + b" ".join(b"2 %b%d" % (VALUE, n) for n in range(50))) == b":50\r\n"
    cell.replies[master] = b""
    cell.replicas[master].open_client(CLIENT + 1)
    return cell, master


def last_replies(core: str, requests: list[bytes]) -> tuple[bytes, int]:
    """Return the replies in that cell, and its memory afterwards."""
    cell, master = roomy_cell(core)
    cell.feed_client(master, *requests, b"ECHO end")
    cell.until(lambda: cell.replies[master].endswith(b"end\r\n"))
    return cell.replies[master], cell.replicas[master].memory()["store"]


COPIES = [b"COPY z %d" % n for n in range(30)]
MULTIPLYING = {
    "COPY": transaction(*COPIES),
    "a pending source": [b"RENAME z y", *transaction(*(copy.replace(b"z", b"y") for copy in COPIES))],
    "ZUNIONSTORE": transaction(*(b"ZUNIONSTORE %d 1 z" % n for n in range(20))),
    "ZRANGESTORE": transaction(*(b"ZRANGESTORE %d z 0 -1" % n for n in range(20))),
    "SORT": transaction(*(b"SORT z ALPHA STORE %d" % n for n in range(40))),
    "SETRANGE": [b"SETRANGE s 5000000 x"],
    "BITOP": transaction(b"SETBIT s 4000000 1", *(b"BITOP NOT %d s" % n for n in range(9))),
    "ELSE": [b"FPL.MULTIOP IF ABSENT z THEN 2 DEL z" + b"".join(b" ELSE 3 " + copy for copy in COPIES)],
    "a script": [b"EVAL \"for n = 1, 30 do redis.call('COPY', 'z', n) end\" 0"],
}
HARMLESS = {
    "one target": transaction(*[b"COPY z y REPLACE"] * 30),
    "one bitmap": transaction(*(b"SETBIT s %d 1" % (4_000_000 + n) for n in range(30))),
    "deleted again": transaction(*COPIES, b"DEL " + b" ".join(b"%d" % n for n in range(30))),
    "a flush": [b"SETRANGE s 1500000 x", *transaction(b"FLUSHALL", b"SETRANGE t 1900000 x", b"SETRANGE t 1900000 y")],
    "a failed test": [b"FPL.MULTIOP IF ABSENT z" + b"".join(b" THEN 3 " + copy for copy in COPIES)],
    "a script": [b"EVAL \"for n = 1, 30 do redis.call('COPY', 'z', n) redis.call('DEL', n) end\" 0"],
}


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("case", MULTIPLYING)
def test_no_request_takes_the_memory_far_beyond_the_limit(core: str, case: str) -> None:
    replies, memory = last_replies(core, MULTIPLYING[case])
    assert b"-OOM nothing was done" in replies and memory < 3 * LIMIT


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("case", HARMLESS)
def test_a_request_that_only_might_is_not_refused(core: str, case: str) -> None:
    replies, _ = last_replies(core, HARMLESS[case])
    assert b"\n-" not in b"\n" + replies


@pytest.mark.parametrize("core", CORES)
def test_a_retry_in_a_session_is_not_tried_after_its_first_copy_has_run(core: str) -> None:
    cell, master = roomy_cell(core)
    cell.ask(master, b"EVAL return 0")  # so that it is stored, and writes nothing the next time
    session = cell.ask(master, b"FPL.SESSION OPEN").split()[1]
    once = b"FPL.SESSION %b 1 FPL.MULTIOP IF ABSENT done THEN 3 SET done 1" % session
    once += b"".join(b" ELSE 3 " + copy for copy in COPIES)
    cell.replies[master] = b""
    cell.feed_client(master, b"DEL done", b"EVAL return 0")  # both copies then wait in line behind the script
    cell.replicas[master].open_client(CLIENT + 2)
    for client in CLIENT + 1, CLIENT + 2:
        cell.replicas[master].feed_client(client, once + b"\r\n")
    cell.until(lambda: cell.replies[master].count(b"+OK") == 2 or b"-OOM" in cell.replies[master])
    assert cell.replies[master].count(b"*2\r\n*1\r\n:1\r\n*1\r\n+OK\r\n") == 2


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("other", [
    b"EVAL \"return 'other'\" 0", b"FPL.MULTIOP THEN 2 ECHO other" + b" THEN 4 COPY z y REPLACE" * 30,
], ids=["a script", "a trial"])  # fmt: skip
def test_a_pipeline_of_refused_writes_does_not_keep_others_waiting(core: str, other: bytes) -> None:
    cell, master = roomy_cell(core)
    cell.feed_client(master, *[b"SETRANGE s 5000000 x"] * 60)
    cell.replicas[master].feed_client(CLIENT + 1, other + b"\r\n")
    cell.until(lambda: b"other" in cell.replies[master] and cell.replies[master].count(b"-OOM") == 60)
    assert cell.replies[master].partition(b"other")[0].count(b"-OOM") < 15  # two batches


PARTS = {
    b"FPL.MULTIOP THEN 3 SET a 1": REFUSED,
    b"FPL.MULTIOP IF ABSENT a THEN 2 GET a ELSE 3 SET a 1": REFUSED,
    b"FPL.MULTIOP THEN 2 DEL k0 THEN 2 GET a": b"*2\r\n*0\r\n*2\r\n:1\r\n$-1\r\n",
    b"FPL.SESSION %b 1 SET a 1": REFUSED,
    b"FPL.SESSION %b 1 FPL.MULTIOP THEN 3 SET a 1": REFUSED,
    b"FPL.SESSION %b 1 DEL k0": b":1\r\n",
}


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("request_", PARTS)
def test_each_part_of_a_request_counts(core: str, request_: bytes) -> None:
    cell, master = full_cell(core)
    if b"%b" in request_:
        session = cell.ask(master, b"FPL.SESSION OPEN").split(b"\r\n")[1]
        assert cell.ask(master, request_ % session) == PARTS[request_]
    else:
        assert cell.ask(master, request_) == PARTS[request_]


@pytest.mark.parametrize("core", CORES)
def test_a_transaction_at_another_replica_is_refused_at_its_end(core: str) -> None:
    cell, master = full_cell(core)
    follower = cell.others(master)[0]
    for line, reply in {b"MULTI": b"+OK\r\n", b"SET a 1": b"+QUEUED\r\n", b"EXEC": REFUSED_EXEC}.items():
        assert cell.ask(follower, line) == reply
    for line, reply in {b"MULTI": b"+OK\r\n", b"DEL k0": b"+QUEUED\r\n", b"EXEC": b"*1\r\n:1\r\n"}.items():
        assert cell.ask(follower, line) == reply


@pytest.mark.parametrize("core", CORES)
def test_a_repeated_request_gets_its_first_reply(core: str) -> None:
    """It was executed while there was memory. One that was not, or whose session is gone, is refused."""
    cell = Cell(core, redirect=2).start()
    master = cell.master()
    session = cell.ask(master, b"FPL.SESSION OPEN").split(b"\r\n")[1]
    once = b"FPL.SESSION %b %d INCR n"
    assert cell.ask(master, once % (session, 2)) == b":1\r\n"
    for replica in cell.replicas.values():
        replica.limit_memory(1)
    for me in (master, cell.others(master)[0]):
        assert cell.ask(me, once % (session, 2)) == b":1\r\n"
        assert cell.ask(me, once % (session, 3)) == REFUSED
        assert cell.ask(me, once % (session, 1)).startswith(b"-ERR nothing was done: this session has had a later")
        assert cell.ask(me, once % (b"none", 1)).startswith(b"-NOSESSION ")
    assert cell.get(master, b"n") == b"1"


def test_both_cores_count_the_same() -> None:
    seen = []
    for core in ("cython", "python"):
        cell, master = full_cell(core, window=1)
        cell.feed_client(master, b"MULTI", b"SET a 1", b"FLUSHALL")
        for i in range(30):
            cell.ask(cell.others(master)[0], b"SET key%d %b EX 100" % (i, i * b"y"))
        cell.ask(cell.others(master)[0], b"SET large %b" % (200 * VALUE))
        cell.settle()
        cell.run(100_000)
        seen.append([replica.memory() for replica in cell.replicas.values()])
        assert all(one == other for one, other in (replica.weighed() for replica in cell.replicas.values()))
    assert seen[0] == seen[1]


def test_old_entries_in_the_log_do_not_count_for_long() -> None:
    seen = []
    for core in ("cython", "python"):
        cell = Cell(core).start()
        master = cell.master()
        for i in range(12):
            large = 1000 * VALUE + i * b"x"
            assert cell.ask(master, b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$%d\r\n%b" % (len(large), large)) == b"+OK\r\n"
        seen.append(cell.replicas[master].memory())
        assert 7_000_000 < seen[-1]["log"] < 9_000_000
        assert seen[-1]["used"] == sum(seen[-1][part] for part in ("store", "sessions", "log", "clients"))
    assert seen[0] == seen[1]


# --- the default
GIB = 1 << 30


@pytest.mark.parametrize(
    ("own", "files", "limit"),
    [
        ("", {}, None),
        ("", {"memory.max": "1000"}, 1000),  # in a container
        ("0::/a/b", {"a/b/memory.max": "max", "a/memory.max": "2000", "memory.max": "max"}, 2000),
        ("0::/a", {"a/memory.max": "2000", "a/memory.high": "1500"}, 1500),  # MemoryHigh of systemd
        ("5:memory:/", {"memory/memory.stat": "cache 1\nhierarchical_memory_limit 2500"}, 2500),
        ("0::/../other", {"memory.max": "3000"}, 3000),
        ("4:cpu:/\n5:memory,x:/a", {"memory/a/memory.limit_in_bytes": "4000", "a/memory.max": "1"}, 4000),
        ("5:memory:/a", {"memory/memory.limit_in_bytes": "9223372036854771712"}, None),
    ],
)
def test_memory_of_this_process(tmp_path: Path, own: str, files: dict[str, str], limit: int | None) -> None:
    for name, text in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(f"{text}\n")
    (tmp_path / "own").write_text(own)
    machine = memory_bytes(tmp_path / "nothing", tmp_path / "nothing")
    assert machine > GIB // 4
    assert memory_bytes(tmp_path, tmp_path / "own") == (limit or machine)


@pytest.mark.parametrize("mib", [0, 64, 128, 256, 512, 1024, 2048, 1 << 20])
def test_the_default_leaves_memory_for_the_process_and_a_snapshot(mib: int) -> None:
    limit = data_limit(mib << 20)
    assert limit + min(limit, 256 << 20) + PROCESS_BYTES <= mib << 20 or limit == DATA_BYTES_MIN
    assert limit == (mib << 20) * 3 // 4 or mib < 2048


HOSTS = {  # where the replicas are, and how many of them share the memory of the first
    ("127.0.0.1", "127.0.0.1", "127.0.0.1"): 3, ("127.0.0.1", "localhost", "[::1]"): 3,
    ("10.0.0.1", "10.0.0.2", "10.0.0.3"): 1, ("one", "one", "two"): 2,
}  # fmt: skip


@pytest.mark.parametrize("hosts", HOSTS)
def test_replicas_on_one_machine_share_its_memory(hosts: tuple[str, ...]) -> None:
    text = '[cell]\nname = "c"\nid = 1\ninsecure = true\n'
    for i, host in enumerate(hosts):
        text += f'[[replica]]\nname = "r{i}"\ndata = "{i}"\n'
        text += "".join(f'{use} = "{host}:{port}{i}"\n' for use, port in (("client", 1), ("peer", 2), ("admin", 3)))
    cell = parse_config(text, Path("/c.toml"))
    assert cell.computed(BY_NAME["maxmemory"], "r0", 24 * GIB) == 18 * GIB // HOSTS[hosts]
    default = cell.computed(BY_NAME["maxmemory"], "r0", memory_bytes())
    assert replica_config(cell, "r0", 1)["memory_bytes_max"] == default
    limited = parse_config(text + "[limits]\nmemory_bytes_max = 5\n", Path("/c.toml"))
    assert replica_config(limited, "r0", 1)["memory_bytes_max"] == 5


# --- the log of the process
@pytest.mark.parametrize(("limits", "used", "refused", "levels"), [
    ([10], [5], [0], []),
    ([10] * 2, [1, 1], [0, 1], []),  # one request was too large
    ([10] * 5, [5, 11, 11, 10, 11], [0, 0, 3, 3, 5], ["warning"]),
    ([10] * 4, [5, 10, 10, 10], [0, 1, 1, 1], ["warning", "info"]),
    ([data_limit(128 << 20), 100 << 20, 100 << 20, 0], [0] * 4, [0] * 4, ["warning"]),  # the second one does not fit
])  # fmt: skip
def test_the_log_says_when_the_memory_is_full(
    monkeypatch: pytest.MonkeyPatch, limits: list[int], used: list[int], refused: list[int], levels: list[str]
) -> None:
    monkeypatch.setattr(monitors, "memory_bytes", lambda: 128 << 20)
    memory = ({"limit": a, "store": b, "refused": c} for a, b, c in zip(limits, used, refused, strict=True))
    loop = SimpleNamespace(call_later=lambda *_: None, time=count(0, 0.6 * monitors.CALM_S).__next__)
    monitor = monitors.FullMemory(loop, SimpleNamespace(memory=memory.__next__))
    with capture_logs() as logs:
        for _ in limits:
            monitor.start()  # checks once
    assert [line["log_level"] for line in logs] == levels


def test_the_limit_ends_with_the_setting(core: str) -> None:
    cell, master = full_cell(core)
    cell.replicas[master].limit_memory(0)
    assert cell.replicas[master].memory()["limit"] == 0
    assert cell.ask(master, b"SET new 1") == b"+OK\r\n"
