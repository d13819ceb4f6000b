"""What the kernel counts for TCP connections, as `ss --info` shows it: see sock_diag(7). It needs no root."""

import os
import socket
import struct
from collections.abc import Collection, Iterator
from typing import NamedTuple

NETLINK_SOCK_DIAG, SOCK_DIAG_BY_FAMILY, DUMP = 4, 20, 0x301
NLMSG_ERROR, NLMSG_DONE, INET_DIAG_INFO, ESTABLISHED = 2, 3, 2, 1
HEAD = struct.Struct("=IHH8x")  # struct nlmsghdr
REQUEST = struct.Struct("=BBBxI48x")  # struct inet_diag_req_v2
PORTS = struct.Struct("!4xHH64x")  # struct inet_diag_msg
ATTRIBUTE = struct.Struct("=HH")
INFO = struct.Struct("=128xQ16xII40xQ")  # struct tcp_info: bytes_received, data_segs_in, data_segs_out, bytes_sent


class Traffic(NamedTuple):
    """That of both directions, without headers and bare acknowledgements."""

    bytes: int
    packets: int


Totals = dict[tuple[int, int], Traffic]  # by the ports of server and client


def read(ports: Collection[int]) -> Totals:
    """Return the totals of each open IPv4 connection to these ports of this machine. Raises OSError."""
    found = {}
    for message in _dump():
        server, client = PORTS.unpack_from(message)
        at = PORTS.size
        while server in ports and at < len(message):
            size, kind = ATTRIBUTE.unpack_from(message, at)
            if kind == INET_DIAG_INFO:
                received, packets_in, packets_out, sent = INFO.unpack_from(message, at + ATTRIBUTE.size)
                found[server, client] = Traffic(received + sent, packets_in + packets_out)
            at += size + -size % 4
    return found


def since(before: Totals, ports: Collection[int], but: Collection[int] = ()) -> Traffic:
    """Return the traffic at these ports since that reading, except for clients with the ports in `but`."""
    pairs = [(now, before.get(ends, Traffic(0, 0))) for ends, now in read(ports).items() if ends[1] not in but]
    return Traffic(
        sum(now.bytes - old.bytes for now, old in pairs), sum(now.packets - old.packets for now, old in pairs))


def _dump() -> Iterator[bytes]:
    request = REQUEST.pack(socket.AF_INET, socket.IPPROTO_TCP, 1 << INET_DIAG_INFO - 1, 1 << ESTABLISHED)
    with socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM, NETLINK_SOCK_DIAG) as kernel:
        kernel.send(HEAD.pack(HEAD.size + len(request), SOCK_DIAG_BY_FAMILY, DUMP) + request)
        while True:
            data = kernel.recv(1 << 16)
            while data:
                size, kind, _ = HEAD.unpack_from(data)
                if kind in (NLMSG_ERROR, NLMSG_DONE):
                    if code := -struct.unpack_from("=i", data, HEAD.size)[0]:
                        raise OSError(code, os.strerror(code), "sock_diag")
                    return
                yield data[HEAD.size : size]
                data = data[size + -size % 4 :]
