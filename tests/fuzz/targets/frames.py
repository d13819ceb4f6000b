"""Targets for the bytes of peers: single frames, single values, and whole conversations with a replica."""

from contextlib import suppress
from random import Random

from tests.fuzz import reseal
from tests.fuzz.target import Mutate, Target
from tests.kit.hand import CELL_ID, LEASE_US, WALL_MS, config

from fastpaxos_live import _core, reference_core
from fastpaxos_live.codec.frames import BadFrame, frame_decode, frame_encode, frame_length, value_encode
from fastpaxos_live.codec.ops import op_encode, op_multiop
from fastpaxos_live.reference.api import probe as reference_probe
from fastpaxos_live.spec.formats import (
    ACCEPT,
    ACK,
    AUDIENCE,
    BORROW,
    BUSY,
    COMPARE,
    ENTRY,
    EPOCH,
    FACTS,
    FETCH,
    FETCHED,
    HEARTBEAT,
    HEARTBEAT_ACK,
    LEARN,
    LEND,
    NACK,
    NOOP,
    OPERATIONS,
    PAUSE,
    PREVOTE,
    PREVOTE_REPLY,
    PROMISE,
    PROPOSE,
    PUBLISHED,
    RECEIPT,
    REJECT,
    RELEASE,
    SNAPSHOT_FETCH,
    SNAPSHOT_PART,
    SNAPSHOT_TURN,
    STREAM_DATA,
    STREAM_REPLIES,
    STREAM_RESET,
    STREAM_WATCHES,
)
from fastpaxos_live.spec.levels import LEVEL_MAX
from fastpaxos_live.spec.limits import ROUNDS_AHEAD_MAX, TIME_MS_MAX
from fastpaxos_live.spec.operations import (
    OP_DEL,
    OP_FLUSH,
    OP_GET,
    OP_INCRBY,
    OP_MSET,
    OP_PUBLISH,
    OP_SESSION,
    OP_SESSION_OPEN,
    OP_SET,
    OP_TEST,
)

ME, PEER, THIRD = 1, 2, 3
BEGUN_US = 1_000_000 + LEASE_US
OWN, OTHER = 1 << 24 | ME << 16 | 1, 1 << 24 | PEER << 16 | 1

SET = op_encode(OP_SET, 0, 0, [(b"key", b"value")])
TEST = op_encode(OP_TEST, 2, 0, [(b"key", b"value")])
GET = op_encode(OP_GET, 0, 0, [(b"key", b"")])
ID = b"%d-2" % WALL_MS  # of the session that a probe's first write opens
VALUES = [
    value_encode(CELL_ID, time_ms, 0, count, kind, body, 1 + at % LEVEL_MAX)
    for at, (time_ms, count, kind, body) in enumerate((
        (WALL_MS, 1, OPERATIONS, SET), (WALL_MS, 3, OPERATIONS, SET * 3), (WALL_MS, 0, NOOP, b""),
        (WALL_MS, 0, EPOCH, bytes(8)), (TIME_MS_MAX, 0, OPERATIONS, b""),
        (WALL_MS, 1, OPERATIONS, op_encode(OP_SET, 0, WALL_MS + 5, [(b"a", b"9")])),
        (WALL_MS, 1, OPERATIONS, op_encode(OP_MSET, 0, 0, [(b"a", b"1"), (b"b", b"2")])),
        (WALL_MS, 1, OPERATIONS, op_encode(OP_DEL, 0, 0, [(b"a", b""), (b"", b"")])),
        (WALL_MS, 1, OPERATIONS, op_multiop([TEST], [GET, SET], [SET])),
        (WALL_MS, 3, OPERATIONS, op_encode(OP_SESSION_OPEN, 0, 0, []) + 2 * op_encode(OP_SESSION, 0, 1, [(ID, SET)])),
        (WALL_MS, 2, OPERATIONS, op_encode(OP_INCRBY, 0, 7, [(b"n", b"")]) + op_encode(OP_FLUSH, 0, 0, [])),
    ))
]  # fmt: skip


def conversations() -> list[bytes]:
    """Return conversations that a correct peer may have."""
    def frame(kind: int, **fields: int | bytes) -> bytes:
        return frame_encode(CELL_ID, kind, PEER, 1, **fields)  # type: ignore[arg-type]

    accepts = [
        frame(ACCEPT, number=OTHER, instance=at, commit=at - 1, sent=5, extra=LEASE_US, payload=value)
        for at, value in enumerate(VALUES, 1)
    ]
    learns = [frame(LEARN, number=OTHER, instance=at, payload=value) for at, value in enumerate(VALUES, 1)]
    singles = [
        frame(kind, number=number, instance=1, extra=extra)
        for kind, number, extra in (
            (PREVOTE, OTHER, 0), (PROPOSE, OTHER, 0), (HEARTBEAT, OTHER, LEASE_US), (ACK, OWN, 0),
            (HEARTBEAT_ACK, OWN, 0),
            (NACK, OWN, 0), (PREVOTE_REPLY, OWN, OWN), (PROMISE, OWN, WALL_MS), (REJECT, OWN, OWN), (FETCH, 0, 0),
            (FETCHED, 0, 0), (STREAM_RESET, 0, 1), (SNAPSHOT_FETCH, 0, 0), (COMPARE, 0, 1), (SNAPSHOT_TURN, 0, 1),
            (RELEASE, OTHER, 1), (PAUSE, OTHER, 1000), (STREAM_WATCHES, 0, 1), (FACTS, 0, 1), (AUDIENCE, 0, 0),
            (BORROW, OWN, 0), (LEND, OTHER, 0), (BUSY, OTHER, 0),
        )
    ]  # fmt: skip
    forward = frame(STREAM_DATA, extra=1, flags=2, instance=1, payload=b"GET key\r\n")
    replies = frame(STREAM_REPLIES, number=0, instance=1, payload=b"+OK\r\n")
    part = frame(SNAPSHOT_PART, instance=1, sent=100, payload=b"a part")
    entry = frame(ENTRY, number=OWN, instance=1, extra=OTHER, payload=VALUES[0])
    proposed = frame(PROPOSE, number=OTHER)
    message, record = op_encode(OP_PUBLISH, 0, 0, [(b"channel", b"message")]), (2).to_bytes(24, "little")
    published = frame(PUBLISHED, number=1, instance=1, payload=message)
    published += frame(PUBLISHED, number=1, instance=2, sent=OTHER, commit=1, payload=message + record)
    published += frame(RECEIPT, number=1, instance=1, sent=OWN)
    return [*singles, forward, replies, part, entry, proposed + b"".join(accepts), b"".join(learns), *accepts[:2],
            learns[0], singles[0] + proposed + accepts[0] + singles[2] + singles[9], published]  # fmt: skip


class Frames(Target):
    """Bytes that may begin with frames: both cores find the same number, and an error is BadFrame."""

    name = "frames"

    def seeds(self) -> list[bytes]:
        return conversations()

    def change(self, random: Random, data: bytes, mutate: Mutate) -> bytes:
        out = bytearray(mutate(data))
        if random.random() < 0.5:
            reseal.frames(random, out, 0, len(out), CELL_ID)
            if out and random.random() < 0.3:
                out[random.randrange(len(out))] ^= 1
        return bytes(out)

    def check(self, data: bytes) -> None:
        counts = [kind(CELL_ID, 100, 2).verify_frames(data) for kind in (reference_probe.Probe, _core.Probe)]
        assert counts[0] == counts[1]
        at = 0
        with suppress(BadFrame):
            while (length := frame_length(CELL_ID, data, at)) and at + length <= len(data):
                frame_decode(CELL_ID, data, at, length)
                at += length


class Values(Target):
    """A value is valid in both cores or in neither; a valid value can be applied, with the same result."""

    name = "values"

    def seeds(self) -> list[bytes]:
        return VALUES

    def change(self, random: Random, data: bytes, mutate: Mutate) -> bytes:
        out = bytearray(mutate(data))
        if random.random() < 0.95:
            reseal.value(out, 0, len(out), CELL_ID)
        return bytes(out)

    def check(self, data: bytes) -> None:
        probes = [kind(CELL_ID, 1 << 20, 2) for kind in (reference_probe.Probe, _core.Probe)]
        sound = [probe.is_sound(data) for probe in probes]
        assert sound[0] == sound[1]
        kind = int.from_bytes(data[28:32], "little")
        if sound[0] and kind == OPERATIONS:
            assert probes[0].apply(data) == probes[1].apply(data)
            assert probes[0].state() == probes[1].state()


class Peer(Target):
    """A replica that gets arbitrary bytes from a peer.

    Both cores do the same, and bytes that no correct peer sends end the connection.
    """

    name = "peer"

    def seeds(self) -> list[bytes]:
        return conversations()

    def change(self, random: Random, data: bytes, mutate: Mutate) -> bytes:
        out = bytearray(mutate(data))
        if random.random() < 0.95:
            reseal.frames(random, out, 0, len(out), CELL_ID)
        return bytes(out)

    def check(self, data: bytes) -> None:
        pair = [core.Replica(config(ME)) for core in (_core, reference_core)]
        for made in pair:
            made.start(1_000_000, WALL_MS)
            for peer in (PEER, THIRD):
                for channel in (0, 1):
                    made.open_peer(peer, channel)
            made.turn(BEGUN_US, WALL_MS)
        cut = len(data) // 2 if len(data) % 3 else len(data)
        for now, part in ((BEGUN_US + 1000, data[:cut]), (BEGUN_US + 2000, data[cut:]), (BEGUN_US + 3_000_000, b"")):
            results = [self._turn(made, now, part) for made in pair]
            assert results[0] == results[1]
            good, status, *_ = results[0]
            assert status["promised"] >> 16 & 0xFF in (0, ME, PEER)
            assert status["promised"] >> 24 <= 8 * ROUNDS_AHEAD_MAX
            if not good:
                break

    @staticmethod
    def _turn(made: object, now: int, data: bytes) -> tuple:  # type: ignore[type-arg]
        made.clock(now, WALL_MS)
        good = made.feed_peer(PEER, 0, data)
        made.turn(now, WALL_MS)
        group = made.drain_disk()
        if group is not None:
            made.durable(group[0] + len(group[1]))
        out = [made.drain_peer(peer, channel) for peer in (PEER, THIRD) for channel in (0, 1)]
        return good, made.status(), made.rows(), group, out, made.wakeup(), made.drain_reads()
