"""The part of a replica's interface that MONITOR, SLOWLOG and the like use."""

from typing import NamedTuple, Protocol


class Tapped(NamedTuple):
    """A request that has just been answered, admitted, forwarded or queued after MULTI."""

    conn: int
    peer: int  # the replica that has the connection, if it is another one; else 0
    database: int  # of the connection, after the request
    in_multi: bool  # after the request
    error: bytes  # the beginning of its reply, if that is an error and known already
    arguments: list[bytes]  # only EXEC for a packed transaction


class Audited(NamedTuple):
    """A request, or a command of a script, that empties or swaps a database unless it fails later."""

    conn: int
    peer: int  # the replica that has the connection, if it is another one; else 0
    login: int
    command: str


class Timed(NamedTuple):
    """A request of this replica's clients whose reply is ready."""

    conn: int
    command: str  # "" if it is unknown
    calls: int  # of that command since the start, this one included; 0: it is no sample, but was heavy and slow
    took_us: int  # from the clock before it was parsed to that after its reply was made, without a pause
    error: bytes  # as in `Tapped`
    arguments: list[bytes]  # if it was slow: the first TIMED_ARGUMENTS_MAX, each cut at TIMED_BYTES_MAX
    sizes: list[int]  # of these arguments before they were cut
    argument_count: int  # with those that `arguments` lacks


class Waiting(NamedTuple):
    """The blocking requests of a replica's own clients."""

    clients: int  # as many as `blocked` returns
    timeouts: int  # of these, those with a timeout
    keys: int  # that requests wait for


class Buffers(NamedTuple):
    """The bytes that a replica holds for a connection."""

    input: int  # with the current request
    arguments: int  # of that request
    transaction: int
    output: int
    total: int


class ReplicaTools(Protocol):
    """What operators' tools need. The tap of requests, their times and CLIENT PAUSE are off until a driver asks.

    The tap omits unknown commands, and those of `drain_calls`. When that returns TAPPED, the driver must call both
    drains here, and answer nothing.
    """

    def tap_all(self, on: bool) -> None:
        """Show all requests, also those that other replicas forward."""

    def drain_tap(self) -> list[Tapped]:
        """Return the requests shown since the last call, in order. None is dropped: each counts as work of its turn."""

    def begin_audit(self) -> None:
        """Note each FLUSHALL, FLUSHDB and SWAPDB of this replica's clients, and at the master those of all scripts."""

    def drain_audited(self) -> list[Audited]:
        """Return the first AUDITED_MAX of the commands that were noted since the last call."""

    def time_requests(self, period_us: int, slow_us: int) -> None:
        """Time the next request of each command, again in each period, and all heavy ones. 0: none; 1: all.

        A request is slow from `slow_us` on.
        """

    def drain_timed(self) -> list[Timed]:
        """Return the timed requests that have their replies by now. Call it before a connection's id is reused."""

    def pause_clients(self, mode: int) -> None:
        """Postpone requests: PAUSE_NONE, PAUSE_WRITE or PAUSE_ALL (spec/limits.py). A turn must follow.

        Forwarded ones are postponed only while this replica is the master, and does not hand over.
        """

    def limit_clients(self, each: int, all: int) -> None:
        """Replace `client_bytes_max` and `clients_bytes_max`."""

    def client_buffers(self, conn: int) -> Buffers: ...

    def postponed(self) -> list[int]:
        """Return the connections that wait for the end of the pause."""

    def blocked(self) -> list[int]:
        """Return the connections whose blocking requests have found nothing so far, the oldest request first."""

    def waiting(self) -> Waiting: ...

    def unblock_client(self, conn: int, how: int) -> bool:
        """End a blocking request with UNBLOCK_TIMEOUT or UNBLOCK_ERROR; return whether there is one.

        If a try is under way and takes something, the client gets that instead. A turn must follow. UNBLOCK_HUNG_UP
        reports the client's FIN: the connection ends as soon as this request, or a later one, has to wait. It must
        come before the requests that have arrived with it, since these may be given up.
        """
