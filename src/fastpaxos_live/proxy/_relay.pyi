"""The proxy's work for each usual request and reply: buffers, steps, groups, and the ends of replies."""

from collections.abc import Callable
from typing import Any

def elements(value: bytes) -> list[bytes]:
    """Return the values in an array, still encoded."""

class Relay:
    """What all connections share."""

    touched: list[End]  # those with output or a new state. The driver empties the list, and resets `is_touched`
    is_in_turn: bool  # it will do so by itself, without `on_touch`
    bytes: int  # that all links buffer
    bytes_max: int
    requests: int  # that were answered
    ticks: int  # the time, in any unit, for `Session.used_at`

    def __init__(
        self, bytes_max: int, value_bytes_max: int, on_touch: Callable[[], object], on_full: Callable[[], None]
    ) -> None: ...

class End:
    """The buffers of one connection."""

    is_connected: bool
    is_touched: bool
    has_ended: bool  # nothing more arrives
    is_finished: bool  # the driver ends the output once it is sent, but goes on reading
    is_closed: bool
    socket: Any  # the driver's
    reason: str | None  # why the driver has closed it, if it knows

    def __init__(self, relay: Relay, on_change: Callable[[], None] | None = None) -> None: ...
    def connected(self) -> None: ...
    def wants_input(self) -> bool: ...
    def feed(self, data: bytes) -> None: ...
    def drain(self, most: int = ...) -> bytes: ...
    def ended(self) -> None:
        """Take no more input."""

    def write(self, data: bytes) -> None: ...
    def take(self) -> bytes | None:
        """Return the next whole value of the input."""

    def finish(self) -> None: ...
    def close(self) -> None:
        """Close the connection once its output is sent."""

    def abort(self) -> None:
        """Close it now."""

class Session:
    """A session of the cell."""

    id: bytes
    number: int  # of its last request
    used_at: int

    def __init__(self, id: bytes) -> None: ...

class Link:
    """A client, and its connection to the master. A subclass does what is rare."""

    relay: Relay
    client: End
    server: End | None
    pool: list[Session]  # the idle sessions of its user
    step: int  # how many of the first requests are in flight
    is_writing: bool  # they are one request of `session`; else they are reads
    session: Session | None
    position: bytes  # of the last parcel of pushes
    answered: int  # requests so far
    buffered: int  # bytes
    kept_bytes: int  # that Python keeps for it, which count, too
    singles: int  # so many of the first requests join no group
    may_group: bool
    is_slow: bool  # each request needs Python
    is_eager: bool  # it needs a connection even without a request
    is_watching: bool  # so a transaction joins no group
    is_muted: bool  # replies are dropped
    is_raw: bool  # all bytes pass in both directions
    takes_pushes: bool  # a push that is no parcel counts as a reply
    drops_parcels: bool

    def __init__(self, relay: Relay) -> None: ...
    def hold(self) -> None:
        """Go on in Python. The link calls this again for each event, until `release`."""

    def release(self) -> None: ...
    def attach(self, server: End | None) -> None:
        """Replace the connection to the master."""

    def take_reply(self) -> bytes | None:
        """Pass on the pushes that have come, and return the next whole reply."""

    def finish(self, reply: bytes) -> None:
        """Take the outcome of the step's session, or of its first read. A group's error is that of each request."""

    def abandon(self) -> None:
        """Let the requests of the step count as not sent."""

    def kind(self, index: int = 0) -> int | None:
        """Return the kind of a request that has no reply yet, as in kinds.py."""

    def is_congested(self) -> bool: ...
    def groups(self) -> bool:
        """Return whether the first request begins a group."""

    def peek(self, most: int = 1) -> list[list[bytes]]:
        """Return the words of the first requests."""

    def answer(self, reply: bytes) -> None:
        """Reply to the first request, outside of a step."""

    def syntax_error(self) -> bytes | None:
        """Return the message for a request of the kind BROKEN; None: it is no Redis client."""

    def drop_requests(self) -> None:
        """Forget all requests, and close the connection to the master."""

    def part(self) -> None:
        """End the link, whose client is closed."""
