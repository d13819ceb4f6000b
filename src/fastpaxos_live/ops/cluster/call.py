"""Sends one command to the master of each cell."""

from collections.abc import Iterator, Sequence
from typing import Any

import redis

from ...client import code_of
from ...host.cluster.plans import claims
from .cells import Cluster, Remote


def call_each(cells: Cluster, words: Sequence[str]) -> Iterator[tuple[Remote, Any, str | None]]:
    """Yield each cell, with its reply or its error. Raises CommandFailed."""
    cells.settle()
    for cell in sorted(cells.cells.values(), key=lambda cell: claims(cell.view)):
        try:
            reply, error = _plain(_raw(cell, words)), None
        except redis.RedisError as failure:
            reply, error = None, _error_text(failure)
        yield cell, reply, error


def _error_text(error: redis.RedisError) -> str:
    # redis-py takes the codes that it knows out of the text.
    code = code_of(error) if isinstance(error, redis.ResponseError) else ""
    return str(error) if str(error).startswith(code) else f"{code} {error}"


def _raw(cell: Remote, words: Sequence[str]) -> Any:
    # Without redis-py's conversions, and with the arguments' own bytes.
    with cell.connection().client() as client:
        connection: Any = client.connection
        connection.send_command(*(word.encode(errors="surrogateescape") for word in words))
        return connection.read_response()


def _plain(reply: Any) -> Any:
    if isinstance(reply, dict):
        return {str(_plain(name)): _plain(value) for name, value in reply.items()}
    if isinstance(reply, list | set):
        return [*map(_plain, reply)]
    return reply.decode(errors="backslashreplace") if isinstance(reply, bytes) else reply if (
        reply is None or isinstance(reply, int)) else str(reply)
