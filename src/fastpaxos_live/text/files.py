"""Files as people save them: compressed, with a byte order mark, in UTF-16, or on standard input."""

import io
import os
import re
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from typing import Any

import webencodings

from .messages import InputError

STANDARD = "-"  # the name of standard input or output
HEAD_BYTES = 512  # enough to recognize any format
PIECE_CHARACTERS = 1 << 20
BLOCK_CHARACTERS = 1 << 16

COMPRESSED = {  # the marks of the formats, by xopen's names
    "gz": rb"\x1f\x8b",
    "bz2": rb"BZh[1-9](1AY&SY|\x17rE8P\x90)",  # a block or the end follows, unlike in a text that begins with BZh
    "xz": rb"\xfd7zXZ\0",
    "zst": rb"\x28\xb5\x2f\xfd|[\x50-\x5f]\x2a\x4d\x18",  # pzstd begins with a skippable frame
}
UNREADABLE = {
    rb"\x04\x22\x4d\x18": "it is compressed with lz4: unpack it with `lz4 -d`",
    rb"PK\x03\x04": "it is a zip archive or a spreadsheet: unpack it, or save it as CSV",
    rb"(?s).{100}[0-7 ]{7}\0.{149}ustar": "it is a tar archive: unpack it with `tar -xf`",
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
        self.in_blocks = False  # whether the further `pieces` may have several lines, and end anywhere

    def pieces(self) -> Iterator[str]:
        """Yield the lines of the text with their ends, a long line in several pieces. Raises InputError."""
        # A byte order mark decides, whatever the locale says.
        head, encoding = webencodings.decode(self.head, webencodings.UTF8)
        if "\0" in head[:2]:
            raise InputError(f"{self.label}: this is not UTF-8 text; convert UTF-32 or unmarked UTF-16 with `iconv`")
        if self.head.startswith(mark := "\ufeff".encode(encoding.name)):
            self.read(len(mark))
        # A byte that is not UTF-8 passes the decoder, so that its line can be named.
        errors = "surrogateescape" if encoding is webencodings.UTF8 else "strict"
        text = io.TextIOWrapper(self, encoding.name, errors, newline="")
        number, before = 1, ""
        try:
            while piece := text.read(BLOCK_CHARACTERS) if self.in_blocks else text.readline(PIECE_CHARACTERS):
                if not piece.isascii() and (bad := re.search("[\udc80-\udcff]", piece)):
                    number += _line_ends(before, piece[: bad.start()])
                    raise InputError(f"{self.label}, line {number}: this is not UTF-8 text; save the file as UTF-8")
                number += _line_ends(before, piece)
                before = piece
                yield piece
        except UnicodeError:
            raise InputError(f"{self.label} begins as UTF-16 text, but is damaged or cut short") from None


def _line_ends(before: str, piece: str) -> int:
    lone_returns = piece.count("\r") - piece.count("\r\n") if "\r" in piece else 0
    return piece.count("\n") + lone_returns - (before[-1:] == "\r" and piece[:1] == "\n")


class _Streams:
    """The content of joined streams. Python's readers of bzip2 and xz take a damaged one for garbage, and just end."""

    def __init__(self, file: Stream, decompressor: Callable[[], Any]) -> None:
        self._file, self._next, self._present = file, decompressor, decompressor()

    def read1(self, size: int) -> bytes:
        while True:
            if self._present.eof:
                data = self._present.unused_data.lstrip(b"\0")  # padding, as of xz or a tape
                while not data:
                    if not (data := self._file.read1()):
                        return b""
                    data = data.lstrip(b"\0")
                self._present = self._next()
            elif not self._present.needs_input:
                data = b""
            elif not (data := self._file.read1()):
                raise EOFError
            if content := self._present.decompress(data, size):
                return content


def _content(stream: Stream, format: str) -> Any:
    # Most commands are spared these slow imports.
    from bz2 import BZ2Decompressor
    from lzma import FORMAT_XZ, LZMADecompressor

    from xopen import xopen

    if format == "bz2":
        return _Streams(stream, BZ2Decompressor)
    if format == "xz":
        return _Streams(stream, lambda: LZMADecompressor(FORMAT_XZ))
    return xopen(stream, "rb", threads=0, format=format)


def unpacked(file: Any, label: str) -> Stream:
    """Return the content of an open, buffered binary file, decompressed if it is compressed. Raises InputError."""
    stream = Stream(file, label)
    if format := next((name for name, mark in COMPRESSED.items() if re.match(mark, stream.head)), None):
        stream = Stream(_content(stream, format), label, compressed=True)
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
