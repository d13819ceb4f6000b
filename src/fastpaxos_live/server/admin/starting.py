"""The admin port while a replica loads its data, which may take minutes, and holds up the main thread.

Without it a liveness probe would end the process, and each restart would begin the same work again.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from contextvars import copy_context
from threading import Thread

from ..edge.interface import EdgeFailed
from ..sockets import Binding
from ..tls.certificates import Certificates
from .http import ALIVE, LIVE, HttpServer, Request, response


class Starting(HttpServer):
    """Says that the process is alive, and that all else is unavailable."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, address: tuple[str, int] | Binding, reason: str,
        certificates: Certificates | None = None,
    ) -> None:
        super().__init__(loop, address, certificates)
        self._reason = reason

    def _reply(self, request: Request) -> bytes:
        answer = ALIVE if request.path == LIVE else (503, f"{self._reason}\n")
        return response(answer, with_body=request.method != "HEAD")


@contextmanager
def answering_probes(
    address: tuple[str, int] | Binding, reason: str = "starting", certificates: Certificates | None = None
) -> Iterator[None]:
    """Answer at this address in a thread, and free it afterwards.

    If the address can't be used or no thread can be started, do nothing: `Admin.start` reports what still matters.
    """
    loop, done = asyncio.SelectorEventLoop(), asyncio.Event()
    server = Starting(loop, address, reason, certificates)

    async def serve() -> None:
        with suppress(EdgeFailed):
            server.start()
        await done.wait()
        await server.stop()

    context = copy_context()  # its log lines name the replica, too
    thread = Thread(target=lambda: context.run(loop.run_until_complete, serve()), name="admin", daemon=True)
    with suppress(RuntimeError):
        thread.start()
    try:
        yield
    finally:
        if thread.is_alive():
            loop.call_soon_threadsafe(done.set)
            thread.join()
        loop.close()
