"""What pushes need from the driver of a replica: the server, or the simulator."""

from collections.abc import Callable
from typing import Any, NamedTuple

from ...interfaces import ReplicaDriver
from ..limits import HostLimits


class Driver(NamedTuple):
    """A replica, and a part of `Runtime`."""

    replica: ReplicaDriver
    replica_id: int
    touch: Callable[[], None]  # asks for a turn
    call_later: Callable[[float, Callable[[], None]], object]
    now: Callable[[], float]
    random_id: Callable[[], int]
    log: Any
    limits: HostLimits = HostLimits()
