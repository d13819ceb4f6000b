"""Functions and classes with the arguments and results of earlier releases; `aliases.py` gives them their paths.

Only a program that uses one of them imports this module.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from http import HTTPStatus
from types import SimpleNamespace
from typing import Any, NamedTuple, cast

import structlog

from ..codec.glob import Glob
from ..codec.ops import op_decode
from ..codec.rdb import seal
from ..config.cell import CellConfig
from ..disk.datadir import DataDir
from ..disk.files import Directory
from ..disk.snapshots import Entry
from ..host import rebuild, removals, throttle, transfers
from ..host.context import Context
from ..host.limits import HostLimits
from ..ops.health import report as reports
from ..ops.migrate.read import files, server
from ..ops.migrate.read.tally import Tally
from ..ops.remote.cell import RemoteCell
from ..ops.remote.query import Info, Member
from ..reference.commands import bits, databases, dispatch, dump, keys, sessions, strings
from ..reference.commands import multiop as multiops
from ..reference.commands import scan as scans
from ..reference.commands.request import READ, REPLY, WRITE, Encoded, Refused, Request
from ..reference.store.store import Store
from ..scripts.former import former_reply
from ..server.files import truncate_unused
from ..service import arguments
from ..service import topology as clusters
from ..service.commands import introspection
from ..service.info import view as info
from ..service.reply import OK, CommandError
from ..service.users.access import WRONG_PASSWORD
from ..spec import commands, errors
from ..spec.limits import VALUE_BYTES_MAX
from ..text import parse_url

# --- the command line


def from_lines(source: str) -> Iterator[Entry]:
    """Yield the strings of a file, or of standard input."""
    return (found for found in files.entries(source, Tally(VALUE_BYTES_MAX)) if isinstance(found, Entry))


def from_redis(url: str, longest: int, left: Counter[str]) -> Iterator[Entry]:
    """Yield the strings of a redis-server up to that length, and count the other keys."""
    return (found for found in server.entries(parse_url(url), Tally(longest, left)) if isinstance(found, Entry))


def names(value: object) -> list[str]:
    """Return the parts of a comma-separated field of INFO, which redis-py has taken apart."""
    return [str(name) for name in (value if isinstance(value, list) else [value])]


def report(cell: str, members: Sequence[Member], infos: Sequence[Info | None]) -> dict[str, Any]:
    """Return the report of `status`, also from INFO as redis-py parses it."""
    joined = [one and one | ({"heard": ",".join(names(one["heard"]))} if "heard" in one else {}) for one in infos]
    return reports.report(cell, members, joined)


# --- the host, with the limits of production

LIMITS = HostLimits()


class Pace(throttle.Throttle):
    """The sleeps of one piece of work."""

    def __init__(self) -> None:
        super().__init__(LIMITS)

    def rest_s(self, step_s: float, applied: int, haste: int = 1) -> float:
        """Return how long to sleep: `haste` times less than usual, but as long as the step if the credit allows it."""
        sleep_s = self.sleep_s(step_s, applied)
        shorter_s = min(sleep_s, max(step_s, min(throttle.DISK_SLEEP * step_s, LIMITS.sleep_s_max) / haste))
        self._credit_s += sleep_s - shorter_s
        return shorter_s


class ReadPace(throttle.CatchUpThrottle):
    """The sleeps before the reads of one replica's log."""

    def __init__(self, beat_s: float) -> None:
        super().__init__(LIMITS, beat_s)


class Pins(transfers.Pins):
    """The pins of one replica."""

    def __init__(self) -> None:
        super().__init__(LIMITS)


def tell_if_lost(data_dir: DataDir) -> None:
    """Log why this start begins a rebuild, if it does."""
    rebuild.log_if_rebuilding(data_dir, structlog.get_logger())


def retire(directory: Directory, name: str) -> None:
    """Remove a file, or leave a large one to `free`. Raises OSError."""
    removals.retire(_context(directory), name)


def free(directory: Directory, size: int) -> bool:
    """Free `size` bytes of retired files, or more; return False if none are left. Raises OSError."""
    return removals.free(_context(directory), size)


def _context(directory: Directory) -> Context:
    runtime = SimpleNamespace(truncate=lambda name, size: truncate_unused(f"{directory.path}/{name}", size))
    return cast(Context, SimpleNamespace(data_dir=SimpleNamespace(directory=directory), limits=LIMITS, runtime=runtime))


# --- the server's commands

def check_user(user: bytes) -> None:
    """Accept only the user "default". Raises CommandError."""
    if user != b"default":
        raise CommandError(WRONG_PASSWORD)


STATUSES = {code: HTTPStatus(code).phrase for code in (200, 400, 404, 405, 431, 500, 503)}
cluster = property(lambda context: clusters.Cluster(context.cell, context.me))


def shard_id(cluster: clusters.Cluster) -> str:
    """Return the id of the one shard."""
    return clusters.shard_id(cluster.cell)


def failures_tolerated(status: Any, cell: CellConfig | None = None) -> int | None:
    """Return how many more replicas may fail right now; None if this replica can't know."""
    return info.failures_tolerated(cast(Any, {"lagging": (), "quorum": cell and cell.quorum, **status}))


def glob(pattern: str) -> Callable[[str], bool]:
    """Return a test of names against a pattern of Redis, whatever their case."""
    return lambda name: Glob(pattern.lower().encode()).matches(name.lower().encode())


def lookup(name: str) -> commands.Command | None:
    """Return the command, or the "container|subcommand", of that name."""
    return introspection.lookup(name.encode())


def key_specification(command: commands.Command) -> dict[str, object]:
    """Describe the keys of a command as COMMAND INFO does."""
    return introspection.key_specification("RO" if "readonly" in command.flags else "RW", *command.keys)


# --- the reference core's encoders, which return the parts of an operation or the text of an error

Made = tuple[int, int, int, list[tuple[bytes, bytes]]] | bytes
ERR_SYNTAX, ERR_INTEGER, ERR_TOO_LONG, ERR_INDEX, ERR_SAME, ERR_OFFSET, ERR_CALL, ERR_INSIDE, ERR_PARTS = (
    reply[1:-2] for reply in (
        errors.ERR_SYNTAX, errors.ERR_INTEGER, errors.ERR_VALUE, errors.ERR_INDEX, errors.ERR_SAME,
        errors.ERR_OFFSET, errors.ERR_CALL, errors.ERR_INSIDE, errors.ERR_PARTS))  # fmt: skip
ERR_BIT = b"ERR bit is not an integer or out of range"
ERR_TYPE = b"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is."
ERR_DECREMENT = b"ERR decrement would overflow"
ERR_NX = b"ERR NX and XX, GT or LT options at the same time are not compatible"
ERR_GT = b"ERR GT and LT options at the same time are not compatible"
ERR_WITHIN = b"ERR this command is not allowed in FPL.SESSION"
ERR_VARIES = b"ERR TTL, PTTL, OBJECT, MEMORY, SCAN, KEYS and RANDOMKEY are not allowed in a write of FPL.SESSION"
ERR_NUMBER = b"ERR the number of a request must be an integer above 0"


class Session(NamedTuple):
    """What the encoding of a request depends on, besides the request."""

    resp: int
    value_bytes_max: int
    database: int


def encode(args: list[bytes], resp: int, value_bytes_max: int = VALUE_BYTES_MAX, database: int = 0) -> Encoded:
    """Encode a request with at least one argument."""
    return dispatch.encode(args, resp, value_bytes_max, database)


def _request(args: list[bytes], opcode: int = 0, **given: Any) -> Request:
    usual: dict[str, Any] = {"resp": 2, "value_bytes_max": VALUE_BYTES_MAX, "database": 0, "dispatch": dispatch.encode}
    row = dispatch.COMMANDS.get(args[0].upper(), dispatch.COMMANDS[b"GET"])
    return Request(args, row._replace(opcode=opcode), **usual | given)


def _made(encoder: Callable[[Request], Encoded], request: Request) -> Made:
    try:
        kind, data = encoder(request)
    except Refused as error:
        return error.reply[1:-2]
    return data[1:-2] if kind == REPLY else cast(Made, tuple(op_decode(data, 0)))


def _plain(encoder: Callable[[Request], Encoded]) -> Callable[..., Made]:
    return lambda opcode, args, _: _made(encoder, _request(args, opcode))


def _sized(encoder: Callable[[Request], Encoded]) -> Callable[..., Made]:
    return lambda opcode, args, value_bytes_max: _made(encoder, _request(args, opcode, value_bytes_max=value_bytes_max))


def _placed(encoder: Callable[[Request], Encoded]) -> Callable[..., Made]:
    return lambda opcode, args, database: _made(encoder, _request(args, opcode, database=database))


bitcount, bitpos, bitop = map(_plain, (bits.encode_bitcount, bits.encode_bitpos, bits.encode_bitop))
getrange, incrbyfloat, lcs = map(_plain, (strings.encode_getrange, strings.encode_incrbyfloat, strings.encode_lcs))
scan, swapdb = map(_plain, (scans.encode_scan, databases.encode_swapdb))
bit, bitfield = map(_sized, (bits.encode_bit, bits.encode_bitfield))
setrange, restore = map(_sized, (strings.encode_setrange, dump.encode_restore))
copy, move = map(_placed, (keys.encode_copy, keys.encode_move))


def database_of(text: bytes) -> int | bytes:
    """Return the number of a database, or an error."""
    try:
        return databases.database_of(_request([text]), 0)
    except Refused as error:
        return error.reply[1:-2]


def _operation(encoder: Callable[[Request], Encoded], request: Request) -> bytes:
    try:
        return encoder(request).data
    except Refused as error:
        if not error.args[0].startswith(b"ERR "):  # else the caller's own function has raised it
            error.args = (error.reply[1:-2],)
        raise


def multiop(args: list[bytes], database: int, operation_of: Callable[[list[bytes]], bytes]) -> bytes:
    """Return the operation for a request. `operation_of` returns that of a command, or raises Refused, as this does."""
    request = _request(args, database=database, dispatch=lambda part, *_: Encoded(WRITE, operation_of(part)))
    return _operation(multiops.encode_multiop, request)


def managed(args: list[bytes]) -> bytes | None:
    """Return the operation that opens or closes a session; None: the request belongs to one. Raises Refused."""
    request = _request([*args[:3], b""] if len(args) > 3 else args, dispatch=lambda *_: Encoded(READ))
    return _operation(sessions.encode_session, request) or None


def once(args: list[bytes], operation: bytes, resp: int) -> bytes:
    """Return the operation that executes this write, unless the session has had a request with this number."""
    return _operation(sessions.encode_session, _request(args, resp=resp, dispatch=lambda *_: Encoded(WRITE, operation)))


def scan_bound(store: Store, operation: bytes, growth: int) -> int:
    """Return a bound for the reply to SCAN, KEYS or RANDOMKEY."""
    return scans.bound_listing(store, op_decode(operation, 0), growth)


# --- FUNCTION, as in a cell without libraries


def _check_function(subcommand: bytes, args: list[bytes]) -> None:
    name = args[1] if args[1].upper() == subcommand else subcommand  # an error quotes it as it was typed
    if (reply := former_reply([b"FUNCTION", name, *args[2:]])).startswith(b"-"):
        raise CommandError(arguments.text(reply[1:-2]))


def function_dump(context: object, client: object, args: list[bytes]) -> object:
    return seal(b"")


def function_flush(context: object, client: object, args: list[bytes]) -> object:
    _check_function(b"FLUSH", args)
    return OK


def function_list(context: object, client: object, args: list[bytes]) -> object:
    _check_function(b"LIST", args)
    return []


def repeated(target: RemoteCell, attempt: Callable[[], Any]) -> Any:
    return target.at_master(attempt)


def repeat(self: RemoteCell, attempt: Callable[[], Any], wait_s: float = 20.0) -> Any:
    return self.at_master(attempt, wait_s)


class Dismissal:
    """Tells a replica's `Health`, which lets the clients go, whether the cell has clients in Sentinel mode."""

    def __init__(self, context: Any, health: Any) -> None:
        self._context, self._health = context, health

    def poll(self, has_master: bool) -> None:
        self._health.has_sentinels |= self._context.has_sentinels or self._context.cell.sentinel_public
