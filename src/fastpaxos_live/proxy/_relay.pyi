"""The proxy's work for each usual request and reply: buffers, steps, and the ends of replies."""

from collections.abc import Callable
from typing import Any

def elements(value: bytes) -> list[bytes]:
    """Return the values in an array, still encoded."""

class Relay:
    """What all connections share; memory.pxi has the rules of their memory."""

    touched: list[End]  # those with output or a new state. The driver empties the list, and resets `is_touched`
    is_in_turn: bool  # it will do so by itself, without `on_touch`
    bytes: int  # that all links have allocated
    bytes_max: int
    requests: int  # that were answered
    ticks: int  # calls of `tick`
    since: int  # an instance that the master has applied
    starving: dict[Link, None]
    favoured: Link | None

    def __init__(self, bytes_max: int, value_bytes_max: int, on_touch: Callable[[], object]) -> None: ...
    def tick(self) -> None:
        """Free the buffers of idle links, and let starving ones take turns."""

class End:
    """The buffers of one connection."""

    is_connected: bool
    is_touched: bool
    has_ended: bool  # nothing more arrives
    is_finished: bool  # the driver ends the output once it is sent, but goes on reading
    is_closed: bool
    is_readable: bool  # the driver knows of bytes that it has not read
    socket: Any  # the driver's
    reason: str | None  # why the driver has closed it, if it knows

    def __init__(self, relay: Relay, on_change: Callable[[], None] | None = None) -> None: ...
    def connected(self) -> None: ...
    def room(self) -> int:
        """Return how many bytes the driver may read now."""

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

class Pool:
    """The shared connections of one group of clients, for their reads or their writes."""

    is_writing: bool
    on_want: Callable[[], None] | None  # is called once when a step finds none, and so goes alone

    def __init__(self, is_writing: bool) -> None: ...

class Carrier:
    """A shared connection. It ends with its `end`."""

    end: End
    riders: list[Link]  # of its step
    has_failed: bool  # it broke under a step, or a follower has said that it can't serve
    is_retired: bool  # it is closed after its step

    def __init__(self, pool: Pool, end: End, bound_as: list[bytes]) -> None:
        """`bound_as` has the id and the term, and is empty at a follower."""

    def quiet_ticks(self) -> int:
        """Return for how many ticks no byte has come or gone."""

class Link:
    """A client, and its connection to the master."""

    relay: Relay
    client: End
    server: End | None
    buffered: int  # bytes
    answered: int  # requests so far
    position: bytes  # of the last parcel of pushes
    muted: int  # so many of the next replies are dropped
    is_bound: bool  # so the steps that write have a head
    must_bind: bool  # before its next step outside of a transaction
    is_eager: bool  # it needs a connection even without a request
    is_anonymous: bool  # it has no login, so the master may end it with a protocol error
    is_stranger: bool  # it is also on another machine, so it may buffer little
    is_raw: bool  # all bytes pass in both directions
    takes_pushes: bool  # a push of Redis counts as a reply
    drops_parcels: bool
    is_dismissed: bool  # no further request of it begins
    # Its step.
    step: int  # how many of the first requests are in flight
    done: int  # how many have had their replies, or precede it on a shared connection
    number: int  # of the last one that writes
    since: int  # an instance up to which it has done nothing
    sent_at: int  # the tick at which its first request was first sent, or the last reply came
    is_writing: bool
    is_cut: bool  # its other requests have not begun
    is_waiting: bool  # the master has said that it blocks
    ids: bytes  # for which its `$` stand then
    is_within_reply: bool  # the client has got a part of one
    ride: Carrier | None  # the shared connection that has it
    rode_in: list[bytes] | None  # if that broke under its writes: the id, the term and the step to settle
    # Its transaction, as the replies have shown it.
    is_watching: bool
    is_queueing: bool
    is_aborted: bool
    queued: int  # requests
    has_state: bool  # one of these has the kind STATE
    has_once: bool  # or ONCE

    def __init__(self, relay: Relay, on_hold: Callable[[], None]) -> None:
        """`on_hold` is called when Python must go on, and then for each event until `release`."""

    def hold(self) -> None:
        """Call `on_hold` now."""

    def release(self) -> None:
        """Go on without Python, when `on_hold` returns."""

    def share(self, reads: Pool | None, writes: Pool | None) -> None:
        """Choose the shared connections that its steps may take."""

    def attach(self, server: End | None) -> None:
        """Replace the connection to the master."""

    def pass_through(self) -> bool:
        """Do the work of a raw link; return whether it can go on."""

    def take_reply(self) -> bytes | None:
        """Pass on the pushes that have come, and return the next whole reply."""

    def peek_reply(self) -> bytes:
        """Return the first byte of that, if it has come."""

    def answer(self, reply: bytes) -> None:
        """Reply to the first request."""

    def is_needed(self) -> bool:
        """Return whether the client is there, or has left writes behind."""

    def abandon(self) -> None:
        """Let the other requests of the step count as not sent."""

    def kind(self) -> int | None:
        """Return the kind of the first request, as in kinds.py."""

    def all_kinds(self) -> bytes:
        """Return those of all that are parsed."""

    def words(self) -> list[bytes]:
        """Return the words of the first request."""

    def replace(self, request: bytes, kind: int) -> None:
        """Replace the first request."""

    def send_queue(self) -> None:
        """Send the queued requests of the transaction again."""

    def is_congested(self) -> bool: ...
    def is_stuck(self, ticks: int) -> bool:
        """Return whether it holds much memory, and has waited for its client for that long."""

    def is_excessive(self) -> bool:
        """Return whether it needs more memory than one client may have."""

    def syntax_error(self) -> bytes | None:
        """Return the message for a request of the kind BROKEN; None: it is no Redis client."""

    def drop_requests(self) -> None:
        """Forget all requests, and take no more."""

    def part(self) -> None:
        """End the link, whose client is closed."""
