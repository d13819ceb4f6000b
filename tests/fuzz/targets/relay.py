"""The proxy's relay, with any bytes from a client and from a replica."""

from tests.fuzz.target import Target

from fastpaxos_live.proxy import kinds
from fastpaxos_live.proxy._relay import End, Link, Relay, Session, elements
from fastpaxos_live.reference.commands.parse import BROKEN, MORE, REQUEST, Parser
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 200


class Bare(Link):
    def hold(self):
        self.needs_python = True


def link_with(data, step):
    link = Bare(Relay(1 << 30, VALUE_BYTES_MAX, lambda: None, lambda: None))
    link.pool, link.needs_python = [Session(b"id")], False
    for at in range(0, len(data), step):
        link.client.feed(data[at : at + step])
    return link


def parsed(data, value_bytes_max):
    """Return the requests that a replica would see, and whether bytes are left."""
    parser, rest, found = Parser(value_bytes_max), bytearray(data), []
    while (state := parser.next(rest, 0)) != MORE:
        found.append([*parser.args] if state == REQUEST else [])
        if state == BROKEN:
            break
        del rest[: parser.consumed]
    return found, bool(rest)


class Relayed(Target):
    """The input is what a client sends, the byte 0xFF, and what the replica sends."""

    name = "relay"
    tokens = (
        b"MULTI\r\n",
        b"EXEC\r\n",
        b"INCR n\r\n",
        b"GET n\r\n",
        b">2\r\n$24\r\n",
        b"*2\r\n*0\r\n",
        b"%1\r\n",
        b"\xff",
    )

    def seeds(self):
        group = request(b"SET", b"a", b"b") + request(b"GET", b"a") + b"MULTI\r\nINCR n\r\nEXEC\r\n"
        parcel = b">2\r\n$24\r\n%b\r\n$4\r\n:1\r\n\r\n" % bytes(24)
        return [
            group + b"\xff" + parcel + b"*2\r\n*0\r\n*3\r\n+OK\r\n$1\r\nb\r\n:1\r\n",
            b"GET a\r\nPING\r\n\xff_\r\n+PONG\r\n",
            request(b"GET", b"a") * 4 + b"\xff$1\r\na\r\n-ERR no\r\n-TRYAGAIN x\r\n%1\r\n:1\r\n*1\r\n$-1\r\n",
            request(b"INCR", b"n") * 2 + request(b"DEL", *[b"k"] * 10) + b"\xff*2\r\n*0\r\n*3\r\n:1\r\n:2\r\n:0\r\n",
        ]

    def check(self, data):
        asked, _, answered = data.partition(b"\xff")
        link = link_with(asked, 1 + len(data) % 40)
        assert link.peek(1000) == parsed(asked, VALUE_BYTES_MAX)[0][:1000]
        for at, words in enumerate(link.peek(1000)):
            kind = kinds.OF_RELAY.get(words[0].lower(), kinds.RARE) if words else link.kind(at)
            assert link.kind(at) == (kinds.RARE if kind > kinds.WRITE and len(words) > 1 else kind)
        link.attach(server := End(link.relay))
        only_reads = all(link.kind(at) == kinds.READ for at in range(len(link.peek(1000))))
        size, is_unchanged = 1 + len(data) % 61, only_reads and b">" not in answered
        for at in range(0, len(answered) + 1, size):
            link.needs_python = False
            link.release()
            server.feed(answered[at : at + size])
            if link.needs_python and link.step and (reply := link.take_reply()) is not None:
                elements(reply)
                link.finish(reply)
            elif link.needs_python and not link.step and link.kind() not in (None, kinds.BROKEN):
                link.answer(b"+OK\r\n")
                is_unchanged = False
        assert not is_unchanged or answered.startswith(link.client.drain())
        sent, is_left = parsed(server.drain(), 1 << 20)
        assert all(sent) and not is_left
        link.drop_requests()
        link.part()
        assert link.relay.bytes == 0
