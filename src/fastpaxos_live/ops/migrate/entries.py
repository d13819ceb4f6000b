"""Keys with their values as text: JSON lines, and requests that `redis-cli --pipe` takes."""

import json
import math
import re
from base64 import b64decode, b64encode
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from decimal import Decimal
from enum import StrEnum
from itertools import repeat
from typing import Any

from ...codec.dump_items import NAMES, items_in
from ...codec.fields import deadlines_in
from ...codec.rdb_items import HASH, STREAM, TYPES, Item
from ...disk.snapshots import Entry
from ...disk.tools.dumps._dumps import Batch, requests_for, to_json, to_resp
from ...disk.tools.dumps.snapshot import stream_items
from ...spec.collections import FIELD_DEADLINE_MAX
from ...spec.limits import DATABASES_MAX
from ...text import did_you_mean, quoted
from . import compound
from .compound import Compound, Items
from .compound_json import Bytes, described, items_of, value_of
from .compound_requests import Adds, requests_of
from .read.tally import check_deadline, shown

_OF_FIELDS = "field_expires_ms"
FIELDS = ("key", "value", "expires_ms", "database", "key_base64", "value_base64", "type", "more", _OF_FIELDS)

# A number keeps its text: 1.10 is another value than 1.1.
DECODER = json.JSONDecoder(
    parse_int=str, parse_float=str, parse_constant=lambda word: math.nan if word == "NaN" else word)


class Format(StrEnum):
    """How keys are written."""

    JSON = "json"  # an object a line; several for a large collection
    RESP = "resp"  # requests such as SET and HSET


def found_of(entry: Entry | Compound, time_ms: int = 0) -> Entry | Compound:
    """Return a key of a snapshot: a collection as its items, without the fields that have expired at that time."""
    if isinstance(entry, Compound) or entry.collection is None:
        return entry
    type, items, deadline = NAMES[entry.collection.type], items_in(*entry.collection), entry.deadline
    if type == STREAM:
        items = stream_items([entry.collection.records], entry.collection.extra, compound.PIECE_BYTES)
    elif type == HASH and entry.collection.extra:
        items = (item for item in items if len(item) == 2 or item[2] > time_ms)
        deadline = deadlines_in(entry.collection.extra)[1]  # that of the entry may be the last field's
    return Compound(entry.key, type, Items(items), deadline, entry.database)


def fields_of(entry: Entry | Compound) -> dict[str, Any]:
    """Return a key as an object for JSON; bytes that are not UTF-8 come as `key_base64` or `value_base64`."""
    entry = found_of(entry)
    return _fields(entry, entry.items if isinstance(entry, Compound) else ())


def _fields(entry: Entry | Compound, items: Iterable[Item]) -> dict[str, Any]:
    if isinstance(entry, Compound):
        type = entry.type
        value = {"type": type, **_text("value", lambda text: value_of(type, items, text))}
        if entry.items.timed:
            name = bytes.decode if "value" in value else _base64
            if deadlines := {name(item[0]): item[2] for item in items if len(item) > 2}:
                value[_OF_FIELDS] = deadlines
    else:
        data = entry.value
        value = _text("value", lambda text: text(data))
    more = {"expires_ms": entry.deadline, "database": entry.database}
    return {**key_fields(entry.key), **value, **{name: number for name, number in more.items() if number}}


def key_fields(key: bytes) -> dict[str, Any]:
    return _text("key", lambda text: text(key))


def _text(name: str, make: Callable[[Callable[[bytes], str]], Any]) -> dict[str, Any]:
    try:
        return {name: make(bytes.decode)}
    except UnicodeDecodeError:
        return {f"{name}_base64": make(_base64)}


def _base64(data: bytes) -> str:
    return b64encode(data).decode()


def entry_of(fields: Any) -> Entry | Compound:
    """Return the key that a record describes; its numbers are text. Raises ValueError, with a reason for the user."""
    if not isinstance(fields, dict):
        raise ValueError('expected an object such as {"key": "a", "value": "1"}')
    for name in fields:
        if name not in FIELDS:
            raise ValueError(f"unknown field {quoted(name)}{did_you_mean(name, FIELDS)}")
    deadline = _number("expires_ms", fields, -1, (1 << 63) - 1, "milliseconds since 1970")  # -1: PEXPIRETIME's none
    database = _number("database", fields, 0, DATABASES_MAX - 1, f"a number from 0 to {DATABASES_MAX - 1}")
    deadline = check_deadline(deadline, "expires_ms") if deadline > 0 else 0
    type = _written("type", fields).lower()
    if type != HASH and _has_deadlines(fields):
        raise ValueError(f"only a hash can have {_OF_FIELDS}")
    if type in TYPES:
        return Compound(_bytes("key", fields), type, _items(type, fields), deadline, database)
    if type not in ("string", ""):
        raise ValueError(f"type is string, {', '.join(TYPES[:-1])} or {TYPES[-1]}, not {quoted(type)}")
    if has_more(fields):
        raise ValueError("only a collection can have more")
    return Entry(_bytes("key", fields), _bytes("value", fields), deadline, database)


def _written(name: str, fields: dict[str, Any]) -> str:
    # Returns "" for a field that is absent, null or blank. No word stands for that: `n/a` may hide a lost expiry time.
    written = fields.get(name)
    return written.strip() if isinstance(written, str) else "" if written is None else json.dumps(written)


def _has_deadlines(fields: dict[str, Any]) -> bool:
    written = fields.get(_OF_FIELDS)
    return bool(written.strip()) if isinstance(written, str) else written not in (None, {})


def _number(name: str, fields: dict[str, Any], least: int, most: int, form: str) -> int:
    if not (text := _written(name, fields)):
        return 0
    # A spreadsheet that writes 1.9E+12 has dropped the other digits. Nine places still have the second.
    if re.fullmatch(r"-?[0-9]{1,20}(\.[0-9]{1,20})?(e\+?[0-9]{1,2})?|[0-9]\.[0-9]{9,20}E\+?[0-9]{1,2}", text):
        number = Decimal(text)
        if least <= number <= most and (number == int(number) or number > 0 and name.endswith("expires_ms")):
            return math.ceil(number)
    raise ValueError(f"{name} is {form}, not {quoted(text)}; if there is none, leave it empty")


def has_more(fields: dict[str, Any]) -> bool:
    """Return whether the next record has more of the same collection. Raises ValueError."""
    text = _written("more", fields).lower()
    if text not in ("true", "1", "1.0", "false", "0", "0.0", ""):
        raise ValueError(f"more is true or false, not {quoted(text)}")
    return text in ("true", "1", "1.0")


def _either(name: str, fields: dict[str, Any]) -> tuple[Any, Bytes]:
    # Returns what is written for the key or the value, and the function that reads the texts in it.
    text, coded = fields.get(name), fields.get(f"{name}_base64")
    if (text is None) == (coded is None):
        raise ValueError(f"expected either {name} or {name}_base64")

    def read(written: Any, what: str) -> bytes:
        if not isinstance(written, str):
            hint = ", or the record needs a type" if what == "the value" and isinstance(written, dict | list) else ""
            raise ValueError(f"{what} is {described(written)}: it must be a string, in quotes{hint}")
        try:
            return b64decode("".join(written.split()), validate=True) if text is None else written.encode()
        except UnicodeEncodeError:
            reason = f"{name} has half of a character: bytes that are no text belong into {name}_base64"
        except ValueError:
            reason = f"{name}_base64 is not base64: {quoted(written)}"
        raise ValueError(reason)

    return coded if text is None else text, read


def _bytes(name: str, fields: dict[str, Any]) -> bytes:
    written, read = _either(name, fields)
    return read(written, f"the {name}")


def _items(type: str, fields: dict[str, Any]) -> Items:
    value, read = _either("value", fields)
    if isinstance(value, str):  # as in a cell of a table
        try:
            value = DECODER.decode(value)
        except (ValueError, RecursionError):
            raise ValueError(f"the value of a {type} is an array or an object in JSON, not {quoted(value)}") from None
    items = items_of(type, value, read)
    return Items(_with_deadlines(items, fields[_OF_FIELDS], read) if _has_deadlines(fields) else items)


def _with_deadlines(items: Iterable[Item], written: Any, read: Bytes) -> Iterator[Item]:
    with suppress(ValueError, RecursionError):
        written = DECODER.decode(written) if isinstance(written, str) else written
    if not isinstance(written, dict):
        raise ValueError(f"{_OF_FIELDS} is an object with a time for some fields, not {described(written)}")
    bounds = -1, FIELD_DEADLINE_MAX, "milliseconds since 1970"
    deadlines = {
        read(field, "a field"): _number(_OF_FIELDS, {_OF_FIELDS: time}, *bounds)
        for field, time in written.items()}
    for field, value in items:
        deadline = deadlines.pop(field, 0)
        yield (field, value, check_deadline(deadline, _OF_FIELDS)) if deadline > 0 else (field, value)
    if deadlines:
        raise ValueError(f"{_OF_FIELDS} names {shown(next(iter(deadlines)))}, which the value lacks")


def json_line(fields: dict[str, Any]) -> str:
    """Return JSON that is readable in all scripts, and has no character that controls a terminal."""
    line = json.dumps(fields, ensure_ascii=False)  # this leaves DEL, the controls after it, and those of Unicode
    return line if line.isprintable() else "".join(c if c.isprintable() else json.dumps(c)[1:-1] for c in line)


def request_of(entry: Entry) -> list[bytes]:
    """Return the request that sets a string."""
    return [b"SET", entry.key, entry.value, *([b"PXAT", b"%d" % entry.deadline] if entry.deadline else [])]


def lines_of(entries: Iterable[Batch | Entry | Compound], format: Format) -> Iterator[bytes]:
    """Yield the text of keys in that format."""
    database = -1  # the connection may have chosen any
    for entry in entries:
        if format == Format.RESP and entry.database != database:
            database = entry.database
            yield encoded([b"SELECT", b"%d" % database])
        if isinstance(entry, Batch):
            yield to_json(entry) if format == Format.JSON else to_resp(entry)
            continue
        entry = found_of(entry)
        if format == Format.JSON:
            yield from (json_line(fields).encode() + b"\n" for fields in _records(entry))
            continue
        if isinstance(entry, Compound):
            yield encoded([b"DEL", entry.key])
            yield from map(encoded, requests_of(entry.key, entry.type, entry.items))
        else:
            yield encoded([b"SET", entry.key, entry.value])
        if entry.deadline:  # not within SET: a redis-server before 6.2 would refuse that
            yield encoded([b"PEXPIREAT", entry.key, b"%d" % entry.deadline])


def _records(entry: Entry | Compound) -> Iterator[dict[str, Any]]:
    if isinstance(entry, Entry):
        yield _fields(entry, ())
        return
    left = entry.items.count
    for piece in entry.items.pieces():
        left -= len(piece)
        yield _fields(entry, piece) | ({"more": True} if left else {})


def encoded(parts: list[bytes] | Adds) -> bytes:
    """Return a request, or several."""
    if isinstance(parts, Adds):
        return b"".join([b"*%d\r\n%b" % command for command in parts.commands])
    return b"*%d\r\n" % len(parts) + as_bulks(map(bytes, parts))


def as_bulks(words: Iterable[bytes]) -> bytes:
    """Return words as bulk strings."""
    return requests_for(repeat(b""), words)
