"""What the service needs from the outside world, besides the clock, timers and log of the host's runtime."""

from collections.abc import Callable
from typing import Any, NamedTuple, Protocol

TUNNELS_MAX = 64  # half of the descriptors that a replica keeps from its clients


class ProcessFacts(NamedTuple):
    """The facts about a process that never change."""

    id: int
    os: str
    address_bits: int
    machine_bytes: int  # the memory of the whole machine
    event_loop: str = ""  # its library
    has_huge_pages: bool = False  # the kernel may give it transparent ones


class Usage(NamedTuple):
    """The processor time and the peak memory of a process and of its children."""

    system_s: float
    user_s: float
    children_system_s: float
    children_user_s: float
    peak_bytes: int


class IoThreads(NamedTuple):
    """The threads that make the calls on clients' sockets."""

    count_in_use: int = 1  # with the loop's
    reads: int = 0  # by the others, as are the next two
    sends: int = 0
    processor_s: float = 0.0
    suggested: int = 0  # a higher count for which cores are idle while the loop is saturated; 0: there is none
    ring: str = "off"  # io_uring, which the loop uses for its own sockets: "on", "off" or "refused"
    ring_jobs: int = 0  # reads and sends through it


class Certificate(NamedTuple):
    """How long a replica's certificate and its CA remain valid."""

    days_left: int
    is_due: bool  # for renewal


class DiskUse(NamedTuple):
    """A recent reading of the data directory. None is unknown."""

    free_bytes: int | None = None
    size_bytes: int | None = None
    oldest_ms: int | None = None  # the log time of the oldest state that its files lead to; 0: the empty one


class Tunnel(Protocol):
    """A connection to a port of a member, on behalf of a client."""

    def send(self, data: bytes, then: Callable[[], None]) -> None:
        """Send bytes, and call `then` once more may follow."""

    def close(self) -> None:
        """End the connection, without further calls."""


class DumpSink(Protocol):
    """The connection that gets a dump.rdb, or the bytes from a tunnel."""

    def is_open(self) -> bool:
        """Return whether the client is still connected."""

    def send(self, data: bytes) -> None:
        """Queue the next bytes of the file."""

    def waiting_bytes(self) -> int:
        """Return how many queued bytes the client has not taken yet."""

    def end(self, failure: str) -> None:
        """End the transfer. `failure` says why the file is incomplete; "" means that it is whole."""


class System(Protocol):
    """The process around a service: the server, or a machine of the simulator."""

    process: ProcessFacts
    secret: bytes | None  # of the cell

    def wall_ns(self) -> int:
        """Return the wall clock, more exactly than the runtime does."""

    def random_hex(self, digits: int) -> str:
        """Return hexadecimal digits that are fit for a password."""

    def memory_bytes(self) -> int:
        """Return the memory of the machine or container."""

    def resident_bytes(self) -> int:
        """Return the resident memory of the process."""

    def usage(self) -> Usage:
        """Return what the process has used so far."""

    def lines_dropped(self) -> int:
        """Return how many lines of the log were dropped."""

    def certificate(self) -> Certificate | None:
        """Return the state of the replica's certificate, or None without TLS."""

    def profile(self) -> dict[str, Any]:
        """Return the counters of the edge, as GET /profile shows them."""

    def io_threads(self) -> IoThreads:
        """Return the state of the I/O threads."""

    def disk_use(self) -> DiskUse:
        """Return the last reading of the data directory."""

    def allow_clients(self, count: int) -> int:
        """Make room for that many connections; return for how many the process has room, at most `count`."""

    def watch_turns(self, is_on: bool, /) -> None:
        """Begin or cease to call `Service.on_turn` after each turn of the replica."""

    def stop(self, is_hurried: bool, /) -> None:
        """Stop the process as SIGTERM does; with `is_hurried`, as a second SIGTERM does."""

    def send_own(self, login: int, request: bytes, then: Callable[[bytes], None], /) -> None:
        """Send a request on a new connection of the replica to itself, which `Service.own_newest` gives that login.

        `then` gets the reply, or b"" if the connection broke. It is never called before this returns.
        """

    def send_to_cell(
        self, address: str, key: str, request: bytes, then: Callable[[bytes], None], /
    ) -> Callable[[], object]:
        """Send a request to another cell of the cluster, as `host.cluster.calls.Send` describes."""

    def send_dump(self, instance: int, with_keys: bool, sink: DumpSink, /) -> None:
        """Begin to convert the snapshot of that instance to a dump.rdb, and to pass it on as fast as it is taken."""

    def open_tunnel(self, address: str, sink: DumpSink, then: Callable[[str], None], /) -> Tunnel:
        """Connect to an address, and pass on what comes from there. `then` first gets "", or why that has failed."""
