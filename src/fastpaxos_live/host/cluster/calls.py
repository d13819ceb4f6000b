"""What cells and tools ask of a cell's master, by FPL.CLUSTER CALL, and what it replies. Both are MessagePack.

The cells check each request against their own state. `cluster status` changes nothing, and takes the maps from INFO.
"""

from collections.abc import Callable

import msgspec
from msgspec import Struct

from ..runtime import Event
from .slots import Ranges, Slots
from .state import Cell, Map

NOT_MASTER = "TRYAGAIN this replica is not the master"
ASK_MASTER = f"{NOT_MASTER}: "  # the master's address follows. The asking cell may not know that member yet
FOLLOWING = "ERR a cell is being filled by `import --follow`, so its clock stands still: cut over first"
NO_LEASE = "TRYAGAIN no majority confirms its master"
DISK_FULL = "TRYAGAIN a disk is full"
NO_KEY = "is not in this cluster, or does not know that yet"  # after an address
OTHER_CELL = "TRYAGAIN another cell has that address"

Send = Callable[[str, str, bytes, Callable[[bytes], None]], Callable[[], object]]
"""Sends a request to a client address, with the cluster's key. It calls the function with "+" and the reply, or with
"-" and an error, and never before it returns. The result gives up the request."""


class Refusal(Exception):
    """A request was not done. The text begins with the code of an error: after TRYAGAIN it may be repeated."""

    @property
    def is_transient(self) -> bool:
        return str(self).startswith("TRYAGAIN")

    @property
    def reason(self) -> str:
        return str(self).partition(" ")[2]


class Request(Struct, frozen=True, tag=True):
    """The base of all requests."""

    cell: int  # for which it is meant, since another one may have that address by now; 0: any


# --- between cells
class Poll(Request, frozen=True):
    """Wait for news or messages, at most for `cluster_poll_s`."""

    version: int  # of the last news; 0: there were none
    epoch: int  # of the master that has sent the last messages, or 0
    serial: int  # how many that master had sent
    caller: Cell | None = None  # with the first poll, and when it has changed
    sender: int = 0  # the id of the polling cell, if it wants the messages, and has passed on the earlier ones


class News(Struct, frozen=True):
    """What a master knows."""

    cell: Cell
    cells: tuple[Cell, ...]
    ranges: Ranges


class Polled(Struct, frozen=True):
    """The reply to Poll."""

    version: int
    news: News | None  # None: they have that version
    epoch: int
    serial: int
    messages: list[tuple[bytes, bytes]]  # channel and message
    has_gap: bool = False  # to a first poll, or the first of an epoch: that cell may lack messages before these


class Begin(Request, frozen=True):
    """Begin the stream of a move, and return its id."""

    move: int
    slots: Slots


class Next(Request, frozen=True):
    """Return its next part."""

    stream: int
    number: int  # from 0
    commit_us: int = 0  # how long a commit may take at the target


class Part(Struct, frozen=True):
    """The reply to Next."""

    steps: list[tuple[int, int, int, bytes]]  # kind, database, number of keys, and value of each
    stamp: int  # of the source's last write so far
    epoch: int  # see `spec.cluster.StepRecord`
    level: int
    clock_ms: int  # of the source's master
    is_last: bool
    offset_ms: int = 0  # of the source's clock. If it changes, the stream ends


class Cancel(Request, frozen=True):
    """End the stream."""

    move: int


class Give(Request, frozen=True):
    """Give the slots to this move, unless a write came after that stamp. Either answer is final."""

    move: int
    slots: Slots
    stamp: int
    target: Cell
    clock_ms: int = 0  # of the target's master, which would have to wait for the source's time; 0: unknown


class Answer(Struct, frozen=True):
    """The reply to Give."""

    revision: int  # of the slots; 0: refused
    time_ms: int  # the source's log time, no earlier than when it gave them


# --- from tools. Each gets a View
class Look(Request, frozen=True):
    """Only that. With `fences` it first logs a step, after which no Give that is under way succeeds."""

    fences: bool = False
    cells: tuple[Cell, ...] = ()  # that it may have lost sight of, as they describe themselves now
    revision: int = 0  # with `fences`, this and the next two are those of a Repair of other cells
    least_stamp: int = 0
    epoch: int = 0


class Create(Request, frozen=True):
    """Make the cell a cluster, with all slots."""


class Join(Request, frozen=True):
    """Make an empty cell a part of that cluster, without slots."""

    cluster: str
    key: str
    cells: tuple[Cell, ...]
    is_suspended: bool = False  # it has lost its data, and the others think that it has slots


class Pull(Request, frozen=True):
    """Open a move of these slots, which have one owner, to this cell."""

    slots: Slots


class Repair(Request, frozen=True):
    """Let a suspended cell serve exactly these slots, unless it has changed since that stamp."""

    stamp: int
    slots: Slots
    revision: int
    cells: tuple[Cell, ...]
    least_stamp: int
    epoch: int


class Leave(Request, frozen=True):
    """Delete the map of a cell that has all slots, or is suspended."""


class Progress(Struct, frozen=True):
    """Of the last move that the present master has driven."""

    move: int
    keys: int = 0
    bytes: int = 0
    error: str = ""  # why it has ended without the slots, with the code of an error


class View(Struct, frozen=True):
    """A cell as its master sees it."""

    cell: Cell
    map: Map | None
    phase: int
    is_suspended: bool
    stamp: int
    epoch: int  # see `spec.cluster.StepRecord`
    level: int
    keys: int
    memory: int  # of the store
    memory_max: int  # the store's limit; 0: none
    progress: Progress | None
    silent: dict[int, str]  # by id: why another cell does not answer its polls
    is_disk_full: bool = False  # the master's, or most of the others: its steps wait, or soon will
    callers: tuple[Cell, ...] = ()  # that poll this suspended cell: its map may be older than they are
    awaits_callers: bool = False  # its master is so new that some may have yet to find it

    @property
    def is_in_service(self) -> bool:
        return self.map is not None and not self.is_suspended


OF_CELLS = Poll | Begin | Next | Cancel | Give
OF_TOOLS = Look | Create | Join | Pull | Repair | Leave

encode = msgspec.msgpack.encode
_REQUESTS = msgspec.msgpack.Decoder(OF_CELLS | OF_TOOLS)


def request_of(data: bytes) -> Request:
    """Decode a request. Raises Refusal."""
    try:
        request: Request = _REQUESTS.decode(data)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise Refusal(f"ERR this is no request of a cell or of `fastpaxos-live cluster`: {error}") from None
    return request


def reply_of[T](data: bytes, kind: type[T]) -> T:
    """Decode a reply. Raises Refusal."""
    try:
        return msgspec.msgpack.decode(data, type=kind)
    except (msgspec.DecodeError, UnicodeError) as error:
        raise Refusal(f"ERR its reply is not understood: {error}") from None


async def ask[T](send: Send, address: str, key: str, request: Request, kind: type[T], timeout_s: float) -> T:
    """Return the reply of the replica at that address. Raises Refusal; after TRYAGAIN the request may still arrive."""
    replies: list[bytes] = []
    arrived = Event()

    def take(reply: bytes) -> None:
        replies.append(reply)
        arrived.set()

    give_up = send(address, key, encode(request), take)
    try:
        if not await arrived.wait(timeout_s):
            raise Refusal(f"TRYAGAIN {address} does not answer")
    finally:
        give_up()
    if replies[0].startswith(b"-"):
        raise Refusal(replies[0][1:].decode(errors="replace"))
    return reply_of(replies[0][1:], kind)
