"""Benchmarks: `fastpaxos-live bench --help`, or in a checkout `python -m bench --help`.

Wheels have this package as `fastpaxos_live.bench`, so its modules import each other by relative names.
"""

from fastpaxos_live._compat import aliases as _aliases
from fastpaxos_live.spec.limits import SEGMENT_BYTES

# A module of a release, and the one that has its names today.
MOVED = {
    "build": "load.build",
    "choice": "report.choice",
    "contestants": "systems.contestants",
    "etcd": "systems.etcd",
    "failover": "runs.failover",
    "figures": "report.figures",
    "floor": "runs.floor",
    "generator": "load.generator",
    "hotpath": "runs.hotpath",
    "kinds": "report.kinds",
    "latency": "runs.latency",
    "load": "load.redis_benchmark",
    "load.pieces": "load.noise",
    "load.stream": "load.generator",
    "load.witness": "load.noise",
    "loading": "runs.load",
    "machine": "report.machine",
    "measuring": "load.measuring",
    "paper": "report.paper",
    "peer": "systems.contestants",
    "peers": "runs.peers",
    "pysyncobj_node": "systems.pysyncobj_node",
    "pysyncobj_peer": "systems.pysyncobj_peer",
    "quick": "runs.quick",
    "recovery": "runs.recovery",
    "report": "report.report",
    "report.tables": "runs.quick",
    "results": "report.results",
    "sweep": "runs.sweep",
    "systems.peer": "systems.contestants",
    "table1": "runs.table1",
    "tables": "runs.quick",
    "writes": "load.writes",
    "zookeeper": "systems.zookeeper",
}
# Names of a release, and today's: `_compat/aliases.py` explains the rows.
RENAMED: dict[str, dict[str, object]] = {
    "failover": {"PATIENCE_S": "TIMEOUT_S"},
    "load": {"PATIENCE": "TIMEOUT_FACTOR"},
    "load.pieces": {"REST_S": "PAUSE_S"},
    "load.redis_benchmark": {"PATIENCE": "TIMEOUT_FACTOR"},
    "recovery": {"SEGMENT_BYTES": SEGMENT_BYTES},
    "report.choice": {"Choice.told": "entry"},
    "runs.failover": {"PATIENCE_S": "TIMEOUT_S"},
    "runs.latency": {"bytes_of_a_set(person)": "system"},
    "runs.peers": {"resp_peer(person)": "system"},
    "runs.sweep": {"CELLS_MAX": 1, "SEGMENT_BYTES": SEGMENT_BYTES},
    "sweep": {"SEGMENT_BYTES": SEGMENT_BYTES},
    "table1": {"SEGMENT_BYTES": SEGMENT_BYTES},
}  # fmt: skip

_aliases.install(__name__, MOVED, RENAMED)
