"""Answers to the questions that the protocol's machines ask their host; spec/machines/words.py documents each."""

from dataclasses import dataclass, field

from ...codec.frames import value_header
from ...spec.formats import MEMBERS
from ...spec.limits import COURTESY_SYNCS, SLOW_KEPT_US, SYNC_US_MAX, TIMER_SLACK_US, TURN_SYNCS, TURN_US_MIN
from .disk import LogDisk
from .entries import Entries
from .members import Members
from .settings import Clock, LogSettings
from .space import Space


class Random:
    """SplitMix64, the source of all randomness of a replica; both cores have the same."""

    def __init__(self, seed: int) -> None:
        self.state = seed & 0xFFFFFFFFFFFFFFFF

    def __call__(self, below: int) -> int:
        """Return an integer in 0..below-1 (0 for 0)."""
        self.state = z = (self.state + 0x9E3779B97F4A7C15) & 0xFFFFFFFFFFFFFFFF
        z = ((z ^ z >> 30) * 0xBF58476D1CE4E5B9) & 0xFFFFFFFFFFFFFFFF
        z = ((z ^ z >> 27) * 0x94D049BB133111EB) & 0xFFFFFFFFFFFFFFFF
        z ^= z >> 31
        return z % below if below else 0


@dataclass(slots=True)
class Questions:
    """The host of one replica's machines."""

    settings: LogSettings
    clock: Clock
    disk: LogDisk
    entries: Entries
    members: Members
    space: Space
    random: Random
    jitter_us: int = 0  # the random part of the wait before the next election
    offers: dict[int, bytes] = field(default_factory=dict)  # values that came with promises, by instance
    commit_us: int = 0  # how long a majority took for the last entry of this master
    committed_at: int = 0
    abstains: bool = False  # the machines take the disk for stalled, so that they stay out of elections

    def draw_jitter(self) -> None:
        self.jitter_us = self.random(self.settings.election_us)

    def jitter(self) -> int:
        return self.jitter_us

    def high(self) -> int:
        return self.entries.highest

    def accepted_at(self, instance: int) -> int:
        return self.entries.accepted_at(instance)

    def sent_at(self, instance: int) -> int:
        return self.entries.get(instance).sent

    def stalled(self) -> bool:
        return self.abstains or self.disk.is_stalled(self.clock.now)

    def needs_members(self) -> bool:
        return self.members.needs_entry()

    def is_members_entry(self, instance: int) -> bool:
        return value_header(self.entries.get(instance).value).kind == MEMBERS

    def voters_offered(self, instance: int) -> int:
        offer = self.offers.get(instance)
        return self.members.other_voters(offer) if offer and value_header(offer).kind == MEMBERS else 0

    def may_join(self, source: int) -> bool:
        return self.members.may_join(source)

    def voteless(self) -> int:
        return self.members.voteless()

    def low_on_space(self) -> bool:
        return self.space.is_low()

    def above(self, number: int) -> int:
        return (number >> 24) + 1 << 24 | self.settings.replica << 16 | self.members.incarnation

    @staticmethod
    def owner(number: int) -> int:
        return number >> 16 & 0xFF

    def left(self, end: int) -> int:
        return end - self.clock.now + TIMER_SLACK_US if end > self.clock.now else 0

    def stagger(self, source: int) -> int:
        s = self.settings
        step = max(TURN_US_MIN, min(TURN_SYNCS * self.disk.promise_us, s.lease_us // 2))
        above, below = -2 << source, (1 << s.replica) - 1
        between = above & below if source < s.replica else above | below  # their turn comes first
        return (self.members.voters & ~self.members.witnesses & between).bit_count() * step

    def grace_period(self) -> int:
        lease_us = self.settings.lease_us
        return max(lease_us // 2, min(COURTESY_SYNCS * self.disk.promise_us, 2 * lease_us))

    def sync_time(self) -> int:
        return COURTESY_SYNCS * self.disk.slow_us

    def sluggish(self) -> bool:
        # Under a relaxed policy no commit shows how long the syncs of a boost would take, with all that is unsynced.
        return self.disk.is_relaxed or self.disk.slow_us + self.commit_us > self.settings.lease_us

    def commit_time(self) -> int:
        """Return how long the next commit or promise may take, in us."""
        is_recent = self.clock.now < self.committed_at + SLOW_KEPT_US
        return max(self.disk.slow_us, min(self.commit_us, SYNC_US_MAX) if is_recent else 0)

    def untried(self) -> bool:
        return self.clock.now > self.committed_at + 2 * self.settings.beat_us
