"""A small change of a long value costs little, gives the same sums as a new value would, and hides no fault."""

from collections.abc import Iterator
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import MIB, T, apply, tidy

from fastpaxos_live import _core
from fastpaxos_live.reference.api import probe as reference_probe
from fastpaxos_live.spec.formats import FAULT_VALUE, SNAPSHOT_GIVEN_UP, SNAPSHOT_MORE
from fastpaxos_live.spec.levels import LEVEL_PIECES
from fastpaxos_live.spec.limits import SCRUB_BYTES
from fastpaxos_live.spec.operations import EDITED_BYTES as EDITED
from fastpaxos_live.spec.operations import PIECE_BYTES as PIECE
from fastpaxos_live.testing import request

KEYS = [b"a", b"b", b"another", b"k" * 200]
LEVELS = pytest.mark.parametrize("level", [LEVEL_PIECES - 1, LEVEL_PIECES])


def compiled(level: int = 1) -> Any:
    probe = _core.Probe(3, 16 * MIB, 2)
    probe.set_level(level)
    return probe


def both() -> list[Any]:
    return [reference_probe.Probe(3, 16 * MIB, 2), compiled()]


def run(probe: Any, *words: object, time_ms: int = T) -> bytes:
    return probe.feed(request(*(word if isinstance(word, bytes) else str(word).encode() for word in words)), time_ms)


def place(random: Random) -> int:
    """Return a number of bytes, mostly near the end of a piece."""
    return max(0, random.randrange(12) * PIECE + random.choice((-9, -8, -1, 0, 0, 1, 31, 32, random.randrange(PIECE))))


def change(random: Random, key: bytes) -> tuple[object, ...]:
    """Return a command that changes a part of a value, or its deadline."""
    steps = [
        word for _ in range(random.randint(1, 4))
        for word in ("OVERFLOW", random.choice(("WRAP", "FAIL")), random.choice(("SET", "INCRBY")),
                     random.choice(("i64", "u7")), 8 * place(random) + random.randrange(8), random.choice((0, 1, 999)))
    ]  # fmt: skip
    return random.choice((
        ("SETBIT", key, 8 * place(random) + random.randrange(8), random.randrange(2)),
        ("APPEND", key, random.randbytes(random.choice((0, 1, 32, PIECE, place(random) // 4)))),
        ("SETRANGE", key, place(random), random.randbytes(random.choice((0, 1, 9, PIECE, 3 * PIECE)))),
        ("BITFIELD", key, "GET", "u8", 8 * place(random), *steps),
        random.choice((("PEXPIRE", key, 1_000_000), ("PERSIST", key))),
    ))  # fmt: skip


def anything(random: Random) -> tuple[object, ...]:
    key, other = random.choice(KEYS), random.choice(KEYS)
    if random.random() < 0.6:
        return change(random, key)
    return random.choice((
        ("SET", key, random.randbytes(place(random))), ("GET", key), ("DEL", key), ("PEXPIRE", key, 5),
        ("RENAME", key, other), ("RENAME", key, other), ("RENAMENX", key, other), ("MOVE", key, random.randrange(2)),
        ("COPY", key, other, "REPLACE"), ("BITOP", "XOR", key, random.choice(KEYS), other),
        ("SELECT", random.randrange(2)),
        ("FPL.VERSION", key), ("MEMORY", "USAGE", key), ("GETEX", key, "PERSIST"),
        random.choice((("FLUSHDB",), ("SWAPDB", 0, 1))),
    ))  # fmt: skip


def same(results: list[Any]) -> Any:
    assert results[0] == results[1]
    return results[0]


@pytest.mark.parametrize("seed", [*range(4), *(pytest.param(seed, marks=pytest.mark.long) for seed in range(4, 100))])
def test_replies_sums_and_snapshots_are_those_of_the_reference(seed: int) -> None:
    random, probes, taking = Random(seed), both(), False
    for step in range(600):
        words = anything(random)
        for probe in probes if step == 400 else ():
            probe.set_level(LEVEL_PIECES)
        same([run(probe, *words, time_ms=T + step) for probe in probes])
        if random.random() < 0.05:
            probes[1].check()
            same([(probe.state(), probe.weighed()) for probe in probes])
        if random.random() < 0.1:
            same([probe.scrub() for probe in probes])
        if not taking and random.random() < 0.02:
            for probe in probes:
                tidy(probe)
            taking = same([probe.begin_snapshot() for probe in probes])
        elif taking and random.random() < 0.2 and same([probe.step_snapshot() for probe in probes])[0] != SNAPSHOT_MORE:
            taking = False
            for probe in probes:
                probe.end_snapshot()
                tidy(probe)
    same([probe.state() for probe in probes])
    assert [probe.fault() for probe in probes] == [None, None]


SMALL = {
    "SETBIT": lambda n: [("SETBIT", "a", n * 40_009, n % 2)],
    "APPEND": lambda n: [("APPEND", "a", "some more bytes")],
    "SETRANGE": lambda n: [("SETRANGE", "a", n * 5003, "other bytes")],
    "BITFIELD": lambda n: [("BITFIELD", "a", *("INCRBY", "i64", n * 40_009, 1) * 20)],
    "EXPIRE": lambda n: [("EXPIRE", "a", 100 + n), ("PERSIST", "a")],
    "RENAME": lambda n: [("RENAME", "a", "b"), ("RENAME", "b", "a")],
    "MOVE": lambda n: [("MOVE", "a", 1), ("SWAPDB", 0, 1)],
    "a version": lambda n: [("SETBIT", "a", n, 1), ("FPL.VERSION", "a")],
    "a test": lambda n: [("FPL.MULTIOP", "IF", "PRESENT", "a", "THEN", 4, "SETBIT", "a", n, 1)],
    "a new bitmap": lambda n: [("DEL", "a"), ("SETBIT", "a", 8 * MIB - 1, 1)],
}


@pytest.mark.parametrize("name", SMALL)
def test_a_long_value_is_hashed_once_for_many_changes(name: str) -> None:
    probe, rounds = compiled(), 200
    run(probe, "SET", "a", Random(1).randbytes(MIB))
    before = probe.hashed()
    for number in range(rounds):
        for words in SMALL[name](number):
            assert not run(probe, *words).startswith(b"-")
    probe.state()
    assert probe.hashed() - before <= 2 * MIB + rounds * 4 * PIECE
    assert len(run(probe, "GET", "a")) > MIB and probe.fault() is None


@pytest.mark.parametrize("name", SMALL)
def test_no_sum_hashes_a_long_value_from_its_level_on(name: str) -> None:
    probe = compiled(LEVEL_PIECES)
    run(probe, "SET", "a", Random(1).randbytes(MIB))
    for number in range(20):
        before = probe.hashed()
        for words in SMALL[name](number):
            assert not run(probe, *words).startswith(b"-")
        probe.state()
        assert probe.hashed() - before <= 4 * PIECE


def test_the_sum_depends_only_on_the_values_and_the_level() -> None:
    """So a replica that has loaded a snapshot agrees with one that has made the changes, before or after the rise."""
    random, changed, loaded = Random(1), compiled(LEVEL_PIECES - 1), compiled(LEVEL_PIECES)
    for _ in range(30):
        run(changed, *change(random, random.choice(KEYS)))
    changed.begin_snapshot()
    while True:
        state, section, database, count, chunk = changed.step_snapshot()
        assert not chunk or loaded.load(section, 2, database, count, chunk)
        if state != SNAPSHOT_MORE:
            break
    assert changed.state() != loaded.state()
    changed.set_level(LEVEL_PIECES)
    assert changed.state() == loaded.state()


def test_the_sum_shows_the_order_of_pieces_and_zeros_at_the_end() -> None:
    one, other, probe = b"1" * PIECE, b"2" * PIECE, compiled(LEVEL_PIECES)
    values = [one + other * 3, other * 3 + one, *(one * 4 + bytes(size) for size in (0, 1, PIECE, 2 * PIECE))]
    assert len({(run(probe, "SET", "a", value), probe.state()) for value in values}) == len(values)


@pytest.mark.parametrize("which", [0, 1], ids=["reference", "compiled"])
def test_the_scrubber_takes_a_long_value_in_steps(which: int) -> None:
    probe = both()[which]
    run(probe, "SET", "a", Random(1).randbytes(4 * SCRUB_BYTES + 5))
    assert [probe.scrub()[:2] for _ in range(5)] == [(SCRUB_BYTES, 0)] * 4 + [(5, 1)]
    probe.flip(0, 0, 8 * 4 * SCRUB_BYTES)
    for _ in range(5):
        probe.scrub()
    assert probe.fault()[:3] == (FAULT_VALUE, 0, b"a")


def test_an_append_never_hashes_the_beginning_again() -> None:
    probe = compiled()
    run(probe, "SET", "a", bytes(MIB))
    run(probe, "APPEND", "a", "x")
    for _ in range(100):
        before = probe.hashed()
        run(probe, "APPEND", "a", "x" * 100)
        probe.state()
        assert probe.hashed() - before <= 8 * PIECE


def test_getex_without_a_client_does_not_read_the_value() -> None:
    probe = compiled()
    run(probe, "SET", "a", bytes(MIB))
    before = probe.hashed()
    apply(probe, T, [probe.encode(request(b"GETEX", b"a", b"EX", b"9"))[1]])
    assert probe.hashed() == before and run(probe, "TTL", "a") == b":9\r\n"


def test_the_work_for_a_sum_has_a_bound() -> None:
    probe = compiled()
    for key in range(12):
        run(probe, "SETBIT", key, 64 * MIB - 1, 1)
    before = probe.hashed()
    probe.state()
    assert 0 < probe.hashed() - before <= 2 * 64 * MIB


# --- memory corruption
SIZE = 10 * PIECE + 100


def stale(level: int = 1) -> Any:
    """Return a probe with one long value that was changed since the last sum."""
    probe = compiled(level)
    run(probe, "SET", "a", Random(1).randbytes(SIZE))
    run(probe, "SETRANGE", "a", 0, "changed")
    return probe


def snapshot(probe: Any) -> None:
    probe.begin_snapshot()
    while (state := probe.step_snapshot()[0]) == SNAPSHOT_MORE:
        pass
    assert state == SNAPSHOT_GIVEN_UP


USES = {
    "the sum": lambda probe: probe.state(),
    "a snapshot": snapshot,
    "the scrubber": lambda probe: probe.scrub(),
    "GET": lambda probe: run(probe, "GET", "a"),
    "COPY": lambda probe: run(probe, "COPY", "a", "b"),
    "BITOP": lambda probe: run(probe, "BITOP", "NOT", "b", "a"),
    "a test": lambda probe: run(probe, "FPL.MULTIOP", "IF", "VALUE", "a", "=", bytes(SIZE)),
    "SETBIT": lambda probe: run(probe, "SETBIT", "a", 8 * SIZE - 20, 1),
    "APPEND": lambda probe: run(probe, "APPEND", "a", "x"),
    "SETRANGE": lambda probe: run(probe, "SETRANGE", "a", SIZE - 50, "x"),
    "BITFIELD": lambda probe: run(probe, "BITFIELD", "a", "SET", "u8", 0, 1, "GET", "u8", 8 * SIZE - 8),
}


@pytest.mark.parametrize(
    ("use", "level"), [*((use, LEVEL_PIECES - 1) for use in USES), *((use, LEVEL_PIECES) for use in [*USES][1:])])
@pytest.mark.parametrize("bit", [8 * SIZE - 1, 8 * SIZE + 5], ids=["value", "checksum"])
def test_each_use_checks_a_value_that_was_changed(use: str, level: int, bit: int) -> None:
    probe = stale(level)
    probe.flip(0, 0, bit)
    USES[use](probe)
    assert probe.fault()[:3] == (FAULT_VALUE, 0, b"a")


@pytest.mark.parametrize("words", [("FPL.VERSION", "a"), ("SETBIT", "a", 1, 1), ("RENAME", "a", "b"), ("MOVE", "a", 1)])
def test_a_version_is_checked_without_the_value(words: tuple[object, ...]) -> None:
    probe = stale()
    probe.flip_fact(0, 0, 3)
    run(probe, *words)
    assert probe.fault()[:3] == (FAULT_VALUE, 0, b"a")


@LEVELS
def test_no_change_gives_a_fault_a_valid_checksum(level: int) -> None:
    """A bit changes before the first change, between two, or after a sum."""
    for seed in range(200):
        random, probe, key = Random(seed), compiled(level), b"a"
        run(probe, "SET", key, random.randbytes(random.choice((EDITED, EDITED + 1, SIZE))))
        flipped = random.randrange(8)
        for step in range(12):
            if step == flipped:
                assert probe.fault() is None
                probe.flip(0, 0, random.getrandbits(32))
            run(probe, *change(random, key))
            if random.random() < 0.2:
                run(probe, "RENAME", key, key := random.choice(KEYS))
            if random.random() < 0.2:
                probe.state()
        probe.state()
        run(probe, "GET", key)
        assert probe.fault() is not None, seed


# --- bits by words
def test_bits_are_counted_found_and_combined_at_any_place() -> None:
    random, probes = Random(2), both()
    for _ in range(150):
        for key in "ab":
            value = bytearray(random.choice((b"\0", b"\xff")) * random.randrange(1, 150))
            for _ in range(random.randrange(3)):
                value[random.randrange(len(value))] ^= 1 << random.randrange(8)
            same([run(probe, "SET", key, bytes(value)) for probe in probes])
        first, last, bits = random.randrange(-10, 300), random.randrange(-10, 1300), random.randint(1, 64)
        for words in (
            ("BITCOUNT", "a", first, last, "BIT"), ("BITPOS", "a", 0, first, last, "BIT"), ("BITPOS", "a", 1),
            ("BITPOS", "a", 1, first, last, "BIT"), ("BITOP", random.choice(("AND", "OR", "XOR")), "c", "a", "b"),
            ("GET", "c"), ("BITFIELD_RO", "b", "GET", f"i{bits}", abs(last)),
            ("BITFIELD", "b", "INCRBY", f"i{bits}", abs(last), random.getrandbits(63)), ("GET", "b"),
        ):  # fmt: skip
            same([run(probe, *words) for probe in probes])


@pytest.fixture(params=["portable", "vectors"])
def loops(request: pytest.FixtureRequest) -> Iterator[None]:
    if not _core.use_vectors(request.param == "vectors") and request.param == "vectors":
        pytest.skip("this processor has only the portable loops")
    yield
    _core.use_vectors(True)


@pytest.mark.usefixtures("loops")
def test_each_kind_of_loop_gives_the_bits_and_registers_of_the_reference() -> None:
    random, probes = Random(3), both()
    for probe in probes:
        probe.set_level(LEVEL_PIECES)
    for key in "abc":
        bits, dense = random.randbytes(random.randrange(900)), b"HYLL" + bytes(12) + random.randbytes(12 << 10)
        same([run(probe, "MSET", key, bits, 2 * key, dense) for probe in probes])
    requests = [("PFMERGE", "to", "aa"), ("PFMERGE", "to", "bb", "cc"), ("PFCOUNT", "aa", "bb")]
    requests += [("BITOP", "NOT", "to", "a")]
    requests += [("BITOP", kind, "to", *"abc") for kind in ("AND", "OR", "XOR", "DIFF", "DIFF1", "ANDOR", "ONE")]
    requests += [("BITCOUNT", "aa", first, first + size) for first in (1, 16) for size in (254, 255, 256, 9999)]
    for words in requests:
        assert not same([run(probe, *words) + run(probe, "GET", "to") for probe in probes]).startswith(b"-")


def test_an_element_checks_the_piece_with_its_register() -> None:
    """It does so whether it raises that register or not."""
    for is_new in False, True:
        probe, elements = compiled(LEVEL_PIECES), range(30)
        run(probe, "PFADD", "p", *elements[: 1 if is_new else None])
        run(probe, "PFDEBUG", "TODENSE", "p")
        probe.flip(0, 0, 8 * 2 * PIECE + 99)
        run(probe, "PFADD", "p", *elements)
        assert probe.fault()[:3] == (FAULT_VALUE, 0, b"p")
