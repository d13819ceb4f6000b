"""Parsers for the arguments of requests. Invalid arguments raise CommandError."""

from collections.abc import Callable

from ..codec.glob import Glob
from ..codec.integer import INTEGER_MAX
from ..spec import errors
from ..spec.limits import NAME_PATTERN_BYTES_MAX
from .reply import CommandError

Args = list[bytes]
"""A request, from the command's name on."""

BAD_INTEGER = errors.ERR_INTEGER[1:-2].decode()
SYNTAX = errors.ERR_SYNTAX[1:-2].decode()
INTEGER_BYTES_MAX = 20
NAME_BYTES = bytes(range(33, 127))
NAME_BYTES_MAX = 1024  # of a client, its library or its version: all three appear in every CLIENT LIST


def text(argument: bytes) -> str:
    """Decode an argument to a string that encodes to the same bytes."""
    return argument.decode("utf-8", "surrogateescape")


def c_text(argument: bytes) -> str:
    """Decode an argument up to a NUL, as Redis does in errors that it builds from C strings."""
    return text(argument.partition(b"\0")[0])


def option(argument: bytes) -> bytes:
    """Return an option's word in upper case, up to a NUL, as Redis compares it."""
    return argument.partition(b"\0")[0].upper()


def parse_integer(argument: bytes) -> int | None:
    """Parse a 64-bit decimal as Redis does: no sign except "-", no spaces, no leading zeros. None if invalid."""
    if len(argument) > INTEGER_BYTES_MAX or not argument.removeprefix(b"-").isdigit():
        return None
    number = int(argument)
    return number if b"%d" % number == argument and -(1 << 63) <= number < 1 << 63 else None


def parse_timeout_ms(argument: bytes, wall_ms: int = 0) -> int:
    """Parse a timeout that begins at the time `wall_ms`. Raises CommandError."""
    ms = parse_integer(argument)
    if ms is None:
        raise CommandError.of(errors.ERR_TIMEOUT_INTEGER)
    if ms < 0:
        raise CommandError.of(errors.ERR_TIMEOUT_NEGATIVE)
    if ms + wall_ms > INTEGER_MAX:
        raise CommandError.of(errors.ERR_TIMEOUT_RANGE)
    return ms


def parse_name(argument: bytes, what: str) -> str:
    """Decode a name without spaces or control characters. Raises CommandError."""
    if argument.translate(None, NAME_BYTES):
        raise CommandError(f"ERR {what} cannot contain spaces, newlines or special characters.")
    if len(argument) > NAME_BYTES_MAX:
        if what.endswith("names"):
            raise CommandError.of(errors.ERR_CLIENT_NAME % NAME_BYTES_MAX)
        raise CommandError.of(errors.ERR_ATTRIBUTE % (what.encode(), NAME_BYTES_MAX))
    return argument.decode()


def matcher(pattern: bytes) -> Callable[[bytes], bool]:
    """Return a function that compares a lower-case name with a pattern in any case. Raises CommandError."""
    if len(pattern) > NAME_PATTERN_BYTES_MAX:
        raise CommandError.of(errors.ERR_NAME_PATTERN % NAME_PATTERN_BYTES_MAX)
    return Glob(pattern.lower()).matches
