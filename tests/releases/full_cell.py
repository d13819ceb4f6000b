"""A cell with everything that level 2 stores, and with members that have changed.

`record.py` makes one with a release, and the tests open it with the checkout; so this uses only what both have.
"""

import socket
import tomllib
from contextlib import contextmanager
from itertools import count
from unittest.mock import patch

import tomli_w

from fastpaxos_live import testing
from fastpaxos_live.testing import JOINED_OFFSETS, LONG_LEASE, Cell, listens, wait_until

DEADLINE_MS = 7_000_000_000_000  # in 2191
SIZES = {"packed": 5, "large": 700}  # members of a collection
SCRIPT = "return redis.call('HLEN', KEYS[1]) + {round}"
LIBRARY = "#!lua name=library{round}\nredis.register_function('add{round}', function(_, a) return a[1] + {round} end)"
READ = {
    b"string": ["GET"], b"hash": ["HGETALL"], b"list": ["LRANGE", 0, -1], b"set": ["SMEMBERS"],
    b"zset": ["ZRANGE", 0, -1, "WITHSCORES"],
}  # fmt: skip
# The log has the members' addresses, so these are the same each time. They lie below those of `free_ports`.
PORTS = range(3101, 3114)
SECOND_R2, LEARNER = 6, 7


class FullCell(Cell):
    """It begins with r1, r2 and r3. Replicas 4 to 7 may join; the sixth is called r2 again."""

    def __init__(self, directory, **options):
        self._ports = count(PORTS.start)
        with self._fixed_ports():
            super().__init__(directory, limits={"segment_bytes": 1 << 16}, lease=LONG_LEASE, **options)
        tables = tomllib.loads(self.config.read_text())
        del tables["replica"][1]  # it has the addresses of the first r2
        self.config_of(SECOND_R2).write_text(tomli_w.dumps(tables))

    def config_of(self, i):
        return self.config.with_name("without-r2.toml") if i == SECOND_R2 else self.config

    def _fixed_ports(self):
        return patch.object(testing, "free_ports", lambda many, *_: [next(self._ports) for _ in range(many)])

    def reserve(self):
        with self._fixed_ports():
            return super().reserve()

    def name_of(self, i):
        return "r2" if i == SECOND_R2 else f"r{i}"

    def wait_counting(self):
        wait_until(lambda: all(self.info(i)["voting"] for i in self.running() if i != LEARNER), "voting replicas")

    def resume_with(self, members):
        """Take up a stored cell, of whose replicas these are still members."""
        while self.reserve() < max(members):
            pass
        self._removed = set(self.ids) - set(members)
        return self


@contextmanager
def fixed_ports():
    """Wait until no other process has a FullCell, and keep it so."""
    ports = [port + offset for port in PORTS for offset in JOINED_OFFSETS]
    with socket.socket(socket.AF_UNIX) as mark:
        wait_until(lambda: mark.bind("\0fastpaxos-full-cell") is None, "another test's stored cell to end", 600)
        assert not any(map(listens, ports)), f"a program listens on one of the stored cell's ports: {ports}"
        yield


def asker(client):
    """Return a function that sends a command, and returns its reply as RESP2 has it."""
    client.response_callbacks.clear()
    return client.execute_command


def write(ask, round):
    """Add a collection of each type and form, scripts and a user, and change those of the round before."""
    for form, size in SIZES.items():
        for kind, fill in FILLS.items():
            fill(ask, f"{kind}:{form}:{round}", size)
        old = f"{form}:{round - 1}"
        if round:
            ask("HDEL", f"hash:{old}", "field 1")
            ask("HINCRBYFLOAT", f"hash:{old}", "float", "0.1")
            ask("LMOVE", f"list:{old}", f"moved:{form}", "LEFT", "RIGHT")
            ask("LINSERT", f"list:{old}", "AFTER", "item 2", bytes(range(256)))
            ask("SPOP", f"set:{old}", 2)
            ask("SINTERSTORE", f"common:{old}", f"integers:{old}", f"integers:{form}:{round}")
            ask("ZPOPMIN", f"zset:{old}")
            ask("ZINCRBY", f"zset:{old}", "0.1", "member 3")
            ask("XAUTOCLAIM", f"stream:{old}", "workers", "late", 0, 0, "COUNT", 1)
            ask("XTRIM", f"stream:{old}", "MAXLEN", size - 2)
        ask("PEXPIREAT", f"set:{form}:{round}", DEADLINE_MS + round)
        ask("COPY", f"stream:{form}:{round}", f"copy:{form}:{round}", "DB", 9)
    ask("HSET", f"long member:{round}", "", b"\xff" * 70_000)
    ask("XGROUP", "CREATE", f"empty stream:{round}", "waiting", "$", "MKSTREAM")
    ask("SET", f"string:{round}", "value", "PXAT", DEADLINE_MS)
    ask("SCRIPT", "LOAD", SCRIPT.format(round=round))
    ask("EVAL", f"return redis.call('RPUSH', KEYS[1], {round})", 1, "from scripts")
    ask("FUNCTION", "LOAD", LIBRARY.format(round=round))
    ask("ACL", "SETUSER", f"user{round}", "on", f">password{round}", "~hash:*", "%R~set:*", "&news", "+@read", "-hkeys")
    ask("FPL.CURSOR")


def _stream(ask, key, size):
    for i in range(1, size + 1):
        ask("XADD", key, f"{i}-{i % 3}", "number", i, *(("other field", "") if i % 4 == 0 else ()))
    ask("XGROUP", "CREATE", key, "workers", 0)
    ask("XGROUP", "CREATE", key, "idle", "$")
    ask("XGROUP", "CREATECONSUMER", key, "idle", "nobody")
    for consumer in ("first", "second"):
        ask("XREADGROUP", "GROUP", "workers", consumer, "COUNT", 2 * size // 5, "STREAMS", key, ">")
    ask("XACK", key, "workers", "1-1")
    ask("XDEL", key, "3-0")  # it stays pending


def _flat(rows):
    return [word for row in rows for word in row]


FILLS = {
    "hash": lambda ask, key, size: ask("HSET", key, *_flat((f"field {i}", i * i) for i in range(size))),
    "list": lambda ask, key, size: ask("RPUSH", key, *(f"item {i % 300}" for i in range(size))),
    "set": lambda ask, key, size: ask("SADD", key, *(f"member {i}" for i in range(size))),
    "integers": lambda ask, key, size: ask("SADD", key, *((-i) ** 5 for i in range(size))),
    "zset": lambda ask, key, size: ask("ZADD", key, "inf", "", *_flat((i / 7, f"member {i}") for i in range(size))),
    "geo": lambda ask, key, size: ask("GEOADD", key, *_flat((i / 5, -i / 9, f"place {i}") for i in range(size))),
    "hll": lambda ask, key, size: ask("PFADD", key, *range(10 * size)),  # sparse and dense
    "stream": _stream,
}


def contents(cell, i, databases=16):
    """Return all that clients can learn at replica i of keys, functions and users, as JSON has it."""
    found = {}
    for database in range(databases):
        with cell.client(i, db=database, protocol=2) as client:
            ask = asker(client)
            found |= {f"{database} {key.decode()}": _described(ask, key) for key in ask("KEYS", "*")}
    with cell.client(i, protocol=2) as client:
        ask = asker(client)
        found["functions"] = sorted(ask("FUNCTION", "LIST", "WITHCODE"))
        found["users"] = sorted(user.replace(b" sanitize-payload", b"") for user in ask("ACL", "LIST"))  # as 0.2.0
    return _plain(found)


def _described(ask, key):
    kind = ask("TYPE", key)
    if kind == b"stream":
        value = _by_name(ask("XINFO", "STREAM", key, "FULL", "COUNT", 0))
        del value["radix-tree-keys"], value["radix-tree-nodes"]  # they tell of memory, not of data
        value["groups"] = [_by_name(group) for group in value["groups"]]
        for group in value["groups"]:
            group["consumers"] = [_by_name(consumer) for consumer in group["consumers"]]
    else:
        value = ask(READ[kind][0], key, *READ[kind][1:])
    if kind == b"hash":
        value = _by_name(value)
    elif kind == b"set":
        value = sorted(value)
    elif kind == b"zset":  # a score is a number, however it is printed
        value = [[member, float(score).hex()] for member, score in zip(value[::2], value[1::2], strict=True)]
    return {"type": kind, "value": value, "deadline": ask("PEXPIRETIME", key), "version": ask("FPL.VERSION", key)}


def _by_name(words):
    return {name.decode("latin-1"): value for name, value in zip(words[::2], words[1::2], strict=True)}


def _plain(value):
    if isinstance(value, dict):
        return {name: _plain(one) for name, one in value.items()}
    if isinstance(value, list):
        return [_plain(one) for one in value]
    return value.decode("latin-1") if isinstance(value, bytes) else value


def members(cell):
    """Return the name, id, standing and addresses of each member."""
    rows = cell.member("list")["members"]
    return [[row[key] for key in ("name", "id", "standing", "client", "peer")] for row in rows]
