"""Snapshots that stay, with the log after them, because other replicas are getting them (PML 5.5).

A pin also ends if the log grows much faster than the transfer goes. Such a receiver could not catch up with that log
afterwards, and it must not fill the disk of a healthy replica.
"""

from typing import NamedTuple

PIN_S = 60.0  # a pin lasts for so long after each request, ...
GROWN_BYTES = 4 << 30  # ... until the log has grown by this much since the first one, ...
GROWN = 8  # ... and by this many times the size of the snapshot


class _Pin(NamedTuple):
    until_s: float
    until_position: int


class Pins:
    """The pins of one replica. Each method takes the time, and the position where the log ends."""

    def __init__(self) -> None:
        self._pins: dict[int, _Pin] = {}

    def __bool__(self) -> bool:
        return bool(self._pins)

    def renew(self, now_s: float, position: int, instance: int, size: int) -> None:
        """Note a request for a part of the snapshot with this instance, which has `size` bytes."""
        self._expire(now_s)
        first = self._pins.get(instance)
        limit = position + GROWN_BYTES + GROWN * size if first is None else first.until_position
        self._pins[instance] = _Pin(now_s + PIN_S, limit)

    def extend(self, now_s: float) -> None:
        """Note that a replica catches up from the log: after its snapshot, that may take longer than a pin lasts."""
        self._expire(now_s)
        self._pins = {instance: pin._replace(until_s=now_s + PIN_S) for instance, pin in self._pins.items()}

    def held(self, now_s: float, position: int) -> set[int]:
        """Return the instances of the snapshots that must stay."""
        self._expire(now_s)
        return {instance for instance, pin in self._pins.items() if position < pin.until_position}

    def _expire(self, now_s: float) -> None:
        self._pins = {instance: pin for instance, pin in self._pins.items() if now_s < pin.until_s}
