"""Waiting for a member (docs/internals/blocking.md)."""

from ..properties import *
from ..refusals import refusal
from ..rows import *

# The tries of a waiting client. The operation of one has -1 minus this as its `arg`, in place of the time-out.
TRY_FIRST = 0
TRY_WOKEN = 1  # a key of another type counts as empty
TRY_LAST = 2  # like TRY_WOKEN, but if it finds nothing it replies as in a transaction, and a session keeps that

FRUITLESS = 63  # "?" begins the reply of a try that found nothing; words after it replace the request's last arguments

# What a waiter waits for.
AWAITS_LIST = 0
AWAITS_ZSET = 1
AWAITS_ENTRIES = 2  # of a stream, which it only reads
AWAITS_GROUP = 3  # entries that its consumer group has not had

# Why it stops waiting.
UNBLOCK_TIMEOUT = 1
UNBLOCK_ERROR = 2
UNBLOCK_CLOSE = 3  # this replica can't serve it. Libraries reconnect, whereas an error reply may end their workers
UNBLOCK_HUNG_UP = 4  # the client has sent a FIN and may be gone, so no later request of it waits either

PLACES_MAX = 1_000_000  # keys of all waiters of a replica
AWAITED_KEY_BYTES = 256  # of a client's memory for each key that it waits for, besides the key itself
TIMEOUT_S_MAX = 1 << 30  # longer ones are cut to this: 34 years
SESSION_TRY_US = 15_000_000  # between tries in a session: another copy of the request may have taken an element for it
IDLE_LOOK_US = 100_000  # between looks for an entry that CLAIM would take, since no change tells that one is idle
IDLE_LOOK_EACH_US = 10  # more between those looks for each pending entry
ANNOUNCE_US = 3_000_000  # for how long a master announces each commit after a follower has said that it has waiters
HINT_BEATS = 2  # heartbeats for which a try yields to the older waiter of another replica
HINTS_SEEN = 64  # older waiters, and older hints, that a try looks at
WANTED_MAX = 1 << 20  # elements that one of them is taken to need
HINT_BYTES_MAX = 4096  # of an operation that leaves a hint
HELD_REPLY_US = 250_000  # for how long an element waits for the invalidations that precede it

ERR_UNBLOCKED = b"-UNBLOCKED client unblocked via CLIENT UNBLOCK\r\n"
ERR_MANY_WAITERS = refusal(
    "subscriptions", b"-ERR too many keys: the clients of a replica wait for at most %d\r\n"
) % PLACES_MAX

COMMANDS: list[Command] = []
