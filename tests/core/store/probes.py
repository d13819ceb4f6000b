"""What the tests of the store and the commands share: the probes of both cores, and ways to drive them."""

from typing import Any

import pytest

from fastpaxos_live import _core
from fastpaxos_live.codec.frames import value_encode
from fastpaxos_live.codec.ops import op_encode
from fastpaxos_live.reference.api import probe as reference_probe
from fastpaxos_live.spec.formats import OPERATIONS
from fastpaxos_live.spec.operations import FLAG_ABSOLUTE, OP_SET

KINDS = {"reference": reference_probe.Probe, "compiled": _core.Probe}
PROBES = pytest.mark.parametrize("make", KINDS.values(), ids=KINDS)
SEED = 3
T = 1_000_000
MIB = 1 << 20


def pair(seed: int, value_bytes_max: int, resp: int = 2) -> list[Any]:
    """Return a probe of the reference core, and one of the compiled core."""
    return [make(seed, value_bytes_max, resp) for make in KINDS.values()]


def set_operation(key: bytes, value: bytes = b"v", deadline_ms: int = 0) -> bytes:
    return op_encode(OP_SET, FLAG_ABSOLUTE if deadline_ms else 0, deadline_ms, [(key, value)])


def apply(probe: Any, time_ms: int, operations: list[bytes]) -> None:
    """Apply the operations as one log entry."""
    probe.apply(value_encode(SEED, time_ms, 0, len(operations), OPERATIONS, b"".join(operations)))


def tidy(probe: Any) -> None:
    """Finish the background work of the store."""
    while probe.tidy():
        pass
