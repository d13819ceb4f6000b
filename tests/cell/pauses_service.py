"""The service test (PML 6.3): transactions and sessions on a real cell with TLS and users, under faults of all kinds.

A run has rounds. In each, up to three faults overlap, mostly with a piece of an operator's work. Then the cell must
become whole again. In the end every key is read at every replica, and the whole history is checked. The seed decides
the faults and requests, but not the timing, so a violation may not come again: its history and logs are kept.

The test waits two minutes for anything, so it also runs on a busy machine. Besides the history, it checks:

* Each error is one that the guarantees allow, and a session's repeated request gets the same reply. A revoked right
  works at no replica; a revocation counts after NOPERM, if the same connection can read its new key.
* After each round every replica becomes ready, and a key with a week to live is still there. Only a removed replica has
  ended.
* At the end every replica returns every key, their states are equal, and no log has a traceback.
"""

import asyncio
import ctypes
import gc
import multiprocessing
import random
import shutil
import signal
import tempfile
import time
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator
from concurrent.futures import ProcessPoolExecutor
from contextlib import AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any

import uvloop
from tests.cell.pauses_checker import Outcome, check
from tests.cell.pauses_faults import FAULTS, LASTING, SPARE_MACHINES, WORKS, Aim, Span, Work, add_users, upgrade
from tests.cell.pauses_machines import SPEEDS_PPM, Machines, enter_namespaces
from tests.cell.pauses_site import Replica, Site, Stage, Stuck
from tests.cell.pauses_transactions import Load
from tests.kit import ROOT

KINDS = (*FAULTS, *WORKS, "upgrade")
FAULT_S = (0.3, 3.0)
BEGINS_WITHIN_S = 2.0
FAULTS_AT_ONCE = (1, 1, 2, 2, 3)
TRIES = 6  # a kind is drawn again until it takes effect; after so many tries without, the run fails
WORK_SHARE = 0.7  # of rounds
LASTING_SHARE = 0.5  # of changes of members
CANARY_S = 7 * 86_400  # the life of a key that a wrong clock must not end
SHOW_S = 1.0
ALARMS = ("Traceback", "Exception ignored", "never awaited", "never retrieved")  # in the log of a replica
PR_SET_PDEATHSIG = 1

Show = Callable[[str], object]
Progress = Callable[[], AbstractContextManager[Show]]
SILENT: Progress = partial(nullcontext, str)


@dataclass
class Options:
    """Settings of a run. No round begins after `seconds` and `operations`, once each kind has taken effect."""

    replicas: int = 3
    seconds: float = 0.0
    operations: int = 0  # that were answered, and not with an error
    seed: int = 0
    rate: float = 4000.0
    core: str = "cython"
    kinds: tuple[str, ...] = KINDS
    source: Path = ROOT / "src"
    old_release: dict[str, str] = field(default_factory=dict)  # its variables; needed for "upgrade"
    kept_in: Path = ROOT / "build"
    keeps: bool = False  # the history, logs and data, even without a violation


class Run:
    """One cell under load and faults."""

    def __init__(self, options: Options, directory: Path, no_namespaces: str, show: Show) -> None:
        self.options, self.show = options, show
        self.chooser = random.Random(options.seed)
        self.machines = Machines(directory, no_namespaces)
        self.site = Site(directory, self.machines, random.Random(options.seed + 1), options.core)
        self.site.programs = {Stage.old: options.old_release, Stage.new: {"PYTHONPATH": str(options.source)}}
        self.load = Load(self.site, options.seed + 2, options.rate)
        self.tried: Counter[str] = Counter()
        self.took_effect: Counter[str] = Counter()
        self.unavailable: dict[str, str] = {}
        self.rounds = 0
        self.recoveries_s: list[float] = []  # from the end of a round until the cell is whole
        self.is_interrupted = False
        self._doing = "starting"
        self._local_reads: dict[tuple[str, str], int] = {}  # by replica and run of its process

    async def run(self) -> None:
        loop, site = asyncio.get_running_loop(), self.site
        loop.set_exception_handler(self._on_trouble)
        loop.add_signal_handler(signal.SIGINT, self._on_interrupt)
        try:
            async with asyncio.TaskGroup() as tasks:
                background = [tasks.create_task(work) for work in (self._show_progress(), site.supervise())]
                await self._begin()
                clients = [tasks.create_task(client) for client in self.load.clients()]
                for work, faults in self._course():
                    await self._round(work, faults)
                    await self._settle()
                self.load.is_ending, self._doing = True, "reading all keys"
                await site.until(lambda: asyncio.wait(clients), "the last replies")
                await self._audit()
                for task in background:
                    task.cancel()
        except* Stuck as stuck:
            site.history.violation("broken cell", f"{stuck.exceptions[0]}, in: {self._doing}")
            for replica in site.replicas:
                site.note(f"INFO of {replica.name}: {await site.info(replica)}")
        finally:
            site.kill_all()

    def _on_trouble(self, loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        self.site.history.violation("bug in this harness", f"{context['message']}: {context.get('exception')!r}")

    def _on_interrupt(self) -> None:
        self.is_interrupted = True
        signal.signal(signal.SIGINT, signal.SIG_DFL)  # the replicas end with this process

    async def _show_progress(self) -> None:
        while True:
            gc.freeze()  # or the collector would walk the whole record again and again
            wrong = sum(self.site.history.violations.values())
            ending = " (the last round; Ctrl-C again to abort)" * self.is_interrupted
            self.show(f"{self.load.done:,} operations, {self.took_effect.total()} faults, {wrong} violations; "
                      f"{self._doing}{ending}")
            await asyncio.sleep(SHOW_S)

    async def _begin(self) -> None:
        site, options = self.site, self.options
        await self.machines.start(options.replicas + SPARE_MACHINES, self.chooser.randrange(len(SPEEDS_PPM)))
        for name, kind in FAULTS.items():
            if name in options.kinds and kind.needs in self.machines.missing:
                self.unavailable[name] = self.machines.missing[kind.needs]
        site.found(options.replicas, Stage.old if "upgrade" in options.kinds else Stage.secure)
        canary = b"SET", b"canary", b"alive", b"EX", b"%d" % CANARY_S
        await site.until(lambda: site.ask(site.replicas[0], *canary), "the first write")
        if "upgrade" not in options.kinds:
            await add_users(site)
        await self._settle()

    # --- rounds
    def _course(self) -> Iterator[tuple[tuple[str, Work] | None, list[str]]]:
        """Yield the work and the faults of each round. Kinds that have not taken effect yet come first."""
        options, chooser = self.options, self.chooser
        faults = {name: FAULTS[name].weight for name in FAULTS if name in {*options.kinds} - {*self.unavailable}}
        works = {name: weight for name, (_, weight) in WORKS.items() if name in options.kinds}
        steps = upgrade(self.site) if "upgrade" in options.kinds else []

        def draw(weights: dict[str, int]) -> str:
            weights = {name: weight for name, weight in weights.items() if self._is_due(name)} or weights
            return chooser.choices([*weights], [*weights.values()])[0]

        while not self.is_interrupted and not self.site.history.violations:
            is_enough = self.site.now() >= options.seconds and self.load.done >= options.operations
            if is_enough and not steps and not any(map(self._is_due, (*faults, *works))):
                return
            work = steps.pop(0) if steps else None
            if work is None and works and (is_enough or not faults or chooser.random() < WORK_SHARE):
                work = (name := draw(works)), WORKS[name][0]
            drawn = [draw(faults) for _ in range(chooser.choice(FAULTS_AT_ONCE) if faults else 0)]
            yield work, [*{FAULTS[name].thing: name for name in drawn}.values()]

    def _is_due(self, name: str) -> bool:
        return not self.took_effect[name] and self.tried[name] < TRIES

    async def _round(self, work: tuple[str, Work] | None, faults: list[str]) -> None:
        site, chooser = self.site, self.chooser
        self.rounds += 1
        self._doing = f"round {self.rounds}: {', '.join([*(work or [])[:1], *faults]) or 'no fault'}"
        site.note(f"--- {self._doing}")
        master = await site.master()
        site.note(f"the master is {master.name}")
        victim = chooser.choice([master, chooser.choice(site.replicas)])
        lasting = Span(0, is_lasting=True)
        async with asyncio.TaskGroup() as tasks:
            def begin(involved: list[Replica]) -> None:
                for name in faults:
                    other = chooser.choice(chooser.choice([[master], involved or [master], site.replicas]))
                    span = Span(chooser.uniform(*FAULT_S))
                    tasks.create_task(self._strike(name, other, span, chooser.uniform(0, BEGINS_WITHIN_S)))

            if work is None:
                return begin([])
            if work[0] in ("replace", "resize") and {*faults} & {*LASTING} and chooser.random() < LASTING_SHARE:
                # The victim stays broken until the change is done. It is the only fault, so the cell must manage.
                name, faults = next(name for name in faults if name in LASTING), []
                tasks.create_task(self._strike(name, victim, lasting))
                await lasting.has_begun.wait()
                site.counts["changes with a lasting fault"] += 1
            await self._count(work[0], victim.name, work[1](site, victim, Aim(begin, lasting.is_over.set)))

    async def _strike(self, name: str, victim: Replica, span: Span, after_s: float = 0.0) -> None:
        await asyncio.sleep(after_s)
        if victim in self.site.replicas:
            await self._count(name, f"{victim.name}, {span}", FAULTS[name].strike(self.site, victim, span))

    async def _count(self, name: str, details: str, action: Awaitable[bool]) -> None:
        self.site.note(f"{name} ({details}) begins")
        self.tried[name] += 1
        took_effect = await action
        self.took_effect[name] += took_effect
        self.site.note(f"{name} ({details}) is over{'' if took_effect else ', without effect'}")

    async def _settle(self) -> None:
        """Wait until every replica votes, has caught up, and passes on a write; and let the clients work a moment."""
        site = self.site

        async def is_whole(replica: Replica) -> bool:
            info = await site.info(replica)
            if info.get("ready" if replica.stage else "voting") != "1":
                return False
            if replica.is_witness:
                site.counts["rounds with a witness"] += 1
                return True
            self._local_reads[replica.name, info["run_id"]] = int(info.get("sub_lease_reads", 0))
            found = await site.ask(replica, b"APPEND", b"canary", b"")
            if found == 0:
                site.history.violation("early expiry", f"a key with {CANARY_S} s to live is gone at {replica.name}")
            return found is not None

        began = site.now()
        for replica in site.replicas:
            await site.until(lambda replica=replica: is_whole(replica), f"{replica.name} to be ready")
        self.recoveries_s.append(site.now() - began)
        site.note(f"the cell is whole after {self.recoveries_s[-1]:.1f} s")
        await asyncio.sleep(self.chooser.uniform(0.2, 1.2))

    # --- the end
    async def _audit(self) -> None:
        site = self.site
        for replica in site.stores:
            await self.load.audit(replica)

        async def are_equal() -> bool:
            infos = [await site.info(replica) for replica in site.replicas]
            if not all(infos) or len({info["instance_applied"] for info in infos}) > 1:
                return False
            return len({info["state_checksum"] for info in infos if "witness" not in info}) == 1

        await site.until(are_equal, "replicas with equal states")

    def judge(self) -> dict[str, Any]:
        """Check the history and the logs, and return a summary."""
        history, record, seconds = self.site.history, self.load.record, self.site.now()
        self.show(f"checking {len(record.transactions):,} operations")
        began = time.monotonic()
        for kind, text in check(record):
            history.violation(kind, text)
        logs = {path.name: path.read_text(errors="replace") for path in self.site.directory.glob("r*.log")}
        for name, text in logs.items():
            for alarm in filter(text.__contains__, ALARMS):
                history.violation("error in a log", f"{name}: {text[text.index(alarm) :][:1000]}")
        outcomes = Counter(one.outcome for one in record.transactions)
        return {
            "replicas": self.options.replicas,
            "seed": self.options.seed,
            "seconds": round(seconds, 1),
            "check_seconds": round(time.monotonic() - began, 1),
            "operations": outcomes[Outcome.done],
            "refused": outcomes[Outcome.refused],
            "unknown": outcomes[Outcome.unknown],
            "counts": dict(sorted(self.site.counts.items())) | {"reads by followers": sum(self._local_reads.values())},
            "rounds": self.rounds,
            "longest_recovery_s": round(max(self.recoveries_s, default=0), 1),
            "faults": {name: {"tried": n, "took_effect": self.took_effect[name]} for name, n in self.tried.items()},
            "without_effect": [name for name in self.tried if not self.took_effect[name]],
            "unavailable": self.unavailable,
            "interrupted": self.is_interrupted,
            "violations": dict(history.violations),
            "examples": history.examples,
        }


def run_apart(options: Options, progress: Progress = SILENT) -> dict[str, Any]:
    """Return the summary of a run in a child process, which enters namespaces. Raise BrokenProcessPool if it dies."""
    with ProcessPoolExecutor(1, multiprocessing.get_context("fork")) as pool:
        running = pool.submit(_in_child, options, progress)
        before = signal.signal(signal.SIGINT, signal.SIG_IGN)  # the child gets it, too, and ends after its round
        try:
            return running.result()
        finally:
            signal.signal(signal.SIGINT, before)


def _in_child(options: Options, progress: Progress) -> dict[str, Any]:
    no_namespaces = enter_namespaces()
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    with progress() as show:
        return _run(options, no_namespaces, show)


def _run(options: Options, no_namespaces: str, show: Show) -> dict[str, Any]:
    options.kept_in.mkdir(exist_ok=True)
    directory = Path(tempfile.mkdtemp(prefix=f"service-{options.seed}-", dir=options.kept_in))
    made, is_kept = Run(options, directory, no_namespaces, show), True
    try:
        uvloop.run(made.run())
        found = made.judge()
        is_kept = options.keeps or bool(found["violations"])
    finally:
        if is_kept:
            show(f"saving the history in {directory}")
            made.load.record.save(directory / "history.jsonl.gz")
            for replica in made.site.replicas:
                if replica.data.exists():
                    shutil.copytree(replica.data, directory / f"data-{replica.name}")
        made.machines.unmount()
    if not is_kept:
        shutil.rmtree(directory)
    return found | {"kept": str(directory) if is_kept else None}


def text_of(found: dict[str, Any]) -> list[str]:
    """Return the lines that tell a summary, except for its violations."""
    faults = (f"{name} {n['took_effect']}/{n['tried']}" for name, n in sorted(found["faults"].items()))
    return [
        f"{found['replicas']} replicas, seed {found['seed']}, {found['seconds']:g} s, {found['rounds']} rounds: "
        f"{found['operations']:,} operations done, {found['refused']:,} refused, {found['unknown']:,} unknown; "
        f"checked in {found['check_seconds']:g} s",
        "clients: " + ", ".join(f"{count:,} x {name}" for name, count in found["counts"].items()),
        "faults (took effect/tried): " + ", ".join(faults),
        f"after a round, the cell was whole again within {found['longest_recovery_s']:g} s",
        *(f"NOT TESTED: {name}: {why}" for name, why in found["unavailable"].items()),
        *(f"NOT TESTED: {name}: it never took effect" for name in found["without_effect"]),
        *["interrupted: the run is shorter than was asked"] * found["interrupted"],
        *[f"history, logs and data are in {found['kept']}"] * bool(found["kept"]),
    ]
