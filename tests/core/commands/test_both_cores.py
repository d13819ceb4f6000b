"""Both cores give the same replies to the same requests, and end in the same state."""

from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from tests.core.store.probes import pair
from tests.redis_server.resp_requests import INTEGERS, KEYS, OPTIONS, VALUES, multiop, part_of, wild

from fastpaxos_live.codec import frames, ops
from fastpaxos_live.codec.check import is_repeatable
from fastpaxos_live.reference.commands import dispatch
from fastpaxos_live.reference.commands.groups import LACKED
from fastpaxos_live.reference.commands.request import READ, REPLY, WRITE
from fastpaxos_live.spec import formats, operations
from fastpaxos_live.testing import request

VALUE_BYTES_MAX = 4000  # some of VALUES are larger
TIME_MS = 1_700_000_000_000

TWINS = [name for name in dispatch.COMMANDS if name not in dispatch.LACKED]
NAMES = st.sampled_from([*TWINS, b"nosuch", b"fpl.x"]).flatmap(
    lambda name: st.sampled_from([name, name.lower()])
)
ARGUMENTS = st.sampled_from(KEYS + VALUES + INTEGERS + OPTIONS) | st.binary(max_size=8)
REQUESTS = st.builds(lambda name, args: request(name, *args), NAMES, st.lists(ARGUMENTS, max_size=6))
LINES = st.text("abc \"'\\xnrt0\0\t\v\r", max_size=30).map(lambda text: text.encode() + b"\n")
GARBAGE = st.binary(max_size=12) | st.sampled_from(
    [
        b"*2\r\n$4\r\n", b"*1\r\n$5000\r\n", b"*-1\r\n", b"*0\r\n", b"\r\n", b"$1\r\n", b"*1048577\r\n",
        b"*1\r\n$x\r\n",
    ]
)
STREAMS = st.lists(st.one_of(REQUESTS, REQUESTS, REQUESTS, LINES, GARBAGE), max_size=20).map(b"".join)
CUTS = st.lists(st.integers(1, 40), min_size=1, max_size=8)
STEPS = st.lists(st.sampled_from([0, 0, 1, 999, 100_000]), min_size=1, max_size=8)


def feed_both(probes, data: bytes, cuts: list[int], steps: list[int]) -> None:
    reference, compiled = probes
    time_ms = TIME_MS
    at = i = 0
    while at < len(data):
        part = data[at : at + cuts[i % len(cuts)]]
        at += len(part)
        time_ms += steps[i % len(steps)]
        i += 1
        assert compiled.feed(part, time_ms) == reference.feed(part, time_ms), part
        assert compiled.state() == reference.state(), part
        assert compiled.waiting() == reference.waiting(), part


@settings(deadline=None)
@given(STREAMS, st.sampled_from([2, 3]), CUTS, STEPS)
def test_any_stream(data: bytes, resp: int, cuts: list[int], steps: list[int]) -> None:
    feed_both(pair(7, VALUE_BYTES_MAX, resp), data, cuts, steps)


@settings(deadline=None)
@given(STREAMS, CUTS)
def test_replies_do_not_depend_on_where_the_stream_is_cut(data: bytes, cuts: list[int]) -> None:
    for whole, pieces in zip(pair(7, VALUE_BYTES_MAX), pair(7, VALUE_BYTES_MAX), strict=True):
        expected = whole.feed(data, TIME_MS)
        replies = b""
        at = i = 0
        while at < len(data):
            replies += pieces.feed(data[at : at + cuts[i % len(cuts)]], TIME_MS)
            at += cuts[i % len(cuts)]
            i += 1
        assert replies == expected
        assert pieces.state() == whole.state()


@pytest.mark.parametrize("seed", range(8))
def test_long_streams(seed: int) -> None:
    random = Random(seed)
    data = b"".join(request(*wild(random)) for _ in range(2000))
    cuts = [random.choice([1, 7, 100, 5000]) for _ in range(50)]
    feed_both(
        pair(7, VALUE_BYTES_MAX, 2 + seed % 2), data, cuts, [random.choice([0, 0, 1, 500, 100_000]) for _ in range(50)]
    )


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(4))
def test_bytes_gone_wrong(seed: int) -> None:
    random = Random(seed)
    for _ in range(200):
        data = bytearray(b"".join(request(*wild(random)) for _ in range(10)))
        for _ in range(random.randrange(1, 4)):
            data[random.randrange(len(data))] = random.choice([*b"*$\r\n09-", random.randrange(256)])
        feed_both(pair(7, VALUE_BYTES_MAX), bytes(data), [random.choice([1, 10, 1000])], [0])


@settings(deadline=None)
@given(NAMES, st.lists(ARGUMENTS, max_size=6), st.sampled_from([2, 3]))
def test_operations(name: bytes, args: list[bytes], resp: int) -> None:
    reference, compiled = pair(7, VALUE_BYTES_MAX, resp)
    kind, operation = reference.encode(request(name, *args))
    assert compiled.encode(request(name, *args)) == (kind, operation)
    if kind == READ:
        setup = request(b"SET", args[0] if args else b"a", b"1", b"PXAT", b"5000")
        for probe in (reference, compiled):
            probe.feed(setup, 1)
        for clock_ms in (1, 4999, 5000):
            assert compiled.reads_expired(operation, clock_ms) == reference.reads_expired(operation, clock_ms)
        key = args[0] if args else b"a"
        for before in (
            b"", ops.op_encode(operations.OP_SETRANGE, 0, 5000, [(key, b"x")]),
            ops.op_encode(operations.OP_APPEND, 0, 9999, [(key, b"x" * 700)]),
            ops.op_encode(operations.OP_SWAPDB, 3, 0, []),
        ):  # fmt: skip
            bound = reference.bound(operation, before)
            assert compiled.bound(operation, before) == bound
            assert [len(probe.run(before, 1)) > 0 for probe in (reference, compiled)] == [len(before) > 0] * 2
            assert len(reference.run(operation, 1)) <= bound
            compiled.run(operation, 1)
    if kind in (READ, WRITE):
        assert compiled.slot(operation) == reference.slot(operation)


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.parametrize("count", [600, pytest.param(3000, marks=pytest.mark.long)])
def test_multiops(seed: int, count: int) -> None:
    """Each one can be applied, and its bounds hold for everything that it consists of."""
    random = Random(seed)
    reference, compiled = probes = pair(7, VALUE_BYTES_MAX, 2 + seed % 2)
    written, before = 0, b""  # the last write, which is not applied yet
    for time_ms in range(TIME_MS, TIME_MS + count):
        data = request(b"FPL.MULTIOP", *multiop(random))
        kind, operation = reference.encode(data)
        assert compiled.encode(data) == (kind, operation)
        if kind == REPLY:
            continue
        for question in ("bound", "reads_expired", "slot"):
            arguments = {"bound": [before], "reads_expired": [time_ms + 50], "slot": []}[question]
            answers = [getattr(probe, question)(operation, *arguments) for probe in probes]
            assert answers[0] == answers[1], (question, data)
        bound = reference.bound(operation, before)
        if kind == WRITE:
            written += 1
            value = frames.value_encode(7, time_ms, 0, 1, formats.OPERATIONS, operation)
            assert [probe.is_sound(value) for probe in probes] == [True, True]
            if not before:
                before = operation
                continue
        assert reference.run(before, time_ms) == compiled.run(before, time_ms)
        before = b""
        replies = [probe.run(operation, time_ms) for probe in probes]
        assert replies[0] == replies[1], data
        assert len(replies[0]) <= bound
        assert reference.state() == compiled.state()
    assert written > count // 3


@pytest.mark.long(but=1)
@pytest.mark.parametrize("seed", range(4))
def test_sessions(seed: int) -> None:
    """Both cores do the same, and so does a replica that has no client for the replies."""
    random = Random(seed)
    resp = 2 + seed % 2
    reference, compiled = probes = pair(7, VALUE_BYTES_MAX, resp)
    followers = pair(7, VALUE_BYTES_MAX)
    last: dict[bytes, int] = {}
    for time_ms in range(TIME_MS, TIME_MS + 3000):
        number = 0
        if len(last) < 5:
            args = [b"OPEN"]
        else:
            id = random.choice([*last])
            number = last[id] + random.choice([1, 1, 1, 0, 0, -1, 3])
            args = [id, b"%d" % number, *random.choice([part_of(random), [b"FPL.MULTIOP", *multiop(random)]])]
        data = request(b"FPL.SESSION", *args)
        kind, operation = reference.encode(data)
        assert compiled.encode(data) == (kind, operation)
        if kind != WRITE or ops.op_code(operation, 0) == operations.OP_SESSION and not is_repeatable(operation):
            continue  # the log gets only the writes and the reply of such a request
        for probe in probes:
            probe.expire(time_ms)
        bounds = [probe.bound(operation) for probe in probes]
        replies = [probe.run(operation, time_ms) for probe in probes]
        assert replies[0] == replies[1], data
        assert bounds[0] == bounds[1] >= len(replies[0])
        value = frames.value_encode(7, time_ms, 0, 1, formats.OPERATIONS, operation)
        for follower in followers:
            assert follower.is_sound(value)
            follower.apply(value)
        assert len({probe.state() for probe in (*probes, *followers)}) == 1, data
        if number:
            last[id] = max(last[id], number)
        else:
            last[replies[0].split(b"\r\n")[1]] = 0


def any_operation(opcode: int, flags: int, arg: int, items: list[tuple[bytes, bytes]]) -> bytes:
    if opcode in operations.TO_DATABASE:  # otherwise validation refuses it
        flags, arg = flags % 16, arg % 16
    if opcode not in operations.SEVERAL_ITEMS:  # see test_an_extra_item_is_refused
        items = [] if opcode in operations.NO_ITEMS else items[:1]
    if opcode == operations.OP_TTL:
        arg = abs(arg) % 2**63 or 1
    return ops.op_encode(opcode, flags, arg, items, flags // 16)


def any_of(opcodes: set[int]) -> st.SearchStrategy[bytes]:
    items = st.lists(st.tuples(st.binary(max_size=3), st.binary(max_size=3)), min_size=1, max_size=3)
    args = st.sampled_from([1, -1, 2**63 - 1, -(2**63)])
    return st.builds(any_operation, st.sampled_from(sorted(opcodes - LACKED)), st.integers(0, 255), args, items)


PARTS = any_of(operations.PARTS - operations.WORDS)  # test_words.py has the others
SINGLE = {*range(54), *operations.READS, 255} - operations.CONTAINERS - operations.WORDS
MULTIOPS = st.builds(
    ops.op_multiop, st.lists(any_of(operations.TESTS), max_size=2), st.lists(PARTS, max_size=3),
    st.lists(PARTS, max_size=3), st.integers(0, 1),
)  # fmt: skip


@settings(deadline=None)
@given(any_of(SINGLE) | MULTIOPS)
def test_any_operation(operation: bytes) -> None:
    """This includes operations that no request leads to: a newer replica may have proposed them."""
    reference, compiled = pair(7, VALUE_BYTES_MAX)
    items = ops.op_decode(next(ops.op_parts(operation), operation), 0).items
    key = items[0][0] if items else b"k"
    for probe in (reference, compiled):
        probe.feed(request(b"SET", key, b"5", b"PX", b"1000"), TIME_MS)
    for time_ms in (TIME_MS, 2**63, 2**64 - 1):
        assert compiled.run(operation, time_ms) == reference.run(operation, time_ms)
        assert compiled.state() == reference.state()


def test_an_extra_item_is_refused() -> None:
    """The code that executes an operation with a fixed number of items relies on this refusal."""
    probes = pair(7, VALUE_BYTES_MAX)
    write = ops.op_encode(operations.OP_SET, 0, 0, [(b"k", b"1")])  # a MultiOp without one is in no log entry

    def verdicts(opcode: int, count: int) -> list[bool]:
        both = ops.op_multiop([], [write, ops.op_encode(opcode, 0, 1, [(b"k", b"1")] * count)], [], 0)
        value = frames.value_encode(7, TIME_MS, 0, 1, formats.OPERATIONS, both)
        return [probe.is_sound(value) for probe in probes]

    structured = operations.WORDS | {operations.OP_BITFIELD, operations.OP_BITFIELD_RO}  # "1" is no value for these
    for opcode in operations.PARTS - operations.SEVERAL_ITEMS - structured - LACKED:
        count = 0 if opcode in operations.NO_ITEMS else 1
        assert verdicts(opcode, count) == [True, True], opcode
        assert verdicts(opcode, count + 1) == [False, False], opcode


def test_command_tables() -> None:
    reference, compiled = pair(7, VALUE_BYTES_MAX)
    for name in TWINS:
        for count in range(7):
            data = request(name, *[b"5"] * count)
            assert compiled.encode(data) == reference.encode(data), data
