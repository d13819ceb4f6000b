"""A genuine replica that sends malformed values, with valid checksums."""

from random import Random
from struct import pack

from ...codec.frames import frame_encode, members_decode, members_encode, value_encode
from ...codec.ops import op_encode
from ...spec.formats import ACCEPT, ENTRY, LEARN, OP_BYTES, OPERATIONS
from ...spec.limits import INSTANCE_MAX, TIME_MS_MAX
from ...spec.operations import NAMES, OP_GET, OP_INCRBY, OP_SET
from .context import Fault, FaultContext

SET = op_encode(OP_SET, 0, 0, [(b"key", b"malformed")])
BODIES = {  # malformed bodies of values that have one operation
    "an item beyond its end": pack("<IIqBBH", 30, 1, 0, OP_SET, 0, 0) + pack("<II", 1 << 31, 1) + b"kv",
    "sizes that overflow": pack("<IIqBBH", 30, 1, 0, OP_SET, 0, 0) + pack("<II", (1 << 32) - 1, 3) + b"kv",
    "an operation longer than its value": pack("<IIqBBH", len(SET) + 9, 1, 0, OP_SET, 0, 0) + SET[OP_BYTES:],
    "an operation of no bytes": bytes(OP_BYTES),
    "a read": op_encode(OP_GET, 0, 0, [(b"key", b"")]),
    "an unknown operation": op_encode(max(NAMES) + 1, 0, 0, [(b"key", b"")]),
    "no key": op_encode(OP_INCRBY, 0, 1, []),
    "an operation too many": SET + SET,
}


def _value(random: Random, cell_id: int, wall_ms: int, level: int) -> tuple[str, bytes]:
    # Returns the defect, and the value; the value's own checksum is right, except for the last defect.
    what = random.choice((*BODIES, "a time beyond all clocks", "an unknown kind", "another checksum"))
    if what in BODIES:
        return what, value_encode(cell_id, wall_ms, 0, 1, OPERATIONS, BODIES[what], level)
    if what == "another checksum":
        return what, value_encode(cell_id ^ 1, wall_ms, 0, 1, OPERATIONS, SET, level)
    if what == "an unknown kind":
        return what, value_encode(cell_id, wall_ms, 0, 0, 3, b"")
    return what, value_encode(cell_id, TIME_MS_MAX + 1, 0, 1, OPERATIONS, SET, level)


def malformed(ctx: FaultContext) -> str | None:
    """Send a malformed value, or an instance beyond all, from one replica to another with valid checksums."""
    live = [conn for _, conn in sorted(ctx.world.network.live.items()) if not conn.greeting and not conn.damaged]
    if not live:
        return None
    conn = ctx.random.choice(live)
    sender, receiver = ctx.random.sample((conn.low, conn.high), 2)
    core = ctx.world.nodes[receiver].replica
    if core is None:
        return None
    status = core.status()
    what, value = _value(ctx.random, ctx.world.cell_id, status["time_ms"], core.levels().current)
    supported = core.levels().supported
    if ctx.random.random() < 0.2:
        what = "a level above the program's"
        value = members_encode(ctx.world.cell_id, 0, members_decode(core.members()), supported + 1)
    kind = LEARN if conn.channel else ctx.random.choice((ACCEPT, ENTRY))
    instance = status["instance_applied"] + 1
    if ctx.random.random() < 0.1:
        what, instance = "an instance beyond all", INSTANCE_MAX + 1
    owner = receiver if kind == ENTRY else sender
    number = (status["promised"] >> 24) + 1 << 24 | owner << 16 | 1
    frame = frame_encode(ctx.world.cell_id, kind, sender, 1, number, instance, payload=value)
    ctx.world.network.inject(conn, receiver, frame)
    return f"{what}, from {sender} to {receiver} on channel {conn.channel}"


KINDS: tuple[Fault, ...] = (malformed,)
