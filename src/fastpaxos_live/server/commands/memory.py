"""The subcommands of MEMORY that describe a replica. The core answers MEMORY USAGE."""

from ...codec.score import score
from ...spec.levels import LEVEL_MAX
from .context import Args, Client, Context
from .info import view_of
from .reply import OK, Encoded, Verbatim


def memory_stats(context: Context, client: Client, args: Args) -> object:
    def made() -> object:
        view = view_of(context)
        used, peak, data = view.memory["used"], view.memory["peak"], view.memory["entries"]
        keys = sum(count for count, _ in view.status["databases"].values())
        return {
            "peak.allocated": peak, "total.allocated": used, "startup.allocated": 0,
            "replication.backlog": view.memory["log"], "clients.slaves": 0, "clients.normal": view.memory["clients"],
            "cluster.links": 0, "aof.buffer": 0, "lua.caches": 0, "functions.caches": 0, "overhead.total": used - data,
            "keys.count": keys, "keys.bytes-per-key": data // keys if keys else 0, "dataset.bytes": data,
            "dataset.percentage": double(100 * data / used), "peak.percentage": double(100 * used / peak),
            "fragmentation": double(view.resident / used), "fragmentation.bytes": view.resident - used,
        }  # fmt: skip

    def double(number: float) -> Encoded:
        return Encoded(score(number, client.resp, LEVEL_MAX))

    return context.current(client, made)


def memory_doctor(context: Context, client: Client, args: Args) -> object:
    return Verbatim("INFO memory has the sizes, and `fastpaxos-live status` warns when the memory runs short.\n")


def memory_malloc_stats(context: Context, client: Client, args: Args) -> object:
    return Verbatim("Stats not supported for the current allocator")


def memory_purge(context: Context, client: Client, args: Args) -> object:
    return OK
