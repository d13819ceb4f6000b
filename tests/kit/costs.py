"""Requests that take as long as the master allows, for each command on data and each size of values.

tests/core/commands/test_costs.py checks that no command is missing;
tests/cell/test_costs.py compares them with the clock.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import pairwise
from time import thread_time
from typing import NamedTuple

from tests.kit.examples import ON_STRINGS
from tests.kit.hand import CLIENT, Cell

from fastpaxos_live.codec.rdb import pack
from fastpaxos_live.spec.commands import examples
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
    "SETBIT {k} {far} 1", "SETBIT {n} {far} 1", "SETEX {n} 1000 v", "SETNX {k} v", "SETRANGE {k} 1 x",
    "SUBSTR {k} 1 -1", "TOUCH {k}", "TTL {k}", "TYPE {k}", "UNLINK {k}", "DEL {k}; SETBIT {k} {far} 1",
    "FLUSHDB; SETBIT {k} {far} 1", "SETBIT {k} 1 1; FPL.VERSION {k}", "SWAPDB 0 1; GET {k}",
    "FPL.CURSOR", "FPL.STOPCHANGES",
    "PUBLISH {k} m", "SPUBLISH {k} m",
    "DELIFEQ {k} 0123456789abcdef", "SETBIT key:0 {far} 1", "APPEND key:0 x", "BITFIELD key:0 INCRBY i64 32760 1",
    "DELEX {k} IFDEQ 0123456789abcdef", "DIGEST {k}", "SET {k} v IFDEQ 0123456789abcdef",
    "MSETEX 2 {k} v {n} v EX 1000", "INCREX {k} EX 1000", "INCREX {n} BYFLOAT 1.5 UBOUND 1e30",
    "BITOP ONE {n} {k} {k}",
    "SETRANGE key:0 4095 xx; EXPIRE key:0 1000", "SET key:0 v; SETBIT key:0 131071 1; SETBIT key:0 1 1",
    *examples(dict.fromkeys(ON_STRINGS, "{k}")),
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

# By the request that adds a member. {m} is each member in turn, {i} its number, and {at} its position on the earth.
HASH, SET, LIST = "HSET {k} {m} {i}", "SADD {k} {m}", "RPUSH {k} {m}"
ZSET, GEO, HLL, STREAM = "ZADD {k} {i}.1 {m}", "GEOADD {k} {at} {m}", "PFADD {k} {m}", "XADD {k} 1-{i} f {m}"
ON_MEMBERS = {
    HASH: "DUMP {k} | HDEL {k} {m} | HEXISTS {k} {m} | HGET {k} {m} | HGETALL {k} | HINCRBY {k} {m} 1 | "
    "HINCRBYFLOAT {k} {m} 0.1 | HKEYS {k} | HMGET {k} {m} x | HMSET {k} {m} v | "
    "HRANDFIELD {k} 100 WITHVALUES | HSCAN {k} 0 MATCH *1*2* | HSET {k} {n} v | HSETNX {k} {n} v | "
    "HSTRLEN {k} {m} | HVALS {k} | COPY {k} {n}; HSET {n} {m} v | HEXPIRE {k} 9999 FIELDS 1 {m} | "
    "HPEXPIRE {k} 9999999 FIELDS 1 {m}; HPERSIST {k} FIELDS 1 {m} | HEXPIREAT {k} 4000000000 FIELDS 1 {m} | "
    "HPEXPIREAT {k} 1 FIELDS 1 {m} | HTTL {k} FIELDS 1 {m} | HPTTL {k} FIELDS 1 {m} | HEXPIRETIME {k} FIELDS 1 {m} | "
    "HPEXPIRETIME {k} FIELDS 1 {m} | HGETDEL {k} FIELDS 1 {m} | HGETEX {k} EX 9999 FIELDS 1 {m} | "
    "HSETEX {k} EX 9999 FIELDS 1 {m} v",
    SET: "SADD {k} {n} | SCARD {k} | SDIFF {k} key:0 | SDIFFSTORE {n} {k} none | SINTER {k} key:0 | "
    "SINTERCARD 3 {k} {k} key:0 | SINTERSTORE {n} {k} key:0 | SISMEMBER {k} {m} | SMEMBERS {k} | "
    "SMISMEMBER {k} {m} x | SMOVE {k} other {m} | SPOP {k} 9 | SRANDMEMBER {k} -100 | SREM {k} {m} | "
    "SSCAN {k} 0 COUNT 1000 | SUNION {k} key:0 | SUNIONSTORE {n} {k} key:0 | DEL one; SUNION {k} one | "
    "SADD new {m}; SINTERCARD 4 new {k} {k} {k}",
    LIST: "BLMOVE {k} {k} LEFT RIGHT 0 | BLMPOP 0 1 {k} LEFT | BLPOP {k} 0 | BRPOP {k} 0 | BRPOPLPUSH {k} {n} 0 | "
    "LINDEX {k} {i} | LINSERT {k} BEFORE x y | LLEN {k} | LMOVE {k} {n} LEFT LEFT | LMPOP 1 {k} RIGHT COUNT 9 | "
    "LPOP {k} | LPOS {k} x | LPUSH {k} x | LPUSHX {k} x | LRANGE {k} 0 -1 | LREM {k} 0 {m} | LSET {k} {i} x | "
    "LTRIM {k} 1 -2 | RPOP {k} 9 | RPOPLPUSH {k} {k} | RPUSH {k} x | RPUSHX {k} x | SORT {k} ALPHA STORE {n} | "
    "SORT_RO {k} ALPHA | SORT_RO {k} BY w* LIMIT 0 9 GET *",
    ZSET: "BZMPOP 0 1 {k} MIN | BZPOPMAX {k} 0 | BZPOPMIN {k} 0 | DUMP {k} | ZADD {k} 0.{i} {m} | ZCARD {k} | "
    "ZCOUNT {k} 1.5 {i} | ZDIFF 2 {k} none WITHSCORES | ZDIFFSTORE {n} 2 {k} key:0 | ZINCRBY {k} 99.1 {m} | "
    "ZINTER 2 {k} key:0 WITHSCORES | ZINTERCARD 2 {k} key:0 | ZINTERSTORE {n} 2 {k} key:0 | ZLEXCOUNT {k} [a [{m} | "
    "ZMPOP 1 {k} MAX COUNT 9 | ZMSCORE {k} {m} x | ZPOPMAX {k} | ZPOPMIN {k} 9 | ZRANDMEMBER {k} 100 WITHSCORES | "
    "ZRANGE {k} 0 -1 WITHSCORES | ZRANGEBYLEX {k} [{m} + LIMIT 0 1 | ZRANGEBYSCORE {k} {i} inf | "
    "ZRANGESTORE {n} {k} 0 -1 | ZRANK {k} {m} | ZREM {k} {m} | ZREMRANGEBYLEX {k} [{m} [{m} | "
    "ZREMRANGEBYRANK {k} 0 9 | ZREMRANGEBYSCORE {k} 0 {i} | ZREVRANGE {k} 0 99 | ZREVRANGEBYLEX {k} + - | "
    "ZREVRANGEBYSCORE {k} inf 0 WITHSCORES | ZREVRANK {k} {m} WITHSCORE | ZSCAN {k} 0 COUNT 1000 | ZSCORE {k} {m} | "
    "ZUNION 1 {k} WITHSCORES | ZUNIONSTORE {n} 2 {k} key:0",
    GEO: "GEOADD {k} {at} {n} | GEODIST {k} {m} member:0 | GEOHASH {k} {m} | GEOPOS {k} {m} | "
    "GEORADIUS {k} 0 0 20000 km STOREDIST {n} | GEORADIUS_RO {k} {at} 1 m | GEORADIUSBYMEMBER {k} {m} 500 km ASC | "
    "GEORADIUSBYMEMBER_RO {k} {m} 1 m | GEOSEARCH {k} FROMLONLAT 0 0 BYBOX 40000 40000 km ASC WITHDIST WITHCOORD | "
    "GEOSEARCH {k} BYPOLYGON 3 -170 -80 170 -80 0 80 | GEOSEARCHSTORE {n} {k} FROMMEMBER {m} BYRADIUS 5000 km",
    HLL: "PFADD {k} {n} | PFCOUNT {k} | PFCOUNT {k} {k} {k} {k} | PFDEBUG GETREG {k} | PFMERGE {n} {k} key:0",
    STREAM: "DUMP {k} | XACK {k} g 1-{i} | XADD {k} MAXLEN 99 * f v | XAUTOCLAIM {k} g {n} 0 0 | "
    "XCLAIM {k} g {n} 0 1-{i} | XDEL {k} 1-{i} | XGROUP CREATE {k} {n} 0 | XINFO STREAM {k} FULL | XLEN {k} | "
    "XPENDING {k} g - + 1000 | XRANGE {k} - + | XREAD STREAMS {k} 0 | XREADGROUP GROUP g c STREAMS {k} 0 | "
    "XACKDEL {k} g ACKED IDS 1 1-{i} | XDELEX {k} DELREF IDS 1 1-{i} | XNACK {k} g FAIL IDS 1 1-{i} | "
    "XTRIM {k} MINID 1-{i} DELREF | XTRIM {k} MAXLEN 0 ACKED | XREADGROUP GROUP g {n} CLAIM 0 STREAMS {k} > | "
    "XREVRANGE {k} + - COUNT 9 | XSETID {k} 2-{i} | XTRIM {k} MINID 1-{i} | "
    "XGROUP SETID {k} g 0; XREADGROUP GROUP g d COUNT 100 STREAMS {k} >",
}  # fmt: skip
_ADDING = {"hash": HASH, "set": SET, "list": LIST, "sorted-set": ZSET, "geo": GEO, "hyperloglog": HLL, "stream": STREAM}
ON_MEMBERS = {adding: " | ".join([ON_MEMBERS[adding], *examples({group: "{k}"})]) for group, adding in _ADDING.items()}
ON_MANY_MEMBERS = {  # the arguments after the comma are repeated
    HASH: ["HDEL {k}, {m}", "HMGET {k}, {m}", "HSET {k}, {m} v"],
    SET: ["SADD {k}, {n}", "SMISMEMBER {k}, {m}", "SREM {k}, {m}"],
    LIST: ["LPUSH {k}, {m}"],
    ZSET: ["ZADD {k}, 0.{i} {m}", "ZMSCORE {k}, {m}", "ZREM {k}, {m}"],
    GEO: ["GEOADD {k}, {at} {n}", "GEOHASH {k}, {m}", "GEOPOS {k}, {m}"],
    STREAM: ["XACK {k} g, 1-{i}", "XCLAIM {k} g d 0, 1-{i}", "XDEL {k}, 1-{i}"],
}


class Store(NamedTuple):
    """The keys of a replica before a request."""

    keys: int
    value_bytes: int
    databases: int = 1
    adding: str = ""  # the request that adds a member, if they have collections, ...
    members: int = 1  # ... of that many

    def names(self, number: int) -> dict[str, object]:
        """Return what the names in a command stand for, in that repetition."""
        return {"k": f"key:{number * 7919 % self.keys}", "n": f"new:{number}"} | _member(number * 7919 % self.members)


def _member(number: int) -> dict[str, object]:
    return {"m": f"member:{number}", "i": number, "at": f"{number * 0.618 % 358 - 179:.4f} {number % 161 - 80}"}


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
        size = f"{self.store.members} members" if self.store.adding else f"{self.store.value_bytes} B"
        return f"{kind} {self.commands[:40]}, {self.store.keys} x {size} {self.before[:12]}".strip()

    def split(self) -> tuple[str, str]:
        """Return the words with which the one command begins, and those that are repeated."""
        first, _, repeated = self.commands.partition(", " if ", " in self.commands else " ")
        return first.format(k="key:0"), repeated

    def most(self) -> int:
        """Return a number of repetitions that is not below the highest one that is accepted."""
        if self.alone:
            return REQUEST_KEYS_MAX // (len(self.split()[1].split()) if self.store.adding else 1)
        return min(PARTS_MAX // len(self.commands.split("; ")), 32 * MIB // len(self.commands))

    def repetitions(self) -> Iterator[bytes]:
        """Yield each repetition as it is sent: its requests, or its arguments."""
        dump, names = pack(b"v"), {"far": 8 * self.store.value_bytes - 1, "dump": "{dump}"}
        commands = self.split()[1] if self.alone else self.commands
        for number in range(self.most()):
            text = commands.format(**self.store.names(number), **names).encode()
            lines = [[dump if word == b"{dump}" else word for word in line.split()] for line in text.split(b"; ")]
            sent = b"".join(request(*words) for words in lines)
            yield sent.partition(b"\n")[2] if self.alone else sent

    def requests(self, repetitions: list[bytes]) -> tuple[bytes, bytes]:
        """Return the requests that only queue commands, and the one that does the work."""
        if not self.alone:
            return request(b"MULTI") + b"".join(repetitions), request(b"EXEC")
        first = self.split()[0].encode().split()
        count = len(first) + repetitions[0].count(b"$") * len(repetitions)
        return b"", b"*%d\r\n" % count + request(*first).partition(b"\n")[2] + b"".join(repetitions)


def cases() -> Iterator[Case]:
    for store in STORES:
        yield from (Case(store, commands, "SET one x") for commands in ON_KEYS)
        yield from (Case(store, command, alone=True) for command in ON_MANY)
    yield from (Case(Store(80_000, 16), commands) for commands in ON_ALL)
    yield from (Case(Store(1, 1), commands, before) for before, commands in SPECIAL)
    yield Case(EVERYWHERE, "SWAPDB 0 1; EXISTS" + " {k}" * 14)
    yield Case(EVERYWHERE, "SWAPDB 0 1; MGET {k} {n}")
    yield Case(EVERYWHERE, "WATCH {k}", alone=True)
    for adding, table in ON_MEMBERS.items():
        for keys, members in (100, 1200) if adding == HLL else (1000, 100), (2, 50_000):  # packed, and large
            store = Store(keys, 0, adding=adding, members=members)
            yield from (Case(store, commands, "SET one x") for commands in table.split(" | "))
        store = Store(1, 0, adding=adding, members=300_000)
        yield from (Case(store, command, alone=True) for command in ON_MANY_MEMBERS.get(adding, []))


class Alone(Cell):
    """A cell of one compiled replica that keeps no log, and of its replies only the number of lines and the start."""

    def __init__(self) -> None:
        super().__init__(
            "cython", 1, request_bytes_max=16 * MIB, interpreter={"clock": thread_time})
        self.lines, self.is_filled = 0, False
        self.turns: list[float] = []  # the processor time at the end of each, when a master's frames would leave
        self.ready()

    def finish_disk(self, me: int) -> None:
        self.turns.append(thread_time())
        super().finish_disk(me)
        self.groups[me].clear()

    def hear(self, me: int, client: int, data: bytes) -> None:
        if not self.replies[me]:
            self.replies[me] = data[:200]
        self.is_filled = data.endswith(b"filled\r\n")
        self.lines += data.count(b"\n", 0, 2 * MIB)

    def prepare(self, requests: bytes, count: int) -> None:
        """Wait for that many replies of one line each."""
        self.lines, self.is_filled = 0, False
        self.replicas[1].feed_client(CLIENT, requests)
        self.until(lambda: self.lines >= count)

    def fill(self, store: Store) -> None:
        """Add these keys."""
        if store.adding:
            for one in _collections(store):
                self.prepare(one + b"ECHO filled\r\n", 0)
                self.until(lambda: self.is_filled)
            return
        for database in reversed(range(store.databases)):
            self.prepare(b"SELECT %d\r\n" % database, 1)
            for one in _filling(store):
                self.prepare(one, 1)

    def timed(self, case: Case, repetitions: list[bytes]) -> tuple[bytes, float]:
        """Return the beginning of the reply to a case, and the processor's seconds for its longest turn.

        A request on the copies runs in one turn, and its writes are applied in another: the peers hear between them.
        """
        queued, last = case.requests(repetitions)
        if case.before:
            self.prepare(case.before.encode() + b"\r\n", 1)
        self.prepare(queued, 0 if case.alone else 1 + len(repetitions) * len(case.commands.split("; ")))
        self.replies[1] = b""
        self.turns = [thread_time()]
        self.replicas[1].feed_client(CLIENT, last)
        self.until(lambda: self.replies[1])
        self.step()
        self.replicas[1].status()  # as a heartbeat does, this brings the state checksum up to date
        return self.replies[1], max(end - start for start, end in pairwise([*self.turns, thread_time()]))


@lru_cache(maxsize=1)
def _collections(store: Store) -> list[bytes]:
    """Return the requests that make the collections of a store. All entries of a stream are pending in a group."""
    lines = [store.adding.format(k="key:0", **_member(number)) for number in range(store.members)]
    if store.adding == STREAM:
        reads = ["XREADGROUP GROUP g c COUNT 1000 STREAMS key:0 >"] * (store.members // 1000 + 1)
        lines += ["XGROUP CREATE key:0 g 0", *reads]
    lines += [f"COPY key:0 key:{number}" for number in range(1, store.keys)]
    return ["\r\n".join([*lines[first : first + 10_000], ""]).encode() for first in range(0, len(lines), 10_000)]


@lru_cache(maxsize=1)
def _filling(store: Store) -> list[bytes]:
    """Return the requests that make a store. Its values are zeros, in which BITPOS has to search to the end."""
    value, step = bytes(store.value_bytes), max(1, min(30_000, 4 * MIB // store.value_bytes))
    return [
        request(b"MSET", *(word for n in range(store.keys)[first : first + step] for word in (b"key:%d" % n, value)))
        for first in range(0, store.keys, step)
    ]
