"""The sections of INFO about the stored data: Memory and Keyspace."""

from collections.abc import Callable

from ..fields import Field, Fields, Section, Series
from ..view import View
from .common import AS_IN_REDIS, by, constants


def _size(name: str, value: Callable[[View], int], description: str, metric: str = "") -> tuple[Field, Field]:
    exact = Field(name, value, description, metric=metric)
    return exact, Field(f"{name}_human", lambda v: human(value(v)), description)


def human(size: int) -> str:
    """Format a number of bytes as Redis does: 12.34M."""
    if size < 1024:
        return f"{size}B"
    unit = min((size.bit_length() - 1) // 10, 5)
    return f"{size / (1 << 10 * unit):.2f}{' KMGTP'[unit]}"


def _by_database(name: str, column: int) -> Series:
    return by("db", name, lambda v: {f"db{number}": row[column] for number, row in v.status["databases"].items()})


def _keyspace(view: View) -> Fields:
    timed = view.status.get("timed_hashes", {})
    return {
        f"db{number}": f"keys={keys},expires={expiring},avg_ttl=0,subexpiry={timed.get(number, 0)}"
        for number, (keys, expiring) in view.status["databases"].items()
    }


memory_section = Section(
    "Memory",
    *_size(
        "used_memory",
        lambda v: v.memory["used"],
        "Memory for data, log and clients. The program itself needs about 55 MB more.",
        metric="redis_memory_used_bytes",
    ),
    *_size(
        "used_memory_rss", lambda v: v.resident, "Resident memory of the process.", metric="redis_memory_used_rss_bytes"
    ),
    Field(
        "used_memory_rss_peak",
        lambda v: max(v.resident, v.usage.peak_bytes),
        "The highest `used_memory_rss` since the start.",
    ),
    *_size(
        "used_memory_peak",
        lambda v: v.memory["peak"],
        "The highest `used_memory` since the start.",
        metric="redis_memory_used_peak_bytes",
    ),
    Field("used_memory_peak_perc", lambda v: f"{v.memory['used'] / v.memory['peak']:.2%}", AS_IN_REDIS),
    Field(
        "used_memory_overhead",
        lambda v: v.memory["used"] - v.memory["entries"],
        AS_IN_REDIS,
        metric="redis_memory_used_overhead_bytes",
    ),
    Field(
        "used_memory_dataset",
        lambda v: v.memory["entries"],
        "Memory for keys, values and sessions.",
        metric="redis_memory_used_dataset_bytes",
    ),
    Field("used_memory_dataset_perc", lambda v: f"{v.memory['entries'] / v.memory['used']:.2%}", AS_IN_REDIS),
    *_size(
        "total_system_memory",
        lambda v: v.system.process.machine_bytes,
        AS_IN_REDIS,
        metric="redis_total_system_memory_bytes",
    ),
    *_size(
        "maxmemory",
        lambda v: v.memory["limit"],
        "The limit for `used_memory` minus `mem_not_counted_for_evict`, or 0 if there is none.",
        metric="redis_memory_max_bytes",
    ),
    Field("maxmemory_policy", lambda v: v.values["maxmemory-policy"], AS_IN_REDIS),
    Field(
        "maxmemory_refused",
        lambda v: v.memory["refused"],
        "Requests refused for lack of memory since the start.",
        metric="fastpaxos_memory_refusals_total",
    ),
    Field(
        "mem_not_counted_for_evict",
        lambda v: v.memory["log"] + v.memory["clients"] + v.memory.get("uses", 0) + v.memory.get("sessions", 0),
        "Memory for the log, clients, sessions, and what [eviction](../develop/caches.md) knows of the use of keys.",
        metric="redis_mem_not_counted_for_eviction_bytes",
    ),
    Field(
        "mem_clients_normal", lambda v: v.memory["clients"], "Memory for clients.", metric="redis_mem_clients_normal"
    ),
    Field("number_of_cached_scripts", lambda v: v.stored.scripts, AS_IN_REDIS),
    Field("number_of_functions", lambda v: v.stored.functions, AS_IN_REDIS),
    Field("number_of_libraries", lambda v: v.stored.libraries, AS_IN_REDIS),
    Field(
        "mem_fragmentation_ratio",
        lambda v: f"{v.resident / v.memory['used']:.2f}",
        "`used_memory_rss` divided by `used_memory`. With little data it is high, because of the program itself.",
        metric="redis_mem_fragmentation_ratio",
    ),
    Field("mem_fragmentation_bytes", lambda v: v.resident - v.memory["used"], AS_IN_REDIS),
    *constants(active_defrag_running=0, lazyfree_pending_objects=0, lazyfreed_objects=0),
)
keyspace_section = Section(
    "Keyspace",
    Field(
        "dbN",
        _keyspace,
        "The keys of each database that is not empty, and those with an expiry time.",
        series=(_by_database("redis_db_keys", 0), _by_database("redis_db_keys_expiring", 1)),
    ),
)
