"""`fastpaxos-live import`: writes keys from a file or a redis-server to a running cell."""

import json
import re
import sys
import time
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import closing
from io import TextIOWrapper
from itertools import groupby
from pathlib import Path
from typing import Annotated, Any

import redis
import typer
from redis.backoff import NoBackoff
from redis.retry import Retry

from ..client import code_of
from ..disk.snapshots import Entry
from ..reference.db_ops import DEADLINE_MAX
from ..server.config import Address, parse_address
from ..spec.limits import DATABASES_MAX
from .asking import Asker, members_of
from .bar import progress
from .entries import parse_line, request_of
from .failure import CommandFailed

BATCH_KEYS = 500
BATCH_BYTES = 1 << 20
TIMEOUT_S = 30.0
SHOWN_BYTES = 100  # of a key that was refused
GONE = -2  # the reply to PTTL: the key was removed meanwhile
PATIENCE_S = 30.0  # for a cell that changes its master
PAUSE_S = 0.1  # between two attempts
PASSING = {"TRYAGAIN", "CLUSTERDOWN", "UNKNOWN", "MOVED"}  # errors after which a SET may be repeated


class NotNow(CommandFailed):
    """The cell changes its master."""


class Target:
    """The cell that gets the keys. `client` is connected to one of its replicas."""

    def __init__(self, address: Address) -> None:
        """Begin with the replica at that address. Raises CommandFailed."""
        with closing(Asker()) as asker:
            info = asker.ask(address)
        if info is None:
            raise CommandFailed(f"no replica answers at {address}")
        self._info = info
        self._connect(address)

    def _connect(self, address: Address) -> None:
        self.client = redis.Redis(address.host, address.port, socket_timeout=TIMEOUT_S, retry=Retry(NoBackoff(), 0))

    def follow_master(self) -> None:
        """Go on with the master, if one answers."""
        with closing(Asker()) as asker:
            master = asker.ask_master(self._info)
        if master is not None:
            self.client.close()
            self._connect(next(member.client for member in members_of(master) if member.name == master["replica"]))


def import_(
    source: Annotated[
        str, typer.Argument(metavar="FILE|redis://HOST:PORT", help="Lines as `export` prints them (- for standard "
                            "input), or a running redis-server.")
    ],
    address: Annotated[str, typer.Argument(metavar="HOST:PORT", help="A replica's client address.")],
    as_json: Annotated[bool, typer.Option("--json", help="Print JSON.")] = False,
) -> None:
    """Write keys to a running cell. Keys that are there get the new value; all others stay.

    From a redis-server come the strings with their deadlines, from all databases or from the one that the URL names
    (redis://HOST:PORT/3). Keys that change meanwhile may come in either state.
    """
    target = Target(parse_address(address))
    left: Counter[str] = Counter()  # keys that are left out, by type
    written = 0
    with progress() as bar:
        task = bar.add_task("keys", total=None)
        if source.startswith(("redis://", "rediss://", "unix://")):
            entries = from_redis(source, longest_value(target.client), left)
        else:
            entries = from_lines(source)
        try:
            for batch in batches(entries):
                write(target, batch)
                written += len(batch)
                bar.update(task, completed=written, description=f"{written} keys")
        except (redis.RedisError, CommandFailed) as error:
            raise CommandFailed(f"{error}; {written} keys were written before") from None
        except KeyboardInterrupt:
            raise CommandFailed(f"interrupted; {written} keys were written before") from None
    if as_json:
        print(json.dumps({"written": written, "left_out": left}, indent=2))
        return
    print(f"{written} keys were written")
    for kind, count in sorted(left.items()):
        print(f"left out, {kind}: {count}")


def batches(entries: Iterable[Entry]) -> Iterator[list[Entry]]:
    """Yield entries in lists with a limited size."""
    batch: list[Entry] = []
    size = 0
    for entry in entries:
        batch.append(entry)
        size += len(entry.key) + len(entry.value)
        if len(batch) == BATCH_KEYS or size >= BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def longest_value(target: redis.Redis) -> int:
    """Return how long the values of a cell may be. Raises CommandFailed."""
    try:
        setting: Any = target.config_get("proto-max-bulk-len")
        return int(setting["proto-max-bulk-len"])
    except (redis.RedisError, KeyError) as error:
        raise CommandFailed(f"the cell does not say how long its values may be: {error}") from None


def write(target: Target, batch: list[Entry]) -> None:
    """Write some keys, if need be again with the next master.

    Raises RedisError, and CommandFailed with the first key that was refused.
    """
    patient_until = 0.0
    while True:
        try:
            write_once(target.client, batch)
        except (redis.ConnectionError, redis.TimeoutError, NotNow):
            patient_until = patient_until or time.monotonic() + PATIENCE_S  # a time-out alone takes that long
            if time.monotonic() > patient_until:
                raise
            time.sleep(PAUSE_S)
            target.follow_master()
        else:
            return


def write_once(target: redis.Redis, batch: list[Entry]) -> None:
    """Write some keys. Raises as `write`, and NotNow."""
    for database, group in groupby(batch, lambda entry: entry.database):
        entries = list(group)
        if database:  # an error of the one in the pipeline would come too late
            target.execute_command("SELECT", database)
        pipeline = target.pipeline(transaction=False)
        pipeline.execute_command("SELECT", database)
        for entry in entries:
            pipeline.execute_command(*request_of(entry))
        for entry, reply in zip(entries, pipeline.execute(raise_on_error=False)[1:], strict=True):
            if isinstance(reply, redis.RedisError):
                kind = NotNow if code_of(reply) in PASSING else CommandFailed
                raise kind(refusal(entry.key, reply))


def from_lines(source: str) -> Iterator[Entry]:
    """Yield the keys of a file, or of standard input. Raises CommandFailed."""
    try:
        # Whatever the locale says: other bytes must not be taken for UTF-8, nor UTF-8 for something else.
        with TextIOWrapper(sys.stdin.buffer if source == "-" else Path(source).open("rb"), encoding="utf-8") as file:
            for number, line in enumerate(file, 1):
                if line.strip():
                    try:
                        yield parse_line(line)
                    except ValueError as error:
                        raise CommandFailed(f"{source}, line {number}: {error}") from None
    except OSError as error:
        raise CommandFailed(f"{source}: {error.strerror}") from None
    except UnicodeDecodeError:
        raise CommandFailed(f"{source} is no text in UTF-8; `export` makes text of a backup") from None


def from_redis(url: str, longest: int, left: Counter[str]) -> Iterator[Entry]:
    """Yield the strings of a redis-server up to that length, and count the other keys. Raises CommandFailed."""
    place = url.partition("?")[0].rpartition("@")[2]  # without a password
    if not url.startswith("unix://") and not re.fullmatch(r"[^/]*(/\d*)?", place.rpartition("://")[2]):
        raise CommandFailed(f"{place}: a database is a number, as in redis://HOST:PORT/3")  # redis-py would take all
    try:
        server = redis.Redis.from_url(url, socket_timeout=TIMEOUT_S)
        only = server.get_connection_kwargs().get("db")
        for name, what in server.info("keyspace").items():
            number = int(name.removeprefix("db"))
            if only not in (None, number) or number >= DATABASES_MAX:
                left[f"in {name}"] = what["keys"]
                continue
            database = redis.Redis.from_url(url, socket_timeout=TIMEOUT_S, db=number)
            cursor = None
            while cursor != 0:
                cursor, keys = database.scan(cursor or 0, count=BATCH_KEYS)
                for group in short_strings(database, keys, longest, left):
                    yield from strings(database, number, group)
            database.close()
    except (redis.RedisError, ValueError, TypeError) as error:  # TypeError: an option in the URL that no client has
        raise CommandFailed(f"{place}: {error}") from None


def short_strings(server: redis.Redis, keys: Any, longest: int, left: Counter[str]) -> Iterator[list[Any]]:
    """Yield those of some keys that are strings up to that length, in lists whose values are not too many bytes."""
    pipeline = server.pipeline(transaction=False)
    for key in keys:
        pipeline.type(key)
    found = []
    for key, kind in zip(keys, pipeline.execute(), strict=True):
        if kind == b"string":
            found.append(key)
            pipeline.strlen(key)
        elif kind != b"none":  # it is gone
            left[f"of type {kind.decode()}"] += 1
    group: list[Any] = []
    size = 0
    for key, length in zip(found, pipeline.execute(raise_on_error=False), strict=True):
        if not is_string(key, length):
            continue
        if length > longest:
            left["longer than the cell allows"] += 1
            continue
        if group and size + length > BATCH_BYTES:
            yield group
            group, size = [], 0
        group.append(key)
        size += length
    if group:
        yield group


def strings(server: redis.Redis, database: int, keys: list[Any]) -> Iterator[Entry]:
    """Yield the strings with these keys, except for those that are gone."""
    pipeline = server.pipeline(transaction=False)
    for key in keys:
        pipeline.get(key)
        pipeline.pttl(key)
    replies: list[Any] = pipeline.execute(raise_on_error=False)
    now_ms = time.time_ns() // 1_000_000  # after the replies: a key may live a little longer, but not shorter
    for key, value, left_ms in zip(keys, replies[::2], replies[1::2], strict=True):
        if is_string(key, value) and is_string(key, left_ms) and left_ms != GONE:
            yield Entry(key, value, min(now_ms + left_ms, DEADLINE_MAX) if left_ms >= 0 else 0, database)


def is_string(key: bytes, reply: object) -> bool:
    """Return whether a key may still be a string, by a reply about it. Raises RedisError if the server does not say."""
    if not isinstance(reply, redis.RedisError):
        return reply is not None
    if code_of(reply) != "WRONGTYPE":
        raise redis.RedisError(refusal(key, reply))
    return False


def refusal(key: bytes, error: redis.RedisError) -> str:
    """Return the text for an error reply about a key."""
    return f"key {key[:SHOWN_BYTES].decode(errors='replace')!r}: {error}"
