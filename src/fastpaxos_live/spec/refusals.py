"""The limits by which a replica refuses a request or a client.

An error's declaration names its limit, with `refusal`. A replica counts refusals where it counts errors, also those
that a script or a master passes on, so the code that refuses needs to do nothing more. The names of the limits are
no part of a level. Whether the error of an operation is a refusal is one, since that stops a pipelined MultiOp.
"""

from typing import NamedTuple

from .outcomes import Outcome, error


class Limit(NamedTuple):
    """A limit, or several that an operator treats alike."""

    name: str  # in INFO, the metrics and the log
    refused: str  # what it refuses
    remedy: str  # names the setting, if there is one


LIMITS = (
    Limit(
        "value_size", "a string or an argument that is too long",
        "use several keys, or raise [limits] value_bytes_max"),
    Limit(
        "request_size", "a request or an argument that is too long",
        "divide it, or raise [limits] value_bytes_max and request_bytes_max"),
    Limit(
        "arguments", "too many keys or arguments, or too long a name, member, pattern or line",
        "divide or shorten the request; no setting raises this limit"),
    Limit(
        "reply_size", "a reply that is too long",
        "ask for it in pages; for a plain read, raise [limits] value_bytes_max above 32 MiB"),
    Limit(
        "transaction_size", "a transaction or a script with too many commands or bytes",
        "divide it, or use redis-py's transaction=False; for its bytes, raise [limits] value_bytes_max above 32 MiB"),
    Limit(
        "work", "a command that handles too many members or bytes",
        "use a range, a count or a SCAN form; for a plain read, raise [lease] election_timeout_ms"),
    Limit("time", "a script or a transaction that runs for too long", "divide it, or raise [limits] busy_ms_max"),
    Limit(
        "interpreter", "a script that needs too much memory or stack, or a library that loads for too long",
        "let each call do less; no setting raises this limit"),
    Limit(
        "waiting", "a request that got no turn in time",
        "send fewer long requests, or raise [limits] write_timeout_ms"),
    Limit(
        "memory", "a write for which there is no memory",
        "delete keys, choose a maxmemory-policy, or raise [limits] memory_bytes_max"),
    Limit(
        "container_memory", "a write that is too large for the memory of the container",
        "give the replicas more memory, or lower [limits] memory_bytes_max"),
    Limit(
        "stored_scripts", "more scripts or libraries than a cell keeps",
        "remove some with SCRIPT FLUSH or FUNCTION DELETE; no setting raises this limit"),
    Limit(
        "users", "more users than a cell keeps, or too many changes of them at once",
        "remove users, or change them one after the other; no setting raises this limit"),
    Limit(
        "sessions", "one more session, or the repetition of a long reply",
        "share clients, and keep the replies of writes short; no setting raises this limit"),
    Limit(
        "subscriptions", "too many channels, tracked prefixes or awaited keys",
        "spread them over more connections and replicas; no setting raises this limit"),
    Limit("unauthenticated", "a connection that sends much before it has logged in", "give that client the password"),
    Limit("clients", "one more connection", "use smaller pools, or raise [limits] clients_max"),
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

TEMPLATES: dict[bytes, int] = {}
"""The number of the limit for each error that errors.py and types/ declare. Advice or a script's name may follow."""


def refusal(limit: str, text: bytes, outcome: Outcome = Outcome.FINAL) -> bytes:
    """Declare and return the error of a limit. In it, %d stands for a number, and %b for a word."""
    TEMPLATES[text.removesuffix(b"\r\n")] = NUMBERS[limit]
    return error(text, outcome) if outcome else text


# The parsers of both cores complete these words of Redis.
refusal("arguments", b"-ERR Protocol error: too big ")
UNAUTHENTICATED = refusal("unauthenticated", b"-ERR Protocol error: unauthenticated ")
