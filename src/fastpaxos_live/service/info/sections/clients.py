"""The section Clients of INFO."""

from ..fields import Field, Section
from .common import AS_IN_REDIS

clients_section = Section(
    "Clients",
    Field(
        "connected_clients",
        lambda v: v.status["clients"],
        "Clients connected to this replica, even if it forwards their requests.",
        metric="redis_connected_clients",
    ),
    Field(
        "maxclients",
        lambda v: int(v.values["maxclients"]),
        "The value of `[limits] clients_max`, or of a later CONFIG SET.",
        metric="redis_max_clients",
    ),
    Field("clients_in_timeout_table", lambda v: v.waiting.timeouts, "Clients that wait here with a timeout."),
    Field(
        "total_blocking_keys",
        lambda v: v.waiting.keys,
        "Keys that clients wait for here.",
        metric="redis_total_blocking_keys",
    ),
    Field("tracking_clients", lambda v: v.pushes.tracked, AS_IN_REDIS, metric="redis_tracking_clients"),
    Field("pubsub_clients", lambda v: v.pushes.subscribers, AS_IN_REDIS, metric="redis_pubsub_clients"),
    Field(
        "blocked_clients",
        lambda v: v.blocked,
        "Clients connected here that wait in a blocking command, or whose requests CLIENT PAUSE has postponed. Those "
        "that wait in FPL.CHANGES are not counted.",
        metric="redis_blocked_clients",
    ),
)
