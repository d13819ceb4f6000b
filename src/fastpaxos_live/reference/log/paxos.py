"""The fault-tolerant log: its state and its interface. PML 3, 4, 5.2.

The log knows no keys and no clients. The layer above passes values to `propose`, and gets each chosen value, in order,
through `deliver`. Every decision is a row of a machine (spec/); the other `log_` modules carry out the actions.
"""

from typing import Any, NamedTuple, Protocol

from ...codec.frames import Frame
from ...spec.drops import DROP_REASONS
from ...spec.limits import DISK_BYTES_HIGH, SLOTS
from . import machines as M
from .arrival import Arrival
from .catchup import CatchUp
from .disk import disk_of
from .entries import Entries
from .events import Events, EventSource, Groups, Sending, Transition
from .history import History
from .members import Members
from .peer import Lag, Wire
from .pending import Pending
from .replay import Replay
from .room import Rooms
from .timers import Stall, Timers

RESENDS = 4  # a candidate repeats its PROPOSE this many times within a lease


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


class Host(Protocol):
    """The functions of the layer above that the log calls."""

    def deliver(self, instance: int, value: bytes) -> None: ...
    def is_sound(self, value: bytes) -> bool: ...
    def on_frame(self, peer: int, frame: Frame) -> bool: ...
    def on_role(self) -> None: ...
    def on_opening(self, walls: list[int], quorum: int) -> None: ...
    def gap_value(self, before: bytes) -> bytes: ...
    def epoch_value(self, number: int) -> bytes: ...
    def show_state(self) -> int: ...
    def hear_state(self, master: int, hash: int) -> bool: ...
    def confirm_state(self, shown_at: int) -> None: ...


class LogStatus(NamedTuple):
    """The status of a log. Dictionaries are by replica."""

    number: int  # of the reign, or the last one promised
    promised: int
    chosen: int
    position: int  # the end of the log, including frames that the disk does not have yet
    granted_us: int  # when the last grant to a master ends
    disk_stalled_us: int  # how long the disk has hung, 0: it does not hang
    disk_sync_us: int  # how long a write takes until it is durable, smoothed
    disk_full: bool
    voting: bool
    incarnation: int  # 0: this replica does not count
    quorum: int
    linked: list[int]  # replicas with both channels open
    heard: list[int]  # replicas heard within a lease; empty except for a master
    lagging: list[int]  # those of them that lack values which were chosen long ago
    silent_us: dict[int, int]  # time since they were heard, at a master
    acked: dict[int, int]  # the last instance acknowledged, at a master


class PaxosLog:
    """One replica's log. The layer above calls its methods, and reads no fields."""

    def __init__(self, config: dict, host: Host) -> None:
        self.host = host
        self.random = Random(config["seed"])
        self.seed = config["cell_id"]
        self.me = config["replica"]
        self.replicas = config["replicas"]
        self.quorum = self.replicas // 2 + 1  # until a value names the members
        self.others = [peer for peer in range(1, self.replicas + 1) if peer != self.me]
        self.incarnation = config["incarnation"]  # in which it counts; 0: it does not
        self.beat_us = config["beat_us"]
        self.election_us = config["election_us"]
        self.now = self.wall = 0
        self.dropped = [0] * DROP_REASONS  # frames, by reason (spec/drops.py)
        patience = max(config.get("patience_us", 0), config["lease_us"])
        self.events = Events(self)
        self.machines = M.Machines(
            self.events, self.replicas, me=self.me, lease_grant=config["lease_us"],
            silence=max(config["lease_us"], config.get("silence_us", 0)), lease_master=config["lease_master_us"],
            heartbeat_period=self.beat_us, boost_period=config["boost_us"], resend=config["lease_us"] // RESENDS,
            patience=patience - config["lease_us"], give_up=2 * patience, slots=SLOTS, slots_for_epoch=SLOTS // 2,
        )  # fmt: skip
        self.acceptor, self.reign = self.machines.acceptor, self.machines.reign
        self.disk = disk_of(config)
        self.entries = Entries(self)
        self.history = History(self)
        self.wire = Wire(self)
        self.members = Members(self, config)
        self.sending = Sending(self)
        self.arrival = Arrival(self)
        self.groups = Groups(self)
        self.rooms = Rooms(self)
        self.stall = Stall(self, config["lease_us"])
        self.catchup = CatchUp(self, config)
        self.pending = Pending(self, config)
        self.lag = Lag(self)
        self.timers = Timers(self)

    # --- time
    def clock(self, now: int, wall: int) -> None:
        """Set the time: since boot in us, and the wall clock in ms."""
        self.now, self.wall = now, wall

    def start(self) -> None:
        """Start the machines, after the replay and before anything else."""
        self.timers.draw()
        self.events.raise_event(M.M_START)
        self.members.start()
        self.stall.since = self.now

    def tick(self, nudge: bool = False) -> None:
        """Run the timers that are due; `nudge` asks for a heartbeat."""
        self.timers.tick(nudge)

    def wakeup(self) -> int:
        """Return when the next tick has work to do, if nothing happens before."""
        goes_on = self.pending.is_ready() or self.catchup.is_ready() or self.wire.is_ready()
        return self.now if goes_on else self.timers.wakeup()

    # --- mastership
    def serving(self) -> bool:
        """Return whether this replica is the master."""
        return self.reign.state == M.REIGN_SERVING

    def opening(self) -> bool:
        """Return whether this replica was elected and is taking over."""
        return self.machines.coordinator.state == M.COORDINATOR_RECOVERING or self.reign.state == M.REIGN_OPENING

    def candidate(self) -> bool:
        """Return whether this replica is trying to become master."""
        m = self.machines
        return m.election.state != M.ELECTION_RESTING or m.coordinator.state != M.COORDINATOR_IDLE or self.opening()

    def leader(self) -> int:
        """Return the replica that this one follows, or 0; from the end of its election on, that is itself."""
        return self.me if self.reign.state != M.REIGN_IDLE else self.acceptor.master

    def master(self) -> int:
        """Return the master that can be reached now, or 0."""
        if self.serving():
            return self.me
        a = self.acceptor
        known = a.master and a.master != self.me and self.now < a.until
        return a.master if known and self.wire.links[a.master][1].up else 0

    # --- the master's lease
    def may_read(self) -> bool:
        """Return whether the lease covers reads made before the clock was set."""
        return M.reign_may_read(self.machines, self.now)

    def confirmed(self, since: int) -> bool:
        """Return whether a majority has answered a heartbeat that was sent at `since` or later."""
        return M.reign_confirmed(self.machines, since, self.now)

    def lease_left(self) -> int:
        """Return the rest of the lease in us; 0 except for a master."""
        if not self.serving():
            return 0
        return max(0, M.reign_base(self.machines, self.now) + self.machines.lease_master - self.now)

    def span_wanted(self) -> int:
        """See `_api.Replica.span_wanted`."""
        return self.events.lasting

    def span_kept(self, span: int) -> None:
        """Note that a span is durable; see `_api.Replica.span_kept`.

        A span that is not wanted any more does not count: it will be overwritten.
        """
        if span == self.events.lasting:
            self.events.lasting = 0
            self.events.raise_event(M.M_KEPT, span=span)

    # --- values
    def applied(self) -> int:
        """Return the last instance delivered."""
        return self.entries.applied

    def chosen(self) -> int:
        """Return the instance up to which everything is known to be chosen."""
        return self.acceptor.chosen

    def promised(self) -> int:
        """Return the highest sequence number promised."""
        return self.acceptor.promised

    def proposed(self) -> int:
        """Return the last instance that this master proposed a value for."""
        return self.reign.proposed

    def note_work(self, work: int) -> None:
        """Note how much work all delivered values have caused besides their bytes; a turn ends by it."""
        self.pending.work = work

    def may_propose(self) -> bool:
        """Return whether the master takes values now; it does not during a boost, or a change of the members."""
        m = self.machines
        return self.serving() and m.boost.state == M.BOOST_IDLE and m.membership.state == M.MEMBERSHIP_STABLE

    def wants_value(self) -> bool:
        """Return whether a follower waits to join this reign, which takes a proposal of any value."""
        return self.events.noop_wanted

    def in_flight(self) -> tuple[int, int]:
        """Return the number of instances proposed and not known as chosen, and the bytes of their values."""
        return self.entries.in_flight()

    def value(self, instance: int) -> bytes:
        """Return a value that this master has proposed and not applied yet."""
        return self.entries.get(instance).value

    def full(self, size: int = 0) -> bool:
        """Return whether this replica, or too many peers, lack room for a value with `size` bytes of operations."""
        return self.rooms.full(size)

    def propose(self, value: bytes) -> None:
        """Propose a value at the instance after `proposed`; `may_propose` must hold."""
        row = self.events.step(M.Message(M.M_SUBMIT, self.me, self.now), EventSource(b"", value, 0))
        assert row == M.ROW_REIGN_PROPOSE
        self.events.noop_wanted = False
        self.events.apply_chosen()

    # --- peers
    def check(self, peer: int, channel: int) -> None:
        """Raise IndexError unless there may be such a connection."""
        if not 1 <= peer <= self.replicas or not 0 <= channel <= 1:
            raise IndexError("no such peer or channel")

    def life(self) -> int:
        """See `_api.Face.life`."""
        return int(self.incarnation)

    def is_back(self) -> bool:
        """See `_api.Face.is_back`."""
        return self.incarnation > 0 and self.members.since <= self.disk.durable_group

    def highest(self) -> int:
        """See `_api.Face.highest`."""
        return self.entries.highest

    def newest(self) -> int:
        """See `_api.Face.newest`."""
        return self.entries.accepted_at(self.entries.highest)

    def stored(self) -> list[tuple[int, int]]:
        """See `_api.Face.stored`."""
        return list(zip(self.members.disks, self.arrival.stored, strict=True))

    def is_taken(self, peer: int, disk_id: int) -> bool:
        """See `_api.Face.is_taken`."""
        return self.members.is_taken(peer, disk_id)

    def meet(self, peer: int, disk_id: int, begun: bool) -> None:
        """See `_api.Face.meet_peer`."""
        self.members.meet(peer, disk_id, begun)

    def open(self, peer: int, channel: int) -> None:
        """Open a channel."""
        self.wire.links[peer][channel].up = True
        self.timers.due = 0  # the room of linked peers counts

    def close(self, peer: int, channel: int) -> None:
        """Close a channel; frames on their way are lost."""
        broken = channel == 0 and self.wire.links[peer][channel].up
        self.wire.close(peer, channel)
        if channel:
            self.catchup.end_stream(peer)
        self.timers.due = 0
        if broken:
            self.events.raise_event(M.M_GONE, source=peer)

    def feed(self, peer: int, channel: int, data: bytes) -> bool:
        """See `_api.Replica.feed_peer`."""
        return self.arrival.feed(peer, channel, data)

    def outputs(self) -> list[tuple[int, int]]:
        """See `_api.Replica.drain_peers`."""
        return self.wire.waiting()

    def output(self, peer: int, channel: int) -> bytes:
        """See `_api.Replica.drain_peer`."""
        return self.wire.drain(peer, channel)

    def frame(self, type: int, **fields: Any) -> bytes:
        """Return a frame of this replica."""
        return self.wire.frame(type, **fields)

    def may_send(self, peer: int, channel: int, length: int) -> bool:
        """Return whether the channel is open and has room for a frame of `length` bytes."""
        return self.wire.may_send(peer, channel, length)

    def offer(self, peer: int, channel: int, frame: bytes) -> bool:
        """Queue a frame if the channel is open and has room; if not, return False, and the caller keeps the content."""
        return self.wire.offer(peer, channel, frame)

    def send(self, peer: int, channel: int, frame: bytes) -> bool:
        """Queue a frame; it is lost if the channel is closed or full, which the protocol tolerates."""
        return self.wire.send(peer, channel, frame)

    def takes_bulk(self, peer: int) -> bool:
        """Return whether a long frame on channel 1 would hardly delay short ones; if not, wake up when it would."""
        return self.wire.takes_bulk(peer)

    def note_bulk(self, peer: int) -> None:
        """Note that the frame queued last on channel 1 is such a frame."""
        self.wire.note_bulk(peer)

    def other_history(self) -> tuple[int, int]:
        """See `_api.Face.other_history`."""
        return self.history.other

    # --- the disk
    def replay(self, data: bytes | memoryview) -> int:
        """See `_api.Replica.feed_log`."""
        return Replay(self).feed(data)

    def drain(self) -> tuple[int, bytes, bool] | None:
        """See `_api.Replica.drain_disk`."""
        return self.groups.drain()

    def durable(self, position: int) -> None:
        """See `_api.Replica.durable`."""
        self.groups.durable(position)

    def is_late(self) -> bool:
        """Return whether the disk lags."""
        return self.disk.backlog() > DISK_BYTES_HIGH

    def limit(self, position: int, end: int) -> None:
        """See `_api.Replica.limit_log`."""
        self.disk.limit, self.disk.end = position, end
        self.rooms.short = False
        self.timers.due = 0  # a boost may have waited for room

    def reads(self) -> list[tuple[int, int]]:
        """See `_api.Replica.drain_reads`."""
        return self.catchup.drain_reads()

    def reads_ahead(self) -> int:
        """See `_api.Face.reads_ahead`."""
        return self.catchup.reads_ahead

    def read_done(self, position: int, data: bytes) -> int:
        """See `_api.Replica.read_done`."""
        return self.catchup.read_done(position, data)

    # --- snapshots and compaction
    def history_state(self) -> int:
        """Return the hash over all values applied."""
        return self.history.state

    def leads_to(self, instance: int, history: int) -> bool:
        """Return whether that was the hash when this instance was applied."""
        entries = self.entries
        has = entries.begins <= instance <= entries.applied
        return has and entries.history_at(instance) == history & 0xFFFFFFFF

    def begin(self, position: int, instance: int, history: int, members: bytes) -> None:
        """See `_api.Face.begin_log`."""
        entries, disk = self.entries, self.disk
        assert not entries.applied and not disk.base
        entries.begins = entries.applied = entries.highest = instance
        entries.begins_history = history & 0xFFFFFFFF
        self.history.state = history
        disk.begins = disk.base = disk.durable_position = disk.vouched = position
        M.acceptor_step(self.machines, M.Message(M.M_RECORD, self.me, 0, mark=instance), [])
        self.members.change(members)

    def begins(self) -> int:
        """Return the instance up to which the log has no values."""
        return self.entries.begins

    def memory(self) -> int:
        """Return the bytes of memory for the newest values, and for the places of all from the beginning on."""
        return self.entries.memory()

    def know_chosen(self, instance: int) -> None:
        """Note that everything up to this instance is chosen, since a snapshot of this replica has it.

        The log may not say so: its last mark may be older than the snapshot.
        """
        entries = self.entries
        if all(map(entries.holds, range(entries.applied + 1, instance + 1))):
            M.acceptor_step(self.machines, M.Message(M.M_RECORD, self.me, 0, mark=instance), [])
            self.events.apply_chosen()

    def keeps(self, instance: int) -> bool:
        """See `_api.Face.keeps`."""
        if instance <= self.entries.begins:
            return True
        position, length, _ = self.entries.place(instance)
        return position + length <= self.disk.durable_position

    def needs_from(self, instance: int) -> int:
        """See `_api.Face.needs_from`.

        An entry is accepted at most SLOTS above the chosen mark. So those further up come after all those chosen here.
        While an entry's last record is on its way to the disk, the one that it replaces is needed, too: this replica
        may have acknowledged the entry with that one.
        """
        entries, disk = self.entries, self.disk
        places = [
            entries.place(at).position if at <= entries.applied else entries.get(at).position
            for at in range(instance + 1, min(entries.highest, instance + SLOTS) + 1)
            if at <= entries.applied or entries.holds(at)
        ]
        places += [place for place in (disk.replaced, disk.replacing) if place]
        return disk.start(min([disk.durable_position, *places]))

    def forget(self, instance: int, position: int) -> None:
        """See `_api.Face.forget_log`."""
        entries = self.entries
        entries.begins_history = entries.history_at(instance)
        del entries.index[: instance - entries.begins]
        entries.begins = instance
        self.disk.forget(position)

    def lacks(self) -> list[int]:
        """See `_api.Face.lacks`."""
        catchup = self.catchup
        all_asked = catchup.fetch_skip + 1 >= catchup.gone_skip + self.replicas
        return sorted(catchup.gone) if all_asked and catchup.gone_first == self.acceptor.chosen + 1 else []

    def named(self) -> bytes:
        """See `_api.Face.members`."""
        return self.members.in_force()

    def beyond(self) -> int:
        """See `_api.Face.beyond`."""
        return self.members.beyond

    def drain_parts(self) -> list[tuple[int, Frame]]:
        """Return the frames about snapshots that have come, each with its sender."""
        return self.arrival.parts.drain()

    def pretend_deposed(self) -> None:
        """See `_api.Replica.pretend_deposed`."""
        self.events.raise_event(M.M_LOST)
        self.events.apply_chosen()

    # --- inspection
    def status(self) -> LogStatus:
        """Return the status, which is for display."""
        a, r, all, lease = self.acceptor, self.reign, range(1, self.replicas + 1), self.machines.lease_grant
        heard = [id for id in all if self.serving() and (id == self.me or self.now < r.heard[id] + lease)]
        return LogStatus(
            number=r.number if r.state != M.REIGN_IDLE else a.promised,
            promised=a.promised,
            chosen=a.chosen,
            position=self.disk.base + self.disk.size,
            granted_us=a.until,
            disk_stalled_us=self.now - self.stall.since if self.stall.lasts() else 0,
            disk_sync_us=self.stall.sync_us,
            disk_full=self.disk.limit != 0,
            voting=a.state == M.ACCEPTOR_VOTING,
            incarnation=self.incarnation,
            quorum=self.quorum,
            linked=[id for id in all if id == self.me or self.wire.both_up(id)],
            heard=heard,
            lagging=[id for id in heard if id != self.me and self.lag.lags(id)],
            silent_us={id: self.now - r.heard[id] for id in all},
            acked={id: max(r.acked[id], self.arrival.reached[id]) for id in all},
        )

    def taken(self) -> list[int]:
        """Return how often each row of the machines was taken."""
        return self.machines.taken[1:]

    def drops(self) -> list[int]:
        """Return how many frames were dropped, by reason."""
        return self.dropped

    def trace(self, on: bool) -> None:
        """Start or stop recording transitions."""
        self.events.trace(on)

    def transitions(self) -> list[Transition]:
        """Return the transitions recorded since the last call."""
        return self.events.recorded()
