"""Eviction: the master chooses keys, and logs their removal at the end of a batch (docs/internals/eviction.md).

The bytes of evictions in flight count as free, since the store shrinks only when they are applied. So do the tables
that a store frees when it has lost these keys: after a lower limit, a large table would take the place of the keys that
fit. Nothing is chosen while expired keys wait for their removal, since these make room without a loss.

The master compares 64 keys at a time, and takes the 4 that the policy ranks lowest, with the version as the second
criterion. Each database gives its share of the samples, so a small one that is in use is not emptied. For the
`allkeys-` policies a cursor of SCAN goes round each table. The `volatile-` ones draw by rank from the tree of
deadlines. One log entry makes 128 such comparisons at most, and one more for each of its operations.

A database's *ceiling* is the number of keys above which its next table would exceed the limit. A table of at most 1/64
of the limit always fits, and a database without candidates has no ceiling. The store knows nothing of this, and grows
whenever an entry needs it.

* Near a ceiling, keys go until there is room for 1/64 of the candidates, or the next table fits. Victims come from all
  databases, so cold keys elsewhere pay for the table of one in use, and a few locks among keys that can't be evicted
  stay.
* A write waits if the keys that the store lacks may exceed the ceiling, together with those in flight: OP_EVICT comes
  last in a batch, which is too late.
* That number is only a bound, since a condition may fail, and a key may be named twice. So if more keys would have to
  go for a write, it runs on the copies, as a script does.
* A request that adds more keys there than fit is undone, also after a long step. It waits until so many have gone, and
  runs again. Its highest number counts, since a table does not shrink back. A script may add more keys each time, so
  all runs share one `write_timeout_ms`.
* The first in the queue for room keeps the room that it waits for, or a stream of small scripts would take it each
  time.
* A blocking request, and one that moves a cursor of the feed, can't run on the copies, and waits for room for its
  bound. So does a request whose own bytes may exceed the limit by more than a quarter, which the copies would refuse.

Why a ceiling is needed: a store takes its next table when five eighths of its slots are in use, and frees it again only
when less than half are. With tiny values, room for that table would cost half of the keys.
"""

from collections.abc import Iterator
from dataclasses import dataclass
from math import inf
from typing import NamedTuple

from ...codec.ops import op_database, op_decode, op_encode, op_parts, op_size, part_keys
from ...spec import eviction as spec
from ...spec.formats import ITEM_BYTES
from ...spec.limits import (
    DATABASES_MAX,
    DUE_BYTES,
    GROWN_ENTRY,
    GROWN_SHARE,
    INSTANCE_MAX,
    SLOTS,
    SNAPSHOT_EVICTING_BYTES,
    SNAPSHOT_EVICTING_PART,
)
from ...spec.operations import COPIES, MOVES, NEEDS_MEMORY, OP_EVICT, TO_DATABASE
from ..store.entry import Entry, entry_memory
from ..store.store import Store, scan
from ..store.uses import Uses, scrambled
from .access import Access
from .admission import Admission
from .client import NEEDS_COPIES, NEEDS_SCRIPT, NEEDS_TRIES, Batch, Client


class _Sample(NamedTuple):
    worth: int
    version: int
    order: int  # in which they were drawn
    database: int
    key: bytes
    memory: int


@dataclass
class _Need:
    """What must go."""

    memory: int = 0  # bytes, to get below the limit
    # A database near its ceiling must lose so many keys, unless so many bytes go that its next table fits.
    database: int = 0
    keys: int = 0
    for_table: int = 0

    def is_met(self, memory: int) -> bool:
        return memory >= self.memory and (self.keys <= 0 or memory >= self.for_table)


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
        self._ceilings = [INSTANCE_MAX] * DATABASES_MAX  # as `Tables.ceiling` last gave them
        self._near_at = INSTANCE_MAX  # no database is near its ceiling until `Shared.added` is this
        self._victims_of = [[0] * DATABASES_MAX] * SLOTS  # by instance and database
        admission.may_evict, self._batches.evict = self.may_help, self.add_victims
        admission.meets_ceiling, admission.passes_ceiling = self._meets_ceiling, self._passes_ceiling
        admission.lacks_slots, admission.wait_at_ceiling = self._lacks_slots, self._wait_at_ceiling

    def choose(self, policy: int, revision: int) -> None:
        """See `interfaces.ReplicaDriver.choose_eviction`."""
        order = policy & ~spec.POLICY_VOLATILE
        self._policy, self._revision, self._retry_at = policy, revision, 0
        self._dbs.uses = self._dbs.uses or Uses() if order in (spec.POLICY_LRU, spec.POLICY_LFU) else None
        if self._dbs.uses:
            self._dbs.uses.by_frequency = order == spec.POLICY_LFU
            self._dbs.uses.set_time(self._clock.now)
        self._near_at = INSTANCE_MAX

    def turn(self) -> None:
        """Let the table of uses grow with the keys, and have a log entry made if keys must go."""
        if not self._policy:
            return
        if uses := self._dbs.uses:
            most = min(self._admission.memory_max // spec.USES_SHARE // (8 * spec.USES_WAYS), 1 << spec.USES_BITS_MAX)
            uses.wanted = min(self._dbs.all_keys // spec.USES_KEYS, most)
            uses.set_time(self._clock.now)
        if not self._need().is_met(0):
            self._batches.open.force = True

    def snapshot_bytes(self) -> int:
        """Return how much memory a snapshot may hold, as far as eviction is concerned."""
        most = self._admission.memory_max
        if not self._policy:
            return INSTANCE_MAX
        return max(SNAPSHOT_EVICTING_BYTES, most // SNAPSHOT_EVICTING_PART) + max(most - self._dbs.shared.memory, 0)

    def must_forward(self) -> bool:
        """Return whether a follower leaves this read to the master."""
        self._reads += self._dbs.uses is not None
        return self._dbs.uses is not None and self._reads % spec.EVICT_FORWARDED == 0

    def may_help(self) -> bool:
        """Return whether a store above its limit is about to shrink."""
        if not self._policy:
            return False
        return self._clock.now >= self._retry_at and any(self._candidates())

    def _candidates(self) -> list[int]:
        # By database, with hidden keys.
        stores = map(self._dbs.of, range(DATABASES_MAX))
        return [len(store.expiry) if self._policy & spec.POLICY_VOLATILE else store.all_keys for store in stores]

    def _need(self) -> _Need:
        # Below the limit and below each ceiling there is room for the writes that come meanwhile.
        dbs, most = self._dbs, self._admission.memory_max
        need = self._look_at_ceilings()
        left = most - most // GROWN_SHARE + sum(batch.evicted_bytes for batch in self._batches.in_flight.values())
        need.memory, need.for_table = max(dbs.shared.memory - left, 0), max(need.for_table - left, 0)
        need.keys -= self._leaving(need.database)
        if need.is_met(0) or not self._admission.log.serving() or not self.may_help():
            return _Need()
        if self._admission.clustering.holds_writes:  # a write now would void the move
            return _Need()
        if self._revision != self._access.users.revision or dbs.frees_soon():
            return _Need()  # the driver has yet to read new settings, or expired keys will make room
        return _Need() if self._batches.is_disk_full(spec.EVICT_BYTES) else need

    def _leaving(self, database: int) -> int:
        # Returns the victims of the batches in flight.
        in_flight = self._batches.in_flight.items()
        return sum(self._victims_of[instance % SLOTS][database] for instance, batch in in_flight if batch.evicted_bytes)

    def _look_at_ceilings(self) -> _Need:
        # Returns the first database with too many keys, and in `for_table` the memory of all with its next table.
        need, most, room = _Need(), self._admission.memory_max, INSTANCE_MAX
        for number, candidates in enumerate(self._candidates()):
            store, ceiling, memory = self._dbs.of(number), INSTANCE_MAX, 0
            if candidates and most < INSTANCE_MAX:
                ceiling, memory = store.ceiling(store.all_keys, most)
            self._ceilings[number] = ceiling
            keys = store.all_keys + max(min(ceiling, candidates) // spec.CEILING_SHARE, self._reserved(number))
            room = min(room, max(ceiling - keys, 0))
            if keys > ceiling and not need.keys:
                need = _Need(0, number, keys - ceiling, memory)
        self._near_at = self._dbs.shared.added + room
        return need

    def _reserved(self, number: int, client: Client | None = None) -> int:
        # Returns the keys that the first client in the queue for room is known to add, unless it is this one.
        first = next(iter(self._admission.room.clients), client)
        return first.new_keys if first and first is not client and first.new_keys_at == number else 0

    def _exceeds(self, client: Client, number: int, keys: int) -> bool:
        # Whether a database has no room for so many more keys of this client, and eviction can make it.
        if self._dbs.of(number).all_keys + self._reserved(number, client) + keys <= self._ceilings[number]:
            return False
        return self.may_help() and not self._batches.is_disk_full(spec.EVICT_BYTES)

    def _meets_ceiling(self, client: Client) -> bool:
        # Whether a write must wait, since with those under way it may take a database above its ceiling. Eviction
        # comes last in a batch, which would be too late. No key goes for a bound: a run on the copies shows the truth.
        if not self._policy or client.needs & (NEEDS_SCRIPT | NEEDS_COPIES):
            return False
        if not client.new_keys and not self._is_near(op_size(client.data, 0)):
            return False
        pending, must_wait = sum(growth.keys for growth in self._batches.growths()), False
        client.new_keys, candidates = 0, self._candidates()
        for number, keys in enumerate(self._bound_keys(client.data, pending > 0 or not client.needs & NEEDS_TRIES)):
            if not keys or not self._exceeds(client, number, pending + keys):
                continue
            must_wait, ceiling = True, self._ceilings[number]
            is_kept_free = keys <= min(ceiling, candidates[number]) // spec.CEILING_SHARE
            if is_kept_free or self._dbs.of(number).all_keys + keys <= ceiling:
                continue
            if self._admission.suits_copies(client):
                client.needs |= NEEDS_COPIES
                return False
            if not pending:
                client.new_keys, client.new_keys_at = keys, number
        return must_wait

    def _bound_keys(self, operation: bytes, may_fill_sources: bool) -> list[int]:
        # Returns for each database how many keys an operation may add to its table.
        new = [0] * DATABASES_MAX
        for part in op_parts(operation):
            opcode, _, arg, items = op_decode(part, 0)
            number = arg if opcode in TO_DATABASE else op_database(part, 0)
            if (opcode in NEEDS_MEMORY or opcode in COPIES or opcode in MOVES) and 0 <= number < DATABASES_MAX:
                are_new = [key not in self._dbs.of(number).entries for key, _ in items[: part_keys(part)]]
                if opcode in MOVES:
                    are_new = are_new[1:] if may_fill_sources or not are_new[0] else []
                new[number] += sum(are_new)
        return new

    def _passes_ceiling(self, client: Client, before: list[int], peaks: list[int]) -> bool:
        # Whether the request that has run on the copies must be undone. The lists are those of `Scratch`.
        for number in range(DATABASES_MAX) if self._policy else ():
            if peaks[number] > max(before[number], 0) and self._exceeds(client, number, peaks[number]):
                client.new_keys, client.new_keys_at = peaks[number] - before[number], number
                return True
        return False

    def _lacks_slots(self, client: Client) -> bool:
        # Whether a request that was undone would be so again.
        return client.new_keys > 0 and self._exceeds(client, client.new_keys_at, client.new_keys)

    def _wait_at_ceiling(self, client: Client) -> bool:
        is_refused = self._admission.wait_for_room(client)
        if self._dbs.frees_soon() or not self._need().is_met(0):  # else the entries in flight decide
            self._admission.force_entry()
        return is_refused

    def _is_near(self, size: int) -> bool:
        # A quick bound for the keys under way, with those of an operation of that size.
        memory = self._batches.flight_memory + self._batches.open.growth.memory
        return self._dbs.shared.added + memory // GROWN_ENTRY + size > self._near_at

    def add_victims(self, batch: Batch) -> None:
        """End a batch that is being sealed with the removal of keys, if some must go."""
        if not self._policy or (need := self._need()).is_met(0):
            return
        leaving, chosen = [*map(self._leaving, range(DATABASES_MAX))], [0] * DATABASES_MAX
        room = self._admission.config["batch_bytes"] + spec.EVICT_BYTES - len(batch.body)
        items: list[tuple[bytes, bytes]] = []
        for sample in self._victims(spec.EVICT_ROUNDS + batch.count):
            room -= ITEM_BYTES + len(sample.key) + spec.VICTIM_BYTES
            if room < 0 and (items or batch.count):
                break
            items.append((sample.key, sample.version.to_bytes(8, "little") + bytes([sample.database])))
            store = self._dbs.of(sample.database)
            left = store.all_keys - leaving[sample.database] - chosen[sample.database]
            batch.evicted_bytes += sample.memory + store.freed_by_last(left)
            chosen[sample.database] += 1
            need.keys -= sample.database == need.database
            if need.is_met(batch.evicted_bytes):
                break
        self._victims_of[(self._admission.log.proposed() + 1) % SLOTS] = chosen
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
            step = len(store.expiry) // count
            first = scrambled(0, self._draws) % len(store.expiry)
            keys = [store.expiry.at((first + at * step) % len(store.expiry)).key for at in range(count)]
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
        hash, policy = store.hash(key) + store.number, self._policy & ~spec.POLICY_VOLATILE
        if self._dbs.uses:
            worth = self._dbs.uses.worth(hash)
        elif policy == spec.POLICY_RANDOM:
            worth = scrambled(hash % (1 << 64), self._draws)
        else:
            worth = entry.deadline if policy == spec.POLICY_TTL else 0
        memory = entry_memory(key, entry) + DUE_BYTES * (entry.deadline > 0)
        return _Sample(worth, entry.version, order, store.number, key, memory)
