"""Replies of the commands that Python answers, in RESP2 and RESP3.

Handlers return plain values: None, bool, int, str and bytes (bulk strings), list or tuple (array),
dict (map), frozenset (set), and the kinds below. They raise CommandError for an error reply.
"""


class Simple(str):
    """A simple string, such as OK."""


class Verbatim(str):
    """Text for people: a verbatim string in RESP3, a bulk string in RESP2."""


class Members(list):
    """A set whose members keep this order, or can't be hashed."""


class Encoded(bytes):
    """A reply that is encoded already."""


class CommandError(Exception):
    """An error reply; the text is what the client sees, its code first ("ERR ...")."""

    @classmethod
    def of(cls, error: bytes) -> CommandError:
        """Return the exception for a whole reply, as `spec/errors.py` has them."""
        return cls(error[1:-2].decode())


class NotQueued(CommandError):
    """A request can't be a part of a transaction, so EXEC executes nothing."""


OK = Simple("OK")
LATER = object()
"""A handler returns this if the core replies, or if it has passed `Request.answer` on to something else."""


def encode_text(text: str) -> bytes:
    """Return the bytes from which a text was decoded, also if they came from a client or a path and were not UTF-8."""
    return text.encode("utf-8", "surrogateescape")


def encode_error(text: str) -> bytes:
    """Encode an error reply; it stays on one line, whatever input of a client it quotes."""
    return b"-%s\r\n" % encode_text(text).replace(b"\r", b" ").replace(b"\n", b" ")


def encode(value: object, resp: int) -> bytes:
    """Encode `value` as a reply for a client that speaks RESP `resp` (2 or 3)."""
    if value is OK:
        return b"+OK\r\n"
    if type(value) is str:  # the most common type comes first, since each pattern below takes time
        data = value.encode("utf-8", "surrogateescape")
        return b"$%d\r\n%s\r\n" % (len(data), data)
    match value:
        case None:
            return b"_\r\n" if resp == 3 else b"$-1\r\n"
        case bool():
            return (b"#t\r\n" if value else b"#f\r\n") if resp == 3 else b":%d\r\n" % value
        case int():
            return b":%d\r\n" % value
        case Simple():
            return b"+%s\r\n" % encode_text(value)
        case Verbatim() if resp == 3:
            text = encode_text(value)
            return b"=%d\r\ntxt:%s\r\n" % (len(text) + 4, text)
        case str():
            return encode(encode_text(value), resp)
        case Encoded():
            return bytes(value)
        case bytes():
            return b"$%d\r\n%s\r\n" % (len(value), value)
        case dict():
            head = b"%%%d\r\n" % len(value) if resp == 3 else b"*%d\r\n" % (2 * len(value))
            pairs = [encode(key, resp) + encode(item, resp) for key, item in value.items()]
            return head + b"".join(pairs)
        case frozenset() | Members():
            head = b"~" if resp == 3 else b"*"
            members = value if isinstance(value, Members) else sorted(value)
            return head + b"%d\r\n" % len(value) + join(members, resp)
        case list() | tuple():
            return b"*%d\r\n" % len(value) + join(value, resp)
    raise TypeError(f"no reply can hold a {type(value).__name__}")


def join(values: list | tuple, resp: int) -> bytes:
    """Encode these values one after the other."""
    return b"".join([encode(value, resp) for value in values])
