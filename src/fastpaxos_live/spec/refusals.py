"""The limits by which a replica refuses a request or a client, and the errors by which each is recognised.

A replica counts refusals where it counts errors, so the code that refuses needs to do nothing more. The table is no
part of a level: it decides only what is counted.
"""

from typing import NamedTuple


class Limit(NamedTuple):
    """A limit, or several that an operator treats alike."""

    name: str  # in INFO, the metrics and the log
    refused: str  # what it refuses
    remedy: str  # names the setting, if there is one
    errors: tuple[str, ...] = ()  # how they begin, without their digits


_UNDONE = "ERR nothing was done: "

LIMITS = (
    Limit(
        "value_size", "a string or an argument that is too long",
        "use several keys, or raise [limits] value_bytes_max",
        ("ERR string exceeds maximum allowed size", "ERR an argument of a command of the script is longer",
         "ERR the payload expands to more than")),
    Limit(
        "request_size", "a request or an argument that is too long",
        "divide it, or raise [limits] value_bytes_max and request_bytes_max",
        ("ERR request too large",)),
    Limit(
        "arguments", "too many keys or arguments, or too long a name, member, pattern or line",
        "divide or shorten the request; no setting raises this limit",
        ("ERR too many keys: a request", "ERR this command takes at most", "ERR a pattern has at most",
         "ERR at most  patterns", "ERR the position is too long", "ERR Client names have at most",
         "ERR lib-name has at most", "ERR lib-ver has at most", "ERR LIB-NAME has at most",
         "ERR LIB-VER has at most", "ERR Protocol error: too big", "ERR only strings and the values of hashes")),
    Limit(
        "reply_size", "a reply that is too long",
        "ask for it in pages; for a plain read, raise [limits] value_bytes_max above 32 MiB",
        ("ERR reply too large", f"{_UNDONE}the reply to a request may have", "ERR too many keys for KEYS",
         "ERR a script can't list more than")),
    Limit(
        "transaction_size", "a transaction or a script with too many commands or bytes",
        "divide it; for its bytes, raise [limits] value_bytes_max above 32 MiB",
        ("ERR a transaction has at most", "ERR FPL.MULTIOP takes at most", f"{_UNDONE}a transaction may return",
         f"{_UNDONE}the writes of a request may have")),
    Limit(
        "work", "a command that handles too many members or bytes",
        "use a range, a count or a SCAN form; for a plain read, raise [lease] election_timeout_ms",
        (f"{_UNDONE}a command may", f"{_UNDONE}SORT may handle", f"{_UNDONE}this would hold up the cell",
         "ERR this command was not done: the earlier ones", "ERR value is out of range: a command may choose",
         "ERR values too long for", "ERR this pattern takes too long", "ERR too few keys are left for RANDOMKEY")),
    Limit(
        "time", "a script or a transaction that runs for too long",
        "divide it, or raise [limits] busy_ms_max",
        (f"{_UNDONE}the request exceeded its budget", f"{_UNDONE}the commands of the script exceed",
         f"{_UNDONE}the top-level code of the libraries", "ERR the script exceeded its budget of  steps",
         "ERR the script exceeded its budget of  ms")),
    Limit(
        "interpreter", "a script that needs too much memory or stack, or a library that loads for too long",
        "let each call do less; no setting raises this limit",
        ("ERR the script exceeded its budget", "ERR FUNCTION LOAD timeout")),
    Limit(
        "waiting", "a request that got no turn in time",
        "send fewer long requests, or raise [limits] write_timeout_ms",
        ("TRYAGAIN the request got no", "TRYAGAIN a move of slots did not end")),
    Limit(
        "memory", "a write for which there is no memory",
        "delete keys, choose a maxmemory-policy, or raise [limits] memory_bytes_max",
        ("OOM command not allowed when used memory", "OOM nothing was done: this would take",
         "TRYAGAIN too little memory was freed")),
    Limit(
        "container_memory", "a write that is too large for the memory of the container",
        "give the replicas more memory, or lower [limits] memory_bytes_max",
        ("OOM nothing was done: the replica's container",)),
    Limit(
        "stored_scripts", "more scripts or libraries than a cell keeps",
        "remove some with SCRIPT FLUSH or FUNCTION DELETE; no setting raises this limit",
        ("ERR loaded scripts may take", "ERR libraries may take", "ERR the libraries of a payload have at most")),
    Limit(
        "users", "more users than a cell keeps, or too many changes of them at once",
        "remove users, or change them one after the other; no setting raises this limit",
        (f"{_UNDONE}all users together", "TRYAGAIN too many changes of users")),
    Limit(
        "sessions", "one more session, or the repetition of a long reply",
        "share clients, and keep the replies of writes short; no setting raises this limit",
        ("ERR too many sessions", "ERR this was done, but its reply is too long")),
    Limit(
        "subscriptions", "too many channels, tracked prefixes or awaited keys",
        "spread them over more connections and replicas; no setting raises this limit",
        (f"{_UNDONE}a channel has at most", f"{_UNDONE}a pattern has at most", f"{_UNDONE}a connection has at most",
         f"{_UNDONE}the subscriptions", "ERR a connection has at most", "ERR the prefixes at a replica",
         "ERR too many keys: the clients of a replica wait")),
    Limit(
        "unauthenticated", "a connection that sends much before it has logged in",
        "give that client the password",
        ("ERR Protocol error: unauthenticated",)),
    Limit(
        "clients", "one more connection",
        "use smaller pools, or raise [limits] clients_max"),
    Limit(
        "client_memory", "a connection that sends on, and reads no replies",
        "use shorter pipelines, or raise [limits] client_bytes_max"),
    Limit(
        "clients_memory", "the largest connection, when all together need too much memory",
        "send fewer large requests at once, or raise [limits] clients_bytes_max"),
    Limit(
        "pushes", "a connection that does not read its messages",
        "read them sooner, or raise client-output-buffer-limit"),
)  # fmt: skip

NUMBERS = {limit.name: number for number, limit in enumerate(LIMITS, 1)}
"""The number of each limit in the cores; 0 stands for none."""

BEGINNINGS = tuple((error.encode(), NUMBERS[limit.name]) for limit in LIMITS for error in limit.errors)
"""The first one that fits counts."""
