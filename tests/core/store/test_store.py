"""Compare the store with a dictionary, and its sum with one computed from scratch."""


from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.core.store.probes import PROBES, pair, set_operation, tidy

from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.reference.store.databases import Databases
from fastpaxos_live.spec.formats import FieldRecord, packing
from fastpaxos_live.spec.limits import SLOT_BYTES, SPARSE_SLOTS
from fastpaxos_live.spec.operations import (
    FIELD_ALONE,
    FIELD_SET,
    FLAG_ABSOLUTE,
    OP_APPEND,
    OP_BITFIELD,
    OP_DEL,
    OP_EXPIRE,
    OP_FLUSH,
    OP_GET,
    OP_PERSIST,
    OP_SCAN,
    OP_SETRANGE,
)

KEYS = st.integers(0, 30).map(lambda i: b"k%d" % i)
DEADLINES = st.integers(0, 12).map(lambda i: 100 * i)
STEPS = st.lists(
    st.one_of(
        st.tuples(st.just("put"), KEYS, st.binary(max_size=3), DEADLINES),
        st.tuples(st.just("append"), KEYS, st.binary(max_size=40), st.just(0)),
        st.tuples(st.just("deadline"), KEYS, st.just(b""), DEADLINES),
        st.tuples(st.just("delete"), KEYS, st.just(b""), st.just(0)),
        st.tuples(st.just("expire"), st.just(b""), st.just(b""), DEADLINES),
        st.tuples(st.just("clear"), st.just(b""), st.just(b""), st.just(0)),
        st.tuples(st.just("tidy"), st.just(b""), st.just(b""), st.just(0)),
    ),
    max_size=120,
)

class Model(dict[bytes, tuple[bytes, int]]):
    """Values and deadlines by key, at a time that advances."""

    time_ms = 0

    def store(self, key: bytes, value: bytes, deadline_ms: int) -> None:
        if 0 < deadline_ms <= self.time_ms:
            self.pop(key, None)  # a value that is expired already is not kept
        else:
            self[key] = value, deadline_ms


def step(probe, model: Model, what: str, key: bytes, value: bytes, time_ms: int) -> None:
    """Do the same to the probe and the model."""
    if what == "put":
        probe.run(set_operation(key, value, time_ms), model.time_ms)
        model.store(key, value, time_ms)
    elif what == "append":
        probe.run(op_encode(OP_APPEND, 0, 0, [(key, value)]), model.time_ms)
        old, deadline = model.get(key, (b"", 0))
        model[key] = old + value, deadline
    elif what == "deadline":
        code, flags = (OP_EXPIRE, FLAG_ABSOLUTE) if time_ms else (OP_PERSIST, 0)
        probe.run(op_encode(code, flags, time_ms, [(key, b"")]), model.time_ms)
        if key in model:
            model.store(key, model[key][0], time_ms)
    elif what == "delete":
        probe.run(op_encode(OP_DEL, 0, 0, [(key, b"")]), model.time_ms)
        model.pop(key, None)
    elif what == "expire":
        model.time_ms = max(model.time_ms, time_ms)
        probe.expire(model.time_ms)
        for due in [k for k, (_, deadline) in model.items() if 0 < deadline <= model.time_ms]:
            del model[due]
    elif what == "tidy":
        probe.tidy()
    else:
        probe.run(op_encode(OP_FLUSH, 0, 0, []), 0)
        model.clear()


def check(probe, model: Model) -> None:
    """Compare everything that the probe reports about its store, when no due key is left to remove."""
    probe.check()
    counted, anew, _ = probe.weighed()
    assert counted == anew, "the memory is counted with each change"
    scratch = Databases(3)
    for key in sorted(model):
        scratch.of(0).put(key, *model[key])
    deadlines = [deadline for _, deadline in model.values() if deadline]
    next_deadline = min(deadlines, default=0)
    assert probe.state() == (len(model), len(deadlines), scratch.state_sum, next_deadline)
    for key, (value, _) in model.items():
        assert probe.run(op_encode(OP_GET, 0, 0, [(key, b"")]), 0) == b"$%d\r\n%b\r\n" % (
            len(value),
            value,
        )


@PROBES
@settings(deadline=None)
@given(steps=STEPS)
def test_as_a_dictionary(make, steps: list[tuple[str, bytes, bytes, int]]) -> None:
    probe = make(3, 1000, 2)
    model = Model()
    for each in steps:
        step(probe, model, *each)
    check(probe, model)


@pytest.mark.long(but=1)
@PROBES
@pytest.mark.parametrize("turns", [1, pytest.param(3, marks=pytest.mark.long)])
def test_many_keys_come_and_go(make, turns: int) -> None:
    random = Random(5)
    probe = make(3, 1000, 2)
    model = Model()
    for turn in range(turns):
        for i in range(20_000):
            deadline_ms = random.choice([0, 100_000 * turn + 1000 + i])
            step(probe, model, "put", b"%d" % i, b"%d" % random.getrandbits(20), deadline_ms)
        for i in random.sample(range(20_000), 15_000):
            step(probe, model, "delete", b"%d" % i, b"", 0)
        step(probe, model, "expire", b"", b"", 100_000 * turn + 12_000)
        while 0 < probe.state()[3] <= model.time_ms:  # there are more expired keys than one log entry removes
            probe.expire(model.time_ms)
        check(probe, model)


@PROBES
@pytest.mark.parametrize("deadline_ms", [0, 5])
def test_an_empty_store_needs_no_more_memory_than_a_new_one(make, deadline_ms: int) -> None:
    """Its table was large."""
    probe, model = make(3, 1000, 2), Model()
    for i in range(3000):
        step(probe, model, "put", b"%d" % i, b"v", deadline_ms)
    assert probe.run(op_encode(OP_SCAN, 0, 10, [(b"*", b"")]), 0).startswith(b"*2\r\n")
    for i in range(0 if deadline_ms else 3000):
        step(probe, model, "delete", b"%d" % i, b"", 0)
    while probe.state()[3]:
        step(probe, model, "expire", b"", b"", deadline_ms)
    check(probe, model)
    assert probe.weighed() == make(3, 1000, 2).weighed()
    step(probe, model, "put", b"k", b"v", 0)
    check(probe, model)


@PROBES
def test_a_store_with_few_keys_needs_little_memory(make) -> None:
    """It had many."""
    probe, model = make(3, 1000, 2), Model()
    for first in (0, 7):
        for i in range(first, 3000):
            step(probe, model, "put", b"%d" % i, b"v", 0)
        for i in range(7, 3000):
            step(probe, model, "delete", b"%d" % i, b"", 0)
            if i % 100 == 0:
                probe.check()
        check(probe, model)
        tidy(probe)
        few = make(3, 1000, 2)
        few.put([b"%d" % i for i in range(7)], b"v")
        assert probe.weighed()[0] <= few.weighed()[0] + SPARSE_SLOTS * 7 * SLOT_BYTES


@PROBES
def test_values_that_grow_and_shrink(make) -> None:
    probe = make(3, 1000, 2)
    model = Model()
    for size in (0, 10, 100_000, 3, 99_999, 0, 50_000, 100_001):
        step(probe, model, "put", b"k", b"%d" % (size % 10) * size, 0)
        step(probe, model, "put", b"other", b"x" * (size // 2), 77)
        check(probe, model)


@PROBES
def test_values_that_move_keep_their_deadlines(make) -> None:
    probe = make(3, 1000, 2)
    model = Model()
    for size in (1, 100, 3000):
        for i in range(500):
            step(probe, model, "put", b"%d" % i, b"v", 1000 * size + 7 * i % 500)
        for i in range(500):
            step(probe, model, "append", b"%d" % i, b"x" * size, 0)
    for time_ms in (3_000_100, 3_000_101, 3_000_400, 3_000_499):
        step(probe, model, "expire", b"", b"", time_ms)
        check(probe, model)
    assert not model


@PROBES
def test_the_checksum_tells_states_apart(make) -> None:
    states: list[Model] = [
        {},
        {b"a": (b"", 0)},
        {b"": (b"a", 0)},
        {b"a": (b"b", 0)},
        {b"ab": (b"", 0)},
        {b"a": (b"b", 1)},
        {b"a": (b"b", 2)},
        {b"a": (b"b", 0), b"b": (b"a", 0)},
        {b"a": (b"a", 0), b"b": (b"b", 0)},
    ]
    sums = set()
    for state in states:
        probe = make(3, 1000, 2)
        for key, (value, deadline) in state.items():
            probe.run(set_operation(key, value, deadline), 0)
        sums.add(probe.state()[2])
    assert len(sums) == len(states)


@PROBES
def test_the_checksum_depends_on_the_seed(make) -> None:
    sums = set()
    for seed in (1, 2, 2**64 - 1):
        probe = make(seed, 1000, 2)
        probe.run(set_operation(b"a", b"b"), 0)
        sums.add(probe.state()[2])
    assert len(sums) == 3


@PROBES
def test_a_key_that_came_back_does_not_expire_by_its_old_deadline(make) -> None:
    probe = make(3, 1000, 2)
    model = Model()
    for what, deadline_ms in [("put", 100), ("delete", 0), ("put", 200), ("expire", 100), ("put", 0), ("expire", 1000)]:
        step(probe, model, what, b"k", b"v", deadline_ms)
        check(probe, model)
    assert model


def change(random: Random, keys: list[bytes]) -> bytes:
    """Return a write that changes the size of an entry, its deadline, or a few of its bytes."""
    key, size = random.choice(keys), random.choice((0, 1, 100, 4000, 5000)) + random.randrange(40)
    first_bit = packing(FieldRecord).pack(random.randrange(2), 0, FIELD_SET, 0, 1, 0, 0)
    deadline_ms = random.choice((50, 1000))
    return random.choice([
        set_operation(key, random.randbytes(size), random.choice((0, deadline_ms))),
        op_encode(OP_APPEND, 0, 0, [(key, random.randbytes(size))]),
        op_encode(OP_SETRANGE, 0, size, [(key, b"part")]),
        op_encode(OP_BITFIELD, FIELD_ALONE, 0, [(key, first_bit)]),
        op_encode(OP_EXPIRE, FLAG_ABSOLUTE, deadline_ms, [(key, b"")]),
        op_encode(OP_PERSIST, 0, 0, [(key, b"")]),
        op_encode(OP_DEL, 0, 0, [(key, b"")]),
    ])  # fmt: skip


@pytest.mark.parametrize("seed", range(4))
def test_entries_of_all_sizes(seed: int) -> None:
    """In the compiled core an entry has only the fields that it needs."""
    random = Random(seed)
    reference, compiled = pair(3, 1000)
    keys = [random.randbytes(size) for size in (0, 1, 7, 8, 9, 16, 63, 64, 65, 254, 255, 256, 257, 4090, 9000)]
    for turn in range(1500):
        one = change(random, keys)
        assert compiled.run(one, 10) == reference.run(one, 10)
        if turn % 50 == 0:
            for key in keys:
                get = op_encode(OP_GET, 0, 0, [(key, b"")])
                assert compiled.run(get, 10) == reference.run(get, 10)
        if turn % 500 == 499:
            compiled.expire(turn)
            reference.expire(turn)
        compiled.check()
        assert compiled.state() == reference.state()
        assert compiled.weighed() == reference.weighed()
