"""The proxy's relay, with any bytes from a client and from a replica."""

from tests.fuzz.target import Target

from fastpaxos_live.proxy import kinds
from fastpaxos_live.proxy._relay import End, Link, Relay, elements
from fastpaxos_live.reference.commands.parse import BROKEN, MORE, REQUEST, Parser
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 200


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
        b">1\r\n+cut\r\n",
        b">3\r\n+waits\r\n:",
        b"+QUEUED\r\n",
        b"|1\r\n",
        b"%1\r\n",
        b"\xff",
    )

    def seeds(self):
        step = request(b"SET", b"a", b"b") + request(b"GET", b"a") + b"MULTI\r\nINCR n\r\nEXEC\r\n"
        parcel = b">2\r\n$24\r\n%b\r\n$4\r\n:1\r\n\r\n" % bytes(24)
        return [
            step + b"\xff" + parcel + b"+OK\r\n$1\r\nb\r\n+OK\r\n+QUEUED\r\n>1\r\n+cut\r\n*1\r\n:1\r\n",
            b"GET a\r\nPING\r\n\xff_\r\n|1\r\n+a\r\n+b\r\n+PONG\r\n",
            request(b"GET", b"a") * 4 + b"\xff$1\r\na\r\n-ERR no\r\n-TRYAGAIN x\r\n%1\r\n:1\r\n*1\r\n$-1\r\n",
            b"XREAD BLOCK 0 STREAMS s $\r\nSELECT 1\r\n\xff>3\r\n+waits\r\n:7\r\n$3\r\n1-1\r\n*-1\r\n+OK\r\n",
            b"GET a\r\n\xff$5000\r\n%b\r\n" % bytes(5000),
        ]

    def check(self, data):
        asked, _, answered = data.partition(b"\xff")
        expected, seen = parsed(asked, VALUE_BYTES_MAX)[0], []

        def on_hold():
            if link.server is None:  # the requests are answered here, as a parser sees them
                while len(data) % 3 == 0 and link.kind() is not None:
                    seen.append(link.words())
                    link.answer(b"")
                return
            if (reply := link.take_reply()) is not None:
                elements(reply)
                if link.step:
                    link.answer(reply)
            elif not link.step and link.kind() is not None:
                link.answer(b"")
            elif not link.step:
                return
            link.release()

        link = Link(Relay(1 << 30 if len(data) % 2 else 2, VALUE_BYTES_MAX, lambda: None), on_hold)  # 2: it is short
        for at in range(0, len(asked), step := 1 + len(data) % 40):
            link.client.feed(asked[at : at + step])
        assert seen == expected or len(data) % 3
        left = link.all_kinds()
        assert len(left) == len(expected) - len(seen)
        link.attach(server := End(link.relay))
        link.is_bound, passed, sent = True, b"", b""
        link.release()
        for at in range(0, len(answered) + 1, step := 1 + len(data) % 6001):
            server.feed(b"")
            sent += server.drain()
            server.feed(answered[at : at + step])
            passed += link.client.drain()
            link.relay.tick()
        if left and max(left) <= kinds.WRITE and b">" not in answered:
            assert answered.startswith(passed)
        requests, is_left = parsed(sent + server.drain(), 1 << 20)
        assert not is_left and all(words in expected or words[:2] == [b"FPL.PROXY", b"STEP"] for words in requests)
        link.drop_requests()
        link.part()
        assert link.relay.bytes == 0
