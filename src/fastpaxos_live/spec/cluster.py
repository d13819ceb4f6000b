"""A cell in a cluster: what its cores read of the map, and the steps that change it (docs/internals/cluster.md).

The *map* is one value of the replicated state. It has a byte for each slot, then a line with the address of each other
cell's master, and then a text that no core reads. A second value is a ClusterRecord. A third has the *arrivals*, the
latest last: each is the log time (u64) up to which another cell had some slots, and a bit for each of these.

The master's host makes the steps, one after the other. A step is an OP_CLUSTER whose item has a StepRecord as its key.
"""

from .formats import u32, u64

SLOTS_OF_CLUSTER = 16384
CELLS_MAX = 32

# The byte of a slot.
OWNER_UNKNOWN = 0
OWNER_SELF = 1
OWNER_FIRST = 2  # the cell of the first line, and so on
OWNER_AWAITED = 128  # a bit: the present move brings this slot here

# In place of the slot of a request.
SLOT_NONE = SLOTS_OF_CLUSTER  # it has no keys
SLOT_SEVERAL = SLOTS_OF_CLUSTER + 1

# The phases of a cell. The store has keys of foreign slots in all but the first.
PHASE_IDLE = 0
PHASE_LOADING = 1
PHASE_READY = 2
PHASE_SWEEPING = 3

# The kinds of steps, as the flags of the operation, with the value of its item.
STEP_MAP = 0  # the new map; empty: there is none
STEP_KEYS = 1  # a chunk of a snapshot in which pieces have their key
STEP_WRITES = 2  # for each write a WriteRecord and its operation
STEP_SWEEP = 3  # items with the keys to delete, as an operation has them

DIGESTED_BYTES = 4096  # of each value that a write leaves: more than the head of a large collection
SWEPT_KEYS = 2048  # that one look at the table lists
ARRIVAL_BYTES = 8 + SLOTS_OF_CLUSTER // 8
ARRIVALS_MAX = 8
READY_HOLD_MS = 10_000  # for so long a ready cell keeps expired keys, which may become its own to report


class ClusterRecord:
    """Where a cell is in its moves."""

    steps: u64
    """so far, with or without an effect"""
    horizon_ms: u64
    """until it takes slots, only keys and fields that had expired by then are removed; later, when it gave some away"""
    epoch: u64
    """the highest one of the cells whose versions it has continued"""
    phase: u32
    """PHASE_IDLE and so on"""
    is_suspended: u32
    """1: it was restored or recovered, so its map may be old"""


class StepRecord:
    """The conditions of a step, and what it changes besides keys and the map."""

    steps: u64
    """it has no effect unless so many came before"""
    stamp: u64
    """it has no effect if a write came after this one; 0: any may have"""
    phase: u32
    """it has no effect unless the cell is in this phase"""
    level: u32
    """of the cell that has sent the keys or writes: at another one they end the move"""
    next_phase: u32
    """after it"""
    is_suspended: u32
    """after it"""
    least_stamp: u64
    """its versions are higher than this one"""
    epoch: u64
    """a cell with this `ClusterRecord.epoch` or own epoch has reached `least_stamp`"""
    shown_ms: u64
    """another cell may have shown times to live as of this log time; 0: none has"""


class WriteRecord:
    """A write to a slot that is being copied, as its cell has applied it."""

    time_ms: u64
    """the log time plus the clock offset"""
    stamp: u64
    """from which its random numbers were drawn"""
    digest: u64
    """of the values that it has left, except for hashes: cells remove hidden fields at different times"""
    work: u64
    """bytes that it has handled"""


CLUSTER_BYTES = 32
STEP_BYTES = 56
WRITE_BYTES = 32
