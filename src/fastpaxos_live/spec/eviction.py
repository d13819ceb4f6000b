"""Eviction: its policies, and the numbers by which a master chooses keys (docs/internals/eviction.md).

Replicas need not agree on these numbers, since the log has the keys that were chosen.
"""

POLICY_NONE = 0
POLICY_LRU = 1  # least recently used
POLICY_LFU = 2  # least frequently used
POLICY_LRM = 3  # least recently modified
POLICY_RANDOM = 4
POLICY_TTL = 5  # closest to its deadline
POLICY_VOLATILE = 8  # a bit: only keys with a deadline

_ORDERS = {"lru": POLICY_LRU, "lfu": POLICY_LFU, "random": POLICY_RANDOM, "ttl": POLICY_TTL, "lrm": POLICY_LRM}
POLICIES = {
    **{f"volatile-{name}": order | POLICY_VOLATILE for name, order in _ORDERS.items()},
    **{f"allkeys-{name}": order for name, order in _ORDERS.items() if order != POLICY_TTL},
    "noeviction": POLICY_NONE,
}
"""By the value of `maxmemory-policy`, in the order of Redis's error message."""

EVICT_SAMPLES = 64  # keys that are compared at once
EVICT_SHARE = 16  # one in so many of the compared keys goes
EVICT_ROUNDS = 128  # such comparisons for one log entry, besides one for each of its operations: about a millisecond
EVICT_BYTES = 1 << 20  # by which the keys may make a log entry longer than a full batch
EVICT_ROOM_SHARE = 4  # a single write may exceed the limit by a quarter, which eviction then takes back
EVICT_SLOTS_EACH = 64  # of a table that are searched for one sample
EVICT_FORWARDED = 8  # a follower that answers reads leaves one in so many to the master, which must see what is in use
VICTIM_BYTES = 9  # the value of an item of OP_EVICT: the key's version, and its database

# A store's *ceiling* is the number of keys above which it would take a table that does not fit into the limit.
CEILING_SHARE = 64  # eviction keeps this part of it free for the writes that come meanwhile
CEILING_ENTRY_BYTES_MAX = 2048  # counted for a key. With larger ones, no table that fits the keys matters

# The table of uses. A record has 8 bytes: 24 bits of the key's hash, a counter of 8, and a time of 32.
USES_WAYS = 8  # records in a bucket
USES_KEYS = 4  # keys for each bucket, as far as USES_SHARE allows
USES_SHARE = 8  # the table takes at most this part of the memory limit
USES_BITS_MIN = 8  # of a bucket's number. A record has the next bits of the hash, so a bucket can be split
USES_BITS_MAX = 26
USES_TICK_MS = 16

# The counter is that of Redis with its default settings.
LFU_FIRST = 5
LFU_MAX = 255
LFU_FACTOR = 10  # each step needs so many uses more than the one before
LFU_DECAY_TICKS = 60_000 // USES_TICK_MS  # without a use, for each step back
