"""Reads a collection from a server in pages, for one that DUMP can't return or that would hold the server up."""

from collections.abc import Callable, Iterator
from typing import Any

import redis

from ....codec.rdb_items import HASH, LIST, SET, STREAM, ZSET, Consumer, Group, Item, Message, Pending, State, id_text
from ..compound import texts_of
from .tally import now_ms

PAGE_ITEMS_FIRST = 8
PAGE_ITEMS_MAX = 2000
PAGE_BYTES = 1 << 20
ID_END = 1 << 128
_GONE = -2  # in place of a deadline: the field has just expired
SCANS = {HASH: "HSCAN", SET: "SSCAN", ZSET: "ZSCAN"}

Ask = Callable[..., Any]  # sends a request, and returns its reply as RESP2 has it
Page = tuple[list[Item], int | None]  # with the place of the next one


def items_of(ask: Ask, key: bytes, type: str) -> Iterator[Item]:
    """Yield the items of a key that does not change meanwhile. Raises RedisError."""
    if type == STREAM:
        return _of_stream(ask, key)
    if type == LIST:
        return _paged(lambda at, count: _of_list(ask, key, at, count))
    expires = type == HASH and _may_expire(ask, key)
    return _paged(lambda cursor, count: _scanned(ask, key, type, expires, cursor, count))


def _may_expire(ask: Ask, key: bytes) -> bool:
    # Returns whether the server has fields that expire at all.
    try:
        _deadlines(ask, key, [b""])
    except redis.ResponseError as error:
        if "unknown command" in str(error):
            return False
        raise
    return True


def _deadlines(ask: Ask, key: bytes, fields: list[bytes]) -> Any:
    return ask("HPEXPIRETIME", key, "FIELDS", len(fields), *fields) if fields else []


def _paged(page: Callable[[int, int], Page]) -> Iterator[Item]:
    place: int | None = 0
    count = PAGE_ITEMS_FIRST
    while place is not None:
        items, place = page(place, count)
        size = sum(len(text) for item in items for text in texts_of(item))
        count = max(1, min(2 * count, count * PAGE_BYTES // (size + 1), PAGE_ITEMS_MAX))
        yield from items


def _of_list(ask: Ask, key: bytes, at: int, count: int) -> Page:
    members = ask("LRANGE", key, at, at + count - 1)
    return [(member,) for member in members], at + count if len(members) == count else None


def _scanned(ask: Ask, key: bytes, type: str, expires: bool, cursor: int, count: int) -> Page:
    following, texts = ask(SCANS[type], key, cursor, "COUNT", count)
    if expires:
        fields = zip(texts[::2], texts[1::2], _deadlines(ask, key, texts[::2]), strict=True)
        return [item if item[2] > 0 else item[:2] for item in fields if item[2] != _GONE], int(following) or None
    values = map(float, texts[1::2]) if type == ZSET else texts[1::2]
    return [*(zip(texts) if type == SET else zip(texts[::2], values, strict=True))], int(following) or None


def _id(text: bytes) -> int:
    ms, sequence = text.split(b"-")
    return int(ms) << 64 | int(sequence)


def _named(reply: list[Any]) -> dict[bytes, Any]:
    return dict(zip(reply[::2], reply[1::2], strict=True))


def _by_id(between: Ask, make: Callable[..., Message | Pending]) -> Iterator[Item]:
    def page(first: int, count: int) -> Page:
        items = [make(_id(id), *rest) for id, *rest in between(id_text(first), "+", count)]
        return [*items], items[-1].id + 1 if len(items) == count and items[-1].id + 1 < ID_END else None

    return _paged(page)


def _of_stream(ask: Ask, key: bytes) -> Iterator[Item]:
    yield from _by_id(lambda first, end, count: ask("XRANGE", key, first, end, "COUNT", count), Message)
    info = _named(ask("XINFO", "STREAM", key))  # Redis 6 lacks some fields
    deleted = _id(info.get(b"max-deleted-entry-id", b"0-0"))
    yield State(_id(info[b"last-generated-id"]), deleted, info.get(b"entries-added", info[b"length"]))
    for group in map(_named, ask("XINFO", "GROUPS", key)):
        read = group.get(b"entries-read")
        yield Group(group[b"name"], _id(group[b"last-delivered-id"]), -1 if read is None else read)
        yield from _of_group(ask, key, group[b"name"])


def _of_group(ask: Ask, key: bytes, group: bytes) -> Iterator[Item]:
    # WATCH does not notice consumers at work. A message that one gets meanwhile is pending, and is delivered again.
    def pending(id: int, consumer: bytes, idle_ms: int, deliveries: int) -> Pending:
        return Pending(group, consumer, id, _ago(idle_ms), deliveries)

    names: set[bytes] = set()
    for found in map(_named, ask("XINFO", "CONSUMERS", key, group)):
        inactive_ms = found.get(b"inactive", found[b"idle"])
        names.add(found[b"name"])
        yield Consumer(group, found[b"name"], _ago(found[b"idle"]), -1 if inactive_ms < 0 else _ago(inactive_ms))
    for item in _by_id(lambda *bounds: ask("XPENDING", key, group, *bounds), pending):
        if item[1] not in names:
            names.add(item[1])
            is_released = not item[1] and not item[3]  # then a consumer that was never seen stands for none
            yield Consumer(group, item[1], 0 if is_released else now_ms(), -1)
        yield item


def _ago(idle_ms: int) -> int:
    return max(0, now_ms() - idle_ms) if idle_ms >= 0 else 0  # XNACK has released it
