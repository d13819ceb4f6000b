"""Zeroes in the end of a log, which look like an interrupted write. Only the mark tells (`disk/log_mark.py`)."""

from typing import TYPE_CHECKING

from ...disk.names import LOCK
from ...disk.segments import file_name, pieces
from ...spec.limits import SECTOR_BYTES
from .context import Fault, FaultContext
from .disk import may_be_damaged

if TYPE_CHECKING:
    from ..cell.node import Node

MARK_PERIODS = 4  # until the mark of a group is surely synced: the timer may be late, and the disk slow


def zero_tail(ctx: FaultContext) -> str | None:
    """Kill a replica, perhaps again just after its start, and zero its last durable group or a sector of it."""
    node = ctx.target()
    if not _may_zero(ctx, node):
        return None
    node.crash()
    if is_restarted := ctx.random.random() < 0.3:
        node.start()
    is_sure = not is_restarted or _may_zero(ctx, node)
    node.crash()
    if is_sure:
        lock = node.disk.files[LOCK]
        lock.damage(bytes(lock.data))  # the kernel writes it back before any loss of power
        _zero(ctx, node, node.writer.vouched, ctx.random.random() < 0.5)
    ctx.restart_later(node)
    return f"replica {node.id}, from position {node.writer.vouched}"


def zero_after_power(ctx: FaultContext) -> str | None:
    """Cut the power of one machine or of all, and zero one log from a group on whose mark must have been synced."""
    node = ctx.target()
    if not _may_zero(ctx, node):
        return None
    wait_us = 0 if ctx.world.plan.sync_mark else round(MARK_PERIODS * node.host.limits.mark_s * 1e6)
    ctx.world.after(wait_us, _cut_and_zero, ctx, node, node.boots, node.writer.vouched)
    return f"replica {node.id}, from position {node.writer.vouched}, after {wait_us} us"


def _cut_and_zero(ctx: FaultContext, node: Node, boots: int, position: int) -> None:
    if ctx.world.faulty and node.boots == boots and _may_zero(ctx, node):
        for each in ctx.nodes() if ctx.random.random() < 0.5 else [node]:
            each.power_off()
            ctx.restart_later(each)
        _zero(ctx, node, position, False)


def _may_zero(ctx: FaultContext, node: Node) -> bool:
    is_running = node.replica is not None and not node.halted and node.writer.fsync == "always"
    return is_running and not node.writer.has_met_errors() and may_be_damaged(ctx, node)


def _zero(ctx: FaultContext, node: Node, position: int, is_sector: bool) -> None:
    end = node.writer.durable
    if not node.data_dir.meta.begins.position <= position < end:
        return
    if is_sector:
        sector = ctx.random.randrange(position, end) // SECTOR_BYTES * SECTOR_BYTES
        position, end = max(position, sector), min(end, sector + SECTOR_BYTES)
    for number, offset, length in pieces(position, end - position, ctx.world.plan.segment_bytes):
        file = node.disk.files[file_name(number)]
        if any(file.data[offset : offset + length]):
            node.damage, node.sure = ctx.name, True
            file.damage(file.data[:offset] + bytes(length) + file.data[offset + length :])


KINDS: tuple[Fault, ...] = (zero_tail, zero_after_power)
