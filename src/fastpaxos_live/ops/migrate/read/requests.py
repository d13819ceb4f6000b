"""Files of requests: those of `export --format resp` and `redis-cli --pipe`, and the append-only files of Redis."""

import re
from collections.abc import Iterable, Iterator
from io import BufferedIOBase
from pathlib import Path

from ....text import InputError, read_text

LINE_BYTES_MAX = 1 << 26  # of a request in one line
PART_BYTES = 1 << 20
MANIFEST_BYTES_MAX = 1 << 20
CUT_SHORT = "the file ends within it; `redis-check-aof --fix` removes such an end from an append-only file"

_WORD = re.compile(rb"""\s*(?:"((?:[^"\\]|\\.)*+)"|'((?:\\'|[^'])*+)'|([^\s"']+))(?=\s|\Z)""", re.DOTALL)
_ESCAPE = re.compile(rb"\\(x[0-9A-Fa-f]{2}|.)", re.DOTALL)
_ESCAPES = {b"n": b"\n", b"r": b"\r", b"t": b"\t", b"b": b"\b", b"a": b"\a"}


def request_in(file: BufferedIOBase) -> list[bytes] | None:
    """Read a request, as an array or as a line; None for a blank line or a comment. Raises ValueError."""
    line = file.readline(LINE_BYTES_MAX)
    if line.startswith(b"*"):
        return [_bulk(file) for _ in range(_count(line))]
    if len(line) == LINE_BYTES_MAX:
        raise ValueError("its line is too long")
    return next(of_lines([line]), None)


def of_lines(lines: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Yield the requests in lines such as `SET key "a value"`. Raises ValueError, about the next one."""
    for line in lines:
        if line.strip() and not line.lstrip().startswith(b"#"):
            yield words_of(line)


def words_of(line: bytes) -> list[bytes]:
    """Split a line as Redis does, with its quotes and escapes. Raises ValueError."""
    words, at, line = [], 0, line.rstrip()
    while at < len(line):
        word = _WORD.match(line, at)
        if word is None:
            raise ValueError("its quotes are unbalanced")
        if word[1] is not None:
            words.append(_ESCAPE.sub(_unescaped, word[1]))
        else:
            words.append(word[3] or word[2].replace(b"\\'", b"'"))
        at = word.end()
    return words


def _unescaped(found: re.Match[bytes]) -> bytes:
    return bytes([int(found[1][1:], 16)]) if len(found[1]) == 3 else _ESCAPES.get(found[1], found[1])


def _count(line: bytes) -> int:
    if not line.endswith(b"\n") and len(line) < 30:
        raise ValueError(CUT_SHORT)
    digits = line[1:].rstrip(b"\r\n")
    if not digits.isdigit() or len(digits) > 18:
        raise ValueError(f"expected a length, not {line[:30]!r}")
    return int(digits)


def _bulk(file: BufferedIOBase) -> bytes:
    line = file.readline(30)
    if line and not line.startswith(b"$"):
        raise ValueError(f"expected $ and a length, not {line!r}")
    size = _count(line)
    parts = []
    for at in range(0, size, PART_BYTES):  # a damaged length must not allocate more than the file has
        parts.append(file.read(min(PART_BYTES, size - at)))
        if not parts[-1]:
            break
    data, end = b"".join(parts), file.readline(2)
    if len(data) < size:
        raise ValueError(CUT_SHORT)
    # An editor may have changed the ends of lines. The lengths show whether that has changed a value.
    if end not in (line[-2:] if line.endswith(b"\r\n") else b"\n", b"", b"\r"):
        raise ValueError(f"an argument does not end after the {size} bytes of its length")
    return data


def parts_of(manifest: Path) -> list[Path]:
    """Return the files that the manifest of an appendonlydir lists, in the order of loading. Raises InputError."""
    found: dict[bytes, list[Path]] = {b"b": [], b"i": [], b"h": []}  # base, increments, history
    try:
        for words in of_lines(read_text(manifest, MANIFEST_BYTES_MAX).encode().splitlines()):
            fields = dict(zip(words[::2], words[1::2], strict=True))
            name = fields[b"file"].decode()
            if "/" in name:
                raise ValueError(name)
            found[fields[b"type"]].append(manifest.absolute().with_name(name))
    except InputError:
        raise
    except (ValueError, KeyError):
        raise InputError(f"{manifest}: expected lines such as `file NAME seq 1 type b`") from None
    if not found[b"b"] and not found[b"i"]:
        raise InputError(f"{manifest} lists no file")
    return found[b"b"] + found[b"i"]
