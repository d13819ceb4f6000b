"""SCAN, KEYS and RANDOMKEY on both cores: a SCAN misses no key, whatever happens to the table meanwhile."""

from collections import Counter
from random import Random
from typing import Any

import pytest
from tests.core.store.probes import KINDS, MIB, PROBES, SEED, T, tidy
from tests.core.store.test_collisions import colliding_keys
from tests.redis_server.witness import Reader

from fastpaxos_live.codec.chunks import state_encode
from fastpaxos_live.spec.formats import SECTION_STATE
from fastpaxos_live.spec.limits import (
    KEYS_BYTES_MAX,
    KEYS_SLOTS_MAX,
    PATTERN_BYTES_MAX,
    RANDOM_KEYS,
    SCAN_BYTES_MAX,
    SCAN_KEYS_MAX,
    SCAN_SLOTS_MAX,
)
from fastpaxos_live.testing import request


def new(make: Any, keys: int = 0) -> Any:
    """Return a store whose table is sized for that many keys."""
    probe = make(SEED, 9 * MIB, 2)
    assert probe.load(SECTION_STATE, 1, 0, 0, state_encode(1, [keys]))
    return probe


def ask(probe: Any, *args: bytes, time_ms: int = T) -> Any:
    """Return a reply, parsed."""
    return Reader(probe.feed(request(*args), time_ms)).next()


def step(probe: Any, cursor: bytes, *options: bytes) -> tuple[bytes, list[bytes]]:
    following, keys = ask(probe, b"SCAN", cursor, *options)
    assert int(following) < 1 << 48, "a client may read it as a floating point number"
    return following, keys


def listed(probe: Any, *options: bytes) -> list[bytes]:
    """Return the keys of a complete SCAN, in order."""
    cursor, found = step(probe, b"0", *options)
    while cursor != b"0":
        cursor, keys = step(probe, cursor, *options)
        found += keys
    return found


def change(random: Random, probe: Any, keys: int) -> None:
    """Set and delete some of the keys that come and go."""
    for _ in range(random.choice((0, 1, 30, 300))):
        key = b"volatile %d" % random.randrange(keys)
        probe.feed(request(*random.choice(([b"SET", key, b""], [b"SET", key, b""], [b"DEL", key]))), T)
    if random.random() < 0.5:
        probe.tidy()


@pytest.mark.long(but=2)
@PROBES
@pytest.mark.parametrize("count", [b"7", b"1", b"100"])
@pytest.mark.parametrize("seed", range(3))
def test_a_scan_lists_each_key_that_stays(make: Any, count: bytes, seed: int) -> None:
    random = Random(seed)
    probe = new(make)
    stay = [b"stays %d" % i for i in range(random.choice((3, 50, 150)))]
    probe.put(stay, b"")
    for _ in range(3):
        cursor, found = step(probe, b"0", b"COUNT", count)
        while cursor != b"0":
            change(random, probe, 5 * len(stay))
            cursor, keys = step(probe, cursor, b"COUNT", count)
            found += keys
        seen = Counter(found)
        assert [key for key in stay if seen[key] != 1] == []
        assert max(seen.values()) == 1, "nor does any other key come twice"


@PROBES
def test_a_cursor_is_good_for_another_table(make: Any) -> None:
    """It may come from another replica, which started from a snapshot, or from the time before FLUSHALL."""
    keys = [b"%d" % i for i in range(500)]
    probes = [new(make), new(make, 5000), new(make)]
    for at, probe in enumerate(probes):
        probe.put(keys if at else [b"x%d" % i for i in range(3000)] + keys, b"")
    probes[0].feed(request(b"DEL", *[b"x%d" % i for i in range(3000)]), T)
    random = Random(1)
    for _ in range(20):
        cursor, found = step(random.choice(probes), b"0")
        while cursor != b"0":
            if random.random() < 0.1:
                probes[2].feed(request(b"FLUSHALL"), T)
                probes[2].put(keys, b"")
            cursor, more = step(random.choice(probes), cursor)
            found += more
        assert sorted(found) == sorted(keys)


@pytest.mark.parametrize("rounds", [60, pytest.param(400, marks=pytest.mark.long)])
def test_both_cores_reply_alike(rounds: int) -> None:
    random = Random(4)
    probes = [new(make) for make in KINDS.values()]
    for _ in range(rounds):
        changes = random.getrandbits(32)
        for probe in probes:
            change(Random(changes), probe, 3000)
        cursor = b"%d" % random.choice((0, random.getrandbits(48), (1 << 48) - 1, random.getrandbits(64)))
        count = b"%d" % random.choice((1, 10, 100, 100_000))
        for args in ([b"SCAN", cursor, b"COUNT", count], [b"RANDOMKEY"], [b"KEYS", b"*1*"]):
            first, second = (probe.feed(request(*args), T) for probe in probes)
            assert first == second, args


@PROBES
def test_keys_that_have_expired_are_not_listed(make: Any) -> None:
    probe = new(make)
    for i in range(3000):
        probe.feed(request(b"SET", b"%d" % i, b"", b"PXAT", b"%d" % (T + 1 + i % 2)), T)
    probe.expire(T + 1)  # more than one log entry removes
    even = sorted(b"%d" % i for i in range(1, 3000, 2))
    assert sorted(listed(probe)) == sorted(ask(probe, b"KEYS", b"*")) == even
    assert all(int(ask(probe, b"RANDOMKEY")) % 2 for _ in range(100))
    probe.expire(T + 2)
    assert listed(probe) == ask(probe, b"KEYS", b"*") == []
    assert ask(probe, b"RANDOMKEY") is None


@PROBES
def test_a_read_waits_for_the_time_if_it_would_show_a_key_that_has_expired(make: Any) -> None:
    probe = new(make)
    probe.put([b"%d" % i for i in range(100)], b"")
    probe.feed(request(b"PEXPIREAT", listed(probe)[50], b"%d" % (T + 5)), T)

    def waits(*args: bytes) -> bool:
        return bool(probe.reads_expired(probe.encode(request(*args))[1], T + 5))

    cursors = [b"0"]
    while (cursor := step(probe, cursors[-1])[0]) != b"0":
        cursors.append(cursor)
    assert [waits(b"SCAN", cursor) for cursor in cursors] == [False] * 5 + [True] + [False] * 4
    assert waits(b"KEYS", b"nosuch") and waits(b"RANDOMKEY") and waits(b"DBSIZE")
    assert not probe.reads_expired(probe.encode(request(b"SCAN", cursors[5]))[1], T + 4)


@PROBES
def test_each_database_has_its_keys(make: Any) -> None:
    probe = new(make)
    keys = {0: [b"first %d" % i for i in range(300)], 3: [b"%d" % i for i in range(40)], 15: [b"last"], 7: []}
    for database, some in keys.items():
        ask(probe, b"SELECT", b"%d" % database)
        for key in some:
            ask(probe, b"SET", key, b"")
    ask(probe, b"SWAPDB", b"3", b"7")
    keys[3], keys[7] = keys[7], keys[3]
    for database, some in keys.items():
        ask(probe, b"SELECT", b"%d" % database)
        assert sorted(listed(probe)) == sorted(ask(probe, b"KEYS", b"*")) == sorted(some)
        assert ask(probe, b"RANDOMKEY") in (some or [None])
    ask(probe, b"SELECT", b"15")
    ask(probe, b"PEXPIREAT", b"last", b"%d" % (T + 5))
    for database in keys:
        ask(probe, b"SELECT", b"%d" % database)
        for args in ([b"SCAN", b"0"], [b"KEYS", b"*"], [b"RANDOMKEY"], [b"DBSIZE"]):
            assert probe.reads_expired(probe.encode(request(*args))[1], T + 5) == (database == 15), args


@PROBES
def test_what_one_scan_lists_has_a_bound(make: Any) -> None:
    probe = new(make)
    probe.put([b"%d" % i for i in range(3 * SCAN_KEYS_MAX)], b"")
    assert len(step(probe, b"0", b"COUNT", b"1000000000")[1]) == SCAN_KEYS_MAX
    probe.feed(request(b"FLUSHALL"), T)
    probe.put([b"%d" % i * 1000 for i in range(1000, 3000)], b"")
    keys = step(probe, b"0", b"COUNT", b"2000")[1]
    assert SCAN_BYTES_MAX <= sum(map(len, keys)) < SCAN_BYTES_MAX + 4000
    assert len(listed(probe, b"COUNT", b"2000")) == 2000


@PROBES
@pytest.mark.parametrize("seed", range(3))
def test_a_scan_lists_each_key_that_stays_while_the_table_shrinks(make: Any, seed: int) -> None:
    """It also grows again."""
    random = Random(seed)
    probe = new(make)
    stay = [b"stays %d" % i for i in range(12)]
    others = [b"%d" % i for i in range(4000)]
    for _ in range(4):
        probe.put([*stay, *others], b"")
        left = random.sample(others, len(others))
        cursor, found = step(probe, b"0", b"COUNT", b"20")
        while cursor != b"0":
            some, left = left[:900], left[900:]
            if some:
                probe.feed(request(b"DEL", *some), T)
            else:
                change(random, probe, 3000)
            if random.random() < 0.2:
                probe.tidy()
            cursor, keys = step(probe, cursor, b"COUNT", b"20")
            found += keys
        assert max(Counter(found).values()) == 1
        assert {*stay} <= {*found}
        assert {*stay} <= {*ask(probe, b"KEYS", b"*")}


@PROBES
def test_few_keys_of_many_are_soon_found(make: Any) -> None:
    """The table shrinks, in parts: that is too much for a single log entry."""
    probe = new(make)
    keys = [b"%d" % i for i in range(3000)]
    probe.put(keys, b"")
    probe.feed(request(b"DEL", *keys[5:]), T)
    cursor, found = step(probe, b"0", b"COUNT", b"100")
    assert (cursor, sorted(found)) == (b"0", sorted(keys[:5]))
    assert ask(probe, b"RANDOMKEY") in keys[:5]
    large = new(make, KEYS_SLOTS_MAX)
    large.put(keys[:9], b"")
    large.feed(request(b"DEL", keys[0]), T)
    assert large.feed(request(b"KEYS", b"*"), T).startswith(b"-ERR too many keys "), "most slots are still to be moved"
    tidy(large)
    assert sorted(ask(large, b"KEYS", b"*")) == keys[1:9]


@PROBES
def test_a_table_with_few_keys(make: Any) -> None:
    """Each SCAN visits few of its slots, and RANDOMKEY finds the few keys."""
    probe = new(make, 1_000_000)
    keys = [b"%d" % i for i in range(100)]
    probe.put(keys, b"")
    calls, cursor, found = 0, b"0", []
    while cursor != b"0" or not calls:
        cursor, more = step(probe, cursor)
        calls += 1
        found += more
    assert sorted(found) == sorted(keys)
    slots = 1 << 21
    assert slots // SCAN_SLOTS_MAX <= calls <= slots // SCAN_SLOTS_MAX + len(keys) // 10
    assert ask(probe, b"RANDOMKEY") in keys
    probe = new(make, 1_000_000)
    probe.put(keys[:1], b"")
    replies = {probe.feed(request(b"RANDOMKEY"), T) for _ in range(300)}
    assert replies == {b"$1\r\n0\r\n", b"-ERR too few keys are left for RANDOMKEY, use SCAN\r\n"}


@PROBES
def test_keys_has_a_limit(make: Any) -> None:
    refused = b"-ERR too many keys for KEYS, use SCAN\r\n"
    probe = new(make, KEYS_SLOTS_MAX * 2 // 3)
    assert ask(probe, b"KEYS", b"*") == []
    assert new(make, KEYS_SLOTS_MAX * 2 // 3 + 1).feed(request(b"KEYS", b"*"), T) == refused
    probe = new(make)
    count = KEYS_BYTES_MAX // MIB
    probe.put([b"%d" % i * MIB for i in range(count)], b"")
    assert len(ask(probe, b"KEYS", b"[0-9]*")) == count
    probe.put([b"%d" % i * MIB for i in range(count + 2)], b"")
    assert probe.feed(request(b"KEYS", b"[0-9]*"), T) == refused


@PROBES
def test_a_pattern_has_a_limit(make: Any) -> None:
    refused = b"-ERR a pattern has at most %d bytes\r\n" % PATTERN_BYTES_MAX
    probe = new(make)
    probe.put([b"x" * PATTERN_BYTES_MAX], b"")
    for kind in ([b"KEYS"], [b"SCAN", b"0", b"MATCH"]):
        assert probe.feed(request(*kind, b"x" * (PATTERN_BYTES_MAX + 1)), T) == refused
        for pattern in (b"x" * PATTERN_BYTES_MAX, b"?" * PATTERN_BYTES_MAX, b"*" * (PATTERN_BYTES_MAX - 9) + b"x" * 9):
            assert b"x" * PATTERN_BYTES_MAX in probe.feed(request(*kind, pattern), T)


@pytest.mark.long
def test_a_pattern_that_takes_too_long() -> None:
    """Both cores refuse the same ones."""
    probes = [new(make) for make in KINDS.values()]
    for probe in probes:
        probe.put([b"%d" % i + b"a" * 3000 for i in range(20)], b"")
    refused = []
    for size in (1, 5, 9, 14, 15, 16, 17, 18, 19, 20, 30, 1000, 3000, 4000):
        for pattern in (b"*%bb*", b"*%bb*c", b"%bb*", b"*%bb", b"1*%b*b*"):
            whole = pattern % (b"a" * size)
            for args in ([b"KEYS", whole], [b"SCAN", b"0", b"MATCH", whole, b"COUNT", b"100"]):
                first, second = (probe.feed(request(*args), T) for probe in probes)
                assert first == second, args
                if first.startswith(b"-"):
                    assert first.startswith(b"-ERR this pattern takes too long")
                    refused.append((size, pattern))
    assert {pattern for _, pattern in refused} == {b"*%bb*"}, "only a part between two stars can take long"
    assert min(refused)[0] > 5


@PROBES
def test_a_random_key_is_about_as_likely_as_any_other(make: Any) -> None:
    probe = new(make)
    for count in (1, 3, RANDOM_KEYS + 1, 200):
        probe.put([b"%d" % i for i in range(count)], b"")
        seen = Counter(ask(probe, b"RANDOMKEY") for _ in range(100 * count))
        assert len(seen) == count
        assert max(seen.values()) < 400


@PROBES
def test_keys_with_equal_hashes_are_listed_together(make: Any) -> None:
    keys = colliding_keys(3, 100)
    probe = new(make)
    probe.put([*keys, b"a", b"b", b"c"], b"")
    cursor, sizes, found = b"0", [], []
    while cursor != b"0" or not sizes:
        cursor, more = step(probe, cursor, b"COUNT", b"1")
        sizes.append(len(more))
        found += more
    assert sorted(found) == sorted([*keys, b"a", b"b", b"c"])
    assert sorted(filter(None, sizes)) == [1, 1, 1, len(keys)]


@PROBES
def test_long_keys_with_equal_hashes(make: Any) -> None:
    """Together they would be too long for a reply."""
    keys = [key + b"x" * MIB for key in colliding_keys(3, 70)]
    probe = new(make)
    probe.put(keys, b"")
    reply = probe.feed(request(b"SCAN", b"0", b"COUNT", b"1000"), T)
    assert reply == b"-ERR reply too large: at most 67108864 bytes of values\r\n"
