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
        ]

    def check(self, data):
        asked, _, answered = data.partition(b"\xff")
        link = link_with(asked, 1 + len(data) % 40)
        assert link.peek(1000) == parsed(asked, VALUE_BYTES_MAX)[0][:1000]
        link.attach(server := End(link.relay))
        for at in range(0, len(answered) + 1, 7):
            link.needs_python = False
            link.release()
            server.feed(answered[at : at + 7])
            if link.needs_python and link.step and (reply := link.take_reply()) is not None:
                elements(reply)
                link.finish(reply)
            elif link.needs_python and not link.step and link.kind() not in (None, kinds.BROKEN):
                link.answer(b"+OK\r\n")
        sent, is_left = parsed(server.drain(), 1 << 20)
        assert all(sent) and not is_left
        link.drop_requests()
        link.part()
        assert link.relay.bytes == 0
