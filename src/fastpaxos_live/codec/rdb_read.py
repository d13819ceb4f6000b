"""Reads collections in the encodings of Redis 5 to 8 and of Valkey, from a payload of DUMP or from a dump.rdb."""

import math
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from struct import Struct

from ..spec.collections import FIELD_DEADLINE_MAX
from .rdb import RDB_ENCODED, RDB_LZF, expand_lzf
from .rdb_items import HASH, ID_HALF, LIST, SET, STREAM, ZSET, Consumer, Group, Item, Message, Pending, Run, State
from .rdb_packed import Element, Malformed, of_intset, of_listpack, of_ziplist, text_of
from .score import parse_score

RDB_LIST, RDB_SET, RDB_TEXT_ZSET, RDB_HASH, RDB_ZSET = range(1, 6)
RDB_QUICKLIST, RDB_QUICKLIST_2 = 14, 18
RDB_STREAM_2, RDB_STREAM_3 = 19, 21
RDB_TIMED_HASH = 24  # 25 is packed. 22 and 23 are the same without the earliest deadline
RDB_ARRAY = 28
RDB_OF_MODULES = 6, 7, 243  # a value, or notes before one
RDB_PLAIN_NODE, RDB_PACKED_NODE = 1, 2
RDB_DELETED, RDB_SAME_FIELDS = 1, 2  # flags of a message
ID_BYTES = 16
DOUBLE = Struct("<d")

STREAMS = {15: 1, RDB_STREAM_2: 2, RDB_STREAM_3: 3, 26: 4, 27: 5}  # the version of the layout, by the encoding
_PACKED: dict[int, tuple[str, Callable[[bytes], Iterator[Element]]]] = {
    10: (LIST, of_ziplist), 11: (SET, of_intset), 12: (ZSET, of_ziplist), 13: (HASH, of_ziplist),
    16: (HASH, of_listpack), 17: (ZSET, of_listpack), 20: (SET, of_listpack),
}  # fmt: skip
_TYPES = {
    RDB_LIST: LIST, RDB_SET: SET, RDB_TEXT_ZSET: ZSET, RDB_HASH: HASH, RDB_ZSET: ZSET, RDB_QUICKLIST: LIST,
    RDB_QUICKLIST_2: LIST, **dict.fromkeys(STREAMS, STREAM), **{kind: type for kind, (type, _) in _PACKED.items()},
}  # fmt: skip
_SHARED_MAX = RDB_STREAM_3  # Valkey gives the higher numbers other meanings


class TooLarge(Exception):
    """A payload expands to more than its reader may take."""


def type_of(kind: int, is_valkey: bool) -> str | None:
    """Return the type of the collections with this encoding, or None if `ValueReader.items` does not read it."""
    return None if is_valkey and kind > _SHARED_MAX else _TYPES.get(kind)


def has_expiring_fields(kind: int, is_valkey: bool) -> bool:
    """Return whether this encoding is that of a hash whose fields expire."""
    return 22 <= kind <= (22 if is_valkey else 25)


class ValueReader(ABC):
    """Reads values from the bytes that `take` gives. Each method raises Malformed.

    No count is trusted: each step of a loop takes bytes. Duplicates are not noticed here.
    """

    room = math.inf  # bytes to which compressed strings may still expand; beyond it they raise TooLarge
    _expand = staticmethod(expand_lzf)

    @abstractmethod
    def take(self, size: int) -> bytes:
        """Return the next bytes."""

    def number(self, first: int | None = None) -> int:
        """Return a number in the form of a length; `first` is its first byte if that was read already."""
        first = self.take(1)[0] if first is None else first
        if first < 0x40:
            return first
        if first < 0x80:
            return (first & 0x3F) << 8 | self.take(1)[0]
        if first > 0x81:
            raise Malformed("a length is malformed")
        return int.from_bytes(self.take(8 if first & 1 else 4), "big")

    def signed(self, size: int) -> int:
        """Return a number of that many bytes."""
        return int.from_bytes(self.take(size), "little", signed=True)

    def string(self) -> bytes:
        """Return a string, which may be stored as a number or compressed."""
        first = self.take(1)[0]
        if first >> 6 != RDB_ENCODED or first & 63 > RDB_LZF:
            return self.take(self.number(first))
        if first & 63 != RDB_LZF:
            return b"%d" % self.signed(1 << (first & 63))
        packed, size = self.number(), self.number()
        data = self.take(packed)
        self.room -= size
        if self.room < 0:
            raise TooLarge
        value = self._expand(data, size) if size else b""
        if value is None:
            raise Malformed("a compressed string is malformed")
        return value

    def items(self, kind: int) -> Iterator[Item]:
        """Yield the items of a collection with an encoding that `type_of` knows."""
        if kind in STREAMS:
            yield from self._stream(kind)
        elif kind in _PACKED:
            type, elements_of = _PACKED[kind]
            yield from _packed_items(type, elements_of(self.string()))
        else:
            yield from self._parts(kind, self.number())

    def _parts(self, kind: int, count: int) -> Iterator[Item]:
        """Yield the items in that many members or nodes."""
        for _ in range(count):
            if kind in STREAMS:
                base = self.string()
                if len(base) != ID_BYTES:
                    raise Malformed("a node of a stream has no id")
                yield from _messages(int.from_bytes(base, "big"), of_listpack(self.string()))
            elif kind in (RDB_QUICKLIST, RDB_QUICKLIST_2):
                yield from self._node(kind)
            elif kind in (RDB_LIST, RDB_SET):
                yield (self.string(),)
            else:
                yield self.string(), self.string() if kind == RDB_HASH else self._score(kind)

    def timed_fields(self, kind: int, is_valkey: bool) -> Iterator[Item]:
        """Yield the items of a hash with an encoding that `has_expiring_fields`."""
        first = min(self.signed(8) & ID_HALF, FIELD_DEADLINE_MAX) if kind >= RDB_TIMED_HASH else 1
        if kind & 1:
            elements = of_listpack(self.string())
            for field in elements:
                value, deadline = _next(elements), _next(elements)
                if not isinstance(deadline, int) or deadline < 0:
                    raise Malformed("the deadline of a field is no time")
                yield _field(text_of(field), text_of(value), deadline or None)
            return
        for _ in range(self.number()):
            if is_valkey:
                field, value, deadline = self.string(), self.string(), self.signed(8)
                yield _field(field, value, None if deadline == -1 else deadline)
            else:
                after = self.number()  # the first deadline, plus 1
                yield _field(self.string(), self.string(), first + after - 1 if after else None)

    def _node(self, kind: int) -> Iterator[Item]:
        if kind == RDB_QUICKLIST:
            return _packed_items(LIST, of_ziplist(self.string()))
        container = self.number()
        if container not in (RDB_PLAIN_NODE, RDB_PACKED_NODE):
            raise Malformed("a list has a node of an unknown kind")
        data = self.string()
        return _packed_items(LIST, of_listpack(data) if container == RDB_PACKED_NODE else iter([data]))

    def _score(self, kind: int) -> float:
        if kind == RDB_TEXT_ZSET:
            size = self.take(1)[0]
            return _score_of({253: b"nan", 254: b"inf", 255: b"-inf"}.get(size) or self.take(size))
        score: float = DOUBLE.unpack(self.take(DOUBLE.size))[0]
        if math.isnan(score):
            raise Malformed("a score is not a number")
        return score

    def _id(self) -> int:
        return self.number() << 64 | self.number()

    def _raw_id(self) -> int:
        return int.from_bytes(self.take(ID_BYTES), "big")

    def _stream(self, kind: int) -> Iterator[Item]:
        version, length, first = STREAMS[kind], 0, 0
        for message in self._parts(kind, self.number()):
            first = first if length else message[0]
            length += message.length if isinstance(message, Run) else 1
            yield message
        if self.number() != length:
            raise Malformed("a stream does not have the length that it states")
        state = State(self._id(), 0, length)
        if version >= 2:
            self._id()  # of the first message
            state = State(state.last_id, self._id(), self.number())
        yield state
        for _ in range(self.number()):
            name, last = self.string(), self._id()
            read = _with_sign(self.number()) if version >= 2 else _entries_read(last, first, state)
            yield Group(name, last, read)
            yield from self._group(name, version)
        if version >= 4:
            self._skip_producers()

    def _group(self, group: bytes, version: int) -> Iterator[Item]:
        # The group lists its pending entries, and then each consumer names its own.
        unowned: dict[int, tuple[int, int]] = {}
        top = -1
        for _ in range(self.number()):
            id = self._raw_id()
            if id <= top:
                raise Malformed("pending entries are out of order")
            top, unowned[id] = id, (self.signed(8), self.number())
        has_nameless = False
        for _ in range(self.number()):
            name, seen_ms = self.string(), self.signed(8)
            has_nameless |= not name
            yield Consumer(group, name, seen_ms, self.signed(8) if version >= 3 else seen_ms)
            yield from self._owned(group, name, self.number(), unowned)
        # XNACK has released these. Redis shows them with an empty name for the consumer, so that one gets them.
        if version >= 5 and (count := self.number()):
            if not has_nameless:
                yield Consumer(group, b"", 0, -1)
            yield from self._owned(group, b"", count, unowned)
        if unowned:
            raise Malformed("a pending entry has no consumer")

    def _owned(self, group: bytes, name: bytes, count: int, unowned: dict[int, tuple[int, int]]) -> Iterator[Item]:
        for _ in range(count):
            id = self._raw_id()
            if id not in unowned:
                raise Malformed("a consumer has an entry that is not pending")
            yield Pending(group, name, id, *unowned.pop(id))

    def _skip_producers(self) -> None:
        # What XADD IDMP remembers for some minutes.
        self._id()  # two settings
        for _ in range(self.number()):
            self.string()
            for _ in range(self.number()):
                self.string()
                self._id()
        self._id()  # two counters


class Payload(ValueReader):
    """A reader of bytes in memory."""

    def __init__(self, data: bytes, room: int) -> None:
        self._data, self._at, self.room = data, 0, room

    def take(self, size: int) -> bytes:
        """See `ValueReader`."""
        self._at += size
        if self._at > len(self._data):
            raise Malformed("the payload is cut short")
        return self._data[self._at - size : self._at]


def _field(field: bytes, value: bytes, deadline: int | None) -> Item:
    return (field, value) if deadline is None else (field, value, min(max(deadline, 1), FIELD_DEADLINE_MAX))


def _with_sign(number: int) -> int:
    return number - (number >> 63 << 64)


def _score_of(element: Element) -> float:
    score = parse_score(text_of(element))
    if score is None:
        raise Malformed("a score is not a number")
    return score


def _next(elements: Iterator[Element]) -> Element:
    element = next(elements, None)
    if element is None:
        raise Malformed("a packed collection is cut short")
    return element


def _next_number(elements: Iterator[Element]) -> int:
    element = _next(elements)
    if not isinstance(element, int):
        raise Malformed("a node of a stream has a text in place of a number")
    return element


def _next_texts(elements: Iterator[Element], count: int) -> list[bytes]:
    if count < 0:
        raise Malformed("a node of a stream has a negative count")
    return [text_of(_next(elements)) for _ in range(count)]


def _packed_items(type: str, elements: Iterator[Element]) -> Iterator[Item]:
    for element in elements:
        if type == HASH:
            yield text_of(element), text_of(_next(elements))
        elif type == ZSET:
            yield text_of(element), _score_of(_next(elements))
        else:
            yield (text_of(element),)


def _messages(base: int, elements: Iterator[Element]) -> Iterator[Message]:
    # A node begins with two counts and the names that its messages may share. Their ids are relative to its own.
    _next_texts(elements, 2)
    shared = _next_texts(elements, _next_number(elements))
    _next(elements)
    for flags in elements:
        if not isinstance(flags, int):
            raise Malformed("a node of a stream has a text in place of a number")
        ms, sequence = (base >> 64) + _next_number(elements), base + _next_number(elements)
        if flags & RDB_SAME_FIELDS:
            fields = [text for pair in zip(shared, _next_texts(elements, len(shared)), strict=True) for text in pair]
        else:
            fields = _next_texts(elements, 2 * _next_number(elements))
        _next(elements)  # for walking backwards
        if not flags & RDB_DELETED:
            yield Message((ms & ID_HALF) << 64 | sequence & ID_HALF, fields)


def _entries_read(last: int, first: int, state: State) -> int:
    # Before Redis 7 a group did not count them. The number is known only at the ends of the stream.
    if not state.entries_added or last == state.last_id:
        return state.entries_added
    return -1 if last > first else int(last == first)
