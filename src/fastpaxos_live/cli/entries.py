"""Keys with their values as text: JSON lines, and requests that `redis-cli --pipe` takes."""

import json
import math
import re
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator
from decimal import Decimal
from enum import StrEnum
from typing import Any

from ..disk.snapshots import Entry
from ..spec.limits import DATABASES_MAX
from ..text import did_you_mean, quoted
from .sources.tally import check_deadline

FIELDS = ("key", "value", "expires_ms", "database", "key_base64", "value_base64")
GAPS = ("", "null", "none", "nan", "na", "n/a", "\\n")  # as tables and databases write a missing number

# A number keeps its text: 1.10 is another value than 1.1.
DECODER = json.JSONDecoder(parse_int=str, parse_float=str, parse_constant=lambda word: None if word == "NaN" else word)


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
        fields = DECODER.decode(line)
    except (ValueError, RecursionError):
        raise ValueError("this is not JSON") from None
    return entry_of(fields)


def entry_of(fields: Any) -> Entry:
    """Return the key that a record describes; its numbers are text. Raises ValueError, with a reason for the user."""
    if not isinstance(fields, dict):
        raise ValueError('expected an object such as {"key": "a", "value": "1"}')
    for name in fields:
        if name not in FIELDS:
            raise ValueError(f"unknown field {quoted(name)}{did_you_mean(name, FIELDS)}")
    deadline = _number("expires_ms", fields, -1, (1 << 63) - 1, "milliseconds since 1970")  # -1: PEXPIRETIME's none
    database = _number("database", fields, 0, DATABASES_MAX - 1, f"a number from 0 to {DATABASES_MAX - 1}")
    deadline = check_deadline(deadline, "expires_ms") if deadline > 0 else 0
    return Entry(_bytes("key", fields), _bytes("value", fields), deadline, database)


def _number(name: str, fields: dict[str, Any], least: int, most: int, form: str) -> int:
    written = fields.get(name)
    text = written.strip() if isinstance(written, str) else "" if written is None else json.dumps(written)
    if text.lower() in GAPS:
        return 0
    # A spreadsheet that writes 1.9E+12 has dropped the other digits. Nine places still have the second.
    if re.fullmatch(r"-?[0-9]{1,20}(\.[0-9]{1,20})?(e\+?[0-9]{1,2})?|[0-9]\.[0-9]{9,20}E\+?[0-9]{1,2}", text):
        number = Decimal(text)
        if least <= number <= most and (number == int(number) or name == "expires_ms"):
            return math.ceil(number)
    raise ValueError(f"{name} is {form}, not {quoted(text)}")


def _bytes(name: str, fields: dict[str, Any]) -> bytes:
    text, coded = fields.get(name), fields.get(f"{name}_base64")
    if (text is None) == (coded is None):
        raise ValueError(f"expected either {name} or {name}_base64")
    if not isinstance(written := coded if text is None else text, str):
        kinds: dict[type, str] = {dict: "an object", list: "an array"}
        kind = kinds.get(type(written)) or json.dumps(written)
        raise ValueError(f"the {name} is {kind}: it must be a string, in quotes")
    try:
        return b64decode("".join(written.split()), validate=True) if text is None else text.encode()
    except UnicodeEncodeError:
        raise ValueError(f"{name} has half of a character: bytes that are no text belong into {name}_base64") from None
    except ValueError:
        raise ValueError(f"{name}_base64 is not base64: {quoted(written)}") from None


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
