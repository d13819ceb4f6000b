"""Memory in which a bit changes (PML 6.2)."""

from .context import Fault, FaultContext


def flip(ctx: FaultContext) -> str | None:
    """Change a bit of a value in a replica's memory."""
    node = ctx.target()
    if node.replica is None or (key := node.memory.flip(ctx.random)) is None:
        return None
    return f"replica {node.id}, in the value of {key}"


def flip_deadline(ctx: FaultContext) -> str | None:
    """Change a bit of a deadline in a replica's memory, or of a key's version."""
    node = ctx.target()
    if node.replica is None or (key := node.memory.flip_deadline(ctx.random)) is None:
        return None
    return f"replica {node.id}, at {key}"


def flip_sum(ctx: FaultContext) -> str | None:
    """Change a bit of a replica's state checksum, which only a majority can notice; never at two at once."""
    node = ctx.target()
    if node.replica is None or any(other.memory.sum for other in ctx.nodes()) or not node.memory.flip_sum(ctx.random):
        return None
    return f"replica {node.id}"


KINDS: tuple[Fault, ...] = (flip, flip_deadline, flip_sum)
