"""Requests after MULTI that Python answers. They run at EXEC, so those of a discarded transaction do nothing.

Until then each is a note in the core's queue, where it counts towards the limits of its transaction.
"""

from collections.abc import Awaitable, Callable
from contextlib import suppress

import msgspec

from ..host.runtime import sleep
from ..interfaces import DEFERRED, ReplicaDriver
from ..spec.commands import Command
from ..spec.limits import LARGE_VALUE_BYTES_MAX, REQUEST_SLACK
from ..spec.operations import PARTS_BYTES_MAX
from .arguments import Args, option
from .clients import Client

# After this many requests, or bytes of replies, other clients get a turn.
STEP_CALLS = 32
STEP_BYTES = 1 << 20
# These commands end the transaction, or have to make it fail when they are queued.
AT_ONCE = frozenset(
    "quit reset auth client|reply acl|setuser acl|deluser subscribe psubscribe ssubscribe unsubscribe punsubscribe "
    "sunsubscribe".split()
)


def can_wait_for_exec(command: Command, args: Args) -> bool:
    """Return whether a request may be queued, as far as its arguments show."""
    logs_in = command.name == "hello" and b"AUTH" in map(option, args[2:])
    return not (command.name in AT_ONCE or "no_multi" in command.flags or logs_in)


def note_for(args: Args) -> bytes:
    """Return what the core queues for a request."""
    return DEFERRED + msgspec.msgpack.encode(args)


async def execute_notes(
    replica: ReplicaDriver,
    client: Client,
    run: Callable[[Args], Awaitable[bytes]],
    value_bytes_max: int = LARGE_VALUE_BYTES_MAX,
) -> None:
    """Run the notes of a client's transaction in order, and give their replies to the core, which does the rest."""
    replies: list[bytes] = []
    most = max(PARTS_BYTES_MAX, value_bytes_max + REQUEST_SLACK)  # never below the core's limit
    size = 0
    step_calls = 0
    step_size = 0
    for note in replica.deferred(client.conn):
        if step_calls == STEP_CALLS or step_size > STEP_BYTES:
            await sleep(0)
            step_calls = 0
            step_size = 0
        is_too_long = size > most  # the core will refuse the transaction
        replies.append(b"" if is_too_long else await run(msgspec.msgpack.decode(note[len(DEFERRED) :])))
        size += len(replies[-1])
        step_calls += 1
        step_size += len(replies[-1])
    with suppress(KeyError):  # the edge has closed the connection, and not yet reported that
        replica.answer_deferred(client.conn, replies)
