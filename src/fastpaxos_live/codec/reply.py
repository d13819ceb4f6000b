"""Replies in RESP, the protocol of Redis."""

from collections.abc import Sequence

OK = b"+OK\r\n"
TYPE_NAMES = b"none", b"string", b"hash", b"set", b"list", b"zset", b"stream"  # by TYPE_NONE and so on
SHOWN_BYTES_MAX = 128  # of a request, in an error about it
# Words of errors that each release of Redis has, and so a cell, too.
UNKNOWN_COMMAND, WRONG_PASSWORD = "unknown command", "invalid username-password"
CLIENTS_FULL = "max number of clients reached"  # the answer to a new connection: nothing was read
ERR_CLIENTS_FULL = f"-ERR {CLIENTS_FULL}\r\n".encode()


def integer(number: int) -> bytes:
    """Return an integer as a reply."""
    return b":%d\r\n" % number


def null(resp: int) -> bytes:
    """Return the null of that version of RESP."""
    return b"_\r\n" if resp == 3 else b"$-1\r\n"


def null_array(resp: int) -> bytes:
    """Return the null in place of an array."""
    return b"_\r\n" if resp == 3 else b"*-1\r\n"


def line(text: bytes) -> bytes:
    """Return a text without line ends as a simple string."""
    return b"+%b\r\n" % text


def bulk(value: bytes) -> bytes:
    """Return a value as a reply."""
    return b"$%d\r\n%b\r\n" % (len(value), value)


def bulks(values: Sequence[bytes]) -> bytes:
    """Return many values as replies, one after the other, without a step of Python for each."""
    fields: list[int | bytes] = [0] * (2 * len(values))
    fields[::2], fields[1::2] = map(len, values), values
    return b"$%d\r\n%b\r\n" * len(values) % tuple(fields)


def array(parts: list[bytes]) -> bytes:
    """Return an array of replies."""
    return b"*%d\r\n" % len(parts) + b"".join(parts)


def encode_request(*words: bytes) -> bytes:
    """Return a request."""
    return array([*map(bulk, words)])


def set_head(count: int, resp: int) -> bytes:
    """Return what comes before that many members of a set; in RESP2 it is an array."""
    return (b"~%d\r\n" if resp == 3 else b"*%d\r\n") % count


def pairs(parts: list[bytes], resp: int) -> bytes:
    """Return a map of replies, keys and values in turn; in RESP2 it is an array."""
    return b"%%%d\r\n" % (len(parts) // 2) + b"".join(parts) if resp == 3 else array(parts)


def unknown(args: list[bytes]) -> bytes:
    """Return the error for an unknown command."""
    shown = b""
    for arg in args[1:]:
        if len(shown) >= SHOWN_BYTES_MAX:
            break
        shown += b"'%b' " % arg.partition(b"\0")[0][: SHOWN_BYTES_MAX - len(shown)]
    name = args[0].partition(b"\0")[0][:SHOWN_BYTES_MAX]
    return b"ERR unknown command '%b', with args beginning with: %b" % (name, shown)
