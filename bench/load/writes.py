"""Fills a server with pipelines of writes, also through failovers."""

from collections.abc import Iterable
from contextlib import ExitStack
from functools import partial

from fastpaxos_live.testing import Connection, request

from .errors import LoadError, through_failovers
from .generator import own_keys

FILL_REQUESTS, FILL_BYTES = 500, 8 << 20  # under way at a time, at most
KEY_DIGITS = 12


def fill(port: int, keys: int, value_bytes: int, prefix: str = "key:", cells: int = 1) -> None:
    """Write each of the keys once. A key has 16 bytes, with a prefix of four; `cells`: see Load. Raises LoadError."""
    digits = b"#" * KEY_DIGITS
    one = request(b"SET", prefix.encode() + digits, b"x" * value_bytes).replace(digits, b"%012d")
    each = max(1, min(FILL_REQUESTS, FILL_BYTES // len(one)))
    batches = (own_keys(keys, cells)[first : first + each] for first in range(0, keys, each))
    # Formatted at once: a loop over the keys would be slower than the cell.
    send_all(port, ((one * len(batch) % tuple(batch), len(batch)) for batch in batches))


def send_all(port: int, pipelines: Iterable[tuple[bytes, int]]) -> None:
    """Send pipelines of idempotent writes, each with its number of requests, until all succeed. Raises LoadError."""
    connection: Connection | None = None

    def send(pipeline: bytes, count: int) -> None:
        nonlocal connection
        connection = connection or stack.enter_context(Connection(port))
        connection.send(pipeline)
        for _ in range(count):
            if (reply := connection.reply()).startswith(b"-"):
                stack.close()  # the replica may do so, too, and further replies are on their way
                connection = None
                raise LoadError(f"filling was answered {reply.decode(errors='replace')}")

    with ExitStack() as stack:
        for pipeline, count in pipelines:
            through_failovers(partial(send, pipeline, count))
