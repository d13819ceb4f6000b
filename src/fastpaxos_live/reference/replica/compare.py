"""Detect state divergence between replicas, and scrub the store (PML 6.2).

Equal logs give equal states, unless a replica's memory is corrupted, or a snapshot was wrong. So each heartbeat has a
hash of the master's state, and a follower that has applied exactly the same instance compares its own. Its answer to
the next heartbeat confirms a match. After a mismatch either may be wrong, and both ask the other replicas for their
hashes. A replica that differs from a majority must stop. Without a majority the scrubber speeds up, to find a corrupted
entry. A witness has no state to compare, and does not count.

After a short pass the scrubber pauses, for up to a second. A replica that has been idle for a second rests after each
pass for as long as it has been idle, at most 50 s. If it has no peers, its heartbeats then come only twice in a lease,
unless a key is about to expire.
"""

from collections import Counter
from collections.abc import Callable
from struct import Struct

from xxhash import xxh64_intdigest

from ...codec.frames import Frame
from ...spec.formats import COMPARE, FAULT_START, FAULT_STATE
from ...spec.limits import (
    REPLICAS_MAX,
    SCRUB_BYTES,
    SCRUB_HASTE_US,
    SCRUB_IDLE_US,
    SCRUB_LATE_MAX,
    SCRUB_PAUSE_SWEEPS,
    SCRUB_REST_US_MAX,
    SCRUB_SWEEP_US,
    SCRUB_US,
    STATES_COMPARED,
)
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from ..store.scrub import Scrubber
from .clock import Clock

_STATE = Struct("<4Q")


class Comparing:
    """What one replica knows of the others' states, and its scrubber."""

    def __init__(self, config: dict, clock: Clock, log: PaxosLog, dbs: Databases) -> None:
        self.config, self.clock, self.log, self.dbs = config, clock, log, dbs
        self.scrubber = Scrubber(dbs)
        self.scrub_at = 0
        self._began_at = 0  # when the present sweep began; 0: the next step begins one
        self._paused_until = 0  # the next sweep begins no sooner, except during a state divergence
        self.count_served: Callable[[], int] = int  # returns the operations and reads so far
        self._served = self._served_at = 0  # that number at the scrubber's last step, and when it last changed
        self._rests_until = 0  # an idle replica's next sweep begins then
        self.known: dict[int, tuple[int, int]] = {}  # by instance modulo STATES_COMPARED: the instance, the hash after
        self.equal = 0  # heartbeats of a master with the same state
        self.shown_at = 0  # when a heartbeat of this process first had its hash; 0: none did
        self.same_at = 0  # when another replica last had the same state as this process; 0: none had
        self.asked = [0] * (REPLICAS_MAX + 1)  # by peer: the instance after which it wants the hash
        self.diverged = 0  # the states differ after this instance, and no majority has decided; 0: they don't
        self.asked_at = 0  # when the others were last asked for their hashes
        self.differed_at = 0  # when a different hash last came
        self.own = 0  # the hash of this replica after the instance `diverged`
        self.hashes: dict[int, int] = {}  # the hashes after that instance, by voting replica

    def _state(self) -> int:
        # Returns the hash of the current state, and records it.
        instance = self.log.applied()
        fields = self.dbs.state_sum, self.dbs.shared.stamp, self.clock.time_ms, self.dbs.shared.epoch
        hash = xxh64_intdigest(_STATE.pack(*fields), instance) & 0xFFFFFFFF or 1
        self.known[instance % STATES_COMPARED] = instance, hash
        return hash

    def heartbeat_hash(self) -> int:
        """Return the hash for a heartbeat."""
        self.shown_at = self.shown_at or self.clock.now
        return self._state()

    def on_heartbeat(self, master: int, hash: int) -> bool:
        """Compare with the master's state after the last instance applied here; return whether it is the same."""
        if self.log.is_witness():
            return False
        own = self._state()
        if hash != own:
            self._diverge(master, hash, self.log.applied(), own)
            return False
        self.equal += 1
        self.same_at = self.clock.now
        return True

    def on_confirmed(self, shown_at: int) -> None:
        """Note that a follower has confirmed the hash in the heartbeat that was sent at `shown_at`."""
        if 0 < self.shown_at <= shown_at:  # this process sent it
            self.same_at = max(self.same_at, shown_at)

    def on_frame(self, peer: int, frame: Frame) -> None:
        """Take the hash of another replica's state, and answer with this replica's if the peer asks for it.

        If this replica has not applied that instance yet, it answers when it has.
        """
        instance, hash = frame.instance, frame.extra & 0xFFFFFFFF
        if not instance or not hash or self.log.is_witness():
            return
        voter = peer if frame.incarnation else 0
        if instance == self.diverged:
            self._count(voter, hash)
        if not frame.flags:
            return
        known, own = self.known.get(instance % STATES_COMPARED, (0, 0))
        if known == instance:
            self._send(peer, instance, own, 0)
            if hash != own:
                self._diverge(voter, hash, instance, own)
        elif instance > self.log.applied():
            self.asked[peer] = instance

    def on_applied(self, instance: int) -> None:
        """Answer the peers that asked for the hash after this instance."""
        if instance in self.asked:
            own = self._state()
            for peer, asked in enumerate(self.asked):
                if asked == instance:
                    self._send(peer, instance, own, 0)
                    self.asked[peer] = 0

    def _send(self, peer: int, instance: int, hash: int, asks: int) -> None:
        self.log.send(peer, 1, self.log.frame(COMPARE, instance=instance, extra=hash, flags=asks))

    def _diverge(self, peer: int, hash: int, instance: int, own: int) -> None:
        # One of the two is wrong. Ask the others which one, at most once a lease.
        self.differed_at = self.clock.now
        if not instance or self.asked_at and self.clock.now < self.asked_at + self.config["lease_us"]:
            return
        self.diverged, self.asked_at, self.own = instance, self.clock.now, own
        self.hashes = {}
        self._count(self.config["replica"] if self.log.incarnation() else 0, own)
        self._count(peer, hash)
        for other in self.log.ids():
            if other != self.config["replica"]:
                self._send(other, instance, own, 1)

    def _count(self, peer: int, hash: int) -> None:
        # Notes the state of a replica (0: a non-voting one), and decides if a majority has the same.
        if self.log.is_voter(peer):
            self.hashes[peer] = hash
        replicas = Counter(self.hashes.values())
        majority = max(2, self.log.full_voters() // 2 + 1)  # a sole voter may be the wrong one itself
        if replicas[self.own] >= majority:
            self.diverged = 0
        elif max(replicas.values(), default=0) >= majority:
            self.dbs.shared.blame(FAULT_STATE if self.same_at else FAULT_START)
            self.diverged = 0

    def checks(self) -> dict:
        """Return the checks so far, as `interfaces.Checks` has them."""
        return {
            "sweeps": self.scrubber.sweeps,
            "entries": self.scrubber.entries,
            "compared": self.equal,
            "doubted": self.diverged,
            "same_us": self.same_at,
            "differed_us": self.differed_at,
        }

    def scrub(self) -> None:
        """Check some entries, now and then; more often during a state divergence. While idle, rest after a sweep."""
        now = self.clock.now
        if self.diverged and now > self.differed_at + 2 * self.config["lease_us"]:
            self.diverged = 0  # nothing differs any more
        if now < self.scrub_at or now < self._paused_until and not self.diverged or self.rests():
            return
        self._began_at = self._began_at or now
        if self.diverged or not self._served_at or self._served != self.count_served():
            self._served, self._served_at, self._rests_until = self.count_served(), now, 0
        sweeps = self.scrubber.sweeps
        late = min((now - self.scrub_at) // SCRUB_US, SCRUB_LATE_MAX)
        work = self.scrubber.step()
        while late and self.scrubber.is_within_value():
            work = self.scrubber.step()
            late -= 1
        self.scrub_at = now + max(1, work // SCRUB_BYTES) * (SCRUB_HASTE_US if self.diverged else SCRUB_US)
        if self.scrubber.sweeps == sweeps:
            return
        took = now - self._began_at  # a small store would be checked many times a second
        self._began_at, self._paused_until = 0, self._began_at + min((1 + SCRUB_PAUSE_SWEEPS) * took, SCRUB_SWEEP_US)
        if now >= self._served_at + SCRUB_IDLE_US:
            self._rests_until = now + min(now - self._served_at, SCRUB_REST_US_MAX)

    def rests(self) -> bool:
        """Return whether the replica is idle, and between two sweeps."""
        return self.clock.now < self._rests_until and self._served == self.count_served() and not self.diverged

    def doze_us(self) -> int:
        """Return how late the log's next tick may be, at a replica that rests.

        Without peers, heartbeats only keep its own lease, and give it the turns in which keys expire.
        """
        beat_us = self.config["beat_us"]
        period_us = max(self.config["lease_master_us"] // 2, beat_us)
        if not self.log.serving() or len(self.log.ids()) > 1:
            return 0
        return 0 if 0 < self.dbs.next_deadline <= self.clock.master_ms() + period_us // 1000 else period_us - beat_us
