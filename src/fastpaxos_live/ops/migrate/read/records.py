"""Keys as records with named fields: JSON (lines, arrays, indented) and CSV."""

import csv
import json
import re
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from typing import Annotated, Any

import msgspec

from ....codec.rdb_items import STREAM, sound_stream
from ....disk.snapshots import Entry
from ....disk.tools.dumps._dumps import from_lines
from ....spec.limits import DATABASES_MAX
from ....text import InputError, did_you_mean, quoted
from .. import compound
from ..batch import Batch
from ..compound import Compound, Items
from ..compound_json import with_state
from ..entries import DECODER, FIELDS, entry_of, has_more
from .tally import DEADLINE_MIN, Tally, longest_of, shown

RECORD_CHARACTERS_MAX = 1 << 30  # the longest key and the longest value, with each byte escaped
READ_CHARACTERS = 1 << 16
TITLE_LINES_MAX = 20  # above the header of a table
FINER_UNITS = {"microseconds": 10**3, "nanoseconds": 10**6}  # in a millisecond
YEAR_2100_MS = 4_102_444_800_000
DELIMITERS = ",;\t|"
EXPECTED = 'expected JSON such as {"key": "a", "value": "1"}, or CSV whose first line names the columns key and value'

_BLANK = re.compile(r"[\s,\ufeff]*")  # files that were joined have several byte order marks

Record = tuple[int, Any]  # the number of its first line, and its fields; or a batch with the keys of several lines


class _Line(msgspec.Struct, forbid_unknown_fields=True, gc=False):
    """A record as `export` writes it. `entry_of` reads all others, and names what is wrong with them."""

    key: Any = None
    value: Any = None
    key_base64: str | None = None
    value_base64: Any = None
    type: str = "string"
    expires_ms: int | None = None
    database: Annotated[int, msgspec.Meta(ge=0, lt=DATABASES_MAX)] = 0


_DECODE_LINE = msgspec.json.Decoder(_Line, float_hook=str).decode
_USUAL_DEADLINES = range(DEADLINE_MIN, DEADLINE_MIN * min(FINER_UNITS.values()))


def entries(records: Iterable[Record], label: str, tally: Tally) -> Iterator[Batch | Entry | Compound]:
    """Yield the key of each record, or of several that `more` joins. Raises InputError, CommandFailed."""
    begun: Compound | None = None
    for number, fields in records:
        if isinstance(fields, Batch):
            yield fields
            continue
        try:
            entry = _joined(begun, entry_of(fields))
            if (size := longest_of(entry)) > tally.longest and tally.selection.has(entry.database, entry.key):
                raise ValueError(f"key {shown(entry.key)}: {size} bytes, and `value_bytes_max` is {tally.longest}")
            if not tally.takes_far_expiry:
                _check_unit(entry.deadline)
            begun = entry if has_more(fields) and isinstance(entry, Compound) else None
            if begun is not None:
                continue
            if isinstance(entry, Compound):
                entry = _completed(entry)
        except ValueError as error:
            raise InputError(f"{label}, line {number}: {error}") from None
        yield entry
    if begun is not None:
        raise InputError(f"{label}: the rest of key {shown(begun.key)} is missing: the file is cut short")


def _check_unit(deadline: int) -> None:
    # Larger and smaller numbers than these pass: applications write them for "never".
    for unit, per_ms in FINER_UNITS.items():
        if DEADLINE_MIN <= deadline // per_ms < YEAR_2100_MS:
            raise ValueError(
                f"expires_ms {deadline} looks like {unit}, but must be milliseconds since 1970; if it is, add "
                "--far-expiry")


def _joined(begun: Compound | None, entry: Entry | Compound) -> Entry | Compound:
    if begun is None:
        return entry
    if not isinstance(entry, Compound) or entry[:2] + entry[3:] != begun[:2] + begun[3:]:
        raise ValueError(f"expected the rest of key {shown(begun.key)}, since the record before has `more`")
    begun.items.extend(entry.items)
    return begun


def _completed(entry: Compound) -> Compound:
    if entry.type == STREAM:
        return entry._replace(items=Items(sound_stream(with_state(entry.items))))
    if not entry.items.count:
        raise ValueError(f"key {shown(entry.key)}: a {entry.type} can't be empty")
    return entry


class _Json:
    """The values of a JSON text one by one; an array at the top counts as its elements."""

    def __init__(self, pieces: Iterator[str], label: str, longest: int) -> None:
        self._pieces, self._label = pieces, label
        self._room = min(longest, compound.PIECE_BYTES)  # so no key of a batch is too long
        self._text, self._at = "", 0  # a window on the text, and the place in it
        self._line = 1  # of that place

    def __iter__(self) -> Iterator[Record]:
        in_array = is_continued = False
        while self._skip_blank():
            if self._text[self._at] == ("]" if in_array else "["):
                in_array = not in_array
                self._at += 1
            elif not in_array and not is_continued and (record := self._batch()):
                yield record
            else:
                line, fields = self._line, self._value()
                is_continued = isinstance(fields, dict) and "more" in fields
                yield line, fields
        if in_array:
            raise InputError(f"{self._label}: the array has no end: the file is cut short")

    def _batch(self) -> Record | None:
        line = self._line
        batch, end = from_lines(self._text, self._at, _DECODE_LINE, _USUAL_DEADLINES, self._room)
        self._advance(end)
        return (line, batch) if batch.count else None

    def _skip_blank(self) -> bool:
        # Returns whether more follows.
        while True:
            blank = _BLANK.match(self._text, self._at)
            assert blank is not None
            self._advance(blank.end())
            if self._at < len(self._text) or not self._read():
                return self._at < len(self._text)

    def _value(self) -> Any:
        while True:
            try:
                value, end = DECODER.raw_decode(self._text, self._at)
            except RecursionError:
                raise InputError(f"{self._label}, line {self._line}: this is nested too deeply") from None
            except json.JSONDecodeError as error:
                # No token of JSON spans lines, so more text can't help with an error before the end of a line.
                is_final = "\n" in self._text[error.pos :] or len(self._text) - self._at > RECORD_CHARACTERS_MAX
                if is_final or not self._read():
                    raise self._refusal(error) from None
            else:
                self._advance(end)
                return value

    def _refusal(self, error: json.JSONDecodeError) -> InputError:
        rest = self._text[error.pos :].strip()
        line = self._line + (self._text.count("\n", self._at, error.pos) if rest else 0)
        place = f"at {quoted(rest[:30].splitlines()[0])}" if rest else "at the end of the file"
        return InputError(f"{self._label}, line {line}: this is not JSON: {error.msg.removesuffix(' at')} {place}")

    def _advance(self, to: int) -> None:
        self._line += self._text.count("\n", self._at, to)
        self._at = to

    def _read(self) -> bool:
        # At least doubles the window, so that a long value is parsed only a few times. Returns False at the end.
        parts, size = [self._text[self._at :]], 0
        while size < max(READ_CHARACTERS, len(parts[0])) and (piece := next(self._pieces, "")):
            parts.append(piece)
            size += len(piece)
        self._text, self._at = "".join(parts), 0
        return size > 0


def of_json(pieces: Iterator[str], label: str, longest: int) -> Iterator[Record]:
    """Yield the objects of a text in JSON. No batch has a text above `longest`. Raises InputError."""
    return iter(_Json(pieces, label, longest))


def lines(pieces: Iterable[str], label: str) -> Iterator[str]:
    """Yield whole lines. Raises InputError."""
    parts: list[str] = []
    size = 0
    for piece in pieces:
        parts.append(piece)
        size += len(piece)
        if piece[-1] in "\r\n":
            yield "".join(parts)
            parts, size = [], 0
        elif size > RECORD_CHARACTERS_MAX:
            raise InputError(f"{label}: a line is longer than any key with its value")
    if parts:
        yield "".join(parts)


def of_csv(text: Iterator[str], label: str) -> Iterator[Record]:
    """Yield the rows of a table, given by its lines, whose header names the fields. Raises InputError."""
    csv.field_size_limit(RECORD_CHARACTERS_MAX)
    top = list(islice(text, TITLE_LINES_MAX))
    above, delimiter, names = _header(top, label)
    is_padded = bool(re.search(f"{re.escape(delimiter)} +[^ ]", top[above]))  # otherwise spaces are of the value
    reader = csv.reader(chain(top[above + 1 :], text), delimiter=delimiter, skipinitialspace=is_padded, strict=True)
    number = above + 2
    try:
        for row in reader:
            if any(cell.strip() for cell in row):
                yield number, _fields(names, row, delimiter)
            number = above + 2 + reader.line_num
    except InputError:
        raise
    except csv.Error as error:
        raise InputError(f'{label}, line {number}: {error}; a quote within quotes is written twice ("")') from None
    except ValueError as error:
        raise InputError(f"{label}, line {number}: {error}") from None


def _header(top: list[str], label: str) -> tuple[int, str, list[str]]:
    # Returns the number of lines above the header, the delimiter, and the names of the columns.
    for above, line in enumerate(top):
        rows = {each: next(csv.reader([line], delimiter=each, skipinitialspace=True), []) for each in DELIMITERS}
        for delimiter, row in rows.items():
            names = [re.sub(r"[\s-]+", "_", cell.strip().lower()) for cell in row]
            if len(names) > 1 and {"key", "key_base64"} & set(names):
                _check_names(names, f"{label}, line {above + 1}")
                return above, delimiter, names
        if any(sum(bool(cell.strip()) for cell in row) > 1 for row in rows.values()) and not line.startswith("#"):
            raise InputError(f"{label}, line {above + 1}: {EXPECTED}, not {quoted(line.strip())}")  # data, no title
    raise InputError(f"{label}: {EXPECTED}")


def _check_names(names: list[str], place: str) -> None:
    for name in filter(None, names):
        if name not in FIELDS:
            raise InputError(f"{place}: unknown column {quoted(name)}{did_you_mean(name, FIELDS)}")
        if names.count(name) > 1:
            raise InputError(f"{place}: two columns are called {name!r}")
    if not {"value", "value_base64"} & set(names):
        raise InputError(f"{place}: there is no column 'value'")


def _fields(names: list[str], row: list[str], delimiter: str) -> dict[str, str]:
    # A first column without a name numbers the rows, as pandas and R write it.
    if any(cell and not (at < len(names) and (names[at] or at == 0)) for at, cell in enumerate(row)):
        raise ValueError(f"more cells than the header has names; a value with {delimiter!r} needs quotes")
    cells = dict(zip(names, row, strict=False))
    fields = {name: cell for name, cell in cells.items() if name and cell}
    if not {"key", "key_base64"} & fields.keys():  # more likely a gap than the empty key, which JSON can name
        raise ValueError("the key is missing")
    if not {"value", "value_base64"} & fields.keys():
        if not {"value", "value_base64"} & cells.keys():
            raise ValueError("fewer cells than the header has names: the value is missing")
        fields["value"] = ""
    return fields
