"""The lines of CLIENT LIST for the connections of this replica."""

import re
from collections.abc import Container, Iterable, Iterator

from ..host.pushes.hub import Hub
from ..host.runtime import Runtime
from ..interfaces import ReplicaDriver
from .clients import Client
from .tools.tools import Tools


def fields_of(line: str) -> dict[str, str]:
    """Return the fields of a line of CLIENT LIST by their names."""
    return dict(word.partition("=")[::2] for word in line.rstrip("\n").split(" "))


class ClientLines:
    """Completes the line of a connection with what the core, the hub and the tools know of it."""

    def __init__(self, replica: ReplicaDriver, runtime: Runtime, hub: Hub, tools: Tools) -> None:
        self._replica = replica
        self._runtime = runtime
        self._hub = hub
        self._tools = tools

    def of(self, clients: Iterable[Client]) -> Iterator[str]:
        """Yield the lines of these connections."""
        replica = self._replica
        now = self._runtime.now()
        blocked = {*self._tools.pause.postponed(), *replica.blocked()}
        monitors = self._tools.monitors.conns
        for client in clients:
            try:
                line = self.with_pushes(client, client.line(now, replica.client_seen(client.conn)))
                # A blocked connection has buffers, so this finds it, too.
                if replica.client_buffers(client.conn).total or client.switches or client.conn in monitors:
                    line = self.with_state(client, line, blocked)
                yield line
            except KeyError:  # the edge has closed the connection, and not yet reported that
                continue

    def with_pushes(self, client: Client, line: str) -> str:
        """Return a line with the subscriptions and the tracking of its connection. Raises KeyError if that is gone."""
        outlets = self._hub.outlets
        if (listener := outlets.listeners.get(client.conn)) is None:
            return line
        mode = self._hub.tracking.modes.get(listener)
        subscribed = "P" if listener.is_subscriber() else ""
        tracked = ""
        if mode is not None:
            tracked = "t" + ("R" if mode.is_broken else "") + ("B" if mode.is_broadcast else "")

        def flags(found: re.Match[str]) -> str:
            return f" flags={found[1] + subscribed + found[2] + tracked + found[3] or 'N'} "

        line = re.sub(r" flags=N?(O?)(x?b?)(\S*) ", flags, line, count=1)
        line = line.replace(" sub=0 psub=0 ssub=0 ", " sub={} psub={} ssub={} ".format(*map(len, listener.names)))
        line = line.replace(" omem=0 ", f" omem={outlets.waiting_bytes(client.conn)} ")
        return line if mode is None else line.replace(" redir=-1 ", f" redir={mode.redirect_id} ")

    def with_state(self, client: Client, line: str, blocked: Container[int]) -> str:
        """Return a line with the sizes of its connection's buffers, and with the flags of the tools."""
        size = self._replica.client_buffers(client.conn)
        watched = self._replica.count_watched(client.conn)
        line = line.replace(
            " watch=0 qbuf=0 qbuf-free=0 argv-mem=0 multi-mem=0 ",
            f" watch={watched} qbuf={size.input} qbuf-free=0 argv-mem={size.arguments} multi-mem={size.transaction} ",
        )
        line = line.replace(" omem=0 ", f" omem={size.output} ").replace(" tot-mem=0 ", f" tot-mem={size.total} ")
        first = "O" if client.conn in self._tools.monitors.conns else ""
        last = ("b" if client.conn in blocked else "") + client.switches
        if first or last:
            head, _, rest = line.partition(" flags=")
            flags, _, tail = rest.partition(" ")
            line = f"{head} flags={first}{flags.strip('N')}{last} {tail}"
        return line
