"""The replicated log (PML 3, 4, 5.2): its parts and its interface.

The log knows no keys and no clients. The layer above passes a batch to `propose`, and gets each chosen entry, in order,
through `Host.deliver`. The machines of spec/ make every decision of the protocol; the parts carry them out. Each part
is given the other parts that it uses:

    settings    settings, callbacks, time             pending     received frames that wait
    disk        write groups                          divergence  comparison of log hashes
    entries     entries by instance; compaction       catchup     fetching and serving chosen entries
    peer        links and progress of each peer       questions   what the machines ask their host
    levels      the level of the cell                 events      runs the machines; sends; applies
    members     who votes, with which disk            lag         how far this replica is behind its master
    window      entries in flight                     arrival, replay, timers: the sources of events
    space       free space on all disks               handover    pauses requests for a change of master
    sub_leases  their durations and horizons          serials     what promises say about published messages
    extents     a witness's sparse index              confirmation  when and whom a master asks about reads
"""

from collections import deque
from typing import Any, NamedTuple

from ... import interfaces
from ...codec.frames import Frame, Member
from ...interfaces import Channel, DiskRead, DiskWrite, PeerDisk, PeerState, SnapshotFrame
from ...spec.drops import DROP_REASONS
from ...spec.formats import CHANGE_BUSY, CHANGE_NOT_MASTER, REMOVED, VOTER
from ...spec.handover_codes import HAND_ABORTED
from ...spec.limits import (
    BULK_WAITING_BYTES,
    EXTENT_BYTES,
    LEFT_BY_WRITES,
    MEMBER_TEXT_BYTES_MAX,
    PLACE_BYTES,
    REPLICAS_MAX,
    SLOTS,
    TRANSITIONS_MAX,
)
from . import machines as M
from .arrival import Arrival
from .catchup import CatchUp, FetchServer
from .confirmation import Asking
from .disk import disk_of
from .divergence import Divergence
from .entries import Entries, InFlight
from .events import Events, EventSource, Step
from .extents import Extents
from .handover import HandOverPause
from .lag import Lag
from .levels import Levels
from .members import Members, voters_of
from .peer import Link, Peer, Progress
from .pending import PendingFrames
from .questions import Questions, Random
from .replay import Replay
from .serials import Serials
from .settings import Clock, Host, LogSettings
from .space import Space
from .sub_leases import SubLeases, durations
from .timers import Timers
from .window import Window

RESENDS = 4  # a candidate repeats its PROPOSE this many times within a lease


class LogStatus(NamedTuple):
    """The status of a log. Dictionaries are by replica."""

    number: int  # this master's sequence number, or else the highest promised
    promised: int
    chosen: int  # the commit index
    position: int  # the end of the log, including frames that the disk does not have yet
    granted_us: int  # when the last lease granted to a master ends
    disk_stalled_us: int  # for how long the disk has been stalled; 0: it is not
    disk_sync_us: int  # how long a write takes to become durable, smoothed
    disk_full: bool
    voting: bool
    incarnation: int  # 0: this replica is non-voting
    quorum: int
    caught_up: bool  # this replica is the master, or keeps up with one
    behind: int  # chosen entries that this replica lacks, by the master's last heartbeat
    sub_lease_us_left: int  # time left of the sub-lease that this replica holds
    holders: list[int]  # replicas with a sub-lease, for which this master's commits wait
    linked: list[int]  # replicas with both channels open
    heard: list[int]  # replicas heard within a lease; empty except for a master
    lagging: list[int]  # replicas in `heard` that lack entries which were chosen long ago
    silent_us: dict[int, int]  # time since each replica was last heard; only on a master
    acked: dict[int, int]  # the last instance that each replica acknowledged; only on a master


def _machines(s: LogSettings) -> M.Machines:
    patience = max(s.patience_us, s.lease_us)
    sub_lease, sub_lease_wait = durations(s)
    return M.Machines(
        None, REPLICAS_MAX, me=s.replica, lease_grant=s.lease_us, silence=max(s.lease_us, s.silence_us),
        lease_master=s.lease_master_us, heartbeat_period=s.beat_us, boost_period=s.boost_us,
        resend=s.lease_us // RESENDS, patience=patience - s.lease_us, give_up=2 * patience, slots=SLOTS,
        slots_for_epoch=SLOTS // 2, sub_lease=sub_lease, sub_lease_wait=sub_lease_wait, witness=s.witness)


def _peers(s: LogSettings, texts: list[str], dropped: list[int]) -> list[Peer]:
    joins = [""] * (s.replica - s.replicas)
    peers = [Peer((Link(dropped), Link(dropped)), text.encode()) for text in ("", *texts, *joins)]
    if len(texts) != s.replicas or any(len(peer.text) > MEMBER_TEXT_BYTES_MAX for peer in peers):
        raise ValueError("texts must have one entry for each replica, of at most MEMBER_TEXT_BYTES_MAX bytes")
    own = peers[s.replica]
    own.disk_id, own.responded, own.responded_as_voter = s.disk_id, True, True
    return peers


class PaxosLog:
    """One replica's log. The layer above calls its methods, and reads no fields.

    `interfaces.LogInterface` documents the methods without a docstring; reference/api/log.py maps its names to these.
    """

    def __init__(self, config: dict, host: Host) -> None:
        s = self.settings = LogSettings.of(config)
        clock = self.time = Clock()
        dropped = self.dropped = [0] * DROP_REASONS  # counts of dropped frames, by reason (spec/drops.py)
        machines = self.machines = _machines(s)
        acceptor, reign = self.acceptor, self.reign = machines.acceptor, machines.reign
        disk = self.disk = disk_of(config)
        entries = self.entries = Entries(machines, disk, Extents(s))
        peers = self.peers = _peers(s, config.get("texts", [""] * s.replicas), dropped)  # by replica
        self.progress = Progress(clock, machines, entries, peers)
        self.levels = Levels(s, clock, disk, peers)
        members = self.members = Members(s, clock, peers, self.levels)
        self.window = Window(disk, entries, peers, members)
        space = self.space = Space(reign, disk, entries, peers, members, dropped)
        pending = self.pending = PendingFrames(acceptor, disk, dropped, s.apply_work_max)
        divergence = self.divergence = Divergence(host, clock, acceptor, entries)
        self.catchup = CatchUp(s, clock, acceptor, disk, entries, peers, members, pending, divergence, dropped)
        self.server = FetchServer(s, acceptor, disk, entries, peers, members, dropped)
        self.questions = machines.host = Questions(s, clock, disk, entries, members, space, Random(s.seed))
        self.sub_leases = SubLeases(clock, machines)
        self.asking = Asking(s, clock, machines, peers, members)
        events = self.events = Events(
            s, host, clock, machines, self.questions, disk, entries, peers, members, pending, divergence, self.catchup,
            dropped, self.sub_leases, self.asking)
        self.serials = Serials(acceptor, disk, peers, members)
        self.lag = Lag(s, clock, acceptor)
        self.pause = HandOverPause(s, clock, machines, disk, peers, self.progress, members, events)
        self.arrival = Arrival(
            s, host, clock, machines, peers, self.progress, members, space, pending, divergence, self.catchup,
            self.server, events, dropped, self.lag, self.pause)
        self.replayer = Replay(s, host, machines, disk, entries, members, pending, events)
        self.timers = Timers(clock, machines, disk, peers, members, space, events)
        self._announced_at = 0  # when the current long step was last announced, as each heartbeat does; 0: none
        self._gone = 0, 0  # (sequence number, lease) of a dead master, for the next tick's Gone event; 0: none

    def given_settings(self) -> LogSettings:
        return self.settings

    # --- time
    def clock(self, now: int, wall: int) -> None:
        """Set the time: since boot in us, and the wall clock in ms."""
        self.time.now, self.time.wall = now, wall

    def start(self) -> None:
        """Start the machines, after the replay and before anything else."""
        self.questions.draw_jitter()
        self.events.raise_event(M.M_START)
        self.events.is_started = True
        if self.disk.was_nonvoting:
            self.members.first_incarnation = 0
        self.events.reconfigure()
        self.disk.writing_since = self.time.now

    def abstain(self, abstains: bool) -> None:
        """See `interfaces.LogInterface.abstain`."""
        self.questions.abstains = abstains

    def note_crash(self, partners: int, wait_us: int) -> None:
        """See `interfaces.LogInterface.note_crash`; `partners` has a bit for each replica."""
        self.events.raise_event(M.M_CRASHED, partners=partners, wait=wait_us)

    def has_crashed(self) -> bool:
        return self.machines.crash.state != M.CRASH_SOUND

    def tick(self, nudge: bool = False) -> None:
        """Do the work that waits for a turn or a timer; `nudge` asks for a heartbeat."""
        if not nudge:  # a nudge may come in the middle of a turn, so it skips the work of a new turn
            self.arrival.resume()
            if self._gone[0]:
                self.events.raise_event(M.M_GONE, number=self._gone[0], lease=self._gone[1])
                self._gone = 0, 0
            for id, peer in enumerate(self.peers):
                peer.bulk_blocked = False
                if peer.window.until and self.server.may_read_ahead(peer):
                    self.server.read_ahead(id)
        self.timers.watch_disk()
        self.disk.seal(self.time.now, self.acceptor.promised)
        self.catchup.poll()
        self.timers.tick(nudge)
        if not nudge:
            self.serials.look()
            if self.asking.asks_again():
                self.events.raise_event(M.M_OVERDUE)
            self.pause.tick()

    def wakeup(self) -> int:
        """Return when the next tick has work to do, if nothing happens before."""
        for peer in self.peers:
            is_unblocked = peer.bulk_blocked and peer.links[1].bulk < BULK_WAITING_BYTES
            if is_unblocked or peer.window.until and self.server.may_read_ahead(peer):
                return self.time.now
        return self.time.now if self.pending.is_ready() else min(self.timers.wakeup(), self.asking.wakeup())

    # --- mastership
    def serving(self) -> bool:
        """Return whether this replica is the master."""
        return self.events.is_serving()

    def opening(self) -> bool:
        """Return whether this replica was elected, but still takes over or raises an old cell's level."""
        return self.events.is_opening()

    def candidate(self) -> bool:
        """Return whether this replica is trying to become master."""
        m = self.machines
        return m.election.state != M.ELECTION_IDLE or m.coordinator.state != M.COORDINATOR_IDLE or self.opening()

    def leader(self) -> int:
        """Return the replica that this one follows, or 0; from the end of its election on, that is itself."""
        return self.settings.replica if self.reign.state != M.REIGN_IDLE else self.acceptor.master

    def master(self) -> int:
        """Return the master that can be reached now, or 0."""
        a, me = self.acceptor, self.settings.replica
        if self.serving():
            return me
        until = max(a.until, M.election_awaited(self.machines))
        return a.master if a.master != me and self.time.now < until and self.peers[a.master].links[1].up else 0

    def majority_at(self) -> int:
        """Return the last time at which a majority is known to have been in touch, or 0.

        A master knows that from the answers it gets. A follower assumes it for as long as it has a master.
        """
        return M.reign_last(self.machines, self.time.now) if self.leads() else self.time.now if self.master() else 0

    def give_up_us(self) -> int:
        """Return how long a master goes without hearing from a majority before it resigns."""
        return self.machines.give_up

    def reign_of(self, peer: int) -> int:
        """Return the highest sequence number with which a peer has led on its current connection, or 0."""
        return self.peers[peer].reign

    def note_death(self, peer: int, wait_us: int) -> None:
        # Defer the Gone event to the next tick. Only that tick has a clock reading from after the death, and so from
        # after the dead master's last sub-lease began.
        if self.peers[peer].reign > self._gone[0]:
            self._gone = self.peers[peer].reign, wait_us

    def announce(self, wait_us: int, has_run: bool = False) -> None:
        """Tell all replicas that a long step may keep the cell silent for `wait_us`; 0: the step has ended."""
        self.events.announces_run = has_run
        disk, now = self.disk, self.time.now
        # A long step may keep this replica from seeing the end of a disk write. That time must not count as a stall.
        if disk.writing and self._announced_at:
            disk.writing_since += max(0, now - max(self._announced_at, disk.writing_since) - self.settings.beat_us)
        self._announced_at = now if wait_us else 0
        self.events.raise_event(M.M_ANNOUNCE, wait=wait_us)

    def leads(self) -> bool:
        """Return whether this replica is the master, or proposes the entries with which it takes over."""
        return self.reign.state != M.REIGN_IDLE

    def inherits_long_step(self) -> bool:
        """Return whether this replica takes over from a master that has not finished a long step."""
        return self.reign.state == M.REIGN_OPENING and M.election_inherits(self.machines)

    def has_unfinished_step(self) -> bool:
        """Return whether the last master that announced a long step has not said that its request has run."""
        return M.election_inherits(self.machines) and not self.events.has_heard_run

    def excused_until(self) -> int:
        """Return until when the master may be silent because of a long step."""
        return M.election_excused(self.machines)

    def quorum(self) -> int:
        return self.members.quorum

    def is_applied_by_majority(self, instance: int, applied_at: int) -> bool:
        """Return whether a majority has applied `instance`, which this master applied at `applied_at`."""
        # A follower that has the entry answers a later heartbeat only after applying the entry.
        members, heard = self.members, self.machines.reign.heard
        voters = (id for id in members.ids if members.voters >> id & 1)
        done = sum(id == members.me or heard[id] >= applied_at and self.progress.has(id) >= instance for id in voters)
        return done >= members.quorum

    def pretend_deposed(self) -> None:
        """Step down as if deposed, for tests (PML 6.3)."""
        self.events.raise_event(M.M_LOST)
        self.events.apply_chosen()

    # --- hand-over
    def hand_over(self, to: int) -> int:
        return self.pause.begin(to)

    def abort_hand_over(self) -> None:
        self.pause.give_up(HAND_ABORTED)

    def hand_over_outcome(self) -> int:
        """Return the code of spec/handover_codes.py for this replica's last attempt."""
        return self.pause.outcome

    def is_paused(self) -> bool:
        """Return whether new requests of this replica's clients must wait, since the master is about to change."""
        return self.pause.is_paused

    def pause_name(self) -> int:
        """Return a number that identifies this master's current pause for a hand-over."""
        return self.pause.began

    def awaits_quiet(self) -> bool:
        """See `HandOverPause.awaits_quiet`."""
        return self.pause.awaits_quiet()

    def note_quiet(self, is_willing: bool) -> None:
        """See `HandOverPause.note_quiet`."""
        self.pause.note_quiet(is_willing)

    def is_heard(self, id: int) -> bool:
        """See `HandOverPause.is_heard`."""
        return self.pause.is_heard(id)

    # --- published messages
    def number(self) -> int:
        """Return the sequence number of this master."""
        return self.reign.number

    def counts_vote(self, id: int, incarnation: int) -> bool:
        """Return whether this incarnation of a peer votes."""
        return self.members.is_voter(id, incarnation)

    def partners(self) -> int:
        """Return the replicas that this one names in its answers after a crash, as bits."""
        return M.crash_named(self.machines, self.time.now)

    def note_partners(self, peer: int, partners: int) -> None:
        """Note that a peer's receipt names these."""
        self.events.raise_event(M.M_RECEIPT, source=peer, partners=partners)

    def reached_by_majority(self, values: list[int]) -> int:
        """Return the largest value that a majority has reached, given that of each replica's answers to this master."""
        return M.majority_holds_kth(self.machines, values)

    def note_serial(self, number: int, epoch: int, awaited: int, applied: int) -> None:
        """See `Serials.note`."""
        self.serials.note(number, epoch, awaited, applied)

    def durable_promise(self) -> int:
        """See `Serials.durable_promise`."""
        return self.serials.durable_promise()

    def last_serial(self) -> tuple[int, int]:
        """See `Serials.last`."""
        return self.serials.last()

    # --- the master's lease
    def may_read(self) -> bool:
        """Return whether the lease covers the reads made before the last call of `clock`."""
        return M.reign_may_read(self.machines, self.time.now)

    def lease_left(self) -> int:
        """Return the remaining time of the lease in us; 0 except for a master."""
        m, now = self.machines, self.time.now
        return max(0, M.reign_base(m, now) + m.lease_master - now) if self.serving() else 0

    def lease_duration_wanted(self) -> int:
        return self.events.lease_to_store

    def lease_duration_stored(self, lease_us: int) -> None:
        if lease_us == self.events.lease_to_store:  # ignore an outdated duration, which is about to be overwritten
            self.events.lease_to_store = 0
            self.events.raise_event(M.M_LEASE_STORED, lease=lease_us)

    def hold_entries(self, is_held: bool) -> None:
        self.pending.is_held = is_held

    # --- confirmations
    def next_round(self) -> int:
        return self.machines.confirmation.asked + 1

    def confirmed_round(self) -> int:
        return self.machines.confirmation.confirmed

    def want_round(self) -> None:
        """Let `ask_majority` begin the next round of confirmation."""
        self.asking.is_wanted = True

    def ask_majority(self) -> None:
        """Begin a round of confirmation if one is wanted and due.

        The clock must have been read after the round was requested.
        """
        if self.asking.is_wanted and self.events.served and self.asking.begins_round():
            self.events.raise_event(M.M_ASK)

    def backs(self, master: int, number: int) -> bool:
        """See `Asking.backs`."""
        return self.asking.backs(master, number)

    def is_majority_with(self, frame: Frame, number: int) -> bool:
        """Return whether this master and the sender of a frame, which `backs` it at that number, are a majority."""
        is_voter = self.members.is_voter(frame.sender, frame.incarnation)
        return is_voter and M.confirmation_is_vouched(self.machines, frame.sender, number)

    # --- sub-leases
    def note_master_clock(self, ahead_ms: int) -> None:
        """Note an upper bound for this new master's clock, as an offset from the time since boot."""
        self.sub_leases.clock_ahead_ms = ahead_ms

    def sub_lease_wait(self) -> int:
        return self.machines.sub_lease_wait if self.settings.sub_leases else 0

    def holds_sub_lease(self) -> bool:
        return M.holder_may_read(self.machines, self.time.now)

    def read_index(self) -> int:
        """Return an upper bound for every replica's commit index as of the last `clock`. Needs a sub-lease."""
        return M.holder_read_index(self.machines)

    def horizon_ms(self) -> int:
        """Return a time that the master's clock does not pass while the sub-lease lasts."""
        return self.sub_leases.horizon_ms

    def end_turn(self) -> None:
        """Note that nothing more is proposed in this turn."""
        if self.machines.lessor.holders:
            self.events.raise_event(M.M_QUIET)

    def retire(self) -> None:
        """Give the sub-lease back, and ask for no other."""
        if self.settings.sub_leases:
            self.events.raise_event(M.M_RETIRE)

    # --- entries
    def applied(self) -> int:
        """Return the last instance delivered."""
        return self.entries.applied

    def chosen(self) -> int:
        """Return the commit index: the instance up to which all entries are known to be chosen."""
        return self.acceptor.chosen

    def promised(self) -> int:
        """Return the highest sequence number promised."""
        return self.acceptor.promised

    def proposed(self) -> int:
        """Return the last instance that this master proposed."""
        return self.reign.proposed

    def highest(self) -> int:
        return self.entries.highest

    def newest(self) -> int:
        return self.entries.accepted_at(self.entries.highest)

    def note_work(self, work: int) -> None:
        """Note the total work of applying entries so far, beyond their bytes. Each turn has a budget for that work."""
        self.pending.work = work

    def may_propose(self) -> bool:
        """Return whether `propose` may be called."""
        return self.events.may_propose()

    def wants_value(self) -> bool:
        """Return whether a follower needs an entry of this master to start accepting; an empty one will do."""
        return self.events.noop_wanted

    def in_flight(self) -> InFlight:
        """Return the number of entries proposed and not known as chosen, and their size."""
        return self.entries.in_flight()

    def window_opens_at(self, fixed: int, is_sparing: bool = False, is_full: bool = False) -> int | None:
        """See `Window.opens_at`."""
        return self.window.opens_at(fixed, is_sparing, is_full)

    def value(self, instance: int) -> bytes:
        """Return a value that this master has proposed and not applied yet."""
        return self.entries.get(instance).value

    def full(self, size: int = 0, left: int = LEFT_BY_WRITES) -> bool:
        """Return whether this replica, or too many peers, lack space for an entry with `size` bytes of operations."""
        # `left` quarters of `relief_bytes` must stay free. Divide by 8, not 4, since `is_full` doubles its argument.
        return self.space.is_full(size + left * self.settings.relief_bytes // 8)

    def propose(self, value: bytes) -> None:
        """Propose a value at the instance after `proposed`."""
        row = self.events.step(M.Message(M.M_SUBMIT, self.settings.replica, self.time.now), EventSource(b"", value, 0))
        assert row == M.ROW_REIGN_PROPOSE
        self.events.noop_wanted = False
        self.events.apply_chosen()

    def hash(self) -> int:
        """Return the log hash up to the last entry applied."""
        return self.entries.hash

    def leads_to(self, instance: int, hash: int) -> bool:
        """Return whether `hash` was the log hash when `instance` was applied."""
        return self.entries.leads_to(instance, hash)

    def seek_hash(self, instance: int) -> bool:
        return self.server.seek_hash(instance)

    def diverged(self) -> interfaces.Divergence:
        return self.divergence.found

    # --- members
    def incarnation(self) -> int:
        return self.members.incarnation

    def votes_durably(self) -> bool:
        return self.members.incarnation > 0 and self.members.group <= self.disk.durable_group

    def members_entry(self) -> bytes:
        """Return a members entry for the current members."""
        return self.members.value()

    def members_instance(self) -> int:
        return self.members.instance

    def is_voter(self, id: int) -> bool:
        """Return whether replica `id` counts towards majorities."""
        return self.members.records[id].standing == VOTER

    def is_witness(self) -> bool:
        return self.settings.witness

    def meet_witness(self, id: int, is_witness: bool) -> None:
        self.members.witnesses = self.members.witnesses & ~(1 << id) | is_witness << id

    def full_voters(self) -> int:
        """Return how many voters are not known to be witnesses."""
        return (self.members.voters & ~self.members.witnesses).bit_count()

    def ids(self) -> range:
        """Return the ids up to the highest one that was ever seen."""
        return self.members.ids

    def change_members(self, members: list[Member]) -> int:
        if not self.serving():
            return CHANGE_NOT_MASTER
        if self.machines.membership.state != M.MEMBERSHIP_STABLE or not self.may_propose():
            return CHANGE_BUSY
        if not (refusal := self.members.want(members)):
            self.events.raise_event(M.M_REQUEST, members=voters_of(members))
        return refusal

    def is_changing(self) -> bool:
        return self.machines.membership.state != M.MEMBERSHIP_STABLE or self.serving() and not self.votes_durably()

    def peer_states(self) -> list[PeerState]:
        states, now, chosen = [PeerState(False, 0, 0, 0, 0, 0)] * (REPLICAS_MAX + 1), self.time.now, self.chosen()
        for id in self.members.ids:
            peer = self.peers[id]
            commit = max(peer.stored, peer.learned)
            behind = peer.unlearned if peer.responded and not peer.responded_as_voter else max(0, chosen - commit)
            connected = peer.links[0].up and peer.links[1].up
            states[id] = PeerState(connected, peer.disk_id, peer.responded_at, peer.voted_at, commit, behind)
        voted = now if self.members.incarnation else 0
        states[self.settings.replica] = PeerState(True, self.settings.disk_id, now, voted, chosen, 0)
        return states

    def unconfigured_members(self) -> int:
        return self.members.unconfigured

    def is_taken(self, peer: int, disk_id: int) -> bool:
        return self.members.is_taken(peer, disk_id)

    def stored(self) -> list[PeerDisk]:
        return [PeerDisk(peer.disk_id, peer.stored) for peer in self.peers]

    def meet(self, id: int, disk_id: int, begun: bool) -> None:
        """Note a peer's handshake; `begun`: its log is not empty.

        If this log is empty and the peer's is not, this replica is late or has lost its disk. It then stops voting
        until an entry names its disk.
        """
        peer, members, me = self.peers[id], self.members, self.settings.replica
        peer.disk_id, peer.stored, peer.responded, peer.responded_as_voter = disk_id, 0, False, False
        peer.responded_at = peer.voted_at = peer.learned = peer.first_asked = 0
        is_empty = not self.entries.highest and not self.acceptor.promised
        is_unnamed = self.settings.disk_id and members.first_incarnation and not members.records[me].disk_id
        if begun and disk_id and is_empty and is_unnamed:
            members.first_incarnation = 0
            self.events.reconfigure()

    # --- levels
    def level(self) -> int:
        """Return the level in force after the last entry applied."""
        return self.levels.current

    def level_served(self) -> int:
        """Return a level that any serving master has, however far this replica lags."""
        return max(self.levels.current, self.levels.lowest)

    def level_needed(self) -> int:
        """Return the highest level that the log has had, or is about to get."""
        return self.levels.needed

    def level_supported(self) -> int:
        """Return the highest level that this release supports."""
        return self.levels.supported

    def peer_level(self, id: int) -> int:
        """Return the highest level that a connected replica's release supports, or 0."""
        return self.levels.of_peer(id)

    def peer_levels(self) -> list[int]:
        """Return `peer_level` by id."""
        return [0, *map(self.peer_level, self.members.ids)]

    def meet_level(self, id: int, level_max: int) -> None:
        self.peers[id].level_max = level_max

    def raise_level(self) -> list[int]:
        return self.members.raise_level()

    def level_wanted(self) -> int:
        return self.levels.needed if self.disk.is_held else 0

    def level_stored(self, level: int) -> None:
        self.levels.note_stored(level)

    # --- links
    def check(self, peer: int, channel: int) -> None:
        """Raise IndexError unless `peer` and `channel` are in range; otherwise extend the tables to that peer."""
        if not 1 <= peer <= REPLICAS_MAX or not 0 <= channel <= 1:
            raise IndexError("no such peer or channel")
        self.members.widen(peer)

    def open(self, peer: int, channel: int) -> None:
        self.peers[peer].links[channel].up = True
        if not channel:
            self.peers[peer].reign = 0  # the peer may have restarted

    def close(self, id: int, channel: int) -> None:
        """Close a channel; frames in transit are lost."""
        peer = self.peers[id]
        was_up = peer.links[channel].up
        peer.links[channel].close()
        if channel:
            peer.window.asked = peer.window.next = peer.window.until = peer.fetch_timeouts = 0
            peer.fetch_sent = peer.fetch_helped = False
            if id == self.catchup.peer:
                self.catchup.at = min(self.catchup.at, self.time.now)
        elif was_up:
            peer.round_trip_us = peer.resent_at = peer.shown_at = 0
            self.events.raise_event(M.M_DISCONNECTED, source=id)

    def feed(self, peer: int, channel: int, data: bytes) -> bool:
        return self.arrival.feed(peer, channel, data)

    def outputs(self) -> list[Channel]:
        """Return the channels with bytes to send."""
        peers, ids = self.peers, self.members.ids
        return [Channel(id, channel) for id in ids for channel in (0, 1) if peers[id].links[channel].output]

    def output(self, peer: int, channel: int) -> bytes:
        """Return the bytes to send on a channel, and clear them."""
        return self.peers[peer].links[channel].drain()

    def frame(self, type: int, **fields: Any) -> bytes:
        """Return an encoded frame with this replica as its sender."""
        return self.members.frame(type, **fields)

    def is_open(self, peer: int, channel: int) -> bool:
        return peer < len(self.peers) and self.peers[peer].links[channel].up

    def may_send(self, peer: int, channel: int, length: int) -> bool:
        """Return whether the channel is open and can queue a frame of `length` bytes."""
        return self.peers[peer].links[channel].may_send(length)

    def offer(self, peer: int, channel: int, frame: bytes) -> bool:
        """Queue a frame if `may_send` allows it. Otherwise return False, so that the caller can try again later."""
        return self.peers[peer].links[channel].offer(frame)

    def send(self, peer: int, channel: int, frame: bytes) -> bool:
        """Queue a frame; it is lost if the channel is closed or full, which the protocol tolerates."""
        return self.peers[peer].links[channel].send(frame)

    def takes_bulk(self, id: int) -> bool:
        """Return whether a long frame on channel 1 would hardly delay short ones; if not, wake up when it would.

        Short frames after the last long one do not count, so they can't starve long ones.
        """
        peer = self.peers[id]
        takes = peer.links[1].bulk < BULK_WAITING_BYTES
        peer.bulk_blocked |= not takes
        return takes

    def note_bulk(self, peer: int) -> None:
        """Note that the frame just queued on channel 1 is a long one, for `takes_bulk`."""
        link = self.peers[peer].links[1]
        link.bulk = len(link.output)

    # --- the disk
    def begin(self, position: int, instance: int, hash: int, members: bytes) -> None:
        self.replayer.begin(position, instance, hash, members)

    def replay(self, data: bytes | memoryview) -> int:
        """Replay the whole write groups at the start of `data`; return their bytes."""
        return self.replayer.feed(data)

    def drain(self) -> DiskWrite | None:
        """Return the next write group for the disk."""
        write = self.disk.drain(self.acceptor.promised, self.acceptor.chosen)
        if write is not None:
            self.disk.writing_since, self.disk.excused_until = self.time.now, 0
            self.disk.long_us = self.settings.storing_us(len(write.data))
            for peer, acked in zip(self.peers, self.reign.acked, strict=False):
                peer.acked_before_write = acked
        return write

    def await_policy(self, awaits: bool) -> None:
        self.disk.await_policy(awaits, self.time.now)

    def durable(self, position: int) -> None:
        self.events.durable(position)

    def durable_position(self) -> int:
        return self.disk.durable_position

    def appended_position(self) -> int:
        return self.disk.base + self.disk.size

    def is_late(self) -> bool:
        """Return whether the disk falls behind."""
        return self.disk.is_late()

    def limit(self, position: int, end: int) -> None:
        self.disk.note_limit(position, end)

    def reads(self) -> list[DiskRead]:
        """Return the reads that catch-up has asked for since the last call."""
        reads, self.server.reads = self.server.reads, []
        return reads

    def reads_ahead(self) -> int:
        return self.server.reads_ahead

    def read_done(self, position: int, data: bytes) -> int:
        return self.server.read_done(position, data)

    # --- snapshots and compaction
    def compacted(self) -> int:
        """Return the last compacted instance."""
        return self.entries.compacted

    def know_chosen(self, instance: int) -> None:
        """Commit up to an instance that this replica's snapshot covers."""
        self.replayer.know_chosen(instance)

    def keeps(self, instance: int) -> bool:
        return self.entries.is_durable(instance)

    def needs_from(self, instance: int) -> int:
        return self.entries.needs_from(instance)

    def last_commit_us(self) -> int:
        return self.questions.commit_us

    def commit_time(self) -> int:
        return self.questions.commit_time()

    def relax_syncs(self, is_relaxed: bool) -> None:
        self.disk.is_relaxed = is_relaxed

    def cut(self) -> None:
        self.disk.cut(self.acceptor.promised)

    def note_unlinked(self, is_unlinked: bool) -> None:
        self.disk.note_unlinked(is_unlinked)

    def skip(self, position: int) -> None:
        self.disk.skip(position, self.acceptor.promised)

    def compact(self, instance: int, position: int, hash: int) -> None:
        self.entries.compact(instance, position, hash)

    def snapshot_sources(self) -> list[int]:
        return self.catchup.snapshot_sources()

    def drain_parts(self) -> list[SnapshotFrame]:
        return self.pending.drain_for_driver()

    # --- inspection
    def memory(self) -> int:
        """Return the bytes of memory for entries and their index."""
        index = PLACE_BYTES * len(self.entries.index) + EXTENT_BYTES * len(self.entries.extents.all)
        return self.entries.size + self.pending.size + index

    def is_caught_up(self) -> bool:
        """Return whether this replica is the master, or keeps up with one."""
        is_excused = self.time.now < M.election_awaited(self.machines)
        return self.serving() or self.lag.is_caught_up() or is_excused and not self.lag.behind()

    def status(self) -> LogStatus:
        """Return the status, which is for display."""
        a, r, disk, peers, ids = self.acceptor, self.reign, self.disk, self.peers, self.members.ids
        now, me = self.time.now, self.settings.replica
        named = [id for id in ids if self.members.records[id].standing != REMOVED]
        voters = filter(self.is_voter, ids) if self.serving() else ()
        heard_at = {id: max(r.heard[id], peers[id].taking_at) for id in ids}
        heard = [id for id in voters if id == me or now < heard_at[id] + self.settings.lease_us]
        return LogStatus(
            number=r.number if r.state != M.REIGN_IDLE else a.promised,
            promised=a.promised,
            chosen=a.chosen,
            position=self.appended_position(),
            granted_us=a.until,
            disk_stalled_us=now - disk.writing_since if disk.is_stalled(now) else 0,
            disk_sync_us=disk.sync_us,
            disk_full=disk.limit != 0,
            voting=a.state == M.ACCEPTOR_VOTING,
            incarnation=self.members.incarnation,
            quorum=self.members.quorum,
            caught_up=self.is_caught_up(),
            behind=self.lag.behind(),
            sub_lease_us_left=max(0, self.machines.holder.until - now),
            holders=[id for id in ids if self.machines.lessor.holders >> id & 1],
            linked=[id for id in ids if id == me or peers[id].links[0].up and peers[id].links[1].up],
            heard=heard,
            lagging=[id for id in heard if id != me and self.progress.lags(id)],
            silent_us={id: now - heard_at[id] for id in named},
            acked={id: max(r.acked[id], peers[id].committed) for id in named},
        )

    def taken(self) -> list[int]:
        """Return how often each row of the machines was taken."""
        return self.machines.taken[1:]

    def drops(self) -> list[int]:
        """Return how many frames were dropped, by reason."""
        return self.dropped

    def trace(self, on: bool) -> None:
        """Start or stop recording transitions."""
        if on != (self.events.transitions is not None):
            self.events.transitions = deque(maxlen=TRANSITIONS_MAX) if on else None

    def transitions(self) -> list[Step]:
        """Return the transitions recorded since the last call."""
        recorded = self.events.transitions or deque()
        return [recorded.popleft() for _ in range(len(recorded))]
