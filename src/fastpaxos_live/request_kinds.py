"""What clients and the proxy must know of a request to repeat it safely: whether it writes, and how it waits."""

from contextlib import suppress
from math import inf
from typing import Any, NamedTuple

from . import request_keys
from .request_keys import READ_OPTIONS
from .spec.commands import COMMANDS

UNFLAGGED_WRITES = {"eval", "evalsha", "fcall", "function load", "function delete", "function restore"}
# Which argument of a blocking command is its timeout, in seconds. XREAD and XREADGROUP have an option instead.
TIMEOUTS = {
    **dict.fromkeys(("blpop", "brpop", "blmove", "brpoplpush", "bzpopmin", "bzpopmax"), -1), "blmpop": 1, "bzmpop": 1,
}  # fmt: skip
TIMEOUT_S_MAX = 1e15  # the cell decides about a longer one


def name_of(word: str | bytes) -> str:
    """Return the name of a command in lower case."""
    return (word.decode(errors="replace") if isinstance(word, bytes) else word).lower()


def is_write(name: str | bytes) -> bool:
    """Return whether this command may change data."""
    command = COMMANDS.get(name_of(name))
    return name_of(name) in UNFLAGGED_WRITES or (command is not None and "write" in command.flags.split())


class Wait(NamedTuple):
    """What the arguments of a blocking command say about its wait."""

    at: int  # the timeout
    per_second: int  # its unit
    seconds: float  # may be infinite
    streams: int  # of XREAD: their keys and then their ids are the last arguments


def bytes_of(word: Any) -> bytes:
    """Return an argument, about as it is sent."""
    return bytes(word) if isinstance(word, bytes | bytearray | memoryview) else str(word).encode(errors="replace")


def wait_of(words: list[Any]) -> Wait | None:
    """Return the wait of a request. None: it has none, or a mistake that the cell will name."""
    name = name_of(words[0])
    at, per_second, streams = TIMEOUTS.get(name, 0), 1, 0
    with suppress(IndexError, ValueError, OverflowError):
        if name in ("xread", "xreadgroup"):
            options = request_keys.read_options(words)
            keys_at = options.pop(b"STREAMS")
            if not options.keys() <= READ_OPTIONS.keys():
                return None
            at, per_second = options.get(b"BLOCK", 0), 1000
            streams = (len(words) - keys_at) // 2 if name == "xread" else 0
        if not at or b"_" in (text := bytes_of(words[at])) or text != text.strip():  # only Python takes those
            return None
        if 0 <= (timeout := (int if per_second > 1 else float)(text)) / per_second < TIMEOUT_S_MAX:
            return Wait(at, per_second, timeout / per_second or inf, streams)
    return None


def is_unblocked(waited_s: float, timeout_s: float) -> bool:
    """Return whether a null has come so early that CLIENT UNBLOCK has caused it."""
    return waited_s < 0.9 * timeout_s
