"""The service of one replica: it builds the parts, and takes the events of its driver.

service = Service(host, config, system)   # after `host.recover`
host.tune(...)
host.start(host.store(service.saving, ...), ...)
service.start()                           # then the driver calls `handle`, `poll` and the `on_` methods

The service has no I/O: it gets timers from the `Runtime`, and the kernel's figures from a `System`. It builds all parts
once, and gives each only the parts that it uses.
"""

from collections.abc import Callable
from typing import NamedTuple

from ..codec.users import Users
from ..config.cell import CellConfig
from ..config.logged import EVENTS, POLICY
from ..config.members import with_seats
from ..config.memory import clients_limit
from ..config.settings import BY_NAME
from ..host.cluster.agent import Agent
from ..host.handover import Failover
from ..host.host import Host
from ..host.preference import prefer
from ..host.pushes.driver import Driver
from ..host.pushes.hub import Hub
from ..host.saving import Saving
from ..host.settings import FSYNC_POLICY, settings_in
from ..interfaces import ReplicaDriver
from ..spec.eviction import POLICIES
from . import limits
from .arguments import Args
from .audit import Audit
from .cell import Cell
from .client_control import ClientControl
from .client_lines import ClientLines
from .client_lists import RemoteLists
from .clients import Clients
from .commands import introspection, modules, scripting
from .commands.client import ClientCommands
from .commands.cluster import ClusterCommands
from .commands.config import ConfigCommands
from .commands.connection import ConnectionCommands
from .commands.debug import DebugCommands
from .commands.failover import FailoverCommands
from .commands.feed import FeedCommands
from .commands.members import MemberCommands
from .commands.memory import MemoryCommands
from .commands.proxy import ProxyCommands
from .commands.pubsub import PubsubCommands
from .commands.saving import SavingCommands
from .commands.sentinel import SentinelCommands
from .commands.server import ServerCommands
from .commands.shutdown import ShutdownCommands
from .commands.sync import SyncCommands
from .commands.tools import ToolCommands
from .commands.tracking import TrackingCommands
from .commands.tunnel import TunnelCommands
from .commands.upgrade import UpgradeCommands
from .commands.users import UserCommands
from .commands.wait import WaitCommands
from .counters import Counters
from .dispatch import Dispatcher, Reply
from .info.view import Viewer
from .peers import Peers
from .rate_limit import LogLimit
from .readers import Readers
from .request import Scheduler
from .sentinel import Sentinel
from .settings import Settings
from .syncs import SyncCounter, SyncedLog
from .system import System
from .tools.tools import TOOL_SETTINGS, Tools
from .trials import Trials
from .users.access import Access
from .users.table import UserTable
from .wait import CopyCounter
from .waiting import Conditions


class Shortcuts(NamedTuple):
    """What server/edge/calls.pxi reads and changes."""

    replica: ReplicaDriver
    cell: Cell
    clients: Clients
    hub: Hub
    tools: Tools
    counters: Counters
    settings: Settings
    access: Access | None = None
    lines: ClientLines | None = None
    setting: Callable[[bytes], str | None] | None = None  # as `ConfigCommands.value_now`


class Service:
    """All that a replica does for clients in Python. Each part gets only the parts that it uses."""

    _followed: tuple[int, int] | None = None  # the generation and the table's revision at the last `follow_settings`

    def __init__(self, host: Host, config: CellConfig, system: System) -> None:
        """Build the parts for a host that has recovered its replica. This starts no timer."""
        replica = host.context.replica
        runtime = host.runtime
        touch = host.context.touch
        self._host = host
        self._system = system
        self._config = config

        self.cell = Cell(replica, config, host.data_dir.meta.replica)
        me = self.cell.me
        self.settings = Settings(config, me, replica.memory()["limit"], runtime.log)
        self.counters = Counters(runtime.now(), system.random_hex(40), memory_faults=host.faults.known)
        self.saving = Saving()
        self.readers = Readers(runtime.now, lambda: replica.levels().current)
        self.failover = Failover()
        self.conditions = Conditions(runtime, system.watch_turns)
        self.peers = Peers(replica, runtime, touch)
        self.hub = Hub(
            Driver(replica, me.id, touch, runtime.call_later, runtime.now, runtime.random_id, runtime.log, host.limits)
        )
        self.agent = Agent(host.context, system.send_to_cell, config.lease.replica_ms / 1000)
        self.clients = Clients(replica, runtime, self.hub, me.id, str(me.client))
        self.tools = Tools(
            replica, runtime, system, touch, self.clients.by_conn, self.cell.address_of, self.hub.outlets.push
        )
        self.lines = ClientLines(replica, runtime, self.hub, self.tools)
        self.lists = RemoteLists(replica, runtime, self.peers, me.id, self.clients.by_id, self.lines.of)
        self.control = ClientControl(replica, self.cell, self.clients, self.peers)
        self.copies = CopyCounter(replica, runtime, self.peers, self.cell.readiness)
        own = SyncedLog(replica, lambda: host.tuning.synced_position() if host.tuning else 0)
        self.syncs = SyncCounter(
            replica, runtime, self.peers, self.cell.readiness, own, system.wall_ns, self._other_voters
        )
        self.syncs.follow(self.settings[FSYNC_POLICY])
        self.sentinel = Sentinel(replica, runtime, self.cell, self.hub, self._on_sentinel_client)
        self.access = Access(replica, runtime, self.cell, self.clients, self.settings, self.agent)
        self.audit = Audit(replica, runtime, self.cell, self.clients, self.access.gate)
        self.tunnels = TunnelCommands(system, self.cell, self.agent, self.hub.outlets, self.audit)
        self.table = UserTable(replica, self.access.gate, self.conditions, system.send_own)
        self.trials = Trials(host.context, self.access.gate, self.table)
        self.viewer = self._new_viewer()
        self.pubsub = PubsubCommands(replica, self.cell, self.clients, self.hub, self.access, self.agent)
        self.dispatcher = Dispatcher(
            replica,
            runtime,
            touch,
            groups=self._handlers(),
            scheduler=Scheduler(runtime, self.conditions),
            cell=self.cell,
            clients=self.clients,
            access=self.access,
            audit=self.audit,
            tools=self.tools,
            counters=self.counters,
        )
        self._subscribe_to_settings()
        self._connect_to_host()

    def _new_viewer(self) -> Viewer:
        return Viewer(
            self._host,
            self._system,
            cell=self.cell,
            settings=self.settings,
            counters=self.counters,
            saving=self.saving,
            failover=self.failover,
            hub=self.hub,
            agent=self.agent,
            tools=self.tools,
            denied=self.access.log.counts,
            gate=self.access.gate,
            masterless_s=self.sentinel.masterless_s,
            readers=self.readers,
        )

    def _handlers(self) -> list[object]:
        host = self._host
        system = self._system
        replica = host.context.replica
        runtime = host.runtime
        cell = self.cell
        clients = self.clients
        messages = LogLimit("suppressed DEBUG LOG messages", runtime.now, runtime.log)
        self._config_commands = ConfigCommands(
            host, cell, self.settings, self.access, self.table, self.trials, self._follow_new_table, messages
        )
        return [
            self.pubsub,
            self.tunnels,
            ConnectionCommands(replica, cell, clients, self.hub, self.access, self.tools, self.settings, self.agent),
            ClientCommands(replica, runtime, clients, self.access.gate, self.lines, self.lists, self.control),
            TrackingCommands(replica, cell, clients, self.hub),
            ServerCommands(replica, system, cell, self.access, self.tools, self.counters, self.viewer, self.settings),
            self._config_commands,
            WaitCommands(replica, runtime, cell, self.settings, self.copies, self.syncs),
            SentinelCommands(replica, runtime, cell, self.sentinel, messages),
            ProxyCommands(host.context, cell, clients, self.hub, self.sentinel, self.access, self.settings),
            UserCommands(runtime, system, cell, self.access, self.table),
            ClusterCommands(replica, cell, clients, self.agent),
            MemberCommands(host.context, cell),
            FailoverCommands(host.context, cell, self.failover),
            UpgradeCommands(host.context, cell),
            SavingCommands(self.saving),
            ShutdownCommands(replica, runtime, system, self.saving),
            SyncCommands(host.context, system, clients, self.hub, self.access.gate, self.saving, self.peers),
            ToolCommands(runtime, self.hub, self.tools, self.control, self.viewer),
            MemoryCommands(cell, self.viewer),
            DebugCommands(replica, runtime, cell, messages),
            FeedCommands(replica, host.context.touch),
            introspection,
            modules,
            scripting,
        ]

    def _subscribe_to_settings(self) -> None:
        settings = self.settings
        self._clients_bytes = self._config.computed(
            BY_NAME["maxmemory-clients"], self.cell.me.name, self._system.memory_bytes()
        )
        self._limit_clients = limits.subscribe_core(
            settings, self._host.context.replica, self._system.wall_ns, lambda: self._clients_bytes
        )
        limits.subscribe_hub(settings, self.hub)
        settings.subscribe(lambda: self.tools.configure(settings.values), *TOOL_SETTINGS)
        settings.restrict("maxclients", self._check_clients_max)

    def _other_voters(self) -> list[int]:
        return [voter.id for voter in self.cell.config.voters if voter.id != self.cell.me.id]

    def note_memory(self, memory: int, left: int) -> None:
        """Take the size of the container, and how much of it all but the clients' buffers has left."""
        config, given = self._config, self._config.limits
        wanted = config.computed(BY_NAME["maxmemory-clients"], self.cell.me.name, memory)
        if not given.clients_bytes_max:
            wanted = min(wanted, clients_limit(left, given.value_bytes_max, given.request_bytes_max))
        if wanted != self._clients_bytes:
            self._clients_bytes = wanted
            self._limit_clients()

    def _check_clients_max(self, value: str) -> None:
        allowed = self._system.allow_clients(int(value))
        if allowed < int(value):
            raise ValueError(
                f"The operating system is not able to handle the specified number of clients, try with {allowed}"
            )

    def _connect_to_host(self) -> None:
        host = self._host
        self.hub.on_users = self._on_users
        self.hub.events_in = self._events_in
        self.agent.on_change = self.pubsub.follow_map
        self.agent.issue_ticket(self._system.secret)
        self.agent.listen_to(self.hub)
        self.cell.readiness.awaited = lambda: host.health.awaited()
        self.cell.readiness.assess = host.health.assessment
        self.cell.readiness.lost_files = lambda: host.health.lost_files
        gate = self.access.gate
        host.health.login = gate.users().configured
        self.cell.readiness.is_refused_by = gate.is_refused_by
        self.cell.readiness.peer_facts = host.health.peer_facts
        host.health.on_master_login = self.cell.readiness.note_master_login
        host.context.replica.answer_scripts(self.dispatcher.answer_script)
        host.context.replica.begin_audit()
        host.on_audience = self.hub.audience.on_frame
        host.on_client_control = self.peers.on_frame
        host.health.has_sentinels |= self._config.sentinel_public
        host.roster.subscribe(self._follow_members)
        self._follow_members()

    # --- events from the driver
    def start(self) -> None:
        """Take the settings of the log, and begin the work in the background. The host must have started."""
        host = self._host
        self.hub.follow_users(host.context.replica.users())  # the table of a snapshot has no notice
        if self._config.prefer not in (None, self.cell.me.name):
            host.context.spawn(prefer, host.context, self._config.prefer, self.agent.is_moving, host.health.is_sick)

    def stop(self) -> None:
        """Note that the replica is stopping. Requests that wait for an election or for copies are answered soon."""
        self.cell.readiness.is_stopping = True
        self.conditions.check()

    def on_open(self, conn: int, address: str) -> None:
        """Register a connection that the edge has accepted from `address`."""
        self.counters.connections += 1
        self.clients.open(conn, address)
        if self.clients.shared:
            self.clients.make_room(self.settings.number("maxclients") * 3 // 4)

    def own_newest(self, login: int) -> None:
        """Mark the newest connection as one from the replica to itself, and give it `login`."""
        if (client := self.clients.newest()) is not None:
            self._host.context.replica.set_login(client.conn, login, True)
            self.table.adopt(client.conn)

    def on_close(self, conn: int) -> None:
        """Forget a connection that is gone, and cancel its request."""
        self.access.collect_denials()
        self.audit.drain()
        self.tunnels.forget(conn)
        self.tools.forget(conn)
        self.clients.close(conn)

    def handle(self, conn: int, args: Args) -> Reply | None:
        """Return what `Replica.answer` takes for a request of `drain_calls`, or None if the reply comes later."""
        self._host.roster.poll()
        return self.dispatcher.handle(conn, args)

    def on_turn(self) -> bool:
        """Wake the requests whose conditions hold after a turn (`System.watch_turns`); return whether any may run."""
        return self.conditions.check()

    def shortcuts(self) -> Shortcuts:
        """Return the parts with which the compiled edge answers the most frequent requests itself."""
        parts = self.cell, self.clients, self.hub, self.tools, self.counters, self.settings, self.access, self.lines
        return Shortcuts(self._host.context.replica, *parts, self._config_commands.value_now)

    def poll(self) -> None:
        """Follow the members and the master. Call this soon after either may have changed."""
        self._host.roster.poll()
        self.sentinel.poll()

    def tell_refusals(self) -> None:
        """Log what limits have refused. Call this at least once a second."""
        self.viewer.read_counts()
        self.counters.refusals.tell(self._host.runtime.log, self._host.runtime.now())

    # --- events from the parts
    def follow_settings(self) -> None:
        """Put the settings into force that this replica has applied."""
        gate = self.access.gate
        self._followed = self._host.data_dir.meta.generation, gate.users().revision
        if self._host.tuning is not None:
            self._host.tuning.follow()
        self.settings.take_logged(gate.settings(), self._host.data_dir.meta.generation)
        self._host.context.replica.choose_eviction(POLICIES[self.settings[POLICY]], gate.users().revision)
        self.trials.follow()
        self.syncs.follow(self.settings[FSYNC_POLICY])

    def _follow_new_table(self) -> None:
        # The notice of a table may not have come yet.
        if self._followed != (self._host.data_dir.meta.generation, self._host.context.replica.users_revision()):
            self.follow_settings()

    def _events_in(self, table: bytes) -> str | None:
        return settings_in(Users(table, 0, self._host.context.replica.rule_places)).get(EVENTS)

    def _on_users(self) -> None:
        self.follow_settings()
        self.pubsub.close_revoked()

    def _follow_members(self) -> None:
        roster = self._host.roster
        seats = roster.seats.values()
        config = with_seats(self._config, seats, is_managed=roster.is_managed, witnesses=roster.witnesses)
        self.cell.follow(config)
        for member in config.replicas:
            self._host.context.replica.set_address(member.id, f"{member.client.host}:{member.client.port}")

    def _on_sentinel_client(self) -> None:
        self._host.health.has_sentinels = True
