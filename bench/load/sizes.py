"""Sizes as the benchmarks read and write them."""

from fastpaxos_live.text import units


def parse_size(text: str) -> int:
    """Return the bytes of a size; K is 1024, as in the loads of `peers` and `cost`. Raises ValueError."""
    return units.parse_size(text.strip().removeprefix("+"), is_binary=True)


def short_size(size: int) -> str:
    """Return a size in the shortest form that `parse_size` reads."""
    return str(size) if size % 1024 or not size else f"{size >> 10}K" if size % (1 << 20) else f"{size >> 20}M"
