"""A replica, between its clients and its log: its state, and what happens in a turn."""

from collections import deque

from ...spec.limits import (
    CLIENT_BYTES_MAX,
    FORWARDED_BYTES_MAX,
    INSTANCE_MAX,
    REQUEST_SLACK,
    SHOWN_AHEAD_MS,
    WORK_MAX,
)
from ..commands.growth import Growth
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import connection as machine
from .client import IN_TOUCHED, Batch, Client
from .clock import MasterClock
from .compare import Comparing
from .counts import Counts
from .forward import Forwarding
from .keep import Keeping
from .memory import MemoryLimit
from .progress import Turns
from .reads import Reading
from .replies import Replies
from .requests import Requests
from .transaction import Transactions
from .values import Values

APPLIED_MAX = 4096
RETRY_US = 1000  # before another try after a full channel


class ReplicaState:
    """The state of one replica of a cell, and its turn.

    The other `replica_` modules do the rest. `Replica` is the interface.
    """

    def __init__(self, config: dict) -> None:
        self.config = config
        self.seed = config["cell_id"]
        self.me = config["replica"]
        self.value_bytes_max = config["value_bytes_max"]
        self.request_bytes_max = config.get("request_bytes_max", self.value_bytes_max + REQUEST_SLACK)
        self.client_bytes_max = config.get("client_bytes_max", CLIENT_BYTES_MAX)
        self.clients_bytes_max = config.get("clients_bytes_max", INSTANCE_MAX)
        self.turns = Turns(self, config.get("work_max", WORK_MAX))
        self.values = Values(self)
        self.requests = Requests(self)
        self.reading = Reading(self)
        self.transactions = Transactions(self)
        self.log = PaxosLog(config, self.values)
        self.dbs = Databases(config.get("hash_seed", self.seed))
        self.comparing = Comparing(self)
        self.loaded = 0  # the databases were loaded as they were after this instance, 0: they were not
        self.opened = 0  # the number at which the last mastership began
        self.time_ms = 0  # the time in force: the maximum over all applied values
        self.sealed_ms = 0  # time of the last value sealed here
        self.master_clock = MasterClock()
        self.clients: dict[int, Client] = {}
        self.replies = Replies(self)
        self.forwarding = Forwarding(self)
        self.keeping = Keeping(self)
        self.open = Batch()
        self.flights: dict[int, Batch] = {}  # by instance
        self.late = Growth()  # what batches may do that took too long, but whose values can still be chosen
        self.late_until = 0  # the last instance of these
        self.memory_limit = MemoryLimit(self)
        self.reads_held: list[Client] = []
        self.clients_ready: list[Client] = []
        self.calls_pending: deque[Client] = deque()
        self.now = 0
        self.wall = 0
        self.last_master = 0
        self.masterless = 0  # since when no master is known, 0 while one is known
        self.nudged = 0  # when a heartbeat was last sent early, for replies that wait
        self.sweep_at = 0
        self.check_at = 0
        self.room_at = 0  # when a request last found room in the open batch
        self.called = 0  # work for requests that Python answers, since the last turn
        self.operations = 0
        self.reads = 0
        self.elections = 0
        self.counted = Counts()
        self.idle_us = 0  # how long a client may be idle, 0: forever
        self.idle_at = 0  # when to check that next
        self.history: deque[tuple[int, int]] = deque(maxlen=APPLIED_MAX)

    def start(self, boot_us: int, wall_ms: int) -> None:
        self.clock(boot_us, wall_ms)
        self.log.start()
        self.masterless = boot_us

    def clock(self, boot_us: int, wall_ms: int) -> None:
        self.now = max(self.now, boot_us)
        self.wall = wall_ms
        self.log.clock(self.now, wall_ms)

    def clock_ms(self) -> int:
        # The master's log time: never earlier than that of a value, and advances at the rate of boot time.
        return max(self.sealed_ms, self.time_ms, self.master_clock.at(self.now))

    def shown_ms(self) -> int:
        # The time from which a read that is answered at once counts the time left. It is the clock, limited to the
        # latest time that a new master assumes earlier reads have shown.
        return min(self.clock_ms(), self.time_ms + SHOWN_AHEAD_MS)

    def turn(self, boot_us: int, wall_ms: int) -> None:
        """End the turn.

        The order of the steps matters: reads are executed before the clock for their lease check is sampled.
        """
        self.clock(boot_us, wall_ms)
        self.log.tick()
        self.forwarding.follow()
        self._seal_expiry()
        self.dbs.tidy()
        self.comparing.scrub()
        self.replies.time_out()
        self.keeping.end_idle()
        self.counted.look(self.now)
        self._watch_master()
        self.turns.go_on()
        self.keeping.relieve()
        if self.reads_held:
            self.reading.release()
        self.forwarding.send()
        self.memory_limit.end_turn()
        self.turns.spent = self.called = 0

    def wakeup(self) -> int:
        if self.turns.ready:
            return self.now
        at = min(self.log.wakeup(), self.check_at)
        if self.forwarding.streams_ready or self.forwarding.posts or self.dbs.is_untidy():
            at = min(at, self.now + RETRY_US)
        if self.comparing.doubted:
            at = min(at, self.comparing.scrub_at)
        if self.idle_us:
            at = min(at, self.idle_at)
        if self.turns.waiting and self.masterless:
            at = min(at, self.masterless + self.config["wait_master_us"])
        return max(self.now, at)

    def serving(self) -> bool:
        return self.log.serving()

    def _watch_master(self) -> None:
        if master := self.log.master():
            self.masterless = 0
            self.last_master = master
        elif not self.masterless:
            self.masterless = self.now

    def _seal_expiry(self) -> None:
        # An idle master proposes the time, so that due keys disappear on every replica.
        if self.now < self.sweep_at or not self.serving() or self.log.full():
            return
        if 0 < self.dbs.next_deadline <= self.clock_ms():
            self.sweep_at = self.now + self.config["beat_us"]
            self.open.force = True

    def new_client(self, id: int, peer: int, stream: int) -> Client:
        """Return a new client: a connection, or a stream."""
        # A forwarded transaction may be longer than any request.
        request_bytes_max = max(self.request_bytes_max, FORWARDED_BYTES_MAX if peer else 0)
        return Client(id, peer, stream, self.value_bytes_max, request_bytes_max, self.counted)

    def mark_ready(self, client: Client) -> None:
        if not client.lists & IN_TOUCHED and client.connection != machine.CONNECTION_GONE:
            client.lists |= IN_TOUCHED
            (self.forwarding.streams_ready if client.peer else self.clients_ready).append(client)
