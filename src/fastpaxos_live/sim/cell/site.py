"""Machines that an operator sets up by hand, each with its own configuration, and the connections between them.

Any number of cells with one cell id and one secret may run here at a time. The checks of `node.py` follow a single log,
so these machines have none of them, and their disks and links never fail. They run the production host, handshake
and core as `server/` does.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import partial
from heapq import heappop, heappush
from itertools import count
from random import Random
from typing import Any, cast

from ...disk.datadir import DataDirError, Identity
from ...disk.files import LostState
from ...disk.snapshots import load_snapshot
from ...host.exits import AGAIN, Fatal
from ...host.host import Host
from ...host.relocation import relocate
from ...host.roster import recall
from ...host.saving import Saving
from ...interfaces import Config, Replica
from ...peers.handshake import CHANNELS, NONCE_BYTES, Hello, Refused, Terms
from ...peers.notes import Forgotten
from ...peers.seats import Membership, Seat
from ..checks import trace as t
from ..checks.invariants import Violation
from .clock import WALL_MS
from .disk import Disk
from .environment import Environment, Process
from .handshake import feed_whole
from .machine import seat_at
from .plan import Plan
from .runtime import VirtualRuntime, small_limits

LEASE_US = 100_000
SEGMENT_BYTES = 64 << 10
DELAY_US = 300  # of a message, and of a write
DIAL_US = 50_000  # between two rounds of calls
INQUIRE_ROUNDS = 4  # a lower id is called in one of this many

File = tuple[Seat, ...]
"""The replicas of a `cell.toml`; their ids are their places."""


class Site:
    """The clock, the network and the machines. It gives a `VirtualRuntime` what that needs of a run."""

    def __init__(self, world: Environment) -> None:
        self.cell_id, self.new_replica, self.trace = world.cell_id, world.new_replica, world.trace
        self.random = Random(f"{world.seed} site")
        self.plan: Plan = replace(
            world.plan, lease_us=LEASE_US, beat_us=LEASE_US // 3, disk_us=(0, DELAY_US), snapshot_us=0,
            snapshot_log_bytes=0, snapshot_step_us=100, disk_bytes=0, limits={"founding_s": 5 * LEASE_US / 1e6})
        self.now = 0
        self.running: dict[str, Server] = {}  # by peer address
        self._hosts = count(1)
        self._events: list[tuple[int, int, Callable, tuple]] = []
        self._order = count()

    def new_seat(self, name: str, id: int = 0) -> Seat:
        """Return addresses on a host that nobody has used."""
        return seat_at(id, name, next(self._hosts))

    def at(self, time: int, call: Callable, *arguments: object) -> None:
        heappush(self._events, (max(time, self.now), next(self._order), call, arguments))

    def advance(self, time: int) -> None:
        """Let that much time pass (us)."""
        until, events = self.now + time, self._events
        while events and events[0][0] <= until:
            self.now, _, call, arguments = heappop(events)
            call(*arguments)
        self.now = until


@dataclass(eq=False)
class _Link:
    ends: dict[Server, tuple[int, int]]  # the peer and the channel, as each end knows it
    is_open: bool = True


@dataclass(eq=False)
class Server:
    """One machine. Its supervisor starts it again after each end that another start helps."""

    site: Site
    seat: Seat  # its name, and the only addresses at which it can be reached
    file: File
    on_end: Callable[[Server, Fatal], None]
    on_reply: Callable[[Server, int, bytes], None]
    disk: Disk = field(default_factory=lambda: Disk("data"))
    has_joined: bool = False  # it starts with --join, and not with --new
    told: Membership | None = None  # by the cell, at its first start with --join
    is_on: bool = False
    replica: Any = None  # while it runs
    verdict: Fatal | None = None  # with which its last process ended
    disk_hangs_until = paused_until = stalled_until = 0  # for the runtime

    @property
    def name(self) -> str:
        return self.seat.name

    @property
    def identity(self) -> Identity:
        """The owner of its directory, by its configuration."""
        id = next(seat.id for seat in self.file if seat.name == self.name)
        return Identity(self.site.cell_id, "sim", id, self.name)

    @property
    def is_serving(self) -> bool:
        return self.replica is not None and bool(self.replica.glance().serving)

    def lineage(self) -> tuple[int, int]:
        """Return the generation and the founding of its running process."""
        return self.host.data_dir.meta.generation, self.host.roster.founding()

    def boot_us(self) -> int:
        return self.site.now + 1

    def wall_ms(self) -> int:
        return WALL_MS + self.site.now // 1000

    def boot_id(self) -> str:
        return "kernel"

    def observe_host(self) -> None:
        """Do nothing: no check follows this disk."""

    # --- life cycle
    def start(self, heard: Membership | None = None) -> None:
        """Switch it on. A replica that was removed has `heard` these members from a peer."""
        self.is_on = True
        if self.replica is not None:
            return
        site, identity, self.verdict = self.site, self.identity, None
        relocate(self.disk, site.cell_id, self.name, self.file, site.new_replica, self.boot_id())
        known = heard or self.told
        if recalled := recall(self.disk, site.cell_id, self.name):
            identity = identity._replace(replica_id=recalled.own)
        elif known is not None and (seat := known.named(self.name)) is not None:
            identity = identity._replace(replica_id=seat.id)
        random = Random(site.random.getrandbits(64))
        self.runtime = VirtualRuntime(cast(Environment, site), cast(Process, self), random, lambda event: None)
        try:
            self.host = host = Host(
                self.runtime, small_limits(site.plan, 64 << 10), self.disk, identity, new=not self.has_joined,
                replicas=len(self.file), fsync="always", segment_bytes=SEGMENT_BYTES, seats=self.file, known=known,
                begins_with_all=True)
        except DataDirError as error:
            self.verdict = Fatal(str(error))
            self.on_end(self, self.verdict)
            return
        try:
            started = host.recover(
                partial(self._new_replica, identity), load_snapshot, beat_us=site.plan.beat_us, touch=self.touch,
                on_end=lambda verdict: site.at(site.now, self._end, host, verdict))
        except Fatal as verdict:
            self._end(host, verdict)
            return
        except LostState as error:  # it has no peers to rebuild from
            self._end(host, Fatal(str(error)))
            return
        self.replica, self._storage, self.saving = started.replica, started.storage, Saving()
        self.links: dict[tuple[int, int], _Link] = {}
        self._calls, self._wake_at = count(host.first_call), 0
        terms = Terms(site.cell_id, tuple(seat.name for seat in self.file), bytes(32), {}, begins_with_all=True)
        self.greeter = host.greeter(terms)
        host.start(host.store(self.saving, lambda size: None), LEASE_US)
        self.clients: set[int] = set()
        site.running[self.seat.peer] = self
        site.trace.event(site.now, identity.replica_id, t.START, started.found.position)
        self.touch()
        self._dial_all(host, 0)

    def _new_replica(self, identity: Identity, own: Config) -> Replica:
        site = self.site
        return site.new_replica(Config(
            cell_id=site.cell_id, replica=identity.replica_id, replicas=len(self.file),
            seed=site.random.getrandbits(64),
            clients=[seat.client for seat in self.file], texts=[seat.text().decode() for seat in self.file],
            lease_us=LEASE_US, lease_master_us=LEASE_US * 9 // 10, beat_us=site.plan.beat_us, boost_us=1 << 40,
            election_us=LEASE_US, window=4, batch_bytes=1 << 20, value_bytes_max=1 << 20, wait_master_us=LEASE_US,
            write_timeout_us=5 * LEASE_US, redirect=2) | own)

    def stop(self) -> None:
        """Switch it off."""
        self.is_on = False
        self._kill()

    def _kill(self) -> None:
        if self.replica is not None:
            for link in [*self.links.values()]:
                self._close(link)
            del self.site.running[self.seat.peer]
            self.runtime.is_dead, self.replica = True, None
        self.disk.release()

    def _end(self, host: Host, verdict: Fatal) -> None:
        if host is not self.host or not self.is_on or self.runtime.is_dead:
            return
        self._kill()
        self.runtime.is_dead, self.verdict = True, verdict
        self.on_end(self, verdict)
        if verdict.exit_code == AGAIN:
            self.site.at(self.site.now + DIAL_US // 5, lambda: self.start() if self.is_on else None)

    def _runs(self, host: Host) -> bool:
        return host is self.host and self.replica is not None and host.verdict is None

    # --- connections
    def _dial_all(self, host: Host, round: int) -> None:
        if not self._runs(host):
            return
        roster, own = host.roster, host.data_dir.meta.replica_id
        for key, link in [*self.links.items()]:
            if not all(roster.keeps(key[0], end.name) for end in link.ends if end is not self):
                self._close(link)
        for peer in roster.calls():
            inquires = (round % INQUIRE_ROUNDS == 1 or self.greeter.doubts(peer)) and self.greeter.inquires()
            for channel in range(CHANNELS if peer > own else int(inquires)):
                for address in roster.addresses(peer) if peer in roster.reachable else ():
                    other = self.site.running.get(address)
                    if (peer, channel) not in self.links and self._runs(host) and other and other._runs(other.host):
                        self._call(other, peer, channel)
        self.site.at(self.site.now + DIAL_US, self._dial_all, host, round + 1)

    def _call(self, other: Server, peer: int, channel: int) -> None:
        nonce = partial(self.site.random.randbytes, NONCE_BYTES)
        ends = self.greeter.call(peer, channel, next(self._calls), nonce()), other.greeter.answer(nonce())
        said, turn = ends[0].begin(), 1
        while said:
            said, turn = feed_whole(ends[turn], said), 1 - turn
        theirs, own = (cast(Hello, end.peer) for end in ends)
        accepted = self._accepts(theirs, peer, other.seat.peer), other._accepts(own, None, "")
        link = _Link({self: (peer, channel), other: (own.replica, channel)})
        for end, hello, has_accepted in zip((self, other), (theirs, own), accepted, strict=True):
            if has_accepted:
                end._open(link, hello)
        if not all(accepted):
            self._close(link)

    def _accepts(self, hello: Hello, dialled: int | None, address: str) -> bool:
        with suppress(Refused):
            try:
                self.greeter.accept(hello, dialled, address)
                return True
            except Forgotten as error:
                self.host.on_state_lost(str(error))
        return False

    def _open(self, link: _Link, hello: Hello) -> None:
        peer, channel = key = link.ends[self]
        if key in self.links:
            self._close(self.links[key])
        self.links[key] = link
        self._clock()
        if not channel:
            self.replica.meet_peer(peer, hello.disk_id, hello.begun)
        self.replica.open_peer(peer, channel)
        self.touch()

    def _close(self, link: _Link) -> None:
        link.is_open = False
        for end, key in link.ends.items():
            if end.replica is not None and end.links.get(key) is link:
                del end.links[key]
                end._clock()
                end.replica.close_peer(*key)
                end.touch()

    def _receive(self, link: _Link, data: bytes) -> None:
        if link.is_open:
            self._clock()
            if not self.replica.feed_peer(*link.ends[self], data):
                self._close(link)
            self.touch()

    # --- turns
    def ask(self, client: int, request: bytes) -> None:
        """Send a request of that client, who gets the reply through `on_reply`."""
        self._clock()
        if client not in self.clients:
            self.clients.add(client)
            self.replica.open_client(client)
        self.replica.feed_client(client, request)
        self.touch()

    def _clock(self) -> None:
        self.replica.clock(self.boot_us(), self.wall_ms())

    def touch(self) -> None:
        """Schedule a turn."""
        self._wake(self.site.now + 1)

    def _wake(self, time: int) -> None:
        if self.replica is not None and not 0 < self._wake_at <= time:
            self._wake_at = time
            self.site.at(time, self._turn, self.host, time)

    def _turn(self, host: Host, time: int) -> None:
        if not self._runs(host) or time != self._wake_at:
            return
        site, replica, self._wake_at = self.site, self.replica, 0
        self._clock()
        replica.turn(self.boot_us(), self.wall_ms())
        host.roster.poll()
        if master := replica.log_divergence()[0]:
            raise Violation(f"{self.name} follows replica {master}, which has another log")
        for key in replica.drain_peers():
            if (link := self.links.get(key)) is not None:
                other = next((end for end in link.ends if end is not self), self)
                site.at(site.now + DELAY_US, other._receive, link, replica.drain_peer(*key))
        self._use_disk(host)
        if parts := replica.drain_parts():
            host.on_parts(parts)
        for client in replica.drain_clients():
            if reply := replica.drain_client(client):
                site.trace.event(site.now, host.data_dir.meta.replica_id, t.TO_CLIENT, client, 0, reply)
                self.on_reply(self, client, reply)
        self._wake(max(site.now + 1, replica.wakeup()))

    def _use_disk(self, host: Host) -> None:
        replica, storage = self.replica, self._storage
        if level := replica.level_wanted():
            host.data_dir.record_level(level)
            self._later(replica.level_stored, level)
        if duration_us := replica.lease_duration_wanted():
            host.data_dir.record_lease(duration_us)
            self._later(replica.lease_duration_stored, duration_us)
        if (group := replica.drain_disk()) is not None:
            position, data, _ = group
            storage.prepare((position + len(data)) // storage.segment_bytes)
            storage.write(position, data)
            storage.sync()
            self._later(replica.durable, position + len(data))
        for position, length in replica.drain_reads():
            is_kept = position >= host.data_dir.meta.begins.position
            self._later(replica.read_done, position, storage.read(position, length) if is_kept else b"")

    def _later(self, call: Callable[..., object], *arguments: object) -> None:
        host = self.host

        def complete() -> None:
            if self._runs(host):
                self._clock()
                call(*arguments)
                self.touch()

        self.site.at(self.site.now + DELAY_US, complete)
