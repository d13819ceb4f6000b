"""The first line of a script or library, and the flags of scripts and functions."""

import re
from collections.abc import Iterable

FLAGS = (b"no-writes", b"allow-oom", b"allow-stale", b"no-cluster", b"allow-cross-slot-keys")
NO_WRITES, ALLOW_OOM = 1, 2  # a bit for each of them; the others mean nothing in a cell
LINE_BYTES_MAX = 4096
BAD_NAME = (
    b"Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
)

is_name = re.compile(rb"\w+").fullmatch
_WORD = re.compile(rb"""([^\s"']*)(?:"([^"]*)"|'([^']*)')?(?:\s+|$)""")  # its end may be in quotes


class Refused(Exception):
    """A request gets an error, and has done nothing. The argument is its text as bytes, with the code first."""


def flag_bits(names: Iterable[bytes]) -> int:
    """Return the bits of known flags."""
    return sum({1 << FLAGS.index(name) for name in names})


def _first_line(source: bytes, no_end: bytes, malformed: bytes) -> tuple[list[bytes], bytes]:
    """Return its words, and the rest with the line's end, so that lines keep their numbers."""
    end = source.find(b"\n", 0, LINE_BYTES_MAX)
    if end < 0 or b"\0" in source[:end]:
        raise Refused(no_end)
    words, at = [], 0
    while at < end:
        word = _WORD.match(source, at, end)
        if word is None:
            raise Refused(malformed)
        words.append(b"".join(word.groups(b"")))
        at = word.end()
    return words, source[end:]


def parse_script(source: bytes) -> tuple[int | None, bytes]:
    """Return the flags of a script, or None if it has no shebang, and its Lua. Raises Refused."""
    if not source.startswith(b"#!"):
        return None, source
    words, body = _first_line(source, b"ERR Invalid script shebang", b"ERR Invalid engine in script shebang")
    if words[0] != b"#!lua":
        raise Refused(b"ERR Unexpected engine in script shebang: " + words[0])
    names: list[bytes] = []
    for word in words[1:]:
        if not word.startswith(b"flags="):
            raise Refused(b"ERR Unknown lua shebang option: " + word)
        for name in word[6:].split(b",") if word[6:] else ():
            if name not in FLAGS:
                raise Refused(b"ERR Unexpected flag in script shebang: " + name)
            names.append(name)
    return flag_bits(names), body


def parse_library(code: bytes) -> tuple[bytes, bytes]:
    """Return the name of a library, and its Lua. Raises Refused."""
    if not code.startswith(b"#!"):
        raise Refused(b"ERR Missing library metadata")
    words, body = _first_line(code, b"ERR Invalid library metadata", b"ERR Invalid library metadata")
    name = None
    for word in words[1:]:
        if word[:5].lower() != b"name=":
            raise Refused(b"ERR Invalid metadata value given: " + word)
        if name is not None:
            raise Refused(b"ERR Invalid metadata value, name argument was given multiple times")
        name = word[5:]
    if name is None:
        raise Refused(b"ERR Library name was not given")
    if not is_name(name):
        raise Refused(b"ERR " + BAD_NAME)
    if words[0][2:].lower() != b"lua":
        raise Refused(b"ERR Engine '%b' not found" % words[0][2:])
    return name, body
