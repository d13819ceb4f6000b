"""In the simulator, a random dialogue has the same replies and keys directly and through a proxy that meets a fault.

The fault begins at a random byte between the proxy and the master. FPL_SIM_SEED is the first seed, and FPL_DIALOGUES
their number; a failure says how to repeat it. `pytest -s` shows how often the faults have hit.
"""

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import replace
from itertools import batched
from random import Random

import pytest
from tests.kit.sampling import ALL_CASES
from tests.proxy import simulated
from tests.proxy.dialogues import PASSWORD, Dialogue, Expect, Send, dialogue, encoded
from tests.proxy.playing import Outcome, described, difference, finish
from tests.proxy.simulated import BREAKS, FAILOVERS, Cell, Fault
from tests.proxy.test_differential import COUNT, DIRECTIONS, sizes

from fastpaxos_live.sim.runs.simulation import seldom_collected

SEEDS_PER_CELL = 100  # a replica that starts replays them all
ELECTED_US = 2_000_000  # by then a lost master has a successor


def faults_for(talk: Dialogue, random: Random, passed: dict[str, int]) -> Iterator[Fault]:
    """Yield a fault within so many bytes, and sometimes a break while the proxy recovers."""

    def fault(direction: str, size: int, kind: str) -> Fault:
        lasts_us = random.randrange(ELECTED_US if kind in FAILOVERS else 4000)
        if kind == "kill" and "subscribed" in talk.scenes:  # a master that has just started lacks the messages
            lasts_us = ELECTED_US
        return Fault(direction, random.randrange(size), kind, random.choice([0, random.randrange(1500)]), lasts_us)

    direction, kinds = random.choice(DIRECTIONS), FAILOVERS if random.random() < 0.4 else BREAKS
    yield fault(direction, passed[direction], random.choice(kinds))
    if random.random() < 0.3:
        yield fault(random.choice(DIRECTIONS), 300, random.choice(BREAKS))


def guess(talk: Dialogue, direct: Outcome) -> dict[str, int]:
    """Return about how many bytes pass between the proxy and the master, to save a run that measures them."""
    own = 400 * ("subscribed" in talk.scenes)
    sent = sum(len(step.data) + 50 for step in talk.steps if isinstance(step, Send))
    received = sum(len(reply) for replies in direct.replies.values() for reply in replies)
    return {"up": sent + own + 100 * len(talk.causes), "down": received + own + 10 * len(talk.causes)}


def trial(cell: Cell, talk: Dialogue, counts: Counter[str]) -> str | None:
    """Play the dialogue directly, and through the proxy until a fault has struck. Return the first difference."""
    direct, random = cell.direct.play(talk), Random(f"faults {talk.seed}")
    passed, settled, elections = guess(talk, direct), cell.proxy.shared.counts.copy(), len(cell.elected)
    for _ in range(5):
        if found := difference(talk, direct, cell.play(talk, *faults_for(talk, random, passed))):
            return "\n".join([found, *map(str, cell.struck or ["without a fault"])])
        if cell.struck:
            break
        passed = cell.passed
    settled = (cell.proxy.shared.counts - settled).keys() & {"done", "not_done"}
    counts.update(["dialogues", *["struck"] * bool(cell.struck), *["struck twice"] * (len(cell.struck) > 1)])
    counts.update(f"settled as {outcome}" for outcome in settled)
    counts["new master"] += len(cell.elected) > elections
    if settled:
        counts.update(["with writes", f"with writes: {cell.struck[0].kind}"])
    return None


def run(seeds: Sequence[int], counts: Counter[str], test: str) -> list[Cell]:
    """Try these seeds in new cells, and return those."""
    cells: dict[bool, Cell] = {}
    for seed in seeds:
        talk = dialogue(seed, is_interrupted=True, left_out=["huge_read"])  # it is too expensive
        again = f"FPL_SIM_SEED={seeds[0]} FPL_DIALOGUES={seed - seeds[0] + 1} .venv/bin/pytest -m '' '{test}'"
        try:
            if talk.is_locked not in cells:
                cells[talk.is_locked] = Cell(seed, talk.is_locked)
            found = trial(cells[talk.is_locked], talk, counts)
        except Exception as error:
            error.add_note(f"{described(talk)}\n{again}")
            raise
        if found:
            pytest.fail("\n".join([found, described(talk), again]), pytrace=False)
    return [*cells.values()]


@sizes(80, 10_000)
def test_a_fault_at_any_byte_changes_nothing(request, fresh_seed, count):
    counts = Counter[str]()
    for seeds in batched(range(fresh_seed, fresh_seed + (COUNT or count)), SEEDS_PER_CELL, strict=False):
        with seldom_collected():
            run(seeds, counts, request.node.nodeid)
    print(*(f"\n{number:6} {what}" for what, number in sorted(counts.items())))
    if not COUNT:
        assert counts["struck"] > 0.9 * count and counts["with writes"] > 0.2 * count
        assert min(counts["new master"], counts["settled as done"], counts["settled as not_done"]) > 0.05 * count


def test_a_run_follows_from_its_seeds(request, fresh_seed):
    one, other = (run(range(fresh_seed, fresh_seed + 8), Counter(), request.node.nodeid) for _ in range(2))
    assert [cell.trace.digest() for cell in one] == [cell.trace.digest() for cell in other]


@pytest.mark.parametrize(
    "text",
    [
        f"AUTH {PASSWORD}; INCR n",
        "INCR n",
        f"AUTH wrong; INCR n; AUTH {PASSWORD}; RPUSH l a b c d e f g h i",
        f"AUTH {PASSWORD}; SUBSCRIBE c d; UNSUBSCRIBE",
    ],
    ids=["a write behind the login", "a write without a login", "many arguments behind a cut", "two channels"],
)
def test_a_break_at_each_byte_changes_nothing(text):
    data, cell = b"".join(map(encoded, f"{text}; QUIT".split(";"))), Cell(0, is_locked=True)
    talk = Dialogue(0, True, [Send(0, data), Expect(0, None)], causes={0: []})
    direct = cell.direct.play(talk)
    assert not difference(talk, direct, cell.play(talk))
    for direction, size in [*cell.passed.items()]:
        for fault in (Fault(direction, at, "cut", delay_us=1000) for at in range(0, size, 1 if ALL_CASES else 29)):
            assert not difference(talk, direct, cell.play(talk, fault)), fault


def test_a_write_whose_outcome_is_gone_is_not_repeated(monkeypatch):
    monkeypatch.setattr(simulated, "PLAN", replace(simulated.PLAN, outcomes_max=2))
    cell = Cell(0, is_locked=False)
    finish(cell.proxied.send(0, encoded("PING")))
    assert finish(cell.proxied.receive(0)) == b"+PONG\r\n"
    [link] = cell.proxy.clients
    link.client.feed(encoded("INCR n"))
    cell.wait(1)
    link.server.socket.is_held = True
    for other in range(1, 5):
        finish(cell.proxied.send(other, encoded("INCR others")))
        assert finish(cell.proxied.receive(other)) == b":%d\r\n" % other
    link.server.socket.sever("reset")
    assert finish(cell.proxied.receive(0)).startswith(b"-UNKNOWN")
    assert cell.ask([encoded("GET n")]) == [b"$1\r\n1\r\n"]
