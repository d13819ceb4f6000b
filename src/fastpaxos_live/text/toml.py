"""Tables of TOML as people write them, converted to Structs, with errors that name the remedy."""

import re
import tomllib
from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec import Struct, inspect

from .messages import InputError, did_you_mean, hide_passwords, quoted
from .units import parse_duration, parse_size

UNITS = {"ms": "milliseconds", "s": "seconds"}  # by the end of a key
_NAMED_UNITS = UNITS | {"us": "microseconds", "bytes": "bytes"}  # that a field names itself, in `extra["unit"]`
TRUTHS = dict.fromkeys(("true", "yes", "on", "1"), True) | dict.fromkeys(("false", "no", "off", "0"), False)
# Errors don't quote such keys and values.
CONFIDENTIAL = re.compile("secret|password|requirepass|[0-9a-f]{32}", re.IGNORECASE)


def read_toml(text: str) -> dict[str, Any]:
    """Parse TOML. Raises tomllib.TOMLDecodeError, or InputError for input that breaks the parser."""
    try:
        return tomllib.loads(text)
    except tomllib.TOMLDecodeError:
        raise
    except ValueError:
        raise InputError("a number in it has thousands of digits") from None
    except RecursionError:
        raise InputError("its values are nested too deeply") from None


def explain(error: tomllib.TOMLDecodeError, text: str) -> str:
    """Return a syntax error with its line, and with the right form of that line if there is an obvious one."""
    lines = text.split("\n")
    found = re.search(r"at line (\d+),", str(error))
    line = (lines[int(found[1]) - 1] if found else text.rstrip().rpartition("\n")[2]).strip()
    if CONFIDENTIAL.search(line):
        return str(error)
    line = hide_passwords(line)
    said = f"{error}: {quoted(line)}"
    if table := re.fullmatch(r"\[(replica)\]", line):
        return f"{said}; `{line}` needs two pairs of brackets: [[{table[1]}]]"
    if re.search("[\u2018\u2019\u201c-\u201e]", line):
        return f'{said}; expected straight quotes (")'
    if "\N{NO-BREAK SPACE}" in line:
        return f"{said}; expected a plain space in place of \\xa0"
    if re.fullmatch(r"\w+\s*=\s*[0-9]+(,[0-9]+)+\s*(#.*)?", line):
        return f"{said}; expected a number without commas, such as 50000 or 0.99"
    if bare := re.fullmatch(r"""(\w+)\s*[=:]\s*([^\s"'#\[{][^"'#]{0,60}?)\s*(#.*)?""", line):
        value = bare[2].lower() if re.fullmatch(r"(?i)true|false|[1-9][0-9]*|0", bare[2]) else f'"{bare[2]}"'
        if re.search("(?i)invalid|expected", str(error)):
            return f"{said}; expected {bare[1]} = {value}"
    return said


def convert[T: Struct](
    table: Any, kind: type[T], where: str, homes: Mapping[str, str] | None = None,
    old_keys: Mapping[str, str] | None = None,
) -> T:
    """Convert a table to a Struct. Sizes and durations may have units. `homes` is as for `check_keys`.

    A field that the Struct renames, or that has a row in `old_keys`, is accepted under either name, but not under both.
    Raises InputError for unknown and missing keys, and for wrong types and values.
    """
    if not isinstance(table, dict):
        raise InputError(f"{where} must be a table, with one pair of brackets")
    fields = msgspec.structs.fields(kind)
    others = {field.name: (old_keys or {}).get(field.name, field.name) for field in fields}
    keys = {others[field.name]: field.encode_name for field in fields}
    check_keys({keys.get(key) or key: table[key] for key in table}, list(keys.values()), where, homes)
    values = {}
    for field in fields:
        key = others[field.name] if others[field.name] in table else field.encode_name
        if key != field.encode_name and field.encode_name in table:
            relation = "another spelling of" if key == field.name else "the old name of"
            raise InputError(f"{where}: `{key}` is {relation} `{field.encode_name}`: set only one of them")
        if key in table:
            try:
                values[field.name] = _value(key, table[key], field.type)
            except InputError as error:
                raise InputError(f"{where} {key}: {error}") from None
        elif field.required:
            raise InputError(f"{where}: the key {key!r} is missing")
    return kind(**values)


def check_keys(table: dict[str, Any], known: list[str], where: str, homes: Mapping[str, str] | None = None) -> None:
    """Raise InputError for an unknown key.

    `homes` has the right table for each key. For a name of Redis, it has that table, a space, and the key there.
    """
    for key in table:
        if key not in known:
            home, _, ours = (homes or {}).get(key, "").partition(" ")
            if ours and key == f"{home.strip('[]')}-{ours}":  # a name of CONFIG that Redis lacks
                raise InputError(f"{where}: unknown key {quoted(key)}; in the file it is called `{ours}`")
            if ours:
                raise InputError(f"{where}: unknown key {quoted(key)}; Redis's `{key}` is `{ours}` in `{home}`")
            if home:
                raise InputError(f"{where}: `{key}` belongs in `{home}`")
            raise InputError(f"{where}: unknown key {quoted(key)}{did_you_mean(key, known)}")


def value_of_text(key: str, text: str, annotation: Any) -> Any:
    """Return the value of a key from a text that has no type, such as that of a variable. Raises InputError."""
    word = text.lower()
    readings: list[Any] = [text, word]
    if word in TRUTHS:
        readings.append(TRUTHS[word])
    if re.fullmatch(r"-?[0-9]{1,20}(_[0-9]{3}){0,6}", text):
        readings.append(int(text))
    errors = []
    for reading in readings:
        try:
            return _value(key, reading, annotation)
        except InputError as error:
            errors.append(str(error))
    raise InputError(re.sub(" (in|without) quotes", "", errors[0]))


def _value(key: str, written: Any, annotation: Any) -> Any:
    value, symbol = written, _unit_of(key, annotation)
    unit = _NAMED_UNITS.get(symbol, "")
    if unit and isinstance(value, str):
        value = parse_size(value) if unit == "bytes" else parse_duration(value, symbol)
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    try:
        return msgspec.convert(value, annotation)
    except msgspec.ValidationError:
        shown = quoted(hide_passwords(written)) if isinstance(written, str) else str(written)[:40].lower()
        instead = "" if CONFIDENTIAL.search(f"{key} {shown}") else f", not {shown}"
        raise InputError(f"expected {_form(inspect.type_info(annotation), unit)}{instead}") from None


def _unit_of(key: str, annotation: Any) -> str:
    for part in getattr(annotation, "__metadata__", ()):
        if isinstance(part, msgspec.Meta) and part.extra and "unit" in part.extra:
            return str(part.extra["unit"])
    return end if (end := key.rpartition("_")[2]) in UNITS else "bytes" if "bytes" in key else ""


def _form(kind: inspect.Type, unit: str) -> str:
    match kind:
        case inspect.Metadata():
            return (kind.extra or {}).get("expected") or _form(kind.type, unit)
        case inspect.UnionType():
            return " or ".join(_form(each, unit) for each in kind.types if not isinstance(each, inspect.NoneType))
        case inspect.LiteralType():
            return " or ".join(f'"{each}"' if isinstance(each, str) else str(each) for each in kind.values)
        case inspect.IntType():
            bounds = "" if kind.ge is None else f" from {kind.ge} to {kind.le}"
            steps = f", a multiple of {kind.multiple_of}" if kind.multiple_of else ""
            return f"a whole number{f' of {unit}' if unit else ''}{bounds}{steps}{'' if unit else ' without quotes'}"
        case inspect.BoolType():
            return "true or false without quotes"
    return "text in quotes"
