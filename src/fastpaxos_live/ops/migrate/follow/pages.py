"""Compares a key that is large or keeps changing, without a pause of its writes.

A page is read at the source, with the offset of its stream. The cell applies the stream up to just there, and must
then give the same replies.

To learn that offset, the tool sends its reads to a master between two INFOs. If both show the same offset, the replies
are the source's state there.
"""

import marshal
import time
from collections.abc import Callable
from typing import Any

import redis

from ..compare.digests import digest_of_string
from .copy import Copy
from .steps import Words

PAGE_BYTES = 256 << 10  # of a reply; a page grows until it has about this many
ITEMS_MIN, ITEMS_MAX = 4, 2000
NAMES_BYTES = 6 << 10  # of a request: a server executes those of one read of 16 KiB without a break
PAUSES_S = (0, 0, 0.01, 0.05, 0.25)  # before each attempt; the source may have yet to delete what it hides
# Of XINFO: what a replica of Redis shares with its master.
SHARED = {b"length", b"last-generated-id", b"max-deleted-entry-id", b"entries-added", b"name", b"last-delivered-id"}


class Differs(Exception):
    """The cell has another value than the source."""


def _fields(reply: list[Any]) -> dict[bytes, Any]:
    return {name: value for name, value in zip(reply[::2], reply[1::2], strict=True) if name in SHARED}


# By command: the part of its reply that is compared. The cell's replies pass through Lua, whose numbers are floats.
COMPARED: dict[bytes, Callable[[Any], object]] = {
    b"GET": digest_of_string,
    b"PEXPIRETIME": float,
    b"ZMSCORE": lambda scores: [score and float(score) for score in scores],
    b"XINFO": lambda reply: _fields(reply) if reply[:1] == [b"length"] else [*map(_fields, reply)],
    b"XPENDING": lambda rows: [row[:2] for row in rows],
}
# By type: the commands for its size, for the names of its members, and for what it has under some names.
NAMED = {
    b"hash": (b"HLEN", b"HSCAN", b"HMGET"), b"set": (b"SCARD", b"SSCAN", b"SMISMEMBER"),
    b"zset": (b"ZCARD", b"ZSCAN", b"ZMSCORE")}


def _compared(words: Words, reply: Any) -> Any:
    if isinstance(reply, redis.RedisError) and not str(reply).startswith(("WRONGTYPE", "NOGROUP", "no such key")):
        raise reply
    if reply is None or isinstance(reply, redis.RedisError):  # the key is gone, or has changed its type
        return None
    return COMPARED[words[0]](reply) if words[0] in COMPARED else reply


class Pages:
    """One key on both sides. Each method raises RedisError, CommandFailed and Anew."""

    def __init__(self, copy: Copy, database: int, key: bytes) -> None:
        self._copy, self._database, self._key = copy, database, key
        self._shard = copy.source.shard_of(key)
        [(self._cell, _)] = copy.cells.by_cell([key])
        self._items = ITEMS_MIN

    def are_equal(self) -> bool:
        try:
            type, _ = self._same([b"TYPE", self._key], [b"PEXPIRETIME", self._key])
            if type == b"string":
                self._same([b"GET", self._key])
            elif type == b"list":
                self._of_list()
            elif type == b"stream":
                self._of_stream()
            elif type in NAMED:
                self._of_names(*NAMED[type])
        except Differs:
            return (self._database, self._key) in self._copy.sieve.stale  # then it will be copied again
        return True

    def _same(self, *requests: Words) -> list[Any]:
        # Returns what both sides reply. Raises Differs.
        for pause_s in PAUSES_S:
            time.sleep(pause_s)
            read = self._shard.read(self._database, requests)
            self._copy.reach(self._shard, read.id, read.offset)
            here = self._cell.read(self._copy.sieve.selection.database_for(self._database) or 0, requests)
            if (replies := [*map(_compared, requests, read.replies)]) == [*map(_compared, requests, here)]:
                return replies
        raise Differs

    def _is_full(self, page: list[Any] | None) -> bool:
        # Also chooses the size of the next page.
        is_full = len(page or ()) >= self._items
        fitting = self._items * PAGE_BYTES // len(marshal.dumps(page, 2))
        self._items = max(1, min(fitting, 8 * self._items, ITEMS_MAX))
        return is_full

    def _of_list(self) -> None:
        at = 0
        while True:
            places = b"%d" % at, b"%d" % (at + self._items - 1)
            page, _ = self._same([b"LRANGE", self._key, *places], [b"LLEN", self._key])
            if not self._is_full(page):
                return
            at += len(page)

    def _of_stream(self) -> None:
        stream, groups = self._same([b"XINFO", b"STREAM", self._key], [b"XINFO", b"GROUPS", self._key])
        if stream:
            self._by_id([b"XRANGE", self._key], [stream[b"last-generated-id"], b"COUNT"])
            for group in groups:
                self._by_id([b"XPENDING", self._key, group[b"name"]], [stream[b"last-generated-id"]])

    def _by_id(self, head: Words, tail: Words) -> None:
        start = b"-"
        while self._is_full(page := self._same([*head, start, *tail, b"%d" % self._items])[0]):
            start = b"(" + page[-1][0]

    def _of_names(self, size: bytes, scan: bytes, look_up: bytes) -> None:
        # The two sides scan in different orders.
        key, cursor = self._key, b""
        has_deadlines = scan == b"HSCAN" and self._shard.knows_command(b"HPEXPIRETIME")
        while cursor != b"0":
            request = [scan, key, cursor or b"0", b"COUNT", b"%d" % self._items]
            cursor, page = _compared(request, self._shard.read(self._database, [request]).replies[0]) or (b"0", [])
            self._is_full(page)
            names: Words = page if scan == b"SSCAN" else page[::2]
            count = max(1, NAMES_BYTES // (8 + max(map(len, names), default=0)))
            for some in (names[at : at + count] for at in range(0, len(names), count)):
                deadlines = [[b"HPEXPIRETIME", key, b"FIELDS", b"%d" % len(some), *some]] * has_deadlines
                self._same([size, key], [look_up, key, *some], *deadlines)
