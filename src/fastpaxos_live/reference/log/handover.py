"""Prepares a hand-over, so that no request is under way when the master changes. The machine `handover` goes on.

The master asks all peers to pause: they hold back new requests, and answer when all earlier ones have their replies.
It holds back those of its own clients, too. When all is quiet, and a voter has all entries, it resigns in favour of
that one. If that takes too long, all go on as before, and the next attempt gets more time. To the protocol, a pause
only delays requests.

The master begins only with a successor that has answered, and had all entries, within a lease and a commit. It does not
wait for a peer that has been silent for a lease. It gives up after two leases and four commits, or as soon as the
answers show that the successor or a majority can't take part in an election. A follower ends the pause when it has
promised or follows another replica, when the master gives up, or a lease after the master's deadline. If the successor
fails after the RELEASE, the others run for election after the time that any candidate gets.

A pause belongs to one number, so a boost begins it again, and the periodic boost waits for the end of the attempt. A
slow link or disk may need more than two leases every time, and then the master could never be removed. So each time-out
doubles the bound for that replica's next attempts, up to 16 leases, until one succeeds. If a client holds up even those
by reading nothing, the operator can stop the master, which then goes without a hand-over.
"""

from dataclasses import dataclass

from ...codec.frames import Frame
from ...spec import handover_codes as H
from ...spec.formats import PAUSE, PAUSE_ABLE, PAUSE_BEGIN, PAUSE_END, PAUSE_QUIET
from ...spec.limits import HANDOVER_COMMITS, HANDOVER_DOUBLINGS, HANDOVER_LEASES, SPAN_US_MAX
from . import machines as M
from .disk import LogDisk
from .events import Events
from .members import Members
from .peer import Peer, Progress
from .questions import Questions
from .settings import Clock, LogSettings


@dataclass(slots=True)
class HandOverPause:
    """One replica's part in hand-overs."""

    settings: LogSettings
    clock: Clock
    machines: M.Machines
    disk: LogDisk
    peers: list[Peer]
    progress: Progress
    members: Members
    events: Events
    # At each replica.
    is_paused: bool = False  # new requests wait
    master: int = 0  # the replica that has asked for the pause; 0: there is none
    number: int = 0  # that master's sequence number
    began: int = 0  # its clock when it first asked; with `number` this names the pause
    until: int = 0  # end of the pause at a follower, and of the attempt at the master
    is_asked: bool = False  # the master waits for this follower's answer
    # At the master.
    outcome: int = H.HAND_NOT_MASTER  # of the last attempt
    doublings: int = 0  # of the time for an attempt, by the time-outs since the last success
    to: int = 0  # the successor; 0: the first that is ready
    ask_at: int = 0  # when to ask again those that have not answered
    quiet: int = 0  # those that have answered, as bits
    able: int = 0  # those of `quiet` that can take part in an election, and be master unless they are witnesses

    def tick(self) -> None:
        """Begin or end the pause, before the requests of a turn run."""
        m, a = self.machines, self.machines.acceptor
        if m.handover.state == M.HANDOVER_LEAVING:
            self._prepare()
        elif self.outcome == H.HAND_BEGUN:
            self.outcome, self.master = H.HAND_DEPOSED, 0
        elif self.master and (a.master != self.master or a.promised > self.number or self.clock.now >= self.until):
            self.master = 0
        self.is_paused = self.master != 0

    def on_frame(self, id: int, frame: Frame) -> bool:
        """Take a PAUSE; return False if no replica sends such a frame."""
        asks = frame.flags <= PAUSE_END
        if frame.flags > PAUSE_ABLE or frame.extra > (2 * HANDOVER_LEASES << HANDOVER_DOUBLINGS) * SPAN_US_MAX:
            return False
        if Questions.owner(frame.number) != (id if asks else self.settings.replica):
            return False
        is_current = self.master != 0 and frame.number == self.number and frame.sent == self.began
        if frame.flags == PAUSE_BEGIN and self.outcome != H.HAND_BEGUN:
            self.master, self.number, self.began, self.is_asked = id, frame.number, frame.sent, True
            self.until = self.clock.now + frame.extra
        elif frame.flags == PAUSE_END and is_current:
            self.master = 0
        elif not asks and is_current:
            self.quiet |= 1 << id
            self.able |= (frame.flags == PAUSE_ABLE) << id
        return True

    def awaits_quiet(self) -> bool:
        """Return whether the layer above must call `note_quiet` as soon as none of its requests is under way."""
        return self.is_paused and (self.is_asked or self.outcome == H.HAND_BEGUN)

    def note_quiet(self, is_willing: bool) -> None:
        """Answer the master, or resign if all others have answered. `is_willing`: this replica may become master."""
        if self.outcome == H.HAND_BEGUN:
            self._step_down()
            return
        is_sound = not self.disk.limit and not self.disk.is_stalled(self.clock.now)
        is_able = is_willing and is_sound and self.machines.acceptor.state == M.ACCEPTOR_VOTING
        self.is_asked = False
        self._send(self.master, PAUSE_ABLE if is_able else PAUSE_QUIET)

    def _send(self, id: int, flags: int, wait_us: int = 0) -> None:
        frame = self.members.frame(PAUSE, number=self.number, sent=self.began, extra=wait_us, flags=flags)
        self.peers[id].links[1].offer(frame)

    # --- at the master
    def begin(self, to: int) -> int:
        """See `interfaces.LogInterface.hand_over`."""
        if not self.events.is_serving():
            return H.HAND_NOT_MASTER
        if self.machines.handover.state != M.HANDOVER_IDLE:
            return H.HAND_UNDER_WAY
        self.to, self.master, self.quiet, self.able = to, 0, 0, 0
        if obstacle := self._least_obstacle():
            return obstacle
        self.outcome = H.HAND_BEGUN
        self.until = self.clock.now + (HANDOVER_LEASES << self.doublings) * self.settings.lease_us
        self.until += HANDOVER_COMMITS * self.events.questions.commit_time()
        self.events.raise_event(M.M_LEAVE)
        return H.HAND_BEGUN

    def give_up(self, reason: int) -> None:
        """End the attempt, if there is one, and the pause."""
        if self.machines.handover.state != M.HANDOVER_LEAVING:
            return
        if self.master:
            for id in self._others():
                self._send(id, PAUSE_END)
        self.outcome, self.master = reason, 0
        self.events.raise_event(M.M_STAY)

    def _others(self) -> list[int]:
        return [id for id in self.members.ids if id != self.settings.replica]

    def _obstacle(self, id: int) -> int:
        # Returns what keeps this peer from succeeding, or 0.
        peer, now, lease_us = self.peers[id], self.clock.now, self.settings.lease_us
        if not (self.members.voters & ~self.members.witnesses) >> id & 1:
            return H.HAND_NO_VOTER
        if not (peer.links[0].up and peer.links[1].up) or now >= peer.voter_heard_at + lease_us:
            return H.HAND_UNREACHABLE
        caught_up_at = max(peer.caught_up_at, self.machines.reign.since)
        if not self._has_all(id) and now >= caught_up_at + lease_us + self.events.questions.commit_time():
            return H.HAND_LAGS
        return H.HAND_UNABLE if (self.quiet & ~self.able) >> id & 1 else 0

    def _least_obstacle(self) -> int:
        obstacles = [self._obstacle(id) for id in self._others() if self.to in (0, id)]
        return max(obstacles, default=H.HAND_NO_VOTER) if all(obstacles) else 0

    def _has_all(self, id: int) -> bool:
        return self.progress.has(id) >= self.machines.acceptor.chosen

    def _successor(self) -> int:
        # Returns the nearest of those that are ready, or 0.
        ready = [
            id for id in self._others()
            if self.to in (0, id) and self.able >> id & 1 and self._has_all(id) and not self._obstacle(id)]
        return min(ready, key=lambda id: self.peers[id].round_trip_us, default=0)

    def is_heard(self, id: int) -> bool:
        """Return whether a hand-over waits for this peer. One that was silent for a lease knows no master."""
        peer = self.peers[id]
        is_heard = self.clock.now < max(peer.heard_at, self.machines.reign.since) + self.settings.lease_us
        return peer.links[1].up and is_heard

    def _is_awaited(self, id: int) -> bool:
        # Whether the peer may have requests under way.
        return self.is_heard(id) and not self.quiet >> id & 1

    def _prepare(self) -> None:
        m, now = self.machines, self.clock.now
        is_answered = self.master != 0 and not any(map(self._is_awaited, self._others()))
        if obstacle := self._least_obstacle():
            self.give_up(obstacle)
        elif is_answered and (self.able & self.members.voters).bit_count() + 1 < self.members.quorum:
            self.give_up(H.HAND_NO_MAJORITY)
        elif now >= self.until:
            self.doublings = min(self.doublings + 1, HANDOVER_DOUBLINGS)
            self.give_up(H.HAND_SLOW if is_answered and not self._successor() else H.HAND_BUSY)
        elif M.handover_may_release(m):
            if not self.master or self.number != m.reign.number:  # a boost ends the followers' pause
                self.master, self.number, self.began = self.settings.replica, m.reign.number, now
                self.quiet = self.able = self.ask_at = 0
            if now >= self.ask_at:
                self.ask_at = now + self.settings.beat_us
                for id in self._others():
                    if not self.quiet >> id & 1:
                        self._send(id, PAUSE_BEGIN, self.until - now + self.settings.lease_us)

    def _step_down(self) -> None:
        if self.number != self.machines.reign.number or any(map(self._is_awaited, self._others())):
            return
        successor = self._successor()
        if successor and self.events.raise_event(M.M_RESIGN, source=successor) == M.ROW_HANDOVER_RESIGN:
            self.outcome, self.master, self.is_paused, self.doublings = H.HAND_RELEASED, 0, False, 0
            self.events.apply_chosen()
