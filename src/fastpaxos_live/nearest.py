"""Where the reads of the proxy and of the Python clients go. A follower saves them the way to the master."""

from collections.abc import Mapping

TRIPS = 4  # that are timed before the shortest one counts
NEARER_S = 0.0003  # by which a follower must be, since it adds a hop


def bar_s(master_s: float) -> float:
    """Return the round trip that a follower must beat."""
    return min(master_s / 2, master_s - NEARER_S)


def nearest[T](trips: Mapping[T, float], master: T) -> T:
    """Return the replica for reads, by the shortest round trip of each."""
    best = min(trips, key=trips.__getitem__, default=master)
    return best if master in trips and trips[best] < bar_s(trips[master]) else master
