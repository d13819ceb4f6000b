"""When a master may propose another entry while earlier ones are in flight.

An entry that waits for the last one's commit leaves the disks idle for a round trip, and even on one machine for the
time in which threads wake each other. So entries leave early, and each disk gathers those that arrive during a sync
into its next group. They leave at even intervals: a fixed number in flight would leave in bursts, and requests that
miss a burst would wait as before. Shorter intervals would only cost processor time.

A deep pipeline has a price in two cases. A script waits until all entries are applied. Heartbeats queue behind many
bytes, and a near link may be thin. The pace is then *sparing*: entries leave no more often than a disk syncs, and one
at a time unless a round trip takes longer.

What is in flight must fit into a promise. Small frames have a reserve in the channel, because an epoch entry may follow
the largest possible entry.
"""

from dataclasses import dataclass

from ...spec.formats import VOTER
from ...spec.limits import PACE_US_MIN, PACED_ENTRIES, PACED_IN_SYNC, WINDOW_MAX
from .disk import LogDisk
from .entries import Entries
from .members import Members
from .peer import Peer


@dataclass(slots=True)
class Window:
    """The pace of one master's proposals."""

    disk: LogDisk
    entries: Entries
    peers: list[Peer]
    members: Members

    def round_trip(self) -> int:
        """Return the time in us until enough voters for a majority can answer; 0 if that is unknown."""
        members = self.members
        voters = (self.peers[id] for id in members.ids if id != members.me and members.records[id].standing == VOTER)
        times = sorted(peer.round_trip_us for peer in voters if peer.round_trip_us)
        return times[members.quorum - 2] if 2 <= members.quorum <= len(times) + 1 else 0

    def opens_at(self, fixed: int, is_sparing: bool = False, is_full: bool = False) -> int | None:
        """Return from when on the next entry may be proposed; None: not before one is chosen.

        `fixed` is the number of entries in flight, or 0 to choose by the round trip. `is_full`: waiting would not
        enlarge the entry.
        """
        reign, chosen = self.entries.machines.reign, self.entries.machines.acceptor.chosen
        flying = reign.proposed - chosen
        if flying <= 0 or fixed:
            return 0 if flying < max(fixed, 1) else None
        if flying >= WINDOW_MAX:
            return None
        if is_full and not is_sparing:
            return 0
        round_trip = self.round_trip()
        interval = self.disk.sync_us if is_sparing else self.disk.sync_us // PACED_IN_SYNC
        interval = max(PACE_US_MIN, interval, round_trip // PACED_ENTRIES)
        if is_sparing and round_trip <= interval:
            return None
        return self.entries.get(reign.proposed).sent + interval
