"""A hand-driven cell of the members of an embedded log, with programs that keep what they get."""

import pickle
from collections.abc import Callable
from io import BytesIO
from typing import Any

from tests.kit.hand import CELL_ID, Cell

from fastpaxos_live.cores import load_core
from fastpaxos_live.disk.progress import Moment
from fastpaxos_live.embed.driven import Driven
from fastpaxos_live.embed.program import FOREVER, Callbacks
from fastpaxos_live.embed.program import Program as Backlog
from fastpaxos_live.embed.session import Reign, Session

Seen = list[tuple[int, bytes]]


class Program:
    """One run of a program, whose state is the list of all values with their numbers."""

    def __init__(self, id: int, is_batched: bool = False, **options: Any) -> None:
        self.seen: Seen = []
        self.reigns: list[Reign] = []
        self.on_value: Callable[[int, bytes], object] = lambda number, value: None
        taker = (
            {"on_batch": lambda batch: [self.apply(*one) for one in batch]} if is_batched else {"on_value": self.apply}
        )
        self.backlog = Backlog(CELL_ID, Callbacks(**taker, on_snapshot=self.load), lambda: None)
        self.session = Session(
            CELL_ID, id, self.backlog, wake=lambda: None, on_reign=self.reigns.append, check=lambda: None, **options
        )
        self.slice_ns = FOREVER  # 0: one value in each turn

    def work(self) -> None:
        while self.backlog.is_ready():
            self.backlog.step(self.slice_ns)
            if not self.slice_ns:
                return

    def load(self, number: int, data: Any) -> None:
        self.seen = pickle.load(data)

    def apply(self, number: int, value: bytes) -> int:
        self.seen.append((number, value))
        self.on_value(number, value)
        return len(self.seen)

    def snapshot(self) -> tuple[Moment, bytes]:
        return self.backlog.moment(), pickle.dumps(self.seen)


class ByHand(Driven):
    """A driven member with the methods that a hand-driven cell needs of a replica."""

    def __init__(self, session: Session, work: Callable[[], None]) -> None:
        super().__init__(session, work)
        self.work = work

    def open_client(self, conn: int) -> None:
        pass

    def turn(self, boot_us: int, wall_ms: int) -> None:
        self.member.turn(boot_us, wall_ms)
        self.session.go_on(wall_ms)
        self.work()


class Logs(Cell):
    """Members that have nothing but a log."""

    def __init__(self, core: str, replicas: int = 3, **more: int) -> None:
        super().__init__(core, replicas, **more)
        self.runs = dict.fromkeys(self.ids, 0)
        self.programs: dict[int, Program] = {}
        self.options: dict[str, Any] = {}  # of sessions
        self.out: dict[bytes, int] = {}  # results of submissions: value -> number
        self.snapshots: dict[int, tuple[Moment, bytes]] = {}  # with which members begin their logs
        self.goes_on: set[int] = set()  # members whose programs outlast their next start
        self.make = self.make_member

    @property
    def seen(self) -> dict[int, Seen]:
        return {me: program.seen for me, program in self.programs.items()}

    def make_member(self, settings: dict) -> ByHand:
        me = settings["replica"]
        if me not in self.goes_on:
            self.runs[me] += 1
            self.programs[me] = Program(me << 48 | self.runs[me] << 30 | 5, **self.options)
        self.goes_on.discard(me)
        program = self.programs[me]
        program.session.restart(load_core(self.core).LogMember(settings), me)
        driven = ByHand(program.session, program.work)
        if me in self.snapshots:
            moment, data = self.snapshots[me]
            driven.begin_log(0, moment.handle.instance, moment.handle.history, moment.handle.members)
            assert driven.begin_after(moment, lambda: BytesIO(data))()
        return driven

    def install(self, me: int, snapshot: tuple[Moment, bytes]) -> None:
        """Let a member's program go on with a snapshot in place of its log."""
        self.stop(me)
        self.groups[me], self.snapshots[me] = [], snapshot
        self.goes_on.add(me)
        self.boot(me)

    def reconnect(self) -> None:
        """End all cuts. Frames were lost, so the connections are new."""
        self.cut.clear()
        for a, replica in self.replicas.items():
            for b in self.replicas.keys() - {a}:
                for channel in (0, 1):
                    replica.open_peer(b, channel)

    def settle(self) -> None:
        self.until(lambda: len({n for one in self.replicas.values() for n in (one.chosen(), one.highest())}) == 1)

    def submit(self, me: int, value: bytes) -> Any:
        def done(result: Any) -> None:
            if result.exception() is None:
                self.out[value] = result.result()

        result = self.programs[me].session.values.add(value)
        result.add_done_callback(done)
        return result

    def execute(self, me: int, value: bytes, epoch: int | None = None) -> Any:
        return self.programs[me].session.values.add(value, True, epoch)

    def barrier(self, me: int) -> Any:
        return self.programs[me].session.waiting_barriers.add(b"")

    def reign(self, me: int) -> Reign:
        return self.programs[me].session.reign
