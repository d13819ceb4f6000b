"""The interface of a replica, which both cores implement with the same names and the same bytes.

In one turn, a driver (the edge or the simulator) calls `clock`, any number of feeds, `turn`, then the drains. A replica
never calls the driver. Everything is single-threaded.
"""

from .cluster import CellClock, ClusterState, MessageState, ReplicaCluster, SnapshotStep
from .config import Config
from .log import (
    Channel,
    ChosenEntry,
    DiskRead,
    DiskWrite,
    Divergence,
    HandOverState,
    Levels,
    LogInterface,
    LogMember,
    Message,
    PeerDisk,
    PeerState,
    SnapshotFrame,
    Transition,
)
from .replica import (
    COMPLAINTS,
    CROWDED,
    DEFERRED,
    FORWARDED,
    HTTP,
    TAPPED,
    TLS,
    UNTAKEN,
    Backlog,
    Call,
    Change,
    ChangesQuery,
    Checks,
    ClientInfo,
    Complaint,
    Counts,
    DatabaseSize,
    Denial,
    Effort,
    Follower,
    Memory,
    MemoryFault,
    Notice,
    Outcome,
    Progress,
    Replica,
    ReplicaDriver,
    ReplicaTesting,
    Settling,
    SnapshotHandle,
    Status,
    StoreWork,
)
from .tools import Audited, Buffers, ReplicaTools, Tapped, Timed, Waiting

__all__ = [
    "Audited", "Backlog", "Buffers", "COMPLAINTS", "CROWDED", "Call", "CellClock", "Change", "ChangesQuery", "Channel",
    "Checks", "ChosenEntry", "ClientInfo", "ClusterState", "Complaint", "Config", "Counts", "DEFERRED", "DatabaseSize",
    "Denial", "DiskRead", "DiskWrite", "Divergence", "Effort", "FORWARDED", "Follower", "HTTP", "HandOverState",
    "Levels", "LogInterface", "LogMember", "Memory", "MemoryFault", "Message", "MessageState", "Notice", "Outcome",
    "PeerDisk", "PeerState", "Progress", "Replica", "ReplicaCluster", "ReplicaDriver", "ReplicaTesting", "ReplicaTools",
    "Settling", "SnapshotFrame", "SnapshotHandle", "SnapshotStep", "Status", "StoreWork", "TAPPED", "TLS", "Tapped",
    "Timed", "Transition", "UNTAKEN", "Waiting",
]  # fmt: skip
