"""What a client must know about a request and its errors: whether it may be sent again, and how long it may take."""

import time
from collections.abc import Callable, Sequence
from typing import Any

import redis
from redis.exceptions import (
    ClusterCrossSlotError,
    ClusterDownError,
    MovedError,
    NoPermissionError,
    OutOfMemoryError,
    TryAgainError,
)

from .. import request_keys
from ..codec.refusals import reply_means, text_of
from ..request_keys import full_name
from ..request_kinds import Wait, is_write
from ..spec.commands import COMMANDS
from ..spec.errors import ERR_WITNESS
from ..spec.outcomes import Outcome
from ..text import parse_address
from .routing import Args

CODES: dict[type, str] = {MovedError: "MOVED", ClusterDownError: "CLUSTERDOWN", TryAgainError: "TRYAGAIN"}
WITNESS = "WITNESS"  # stands for the ERR with which a witness refuses a request about data
_HIDDEN = CODES | {OutOfMemoryError: "OOM", NoPermissionError: "NOPERM", ClusterCrossSlotError: "CROSSSLOT"}
POOL_FULL = "Too many connections"  # an error of redis-py, without a class in some releases: nothing was sent
# These would change one connection, in a way that the others can't follow. With each: the alternative.
OF_CONNECTION = {
    "hello": "make a client with protocol=NUMBER",
    "multi": "use a pipeline",
    "watch": "use a pipeline",
    "monitor": "use monitor()",
    **dict.fromkeys(("subscribe", "psubscribe", "ssubscribe"), "use pubsub()"),
}
SCRIPTS = {"eval", "evalsha", "fcall"}
READING_SCRIPTS = {f"{name}_ro" for name in SCRIPTS}
MESSAGES = "publish", "spublish"
# No session takes these, and a second copy would have an effect or a reply of its own.
SENT_ONCE = {
    "failover", "debug", "save", "bgsave", "bgrewriteaof", "sync", "client kill", "client reply", "client unblock",
    "client pause", "script kill", "function kill", "acl deluser", "fpl.member change"}
LONG_WORDS = 5000  # the reply to a MultiOp with more may be too long for a session to keep


def code_of(error: redis.RedisError) -> str:
    """Return the first word of an error reply. Some releases of redis-py replace it by a class."""
    text = str(error)
    return CODES.get(type(error)) or (WITNESS if text.startswith(text_of(ERR_WITNESS)) else text.partition(" ")[0])


def master_named(refusal: redis.RedisError) -> str:
    """Return the master's address in the refusal of a witness, or "" if that knows of none."""
    place = str(refusal).rpartition(" ")[2]
    return str(parse_address(place)) if ":" in place else ""


def means(error: BaseException, any_of: Outcome) -> bool:
    """Return whether an error of redis-py has one of these outcomes. redis-py removes ERR and some other codes."""
    text = str(error)
    replies = [f"-{code} {text}"] if (code := _HIDDEN.get(type(error))) else [f"-{text}", f"-ERR {text}"]
    return any(reply_means(reply.encode(errors="replace"), any_of) for reply in replies)


def refusal(name: str) -> redis.RedisError:
    """Return the error for a command of OF_CONNECTION."""
    return redis.RedisError(f"there is no {name.upper()}: {OF_CONNECTION[name]}")


def is_read(words: Sequence[Any]) -> bool:
    """Return whether this command only reads data, and is no script."""
    command = COMMANDS.get(request_keys.text_of(words[0]).lower())
    return command is not None and "readonly" in command.flags.split() and command.name not in READING_SCRIPTS


def needs_time(words: Sequence[Any]) -> bool:
    """Return whether a request may take long, and a second copy would not just get the reply to the first."""
    name = full_name(words)
    if name == "fpl.multiop":
        return len(words) > LONG_WORDS or not any(is_write(full_name(part)) for part in request_keys.parts(words))
    return name in SENT_ONCE


def is_refused(error: redis.RedisError) -> bool:
    """Return whether a request has failed for lack of a right, of memory or of disk space."""
    return isinstance(error, NoPermissionError | OutOfMemoryError) or means(error, Outcome.NO_ROOM)


def waiting(words: list[Any], wait: Wait, ms: int) -> Callable[[], Args]:
    """Return what makes a request that waits that long from now. If its slot moves, the next cell gets the rest."""
    began = time.monotonic()

    def request() -> Args:
        left_ms = max(1, ms - int(1000 * (time.monotonic() - began)))
        words[wait.at] = left_ms if wait.per_second > 1 else left_ms / 1000
        return tuple(words)

    return request
