"""Requests after MULTI that Python answers. Until EXEC each is a note in the core's queue, within its limits.

An aborted or refused transaction must have no effect. So a note that has one runs *late*: after the commands on data,
and only if those were executed. A random placeholder keeps its place in their reply. The core withholds that reply, and
all pushes behind it, until the placeholder is replaced. A transaction that only reads first passes the check of the
lease.
"""

from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from enum import IntEnum

import msgspec

from ..host.runtime import sleep
from ..interfaces import DEFERRED, ReplicaDriver
from ..spec.commands import Command
from ..spec.errors import ERR_REPLY
from ..spec.limits import LARGE_VALUE_BYTES_MAX, REQUEST_SLACK
from ..spec.operations import PARTS_BYTES_MAX, REPLY_BYTES_MAX
from .arguments import Args, option
from .clients import Client

# After this many requests, or bytes of replies, other clients get a turn.
STEP_CALLS = 32
STEP_BYTES = 1 << 20
SIZE_BYTES = 4  # before the late notes
# These commands end the transaction, or have to make it fail when they are queued.
AT_ONCE = frozenset(
    "quit reset auth client|reply acl|setuser acl|deluser subscribe psubscribe ssubscribe unsubscribe punsubscribe "
    "sunsubscribe".split()
)
# A command that none of the next three sets has, by its name or its container, counts as a change of the replica.
CHANGE_CONNECTION = frozenset(
    "hello readonly readwrite replconf script|debug client|no-evict client|no-touch client|setinfo client|setname "
    "client|tracking".split()
)
SHOW_CONNECTION = frozenset("client|getname client|getredir client|info client|trackinginfo".split())
CHANGE_NOTHING = frozenset(
    "asking cluster command debug info lastsave lolwut module monitor pubsub role sentinel time wait waitaof acl|cat "
    "acl|dryrun acl|genpass acl|getuser acl|list acl|log acl|users acl|whoami client|id client|list config|get "
    "fpl.config|get fpl.member|cell fpl.member|list latency|doctor latency|graph latency|histogram latency|history "
    "latency|latest memory|doctor memory|malloc-stats memory|stats slowlog|get slowlog|len".split()
)

Run = Callable[[Args], Awaitable[bytes]]


class When(IntEnum):
    """When a note runs."""

    EARLY = 0  # before the commands on data, on which it may have a bearing
    IN_ORDER = 1  # late if a note before it does
    LATE = 2


def can_wait_for_exec(command: Command, args: Args) -> bool:
    """Return whether a request may be queued, as far as its arguments show."""
    logs_in = command.name == "hello" and b"AUTH" in map(option, args[2:])
    return not (command.name in AT_ONCE or "no_multi" in command.flags or logs_in)


def bears_on_data(command: Command, args: Args) -> bool:
    """Return whether a request changes how commands on data are answered, so that it can't run after them."""
    return command.name == "client|tracking" or command.name == "hello" and len(args) > 1


def when_to_run(command: Command, args: Args, is_watching: bool, is_first: bool) -> When:
    """Return when a request runs that is queued now. `is_first`: no other one is."""
    name = command.name
    if name == "client|caching":  # its effect ends with the transaction
        return When.EARLY
    if name in CHANGE_CONNECTION:
        return When.LATE if is_watching else When.EARLY
    if name in SHOW_CONNECTION:
        return When.IN_ORDER if is_watching else When.EARLY
    if name == "time" and not is_first:  # it must not be earlier than what the commands before it have seen
        return When.LATE
    container, _, sub = name.partition("|")
    is_exception = (name, *map(option, args[1:3])) == ("acl|log", b"LOG", b"RESET")
    is_exception |= (name, *map(option, args[1:2])) == ("debug", b"LOG")
    is_read = name in CHANGE_NOTHING or container in CHANGE_NOTHING or sub == "help"
    return When.IN_ORDER if is_read and not is_exception else When.LATE


def note_for(args: Args, when: When) -> bytes:
    """Return what the core queues for a request."""
    return DEFERRED + msgspec.msgpack.encode((when, args))


async def run_early_notes(
    replica: ReplicaDriver, client: Client, run: Run, secret: int, value_bytes_max: int = LARGE_VALUE_BYTES_MAX
) -> None:
    """Run a transaction's notes in order, but for the late ones. Give their replies to the core, which does the rest.

    `secret` is random, so that no value can pass for a placeholder.
    """
    placeholder = b"+%016x\r\n" % secret
    most = max(PARTS_BYTES_MAX, value_bytes_max + REQUEST_SLACK)  # never below the core's limit
    replies: list[bytes] = []
    late: list[bytes] = []
    steps = _Steps()
    for note in replica.deferred(client.conn):
        when, args = msgspec.msgpack.decode(note[len(DEFERRED) :])
        if when == When.LATE or when == When.IN_ORDER and late:
            late.append(note[len(DEFERRED) :])
            replies.append(placeholder)
        else:
            replies.append(b"" if steps.size > most else await run(args))  # else the core will refuse the transaction
        await steps.take(replies[-1])
    packed = msgspec.msgpack.encode((placeholder, late))
    with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
        replica.answer_deferred(client.conn, replies, len(packed).to_bytes(SIZE_BYTES) + packed if late else b"")


async def run_late_notes(replica: ReplicaDriver, withheld: bytes, run: Run) -> bytes:
    """Run the late notes of a transaction that was executed, and return its whole reply."""
    end = SIZE_BYTES + int.from_bytes(withheld[:SIZE_BYTES])
    placeholder, late = msgspec.msgpack.decode(withheld[SIZE_BYTES:end])
    first, *others = withheld[end:].split(placeholder)
    parts, steps = [first], _Steps()
    notes: Iterable[tuple[int, Args]] = map(msgspec.msgpack.decode, late)
    for (when, args), following in zip(notes, others, strict=True):
        reply = ERR_REPLY if when == When.IN_ORDER and steps.size > REPLY_BYTES_MAX else await run(args)
        if reply.startswith(b"-"):
            replica.count_error(reply)
        parts += reply, following
        await steps.take(reply)
    return b"".join(parts)


class _Steps:
    """Lets other clients run between the notes of a long transaction."""

    def __init__(self) -> None:
        self.size = 0  # of all replies so far
        self._calls = 0
        self._began_at = 0  # `size` when this step began

    async def take(self, reply: bytes) -> None:
        self.size += len(reply)
        self._calls += 1
        if self._calls == STEP_CALLS or self.size - self._began_at > STEP_BYTES:
            await sleep(0)
            self._calls, self._began_at = 0, self.size
