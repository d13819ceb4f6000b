"""Producers and blocking consumers of job queues, at any replicas. `checks/queues.py` judges them.

A consumer is patient: it keeps its connection through any fault, as long as its process lives. So a lost wake-up is not
hidden by a new request. Only now and then it leaves in the middle of a wait, as a client that dies.

Numbered jobs go to a list, a sorted set and a stream, some just when a consumer begins to wait. In 40 % of the runs of
the plan `queues` all jobs are pushed at that moment, the master's replies are held up, and each queue has one consumer,
so nothing makes up for a lost wake-up.
"""

from typing import TYPE_CHECKING

from ..cell.link import Error
from ..checks.handover import is_undisturbed
from ..checks.invariants import Violation
from ..checks.queues import GROUP, QUEUES, Jobs, Queue
from ..checks.requests import FOREVER, Request
from .clients import Client
from .collections import TOGETHER_SHARE, CollectionClient, TypedClient

if TYPE_CHECKING:
    from ..cell.world import World

DIES = 0.04  # probability that a waiting consumer leaves, in each lease
RACES = 0.3  # probability that a job is pushed just when a consumer begins to wait
HOUR_MS = 3_600_000
PATIENCE_LEASES = 3  # for a consumer of a healthy cell to get a job that is there


def _words(form: str, **words: bytes) -> list[bytes]:
    return [words[word[1:]] if word[0] == "$" else word.encode() for word in form.split()]


class Producer(TypedClient):
    """Adds jobs to all queues of the run, mostly one at a time: then the consumers wait most of the time."""

    def __init__(self, world: World, id: int, jobs: Jobs) -> None:
        super().__init__(world, id, world.plan.jobs_us)
        self.jobs = jobs

    def _batch(self) -> list[Request]:
        pushes = [*map(self._push, self.random.choices(self.jobs.queues, k=self.random.choice((1, 1, 1, 2, 5))))]
        return [self._together(pushes)] if self.random.random() < TOGETHER_SHARE else pushes

    def _push(self, queue: Queue) -> Request:
        form = self.random.choice(queue.pushes)
        return self._typed(*_words(form, q=queue.key, job=self.jobs.new(), n=b"%d" % self.random.randrange(9)))

    def _all_keys(self) -> list[Request]:
        return [self._typed(b"EXISTS", *(queue.key for queue in self.jobs.queues))]


class Racer(Producer):
    """Pushes only on request, so that its job meets a consumer's first try: that is when a wake-up gets lost."""

    def __init__(self, world: World, id: int, jobs: Jobs) -> None:
        super().__init__(world, id, jobs)
        self._queue, self.done = jobs.queues[0], True

    def push(self, queue: Queue) -> None:
        """Push a job now, unless the last one is still under way."""
        if not self.asked:
            self._queue = queue
            self.start()

    def _think(self) -> int:
        return FOREVER

    def _batch(self) -> list[Request]:
        return [self._push(self._queue)]


class Consumer(TypedClient):
    """Takes jobs from one queue. The end of a run does not wait for it."""

    def __init__(self, world: World, id: int, jobs: Jobs, queue: Queue, racer: Racer) -> None:
        super().__init__(world, id, world.plan.jobs_us // 4)
        self.jobs, self.queue, self.racer, self.done = jobs, queue, racer, True
        self._lacks_group = False
        self._waited: Request | None = None  # the blocking request that it has sent last

    def start(self) -> None:
        # A connection that ends during a pause starts it a second time, and a request behind a wait can't time out.
        if not self.asked:
            super().start()

    def _batch(self) -> list[Request]:
        if self._lacks_group:
            self._lacks_group = False
            return [self._typed(b"XGROUP", b"CREATE", self.queue.key, GROUP, b"0", b"MKSTREAM")]
        # The spelling of the time-out makes each request differ from all others.
        random, self.writes = self.random, self.writes + 1
        number = self.writes * 64 + self.id
        ms = random.choice((0, 0, HOUR_MS, random.randint(1, 3 * self.world.plan.lease_us // 1000)))
        seconds = b"%d.%03d0000%d" % (*divmod(ms - 1, 1000), number) if ms else b"0e%d" % number
        form = random.choice(self.queue.takes)
        words = _words(form, q=self.queue.key, group=GROUP, me=b"c%d" % number, s=seconds, ms=b"%d" % ms)
        behind = [self._typed(b"EXISTS", self.queue.key)] * (random.random() < 0.3)
        return [self._typed(*words), *behind]

    def _all_keys(self) -> list[Request]:
        return [self._typed(b"EXISTS", self.queue.key)]

    def _ask(self, requests: list[Request]) -> None:
        super()._ask(requests)
        self._waited = next((request for request in requests if request.waits_ms() is not None), None)
        if self._waited is not None:
            self.world.after(self.world.plan.lease_us, self._look, self._waited)
            if self.random.random() < RACES or self.world.plan.races:
                self.world.after(self.random.randrange(2 * self.world.plan.delay_us[1]), self.racer.push, self.queue)
            if self.world.plan.races and self.world.faulty and not is_undisturbed(self.world):
                # The replica may then apply the push before it hears that the try has found nothing.
                self.world.network.hold_replies(self.link.node.id, self.random.randrange(self.world.plan.lease_us // 2))

    def _answered(self, request: Request, reply: object) -> None:
        super()._answered(request, reply)
        self._lacks_group |= isinstance(reply, Error) and reply.startswith((b"NOGROUP", b"UNBLOCKED"))

    def _on_timeout(self, batch: int) -> None:
        if batch == self.batch and self._waited in self.asked:
            self.world.after(self.world.plan.answer_us, self._on_timeout, batch)
        else:
            super()._on_timeout(batch)

    def _patience_us(self) -> int:
        plan = self.world.plan
        return plan.answer_us if plan.may_overload() else PATIENCE_LEASES * plan.lease_us_max

    def _is_healthy(self, since: int, node: object) -> bool:
        world = self.world
        is_calm = is_undisturbed(world) and since > world.elected[0][0]
        return (is_calm or world.is_settled(since)) and node in world.members.nodes()

    def _look(self, request: Request) -> None:
        world, link = self.world, self.link
        if request not in self.asked:
            return
        if link.dead:
            return self.on_closed(link)
        since, ms = world.now - self._patience_us(), request.waits_ms()
        if since > request.asked and self._is_healthy(since, link.node):
            if ms and since > request.asked + ms * (1000 + world.plan.drift_bound_ppm // 500):
                raise Violation(f"{request} still waits at replica {link.node.id}, long after its time-out")
            self.jobs.waits.append((request, since, world.now))
        if self.random.random() < DIES and world.now < world.load_until:
            world.after(self._patience_us(), self._note_gone, request, world.now, link.node)
            world.count("consumer_died")
            self._next_node()
            return self._leave()
        world.after(world.plan.lease_us, self._look, request)

    def _note_gone(self, request: Request, since: int, node: object) -> None:
        if request.once is None and self._is_healthy(since, node):
            self.jobs.gone.append((request, self.world.now))


def typed_clients(world: World, first_id: int, jobs: Jobs) -> list[Client]:
    """Return the clients of a plan with collections or queues."""
    plan, ids = world.plan, iter(range(first_id, FOREVER))
    clients: list[Client] = [CollectionClient(world, next(ids)) for _ in range(2 if plan.collections_us else 0)]
    if plan.jobs_us:
        jobs.queues = [QUEUES[name] for name in plan.queues]
    if plan.jobs_us and plan.races:  # neither a later job nor another consumer makes up for a lost wake-up
        for queue in jobs.queues:
            racer = Racer(world, next(ids), jobs)
            clients += [racer, Consumer(world, next(ids), jobs, queue, racer)]
    elif plan.jobs_us:
        racer = Racer(world, next(ids), jobs)
        clients += [racer, *(Producer(world, next(ids), jobs) for _ in range(2))]
        clients += [Consumer(world, next(ids), jobs, queue, racer) for queue in [*jobs.queues, *jobs.queues[:1] * 2]]
    return clients
