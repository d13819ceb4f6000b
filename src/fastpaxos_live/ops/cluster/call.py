"""Sends one command to the master of each cell."""

import time
from collections.abc import Iterator, Sequence
from typing import Any

import redis

from ...client import code_of
from ...host.cluster.plans import claims
from .. import feedback
from ..errors import CommandFailed
from ..remote.retries import PATIENCE_S
from .cells import Cluster, Remote


def call_each(
    cells: Cluster, words: Sequence[str], patience_s: float = PATIENCE_S
) -> Iterator[tuple[Remote, Any, str | None]]:
    """Yield each cell, with its reply or its error. Those that answer at once do not wait for the others.

    Raises CommandFailed if the named cell is out of service: the map of a restored copy leads to the live cells.
    """
    given = Cluster(cells.cells.values())
    called: set[int] = set()
    for wait_s in 0, patience_s:
        silent = _find_cells(cells, wait_s)
        given.check_service()  # only now, since the other cells can name the original of a copy
        for cell in sorted(cells.cells.values(), key=lambda cell: claims(cell.view)):
            if cell.id not in called:
                called.add(cell.id)
                yield cell, *_outcome(cell, words)
        for cell, _ in silent.values() if wait_s < patience_s else ():
            feedback.warn(f"waiting for {cell}")
    for cell, reason in silent.values():
        yield cell, None, f"not sent: {reason.removeprefix(f'{cell}: ')}"


def _find_cells(cells: Cluster, patience_s: float) -> dict[int, tuple[Remote, str]]:
    # Adds the cells that the maps name. Returns those that don't answer, each with the reason.
    silent: dict[int, tuple[Remote, str]] = {}
    until = time.monotonic() + patience_s
    while missing := [cell for id, cell in cells.named().items() if id not in cells.cells and id not in silent]:
        try:
            cells.add(missing[0], until - time.monotonic())
        except CommandFailed as error:
            if missing[0].id in cells.cells:  # it has answered, and shows that these cells don't belong together
                raise
            silent[missing[0].id] = Remote.of(missing[0]), str(error)
    return silent


def _outcome(cell: Remote, words: Sequence[str]) -> tuple[Any, str | None]:
    try:
        return _plain(_raw(cell, words)), None
    except redis.RedisError as failure:
        return None, _error_text(failure)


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
