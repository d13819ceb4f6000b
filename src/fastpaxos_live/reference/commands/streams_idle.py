"""The pending entries that XREADGROUP with CLAIM takes over.

No index has them in the order of their times, since every delivery would pay for it. So the search is bounded.
"""

from ...codec import streams_records as records
from ...codec.collection import Collection
from ...codec.integer import INTEGER_MAX
from ...codec.reply import array, integer
from ...codec.streams_records import Consumer, Pending
from ...spec.types import streams as spec
from .call import Call
from .streams_args import id_reply, one_more
from .streams_groups import is_idle

CLAIM_BYTES = 2 * spec.STREAM_FRAMING_BYTES  # in a reply, beyond the fields: it has two numbers more


def searched(c: Collection, group: int, streams: int) -> range:
    """Return the ranks of the pending entries to look at. Those of trimmed entries, which stay for ever, are not."""
    ranks = records.pendings(c, group, 0, records.id_at(c, 0)) if c.count else range(0)
    return ranks[: max(spec.STREAM_IDLE_LOOKS // streams, 1)]


def find_idle(call: Call, c: Collection, group: int, idle_ms: int, most: int, room: int) -> tuple[list[int], int]:
    """Return up to `most` IDs, the longest idle first, and the bytes that they take of the `room` in a reply."""
    found: list[tuple[int, int, int]] = []
    for rank in searched(c, group, len(call.keys)):
        if len(found) == max(most, spec.STREAM_IDLE_SORTED):
            break
        id, pending = records.pending_at(c, rank, group)
        if is_idle(call, pending, idle_ms) and (fields := records.entry(c, id)) is not None:
            found.append((pending.delivered_ms, id, len(fields) + CLAIM_BYTES))
    ids, used = [], 0
    for _, id, size in sorted(found)[:most]:
        if used + size > room:
            break
        ids.append(id)
        used += size
    return ids, used


def longest_idle(c: Collection, name: bytes) -> tuple[int, int]:
    """Return the earliest delivery among those that CLAIM searches in a group, or INTEGER_MAX; and their number."""
    group, oldest_ms = records.group_of(c, name), INTEGER_MAX
    if group is None:
        return oldest_ms, 0
    for rank in (ranks := searched(c, group.number, 1)):
        id, pending = records.pending_at(c, rank, group.number)
        if pending.delivered_ms < oldest_ms and records.entry(c, id) is not None:
            oldest_ms = pending.delivered_ms
    return oldest_ms, len(ranks)


def reclaim(call: Call, c: Collection, group: int, consumer: Consumer, id: int) -> bytes:
    """Give a consumer one of these entries, and return its part of the reply."""
    before = records.pending_of(c, group, id)
    assert before is not None
    records.put_pending(c, group, id, Pending(consumer.number, call.time_ms, one_more(before.deliveries)))
    consumer.active_ms = call.time_ms
    idle_ms = max(call.time_ms - before.delivered_ms, 0)
    return array([id_reply(id), records.entry(c, id) or b"", integer(idle_ms), integer(before.deliveries)])
