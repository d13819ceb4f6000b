"""Scripts and functions get the replies of a redis-server; docs/develop/scripts.md lists what differs."""

import pytest
from tests.access.guarded import Guarded
from tests.redis_server.comparison import END, ask_redis
from tests.redis_server.script_requests import LIBRARIES, Request, cases, generated
from tests.redis_server.witness import MODEL, Reader, Redis, alike, split, version_at

from fastpaxos_live.testing import request

BROKEN_LINE = rb"a\nb\0c'"  # Redis 7.4 leaves the line end in its error, which breaks the protocol
# Parts of scripts to which Redis 7.0 gives other replies.
OF_THE_MODEL = (
    b"'echo',0.1", b"{double=0.1}", b"redis.log(9", b"set_repl()", b"REDIS_VERSION:", b"return os", b"pairs(_G)")


@pytest.fixture(scope="module")
def cell() -> Guarded:
    return Guarded("cython")


def ask(cell: Guarded, requests: list[Request], resp: int = 2, follower: bool = False) -> list[bytes]:
    client, replies = cell.connect(cell.place("follower" if follower else "master")), bytearray()
    cell[client.id].feed_client(client.conn, talk(requests, resp))
    cell.until(lambda: replies.extend(cell[client.id].drain_client(client.conn)) or replies.endswith(END + b"\r\n"))
    client.close()
    return split(bytes(replies))[1:-1]


def talk(requests: list[Request], resp: int) -> bytes:
    return b"".join(request(*words) for words in [[b"HELLO", b"%d" % resp], *requests, [b"ECHO", END]])


def compare(cell: Guarded, port: int, requests: list[Request], resp: int = 2, follower: bool = False) -> None:
    replies = zip(requests, ask(cell, requests, resp, follower), ask_redis(port, talk(requests, resp))[1:], strict=True)
    found = [
        f"{[word for word in words if len(word) < 400]}\n  here  {here[:400]!r}\n  Redis {there[:400]!r}"
        for words, here, there in replies
        if here != there and not alike(words, here, there)
    ]
    assert len(found) == 0, "\n".join(found[:25])


@pytest.mark.parametrize(("resp", "follower"), [(2, False), (3, True)])
def test_each_case(cell: Guarded, port: int, resp: int, follower: bool) -> None:
    left_out = (BROKEN_LINE,) if version_at(port) >= MODEL else OF_THE_MODEL
    requests = [words for words in cases() if not any(part in word for part in left_out for word in words[:2])]
    compare(cell, port, requests, resp, follower)


@pytest.mark.parametrize("count", [200, pytest.param(10_000, marks=pytest.mark.long)])
@pytest.mark.parametrize("library", LIBRARIES)
def test_generated_calls(cell: Guarded, port: int, library: str, count: int) -> None:
    for seed in range(count // 200):
        compare(cell, port, generated(library, seed, 200))


def test_libraries_move_between_redis_and_a_cell(cell: Guarded, redis: Redis) -> None:
    """Redis compresses the code in its payload."""
    code = b"#!lua name=moved\nredis.register_function('f', function() return #'%b' end)" % (b"long " * 100)
    redis.ask(b"FUNCTION", b"FLUSH")
    redis.ask(b"FUNCTION", b"LOAD", code)
    restore = [b"FUNCTION", b"RESTORE", Reader(redis.ask(b"FUNCTION", b"DUMP")).next()]
    requests = [[*restore, b"FLUSH"], restore, [*restore, b"REPLACE"], [b"FCALL", b"f", b"0"]]
    *replies, payload = ask(cell, [*requests, [b"FUNCTION", b"DUMP"]])
    assert replies == [redis.ask(*words) for words in requests] and replies[-1] == b":500\r\n"
    assert redis.ask(b"FUNCTION", b"RESTORE", Reader(payload).next(), b"FLUSH") == b"+OK\r\n"
    assert redis.ask(b"FCALL", b"f", b"0") == b":500\r\n"
