"""Replies in RESP, the protocol of Redis."""

from ..spec.limits import LCS_WORK_MAX, PATTERN_BYTES_MAX, SESSION_REPLY_BYTES_MAX, SESSIONS_MAX
from ..spec.operations import BITOP_BYTES_MAX, HANDLED_BYTES_MAX, REPLY_BYTES_MAX

OK = b"+OK\r\n"
ERR_INTEGER = b"-ERR value is not an integer or out of range\r\n"
ERR_OVERFLOW = b"-ERR increment or decrement would overflow\r\n"
ERR_TOO_LONG = b"-ERR string exceeds maximum allowed size (proto-max-bulk-len)\r\n"
ERR_REPLY = b"-ERR reply too large: at most %d bytes of values\r\n" % REPLY_BYTES_MAX
ERR_HANDLED = (
    b"-ERR nothing was done: a transaction may return and copy at most %d bytes of values\r\n" % HANDLED_BYTES_MAX
)
ERR_TIME = b"-ERR invalid expire time in 'getex' command\r\n"
ERR_SYNTAX = b"-ERR syntax error\r\n"
ERR_REAL = b"-ERR value is not a valid float\r\n"
ERR_INFINITE = b"-ERR increment would produce NaN or Infinity\r\n"
ERR_LCS = b"-ERR values too long for LCS: the product of their lengths is at most %d\r\n" % LCS_WORK_MAX
ERR_BITOP = b"-ERR values too long for BITOP: at most %d bytes in all\r\n" % BITOP_BYTES_MAX
ERR_NO_KEY = b"-ERR no such key\r\n"
ERR_OPERATION = b"-ERR unknown operation\r\n"
ERR_NO_TEXT = b"-ERR Not an sds encoded string.\r\n"
ERR_PATTERN = b"-ERR a pattern has at most %d bytes\r\n" % PATTERN_BYTES_MAX
ERR_WORK = b"-ERR this pattern takes too long: shorten the part between its stars\r\n"
ERR_KEYS = b"-ERR too many keys for KEYS, use SCAN\r\n"
ERR_RANDOM = b"-ERR too few keys are left for RANDOMKEY, use SCAN\r\n"
ERR_BUSY = b"-BUSYKEY Target key name already exists.\r\n"
ERR_TTL = b"-ERR Invalid TTL value, must be >= 0\r\n"
ERR_DUMP = b"-ERR DUMP payload version or checksum are wrong\r\n"
ERR_DATA = b"-ERR Bad data format\r\n"
ERR_FREQ = (
    b"-ERR An LFU maxmemory policy is not selected, access frequency not tracked. Please note that when switching "
    b"between policies at runtime LRU and LFU data will take some time to adjust.\r\n"
)
ERR_NO_SESSION = b"-NOSESSION nothing was done: this session has expired, was closed, or never began\r\n"
ERR_SESSIONS = b"-ERR too many sessions: at most %d\r\n" % SESSIONS_MAX
ERR_EARLIER = b"-ERR nothing was done: this session has had a later request\r\n"
ERR_OTHER_RESP = b"-ERR this was done, but its reply is in another version of RESP\r\n"
ERR_NOT_KEPT = (
    b"-ERR this was done, but its reply is too long to be repeated: at most %d bytes\r\n" % SESSION_REPLY_BYTES_MAX
)
NONE = b"+none\r\n"
STRING = b"+string\r\n"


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


def array(parts: list[bytes]) -> bytes:
    """Return an array of replies."""
    return b"*%d\r\n" % len(parts) + b"".join(parts)


def pairs(parts: list[bytes], resp: int) -> bytes:
    """Return a map of replies, keys and values in turn; in RESP2 it is an array."""
    return b"%%%d\r\n" % (len(parts) // 2) + b"".join(parts) if resp == 3 else array(parts)
