"""Keys with their values as text: JSON lines, and requests that `redis-cli --pipe` takes."""

import json
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from enum import StrEnum
from typing import Any

from ..disk.snapshots import Entry
from ..spec.limits import DATABASES_MAX

FIELDS = {"key", "key_base64", "value", "value_base64", "expires_ms", "database"}


class Format(StrEnum):
    """How keys are written."""

    JSON = "json"  # an object a line
    RESP = "resp"  # SET requests


def fields_of(entry: Entry) -> dict[str, Any]:
    """Return a key as an object for JSON; bytes that are not UTF-8 come as `key_base64` or `value_base64`."""
    more = {"expires_ms": entry.deadline, "database": entry.database}
    return {
        **_text("key", entry.key), **_text("value", entry.value),
        **{name: number for name, number in more.items() if number},
    }  # fmt: skip


def _text(name: str, data: bytes) -> dict[str, str]:
    try:
        return {name: data.decode()}
    except UnicodeDecodeError:
        return {f"{name}_base64": b64encode(data).decode()}


def parse_line(line: str) -> Entry:
    """Return the key that a line of JSON describes. Raises ValueError, with a reason for the user."""
    try:
        fields = json.loads(line)
    except (ValueError, RecursionError):
        raise ValueError("this is not JSON") from None
    if not isinstance(fields, dict):
        raise ValueError("expected an object")
    if unknown := fields.keys() - FIELDS:
        raise ValueError(f"unknown field {min(unknown)!r}")
    deadline, database = fields.get("expires_ms", 0), fields.get("database", 0)
    if type(deadline) is not int or not 0 <= deadline < 1 << 63:
        raise ValueError("expires_ms is no time in ms")
    if type(database) is not int or not 0 <= database < DATABASES_MAX:
        raise ValueError(f"there are databases 0 to {DATABASES_MAX - 1}")
    return Entry(_bytes("key", fields), _bytes("value", fields), deadline, database)


def _bytes(name: str, fields: dict[str, Any]) -> bytes:
    text, coded = fields.get(name), fields.get(f"{name}_base64")
    if (text is None) == (coded is None) or not isinstance(coded if text is None else text, str):
        raise ValueError(f"expected a string as {name} or {name}_base64")
    if text is None:
        return b64decode(coded or "", validate=True)
    try:
        return text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{name} has half of a character: bytes that are no text belong into {name}_base64") from None


def json_line(fields: dict[str, Any]) -> str:
    """Return JSON that is readable in all scripts, and has no character that controls a terminal."""
    line = json.dumps(fields, ensure_ascii=False)  # this leaves DEL, the controls after it, and those of Unicode
    return line if line.isprintable() else "".join(c if c.isprintable() else json.dumps(c)[1:-1] for c in line)


def request_of(entry: Entry) -> list[bytes]:
    """Return the request that sets a key."""
    return [b"SET", entry.key, entry.value, *([b"PXAT", b"%d" % entry.deadline] if entry.deadline else [])]


def lines_of(entries: Iterable[Entry], format: Format) -> Iterator[bytes]:
    """Yield the text of keys in that format."""
    database = -1  # the connection may have chosen any
    for entry in entries:
        if format == Format.JSON:
            yield json_line(fields_of(entry)).encode() + b"\n"
            continue
        if entry.database != database:
            database = entry.database
            yield _encoded([b"SELECT", b"%d" % database])
        yield _encoded([b"SET", entry.key, entry.value])
        if entry.deadline:  # not within SET: a redis-server before 6.2 would refuse that
            yield _encoded([b"PEXPIREAT", entry.key, b"%d" % entry.deadline])


def _encoded(parts: list[bytes]) -> bytes:
    return b"*%d\r\n" % len(parts) + b"".join(b"$%d\r\n%b\r\n" % (len(part), part) for part in parts)
