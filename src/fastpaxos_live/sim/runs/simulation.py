"""One simulated run: the events of a cell in virtual time, driven by a seed, and the verdict on them."""

import gc
import traceback
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from dataclasses import replace
from heapq import heappop, heappush
from itertools import count
from random import Random
from time import process_time
from types import ModuleType
from typing import cast

from ...disk.startup import Started
from ...interfaces import Config, Replica
from ...spec.levels import LEVEL_MAX, LEVEL_MIN
from ...spec.limits import CLOCK_BOUND_MS, REPLICAS_MAX
from ..cell.clock import WALL_MS
from ..cell.disk import kept_lease_us
from ..cell.machine import Machine, founder_seat
from ..cell.members import Members
from ..cell.network import Network
from ..cell.node import Node
from ..cell.plan import Plan
from ..cell.replay import Replay
from ..cell.runtime import PART_BYTES
from ..cell.streams import Streams
from ..cell.world import Backup, Restart
from ..cell.writer import RETRY_US
from ..checks.excuses import Excuse
from ..checks.feed import Events, check_feed
from ..checks.history import Clocks, Log, applied_values, check_answers, check_scans
from ..checks.invariants import CellCheck, ReplicaView, Violation
from ..checks.levels import LevelCheck
from ..checks.linear import GaveUp, check_history
from ..checks.long_entry import check_long_entry
from ..checks.messages import Messages
from ..checks.model import Model
from ..checks.outcome import Happened, Outcome
from ..checks.progress import Progress
from ..checks.queues import Jobs
from ..checks.requests import FOREVER, TYPED_DATABASE, Request
from ..checks.restarted import RestartedCheck
from ..checks.sick import TimeCheck, check_slow_majority
from ..checks.tolerance import ToleranceCheck
from ..checks.trace import FAULT, Trace
from ..cluster.cells import Cells
from ..cluster.run import Run
from ..cluster.slips import ClumsyOperator
from ..faults.permanent import PERIODS, PERMANENT, draw_broken, pairs_cut, start_flapping
from ..faults.runbook import check_backup, restore
from ..faults.schedule import Schedule
from ..faults.settings import trial_problem
from ..faults.slips import Operator
from ..faults.upgrade import ask_to_finish, may_finish, upgrade_outdated
from ..load.clients import Client
from ..load.open_loop import new_client
from ..load.operators import operator_clients
from ..load.proxied import proxied_clients
from ..load.pushes import pushed_clients
from ..load.queues import typed_clients
from ..load.selection import possible
from ..load.steady import SteadyClient
from ..load.watchers import Watcher
from .plans import draw_plan

HEAL = 0.65  # part of the time after which faults stop
LOAD = 0.85  # part of the time after which clients send no new requests
LIVENESS_US = 12_000_000  # from the end of the faults until the cell must be healthy
PROGRESS_US = 20_000_000  # under a steady load: from the end of the faults to catch-up and compaction
BROKEN_US = 8_000_000  # more for each replica that stays broken: clients notice only by time-outs
SETTLE_SYNCS = 8  # besides, with a disk that is slow for its lease: those of an election and a take-over
SETTLE_LEASES = 5  # from the end of the faults: time for the elections that they caused
CHANGES_MAX = 1  # of the mastership after that, until the end of the run
WATCH_LEASES = 15  # from the end of the faults, at least, if a minority stays broken
SEARCH_EVERY = 4  # one seed in this many is also checked by `linear.py`
STEP_US = 50_000  # between two checks whether the cell is healthy
SECOND_PHASE_S = 1.0  # of load after `recover` or `restore`; it goes on until all replicas have rebuilt
SECOND_PHASE_FAULTS = ("upgrade", "downgrade", "finish", "wipe_majority")  # besides crashes, if the first had them
LATE_LEASES = 3  # by which the first start of a replica may be late, if the cell waits for it
GARBAGE = 200_000, 20, 20  # thresholds of Python's collector: a run makes many objects, and hardly any cycles


@contextmanager
def seldom_collected() -> Iterator[None]:
    """Collect garbage rarely: otherwise Python's collector takes a tenth of a run."""
    usual = gc.get_threshold()
    gc.set_threshold(*GARBAGE)
    try:
        yield
    finally:
        gc.set_threshold(*usual)


class Simulation:
    """A cell, its clients and its faults.

    `core` is the module that has the `Replica` to drive. `show` takes the lines of the trace, with `rows` also those of
    the rows taken. `takes` chooses among the faults.
    """

    # CPython is slow to find the attributes and methods of an object with more than 30 attributes in its dictionary.
    __slots__ = (
        "__dict__", "_events", "_sequence", "around", "backups", "broken", "cell_id", "check", "clients", "completed",
        "core", "count", "count_reply", "drift_ppm_max", "elected", "end", "faults", "faulty", "fetched_at",
        "finished_in", "happened", "hash_seed", "heal_at", "history", "jobs", "levels", "load_until", "members",
        "messages", "network", "new_replica", "nodes", "note_fault", "now", "outcome", "plan", "pushed", "random",
        "restart", "seed", "streams", "trace", "watchers", "written",
    )  # fmt: skip

    node_type = Node

    def __init__(
        self, seed: int, core: ModuleType, seconds: float = 10.0, show: Callable[[str], None] | None = None,
        draw: Callable[[Random], Plan] = draw_plan, rows: bool = False, takes: Callable[[str], bool] | None = None,
    ) -> None:
        self.seed = seed
        self.random = Random(f"{seed} world")
        self.plan = draw(Random(seed))
        if seed % 4 == 2 and not self.plan.sub_leases:
            self.plan = replace(self.plan, quorum_reads=True)
        elif seed % 2 and not self.plan.quorum_reads:
            self.plan = replace(self.plan, sub_leases=True)
        self.core = core
        self.new_replica: Callable[[Config], Replica] = core.Replica
        self.around: Callable[[], AbstractContextManager[None]] = getattr(core, "around", nullcontext)  # planted bugs
        self.outcome = Outcome(seed)
        self.count = self._counter(self.outcome.faults)
        self.count_reply = self._counter(self.outcome.replies)
        self.now = 0
        self.end = int(seconds * 1e6)
        self.heal_at = int(seconds * 1e6 * HEAL)
        self.fetched_at = 0
        self.load_until = FOREVER if self.plan.steady_us else int(seconds * 1e6 * LOAD)
        self.faulty = True
        self.completed = 0
        self.active_seconds: set[int] = set()
        self.elected: list[tuple[int, int]] = []  # when a replica began to serve, and which one
        self.broken: dict[int, str] = {}  # replicas that stay broken when the faults end, and how
        self.drift_ppm_max = max(map(abs, self.plan.drift_ppm))
        self.happened: list[Happened] = []
        self.history: list[Request] = []
        self.written: list[list[bytes]] = [[] for _ in range(self.plan.replicas + 1)]  # by machine: groups for the disk
        self.trace = Trace(show, rows)
        self.check = CellCheck(
            self.plan.replicas, lambda master, sent: self.nodes[master].relies_us(sent),
            self._exceeds if self.plan.lease_percent or self.plan.changes else None)
        self.levels = LevelCheck()
        self.times = TimeCheck(self)
        self._offsets = [0]  # of the clock, in the log
        self.finished_in: int | None = None
        self.cell_id = self.random.getrandbits(64) | 1
        self.hash_seed = Random(f"{seed} hash").getrandbits(64)
        self._events: list[tuple[int, int, Callable, tuple]] = []
        self._sequence = count()  # events at the same time are called in the order in which they were scheduled
        self.backups: list[Backup] = []
        self.restart: Restart | None = None  # what the last `recover` has left
        self._build(takes)

    def _build(self, takes: Callable[[str], bool] | None) -> None:
        self.network = Network(self, self.plan.replicas)
        self.members = Members(self)
        self.check.chosen.on_members = self.members.choose
        self.nodes: list[Node] = cast("list[Node]", [None])  # by number
        self.nodes += [self.node_type(self, id, Machine(founder_seat(id))) for id in range(1, self.plan.replicas + 1)]
        self.streams = Streams(self)
        self.clients = [new_client(self, id) for id in range(1, self.plan.clients + 1)]
        self.clients += [SteadyClient(self, self.plan.clients + 1)] if self.plan.steady_us else []
        self.jobs = Jobs(phase=len(self.check.values))
        self.clients += typed_clients(self, len(self.clients) + 1, self.jobs)
        self.watchers = [Watcher(self, len(self.clients) + id) for id in range(1, self.plan.watchers + 1)]
        self.messages = Messages()
        self.pushed = pushed_clients(self, len(self.clients) + 1, self.messages)
        if self.plan.operators_us:
            self.pushed += operator_clients(self, len(self.clients) + len(self.pushed) + 1, self.messages)
        if self.plan.proxy:
            recorded, others = proxied_clients(self, len(self.clients) + len(self.pushed) + 1, self.messages)
            self.clients[recorded.id - 1], self.pushed = recorded, self.pushed + others
        self.faults = Schedule(self, takes)
        self.note_fault: Callable[[str, str], None] = self.faults.note

    def place(self, number: int) -> Node:
        """Return the machine with that number, which need not be installed."""
        while len(self.nodes) <= number:
            self.written.insert(len(self.nodes), [])
            self.check.views.append(ReplicaView(len(self.nodes)))
            self.nodes.append(self.node_type(self, len(self.nodes)))
        return self.nodes[number]

    def replace(self, id: int, machine: Machine) -> Node:
        """Install a machine with an empty disk for that id. The one that had it goes on under another number."""
        old = self.place(id)
        if old.name:
            was_running = old.replica is not None
            old.crash()
            number = old.id = self.place(max(len(self.nodes), REPLICAS_MAX + 1)).id
            self.nodes[number], self.written[number], self.written[id] = old, self.written[id], []
            self.check.renumber(id, number)
            self.network.renumber(id, number)
            self.broken.pop(id, None)
            if was_running:
                self.after(1000, old.start)
        node = self.nodes[id] = self.node_type(self, id, machine)
        node.disk.enter(make=True)
        return node

    @staticmethod
    def _counter(counts: Counter[str]) -> Callable[[str], None]:
        def count(kind: str) -> None:
            counts[kind] += 1

        return count

    # --- events
    def at(self, time: int, call: Callable, *arguments: object) -> None:
        """Schedule a call at that true time (us), or now if it has passed."""
        now = self.now
        heappush(self._events, (time if time > now else now, next(self._sequence), call, arguments))

    def after(self, delay: int, call: Callable, *arguments: object) -> None:
        """Schedule a call after that many microseconds."""
        heappush(self._events, (self.now + delay, next(self._sequence), call, arguments))

    def _advance(self, until: int) -> None:
        events = self._events
        while events[0][0] <= until:
            self.now, _, call, arguments = heappop(events)
            call(*arguments)
        self.now = until

    def _exceeds(self, replica: int, master: int, sent: int) -> bool:
        node, other = self.nodes[master], self.nodes[replica]
        # Where a fault damaged the files, they differ from the state that the process wrote.
        kept = other.data_dir.meta.lease_us if other.damage else kept_lease_us(other.disk)
        return node.is_of_this_run(sent) and node.lease_us > kept

    def _settled_at(self) -> int:
        # A disk that was full counts as full until its replica tries again. A master may need the replica that ends.
        full = {"disk_full", "all_full"} & self.plan.faults.keys()
        healthy = max(self.heal_at, self.fetched_at, self.members.changed_at)
        sync_us = max(self.plan.slow, default=0) * self.plan.disk_us[1]
        healthy += SETTLE_SYNCS * sync_us if 2 * sync_us > self.plan.lease_us else 0
        return healthy + SETTLE_LEASES * self.plan.silence_us_max + (RETRY_US if full else 0)

    def is_settled(self, since: int) -> bool:
        """Return whether the cell was healthy at `since` (us), and had been for a while, under the current master."""
        settled = self._settled_at()
        is_healthy = (
            not self.faulty and since > settled and not self.plan.doomed and not self.broken
            and not self.members.request and not self.members.possible()
            and self.elected[-1:] < [(settled, 0)] and not any(node.damage for node in self.nodes[1:])
        )  # fmt: skip
        if is_healthy and all(node.served_at < self.heal_at for node in self.nodes[1:]):
            patient_until = max(node.writer.patient_until for node in self.nodes[1:])
            if self.plan.loss or since < patient_until + self.plan.silence_us_max:
                self.outcome.excuses.add(Excuse.LOST_FRAMES if self.plan.loss else Excuse.SLOW_ELECTION)
                return False
        return is_healthy

    def count_election(self, replica: int) -> None:
        """Record that a replica began to serve."""
        self.outcome.elections += 1
        self.elected.append((self.now, replica))
        self.streams.elected(replica)
        self.times.elected(self.nodes[replica])

    def check_clock(self, replica: int) -> None:
        """Check the clock of a master after its turn."""
        self.times.served(self.nodes[replica])

    # --- a run
    def run(self) -> Outcome:
        """Run the simulation to its end. Errors are in the outcome; it never raises."""
        began = process_time()
        outcome = self.outcome
        try:
            with seldom_collected(), self.around():
                self._run()
        except Violation as violation:
            outcome.violation = str(violation)
        except Exception as error:
            outcome.raised = type(error).__name__
            outcome.violation = f"a replica raised {outcome.raised}: {error}"
            outcome.details = traceback.format_exc()
        for node in self.nodes[1:]:
            node.count_rows()
        if outcome.violation:
            outcome.schedule = self.happened
        outcome.operations = self.completed
        outcome.active_seconds = len(self.active_seconds)
        outcome.instances = max(self.check.values, default=0)
        outcome.virtual_seconds = self.now / 1e6
        outcome.cpu_seconds = process_time() - began
        outcome.trace_hash = self.trace.digest()
        return outcome

    def _start(self) -> ToleranceCheck:
        self._format_disks()
        for node in self.nodes[1:]:
            is_late = self.plan.always_new and self.random.random() < 0.3
            self.after(int(self.random.random() * (LATE_LEASES * self.plan.lease_us if is_late else 5000)), node.start)
        for client in self._askers():
            self.after(int(self.random.random() * self.plan.lease_us), client.start)
        for pushed in self.pushed:
            self.after(self.plan.lease_us, pushed.start)
        self.faults.start()
        tolerance = ToleranceCheck(self)
        tolerance.start()
        return tolerance

    def _run(self) -> None:
        if self.plan.cells:
            return _Cluster(self).run()
        tolerance = self._start()
        self._advance(self.heal_at)
        self._heal()
        if self.plan.steady_us:
            self._await(Progress(self).missing, PROGRESS_US, "no progress under load")
            self.load_until, self.end = self.now, max(self.end, self.now)
        self._advance(self.end)
        patience = LIVENESS_US + len(self.broken) * BROKEN_US
        if self.plan.steady_us:
            patience += self.load_until - self.heal_at
        if self.broken:  # a flapping one may be master, and cut off just now
            patience = max(patience, self.end - self.heal_at + int(PERIODS[1] * self.plan.silence_us_max))
        if not self.plan.doomed:
            backlog = [request for client in self.clients for request in client.asked]
            self._await(
                lambda: self._problem() or tolerance.missing() or self.times.missing(), patience, "not live",
                lambda: self._transfer_us() + self._backlog_us(backlog))
            self._check_churn()
            voters = self.members.voters
            lost = [id for id in voters if id in self.broken or self.nodes[id].damage]
            if len(lost) > (len(voters) - 1) // 2:
                raise Violation(f"bug in the simulator: {lost} are permanently broken, more than a minority")
        for node in self.members.nodes():
            if node.replica is not None and not node.damage:
                node.revive()
        self._check_answers()
        if not (self.plan.doomed or self.broken or self.restart or self.backups):
            self._check_slowed()
        if self.restart is not None:
            SecondPhase(self, self.restart).check_all()
        if self.backups:
            SecondPhase(self, restore(self, self.backups[-1])).check_all()
        if self.plan.slips:
            Operator(self).run(self.plan.slips)
        if self.plan.repairs:
            ClumsyOperator(self).run(self.plan.repairs)

    def _check_slowed(self) -> None:
        if self.plan.long_entry:
            self._advance(max(self.now, self._settled_at()))
            self.fetched_at = FOREVER  # the cell is not settled any more
            check_long_entry(self, self._advance)
        if self.plan.slow_sync_us:
            self.fetched_at = FOREVER
            check_slow_majority(self, self._advance)

    def _await(
        self, missing: Callable[[], str | None], patience: int, verdict: str, excused: Callable[[], int] = int
    ) -> None:
        # Runs until nothing is missing, for at most `patience` (us) after the last fault, and the longest excuse.
        allowed = patience
        while problem := missing():
            allowed = max(allowed, patience + excused())
            if self.now >= self.heal_at + allowed:
                raise Violation(f"{verdict} {allowed / 1e6:.0f} s after the last fault: {problem}")
            if self.now >= self.heal_at + patience:
                self.outcome.excuses.add(Excuse.TRANSFER_OR_BACKLOG)
            self._advance(self.now + STEP_US)

    def _transfer_us(self) -> int:
        # Returns the time for one transfer of the largest snapshot under way. Parts are tiny here, and each costs its
        # receiver a write and a pause that is as long.
        sizes = [node.host.transfers.receiver.size for node in self.nodes[1:] if node.replica is not None]
        return max(sizes, default=0) // PART_BYTES * 2 * self.plan.disk_us[1]

    def _backlog_us(self, backlog: list[Request]) -> int:
        # Returns the time that the cell has needed for the requests that were unanswered when the run should have
        # ended: until the last success, and no more than a write may take for each. So a lasting stall gains none.
        times = [request.answered for request in backlog if request.answered != FOREVER]
        return min(max(times, default=self.end) - self.end, len(times) * self.plan.write_us())

    def _format_disks(self) -> None:
        for node in self.nodes[1:]:
            if not node.program.starts_as_new:
                node.format()

    def _heal(self) -> None:
        # Faults stop. Everything broken is repaired within a moment, except for a minority that stays broken in some
        # runs.
        self.faulty = False
        random, members = Random(f"{self.seed} broken"), self.members
        voters = [self.place(id) for id in members.voters]
        sound = [node.id for node in voters if not node.damage and not node.is_non_voting()]
        needs_all = self.plan.steady_us or self.plan.always_new and not self.check.values
        needs_all = needs_all or "crash_wait_s" in self.plan.limits  # majorities wait for longer than the run
        drawn = {} if needs_all else draw_broken(random, sound, min(map(members.spare, members.configurations())))
        self.broken = {replica: kind for replica, kind in drawn.items() if self.faults.takes(f"{PERMANENT}#{replica}")}
        self.network.heal(pairs_cut(random, self.broken, len(self.nodes) - 1))
        upgrade_outdated(self)
        members.repair()
        for node in self.nodes[1:]:
            if node.drain:
                node.drain.cut_short()
            node.dying = node.turns.stall = node.disk.trouble = node.writer.before_read = None
            if node.disk_slow_until:
                node.disk_slow_until = 0
                node.writer.hurry()
            node.resume()
            node.clock.resume()
            if self.broken.get(node.id) == "down":
                node.down_for_good = True
                node.crash()
            if node.damage and (len(voters) > 2 or node not in voters) and not self.plan.doomed:
                node.crash()  # it may not have noticed; its next start does, and it rebuilds
            self.after(1000, node.start)
        for replica, kind in self.broken.items():
            self.count(f"{PERMANENT}_{kind}")
            self.faults.note(f"{PERMANENT}#{replica}", kind)
            if kind == "flapping":
                start_flapping(self, random, replica)
            self.end = max(self.end, self.heal_at + WATCH_LEASES * self.plan.silence_us_max)

    def _check_churn(self) -> None:
        # A broken minority must not disturb the others: they keep their master. A broken replica that is master, loses
        # the mastership and comes back disturbs no other one.
        settled = self._settled_at()
        changes = sum(time > settled and replica not in self.broken for time, replica in self.elected)
        if changes > CHANGES_MAX:
            raise Violation(f"the mastership changed {changes} times since {settled / 1e6:.6f}, without a fault")

    def _askers(self) -> list[Client | Watcher]:
        return [*self.clients, *self.watchers]

    def _trial_problem(self) -> str | None:
        return trial_problem(self.nodes[1:]) if "trial" in self.plan.faults else None

    def _problem(self) -> str | None:
        for client in self._askers():
            if not client.done:
                return f"client {client.id} waits for answers"
        if problem := self.members.problem() or self._trial_problem():
            return problem
        serving = [node.id for node in self.nodes[1:] if node.serving]
        if len(serving) != 1:
            return f"{len(serving)} replicas serve"
        cut = self.network.blocked
        well = [node.id for node in self.members.nodes() if node.id not in self.broken and not node.damage]
        near = [id for id in well if (id, serving[0]) not in cut and (serving[0], id) not in cut]
        views = [self.check.views[id] for id in near]
        if not views:
            return f"no replica hears the master {serving[0]}"
        voters = [id for id in near if id in self.members.voters]
        if rebuilding := [id for id in voters if self.nodes[id].is_non_voting()]:
            return f"replicas {rebuilding} are rebuilding, and do not vote yet"
        if min(view.applied for view in views) < max(view.committed for view in views):
            return f"replicas have applied {[view.applied for view in views]}"
        if wrong := [id for id in near if self.nodes[id].memory.values]:
            return f"replicas {wrong} have not detected their corrupted values"
        stores = [id for id in self.members.voters if not self.place(id).is_witness]
        has_majority = len({*voters} & {*stores}) > len(stores) // 2 + 1  # without the one that is wrong
        if (wrong := [id for id in near if self.nodes[id].memory.sum]) and has_majority:
            return f"replicas {wrong} go on though their state diverges from the majority"
        return self._unfinished(self.nodes[serving[0]])

    def _unfinished(self, master: Node) -> str | None:
        # A finish may be lost with the mastership in which it began. The operator then repeats it.
        if master.program.level == LEVEL_MAX:
            return None
        if self.finished_in is None:
            return "the new cell lacks the highest level" if self.levels.is_born_latest else None
        is_lost = self.finished_in != self.check.views[master.id].reigns
        if is_lost and may_finish(master):
            self.count("finish_repeated")
            against = ask_to_finish(self, master)
            if against and (self.broken or all(self.nodes[id].refused for id in against)):
                self.outcome.excuses.add(Excuse.FINISH_LACKS_VOTER)
                return None
        return f"the upgrade is not finished at replica {master.id}"

    def _check_answers(self) -> None:
        # The replay of the log decides; the search is a second opinion, if it finishes.
        log, history = self._applied_log(), list(possible(self.history))
        self._offsets = log.model.offsets
        problem = self.jobs.check(history, log) or check_answers(history, log, self._clocks())
        problem = problem or check_scans(history, log)
        if problem := problem or self._check_state(log.model) or self._check_feed(log) or self._search(history):
            raise Violation(problem)
        self.messages.check_log(log.published)
        for client in self.pushed:
            client.check()
        for backup in self.backups:
            check_backup(self, backup, log)

    def _check_feed(self, log: Log) -> str | None:
        if not isinstance(log.model, Events):
            return None
        taken = [one for watcher in self.watchers for one in watcher.taken]
        followed = [one for watcher in self.watchers for one in watcher.followed]
        return check_feed(log.model, log.applied_at, taken, followed)

    def _applied_log(self, given: int = 0) -> Log:
        values = applied_values(self.written, self.check.values)
        self.levels.check_log(values)
        model = Events((), self.hash_seed, self.plan.typed_resp) if self.watchers else None
        return Log(values, self.check.applied_at, given, self.plan.typed_resp, model)

    def _search(self, history: list[Request]) -> str | None:
        history = [request for request in history if request.database != TYPED_DATABASE]  # it knows only strings
        is_searched = self.seed % SEARCH_EVERY == 0 and not self.plan.eviction  # only the log shows evictions
        try:
            return check_history(history, self._expiry_error_us()) if is_searched else None
        except GaveUp:
            self.outcome.searches_given_up += 1
            self.outcome.excuses.add(Excuse.SEARCH_GIVEN_UP)
            return None

    def _check_state(self, model: Model) -> str | None:
        # Each replica that applied the whole log must hold the same as the model. Their state sums agree, so a few
        # numbers are enough.
        known = {
            "instance_applied": len(self.check.values), "keys": len(model.entries), "epoch": model.epoch,
            "keys_expiring": sum(deadline > 0 for _, deadline, _ in model.entries.values()), "time_ms": model.time_ms,
            "sessions": len(model.sessions),
        }  # fmt: skip
        for node in self.nodes[1:]:
            status = node.replica.status() if node.replica is not None and not node.is_witness else known
            if status["instance_applied"] == known["instance_applied"]:
                wrong = {name: (status[name], value) for name, value in known.items() if status[name] != value}
                if wrong:
                    return f"replica {node.id} and the model differ: {wrong}"
        return None

    def _clocks(self) -> Clocks:
        # The clocks of a majority limit how far ahead the log time may be. Those of a minority don't count, except
        # for the bound up to which a new master believes its clock.
        plan = self.plan
        ahead = sorted((node.clock.wall_ahead_ms for node in self.nodes[1:] if node.name), reverse=True)
        agreed = ahead[self.members.fewest // 2]
        # To a candidate that is paused while promises wait for it, the clocks of the others look slow.
        held_up_ms = max(node.held_up_us for node in self.nodes[1:]) // 1000
        behind_ms = max(node.clock.wall_behind_ms for node in self.nodes[1:])
        # After a restart of all, the log time goes on from the wall clocks less an offset. A copied clock lags.
        # The run may end before a master's lag has become an offset.
        offset_ms = max(*self._offsets, self.times.owed_offset_ms())
        behind_ms += offset_ms + CLOCK_BOUND_MS * (ahead[0] + behind_ms > CLOCK_BOUND_MS)
        return Clocks(
            wall_ms=WALL_MS,
            ahead_ms=min(ahead[0], agreed + CLOCK_BOUND_MS) - min(self._offsets),
            behind_ms=behind_ms + max(0, held_up_ms - CLOCK_BOUND_MS),
            drift_ppm=self.drift_ppm_max,
            offset_ms=-min(self._offsets),
            late_us=max(plan.write_timeout_us, *plan.timeouts_us, 2_000_000 if plan.changes else 0) * 11 // 10
            + 3 * plan.lease_us_max,
        )

    def _expiry_error_us(self) -> int:
        # The log time may run ahead of true time by the spread of the wall clocks, and by the drift since the
        # start.
        clocks = self._clocks()
        wall_error_ms = clocks.ahead_ms + clocks.behind_ms
        return 2 * wall_error_ms * 1000 + self.now * 2 * self.drift_ppm_max // 1_000_000 + 20_000


class _Rejoining(Node):
    def forget(self, lost: str) -> None:
        if self.is_non_voting():  # it may have met a stale replica first, and adopted the abandoned generation
            self.damage, self.sure = "recover", False
        super().forget(lost)


class SecondPhase(Simulation):
    """The cell of a run that has passed, started again on the disks that `recover` or `restore` has left.

    It has new clients, and processes crash. The clocks are right, and no earlier than the log time.
    """

    node_type = _Rejoining

    def __init__(self, first: Simulation, restart: Restart) -> None:
        self._first, self._restart = first, restart
        replicas, ahead_ms = first.plan.replicas, max(0, restart.time_ms - WALL_MS)
        faults = {kind: mean // 2 for kind, mean in first.plan.faults.items() if kind in SECOND_PHASE_FAULTS}
        plan = replace(
            first.plan, faults={"crash": 4 * first.plan.lease_us, **faults}, drift_ppm=(0,) * replicas,
            wall_offset_ms=(ahead_ms,) * replicas, program_level=max(first.plan.program_level, restart.level), slips=0,
            long_entry=False,  # a recovered witness has to start as a full replica
            witnesses=tuple(id for id in first.plan.witnesses if id in restart.stale or not restart.stale))
        super().__init__(first.seed, first.core, SECOND_PHASE_S, draw=lambda _: plan)

    def _build(self, takes: Callable[[str], bool] | None) -> None:
        first, restart = self._first, self._restart
        self.cell_id, self.hash_seed, self.trace = first.cell_id, first.hash_seed, first.trace
        self.happened, self.outcome.excuses = first.happened, first.outcome.excuses
        self.check = check = RestartedCheck(self.check, first.check, restart.kept, restart.stale)
        self.written += [check.groups, *first.written]
        self._stale = check.stale
        self.levels = LevelCheck(max(restart.level, LEVEL_MIN), check.stale)
        super()._build(lambda name: not name.startswith(PERMANENT) and first.faults.takes(name))
        for watcher, before in zip(self.watchers, first.watchers, strict=True):
            watcher.cursor, watcher.doubts_damaged = before.cursor, True

    def _format_disks(self) -> None:
        restart = self._restart
        for node in self.nodes[1:]:
            node.is_installed = False
        for id, disk in restart.disks.items():
            node, before = self.place(id), self._first.nodes[id]
            node.disk, node.boots, node.kernel, node.is_installed = disk, before.boots, before.kernel + 1, True
            if restart.machines is not None:
                node.machine = restart.machines[id]
            if node.id in self._stale:
                node.damage, node.sure, node.starts, node.offline = self._restart.cause, False, 1, True
                self.after(int(self.random.random() * 2 * self.plan.lease_us), self._let_start, node)
        self.members.hear(restart.known)

    def _let_start(self, node: Node) -> None:
        node.offline = False
        node.start()

    def _problem(self) -> str | None:
        stale = sorted(id for id in self._stale if self.nodes[id].is_member())
        return f"replicas {stale} do not rebuild" if stale else super()._problem()

    def _settled_at(self) -> int:
        return FOREVER  # each replica that votes again ends a mastership

    def _applied_log(self, given: int = 0) -> Log:
        return super()._applied_log(self._restart.instances)

    def _search(self, history: list[Request]) -> str | None:
        return None  # it assumes an empty store at the start

    def check_all(self) -> None:
        """Run to the end. Raises Violation."""
        self.faults.note(self._restart.cause, "the second phase begins")
        try:
            self._run()
        except Violation as violation:
            raise Violation(f"after {self._restart.cause}: {violation}") from None
        self._first.count("second_phase")


class _ClusterNode(Node):
    def _start_host(self) -> Started[Replay]:
        started = super()._start_host()
        cast(_InCluster, self.world).cells.attach(self)
        return started


class _InCluster(Simulation):
    """A cell of a cluster. It has its own faults and checks, and no clients of its own."""

    node_type = _ClusterNode

    def __init__(self, whole: Simulation, cells: Cells, number: int) -> None:
        self._whole, self.cells = whole, cells
        random, show = Random(f"{whole.seed} cell {number}"), whole.trace.show
        shift_ms = random.choice((0, 50, 400)) * random.choice((-1, 1))
        plan = replace(whole.plan, clients=0, wall_offset_ms=tuple(ms + shift_ms for ms in whole.plan.wall_offset_ms))
        super().__init__(
            random.getrandbits(40), whole.core, whole.end / 1e6, show and (lambda line: show(f"c{number}{line}")),
            lambda _: plan, whole.trace.with_rows, whole.faults.takes)

    def _build(self, takes: Callable[[str], bool] | None) -> None:
        whole = self._whole
        self._events, self._sequence, self.happened = whole._events, whole._sequence, whole.happened
        self.outcome, self.count = whole.outcome, whole.count
        super()._build(takes)


class _Cluster:
    """Runs `Plan.cells` cells in place of a simulation's own, on its events."""

    def __init__(self, whole: Simulation) -> None:
        self._whole, self._cells = whole, Cells(whole.seed)
        self._all = [_InCluster(whole, self._cells, number) for number in range(1, whole.plan.cells + 1)]
        self._cells.all += self._all

    def _advance(self, until: int) -> None:
        events, worlds = self._whole._events, (self._whole, *self._all)
        while events[0][0] <= until:
            now, _, call, arguments = heappop(events)
            for world in worlds:
                world.now = now
            call(*arguments)
        for world in worlds:
            world.now = until

    def _has_right_clocks(self) -> bool:
        return sum(cell._expiry_error_us() for cell in self._all) < 2_000_000

    def run(self) -> None:
        whole, cells = self._whole, self._all
        try:
            tolerances = [cell._start() for cell in cells]
            run = Run(self._cells, whole.seed)
            self._advance(whole.heal_at)
            for cell in cells:
                cell._heal()
                for node in cell.nodes[1:] if "walls_set" in cell.plan.faults else ():  # or no last move could succeed
                    cell.after(cell.plan.lease_us_max, node.clock.set_wall, 0)
            self._advance(max(cell.end for cell in cells))
            until = whole.now + 2 * LIVENESS_US + sum(len(cell.broken) for cell in cells) * BROKEN_US
            while problem := (
                run.missing(self._has_right_clocks) or next(filter(None, (cell._problem() for cell in cells)), None)
                or next(filter(None, (tolerance.missing() for tolerance in tolerances)), None)
            ):
                if whole.now >= until:
                    raise Violation(f"not live {(until - whole.heal_at) / 1e6:.0f} s after the last fault: {problem}")
                self._advance(whole.now + STEP_US)
            for cell in cells:
                cell.levels.check_log(applied_values(cell.written, cell.check.values))
        finally:
            for cell in cells:
                whole.completed += cell.completed
                whole.active_seconds |= cell.active_seconds
                whole.trace.event(whole.now, 0, FAULT, 0, 0, cell.trace.digest().encode())
                for node in cell.nodes[1:]:
                    node.count_rows()
