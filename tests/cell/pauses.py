"""Break real cells under load, and check every reply.

    python -m tests.cell.pauses --minutes 10 --replicas 3        (`make pauses MINUTES=10 REPLICAS=3`)

There are two parts, each with a cell of its own. "service" checks that transactions are strictly serializable under
faults of all kinds (pauses_service.py). "deadlines", in this file, checks that each reply is right and in time.

Its load comes from clients that never wait (pauses_clients.py). Links between replicas can be cut
(bench/systems/relay.py). Strangers and clients that vanish are in pauses_strangers.py, and the clients of a proxy in
pauses_proxy.py. Disturbances happen one after the other, each when all replicas serve again.
"""

import argparse
import asyncio
import json
import random
import statistics
import sys
import tempfile
import time
from collections import Counter, deque
from collections.abc import Callable, Coroutine, Iterator, Sequence
from concurrent.futures.process import BrokenProcessPool
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from itertools import product
from pathlib import Path
from typing import Any

import uvloop
from bench.systems import commits
from bench.systems.relay import Link, LinkedCell, links_of
from rich.console import Console
from rich.progress import Progress, TextColumn, TimeElapsedColumn
from tests.cell import pauses_service as service
from tests.cell.pauses_checker import Record, check
from tests.cell.pauses_clients import CLOSE_S, Client, Connection, Kind
from tests.cell.pauses_history import History, Request, parse
from tests.cell.pauses_listeners import QUEUE, Listeners
from tests.cell.pauses_proxy import NEAR, PROXY, Proxied
from tests.cell.pauses_strangers import Goners, Strangers
from tests.kit import ROOT
from tests.kit.releases import release_env
from tests.releases.recorded import RELEASES

from fastpaxos_live.testing import HOST, Closed, request

BUILD = ROOT / "build"
WRITE_TIMEOUT_S, WAIT_MASTER_S = 4.0, 2.0
SETTLED_S = 5.0  # at the end, a replica may say for this long that the master has changed
ANSWER_S = WRITE_TIMEOUT_S + 2.0  # by then a request is answered, or its connection has ended
TAKEOVER_S = 1.0  # after the first write of a new master, requests that waited for the old one are answered
SERVE_S = 20.0  # after a disturbance all replicas serve
LOOK_S = 0.1
PROBE_S = 0.05  # between the writes that look for a new master
LAG_S = 0.02  # a check later than this was held up, and replies may take longer by its delay
CLIENTS = {Kind.master: 4, Kind.moved: 4, Kind.forwarded: 3}  # forwarded: for each replica
# The first disturbances of each run: kind, whether to the master, and seconds.
SCRIPT = (
    ("stop", True, 2.5), ("cut", True, 2.5), ("kill", True, 1.5), ("stop", True, 0.4), ("cut one link", True, 1.0),
    ("kill", False, 0.5), ("stop", False, 2.5), ("cut", False, 2.5), ("lag", False, 2.5),
)  # fmt: skip
KINDS = {"stop": 5, "kill": 3, "cut": 3, "cut one link": 1, "lag": 1}  # disturbances and their weights in the draw
LENGTHS = dict.fromkeys(KINDS, (0.5, 3.0)) | {"stop": (0.3, 3.0), "kill": (0.2, 1.5)}  # seconds
LAGGING_S = 0.15  # for which the links of a replica that lags hold their bytes, again and again
MASTER_SHARE = 0.7  # share of disturbances that happen to the master
MGET_KEYS = 100
SIZES = (3, 5)  # of cells in the service test
OLD_RELEASE = RELEASES[-1].name
SHOW_S = 30.0  # between lines of progress, without a terminal


@dataclass
class Event:
    """A disturbance: its kind, its victim, and its times."""

    kind: str
    victim: int
    of_master: bool
    began: float
    may_depose: bool
    ended: float = 0.0
    first_write: float = 0.0  # when a write was acknowledged that only another master can have done


@dataclass
class Options:
    """Settings of a run. After `seconds` no new disturbance begins, but all those of the SCRIPT happen."""

    replicas: int = 3
    seconds: float = 0.0
    core: str = "cython"
    strangers: bool = True
    source: Path = ROOT / "src"  # where the package comes from
    secret: bool = True  # whether the cell has one; very old builds have none
    kinds: dict[str, int] = field(default_factory=lambda: dict(KINDS))


class Run:
    """One cell under load and disturbances; `history.violations` has the errors."""

    def __init__(self, options: Options, directory: Path) -> None:
        self.options = options
        limits = {"write_timeout_ms": int(WRITE_TIMEOUT_S * 1000), "wait_master_ms": int(WAIT_MASTER_S * 1000)}
        env = {i: {"PYTHONPATH": str(options.source)} for i in range(1, options.replicas + 1)}
        self.cell = LinkedCell(
            directory.absolute(), options.replicas, options.core, limits=limits, env=env, with_parent=True,
            secret=options.secret,
        )  # fmt: skip
        self.history = History()
        self.ports = self.cell.ports
        self.master = 0
        self.open: set[Connection] = set()
        self.events: list[Event] = []
        self.counts: Counter[str] = Counter()  # of connections, replies, clients that vanished, and strangers
        self._dead: set[int] = set()
        self.links: dict[tuple[int, int], Link] = {}
        self.stopped: dict[int, list[tuple[float, float]]] = {i: [] for i in (PROXY, *self.cell.ids)}
        self.proxied: Proxied | None = None
        self.is_auditing = False
        self._tasks: set[asyncio.Task[None]] = set()
        self.lags: deque[tuple[float, float]] = deque(maxlen=1000)

    def now(self) -> float:
        return time.monotonic()

    # --- the course of a run
    async def run(self, show: Any) -> None:
        """Run from start to audit; call `show` with this run from time to time."""
        asyncio.get_running_loop().set_exception_handler(self._on_trouble)
        self.links = self.cell.link()
        for link in self.links.values():
            await link.start()
        stack = ExitStack()
        try:
            self.cell.start()
            await asyncio.to_thread(self.cell.wait_ready)
            self.history.live.append(b"nothing")
            if self.options.source == ROOT / "src":
                self.proxied = Proxied(self, stack)
            for work in self._background():
                self._spawn(work)
            # An earlier build may lack their commands.
            listeners = Listeners(self)
            listening = [*map(asyncio.create_task, listeners.work() if self.options.source == ROOT / "src" else ())]
            self._tasks.update(listening)
            until = self.now() + self.options.seconds
            for number, step in enumerate(self._course()):
                if number >= len(SCRIPT) and self.now() > until:
                    break
                await self._disturb(*step)
                await self._settle()
                show(self)
            if listening:
                for task in listening:
                    if not task.cancel():
                        task.result()
                await asyncio.wait(listening)
                left = await self._settled(self.cell.ids[0], b"LRANGE", QUEUE, b"0", b"-1")
                listeners.audit([item[1] for item in left] if isinstance(left, list) else [])
            await self._audit()
        finally:
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            for connection in list(self.open):
                connection.end()
            stack.close()
            self.cell.kill()
            for link in self.links.values():
                await link.close()

    def _on_trouble(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        self.history.violation("bug in this harness", f"{context['message']}: {context.get('exception')!r}")

    def _background(self) -> Iterator[Any]:
        yield self._watch()
        yield self._find_master()
        homes = [*self.cell.ids]
        for kind, count in CLIENTS.items():
            for n in range(count * (len(homes) if kind is Kind.forwarded else 1)):
                yield Client(self, kind, homes[n % len(homes)]).run()
        yield from self.proxied.work() if self.proxied else ()
        yield Goners(self).run()
        if self.options.strangers:
            yield Strangers(self).run()

    # --- permanent checks
    async def _watch(self) -> None:
        """Look for requests that wait too long, replicas that ended by themselves, and lag of this process."""
        due = self.now()
        while True:
            due += LOOK_S
            await asyncio.sleep(max(0.0, due - self.now()))
            if (lag := self.now() - due) > LAG_S:
                self.lags.append((self.now(), lag))
                due = self.now()
            for connection in list(self.open):
                self._look_at(connection)
            for i in self.cell.running():
                if i not in self._dead and not Path(f"/proc/{self.cell.pid(i)}/fd/0").exists():
                    self._dead.add(i)
                    said = self.cell.log(i).read_bytes().decode(errors="replace").strip().rpartition("\n")[2]
                    self.history.violation("dead replica", f"r{i} ended by itself: {said}; {self._lately()}")

    def _look_at(self, connection: Connection) -> None:
        who = f"{connection.name.decode()} {connection.kind}, r{connection.replica}"
        if connection.unknown_at:
            if self.now() > connection.unknown_at + CLOSE_S + self.held_up(connection.replica, connection.unknown_at):
                self.history.violation("open after -UNKNOWN", who)
                connection.end()
        elif connection.owed:
            oldest = connection.owed[0]
            waited = self.now() - oldest.at
            if waited > ANSWER_S and waited > ANSWER_S + self.held_up(connection.replica, oldest.at):
                text = f"{oldest.command.decode()} after {waited:.1f} s, {len(connection.owed)} owed"
                self.history.violation("stuck connection", f"{who}: {text}; {self._lately()}")
                connection.end()

    def held_up(self, replica: int, since: float) -> float:
        """Return for how many seconds that replica was stopped, or this process did not run, since then."""
        now = self.now()
        stopped = sum(max(0.0, min(end or now, now) - max(start, since)) for start, end in self.stopped[replica])
        return stopped + sum(lag for at, lag in self.lags if at > since)

    def _lately(self) -> str:
        now = self.now()
        return ", ".join(f"{e.kind} r{e.victim} {now - e.began:.1f} s ago" for e in self.events[-3:])

    async def _find_master(self) -> None:
        while True:
            found = await asyncio.gather(*(self._serves(i) for i in self.cell.ids))
            epoch, master = max(found)
            self.master = master if epoch else 0
            await asyncio.sleep(LOOK_S)

    async def _serves(self, i: int) -> tuple[int, int]:
        """Return the epoch if replica i is the master, or 0; and i."""
        with suppress(OSError, TimeoutError):
            reply = await self.ask(i, 0.5, b"INFO")
            facts = dict(line.split(":", 1) for line in str(reply, "utf-8", "replace").splitlines() if ":" in line)
            return (int(facts["epoch"]) if facts.get("serving") == "1" else 0), i
        return 0, i

    async def ask(self, i: int, timeout: float, *arguments: bytes) -> Any:
        """Return the reply to one request on a new connection. Raise OSError or TimeoutError."""
        async with asyncio.timeout(timeout):
            reader, writer = await asyncio.open_connection(HOST, self.ports[i])
            try:
                writer.write(request(*arguments))
                data = bytearray()
                while (found := parse(data, 0)) is None:
                    if not (part := await reader.read(1 << 16)):
                        raise Closed
                    data += part
                return found[0][1]
            finally:
                writer.close()

    async def _probe(self, event: Event) -> None:
        """Find the first write of another master while the old one is away, and check the requests that wait then.

        A write that begins after the master is gone, and is acknowledged before it is back, is the work of another
        master.
        """
        others = [i for i in self.cell.ids if i != event.victim]
        while not event.ended and not event.first_write:
            for i in others:
                self._spawn(self._try_write(event, i))
            await asyncio.sleep(PROBE_S)

    async def _try_write(self, event: Event, i: int) -> None:
        wrote = False
        with suppress(OSError, TimeoutError):
            wrote = await self.ask(i, TAKEOVER_S, b"SET", b"probe", b"") == b"OK"
        if wrote and not event.ended and not event.first_write:
            event.first_write = self.now()
            waiting = [
                (connection, one) for connection in self.open for one in connection.owed
                if connection.replica != event.victim and not connection.unknown_at
            ]  # fmt: skip
            asyncio.get_running_loop().call_later(TAKEOVER_S, self._takeover, event, waiting)

    def _takeover(self, event: Event, waiting: list[tuple[Connection, Request]]) -> None:
        """Check that all requests that waited at the new master's first write have been answered."""
        more = event.first_write + TAKEOVER_S + sum(lag for at, lag in self.lags if at > event.first_write) - self.now()
        if more > 0:
            asyncio.get_running_loop().call_later(more, self._takeover, event, waiting)
            return
        for connection, one in waiting:
            if not one.done:
                who = f"{connection.name.decode()} {connection.kind}, r{connection.replica}"
                text = f"{one.command.decode()} sent {one.at - event.began:+.2f} s, first write {self._took(event):.2f}"
                self.history.violation("late after a takeover", f"{who}: {text} after {event.kind} of r{event.victim}")

    def _took(self, event: Event) -> float:
        return event.first_write - event.began

    # --- disturbances
    def _course(self) -> Iterator[tuple[str, bool, float]]:
        """Yield the disturbances in order: the kind, whether to the master, and seconds."""
        kinds = self.options.kinds
        yield from (step for step in SCRIPT if step[0] in kinds)
        while True:
            (kind,) = random.choices([*kinds], [*kinds.values()])
            yield kind, random.random() < MASTER_SHARE, random.uniform(*LENGTHS[kind])

    async def _disturb(self, kind: str, of_master: bool, seconds: float) -> None:
        ids = [*self.cell.ids]
        others = [i for i in ids if i != self.master]
        if self.proxied and not of_master:
            await self.proxied.await_near_reads()
            others = [NEAR]
        victim = self.master if of_master and self.master else random.choice(others)
        of_master = victim == self.master
        if kind == "stop":
            await self._stop(victim, of_master, seconds)
        elif kind == "kill":
            self.cell.kill(victim)
            event = self._begin(kind, victim, of_master)
            await asyncio.sleep(seconds)
            event.ended = self.now()
            self.cell.start(victim)
        else:
            others = [i for i in ids if i != victim]
            links = links_of(self.links, victim, [random.choice(others)] if kind == "cut one link" else others)
            for link in links:
                link.cut()
            event = self._begin(kind, victim, of_master and kind == "cut")
            event.may_depose = of_master
            while kind == "lag" and self.now() < event.began + seconds:
                for change, lasts_s in (Link.cut, LAGGING_S), (Link.mend, LAG_S):
                    for link in links:
                        change(link)
                    await asyncio.sleep(lasts_s)
            await asyncio.sleep(max(0.0, event.began + seconds - self.now()))
            event.ended = self.now()
            for link in links:
                link.mend()

    async def _stop(self, victim: int, of_master: bool, seconds: float) -> None:
        self.cell.pause(victim)
        stat = Path(f"/proc/{self.cell.pid(victim)}/stat")
        while stat.read_text().rpartition(") ")[2][0] != "T":
            await asyncio.sleep(0.001)
        event = self._begin("stop", victim, of_master)
        self.stopped[victim].append((event.began, 0.0))
        await asyncio.sleep(seconds)
        event.ended = self.now()
        self.cell.resume(victim)
        self.stopped[victim][-1] = (event.began, event.ended)

    def _begin(self, kind: str, victim: int, of_master: bool) -> Event:
        event = Event(kind, victim, of_master, self.now(), of_master)
        self.events.append(event)
        if of_master:
            self._spawn(self._probe(event))
        return event

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _settle(self) -> None:
        """Wait until a write through each replica is acknowledged, and a moment more."""
        began = self.now()
        missing = {*self.cell.ids}
        while missing:
            for i in sorted(missing):
                with suppress(OSError, TimeoutError):
                    if await self.ask(i, 1.0, b"SET", b"settled", b"%d" % i) == b"OK":
                        missing.discard(i)
            if self.now() - began > SERVE_S:
                self.history.violation("not serving", f"{sorted(missing)} after {SERVE_S:g} s; {self._lately()}")
                return
            await asyncio.sleep(0.02)
        await asyncio.sleep(random.uniform(0.2, 1.2))

    # --- the end
    async def _audit(self) -> None:
        """Check that all acknowledged data is there, at each replica."""
        self.is_auditing = True
        for connection in (ended := list(self.open)):
            connection.end()
        async with asyncio.timeout(SETTLED_S):
            while any(connection in self.open for connection in ended):
                await asyncio.sleep(LOOK_S)
        floors = dict(self.history.floor)
        counted = dict(self.history.counted)
        for i in self.cell.ids:
            for key, shown in await self._all(i, [*floors]):
                if trouble := self.history.read(key, floors[key], shown):
                    self.history.violation(trouble, f"in the end {key!r} from {floors[key]}: {shown!r:.80}")
            for key, shown in await self._all(i, [*counted]):
                least, most = counted[key]
                if not least <= int(shown or 0) <= most:
                    self.history.violation("lost write", f"in the end {key!r} is {shown!r}, not {least} to {most}")

    async def _all(self, i: int, keys: list[bytes]) -> list[tuple[bytes, Any]]:
        """Return keys with their values, as replica i reports them; nothing if it does not answer."""
        found: list[tuple[bytes, Any]] = []
        for part in (keys[at : at + MGET_KEYS] for at in range(0, len(keys), MGET_KEYS)):
            reply = await self._settled(i, b"MGET", *part)
            if not isinstance(reply, list):
                self.history.violation("not serving", f"in the end, r{i}: {reply!r}; {self._lately()}")
                return []
            found += [(key, item[1]) for key, item in zip(part, reply, strict=True)]
        return found

    async def _settled(self, i: int, *arguments: bytes) -> Any:
        """Return the reply to a read at replica i, or the last error; repeat the read if the master just changed."""
        until = time.monotonic() + SETTLED_S
        while True:
            try:
                reply = await self.ask(i, ANSWER_S, *arguments)
            except (OSError, TimeoutError) as error:
                return error
            if isinstance(reply, list) or time.monotonic() > until:
                return reply
            await asyncio.sleep(0.1)

    def summary(self) -> dict[str, Any]:
        """Return a summary of events and violations."""
        took = sorted(self._took(event) for event in self.events if event.first_write)
        violations = {kind: count for kind, count in self.history.violations.items() if count}
        return {
            "replicas": self.options.replicas,
            "seconds": self.options.seconds,
            **{name: self.counts[name] for name in ("connections", "replies", "gone", "strangers")},
            **{name: self.counts[name] for name in ("jobs", "messages", "invalidations", "near")},
            "disturbances": dict(Counter(f"{e.kind}{' of the master' if e.of_master else ''}" for e in self.events)),
            "takeovers": len(took),
            "takeover_s": {"median": statistics.median(took), "most": took[-1]} if took else {},
            "violations": violations,
            "examples": {kind: self.history.examples[kind] for kind in violations},
        }


def run(options: Options, directory: Path, show: Any = lambda run: None) -> dict[str, Any]:
    """Run in a new event loop; return the summary. Raise AssertionError if the cell never serves or a replica ends."""
    made = Run(options, directory)
    try:
        uvloop.run(made.run(show))
    except BaseException:
        made.cell.show_logs()
        raise
    return made.summary()


# --- the command
@contextmanager
def _progress() -> Iterator[Callable[[str], None]]:
    """Yield a function that shows a line: in place on a terminal, else now and then. It needs no thread."""
    console, shown_at = Console(stderr=True), time.monotonic()
    columns = (TimeElapsedColumn(), TextColumn("{task.description}", markup=False))
    progress = Progress(*columns, console=console, transient=True, auto_refresh=False, disable=not console.is_terminal)
    with progress:
        task = progress.add_task("starting")

        def show(text: str) -> None:
            nonlocal shown_at
            progress.update(task, description=text, refresh=True)
            if not console.is_terminal and time.monotonic() > shown_at + SHOW_S:
                shown_at = time.monotonic()
                print(text, file=sys.stderr, flush=True)

        yield show


def _deadlines(asked: argparse.Namespace, replicas: int, source: Path) -> dict[str, Any]:
    options = Options(replicas, asked.minutes * 60, asked.core, not asked.without_strangers, source)
    options.secret = not asked.without_secret
    options.kinds = {kind: KINDS[kind] for kind in asked.only if kind in KINDS}
    with tempfile.TemporaryDirectory(prefix="pauses-", dir=BUILD) as directory, _progress() as show:
        def tell(run: Run) -> None:
            wrong, event = sum(run.history.violations.values()), run.events[-1]
            show(f"{replicas} replicas, {len(run.events)} disturbances, {run.counts['replies']:,} replies, "
                 f"{wrong} violations; last: {event.kind} of r{event.victim}")

        return run(options, Path(directory), tell)


def _service(asked: argparse.Namespace, replicas: int, source: Path) -> dict[str, Any]:
    kinds = tuple(kind for kind in asked.only if kind in service.KINDS)
    options = service.Options(
        replicas, asked.minutes * 60, asked.operations, asked.seed, asked.rate, asked.core, kinds, source)
    options.keeps, unavailable = asked.keep, {}
    if "upgrade" in options.kinds:
        try:
            options.old_release = release_env(OLD_RELEASE)
        except commits.CommitError as error:
            unavailable["upgrade"] = str(error)
            options.kinds = tuple(kind for kind in options.kinds if kind != "upgrade")
    try:
        found = service.run_apart(options, _progress)
    except BrokenProcessPool:
        sys.exit(f"pauses: the run was aborted; its logs are in {BUILD}")
    found["unavailable"] |= unavailable
    return found


def _parse(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="python -m tests.cell.pauses", description=(__doc__ or "").partition("\n")[0])
    add = parser.add_argument
    add("--part", choices=[*PARTS], nargs="+", help="default: both, or the one that the other options are for")
    add("--minutes", type=float, default=10.0, help="for each cell")
    add("--replicas", type=int, nargs="+", default=[3, 5], help="sizes of cells, one after the other")
    add("--core", choices=("cython", "python"), default="cython")
    add("--only", choices=(kinds := [*dict.fromkeys([*service.KINDS, *KINDS])]), nargs="+", default=kinds,
        metavar="KIND", help=f"kinds of faults: {', '.join(map(repr, kinds))}")
    add("--commit", help="build and test this commit instead of the checkout")
    add("--json", action="store_true", help="print JSON, a line for each cell")
    add = parser.add_argument_group("service").add_argument
    add("--operations", type=int, default=0, help="run each cell until so many are done, whatever --minutes says")
    add("--seed", type=int, help="for faults and requests; default: a new one")
    add("--rate", type=int, default=service.Options.rate, help="about the most operations in a second")
    add("--keep", action="store_true", help="keep the history, logs and data in build/ even without a violation")
    add("--check", type=Path, metavar="HISTORY", help="only check this history.jsonl.gz of an earlier run")
    add = parser.add_argument_group("deadlines").add_argument
    add("--without-strangers", action="store_true", help="only the clients connect")
    add("--without-secret", action="store_true", help="for builds that have no secret")
    asked = parser.parse_args(arguments)
    has_deadlines = bool({*asked.only} & {*KINDS})
    if asked.part is None:
        is_service = asked.operations or asked.seed is not None or not has_deadlines
        is_deadlines = not {*asked.only} & {*service.KINDS} or asked.commit or asked.without_secret
        is_deadlines = is_deadlines or asked.without_strangers or {*asked.replicas} - {*SIZES}
        asked.part = ["service"] if is_service else ["deadlines"] if is_deadlines else [*PARTS]
    if "deadlines" in asked.part and not has_deadlines:
        parser.error(f"the part deadlines has only these kinds: {', '.join(map(repr, KINDS))}")
    if "service" in asked.part and {*asked.replicas} - {*SIZES}:
        parser.error("the part service takes cells of 3 or 5 replicas, and lets them grow by two")
    if asked.rate <= 0 or asked.operations < 0:
        parser.error("--rate and --operations must be positive")
    asked.minutes *= not asked.operations
    asked.seed = random.randrange(1_000_000) if asked.seed is None else asked.seed
    return asked


def _check(path: Path, as_json: bool) -> int:
    try:
        record = Record.load(path)
    except (OSError, ValueError) as error:
        sys.exit(f"pauses: {path}: {error}")
    history = History()
    for kind, text in check(record):
        history.violation(kind, text)
    found = {"violations": dict(history.violations), "examples": history.examples}
    print(json.dumps(found) if as_json else _text([f"{len(record.transactions):,} operations"], found))
    return 1 if history.violations else 0


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the command line; return 1 if there were violations, or a kind of fault never took effect."""
    asked = _parse(arguments)
    if asked.check:
        return _check(asked.check, asked.json)
    source = ROOT / "src"
    if asked.commit:
        try:
            source = commits.built(commits.resolve(asked.commit))
        except commits.CommitError as error:
            print(f"pauses: {error}", file=sys.stderr)
            return 1
    wrong = 0
    BUILD.mkdir(exist_ok=True)
    for replicas, part in product(asked.replicas, asked.part):
        run_part, lines_of = PARTS[part]
        found = {"part": part} | run_part(asked, replicas, source)
        print(json.dumps(found) if asked.json else _text(lines_of(found), found), flush=True)
        wrong += len(found["violations"]) + len(found.get("without_effect", ()))
        if found.get("interrupted"):
            return 1
    return 1 if wrong else 0


def _lines(found: dict[str, Any]) -> list[str]:
    lines = [
        f"{found['replicas']} replicas, {found['seconds']:g} s: {found['replies']:,} replies on "
        f"{found['connections']:,} connections, {found['gone']} clients vanished, {found['strangers']:,} strangers",
        f"{found['jobs']:,} jobs, {found['messages']:,} messages, {found['invalidations']:,} invalidations",
        f"{found['near']} disturbances of the replica at which a proxy was reading",
        "disturbances: " + ", ".join(f"{count} x {kind}" for kind, count in sorted(found["disturbances"].items())),
    ]
    if took := found["takeover_s"]:
        times = f"first write after {took['median']:.2f} s (median), {took['most']:.2f} s (most)"
        lines.append(f"takeovers: {found['takeovers']}, {times}")
    return lines


def _text(lines: list[str], found: dict[str, Any]) -> str:
    for kind, count in found["violations"].items():
        lines += [f"{kind}: {count:,}", *(f"    {text}" for text in found["examples"][kind])]
    return "\n".join([*lines, "" if found["violations"] else "no violation"]).rstrip()


PARTS = {"deadlines": (_deadlines, _lines), "service": (_service, service.text_of)}

if __name__ == "__main__":
    sys.exit(main())
