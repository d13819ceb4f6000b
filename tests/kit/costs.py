"""Requests that take as long as the master allows, for each command on data and each size of values.

tests/core/commands/test_costs.py checks that no command is missing;
tests/cell/test_costs.py compares them with the clock.
"""

from collections.abc import Iterator
from functools import lru_cache
from time import thread_time
from typing import NamedTuple

from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.codec.rdb import pack
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import DATABASES_MAX, REQUEST_KEYS_MAX, VALUE_BYTES_MAX
from fastpaxos_live.spec.operations import PARTS_MAX
from fastpaxos_live.testing import request

KIB, MIB = 1 << 10, 1 << 20

# In a command, {k} is each key of the store in turn, {n} a new name each time, and {far} the last bit of a value.
ON_KEYS = [
    "APPEND {k} x", "BITCOUNT {k}", "BITFIELD {k} INCRBY i64 1 1", "BITFIELD_RO {k} GET i64 1", "BITOP NOT {n} {k}",
    "BITOP XOR {k} {k} {k}", "BITPOS {k} 1", "COPY {k} {n}", "DEBUG DIGEST-VALUE {k}", "DEBUG OBJECT {k}", "DECR {n}",
    "DECRBY {k} 1", "DEL {k}", "DUMP {k}", "EXISTS {k}", "EXPIRE {k} 1000", "EXPIREAT {k} 1", "EXPIRETIME {k}",
    "FPL.VERSION {k}", "GET {k}", "GETBIT {k} 1", "GETDEL {k}", "GETEX {k} EX 1000", "GETRANGE {k} 0 -1",
    "GETSET {k} v", "INCR {k}", "INCRBY {n} 1", "INCRBYFLOAT {n} 1.5", "LCS {k} one IDX", "LCS one {k}",
    "MEMORY USAGE {k}", "MGET {k} {k}", "MOVE {k} 1", "MSET {k} v {n} v", "MSETNX {n} v {k} v", "OBJECT ENCODING {k}",
    "PERSIST {k}", "PEXPIRE {k} 1000000", "PEXPIREAT {k} 9000000000000", "PEXPIRETIME {k}", "PSETEX {k} 1000000 v",
    "PTTL {k}", "RENAME {k} {n}", "RENAMENX {k} {n}", "RESTORE {k} 0 {dump} REPLACE", "SET {k} v GET",
    "SETBIT {k} {far} 1", "SETBIT {n} {far} 1", "SETEX {n} 1000 v", "SETNX {k} v", "SETRANGE {k} 1 x", "STRLEN {k}",
    "SUBSTR {k} 1 -1", "TOUCH {k}", "TTL {k}", "TYPE {k}", "UNLINK {k}", "DEL {k}; SETBIT {k} {far} 1",
    "FLUSHDB; SETBIT {k} {far} 1", "SETBIT {k} 1 1; FPL.VERSION {k}", "SWAPDB 0 1; GET {k}",
    "FPL.CURSOR", "FPL.STOPCHANGES",
    "PUBLISH {k} m", "SPUBLISH {k} m",
    "DELIFEQ {k} 0123456789abcdef", "SETBIT key:0 {far} 1", "APPEND key:0 x", "BITFIELD key:0 INCRBY i64 32760 1",
    "SETRANGE key:0 4095 xx; EXPIRE key:0 1000", "SET key:0 v; SETBIT key:0 131071 1; SETBIT key:0 1 1",
]  # fmt: skip
ON_ALL = ["DBSIZE", "FLUSHALL", "FPL.EPOCH", "KEYS *1*2*", "RANDOMKEY", "SCAN 0 COUNT 4096 MATCH *1*2*", "SWAPDB 0 1"]
ON_MANY = ["DEL {k}", "EXISTS {k}", "MGET {k}", "MSET {k} v", "MSET {n} v", "MSETNX {n} v", "UNLINK {k}", "WATCH {k}"]
SPECIAL = [  # the requests before, and the commands
    ("SET f 1e308", "INCRBYFLOAT f " + "1" * 390 + "e-430"),
    ("SET f 1e308", "INCRBYFLOAT f 1"),
    ("", "INCRBYFLOAT {n} 1e308"),
    ("", "BITFIELD k" + " INCRBY i64 1 1" * 1000),
    ("SET a " + "ab" * KIB, "LCS a a IDX"),
    ("SET a " + "ab" * 32, "LCS a a IDX WITHMATCHLEN"),
    ("", "SET {n} " + "v" * 60_000),
    ("", "DEBUG POPULATE 10 {n}"),
    ("SET k v", "SCAN 0 MATCH " + "[!-~]" * 10_000),
]


class Store(NamedTuple):
    """The keys of a replica before a request."""

    keys: int
    value_bytes: int
    databases: int = 1


STORES = [Store(600_000, 16), Store(32_768, 4 * KIB), Store(1024, 128 * KIB), Store(16, VALUE_BYTES_MAX - KIB)]
EVERYWHERE = Store(80_000, 16, DATABASES_MAX)


class Case(NamedTuple):
    """Commands that are repeated in a transaction, or else the arguments that are repeated in one command."""

    store: Store
    commands: str
    before: str = ""
    alone: bool = False

    def name(self) -> str:
        kind = "one" if self.alone else "many"
        return f"{kind} {self.commands[:40]}, {self.store.keys} x {self.store.value_bytes} B {self.before[:12]}".strip()

    def most(self) -> int:
        """Return a number of repetitions that is not below the highest one that is accepted."""
        if self.alone:
            return REQUEST_KEYS_MAX
        return min(PARTS_MAX // len(self.commands.split("; ")), 32 * MIB // len(self.commands))

    def repetitions(self) -> Iterator[bytes]:
        """Yield each repetition as it is sent: its requests, or its arguments."""
        dump, names = pack(b"v"), {"far": 8 * self.store.value_bytes - 1, "dump": "{dump}"}
        commands = self.commands.partition(" ")[2] if self.alone else self.commands
        for number in range(self.most()):
            text = commands.format(k=f"key:{number * 7919 % self.store.keys}", n=f"new:{number}", **names).encode()
            lines = [[dump if word == b"{dump}" else word for word in line.split()] for line in text.split(b"; ")]
            sent = b"".join(request(*words) for words in lines)
            yield sent.partition(b"\n")[2] if self.alone else sent

    def requests(self, repetitions: list[bytes]) -> tuple[bytes, bytes]:
        """Return the requests that only queue commands, and the one that does the work."""
        if not self.alone:
            return request(b"MULTI") + b"".join(repetitions), request(b"EXEC")
        name, *arguments = self.commands.encode().split()
        head = b"*%d\r\n$%d\r\n%b\r\n" % (1 + len(arguments) * len(repetitions), len(name), name)
        return b"", head + b"".join(repetitions)


def cases() -> Iterator[Case]:
    for store in STORES:
        yield from (Case(store, commands, "SET one x") for commands in ON_KEYS)
        yield from (Case(store, command, alone=True) for command in ON_MANY)
    yield from (Case(Store(80_000, 16), commands) for commands in ON_ALL)
    yield from (Case(Store(1, 1), commands, before) for before, commands in SPECIAL)
    yield Case(EVERYWHERE, "SWAPDB 0 1; EXISTS" + " {k}" * 14)
    yield Case(EVERYWHERE, "SWAPDB 0 1; MGET {k} {n}")
    yield Case(EVERYWHERE, "WATCH {k}", alone=True)


class Alone(Cell):
    """A cell of one compiled replica that keeps no log, and of its replies only the number of lines and the start."""

    def __init__(self) -> None:
        super().__init__("cython", 1, request_bytes_max=16 * MIB, level_stored=LEVEL_MAX)
        self.lines = 0
        self.ready()

    def finish_disk(self, me: int) -> None:
        super().finish_disk(me)
        self.groups[me].clear()

    def hear(self, me: int, client: int, data: bytes) -> None:
        if not self.replies[me]:
            self.replies[me] = data[:200]
        self.lines += data.count(b"\n", 0, 2 * MIB)

    def prepare(self, requests: bytes, count: int) -> None:
        """Wait for that many replies of one line each."""
        self.lines = 0
        self.replicas[1].feed_client(CLIENT, requests)
        self.until(lambda: self.lines >= count)

    def fill(self, store: Store) -> None:
        """Add these keys."""
        for database in reversed(range(store.databases)):
            self.prepare(b"SELECT %d\r\n" % database, 1)
            for one in _filling(store):
                self.prepare(one, 1)

    def timed(self, case: Case, repetitions: list[bytes]) -> tuple[bytes, float]:
        """Return the beginning of the reply to a case, and the processor's seconds for it."""
        queued, last = case.requests(repetitions)
        if case.before:
            self.prepare(case.before.encode() + b"\r\n", 1)
        self.prepare(queued, 0 if case.alone else 1 + len(repetitions) * len(case.commands.split("; ")))
        self.replies[1] = b""
        began = thread_time()
        self.replicas[1].feed_client(CLIENT, last)
        self.until(lambda: self.replies[1])
        self.step()
        self.replicas[1].status()  # as a heartbeat does, this brings the state checksum up to date
        return self.replies[1], thread_time() - began


@lru_cache(maxsize=1)
def _filling(store: Store) -> list[bytes]:
    """Return the requests that make a store. Its values are zeros, in which BITPOS has to search to the end."""
    value, step = bytes(store.value_bytes), max(1, min(30_000, 4 * MIB // store.value_bytes))
    return [
        request(b"MSET", *(word for n in range(store.keys)[first : first + step] for word in (b"key:%d" % n, value)))
        for first in range(0, store.keys, step)
    ]
