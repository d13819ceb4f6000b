"""Eviction: the master chooses keys, and logs their removal at the end of a batch (docs/internals/eviction.md)."""

from collections.abc import Iterator
from math import inf
from typing import NamedTuple

from ...codec.ops import op_encode
from ...spec import eviction as spec
from ...spec.formats import ITEM_BYTES
from ...spec.levels import LEVEL_EVICTION
from ...spec.limits import (
    DATABASES_MAX,
    DUE_BYTES,
    GROWN_SHARE,
    INSTANCE_MAX,
    SNAPSHOT_EVICTING_BYTES,
    SNAPSHOT_EVICTING_PART,
)
from ...spec.operations import OP_EVICT
from ..store.entry import Entry, entry_memory
from ..store.store import Store, scan
from ..store.uses import Uses, scrambled
from .access import Access
from .admission import Admission
from .client import Batch


class _Sample(NamedTuple):
    worth: int
    version: int
    order: int  # in which they were drawn
    database: int
    key: bytes
    memory: int


class Eviction:
    """The policy of one replica, and where its sampling goes on."""

    def __init__(self, admission: Admission, access: Access) -> None:
        self._admission, self._access = admission, access
        self._batches, self._dbs, self._clock = admission.batches, admission.dbs, admission.clock
        self._policy = spec.POLICY_NONE
        self._revision = 0  # of the table of users whose settings have that policy
        self._cursors = [0] * DATABASES_MAX  # for SCAN
        self._credits = [0] * DATABASES_MAX  # what is left of a database's share of the samples
        self._draws = 0
        self._retry_at = 0  # until then no key is looked for, since the last search found none
        self._reads = 0  # that this replica could answer as a follower
        admission._may_evict, self._batches._evict = self.may_help, self.add_victims

    def choose(self, policy: int, revision: int) -> None:
        """See `_api.ReplicaDriver.choose_eviction`."""
        order = policy & ~spec.POLICY_VOLATILE
        self._policy, self._revision, self._retry_at = policy, revision, 0
        self._dbs._uses = self._dbs._uses or Uses() if order in (spec.POLICY_LRU, spec.POLICY_LFU) else None
        if self._dbs._uses:
            self._dbs._uses.by_frequency = order == spec.POLICY_LFU
            self._dbs._uses.set_time(self._clock.now)

    def turn(self) -> None:
        """Let the table of uses grow with the keys, and have a log entry made if keys must go."""
        if not self._policy:
            return
        if uses := self._dbs._uses:
            most = min(self._admission.memory_max // spec.USES_SHARE // (8 * spec.USES_WAYS), 1 << spec.USES_BITS_MAX)
            uses.wanted = min(self._dbs.all_keys // spec.USES_KEYS, most)
            uses.set_time(self._clock.now)
        if self._needed():
            self._batches.open.force = True

    def snapshot_bytes(self) -> int:
        """Return how much memory a snapshot may hold, as far as eviction is concerned."""
        most = self._admission.memory_max
        if not self._policy:
            return INSTANCE_MAX
        return max(SNAPSHOT_EVICTING_BYTES, most // SNAPSHOT_EVICTING_PART) + max(most - self._dbs.shared.memory, 0)

    def must_forward(self) -> bool:
        """Return whether a follower leaves this read to the master."""
        self._reads += self._dbs._uses is not None
        return self._dbs._uses is not None and self._reads % spec.EVICT_FORWARDED == 0

    def may_help(self) -> bool:
        """Return whether a store above its limit is about to shrink."""
        if not self._policy or self._dbs.level < LEVEL_EVICTION:
            return False
        return self._clock.now >= self._retry_at and any(self._candidates())

    def _candidates(self) -> list[int]:
        # By database, with hidden keys.
        stores = map(self._dbs.of, range(DATABASES_MAX))
        return [len(store._expiry) if self._policy & spec.POLICY_VOLATILE else store.all_keys for store in stores]

    def _needed(self) -> int:
        # Returns the bytes that must go now. Below the limit there is room for the writes that come meanwhile.
        dbs, most = self._dbs, self._admission.memory_max
        left = most - most // GROWN_SHARE + sum(batch._evicted_bytes for batch in self._batches.in_flight.values())
        if self._admission._clustering.holds_writes:  # a write now would void the move
            return 0
        if dbs.shared.memory <= left or not self._admission.log.serving() or not self.may_help():
            return 0
        if self._revision != self._access.users.revision or dbs._frees_soon():
            return 0  # the driver has yet to read new settings, or expired keys will make room
        return 0 if self._batches.is_disk_full(spec.EVICT_BYTES) else dbs.shared.memory - left

    def add_victims(self, batch: Batch) -> None:
        """End a batch that is being sealed with the removal of keys, if some must go."""
        if not self._policy or not (needed := self._needed()):
            return
        room = self._admission.config["batch_bytes"] + spec.EVICT_BYTES - len(batch.body)
        items: list[tuple[bytes, bytes]] = []
        for sample in self._victims(spec.EVICT_ROUNDS + batch.count):
            room -= ITEM_BYTES + len(sample.key) + spec.VICTIM_BYTES
            if room < 0 and (items or batch.count):
                break
            items.append((sample.key, sample.version.to_bytes(8, "little") + bytes([sample.database])))
            batch._evicted_bytes += sample.memory
            if batch._evicted_bytes >= needed:
                break
        if items:
            batch.body += op_encode(OP_EVICT, 0, self._revision, items)
            batch.count += 1
        elif room >= 0:
            self._retry_at = self._clock.now + self._admission.config["beat_us"]

    def _victims(self, rounds: int) -> Iterator[_Sample]:
        # It looks at no more keys than there are, or it would choose the same ones again.
        candidates = self._candidates()
        total = sum(candidates)
        wanted = min(total, spec.EVICT_SAMPLES)
        for _ in range(min(rounds, total // wanted)):
            samples: list[_Sample] = []
            for number, count in enumerate(candidates):
                share, self._credits[number] = divmod(min(self._credits[number], total - 1) + wanted * count, total)
                for key, entry in self._draw(self._dbs.of(number), share) if share else ():
                    samples.append(self._sample(self._dbs.of(number), key, entry, len(samples)))
            yield from sorted(samples)[: -(-len(samples) // spec.EVICT_SHARE)]

    def _draw(self, store: Store, count: int) -> Iterator[tuple[bytes, Entry]]:
        self._draws += 1
        if self._policy & spec.POLICY_VOLATILE:
            step = len(store._expiry) // count
            first = scrambled(0, self._draws) % len(store._expiry)
            keys = [store._expiry._at((first + at * step) % len(store._expiry)).key for at in range(count)]
            keys = [key for key in keys if store.deadline(key)]  # a hash may only end with its last field
            keys = [key for key in keys if not self._dbs.shared.cluster.is_foreign(key)]
        else:
            slots = count * spec.EVICT_SLOTS_EACH
            cursor, keys = scan(store, self._cursors[store.number], count, inf, slots)
            if not cursor and len(keys) < count and self._cursors[store.number]:
                cursor, more = scan(store, 0, count - len(keys), inf, slots)
                keys += more
            self._cursors[store.number] = cursor
        return ((key, entry) for key in keys[:count] if (entry := store.peek(key)))

    def _sample(self, store: Store, key: bytes, entry: Entry, order: int) -> _Sample:
        hash, policy = store._hash(key) + store.number, self._policy & ~spec.POLICY_VOLATILE
        if self._dbs._uses:
            worth = self._dbs._uses.worth(hash)
        elif policy == spec.POLICY_RANDOM:
            worth = scrambled(hash % (1 << 64), self._draws)
        else:
            worth = entry.deadline if policy == spec.POLICY_TTL else 0
        memory = entry_memory(key, entry) + DUE_BYTES * (entry.deadline > 0)
        return _Sample(worth, entry.version, order, store.number, key, memory)
