"""Frames of a peer are checked once, on arrival: a frame that no replica sends ends the connection, on both cores."""

from struct import pack

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from tests.kit.hand import CELL_ID, LEASE_US, WALL_MS, Cell, config

from fastpaxos_live.codec.frames import frame_encode, value_encode
from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.cores import load_core
from fastpaxos_live.spec.formats import (
    ACCEPT,
    ACK,
    ENTRY,
    EPOCH,
    FETCH,
    FETCHED,
    HEARTBEAT,
    HEARTBEAT_ACK,
    LEARN,
    NACK,
    NOOP,
    OPERATIONS,
    PREVOTE,
    PREVOTE_REPLY,
    PROMISE,
    PROPOSE,
    REJECT,
    STREAM_DATA,
    STREAM_REPLIES,
    STREAM_RESET,
    STREAM_WINDOW,
    FieldRecord,
    HashRecord,
    packing,
)
from fastpaxos_live.spec.limits import INSTANCE_MAX, ROUNDS_AHEAD_MAX, SERVED_MAX, STREAMS_MAX, TIME_MS_MAX
from fastpaxos_live.spec.operations import (
    NAMES,
    OP_APPEND,
    OP_BITFIELD,
    OP_DEL,
    OP_FLUSH,
    OP_GET,
    OP_INCRBY,
    OP_MSET,
    OP_MULTIOP,
    OP_RANDOMKEY,
    OP_SESSION,
    OP_SESSION_OPEN,
    OP_SET,
    OP_TEST,
    OP_TTL,
    PARTS_COUNT_BITS,
    TEST_FLAGS,
)

ME, PEER, THIRD = 1, 2, 3
SET = op_encode(OP_SET, 0, 0, [(b"key", b"value")])


def number(owner: int, round: int = 1) -> int:
    return round << 24 | owner << 16 | 1


def value(body: bytes = SET, count: int = 1, kind: int = OPERATIONS, time_ms: int = WALL_MS) -> bytes:
    return value_encode(CELL_ID, time_ms, 0, count, kind, body)


def replica(core: str):
    """Return replica 1 of three, past its silence."""
    made = load_core(core).Replica(config(ME))
    made.start(1_000_000, WALL_MS)
    for peer in (PEER, THIRD):
        for channel in (0, 1):
            made.open_peer(peer, channel)
    made.turn(1_000_000 + LEASE_US, WALL_MS)
    return made


def feed(core: str, kind: int, **fields) -> tuple[bool, int]:
    """Return whether a new replica accepts the frame, and the number that it has promised afterwards."""
    made = replica(core)
    good = made.feed_peer(PEER, 0, frame_encode(CELL_ID, kind, PEER, 1, **fields))
    made.turn(1_000_000 + LEASE_US + 1, WALL_MS)
    return good, made.status()["promised"]


def field(**changes: int) -> bytes:
    """Return a step of BITFIELD."""
    record = {"number": -1, "offset": (1 << 32) - 1, "action": 1, "is_signed": 1, "bits": 64, "overflow": 2, "zero": 0}
    return packing(FieldRecord).pack(*(record | changes).values())


GET = op_encode(OP_GET, 0, 0, [(b"key", b"")])
TEST = op_encode(OP_TEST, 2, 0, [(b"key", b"value")])


def parts(arg: int, *operations: bytes, flags: int = 0, key: bytes = b"") -> bytes:
    return value(op_encode(OP_MULTIOP, flags, arg, [(key, b"".join(operations))]))


def once(operation: bytes, number: int = 1, flags: int = 0) -> bytes:
    return value(op_encode(OP_SESSION, flags, number, [(b"id", operation)]))


THEN = 1 << PARTS_COUNT_BITS
OTHERWISE = THEN << PARTS_COUNT_BITS
GOOD = [
    once(SET), once(op_multiop([TEST], [SET, GET], []), 1 << 62, 1), value(op_encode(OP_SESSION_OPEN, 0, 0, [])),
    value(op_multiop([TEST], [SET, GET], [SET])), value(op_multiop([], [SET], [], 1)), parts(0),
    value(op_multiop([TEST], [SET, op_encode(OP_TTL, 0, 1000, [(b"key", b"")])], [])),
    value(op_encode(OP_BITFIELD, 0, 0, [(b"a", field() + field(is_signed=0, bits=63))])),
    value(), value(SET * 3, 3), value(b"", 0), value(b"", 0, NOOP), value(bytes(8), 0, EPOCH),
    value(bytes(16), 0, EPOCH), value(op_encode(OP_DEL, 0, 0, [(b"a", b"")], database=15)),
    value(op_encode(OP_DEL, 0, 0, [(b"a", b""), (b"", b"")])), value(op_encode(OP_FLUSH, 0, 0, [])),
    value(op_encode(OP_MSET, 0, 0, [(b"a", b"1"), (b"b", b"2")])), value(time_ms=TIME_MS_MAX),
]  # fmt: skip
BAD = {
    "shorter than its header": value()[:31],
    "another checksum": value()[:-1] + b"!",
    "an unknown kind": value(b"", 0, 3),
    "a time beyond all clocks": value(time_ms=TIME_MS_MAX + 1),
    "fewer operations than counted": value(SET, 2),
    "more operations than counted": value(SET * 2, 1),
    "an operation of no bytes": value(pack("<IIqBBH", 0, 1, 0, OP_SET, 0, 0) + SET[20:]),
    "an operation beyond its end": value(pack("<IIqBBH", len(SET) + 1, 1, 0, OP_SET, 0, 0) + SET[20:]),
    "half a header": value(SET + bytes(19), 2),
    "an item beyond its end": value(pack("<IIqBBH", 30, 1, 0, OP_SET, 0, 0) + pack("<II", 0x7FFFFFFF, 1) + b"kv"),
    "items whose sizes overflow": value(pack("<IIqBBH", 30, 1, 0, OP_SET, 0, 0) + pack("<II", 2**32 - 1, 3) + b"kv"),
    "bytes behind its items": value(pack("<IIqBBH", len(SET) + 1, 1, 0, OP_SET, 0, 0) + SET[20:] + b"x"),
    "an item less": value(pack("<IIqBBH", len(SET), 2, 0, OP_MSET, 0, 0) + SET[20:]),
    "two items where one belongs": value(op_encode(OP_APPEND, 0, 0, [(b"a", b"1"), (b"b", b"2")])),
    "no item": value(op_encode(OP_INCRBY, 0, 1, [])),
    "no key to delete": value(op_encode(OP_DEL, 0, 0, [])),
    "a flush with a key": value(op_encode(OP_FLUSH, 0, 0, [(b"a", b"")])),
    "a read": value(op_encode(OP_GET, 0, 0, [(b"a", b"")])),
    "an unknown operation": value(op_encode(max(NAMES) + 1, 0, 0, [(b"a", b"")])),
    "no field": value(op_encode(OP_BITFIELD, 0, 0, [(b"a", b"")])),
    "half a field": value(op_encode(OP_BITFIELD, 0, 0, [(b"a", field()[:23])])),
    **{
        f"{name} of a field is {wrong}": value(op_encode(OP_BITFIELD, 0, 0, [(b"a", field() + field(**{name: wrong}))]))
        for name, wrong in {
            "offset": 1 << 32, "action": 3, "is_signed": 2, "bits": 0, "overflow": 3, "zero": 1,
        }.items()
    },
    "a field of 65 bits": value(op_encode(OP_BITFIELD, 0, 0, [(b"a", field(bits=65))])),
    "an unsigned field of 64 bits": value(op_encode(OP_BITFIELD, 0, 0, [(b"a", field(is_signed=0, bits=64))])),
    "a byte that must be zero": value(SET[:19] + b"\1" + SET[20:]),
    "a part less than counted": parts(2 * THEN, SET),
    "a part more than counted": parts(THEN, SET, SET),
    "half a part": parts(2 * THEN, SET, SET[:-1]),
    "a count that is too high": parts(1 << 3 * PARTS_COUNT_BITS | THEN, SET),
    "parts with a key": parts(THEN, SET, key=b"a"),
    "parts with unknown flags": parts(THEN, SET, flags=4),
    "a test among the operations": parts(2 * THEN, TEST, SET),
    "an operation among the tests": parts(1 | THEN, GET, SET),
    "a test that is unknown": parts(1, op_encode(OP_TEST, TEST_FLAGS + 1, 0, [(b"key", b"value")])),
    "a time without a unit": parts(THEN, op_encode(OP_TTL, 0, 0, [(b"key", b"")])),
    "parts within a part": parts(THEN, op_multiop([], [SET], [])),
    "only reads": value(op_multiop([TEST], [GET], [])),
    "a session's request without an operation": once(b""),
    "a session's request with two operations": once(SET * 2),
    "a session's request with a read": once(GET),
    "a session's request within another": once(once(SET)[32:]),
    "a session's request with a reply that varies": once(op_multiop([], [SET, op_encode(OP_RANDOMKEY, 0, 0, [])], [])),
    "a session's request without a number": once(SET, 0),
    "a session's request with unknown flags": once(SET, 1, 4),
    "a session opened by a part": parts(THEN, op_encode(OP_SESSION_OPEN, 0, 0, [])),
    "a database that does not exist": value(op_encode(OP_DEL, 0, 0, [(b"a", b"")], database=16)),
    "an epoch without a number": value(b"", 0, EPOCH),
    "an epoch with half of its features": value(bytes(12), 0, EPOCH),
    "a no-op with operations": value(SET, 1, NOOP),
    "a no-op that counts some": value(b"", 1, NOOP),
}


@pytest.mark.long(but=12)
@pytest.mark.parametrize("good", GOOD, ids=range(len(GOOD)))
@pytest.mark.parametrize(("kind", "owner"), [(ACCEPT, PEER), (LEARN, THIRD), (ENTRY, ME)])
def test_a_valid_entry_is_accepted(core: str, kind: int, owner: int, good: bytes) -> None:
    assert feed(core, kind, number=number(owner), instance=1, payload=good)[0]


@pytest.mark.parametrize("bad", BAD.values(), ids=BAD)
@pytest.mark.parametrize(("kind", "owner"), [(ACCEPT, PEER), (LEARN, THIRD), (ENTRY, ME)])
def test_an_invalid_entry_is_refused(core: str, kind: int, owner: int, bad: bytes) -> None:
    assert feed(core, kind, number=number(owner), instance=1, payload=bad) == (False, 0)


OWNERS = {
    PREVOTE: PEER, PROPOSE: PEER, ACCEPT: PEER, HEARTBEAT: PEER,
    PREVOTE_REPLY: ME, PROMISE: ME, ENTRY: ME, REJECT: ME, ACK: ME, HEARTBEAT_ACK: ME, NACK: ME,
}  # fmt: skip


@pytest.mark.parametrize("kind", OWNERS)
def test_a_number_has_one_owner(core: str, kind: int) -> None:
    fields = {"instance": 1, "payload": value() if kind in (ACCEPT, ENTRY) else b""}
    for owner in (0, ME, PEER, THIRD, 200):
        good, promised = feed(core, kind, number=number(owner), **fields)
        assert good == (owner == OWNERS[kind])
        assert good or not promised


@pytest.mark.parametrize("kind", OWNERS)
def test_a_number_out_of_reach_is_refused(core: str, kind: int) -> None:
    """If a majority accepted one, no election could ever succeed again."""
    fields = {"instance": 1, "payload": value() if kind in (ACCEPT, ENTRY) else b""}
    assert feed(core, kind, number=number(OWNERS[kind], ROUNDS_AHEAD_MAX), **fields)[0]
    for round in (ROUNDS_AHEAD_MAX + 1, (1 << 40) - 1):
        assert feed(core, kind, number=number(OWNERS[kind], round), **fields) == (False, 0)


@pytest.mark.parametrize("kind", [PREVOTE_REPLY, REJECT, ENTRY])
def test_a_reported_number_out_of_reach_is_refused(core: str, kind: int) -> None:
    fields = {"number": number(ME), "instance": 1, "payload": value() if kind == ENTRY else b""}
    assert feed(core, kind, extra=number(THIRD, ROUNDS_AHEAD_MAX), **fields)[0]
    assert not feed(core, kind, extra=number(THIRD, ROUNDS_AHEAD_MAX + 1), **fields)[0]


@pytest.mark.parametrize("kind", OWNERS)
@pytest.mark.parametrize("field", ["instance", "commit"])
def test_an_instance_beyond_any_log_is_refused(core: str, kind: int, field: str) -> None:
    fields = {"number": number(OWNERS[kind]), "instance": 1, "payload": value() if kind in (ACCEPT, ENTRY) else b""}
    assert feed(core, kind, **{**fields, field: INSTANCE_MAX})[0]
    for far in (INSTANCE_MAX + 1, (1 << 64) - 1):
        assert feed(core, kind, **{**fields, field: far}) == (False, 0)


def test_no_entry_has_the_instance_0(core: str) -> None:
    assert not feed(core, ACCEPT, number=number(PEER), instance=0, payload=value())[0]


@pytest.mark.parametrize("kind", [ACK, HEARTBEAT_ACK])
def test_a_reply_from_the_future_renews_no_lease(core: str, kind: int) -> None:
    cell = Cell(core).start()
    master = cell.master()
    other = cell.others(master)[0]
    its = cell.replicas[master]
    last = its.status()["sequence_number"]
    cell.isolate(master)
    cell.run(LEASE_US // 2)
    frame = frame_encode(
        CELL_ID, kind, other, 1, number=last, instance=its.status()["instance_committed"],
        sent=cell.now_us + 10 * LEASE_US)
    its.clock(cell.now_us, cell.wall_ms(master))
    assert its.feed_peer(other, 0, frame)
    cell.run(LEASE_US // 2)
    assert its.status()["lease_us_left"] == 0


def test_requests_and_replies_with_absurd_fields(core: str) -> None:
    """They would lead to an index out of bounds, or count bytes that don't exist."""
    ping = b"*1\r\n$4\r\nPING\r\n"
    good = {"instance": 1, "flags": 2, "extra": 1 << 32, "payload": ping}
    assert feed(core, STREAM_DATA, **good)[0]
    for bad in (
        {"extra": 1 << 32 | STREAMS_MAX}, {"extra": (1 << 64) - 1}, {"flags": 0}, {"flags": 4}, {"instance": 1 << 63},
    ):  # fmt: skip
        assert not feed(core, STREAM_DATA, **{**good, **bad})[0]
    for kind in (STREAM_REPLIES, STREAM_RESET, STREAM_WINDOW):
        assert feed(core, kind, extra=(1 << 64) - 1, instance=(1 << 64) - 1, sent=(1 << 64) - 1)[0]


def test_a_stream_window_beyond_the_bytes_sent_is_capped(core: str) -> None:
    made = replica(core)
    ping = frame_encode(
        CELL_ID, STREAM_DATA, PEER, 1, instance=1, flags=2, extra=1 << 32, payload=b"*1\r\n$4\r\nPING\r\n")
    assert made.feed_peer(PEER, 1, ping)
    assert made.feed_peer(PEER, 1, frame_encode(CELL_ID, STREAM_WINDOW, PEER, 1, sent=(1 << 64) - 1, extra=1 << 32))
    again = frame_encode(
        CELL_ID, STREAM_DATA, PEER, 1, number=1, instance=1, flags=2, extra=1 << 32, payload=b"*1\r\n$4\r\nECHO\r\n")
    assert made.feed_peer(PEER, 1, again)
    made.turn(1_000_000 + LEASE_US + 1, WALL_MS)
    assert made.drain_peer(PEER, 1)


def test_outstanding_reads_for_peers_are_bounded(core: str) -> None:
    cell = Cell(core).start()
    master = cell.master()
    other = cell.others(master)[0]
    assert cell.ask(master, b"SET key value") == b"+OK\r\n"
    its = cell.replicas[master]
    for _ in range(SERVED_MAX + 10):
        assert its.feed_peer(other, 1, frame_encode(CELL_ID, FETCH, other, 1, instance=1))
    assert len(its.drain_reads()) == SERVED_MAX


# --- incarnations


def test_a_prevote_of_any_incarnation_is_answered(core: str) -> None:
    made = replica(core)
    for incarnation in (1, 3, 2, 0):
        assert made.feed_peer(PEER, 0, frame_encode(CELL_ID, PREVOTE, PEER, incarnation, number=number(PEER)))
        assert made.drain_peer(PEER, 0)


# --- arbitrary frames

HISTORY = packing(HashRecord)
KINDS = [*OWNERS, LEARN, FETCH, FETCHED, STREAM_DATA, STREAM_REPLIES, STREAM_RESET, STREAM_WINDOW, 0, 32, 255]
EDGES = st.sampled_from([0, 1, 2, 3, 127, 128, 129, 2**32 - 1, 2**32, 2**62, 2**62 + 1, 2**63, 2**64 - 1])
NUMBERS = st.one_of(
    st.builds(number, st.sampled_from([0, ME, PEER, THIRD, 9]), st.sampled_from([0, 1, 2, 3, 2**32, 2**40 - 1])), EDGES)
VALUES = st.one_of(
    st.sampled_from([*GOOD, *BAD.values(), b"", *(HISTORY.pack(instance, 1, 0) for instance in (0, 1, 2, 2**63))]),
    st.builds(lambda good, at, byte: value(good[32 : 32 + at] + bytes([byte]) + good[33 + at :]),
              st.sampled_from(GOOD), st.integers(0, 40), st.integers(0, 255)),
)  # fmt: skip
FRAMES = st.lists(
    st.tuples(
        st.sampled_from(KINDS), NUMBERS, EDGES, EDGES, EDGES, st.one_of(EDGES, NUMBERS), st.integers(0, 3), VALUES),
    min_size=1, max_size=8,
)  # fmt: skip


@given(FRAMES)
@settings(max_examples=300, deadline=None, suppress_health_check=[HealthCheck.too_slow])
def test_both_cores_handle_arbitrary_frames_alike(frames) -> None:
    pair = [replica("cython"), replica("python")]
    now = 1_000_000 + LEASE_US
    for kind, its_number, instance, commit, sent, extra, flags, payload in frames:
        data = frame_encode(CELL_ID, kind, PEER, 1, its_number, instance, commit, sent, extra, flags, payload)
        now += 1000
        results = []
        for made in pair:
            made.clock(now, WALL_MS)
            good = made.feed_peer(PEER, 0, data)
            made.turn(now, WALL_MS)
            group = made.drain_disk()
            if group is not None:
                made.durable(group[0] + len(group[1]))
            out = [made.drain_peer(peer, channel) for peer in (PEER, THIRD) for channel in (0, 1)]
            state = made.status(), made.rows(), made.drops(), made.log_divergence()
            results.append((good, *state, group, out, made.wakeup()))
        assert results[0] == results[1]
        good, status, *_ = results[0]
        assert status["promised"] >> 16 & 0xFF in (0, PEER)
        assert status["promised"] >> 24 <= 8 * ROUNDS_AHEAD_MAX
        if not good:
            break
