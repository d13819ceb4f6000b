"""Hashes, sets, HyperLogLogs and SORT: what a comparison with Redis's replies can't show."""

from collections import Counter
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import KINDS, MIB, PROBES, T
from tests.redis_server.witness import Reader

from fastpaxos_live.codec.collection import position_of
from fastpaxos_live.spec import errors
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.operations import CHANGED_MAX, VISITED_MAX
from fastpaxos_live.spec.types import hashes, hyperloglog, sort
from fastpaxos_live.testing import request

PAIR = [b"c3096", b"c51132"]  # members with the same hash


class Store:
    def __init__(self, make: Any = KINDS["compiled"]) -> None:
        self.probe = make(1, 64 * MIB, 2)
        self.probe.set_level(LEVEL_MAX)

    def raw(self, *args: object) -> bytes:
        return self.probe.feed(request(*(arg if isinstance(arg, bytes) else str(arg).encode() for arg in args)), T)

    def ask(self, *args: object) -> Any:
        return Reader(self.raw(*args)).next()

    def refuses(self, error: bytes, *args: object) -> bool:
        before = self.probe.state()
        return self.raw(*args).startswith(error[:-2]) and self.probe.state() == before


@PROBES
def test_a_scan_returns_each_lasting_member_once(make: Any) -> None:
    store, random = Store(make), Random(0)
    lasting = [b"m%d" % number for number in range(150)] + PAIR
    assert position_of(PAIR[0]) == position_of(PAIR[1])
    store.ask("SADD", "s", *lasting, *range(100))
    cursor, found = b"0", Counter[bytes]()
    while True:
        cursor, page = store.ask("SSCAN", "s", cursor, "COUNT", 1)
        assert len(page) == 1 or sorted(page) == sorted(PAIR)
        found.update(page)
        store.ask(random.choice(["SADD", "SREM"]), "s", random.randrange(200))
        if cursor == b"0":
            break
    assert [found[member] for member in lasting] == [1] * len(lasting)
    assert store.ask("SSCAN", "s", 1 << 32) == store.ask("SSCAN", "s", 2**64 - 1) == [b"0", []]


@PROBES
def test_a_page_of_long_values_ends_early(make: Any) -> None:
    store = Store(make)
    store.ask("HSET", "h", *(text for field in range(5) for text in (field, bytes(200_000))))
    cursor, page = store.ask("HSCAN", "h", 0, "COUNT", 100)
    assert cursor != b"0" and len(page) == 2 * 2


@PROBES
@pytest.mark.parametrize("size", [5, 200])
def test_samples_have_fields_with_their_values(make: Any, size: int) -> None:
    store = Store(make)
    store.ask("HSET", "h", *(text for field in range(size) for text in (field, f"v{field}")))
    for count in 1, 3, size - 1, size, size + 1, -2 * size:
        sample = store.ask("HRANDFIELD", "h", count, "WITHVALUES")
        assert [b"v" + field for field in sample[::2]] == sample[1::2]
        assert len(sample[::2] if count < 0 else set(sample[::2])) == (-count if count < 0 else min(count, size))


@pytest.mark.parametrize(("command", "count"), [("SRANDMEMBER", 2), ("SRANDMEMBER", -2), ("SPOP", 2)])
def test_each_choice_is_as_likely(command: str, count: int) -> None:
    store, chosen = Store(), Counter[tuple[bytes, ...]]()
    for _ in range(1200):
        store.ask("SADD", "s", *"abcd")
        chosen[tuple(store.ask(command, "s", count))] += 1
    expected = 1200 / (16 if count < 0 else 12)
    assert len(chosen) * expected == 1200
    assert sum((seen - expected) ** 2 / expected for seen in chosen.values()) < 40  # chi-square, above p = 0.001


@PROBES
def test_counts_that_are_too_large_are_refused_at_once(make: Any) -> None:
    store = Store(make)
    store.ask("SADD", "s", "a")
    assert store.refuses(hashes.ERR_RANDOM_MANY, "SRANDMEMBER", "s", -(1 << 62))
    assert store.refuses(hyperloglog.ERR_HLL_KEYS, "PFMERGE", *range(hyperloglog.HLL_KEYS_MAX + 1))
    store.ask("RPUSH", "l", *range(600))
    assert store.refuses(sort.ERR_SORT_STEPS, "SORT", "l", *["GET", "#"] * 500, "STORE", "l")


@PROBES
@pytest.mark.long
def test_replies_that_are_too_long_are_refused(make: Any) -> None:
    store = Store(make)
    store.ask("HSET", "h", "f", bytes(MIB))
    assert store.refuses(errors.ERR_REPLY, "HMGET", "h", *"f" * 65)
    assert store.refuses(errors.ERR_REPLY, "HRANDFIELD", "h", -65, "WITHVALUES")
    store.ask("RPUSH", "l", *"h" * 17)
    assert store.refuses(sort.ERR_SORT_STEPS, "SORT", "l", "BY", "nosort", "GET", "*->f", "STORE", "l")


@pytest.mark.long
def test_large_sets_are_refused_only_where_the_work_is_large() -> None:
    store, size = Store(), CHANGED_MAX + 2
    for first in range(0, size, 50_000):
        store.ask("SADD", "large", *range(first, min(first + 50_000, size)))
    store.ask("SADD", "small", 1, "x")
    many = ["large"] * (VISITED_MAX // size + 2)
    assert store.refuses(errors.ERR_CHANGED, "SUNIONSTORE", "small", "large")
    assert store.refuses(errors.ERR_CHANGED, "SDIFFSTORE", "small", "large", "small")
    assert store.refuses(errors.ERR_CHANGED, "SPOP", "large", size - 1)
    assert store.refuses(errors.ERR_VISITED, "SINTERCARD", len(many), *many)
    assert store.refuses(sort.ERR_SORT_STEPS, "SORT", "large", "LIMIT", 0, 1)
    assert store.raw("SINTERCARD", len(many), *many, "LIMIT", 9) == b":9\r\n"
    assert (store.ask("SINTER", *many, "small"), store.ask("SDIFF", "small", *many)) == ([b"1"], [b"x"])
    assert len(store.ask("SORT", "large", "BY", "nosort", "LIMIT", 9, 2)) == 2
    assert len(store.ask("SPOP", "large", size)) == size and store.raw("EXISTS", "large") == b":0\r\n"


@pytest.mark.parametrize("rounds", [30, pytest.param(1000, marks=pytest.mark.long)])
def test_both_cores_treat_damaged_hyperloglogs_alike(rounds: int) -> None:
    stores, random = [Store(make) for make in KINDS.values()], Random(rounds)
    values = []
    for count in 3, 300, 3000:
        stores[1].ask("PFADD", count, *range(count))
        values.append(stores[1].ask("GET", count))
    stores[1].ask("FLUSHALL")
    values += [values[-1][:16] + filler * 4096 for filler in (b"\xff" * 3, b"\xf3\x3c\xcf", b"\xb2\x2c\xcb")]
    for _ in range(rounds):
        value = bytearray(random.choice(values))
        at = random.randrange(len(value) + 1)
        value[at : at + random.choice([0, 1, 1, 1, 2])] = random.randbytes(random.choice([0, 1, 1, 1, 2]))
        for args in ("SET", "k", bytes(value)), ("PFCOUNT", "k"), ("PFADD", "k", at), ("PFMERGE", "k"), ("GET", "k"):
            assert stores[0].raw(*args) == stores[1].raw(*args)


@PROBES
def test_a_corrupt_hyperloglog_stays_as_it_is(make: Any) -> None:
    store = Store(make)
    store.ask("PFADD", "k", "a")
    store.ask("APPEND", "k", "x")
    for args in ("PFADD", "k", "b"), ("PFMERGE", "new", "k"), ("PFDEBUG", "TODENSE", "k"):
        assert store.refuses(hyperloglog.ERR_HLL_CORRUPT, *args)


@PROBES
def test_sort_waits_for_any_expired_key_only_if_it_has_a_pattern(make: Any) -> None:
    store = Store(make)
    store.ask("RPUSH", "l", 1)
    store.ask("SET", "w1", 1, "PX", 5)
    for option, waits in (b"w*", True), (b"nosort", False):
        operation = store.probe.encode(request(b"SORT", b"l", b"BY", option))[1]
        assert [store.probe.reads_expired(operation, T + ms) for ms in (4, 5)] == [False, waits]


@pytest.mark.long
@PROBES
def test_a_union_that_is_only_read_does_not_count_its_largest_set(make: Any) -> None:
    store, size = Store(make), CHANGED_MAX + 1
    store.ask("SADD", "large", *range(size))
    store.ask("SADD", "small", 1, "x")
    assert sorted(store.ask("SUNION", "small", "large", "large")) == sorted([b"x", *(b"%d" % n for n in range(size))])
    assert store.raw("ZUNION", 2, "small", "large") == errors.ERR_COMBINED
