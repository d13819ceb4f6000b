"""Unmodified cluster clients work while a cluster grows and shrinks, and its masters and the tool are killed.

All clients append unique ids to the same lists, and get the new length: so each reply names its write's place in the
final list. A BullMQ queue counts as such a list, since its jobs have consecutive numbers.
"""

import json
import os
import subprocess
import time
from bisect import bisect_left
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import accumulate, count
from pathlib import Path
from threading import Event
from typing import NamedTuple

import pytest
import redis
from tests.kit import clusters
from tests.kit.programs import command, require_tool
from tests.queues.test_queues import installed

from fastpaxos_live.ops.cluster.cells import Remote
from fastpaxos_live.spec.cluster import PHASE_LOADING, PHASE_READY
from fastpaxos_live.testing import HOST, LONG_LEASE, WAIT_S, wait_until

NODE_PROGRAM = Path(__file__).with_name("cluster_applications.cjs")
LISTS = [f"{{{number}}}list" for number in range(24)]
MOVED_SLOTS = range(12_000, 16_384)  # of the third cell, and then to and fro
QUEUE_SLOTS = (range(5000), range(6000, 10_000), MOVED_SLOTS)
BALLAST, BALLAST_VALUE = 60_000, b"x" * 400  # so that a move takes long enough to be hit
PACE_S = 0.02  # leaves the processors to the cells
SCRIPT = "redis.call('INCR', KEYS[2]) return redis.call('RPUSH', KEYS[1], ARGV[1])"
KINDS = [
    *(f"redis-py {what}" for what in ("command", "pipeline", "transaction", "script", "read")),
    *(f"ioredis {what}" for what in ("command", "transaction", "script", "read")), "bullmq add",
]  # fmt: skip
RETRIES = 10  # redis-py's default
INCREMENTS = 3000  # in a run of redis-benchmark


class Request(NamedTuple):
    """One call of a client, with all that the client does for it. It has a length or an error."""

    kind: str
    key: str
    id: str
    begin: float
    end: float
    length: int | None = None
    error: str = ""

    @property
    def is_read(self):
        return self.kind.endswith("read")

    def meets(self, outages):
        return any(self.begin < one.end and one.begin < self.end for one in outages)


class Outage(NamedTuple):
    """The times just before a kill, just after it, and when the cell served again."""

    begin: float
    dead: float
    end: float


# --- the check
def copies_allowed(request, outages):
    """Return how often a write may be in its list.

    A copy whose reply the client has not seen must have reached a master before that was killed. So each kill during
    the call allows one more copy, and nothing else does: no move, and no redirection. redis-py may repeat a pipeline
    as a whole, also its part for other cells, for as long as one of its cells has no master.
    """
    acknowledged = int(not request.error)
    if request.kind.endswith("pipeline") and request.meets(outages):
        return range(acknowledged, 2 + RETRIES)
    kills = sum(request.begin < one.dead and one.begin < request.end for one in outages)
    return range(acknowledged, acknowledged + kills + 1)


def violations(requests, lists, outages):
    """Yield what is wrong with these requests, given the final lists by key."""
    by_key = defaultdict(list)
    for request in requests:
        by_key[request.key].append(request)
        if request.error and not request.meets(outages):
            yield f"failed while all cells served: {request}"
    for key, ids in lists.items():
        copies = Counter(ids)
        for write in (request for request in by_key[key] if not request.is_read):
            if (found := copies.pop(write.id, 0)) not in copies_allowed(write, outages):
                yield f"{'doubled' if found else 'lost'}: {found} copies of {write}"
            elif not write.error and ids[write.length - 1 : write.length] != [write.id]:
                yield f"not at its place: {write}"
        yield from (f"nobody wrote {id} to {key}" for id in copies)
        answered = sorted((request for request in by_key[key] if not request.error), key=lambda request: request.end)
        ends, shown = [one.end for one in answered], [0, *accumulate((one.length for one in answered), max)]
        for request in answered:
            least = shown[bisect_left(ends, request.begin)] + (not request.is_read)
            if not least <= request.length <= len(ids):
                yield f"stale, or of lost writes: {request} is not from {least} to {len(ids)}"


def test_the_check_finds_what_it_should():
    first, second = Request("command", "k", "a", 1, 2, 1), Request("command", "k", "b", 3, 4, 2)
    unknown, kill = second._replace(length=None, error="closed"), Outage(3.5, 3.6, 9)

    def found(ids, *requests, outages=()):
        return [text.split()[0].strip(":,") for text in violations(requests, {"k": list(ids)}, outages)]

    assert found("ab", first, second) == found("abb", first, second, outages=[kill]) == []
    assert found("a", first, unknown, outages=[kill]) == found("ab", first, unknown, outages=[kill]) == []
    assert found("abb", first, second) == found("abbb", first, second, outages=[kill]) == ["doubled"]
    assert found("abb", first, second, outages=[Outage(2.1, 2.2, 9)]) == ["doubled"]
    assert found("a", first, second, outages=[kill]) == ["lost", "stale"]
    assert found("ba", first, second) == ["not", "not"]
    assert found("ab", first) == ["nobody"]
    assert found("a", first, unknown) == ["failed"]
    assert found("a", first, Request("read", "k", "", 3, 4, 0)) == ["stale"]
    assert found("a", first, Request("read", "k", "", 1.5, 4, 0)) == []


# --- the clients
def send(client, script, what, pairs):
    """Return the reply or the error for each key and id."""
    (key, id), *_ = pairs
    if what == "pipeline":
        pipeline = client.pipeline()
        for pair in pairs:
            pipeline.rpush(*pair)
        return pipeline.execute(raise_on_error=False)
    if what == "transaction":
        return client.pipeline(transaction=True).rpush(key, id).incr(f"{key}:count").execute()[:1]
    if what == "script":
        return [script([key, f"{key}:count"], [id])]
    return [client.llen(key) if what == "read" else client.rpush(key, id)]


class Applications:
    """All clients. They know only the first cell, and have their default settings except for some times."""

    def __init__(self, cell, stack):
        self.requests, self.runs, self.troubles, self.queues = [], Counter(), [], {}
        self._stopping = Event()
        tags = [f"{{{clusters.key_in(slots, 'queue')}}}" for slots in QUEUE_SLOTS]
        arguments = (",".join(map(str, words)) for words in (cell.ports.values(), LISTS, tags))
        pool = stack.enter_context(ThreadPoolExecutor(len(KINDS)))
        self._node = subprocess.Popen(
            [require_tool("node"), NODE_PROGRAM, *arguments], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
            env=os.environ | {"NODE_PATH": str(installed("bullmq") / "node_modules")})
        stack.callback(self._node.wait)
        stack.callback(self._node.kill)
        stack.callback(self._stopping.set)
        self._tasks = [pool.submit(self._repeat, cell, kind) for kind in KINDS if kind.startswith("redis-py")]
        self._tasks.append(pool.submit(self._listen))

    def _repeat(self, cell, kind):
        what, numbers = kind.split()[1], count()
        with clusters.client(cell, socket_timeout=WAIT_S) as client:
            script = client.register_script(SCRIPT)
            while not self._stopping.wait(PACE_S):
                drawn = [next(numbers) for _ in range(5 if what == "pipeline" else 1)]
                pairs, begin = [(LISTS[number % len(LISTS)], f"{kind} {number}") for number in drawn], time.monotonic()
                try:
                    replies = send(client, script, what, pairs)
                except (redis.RedisError, redis.exceptions.RedisClusterException) as error:
                    replies = [error] * len(pairs)
                end = time.monotonic()
                for pair, reply in zip(pairs, replies, strict=True):
                    outcome = (None, repr(reply)) if isinstance(reply, Exception) else (reply,)
                    self.requests.append(Request(kind, *pair, begin, end, *outcome))

    def _listen(self):
        with self._node.stdout, self._node.stdin:
            for line in map(json.loads, self._node.stdout):
                if "run" in line:
                    self.runs[line["run"]] += 1
                elif "trouble" in line:
                    self.troubles.append(line["trouble"])
                elif "queue" in line:
                    self.queues[line["queue"]] = line["ids"]
                else:
                    self.requests.append(Request(**line))

    def wait_working(self):
        """Wait until each kind of client has gone through all lists again, and a job has run."""
        first, runs = len(self.requests), self.runs.total()

        def work():
            assert not [task.result() for task in self._tasks if task.done()], "a client has ended"
            answered = Counter(request.kind for request in self.requests[first:] if not request.error)
            return min(answered[kind] for kind in KINDS) >= len(LISTS) and self.runs.total() > runs

        wait_until(work, "replies for each client")

    def finish(self):
        self._stopping.set()
        self._node.stdin.close()
        for task in self._tasks:
            task.result(WAIT_S)
        assert self._node.wait(WAIT_S) == 0 and len(self.queues) == len(QUEUE_SLOTS)


def run_benchmark(cell):
    """Return how many of redis-benchmark's INCRs were executed. It gives up those that are redirected."""
    line = [require_tool("redis-benchmark"), "--cluster", "-h", HOST, "-p", str(cell.ports[cell.master()])]
    line += ["-n", str(INCREMENTS), "-c", "6", "-q", "-t", "incr"]
    done = subprocess.run(line, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=WAIT_S)
    assert done.returncode == 0 and "requests per second" in done.stdout, done.stdout[-2000:]
    return INCREMENTS - done.stdout.count("MOVED")


# --- the operator
class Operator:
    """Runs the tool, and kills it or masters while slots are on their way."""

    def __init__(self, cells):
        self.cells, self.outages, self.hits = [*cells], [], Counter()

    @contextmanager
    def tool(self, *words):
        with subprocess.Popen(command("cluster", *words), stdin=subprocess.DEVNULL) as process:
            try:
                yield process
            finally:
                process.kill()

    def reach(self, *words, victims=()):
        """Run the tool to its goal. The victims, in turn, are "tool", or the master of a "source" or "target"."""
        victims = [*victims]
        while True:
            with self.tool(*words) as process:
                while victims and (move := self._await_move(process)):
                    self.hits[victim := victims.pop(0)] += 1
                    if victim == "tool":
                        break
                    self._kill_master(move[victim])
                else:
                    assert process.wait(3 * WAIT_S) == 0
                    return

    def _await_move(self, process):
        # Returns its source and target, or nothing if the tool has ended.
        with ExitStack() as stack:
            remotes = {cell: stack.enter_context(closing(Remote.at(cell.addresses()))) for cell in self.cells}

            def find():
                views = {cell: remote.look() for cell, remote in remotes.items()}
                for cell, view in views.items():
                    if view.phase in (PHASE_LOADING, PHASE_READY):
                        source = next(one for one in views if views[one].cell.id == view.map.move.source)
                        return {"source": source, "target": cell}
                return process.poll() is not None

            move = wait_until(find, "a move, or the end of the tool", 3 * WAIT_S)
        return None if move is True else move

    def _kill_master(self, cell):
        cell.wait_counting()
        master, begin = cell.master(), time.monotonic()
        cell.kill(master)
        dead = time.monotonic()
        cell.start(master)
        # Not `wait_ready`: its key may be another cell's.
        wait_until(lambda: all(cell.info(i)["master"] for i in cell.ids), "a master that all replicas know")
        self.outages.append(Outage(begin, dead, time.monotonic()))

    def switch_off(self, cell):
        """Stop a cell that was removed. That is no outage: no request may fail, or be doubled."""
        self.cells.remove(cell)
        cell.kill()


def grow_and_shrink(operator, applications):
    """Return how many INCRs of redis-benchmark were executed."""
    first, second, third = cells = [*operator.cells]
    one, two, three = (cell.addresses() for cell in cells)
    slots = f"{MOVED_SLOTS[0]}-{MOVED_SLOTS[-1]}"

    def reach(*words, victims=()):
        operator.reach(*words, victims=victims)
        applications.wait_working()

    applications.wait_working()
    reach("add", one, two, three, "--yes", victims=["source", "tool"])
    assert [len(clusters.slots_of(cell)) for cell in cells] == [5462, 5461, 5461]
    # redis-benchmark ends if it loses a connection, or finds a cell without slots or only one cell.
    increments = run_benchmark(first)
    assert increments == INCREMENTS
    with operator.tool("move", one, slots) as process:
        while process.poll() is None:
            increments += run_benchmark(first)
        assert process.returncode == 0
    applications.wait_working()
    reach("move", three, slots, victims=["target"])
    reach("remove", two, victims=["tool", "source"])
    operator.switch_off(second)
    reach("remove", three, victims=["target", "tool"])
    operator.switch_off(third)
    reach("remove", one)
    assert len(clusters.slots_of(first)) == 16_384
    return increments


@pytest.mark.long
def test_clients_work_while_a_cluster_grows_and_shrinks(tmp_path):
    require_tool("redis-benchmark")
    # With a long lease, only a kill changes a master.
    with clusters.cells(tmp_path, 3, replicas=3, lease=LONG_LEASE) as cells, ExitStack() as stack:
        first, ballast = cells[0], [f"ballast{number}" for number in range(BALLAST)]
        with first.client(first.master()) as client:
            for at in range(0, BALLAST, 1000):
                client.mset(dict.fromkeys(ballast[at : at + 1000], BALLAST_VALUE))
        operator, applications = Operator(cells), Applications(first, stack)
        increments = grow_and_shrink(operator, applications)
        applications.finish()
        first.wait_equal()
        client = stack.enter_context(first.client(first.master(), decode_responses=True))
        lists = {key: client.lrange(key, 0, -1) for key in LISTS}
        requests = applications.requests
        print(f"kills during moves: {operator.hits}; errors of workers: {applications.troubles}")
        print(Counter((request.kind, request.error) for request in requests))
        print("repeated writes:", sum(len(ids) - len({*ids}) for ids in (lists | applications.queues).values()))
        assert [*violations(requests, lists | applications.queues, operator.outages)][:20] == []
        for key, ids in lists.items():  # both writes of a transaction or script, or none
            assert int(client.get(f"{key}:count")) == sum(id.split()[1] in ("transaction", "script") for id in ids)
        # A job runs again only if its worker could not report the end.
        jobs = {f"{tag} {number}" for tag, ids in applications.queues.items() for number in range(1, len(ids) + 1)}
        assert applications.runs.keys() == jobs
        assert applications.runs.total() - len(jobs) <= len(applications.troubles)
        assert sum(map(int, client.mget(client.keys("counter:*")))) == increments
        assert {*client.mget(ballast)} == {BALLAST_VALUE.decode()}
        assert operator.hits.keys() == {"tool", "source", "target"}
