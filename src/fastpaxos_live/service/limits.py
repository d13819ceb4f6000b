"""Passes the settings on that the core and the hub obey."""

from collections.abc import Callable

from ..config.logged import EVENTS, MAXMEMORY
from ..host.pushes.hub import Hub
from ..host.pushes.outlets import OTHER_LIMIT, BufferLimit
from ..interfaces import ReplicaDriver
from .settings import BUFFERS, Settings

CLIENTS_BYTES_MIN = 128 << 10  # as in Redis, a lower `maxmemory-clients` counts as this
# The core's names for the settings of encodings (core/commands/encodings.pyx).
ENCODING_FIELDS = {
    "hash-max-listpack-entries": "hash_entries",
    "hash-max-listpack-value": "hash_bytes",
    "hll-sparse-max-bytes": "hll_sparse_bytes",
    "list-max-listpack-size": "list_size",
    "set-max-intset-entries": "set_integers",
    "set-max-listpack-entries": "set_entries",
    "set-max-listpack-value": "set_bytes",
    "stream-node-max-entries": "stream_entries",
    "zset-max-listpack-entries": "zset_entries",
    "zset-max-listpack-value": "zset_bytes",
}


def subscribe_core(
    settings: Settings, replica: ReplicaDriver, wall_ns: Callable[[], int], clients_bytes: Callable[[], int]
) -> Callable[[], None]:
    """Make the core follow its settings. `clients_bytes` returns the limit for which `maxmemory-clients 0` stands.

    Return a function to call when that has changed.
    """

    def limit_clients() -> None:
        value = settings["maxmemory-clients"]
        size = settings.number(MAXMEMORY) * int(value[:-1]) // 100 if value.endswith("%") else int(value)
        all_bytes = max(size, CLIENTS_BYTES_MIN) if size else clients_bytes()
        replica.limit_clients(settings.number("client-query-buffer-limit"), all_bytes)

    def limit_encodings() -> None:
        replica.limit_encodings({field: settings.number(name) for name, field in ENCODING_FIELDS.items()})

    # The core has got the limits for memory with its own configuration.
    settings.subscribe(lambda: replica.limit_memory(settings.number(MAXMEMORY)), MAXMEMORY, at_once=False)
    settings.subscribe(limit_clients, MAXMEMORY, "maxmemory-clients", "client-query-buffer-limit", at_once=False)
    settings.subscribe(limit_encodings, *ENCODING_FIELDS)
    settings.subscribe(lambda: replica.limit_idle(settings.number("timeout") * 1_000_000), "timeout")
    replica.answer_locally(wall_ns, False)  # service/syncs.py says when it may answer WAITAOF, too
    return limit_clients


def subscribe_hub(settings: Settings, hub: Hub) -> None:
    """Make the hub follow its settings."""

    def choose_events() -> None:
        if not settings.is_logged(EVENTS):  # the hub takes a logged value itself, at its place among the changes
            hub.choose_events(settings[EVENTS])

    def limit_output() -> None:
        hub.outlets.limit = BufferLimit(*map(int, settings[BUFFERS].split()[-3:]))
        # A reply may have twice the largest value.
        hub.outlets.other_limit = BufferLimit(max(OTHER_LIMIT.hard, 4 * settings.number("proto-max-bulk-len")))

    def limit_tracking() -> None:
        hub.tracking.keys_max = settings.number("tracking-table-max-keys")
        if hub.tracking.is_too_large():
            hub.continue_soon()  # not `poll`, since the hub may be in the middle of a step

    hub.keyspace.choose(settings[EVENTS])
    settings.subscribe(choose_events, EVENTS, at_once=False)
    settings.subscribe(limit_output, BUFFERS)
    settings.subscribe(limit_tracking, "tracking-table-max-keys")
