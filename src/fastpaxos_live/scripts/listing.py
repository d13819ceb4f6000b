"""DBSIZE, KEYS, SCAN and RANDOMKEY in a script: merge the real database with the keys that the batch has named.

SCAN gives the keys that the batch has created with its first page. So it misses none, but an iteration that spans
batches may list such a key twice.
"""

from collections.abc import Callable, Iterator
from itertools import islice
from random import Random

from ..codec.ops import op_database, op_decode, op_encode, op_place
from ..codec.reply import TYPE_NAMES, array, bulk, integer, null
from ..spec import operations as spec
from ..spec.errors import ERR_KEYS, ERR_REPLY
from ..spec.limits import SCAN_KEYS_MAX
from .interface import Workspace

RANDOM_TRIES = 8  # before RANDOMKEY scans for a key, since the batch has named those that it met
_RANDOM_PAGE = 32  # keys that it then asks for at a time
_CHARGED_KEYS = 1024  # at once, so that the meter sees the clock while they are merged


class _Failed(Exception):
    """The argument is an error reply, or None if the budget is exceeded."""


def list_keys(workspace: Workspace, read: bytes, resp: int, random: Random | None = None) -> bytes | None:
    """Return the reply to one of these reads, or None if the budget is exceeded."""
    database = op_database(read, 0)
    try:
        if workspace.origin(database) < 0:
            return _read(workspace.on_copies, read, resp)
        if not workspace.seen(database):
            return _read(workspace.on_store, op_place(read, workspace.origin(database)), resp)
        return _Merge(workspace, database, random).reply(read, resp)
    except _Failed as failed:
        error: bytes | None = failed.args[0]
        return error


def merge_page(workspace: Workspace, scan: bytes, page: bytes) -> bytes | None:
    """Do the rest of `list_keys` for a SCAN whose page of the real database has a key that the batch has named."""
    try:
        return _Merge(workspace, op_database(scan, 0), None).page(scan, page)
    except _Failed as failed:
        error: bytes | None = failed.args[0]
        return error


def _read(run: Callable[[bytes, int], bytes | None], read: bytes, resp: int) -> bytes | None:
    # A table that is too large for KEYS in one go is listed by SCAN, whose pages the meter counts one by one.
    reply = run(read, resp)
    if reply != ERR_KEYS:
        return reply
    cursor = count = size = 0
    pages: list[bytes] = []
    while cursor or not pages:
        scan = _scan(op_database(read, 0), cursor, op_decode(read, 0).items[0][0], SCAN_KEYS_MAX)
        _, _, text, head, page = _checked(run(scan, 2)).split(b"\r\n", 4)
        cursor, count, size = int(text), count + int(head[1:]), size + len(page)
        if size > spec.REPLY_BYTES_MAX:
            return ERR_REPLY
        pages.append(page)
    return b"*%d\r\n" % count + b"".join(pages)


def _scan(database: int, cursor: int, pattern: bytes, count: int) -> bytes:
    arg = cursor << spec.SCAN_COUNT_BITS | count
    return op_encode(spec.OP_SCAN, 0, arg - (arg >> 63 << 64), [(pattern, b"")], database)


def _checked(reply: bytes | None) -> bytes:
    if reply is None or reply.startswith(b"-"):
        raise _Failed(reply)
    return reply


def _strings(reply: bytes) -> Iterator[bytes]:
    """Yield the bulk strings in a reply of RESP2, which may have arrays of them."""
    at = 0
    while at < len(reply):
        end = reply.index(b"\r\n", at)
        size = int(reply[at + 1 : end]) if reply[at : at + 1] == b"$" else -1
        at = end + 2
        if size >= 0:
            yield reply[at : at + size]
            at += size + 2


class _Merge:
    """One database during one read."""

    def __init__(self, workspace: Workspace, database: int, random: Random | None) -> None:
        self._workspace, self._database, self._seen = workspace, database, workspace.seen(database)
        self._chance = random

    def reply(self, read: bytes, resp: int) -> bytes:
        opcode, _, arg, items = op_decode(read, 0)
        if opcode == spec.OP_DBSIZE:
            return integer(int(self._real(read)[1:]) - self._count_real(*self._seen) + int(self._copied(read)[1:]))
        if opcode == spec.OP_KEYS:
            return array([*map(bulk, self._keys(items[0][0]))])
        if opcode == spec.OP_RANDOMKEY:
            return next(map(bulk, self._random(read)), null(resp))
        page = self._real(read)
        is_whole = arg >> spec.SCAN_COUNT_BITS and self._seen.isdisjoint(islice(_strings(page), 1, None))
        return page if is_whole else self.page(read, page)

    def page(self, scan: bytes, real: bytes) -> bytes:
        # A key that the batch has created, or given the type, is in no real page, so it comes with the first page.
        _, flags, arg, items = op_decode(scan, 0)
        cursor, *keys = self._listed(real)
        keys = [key for key in keys if key not in self._seen or self._is_wanted(self._copied, key, flags)]
        for key in self._listed(self._copied(self._all(items[0][0]))) if not arg >> spec.SCAN_COUNT_BITS else ():
            if self._is_wanted(self._copied, key, flags) and not self._is_wanted(self._real, key, flags):
                keys.append(key)
        return array([bulk(cursor), array([*map(bulk, keys)])])

    def _is_wanted(self, run: Callable[[bytes], bytes], key: bytes, flags: int) -> bool:
        # Returns whether the key exists there, with the type that the flags of a SCAN ask for.
        self._workspace.charge(spec.COST_CALL)
        kind = TYPE_NAMES.index(run(op_encode(spec.OP_TYPE, 0, 0, [(key, b"")], self._database))[1:-2])
        return kind > 0 and (not flags or kind == flags >> spec.SCAN_TYPE_AT)

    def _real(self, read: bytes) -> bytes:
        return _checked(_read(self._workspace.on_store, op_place(read, self._workspace.origin(self._database)), 2))

    def _copied(self, read: bytes) -> bytes:
        return _checked(_read(self._workspace.on_copies, read, 2))

    def _listed(self, reply: bytes) -> Iterator[bytes]:
        strings = _strings(reply)
        while keys := [*islice(strings, _CHARGED_KEYS)]:
            if not self._workspace.charge(spec.COST_CALL * len(keys) // 2):
                raise _Failed(None)
            yield from keys

    def _count_real(self, *keys: bytes) -> int:
        self._workspace.charge(spec.COST_CALL + spec.COST_WRITTEN_KEY * len(keys))
        return int(self._real(op_encode(spec.OP_EXISTS, 0, 0, [(key, b"") for key in keys]))[1:])

    def _all(self, pattern: bytes) -> bytes:
        return op_encode(spec.OP_KEYS, 0, 0, [(pattern, b"")], self._database)

    def _keys(self, pattern: bytes) -> Iterator[bytes]:
        yield from (key for key in self._listed(self._real(self._all(pattern))) if key not in self._seen)
        yield from self._listed(self._copied(self._all(pattern)))

    def _random(self, read: bytes) -> list[bytes]:
        # Draws among the real keys and the copies, and again if a real key has a copy. So each has the same chance.
        size = op_encode(spec.OP_DBSIZE, 0, 0, [], self._database)
        real, copies = int(self._real(size)[1:]), int(self._copied(size)[1:])
        chance = self._chance or Random(0)
        for _ in range(RANDOM_TRIES):
            if chance.random() * (real + copies) < copies:
                return [*_strings(self._copied(read))]
            if found := [key for key in _strings(self._real(read)) if key not in self._seen]:
                return found
        return self._unseen_key(chance) or [*_strings(self._copied(read))]

    def _unseen_key(self, chance: Random) -> list[bytes]:
        # Returns a real key that the batch has not named, if there is one: from a random place on, or else anywhere.
        for cursor in chance.getrandbits(64 - spec.SCAN_COUNT_BITS), 0:
            while True:
                next_cursor, *keys = self._listed(self._real(_scan(self._database, cursor, b"*", _RANDOM_PAGE)))
                if found := [key for key in keys if key not in self._seen]:
                    return [chance.choice(found)]
                if not (cursor := int(next_cursor)):
                    break
        return []
