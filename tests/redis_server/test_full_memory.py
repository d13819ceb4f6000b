"""When the memory is full, the same requests are refused as at a redis-server, with the same words."""


import pytest
from tests.kit import CORES
from tests.kit.hand import Cell
from tests.redis_server.witness import MODEL, Redis, split, version_at

FULL, FREE = b"CONFIG SET maxmemory 1", b"CONFIG SET maxmemory 0"
REQUESTS = """\
SET a 2|SETNX new 1|SETEX a 9 1|PSETEX a 9 1|GETSET a 1|MSET a 1 b 2|MSETNX a 1 b 2|APPEND a x|SETRANGE a 0 x
INCR a|DECR a|INCRBY a 2|DECRBY a 2|INCRBYFLOAT a 1|SETBIT a 1 1|BITFIELD a SET u8 0 1|BITOP NOT x a|COPY a c
SET a
GET a|MGET a b|STRLEN a|BITFIELD_RO a GET u8 0|EXISTS a|TYPE a
EXPIRE a 100|PEXPIRE a 100000|PERSIST a|GETEX a EX 100|RENAME a c|RENAMENX c a|MOVE a 3|GETDEL b|DEL a b|UNLINK a
SWAPDB 0 3|FLUSHDB|FLUSHALL
MULTI|GET a|EXEC
MULTI|SET a 2|DEL a|EXEC|GET a
MULTI|DEL a|DISCARD|GET a
MULTI|PING|SELECT 0|MULTI|WATCH a|UNWATCH|EXEC
MULTI|NOSUCH|GET|EXEC a|EXEC
MULTI|EXEC
WATCH a|UNWATCH"""
# Requests before the memory is full, and those that follow then.
TRANSACTIONS = {
    "MULTI|SET a 2|GET a": "EXEC|GET a|EXEC",
    "MULTI|GET a|DEL a": "EXEC|GET a",
    "WATCH a|MULTI|SET a 2": "EXEC|MULTI|EXEC",
}


class Both:
    """A connection to a master, and one to a redis-server."""

    def __init__(self, core: str, port: int) -> None:
        self.cell = Cell(core).start()
        self.me = self.cell.master()
        self.redis = Redis(port)
        self.other = Redis(port)
        self.other.ask(*FREE.split())
        self.other.ask(b"FLUSHALL")
        self.same("SET a 1|SET b 2")

    def fill(self) -> None:
        self.other.ask(*FULL.split())
        self.cell.replicas[self.me].limit_memory(1)

    def same(self, requests: str) -> None:
        """Send the same to both, and compare the replies."""
        for line in requests.split("|"):
            ours = self.cell.ask(self.me, line.encode())
            assert split(ours) == [self.redis.ask(*line.encode().split())], line


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("requests", REQUESTS.splitlines())
def test_requests_to_a_full_server(core: str, requests: str, port: int) -> None:
    if requests.startswith("MULTI|") and requests != "MULTI|EXEC" and version_at(port) < MODEL:
        pytest.skip("Redis 7.0 queues nothing while its memory is full")
    both = Both(core, port)
    both.fill()
    both.same(requests)


@pytest.mark.parametrize("core", CORES)
@pytest.mark.parametrize("before", TRANSACTIONS)
def test_a_transaction_that_finds_no_memory_at_its_end(core: str, before: str, port: int) -> None:
    both = Both(core, port)
    both.same(before)
    both.fill()
    both.same(TRANSACTIONS[before])
