"""`fastpaxos-live proxy`: looks like one Redis to an application, and hides the failovers of a cell from it."""

from contextlib import ExitStack
from pathlib import Path
from typing import Annotated

import typer
import uvloop

from ..client.login import Login
from ..ops.errors import CommandFailed
from ..ops.metrics import parse_metrics, serve_metrics
from ..ops.proxy import Doors, DoorTls, ProxyServer, Refused
from ..ops.remote.query import ADDRESS_HELP
from ..ops.service import surviving_signals
from ..proxy.proxy import Options
from ..server.listening import on_loopback
from ..server.logging import configure_logging
from ..server.sockets import Binding, local_endpoints
from ..text import Address, InputError, parse_size
from .choices import seconds_option
from .serve import end_with_parent

PORT = 6379
MEMORY_MIN = 16 << 20
_IN_THE_CLEAR = "would carry passwords and data in the clear: add --tls-cert, or --insecure"


def _binding(door: Address, may_be_public: bool) -> Binding:
    try:
        endpoints = local_endpoints(door)
    except OSError as error:
        raise CommandFailed(error.strerror or str(error)) from None
    try:
        endpoints = endpoints if may_be_public else on_loopback(endpoints, _IN_THE_CLEAR)
    except PermissionError as error:
        raise InputError(str(error.strerror)) from None
    return Binding("", lambda: endpoints)


def proxy(
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help=ADDRESS_HELP)],
    port: Annotated[
        int | None, typer.Option(min=1, max=65535, help=f"The port for clients. Default: {PORT}, unless --socket.")
    ] = None,
    bind: Annotated[str, typer.Option(metavar="HOST", help="Listen on this address.")] = "localhost",
    socket: Annotated[Path | None, typer.Option(metavar="FILE", help="Listen on this Unix socket.")] = None,
    tls_cert: Annotated[Path | None, typer.Option(metavar="FILE", help="The certificate for clients.")] = None,
    tls_key: Annotated[Path | None, typer.Option(metavar="FILE", help="The key of that certificate.")] = None,
    insecure: Annotated[
        bool, typer.Option("--insecure", help="Serve other machines without TLS, a password or a certificate.")
    ] = False,
    wait: Annotated[
        float | None, seconds_option("Requests wait this long for a master. Default: 30, but 4 for a sent write.", 1)
    ] = None,
    memory: Annotated[
        str, typer.Option(metavar="SIZE", help="For requests and replies; near it, the proxy reads more slowly.")
    ] = "256MiB",
    metrics: Annotated[
        str | None, typer.Option(metavar="HOST:PORT", help="Serve metrics for Prometheus at this address.")
    ] = None,
    with_parent: Annotated[bool, typer.Option("--with-parent", help="Exit when the parent process exits.")] = False,
) -> None:
    """Look like one Redis to an application, and take its requests through the failovers of a cell without an error.

    Run it beside the application. It has no data. Clients log in as themselves; the proxy's own login needs only
    +fpl.proxy|master. SIGTERM lets it answer the requests that have come.
    """
    if with_parent:
        end_with_parent()
    if tls_key is not None and tls_cert is None:
        raise InputError("--tls-key needs --tls-cert")
    login, tls = Login.of_environment(), None if tls_cert is None else DoorTls(tls_cert, tls_key)
    addresses, options = login.addresses(address), Options(memory_bytes=parse_size(memory))
    options = options if wait is None else options._replace(wait_s=wait, outcome_s=wait)
    door = None if port is None and socket is not None else Address(bind.strip("[]"), port or PORT)
    listens = parse_metrics(metrics)
    if options.memory_bytes < MEMORY_MIN:
        raise InputError(f"--memory {memory}: expected at least 16MiB")
    binding = None if door is None else _binding(door, may_be_public=insecure or tls is not None)
    configure_logging()

    async def run() -> None:
        server = ProxyServer(addresses, login, options)
        with ExitStack() as stack:
            if listens is not None:
                stack.callback(serve_metrics(listens, server))
            await server.run(Doors(binding, None if socket is None else str(socket), tls, insecure))

    try:
        with surviving_signals():
            uvloop.run(run())
    except Refused as error:
        raise CommandFailed(str(error)) from None
    except OSError as error:
        raise CommandFailed(error.strerror or str(error)) from None
