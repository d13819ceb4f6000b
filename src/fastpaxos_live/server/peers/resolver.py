"""The addresses of a peer's name, for a caller that dials again and again.

A look-up has the time limits of resolv.conf(5) and no other: with one dead name server it takes 5 s, and succeeds. So
a caller waits only for the first one. After that it gets the last good addresses at once, while the next look-up runs.
An address that is out of date does no harm, since the handshake finds out which replica answers.
"""

import asyncio
from contextlib import suppress
from threading import Thread

from ..loggers import current_logger
from ..sockets import Endpoint, error_text, is_ip_address, resolve

REFRESH_S = 0.5  # from the end of one look-up to the next, at least; a peer that is down is dialled far more often
SLOW_S = 2.0  # a longer look-up is logged


class Resolver:
    """The addresses of one host and port. At most one look-up runs at a time."""

    def __init__(self, loop: asyncio.AbstractEventLoop, address: tuple[str, int]) -> None:
        self._loop = loop
        self._log = current_logger()
        self._host, self._port = address
        self._endpoints: list[Endpoint] = []  # of the last look-up that succeeded; the one that worked last is first
        self._error = ""  # why the last look-up failed
        self._next_at = float("-inf")  # the next look-up does not begin earlier
        self._slow: asyncio.TimerHandle | None = None
        self._was_slow = False
        self._idle = asyncio.Event()
        self._idle.set()

    async def endpoints(self) -> list[Endpoint]:
        """Return all addresses, in the order in which to try them. Raises OSError if the name never had any."""
        if is_ip_address(self._host):
            return resolve(self._host, self._port)
        if self._idle.is_set() and self._loop.time() >= self._next_at:
            self._begin()
        if not self._endpoints:
            await self._idle.wait()
        if not self._endpoints:
            raise OSError(f"can't resolve its host name: {self._error}")
        return list(self._endpoints)

    def prefer(self, endpoint: Endpoint) -> None:
        """Try this address first from now on, as long as the name has it."""
        self._endpoints.sort(key=lambda each: each != endpoint)

    def _begin(self) -> None:
        # Not in the loop's executor: look-ups would take the threads that the disk needs, and hold up the exit.
        try:
            Thread(target=self._look_up, name="resolver", daemon=True).start()
        except RuntimeError as error:  # a limit on threads, as of a container, must not end the dialling for good
            self._end([], str(error))
            return
        self._idle.clear()
        if not self._was_slow:
            self._slow = self._loop.call_later(SLOW_S, self._report_slow)

    def _look_up(self) -> None:
        found: list[Endpoint] = []
        reason = ""
        try:
            found = resolve(self._host, self._port)
        except Exception as error:  # also a lack of memory: callers wait for an outcome
            reason = error_text(error) if isinstance(error, OSError) else repr(error)
        with suppress(RuntimeError):  # the loop is closed
            self._loop.call_soon_threadsafe(self._end, found, reason)

    def _end(self, found: list[Endpoint], reason: str) -> None:
        if self._slow is not None:
            self._slow.cancel()
        if found:
            preferred = self._endpoints[:1]
            self._endpoints = sorted(found, key=lambda each: each not in preferred)
        elif self._endpoints and reason != self._error:
            self._log.warning(
                "can't resolve a host name, using its last known addresses", host=self._host, reason=reason)
        self._error = reason
        self._next_at = self._loop.time() + REFRESH_S
        self._idle.set()

    def _report_slow(self) -> None:
        self._was_slow = True
        self._log.warning("DNS look-up is slow: check the name servers in /etc/resolv.conf", host=self._host)
