"""A random dialogue has the same replies, final keys and commandstats directly and through the proxy.

If the proxy's connection breaks or the master changes, it still has the same replies and keys. `playing.py` lists what
may differ. FPL_SIM_SEED is the first seed, and FPL_DIALOGUES their number; a failure says how to repeat its seed.
"""

import os
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from functools import cache, cached_property
from itertools import batched
from random import Random

import pytest
from tests.kit.proxies import proxy_to
from tests.kit.sampling import MORE
from tests.proxy.dialogues import ENDINGS, PASSWORD, RARE, SCENES, Dialogue, dialogue, encoded, needs_password
from tests.proxy.playing import CALLED, Outcome, described, difference, finish, prepare, take_stats, unequal
from tests.proxy.worlds import Fault, Observer, Relays, Sockets, Stuttering

from fastpaxos_live.testing import Cell, wait_until

COUNT = int(os.environ.get("FPL_DIALOGUES") or 0)
STANDALONE = {"redirect": "standalone"}
PATIENT = {"election_timeout_ms": 3000}  # on a busy machine, a long step would count commands twice
DIRECTIONS = "up", "down"
BATCH = 50  # dialogues whose commandstats are compared together


def sizes(quick: int, long: int) -> Callable:
    return pytest.mark.parametrize("count", [quick, pytest.param(long, marks=pytest.mark.long)], ids=["quick", "long"])


def seeds(first: int, count: int) -> list[int]:
    """Return so many seeds and one for each rare scene, or just those that FPL_DIALOGUES asks for."""
    if COUNT:
        return [*range(first, first + COUNT)]
    return sorted({*range(first, first + count), *(first + -first % period for period in RARE.values())})


@pytest.fixture
def check(request):
    def check(talk: Dialogue, direct: Outcome, other: Outcome, faults: tuple[Fault, ...] = (), **options) -> None:
        if found := difference(talk, direct, other, **options):
            again = f"FPL_SIM_SEED={talk.seed} FPL_DIALOGUES=1 .venv/bin/pytest -m '' '{request.node.nodeid}'"
            pytest.fail("\n".join([found, *map(str, faults), described(talk), again]), pytrace=False)

    return check


@contextmanager
def proxied(cell: Cell, addresses: str, ask: Callable[[list[bytes]], list[bytes]]) -> Iterator[Sockets]:
    with proxy_to(addresses, env={"FASTPAXOS_PASSWORD": cell.password} if cell.password else None) as proxy:
        with closing(Observer(proxy.port, cell.password)) as first:  # the proxy's own login must not count later
            assert first.ask([encoded("PING")]) == [b"+PONG\r\n"]
        yield Sockets(proxy.port, ask)


class Rig:
    """A cell of one replica. Its proxies start when they are needed."""

    def __init__(self, stack: ExitStack, directory, is_locked: bool) -> None:
        self._stack, password = stack, PASSWORD if is_locked else None
        self._cell = Cell(directory, 1, fsync="never", lease=PATIENT, password=password, settings=STANDALONE)
        port = stack.enter_context(self._cell).ports[1]
        self._ask = stack.enter_context(closing(Observer(port, password))).ask
        self.direct, self.stuttering = Sockets(port, self._ask), Stuttering(port, self._ask)
        self.relays = stack.enter_context(closing(Relays([port])))
        finish(prepare(self.direct))

    @cached_property
    def proxied(self) -> Sockets:
        return self._stack.enter_context(proxied(self._cell, self._cell.addresses(), self._ask))

    @cached_property
    def relayed(self) -> Sockets:
        return self._stack.enter_context(proxied(self._cell, self.relays.addresses, self._ask))


@pytest.fixture(scope="module")
def rigs(tmp_path_factory):
    with ExitStack() as stack:
        yield cache(lambda is_locked: Rig(stack, tmp_path_factory.mktemp("rig"), is_locked))


@pytest.mark.long
def test_the_dialogues_have_each_scene_and_follow_from_their_seed(fresh_seed):
    talks = [dialogue(seed) for seed in range(fresh_seed, fresh_seed + 5000)]
    assert {name for talk in talks for name in talk.scenes} >= {scene.__name__ for scene in SCENES | ENDINGS}
    assert dialogue(fresh_seed) == talks[0]


@pytest.mark.long
def test_two_direct_runs_are_equal(rigs, check, fresh_seed):
    """If they are not, a dialogue depends on its timing."""
    for seed in seeds(fresh_seed, 3000 * MORE):
        talk = dialogue(seed, is_interrupted=seed % 5 == 1)
        rig = rigs(talk.is_locked)
        check(talk, rig.direct.play(talk, with_stats=True), rig.stuttering.play(talk, with_stats=True))


def compare(talks: list[Dialogue], direct: Sockets, other: Sockets, check) -> None:
    """Compare the commandstats of all these dialogues at once, and of each only if those differ."""
    counted = [talk for talk in talks if talk.has_equal_stats]
    finish(take_stats(direct))
    outcomes = [direct.play(talk) for talk in counted]
    expected = finish(take_stats(direct))
    for talk, outcome in zip(counted, outcomes, strict=True):
        check(talk, outcome, other.play(talk))
    found = finish(take_stats(other))
    for talk in talks:
        if found != expected or not talk.has_equal_stats:
            outcomes = direct.play(talk, with_stats=True), other.play(talk, with_stats=True)
            if unequal(outcomes[0].stats, outcomes[1].stats):  # an earlier dialogue may have changed the libraries
                check(talk, *outcomes)
                outcomes = direct.play(talk, with_stats=True), other.play(talk, with_stats=True)
            check(talk, *outcomes, is_first=False)
    assert unequal(found, expected) <= CALLED, f"no seed from {talks[0].seed} to {talks[-1].seed} repeats this alone"


@sizes(150, 100_000)
def test_the_proxy_changes_nothing(rigs, check, fresh_seed, count):
    for batch in batched(seeds(fresh_seed, count), BATCH, strict=False):
        talks = [*map(dialogue, batch)]
        for is_locked in sorted({talk.is_locked for talk in talks}):
            rig = rigs(is_locked)
            compare([talk for talk in talks if talk.is_locked == is_locked], rig.direct, rig.proxied, check)


def play_with(faults: tuple[Fault, ...], relays: Relays, world: Sockets, talk: Dialogue) -> Outcome:
    relays.plan(*faults)
    try:
        return world.play(talk)
    finally:
        relays.plan()


def measure(relays: Relays, world: Sockets, talk: Dialogue) -> dict[str, int]:
    """Return how many bytes the dialogue takes between the proxy and the master."""
    relays.plan()
    world.play(talk)
    assert all(relays.passed[direction] for direction in DIRECTIONS), "the proxy uses the relays"
    return dict(relays.passed)


@sizes(40, 5000)
def test_a_broken_connection_changes_nothing(rigs, check, fresh_seed, count):
    struck, chosen = 0, seeds(fresh_seed, count)
    if count < 100 and not COUNT:  # the quick part saves the start of a proxy, and the most expensive scene
        chosen = [seed for seed in chosen if not needs_password(seed) and seed % max(RARE.values())]
    for seed in chosen:
        talk = dialogue(seed, is_interrupted=True)
        rig, random = rigs(talk.is_locked), Random(f"faults {seed}")
        direct, passed, before = rig.direct.play(talk), measure(rig.relays, rig.relayed, talk), rig.relays.struck
        for direction in DIRECTIONS:
            kinds = random.choices(["cut", "hidden cut"], k=2)
            faults = (Fault(direction, int(random.random() * passed[direction]), kinds[0]),)
            if random.random() < 0.3:  # while the proxy recovers
                faults += (Fault(random.choice(DIRECTIONS), random.randrange(300), kinds[1]),)
            check(talk, direct, play_with(faults, rig.relays, rig.relayed, talk), faults)
        struck += rig.relays.struck > before
    assert struck >= len(chosen) // 2


class Failing:
    """A cell of three replicas, whose master a relay kills or asks to hand over."""

    def __init__(self, stack: ExitStack, directory, is_locked: bool) -> None:
        self._lock = threading.Lock()  # the observer waits for a strike
        self.cell = stack.enter_context(Cell(directory, password=PASSWORD if is_locked else None, settings=STANDALONE))
        self.relays = stack.enter_context(closing(Relays(self.cell.ports.values(), self._strike)))
        self.proxied = stack.enter_context(proxied(self.cell, self.relays.addresses, self._ask))
        finish(prepare(self.proxied))

    def direct(self) -> Sockets:
        return Sockets(self.cell.ports[self.cell.master()], self._ask)

    def _ask(self, requests: list[bytes]) -> list[bytes]:
        def attempt() -> list[bytes] | None:
            with self._lock, closing(Observer(self.cell.ports[self.cell.master()], self.cell.password)) as observer:
                replies = observer.ask(requests)
            return (
                None
                if any(one.startswith((b"-TRYAGAIN", b"-UNKNOWN", b"-CLUSTERDOWN")) for one in replies)
                else replies
            )

        return wait_until(attempt, "the observer's replies")

    def _strike(self, kind: str, port: int) -> None:
        with self._lock:
            if kind == "kill":
                self.cell.kill(next(number for number, its in self.cell.ports.items() if its == port))
            else:
                with closing(Observer(port, self.cell.password)) as observer:
                    observer.ask([encoded("FAILOVER")])

    def mend(self, epoch: int) -> None:
        """Wait for a master after that epoch, and for all replicas."""
        wait_until(lambda: self.epoch() != epoch, "the next master")
        with self._lock:
            for number in {*self.cell.members()} - {*self.cell.running()}:
                self.cell.start(number)
        self.cell.wait_counting()

    def epoch(self) -> int:
        return self.cell.info(self.cell.master())["epoch"]


@pytest.mark.long
def test_a_change_of_master_changes_nothing(tmp_path_factory, check, fresh_seed):
    struck, chosen = 0, range(fresh_seed, fresh_seed + (COUNT or 100 * MORE))
    with ExitStack() as stack:
        rigs = cache(lambda is_locked: Failing(stack, tmp_path_factory.mktemp("failing"), is_locked))
        for seed in chosen:
            # A replica that has just started may close subscribers.
            talk = dialogue(seed, is_interrupted=True, left_out=["subscribed", "huge_read"])
            rig, random = rigs(talk.is_locked), Random(f"faults {seed}")
            direct, passed = rig.direct().play(talk), measure(rig.relays, rig.proxied, talk)
            direction, epoch, before = random.choice(DIRECTIONS), rig.epoch(), rig.relays.struck
            faults = (Fault(direction, int(random.random() * passed[direction]), random.choice(["kill", "hand-over"])),)
            check(talk, direct, play_with(faults, rig.relays, rig.proxied, talk), faults)
            if rig.relays.struck > before:
                struck += 1
                rig.mend(epoch)
    assert struck >= len(chosen) // 2
