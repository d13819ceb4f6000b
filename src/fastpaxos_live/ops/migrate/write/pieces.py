"""Writes a collection that no single request can carry.

Its pieces go to a temporary key, which gets the real name at the end: clients see the old value or all of the new one.
Each piece is a request of a session, so the cell executes it once however often it is sent. The temporary key expires
if the import dies, and a piece is not added after that.

In a cluster the temporary key has the slot of the real one, and so moves with it. The next piece then goes to a new
session at the slot's new cell.
"""

import secrets
from binascii import crc_hqx
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import chain, count
from typing import Any

import redis

from ....client import code_of
from ....codec.slots import key_slot
from ....multiop import MultiOp, absent, present
from ....spec.cluster import SLOTS_OF_CLUSTER
from ....spec.limits import SESSION_MS
from ...errors import CommandFailed
from ..compound import PIECE_BYTES, TEXT_BYTES, Compound
from ..compound_requests import Adds, Request, requests_of
from ..entries import as_bulks
from ..read.tally import shown
from .target import Bulks

PIECE_REQUESTS = 1000  # a session keeps their replies, up to 64 KiB
SUFFIX = b".importing."
_ENDING_BYTES = 8  # at most, of the digits that give the temporary key its slot
PAUSED = f"the import has paused for more than {SESSION_MS // 60_000} minutes, or its temporary key was removed"

Ask = Callable[..., Any]  # sends a request, again if need be, and returns the reply


def _draft_of(key: bytes, suffix: bytes, longest: int) -> bytes:
    stem = key[: max(0, longest - len(suffix) - _ENDING_BYTES)] + suffix  # patterns for the key's prefix match it
    if key_slot(stem) == (slot := key_slot(key)):
        return stem
    # So it has no hash tag, and after a stray brace none could be added.
    crc, endings = crc_hqx(stem, 0), (b"%x" % number for number in count())
    return stem + next(ending for ending in endings if crc_hqx(ending, crc) % SLOTS_OF_CLUSTER == slot)


def write_in_pieces(
    ask: Ask, once: Ask, found: Compound, longest: int, show: Callable[[str], None], *,
    _follow_slot: Callable[[], None] | None = None, replaces: bool = True,
) -> bool:
    """Write a key; `once` sends a request without repetitions. Raises RedisError, CommandFailed.

    After `_follow_slot` both functions must reach the cell that has the key's slot now. Unless it `replaces`, a key
    that exists at the end stays, and the result is False.
    """
    suffix = SUFFIX + secrets.token_hex(8).encode()
    draft = _draft_of(found.key, suffix, longest)
    session = ask("FPL.SESSION", "OPEN")
    number = size = 0

    def send(*request: Any) -> Any:
        nonlocal session, number
        while True:
            number += 1
            try:
                return ask("FPL.SESSION", session, number, *request)
            except redis.ResponseError as error:
                if _follow_slot is None or code_of(error) != "GONE":  # that one was not executed, and never will be
                    raise
            with suppress(redis.RedisError):
                once("FPL.SESSION", "CLOSE", session)
            _follow_slot()
            session, number = ask("FPL.SESSION", "OPEN"), 0

    def execute(requests: list[Request | Adds], *tests: Any) -> bool:
        multiop = MultiOp(present(draft) if size else absent(draft), *tests)
        [passed, *others], replies = send(*multiop.request(), _as_parts(requests))
        if not passed:
            raise CommandFailed(f"key {shown(found.key)}: {PAUSED}")
        for reply in replies:
            if isinstance(reply, redis.RedisError):
                raise reply
        return all(others)

    # A field of its own keeps the temporary key while all others that it has so far expire.
    is_timed = found.items.timed > 0
    keep, release = [[b"HSET", draft, suffix, b""]] * is_timed, [[b"HDEL", found.key, suffix]] * is_timed
    try:
        building = requests_of(draft, found.type, found.items)
        for requests, more in _groups(chain(keep, building)):
            execute([*requests, [b"PEXPIRE", draft, b"%d" % SESSION_MS]])
            size += more
            show(f"writing {shown(found.key)}: {size >> 20} MiB")
        expiry = [b"PEXPIREAT", found.key, b"%d" % found.deadline] if found.deadline else [b"PERSIST", found.key]
        return execute([[b"RENAME", draft, found.key], expiry, *release], *[absent(found.key)] * (not replaces))
    except redis.ResponseError as error:
        raise CommandFailed(f"key {shown(found.key)}: {PAUSED if code_of(error) == 'NOSESSION' else error}") from None
    finally:
        with suppress(redis.RedisError):
            once("DEL", draft)
            once("FPL.SESSION", "CLOSE", session)


def _as_parts(requests: list[Request | Adds]) -> Bulks:
    commands: list[tuple[int, bytes]] = []
    for request in requests:
        commands += request.commands if isinstance(request, Adds) else [(len(request), as_bulks(request))]
    words = sum([words for words, _ in commands]) + 2 * len(commands)
    return Bulks(words, b"".join([_then(words) + bulks for words, bulks in commands]))


@lru_cache
def _then(words: int) -> bytes:
    return as_bulks([b"THEN", b"%d" % words])


def _groups(requests: Iterable[Request | Adds]) -> Iterator[tuple[list[Request | Adds], int]]:
    # Yields lists of requests, each with about its bytes.
    group: list[Request | Adds] = []
    total = length = 0
    for request in requests:
        if isinstance(request, Adds):
            size, more = request.size, len(request.commands)
        else:
            size, more = sum(map(len, request)) + TEXT_BYTES * len(request), 1
        if group and (total + size > PIECE_BYTES or length + more > PIECE_REQUESTS):
            yield group, total
            group, total, length = [], 0, 0
        group.append(request)
        total, length = total + size, length + more
    yield group, total
