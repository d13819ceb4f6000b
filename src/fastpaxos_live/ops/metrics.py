"""The metrics of a tool that runs for long."""

import socket
from collections.abc import Callable
from contextlib import ExitStack
from typing import Any

from prometheus_client import CollectorRegistry, start_http_server

from ..text import Address, parse_address
from ..text.hosts import ANY
from .errors import CommandFailed


def parse_metrics(text: str | None) -> Address | None:
    """Return the address of `--metrics`, whose host may be left out. Raises InputError."""
    return None if text is None else parse_address(ANY + text if text.startswith(":") else text)


def serve_metrics(address: Address, collector: Any) -> Callable[[], None]:
    """Serve what `collector.collect` yields, in a thread; return what ends that. Raises CommandFailed."""
    registry = CollectorRegistry()
    registry.register(collector)
    hosts = ["::"] * socket.has_dualstack_ipv6() + ["0.0.0.0"] if address.host == ANY else [address.host]
    with ExitStack() as stack:
        for host in hosts:
            try:
                server, _ = start_http_server(address.port, host, registry)
            except OSError as error:
                raise CommandFailed(f"can't serve the metrics at {address}: {error.strerror or error}") from None
            stack.callback(server.shutdown)
            if host == "::" and not server.socket.getsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY):
                break  # it serves IPv4, too
        return stack.pop_all().close
