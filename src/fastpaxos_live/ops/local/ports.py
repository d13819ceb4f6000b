"""Checks the ports of a new local cell, before its files make them final."""

import errno
import os
import socket

from ...config.layout import ADMIN_OFFSET, PEER_OFFSET
from ..errors import CommandFailed
from .cell import HOST


def check_free(first: int, replicas: int, *, has_proxy: bool = False) -> None:
    """Raise CommandFailed if another process listens on a port of that many replicas, or of their proxy."""
    if has_proxy:
        check_port(first - 1, "choose another --port")
    for port in (first + offset + at for offset in (0, PEER_OFFSET, ADMIN_OFFSET) for at in range(replicas)):
        check_port(port, "choose another --port")


def check_port(port: int, otherwise: str) -> None:
    """Raise CommandFailed if another process listens on a port, with this advice."""
    try:
        socket.create_server((HOST, port)).close()
    except OverflowError:
        return  # the configuration has the message for that
    except OSError as error:
        advice = "stop what runs there, or " * (error.errno == errno.EADDRINUSE) + otherwise
        raise CommandFailed(f"{HOST}:{port}: {os.strerror(error.errno or 0)}: {advice}") from None
