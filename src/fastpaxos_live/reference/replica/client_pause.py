"""CLIENT PAUSE: requests wait before they are executed. The log, the leases and requests under way go on.

The master also postpones what other replicas forward, and keeps their streams from timing out. It lets these requests
go when it hands over, since the hand-over waits for them, and the next master would execute them anyway.
"""

from ...codec.ops import op_decode, op_parts
from ...spec.limits import PAUSE_ALL, PAUSE_NONE, SHEBANG_BYTES_MAX
from ...spec.operations import OP_SCRIPT, OP_USERS, PUBLISHES, SCRIPT_CHANGES, SCRIPT_READS, WRITES
from ..commands.request import READ, WRITE
from ..log.paxos import PaxosLog
from . import connection as machine
from .client import NEEDS_OUTCOME, WAITS_UNPAUSE, Client, Clients, Scheduler, is_malformed
from .clock import Clock
from .forward import Forwarding


class Postponing:
    """The pause of one replica's clients."""

    def __init__(
        self, config: dict, clock: Clock, log: PaxosLog, clients: Clients, scheduler: Scheduler, forwarding: Forwarding
    ) -> None:
        self.clock, self.log, self.clients, self.scheduler, self.forwarding = clock, log, clients, scheduler, forwarding
        self.keep_alive_us = config["write_timeout_us"] // 4
        self.mode = PAUSE_NONE
        self.has_forwarded = False  # it may have postponed requests of other replicas
        self.keep_alive_at = 0

    def pause(self, mode: int) -> None:
        self.mode = mode
        self._resume([self.clients.local, *self.clients.forwarded])

    def takes(self, client: Client) -> bool:
        """Return whether the client's request has to wait for the end of the pause."""
        if not self._takes_forwarded() if client.peer else client.packs:
            return False
        if client.needs & NEEDS_OUTCOME and client.transaction != machine.TRANSACTION_OUTSIDE:
            return False  # it is under way
        if self.mode == PAUSE_ALL:
            # A proxy would take the silence for an outage.
            is_taken = not is_malformed(client) and client.command != "fpl.proxy"
        else:
            is_taken = client.kind in (READ, WRITE) and any(map(_may_write, op_parts(client.data)))
        if is_taken:
            self.has_forwarded |= client.peer > 0
            self.scheduler.park(client, WAITS_UNPAUSE)
        return is_taken

    def turn(self) -> None:
        if not self.has_forwarded:
            return
        if not self._takes_forwarded():
            self._resume(self.clients.forwarded)
        elif self.clock.now >= self.keep_alive_at:
            self.keep_alive_at = self.clock.now + self.keep_alive_us
            for client in _postponed(self.clients.forwarded):
                self.forwarding.keep_alive(client)

    def _takes_forwarded(self) -> bool:
        return self.log.serving() and not self.log.is_paused()

    def _resume(self, tables: list[dict[int, Client]]) -> None:
        self.has_forwarded = False
        for client in _postponed(tables):
            client.stuck_at = self.clock.now
            client.waiting_since = 0
            self.scheduler.wake(client)

    def postponed(self) -> list[int]:
        return [client.id for client in _postponed([self.clients.local])]


def _may_write(part: bytes) -> bool:
    # As in Redis, messages count as writes, while users and the cache of scripts don't.
    opcode, flags, _, items = op_decode(part, 0)
    if opcode != OP_SCRIPT:
        return opcode in PUBLISHES or opcode in WRITES and opcode != OP_USERS
    name = items[0][0].upper()
    if name in (b"SCRIPT", b"FUNCTION"):
        return flags & SCRIPT_CHANGES > 0
    source = items[1][0] if name == b"EVAL" and len(items) > 1 else b""
    first_line = source[:SHEBANG_BYTES_MAX].partition(b"\n")[0]
    # Anywhere else than among the flags, this word makes the script invalid.
    return not (flags & SCRIPT_READS or first_line.startswith(b"#!") and b"no-writes" in first_line)


def _postponed(tables: list[dict[int, Client]]) -> list[Client]:
    every = (table[id] for table in tables for id in sorted(table))
    return [client for client in every if client.waits == WAITS_UNPAUSE and machine.connection_hears(client)]
