"""A replica, between its clients and its log: its parts, its turn, and the callbacks of the log.

Each part gets the parts that it uses, which are made before it. A SET takes this way: `requests` parses it,
`admission` adds it to the open batch, `batch` proposes and applies that, and `replies` answers the client.
"""

from collections import deque
from functools import partial

from ...codec.frames import Frame, value_header, value_level
from ...codec.times import shifted
from ...spec.formats import COMPARE, PUBLISHED, RECEIPT, STREAM_WATCHES
from ...spec.levels import LEVEL_MAX
from ...spec.limits import FEED_BYTES, WORK_MAX
from ...spec.operations import SCRIPT_COST_MAX
from ..commands.apply import operations_level, value_is_sound
from ..log.paxos import PaxosLog
from ..store.databases import Databases
from . import proxied
from .access import Access
from .admission import Admission, ClientLimits
from .batch import Batches
from .blocking import Blocking
from .client import Clients, Scheduler
from .client_pause import Postponing
from .clock import Clock
from .compare import Comparing
from .counts import Counts
from .eviction import Eviction
from .feed_readers import Watchers
from .follower_reads import FollowerReads
from .forward import Forwarding
from .futile import Futile
from .handover import Pause
from .held import Held
from .messages import Messages
from .pushes import Pushes
from .reads import Reads
from .replies import MASTER_CHANGED, Replies
from .requests import Requests
from .resuming import Resuming
from .scripts import Scripts
from .stranded import Stranding
from .tap import Tap
from .transaction import Transactions
from .waiters import Waiters
from .workspace import Workspace

APPLIED_MAX = 4096
RETRY_US = 1000  # before another try after a full channel


class ReplicaState:
    """The state of one replica of a cell. `Replica` is its interface."""

    def __init__(self, config: dict) -> None:
        self.config = config = {**config}  # `limit_batches` changes it
        self.times = clock = Clock()
        self.counters = counts = Counts()
        self.log = log = PaxosLog(config, self)
        self.dbs = dbs = Databases(config.get("hash_seed", config["cell_id"]))
        dbs.lone_cost_max = 2 * config.get("step_cost_max", SCRIPT_COST_MAX)
        clock.is_held = lambda: dbs.shared.is_time_held
        self.comparing = Comparing(config, clock, log, dbs)
        self.clients = clients = Clients(config, counts)
        dbs.lone_reply_max = 2 * clients.value_bytes_max
        self.scheduler = scheduler = Scheduler(config.get("work_max", WORK_MAX))
        self.pushes = Pushes(log, dbs, clients, scheduler)
        self.messages = Messages(clock, log, dbs, self.pushes)
        self.replies = replies = Replies(dbs, clients, scheduler, self.messages)
        replies.local.log = log
        self.batches = batches = Batches(config, clock, log, dbs, counts, replies)
        self.forwarding = forwarding = Forwarding(clock, log, clients, scheduler, replies)
        self._resuming = forwarding.resuming = Resuming(forwarding, batches)
        self.admission = admission = Admission(config, clock, log, dbs, scheduler, replies, batches, forwarding)
        admission.memory_used, self._resuming.is_given_up = self.memory_used, admission.deadlines.is_given_up
        self.held = Held(config, clock, log, replies, self._resuming, admission.deadlines)
        self.clustering = batches.clustering
        self.limits = ClientLimits(config, clock, clients, replies, forwarding)
        self.pause = Pause(log, clients, replies, batches, forwarding, self.limits)
        self.reads = Reads(config, clock, log, dbs, clients, scheduler, replies, batches, forwarding, admission)
        transactions = Transactions(clock, log, dbs, scheduler, replies, batches, forwarding, admission)
        self.access = Access(config, clock, log, dbs, clients, scheduler, self.limits)
        self.follower_reads = FollowerReads(config, clock, log, dbs, scheduler, replies, admission)
        self.eviction = Eviction(admission, self.access)
        self.eviction.choose(config.get("eviction", 0), 0)
        self.follower_reads.must_forward = self.eviction.must_forward
        self.tap = Tap(clock, log, clients, scheduler, batches)
        self.postponing = Postponing(config, clock, log, clients, scheduler, forwarding)
        workspace = partial(Workspace, config, dbs, self.access, self.tap, self.pushes)  # made for the first script
        self.scripts = Scripts(config, clock, log, dbs, scheduler, batches, admission, workspace)
        batches.returns.queues = [self.scripts.waiting, admission.room.clients]
        self.futile = Futile(admission, self.scripts)
        self.waiters = Waiters(clock, log, dbs, scheduler, batches)
        self.blocking = Blocking(self.waiters, admission, self.access, self.tap, self.postponing)
        self.requests = Requests(
            log, dbs, clients, scheduler, replies, forwarding, admission, self.reads, self.follower_reads, transactions,
            self.access, self.tap, self.postponing, self.blocking, self.held)
        dbs.shared.feed.bytes_max = config.get("feed_bytes", FEED_BYTES)
        self._stranding = Stranding(admission, self.blocking, self.pushes)
        self.watchers = Watchers(clock, log, dbs, admission, self.requests)
        self.pushes.users_revision = lambda: self.access.users.revision
        # Callbacks of the log that concern a single part; the others are methods.
        self.gap_value, self.epoch_value = batches.gap_value, batches.epoch_value
        self.show_state, self.hear_state = self.comparing.heartbeat_hash, self.comparing.on_heartbeat
        self.confirm_state = self.comparing.on_confirmed
        self.comparing.count_served = lambda: batches.operations + counts.reads
        self.loaded = 0  # the instance of the snapshot that the store was loaded from; 0: none
        self._wall_ms = 0  # as the driver has read it
        self.last_master = 0
        self.elections = 0  # how often this replica became master
        self.timeouts_at = 0  # when to look for requests that wait too long
        self.memory_peak = 0
        self.applied_log: deque[tuple[int, int]] = deque(maxlen=APPLIED_MAX)  # instance and checksum, for tests

    def start(self, boot_us: int, wall_ms: int) -> None:
        self.clock(boot_us, wall_ms)
        self.access.load()
        self.log.start()
        self.admission.masterless = boot_us

    def clock(self, boot_us: int, wall_ms: int) -> None:
        self.times.now = max(self.times.now, boot_us)
        self._wall_ms = wall_ms
        self.times.read_wall(shifted(wall_ms, -self.dbs.shared.offset_ms), self.times.is_used)
        self.log.clock(self.times.now, self.times.wall)

    def turn(self, boot_us: int, wall_ms: int) -> None:
        # The order matters: reads are executed before the clock for their lease check is sampled.
        self.clock(boot_us, wall_ms)
        self.scripts.long_steps.turn()
        self.log.tick()
        self.forwarding.follow()
        if self._resuming.has_undecided:
            self.admission.deadlines.note_stall()
            self._resuming.turn()
        self.batches.log_lag()
        self.batches.force_expiry()
        self.eviction.turn()
        self.dbs.tidy()
        self.comparing.scrub()
        self._time_out()
        if self.admission.deadlines.turn():
            self.scripts.release()
        self.limits.end_idle()
        self.access.end_strangers()
        self.counters.update_rate(self.times.now)
        self.tap.settle()
        self.postponing.turn()
        self._track_master()
        self._stranding.turn()
        self.watchers.serve()
        self._schedule()
        self.scripts.early_cost = 0
        self.log.end_turn()
        self.scripts.long_steps.inherit()
        self.limits.evict()
        if self.replies.held:
            self.held.release()
        self.log.ask_majority()
        self.messages.end_turn()
        self.pushes.end_turn(self.times.now)
        self.forwarding.send()
        if self.log.awaits_quiet() and self.pause.settle():
            self.log.note_quiet(not self.requests.is_stopping)
        self.memory_peak = max(self.memory_peak, self.memory_used())
        self.scheduler.spent = self.requests.call_work = 0

    def wakeup(self) -> int:
        now = self.times.now
        if self.scheduler.ready or self.tap.is_due() or self.waiters.wants_turn:
            return now
        at = self.log.wakeup()
        if self.comparing.rests() and at > now:
            at += self.comparing.doze_us()
        at = min(at, self.timeouts_at, self.watchers.wakeup(), self.scripts.long_steps.wakeup())
        at = min(at, self.admission.deadlines.wakeup(self.admission.masterless > 0))
        if self.clients.forwarded_touched or self.forwarding.blocked or self.dbs.is_untidy():
            at = min(at, now + RETRY_US)
        if self.waiters.all:
            at = min(at, self.blocking.wakeup())
        if self.batches.seal_at:
            at = min(at, self.batches.seal_at)
        if self.comparing.diverged:
            at = min(at, self.comparing.scrub_at)
        if self.limits.idle_us:
            at = min(at, self.limits.idle_at)
        refuses_at = self.admission.masterless + self.config["wait_master_us"]
        # A request that still waits after that time does so for another reason.
        if self.scheduler.waiting and self.admission.masterless and refuses_at >= now:
            at = min(at, refuses_at)
        return max(now, at)

    def memory_used(self) -> int:
        data = self.dbs.memory + self.dbs.shared.feed.memory + (self.dbs.uses.memory if self.dbs.uses else 0)
        return data + self.log.memory() + self.clients.bytes + self.forwarding.memory() + self.batches.outcomes.memory()

    def _time_out(self) -> None:
        if self.times.now >= self.timeouts_at:
            limit = self.config["write_timeout_us"]
            self.timeouts_at = self.times.now + limit // 10
            self.batches.time_out(limit)
            self.scripts.release()
            self.limits.end_dismissed()
            self.forwarding.time_out(limit + limit // 8)  # later than the master, whose answer is more precise

    def _track_master(self) -> None:
        if master := self.log.master():
            self.admission.masterless = 0
            self.last_master = master
        elif not self.admission.masterless:
            self.admission.masterless = self.times.now

    def _schedule(self) -> None:
        # Waiting clients are retried when all clients that were ready have run. If it were sooner, the two groups would
        # alternate forever; if later, clients that always send more requests would starve them.
        scheduler = self.scheduler
        scheduler.spent = 0
        if self.waiters.wants_turn:
            self.waiters.wants_turn = False
            self.waiters.turns += 1
        if self.waiters.all:
            self.blocking.turn(self.requests.is_stopping)
        spent = scheduler.spent
        self.admission.room.serve(self.requests.run)
        scheduler.spent = spent  # new writes wait behind that queue, so it has a budget that readers can't use up
        if not scheduler.ahead:
            scheduler.retry_waiting()
        while True:
            self._run_ready()
            if self.waiters.keys and self.waiters.serve():
                continue
            returns = self.batches.returns
            if returns.answered and returns.holds(self.batches.open) and not self.requests.is_stopping:
                self.batches.await_returns(bool(self.scripts.waiting))
                return
            if self.scripts.waiting and not self.scripts.fill(self.requests.run, self._serve_waiters):
                self.batches.await_drain()
                return
            if not self.batches.seal() or not scheduler.waiting or scheduler.is_busy():
                return
            scheduler.retry_waiting()

    def _run_ready(self) -> None:
        while self.scheduler.ready and not self.scheduler.is_busy():
            self.requests.run(self.scheduler.pop())
        self.admission.room.serve(self.requests.run)

    def _serve_waiters(self) -> None:
        while self.waiters.keys and self.waiters.serve():
            self._run_ready()

    # --- callbacks of the log
    def deliver(self, instance: int, value: bytes) -> None:
        self.applied_log.append((instance, value_header(value).checksum))
        self.dbs.level = max(self.log.level(), value_level(value))
        if instance > self.loaded:  # else the snapshot has its effects
            self.batches.apply(instance, value)
            self.comparing.on_applied(instance)
            if self.dbs.has_new_users:
                self.replies.local.syncs = False  # the table may have another fsync policy
                self.access.load()
                self.pushes.note_users(self.access.users.table)
                self.blocking.on_users()
                self._resuming.on_users()
            if self.dbs.shared.cluster.has_news:
                self.dbs.shared.cluster.has_news = False
                self.pushes.note_cluster()

    def is_sound(self, value: bytes) -> bool:
        most = self.log.level_supported()
        return value_is_sound(self.config["cell_id"], value) and (most == LEVEL_MAX or operations_level(value) <= most)

    def on_frame(self, peer: int, frame: Frame) -> bool:
        if frame.type == STREAM_WATCHES:
            return self.pause.on_frame(peer, frame)
        if frame.type == PUBLISHED:
            return self.messages.on_frame(peer, frame)
        if frame.type == RECEIPT:
            return self.messages.on_receipt(peer, frame)
        if frame.type != COMPARE:
            return self.forwarding.on_frame(peer, frame)
        self.comparing.on_frame(peer, frame)
        return True

    def on_opening(self, walls: list[int], quorum: int) -> None:
        self.clock(self.times.now, self._wall_ms)  # it may have fetched a new offset a moment ago
        self.times.begin(walls, quorum, self.dbs.shared.lag_ms, self.batches.opened)
        self.log.note_master_clock(self.times.ahead_ms())

    def on_role(self) -> None:
        if self.dbs.shared.cluster.map:
            self.pushes.note_cluster()
        proxied.close_others(self.replies, self.batches.opened if self.log.serving() else 0)
        if self.log.serving():
            self.elections += 1
            self.replies.local.searched = 0
            self.times.is_used, self.times.number = True, self.batches.opened
            self.times.pass_log_time()
            self.log.note_master_clock(self.times.ahead_ms())
            self.pushes.has_new_epoch = True
        else:
            self.clustering.on_deposed()
            self.forwarding.end_marked()
            self.batches.fail_open(MASTER_CHANGED)
        self.held.on_role()
