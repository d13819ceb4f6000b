"""Compare the state of this replica with that of the others (PML 6.2).

Equal logs give equal states, unless the memory of a replica has changed by itself, or a snapshot was wrong. So each
heartbeat has a hash over the master's state, and a follower that has applied exactly the same instance compares its
own. Its answer to the next one says that both were the same. If they differ, either may be wrong, and both ask the
others for theirs. A replica that differs from a majority must end. If there is no majority, all entries are checked
soon, which shows a fault in one of them.
"""

from collections import Counter
from struct import Struct
from typing import TYPE_CHECKING

from xxhash import xxh64_intdigest

from ...codec.frames import Frame
from ...spec.formats import COMPARE, FAULT_START, FAULT_STATE
from ...spec.limits import SCRUB_BYTES, SCRUB_HASTE_US, SCRUB_US, STATES_COMPARED
from ..store.scrub import Scrubber

if TYPE_CHECKING:
    from .state import ReplicaState

_STATE = Struct("<4Q")


class Comparing:
    """What one replica knows of the others' states, and the check of its entries."""

    def __init__(self, replica: "ReplicaState") -> None:
        self.replica = replica
        self.scrubber = Scrubber(replica.dbs)
        self.scrub_at = 0
        self.known: dict[int, tuple[int, int]] = {}  # by instance modulo STATES_COMPARED: the instance, the hash after
        self.equal = 0  # heartbeats of a master with the same state
        self.shown_at = 0  # when a heartbeat of this replica first had its state, 0: none did
        self.same_at = 0  # another replica had the same state as this one at this time, 0: none had in this life
        self.asked = [0] * (replica.config["replicas"] + 1)  # by peer: the instance after which it asks for the state
        self.doubted = 0  # another replica has another state after this instance, 0: no doubt is open
        self.asked_at = 0  # when the others were last asked for theirs
        self.differed_at = 0  # when another state was last heard of
        self.own = 0  # the hash of this replica after the doubted instance
        self.hashes: dict[int, int] = {}  # the same by replica, of those that count

    def _state(self) -> int:
        # Returns the hash over the present state, and notes it.
        replica = self.replica
        instance = replica.log.applied()
        fields = replica.dbs.state_sum, replica.dbs.shared.stamp, replica.time_ms, replica.dbs.shared.epoch
        hash = xxh64_intdigest(_STATE.pack(*fields), instance) & 0xFFFFFFFF or 1
        self.known[instance % STATES_COMPARED] = instance, hash
        return hash

    def show(self) -> int:
        """Return the hash for a heartbeat."""
        self.shown_at = self.shown_at or self.replica.now
        return self._state()

    def hear(self, master: int, hash: int) -> bool:
        """Compare with the master's state after the last instance applied here; return whether it is the same."""
        own = self._state()
        if hash != own:
            self._doubt(master, hash, self.replica.log.applied(), own)
            return False
        self.equal += 1
        self.same_at = self.replica.now
        return True

    def confirm(self, shown_at: int) -> None:
        """Note that a follower had the same state as this replica when this sent a heartbeat at that time."""
        if 0 < self.shown_at <= shown_at:  # in this life
            self.same_at = max(self.same_at, shown_at)

    def on_frame(self, peer: int, frame: Frame) -> None:
        """Take the hash over another replica's state, and answer with that over this one's if it is asked for.

        If this replica has not applied that instance yet, it answers when it has.
        """
        instance, hash = frame.instance, frame.extra & 0xFFFFFFFF
        if not instance or not hash:
            return
        counted = peer if frame.incarnation else 0
        if instance == self.doubted:
            self._count(counted, hash)
        if not frame.flags:
            return
        known, own = self.known.get(instance % STATES_COMPARED, (0, 0))
        if known == instance:
            self._send(peer, instance, own, 0)
            if hash != own:
                self._doubt(counted, hash, instance, own)
        elif instance > self.replica.log.applied():
            self.asked[peer] = instance

    def on_applied(self, instance: int) -> None:
        """Answer those that asked for the state after this instance."""
        if instance in self.asked:
            own = self._state()
            for peer, asked in enumerate(self.asked):
                if asked == instance:
                    self._send(peer, instance, own, 0)
                    self.asked[peer] = 0

    def _send(self, peer: int, instance: int, hash: int, asks: int) -> None:
        log = self.replica.log
        log.send(peer, 1, log.frame(COMPARE, instance=instance, extra=hash, flags=asks))

    def _doubt(self, peer: int, hash: int, instance: int, own: int) -> None:
        # One of the two is wrong. Once a lease the others are asked which one.
        replica = self.replica
        self.differed_at = replica.now
        if not instance or self.asked_at and replica.now < self.asked_at + replica.config["lease_us"]:
            return
        self.doubted, self.asked_at, self.own = instance, replica.now, own
        self.hashes = {}
        self._count(replica.me if replica.log.life() else 0, own)
        self._count(peer, hash)
        for other in range(1, replica.config["replicas"] + 1):
            if other != replica.me:
                self._send(other, instance, own, 1)

    def _count(self, peer: int, hash: int) -> None:
        # Notes the state of a replica (0: one that does not count), and decides if a majority has the same.
        if peer:
            self.hashes[peer] = hash
        replicas = Counter(self.hashes.values())
        majority = self.replica.log.status().quorum
        if replicas[self.own] >= majority:
            self.doubted = 0
        elif max(replicas.values(), default=0) >= majority:
            self.replica.dbs.shared.blame(FAULT_STATE if self.same_at else FAULT_START)
            self.doubted = 0

    def checks(self) -> dict:
        """Return the checks so far, as `_api.Checks` has them."""
        return {
            "sweeps": self.scrubber.sweeps,
            "entries": self.scrubber.entries,
            "compared": self.equal,
            "doubted": self.doubted,
            "same_us": self.same_at,
        }

    def scrub(self) -> None:
        """Check some entries, now and then; more often while another replica has another state."""
        now = self.replica.now
        if self.doubted and now > self.differed_at + 2 * self.replica.config["lease_us"]:
            self.doubted = 0  # nothing differs any more
        if now >= self.scrub_at:
            rests = max(1, self.scrubber.step() // SCRUB_BYTES)
            self.scrub_at = now + rests * (SCRUB_HASTE_US if self.doubted else SCRUB_US)
