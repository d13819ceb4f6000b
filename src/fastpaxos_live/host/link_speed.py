"""Finds out whether the master's link is slow, and those between the other voters are not.

Heartbeats queue behind a long entry, so the master has no lease meanwhile, and reads wait. If that takes much of its
time, it states the rate at which such entries travel. Its followers then measure their own links with a few MiB of
padding. Where all links are slow, another master would do no better, and this one stays.
"""

from collections import deque
from collections.abc import Mapping
from dataclasses import dataclass

from ..interfaces import Status
from ..spec.formats import FACTS
from ..spec.limits import SNAPSHOT_PART_BYTES
from .context import Context
from .facts import Facts

SLOW_LINK = "its link is much slower than the others'"
HELD_SHARE = 0.15  # of the time, without the longest entry: a single large write says nothing about the next ones
SLOW_BYTES_PER_S = 28 << 20  # to each follower; docs/operate/sizing.md asks for this much
FASTER = 6  # times the master's rate. Equal links give up to 2, since the master sends to one more peer
PROBE_PARTS = 12


@dataclass(slots=True)
class _Entry:
    """A long entry that has cost the master its lease."""

    after: int  # the commit index meanwhile
    position: int  # of the log, before the entry
    held_s: float = 0.0
    seen_at: float = 0.0


class LinkSpeed:
    """One replica's part, as the master and as a follower."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.held_rate = 0  # as in `Facts`
        self._entries: deque[_Entry] = deque()
        self._positions: deque[tuple[float, int]] = deque()  # of the log, each with its time, for the last lease or so
        self._master_rate = 0
        self._probed_at: float | None = None  # while the master is held up
        self._probes: dict[int, int] = {}  # by peer: when one left that has no echo yet (us)
        self._rates: dict[int, float] = {}  # by peer, in bytes a second

    def faster(self) -> tuple[int, ...]:
        """Return that field of `Facts`."""
        return tuple(id for id, rate in sorted(self._rates.items()) if rate >= FASTER * self._master_rate)

    def measure(self, status: Status, lease_us: int) -> None:
        """Count the time in which long entries hold up this replica, if it is the master."""
        entries, positions, limits, now = self._entries, self._positions, self._context.limits, self._context.now()
        passed_s = min(now - positions[-1][0], 2 * limits.facts_check_s) if positions else 0.0  # not a long step
        positions.append((now, status["log_position"]))
        while len(positions) > 2 and positions[1][0] < now - lease_us / 1e6 - limits.facts_check_s:
            positions.popleft()
        while entries and (not status["serving"] or entries[0].seen_at < now - limits.held_s):
            entries.popleft()
        # Followers that are taking a long entry count as heard, but grant no lease.
        if status["serving"] and not status["lease_us_left"] and len(status["heard"]) >= status["quorum"]:
            if not entries or entries[-1].after != status["instance_committed"]:
                entries.append(_Entry(status["instance_committed"], positions[0][1]))
            entries[-1].held_s += passed_s
            entries[-1].seen_at = now
        times = [entry.held_s for entry in entries]
        is_held = sum(times) - max(times, default=0) >= HELD_SHARE * limits.held_s
        size = status["log_position"] - entries[0].position if is_held else 0
        # A master whose lease ends for another reason, such as a long round trip, has written little.
        is_slow = size >= PROBE_PARTS * SNAPSHOT_PART_BYTES and size < SLOW_BYTES_PER_S * sum(times)
        self.held_rate = int(size / sum(times)) if is_slow else 0

    def probe(self, own: Facts, peers: Mapping[int, Facts]) -> list[int]:
        """Send padding to the other followers if that is due. Return them: facts that ask for an echo must follow."""
        context, master = self._context, peers.get(own.master)
        if master is None or master.reign is None:
            return []
        self._master_rate = master.held_rate
        if not master.held_rate or own.id not in master.reign.voters:
            self._probed_at, self._probes, self._rates = None, {}, {}
            return []
        if self._probed_at is not None and context.now() < self._probed_at + context.limits.probe_s:
            return []
        others = [id for id in master.reign.voters if id in peers and id != master.id]
        self._probed_at, self._probes = context.now(), dict.fromkeys(others, context.runtime.boot_us())
        padding = bytes(SNAPSHOT_PART_BYTES)  # no facts, so its receiver ignores it
        for id in others * PROBE_PARTS:
            if not context.replica.send_part(id, FACTS, 0, 0, 0, padding):
                self._probes.pop(id, None)
        return others

    def note_echo(self, peer: int, sent_us: int, now_us: int) -> None:
        """Note that a peer has got the facts which left at that time, and so all before them."""
        if peer in self._probes and sent_us >= self._probes[peer]:
            self._rates[peer] = PROBE_PARTS * SNAPSHOT_PART_BYTES * 1e6 / max(1, now_us - self._probes.pop(peer))


def fast_successors(master: Facts, peers: Mapping[int, Facts]) -> list[int]:
    """Return the followers that reach a majority much faster than this master, if long entries hold it up."""
    if master.reign is None or not master.held_rate:
        return []
    voters = {*master.reign.voters} - {master.id}
    followers = [facts for id, facts in sorted(peers.items()) if id in voters and facts.master == master.id]
    return [each.id for each in followers if 1 + len(voters & {*each.faster}) > len(master.reign.voters) // 2]
