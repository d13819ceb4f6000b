"""Ways to send the requests of a type to a follower of a whole cell, and to a redis-server.

Each is a function that takes both and the requests, and asserts that the replies agree.
"""

from collections.abc import Iterable
from types import ModuleType

from tests.redis_server.served import Served
from tests.redis_server.test_transactions import Clients
from tests.redis_server.types.beside import agree
from tests.redis_server.witness import MODEL, Redis, shown, split

from fastpaxos_live.codec.ops import is_read, op_code, op_decode
from fastpaxos_live.codec.users import command_of
from fastpaxos_live.reference.commands.dispatch import operation_of

Request = list[bytes]

PARTS = 4  # of a transaction, at most
LAST_PARTS = (b"SPOP", b"SORT", b"SORT_RO")  # the redis-server must catch up; only few with patterns are admitted
CALL = [b"EVAL", b"return redis.pcall(unpack(ARGV))", b"0"]
EXECUTED = b"*0\r\n"
# Changes that the WATCH of Redis misses. PFDEBUG may make a value dense.
NEED_MEMORY_IN_MODEL = b"HEXPIRE HEXPIREAT HPEXPIRE HPEXPIREAT".split()  # and not in Redis 8
UNNOTICED = b"PFDEBUG XACK XACKDEL XAUTOCLAIM XCLAIM XDELEX XGROUP XNACK XREADGROUP XSETID".split()
NOT_KEPT = b"-ERR this was done, but"


class Both:
    """A client of a follower, and one of a redis-server."""

    def __init__(self, served: Served, redis: Redis, module: ModuleType, resp: int) -> None:
        self.served, self.redis, self.module = served, redis, module
        self.clients = Clients(served, "bbb")
        self.replies(b"HELLO", b"%d" % resp)
        self.same(b"FLUSHALL")

    def ask(self, *args: bytes) -> bytes:
        return self.clients.ask("a", *args)

    def replies(self, *args: bytes) -> tuple[bytes, bytes]:
        return self.ask(*args), self.redis.ask(*args)

    def same(self, *args: bytes) -> None:
        ours, theirs = self.replies(*args)
        assert ours == theirs, args

    def agree(self, args: Request, ours: bytes, theirs: bytes) -> None:
        agree(self.redis, self.module, args, ours, theirs, shown(args)[:500])

    def limit_memory(self, size: int) -> None:
        self.redis.ask(b"CONFIG", b"SET", b"maxmemory", b"%d" % size)
        for replica in self.served.replicas.values():
            replica.limit_memory(size)


def is_write(args: Request) -> bool:
    operation = operation_of(args)
    return bool(operation) and not is_read(op_code(operation, 0))


def is_queued(args: Request) -> bool:
    """Return whether every Redis takes this number of arguments."""
    command = command_of(args)
    assert command is not None
    return command.fits(len(args)) and not (command.name in ("zrank", "zrevrank") and len(args) > 3)


def alone(both: Both, requests: Iterable[Request]) -> None:
    for args in requests:
        both.agree(args, *both.replies(*args))


def in_transactions(both: Both, requests: Iterable[Request]) -> None:
    parts: list[Request] = []
    for args in requests:
        if not is_queued(args):
            continue
        parts.append(args)
        if len(parts) < PARTS and args[0].upper() not in LAST_PARTS:
            continue
        for part in ([b"MULTI"], *parts):
            both.same(*part)
        (head, _, ours), (_, _, theirs) = (reply.partition(b"\r\n") for reply in both.replies(b"EXEC"))
        assert head == b"*%d" % len(parts), parts
        for part, one, other in zip(parts, split(ours), split(theirs), strict=True):
            both.agree(part, one, other)
        parts = []


def in_a_session(both: Both, requests: Iterable[Request]) -> None:
    """Send each write twice: the second copy has the same reply, and no effect."""
    session = both.ask(b"FPL.SESSION", b"OPEN").split()[1]
    for number, args in enumerate(filter(is_queued, requests), 1):
        wrapped = [b"FPL.SESSION", session, b"%d" % number, *args]
        ours = both.ask(*wrapped)
        if is_write(args):
            again = both.ask(*wrapped)
            assert again == ours or again.startswith(NOT_KEPT) and len(ours) > 60_000, args
        both.agree(args, ours, both.redis.ask(*args))


def from_scripts(both: Both, requests: Iterable[Request]) -> None:
    for args in filter(is_queued, requests):
        ours = both.ask(*CALL, *args)
        if args[0].upper().startswith((b"BL", b"BR", b"BZ")):  # Redis 7.0 refuses most of these in scripts
            both.redis.ask(b"MULTI")
            both.redis.ask(*args)
            theirs = both.redis.ask(b"EXEC").partition(b"\r\n")[2].replace(b"*-1\r\n", b"$-1\r\n")
        elif b"BLOCK" in args:  # likewise; it only reads
            continue
        else:
            theirs = both.redis.ask(*CALL, *args)
        both.agree(args, ours, theirs)


def watched(both: Both, requests: Iterable[Request]) -> None:
    """Watch a key of each write: the same writes must abort a transaction."""
    for number, args in enumerate(requests):
        keys = [key for key, _ in op_decode(operation_of(args), 0).items] if is_write(args) else []
        if not keys:
            alone(both, [args])
            continue
        name, key = args[0].upper(), keys[number % len(keys)]
        length = both.ask(b"LLEN", key) if name == b"LTRIM" else b""  # one that removes nothing is no change here
        both.same(b"WATCH", key)
        alone(both, [args])
        both.same(b"MULTI")
        ours, theirs = both.replies(b"EXEC")
        if ours != theirs:
            assert length == both.ask(b"LLEN", key) if ours == EXECUTED else name in UNNOTICED, (key, args)


def without_memory(both: Both, requests: Iterable[Request]) -> None:
    """Send each request while the memory is full, and once more afterwards if it was refused."""
    refused = 0
    for args in requests:
        if both.redis.version > MODEL and args[0].upper() in NEED_MEMORY_IN_MODEL:
            alone(both, [args])
            continue
        both.limit_memory(1)
        ours, theirs = both.replies(*args)
        both.limit_memory(0)
        if not theirs.startswith(b"-OOM"):
            both.agree(args, ours, theirs)
            continue
        assert ours == theirs or not is_write(args), args  # a mistake, or SORT or GEORADIUS without STORE
        refused += 1
        alone(both, [args])
    assert refused


WAYS = [alone, in_transactions, in_a_session, from_scripts, watched, without_memory]
