"""Steady loads of every write command on large values defeat no bound.

Under each of them snapshots succeed, disk and resident memory stay bounded, and a restarted replica catches up. A
command that is new in `spec/commands.py` fails the first test until it has a load here.
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from threading import Event, Thread
from typing import NamedTuple

import pytest
import redis
from tests.kit.examples import MAKING, ROWS

from fastpaxos_live.cli.application import run
from fastpaxos_live.spec.commands import COMMANDS
from fastpaxos_live.testing import HOST, LONG_LEASE, Cell, wait_until

MIB = 1 << 20
FUTURE_S = 4_000_000_000  # since 1970
SEGMENT_BYTES = SNAPSHOT_LOG_BYTES = 4 * MIB
MEMORY_SLACK = 200 * MIB  # Python, the log in memory, and the buffers of clients and peers
PAUSE_S = 0.03  # of a load between two rounds

Request = tuple[object, ...]


class Turn(NamedTuple):
    """What a load needs to make the requests for one key."""

    key: str
    number: int  # of the round
    value: bytes
    dump: bytes  # of that value
    session: bytes  # a new one

    @property
    def other(self) -> str:
        return f"other {self.key}"

    @property
    def made(self) -> Request:
        """A short request that recreates the value."""
        return "SETRANGE", self.key, len(self.value) - 1, "x"

    @property
    def place(self) -> int:
        return self.number * 4099 % (len(self.value) - 8)


def counting(*request: object) -> Callable[[Turn], list[Request]]:
    """Return the load of a command for numbers. Its request for a large value goes through the log, too."""
    return lambda t: [(request[0], key, *request[1:]) for key in (t.key, f"count {t.key}")]


# Each leaves the keys as large as it found them, so that it can go on forever.
LOADS: dict[str, Callable[[Turn], list[Request]]] = {
    "append": lambda t: [("APPEND", t.key, "x")],
    "bitfield": lambda t: [("BITFIELD", t.key, "INCRBY", "u8", 8 * t.place, 1, "SET", "u8", 0, 7)],
    "bitop": lambda t: [("BITOP", "NOT", t.key, t.key)],
    "copy": lambda t: [("COPY", t.key, t.other), ("COPY", t.other, t.key, "REPLACE"), ("DEL", t.other)],
    "decr": counting("DECR"),
    "decrby": counting("DECRBY", 2),
    "del": lambda t: [("DEL", t.key), t.made],
    "delex": lambda t: [("DELEX", t.key, "IFDNE", "0" * 16), t.made],
    "delifeq": lambda t: [("SET", t.key, t.value), ("DELIFEQ", t.key, t.value), t.made],
    "exec": lambda t: [("MULTI",), ("DEL", t.key), t.made, ("EXPIRE", t.key, 3600), ("EXEC",)],
    "expire": lambda t: [("EXPIRE", t.key, 3600)],
    "expireat": lambda t: [("EXPIREAT", t.key, FUTURE_S + t.number)],
    "flushall": lambda t: [("FLUSHALL",)] * (t.key == "key 0") + [t.made],
    "flushdb": lambda t: [("FLUSHDB",)] * (t.key == "key 0") + [t.made],
    "fpl.multiop": lambda t: [("FPL.MULTIOP", "IF", "PRESENT", t.key, "THEN", 2, "DEL", t.key, "THEN", 4, *t.made)],
    "fpl.session": lambda t: [("FPL.SESSION", t.session, 1 + int(t.key.split()[1]), "SETRANGE", t.key, t.place, "s")],
    "getdel": lambda t: [("GETDEL", t.key), t.made],
    "getex": lambda t: [("GETEX", t.key, "EX", 3600)],
    "getset": lambda t: [("GETSET", t.key, t.value)],
    "incr": counting("INCR"),
    "incrby": counting("INCRBY", 2),
    "incrbyfloat": counting("INCRBYFLOAT", 2),
    "increx": counting("INCREX", "EX", 3600),
    "move": lambda t: [("MOVE", t.key, 1), ("SELECT", 1), ("MOVE", t.key, 0), ("SELECT", 0)],
    "mset": lambda t: [("MSET", t.key, t.value, "small", t.number)],
    "msetex": lambda t: [("MSETEX", 2, t.key, t.value, "small", t.number, "EX", 3600)],
    "msetnx": lambda t: [("DEL", t.key), ("MSETNX", t.key, t.value)],
    "persist": lambda t: [("EXPIRE", t.key, 3600), ("PERSIST", t.key)],
    "pexpire": lambda t: [t.made, ("PEXPIRE", t.key, 20)],  # it does expire
    "pexpireat": lambda t: [("PEXPIREAT", t.key, 1), t.made],
    "psetex": lambda t: [("PSETEX", t.key, 3_600_000, t.value)],
    "rename": lambda t: [("RENAME", t.key, t.other), ("RENAME", t.other, t.key)],
    "renamenx": lambda t: [("RENAMENX", t.key, t.other), ("RENAMENX", t.other, t.key)],
    "restore": lambda t: [("RESTORE", t.key, 0, t.dump, "REPLACE")],
    "set": lambda t: [("SET", t.key, t.value)],
    "setbit": lambda t: [("SETBIT", t.key, 8 * t.place, 1), ("SETBIT", t.key, 8 * t.place, 1)],  # once without effect
    "setex": lambda t: [("SETEX", t.key, 3600, t.value)],
    "setnx": lambda t: [("DEL", t.key), ("SETNX", t.key, t.value)],
    "setrange": lambda t: [("SETRANGE", t.key, t.place, t.number % 1000)],
    "swapdb": lambda t: [("SWAPDB", 0, 1), ("SETBIT", "swapped", 0, t.number & 1), ("SWAPDB", 0, 1), t.made],
    "unlink": lambda t: [("UNLINK", t.key), t.made],
}

# The loads on collections, by the request that makes one. {v} is a long member, {k} the key, and {o} another one.
ON_COLLECTIONS = {
    "HSET {k} f {v}": "HDEL {k} f | HINCRBY {k} n 1 | HINCRBYFLOAT {k} r 0.5 | HMSET {k} f {v} | HSET {k} g 1 | "
    "HSETNX {k} g 1 | HEXPIRE {k} 9 FIELDS 1 f | HEXPIREAT {k} 1 FIELDS 1 f | HGETDEL {k} FIELDS 1 f | "
    "HGETEX {k} EX 9 FIELDS 1 f | HPERSIST {k} FIELDS 1 f | HPEXPIRE {k} 1 FIELDS 1 f | HPEXPIREAT {k} 1 FIELDS 1 f | "
    "HSETEX {k} EX 9 FIELDS 1 g {v}",
    "RPUSH {k} {v} x": "BLMOVE {k} {o} LEFT LEFT 1 | BLMPOP 1 1 {k} LEFT | BLPOP {k} 1 | BRPOP {k} 1 | "
    "BRPOPLPUSH {k} {o} 1 | LINSERT {k} AFTER x y | LMOVE {k} {o} LEFT LEFT | LMPOP 1 {k} LEFT | LPOP {k} | "
    "LPUSH {k} y | LPUSHX {k} y | LREM {k} 0 {v} | LSET {k} 1 {v} | LTRIM {k} 1 1 | RPOP {k} 2 | "
    "RPOPLPUSH {k} {o} | RPUSH {k} y | RPUSHX {k} y | SORT {k} ALPHA STORE {o}",
    "SADD {k} {v}": "SADD {k} x | SDIFFSTORE {o} {k} none | SINTERSTORE {o} {k} {k} | SMOVE {k} {o} {v} | SPOP {k} | "
    "SREM {k} {v} | SUNIONSTORE {o} {k} {k}",
    "GEOADD {k} 1 1 {v}": "BZMPOP 1 1 {k} MIN | BZPOPMAX {k} 1 | BZPOPMIN {k} 1 | GEOADD {k} 2 2 {v} | "
    "GEORADIUS {k} 1 1 9 km STORE {o} | GEORADIUSBYMEMBER {k} {v} 9 km STORE {o} | "
    "GEOSEARCHSTORE {o} {k} FROMLONLAT 1 1 BYRADIUS 9 km | ZADD {k} 1 {v} | ZDIFFSTORE {o} 1 {k} | ZINCRBY {k} 1 {v} | "
    "ZINTERSTORE {o} 2 {k} {k} | ZMPOP 1 {k} MAX | ZPOPMAX {k} | ZPOPMIN {k} | ZRANGESTORE {o} {k} 0 -1 | "
    "ZREM {k} {v} | ZREMRANGEBYLEX {k} - + | ZREMRANGEBYRANK {k} 0 -1 | ZREMRANGEBYSCORE {k} 0 inf | "
    "ZUNIONSTORE {o} 2 {k} {k}",
    "PFADD {k} {v}": "PFADD {k} x | PFDEBUG TODENSE {k} | PFMERGE {o} {k}",
    "XADD {k} 1 f {v}; XGROUP CREATE {k} g 0; XREADGROUP GROUP g c STREAMS {k} >": "XACK {k} g 1 | XADD {k} * f v | "
    "XAUTOCLAIM {k} g d 0 0 | XCLAIM {k} g d 0 1 | XDEL {k} 1 | XREADGROUP GROUP g c STREAMS {k} 0 | XSETID {k} 2 | "
    "XTRIM {k} MAXLEN 0 | XACKDEL {k} g IDS 1 1 | XDELEX {k} DELREF IDS 1 1 | XNACK {k} g FAIL IDS 1 1",
}  # fmt: skip


def on_collection(making: str, command: str) -> Callable[[Turn], list[Request]]:
    """Return a load that puts a collection in the place of the value, runs the command, and puts the value back."""

    def load(t: Turn) -> list[Request]:
        names = {"{k}": t.key, "{o}": t.other, "{v}": t.value}
        lines = f"DEL {{k}}; {making}; {command}; DEL {{k}} {{o}}".split("; ")
        return [*(tuple(names.get(word, word) for word in line.split()) for line in lines), t.made]

    return load


LOADS |= {
    command.split()[0].lower(): on_collection(making, command)
    for making, commands in ON_COLLECTIONS.items()
    for command in commands.split(" | ")
}
LOADS |= {row.name: on_collection(MAKING[row.group], row.example) for row in ROWS if "write" in row.flags.split()}


class Load(Thread):
    """A client that sends rounds of pipelines, each for all keys, to the master."""

    def __init__(self, cell: Cell, names: list[str], sizes: list[int]) -> None:
        super().__init__()
        self.cell, self.names, self.sizes = cell, names, sizes
        self.replica = cell.master()  # which hands over if it is starved
        self.rounds = 0
        self.errors: set[str] = set()
        self.ends = Event()

    def run(self) -> None:
        with self.cell.client(self.replica) as client:
            values = {size: bytes(size - 1) + b"x" for size in self.sizes}
            dumps = {size: client.dump(f"key {self.sizes.index(size)}") for size in values}
            while not self.ends.wait(PAUSE_S):
                self._round(client, values, dumps)

    def _round(self, client: redis.Redis, values: dict[int, bytes], dumps: dict[int, bytes]) -> None:
        load, pipeline = LOADS[self.names[self.rounds % len(self.names)]], client.pipeline(transaction=False)
        session = client.execute_command("FPL.SESSION", "OPEN")
        for key, size in enumerate(self.sizes):
            for request in load(Turn(f"key {key}", self.rounds, values[size], dumps[size], session)):
                pipeline.execute_command(*request)
        pipeline.execute_command("FPL.SESSION", "CLOSE", session)
        self.errors |= {str(reply) for reply in pipeline.execute(raise_on_error=False) if isinstance(reply, Exception)}
        self.rounds += 1


@contextmanager
def loaded(cell: Cell, names: list[str], sizes: list[int]) -> Iterator[Load]:
    with cell.client(cell.master()) as client:
        for key, size in enumerate(sizes):
            client.setrange(f"key {key}", size - 1, "x")
    load = Load(cell, names, sizes)
    load.start()
    try:
        wait_until(lambda: load.rounds, "the load")
        yield load
        assert load.is_alive()
    finally:
        load.ends.set()
        load.join()
    assert {error for error in load.errors if not error.startswith("value is not")} == set()


def peak_memory(cell: Cell, i: int) -> int:
    lines = Path(f"/proc/{cell.pid(i)}/status").read_text().splitlines()
    return next(int(line.split()[1]) << 10 for line in lines if line.startswith("VmHWM"))


def check_snapshots(cell: Cell, load: Load, rounds: int) -> None:
    """All replicas take one snapshot after the other, and none fails. The last two leave nothing of the log before."""
    positions: list[dict[int, int]] = []
    while len(positions) < 3 or load.rounds < rounds:  # the first one may have begun already
        infos = {i: cell.info(i) for i in cell.ids}
        positions.append({i: info["log_position"] for i, info in infos.items()})
        for i in cell.ids:
            cell.client(i).bgsave(schedule=True)
        for i, info in infos.items():
            wait_until(lambda i=i, taken=info["rdb_saves"]: has_ended(cell, i, taken), f"a snapshot of r{i}")
        assert load.is_alive()

    def is_bounded(i: int) -> bool:
        taken = sum(path.stat().st_size for path in cell.data(i).iterdir())
        return taken < 3 * sum(load.sizes) + 3 * SEGMENT_BYTES + cell.info(i)["log_position"] - positions[-3][i]

    for i in cell.ids:
        wait_until(lambda i=i: is_bounded(i), f"a short log at r{i}")


def has_ended(cell: Cell, i: int, taken: int) -> bool:
    assert "no snapshot was taken" not in cell.log(i).read_text()
    return cell.info(i)["rdb_saves"] > taken


def check_catch_up(cell: Cell, load: Load, i: int) -> None:
    cell.kill(i)
    rounds = load.rounds
    wait_until(lambda: load.rounds > rounds + 3, "writes without it")
    cell.start(i)
    for _ in range(2):  # the entries that were chosen while it caught up, too
        chosen = cell.info(cell.master())["instance_committed"]
        wait_until(lambda at=chosen: cell.revive() or cell.info(i)["instance_applied"] >= at, f"r{i} to catch up")


def observe(directory: Path, names: list[str], sizes: list[int], rounds: int) -> None:
    limits = {"segment_bytes": SEGMENT_BYTES, "snapshot_log_bytes": SNAPSHOT_LOG_BYTES, "undo_s": 0}
    with Cell(directory, limits=limits, lease=LONG_LEASE) as cell:
        with loaded(cell, names, sizes) as load:
            check_snapshots(cell, load, rounds)
            for i in cell.ids:  # the data, and at most one older state of it
                assert peak_memory(cell, i) < 2 * sum(sizes) + MEMORY_SLACK
            check_catch_up(cell, load, min({*cell.ids} - {cell.master(), load.replica}))
        wait_until(lambda: cell.revive() or len({cell.info(i)["state_checksum"] for i in cell.ids}) == 1, "agreement")


def test_each_write_command_has_a_load() -> None:
    writes = {name for name, command in COMMANDS.items() if "write" in command.flags.split()}
    assert set(LOADS) == writes - {"fpl.follow"} | {"exec"}  # which has no value
    for name, load in LOADS.items():
        assert name.upper() in [request[0] for request in load(Turn("key 0", 0, bytes(100), b"", b""))]


@pytest.mark.long
def test_all_write_commands_in_turn(tmp_path: Path) -> None:
    observe(tmp_path, [*LOADS], [100_000] * 10 + [MIB] * 2, rounds=len(LOADS))


@pytest.mark.long(only=2)
@pytest.mark.parametrize("name", LOADS)
def test_one_write_command(tmp_path: Path, name: str) -> None:
    observe(tmp_path, [name], [100_000] * 100 + [4 * MIB] * 2, rounds=30)


def test_a_short_log_with_much_work_triggers_a_snapshot(tmp_path: Path) -> None:
    """A start would have to do that work again."""
    with Cell(tmp_path, 1, limits={"snapshot_log_bytes": MIB}) as cell, cell.client(1) as client:
        client.setrange("key", MIB, "x")
        for _ in range(100):
            client.copy("key", "other", replace=True)
        wait_until(lambda: cell.info(1)["rdb_saves"], "a snapshot")
        assert cell.info(1)["log_position"] < MIB // 10


@pytest.mark.long
@pytest.mark.parametrize("name", ["setrange", "del", "flushall"])
def test_a_load_that_changes_more_than_a_snapshot_may_keep(tmp_path: Path, name: str) -> None:
    """Attempts may be aborted for their memory, but one of three succeeds, and the client notices nothing of that."""
    with Cell(tmp_path / "cell", 1, limits={"snapshot_log_bytes": 0}) as cell:
        with loaded(cell, [name], [4 * MIB] * 100):
            assert run(["backup", f"{HOST}:{cell.ports[1]}", str(tmp_path / "backup")]) == 0
        assert cell.info(1)["total_forks"] == cell.info(1)["rdb_saves"]
        assert cell.log(1).read_text().count("a snapshot begins again") <= 2 * cell.info(1)["rdb_saves"]
