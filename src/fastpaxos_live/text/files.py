"""Files as people save them: compressed, with a byte order mark, in UTF-16, or on standard input."""

import codecs
import io
import os
import re
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from importlib import import_module
from typing import Any

from .messages import InputError

STANDARD = "-"  # the name of standard input or output
HEAD_BYTES = 512  # enough to recognize any format
PIECE_CHARACTERS = 1 << 20

COMPRESSIONS = {"gzip": rb"\x1f\x8b\x08", "bz2": rb"BZh[1-9]1AY&SY", "lzma": rb"\xfd7zXZ\0"}  # by module
UNREADABLE = {
    rb"\x28\xb5\x2f\xfd": "it is compressed with zstd: unpack it with `zstd -d`",
    rb"\x04\x22\x4d\x18": "it is compressed with lz4: unpack it with `lz4 -d`",
    rb"PK\x03\x04": "it is a zip archive or a spreadsheet: unpack it, or save it as CSV",
    rb"(?s).{100}[0-7 ]{7}\0.{149}ustar": "it is a tar archive: unpack it with `tar -xf`",
}
# By the first bytes; UTF-32 first, since its mark begins like that of UTF-16. Without a mark, zeros reveal UTF-16.
ENCODINGS = {
    re.escape(codecs.BOM_UTF32_LE): "utf-32",
    re.escape(codecs.BOM_UTF32_BE): "utf-32",
    re.escape(codecs.BOM_UTF16_LE): "utf-16",
    re.escape(codecs.BOM_UTF16_BE): "utf-16",
    rb"([^\0]\0){2}": "utf-16-le",
    rb"(\0[^\0]){2}": "utf-16-be",
}


class _Source(io.RawIOBase):
    """The bytes of a file with a look at its head, which a pipe may deliver in parts and can't deliver twice."""

    def __init__(self, file: Any, name: str) -> None:
        self._file, self._name, self._ahead = file, name, b""
        while len(self._ahead) < HEAD_BYTES and (part := self._read(HEAD_BYTES - len(self._ahead))):
            self._ahead += part
        self.head = self._ahead

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        part, self._ahead = self._ahead[: len(buffer)] or self._read(len(buffer)), self._ahead[len(buffer) :]
        buffer[: len(part)] = part
        return len(part)

    def _read(self, size: int) -> bytes:
        try:
            return self._file.read1(size)
        except InputError:
            raise
        except EOFError:
            raise InputError(f"{self._name}: the compressed data is cut short") from None
        except Exception as error:  # each decompressor has its own class of errors
            reason = getattr(error, "strerror", None) or f"the compressed data is damaged ({error})"
            raise InputError(f"{self._name}: {reason}") from None


class Stream(io.BufferedReader):
    """A file that is read once, from its beginning. Reading raises InputError with its name, and no OSError."""

    def __init__(self, file: Any, label: str, compressed: bool = False) -> None:
        source = _Source(file, label)
        super().__init__(source, 1 << 16)
        self.label = label  # its name in messages
        self.head = source.head  # its first HEAD_BYTES
        self.compressed = compressed  # whether these bytes come from a decompressor

    def pieces(self) -> Iterator[str]:
        """Yield the lines of the text with their ends, a long line in several pieces. Raises InputError."""
        encoding = next((name for mark, name in ENCODINGS.items() if re.match(mark, self.head)), "utf-8-sig")
        # Whatever the locale says. A byte that is not UTF-8 passes the decoder, so that its line can be named.
        text = io.TextIOWrapper(self, encoding, "surrogateescape" if encoding == "utf-8-sig" else "strict", newline="")
        number, before = 1, ""
        try:
            while piece := text.readline(PIECE_CHARACTERS):
                if not piece.isascii() and re.search("[\udc80-\udcff]", piece):
                    raise InputError(f"{self.label}, line {number}: this is not UTF-8 text; save the file as UTF-8")
                number += piece[-1] in "\r\n" and (before[-1:], piece) != ("\r", "\n")
                before = piece
                yield piece
        except UnicodeError:
            raise InputError(f"{self.label} begins as {encoding.upper()} text, but is damaged or cut short") from None


def unpacked(file: Any, label: str) -> Stream:
    """Return the content of an open, buffered binary file, decompressed if it is compressed. Raises InputError."""
    stream = Stream(file, label)
    for module, mark in COMPRESSIONS.items():
        if re.match(mark, stream.head):
            try:
                stream = Stream(import_module(module).open(stream), label, compressed=True)
            except ImportError:
                raise InputError(f"{label}: it is compressed, and this Python lacks the module {module}") from None
            break
    for mark, reason in UNREADABLE.items():
        if re.match(mark, stream.head):
            raise InputError(f"{label}: {reason}")
    return stream


@contextmanager
def open_bytes(name: str | os.PathLike[str]) -> Iterator[Stream]:
    """Open a file, or standard input for "-", as `unpacked` does. Raises InputError."""
    name = os.fspath(name)
    with ExitStack() as stack:
        try:
            file = sys.stdin.buffer if name == STANDARD else stack.enter_context(open(name, "rb"))
        except (OSError, ValueError) as error:
            raise InputError(f"{name}: {getattr(error, 'strerror', None) or error}") from None
        yield unpacked(file, "standard input" if name == STANDARD else name)


def read_text(name: str | os.PathLike[str], bytes_max: int) -> str:
    """Return the text of a small file, as `open_bytes` and `Stream.pieces` read it. Raises InputError."""
    with open_bytes(name) as stream:
        data = stream.read(bytes_max + 1)
    if len(data) > bytes_max:
        raise InputError(f"{stream.label}: longer than {bytes_max} bytes")
    return "".join(Stream(io.BytesIO(data), stream.label).pieces())
