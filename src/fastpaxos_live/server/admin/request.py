"""The head of an HTTP request: reading it, and parsing it with h11."""

import asyncio
import re
import socket
from typing import NamedTuple
from urllib.parse import unquote, urlsplit

import h11

HEAD_BYTES_MAX = 8 << 10  # of a request with its headers

_END = re.compile(rb"[^\r\n]\r?\n\r?\n")  # an empty line, but not one before the request


class BadRequest(Exception):
    """The request is answered with this status and text."""

    def __init__(self, status: int, text: str) -> None:
        super().__init__(text)
        self.status = status


class Request(NamedTuple):
    """The parts of a request that its answer depends on."""

    method: str
    path: str  # decoded, without the query
    authorities: list[str]  # "host:port" or "host", from the Host header and from an absolute target


async def read_request(loop: asyncio.AbstractEventLoop, sock: socket.socket) -> Request:
    """Read up to the end of the headers. Raises BadRequest, OSError."""
    head = b""
    while not _END.search(head, 0, HEAD_BYTES_MAX):
        if len(head) > HEAD_BYTES_MAX:
            raise BadRequest(431, f"a request has at most {HEAD_BYTES_MAX} bytes")
        if not (part := await loop.sock_recv(sock, HEAD_BYTES_MAX)):
            break
        head += part
    return parse_request(head)


def parse_request(head: bytes) -> Request:
    """Parse a request line and its headers. Raises BadRequest."""
    # RFC 9112, 2.2 lets empty lines come first. Health checks often say HTTP/1.1 and send no Host, which h11 allows
    # only in HTTP/1.0; the versions differ in nothing else for one request on a connection.
    parser = h11.Connection(h11.SERVER)
    parser.receive_data(head.lstrip(b"\r\n").replace(b" HTTP/1.1", b" HTTP/1.0", 1))
    try:
        event = parser.next_event()
        if isinstance(event, h11.Request) and event.http_version.startswith(b"1."):
            authorities = [value.decode("latin-1") for name, value in event.headers if name == b"host"]
            path = event.target.decode().partition("?")[0]
            if not path.startswith("/"):
                url = urlsplit(path)
                path, authorities = url.path or "/", [*authorities, url.netloc]
            return Request(event.method.decode(), unquote(path), [each for each in authorities if each])
    except (h11.RemoteProtocolError, ValueError):
        pass
    raise BadRequest(400, "this is no request of HTTP/1.1")
