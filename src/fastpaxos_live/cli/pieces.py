"""Writes a collection that no single request can carry.

Its pieces go to a temporary key, which gets the real name at the end: clients see the old value or all of the new one.
Each piece is a request of a session, so the cell executes it once however often it is sent. The temporary key expires
if the import dies, and a piece is not added after that.
"""

import secrets
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from itertools import chain
from typing import Any

import redis

from ..client import code_of
from ..multiop import MultiOp, absent, present
from ..spec.limits import SESSION_MS
from .compound import PIECE_BYTES, TEXT_BYTES, Compound
from .compound_requests import Request, requests_of
from .errors import CommandFailed
from .sources.tally import shown

PIECE_REQUESTS = 1000  # a session keeps their replies, up to 64 KiB
SUFFIX = b".importing."
PAUSED = f"the import has paused for more than {SESSION_MS // 60_000} minutes, or its temporary key was removed"

Ask = Callable[..., Any]  # sends a request, again if need be, and returns the reply


def write_in_pieces(ask: Ask, once: Ask, found: Compound, longest: int, show: Callable[[str], None]) -> None:
    """Write a key; `once` sends a request without repetitions. Raises RedisError, CommandFailed."""
    suffix = SUFFIX + secrets.token_hex(8).encode()
    draft = found.key[: max(0, longest - len(suffix))] + suffix  # patterns for the key's prefix match it
    session = ask("FPL.SESSION", "OPEN")
    number = size = 0

    def execute(requests: list[Request]) -> None:
        nonlocal number
        multiop = MultiOp(present(draft) if number else absent(draft))
        for request in requests:
            multiop.then(*request)
        number += 1
        [passed], replies = ask("FPL.SESSION", session, number, *multiop.request())
        if not passed:
            raise CommandFailed(f"key {shown(found.key)}: {PAUSED}")
        for reply in replies:
            if isinstance(reply, redis.RedisError):
                raise reply

    # A field of its own keeps the temporary key while all others that it has so far expire.
    is_timed = found.items._timed > 0
    keep, release = [[b"HSET", draft, suffix, b""]] * is_timed, [[b"HDEL", found.key, suffix]] * is_timed
    try:
        for requests, more in _groups(chain(keep, requests_of(draft, found.type, found.items))):
            execute([*requests, [b"PEXPIRE", draft, b"%d" % SESSION_MS]])
            size += more
            show(f"writing {shown(found.key)}: {size >> 20} MiB")
        expiry = [b"PEXPIREAT", found.key, b"%d" % found.deadline] if found.deadline else [b"PERSIST", found.key]
        execute([[b"RENAME", draft, found.key], expiry, *release])
    except redis.ResponseError as error:
        raise CommandFailed(f"key {shown(found.key)}: {PAUSED if code_of(error) == 'NOSESSION' else error}") from None
    finally:
        with suppress(redis.RedisError):
            once("DEL", draft)
            once("FPL.SESSION", "CLOSE", session)


def _groups(requests: Iterable[Request]) -> Iterator[tuple[list[Request], int]]:
    # Yields lists of requests, each with about its bytes.
    group: list[Request] = []
    total = 0
    for request in requests:
        size = sum(map(len, request)) + TEXT_BYTES * len(request)
        if group and (total + size > PIECE_BYTES or len(group) == PIECE_REQUESTS):
            yield group, total
            group, total = [], 0
        group.append(request)
        total += size
    yield group, total
