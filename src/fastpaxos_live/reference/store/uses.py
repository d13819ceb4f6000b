"""When and how often keys were used, in a table by hash that is no part of the replicated state.

It grows by linear hashing, one bucket at a time. A full bucket forgets the key that would be evicted first.

A key's own block has no spare bit, and its checksum covers all of it. The table exists only under an `-lru` or `-lfu`
policy. A record of 8 bytes has 24 bits of the hash, Redis's logarithmic counter, and a time in steps of 16 ms. A bucket
is a cache line of eight. The table grows to two records for each key, and to at most an eighth of the limit. Records
outlive their keys, so a key that comes back soon after its eviction counts as used twice. Each replica notes the
operations that it runs, so a follower knows the writes when it becomes master.

OBJECT IDLETIME is 0 without an `-lru` policy: the time since the last write would make a key in use look idle.
"""

from typing import NamedTuple

from ...spec import eviction as spec

_WORD, _TICKS = 1 << 64, 1 << 32
_GOLDEN = 0x9E3779B185EBCA87


class _Record(NamedTuple):
    tag: int = 0
    counter: int = 0
    tick: int = 0


_FREE = _Record()


def scrambled(hash: int, draw: int) -> int:
    """Return 32 pseudo-random bits for a key."""
    return (draw * _GOLDEN % _WORD ^ hash) * _GOLDEN % _WORD >> 32


class Uses:
    """The table of one replica. A key is known by its hash plus the number of its database."""

    def __init__(self) -> None:
        self.by_frequency = False
        self.wanted = 0  # buckets
        self._buckets = [[_FREE] * spec.USES_WAYS for _ in range(1 << spec.USES_BITS_MIN)]
        self._draws = self._tick = 0

    def set_time(self, boot_us: int) -> None:
        """Set its clock. The log time would not do: it stands still while clients only read."""
        self._tick = boot_us // 1000 // spec.USES_TICK_MS % _TICKS

    def _idle(self, record: _Record) -> int:
        return (self._tick - record.tick) % _TICKS

    def _counter(self, record: _Record) -> int:
        return max(record.counter - self._idle(record) // spec.LFU_DECAY_TICKS, 0)

    @property
    def memory(self) -> int:
        """The bytes of the table in the compiled core."""
        return 8 * spec.USES_WAYS * len(self._buckets)

    def _find(self, hash: int) -> tuple[list[_Record], int, int]:
        # Returns the bucket, the tag, and the index of the record or -1.
        half = 1 << len(self._buckets).bit_length() - 1
        at, tag = hash % (2 * half), hash % _TICKS >> spec.USES_BITS_MIN
        bucket = self._buckets[at if at < len(self._buckets) else at - half]
        return bucket, tag, next((way for way, one in enumerate(bucket) if one.tag == tag and one.counter), -1)

    def _record(self, hash: int) -> _Record:
        bucket, _, way = self._find(hash)
        return bucket[way] if way >= 0 else _FREE

    def _worth(self, record: _Record) -> int:
        if not record.counter:
            return 0
        return (self._counter(record) if self.by_frequency else 0) * _TICKS + _TICKS - 1 - self._idle(record)

    def _split(self) -> None:
        half = 1 << len(self._buckets).bit_length() - 1
        old, bit = self._buckets[len(self._buckets) - half], half >> spec.USES_BITS_MIN
        self._buckets.append([record if record.tag & bit else _FREE for record in old])
        old[:] = [_FREE if record.tag & bit else record for record in old]

    def note(self, hash: int) -> None:
        """Note a use."""
        if len(self._buckets) < self.wanted:
            self._split()
        bucket, tag, way = self._find(hash)
        self._draws += 1
        if way < 0:
            way, counter = bucket.index(min(bucket, key=self._worth)), spec.LFU_FIRST
        else:
            counter = self._counter(bucket[way])
            uses = max(counter - spec.LFU_FIRST, 0) * spec.LFU_FACTOR + 1
            counter += counter < spec.LFU_MAX and scrambled(hash, self._draws) * uses < _TICKS
        bucket[way] = _Record(tag, counter, self._tick)

    def worth(self, hash: int) -> int:
        """Return a number by which the least useful key comes first: 0 for one that is forgotten."""
        return self._worth(self._record(hash))

    def idle_ms(self, hash: int) -> int:
        """Return the time since the last use, or 0."""
        record = self._record(hash)
        return self._idle(record) * spec.USES_TICK_MS if record.counter else 0

    def frequency(self, hash: int) -> int:
        """Return the counter."""
        return self._counter(self._record(hash))
