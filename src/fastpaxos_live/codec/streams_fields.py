"""The fields and values of a stream's entry, as TREE_MAIN stores them.

An entry is the array that a reply has. From LEVEL_TEMPLATES on most are *short* instead, since they have the same names
as many others. A *template* in TREE_EXTRA is the array with these names and empty values. A short entry has the number
of its template (1 byte), the size of its array (2), and each value after its length (1, or STREAM_LONG_VALUE and 2).
So its array is longer by less than its template.

A stream has up to 16 templates of at most 2 KiB, and keeps them for as long as it exists. An entry is stored whole if
it finds no template, exceeds 8 KiB, or was stored below level 6. So are the first two of a new stream. Snapshots and
moves carry these records as they are.
"""

from collections.abc import Iterable, Mapping

from ..spec.collections import TREE_EXTRA
from ..spec.levels import LEVEL_TEMPLATES
from ..spec.types import streams as spec
from .collection import Collection
from .reply import array, bulk

_TAG = bytes([spec.STREAM_TEMPLATE])


def texts_of(fields: bytes) -> list[bytes]:
    """Return the texts of an array."""
    texts, at = [], fields.find(b"\n") + 1
    while at < len(fields):
        start = fields.index(b"\n", at) + 1
        at = start + int(fields[at + 1 : start]) + 2
        texts.append(fields[start : at - 2])
    return texts


def templates_in(extra: Iterable[tuple[bytes, ...]]) -> dict[int, bytes]:
    """Return the templates among records of TREE_EXTRA, by their numbers."""
    return {record[0][-1]: record[1] for record in extra if record[0][:1] == _TAG}


def templates_of(c: Collection) -> dict[int, bytes]:
    """Return the same for a stream."""
    return templates_in(record[:2] for record in c.ordered_walk(TREE_EXTRA, c.ordered_rank(TREE_EXTRA, _TAG)))


def stored(c: Collection, texts: list[bytes], level: int) -> bytes:
    """Return what a stream stores for an entry with these names and values. It may get a template for that."""
    fields = array([bulk(text) for text in texts])
    template = array([bulk(b"" if at % 2 else text) for at, text in enumerate(texts)])
    if level < LEVEL_TEMPLATES or len(fields) > spec.STREAM_SHORT_BYTES or len(template) > spec.STREAM_TEMPLATE_BYTES:
        return fields
    known = templates_of(c)
    number = next((number for number, other in known.items() if other == template), len(known))
    if number == len(known):
        if number >= spec.STREAM_TEMPLATES_MAX or c.count < spec.STREAM_TEMPLATES_FROM:
            return fields
        c.ordered_put(TREE_EXTRA, _TAG + bytes([number]), template)
    return bytes([number]) + len(fields).to_bytes(2, "little") + b"".join(map(_with_length, texts[1::2]))


def _with_length(value: bytes) -> bytes:
    if len(value) < spec.STREAM_LONG_VALUE:
        return bytes([len(value)]) + value
    return bytes([spec.STREAM_LONG_VALUE]) + len(value).to_bytes(2, "little") + value


def expanded(entry: bytes, templates: Mapping[int, bytes]) -> bytes:
    """Return the array for what a stream stores."""
    if len(entry) < spec.STREAM_SHORT_HEAD or entry[0] >= spec.STREAM_TEMPLATES_MAX:
        return entry
    texts, at = texts_of(templates[entry[0]]), spec.STREAM_SHORT_HEAD
    for place in range(1, len(texts), 2):
        size, at = entry[at], at + 1
        if size == spec.STREAM_LONG_VALUE:
            size, at = int.from_bytes(entry[at : at + 2], "little"), at + 2
        texts[place], at = entry[at : at + size], at + size
    return array([bulk(text) for text in texts])
