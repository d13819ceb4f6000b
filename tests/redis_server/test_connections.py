"""What a connection gets as a whole, byte by byte, is what a redis-server sends: its replies, and nothing else."""

import pytest
from tests.redis_server.served import Served
from tests.redis_server.witness import Redis

from fastpaxos_live.testing import request

END = b"$3\r\nend\r\n"
# Requests in one pipeline; "*x" is not one. An ECHO follows each; without a reply to it the connection must close.
PIPELINES = """
CLIENT REPLY OFF;PING;SET k 1;GET k;NOSUCH;CLIENT REPLY ON
CLIENT REPLY OFF;GET k;CLIENT REPLY SKIP;PING;CLIENT REPLY ON;GET k
CLIENT REPLY SKIP;PING;PING x
CLIENT REPLY SKIP;SET k 1;SET k 2;GET k
CLIENT REPLY SKIP;GET k;GET k;INCR k;CLIENT REPLY SKIP;INCR k;INCR k
CLIENT REPLY SKIP;CLIENT REPLY SKIP;PING;PING x
CLIENT REPLY SKIP;CLIENT REPLY ON;PING
CLIENT REPLY SKIP;INFO;PING
CLIENT REPLY SKIP;NOSUCH;PING
SET k 1;GET k;CLIENT REPLY SKIP;INCR k;GET k;CLIENT REPLY OFF;INCR k;CLIENT REPLY ON;GET k
CLIENT REPLY OFF;PING;RESET;PING
CLIENT REPLY SKIP;RESET;PING
CLIENT REPLY OFF;CLIENT REPLY SKIP;RESET;PING;CLIENT REPLY SKIP;RESET;PING
CLIENT REPLY OFF;QUIT
CLIENT REPLY SKIP;QUIT
CLIENT REPLY OFF;MULTI;SET k 1;EXEC;CLIENT REPLY ON;GET k
CLIENT REPLY SKIP;MULTI;PING;EXEC
CLIENT REPLY SKIP;PING;*x
CLIENT REPLY SKIP;SET k 1;*x
CLIENT REPLY SKIP;INFO;*x
DEBUG PROTOCOL double;DEBUG PROTOCOL bignum;DEBUG PROTOCOL attrib;DEBUG PROTOCOL push;DEBUG PROTOCOL verbatim
CLIENT REPLY OFF;HELLO 3;CLIENT REPLY ON;DEBUG PROTOCOL double;DEBUG PROTOCOL bignum;DEBUG PROTOCOL map
CLIENT REPLY OFF;HELLO 3;CLIENT REPLY ON;DEBUG PROTOCOL attrib;DEBUG PROTOCOL verbatim
""".strip().splitlines()


def data_of(pipeline: str) -> bytes:
    lines = [b"FLUSHALL", *pipeline.encode().split(b";"), b"ECHO end"]
    return b"".join(line + b"\r\n" if line.startswith(b"*") else request(*line.split(b" ")) for line in lines)


@pytest.mark.parametrize("pieces", [1, 3])
@pytest.mark.parametrize("follower", [False, True])
@pytest.mark.parametrize("pipeline", PIPELINES)
def test_replies_that_are_not_wanted(served: Served, port: int, pipeline: str, follower: bool, pieces: int) -> None:
    data = data_of(pipeline)
    redis = Redis(port)
    redis.send(data)
    expected = b""
    while (reply := redis.reply()) and not expected.endswith(END):
        expected += reply
        if reply == END:
            break
    redis.close()
    id = served.serving if not follower else next(id for id in served.ids if id != served.serving)
    conn, size = served.open(id), -(-len(data) // pieces)
    for at in range(0, len(data), size):
        served.feed(id, conn, data[at : at + size])
        served.answer(id)
        served.step()
    assert served.replies(id, conn, END) == expected
    served.close(id, conn)


KILLS = ["ID {id}", "ADDR {address}", "{address}", "TYPE normal", "SKIPME yes", "USER default ID {id}"]


@pytest.mark.parametrize("follower", [False, True])
@pytest.mark.parametrize("options", KILLS)
def test_a_client_ends_another(served: Served, options: str, follower: bool) -> None:
    id = served.serving if not follower else next(id for id in served.ids if id != served.serving)
    other, conn = served.open(id), served.open(id)
    served.feed(id, other, request(b"SET", b"k", b"1") + request(b"CLIENT", b"ID"))
    client = served.services[id].clients.by_conn[other]
    given = options.format(id=client.id, address=client.address)
    served.feed(id, conn, request(b"CLIENT", b"KILL", *given.encode().split(b" ")) + request(b"ECHO", b"end"))
    reply = served.replies(id, conn, END)
    assert reply == (b"+OK\r\n" if " " not in options else b":1\r\n") + END
    assert served.replicas[id].is_closing(other)
    # Redis closes in silence, but there the SET has its reply by now. Here a library would send it again.
    errors = [line.split()[0] for line in served.replicas[id].drain_client(other).splitlines()]
    assert errors == [b"-UNKNOWN", b"-TRYAGAIN"]
    served.close(id, other)
    served.run(10)
    served.close(id, conn)


def test_a_client_ends_itself(served: Served) -> None:
    id = served.serving
    conn = served.open(id)
    client = served.services[id].clients.by_conn[conn]
    me = b"%d" % client.id
    served.feed(id, conn, request(b"CLIENT", b"KILL", b"ID", me) + request(b"ECHO", b"end"))
    assert served.replies(id, conn, END) == b":0\r\n" + END
    served.feed(id, conn, request(b"CLIENT", b"KILL", b"ID", me, b"SKIPME", b"no") + request(b"PING"))
    assert served.replies(id, conn, END) == b":1\r\n"
    assert served.replicas[id].is_closing(conn)
    served.close(id, conn)


def test_a_client_is_ended_once(served: Served) -> None:
    """The edge may keep its socket for seconds, if the system's buffer is full."""
    id = served.serving
    other, conn = served.open(id), served.open(id)
    number = b"%d" % served.services[id].clients.by_conn[other].id
    for command in (b"KILL", b"KILL", b"LIST"):
        served.feed(id, conn, request(b"CLIENT", command, b"ID", number))
    served.feed(id, conn, request(b"ECHO", b"end"))
    replies = served.replies(id, conn, END)
    served.close(id, other)
    served.close(id, conn)
    assert replies == b":1\r\n:0\r\n$0\r\n\r\n" + END


@pytest.mark.parametrize("command", ["CLIENT REPLY OFF", "CLIENT REPLY SKIP", "CLIENT KILL SKIPME no"])
def test_no_queued_command_takes_replies_from_its_transaction(served: Served, command: str) -> None:
    id = served.serving
    other, conn = served.open(id), served.open(id)
    served.feed(id, conn, data_of(f"MULTI;{command};INCR k;EXEC;CLIENT REPLY ON;EXISTS k"))
    replies, ended = served.replies(id, conn, END), served.replicas[id].is_closing(other)
    served.close(id, other)
    served.close(id, conn)
    codes = [line.split()[0] for line in replies.removesuffix(END).splitlines()]
    assert codes == [b"+OK", b"+OK", b"-ERR", b"+QUEUED", b"-EXECABORT", b"+OK", b":0"]
    assert not ended
