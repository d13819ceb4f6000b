"""What the layer above gives a log: its settings, its callbacks and the time."""

from dataclasses import dataclass, fields
from typing import Protocol

from ...codec.frames import Frame
from ...spec.levels import LEVEL_MAX
from ...spec.limits import (
    APPLY_WORK_MAX,
    FETCH_BYTES,
    GROUP_ALIGN,
    LONG_FRAME_BYTES,
    PLACES_MAX,
    SEGMENT_BYTES,
    STORING_US,
)


@dataclass(frozen=True, slots=True)
class LogSettings:
    """The keys of `interfaces.Config` that the log uses; it documents them."""

    cell_id: int
    replica: int
    replicas: int
    incarnation: int
    seed: int
    lease_us: int
    lease_master_us: int
    beat_us: int
    boost_us: int
    election_us: int
    disk_id: int = 0
    align: int = GROUP_ALIGN
    segment_bytes: int = SEGMENT_BYTES
    silence_us: int = 0
    patience_us: int = 0
    apply_work_max: int = APPLY_WORK_MAX
    replay_work_max: int = 0
    fetch_bytes: int = FETCH_BYTES
    level_max: int = LEVEL_MAX
    level_stored: int = 0
    sub_leases: bool = False
    founding: int = 0
    relief_bytes: int = 0
    long_frame_bytes: int = LONG_FRAME_BYTES
    witness: bool = False
    places_max: int = PLACES_MAX

    def storing_us(self, size: int) -> int:
        """Return how much longer than usual a disk may take to write or read that many bytes."""
        return size // self.long_frame_bytes * STORING_US

    @classmethod
    def of(cls, config: dict) -> LogSettings:
        """Return the log's part of a replica's settings."""
        given = {field.name: config[field.name] for field in fields(cls) if field.name in config}
        return cls(**given | ({"sub_leases": False} if config.get("witness") else {}))


class Host(Protocol):
    """The functions of the layer above that the log calls; core/log/settings.pyx documents them."""

    def deliver(self, instance: int, value: bytes) -> None: ...
    def is_sound(self, value: bytes) -> bool: ...
    def on_frame(self, peer: int, frame: Frame) -> bool: ...
    def on_role(self) -> None: ...
    def on_opening(self, walls: list[int], quorum: int) -> None: ...
    def gap_value(self, before: bytes) -> bytes: ...
    def epoch_value(self, number: int) -> bytes: ...
    def show_state(self) -> int: ...
    def hear_state(self, master: int, hash: int) -> bool: ...
    def confirm_state(self, shown_at: int) -> None: ...


@dataclass(slots=True)
class Clock:
    """The time, as the layer above set it last."""

    now: int = 0  # us since boot
    wall: int = 0  # ms
