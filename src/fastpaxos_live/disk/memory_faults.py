"""Evidence of faults in a replica's memory, next to its data (PML 6.2).

The process that finds a fault ends. The next one reloads its state from the snapshot and the log, on other memory.
If the others then have the same state, the memory was at fault, and not the disk.
"""

from typing import NamedTuple

from ..spec.formats import FAULT_DEADLINE, FAULT_KEY, FAULT_START, FAULT_STATE, FAULT_SUM, FAULT_VALUE
from .datadir import DataDir

KEPT = 8  # the newest faults
SHOWN_BYTES = 64  # of a key, in a message

_TEXTS = {
    FAULT_VALUE: "the value of {entry} is not as it was written{bit}",
    FAULT_KEY: "{entry} is not as it was written{bit}",
    FAULT_DEADLINE: "the deadline of {entry} is not as it was set",
    FAULT_SUM: "the entries of database {database} do not add up to its sum",
    FAULT_STATE: "a majority differs from this replica, and did not before",
    FAULT_START: "a majority has differed from this replica since it started",
}

_OTHER = "the value or the version of {entry} is not as it was written"  # more bits, or of a long value


class Fault(NamedTuple):
    """What `interfaces.Replica.fault` returns."""

    what: int  # FAULT_VALUE and so on
    database: int
    key: bytes
    value: bytes  # up to CHECKED_BYTES of it
    bit: int  # that has changed, -1: unknown


def text_of(fault: Fault, instance: int) -> str:
    """Return the line for an operator; `instance` is the last one that the replica has applied."""
    key = repr(fault.key[:SHOWN_BYTES])[1:] + ("..." if len(fault.key) > SHOWN_BYTES else "")
    what = _TEXTS[fault.what] if fault.what != FAULT_VALUE or fault.bit >= 0 else _OTHER
    text = what.format(
        database=fault.database, entry=f"key {key} of database {fault.database}", bit=_bit_text(fault))
    kind = "state divergence" if fault.what in (FAULT_STATE, FAULT_START) else "memory fault"
    return f"{kind} after instance {instance}: {text}"


def _bit_text(fault: Fault) -> str:
    if fault.bit < 0:
        return ""
    byte, bit = divmod(fault.bit, 8)
    data = fault.key if fault.what == FAULT_KEY else fault.value
    return f": bit {bit} of byte {byte} has changed" if byte < len(data) else ": a bit of its checksum has changed"


def keep_evidence(data_dir: DataDir, fault: Fault, instance: int, time_ms: int) -> bool:
    """Keep the evidence of a fault that ends this process; return whether another start may help. Raises OSError.

    It does not if the state from the disk has diverged from a majority's twice in a row. Only an operator can say
    which one is right, so the disk stays as it is.
    """
    faults = data_dir.faults()
    again = fault.what == FAULT_START and is_open(data_dir) and faults[-1].get("what") == FAULT_START
    faults.append({
        "time_ms": time_ms, "instance": instance, "what": fault.what, "fault": text_of(fault, instance),
        "database": fault.database, "key": fault.key.hex(), "value": fault.value.hex(), "bit": fault.bit,
        "at_fault": "",
    })  # fmt: skip
    data_dir.keep_faults(faults[-KEPT:])
    return not again


def is_open(data_dir: DataDir) -> bool:
    """Return whether it is still unknown which caused the last fault, the memory or the disk."""
    faults = data_dir.faults()
    return bool(faults) and not faults[-1]["at_fault"]


def blame_memory(data_dir: DataDir) -> None:
    """Note that the disk led to the right state, so the memory was at fault. Raises OSError."""
    faults = data_dir.faults()
    faults[-1]["at_fault"] = "memory"
    data_dir.keep_faults(faults)
